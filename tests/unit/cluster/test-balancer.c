/* SPDX-License-Identifier: Apache-2.0 */
/* The balancer's timing and safeguards (drmqd/core/cluster/balancer.h), with five brokers in simulated time. */
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define NODES 5u
#define SHARDS 5u
#define REPLACE_USEC (20 * USEC_PER_SEC)

static void run(struct cluster_fixture *f, unsigned seconds) {
        cluster_fixture_run(f, seconds * USEC_PER_SEC);
}

static struct broker *controller(struct cluster_fixture *f) {
        ASSERT_NOT_NULL(cluster_fixture_leader(f, SHARD_METADATA));
        return cluster_fixture_leader(f, SHARD_METADATA)->broker;
}

static void request(struct cluster_fixture *f, uint64_t shard, uint16_t type, const void *message) {
        struct broker_client c;
        struct broker_reply *r;

        f->address = (struct address){ .host = cluster_fixture_leader(f, shard)->name,
                                       .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f->wire);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
}

static void steer(struct cluster_fixture *f, Drmq__Proto__BalanceChange change, uint64_t shard) {
        Drmq__Proto__BalanceChangeRequest m = DRMQ__PROTO__BALANCE_CHANGE_REQUEST__INIT;

        m.change = change;
        m.shard = shard;
        request(f, SHARD_METADATA, FRAME_BALANCE_CHANGE, &m);
}

static void drain(struct cluster_fixture *f, const struct sim_server *s, bool is_drained) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        m.change = is_drained ? DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN
                              : DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN;
        m.node_id = s->number;
        request(f, SHARD_METADATA, FRAME_NODE_CHANGE, &m);
}

/* The number of shards that are wanted on the node. */
static unsigned wanted_on(struct cluster_fixture *f, const struct sim_server *s) {
        unsigned n = 0;

        for (uint64_t i = 1; i <= SHARDS; i++)
                n += cluster_shard_has(cluster_shard(broker_cluster(controller(f)), i), s->number);
        return n;
}

static unsigned led_by(struct cluster_fixture *f, const struct sim_server *s) {
        unsigned n = 0;

        for (uint64_t i = 1; i <= SHARDS; i++)
                n += cluster_fixture_leader(f, i) == s;
        return n;
}

/* The @i-th node after the leader of shard 0. */
static struct sim_server *other(struct cluster_fixture *f, unsigned i) {
        return f->servers + (cluster_fixture_leader(f, SHARD_METADATA)->number + i) % NODES;
}

/* Each node gets three replicas. */
static void begin(struct cluster_fixture *f) {
        Drmq__Proto__ShardChangeRequest change = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        Drmq__Proto__ShardAddRequest add = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        cluster_fixture_init_many(f, 1, NODES);
        run(f, 5);
        for (struct sim_server *s = f->servers; s < f->servers + NODES; s++) {
                s->config.replace_after_usec = REPLACE_USEC;
                s->config.moves_per_node = 1;
                broker_reconfigure(s->broker, &s->config);
        }
        change.shard = SHARD_FIRST;
        change.replicas = add.replicas = 3;
        request(f, SHARD_METADATA, FRAME_SHARD_CHANGE, &change);
        for (unsigned i = 1; i < SHARDS; i++) {
                request(f, SHARD_METADATA, FRAME_SHARD_ADD, &add);
                run(f, 2);
        }
        run(f, 5);
        for (unsigned i = 0; i < NODES; i++)
                ASSERT_EQ(wanted_on(f, f->servers + i), 3);
}

static void assert_at_rest(struct cluster_fixture *f) {
        struct balancer_stats stats;

        balancer_stats(controller(f)->balancer, &stats);
        ASSERT_EQ(stats.n_planned + stats.n_running, 0);
        ASSERT_NULL(f->verdict.checker);
}

