/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FRAME_JOB_CHANGE: cancels jobs, makes them due, and retries or deletes dead letters (state/groups/jobs/jobs.h).
 *
 *  I1  A retry appends an envelope (batch/envelope.h) to the source topic and discards the letter in one
 *      entry, so the job is never in both places or in neither.
 *  I2  That entry cannot be withdrawn, so the letter is checked at a barrier. Of the retries of one
 *      partition, only one is in flight, and a letter that a redrive holds is claimed first.
 */
#include "base/alloc.h"
#include "base/bug.h"
#include "batch/envelope.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/letter.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/abandoned.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "drmqd/core/service/jobs/job-find.h"
#include "proto/table.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/jobs/replacements.h"

/* The result of a cancellation names this many groups. The others are reported without a name. */
#define NAMED_GROUPS_MAX 100u

static Drmq__Proto__JobAction action_of(const struct job_call *call) {
        return ((const Drmq__Proto__JobChangeRequest *) call->message)->action;
}

/* ---- The response ---- */

struct results {
        Drmq__Proto__JobResult *rows;
        size_t n, n_allocated;
        size_t first; /* the first row of the current job */
        bool failed;
};

static void results_add(struct results *rs,
                        const struct job_item *item,
                        const char *group,
                        const char *outcome) {
        Drmq__Proto__JobResult *row;

        if (!group[0])
                for (size_t i = rs->first; i < rs->n; i++)
                        if (!rs->rows[i].group[0] && streq(rs->rows[i].outcome, outcome))
                                return;
        if (!grow(rs->rows, rs->n_allocated, rs->n + 1)) {
                rs->failed = true;
                return;
        }
        row = rs->rows + rs->n++;
        drmq__proto__job_result__init(row);
        row->offset = item->offset;
        row->group = (char *) group;
        row->outcome = (char *) outcome;
        row->new_partition = item->partition;
        row->new_offset = item->new_offset;
}

/* If the job has a retry for @g, this adds a row that names it, which the client then follows. */
static bool results_add_moved(struct results *rs,
                              const struct job_call *call,
                              const struct job_item *item,
                              const struct group *g,
                              const char *shown) {
        const uint64_t last = job_last_offset(g->groups, call->partition_id, item->offset, g->name);
        const struct job_run *run =
                job_run_find(&g->groups->ids, call->partition_id, item->offset, g->name);
        const size_t n = rs->n;

        /* The job may have been replaced for this group alone, and its successor is another job for the others. */
        if (!run || run->last == item->offset)
                return false;
        rs->first = n; /* each retry needs a row, even if its group has no name */
        results_add(rs, item, shown, "moved");
        if (rs->n > n) {
                rs->rows[n].new_partition = call->partition;
                rs->rows[n].new_offset = last;
        }
        return true;
}

static const char *
shown_name(const struct job_call *call, const struct results *rs, const char *group) {
        struct conn *c = call->request->conn;

        return c && rs->n - rs->first < NAMED_GROUPS_MAX &&
                               filter_shows_group(c, group, call->partition_id)
                       ? group
                       : "";
}

static bool is_marked_cancelled(const struct job_call *call, const struct job_item *item) {
        struct offsets *marks =
                jobs_cancelled(&call->shard->state->groups.jobs, call->partition_id);

        return marks && offsets_has(marks, item->offset);
}

static const char *cancel_outcome(struct group *g, uint64_t offset) {
        if (job_state(g, offset) == JOBS_RUNNING)
                return "running";
        if (job_has_mark(g, MARK_MOVED, offset))
                return "moved";
        return job_is_cancelled(g, offset) ? "cancelled" : "finished";
}

