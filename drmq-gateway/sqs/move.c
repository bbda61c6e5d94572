/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Message move tasks, which take messages out of a dead-letter queue. The gateway that starts a task runs it, in
 * rounds in the thread pool and with the caller's credential. The task's record is a line of the dead-letter queue,
 * so any gateway can list or cancel it. A task whose gateway stops updating the record is shown as failed.
 *
 * A message is sent and deleted in one entry if both queues are on one shard. Otherwise it is sent
 * first, with a de-duplication id. A job that returns to its source takes its id back. If
 * that is in use, the message stays, and the task fails when it has moved the others.
 */

#include <inttypes.h>
#include <stdio.h>

#include "api/denial.h"
#include "api/jobs/results.h"
#include "base/alloc.h"
#include "dlq/redrive.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/sqs/admin.h"

#define RECORD_KEY QUEUE_PREFIX "move.%u"
#define CANCEL_KEY QUEUE_PREFIX "cancel" /* the start time of a task */
#define RECORDS_MAX 10u                  /* of a queue */
#define RUNNING_MAX 4u /* on a gateway, so that pool threads are left for requests */
#define ROUND_USEC USEC_PER_SEC
#define POLL_USEC (200 * USEC_PER_MSEC)
#define WINDOW 16u
#define REPORT_MS 5000
#define ABANDONED_MS 60000

enum status { RUNNING, COMPLETED, CANCELLED, FAILED, CANCELLING };
static const char *const status_names[] = {
        "RUNNING", "COMPLETED", "CANCELLED", "FAILED", "CANCELLING"
};

struct record {
        json_int_t started_ms; /* identifies the task; 0: the slot is free */
        json_int_t updated_ms, status, n_moved, n_total, rate;
        char destination[TOPIC_NAME_MAX + 1]; /* empty: each message's source queue */
        char reason[400];
};

struct task {
        struct job job;
        struct list link;
        struct gateway *gateway;
        struct backend *backend;
        sd_event_source *timer;
        usec_t next_usec;
        json_int_t reported_ms;
        bool is_finished;
        char source[TOPIC_NAME_MAX + 1];
        unsigned slot;
        struct record record;
};

static struct list tasks = { &tasks, &tasks };

/* ---- Records ---- */

static void record_fail(struct record *x, const char *reason) {
        size_t n = 0;

        for (; reason[n] && n + 1 < sizeof(x->reason); n++)
                x->reason[n] = (char) (reason[n] >= ' ' && reason[n] <= '~' ? reason[n] : '?');
        x->reason[n] = '\0';
        x->status = FAILED;
}

static struct record record_read(const char *text, unsigned slot) {
        const char *value, *destination, *reason;
        json_auto_t *json = NULL;
        struct record x = {};
        char key[32];

        (void) snprintf(key, sizeof(key), RECORD_KEY, slot);
        value = config_text_find(text, key);
        json = value ? json_loadb(value, strcspn(value, "\n"), 0, NULL) : NULL;
        if (json_unpack(json,
                        "[IIIIIIss]",
                        &x.started_ms,
                        &x.updated_ms,
                        &x.status,
                        &x.n_moved,
                        &x.n_total,
                        &x.rate,
                        &destination,
                        &reason) < 0 ||
            x.status < RUNNING || x.status > FAILED)
                return (struct record){};
        (void) snprintf(x.destination, sizeof(x.destination), "%s", destination);
        if (x.status == FAILED)
                record_fail(&x, reason);
        else if (x.status == RUNNING && x.updated_ms < now_wall_ms() - ABANDONED_MS)
                record_fail(
                        &x,
                        "The gateway that ran the task has stopped, or has lost its access. Start another task.");
        else if (x.status == RUNNING &&
                 queue_config_number(text, CANCEL_KEY, 0) == (uint64_t) x.started_ms)
                x.status = CANCELLING;
        return x;
}

static bool record_is_active(const struct record *x) {
        return x->started_ms != 0 && (x->status == RUNNING || x->status == CANCELLING);
}

