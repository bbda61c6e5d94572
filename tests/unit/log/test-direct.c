/* SPDX-License-Identifier: Apache-2.0 */
/* When the log writer bypasses the page cache, and how it paces its zeroes. */
#include "base/bytes.h"
#include "base/random.h"
#include "log/segments/direct.h"
#include "log/segments/segment.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define MIB (UINT64_C(1) << 20)

struct load {
        struct direct_choice choice;
        struct random random;
        usec_t now;
        usec_t cached_usec, direct_usec; /* for one group; each varies by a quarter */
        usec_t pause_usec;
        size_t n_bytes;
};

static struct load saturated(uint64_t seed, usec_t cached_usec, usec_t direct_usec) {
        struct load l = { .now = USEC_PER_HOUR,
                          .cached_usec = cached_usec,
                          .direct_usec = direct_usec,
                          .n_bytes = MIB };

        random_init(&l.random, seed);
        return l;
}

/* Returns how many of @n groups were written directly. */
static unsigned write_groups(struct load *l, unsigned n) {
        unsigned n_direct = 0;

        for (unsigned i = 0; i < n; i++) {
                const bool is_direct = direct_choose(&l->choice, l->now, l->n_bytes);
                const usec_t usual = is_direct ? l->direct_usec : l->cached_usec;
                const usec_t took = random_between(&l->random, usual * 3 / 4, usual * 5 / 4);

                l->now += took;
                direct_note_write(&l->choice, l->now, l->n_bytes, is_direct, took);
                l->now += l->pause_usec;
                n_direct += is_direct;
        }
        return n_direct;
}

TEST(a_saturated_writer_settles_on_the_faster_way_and_follows_a_change) {
        for (uint64_t seed = 1; seed <= 100; seed++) {
                struct load l = saturated(seed, 3000, 1000);

                ASSERT_GT(write_groups(&l, 1000), 900);
                l.direct_usec = 5000;
                (void) write_groups(&l, 100);
                ASSERT_LT(write_groups(&l, 2000), 20);
                l.direct_usec = 1000;
                (void) write_groups(&l, 2500);
                ASSERT_GT(write_groups(&l, 1000), 980);
        }
}

TEST(the_page_cache_stays_if_direct_writes_are_not_clearly_faster) {
        for (uint64_t seed = 1; seed <= 100; seed++) {
                struct load l = saturated(seed, 3000, 3000);

                ASSERT_LT(write_groups(&l, 2000), 40);
        }
}

TEST(one_stall_does_not_end_direct_writes) {
        struct load l = saturated(1, 3000, 1000);

        ASSERT_GT(write_groups(&l, 1000), 900);
        direct_note_write(&l.choice, l.now, MIB, /* was_direct= */ true, 90000);
        ASSERT_GT(write_groups(&l, 100), 98);
}

TEST(a_light_load_and_small_groups_use_the_page_cache) {
        struct load l = saturated(1, 3000, 1000);

        l.pause_usec = 10000;
        ASSERT_EQ(write_groups(&l, 1000), 0);
        l.pause_usec = 0;
        ASSERT_GT(write_groups(&l, 1000), 900);
        l.now += USEC_PER_SEC;
        ASSERT_EQ(write_groups(&l, 10), 0);

        l.n_bytes = DIRECT_GROUP_BYTES_MIN - 1;
        ASSERT_EQ(write_groups(&l, 1000), 0);
}

TEST(direct_writes_can_be_turned_off) {
        struct load l = saturated(1, 3000, 1000);

        l.choice.mode = DIRECT_NEVER;
        ASSERT_EQ(write_groups(&l, 1000), 0);
}

/* ---- In the log ---- */

static struct {
        const struct io_ops *real;
        struct io_ops ops;
        int open_error;
        struct io_file *uncached;
        unsigned n_uncached;
        uint64_t zero_bytes;
        uint64_t written_back_bytes;
        int write_back_error;
} spy;

static int spy_open(struct io *io, const char *path, unsigned flags, struct io_file **ret) {
        const bool is_uncached = flags & IO_OPEN_UNCACHED;
        int r;

        spy.n_uncached += is_uncached;
        r = is_uncached && spy.open_error < 0 ? spy.open_error
                                              : spy.real->open(io, path, flags, ret);
        if (r >= 0 && is_uncached)
                spy.uncached = *ret;
        return r;
}

static ssize_t spy_pwrite(struct io_file *f, const void *p, size_t n, uint64_t pos) {
        if (f == spy.uncached) {
                spy.uncached = NULL;
                ASSERT_EQ((uintptr_t) p % 4096, pos % 4096);
                ASSERT_EQ((n | pos) % io_sector_size(f), 0);
        }
        if (bytes_are_zero(p, n))
                spy.zero_bytes += n;
        return spy.real->pwrite(f, p, n, pos);
}

