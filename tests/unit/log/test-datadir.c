/* SPDX-License-Identifier: Apache-2.0 */
/* A node's directory: identity, lock, shards, and what a crash, damage or a stranger does to
 * them. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "log/datadir.h"
#include "log/format.h"
#include "log/hardstate.h"
#include "log/shard-log.h"
#include "io/io-posix.h"
#include "tests/lib/test.h"
#include "tests/sim/world/disk.h"

struct fixture {
        struct sim_disk *disk;
        struct io *io;
        struct datadir *dir;
        char *what;
};

static void fixture_init(struct fixture *f, uint64_t seed) {
        *f = (struct fixture){};
        ASSERT_OK(sim_disk_new(seed, &f->disk));
        f->io = sim_disk_io(f->disk);
}

static int open_dir(struct fixture *f, uint64_t node_id) {
        f->what = mem_free(f->what);
        f->dir = datadir_free(f->dir);
        return datadir_open(f->io, "node1", node_id, /* tracer= */ NULL, &f->dir, &f->what);
}

static void fixture_done(struct fixture *f) {
        f->dir = datadir_free(f->dir);
        f->what = mem_free(f->what);
        f->disk = sim_disk_free(f->disk);
}

static void power_cut(struct fixture *f) {
        sim_disk_power_cut(f->disk);
        f->dir = datadir_free(f->dir);
        sim_disk_restart(f->disk);
}

static bool exists(struct fixture *f, const char *path) {
        struct io_stat st;

        return io_stat(f->io, path, &st) >= 0;
}

static void put_file(struct fixture *f, const char *path) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;

        ASSERT_OK(io_open(f->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
        ASSERT_OK(io_pwrite(file, "x", 1, 0));
        ASSERT_OK(io_fdatasync(file));
}

TEST(first_start_makes_the_directory_and_later_ones_find_it) {
        struct node_identity identity;
        struct fixture f;
        const uint64_t *shards;
        size_t n;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 7));
        identity = *datadir_identity(f.dir);
        ASSERT_EQ(identity.node_id, 7);
        ASSERT_STREQ(datadir_path(f.dir), "node1");

        /* Given in any order, listed in rising order. */
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 2 }));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 0 }));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }));
        ASSERT_ERROR(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }), EEXIST);

        power_cut(&f);
        ASSERT_OK(open_dir(&f, 0));
        ASSERT_MEM(datadir_identity(f.dir), &identity, sizeof(identity));
        shards = datadir_shards(f.dir, &n);
        ASSERT_EQ(n, 3);
        for (uint64_t i = 0; i < 3; i++)
                ASSERT_EQ(shards[i], i);
        ASSERT_TRUE(datadir_has_shard(f.dir, 2));
        ASSERT_FALSE(datadir_has_shard(f.dir, 3));
        fixture_done(&f);
}

TEST(two_directories_are_two_incarnations) {
        struct node_identity first;
        struct datadir *other;
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 0));
        first = *datadir_identity(f.dir);
        ASSERT_EQ(first.node_id, 1);
        ASSERT_OK(datadir_open(f.io, "node2", 0, NULL, &other, NULL));
        ASSERT_NE(memcmp(first.incarnation, datadir_identity(other)->incarnation, 16), 0);
        datadir_free(other);
        fixture_done(&f);
}

static const uint8_t cluster_a[16] = { 1, 2, 3 }, cluster_b[16] = { 4, 5, 6 };

static int settle(struct fixture *f, const uint8_t cluster_id[16]) {
        const struct entry entries[] = {
                {
                        .index = 1,
                        .term = 1,
                        .append_time_ms = 99,
                        .kind = ENTRY_MEMBERSHIP,
                        .body = (const uint8_t *) "who",
                        .body_bytes = 3,
                },
                {
                        .index = 2,
                        .term = 1,
                        .append_time_ms = 99,
                        .kind = ENTRY_ADMIN,
                        .body = (const uint8_t *) "what",
                        .body_bytes = 4,
                },
        };
        const struct datadir_shard shards[] = {
                { .number = 1, .entries = entries, .n_entries = 1 },
                { .number = 0, .entries = entries, .n_entries = 2 },
        };

        return datadir_settle(f->dir, cluster_id, shards, ELEMENTSOF(shards));
}