/* Adds a row for each group that the job was meant for. If the job is cancelled, some row says so. */
static void
results_add_groups(struct results *rs, struct job_call *call, const struct job_item *item) {
        struct state *s = call->shard->state;
        const struct partition *p = state_partition(s, call->partition_id);
        bool is_said = false;

        for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                if (!item->owner || streq(item->owner, g->name)) {
                        const char *outcome = cancel_outcome(g, item->offset);

                        if (results_add_moved(rs, call, item, g, shown_name(call, rs, g->name)))
                                continue;
                        is_said |= streq(outcome, "cancelled");
                        results_add(rs, item, shown_name(call, rs, g->name), outcome);
                }
        for (struct map_node *n = item->owner ? NULL : state_position_from(s, p->id, ""); n;
             n = map_next(n)) {
                const struct position *position = CONTAINER_OF(n, struct position, by_key);

                if (position->partition_id != p->id)
                        break;
                results_add(rs, item, shown_name(call, rs, position->group), "unaffected");
        }
        if (!is_said && is_marked_cancelled(call, item))
                results_add(rs, item, "", "cancelled");
        else if (rs->n == rs->first)
                results_add(rs, item, "", "not-found");
}

/* The original of a retried job may be deleted. */
static bool
results_add_retries(struct results *rs, struct job_call *call, const struct job_item *item) {
        struct state *s = call->shard->state;
        const struct partition *p = state_partition(s, call->partition_id);
        bool is_added = false;

        if (!p || action_of(call) > DRMQ__PROTO__JOB_ACTION__JOB_RUN)
                return false;
        for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                if (!call->group[0] || streq(call->group, g->name))
                        is_added |= results_add_moved(
                                rs,
                                call,
                                item,
                                g,
                                call->group[0] ? g->name : shown_name(call, rs, g->name));
        return is_added;
}

/* If the job has been replaced, this adds a row that names its successor, which the client then follows. */
static bool
results_add_successor(struct results *rs, struct job_call *call, const struct job_item *item) {
        const struct groups *gs = &call->shard->state->groups;
        const char *group = call->group[0] ? call->group : NULL;
        const struct job_item moved = { .offset = item->offset,
                                        .partition = call->partition,
                                        .new_offset = job_last_offset(
                                                gs, call->partition_id, item->offset, group) };

        if (action_of(call) > DRMQ__PROTO__JOB_ACTION__JOB_RUN ||
            job_successor(gs, call->partition_id, item->offset, group) == item->offset)
                return false;
        results_add(rs, &moved, call->group, "moved");
        return true;
}

/* Reports the first n_read items, and frees the call. */
static void respond(struct job_call *owned) {
        _cleanup_(job_call_freep) struct job_call *call = owned;
        Drmq__Proto__JobChangeResponse answer = DRMQ__PROTO__JOB_CHANGE_RESPONSE__INIT;
        struct results rs = {};

        for (const struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                rs.first = rs.n;
                if (results_add_successor(&rs, call, item))
                        continue;
                if (streq(item->outcome, "cancelled"))
                        results_add_groups(&rs, call, item);
                else if (streq(item->outcome, "limit") || !results_add_retries(&rs, call, item))
                        results_add(&rs, item, call->group, item->outcome);
        }
        answer.result = new (Drmq__Proto__JobResult *, rs.n + 1);
        if (rs.failed || !answer.result)
                job_call_fail(call, -ENOMEM);
        else {
                for (; answer.n_result < rs.n; answer.n_result++)
                        answer.result[answer.n_result] = rs.rows + answer.n_result;
                answer.n_handled = (uint32_t) call->n_read;
                request_answer(call->request, &answer, NULL, 0, NULL, 0);
        }
        mem_free(answer.result);
        mem_free(rs.rows);
}

static void fail(struct job_call *call, int error) {
        job_call_fail(call, error);
        job_call_free(call);
}

static void count_change(struct job_call *call) {
        call->request->broker->metrics.n_job_changes[action_of(call)]++;
}

/* ---- Cancel, run and delete: the state validates them when they are applied ---- */

static const char *outcome_of(Drmq__Proto__JobAction action, enum group_result result) {
        static const char *const done[] = {
                [DRMQ__PROTO__JOB_ACTION__JOB_CANCEL] = "cancelled",
                [DRMQ__PROTO__JOB_ACTION__JOB_RUN] = "due",
                [DRMQ__PROTO__JOB_ACTION__JOB_DELETE] = "deleted",
        };

        switch (result) {
        case GROUP_DONE:
                return done[action];
        case GROUP_ALREADY:
                return action == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL ? "cancelled"
                       : action == DRMQ__PROTO__JOB_ACTION__JOB_RUN  ? "finished"
                                                                     : "already";
        case GROUP_STALE:
                return "running";
        case GROUP_FULL:
                return "limit";
        default:
                return "not-found";
        }
}

