/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The transactions of a producer. The first write of a transaction begins it on the cluster.
 *
 *  I1  Each transaction that writes has an epoch of its own, so a delayed request cannot affect the next one.
 *  I2  COMMIT is sent only when every message and offset has been acknowledged.
 *  I3  Once a COMMIT may have arrived, only the coordinator's response decides what is reported.
 */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "api/drmq-producer.h"
#include "base/alloc.h"
#include "base/text/format.h"

#define DEFAULT_TIMEOUT_USEC (60 * USEC_PER_SEC)
/* The longest that drmq_producer_free() waits. */
#define RELEASE_USEC (2 * USEC_PER_SEC)

#define OP(name) DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##name

static_assert(DRMQ_TRANSACTION_ID_MAX == PRODUCER_TRANSACTION_ID_MAX, "the same limit");

enum stage {
        STAGE_IDLE,
        STAGE_OPEN,
        STAGE_IN_DOUBT, /* I3 */
        STAGE_FENCED,
};

struct producer_transaction {
        char id[DRMQ_TRANSACTION_ID_MAX + 1];
        bool is_generated;
        uint32_t timeout_ms;
        pid_t pid;
        uint64_t shard;      /* the coordinator is its leader; 0: not known yet */
        int64_t producer_id; /* -1: none yet */
        int16_t epoch;
        bool is_epoch_used; /* something may have been written in it (I1) */
        enum stage stage;
        int error;                /* why the open transaction cannot commit */
        bool have_offsets_failed; /* then -ESTALE may be about the group's member */
        char text[CALL_TEXT_MAX];
};

/* ---- Requests to the coordinator ---- */

struct exchange {
        drmq_producer *producer;
        Drmq__Proto__TransactionOp op;
        int result;
        uint32_t code;     /* of the error response that ended it, if one did */
        bool was_repeated; /* an earlier attempt may have taken effect */
};

static void on_response(struct call *call,
                        int r,
                        const char *text,
                        const ProtobufCMessage *answer,
                        void *userdata) {
        const Drmq__Proto__TransactionResponse *m = (const void *) answer;
        struct exchange *e = userdata;
        struct producer_transaction *t = e->producer->transaction;
        drmq_client *c = e->producer->client;

        e->result = r;
        e->code = call->code;
        e->was_repeated = call->in_doubt || call->error < 0;
        if (r < 0)
                client_say_of_call(c, call, text);
        else if (m->shard == 0 || m->shard >= ROSTER_ANY || m->producer_id < 0 || m->epoch < 0 ||
                 m->epoch > INT16_MAX)
                e->result = client_no_sense(c);
        else if (e->op == OP(FIND))
                t->shard = m->shard;
        else {
                t->producer_id = m->producer_id;
                t->epoch = (int16_t) m->epoch;
                t->is_epoch_used = false;
        }
}

static struct exchange
request(drmq_producer *p, Drmq__Proto__TransactionOp op, usec_t deadline_usec) {
        Drmq__Proto__TransactionRequest q = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        struct producer_transaction *t = p->transaction;
        struct exchange e = { .producer = p, .op = op };
        struct call call;
        int r;

        q.op = op;
        q.id = t->id;
        q.producer_id = t->producer_id;
        q.epoch = t->epoch;
        q.timeout_ms = t->timeout_ms;
        q.raises_epoch = true;
        call_init(&call, on_response, &e);
        r = call_start(&call,
                       p->client->roster,
                       op == OP(FIND) ? ROSTER_ANY : t->shard,
                       FRAME_TRANSACTION,
                       &q,
                       deadline_usec);
        if (r < 0)
                r = client_no_memory(p->client);
        while (r >= 0 && call_is_pending(&call))
                r = client_run(p->client, USEC_INFINITY); /* the call has the deadline */
        call_done(&call);
        if (r < 0)
                e.result = r;
        return e;
}

/* Whether the coordinator no longer accepts the producer's epoch. */
static bool is_disowned(const struct exchange *e) {
        return e->code == DRMQ_ERROR_FENCED || e->code == DRMQ_ERROR_UNKNOWN_TRANSACTION;
}

/* ---- Beginning ---- */

static void generate_id(drmq_producer *p) {
        struct producer_transaction *t = p->transaction;

        (void) snprintf(t->id,
                        sizeof(t->id),
                        "drmq-%016" PRIx64 "%016" PRIx64,
                        io_random_u64(p->client->io),
                        io_random_u64(p->client->io));
}

