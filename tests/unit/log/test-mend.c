/* SPDX-License-Identifier: Apache-2.0 */
/* An entry that is put back: the file is what it was, to the byte, or as bad as before. */
#include "base/alloc.h"
#include "log/mend.h"
#include "log/read/reader.h"
#include "log/shard-log-internal.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define FIRST_FILE LOG_FIXTURE_DIR "/00000000000000000001.log"
#define N_ENTRIES 40u
#define VALUE_BYTES 700u

struct file {
        uint8_t *bytes;
        size_t n;
};

static struct file read_file(struct log_fixture *f) {
        struct file file;
        uint64_t n;

        ASSERT_OK(sim_disk_peek_size(f->disk, FIRST_FILE, &n));
        file = (struct file){ .bytes = mem_alloc((size_t) n), .n = (size_t) n };
        ASSERT_EQ(sim_disk_peek(f->disk, FIRST_FILE, file.bytes, file.n, 0), (ssize_t) n);
        return file;
}

/* The first index that cannot be read; 0: none. */
static uint64_t find_bad(struct log_fixture *f) {
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;

        ASSERT_OK(shard_log_scan(f->log, 1, N_ENTRIES, ENTRY_VERIFY_BATCHES, &scan));
        for (uint64_t i = 1; i <= N_ENTRIES; i++) {
                struct entry e;

                if (log_scan_next(scan, &e) != 1)
                        return i;
                ASSERT_EQ(e.index, i);
        }
        return 0;
}

static void on_done(void *userdata, int r) {
        *(int *) userdata = r;
}

/* By one that holds so much. Return: what came of it. */
static int mend_by(struct log_fixture *f, uint64_t index, size_t n_bytes) {
        struct log_mend *m = NULL;
        struct slice bytes;
        struct entry e;
        struct buf *b;
        int result = 1, r;
        size_t n;

        log_fixture_entry(index, 1, n_bytes, &e);
        ASSERT_OK(entry_size(&e, &n));
        b = buf_new(n);
        entry_encode(&e, /* salt= */ 0, b->data);
        bytes = slice_of(b, b->data, n);
        buf_unref(b);
        r = shard_log_mend(f->log, bytes, /* salt= */ 0, on_done, &result, &m);
        slice_done(&bytes);
        if (r < 0)
                return r;
        sim_disk_run_jobs(f->disk);
        if (result == 1) /* the disk has crashed */
                log_mend_cancel(m);
        return result;
}

static int mend(struct log_fixture *f, uint64_t index) {
        return mend_by(f, index, VALUE_BYTES);
}

static void begin(struct log_fixture *f, uint64_t seed, bool is_closed) {
        log_fixture_init(f, seed);
        ASSERT_OK(log_fixture_open(f));
        for (uint64_t i = 1; i <= N_ENTRIES; i++) {
                struct entry e;

                log_fixture_entry(i, 1, VALUE_BYTES, &e);
                ASSERT_OK(shard_log_append(f->log, &e));
                if (i % 7 == 0) {
                        shard_log_flush(f->log);
                        sim_disk_run_jobs(f->disk);
                }
        }
        shard_log_flush(f->log);
        sim_disk_run_jobs(f->disk);
        if (is_closed) {
                ASSERT_OK(shard_log_roll(f->log));
                sim_disk_run_jobs(f->disk);
        }
}

TEST(whichever_bit_flips_the_file_is_what_it_was, .timeout_sec = 60) {
        unsigned n_mended = 0, n_harmless = 0;

        for (unsigned is_closed = 0; is_closed < 2; is_closed++) {
                struct log_fixture f;
                struct file before;

                begin(&f, 1, is_closed);
                before = read_file(&f);
                for (uint64_t pos = SEGMENT_HEADER_BYTES; pos < N_ENTRIES * VALUE_BYTES;
                     pos += 13) {
                        struct file after;
                        uint64_t bad;

                        ASSERT_OK(sim_disk_flip_bit(f.disk, FIRST_FILE, pos, pos % 8));
                        bad = find_bad(&f);
                        if (bad == 0) { /* a group's header, or what fills a sector */
                                ASSERT_OK(sim_disk_flip_bit(f.disk, FIRST_FILE, pos, pos % 8));
                                n_harmless++;
                                continue;
                        }
                        ASSERT_EQ(mend(&f, bad), 0);
                        after = read_file(&f);
                        ASSERT_EQ(after.n, before.n);
                        ASSERT_MEM(after.bytes, before.bytes, before.n);
                        mem_free(after.bytes);
                        n_mended++;
                }
                ASSERT_EQ(find_bad(&f), 0);
                mem_free(before.bytes);
                log_fixture_done(&f);
        }
        ASSERT_GT(n_mended, 20 * n_harmless);
}

