/* SPDX-License-Identifier: Apache-2.0 */

/* Settings of the cluster, from the request to what each node does: whole brokers in the simulated
 * world. */

#include "drmqd/core/node/core.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define KEY "topics.partitions"

static struct sim_server *wait_leader(struct cluster_fixture *f) {
        while (!cluster_fixture_leader(f, SHARD_METADATA)) {
                ASSERT_LT(sim_world_now(f->world), 600 * USEC_PER_SEC);
                cluster_fixture_run(f, USEC_PER_SEC);
        }
        return cluster_fixture_leader(f, SHARD_METADATA);
}

/* Asks who leads shard 0. @call: 0: it has no number. */
static enum drmq_error
ask_as(struct cluster_fixture *f, uint64_t call, const char *key, const char *value) {
        Drmq__Proto__ConfigChangeRequest m = DRMQ__PROTO__CONFIG_CHANGE_REQUEST__INIT;
        struct broker_reply *r;
        struct broker_client c;
        enum drmq_error error;

        f->address = (struct address){ .host = wait_leader(f)->name, .port = SIM_SERVER_PORT };
        m.key = (char *) key;
        m.value = (char *) value;
        m.call = call;
        broker_client_connect(&c, &f->wire);
        r = broker_client_wait(&c,
                               broker_client_send(&c, FRAME_CONFIG_CHANGE, &m, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        broker_reply_free(r);
        broker_client_end(&c);
        return error;
}

static enum drmq_error ask(struct cluster_fixture *f, const char *key, const char *value) {
        return ask_as(f, /* call= */ 0, key, value);
}

/* And waits until all have had time to hear of it. */
static enum drmq_error set(struct cluster_fixture *f, const char *key, const char *value) {
        enum drmq_error error = ask(f, key, value);

        cluster_fixture_run(f, 2 * USEC_PER_SEC);
        return error;
}

static void begin(struct cluster_fixture *f, uint64_t seed) {
        cluster_fixture_init(f, seed);
        cluster_fixture_run(f, 10 * USEC_PER_SEC);
        ASSERT_EQ(broker_cluster(wait_leader(f)->broker)->feature_level, FEATURE_LEVEL_MAX);
}

static void end(struct cluster_fixture *f) {
        ASSERT_NULL(f->verdict.checker);
        cluster_fixture_done(f);
}

static void expect(const struct cluster_fixture *f, unsigned i, uint32_t n_partitions) {
        ASSERT_NOT_NULL(f->servers[i].broker);
        ASSERT_EQ(f->servers[i].broker->default_partitions, n_partitions);
}

static void expect_all(const struct cluster_fixture *f, uint32_t n_partitions) {
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                expect(f, i, n_partitions);
}

TEST(all_nodes_follow_until_it_is_taken_back) {
        struct cluster_fixture f;
        uint64_t index;

        begin(&f, 1);
        ASSERT_EQ(set(&f, KEY, "7"), DRMQ_ERROR_NONE);
        expect_all(&f, 7);

        /* What is so already is no entry. */
        index = wait_leader(&f)->broker->shards[0]->state->index;
        ASSERT_EQ(set(&f, KEY, "7"), DRMQ_ERROR_NONE);
        ASSERT_EQ(wait_leader(&f)->broker->shards[0]->state->index, index);

        ASSERT_EQ(set(&f, KEY, ""), DRMQ_ERROR_NONE);
        expect_all(&f, 1);
        ASSERT_EQ(set(&f, KEY, ""), DRMQ_ERROR_NONE);
        end(&f);
}

TEST(what_is_set_stays_though_what_was_said_before_comes_again) {
        struct cluster_fixture f;

        begin(&f, 7);
        ASSERT_EQ(ask_as(&f, 1, KEY, "7"), DRMQ_ERROR_NONE);
        ASSERT_EQ(ask_as(&f, 2, KEY, "8"), DRMQ_ERROR_NONE);
        ASSERT_EQ(ask_as(&f, 1, KEY, "7"), DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        expect_all(&f, 8);
        end(&f);
}

TEST(what_cannot_be_set_is_not_logged) {
        char text[SETTING_VALUE_MAX + 2];
        struct cluster_fixture f;

        begin(&f, 2);
        memset(text, '0', sizeof(text));
        text[sizeof(text) - 2] = '1';
        text[sizeof(text) - 1] = '\0';
        ASSERT_EQ(set(&f, KEY, text), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(set(&f, KEY, "many"), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(set(&f, "log.segment_size", "1M"), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(set(&f, "no.key", "1"), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(set(&f, "no.key", ""), DRMQ_ERROR_INVALID_ARGUMENT);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                ASSERT_EQ(broker_cluster(f.servers[i].broker)->settings.n_nodes, 0);
        expect_all(&f, 1);
        end(&f);
}

/* After a clean stop there is a checkpoint, after a power cut the log. */
TEST(it_outlives_leaders_restarts_and_disks) {
        struct cluster_fixture f;
        struct sim_server *s;

        begin(&f, 3);
        ASSERT_EQ(set(&f, KEY, "7"), DRMQ_ERROR_NONE);
        s = wait_leader(&f);
        sim_server_stop(s);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_TRUE(s->is_ready);
        expect_all(&f, 7);

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_server_end(f.servers + i, /* power_cut= */ true, USEC_PER_SEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        expect_all(&f, 7);

        /* It comes in anew, with nothing. */
        sim_server_wipe(f.servers + 1, USEC_PER_SEC);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_TRUE(f.servers[1].is_ready);
        expect_all(&f, 7);
        end(&f);
}

TEST(who_was_away_follows_when_it_is_back) {
        struct cluster_fixture f;
        unsigned away;

        begin(&f, 4);
        away = wait_leader(&f)->number % CLUSTER_FIXTURE_NODES;
        sim_server_end(f.servers + away, /* power_cut= */ false, 20 * USEC_PER_SEC);
        ASSERT_EQ(set(&f, KEY, "7"), DRMQ_ERROR_NONE);
        ASSERT_NULL(f.servers[away].broker);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        expect_all(&f, 7);
        end(&f);
}

/* What is not known yet is no reason to refuse for good: it is asked again, and succeeds. */
TEST(a_young_cluster_is_set_as_soon_as_it_has_a_leader) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                enum drmq_error error = DRMQ_ERROR_BUSY;
                struct cluster_fixture f;

                cluster_fixture_init(&f, seed);
                while (error != DRMQ_ERROR_NONE) {
                        ASSERT_LT(sim_world_now(f.world), 60 * USEC_PER_SEC);
                        while (!cluster_fixture_leader(&f, SHARD_METADATA))
                                cluster_fixture_run(&f, USEC_PER_MSEC);
                        error = ask(&f, KEY, "7");
                        if (error != DRMQ_ERROR_NONE && !drmq_error_is_retriable(error))
                                test_fail(__FILE__,
                                          __LINE__,
                                          "seed %u: %s",
                                          (unsigned) seed,
                                          drmq_error_name(error));
                        cluster_fixture_run(&f, USEC_PER_MSEC);
                }
                cluster_fixture_run(&f, 2 * USEC_PER_SEC);
                expect_all(&f, 7);
                end(&f);
        }
}
