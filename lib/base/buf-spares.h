/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A few large buffers that are kept for reuse. By default, malloc() returns a freed buffer of a
 * megabyte to the kernel, and the next one costs a page fault for every page. A library cannot change
 * that setting for its process.
 *
 * A buffer may still be shared when it is added. It is reused only after its other references are gone.
 */

#include "base/buf.h"

#define BUF_SPARES_MAX 4u
#define BUF_SPARE_BYTES_MIN ((size_t) 128 << 10)
#define BUF_SPARE_BYTES_MAX ((size_t) 2 << 20)

/* A zeroed struct is empty. */
struct buf_spares {
        struct buf *bufs[BUF_SPARES_MAX];
        unsigned next;
};

/* Takes over a reference to @b, which may be NULL. A buffer of another size is released at once. */
void buf_spares_add(struct buf_spares *s, struct buf *b);
/* Like buf_new(), but the buffer may be up to twice as large. */
struct buf *buf_spares_take(struct buf_spares *s, size_t capacity);
void buf_spares_clear(struct buf_spares *s);
