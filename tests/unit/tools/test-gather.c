/* SPDX-License-Identifier: Apache-2.0 */

/* What drmqctl makes of the answers of several nodes. The nodes are made up here, behind the
 * functions of drmq.h that it asks them with. */

#include "drmqctl/gather.h"

#include "base/text/parse.h"
#include "cli/connect.h"
#include "drmqctl/members.h"
#include "tests/lib/test.h"

#define N_NODES 32u /* as many as a cluster may have */
#define N_SHARDS 40u

struct drmq_client {
        uint64_t node_id;
        uint64_t timeout_usec;
};

/* By node, from 1 on. */
static struct node {
        struct drmq_shard_view views[N_SHARDS];
        unsigned n_asked;
        uint64_t takes_usec;
} nodes[N_NODES + 1];
static size_t n_nodes, n_shards;

int connect_other(const char *brokers, drmq_client **ret) {
        static drmq_client clients[N_NODES + 1];
        uint64_t id;

        ASSERT_OK(parse_uint64(brokers, &id));
        clients[id].node_id = id;
        *ret = clients + id;
        return 0;
}

drmq_client *drmq_client_free(drmq_client *c) {
        (void) c;
        return NULL;
}

int drmq_client_set_timeout(drmq_client *c, uint64_t usec) {
        c->timeout_usec = usec;
        return 0;
}

int connect_error(const drmq_client *c, int r, const char *format, ...) {
        (void) c;
        (void) format;
        return r;
}

int drmq_nodes(drmq_client *c, const struct drmq_cluster_info **ret) {
        static struct drmq_cluster_node its[N_NODES];
        static char addresses[N_NODES][24];
        static struct drmq_cluster_info info;

        for (size_t i = 0; i < n_nodes; i++) {
                (void) snprintf(addresses[i], sizeof(addresses[i]), "%zu", i + 1);
                its[i] = (struct drmq_cluster_node){
                        .node_id = i + 1,
                        .address = addresses[i],
                        .state = "active",
                        .is_up = true,
                };
        }
        info = (struct drmq_cluster_info){
                .node_id = c->node_id,
                .n_nodes = n_nodes,
                .nodes = its,
        };
        *ret = &info;
        return 0;
}

int drmq_shards(drmq_client *c,
                const struct drmq_shard_view **ret,
                size_t *ret_n,
                uint64_t *ret_node_id) {
        nodes[c->node_id].n_asked++;
        if (nodes[c->node_id].takes_usec > c->timeout_usec)
                return -ETIMEDOUT;
        *ret = nodes[c->node_id].views;
        *ret_n = n_shards;
        if (ret_node_id)
                *ret_node_id = c->node_id;
        return 0;
}

/* Shards 0, 1, …, of which nobody has a replica yet. */
static void begin(size_t with_nodes, size_t with_shards) {
        n_nodes = with_nodes;
        n_shards = with_shards;
        for (size_t i = 1; i <= N_NODES; i++) {
                nodes[i].n_asked = 0;
                nodes[i].takes_usec = 0;
                for (size_t k = 0; k < N_SHARDS; k++)
                        nodes[i].views[k] = (struct drmq_shard_view){ .shard = k, .role = "" };
        }
}

static void
says(uint64_t node_id, uint64_t shard, const char *role, uint64_t leader, uint64_t term) {
        struct drmq_shard_view *v = nodes[node_id].views + shard;

        v->role = role;
        v->leader = leader;
        v->term = term;
}

static void wanted_on(uint64_t shard, const uint64_t *ids, size_t n) {
        for (size_t i = 1; i <= N_NODES; i++) {
                nodes[i].views[shard].nodes = ids;
                nodes[i].views[shard].n_nodes = n;
        }
}

/* Node 1 is asked. */
static struct gathering *gather(void) {
        struct gathering *g;
        drmq_client *c;

        ASSERT_OK(connect_other("1", &c));
        ASSERT_OK(gathering_new(c, /* only_shard= */ NULL, &g));
        return g;
}

