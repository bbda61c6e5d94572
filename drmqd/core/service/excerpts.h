/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A cache of the batches that members of groups are working through. A lease is often much smaller than its
 * batch. With this cache the batch is read once, and each lease is sent as an excerpt (batch/excerpt.h).
 *
 *  I1  The cache of a node takes at most EXCERPTS_BYTES_MAX. Readers get copies, so they keep nothing in it.
 *  I2  No batch is cached for longer than EXCERPTS_USEC. An idle node therefore has no cache, and a batch
 *      that the cleaner has rewritten is soon read again.
 *  I3  A compressed batch is decompressed in a job, one at a time, and is sent whole until then. It
 *      never evicts another batch from the cache. Otherwise, if more compressed batches were in use
 *      than the cache can hold, they would be decompressed over and over.
 */

#include "log/read/reader.h"

#define EXCERPTS_BATCH_BYTES_MIN 4096u /* smaller batches are sent whole */
#define EXCERPTS_BYTES_MAX ((size_t) 16 << 20)
#define EXCERPTS_USEC USEC_PER_SEC

struct broker;

/* Returns a finished read of the offsets from @first to @last, or to the end of their batch. The base offset
 * of its only slice is the first offset in the excerpt. Returns NULL if the log must be read instead. */
struct log_read *
excerpts_read(struct broker *b, uint64_t partition_id, uint64_t first, uint64_t last);
/* Caches the batch of a read for the offsets from @first to @last, if they are a small part of it. Returns
 * whether it is in the cache now. */
bool excerpts_add(struct broker *b,
                  uint64_t partition_id,
                  uint64_t first,
                  uint64_t last,
                  const struct log_read *read);
void excerpts_clear(struct broker *b);
