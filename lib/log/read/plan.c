/* SPDX-License-Identifier: Apache-2.0 */
#include "log/read/plan.h"

#include "base/alloc.h"
#include "base/crc32c.h"
#include "batch/batch.h"

#define ROW_BYTES (sizeof(struct log_read_slice) + sizeof(struct batch_place))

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
        mem_free(p->slices);
        mem_free(p->places);
        buf_unref(p->buf);
        *p = (struct read_plan){ .offset = p->offset,
                                 .limit_offset = p->limit_offset,
                                 .max_bytes = p->max_bytes,
                                 .result = p->result };
}

/* Makes the header invalid, so that plan_finish() stops there. */
static void reject(const struct gather_piece *piece) {
        memset(piece->to, 0, MIN((size_t) piece->n_bytes, BATCH_HEADER_BYTES));
}

/* G1 */
static void verify(const struct gather_piece *piece) {
        struct batch_view v;

        if (batch_view_init(piece->to, piece->n_bytes, &v) != 0 || batch_verify(&v) < 0)
                reject(piece);
}

/* G1, G2 */
static bool is_next(const struct log_read_slice *s, struct batch_place place, uint64_t offset) {
        struct batch_view v;

        return batch_view_init(s->batch.data, s->batch.size, &v) == 0 &&
               crc32c(0, s->batch.data, BATCH_CHECKED_FROM) == place.head_crc &&
               s->base_offset <= offset &&
               s->base_offset + (uint32_t) v.last_offset_delta >= offset;
}

/* G3. Moves the plan's batches into its result. The result takes over the array of slices, and
 * reuses it in place as each batch is verified. */
static void plan_finish(struct read_plan *p) {
        struct read_result *result = p->result;
        const struct log_read_slice *planned = p->slices;
        const uint8_t *batch = p->buf->data;

        read_result_done(result);
        result->slices = TAKE_PTR(p->slices);
        result->n_slices_allocated = p->n_slices_allocated;
        result->next_offset = p->offset;
        for (size_t i = 0; i < p->n; i++) {
                struct log_read_slice s = planned[i];

                s.batch.buf = p->buf;
                s.batch.data = batch;
                batch += s.batch.size;
                if (!is_next(&s, p->places[i], result->next_offset) ||
                    read_result_add(result, &s) < 0)
                        break;
        }
        if (read_result_finish(result) > 0)
                result->n_held_bytes += p->n_trimmed_bytes;
        else
                read_result_done(result);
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

static int list_pieces(struct read_plan **plans, size_t n, struct gather *g) {
        for (size_t i = 0; i < n; i++) {
                struct read_plan *p = plans[i];

                p->buf = buf_new(p->n_bytes);
                if (!p->buf)
                        return -ENOMEM;
                for (size_t k = 0, at = 0; k < p->n; at += p->slices[k++].batch.size)
                        g->pieces[g->n_pieces++] = (struct gather_piece){
                                .pos = p->places[k].pos,
                                .n_bytes = (uint32_t) p->slices[k].batch.size,
                                .to = p->buf->data + at,
                        };
        }
        return n > 1 ? gather_sort(g->pieces, g->n_pieces) : 0;
}

bool read_plans_run(struct gather *g, struct read_plan **plans, size_t n) {
        _cleanup_(mem_freep) struct gather_piece *pieces = NULL;
        size_t n_pieces = 0;
        int r;

        align_plans(plans, n);
        for (size_t i = 0; i < n; i++)
                n_pieces += plans[i]->n;
        g->pieces = pieces = new (struct gather_piece, n_pieces);
        g->on_loaded = verify;
        g->gap_bytes = GATHER_GAP_BYTES;
        r = pieces ? list_pieces(plans, n, g) ?: gather_load(g, UINT64_MAX) : -ENOMEM;

        for (size_t i = g->n_loaded; r == -EIO && i < g->n_pieces; i++)
                reject(pieces + i);
        for (size_t i = 0; i < n; i++) {
                if (r == 0 || r == -EIO)
                        plan_finish(plans[i]);
                if (r == -EAGAIN)
                        plans[i]->buf = buf_unref(plans[i]->buf);
                else
                        read_plan_clear(plans[i]);
        }
        plans[0]->result->n_bytes_read += g->n_bytes_read;
        return r != -EAGAIN;
}
