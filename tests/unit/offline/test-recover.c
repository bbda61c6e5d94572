/* SPDX-License-Identifier: Apache-2.0 */

/* A node that is left becomes a cluster of its own: what it says may be missing, what a crash leaves
 * at every step, and that the new cluster leads, serves, and lets nobody of the old one in. */

#include "offline/recover.h"

#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/birth-record.h"
#include "log/segments/appender.h"
#include "log/hardstate.h"
#include "state/cluster/cluster.h"
#include "state/state.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define DIR BROKER_FIXTURE_DIR

/* The directory of node 2 of three, just born. */
static struct sim_disk *make_disk(uint64_t seed, struct node_identity *ret) {
        struct birth_record record = {
                .cluster_id = { 1, 2, 3 },
                .time_ms = 1000,
                .feature_level = FEATURE_LEVEL_FLOOR,
                .n_members = 3,
        };
        struct sim_disk *disk;
        struct datadir *d;

        ASSERT_OK(sim_disk_new(seed, &disk));
        ASSERT_OK(datadir_open(sim_disk_io(disk), DIR, 2, NULL, &d, NULL));
        for (unsigned i = 0; i < 3; i++) {
                record.members[i].node_id = i + 1;
                record.members[i].incarnation =
                        i == 1 ? identity_incarnation(datadir_identity(d)) : 100 + i;
                (void) snprintf(record.members[i].address,
                                sizeof(record.members[i].address),
                                "node%u:9092",
                                i + 1);
        }
        ASSERT_OK(birth_settle(d, &record));
        *ret = *datadir_identity(d);
        d = datadir_free(d);
        return disk;
}

static bool accepts(void) {
        return true;
}

static bool refuses(void) {
        return false;
}

static int recover_it(struct sim_disk *disk, struct node_identity *ret) {
        _cleanup_(recover_freep) struct recover *rec = NULL;
        _cleanup_(mem_freep) char *what = NULL;
        int r = recover_new(sim_disk_io(disk), DIR, accepts, &rec, &what);

        return r < 0 ? r : recover_run(rec, NULL, ret);
}

TEST(what_there_is_and_what_may_be_missing_is_told) {
        struct node_identity before;
        struct sim_disk *disk = make_disk(1, &before);
        const struct recover_shard *shards;
        struct recover *rec;
        char *what;
        size_t n;

        ASSERT_OK(recover_new(sim_disk_io(disk), DIR, /* accepts_loss= */ NULL, &rec, &what));
        shards = recover_shards(rec, &n);
        ASSERT_EQ(n, 2);
        ASSERT_EQ(recover_n_others(rec), 2);
        for (size_t i = 0; i < 2; i++) {
                ASSERT_EQ(shards[i].number, i);
                ASSERT_TRUE(shards[i].is_here);
                ASSERT_EQ(shards[i].n_voters, 3);
                ASSERT_EQ(shards[i].last_index, 2 - i);
                ASSERT_EQ(shards[i].commit_index, 2 - i);
                ASSERT_EQ(shards[i].last_time_ms, 1000);
        }
        rec = recover_free(rec);
        disk = sim_disk_free(disk);
}

TEST(what_belongs_to_no_cluster_is_refused) {
        struct sim_disk *disk;
        struct recover *rec;
        struct datadir *d;
        char *what;

        ASSERT_OK(sim_disk_new(1, &disk));
        ASSERT_ERROR(recover_new(sim_disk_io(disk), DIR, /* accepts_loss= */ NULL, &rec, &what),
                     ENOENT);
        ASSERT_OK(datadir_open(sim_disk_io(disk), DIR, 2, NULL, &d, NULL));
        ASSERT_ERROR(recover_new(sim_disk_io(disk), DIR, /* accepts_loss= */ NULL, &rec, &what),
                     EBUSY);
        mem_free(what);
        d = datadir_free(d);
        ASSERT_ERROR(recover_new(sim_disk_io(disk), DIR, /* accepts_loss= */ NULL, &rec, &what),
                     ENODATA);
        disk = sim_disk_free(disk);
}

