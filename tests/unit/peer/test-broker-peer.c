/* SPDX-License-Identifier: Apache-2.0 */

/* How a broker's connection becomes a link to another node; the rest of links is in test-peer.c. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/peer/peer-internal.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

static void send_hello(struct broker_client *c, const struct broker_fixture *f) {
        Drmq__Proto__PeerHello m = DRMQ__PROTO__PEER_HELLO__INIT;
        uint8_t nonce[PEER_NONCE_BYTES] = { 1 };

        m.cluster_id = (ProtobufCBinaryData){
                .len = PEER_CLUSTER_ID_BYTES,
                .data = (uint8_t *) datadir_identity(f->broker->datadir)->cluster_id,
        };
        m.node_id = 9;
        m.incarnation = 900;
        m.address = (char *) "nine:9092";
        m.version = (char *) "1.0";
        m.lane = PEER_BULK;
        m.feature_level_min = 1;
        m.feature_level_max = FEATURE_LEVEL_MAX;
        m.nonce = (ProtobufCBinaryData){ sizeof(nonce), nonce };
        (void) broker_client_send(c, FRAME_PEER_HELLO, &m, NULL, 0, NULL, 0);
}

static uint64_t send_proof(struct broker_client *c) {
        Drmq__Proto__PeerProof m = DRMQ__PROTO__PEER_PROOF__INIT;

        return broker_client_send(c, FRAME_PEER_PROOF, &m, NULL, 0, NULL, 0);
}

static uint64_t send_request(struct broker_client *c, uint16_t type) {
        Drmq__Proto__NodesRequest m = DRMQ__PROTO__NODES_REQUEST__INIT;

        return broker_client_send(c, type, &m, NULL, 0, NULL, 0);
}

static void expect_error(struct broker_client *c, uint64_t correlation, enum drmq_error error) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        ASSERT_EQ(broker_reply_error(r), error);
}

TEST(a_connection_that_says_hello_is_a_link_and_no_client_any_more) {
        struct broker_fixture f;
        struct broker_client c;

        broker_fixture_init(&f, 1);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(f.broker->n_conns, 1);

        /* all at once: what is behind the hello is the link's */
        send_hello(&c, &f);
        (void) send_proof(&c);
        expect_error(&c, send_request(&c, UINT16_MAX), DRMQ_ERROR_UNKNOWN_TYPE);
        expect_error(&c, send_request(&c, FRAME_STATUS), DRMQ_ERROR_UNKNOWN_TYPE);
        ASSERT_EQ(f.broker->n_conns, 0);
        ASSERT_EQ(f.broker->metrics.n_ended[CONN_END_NODE], 1);
        ASSERT_EQ(peers_n(f.broker->peers), 1);
        ASSERT_EQ(peers_n_strangers(f.broker->peers, NULL), 0);
        ASSERT_EQ(f.broker->requests.used_bytes, 0);
        ASSERT_EQ(f.broker->small_requests.used_bytes, 0);
        ASSERT_EQ(f.broker->answers.used_bytes, 0);

        broker_client_end(&c);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(peers_n(f.broker->peers), 0);
        broker_fixture_done(&f);
}

TEST(a_hello_while_requests_are_under_way_ends_the_connection) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id;

        broker_fixture_init(&f, 2);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_send_fetch(&c, id, 0, /* wait_ms= */ 60000, /* max_bytes= */ 1000);
        send_hello(&c, &f);
        ASSERT_TRUE(broker_client_wait_end(&c, USEC_PER_SEC));
        ASSERT_EQ(f.broker->metrics.n_ended[CONN_END_PROTOCOL], 1);
        ASSERT_EQ(peers_n(f.broker->peers), 0);
        broker_client_end(&c);
        broker_fixture_done(&f);
}

TEST(a_node_that_others_can_reach_lets_nobody_in_without_a_secret) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t asked;

        broker_fixture_init(&f, 3);
        f.config.must_have_secret = true;
        f.config.anonymous = ANONYMOUS_ADMIN;
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        send_hello(&c, &f);
        asked = c.correlation;
        expect_error(&c, asked, DRMQ_ERROR_NOT_PERMITTED);
        ASSERT_EQ(peers_n_strangers(f.broker->peers, NULL), 0);

        /* as a client it may stay */
        ASSERT_GT(broker_client_topic(&c, "t", 1), 0);
        broker_client_end(&c);
        broker_fixture_done(&f);
}

TEST(a_hello_that_is_malformed_ends_the_connection) {
        struct broker_fixture f;
        struct broker_client c;

        broker_fixture_init(&f, 4);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        (void) send_request(&c, FRAME_PEER_HELLO); /* says nothing */
        ASSERT_TRUE(broker_client_wait_end(&c, USEC_PER_SEC));
        broker_client_end(&c);
        broker_fixture_done(&f);
}