_public_ int
drmq_producer_set_transactional(drmq_producer *p, const char *id, uint64_t timeout_usec) {
        struct producer_transaction *t;

        assert_return(p, -EINVAL);

        if (p->transaction ||
            (p->producer && (!p->config.is_atomic || producer_is_flushing(p->producer)))) {
                client_say(p->client,
                           "the transactional id must be set once, before the first message");
                return -EBUSY;
        }
        if (id && (!id[0] || strlen(id) > DRMQ_TRANSACTION_ID_MAX)) {
                client_say(p->client,
                           "a transactional id must have 1 to %u bytes",
                           DRMQ_TRANSACTION_ID_MAX);
                return -EINVAL;
        }
        t = p->transaction = new0(struct producer_transaction, 1);
        if (!t)
                return client_no_memory(p->client);

        timeout_usec = timeout_usec ?: DEFAULT_TIMEOUT_USEC;
        t->timeout_ms = (uint32_t) MIN(timeout_usec / USEC_PER_MSEC, (uint64_t) UINT32_MAX) ?: 1;
        t->pid = getpid();
        t->producer_id = -1;
        t->is_generated = !id;
        if (id)
                memcpy(t->id, id, strlen(id));
        else
                generate_id(p);
        return 0;
}

_public_ const char *drmq_producer_transactional_id(const drmq_producer *p) {
        return p && p->transaction ? p->transaction->id : NULL;
}

static int check_transactional(drmq_producer *p) {
        if (p->transaction)
                return client_check_idle(p->client);
        client_say(p->client,
                   "the producer is not transactional; see drmq_producer_set_transactional()");
        return -EINVAL;
}

static int check_stage(drmq_producer *p, enum stage wanted) {
        static const char *const texts[] = {
                [STAGE_IDLE] = "no transaction is open; call drmq_producer_begin() first",
                [STAGE_OPEN] = "a transaction is already open",
                [STAGE_IN_DOUBT] =
                        "the outcome of the last commit is not known yet; commit again, or abort",
                [STAGE_FENCED] = "a newer producer has taken over the transactional id",
        };
        const enum stage stage = p->transaction->stage;

        if (stage == wanted)
                return 0;
        client_say(p->client, "%s", texts[stage]);
        return stage == STAGE_FENCED ? -ESTALE : -EBADFD;
}

static int start_producer(drmq_producer *p) {
        if (!p->config.is_idempotent || p->config.acks == PRODUCER_ACKS_NONE) {
                client_say(p->client,
                           "a transactional producer needs idempotence and acknowledgements");
                return -EINVAL;
        }
        return p->producer ? 0 : producer_start(p);
}

/* The unflushed messages of an atomic producer become part of the open transaction. */
static int adopt_atomic(drmq_producer *p) {
        const bool has_messages = producer_n_pending(p->producer) > 0;
        const int r = producer_adopt_atomic(p->producer);

        p->config.is_atomic = false;
        p->transaction->is_epoch_used = has_messages;
        if (r >= 0)
                return 0;
        client_say(p->client, "%s", r == -ENOMEM ? "out of memory" : producer_error(p->producer));
        p->transaction->stage = STAGE_IDLE;
        producer_fail_pending(p->producer, -ECANCELED, "the transaction could not begin");
        p->error = 0;
        return r;
}

/* Gets an unused epoch. That aborts whatever an earlier epoch has left open. */
static int renew_epoch(drmq_producer *p) {
        const usec_t deadline_usec = client_deadline(p->client);
        struct producer_transaction *t = p->transaction;
        struct exchange e;

        if (t->shard == 0) {
                e = request(p, OP(FIND), deadline_usec);
                if (e.result < 0)
                        return e.result;
        }
        e = request(p, OP(INIT), deadline_usec);
        if (e.code == DRMQ_ERROR_FENCED && t->is_generated) {
                t->producer_id = -1; /* only a delayed INIT of this producer can have done that */
                e = request(p, OP(INIT), deadline_usec);
        }
        if (e.code == DRMQ_ERROR_FENCED)
                t->stage = STAGE_FENCED;
        return e.result;
}

_public_ int drmq_producer_begin(drmq_producer *p) {
        struct producer_transaction *t;
        int r;

        assert_return(p, -EINVAL);

        t = p->transaction;
        r = check_transactional(p);
        if (r >= 0)
                r = check_stage(p, STAGE_IDLE);
        if (r >= 0)
                r = start_producer(p);
        if (r >= 0 && (t->producer_id < 0 || t->is_epoch_used))
                r = renew_epoch(p);
        if (r < 0)
                return r;

        producer_set_transaction(p->producer, t->id, t->producer_id, t->epoch);
        t->stage = STAGE_OPEN;
        t->error = 0;
        t->have_offsets_failed = false;
        return p->config.is_atomic ? adopt_atomic(p) : 0;
}