/* A broker starts there by itself, leads both shards, and knows no other node. Takes the disk. */
static void assert_alone(struct sim_disk *disk, const struct node_identity *want) {
        const struct recover_shard *shards;
        struct broker_fixture f;
        struct node_identity id;
        struct recover *rec;
        char *what;
        size_t n;

        broker_fixture_init(&f, 7);
        (void) sim_disk_free(f.disk);
        f.disk = disk;
        f.config.node_id = 0; /* whoever the directory says */
        broker_fixture_start(&f);
        ASSERT_EQ(f.n_damaged, 0);
        broker_fixture_end(&f, /* power_cut= */ true);
        sim_disk_restart(disk);

        ASSERT_OK(recover_new(sim_disk_io(disk), DIR, /* accepts_loss= */ NULL, &rec, &what));
        id = *recover_identity(rec);
        ASSERT_EQ(recover_n_others(rec), 0);
        shards = recover_shards(rec, &n);
        for (size_t i = 0; i < n; i++)
                ASSERT_EQ(shards[i].n_voters, 1);
        rec = recover_free(rec);
        ASSERT_MEM(&id, want, sizeof(id));
        broker_fixture_done(&f);
}

TEST(it_becomes_a_cluster_of_its_own) {
        struct node_identity before, after;
        struct sim_disk *disk = make_disk(1, &before);
        struct io_stat st;

        ASSERT_OK(recover_it(disk, &after));
        ASSERT_EQ(after.node_id, 2);
        ASSERT_NE(memcmp(after.cluster_id, before.cluster_id, 16), 0);
        ASSERT_NE(memcmp(after.incarnation, before.incarnation, 16), 0);
        ASSERT_OK(io_stat(sim_disk_io(disk), DIR "/origin", &st));
        assert_alone(disk, &after);
}

static size_t count_ordered_groups(struct sim_disk *disk) {
        _cleanup_(state_freep) struct state *s = nullptr;

        ASSERT_OK(recover_load_state(sim_disk_io(disk), DIR, 0, &s));
        return s->ordered.by_name.n_nodes;
}

/* A member that stayed would skip the messages that get the lost offsets. */
TEST(only_the_members_of_kafka_groups_are_removed) {
        _cleanup_(byte_writer_done) struct byte_writer w = {}, classic = {};
        const struct ordered_member member = { .name = (char *) "c", .session_ms = 10000 };
        struct node_identity before, after;
        struct sim_disk *disk = make_disk(1, &before);

        ordered_write_join(&w, "ordered", "a", 10000, nullptr, 0);
        ordered_write_join(&w, "kafka", "b", 10000, nullptr, 0);
        byte_writer_u8(&w, ADMIN_ORDERED);
        byte_writer_u8(&w, ORDERED_OP_DETAILS);
        byte_writer_string(&w, "kafka");
        byte_writer_string(&w, "b");
        byte_writer_string(&w, "details");
        byte_writer_string(&classic, "details");
        byte_writer_uleb(&classic, 1); /* members */
        ordered_write_member(&classic, &member);
        byte_writer_uleb(&classic, 0); /* its partitions */
        ordered_write_op(&w, ORDERED_OP_REPLACE, "classic", "", 5);
        byte_writer_blob(&w, classic.data, classic.size);
        ASSERT_OK(recover_append(sim_disk_io(disk), DIR, 0, 1000, &w));
        ASSERT_EQ(count_ordered_groups(disk), 3);

        ASSERT_OK(recover_it(disk, &after));
        ASSERT_EQ(count_ordered_groups(disk), 1);
        assert_alone(disk, &after);
}

