/* SPDX-License-Identifier: Apache-2.0 */

/* Tests the commit journal with three logs on a simulated disk. Each scenario must hold with every seed,
 * and must fail with some seed if one of its bugs is planted. */

#include "base/alloc.h"
#include "base/bug.h"
#include "log/datadir.h"
#include "log/file-check.h"
#include "log/install.h"
#include "log/journal/journal.h"
#include "log/journal/replay.h"
#include "offline/draft.h"
#include "offline/offline.h"
#include "offline/overlay.h"
#include "offline/verify.h"
#include "offline/walk.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/world/journal-damage.h"

#define N_LOGS 3u
#define N_SEEDS 12u
#define JOURNAL "data/journal"
#define SEGMENT "00000000000000000001.log"
#define ERASE_USEC (5 * USEC_PER_SEC)

struct node {
        struct sim_disk *disk;
        struct io *io;
        struct datadir *dir;
        struct journal *journal;
        struct log_fixture logs[N_LOGS];
        uint64_t acknowledged[N_LOGS]; /* before the last crash */
        struct random random;
        enum journal_format format;
        usec_t sync_usec;
        bool is_forbidden;
        unsigned n_closed;
};

static enum journal_format allowed_format(void *userdata) {
        const struct node *n = userdata;

        return n->is_forbidden ? JOURNAL_FORMAT_NONE : n->format;
}

static void on_closed(void *userdata) {
        ((struct node *) userdata)->n_closed++;
}

static int node_open(struct node *n) {
        static const struct journal_events events = { allowed_format, on_closed };
        static const char *const dirs[] = { "data/shard-1", "data/shard-2", "data/shard-3" };
        int r = datadir_open(n->io, "data", 1, NULL, &n->dir, NULL);

        if (r < 0)
                return r;
        ASSERT_OK(journal_new(n->io, n->dir, &events, n, &n->journal));
        journal_configure(n->journal,
                          &(struct journal_config){ .ring_bytes = JOURNAL_BYTES_MIN,
                                                    .start_writes = 1,
                                                    .erase_usec = ERASE_USEC });
        for (unsigned i = 0; i < N_LOGS && r >= 0; i++) {
                if (!datadir_has_shard(n->dir, i + 1))
                        ASSERT_OK(datadir_create_shard(n->dir,
                                                       &(struct datadir_shard){ .number = i + 1 }));
                n->logs[i] = (struct log_fixture){
                        .disk = n->disk,
                        .io = n->io,
                        .term = 1,
                        .entry_bytes = n->logs[i].entry_bytes,
                        .config = { .dir = dirs[i],
                                    .shard = i + 1,
                                    .segment_bytes = 4 * SEGMENT_BYTES_MIN,
                                    .group_bytes = GROUP_BYTES_DEFAULT,
                                    .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                                    .sync_usec = n->sync_usec,
                                    .journal = n->journal },
                };
                r = log_fixture_open(n->logs + i);
        }
        return r;
}

static void node_close(struct node *n) {
        for (unsigned i = 0; i < N_LOGS; i++)
                log_fixture_close(n->logs + i);
        n->journal = journal_free(n->journal);
        n->dir = datadir_free(n->dir);
}

static void node_init(struct node *n, uint64_t seed) {
        *n = (struct node){ .format =
                                    seed % 4 == 2 ? JOURNAL_FORMAT_PLAIN : JOURNAL_FORMAT_STAMPED };
        random_init(&n->random, seed);
        ASSERT_OK(sim_disk_new(seed, &n->disk));
        if (seed % 3 != 0)
                sim_disk_set_large_sectors(n->disk, /* destroys= */ true);
        n->io = sim_disk_io(n->disk);
        ASSERT_OK(node_open(n));
}

static void node_done(struct node *n) {
        node_close(n);
        sim_disk_free(n->disk);
}

static void advance(struct node *n, usec_t usec) {
        sim_disk_advance(n->disk, usec);
        while (sim_disk_run_jobs(n->disk) > 0)
                sim_disk_advance(n->disk, 0);
}

/* In each round, the first @n_logs logs get one entry. */
static void write_rounds(struct node *n, unsigned n_logs, unsigned n_rounds) {
        for (unsigned round = 0; round < n_rounds; round++) {
                for (unsigned i = 0; i < n_logs; i++)
                        (void) log_fixture_append(n->logs + i, 1);
                advance(n, 0);
        }
}

