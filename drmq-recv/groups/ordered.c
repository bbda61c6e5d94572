/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Hands the messages of the member's partitions to stdout or to commands.
 *
 *  I1  A message is finished when its text or its command's output has been read, or is in the pipeline.
 *  I2  A partition has one command at a time, and no message is begun after one that failed.
 *  I3  A revocation is acknowledged when the partition's messages are finished and committed.
 *  I4  Nothing is begun, and commands are stopped, while the session may have ended.
 *  I5  A rejected message is finished when its dead letter is written. That commits its offset, so it waits
 *      until the pipeline is empty.
 *  I6  With -e, a message past the end at the start is begun only while the member waits for other members.
 *      These may need that message for their own ends.
 */

#include "drmq-recv/groups/ordered.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "api/jobs/results.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmq-recv/groups/heartbeat.h"
#include "drmq-recv/groups/lanes.h"
#include "drmq-recv/read/transient.h"

#define POLL_MESSAGES_MAX 1024u
#define BACKLOG_BYTES ((size_t) 64 << 10)
/* The longest wait, and the shortest interval of the checks for -e and --idle. */
#define TICK_USEC (100 * USEC_PER_MSEC)
#define CHECK_USEC_MAX (2 * USEC_PER_SEC)
/* The time for one attempt to write a dead letter, and the pause after a failed one. */
#define REJECT_USEC (2 * USEC_PER_SEC)
#define BACKOFF_MIN_USEC USEC_PER_SEC
#define BACKOFF_MAX_USEC (5 * USEC_PER_MINUTE)

enum { POLL_CLIENT, POLL_SIGNAL, POLL_HEARTBEAT, POLL_OUTPUT, POLL_WORKER };

struct ordered {
        const struct share_config *config;
        drmq_client *client;
        struct heartbeat heartbeat;
        struct heartbeat_news news; /* its partitions are not in the lanes yet */
        struct lanes lanes;
        struct pipeline pipeline; /* with --to */
        struct worker_config worker_config;
        struct worker *worker; /* NULL: prints */
        struct outlet output;
        struct pollfd *polls;
        struct progress progress;
        struct headers headers;
        /* With -e: all partitions, with their ends at the start as offsets. */
        struct drmq_ordered_partition *ends;
        size_t n_ends, n_ends_allocated;
        uint32_t n_partitions_max;   /* of one topic */
        uint64_t n, n_bytes, n_busy; /* finished; of begun ones; begun and not finished */
        usec_t commit_usec, committed_usec, next_check_usec, last_usec;
        usec_t reject_usec; /* when dead letters are written next; USEC_INFINITY: none waits */
        unsigned n_signals;
        bool is_valid, is_leaving, has_given_up, has_met_damage;
        bool waits_for_others;
        int error; /* the first one; logged */
};

static void fail(struct ordered *o, int r) {
        if (r >= 0)
                return;
        o->is_leaving = true;
        if (o->error == 0)
                o->error = r;
}

/* ---- Messages ---- */

/* Leases are only labels here, for the worker and the outlet. They name a topic by its index. */
static struct drmq_lease lease_of(const struct ordered *o, const struct lane *l, uint64_t offset) {
        struct drmq_lease lease = {
                .partition_id = l->partition.partition,
                .offset = offset,
                .delivery = l->n_failures + 1,
        };

        while (o->config->topics.topics[lease.group_id] != l->partition.topic)
                lease.group_id++;
        return lease;
}

static usec_t backoff_usec(const struct share_config *c, uint32_t n_failures) {
        const usec_t min = c->backoff_min_usec ?: BACKOFF_MIN_USEC;

        return MIN(min << MIN(n_failures - 1, 24U), c->backoff_max_usec ?: BACKOFF_MAX_USEC);
}