/* Return: whether a reader finds the first message that an entry brought to partition 1. */
static bool is_found(struct log_fixture *f, uint64_t index) {
        _cleanup_(log_read_freep) struct log_read *read = NULL;
        const struct log_read_slice *slices;
        size_t n;

        ASSERT_OK(shard_log_read(f->log,
                                 1,
                                 index * 10,
                                 shard_log_written_index(f->log) * 10 + 10,
                                 1 << 20,
                                 /* hint= */ NULL,
                                 &read));
        if (log_read_run(read, /* may_block= */ true) != 1)
                return false;
        slices = log_read_slices(read, &n);
        return n > 0 && slices[0].base_offset == index * 10;
}

/* An index that is made while an entry cannot even be seen leaves it out. */
TEST(what_is_put_back_is_found_by_readers) {
        unsigned n = 0;

        for (uint64_t pos = SEGMENT_HEADER_BYTES; pos < 15 * VALUE_BYTES; pos += 7) {
                struct log_fixture f;
                uint64_t bad;

                begin(&f, 5, /* is_closed= */ true);
                ASSERT_OK(sim_disk_flip_bit(f.disk, FIRST_FILE, pos, 1));
                bad = find_bad(&f);
                if (bad > 0 && bad % 3 != 0) {
                        ASSERT_OK(io_unlink(f.io, LOG_FIXTURE_DIR "/00000000000000000001.idx"));
                        (void) is_found(&f, bad); /* makes one */
                        sim_disk_run_jobs(f.disk);
                        ASSERT_EQ(mend(&f, bad), 0);
                        ASSERT_TRUE(is_found(&f, bad));
                        n++;
                }
                log_fixture_done(&f);
        }
        ASSERT_GT(n, 100);
}

/* Puts an entry back when an index that leaves it out is about to get its name. */
static struct {
        struct log_fixture *f;
        const struct io_ops *ops;
        uint64_t bad;
} late;

static int rename_late(struct io *io, const char *from, const char *to) {
        const uint64_t bad = late.bad;

        late.bad = 0;
        if (bad > 0)
                ASSERT_EQ(mend(late.f, bad), 0);
        return late.ops->rename(io, from, to);
}

TEST(what_is_put_back_while_an_index_is_made_is_found_by_readers) {
        unsigned n = 0;

        for (uint64_t pos = SEGMENT_HEADER_BYTES; pos < 8 * VALUE_BYTES; pos += 7) {
                struct log_fixture f;
                struct io_ops ops;
                uint64_t bad;

                begin(&f, 5, /* is_closed= */ true);
                ops = *f.io->ops;
                ops.rename = rename_late;
                late.ops = f.io->ops;
                late.f = &f;
                ASSERT_OK(sim_disk_flip_bit(f.disk, FIRST_FILE, pos, 1));
                bad = find_bad(&f);
                if (bad > 0 && bad % 3 != 0) {
                        ASSERT_OK(io_unlink(f.io, LOG_FIXTURE_DIR "/00000000000000000001.idx"));
                        late.bad = bad;
                        f.io->ops = &ops;
                        (void) is_found(&f, bad); /* makes one */
                        f.io->ops = late.ops;
                        ASSERT_EQ(late.bad, 0);
                        ASSERT_EQ(find_bad(&f), 0);
                        ASSERT_TRUE(is_found(&f, bad));
                        n++;
                }
                log_fixture_done(&f);
        }
        ASSERT_GT(n, 100);
}

/* The writing of an index waits. */
static struct {
        const struct io_ops *ops;
        const struct shard_log *log;
        struct list jobs;
} waiting;

static void submit_waiting(struct io *io, enum io_lane lane, struct io_job *job) {
        LIST_FOREACH(&waiting.log->index_jobs, j, struct index_job, link)
                if (&j->job == job) {
                        list_append(&waiting.jobs, &job->link);
                        return;
                }
        waiting.ops->submit(io, lane, job);
}

/* A start could not see the entry, and the index that it made is still to be written when the entry is put back;
 * or the segment still to be closed. */
static void put_back_before_index(bool is_closed) {
        struct log_fixture f;
        struct io_ops ops;
        struct io_job *job;
        uint64_t bad;

        begin(&f, 6, /* is_closed= */ false);
        log_fixture_close(&f);
        ASSERT_OK(sim_disk_flip_bit(
                f.disk, FIRST_FILE, SEGMENT_HEADER_BYTES + GROUP_HEADER_BYTES + 10, 3));
        ASSERT_OK(log_fixture_open(&f));
        sim_disk_run_jobs(f.disk);
        bad = find_bad(&f);
        ASSERT_EQ(bad, 1);

        list_init(&waiting.jobs);
        waiting.ops = f.io->ops;
        waiting.log = f.log;
        ops = *f.io->ops;
        ops.submit = submit_waiting;
        f.io->ops = &ops;
        ASSERT_OK(shard_log_roll(f.log));
        while (is_closed ? list_is_empty(&waiting.jobs) : !f.log->write.next)
                ASSERT_TRUE(sim_disk_run_job(f.disk));
        ASSERT_EQ(mend(&f, bad), 0);
        ASSERT_EQ(f.log->n_segments, 2);
        f.io->ops = waiting.ops;
        while ((job = list_pop(&waiting.jobs, struct io_job, link)))
                waiting.ops->submit(f.io, IO_LANE_BACKGROUND, job);
        sim_disk_run_jobs(f.disk);
        ASSERT_TRUE(is_found(&f, bad));
        log_fixture_done(&f);
}

