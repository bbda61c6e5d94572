/* SPDX-License-Identifier: Apache-2.0 */

/* Carries out steps for a cluster below FEATURE_LEVEL_LEADER_STEPS, in a pool thread. The invariants are those of step.h. */

#include <inttypes.h>
#include <stdio.h>

#include "api/topics.h"
#include "base/alloc.h"
#include "base/text/job-step.h"
#include "dlq/job-text.h"

#include "drmq-gateway/steps/step.h"

#define KEY_SIZE (sizeof(STEP_KEY_PREFIX) + STEP_ID_SIZE + 32)
/* After this time a round returns its remaining batches, so that new follow-ups do not wait for them. */
#define ROUND_USEC USEC_PER_SEC
#define POLL_USEC_MIN (50 * USEC_PER_MSEC)
#define POLL_USEC_MAX (2 * USEC_PER_SEC)
#define RETRY_USEC_MAX (10 * USEC_PER_SEC)
#define STUCK_ATTEMPT 3u
#define COUNT_JOBS 4096u

struct round_context {
        struct round *round;
        drmq_client *client;
        usec_t until_usec, extended_usec;
        json_t *queues; /* the set of those that are known to exist */
};

int queue_ensure(drmq_client *c, const char *topic) {
        static const struct drmq_topic_setting acked = { DRMQ_SETTING_CLEANUP, DRMQ_CLEANUP_ACKED };
        struct drmq_topic_info *t;
        int r, result;

        client_forget(c);
        r = client_find_topic(c, topic, &t);
        if (r != -ENOENT)
                return r < 0 ? r : (int) t->n_partitions;
        r = drmq_topics_create_configured(
                c, &topic, 1, 1, /* if_missing= */ true, NULL, &acked, 1, &result);
        return r < 0 ? r : 1;
}

struct found {
        int state;
        char *text;
};

static bool on_step_found(_unused_ size_t i, const struct job_report *report, void *userdata) {
        struct found *f = userdata;

        f->state = (int) report->state;
        f->text = report->state == RESULT_PENDING
                          ? mem_strdup(report->last_error)
                          : mem_asprintf("%.*s", (int) report->size, (const char *) report->value);
        return true;
}

int step_look_up(drmq_client *c,
                 const char *topic,
                 const struct job_query *place,
                 char **ret_text) {
        char name[STEP_NAME_SIZE];
        struct found f = {};
        const int r =
                client_query_jobs(c, step_name(topic, name), NULL, place, 1, on_step_found, &f);

        *ret_text = f.text;
        return r < 0 ? r : f.text ? f.state : client_no_memory(c);
}

/* ---- Ending a lease. If that fails, the lease runs out (I1). ---- */

static void nack(struct round_context *x,
                 struct step *s,
                 usec_t delay_usec,
                 const char *mark,
                 const char *why) {
        char reason[STEP_PROBLEM_SIZE];

        (void) snprintf(reason,
                        sizeof(reason),
                        MEMO_FORMAT "%s%.400s",
                        s->memo.done,
                        s->memo.succeeded,
                        mark,
                        why);
        (void) drmq_receipts_nack_with_reason(
                x->client, &s->receipt, 1, false, delay_usec, reason, &s->settling);
        s->is_settled = true;
}

static void retry(struct round_context *x, struct step *s, usec_t delay_usec, const char *why) {
        nack(x, s, delay_usec, ": ", why);
}

static void release(struct round_context *x, struct step *s) {
        (void) drmq_receipts_settle(
                x->client, DRMQ_OUTCOME_RELEASE, &s->receipt, 1, 0, &s->settling);
        s->is_settled = true;
}

/* Records the client's last error. */
static void note_problem(struct round_context *x, const struct step *s) {
        (void) snprintf(x->round->problem,
                        sizeof(x->round->problem),
                        "Follow-up jobs or a batch are waiting (job %" PRIu32 ":%" PRIu64
                        " of " STEP_PREFIX "%.100s): %.280s",
                        s->place.partition,
                        s->place.offset,
                        x->round->topic,
                        drmq_client_error(x->client));
}

