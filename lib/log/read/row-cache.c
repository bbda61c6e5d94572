/* SPDX-License-Identifier: Apache-2.0 */
#include "log/read/row-cache.h"

#include "base/alloc.h"
#include "log/read/row-table.h"
#include "log/shard-log-internal.h"

/* A scan reads about this much. A small cache scans less, and scales the thresholds that are derived from it. */
#define RANGE_BYTES_MAX (UINT64_C(16) << 20)
/* A read is wasteful if it costs this many times its own bytes. */
#define WASTE_FACTOR 3u

struct segment_rows {
        struct row_cache *cache;
        struct map extents; /* by partition and first offset */
        struct list tables;
        uint64_t covered_bytes;
        uint64_t visited_pos; /* the furthest that a wasteful read has come */
        uint64_t wasted_bytes;
};

struct row_cache {
        struct io *io;
        size_t limit_bytes;
        uint64_t range_bytes;
        struct row_cache_stats stats;
        struct list tables;   /* the least recently used first */
        bool is_thrashing;    /* the last table that had to make room had not paid off */
        size_t found_segment; /* the number of the segment that a search has last ended in */
        struct io_timer timer;
        void (*on_scanned)(void *userdata);
        void *userdata;

        /* The scan. */
        struct io_job job;
        struct segment *segment; /* NULL: there is none */
        struct segment_cursor cursor;
        struct row_limits limits;
        struct row_table *scanned;
};

static struct row_extent *extent_of(const struct map_node *n, uint64_t partition_id) {
        struct row_extent *e = n ? CONTAINER_OF(n, struct row_extent, node) : NULL;

        return e && e->partition_id == partition_id ? e : NULL;
}

static int extent_compare(const void *key, const struct map_node *n) {
        const struct row_extent *a = key, *b = CONTAINER_OF(n, struct row_extent, node);

        return CMP(a->partition_id, b->partition_id) ?: CMP(a->first_offset, b->first_offset);
}

/* ---- Tables ---- */

static void table_remove(struct row_table *t) {
        struct segment_rows *rows = t->segment->rows;

        for (size_t i = 0; i < t->n_extents; i++)
                if (t->extents[i].table)
                        map_remove(&rows->extents, &t->extents[i].node);
        list_remove(&t->by_use);
        list_remove(&t->of_segment);
        rows->covered_bytes -= t->to_pos - t->from_pos;
        rows->wasted_bytes = 0;
        rows->cache->stats.used_bytes -= row_table_memory(t);
        row_table_free(t);
}

static bool table_has_paid_off(const struct row_table *t) {
        return t->n_served_rows >= t->n_rows / 4;
}

/* If the timer cannot be set, the tables stay until they have to make room. */
static void set_timer(struct row_cache *c) {
        (void) io_timer_set(c->io, &c->timer, usec_add(io_now(c->io), ROW_CACHE_IDLE_USEC));
}

static void on_timer(_unused_ struct io_timer *timer, void *userdata) {
        struct row_cache *c = userdata;

        LIST_FOREACH(&c->tables, t, struct row_table, by_use)
                if (t->is_used)
                        t->is_used = false;
                else
                        table_remove(t); /* R3 */
        c->is_thrashing = false;
        if (!list_is_empty(&c->tables))
                set_timer(c);
}

static void table_insert(struct row_cache *c, struct segment *s, struct row_table *t) {
        if (list_is_empty(&c->tables))
                set_timer(c);
        t->segment = s;
        t->is_used = true;
        for (struct row_extent *e = t->extents; e && e < t->extents + t->n_extents; e++)
                if (map_insert(&s->rows->extents, e, &e->node, NULL) < 0)
                        e->table = NULL;
        list_append(&c->tables, &t->by_use);
        list_append(&s->rows->tables, &t->of_segment);
        s->rows->covered_bytes += t->to_pos - t->from_pos;
        c->stats.used_bytes += row_table_memory(t);

        LIST_FOREACH(&c->tables, oldest, struct row_table, by_use) {
                if (c->stats.used_bytes <= c->limit_bytes)
                        break; /* R3 */
                c->is_thrashing = !table_has_paid_off(oldest);
                table_remove(oldest);
        }
}

static void segment_free_rows(struct segment *s) {
        LIST_FOREACH(&s->rows->tables, t, struct row_table, of_segment)
                table_remove(t);
        s->rows = mem_free(s->rows);
}

/* Returns false if the segment cannot have rows. */
static bool segment_add_rows(struct row_cache *c, struct segment *s) {
        if (!s->rows) {
                s->rows = new0(struct segment_rows, 1);
                if (!s->rows)
                        return false;
                s->free_rows = segment_free_rows;
                s->rows->cache = c;
                map_init(&s->rows->extents, extent_compare);
                list_init(&s->rows->tables);
        }
        return s->end_pos <= UINT32_MAX;
}

/* ---- Scans ---- */

static int scan_run(struct io_job *job) {
        struct row_cache *c = CONTAINER_OF(job, struct row_cache, job);

        return row_table_build(&c->cursor, &c->limits, &c->scanned);
}

