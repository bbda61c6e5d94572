/* SPDX-License-Identifier: Apache-2.0 */

/* The reserves for transactions, job marks, producers and ids. Counters with a fixed limit start just below it. */

#include "batch/builder.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "proto/id-list.h"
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

static void *call(struct user *u, uint16_t type, const void *q) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                &u->client, broker_client_send(&u->client, type, q, NULL, 0, NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        return broker_reply_message(r, type);
}

static void transact(struct user *u, Drmq__Proto__TransactionOp op) {
        _cleanup_(message_freep) Drmq__Proto__TransactionResponse *m = NULL;

        u->request.op = op;
        m = call(u, FRAME_TRANSACTION, &u->request);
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

#define GENERATED_ID "drmq-0123456789abcdef0123456789abcdef"

static void log_in_without_id(struct user *u, const char *name, unsigned rights) {
        access_add_user(&f, name, ROLE_MONITOR);
        access_allow(&f, name, RESOURCE_TOPIC, "t", rights);
        broker_client_connect(&u->client, &f.node);
        ASSERT_EQ(access_log_in(&u->client, name, ACCESS_PASSWORD), DRMQ_ERROR_NONE);
}

static enum drmq_error
try_as(struct user *u, const struct user *owner, Drmq__Proto__TransactionOp op, const char *id) {
        u->request = owner->request;
        u->request.op = op;
        u->request.id = (char *) id;
        return access_call(&u->client, FRAME_TRANSACTION, &u->request);
}

TEST(a_generated_id_needs_only_the_right_to_write_and_belongs_to_its_user) {
        struct user reader;

        access_fixture_start(&f);
        log_in_without_id(&modest, "modest", RIGHT_WRITE);
        log_in_without_id(&greedy, "greedy", RIGHT_WRITE);
        log_in_without_id(&reader, "reader", RIGHT_READ);
        use_id(&modest, GENERATED_ID);
        ASSERT_EQ(produce(&modest, ACCESS_PARTITION), DRMQ_ERROR_NONE);

        /* A monitor can see the id, the producer and its epoch. */
        ASSERT_EQ(try_as(&greedy, &modest, OP(INIT), GENERATED_ID ":modest"),
                  DRMQ_ERROR_NOT_PERMITTED);
        ASSERT_EQ(try_as(&greedy, &modest, OP(TERMINATE), GENERATED_ID), DRMQ_ERROR_NOT_PERMITTED);
        ASSERT_EQ(try_as(&greedy, &modest, OP(ABORT), GENERATED_ID),
                  DRMQ_ERROR_UNKNOWN_TRANSACTION);
        ASSERT_EQ(produce(&greedy, ACCESS_PARTITION), DRMQ_ERROR_UNKNOWN_TRANSACTION);
        use_id(&greedy, GENERATED_ID);
        transact(&modest, OP(COMMIT));

        ASSERT_EQ(try_as(&greedy, &modest, OP(INIT), "drmq-chosen"), DRMQ_ERROR_NOT_PERMITTED);
        ASSERT_EQ(try_as(&reader, &modest, OP(INIT), GENERATED_ID), DRMQ_ERROR_NOT_PERMITTED);
        broker_client_end(&reader.client);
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
        _cleanup_(message_freep) Drmq__Proto__JobChangeResponse *m = call(u, FRAME_JOB_CHANGE, q);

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

static enum drmq_error append(struct broker_client *c, int64_t producer_id, int32_t sequence) {
        return broker_client_try(
                c, ACCESS_PARTITION, broker_batch(producer_id, 0, sequence, 1, 8), NULL);
}

TEST(a_user_cannot_evict_an_active_producer) {
        set_up();
        shard_state()->n_producers_max = 32;
        /* The third round revives the idle producers of the second. */
        for (int round = 0; round < 3; round++) {
                const int64_t first = round == 0 ? 100 : 200;
                const int32_t sequence = round == 2;

                ASSERT_EQ(append(&modest.client, 1 + round, 0), DRMQ_ERROR_NONE);
                for (int i = 0; i < 40; i++)
                        ASSERT_EQ(append(&greedy.client, first + i, sequence),
                                  i < 27 ? DRMQ_ERROR_NONE : DRMQ_ERROR_BUSY);
                ASSERT_EQ(append(&greedy.client, first, sequence), DRMQ_ERROR_DUPLICATE);
                ASSERT_EQ(append(&modest.client, 10 + round, 0), DRMQ_ERROR_NONE);
                ASSERT_EQ(append(&modest.client, 1 + round, 0), DRMQ_ERROR_DUPLICATE);
                broker_fixture_run(&f.node, 121 * USEC_PER_SEC);
        }
        for (int i = 0; i < 40; i++)
                ASSERT_EQ(append(&f.admin, 300 + i, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(append(&modest.client, 20, 0), DRMQ_ERROR_NONE);
        tear_down();
}

TEST(producers_in_flight_count_against_the_reserve) {
        set_up();
        shard_state()->n_producers_max = 32;
        for (int i = 0; i < 60; i++)
                broker_client_send_produce(
                        &greedy.client,
                        &(struct broker_produce){ ACCESS_PARTITION,
                                                  broker_batch(100 + i, 0, 0, 1, 8) },
                        1,
                        /* atomic= */ false);
        broker_fixture_run(&f.node, USEC_PER_SEC);
        ASSERT_EQ(shard_state()->producers.n_nodes, 28);
        tear_down();
}

static enum drmq_error send_ids(struct user *u, uint64_t topic_id, unsigned first, unsigned n) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        Drmq__Proto__ProduceKey *key = PROTO(
                ProduceKey, produce_key, .topic_id = topic_id, .n_partitions = 1, .is_id = true);

        for (unsigned i = first; i < first + n; i++)
                listed_id_write(&w, &(struct listed_id){ .length = sizeof(i), .text = &i });
        key->ids = (ProtobufCBinaryData){ .data = w.data, .len = w.size };
        return access_call(&u->client,
                           FRAME_PRODUCE_ONCE,
                           PROTO(ProduceRequest, produce_request, .atomic = true, .once = key));
}

TEST(a_list_that_would_evict_its_own_ids_is_rejected) {
        uint64_t other;

        set_up();
        other = broker_client_topic(&f.admin, "other", 1);
        f.node.broker->dedup_ids = shard_state()->keys.window.n_max = 40;
        const struct {
                struct user *user;
                uint64_t topic_id;
                unsigned room;
        } cases[] = {
                { &greedy, ACCESS_PARTITION, 40 },
                { &greedy, ACCESS_PARTITION, 40 },
                { &modest, ACCESS_PARTITION, 20 },
                { &modest, other, 10 },
        };
        for (unsigned i = 0; i < ELEMENTSOF(cases); i++) {
                uint64_t n_evicted;

                ASSERT_EQ(send_ids(cases[i].user, cases[i].topic_id, 100 * i, cases[i].room + 1),
                          DRMQ_ERROR_TOO_LARGE);
                ASSERT_EQ(send_ids(cases[i].user, cases[i].topic_id, 100 * i, cases[i].room),
                          DRMQ_ERROR_NONE);
                /* The oldest id is still known, so it takes no new room. */
                n_evicted = shard_state()->keys.n_evicted;
                ASSERT_EQ(send_ids(cases[i].user, cases[i].topic_id, 100 * i, 1), DRMQ_ERROR_NONE);
                ASSERT_EQ(shard_state()->keys.n_evicted, n_evicted);
        }
        tear_down();
}

TEST(a_request_cannot_repeat_the_work_for_a_partition) {
        uint64_t ids[9];

        set_up();
        for (size_t n = 1; n <= ELEMENTSOF(ids); n++) {
                const enum drmq_error error = n < 9 ? DRMQ_ERROR_NONE : DRMQ_ERROR_TOO_LARGE;
                const void *describe = PROTO(PartitionRequest,
                                             partition_request,
                                             .partition_id = ids,
                                             .n_partition_id = n,
                                             .readers = true);
                const void *leave = PROTO(GroupLeaveRequest,
                                          group_leave_request,
                                          .group = (char *) "g",
                                          .partition_id = ids,
                                          .n_partition_id = n,
                                          .keeps_leases = true);

                ids[n - 1] = ACCESS_PARTITION;
                ASSERT_EQ(access_call(&f.admin, FRAME_PARTITION, describe), error);
                ASSERT_EQ(access_call(&f.admin, FRAME_GROUP_LEAVE, leave), error);
        }
        tear_down();
}
