/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Links between nodes that carry in one direction, in both, or not at all, in any shape: where a
 * majority hear each other there is a leader before long, it gets things done, and it is left in
 * peace.
 */

#include "tests/unit/raft/test-raft-world.h"

/* Whoever hears nobody, and whoever is heard by nobody, has found out by then, and others have been
 * elected. */
#define SETTLE_USEC (15 * USEC_PER_SEC)
#define LOOK_USEC (5 * USEC_PER_SEC)
#define N_PROPOSED 10u

/* One bit for each pair and direction. */
static void cut_links(struct world *w, uint64_t cut) {
        unsigned bit = 0;

        for (unsigned a = 1; a <= w->n_nodes; a++)
                for (unsigned b = 1; b <= w->n_nodes; b++)
                        if (a != b)
                                w->cut[a][b] = cut >> bit++ & 1;
        world_cut_changed(w);
}

/* Whether so many nodes as make a majority all hear each other. */
static bool majority_hears_itself(const struct world *w) {
        for (unsigned set = 0; set < 1u << w->n_nodes; set++) {
                bool is_whole = (unsigned) __builtin_popcount(set) > w->n_nodes / 2;

                for (unsigned a = 1; a <= w->n_nodes; a++)
                        for (unsigned b = 1; b <= w->n_nodes; b++)
                                if (a != b && set >> (a - 1) & 1 && set >> (b - 1) & 1)
                                        is_whole = is_whole && !w->cut[a][b];
                if (is_whole)
                        return true;
        }
        return false;
}

/* Whether a node and those that it hears, and that hear it, are a majority. */
static bool has_majority(const struct world *w, uint64_t node) {
        unsigned n = 0;

        for (unsigned i = 1; i <= w->n_nodes; i++)
                n += i == node || (!w->cut[node][i] && !w->cut[i][node]);
        return n > w->n_nodes / 2;
}

static struct world *begin(uint64_t seed, unsigned n_nodes, uint64_t leader) {
        struct raft_membership m = { .n = n_nodes };
        struct world *w = world_new(seed, n_nodes);

        for (unsigned i = 0; i < n_nodes; i++)
                m.members[i] = (struct raft_member){ i + 1, 1, RAFT_VOTER };
        m.index = 1;
        world_born(w, &m);
        w->is_checking = true;
        for (unsigned i = 1; i <= n_nodes; i++)
                node_start(w->nodes + i);
        while (!world_leader(w) || world_leader(w)->id != leader) {
                world_run(w, USEC_PER_SEC);
                if (world_leader(w) && world_leader(w)->id != leader) {
                        (void) raft_transfer(world_leader(w)->raft, w->now, leader);
                        node_act(world_leader(w));
                }
        }
        return w;
}

/* Return: how many entries were committed of those that some leader took. */
static uint64_t get_things_done(struct world *w) {
        const uint64_t before = w->n_committed;

        for (unsigned i = 0; i < N_PROPOSED; i++) {
                for (unsigned k = 1; k <= w->n_nodes; k++)
                        if (raft_role(w->nodes[k].raft) == RAFT_LEADER)
                                (void) node_propose(w->nodes + k);
                world_run(w, LOOK_USEC / N_PROPOSED);
        }
        return w->n_committed - before;
}

TEST(three_nodes_go_on_whoever_hears_whom_as_long_as_two_hear_each_other, .timeout_sec = 60) {
        unsigned n_whole = 0;

        for (uint64_t leader = 1; leader <= 3; leader++)
                for (uint64_t cut = 0; cut < 1u << 6; cut++) {
                        struct world *w = begin(cut + 1, 3, leader);
                        unsigned n_leaders = w->n_leaders;
                        uint64_t n;

                        cut_links(w, cut);
                        world_run(w, SETTLE_USEC);
                        /* Who hears no leader stands against none that others hear. */
                        if (has_majority(w, leader) && w->n_leaders != n_leaders)
                                test_fail(__FILE__,
                                          __LINE__,
                                          "node %" PRIu64 " led, links %02" PRIx64
                                          " were cut, and it was deposed",
                                          leader,
                                          cut);
                        n_leaders = w->n_leaders;
                        world_run(w, LOOK_USEC);
                        n = get_things_done(w);
                        if (majority_hears_itself(w)) {
                                n_whole++;
                                if (n != N_PROPOSED || w->n_leaders != n_leaders)
                                        test_fail(__FILE__,
                                                  __LINE__,
                                                  "node %" PRIu64 " led, links %02" PRIx64
                                                  " were cut: %" PRIu64 " entries committed, "
                                                  "%u leaders elected since",
                                                  leader,
                                                  cut,
                                                  n,
                                                  w->n_leaders - n_leaders);
                        }
                        /* and when it is over there is one leader for all */
                        cut_links(w, 0);
                        world_run(w, 3 * USEC_PER_SEC);
                        ASSERT_GE(get_things_done(w), N_PROPOSED);
                        world_free(w);
                }
        ASSERT_EQ(n_whole, 3 * (64 - 27)); /* all but those in which each pair lacks a direction */
}

TEST(five_nodes_go_on_as_long_as_three_hear_each_other, .timeout_sec = 60) {
        struct random random;

        random_init(&random, 1);
        for (unsigned run = 0; run < 300; run++) {
                const uint64_t leader = random_between(&random, 1, 5);
                struct world *w = begin(run + 1, 5, leader);
                const unsigned n_leaders = w->n_leaders;

                /* About a third of them: the more, the fewer leave three that hear each other. */
                do
                        cut_links(w,
                                  random_u64(&random) &
                                          (random_u64(&random) | random_u64(&random)));
                while (!majority_hears_itself(w));
                world_run(w, SETTLE_USEC);
                if (has_majority(w, leader) && w->n_leaders != n_leaders)
                        test_fail(__FILE__, __LINE__, "run %u: a leader was deposed", run);
                if (get_things_done(w) < N_PROPOSED / 2)
                        test_fail(__FILE__, __LINE__, "run %u: nothing is done", run);
                world_free(w);
        }
}
