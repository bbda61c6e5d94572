/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/heap.h"

#include <malloc.h>

#include "base/alloc.h"

#define INTERVAL_USEC (2 * USEC_PER_SEC)
/* A load that only fluctuates would need the memory again at once. */
#define LOW_SAMPLES 3u
#define FREED_BYTES_MIN ((size_t) 8 << 20)
/* No thread can allocate while the kernel takes the pages, so more than this stays in the heap for reuse. */
#define FREED_BYTES_MAX ((size_t) 256 << 20)

static void on_timer(struct io_timer *t, void *userdata) {
        struct heap_watch *w = userdata;
        const size_t used = mem_bytes();
        size_t freed;

        w->peak_bytes = MAX(w->peak_bytes, used);
        freed = w->peak_bytes - used;
        w->n_low = freed >= MAX(FREED_BYTES_MIN, used / 2) && freed <= FREED_BYTES_MAX
                           ? w->n_low + 1
                           : 0;
        if (w->n_low == LOW_SAMPLES) {
                mem_release_kept();
                (void) malloc_trim(0);
                w->peak_bytes = used;
        }
        /* This cannot fail, because the timer was set before. */
        (void) io_timer_set(w->io, t, io_now(w->io) + INTERVAL_USEC);
}

int heap_watch_start(struct heap_watch *w, struct io *io) {
        *w = (struct heap_watch){ .io = io, .timer = { .on_timer = on_timer, .userdata = w } };
        return io_timer_set(io, &w->timer, io_now(io) + INTERVAL_USEC);
}

void heap_watch_done(struct heap_watch *w) {
        if (w->io)
                io_timer_cancel(w->io, &w->timer);
}
