/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * On-demand shards. A topic that asks for a replica count goes to shards of that class
 * (state/cluster/placement.h), which are added as the class gains partitions. These pure functions say whether
 * a class can be provided and which shard to add next; decide.c logs it.
 *
 *  I1  A class has at most CLASS_SHARDS_PER_NODE usable shards per data node, and one per partition
 *      unless they were added for replica assignments (assignment.h).
 *  I2  A shard is only added on nodes that are up, unless the class has no usable shard. Then a
 *      majority of its nodes must be up.
 */

#include "state/cluster/cluster.h"

#define CLASS_SHARDS_PER_NODE 2u
/* For a rack-aware topic that names no replica count. */
#define CLASS_RACK_AWARE_REPLICAS 3u
#define CLASS_PROBLEM_MAX 200u
#define CLASSES_MAX (2u * (SHARD_REPLICAS_MAX + 1u))

/* Numbers the classes from 0, which is the default class, to CLASSES_MAX - 1. */
static inline unsigned class_index(struct shard_class k) {
        return 2 * k.n_replicas + k.is_rack_aware;
}
static inline struct shard_class class_of_index(unsigned index) {
        return (struct shard_class){ .n_replicas = index / 2, .is_rack_aware = index % 2 != 0 };
}

/* Returns true if the cluster has the nodes and racks for new topics of class @k. Otherwise it writes the
 * reason and the fix to @ret_problem. */
bool class_is_possible(const struct cluster *c,
                       struct shard_class k,
                       char ret_problem[static CLASS_PROBLEM_MAX]);

/* I1. How many more shards class @k may have. */
unsigned class_room(const struct cluster *c, struct shard_class k);

enum class_step {
        CLASS_READY,   /* the partitions can be assigned now */
        CLASS_ADD,     /* *ret is the next shard to add */
        CLASS_WAIT,    /* a shard is being created */
        CLASS_BLOCKED, /* there is no shard, and none can be added now */
};

/* The next step for class @k to hold @n_partitions in all. @up: the nodes that are up. */
enum class_step class_next_step(const struct cluster *c,
                                struct shard_class k,
                                uint64_t n_partitions,
                                const uint64_t *up,
                                size_t n_up,
                                int64_t time_ms,
                                struct cluster_shard *ret);
