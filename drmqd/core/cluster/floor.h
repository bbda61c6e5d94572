/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Raises the data of an older release to FEATURE_LEVEL_FLOOR before the node serves it. The handshake admits only
 * nodes that offer that level, so a majority is enough. Higher levels wait for all nodes (decide-plan.c).
 *
 *  F1  A leader of shard 0 that finds a lower level logs the floor as its first entry.
 *  F2  No shard of a node is writable until that node has applied the entry.
 *  F3  Until then, the node rejects clients (broker_awaits_floor()), unless it is the only voter and cannot write.
 *  F4  Until then, the node's own files keep their formats, so that the older release can still open them.
 *  F5  Until then, the node leaves the other shards to other leaders. Nodes of 0.10.0 can serve them at a lower level.
 */

#include "drmqd/core/node/core.h"

struct floor;

/* Return: 0; -ENOMEM. */
int floor_new(struct broker *b, struct floor **ret);
/* Call it after the shards are freed. */
struct floor *floor_free(struct floor *f);
/* Whether the leader @s may become writable. If not, floor_settle() resumes the shard later, which
 * then calls this again. */
bool floor_admits(struct floor *f, struct shard *s);
/* Whether this node is about to log the floor without the help of another one. */
bool floor_is_imminent(const struct floor *f);
/* Called at the end of every event. */
void floor_settle(struct floor *f);