/* I3 */
static void fail(struct round_context *x, struct step *s, const char *why) {
        nack(x,
             s,
             MIN(s->attempt * USEC_PER_SEC, RETRY_USEC_MAX),
             s->attempt >= STUCK_ATTEMPT ? STEP_STUCK_MARK : ": ",
             why);
}

static int complete(struct round_context *x, struct step *s, const char *value, uint64_t keep_ms) {
        const int r = value ? operation_complete(x->client,
                                                 &s->receipt,
                                                 /* runs= */ NULL,
                                                 &(struct job_result){
                                                         value, strlen(value), .keep_ms = keep_ms },
                                                 1,
                                                 &s->settling)
                            : client_no_memory(x->client);

        s->is_settled = r >= 0;
        return r;
}

/* Acknowledges the steps that are done and have no result, with one request. */
static void ack_finished(struct round_context *x) {
        struct drmq_receipt receipts[DRMQ_RECEIPTS_MAX];
        struct step *last = NULL;
        size_t n = 0;

        for (struct step *s = x->round->steps; s < x->round->steps + x->round->n; s++)
                if (!s->is_settled && (s->is_foreign || json_object_get(s->json, "sends"))) {
                        receipts[n++] = s->receipt;
                        s->is_settled = true;
                        last = s;
                }
        if (last)
                (void) drmq_receipts_settle(
                        x->client, DRMQ_OUTCOME_ACK, receipts, n, 0, &last->settling);
}

/* Extends the leases of the round during long work. */
static void keep_leases(struct round_context *x) {
        struct drmq_receipt receipts[DRMQ_RECEIPTS_MAX];
        drmq_operation *op = NULL;
        size_t n = 0;

        if (now_monotonic_usec() - x->extended_usec < STEP_LEASE_USEC / 4)
                return;
        x->extended_usec = now_monotonic_usec();
        for (const struct step *s = x->round->steps; s < x->round->steps + x->round->n; s++)
                if (!s->is_settled)
                        receipts[n++] = s->receipt;
        if (drmq_receipts_extend(x->client, receipts, n, STEP_LEASE_USEC, &op) >= 0)
                (void) drmq_operation_wait(op);
        drmq_operation_free(op);
}

/* ---- Sending ---- */

static int malformed(struct round_context *x, const char *problem) {
        client_say(x->client, "the step is malformed, or needs a newer gateway: %s", problem);
        return -EBADMSG;
}

static char *
key_of(const struct step *s, const char *kind, size_t number, char key[static KEY_SIZE]) {
        (void) snprintf(
                key, KEY_SIZE, STEP_KEY_PREFIX "%.32s:%s%zu", text_of(s->json, "id"), kind, number);
        return key;
}

/* I2. It also creates the queue, in case that was deleted meanwhile. */
static int admit(struct round_context *x, const struct step *s, const char *topic) {
        char word[TOPIC_NAME_MAX + 3];
        int r;

        (void) snprintf(word, sizeof(word), " %s ", topic ?: "");
        if (!topic || !topic_name_is_valid(topic) || !strstr(s->topics, word))
                return malformed(x,
                                 "it names a topic for which its author's rights were not checked");
        if (json_object_get(x->queues, topic))
                return 0;
        r = queue_ensure(x->client, topic);
        if (r >= 0)
                (void) json_object_set_new(x->queues, topic, json_true());
        return r;
}

static int
admit_all(struct round_context *x, const struct step *s, const struct step_topics *topics) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < topics->n; i++)
                r = admit(x, s, topics->names[i]);
        return r;
}

/* Jobs for one topic, as libdrmq takes them. They borrow from the JSON. */
struct outgoing {
        struct drmq_outgoing *messages;
        struct drmq_header *headers;
        uint8_t *priorities;
        size_t n;
};

static void outgoing_done(struct outgoing *o) {
        mem_free(o->messages);
        mem_free(o->headers);
        mem_free(o->priorities);
}