TEST(a_replica_that_hears_no_leader_does_not_hide_it) {
        static const uint64_t ids[] = { 3, 2, 4 };
        struct gathering *g;

        begin(4, 2);
        says(1, 0, "leader", 1, 5);
        wanted_on(1, ids, ELEMENTSOF(ids));
        says(3, 1, "follower", 0, 7); /* it has just come back */
        says(2, 1, "leader", 2, 7);
        says(4, 1, "follower", 2, 7);
        g = gather();
        ASSERT_EQ(g->shards[1].leader_node_id, 2);
        ASSERT_EQ(g->shards[1].term, 7);
        ASSERT_TRUE(g->shards[1].leader == nodes[2].views + 1);
        gathering_free(g);

        /* nor where it has tried to be elected */
        says(3, 1, "candidate", 0, 9);
        g = gather();
        ASSERT_EQ(g->shards[1].leader_node_id, 2);
        ASSERT_EQ(g->shards[1].term, 7);
        gathering_free(g);

        /* where nobody leads, that is told, and the term */
        says(2, 1, "candidate", 0, 8);
        says(4, 1, "follower", 0, 8);
        g = gather();
        ASSERT_EQ(g->shards[1].leader_node_id, 0);
        ASSERT_EQ(g->shards[1].term, 9);
        ASSERT_NULL(g->shards[1].leader);
        gathering_free(g);
}

TEST(all_that_lead_are_asked_once_however_many_they_are) {
        struct gathering *g;

        begin(N_NODES, N_SHARDS);
        for (uint64_t k = 0; k < N_SHARDS; k++) {
                const uint64_t leader = 1 + k % N_NODES;

                says(1, k, "follower", leader, 3);
                says(leader, k, "leader", leader, 3);
        }
        g = gather();
        for (size_t k = 0; k < N_SHARDS; k++)
                ASSERT_TRUE(g->shards[k].leader == nodes[1 + k % N_NODES].views + k);
        for (size_t i = 1; i <= N_NODES; i++)
                ASSERT_EQ(nodes[i].n_asked, 1);
        gathering_free(g);
}

/* The others are not asked then: that is to be told soon. */
TEST(one_shard_without_a_leader_here_says_nothing_of_another_one) {
        static const uint64_t ids[] = { 2 };
        static const uint64_t unled = 1, led = 2;
        struct gathering *g;
        drmq_client *c;

        begin(2, 3);
        says(1, 0, "follower", 2, 5);
        says(1, unled, "follower", 0, 5);
        wanted_on(led, ids, ELEMENTSOF(ids));
        says(2, led, "leader", 2, 4);

        g = gather();
        ASSERT_TRUE(g->is_first_only);
        ASSERT_EQ(nodes[2].n_asked, 0);
        ASSERT_EQ(g->shards[unled].leader_node_id, 0);
        gathering_free(g);

        ASSERT_OK(connect_other("1", &c));
        ASSERT_OK(gathering_new(c, &led, &g));
        ASSERT_EQ(g->n_shards, 1);
        ASSERT_EQ(g->shards[0].leader_node_id, 2);
        ASSERT_EQ(g->shards[0].term, 4);
        gathering_free(g);
}

/* A dead name server takes a second until the next one is asked. */
TEST(a_leader_that_takes_its_time_is_no_trouble_of_the_cluster) {
        struct gathering *g;

        begin(2, 1);
        says(1, 0, "follower", 2, 5);
        says(2, 0, "leader", 2, 5);
        nodes[2].takes_usec = 1500 * USEC_PER_MSEC;
        g = gather();
        ASSERT_TRUE(g->shards[0].leader == nodes[2].views);
        gathering_free(g);
}

TEST(a_shard_whose_nodes_are_all_away_has_its_rows) {
        static struct drmq_member_info members[] = { { .node_id = 1, .state = "leader" } };
        static const uint64_t ids[] = { 2, 3 };
        struct gathering *g;
        struct output *o;

        begin(3, 2);
        says(1, 0, "leader", 1, 5);
        nodes[1].views[0].members = members;
        nodes[1].views[0].n_members = ELEMENTSOF(members);
        wanted_on(1, ids, ELEMENTSOF(ids));
        g = gather();
        o = members_rows(g);
        ASSERT_EQ(output_size(o), 3);
        output_free(o);
        gathering_free(g);
}

TEST(an_empty_replica_of_a_wiped_node_does_not_mean_no_quorum) {
        static const uint64_t ids[] = { 1, 2, 3 };
        struct gathering *g;

        begin(3, 2);
        says(1, 0, "follower", 2, 5);
        wanted_on(1, ids, ELEMENTSOF(ids));
        says(1, 1, "follower", 0, 0);
        says(3, 1, "leader", 3, 7);
        g = gather();
        ASSERT_FALSE(g->is_first_only);
        ASSERT_EQ(g->shards[1].leader_node_id, 3);
        gathering_free(g);
}
