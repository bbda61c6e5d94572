/* SPDX-License-Identifier: Apache-2.0 */

/* Nodes whose machine is cloned or whose disk is rolled back, and restarts that must not be mistaken for either. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/problems.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer-internal.h"
#include "drmqd/core/report/health.h"
#include "raft/rollback.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define N_NODES CLUSTER_FIXTURE_NODES
#define SECONDS(n) ((n) *USEC_PER_SEC)

#define AWAIT(t, usec, condition)                                                                  \
        do {                                                                                       \
                const usec_t _until = sim_world_now((t)->f.world) + (usec);                        \
                while (!(condition) && sim_world_now((t)->f.world) < _until)                       \
                        cluster_fixture_run(&(t)->f, 5 * USEC_PER_MSEC);                           \
                ASSERT_TRUE(condition);                                                            \
        } while (0)

struct trial {
        struct cluster_fixture f;
        uint64_t partition, n_acked;
};

static struct sim_server *leader_of(struct trial *t, uint64_t shard) {
        AWAIT(t, SECONDS(30), cluster_fixture_leader(&t->f, shard));
        return cluster_fixture_leader(&t->f, shard);
}

static void connect_to_leader(struct trial *t, uint64_t shard, struct broker_client *c) {
        const struct sim_server *s = leader_of(t, shard);

        address_done(&t->f.address);
        ASSERT_OK(parse_address(s->address, SIM_SERVER_PORT, &t->f.address));
        broker_client_connect(c, &t->f.wire);
}

/* The offset shows whether an acknowledged message has been lost. A leader may be replaced meanwhile. */
static void produce(struct trial *t) {
        enum drmq_error error;
        uint64_t offset;

        do {
                struct broker_client c;

                connect_to_leader(t, SHARD_FIRST, &c);
                error = broker_client_try(&c, t->partition, broker_batch(-1, 0, 0, 1, 10), &offset);
                broker_client_end(&c);
        } while (drmq_error_is_retriable(error));
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
        ASSERT_GE(offset, t->n_acked);
        t->n_acked = offset + 1;
}

static void begin(struct trial *t, uint64_t seed, unsigned n_nodes) {
        struct broker_client c;

        *t = (struct trial){};
        cluster_fixture_init_many(&t->f, seed, n_nodes);
        for (unsigned i = 0; i < n_nodes; i++)
                t->f.servers[i].machine = i + 1;
        cluster_fixture_run(&t->f, SECONDS(15));
        connect_to_leader(t, SHARD_METADATA, &c);
        t->partition = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        cluster_fixture_run(&t->f, SECONDS(1));
        produce(t);
}

static void end(struct trial *t) {
        produce(t);
        if (t->f.verdict.checker)
                test_fail(__FILE__, __LINE__, "%s", t->f.verdict.text);
        address_done(&t->f.address);
        cluster_fixture_done(&t->f);
}

static bool reports(const struct sim_server *s, enum problem_id id) {
        _cleanup_(problem_list_done) struct problem_list l = {};

        if (s->broker)
                broker_problems(s->broker, &l);
        return problem_list_count(&l, id) > 0;
}

static bool any_reports(struct trial *t, enum problem_id id) {
        for (unsigned i = 0; i < t->f.n_servers; i++)
                if (reports(t->f.servers + i, id))
                        return true;
        return false;
}

static uint64_t count_links(const struct sim_server *at, const struct sim_server *to) {
        return peers_find(at->broker->peers, to->number)->n_links;
}

static void start(struct trial *t, struct sim_server *s) {
        if (!s->process)
                s->restart_usec = sim_world_now(t->f.world);
}

static void stop(struct sim_server *s) {
        sim_server_end(s, /* power_cut= */ false, SECONDS(3600));
}

static struct sim_server *clone_of(struct trial *t, struct sim_server *s) {
        struct sim_server *clone = t->f.servers + t->f.n_servers++;

        sim_server_clone(clone, s, t->f.n_servers);
        return clone;
}

static struct sim_server *neighbor(struct trial *t, const struct sim_server *s, unsigned distance) {
        return t->f.servers + (s->number - 1 + distance) % N_NODES;
}

static struct sim_disk *snapshot_of(const struct sim_server *s) {
        struct sim_disk *d;