/* Appends the headers in @object, except those that @overrides has. */
static void add_headers(struct drmq_header **at, json_t *object, const json_t *overrides) {
        const char *name;
        json_t *value;

        json_object_foreach(object, name, value) if (!json_object_get(overrides, name)) * (*at)++ =
                (struct drmq_header){ name, json_string_value(value), json_string_length(value) };
}

/* @jobs are checked. Each also gets the headers @extra, which may be NULL. Delays count from @time_ms. */
static int outgoing_init(
        struct outgoing *o, const char *topic, const json_t *jobs, json_t *extra, int64_t time_ms) {
        struct drmq_header *at;
        size_t i, n_headers = 1;
        json_t *job;

        json_array_foreach(jobs, i, job) n_headers +=
                json_object_size(json_object_get(job, "headers")) + json_object_size(extra);
        o->n = json_array_size(jobs);
        o->messages = new (struct drmq_outgoing, o->n + 1);
        o->priorities = new (uint8_t, o->n + 1);
        at = o->headers = new (struct drmq_header, n_headers);
        if (!o->messages || !o->priorities || !o->headers)
                return -ENOMEM;
        json_array_foreach(jobs, i, job) {
                const struct drmq_header *first = at;

                add_headers(&at, json_object_get(job, "headers"), extra);
                add_headers(&at, extra, NULL);
                o->priorities[i] = (uint8_t) number_of(job, "priority");
                o->messages[i] = (struct drmq_outgoing){
                        .topic = topic,
                        .partition = DRMQ_PARTITION_ANY,
                        .key = text_of(job, "key"),
                        .key_size = json_string_length(json_object_get(job, "key")),
                        .value = text_of(job, "value"),
                        .value_size = json_string_length(json_object_get(job, "value")),
                        .headers = first,
                        .n_headers = (size_t) (at - first),
                };
                step_job_times(
                        job, time_ms, &o->messages[i].deliver_at_ms, &o->messages[i].expires_at_ms);
        }
        return 0;
}

/* Starts to send checked jobs under @key. */
static int send_once(struct round_context *x,
                     const char *key,
                     const char *topic,
                     const json_t *jobs,
                     json_t *extra,
                     int64_t time_ms,
                     drmq_operation **ret) {
        _cleanup_(outgoing_done) struct outgoing o = {};

        if (outgoing_init(&o, topic, jobs, extra, time_ms) < 0)
                return client_no_memory(x->client);
        return drmq_send_once_prioritized(
                x->client, key, DRMQ_PARTITIONER_MURMUR2, o.messages, o.priorities, o.n, ret);
}

static int append(struct round_context *x,
                  const char *group,
                  const char *topic,
                  const char *key,
                  const json_t *step,
                  const struct step_topics *topics,
                  struct drmq_job_id *ret) {
        _cleanup_(mem_freep) char *text = step_dump(step);

        return text ? client_append_step(
                              x->client, group, topic, key, /* fingerprint= */ 0, text, topics, ret)
                    : client_no_memory(x->client);
}

/* ---- Follow-ups ---- */

static drmq_operation **add_sending(struct step *s, unsigned unit) {
        s->sendings[s->n_sendings] = (struct sending){ .unit = unit };
        return &s->sendings[s->n_sendings++].op;
}

/* A job with an id is sent by itself, and the id makes that safe to repeat. */
static int start_jobs(struct round_context *x,
                      struct step *s,
                      unsigned unit,
                      const char *topic,
                      const json_t *jobs) {
        _cleanup_(outgoing_done) struct outgoing o = {};
        struct step_check k = {};
        char key[KEY_SIZE];
        size_t n = 0;
        int r;

        if (step_check_jobs(&k, jobs, JOB_MAY_HAVE_ID) < 0)
                return malformed(x, k.problem);
        r = admit(x, s, topic);
        if (r < 0)
                return r;
        if (outgoing_init(&o, topic, jobs, NULL, s->time_ms) < 0 ||
            !grow(s->sendings, s->n_allocated, s->n_sendings + o.n + 1))
                return client_no_memory(x->client);
        for (size_t i = 0; r >= 0 && i < o.n; i++) {
                const char *id = text_of(json_array_get(jobs, i), "dedup_id");

                if (id)
                        r = drmq_send_with_id(x->client,
                                              id,
                                              DRMQ_PARTITIONER_MURMUR2,
                                              o.messages + i,
                                              o.priorities[i],
                                              add_sending(s, unit));
                else {
                        o.messages[n] = o.messages[i];
                        o.priorities[n++] = o.priorities[i];
                }
        }
        if (r < 0 || n == 0)
                return r;
        return drmq_send_once_prioritized(x->client,
                                          key_of(s, "u", unit, key),
                                          DRMQ_PARTITIONER_MURMUR2,
                                          o.messages,
                                          o.priorities,
                                          n,
                                          add_sending(s, unit));
}