static void on_outcome(void *userdata, const struct drmq_lease *lease, enum drmq_outcome outcome) {
        struct ordered *o = userdata;
        const char *topic = o->config->topics.topics[lease->group_id];
        struct lane *l = lanes_find(&o->lanes, topic, (uint32_t) lease->partition_id);
        usec_t delay_usec = 0;

        l->n_busy--;
        o->n_busy--;
        if (outcome == DRMQ_OUTCOME_ACK) {
                l->done = lease->offset + 1;
                l->n_failures = 0;
                o->n += !l->is_abandoned;
                o->lanes.n_uncommitted += !l->is_abandoned;
        } else
                l->next = l->done = lease->offset; /* I2 */

        if (outcome == DRMQ_OUTCOME_NACK) {
                delay_usec = backoff_usec(o->config, ++l->n_failures);
                if (l->n_failures == o->config->worker.n_tries)
                        fail(o,
                             log_error_errno(-ENOMSG,
                                             "Message %" PRIu64 " of %s/%" PRIu64
                                             " has failed --tries times, and stays uncommitted",
                                             lease->offset,
                                             topic,
                                             lease->partition_id));
        }
        if (o->worker)
                lane_hold(&o->lanes, l, delay_usec > 0 ? now_monotonic_usec() + delay_usec : 0);
}

static struct lane *lane_of(const struct ordered *o, const struct drmq_lease *lease) {
        return lanes_find(&o->lanes,
                          o->config->topics.topics[lease->group_id],
                          (uint32_t) lease->partition_id);
}

static int on_output(void *userdata,
                     const struct drmq_lease *lease,
                     const struct drmq_outgoing *m,
                     unsigned priority) {
        struct ordered *o = userdata;
        const int r = lane_of(o, lease)->is_abandoned ? 0 : pipeline_add(&o->pipeline, m, priority);

        if (r >= 0)
                on_outcome(o, lease, DRMQ_OUTCOME_ACK); /* I1 */
        return r;
}

/* Returns where the partition ended at the start, or 0 if it did not exist. Only for -e. */
static uint64_t end_of(const struct ordered *o, const struct lane *l) {
        const struct known_topic *t = o->lanes.topics;
        const uint32_t number = l->partition.partition;
        size_t first = 0;

        for (; t->name != l->partition.topic; t++)
                first += t->n_partitions;
        return number < t->n_partitions ? o->ends[first + number].offset : 0;
}

static int begin_message(struct ordered *o, const drmq_message *m) {
        struct lane *l = lanes_find(&o->lanes, drmq_message_topic(m), drmq_message_partition(m));
        const bool wants_headers = o->worker || format_wants_headers(o->config->format);
        const uint64_t offset = drmq_message_offset(m);
        const int64_t due_ms = drmq_message_deliver_at_ms(m);
        const int64_t early_ms = due_ms > 0 ? due_ms - now_wall_ms() : 0;
        struct drmq_lease lease;
        struct shown shown;

        if (l->is_paused) /* it is read again later */
                return 0;
        if (o->config->exit_at_end && !o->waits_for_others && offset >= end_of(o, l)) { /* I6 */
                l->next = offset;
                l->is_deferred = true;
                lane_hold(&o->lanes, l, USEC_INFINITY);
                return 0;
        }
        if (early_ms > 0) {
                lane_hold(&o->lanes,
                          l,
                          now_monotonic_usec() + (usec_t) MIN(early_ms, 60000) * USEC_PER_MSEC);
                return 0;
        }
        if (message_show(m, wants_headers ? &o->headers : NULL, &shown) < 0)
                return log_oom();
        lease = lease_of(o, l, shown.offset);
        shown.delivery = lease.delivery;
        l->next = shown.offset + 1;
        l->n_busy++;
        o->n_busy++;
        o->n_bytes += shown.n_value;
        if (o->worker) {
                const struct run_name name = message_run_name(m);

                lane_hold(&o->lanes, l, USEC_INFINITY); /* I2 */
                return worker_start(
                        o->worker,
                        &shown,
                        &lease,
                        (struct attempt){ .task = name.task, .number = lease.delivery });
        }
        shown.cluster_id = drmq_client_cluster_id(o->client);
        format_print(o->config->format, &o->output.text, &shown);
        return o->output.text.error < 0 || outlet_expect(&o->output, &lease) < 0 ? log_oom() : 0;
}

