/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of id-moves.h. */
#include "drmqd/core/service/jobs/id-moves.h"

#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "proto/id-list.h"

struct marking {
        struct waiter waiter;
        struct request *request;
        void (*handler)(struct request *r);
};

/* The first bytes name the topic, so they stay. */
static struct key_hash mark_of(struct key_hash id) {
        id.bytes[8] ^= 0xff;
        return id;
}

const struct key *id_mark_find(const struct shard *s, const struct key_hash *id) {
        const struct key_hash hash = mark_of(*id);

        return keys_find(&s->state->keys, &hash, s->state->time_ms);
}

void id_mark_write(struct byte_writer *w, const struct key *k) {
        _cleanup_(mem_freep) struct key *mark =
                mem_dup(k, sizeof(*k) + k->n_results * sizeof(k->results[0]));

        if (!mark) {
                w->failed = true;
                return;
        }
        mark->hash = mark_of(k->hash);
        key_write(w, mark);
}

static void on_marked(struct waiter *waiter, int error) {
        _cleanup_(mem_freep) struct marking *x = CONTAINER_OF(waiter, struct marking, waiter);

        if (!request_is_wanted(x->request))
                request_drop(x->request);
        else if (error < 0)
                request_fail(x->request, DRMQ_ERROR_BUSY, "Cannot log that an id has moved");
        else
                x->handler(x->request);
}

bool id_marks_log(struct request *r, struct shard *s, void (*handler)(struct request *r)) {
        const struct job_id_row *rows = (const void *) r->frame.table.data;
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct marking *x;

        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++) {
                struct key k = { .owner = le64_get(rows[i].end_offset), .n_partitions = 1 };

                memcpy(&k.hash, rows + i, sizeof(k.hash));
                if (le32_get(rows[i].kind) == JOB_ID_MOVING)
                        id_mark_write(&w, &k);
        }
        if (w.size == 0 && !w.failed)
                return true;

        p = proposal_new(ENTRY_GROUP, 0);
        x = p && proposal_take_body(p, &w) >= 0 ? new (struct marking, 1) : NULL;
        if (!x) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return false;
        }
        *x = (struct marking){ .request = r, .handler = handler };
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &x->waiter, on_marked);
        return false;
}

struct job_key id_claim_key(const struct key_hash *id) {
        return (struct job_key){ le64_load(id->bytes),
                                 le32_load(id->bytes + 8),
                                 le32_load(id->bytes + 12) };
}

void id_claim_resolve(struct id_claim *claim, const struct key *k) {
        claim->is_held = k && k->n_results > 0;
        if (claim->is_held) {
                claim->partition = (uint32_t) (k->fingerprint & ID_PARTITION_BITS);
                claim->offset = k->results->offset;
        }
}

bool id_claim_find_stored(struct shard *s, struct id_claim *claim) {
        struct key_hash id;

        le64_store(id.bytes, claim->key.hash);
        le32_store(id.bytes + 8, claim->key.more_hash);
        le32_store(id.bytes + 12, claim->key.sender);
        id_claim_resolve(claim, keys_find(&s->state->keys, &id, shard_append_time_ms(s)));
        return claim->is_held || head_key_ticket(&s->head, &id) == 0;
}