TEST(nodes_are_told_with_whom_they_hear) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        Drmq__Proto__NodesResponse *m;
        struct broker_client node, c;
        struct broker_fixture f;

        broker_fixture_init(&f, 5);
        broker_fixture_start(&f);
        broker_client_connect(&node, &f);
        send_hello(&node, &f);
        (void) send_proof(&node);
        broker_fixture_run(&f, USEC_PER_SEC);
        expect_error(&node, send_request(&node, UINT16_MAX), DRMQ_ERROR_UNKNOWN_TYPE);
        broker_client_connect(&c, &f);
        r = broker_client_wait(&c, send_request(&c, FRAME_NODES));
        m = broker_reply_message(r, FRAME_NODES);
        ASSERT_EQ(m->n_node, 2);
        ASSERT_EQ(m->node[0]->id, m->node_id);
        ASSERT_TRUE(m->node[0]->is_up);
        ASSERT_TRUE(m->node[0]->has_hears);
        ASSERT_EQ(m->node[0]->n_hears, 0);
        ASSERT_EQ(m->node[1]->id, 9);
        ASSERT_EQ(m->node[1]->incarnation, 900);
        ASSERT_STREQ(m->node[1]->address, "nine:9092");
        ASSERT_FALSE(m->node[1]->is_up); /* it has no control lane */
        ASSERT_STREQ(m->node[1]->version, "1.0");
        ASSERT_GT(m->node[1]->received_bytes, 0);
        message_free(m);
        broker_client_end(&node);
        broker_client_end(&c);
        broker_fixture_done(&f);
}

static void send_shard_add(struct broker_client *c, uint64_t token, uint64_t *ret_correlation) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        m.replicas = 1;
        m.token = token;
        *ret_correlation = broker_client_send(c, FRAME_SHARD_ADD, &m, NULL, 0, NULL, 0);
}

/* Until the one before is made another is refused. Return: its number. */
static uint64_t add_shard(struct broker_fixture *f, struct broker_client *c, uint64_t token) {
        for (unsigned i = 0; i < 100; i++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
                Drmq__Proto__ShardAddResponse *m;
                uint64_t correlation, shard;

                send_shard_add(c, token, &correlation);
                r = broker_client_wait(c, correlation);
                if (broker_reply_error(r) == DRMQ_ERROR_TIMED_OUT) {
                        broker_fixture_run(f, USEC_PER_SEC);
                        continue;
                }
                m = broker_reply_message(r, FRAME_SHARD_ADD);
                shard = m->shard;
                message_free(m);
                return shard;
        }
        return 0;
}

TEST(a_shard_that_is_asked_for_again_is_made_once) {
        struct broker_client c;
        struct broker_fixture f;

        broker_fixture_init(&f, 6);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(add_shard(&f, &c, 77), 2);
        ASSERT_EQ(add_shard(&f, &c, 77), 2); /* also while it is being made */
        ASSERT_EQ(add_shard(&f, &c, 78), 3);
        ASSERT_EQ(add_shard(&f, &c, 77), 2);
        broker_client_end(&c);

        broker_fixture_end(&f, /* power_cut= */ true);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(add_shard(&f, &c, 78), 3);
        ASSERT_EQ(add_shard(&f, &c, 79), 4);
        broker_client_end(&c);
        broker_fixture_done(&f);
}

/* It has no shards yet. Answers that nobody reads hold up its end. */
TEST(who_asks_a_node_that_belongs_to_no_cluster_and_stops_is_told_so) {
        const struct broker_peer other = { .node_id = 2, .address = "other:9092" };
        struct broker_client deaf, c;
        struct broker_fixture f;

        broker_fixture_init(&f, 7);
        f.config.nodes = &other;
        f.config.n_nodes = 1;
        ASSERT_OK(broker_fixture_open(&f));
        broker_fixture_listen(&f);
        broker_start(f.broker);
        broker_client_connect(&c, &f);
        broker_client_connect(&deaf, &f);
        deaf.is_deaf = true;
        for (unsigned i = 0; i < 5000; i++)
                (void) send_request(&deaf, FRAME_STATUS);
        broker_fixture_run(&f, USEC_PER_SEC);
        expect_error(&c, broker_client_send_fetch(&c, 1, 0, 0, 0), DRMQ_ERROR_UNBORN);
        broker_stop(f.broker);
        expect_error(&c, broker_client_send_fetch(&c, 1, 0, 0, 0), DRMQ_ERROR_STOPPING);
        broker_client_end(&c);
        broker_client_end(&deaf);
        broker_fixture_done(&f);
}