static void on_admitted(struct admission_waiter *w, int error) {
        struct job_call *call = CONTAINER_OF(w, struct job_call, admission);

        if (error < 0)
                fail(call, error);
        else
                respond(call);
}

/* A group with keys cannot lease a job before the leader has read its key. The response waits for that read, because
 * a worker could otherwise get a lower priority, or a later job of the key, after the job was reported as due. */
static bool awaits_keys(struct job_call *call) {
        const struct group *g =
                groups_find(&call->shard->state->groups, call->partition_id, call->group);

        if (action_of(call) != DRMQ__PROTO__JOB_ACTION__JOB_RUN || !g || !g->keys)
                return false;
        admission_await(
                coordinator_admission(call->shard->coordinator), g, &call->admission, on_admitted);
        return true;
}

static void on_applied(struct group_ask *ask, int error, const uint8_t *results) {
        struct job_call *call = CONTAINER_OF(ask, struct job_call, ask);

        if (error < 0) {
                fail(call, error);
                return;
        }
        for (struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                if (item->outcome)
                        continue;
                if (*results == GROUP_DONE)
                        count_change(call);
                item->outcome = outcome_of(action_of(call), *results++);
        }
        if (!awaits_keys(call))
                respond(call);
}

/* A group notices an expiry only when it would deliver the job. */
static bool has_expired(const struct job_call *call, const struct job_item *item) {
        return item->expires_at_ms > 0 && item->expires_at_ms <= shard_now_ms(call->shard);
}

static bool is_finished(const struct job_call *call, const struct job_item *item, struct group *g) {
        const enum job_state state = job_state(g, item->offset);

        return state == JOBS_NONE || (state != JOBS_RUNNING && has_expired(call, item));
}

/* Whether a lease group of the topic has yet to join the call's partition, as after partitions were added. This looks
 * only at this node's replicas, so that a cancellation does not depend on other shards. */
static bool lacks_group(const struct job_call *call) {
        const struct broker *b = call->request->broker;
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), call->partition_id);

        for (uint32_t i = 0; tp && i < tp->topic->n_partitions; i++) {
                const struct topic_partition *other = tp->topic->partitions[i];
                const struct shard *s = broker_find_shard(b, broker_shard_of(b, other));
                const struct partition *p = s ? state_partition(s->state, other->id) : NULL;

                for (const struct group *g = p ? groups_first_of(&s->state->groups, p) : NULL; g;
                     g = group_next_of(g))
                        if (!groups_find(&call->shard->state->groups, call->partition_id, g->name))
                                return true;
        }
        return false;
}

/* Whether no present or future reader can be kept from the job. A cancellation then stores nothing. */
static bool
is_too_late(const struct job_call *call, const struct job_item *item, bool expects_group) {
        struct state *s = call->shard->state;
        const struct partition *p = state_partition(s, call->partition_id);
        const struct map_node *n = item->owner ? NULL : state_position_from(s, p->id, "");
        bool has_readers = n && CONTAINER_OF(n, struct position, by_key)->partition_id == p->id;

        for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g)) {
                if (item->owner && !streq(item->owner, g->name))
                        continue;
                if (!is_finished(call, item, g))
                        return false;
                has_readers = true;
        }
        return (has_readers && (item->owner || !expects_group)) || has_expired(call, item);
}

/* Whether the caller may add a mark after the @n_earlier ones of this request. */
static bool may_mark(const struct job_call *call, size_t n_earlier) {
        return reserve_allows(call->request->conn,
                              RESERVE_JOB_MARKS,
                              call->shard->number,
                              call->shard->state->groups.jobs.n_marks + n_earlier,
                              1,
                              JOB_MARKS_MAX);
}

