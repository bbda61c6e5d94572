/* SPDX-License-Identifier: Apache-2.0 */

/* Nodes that come back at another address than the cluster knows. */

#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

static bool is_known_at(struct cluster_fixture *f, const struct sim_server *s) {
        const struct sim_server *leader = cluster_fixture_leader(f, SHARD_METADATA);
        const struct cluster_node *n =
                leader ? cluster_node(&broker_metadata_state(leader->broker)->cluster, s->number)
                       : NULL;

        return n && streq(n->address, s->address);
}

static void begin(struct cluster_fixture *f) {
        cluster_fixture_init(f, 1);
        while (!cluster_fixture_leader(f, SHARD_METADATA) ||
               !cluster_fixture_leader(f, SHARD_FIRST))
                cluster_fixture_run(f, USEC_PER_MSEC);
        cluster_fixture_run(f, 5 * USEC_PER_SEC);
}

/* Of two nodes the one of the higher number dials; who is dialed at an address where it is no more has to say
 * where it is. */
TEST(a_node_that_is_at_another_address_is_found_again_whichever_it_is, .timeout_sec = 60) {
        struct cluster_fixture f;

        begin(&f);

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                struct sim_server *s = f.servers + i;

                sim_server_end(s, /* power_cut= */ false, USEC_PER_SEC);
                (void) snprintf(s->address, sizeof(s->address), "%s:%u", s->name, 7001 + i);
                cluster_fixture_run(&f, 40 * USEC_PER_SEC);
                ASSERT_TRUE(is_known_at(&f, s));
                ASSERT_NE(raft_leader(broker_metadata(s->broker)->raft), 0);
                ASSERT_NE(raft_leader(broker_find_shard(s->broker, SHARD_FIRST)->raft), 0);
                for (unsigned k = 0; k < CLUSTER_FIXTURE_NODES; k++)
                        ASSERT_TRUE(peers_is_up(s->broker->peers, k + 1));
        }
        cluster_fixture_done(&f);
}

TEST(a_cluster_that_moves_as_a_whole_goes_by_what_its_nodes_are_told, .timeout_sec = 60) {
        struct cluster_fixture f;

        begin(&f);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                struct sim_server *s = f.servers + i;

                sim_server_end(s, /* power_cut= */ false, USEC_PER_SEC);
                (void) snprintf(s->address, sizeof(s->address), "%s:%u", s->name, 7001 + i);
                for (unsigned k = 0; k < s->config.n_nodes; k++)
                        (void) snprintf(s->peer_addresses[k],
                                        sizeof(s->peer_addresses[k]),
                                        "node%u:%u",
                                        (unsigned) s->peers[k].node_id,
                                        7000 + (unsigned) s->peers[k].node_id);
        }
        cluster_fixture_run(&f, 60 * USEC_PER_SEC);
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_METADATA));
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                ASSERT_TRUE(is_known_at(&f, f.servers + i));
        cluster_fixture_done(&f);
}

/* Whenever it says so: who leads then may not be able to decide yet. */
TEST(one_that_moved_while_all_were_away_is_found_again, .timeout_sec = 60) {
        for (unsigned i = 0; i < 2 * CLUSTER_FIXTURE_NODES; i++) {
                struct sim_server *moved;
                struct cluster_fixture f;

                begin(&f);
                moved = f.servers + i % CLUSTER_FIXTURE_NODES;
                for (unsigned k = 0; k < CLUSTER_FIXTURE_NODES; k++)
                        sim_server_end(f.servers + k,
                                       /* power_cut= */ false,
                                       USEC_PER_SEC + i / CLUSTER_FIXTURE_NODES * k * USEC_PER_SEC);
                (void) snprintf(moved->address, sizeof(moved->address), "%s:%u", moved->name, 7001);
                cluster_fixture_run(&f, 30 * USEC_PER_SEC);
                ASSERT_TRUE(is_known_at(&f, moved));
                for (unsigned k = 0; k < CLUSTER_FIXTURE_NODES; k++)
                        for (unsigned l = 0; l < CLUSTER_FIXTURE_NODES; l++)
                                ASSERT_TRUE(k == l ||
                                            peers_is_up(f.servers[k].broker->peers, l + 1));
                cluster_fixture_done(&f);
        }
}

/* After a clean start nothing has changed yet, and perhaps nothing will for months. */
TEST(what_there_was_no_memory_to_link_is_linked_at_the_next_event) {
        struct cluster_fixture f;
        struct sim_server *s;
        struct broker *b;

        begin(&f);
        s = cluster_fixture_leader(&f, SHARD_METADATA);
        sim_server_stop(s);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        b = s->broker;
        ASSERT_EQ(broker_cluster(b)->n_changes, 0);

        b->n_cluster_changes = UINT64_MAX; /* as it began */
        for (unsigned n = 1; n <= 3; n++) {
                (void) mem_fail_at(n);
                cluster_settle(b);
                ASSERT_TRUE(mem_fail_at(0));
                ASSERT_NE(b->n_cluster_changes, broker_cluster(b)->n_changes);
        }
        cluster_settle(b);
        ASSERT_EQ(b->n_cluster_changes, broker_cluster(b)->n_changes);
        cluster_fixture_done(&f);
}

static void on_asked(struct peer_call *c, int error, const struct frame *answer) {
        (void) error;
        *(uint16_t *) c->userdata = answer ? answer->type : 0;
}

/* A copy of its directory was started elsewhere, and says that the node is there now. */
TEST(a_node_that_is_up_has_no_other_address_whoever_says_so) {
        Drmq__Proto__BirthMember m = DRMQ__PROTO__BIRTH_MEMBER__INIT;
        Drmq__Proto__JoinRequest q = DRMQ__PROTO__JOIN_REQUEST__INIT;
        uint16_t type = 0;
        struct peer_call call = { .on_done = on_asked, .userdata = &type };
        struct cluster_fixture f;
        struct sim_server *leader, *other;

        begin(&f);
        leader = cluster_fixture_leader(&f, SHARD_METADATA);
        other = f.servers + (leader == f.servers);
        m.node_id = other->number;
        m.incarnation = identity_incarnation(datadir_identity(other->broker->datadir));
        m.address = (char *) "elsewhere:7001";
        q.self = &m;
        ASSERT_OK(peers_call(other->broker->peers,
                             leader->number,
                             &call,
                             FRAME_JOIN,
                             &q,
                             /* table= */ NULL,
                             /* table_bytes= */ 0,
                             USEC_PER_SEC));
        cluster_fixture_run(&f, 500 * USEC_PER_MSEC);
        ASSERT_EQ(type, FRAME_ERROR);
        ASSERT_TRUE(is_known_at(&f, other));
        cluster_fixture_done(&f);
}
