/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/groups/drain.h"

#include <inttypes.h>
#include <stdlib.h>

#include "api/pipes.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/map.h"
#include "base/text/job-decline.h"
#include "cli/connect.h"
#include "cli/interrupt.h"

/* The pause between checks doubles within these limits, and is at least ten times a check's duration. */
#define PAUSE_MIN_USEC (5 * USEC_PER_MSEC)
#define PAUSE_MAX_USEC (200 * USEC_PER_MSEC)
#define PAUSE_SLOW_MAX_USEC (2 * USEC_PER_SEC)
/* Time for dead letters to be written, and for busy members to hand over what they have prefetched. */
#define LINGER_USEC USEC_PER_SEC
/* The search for declined jobs reads at most this many pages. That is enough, because a declined
 * job is due within a minute, and so is among the first of the retrying jobs. */
#define DECLINED_PAGES_MAX 10u

void drain_done(struct drain *d) {
        d->ends = mem_free(d->ends);
}

static int check_failed(const struct drain *d, int r) {
        if (r == -ECANCELED && interrupt_count() > 0)
                return r;
        return connect_error(d->client, r, "Cannot check for more messages");
}

/* Return: 1; 0 if there is no result yet; a negative errno. */
static int get_status(struct drain *d, const struct drmq_group_info **ret, size_t *ret_n) {
        const usec_t began = now_monotonic_usec();
        usec_t now;
        int r;

        if (began < d->due_usec)
                return 0;
        r = drmq_member_status(d->member, ret, ret_n);
        now = now_monotonic_usec();
        d->pause_usec = MIN(MAX(2 * d->pause_usec, PAUSE_MIN_USEC), PAUSE_MAX_USEC);
        d->due_usec = now + MAX(d->pause_usec, MIN(10 * (now - began), PAUSE_SLOW_MAX_USEC));

        if (r < 0)
                return r == -EINPROGRESS ? 0 : check_failed(d, r);
        d->has_delayed = false;
        for (size_t i = 0; i < *ret_n; i++)
                d->has_delayed |= (*ret)[i].n_delayed > 0;
        return 1;
}

/* The broker refills a window only when a quarter of it is free. */
static bool is_blocked_by_window(const struct drmq_group_info *g) {
        const struct drmq_group_member *self = g->members;

        return self->n_leased + MAX(self->window / 4, 1u) > self->window && !g->is_paused &&
               (g->next_offset < g->end_offset || g->n_waiting > 0);
}

int drain_is_idle(struct drain *d, bool keeps_leases) {
        const struct drmq_group_info *groups;
        bool has_leases = false, is_blocked = false;
        size_t n;
        int r;

        r = get_status(d, &groups, &n);
        if (r <= 0)
                return r;
        /* If a member has an open window and no leases, the partition has nothing to assign. */
        for (size_t i = 0; i < n; i++) {
                const struct drmq_group_member *self = groups[i].members;

                if (groups[i].n_members == 0 || !self->is_connected || self->window == 0 ||
                    (self->n_leased > 0 && !keeps_leases))
                        return 0;
                has_leases = has_leases || self->n_leased > 0;
                is_blocked = is_blocked || is_blocked_by_window(groups + i);
        }
        /* Leases that are kept look the same, whether or not their messages have arrived. */
        r = has_leases ? member_has_all_leases(d->member) : 1;
        if (r > 0 && is_blocked)
                return log_error_errno(
                        -EBUSY,
                        "More messages are waiting, but too many are unacknowledged. Acknowledge them, or raise --take");
        return r < 0 ? check_failed(d, r) : r;
}

static int compare_ends(const void *a, const void *b) {
        return CMP(((const struct drain_end *) a)->partition_id,
                   ((const struct drain_end *) b)->partition_id);
}

static int remember_ends(struct drain *d, const struct drmq_group_info *groups, size_t n) {
        d->ends = new (struct drain_end, n + 1);
        if (!d->ends)
                return log_oom();
        for (size_t i = 0; i < n; i++)
                d->ends[i] = (struct drain_end){ groups[i].partition_id, groups[i].end_offset };
        qsort(d->ends, n, sizeof(*d->ends), compare_ends);
        d->n_ends = n;
        d->has_ends = true;
        return 0;
}

