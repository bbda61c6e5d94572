/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Counts the workers of a lease group. A worker over HTTP is no member: it has a receive that waits, and a departed member
 * for each receive whose jobs it still holds. Those are recognized by their name. Each worker gets a *key*, which is the same
 * on all partitions and shards, so that reports can merge them.
 *
 * A member is one worker. So is each name, except that several receives which wait under one name are several workers.
 * SQS clients have no names, so each of their receives counts.
 */

#include "base/worker-set.h"
#include "drmqd/core/shard/shard.h"

/* Adds the group's workers to @set. Return: 0; -ENOMEM. */
int workers_find(const struct shard *s, const struct group *g, struct worker_set *set);
