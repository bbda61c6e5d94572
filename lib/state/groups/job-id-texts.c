/* SPDX-License-Identifier: Apache-2.0 */

#include <errno.h>

#include "base/alloc.h"
#include "state/groups/job-id-texts.h"
#include "state/groups/job-ids-internal.h"
#include "state/operation.h"
#include "state/state.h"

const struct job_record *
job_record_named(const struct job_ids *x, uint64_t partition_id, uint64_t offset) {
        const struct job_record *r = job_record_at(x, partition_id, offset);

        return r ? job_record_first(x, partition_id, r) : NULL;
}

void job_id_text_clear(struct job_ids *x, struct job_record *r) {
        x->id_bytes -= run_text_of(r->id).n;
        r->id = mem_free(r->id);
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

        while (byte_reader_left(&op->items) > 0) {
                struct job_record *r = job_record_at(x, op->id, byte_reader_uleb(&op->items));
                size_t n = 0;
                const char *p = (const char *) byte_reader_blob(&op->items, &n);

                if (!r || r->id || n == 0 || n > RUN_TEXT_MAX || memchr(p, '\0', n) ||
                    x->id_bytes + n > JOB_ID_TEXTS_BYTES_MAX)
                        continue;
                r->id = mem_strndup(p, n);
                if (!r->id)
                        return -ENOMEM;
                x->id_bytes += n;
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
                        job_id_text_encode(&items, r->offset, run_text_of(r->id));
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