        ASSERT_OK(sim_disk_clone(s->disk, 1, &d));
        return d;
}

static void
set_cut(struct trial *t, const struct sim_server *a, const struct sim_server *b, bool is_cut) {
        struct sim_net *net = sim_world_net(t->f.world);

        if (is_cut) {
                sim_net_cut(net, a->machine, b->machine, /* is_silent= */ false);
                sim_net_cut(net, b->machine, a->machine, /* is_silent= */ false);
        } else {
                sim_net_heal(net, a->machine, b->machine);
                sim_net_heal(net, b->machine, a->machine);
        }
}

/* ---- Clones ---- */

/* Node 1 dials nobody, node 3 dials both others, and node 2 does both. */
TEST(a_clone_is_rejected_and_reported_and_the_original_is_not_disturbed, .timeout_sec = 120) {
        for (unsigned i = 0; i < 2 * N_NODES; i++) {
                struct sim_server *s, *clone;
                uint64_t n_links;
                struct trial t;

                begin(&t, i + 1, N_NODES);
                s = t.f.servers + i % N_NODES;
                n_links = count_links(neighbor(&t, s, 1), s) + count_links(neighbor(&t, s, 2), s);
                clone = clone_of(&t, s);
                if (i >= N_NODES)
                        clone->config.advertise = clone->address;
                clone->wall_shift_ms = -3600 * 1000;
                start(&t, clone);
                AWAIT(&t, SECONDS(30), clone->is_removed);
                ASSERT_TRUE(any_reports(&t, PROBLEM_NODE_CLONED));
                produce(&t);
                ASSERT_EQ(count_links(neighbor(&t, s, 1), s) + count_links(neighbor(&t, s, 2), s),
                          n_links);
                cluster_fixture_run(&t.f, SECONDS(61));
                ASSERT_FALSE(any_reports(&t, PROBLEM_NODE_CLONED));
                end(&t);
        }
}

/* The original is frozen, or cut off from one node, so the clone is admitted first. */
TEST(all_nodes_end_up_with_the_process_that_started_first, .timeout_sec = 60) {
        for (unsigned is_frozen = 0; is_frozen < 2; is_frozen++) {
                struct sim_server *s, *clone;
                struct trial t;

                begin(&t, 1, N_NODES);
                s = t.f.servers + 2;
                clone = clone_of(&t, s);
                if (is_frozen)
                        sim_server_pause(s, SECONDS(5));
                else {
                        set_cut(&t, s, t.f.servers, true);
                        set_cut(&t, clone, t.f.servers + 1, true);
                }
                start(&t, clone);
                cluster_fixture_run(&t.f, SECONDS(4));
                ASSERT_EQ(peers_find(t.f.servers[0].broker->peers, 3)
                                  ->links[PEER_CONTROL]
                                  ->theirs.run_id,
                          clone->broker->peers->run_id);
                produce(&t);
                /* The copy that cannot reach the leader lacks what the other has acknowledged. */
                if (!is_frozen)
                        AWAIT(&t,
                              SECONDS(5),
                              reports(s, PROBLEM_REPLICA_ROLLED_BACK) ||
                                      reports(clone, PROBLEM_REPLICA_ROLLED_BACK));
                set_cut(&t, s, t.f.servers, false);
                AWAIT(&t, SECONDS(30), clone->is_removed);
                ASSERT_FALSE(s->is_removed);
                ASSERT_TRUE(any_reports(&t, PROBLEM_NODE_CLONED));
                cluster_fixture_run(&t.f, SECONDS(3));
                stop(t.f.servers);
                end(&t);
        }
}

TEST(a_clone_of_the_memory_has_the_same_run_id_and_is_rejected_too) {
        struct sim_server *s, *clone;
        struct trial t;

        begin(&t, 1, N_NODES);
        s = t.f.servers + 2;
        clone = clone_of(&t, s);
        set_cut(&t, clone, t.f.servers, true);
        set_cut(&t, clone, t.f.servers + 1, true);
        sim_server_start(clone);
        clone->broker->peers->run_id = s->broker->peers->run_id;
        clone->broker->peers->started_usec = s->broker->peers->started_usec;
        cluster_fixture_run(&t.f, SECONDS(1));
        set_cut(&t, clone, t.f.servers, false);
        AWAIT(&t, SECONDS(5), clone->is_removed);
        ASSERT_FALSE(s->is_removed);
        end(&t);
}

