/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A pruned replica (drmqd/core/repair/ship-room.h) has freed messages before it has applied the entries that delete,
 * evict or move them. If it is recovered or restored, those entries never arrive.
 *
 *  I1  Its state learns of the evictions, and lists the objects that the published catalog has for them. Without a catalog,
 *      those messages are reported as lost.
 *  I2  Only the missing entries show whether other messages were deleted or moved, so every tool warns of such a replica.
 *  I3  The manifest loses its record last, so an interrupted run can be repeated.
 */

#include "io/io.h"

struct catalog;
struct state;
struct store;

/* I2. The text of the warning, which the caller prints after "Shard N ". */
#define PRUNED_WARNING                                                                                       \
        "was catching up on a full disk, so it lacks messages that its leader had deleted, compacted away, " \
        "moved to cold storage, or moved to another shard. Use another node's data if you can"

/* Whether @store has evicted messages for which @s, the state at the end of its log, lists no objects. */
bool pruned_has_unlisted(const struct store *store, const struct state *s);
/* Makes the replica of @shard in the data directory @path an ordinary one, if it is pruned. The caller holds the lock.
 * @catalog, @warn: may be NULL. Return: 0; a negative errno. */
int pruned_settle(struct io *io,
                  const char *path,
                  uint64_t shard,
                  struct catalog *catalog,
                  void (*warn)(const char *text));