static void crash(struct node *n, void (*how)(struct sim_disk *d)) {
        for (unsigned i = 0; i < N_LOGS; i++)
                n->acknowledged[i] = MAX(n->acknowledged[i], n->logs[i].synced_index);
        how(n->disk);
        node_close(n);
        sim_disk_restart(n->disk);
}

static bool has_file(const struct node *n) {
        uint64_t size;

        return sim_disk_peek_size(n->disk, JOURNAL, &size) >= 0;
}

static bool survives(struct node *n) {
        crash(n, sim_disk_power_cut);
        if (node_open(n) < 0)
                return false;
        ASSERT_FALSE(has_file(n));
        for (unsigned i = 0; i < N_LOGS; i++) {
                const struct recovery_report *report = &n->logs[i].report;

                if (report->n_damaged_regions > 0 || report->last_index < n->acknowledged[i])
                        return false;
                log_fixture_check(n->logs + i, 1, report->last_index, NULL);
        }
        return true;
}

static bool ring_wraps(struct node *n) {
        write_rounds(n, N_LOGS, 80);
        return survives(n);
}

static bool run_follows_a_pause(struct node *n) {
        n->is_forbidden = true;
        write_rounds(n, N_LOGS, 1);
        advance(n, USEC_PER_SEC);
        n->is_forbidden = false;
        write_rounds(n, 1, 1);
        write_rounds(n, N_LOGS, 2);
        return survives(n);
}

static const struct io_ops *disk_ops;

static void submit_except_for_last_log(struct io *io, enum io_lane lane, struct io_job *job) {
        list_init(&job->link);
        if (job->queue != N_LOGS)
                disk_ops->submit(io, lane, job);
}

static bool seal_hangs(struct node *n) {
        struct io_ops ops = *n->io->ops;

        write_rounds(n, N_LOGS, 5);
        disk_ops = n->io->ops;
        ops.submit = submit_except_for_last_log;
        n->io->ops = &ops;
        write_rounds(n, 1, 80);
        n->io->ops = disk_ops;
        ASSERT_EQ(n->logs[0].synced_index, 85);
        return survives(n);
}

static bool log_is_truncated(struct node *n) {
        write_rounds(n, N_LOGS, 9);
        ASSERT_OK(shard_log_truncate(n->logs[0].log, 4));
        advance(n, 0);
        ASSERT_EQ(n->logs[0].n_truncated, 1);
        return survives(n) && n->logs[0].report.last_index == 4;
}

static bool shard_is_replaced(struct node *n) {
        _cleanup_(mem_freep) char *removed = NULL;

        write_rounds(n, N_LOGS, 5);
        log_fixture_close(n->logs);
        n->logs[0].synced_index = 0;
        ASSERT_OK(datadir_remove_shard(n->dir, 1, 1, &removed));
        ASSERT_OK(datadir_create_shard(n->dir, &(struct datadir_shard){ .number = 1 }));
        return survives(n) && n->logs[0].report.last_index == 0 && n->logs[0].report.cut_index == 0;
}

/* The first record has the last write of two logs. */
static bool record_is_corrupt(struct node *n) {
        write_rounds(n, N_LOGS, 2);
        write_rounds(n, 1, 3);
        crash(n, sim_disk_power_cut);
        ASSERT_OK(sim_disk_flip_bit(n->disk, JOURNAL, JOURNAL_RING_POS + 100, 0));
        ASSERT_OK(sim_disk_flip_bit(n->disk, JOURNAL, JOURNAL_RING_POS + 600, 0));
        ASSERT_OK(node_open(n));
        for (unsigned i = 0; i < N_LOGS; i++)
                if (n->logs[i].report.last_index < n->acknowledged[i] &&
                    n->logs[i].report.n_damaged_regions == 0)
                        return false;
        return true;
}

static bool seal_fails(struct node *n) {
        write_rounds(n, N_LOGS, 9);
        sim_disk_fail(n->disk, SIM_DISK_SYNC, ".log", 1, EIO);
        ASSERT_FALSE(journal_close(n->journal));
        advance(n, 0);
        ASSERT_EQ(n->logs[1].error, -EIO);
        crash(n, sim_disk_kill);
        ASSERT_OK(node_open(n));
        return survives(n);
}

/* The log outgrows its first step of zeroed space. Any entry may be rejected, but the log must not fail. */
static bool disk_fills_up(struct node *n) {
        write_rounds(n, N_LOGS, 2);
        sim_disk_set_capacity(n->disk, sim_disk_used_bytes(n->disk));
        for (unsigned i = 0; i < 1000 && log_fixture_append(n->logs, 4) >= 0; i++)
                advance(n, 0);
        return n->logs[0].error == 0 && survives(n);
}

