/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A cache of the batches that members of groups are working through. A lease is often much smaller than its
 * batch. With this cache the batch is read once, and each lease is sent as an excerpt (batch/excerpt.h).
 *
 * Mixed priorities cause the opposite: many leases, each of one or two tiny batches that lie close together.
 * These are read ahead and cached as a "span" of consecutive batches.
 *
 *  I1  The cache of a node takes at most EXCERPTS_BYTES_MAX. Readers get copies, so they keep nothing in it.
 *  I2  No batch is cached for longer than EXCERPTS_USEC. An idle node therefore has no cache, and a batch
 *      that the cleaner has rewritten is soon read again.
 */

#include "log/reader.h"

#define EXCERPTS_BYTES_MAX ((size_t) 16 << 20)
#define EXCERPTS_USEC USEC_PER_SEC

struct broker;

/* Returns a finished read of the offsets from @first to @last, or to the end of their batch. The base offset
 * of its only slice is the first offset in the excerpt. Returns NULL if the log must be read instead. */
struct log_read *
excerpts_read(struct broker *b, uint64_t partition_id, uint64_t first, uint64_t last);
/* Caches the batch of a read for the offsets from @first to @last, if they are a small part of it. Returns
 * whether it did. */
bool excerpts_add(struct broker *b,
                  uint64_t partition_id,
                  uint64_t first,
                  uint64_t last,
                  const struct log_read *read);
/* Returns a finished read of the cached batches that hold the offsets from @first to @last. It may end
 * earlier: at the end of the span, or once it has @max_bytes. Returns NULL if the log must be read instead. */
struct log_read *excerpts_read_span(
        struct broker *b, uint64_t partition_id, uint64_t first, uint64_t last, size_t max_bytes);
/* Caches the batches of @read as a span, and returns the part that excerpts_read_span() would. Returns NULL if
 * there is no memory. */
struct log_read *excerpts_add_span(struct broker *b,
                                   uint64_t partition_id,
                                   uint64_t first,
                                   uint64_t last,
                                   size_t max_bytes,
                                   const struct log_read *read);
/* If a span ends shortly before @offset, reads the next one from the page cache. Its place in the file is known, so this needs
 * neither the index nor a job. Returns whether it has added a span. Errors are left to an ordinary read. */
bool excerpts_continue_span(struct broker *b,
                            uint64_t partition_id,
                            uint64_t offset,
                            size_t max_bytes);
/* Returns the offset at which the next span after @offset begins, or UINT64_MAX. */
uint64_t excerpts_next_span(const struct broker *b, uint64_t partition_id, uint64_t offset);
/* Announces that the offsets from @first to before @end are about to be read as a span. Returns false if they
 * overlap the last span that was announced, and that has not been added yet. */
bool excerpts_claim_span(struct broker *b, uint64_t partition_id, uint64_t first, uint64_t end);
void excerpts_clear(struct broker *b);