/* ---- Writing ---- */

void producer_transaction_fail(drmq_producer *p, int error, const char *text) {
        struct producer_transaction *t = p->transaction;

        if (t->stage != STAGE_OPEN || t->error < 0)
                return;
        t->error = error;
        (void) snprintf(t->text, sizeof(t->text), "%s", text);
}

static int check_writable(drmq_producer *p) {
        const struct producer_transaction *t = p->transaction;

        if (t->stage != STAGE_OPEN)
                return check_stage(p, STAGE_OPEN);
        if (t->error < 0)
                client_say(p->client, "%s", t->text);
        return t->error;
}

int producer_transaction_admit(drmq_producer *p) {
        const int r = check_writable(p);

        if (r < 0)
                return r;
        p->transaction->is_epoch_used = true;
        return 0;
}

_public_ int drmq_producer_send_offsets(drmq_producer *p,
                                        const char *group,
                                        const char *member,
                                        uint64_t generation,
                                        struct drmq_ordered_partition *partitions,
                                        size_t n) {
        Drmq__Proto__ProducerTransaction x = DRMQ__PROTO__PRODUCER_TRANSACTION__INIT;
        struct producer_transaction *t;
        int r;

        assert_return(p, -EINVAL);

        t = p->transaction;
        r = check_transactional(p);
        if (r >= 0)
                r = check_writable(p);
        if (r < 0 || n == 0)
                return r;

        x.id = t->id;
        x.producer_id = t->producer_id;
        x.epoch = t->epoch;
        x.may_begin = true;
        t->is_epoch_used = true;
        producer_flush(p->producer); /* the messages travel meanwhile */
        r = ordered_commit_in(p->client, &x, group, member, generation, partitions, n);
        t->have_offsets_failed = r < 0 && t->error == 0;
        if (r < 0)
                producer_transaction_fail(p, r, p->client->text);
        return r;
}

/* ---- Ending ---- */

/* Adds the client's text as the reason. */
static int report_unknown(drmq_producer *p, int r) {
        char reason[CALL_TEXT_MAX];

        memcpy(reason, p->client->text, sizeof(reason));
        client_say(p->client, "it is unknown whether the transaction was committed: %s", reason);
        p->transaction->stage = r == -EINPROGRESS ? STAGE_IN_DOUBT : STAGE_IDLE;
        return r;
}

/* Aborts a transaction that cannot have been committed. If the request fails, renew_epoch() completes it. */
static struct exchange abort_open(drmq_producer *p) {
        struct producer_transaction *t = p->transaction;

        t->stage = STAGE_IDLE;
        producer_fail_pending(p->producer, -ECANCELED, "the transaction was aborted");
        p->error = 0;
        return t->is_epoch_used ? request(p, OP(ABORT), client_deadline(p->client))
                                : (struct exchange){};
}

/* The coordinator has rejected the epoch, but has then accepted its ABORT. */
static int report_revoked(drmq_producer *p) {
        char timeout[FORMAT_MAX];

        client_say(p->client,
                   "the transaction was aborted by its timeout of %s, or by an operator",
                   format_duration(timeout, p->transaction->timeout_ms * USEC_PER_MSEC));
        return -ETIME;
}

static int abort_failed(drmq_producer *p, bool was_fenced) {
        const struct producer_transaction *t = p->transaction;

        if (abort_open(p).result >= 0 && was_fenced)
                return report_revoked(p);
        client_say(p->client, "%s", t->text);
        /* These two are reserved for an unknown outcome. */
        return t->error == -EINPROGRESS || t->error == -ENOTRECOVERABLE ? -EIO : t->error;
}

static int send_commit(drmq_producer *p) {
        struct producer_transaction *t = p->transaction;
        const struct exchange e = request(p, OP(COMMIT), client_deadline(p->client));
        const bool is_in_doubt = t->stage == STAGE_IN_DOUBT || e.was_repeated;
        struct exchange aborted;

        t->stage = STAGE_IDLE;
        if (e.result >= 0)
                return 0;
        if (e.code == DRMQ_ERROR_TRANSACTION_STATE) /* an earlier ABORT has won */
                return e.result;
        if (!is_disowned(&e))
                return report_unknown(p, -EINPROGRESS);

        /* The coordinator accepts an ABORT only if it has aborted this very transaction. */
        aborted = request(p, OP(ABORT), client_deadline(p->client));
        if (aborted.result >= 0)
                return report_revoked(p);
        if (is_in_doubt)
                return report_unknown(p, is_disowned(&aborted) ? -ENOTRECOVERABLE : -EINPROGRESS);
        return is_disowned(&aborted) ? aborted.result : e.result;
}

