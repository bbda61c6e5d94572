/* SPDX-License-Identifier: Apache-2.0 */
/* The leader of a shard that has messages or offsets of a transaction: admits them, and ends the transaction
 * as its home says. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/transactions/internal.h"

#define QUERIES_MAX 32u
#define QUERY_INTERVAL_USEC USEC_PER_SEC

/* A partition may hold this fraction of transactions.max_aborted before the reserve applies to its writers. */
#define FEW_ABORTED_DIVISOR 16384u

/* The partitions of a request that exist, as the JOIN for them. */
struct admission {
        struct transaction_call call;
        struct request *request;
        void (*handler)(struct request *r);
        uint64_t hash; /* of the partitions, which may change while the home is asked */
        uint64_t arrays[];
};

static struct shard *led_shard(const struct broker *b, uint64_t number) {
        struct shard *s = number != 0 ? broker_find_shard(b, number) : NULL;

        return s && broker_refusal(b, s) == DRMQ_ERROR_NONE ? s : NULL;
}

/* ---- Admission ---- */

/* Whether the shard has the transaction open for a partition, or for offsets if @partition_id is 0. */
static bool
is_open(const struct shard *s, const Drmq__Proto__ProducerTransaction *x, uint64_t partition_id) {
        const struct transaction_writer *w = transaction_find_writer(s->state, x->producer_id);

        return w && w->id && w->producer.epoch == x->epoch && streq(w->id, x->id) &&
               !ticket_is_in_flight(s, w->end_ticket) &&
               (partition_id == 0 ||
                transaction_find_range(s->state, partition_id, x->producer_id));
}

/* Whether a split waits for a moment without transactions on this partition, and the producer has none open there
 * yet. If so, the request has ended. */
static bool
is_gated(struct request *r, const Drmq__Proto__ProducerTransaction *x, uint64_t partition_id) {
        const struct shard *s = led_shard(r->broker, broker_shard_number(r->broker, partition_id));
        const struct split *split =
                s && io_now(s->io) < s->gate_usec
                        ? split_of_parent(&broker_metadata_state(r->broker)->cluster, s->number)
                        : NULL;
        struct transaction_writer *w;

        if (!split || !split_has_partition(split, partition_id))
                return false;
        w = transaction_find_writer(s->state, x->producer_id);
        if (w && is_open(s, x, /* partition_id= */ 0)) {
                if (r->type != FRAME_PRODUCE)
                        return false;
                LIST_FOREACH(&w->ranges, range, struct open_range, of_writer)
                        if (split_has_partition(split, range->partition->id))
                                return false;
        }
        request_fail(r, DRMQ_ERROR_TRANSACTION_BUSY, "The partition is moving to another shard");
        return true;
}

static struct admission *
admission_new(struct request *r, const Drmq__Proto__ProducerTransaction *x, size_t n_max) {
        struct admission *a =
                mem_alloc0(sizeof(*a) + 2 * n_max * sizeof(a->arrays[0]) + strlen(x->id) + 1);
        Drmq__Proto__TransactionRequest *join;

        if (!a) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return NULL;
        }
        a->request = r;
        join = &a->call.message;
        drmq__proto__transaction_request__init(join);
        join->op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_JOIN;
        join->partition_id = a->arrays;
        join->shard = a->arrays + n_max;
        join->id = memcpy(a->arrays + 2 * n_max, x->id, strlen(x->id));
        join->producer_id = x->producer_id;
        join->epoch = x->epoch;
        join->raises_epoch = x->may_begin;
        return a;
}

static void admission_add(struct admission *a, uint64_t shard, uint64_t partition_id) {
        Drmq__Proto__TransactionRequest *join = &a->call.message;

        join->shard[join->n_shard++] = shard;
        join->partition_id[join->n_partition_id++] = partition_id;
        a->hash = (a->hash + partition_id + 1) * UINT64_C(0x9e3779b97f4a7c15);
}

