/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Copies many batches of a segment or a pack to their own places in memory, in one pass over the file. Private to lib/log.
 */

#include "io/io.h"
#include "log/segments/buffers.h"

/* Reading across a gap of this size costs about as much as another system call. */
#define GATHER_GAP_BYTES ((size_t) 8192)

struct gather_piece {
        uint32_t pos, n_bytes;
        uint8_t *to;
};

struct gather {
        struct io_file *file;
        unsigned read_flags;
        struct log_buffer_view *recent; /* consulted before the file; may be NULL */
        uint64_t segment;               /* its first index, for @recent */
        size_t gap_bytes;               /* the widest gap that is read */
        /* May be NULL. It is called for each piece while that is in the processor's cache. */
        void (*on_loaded)(const struct gather_piece *piece);

        struct gather_piece *pieces; /* borrows; sorted by gather_sort() */
        size_t n_pieces, n_loaded;
        uint64_t n_bytes_read;
};

/* Sorts by position. Return: 0; -ENOMEM. */
int gather_sort(struct gather_piece *pieces, size_t n);
/* Loads the next pieces, until it has read about @max_bytes. It stops at unreadable bytes, because a disk may take
 * seconds for each failure. Return: 0; -EAGAIN; -EIO; -ENOMEM. */
int gather_load(struct gather *g, uint64_t max_bytes);