/* After a power cut, the old connections stay half-open. */
TEST(a_restart_is_admitted_promptly_and_is_not_reported, .timeout_sec = 120) {
        struct trial t;

        begin(&t, 1, N_NODES);
        for (unsigned i = 0; i < 6; i++) {
                struct sim_server *s = t.f.servers + 2;
                const uint64_t n_links = count_links(t.f.servers, s);
                const bool is_half_open = i % 3 > 0;

                if (is_half_open) {
                        /* The pod is gone, and nothing answers at its address. */
                        for (unsigned k = 1; k <= 2; k++)
                                sim_net_cut(sim_world_net(t.f.world),
                                            s->machine,
                                            k,
                                            /* is_silent= */ true);
                        s->machine = 4 + i;
                }
                sim_server_end(s, /* power_cut= */ is_half_open, USEC_PER_MSEC);
                if (i % 3 == 2)
                        (void) snprintf(s->address, sizeof(s->address), "pod%u:9092", i);
                AWAIT(&t,
                      (is_half_open ? 800 : 200) * USEC_PER_MSEC,
                      count_links(t.f.servers, s) > n_links);
                cluster_fixture_run(&t.f, SECONDS(3));
                ASSERT_FALSE(any_reports(&t, PROBLEM_NODE_CLONED));
                produce(&t);
        }
        end(&t);
}

/* ---- Rollbacks ---- */

enum witness {
        WITNESS_LEADER, /* the former leader can be reached only by the node that was rolled back */
        WITNESS_FOLLOWER, /* the leader is down, but has told the node that lacks the message */
        WITNESS_OWN_DISK, /* the node has been told, and then all nodes restart */
        _WITNESS_MAX,
};

/* Only the leader and the victim get a message. Then the victim forgets it, and meets the third node. */
TEST(a_replica_that_was_rolled_back_does_not_vote_until_it_has_caught_up, .timeout_sec = 120) {
        for (enum witness w = 0; w < _WITNESS_MAX; w++) {
                _cleanup_(sim_disk_freep) struct sim_disk *snapshot = NULL;
                struct sim_server *leader, *victim, *third;
                struct trial t;

                begin(&t, 1 + w, N_NODES);
                cluster_fixture_run(&t.f, SECONDS(20));
                leader = leader_of(&t, SHARD_FIRST);
                victim = neighbor(&t, leader, 1);
                third = neighbor(&t, leader, 2);
                snapshot = snapshot_of(victim);
                stop(third);
                produce(&t);
                sim_server_roll_back(victim, snapshot, USEC_INFINITY);
                cluster_fixture_run(&t.f, SECONDS(5));

                if (w == WITNESS_FOLLOWER) {
                        /* Its disk is too slow for a vote before the leader has gone. */
                        third->speed.log_min = third->speed.log_max = 300 * USEC_PER_MSEC;
                        start(&t, third);
                        AWAIT(&t,
                              SECONDS(5),
                              third->broker &&
                                      peers_find(third->broker->peers, leader->number)->ping_usec >
                                              0);
                        ASSERT_NULL(cluster_fixture_leader(&t.f, SHARD_FIRST));
                        stop(leader);
                }
                set_cut(&t, leader, third, true);
                start(&t, victim);
                AWAIT(&t, SECONDS(5), reports(victim, PROBLEM_REPLICA_ROLLED_BACK));
                if (w == WITNESS_OWN_DISK) {
                        cluster_fixture_run(&t.f, SECONDS(1));
                        stop(leader);
                        sim_server_end(victim, /* power_cut= */ true, SECONDS(1));
                }
                start(&t, third);
                cluster_fixture_run(&t.f, SECONDS(10));
                ASSERT_NULL(cluster_fixture_leader(&t.f, SHARD_FIRST));

                set_cut(&t, leader, third, false);
                start(&t, leader);
                produce(&t);
                cluster_fixture_run(&t.f, SECONDS(3));
                ASSERT_FALSE(reports(victim, PROBLEM_REPLICA_ROLLED_BACK));

                /* It votes again, also after a restart. */
                stop(leader);
                sim_server_end(victim, /* power_cut= */ true, SECONDS(1));
                end(&t);
        }
}

