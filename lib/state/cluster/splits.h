/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Shard 0's record of the splits that are in progress. A split gives some partitions of a shard, the parent, to
 * a new shard, the child, on the same nodes. state/topics/moved.h has the parent's side.
 *
 *  I1  A shard is in at most one split, as its parent or as its child.
 *  I2  The child is among the cluster's shards from SPLIT_PLACED on. Until then its number is reserved.
 *  I3  The ids of splits only grow, so a parent can tell an old split from a new one.
 *  I4  A split is removed without a child only after its parent has logged that it declines it.
 *
 * ADMIN_SPLIT is followed by a kind, u8 (enum split_op). drmq-log(5) specifies the rest.
 */

#include "base/bytes.h"
#include "base/map.h"
#include "state/cluster/placement.h"

/* In topic.with_id: all partitions of both topics stay together, not only those with the same number. */
#define TIE_WHOLE (UINT64_C(1) << 62)

enum split_op {
        /* In shard 0. */
        SPLIT_OP_PLAN = 1,
        SPLIT_OP_CANCEL = 2,
        SPLIT_OP_PLACE = 3,
        SPLIT_OP_END = 4,
        SPLIT_OP_TIE = 5,
        /* In the parent. */
        SPLIT_OP_DIVIDE = 6,
        SPLIT_OP_DECLINE = 7,
        SPLIT_OP_RELEASE = 8,
        /* Only offline tools log these (offline/placing.h): the first in shard 0, the second in a data shard. */
        SPLIT_OP_ASSIGN = 9,
        SPLIT_OP_YIELD = 10,
};

/* These numbers are stored. */
enum split_phase {
        SPLIT_PLANNED = 0,
        SPLIT_CANCELLING = 1, /* the parent declines it, unless it has divided already */
        SPLIT_PLACED = 2,     /* the partitions are on the child, which must not be copied yet */
};

struct split {
        struct map_node by_parent; /* cluster.splits */
        uint64_t id;               /* the index of the entry that planned it */
        uint64_t parent, child;
        enum split_phase phase;
        struct shard_class class; /* of the child */
        size_t n_ids;
        uint64_t ids[] _counted_by_(
                n_ids); /* the partitions that go, ascending; some may have been deleted since */
};

/* Returns NULL if the shard is not being split. */
struct split *split_of_parent(const struct cluster *c, uint64_t parent);
/* Returns the split in which @shard is the parent or the child, or NULL. */
struct split *split_of_shard(const struct cluster *c, uint64_t shard);
bool split_has_partition(const struct split *x, uint64_t partition_id);
/* Returns the shard from which @shard descends by splits, or @shard itself. */
uint64_t split_origin(const struct cluster *c, uint64_t shard);
/* A number that no shard has or has reserved. It may be above SHARD_NUMBER_MAX. */
uint64_t split_next_shard_number(const struct cluster *c);

/* An operation whose condition does not hold has no effect. @ids ascend. */
void split_write_plan(struct byte_writer *w,
                      uint64_t parent,
                      uint64_t child,
                      struct shard_class class,
                      const uint64_t *ids,
                      size_t n);
/* @op: SPLIT_OP_CANCEL, SPLIT_OP_PLACE or SPLIT_OP_END. The child must exist before SPLIT_OP_PLACE. */
void split_write_step(struct byte_writer *w, enum split_op op, uint64_t parent);
/* Records that the partition is on @shard. */
void split_write_assign(struct byte_writer *w, uint64_t partition_id, uint64_t shard);
/* Records that the topic @name was created with the topic whose first partition is @with_id. */
void split_write_tie(struct byte_writer *w, const char *name, uint64_t with_id);

/* Writes the ties that keep two partitions together. Writes nothing if they are tied already. */
void split_write_ties(struct byte_writer *w, const struct state *s, uint64_t id, uint64_t other_id);

/* ---- For the rest of lib/state ---- */

void splits_init(struct cluster *c);
void splits_done(struct cluster *c);

/* The checkpoint sections (state/sections.h). */
bool splits_are_used(const struct state *s);
void splits_encode(const struct state *s, struct byte_writer *w);
int splits_decode(struct state *s, struct byte_reader *b);
bool ties_are_used(const struct state *s);
void ties_encode(const struct state *s, struct byte_writer *w);
int ties_decode(struct state *s, struct byte_reader *b);
bool origins_are_used(const struct state *s);
void origins_encode(const struct state *s, struct byte_writer *w);
int origins_decode(struct state *s, struct byte_reader *b);
