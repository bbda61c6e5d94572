/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Caches the partitions of the topics that a client receives from, or sends to with a key. Entries
 * do not expire, because a leader rejects a request that is based on an outdated one. */

#include "base/map.h"
#include "base/time.h"
#include "proto/drmq.pb-c.h"

struct topic_place {
        uint64_t shard, id;
        uint32_t number;
};

struct cached_topic {
        struct map_node node;
        char *name;
        usec_t received_usec; /* when messages last came; 0: none have */
        uint64_t layout;      /* as in the metadata */
        size_t n;
        struct topic_place places[] _counted_by_(n); /* by shard, then by id */
};

void topic_cache_init(struct map *cache);
void topic_cache_clear(struct map *cache);
/* The result is valid until the next change of the cache. */
struct cached_topic *topic_cache_find(const struct map *cache, const char *name);
/* Adds or replaces the topic. Returns NULL without memory. */
struct cached_topic *topic_cache_put(struct map *cache, const Drmq__Proto__Topic *topic);
void topic_cache_forget(struct map *cache, const char *name);
