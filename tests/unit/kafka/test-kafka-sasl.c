/* SPDX-License-Identifier: Apache-2.0 */

/* What a Kafka client can do before it has logged in. */

#include "drmqd/core/conn/conn.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/kafka-fixture.h"
#include "tests/lib/test.h"

#define METADATA 3
#define HANDSHAKE 17
#define VERSIONS 18
#define AUTHENTICATE 36

static struct access_fixture f;
static struct broker_client c;

static void start(void) {
        access_fixture_start(&f);
        access_add_user(&f, "ann", ROLE_ADMIN);
        kafka_client_connect(&c, &f.node);
}

static void reconnect(void) {
        broker_client_end(&c);
        kafka_client_connect(&c, &f.node);
}

static void done(void) {
        broker_client_end(&c);
        access_fixture_done(&f);
}

static void expect_closed(void) {
        ASSERT_EQ(kafka_client_call(&c, METADATA, 1, "i-1"), KAFKA_CLOSED);
        reconnect();
}

TEST(steps_out_of_order_close_the_connection) {
        start();
        ASSERT_EQ(kafka_client_call(&c, AUTHENTICATE, 1, "i0"), KAFKA_ILLEGAL_SASL_STATE);
        expect_closed();
        ASSERT_EQ(kafka_client_call(&c, HANDSHAKE, 1, "s:SCRAM-SHA-512"), 0);
        ASSERT_EQ(kafka_client_call(&c, METADATA, 1, "i-1"), KAFKA_CLOSED);
        expect_closed();
        ASSERT_TRUE(kafka_client_log_in(&c, "ann", ACCESS_PASSWORD));
        ASSERT_EQ(kafka_client_call(&c, HANDSHAKE, 1, "s:SCRAM-SHA-512"), KAFKA_ILLEGAL_SASL_STATE);
        expect_closed();
        ASSERT_EQ(kafka_client_call(&c, HANDSHAKE, 1, "s:PLAIN"), KAFKA_UNSUPPORTED_SASL_MECHANISM);
        expect_closed();
        ASSERT_EQ(kafka_client_call(&c, HANDSHAKE, 1, "s:ANONYMOUS"),
                  KAFKA_UNSUPPORTED_SASL_MECHANISM);
        done();
}

TEST(time_and_memory_are_limited) {
        uint8_t large[8] = { 0 };

        start();
        for (unsigned i = 0; i < 9; i++) {
                ASSERT_EQ(kafka_client_call(&c, VERSIONS, 0, ""), 0);
                broker_fixture_run(&f.node, LOGIN_USEC / 10);
        }
        ASSERT_TRUE(broker_client_wait_end(&c, LOGIN_USEC / 5));
        reconnect();
        be32_store(large, LOGIN_BYTES);
        broker_client_bytes(&c, large, sizeof(large));
        ASSERT_TRUE(broker_client_wait_end(&c, USEC_PER_SEC));
        done();
}

TEST(random_steps_never_log_in) {
        static const struct {
                int16_t key, version;
                const char *body;
        } steps[] = {
                { HANDSHAKE, 0, "s:SCRAM-SHA-256" },
                { HANDSHAKE, 1, "s:SCRAM-SHA-256" },
                { HANDSHAKE, 1, "s:PLAIN" },
                { VERSIONS, 0, "" },
                { AUTHENTICATE, 2, "c:n,,n=ann,r=abcdefghijklmnop b0" },
                { AUTHENTICATE, 2, "c:c=biws,r=abcdefghijklmnop,p=AAAA b0" },
                { AUTHENTICATE, 2, "c: b0" },
                { AUTHENTICATE, 0, "i4 b0 b97 b0 b97" },
                { AUTHENTICATE, 0, "i-7" },
        };
        uint32_t random = 1;

        start();
        f.next.is_encrypted = true;
        for (unsigned round = 0; round < 200; round++) {
                for (unsigned i = 0; i <= round % 4; i++) {
                        size_t k;

                        random = random * 1664525 + 1013904223;
                        k = (random >> 16) % (i == 0 ? 4 : ELEMENTSOF(steps));
                        (void) kafka_client_call(&c, steps[k].key, steps[k].version, steps[k].body);
                }
                ASSERT_EQ(kafka_client_call(&c, METADATA, 1, "i-1"), KAFKA_CLOSED);
                reconnect();
        }
        done();
}