static int count_entry(void *userdata, const struct entry *e) {
        unsigned *n = userdata;

        (*n)++;
        ASSERT_EQ(e->index, *n);
        ASSERT_EQ(e->term, 1);
        ASSERT_EQ(e->append_time_ms, 99);
        ASSERT_MEM(e->body, e->index == 1 ? "who" : "what", e->body_bytes);
        return 0;
}

static void on_index(void *userdata, uint64_t index) {
        (void) userdata;
        (void) index;
}

static void on_nothing(void *userdata) {
        (void) userdata;
}

static void on_failed(void *userdata, int error, const char *what) {
        (void) userdata;
        (void) error;
        (void) what;
        ASSERT_TRUE(false);
}

/* The shard's log begins with what it was made with, known to be durable and committed. */
static void assert_begun(struct fixture *f, uint64_t shard, unsigned n_entries) {
        static const struct shard_log_events events = {
                .on_synced = on_index,
                .on_hardstate_saved = on_nothing,
                .on_truncated = on_index,
                .on_drained = on_nothing,
                .on_failed = on_failed,
        };
        _cleanup_(mem_freep) char *path = datadir_shard_path(f->dir, shard);
        struct recovery_report report;
        struct shard_log *l;
        unsigned n = 0;

        ASSERT_OK(shard_log_open(f->io,
                                 &(struct shard_log_config){
                                         .dir = path,
                                         .shard = shard,
                                         .segment_bytes = SEGMENT_BYTES_MIN,
                                         .group_bytes = GROUP_BYTES_DEFAULT,
                                         .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                                 },
                                 &events,
                                 NULL,
                                 &l,
                                 &report));
        ASSERT_EQ(report.named_durable_index, n_entries);
        ASSERT_EQ(shard_log_commit_index(l), n_entries);
        ASSERT_EQ(shard_log_last_index(l), n_entries);
        ASSERT_EQ(report.n_damaged_regions, 0);
        ASSERT_OK(shard_log_replay(l, 1, n_entries, count_entry, &n));
        ASSERT_EQ(n, n_entries);
        shard_log_free(l);
}

TEST(a_new_directory_belongs_to_no_cluster_until_it_is_settled_once) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 3));
        ASSERT_TRUE(cluster_id_is_null(datadir_identity(f.dir)->cluster_id));
        ASSERT_NE(identity_incarnation(datadir_identity(f.dir)), 0);
        ASSERT_OK(settle(&f, cluster_a));
        ASSERT_ERROR(settle(&f, cluster_b), EEXIST);

        power_cut(&f);
        ASSERT_OK(open_dir(&f, 3));
        ASSERT_MEM(datadir_identity(f.dir)->cluster_id, cluster_a, 16);
        ASSERT_TRUE(datadir_has_shard(f.dir, 0));
        ASSERT_TRUE(datadir_has_shard(f.dir, 1));
        assert_begun(&f, 0, 2);
        assert_begun(&f, 1, 1);
        ASSERT_ERROR(settle(&f, cluster_b), EEXIST);
        fixture_done(&f);
}

/* Every changing operation of it fails in the middle, with the power: all of it is there, or
 * nothing. */
TEST(a_crash_at_any_step_of_settling_leaves_all_or_nothing) {
        for (uint64_t seed = 0; seed < 4; seed++) {
                unsigned n_before = 0, n_after = 0;

                for (uint64_t n = 1;; n++) {
                        bool is_settled, has_crashed;
                        struct fixture f;

                        fixture_init(&f, seed * 1000 + n);
                        ASSERT_OK(open_dir(&f, 2));
                        sim_disk_crash_at(f.disk, n);
                        is_settled = settle(&f, cluster_a) >= 0;
                        has_crashed = sim_disk_has_crashed(f.disk);
                        if (seed % 2 == 0) {
                                sim_disk_kill(f.disk);
                                f.dir = datadir_free(f.dir);
                                sim_disk_restart(f.disk);
                        } else
                                power_cut(&f);

                        ASSERT_OK(open_dir(&f, 2));
                        if (cluster_id_is_null(datadir_identity(f.dir)->cluster_id)) {
                                size_t n_shards;

                                ASSERT_FALSE(is_settled);
                                (void) datadir_shards(f.dir, &n_shards);
                                ASSERT_EQ(n_shards, 0);
                                ASSERT_FALSE(exists(&f, "node1/shard-0"));
                                ASSERT_OK(settle(&f, cluster_b));
                                ASSERT_MEM(datadir_identity(f.dir)->cluster_id, cluster_b, 16);
                                n_before++;
                        } else {
                                ASSERT_MEM(datadir_identity(f.dir)->cluster_id, cluster_a, 16);
                                n_after++;
                        }
                        assert_begun(&f, 0, 2);
                        assert_begun(&f, 1, 1);
                        fixture_done(&f);
                        if (!has_crashed)
                                break;
                }
                ASSERT_GT(n_before, 5);
                ASSERT_GT(n_after, 0);
        }
}

