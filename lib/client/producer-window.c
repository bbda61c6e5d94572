/* SPDX-License-Identifier: Apache-2.0 */

/* A batch's timeout includes its wait in the buffer. With adapts_buffer, the usable part of the buffer starts small, and is
 * adjusted so that batches take between an eighth and a quarter of their timeout. */

#include "client/producer-internal.h"

#define WINDOW_BYTES_MIN ((size_t) 16 << 10)
/* A link of 128 kbit/s carries the first window within the timeout. */
#define FIRST_USEC_PER_BYTE 64u

static size_t limit(const struct producer_config *c, uint64_t n_bytes) {
        const uint64_t least = MAX(WINDOW_BYTES_MIN, c->has_fixed_batches ? 2 * c->batch_bytes : 0);

        n_bytes = MAX(n_bytes, least);
        return (size_t) MIN(n_bytes, (uint64_t) c->buffer_bytes);
}

size_t producer_first_window(const struct producer_config *c) {
        return limit(c, c->adapts_buffer ? c->timeout_usec / FIRST_USEC_PER_BYTE : UINT64_MAX);
}

void producer_adapt_window(struct producer *p, const struct pending_batch *b) {
        const usec_t timeout = p->config.timeout_usec;
        size_t n = p->window_bytes;
        usec_t used;

        if (!p->config.adapts_buffer)
                return;
        used = usec_sub(timeout, usec_sub(b->deadline_usec, io_now(p->io)));
        if (used > timeout / 4)
                n -= MIN(n, b->charged_bytes / 2);
        /* Input that does not fill the window says nothing about the link's speed. */
        else if (used < timeout / 8 && (p->is_blocked || p->charged_bytes >= n / 2))
                n += b->charged_bytes * (used < timeout / 128 ? 3 : 1);
        p->window_bytes = limit(&p->config, n);
}
