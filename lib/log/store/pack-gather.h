/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A gather serves a reader that wants the batches of a pack in another order than the file's: a former segment by
 * partition, or a sorted pack by entry. The reader lists the rows that it will need next. The gather loads their batches
 * in one pass over the file, instead of with one read each.
 *
 *  I1  It is only a cache. A batch that it lacks, or that fails verification, is read through the cursor, so only the
 *      cursor reports errors and corruption.
 *  I2  Its batches and its list take at most max_bytes together, rounded up to a huge page.
 */

#include "log/store/store-rules.h"

/* Zero-initialize it and set .max_bytes. If that is 0, all batches are read through the cursor. */
struct pack_gather {
        size_t max_bytes;
        /* The bytes read so far. Half of each batch is counted only when it is used, so that a rate limit also spreads
         * the work that follows a load. */
        uint64_t n_counted_bytes;

        struct gather_item *items; /* in the reader's order */
        struct gather_item *by_pos;
        size_t n_items, n_items_allocated, n_loaded, next_item;
        uint8_t *data; /* the batches, in the order of the file */
        struct io *io; /* that has mapped it */
        size_t data_bytes, loaded_bytes;
        bool is_full;
        uint32_t end_row; /* pack_gather_ahead() has listed the rows before this one */
};

/* Frees the memory, and starts an empty list. */
void pack_gather_reset(struct pack_gather *g);
/* Lists a row before the first load. Returns false if the list is full, which an empty one never is. */
bool pack_gather_add(struct pack_gather *g, const struct pack_row *row);
/* Loads a part of the listed batches from the cursor's pack. Blocks. Returns false if nothing was left to load. */
bool pack_gather_load(struct pack_gather *g, const struct pack_cursor *c);
/* Lists and loads for a cursor that visits all rows in order. Call it before pack_cursor_next(), until it returns false.
 * @rules: if not NULL, the batches that they delete are left out */
bool pack_gather_ahead(struct pack_gather *g,
                       const struct pack_cursor *c,
                       const struct store_rules *rules);
/* Like pack_cursor_batch(). The rows must come in the order of the list, but may skip some of it. */
int pack_gather_batch(struct pack_gather *g,
                      struct pack_cursor *c,
                      const struct pack_row *row,
                      const uint8_t **ret);
