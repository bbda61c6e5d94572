/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The shards of a directory that is restored, recovered or salvaged may each be from before, during or after a
 * split (state/cluster/splits.h). This ends all splits, and puts each partition on one shard.
 *
 *  I1  A partition stays on the shard that has the most of it, and on the child if they have the same. The other
 *      shards give it up, and shard 0 learns where it is.
 *  I2  A child that is missing is made from its parent's seed, before the seed is dropped.
 *  I3  A partition that no shard has starts empty where it was last known to be. That shard is added to the cluster.
 *  I4  Shards forget the id of their last split, because an older shard 0 would assign lower ones.
 */

#include "io/io.h"
#include "log/datadir.h"
#include "state/state.h"

struct placing {
        struct state *states[SHARD_NUMBER_MAX + 1]; /* by shard; NULL: it is missing */
        void (*warn)(const char *text);             /* may be NULL */
        /* Optional. It is given the operations for a shard before they are applied to its state. */
        int (*log)(const struct placing *p, uint64_t shard, const struct byte_writer *w);
        struct io *io;
        const char *path;
        uint64_t n_stale; /* a result: partitions that are kept as they were before a move */
};

/* Changes the states, among which is that of shard 0. The caller has seen to I2. Return: 0; a negative errno. */
int placing_settle(struct placing *p);
/* Returns the seed of shard @parent if its child is missing or has no entries, or NULL. */
const struct seed *placing_needed_seed(const struct placing *p, uint64_t parent);

/* Changes the directory @path, whose lock the caller holds. @datadir is that directory, or NULL if
 * it does not belong to a node yet. @shards lists its shards in ascending order, and the children
 * that are created are inserted. Pruned replicas are made ordinary ones first (pruned.h).
 * Return: 0; a negative errno. */
int placing_settle_directory(struct io *io,
                             const char *path,
                             struct datadir *datadir,
                             uint64_t shards[static SHARD_NUMBER_MAX + 1],
                             size_t *n_shards,
                             void (*warn)(const char *text));
/* The partitions that a split has moved to a shard that is missing, and that no other shard has. */
struct orphans {
        struct forward *all; /* ascending by shard, then by partition; mem_free() */
        size_t n, n_allocated;
        bool is_parent[SHARD_NUMBER_MAX + 1]; /* an older copy of that shard may have some */
};

/* Like placing_settle_directory(), but changes nothing. Return: 0; a negative errno. */
int placing_find_orphans(
        struct io *io, const char *path, const uint64_t *shards, size_t n, struct orphans *ret);
/* Writes the shard @child in @path from the copy of @parent there, with the orphans of @child that this copy has.
 * Return: 1; 0 it has none; a negative errno. */
int placing_adopt(
        struct io *io, const char *path, uint64_t parent, uint64_t child, const struct orphans *o);

/* Writes the child of @seed from the files of its parent in @path, unless it has a directory there. Returns as above. */
int placing_write_child(struct io *io, const char *path, const struct seed *seed);