/* Passes a batch on to the steps of its own queue. */
static int forward_batch(struct round_context *x, struct step *s, unsigned unit, json_t *batch) {
        json_auto_t *copy = json_copy(batch), *step = NULL;
        struct step_topics topics = {};
        struct step_check k = { .topics = &topics };
        char key[KEY_SIZE], id[STEP_ID_SIZE];
        struct drmq_job_id place;
        int r;

        if (step_check_batch(&k, batch, /* has_queue= */ true) < 0)
                return malformed(x, k.problem);
        r = admit_all(x, s, &topics);
        if (r < 0)
                return r;
        if (step_make_id(id) >= 0 && json_object_del(copy, "topic") >= 0 &&
            json_object_del(copy, "group") >= 0)
                step = json_pack("{ss sO}", "id", id, "batch", copy);
        return append(x,
                      text_of(batch, "group"),
                      text_of(batch, "topic"),
                      key_of(s, "u", unit, key),
                      step,
                      &topics,
                      &place);
}

static void note_unit(struct round_context *x, struct step *s, unsigned unit, int r) {
        if (r >= 0)
                return;
        s->failed_units |= UINT64_C(1) << unit;
        note_problem(x, s);
        if (!s->problem)
                s->problem = mem_strdup(drmq_client_error(x->client));
}

/* The units are independent, so that a queue that fails holds up no other. */
static int start_follow_ups(struct round_context *x, struct step *s) {
        json_t *sends = json_object_get(s->json, "sends"),
               *batches = json_object_get(s->json, "batches"), *item;
        unsigned unit = 0;
        const char *topic;
        size_t i;

        if (!json_is_object(sends) ||
            json_object_size(sends) + json_array_size(batches) > STEP_UNITS_MAX)
                return malformed(x, "it has too many queues");
        json_object_foreach(sends, topic, item) {
                if (!(s->memo.done >> unit & 1))
                        note_unit(x, s, unit, start_jobs(x, s, unit, topic, item));
                unit++;
        }
        json_array_foreach(batches, i, item) {
                if (!(s->memo.done >> unit & 1))
                        note_unit(x, s, unit, forward_batch(x, s, unit, item));
                unit++;
        }
        return 0;
}

static void finish_follow_ups(struct round_context *x, struct step *s) {
        for (const struct sending *g = s->sendings; g < s->sendings + s->n_sendings; g++) {
                if (g->op)
                        note_unit(x, s, g->unit, drmq_operation_wait(g->op));
                drmq_operation_free(g->op);
        }
        s->sendings = mem_free(s->sendings);
        if (s->failed_units != 0) {
                s->memo.done = ~s->failed_units;
                fail(x, s, s->problem ?: "out of memory");
        }
}

/* ---- Batches ---- */