static bool tool_reads(struct node *n) {
        _cleanup_(offline_node_freep) struct offline_node *node = NULL;
        _cleanup_(offline_log_freep) struct offline_log *log = NULL;
        uint64_t n_ops, n_entries = 0;
        struct entry e;

        write_rounds(n, N_LOGS, 9);
        crash(n, sim_disk_power_cut);
        n_ops = sim_disk_n_ops(n->disk);
        ASSERT_OK(offline_node_open(n->io, "data", &node, NULL));
        ASSERT_OK(offline_node_open_log(node, 1, &log));
        offline_log_seek(log, 1);
        while (offline_log_next(log, offline_log_last_index(log), &e) > 0)
                n_entries++;
        ASSERT_EQ(sim_disk_n_ops(n->disk), n_ops);
        return n_entries == 9;
}

/* Returns the last index that dump and salvage read, or -1 if they meet corruption. */
static int64_t read_offline(struct io *io, uint64_t shard) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard("data", shard);
        _cleanup_(offline_node_freep) struct offline_node *node = NULL;
        _cleanup_(offline_log_freep) struct offline_log *log = NULL;
        _cleanup_(walk_freep) struct walk *walk = NULL;
        uint64_t last = 0, n_bad;
        struct entry e;
        int r;

        if (offline_node_open(io, "data", &node, NULL) < 0 ||
            offline_node_open_log(node, shard, &log) < 0)
                return -1;
        while ((r = offline_log_next(log, offline_log_last_index(log), &e)) > 0)
                ;
        ASSERT_OK(walk_new(io, dir, shard, 1, &walk));
        while (r == 0 && walk_next(walk, &e) > 0)
                r = e.index != ++last;
        return r == 0 && !walk_follows_bad(walk, &n_bad) && last == offline_log_last_index(log)
                       ? (int64_t) last
                       : -1;
}

/* The entries of the fixture mean nothing, so findings about their contents do not count. */
static void on_finding(void *userdata, const struct verify_finding *f) {
        *(unsigned *) userdata += f->is_damage && f->partition_id == 0 &&
                                  !strstr(f->what, "inconsistent") && !strstr(f->what, "offsets");
}

static bool verifies(struct node *n) {
        static const struct verify_events events = { .on_finding = on_finding };
        struct verify_sums sums;
        unsigned n_damaged = 0;

        ASSERT_OK(verify_directory(n->io, "data", &events, &n_damaged, &sums));
        return n_damaged == 0;
}

/* Runs the tools on a crashed node, and then starts it. */
static bool tools_agree(struct node *n) {
        const uint64_t n_ops = sim_disk_n_ops(n->disk);
        const int64_t last_index = read_offline(n->io, 1);
        const bool is_intact = verifies(n);

        ASSERT_EQ(sim_disk_n_ops(n->disk), n_ops);
        ASSERT_OK(node_open(n));
        ASSERT_EQ(n->logs[0].report.n_damaged_regions, 0);
        return is_intact && last_index == (int64_t) n->logs[0].report.last_index;
}

static void write_groups(struct node *n) {
        for (unsigned i = 1; i <= 4; i++) {
                (void) log_fixture_append(n->logs, i);
                advance(n, 0);
        }
}

static void truncate_log(struct node *n) {
        (void) shard_log_truncate(n->logs[0].log, 5 + random_below(&n->random, 12));
        advance(n, 0);
}

/* The log receives its own closed segment. */
static void install_log(struct node *n) {
        (void) shard_log_install(n->logs[0].log,
                                 10,
                                 1,
                                 /* joins= */ false,
                                 /* is_damaged= */ true,
                                 &(struct log_floor){});
        advance(n, 0);
        if (!sim_disk_has_crashed(n->disk))
                ASSERT_OK(n->logs[0].install_result);
}

static void save_hardstate(struct node *n) {
        (void) shard_log_save_hardstate(n->logs[0].log, 2, 1, 1);
        (void) datadir_mark_journal(n->dir, 0);
        advance(n, 0);
}

