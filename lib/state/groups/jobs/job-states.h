/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What is reported about a group's jobs: the state of one, and the number in each state. Both agree with job_state(),
 * which the listings use. Applying an entry must not depend on them, because they know of expiry (state/groups/positions/backlog.h).
 */

#include "state/groups/group.h"

/* Each unfinished job is in exactly one of these. Their sum is the lag. */
struct job_counts {
        uint64_t n_ready, n_delayed, n_retrying, n_running, n_dying;
        uint64_t n_unstable; /* in or after an open transaction */
};

static inline uint64_t job_counts_sum(const struct job_counts *c) {
        return c->n_ready + c->n_delayed + c->n_retrying + c->n_running + c->n_dying +
               c->n_unstable;
}

/* @n_live: the unfinished messages that still exist at @now_ms, as from partition_count_live(). */
struct job_counts group_count_jobs(struct group *g, uint64_t n_live, int64_t now_ms);
/* Returns when the oldest of the due retries and snoozes fell due, by the timer clock, or INT64_MAX. It skips those that have
 * expired by @now_ms. */
int64_t group_first_retry_ms(struct group *g, int64_t now_ms);
/* Returns the state of an offset as drmq_group_why() names it. The offsets up to *@ret_last have that state too. */
const char *job_why(struct group *g, uint64_t offset, int64_t now_ms, uint64_t *ret_last);

/* @w is NULL for a lease. */
typedef void run_visitor_fn(
        struct group *g, const struct waiting *w, uint64_t first, uint64_t last, void *userdata);
/* Visits the parts of leases and waiting runs that are known to have expired. */
void group_each_expired_run(struct group *g, int64_t now_ms, run_visitor_fn *visit, void *userdata);
