/* SPDX-License-Identifier: Apache-2.0 */

/* The feature level of a cluster: raised by a logged decision once all nodes offer it, never taken
 * back, and who cannot do it is refused. Until then nothing is logged that one of them would not know.
 * Whole brokers in the simulated world. */

#include <stdlib.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/checkers/check.h"
#include "tests/sim/world/server.h"

#define N 3u

struct fixture {
        struct sim_trace trace;
        struct sim_world *world;
        struct sim_verdict verdict;
        struct sim_server servers[N];
        struct broker_fixture wire; /* for clients, to @address */
        struct address address;
};

static void run(struct fixture *f, usec_t usec) {
        const usec_t until = sim_world_now(f->world) + usec;

        while (sim_world_now(f->world) < until) {
                usec_t next = until;

                for (unsigned i = 0; i < N; i++)
                        sim_server_settle(f->servers + i);
                for (unsigned i = 0; i < N; i++)
                        next = MIN(next, sim_server_next_usec(f->servers + i));
                (void) sim_world_step(f->world, next);
        }
}

static void begin(struct fixture *f, const uint64_t levels[static N]) {
        *f = (struct fixture){};
        sim_trace_init(&f->trace,
                       /* is_hashed= */ false,
                       /* is_printed= */ getenv("DRMQ_TEST_TRACE") != NULL);
        ASSERT_OK(sim_world_new(1, &f->trace, &f->world));
        sim_world_net(f->world)->config.break_per_million = 0;
        for (unsigned i = 0; i < N; i++) {
                sim_server_init(f->servers + i, i + 1, f->world, &f->verdict, 100 + i);
                sim_server_set_peers(f->servers + i, N);
                f->servers[i].config.feature_level = levels[i];
                sim_server_start(f->servers + i);
        }
        run(f, 10 * USEC_PER_SEC);
}

static void end(struct fixture *f) {
        for (unsigned i = 0; i < N; i++)
                sim_server_done(f->servers + i);
        f->world = sim_world_free(f->world);
}

/* It is started again, and offers this. */
static void restart(struct fixture *f, unsigned i, uint64_t level) {
        f->servers[i].config.feature_level = level;
        sim_server_end(f->servers + i, /* power_cut= */ false, USEC_PER_SEC);
        run(f, 10 * USEC_PER_SEC);
}

static uint64_t level_at(const struct fixture *f, unsigned i) {
        ASSERT_NOT_NULL(f->servers[i].broker);
        return broker_metadata_state(f->servers[i].broker)->cluster.feature_level;
}

static void assert_level(const struct fixture *f, uint64_t level) {
        for (unsigned i = 0; i < N; i++)
                ASSERT_EQ(level_at(f, i), level);
}

/* Its link to a node. */
static struct peer_status link_to(const struct fixture *f, unsigned i, uint64_t node_id) {
        const struct peers *p = f->servers[i].broker->peers;
        struct peer_status s;

        for (size_t k = 0; k < peers_n(p); k++) {
                peers_status(p, k, &s);
                if (s.node_id == node_id)
                        return s;
        }
        test_fail(__FILE__, __LINE__, "node %u does not know node %u", i + 1, (unsigned) node_id);
}

TEST(it_is_raised_when_the_last_node_offers_more) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ 2, 2, 1 });
        assert_level(&f, 1);
        restart(&f, 2, 2);
        assert_level(&f, 2);
        ASSERT_NULL(f.verdict.checker);
        end(&f);
}

TEST(a_rolling_upgrade_raises_it_at_its_end_alone) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ 1, 1, 1 });
        for (unsigned i = 0; i < N; i++) {
                assert_level(&f, 1);
                restart(&f, i, 3);
        }
        assert_level(&f, 3);
        ASSERT_NULL(f.verdict.checker);
        end(&f);
}

TEST(it_is_never_taken_back_and_who_offers_less_stops_and_says_why) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ 2, 2, 2 });
        assert_level(&f, 2);
        ASSERT_NULL(f.verdict.checker);
        restart(&f, 2, 1);
        ASSERT_STREQ(f.verdict.checker, "running");
        ASSERT_NOT_NULL(strstr(f.verdict.text, "uses feature level 2"));
        ASSERT_NOT_NULL(strstr(f.verdict.text, "offers only level 1"));
        ASSERT_EQ(level_at(&f, 0), 2);
        ASSERT_EQ(level_at(&f, 1), 2);

        restart(&f, 2, 2);
        assert_level(&f, 2);
        ASSERT_TRUE(link_to(&f, 0, 3).is_up);
        end(&f);
}

