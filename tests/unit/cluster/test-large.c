/* SPDX-License-Identifier: Apache-2.0 */

/* Sparse links, gossip and slow heartbeats, in a cluster that counts as large from 9 nodes on. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"
#include "drmqd/core/report/readiness.h"
#include "tests/lib/large-fixture.h"
#include "tests/lib/test.h"

#define N_NODES 12u
#define N_SHARDS 3u

static void begin(struct large_fixture *f, uint64_t seed) {
        large_fixture_init(f, seed, N_NODES, /* mesh_nodes= */ 8);
        large_fixture_add_shards(f, N_SHARDS);
}

static struct sim_server *last_learner(struct large_fixture *f) {
        struct sim_server *s = f->servers + N_NODES - 1;

        while (large_is_voter(s))
                s--;
        return s;
}

static unsigned count_control_links(const struct sim_server *s) {
        unsigned n = 0;

        for (size_t i = 0; i < peers_n(s->broker->peers); i++) {
                struct peer_status st;

                peers_status(s->broker->peers, i, &st);
                ASSERT_TRUE(st.is_up && st.has_bulk);
                n += st.up_usec > 0;
        }
        return n;
}

static uint64_t sum_terms(const struct large_fixture *f) {
        uint64_t sum = 0;

        for (unsigned i = 0; i < N_NODES; i++)
                for (size_t k = 0; k < f->servers[i].broker->n_shards; k++)
                        sum += raft_term(f->servers[i].broker->shards[k]->raft);
        return sum;
}

TEST(an_idle_cluster_has_few_links_and_little_traffic) {
        struct large_fixture f;
        uint64_t bytes, terms;
        struct sim_server *s;

        begin(&f, 1);
        large_fixture_run(&f, 30 * USEC_PER_SEC);
        s = last_learner(&f);
        bytes = large_traffic(s);
        terms = sum_terms(&f);
        large_fixture_run(&f, 10 * USEC_PER_SEC);

        ASSERT_EQ(count_control_links(f.servers), N_NODES - 1);
        ASSERT_LE(count_control_links(s), CLUSTER_METADATA_VOTERS_MAX + 2);
        /* The usual heartbeats of shard 0 alone would be 1,400 bytes per second more. */
        ASSERT_LT((large_traffic(s) - bytes) / 10, 2200u);
        ASSERT_EQ(sum_terms(&f), terms);
        large_fixture_done(&f);
}

TEST(all_learn_of_a_silent_failure_and_of_the_return) {
        struct large_fixture f;
        struct sim_server *s;

        begin(&f, 2);
        s = last_learner(&f);
        large_fixture_move(s, LARGE_MACHINE + 1);
        large_fixture_run(&f, 15 * USEC_PER_SEC);
        ASSERT_EQ(large_fixture_count_believers(&f, s, large_node_id(s)), N_NODES - 1);
        ASSERT_LE(large_fixture_cut_off(&f, s), 5 * USEC_PER_SEC);
        for (uint64_t id = 1; id <= N_NODES; id++)
                ASSERT_EQ(peers_is_up(s->broker->peers, id), id == large_node_id(s));
        large_fixture_heal(&f, s);
        large_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_GT(count_control_links(s), 0u);
        large_fixture_done(&f);
}

TEST(one_broken_link_does_not_make_a_node_down) {
        _cleanup_(problem_list_done) struct problem_list problems = {};
        struct large_fixture f;
        struct sim_server *s;

        begin(&f, 3);
        s = last_learner(&f);
        large_fixture_move(s, 2);
        large_fixture_move(f.servers, 3);
        large_fixture_wait_healthy(&f);
        sim_net_cut(sim_world_net(f.world), 2, 3, /* is_silent= */ true);
        sim_net_cut(sim_world_net(f.world), 3, 2, /* is_silent= */ true);
        for (unsigned i = 0; i < 100; i++) {
                large_fixture_run(&f, 100 * USEC_PER_MSEC);
                ASSERT_EQ(large_fixture_count_believers(&f, s, large_node_id(s)), N_NODES - 1);
        }
        broker_problems_to_merge(s->broker, &problems);
        ASSERT_EQ(problem_list_count(&problems, PROBLEM_LINK_DOWN), 1u);
        large_fixture_done(&f);
}

TEST(all_nodes_become_ready_without_links_to_all) {
        struct large_fixture f;

        begin(&f, 1);
        large_fixture_run(&f, 2 * USEC_PER_SEC);
        large_fixture_move(last_learner(&f), LARGE_MACHINE + 1);
        large_fixture_wait_healthy(&f);
        large_fixture_run(&f, USEC_PER_SEC);
        for (unsigned i = 0; i < N_NODES; i++)
                ASSERT_STREQ(readiness_why_not(f.servers[i].broker->readiness) ?: "ready", "ready");
        large_fixture_done(&f);
}

