/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Who may append to a partition of a mirrored topic (I1 of state/topics/mirrors.h). */

#include "drmqd/core/node/core.h"

/* A format with the topic's name twice. */
#define MIRRORED_ERROR                                                                             \
        "Topic %s is a mirror of another cluster, and is read-only. To stop mirroring and accept " \
        "writes, run: drmqctl mirrors promote %s"

/* Whether the partition rejects every writer but its mirror. */
bool mirror_rejects_writers(const struct broker *b, uint64_t partition_id);
/* Whether a mirror with @epoch may write to the partition, which is on @s. */
bool mirror_may_write(const struct broker *b,
                      const struct shard *s,
                      uint64_t partition_id,
                      uint32_t epoch);
/* Whether a dead letter that names @partition_id came from partition @number of @t, here or in the topic's source. */
bool topic_had_partition(const struct topic *t, uint32_t number, uint64_t partition_id);
