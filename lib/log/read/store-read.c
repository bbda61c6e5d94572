/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of log/store/store.h. */
#include "log/read/store-read.h"

#include "batch/filler.h"
#include "log/read/around.h"

#define AHEAD_BYTES_MAX ((size_t) 1 << 20)
/* After a shorter extent, the kernel's read-ahead would mostly bring other partitions from the disk. */
#define SHORT_EXTENT_BYTES (UINT32_C(2) << 20)

struct reading {
        struct io *io;
        const struct store *store;
        const struct store_query *query;
        struct read_result *result;
        uint64_t next_offset;
        uint64_t end_offset;
        bool is_full;
        bool is_strict; /* pack_cursor.is_strict */
};

/* The slice shares @window, which holds the batch. */
static int
add_slice(struct reading *g, const struct pack_row *row, const uint8_t *batch, struct buf *window) {
        const struct log_read_slice slice =
                store_slice_of(row, (struct slice){ window, batch, row->n_bytes });

        if (read_result_add(g->result, &slice) < 0)
                return -ENOMEM;
        g->next_offset = row->next_offset;
        g->is_full = g->result->n_bytes >= g->query->max_bytes || g->next_offset >= g->end_offset ||
                     g->query->what != PACK_KEY_OFFSET;
        return 0;
}

/* Adds empty batches for the removed offsets up to @to_offset. */
static int add_removed(struct reading *g, uint64_t to_offset, int64_t time_ms) {
        to_offset = MIN(to_offset, g->end_offset);

        while (g->query->what == PACK_KEY_OFFSET && !g->is_full && g->next_offset < to_offset) {
                const uint64_t n = MIN(to_offset - g->next_offset, FILLER_MESSAGES_MAX);
                _cleanup_(buf_unrefp) struct buf *b = buf_new(BATCH_HEADER_BYTES);
                int r;

                if (!b)
                        return -ENOMEM;
                filler_make(b->data, n);
                be64_store(b->data, g->next_offset);
                r = add_slice(g,
                              &(struct pack_row){
                                      .base_offset = g->next_offset,
                                      .next_offset = g->next_offset + n,
                                      .append_time_ms = time_ms,
                                      .n_bytes = BATCH_HEADER_BYTES,
                              },
                              b->data,
                              b);
                if (r < 0)
                        return r;
        }
        return 0;
}

/* Ends a read by offset at corruption. If it has something to return, the next read reports it. */
static int meet_corruption(struct reading *g, struct pack *p, uint64_t next_good_offset) {
        if (g->query->what != PACK_KEY_OFFSET)
                return 0;

        g->is_full = true;
        if (g->result->n_slices > 0)
                return 0;
        g->result->bad_pack = p;
        g->result->next_good_offset = next_good_offset;
        return -EBADMSG;
}

static int
take_row(struct reading *g, struct pack *p, struct pack_cursor *c, const struct pack_row *row) {
        const struct store_query *q = g->query;
        const uint8_t *batch;
        int r;

        r = add_removed(g, row->base_offset, row->append_time_ms);
        if (r < 0 || g->is_full)
                return r;
        if (row->base_offset >= g->end_offset ||
            (g->result->n_bytes > 0 &&
             g->result->n_bytes + row->n_bytes > q->max_bytes + LOG_READ_OVER_BYTES)) {
                g->is_full = true;
                return 0;
        }

        /* A reader that wants few messages gets little read-ahead. */
        c->ahead_bytes = MIN(q->max_bytes - MIN(q->max_bytes, g->result->n_bytes), AHEAD_BYTES_MAX);
        if (g->end_offset - row->base_offset < AHEAD_BYTES_MAX)
                c->ahead_bytes = MIN(c->ahead_bytes,
                                     2 * (g->end_offset - row->base_offset) * row->n_bytes /
                                             (row->next_offset - row->base_offset));
        /* Load around the batch only in a former segment, because a sorted pack has no batches of
         * other partitions in between. A failure to open the file is ignored here, because
         * pack_cursor_batch() reports it. */
        if (q->loads_around && p->info.has_segment && row->n_bytes >= AROUND_BATCH_BYTES_MIN &&
            row->n_bytes <= ENTRY_BYTES_MAX &&
            (c->data_file || io_open(c->io, p->data_path, IO_OPEN_READ, &c->data_file) >= 0))
                file_load_around(c->data_file, row->pos, row->n_bytes);
        r = pack_cursor_batch(c, row, &batch);
        if (r == -EBADMSG)
                return meet_corruption(g, p, row->next_offset);
        if (r < 0)
                return r;
        return add_slice(g, row, batch, c->window);
}

