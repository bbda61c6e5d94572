/* SPDX-License-Identifier: Apache-2.0 */

/* From what the cluster is to look like to the next step: members, placements, partitions. */

#include "drmqd/core/cluster/plan.h"
#include "log/datadir.h"

#include "base/alloc.h"
#include "base/random.h"
#include "tests/lib/test.h"

/* ---- Tables ---- */

struct tables {
        struct state *state;
        uint64_t index;
};

static void apply(struct tables *t, struct byte_writer *w) {
        ASSERT_OK(state_apply(t->state,
                              &(struct entry){
                                      .index = ++t->index,
                                      .term = 1,
                                      .kind = ENTRY_ADMIN,
                                      .body = w->data,
                                      .body_bytes = (uint32_t) w->size,
                              }));
        byte_writer_done(w);
}

static void tables_init(struct tables *t) {
        *t = (struct tables){};
        ASSERT_OK(state_new(&t->state));
}

static void tables_done(struct tables *t) {
        t->state = state_free(t->state);
}

static const struct cluster *cluster_of(const struct tables *t) {
        return &t->state->cluster;
}

/* Node N has incarnation 100 N + @life; life 0: it is expected. */
static void set_node(struct tables *t, uint64_t id, unsigned life, enum node_state state) {
        struct byte_writer w = {};

        if (state == NODE_REMOVED)
                cluster_write_node_remove(&w, id);
        else
                cluster_write_node(&w, id, life > 0 ? id * 100 + life : 0, "a:1", state);
        apply(t, &w);
}

static void set_shard(struct tables *t, const struct cluster_shard *s) {
        struct byte_writer w = {};

        cluster_write_shard(&w, s);
        apply(t, &w);
}

/* "1 2 3": voters of their first lives; "3'": of the second; "(4)": learns. */
static struct raft_membership members(const char *text) {
        struct raft_membership m = {};

        for (const char *p = text; *p;) {
                struct raft_member *member = m.members + m.n;
                bool learns = *p == '(';

                p += learns;
                *member = (struct raft_member){ .node_id = (uint64_t) (*p++ - '0') };
                member->incarnation = member->node_id * 100 + (*p == '\'' ? 2 : 1);
                p += *p == '\'';
                member->flags = learns ? RAFT_LEARNER : RAFT_VOTER;
                p += learns;
                p += *p == ' ';
                m.n++;
        }
        ASSERT_OK(membership_check(&m));
        return m;
}

#define ASSERT_MEMBERS(m, text)                                                                    \
        do {                                                                                       \
                struct raft_membership _want = members(text);                                      \
                ASSERT_TRUE(membership_is_same(&(m), &_want));                                     \
        } while (0)

/* @away: digits of nodes that are not heard; @behind: of those that lack much. */
static enum plan_outcome step(const struct tables *t,
                              const struct cluster_shard *shard,
                              const char *current,
                              const char *away,
                              const char *behind,
                              struct raft_membership *ret) {
        struct raft_membership m = members(current);
        struct plan_status status[RAFT_MEMBERS_MAX];
        struct plan_wanted wanted;

        for (unsigned i = 0; i < m.n; i++) {
                char digit = (char) ('0' + m.members[i].node_id);

                status[i].is_active = !strchr(away, digit);
                status[i].is_caught_up = !strchr(behind, digit);
        }
        if (shard)
                plan_shard(cluster_of(t), shard, &m, &wanted);
        else
                plan_metadata(cluster_of(t), &m, &wanted);
        *ret = (struct raft_membership){};
        return plan_members(&m, status, &wanted, ret);
}

static const struct cluster_shard on_123 = {
        .number = 1, .n_replicas = 3, .n_nodes = 3, .nodes = { 1, 2, 3 }
};

static void tables_of(struct tables *t, unsigned n) {
        tables_init(t);
        for (unsigned i = 1; i <= n; i++)
                set_node(t, i, 1, NODE_ACTIVE);
}

/* ---- Members ---- */

