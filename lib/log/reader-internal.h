/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The state of a read, for reader.c and read-together.c. */

#include "log/row-cache.h"
#include "log/segments/cursor.h"
#include "log/segments/index.h"
#include "log/store/store.h"

struct held_segment {
        struct segment *segment; /* shares */
        uint64_t end_pos;
        /* What is in memory only is copied when the fetch is made. */
        bool is_known;
        bool known_more;
        uint32_t n_known;
        struct index_point *known;
        struct index_builder *built; /* its index file was missing or bad */
        /* What a look at the index file said. */
        bool is_probed;
        bool is_index_trusted, has_verified_index; /* see segment.index_trusted_usec */
        bool has_partition;
        struct index_point first;
        uint64_t last_offset; /* of the partition here; valid while a run has its points */
};

struct log_read {
        struct io *io;
        uint64_t partition_id;
        enum index_key what;
        uint64_t key; /* offset or time, as asked for */
        uint64_t limit_offset;
        size_t max_bytes;
        usec_t begun_usec;
        struct log_position hint;
        struct held_segment *segments;
        size_t n_segments;
        struct log_buffer_view *recent;
        struct store *store; /* shares; NULL unless the key may be there */
        struct store_result stored;
        int cold_result; /* log_read_cold_result() */

        /* If the plan is not empty, it is tried first. Its batches are in one of these two. */
        struct read_plan plan;
        struct segment *planned_segment; /* shares */
        const struct pack *planned_pack; /* borrows from the store */
        uint64_t n_planned_bytes_read;
        struct row_cache *rows; /* borrows; may be NULL */
        struct row_miss miss;

        /* A run. */
        bool may_block;
        bool is_careful;       /* indices are verified whole, the hint is not used */
        unsigned n_unverified; /* what was taken on trust so far */
        uint64_t next_offset;  /* what must come next; INDEX_KEY_TIME: unknown */
        size_t segment_i;
        struct segment_cursor cursor;
        uint64_t stretch_end;
        uint64_t n_bytes_before; /* read with cursors before this one */
        size_t hit_bytes;        /* entries with something for us, of what the cursor read */
        uint64_t batch_end_pos, dense_bytes; /* as in struct log_position */
        bool has_large_entries;
        bool has_points; /* of this segment */
        bool has_more_points;
        struct index_point *points; /* borrows: looked_up or known ones */
        size_t n_points;
        size_t point_i; /* the next one */
        struct index_point *looked_up;

        bool is_damaged; /* something was stepped over since the last good batch of ours */
        size_t damage_segment_i;
        uint64_t damage_pos;
        uint64_t damage_index;     /* 0: not known yet */
        uint64_t next_good_offset; /* 0: none found */

        struct log_read_slice *slices;
        size_t n_slices;
        size_t n_slices_allocated;
        size_t n_gathered_bytes;
        size_t n_held_bytes; /* bufs that settled slices share */
        size_t n_settled;    /* the slices behind these share window */
        struct buf *window;  /* borrows: the slices have the references */
        struct buf *gather;
        size_t n_gather_bytes;
        struct log_position position;
};

/* Gathers @n plans in the planned segment of @r. Returns as gather(). */
int log_read_gather(struct log_read *r, struct read_plan **plans, size_t n, bool may_block);
/* Runs a read of the store with a cursor that the caller keeps for further reads. */
int log_read_run_store(struct log_read *r, struct pack_cursor *cursor);
