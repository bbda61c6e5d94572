/* SPDX-License-Identifier: Apache-2.0 */

/* The reserves for transactions and job marks. Counters with a fixed limit start just below it. */

#include "batch/builder.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "proto/table.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/test.h"

#define OP(name) DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##name

static struct access_fixture f;
static struct user {
        struct broker_client client;
        Drmq__Proto__TransactionRequest request;
} greedy, modest;

static struct state *shard_state(void) {
        return broker_find_shard(f.node.broker, 1)->state;
}

static void *
call(struct user *u, uint16_t type, const void *q, const ProtobufCMessageDescriptor *d) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                &u->client, broker_client_send(&u->client, type, q, NULL, 0, NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        return broker_reply_message(r, type, d);
}

static void transact(struct user *u, Drmq__Proto__TransactionOp op) {
        _cleanup_(message_freep) Drmq__Proto__TransactionResponse *m = NULL;

        u->request.op = op;
        m = call(u, FRAME_TRANSACTION, &u->request, &drmq__proto__transaction_response__descriptor);
        if (op == OP(FIND))
                return;
        u->request.producer_id = m->producer_id;
        u->request.epoch = m->epoch;
}

static void use_id(struct user *u, const char *id) {
        u->request = *PROTO(TransactionRequest,
                            transaction_request,
                            .id = (char *) id,
                            .producer_id = -1,
                            .timeout_ms = 60000,
                            .raises_epoch = true);
        transact(u, OP(FIND));
        transact(u, OP(INIT));
}

static void log_in(struct user *u, const char *name) {
        access_add_user(&f, name, ROLE_USER);
        access_allow(&f, name, RESOURCE_TOPIC, "*", RIGHT_WRITE);
        access_allow(&f, name, RESOURCE_TRANSACTION, "*", RIGHT_WRITE);
        broker_client_connect(&u->client, &f.node);
        ASSERT_EQ(access_log_in(&u->client, name, ACCESS_PASSWORD), DRMQ_ERROR_NONE);
        use_id(u, name);
}

static void set_up(void) {
        access_fixture_start(&f);
        log_in(&greedy, "greedy");
        log_in(&modest, "modest");
}

static void tear_down(void) {
        broker_client_end(&greedy.client);
        broker_client_end(&modest.client);
        access_fixture_done(&f);
}

static enum drmq_error produce(struct user *u, uint64_t partition_id) {
        Drmq__Proto__ProducerTransaction *x = PROTO(ProducerTransaction,
                                                    producer_transaction,
                                                    .id = u->request.id,
                                                    .producer_id = u->request.producer_id,
                                                    .epoch = u->request.epoch,
                                                    .may_begin = true);
        const struct batch_seal seal = { .producer_id = x->producer_id,
                                         .producer_epoch = (int16_t) x->epoch,
                                         .is_transactional = true };
        const void *q = PROTO(ProduceRequest, produce_request, .transaction = x);
        struct produce_slice row = { .partition_id = le64_of(partition_id) };
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        _cleanup_(slice_done) struct slice batch = {};
        struct builder b;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        ASSERT_OK(builder_append(&b, "k", 1, "v", 1, NULL, 0, 1));
        ASSERT_OK(builder_seal(&b, &seal, &batch));
        builder_done(&b);
        row.batch_bytes = le32_of((uint32_t) batch.size);
        r = broker_client_wait(
                &u->client,
                broker_client_send(&u->client, FRAME_PRODUCE, q, &row, sizeof(row), &batch, 1));
        return broker_reply_error(r) ?: le32_get(broker_reply_result(r, 0)->error);
}

TEST(a_user_that_aborts_does_not_stop_one_that_commits) {
        uint64_t own;

        set_up();
        own = broker_client_topic(&f.admin, "own", 1);
        f.node.broker->transaction_limits.aborted_max = 16;
        for (char id[] = "a"; id[0] < 'a' + 16; id[0]++) {
                use_id(&greedy, id);
                ASSERT_EQ(produce(&greedy, ACCESS_PARTITION),
                          id[0] < 'a' + 14 ? DRMQ_ERROR_NONE : DRMQ_ERROR_TOO_MANY);
                transact(&greedy, OP(ABORT));
                ASSERT_EQ(produce(&modest, own), DRMQ_ERROR_NONE);
                transact(&modest, OP(COMMIT));
        }
        tear_down();
}

TEST(a_user_leaves_room_for_partitions_in_open_transactions) {
        const size_t n_taken = 1000000 - 4;
        uint64_t id;

        set_up();
        id = broker_client_topic(&f.admin, "wide", 3);
        shard_state()->transactions.n_members += n_taken;
        ASSERT_EQ(produce(&greedy, id++), DRMQ_ERROR_NONE);
        ASSERT_EQ(produce(&greedy, id++), DRMQ_ERROR_NONE);
        ASSERT_EQ(produce(&greedy, id), DRMQ_ERROR_BUSY);
        greedy.request.op = OP(ADD);
        greedy.request.partition_id = &id;
        greedy.request.n_partition_id = 1;
        ASSERT_EQ(access_call(&greedy.client, FRAME_TRANSACTION, &greedy.request), DRMQ_ERROR_BUSY);
        greedy.request.partition_id = NULL;
        ASSERT_EQ(produce(&modest, id), DRMQ_ERROR_NONE);
        shard_state()->transactions.n_members -= n_taken;
        tear_down();
}

static void cancel(struct user *u, uint64_t partition_id, uint64_t offset, const char *outcome) {
        const void *q = PROTO(JobChangeRequest,
                              job_change_request,
                              .partition_id = partition_id,
                              .offset = &offset,
                              .n_offset = 1);
        _cleanup_(message_freep) Drmq__Proto__JobChangeResponse *m =
                call(u, FRAME_JOB_CHANGE, q, &drmq__proto__job_change_response__descriptor);

        ASSERT_TRUE(streq(m->result[0]->outcome, outcome));
}

TEST(a_user_leaves_room_for_job_marks) {
        uint64_t id;

        set_up();
        id = broker_client_topic(&f.admin, "jobs", 1);
        broker_client_produce(&f.admin, id, 3, 10);
        shard_state()->groups.jobs.n_marks += JOB_MARKS_MAX - 4;
        cancel(&greedy, id, 0, "cancelled");
        cancel(&greedy, id, 1, "cancelled");
        cancel(&greedy, id, 2, "limit");
        cancel(&greedy, id, 1, "cancelled");
        cancel(&modest, id, 2, "cancelled");
        shard_state()->groups.jobs.n_marks -= JOB_MARKS_MAX - 4;
        tear_down();
}