TEST(a_dead_node_is_replaced_in_time_and_gets_replicas_when_it_returns) {
        struct cluster_fixture f;
        struct sim_server *s;

        begin(&f);
        s = other(&f, 0);
        sim_server_end(s, /* power_cut= */ false, USEC_PER_DAY);
        run(&f, 19);
        ASSERT_EQ(wanted_on(&f, s), 3);
        run(&f, 6);
        ASSERT_EQ(wanted_on(&f, s), 0);
        ASSERT_EQ(cluster_node(broker_cluster(controller(&f)), s->number)->state, NODE_ACTIVE);

        /* I2 */
        sim_server_start(s);
        for (unsigned i = 0; wanted_on(&f, s) == 0; i++) {
                ASSERT_LT(i, 50);
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
        }
        ASSERT_EQ(wanted_on(&f, s), 1);
        run(&f, 30);
        ASSERT_EQ(wanted_on(&f, s), 3);
        ASSERT_EQ(s->broker->n_shards, 1 + 3);
        ASSERT_EQ(led_by(&f, s), 1);
        assert_at_rest(&f);
        cluster_fixture_done(&f);
}

/* I4 */
TEST(nothing_is_replaced_while_more_than_a_third_are_down_nor_right_after) {
        struct sim_server *s, *t;
        struct cluster_fixture f;

        begin(&f);
        s = other(&f, 0);
        t = other(&f, 1);
        sim_server_end(s, /* power_cut= */ false, USEC_PER_DAY);
        sim_server_end(t, /* power_cut= */ false, USEC_PER_DAY);
        run(&f, 30);
        ASSERT_EQ(wanted_on(&f, s) + wanted_on(&f, t), 6);
        sim_server_start(t);
        run(&f, 15);
        ASSERT_EQ(wanted_on(&f, s), 3);
        run(&f, 15);
        ASSERT_EQ(wanted_on(&f, s), 0);
        cluster_fixture_done(&f);
}

/* I1 */
TEST(a_pause_outlasts_its_leader_and_stops_all_but_a_drain) {
        struct cluster_fixture f;
        struct sim_server *s;

        begin(&f);
        steer(&f, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE, /* shard= */ 0);
        s = other(&f, 0);
        drain(&f, s, true);
        run(&f, 10);
        drain(&f, s, false);
        run(&f, 5);
        ASSERT_EQ(wanted_on(&f, s), 0);

        s = cluster_fixture_leader(&f, SHARD_METADATA);
        sim_server_end(s, /* power_cut= */ false, USEC_PER_DAY);
        run(&f, 25);
        ASSERT_GE(wanted_on(&f, s), 3);
        steer(&f, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_RESUME, /* shard= */ 0);
        run(&f, 8);
        ASSERT_EQ(wanted_on(&f, s), 0);
        cluster_fixture_done(&f);
}

/* A transfer of leadership may fail a health check for a few milliseconds. */
TEST(nodes_pass_their_health_checks_while_replicas_move) {
        unsigned failed_ms = 0;
        struct cluster_fixture f;
        struct sim_server *s;
        char why[256];

        begin(&f);
        s = other(&f, 0);
        drain(&f, s, true);
        run(&f, 10);
        drain(&f, s, false);
        for (unsigned ms = 0; ms < 5000; ms++) {
                cluster_fixture_run(&f, USEC_PER_MSEC);
                for (unsigned i = 0; i < NODES; i++)
                        failed_ms += !broker_health(f.servers[i].broker, why, sizeof(why));
        }
        ASSERT_LT(failed_ms, 20);
        ASSERT_EQ(s->broker->n_shards, 1 + 3);
        cluster_fixture_done(&f);
}

TEST(a_pinned_leader_stays_until_the_pin_is_removed) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        struct cluster_fixture f;
        struct sim_server *s;

        begin(&f);
        s = other(&f, 0);
        m.to_node_id = s->number;
        for (m.shard = 1; m.shard <= SHARDS; m.shard++)
                if (broker_find_shard(s->broker, m.shard))
                        request(&f, m.shard, FRAME_TRANSFER_LEADER, &m);
        run(&f, 20);
        ASSERT_EQ(led_by(&f, s), 3);
        assert_at_rest(&f);

        for (uint64_t i = 1; i <= SHARDS; i++)
                steer(&f, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_UNPIN, i);
        run(&f, 15);
        ASSERT_LE(led_by(&f, s), 2);
        assert_at_rest(&f);
        cluster_fixture_done(&f);
}