static void scan_clear(struct row_cache *c) {
        c->scanned = row_table_free(c->scanned);
        c->cursor.recent = log_buffer_view_free(c->cursor.recent);
        segment_cursor_done(&c->cursor);
        c->segment = segment_unref(c->segment);
}

static void scan_done(struct io_job *job, int r) {
        struct row_cache *c = CONTAINER_OF(job, struct row_cache, job);

        c->stats.scanned_bytes += c->cursor.n_bytes_read;
        if (r >= 0 && c->scanned->to_pos > c->scanned->from_pos)
                table_insert(c, c->segment, TAKE_PTR(c->scanned));
        else
                c->segment->rows->wasted_bytes = 0; /* readers report any error themselves (R2) */
        scan_clear(c);
        if (c->on_scanned)
                c->on_scanned(c->userdata);
}

/* Prepares the scan of a range around @pos, where an entry begins or ends. Returns false if none is needed. */
static bool
scan_prepare(struct row_cache *c, struct segment *s, uint64_t pos, uint64_t commit_index) {
        uint64_t from = SEGMENT_HEADER_BYTES, to = s->end_pos;

        LIST_FOREACH(&s->rows->tables, t, struct row_table, of_segment)
                if (t->from_pos <= pos)
                        from = MAX(from, t->to_pos);
                else
                        to = MIN(to, t->from_pos); /* R3 */
        if (pos < from || pos >= to || to - from < c->range_bytes / 256)
                return false;
        /* The other readers are probably close to this one, on either side. */
        if (pos - from > c->range_bytes / 2)
                from = pos;

        c->segment = segment_ref(s);
        c->limits = (struct row_limits){ MIN(to, from + c->range_bytes),
                                         commit_index,
                                         c->limit_bytes / 8 };
        segment_cursor_init(&c->cursor, s, s->end_pos, /* read_flags= */ 0);
        segment_cursor_seek(&c->cursor, from);
        return true;
}

static void scan_start(struct row_cache *c, struct log_buffer_view *recent) {
        c->cursor.recent = recent;
        io_submit(c->io, IO_LANE_READ, &c->job);
}

/* The waste that justifies a scan. Readers that have begun to waste usually continue, so it is a small part of the scan's
 * cost, unless the table would probably be evicted before it pays off. */
static uint64_t waste_max(const struct row_cache *c, const struct segment *s) {
        const uint64_t uncovered = s->end_pos - MIN(s->end_pos, s->rows->covered_bytes);

        return c->is_thrashing ? 4 * c->range_bytes : MAX(uncovered / 16, c->range_bytes / 64);
}

bool row_cache_note_miss(struct row_cache *c, const struct row_miss *m) {
        struct segment *s = m->segment;

        if (m->cost_bytes <= WASTE_FACTOR * m->useful_bytes ||
            (m->lag_bytes < c->range_bytes / 16 && m->cost_bytes < c->range_bytes / 256) || /* R4 */
            !segment_add_rows(c, s))
                return false;

        if (m->from_pos < s->rows->visited_pos) /* R4 */
                s->rows->wasted_bytes += m->cost_bytes - m->useful_bytes;
        s->rows->visited_pos = MAX(s->rows->visited_pos, m->to_pos);
        if (!c->segment && s->rows->wasted_bytes >= waste_max(c, s) &&
            scan_prepare(c, s, m->from_pos, m->commit_index)) {
                s->rows->wasted_bytes /= 2;
                scan_start(c, TAKE_PTR(*m->recent));
        }
        return c->segment == s;
}

/* Scans the range after a table of segment @i before its readers get there. */
static void scan_ahead(struct row_cache *c, struct shard_log *l, size_t i, struct row_table *t) {
        uint64_t pos = t->to_pos;
        struct segment *s = l->segments[i];

        if (c->segment || c->is_thrashing || t->is_continued || !table_has_paid_off(t))
                return;
        t->is_continued = true;
        if (t->n_extents <= WASTE_FACTOR ||
            (t->to_pos - t->from_pos) / t->n_rows >= LOG_SMALL_BATCH_BYTES)
                return; /* the index serves such data as well */

        if (pos >= s->end_pos && i + 1 < l->n_segments) {
                s = l->segments[i + 1];
                pos = SEGMENT_HEADER_BYTES;
        }
        if ((s->is_closed || pos + c->range_bytes / 16 < s->end_pos) && /* R4 */
            segment_add_rows(c, s) && scan_prepare(c, s, pos, l->commit_index))
                scan_start(c, log_buffer_view_new(&l->buffers));
}

/* ---- Searches ---- */