TEST(an_idle_shard_takes_writes_and_replaces_a_leader_that_hangs) {
        struct sim_server *leader = NULL;
        struct large_fixture f;
        struct broker_client c;
        uint64_t id, shard;
        bool is_replaced = false;

        begin(&f, 4);
        large_fixture_connect(&f, SHARD_METADATA, &c);
        id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        large_fixture_run(&f, 20 * USEC_PER_SEC);
        shard = broker_shard_number(f.servers[0].broker, id);
        large_fixture_connect(&f, shard, &c);
        ASSERT_EQ(broker_client_produce(&c, id, 5, 10), 0u);
        broker_client_end(&c);
        large_fixture_run(&f, 5 * USEC_PER_SEC);

        for (struct sim_server *s = f.servers; !leader; s++)
                if (broker_find_shard(s->broker, shard) &&
                    shard_is_writable(broker_find_shard(s->broker, shard)))
                        leader = s;
        sim_server_pause(leader, USEC_PER_MINUTE);
        large_fixture_run(&f, 4 * USEC_PER_SEC);
        for (struct sim_server *s = f.servers; s < f.servers + N_NODES; s++)
                is_replaced =
                        is_replaced || (s != leader && broker_find_shard(s->broker, shard) &&
                                        shard_is_writable(broker_find_shard(s->broker, shard)));
        ASSERT_TRUE(is_replaced);

        sim_server_end(leader, /* power_cut= */ true, USEC_INFINITY);
        large_fixture_connect(&f, shard, &c);
        ASSERT_EQ(broker_client_read(&c, id, 0), 5u);
        broker_client_end(&c);
        large_fixture_done(&f);
}

/* Two nodes that hold no data shard, and so have no CONTROL link to each other; the lower ID first. */
static void find_strangers(struct large_fixture *f, struct sim_server *ret[static 2]) {
        unsigned n = 0;

        for (struct sim_server *s = f->servers; s < f->servers + N_NODES && n < 2; s++)
                if (!large_is_voter(s) && s->broker->n_shards == 1)
                        ret[n++] = s;
        ASSERT_EQ(n, 2u);
        if (large_node_id(ret[0]) > large_node_id(ret[1])) {
                struct sim_server *higher = ret[0];

                ret[0] = ret[1];
                ret[1] = higher;
        }
}

TEST(strangers_learn_listeners_and_reconnect_after_a_silent_restart) {
        static const struct broker_listener listeners[] = { { "outside", 1, "a.example:1" },
                                                            { "outside", 1, "b.example:1" } };
        struct sim_server *s[2];
        struct large_fixture f;

        large_fixture_init(&f, 5, N_NODES, /* mesh_nodes= */ 8);
        large_fixture_run(&f, 20 * USEC_PER_SEC);
        find_strangers(&f, s);
        for (unsigned i = 0; i < 2; i++) {
                s[i]->config.listeners = listeners + i;
                s[i]->config.n_listeners = 1;
                sim_server_end(s[i], /* power_cut= */ true, USEC_INFINITY);
                sim_server_start(s[i]);
                large_fixture_run(&f, 5 * USEC_PER_SEC);
        }
        for (unsigned i = 0; i < 2; i++) {
                ASSERT_LT(count_control_links(s[i]), N_NODES - 1);
                ASSERT_STREQ(broker_client_address(s[i]->broker, 1, large_node_id(s[!i])),
                             listeners[!i].address);
        }
        large_fixture_done(&f);
}

TEST(a_node_that_missed_a_change_of_all_voters_finds_the_new_ones) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct sim_server *late = NULL;
        struct large_fixture f;
        struct broker_client c;
        uint64_t voters[CLUSTER_METADATA_VOTERS_MAX];
        unsigned n = 0;

        large_fixture_init(&f, 6, N_NODES, /* mesh_nodes= */ 8);
        large_fixture_run(&f, 20 * USEC_PER_SEC);
        /* Nobody dials the highest ID. */
        for (struct sim_server *s = f.servers; s < f.servers + N_NODES; s++)
                if (large_node_id(s) == N_NODES)
                        late = s;
                else if (large_is_voter(s))
                        voters[n++] = large_node_id(s);
        ASSERT_FALSE(large_is_voter(late));
        sim_server_end(late, /* power_cut= */ false, USEC_INFINITY);

        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN;
        for (unsigned i = 0; i < n; i++) {
                m.node_id = voters[i];
                large_fixture_connect(&f, SHARD_METADATA, &c);
                broker_reply_free(broker_client_wait(
                        &c, broker_client_send(&c, FRAME_NODE_CHANGE, &m, NULL, 0, NULL, 0)));
                broker_client_end(&c);
                large_fixture_run(&f, 10 * USEC_PER_SEC);
        }
        sim_server_start(late);
        large_fixture_run(&f, 15 * USEC_PER_SEC);
        ASSERT_NE(raft_leader(broker_metadata(late->broker)->raft), 0u);
        for (unsigned i = 0; i < n; i++)
                ASSERT_NE(raft_leader(broker_metadata(late->broker)->raft), voters[i]);
        large_fixture_done(&f);
}