/* Logs OPEN under the request's grant, unless that has been applied. Returns false if the request has ended. */
static bool
open_on(struct request *r, struct shard *s, const Drmq__Proto__TransactionRequest *join) {
        const struct transaction_writer *w = transaction_find_writer(s->state, join->producer_id);
        const uint64_t aborted_max = r->broker->transaction_limits.aborted_max;
        struct byte_writer operations = {};

        if (w && w->number == r->grant.number && w->id && !ticket_is_in_flight(s, w->end_ticket))
                return true;
        if (w && w->number >= r->grant.number && !BUG(LATE_OPEN)) {
                /* The grant is out of date. A retry learns the reason from the home. */
                request_fail(r, DRMQ_ERROR_TRANSACTION_BUSY, "The transaction has just ended");
                return false;
        }
        if (s->state->transactions.aborted_ranges.n_nodes >= aborted_max) {
                request_fail(
                        r,
                        DRMQ_ERROR_TOO_MANY,
                        "Shard %" PRIu64 " stores messages of %" PRIu64
                        " aborted transactions, which is the limit (transactions.max_aborted); "
                        "purge a topic, shorten its retention or raise the limit",
                        s->number,
                        aborted_max);
                return false;
        }

        transaction_write_open(&operations,
                               (struct producer_epoch){ join->producer_id, (int16_t) join->epoch },
                               r->grant.number,
                               join->id,
                               r->grant.timeout_ms);
        if (transaction_propose(s, &operations, /* waiter= */ NULL, /* on_done= */ NULL))
                return true;
        transaction_fail_write(r, s, -EAGAIN);
        return false;
}

static bool has_more_aborted(struct partition *p, uint64_t n) {
        LIST_FOREACH(&p->transactions.aborted, range, struct aborted_range, of_partition)
                if (n-- == 0)
                        return true;
        return false;
}

/* An abort adds a range to each partition. Only partitions with many count, because a user that commits would
 * otherwise be charged for the aborts of others. Returns false if the request has ended. */
static bool reserve_aborts(struct request *r,
                           const struct shard *s,
                           const Drmq__Proto__TransactionRequest *join) {
        const uint64_t limit = r->broker->transaction_limits.aborted_max;
        size_t n = 0;

        for (size_t i = 0; i < join->n_partition_id; i++) {
                struct partition *p = state_partition(s->state, join->partition_id[i]);

                n += p && has_more_aborted(p, limit / FEW_ABORTED_DIVISOR) &&
                     !transaction_find_range(s->state, p->id, join->producer_id);
        }
        return reserve_admit(r,
                             RESERVE_ABORTED,
                             s->number,
                             s->state->transactions.aborted_ranges.n_nodes,
                             n,
                             limit);
}

static bool open_all(struct request *r, const Drmq__Proto__TransactionRequest *join) {
        _cleanup_(shard_set_done) struct shard_set shards = {};

        for (size_t i = 0; i < join->n_shard; i++)
                if (shard_set_add(&shards, join->shard[i]) < 0) {
                        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                        return false;
                }
        for (size_t i = 0; i < shards.n; i++) {
                struct shard *s = led_shard(r->broker, shards.numbers[i]);

                if (s && (!reserve_aborts(r, s, join) || !open_on(r, s, join)))
                        return false;
        }
        return true;
}

static void on_joined(struct transaction_call *call) {
        _cleanup_(mem_freep) struct admission *a = CONTAINER_OF(call, struct admission, call);
        struct request *r = a->request;

        if (!request_is_wanted(r))
                request_drop(r);
        else if (call->error != DRMQ_ERROR_NONE)
                request_fail(r, call->error, "%s", call->text);
        else {
                r->grant = (struct transaction_grant){
                        .number = call->response.number,
                        .partitions_hash = a->hash,
                        .timeout_ms = call->response.timeout_ms,
                };
                a->handler(r);
        }
}

/* The planted bug LATE_OPEN: a write of an epoch that has ended reuses its transaction's number. */
static bool reuse_grant(struct request *r, const Drmq__Proto__TransactionRequest *join) {
        const struct shard *s = led_shard(r->broker, join->shard[0]);
        const struct transaction_writer *w =
                s ? transaction_find_writer(s->state, join->producer_id) : NULL;

        if (!w || w->id || w->producer.epoch <= join->epoch)
                return false;
        r->grant = (struct transaction_grant){ .number = w->number, .timeout_ms = w->timeout_ms };
        return true;
}

