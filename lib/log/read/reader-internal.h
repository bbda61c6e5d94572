/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The state of a read, for the files of this directory. */

#include "log/read/reader.h"
#include "log/read/row-cache.h"
#include "log/read/store-read.h"
#include "log/segments/cursor.h"
#include "log/segments/index.h"

/* The most points that one search of an index returns. */
#define POINTS_MAX 256u
/* A run on the event loop ends once it has read this much. */
#define STEP_BYTES_MAX (UINT64_C(4) << 20)
/* A system call costs about as much as reading this many more bytes. */
#define CALL_BYTES 4096u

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
        bool loads_around; /* log/read/around.h */

        /* The sources, in the order in which they are tried. */
        int cold_result;     /* log_read_cold_result() */
        struct store *store; /* shares; NULL unless the key may be there */
        struct read_plan plan;
        struct segment *planned_segment; /* shares */
        const struct pack *planned_pack; /* borrows from the store */
        struct held_segment *segments;
        size_t n_segments;
        struct log_position hint;
        struct log_buffer_view *recent;

        struct read_result result;
        struct log_position position; /* all zero unless the segments were walked */
        struct row_cache *rows;       /* borrows; may be NULL */
        struct row_miss miss;
};

/* Whether a partition whose first index point is @p begins before the key of the read. */
static inline bool begins_before(const struct log_read *r, const struct index_point *p) {
        return r->what == INDEX_KEY_OFFSET ? p->offset <= r->key
                                           : p->append_time_ms < (int64_t) r->key;
}

/* Runs @n plans in the planned file of @r. Returns as read_plans_run(). */
bool log_read_gather(struct log_read *r, struct read_plan **plans, size_t n, bool may_block);
/* These two return as log_read_run(). The caller may keep @cursor for further reads, or pass NULL. */
int log_read_run_store(struct log_read *r, struct pack_cursor *cursor);
int log_read_walk(struct log_read *r, bool may_block);
