/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An ordered map of small items of one size, for millions of them. The items are stored side by side in blocks, so they
 * cost no pointers. It is a B+ tree: the index of the blocks is itself such a map. Each item begins with its key.
 * Lookups update a hint, so even they must not run in two threads at once.
 *
 * A pointer to an item is valid until the next insertion or removal. The caller may lower the minor part of a key in
 * place, if no other item has or gets the same major part.
 */

#include "base/map.h"

struct packed_key {
        uint64_t major, minor;
};

struct packed_map {
        struct packed_block *first, *recent;
        struct packed_map *index; /* of all blocks but the first; may be NULL */
        size_t item_size, n_items, recent_index;
};

void packed_map_init(struct packed_map *m, size_t item_size);
void packed_map_done(struct packed_map *m);
/* Returns the first item whose key is not below @key, or NULL. */
void *packed_map_from(const struct packed_map *m, struct packed_key key);
/* Copies @item, in the place of any with the same key. Returns the copy, or NULL without memory. */
void *packed_map_insert(struct packed_map *m, const void *item);
/* The key must exist. */
void packed_map_remove(struct packed_map *m, struct packed_key key);