static int read_extent(struct reading *g, struct pack *p, const struct pack_extent *e) {
        _cleanup_(pack_cursor_done) struct pack_cursor own = { .io = g->io };
        const struct store_query *q = g->query;
        struct pack_cursor *c = q->cursor ?: &own;
        const uint64_t key = q->what == PACK_KEY_OFFSET ? g->next_offset : q->key;
        const struct pack_row summary = {
                .next_offset = e->next_offset,
                .append_time_ms = e->last_time_ms,
                .max_timestamp_ms = e->max_timestamp_ms,
        };
        struct pack_row row;
        int r;

        if (pack_row_is_before(&summary, q->what, key))
                return 0;

        assert(p);
        pack_cursor_switch(c, p);
        c->is_strict = g->is_strict;
        c->is_random = !p->info.has_segment && e->n_bytes < SHORT_EXTENT_BYTES;
        if (g->store) /* the reads of the bucket are sized by its cache */
                pack_cursor_expect(
                        c, e, g->next_offset, g->end_offset, q->max_bytes - g->result->n_bytes);
        c->n_bytes_read = 0;
        r = pack_cursor_seek(c, e, q->what, key);
        while (r >= 0 && !g->is_full && (r = pack_cursor_next(c, &row)) > 0)
                if (!pack_row_is_before(&row, q->what, key))
                        r = take_row(g, p, c, &row);
        g->result->n_bytes_read += c->n_bytes_read;
        return MIN(r, 0);
}

int store_read_object(struct io *io,
                      struct pack *p,
                      const struct pack_extent *e,
                      bool may_lose,
                      const struct store_query *q,
                      struct read_result *result) {
        struct reading g = {
                .io = io,
                .query = q,
                .result = result,
                .next_offset = q->what == PACK_KEY_OFFSET ? q->key : 0,
                .end_offset = q->limit_offset,
                .is_strict = !may_lose,
        };
        int r;

        read_result_done(result);
        r = e ? read_extent(&g, p, e) : 0;
        if (r >= 0)
                r = add_removed(&g, g.end_offset, e ? e->last_time_ms : 0);
        return read_result_finish(result) ?: r;
}

bool store_query_is_evicted(const struct store *s, const struct store_query *q) {
        const uint64_t evicted_offset = store_evicted_offset(s, q->partition_id);

        return q->what == PACK_KEY_OFFSET ? q->key < evicted_offset
                                          : evicted_offset > 0 && !q->skips_evicted;
}

int store_read(struct io *io,
               const struct store *s,
               const struct store_query *q,
               struct read_result *result) {
        const uint64_t store_end = store_next_offset(s, q->partition_id);
        struct reading g = {
                .io = io,
                .store = s,
                .query = q,
                .result = result,
                .next_offset = q->what == PACK_KEY_OFFSET ? q->key : 0,
                .end_offset = MIN(store_end, q->limit_offset),
        };
        struct pack *unreadable = NULL;
        int r = 0;

        read_result_done(result);
        if (g.next_offset >= g.end_offset)
                return 0;
        if (store_query_is_evicted(s, q))
                return -EREMOTE; /* I5 */

        for (size_t i = store_find(s, q->partition_id, g.next_offset);
             i < s->n_packs && r >= 0 && !g.is_full;
             i++) {
                struct pack *p = s->packs[i];
                const struct pack_extent *e = pack_extent(p, q->partition_id);

                if (!unreadable && store_may_have_lost(s, i, q->partition_id))
                        unreadable = p;
                if (!e)
                        continue;
                if (unreadable && e->first_offset > g.next_offset)
                        r = meet_corruption(&g, unreadable, e->first_offset); /* I2 */
                unreadable = NULL;
                if (r >= 0 && !g.is_full)
                        r = read_extent(&g, p, e);
        }
        if (r >= 0 && !g.is_full)
                r = unreadable ? meet_corruption(&g, unreadable, store_end)
                               : add_removed(&g, store_end, s->last_time_ms);

        return r < 0 ? r : read_result_finish(result);
}
