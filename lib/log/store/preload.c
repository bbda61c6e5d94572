/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/preload.h"

#include "base/alloc.h"

/* A larger batch is worth a read of its own. */
#define ITEM_BYTES_MAX (UINT32_C(32) << 10)
#define LOAD_BYTES ((size_t) 1 << 20)
/* If the file takes more passes than this, reading all gaps in each of them would multiply the bytes read. */
#define PASSES_MAX 4u
#define NARROW_GAP_BYTES 256u
#define HUGE_PAGE_BYTES ((size_t) 2 << 20)

struct preload_item {
        uint32_t pos, n_bytes;
};

#define ITEM_COST_BYTES (sizeof(struct preload_item) + sizeof(struct gather_piece))

/* Huge pages save most page faults, and most TLB misses of the reader. */
static size_t mapped_bytes(const struct preload *p) {
        return ALIGN_TO(p->data_bytes,
                        p->data_bytes < HUGE_PAGE_BYTES ? IO_SECTOR_BYTES_MAX : HUGE_PAGE_BYTES);
}

void preload_reset(struct preload *p) {
        mem_free(p->items);
        mem_free(p->gather.pieces);
        if (p->data)
                io_unmap(p->io, p->data, mapped_bytes(p));
        *p = (struct preload){ .max_bytes = p->max_bytes, .n_counted_bytes = p->n_counted_bytes };
}

static bool takes_row(const struct preload *p, const struct pack_row *row) {
        return row->n_bytes > 0 && row->n_bytes <= ITEM_BYTES_MAX &&
               row->n_bytes + ITEM_COST_BYTES <= p->max_bytes;
}

bool preload_add(struct preload *p, const struct pack_row *row) {
        assert(!p->data);

        if (!takes_row(p, row))
                return true;
        if (p->data_bytes + row->n_bytes + (p->n_items + 1) * ITEM_COST_BYTES > p->max_bytes ||
            !grow(p->items, p->n_items_allocated, p->n_items + 1)) {
                p->is_full = p->n_items > 0;
                return !p->is_full;
        }

        p->items[p->n_items++] = (struct preload_item){ row->pos, row->n_bytes };
        p->data_bytes += row->n_bytes;
        return true;
}

static int begin_loading(struct preload *p, const struct pack_cursor *c) {
        bool is_huge;

        p->io = c->io;
        p->data = io_map(c->io, mapped_bytes(p), &is_huge);
        p->gather = (struct gather){
                .gap_bytes = p->is_full && c->pack->info.data_bytes / PASSES_MAX > p->max_bytes
                                     ? NARROW_GAP_BYTES
                                     : GATHER_GAP_BYTES,
                .pieces = new (struct gather_piece, p->n_items),
                .n_pieces = p->n_items,
        };
        if (!p->data || !p->gather.pieces)
                return -ENOMEM;

        for (size_t i = 0, at = 0; i < p->n_items; at += p->items[i++].n_bytes)
                p->gather.pieces[i] =
                        (struct gather_piece){ p->items[i].pos, p->items[i].n_bytes, p->data + at };
        return gather_sort(p->gather.pieces, p->n_items);
}

bool preload_load(struct preload *p, const struct pack_cursor *c) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        size_t i = p->gather.n_loaded;
        int r;

        if (i == p->n_items)
                return false;

        r = io_open(c->io, c->pack->data_path, IO_OPEN_READ, &file);
        if (r >= 0 && i == 0)
                r = begin_loading(p, c);
        p->gather.file = file;
        p->gather.n_bytes_read = 0;
        if (r >= 0)
                r = gather_load(&p->gather, LOAD_BYTES);
        p->n_counted_bytes += p->gather.n_bytes_read;
        for (; i < p->gather.n_loaded; i++)
                p->n_counted_bytes -= p->gather.pieces[i].n_bytes / 2;
        if (r < 0)
                p->n_items = p->gather.n_loaded = 0; /* I1 */
        return true;
}

static void
list_rows(struct preload *p, const struct pack_cursor *c, const struct store_rules *rules) {
        _cleanup_(pack_cursor_done) struct pack_cursor rows = { .io = c->io, .pack = c->pack };

        preload_reset(p);
        for (p->end_row = c->next_row; p->end_row < c->pack->info.n_rows; p->end_row++) {
                struct pack_row row;

                if (pack_cursor_row(&rows, p->end_row, &row) >= 0 &&
                    (!rules || store_rules_keep(rules, &row)) && !preload_add(p, &row))
                        break;
        }
}

bool preload_ahead(struct preload *p,
                   const struct pack_cursor *c,
                   const struct store_rules *rules) {
        /* In any other pack, the batches are in the order of the rows. */
        if (!c->pack->info.has_segment || c->pack->n_extents < 2 || p->max_bytes == 0)
                return false;

        if (c->next_row >= p->end_row)
                list_rows(p, c, rules);
        return preload_load(p, c);
}

int preload_batch(struct preload *p,
                  struct pack_cursor *c,
                  const struct pack_row *row,
                  const uint8_t **ret) {
        assert(p->gather.n_loaded == p->n_items);

        while (p->next_item < p->n_items && takes_row(p, row)) {
                const struct preload_item *item = p->items + p->next_item++;
                const uint8_t *batch = p->data + p->next_byte;

                p->next_byte += item->n_bytes;
                p->n_counted_bytes += item->n_bytes / 2;
                if (item->pos != row->pos)
                        continue;
                if (item->n_bytes != row->n_bytes || !pack_row_matches(row, batch))
                        break;
                *ret = batch;
                return 0;
        }
        return pack_cursor_batch(c, row, ret);
}
