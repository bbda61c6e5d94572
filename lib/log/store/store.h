/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The store holds the messages of a shard that have left the Raft log. It is a list of packs (log/store/pack.h)
 * and the file "manifest" in the shard's directory, which names them. Each replica has its own store, and
 * a shard has none until something is deleted in it at feature level 6. drmq-log(5) specifies the format.
 *
 * A stretch is one range of entries, in up to PACK_SLOTS packs that are called siblings. Its topics are divided among
 * them (log/store/grouping.h), so that a deletion rewrites only the pack that it concerns.
 *
 * A struct store is one version of the manifest and never changes once it is shared, so jobs read it
 * without locks. To change the store:
 *
 *     write a pack                 pack_writer_…(), or log/store/store-rewrite.h    (job)
 *     make the next version        store_copy(), store_replace(), …           (loop)
 *     switch the manifest          store_save()                               (job)
 *     publish it                   shard_log_set_store()                      (loop)
 *     unlink what nobody reads     store_sweep()                              (job)
 *
 * In the daemon, only the cleaner does this (drmqd/core/shard/cleaner/cleaner.h); others hand it a task.
 *
 *  I1  Stretches are sorted by their ranges of entry indices, which do not overlap and end at or below
 *      last_index. Siblings are sorted by slot, and a partition is in at most one of them. So the offsets of
 *      each partition ascend from pack to pack.
 *  I2  The store is responsible for the offsets of a partition below store_partition.next_offset, and the
 *      Raft log for the rest. Such an offset is in a row of a pack, or it was removed on purpose. A pack
 *      that cannot be read makes every offset that it may have held corrupt, never removed.
 *  I3  The Raft log begins at or before last_index + 1, unless released retention has dropped more
 *      (log_start_index in the state). After a crash it may still have entries up to last_index.
 *  I4  A manifest is synced before the first pack is created. So packs without a manifest are corruption,
 *      and packs that the manifest does not list are leftovers.
 *  I5  I2 does not hold below store_partition.evicted_offset. Those messages are in the bucket
 *      (state/topics/cold.h), and a missing row says nothing about them.
 *
 * Backups. Take a reference to shard_log_store() in the same event as the list of segments. The files of a
 * referenced pack are not unlinked. Hard-link them, and write the backup's manifest from that version with
 * store_save(). Copy all segments of the Raft log: log_start_index no longer says which hold live data.
 * A reader without the lock reads the manifest, opens the files, and starts over if one has gone.
 *
 * Catch-up. The sender holds a reference in the same way and sends packs as they are, under their ids. The
 * receiver keeps its own packs for the entries up to some N, and gets only the packs that end after N.
 * Replicas cut their files at different entries, so it rewrites the first stretch of those (I1). It takes
 * the lower compacted_offset of the two. See incoming_build_store() in log/install.h.
 */

#include "log/store/pack.h"

#define STORE_MANIFEST_NAME "manifest"

struct store_partition {
        uint64_t id;
        uint64_t next_offset;      /* I2 */
        uint64_t compacted_offset; /* this replica has compacted keys up to here; 0: never */
        uint64_t tombstone_offset; /* tombstones below it may have been dropped */
        uint64_t evicted_offset;   /* I5; at most next_offset */
        uint64_t n_mixes;          /* store_partition_mix(); not stored */
        /* The state of the comparison with the leader (log/store/gaps.h), which is not stored. The
         * offsets below compared_end were compared with a leader that had compacted at least up to
         * current_offset. */
        uint64_t compared_end, current_offset;
        bool has_skipped; /* some messages in its gaps were kept */
};

struct store {
        unsigned n_refs;
        uint64_t shard;
        uint64_t sequence; /* of the manifest; 0: there is none */
        /* The manifest is corrupt, or is missing although there are packs. The store then looks empty, and
         * must be neither changed nor swept. */
        bool is_lost;
        bool has_bad_copy;    /* one of the two copies in the manifest is corrupt */
        uint64_t last_index;  /* the last entry that was moved here */
        int64_t last_time_ms; /* its append time */
        /* If the store is pruned (drmqd/core/repair/ship-room.h), these identify the last entry
         * whose deletions it has carried out before the replica applied them. Otherwise they are 0.
         * store_copy() does not copy them. */
        uint64_t pruned_index, pruned_term;
        struct pack **packs;
        size_t n_packs, n_packs_allocated;
        struct store_partition *partitions; /* by id */
        size_t n_partitions, n_partitions_allocated;
};

