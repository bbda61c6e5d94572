/* SPDX-License-Identifier: Apache-2.0 */

/* Who leads a shard is asked to hand it over. */

#include "drmqd/core/node/core.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

static struct sim_server *wait_leader(struct cluster_fixture *f, uint64_t shard) {
        while (!cluster_fixture_leader(f, shard)) {
                ASSERT_LT(sim_world_now(f->world), 600 * USEC_PER_SEC);
                cluster_fixture_run(f, USEC_PER_SEC);
        }
        return cluster_fixture_leader(f, shard);
}

static uint64_t ask(struct broker_client *c, const struct sim_server *to) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;

        m.shard = SHARD_FIRST;
        m.to_node_id = to->number;
        return broker_client_send(c, FRAME_TRANSFER_LEADER, &m, NULL, 0, NULL, 0);
}

static enum drmq_error answer_to(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        return broker_reply_error(r);
}

TEST(what_was_refused_does_not_happen_later, .timeout_sec = 60) {
        struct sim_server *leader, *taken, *refused;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t first, second;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        leader = wait_leader(&f, SHARD_FIRST);
        taken = f.servers + leader->number % CLUSTER_FIXTURE_NODES;
        refused = f.servers + taken->number % CLUSTER_FIXTURE_NODES;

        f.address = (struct address){ .host = leader->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f.wire);
        first = ask(&c, taken);
        second = ask(&c, refused); /* while that is under way */
        ASSERT_EQ(answer_to(&c, second), DRMQ_ERROR_BUSY);
        ASSERT_EQ(answer_to(&c, first), DRMQ_ERROR_NONE);
        broker_client_end(&c);

        /* Whom it was given to is preferred, and leads on. */
        cluster_fixture_run(&f, 60 * USEC_PER_SEC);
        ASSERT_EQ(cluster_shard(broker_cluster(leader->broker), SHARD_FIRST)->nodes[0],
                  taken->number);
        ASSERT_TRUE(wait_leader(&f, SHARD_FIRST) == taken);
        cluster_fixture_done(&f);
}

/* It would give it back at once, and who is named leads nothing. */
TEST(whoever_takes_it_is_not_drained, .timeout_sec = 60) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        Drmq__Proto__NodeChangeRequest drain = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        Drmq__Proto__TransferLeaderResponse *answer;
        struct cluster_fixture f;
        struct sim_server *leader;
        struct broker_client c;
        struct broker_reply *r;

        cluster_fixture_init(&f, 2);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        leader = wait_leader(&f, SHARD_FIRST);
        drain.change = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN;
        drain.node_id = leader->number == 1 ? 2 : 1; /* of equals the first would take it */
        f.address = (struct address){
                .host = wait_leader(&f, SHARD_METADATA)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(&c, &f.wire);
        ASSERT_EQ(
                answer_to(&c, broker_client_send(&c, FRAME_NODE_CHANGE, &drain, NULL, 0, NULL, 0)),
                DRMQ_ERROR_NONE);
        broker_client_end(&c);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);

        leader = wait_leader(&f, SHARD_FIRST);
        f.address = (struct address){ .host = leader->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f.wire);
        m.shard = SHARD_FIRST;
        r = broker_client_wait(&c,
                               broker_client_send(&c, FRAME_TRANSFER_LEADER, &m, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        answer = broker_reply_message(r, FRAME_TRANSFER_LEADER);
        ASSERT_EQ(answer->leader_node_id, 6 - leader->number - drain.node_id);
        message_free(answer);
        broker_reply_free(r);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}
