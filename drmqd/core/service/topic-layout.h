/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A client that sends with a key or an id (client/once.h) caches the partitions of the topic. The metadata gives it a checksum
 * of them, the *layout*, which it returns with its requests. The leader rejects a request whose layout differs from its own,
 * so the cache is never older than the metadata of a node.
 */

#include "state/state.h"

/* Returns a checksum of the topic's name, and of the id and the shard of each partition. It is 0, which forbids caching, while
 * some node may not check it. */
uint64_t topic_layout(const struct state *metadata, const struct topic *t);
/* Whether the topic of this partition exists, and has @layout. */
bool topic_has_layout(const struct state *metadata, uint64_t partition_id, uint64_t layout);