/* Takes @taken. */
static bool admit(struct admission *taken, void (*handler)(struct request *r)) {
        _cleanup_(mem_freep) struct admission *a = taken;
        const Drmq__Proto__TransactionRequest *join = &a->call.message;
        struct request *r = a->request;

        if (r->grant.number == 0 && join->raises_epoch && !home_reserve(r, join))
                return false;
        if ((r->grant.number != 0 && r->grant.partitions_hash == a->hash) ||
            home_join_now(r->broker, join, &r->grant) || (BUG(LATE_OPEN) && reuse_grant(r, join)))
                return open_all(r, join);

        a->handler = handler;
        a->call.shard = transaction_home(broker_metadata_state(r->broker), join->id);
        a->call.on_done = on_joined;
        if (transaction_call_start(r->broker->transactions, &a->call) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return false;
        }
        if (r->type == FRAME_PRODUCE)
                request_put_off(r);
        TAKE_PTR(a);
        return false;
}

static bool is_well_formed(struct request *r, const Drmq__Proto__ProducerTransaction *x) {
        if (transaction_id_is_valid(x->id) && x->producer_id >= 0 && x->epoch >= 0 &&
            x->epoch <= INT16_MAX)
                return true;
        request_fail(r, DRMQ_ERROR_MALFORMED, "The transactional id or its producer is not valid");
        return false;
}

/* The applied state suffices, because a transaction begins only after the previous END has been applied. */
bool transaction_sequence_is_spent(const struct shard *s,
                                   const Drmq__Proto__ProducerTransaction *x,
                                   uint64_t partition_id,
                                   int32_t sequence) {
        const struct producer *p = state_producer(s->state, partition_id, x->producer_id);

        for (unsigned i = 0; p && p->window.epoch == x->epoch && i < p->window.n_batches; i++)
                if (p->window.batches[i].base_sequence == sequence) {
                        const struct open_range *open =
                                transaction_find_range(s->state, partition_id, x->producer_id);

                        return !open || p->window.batches[i].base_offset < open->first;
                }
        return false;
}

bool transaction_may_produce(struct request *r, const Drmq__Proto__ProduceRequest *q) {
        const char *what = r->type != FRAME_PRODUCE                  ? "de-duplication ids"
                           : q->settle.len > 0                       ? "acknowledgements of leases"
                           : q->acks == DRMQ__PROTO__ACKS__ACKS_NONE ? "messages with acks=none"
                                                                     : NULL;

        if (!what)
                return is_well_formed(r, q->transaction);
        request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "A transaction cannot include %s", what);
        return false;
}

bool transaction_admit_produce(struct request *r,
                               const Drmq__Proto__ProducerTransaction *x,
                               void (*handler)(struct request *r)) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const size_t n = r->frame.table.size / sizeof(*rows);
        struct admission *a;
        bool is_admitted = true;

        for (size_t i = 0; is_admitted && i < n; i++) {
                const uint64_t id = le64_get(rows[i].partition_id);
                const struct shard *s = led_shard(r->broker, broker_shard_number(r->broker, id));

                is_admitted = !s || is_open(s, x, id);
        }
        if (is_admitted)
                return true;
        for (size_t i = 0; i < n; i++)
                if (is_gated(r, x, le64_get(rows[i].partition_id)))
                        return false;

        a = admission_new(r, x, n);
        if (!a)
                return false;
        for (size_t i = 0; i < n; i++) {
                const uint64_t id = le64_get(rows[i].partition_id);
                const uint64_t shard = broker_shard_number(r->broker, id);

                if (shard != 0 && (i == 0 || id != le64_get(rows[i - 1].partition_id)))
                        admission_add(a, shard, id);
        }
        return admit(a, handler);
}

bool transaction_admit_commit(struct request *r,
                              const Drmq__Proto__PositionCommitRequest *q,
                              void (*handler)(struct request *r)) {
        const uint64_t shard = broker_shard_number(r->broker, q->position[0]->partition_id);
        const struct shard *s = broker_find_shard(r->broker, shard);
        const struct transactions *ts = &s->state->transactions;
        struct admission *a;

        if (!is_well_formed(r, q->transaction))
                return false;
        for (size_t i = 0; i < q->n_position; i++)
                if (is_gated(r, q->transaction, q->position[i]->partition_id))
                        return false;
        if (ts->pending_bytes >= PENDING_BYTES_MAX ||
            ts->pending_offsets.n_nodes >= r->broker->positions_max) {
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             "Too many offsets of shard %" PRIu64 " wait for their transactions",
                             shard);
                return false;
        }
        if (!reserve_admit(r,
                           RESERVE_PENDING_OFFSETS,
                           shard,
                           ts->pending_offsets.n_nodes,
                           q->n_position,
                           r->broker->positions_max) ||
            !reserve_admit(r,
                           RESERVE_PENDING_BYTES,
                           shard,
                           ts->pending_bytes,
                           r->frame.header.size + q->n_position * strlen(q->group),
                           PENDING_BYTES_MAX))
                return false;
        if (is_open(s, q->transaction, /* partition_id= */ 0))
                return true;

        a = admission_new(r, q->transaction, 1);
        if (!a)
                return false;
        admission_add(a, shard, /* partition_id= */ 0);
        return admit(a, handler);
}