TEST(a_directory_in_use_is_refused) {
        struct datadir *second = NULL;
        char *what = NULL;
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 0));
        ASSERT_ERROR(datadir_open(f.io, "node1", 0, NULL, &second, &what), EBUSY);
        ASSERT_NULL(second);
        ASSERT_STREQ(what, "node1 is in use by another process");
        mem_free(what);
        fixture_done(&f);
}

TEST(the_directory_of_another_node_is_refused) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 3));
        ASSERT_ERROR(open_dir(&f, 4), EXDEV);
        ASSERT_STREQ(
                f.what,
                "node1 belongs to node 3, not to node 4. Remove node.id to keep its data. To put this machine into another cluster, use \"drmqctl cluster join\" or an empty data directory");
        ASSERT_OK(open_dir(&f, 3));
        fixture_done(&f);
}

TEST(foreign_files_are_refused_and_left_alone) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(io_mkdir(f.io, "node1"));
        put_file(&f, "node1/letter.txt");
        ASSERT_ERROR(open_dir(&f, 0), ENOTEMPTY);
        ASSERT_STREQ(f.what, "node1 is not a DRMQ data directory: it contains \"letter.txt\"");
        ASSERT_FALSE(exists(&f, "node1/lock"));
        ASSERT_TRUE(exists(&f, "node1/letter.txt"));
        fixture_done(&f);
}

TEST(a_missing_parent_is_not_made) {
        struct datadir *d = NULL;
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_ERROR(datadir_open(f.io, "no/node1", 0, NULL, &d, NULL), ENOENT);
        fixture_done(&f);
}

TEST(one_damaged_copy_is_repaired_two_stop_the_node) {
        for (unsigned copy = 0; copy < 2; copy++) {
                struct node_identity identity;
                struct fixture f;

                fixture_init(&f, 1);
                ASSERT_OK(open_dir(&f, 0));
                ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 0 }));
                identity = *datadir_identity(f.dir);
                f.dir = datadir_free(f.dir);

                ASSERT_OK(sim_disk_flip_bit(f.disk, "node1/node", copy * NODE_COPY_BYTES + 40, 3));
                ASSERT_OK(open_dir(&f, 0));
                ASSERT_MEM(datadir_identity(f.dir), &identity, sizeof(identity));
                f.dir = datadir_free(f.dir);

                /* It was repaired: the other one may go now. */
                ASSERT_OK(sim_disk_flip_bit(f.disk, "node1/node", !copy * NODE_COPY_BYTES + 40, 3));
                ASSERT_OK(open_dir(&f, 0));
                ASSERT_TRUE(datadir_has_shard(f.dir, 0));
                f.dir = datadir_free(f.dir);

                ASSERT_OK(sim_disk_flip_bit(f.disk, "node1/node", 40, 3));
                ASSERT_OK(sim_disk_flip_bit(f.disk, "node1/node", NODE_COPY_BYTES + 9, 3));
                ASSERT_ERROR(open_dir(&f, 0), EBADMSG);
                ASSERT_STREQ(f.what, "node1/node: both copies are corrupt");
                ASSERT_TRUE(exists(&f, "node1/shard-0/hardstate"));
                fixture_done(&f);
        }
}

TEST(a_copy_that_cannot_be_read_counts_as_damaged) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 5));
        f.dir = datadir_free(f.dir);
        ASSERT_OK(sim_disk_break_range(f.disk, "node1/node", 0, NODE_COPY_BYTES));
        ASSERT_OK(open_dir(&f, 5));
        fixture_done(&f);
}

