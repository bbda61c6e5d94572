/* SPDX-License-Identifier: Apache-2.0 */
/* The coordinator: validates and logs the requests for a transactional id. A request that has to wait starts
 * again afterwards. The invariants are those of transactions.h. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/text/format.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/producer-ids.h"
#include "drmqd/core/transactions/internal.h"

#define OP(name) DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##name

/* One pass over a request. */
struct change {
        struct broker *broker;
        struct request *request; /* NULL: the coordinator acts by itself */
        const Drmq__Proto__TransactionRequest *q;
        struct shard *shard;
        struct transaction *t; /* NULL: the id is unknown */
};

static void serve(struct request *r);

static struct producer_epoch producer_of(const Drmq__Proto__TransactionRequest *q) {
        return (struct producer_epoch){ q->producer_id, (int16_t) q->epoch };
}

static Drmq__Proto__TransactionResponse response_of(const struct shard *s,
                                                    const struct transaction_status *status) {
        Drmq__Proto__TransactionResponse response = DRMQ__PROTO__TRANSACTION_RESPONSE__INIT;

        response.shard = s->number;
        response.index = s->state->index;
        response.producer_id = status->current.id;
        response.epoch = status->current.epoch;
        response.number = status->number;
        response.timeout_ms = status->timeout_ms;
        response.phase = (Drmq__Proto__TransactionPhase) status->phase;
        return response;
}

/* ---- Waiting ---- */

/* I2. Returns false if the request is deferred. */
static bool is_confirmed(const struct change *c) {
        return !request_await(c->request, AWAITED_SHARDS, &c->shard->number, 1, serve);
}

#define REJECT(c, ...) (is_confirmed(c) ? request_fail((c)->request, __VA_ARGS__) : (void) 0)

static void respond(const struct change *c, const struct transaction_status *status) {
        const Drmq__Proto__TransactionResponse response = response_of(c->shard, status);

        request_answer(c->request, &response, NULL, 0, NULL, 0);
}

/* The response will report @status. If that is NULL, the request starts again instead. Returns NULL after
 * it has ended the request for lack of memory. */
static struct home_wait *wait_new(const struct change *c, const struct transaction_status *status) {
        const char *id = c->t ? c->t->id : c->q->id;
        struct home_wait *w = mem_alloc0(sizeof(*w) + strlen(id) + 1);

