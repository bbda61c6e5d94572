/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/jobs/job-states.h"

#include "base/bug.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/leases/snoozes.h"
#include "state/state.h"

static struct map_node *run_from(const struct map *runs, uint64_t offset) {
        return map_find_le(runs, &offset) ?: map_first(runs);
}

static void
each_run(struct group *g, uint64_t first, uint64_t last, run_visitor_fn *visit, void *userdata) {
        for (struct map_node *n = run_from(&g->leases, first); n; n = map_next(n)) {
                const struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                if (l->first > last)
                        break;
                if (l->last >= first)
                        visit(g, NULL, MAX(first, l->first), MIN(last, l->last), userdata);
        }
        for (struct map_node *n = run_from(&g->waiting, first); n; n = map_next(n)) {
                const struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                if (w->first > last)
                        break;
                if (w->last >= first)
                        visit(g, w, MAX(first, w->first), MIN(last, w->last), userdata);
        }
}

void group_each_expired_run(struct group *g,
                            int64_t now_ms,
                            run_visitor_fn *visit,
                            void *userdata) {
        const struct expiring *e = &g->partition->policy.expiring;

        for (size_t i = 0; i < e->n; i++)
                if (e->ranges[i].at_ms <= now_ms && e->ranges[i].end > g->first_offset)
                        each_run(g, e->ranges[i].first, e->ranges[i].end - 1, visit, userdata);
}

/* ---- Counts ---- */

static void
count_run(struct group *g, const struct waiting *w, uint64_t first, uint64_t last, void *userdata) {
        const uint64_t n = last - first + 1 - offsets_count(&g->done, first, last);
        struct job_counts *c = userdata;

        if (!w)
                c->n_running += n;
        else if (w->state == WAITING_DYING)
                c->n_dying += n;
        else if (w->state == WAITING_DELAYED)
                *(waiting_has_failed(w) ? &c->n_retrying : &c->n_delayed) += n;
}

/* Counts the offsets in a range that are in @set, and not in @except. Either may be NULL. */
static uint64_t
count_except(struct offsets *set, struct offsets *except, uint64_t first, uint64_t end) {
        if (!set || first >= end)
                return 0;
        return offsets_count(set, first, end - 1) -
               (except ? offsets_count_common(set, except, first, end - 1) : 0);
}

/* Like count_except(), but only messages that are neither deleted nor expired. */
static uint64_t count_live(const struct partition *p,
                           struct offsets *set,
                           struct offsets *except,
                           struct offset_range range,
                           int64_t now_ms) {
        uint64_t n = 0;

        for (uint64_t at = range.first, end;
             set && (at = partition_live_run(p, at, now_ms, &end)) < range.end;
             at = end)
                n += count_except(set, except, at, MIN(end, range.end));
        return n;
}

/* Takes up to @n from *@rest. */
static uint64_t take(uint64_t *rest, uint64_t n) {
        n = MIN(n, *rest);
        *rest -= n;
        return n;
}

struct job_counts group_count_jobs(struct group *g, uint64_t n_live, int64_t now_ms) {
        const struct partition *p = g->partition;
        const struct offset_range passed = { g->first_offset, g->next_offset };
        const struct offset_range ahead = { g->next_offset, partition_stable_offset(p) };
        struct offsets *pending = delays_pending(&g->groups->delays, p->id);
        struct offsets *cancelled = jobs_marks(g, MARK_CANCELLED);
        struct job_counts c = { .n_running = g->n_leased, .n_dying = g->n_waiting[WAITING_DYING] };
        const uint64_t n_retrying = g->n_retrying - g->n_snoozing;
        struct job_counts expired = {};

        /* A job that is running or dying stays so when it expires. */
        group_each_expired_run(g, now_ms, count_run, &expired);
        (void) take(&n_live, c.n_running - expired.n_running + c.n_dying - expired.n_dying);
        (void) take(&n_live, count_live(p, cancelled, NULL, ahead, now_ms));
        (void) take(&n_live, count_live(p, jobs_marks(g, MARK_MOVED), cancelled, ahead, now_ms));