/* Adds the marks that the change needs to *@n_marks. Returns false if they exceed the caller's share. */
static bool reserve_marks(const struct job_call *call, uint64_t offset, size_t *n_marks) {
        struct state *s = call->shard->state;
        const struct partition *p = state_partition(s, call->partition_id);
        struct offsets *cancelled = jobs_cancelled(&s->groups.jobs, call->partition_id);

        if (action_of(call) == DRMQ__PROTO__JOB_ACTION__JOB_DELETE ||
            (cancelled && offsets_has(cancelled, offset)))
                return true;
        if (action_of(call) == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL)
                for (struct group *g = groups_first_of(&s->groups, p); g; g = group_next_of(g))
                        if ((job_state(g, offset) == JOBS_NONE || group_lease(g, offset)) &&
                            !may_mark(call, (*n_marks)++))
                                return false;
        return may_mark(call, (*n_marks)++);
}

static void write_operations(struct job_call *call) {
        const bool expects_group =
                action_of(call) == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL && lacks_group(call);
        struct coordinator *c = call->shard->coordinator;
        struct group *g = NULL;
        size_t n = 0, n_marks = 0;

        if (action_of(call) == DRMQ__PROTO__JOB_ACTION__JOB_RUN) {
                g = job_call_group(
                        call, call->partition_id, "Send the message again without a delay");
                if (!g) {
                        job_call_free(call);
                        return;
                }
                if (jobs_have_stale_marks(g))
                        jobs_write(coordinator_write(c), GROUP_OP_UNMARK, g->id, g->first_offset);
        }
        for (struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                if (item->presence == JOB_ABSENT) {
                        item->outcome = "not-found";
                        continue;
                }
                if (action_of(call) == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL &&
                    is_too_late(call, item, expects_group)) {
                        item->outcome = "cancelled"; /* results_add_groups() finds the real ones */
                        continue;
                }
                if (g && job_has_mark(g, MARK_MOVED, item->offset)) {
                        item->outcome = "moved";
                        continue;
                }
                if (g && has_expired(call, item) && is_finished(call, item, g)) {
                        item->outcome = "finished";
                        continue;
                }
                if (g && item->presence == JOB_PRESENT && item->not_before_ms == 0 &&
                    job_state(g, item->offset) == JOBS_READY) {
                        item->outcome = "due";
                        continue;
                }
                if (!reserve_marks(call, item->offset, &n_marks)) {
                        item->outcome = "limit";
                        continue;
                }
                if (n++ == 0)
                        coordinator_ask(c, &call->ask, on_applied);
                if (g)
                        jobs_write(coordinator_write(c), GROUP_OP_RUN, g->id, item->offset);
                else if (action_of(call) == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL) {
                        struct byte_writer *w = coordinator_write(c);

                        jobs_write(w, GROUP_OP_CANCEL_FINAL, call->partition_id, item->offset);
                        job_end_write_cancel(w,
                                             call->request->broker,
                                             call->shard,
                                             call->partition_id,
                                             item->offset);
                } else
                        jobs_write(coordinator_write(c),
                                   GROUP_OP_DISCARD,
                                   call->partition_id,
                                   item->offset);
        }
        if (n == 0)
                respond(call);
}

/* ---- Retry ---- */

static int pack_retry(struct job_call *call, struct job_item *item, const struct record *record) {
        _cleanup_(slice_done) struct slice message = {};
        struct letter_contents letter;
        int r;

        letter_parse(record, call->partition, &letter);
        item->partition = letter.partition;
        item->origin_id = letter.partition_id;
        item->origin = letter.offset;
        item->ttl_ms = letter.ttl_ms;
        item->priority = letter.priority;
        job_terms_parse(record, &item->terms);
        r = letter.is_raw ? -EBADMSG : letter_restore(record, &letter, &message);
        if (r >= 0)
                r = envelope_pack(call->group, message, record->timestamp_ms, &item->bytes);
        if (r < 0)
                item->presence = JOB_UNREADABLE;
        return r == -ENOMEM ? r : 0;
}