        if (!w) {
                if (c->request)
                        request_fail(c->request, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return NULL;
        }
        list_init(&w->link);
        w->broker = c->broker;
        w->request = c->request;
        w->shard = c->shard->number;
        w->has_response = status;
        if (status)
                w->response = response_of(c->shard, status);
        memcpy(w->id, id, strlen(id));
        return w;
}

void home_resume(struct home_wait *w) {
        list_remove(&w->link);
        if (w->request && w->has_response)
                request_answer(w->request, &w->response, NULL, 0, NULL, 0);
        else if (w->request && request_is_wanted(w->request))
                serve(w->request);
        else if (w->request)
                request_drop(w->request);
        mem_free(w);
}

static void on_applied(struct waiter *waiter, int error) {
        struct home_wait *w = CONTAINER_OF(waiter, struct home_wait, waiter);
        struct shard *s = broker_find_shard(w->broker, w->shard);
        struct transaction *t;

        if (error < 0 || !s) {
                if (w->request)
                        transaction_fail_write(w->request, s, error);
                mem_free(w);
                return;
        }

        t = transaction_find(s->state, w->id);
        if (w->is_creation && (!t || t->status.current.id != w->response.producer_id))
                w->has_response = false; /* another producer has created the id first */
        if (!t || !transaction_is_decided(t->status.phase) || ticket_is_in_flight(s, t->ticket) ||
            completion_start(w->broker, s, t, w) < 0)
                home_resume(w);
}

/* I1. A failure of the entry is not this request's, but it is retriable. */
static void await_entries(const struct change *c) {
        struct home_wait *w = wait_new(c, /* status= */ NULL);

        if (w)
                shard_wait(c->shard, &w->waiter, shard_last_flying(c->shard), on_applied);
}

/* Waits for the participants of the decided transaction. See wait_new() for @status. */
static void await_completion(const struct change *c, const struct transaction_status *status) {
        const bool is_late =
                io_now(c->broker->io) >= usec_add(c->request->begun_usec, COMPLETION_WAIT_USEC);
        struct home_wait *w = wait_new(c, status);

        if (!w || (!is_late && completion_start(c->broker, c->shard, c->t, w) >= 0))
                return;
        mem_free(w);
        if (status)
                respond(c, status);
        else
                request_fail(
                        c->request,
                        DRMQ_ERROR_TRANSACTION_BUSY,
                        "The previous transaction of this id has not reached all of its shards");
}

/* Logs @operations, and responds with @status when they are applied. */
static void log_change(const struct change *c,
                       struct byte_writer *operations,
                       const struct transaction_status *status) {
        struct home_wait *w = wait_new(c, status);

        if (!w) {
                byte_writer_done(operations);
                return;
        }
        w->is_creation = !c->t;
        if (c->t)
                c->t->ticket = shard_next_ticket(c->shard);
        (void) transaction_propose(c->shard, operations, &w->waiter, on_applied);
}

static void log_status(const struct change *c, const struct transaction_status *status) {
        struct byte_writer w = {};

        transaction_write_status(&w, c->q->id, status);
        log_change(c, &w, status);
}

/* ---- Epochs ---- */

static void
raise_epoch(struct broker *b, struct transaction_status *status, enum epoch_cause cause) {
        status->previous = status->current;
        status->cause = cause;
        if (status->current.epoch < b->transaction_limits.epoch_max)
                status->current.epoch++;
        else
                status->current = (struct producer_epoch){ .id = producer_id_issue(b) };
}

/* Whether the request has the epoch that was replaced last, for @cause. */
static bool is_previous(const struct change *c, enum epoch_cause cause) {
        return c->t && c->t->status.cause == cause &&
               producer_epoch_equal(c->t->status.previous, producer_of(c->q));
}

static bool is_current(const struct change *c) {
        return c->t && producer_epoch_equal(c->t->status.current, producer_of(c->q));
}

static void reject_producer(const struct change *c) {
        if (is_previous(c, EPOCH_REVOKED))
                REJECT(c,
                       DRMQ_ERROR_FENCED,
                       "The transaction was aborted by its timeout of %" PRIu32
                       " ms, or by an operator",
                       c->t->status.timeout_ms);
        else if (c->t && (c->q->op == OP(INIT) || c->q->producer_id == c->t->status.current.id ||
                          c->q->producer_id == c->t->status.previous.id))
                REJECT(c,
                       DRMQ_ERROR_FENCED,
                       "A newer producer has taken over the transactional id");
        else
                REJECT(c,
                       DRMQ_ERROR_UNKNOWN_TRANSACTION,
                       "The transactional id does not belong to this producer id. It may have "
                       "expired; initialize the producer again");
}

/* Without an epoch for each transaction, a delayed request could act on the next one. A client that gives up
 * on a request reconnects, so an older connection is rejected for as long as a newer one is using the id. */
static bool is_overtaken(const struct change *c) {
        const struct conn *own = c->request->conn;

        if (c->q->raises_epoch || c->request->type != FRAME_TRANSACTION)
                return false;
        if (own && own->serial >= c->t->conn_serial) {
                c->t->conn_serial = own->serial;
                return false;
        }
        LIST_FOREACH(&c->broker->conns, conn, struct conn, link)
                if (conn->serial == c->t->conn_serial || !own) {
                        request_fail(c->request,
                                     DRMQ_ERROR_NO_COORDINATOR,
                                     "A newer connection is using the transactional id");
                        return true;
                }
        return false;
}

/* ---- Requests ---- */

/* @responds: if false, the request starts again when the transaction has ended. */
static void decide(const struct change *c, const struct transaction_status *status, bool responds) {
        struct transaction_counters *counters = &c->broker->transactions->counters;
        struct home_wait *w = wait_new(c, responds ? status : NULL);

        if (!w)
                return;
        if (BUG(DECIDE_EARLY) && responds && c->request)
                request_answer(TAKE_PTR(w->request), &w->response, NULL, 0, NULL, 0);
        *(status->phase == TRANSACTION_COMMITTING ? &counters->n_committed
                                                  : &counters->n_aborted) += 1;
        completion_decide(c->broker, c->shard, c->t, status, &w->waiter, on_applied);
}

static void abort_and_fence(const struct change *c, enum epoch_cause cause, bool responds) {
        struct transaction_status status = c->t->status;

        raise_epoch(c->broker, &status, cause);
        status.phase = TRANSACTION_ABORTING;
        decide(c, &status, responds);
}

void home_revoke(struct broker *b, struct shard *s, struct transaction *t) {
        b->transactions->counters.n_timed_out++;
        abort_and_fence(&(struct change){ .broker = b, .shard = s, .t = t },
                        EPOCH_REVOKED,
                        /* responds= */ true);
}

static void create_id(const struct change *c) {
        const uint64_t n_max = c->broker->transaction_limits.ids_max;

        if (c->shard->state->transactions.ids.n_nodes >= n_max)
                REJECT(c,
                       DRMQ_ERROR_TOO_MANY,
                       "Shard %" PRIu64 " has reached the limit of %" PRIu64
                       " transactional ids (transactions.max_ids)",
                       c->shard->number,
                       n_max);
        else if (reserve_admit(c->request,
                               RESERVE_TRANSACTION_IDS,
                               c->shard->number,
                               c->shard->state->transactions.ids.n_nodes,
                               1,
                               n_max))
                log_status(c,
                           &(struct transaction_status){
                                   .current = { producer_id_issue(c->broker), 0 },
                                   .previous = { -1, -1 },
                                   .writing = { -1, -1 },
                                   .timeout_ms = c->q->timeout_ms,
                           });
}

static void serve_init(const struct change *c) {
        const bool is_renewal = c->q->producer_id >= 0;
        struct transaction_status status;

        if (!c->t) {
                create_id(c);
                return;
        }
        if (is_renewal && is_previous(c, EPOCH_RENEWED)) {
                if (is_confirmed(c))
                        respond(c, &c->t->status);
                return;
        }
        if (is_renewal && !is_current(c) && !is_previous(c, EPOCH_ENDED) &&
            !is_previous(c, EPOCH_REVOKED)) {
                reject_producer(c);
                return;
        }

        c->t->conn_serial = c->request->conn ? c->request->conn->serial : 0;
        status = c->t->status;
        if (status.phase == TRANSACTION_ONGOING && is_renewal && !is_current(c))
                reject_producer(c); /* the current epoch is in use, so the request is an old one */
        else if (status.phase == TRANSACTION_ONGOING)
                abort_and_fence(
                        c, is_renewal ? EPOCH_REVOKED : EPOCH_FENCED, /* responds= */ false);
        else if (transaction_is_decided(status.phase))
                await_completion(c, /* status= */ NULL);
        else {
                raise_epoch(c->broker, &status, is_renewal ? EPOCH_RENEWED : EPOCH_FENCED);
                if (is_renewal)
                        status.previous = producer_of(c->q);
                status.phase = TRANSACTION_EMPTY;
                status.timeout_ms = c->q->timeout_ms;
                log_status(c, &status);
        }
}

static struct transaction_member member_of(const struct change *c, size_t i) {
        const uint64_t id = c->q->partition_id[i];

