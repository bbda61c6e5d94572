/* SPDX-License-Identifier: Apache-2.0 */

#include "log/journal/record.h"

#include "base/crc32c.h"

#define HEADER_MAGIC UINT32_C(0x4e4a5244) /* "DRJN" */
#define RECORD_MAGIC UINT32_C(0x524a5244) /* "DRJR" */

bool journal_ring_bytes_are_valid(uint64_t n) {
        return n >= JOURNAL_BYTES_MIN && n <= JOURNAL_BYTES_MAX &&
               n % (JOURNAL_RECORD_PART * JOURNAL_BLOCK_BYTES) == 0;
}

uint16_t journal_mark(const struct journal_header *h) {
        return h->format == JOURNAL_FORMAT_PLAIN ? 1 : (uint16_t) (3 + h->salt % INT16_MAX * 2);
}

void journal_header_encode(const struct journal_header *h, uint8_t *p) {
        memset(p, 0, JOURNAL_BLOCK_BYTES);
        le32_store(p + 4, HEADER_MAGIC);
        le32_store(p + 8, h->format);
        le32_store(p + 12, h->salt);
        le32_store(p + 16, h->format == JOURNAL_FORMAT_PLAIN ? 0 : h->ring_bytes);
        le32_store(p, crc32c(0, p + 4, JOURNAL_BLOCK_BYTES - 4));
}

int journal_header_decode(const uint8_t *p, struct journal_header *ret) {
        const uint32_t format = le32_load(p + 8);

        if (le32_load(p + 4) != HEADER_MAGIC ||
            le32_load(p) != crc32c(0, p + 4, JOURNAL_BLOCK_BYTES - 4))
                return -EBADMSG;
        if (format > JOURNAL_FORMAT_STAMPED)
                return -EPROTONOSUPPORT;
        if (format != JOURNAL_FORMAT_PLAIN &&
            (format != JOURNAL_FORMAT_STAMPED || !journal_ring_bytes_are_valid(le32_load(p + 16))))
                return -EBADMSG;

        *ret = (struct journal_header){ format, le32_load(p + 12), le32_load(p + 16) };
        return 0;
}

void journal_row_encode(const struct journal_row *row, uint8_t *p) {
        le64_store(p, row->shard);
        le64_store(p + 8, row->first_index);
        le64_store(p + 16, row->last_index);
        le64_store(p + 24, row->last_term);
        le64_store(p + 32, row->commit_index);
        le32_store(p + 40, row->salt);
        le32_store(p + 44, row->run_pos);
        le32_store(p + 48, row->group_pos);
        le32_store(p + 52, row->group_bytes);
        le32_store(p + 56, row->group_checksum);
        le32_store(p + 60, row->data_pos);
}

bool journal_row_decode(const struct journal_record *record,
                        const uint8_t *p,
                        size_t i,
                        struct journal_row *ret) {
        p += record->rows_pos + i * JOURNAL_ROW_BYTES;
        *ret = (struct journal_row){
                .shard = le64_load(p),
                .first_index = le64_load(p + 8),
                .last_index = le64_load(p + 16),
                .last_term = le64_load(p + 24),
                .commit_index = le64_load(p + 32),
                .salt = le32_load(p + 40),
                .run_pos = le32_load(p + 44),
                .group_pos = le32_load(p + 48),
                .group_bytes = le32_load(p + 52),
                .group_checksum = le32_load(p + 56),
                .data_pos = le32_load(p + 60),
        };
        return ret->run_pos >= SEGMENT_HEADER_BYTES && ret->run_pos <= ret->group_pos &&
               (ret->run_pos | ret->group_pos) % LOG_SECTOR_BYTES == 0 &&
               ret->group_bytes >= GROUP_HEADER_BYTES && ret->commit_index <= ret->last_index &&
               ret->last_index < UINT64_MAX &&
               (ret->data_pos == 0 ||
                (uint64_t) ret->data_pos + ret->group_bytes <= record->rows_pos);
}

void journal_record_encode(const struct journal_record *record, uint32_t salt, uint8_t *p) {
        const size_t n = journal_record_length(record);
        const size_t n_padded = ALIGN_TO(n, JOURNAL_BLOCK_BYTES);

        le32_store(p + 4, RECORD_MAGIC);
        le64_store(p + 8, record->sequence);
        le32_store(p + 16, record->rows_pos);
        le32_store(p + 20, record->n_rows);
        le32_store(p, crc32c(salt, p + 4, n - 4));
        memset(p + n, 0, n_padded - n);
}

bool journal_record_decode(const uint8_t *p, size_t n, uint32_t salt, struct journal_record *ret) {
        uint64_t length;

        if (n < JOURNAL_RECORD_HEADER_BYTES || le32_load(p + 4) != RECORD_MAGIC)
                return false;

        *ret = (struct journal_record){
                .sequence = le64_load(p + 8),
                .rows_pos = le32_load(p + 16),
                .n_rows = le32_load(p + 20),
        };
        length = ret->rows_pos + (uint64_t) ret->n_rows * JOURNAL_ROW_BYTES;
        return ret->rows_pos >= JOURNAL_RECORD_HEADER_BYTES && length <= n &&
               le32_load(p) == crc32c(salt, p + 4, (size_t) length - 4);
}

void journal_padding_encode(const struct journal_row *row, uint8_t *p, size_t n) {
        const struct group_header next = {
                .first_index = row->last_index + 1,
                .durable_index = row->last_index,
                .durable_term = row->last_term,
                .commit_index = row->commit_index,
        };

        group_padding_encode(&next, row->last_term, row->salt, p, n);
}
