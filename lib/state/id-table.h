/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A hash table of equally sized items with 64-bit ids, for paths on which struct map is too slow. It owns its
 * items and reuses removed ones, so a steady flow allocates nothing. The order of iteration depends on the
 * table's history, and must not affect the replicated state.
 */

#include "base/macro.h"

/* The first member of an item. */
struct id_item {
        struct id_item *next;
        uint64_t id;
};

/* All zero is an empty table. */
struct id_table {
        struct id_item **buckets;
        unsigned n_bits; /* there are 2^n_bits buckets */
        size_t n_items;
        struct id_item *spares;
        size_t n_spares;
};

void id_table_done(struct id_table *t);
/* Returns the item, or NULL. */
void *id_table_find(const struct id_table *t, uint64_t id);
/* Adds an item of @size bytes, zeroed after its struct id_item. @id must be new. Returns NULL without memory. */
void *id_table_add(struct id_table *t, uint64_t id, size_t size);
void id_table_remove(struct id_table *t, struct id_item *item);
/* Returns the item after @item, or the first if @item is NULL. Returns NULL at the end. */
void *id_table_next(const struct id_table *t, const struct id_item *item);