static size_t room(const struct ordered *o) {
        size_t n;

        if (o->is_leaving || !o->is_valid || !o->lanes.consumer || pipeline_is_full(&o->pipeline))
                return 0;
        if (o->worker)
                n = MIN(worker_room(o->worker), (size_t) 1);
        else
                n = outlet_backlog(&o->output) < BACKLOG_BYTES ? POLL_MESSAGES_MAX : 0;
        return (size_t) MIN((uint64_t) n, o->config->n_max - o->n - o->n_busy);
}

/* Returns whether more may be ready. */
static bool take(struct ordered *o) {
        int n;

        lanes_resume(&o->lanes);
        if (room(o) == 0) {
                (void) drmq_client_dispatch(o->client);
                return false;
        }
        n = drmq_consumer_poll(o->lanes.consumer, room(o), /* timeout_usec= */ 0);
        if (n == -ERANGE)
                fail(o, lanes_skip_removed(&o->lanes));
        else if (n == -EIO) {
                o->has_met_damage = true;
                (void) connect_error(o->client, n, "Corrupt data");
        } else if (n == -ENOENT || n == -ENXIO) {
                log_warning("Waiting for a new assignment: %s", drmq_client_error(o->client));
                fail(o, lanes_check_topics(&o->lanes));
        } else if (n < 0 && n != -ECANCELED)
                fail(o, connect_error(o->client, n, "Cannot receive"));
        for (int i = 0; i < n && o->error == 0; i++)
                fail(o, begin_message(o, drmq_consumer_message(o->lanes.consumer, (size_t) i)));
        return n != 0;
}

static void write_output(struct ordered *o) {
        size_t n;

        (void) outlet_write(&o->output); /* the error stays in output.error */
        n = outlet_n_ready(&o->output);
        for (size_t i = 0; i < n; i++)
                on_outcome(o, o->output.leases + i, DRMQ_OUTCOME_ACK); /* I1 */
        if (n > 0)
                outlet_forget(&o->output, n);
        if (o->output.error == -EPIPE)
                o->is_leaving = true;
        else if (o->output.error < 0 && o->error == 0)
                fail(o, log_error_errno(o->output.error, "Cannot write to stdout: %m"));
}

/* ---- Dead letters ---- */

static int on_reject(void *userdata,
                     const struct drmq_lease *lease,
                     int exit_status,
                     const char *text,
                     size_t n_text) {
        struct ordered *o = userdata;
        struct lane *l = lane_of(o, lease);
        struct rejection *j = mem_alloc0(sizeof(*j) + n_text);

        if (!j)
                return log_oom();
        j->details = (struct drmq_ordered_rejection){
                .offset = lease->offset,
                .n_deliveries = lease->delivery,
                .n_failures = l->n_failures,
                .exit_status = exit_status,
                .text = memcpy(j->text, text, n_text),
                .text_size = n_text,
        };
        l->rejection = j;
        o->reject_usec = 0;
        return 0;
}

