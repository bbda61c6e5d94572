/* SPDX-License-Identifier: Apache-2.0 */

#include "base/buf-spares.h"

void buf_spares_add(struct buf_spares *s, struct buf *b) {
        if (!b || b->capacity < BUF_SPARE_BYTES_MIN || b->capacity > BUF_SPARE_BYTES_MAX) {
                buf_unref(b);
                return;
        }

        /* Use an empty slot. If there is none, the slots are replaced in turn. */
        for (unsigned i = 0; i < BUF_SPARES_MAX && s->bufs[s->next]; i++)
                s->next = (s->next + 1) % BUF_SPARES_MAX;
        buf_unref(s->bufs[s->next]);
        s->bufs[s->next] = b;
        s->next = (s->next + 1) % BUF_SPARES_MAX;
}

struct buf *buf_spares_take(struct buf_spares *s, size_t capacity) {
        for (unsigned i = 0; capacity >= BUF_SPARE_BYTES_MIN && i < BUF_SPARES_MAX; i++) {
                const struct buf *b = s->bufs[i];

                if (b && b->n_refs == 1 && b->capacity >= capacity && b->capacity / 2 <= capacity)
                        return TAKE_PTR(s->bufs[i]);
        }
        return buf_new(capacity);
}

void buf_spares_clear(struct buf_spares *s) {
        for (unsigned i = 0; i < BUF_SPARES_MAX; i++)
                s->bufs[i] = buf_unref(s->bufs[i]);
}
