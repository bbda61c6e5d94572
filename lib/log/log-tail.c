/* SPDX-License-Identifier: Apache-2.0 */
/* What is not known to be committed, as Raft needs it at a start: terms and memberships. */
#include "base/alloc.h"
#include "log/read/reader.h"
#include "log/shard-log-internal.h"

struct log_tail *log_tail_free(struct log_tail *t) {
        if (!t)
                return NULL;

        for (size_t i = 0; i < t->n_memberships; i++)
                mem_free(t->memberships[i].body);
        mem_free(t->memberships);
        mem_free(t->runs);
        return mem_free(t);
}

static int add_run(struct log_tail *t, uint64_t index, uint64_t term) {
        if (t->n_runs > 0 && t->runs[t->n_runs - 1].term == term)
                return 0;
        if (!grow(t->runs, t->n_runs_allocated, t->n_runs + 1))
                return -ENOMEM;

        t->runs[t->n_runs++] = (struct log_run){ .first_index = index, .term = term };
        return 0;
}

static int add_membership(struct log_tail *t, const struct entry *e) {
        uint8_t *body;

        if (!grow(t->memberships, t->n_memberships_allocated, t->n_memberships + 1))
                return -ENOMEM;
        body = mem_dup(e->body, e->body_bytes);
        if (!body)
                return -ENOMEM;

        t->memberships[t->n_memberships++] = (struct log_membership){
                .index = e->index,
                .body = body,
                .n_bytes = e->body_bytes,
        };
        return 0;
}

/* The term of the entry before the oldest segment; 0: not known. */
static uint64_t term_before(const struct shard_log *l) {
        return l->n_segments > 0 && l->segments[0]->header.first_index == l->first_index
                       ? l->segments[0]->header.previous_term
                       : 0;
}

int shard_log_tail(struct shard_log *l, struct log_tail **ret) {
        _cleanup_(log_tail_freep) struct log_tail *t = NULL;
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
        const uint64_t commit_index = MAX(l->commit_index, l->first_index - 1);
        int r;

        assert(l);
        assert(ret);

        t = new0(struct log_tail, 1);
        if (!t)
                return -ENOMEM;

        if (commit_index == l->first_index - 1 && term_before(l) > 0) {
                r = add_run(t, commit_index, term_before(l));
                if (r < 0)
                        return r;
        }
        r = shard_log_scan(
                l, MAX(commit_index, l->first_index), l->written_index, ENTRY_VERIFY_HEADER, &scan);
        if (r < 0)
                return r;

        for (;;) {
                struct entry e;

                r = log_scan_next(scan, &e);
                if (r == 0)
                        break;
                if (r == -EBADMSG)
                        continue; /* of what is damaged nothing is told */
                if (r < 0)
                        return r;

                r = add_run(t, e.index, e.term);
                if (r >= 0 && e.kind == ENTRY_MEMBERSHIP && e.index > commit_index)
                        r = add_membership(t, &e);
                if (r < 0)
                        return r;
        }

        if (l->last_index >= l->first_index) {
                r = add_run(t, l->last_index, l->last_term);
                if (r < 0)
                        return r;
        }

        *ret = TAKE_PTR(t);
        return 0;
}