/* @version: that of the queue when the slot was chosen, for the first report; afterwards 0. */
static int task_report(struct task *t, drmq_client *c, uint64_t version) {
        _cleanup_(sqs_change_done) struct sqs_change change = { .version = version };
        const struct record *x = &t->record;
        const json_int_t now_ms = now_wall_ms();
        json_auto_t *json = json_pack("[IIIIIIss]",
                                      x->started_ms,
                                      now_ms,
                                      x->status,
                                      x->n_moved,
                                      x->n_total,
                                      x->rate,
                                      x->destination,
                                      x->reason);
        char text[2 * sizeof(*x)];
        const size_t n = json ? json_dumpb(json, text, sizeof(text), JSON_COMPACT) : 0;
        int r;

        if (n == 0 || n > sizeof(text))
                return -ENOMEM;
        sqs_change_add(&change, RECORD_KEY "=%.*s", t->slot, (int) n, text);
        r = sqs_store(c, t->source, &change);
        if (r >= 0)
                t->reported_ms = now_ms;
        return r;
}

/* ---- Moving ---- */

struct round {
        struct redrive
                redrive; /* only its client, its member, its buffers and what it has skipped */
        uint64_t origin,
                origin_partition_id; /* of the current message; the id is 0 if it goes elsewhere */
        char checked[TOPIC_NAME_MAX + 1]; /* the last destination that was looked up */
};

static void round_done(struct round *s) {
        redrive_done(&s->redrive);
}

/* A sender can forge the headers, so only a queue whose policy names this one counts as a source. */
static int check_destination(struct task *t, struct round *s, const char *name) {
        const bool is_given = t->record.destination[0];
        struct queue_info info;
        int r;

        if (name && s->checked[0] && streq(name, s->checked))
                return 0;
        r = name && topic_name_is_valid(name) ? sqs_describe(s->redrive.client, name, &info)
                                              : -ENOENT;
        if (r == -ENOENT || (r >= 0 && !is_given && !sqs_is_source_of(&info, t->source))) {
                record_fail(&t->record,
                            is_given ? "AWS.SimpleQueueService.NonExistentQueue"
                                     : "CouldNotDetermineMessageSource");
                return -ENOENT;
        }
        if (r >= 0)
                (void) snprintf(s->checked, sizeof(s->checked), "%s", name);
        return r;
}

static int send_and_delete(struct round *s, const struct drmq_outgoing *out, unsigned priority) {
        struct redrive *d = &s->redrive;
        int r;

        drmq_member_lease(d->member, 0, &d->lease);
        (void) drmq_member_set_priority(d->member, priority);
        r = member_ack_run_with(d->member,
                                &d->lease,
                                1,
                                out,
                                1,
                                s->origin_partition_id > 0 ? &s->origin : NULL,
                                s->origin_partition_id);
        return r == -EXDEV ? redrive_send_apart(d, out, priority, s->origin_partition_id, s->origin)
                           : r;
}

static int move_message(struct task *t, struct round *s) {
        const drmq_message *m = drmq_member_message(s->redrive.member, 0);
        _cleanup_(mem_freep) char *origin = dead_header_text(m, DEAD_HEADER_TOPIC);
        struct drmq_outgoing out = { .topic = t->record.destination[0] ? t->record.destination
                                                                       : origin };
        uint64_t partition, priority;
        int r;

        r = check_destination(t, s, out.topic);
        if (r < 0)
                return r;
        s->origin_partition_id = 0;
        if (origin && out.topic && streq(origin, out.topic) &&
            dead_header_number(m, DEAD_HEADER_PARTITION, &partition) && partition < UINT32_MAX) {
                out.partition = (uint32_t) partition;
                if (dead_header_number(m, DEAD_HEADER_OFFSET, &s->origin))
                        (void) dead_header_number(
                                m, DEAD_HEADER_PARTITION_ID, &s->origin_partition_id);
        }
        if (!dead_header_number(m, DEAD_HEADER_PRIORITY, &priority) || priority > DRMQ_PRIORITY_MAX)
                priority = 0;
        out.key = drmq_message_key(m, &out.key_size);
        out.value = drmq_message_value(m, &out.value_size);
        r = redrive_copy_headers(&s->redrive, m, /* is_kept= */ false, &out);
        if (r == -EILSEQ)
                record_fail(&t->record, "The name of a message's header contains a NUL byte.");
        if (r >= 0)
                r = send_and_delete(s, &out, (unsigned) priority);
        t->record.n_moved += r >= 0;
        if (r == -EINVAL) { /* it stays leased until the round ends */
                (void) redrive_skip(&s->redrive, drmq_client_error(s->redrive.client));
                return drmq_member_set_window(s->redrive.member,
                                              WINDOW + (uint32_t) s->redrive.n_skipped);
        }
        return r == -ESTALE ? 0 : r;
}

