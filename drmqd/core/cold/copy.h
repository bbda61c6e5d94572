/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Copies ranges of offsets from the store or from objects into a new pack, and verifies each batch. The steps
 * block, and use nothing but struct copy.
 */

#include "drmqd/core/cold/remote.h"
#include "log/store/store.h"

#define COPY_SOURCES_MAX 8u
/* The writer keeps all rows in memory. */
#define COPY_ROWS_MAX 131072u
/* This bounds the entry that lists the object. */
#define COPY_EXTENTS_MAX 32768u

struct copy_range {
        uint64_t partition_id;
        uint64_t from, to;
        /* If @source is NULL, the range is in the store. Otherwise it is this extent of that object. */
        struct remote *source;
        uint64_t first_offset;
        uint32_t first_row, n_rows;
        uint64_t lost_end; /* the offsets from @from up to here are written as a lost range */
        bool may_lose;     /* so is whatever cannot be read */
        unsigned group;    /* for the caller */
        bool begins_pack;  /* it cannot follow the range before it in the same pack */

        /* Results. */
        bool is_stuck;    /* the store cannot supply the offset @reached */
        uint64_t reached; /* all live messages from @from up to here have been copied */
};

struct copy {
        /* Set by the caller. */
        struct io *io;
        const char *dir;
        uint64_t shard;
        struct store *store;
        uint64_t max_index; /* packs of the store that begin after this entry are left for later */
        int64_t expiry_horizon_ms;
        uint64_t max_bytes;
        size_t max_extents;
        bool is_scratch; /* log/store/pack-scratch.h */
        struct copy_range *ranges;
        size_t n_ranges;

        /* The first range that is not complete. After a failure, it is the one that failed. */
        size_t at;
        struct pack *result; /* after the last step; NULL if there was nothing to copy */

        struct pack_writer *writer;
        struct pack_cursor cursors[COPY_SOURCES_MAX + 8], *cursor;
        size_t next_cursor;
        struct pack_extent extent;
        bool is_in_range;
        uint64_t n_bytes, n_rows, last_partition, last_index;
        uint32_t *n_firsts; /* cold_extent.n_first for each extent */
        size_t n_extents, n_firsts_allocated;
};

/* Does about STORE_STEP_BYTES of work, and adds the bytes read to @io_bytes.
 * Return: 1 more is left; 0 the pack is complete; -EILSEQ an object is corrupt; IO_BUCKET_FAILED; -ENOSPC,
 * -EIO, -ENOMEM. */
int copy_step(struct copy *c, uint64_t *io_bytes);
/* Describes the result. Returns NULL without memory. */
struct cold_object *copy_describe(const struct copy *c, const struct cold_name *name);
/* Releases the store, the cursors and the writer. */
void copy_close(struct copy *c);
/* Releases the result too. The next step begins another pack with the range @at. */
void copy_reset(struct copy *c);
