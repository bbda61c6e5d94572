/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds the readers of a topic: the names of its consumer groups and committed offsets. A reader counts for
 * the whole topic as soon as it is on one partition, but each shard knows only its own partitions. The
 * other shards are therefore asked, after a read barrier, before cleanup=acked deletes anything. So is
 * shard 0, which has the members of ordered groups.
 */

#include "drmqd/core/node/core.h"

struct readers;

/* @on_ready is called when a search has ended. Return: 0; -ENOMEM. */
int readers_new(struct broker *b,
                struct shard *s,
                void (*on_ready)(void *userdata),
                void *userdata,
                struct readers **ret);
struct readers *readers_free(struct readers *r);

/* Checks whether every reader of the topic is on the partition @p. The readers of the last topic are kept
 * until readers_forget().
 * Return: 1 or 0; -EINPROGRESS call it again after on_ready(); another error if they are not known. */
int readers_are_all_on(struct readers *r, const struct partition *p);
bool readers_are_awaited(const struct readers *r);
void readers_forget(struct readers *r);