/* Moves messages for one round. It stops at the initial count, so messages that fail again do not circulate. */
static int move_some(struct task *t, drmq_client *c) {
        _cleanup_(round_done) struct round s = { .redrive.client = c };
        struct record *x = &t->record;
        const json_int_t n_end = x->rate > 0 ? MIN(x->n_total, x->n_moved + x->rate) : x->n_total;
        const json_int_t n_before = x->n_moved;
        int r;

        r = drmq_member_new(c, SQS_GROUP, &s.redrive.member);
        if (r >= 0)
                r = drmq_member_set_window(s.redrive.member,
                                           (uint32_t) MIN(n_end - x->n_moved, (json_int_t) WINDOW));
        if (r >= 0)
                r = drmq_member_subscribe(s.redrive.member, t->source, DRMQ_FROM_BEGINNING, 0);
        while (r >= 0 && x->n_moved < n_end) {
                r = drmq_member_poll(s.redrive.member, 1, POLL_USEC);
                if (r > 0)
                        r = move_message(t, &s);
                if (now_monotonic_usec() >= t->next_usec)
                        break;
        }
        if (r < 0 && x->status == RUNNING && http_status_of_errno(r) < 500)
                record_fail(x, drmq_client_error(c));
        else if (s.redrive.n_skipped > 0 && x->n_moved == n_before)
                record_fail(x, s.redrive.why_skipped);
        return r;
}

/* The next round repeats whatever fails for a passing reason. */
static void round_run(struct job *j, drmq_client *c) {
        struct task *t = CONTAINER_OF(j, struct task, job);
        struct record *x = &t->record, stored = {};
        struct queue_counts counts;
        struct queue_info info;
        int r;

        r = sqs_describe(c, t->source, &info);
        if (r >= 0)
                stored = record_read(info.text, t->slot);
        if (r < 0 || stored.started_ms != x->started_ms || !record_is_active(&stored)) {
                t->is_finished = r >= 0 || http_status_of_errno(r) < 500;
                j->discards_client = client_is_denied(c);
                return;
        }
        if (x->status == RUNNING && stored.status == CANCELLING)
                x->status = CANCELLED;
        if (x->status == RUNNING) {
                r = client_queue_count(c, &info, &counts);
                if (r >= 0 && counts.n_visible > 0 && x->n_moved < x->n_total)
                        r = move_some(t, c);
                if (r >= 0 && (counts.n_visible == 0 || x->n_moved >= x->n_total))
                        x->status = COMPLETED;
        }
        if (x->status != RUNNING || now_wall_ms() - t->reported_ms >= REPORT_MS)
                t->is_finished = task_report(t, c, /* version= */ 0) >= 0 && x->status != RUNNING;
        j->discards_client = client_is_denied(c);
}

static void task_free(struct task *t) {
        sd_event_source_disable_unref(t->timer);
        backend_unref(t->backend);
        list_remove(&t->link);
        mem_free(t);
}

static void round_finish(struct job *j, bool has_run);

static int on_timer(_unused_ sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        struct task *t = userdata;

        t->next_usec = now_monotonic_usec() + ROUND_USEC;
        t->job = (struct job){ .run = round_run, .done = round_finish };
        if (backend_submit(t->backend, &t->job) < 0)
                round_finish(&t->job, /* has_run= */ false);
        return 0;
}

/* Schedules the next round, or frees the task. */
static void round_finish(struct job *j, _unused_ bool has_run) {
        struct task *t = CONTAINER_OF(j, struct task, job);
        const usec_t now = now_monotonic_usec();

        t->timer = sd_event_source_disable_unref(t->timer);
        if (t->is_finished || t->gateway->is_stopping ||
            now_wall_ms() - t->reported_ms > ABANDONED_MS ||
            sd_event_add_time(t->gateway->event,
                              &t->timer,
                              CLOCK_MONOTONIC,
                              MAX(now, t->next_usec),
                              USEC_PER_MSEC,
                              on_timer,
                              t) < 0)
                task_free(t);
}

