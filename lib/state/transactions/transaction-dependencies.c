/* SPDX-License-Identifier: Apache-2.0 */
/* How far the logs of other shards must reach for this shard's commits to be whole. Only a restore uses it,
 * to find the transactions that a backup has split, even if their ids have been forgotten. */
#include "state/operation.h"
#include "state/transactions/transactions-internal.h"

#include "base/alloc.h"

void transaction_write_dependency(struct byte_writer *w, struct transaction_dependency d) {
        transaction_write_op(w, TRANSACTION_OP_DEPEND);
        byte_writer_uleb(w, d.shard);
        byte_writer_uleb(w, d.index);
}

int transaction_apply_dependency(struct state *s, struct operation *op) {
        struct transactions *ts = &s->transactions;
        size_t i = 0;

        if (op->shard > SHARD_NUMBER_MAX)
                return -EBADMSG;
        if (op->shard == 0) {
                ts->n_dependencies = 0;
                return 0;
        }
        while (i < ts->n_dependencies && ts->dependencies[i].shard != op->shard)
                i++;
        if (!grow(ts->dependencies, ts->n_dependencies_allocated, i + 1))
                return -ENOMEM;
        if (i == ts->n_dependencies)
                ts->dependencies[ts->n_dependencies++] =
                        (struct transaction_dependency){ op->shard, 0 };
        ts->dependencies[i].index = MAX(ts->dependencies[i].index, op->index);
        return 0;
}

bool transaction_dependencies_are_used(const struct state *s) {
        return s->transactions.n_dependencies > 0;
}

void transaction_dependencies_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->transactions.n_dependencies);
        for (size_t i = 0; i < s->transactions.n_dependencies; i++) {
                byte_writer_uleb(w, s->transactions.dependencies[i].shard);
                byte_writer_uleb(w, s->transactions.dependencies[i].index);
        }
}

int transaction_dependencies_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = operation_restore(s, transaction_operations.rows + TRANSACTION_OP_DEPEND, b);
        return r;
}
