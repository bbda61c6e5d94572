/* SPDX-License-Identifier: Apache-2.0 */
#include "log/read/row-table.h"

#include "base/alloc.h"
#include "base/crc32c.h"
#include "batch/batch-format.h"

#define SLOTS_MIN 256u
/* The entries are decoded while they are still in the processor's cache. */
#define READ_BYTES ((size_t) 256 << 10)

struct found_row {
        struct cached_row row;
        uint32_t extent;
};

struct builder {
        struct row_table *table;
        struct found_row *found; /* in the order of the log */
        size_t n_found_allocated, n_origins_allocated, n_extents_allocated;
        uint32_t *slots; /* a hash table of the extents' numbers plus 1, at most half full */
        size_t n_slots;
};

struct row_table *row_table_free(struct row_table *t) {
        if (!t)
                return NULL;

        mem_free(t->rows);
        mem_free(t->origins);
        mem_free(t->extents);
        return mem_free(t);
}

size_t row_table_memory(const struct row_table *t) {
        return sizeof(*t) + t->n_rows * sizeof(*t->rows) + t->n_origins * sizeof(*t->origins) +
               t->n_extents * sizeof(*t->extents);
}

static void builder_done(struct builder *b) {
        row_table_free(b->table);
        mem_free(b->found);
        mem_free(b->slots);
}

static uint32_t *slot_of(const struct builder *b, uint64_t partition_id) {
        assert(b->slots && b->table->extents && b->table->origins && b->found); /* reserve() */

        for (size_t i = partition_id * UINT64_C(0x9e3779b97f4a7c15) >> 32U;; i++) {
                uint32_t *slot = b->slots + (i & (b->n_slots - 1));

                if (*slot == 0 || b->table->extents[*slot - 1].partition_id == partition_id)
                        return slot;
        }
}

/* Makes room for an entry of @n slices. */
static bool reserve(struct builder *b, size_t n) {
        struct row_table *t = b->table;

        if (!grow(b->found, b->n_found_allocated, t->n_rows + n) ||
            !grow(t->origins, b->n_origins_allocated, t->n_origins + n) ||
            !grow(t->extents, b->n_extents_allocated, t->n_extents + n))
                return false;

        while (b->n_slots < 2 * (t->n_extents + n)) {
                b->n_slots = MAX(4 * b->n_slots, (size_t) SLOTS_MIN);
                mem_free(b->slots);
                b->slots = new0(uint32_t, b->n_slots);
                if (!b->slots)
                        return false;
                for (uint32_t i = 0; i < t->n_extents; i++)
                        *slot_of(b, t->extents[i].partition_id) = i + 1;
        }
        return true;
}

static void set_origin(struct row_table *t,
                       const struct entry *e,
                       const struct entry_slice *s,
                       struct cached_row *row) {
        const struct row_origin *last = s > e->slices ? t->origins + t->n_origins - 1 : NULL;

        assert(t->origins);

        if (!last ||
            __builtin_sub_overflow(s->not_before_ms, last->not_before_ms, &row->not_before_ms) ||
            __builtin_sub_overflow(s->expires_at_ms, last->expires_at_ms, &row->expires_at_ms)) {
                t->origins[t->n_origins++] = (struct row_origin){
                        e->index, e->term, e->append_time_ms, s->not_before_ms, s->expires_at_ms
                };
                row->not_before_ms = row->expires_at_ms = 0;
        }
        row->origin = t->n_origins - 1;
}

static void
add_slice(struct builder *b, const struct entry *e, const struct entry_slice *s, uint64_t pos) {
        const struct batch_header *h = (const struct batch_header *) s->batch;
        uint32_t *slot = slot_of(b, s->partition_id);
        struct row_table *t = b->table;
        struct cached_row row = {
                .base_offset = s->base_offset,
                .place = { (uint32_t) pos, crc32c(0, s->batch, BATCH_CHECKED_FROM) },
                .n_bytes = s->batch_bytes,
                .priority = s->priority,
        };
        struct row_extent *extent;

        assert(b->found && t->extents); /* reserve() */

        if (*slot == 0) {
                t->extents[t->n_extents++] = (struct row_extent){ .table = t,
                                                                  .partition_id = s->partition_id,
                                                                  .first_offset = s->base_offset };
                *slot = (uint32_t) t->n_extents;
        }
        extent = t->extents + *slot - 1;
        extent->next_offset = s->base_offset + be32_get(h->last_offset_delta) + 1;
        extent->n_rows++;
        extent->n_bytes += s->batch_bytes;
        set_origin(t, e, s, &row);
        b->found[t->n_rows++] = (struct found_row){ row, *slot - 1 };
}

