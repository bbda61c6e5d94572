/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/transactor.h"

#include <inttypes.h>
#include <stdlib.h>

#include "batch/builder.h"
#include "proto/drmq.pb-c.h"
#include "state/transactions/transactions.h"
#include "tests/sim/world/image.h"

#define OP(name) DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##name

#define PAUSE_USEC_MAX (40 * USEC_PER_MSEC)
#define RACE_USEC_MAX (3 * USEC_PER_MSEC)
/* After it has lost its id, or has found no input. */
#define REST_USEC_MAX (2 * USEC_PER_SEC)
#define TIMEOUT_MS 1500u
#define HANG_ONE_IN 150u
#define VALUE_BYTES 64u

enum step {
        STEP_FIND,
        STEP_INIT,
        STEP_READ_OFFSET, /* copiers only */
        STEP_READ_INPUT,  /* copiers only */
        STEP_ADD,         /* version 1 only */
        STEP_WRITE,
        STEP_WRITE_OFFSET, /* copiers only */
        STEP_COMMIT,
        STEP_ABORT,
        STEP_DONE,
};

struct end {
        uint32_t transaction; /* 0: none */
        struct producer_epoch producer;
        bool is_commit;
};

struct sim_transactor {
        struct sim_transaction_topics *topics;
        struct sim_transactor_config config;
        struct random random;
        struct sim_actor actor;
        struct sim_request main;
        struct sim_request side; /* for racing and late requests, which nothing waits for */
        enum step step;
        bool is_stopping, is_abandoning;

        uint64_t home;
        struct producer_epoch producer;
        int32_t sequences[SIM_LEDGER_PARTITIONS];
        /* A request may still arrive. In version 1, only a new epoch keeps it out of the next transaction. */
        bool is_in_doubt;

        uint32_t transaction;
        struct sim_write writes[SIM_FETCHED_MAX];
        uint32_t messages[SIM_FETCHED_MAX];
        unsigned n_writes, n_written;
        uint64_t input_offset;
        unsigned n_ends; /* requests to end this transaction */
        struct end late_end, side_end;
};

static void count(const struct sim_transactor *t, enum sim_count c) {
        sim_count(sim_world_trace(t->topics->all->world), c);
}

static void schedule(struct sim_transactor *t, usec_t pause_max_usec) {
        sim_actor_pause(&t->actor, &t->random, pause_max_usec);
}

/* ---- Requests ---- */

static void ask_home(struct sim_transactor *t,
                     struct sim_request *q,
                     Drmq__Proto__TransactionOp op,
                     struct producer_epoch producer) {
        Drmq__Proto__TransactionRequest m = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        uint64_t ids[SIM_FETCHED_MAX];

        m.op = op;
        m.id = (char *) t->config.id;
        m.producer_id = producer.id;
        m.epoch = producer.epoch;
        m.timeout_ms = TIMEOUT_MS;
        m.raises_epoch = t->config.raises_epoch;
        m.partition_id = ids;
        for (; op == OP(ADD) && m.n_partition_id < t->n_writes; m.n_partition_id++)
                ids[m.n_partition_id] =
                        t->topics->partitions[t->writes[m.n_partition_id].partition].id;
        sim_request_start(q, op == OP(FIND) ? ROSTER_ANY : t->home, FRAME_TRANSACTION, &m);
}

static Drmq__Proto__ProducerTransaction transaction_of(const struct sim_transactor *t,
                                                       struct producer_epoch producer) {
        Drmq__Proto__ProducerTransaction x = DRMQ__PROTO__PRODUCER_TRANSACTION__INIT;

        x.id = (char *) t->config.id;
        x.producer_id = producer.id;
        x.epoch = producer.epoch;
        x.may_begin = t->config.raises_epoch;
        return x;
}

static void produce(struct sim_transactor *t,
                    struct sim_request *q,
                    struct producer_epoch producer,
                    const struct sim_write *w,
                    uint32_t message) {
        Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        Drmq__Proto__ProducerTransaction x = transaction_of(t, producer);
        const struct batch_seal seal = {
                .producer_id = producer.id,
                .producer_epoch = producer.epoch,
                .base_sequence = t->sequences[w->partition],
                .is_transactional = true,
        };
        const le32_t key = le32_of(w->key);
        uint8_t value[VALUE_BYTES] = {};
        struct builder b;

        le32_store(value, message);
        slice_done(&q->batch);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        if (builder_append(&b, &key, sizeof(key), value, sizeof(value), NULL, 0, 1) < 0 ||
            builder_seal(&b, &seal, &q->batch) < 0)
                abort();
        builder_done(&b);

        m.transaction = &x;
        q->table.produce = (struct produce_slice){
                .partition_id = le64_of(t->topics->partitions[w->partition].id),
                .batch_bytes = le32_of((uint32_t) q->batch.size),
        };
        sim_request_start(q, t->topics->partitions[w->partition].shard, FRAME_PRODUCE, &m);
}

