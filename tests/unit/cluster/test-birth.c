/* SPDX-License-Identifier: Apache-2.0 */

/* How a cluster begins, and who begins it: whole brokers in the simulated world, with a crash at
 * every operation of every disk. */

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/birth.h"
#include "drmqd/core/node/core.h"
#include "log/datadir.h"
#include "offline/walk.h"
#include "tests/lib/test.h"
#include "tests/sim/checkers/check.h"
#include "tests/sim/world/server.h"

#define WAIT_USEC (30 * USEC_PER_SEC)

struct fixture {
        struct sim_trace trace;
        struct sim_world *world;
        struct sim_verdict verdict;
        struct sim_server servers[SIM_SERVERS_MAX];
        struct datadir_info info;
        char said[4096]; /* the last words of a notice */
        unsigned n_servers;
};

static void fixture_init(struct fixture *f, uint64_t seed, unsigned n_servers) {
        *f = (struct fixture){ .n_servers = n_servers };
        sim_trace_init(&f->trace,
                       /* is_hashed= */ false,
                       /* is_printed= */ getenv("DRMQ_TEST_TRACE") != NULL);
        ASSERT_OK(sim_world_new(seed, &f->trace, &f->world));
        for (unsigned i = 0; i < n_servers; i++) {
                sim_server_init(f->servers + i, i + 1, f->world, &f->verdict, seed * 100 + i);
                sim_server_set_peers(f->servers + i, n_servers);
                f->servers[i].restart_usec = USEC_INFINITY; /* each test says when */
        }
}

static void fixture_done(struct fixture *f) {
        for (unsigned i = 0; i < f->n_servers; i++)
                sim_server_done(f->servers + i);
        f->world = sim_world_free(f->world);
}

static void start(struct fixture *f, unsigned i) {
        sim_server_start(f->servers + i);
}

/* @cluster_id: all zero where it belongs to none. */
static void look(struct fixture *f, unsigned i, struct node_identity *ret) {
        struct io *io = sim_disk_io(f->servers[i].disk);

        *ret = (struct node_identity){};
        if (datadir_read(io, SIM_SERVER_DATA_DIR, &f->info) >= 0)
                *ret = f->info.identity;
}

static bool is_born(struct fixture *f, unsigned i) {
        struct node_identity id;

        look(f, i, &id);
        return !cluster_id_is_null(id.cluster_id);
}

static bool are_born(struct fixture *f) {
        for (unsigned i = 0; i < f->n_servers; i++)
                if (!is_born(f, i) || !f->servers[i].process)
                        return false;
        return true;
}

static void run(struct fixture *f, usec_t usec, bool (*is_done)(struct fixture *f)) {
        const usec_t until = sim_world_now(f->world) + usec;

        while (sim_world_now(f->world) < until && !(is_done && is_done(f))) {
                usec_t next = until;

                for (unsigned i = 0; i < f->n_servers; i++)
                        sim_server_settle(f->servers + i);
                for (unsigned i = 0; i < f->n_servers; i++)
                        next = MIN(next, sim_server_next_usec(f->servers + i));
                (void) sim_world_step(f->world, next);
        }
}

/* What @i's log of @shard begins with. */
static int first_entries(struct fixture *f, unsigned i, uint64_t shard, uint8_t *dest, size_t max) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(SIM_SERVER_DATA_DIR, shard);
        struct io *io = sim_disk_io(f->servers[i].disk);
        _cleanup_(walk_freep) struct walk *walk = NULL;
        const uint64_t n_entries = shard == 0 ? 2 : 1;
        struct entry e;
        size_t n = 0;

        ASSERT_OK(walk_new(io, dir, shard, 1, &walk));
        while (walk_next(walk, &e) > 0 && e.index <= n_entries) {
                ASSERT_EQ(e.term, 1);
                ASSERT_TRUE(n + e.body_bytes + 8 <= max);
                memcpy(dest + n, &e.append_time_ms, 8);
                memcpy(dest + n + 8, e.body, e.body_bytes);
                n += 8 + e.body_bytes;
        }
        return (int) n;
}

