/* SPDX-License-Identifier: Apache-2.0 */

/* A replica on a small disk catches up by freeing what its leader has deleted or compacted away. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/shard/cleaner/compactor.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

constexpr uint64_t MIB = 1 << 20;
constexpr unsigned BATCHES_PER_MIB = 16;
constexpr unsigned KEYS_PER_MIB = 256;
constexpr unsigned N_KEYS = 20 * KEYS_PER_MIB;
constexpr unsigned KEYS_PER_BATCH = 32;

struct scene {
        struct cluster_fixture f;
        struct sim_server *small;
        uint64_t id, first_offset, next_offset;
        uint64_t latest[N_KEYS]; /* of each key: its offset and 1; 0: it is deleted */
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

static void
begin_with(struct scene *x, uint64_t seed, uint64_t feature_level, uint64_t segment_bytes) {
        _cleanup_(broker_client_end) struct broker_client c;
        Drmq__Proto__BalanceChangeRequest q = DRMQ__PROTO__BALANCE_CHANGE_REQUEST__INIT;

        *x = (struct scene){};
        cluster_fixture_init(&x->f, seed);
        for (unsigned i = 0; i < x->f.n_servers; i++) {
                struct broker_config *config = &x->f.servers[i].config;

                config->segment_bytes = segment_bytes;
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

static void begin(struct scene *x, uint64_t seed, uint64_t feature_level) {
        begin_with(x, seed, feature_level, MIB);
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

static void set(struct scene *x, enum policy_setting tag, uint64_t value) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;
        _cleanup_(broker_client_end) struct broker_client c;
        _cleanup_(broker_reply_freep) struct broker_reply *r = nullptr;

        connect_to(x, leader(x, SHARD_METADATA), &c);
        setting.tag = tag;
        setting.value = value;
        q.name = (char *) "topic";
        q.n_setting = 1;
        q.setting = &settings;
        r = broker_client_wait(
                &c, broker_client_send(&c, FRAME_TOPIC_ALTER, &q, nullptr, 0, nullptr, 0));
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

static bool lacks_space(const struct scene *x) {
        return x->small->broker && ships_missing_bytes(x->small->broker->ships) > 0;
}

/* The replica's store ends within a pack of the leader, so it copies the last 5 MiB of that pack after the transfer.
 * With 4 MiB to spare the copy does not fit, and with 6 MiB it leaves too little for the installation. */
TEST(a_replica_frees_space_if_the_files_fit_but_cannot_be_installed, .timeout_sec = 120) {
        for (uint64_t spare_bytes = 4 * MIB; spare_bytes <= 6 * MIB; spare_bytes += 2 * MIB) {
                struct scene x;

                begin_with(&x, 11, 0, 6 * MIB);
                set(&x, POLICY_RETENTION_MS, 3600 * 1000); /* starts the cleaner */
                produce(&x, 7);
                cluster_fixture_run(&x.f, USEC_PER_SEC);
                cleaner_flush(replica(x.small)->cleaner);
                cluster_fixture_run(&x.f, 5 * USEC_PER_SEC);
                sim_server_end(x.small, /* power_cut= */ true, 3600 * USEC_PER_SEC);
                produce(&x, 8);
                purge_but(&x, 10);
                cluster_fixture_run(&x.f, 10 * USEC_PER_SEC);
                sim_disk_set_capacity(x.small->disk,
                                      sim_disk_used_bytes(x.small->disk) + 9 * MIB + spare_bytes);
                sim_server_start(x.small);
                ASSERT_TRUE(comes_to(&x, lacks_space));
                end_caught_up(&x);
        }
}

TEST(a_flush_that_pruning_has_limited_is_completed_later, .timeout_sec = 120) {
        _cleanup_(store_rules_done) struct store_rules rules = {};
        struct scene x;
        struct shard *s;
        uint64_t index;

        begin_with(&x, 12, 0, 6 * MIB);
        set(&x, POLICY_RETENTION_MS, 3600 * 1000); /* starts the cleaner */
        cluster_fixture_run(&x.f, 5 * USEC_PER_SEC);
        produce(&x, 1);
        s = replica(x.small);
        index = s->state->index;
        ASSERT_GT(shard_log_last_index(s->log), index);

        cleaner_flush(s->cleaner);
        ASSERT_OK(deletions_of_state(s->state, /* may_evict= */ true, &rules));
        ASSERT_TRUE(cleaner_prune(
                s->cleaner, &rules, &(struct store_rules){}, index + 1, s->state->term));
        cluster_fixture_run(&x.f, 10 * USEC_PER_SEC);
        ASSERT_GE(shard_log_store(s->log)->last_index, index);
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
                cleaner_prune(replica(x.small)->cleaner,
                              &rules,
                              &(struct store_rules){},
                              state->index + 1,
                              state->term);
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

/* ---- Compacted topics ---- */

/* Overwrites or deletes about this share of the keys, which are scattered. */
static void update(struct scene *x, unsigned percent, bool deletes) {
        static const uint8_t value[MIB / KEYS_PER_MIB - 50];
        _cleanup_(broker_client_end) struct broker_client c;
        struct random random;

        random_init(&random, x->next_offset);
        connect_to(x, leader(x, SHARD_FIRST), &c);
        for (uint32_t key = 0; key < N_KEYS;) {
                struct slice batch;
                struct builder b;
                unsigned n = 0;

                builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
                for (; key < N_KEYS && n < KEYS_PER_BATCH; key++) {
                        if (!random_chance(&random, percent, 100))
                                continue;
                        ASSERT_OK(builder_append(&b,
                                                 &key,
                                                 sizeof(key),
                                                 deletes ? nullptr : value,
                                                 deletes ? 0 : sizeof(value),
                                                 nullptr,
                                                 0,
                                                 1));
                        n++;
                        x->next_offset++;
                        x->latest[key] = deletes ? 0 : x->next_offset;
                }
                if (n > 0) {
                        ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
                        ASSERT_EQ(broker_client_try(&c, x->id, batch, nullptr), DRMQ_ERROR_NONE);
                }
                builder_done(&b);
        }
}

/* The table takes 20 MiB of the small disk's 32. */
static void begin_table(struct scene *x, uint64_t seed, uint64_t segment_bytes) {
        begin_with(x, seed, 0, segment_bytes);
        set(x, POLICY_CLEANUP, CLEANUP_COMPACT);
        set(x, POLICY_TOMBSTONE_MS, 1000);
        update(x, 100, /* deletes= */ false);
        cluster_fixture_run(&x->f, 8 * USEC_PER_SEC);
}

static void load_batch(const struct batch_view *v, uint64_t *latest) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        struct record record;
        uint32_t key;

        ASSERT_OK(batch_iterator_init(&it, v, nullptr, BATCH_BYTES_MAX));
        while (batch_iterator_next(&it, &record) > 0) {
                memcpy(&key, record.key, sizeof(key));
                latest[key] = record.value ? (uint64_t) record.offset + 1 : 0;
        }
}

static void assert_table(struct scene *x) {
        _cleanup_(broker_client_end) struct broker_client c;
        uint64_t latest[N_KEYS] = {};

        connect_to(x, x->small, &c);
        for (uint64_t offset = 0; offset < x->next_offset;) {
                _cleanup_(broker_reply_freep) struct broker_reply *r =
                        broker_client_wait(&c, broker_client_send_fetch(&c, x->id, offset, 0, MIB));
                struct batch_view v;

                ASSERT_GT(r->frame.body.size, 0);
                for (size_t at = 0; at < r->frame.body.size; at += v.size) {
                        ASSERT_OK(batch_view_init(
                                r->frame.body.data + at, r->frame.body.size - at, &v));
                        load_batch(&v, latest);
                        offset = (uint64_t) batch_next_offset(&v);
                }
        }
        for (unsigned key = 0; key < N_KEYS; key++)
                ASSERT_EQ(latest[key], x->latest[key]);
}

/* The table is right at once, and still after the replica's own compaction. */
static void end_table(struct scene *x) {
        ASSERT_TRUE(comes_to(x, has_caught_up) || comes_to(x, has_caught_up));
        assert_table(x);
        cluster_fixture_run(&x->f, 10 * USEC_PER_SEC);
        assert_table(x);
        ASSERT_EQ(shard_log_store(replica(x->small)->log)->pruned_index, 0);
        ASSERT_FALSE(shard_is_damaged(replica(x->small)));
        cluster_fixture_done(&x->f);
}

static bool has_compared(const struct scene *x) {
        const struct shard *s = replica(x->small);
        const struct store_partition *p =
                s ? store_partition(shard_log_store(s->log), x->id) : nullptr;

        return p && p->compared_end > 0;
}

static bool has_compared_or_caught_up(const struct scene *x) {
        return has_compared(x) || has_caught_up(x);
}

/* Each cut comes at another point of the work on a pack. */
static void cut_power_while_comparing(struct scene *x) {
        for (unsigned i = 0; i < 8; i++) {
                ASSERT_TRUE(comes_to(x, i < 2 ? has_compared : has_compared_or_caught_up));
                ASSERT_TRUE(is_pruned(x) || has_caught_up(x));
                cluster_fixture_run(&x->f, (15 + 4 * i) * USEC_PER_MSEC);
                sim_server_end(x->small, /* power_cut= */ true, USEC_PER_MSEC);
        }
}

TEST(a_table_that_was_overwritten_returns_despite_power_cuts, .timeout_sec = 240) {
        static const unsigned percents[] = { 100, 30 };

        for (size_t i = 0; i < ELEMENTSOF(percents); i++) {
                struct scene x;

                begin_table(&x, 5 + i, MIB);
                sim_server_end(x.small, /* power_cut= */ true, 3600 * USEC_PER_SEC);
                sim_disk_set_capacity(x.small->disk, 28 * MIB);
                update(&x, percents[i], /* deletes= */ false);
                cluster_fixture_run(&x.f, 8 * USEC_PER_SEC);
                sim_server_start(x.small);
                cut_power_while_comparing(&x);
                end_table(&x);
        }
}

TEST(a_replica_without_superseded_values_is_not_elected_and_serves_nothing, .timeout_sec = 120) {
        struct scene x;
        struct shard *s;

        begin_table(&x, 7, MIB);
        sim_server_end(x.small, /* power_cut= */ true, 3600 * USEC_PER_SEC);
        update(&x, 70, /* deletes= */ false);
        sim_server_start(x.small);
        ASSERT_TRUE(comes_to(&x, has_compared));
        sim_server_end(leader(&x, SHARD_FIRST), /* power_cut= */ true, 3600 * USEC_PER_SEC);
        sim_server_end(x.small, /* power_cut= */ true, USEC_PER_MSEC);
        ASSERT_TRUE(comes_to(&x, is_pruned));
        ASSERT_EQ(broker_route(x.small->broker, x.id, &s), DRMQ_ERROR_NOT_LEADER);
        ASSERT_TRUE(leader(&x, SHARD_FIRST) != x.small);
        end_table(&x);
}

TEST(a_full_follower_has_its_leader_compact, .timeout_sec = 120) {
        struct scene x;

        begin_table(&x, 8, MIB);
        update(&x, 60, /* deletes= */ false);
        end_table(&x);
}

/* The leader keeps its log, so the replica catches up by entries. Its log.reserve is below the reserve of a cluster. */
TEST(a_replica_that_lacks_little_space_catches_up_and_compacts, .timeout_sec = 240) {
        for (unsigned i = 0; i < 4; i++) {
                struct cleaner_status status;
                struct scene x;

                begin_table(&x, 30 + i, MIB);
                for (struct sim_server *s = x.f.servers; s < x.f.servers + x.f.n_servers; s++) {
                        s->config.reserve_bytes = 2 * MIB;
                        s->config.log_lag_bytes = CLEAN_LAG_BYTES_DEFAULT;
                        broker_reconfigure(s->broker, &s->config);
                }
                sim_server_end(x.small, /* power_cut= */ true, 3600 * USEC_PER_SEC);
                sim_disk_set_capacity(x.small->disk,
                                      sim_disk_used_bytes(x.small->disk) + 6 * MIB + i * MIB / 2);
                update(&x, 30, /* deletes= */ false);
                sim_server_start(x.small);
                ASSERT_TRUE(comes_to(&x, has_caught_up));

                cleaner_request(replica(x.small)->cleaner);
                cluster_fixture_run(&x.f, 15 * USEC_PER_SEC);
                cleaner_status(replica(x.small)->cleaner, &status);
                ASSERT_FALSE(status.is_cleaning);
                ASSERT_OK(status.error);
                end_table(&x);
        }
}

TEST(a_follower_spends_its_reserve_if_the_leader_needs_it, .timeout_sec = 120) {
        struct scene x;
        struct sim_server *led;

        begin_table(&x, 10, MIB);
        led = leader(&x, SHARD_FIRST);
        for (struct sim_server *s = x.f.servers; s < x.f.servers + x.f.n_servers; s++)
                if (s != led && s != x.small)
                        sim_server_end(s, /* power_cut= */ true, 3600 * USEC_PER_SEC);
        while (!shard_log_is_below_reserve(replica(x.small)->log))
                update(&x, 1, /* deletes= */ false);
        purge_but(&x, 0);
        ASSERT_TRUE(comes_to(&x, has_caught_up));
        cluster_fixture_done(&x.f);
}

TEST(a_replica_keeps_its_store_although_the_leader_has_dropped_tombstones, .timeout_sec = 120) {
        struct compactor_report report = { .compacted_index = UINT64_MAX };
        struct scene x;
        struct shard *s;

        begin_table(&x, 9, 3 * MIB); /* the leader then searches a pack in several steps */
        report.node_id = replica(x.small)->node_id;
        report.incarnation = replica(x.small)->incarnation;
        sim_server_end(x.small, /* power_cut= */ true, 3600 * USEC_PER_SEC);
        update(&x, 10, /* deletes= */ true);
        update(&x, 2, /* deletes= */ false);

        /* The leader does not wait for the replica, as if that had been no member for a while. */
        s = replica(leader(&x, SHARD_FIRST));
        compactor_on_report(cleaner_compactor(s->cleaner), &report);
        for (unsigned i = 0;
             store_partition(shard_log_store(s->log), x.id)->tombstone_offset <= N_KEYS;
             i++) {
                ASSERT_LT(i, 30);
                cleaner_request(s->cleaner);
                cluster_fixture_run(&x.f, 2 * USEC_PER_SEC);
        }
        sim_server_start(x.small);
        cut_power_while_comparing(&x);
        end_table(&x);
}