static bool
tools_agree_at_any_step(void (*work)(struct node *n), bool has_journal, usec_t sync_usec) {
        for (uint64_t step = 3, has_crashed = true; has_crashed; step++) {
                _cleanup_(node_done) struct node n;

                node_init(&n, step);
                node_close(&n);
                n.is_forbidden = !has_journal;
                n.sync_usec = sync_usec;
                n.io->sector_bytes =
                        IO_SECTOR_BYTES_MAX; /* also on disks that tear such a sector */
                ASSERT_OK(node_open(&n));
                write_groups(&n);
                ASSERT_OK(shard_log_roll(n.logs[0].log));
                advance(&n, 0);
                advance(&n, 2 * USEC_PER_SEC); /* for the closed file to be trimmed */
                write_groups(&n);
                ASSERT_OK(io_mkdir(n.io, "data/shard-1/incoming"));
                ASSERT_OK(io_link(n.io, "data/shard-1/" SEGMENT, "data/shard-1/incoming/" SEGMENT));

                sim_disk_crash_at(n.disk, step / 3);
                work(&n);
                has_crashed = sim_disk_has_crashed(n.disk);
                crash(&n, sim_disk_power_cut);
                if (!tools_agree(&n))
                        return false;
        }
        return true;
}

/* Leaves acknowledged entries only in the journal, sometimes after the ring has wrapped. */
static void load_journal(struct node *n, struct sim_journal *ret) {
        write_rounds(n, N_LOGS, 3 + (unsigned) random_below(&n->random, 60));
        crash(n, sim_disk_power_cut);
        ASSERT_TRUE(sim_journal_load(n->io, JOURNAL, ret));
}

/* The damage is reported. The node either loses nothing, or starts only when the file is back. */
static bool withstands(struct node *n, enum sim_journal_damage how) {
        struct sim_journal intact;
        bool is_reported, tools_read, starts;

        load_journal(n, &intact);
        sim_journal_damage(n->io, JOURNAL, &intact, how, &n->random);
        is_reported = !verifies(n);
        tools_read = read_offline(n->io, 1) >= 0;
        starts = node_open(n) >= 0;
        if (!starts) {
                sim_journal_store(n->io, JOURNAL, &intact);
                ASSERT_OK(node_open(n));
        }
        free(intact.data);
        return is_reported && starts == (how < SIM_JOURNAL_BLOCK) && tools_read == starts &&
               survives(n);
}

static enum sim_journal_damage damage_kind;

static bool journal_is_damaged(struct node *n) {
        n->format = JOURNAL_FORMAT_STAMPED;
        return withstands(n, damage_kind);
}

static bool plain_journal_is_damaged(struct node *n) {
        n->format = JOURNAL_FORMAT_PLAIN;
        return withstands(n, damage_kind);
}

static bool node_goes_idle(struct node *n) {
        write_rounds(n, N_LOGS, 3);
        ASSERT_TRUE(has_file(n));
        advance(n, 2 * USEC_PER_SEC);
        return !has_file(n) && survives(n);
}

static bool node_stays_busy(struct node *n) {
        for (unsigned i = 0; i < 10; i++) {
                ASSERT_EQ(n->n_closed, 0);
                write_rounds(n, N_LOGS, 2);
                advance(n, ERASE_USEC / 10);
        }
        return !has_file(n);
}

static bool always_holds(bool (*scenario)(struct node *n)) {
        for (uint64_t seed = 0; seed < N_SEEDS; seed++) {
                _cleanup_(node_done) struct node n;

                node_init(&n, seed);
                if (!scenario(&n))
                        return false;
        }
        return true;
}

static void check(bool (*scenario)(struct node *n), const char *bug) {
        bool is_found;

        ASSERT_TRUE(always_holds(scenario));
        ASSERT_OK(bug_plant(bug));
        is_found = !always_holds(scenario);
        ASSERT_OK(bug_plant("none"));
        ASSERT_TRUE(is_found);
}

TEST(the_ring_is_reused_only_after_a_sync) {
        check(ring_wraps, "journal-skip-seal");
}

TEST(the_previous_lap_is_not_taken_for_the_newest) {
        check(ring_wraps, "journal-old-lap");
}

TEST(a_destroyed_sector_is_restored_whole) {
        check(run_follows_a_pause, "journal-mid-sector");
}

TEST(a_full_ring_is_bypassed) {
        check(seal_hangs, "journal-overrun");
}

TEST(a_truncated_suffix_stays_away) {
        check(log_is_truncated, "journal-truncate");
}

TEST(a_removed_shard_stays_away) {
        check(shard_is_replaced, "journal-any-file");
}

TEST(a_corrupt_record_is_not_a_torn_tail) {
        check(record_is_corrupt, "journal-hide-loss");
}