/* What the node had begun with a log ends before anything is put behind it. */
TEST(an_intent_under_way_is_carried_out_first) {
        struct node_identity before, after;
        struct sim_disk *disk = make_disk(1, &before);
        struct io *io = sim_disk_io(disk);
        const struct recover_shard *shards;
        struct appender a = {};
        struct hardstate h;
        struct io_file *file;
        struct recover *rec;
        int64_t time_ms;
        char *what;
        size_t n;

        ASSERT_OK(appender_open(io, DIR "/shard-1", 1, &a, &time_ms));
        for (uint64_t i = 2; i <= 4; i++)
                ASSERT_OK(appender_write(&a,
                                         &(const struct entry){ .index = i,
                                                                .term = 1,
                                                                .append_time_ms = 1000,
                                                                .kind = ENTRY_NOOP }));
        appender_done(&a);
        ASSERT_OK(hardstate_open(io, DIR "/shard-1/hardstate", &file, &h));
        h.sequence++;
        h.intent = INTENT_TRUNCATE;
        h.intent_index = 2;
        h.intent_term = 1;
        ASSERT_OK(hardstate_write(file, &h));
        io_file_unref(file);

        ASSERT_OK(recover_new(io, DIR, /* accepts_loss= */ NULL, &rec, &what));
        shards = recover_shards(rec, &n);
        ASSERT_EQ(n, 2);
        ASSERT_EQ(shards[1].last_index, 2);
        ASSERT_OK(recover_run(rec, NULL, &after));
        rec = recover_free(rec);
        assert_alone(disk, &after);
}

/* Nobody is left who could send what is missing. */
TEST(a_damaged_end_is_accepted_on_the_way) {
        struct node_identity before, after;
        struct sim_disk *disk = make_disk(1, &before);
        struct io *io = sim_disk_io(disk);
        struct appender a = {};
        struct recover *rec;
        int64_t time_ms;
        uint64_t pos;
        char *what;

        ASSERT_OK(appender_open(io, DIR "/shard-1", 1, &a, &time_ms));
        pos = a.pos;
        ASSERT_OK(appender_write(
                &a,
                &(const struct entry){
                        .index = 2, .term = 1, .append_time_ms = 1000, .kind = ENTRY_NOOP }));
        appender_done(&a);
        for (unsigned i = 0; i < GROUP_HEADER_BYTES; i += 3)
                ASSERT_OK(sim_disk_flip_bit(
                        disk, DIR "/shard-1/00000000000000000001.log", pos + i, i % 8));

        ASSERT_ERROR(recover_new(io, DIR, /* accepts_loss= */ NULL, &rec, &what), EBADMSG);
        ASSERT_NOT_NULL(strstr(what, "is corrupt"));
        mem_free(what);
        ASSERT_ERROR(recover_new(io, DIR, refuses, &rec, &what), ECANCELED);
        ASSERT_ERROR(recover_new(io, DIR, /* accepts_loss= */ NULL, &rec, &what), EBADMSG);
        mem_free(what);
        ASSERT_OK(recover_new(io, DIR, accepts, &rec, &what));
        ASSERT_EQ(recover_n_accepted(rec), 1);
        ASSERT_OK(recover_run(rec, NULL, &after));
        rec = recover_free(rec);
        assert_alone(disk, &after);
}

/* The cluster goes on, and others get the shard from here. */
TEST(one_shard_goes_on_alone_once_its_majority_is_gone_for_good) {
        struct node_identity before;
        struct sim_disk *disk = make_disk(1, &before);
        struct io *io = sim_disk_io(disk);
        const struct recover_shard *shards;
        struct byte_writer w = {};
        struct appender a = {};
        struct recover *rec;
        int64_t time_ms;
        char *what;
        size_t n;

        ASSERT_OK(recover_new(io, DIR, /* accepts_loss= */ NULL, &rec, &what));
        shards = recover_shards(rec, &n);
        ASSERT_FALSE(shards[1].has_lost);
        rec = recover_free(rec);

        /* The two others came back with empty disks. */
        for (uint64_t id = 1; id <= 3; id += 2)
                cluster_write_node(&w, id, 900 + id, "elsewhere:9092", NODE_ACTIVE);
        ASSERT_OK(appender_open(io, DIR "/shard-0", 0, &a, &time_ms));
        ASSERT_OK(appender_write(&a,
                                 &(const struct entry){ .index = 3,
                                                        .term = 1,
                                                        .append_time_ms = 1000,
                                                        .kind = ENTRY_ADMIN,
                                                        .body = w.data,
                                                        .body_bytes = (uint32_t) w.size }));
        appender_done(&a);
        byte_writer_done(&w);

        ASSERT_OK(recover_new(io, DIR, /* accepts_loss= */ NULL, &rec, &what));
        shards = recover_shards(rec, &n);
        ASSERT_TRUE(shards[1].has_lost);
        ASSERT_OK(recover_run_shard(rec, 1, 7));
        rec = recover_free(rec);

        ASSERT_OK(recover_new(io, DIR, /* accepts_loss= */ NULL, &rec, &what));
        shards = recover_shards(rec, &n);
        ASSERT_TRUE(shards[1].is_own);
        ASSERT_EQ(shards[1].last_term, 8); /* what another one began in 7 is not taken for it */
        ASSERT_EQ(shards[0].n_voters, 3);
        ASSERT_EQ(recover_n_others(rec), 2);
        ASSERT_MEM(recover_identity(rec), &before, sizeof(before));
        rec = recover_free(rec);
        disk = sim_disk_free(disk);
}

