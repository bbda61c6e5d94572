/* SPDX-License-Identifier: Apache-2.0 */
/* Lists the transactional ids of a home, or the transactions that hold back some partitions. */
#include "base/alloc.h"
#include "drmqd/core/transactions/internal.h"

/* With the longest ids, a response has about 4 MiB. */
#define ROWS_MAX 4000u

struct listing {
        Drmq__Proto__TransactionInfo rows[ROWS_MAX];
        Drmq__Proto__TransactionInfo *pointers[ROWS_MAX];
        Drmq__Proto__TransactionsResponse response;
        uint64_t homes[TRANSACTION_SLOTS];
        struct conn *conn; /* NULL: another node asks, and filters the response itself */
};

static bool is_visible(const struct listing *l, const char *id) {
        return !l->conn || conn_may_list_transaction(l->conn, id);
}

/* The home of @id, or every home if it is empty. */
static void list_homes(struct listing *l, const struct state *metadata, const char *id) {
        l->response.home = l->homes;
        for (unsigned slot = 0; slot < TRANSACTION_SLOTS; slot++) {
                const uint64_t home = metadata->transactions.homes[slot];
                size_t i = 0;

                while (i < l->response.n_home && l->homes[i] != home)
                        i++;
                if (home != 0 && i == l->response.n_home &&
                    (!id[0] || slot == transaction_slot(id)))
                        l->homes[l->response.n_home++] = home;
        }
}

static Drmq__Proto__TransactionInfo *add_row(struct listing *l, const char *id) {
        Drmq__Proto__TransactionInfo *row = l->rows + l->response.n_transaction;

        drmq__proto__transaction_info__init(row);
        row->id = (char *) id;
        l->pointers[l->response.n_transaction++] = row;
        return row;
}

/* @ids: room for the transaction's partitions, or NULL if they are only counted. */
static void
add_id(struct listing *l, const struct shard *s, const struct transaction *t, uint64_t *ids) {
        Drmq__Proto__TransactionInfo *row = add_row(l, t->id);

        row->producer_id = t->status.current.id;
        row->epoch = t->status.current.epoch;
        row->phase = (Drmq__Proto__TransactionPhase) t->status.phase;
        row->timeout_ms = t->status.timeout_ms;
        row->begun_ms = t->begun_ms;
        if (transaction_is_active(t->status.phase))
                row->age_ms = transaction_age_ms(s, t->begun_ms);
        row->partition_id = ids;
        for (size_t i = 0; i < t->n_members; i++) {
                if (t->members[i].partition_id == 0)
                        continue;
                row->n_partitions++;
                if (ids)
                        ids[row->n_partition_id++] = t->members[i].partition_id;
        }
}

static void
list_ids(struct listing *l, const struct shard *s, const Drmq__Proto__TransactionsRequest *q) {
        for (struct map_node *n = map_find_ge(&s->state->transactions.ids, q->after); n;
             n = map_next(n)) {
                const struct transaction *t = CONTAINER_OF(n, struct transaction, by_id);

                if (streq(t->id, q->after) || !is_visible(l, t->id) ||
                    (q->active_only && !transaction_is_active(t->status.phase)))
                        continue;
                if (l->response.n_transaction == ROWS_MAX) {
                        l->response.next = l->rows[ROWS_MAX - 1].id;
                        return;
                }
                add_id(l, s, t, /* ids= */ NULL);
        }
}

/* Returns false if the rows do not fit. */
static bool
list_oldest(struct listing *l, const struct shard *s, const Drmq__Proto__TransactionsRequest *q) {
        for (size_t i = 0; i < q->n_partition_id; i++) {
                const struct partition *p = state_partition(s->state, q->partition_id[i]);
                const struct open_range *range =
                        p ? transaction_oldest_range(&p->transactions) : NULL;
                Drmq__Proto__TransactionInfo *row;

                if (!range)
                        continue;
                if (l->response.n_transaction == ROWS_MAX)
                        return false;
                row = add_row(l, is_visible(l, range->writer->id) ? range->writer->id : "(hidden)");
                row->producer_id = range->writer->producer.id;
                row->epoch = range->writer->producer.epoch;
                row->phase = DRMQ__PROTO__TRANSACTION_PHASE__PHASE_ONGOING;
                row->timeout_ms = range->writer->timeout_ms;
                row->begun_ms = range->writer->time_ms;
                row->age_ms = transaction_age_ms(s, range->writer->time_ms);
                row->partition_id = q->partition_id + i;
                row->n_partition_id = 1;
                row->first_offset = range->first;
        }
        return true;
}

void handle_transactions(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TransactionsRequest *q = NULL;
        _cleanup_(mem_freep) struct listing *l = NULL;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        const struct transaction *t;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__transactions_request__descriptor, (void **) &q))
                return;
        s = transaction_route(r, q->shard);
        if (!s || request_await(r, AWAITED_SHARDS, &q->shard, 1, handle_transactions))
                return;

        t = transaction_find(s->state, q->id);
        l = new (struct listing, 1);
        ids = new (uint64_t, t ? t->n_members + 1 : 1);
        if (!l || !ids) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        drmq__proto__transactions_response__init(&l->response);
        l->response.transaction = l->pointers;

        l->conn = r->conn;
        if (s->number == SHARD_METADATA)
                list_homes(l, s->state, q->id);
        else if (t)
                add_id(l, s, t, ids);
        else if (q->n_partition_id > 0 && !list_oldest(l, s, q)) {
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "Ask about at most %u partitions", ROWS_MAX);
                return;
        } else if (q->n_partition_id == 0 && !q->id[0])
                list_ids(l, s, q);
        request_answer(r, &l->response, NULL, 0, NULL, 0);
}
