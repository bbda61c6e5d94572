/* SPDX-License-Identifier: Apache-2.0 */
#include "client/topic-cache.h"

#include <stdlib.h>

#include "base/alloc.h"

/* A full cache is emptied, which costs each topic one more request. */
#define TOPICS_MAX 4096u

static int name_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct cached_topic, node)->name);
}

static int place_compare(const void *a, const void *b) {
        const struct topic_place *x = a, *y = b;

        return CMP(x->shard, y->shard) ?: CMP(x->id, y->id);
}

static void remove_topic(struct map *cache, struct cached_topic *t) {
        if (!t)
                return;
        map_remove(cache, &t->node);
        mem_free(t->name);
        mem_free(t);
}

void topic_cache_init(struct map *cache) {
        map_init(cache, name_compare);
}

void topic_cache_clear(struct map *cache) {
        MAP_FOREACH(cache, n)
                remove_topic(cache, CONTAINER_OF(n, struct cached_topic, node));
}

struct cached_topic *topic_cache_find(const struct map *cache, const char *name) {
        struct map_node *n = map_find(cache, name);

        return n ? CONTAINER_OF(n, struct cached_topic, node) : NULL;
}

void topic_cache_forget(struct map *cache, const char *name) {
        remove_topic(cache, topic_cache_find(cache, name));
}

struct cached_topic *topic_cache_put(struct map *cache, const Drmq__Proto__Topic *topic) {
        struct cached_topic *t = mem_alloc0(sizeof(*t) + topic->n_partition * sizeof(t->places[0]));

        if (!t)
                return NULL;
        t->name = mem_strdup(topic->name);
        if (!t->name)
                return mem_free(t);
        t->layout = topic->layout;
        t->n = topic->n_partition;
        for (size_t i = 0; i < t->n; i++) {
                const Drmq__Proto__Partition *p = topic->partition[i];

                t->places[i] = (struct topic_place){ p->shard, p->id, p->number };
        }
        qsort(t->places, t->n, sizeof(t->places[0]), place_compare);

        topic_cache_forget(cache, t->name);
        if (cache->n_nodes >= TOPICS_MAX)
                topic_cache_clear(cache);
        (void) map_insert(cache, t->name, &t->node, NULL);
        return t;
}