/* Its only disk is lost: this one came back empty. */
TEST(a_shard_of_which_nothing_is_left_begins_anew) {
        struct node_identity before;
        struct sim_disk *disk = make_disk(1, &before);
        struct io *io = sim_disk_io(disk);
        const struct recover_shard *shards;
        struct recover *rec;
        struct datadir *d;
        char *what;
        size_t n;

        ASSERT_OK(datadir_open(io, DIR, 2, NULL, &d, NULL));
        ASSERT_OK(datadir_create_shard(
                d, &(const struct datadir_shard){ .number = 2, .is_blind = true }));
        d = datadir_free(d);

        for (unsigned i = 0; i < 2; i++) {
                ASSERT_OK(recover_new(io, DIR, /* accepts_loss= */ NULL, &rec, &what));
                shards = recover_shards(rec, &n);
                ASSERT_EQ(n, 3);
                ASSERT_EQ(shards[2].last_index, i);
                ASSERT_EQ(shards[2].is_own, i == 1);
                if (i == 0)
                        ASSERT_OK(recover_run_shard(rec, 2, 0));
                rec = recover_free(rec);
        }
        disk = sim_disk_free(disk);
}

/* What the others may have, and this node had, is given up: else it would wait for them for ever. */
TEST(what_it_may_have_acknowledged_and_lost_is_given_up) {
        for (unsigned is_blind = 0; is_blind < 2; is_blind++) {
                struct node_identity before, after;
                struct sim_disk *disk = make_disk(1, &before);

                for (unsigned i = 0; i < 2; i++) {
                        const char *path =
                                i == 0 ? DIR "/shard-0/hardstate" : DIR "/shard-1/hardstate";
                        struct hardstate h;
                        struct io_file *file;

                        ASSERT_OK(hardstate_open(sim_disk_io(disk), path, &file, &h));
                        h.sequence++;
                        h.term = 9;
                        h.floor = (struct log_floor){ .is_blind = is_blind };
                        if (!is_blind)
                                h.floor = (struct log_floor){ .index = 40, .term = 9 };
                        ASSERT_OK(hardstate_write(file, &h));
                        io_file_unref(file);
                }
                ASSERT_OK(recover_it(disk, &after));
                assert_alone(disk, &after);
        }
}

/* Done again after a crash at any step, it ends at the same. */
TEST(a_crash_at_any_step_is_followed_by_the_same_again) {
        for (uint64_t n = 1;; n++) {
                struct node_identity before, after = {};
                struct sim_disk *disk = make_disk(n, &before);
                bool has_crashed;

                sim_disk_crash_at(disk, n);
                (void) recover_it(disk, &after);
                has_crashed = sim_disk_has_crashed(disk);
                if (n % 2 == 0)
                        sim_disk_kill(disk);
                else
                        sim_disk_power_cut(disk);
                sim_disk_restart(disk);
                if (has_crashed)
                        ASSERT_OK(recover_it(disk, &after));
                assert_alone(disk, &after);
                if (!has_crashed) {
                        ASSERT_GT(n, 10);
                        break;
                }
        }
}
