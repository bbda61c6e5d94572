/* SPDX-License-Identifier: Apache-2.0 */

/* Rollbacks that need exact timing or a snapshot of memory. tests/unit/cluster/test-clones.c has the others. */

#include "tests/unit/raft/test-raft-world.h"

#include "raft/rollback.h"

static struct world *begin(unsigned n_nodes) {
        struct raft_membership m = { .index = 1, .n = n_nodes };
        struct world *w = world_new(1, n_nodes);

        for (unsigned i = 0; i < n_nodes; i++)
                m.members[i] = (struct raft_member){ i + 1, 1, RAFT_VOTER };
        world_born(w, &m);
        for (unsigned i = 1; i <= n_nodes; i++)
                node_start(w->nodes + i);
        world_run(w, 5 * USEC_PER_SEC);
        return w;
}

TEST(an_acknowledgement_from_before_a_new_link_counts_only_if_it_is_repeated) {
        struct world *w = begin(5);
        struct node *leader = world_leader(w);
        const uint64_t committed = raft_commit_index(leader->raft);
        const uint64_t first = leader->id % 5 + 1, second = first % 5 + 1;

        for (uint64_t i = 1; i <= 5; i++)
                w->cut[leader->id][i] = i != first;
        (void) node_propose(leader);
        world_run(w, 50 * USEC_PER_MSEC);

        /* Another process may have connected in place of the first follower. */
        w->cut[leader->id][first] = true;
        w->cut[leader->id][second] = false;
        raft_on_new_link(leader->raft, first, 1);
        raft_on_link_up(leader->raft, w->now, first);
        raft_on_link_up(leader->raft, w->now, second);
        node_act(leader);
        world_run(w, 200 * USEC_PER_MSEC);
        ASSERT_EQ(w->nodes[second].disk_last, committed + 1);
        ASSERT_EQ(raft_commit_index(leader->raft), committed);

        w->cut[leader->id][first] = false;
        world_run(w, 200 * USEC_PER_MSEC);
        ASSERT_EQ(raft_commit_index(leader->raft), committed + 1);
        world_free(w);
}

TEST(a_leader_that_is_resumed_from_a_snapshot_drops_the_entries_that_it_has_added_since) {
        struct world *w = begin(3);
        struct node *leader = world_leader(w);
        struct raft *r = leader->raft;
        struct raft_mark mark = { raft_term(r), raft_commit_index(r) };
        struct raft_actions a;

        (void) node_propose(leader);
        (void) node_propose(leader);
        ASSERT_FALSE(raft_on_mark(r, w->now, leader->id, 1, mark));
        mark.index++;
        ASSERT_TRUE(raft_on_mark(r, w->now, leader->id, 1, mark));
        ASSERT_EQ(raft_role(r), RAFT_FOLLOWER);
        raft_take_actions(r, &a);
        ASSERT_TRUE(a.truncate && a.save_hardstate && a.set_blind);
        ASSERT_EQ(a.truncate_to, mark.index - 1);
        world_free(w);
}
