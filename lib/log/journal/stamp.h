/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * In the stamped format, every sector of the ring ends with a stamp, which names its record and has a
 * checksum of the sector. A sector that an interrupted write did not reach keeps a valid older stamp,
 * and a corrupt sector has none. The last sector of a record is the parity of the others.
 */

#include "log/journal/record.h"

struct journal_stamp {
        uint64_t sequence; /* of the record */
        uint32_t space;    /* that the record takes in the ring; 0 if the sector was never used */
};

/* The space that a record of length @n takes in the ring, in either format. */
size_t journal_record_space(const struct journal_header *h, size_t n);
/* The greatest length of a stamped record that fits into @space. */
size_t journal_stamped_capacity(size_t space);
/* Spreads the @n bytes of @record over the sectors at @p. */
void journal_stamp(const struct journal_header *h,
                   uint64_t sequence,
                   const uint8_t *record,
                   size_t n,
                   uint8_t *p);
/* Fills the @n bytes at @p with unused sectors, for the position @pos in the file. */
void journal_stamp_unused(const struct journal_header *h, size_t pos, uint8_t *p, size_t n);

/* In the functions below, @file has all journal_file_bytes() of the journal. */

/* Returns whether the sector at @pos is intact. */
bool journal_stamp_decode(const struct journal_header *h,
                          const uint8_t *file,
                          size_t pos,
                          struct journal_stamp *ret);
/* Gathers the record of @stamp at @record, which has room for stamp->space bytes. It rebuilds one sector
 * if necessary. Returns whether the record is intact. */
bool journal_unstamp(const struct journal_header *h,
                     const uint8_t *file,
                     const struct journal_stamp *stamp,
                     uint8_t *record);
