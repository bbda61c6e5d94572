/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Creates, writes and removes the file of the commit journal. All of these functions block. */

#include "log/datadir.h"

struct journal_file {
        struct io *io;
        struct datadir *dir;
        uint64_t ring_bytes;
        /* A record never wraps, so the file extends this far past the end of the ring. */
        size_t record_bytes_max;
        uint64_t reserve_bytes;
        uint32_t salt;
        bool is_cached;

        /* Set by journal_file_create(). */
        struct io_file *file;
        uint8_t *memory;
        uint8_t *record; /* in memory, aligned for direct I/O */
};

/* If space or memory is short, this returns 0 and leaves f->file NULL. */
int journal_file_create(struct journal_file *f);
/* Writes and syncs the first @n bytes of f->record. */
int journal_file_write(const struct journal_file *f, uint64_t sequence, size_t n);
void journal_file_done(struct journal_file *f);
int journal_file_remove(struct io *io, struct datadir *dir);