/* All belong to one cluster, and their logs begin with the same. */
static void assert_one_cluster(struct fixture *f) {
        uint8_t first[4096], other[4096];
        struct node_identity id, another;

        look(f, 0, &id);
        ASSERT_FALSE(cluster_id_is_null(id.cluster_id));
        for (unsigned i = 0; i < f->n_servers; i++) {
                look(f, i, &another);
                ASSERT_MEM(another.cluster_id, id.cluster_id, 16);
                ASSERT_EQ(another.node_id, i + 1);
                ASSERT_EQ(f->info.n_shards, 2);
                for (uint64_t shard = 0; shard < 2; shard++) {
                        int n = first_entries(f, 0, shard, first, sizeof(first));

                        ASSERT_GT(n, 20);
                        ASSERT_EQ(first_entries(f, i, shard, other, sizeof(other)), n);
                        ASSERT_MEM(other, first, (size_t) n);
                }
        }
}

TEST(nodes_that_were_told_of_each_other_found_one_cluster) {
        for (unsigned n = 2; n <= 7; n++) {
                struct fixture f;

                fixture_init(&f, n, n);
                for (unsigned i = n; i > 0; i--)
                        start(&f, i - 1);
                run(&f, WAIT_USEC, are_born);
                assert_one_cluster(&f);
                fixture_done(&f);
        }
}

TEST(none_is_founded_before_all_are_there) {
        struct fixture f;

        fixture_init(&f, 1, 3);
        start(&f, 0);
        start(&f, 1);
        run(&f, WAIT_USEC, NULL);
        ASSERT_FALSE(is_born(&f, 0));
        ASSERT_FALSE(is_born(&f, 1));
        start(&f, 2);
        run(&f, WAIT_USEC, are_born);
        assert_one_cluster(&f);
        fixture_done(&f);
}

TEST(none_is_founded_by_nodes_that_were_told_of_different_ones) {
        struct fixture f;

        fixture_init(&f, 1, 3);
        f.servers[1].config.n_nodes = 1; /* of node 1 only */
        for (unsigned i = 0; i < 3; i++)
                start(&f, i);
        run(&f, WAIT_USEC, NULL);
        for (unsigned i = 0; i < 3; i++)
                ASSERT_FALSE(is_born(&f, i));
        fixture_done(&f);
}

static bool founder_is_born(struct fixture *f) {
        return is_born(f, 0);
}

static bool second_is_born(struct fixture *f) {
        return is_born(f, 1);
}

/* The founder goes before the last one has heard of it: that one copies from who copied. */
TEST(who_comes_late_copies_from_any_founder) {
        struct fixture f;

        fixture_init(&f, 5, 3);
        for (unsigned i = 0; i < 3; i++)
                start(&f, i);
        run(&f, WAIT_USEC, founder_is_born);
        sim_server_end(f.servers + 2, /* power_cut= */ true, 5 * USEC_PER_SEC);
        run(&f, WAIT_USEC, second_is_born);
        ASSERT_FALSE(is_born(&f, 2));
        sim_server_end(f.servers, /* power_cut= */ false, 10 * WAIT_USEC);
        run(&f, WAIT_USEC, NULL);
        ASSERT_TRUE(is_born(&f, 2));
        sim_server_start(f.servers); /* for its disk */
        assert_one_cluster(&f);
        fixture_done(&f);
}

/* Every operation of a disk from the first start until all are born is the last one before the power
 * goes, or the process: with the same commands a cluster is born, and only one. */
static void crash_at_any_operation(unsigned victim) {
        unsigned n_before = 0, n_after = 0;

        for (uint64_t n = 1;; n++) {
                struct fixture f;
                bool has_crashed;

                fixture_init(&f, 1000 * victim + n, 3);
                for (unsigned i = 0; i < 3; i++)
                        start(&f, i);
                sim_disk_crash_at(f.servers[victim].disk, n);
                run(&f, WAIT_USEC, are_born);
                has_crashed = f.servers[victim].n_starts > 1;
                assert_one_cluster(&f);
                if (has_crashed && is_born(&f, victim))
                        n_after++;
                n_before += has_crashed;
                fixture_done(&f);
                if (!has_crashed)
                        break;
        }
        ASSERT_GT(n_before, 40);
        ASSERT_GT(n_after, 0);
}

TEST(a_crash_of_the_founder_at_any_operation_of_a_birth_ends_in_one_cluster) {
        crash_at_any_operation(0);
}

TEST(a_crash_of_the_second_at_any_operation_of_a_birth_ends_in_one_cluster) {
        crash_at_any_operation(1);
}

TEST(a_crash_of_the_last_at_any_operation_of_a_birth_ends_in_one_cluster) {
        crash_at_any_operation(2);
}