static void write_offset(struct sim_transactor *t) {
        Drmq__Proto__PositionCommitRequest m = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position position = DRMQ__PROTO__POSITION__INIT, *positions[] = { &position };
        Drmq__Proto__ProducerTransaction x = transaction_of(t, t->producer);

        position.partition_id = t->topics->partitions[SIM_LEDGER_INPUT].id;
        position.offset = t->input_offset;
        m.group = (char *) SIM_COPIER_GROUP;
        m.position = positions;
        m.n_position = 1;
        m.transaction = &x;
        sim_request_start(
                &t->main, t->topics->partitions[SIM_LEDGER_INPUT].shard, FRAME_ORDERED_COMMIT, &m);
}

/* Returns whether it has sent a write that races with the end of the transaction. */
static bool race(struct sim_transactor *t) {
        struct sim_write w = { .transaction = t->transaction, .is_racing = true };

        if (!t->config.raises_epoch || t->n_ends > 0 || t->n_written < t->n_writes ||
            call_is_pending(&t->side.call) || random_chance(&t->random, 1, 2))
                return false;
        w.partition = (unsigned) random_below(&t->random, SIM_LEDGER_OUTPUTS);
        t->side_end.transaction = 0;
        produce(t, &t->side, t->producer, &w, sim_ledger_write(t->topics->ledger, &w));
        t->sequences[w.partition]++;
        return true;
}

/* It belongs to a transaction of the ledger that never commits, because its epoch has ended. */
static void write_late(struct sim_transactor *t) {
        const struct sim_write w = {
                .transaction = sim_ledger_begin(t->topics->ledger),
                .partition = (unsigned) random_below(&t->random, SIM_LEDGER_OUTPUTS),
        };

        t->side_end.transaction = 0;
        produce(t, &t->side, t->late_end.producer, &w, sim_ledger_write(t->topics->ledger, &w));
}

static void disturb(struct sim_transactor *t) {
        if (call_is_pending(&t->side.call) || t->late_end.transaction == 0 ||
            producer_epoch_equal(t->late_end.producer, t->producer))
                return;

        t->side_end = t->late_end;
        if (random_chance(&t->random, 1, 10))
                ask_home(t,
                         &t->side,
                         t->side_end.is_commit ? OP(COMMIT) : OP(ABORT),
                         t->side_end.producer);
        else if (random_chance(&t->random, 1, 20))
                write_late(t);
        else if (!t->is_stopping && random_chance(&t->random, 1, 100)) {
                t->side_end.transaction = 0;
                ask_home(t, &t->side, OP(TERMINATE), t->producer);
        }
}

static void on_side_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_transactor *t = userdata;

        (void) answer;
        sim_trace(sim_world_trace(t->topics->all->world),
                  "%s: late request %d of transaction %" PRIu32 " ends: %d %s",
                  t->config.name,
                  c->type,
                  t->side_end.transaction,
                  r,
                  text ?: "");
        if (r >= 0 && t->side_end.transaction != 0)
                sim_ledger_on_outcome(
                        t->topics->ledger, t->side_end.transaction, t->side_end.is_commit);
}

/* ---- Steps ---- */

static void plan_write(struct sim_transactor *t, unsigned partition, uint32_t source) {
        /* The keys move on with time, so that old ones keep their last value. */
        t->writes[t->n_writes] = (struct sim_write){
                .transaction = t->transaction,
                .partition = partition,
                .key = t->transaction / 8 + (uint32_t) random_below(&t->random, 2),
                .source = source,
        };
        t->messages[t->n_writes] = sim_ledger_write(t->topics->ledger, t->writes + t->n_writes);
        t->n_writes++;
}

static void begin(struct sim_transactor *t) {
        t->transaction = sim_ledger_begin(t->topics->ledger);
        t->n_writes = t->n_written = t->n_ends = 0;
        t->step = t->config.raises_epoch ? STEP_WRITE : STEP_ADD;
}

static void begin_next(struct sim_transactor *t) {
        if (t->config.is_copier) {
                t->step = STEP_READ_OFFSET;
                return;
        }
        begin(t);
        plan_write(t, (unsigned) random_below(&t->random, SIM_LEDGER_OUTPUTS), /* source= */ 0);
        for (uint64_t n = random_below(&t->random, SIM_FETCHED_MAX); n > 0; n--)
                plan_write(t,
                           (unsigned) random_below(&t->random, SIM_LEDGER_PARTITIONS),
                           /* source= */ 0);
}

