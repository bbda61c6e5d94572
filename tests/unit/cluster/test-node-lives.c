/* SPDX-License-Identifier: Apache-2.0 */

/* A node that was away while another one lost its disk and came back as the next incarnation of itself. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define N_NODES 5u

static struct shard *metadata_of(const struct sim_server *s) {
        return s->broker && s->broker->n_shards > 0 ? broker_metadata(s->broker) : NULL;
}

static struct sim_server *wait_leader(struct cluster_fixture *f) {
        struct sim_server *leader;

        while (!(leader = cluster_fixture_leader(f, SHARD_METADATA)))
                cluster_fixture_run(f, USEC_PER_MSEC);
        return leader;
}

static bool votes(const struct sim_server *leader, const struct sim_server *s) {
        const struct raft_membership *m = raft_committed_membership(metadata_of(leader)->raft);

        for (unsigned i = 0; m && i < m->n; i++)
                if (m->members[i].node_id == s->number &&
                    m->members[i].incarnation == metadata_of(s)->incarnation)
                        return m->members[i].flags == RAFT_VOTER;
        return false;
}

/* All that could tell it who leads now comes from who leads now. */
TEST(who_was_away_follows_a_leader_that_it_knows_as_another_incarnation, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *away = f.servers + N_NODES - 1, *next = f.servers;

        cluster_fixture_init_many(&f, 1, N_NODES);
        (void) wait_leader(&f);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);

        sim_server_end(away, /* power_cut= */ false, 3600 * USEC_PER_SEC);
        sim_server_wipe(next, USEC_PER_SEC);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_TRUE(votes(wait_leader(&f), next));
        if (wait_leader(&f) != next)
                ASSERT_OK(shard_transfer(metadata_of(wait_leader(&f)), next->number));
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(wait_leader(&f) == next);

        away->restart_usec = sim_world_now(f.world);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_EQ(raft_leader(metadata_of(away)->raft), next->number);
        ASSERT_EQ(metadata_of(away)->state->index, metadata_of(next)->state->index);
        ASSERT_FALSE(away->broker->is_doubted);
        cluster_fixture_done(&f);
}

static uint64_t expected_life(struct cluster_fixture *f, const struct sim_server *s) {
        return cluster_node(broker_cluster(wait_leader(f)->broker), s->number)->incarnation;
}

static void come_back(bool leads) {
        struct sim_server spare, *back, *next;
        struct cluster_fixture f;
        uint64_t life;

        cluster_fixture_init(&f, 1);
        (void) wait_leader(&f);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        back = f.servers + 2;
        next = f.servers;
        life = metadata_of(back)->incarnation;
        sim_server_init(&spare, back->number, f.world, &f.verdict, 99);
        sim_server_swap_disks(back, &spare, 500 * USEC_PER_MSEC);
        while (expected_life(&f, back) == life)
                cluster_fixture_run(&f, 100);
        ASSERT_FALSE(back->is_ready && votes(wait_leader(&f), back));
        sim_server_swap_disks(back, &spare, 500 * USEC_PER_MSEC);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        if (leads && wait_leader(&f) != back)
                ASSERT_OK(shard_transfer(metadata_of(wait_leader(&f)), back->number));
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_EQ(metadata_of(back)->incarnation, life);
        ASSERT_EQ(expected_life(&f, back), life);

        /* So it is one of those that let others come back. */
        sim_server_wipe(next, USEC_PER_SEC);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_TRUE(votes(wait_leader(&f), next));
        sim_server_done(&spare);
        cluster_fixture_done(&f);
}

/* It was started without its disk, and has come in as another one, which is gone for ever now. */
TEST(who_is_back_on_its_own_disk_counts_again, .timeout_sec = 60) {
        come_back(/* leads= */ false);
        come_back(/* leads= */ true);
}

/* The others are a majority of every shard: nobody has to say that the disks are lost. */
TEST(two_of_five_that_lose_their_disks_at_once_come_back_by_themselves, .timeout_sec = 60) {
        for (uint64_t seed = 1; seed <= 5; seed++) {
                struct cluster_fixture f;
                struct sim_server *lost[2];

                cluster_fixture_init_many(&f, seed, N_NODES);
                (void) wait_leader(&f);
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                for (unsigned i = 0; i < 2; i++) {
                        lost[i] = f.servers + (seed + i) % N_NODES;
                        sim_server_wipe(lost[i], USEC_PER_MSEC);
                }
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                for (unsigned i = 0; i < 2; i++)
                        ASSERT_TRUE(votes(wait_leader(&f), lost[i]));
                cluster_fixture_done(&f);
        }
}