int drain_record_ends(struct drain *d) {
        const struct drmq_group_info *groups;
        size_t n;
        int r;

        if (d->has_ends)
                return 0;
        r = get_status(d, &groups, &n);
        if (r <= 0)
                return r;
        d->due_usec = d->pause_usec = 0; /* the first check is due at once */
        return remember_ends(d, groups, n);
}

/* A partition that was created after the start has nothing to drain. */
static uint64_t end_of(const struct drain *d, uint64_t partition_id) {
        const struct drain_end key = { .partition_id = partition_id };
        const struct drain_end *end = bsearch(&key, d->ends, d->n_ends, sizeof(key), compare_ends);

        return end ? end->offset : 0;
}

/* A handover can pass through several other members before it reaches this one. Returns how long none has
 * taken place. */
static usec_t
usec_without_handover(struct drain *d, const struct drmq_group_info *groups, size_t n) {
        const usec_t now = now_monotonic_usec();
        uint64_t n_redelivered = 0;

        for (size_t i = 0; i < n; i++)
                n_redelivered += groups[i].n_redelivered;
        if (n_redelivered != d->n_redelivered)
                d->redelivered_usec = now;
        d->n_redelivered = n_redelivered;
        return now - d->redelivered_usec;
}

int drain_is_at_end(struct drain *d, usec_t idle_usec) {
        const struct drmq_group_info *groups, *paused = NULL;
        size_t n;
        int r;

        r = get_status(d, &groups, &n);
        if (r <= 0)
                return r;
        r = d->has_ends ? 0 : remember_ends(d, groups, n);
        if (r < 0)
                return r;
        idle_usec = MIN(idle_usec, usec_without_handover(d, groups, n));

        for (const struct drmq_group_info *g = groups; g < groups + n; g++) {
                const uint64_t end = end_of(d, g->partition_id);
                const uint64_t n_mine = g->n_members > 0 ? g->members->n_leased : 0;
                const bool has_unassigned = g->next_offset < end || g->n_waiting > 0;
                const bool has_others = g->n_leased > n_mine || g->n_delayed > 0 || g->n_dying > 0;

                if (g->first_offset >= end)
                        continue;
                /* With priorities, the oldest lease need not have the lowest offset. */
                if (n_mine > 0 && (g->members->oldest_offset < end || !has_others))
                        return 0;
                if (has_unassigned && (!g->is_paused || pause_ends_by_itself(g->why_paused)))
                        return 0;
                if (has_unassigned)
                        paused = g;
                if ((g->n_dying > 0 || g->n_leased > n_mine) && idle_usec < LINGER_USEC &&
                    g->end_offset == end)
                        return 0;
        }
        if (paused)
                return log_error_errno(-EBUSY,
                                       "Cannot drain %s/%" PRIu32 ": group %s is paused",
                                       paused->topic,
                                       paused->partition,
                                       paused->group);
        return 1;
}

static int
find_declined(struct drain *d, const char *group, const char *topic, enum drmq_job_state state) {
        const unsigned n_pages = state == DRMQ_JOB_READY ? 1 : DECLINED_PAGES_MAX;
        struct drmq_job_cursor cursor = {};
        const struct drmq_job *jobs;
        size_t n;
        int r = 1;

        for (unsigned page = 0; r > 0 && page < n_pages; page++) {
                r = drmq_jobs_list(
                        d->client, group, topic, state, &cursor, DRMQ_JOBS_PAGE_MAX, &jobs, &n);
                for (size_t i = 0; r >= 0 && i < n; i++)
                        if (decline_is_of_command(jobs[i].error, jobs[i].error_size)) {
                                log_error(
                                        "Job %" PRIu32 ":%" PRIu64
                                        " of %s is left, because its command cannot be run; see drmqctl jobs list %s %s",
                                        jobs[i].id.partition,
                                        jobs[i].id.offset,
                                        topic,
                                        group,
                                        topic);
                                return 1;
                        }
        }
        /* A deleted topic has no jobs. */
        return r >= 0 || r == -ENOENT ? 0 : check_failed(d, r);
}

int drain_finds_declined(struct drain *d, const char *group, const char *topic) {
        if (!d->has_delayed)
                return 0;
        /* Ready jobs are searched too, because a declined job may have become due since the last
         * check. */
        return find_declined(d, group, topic, DRMQ_JOB_RETRYING)
                       ?: find_declined(d, group, topic, DRMQ_JOB_READY);
}
