/* SPDX-License-Identifier: Apache-2.0 */
/* Takes a decided transaction to its participants, and logs that it is complete. Nothing here is stored: a
 * new leader starts again for every decided transaction. */
#include "base/alloc.h"
#include "drmqd/core/transactions/internal.h"

struct completion_key {
        uint64_t shard;
        int64_t producer_id;
        uint64_t number;
};

struct participant {
        struct transaction_call call;
        struct completion *completion;
};

struct completion {
        struct map_node by_key;
        struct completion_key key;
        struct broker *broker;
        char *id;
        uint64_t *partition_ids;
        struct list waits; /* struct home_wait */
        struct waiter waiter;
        size_t n_pending; /* calls, or the last entry; 0: the attempt has failed */
        bool has_failed;
        size_t n_participants;
        struct participant participants[] _counted_by_(n_participants);
};

static int completion_compare(const void *key, const struct map_node *n) {
        const struct completion_key *a = key, *b = &CONTAINER_OF(n, struct completion, by_key)->key;

        return CMP(a->shard, b->shard)
                       ?: CMP(a->producer_id, b->producer_id) ?: CMP(a->number, b->number);
}

void completions_init(struct transaction_service *x) {
        map_init(&x->completions, completion_compare);
}

/* The END for the shard of member *@at, which advances to the next shard. The ids of the shard's partitions
 * are stored in @ids from that member's place on. */
static Drmq__Proto__TransactionRequest next_end(const struct transaction *t,
                                                const struct transaction_status *status,
                                                uint64_t *ids,
                                                size_t *at) {
        Drmq__Proto__TransactionRequest end = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        const uint64_t shard = t->members[*at].shard;

        end.op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_END;
        end.producer_id = status->writing.id;
        end.epoch = status->writing.epoch + !producer_epoch_equal(status->writing, status->current);
        end.number = status->number;
        end.is_commit = status->phase == TRANSACTION_COMMITTING;
        end.partition_id = ids + *at;
        for (; *at < t->n_members && t->members[*at].shard == shard; (*at)++)
                if (t->members[*at].partition_id != 0)
                        end.partition_id[end.n_partition_id++] = t->members[*at].partition_id;
        return end;
}

static void propose_complete(struct shard *s,
                             struct transaction *t,
                             struct transaction_status status,
                             struct byte_writer *w,
                             struct waiter *waiter,
                             void (*on_done)(struct waiter *w, int error)) {
        status.phase = status.phase == TRANSACTION_COMMITTING ? TRANSACTION_COMMITTED
                                                              : TRANSACTION_ABORTED;
        transaction_write_status(w, t->id, &status);
        t->ticket = shard_next_ticket(s);
        (void) transaction_propose(s, w, waiter, on_done);
}

void completion_decide(struct broker *b,
                       struct shard *s,
                       struct transaction *t,
                       const struct transaction_status *status,
                       struct waiter *waiter,
                       void (*on_done)(struct waiter *w, int error)) {
        const bool is_local =
                t->n_members == 0 || (t->members[0].shard == s->number &&
                                      t->members[t->n_members - 1].shard == s->number);
        _cleanup_(mem_freep) uint64_t *ids = is_local ? new (uint64_t, t->n_members + 1) : NULL;
        struct byte_writer w = {};
        size_t at = 0;

        transaction_write_status(&w, t->id, status);
        t->ticket = shard_next_ticket(s);
        if (!ids) {
                (void) transaction_propose(s, &w, waiter, on_done);
                return;
        }
        if (!transaction_propose(s, &w, /* waiter= */ NULL, /* on_done= */ NULL)) {
                on_done(waiter, -EAGAIN);
                return;
        }
        if (t->n_members > 0) {
                const Drmq__Proto__TransactionRequest end = next_end(t, status, ids, &at);

                transaction_propose_markers(b, s, &end, &w);
        }
        propose_complete(s, t, *status, &w, waiter, on_done);
}

static void completion_free(struct completion *c) {
        struct home_wait *w;

        map_remove(&c->broker->transactions->completions, &c->by_key);
        while ((w = list_first(&c->waits, struct home_wait, link)))
                home_resume(w);
        mem_free(c->partition_ids);
        mem_free(c->id);
        mem_free(c);
}

static void on_complete(struct waiter *w, int error) {
        struct completion *c = CONTAINER_OF(w, struct completion, waiter);

        c->n_pending = 0;
        if (error >= 0)
                completion_free(c);
}

