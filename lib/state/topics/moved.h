/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A data shard's side of a split (state/cluster/splits.h). SPLIT_OP_DIVIDE removes partitions from the parent's
 * state, and keeps a copy of the state from just before, the seed. Any replica that has the seed can create the
 * child, also after a restart or a catch-up by file transfer. SPLIT_OP_RELEASE drops the seed when the child
 * exists on enough nodes.
 *
 *  I1  Each split is divided or declined at most once, and only while there is no seed.
 *  I2  No transaction is open on a partition when it moves. Otherwise the operation has no effect.
 *  I3  While there is a seed, a replica keeps the messages of the held partitions, and its store ends at or
 *      before seed.index.
 *  I4  The child's first state depends only on the seed, so it is the same on all replicas.
 *  I5  A partition that has moved never comes back. Its forward stays until the partition is deleted.
 */

#include "base/bytes.h"

/* The child's terms begin this far above the parent's, which may have had more elections by the time that
 * clients learn of the child. Kafka's leader epochs are terms, and must not go back. */
#define SPLIT_TERM_GAP 1024u

struct state;

struct forward {
        uint64_t partition_id, shard;
};

struct held_partition {
        uint64_t id;
        uint64_t first_offset; /* the messages below it need not be kept */
};

struct seed {
        uint64_t parent, child;
        uint64_t index, term; /* of the entry that divided the shard */
        int64_t time_ms;
        uint8_t *state; /* from state_encode() */
        size_t state_bytes;
        size_t n_held;
        struct held_partition held[] _counted_by_(n_held); /* ascending by id */
};

/* Part of struct state. */
struct moved {
        uint64_t split_id; /* the last split that the shard has divided, declined or come from */
        bool has_declined; /* that split */
        uint64_t origin, origin_index; /* the parent, and the index of its seed; 0: there is none */
        struct forward *forwards;      /* ascending by partition id */
        size_t n_forwards;
        struct seed *seed; /* may be NULL */
        uint64_t n_strays; /* operations that came too late for their partition; not stored */
};

/* Returns the child that the partition has moved to from this shard, or 0. */
uint64_t moved_to(const struct state *s, uint64_t partition_id);
/* Returns NULL unless there is a seed that holds the partition. */
const struct held_partition *moved_held(const struct state *s, uint64_t partition_id);
/* I2. @ids ascend. */
bool moved_has_open_transaction(const struct state *s, const uint64_t *ids, size_t n);

/* Returns NULL unless the partition goes to the child. */
const struct held_partition *seed_find(const struct seed *seed, uint64_t partition_id);
/* Returns NULL without memory. */
struct seed *seed_copy(const struct seed *seed);
struct seed *seed_free(struct seed *seed);
DEFINE_CLEANUP(struct seed *, seed_free)
/* Makes the child's state after entry seed->index (I4). Return: 0; -EBADMSG; -ENOMEM. */
int seed_grow(const struct seed *seed, struct state **ret);

/* Each must be the only operation of its entry. @ids ascend. */
void moved_write_divide(struct byte_writer *w,
                        uint64_t split_id,
                        uint64_t parent,
                        uint64_t child,
                        const uint64_t *ids,
                        size_t n);
void moved_write_decline(struct byte_writer *w, uint64_t split_id);
void moved_write_release(struct byte_writer *w, uint64_t child);
/* Drops the seed, and gives up partitions that the shard @to has already. @split_id replaces moved.split_id. */
void moved_write_yield(struct byte_writer *w,
                       uint64_t split_id,
                       uint64_t shard,
                       uint64_t to,
                       const uint64_t *ids,
                       size_t n);
/* Makes a seed of @s as it is now, without changing it. Return: 0; -ENOMEM. */
int seed_new(const struct state *s,
             uint64_t parent,
             uint64_t child,
             const uint64_t *ids,
             size_t n,
             struct seed **ret);

/* ---- For the rest of lib/state ---- */

void moved_done(struct moved *m);
void moved_on_partition_deleted(struct moved *m, uint64_t partition_id);

/* The checkpoint section (state/sections.h). */
bool moved_is_used(const struct state *s);
void moved_encode(const struct state *s, struct byte_writer *w);
int moved_decode(struct state *s, struct byte_reader *b);
