/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One pass of key compaction over a store. It first reads the keys above each partition's compacted_offset
 * into a map, until the map is full. Then it goes through the packs from the oldest to the newest, and
 * rewrites those that hold a superseded message or an old tombstone. All partitions share a pass, so a pack
 * is rewritten once for all of them.
 *
 * A pass is a series of tasks (drmqd/core/shard/cleaner/cleaner.h), each of which rewrites one large pack or several
 * small ones. Others may change the store in between.
 *
 *  I1  No message below compacted_offset is superseded by another one below it. That offset moves only
 *      with the last task, so an interrupted pass is simply repeated.
 *  I2  A tombstone is dropped only if it was below compacted_offset before the pass began. The values that
 *      it deletes have then left the store.
 *  I3  Messages without a key stay, and so do whole batches that cannot be decoded. Those batches, and
 *      batches with a time to live, supersede nothing.
 *  I4  No aborted batch is left below compacted_offset, and none supersedes anything. Transaction markers
 *      and the empty batches of a mirror are not messages, and are dropped together with the tombstones around them.
 *  I5  A stretch is done only when each of its current packs is. Between two tasks, a partition can move to any
 *      sibling, so the packs that are done are known by their ids and not by their positions.
 */

#include "log/store/store-rewrite.h"

struct compaction;

struct compaction_order {
        const char *dir; /* borrowed */
        size_t map_bytes;
        const struct grouping_hints *hints; /* borrowed; see store_rewrite_order */
        uint64_t floor_bytes; /* to leave free if a rewrite frees nothing, because of other links */
        /* Continue after a range that is recorded as lost. It may have held a tombstone, so this is safe
         * only if no other replica can bring it back. */
        bool skips_lost;
};

struct compaction_sums {
        uint64_t n_superseded, n_tombstones; /* that were removed */
        uint64_t n_undecodable;              /* batches */
};

int compaction_new(struct io *io, const struct compaction_order *order, struct compaction **ret);
struct compaction *compaction_free(struct compaction *c);
DEFINE_CLEANUP(struct compaction *, compaction_free)
/* Adds a partition before the first task, in ascending order of ids. The store must be responsible for all
 * of its messages below @horizon. Return: 0; -ENOMEM. */
int compaction_add(struct compaction *c,
                   const struct store *s,
                   uint64_t partition_id,
                   uint64_t horizon,
                   uint64_t tombstone_horizon);

/* Declares the transactional batches of a producer from @first up to @end aborted, in the partition that was
 * added last. The ranges of one producer must not overlap. Return: 0; -ENOMEM. */
int compaction_add_aborted(struct compaction *c, int64_t producer_id, uint64_t first, uint64_t end);

/* The functions of a task. Only compaction_step() runs in a job. Errors end the pass: -EBADMSG something is
 * corrupt; -ESTALE a partition has been repaired; -ENOSPC, -EIO, -ENOMEM, …. */
int compaction_begin(struct compaction *c,
                     const struct store *next,
                     const struct store_rules *rules);
int compaction_step(struct compaction *c, uint64_t *io_bytes);
/* Return: 0 nothing has changed; 1 save @next; STORE_TASK_GOES_ON. */
[[nodiscard]] int compaction_commit(struct compaction *c, struct store *next);
/* Ends a task that has succeeded, and adds its work to @sums.
 * Return: 1 another task must follow; 0 the pass is complete; -EBADMSG it is complete, but a partition was
 * compacted only up to a corrupt or lost range. */
int compaction_end(struct compaction *c, struct compaction_sums *sums);