/* Makes one attempt to write the dead letter of a lane (I5). After the @is_last one, a failure is an error. */
static void write_letter(struct ordered *o, struct lane *l, bool is_last) {
        const struct drmq_lease lease = lease_of(o, l, l->rejection->details.offset);
        usec_t usec = is_last ? o->lanes.timeout_usec : REJECT_USEC;
        char name[TOPIC_NAME_MAX + 64];
        int r;

        if (l->is_abandoned) {
                l->rejection = mem_free(l->rejection);
                on_outcome(o, &lease, DRMQ_OUTCOME_RELEASE);
                return;
        }
        l->rejection->was_sent = true;
        if (o->is_valid && !is_last) /* I4 */
                usec = MIN(usec, usec_sub(o->news.valid_usec, now_monotonic_usec()) + 1);
        (void) drmq_client_set_timeout(o->client, usec);
        r = drmq_ordered_reject(o->client,
                                o->config->group,
                                o->lanes.member,
                                o->lanes.generation,
                                &l->partition,
                                &l->rejection->details);
        (void) drmq_client_set_timeout(o->client, o->lanes.timeout_usec);

        (void) snprintf(name,
                        sizeof(name),
                        "Message %" PRIu64 " of %s/%" PRIu32,
                        lease.offset,
                        l->partition.topic,
                        l->partition.partition);
        if ((is_transient(r) || r == -ECANCELED) && !is_last) {
                if (!l->rejection->has_warned)
                        log_warning(
                                "%s was rejected, and its partition waits for the dead letter: %s",
                                name,
                                drmq_client_error(o->client));
                l->rejection->has_warned = true;
                o->reject_usec = now_monotonic_usec() + REJECT_USEC;
                return;
        }
        if (r >= 0)
                log_warning(
                        "%s is skipped, because the command rejected it. See it with: drmqctl dlq show %s %s",
                        name,
                        o->config->group,
                        l->partition.topic);
        else if (r == -ERANGE)
                log_warning(
                        "%s was rejected, and has no dead letter because the topic has removed it meanwhile",
                        name);
        else if (r != -ESTALE && r != -ENXIO) /* otherwise the partition has moved or is deleted */
                fail(o,
                     connect_error(
                             o->client,
                             r,
                             "%s was rejected, but stays uncommitted because its dead letter cannot be written",
                             name));
        if (is_transient(r) || r == -ECANCELED)
                return;

        l->rejection = mem_free(l->rejection);
        on_outcome(o, &lease, r >= 0 || r == -ERANGE ? DRMQ_OUTCOME_ACK : DRMQ_OUTCOME_RELEASE);
        if (r == -ESTALE || r == -ENXIO)
                lane_hold(&o->lanes, l, now_monotonic_usec() + REJECT_USEC);
}

static void write_letters(struct ordered *o, bool is_last) {
        if (!is_last && now_monotonic_usec() < o->reject_usec)
                return;
        if (o->pipeline.n > 0) /* I5 */
                return;
        o->reject_usec = USEC_INFINITY;
        for (size_t i = 0; i < o->lanes.n; i++)
                if (o->lanes.all[i].rejection)
                        write_letter(o, o->lanes.all + i, is_last);
}

/* ---- Membership ---- */

static void take_news(struct ordered *o) {
        struct heartbeat_news news;

        heartbeat_take(&o->heartbeat, &news);
        if (news.partitions)
                mem_free(o->news.partitions);
        else {
                news.partitions = o->news.partitions;
                news.n_partitions = o->news.n_partitions;
        }
        o->news = news;
        fail(o, news.error);
}

static void check_session(struct ordered *o) {
        const bool was_valid = o->is_valid;

        o->is_valid = now_monotonic_usec() < o->news.valid_usec;
        if (!was_valid || o->is_valid)
                return;
        progress_clear(&o->progress);
        log_warning("The session in group %s has timed out; work resumes when it is renewed",
                    o->config->group);
        if (o->worker)
                worker_signal(o->worker, SIGKILL); /* I4 */
}

static int follow_assignment(struct ordered *o) {
        struct heartbeat_news *news = &o->news;
        int r = 0;

        if (news->is_expelled) {
                news->partitions = mem_free(news->partitions);
                r = lanes_assign(&o->lanes, o->lanes.generation, NULL, 0);
        } else if (news->partitions) {
                r = lanes_assign(&o->lanes, news->generation, news->partitions, news->n_partitions);
                if (r <= 0)
                        news->partitions = mem_free(news->partitions);
                o->last_usec = now_monotonic_usec();
        }
        if (r >= 0)
                r = lanes_drop_revoked(&o->lanes);
        if (r < 0 || o->lanes.n_revoked > 0)
                return r;
        if (news->is_expelled)
                heartbeat_rejoin(&o->heartbeat);
        else
                heartbeat_acknowledge(&o->heartbeat, o->lanes.generation); /* I3 */
        return 0;
}

/* ---- The end ---- */

