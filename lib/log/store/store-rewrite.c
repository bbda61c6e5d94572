/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/store-rewrite.h"

#include "base/alloc.h"
#include "batch/filter.h"
#include "log/store/preload.h"

#define AHEAD_BYTES ((size_t) 256 << 10)

struct input {
        struct pack *pack;
        struct pack_cursor cursor;
        struct preload preload;
        size_t next_extent;
};

struct store_rewrite {
        struct store_rewrite_order order;
        struct input inputs[STORE_REWRITE_PACKS_MAX];
        struct input *current; /* its cursor is inside an extent */
        bool has_slots;
        struct grouping grouping;
        /* By group. */
        struct pack_writer *writers[PACK_SLOTS];
        uint8_t slots[PACK_SLOTS];
        unsigned lost_group;        /* see plan_slots() */
        struct pack_writer *writer; /* of the current extent */
        struct pack *results[PACK_SLOTS];
        size_t n_results;
        struct pack *bad_pack;
        struct pack_row bad_row;
        bool keeps_batches; /* for pack_usage */
};

/* Divides the memory among the packs by their live bytes. */
static size_t gather_share(const struct store_rewrite_order *order, const struct pack *p) {
        uint64_t all_bytes = 0;

        for (size_t i = 0; i < order->n_packs; i++)
                all_bytes += order->store->packs[order->at + i]->usage.live_bytes;
        return all_bytes == 0 ? order->gather_bytes / order->n_packs
                              : order->gather_bytes * p->usage.live_bytes / all_bytes;
}

/* An estimate, which takes all messages of the extent to be equally large. */
static uint64_t live_bytes(const struct store_rules *rules, const struct pack_extent *e) {
        const uint64_t n = e->next_offset - e->first_offset;
        const uint64_t n_dead =
                rules ? store_rules_count_dead(
                                rules, e->partition_id, e->first_offset, e->next_offset)
                      : 0;

        return (uint64_t) ((unsigned __int128) (e->n_bytes +
                                                (uint64_t) e->n_rows * PACK_ROW_BYTES) *
                           (n - n_dead) / n);
}

/* Divides the live partitions into groups. A pack that has siblings was separated before, so it is
 * divided further only if its topics have changed. @taken has a bit for the slot of each sibling
 * that stays. */
static int plan_groups(struct store_rewrite *w, unsigned taken, uint64_t stretch_bytes) {
        const struct grouping_limits limits = { stretch_bytes,
                                                1,
                                                PACK_SLOTS - (unsigned) __builtin_popcount(taken) };

        for (const struct input *in = w->inputs; in < w->inputs + w->order.n_packs; in++)
                for (size_t i = 0; i < in->pack->n_extents; i++) {
                        const struct pack_extent *e = in->pack->extents + i;
                        const uint64_t n_bytes = live_bytes(w->order.rules, e);

                        if (n_bytes > 0 && grouping_add(&w->grouping, e->partition_id, n_bytes) < 0)
                                return -ENOMEM;
                }
        return grouping_plan(&w->grouping, w->order.hints, taken ? limits : GROUPING_WIDE);
}

/* Assigns a slot to each group. The group with lost ranges keeps the old pack's slot, because the
 * scrubber identifies a corrupt pack by its entries and its slot. */
static void plan_slots(struct store_rewrite *w, unsigned taken) {
        const struct pack *p = w->inputs->pack;
        const uint8_t own = w->order.n_packs == 1 ? p->info.slot.number : 0;

        for (size_t i = 0; i < p->n_extents; i++)
                if (p->extents[i].n_lost > 0)
                        w->lost_group = grouping_find(&w->grouping, p->extents[i].partition_id);

        taken |= 1U << own;
        for (unsigned i = 0; i < w->grouping.n_groups; i++) {
                w->slots[i] = i == w->lost_group ? own : (uint8_t) __builtin_ctz(~taken);
                taken |= 1U << w->slots[i];
        }
}

static int plan_outputs(struct store_rewrite *w, struct io *io) {
        const struct store_rewrite_order *o = &w->order;
        const struct store *s = o->store;
        uint64_t stretch_bytes = 0;
        unsigned taken = 0;
        int r = 0;

        for (size_t i = store_stretch_begin(s, o->at); i < store_stretch_end(s, o->at); i++) {
                stretch_bytes += pack_disk_bytes(&s->packs[i]->info);
                if (i < o->at || i >= o->at + o->n_packs)
                        taken |= 1U << s->packs[i]->info.slot.number;
        }
        assert(o->n_packs == 1 ||
               (taken == 0 && store_stretch_end(s, o->at + o->n_packs - 1) == o->at + o->n_packs));

        w->grouping.n_groups = 1;
        /* Do not separate topics if the rewrite may record new lost ranges. They must stay in their
         * slot, and it is not known yet which partitions will have them. */
        if (o->hints && !o->may_lose)
                r = plan_groups(w, taken, stretch_bytes);
        if (r >= 0)
                plan_slots(w, taken);
        for (unsigned i = 0; r >= 0 && i < w->grouping.n_groups; i++)
                r = pack_writer_new(io, o->dir, s->shard, NULL, 0, w->writers + i);
        return r;
}

