/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Writes the files of a shard that is split from another: hard links to the parent's packs, new packs with the
 * batches that are still in the parent's Raft log, a manifest, a checkpoint, and an empty log after it. The work
 * depends on the size of that log and the number of packs, but not on what the packs hold.
 */

#include "log/checkpoint.h"
#include "log/entry.h"
#include "log/store/store.h"

struct child_partition {
        uint64_t id;
        uint64_t first_offset, next_offset;
};

struct child_order {
        uint64_t shard;
        uint64_t term;                            /* in which its Raft begins */
        const struct checkpoint *checkpoint;      /* its first state */
        const struct child_partition *partitions; /* ascending by id */
        size_t n_partitions;
        const struct store *store; /* the parent's; it must end at or before the checkpoint */
        /* Returns the parent's entries after that store and up to the checkpoint, as log_scan_next() does. */
        int (*next_entry)(void *userdata, struct entry *ret);
        void *userdata;
        bool may_lose;  /* record missing and corrupt batches as lost ranges instead of failing */
        bool has_slots; /* the cluster has feature level 14 */
};

/* Fills the empty directory @dir, and syncs it. It changes no reference counts, so it may run in a job. Blocks.
 * Return: 0; -EBADMSG the parent's files are corrupt; -ENOSPC, -EIO, -ENOMEM, …. */
[[nodiscard]] int child_write(struct io *io, const char *dir, const struct child_order *order);