static int sort_rows(struct builder *b) {
        struct row_table *t = b->table;

        if (!b->found)
                return 0;
        t->origins = mem_realloc(t->origins, t->n_origins * sizeof(*t->origins)) ?: t->origins;
        t->extents = mem_realloc(t->extents, t->n_extents * sizeof(*t->extents)) ?: t->extents;
        t->rows = new (struct cached_row, t->n_rows);
        if (!t->rows)
                return -ENOMEM;

        /* Each extent is filled from its end. */
        for (size_t i = 0, n = 0; i < t->n_extents; i++) {
                n += t->extents[i].n_rows;
                t->extents[i].rows = t->rows + n;
        }
        for (size_t i = t->n_rows; i-- > 0;)
                *--t->extents[b->found[i].extent].rows = b->found[i].row;
        return 0;
}

/* Returns 1, or 0 if there is no further entry within the limits. */
static int add_entry(struct builder *b, struct segment_cursor *c, const struct row_limits *limits) {
        struct entry e;
        uint64_t pos;
        int r;

        r = segment_cursor_next(c, ENTRY_VERIFY_HEADER, &e, &pos);
        if (r == -EBADMSG) {
                b->table->has_gaps = true;
                return segment_cursor_resync(c) ?: 1;
        }
        if (r == 0)
                b->table->to_pos = c->end_pos;
        if (r <= 0 || e.index > limits->to_index)
                return MIN(r, 0);
        if (pos >= limits->to_pos) {
                b->table->to_pos = pos;
                return 0;
        }
        if (e.n_slices > 0 && !reserve(b, e.n_slices))
                return -ENOMEM;

        /* Reading ahead would mostly get a part of the next large entry, which is then read again. */
        if (e.n_slices > 0)
                c->read_bytes = c->pos - pos > READ_BYTES / 8 ? LOG_SECTOR_BYTES : READ_BYTES;
        pos += entry_front_size(&e);
        for (unsigned i = 0; i < e.n_slices; pos += e.slices[i++].batch_bytes)
                add_slice(b, &e, e.slices + i, pos);
        b->table->to_pos = c->pos;
        return 1;
}

int row_table_build(struct segment_cursor *c,
                    const struct row_limits *limits,
                    struct row_table **ret) {
        _cleanup_(builder_done) struct builder b = { .table = new0(struct row_table, 1) };
        int r;

        if (!b.table)
                return -ENOMEM;
        b.table->from_pos = b.table->to_pos = c->pos;
        do
                r = add_entry(&b, c, limits);
        while (r > 0 && c->pos < limits->to_pos &&
               row_table_memory(b.table) < limits->memory_bytes);
        if (r >= 0)
                r = sort_rows(&b);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(b.table);
        return 0;
}

bool row_extent_plan(const struct row_extent *e, size_t i, struct read_plan *plan) {
        for (const struct cached_row *row = e->rows + i; row < e->rows + e->n_rows; row++) {
                const struct row_origin *o = e->table->origins + row->origin;
                const struct log_read_slice slice = {
                        .index = o->index,
                        .term = o->term,
                        .base_offset = row->base_offset,
                        .append_time_ms = o->append_time_ms,
                        .not_before_ms = o->not_before_ms + row->not_before_ms,
                        .expires_at_ms = o->expires_at_ms + row->expires_at_ms,
                        .priority = row->priority,
                        .batch.size = row->n_bytes,
                };

                if (!read_plan_add(plan, &slice, row->place))
                        return false;
        }
        return true;
}
