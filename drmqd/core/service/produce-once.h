/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Produce requests with an idempotency key (FRAME_PRODUCE_ONCE). The first request with a key is an atomic
 * produce whose entry also logs the key (state/topics/keys.h). A later request with the key appends nothing and
 * receives the stored offsets. client/once.h explains how a client uses this across shards.
 *
 * A request can instead list a de-duplication id for each message. If the shard knows any of them, the request
 * appends nothing and reports those. The client then sends the rest, so the broker never rewrites a batch.
 *
 *  I1  A key is looked up and proposed within one event, and is in the shard's head until it is applied.
 *      A second request therefore always finds the first.
 *  I2  A response reports only a key that is applied, and therefore committed.
 */

#include "drmqd/core/service/produce-keys.h"
#include "proto/table.h"

/* Returns true if the request has a new key and batches, so that produce.c must append them. Otherwise the
 * request has been answered or deferred. Free *@ret_keys with mem_free(). */
bool once_admit(struct request *r,
                const Drmq__Proto__ProduceRequest *q,
                struct produce_keys **ret_keys);
/* Adds the key to @p, whose first @n_slices slices are the request's batches and whose last slice is unused.
 * Return: 0; -ENOMEM. */
int once_add(struct proposal *p,
             unsigned n_slices,
             struct shard *s,
             struct produce_keys *ks,
             int64_t time_ms);
/* Answers a request that once_admit() passed on, from the results of its batches. */
void once_answer(struct request *r,
                 const struct produce_keys *ks,
                 const Drmq__Proto__ProduceKey *q,
                 const struct produce_result *results,
                 unsigned n_results);