/* Notes where the topics end now, and fails for one that is missing unless it may be waited for. */
static int look_at_topics(struct ordered *o) {
        const struct subscription_config *c = &o->config->topics;

        o->lanes.waits = !o->config->exit_at_end;
        o->lanes.topics = new0(struct known_topic, c->n_topics);
        if (!o->lanes.topics)
                return log_oom();
        for (size_t i = 0; i < c->n_topics; i++) {
                struct known_topic *known = o->lanes.topics + o->lanes.n_topics++;
                const struct drmq_topic_info *t;
                const int r = drmq_topic_describe(o->client, c->topics[i], &t);

                known->name = c->topics[i];
                if (r == -ENOENT && c->waits) {
                        log_info("Topic %s does not exist; waiting for it", c->topics[i]);
                        continue;
                }
                if (r == -ENOENT)
                        return log_error_errno(r, "Topic %s does not exist", c->topics[i]);
                if (r < 0)
                        return connect_error(o->client, r, "Cannot receive from %s", c->topics[i]);
                known->n_partitions = t->n_partitions;
                known->first_id = t->n_partitions > 0 ? t->partitions[0].id : 0;
                o->n_partitions_max = MAX(o->n_partitions_max, (uint32_t) t->n_partitions);
                if (!grow(o->ends, o->n_ends_allocated, o->n_ends + t->n_partitions))
                        return log_oom();
                for (size_t k = 0; k < t->n_partitions; k++)
                        o->ends[o->n_ends++] = (struct drmq_ordered_partition){
                                .topic = c->topics[i],
                                .partition = t->partitions[k].number,
                                .partition_id = t->partitions[k].id,
                                .shard = t->partitions[k].shard,
                                .offset = t->partitions[k].next_offset,
                        };
        }
        return 0;
}

/* Whether none of the committed offsets @ps is past the end of its partition. Such an offset does
 * not mean that the messages are finished, because the owner of the partition has yet to apply
 * --from. */
static int offsets_exist(struct ordered *o, const struct drmq_ordered_partition *ps) {
        const struct drmq_topic_info *t = NULL;

        for (size_t i = 0; i < o->n_ends; i++) {
                const struct drmq_ordered_partition *p = ps + i;
                int r = 0;

                if (p->offset <= o->ends[i].offset)
                        continue;
                if (!t || !streq(t->name, p->topic))
                        r = drmq_topic_describe(o->client, p->topic, &t);
                if (r < 0)
                        return connect_error(o->client, r, "Cannot check for more messages");
                if (p->partition >= t->n_partitions ||
                    p->offset > t->partitions[p->partition].next_offset)
                        return 0;
        }
        return 1;
}

/* Whether the whole group has committed everything that was there at the start. */
static int is_at_end(struct ordered *o) {
        _cleanup_(mem_freep) struct drmq_ordered_partition *now =
                mem_dup(o->ends, o->n_ends * sizeof(*now));
        int r;

        if (!now)
                return log_oom();
        r = drmq_ordered_peek_offsets(o->client, o->config->group, now, o->n_ends);
        if (r == -ENXIO && lanes_check_topics(&o->lanes) < 0)
                return r;
        if (r < 0)
                return connect_error(o->client, r, "Cannot check for more messages");
        for (size_t i = 0; i < o->n_ends; i++)
                if (now[i].offset < o->ends[i].offset)
                        return 0;
        return offsets_exist(o, now);
}

/* Whether the member's partitions have no message left. Silence can also mean a failed node. */
static int is_caught_up(struct ordered *o) {
        const struct drmq_offset_info *ends = NULL; /* they stop at an open transaction */
        size_t n = 0;

        for (size_t i = 0; i < o->lanes.n && !o->has_met_damage; i++) {
                const struct lane *l = o->lanes.all + i;
                const uint32_t number = l->partition.partition;
                int r = 0;

                if (i == 0 || !streq(l[-1].partition.topic, l->partition.topic))
                        r = drmq_topic_offsets(
                                o->client, l->partition.topic, DRMQ_FROM_END, 0, &ends, &n);
                if (r == -ENOENT)
                        return 0;
                if (r < 0)
                        return connect_error(o->client, r, "Cannot check for more messages");
                if (number < n && l->done < ends[number].offset &&
                    (!l->is_paused || l->n_failures > 0))
                        return 0;
        }
        return 1;
}

