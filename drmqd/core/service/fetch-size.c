/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/fetch-size.h"

#include "drmqd/core/node/core.h"
#include "drmqd/core/service/fetch-internal.h"

/* A response may have at least this much for each partition. With less, the work for each partition
 * would cost more than a small response saves. */
#define PARTITION_BYTES ((size_t) 16 << 10)
/* A response may have this many bytes for each microsecond of the round trip, so that at 1 GB/s it
 * lasts for at least ten round trips. */
#define BYTES_PER_RTT_USEC 10000u
/* A response may have this many bytes for each microsecond since the previous one, so that the
 * limit never slows a consumer below this many MB/s. That is needed because a proxy hides the real
 * round trip. */
#define BYTES_PER_PAUSE_USEC 200u

size_t fetch_size(const struct fetch *f) {
        const struct conn *c = fetch_conn(f);
        const usec_t pause_usec = usec_sub(io_now(f->broker->io), c->responded_usec);

        if (!f->is_kafka || c->response_bytes == 0 || pause_usec > USEC_PER_SEC)
                return f->max_bytes;
        return MIN(MAX(MAX(c->response_bytes, 2 * f->min_bytes),
                       (size_t) pause_usec * BYTES_PER_PAUSE_USEC),
                   f->max_bytes);
}

size_t fetch_size_adapt(const struct fetch *f) {
        struct conn *c = fetch_conn(f);
        size_t n;

        if (!f->is_kafka)
                return f->max_bytes;

        n = round_has_used_disk(f->round) ? 2 * f->n_bytes : f->n_bytes / 4 * 3;
        n = MAX(n, MAX(FETCH_SMALL_BYTES, f->n_items * PARTITION_BYTES));
        n = MAX(n, 2 * f->min_bytes);
        /* Asking for the round trip takes a system call, so small responses skip it. */
        if (f->n_bytes >= FETCH_SMALL_BYTES / 2)
                n = MAX(n,
                        (size_t) MIN(io_stream_segments(c->stream).rtt_usec, USEC_PER_SEC / 10) *
                                BYTES_PER_RTT_USEC);
        c->response_bytes = n;
        c->responded_usec = io_now(f->broker->io);
        return MIN(n, f->max_bytes);
}
