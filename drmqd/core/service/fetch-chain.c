/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/fetch-chain.h"

#include "base/alloc.h"
#include "batch/batch.h"
#include "drmqd/core/service/fetch-internal.h"

static struct chain_end *end_of(const struct fetch *f, uint64_t partition_id) {
        const uint64_t spread = UINT64_C(0x9e3779b97f4a7c15);
        const uint64_t first =
                (fetch_conn(f)->serial * spread + f->chain) * spread >> (64 - CHAIN_ENDS_BITS);

        /* The partitions of a topic have consecutive ids, so they do not displace each other. */
        return f->broker->chain_ends + (first + partition_id) % (1u << CHAIN_ENDS_BITS);
}

void fetch_chain_advance(struct fetch *f) {
        for (size_t i = 0; f->chain != 0 && f->broker->chain_ends && i < f->n_items; i++) {
                struct fetch_item *item = f->items + i;
                const struct chain_end *e = end_of(f, item->partition_id);

                if (e->conn_serial == fetch_conn(f)->serial && e->chain == f->chain &&
                    e->partition_id == item->partition_id)
                        item->offset = MAX(item->offset, e->offset);
        }
}

void fetch_chain_record(const struct fetch *f,
                        const struct fetch_slice *rows,
                        const struct slice *body,
                        size_t n) {
        struct broker *b = f->broker;

        if (f->chain == 0)
                return;
        if (!b->chain_ends)
                b->chain_ends = new0(struct chain_end, 1u << CHAIN_ENDS_BITS);
        for (size_t i = 0; b->chain_ends && i < n; i++) {
                const uint64_t partition_id = le64_get(rows[i].partition_id);
                struct batch_view v;

                if (batch_view_init(body[i].data, body[i].size, &v) == 0)
                        *end_of(f, partition_id) = (struct chain_end){
                                .conn_serial = fetch_conn(f)->serial,
                                .chain = f->chain,
                                .partition_id = partition_id,
                                .offset = (uint64_t) batch_next_offset(&v),
                        };
        }
}
