/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The places of all batches in a range of one segment, sorted by partition. Private to row-cache.c. */

#include "base/map.h"
#include "log/read/plan.h"
#include "log/segments/cursor.h"

/* The fields that neighboring batches of an entry have in common. */
struct row_origin {
        uint64_t index, term;
        int64_t append_time_ms, not_before_ms, expires_at_ms;
};

struct cached_row {
        uint64_t base_offset;
        struct batch_place place;
        uint32_t n_bytes;
        uint32_t origin : 24, priority : 8;
        int32_t not_before_ms, expires_at_ms; /* relative to those of the origin */
};

/* The rows of one partition. */
struct row_extent {
        struct map_node node;
        struct row_table *table;
        uint64_t partition_id, first_offset;
        uint64_t
                next_offset; /* a hint, because the checksum of the last batch has not been verified */
        struct cached_row *rows;
        uint32_t n_rows, n_bytes;
};

struct row_table {
        uint64_t from_pos, to_pos;
        struct cached_row *rows;
        struct row_origin *origins;
        struct row_extent *extents;
        size_t n_rows, n_origins, n_extents;
        bool has_gaps; /* corrupt entries were left out */

        /* These belong to the cache. */
        struct segment *segment; /* borrows */
        struct list by_use, of_segment;
        size_t n_served_rows;
        bool is_used;      /* since the cache last looked for idle tables */
        bool is_continued; /* the range after it has been considered for a scan */
};

struct row_limits {
        uint64_t to_pos, to_index;
        size_t memory_bytes;
};

/* Reads whole entries from the cursor's position on, until it reaches one of the limits. Blocks. */
int row_table_build(struct segment_cursor *c,
                    const struct row_limits *limits,
                    struct row_table **ret);
struct row_table *row_table_free(struct row_table *t);
DEFINE_CLEANUP(struct row_table *, row_table_free)
size_t row_table_memory(const struct row_table *t);
/* Adds the rows from number @i on. Returns whether the plan needs more. */
bool row_extent_plan(const struct row_extent *e, size_t i, struct read_plan *plan);