/* ---- Ending ---- */

struct ending {
        struct waiter waiter;
        struct request *request;
        uint64_t shard;
};

static void on_ended(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct ending *e = CONTAINER_OF(w, struct ending, waiter);
        Drmq__Proto__TransactionResponse response = DRMQ__PROTO__TRANSACTION_RESPONSE__INIT;
        struct shard *s = broker_find_shard(e->request->broker, e->shard);

        if (error < 0 || !s) {
                transaction_fail_write(e->request, s, error);
                return;
        }
        response.index = s->state->index;
        request_answer(e->request, &response, NULL, 0, NULL, 0);
}

void participant_end(struct request *r, const Drmq__Proto__TransactionRequest *q) {
        struct shard *s = transaction_route(r, q->shard[0]);
        struct byte_writer w = {};
        struct ending *e;

        if (!s)
                return;
        e = new0(struct ending, 1);
        if (!e) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        e->request = r;
        e->shard = s->number;
        transaction_propose_markers(r->broker, s, q, &w);
        (void) transaction_propose(s, &w, &e->waiter, on_ended);
}

struct query {
        struct transaction_call call;
        uint64_t shard;
        char id[];
};

/* Ends the transaction that the home has been asked about, if it is still open. */
static void end_queried(struct broker *b, struct shard *s, const struct transaction_call *call) {
        const enum transaction_phase phase = (enum transaction_phase) call->response.phase;
        struct transaction_writer *w = transaction_find_writer(s->state, call->message.producer_id);
        Drmq__Proto__TransactionRequest end = call->message;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        struct byte_writer operations = {};
        size_t n = 0;

        if (phase == TRANSACTION_ONGOING || !w || !w->id || w->number != end.number)
                return;
        LIST_FOREACH(&w->ranges, range, struct open_range, of_writer)
                n++;
        ids = new (uint64_t, n + 1);
        LIST_FOREACH(&w->ranges, range, struct open_range, of_writer)
                if (ids)
                        ids[end.n_partition_id++] = range->partition->id;
        end.partition_id = ids;
        end.home = call->response.shard;
        end.home_index = call->response.index;
        end.is_commit = phase == TRANSACTION_COMMITTING || phase == TRANSACTION_COMMITTED;
        transaction_propose_markers(b, s, &end, &operations);
        (void) transaction_propose(s, &operations, /* waiter= */ NULL, /* on_done= */ NULL);
}

static void on_queried(struct transaction_call *call) {
        _cleanup_(mem_freep) struct query *q = CONTAINER_OF(call, struct query, call);
        struct broker *b = call->service->broker;
        struct shard *s = led_shard(b, q->shard);

        call->service->n_queries--;
        if (s && call->error == DRMQ_ERROR_NONE)
                end_queried(b, s, call);
}

void participant_query(struct broker *b, struct shard *s, struct transaction_writer *w) {
        struct query *q;

        if (b->transactions->n_queries >= QUERIES_MAX || io_now(b->io) < w->query_usec)
                return;
        q = mem_alloc0(sizeof(*q) + strlen(w->id) + 1);
        if (!q)
                return;
        q->shard = s->number;
        q->call.shard = transaction_home(broker_metadata_state(b), w->id);
        q->call.on_done = on_queried;
        drmq__proto__transaction_request__init(&q->call.message);
        q->call.message.op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_QUERY;
        q->call.message.id = memcpy(q->id, w->id, strlen(w->id));
        q->call.message.producer_id = w->producer.id;
        q->call.message.epoch = w->producer.epoch;
        q->call.message.number = w->number;
        if (transaction_call_start(b->transactions, &q->call) < 0) {
                mem_free(q);
                return;
        }
        b->transactions->n_queries++;
        w->query_usec = usec_add(io_now(b->io), QUERY_INTERVAL_USEC);
}
