/* SPDX-License-Identifier: Apache-2.0 */

#include "log/journal/ring.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "base/crc32c.h"
#include "log/journal/stamp.h"

#define CORRUPT_BYTE 0xff
/* An interrupted write can zero the sectors that it was to change, but hardly this many in a row. */
#define TORN_ZEROES_MAX ((size_t) 64 << 10)
#define CRC32C_POLYNOMIAL UINT32_C(0x82f63b78)

#define CUT_SHORT "is cut short"
#define CORRUPT_END "has a corrupt newest record"

void journal_ring_done(struct journal_ring *ring) {
        mem_free(ring->data);
}

int journal_read_blocks(struct io_file *file, uint8_t *p, size_t n, uint64_t pos) {
        ssize_t k = io_pread(file, p, n, pos, /* flags= */ 0);

        if (k != -EIO)
                return k < 0 ? (int) k : 0;

        for (size_t i = 0; i < n; i += JOURNAL_BLOCK_BYTES) {
                const size_t n_block = MIN(n - i, JOURNAL_BLOCK_BYTES);

                k = io_pread(file, p + i, n_block, pos + i, /* flags= */ 0);
                if (k == -EIO)
                        memset(p + i, CORRUPT_BYTE, n_block);
                else if (k < 0)
                        return (int) k;
        }
        return 0;
}

const uint8_t *journal_ring_next(const struct journal_ring *ring,
                                 const uint8_t *previous,
                                 struct journal_record *ret) {
        size_t pos = previous ? (size_t) (previous - ring->data) + JOURNAL_BLOCK_BYTES
                              : JOURNAL_RING_POS;

        for (; pos < ring->n; pos += JOURNAL_BLOCK_BYTES)
                if (journal_record_decode(ring->data + pos, ring->n - pos, ring->header.salt, ret))
                        return ring->data + pos;
        return NULL;
}

/* Sets ring->newest, and returns the sequence of the record that would follow it. */
static uint64_t find_newest(struct journal_ring *ring) {
        struct journal_record record;

        for (const uint8_t *p = NULL; (p = journal_ring_next(ring, p, &record));)
                if (record.sequence >= ring->newest.sequence || BUG(JOURNAL_OLD_LAP)) {
                        ring->newest = record;
                        ring->newest_data = p;
                }
        if (!ring->newest_data)
                return 0;
        return ring->newest.sequence +
               journal_record_space(&ring->header, journal_record_length(&ring->newest));
}

static int fail(struct journal_ring *ring, const char *damage) {
        ring->damage = damage;
        return -EBADMSG;
}

/* ---- The stamped format ---- */

/* Fills ring->data, which is zero, with the records that @file has intact or can rebuild. */
static void unstamp_records(struct journal_ring *ring, const uint8_t *file) {
        const struct journal_header *h = &ring->header;
        struct journal_stamp stamp;
        size_t done_pos = 0;

        for (size_t at = JOURNAL_RING_POS; at < ring->n; at += LOG_SECTOR_BYTES) {
                size_t pos;

                if (!journal_stamp_decode(h, file, at, &stamp)) {
                        if (!ring->damage && !bytes_are_zero(file + at, LOG_SECTOR_BYTES))
                                ring->damage = "has a corrupt sector";
                        continue;
                }
                pos = journal_record_pos(h, stamp.sequence);
                if (stamp.space == 0 || pos <= done_pos || at - pos >= JOURNAL_BLOCK_BYTES)
                        continue;
                done_pos = pos;
                (void) journal_unstamp(h, file, &stamp, ring->data + pos);
        }
}