        return (struct transaction_member){
                .shard = c->q->op == OP(JOIN) ? c->q->shard[i] : broker_shard_number(c->broker, id),
                .partition_id = id,
        };
}

static size_t count_partitions(const struct transaction_member *members, size_t n) {
        size_t n_partitions = 0;

        for (size_t i = 0; i < n; i++)
                n_partitions += members[i].partition_id != 0;
        return n_partitions;
}

/* Whether the transaction lacks one of these partitions. It may have a partition under the shard that held it before
 * a split. */
static bool
lacks_partition(const struct transaction *t, const struct transaction_member *added, size_t n) {
        for (size_t i = 0; i < n; i++) {
                bool is_known = added[i].partition_id == 0;

                for (size_t k = 0; !is_known && k < t->n_members; k++)
                        is_known = t->members[k].partition_id == added[i].partition_id;
                if (!is_known)
                        return true;
        }
        return false;
}

/* Writes the operations that an ADD or a JOIN needs, if any, and returns the status that results. The
 * producer is the current one, and the transaction is not decided. */
static enum drmq_error
plan_add(const struct change *c, struct byte_writer *w, struct transaction_status *ret) {
        _cleanup_(mem_freep) struct transaction_member *added =
                new (struct transaction_member, c->q->n_partition_id + 1);
        const bool may_add = c->q->op == OP(ADD) || c->q->raises_epoch;
        const uint64_t n_max = c->broker->transaction_limits.partitions_max;
        size_t n = 0;

        if (!added)
                return DRMQ_ERROR_NO_MEMORY;
        for (size_t i = 0; i < c->q->n_partition_id; i++) {
                added[n] = member_of(c, i);
                if (added[n].shard == 0)
                        return DRMQ_ERROR_UNKNOWN_PARTITION;
                n += !transaction_has_member(c->t, added[n]);
        }

        *ret = c->t->status;
        if (!may_add && (ret->phase != TRANSACTION_ONGOING || lacks_partition(c->t, added, n)))
                return DRMQ_ERROR_TRANSACTION_STATE;
        if (c->t->n_members + n > n_max &&
            count_partitions(c->t->members, c->t->n_members) + count_partitions(added, n) > n_max)
                return DRMQ_ERROR_TOO_MANY;
        if (n > 0 && c->shard->state->transactions.n_members + n > SHARD_MEMBERS_MAX)
                return DRMQ_ERROR_BUSY;

        if (ret->phase != TRANSACTION_ONGOING) {
                ret->phase = TRANSACTION_ONGOING;
                ret->writing = ret->current;
                ret->number++;
                transaction_write_status(w, c->t->id, ret);
        }
        if (n > 0)
                transaction_write_add(w, c->t->id, added, n);
        return w->failed ? DRMQ_ERROR_NO_MEMORY : DRMQ_ERROR_NONE;
}

static void reject_add(const struct change *c, enum drmq_error error) {
        if (error == DRMQ_ERROR_UNKNOWN_PARTITION && request_await_metadata(c->request, serve))
                return;
        if (error == DRMQ_ERROR_TRANSACTION_STATE)
                REJECT(c, error, "No transaction is open, or the partition was not added to it");
        else if (error == DRMQ_ERROR_TOO_MANY)
                REJECT(c,
                       error,
                       "A transaction may write to at most %" PRIu64
                       " partitions (transactions.max_partitions)",
                       c->broker->transaction_limits.partitions_max);
        else
                REJECT(c, error, "Cannot add to the transaction: %s", drmq_error_text(error));
}

bool home_reserve(struct request *r, const Drmq__Proto__TransactionRequest *q) {
        const uint64_t home = transaction_home(broker_metadata_state(r->broker), q->id);
        const struct shard *s = home != 0 ? broker_find_shard(r->broker, home) : NULL;
        struct change c = { .broker = r->broker, .q = q };
        size_t n = 0;

        c.t = s && s->state ? transaction_find(s->state, q->id) : NULL;
        if (!c.t)
                return true;
        for (size_t i = 0; i < q->n_partition_id; i++)
                n += !transaction_has_member(c.t, member_of(&c, i));
        return reserve_admit(r,
                             RESERVE_OPEN_PARTITIONS,
                             home,
                             s->state->transactions.n_members,
                             n,
                             SHARD_MEMBERS_MAX);
}

static void serve_add(const struct change *c) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct transaction_status status;
        enum drmq_error error;

