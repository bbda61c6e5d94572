/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/copy.h"

#include "base/alloc.h"
#include "log/store/pack-scratch.h"
#include "log/store/store-rewrite.h"

#define AHEAD_BYTES ((size_t) 256 << 10)
/* The minimum cost of a row or a range, so that a step is short even if it copies little. */
#define WORK_BYTES 512u

/* The results of the functions below, besides errors. */
enum progress {
        GO_ON,
        RANGE_ENDED,
        PACK_FULL,
};

void copy_close(struct copy *c) {
        for (size_t i = 0; i < ELEMENTSOF(c->cursors); i++) {
                pack_cursor_done(c->cursors + i);
                c->cursors[i] = (struct pack_cursor){ 0 };
        }
        c->cursor = NULL;
        c->writer = pack_writer_free(c->writer);
        c->store = store_unref(c->store);
}

void copy_reset(struct copy *c) {
        copy_close(c);
        c->result = pack_unref(c->result);
        c->n_firsts = mem_free(c->n_firsts);
        c->n_extents = c->n_firsts_allocated = 0;
        c->n_bytes = c->n_rows = c->last_partition = c->last_index = 0;
        c->is_in_range = false;
}

struct cold_object *copy_describe(const struct copy *c, const struct cold_name *name) {
        struct cold_object *o = cold_object_new(name, c->result);

        for (size_t i = 0; o && i < c->n_extents; i++)
                o->extents[i].n_first = c->n_firsts[i];
        return o;
}

static bool has_room(const struct copy *c, const struct pack_row *row) {
        return c->n_rows == 0 ||
               (c->n_rows < COPY_ROWS_MAX &&
                c->n_bytes + row->n_bytes + PACK_ROW_BYTES <= c->max_bytes &&
                (row->partition_id == c->last_partition || c->n_extents < c->max_extents));
}

static int
add_row(struct copy *c, struct copy_range *g, const struct pack_row *row, const uint8_t *batch) {
        int r;

        if (!has_room(c, row))
                return PACK_FULL;
        if (row->partition_id != c->last_partition) {
                if (!grow(c->n_firsts, c->n_firsts_allocated, c->n_extents + 1))
                        return -ENOMEM;
                c->n_firsts[c->n_extents++] =
                        (uint32_t) MIN(row->next_offset - row->base_offset, (uint64_t) UINT32_MAX);
                c->last_partition = row->partition_id;
        }
        r = pack_writer_add(c->writer, row, batch);
        if (r < 0)
                return r;

        c->n_bytes += row->n_bytes + PACK_ROW_BYTES;
        c->n_rows++;
        c->last_index = MAX(c->last_index, row->index);
        g->reached = row->next_offset;
        return GO_ON;
}

static int add_lost(struct copy *c, struct copy_range *g, uint64_t first, uint64_t end) {
        const struct pack_row row = {
                .partition_id = g->partition_id,
                .base_offset = MAX(first, g->reached),
                .next_offset = MIN(end, g->to),
        };

        return add_row(c, g, &row, NULL);
}

static int get_stuck(struct copy_range *g) {
        g->is_stuck = true;
        return RANGE_ENDED;
}

/* Handles the failure to read the offsets from @first up to @end. */
static int
on_unreadable(struct copy *c, struct copy_range *g, int error, uint64_t first, uint64_t end) {
        const bool is_corrupt = error == -EILSEQ || error == -EBADMSG;

        if (g->may_lose && is_corrupt)
                return add_lost(c, g, first, end);
        if (!g->source) {
                if (!is_corrupt)
                        return error;
                g->reached = MAX(g->reached, first);
                return get_stuck(g);
        }
        if (g->may_lose && error == IO_BUCKET_FAILED && bucket_error_is_missing(g->source->error))
                return add_lost(c, g, first, g->to);
        return is_corrupt ? -EILSEQ : error;
}

/* The partitions of a shard visit the same few packs in turn, so their cursors are kept. */
static struct pack_cursor *cursor_of(struct copy *c, struct io *io, const struct pack *p) {
        struct pack_cursor *cursor;

        for (size_t i = 0; i < ELEMENTSOF(c->cursors); i++)
                if (c->cursors[i].pack == p)
                        return c->cursors + i;

        cursor = c->cursors + c->next_cursor++ % ELEMENTSOF(c->cursors);
        pack_cursor_done(cursor);
        *cursor = (struct pack_cursor){
                .io = io, .pack = p, .ahead_bytes = AHEAD_BYTES, .is_strict = true
        };
        return cursor;
}

