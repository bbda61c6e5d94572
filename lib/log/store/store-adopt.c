/* SPDX-License-Identifier: Apache-2.0 */
/* Moves closed segments into the store: log/store/store-rewrite.h. */
#include "base/alloc.h"
#include "base/radix.h"
#include "log/segments/cursor.h"
#include "log/shard-log-internal.h"
#include "log/store/store-rewrite.h"

struct store_adoption {
        struct io *io;
        const char *dir;
        struct store *next;
        const struct store_rules *rules;
        bool may_lose, has_slots;
        struct segment **segments;
        size_t n_segments, at;
        uint64_t bad_index;

        /* Of the segment that is being read. */
        bool is_reading, has_texts;
        struct segment_cursor cursor;
        uint64_t next_index;
        struct pack_row *rows;
        size_t n_rows, n_rows_allocated;
};

int store_adoption_new(struct shard_log *l,
                       uint64_t to_index,
                       size_t n_max,
                       struct store *next,
                       const struct store_rules *rules,
                       bool may_lose,
                       bool has_slots,
                       struct store_adoption **ret) {
        struct store_adoption *a = new0(struct store_adoption, 1);

        assert(to_index <= l->commit_index);

        if (!a)
                return -ENOMEM;
        *a = (struct store_adoption){
                .io = l->io,
                .dir = l->config.dir,
                .next = next,
                .rules = rules,
                .may_lose = may_lose,
                .has_slots = has_slots,
                .segments = new (struct segment *, n_max),
        };
        if (!a->segments) {
                mem_free(a);
                return -ENOMEM;
        }

        for (size_t i = 0; i + 1 < l->n_segments && a->n_segments < n_max; i++)
                if (l->segments[i]->last_index > next->last_index &&
                    l->segments[i]->last_index <= to_index)
                        a->segments[a->n_segments++] = segment_ref(l->segments[i]);

        *ret = a;
        return 0;
}

struct store_adoption *store_adoption_free(struct store_adoption *a) {
        if (!a)
                return NULL;

        segment_cursor_done(&a->cursor);
        for (size_t i = 0; i < a->n_segments; i++)
                segment_unref(a->segments[i]);
        mem_free(a->segments);
        mem_free(a->rows);
        return mem_free(a);
}

uint64_t store_adoption_bad_index(const struct store_adoption *a) {
        return a->bad_index;
}

static int raise_next_offset(struct store_adoption *a, uint64_t partition_id, uint64_t offset) {
        struct store_partition *p;
        int r;

        if (!store_rule(a->rules, partition_id))
                return 0;

        r = store_get_partition(a->next, partition_id, &p);
        if (r >= 0)
                p->next_offset = MAX(p->next_offset, offset);
        return r;
}

/* Most dead segments need not be read, because their index shows that they are dead.
 * Return: 1 it is dead, and the store has taken note; 0 it has to be read; -ENOMEM. */
static int skip_if_dead(struct store_adoption *a, const struct segment *s) {
        _cleanup_(index_file_closep) struct index_file *f = NULL;
        _cleanup_(mem_freep) struct index_partition *all = NULL;
        uint32_t n;

        if (index_file_open(a->io, s, /* whole= */ true, &f) < 0)
                return 0;
        n = index_file_n_partitions(f);
        all = new (struct index_partition, n + 1);
        if (!all)
                return -ENOMEM;

        for (struct index_partition *p = all; p < all + n; p++) {
                uint64_t first;

                if (index_file_partition(f, (uint32_t) (p - all), p) < 0)
                        return 0;
                first = MIN(p->first_offset, store_next_offset(a->next, p->id));
                if (store_rules_count_dead(a->rules, p->id, first, p->last_offset + 1) <=
                    p->last_offset - first)
                        return 0;
        }
        for (uint32_t i = 0; i < n; i++)
                if (raise_next_offset(a, all[i].id, all[i].last_offset + 1) < 0)
                        return -ENOMEM;
        return 1;
}

static int note_corruption(struct store_adoption *a, uint64_t index) {
        if (a->bad_index == 0)
                a->bad_index = index;
        return a->may_lose ? 0 : -EBADMSG;
}

static int add_rows(struct store_adoption *a, const struct entry *e, uint64_t pos) {
        if (!grow(a->rows, a->n_rows_allocated, a->n_rows + e->n_slices))
                return -ENOMEM;

        pos += entry_front_size(e);
        for (unsigned i = 0; i < e->n_slices; pos += e->slices[i++].batch_bytes) {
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

                if (pack_row_describe(&row, slice->batch) < 0) {
                        if (note_corruption(a, e->index) < 0)
                                return -EBADMSG;
                        /* Only the next batch shows where this one ended, and there may be none. Its
                         * first offset is recorded now, so that the loss stays visible. */
                        row = (struct pack_row){ .partition_id = slice->partition_id,
                                                 .base_offset = slice->base_offset,
                                                 .next_offset = slice->base_offset + 1 };
                }
                a->rows[a->n_rows++] = row;
        }
        return 0;
}