        if (!c->t || !is_current(c)) {
                reject_producer(c);
                return;
        }
        if (is_overtaken(c))
                return;
        if (transaction_is_decided(c->t->status.phase)) {
                await_completion(c, /* status= */ NULL);
                return;
        }
        if (c->q->op == OP(ADD) && !home_reserve(c->request, c->q))
                return;

        error = plan_add(c, &w, &status);
        if (error != DRMQ_ERROR_NONE)
                reject_add(c, error);
        else if (w.size > 0)
                log_change(c, &w, &status);
        else if (c->q->op == OP(JOIN) || is_confirmed(c))
                respond(c, &status);
}

bool home_join_now(struct broker *b,
                   const Drmq__Proto__TransactionRequest *join,
                   struct transaction_grant *ret) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const uint64_t home = transaction_home(broker_metadata_state(b), join->id);
        struct change c = { .broker = b, .q = join, .shard = broker_find_shard(b, home) };
        struct transaction_status status;

        if (home == 0 || !c.shard || broker_refusal(b, c.shard) != DRMQ_ERROR_NONE)
                return false;
        c.t = transaction_find(c.shard->state, join->id);
        if (!is_current(&c) || ticket_is_in_flight(c.shard, c.t->ticket) ||
            transaction_is_decided(c.t->status.phase) ||
            plan_add(&c, &w, &status) != DRMQ_ERROR_NONE)
                return false;

        if (w.size > 0) {
                for (size_t i = 0; i < join->n_shard; i++)
                        if (join->shard[i] != home)
                                return false;
                c.t->ticket = shard_next_ticket(c.shard);
                if (!transaction_propose(c.shard, &w, /* waiter= */ NULL, /* on_done= */ NULL))
                        return false;
        }
        ret->number = status.number;
        ret->timeout_ms = status.timeout_ms;
        return true;
}

