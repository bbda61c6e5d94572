/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps the groups of SQS queues (state/groups/settings/queues.h) as shard 0 describes them. Creating, changing or deleting a
 * queue is therefore one entry of shard 0, and no client has to complete it. The same holds for the group that a topic declares
 * (state/groups/settings/reserved.h).
 *
 * The functions that log add operations to the coordinator's next entry of @s, which this node must lead.
 */

#include "drmqd/core/node/core.h"

/* These return whether they have logged anything. Shard 0 must be current on this node. */
bool queues_log_topic(struct broker *b, struct shard *s, const struct topic *t);
bool queues_log_all(struct broker *b, struct shard *s);
/* Call it before a join at the beginning of the partition. If the group is new, it learns what it has missed. */
void queues_log_late(struct broker *b, struct shard *s, const char *group, uint64_t partition_id);
/* For a join of QUEUE_GROUP: logs the rules of those partitions that have none yet. */
void queues_log_missing(struct broker *b, struct shard *s, const uint64_t *ids, size_t n);

/* Returns whether an ordered group or a standalone consumer uses the name QUEUE_GROUP on the partition. */
bool queue_group_is_taken(const struct broker *b, const struct shard *s, uint64_t partition_id);