/* Return: 0; -EINPROGRESS it is not stored yet; -ENODATA it has expired, or never existed; an error of libdrmq. */
static int load_part(struct round_context *x, const struct part *part, json_t **ret) {
        _cleanup_(mem_freep) char *text = NULL;
        struct step_check k = {};

        keep_leases(x);
        for (size_t i = 0; i < part->n_pieces; i++) {
                _cleanup_(mem_freep) char *piece = NULL, *start = TAKE_PTR(text);
                const int r = step_look_up(x->client, x->round->topic, part->pieces + i, &piece);

                if (r != RESULT_DONE)
                        return r == RESULT_PENDING      ? -EINPROGRESS
                               : r >= 0 || r == -ERANGE ? -ENODATA
                                                        : r;
                text = mem_asprintf("%s%s", start ?: "", piece);
                if (!text)
                        return client_no_memory(x->client);
        }
        *ret = json_loads(text, 0, NULL);
        return json_array_size(*ret) == part->n_jobs && step_check_jobs(&k, *ret, 0) >= 0
                       ? 0
                       : -ENODATA;
}

static int send_part(struct round_context *x,
                     struct step *s,
                     size_t number,
                     const json_t *jobs,
                     json_t *headers,
                     json_t *ranges) {
        drmq_operation *op = NULL;
        char key[KEY_SIZE];
        int r;

        if (json_array_size(jobs) == 0)
                return 0;
        r = send_once(
                x, key_of(s, "p", number, key), x->round->topic, jobs, headers, s->time_ms, &op);
        if (r >= 0)
                r = drmq_operation_wait(op);
        for (size_t i = 0; r >= 0 && i < json_array_size(jobs); i++) {
                uint32_t partition;
                uint64_t offset;

                r = drmq_operation_position(op, i, &partition, &offset);
                if (r >= 0 && plan_add_range(ranges, partition, offset, 1) < 0)
                        r = client_no_memory(x->client);
        }
        drmq_operation_free(op);
        return r;
}

/* The first pass only reads the parts, so that no job runs unless all can. Return: as load_part(). */
static int send_parts(struct round_context *x,
                      struct step *s,
                      const json_t *batch,
                      json_t *headers,
                      json_t *ranges) {
        const json_t *parts = json_object_get(batch, "parts");
        const size_t n = json_array_size(parts);

        for (size_t i = 0; i < 2 * n; i++) {
                json_auto_t *jobs = NULL;
                struct part part;
                int r;

                (void) part_parse(json_string_value(json_array_get(parts, i % n)),
                                  &part); /* it was checked */
                r = load_part(x, &part, &jobs);
                if (r >= 0 && i >= n)
                        r = send_part(x, s, i - n, jobs, headers, ranges);
                if (r < 0)
                        return r;
        }
        return send_part(x, s, n, json_object_get(batch, "jobs"), headers, ranges);
}

static int start_batch(struct round_context *x, struct step *s, const json_t *batch) {
        const uint64_t keep_ms = number_of(batch, "keep_ms") ?: BATCH_KEEP_MS_DEFAULT;
        const char *group = x->round->group, *topic = x->round->topic;
        json_auto_t *headers = NULL, *plan = NULL, *watch = NULL;
        _cleanup_(mem_freep) char *text = NULL;
        struct step_topics topics = {};
        struct step_check k = { .topics = &topics };
        char id[JOB_ID_SIZE], key[KEY_SIZE];
        struct drmq_job_id place = {};
        const int total = step_check_batch(&k, batch, /* has_queue= */ false);
        int r;

        if (total < 0 || step_check_topic(&k, topic) < 0)
                return malformed(x, k.problem);
        r = admit_all(x, s, &topics);
        if (r < 0)
                return r;

        job_id_format((struct drmq_job_id){ s->place.partition, s->place.offset }, id);
        /* clang-format off */
        headers = json_pack("{ss so ss}",
                BATCH_HEADER_ID, id,
                RESULT_HEADER_KEEP, json_sprintf("%" PRIu64, keep_ms),
                RESULT_HEADER_GROUP, group);
        plan = json_pack("{ss ss ss si sI s[]}",
                "batch", id, "queue", topic, "group", group, "total", total, "keep_ms", (json_int_t) keep_ms, "ranges");
        watch = json_pack("{sO sO sO* sO*}",
                "id", json_object_get(s->json, "id"),
                "plan", plan,
                "then", json_object_get(batch, "then"),
                "on_failure", json_object_get(batch, "on_failure"));
        /* clang-format on */
        if (!headers || !watch)
                return client_no_memory(x->client);

        r = send_parts(x, s, batch, headers, json_object_get(plan, "ranges"));
        if (r == -EINPROGRESS) {
                retry(x,
                      s,
                      MIN(s->attempt * POLL_USEC_MIN, POLL_USEC_MAX),
                      "waiting for the parts of the batch");
                return 0;
        }
        if (r >= 0 || r == -ENODATA)
                r = append(x, group, topic, key_of(s, "w", 0, key), watch, &topics, &place);
        if (r < 0)
                return r;
        if (json_object_set_new(plan, "watch", json_string(job_id_format(place, id))) >= 0)
                text = step_dump(plan);
        return complete(x, s, text, RESULT_KEEP_MS_MAX);
}

