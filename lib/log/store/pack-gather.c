/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/pack-gather.h"

#include "base/alloc.h"
#include "base/radix.h"

/* A larger batch is worth a read of its own. */
#define ITEM_BYTES_MAX (UINT32_C(32) << 10)
#define READ_BYTES ((size_t) 256 << 10)
#define LOAD_BYTES ((size_t) 1 << 20)
/* Reading across a gap of this size costs about as much as another system call. */
#define GAP_BYTES 4096u
/* If the file takes more passes than this, reading all gaps in each of them would multiply the bytes read. */
#define PASSES_MAX 4u
#define NARROW_GAP_BYTES 256u
#define HUGE_PAGE_BYTES ((size_t) 2 << 20)
#define PREFETCH_BYTES 1024u
#define CACHE_LINE_BYTES 64u

struct gather_item {
        uint32_t pos, n_bytes;
        uint32_t
                at; /* its position in pack_gather.items, and once it is loaded, in pack_gather.data */
};

/* Each item is in two lists. */
#define ITEM_COST_BYTES (2 * sizeof(struct gather_item))

/* Huge pages save most page faults, and most TLB misses of the reader. */
static size_t mapped_bytes(const struct pack_gather *g) {
        return ALIGN_TO(g->data_bytes,
                        g->data_bytes < HUGE_PAGE_BYTES ? IO_SECTOR_BYTES_MAX : HUGE_PAGE_BYTES);
}

void pack_gather_reset(struct pack_gather *g) {
        mem_free(g->items);
        mem_free(g->by_pos);
        if (g->data)
                io_unmap(g->io, g->data, mapped_bytes(g));
        *g = (struct pack_gather){ .max_bytes = g->max_bytes,
                                   .n_counted_bytes = g->n_counted_bytes };
}

static bool takes_row(const struct pack_gather *g, const struct pack_row *row) {
        return row->n_bytes > 0 && row->n_bytes <= ITEM_BYTES_MAX &&
               row->n_bytes + ITEM_COST_BYTES <= g->max_bytes;
}

bool pack_gather_add(struct pack_gather *g, const struct pack_row *row) {
        assert(g->n_loaded == 0);
        assert(g->max_bytes <= UINT32_MAX);

        if (!takes_row(g, row))
                return true;
        if (g->data_bytes + row->n_bytes + (g->n_items + 1) * ITEM_COST_BYTES > g->max_bytes ||
            !grow(g->items, g->n_items_allocated, g->n_items + 1)) {
                g->is_full = g->n_items > 0;
                return !g->is_full;
        }

        g->items[g->n_items] =
                (struct gather_item){ row->pos, row->n_bytes, (uint32_t) g->n_items };
        g->n_items++;
        g->data_bytes += row->n_bytes;
        return true;
}

static uint64_t item_pos(const void *item) {
        return ((const struct gather_item *) item)->pos;
}

static int begin_loading(struct pack_gather *g, struct io *io) {
        bool is_huge;

        g->io = io;
        g->data = io_map(io, mapped_bytes(g), &is_huge);
        g->by_pos = new (struct gather_item, g->n_items);
        if (!g->data || !g->by_pos)
                return -ENOMEM;

        memcpy(g->by_pos, g->items, g->n_items * sizeof(*g->items));
        return radix_sort(g->by_pos, g->n_items, sizeof(*g->by_pos), item_pos);
}

