/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The fields of a PartitionStatus that say how much a partition holds, and which reader keeps it there. */

#include "drmqd/core/node/core.h"

/* With @with_readers, the caller must mem_free() status->reader. The strings are borrowed from the state.
 * Return: 0; -ENOMEM. */
int usage_fill(const struct broker *b,
               const struct shard *s,
               bool with_readers,
               Drmq__Proto__PartitionStatus *status);
/* Whether a group with a limit per key has unfinished jobs in the partition. */
bool usage_has_keyed_jobs(const struct broker *b, const struct shard *s, uint64_t partition_id);
/* Counts the messages of the partition for the group of an SQS queue, which need not exist yet. */
void usage_count_queue(const struct broker *b,
                       const struct shard *s,
                       uint64_t partition_id,
                       Drmq__Proto__QueueCounts *ret);
