/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Tests the log on a disk with 4096-byte sectors, where an interrupted write can destroy the whole
 * sector. Each scenario cuts the power at every one of its disk operations.
 */

#include "log/segments/appender.h"
#include "log/recovery.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define FIRST_SEGMENT LOG_FIXTURE_DIR "/00000000000000000001.log"
#define N_SEEDS 8u

/* A scenario starts from a closed log with entries 1 to 8, all acknowledged. It returns the last
 * index that must survive, and has to tolerate the crash at any point. */
typedef uint64_t (*scenario_t)(struct log_fixture *f);

static void go_idle(struct log_fixture *f) {
        sim_disk_advance(f->disk, USEC_PER_SEC);
        sim_disk_run_jobs(f->disk);
}

/* Writes groups of 1, 4 and 3 entries, padded for @sector_bytes. */
static void prepare(struct log_fixture *f, uint64_t seed, uint32_t sector_bytes) {
        log_fixture_init(f, seed);
        sim_disk_set_large_sectors(f->disk, /* destroys= */ true);
        f->io->sector_bytes = sector_bytes;
        ASSERT_OK(log_fixture_open(f));
        ASSERT_OK(log_fixture_write(f, 1));
        ASSERT_OK(log_fixture_write(f, 4));
        ASSERT_OK(log_fixture_write(f, 3));
        log_fixture_close(f);
        f->io->sector_bytes = 0;
}

static uint64_t append_and_roll(struct log_fixture *f) {
        if (log_fixture_open(f) < 0)
                return 8;

        for (unsigned i = 1; i <= 4 && !sim_disk_has_crashed(f->disk); i++) {
                (void) log_fixture_write(f, (uint64_t) i * i);
                if (i % 2 == 1)
                        go_idle(f);
                if (i == 2) {
                        (void) shard_log_roll(f->log);
                        sim_disk_run_jobs(f->disk);
                }
        }
        return f->synced_index;
}

static uint64_t truncate_to(struct log_fixture *f, uint64_t index) {
        if (log_fixture_open(f) < 0)
                return 8;

        (void) shard_log_truncate(f->log, index);
        sim_disk_run_jobs(f->disk);
        if (f->n_truncated == 0)
                return index;

        f->synced_index = index;
        (void) log_fixture_write(f, 2);
        return f->synced_index;
}

static uint64_t truncate_inside_a_group(struct log_fixture *f) {
        return truncate_to(f, 7);
}

static uint64_t truncate_between_groups(struct log_fixture *f) {
        return truncate_to(f, 5);
}

static uint64_t append_offline(struct log_fixture *f) {
        _cleanup_(appender_done) struct appender a = {};
        struct entry e;
        int64_t time_ms;

        if (appender_open(f->io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, &a, &time_ms) < 0)
                return 8;
        log_fixture_entry(9, /* term= */ 1, /* n_bytes= */ 0, &e);
        if (appender_write(&a, &e) < 0)
                return 8;
        (void) appender_note(&a);
        return 9;
}

/* Reopens the log, with a second power cut during recovery. Returns whether it is intact up to @index. */
static bool survives(struct log_fixture *f, uint64_t index, uint64_t seed) {
        log_fixture_power_cut(f);
        sim_disk_crash_at(f->disk, 1 + seed);
        (void) log_fixture_open(f);
        log_fixture_power_cut(f);

        ASSERT_OK(log_fixture_open(f));
        if (f->report.n_damaged_regions > 0 || f->report.last_index < index)
                return false;

        ASSERT_OK(log_fixture_write(f, 1));
        log_fixture_check(f, 1, f->report.last_index + 1, NULL);
        return true;
}

/* Returns how many power cuts lost or corrupted acknowledged entries. The log is first written with
 * @before_bytes as its sector size, then with @after_bytes; 0 is the size of the disk. */
static unsigned count_losses(scenario_t scenario, uint32_t before_bytes, uint32_t after_bytes) {
        unsigned n_losses = 0;

        for (uint64_t seed = 0; seed < N_SEEDS; seed++)
                for (uint64_t step = 1, has_crashed = true; has_crashed; step++) {
                        _cleanup_(log_fixture_done) struct log_fixture f;
                        uint64_t index;

                        prepare(&f, seed * 1000 + step, before_bytes);
                        f.io->sector_bytes = after_bytes;
                        sim_disk_crash_at(f.disk, step);
                        index = scenario(&f);
                        has_crashed = sim_disk_has_crashed(f.disk);
                        n_losses += !survives(&f, index, seed);
                }
        return n_losses;
}

static const scenario_t scenarios[] = {
        append_and_roll,
        truncate_inside_a_group,
        truncate_between_groups,
        append_offline,
};

TEST(a_padded_log_loses_nothing) {
        for (size_t i = 0; i < ELEMENTSOF(scenarios); i++)
                ASSERT_EQ(count_losses(scenarios[i], 0, 0), 0);
}

TEST(a_log_that_was_written_without_padding_loses_nothing) {
        for (size_t i = 0; i < ELEMENTSOF(scenarios); i++)
                ASSERT_EQ(count_losses(scenarios[i], 512, 0), 0);
}

