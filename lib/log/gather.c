/* SPDX-License-Identifier: Apache-2.0 */
#include "log/gather.h"

#include "base/alloc.h"
#include "base/crc32c.h"
#include "batch/batch.h"

/* Copying this much costs about as much as another system call. Around tiny batches, a gap is limited by their size. */
#define GAP_BYTES ((size_t) 8192)
#define GAP_FACTOR ((size_t) 12)
/* The window stays in the processor's cache while its batches are verified and copied. */
#define WINDOW_BYTES ((size_t) 128 << 10)
#define PREFETCH_BYTES 1024u
#define CACHE_LINE_BYTES 64u
/* Positions are sorted by three digits. Their lowest bits do not matter, because every batch is longer. */
#define DIGIT_BITS 9u
#define LOWEST_BIT 5u
#define ROW_BYTES (sizeof(struct log_read_slice) + sizeof(struct batch_place))

struct piece {
        struct batch_place place;
        uint32_t n_bytes;
        uint32_t plan, slice;
        uint32_t at; /* in the plan's buffer */
};

size_t read_plan_memory(const struct read_plan *p) {
        return p->n_bytes + p->n * ROW_BYTES + p->n_trimmed_bytes;
}

static bool plan_grow(struct read_plan *p, size_t batch_bytes) {
        /* The other batches are probably of the same size as the first. */
        const size_t n = p->n > 0 ? p->n + 1
                                  : MIN(MIN(p->max_bytes / (batch_bytes + sizeof(*p->slices)) + 1,
                                            (size_t) 4096),
                                        (size_t) (p->limit_offset - p->offset));

        return grow(p->slices, p->n_slices_allocated, n) &&
               grow(p->places, p->n_places_allocated, n);
}

bool read_plan_add(struct read_plan *p,
                   const struct log_read_slice *slice,
                   struct batch_place place) {
        if (MAX(slice->base_offset, p->offset) >= p->limit_offset ||
            (p->n > 0 && p->n_bytes + slice->batch.size > p->max_bytes) ||
            (p->n >= MIN(p->n_slices_allocated, p->n_places_allocated) &&
             !plan_grow(p, slice->batch.size)))
                return false;

        p->slices[p->n] = *slice;
        p->places[p->n++] = place;
        p->n_bytes += slice->batch.size;
        return read_plan_memory(p) < p->max_bytes;
}

void read_plan_clear(struct read_plan *p) {
        for (size_t i = 0; p->buf && i < p->n; i++)
                slice_done(&p->slices[i].batch);
        mem_free(p->slices);
        mem_free(p->places);
        buf_unref(p->buf);
        *p = (struct read_plan){ .offset = p->offset,
                                 .limit_offset = p->limit_offset,
                                 .max_bytes = p->max_bytes };
}

/* A radix sort by position. Returns the one of the two arrays that holds the result. */
static struct piece *sort_pieces(struct piece *from, struct piece *to, size_t n) {
        for (unsigned shift = LOWEST_BIT; shift < 32; shift += DIGIT_BITS) {
                uint32_t starts[(1u << DIGIT_BITS) + 1] = {};
                struct piece *const sorted = to;

                for (size_t i = 0; i < n; i++)
                        starts[(from[i].place.pos >> shift) % (1u << DIGIT_BITS) + 1]++;
                for (size_t i = 1; i < ELEMENTSOF(starts); i++)
                        starts[i] += starts[i - 1];
                for (size_t i = 0; i < n; i++)
                        to[starts[(from[i].place.pos >> shift) % (1u << DIGIT_BITS)]++] = from[i];
                to = from;
                from = sorted;
        }
        return from;
}

/* Returns 1, 0 if the bytes are unreadable, or -EAGAIN. */
static int source_read(struct gather_source *s, uint8_t *to, size_t n, uint64_t pos) {
        const ssize_t k = log_buffer_view_copy(s->recent, s->segment, pos, to, n) == n
                                  ? (ssize_t) n
                                  : io_pread(s->file, to, n, pos, s->read_flags);

        s->n_bytes_read += k > 0 ? (uint64_t) k : 0;
        return k == -EAGAIN ? -EAGAIN : k == (ssize_t) n;
}

/* Returns how many of the @n pieces one read should cover. */
static size_t count_near(const struct piece *pieces, size_t n, size_t *ret_bytes) {
        size_t i, n_bytes = pieces->n_bytes;

        for (i = 1; i < n && n_bytes <= WINDOW_BYTES && pieces[i].place.pos >= pieces->place.pos;
             i++) {
                const size_t at = pieces[i].place.pos - pieces->place.pos;

                if (at > n_bytes + MIN(GAP_BYTES, GAP_FACTOR * pieces[i].n_bytes) ||
                    at + pieces[i].n_bytes > WINDOW_BYTES)
                        break;
                n_bytes = MAX(n_bytes, at + pieces[i].n_bytes);
        }
        *ret_bytes = n_bytes;
        return i;
}

/* G1. Returns the number of offsets that the batch covers, or 0 if it is corrupt. */
static uint32_t verify(const struct piece *piece, const uint8_t *batch) {
        struct batch_view v;

        if (batch_view_init(batch, piece->n_bytes, &v) != 0 || batch_verify(&v) < 0 ||
            crc32c(0, batch, BATCH_CHECKED_FROM) != piece->place.head_crc)
                return 0;
        return (uint32_t) v.last_offset_delta + 1;
}

