/* SPDX-License-Identifier: Apache-2.0 */

/* The number of a shard's replicas is changed: which nodes have them then. */

#include <stdio.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

static struct sim_server *wait_leader(struct cluster_fixture *f, uint64_t shard) {
        while (!cluster_fixture_leader(f, shard)) {
                ASSERT_LT(sim_world_now(f->world), 600 * USEC_PER_SEC);
                cluster_fixture_run(f, USEC_PER_SEC);
        }
        return cluster_fixture_leader(f, shard);
}

/* To its leader. */
static void connect_to(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        f->address = (struct address){
                .host = wait_leader(f, shard)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
}

static enum drmq_error ask(struct cluster_fixture *f, uint16_t type, const void *message) {
        struct broker_reply *r;
        struct broker_client c;
        enum drmq_error error;

        connect_to(f, SHARD_METADATA, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        broker_reply_free(r);
        broker_client_end(&c);
        return error;
}

/* @call: 0: it has no number. */
static enum drmq_error
alter_as(struct cluster_fixture *f, uint64_t call, uint64_t shard, uint32_t n_replicas) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;

        m.shard = shard;
        m.replicas = n_replicas;
        m.call = call;
        return ask(f, FRAME_SHARD_CHANGE, &m);
}

static enum drmq_error alter(struct cluster_fixture *f, uint64_t shard, uint32_t n_replicas) {
        return alter_as(f, /* call= */ 0, shard, n_replicas);
}

/* Digits of the nodes that vote in shard 1, as a number. */
static unsigned voters(struct cluster_fixture *f) {
        const struct sim_server *leader = wait_leader(f, SHARD_FIRST);
        const struct raft_membership *m =
                raft_membership(broker_find_shard(leader->broker, SHARD_FIRST)->raft);
        unsigned n = 0;

        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD))
                        n = 10 * n + (unsigned) m->members[i].node_id;
        return n;
}

/* Whichever is away: with it in place of another one there would be no majority. */
TEST(a_shard_that_is_to_have_fewer_replicas_keeps_them_where_nodes_are_up, .timeout_sec = 60) {
        static const unsigned others[] = { 23, 13, 12 };

        for (unsigned away = 0; away < CLUSTER_FIXTURE_NODES; away++) {
                struct cluster_fixture f;

                cluster_fixture_init(&f, 1 + away);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_EQ(voters(&f), 123);
                sim_server_end(f.servers + away, /* power_cut= */ false, 60 * USEC_PER_SEC);
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                ASSERT_EQ(alter(&f, SHARD_FIRST, 2), DRMQ_ERROR_NONE);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_EQ(voters(&f), others[away]);

                /* It comes back, to nothing of that shard, and is asked again. */
                cluster_fixture_run(&f, 60 * USEC_PER_SEC);
                ASSERT_NULL(broker_find_shard(f.servers[away].broker, SHARD_FIRST));
                ASSERT_EQ(alter(&f, SHARD_FIRST, 3), DRMQ_ERROR_NONE);
                cluster_fixture_run(&f, 30 * USEC_PER_SEC);
                ASSERT_EQ(voters(&f), 123);
                ASSERT_NULL(f.verdict.checker);
                cluster_fixture_done(&f);
        }
}