/* The transaction has been decided, and this request is a repetition or comes too late. */
static void serve_end_again(const struct change *c, bool is_commit) {
        const enum transaction_phase phase = c->t->status.phase;
        const bool was_commit = phase == TRANSACTION_COMMITTING || phase == TRANSACTION_COMMITTED;

        if (phase == TRANSACTION_EMPTY || phase == TRANSACTION_ONGOING)
                REJECT(c, DRMQ_ERROR_TRANSACTION_STATE, "The producer has no open transaction");
        else if (is_commit != was_commit)
                REJECT(c,
                       DRMQ_ERROR_TRANSACTION_STATE,
                       "The transaction has already been %s",
                       was_commit ? "committed" : "aborted");
        else if (!is_confirmed(c))
                return;
        else if (transaction_is_decided(phase))
                await_completion(c, &c->t->status);
        else
                respond(c, &c->t->status);
}

static void await_backup(const struct change *c) {
        struct home_wait *w = wait_new(c, /* status= */ NULL);

        if (w)
                list_append(&c->broker->transactions->paused, &w->link);
}

/* Defers the request if it would decide a transaction that a backup could split. */
static bool is_paused(const struct change *c) {
        const struct transaction *t = c->t;

        if (io_now(c->broker->io) >= c->broker->transactions->paused_usec || t->n_members == 0 ||
            (t->members[0].shard == c->shard->number &&
             t->members[t->n_members - 1].shard == c->shard->number))
                return false;
        await_backup(c);
        return true;
}

/* Kafka's Java client can send a commit just before the transaction's only batch, if its threads race. After
 * a retriable error it sends the batch first, so only a repeated empty commit fails permanently. */
