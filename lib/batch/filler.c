/* SPDX-License-Identifier: Apache-2.0 */
#include "batch/filler.h"

#include "base/crc32c.h"

/* The last byte of the key of a control record: 0 for an abort, 1 for a commit. */
#define MARKER_TYPE_AT (BATCH_HEADER_BYTES + 8u)

void filler_make(uint8_t p[static BATCH_HEADER_BYTES], uint64_t n) {
        struct batch_header *h = (struct batch_header *) p;

        assert(n > 0 && n <= FILLER_MESSAGES_MAX);

        *h = (struct batch_header){
                .length = be32_of(BATCH_HEADER_BYTES - BATCH_LENGTH_FROM),
                .magic = BATCH_MAGIC,
                .last_offset_delta = be32_of((uint32_t) (n - 1)),
                .base_timestamp_ms = be64_of(UINT64_MAX),
                .max_timestamp_ms = be64_of(UINT64_MAX),
                .producer_id = be64_of(UINT64_MAX),
                .producer_epoch = be16_of(UINT16_MAX),
                .base_sequence = be32_of(UINT32_MAX),
        };
        h->crc =
                be32_of(crc32c(0, p + BATCH_CHECKED_FROM, BATCH_HEADER_BYTES - BATCH_CHECKED_FROM));
}

static void make_with_record(uint8_t *p, int64_t base_offset, uint64_t n, bool is_control) {
        /* The key and the value are those of a commit marker. */
        static const uint8_t record[FILLER_RECORD_BYTES - BATCH_HEADER_BYTES] = {
                16 << 1, 0, 0, 0, 4 << 1, 0, 0, 0, 1, 6 << 1,
        };
        struct batch_header *h = (struct batch_header *) p;

        filler_make(p, n);
        memcpy(p + BATCH_HEADER_BYTES, record, sizeof(record));
        h->base_offset = be64_of((uint64_t) base_offset);
        h->length = be32_of(FILLER_RECORD_BYTES - BATCH_LENGTH_FROM);
        h->n_records = be32_of(1);
        if (is_control) {
                h->attributes = be16_of(BATCH_TRANSACTIONAL | BATCH_CONTROL);
                h->producer_id = be64_of(0);
                h->producer_epoch = be16_of(0);
        }
        h->crc = be32_of(
                crc32c(0, p + BATCH_CHECKED_FROM, FILLER_RECORD_BYTES - BATCH_CHECKED_FROM));
}

void filler_make_marker(uint8_t p[static FILLER_RECORD_BYTES], int64_t offset) {
        make_with_record(p, offset, 1, /* is_control= */ true);
}

void marker_make(uint8_t p[static FILLER_RECORD_BYTES],
                 int64_t producer_id,
                 int16_t epoch,
                 bool is_commit,
                 int64_t time_ms) {
        struct batch_header *h = (struct batch_header *) p;

        filler_make_marker(p, 0);
        h->base_timestamp_ms = h->max_timestamp_ms = be64_of((uint64_t) time_ms);
        h->producer_id = be64_of((uint64_t) producer_id);
        h->producer_epoch = be16_of((uint16_t) epoch);
        p[MARKER_TYPE_AT] = is_commit;
        h->crc = be32_of(
                crc32c(0, p + BATCH_CHECKED_FROM, FILLER_RECORD_BYTES - BATCH_CHECKED_FROM));
}

bool marker_is_commit(const uint8_t *p, size_t n) {
        return n > MARKER_TYPE_AT && p[MARKER_TYPE_AT] == 1;
}

void filler_make_skipped(uint8_t p[static FILLER_RECORD_BYTES], int64_t first, int64_t last) {
        make_with_record(p,
                         first - 1,
                         MIN((uint64_t) (last - first) + 2, FILLER_MESSAGES_MAX),
                         /* is_control= */ false);
}
