/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Verifies one file of a running node, reading from the disk and not from the page cache. A check is made
 * and freed on the event loop, and runs as a series of short steps in jobs.
 *
 * A check repairs in place what needs no other replica: one of the two copies in a file, a segment's
 * header, footer, padding and index, and a single flipped bit in a group header. It reports the rest.
 */

#include "log/datadir.h"
#include "log/shard-log.h"
#include "log/store/store.h"

#define FILE_CHECK_RANGES_MAX 256u
#define FILE_CHECK_CHECKPOINTS_MAX 4u

/* In the order of a scrub. The numbers are stored. */
enum file_kind {
        FILE_NODE = 0,
        FILE_HARDSTATE = 1,
        FILE_CHECKPOINTS = 2,
        FILE_MANIFEST = 3,
        FILE_DATA = 4, /* a pack, or a segment with its index */
        _FILE_KIND_MAX,
};

struct message_range {
        uint64_t partition_id;
        uint64_t first, end;
};

struct message_ranges {
        struct message_range all[FILE_CHECK_RANGES_MAX];
        size_t n;
        bool has_more; /* there was no room for the others */
};

/* Joins the range to the last one if they touch. */
void message_ranges_add(struct message_ranges *r, struct message_range range);

struct file_report {
        char *path;
        uint64_t first_index, last_index; /* of FILE_DATA */
        struct pack *pack;                /* NULL: it is not a pack */
        uint64_t n_bytes_read;
        unsigned n_fixed; /* places that were repaired in place */
        bool is_corrupt;  /* something is left to repair */

        /* A segment: all corrupt entries are between these two. */
        uint64_t first_bad_index, last_bad_index;
        bool lacks_structure; /* the first one cannot be repaired by writing that entry again */
        /* A pack. */
        struct message_ranges ranges;
        /* Checkpoints: the corrupt ones, and the two newest intact ones. 0 marks an unused place. */
        uint64_t bad_checkpoints[FILE_CHECK_CHECKPOINTS_MAX];
        uint64_t good_checkpoints[2];
};

struct file_check_order {
        enum file_kind kind;
        const struct datadir *datadir;
        struct shard_log *log;
        /* FILE_DATA: the first file that ends at or after this entry. FILE_CHECKPOINTS: one that must
         * exist, or 0. */
        uint64_t index;
        unsigned slot;   /* FILE_DATA: only packs in this slot count; segments count as slot 0 */
        bool uses_cache; /* read a pack as a fetch does */
};

struct file_check;

/* Return: 1; 0 there is no such file; -EAGAIN it is being changed; -ENOMEM. */
int file_check_new(struct io *io, const struct file_check_order *order, struct file_check **ret);
struct file_check *file_check_free(struct file_check *c);
DEFINE_CLEANUP(struct file_check *, file_check_free)

/* Submits @job, whose run() calls file_check_step(). */
void file_check_submit(const struct file_check *c, struct io_job *job);
/* Blocks. Return: 1 more is left; 0 done; -EIO a sync failed: stop; -ENOMEM, -EACCES, …. */
int file_check_step(struct file_check *c);
const struct file_report *file_check_report(const struct file_check *c);
/* Whether the file has been replaced or deleted since the check began, so that its report is void. */
bool file_check_is_stale(const struct file_check *c, const struct shard_log *log);

/* The offsets of a partition that the unreadable pack at position @at may have held. Can be empty. */
struct message_range store_hole(const struct store *s, size_t at, uint64_t partition_id);