TEST(a_damaged_journal_is_repaired_or_stops_the_start) {
        static const char *const bugs[_SIM_JOURNAL_DAMAGE_MAX] = {
                [SIM_JOURNAL_FLIP] = "journal-no-repair", [SIM_JOURNAL_BLOCK] = "journal-all-torn",
                [SIM_JOURNAL_CUT] = "journal-all-torn",   [SIM_JOURNAL_ZEROES] = "journal-all-torn",
                [SIM_JOURNAL_OTHER] = "journal-any-mark",
        };

        for (damage_kind = 0; damage_kind < _SIM_JOURNAL_DAMAGE_MAX; damage_kind++)
                if (bugs[damage_kind])
                        check(journal_is_damaged, bugs[damage_kind]);
                else
                        ASSERT_TRUE(always_holds(journal_is_damaged));
}

TEST(a_plain_journal_gets_the_checks_that_it_allows) {
        damage_kind = SIM_JOURNAL_FLIP;
        check(plain_journal_is_damaged, "journal-no-repair");
        damage_kind = SIM_JOURNAL_CUT;
        check(plain_journal_is_damaged, "journal-all-torn");
}

TEST(any_flipped_bit_of_the_newest_record_is_corrected) {
        for (enum journal_format f = JOURNAL_FORMAT_PLAIN; f <= JOURNAL_FORMAT_STAMPED; f++) {
                _cleanup_(node_done) struct node n;
                struct sim_journal j;

                node_init(&n, 1);
                n.format = f;
                write_rounds(&n, N_LOGS, 5);
                crash(&n, sim_disk_power_cut);
                ASSERT_TRUE(sim_journal_load(n.io, JOURNAL, &j));
                for (size_t i = 0; i < 2 * JOURNAL_BLOCK_BYTES; i += i < 32 ? 1 : 31) {
                        ASSERT_OK(sim_disk_flip_bit(n.disk, JOURNAL, j.newest_pos + i, i % 8));
                        ASSERT_EQ(read_offline(n.io, 1), 5);
                        ASSERT_OK(sim_disk_flip_bit(n.disk, JOURNAL, j.newest_pos + i, i % 8));
                }
                free(j.data);
        }
}

/* Whichever sectors of the last write arrive or are destroyed, it is not taken for corruption. */
TEST(a_torn_record_is_not_damage) {
        for (uint64_t seed = 0; seed < 60; seed++) {
                _cleanup_(node_done) struct node n;

                node_init(&n, seed);
                write_rounds(&n, N_LOGS, seed % 5 == 0 ? 50 : 2);
                sim_disk_crash_in(n.disk, SIM_DISK_SYNC, "/journal", 1);
                write_rounds(&n, N_LOGS, 3);
                ASSERT_TRUE(sim_disk_has_crashed(n.disk));
                crash(&n, sim_disk_power_cut);
                ASSERT_TRUE(tools_agree(&n) && survives(&n));
        }
}

TEST(offline_tools_agree_with_recovery) {
        static const struct {
                void (*work)(struct node *n);
                usec_t sync_usec;
        } cases[] = { { write_groups, 0 },
                      { write_groups, USEC_INFINITY },
                      { truncate_log, 0 },
                      { install_log, 0 } };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                ASSERT_TRUE(tools_agree_at_any_step(cases[i].work, false, cases[i].sync_usec));
                ASSERT_OK(bug_plant("offline-raw"));
                ASSERT_FALSE(tools_agree_at_any_step(cases[i].work, false, cases[i].sync_usec));
                ASSERT_OK(bug_plant("none"));
        }
        ASSERT_TRUE(tools_agree_at_any_step(write_groups, /* has_journal= */ true, 0));
        ASSERT_TRUE(tools_agree_at_any_step(save_hardstate, /* has_journal= */ false, 0));
}

TEST(a_failed_sync_of_a_segment_loses_nothing) {
        check(seal_fails, "journal-trust-cache");
}

static uint32_t checksum_for_tools(struct node *n) {
        _cleanup_(journal_patches_done) struct journal_patches patches = {};

        ASSERT_OK(journal_read(n->io, "data", /* mark= */ 0, &patches));
        return patches.checksum;
}

/* A record that only the page cache has would overwrite what a later start of the node has written. */
static bool tool_reads_after_failed_sync(struct node *n) {
        uint32_t before_power_cut;

        write_rounds(n, N_LOGS, 9);
        sim_disk_fail(n->disk, SIM_DISK_SYNC, "/journal", 1, EIO);
        write_rounds(n, N_LOGS, 3);
        ASSERT_EQ(sim_disk_fail_clear(n->disk), 0);
        crash(n, sim_disk_kill);
        before_power_cut = checksum_for_tools(n);
        crash(n, sim_disk_power_cut);
        return checksum_for_tools(n) == before_power_cut;
}

