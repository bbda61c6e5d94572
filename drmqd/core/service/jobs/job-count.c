/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/job-count.h"

#include "drmqd/core/conn/filter.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/jobs/job-ids-internal.h"
#include "state/groups/jobs/replacements.h"

/* A request examines this many runs of offsets and this many records, so that it does not hold up the event loop. */
#define STEPS_MAX 2048u

uint64_t
job_count_unclaimed(const struct shard *s, const struct partition *p, uint64_t end, bool only_due) {
        struct offsets *cancelled = jobs_cancelled(&s->state->groups.jobs, p->id);
        struct offsets *delayed = only_due ? delays_pending(&s->state->groups.delays, p->id) : NULL;
        const int64_t now_ms = shard_expiry_ms(s);
        uint64_t n = 0;

        end = MIN(end, p->next_offset);
        for (uint64_t at = p->first_offset, stop;
             (at = partition_live_run(p, at, now_ms, &stop)) < end;
             at = stop) {
                stop = MIN(stop, end);
                n += stop - at - (cancelled ? offsets_count(cancelled, at, stop - 1) : 0);
                if (delayed)
                        n -= offsets_count(delayed, at, stop - 1) -
                             (cancelled ? offsets_count_common(delayed, cancelled, at, stop - 1)
                                        : 0);
        }
        return MIN(n, shard_offset_lag(s, p, p->first_offset));
}

/* @state: from job_why(). */
static bool is_unfinished(const char *state) {
        static const char *const ends[] = { "done", "gone", "expired", "cancelled", "moved" };

        for (size_t i = 0; i < ELEMENTSOF(ends); i++)
                if (streq(state, ends[i]))
                        return false;
        return true;
}

/* Offsets that are not examined count as unfinished, so the result is never too low. */
static uint64_t
count_unfinished(const struct shard *s, struct group *g, uint64_t end, uint64_t *n_expired) {
        const struct job_counts all = shard_job_counts(s, g);
        uint64_t n = 0, at = g->first_offset, last;

        end = MIN(end, g->partition->next_offset);
        for (unsigned i = 0; at < end && i < STEPS_MAX; i++, at = last + 1) {
                const char *state = job_why(g, at, shard_expiry_ms(s), &last);

                last = MAX(at, MIN(last, end - 1));
                n += is_unfinished(state) ? last + 1 - at : 0;
                *n_expired += streq(state, "expired") ? last + 1 - at : 0;
        }
        if (at < end)
                n += end - at - offsets_count(&g->done, at, end - 1);
        return MIN(n, job_counts_sum(&all));
}

/* @g is NULL if the group has not begun. */
static void find_successors(const struct shard *s,
                            const struct partition *p,
                            struct group *g,
                            const Drmq__Proto__JobFindRequest *q,
                            Drmq__Proto__JobCount *count) {
        const struct groups *gs = &s->state->groups;
        const struct job_table *t = job_table_find(&gs->ids, p->id);
        unsigned n_steps = 0;

        for (const struct job_record *r = job_record_from(t, q->offset);
             r && r->offset < q->count_end;
             r = job_record_from(t, r->offset + 1)) {
                const uint64_t offset =
                        job_last_offset(gs, p->id, r->offset, g ? g->name : q->group);
                uint64_t last;

                if (n_steps++ == STEPS_MAX) {
                        count->next_offset = r->offset;
                        return;
                }
                if (offset < q->count_end)
                        continue;
                count->successor[count->n_successor++] = offset;
                count->n_unfinished_successors +=
                        g ? is_unfinished(job_why(g, offset, shard_expiry_ms(s), &last))
                          : partition_live_run(p, offset, shard_expiry_ms(s), &last) == offset &&
                                        !job_was_cancelled(&gs->jobs, p->id, offset);
        }
}

/* Counts the jobs whose dead letters were retried, and that had not ended by q->retried_ms. */
static void count_retries(const struct shard *s,
                          struct group *g,
                          const Drmq__Proto__JobFindRequest *q,
                          Drmq__Proto__JobCount *count) {
        const struct job_table *t = job_table_find(&s->state->groups.ids, g->partition->id);
        unsigned n_steps = 0;
        uint64_t last;

        for (const struct job_record *r = job_record_from(t, q->offset);
             r && r->offset < q->count_end;
             r = job_record_from(t, r->offset + 1)) {
                const struct job_run *run = r->runs;

                if (n_steps++ == 8 * STEPS_MAX) {
                        count->next_offset = r->offset;
                        return;
                }
                while (run && !streq(run->group, g->name))
                        run = run->next;
                if (!run || run->n_retries == 0)
                        continue;
                if (is_unfinished(job_why(g, run->last, shard_expiry_ms(s), &last)))
                        count->n_retries_pending++;
                else if (run->changed_ms > q->retried_ms && run->outcome == JOB_RUN_DONE)
                        count->n_retries_done++;
                else if (run->changed_ms > q->retried_ms)
                        count->n_retries_failed++;
        }
}

