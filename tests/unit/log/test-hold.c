/* SPDX-License-Identifier: Apache-2.0 */
/* Held segments: which ones, and that they stay what they were. */
#include "log/hold.h"
#include "log/segments/segment.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

/* Closed 1..10, 11..20, 21..30, open from 31. */
static void make(struct log_fixture *f) {
        log_fixture_init(f, 1);
        f->entry_bytes = 100 * 1000;
        ASSERT_OK(log_fixture_open(f));
        for (unsigned i = 0; i < 33; i++)
                ASSERT_OK(log_fixture_write(f, 1));
        shard_log_set_commit(f->log, 33);
}

TEST(those_that_hold_the_range_and_are_closed) {
        static const struct {
                uint64_t from, to, n, first, last;
        } cases[] = {
                { 0, 100, 3, 1, 30 },  { 1, 30, 3, 1, 30 },   { 10, 19, 2, 1, 20 },
                { 11, 30, 2, 11, 30 }, { 30, 33, 1, 21, 30 }, { 31, 33, 0, 0, 0 },
                { 1, 9, 1, 1, 10 },
        };
        struct log_fixture f;

        make(&f);
        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct log_hold_segment s;
                struct log_hold *h = NULL;

                ASSERT_OK(shard_log_hold(f.log, cases[i].from, cases[i].to, &h));
                ASSERT_EQ(log_hold_n(h), cases[i].n);
                if (cases[i].n > 0) {
                        log_hold_segment(h, 0, &s);
                        ASSERT_EQ(s.first_index, cases[i].first);
                        log_hold_segment(h, cases[i].n - 1, &s);
                        ASSERT_EQ(s.last_index, cases[i].last);
                }
                log_hold_free(h);
        }
        log_fixture_done(&f);
}

TEST(what_is_dropped_or_truncated_stays_readable) {
        struct log_hold_segment s, after;
        struct log_hold *h = NULL, *again = NULL;
        struct segment_footer footer;
        uint8_t block[SEGMENT_FOOTER_BYTES];
        struct segment_header header;
        uint8_t first[SEGMENT_HEADER_BYTES];
        struct log_fixture f;

        make(&f);
        ASSERT_OK(shard_log_hold(f.log, 0, 30, &h));
        ASSERT_OK(shard_log_drop(f.log, 20));
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(shard_log_first_index(f.log), 21);
        for (size_t i = 0; i < log_hold_n(h); i++) {
                log_hold_segment(h, i, &s);
                ASSERT_EQ(io_pread(s.file, first, sizeof(first), 0, 0), (ssize_t) sizeof(first));
                ASSERT_OK(segment_header_decode(first, &header));
                ASSERT_EQ(io_pread(s.file, block, sizeof(block), s.n_bytes - sizeof(block), 0),
                          (ssize_t) sizeof(block));
                ASSERT_OK(segment_footer_decode(block, header.salt, &footer));
                ASSERT_EQ(footer.last_index, s.last_index);
        }
        ASSERT_OK(shard_log_hold(f.log, 0, 30, &again));
        ASSERT_EQ(log_hold_n(again), 1);
        log_hold_segment(again, 0, &after);
        ASSERT_EQ(after.identity, s.identity);
        log_hold_segment(h, 0, &s);
        ASSERT_NE(after.identity, s.identity);
        log_hold_free(again);
        log_hold_free(h);
        log_fixture_done(&f);
}

TEST(what_has_a_hole_or_damage_is_not_given_away) {
        struct log_hold *h = NULL;
        struct log_fixture f;

        make(&f);
        log_fixture_close(&f);
        ASSERT_OK(io_unlink(f.io, LOG_FIXTURE_DIR "/00000000000000000011.log"));
        ASSERT_OK(log_fixture_open(&f));
        ASSERT_ERROR(shard_log_hold(f.log, 0, 30, &h), EBADMSG);
        log_fixture_done(&f);
}

TEST(without_memory_it_says_so) {
        struct log_fixture f;

        make(&f);
        FAULT_SWEEP {
                struct log_hold *h = NULL;
                int r = shard_log_hold(f.log, 0, 30, &h);

                if (r == -ENOMEM)
                        continue;
                ASSERT_OK(r);
                log_hold_free(h);
        }
        log_fixture_done(&f);
}