static void reject_empty_commit(const struct change *c) {
        struct producer_epoch *last =
                c->broker->transactions->early_commits + transaction_slot(c->t->id);
        const bool is_repeated = producer_epoch_equal(*last, c->t->status.current);

        if (!is_confirmed(c))
                return;
        *last = c->t->status.current;
        request_fail(c->request,
                     is_repeated ? DRMQ_ERROR_TRANSACTION_STATE : DRMQ_ERROR_TRANSACTION_BUSY,
                     "The producer has no open transaction");
}

static void serve_end(const struct change *c) {
        const bool is_commit = c->q->op == OP(COMMIT), raises = c->q->raises_epoch;
        struct transaction_status status;

        /* A restarted Flink job repeats its commits with an older version of the request. */
        if (((is_previous(c, EPOCH_ENDED) && (raises || is_commit)) ||
             (is_previous(c, EPOCH_REVOKED) && raises && !is_commit)) &&
            c->t->status.phase != TRANSACTION_ONGOING) {
                serve_end_again(c, is_commit);
                return;
        }
        if (!c->t || !is_current(c)) {
                reject_producer(c);
                return;
        }
        if (is_overtaken(c))
                return;

        status = c->t->status;
        if (status.phase == TRANSACTION_ONGOING) {
                if (is_paused(c))
                        return;
                if (raises)
                        raise_epoch(c->broker, &status, EPOCH_ENDED);
                status.phase = is_commit ? TRANSACTION_COMMITTING : TRANSACTION_ABORTING;
                decide(c, &status, /* responds= */ true);
        } else if (!raises)
                serve_end_again(c, is_commit);
        else if (transaction_is_decided(status.phase))
                await_completion(c, /* status= */ NULL);
        else if (is_commit)
                reject_empty_commit(c);
        else {
                /* A batch may still be on its way. The new epoch keeps it from beginning a transaction. */
                status.writing = status.current;
                raise_epoch(c->broker, &status, EPOCH_ENDED);
                status.phase = TRANSACTION_ABORTED;
                status.number++;
                log_status(c, &status);
        }
}

static void serve_terminate(const struct change *c) {
        if (!c->t)
                REJECT(c, DRMQ_ERROR_UNKNOWN_TRANSACTION, "There is no such transactional id");
        else if (c->t->status.phase == TRANSACTION_ONGOING)
                abort_and_fence(c, EPOCH_REVOKED, /* responds= */ true);
        else if (is_confirmed(c))
                respond(c, &c->t->status);
}

static void serve_forget(const struct change *c) {
        struct byte_writer w = {};

        if (!c->t || !is_current(c))
                reject_producer(c);
        else if (transaction_is_decided(c->t->status.phase))
                await_completion(c, /* status= */ NULL);
        else if (c->t->status.phase == TRANSACTION_ONGOING)
                REJECT(c, DRMQ_ERROR_TRANSACTION_STATE, "The producer has an open transaction");
        else {
                transaction_write_forget(&w, c->t->id);
                log_change(c, &w, &c->t->status);
        }
}

static void respond_unknown(struct request *r) {
        Drmq__Proto__TransactionResponse response = DRMQ__PROTO__TRANSACTION_RESPONSE__INIT;

        response.phase = DRMQ__PROTO__TRANSACTION_PHASE__PHASE_ABORTED;
        request_answer(r, &response, NULL, 0, NULL, 0);
}

static void serve_query(const struct change *c) {
        if (!is_confirmed(c))
                return;
        if (c->t && c->t->status.writing.id == c->q->producer_id &&
            c->t->status.number == c->q->number && c->t->status.phase != TRANSACTION_EMPTY)
                respond(c, &c->t->status);
        else
                respond_unknown(c->request);
}

