/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/delay-limits.h"

#include <inttypes.h>

#include "drmqd/core/conn/request.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/core.h"

/* Returns a group of the partition with at least an average share of the failed or snoozed messages, or NULL. Other
 * partitions stay writable, so that one broken consumer does not stop the whole shard. */
static const struct group *
find_failing_group(const struct state *s, uint64_t partition_id, bool are_snoozed) {
        const struct partition *p = state_partition(s, partition_id);
        const struct groups *gs = &s->groups;
        const uint64_t total = are_snoozed ? gs->n_snoozed : gs->n_failed;

        for (const struct group *g = p ? groups_first_of(gs, p) : NULL; g; g = group_next_of(g)) {
                const uint64_t n = are_snoozed ? g->n_snoozed : g->n_failed - g->n_snoozed;

                if (n > 0 && n >= total / gs->n_failing)
                        return g;
        }
        return NULL;
}

bool delay_limits_reject(const struct broker *b,
                         struct request *r,
                         struct shard *s,
                         uint64_t partition_id,
                         int64_t not_before_ms) {
        const uint64_t n_delayed = groups_n_delayed(&s->state->groups);
        const uint64_t n_snoozed = s->state->groups.n_snoozed;
        const uint64_t n_failed = s->state->groups.n_failed;
        const struct group *g;

        if (n_delayed >= b->delayed_max && not_before_ms > coordinator_now_ms(s)) {
                if (r)
                        request_fail(r,
                                     DRMQ_ERROR_BUSY,
                                     "Too many delayed messages: shard %" PRIu64 " has %" PRIu64
                                     ", and limits.delayed is %" PRIu64
                                     ". Try again when some are due, or raise the limit",
                                     s->number,
                                     n_delayed,
                                     b->delayed_max);
                return true;
        }

        g = n_snoozed >= b->delayed_max
                    ? find_failing_group(s->state, partition_id, /* are_snoozed= */ true)
                    : NULL;
        if (g && r)
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             "Too many snoozed messages: shard %" PRIu64 " has %" PRIu64
                             ", and limits.delayed is %" PRIu64
                             ". Let group %s finish some, or raise the limit",
                             s->number,
                             n_snoozed,
                             b->delayed_max,
                             g->name);
        if (g)
                return true;

        g = n_failed >= b->failed_max
                    ? find_failing_group(s->state, partition_id, /* are_snoozed= */ false)
                    : NULL;
        if (g && r)
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             "Too many failed messages: shard %" PRIu64 " has %" PRIu64
                             " that wait for a retry, and limits.failed is %" PRIu64
                             ". Fix the consumers of group %s, or raise the limit",
                             s->number,
                             n_failed,
                             b->failed_max,
                             g->name);
        return g;
}
