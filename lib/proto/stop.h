/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Decides whether a shard keeps working if some nodes stop. Health, readiness and "drmqctl node ok-to-stop"
 * all use shard_can_lose(). It takes the view of the shard's leader, which nodes of every version send.
 */

#include "proto/problems.h"

/* The number of replicas or nodes that it takes to survive the loss of one. */
#define STOP_REPLICAS_MIN 3u
/* Writes wait for a lagging replica once it is needed for the majority, so a planned stop allows little lag. */
#define STOP_LAG_USEC_MAX USEC_PER_SEC
#define STOP_WHY_MAX 128u

struct stop_rules {
        const struct census *census;
        usec_t lag_max_usec;
        /* Counts dead nodes, full disks and corrupt replicas as working, for a caller that must not wait for
         * their repair or that reports them anyway. */
        bool excuses_faults;
};

/* Returns whether a majority of the voters remains that is up to date and fully connected. If not, @why gets
 * the reason. */
bool shard_can_lose(const struct stop_rules *rules,
                    const Drmq__Proto__ShardView *view,
                    const uint64_t *nodes,
                    size_t n_nodes,
                    char why[static STOP_WHY_MAX]);
/* Returns a node other than @except that the shard cannot lose, or 0. */
uint64_t shard_critical_node(const struct stop_rules *rules,
                             const Drmq__Proto__ShardView *view,
                             uint64_t except,
                             char why[static STOP_WHY_MAX]);
/* Returns why the shard cannot count on a member, such as "is down", or NULL. */
const char *shard_member_fault(const struct stop_rules *rules, const Drmq__Proto__ShardMember *m);
/* Whether the shard is not meant to survive the loss of a node. For shard 0, that is so only in a cluster of
 * one or two nodes. */
bool shard_has_few_replicas(const struct census *c, const Drmq__Proto__ShardView *view);
/* Adds a problem if the shard is meant to survive the loss of any one node, but would not. */
void problems_of_failover(struct problem_list *l,
                          const struct census *c,
                          const Drmq__Proto__ShardView *view);
