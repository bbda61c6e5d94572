/* SPDX-License-Identifier: Apache-2.0 */
#include "log/gather.h"

#include "base/alloc.h"

/* A gap before a piece is read through only if it is at most this many times the size of the
 * piece. */
#define GAP_FACTOR ((size_t) 12)
/* The size of one read. It is small enough to stay in the processor's cache while its pieces are
 * copied out. */
#define WINDOW_BYTES ((size_t) 128 << 10)
#define PREFETCH_BYTES 1024u
#define CACHE_LINE_BYTES 64u
/* Positions are sorted by three digits. Their lowest bits do not matter, because every batch is longer. */
#define DIGIT_BITS 9u
#define LOWEST_BIT 5u

/* This is a radix sort. It does not use radix_sort(), which takes several times as long because it
 * does not know the type of the elements. */
int gather_sort(struct gather_piece *pieces, size_t n) {
        _cleanup_(mem_freep) struct gather_piece *spare = new (struct gather_piece, n);
        struct gather_piece *from = pieces, *to = spare;

        if (!spare)
                return -ENOMEM;

        for (unsigned shift = LOWEST_BIT; shift < 32; shift += DIGIT_BITS) {
                uint32_t starts[(1u << DIGIT_BITS) + 1] = {};
                struct gather_piece *const sorted = to;

                for (size_t i = 0; i < n; i++)
                        starts[(from[i].pos >> shift) % (1u << DIGIT_BITS) + 1]++;
                for (size_t i = 1; i < ELEMENTSOF(starts); i++)
                        starts[i] += starts[i - 1];
                for (size_t i = 0; i < n; i++)
                        to[starts[(from[i].pos >> shift) % (1u << DIGIT_BITS)]++] = from[i];
                to = from;
                from = sorted;
        }
        memcpy(pieces, from, n * sizeof(*pieces));
        return 0;
}

static int read_at(struct gather *g, uint8_t *to, size_t n, uint64_t pos) {
        const ssize_t k = log_buffer_view_copy(g->recent, g->segment, pos, to, n) == n
                                  ? (ssize_t) n
                                  : io_pread(g->file, to, n, pos, g->read_flags);

        g->n_bytes_read += k > 0 ? (uint64_t) k : 0;
        return k == (ssize_t) n ? 0 : k == -EAGAIN ? -EAGAIN : -EIO;
}

/* Returns how many of the next pieces one read should cover. */
static size_t count_near(const struct gather *g, size_t *ret_bytes) {
        const struct gather_piece *first = g->pieces + g->n_loaded, *p = first + 1;
        size_t n_bytes = first->n_bytes;

        for (; p < g->pieces + g->n_pieces && n_bytes <= WINDOW_BYTES && p->pos >= first->pos;
             p++) {
                const size_t at = p->pos - first->pos;

                if (at > n_bytes + MIN(g->gap_bytes, GAP_FACTOR * p->n_bytes) ||
                    at + p->n_bytes > WINDOW_BYTES)
                        break;
                n_bytes = MAX(n_bytes, at + p->n_bytes);
        }
        *ret_bytes = n_bytes;
        return (size_t) (p - first);
}

static void copy_out(const struct gather_piece *pieces, size_t n, const uint8_t *window) {
        for (const struct gather_piece *p = pieces; p < pieces + n; p++) {
                /* Prefetch the next destination, because the processor cannot predict the jumps
                 * between them. */
                for (size_t at = 0; p + 1 < pieces + n && at < MIN(p[1].n_bytes, PREFETCH_BYTES);
                     at += CACHE_LINE_BYTES)
                        __builtin_prefetch(p[1].to + at, /* rw= */ 1);
                memcpy(p->to, window + (p->pos - pieces->pos), p->n_bytes);
        }
}

int gather_load(struct gather *g, uint64_t max_bytes) {
        _cleanup_(mem_freep) uint8_t *window = NULL;
        const uint64_t n_before = g->n_bytes_read;

        while (g->n_loaded < g->n_pieces && g->n_bytes_read - n_before < max_bytes) {
                const struct gather_piece *first = g->pieces + g->n_loaded;
                size_t n_bytes;
                const size_t n = count_near(g, &n_bytes);
                int r;

                if (n > 1 && !window)
                        window = mem_alloc(WINDOW_BYTES);
                if (n > 1 && !window)
                        return -ENOMEM;
                r = read_at(g, n > 1 ? window : first->to, n_bytes, first->pos);
                if (r < 0)
                        return r;
                if (n > 1)
                        copy_out(first, n, window);
                for (size_t i = 0; g->on_loaded && i < n; i++)
                        g->on_loaded(first + i);
                g->n_loaded += n;
        }
        return 0;
}