static int spy_write_back(_unused_ struct io_file *f, uint64_t from_pos, uint64_t to_pos) {
        ASSERT_LE(to_pos - from_pos, MIB / 4);
        spy.written_back_bytes += to_pos - from_pos;
        return spy.write_back_error;
}

static void init(struct log_fixture *f, uint64_t seed) {
        log_fixture_init(f, seed);
        f->config.direct_mode = DIRECT_ALWAYS;
        memset(&spy, 0, sizeof(spy));
        spy.real = f->io->ops;
        spy.ops = *spy.real;
        spy.ops.open = spy_open;
        spy.ops.pwrite = spy_pwrite;
        spy.ops.write_back = spy_write_back;
        f->io->ops = &spy.ops;
}

static uint64_t direct_bytes(const struct log_fixture *f) {
        struct shard_log_stats stats;

        shard_log_stats(f->log, &stats);
        return stats.direct_bytes;
}

TEST(direct_writes_are_aligned_and_survive_a_power_cut) {
        for (uint64_t seed = 1; seed <= 4; seed++) {
                struct log_fixture f;

                init(&f, seed);
                f.io->sector_bytes = seed % 2 ? IO_SECTOR_BYTES : IO_SECTOR_BYTES_MAX;
                f.entry_bytes = 3000 * seed;
                ASSERT_OK(log_fixture_open(&f));
                for (unsigned i = 0; i < 40; i++)
                        ASSERT_OK(log_fixture_write(&f, 10));
                ASSERT_GT(direct_bytes(&f), shard_log_bytes_since_open(f.log) / 2);
                log_fixture_check(&f, 1, 400, NULL);

                log_fixture_power_cut(&f);
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_EQ(f.report.n_damaged_regions, 0);
                log_fixture_check(&f, 1, 400, NULL);
                log_fixture_done(&f);
        }
}

/* With one of these sizes, only an empty group follows the last boundary of the larger sectors. */
TEST(a_group_that_begins_inside_a_sector_uses_the_page_cache) {
        unsigned n_cached = 0;

        for (size_t n_bytes = 256; n_bytes <= 4096; n_bytes += 256) {
                struct log_fixture f;

                init(&f, 1);
                f.config.direct_mode = DIRECT_NEVER;
                f.io->sector_bytes = IO_SECTOR_BYTES;
                f.entry_bytes = n_bytes;
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_OK(log_fixture_write(&f, 1));
                sim_disk_advance(f.disk, USEC_PER_SEC);
                sim_disk_run_jobs(f.disk);
                log_fixture_close(&f);

                f.config.direct_mode = DIRECT_ALWAYS;
                f.io->sector_bytes = IO_SECTOR_BYTES_MAX;
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_OK(log_fixture_write(&f, 1));
                n_cached += spy.n_uncached == 0;
                ASSERT_OK(log_fixture_write(&f, 1));
                ASSERT_GT(spy.n_uncached, 0);
                log_fixture_check(&f, 1, 3, NULL);
                log_fixture_done(&f);
        }
        ASSERT_GT(n_cached, 0);
}

TEST(without_direct_io_the_page_cache_is_used) {
        struct log_fixture f;

        init(&f, 1);
        ASSERT_OK(log_fixture_open(&f));
        spy.open_error = -ENOMEM;
        ASSERT_OK(log_fixture_write(&f, 1));
        spy.open_error = -EINVAL;
        for (unsigned i = 0; i < 5; i++)
                ASSERT_OK(log_fixture_write(&f, 1));
        ASSERT_EQ(spy.n_uncached, 2); /* a refusal is final */
        ASSERT_NOT_NULL(strstr(f.said, "Direct I/O is not available"));
        ASSERT_EQ(direct_bytes(&f), 0);
        log_fixture_check(&f, 1, 6, NULL);
        log_fixture_done(&f);
}

TEST(no_direct_write_is_close_to_space_that_is_still_to_be_zeroed) {
        struct log_fixture f;

        init(&f, 1);
        f.config.segment_bytes = 16 * MIB;
        ASSERT_OK(log_fixture_open(&f));
        ASSERT_OK(log_fixture_write(&f, 1)); /* 1 MiB is zeroed */
        ASSERT_EQ(spy.n_uncached, 0);

        f.entry_bytes = 50000;
        for (unsigned i = 0; i < 20; i++)
                ASSERT_OK(log_fixture_write(&f, 1));
        ASSERT_GT(spy.n_uncached, 0);
        log_fixture_done(&f);
}