/* Returns the id of the partition that the job came from, or 0 if this shard does not have it. */
static uint64_t source_of(const struct job_call *call, const struct job_item *item) {
        const struct topic *t =
                state_topic(broker_metadata_state(call->request->broker), call->topic);

        return t && item->partition < t->n_partitions &&
                               broker_shard_of(call->request->broker,
                                               t->partitions[item->partition]) ==
                                       call->shard->number
                       ? t->partitions[item->partition]->id
                       : 0;
}

/* Whether the message died in this topic, and not in an earlier one of its name. */
static bool is_of_topic(const struct job_call *call, const struct job_item *item) {
        const struct topic *t =
                state_topic(broker_metadata_state(call->request->broker), call->topic);

        return t && topic_had_partition(t, item->partition, item->origin_id);
}

/* Whether the message that died may still be in its topic. */
static bool has_original(const struct job_call *call, const struct job_item *item) {
        const struct partition *p = state_partition(call->shard->state, source_of(call, item));

        return p && is_of_topic(call, item) && item->origin >= p->first_offset;
}

/* A job that died again after a reset has several letters. Only the first one that is retried queues it. */
static bool is_repeat(const struct job_call *call, const struct job_item *item) {
        const struct group *g =
                groups_find(&call->shard->state->groups, source_of(call, item), call->group);

        for (const struct job_item *other = call->items; other < item; other++)
                if (!other->outcome && item->origin_id > 0 && other->origin_id == item->origin_id &&
                    other->origin == item->origin)
                        return true;
        return has_original(call, item) && job_has_mark(g, MARK_MOVED, item->origin);
}

/* I2. Return: 1; 0 a redrive is sending the letter; -ENOMEM. */
static int claim_letter(struct job_call *call, uint64_t offset) {
        const struct group *g =
                groups_find(&call->shard->state->groups, call->partition_id, REDRIVE_GROUP);
        const struct lease *l = g ? group_lease(g, offset) : NULL;

        if (!l)
                return 1;
        return coordinator_claim(call->shard->coordinator,
                                 &(struct group_settle){ .group_id = g->id,
                                                         .n_resets = g->n_resets,
                                                         .first = offset,
                                                         .last = offset,
                                                         .delivery = l->delivery });
}

/* Fails the request and returns true if the partition belongs to a mirror. */
static bool reject_mirrored(struct request *r, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(r->broker), partition_id);

        if (!mirror_rejects_writers(r->broker, partition_id))
                return false;
        request_fail(r, DRMQ_ERROR_MIRRORED, MIRRORED_ERROR, tp->topic->name, tp->topic->name);
        return true;
}

/* Looks up the ids of the letters that are left. Returns false if the request has failed, or will begin again. */
static bool check_ids(struct job_call *call, struct id_claim *claims) {
        const struct topic *t =
                state_topic(broker_metadata_state(call->request->broker), call->topic);

        for (size_t i = 0; i < call->n_read; i++) {
                const struct job_item *item = call->items + i;

                if (item->presence == JOB_PRESENT && is_of_topic(call, item) &&
                    dead_letter_is_left(call->shard->state, call->partition_id, item->offset))
                        claims[i] = job_retry_claim(
                                call->shard, source_of(call, item), item->origin, call->group);
        }
        return !t || id_guard_check(call->request,
                                    &(struct id_guard){ call->shard,
                                                        t->partitions[0]->id,
                                                        .group = call->group,
                                                        .replaces = true },
                                    claims,
                                    call->n_read,
                                    handle_job_change);
}

/* Gives an outcome to each letter that cannot be retried. It stops before one that must wait, which the client
 * then asks for again. Returns the number of letters to retry, or -1 if the request has failed or is deferred. */