/* Consecutive jobs of a batch. Those that are known to have a result are skipped. */
struct count {
        usec_t until_usec;
        struct job_query jobs[COUNT_JOBS];
        bool has_failed[COUNT_JOBS];
        size_t n;
};

static bool count_job(size_t i, const struct job_report *report, void *userdata) {
        struct count *k = userdata;

        if (report->state == RESULT_PENDING)
                return false;
        k->jobs[i].is_skipped |= report->state == RESULT_DONE;
        k->has_failed[i] = report->state != RESULT_DONE;
        for (size_t j = 0; j < report->n_neighbors; j++) {
                const uint64_t offset = le64_get(report->neighbors[j]),
                               at = i + (offset - k->jobs[i].offset);

                if (at < k->n && k->jobs[at].offset == offset &&
                    k->jobs[at].partition == k->jobs[i].partition)
                        k->jobs[at].is_skipped = true;
        }
        return now_monotonic_usec() < k->until_usec;
}

/* Adds the next jobs to the memo, up to the first one that has not ended. Return: 0 none are left; 1 there may be
 * more; -EINPROGRESS one has not ended; an error of libdrmq. */
static int count_jobs(struct round_context *x, const json_t *plan, struct memo *memo) {
        struct count k = { .until_usec = x->until_usec };
        int r;

        k.n = plan_list(plan, memo->done, /* as_ranges= */ false, k.jobs, COUNT_JOBS);
        r = client_query_jobs(
                x->client, x->round->topic, x->round->group, k.jobs, k.n, count_job, &k);
        for (size_t i = 0; i < k.n; i++) {
                if (!k.jobs[i].is_skipped && !k.has_failed[i])
                        return r < 0 ? r : now_monotonic_usec() < k.until_usec ? -EINPROGRESS : 1;
                memo->done++;
                memo->succeeded += k.jobs[i].is_skipped;
        }
        return k.n == COUNT_JOBS;
}

static int
send_callback(struct round_context *x, struct step *s, json_t *job, const char *summary) {
        json_auto_t *jobs = json_pack("[O]", job),
                    *headers = json_pack("{ss}", BATCH_HEADER_SUMMARY, summary);
        struct step_topics topics = {};
        struct step_check k = { .topics = &topics };
        drmq_operation *op = NULL;
        char key[KEY_SIZE];
        int r;

        if (!jobs || !headers)
                return client_no_memory(x->client);
        if (step_check_jobs(&k, jobs, JOB_HAS_TOPIC) < 0)
                return malformed(x, k.problem);
        r = admit_all(x, s, &topics);
        if (r >= 0)
                r = send_once(x,
                              key_of(s, "c", 0, key),
                              topics.names[0],
                              jobs,
                              headers,
                              now_wall_ms(),
                              &op);
        if (r >= 0)
                r = drmq_operation_wait(op);
        drmq_operation_free(op);
        return r == -EEXIST ? 0 : r; /* it was sent before some of the results expired */
}