static bool is_commit_due(const struct ordered *o, bool is_check_due) {
        const bool is_busy = o->n_busy > 0 && o->reject_usec == USEC_INFINITY;

        if (pipeline_is_due(&o->pipeline, is_busy))
                return true;
        return o->pipeline.failing_usec == 0 &&
               (is_check_due ||
                usec_sub(now_monotonic_usec(), o->committed_usec) >= o->commit_usec);
}

/* Messages whose output was discarded do not count, and their partitions are assigned again. */
static void replace_abandoned(struct ordered *o) {
        o->n -= o->lanes.n_discarded;
        o->lanes.n_discarded = 0;
        if (!o->lanes.wants_assignment)
                return;
        o->lanes.wants_assignment = false;
        o->last_usec = now_monotonic_usec();
        heartbeat_repeat_assignment(&o->heartbeat);
}

/* The group has not reached the end. Resumes the deferred lanes if that is up to others (I6). */
static void resume_deferred(struct ordered *o) {
        struct lanes *ls = &o->lanes;

        o->waits_for_others = ls->n > 0;
        for (size_t i = 0; i < ls->n && o->waits_for_others; i++)
                o->waits_for_others = ls->all[i].done >= end_of(o, ls->all + i);
        for (size_t i = 0; i < ls->n && o->waits_for_others; i++) {
                if (!ls->all[i].is_deferred)
                        continue;
                ls->all[i].is_deferred = false;
                lane_hold(ls, ls->all + i, 0);
        }
}

static int commit_and_check_end(struct ordered *o) {
        const usec_t now = now_monotonic_usec();
        const bool is_idle = o->n_busy == 0 && o->is_valid && o->news.n_pending == 0 &&
                             usec_sub(now, o->last_usec) >= o->config->idle_usec;
        const bool is_check_due =
                (is_idle || (o->config->exit_at_end && o->is_valid)) && now >= o->next_check_usec;
        usec_t spent_usec;
        int r = 0;

        if (is_commit_due(o, is_check_due)) {
                r = lanes_try_commit(&o->lanes, o->news.valid_usec); /* I4 */
                o->committed_usec = now_monotonic_usec();
        }
        if (r < 0 || !is_check_due || o->pipeline.n > 0 || o->lanes.wants_assignment)
                return r;
        r = is_idle ? is_caught_up(o) : 0;
        if (r == 0 && o->config->exit_at_end)
                r = is_at_end(o);
        if (r == 0 && o->config->exit_at_end)
                resume_deferred(o);
        /* A check of many partitions is slow, and must leave most of the time for messages. */
        spent_usec = now_monotonic_usec() - now;
        o->next_check_usec = now + spent_usec + MAX(TICK_USEC, MIN(4 * spent_usec, CHECK_USEC_MAX));
        o->is_leaving = r > 0;
        return r;
}

/* The first signal ends the taking, the second is passed on to the commands, the third kills them. */
static void look_at_signals(struct ordered *o) {
        const unsigned n = interrupt_look();

        if (n == o->n_signals)
                return;
        o->n_signals = n;
        o->is_leaving = true;
        if (n > 1 && (!o->worker || worker_n_jobs(o->worker) == 0)) {
                o->has_given_up = true;
                return;
        }
        drmq_client_resume(o->client);
        if (n > 1)
                worker_signal(o->worker, n == 2 ? interrupt_signal() : SIGKILL);
}

static bool is_finished(const struct ordered *o) {
        return o->has_given_up || (o->is_leaving && (!o->worker || worker_n_jobs(o->worker) == 0) &&
                                   (outlet_is_empty(&o->output) || o->output.error < 0));
}

/* ---- The loop ---- */

