/* SPDX-License-Identifier: Apache-2.0 */

/* The feature level of a cluster: raised by a logged decision once all nodes offer it, never taken
 * back, and who cannot do it is refused. Until then nothing is logged that one of them would not know.
 * Whole brokers in the simulated world. */

#include <stdlib.h>

#include "base/problems.h"
#include "drmqd/core/cluster/birth-record.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/level.h"
#include "drmqd/core/peer/peer.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/checkers/check.h"
#include "tests/sim/world/server.h"

#define N 3u
#define FLOOR FEATURE_LEVEL_FLOOR
#define OLD_LEVEL 5u

struct fixture {
        struct sim_trace trace;
        struct sim_world *world;
        struct sim_verdict verdict;
        struct sim_server servers[N];
        struct broker_fixture wire; /* for clients, to @address */
        struct address address;
};

/* F2 and F5 of cluster/floor.h */
static void assert_no_early_writes(const struct broker *b) {
        for (size_t i = 0; b && !broker_has_floor(b) && i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                ASSERT_FALSE(shard_is_writable(s));
                ASSERT_TRUE(s->number == SHARD_METADATA || shard_is_alone(s) ||
                            raft_role(s->raft) == RAFT_FOLLOWER);
        }
}

static void run(struct fixture *f, usec_t usec) {
        const usec_t until = sim_world_now(f->world) + usec;

        while (sim_world_now(f->world) < until) {
                usec_t next = until;

                for (unsigned i = 0; i < N; i++) {
                        assert_no_early_writes(f->servers[i].broker);
                        sim_server_settle(f->servers + i);
                }
                for (unsigned i = 0; i < N; i++)
                        next = MIN(next, sim_server_next_usec(f->servers + i));
                (void) sim_world_step(f->world, next);
        }
}

/* The first @n servers are a cluster. None is started. */
static void prepare(struct fixture *f, uint64_t seed, unsigned n) {
        *f = (struct fixture){};
        sim_trace_init(&f->trace,
                       /* is_hashed= */ false,
                       /* is_printed= */ getenv("DRMQ_TEST_TRACE") != NULL);
        ASSERT_OK(sim_world_new(seed, &f->trace, &f->world));
        sim_world_net(f->world)->config.break_per_million = 0;
        for (unsigned i = 0; i < N; i++) {
                sim_server_init(f->servers + i, i + 1, f->world, &f->verdict, 100 * seed + i);
                sim_server_set_peers(f->servers + i, n);
                f->servers[i].restart_usec = USEC_INFINITY;
        }
}

static void begin(struct fixture *f, const uint64_t levels[static N]) {
        prepare(f, 1, N);
        for (unsigned i = 0; i < N; i++) {
                f->servers[i].config.feature_level = levels[i];
                sim_server_start(f->servers + i);
        }
        run(f, 10 * USEC_PER_SEC);
}

/* Gives @n servers the directories of a cluster that an older release has bootstrapped. */
static void prepare_old(struct fixture *f, uint64_t seed, unsigned n) {
        static struct birth_record record;
        struct datadir *dirs[N];
        char *what = NULL;

        prepare(f, seed, n);
        record = (struct birth_record){
                .cluster_id = { 1 },
                .time_ms = 1,
                .feature_level = OLD_LEVEL,
                .n_members = n,
        };
        for (unsigned i = 0; i < n; i++) {
                ASSERT_OK(datadir_open(sim_disk_io(f->servers[i].disk),
                                       SIM_SERVER_DATA_DIR,
                                       i + 1,
                                       /* tracer= */ NULL,
                                       dirs + i,
                                       &what));
                record.members[i].node_id = i + 1;
                record.members[i].incarnation = identity_incarnation(datadir_identity(dirs[i]));
                memcpy(record.members[i].address,
                       f->servers[i].address,
                       sizeof(f->servers[i].address));
        }
        for (unsigned i = 0; i < n; i++) {
                ASSERT_OK(birth_settle(dirs[i], &record));
                datadir_free(dirs[i]);
        }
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

        begin(&f, (const uint64_t[]){ FLOOR + 1, FLOOR + 1, FLOOR });
        assert_level(&f, FLOOR);
        restart(&f, 2, FLOOR + 1);
        assert_level(&f, FLOOR + 1);
        ASSERT_NULL(f.verdict.checker);
        end(&f);
}

TEST(a_rolling_upgrade_raises_it_at_its_end_alone) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ FLOOR, FLOOR, FLOOR });
        for (unsigned i = 0; i < N; i++) {
                assert_level(&f, FLOOR);
                restart(&f, i, FLOOR + 2);
        }
        assert_level(&f, FLOOR + 2);
        ASSERT_NULL(f.verdict.checker);
        end(&f);
}

