/* SPDX-License-Identifier: Apache-2.0 */

#include "base/buf.h"

struct buf *buf_new(size_t capacity) {
        struct buf *b;
        size_t n_bytes;

        if (__builtin_add_overflow(sizeof(struct buf), capacity, &n_bytes))
                return NULL;

        b = mem_alloc(n_bytes);
        if (!b)
                return NULL;

        b->n_refs = 1;
        b->capacity = capacity;
        return b;
}
