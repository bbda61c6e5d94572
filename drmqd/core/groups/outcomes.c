/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/outcomes.h"

#include "base/alloc.h"
#include "batch/builder.h"
#include "drmqd/core/shard/shard.h"

static int pack(struct byte_writer *operations, int64_t time_ms, struct slice *ret) {
        struct builder b;
        int r;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        r = builder_append(
                &b, NULL, 0, operations->data, operations->size, NULL, /* n_headers= */ 0, time_ms);
        if (r >= 0)
                r = builder_seal(&b, &SEAL_INIT, ret);
        builder_done(&b);
        return r;
}

/* All batches of an entry lie in what it holds: those that it has are moved, with the new one behind
 * them. */
static int gather(struct proposal *p, unsigned k, const struct slice *last) {
        size_t n_bytes = last->size;
        struct buf *b;
        uint8_t *at;

        for (unsigned i = 0; i < k; i++)
                n_bytes += p->slices[i].batch_bytes;
        b = buf_new(n_bytes);
        if (!b)
                return -ENOMEM;

        at = b->data;
        for (unsigned i = 0; i < k; i++) {
                memcpy(at, p->slices[i].batch, p->slices[i].batch_bytes);
                p->slices[i].batch = at;
                at += p->slices[i].batch_bytes;
        }
        memcpy(at, last->data, last->size);
        p->slices[k].batch = at;
        slice_done(&p->hold);
        p->hold = slice_of(b, b->data, n_bytes);
        buf_unref(b);
        return 0;
}

int outcomes_add(struct proposal *p,
                 unsigned k,
                 struct shard *s,
                 struct byte_writer *operations,
                 uint64_t ticket,
                 int64_t time_ms) {
        _cleanup_(slice_done) struct slice batch = {};
        struct batch_view v;
        int r;

        r = byte_writer_result(operations);
        if (r >= 0)
                r = pack(operations, time_ms, &batch);
        byte_writer_done(operations);
        if (r >= 0)
                r = gather(p, k, &batch);
        if (r < 0)
                return r;

        r = batch_view_init(p->slices[k].batch, batch.size, &v);
        assert(r == 0); /* it was made here */
        p->slices[k].partition_id = PARTITION_OUTCOMES;
        p->slices[k].base_offset = head_next_offset(&s->head, PARTITION_OUTCOMES);
        p->slices[k].batch_bytes = (uint32_t) batch.size;
        return head_add(
                &s->head, ticket, PARTITION_OUTCOMES, &v, p->slices[k].base_offset, time_ms);
}