/* A follower learns from the leader's pings what the leader has on disk. */
TEST(a_leader_that_was_rolled_back_does_not_vote_either) {
        _cleanup_(sim_disk_freep) struct sim_disk *snapshot = NULL;
        struct sim_server *leader, *witness, *third;
        struct trial t;

        begin(&t, 1, N_NODES);
        cluster_fixture_run(&t.f, SECONDS(20));
        leader = leader_of(&t, SHARD_FIRST);
        witness = neighbor(&t, leader, 1);
        third = neighbor(&t, leader, 2);
        snapshot = snapshot_of(leader);
        stop(third);
        produce(&t);
        cluster_fixture_run(&t.f, PEER_PING_USEC + 100 * USEC_PER_MSEC);
        ASSERT_TRUE(leader_of(&t, SHARD_FIRST) == leader);
        sim_server_roll_back(leader, snapshot, SECONDS(5));
        AWAIT(&t, SECONDS(10), reports(leader, PROBLEM_REPLICA_ROLLED_BACK));

        stop(witness);
        start(&t, third);
        cluster_fixture_run(&t.f, SECONDS(10));
        ASSERT_NULL(cluster_fixture_leader(&t.f, SHARD_FIRST));
        start(&t, witness);
        end(&t);
}

/* The other node has every committed entry, and cannot be elected without this vote. */
TEST(a_cluster_of_two_recovers_from_a_rollback) {
        _cleanup_(sim_disk_freep) struct sim_disk *snapshot = NULL;
        struct trial t;

        begin(&t, 1, 2);
        snapshot = snapshot_of(t.f.servers + 1);
        produce(&t);
        cluster_fixture_run(&t.f, SECONDS(2));
        sim_server_roll_back(t.f.servers + 1, snapshot, SECONDS(5));
        cluster_fixture_run(&t.f, SECONDS(6));
        end(&t);
}

/* ---- At random ---- */

/* One node at a time is cloned, rolled back or restarted, while another may be frozen. DRMQ_CLONE_SEEDS sets the number
 * of runs. */
TEST(no_acknowledged_message_is_lost_to_clones_and_rollbacks, .timeout_sec = 600) {
        const char *text = getenv("DRMQ_CLONE_SEEDS");
        uint64_t n_seeds = 4;

        if (text)
                ASSERT_OK(parse_uint64(text, &n_seeds));
        for (uint64_t seed = 1; seed <= n_seeds; seed++) {
                struct random *random;
                struct trial t;

                begin(&t, seed, N_NODES);
                random = sim_world_random(t.f.world);
                for (unsigned round = 0; round < 6; round++) {
                        struct sim_server *s = t.f.servers + random_below(random, N_NODES);
                        struct sim_server *other =
                                neighbor(&t, s, 1 + (unsigned) random_below(random, 2));
                        _cleanup_(sim_disk_freep) struct sim_disk *snapshot = snapshot_of(s);
                        struct sim_server *clone = clone_of(&t, s);

                        sim_server_pause(other, random_below(random, SECONDS(4)));
                        if (random_chance(random, 1, 2))
                                start(&t, clone);
                        cluster_fixture_run(&t.f, SECONDS(2));
                        produce(&t);
                        cluster_fixture_run(&t.f, random_below(random, SECONDS(2)));
                        if (clone->n_starts > 0)
                                AWAIT(&t, SECONDS(60), clone->is_removed);
                        else if (random_chance(random, 3, 4))
                                sim_server_roll_back(s, snapshot, random_below(random, SECONDS(2)));
                        else
                                sim_server_end(
                                        s, /* power_cut= */ true, random_below(random, SECONDS(2)));
                        cluster_fixture_run(&t.f, SECONDS(10));
                        ASSERT_FALSE(s->is_removed);
                        ASSERT_FALSE(any_reports(&t, PROBLEM_REPLICA_ROLLED_BACK));
                        sim_server_done(t.f.servers + --t.f.n_servers);
                        produce(&t);
                }
                end(&t);
        }
}
