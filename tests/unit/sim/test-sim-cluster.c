/* SPDX-License-Identifier: Apache-2.0 */

/* The simulator's checkers of what brokers are to each other: silent on three that are right, and each
 * alarm goes off when what it looks at is changed behind the brokers' backs. */

#include "tests/lib/test.h"

#include <errno.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/sim/checkers/check-cluster.h"
#include "tests/sim/checkers/check-snapshots.h"
#include "tests/sim/actors/clients.h"

#define N_SERVERS 3u
#define SHARD 1u

struct three {
        struct sim_verdict verdict;
        struct sim_trace trace;
        struct sim_world *world;
        struct sim_server servers[N_SERVERS];
        struct sim_cluster_check *check;
};

static void step(struct three *t, usec_t until) {
        while (sim_world_now(t->world) < until) {
                usec_t next = until;

                for (unsigned i = 0; i < N_SERVERS; i++)
                        next = MIN(next, sim_server_next_usec(t->servers + i));
                (void) sim_world_step(t->world, MAX(next, sim_world_now(t->world)));
                sim_cluster_check_look(t->check, NULL);
                for (unsigned i = 0; i < N_SERVERS; i++)
                        sim_server_settle(t->servers + i);
        }
}

static bool is_there(const struct three *t) {
        for (unsigned i = 0; i < N_SERVERS; i++)
                if (!t->servers[i].is_ready || !broker_find_shard(t->servers[i].broker, SHARD))
                        return false;
        return sim_cluster_check_is_settled(t->check);
}

/* Three that were born, and have found a leader. */
static void three_begin(struct three *t) {
        memset(t, 0, sizeof(*t));
        sim_trace_init(&t->trace, /* is_hashed= */ true, /* is_printed= */ false);
        t->verdict.trace = &t->trace;
        ASSERT_OK(sim_world_new(1, &t->trace, &t->world));
        for (unsigned i = 0; i < N_SERVERS; i++) {
                sim_server_init(t->servers + i, i + 1, t->world, &t->verdict, i);
                sim_server_set_peers(t->servers + i, N_SERVERS);
                t->servers[i].config.auto_create = true;
        }
        ASSERT_OK(sim_cluster_check_new(&t->verdict, t->servers, N_SERVERS, &t->check));
        for (unsigned i = 0; i < N_SERVERS; i++)
                sim_server_start(t->servers + i);
        do {
                ASSERT_LT(sim_world_now(t->world), 20 * USEC_PER_SEC);
                step(t, sim_world_now(t->world) + 10 * USEC_PER_MSEC);
        } while (!is_there(t));
        ASSERT_NULL(t->verdict.checker);
}

static void three_end(struct three *t) {
        sim_cluster_check_free(t->check);
        for (unsigned i = 0; i < N_SERVERS; i++)
                sim_server_done(t->servers + i);
        sim_world_free(t->world);
}

static struct shard *shard_of(struct three *t, unsigned server) {
        return broker_find_shard(t->servers[server].broker, SHARD);
}

static unsigned leader_of(struct three *t) {
        for (unsigned i = 0; i < N_SERVERS; i++)
                if (raft_role(shard_of(t, i)->raft) == RAFT_LEADER)
                        return i;
        return N_SERVERS;
}

static unsigned follower_of(struct three *t) {
        return (leader_of(t) + 1) % N_SERVERS;
}

/* A group of its own with one voter, node @node_id, whose log ends at @last_index of @last_term. It
 * leads in @term; or is of it, and follows nobody. */
static struct raft *
another_raft(uint64_t node_id, uint64_t term, uint64_t last_index, uint64_t last_term, bool leads) {
        const struct raft_config config = {
                .group = SHARD,
                .node_id = node_id,
                .incarnation = 1,
                .election_timeout_usec = RAFT_ELECTION_TIMEOUT_USEC_DEFAULT,
                .heartbeat_usec = RAFT_HEARTBEAT_USEC_DEFAULT,
                .window_bytes = RAFT_WINDOW_BYTES_DEFAULT,
                .window_appends = RAFT_WINDOW_APPENDS_DEFAULT,
        };
        const struct raft_membership m = { .index = 1,
                                           .n = 1,
                                           .members = { { node_id, 1, RAFT_VOTER } } };
        const struct raft_run run = { .first_index = last_index, .term = last_term };
        const struct raft_durable durable = {
                .term = leads ? term - 1 : term,
                .last_index = last_index,
                .last_term = last_term,
                .commit_index = last_index,
                .runs = &run,
                .n_runs = 1,
                .memberships = &m,
                .n_memberships = 1,
        };
        struct raft_actions actions;
        struct raft *r;

        ASSERT_OK(raft_new(&config, &durable, /* now_usec= */ 1, &r));
        for (unsigned i = 0; leads && i < 10 && raft_role(r) != RAFT_LEADER; i++) {
                raft_tick(r, (i + 1) * USEC_PER_SEC);
                raft_take_actions(r, &actions);
                if (actions.save_hardstate)
                        raft_on_hardstate_saved(r, (i + 1) * USEC_PER_SEC);
        }
        ASSERT_EQ(raft_role(r), leads ? RAFT_LEADER : RAFT_FOLLOWER);
        ASSERT_EQ(raft_term(r), term);
        return r;
}