TEST(offline_tools_read_the_ring_from_the_disk) {
        check(tool_reads_after_failed_sync, "journal-trust-cache");
}

TEST(space_is_reserved_before_the_acknowledgement) {
        check(disk_fills_up, "skip-reserve");
}

TEST(offline_tools_see_the_ring) {
        check(tool_reads, "journal-unseen");
}

TEST(messages_leave_the_ring_in_time) {
        check(node_goes_idle, "journal-keep");
        check(node_stays_busy, "journal-keep");
}

TEST(a_load_that_returns_keeps_the_file_through_its_pauses) {
        _cleanup_(node_done) struct node n;

        node_init(&n, 1);
        journal_configure(n.journal,
                          &(struct journal_config){ .ring_bytes = JOURNAL_BYTES_MIN,
                                                    .start_writes = 1,
                                                    .erase_usec = USEC_INFINITY });
        for (unsigned burst = 0; burst < 5; burst++) {
                write_rounds(&n, N_LOGS, 3);
                advance(&n, 10 * USEC_PER_SEC);
                ASSERT_EQ(has_file(&n), burst > 0);
        }
        ASSERT_EQ(n.n_closed, 1);
        advance(&n, 30 * USEC_PER_SEC);
        ASSERT_FALSE(has_file(&n));
        ASSERT_TRUE(survives(&n));
}

TEST(all_logs_share_one_sync) {
        _cleanup_(node_done) struct node n;
        struct shard_log_segment s;
        uint64_t n_syncs;

        node_init(&n, 1);
        write_rounds(&n, N_LOGS, 1);
        n_syncs = sim_disk_n_syncs(n.disk);
        write_rounds(&n, N_LOGS, 20);
        ASSERT_EQ(sim_disk_n_syncs(n.disk) - n_syncs, 20);
        ASSERT_EQ(n.logs[2].synced_index, 21);

        /* Replay pads the run, so recovery need not copy the segment. */
        ASSERT_TRUE(survives(&n));
        shard_log_segment(n.logs[0].log, 0, &s);
        ASSERT_EQ(s.generation, 1);
}

TEST(a_crash_at_any_step_loses_nothing) {
        for (uint64_t step = 3, has_crashed = true; has_crashed; step++) {
                _cleanup_(node_done) struct node n;

                node_init(&n, step);
                sim_disk_crash_at(n.disk, step / 3);
                write_rounds(&n, N_LOGS, 4);
                (void) log_fixture_append(n.logs, 30);
                (void) shard_log_roll(n.logs[1].log);
                write_rounds(&n, N_LOGS, 4);
                advance(&n, 2 * USEC_PER_SEC);
                has_crashed = sim_disk_has_crashed(n.disk);
                crash(&n, step % 2 ? sim_disk_kill : sim_disk_power_cut);
                sim_disk_crash_at(n.disk, 1 + step % 13);
                (void) node_open(&n);
                ASSERT_TRUE(survives(&n));
        }
}

/* Writes entries of @entry_bytes, one at a time, until the first log has grown by @n_bytes. */
static struct shard_log_stats stream(struct node *n, unsigned entry_bytes, uint64_t n_bytes) {
        struct log_fixture *f = n->logs;
        const uint64_t end = shard_log_bytes_since_open(f->log) + n_bytes;
        struct shard_log_stats stats;

        f->entry_bytes = entry_bytes;
        while (shard_log_bytes_since_open(f->log) < end && f->error == 0 &&
               !sim_disk_has_crashed(n->disk))
                write_rounds(n, 1, 1);
        shard_log_stats(f->log, &stats);
        return stats;
}

TEST(zeroes_are_written_ahead_unless_the_log_streams) {
        _cleanup_(node_done) struct node n;

        node_init(&n, 1);
        (void) stream(&n, 100, SEGMENT_BYTES_MIN);
        ASSERT_EQ(sim_disk_n_allocated_bytes(n.disk), 0);
        ASSERT_EQ(journal_stats(n.journal).n_write_backs, 0);
        node_done(&n);

        node_init(&n, 1);
        ASSERT_LE(stream(&n, 3000, 6 * SEGMENT_BYTES_MIN).zeroed_bytes, SEGMENT_BYTES_MIN);
        ASSERT_GE(sim_disk_n_allocated_bytes(n.disk), 5 * SEGMENT_BYTES_MIN);
        ASSERT_GT(journal_stats(n.journal).n_write_backs, 500);
        ASSERT_GT(journal_stats(n.journal).written_bytes, 6 * SEGMENT_BYTES_MIN);

        n.is_forbidden = true;
        (void) journal_close(n.journal);
        ASSERT_GE(stream(&n, 3000, 7 * SEGMENT_BYTES_MIN).zeroed_bytes, 3 * SEGMENT_BYTES_MIN);
}