TEST(a_message_after_a_pause_takes_one_sector) {
        _cleanup_(log_fixture_done) struct log_fixture f;
        uint64_t n_bytes;

        prepare(&f, 1, 0);
        ASSERT_OK(log_fixture_open(&f));
        n_bytes = shard_log_bytes_since_open(f.log);
        for (unsigned i = 0; i < 10; i++) {
                struct entry e;

                go_idle(&f);
                log_fixture_entry(9 + i, /* term= */ 1, /* n_bytes= */ 100, &e);
                ASSERT_OK(shard_log_append(f.log, &e));
                shard_log_flush(f.log);
                sim_disk_run_jobs(f.disk);
        }
        ASSERT_EQ(shard_log_bytes_since_open(f.log) - n_bytes, UINT64_C(10) * IO_SECTOR_BYTES_MAX);
}

/* Shows that the scenarios can detect the fault. */
TEST(without_padding_every_scenario_loses_entries) {
        for (size_t i = 0; i < ELEMENTSOF(scenarios); i++)
                ASSERT_TRUE(count_losses(scenarios[i], 512, 512) > 0);
}

static uint64_t generation(const struct log_fixture *f) {
        struct shard_log_segment s;

        shard_log_segment(f->log, 0, &s);
        return s.generation;
}

TEST(a_segment_is_copied_only_if_a_sector_is_shared) {
        _cleanup_(log_fixture_done) struct log_fixture f;

        prepare(&f, 1, 512);
        for (unsigned i = 0; i < 2; i++) {
                log_fixture_close(&f);
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_EQ(generation(&f), 2);
        }

        ASSERT_OK(log_fixture_write(&f, 2));
        ASSERT_OK(log_fixture_write(&f, 2));
        ASSERT_OK(shard_log_truncate(f.log, 10));
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(generation(&f), 2);
        ASSERT_OK(shard_log_truncate(f.log, 9));
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(generation(&f), 3);
        log_fixture_check(&f, 1, 9, NULL);
}

TEST(a_full_disk_opens_and_truncates_in_place) {
        _cleanup_(log_fixture_done) struct log_fixture f;

        prepare(&f, 1, 512);
        sim_disk_set_capacity(f.disk, sim_disk_used_bytes(f.disk));
        ASSERT_OK(log_fixture_open(&f));
        ASSERT_OK(shard_log_truncate(f.log, 7));
        sim_disk_run_jobs(f.disk);
        ASSERT_OK(log_fixture_write(&f, 2));
        ASSERT_EQ(generation(&f), 1);
        log_fixture_check(&f, 1, 9, NULL);
}

TEST(a_read_error_is_not_copied) {
        _cleanup_(log_fixture_done) struct log_fixture f;
        _cleanup_(segment_unrefp) struct segment *s = NULL;

        prepare(&f, 1, 512);
        ASSERT_OK(segment_open(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, 1, IO_OPEN_READ, &s));
        s->end_pos = SEGMENT_HEADER_BYTES + LOG_SECTOR_BYTES;
        ASSERT_OK(sim_disk_break_range(f.disk, FIRST_SEGMENT, SEGMENT_HEADER_BYTES, 1));
        ASSERT_EQ(recovery_align_end(s, LOG_FIXTURE_DIR, /* commit_index= */ 0), 1);

        ASSERT_OK(sim_disk_break_range(f.disk, FIRST_SEGMENT, 0, 0));
        ASSERT_OK(log_fixture_open(&f));
        log_fixture_check(&f, 1, 8, NULL);
}

TEST(a_garbled_sector_after_the_end_leaves_all_entries_readable) {
        _cleanup_(log_fixture_done) struct log_fixture f;
        _cleanup_(recovered_freep) struct recovered *found = NULL;
        uint8_t garbage[IO_SECTOR_BYTES_MAX];
        const struct segment *s;

        prepare(&f, 1, 0);
        ASSERT_OK(recovery_run(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, NULL, &found));
        s = found->segments[0];
        memset(garbage, 0x5a, sizeof(garbage));
        ASSERT_OK(io_pwrite(
                s->file, garbage, sizeof(garbage), s->end_pos - s->end_pos % sizeof(garbage)));
        found = recovered_free(found);

        ASSERT_OK(log_fixture_open(&f));
        ASSERT_TRUE(f.report.tail_is_damaged);
        log_fixture_check(&f, 1, 8, NULL);
}

/* log.sector_size=4096 on a disk with 512-byte sectors: the padding itself can tear. */
TEST(torn_padding_is_an_incomplete_write) {
        unsigned n_cut = 0;

        for (uint64_t seed = 0; seed < 200; seed++) {
                _cleanup_(log_fixture_done) struct log_fixture f;

                log_fixture_init(&f, seed);
                f.io->sector_bytes = 4096;
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_OK(log_fixture_write(&f, 3));
                sim_disk_crash_in(f.disk, SIM_DISK_SYNC, ".log", 1);
                if (seed % 2 == 0)
                        go_idle(&f);
                else
                        (void) log_fixture_write(&f, 1);
                log_fixture_power_cut(&f);

                ASSERT_OK(log_fixture_open(&f));
                ASSERT_EQ(f.report.n_damaged_regions, 0);
                ASSERT_EQ(f.report.lost_index, 0);
                ASSERT_TRUE(f.report.last_index >= 3);
                n_cut += f.report.cut_index > 0;
                ASSERT_OK(log_fixture_write(&f, 1));
                log_fixture_check(&f, 1, f.report.last_index + 1, NULL);
        }
        ASSERT_TRUE(n_cut > 0);
}
