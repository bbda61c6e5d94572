/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A cache that says which job each result or dead letter belongs to. It is derived from those messages alone, so
 * results need no replicated state, and every copy of a topic keeps them.
 *
 * A block covers RESULT_BLOCK consecutive offsets. When the cache is full, the least recently used blocks first lose
 * their lists of jobs and keep their ranges, which rule out nearly all of them, because jobs finish roughly in order.
 */

#include "base/list.h"
#include "base/map.h"

#define RESULT_BLOCK 256u
#define RESULT_NO_JOB UINT64_MAX
/* Together about 64M. */
#define RESULT_LISTS_MAX 16384u
#define RESULT_BLOCKS_MAX 262144u

struct result_block {
        struct map_node by_key;
        struct result_block_key {
                uint64_t partition_id; /* that holds the messages */
                uint64_t topic_id; /* of the jobs, because queues can share a dead-letter topic */
                uint64_t first;    /* a multiple of RESULT_BLOCK */
        } key;
        struct list by_use;
        uint64_t min, max; /* of the jobs */
        unsigned n;        /* offsets that have been read */
        uint64_t *jobs;    /* for each of those; may be NULL */
};

struct result_index;

/* Returns the block, or NULL without memory. A missing block or index is created. The block is valid until the next
 * call. It has a list of jobs, unless it covers @n offsets and none of them can belong to @job. */
struct result_block *result_index_get(struct result_index **index,
                                      const struct result_block_key *key,
                                      unsigned n,
                                      uint64_t job);
void result_block_add(struct result_block *b, uint64_t job);
struct result_index *result_index_free(struct result_index *x);