static int check_letters(struct job_call *call) {
        struct id_claim claims[JOB_CHANGE_MAX] = {};
        int n = 0;

        if (!check_ids(call, claims))
                return -1;
        for (size_t i = 0; i < call->n_read; i++) {
                struct job_item *item = call->items + i;

                if (item->presence == JOB_ABSENT)
                        item->outcome = "not-found";
                else if (!dead_letter_is_left(call->shard->state, call->partition_id, item->offset))
                        item->outcome = "already";
                else if (item->presence == JOB_UNREADABLE)
                        item->outcome = "unreadable";
                else if (source_of(call, item) == 0)
                        item->outcome = "no-partition";
                else if ((claims[i].is_held && !BUG(RETRY_IGNORES_ID)) ||
                         job_retry_has_rival(claims, i))
                        item->outcome = "id-in-use";
                else if (job_links_are_full(call->shard->state) ||
                         (has_original(call, item) &&
                          (call->shard->state->groups.jobs.n_marks + (unsigned) n >=
                                   JOB_MARKS_MAX ||
                           !may_mark(call, (size_t) n))))
                        item->outcome = "limit";
                else if (
                        reject_mirrored(call->request, source_of(call, item)) ||
                        !job_call_group(
                                call,
                                source_of(call, item),
                                "Resend its dead letters to all readers with: drmqctl dlq redrive"))
                        return -1;
                else if (claim_letter(call, item->offset) <= 0)
                        call->n_read = i;
                else
                        n++;
        }
        return n;
}

/* I1. Adds the envelopes to the shard's head. Return: 0; -ENOMEM. */
static int fill_proposal(struct job_call *call, struct proposal *p, int64_t time_ms) {
        _cleanup_(byte_writer_done) struct byte_writer operations = {};
        struct shard *s = call->shard;
        const uint64_t ticket = shard_next_ticket(s);
        unsigned n = 0;

        for (struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                const uint64_t target = source_of(call, item);
                const struct group *g = groups_find(&s->state->groups, target, call->group);
                struct batch_view v;
                int r;

                if (item->outcome)
                        continue;
                jobs_write(&operations, GROUP_OP_DISCARD, call->partition_id, item->offset);
                if (item->is_repeat)
                        continue;
                item->new_offset = head_next_offset(&s->head, target);
                p->slices[n++] = (struct entry_slice){
                        .partition_id = target,
                        .base_offset = item->new_offset,
                        .expires_at_ms =
                                item->ttl_ms > 0 ? shard_now_ms(s) + (int64_t) item->ttl_ms : 0,
                        .priority = item->priority,
                        .batch = item->bytes.data,
                        .batch_bytes = (uint32_t) item->bytes.size,
                };
                r = batch_view_init(item->bytes.data, item->bytes.size, &v);
                assert(r == 0); /* envelope_pack() made it */
                r = head_add(&s->head, ticket, target, &v, item->new_offset, time_ms);
                if (r < 0)
                        return r;
                jobs_write(&operations, GROUP_OP_RETRIED, g->id, item->new_offset);
                if (has_original(call, item))
                        jobs_write_moved(&operations, target, item->origin, call->group);
                if (is_of_topic(call, item) &&
                    job_link(call->request->broker,
                             s,
                             p,
                             &operations,
                             (struct job_retry){ target,
                                                 item->origin,
                                                 item->new_offset,
                                                 call->group,
                                                 item->terms.group }) < 0)
                        return -ENOMEM;
        }
        return n > 0 ? outcomes_add(p, n, s, &operations, ticket, time_ms)
                     : proposal_take_body(p, &operations);
}

static void on_retried(struct waiter *w, int error) {
        struct job_call *call = CONTAINER_OF(w, struct job_call, waiter);

        if (error < 0) {
                fail(call, error);
                return;
        }
        for (struct job_item *item = call->items; item < call->items + call->n_read; item++)
                if (item->is_repeat)
                        item->outcome = "already";
                else if (!item->outcome) {
                        item->outcome = "retried";
                        count_change(call);
                }
        respond(call);
}

static bool has_rival(const struct job_call *call) {
        LIST_FOREACH(&call->request->broker->job_calls, other, struct job_call, link)
                if (other->is_proposed && other->partition_id == call->partition_id)
                        return true;
        return false;
}