/* Looks while @server has @r. */
static void look_with(struct three *t, unsigned server, struct raft *r) {
        struct shard *s = shard_of(t, server);
        struct raft *own = s->raft;

        s->raft = r;
        sim_cluster_check_look(t->check, NULL);
        s->raft = own;
}

TEST(brokers_that_are_right_go_on_in_peace) {
        struct three t;

        three_begin(&t);
        for (unsigned i = 0; i < N_SERVERS; i++) {
                sim_server_end(t.servers + i, /* power_cut= */ true, 2 * USEC_PER_SEC);
                step(&t, sim_world_now(t.world) + 5 * USEC_PER_SEC);
        }
        ASSERT_TRUE(is_there(&t));
        sim_cluster_check_judge(t.check);
        ASSERT_NULL(t.verdict.checker);
        ASSERT_GT(t.trace.counts[SIM_COUNT_ELECTIONS], 2u);
        three_end(&t);
}

TEST(two_leaders_of_a_term_are_found) {
        struct three t;
        struct raft *r;

        three_begin(&t);
        r = another_raft(follower_of(&t) + 1,
                         raft_term(shard_of(&t, leader_of(&t))->raft),
                         raft_last_index(shard_of(&t, leader_of(&t))->raft),
                         raft_term(shard_of(&t, leader_of(&t))->raft) - 1,
                         /* leads= */ true);
        look_with(&t, follower_of(&t), r);
        ASSERT_STREQ(t.verdict.checker, "leaders");
        raft_free(r);
        three_end(&t);
}

TEST(a_leader_without_what_was_applied_is_found) {
        struct three t;
        struct raft *r;

        three_begin(&t);
        r = another_raft(follower_of(&t) + 1,
                         raft_term(shard_of(&t, leader_of(&t))->raft) + 1,
                         /* last_index= */ 1,
                         /* last_term= */ 1,
                         /* leads= */ true);
        look_with(&t, follower_of(&t), r);
        ASSERT_STREQ(t.verdict.checker, "complete");
        raft_free(r);
        three_end(&t);
}

/* A leader that goes on to commit with its own disk's word, which is that of another one. */
static void commit_alone(struct three *t, struct raft *r, unsigned server) {
        struct raft_proposal p;
        struct raft_actions actions;
        uint64_t index, term;

        look_with(t, server, r);
        ASSERT_NULL(t->verdict.checker);
        for (unsigned i = 0; i < 2; i++)
                ASSERT_OK(raft_propose(r, raft_wants(r, &p) ? &p : NULL, &index, &term));
        raft_on_persisted(r, 20 * USEC_PER_SEC, index);
        raft_take_actions(r, &actions);
        ASSERT_EQ(raft_commit_index(r), index);
        look_with(t, server, r);
}

TEST(what_is_committed_without_a_majority_on_disk_is_found) {
        struct three t;
        struct raft *r;
        unsigned server;

        three_begin(&t);
        server = follower_of(&t);
        r = another_raft(server + 1,
                         raft_term(shard_of(&t, server)->raft) + 1,
                         raft_last_index(shard_of(&t, server)->raft),
                         raft_term(shard_of(&t, server)->raft),
                         /* leads= */ true);
        commit_alone(&t, r, server);
        ASSERT_STREQ(t.verdict.checker, "committed");
        raft_free(r);
        three_end(&t);
}

TEST(an_acknowledgement_of_what_nobody_has_applied_is_found) {
        struct sim_clients clients = { .n_servers = N_SERVERS, .n_topics = 1 };
        struct sim_sender sender = {
                .all = &clients,
                .config = PRODUCER_CONFIG_DEFAULT,
                .value_bytes_max = 100,
                .burst_max = 1,
                .pause_max_usec = 20000,
        };
        struct three t;

        three_begin(&t);
        clients.world = t.world;
        clients.verdict = &t.verdict;
        clients.check = t.check;
        ASSERT_OK(
                sim_messages_new(&t.verdict, &sim_world_net(t.world)->now_usec, &clients.messages));
        random_init(&sender.random, 1);
        sim_sender_start(&sender);
        step(&t, sim_world_now(t.world) + 3 * USEC_PER_SEC);
        ASSERT_GT(clients.n_requests, 10u);
        ASSERT_NULL(t.verdict.checker);

        sim_cluster_check_on_acknowledged(t.check, 0, 0, 3);
        ASSERT_NULL(t.verdict.checker);
        sim_cluster_check_on_acknowledged(t.check, 0, 0, 1000000);
        ASSERT_STREQ(t.verdict.checker, "early");
        sim_sender_kill(&sender);
        sim_messages_free(clients.messages);
        three_end(&t);
}