/* ---- Actions ---- */

static int find(struct http_request *q, drmq_client *c, const char *arn, struct queue_info *ret) {
        const char *name = sqs_topic_of_arn(arn);
        const int r = name ? sqs_describe(c, name, ret) : -EINVAL;

        if (!name)
                (void) sqs_fail(
                        q, "InvalidParameterValue", "%.300s is not the ARN of a queue.", arn);
        else if (r == -ENOENT)
                (void) sqs_fail(q, "ResourceNotFoundException", SQS_NO_QUEUE, name);
        return r;
}

static json_t *handle_of(const char *source, const struct record *x) {
        return json_sprintf("%lld/" SQS_ARN_PREFIX "%s", x->started_ms, source);
}

static int check_is_dead_letter_queue(struct http_request *q, drmq_client *c, const char *name) {
        const struct queue_info *all;
        size_t n;
        const int r = client_queues_list(c, &all, &n);

        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++)
                if (sqs_is_source_of(all + i, name))
                        return 0;
        return sqs_fail(
                q, "InvalidParameterValue", "%s is not the dead-letter queue of any queue.", name);
}

static int take_destination(struct http_request *q, drmq_client *c, struct task *t) {
        const char *arn = sqs_string(q->json, "DestinationArn");
        struct queue_info info;
        int r;

        if (!arn || !arn[0])
                return check_is_dead_letter_queue(q, c, t->source);
        r = find(q, c, arn, &info);
        if (r < 0)
                return r;
        if (streq(info.topic->name, t->source) ||
            sqs_is_fifo(&info) != queue_name_is_fifo(t->source))
                return sqs_fail(q,
                                "InvalidParameterValue",
                                "The destination must be another queue of the same type.");
        (void) snprintf(
                t->record.destination, sizeof(t->record.destination), "%s", info.topic->name);
        return 0;
}

/* The new record replaces the oldest one, and is the newest even if the gateways' clocks differ. */
static int take_slot(struct http_request *q, struct task *t, const char *text) {
        json_int_t oldest_ms = INT64_MAX;

        t->record.started_ms = now_wall_ms();
        for (unsigned slot = 0; slot < RECORDS_MAX; slot++) {
                const struct record x = record_read(text, slot);

                if (record_is_active(&x))
                        return sqs_fail(q,
                                        "UnsupportedOperation",
                                        "Queue %s already has a running task.",
                                        t->source);
                if (x.started_ms >= t->record.started_ms && x.started_ms < INT64_MAX)
                        t->record.started_ms = x.started_ms + 1;
                if (x.started_ms < oldest_ms) {
                        oldest_ms = x.started_ms;
                        t->slot = slot;
                }
        }
        return 0;
}

static int start(struct http_request *q, drmq_client *c) {
        struct task *t = q->userdata;
        struct queue_counts counts;
        struct queue_info info;
        uint64_t version;
        int r;

        r = find(q, c, sqs_string(q->json, "SourceArn"), &info);
        if (r < 0)
                return r;
        if (queue_state_of(info.text) != QUEUE_CREATED)
                return sqs_fail(
                        q, "InvalidParameterValue", "The source must be a queue that SQS created.");
        (void) snprintf(t->source, sizeof(t->source), "%s", info.topic->name);
        version = info.version;
        r = take_slot(q, t, info.text);
        if (r >= 0)
                r = client_queue_count(c, &info, &counts);
        if (r >= 0)
                r = take_destination(q, c, t);
        if (r < 0)
                return r;
        t->record.n_total = (json_int_t) counts.n_visible;
        t->record.rate = sqs_integer(q->json, "MaxNumberOfMessagesPerSecond", 0);
        r = task_report(t, c, version);
        t->is_finished = r < 0;
        return r < 0 ? r
                     : sqs_reply(q,
                                 json_pack("{so}", "TaskHandle", handle_of(t->source, &t->record)));
}

static void on_start_ended(struct http_request *q) {
        round_finish(&((struct task *) q->userdata)->job, /* has_run= */ false);
}

