/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Turns a request for other replicas into targets (state/cluster/targets.h), and a target into a shard's placement.
 * These functions are pure.
 *
 *  I1  A request is accepted or rejected as a whole.
 *  I2  Partitions that must stay together get the same target. Dead letters and results follow their topic; a
 *      request must name all others.
 *  I3  The bound on a class's shards does not apply, because it would make some changes impossible.
 */

#include "drmqd/core/cluster/split-plan.h"
#include "proto/drmq.pb-c.h"

#define TARGET_PROBLEM_MAX 800u
/* In one request, whose operations must fit into one entry. */
#define TARGET_PARTITIONS_MAX 100000u

/* Writes the operations for @q. After an error, @w must be discarded, and @ret_problem has the reason. */
enum drmq_error target_plan_request(const struct state *metadata,
                                    const Drmq__Proto__ReplicasChangeRequest *q,
                                    struct byte_writer *w,
                                    char ret_problem[static TARGET_PROBLEM_MAX]);
/* Whether a partition of the shard @s can be assigned to @nodes. */
bool target_nodes_are_valid(const struct cluster *c,
                            const struct cluster_shard *s,
                            const uint64_t *nodes,
                            size_t n,
                            char ret_problem[static TARGET_PROBLEM_MAX]);

/* Whether the shard's class and placement are as wished. Its replicas may still be moving. */
bool target_is_met(const struct cluster *c,
                   const struct cluster_shard *s,
                   const struct replica_wish *wish);
/* False for the default shards that hold more than partitions: the first, and the homes of transactions. */
bool target_may_change_shard(const struct state *metadata,
                             const struct cluster_shard *s,
                             const struct replica_wish *wish);
/* The closest that @s can get to @wish. @up: the nodes that are up. */
void target_place(const struct cluster *c,
                  const struct cluster_shard *s,
                  const struct replica_wish *wish,
                  const uint64_t *up,
                  size_t n_up,
                  struct cluster_shard *ret);
/* The split that gives @ids a shard of their own for @wish. */
struct split_order target_split_order(const struct cluster_shard *s,
                                      const struct replica_wish *wish,
                                      const uint64_t *ids,
                                      size_t n);