TEST(another_entry_at_an_index_is_found) {
        struct three t;
        struct shard *s;

        three_begin(&t);
        s = shard_of(&t, 0);
        s->state->index++;
        sim_cluster_check_look(t.check, NULL);
        ASSERT_NULL(t.verdict.checker);
        s = shard_of(&t, 1);
        s->state->index++;
        s->state->term++;
        sim_cluster_check_look(t.check, NULL);
        ASSERT_STREQ(t.verdict.checker, "logs");
        three_end(&t);
}

TEST(what_was_applied_and_is_taken_back_is_found) {
        struct three t;

        three_begin(&t);
        shard_of(&t, 0)->state->index--;
        sim_cluster_check_look(t.check, NULL);
        ASSERT_STREQ(t.verdict.checker, "applied");
        three_end(&t);
}

TEST(states_that_differ_are_found) {
        struct three t;

        three_begin(&t);
        shard_of(&t, 2)->state->next_partition_id++;
        sim_cluster_check_judge(t.check);
        ASSERT_STREQ(t.verdict.checker, "states");
        three_end(&t);
}

TEST(a_term_that_rises_alone_is_found) {
        struct three t;
        struct shard *s;
        unsigned server;

        three_begin(&t);
        server = follower_of(&t);
        for (unsigned i = 0; i <= N_SERVERS; i++) {
                sim_net_cut(sim_world_net(t.world), server + 1, i, /* is_silent= */ true);
                sim_net_cut(sim_world_net(t.world), i, server + 1, /* is_silent= */ true);
        }
        step(&t, sim_world_now(t.world) + 8 * USEC_PER_SEC);
        ASSERT_NULL(t.verdict.checker);

        /* As one that campaigns without asking first; its members are still the three. */
        s = shard_of(&t, server);
        {
                const struct raft_membership m = *raft_membership(s->raft);
                const struct raft_run run = { .first_index = raft_commit_index(s->raft),
                                              .term = raft_term(s->raft) };
                struct raft *r;

                ASSERT_OK(raft_new(
                        &(struct raft_config){
                                .group = SHARD,
                                .node_id = server + 1,
                                .incarnation = s->incarnation,
                                .election_timeout_usec = USEC_PER_SEC,
                                .heartbeat_usec = 100 * USEC_PER_MSEC,
                                .window_bytes = 1000,
                                .window_appends = 4,
                        },
                        &(struct raft_durable){
                                .term = raft_term(s->raft) + 1,
                                .last_index = raft_commit_index(s->raft),
                                .last_term = raft_term(s->raft),
                                .commit_index = raft_commit_index(s->raft),
                                .runs = &run,
                                .n_runs = 1,
                                .memberships = &m,
                                .n_memberships = 1,
                        },
                        sim_world_now(t.world),
                        &r));
                look_with(&t, server, r);
                raft_free(r);
        }
        ASSERT_STREQ(t.verdict.checker, "calm");
        three_end(&t);
}

TEST(a_queue_over_its_limit_is_found) {
        struct three t;
        struct broker *b;

        three_begin(&t);
        b = t.servers[1].broker;
        b->answers.used_bytes += 2 * ANSWER_BUDGET_BYTES_DEFAULT;
        sim_cluster_check_look(t.check, NULL);
        ASSERT_STREQ(t.verdict.checker, "bounded");
        b->answers.used_bytes -= 2 * ANSWER_BUDGET_BYTES_DEFAULT;
        three_end(&t);
}

TEST(damage_that_nobody_did_is_found) {
        struct three t;

        three_begin(&t);
        t.servers[0].may_find_damage = true;
        shard_of(&t, 0)->has_gap = true;
        sim_cluster_check_look(t.check, NULL);
        ASSERT_NULL(t.verdict.checker);
        ASSERT_EQ(t.trace.counts[SIM_COUNT_DAMAGED_REPLICAS], 1u);
        shard_of(&t, 0)->has_gap = false;
        sim_cluster_check_look(t.check, NULL);
        ASSERT_EQ(t.trace.counts[SIM_COUNT_REPAIRS], 1u);

        shard_of(&t, 1)->has_gap = true;
        sim_cluster_check_look(t.check, NULL);
        ASSERT_STREQ(t.verdict.checker, "damage");
        three_end(&t);
}