TEST(a_missing_node_file_is_never_made_again) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 0));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }));
        f.dir = datadir_free(f.dir);
        ASSERT_OK(io_unlink(f.io, "node1/node"));

        ASSERT_ERROR(open_dir(&f, 0), EBADMSG);
        ASSERT_TRUE(strstr(f.what, "missing") != NULL);
        ASSERT_FALSE(exists(&f, "node1/node"));
        ASSERT_TRUE(exists(&f, "node1/shard-1/hardstate"));
        fixture_done(&f);
}

TEST(a_listed_shard_that_is_missing_stops_the_node) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 0));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 0 }));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }));
        f.dir = datadir_free(f.dir);
        ASSERT_OK(io_rename(f.io, "node1/shard-1", "gone"));

        ASSERT_ERROR(open_dir(&f, 0), EBADMSG);
        ASSERT_STREQ(f.what, "node1/shard-1 is missing");
        ASSERT_FALSE(exists(&f, "node1/shard-1"));
        fixture_done(&f);
}

TEST(unlisted_shards_and_what_is_incoming_are_removed) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 0));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 0 }));
        f.dir = datadir_free(f.dir);
        ASSERT_OK(io_mkdir(f.io, "node1/shard-4"));
        put_file(&f, "node1/shard-4/hardstate");
        ASSERT_OK(io_mkdir(f.io, "node1/incoming/shard-5"));
        put_file(&f, "node1/incoming/shard-5/hardstate");
        put_file(&f, "node1/notes"); /* not ours, not in the way */

        ASSERT_OK(open_dir(&f, 0));
        ASSERT_FALSE(exists(&f, "node1/shard-4"));
        ASSERT_FALSE(exists(&f, "node1/incoming/shard-5"));
        ASSERT_TRUE(exists(&f, "node1/incoming"));
        ASSERT_TRUE(exists(&f, "node1/shard-0"));
        ASSERT_TRUE(exists(&f, "node1/notes"));
        fixture_done(&f);
}

/* Its process ended behind the rename; what is removed then must not come back in part. */
TEST(a_snapshot_that_is_being_removed_does_not_come_back_in_part) {
        for (uint64_t seed = 0; seed < 20; seed++) {
                struct fixture f;

                fixture_init(&f, seed);
                ASSERT_OK(open_dir(&f, 0));
                f.dir = datadir_free(f.dir);
                ASSERT_OK(io_mkdir(f.io, "node1/snapshots"));
                ASSERT_OK(io_mkdir(f.io, "node1/snapshots/a"));
                put_file(&f, "node1/snapshots/a/contents");
                ASSERT_OK(io_sync_dir(f.io, "node1/snapshots/a"));
                ASSERT_OK(io_sync_dir(f.io, "node1/snapshots"));
                ASSERT_OK(io_sync_dir(f.io, "node1"));

                ASSERT_OK(io_rename(f.io, "node1/snapshots/a", "node1/incoming/deleted"));
                ASSERT_OK(open_dir(&f, 0));
                power_cut(&f);
                ASSERT_FALSE(exists(&f, "node1/snapshots/a"));
                fixture_done(&f);
        }
}

TEST(a_newer_format_is_refused) {
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 0));
        f.dir = datadir_free(f.dir);
        {
                _cleanup_(io_file_unrefp) struct io_file *file = NULL;
                uint8_t block[NODE_COPY_BYTES];

                ASSERT_OK(io_open(f.io, "node1/node", IO_OPEN_READ | IO_OPEN_WRITE, &file));
                ASSERT_EQ(io_pread(file, block, sizeof(block), 0, 0), (ssize_t) sizeof(block));
                le32_store(block + 8, LOG_FORMAT_VERSION + 1);
                le32_store(block, crc32c(0, block + 4, sizeof(block) - 4));
                ASSERT_OK(io_pwrite(file, block, sizeof(block), 0));
                ASSERT_OK(io_fdatasync(file));
        }
        ASSERT_ERROR(open_dir(&f, 0), EPROTONOSUPPORT);
        ASSERT_STREQ(f.what, "node1/node was written in a newer format");
        fixture_done(&f);
}

/* Every changing operation of a first start and of making two shards fails in the middle, with the
 * power. */