/* The founder's disk is lost at any moment: before anybody heard of its cluster another one is
 * founded; after that it does not found again. */
TEST(a_disk_that_is_lost_during_a_birth_makes_no_second_cluster) {
        for (uint64_t usec = 1000; usec < 1500000; usec = usec * 5 / 4) {
                struct node_identity id, another;
                struct fixture f;

                fixture_init(&f, usec, 3);
                for (unsigned i = 0; i < 3; i++)
                        start(&f, i);
                run(&f, usec, NULL);
                sim_server_wipe(f.servers, 200 * USEC_PER_MSEC);
                run(&f, WAIT_USEC, NULL);
                look(&f, 1, &id);
                look(&f, 2, &another);
                ASSERT_FALSE(cluster_id_is_null(id.cluster_id));
                ASSERT_MEM(another.cluster_id, id.cluster_id, 16);
                look(&f, 0, &another);
                if (!cluster_id_is_null(another.cluster_id))
                        ASSERT_MEM(another.cluster_id, id.cluster_id, 16);
                fixture_done(&f);
        }
}

/* A directory of another cluster, of which its node was the only founder. */
static void put_other_cluster(struct fixture *f, unsigned i) {
        struct birth_record record = {
                .cluster_id = { (uint8_t) (i + 1) },
                .time_ms = 1,
                .feature_level = FEATURE_LEVEL_FLOOR,
                .n_members = 1,
        };
        struct io *io = sim_disk_io(f->servers[i].disk);
        struct datadir *d;

        ASSERT_OK(datadir_open(io, SIM_SERVER_DATA_DIR, i + 1, NULL, &d, NULL));
        record.members[0].node_id = i + 1;
        record.members[0].incarnation = identity_incarnation(datadir_identity(d));
        (void) snprintf(record.members[0].address, sizeof(record.members[0].address), "a:1");
        ASSERT_OK(birth_settle(d, &record));
        d = datadir_free(d);
}

static bool third_was_refused(struct fixture *f) {
        return f->servers[2].fatal != 0;
}

TEST(nodes_of_two_clusters_are_refused_by_name) {
        struct fixture f;

        fixture_init(&f, 1, 3);
        put_other_cluster(&f, 0);
        put_other_cluster(&f, 1);
        for (unsigned i = 0; i < 3; i++)
                start(&f, i);
        run(&f, WAIT_USEC, third_was_refused);
        ASSERT_EQ(f.servers[2].fatal, -EXDEV);
        ASSERT_TRUE(strstr(f.verdict.text, "to cluster 01000000") != NULL);
        ASSERT_TRUE(strstr(f.verdict.text, "02000000") != NULL);
        ASSERT_FALSE(is_born(&f, 2));
        fixture_done(&f);
}

/* What a node said before it lost its disk is not held against what it says now. */
TEST(who_belonged_to_another_cluster_and_is_emptied_founds_one_with_those_that_waited) {
        struct fixture f;

        fixture_init(&f, 1, 3);
        put_other_cluster(&f, 0);
        for (unsigned i = 0; i < 3; i++)
                start(&f, i);
        run(&f, WAIT_USEC, NULL);
        ASSERT_FALSE(is_born(&f, 1));
        sim_server_wipe(f.servers, USEC_PER_SEC);
        run(&f, WAIT_USEC, are_born);
        ASSERT_EQ(f.servers[1].n_starts, 1);
        ASSERT_EQ(f.servers[2].n_starts, 1);
        assert_one_cluster(&f);
        fixture_done(&f);
}

/* Two wait to be let in by the third: each says so, and goes on asking in silence. */
TEST(who_is_not_let_in_says_why_once) {
        char before[512] = "";
        unsigned n_said = 0;
        struct fixture f;

        fixture_init(&f, 1, 3);
        put_other_cluster(&f, 0);
        for (unsigned i = 0; i < 3; i++)
                start(&f, i);
        for (unsigned i = 0; i < 10000; i++) {
                const char *words;

                run(&f, USEC_PER_MSEC, NULL);
                words = birth_waits_for(f.servers[1].broker->birth);
                n_said += !streq(words, before);
                (void) snprintf(before, sizeof(before), "%s", words);
        }
        ASSERT_NOT_NULL(strstr(before, "node 2 is not in the cluster"));
        ASSERT_LE(n_said, 3);
        fixture_done(&f);
}