TEST(it_is_never_taken_back_and_who_offers_less_stops_and_says_why) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ FLOOR + 1, FLOOR + 1, FLOOR + 1 });
        assert_level(&f, FLOOR + 1);
        ASSERT_NULL(f.verdict.checker);
        restart(&f, 2, FLOOR);
        ASSERT_STREQ(f.verdict.checker, "running");
        ASSERT_NOT_NULL(strstr(f.verdict.text, "uses feature level 15"));
        ASSERT_NOT_NULL(strstr(f.verdict.text, "offers only level 14"));
        ASSERT_EQ(level_at(&f, 0), FLOOR + 1);
        ASSERT_EQ(level_at(&f, 1), FLOOR + 1);

        restart(&f, 2, FLOOR + 1);
        assert_level(&f, FLOOR + 1);
        ASSERT_TRUE(link_to(&f, 0, 3).is_up);
        end(&f);
}

TEST(who_knows_nothing_of_the_cluster_and_offers_less_is_refused_by_it) {
        struct fixture f;

        begin(&f, (const uint64_t[]){ FLOOR + 1, FLOOR + 1, FLOOR + 1 });
        assert_level(&f, FLOOR + 1);
        f.servers[2].config.feature_level = FLOOR;
        sim_server_wipe(f.servers + 2, USEC_PER_SEC);
        run(&f, 10 * USEC_PER_SEC);
        ASSERT_FALSE(link_to(&f, 0, 3).is_up);
        ASSERT_NOT_NULL(strstr(link_to(&f, 0, 3).error, "feature level"));
        ASSERT_NOT_NULL(strstr(link_to(&f, 2, 1).error, "feature level"));
        ASSERT_FALSE(f.servers[2].is_ready);

        restart(&f, 2, FLOOR + 1); /* as it was before */
        assert_level(&f, FLOOR + 1);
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

static enum drmq_error ask(struct fixture *f, unsigned i, uint16_t type, const void *message) {
        struct broker_reply *r;
        struct broker_client c;
        enum drmq_error error;

        f->address = (struct address){ .host = f->servers[i].name, .port = SIM_SERVER_PORT };
        f->wire = (struct broker_fixture){ .world = f->world, .address = &f->address };
        broker_client_connect(&c, &f->wire);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        broker_reply_free(r);
        broker_client_end(&c);
        return error;
}

static size_t n_pending(const struct fixture *f, unsigned i) {
        _cleanup_(problem_list_done) struct problem_list l = {};

        broker_list_problems(f->servers[i].broker, &l);
        return problem_list_count(&l, PROBLEM_UPGRADE_PENDING);
}

/* Finds the first entry after those of the bootstrap that is not a no-op. */
static int find_first_entry(void *userdata, const struct entry *e) {
        uint64_t *level = userdata;

        if (*level == 0 && e->kind != ENTRY_NOOP) {
                const uint8_t *body = e->body;

                ASSERT_EQ(e->kind, ENTRY_ADMIN);
                ASSERT_EQ(e->body_bytes, 2);
                ASSERT_EQ(body[0], ADMIN_FEATURE_LEVEL);
                *level = body[1];
        }
        return 0;
}

/* The first @n servers are at the floor, logged it before anything else, and have a leader for each shard. */
static void assert_raised(struct fixture *f, unsigned n) {
        const Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        unsigned n_writable = 0;

        ASSERT_NULL(f->verdict.checker);
        for (unsigned i = 0; i < n; i++) {
                const struct broker *b = f->servers[i].broker;
                struct shard_log *log = broker_metadata(b)->log;
                uint64_t level = 0;

                ASSERT_GE(level_at(f, i), FLOOR);
                ASSERT_OK(shard_log_replay(
                        log, 3, shard_log_written_index(log), find_first_entry, &level));
                ASSERT_EQ(level, FLOOR);
                ASSERT_EQ(n_pending(f, i), 0);
                ASSERT_EQ(ask(f, i, FRAME_METADATA, &q), DRMQ_ERROR_NONE);
                for (size_t k = 0; k < b->n_shards; k++)
                        n_writable += shard_is_writable(b->shards[k]);
        }
        ASSERT_EQ(n_writable, BIRTH_SHARDS);
}

TEST(old_data_is_served_only_after_a_majority_has_raised_it) {
        const Drmq__Proto__MetadataRequest metadata = DRMQ__PROTO__METADATA_REQUEST__INIT;
        const Drmq__Proto__StatusRequest status = DRMQ__PROTO__STATUS_REQUEST__INIT;
        struct fixture f;

        prepare_old(&f, 1, N);
        sim_server_start(f.servers);
        run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(level_at(&f, 0), OLD_LEVEL);
        ASSERT_EQ(n_pending(&f, 0), 1);
        ASSERT_EQ(ask(&f, 0, FRAME_METADATA, &metadata), DRMQ_ERROR_UNBORN);
        ASSERT_EQ(ask(&f, 0, FRAME_STATUS, &status), DRMQ_ERROR_NONE);

        sim_server_start(f.servers + 1);
        run(&f, 10 * USEC_PER_SEC);
        assert_raised(&f, 2);
        sim_server_start(f.servers + 2);
        run(&f, 10 * USEC_PER_SEC);
        assert_raised(&f, N);
        end(&f);
}

/* Runs until a server has crashed at its @step-th change of the disk, or all have the floor. Returns the former. */
static bool crash_during_rise(struct fixture *f, unsigned n, unsigned victim, unsigned step) {
        unsigned n_raised = 0;

        for (unsigned i = 0; i < n; i++)
                sim_server_start(f->servers + i);
        sim_disk_crash_at(f->servers[victim].disk, step);
        while (n_raised < n && !sim_disk_has_crashed(f->servers[victim].disk)) {
                ASSERT_LT(sim_world_now(f->world), USEC_PER_MINUTE);
                (void) sim_world_step(f->world, sim_world_now(f->world) + USEC_PER_SEC);
                n_raised = 0;
                for (unsigned i = 0; i < n; i++) {
                        assert_no_early_writes(f->servers[i].broker);
                        n_raised += broker_has_floor(f->servers[i].broker);
                }
        }
        return sim_disk_has_crashed(f->servers[victim].disk);
}

TEST(the_rise_survives_a_crash_and_a_power_cut_at_every_step, .timeout_sec = 120) {
        static const struct {
                unsigned n, victim;
                bool takes_all;
        } cases[] = { { 1, 0, true },  { N, 0, true },  { N, 1, true }, { N, 2, true },
                      { N, 0, false }, { N, 1, false }, { N, 2, false } };

        for (size_t c = 0; c < ELEMENTSOF(cases); c++) {
                const unsigned n = cases[c].n, victim = cases[c].victim;
                bool has_crashed = true;
                unsigned round;

                for (round = 2; has_crashed; round++) {
                        struct fixture f;

                        prepare_old(&f, 1 + c, n);
                        has_crashed = crash_during_rise(&f, n, victim, round / 2);
                        for (unsigned i = 0; i < n; i++)
                                if (i == victim || cases[c].takes_all)
                                        sim_server_end(f.servers + i,
                                                       /* power_cut= */ round % 2,
                                                       USEC_PER_SEC);
                        run(&f, 6 * USEC_PER_SEC);
                        assert_raised(&f, n);
                        end(&f);
                }
                ASSERT_GT(round, 8);
        }
}

TEST(a_single_node_with_a_full_disk_serves_reads_and_rises_when_there_is_room) {
        const Drmq__Proto__MetadataRequest metadata = DRMQ__PROTO__METADATA_REQUEST__INIT;
        Drmq__Proto__ConfigChangeRequest change = DRMQ__PROTO__CONFIG_CHANGE_REQUEST__INIT;
        struct fixture f;

        change.key = (char *) "topics.partitions";
        change.value = (char *) "7";
        prepare_old(&f, 1, 1);
        f.servers[0].has_disk_faults = true;
        sim_disk_set_capacity(f.servers[0].disk, sim_disk_used_bytes(f.servers[0].disk) + 65536);
        sim_server_start(f.servers);
        /* The no-op still fits into the log, but the entry after it has to wait. */
        shard_hold(broker_metadata(f.servers[0].broker), /* is_held= */ true);
        run(&f, USEC_PER_SEC / 2);
        ASSERT_OK(shard_log_roll(
                broker_metadata(f.servers[0].broker)->log)); /* finds the disk full */
        run(&f, 10 * USEC_PER_SEC);
        ASSERT_NULL(f.verdict.checker);
        ASSERT_TRUE(f.servers[0].is_ready);
        ASSERT_EQ(level_at(&f, 0), OLD_LEVEL);
        ASSERT_EQ(n_pending(&f, 0), 1);
        ASSERT_EQ(ask(&f, 0, FRAME_METADATA, &metadata), DRMQ_ERROR_NONE);
        ASSERT_EQ(ask(&f, 0, FRAME_CONFIG_CHANGE, &change), DRMQ_ERROR_DISK_FULL);

        sim_disk_set_capacity(f.servers[0].disk, 0);
        shard_hold(broker_metadata(f.servers[0].broker), /* is_held= */ false);
        run(&f, 10 * USEC_PER_SEC);
        assert_raised(&f, 1);
        end(&f);
}