/* For a partition without a lease group: returns the offset below which deleted jobs do not count
 * as lost. That is the highest committed offset. It is UINT64_MAX for a queue without retention
 * that has replacements, because such a queue deletes replaced jobs. */
static uint64_t find_read_offset(const struct state *state, const struct partition *p) {
        const uint64_t *policy = p->policy.policy.values;
        const bool has_retention = policy[POLICY_RETENTION_BYTES] > 0 ||
                                   (policy[POLICY_RETENTION_MS] > 0 &&
                                    policy[POLICY_RETENTION_MS] != RETENTION_FOREVER);
        uint64_t offset = 0;

        if (policy[POLICY_CLEANUP] == CLEANUP_ACKED && !has_retention &&
            partition_has_replacements(&state->groups.ids, p->id))
                return UINT64_MAX;
        for (struct map_node *n = state_position_from(state, p->id, "");
             n && CONTAINER_OF(n, struct position, by_key)->partition_id == p->id;
             n = map_next(n))
                offset = MAX(offset, CONTAINER_OF(n, struct position, by_key)->offset);
        return offset;
}

/* @g is NULL if the group has not begun on the partition. If it has, the caller must have set
 * t->n_expired_ahead. */
static void fill_totals(const struct shard *s,
                        const struct partition *p,
                        const struct group *g,
                        uint64_t end,
                        Drmq__Proto__JobTotals *t) {
        struct offsets *cancelled = jobs_cancelled(&s->state->groups.jobs, p->id);
        const uint64_t ahead = g ? g->first_offset : p->first_offset;

        end = MIN(end, p->next_offset);
        if (g) {
                t->group_id = g->id;
                t->n_ended = g->n_acked + g->n_dead;
                t->n_lost = g->n_lost;
        } else {
                t->read_offset = find_read_offset(s->state, p);
                t->n_expired_ahead = partition_count_live(p, NULL, ahead, end, /* now_ms= */ 0) -
                                     partition_count_live(p, NULL, ahead, end, shard_expiry_ms(s));
        }
        t->n_expired = t->n_expired_ahead + (g ? g->n_expired : 0);
        if (cancelled && p->first_offset < end)
                t->n_cancelled = offsets_count(cancelled, p->first_offset, end - 1);
        if (cancelled && ahead < end)
                t->n_cancelled_ahead = offsets_count(cancelled, ahead, end - 1);
        t->first_offset = p->first_offset;
        t->purge_offset = p->policy.purge_offset;
        t->has_gaps = p->transactions.is_used || partition_is_compacted(p);
}

void job_count_respond(struct request *r, struct shard *s, const Drmq__Proto__JobFindRequest *q) {
        Drmq__Proto__JobFindResponse response = DRMQ__PROTO__JOB_FIND_RESPONSE__INIT;
        Drmq__Proto__FoundJob row = DRMQ__PROTO__FOUND_JOB__INIT, *rows = &row;
        Drmq__Proto__JobCount count = DRMQ__PROTO__JOB_COUNT__INIT;
        Drmq__Proto__JobTotals totals = DRMQ__PROTO__JOB_TOTALS__INIT;
        const uint64_t id = q->partition_id[0];
        const struct partition *p = state_partition(s->state, id);
        struct group *g = q->group[0] ? groups_find(&s->state->groups, id, q->group)
                                      : job_deciding_group(s, id, /* group= */ 0);
        uint64_t successors[STEPS_MAX], offset;

        row.group = g ? g->name : q->group;
        if (row.group[0] && filter_hides_group(r->conn, row.group, id)) {
                request_fail(r,
                             DRMQ_ERROR_NOT_PERMITTED,
                             "Counting jobs needs the right to describe their group");
                return;
        }
        if (!g && state_position(s->state, q->group, id, &offset)) {
                request_fail(r,
                             DRMQ_ERROR_OTHER_MODE,
                             "Group %s reads the topic by offset, so it has no jobs",
                             q->group);
                return;
        }
        if (g && q->retried_ms > 0)
                count_retries(s, g, q, &count);
        else if (g) {
                count.n_unfinished = count_unfinished(s, g, q->count_end, &totals.n_expired_ahead);
                count.n_dead = g->n_dead;
                count.is_paused = g->pause != GROUP_RUNS;
                count.has_workers = job_group_is_present(s, g);
        } else if (p)
                count.n_unfinished = job_count_unclaimed(s, p, q->count_end, /* only_due= */ false);
        if (p)
                fill_totals(s, p, g, q->count_end, &totals);
        count.totals = &totals;
        count.successor = successors;
        if (q->with_successors && p && p->next_offset > q->count_end)
                find_successors(s, p, g, q, &count);
        row.count = &count;
        response.job = &rows;
        response.n_job = 1;
        request_answer(r, &response, NULL, 0, NULL, 0);
}
