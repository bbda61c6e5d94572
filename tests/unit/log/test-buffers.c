/* SPDX-License-Identifier: Apache-2.0 */
/* Bulk writes from the pool of buffers, and the readers that follow them. */
#include "base/crc32c.h"
#include "batch/batch.h"
#include "batch/filler.h"
#include "log/shard-log-internal.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define BUFFER_BYTES ((size_t) 128 << 10)
#define BATCH_BYTES ((size_t) 6000)
#define PARTITION 7u

static struct log_fixture f;
static struct log_buffers *pool;
static uint64_t end_offset;
static struct log_position position;
static struct {
        const struct io_ops *real;
        struct io_ops ops;
        bool is_huge, has_no_memory, needs_alignment;
        struct io_file *direct;
        unsigned n_direct_opens, n_unaligned, n_reads;
} spy;

static void *spy_map(struct io *io, size_t n, bool *ret_is_huge) {
        void *p = spy.has_no_memory ? NULL : spy.real->map(io, n, ret_is_huge);

        *ret_is_huge = spy.is_huge;
        return p;
}

static int spy_open(struct io *io, const char *path, unsigned flags, struct io_file **ret) {
        const int r = spy.real->open(io, path, flags, ret);

        if (r >= 0 && flags & IO_OPEN_UNCACHED) {
                spy.direct = *ret;
                spy.n_direct_opens++;
        }
        return r;
}

static void spy_close(struct io_file *file) {
        if (file == spy.direct)
                spy.direct = NULL;
        spy.real->close(file);
}

static ssize_t spy_pread(struct io_file *file, void *p, size_t n, uint64_t pos, unsigned flags) {
        spy.n_reads += pos > 0; /* neither an index file nor the probe of the device */
        return file == spy.direct && spy.needs_alignment ? -EINVAL
                                                         : spy.real->pread(file, p, n, pos, flags);
}

static ssize_t spy_pwrite(struct io_file *file, const void *p, size_t n, uint64_t pos) {
        spy.n_unaligned += file == spy.direct && ((uintptr_t) p - pos) % 4096 != 0;
        return spy.real->pwrite(file, p, n, pos);
}

static void begin(uint64_t seed, uint32_t group_bytes, uint32_t sector_bytes) {
        log_fixture_init(&f, seed);
        spy = (typeof(spy)){ .real = f.io->ops, .ops = *f.io->ops, .is_huge = true };
        spy.ops.map = spy_map;
        spy.ops.open = spy_open;
        spy.ops.close = spy_close;
        spy.ops.pread = spy_pread;
        spy.ops.pwrite = spy_pwrite;
        f.io->ops = &spy.ops;
        f.io->sector_bytes = sector_bytes;
        f.config.buffers = pool = log_buffers_new(f.io, 16 * BUFFER_BYTES, BUFFER_BYTES);
        f.config.group_bytes = group_bytes;
        f.config.direct_mode = DIRECT_ALWAYS;
        end_offset = 0;
        position = (struct log_position){};
        ASSERT_OK(log_fixture_open(&f));
}

static void end(void) {
        log_fixture_close(&f);
        pool = log_buffers_free(pool);
        log_fixture_done(&f);
}

/* Appends an entry whose batches take one offset each. Most of their sectors are zero. */
static int append(unsigned n_batches, size_t n_bytes) {
        static uint8_t batch[64 << 10];
        struct batch_header *h = (struct batch_header *) batch;
        struct entry_slice slices[16];

        filler_make(batch, 1);
        h->length = be32_of((uint32_t) n_bytes - 12);
        h->n_records = be32_of(1);
        h->crc = be32_of(crc32c(0, batch + BATCH_CHECKED_FROM, n_bytes - BATCH_CHECKED_FROM));
        for (unsigned i = 0; i < n_batches; i++)
                slices[i] = (struct entry_slice){ .partition_id = PARTITION,
                                                  .base_offset = end_offset++,
                                                  .batch = batch,
                                                  .batch_bytes = (uint32_t) n_bytes };
        return shard_log_append(f.log,
                                &(struct entry){ .index = shard_log_last_index(f.log) + 1,
                                                 .term = f.term,
                                                 .kind = ENTRY_PRODUCE,
                                                 .n_slices = n_batches,
                                                 .slices = slices });
}

/* Each job takes @usec. Returns the size of the largest group. */
static size_t write_entries(unsigned n, usec_t usec) {
        size_t largest = 0;

        while (n > 0 && append(1, BATCH_BYTES) >= 0)
                n--;
        shard_log_flush(f.log);
        do {
                largest = MAX(largest, f.log->writing ? f.log->writing->size : 0);
                sim_disk_advance(f.disk, f.log->writing ? usec : 0);
        } while (sim_disk_run_job(f.disk));
        return largest;
}

