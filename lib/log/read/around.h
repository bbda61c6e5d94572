/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reading the large batches of one partition skips through a file. The kernel then loads it into pages of 4 KiB, each of
 * which it has to allocate, and to look up again in every later read. A reader that will also want the batches in between
 * therefore loads whole, aligned blocks, which can be huge pages (io/huge-pages.h).
 */

#include "io/huge-pages.h"

struct log_read;

/* Blocks are not loaded around smaller batches, because that would cost more than it saves. */
static constexpr size_t AROUND_BATCH_BYTES_MIN = HUGE_PAGE_BYTES / 4;

/* Lets the read load the blocks around its batches, if it runs in a job. Call it before that. */
void log_read_load_around(struct log_read *r);

/* Loads the blocks that hold @n bytes at @pos of a file that no longer changes. Blocks. */
static inline void file_load_around(struct io_file *file, uint64_t pos, size_t n) {
        const uint64_t from = pos - pos % HUGE_PAGE_BYTES;

        io_prefetch(file, from, (size_t) (ALIGN_TO(pos + n, HUGE_PAGE_BYTES) - from));
}
