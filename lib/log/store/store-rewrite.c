/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/store-rewrite.h"

#include "base/alloc.h"
#include "batch/filter.h"
#include "log/store/pack-gather.h"

#define AHEAD_BYTES ((size_t) 256 << 10)

struct input {
        struct pack *pack;
        struct pack_cursor cursor;
        struct pack_gather gather;
        size_t next_extent;
};

struct store_rewrite {
        struct store_rewrite_order order;
        struct input inputs[STORE_REWRITE_PACKS_MAX];
        struct input *current; /* its cursor is inside an extent */
        struct pack_writer *writer;
        struct pack *result;
        struct pack *bad_pack;
        struct pack_row bad_row;
        bool keeps_batches; /* for pack_usage */
};

/* Divides the memory among the packs by their live bytes. */
static size_t gather_share(const struct store_rewrite_order *order, const struct pack *p) {
        uint64_t all_bytes = 0;

        for (size_t i = 0; i < order->n_packs; i++)
                all_bytes += order->packs[i]->usage.live_bytes;
        return all_bytes == 0 ? order->gather_bytes / order->n_packs
                              : order->gather_bytes * p->usage.live_bytes / all_bytes;
}

int store_rewrite_new(struct io *io,
                      const struct store_rewrite_order *order,
                      struct store_rewrite **ret) {
        _cleanup_(store_rewrite_freep) struct store_rewrite *w = new0(struct store_rewrite, 1);
        int r;

        assert(order->n_packs > 0 && order->n_packs <= STORE_REWRITE_PACKS_MAX);
        assert(order->after_index < order->packs[order->n_packs - 1]->info.last_index);

        if (!w)
                return -ENOMEM;

        w->order = *order;
        for (size_t i = 0; i < order->n_packs; i++) {
                assert(order->packs[i]->health != PACK_UNREADABLE);
                w->inputs[i] = (struct input){
                        .pack = pack_ref(order->packs[i]),
                        .cursor = { .io = io, .pack = order->packs[i], .ahead_bytes = AHEAD_BYTES },
                        .gather = { .max_bytes = gather_share(order, order->packs[i]) },
                };
        }
        r = pack_writer_new(io, order->dir, order->shard, NULL, 0, &w->writer);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(w);
        return 0;
}

struct store_rewrite *store_rewrite_free(struct store_rewrite *w) {
        if (!w)
                return NULL;

        for (size_t i = 0; i < w->order.n_packs; i++) {
                pack_cursor_done(&w->inputs[i].cursor);
                pack_gather_reset(&w->inputs[i].gather);
                pack_unref(w->inputs[i].pack);
        }
        pack_writer_free(w->writer);
        pack_unref(w->result);
        return mem_free(w);
}

/* Moves to the remaining extent with the lowest partition id, in the oldest pack that has it. */
static bool begin_next_extent(struct store_rewrite *w) {
        const struct pack_extent *next = NULL;

        w->current = NULL;
        for (struct input *in = w->inputs; in < w->inputs + w->order.n_packs; in++)
                if (in->next_extent < in->pack->n_extents &&
                    (!next ||
                     in->pack->extents[in->next_extent].partition_id < next->partition_id)) {
                        next = in->pack->extents + in->next_extent;
                        w->current = in;
                }
        if (!w->current)
                return false;

        w->current->next_extent++;
        pack_cursor_begin(&w->current->cursor, next);
        return true;
}

struct thinning {
        const struct store_rules *rules;
        uint64_t partition_id;
};

static bool is_live(void *userdata, const struct record *record) {
        const struct thinning *t = userdata;
        const uint64_t offset = (uint64_t) record->offset;

        return store_rules_count_dead(t->rules, t->partition_id, offset, offset + 1) == 0;
}

