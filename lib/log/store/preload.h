/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Preloading serves a reader that wants the batches of a pack in another order than the file's: a former segment by
 * partition, or a sorted pack by entry. The reader lists the rows that it will need next, and their batches are loaded
 * in one pass over the file (log/gather.h).
 *
 *  I1  It is only a cache. A batch that it lacks, or that fails verification, is read through the cursor, so only the
 *      cursor reports errors and corruption.
 *  I2  Its batches and its list take at most max_bytes together, rounded up to a huge page.
 */

#include "log/gather.h"
#include "log/store/store-rules.h"

/* Zero-initialize it and set .max_bytes. If that is 0, all batches are read through the cursor. */
struct preload {
        size_t max_bytes;
        /* The bytes read so far. Half of each batch is counted only when it is used, so that a rate limit also spreads
         * the work that follows a load. */
        uint64_t n_counted_bytes;

        struct preload_item *items; /* in the reader's order */
        size_t n_items, n_items_allocated, next_item;
        struct gather gather;
        uint8_t *data; /* the batches, in the same order */
        struct io *io; /* that has mapped it */
        size_t data_bytes, next_byte;
        bool is_full;
        uint32_t end_row; /* preload_ahead() has listed the rows before this one */
};

/* Frees the memory, and starts an empty list. */
void preload_reset(struct preload *p);
/* Lists a row before the first load. Returns false if the list is full, which an empty one never is. */
bool preload_add(struct preload *p, const struct pack_row *row);
/* Loads a part of the listed batches from the cursor's pack. Blocks. Returns false if nothing was left to load. */
bool preload_load(struct preload *p, const struct pack_cursor *c);
/* Lists and loads for a cursor that visits all rows in order. Call it before pack_cursor_next(), until it returns false.
 * @rules: if not NULL, the batches that they delete are left out */
bool preload_ahead(struct preload *p, const struct pack_cursor *c, const struct store_rules *rules);
/* Like pack_cursor_batch(). The rows must come in the order of the list, but may skip some of it. */
int preload_batch(struct preload *p,
                  struct pack_cursor *c,
                  const struct pack_row *row,
                  const uint8_t **ret);
