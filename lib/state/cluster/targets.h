/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The replicas that clients have requested for partitions. Shard 0 stores a target until the partition's shard has
 * those replicas; the balancer gets it there, and removes the targets of deleted partitions. ADMIN_TARGET needs
 * feature level 10, and drmq-log(5) specifies it.
 */

#include "state/cluster/cluster.h"

struct state;

/* A class, and optionally the nodes in the order of preference. */
struct replica_wish {
        struct shard_class class;
        unsigned n_nodes;
        uint64_t nodes[SHARD_REPLICAS_MAX];
};

/* These numbers are stored. */
enum target_kind {
        TARGET_NONE = 0, /* removes the target */
        TARGET_PENDING = 1,
        TARGET_UNDOING = 2,  /* pending, after a cancellation */
        TARGET_HELD = 3,     /* the shard has the nodes, and the balancer leaves it there */
        TARGET_PREVIOUS = 4, /* only in operations: sets target.previous */
};

struct target {
        struct map_node by_id; /* state.targets */
        uint64_t partition_id;
        enum target_kind kind;
        struct replica_wish wish;
        struct replica_wish previous; /* which a cancellation restores */
        uint64_t n_cluster_nodes;     /* when it was logged; a new node ends TARGET_HELD */
};

struct target *target_find(const struct state *s, uint64_t partition_id);
/* Like target_find(), but returns NULL for TARGET_HELD. */
const struct target *target_pending(const struct state *s, uint64_t partition_id);
bool replica_wish_equal(const struct replica_wish *a, const struct replica_wish *b);
/* 0: as many as the default shards have. */
static inline unsigned replica_wish_count(const struct replica_wish *w) {
        return w->n_nodes ?: w->class.n_replicas;
}

/* @wish may be NULL for TARGET_NONE. */
void target_write(struct byte_writer *w,
                  const struct cluster *c,
                  uint64_t partition_id,
                  enum target_kind kind,
                  const struct replica_wish *wish);

/* ---- For the rest of lib/state ---- */

void targets_init(struct map *targets);
void targets_done(struct map *targets);
/* The checkpoint section; see state/sections.h. */
bool targets_are_used(const struct state *s);
void targets_encode(const struct state *s, struct byte_writer *w);
int targets_decode(struct state *s, struct byte_reader *b);
