/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A walk reads the wanted rows of each pack of a stretch, sorts them by entry, and merges them. Whatever looks corrupt
 * may only have been replaced by the cleaner, so the manifest is read again first. If the pack has gone from it, the
 * walk continues in the new version, after the last row that it returned.
 */
#include "offline/store-walk.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/radix.h"
#include "log/segments/cursor.h"
#include "log/segments/segment.h"
#include "log/store/preload.h"
#include "state/state.h"

/* With 1,000 partitions in a sorted pack, each read still has several pages. */
#define GATHER_BYTES ((size_t) 16 << 20)

/* ---- Opening ---- */

static bool has_damaged_pack(const struct store *s) {
        for (size_t i = 0; i < s->n_packs; i++)
                if (s->packs[i]->health != PACK_INTACT)
                        return true;
        return false;
}

int store_open_unlocked(struct io *io, const char *dir, uint64_t shard, struct store **ret) {
        for (;;) {
                _cleanup_(store_unrefp) struct store *s = NULL;
                _cleanup_(store_unrefp) struct store *now = NULL;
                int r;

                r = store_open(io, dir, shard, &s);
                if (r >= 0 && has_damaged_pack(s))
                        r = store_open_manifest(io, dir, shard, &now);
                if (r < 0)
                        return r;
                if (!now || now->sequence == s->sequence) {
                        *ret = TAKE_PTR(s);
                        return 0;
                }
        }
}

int store_still_lists(struct io *io, const char *dir, uint64_t shard, const struct pack *p) {
        _cleanup_(store_unrefp) struct store *s = NULL;
        int r;

        r = store_open_manifest(io, dir, shard, &s);
        if (r < 0)
                return r;
        for (size_t i = 0; i < s->n_packs; i++)
                if (s->packs[i]->info.id == p->info.id)
                        return 1;
        return s->is_lost;
}

const char *pack_describe_damage(struct io *io, const struct pack *p, const char **ret_path) {
        struct io_stat st;

        *ret_path = p->path;
        if (p->health == PACK_REBUILT)
                return "the end of the pack is corrupt; its rows are intact";
        if (io_stat(io, p->path, &st) == -ENOENT)
                return "the pack is missing";
        if (io_stat(io, p->data_path, &st) != -ENOENT)
                return "the pack is corrupt";

        *ret_path = p->data_path;
        return "the pack's segment is missing";
}

bool store_find_loss(const struct store *s,
                     uint64_t partition_id,
                     uint64_t from,
                     uint64_t to,
                     struct store_loss *ret) {
        while (from < to) {
                const struct pack_extent *e = NULL;
                const struct pack *bad = NULL;

                for (size_t i = store_find(s, partition_id, from); i < s->n_packs && !e; i++) {
                        e = pack_extent(s->packs[i], partition_id);
                        if (!bad && store_may_have_lost(s, i, partition_id))
                                bad = s->packs[i];
                }
                if ((bad || s->is_lost) && (!e || e->first_offset > from)) {
                        *ret = (struct store_loss){ .first = from,
                                                    .end = e ? MIN(e->first_offset, to) : to,
                                                    .pack = bad };
                        return true;
                }
                if (!e || e->next_offset <= from)
                        break;
                from = e->next_offset;
        }
        return false;
}

int store_restore_partitions(const struct store *s, struct state *state) {
        if (s->sequence > 0 || s->is_lost)
                state->policies.is_enabled = true;

        for (size_t i = 0; i < s->n_partitions; i++) {
                struct partition *p;
                int r;

                r = state_get_partition(state, s->partitions[i].id, &p);
                if (r < 0)
                        return r;
                p->next_offset = MAX(p->next_offset, s->partitions[i].next_offset);
        }
        return 0;
}

/* ---- Walking ---- */

/* One pack of the current stretch. */
struct source {
        struct pack_cursor cursor;
        struct pack_row *rows;
        size_t n_rows, n_rows_allocated, next_row;
        bool has_lost_range;
        struct preload preload;
        size_t n_gathered; /* rows */
};

struct store_walk {
        struct io *io;
        struct store_walk_config config;
        struct store *store;
        size_t next_pack;
        struct source sources[PACK_SLOTS];
        struct source *current; /* whose rows are being loaded, or that has the next row */
        struct pack_row last;   /* that was returned */
};

static void close_sources(struct store_walk *w) {
        for (struct source *x = w->sources; x < w->sources + PACK_SLOTS; x++) {
                pack_cursor_done(&x->cursor);
                preload_reset(&x->preload);
                mem_free(x->rows);
                *x = (struct source){};
        }
}

static int walk_open(struct store_walk *w) {
        close_sources(w);
        w->store = store_unref(w->store);
        w->next_pack = 0;

        return (w->config.is_rescuing ? store_open_rescuing : store_open_unlocked)(
                w->io, w->config.dir, w->config.shard, &w->store);
}

int store_walk_new(struct io *io, const struct store_walk_config *config, struct store_walk **ret) {
        _cleanup_(store_walk_freep) struct store_walk *w = new0(struct store_walk, 1);
        int r;

        if (!w)
                return -ENOMEM;
        w->io = io;
        w->config = *config;
        r = walk_open(w);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(w);
        return 0;
}

