/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Replica assignments: a client names the nodes of each new partition. The partition goes to a shard of
 * its topic's class that has exactly those nodes. An on-demand class (classes.h) gets such a shard if it
 * has room. The assignment is not stored, so the balancer may move the shard later. These functions are pure.
 */

#include "drmqd/core/cluster/classes.h"
#include "state/state.h"

#define ASSIGNMENT_PROBLEM_MAX 400u

struct replica_assignment {
        struct shard_class class;
        const uint64_t *nodes; /* of each partition in turn, the preferred leader first */
        size_t n_partitions, n_replicas;
};

/* Divides @nodes among new partitions of @t, or of a new topic if @t is NULL. If they do not divide,
 * the assignment is not possible. */
struct replica_assignment assignment_make(const struct cluster *c,
                                          const struct topic *t,
                                          const uint64_t *nodes,
                                          size_t n_nodes,
                                          size_t n_partitions);
/* If it returns false, it writes the reason and the remedy to @ret_problem. */
bool assignment_is_possible(const struct cluster *c,
                            const struct replica_assignment *a,
                            char ret_problem[static ASSIGNMENT_PROBLEM_MAX]);
/* The same for the nodes of one partition: they must be distinct, active data nodes. */
bool assignment_nodes_are_valid(const struct cluster *c,
                                const uint64_t *nodes,
                                size_t n_nodes,
                                char *ret_problem);
/* The shard with the nodes of partition @i, if possible also with its leader; NULL if there is none. */
const struct cluster_shard *
assignment_shard(const struct cluster *c, const struct replica_assignment *a, size_t i);
/* The nodes of the next shard to add for a possible assignment, or NULL. */
const uint64_t *assignment_next_nodes(const struct cluster *c, const struct replica_assignment *a);
/* Describes the shard to add on @nodes. Returns false if it is no longer needed or possible. */
bool assignment_plan_shard(const struct cluster *c,
                           struct shard_class k,
                           const uint64_t *nodes,
                           int64_t time_ms,
                           struct cluster_shard *ret);