/* Adds the live messages of a batch, under their offsets. Returns 0 if the batch has to stay as it is, or else 1. */
static int thin_row(struct store_rewrite *w, struct pack_row row, const uint8_t *batch) {
        struct thinning t = { w->order.rules, row.partition_id };
        _cleanup_(slice_done) struct slice rest = {};
        struct batch_view v;
        int r = 0;

        if (batch_view_init(batch, row.n_bytes, &v) >= 0 && !batch_is_control(&v))
                r = batch_filter(&v,
                                 /* context= */ NULL,
                                 &(struct batch_selector){ .keeps = is_live, .userdata = &t },
                                 &rest);
        if (r == -ENOMEM)
                return r;
        if (r <= 0 || rest.size == 0 || rest.size >= row.n_bytes) {
                w->keeps_batches = true;
                return 0;
        }
        row.n_bytes = (uint32_t) rest.size;
        r = pack_row_describe(&row, rest.data);
        if (r >= 0)
                r = pack_writer_add(w->writer, &row, rest.data);
        return r < 0 ? r : 1;
}

static int copy_row(struct store_rewrite *w, struct pack_row *row) {
        const struct store_rewrite_order *order = &w->order;
        struct pack_cursor *c = &w->current->cursor;
        const uint8_t *batch = NULL;
        int r;

        if ((order->rules && !store_rules_keep(order->rules, row)) ||
            (row->n_bytes > 0 && row->index > 0 && row->index <= order->after_index))
                return 0;

        r = pack_gather_batch(&w->current->gather, c, row, &batch);
        if (r < 0 && r != -EBADMSG)
                return r;
        r = order->edit ? order->edit(order->userdata, row, batch, w->writer) : 0;
        if (r == 0 && batch && order->rules && store_rules_thin(order->rules, row))
                r = thin_row(w, *row, batch);
        if (r != 0)
                return MIN(r, 0);

        /* Without bytes, a row is corrupt too, unless the extent has recorded lost ranges. */
        if (!batch && (row->n_bytes > 0 || c->extent->n_lost == 0)) {
                w->bad_pack = w->current->pack;
                w->bad_row = *row;
                if (!order->may_lose)
                        return -EBADMSG;
                row->n_bytes = 0;
        }
        return pack_writer_add(w->writer, row, batch);
}

static int advance(struct store_rewrite *w, struct input *in) {
        struct pack_row row;
        int r;

        if (pack_gather_ahead(&in->gather, &in->cursor, w->order.rules))
                return 0;

        r = pack_cursor_next(&in->cursor, &row);
        if (r == 0)
                w->current = NULL;
        return r > 0 ? copy_row(w, &row) : r;
}

static uint64_t bytes_read(const struct input *in) {
        return in->cursor.n_bytes_read + in->gather.n_counted_bytes;
}

int store_rewrite_step(struct store_rewrite *w, uint64_t *io_bytes) {
        const uint64_t end_bytes = *io_bytes + STORE_STEP_BYTES;
        int r;

        while (w->current || begin_next_extent(w)) {
                struct input *in = w->current;
                const uint64_t n_before = bytes_read(in);

                r = advance(w, in);
                if (r < 0)
                        return r;

                *io_bytes += bytes_read(in) - n_before;
                if (*io_bytes >= end_bytes) {
                        r = pack_writer_sync(w->writer);
                        return r < 0 ? r : 1;
                }
        }

        for (size_t i = 0; i < w->order.n_packs; i++) {
                pack_cursor_done(&w->inputs[i].cursor);
                pack_gather_reset(&w->inputs[i].gather);
        }
        r = pack_writer_finish(w->writer,
                               MAX(w->inputs[0].pack->info.first_index, w->order.after_index + 1),
                               w->inputs[w->order.n_packs - 1].pack->info.last_index,
                               &w->result);
        if (r >= 0 && w->result)
                w->result->usage.keeps_batches = w->keeps_batches;
        return r;
}

struct pack *store_rewrite_result(const struct store_rewrite *w) {
        return w->result;
}

struct pack *store_rewrite_bad_pack(const struct store_rewrite *w, struct pack_row *ret_row) {
        *ret_row = w->bad_row;
        return w->bad_pack;
}