/* Reads up to @limit, and returns how many reads of files that took. */
static unsigned read_to(uint64_t limit) {
        const unsigned before = spy.n_reads;

        while (position.offset < limit) {
                _cleanup_(log_read_freep) struct log_read *r = NULL;
                const struct log_read_slice *slices;
                size_t n;

                ASSERT_OK(shard_log_read(
                        f.log, PARTITION, position.offset, limit, 50000, &position, &r));
                ASSERT_TRUE(log_read_run(r, false) == 1 || log_read_run(r, true) == 1);
                slices = log_read_slices(r, &n);
                for (size_t i = 0; i < n; i++) {
                        ASSERT_EQ(slices[i].base_offset, position.offset + i);
                        ASSERT_EQ(slices[i].term, f.term);
                }
                log_read_position(r, &position);
        }
        return spy.n_reads - before;
}

TEST(groups_grow_on_a_fast_disk_and_shrink_on_a_slow_one) {
        begin(1, GROUP_BYTES_AUTO, 4096);
        ASSERT_LE(write_entries(60, 1000), BUFFER_BYTES / 4);
        ASSERT_GT(write_entries(60, 30000), BUFFER_BYTES * 3 / 4);
        (void) write_entries(60, 100000);
        ASSERT_LE(write_entries(60, 1000), BUFFER_BYTES / 4);
        end();

        begin(1, 20000, 4096);
        for (unsigned i = 0; i < 3; i++)
                ASSERT_LE(write_entries(60, 1000), 20000);
        end();
}

TEST(a_group_is_moved_only_if_its_pages_or_the_device_require_it) {
        enum { HUGE_PAGES, SMALL_SECTORS, SMALL_PAGES, STRICT_DEVICE, NO_MEMORY, N_CASES };

        for (unsigned i = 0; i < N_CASES; i++) {
                begin(1, GROUP_BYTES_AUTO, i == SMALL_SECTORS ? 512 : 4096);
                spy.is_huge = i != SMALL_PAGES && i != SMALL_SECTORS;
                spy.needs_alignment = i == STRICT_DEVICE;
                spy.has_no_memory = i == NO_MEMORY;
                for (unsigned k = 0; k < 30; k++) {
                        (void) write_entries(10 + k % 7, 1000);
                        ASSERT_TRUE(k == 0 || i > SMALL_SECTORS || f.log->write.shift == 0);
                        (void) read_to(end_offset);
                }
                ASSERT_EQ(spy.n_unaligned > 0, i == HUGE_PAGES);
                ASSERT_EQ(spy.n_direct_opens, shard_log_n_segments(f.log));
                ASSERT_EQ(f.log->stats.direct_bytes, f.log->stats.bytes_since_open);
                end();
        }
}

TEST(a_reader_that_follows_needs_no_file_and_an_idle_log_holds_nothing) {
        begin(1, GROUP_BYTES_AUTO, 4096);
        for (unsigned i = 0; i < 40; i++)
                (void) write_entries(20, 1000);
        (void) read_to(1); /* old data */
        for (unsigned i = 0; i < 10; i++)
                (void) write_entries(20, 1000);
        ASSERT_LE(pool->used_bytes, 3 * BUFFER_BYTES);

        ASSERT_GT(read_to(end_offset), 0);
        for (unsigned i = 0; i < 100; i++) {
                (void) write_entries(5 + i % 20, 1000);
                if (i % 5 == 4)
                        ASSERT_EQ(read_to(end_offset), 0);
                ASSERT_LE(pool->used_bytes, pool->limit_bytes);
        }

        for (unsigned i = 0; i < 3; i++) {
                sim_disk_advance(f.disk, USEC_PER_SEC);
                sim_disk_run_jobs(f.disk);
        }
        ASSERT_EQ(pool->used_bytes, 0);
        ASSERT_NULL(spy.direct);
        end();
}

TEST(a_reader_turns_direct_writes_off_only_if_it_follows_and_there_is_no_buffer) {
        for (unsigned i = 0; i < 4; i++) {
                const bool follows = i & 1, has_buffers = i & 2;
                uint64_t before;

                begin(1, 512 << 10, 4096);
                pool->buffer_bytes = 1 << 20;
                spy.has_no_memory = !has_buffers;
                for (unsigned k = 0; k < 30; k++)
                        (void) write_entries(60, 1000);
                (void) read_to(follows ? end_offset : 1);
                f.log->direct = (struct direct_choice){ .is_busy = true,
                                                        .prefers_direct = true,
                                                        .window_usec = io_now(f.io),
                                                        .n_until_trial = 9,
                                                        .usec_per_mib = { 99999, 1 } };
                before = f.log->stats.direct_bytes;
                (void) write_entries(120, 1000);
                ASSERT_EQ(f.log->stats.direct_bytes > before, !follows || has_buffers);
                end();
        }
}

TEST(the_pool_does_not_grow_for_groups_that_are_in_the_page_cache) {
        begin(1, GROUP_BYTES_AUTO, 4096);
        f.log->direct.mode = DIRECT_NEVER;
        for (unsigned i = 0; i < 40; i++) {
                (void) write_entries(20, 1000);
                (void) read_to(end_offset);
        }
        ASSERT_LE(pool->used_bytes, 3 * BUFFER_BYTES);
        end();
}

