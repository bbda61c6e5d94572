/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads evicted messages. A read looks up its extent in the catalog (state/topics/cold.h) and verifies the batches
 * as in a local pack, but on the event loop and only from the cache (cold/cache.h). It never blocks, so the
 * bucket cannot hold up a thread that local reads need.
 *
 *  I1  A read that lacks bytes fails with -EREMOTE while they are being downloaded, and with IO_BUCKET_FAILED
 *      if the bucket fails or the object is missing or corrupt. The reader tries again later.
 *  I2  It reports messages as lost, with -EBADMSG, only if their object records them as lost, or an operator
 *      has declared the object lost.
 *  I3  It reports offsets as deleted only if the catalog covers them.
 */

#include "drmqd/core/cold/cache.h"
#include "drmqd/core/node/core.h"
#include "log/read/store-read.h"

/* Like store_read(), for a query that store_query_is_evicted(). A read by offset ends with its extent.
 * Return: 1; 0 a search by time has no match among the evicted messages; I1; I2; -ENOMEM. */
int cold_read(struct broker *b,
              const struct shard *s,
              const struct store_query *q,
              struct read_result *result);
/* Like cold_read(), within one extent, whether or not its messages are evicted. */
int cold_read_extent(struct broker *b,
                     const struct shard *s,
                     const struct cold_extent *e,
                     const struct store_query *q,
                     struct read_result *result);
/* Supplies a new read with its evicted messages. Return: as log_read_fill(). */
int cold_fill(struct broker *b, const struct shard *s, struct log_read *read);

/* I1 */
static inline bool cold_is_unavailable(int r) {
        return r == -EREMOTE || r == IO_BUCKET_FAILED;
}

/* For a request whose read has returned @r. Returns true if @on_wake will be called, to repeat the read.
 * Returns false if @r is not -EREMOTE, or if the request has waited for several seconds without progress. */
bool cold_await(struct broker *b,
                struct cold_waiter *w,
                int r,
                void (*on_wake)(struct cold_waiter *w));
