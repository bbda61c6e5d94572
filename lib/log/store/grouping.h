/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A file is rewritten as a whole, so a deletion in one topic costs as much as all topics in the same file. A grouping
 * limits that cost by dividing partitions among several packs, or among several objects of the bucket. It is only a
 * hint: nothing but the cost of later rewrites depends on it.
 *
 * A topic is small if it has less than a 64th of the bytes, and large if it has at least an eighth.
 *
 *  I1  The partitions of a topic are in one group. Small topics of one kind are gathered until they are no longer
 *      small together, and then count as one topic.
 *  I2  Topics of different kinds are in different groups, and a large topic shares its group only with other large
 *      ones. Six groups are always enough for that.
 *  I3  The remaining groups are used to keep few topics in each, and to separate different lifetimes. Except for small
 *      topics, the result does not depend on the exact sizes, so a steady load gives the same groups each time.
 */

#include "log/store/pack.h"

enum grouping_kind {
        GROUPING_STREAM,
        GROUPING_QUEUE, /* or a companion of one */
        GROUPING_COMPACTED,
        _GROUPING_KIND_MAX,
};

struct grouping_item {
        uint64_t partition_id, n_bytes;
        /* Set by grouping_hints.describe(). */
        uint64_t topic;    /* any number that only the partitions of one topic share */
        uint64_t lifetime; /* equal for topics whose messages are deleted at the same age */
        enum grouping_kind kind;
        unsigned group;
};

struct grouping_hints {
        uint64_t segment_bytes;
        /* Runs on the event loop. */
        void (*describe)(void *userdata, struct grouping_item *item);
        void *userdata;
};

/* Zero-initialized is empty. */
struct grouping {
        struct grouping_item *items;
        size_t n_items, n_allocated;
        unsigned n_groups;
};

struct grouping_limits {
        uint64_t all_bytes; /* of the stretch, if the items are only a part of it; otherwise 0 */
        unsigned n_wanted;  /* exceeded only if I2 needs more groups */
        unsigned n_max;     /* never exceeded; at most PACK_SLOTS */
};

#define GROUPING_WIDE ((struct grouping_limits){ .n_wanted = PACK_SLOTS, .n_max = PACK_SLOTS })

void grouping_done(struct grouping *g);
/* The order does not matter, and a partition may be added several times. Return: 0; -ENOMEM. */
int grouping_add(struct grouping *g, uint64_t partition_id, uint64_t n_bytes);
/* Sets n_groups, which is at least 1. Return: 0; -ENOMEM. */
int grouping_plan(struct grouping *g,
                  const struct grouping_hints *hints,
                  struct grouping_limits limits);
/* Returns the partition's group in the plan; 0 if it was not added. */
unsigned grouping_find(const struct grouping *g, uint64_t partition_id);