static void on_barrier(struct group_barrier *barrier, int error) {
        struct job_call *call = CONTAINER_OF(barrier, struct job_call, barrier);
        struct proposal *p;
        int64_t time_ms;
        int n;

        if (error < 0) {
                fail(call, error);
                return;
        }
        if (has_rival(call) && !BUG(RETRY_RIVALS)) { /* I2 */
                coordinator_wait(call->shard->coordinator, barrier, on_barrier);
                return;
        }
        n = check_letters(call);
        if (n <= 0) {
                if (n == 0)
                        respond(call);
                else
                        job_call_free(call);
                return;
        }

        for (struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                item->is_repeat = !item->outcome && is_repeat(call, item);
                n -= item->is_repeat;
        }
        time_ms = shard_append_time_ms(call->shard);
        p = n > 0 ? proposal_new(ENTRY_PRODUCE, (unsigned) n + 1) : proposal_new(ENTRY_GROUP, 0);
        if (!p || fill_proposal(call, p, time_ms) < 0) {
                proposal_free(p);
                shard_forget_head(call->shard);
                fail(call, -ENOMEM);
                return;
        }
        call->is_proposed = true;
        shard_propose(call->shard, p, time_ms, &call->waiter, on_retried);
}

static void await_barrier(struct job_call *call) {
        coordinator_wait(call->shard->coordinator, &call->barrier, on_barrier);
}

/* ---- The request ---- */

static bool request_is_valid(const Drmq__Proto__JobChangeRequest *q) {
        for (size_t i = 1; i < q->n_offset; i++)
                if (q->offset[i] <= q->offset[i - 1])
                        return false;
        return q->n_offset > 0 && q->n_offset <= JOB_CHANGE_MAX &&
               (unsigned) q->action <= DRMQ__PROTO__JOB_ACTION__JOB_DELETE;
}

static bool is_held_back(const struct shard *s, const Drmq__Proto__JobChangeRequest *q) {
        const struct partition *p = state_partition(s->state, q->partition_id);

        for (size_t i = 0; p && i < q->n_offset; i++)
                if (q->offset[i] >= partition_stable_offset(p) && q->offset[i] < p->next_offset)
                        return true;
        return false;
}

void handle_job_change(struct request *r) {
        _cleanup_(message_freep) void *message = NULL;
        const Drmq__Proto__JobChangeRequest *q;
        struct job_call *call;
        uint64_t position;

        if (!request_unpack(r, &drmq__proto__job_change_request__descriptor, &message))
                return;
        q = message;
        if (!request_is_valid(q)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to change jobs is malformed");
                return;
        }
        /* A retry also writes to another topic, and this node may not know yet that it was promoted. */
        if (broker_metadata_state(r->broker)->n_mirrors > 0 &&
            request_await_metadata(r, handle_job_change))
                return;
        if (q->action != DRMQ__PROTO__JOB_ACTION__JOB_RUN && reject_mirrored(r, q->partition_id))
                return;
        call = job_call_new(r,
                            &message,
                            q->partition_id,
                            q->action == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL ? ""
                            : q->action == DRMQ__PROTO__JOB_ACTION__JOB_RUN  ? q->group
                                                                             : NULL,
                            q->n_offset,
                            handle_job_change);
        if (!call)
                return;
        if (q->action >= DRMQ__PROTO__JOB_ACTION__JOB_RETRY &&
            state_position(call->shard->state, REDRIVE_GROUP, q->partition_id, &position)) {
                request_fail(
                        r, DRMQ_ERROR_OTHER_MODE, "Group " REDRIVE_GROUP ": " GROUP_READS_ALONE);
                job_call_free(call);
                return;
        }

        if (is_held_back(call->shard, q)) {
                request_fail(r,
                             DRMQ_ERROR_TRANSACTION_STATE,
                             "An open transaction holds back the job, so nothing was changed. Try "
                             "again when it has ended; see drmqctl topics describe");
                job_call_free(call);
                return;
        }

        for (; call->n_items < q->n_offset; call->n_items++)
                call->items[call->n_items].offset = q->offset[call->n_items];
        call->visit = q->action == DRMQ__PROTO__JOB_ACTION__JOB_RETRY ? pack_retry : NULL;
        call->on_read = call->visit ? await_barrier : write_operations;
        job_call_read(call);
}
