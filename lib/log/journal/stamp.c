/* SPDX-License-Identifier: Apache-2.0 */

#include "log/journal/stamp.h"

#include "base/bug.h"
#include "base/crc32c.h"

#define SECTOR_BYTES ((size_t) LOG_SECTOR_BYTES)
#define STAMP_BYTES 16u
#define DATA_BYTES (SECTOR_BYTES - STAMP_BYTES)

size_t journal_record_space(const struct journal_header *h, size_t n) {
        if (h->format == JOURNAL_FORMAT_STAMPED)
                n = ((n + DATA_BYTES - 1) / DATA_BYTES + 1) * SECTOR_BYTES;
        return ALIGN_TO(n, JOURNAL_BLOCK_BYTES);
}

size_t journal_stamped_capacity(size_t space) {
        return (space / SECTOR_BYTES - 1) * DATA_BYTES;
}

/* The position is part of the seed, so a sector that was written to the wrong place is corrupt. */
static uint32_t checksum(const struct journal_header *h, size_t pos, const uint8_t *sector) {
        return crc32c(h->salt ^ (uint32_t) pos, sector, SECTOR_BYTES - 4);
}

static void stamp_sectors(const struct journal_header *h,
                          const struct journal_stamp *stamp,
                          size_t pos,
                          uint8_t *p,
                          size_t n) {
        for (size_t at = 0; at < n; at += SECTOR_BYTES) {
                le64_store(p + at + DATA_BYTES, stamp->sequence);
                le32_store(p + at + DATA_BYTES + 8, stamp->space);
                le32_store(p + at + DATA_BYTES + 12, checksum(h, pos + at, p + at));
        }
}

static void add_parity(uint8_t *parity, const uint8_t *sector) {
        for (size_t i = 0; i < DATA_BYTES; i += 8)
                le64_store(parity + i, le64_load(parity + i) ^ le64_load(sector + i));
}

void journal_stamp(const struct journal_header *h,
                   uint64_t sequence,
                   const uint8_t *record,
                   size_t n,
                   uint8_t *p) {
        const struct journal_stamp stamp = { sequence, (uint32_t) journal_record_space(h, n) };

        assert(stamp.space <= journal_record_bytes_max(h));

        memset(p, 0, stamp.space);
        for (size_t from = 0, to = 0; from < n; from += DATA_BYTES, to += SECTOR_BYTES) {
                memcpy(p + to, record + from, MIN(DATA_BYTES, n - from));
                add_parity(p + stamp.space - SECTOR_BYTES, p + to);
        }
        stamp_sectors(h, &stamp, journal_record_pos(h, sequence), p, stamp.space);
}

void journal_stamp_unused(const struct journal_header *h, size_t pos, uint8_t *p, size_t n) {
        memset(p, 0, n);
        stamp_sectors(h, &(struct journal_stamp){ .sequence = UINT64_MAX }, pos, p, n);
}

bool journal_stamp_decode(const struct journal_header *h,
                          const uint8_t *file,
                          size_t pos,
                          struct journal_stamp *ret) {
        const uint8_t *p = file + pos + DATA_BYTES;

        *ret = (struct journal_stamp){ le64_load(p), le32_load(p + 8) };
        if (ret->space == 0 ? ret->sequence != UINT64_MAX
                            : ret->space > journal_record_bytes_max(h) ||
                                      (ret->sequence | ret->space) % JOURNAL_BLOCK_BYTES != 0)
                return false;
        return le32_load(p + 12) == checksum(h, pos, file + pos);
}

static bool
is_record(const struct journal_header *h, const struct journal_stamp *stamp, const uint8_t *p) {
        struct journal_record record;

        return journal_record_decode(p, journal_stamped_capacity(stamp->space), h->salt, &record) &&
               record.sequence == stamp->sequence;
}

bool journal_unstamp(const struct journal_header *h,
                     const uint8_t *file,
                     const struct journal_stamp *stamp,
                     uint8_t *record) {
        const size_t pos = journal_record_pos(h, stamp->sequence), n = stamp->space / SECTOR_BYTES;
        uint8_t parity[DATA_BYTES] = {};
        struct journal_stamp other;

        for (size_t i = 0; i < n; i++)
                memcpy(record + i * DATA_BYTES, file + pos + i * SECTOR_BYTES, DATA_BYTES);
        if (is_record(h, stamp, record))
                return true;

        /* The parity of all sectors is the error in the one that is wrong. */
        for (size_t i = 0; i < n; i++)
                add_parity(parity, record + i * DATA_BYTES);
        for (size_t i = 0; i < n && !BUG(JOURNAL_NO_REPAIR); i++)
                if (!journal_stamp_decode(h, file, pos + i * SECTOR_BYTES, &other) ||
                    other.sequence != stamp->sequence) {
                        add_parity(record + i * DATA_BYTES, parity);
                        return is_record(h, stamp, record);
                }
        return false;
}
