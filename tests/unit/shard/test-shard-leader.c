/* SPDX-License-Identifier: Apache-2.0 */

/* Who leads a shard, and who is to. */

#include "drmqd/core/node/core.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

static void begin(struct cluster_fixture *f, uint64_t seed) {
        cluster_fixture_init(f, seed);
        cluster_fixture_run(f, 30 * USEC_PER_SEC);
        ASSERT_NOT_NULL(cluster_fixture_leader(f, SHARD_METADATA));
        ASSERT_NOT_NULL(cluster_fixture_leader(f, SHARD_FIRST));
}

static void connect_to_leader(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        f->address = (struct address){
                .host = cluster_fixture_leader(f, shard)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
}

TEST(who_is_preferred_leads_again_after_a_crash, .timeout_sec = 60) {
        for (uint64_t seed = 1; seed <= 4; seed++) {
                const struct cluster_shard *s;
                struct sim_server *preferred;
                struct cluster_fixture f;

                begin(&f, seed);
                s = cluster_shard(broker_cluster(f.servers[0].broker), SHARD_FIRST);
                preferred = f.servers + s->nodes[0] - 1;
                ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) == preferred);
                sim_server_end(preferred, /* power_cut= */ false, 5 * USEC_PER_SEC);
                cluster_fixture_run(&f, 3 * USEC_PER_SEC);
                ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) != preferred);
                cluster_fixture_run(&f, 60 * USEC_PER_SEC);
                ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) == preferred);
                cluster_fixture_done(&f);
        }
}

/* It is heard, and lacks one entry only, which it never gets. */
TEST(who_has_a_disk_that_hangs_is_not_handed_what_a_drained_node_led, .timeout_sec = 60) {
        Drmq__Proto__NodeChangeRequest drained = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct sim_disk_speed speed = sim_disk_speed_default;
        struct sim_server *leader, *hanging;
        struct cluster_fixture f;
        struct broker_client c;
        struct broker_reply *r;
        enum drmq_error error;
        uint64_t partition_id;

        begin(&f, 1);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        hanging = f.servers + (leader == f.servers);
        connect_to_leader(&f, SHARD_METADATA, &c);
        partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        speed.log_min = speed.log_max = 60 * USEC_PER_SEC;
        sim_process_set_speed(hanging->process, &speed);
        connect_to_leader(&f, SHARD_FIRST, &c);
        (void) broker_client_produce(&c, partition_id, 1, 10);
        broker_client_end(&c);

        drained.change = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN;
        drained.node_id = leader->number;
        do { /* whose disk hangs may lead shard 0, and give it up */
                while (!cluster_fixture_leader(&f, SHARD_METADATA))
                        cluster_fixture_run(&f, USEC_PER_MSEC);
                connect_to_leader(&f, SHARD_METADATA, &c);
                r = broker_client_wait(
                        &c, broker_client_send(&c, FRAME_NODE_CHANGE, &drained, NULL, 0, NULL, 0));
                error = broker_reply_error(r);
                broker_reply_free(r);
                broker_client_end(&c);
        } while (drmq_error_is_retriable(error));
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_FIRST));
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) != leader);
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) != hanging);
        cluster_fixture_done(&f);
}