TEST(what_is_put_back_before_an_index_is_written_is_found_by_readers) {
        put_back_before_index(/* is_closed= */ true);
}

TEST(what_is_put_back_while_a_segment_is_closed_is_found_by_readers) {
        put_back_before_index(/* is_closed= */ false);
}

/* All replicas are damaged, and go on: the index that is made anew has what is being written, too. */
TEST(what_is_put_back_while_others_are_written_is_found_by_readers) {
        struct log_fixture f;
        uint64_t bad;

        begin(&f, 6, /* is_closed= */ false);
        log_fixture_close(&f);
        ASSERT_OK(sim_disk_flip_bit(
                f.disk, FIRST_FILE, SEGMENT_HEADER_BYTES + GROUP_HEADER_BYTES + 10, 3));
        ASSERT_OK(log_fixture_open(&f));
        sim_disk_run_jobs(f.disk);
        bad = find_bad(&f);
        ASSERT_EQ(bad, 1);
        ASSERT_FALSE(is_found(&f, bad));

        ASSERT_OK(log_fixture_append(&f, 3)); /* under way */
        ASSERT_OK(log_fixture_append(&f, 3)); /* gathering */
        ASSERT_EQ(mend(&f, bad), 0);
        ASSERT_EQ(shard_log_written_index(f.log), N_ENTRIES + 6);
        for (uint64_t i = 1; i <= N_ENTRIES + 6; i++)
                ASSERT_TRUE(i % 3 == 0 || is_found(&f, i));
        log_fixture_done(&f);
}

TEST(a_crash_at_any_step_leaves_it_bad_or_good) {
        unsigned n_good = 0, n_bad = 0;

        for (uint64_t seed = 0; seed < 20; seed++)
                for (uint64_t n = 1;; n++) {
                        struct log_fixture f;
                        bool has_crashed;
                        uint64_t bad;

                        begin(&f, seed, /* is_closed= */ seed % 2 == 0);
                        ASSERT_OK(sim_disk_flip_bit(
                                f.disk, FIRST_FILE, SEGMENT_HEADER_BYTES + 5000, 3));
                        bad = find_bad(&f);
                        ASSERT_GT(bad, 0);
                        sim_disk_crash_at(f.disk, n);
                        (void) mend(&f, bad);
                        has_crashed = sim_disk_has_crashed(f.disk);
                        sim_disk_crash_at(f.disk, 0);
                        log_fixture_power_cut(&f);
                        ASSERT_OK(log_fixture_open(&f));
                        ASSERT_EQ(shard_log_last_index(f.log), N_ENTRIES);
                        ASSERT_TRUE(find_bad(&f) == 0 || find_bad(&f) == bad);
                        n_good += find_bad(&f) == 0;
                        n_bad += find_bad(&f) != 0;
                        log_fixture_done(&f);
                        if (!has_crashed)
                                break;
                }
        ASSERT_GT(n_good, 10);
        ASSERT_GT(n_bad, 10);
}

TEST(what_the_disk_cannot_give_is_put_back_where_its_edges_can_be_read) {
        struct log_fixture f;
        uint64_t bad;

        begin(&f, 3, /* is_closed= */ true);
        ASSERT_OK(sim_disk_flip_bit(f.disk, FIRST_FILE, SEGMENT_HEADER_BYTES + 5000, 3));
        bad = find_bad(&f);
        ASSERT_OK(sim_disk_break_range(f.disk, FIRST_FILE, 0, UINT64_C(1) << 20));
        ASSERT_ERROR(mend(&f, bad), EBADMSG);
        ASSERT_OK(sim_disk_break_range(f.disk, FIRST_FILE, 0, 0));
        ASSERT_EQ(mend(&f, bad), 0);
        ASSERT_EQ(find_bad(&f), 0);
        log_fixture_done(&f);
}

TEST(another_entry_does_not_fit) {
        struct log_fixture f;
        uint64_t bad;

        begin(&f, 4, /* is_closed= */ true);
        ASSERT_OK(sim_disk_flip_bit(f.disk, FIRST_FILE, SEGMENT_HEADER_BYTES + 5000, 3));
        bad = find_bad(&f);
        ASSERT_ERROR(mend(&f, bad + N_ENTRIES), EBADMSG);
        ASSERT_ERROR(mend_by(&f, bad, VALUE_BYTES + 100), EBADMSG);
        ASSERT_ERROR(mend_by(&f, bad, VALUE_BYTES - 100), EBADMSG);
        ASSERT_EQ(find_bad(&f), bad);
        log_fixture_done(&f);
}