TEST(a_crash_while_a_log_streams_loses_nothing) {
        for (uint64_t step = 1; step <= 24; step++) {
                _cleanup_(node_done) struct node n;

                node_init(&n, step);
                ASSERT_GT(stream(&n, 3000, SEGMENT_BYTES_MIN).n_streaming_steps, 0);
                sim_disk_crash_at(n.disk, step * 7);
                (void) stream(&n, 3000, SEGMENT_BYTES_MIN);
                ASSERT_TRUE(sim_disk_has_crashed(n.disk));
                ASSERT_TRUE(survives(&n));
        }
}

static int
fail_write_back(_unused_ struct io_file *f, _unused_ uint64_t from_pos, _unused_ uint64_t to_pos) {
        return -EIO;
}

TEST(a_failed_write_back_stops_the_logs_and_keeps_the_journal) {
        _cleanup_(node_done) struct node n;
        struct io_ops ops;

        node_init(&n, 1);
        (void) stream(&n, 3000, SEGMENT_BYTES_MIN);
        disk_ops = n.io->ops;
        ops = *disk_ops;
        ops.write_back = fail_write_back;
        n.io->ops = &ops;
        (void) stream(&n, 3000, SEGMENT_BYTES_MIN);
        n.io->ops = disk_ops;
        ASSERT_EQ(n.logs[1].error, -EIO);
        advance(&n, 2 * ERASE_USEC);
        ASSERT_TRUE(has_file(&n));
        ASSERT_TRUE(survives(&n));
}

static int reject_allocation(_unused_ struct io_file *f,
                             _unused_ uint64_t from_pos,
                             _unused_ uint64_t to_pos) {
        return -EOPNOTSUPP;
}

TEST(a_log_streams_on_a_file_system_that_cannot_allocate) {
        _cleanup_(node_done) struct node n;
        struct io_ops ops;

        node_init(&n, 1);
        disk_ops = n.io->ops;
        ops = *disk_ops;
        ops.allocate = reject_allocation;
        n.io->ops = &ops;
        ASSERT_GE(stream(&n, 3000, 5 * SEGMENT_BYTES_MIN).zeroed_bytes, 4 * SEGMENT_BYTES_MIN);
        n.io->ops = disk_ops;
        ASSERT_TRUE(survives(&n));
}

TEST(a_full_disk_neither_stops_writes_nor_replay) {
        for (unsigned n_before = 0; n_before < 2; n_before++) {
                _cleanup_(node_done) struct node n;

                node_init(&n, 1);
                write_rounds(&n, N_LOGS, n_before);
                sim_disk_set_capacity(n.disk, sim_disk_used_bytes(n.disk) + 4096);
                write_rounds(&n, N_LOGS, 9);
                ASSERT_EQ(has_file(&n), n_before > 0);
                ASSERT_EQ(n.logs[0].synced_index, n_before + 9);
                ASSERT_TRUE(survives(&n));
        }
}

/* rsync without --delete leaves such a file. */
TEST(the_journal_of_an_earlier_copy_is_ignored) {
        _cleanup_(node_done) struct node n;
        struct overlay *overlay;
        bool is_lost;

        node_init(&n, 3);
        write_rounds(&n, N_LOGS, 9);
        ASSERT_OK(io_link(n.io, JOURNAL, "aside"));
        n.is_forbidden = true;
        ASSERT_OK(shard_log_truncate(n.logs[0].log, 4));
        advance(&n, 0);
        write_rounds(&n, 1, 2);
        ASSERT_OK(io_link(n.io, "aside", JOURNAL));
        ASSERT_OK(io_sync_dir(n.io, "data"));
        ASSERT_OK(overlay_new(n.io, "data", &overlay));
        ASSERT_TRUE(!overlay_journal_damage(n.io, &is_lost));
        ASSERT_EQ(read_offline(n.io, 1), 6);
        overlay_free(overlay);
        ASSERT_TRUE(survives(&n));
        ASSERT_EQ(n.logs[0].report.last_index, 6);
}

