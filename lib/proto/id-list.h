/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The items of ProduceKey.ids. */

#include "base/bytes.h"

#define LISTED_ID_BYTES_MIN 11u

/* The part of an id's fingerprint that is the number of its message's partition. */
#define ID_PARTITION_BITS UINT64_C(0xffffff)

/* A fingerprint is the FNV-1a hash of the fields of messages. */
#define FINGERPRINT_START UINT64_C(0xcbf29ce484222325)

static inline uint64_t fingerprint_bytes(uint64_t h, const void *p, size_t n) {
        for (size_t i = 0; i < n; i++)
                h = (h ^ ((const uint8_t *) p)[i]) * UINT64_C(0x100000001b3);
        return h;
}

static inline uint64_t fingerprint_number(uint64_t h, uint64_t v) {
        const le64_t bytes = le64_of(v);

        return fingerprint_bytes(h, &bytes, sizeof(bytes));
}

/* NULL differs from empty. */
static inline uint64_t fingerprint_field(uint64_t h, const void *p, size_t n) {
        return p ? fingerprint_bytes(fingerprint_number(h, n), p, n)
                 : fingerprint_number(h, UINT64_MAX);
}

struct listed_id {
        uint64_t fingerprint;
        uint8_t has_message, length;
        const void *text;
};

static inline void listed_id_write(struct byte_writer *w, const struct listed_id *id) {
        byte_writer_le64(w, id->fingerprint);
        byte_writer_u8(w, id->has_message);
        byte_writer_u8(w, id->length);
        byte_writer_bytes(w, id->text, id->length);
}

/* Returns false if the item is malformed. */
static inline bool listed_id_read(struct byte_reader *b, struct listed_id *ret) {
        ret->fingerprint = byte_reader_le64(b);
        ret->has_message = byte_reader_u8(b);
        ret->length = byte_reader_u8(b);
        ret->text = byte_reader_take(b, ret->length);
        return !b->failed && ret->length > 0 && ret->has_message <= 1;
}
