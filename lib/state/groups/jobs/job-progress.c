/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/jobs/job-progress.h"

#include "base/alloc.h"

static void
write_fields(struct byte_writer *w, const struct group_settle *q, const char *text, size_t n) {
        byte_writer_uleb(w, q->group_id);
        byte_writer_uleb(w, q->n_resets);
        byte_writer_uleb(w, q->first);
        byte_writer_uleb(w, q->delivery);
        byte_writer_blob(w, text, n);
}

void job_progress_write(struct byte_writer *w,
                        const struct group_settle *q,
                        const char *text,
                        size_t n) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_PROGRESS);
        write_fields(w, q, text, n);
}

int job_progress_apply(struct state *s, struct operation *op) {
        const struct group *g = groups_find_id(&s->groups, op->group_id);
        struct lease *l = g && g->n_resets == op->n_resets ? group_lease(g, op->offset) : NULL;

        if (!l || l->until_ms == 0 || l->delivery != op->delivery)
                return GROUP_STALE;
        mem_free(l->progress);
        l->progress = TAKE_PTR(op->text);
        l->is_progress_logged = true;
        return GROUP_DONE;
}

/* Returns the number of leases with a logged progress, and writes them unless @w is NULL. */
static uint64_t walk(const struct state *s, struct byte_writer *w) {
        uint64_t n = 0;

        MAP_FOREACH(&s->groups.by_id, i) {
                const struct group *g = CONTAINER_OF(i, struct group, by_id);

                MAP_FOREACH(&g->leases, k) {
                        const struct lease *l = CONTAINER_OF(k, struct lease, by_offset);

                        n += l->is_progress_logged;
                        if (w && l->is_progress_logged)
                                write_fields(w,
                                             &(struct group_settle){ .group_id = g->id,
                                                                     .n_resets = g->n_resets,
                                                                     .first = l->first,
                                                                     .delivery = l->delivery },
                                             l->progress,
                                             strlen(l->progress));
                }
        }
        return n;
}

bool job_progress_is_used(const struct state *s) {
        return walk(s, /* w= */ NULL) > 0;
}

void job_progress_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, walk(s, /* w= */ NULL));
        (void) walk(s, w);
}

int job_progress_decode(struct state *s, struct byte_reader *b) {
        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                const int r = operation_restore(s, group_operations.rows + GROUP_OP_PROGRESS, b);

                if (r != GROUP_DONE)
                        return r < 0 ? r : -EBADMSG;
        }
        return 0;
}