TEST(who_is_new_learns_first_and_votes_when_it_has_caught_up) {
        struct raft_membership next;
        struct tables t;

        tables_of(&t, 3);
        ASSERT_EQ(step(&t, &on_123, "1", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 (2) (3)");
        ASSERT_EQ(step(&t, &on_123, "1 (2) (3)", "", "23", &next), PLAN_WAITS);
        ASSERT_EQ(step(&t, &on_123, "1 (2) (3)", "", "3", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 (3)");
        ASSERT_EQ(step(&t, &on_123, "1 (2) (3)", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 3");
        ASSERT_EQ(step(&t, &on_123, "1 2 3", "", "", &next), PLAN_SETTLED);
        tables_done(&t);
}

/* An emptied disk: the new life takes the place of the old one in one step. */
TEST(a_new_incarnation_replaces_the_old_one_in_the_same_step) {
        struct raft_membership next;
        struct tables t;

        tables_of(&t, 3);
        set_node(&t, 3, 2, NODE_ACTIVE);
        ASSERT_EQ(step(&t, &on_123, "1 2 3", "3", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 3 (3')");
        ASSERT_EQ(step(&t, &on_123, "1 2 3 (3')", "3", "3", &next), PLAN_WAITS);
        ASSERT_EQ(step(&t, &on_123, "1 2 3 (3')", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 3'");
        tables_done(&t);
}

/* It was heard a moment ago, and never will be again: nobody counts on it. */
TEST(who_has_lost_its_disk_is_not_kept_in_place_of_one_that_goes) {
        const struct cluster_shard on_13 = { .n_replicas = 3, .n_nodes = 2, .nodes = { 1, 3 } };
        struct raft_membership next;
        struct tables t;

        tables_of(&t, 3);
        set_node(&t, 1, 2, NODE_ACTIVE);
        ASSERT_EQ(step(&t, &on_13, "1 (1') 2 3", "", "1", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "(1') 2 3");
        ASSERT_EQ(step(&t, &on_13, "(1') 2 3", "", "1", &next), PLAN_WAITS);
        ASSERT_EQ(step(&t, &on_13, "(1') 2 3", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1' 3");

        /* With it there would be a majority, of whom one is not there. */
        set_node(&t, 1, 3, NODE_ACTIVE);
        ASSERT_EQ(step(&t, &on_13, "1' 2 3", "2", "", &next), PLAN_WAITS);
        tables_done(&t);
}

TEST(who_is_expected_and_has_not_come_changes_nothing) {
        struct raft_membership next;
        struct tables t;

        tables_of(&t, 3);
        set_node(&t, 3, 0, NODE_ACTIVE); /* to be replaced */
        ASSERT_EQ(step(&t, &on_123, "1 2 3", "3", "", &next), PLAN_SETTLED);
        set_node(&t, 4, 0, NODE_ACTIVE); /* to be added */
        ASSERT_EQ(step(&t, NULL, "1 2 3", "", "", &next), PLAN_SETTLED);
        tables_done(&t);
}

TEST(who_goes_stays_until_another_has_taken_its_place) {
        const struct cluster_shard on_124 = { .n_replicas = 3, .n_nodes = 3, .nodes = { 1, 2, 4 } };
        struct raft_membership next;
        struct tables t;

        tables_of(&t, 4);
        ASSERT_EQ(step(&t, &on_124, "1 2 3", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 3 (4)");
        ASSERT_EQ(step(&t, &on_124, "1 2 3 (4)", "4", "4", &next), PLAN_WAITS);
        ASSERT_EQ(step(&t, &on_124, "1 2 3 (4)", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 4");

        /* Two go, one comes: who is heard is kept. */
        ASSERT_EQ(step(&t, &on_124, "1 3 5", "3", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 (2) 3 (4) 5");
        ASSERT_EQ(step(&t, &on_124, "1 (2) 3 (4) 5", "3", "4", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 (4) 5");
        tables_done(&t);
}

TEST(voters_change_only_to_such_of_whom_a_majority_is_heard) {
        const struct cluster_shard on_12 = { .n_replicas = 2, .n_nodes = 2, .nodes = { 1, 2 } };
        struct raft_membership next;
        struct tables t;

        tables_of(&t, 3);
        ASSERT_EQ(step(&t, &on_12, "1 2 3", "2", "", &next), PLAN_WAITS);
        ASSERT_EQ(step(&t, &on_12, "1 2 3", "3", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2");
        tables_done(&t);
}

/* One that votes may have lost all, or never had it: it elects nobody until it has caught up. */
TEST(voters_change_only_to_such_of_whom_a_majority_has_caught_up) {
        const struct cluster_shard s = {
                .number = 1, .n_replicas = 2, .n_nodes = 2, .nodes = { 2, 3 }
        };
        struct raft_membership next;
        struct tables t;

        tables_init(&t);
        for (uint64_t i = 1; i <= 4; i++)
                set_node(&t, i, 1, NODE_ACTIVE);
        ASSERT_EQ(step(&t, &s, "1 2 3", "", "3", &next), PLAN_WAITS);
        ASSERT_EQ(step(&t, &s, "1 2 3", "", "1", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "2 3");
        tables_done(&t);
}

TEST(the_metadata_shard_has_five_voters_and_all_others_learn) {
        struct raft_membership next;
        struct tables t;

        tables_of(&t, 7);
        ASSERT_EQ(step(&t, NULL, "1", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 (2) (3) (4) (5) (6) (7)");
        ASSERT_EQ(step(&t, NULL, "1 (2) (3) (4) (5) (6) (7)", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 2 3 4 5 (6) (7)");

        /* Those that vote are preferred to those of lower id. */
        ASSERT_EQ(step(&t, NULL, "(1) (2) 3 4 5 6 7", "", "", &next), PLAN_SETTLED);

        /* One goes: the next of the others takes its place. It learns on, for it may lead another
         * shard, which it is to hand over; until it is removed. */
        set_node(&t, 4, 1, NODE_LEAVING);
        ASSERT_EQ(step(&t, NULL, "(1) (2) 3 4 5 6 7", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 (2) 3 (4) 5 6 7");
        ASSERT_EQ(step(&t, NULL, "1 (2) 3 (4) 5 6 7", "", "", &next), PLAN_SETTLED);
        set_node(&t, 4, 1, NODE_REMOVED);
        ASSERT_EQ(step(&t, NULL, "1 (2) 3 (4) 5 6 7", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 (2) 3 5 6 7");

        /* One is to be replaced: until the other one is there it learns on. */
        set_node(&t, 1, 0, NODE_ACTIVE);
        ASSERT_EQ(step(&t, NULL, "(1) 2 3 5 6 7", "", "", &next), PLAN_SETTLED);
        set_node(&t, 1, 1, NODE_ACTIVE);

        /* One drains: where others can vote it only learns, else it votes on. */
        set_node(&t, 4, 1, NODE_DRAINING);
        ASSERT_EQ(step(&t, NULL, "(1) (2) 3 4 5 6 7", "", "", &next), PLAN_CHANGE);
        ASSERT_MEMBERS(next, "1 (2) 3 (4) 5 6 7");
        tables_done(&t);
        tables_of(&t, 3);
        set_node(&t, 2, 1, NODE_DRAINING);
        ASSERT_EQ(step(&t, NULL, "1 2 3", "", "", &next), PLAN_SETTLED);
        tables_done(&t);
}

/* Whether @m is that life of its node which the table has. */
static bool is_alive(const struct tables *t, const struct raft_member *m) {
        return m->incarnation == cluster_node(cluster_of(t), m->node_id)->incarnation;
}

/* Whatever is wanted, from whatever a majority of is there, with whoever is heard: every step can go
 * on, none has a voter that did not learn, and when all are there it ends, soon. */
TEST(every_way_from_any_members_to_any_others_ends_and_loses_no_majority) {
        struct random random;
        unsigned n_changes = 0;

        random_init(&random, 7);
        for (unsigned run = 0; run < 5000; run++) {
                struct raft_membership m = {}, next;
                struct cluster_shard shard = { .number = 1 };
                struct plan_wanted wanted;
                bool is_there[RAFT_MEMBERS_MAX] = {};
                struct tables t;
                unsigned steps = 0;

                tables_of(&t, 6);
                for (uint64_t id = 1; id <= 6; id++) {
                        const bool has_vote = m.n == 0 || random_chance(&random, 2, 3);

                        if (random_chance(&random, 1, 2))
                                m.members[m.n++] = (struct raft_member){
                                        .node_id = id,
                                        .incarnation = id * 100 + 1,
                                        .flags = has_vote ? RAFT_VOTER : RAFT_LEARNER,
                                };
                        if (random_chance(&random, 1, 3))
                                set_node(&t, id, 2, NODE_ACTIVE);
                        if (random_chance(&random, 1, 2) || (id == 6 && shard.n_nodes == 0))
                                shard.nodes[shard.n_nodes++] = id;
                }
                for (unsigned i = 0; i < m.n; i++)
                        is_there[i] = is_alive(&t, m.members + i);
                if (m.n == 0 || !membership_has_quorum(&m, is_there)) {
                        tables_done(&t);
                        continue;
                }
                shard.n_replicas = shard.n_nodes;

                for (;; steps++) {
                        struct plan_status status[RAFT_MEMBERS_MAX];
                        bool has[RAFT_MEMBERS_MAX] = {};
                        enum plan_outcome outcome;
                        bool all = steps > 20;

                        for (unsigned i = 0; i < m.n; i++) {
                                /* Of a life that is over the last word may have come just now. */
                                status[i].is_active = is_alive(&t, m.members + i)
                                                              ? all || random_chance(&random, 4, 5)
                                                              : random_chance(&random, 1, 5);
                                status[i].is_caught_up = all || random_chance(&random, 1, 2);
                        }
                        plan_shard(cluster_of(&t), &shard, &m, &wanted);
                        outcome = plan_members(&m, status, &wanted, &next);
                        if (outcome == PLAN_SETTLED)
                                break;
                        ASSERT_LT(steps, 40);
                        if (outcome == PLAN_WAITS)
                                continue;

                        n_changes++;
                        ASSERT_OK(membership_check(&next));
                        for (unsigned i = 0; i < next.n; i++) {
                                bool was_there = false;

                                for (unsigned k = 0; k < m.n; k++)
                                        if (m.members[k].node_id == next.members[i].node_id &&
                                            m.members[k].incarnation ==
                                                    next.members[i].incarnation) {
                                                was_there = true;
                                                has[i] = status[k].is_active &&
                                                         is_alive(&t, m.members + k);
                                        }
                                ASSERT_TRUE(was_there || next.members[i].flags == RAFT_LEARNER);
                        }
                        ASSERT_TRUE(membership_has_quorum(&next, has));
                        m = next;
                }
                ASSERT_EQ(m.n, shard.n_nodes);
                for (unsigned i = 0; i < m.n; i++) {
                        ASSERT_EQ(m.members[i].flags, RAFT_VOTER);
                        ASSERT_TRUE(cluster_shard_has(&shard, m.members[i].node_id));
                        ASSERT_EQ(m.members[i].incarnation,
                                  cluster_node(cluster_of(&t), m.members[i].node_id)->incarnation);
                }
                tables_done(&t);
        }
        ASSERT_GT(n_changes, 3000);
}

/* ---- Placement ---- */

#define ASSERT_NODES(s, ...)                                                                       \
        do {                                                                                       \
                const uint64_t _ids[] = { __VA_ARGS__ };                                           \
                ASSERT_EQ((s).n_nodes, ELEMENTSOF(_ids));                                          \
                for (unsigned _i = 0; _i < ELEMENTSOF(_ids); _i++)                                 \
                        ASSERT_EQ((s).nodes[_i], _ids[_i]);                                        \
        } while (0)

TEST(replicas_leave_nodes_that_go_for_those_that_have_the_fewest) {
        struct cluster_shard next;
        struct tables t;

        tables_of(&t, 5);
        set_shard(&t, &on_123);
        set_shard(&t,
                  &(struct cluster_shard){
                          .number = 2, .n_replicas = 1, .n_nodes = 1, .nodes = { 4 } });
        ASSERT_FALSE(plan_placement(cluster_of(&t), &on_123, NULL, 0, /* time_ms= */ 9, &next));

        set_node(&t, 2, 1, NODE_LEAVING);
        ASSERT_TRUE(plan_placement(cluster_of(&t), &on_123, NULL, 0, /* time_ms= */ 9, &next));
        ASSERT_NODES(next, 1, 5, 3);
        set_node(&t, 2, 1, NODE_DRAINING);
        ASSERT_TRUE(plan_placement(cluster_of(&t), &on_123, NULL, 0, /* time_ms= */ 9, &next));
        ASSERT_NODES(next, 1, 5, 3);

        /* Where nobody can take it, it stays while it only drains, and goes when it leaves. */
        set_node(&t, 4, 0, NODE_ACTIVE);
        set_node(&t, 5, 1, NODE_REMOVED);
        ASSERT_FALSE(plan_placement(cluster_of(&t), &on_123, NULL, 0, /* time_ms= */ 9, &next));
        set_node(&t, 2, 1, NODE_LEAVING);
        ASSERT_TRUE(plan_placement(cluster_of(&t), &on_123, NULL, 0, /* time_ms= */ 9, &next));
        ASSERT_NODES(next, 1, 3);
        ASSERT_EQ(next.n_replicas, 3);

        /* And another comes when there is one. */
        set_node(&t, 4, 1, NODE_ACTIVE);
        set_shard(&t, &next);
        ASSERT_TRUE(plan_placement(cluster_of(&t),
                                   cluster_shard(cluster_of(&t), 1),
                                   NULL,
                                   0,
                                   /* time_ms= */ 9,
                                   &next));
        ASSERT_NODES(next, 1, 3, 4);
        tables_done(&t);
}

/* Else who leaves would stay until they come, and be in the way of all others that are to leave. */
TEST(replicas_go_to_nodes_that_are_up_as_long_as_there_are_some) {
        static const uint64_t up[] = { 1, 2, 5 };
        struct cluster_shard next;
        struct tables t;

        tables_of(&t, 5);
        set_shard(&t, &on_123);
        set_shard(&t,
                  &(struct cluster_shard){
                          .number = 2, .n_replicas = 1, .n_nodes = 1, .nodes = { 5 } });
        set_node(&t, 3, 1, NODE_LEAVING);
        ASSERT_TRUE(plan_placement(cluster_of(&t), &on_123, up, 3, /* time_ms= */ 9, &next));
        ASSERT_NODES(next, 1, 2, 5);
        ASSERT_TRUE(plan_placement(cluster_of(&t), &on_123, up, 2, /* time_ms= */ 9, &next));
        ASSERT_NODES(next, 1, 2, 4);
        tables_done(&t);
}

/* One that began alone, or was recovered, holds its messages more than once as soon as it can. */
TEST(what_was_born_alone_grows_with_the_cluster) {
        struct cluster_shard s = { .number = 1, .n_replicas = 1, .n_nodes = 1, .nodes = { 1 } };
        struct cluster_shard next;
        struct tables t;

        tables_of(&t, 1);
        ASSERT_FALSE(plan_placement(cluster_of(&t), &s, NULL, 0, /* time_ms= */ 9, &next));
        set_node(&t, 2, 0, NODE_ACTIVE); /* expected, and not there yet */
        ASSERT_FALSE(plan_placement(cluster_of(&t), &s, NULL, 0, /* time_ms= */ 9, &next));
        for (unsigned id = 2; id <= 4; id++) {
                set_node(&t, id, 1, NODE_ACTIVE);
                ASSERT_EQ(plan_placement(cluster_of(&t), &s, NULL, 0, /* time_ms= */ 9, &next),
                          id <= 3);
                s = next;
        }
        ASSERT_NODES(s, 1, 2, 3);
        ASSERT_EQ(s.n_replicas, 3);

        /* Who asked for a number has it. */
        s = (struct cluster_shard){
                .number = 2, .n_replicas = 1, .n_nodes = 1, .nodes = { 1 }, .token = 5
        };
        ASSERT_FALSE(plan_placement(cluster_of(&t), &s, NULL, 0, /* time_ms= */ 9, &next));
        tables_done(&t);
}

TEST(the_last_replica_never_goes) {
        const struct cluster_shard on_1 = {
                .number = 1, .n_replicas = 1, .n_nodes = 1, .nodes = { 1 }
        };
        struct cluster_shard next;
        struct tables t;

        tables_of(&t, 1);
        set_node(&t, 1, 1, NODE_LEAVING);
        ASSERT_FALSE(plan_placement(cluster_of(&t), &on_1, NULL, 0, /* time_ms= */ 9, &next));
        tables_done(&t);
}

static const bool all_up[SHARD_REPLICAS_MAX] = { true, true, true, true, true, true, true };

TEST(who_is_away_or_drains_or_has_most_goes_first_where_there_are_to_be_fewer) {
        struct cluster_shard s = on_123;
        struct tables t;

        tables_of(&t, 4);
        set_shard(&t, &on_123);
        s.n_replicas = 2;
        plan_shrink(cluster_of(&t), &s, all_up);
        ASSERT_NODES(s, 1, 2); /* who is to lead stays */

        s = on_123;
        s.n_replicas = 2;
        plan_shrink(cluster_of(&t), &s, (const bool[]){ false, true, true });
        ASSERT_NODES(s, 2, 3);

        set_node(&t, 2, 1, NODE_DRAINING);
        s = on_123;
        s.n_replicas = 2;
        plan_shrink(cluster_of(&t), &s, all_up);
        ASSERT_NODES(s, 1, 3);
        s = on_123;
        s.n_replicas = 1;
        plan_shrink(cluster_of(&t), &s, (const bool[]){ false, true, false });
        ASSERT_NODES(s, 2); /* one that is there is better than none */

        /* As many as there are is as many as there were. */
        s = on_123;
        plan_shrink(cluster_of(&t), &s, (const bool[]){ false, false, false });
        ASSERT_NODES(s, 1, 2, 3);
        tables_done(&t);
}

TEST(shards_that_shrink_one_by_one_are_still_spread) {
        unsigned n_leads[4] = {}, n_replicas[4] = {};
        struct tables t;

        tables_of(&t, 3);
        for (uint64_t i = 1; i <= 3; i++)
                set_shard(&t,
                          &(struct cluster_shard){ .number = i,
                                                   .n_replicas = 3,
                                                   .n_nodes = 3,
                                                   .nodes = { i, i % 3 + 1, (i + 1) % 3 + 1 } });
        for (uint64_t i = 1; i <= 3; i++) {
                struct cluster_shard s = *cluster_shard(cluster_of(&t), i);

                s.n_replicas = 2;
                plan_shrink(cluster_of(&t), &s, all_up);
                set_shard(&t, &s);
                ASSERT_EQ(s.n_nodes, 2);
                n_leads[s.nodes[0]]++;
                for (unsigned k = 0; k < s.n_nodes; k++)
                        n_replicas[s.nodes[k]]++;
        }
        for (unsigned id = 1; id <= 3; id++) {
                ASSERT_EQ(n_leads[id], 1);
                ASSERT_EQ(n_replicas[id], 2);
        }
        tables_done(&t);
}

TEST(new_shards_are_spread_and_so_are_who_leads_them) {
        static const uint64_t up[] = { 1, 2, 3 };
        unsigned n_leads[4] = {}, n_replicas[4] = {};
        struct cluster_shard s;
        struct tables t;

        tables_of(&t, 3);
        for (unsigned i = 0; i < 6; i++) {
                ASSERT_OK(plan_new_shard(cluster_of(&t), 2, up, 3, /* time_ms= */ 7, &s));
                ASSERT_EQ(s.number, i + 1);
                ASSERT_EQ(s.n_founders, 2);
                ASSERT_EQ(s.founded_ms, 7);
                n_leads[s.nodes[0]]++;
                for (unsigned k = 0; k < s.n_nodes; k++)
                        n_replicas[s.nodes[k]]++;
                set_shard(&t, &s);
        }
        for (unsigned id = 1; id <= 3; id++) {
                ASSERT_EQ(n_leads[id], 2);
                ASSERT_EQ(n_replicas[id], 4);
        }
        /* Who is away has the fewest, and gets none. */
        ASSERT_OK(plan_new_shard(cluster_of(&t), 2, up + 1, 2, /* time_ms= */ 7, &s));
        ASSERT_FALSE(cluster_shard_has(&s, 1));
        ASSERT_OK(plan_new_shard(cluster_of(&t), 3, up + 1, 2, /* time_ms= */ 7, &s));
        ASSERT_EQ(s.n_nodes, 3);
        ASSERT_ERROR(plan_new_shard(cluster_of(&t), 4, up, 3, /* time_ms= */ 7, &s), ERANGE);
        tables_done(&t);
}

TEST(a_node_that_has_as_many_shards_as_it_can_gets_no_other) {
        static const uint64_t up[] = { 1, 2, 3 };
        struct cluster_shard s = { .n_replicas = 1, .n_nodes = 1, .nodes = { 1 } };
        struct tables t;

        tables_of(&t, 1);
        for (s.number = 1; s.number < DATADIR_SHARDS_MAX; s.number++)
                set_shard(&t, &s);
        ASSERT_ERROR(plan_new_shard(cluster_of(&t), 1, up, 3, /* time_ms= */ 7, &s), ERANGE);
        tables_done(&t);
}

static struct cluster_shard found_on_12(const struct tables *t) {
        struct cluster_shard s = { .number = 1, .n_replicas = 2, .n_nodes = 2, .nodes = { 2, 1 } };

        cluster_shard_found(&s, cluster_of(t), /* time_ms= */ 7);
        return s;
}

/* Who begins it is decided once, whoever is to have it meanwhile. */
TEST(a_shard_is_founded_by_all_that_are_to_have_it) {
        struct cluster_shard unmade, next;
        struct tables t;

        tables_of(&t, 3);
        unmade = found_on_12(&t);
        ASSERT_EQ(unmade.n_founders, 2);
        ASSERT_EQ(unmade.founders[0].node_id, 1);
        ASSERT_EQ(unmade.founders[0].incarnation, 101);
        ASSERT_EQ(unmade.founders[1].node_id, 2);
        ASSERT_EQ(unmade.founders[1].incarnation, 201);
        ASSERT_EQ(unmade.founded_ms, 7);
        ASSERT_FALSE(cluster_shard_is_made(&unmade));

        set_node(&t, 1, 1, NODE_LEAVING);
        ASSERT_TRUE(plan_placement(cluster_of(&t), &unmade, NULL, 0, /* time_ms= */ 9, &next));
        ASSERT_NODES(next, 2, 3);
        ASSERT_EQ(next.n_founders, 2);
        ASSERT_EQ(next.founders[0].incarnation, 101);
        ASSERT_EQ(next.founded_ms, 7);
        tables_done(&t);
}

/* One that is left may have begun it, and may be led by it. */
TEST(a_shard_is_founded_anew_only_where_no_founder_is_left) {
        struct cluster_shard unmade, next;
        struct tables t;

        tables_of(&t, 3);
        unmade = found_on_12(&t);
        ASSERT_FALSE(plan_is_stillborn(cluster_of(&t), &unmade));
        set_node(&t, 1, 2, NODE_ACTIVE); /* another disk */
        ASSERT_FALSE(plan_placement(cluster_of(&t), &unmade, NULL, 0, /* time_ms= */ 9, &next));
        ASSERT_TRUE(plan_is_stillborn(cluster_of(&t), &unmade));

        set_node(&t, 2, 0, NODE_ACTIVE); /* to be replaced: until then it may come back */
        ASSERT_FALSE(plan_placement(cluster_of(&t), &unmade, NULL, 0, /* time_ms= */ 9, &next));

        set_node(&t, 2, 1, NODE_REMOVED);
        ASSERT_FALSE(plan_is_stillborn(cluster_of(&t), &unmade));
        ASSERT_TRUE(plan_placement(cluster_of(&t), &unmade, NULL, 0, /* time_ms= */ 9, &next));
        ASSERT_NODES(next, 3, 1);
        ASSERT_EQ(next.n_founders, 2);
        ASSERT_EQ(next.founders[0].node_id, 1);
        ASSERT_EQ(next.founders[0].incarnation, 102);
        ASSERT_EQ(next.founders[1].incarnation, 301);
        ASSERT_EQ(next.founded_ms, 9);
        tables_done(&t);
}

/* ---- Partitions ---- */

TEST(partitions_are_spread_over_shards_that_are_there) {
        struct plan_spread *p = NULL;
        unsigned n[5] = {};
        struct tables t;

        tables_of(&t, 3);
        ASSERT_OK(plan_spread_new(t.state, &p));
        ASSERT_EQ(plan_spread_next(p), SHARD_FIRST); /* of an older build */
        p = plan_spread_free(p);

        for (uint64_t i = 0; i < 5; i++)
                set_shard(&t,
                          &(struct cluster_shard){
                                  .number = i,
                                  .n_replicas = 1,
                                  .n_nodes = 1,
                                  .nodes = { 1 },
                                  .n_founders = i == 3 ? 1 : 0,
                                  .founders = { { i == 3 ? 1 : 0, 1 } },
                          });
        ASSERT_OK(plan_spread_new(t.state, &p));
        for (unsigned i = 0; i < 9; i++)
                n[plan_spread_next(p)]++;
        ASSERT_EQ(n[0], 0);
        ASSERT_EQ(n[1], 3);
        ASSERT_EQ(n[2], 3);
        ASSERT_EQ(n[3], 0);
        ASSERT_EQ(n[4], 3);
        p = plan_spread_free(p);
        tables_done(&t);
}
