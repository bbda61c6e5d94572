/* SPDX-License-Identifier: Apache-2.0 */

/* A replica on a small disk catches up by freeing what its leader has deleted. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/ship.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

constexpr uint64_t MIB = 1 << 20;
constexpr unsigned BATCHES_PER_MIB = 16;

struct scene {
        struct cluster_fixture f;
        struct sim_server *small;
        uint64_t id, first_offset, next_offset;
};

static struct shard *replica(const struct sim_server *s) {
        return s->broker ? broker_find_shard(s->broker, SHARD_FIRST) : nullptr;
}

static struct sim_server *leader(struct scene *x, uint64_t shard) {
        for (unsigned i = 0; !cluster_fixture_leader(&x->f, shard); i++) {
                ASSERT_LT(i, 3000);
                cluster_fixture_run(&x->f, 10 * USEC_PER_MSEC);
        }
        return cluster_fixture_leader(&x->f, shard);
}

static void connect_to(struct scene *x, struct sim_server *s, struct broker_client *c) {
        x->f.address = (struct address){ .host = s->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &x->f.wire);
}

static void begin(struct scene *x, uint64_t seed, uint64_t feature_level) {
        _cleanup_(broker_client_end) struct broker_client c;
        Drmq__Proto__BalanceChangeRequest q = DRMQ__PROTO__BALANCE_CHANGE_REQUEST__INIT;

        *x = (struct scene){};
        cluster_fixture_init(&x->f, seed);
        for (unsigned i = 0; i < x->f.n_servers; i++) {
                struct broker_config *config = &x->f.servers[i].config;

                config->segment_bytes = MIB;
                config->reserve_bytes = 4 * MIB;
                config->checkpoint_bytes = 2 * MIB;
                config->journal_bytes = 0;
                config->clean_within_usec = 4 * USEC_PER_SEC;
                config->feature_level = feature_level;
                sim_server_wipe(x->f.servers + i, USEC_PER_MSEC);
        }
        cluster_fixture_run(&x->f, 3 * USEC_PER_SEC);
        connect_to(x, leader(x, SHARD_METADATA), &c);
        q.change = DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE;
        broker_reply_free(broker_client_wait(
                &c, broker_client_send(&c, FRAME_BALANCE_CHANGE, &q, nullptr, 0, nullptr, 0)));
        x->id = broker_client_topic(&c, "topic", 1);
        x->small = x->f.servers + leader(x, SHARD_FIRST)->number % x->f.n_servers;
        sim_disk_set_capacity(x->small->disk, 32 * MIB);
}

static void produce(struct scene *x, unsigned n_mib) {
        _cleanup_(broker_client_end) struct broker_client c;

        connect_to(x, leader(x, SHARD_FIRST), &c);
        for (unsigned i = 0; i < n_mib * BATCHES_PER_MIB; i++, x->next_offset++)
                broker_client_produce(&c, x->id, 1, MIB / BATCHES_PER_MIB - 500);
}

static void purge_but(struct scene *x, unsigned n_mib) {
        Drmq__Proto__PurgeRequest q = DRMQ__PROTO__PURGE_REQUEST__INIT;
        _cleanup_(broker_client_end) struct broker_client c;
        _cleanup_(broker_reply_freep) struct broker_reply *r = nullptr;

        x->first_offset = x->next_offset - (uint64_t) n_mib * BATCHES_PER_MIB;
        connect_to(x, leader(x, SHARD_FIRST), &c);
        q.n_partition_id = q.n_offset = 1;
        q.partition_id = &x->id;
        q.offset = &x->first_offset;
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_PURGE, &q, nullptr, 0, nullptr, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

/* The small node comes back with 16 MiB, of which 2 are live, and lacks 14. */
static void turn_over_in_absence(struct scene *x) {
        produce(x, 16);
        cluster_fixture_run(&x->f, USEC_PER_SEC);
        sim_server_end(x->small, /* power_cut= */ true, 3600 * USEC_PER_SEC);
        produce(x, 14);
        purge_but(x, 16);
        cluster_fixture_run(&x->f, 10 * USEC_PER_SEC);
        sim_server_start(x->small);
}

static bool has_caught_up(const struct scene *x) {
        const struct shard *s = replica(x->small);
        const struct partition *p = s ? state_partition(s->state, x->id) : nullptr;

        return p && p->first_offset == x->first_offset && p->next_offset == x->next_offset;
}

static bool is_pruned(const struct scene *x) {
        return replica(x->small) && shard_is_pruned(replica(x->small));
}

static bool comes_to(struct scene *x, bool (*holds)(const struct scene *x)) {
        for (unsigned i = 0; i < 40000 && !holds(x); i++)
                cluster_fixture_run(&x->f, USEC_PER_MSEC);
        return holds(x);
}

