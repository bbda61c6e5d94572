/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A round reads the current item of a fetch together with what the later items will probably need. Scattered
 * partitions get equal parts of the response, so that they advance through the log together and share its reads.
 *
 * Many clients send their next fetch only after they have processed a response. If a round has read small batches, or a
 * Kafka consumer has a backlog, the node uses that time to read the next round ahead. For Kafka consumers of cached
 * messages, it does so only while it is reading for nobody else.
 *
 *  I1  A round decides nothing. The fetch validates each item as usual, and takes a read only if it begins at the item's
 *      offset and ends within its limit. An item whose read has failed is read again, and reports its own error.
 *  I2  A read-ahead uses only spare room of the fetch budget, and is kept for at most READ_AHEAD_USEC.
 *  I3  A connection that has not used a read-ahead gets none for a while.
 */

#include "log/read/reader.h"

#define READ_AHEAD_USEC USEC_PER_SEC

struct broker;
struct fetch;
struct fetch_item;
struct round;
struct round_plan;
struct shard;

/* Gives the fetch a new round, which begins with its current item. Returns false if that item is better read on its own. */
bool round_prepare(struct fetch *f, const struct shard *s, uint64_t limit);
/* Adds a range of the item's partition. Returns false if the round does not take it. */
bool round_plan_offer(struct round_plan *plan,
                      const struct fetch_item *item,
                      const struct shard *s,
                      uint64_t offset,
                      uint64_t limit);
/* Returns the result of the first read, which round_take_first() then passes to the caller. */
int round_run(struct round *r, bool may_block);
struct log_read *round_take_first(struct round *r);
/* These three accept NULL for @r. round_take() returns a successful read for the item, or NULL. */
struct log_read *round_take(struct round *r, const struct fetch_item *item, uint64_t limit);
bool round_is_empty(const struct round *r);
bool round_has_used_disk(const struct round *r);
/* How much an item outside the round may read, so that the round's reads still fit into the response. */
size_t round_part_bytes(const struct round *r);
struct round *round_free(struct round *r);

/* Starts to read the next response, if that is worthwhile. Call it when the fetch has all its
 * reads. @max_bytes is the size limit of the next response. */
void read_ahead_start(struct fetch *f, size_t max_bytes);
/* Gives the fetch the round that was read ahead for it, if there is one. Returns -EAGAIN while that is being read. */
int read_ahead_adopt(struct fetch *f);
void read_ahead_free(struct broker *b);