TEST(a_shard_has_what_it_was_given_last_though_what_was_said_before_comes_again) {
        struct cluster_fixture f;

        cluster_fixture_init(&f, 9);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_EQ(alter_as(&f, 1, SHARD_FIRST, 2), DRMQ_ERROR_NONE);
        ASSERT_EQ(alter_as(&f, 2, SHARD_FIRST, 3), DRMQ_ERROR_NONE);
        ASSERT_EQ(alter_as(&f, 1, SHARD_FIRST, 2), DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_EQ(voters(&f), 123);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

TEST(a_shard_on_one_node_is_led_by_it, .timeout_sec = 60) {
        struct cluster_fixture f;
        const struct cluster_shard *s;

        cluster_fixture_init(&f, 5);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_EQ(alter(&f, SHARD_FIRST, 1), DRMQ_ERROR_NONE);
        ASSERT_EQ(alter(&f, SHARD_FIRST, 1), DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        s = cluster_shard(broker_cluster(f.servers[0].broker), SHARD_FIRST);
        ASSERT_EQ(s->n_nodes, 1);
        ASSERT_EQ(voters(&f), s->nodes[0]);
        ASSERT_EQ(wait_leader(&f, SHARD_FIRST)->number, s->nodes[0]);

        ASSERT_EQ(alter(&f, SHARD_FIRST, 4), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(alter(&f, SHARD_FIRST, 0), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(alter(&f, SHARD_METADATA, 1), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(voters(&f), s->nodes[0]);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* The one that has no replica of shard 1, where two have. */
static struct sim_server *without_replica(struct cluster_fixture *f) {
        ASSERT_EQ(alter(f, SHARD_FIRST, 2), DRMQ_ERROR_NONE);
        for (unsigned n = 0; n < 60; n++) {
                cluster_fixture_run(f, USEC_PER_SEC);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        if (!broker_find_shard(f->servers[i].broker, SHARD_FIRST))
                                return f->servers + i;
        }
        test_fail(__FILE__, __LINE__, "all nodes have it still");
}

/* It was here before, and others may count on what it had then. */
TEST(a_replica_that_comes_back_empty_votes_for_nobody, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *s;
        unsigned n_empty = 0;

        cluster_fixture_init(&f, 9);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        s = without_replica(&f);
        ASSERT_EQ(alter(&f, SHARD_FIRST, 3), DRMQ_ERROR_NONE);
        while (voters(&f) != 123) {
                const struct shard *made = broker_find_shard(s->broker, SHARD_FIRST);
                struct log_floor floor;

                ASSERT_LT(sim_world_now(f.world), 600 * USEC_PER_SEC);
                if (made && shard_log_last_index(made->log) == 0) {
                        shard_log_floor(made->log, &floor);
                        ASSERT_TRUE(floor.is_blind);
                        ASSERT_FALSE(floor.is_new);
                        n_empty++;
                }
                cluster_fixture_run(&f, 100);
        }
        ASSERT_GT(n_empty, 0);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

TEST(a_replica_that_has_just_been_made_is_not_alone, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *s;
        unsigned n_looks = 0;

        cluster_fixture_init(&f, 7);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        s = without_replica(&f);
        ASSERT_EQ(alter(&f, SHARD_FIRST, 3), DRMQ_ERROR_NONE);
        while (n_looks < 1000) {
                const struct shard *made = broker_find_shard(s->broker, SHARD_FIRST);

                ASSERT_LT(sim_world_now(f.world), 600 * USEC_PER_SEC);
                ASSERT_FALSE(made && shard_is_alone(made));
                n_looks += made != NULL;
                cluster_fixture_run(&f, 100);
        }
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* As the first node of a cluster, which was alone once, always is. */
TEST(who_is_started_without_the_names_of_others_makes_no_shard_that_they_have, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *s;
        uint64_t term;

        cluster_fixture_init(&f, 8);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        s = without_replica(&f);
        term = raft_term(
                broker_find_shard(wait_leader(&f, SHARD_FIRST)->broker, SHARD_FIRST)->raft);
        s->config.n_nodes = 0;
        sim_server_end(s, /* power_cut= */ false, USEC_PER_SEC);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_TRUE(s->is_ready);
        ASSERT_NULL(broker_find_shard(s->broker, SHARD_FIRST));
        ASSERT_EQ(
                raft_term(
                        broker_find_shard(wait_leader(&f, SHARD_FIRST)->broker, SHARD_FIRST)->raft),
                term);
        cluster_fixture_done(&f);
}

/* Return: the id of a partition on it. */
static uint64_t make_topic_on(struct cluster_fixture *f, uint64_t shard) {
        for (unsigned i = 0; i < 100; i++) {
                struct broker_client c;
                char name[16];
                uint64_t id;

                (void) snprintf(name, sizeof(name), "topic%u", i);
                connect_to(f, SHARD_METADATA, &c);
                id = broker_client_topic(&c, name, /* n_partitions= */ 1);
                broker_client_end(&c);
                if (broker_shard_number(wait_leader(f, SHARD_METADATA)->broker, id) == shard)
                        return id;
        }
        test_fail(__FILE__, __LINE__, "no topic is put on shard %u", (unsigned) shard);
}

/* It is a member by the shard's first entry, so its vote is needed, and it was never there to give another one. */
TEST(a_shard_outlives_a_disk_while_one_of_its_nodes_has_just_come, .timeout_sec = 60) {
        Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        const uint64_t number = SHARD_FIRST + 1;
        struct sim_server *late, *lost;
        const struct shard *made;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t id, last_index;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        late = f.servers + wait_leader(&f, SHARD_METADATA)->number % CLUSTER_FIXTURE_NODES;
        sim_server_end(late, /* power_cut= */ false, 3600 * USEC_PER_SEC);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        q.replicas = CLUSTER_FIXTURE_NODES;
        q.token = 1;
        ASSERT_EQ(ask(&f, FRAME_SHARD_ADD, &q), DRMQ_ERROR_NONE);
        (void) wait_leader(&f, number);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        id = make_topic_on(&f, number);
        connect_to(&f, number, &c);
        for (unsigned i = 0; i < 40; i++)
                (void) broker_client_produce(&c, id, /* n_records= */ 1, 500000);
        broker_client_end(&c);

        late->speed.bytes_per_usec = 1;
        late->restart_usec = sim_world_now(f.world);
        do {
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                made = broker_find_shard(late->broker, number);
        } while (!made || shard_log_last_index(made->log) == 0);
        lost = wait_leader(&f, number);
        last_index = shard_log_last_index(broker_find_shard(lost->broker, number)->log);
        ASSERT_LT(shard_log_last_index(made->log), last_index);
        sim_server_wipe(lost, 2 * USEC_PER_SEC);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_GE(shard_log_last_index(
                          broker_find_shard(wait_leader(&f, number)->broker, number)->log),
                  last_index);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

static void let_in(struct cluster_fixture *f) {
        static const struct broker_peer first = { .address = (char *) "node1:9092" };
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct sim_server *s = f->servers + f->n_servers;

        sim_server_init(s, f->n_servers + 1, f->world, &f->verdict, /* seed= */ f->n_servers);
        s->config.nodes = &first;
        s->config.n_nodes = 1;
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_ADD;
        m.node_id = s->number;
        m.address = s->address;
        ASSERT_EQ(ask(f, FRAME_NODE_CHANGE, &m), DRMQ_ERROR_NONE);
        sim_server_start(s);
        f->n_servers++;
}

/* Also where it has so many: what nobody asked for grows with the cluster. */
TEST(a_shard_keeps_the_number_of_replicas_that_was_asked_for, .timeout_sec = 60) {
        for (unsigned is_asked = 0; is_asked < 2; is_asked++) {
                struct cluster_fixture f;

                cluster_fixture_init_many(&f, 10, /* n_servers= */ 1);
                if (is_asked)
                        ASSERT_EQ(alter(&f, SHARD_FIRST, 1), DRMQ_ERROR_NONE);
                let_in(&f);
                let_in(&f);
                cluster_fixture_run(&f, 30 * USEC_PER_SEC);
                ASSERT_EQ(voters(&f), is_asked ? 1 : 123);
                ASSERT_NULL(f.verdict.checker);
                cluster_fixture_done(&f);
        }
}