/* Checks that the record @next was never written completely, and so was never acknowledged. */
static int check_stamped_end(struct journal_ring *ring, const uint8_t *file, uint64_t next) {
        const struct journal_header *h = &ring->header;
        const size_t pos = journal_record_pos(h, next);
        size_t space = JOURNAL_BLOCK_BYTES;
        struct journal_stamp stamp;

        for (size_t at = JOURNAL_RING_POS; at < ring->n; at += LOG_SECTOR_BYTES) {
                if (!journal_stamp_decode(h, file, at, &stamp) || stamp.space == 0)
                        continue;
                if (stamp.sequence > next)
                        return fail(ring, CORRUPT_END);
                if (stamp.sequence == next)
                        space = stamp.space;
        }
        if (bytes_are_zero(file + pos,
                           MIN(TORN_ZEROES_MAX, journal_record_bytes_max(h) + JOURNAL_BLOCK_BYTES)))
                return fail(ring, "is partly zeroed");

        for (size_t at = pos; at < pos + space; at += LOG_SECTOR_BYTES)
                if (journal_stamp_decode(h, file, at, &stamp)
                            ? stamp.sequence != next
                            : bytes_are_zero(file + at, LOG_SECTOR_BYTES))
                        return 0;
        return fail(ring, CORRUPT_END);
}

static int read_stamped(struct journal_ring *ring) {
        _cleanup_(mem_freep) uint8_t *file = ring->data;

        ring->data = mem_alloc0(ring->n);
        if (!ring->data)
                return -ENOMEM;
        unstamp_records(ring, file);
        return check_stamped_end(ring, file, find_newest(ring));
}

/* ---- The plain format ---- */

/* The length that the header at @p claims, up to @n. */
static size_t claimed_length(const uint8_t *p, size_t n) {
        const uint64_t length =
                le32_load(p + 16) + (uint64_t) le32_load(p + 20) * JOURNAL_ROW_BYTES;

        return (size_t) MIN(MAX(length, (uint64_t) JOURNAL_RECORD_HEADER_BYTES), (uint64_t) n);
}

/* Flips a bit permanently if that makes the record intact. The checksums of its groups rule out a torn
 * record whose own checksum matches by chance. */
static bool try_flip(uint8_t *p, size_t n, uint32_t salt, size_t bit) {
        struct journal_record record;
        struct journal_row row;
        bool is_intact;

        p[bit / 8] ^= (uint8_t) (1u << bit % 8);
        is_intact = journal_record_decode(p, n, salt, &record);
        for (size_t i = 0; is_intact && i < record.n_rows; i++)
                is_intact = journal_row_decode(&record, p, i, &row) &&
                            (row.data_pos == 0 ||
                             crc32c(0, p + row.data_pos, row.group_bytes) == row.group_checksum);
        if (!is_intact)
                p[bit / 8] ^= (uint8_t) (1u << bit % 8);
        return is_intact;
}

/* Corrects one flipped bit. Each position of it changes the checksum in a different way. */
static bool correct_bit(uint8_t *p, size_t n, uint32_t salt) {
        const size_t length = claimed_length(p, n);
        const uint32_t error = le32_load(p) ^ crc32c(salt, p + 4, length - 4);
        uint32_t effect = 1;

        for (size_t bit = length * 8; bit-- > 0;) {
                effect = effect >> 1 ^ (effect & 1 ? CRC32C_POLYNOMIAL : 0);
                if ((effect == error || bit / 8 < JOURNAL_RECORD_HEADER_BYTES) &&
                    try_flip(p, n, salt, bit))
                        return true;
        }
        return false;
}

/* One flipped bit does not make a record of an unused sector. */
static bool is_unused(const uint8_t *sector) {
        unsigned n = 0;

        for (size_t i = 0; i < LOG_SECTOR_BYTES; i++)
                n += sector[i] != 0;
        return n <= 1;
}