static void on_input(struct sim_transactor *t, const struct sim_fetched *f) {
        if (f->n == 0) {
                t->input_offset = f->next_offset;
                t->step = t->is_stopping ? STEP_DONE : STEP_READ_INPUT;
                return;
        }
        begin(t);
        for (unsigned i = 0; i < f->n; i++)
                plan_write(t, f->messages[i] % SIM_LEDGER_OUTPUTS, f->messages[i]);
        t->input_offset = f->offsets[f->n - 1] + 1;
}

static void choose_end(struct sim_transactor *t) {
        if (t->is_abandoning)
                t->step = STEP_DONE;
        else
                t->step = random_chance(&t->random, 1, 4) ? STEP_ABORT : STEP_COMMIT;
}

static void on_produced(struct sim_transactor *t) {
        const struct produce_result *result = (const void *) t->main.call.table.data;
        const uint32_t code = le32_get(result->error);

        sim_on_partition_error(t->actor.roster, &t->main.call, code);
        if (code != DRMQ_ERROR_NONE && code != DRMQ_ERROR_DUPLICATE) {
                if (drmq_error_is_retriable(code) && random_chance(&t->random, 7, 8))
                        return;
                t->is_in_doubt = true;
                t->step = STEP_ABORT;
                return;
        }

        sim_ledger_on_stored(
                t->topics->ledger, t->messages[t->n_written], le64_get(result->base_offset));
        t->sequences[t->writes[t->n_written++].partition]++;
        if (t->n_written == t->n_writes && t->config.is_copier)
                t->step = STEP_WRITE_OFFSET;
        else if (t->n_written == t->n_writes)
                choose_end(t);
}

static void set_producer(struct sim_transactor *t, const Drmq__Proto__TransactionResponse *m) {
        const struct producer_epoch producer = { m->producer_id, (int16_t) m->epoch };

        if (producer_epoch_equal(producer, t->producer))
                return;
        if (t->producer.id >= 0 && producer.id != t->producer.id)
                count(t, SIM_COUNT_EPOCH_OVERFLOWS);
        t->producer = producer;
        t->is_in_doubt = false;
        memset(t->sequences, 0, sizeof(t->sequences));
}

static void on_ended(struct sim_transactor *t, const Drmq__Proto__TransactionResponse *m) {
        const bool is_commit = t->step == STEP_COMMIT;

        sim_ledger_on_outcome(t->topics->ledger, t->transaction, is_commit);
        if (random_chance(&t->random, 1, 8))
                return; /* as if the response had been lost */

        count(t, is_commit ? SIM_COUNT_TRANSACTIONS_COMMITTED : SIM_COUNT_TRANSACTIONS_ABORTED);
        if (is_commit && t->config.is_copier)
                count(t, SIM_COUNT_TRANSACTIONS_COPIED);
        if (t->late_end.transaction == 0 || random_chance(&t->random, 1, 2))
                t->late_end = (struct end){ t->transaction, t->producer, is_commit };
        set_producer(t, m);

        t->is_abandoning |= is_commit && t->is_stopping;
        if (t->is_abandoning && random_chance(&t->random, 1, 2))
                t->step = STEP_DONE;
        else if (t->is_in_doubt)
                t->step = STEP_INIT;
        else
                begin_next(t);
}

static void on_success(struct sim_transactor *t, const ProtobufCMessage *answer) {
        const Drmq__Proto__TransactionResponse *m = (const void *) answer;
        struct sim_fetched fetched;

        switch (t->step) {
        case STEP_FIND:
                t->home = m->shard;
                t->step = STEP_INIT;
                break;
        case STEP_INIT:
                set_producer(t, m);
                begin_next(t);
                break;
        case STEP_READ_OFFSET:
                if (sim_request_on_copied_offset(&t->main, answer, &t->input_offset))
                        t->step = STEP_READ_INPUT;
                break;
        case STEP_READ_INPUT:
                if (sim_request_on_fetched(
                            &t->main, t->topics->ledger, SIM_LEDGER_INPUT, answer, &fetched))
                        on_input(t, &fetched);
                break;
        case STEP_ADD:
                t->step = STEP_WRITE;
                break;
        case STEP_WRITE:
                on_produced(t);
                break;
        case STEP_WRITE_OFFSET:
                choose_end(t);
                break;
        default:
                on_ended(t, m);
        }
}

