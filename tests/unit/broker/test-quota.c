/* SPDX-License-Identifier: Apache-2.0 */

/* Quotas, in simulated time. */

#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/core.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/kafka-fixture.h"
#include "tests/lib/test.h"

#define RATE 20000u
#define VALUE_BYTES 5000u

static struct access_fixture f;

static void set_quota(enum access_quota kind, uint64_t value) {
        Drmq__Proto__AccessQuota *quota =
                PROTO(AccessQuota, access_quota, .kind = kind, .value = value);

        ASSERT_EQ(access_call(&f.admin,
                              FRAME_ACCESS_CHANGE,
                              PROTO(AccessChangeRequest,
                                    access_change_request,
                                    .change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_QUOTA,
                                    .user = "ann",
                                    .n_quota = 1,
                                    .quota = &quota)),
                  DRMQ_ERROR_NONE);
}

static void start(enum access_quota kind, uint64_t value) {
        access_fixture_start(&f);
        access_add_user(&f, "ann", ROLE_ADMIN);
        set_quota(kind, value);
}

static void connect_ann(struct broker_client *c) {
        broker_client_connect(c, &f.node);
        ASSERT_EQ(access_log_in(c, "ann", ACCESS_PASSWORD), DRMQ_ERROR_NONE);
}

static usec_t now(void) {
        return io_now(f.node.broker->io);
}

static void expect_seconds(usec_t since_usec, unsigned seconds) {
        printf("# %.2f s, expected %u s\n", (double) (now() - since_usec) / USEC_PER_SEC, seconds);
        ASSERT_TRUE(now() - since_usec > seconds * USEC_PER_SEC * 9 / 10);
        ASSERT_TRUE(now() - since_usec < seconds * USEC_PER_SEC * 11 / 10);
}

static enum drmq_error status(struct broker_client *c) {
        return access_call(c, FRAME_STATUS, PROTO(StatusRequest, status_request));
}

static uint64_t send_produce(struct broker_client *c, size_t value_bytes) {
        const struct broker_produce p = { ACCESS_PARTITION,
                                          broker_batch(-1, -1, -1, 1, value_bytes) };

        return broker_client_send_produce(c, &p, 1, /* atomic= */ false);
}

TEST(pipelined_requests_keep_the_rate_and_their_order) {
        struct broker_client c;
        uint64_t sent[80];
        usec_t since_usec;

        start(QUOTA_PRODUCE, RATE);
        connect_ann(&c);
        since_usec = now();
        for (size_t i = 0; i < ELEMENTSOF(sent); i++)
                sent[i] = send_produce(&c, VALUE_BYTES);
        for (size_t i = 0; i < ELEMENTSOF(sent); i++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r =
                        broker_client_wait(&c, sent[i]);

                ASSERT_EQ(le64_get(broker_reply_result(r, 0)->base_offset), i + 1);
        }
        expect_seconds(since_usec, 19);
        broker_client_end(&c);
        access_fixture_done(&f);
}

TEST(a_debt_outlives_the_connection_and_delays_nobody_else) {
        struct broker_client c;
        struct broker_reply *notice;
        usec_t since_usec;
        uint64_t sent;

        start(QUOTA_PRODUCE, 100);
        connect_ann(&c);
        broker_client_produce(&c, ACCESS_PARTITION, 1, VALUE_BYTES);
        broker_client_end(&c);

        connect_ann(&c);
        sent = send_produce(&c, 10);
        since_usec = now();
        broker_client_produce(&f.admin, ACCESS_PARTITION, 1, VALUE_BYTES);
        ASSERT_TRUE(now() - since_usec < USEC_PER_SEC);

        /* The node gives signs of life while the request waits. */
        for (unsigned i = 0; i < 5; i++) {
                broker_fixture_run(&f.node, 3 * USEC_PER_SEC);
                notice = broker_client_take(&c, CORRELATION_NOTICE);
                ASSERT_NOT_NULL(notice);
                broker_reply_free(notice);
        }
        ASSERT_TRUE(!broker_client_take(&c, sent));

        since_usec = now();
        set_quota(QUOTA_PRODUCE, 0);
        broker_reply_free(broker_client_wait(&c, sent));
        ASSERT_TRUE(now() - since_usec < USEC_PER_SEC);
        broker_client_end(&c);
        access_fixture_done(&f);
}

