/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Producer ids that the broker issues. A shard forgets a producer that has been silent for long, and
 * most Kafka clients cannot recover if their next batch is then rejected. These ids therefore contain
 * their time of issue. A producer that is old enough to have been forgotten may continue with any
 * sequence number. A younger one must begin with 0, so that the loss of its first batch is noticed.
 * A restore forgets the batches after the backup, so a producer from before it may also skip ahead, once.
 */

#include "drmqd/core/node/core.h"

int64_t producer_id_issue(struct broker *b);
/* Whether @state may have known the producer, or later batches of it, or the partition's topic has
 * replaced one that the producer may have used. */
bool producer_id_may_be_forgotten(const struct broker *b,
                                  const struct state *state,
                                  uint64_t partition_id,
                                  int64_t id);

/* Whether a full table may have dropped a producer that has written to the shard since @since_ms. */
bool producers_may_be_dropped(const struct state *state, int64_t since_ms);