        c.n_retrying = take(&n_live, n_retrying - expired.n_retrying);
        c.n_delayed = take(&n_live, g->n_waiting[WAITING_DELAYED] - n_retrying - expired.n_delayed);
        c.n_delayed += take(&n_live, count_live(p, pending, &g->done, passed, now_ms));
        if (!BUG(DELAYED_AS_READY))
                c.n_delayed += take(&n_live, count_live(p, pending, cancelled, ahead, now_ms));
        c.n_unstable = take(&n_live, partition_count_live(p, NULL, ahead.end, UINT64_MAX, now_ms));
        c.n_ready = n_live;
        return c;
}

int64_t group_first_retry_ms(struct group *g, int64_t now_ms) {
        constexpr unsigned EXPIRED_RUNS_MAX = 64;
        int64_t due_ms = INT64_MAX;

        for (unsigned level = 0; level < PRIORITY_LEVELS; level++) {
                const struct waiting *w = group_first_retry(g, level);
                uint64_t end;

                for (unsigned i = 0;
                     w && i < EXPIRED_RUNS_MAX &&
                     partition_live_run(g->partition, w->first, now_ms, &end) > w->last;
                     i++) {
                        const struct map_node *n = map_next(&w->in_state);

                        w = n ? CONTAINER_OF(n, struct waiting, in_state) : nullptr;
                }
                if (w && waiting_is_retry(w))
                        due_ms = MIN(due_ms, w->due_ms);
        }
        return due_ms;
}

/* ---- One job ---- */

static const char *why_waiting(const struct waiting *w) {
        if (w->state == WAITING_DELAYED)
                return waiting_has_failed(w) ? "backing-off" : "delayed";
        return w->state == WAITING_DYING ? "dying" : "waiting";
}

/* For a job that is in no lease and no waiting run. */
static const char *why_undelivered(struct group *g, uint64_t offset, uint64_t *ret_last) {
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);
        uint64_t first;

        if (pending && offsets_has(pending, offset)) {
                *ret_last = offsets_next_gap(pending, offset) - 1;
                return "delayed";
        }
        if (offset >= g->next_offset) {
                *ret_last = MIN(g->partition->next_offset,
                                pending ? offsets_next(pending, offset) : UINT64_MAX) -
                            1;
                return "new";
        }
        (void) group_next_ready(g, offset, &first, ret_last);
        return group_moves_ahead(g) ? "new" : "waiting";
}

static const char *
why_unfinished(struct group *g, uint64_t offset, int64_t now_ms, uint64_t *ret_last) {
        const struct waiting *w = group_waiting(g, offset);
        const struct lease *l = group_lease(g, offset);
        uint64_t end;
        const uint64_t live = partition_live_run(g->partition, offset, now_ms, &end);
        const char *state;

        *ret_last = l ? l->last : w ? w->last : offset;
        state = l ? "leased" : w ? why_waiting(w) : why_undelivered(g, offset, ret_last);
        *ret_last = MIN(*ret_last, offsets_next(&g->done, offset) - 1);
        if (l || (w && w->state == WAITING_DYING))
                return state;
        *ret_last = MIN(*ret_last, (live > offset ? live : end) - 1);
        if (live == offset)
                return state;
        return partition_next_live(g->partition, offset) > offset ? "done" : "expired";
}

const char *job_why(struct group *g, uint64_t offset, int64_t now_ms, uint64_t *ret_last) {
        const struct partition *p = g->partition;
        const char *state = "done";

        *ret_last = offset;
        if (offset >= p->next_offset)
                return "not-there";
        if (offset < p->first_offset) {
                *ret_last = p->first_offset - 1;
                return p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED && g->n_lost == 0
                               ? "done"
                               : "gone";
        }
        if (offset < g->first_offset || offsets_has(&g->done, offset))
                *ret_last = offsets_next_gap(&g->done, MAX(offset, g->first_offset)) - 1;
        else
                state = why_unfinished(g, offset, now_ms, ret_last);
        *ret_last = MIN(*ret_last, jobs_next_skipped(g, offset + 1) - 1);
        if (jobs_next_skipped(g, offset) != offset || streq(state, "leased") ||
            streq(state, "dying"))
                return state;

        *ret_last = offset;
        if (job_has_mark(g, MARK_MOVED, offset))
                return "moved";
        return job_is_cancelled(g, offset) || offset >= g->next_offset ? "cancelled" : state;
}