static void on_participant_done(struct transaction_call *call) {
        struct completion *c = CONTAINER_OF(call, struct participant, call)->completion;
        struct shard *s = broker_find_shard(c->broker, c->key.shard);
        struct byte_writer w = {};
        struct transaction *t;

        c->has_failed = c->has_failed || call->error != DRMQ_ERROR_NONE;
        if (--c->n_pending > 0 || c->has_failed || !s ||
            broker_refusal(c->broker, s) != DRMQ_ERROR_NONE)
                return;
        t = transaction_find(s->state, c->id);
        if (!t || !transaction_is_decided(t->status.phase) || t->status.number != c->key.number ||
            t->status.writing.id != c->key.producer_id || ticket_is_in_flight(s, t->ticket))
                return;
        for (size_t i = 0; t->status.phase == TRANSACTION_COMMITTING && i < c->n_participants;
             i++) {
                const struct transaction_call *done = &c->participants[i].call;

                if (done->shard != s->number)
                        transaction_write_dependency(&w,
                                                     (struct transaction_dependency){
                                                             done->shard, done->response.index });
        }
        c->n_pending = 1;
        propose_complete(s, t, t->status, &w, &c->waiter, on_complete);
}

static size_t count_shards(const struct transaction *t) {
        size_t n = 0;

        for (size_t i = 0; i < t->n_members; i++)
                n += i == 0 || t->members[i].shard != t->members[i - 1].shard;
        return n;
}

static struct completion *completion_new(struct broker *b,
                                         const struct shard *s,
                                         const struct completion_key *key,
                                         const struct transaction *t) {
        const size_t n_shards = count_shards(t);
        struct completion *c = mem_alloc0(sizeof(*c) + n_shards * sizeof(c->participants[0]));
        struct participant *p;

        if (!c)
                return NULL;
        c->key = *key;
        c->broker = b;
        c->id = mem_strdup(t->id);
        c->partition_ids = new (uint64_t, t->n_members + 1);
        list_init(&c->waits);
        (void) map_insert(&b->transactions->completions, key, &c->by_key, NULL);
        if (!c->id || !c->partition_ids) {
                completion_free(c);
                return NULL;
        }

        c->n_participants = n_shards;
        p = c->participants;
        for (size_t at = 0; at < t->n_members; p++) {
                p->completion = c;
                p->call.shard = t->members[at].shard;
                p->call.message = next_end(t, &t->status, c->partition_ids, &at);
                p->call.message.id = c->id;
                p->call.message.home = s->number;
                p->call.message.home_index = s->state->index;
                p->call.message.shard = &p->call.shard;
                p->call.message.n_shard = 1;
                p->call.on_done = on_participant_done;
                if (transaction_call_start(b->transactions, &p->call) < 0)
                        c->has_failed = true;
                else
                        c->n_pending++;
        }
        return c;
}

int completion_start(struct broker *b,
                     struct shard *s,
                     struct transaction *t,
                     struct home_wait *w) {
        const struct completion_key key = { s->number, t->status.writing.id, t->status.number };
        struct map_node *n = map_find(&b->transactions->completions, &key);
        struct completion *c = n ? CONTAINER_OF(n, struct completion, by_key) : NULL;
        struct byte_writer operations = {};

        if (!c)
                c = completion_new(b, s, &key, t);
        if (!c)
                return -ENOMEM;
        if (w)
                list_append(&c->waits, &w->link);
        if (!n && t->n_members == 0) {
                c->n_pending = 1;
                propose_complete(s, t, t->status, &operations, &c->waiter, on_complete);
        }
        return 0;
}

void completions_tick(struct transaction_service *x) {
        const usec_t now = io_now(x->broker->io);
        const bool is_stopping = x->broker->stage != BROKER_SERVING;
        struct list due;
        struct home_wait *w;

        list_init(&due);
        MAP_FOREACH(&x->completions, n) {
                struct completion *c = CONTAINER_OF(n, struct completion, by_key);

                LIST_FOREACH(&c->waits, i, struct home_wait, link)
                        if (c->n_pending == 0 || is_stopping || !i->request ||
                            now >= usec_add(i->request->begun_usec, COMPLETION_WAIT_USEC)) {
                                list_remove(&i->link);
                                list_append(&due, &i->link);
                        }
                if (c->n_pending == 0)
                        completion_free(c);
        }
        /* A resumed request may start a completion, so the map must not be in use. */
        while ((w = list_first(&due, struct home_wait, link)))
                home_resume(w);
}
