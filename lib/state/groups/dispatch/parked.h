/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The parked messages of a group (state/groups/dispatch/group-keys.h): one set of offsets for each key and priority level that
 * has any. Consecutive messages of a key take constant memory, and others about two bits for each offset that they span.
 *
 *  I1  The sets are disjoint and not empty, and `all` is their union.
 */

#include "state/groups/dispatch/priorities.h"

struct parked_key {
        uint64_t hash;
        unsigned level;
};

struct parked_set {
        struct map_node by_key;
        struct parked_key key;
        struct offsets offsets;
};

struct parked {
        struct map sets;
        struct offsets all;
        uint64_t n_messages;
        uint64_t n_keyless;                 /* those of them with the hash 0 */
        uint64_t n_chunks[PRIORITY_LEVELS]; /* each takes about the memory of a queued message */
        uint64_t *shard_total;              /* the chunks are also counted here */
};

void parked_init(struct parked *p, uint64_t *shard_total);
void parked_done(struct parked *p);

/* These return NULL if there is no such set. The second searches all sets if the offset is parked. */
struct parked_set *parked_find(const struct parked *p, struct parked_key key);
struct parked_set *parked_find_offset(struct parked *p, uint64_t offset);

/* The following functions return 0 or -ENOMEM. */

/* None of the offsets may be parked already. */
int parked_add(struct parked *p, struct parked_key key, uint64_t first, uint64_t last);
/* Removes an offset that is in @set, and may free the set. */
int parked_take(struct parked *p, struct parked_set *set, uint64_t offset);
/* Removes a range from all sets. */
int parked_remove(struct parked *p, uint64_t first, uint64_t last);
