/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reference-counted bytes and slices of them: how payload moves without being copied. Bytes that
 * more than one slice can see are not written any more.
 *
 * The count is not atomic: a buf belongs to one thread at a time. A job that fills one owns it
 * alone until its completion hands it back.
 *
 * I1: n_refs > 0 as long as the buf exists.
 * I2: a slice that is not empty lies inside its buf.
 */

#include <limits.h>

#include "base/alloc.h"
#include "base/macro.h"

struct buf {
        unsigned n_refs;
        size_t capacity; /* bytes of data[] */
        uint8_t data[] __attribute__((aligned(8)));
};

/* A part of a buf; shares it. An empty slice has .buf == NULL. */
struct slice {
        struct buf *buf;
        const uint8_t *data;
        size_t size; /* bytes */
};

/* Returns a new buf with one reference, of @capacity bytes (0 is allowed), contents uninitialised;
 * NULL: no memory. */
struct buf *buf_new(size_t capacity);
/* Shares: adds a reference, returns @b. */
static inline struct buf *buf_ref(struct buf *b) {
        assert(b);
        assert(b->n_refs > 0 && b->n_refs < UINT_MAX); /* I1 */

        b->n_refs++;
        return b;
}
/* Drops a reference, the last one frees; takes NULL, returns NULL. */
static inline struct buf *buf_unref(struct buf *b) {
        if (!b)
                return NULL;

        assert(b->n_refs > 0); /* I1 */

        if (--b->n_refs == 0)
                mem_free(b);
        return NULL;
}
DEFINE_CLEANUP(struct buf *, buf_unref)

/* A slice of @b that shares it; @size bytes at @data, which lie inside @b. Release with
 * slice_done(). */
static inline struct slice slice_of(struct buf *b, const uint8_t *data, size_t size) {
        assert(b);
        assert(data >= b->data && data <= b->data + b->capacity); /* I2 */
        assert(size <= (size_t) (b->data + b->capacity - data));  /* I2 */

        return (struct slice) { .buf = buf_ref(b), .data = data, .size = size };
}
/* The same slice once more, with a reference of its own. */
static inline struct slice slice_ref(struct slice s) {
        if (s.buf)
                buf_ref(s.buf);
        return s;
}
/* Drops the slice's reference; @s is empty then. */
static inline void slice_done(struct slice *s) {
        assert(s);

        buf_unref(s->buf);
        *s = (struct slice) { 0 };
}