/* A reader that began on a crashed directory follows the node that starts on it. */
TEST(an_overlay_yields_to_a_running_node) {
        for (uint64_t seed = 0; seed < 2 * N_SEEDS; seed++) {
                _cleanup_(node_done) struct node n;
                _cleanup_(overlay_freep) struct overlay *overlay = NULL;
                struct sim_io tool;

                node_init(&n, seed);
                tool = *CONTAINER_OF(n.io, struct sim_io, io);
                n.is_forbidden = seed % 2;
                write_rounds(&n, N_LOGS, 9);
                sim_disk_crash_in(n.disk, SIM_DISK_SYNC, NULL, 1);
                (void) log_fixture_append(n.logs, 9);
                advance(&n, 0);
                crash(&n, sim_disk_power_cut);
                ASSERT_OK(overlay_new(&tool.io, "data", &overlay));
                ASSERT_TRUE(read_offline(&tool.io, 1) >= 9);
                ASSERT_OK(node_open(&n));
                write_rounds(&n, N_LOGS, 1 + seed % 5);
                ASSERT_EQ(read_offline(&tool.io, 1), (int64_t) n.logs[0].synced_index);
        }
}

/* Recovery in memory may cut a write that a running node has completed since. The next write ends that. */
TEST(a_draft_is_dropped_when_the_file_goes_on) {
        for (unsigned lists = 0; lists < 2; lists++) {
                _cleanup_(sim_disk_freep) struct sim_disk *disk = NULL;
                struct io_file *node, *tool;
                struct draft *draft;
                char p[2], **names;
                struct io *io;
                size_t n;

                ASSERT_OK(sim_disk_new(1, &disk));
                io = sim_disk_io(disk);
                ASSERT_OK(io_mkdir(io, "d"));
                ASSERT_OK(io_open(io, "d/f", IO_OPEN_WRITE | IO_OPEN_CREATE, &node));
                ASSERT_OK(io_pwrite(node, "a", 1, 0));
                ASSERT_OK(draft_new(io, NULL, &draft));
                draft_begin(draft);
                ASSERT_OK(io_open(io, "d/f", IO_OPEN_WRITE, &tool));
                ASSERT_OK(io_pwrite(tool, "", 1, 0));
                draft_end(draft, /* keep= */ true);
                ASSERT_TRUE(io_pread(tool, p, 2, 0, 0) == 1 && p[0] == 0);

                ASSERT_OK(io_pwrite(node, "b", 1, 1));
                if (lists) {
                        ASSERT_OK(io_list(io, "d", &names, &n));
                        io_names_free(names, n);
                }
                ASSERT_TRUE(io_pread(tool, p, lists ? 1 : 2, 0, 0) > 0 && p[0] == 'a');
                io_file_unref(tool);
                io_file_unref(node);
                draft_free(draft);
        }
}

TEST(the_scrubber_restores_the_mark) {
        _cleanup_(node_done) struct node n;
        _cleanup_(file_check_freep) struct file_check *c = NULL;
        struct file_check_order order = { .kind = FILE_NODE };

        node_init(&n, 1);
        order.log = n.logs[0].log;
        order.datadir = n.dir;
        ASSERT_EQ(file_check_new(n.io, &order, &c), 1);
        write_rounds(&n, N_LOGS, 9);
        ASSERT_OK(sim_disk_flip_bit(n.disk, "data/node", 100, 0));
        ASSERT_OK(sim_disk_flip_bit(n.disk, "data/node", NODE_COPY_BYTES + 100, 0));
        ASSERT_OK(file_check_step(c));
        ASSERT_TRUE(survives(&n));
}

TEST(a_lost_journal_stops_the_start) {
        _cleanup_(node_done) struct node n;

        node_init(&n, 1);
        write_rounds(&n, N_LOGS, 5);
        crash(&n, sim_disk_power_cut);
        ASSERT_OK(io_rename(n.io, JOURNAL, "aside"));
        ASSERT_EQ(node_open(&n), -EBADMSG);
        ASSERT_OK(io_rename(n.io, "aside", JOURNAL));
        ASSERT_OK(sim_disk_flip_bit(n.disk, JOURNAL, 12, 0));
        ASSERT_OK(sim_disk_flip_bit(n.disk, JOURNAL, JOURNAL_BLOCK_BYTES, 0));
        ASSERT_EQ(node_open(&n), -EBADMSG);
        ASSERT_OK(sim_disk_flip_bit(n.disk, JOURNAL, JOURNAL_BLOCK_BYTES, 0));
        ASSERT_OK(node_open(&n));
        ASSERT_TRUE(survives(&n));
}
