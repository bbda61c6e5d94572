/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * When a schedule fires. It follows the wall clock, and no occurrence inside a span of its status is due
 * again. A clock that jumps forward therefore looks like an outage, and one that jumps back repeats nothing.
 */

#include "base/text/cron.h"
#include "state/topics/schedules.h"

struct broker;
struct zone_cache;

struct schedule_timing {
        int64_t every_ms, anchor_ms;
        struct cron cron;        /* if every_ms is 0 */
        const struct zone *zone; /* valid until the next schedule_timing_init() */
};

/* Return: 0; -EBADMSG the expression is not valid; as io_read_zone(). */
int schedule_timing_init(struct broker *b, const struct schedule *x, struct schedule_timing *ret);
struct zone_cache *zone_cache_free(struct zone_cache *c);

/* Returns the first occurrence after @after_ms, or SCHEDULE_NEVER_MS. */
int64_t schedule_next_ms(const struct schedule_timing *t, int64_t after_ms);

/* The status of @x on its shard, with the next occurrence of its current epoch. */
struct schedule_status schedule_status_of(const struct state *s, const struct schedule *x);
/* Whether the clock has jumped back since the next occurrence was computed. */
bool schedule_is_outdated(const struct schedule_status *status, int64_t now_ms);
/* Whether the next occurrence by the clock will be skipped, because it was appended before a jump back. */
bool schedule_awaits_clock(const struct schedule_timing *t,
                           const struct schedule_status *status,
                           int64_t now_ms);

/* Moves @status on to @now_ms. If occurrences were due, the latest becomes last_ms, the others are counted
 * as missed, and the result is true. *@n_steps grows by the number of occurrences that were computed. */
bool schedule_advance(const struct schedule_timing *t,
                      struct schedule_status *status,
                      int64_t now_ms,
                      uint64_t *n_steps);
