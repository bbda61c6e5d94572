/* SPDX-License-Identifier: Apache-2.0 */
/* Lists and aborts transactions. Shard 0 knows which shards store transactional ids. */
#include <stdio.h>
#include <stdlib.h>

#include "api/topics.h"
#include "base/alloc.h"

#define PARTITIONS_PER_REQUEST 1000u
#define HOMES_MAX 64u

#define PHASE(name) DRMQ__PROTO__TRANSACTION_PHASE__PHASE_##name

static const char *phase_name(unsigned phase) {
        static const char *const names[] = {
                "empty", "ongoing", "committing", "aborting", "committed", "aborted",
        };

        return phase < ELEMENTSOF(names) ? names[phase] : "unknown";
}

static bool id_is_valid(const char *id) {
        return id[0] && strlen(id) <= DRMQ_TRANSACTION_ID_MAX;
}

struct listing {
        drmq_client *client;
        uint64_t homes[HOMES_MAX];
        size_t n_homes;
        uint64_t shard; /* that is being asked */
        struct topics topics;
        struct drmq_transaction_info *rows;
        size_t n, n_allocated;
        char after[DRMQ_TRANSACTION_ID_MAX + 1];
};

static void listing_done(struct listing *l) {
        mem_free(l->rows);
}

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

/* Names the row's partitions, except those of topics that are deleted or hidden from the caller. */
static bool name_partitions(struct listing *l,
                            const Drmq__Proto__TransactionInfo *m,
                            struct drmq_transaction_info *row) {
        struct drmq_transaction_partition *named =
                client_keep(l->client, m->n_partition_id * sizeof(*named));

        qsort(m->partition_id, m->n_partition_id, sizeof(m->partition_id[0]), id_compare);
        for (size_t i = 0; named && i < l->topics.n; i++) {
                const struct drmq_topic_info *t = l->topics.topics + i;

                for (size_t k = 0; k < t->n_partitions && row->n_named < m->n_partition_id; k++)
                        if (bsearch(&t->partitions[k].id,
                                    m->partition_id,
                                    m->n_partition_id,
                                    sizeof(m->partition_id[0]),
                                    id_compare))
                                named[row->n_named++] = (struct drmq_transaction_partition){
                                        t->name,
                                        t->partitions[k].number,
                                };
        }
        row->partitions = named;
        return named;
}

static bool take_row(struct listing *l, const Drmq__Proto__TransactionInfo *m) {
        struct drmq_transaction_info *row;

        if (!grow(l->rows, l->n_allocated, l->n + 1))
                return false;
        row = l->rows + l->n++;
        *row = (struct drmq_transaction_info){
                .id = client_keep_string(l->client, m->id),
                .state = phase_name(m->phase),
                .producer_id = m->producer_id,
                .epoch = m->epoch,
                .shard = l->shard,
                .timeout_usec = m->timeout_ms * USEC_PER_MSEC,
                .is_open = m->phase >= PHASE(ONGOING) && m->phase <= PHASE(ABORTING),
                .begun_ms = m->begun_ms,
                .age_usec = m->age_ms * USEC_PER_MSEC,
                .n_partitions = m->n_partitions,
                .first_offset = m->first_offset,
        };
        return row->id && (m->n_partition_id == 0 || name_partitions(l, m, row));
}

static int on_page(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__TransactionsResponse *a = (const void *) answer;
        struct listing *l = userdata;

        if (r < 0)
                return r;
        if (a->n_home > HOMES_MAX ||
            (a->next[0] && (!id_is_valid(a->next) || strcmp(a->next, l->after) <= 0)))
                return client_no_sense(l->client);
        if (l->shard == 0)
                for (l->n_homes = 0; l->n_homes < a->n_home; l->n_homes++)
                        l->homes[l->n_homes] = a->home[l->n_homes];
        for (size_t i = 0; i < a->n_transaction; i++)
                if (!take_row(l, a->transaction[i]))
                        return client_no_memory(l->client);
        (void) snprintf(l->after, sizeof(l->after), "%s", a->next);
        return 0;
}

static int ask_shard(struct listing *l, uint64_t shard, Drmq__Proto__TransactionsRequest *q) {
        int r;

        q->shard = l->shard = shard;
        q->after = l->after;
        do
                r = client_call_to(l->client, shard, FRAME_TRANSACTIONS, q, on_page, l);
        while (r >= 0 && l->after[0]);
        return r;
}

static int not_found(drmq_client *c) {
        client_say(c, "There is no such transactional id");
        return -ENOENT;
}

/* Finds the shards that store ids: all of them, or that of @id. */
static int find_homes(struct listing *l, const char *id, Drmq__Proto__TransactionsRequest *q) {
        int r;

        client_forget(l->client);
        if (id && !id_is_valid(id)) {
                client_say(l->client, "The transactional id is not valid: use 1 to 1024 bytes");
                return -EINVAL;
        }
        q->id = (char *) (id ?: "");
        r = ask_shard(l, 0, q);
        return r >= 0 && id && l->n_homes == 0 ? not_found(l->client) : r;
}