/* By what nodes tell each other of their checkpoints; and the damage that the node names is of that. */
TEST(a_replica_that_drifted_is_seen_and_replaced) {
        struct three t;
        struct shard *s;
        unsigned server;

        three_begin(&t);
        server = follower_of(&t);
        s = shard_of(&t, leader_of(&t));
        ASSERT_EQ(shard_checkpoint(s), 0);
        step(&t, sim_world_now(t.world) + 5 * USEC_PER_SEC);
        for (unsigned i = 0; i < N_SERVERS; i++) {
                ASSERT_GT(shard_of(&t, i)->checkpoint_index, 0u);
                ASSERT_EQ(shard_of(&t, i)->checkpoint_index, s->checkpoint_index);
                ASSERT_FALSE(shard_differs(shard_of(&t, i)));
        }
        ASSERT_EQ(s->n_heard, N_SERVERS - 1);

        t.servers[server].may_find_damage = true;
        shard_of(&t, server)->checkpoint_hash ^= 1;
        step(&t, sim_world_now(t.world) + 20 * USEC_PER_SEC);
        ASSERT_NULL(t.verdict.checker);
        ASSERT_EQ(t.trace.counts[SIM_COUNT_DAMAGED_REPLICAS], 1u);
        ASSERT_EQ(t.trace.counts[SIM_COUNT_REPAIRS], 1u);
        ASSERT_EQ(shard_of(&t, server)->n_checkpoint_mismatches, 1u);
        for (unsigned i = 0; i < N_SERVERS; i++)
                ASSERT_FALSE(shard_differs(shard_of(&t, i)));
        three_end(&t);
}

/* Syncs fail from now on, once on each; and an election makes all of them write. */
static void fail_syncs(struct three *t, bool is_known) {
        for (unsigned i = 0; i < N_SERVERS; i++) {
                t->servers[i].has_disk_faults = is_known;
                sim_disk_fail(t->servers[i].disk, SIM_DISK_SYNC, "/shard-", 1, EIO);
        }
        sim_server_end(t->servers + leader_of(t), /* power_cut= */ false, USEC_PER_SEC);
        step(t, sim_world_now(t->world) + 20 * USEC_PER_SEC);
}

TEST(a_node_that_stops_for_no_reason_is_found) {
        struct three t;

        three_begin(&t);
        fail_syncs(&t, /* is_known= */ true);
        ASSERT_NULL(t.verdict.checker);
        ASSERT_GT(t.servers[0].n_starts + t.servers[1].n_starts + t.servers[2].n_starts, 4u);
        three_end(&t);

        three_begin(&t);
        fail_syncs(&t, /* is_known= */ false);
        ASSERT_STREQ(t.verdict.checker, "running");
        three_end(&t);
}

TEST(a_node_that_does_not_start_is_found) {
        struct three t;

        three_begin(&t);
        sim_server_end(t.servers + 2, /* power_cut= */ false, USEC_PER_SEC);
        for (unsigned copy = 0; copy < 2; copy++)
                ASSERT_OK(sim_disk_flip_bit(
                        t.servers[2].disk, SIM_SERVER_DATA_DIR "/node", copy * 4096 + 20, 0));
        step(&t, sim_world_now(t.world) + 3 * USEC_PER_SEC);
        ASSERT_STREQ(t.verdict.checker, "start");
        three_end(&t);
}

TEST(a_beginning_that_goes_back_is_found) {
        struct sim_retention *retention;
        const struct broker *b;
        struct state *state;
        struct three t;

        three_begin(&t);
        retention = t.servers[0].retention;
        b = t.servers[0].broker;
        state = shard_of(&t, 0)->state;
        state->log_start_index = 3;
        sim_retention_on_ready(retention, b, /* lost_end= */ false);
        state->log_start_index = 2;
        sim_retention_on_ready(retention, b, /* lost_end= */ true);
        ASSERT_NULL(t.verdict.checker);
        state->log_start_index = 1;
        sim_retention_on_ready(retention, b, /* lost_end= */ false);
        ASSERT_STREQ(t.verdict.checker, "retention");
        three_end(&t);
}

TEST(a_snapshot_that_is_not_there_is_found) {
        struct sim_snapshots *snapshots;
        unsigned number;
        struct three t;

        three_begin(&t);
        ASSERT_OK(sim_snapshots_new(&t.verdict, &snapshots));
        number = sim_snapshots_begin(snapshots);
        sim_snapshots_on_unknown(snapshots, number);
        sim_snapshots_judge(snapshots, t.servers[0].disk, SIM_SERVER_DATA_DIR);
        ASSERT_NULL(t.verdict.checker);
        sim_snapshots_on_present(snapshots, number);
        sim_snapshots_judge(snapshots, t.servers[0].disk, SIM_SERVER_DATA_DIR);
        ASSERT_STREQ(t.verdict.checker, "snapshot");
        sim_snapshots_free(snapshots);
        three_end(&t);
}