TEST(a_crash_at_any_step_of_creation_is_survived) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                for (uint64_t n = 1;; n++) {
                        struct node_identity identity = {};
                        bool was_open, has_0 = false, has_1 = false;
                        struct fixture f;

                        fixture_init(&f, seed * 1000 + n);
                        sim_disk_crash_at(f.disk, n);
                        was_open = open_dir(&f, 2) >= 0;
                        if (was_open) {
                                identity = *datadir_identity(f.dir);
                                has_0 = datadir_create_shard(
                                                f.dir, &(struct datadir_shard){ .number = 0 }) >= 0;
                                has_1 = datadir_create_shard(
                                                f.dir, &(struct datadir_shard){ .number = 1 }) >= 0;
                        }
                        if (!sim_disk_has_crashed(f.disk)) {
                                ASSERT_TRUE(has_1);
                                fixture_done(&f);
                                break;
                        }
                        if (seed % 4 == 0) {
                                sim_disk_kill(f.disk);
                                f.dir = datadir_free(f.dir);
                                sim_disk_restart(f.disk);
                        } else
                                power_cut(&f);

                        ASSERT_OK(open_dir(&f, 2));
                        if (was_open)
                                ASSERT_MEM(datadir_identity(f.dir), &identity, sizeof(identity));
                        if (has_0)
                                ASSERT_TRUE(datadir_has_shard(f.dir, 0));
                        if (has_1)
                                ASSERT_TRUE(datadir_has_shard(f.dir, 1));
                        for (uint64_t shard = 0; shard < 2; shard++) {
                                if (!datadir_has_shard(f.dir, shard))
                                        ASSERT_OK(datadir_create_shard(
                                                f.dir, &(struct datadir_shard){ .number = shard }));
                        }

                        power_cut(&f);
                        ASSERT_OK(open_dir(&f, 2));
                        ASSERT_TRUE(datadir_has_shard(f.dir, 0));
                        ASSERT_TRUE(datadir_has_shard(f.dir, 1));
                        fixture_done(&f);
                }
        }
}

TEST(a_shard_that_is_removed_is_gone_and_may_be_made_again) {
        _cleanup_(mem_freep) char *path = NULL, *other = NULL;
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 2));
        for (uint64_t shard = 0; shard < 3; shard++)
                ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = shard }));
        ASSERT_ERROR(datadir_remove_shard(f.dir, 7, /* term= */ 7, &path), ENOENT);
        ASSERT_OK(datadir_remove_shard(f.dir, 1, /* term= */ 7, &path));
        ASSERT_FALSE(datadir_has_shard(f.dir, 1));
        ASSERT_TRUE(datadir_has_shard(f.dir, 0));
        ASSERT_TRUE(datadir_has_shard(f.dir, 2));
        ASSERT_FALSE(exists(&f, "node1/shard-1"));
        ASSERT_TRUE(exists(&f, path));

        /* Before the first one is deleted. */
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }));
        ASSERT_OK(datadir_remove_shard(f.dir, 1, /* term= */ 7, &other));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }));
        ASSERT_OK(datadir_delete(f.io, path));
        ASSERT_OK(datadir_delete(f.io, path));
        ASSERT_FALSE(exists(&f, path));
        ASSERT_TRUE(exists(&f, other)); /* the next start finds it */
        ASSERT_OK(open_dir(&f, 2));
        ASSERT_FALSE(exists(&f, other));
        ASSERT_TRUE(exists(&f, "node1/shard-1/hardstate"));
        fixture_done(&f);
}

static bool is_new(struct fixture *f, const char *path) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct hardstate h;

        ASSERT_OK(hardstate_open(f->io, path, &file, &h));
        ASSERT_TRUE(h.floor.is_blind);
        return h.floor.is_new;
}

/* One that was here would vote twice in a term, and forget what it had. */
TEST(a_shard_is_new_only_where_it_was_not_here) {
        const struct datadir_shard one = { .number = 1, .is_blind = true },
                                   two = { .number = 2, .is_blind = true };
        _cleanup_(mem_freep) char *path = NULL;
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 2));
        ASSERT_OK(datadir_create_shard(f.dir, &one));
        ASSERT_TRUE(is_new(&f, "node1/shard-1/hardstate"));
        ASSERT_OK(datadir_remove_shard(f.dir, 1, /* term= */ 0, &path));
        ASSERT_OK(open_dir(&f, 2));
        ASSERT_OK(datadir_create_shard(f.dir, &one));
        ASSERT_FALSE(is_new(&f, "node1/shard-1/hardstate"));
        ASSERT_OK(datadir_create_shard(f.dir, &two));
        ASSERT_TRUE(is_new(&f, "node1/shard-2/hardstate"));

        fixture_done(&f);
}