/* Return: 1 more is left; 0 the segment has been read. */
static int read_entry(struct store_adoption *a) {
        struct entry e;
        uint64_t pos;
        int r;

        r = segment_cursor_next(&a->cursor, ENTRY_VERIFY_HEADER, &e, &pos);
        if (r == -EBADMSG) {
                /* The next index shows whether an entry was in the corrupt bytes. */
                r = segment_cursor_resync(&a->cursor);
                return r < 0 ? r : 1;
        }
        if (r < 0)
                return r;
        if (r == 0)
                return a->next_index <= a->cursor.segment->last_index
                               ? note_corruption(a, a->next_index)
                               : 0;
        if (e.index < a->next_index)
                return 1;

        r = e.index > a->next_index ? note_corruption(a, a->next_index) : 0;
        a->next_index = e.index + 1;
        a->has_texts = a->has_texts || (a->rules->has_texts && a->rules->has_texts(&e));
        if (r >= 0 && e.n_slices > 0)
                r = add_rows(a, &e, pos);
        return r < 0 ? r : 1;
}

static uint64_t row_partition(const void *row) {
        return ((const struct pack_row *) row)->partition_id;
}

/* Offsets that are missing before a row become a lost range, unless they are deleted anyway. Dead rows
 * stay, because their bytes do. Return: 1 something is live; 0. */
static int write_rows(struct store_adoption *a, struct pack_writer *w) {
        bool has_live = false;

        for (const struct pack_row *row = a->rows; row < a->rows + a->n_rows; row++) {
                const struct pack_row gap = {
                        .partition_id = row->partition_id,
                        .base_offset = row > a->rows && row[-1].partition_id == row->partition_id
                                               ? row[-1].next_offset
                                               : store_next_offset(a->next, row->partition_id),
                        .next_offset = row->base_offset,
                };
                const bool is_lost =
                        gap.base_offset < gap.next_offset && store_rules_keep(a->rules, &gap);
                int r;

                r = is_lost ? pack_writer_add(w, &gap, NULL) : 0;
                if (r >= 0)
                        r = pack_writer_add(w, row, NULL);
                if (r < 0)
                        return r;
                has_live = has_live || is_lost || store_rules_keep(a->rules, row);
        }
        return has_live;
}

static int write_pack(struct store_adoption *a, const struct segment *s, struct pack **ret) {
        _cleanup_(pack_writer_freep) struct pack_writer *w = NULL;
        int r;

        if (a->n_rows == 0)
                return 0;

        /* The offsets of each partition already ascend. */
        r = radix_sort(a->rows, a->n_rows, sizeof(*a->rows), row_partition);
        if (r >= 0)
                r = pack_writer_new(a->io,
                                    a->dir,
                                    a->next->shard,
                                    s->path,
                                    s->end_pos + SEGMENT_FOOTER_BYTES,
                                    &w);
        if (r >= 0)
                r = write_rows(a, w);
        if (r <= 0)
                return r;

        pack_writer_set_slot(w, (struct pack_slot){ .is_set = a->has_slots });
        return pack_writer_finish(
                w, MAX(s->header.first_index, a->next->last_index + 1), s->last_index, ret);
}

static int end_segment(struct store_adoption *a, const struct segment *s, struct pack *pack) {
        struct store *next = a->next;
        int r = 0;

        next->last_index = s->last_index;
        next->last_time_ms = MAX(next->last_time_ms, s->last_time_ms);
        if (pack) {
                pack->notes.has_texts = a->has_texts;
                r = store_replace(next, next->n_packs, 0, pack);
        }
        for (size_t i = 0; i < a->n_rows && r >= 0; i++)
                if (i + 1 == a->n_rows || a->rows[i + 1].partition_id != a->rows[i].partition_id)
                        r = raise_next_offset(a, a->rows[i].partition_id, a->rows[i].next_offset);
        if (r < 0)
                return r;

        segment_cursor_done(&a->cursor);
        a->is_reading = a->has_texts = false;
        a->n_rows = 0;
        return ++a->at < a->n_segments;
}

int store_adoption_step(struct store_adoption *a, uint64_t *io_bytes) {
        _cleanup_(pack_unrefp) struct pack *pack = NULL;
        const struct segment *s;
        uint64_t n_before;
        int r;

        if (a->at == a->n_segments)
                return 0;

        s = a->segments[a->at];
        if (!a->is_reading) {
                r = skip_if_dead(a, s);
                if (r != 0)
                        return r < 0 ? r : end_segment(a, s, NULL);

                segment_cursor_init(&a->cursor, s, s->end_pos, /* read_flags= */ 0);
                a->cursor.read_bytes = SEGMENT_CURSOR_READ_BYTES_MAX;
                a->next_index = MAX(s->header.first_index, a->next->last_index + 1);
                a->is_reading = true;
        }

        n_before = a->cursor.n_bytes_read;
        do
                r = read_entry(a);
        while (r > 0 && a->cursor.n_bytes_read - n_before < STORE_STEP_BYTES);
        *io_bytes += a->cursor.n_bytes_read - n_before;
        if (r != 0)
                return r;

        r = write_pack(a, s, &pack);
        return r < 0 ? r : end_segment(a, s, pack);
}