TEST(a_client_that_goes_while_it_waits_leaves_no_charge) {
        struct broker_client c;

        start(QUOTA_PRODUCE, 100);
        connect_ann(&c);
        broker_client_produce(&c, ACCESS_PARTITION, 1, VALUE_BYTES);
        (void) send_produce(&c, VALUE_BYTES);
        broker_fixture_run(&f.node, USEC_PER_SEC);
        ASSERT_TRUE(f.node.broker->polls.used_bytes > VALUE_BYTES);
        broker_client_end(&c);
        broker_fixture_run(&f.node, 10 * USEC_PER_SEC);
        ASSERT_EQ(f.node.broker->n_conns, 1u);
        ASSERT_EQ(f.node.broker->polls.used_bytes, 0u);
        access_fixture_done(&f);
}

TEST(fetches_keep_the_rate) {
        struct broker_client c;
        usec_t since_usec;

        start(QUOTA_CONSUME, RATE);
        for (unsigned i = 0; i < 80; i++)
                broker_client_produce(&f.admin, ACCESS_PARTITION, 1, VALUE_BYTES);
        connect_ann(&c);
        since_usec = now();
        ASSERT_EQ(broker_client_read(&c, ACCESS_PARTITION, 0), 81u);
        expect_seconds(since_usec, 19);
        broker_client_end(&c);
        access_fixture_done(&f);
}

TEST(both_protocols_share_the_quota_for_requests) {
        struct broker_client native, kafka;
        usec_t since_usec;

        start(QUOTA_REQUESTS, 4);
        connect_ann(&native);
        kafka_client_connect(&kafka, &f.node);
        ASSERT_TRUE(kafka_client_log_in(&kafka, "ann", ACCESS_PASSWORD));
        since_usec = now();
        for (unsigned i = 0; i < 22; i++) {
                ASSERT_EQ(status(&native), DRMQ_ERROR_NONE);
                ASSERT_EQ(kafka_client_call(&kafka, 3, 3, "i-1"), 0);
                ASSERT_TRUE(i > 0 || kafka_client_throttle_ms() == 0);
        }
        expect_seconds(since_usec, 10);
        ASSERT_TRUE(kafka_client_throttle_ms() > 100 && kafka_client_throttle_ms() <= 250);
        broker_client_end(&native);
        broker_client_end(&kafka);
        access_fixture_done(&f);
}

TEST(a_connection_over_the_quota_waits_for_a_place) {
        struct broker_client first, second, third, kafka;

        start(QUOTA_CONNECTIONS, 1);
        connect_ann(&first);
        connect_ann(&second);
        ASSERT_EQ(status(&second), DRMQ_ERROR_BUSY);
        kafka_client_connect(&kafka, &f.node);
        ASSERT_TRUE(kafka_client_log_in(&kafka, "ann", ACCESS_PASSWORD));
        ASSERT_EQ(kafka_client_call(&kafka, 3, 3, "i-1"), KAFKA_CLOSED);

        broker_client_end(&first);
        broker_fixture_run(&f.node, USEC_PER_SEC);
        ASSERT_EQ(status(&second), DRMQ_ERROR_NONE);
        connect_ann(&third);
        ASSERT_TRUE(broker_client_wait_end(&third, LOGIN_USEC + USEC_PER_SEC));
        ASSERT_EQ(status(&second), DRMQ_ERROR_NONE);
        broker_client_end(&second);
        broker_client_end(&third);
        broker_client_end(&kafka);
        access_fixture_done(&f);
}

TEST(a_user_without_a_quota_leaves_connections_to_others) {
        struct broker_client c[15];

        access_fixture_start(&f);
        access_add_user(&f, "ann", ROLE_USER);
        f.node.broker->connections_max = 16;
        for (size_t i = 0; i < ELEMENTSOF(c); i++) {
                connect_ann(c + i);
                ASSERT_EQ(status(c + i), i < 14 ? DRMQ_ERROR_NONE : DRMQ_ERROR_BUSY);
        }
        for (size_t i = 0; i < ELEMENTSOF(c); i++)
                broker_client_end(c + i);
        access_fixture_done(&f);
}
