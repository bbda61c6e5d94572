/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * How a background activity lists its pending work for report/activities.c.
 *
 * The work consists of items. Each has an id, and a position that grows while the item makes progress. A total would
 * hide an item that is stuck among others that move, and a clock for each item would need memory without a limit.
 * Therefore one item is watched until it moves or ends, and then the item with the next id is watched. A stuck item
 * gets its turn, and then stays the watched one.
 *
 *  I1  A position that falls and rises again is no progress, so a loop of failed attempts counts as stuck.
 */

#include "base/macro.h"
#include "base/time.h"

struct work_item {
        uint64_t id; /* 0: none */
        uint64_t position;
};

struct pending_work {
        struct work_item watched; /* set by the caller */
        bool is_unmoved;          /* the watched item is still there, and has made no progress */
        struct work_item lowest, next; /* by id: of all items, and of those after the watched one */
        uint64_t amount;               /* in the activity's own unit */

        /* An activity may set these instead of adding items. */
        usec_t stalled_usec; /* it has measured the time without progress itself */
        uint64_t n_failures; /* since the start; an activity that keeps failing has work to do */
};

/* Adds an item to @w. @key and @subkey together identify it. They are hashed into its id, because
 * new items with rising keys would otherwise always be watched next, and a stuck one never. */
static inline void pending_work_add(
        struct pending_work *w, uint64_t amount, uint64_t key, uint64_t subkey, uint64_t position) {
        const uint64_t factor = UINT64_C(0x9e3779b97f4a7c15);
        const struct work_item item = { ((key * factor + subkey) * factor) >> 1 | UINT64_C(1) << 63,
                                        position };

        w->amount += amount;
        w->is_unmoved |= item.id == w->watched.id && position <= w->watched.position; /* I1 */
        if (w->lowest.id == 0 || item.id < w->lowest.id)
                w->lowest = item;
        if (item.id > w->watched.id && (w->next.id == 0 || item.id < w->next.id))
                w->next = item;
}