_public_ int drmq_producer_commit(drmq_producer *p) {
        struct producer_transaction *t;
        int r;

        assert_return(p, -EINVAL);

        t = p->transaction;
        r = check_transactional(p);
        if (r < 0)
                return r;
        if (t->stage == STAGE_IN_DOUBT)
                return send_commit(p);
        r = check_stage(p, STAGE_OPEN);
        if (r < 0)
                return r;

        r = t->error < 0 ? 0 : producer_flush_until(p, USEC_INFINITY);
        if (r < 0)
                producer_transaction_fail(p, r, p->client->text);
        if (producer_has_lost_partition(p->producer))
                producer_transaction_fail(
                        p, -ENOENT, "a topic of the transaction has been deleted");
        if (t->error < 0) /* I2 */
                return abort_failed(p, t->error == -ESTALE && !t->have_offsets_failed);
        if (t->is_epoch_used)
                return send_commit(p);
        t->stage = STAGE_IDLE;
        return 0;
}

static int abort_in_doubt(drmq_producer *p) {
        const struct exchange e = request(p, OP(ABORT), client_deadline(p->client));

        p->transaction->stage = STAGE_IDLE;
        if (e.result >= 0)
                return 0;
        if (e.code != DRMQ_ERROR_TRANSACTION_STATE)
                return report_unknown(p, is_disowned(&e) ? -ENOTRECOVERABLE : -EINPROGRESS);
        client_say(p->client, "the transaction has already been committed");
        return -EALREADY;
}

_public_ int drmq_producer_abort(drmq_producer *p) {
        struct exchange e;
        int r;

        assert_return(p, -EINVAL);

        r = check_transactional(p);
        if (r < 0)
                return r;
        if (p->transaction->stage == STAGE_IN_DOUBT)
                return abort_in_doubt(p);
        if (p->transaction->stage != STAGE_OPEN)
                return 0;
        e = abort_open(p);
        return is_disowned(&e) ? 0 : e.result;
}

int producer_commit_separated(drmq_producer *p) {
        const struct producer_config config = p->config;
        const bool is_nonblocking = p->client->is_nonblocking;
        int r = 0;

        p->client->is_nonblocking = false;
        p->config.is_idempotent = true;
        p->transaction = TAKE_PTR(p->spanning);
        if (!p->transaction)
                r = drmq_producer_set_transactional(p, /* id= */ NULL, /* timeout_usec= */ 0);
        if (r >= 0)
                r = drmq_producer_begin(p);
        if (r >= 0)
                r = drmq_producer_commit(p);
        if (r ==
            -EINPROGRESS) /* the caller would take that for messages that are still in flight */
                r = -ETIMEDOUT;

        producer_fail_pending(p->producer, r < 0 ? r : -ECANCELED, p->client->text);
        p->error = 0;
        if (p->transaction && p->transaction->stage != STAGE_IDLE)
                p->transaction = mem_free(p->transaction);
        p->spanning = TAKE_PTR(p->transaction);
        p->config = config;
        producer_resume_atomic(p->producer, &config);
        p->client->is_nonblocking = is_nonblocking;
        return r;
}

static void release(drmq_producer *p) {
        const usec_t deadline_usec =
                MIN(client_deadline(p->client), now_monotonic_usec() + RELEASE_USEC);
        const struct producer_transaction *t = p->transaction;

        if (t->is_epoch_used && request(p, OP(ABORT), deadline_usec).result < 0)
                return;
        if (t->is_generated)
                (void) request(p, OP(FORGET), deadline_usec);
}

void producer_transaction_free(drmq_producer *p) {
        const struct producer_transaction *t = p->transaction;
        char text[CALL_TEXT_MAX];

        /* A commit with an unknown outcome is left to arrive. */
        if (t->producer_id >= 0 && (t->stage == STAGE_IDLE || t->stage == STAGE_OPEN) &&
            t->pid == getpid() && !p->client->shared->is_running) {
                memcpy(text, p->client->text, sizeof(text));
                release(p);
                memcpy(p->client->text, text, sizeof(text));
        }
        p->transaction = mem_free(p->transaction);
}