static int find_local_extent(struct copy *c, struct copy_range *g) {
        const struct store *s = c->store;
        const size_t i = store_find(s, g->partition_id, g->reached);
        const struct pack *p = i < s->n_packs ? s->packs[i] : NULL;

        if (g->reached < store_evicted_offset(s, g->partition_id) ||
            g->to > store_next_offset(s, g->partition_id) || (p && p->health == PACK_UNREADABLE))
                return get_stuck(g);
        if (!p) {
                g->reached = g->to;
                return RANGE_ENDED;
        }
        if (p->info.first_index > c->max_index)
                return RANGE_ENDED;

        c->extent = *pack_extent(p, g->partition_id);
        c->cursor = cursor_of(c, c->io, p);
        return GO_ON;
}

static int begin_extent(struct copy *c, struct copy_range *g) {
        int r = GO_ON;

        if (g->source) {
                c->extent = (struct pack_extent){
                        .partition_id = g->partition_id,
                        .first_offset = g->first_offset,
                        .next_offset = UINT64_MAX, /* its rows may continue after the range */
                        .first_row = g->first_row,
                        .n_rows = g->n_rows,
                };
                c->cursor = cursor_of(c, &g->source->io, &g->source->pack);
        } else
                r = find_local_extent(c, g);
        if (r != GO_ON)
                return r;

        /* A binary search in an object would cost a request for each step. */
        r = pack_cursor_seek(c->cursor, &c->extent, PACK_KEY_OFFSET, g->source ? 0 : g->reached);
        return r < 0 ? on_unreadable(c, g, r, g->reached, g->to) : GO_ON;
}

static int copy_row(struct copy *c, struct copy_range *g) {
        const uint8_t *batch;
        struct pack_row row;
        int r;

        r = pack_cursor_next(c->cursor, &row);
        if (r < 0)
                return on_unreadable(c, g, r, g->reached, g->to);
        if (r == 0 || row.base_offset >= g->to) {
                g->reached = MIN(MAX(g->reached, c->extent.next_offset), g->to);
                c->cursor = NULL;
                return GO_ON;
        }
        if (row.next_offset <= g->reached)
                return GO_ON;
        if (row.n_bytes == 0 && g->source)
                return add_lost(c, g, row.base_offset, row.next_offset);
        if (row.n_bytes > 0 && row.next_offset > g->to)
                return get_stuck(g);
        if (row.expires_at_ms > 0 && row.expires_at_ms <= c->expiry_horizon_ms)
                return GO_ON;
        if (!has_room(c, &row))
                return PACK_FULL;

        r = pack_cursor_batch(c->cursor, &row, &batch);
        return r < 0 ? on_unreadable(c, g, r, row.base_offset, row.next_offset)
                     : add_row(c, g, &row, batch);
}

static int advance(struct copy *c, struct copy_range *g) {
        if (!c->is_in_range) {
                g->reached = g->from;
                g->is_stuck = false;
                if (g->begins_pack && c->n_rows > 0)
                        return PACK_FULL;
                c->is_in_range = true;
        }
        if (g->reached >= g->to)
                return RANGE_ENDED;
        if (g->reached < g->lost_end)
                return add_lost(c, g, g->reached, g->lost_end);
        return c->cursor ? copy_row(c, g) : begin_extent(c, g);
}

static uint64_t bytes_read(const struct copy *c) {
        return c->cursor ? c->cursor->n_bytes_read : 0;
}

int copy_step(struct copy *c, uint64_t *io_bytes) {
        const uint64_t end_bytes = *io_bytes + STORE_STEP_BYTES;
        int r = GO_ON;

        if (!c->writer)
                r = pack_writer_new(c->io, c->dir, c->shard, NULL, 0, &c->writer);
        if (r >= 0 && c->is_scratch)
                pack_writer_make_scratch(c->writer);

        while (r >= 0 && r != PACK_FULL && c->at < c->n_ranges) {
                const struct pack_cursor *cursor = c->cursor;
                const uint64_t n_before = bytes_read(c);

                if (*io_bytes >= end_bytes)
                        return pack_writer_sync(c->writer) ?: 1;

                r = advance(c, c->ranges + c->at);
                *io_bytes += MAX(c->cursor == cursor ? bytes_read(c) - n_before : 0,
                                 (uint64_t) WORK_BYTES);
                if (r == RANGE_ENDED) {
                        c->at++;
                        c->cursor = NULL;
                        c->is_in_range = false;
                }
        }

        return r < 0 ? r : pack_writer_finish(c->writer, 0, c->last_index, &c->result);
}