struct store_walk *store_walk_free(struct store_walk *w) {
        if (!w)
                return NULL;

        close_sources(w);
        store_unref(w->store);
        return mem_free(w);
}

const struct store *store_walk_store(const struct store_walk *w) {
        return w->store;
}

static int compare_rows(const void *a, const void *b) {
        const struct pack_row *x = a, *y = b;

        if (x->index != y->index)
                return CMP(x->index, y->index);
        if (x->partition_id != y->partition_id)
                return CMP(x->partition_id, y->partition_id);
        return CMP(x->base_offset, y->base_offset);
}

static uint64_t row_index(const void *row) {
        return ((const struct pack_row *) row)->index;
}

static bool wants(const struct store_walk *w, const struct pack_row *row) {
        return row->partition_id != PARTITION_OUTCOMES &&
               (!w->config.wants || w->config.wants(w->config.userdata, row));
}

static int add_row(struct store_walk *w, const struct pack_row *row) {
        struct source *x = w->current;

        if (!wants(w, row))
                return 0;
        if (!grow(x->rows, x->n_rows_allocated, x->n_rows + 1))
                return -ENOMEM;

        x->rows[x->n_rows++] = *row;
        x->has_lost_range = x->has_lost_range || row->n_bytes == 0;
        return 0;
}

static int add_extent(struct store_walk *w, const struct pack_extent *e) {
        struct pack_row row = {
                .partition_id = e->partition_id,
                .base_offset = e->first_offset,
                .next_offset = e->next_offset,
                .append_time_ms = e->n_lost > 0 ? 0 : e->last_time_ms,
        };
        int r = 0;

        if (!wants(w, &row))
                return 0;
        pack_cursor_begin(&w->current->cursor, e);
        while (r >= 0 && (r = pack_cursor_next(&w->current->cursor, &row)) > 0)
                r = add_row(w, &row);
        return r;
}

static int add_entry(struct store_walk *w, const struct entry *e, uint64_t pos) {
        int r = 0;

        pos += entry_front_size(e);
        for (unsigned i = 0; i < e->n_slices && r >= 0; pos += e->slices[i++].batch_bytes) {
                const struct entry_slice *slice = e->slices + i;
                struct pack_row row = {
                        .partition_id = slice->partition_id,
                        .index = e->index,
                        .term = e->term,
                        .append_time_ms = e->append_time_ms,
                        .not_before_ms = slice->not_before_ms,
                        .expires_at_ms = slice->expires_at_ms,
                        .priority = slice->priority,
                        .n_bytes = slice->batch_bytes,
                        .pos = (uint32_t) pos,
                };

                if (pack_row_describe(&row, slice->batch) >= 0)
                        r = add_row(w, &row);
        }
        return r;
}

/* Finds the batches of ID.seg without the rows of ID.pack. Return: 1; 0 that file is unreadable too. */
static int rescue_segment(struct store_walk *w, const struct pack *p) {
        _cleanup_(segment_unrefp) struct segment *segment = NULL;
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        uint8_t block[SEGMENT_HEADER_BYTES];
        struct segment_header header;
        struct segment_cursor c;
        struct entry e;
        uint64_t pos;
        int r;

        r = io_open(w->io, p->data_path, IO_OPEN_READ, &file);
        if (r < 0)
                return r == -ENOENT || r == -EIO ? 0 : r;
        if (io_pread(file, block, sizeof(block), 0, /* flags= */ 0) != (ssize_t) sizeof(block) ||
            segment_header_decode(block, &header) < 0)
                return 0;
        r = segment_new(file, w->config.dir, &header, &segment);
        if (r < 0)
                return r;

        segment_cursor_init(&c,
                            segment,
                            MAX(p->info.data_bytes - p->info.data_bytes % LOG_SECTOR_BYTES,
                                SEGMENT_HEADER_BYTES),
                            /* read_flags= */ 0);
        c.read_bytes = SEGMENT_CURSOR_READ_BYTES_MAX;
        while (r >= 0 && (r = segment_cursor_next(&c, ENTRY_VERIFY_HEADER, &e, &pos)) != 0)
                if (r == -EBADMSG)
                        r = segment_cursor_resync(&c);
                else if (r > 0 && e.n_slices > 0 && e.index >= p->info.first_index)
                        r = add_entry(w, &e, pos);
        segment_cursor_done(&c);
        return r < 0 ? r : 1;
}

static int rescue_pack(struct store_walk *w, const struct pack *p) {
        int r;

        r = p->info.has_segment ? rescue_segment(w, p) : 0;
        for (uint32_t i = 0; r == 0 && i < p->info.n_rows; i++) {
                struct pack_row row;

                r = pack_cursor_row(&w->current->cursor, i, &row);
                r = r == -EBADMSG ? 0 : r < 0 ? r : add_row(w, &row);
        }
        return MIN(r, 0);
}

