/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Creates, writes and removes the file of the commit journal. All of these functions block. */

#include "log/datadir.h"
#include "log/journal/record.h"

struct journal_file {
        struct io *io;
        struct datadir *dir;
        struct journal_header header;
        uint64_t reserve_bytes;
        bool is_cached;

        /* Set by journal_file_create(). */
        struct io_file *file;
        uint8_t *memory;
        uint8_t *record;  /* in memory, aligned for direct I/O */
        uint8_t *stamped; /* likewise */
        size_t capacity;  /* the greatest length of a record */
};

/* If space or memory is short, this returns 0 and leaves f->file NULL. */
[[nodiscard]] int journal_file_create(struct journal_file *f);
/* Writes and syncs f->record, whose length is @n. */
[[nodiscard]] int journal_file_write(const struct journal_file *f, uint64_t sequence, size_t n);
void journal_file_done(struct journal_file *f);
[[nodiscard]] int journal_file_remove(struct io *io, struct datadir *dir);