/* Stores the result of verify() for each slice in @n_offsets. It stops at unreadable bytes, because a disk may take
 * seconds for each failure. */
static int read_pieces(struct gather_source *source,
                       struct read_plan **plans,
                       const struct piece *p,
                       size_t n,
                       uint32_t *n_offsets) {
        _cleanup_(mem_freep) uint8_t *window = NULL;

        for (const struct piece *end = p + n; p < end;) {
                size_t n_bytes;
                const size_t n_near = count_near(p, (size_t) (end - p), &n_bytes);
                const uint32_t pos = p->place.pos;
                uint8_t *bytes;
                int r;

                if (n_near > 1 && !window)
                        window = mem_alloc(WINDOW_BYTES);
                bytes = n_near > 1 ? window : plans[p->plan]->buf->data + p->at;
                if (!bytes)
                        return -ENOMEM;
                r = source_read(source, bytes, n_bytes, pos);
                if (r <= 0)
                        return r;

                for (size_t i = 0; i < n_near; i++, p++) {
                        const uint8_t *batch = bytes + (p->place.pos - pos);
                        uint8_t *to = plans[p->plan]->buf->data + p->at;

                        /* The processor cannot predict the jumps between the buffers. */
                        for (size_t at = 0; at < MIN(p->n_bytes, PREFETCH_BYTES);
                             at += CACHE_LINE_BYTES)
                                __builtin_prefetch(to + at, /* rw= */ 1);
                        n_offsets[p->slice] = verify(p, batch);
                        if (n_near > 1)
                                memcpy(to, batch, p->n_bytes);
                }
        }
        return 0;
}

/* G2, G3 */
static void plan_finish(struct read_plan *p, const uint32_t *n_offsets) {
        const uint8_t *batch = p->buf->data;
        size_t i;

        p->next_offset = p->offset;
        for (i = 0; i < p->n; i++) {
                struct log_read_slice *s = p->slices + i;

                if (s->base_offset > p->next_offset ||
                    s->base_offset + n_offsets[i] <= p->next_offset)
                        break;
                p->next_offset = s->base_offset + n_offsets[i];
                s->batch = slice_of(p->buf, batch, s->batch.size);
                batch += s->batch.size;
        }
        p->n = i;
        if (p->n == 0)
                read_plan_clear(p);
}

static bool plan_is_full(const struct read_plan *p) {
        return read_plan_memory(p) >= p->max_bytes / 4 * 3 && p->n > 1;
}

/* Partitions that read equal amounts drift apart in the file, and then share fewer reads. A full plan therefore gives up
 * the batches after the average end, but at most half of them. */
static void align_plans(struct read_plan **plans, size_t n) {
        uint64_t sum = 0;

        for (size_t i = 0; i < n; i++)
                sum += plans[i]->places[plans[i]->n - 1].pos;
        for (size_t i = 0; i < n; i++) {
                struct read_plan *p = plans[i];
                const size_t n_min = plan_is_full(p) ? (p->n + 1) / 2 : p->n;

                while (p->n > n_min && p->places[p->n - 1].pos > sum / n) {
                        p->n_bytes -= p->slices[--p->n].batch.size;
                        p->n_trimmed_bytes += p->slices[p->n].batch.size + ROW_BYTES;
                }
        }
}

static int list_pieces(struct read_plan **plans, size_t n, struct piece *pieces) {
        for (uint32_t i = 0, slice = 0; i < n; i++) {
                struct read_plan *p = plans[i];

                p->buf = buf_new(p->n_bytes);
                if (!p->buf)
                        return -ENOMEM;
                for (uint32_t k = 0, at = 0; k < p->n; k++, slice++) {
                        const uint32_t n_bytes = (uint32_t) p->slices[k].batch.size;

                        pieces[slice] = (struct piece){ p->places[k], n_bytes, i, slice, at };
                        at += n_bytes;
                }
        }
        return 0;
}

int gather(struct gather_source *source, struct read_plan **plans, size_t n) {
        _cleanup_(mem_freep) struct piece *pieces = NULL;
        _cleanup_(mem_freep) uint32_t *n_offsets = NULL;
        size_t n_pieces = 0;
        int r;

        align_plans(plans, n);
        for (size_t i = 0; i < n; i++)
                n_pieces += plans[i]->n;
        pieces = new (struct piece, 2 * n_pieces);
        n_offsets = new0(uint32_t, n_pieces);
        if (!pieces || !n_offsets)
                return -ENOMEM;

        r = list_pieces(plans, n, pieces);
        if (r >= 0)
                r = read_pieces(source,
                                plans,
                                n > 1 ? sort_pieces(pieces, pieces + n_pieces, n_pieces) : pieces,
                                n_pieces,
                                n_offsets);
        while (n-- > 0) {
                n_pieces -= plans[n]->n;
                if (r < 0)
                        plans[n]->buf = buf_unref(plans[n]->buf);
                else
                        plan_finish(plans[n], n_offsets + n_pieces);
        }
        return r;
}