/* Loads the next batches that are close enough together for one read. Return: 0; -EIO. */
static int
load_run(struct pack_gather *g, struct io_file *file, size_t gap_bytes, uint8_t *buffer) {
        const struct gather_item *first = g->by_pos + g->n_loaded, *end = first;
        bool has_gaps = false;
        size_t n = 0;

        for (; end < g->by_pos + g->n_items; end++) {
                const size_t from = end->pos - first->pos;

                if (from > n + gap_bytes || from + end->n_bytes > READ_BYTES)
                        break;
                if (from < n)
                        return -EIO; /* the rows overlap */
                has_gaps |= from > n;
                n = from + end->n_bytes;
        }
        if (io_pread(file,
                     has_gaps ? buffer : g->data + g->loaded_bytes,
                     n,
                     first->pos,
                     /* flags= */ 0) != (ssize_t) n)
                return -EIO;

        g->n_counted_bytes += n;
        for (const struct gather_item *item = first; item < end; item++) {
                if (has_gaps)
                        memcpy(g->data + g->loaded_bytes,
                               buffer + (item->pos - first->pos),
                               item->n_bytes);
                g->items[item->at].at = (uint32_t) g->loaded_bytes;
                g->loaded_bytes += item->n_bytes;
                g->n_counted_bytes -= item->n_bytes / 2;
                g->n_loaded++;
        }
        return 0;
}

bool pack_gather_load(struct pack_gather *g, const struct pack_cursor *c) {
        const uint64_t end_bytes = g->n_counted_bytes + LOAD_BYTES;
        const size_t gap_bytes = g->is_full && c->pack->info.data_bytes / PASSES_MAX > g->max_bytes
                                         ? NARROW_GAP_BYTES
                                         : GAP_BYTES;
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) uint8_t *buffer = NULL;
        int r;

        if (g->n_loaded == g->n_items)
                return false;

        buffer = mem_alloc(READ_BYTES);
        r = buffer ? io_open(c->io, c->pack->data_path, IO_OPEN_READ, &file) : -ENOMEM;
        if (r >= 0 && g->n_loaded == 0)
                r = begin_loading(g, c->io);
        while (r >= 0 && g->n_loaded < g->n_items && g->n_counted_bytes < end_bytes)
                r = load_run(g, file, gap_bytes, buffer);
        if (r < 0)
                g->n_items = g->n_loaded = 0; /* I1 */
        return true;
}

static void
list_rows(struct pack_gather *g, const struct pack_cursor *c, const struct store_rules *rules) {
        _cleanup_(pack_cursor_done) struct pack_cursor rows = { .io = c->io, .pack = c->pack };

        pack_gather_reset(g);
        for (g->end_row = c->next_row; g->end_row < c->pack->info.n_rows; g->end_row++) {
                struct pack_row row;

                if (pack_cursor_row(&rows, g->end_row, &row) >= 0 &&
                    (!rules || store_rules_keep(rules, &row)) && !pack_gather_add(g, &row))
                        break;
        }
}

bool pack_gather_ahead(struct pack_gather *g,
                       const struct pack_cursor *c,
                       const struct store_rules *rules) {
        /* In any other pack, the batches are in the order of the rows. */
        if (!c->pack->info.has_segment || c->pack->n_extents < 2 || g->max_bytes == 0)
                return false;

        if (c->next_row >= g->end_row)
                list_rows(g, c, rules);
        return g->n_loaded < g->n_items && pack_gather_load(g, c);
}

/* The reader jumps around in the data, which the processor cannot foresee. */
static void prefetch(const struct pack_gather *g, const struct gather_item *item) {
        for (size_t i = 0; i < MIN(item->n_bytes, PREFETCH_BYTES); i += CACHE_LINE_BYTES)
                __builtin_prefetch(g->data + item->at + i);
}

int pack_gather_batch(struct pack_gather *g,
                      struct pack_cursor *c,
                      const struct pack_row *row,
                      const uint8_t **ret) {
        assert(g->n_loaded == g->n_items);

        while (g->next_item < g->n_items && takes_row(g, row)) {
                const struct gather_item *item = g->items + g->next_item++;

                g->n_counted_bytes += item->n_bytes / 2;
                if (item->pos != row->pos)
                        continue;
                if (g->next_item < g->n_items)
                        prefetch(g, item + 1);
                if (item->n_bytes != row->n_bytes || !pack_row_matches(row, g->data + item->at))
                        break;
                *ret = g->data + item->at;
                return 0;
        }
        return pack_cursor_batch(c, row, ret);
}
