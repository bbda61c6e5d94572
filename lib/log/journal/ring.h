/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads the file of the commit journal, and decides whether its newest intact record is the last one that
 * was written completely. Only that record must be readable: it lists all runs, so the recovery of each
 * log notices what an earlier record has lost. drmq-log(5) has the rules.
 */

#include "log/journal/record.h"

struct journal_ring {
        struct journal_header header;
        uint8_t *data; /* the file, without stamps */
        size_t n;
        uint32_t checksum;
        const uint8_t *newest_data; /* NULL if there is no intact record */
        struct journal_record newest;
        const char *damage; /* completes the sentence "The file ..."; NULL if there is none */
};

/* Reads the journal that has @mark, or any journal if that is 0. Free @ring also after an error.
 * Returns -ENOENT if there is no file, -EPROTONOSUPPORT for a newer format, and -EBADMSG if records after
 * ring->newest may be lost. ring->damage can also be set on success. */
int journal_ring_read(
        struct io *io, const char *dir, uint16_t mark, unsigned flags, struct journal_ring *ring);
void journal_ring_done(struct journal_ring *ring);
/* Returns the next intact record in the file after @previous, or the first if that is NULL. */
const uint8_t *journal_ring_next(const struct journal_ring *ring,
                                 const uint8_t *previous,
                                 struct journal_record *ret);
/* Like io_pread(), but fills unreadable blocks with bytes that count as corrupt. Returns 0 on success. */
int journal_read_blocks(struct io_file *file, uint8_t *p, size_t n, uint64_t pos);
