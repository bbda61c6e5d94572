/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The format of the commit journal. drmq-log(5) specifies it. */

#include "log/segments/segment.h"

#define JOURNAL_FILE_NAME "journal"
#define JOURNAL_BLOCK_BYTES ((size_t) IO_SECTOR_BYTES_MAX)
/* The ring follows two copies of the file header. */
#define JOURNAL_RING_POS (2 * JOURNAL_BLOCK_BYTES)
#define JOURNAL_RECORD_HEADER_BYTES 24u
#define JOURNAL_ROW_BYTES ((size_t) 64)
#define JOURNAL_BYTES_MIN (UINT64_C(256) << 10)
#define JOURNAL_BYTES_DEFAULT (UINT64_C(8) << 20)
#define JOURNAL_BYTES_MAX (UINT64_C(64) << 20)
/* A record takes at most this fraction of the ring. */
#define JOURNAL_RECORD_PART 16u

enum journal_format {
        JOURNAL_FORMAT_NONE,
        JOURNAL_FORMAT_PLAIN,
        JOURNAL_FORMAT_STAMPED,
};

struct journal_header {
        enum journal_format format;
        uint32_t salt;
        uint32_t ring_bytes; /* the plain format does not store it */
};

/* A run is the part of a segment that was written through the journal since the segment's last sync.
 * A row describes one run and its last group write. */
struct journal_row {
        uint64_t shard;
        uint64_t first_index; /* of the segment */
        uint64_t last_index;
        uint64_t last_term;
        uint64_t commit_index;
        uint32_t salt; /* of the segment */
        uint32_t run_pos;
        uint32_t group_pos;
        uint32_t group_bytes; /* without padding */
        uint32_t group_checksum;
        uint32_t data_pos; /* of the group in this record; 0 if an earlier record has it */
};

struct journal_record {
        uint64_t sequence; /* the total size of all earlier records */
        uint32_t rows_pos;
        uint32_t n_rows;
};

static inline uint64_t journal_row_end(const struct journal_row *row) {
        return row->group_pos + group_padded_bytes(row->group_bytes);
}

static inline size_t journal_record_length(const struct journal_record *record) {
        return record->rows_pos + record->n_rows * JOURNAL_ROW_BYTES;
}

static inline size_t journal_record_bytes_max(const struct journal_header *h) {
        return h->ring_bytes / JOURNAL_RECORD_PART;
}

/* A record never wraps, so the file extends past the end of the ring. */
static inline size_t journal_file_bytes(const struct journal_header *h) {
        return JOURNAL_RING_POS + h->ring_bytes + journal_record_bytes_max(h);
}

static inline size_t journal_record_pos(const struct journal_header *h, uint64_t sequence) {
        assert(h->ring_bytes > 0);

        return JOURNAL_RING_POS + (size_t) (sequence % h->ring_bytes);
}

bool journal_ring_bytes_are_valid(uint64_t n);
/* The number by which the file "node" identifies this journal. */
uint16_t journal_mark(const struct journal_header *h);
void journal_header_encode(const struct journal_header *h, uint8_t *p);
/* Returns 0, -EBADMSG or -EPROTONOSUPPORT. */
int journal_header_decode(const uint8_t *p, struct journal_header *ret);
void journal_row_encode(const struct journal_row *row, uint8_t *p);
/* Decodes row @i of the record at @p. Returns false if the row is inconsistent. */
bool journal_row_decode(const struct journal_record *record,
                        const uint8_t *p,
                        size_t i,
                        struct journal_row *ret);
/* Completes the record at @p, whose groups and rows are in place. Zeroes follow it to the end of its block. */
void journal_record_encode(const struct journal_record *record, uint32_t salt, uint8_t *p);
/* Returns whether the @n bytes at @p begin with an intact record. */
bool journal_record_decode(const uint8_t *p, size_t n, uint32_t salt, struct journal_record *ret);
/* Fills @n bytes with empty groups that follow the run and record it as durable. */
void journal_padding_encode(const struct journal_row *row, uint8_t *p, size_t n);