static void wait_for_more(struct ordered *o, bool is_ready) {
        usec_t usec = MIN(TICK_USEC, drmq_client_wait_usec(o->client));
        size_t n = POLL_WORKER;
        struct timespec ts = {};
        eventfd_t count;

        usec = MIN(usec, outlet_wait_usec(&o->output));
        usec = MIN(usec, usec_sub(o->lanes.resume_usec, now_monotonic_usec()));
        if (o->is_valid)
                usec = MIN(usec, usec_sub(o->news.valid_usec, now_monotonic_usec()));
        o->polls[POLL_CLIENT] = (struct pollfd){ drmq_client_fd(o->client), POLLIN, 0 };
        o->polls[POLL_SIGNAL] = (struct pollfd){ interrupt_fd(), POLLIN, 0 };
        o->polls[POLL_HEARTBEAT] = (struct pollfd){ o->heartbeat.fd, POLLIN, 0 };
        o->polls[POLL_OUTPUT] = (struct pollfd){
                .fd = o->output.error < 0 ? -1 : o->output.fd,
                .events = outlet_backlog(&o->output) > 0 ? POLLOUT : 0,
        };
        if (o->worker) {
                n += worker_polls(o->worker, o->polls + POLL_WORKER);
                usec = MIN(usec, worker_wait_usec(o->worker));
        }
        ts.tv_nsec = is_ready ? 0 : (long) usec * 1000; /* less than a second */
        if (ppoll(o->polls, n, &ts, NULL) < 0)
                return;

        if (o->polls[POLL_HEARTBEAT].revents)
                (void) eventfd_read(o->heartbeat.fd, &count);
        if (o->polls[POLL_OUTPUT].revents & (POLLERR | POLLHUP | POLLNVAL))
                o->output.error = o->polls[POLL_OUTPUT].revents & POLLNVAL ? -EBADF : -EPIPE;
        if (o->worker)
                fail(o, worker_look(o->worker, o->polls + POLL_WORKER));
}

static void step(struct ordered *o) {
        bool is_ready;

        look_at_signals(o);
        /* The first signal must not interrupt a commit. */
        interrupt_hold(true);
        take_news(o);
        if (!o->is_leaving)
                fail(o, follow_assignment(o));
        take_news(o);
        check_session(o);
        write_letters(o, /* is_last= */ false);
        check_session(o);
        is_ready = take(o);
        if (o->n_busy > 0 || !o->is_valid || o->lanes.n_revoked > 0)
                o->last_usec = now_monotonic_usec();
        write_output(o);
        replace_abandoned(o);
        if ((o->n >= o->config->n_max && o->pipeline.n == 0) ||
            (o->worker && worker_is_broken(o->worker)))
                o->is_leaving = true;
        if (!o->is_leaving)
                fail(o, commit_and_check_end(o));
        else if (o->error == 0 && pipeline_is_due(&o->pipeline, /* is_busy= */ false))
                fail(o, lanes_try_commit(&o->lanes, o->news.valid_usec));
        progress_update(&o->progress,
                        &(struct progress_state){ .n = o->n, .n_bytes = o->n_bytes, .done = o->n });
        if (!is_finished(o))
                wait_for_more(o, is_ready);
}

static int begin(struct ordered *o, const struct heartbeat_config *heartbeat) {
        int r;

        r = look_at_topics(o);
        if (r >= 0 && o->worker_config.to)
                r = pipeline_init(&o->pipeline, o->client, o->config, o->n_partitions_max);
        if (r < 0)
                return r;
        if (o->worker_config.to) {
                o->lanes.pipeline = &o->pipeline;
                o->worker_config.on_output = on_output;
        }
        o->polls = new0(struct pollfd, POLL_WORKER + WORKER_POLLS + o->worker_config.n_jobs);
        if (!o->polls)
                return log_oom();
        o->worker_config.on_outcome = on_outcome;
        o->worker_config.on_reject = on_reject;
        o->worker_config.userdata = o;
        /* The worker forks, so it comes before the thread. */
        if (o->worker_config.command)
                r = worker_new(&o->worker_config, o->client, NULL, &o->output, &o->worker);
        if (r < 0)
                return log_error_errno(r, "Cannot prepare to run commands: %m");
        return heartbeat_start(&o->heartbeat, heartbeat);
}

