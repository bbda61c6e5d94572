/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A node's cache of the places of batches in its logs. The index of a segment leads only to entries, and an entry can
 * be verified only as a whole, so a reader also pays for the other batches in it. When readers keep paying for the same
 * part of a segment, a job scans that part once, and keeps a row for each batch, as a pack does. Later reads fetch only
 * their own batches (log/read/plan.h).
 *
 *  R1  Rows come only from committed entries whose checksum was right. They are freed with their segment.
 *  R2  The cache holds no messages, and proves no absence. If it lacks an offset, the reader uses the index.
 *  R3  The tables of a segment do not overlap. All tables stay within the limit, and an idle one is freed.
 *  R4  A lone sequential reader never causes a scan, and neither do cheap reads at the end of the log.
 *
 * Everything except the scan runs on the event loop.
 */

#include "log/read/plan.h"
#include "log/read/reader.h"

#define ROW_CACHE_IDLE_USEC (10 * USEC_PER_SEC)

struct row_cache;
struct segment;

struct row_cache_stats {
        uint64_t used_bytes;
        uint64_t scanned_bytes;
        uint64_t n_served_rows;
};

/* @on_scanned is called at the end of each scan, and may be NULL. */
struct row_cache *row_cache_new(struct io *io,
                                size_t limit_bytes,
                                void (*on_scanned)(void *userdata),
                                void *userdata);
/* All logs and their readers must have been freed. */
struct row_cache *row_cache_free(struct row_cache *c);
struct row_cache_stats row_cache_stats(const struct row_cache *c);
bool row_cache_is_scanning(const struct row_cache *c);

/* ---- For lib/log ---- */

/* A read that has used the index. */
struct row_miss {
        struct segment *segment;   /* of its first batch */
        uint64_t from_pos, to_pos; /* its entries in that segment */
        uint64_t lag_bytes;        /* from there to the end of the log */
        uint64_t cost_bytes, useful_bytes;
        uint64_t commit_index;
        struct log_buffer_view **recent; /* a scan takes it */
};

/* May start a scan. Returns true if the read was wasteful, and its segment is being scanned. */
bool row_cache_note_miss(struct row_cache *c, const struct row_miss *miss);
/* Returns whether the cache has the offset. If so, it fills in the averages of @ret. */
bool row_cache_locate(const struct shard_log *l,
                      uint64_t partition_id,
                      uint64_t offset,
                      struct log_layout *ret);
/* Fills the plan, and returns the segment that holds its batches. If the offset is not cached, it returns NULL, and lowers
 * the plan's limit to the next offset that is. */
struct segment *row_cache_plan(struct shard_log *l, uint64_t partition_id, struct read_plan *plan);
/* Returns the offset of the first batch that was appended at or after the time, or UINT64_MAX if the cache cannot tell. */
uint64_t row_cache_find_time(const struct shard_log *l, uint64_t partition_id, int64_t time_ms);