TEST(kept_groups_equal_the_file_across_pauses_and_rolls) {
        static uint8_t kept[LOG_SECTOR_BYTES], stored[LOG_SECTOR_BYTES];

        for (uint32_t sector_bytes = 512; sector_bytes <= 4096; sector_bytes *= 8) {
                begin(1, GROUP_BYTES_AUTO, sector_bytes);
                for (unsigned i = 0; i < 60; i++) {
                        struct log_buffer_view *v;
                        const struct segment *s;

                        spy.is_huge = i % 3;
                        if (i % 2)
                                sim_disk_advance(f.disk, IDLE_USEC); /* starts an empty group */
                        if (i % 13 == 12)
                                ASSERT_OK(shard_log_roll(f.log));
                        (void) write_entries(2 + i % 5, 1000);
                        (void) read_to(end_offset);

                        s = shard_log_newest(f.log);
                        v = log_buffer_view_new(&f.log->buffers);
                        for (uint64_t pos = 0; pos < s->end_pos; pos += sizeof(kept)) {
                                const size_t n = log_buffer_view_copy(
                                        v, s->header.first_index, pos, kept, sizeof(kept));

                                ASSERT_EQ(io_pread(s->file, stored, n, pos, 0), n);
                                ASSERT_EQ(memcmp(kept, stored, n), 0);
                        }
                        log_buffer_view_free(v);
                }
                ASSERT_GT(pool->read_bytes, 1 << 20);
                log_fixture_close(&f);
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_EQ(f.report.n_damaged_regions, 0);
                end();
        }
}

TEST(a_slow_read_keeps_its_buffers_while_the_log_moves_on) {
        struct log_read *r;

        begin(1, GROUP_BYTES_AUTO, 4096);
        for (unsigned i = 0; i < 40; i++) {
                (void) read_to(end_offset);
                (void) write_entries(20, 1000);
        }
        ASSERT_OK(shard_log_read(f.log, PARTITION, position.offset, end_offset, 1, &position, &r));
        for (unsigned i = 0; i < 40; i++) {
                (void) write_entries(20, 1000);
                ASSERT_EQ(read_to(end_offset), 0);
        }
        log_fixture_close(&f);
        spy.n_reads = 0;
        ASSERT_EQ(log_read_run(r, true), 1);
        ASSERT_EQ(spy.n_reads, 0);
        log_read_free(r);
        end();
}

TEST(truncated_entries_are_not_served_from_memory) {
        begin(1, GROUP_BYTES_AUTO, 512);
        for (unsigned i = 0; i < 4; i++) {
                (void) write_entries(10, 1000);
                (void) read_to(MIN(end_offset, UINT64_C(20)));
        }
        ASSERT_OK(shard_log_truncate(f.log, 20));
        sim_disk_run_jobs(f.disk);
        end_offset = 20;
        f.term++;
        (void) write_entries(20, 1000);
        (void) read_to(end_offset); /* checks the term */
        end();
}

TEST(only_the_wanted_batches_of_a_large_entry_are_read) {
        begin(1, GROUP_BYTES_AUTO, 4096);
        ASSERT_OK(append(12, 64 << 10));
        (void) write_entries(0, 0);
        for (uint64_t i = 0; i < 12; i++) {
                _cleanup_(log_read_freep) struct log_read *r = NULL;
                const size_t max_bytes = i % 2 ? 100 << 10 : 1;

                ASSERT_OK(shard_log_read(f.log, PARTITION, i, 12, max_bytes, &position, &r));
                ASSERT_EQ(log_read_run(r, false), 1);
                ASSERT_LT(log_read_bytes_read(r), 80 << 10);
                log_read_position(r, &position);
                ASSERT_EQ(position.offset, i + 1);
        }

        /* The page cache may lack any part. */
        sim_disk_set_faults(f.disk, &(struct sim_disk_faults){ .read_again = 50000 });
        for (unsigned i = 0; i < 20; i++) {
                position = (struct log_position){};
                (void) read_to(12);
        }
        end();
}

TEST(a_power_cut_at_any_step_loses_nothing_that_was_synced) {
        for (uint64_t step = 1, has_crashed = true; has_crashed; step++) {
                uint64_t synced_index;

                begin(step, GROUP_BYTES_AUTO, step % 2 ? 512 : 4096);
                sim_disk_crash_at(f.disk, step);
                for (unsigned i = 0; i < 8 && !sim_disk_has_crashed(f.disk); i++)
                        (void) write_entries(30, 0);
                has_crashed = sim_disk_has_crashed(f.disk);
                if (!has_crashed) {
                        ASSERT_GT(f.log->stats.n_grown_groups, 0);
                        ASSERT_GT(f.log->stats.n_unmoved_groups, 0);
                        ASSERT_GT(f.log->stats.n_allocated_files, 0);
                        ASSERT_EQ(f.n_rolled, 1);
                }
                synced_index = f.synced_index;
                log_fixture_close(&f);
                f.config.buffers = pool = log_buffers_free(pool);
                log_fixture_power_cut(&f);
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_EQ(f.report.n_damaged_regions, 0);
                (void) read_to(synced_index);
                end();
        }
}