static void commit_last(struct ordered *o) {
        if (!o->heartbeat.member[0]) /* it has failed before it joined the group */
                return;
        interrupt_hold(true);
        write_letters(o, /* is_last= */ true);
        if (o->error < 0) /* it may be past messages that were never begun */
                o->lanes.consumer = drmq_consumer_free(o->lanes.consumer);
        if (o->pipeline.n > 0) { /* I5 */
                fail(o, lanes_commit(&o->lanes));
                write_letters(o, /* is_last= */ true);
        }
        if (o->pipeline.n == 0)
                fail(o, lanes_commit(&o->lanes));
        o->n -= o->lanes.n_discarded + (o->lanes.pipeline ? o->lanes.n_uncommitted : 0);
}

/* Whether the reader, which has closed the output, took everything that the run was to print. */
static bool reader_has_all(struct ordered *o) {
        return o->n >= o->config->n_max || (o->config->exit_at_end && is_at_end(o) > 0);
}

static int status(const struct ordered *o) {
        const int code = exit_code_of(o->error);

        if (o->worker && worker_is_broken(o->worker))
                return o->config->is_from_file ? EXIT_USAGE : EXIT_FAILED;
        if (o->error == -ECANCELED && interrupt_count() > 0)
                return EXIT_DONE;
        if (o->error < 0)
                return o->n > 0 && code == EXIT_FAILED ? EXIT_PARTLY : code;
        if (o->has_met_damage)
                return EXIT_PARTLY;
        if (o->worker && worker_fails_check(o->worker))
                return EXIT_FAILED;
        return o->n == 0 && o->config->fail_if_empty ? EXIT_NOTHING : EXIT_DONE;
}

int ordered_run(drmq_client *c,
                const char *brokers,
                usec_t commit_usec,
                const struct share_config *config) {
        const struct heartbeat_config heartbeat = {
                .brokers = brokers,
                .group = config->group,
                .topics = config->topics.topics,
                .n_topics = config->topics.n_topics,
                .session_usec = config->lease_usec,
                .timeout_usec = config->topics.timeout_usec,
        };
        struct ordered o = {
                .config = config,
                .client = c,
                .worker_config = config->worker,
                .commit_usec = commit_usec,
                .reject_usec = USEC_INFINITY,
                .lanes = {
                        .client = c,
                        .group = config->group,
                        .member = o.heartbeat.member,
                        .from = config->topics.from,
                        .from_value = config->topics.from_value,
                        .timeout_usec = config->topics.timeout_usec,
                },
        };
        int r;

        interrupt_on_hangup();
        outlet_init(&o.output, STDOUT_FILENO, config->acks_on_write);
        progress_init(&o.progress,
                      config->progress,
                      "messages",
                      config->n_max == UINT64_MAX ? 0 : config->n_max);

        fail(&o, begin(&o, &heartbeat));
        while (!is_finished(&o))
                step(&o);
        if (o.heartbeat.is_running)
                write_output(&o);
        if (!o.has_given_up)
                commit_last(&o);
        config->ending->n = o.n;
        config->ending->is_left =
                o.output.error == -EPIPE && o.error == 0 && !o.has_given_up && !reader_has_all(&o);
        heartbeat_stop(&o.heartbeat, /* leave= */ !o.has_given_up && o.news.error == 0);
        interrupt_hold(false);

        progress_finish(&o.progress,
                        &(struct progress_state){ .n = o.n, .n_bytes = o.n_bytes, .done = o.n });
        r = status(&o);
        worker_free(o.worker);
        lanes_done(&o.lanes);
        pipeline_done(&o.pipeline);
        outlet_done(&o.output);
        headers_done(&o.headers);
        mem_free(o.news.partitions);
        mem_free(o.polls);
        mem_free(o.ends);
        return r;
}
