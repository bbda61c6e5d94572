/* SPDX-License-Identifier: Apache-2.0 */

#include <errno.h>

#include "base/alloc.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/job-ids-internal.h"
#include "state/operation.h"
#include "state/state.h"

#define PAGE_OFFSETS 32u
#define PAGE_GROWTH_BYTES 64u

/* The ids of neighboring jobs share an allocation. Each is its offset within the page, its length, and its text. */
struct page {
        struct packed_key key;
        uint8_t *data;
        uint32_t size, present; /* the second has a bit for each offset */
};

void job_id_texts_init(struct job_table *t) {
        packed_map_init(&t->id_texts, sizeof(struct page));
}

static struct page *page_of(const struct job_table *t, uint64_t offset) {
        struct page *p =
                packed_map_from(&t->id_texts, (struct packed_key){ offset / PAGE_OFFSETS, 0 });

        return p && p->key.major == offset / PAGE_OFFSETS ? p : NULL;
}

static uint8_t *page_find(const struct page *p, uint64_t offset) {
        uint8_t *at = p && p->present >> offset % PAGE_OFFSETS & 1 ? p->data : NULL;

        while (at && at[0] != offset % PAGE_OFFSETS)
                at += 2 + at[1];
        return at;
}

struct run_text job_id_text_at(const struct job_table *t, uint64_t offset) {
        const uint8_t *at = page_find(page_of(t, offset), offset);

        return at ? (struct run_text){ at + 2, at[1] } : (struct run_text){};
}

/* Return: 0; -ENOMEM. */
static int text_add(struct job_ids *x, struct job_table *t, uint64_t offset, struct run_text id) {
        struct page *p =
                page_of(t, offset)
                        ?: packed_map_insert(&t->id_texts,
                                             &(struct page){ .key.major = offset / PAGE_OFFSETS });
        size_t size;

        if (!p || page_find(p, offset))
                return p ? 0 : -ENOMEM;
        size = p->size + 2 + id.n;
        if (!p->data || size / PAGE_GROWTH_BYTES > p->size / PAGE_GROWTH_BYTES) {
                uint8_t *data =
                        mem_realloc(p->data, (size / PAGE_GROWTH_BYTES + 1) * PAGE_GROWTH_BYTES);

                if (!data)
                        return -ENOMEM;
                p->data = data;
        }
        p->data[p->size] = offset % PAGE_OFFSETS;
        p->data[p->size + 1] = (uint8_t) id.n;
        memcpy(p->data + p->size + 2, id.p, id.n);
        p->size = (uint32_t) size;
        p->present |= 1u << offset % PAGE_OFFSETS;
        x->id_bytes += id.n;
        return 0;
}

void job_id_text_remove(struct job_ids *x, struct job_table *t, uint64_t offset) {
        struct page *p = page_of(t, offset);
        uint8_t *at = page_find(p, offset);

        if (!at)
                return;
        x->id_bytes -= at[1];
        p->size -= 2u + at[1];
        p->present &= ~(1u << offset % PAGE_OFFSETS);
        memmove(at, at + 2 + at[1], p->size - (size_t) (at - p->data));
        if (p->size > 0)
                return;
        mem_free(p->data);
        packed_map_remove(&t->id_texts, p->key);
}

void job_id_texts_purge(struct job_ids *x, uint64_t partition_id, uint64_t end) {
        struct job_table *t = job_table_find(x, partition_id);

        for (const struct job_record *r = job_record_from(t, 0); r && r->offset < end;
             r = job_record_from(t, r->offset + 1)) {
                const struct job_run *run = r->runs;

                while (run && run->last < end)
                        run = run->next;
                if (!run)
                        job_id_text_remove(x, t, r->offset);
        }
}

const struct job_record *
job_record_named(const struct job_ids *x, uint64_t partition_id, uint64_t offset) {
        const struct job_record *r = job_record_at(x, partition_id, offset);

        return r ? job_record_first(x, partition_id, r) : NULL;
}

struct run_text job_id_text(const struct job_ids *x, uint64_t partition_id, uint64_t offset) {
        const struct job_record *r = job_record_named(x, partition_id, offset);

        return r ? job_id_text_at(job_table_find(x, partition_id), r->offset) : (struct run_text){};
}

void job_id_text_encode(struct byte_writer *items, uint64_t offset, struct run_text id) {
        if (id.n == 0)
                return;
        byte_writer_uleb(items, offset);
        byte_writer_blob(items, id.p, id.n);
}

void job_id_texts_write(struct byte_writer *w,
                        uint64_t partition_id,
                        const void *items,
                        size_t size) {
        if (size == 0)
                return;
        jobs_write(w, GROUP_OP_JOB_ID_TEXTS, partition_id, size);
        byte_writer_bytes(w, items, size);
}

int job_id_texts_apply(struct state *s, struct operation *op) {
        struct job_ids *x = &s->groups.ids;
        struct job_table *t = job_table_find(x, op->id);

        while (t && byte_reader_left(&op->items) > 0) {
                const uint64_t offset = byte_reader_uleb(&op->items);
                const struct job_record *r = job_record_from(t, offset);
                struct run_text id = {};

                id.p = byte_reader_blob(&op->items, &id.n);
                if (r && r->offset == offset && id.n > 0 && id.n <= RUN_TEXT_MAX &&
                    x->id_bytes + id.n <= JOB_ID_TEXTS_BYTES_MAX && text_add(x, t, offset, id) < 0)
                        return -ENOMEM;
        }
        return 0;
}

bool job_id_texts_are_used(const struct state *s) {
        return s->groups.ids.id_bytes > 0;
}

void job_id_texts_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.ids.tables, n) {
                const struct job_table *t = CONTAINER_OF(n, struct job_table, by_id);
                _cleanup_(byte_writer_done) struct byte_writer items = {};

                for (const struct job_record *r = job_record_from(t, 0); r;
                     r = job_record_from(t, r->offset + 1))
                        job_id_text_encode(&items, r->offset, job_id_text_at(t, r->offset));
                w->failed |= items.failed;
                byte_writer_uleb(w, t->partition_id);
                byte_writer_blob(w, items.data, items.size);
        }
}

int job_id_texts_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        while (r >= 0 && byte_reader_left(b) > 0)
                r = operation_restore(s, group_operations.rows + GROUP_OP_JOB_ID_TEXTS, b);
        return r;
}
