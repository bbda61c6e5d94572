/* SPDX-License-Identifier: Apache-2.0 */

/* What a follower makes of a leader that lacks what is committed here. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/shard-internal.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

static struct shard *shard_of(const struct sim_server *s) {
        return broker_find_shard(s->broker, SHARD_FIRST);
}

/* The first entry of a new term stands where another one is committed. */
static void contradict(struct shard *s, const struct sim_server *leader) {
        const struct shard *l = shard_of(leader);
        const uint64_t term = raft_term(s->raft) + 1;

        ASSERT_OK(shard_on_append(s,
                                  &(struct raft_message){
                                          .kind = RAFT_APPEND,
                                          .group = s->number,
                                          .from = l->node_id,
                                          .from_incarnation = l->incarnation,
                                          .to = s->node_id,
                                          .to_incarnation = s->incarnation,
                                          .term = term,
                                          .index = raft_commit_index(s->raft),
                                          .log_term = term,
                                  },
                                  (struct slice){}));
}

/* @is_damaged: all replicas were, and went on with what they have (M4). */
static void check_loss(usec_t sync_usec, bool is_damaged, bool is_replaced) {
        struct sim_server *leader, *other;
        struct cluster_fixture f;
        struct shard *s;

        cluster_fixture_init(&f, 1);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                f.servers[i].config.sync_usec = sync_usec;
                sim_server_end(f.servers + i, /* power_cut= */ false, USEC_PER_MSEC);
        }
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        ASSERT_NOT_NULL(leader);
        other = f.servers + (leader == f.servers);
        s = shard_of(other);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                shard_of(f.servers + i)->report.n_damaged_regions = is_damaged;
        contradict(s, leader);
        ASSERT_EQ(s->waits_for_repair, is_replaced);
        /* Also when the others have said that they are damaged. */
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        ASSERT_TRUE(s->waits_for_repair || !shard_is_damaged(s));
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                shard_of(f.servers + i)->report.n_damaged_regions = 0;
        cluster_fixture_done(&f);
}

TEST(what_only_this_replica_has_not_lost_is_replaced) {
        check_loss(USEC_PER_SEC, /* is_damaged= */ false, /* is_replaced= */ true);
}

TEST(what_only_this_replica_has_not_lost_is_replaced_though_all_are_damaged) {
        check_loss(USEC_PER_SEC, /* is_damaged= */ true, /* is_replaced= */ true);
}

/* It may be the only good copy of what was synced everywhere. */
TEST(what_was_synced_is_not_replaced_by_less) {
        check_loss(/* sync_usec= */ 0, /* is_damaged= */ false, /* is_replaced= */ false);
}