/* Without stamps, a record is known to be complete only if it has one sector, or if it replaced zeroes. */
static int read_plain(struct journal_ring *ring) {
        const struct journal_header *h = &ring->header;
        const uint64_t next = find_newest(ring);
        struct journal_record record;
        size_t n, length;
        uint8_t *p;

        if (!journal_ring_bytes_are_valid(h->ring_bytes) || journal_file_bytes(h) != ring->n ||
            (ring->newest_data &&
             ring->newest_data != ring->data + journal_record_pos(h, ring->newest.sequence)))
                return fail(ring, CUT_SHORT);

        p = ring->data + journal_record_pos(h, next);
        n = journal_record_bytes_max(h);
        if (is_unused(p) || journal_record_decode(p, n, h->salt, &record))
                return 0;
        if (!BUG(JOURNAL_NO_REPAIR) && correct_bit(p, n, h->salt)) {
                ring->damage = "has a flipped bit";
                (void) find_newest(ring);
                return 0;
        }

        length = ALIGN_TO(claimed_length(p, n), (size_t) LOG_SECTOR_BYTES);
        if (next < h->ring_bytes ? le64_load(p + 8) != next || count_zero_sectors(p, length) == 0
                                 : le64_load(p + 8) == next && length == LOG_SECTOR_BYTES)
                return fail(ring, CORRUPT_END);
        return 0;
}

/* ---- The file ---- */

static int read_header(struct io_file *file, uint16_t mark, struct journal_ring *ring) {
        uint8_t p[JOURNAL_RING_POS] = {};
        int r;

        r = journal_read_blocks(file, p, sizeof(p), 0);
        if (r < 0)
                return r;
        ring->checksum = crc32c(0, p, sizeof(p));
        if (memcmp(p, p + JOURNAL_BLOCK_BYTES, JOURNAL_BLOCK_BYTES) != 0)
                ring->damage = "has a corrupt copy of its header";

        r = journal_header_decode(p, &ring->header);
        if (r == -EBADMSG)
                r = journal_header_decode(p + JOURNAL_BLOCK_BYTES, &ring->header);
        if (r == -EBADMSG)
                return fail(ring, "has no valid header");
        if (r >= 0 && mark > 0 && mark != journal_mark(&ring->header) && !BUG(JOURNAL_ANY_MARK))
                return fail(ring, "is from another time or another node");
        return r;
}

int journal_ring_read(
        struct io *io, const char *dir, uint16_t mark, unsigned flags, struct journal_ring *ring) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" JOURNAL_FILE_NAME, dir);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct journal_header *h = &ring->header;
        uint64_t size;
        int r;

        r = path ? io_open(io, path, flags, &file) : -ENOMEM;
        if (r >= 0 && flags & IO_OPEN_WRITE)
                r = io_fdatasync(file); /* N1: a killed process may have left a record unsynced */
        if (r >= 0)
                r = io_file_size(file, &size);
        if (r >= 0)
                r = read_header(file, mark, ring);
        if (r < 0)
                return r;

        if (h->format == JOURNAL_FORMAT_PLAIN) {
                if (size < JOURNAL_RING_POS || size > 2 * JOURNAL_BYTES_MAX)
                        return fail(ring, "has the wrong size");
                h->ring_bytes = (uint32_t) (size - JOURNAL_RING_POS) / (JOURNAL_RECORD_PART + 1) *
                                JOURNAL_RECORD_PART;
        }
        ring->n = h->format == JOURNAL_FORMAT_PLAIN ? (size_t) size : journal_file_bytes(h);
        ring->data = mem_alloc(ring->n);
        if (!ring->data)
                return -ENOMEM;
        memset(ring->data, CORRUPT_BYTE, ring->n); /* for what a shortened file lacks */
        r = journal_read_blocks(file, ring->data, ring->n, 0);
        if (r < 0)
                return r;
        ring->checksum = crc32c(0, ring->data, ring->n);

        r = h->format == JOURNAL_FORMAT_PLAIN ? read_plain(ring) : read_stamped(ring);
        if (size < ring->n)
                ring->damage = CUT_SHORT;
        return r == -EBADMSG && BUG(JOURNAL_ALL_TORN) ? 0 : r;
}
