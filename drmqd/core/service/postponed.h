/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A lagging mirror can ask a leader to keep the finished messages of a queue for a while, so that it can copy a stretch
 * of the queue without gaps. The requests are kept only in memory, and nothing is lost if they are ignored.
 *
 *  I1  However often the request is renewed, the messages are deleted every POSTPONED_TOTAL_USEC.
 *  I2  Nothing is kept if the disk, the partition's size limit or the shard's marks are running short.
 */

#include "base/packed-map.h"
#include "drmqd/core/node/core.h"

#define POSTPONED_TOTAL_USEC (2 * USEC_PER_MINUTE)

struct postponed {
        struct packed_map by_id;
        usec_t sweep_usec;
};

void postponed_init(struct postponed *x);
void postponed_done(struct postponed *x);
/* Replaces the partition's earlier request. */
void postponed_set(struct postponed *x, uint64_t partition_id, usec_t now, usec_t duration_usec);
/* Call it before deleting the partition's finished messages. If it returns false, the request is forgotten. */
bool postponed_keeps(struct postponed *x,
                     const struct broker *b,
                     const struct shard *s,
                     const struct partition *p);