/* Returns the partition's first extent that ends after the offset, and the number of its segment. */
static const struct row_extent *find_extent(const struct shard_log *l,
                                            uint64_t partition_id,
                                            uint64_t offset,
                                            size_t *ret_segment) {
        const struct row_extent key = { .partition_id = partition_id, .first_offset = offset };
        struct row_cache *c = l->config.rows;
        const struct row_extent *e;

        if (!c || list_is_empty(&c->tables))
                return NULL;

        /* Try the segment of the last search first, because the partitions of a fetch are usually
         * in the same one. */
        *ret_segment = c->found_segment;
        if (*ret_segment < l->n_segments && l->segments[*ret_segment]->rows) {
                e = extent_of(map_find_le(&l->segments[*ret_segment]->rows->extents, &key),
                              partition_id);
                if (e && e->next_offset > offset)
                        return e;
        }

        for (size_t i = 0; i < l->n_segments; i++) {
                const struct segment_rows *rows = l->segments[i]->rows;

                if (!rows)
                        continue;
                e = extent_of(map_find_le(&rows->extents, &key), partition_id);
                if (!e || e->next_offset <= offset)
                        e = extent_of(map_find_ge(&rows->extents, &key), partition_id);
                *ret_segment = c->found_segment = i;
                if (e)
                        return e;
        }
        return NULL;
}

/* Returns the number of the last row that begins at or before the offset. */
static size_t find_row(const struct row_extent *e, uint64_t offset) {
        size_t low = 0;

        for (size_t high = e->n_rows; high - low > 1;) {
                const size_t middle = low + (high - low) / 2;

                if (e->rows[middle].base_offset <= offset)
                        low = middle;
                else
                        high = middle;
        }
        return low;
}

bool row_cache_locate(const struct shard_log *l,
                      uint64_t partition_id,
                      uint64_t offset,
                      struct log_layout *ret) {
        size_t i;
        const struct row_extent *e = find_extent(l, partition_id, offset, &i);

        if (!e || e->first_offset > offset)
                return false;
        log_layout_set_averages(ret, e->n_bytes, e->n_rows, e->next_offset - e->first_offset);
        return true;
}

struct segment *row_cache_plan(struct shard_log *l, uint64_t partition_id, struct read_plan *plan) {
        struct row_cache *c = l->config.rows;
        size_t i = 0;
        const struct row_extent *e = find_extent(l, partition_id, plan->offset, &i);

        if (e && e->first_offset > plan->offset)
                plan->limit_offset = MIN(plan->limit_offset, e->first_offset);

        for (uint64_t offset = plan->offset; e && e->first_offset <= offset;
             e = extent_of(map_next(&e->node), partition_id)) {
                const size_t n_before = plan->n;
                const bool needs_more = row_extent_plan(e, find_row(e, offset), plan);

                c->stats.n_served_rows += plan->n - n_before;
                e->table->n_served_rows += plan->n - n_before;
                e->table->is_used = true;
                list_remove(&e->table->by_use);
                list_append(&c->tables, &e->table->by_use);
                scan_ahead(c, l, i, e->table);
                if (!needs_more)
                        break;
                offset = e->next_offset;
        }
        return plan->n > 0 ? l->segments[i] : NULL;
}

static int64_t time_of(const struct row_extent *e, size_t i) {
        return e->table->origins[e->rows[i].origin].append_time_ms;
}

uint64_t row_cache_find_time(const struct shard_log *l, uint64_t partition_id, int64_t time_ms) {
        const struct row_extent *e;
        size_t segment, low = 0;
        uint64_t offset = 0;

        while ((e = find_extent(l, partition_id, offset, &segment)) && e->next_offset > offset &&
               time_of(e, e->n_rows - 1) < time_ms)
                offset = e->next_offset;
        if (!e || e->next_offset <= offset || e->table->has_gaps)
                return UINT64_MAX;

        for (size_t high = e->n_rows - 1; low < high;) {
                const size_t middle = low + (high - low) / 2;

                if (time_of(e, middle) < time_ms)
                        low = middle + 1;
                else
                        high = middle;
        }
        /* R2: the batch before it must be known to be older. */
        return low > 0 || e->first_offset == 0 ? e->rows[low].base_offset : UINT64_MAX;
}

/* ---- The cache ---- */

struct row_cache *row_cache_new(struct io *io,
                                size_t limit_bytes,
                                void (*on_scanned)(void *userdata),
                                void *userdata) {
        struct row_cache *c = new (struct row_cache, 1);

        if (!c)
                return NULL;
        *c = (struct row_cache){
                .io = io,
                .limit_bytes = limit_bytes,
                .range_bytes = MIN((uint64_t) limit_bytes / 4, RANGE_BYTES_MAX),
                .timer = { .on_timer = on_timer, .userdata = c },
                .on_scanned = on_scanned,
                .userdata = userdata,
                .job = { .run = scan_run, .done = scan_done },
        };
        list_init(&c->tables);
        return c;
}

struct row_cache *row_cache_free(struct row_cache *c) {
        if (!c)
                return NULL;

        io_cancel(c->io, &c->job);
        scan_clear(c);
        io_timer_cancel(c->io, &c->timer);
        assert(list_is_empty(&c->tables));
        return mem_free(c);
}

struct row_cache_stats row_cache_stats(const struct row_cache *c) {
        return c->stats;
}

bool row_cache_is_scanning(const struct row_cache *c) {
        return c->segment;
}
