/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Decides whether a shard can be split, and which of its partitions must stay together. These functions are pure.
 *
 * A partition is tied to those on its shard that take its dead letters and its results. Partition N of a topic
 * that was created with another is tied to the partition that it was placed with. Atomic requests add ties
 * (service/ties.h). A unit is a set of partitions
 * that are tied to each other, directly or not.
 */

#include "log/datadir.h"
#include "proto/error.h"
#include "state/state.h"

#define SPLIT_PROBLEM_MAX 400u
/* Splits use only half of the replicas that a node can hold, so that it can still take over those of a dead node. */
#define SPLIT_REPLICAS_MAX (DATADIR_SHARDS_MAX / 2)

/* Counts the replicas that the node has or is about to get. */
unsigned split_count_replicas(const struct cluster *c, uint64_t node_id);

/* The partitions of one shard. */
struct split_units {
        size_t n;
        uint64_t *ids; /* ascending */
        size_t *unit;  /* for each, the position in @ids of the first partition of its unit */
};

/* Takes time in proportion to the partitions of the cluster. Return: 0; -ENOMEM. */
int split_units_find(const struct state *metadata, uint64_t shard, struct split_units *ret);
void split_units_done(struct split_units *u);
/* Returns the partitions of the shard that are in a unit with one of @ids, ascending. Return: 0; -ENOMEM. */
int split_close(const struct state *metadata,
                uint64_t shard,
                const uint64_t *ids,
                size_t n,
                uint64_t **ret,
                size_t *ret_n);

struct split_order {
        uint64_t parent;
        const uint64_t
                *ids; /* in any order; their whole units go, and may be all that the parent has */
        size_t n_ids;
        /* The child has this class at once, and its number of replicas when the split ends. Otherwise the child
         * has the class and the replica count of its parent. */
        bool has_class;
        struct shard_class class;
};

/* Validates @order against the applied state of shard 0, and writes the operation that begins the split. After an
 * error it has written nothing, and @ret_problem has a sentence for the user.
 * Return: NONE; BUSY the parent is being created or split; TOO_MANY a limit on shards;
 * INVALID_ARGUMENT; NO_MEMORY. */
enum drmq_error split_plan(const struct state *metadata,
                           const struct split_order *order,
                           struct byte_writer *w,
                           uint64_t *ret_child,
                           char ret_problem[static SPLIT_PROBLEM_MAX]);