/* The id's slot has no home, as far as this node knows. */
static void serve_homeless(struct request *r, const Drmq__Proto__TransactionRequest *q) {
        if (request_await_metadata(r, serve))
                return;
        if (q->op == OP(INIT))
                slots_find(r, q->id, DRMQ_ERROR_NOT_LEADER);
        else if (q->op == OP(QUERY))
                respond_unknown(r);
        else
                request_fail(
                        r, DRMQ_ERROR_UNKNOWN_TRANSACTION, "There is no such transactional id");
}

static void serve_at_home(struct request *r, const Drmq__Proto__TransactionRequest *q) {
        static void (*const handlers[])(const struct change *c) = {
                [OP(INIT)] = serve_init,     [OP(ADD)] = serve_add,
                [OP(COMMIT)] = serve_end,    [OP(ABORT)] = serve_end,
                [OP(FORGET)] = serve_forget, [OP(TERMINATE)] = serve_terminate,
                [OP(JOIN)] = serve_add,      [OP(QUERY)] = serve_query,
        };
        const uint64_t home = transaction_home(broker_metadata_state(r->broker), q->id);
        struct change c = { .broker = r->broker, .request = r, .q = q };

        if (home == 0) {
                serve_homeless(r, q);
                return;
        }
        c.shard = transaction_route(r, home);
        if (!c.shard)
                return;
        c.t = transaction_find(c.shard->state, q->id);
        /* Even a transaction within its home waits, or a restore would take the next one for a torn one. */
        if (c.t && r->broker->is_paused_for_backup && q->op != OP(ADD) && q->op != OP(JOIN) &&
            q->op != OP(QUERY))
                await_backup(&c);
        else if (c.t && ticket_is_in_flight(c.shard, c.t->ticket))
                await_entries(&c);
        else
                handlers[q->op](&c);
}

/* Returns false if the request has ended or is deferred. */
static bool is_valid(struct request *r, const Drmq__Proto__TransactionRequest *q) {
        const usec_t timeout_usec_max = r->broker->transaction_limits.timeout_usec_max;
        const unsigned op = q->op;
        char limit[FORMAT_MAX];

        if (op > OP(QUERY) || (op >= OP(ASSIGN)) != (r->type == FRAME_TRANSACTION_PEER) ||
            q->epoch < -1 || q->epoch > INT16_MAX ||
            q->n_shard != (op == OP(JOIN) ? q->n_partition_id : op == OP(END)))
                request_fail(r, DRMQ_ERROR_MALFORMED, "The transaction request is malformed");
        else if (!transaction_id_is_valid(q->id))
                request_fail(r,
                             DRMQ_ERROR_INVALID_NAME,
                             "The transactional id is not valid: " TRANSACTION_ID_RULE);
        else if (op == OP(INIT) && (q->timeout_ms == 0 || q->timeout_ms > INT32_MAX ||
                                    q->timeout_ms * USEC_PER_MSEC > timeout_usec_max))
                request_fail(r,
                             DRMQ_ERROR_TRANSACTION_TIMEOUT,
                             "The transaction timeout must be between 1 ms and %s "
                             "(transactions.max_timeout)",
                             format_duration(limit, timeout_usec_max));
        else
                return true;
        return false;
}

static void serve(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TransactionRequest *q = NULL;

        if (r->broker->stage != BROKER_SERVING) {
                request_fail(r, DRMQ_ERROR_STOPPING, "The node is starting or stopping");
                return;
        }
        if (!request_unpack(r, &drmq__proto__transaction_request__descriptor, (void **) &q) ||
            !is_valid(r, q))
                return;

        if (q->op == OP(FIND))
                slots_find(r, q->id, DRMQ_ERROR_NONE);
        else if (q->op == OP(ASSIGN))
                slots_assign(r, q->id);
        else if (q->op == OP(END))
                participant_end(r, q);
        else
                serve_at_home(r, q);
}

void handle_transaction(struct request *r) {
        serve(r);
}

void handle_transaction_peer(struct request *r) {
        serve(r);
}