static uint64_t term_of_shard(struct fixture *f, const char *path) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct hardstate h;

        ASSERT_OK(hardstate_open(f->io, path, &file, &h));
        return h.term;
}

/* An old leader that does not know that a replica was away must not count on what another one under its name
 * has: it would commit what the others have replaced. */
TEST(a_shard_that_comes_back_is_in_the_term_in_which_it_left) {
        _cleanup_(mem_freep) char *path = NULL, *other = NULL;
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 2));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }));
        ASSERT_EQ(term_of_shard(&f, "node1/shard-1/hardstate"), 0);
        ASSERT_OK(datadir_remove_shard(f.dir, 1, /* term= */ 7, &path));
        ASSERT_OK(open_dir(&f, 2));
        ASSERT_OK(datadir_create_shard(f.dir,
                                       &(struct datadir_shard){ .number = 1, .is_blind = true }));
        ASSERT_EQ(term_of_shard(&f, "node1/shard-1/hardstate"), 7);
        ASSERT_OK(datadir_remove_shard(f.dir, 1, /* term= */ 9, &other));
        ASSERT_OK(datadir_create_shard(f.dir,
                                       &(struct datadir_shard){ .number = 1, .is_blind = true }));
        ASSERT_EQ(term_of_shard(&f, "node1/shard-1/hardstate"), 9);
        fixture_done(&f);
}

static void wipe_file(struct fixture *f, const char *path) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        static const uint8_t zeroes[8192];
        uint64_t size;

        ASSERT_OK(io_open(f->io, path, IO_OPEN_READ | IO_OPEN_WRITE, &file));
        ASSERT_OK(io_file_size(file, &size));
        ASSERT_LE(size, sizeof(zeroes));
        ASSERT_OK(io_pwrite(file, zeroes, size, 0));
}

TEST(a_shard_does_not_come_back_where_its_term_cannot_be_read) {
        _cleanup_(mem_freep) char *path = NULL;
        struct fixture f;

        fixture_init(&f, 1);
        ASSERT_OK(open_dir(&f, 2));
        ASSERT_OK(datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 1 }));
        ASSERT_OK(datadir_remove_shard(f.dir, 1, /* term= */ 7, &path));
        wipe_file(&f, "node1/left-1");
        ASSERT_ERROR(datadir_create_shard(f.dir,
                                          &(struct datadir_shard){ .number = 1, .is_blind = true }),
                     EBADMSG);
        ASSERT_FALSE(datadir_has_shard(f.dir, 1));
        fixture_done(&f);
}

/* It is there, whole and listed, or it is gone. */
TEST(a_crash_at_any_step_of_removal_is_finished_by_the_next_start) {
        unsigned n_there = 0, n_gone = 0;

        for (uint64_t seed = 0; seed < 8; seed++) {
                for (uint64_t n = 1;; n++) {
                        _cleanup_(mem_freep) char *path = NULL;
                        bool is_gone, is_done;
                        struct fixture f;

                        fixture_init(&f, seed * 1000 + n);
                        ASSERT_OK(open_dir(&f, 2));
                        for (uint64_t shard = 0; shard < 2; shard++)
                                ASSERT_OK(datadir_create_shard(
                                        f.dir, &(struct datadir_shard){ .number = shard }));
                        sim_disk_crash_at(f.disk, n);
                        is_gone = datadir_remove_shard(f.dir, 1, /* term= */ 7, &path) >= 0;
                        is_done = is_gone && datadir_delete(f.io, path) >= 0;
                        if (!sim_disk_has_crashed(f.disk)) {
                                ASSERT_TRUE(is_done);
                                fixture_done(&f);
                                break;
                        }
                        if (seed % 4 == 0) {
                                sim_disk_kill(f.disk);
                                f.dir = datadir_free(f.dir);
                                sim_disk_restart(f.disk);
                        } else
                                power_cut(&f);

                        ASSERT_OK(open_dir(&f, 2));
                        ASSERT_TRUE(datadir_has_shard(f.dir, 0));
                        ASSERT_TRUE(exists(&f, "node1/shard-0/hardstate"));
                        if (is_gone)
                                ASSERT_FALSE(datadir_has_shard(f.dir, 1));
                        ASSERT_EQ(exists(&f, "node1/shard-1"), datadir_has_shard(f.dir, 1));
                        if (datadir_has_shard(f.dir, 1))
                                ASSERT_TRUE(exists(&f, "node1/shard-1/hardstate"));
                        else if (path)
                                ASSERT_FALSE(exists(&f, path));
                        n_there += datadir_has_shard(f.dir, 1);
                        n_gone += !datadir_has_shard(f.dir, 1);
                        fixture_done(&f);
                }
        }
        ASSERT_GT(n_there, 0);
        ASSERT_GT(n_gone, 8);
}