/* The memo keeps the count, so that each job is looked up about once. */
static int watch_batch(struct round_context *x, struct step *s, const json_t *plan) {
        const usec_t age_usec =
                (usec_t) MAX(now_wall_ms() - s->time_ms, (int64_t) 0) * USEC_PER_MSEC;
        _cleanup_(mem_freep) char *text = NULL;
        json_auto_t *summary = NULL;
        json_t *callback;
        int r;

        do
                r = count_jobs(x, plan, &s->memo);
        while (r > 0 && now_monotonic_usec() < x->until_usec);
        if (r > 0 || r == -EINPROGRESS) {
                retry(x,
                      s,
                      r > 0 ? USEC_PER_MSEC : MIN(POLL_USEC_MIN + age_usec / 10, POLL_USEC_MAX),
                      "waiting for the jobs of the batch");
                return 0;
        }
        if (r < 0)
                return r;
        summary = plan_summary(plan, &s->memo, 0, /* has_ended= */ true);
        text = step_dump(summary);
        if (!text)
                return malformed(x, "its plan is incomplete");
        callback = json_object_get(
                s->json, streq(text_of(summary, "state"), "failed") ? "on_failure" : "then");
        r = json_is_object(callback) ? send_callback(x, s, callback, text) : 0;
        return r < 0 ? r : complete(x, s, text, number_of(plan, "keep_ms"));
}

/* ---- Rounds ---- */

/* Returns false if the lease has ended instead, in a way that keeps the memo. */
static bool load_memo(struct round_context *x, struct step *s) {
        _cleanup_(mem_freep) char *reason = NULL;
        const int r = s->attempt > 1 ? step_look_up(x->client, x->round->topic, &s->place, &reason)
                                     : RESULT_PENDING;

        if (r < 0)
                note_problem(x, s);
        if (r != RESULT_PENDING)
                release(x, s);
        else
                memo_parse(reason ?: "", &s->memo);
        return r == RESULT_PENDING;
}

/* The quick work, which all steps of the round do at the same time. */
static int begin_step(struct round_context *x, struct step *s) {
        if (s->is_foreign)
                return 0;
        if (s->value[0] == STEP_PART_MARK)
                return complete(x, s, s->value + 1, BATCH_KEEP_MS_DEFAULT);
        s->json = json_loadb(s->value, s->size, 0, NULL);
        if (!text_of(s->json, "id"))
                return malformed(x, "it has no id");
        return json_object_get(s->json, "sends") && load_memo(x, s) ? start_follow_ups(x, s) : 0;
}

static int continue_step(struct round_context *x, struct step *s) {
        const json_t *batch = json_object_get(s->json, "batch"),
                     *plan = json_object_get(s->json, "plan");

        if (batch)
                return start_batch(x, s, batch);
        if (!plan)
                return malformed(x, "its kind is unknown");
        return load_memo(x, s) ? watch_batch(x, s, plan) : 0;
}

static void check(struct round_context *x, struct step *s, int r) {
        if (r >= 0)
                return;
        note_problem(x, s);
        fail(x, s, drmq_client_error(x->client));
}

static void await_settling(struct round_context *x) {
        for (struct step *s = x->round->steps; s < x->round->steps + x->round->n; s++) {
                if (s->settling && drmq_operation_wait(s->settling) < 0)
                        note_problem(x, s);
                s->settling = drmq_operation_free(s->settling);
        }
}

void round_run(struct round *round, drmq_client *c) {
        json_auto_t *queues = json_object();
        struct round_context x = {
                .round = round, .client = c, .extended_usec = now_monotonic_usec(), .queues = queues
        };
        struct step *const end = round->steps + round->n;

        for (struct step *s = round->steps; s < end; s++) {
                keep_leases(&x);
                check(&x, s, begin_step(&x, s));
        }
        for (struct step *s = round->steps; s < end; s++)
                finish_follow_ups(&x, s);
        ack_finished(&x);
        await_settling(&x);

        x.until_usec = now_monotonic_usec() + ROUND_USEC;
        for (struct step *s = round->steps; s < end; s++) {
                if (!s->is_settled && now_monotonic_usec() >= x.until_usec)
                        release(&x, s);
                else if (!s->is_settled)
                        check(&x, s, continue_step(&x, s));
                json_decref(TAKE_PTR(s->json));
                s->problem = mem_free(s->problem);
        }
        await_settling(&x);
}
