/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads the store of a shard (log/store/store.h) without its lock, while the daemon's cleaner may replace packs.
 * A walk returns batches in the order in which they were appended, each at most once. It knows nothing of
 * deletions, so it also returns deleted messages whose bytes are still there. Everything blocks, and nothing
 * is written.
 */

#include "log/entry.h"
#include "log/store/store.h"

struct state;
struct store_walk;

/* Like store_open(), but a pack that was replaced meanwhile is not taken for a missing one. */
int store_open_unlocked(struct io *io, const char *dir, uint64_t shard, struct store **ret);
/* Like store_open_unlocked(). If the manifest is lost, the packs are found by their trailers. is_lost stays
 * set, because nothing then shows whether a pack is missing. */
int store_open_rescuing(struct io *io, const char *dir, uint64_t shard, struct store **ret);
/* Return: 1 the current manifest lists the pack; 0; errors of store_open(). */
int store_still_lists(struct io *io, const char *dir, uint64_t shard, const struct pack *p);
/* Says what is wrong with a pack that is not PACK_INTACT, and in which of its files. Both are borrowed. */
const char *pack_describe_damage(struct io *io, const struct pack *p, const char **ret_path);

struct store_loss {
        uint64_t first, end;
        const struct pack *pack; /* that is unreadable, borrowed; NULL: the manifest is lost */
};

/* Of the offsets from @from up to @to, which a walk did not return, finds the first ones that may have been
 * lost with a whole pack. Returns false if all were removed on purpose or were not wanted. */
bool store_find_loss(const struct store *s,
                     uint64_t partition_id,
                     uint64_t from,
                     uint64_t to,
                     struct store_loss *ret);
/* For a shard that has lost its checkpoints: tells @state where the partitions of the store end. Without
 * that, they would count as deleted. Return: 0; -ENOMEM. */
int store_restore_partitions(const struct store *s, struct state *state);

struct store_walk_config {
        const char *dir; /* borrowed */
        uint64_t shard;
        uint64_t from_index, to_index; /* the entries whose batches are returned */
        /* Also reads what is intact in unreadable packs, and uses store_open_rescuing(). */
        bool is_rescuing;
        /* Optional. Whether anything in a row is wanted. It is also called with rows that summarize an
         * extent. An append time of 0 is unknown. */
        bool (*wants)(void *userdata, const struct pack_row *row);
        void *userdata;
};

/* All of it is borrowed until the next call. */
struct store_item {
        struct pack_row row;  /* a lost range has the index of the batch after it */
        const uint8_t *batch; /* NULL: the offsets of the row are corrupt or lost */
        const char *path;     /* of the file that has the batch, or should have it */
};

/* Return: 0; errors of store_open(). */
int store_walk_new(struct io *io, const struct store_walk_config *config, struct store_walk **ret);
struct store_walk *store_walk_free(struct store_walk *w);
DEFINE_CLEANUP(struct store_walk *, store_walk_free)

/* Unreadable packs are skipped: see store_find_loss(). Return: 1; 0 the end; errors of store_open(). */
int store_walk_next(struct store_walk *w, struct store_item *ret);
/* The version that is being read. Borrows until the next call. */
const struct store *store_walk_store(const struct store_walk *w);
/* Makes a produce entry of an item that has a batch. The entry borrows @slice. */
struct entry store_item_entry(const struct store_item *item, struct entry_slice *slice);
