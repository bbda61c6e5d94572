/* SPDX-License-Identifier: Apache-2.0 */

/* When drmqctl status and top call a cluster healthy, and how they list its problems. */

#include "drmqctl/members.h"

#include "tests/lib/test.h"

#define NODES_MAX 7u
#define CURRENT 100u /* the incarnation of every node */
#define OLD 99u

#define MEMBER(id, ...)                                                                            \
        { .node_id = (id), .state = "replicate", .match_index = 9, __VA_ARGS__ }
#define VOTER(id, ...)                                                                             \
        MEMBER(id, .incarnation = CURRENT, .is_voter = true, .is_active = true, __VA_ARGS__)
#define LEARNER(id) MEMBER(id, .incarnation = CURRENT, .is_learner = true, .is_active = true)
/* The leader takes it for active until an election timeout has passed. */
#define WIPED(id) MEMBER(id, .incarnation = OLD, .is_voter = true, .is_active = true)

struct example {
        uint64_t shard;
        size_t n_nodes;
        uint32_t n_replicas;
        const char *last_state; /* of the last node; default "active" */
        bool is_uncommitted;
        struct drmq_member_info members[NODES_MAX];
        const char *problems;
        bool is_settling;
};

static const struct example examples[] = {
        { 1, 3, 3, .members = { VOTER(1), VOTER(2), VOTER(3) }, "" },
        /* Lag under load */
        { 1,
          2,
          2,
          .members = { VOTER(1), VOTER(2, .lag_usec = 4900000, .lag_entries = 1000000) },
          "" },
        /* A wiped node: not added yet, a learner, in the joint membership, and before the commit */
        { 1, 3, 3, .members = { VOTER(1), VOTER(2), WIPED(3) }, "shard 1 has 2 of 3 voters" },
        { 1,
          3,
          3,
          .members = { VOTER(1), VOTER(2), WIPED(3), LEARNER(3) },
          "node 3 is catching up on shard 1, shard 1 has 2 of 3 voters" },
        { 0,
          3,
          0,
          .members = { VOTER(1), VOTER(2), WIPED(3), LEARNER(3) },
          "node 3 is catching up on shard 0, shard 0 has 2 of 3 voters" },
        { 1,
          2,
          2,
          .members = { VOTER(1, .is_old_voter = true), VOTER(2) },
          "shard 1 is changing its members",
          true },
        { 1,
          2,
          2,
          .is_uncommitted = true,
          .members = { VOTER(1), VOTER(2) },
          "shard 1 is changing its members",
          true },
        /* A voter that the new leader has not heard from */
        { 1,
          2,
          2,
          .members = { VOTER(1),
                       { .node_id = 2,
                         .incarnation = CURRENT,
                         .is_voter = true,
                         .is_active = true,
                         .state = "probe" } },
          "node 2 is catching up on shard 1",
          true },
        /* A joining node, and the permanent learners of shard 0 */
        { 0,
          4,
          0,
          .members = { VOTER(1), VOTER(2), VOTER(3), LEARNER(4) },
          "node 4 is catching up on shard 0, shard 0 has 3 of 4 voters" },
        { 0,
          6,
          0,
          .members = { VOTER(1), VOTER(2), VOTER(3), VOTER(4), VOTER(5), LEARNER(6) },
          "" },
        /* Fewer replicas than nodes, and fewer nodes than replicas */
        { 1, 3, 1, .members = { VOTER(2) }, "" },
        { 1, 3, 3, "removed", .members = { VOTER(1), VOTER(2) }, "" },
        { 0, 3, 0, "removed", .members = { VOTER(1), VOTER(2) }, "" },
        { 0, 3, 0, "draining", .members = { VOTER(1), VOTER(2), VOTER(3) }, "node 3 is draining" },
};

static void check(const struct example *e) {
        struct gathered_node nodes[NODES_MAX];
        struct drmq_shard_view view = {
                .shard = e->shard,
                .role = "leader",
                .n_replicas = e->n_replicas,
                .is_changing = e->is_uncommitted,
                .members = e->members,
        };
        struct gathered_shard shard = { .view = &view, .leader = &view, .leader_node_id = 1 };
        const struct gathering g = {
                .nodes = nodes,
                .n_nodes = e->n_nodes,
                .shards = &shard,
                .n_shards = 1,
        };
        enum cluster_health health;
        char problems[256];

        for (size_t i = 0; i < e->n_nodes; i++)
                nodes[i] = (struct gathered_node){
                        .node_id = i + 1,
                        .incarnation = CURRENT,
                        .state = (char *) (i + 1 == e->n_nodes && e->last_state ? e->last_state
                                                                                : "active"),
                        .is_up = true,
                };
        while (e->members[view.n_members].node_id > 0)
                view.n_members++;

        health = members_judge(&g, /* but= */ 0, problems, sizeof(problems));
        ASSERT_STREQ(problems, e->problems);
        ASSERT_EQ(health, e->problems[0] ? CLUSTER_DEGRADED : CLUSTER_HEALTHY);
        ASSERT_EQ(members_are_settling(&g), e->is_settling);
}

TEST(healthy_means_that_all_voters_have_caught_up) {
        for (size_t i = 0; i < ELEMENTSOF(examples); i++)
                check(examples + i);
}

TEST(problems_that_do_not_fit_are_counted) {
        struct findings f;
        char text[64];

        findings_init(&f, text, sizeof(text));
        for (unsigned i = 1; i <= 9; i++)
                findings_add(&f, CLUSTER_DEGRADED, "node %u is down", i);
        findings_add(&f, CLUSTER_NO_QUORUM, "x");
        ASSERT_STREQ(text, "node 1 is down, node 2 is down, and 8 more");
        ASSERT_EQ(f.health, CLUSTER_NO_QUORUM);

        findings_init(&f, text, sizeof(text));
        findings_add(&f, CLUSTER_DEGRADED, "%100s", "a long one");
        ASSERT_STREQ(text, "problems: 1");
}
