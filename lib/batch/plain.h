/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A fast path for records of the usual form: short varints, consecutive offsets, a value and no headers. It is
 * several times faster than batch_iterator_next(), and returns the same records. It stops at any other
 * record, valid or not; batch_iterator_next() then continues from there.
 *
 * Use it on a local copy of the iterator, which the compiler can keep in registers.
 */

#include "batch/batch.h"

/* Reads a varint of up to three bytes, without checking bounds or undoing the zigzag. Returns false
 * for a longer one. */
static inline bool short_varint(const uint8_t **p, size_t *ret) {
        const uint8_t *q = *p;
        size_t x = *q++;

        if (x >= 0x80) {
                x += ((size_t) *q++ << 7) - 0x80;
                if (__builtin_expect(x >= 0x4000, 0)) {
                        if (*q >= 0x80)
                                return false;
                        x += ((size_t) *q++ << 14) - 0x4000;
                }
        }
        *p = q;
        *ret = x;
        return true;
}

/* Whether batch_iterator_next_plain() may be called. The result stays true across such calls. */
static inline bool batch_iterator_may_be_plain(const struct batch_iterator *it) {
        return !it->failed && !it->has_append_time && it->base_timestamp_ms >= INT64_MIN / 2 &&
               it->base_timestamp_ms <= INT64_MAX / 2 &&
               (int64_t) it->offset_delta + it->n_left <= it->last_offset_delta;
}

/* Returns false if no record of the usual form follows. @it is then unchanged, but @ret may not be. */
static inline __attribute__((always_inline)) bool
batch_iterator_next_plain(struct batch_iterator *it, struct record *ret) {
        /* The most bytes that are read before the key, and between key and value. */
        enum { FRONT_BYTES = 3 + 1 + 3 + 3 + 3, MIDDLE_BYTES = 3 };
        const uint8_t *p = it->p, *end;
        size_t length, x;

        if (it->n_left <= 0 || it->end - p < FRONT_BYTES + MIDDLE_BYTES)
                return false;
        __builtin_prefetch(p + MIN(it->end - p, 1024));

        if (!short_varint(&p, &length) || length & 1 || length / 2 > (size_t) (it->end - p))
                return false;
        end = p++ + length / 2;

        if (!short_varint(&p, &x))
                return false;
        ret->timestamp_ms = it->base_timestamp_ms + ((int64_t) (x >> 1) ^ -(int64_t) (x & 1));
        if (!short_varint(&p, &x) || x != 2 * (size_t) (it->offset_delta + 1))
                return false;

        if (*p == 1) {
                p++;
                ret->key = NULL;
                ret->key_size = 0;
        } else {
                if (!short_varint(&p, &x) || x & 1 || x / 2 > (size_t) (it->end - p) - MIDDLE_BYTES)
                        return false;
                ret->key = p;
                ret->key_size = x / 2;
                p += x / 2;
        }

        if (!short_varint(&p, &x) || x & 1 || end - p != (ptrdiff_t) (x / 2 + 1) || end[-1] != 0)
                return false;
        ret->value = p;
        ret->value_size = x / 2;
        ret->n_headers = 0;
        ret->headers = end;
        ret->headers_size = 0;

        it->p = end;
        it->n_left--;
        ret->offset = it->base_offset + ++it->offset_delta;
        return true;
}

/* Moves @it to the position of its copy. */
static inline void batch_iterator_move_to(struct batch_iterator *it,
                                          const struct batch_iterator *copy) {
        it->p = copy->p;
        it->offset_delta = copy->offset_delta;
        it->n_left = copy->n_left;
}
