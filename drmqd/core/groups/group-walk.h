/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Visits the lease groups and the committed offsets of a shard over several events, because there can be a million. */

#include "base/text/parse.h"
#include "state/state.h"

/* The work of one event, in units of about 100 ns. */
#define WALK_BUDGET 32768

/* A lease group or a committed offset, on one partition. It is valid until the next entry is applied. */
struct group_item {
        const char *name;
        uint64_t partition_id;
        int64_t used_ms;     /* for last_use_ms() */
        struct group *group; /* NULL for a committed offset */
        uint64_t offset;     /* the committed one */
        int64_t read_ms;     /* of struct position */
};

/* The next item. All zero is the start. */
struct group_cursor {
        bool is_at_offsets;
        uint64_t id; /* of a group, or else of a partition */
        char name[TOPIC_NAME_MAX + 1];
};

/* Visits the groups by id, and then the offsets by partition. @visit returns its cost, which is subtracted from
 * *@budget. Returns true at the end, and false if the budget is used up. */
bool group_walk(const struct state *s,
                struct group_cursor *cursor,
                int64_t *budget,
                unsigned (*visit)(const struct group_item *item, void *userdata),
                void *userdata);

/* The cost of counting the messages that an item has left. @p may be NULL. */
static inline unsigned group_item_cost(const struct group_item *item, const struct partition *p) {
        return (item->group ? 16 : 2) + (unsigned) (p ? p->policy.n_dead : 0);
}