TEST(a_failure_at_any_call_leaves_a_directory_that_opens) {
        for (uint64_t n = 1;; n++) {
                struct fixture f;
                unsigned n_left;
                int r;

                fixture_init(&f, n);
                sim_disk_fail(f.disk,
                              SIM_DISK_OPEN | SIM_DISK_WRITE | SIM_DISK_RENAME | SIM_DISK_MKDIR |
                                      SIM_DISK_SYNC_DIR | SIM_DISK_LIST,
                              NULL,
                              n,
                              ENOSPC);
                r = open_dir(&f, 0);
                if (r >= 0)
                        r = datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 0 });
                n_left = sim_disk_fail_clear(f.disk);
                if (n_left == 0)
                        ASSERT_ERROR(r, ENOSPC);

                ASSERT_OK(open_dir(&f, 0));
                if (!datadir_has_shard(f.dir, 0))
                        ASSERT_OK(datadir_create_shard(f.dir,
                                                       &(struct datadir_shard){ .number = 0 }));
                fixture_done(&f);
                if (n_left > 0)
                        break;
        }
}

TEST(no_memory_is_said_and_leaves_nothing_half_done) {
        struct fixture f;

        fixture_init(&f, 1);
        FAULT_SWEEP {
                int r = open_dir(&f, 0);

                if (r >= 0 && !datadir_has_shard(f.dir, 0))
                        r = datadir_create_shard(f.dir, &(struct datadir_shard){ .number = 0 });
                f.dir = datadir_free(f.dir);
                f.what = mem_free(f.what);
                if (r < 0)
                        ASSERT_ERROR(r, ENOMEM);
        }
        ASSERT_OK(open_dir(&f, 0));
        ASSERT_TRUE(datadir_has_shard(f.dir, 0));
        fixture_done(&f);
}

static void check_owner(const char *folder, const char *path, uid_t uid) {
        _cleanup_(mem_freep) char *whole = mem_asprintf("%s/%s", folder, path);
        struct stat st;

        ASSERT_OK(lstat(whole, &st));
        ASSERT_EQ(st.st_uid, uid);
}

/* drmqctl(1) may be started by root while the node is somebody else: it could not start again. */
TEST(what_root_makes_there_is_the_owners) {
        _cleanup_(mem_freep) char *node = mem_asprintf("%s/node1", test_tmpdir());
        _cleanup_(io_posix_freep) struct io *io = NULL;
        struct datadir *d = NULL;

        if (geteuid() != 0)
                test_skip("only root can give files away");

        ASSERT_OK(io_posix_new(/* root= */ NULL, &io));
        ASSERT_OK(mkdir(node, 0700));
        ASSERT_OK(chown(node, 4711, 4712));
        ASSERT_OK(datadir_open(io, node, 1, NULL, &d, NULL));
        ASSERT_OK(datadir_create_shard(d, &(struct datadir_shard){ .number = 0 }));
        d = datadir_free(d);
        check_owner(node, "node", 4711);
        check_owner(node, "incoming", 4711);
        check_owner(node, "shard-0", 4711);
        check_owner(node, "shard-0/hardstate", 4711);
}

/* Whom the folder belongs to puts something else where root has just made something: the calls below are
 * those of libc, with that before or after them. */
static struct { const char *made, *other; /* paths; NULL: nothing happens */ } swap;

