/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A *span* is a range of a partition's offsets whose highest timestamp the node remembers, so that a search can skip it.
 * A search records the long spans that it has read. A *scan* reads the Raft log once for all partitions of a shard, and
 * records short ones.
 *
 *  T1  The spans of a partition do not overlap. No message of a span has a higher timestamp, but the message with the
 *      highest one may since have been deleted or aborted, or may have expired.
 *  T2  A span covers only batches that were verified. Corruption is left to the search, which reports it.
 */

#include "drmqd/core/node/core.h"

struct timestamp_span {
        uint64_t first, end;
        int64_t highest_ms;
        size_t n_bytes;
        struct log_position position; /* of its first batch; all zero if it is not known */
};

/* Returns the partition's first span that ends after @offset, or NULL. Spans are valid until one is added. */
const struct timestamp_span *
spans_find(const struct broker *b, uint64_t partition_id, uint64_t offset);
/* Returns the span that begins where @span ends, or NULL. */
const struct timestamp_span *spans_next(const struct timestamp_span *span);
/* Adds a span, or joins it to the previous one if that has less than @min_bytes. Does nothing if it overlaps another
 * span, or if there is no room. */
void spans_add(struct broker *b,
               uint64_t partition_id,
               const struct timestamp_span *span,
               size_t min_bytes);
void spans_forget(struct broker *b);

struct span_scan;

/* Prepares a scan of the first entries after @after_index that have not been scanned yet, up to @to_index.
 * Returns NULL if there are none, if there is no room, or if @wanted_bytes of them are too few to justify it. */
struct span_scan *span_scan_new(struct broker *b,
                                struct shard *s,
                                uint64_t after_index,
                                uint64_t to_index,
                                uint64_t wanted_bytes);
/* Blocks. It reads a few megabytes. */
void span_scan_run(struct span_scan *x);
/* Adds the spans that were found, and returns the index that the scan has reached. */
uint64_t span_scan_finish(struct broker *b, struct span_scan *x);
struct span_scan *span_scan_free(struct span_scan *x);
