/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/result-index.h"

#include "base/alloc.h"

struct result_index {
        struct map blocks;
        struct list with_list, without_list; /* the most recently used last */
        size_t n_lists;
};

static int compare(const void *key, const struct map_node *n) {
        const struct result_block_key *a = key,
                                      *b = &CONTAINER_OF(n, struct result_block, by_key)->key;

        return CMP(a->partition_id, b->partition_id) ?: CMP(a->topic_id, b->topic_id) ?: CMP(a->first, b->first);
}

static void block_free(struct result_index *x, struct result_block *b) {
        map_remove(&x->blocks, &b->by_key);
        list_remove(&b->by_use);
        mem_free(b->jobs);
        mem_free(b);
}

static void block_touch(struct result_index *x, struct result_block *b) {
        list_remove(&b->by_use);
        list_append(b->jobs ? &x->with_list : &x->without_list, &b->by_use);
}

static void make_room(struct result_index *x) {
        struct result_block *b = list_first(&x->with_list, struct result_block, by_use);

        if (b && x->n_lists > RESULT_LISTS_MAX) {
                b->jobs = mem_free(b->jobs);
                x->n_lists--;
                block_touch(x, b);
        }
        b = list_first(&x->without_list, struct result_block, by_use);
        if (b && x->blocks.n_nodes > RESULT_BLOCKS_MAX)
                block_free(x, b);
}

struct result_block *result_index_get(struct result_index **index,
                                      const struct result_block_key *key,
                                      unsigned n,
                                      uint64_t job) {
        struct result_index *x = *index;
        struct result_block *b;
        struct map_node *node;

        if (!x) {
                x = *index = new0(struct result_index, 1);
                if (!x)
                        return NULL;
                map_init(&x->blocks, compare);
                list_init(&x->with_list);
                list_init(&x->without_list);
        }
        make_room(x);
        node = map_find(&x->blocks, key);
        b = node ? CONTAINER_OF(node, struct result_block, by_key) : new0(struct result_block, 1);
        if (!b)
                return NULL;
        if (!node) {
                b->key = *key;
                b->min = RESULT_NO_JOB;
                list_append(&x->without_list, &b->by_use);
                (void) map_insert(&x->blocks, key, &b->by_key, /* ret_existing= */ NULL);
        }
        if (!b->jobs && (b->n < n || (job >= b->min && job <= b->max))) {
                b->jobs = new (uint64_t, RESULT_BLOCK);
                if (!b->jobs)
                        return NULL;
                b->n = 0;
                x->n_lists++;
        }
        block_touch(x, b);
        return b;
}

void result_block_add(struct result_block *b, uint64_t job) {
        assert(b->jobs && b->n < RESULT_BLOCK);

        b->jobs[b->n++] = job;
        b->min = MIN(b->min, job);
        if (job != RESULT_NO_JOB)
                b->max = MAX(b->max, job);
}

struct result_index *result_index_free(struct result_index *x) {
        if (!x)
                return NULL;
        MAP_FOREACH(&x->blocks, n)
                block_free(x, CONTAINER_OF(n, struct result_block, by_key));
        return mem_free(x);
}