static void swap_made(void) {
        if (!swap.made)
                return;
        (void) unlinkat(AT_FDCWD, swap.made, 0);
        (void) unlinkat(AT_FDCWD, swap.made, AT_REMOVEDIR);
        ASSERT_OK(link(swap.other, swap.made));
        swap.made = NULL;
}

int mkdirat(int fd, const char *path, mode_t mode) {
        int r = (int) syscall(SYS_mkdirat, fd, path, mode);

        if (r == 0)
                swap_made();
        return r;
}

int fchown(int fd, uid_t uid, gid_t gid) {
        swap_made();
        return (int) syscall(SYS_fchown, fd, uid, gid);
}

int fchownat(int fd, const char *path, uid_t uid, gid_t gid, int flags) {
        swap_made();
        return (int) syscall(SYS_fchownat, fd, path, uid, gid, flags);
}

TEST(root_gives_away_only_what_it_made) {
        const char *folder = test_tmpdir();
        _cleanup_(mem_freep) char *node = mem_asprintf("%s/node1", folder);
        _cleanup_(mem_freep) char *made = mem_asprintf("%s/node1/made", folder);
        _cleanup_(mem_freep) char *other = mem_asprintf("%s/roots", folder);
        _cleanup_(io_posix_freep) struct io *io = NULL;
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;

        if (geteuid() != 0)
                test_skip("only root can give files away");

        ASSERT_OK(io_posix_new(/* root= */ NULL, &io));
        ASSERT_OK(mkdir(node, 0700));
        ASSERT_OK(chown(node, 4711, 4712));
        ASSERT_OK(mknod(other, S_IFREG | 0600, 0));

        swap.made = made;
        swap.other = other;
        ASSERT_OK(io_open(io, made, IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
        ASSERT_NULL(swap.made);
        check_owner(folder, "roots", 0);

        ASSERT_OK(unlink(made));
        swap.made = made;
        ASSERT_OK(io_mkdir(io, made));
        ASSERT_NULL(swap.made);
        check_owner(folder, "roots", 0);
}

/* The folder of a shard may be one, to another disk; and whom the directory belongs to may have root remove
 * what is left over there. */
TEST(a_link_that_is_left_over_goes_and_what_it_points_to_stays) {
        const char *const links[] = { "shard-9", "incoming/shard-9", "incoming/removed-1-7" };
        const char *folder = test_tmpdir();
        _cleanup_(mem_freep) char *elsewhere = mem_asprintf("%s/elsewhere", folder);
        _cleanup_(io_posix_freep) struct io *io = NULL;
        struct datadir *d = NULL;
        struct io_stat st;

        ASSERT_OK(io_posix_new(folder, &io));
        ASSERT_OK(io_mkdir(io, "elsewhere"));
        ASSERT_OK(io_mkdir(io, "elsewhere/folder"));
        ASSERT_OK(datadir_open(io, "node1", 1, NULL, &d, NULL));
        for (size_t i = 0; i < 2 * ELEMENTSOF(links); i++) {
                _cleanup_(mem_freep) char *link = mem_asprintf("%s/node1/%s", folder, links[i / 2]);
                const bool dangles = i % 2 > 0;
                struct stat found;

                d = datadir_free(d);
                ASSERT_OK(symlink(dangles ? "../../nowhere" : elsewhere, link));
                ASSERT_OK(datadir_open(io, "node1", 1, NULL, &d, NULL));
                ASSERT_LT(lstat(link, &found), 0);
                ASSERT_OK(io_stat(io, "elsewhere/folder", &st));
        }
        d = datadir_free(d);
}

TEST(on_a_real_disk_too) {
        struct datadir *d = NULL, *second = NULL;
        _cleanup_(io_posix_freep) struct io *io = NULL;

        ASSERT_OK(io_posix_new(test_tmpdir(), &io));
        ASSERT_OK(datadir_open(io, "node1", 1, NULL, &d, NULL));
        ASSERT_OK(datadir_create_shard(d, &(struct datadir_shard){ .number = 0 }));
        ASSERT_ERROR(datadir_open(io, "node1", 1, NULL, &second, NULL), EBUSY);
        d = datadir_free(d);
        ASSERT_OK(datadir_open(io, "node1", 1, NULL, &d, NULL));
        ASSERT_TRUE(datadir_has_shard(d, 0));
        d = datadir_free(d);
}