static int load_rows(struct store_walk *w, const struct pack *p) {
        struct source *x = w->current;
        int r = 0;

        x->cursor = (struct pack_cursor){ .io = w->io, .pack = p };
        if (p->info.last_index < MAX(w->config.from_index, w->last.index) ||
            p->info.first_index > w->config.to_index)
                return 0;

        if (p->health == PACK_UNREADABLE && w->config.is_rescuing)
                r = rescue_pack(w, p);
        for (size_t i = 0; i < p->n_extents && r >= 0; i++)
                r = add_extent(w, p->extents + i);
        if (r < 0 || x->n_rows == 0)
                return r;

        /* A row without an entry goes just before the next one of its partition. */
        for (size_t i = x->n_rows; i > 0; i--) {
                struct pack_row *row = x->rows + i - 1;

                if (row->index == 0)
                        row->index = i < x->n_rows && row[1].partition_id == row->partition_id
                                             ? row[1].index
                                             : p->info.last_index;
        }
        /* Only rescued rows may be out of the order of partitions and offsets. */
        if (p->health != PACK_UNREADABLE)
                return radix_sort(x->rows, x->n_rows, sizeof(*x->rows), row_index);
        qsort(x->rows, x->n_rows, sizeof(*x->rows), compare_rows);
        return 0;
}

/* Return: 1 the current pack was replaced, and the walk has started over; 0 it is still listed. */
static int restart_if_replaced(struct store_walk *w) {
        int r;

        r = store_still_lists(w->io, w->config.dir, w->config.shard, w->current->cursor.pack);
        if (r != 0)
                return MIN(r, 0);
        r = walk_open(w);
        return r < 0 ? r : 1;
}

/* Opens the packs of the next stretch, and divides the memory among them in proportion to the size
 * of their batches. Return: 1; 0 no stretch is left; an error. */
static int next_stretch(struct store_walk *w) {
        const size_t first = w->next_pack;
        uint64_t n_bytes = 1;
        int r = 0;

        close_sources(w);
        if (first == w->store->n_packs)
                return 0;

        w->next_pack = store_stretch_end(w->store, first);
        for (size_t i = first; i < w->next_pack; i++)
                n_bytes += w->store->packs[i]->info.data_bytes;
        for (size_t i = first; r == 0 && i < w->next_pack; i++) {
                const struct pack *p = w->store->packs[i];

                w->current = w->sources + (i - first);
                w->current->preload.max_bytes = GATHER_BYTES * p->info.data_bytes / n_bytes;
                r = load_rows(w, p);
                if (r >= 0 && w->current->has_lost_range)
                        r = restart_if_replaced(w);
        }
        return r < 0 ? r : 1;
}

/* Returns the source with the oldest row that is left, or NULL. */
static struct source *next_source(struct store_walk *w) {
        struct source *next = NULL;

        for (struct source *x = w->sources; x < w->sources + PACK_SLOTS && x->cursor.pack; x++)
                if (x->next_row < x->n_rows &&
                    (!next || compare_rows(x->rows + x->next_row, next->rows + next->next_row) < 0))
                        next = x;
        return next;
}

/* Loads the batches of the rows from position @at on, as far as they fit. */
static void gather_rows(struct source *x, size_t at, uint64_t to_index) {
        preload_reset(&x->preload);
        while (at < x->n_rows && x->rows[at].index <= to_index &&
               preload_add(&x->preload, x->rows + at))
                at++;
        x->n_gathered = at;
        while (preload_load(&x->preload, &x->cursor))
                ;
}

int store_walk_next(struct store_walk *w, struct store_item *ret) {
        for (;;) {
                struct source *x = next_source(w);
                const uint8_t *batch = NULL;
                const struct pack_row *row;
                int r;

                if (!x) {
                        r = next_stretch(w);
                        if (r <= 0)
                                return r;
                        continue;
                }

                w->current = x;
                row = x->rows + x->next_row++;
                if (row->index < w->config.from_index || row->index > w->config.to_index ||
                    compare_rows(row, &w->last) <= 0)
                        continue;

                if (x->next_row > x->n_gathered)
                        gather_rows(x, x->next_row - 1, w->config.to_index);
                r = preload_batch(&x->preload, &x->cursor, row, &batch);
                if (r == -EBADMSG)
                        r = restart_if_replaced(w);
                if (r < 0)
                        return r;
                if (r > 0)
                        continue;

                w->last = *row;
                *ret = (struct store_item){
                        .row = *row,
                        .batch = batch,
                        .path = row->n_bytes > 0 ? x->cursor.pack->data_path : x->cursor.pack->path,
                };
                return 1;
        }
}

struct entry store_item_entry(const struct store_item *item, struct entry_slice *slice) {
        *slice = (struct entry_slice){
                .partition_id = item->row.partition_id,
                .base_offset = item->row.base_offset,
                .not_before_ms = item->row.not_before_ms,
                .expires_at_ms = item->row.expires_at_ms,
                .priority = item->row.priority,
                .batch = item->batch,
                .batch_bytes = item->row.n_bytes,
        };
        return (struct entry){
                .index = item->row.index,
                .term = item->row.term,
                .append_time_ms = item->row.append_time_ms,
                .kind = ENTRY_PRODUCE,
                .n_slices = 1,
                .slices = slice,
        };
}