/* Returns the longest pause before the next step. */
static usec_t on_failure(struct sim_transactor *t, uint32_t code, bool was_repeated) {
        const bool is_disowned =
                code == DRMQ_ERROR_FENCED || code == DRMQ_ERROR_UNKNOWN_TRANSACTION;

        switch (t->step) {
        case STEP_FIND:
        case STEP_READ_OFFSET:
        case STEP_READ_INPUT:
                break;
        case STEP_INIT:
                if (!is_disowned)
                        break;
                count(t, SIM_COUNT_ZOMBIES_FENCED);
                t->producer = (struct producer_epoch){ -1, -1 };
                return REST_USEC_MAX;
        case STEP_COMMIT:
                if (code == DRMQ_ERROR_TRANSACTION_STATE ||
                    (is_disowned && !was_repeated && t->n_ends == 1))
                        sim_ledger_on_outcome(
                                t->topics->ledger, t->transaction, /* is_committed= */ false);
                if (is_disowned || random_chance(&t->random, 1, 2))
                        t->step = STEP_ABORT;
                break;
        case STEP_ABORT:
                t->step = STEP_INIT;
                break;
        default:
                t->step = STEP_ABORT;
        }
        return PAUSE_USEC_MAX;
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const bool was_repeated = c->in_doubt || c->error < 0;
        struct sim_transactor *t = userdata;
        usec_t pause_max_usec = PAUSE_USEC_MAX;

        sim_trace(sim_world_trace(t->topics->all->world),
                  "%s: step %d of transaction %" PRIu32 " as %" PRId64 "/%d ends: %d %s",
                  t->config.name,
                  t->step,
                  t->transaction,
                  t->producer.id,
                  t->producer.epoch,
                  r,
                  text ?: "");
        /* The sequence number protects a repeated write. */
        t->is_in_doubt |= r < 0 || (was_repeated && t->step != STEP_WRITE);
        if (r < 0)
                pause_max_usec = on_failure(t, c->code, was_repeated);
        else
                on_success(t, answer);

        if (random_chance(&t->random, 1, HANG_ONE_IN))
                pause_max_usec = USEC_PER_MSEC * TIMEOUT_MS * 2;
        if (t->step != STEP_DONE)
                schedule(t, pause_max_usec);
}

static void on_timer(_unused_ struct io_timer *timer, void *userdata) {
        struct sim_transactor *t = userdata;

        switch (t->step) {
        case STEP_FIND:
                ask_home(t, &t->main, OP(FIND), t->producer);
                break;
        case STEP_INIT:
                ask_home(t, &t->main, OP(INIT), t->producer);
                break;
        case STEP_READ_OFFSET:
                sim_request_copied_offset(&t->main, t->topics);
                break;
        case STEP_READ_INPUT:
                sim_request_fetch(&t->main,
                                  t->topics,
                                  SIM_LEDGER_INPUT,
                                  t->input_offset,
                                  /* from_leader= */ true);
                break;
        case STEP_ADD:
                ask_home(t, &t->main, OP(ADD), t->producer);
                break;
        case STEP_WRITE:
                produce(t,
                        &t->main,
                        t->producer,
                        t->writes + t->n_written,
                        t->messages[t->n_written]);
                break;
        case STEP_WRITE_OFFSET:
                write_offset(t);
                break;
        default:
                if (race(t)) {
                        schedule(t, RACE_USEC_MAX);
                        return;
                }
                t->n_ends++;
                if (t->step == STEP_COMMIT)
                        sim_ledger_on_committing(t->topics->ledger, t->transaction);
                ask_home(t, &t->main, t->step == STEP_COMMIT ? OP(COMMIT) : OP(ABORT), t->producer);
        }
        disturb(t);
}

struct sim_transactor *sim_transactor_start(struct sim_transaction_topics *topics,
                                            const struct sim_transactor_config *config,
                                            uint64_t seed) {
        struct sim_transactor *t = must(calloc(1, sizeof(*t)));

        t->topics = topics;
        t->config = *config;
        t->producer = (struct producer_epoch){ -1, -1 };
        random_init(&t->random, seed);
        sim_actor_start(&t->actor, topics->all, config->name, /* server= */ 0, on_timer, t);
        t->main.actor = t->side.actor = &t->actor;
        call_init(&t->main.call, on_response, t);
        call_init(&t->side.call, on_side_response, t);
        roster_connect(t->actor.roster);
        schedule(t, PAUSE_USEC_MAX);
        return t;
}

void sim_transactor_stop(struct sim_transactor *t) {
        t->is_stopping = true;
}

bool sim_transactor_is_done(const struct sim_transactor *t) {
        return t->step == STEP_DONE;
}

struct sim_transactor *sim_transactor_free(struct sim_transactor *t) {
        if (!t)
                return NULL;

        sim_actor_kill(&t->actor);
        call_done(&t->main.call);
        call_done(&t->side.call);
        slice_done(&t->main.batch);
        slice_done(&t->side.batch);
        sim_actor_done(&t->actor);
        free(t);
        return NULL;
}