TEST(who_knows_nothing_of_the_cluster_and_offers_less_is_refused_by_it) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ 2, 2, 2 });
        assert_level(&f, 2);
        f.servers[2].config.feature_level = 1;
        sim_server_wipe(f.servers + 2, USEC_PER_SEC);
        run(&f, 10 * USEC_PER_SEC);
        ASSERT_FALSE(link_to(&f, 0, 3).is_up);
        ASSERT_NOT_NULL(strstr(link_to(&f, 0, 3).error, "feature level"));
        ASSERT_NOT_NULL(strstr(link_to(&f, 2, 1).error, "feature level"));
        ASSERT_FALSE(f.servers[2].is_ready);

        restart(&f, 2, 2); /* as it was before */
        assert_level(&f, 2);
        ASSERT_TRUE(link_to(&f, 0, 3).is_up);
        end(&f);
}

/* Before it reads what it does not know, and takes it for damage. */
TEST(what_a_later_version_wrote_is_not_opened_and_it_is_said_why) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ 99, 99, 99 });
        assert_level(&f, 99);
        ASSERT_NULL(f.verdict.checker);
        restart(&f, 2, 0);
        ASSERT_STREQ(f.verdict.checker, "start");
        ASSERT_NOT_NULL(strstr(f.verdict.text, "uses feature level 99"));
        ASSERT_EQ(level_at(&f, 0), 99);
        end(&f);
}

static void connect_to_leader(struct fixture *f, uint64_t shard, struct broker_client *c) {
        unsigned i = 0;

        while (i < N && !shard_is_writable(broker_find_shard(f->servers[i].broker, shard)))
                i++;
        ASSERT_LT(i, N);
        f->address = (struct address){ .host = f->servers[i].name, .port = SIM_SERVER_PORT };
        f->wire = (struct broker_fixture){ .world = f->world, .address = &f->address };
        broker_client_connect(c, &f->wire);
}

static enum drmq_error ask(struct fixture *f, uint64_t shard, uint16_t type, const void *message) {
        struct broker_reply *r;
        struct broker_client c;
        enum drmq_error error;

        connect_to_leader(f, shard, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        broker_reply_free(r);
        broker_client_end(&c);
        return error;
}

TEST(while_a_node_does_not_know_groups_there_are_none) {
        Drmq__Proto__GroupJoinRequest m = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT, *ps = &p;
        struct broker_client c;
        struct fixture f;

        begin(&f, (const uint64_t[]){ 0, 0, FEATURE_LEVEL_GROUPS - 1 });
        assert_level(&f, FEATURE_LEVEL_GROUPS - 1);
        connect_to_leader(&f, SHARD_METADATA, &c);
        p.partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        m.group = (char *) "g";
        m.member = 1;
        m.name = (char *) "test:1";
        m.partition = &ps;
        m.n_partition = 1;
        ASSERT_EQ(ask(&f, SHARD_FIRST, FRAME_GROUP_JOIN, &m), DRMQ_ERROR_NOT_PERMITTED);

        restart(&f, 2, FEATURE_LEVEL_GROUPS);
        ASSERT_EQ(ask(&f, SHARD_FIRST, FRAME_GROUP_JOIN, &m), DRMQ_ERROR_NONE);
        ASSERT_NULL(f.verdict.checker);
        end(&f);
}

/* A change is made all the same: only that it was is not known, when it comes late once more. */
TEST(while_a_node_does_not_know_calls_none_is_logged) {
        Drmq__Proto__ConfigChangeRequest m = DRMQ__PROTO__CONFIG_CHANGE_REQUEST__INIT;
        struct fixture f;

        begin(&f, (const uint64_t[]){ 0, 0, FEATURE_LEVEL_CALLS - 1 });
        assert_level(&f, FEATURE_LEVEL_CALLS - 1);
        m.key = (char *) "topics.partitions";
        m.value = (char *) "7";
        m.call = 1;
        ASSERT_EQ(ask(&f, SHARD_METADATA, FRAME_CONFIG_CHANGE, &m), DRMQ_ERROR_NONE);
        run(&f, USEC_PER_SEC);
        for (unsigned i = 0; i < N; i++) {
                ASSERT_EQ(f.servers[i].broker->default_partitions, 7);
                ASSERT_EQ(broker_metadata_state(f.servers[i].broker)->n_calls, 0);
        }

        restart(&f, 2, FEATURE_LEVEL_CALLS);
        ASSERT_EQ(ask(&f, SHARD_METADATA, FRAME_CONFIG_CHANGE, &m), DRMQ_ERROR_NONE);
        run(&f, USEC_PER_SEC);
        for (unsigned i = 0; i < N; i++)
                ASSERT_TRUE(state_has_done(broker_metadata_state(f.servers[i].broker), m.call));
        ASSERT_NULL(f.verdict.checker);
        end(&f);
}
