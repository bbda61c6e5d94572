/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds the groups that keep a topic with cleanup=acked from deleting messages, and that nobody serves. Such a group has
 * had due messages, no consumer and no progress for groups.join_grace. The leader of each shard names them in the
 * journal, and counts them for a notice. Nothing is replicated, so a new leader starts the time again.
 *
 * After twice that time, the same holds for a lease group of any other topic, unless the group is idle (groups/idle.h),
 * and for a topic with cleanup=acked that has no group.
 */

#include "drmqd/core/node/core.h"

struct unserved;

/* Returns NULL without memory. */
struct unserved *unserved_new(struct broker *b, struct shard *s);
struct unserved *unserved_free(struct unserved *x);
/* Call it after every event. It only sets a timer, unless the leadership has changed. */
void unserved_settle(struct unserved *x);
/* The groups of the last sweep, each counted once for each partition. */
uint64_t unserved_count(const struct unserved *x);