static void end_caught_up(struct scene *x) {
        struct broker_client c;

        ASSERT_TRUE(comes_to(x, has_caught_up));
        cluster_fixture_run(&x->f, 3 * USEC_PER_SEC);
        ASSERT_EQ(shard_log_store(replica(x->small)->log)->pruned_index, 0);
        ASSERT_FALSE(shard_is_damaged(replica(x->small)));
        connect_to(x, x->small, &c);
        for (uint64_t offset = x->first_offset; offset < x->next_offset; offset++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r =
                        broker_client_wait(&c, broker_client_send_fetch(&c, x->id, offset, 0, 1));

                /* A removed message would be an empty batch. */
                ASSERT_EQ(broker_reply_count(r, x->id, offset), 1);
                ASSERT_GT(r->frame.body.size, MIB / BATCHES_PER_MIB / 2);
        }
        broker_client_end(&c);
        cluster_fixture_done(&x->f);
}

TEST(a_pruned_replica_serves_nothing_and_keeps_the_majority, .timeout_sec = 120) {
        struct scene x;
        struct shard *s;

        begin(&x, 1, 0);
        turn_over_in_absence(&x);
        ASSERT_TRUE(comes_to(&x, is_pruned));
        sim_server_end(leader(&x, SHARD_FIRST), /* power_cut= */ true, 3600 * USEC_PER_SEC);
        sim_server_end(x.small, /* power_cut= */ true, USEC_PER_MSEC);
        ASSERT_TRUE(comes_to(&x, is_pruned));
        ASSERT_EQ(broker_route(x.small->broker, x.id, &s), DRMQ_ERROR_NOT_LEADER);
        ASSERT_TRUE(leader(&x, SHARD_FIRST) != x.small);
        produce(&x, 1);
        end_caught_up(&x);
}

TEST(a_full_follower_learns_of_the_purge_despite_power_cuts, .timeout_sec = 120) {
        struct scene x;

        begin(&x, 2, 0);
        produce(&x, 36);
        cluster_fixture_run(&x.f, 5 * USEC_PER_SEC);
        ASSERT_GT(ships_missing_bytes(x.small->broker->ships), 8 * MIB);
        ASSERT_LT(ships_missing_bytes(x.small->broker->ships), 16 * MIB);
        purge_but(&x, 10);
        for (unsigned i = 0; i < 6; i++) {
                cluster_fixture_run(&x.f, (1000 + 130 * i) * USEC_PER_MSEC);
                sim_server_end(x.small, /* power_cut= */ true, USEC_PER_MSEC);
        }
        end_caught_up(&x);
}

TEST(a_catch_up_ends_while_the_leader_writes_and_purges, .timeout_sec = 120) {
        struct scene x;

        begin(&x, 3, 0);
        turn_over_in_absence(&x);
        for (unsigned i = 0; !has_caught_up(&x); i++) {
                ASSERT_LT(i, 30);
                produce(&x, 1);
                purge_but(&x, 16);
                cluster_fixture_run(&x.f, USEC_PER_SEC);
        }
        end_caught_up(&x);
}

static bool is_unpruned(const struct scene *x) {
        return replica(x->small) && shard_log_store(replica(x->small)->log)->pruned_index == 0;
}

/* R5. The replica is given a purge that only the leader's memory had, and then that leader fails. With some
 * seeds the replica is elected. */
TEST(a_replica_that_has_carried_out_a_lost_purge_is_replaced, .timeout_sec = 120) {
        for (unsigned i = 0; i < 6; i++) {
                _cleanup_(store_rules_done) struct store_rules rules = {};
                const struct state *state;
                struct scene x;

                begin(&x, 5 + i, 0);
                produce(&x, 6);
                purge_but(&x, 5);
                cluster_fixture_run(&x.f, 10 * USEC_PER_SEC);
                state = replica(x.small)->state;
                ASSERT_OK(store_rules_add_partition(&rules, x.id, x.next_offset));
                ASSERT_OK(store_rules_add_range(&rules, 0, x.next_offset));
                cleaner_prune(replica(x.small)->cleaner, &rules, state->index + 1, state->term);
                ASSERT_TRUE(comes_to(&x, is_pruned));
                if (i == 0)
                        sim_server_end(x.small, /* power_cut= */ true, 10 * USEC_PER_SEC);
                sim_server_end(leader(&x, SHARD_FIRST), /* power_cut= */ true, USEC_PER_SEC);
                ASSERT_TRUE(comes_to(&x, is_unpruned));
                end_caught_up(&x);
        }
}

TEST(nothing_is_pruned_during_an_upgrade, .timeout_sec = 120) {
        struct scene x;

        begin(&x, 4, FEATURE_LEVEL_FLOOR);
        turn_over_in_absence(&x);
        cluster_fixture_run(&x.f, 20 * USEC_PER_SEC);
        ASSERT_FALSE(is_pruned(&x) || has_caught_up(&x));
        sim_disk_set_capacity(x.small->disk, 64 * MIB);
        end_caught_up(&x);
}