int sqs_start_move(struct http_request *q) {
        const char *user = backend_user(backend_of(q));
        unsigned n_tasks = 0, n_own = 0;
        struct task *t;

        LIST_FOREACH(&tasks, other, struct task, link) {
                n_tasks++;
                n_own += user && streq(user, other->backend->name);
        }
        if (n_own >= RUNNING_MAX - 1)
                return http_fail(q, 429, "This user already runs %u move tasks.", n_own);
        if (n_tasks >= RUNNING_MAX)
                return http_fail(q, 429, "This gateway already runs %u move tasks.", RUNNING_MAX);
        t = new (struct task, 1);
        if (!t)
                return http_fail_errno(q, -ENOMEM, NULL);
        *t = (struct task){ .gateway = q->gateway, .backend = backend_of(q), .is_finished = true };
        t->backend->n_refs++;
        list_append(&tasks, &t->link);
        q->userdata = t;
        q->on_free = on_start_ended;
        return http_work(q, start);
}

static json_t *record_json(const char *source, const struct record *x) {
        return json_pack("{so* ss ss+ so* so* sI sI ss* sI}",
                         "TaskHandle",
                         x->status == RUNNING ? handle_of(source, x) : NULL,
                         "Status",
                         status_names[x->status],
                         "SourceArn",
                         SQS_ARN_PREFIX,
                         source,
                         "DestinationArn",
                         x->destination[0] ? json_sprintf(SQS_ARN_PREFIX "%s", x->destination)
                                           : NULL,
                         "MaxNumberOfMessagesPerSecond",
                         x->rate > 0 ? json_integer(x->rate) : NULL,
                         "ApproximateNumberOfMessagesMoved",
                         x->n_moved,
                         "ApproximateNumberOfMessagesToMove",
                         x->n_total,
                         "FailureReason",
                         x->reason[0] ? x->reason : NULL,
                         "StartedTimestamp",
                         x->started_ms);
}

static int newest_first(const void *a, const void *b) {
        return CMP(((const struct record *) b)->started_ms,
                   ((const struct record *) a)->started_ms);
}

static int list(struct http_request *q, drmq_client *c) {
        json_auto_t *results = json_array();
        struct record all[RECORDS_MAX];
        struct queue_info info;
        const int r = find(q, c, sqs_string(q->json, "SourceArn"), &info);

        if (r < 0)
                return r;
        for (unsigned slot = 0; slot < RECORDS_MAX; slot++)
                all[slot] = record_read(info.text, slot);
        qsort(all, RECORDS_MAX, sizeof(all[0]), newest_first);
        for (unsigned i = 0;
             i < MIN(sqs_integer(q->json, "MaxResults", 1), RECORDS_MAX) && all[i].started_ms != 0;
             i++)
                if (json_array_append_new(results, record_json(info.topic->name, all + i)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        return sqs_reply(q, json_pack("{sO}", "Results", results));
}

int sqs_list_moves(struct http_request *q) {
        return http_work(q, list);
}

static int cancel(struct http_request *q, drmq_client *c) {
        _cleanup_(sqs_change_done) struct sqs_change change = {};
        char *arn;
        const json_int_t started_ms = strtoll(sqs_string(q->json, "TaskHandle"), &arn, 10);
        const char *source = arn[0] == '/' ? sqs_topic_of_arn(arn + 1) : NULL;
        struct queue_info info;
        int r = source ? sqs_describe(c, source, &info) : -ENOENT;

        for (unsigned slot = 0; r >= 0 && slot < RECORDS_MAX; slot++) {
                const struct record x = record_read(info.text, slot);

                if (x.started_ms != started_ms || !record_is_active(&x))
                        continue;
                sqs_change_add(&change, CANCEL_KEY "=%lld", started_ms);
                r = sqs_store(c, source, &change);
                return r < 0 ? r
                             : sqs_reply(q,
                                         json_pack("{sI}",
                                                   "ApproximateNumberOfMessagesMoved",
                                                   x.n_moved));
        }
        return r < 0 && r != -ENOENT ? r
                                     : sqs_fail(q,
                                                "ResourceNotFoundException",
                                                "No running task has this handle.");
}

int sqs_cancel_move(struct http_request *q) {
        return http_work(q, cancel);
}