static int row_compare(const void *a, const void *b) {
        const struct drmq_transaction_info *x = a, *y = b;

        return strcmp(x->id, y->id);
}

static int keep_rows(struct listing *l, const struct drmq_transaction_info **ret, size_t *ret_n) {
        struct drmq_transaction_info *rows = client_keep(l->client, (l->n + 1) * sizeof(*rows));

        if (!rows)
                return client_no_memory(l->client);
        for (size_t i = 0; i < l->n; i++)
                rows[i] = l->rows[i];
        qsort(rows, l->n, sizeof(*rows), row_compare);
        *ret = rows;
        *ret_n = l->n;
        return 0;
}

_public_ int drmq_transactions_list(drmq_client *c,
                                    const char *id,
                                    const struct drmq_transaction_info **ret,
                                    size_t *ret_n) {
        _cleanup_(listing_done) struct listing l = { .client = c, .topics.client = c };
        Drmq__Proto__TransactionsRequest q = DRMQ__PROTO__TRANSACTIONS_REQUEST__INIT;
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        r = find_homes(&l, id, &q);
        if (r >= 0 && id)
                r = client_ask_topics(c, /* name= */ NULL, &l.topics);
        for (size_t i = 0; r >= 0 && i < l.n_homes; i++)
                r = ask_shard(&l, l.homes[i], &q);
        if (r < 0)
                return r;
        return id && l.n == 0 ? not_found(c) : keep_rows(&l, ret, ret_n);
}

/* Asks about the topic's partitions on the shard of partition @first, which is the first one there. */
static int ask_partitions(struct listing *l, const struct drmq_topic_info *t, size_t first) {
        Drmq__Proto__TransactionsRequest q = DRMQ__PROTO__TRANSACTIONS_REQUEST__INIT;
        const uint64_t shard = t->partitions[first].shard;
        uint64_t ids[PARTITIONS_PER_REQUEST];
        int r = 0;

        q.partition_id = ids;
        for (size_t i = first; r >= 0 && i < t->n_partitions; i++) {
                if (t->partitions[i].shard == shard)
                        ids[q.n_partition_id++] = t->partitions[i].id;
                if (q.n_partition_id == PARTITIONS_PER_REQUEST ||
                    (q.n_partition_id > 0 && i + 1 == t->n_partitions)) {
                        r = ask_shard(l, shard, &q);
                        q.n_partition_id = 0;
                }
        }
        return r;
}

static bool is_first_of_shard(const struct drmq_topic_info *t, size_t i) {
        for (size_t k = 0; k < i; k++)
                if (t->partitions[k].shard == t->partitions[i].shard)
                        return false;
        return true;
}

_public_ int drmq_transactions_blocking(drmq_client *c,
                                        const char *topic,
                                        uint32_t partition,
                                        const struct drmq_transaction_info **ret,
                                        size_t *ret_n) {
        _cleanup_(listing_done) struct listing l = { .client = c };
        struct drmq_topic_info *t;
        int r;

        assert_return(c && topic && ret && ret_n, -EINVAL);

        client_forget(c);
        r = client_find_topic(c, topic, &t);
        if (r < 0)
                return r;
        if (partition != DRMQ_PARTITION_ANY) {
                t->partitions += MIN(partition, t->n_partitions);
                t->n_partitions = partition < t->n_partitions;
        }
        l.topics = (struct topics){ .topics = t, .n = 1 };
        for (size_t i = 0; r >= 0 && i < t->n_partitions; i++)
                if (is_first_of_shard(t, i))
                        r = ask_partitions(&l, t, i);
        return r < 0 ? r : keep_rows(&l, ret, ret_n);
}

static int on_terminated(int r, const ProtobufCMessage *answer, void *userdata) {
        if (r >= 0)
                *(Drmq__Proto__TransactionResponse *) userdata =
                        *(const Drmq__Proto__TransactionResponse *) answer;
        return r;
}

_public_ int drmq_transactions_abort(drmq_client *c, const char *id, const char **ret_state) {
        _cleanup_(listing_done) struct listing l = { .client = c };
        Drmq__Proto__TransactionsRequest find = DRMQ__PROTO__TRANSACTIONS_REQUEST__INIT;
        Drmq__Proto__TransactionRequest q = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        Drmq__Proto__TransactionResponse response = DRMQ__PROTO__TRANSACTION_RESPONSE__INIT;
        int r;

        assert_return(c && id, -EINVAL);

        r = find_homes(&l, id, &find);
        if (r < 0)
                return r;
        q.op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_TERMINATE;
        q.id = (char *) id;
        r = client_call_to(c, l.homes[0], FRAME_TRANSACTION, &q, on_terminated, &response);
        if (r < 0)
                return r;

        if (ret_state)
                *ret_state = phase_name(response.phase);
        return response.phase == PHASE(ABORTING) || response.phase == PHASE(ABORTED);
}