TEST(a_paced_write_reaches_the_device_in_small_pieces) {
        static const uint8_t data[2 * MIB];
        struct io_file *file;
        struct log_fixture f;

        init(&f, 1);
        ASSERT_OK(io_open(f.io, "copy", IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
        ASSERT_OK(io_pwrite_paced(file, data, sizeof(data), 100));
        ASSERT_EQ(spy.written_back_bytes, sizeof(data));
        spy.write_back_error = -EIO;
        ASSERT_ERROR(io_pwrite_paced(file, data, 1, 0), EIO);
        io_file_unref(file);
        log_fixture_done(&f);
}

TEST(zeroes_reach_the_device_in_small_pieces) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct log_fixture f;

        init(&f, 1);
        ASSERT_OK(io_open(f.io, "zeroes", IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
        ASSERT_OK(segment_zero(file, 4096, 4096 + 2 * MIB));
        ASSERT_EQ(spy.written_back_bytes, 2 * MIB);
        spy.write_back_error = -EIO;
        ASSERT_ERROR(segment_zero(file, 0, MIB), EIO);
        file = io_file_unref(file);
        log_fixture_done(&f);
}

/* Opens a log in which each commit takes 4 KiB. */
static void open_padded(struct log_fixture *f, uint64_t seed, uint64_t segment_bytes) {
        init(f, seed);
        f->config.direct_mode = DIRECT_NEVER;
        f->config.segment_bytes = segment_bytes;
        f->io->sector_bytes = IO_SECTOR_BYTES_MAX;
        f->entry_bytes = 100;
        ASSERT_OK(log_fixture_open(f));
}

/* Returns how many zeroes were written after the commit, which must not have waited for any. */
static uint64_t commit(struct log_fixture *f) {
        const uint64_t before = spy.zero_bytes;

        ASSERT_OK(log_fixture_append(f, 1));
        ASSERT_TRUE(sim_disk_run_job(f->disk));
        ASSERT_EQ(f->synced_index, shard_log_last_index(f->log));
        sim_disk_run_jobs(f->disk);
        return spy.zero_bytes - before;
}

TEST(zeroing_keeps_pace_with_small_commits) {
        const unsigned n_commits = 9000; /* more than two segments */
        unsigned n_bursts = 0;
        struct log_fixture f;
        uint64_t n_syncs;

        open_padded(&f, 1, 16 * MIB);
        n_syncs = sim_disk_n_syncs(f.disk);
        for (unsigned i = 0; i < n_commits; i++) {
                const uint64_t n = commit(&f);

                ASSERT_LE(n, MIB + MIB / 8);
                n_bursts += n > MIB / 8;
        }
        ASSERT_EQ(shard_log_n_segments(f.log), 3);
        ASSERT_EQ(n_bursts, 2);              /* the first step of each new file */
        ASSERT_EQ(spy.zero_bytes, 47 * MIB); /* each byte once; the log began with 1 MiB */
        ASSERT_LE(sim_disk_n_syncs(f.disk) - n_syncs, n_commits + 30);
        log_fixture_done(&f);
}

TEST(a_paused_step_of_zeroing_holds_nothing_up) {
        enum { IDLE, LARGE_ENTRY, ROLL, TRUNCATE, POWER_CUT, KILL, N_EVENTS };

        /* The step is for the open file, then for the next one. */
        for (unsigned i = 0; i < 2 * N_EVENTS; i++) {
                const unsigned n_commits = i < N_EVENTS ? 100 : 700;
                struct log_fixture f;
                uint64_t zero_bytes, last;

                open_padded(&f, i + 1, 4 * MIB);
                while (commit(&f) != MIB / 16 || f.synced_index < n_commits)
                        ASSERT_LT(f.synced_index, n_commits + 50);
                zero_bytes = spy.zero_bytes;
                last = f.synced_index;

                switch (i % N_EVENTS) {
                case IDLE:
                        sim_disk_advance(f.disk, USEC_PER_MINUTE);
                        sim_disk_run_jobs(f.disk);
                        ASSERT_LE(spy.zero_bytes - zero_bytes, MIB / 16);
                        break;
                case LARGE_ENTRY:
                        f.entry_bytes = 3 * MIB;
                        ASSERT_OK(log_fixture_write(&f, 1));
                        ASSERT_EQ(f.synced_index, ++last);
                        break;
                case ROLL:
                        ASSERT_OK(shard_log_roll(f.log));
                        sim_disk_run_jobs(f.disk);
                        ASSERT_EQ(f.n_rolled, 1);
                        break;
                case TRUNCATE:
                        ASSERT_OK(shard_log_truncate(f.log, --last));
                        sim_disk_run_jobs(f.disk);
                        ASSERT_EQ(f.n_truncated, 1);
                        break;
                default:
                        (i % N_EVENTS == KILL ? log_fixture_kill : log_fixture_power_cut)(&f);
                        ASSERT_OK(log_fixture_open(&f));
                        ASSERT_EQ(f.report.n_damaged_regions, 0);
                }

                f.entry_bytes = 20000;
                for (unsigned k = 0; k < 300; k++)
                        ASSERT_OK(log_fixture_write(&f, 1));
                log_fixture_power_cut(&f);
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_EQ(f.report.n_damaged_regions, 0);
                ASSERT_EQ(shard_log_last_index(f.log), last + 300);
                log_fixture_done(&f);
        }
}