int store_rewrite_new(struct io *io,
                      const struct store_rewrite_order *order,
                      struct store_rewrite **ret) {
        _cleanup_(store_rewrite_freep) struct store_rewrite *w = new0(struct store_rewrite, 1);
        struct pack *const *packs = order->store->packs + order->at;
        int r;

        assert(order->n_packs > 0 && order->n_packs <= STORE_REWRITE_PACKS_MAX);
        assert(order->after_index < packs[order->n_packs - 1]->info.last_index);

        if (!w)
                return -ENOMEM;

        w->order = *order;
        w->has_slots = order->hints;
        for (size_t i = 0; i < order->n_packs; i++) {
                assert(packs[i]->health != PACK_UNREADABLE);
                w->inputs[i] = (struct input){
                        .pack = pack_ref(packs[i]),
                        .cursor = { .io = io, .pack = packs[i], .ahead_bytes = AHEAD_BYTES },
                        .preload = { .max_bytes = gather_share(order, packs[i]) },
                };
                w->has_slots |= packs[i]->info.slot.is_set;
        }
        r = plan_outputs(w, io);
        if (r < 0)
                return r;

        w->order.store = NULL;
        *ret = TAKE_PTR(w);
        return 0;
}

struct store_rewrite *store_rewrite_free(struct store_rewrite *w) {
        if (!w)
                return NULL;

        for (size_t i = 0; i < w->order.n_packs; i++) {
                pack_cursor_done(&w->inputs[i].cursor);
                preload_reset(&w->inputs[i].preload);
                pack_unref(w->inputs[i].pack);
        }
        for (size_t i = 0; i < PACK_SLOTS; i++) {
                pack_writer_free(w->writers[i]);
                pack_unref(w->results[i]);
        }
        grouping_done(&w->grouping);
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
        w->writer = w->writers[w->order.n_packs == 1 && next->n_lost > 0
                                       ? w->lost_group
                                       : grouping_find(&w->grouping, next->partition_id)];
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

        r = preload_batch(&w->current->preload, c, row, &batch);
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

        if (preload_ahead(&in->preload, &in->cursor, w->order.rules))
                return 0;

        r = pack_cursor_next(&in->cursor, &row);
        if (r == 0)
                w->current = NULL;
        if (r == 0 && in->next_extent == in->pack->n_extents) {
                pack_cursor_done(&in->cursor);
                preload_reset(&in->preload);
        }
        return r > 0 ? copy_row(w, &row) : r;
}

static uint64_t bytes_read(const struct input *in) {
        return in->cursor.n_bytes_read + in->preload.n_counted_bytes;
}

static int sync_writers(struct store_rewrite *w) {
        int r = 0;

        for (unsigned i = 0; r >= 0 && i < w->grouping.n_groups; i++)
                r = pack_writer_sync(w->writers[i]);
        return r;
}

static int finish_writers(struct store_rewrite *w) {
        const struct store_rewrite_order *o = &w->order;
        const struct pack_info *first = &w->inputs[0].pack->info;
        struct pack_slot slot = { .is_set = w->has_slots, .n_written = first->slot.n_written };

        if (o->hints) {
                slot.n_written = 0;
                for (unsigned i = 0; i < w->grouping.n_groups; i++)
                        slot.n_written += !pack_writer_is_empty(w->writers[i]);
        }
        for (unsigned i = 0; i < w->grouping.n_groups; i++) {
                struct pack *p;
                int r;

                slot.number = w->slots[i];
                pack_writer_set_slot(w->writers[i], slot);
                r = pack_writer_finish(w->writers[i],
                                       MAX(first->first_index, o->after_index + 1),
                                       w->inputs[o->n_packs - 1].pack->info.last_index,
                                       &p);
                if (r < 0)
                        return r;
                if (p) {
                        p->usage.keeps_batches = w->keeps_batches;
                        w->results[w->n_results++] = p;
                }
        }
        return 0;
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
                        r = sync_writers(w);
                        return r < 0 ? r : 1;
                }
        }

        return finish_writers(w);
}

size_t store_rewrite_results(const struct store_rewrite *w, struct pack *const **ret) {
        *ret = w->results;
        return w->n_results;
}

int store_rewrite_commit(const struct store_rewrite *w, struct store *next) {
        int r;

        assert(next->packs[w->order.at] == w->inputs->pack);

        r = store_replace(next, w->order.at, w->order.n_packs, NULL);
        for (size_t i = 0; r >= 0 && i < w->n_results; i++)
                r = store_insert(next, w->results[i]);
        return r;
}

struct pack *store_rewrite_bad_pack(const struct store_rewrite *w, struct pack_row *ret_row) {
        *ret_row = w->bad_row;
        return w->bad_pack;
}
