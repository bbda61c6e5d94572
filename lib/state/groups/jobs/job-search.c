/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the jobs of a group that are in one state (state/groups/jobs/jobs.h). Each state has an index, so the work for a
 * page does not depend on the number of jobs. */
#include "state/groups/jobs/jobs.h"

#include "state/groups/dead-letter.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/group-internal.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/leases/snoozes.h"
#include "state/state.h"

/* A search looks at this many offsets or runs, so that it does not hold up the event loop. */
#define STEPS_MAX 16384u

static struct offsets *pending_of(const struct group *g) {
        return delays_pending(&g->groups->delays, g->partition->id);
}

enum job_state job_state(struct group *g, uint64_t offset) {
        const struct waiting *w = group_waiting(g, offset);
        struct offsets *pending = pending_of(g);

        if (offset < g->first_offset || offset >= partition_stable_offset(g->partition) ||
            offsets_has(&g->done, offset) || partition_next_live(g->partition, offset) != offset)
                return JOBS_NONE;
        if (group_lease(g, offset))
                return JOBS_RUNNING;
        if (jobs_next_skipped(g, offset) == offset || (w && w->state == WAITING_DYING))
                return JOBS_NONE;
        if (w && w->state == WAITING_DELAYED)
                return waiting_has_failed(w) ? JOBS_RETRYING : JOBS_DELAYED;
        return pending && offsets_has(pending, offset) ? JOBS_DELAYED : JOBS_READY;
}

/* These return a candidate from @offset on: there is no job in that state before it. UINT64_MAX: none. */

static uint64_t next_running(const struct group *g, uint64_t offset) {
        const struct map_node *n = map_find_ge(&g->leases, &offset);

        if (group_lease(g, offset))
                return offset;
        return n ? CONTAINER_OF(n, struct lease, by_offset)->first : UINT64_MAX;
}

static bool is_wanted(const struct job_search *search, const struct waiting *w) {
        return search->wanted == JOBS_READY ? w->state == WAITING_READY
                                            : w->state == WAITING_DELAYED && !waiting_has_failed(w);
}

/* Goes through the waiting runs up to @next, for those that have no index by offset. */
static uint64_t scan_waiting(struct job_search *search, uint64_t offset, uint64_t next) {
        const struct group *g = search->group;
        const struct waiting *w = group_waiting(g, offset);

        for (const struct map_node *n = w ? &w->by_offset : map_find_ge(&g->waiting, &offset); n;
             n = map_next(n)) {
                w = CONTAINER_OF(n, struct waiting, by_offset);
                if (w->first > next || is_wanted(search, w) || ++search->n_steps >= STEPS_MAX)
                        return MIN(next, MAX(offset, w->first));
        }
        return next;
}

static uint64_t next_ready(struct job_search *search, uint64_t offset) {
        struct group *g = search->group;
        uint64_t next = MAX(offset, g->next_offset), first, last;
        const struct waiting *w = group_waiting(g, offset);
        struct offsets *pending = pending_of(g);

        if (w && w->state == WAITING_READY && !(search->skips_retries && waiting_is_retry(w)))
                return offset;
        if (pending)
                next = offsets_next_gap(pending, next);
        if (group_next_ready(g, offset, &first, &last))
                next = MIN(next, first);
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++) {
                if (!search->skips_retries && group_first_retry(g, level))
                        return scan_waiting(search, offset, next);
                w = group_waiting_from(g, WAITING_READY, /* due_ms= */ 0, level, offset);
                if (w && w->level == level && !waiting_is_retry(w))
                        next = MIN(next, w->first);
        }
        return next;
}

/* Few jobs wait outside the delay index. */
static uint64_t next_delayed(struct job_search *search, uint64_t offset) {
        struct offsets *pending = pending_of(search->group);
        const uint64_t next = pending ? offsets_next(pending, offset) : UINT64_MAX;

        return search->group->groups->n_deferred == 0 ? next : scan_waiting(search, offset, next);
}

static uint64_t next_candidate(struct job_search *search, uint64_t offset) {
        switch (search->wanted) {
        case JOBS_READY:
                return next_ready(search, offset);
        case JOBS_DELAYED:
                return next_delayed(search, offset);
        case JOBS_RUNNING:
                return next_running(search->group, offset);
        default:
                return offset;
        }
}

/* Moves past a run of offsets that are deleted, finished, or cancelled before they were reached. */
static uint64_t skip_ended(const struct partition *p, struct group *g, uint64_t offset) {
        offset = partition_next_live(p, offset);
        if (g)
                offset = offsets_next_gap(&g->done, MAX(offset, g->first_offset));
        return g && offset >= g->next_offset ? jobs_skipped_end(g, offset) : offset;
}

static bool next_by_offset(struct job_search *search, struct job_cursor *ret) {
        const struct partition *p = search->partition;
        const uint64_t end = partition_stable_offset(p);
        const bool is_dead = search->wanted == JOBS_DEAD;
        struct group *g =
                is_dead ? groups_find(&search->state->groups, p->id, REDRIVE_GROUP) : search->group;

        for (; search->next.offset < end && search->n_steps < STEPS_MAX; search->n_steps++) {
                const uint64_t at = next_candidate(search, skip_ended(p, g, search->next.offset));

                if (at < end && skip_ended(p, g, at) != at) {
                        search->next.offset = at;
                        continue;
                }
                search->next.offset = MIN(at, end) + 1;
                if (at < end && (is_dead || job_state(g, at) == search->wanted)) {
                        *ret = (struct job_cursor){ .offset = at };
                        return true;
                }
        }
        if (search->next.offset >= end)
                search->next.offset = UINT64_MAX;
        return false;
}

/* The order is that of the delayed runs: by due time, level and offset. The cursor's offset gives the level. */
static bool next_retrying(struct job_search *search, struct job_cursor *ret) {
        struct job_cursor *next = &search->next;
        struct group *g = search->group;
        const struct waiting *w = group_waiting(g, next->offset);

        if (next->due_ms == 0 || !w || w->state != WAITING_DELAYED || w->due_ms != next->due_ms)
                w = group_waiting_from(g,
                                       WAITING_DELAYED,
                                       next->due_ms,
                                       priority_of(g->partition, next->offset),
                                       next->offset);

        /* The cursor always names the next offset to look at, so it has that offset's level. */
        while (w && search->n_steps++ < STEPS_MAX) {
                const bool is_inside = w->due_ms == next->due_ms && next->offset > w->first &&
                                       next->offset <= w->last;
                const uint64_t at = offsets_next_gap(&g->done, is_inside ? next->offset : w->first);
                const bool is_found = waiting_has_failed(w) && at <= w->last;

                *ret = (struct job_cursor){ w->due_ms, at };
                if (is_found && at < w->last) {
                        *next = (struct job_cursor){ w->due_ms, at + 1 };
                        return true;
                }
                w = map_next(&w->in_state)
                            ? CONTAINER_OF(map_next(&w->in_state), struct waiting, in_state)
                            : NULL;
                *next = (struct job_cursor){ w ? w->due_ms : 0, w ? w->first : UINT64_MAX };
                if (is_found)
                        return true;
        }
        if (!w)
                next->offset = UINT64_MAX;
        return false;
}

bool job_search_next(struct job_search *search, struct job_cursor *ret) {
        if (!search->partition || search->next.offset >= OFFSET_MAX) {
                search->next.offset = UINT64_MAX;
                return false;
        }
        return search->wanted == JOBS_RETRYING ? next_retrying(search, ret)
                                               : next_by_offset(search, ret);
}