/* Reads the manifest and the extents of all packs. Writes nothing. A directory without a store gives an
 * empty one. Corruption is not an error: see is_lost and pack.health. Blocks.
 * Return: 0; -EPROTONOSUPPORT; -ENOMEM, -EACCES, …. */
int store_open(struct io *io, const char *dir, uint64_t shard, struct store **ret);
/* The same, but it reads only the manifest, so all packs are PACK_UNREADABLE. */
int store_open_manifest(struct io *io, const char *dir, uint64_t shard, struct store **ret);
struct store *store_ref(struct store *s);
struct store *store_unref(struct store *s);
DEFINE_CLEANUP(struct store *, store_unref)

/* The manifest as bytes, for those who send it. store_decode() opens the packs in @dir, and so blocks,
 * unless @io is NULL (see pack_open()).
 * Return: 0; -EBADMSG; -EPROTONOSUPPORT; -ENOMEM. */
int store_encode(const struct store *s, struct byte_writer *w);
int store_decode(struct io *io,
                 const char *dir,
                 uint64_t shard,
                 const uint8_t *p,
                 size_t n,
                 struct store **ret);

/* Returns NULL if the store has never held anything of the partition. */
const struct store_partition *store_partition(const struct store *s, uint64_t id);
/* Both return 0 in that case. */
uint64_t store_next_offset(const struct store *s, uint64_t partition_id);
uint64_t store_evicted_offset(const struct store *s, uint64_t partition_id);
bool store_has_evicted(const struct store *s);
/* The size of all packs. */
uint64_t store_bytes(const struct store *s);
/* These return the bounds of the stretch that contains position @at: the position of its first
 * pack, and the position after its last one. */
size_t store_stretch_begin(const struct store *s, size_t at);
size_t store_stretch_end(const struct store *s, size_t at);
/* Returns the pack of @s that has the same id and first entry as @info, or NULL. *@at is a cursor
 * for matching all packs of another store: set it to 0, and call this for those packs in their
 * order. */
struct pack *store_match(const struct store *s, size_t *at, const struct pack_info *info);
/* Whether a readable sibling of the pack at position @at has the partition. */
bool store_sibling_has(const struct store *s, size_t at, uint64_t partition_id);
/* Whether the pack at position @at is PACK_UNREADABLE, and may have held messages of the partition. */
bool store_may_have_lost(const struct store *s, size_t at, uint64_t partition_id);
/* Returns the position of the first pack that may hold an offset of the partition from @offset on, or
 * n_packs. That pack has an extent of the partition, or may have lost one. */
size_t store_find(const struct store *s, uint64_t partition_id, uint64_t offset);
/* Whether @name is the manifest or a file of a pack. */
bool store_name_is_valid(const char *name);

/* ---- Changing ---- */

/* Returns the next version, which the caller may change until it shares it. Return: 0; -ENOMEM. */
int store_copy(const struct store *s, struct store **ret);
/* Replaces the @n packs from position @at on with @pack, which it shares; with nothing if @pack is NULL.
 * Return: 0; -EINVAL that would break I1; -ENOMEM. */
int store_replace(struct store *s, size_t at, size_t n, struct pack *pack);
/* Adds @pack at the position where it belongs. Returns as store_replace(). */
int store_insert(struct store *s, struct pack *pack);
/* Adds the partition if necessary. @ret borrows until the next call. Return: 0; -ENOMEM. */
int store_get_partition(struct store *s, uint64_t id, struct store_partition **ret);
/* Whether batches of a partition from two replicas may be put into one store. If not, one of them may still
 * have a value whose tombstone the other has dropped, and a deleted key would come back. NULL stands for a
 * replica that has never compacted the partition. */
bool store_partition_may_mix(const struct store_partition *a, const struct store_partition *b);
/* Records that @to has taken batches from @other. Call it for the manifest that first lists them. */
void store_partition_mix(struct store_partition *to, const struct store_partition *other);
/* Replaces the manifest atomically, and syncs it. Blocks.
 * Return: 0; -EIO either version may be on disk: stop; -ENOSPC, -ENOMEM, … nothing has changed. */
[[nodiscard]] int store_save(struct io *io, const char *dir, const struct store *s);
/* Unlinks the packs that are neither in @s nor among the @n_kept ids, and an unfinished manifest. No pack
 * may be being written. Blocks. */
int store_sweep(
        struct io *io, const char *dir, const struct store *s, const uint64_t *kept, size_t n_kept);
