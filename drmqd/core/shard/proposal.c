/* SPDX-License-Identifier: Apache-2.0 */
/* Entries in memory: their making and their end. */
#include "drmqd/core/shard/proposal.h"

#include "base/alloc.h"
#include "base/bytes.h"

struct proposal *proposal_new(enum entry_kind kind, unsigned n_slices) {
        struct proposal *p;

        p = mem_alloc0(sizeof(struct proposal) + n_slices * sizeof(struct entry_slice));
        if (!p)
                return NULL;

        list_init(&p->link);
        p->n_allocated = n_slices;
        p->entry.kind = kind;
        p->entry.n_slices = n_slices;
        p->entry.slices = n_slices > 0 ? p->slices : NULL;
        return p;
}

struct proposal *proposal_new_arrived(const struct entry *e, struct slice hold) {
        struct proposal *p;

        assert(e);

        p = proposal_new(e->kind, e->n_slices);
        if (!p)
                return NULL;

        p->entry = *e;
        p->entry.slices = e->n_slices > 0 ? p->slices : NULL;
        if (e->n_slices > 0)
                memcpy(p->slices, e->slices, e->n_slices * sizeof(e->slices[0]));
        p->hold = slice_ref(hold);
        return p;
}

struct proposal *proposal_free(struct proposal *p) {
        if (!p)
                return NULL;

        list_remove(&p->link);
        slice_done(&p->hold);
        buf_unref(p->front);
        mem_free(p->body);
        mem_free(p->keys);
        mem_free(p->membership);
        return mem_free(p);
}

int proposal_take_body(struct proposal *p, struct byte_writer *w) {
        assert(p);
        assert(!p->body);
        assert(w);

        if (w->failed) {
                byte_writer_done(w);
                return -ENOMEM;
        }

        p->body = w->data;
        p->entry.body = p->body;
        p->entry.body_bytes = (uint32_t) w->size;
        byte_writer_init(w, 0);
        return 0;
}
