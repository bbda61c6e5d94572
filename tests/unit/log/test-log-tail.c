/* SPDX-License-Identifier: Apache-2.0 */
/* What Raft is told of a log at a start: terms and memberships behind the commit index, and whether
 * the replica may vote. */
#include "log/segments/index.h"
#include "log/segments/segment.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define FIRST_FILE LOG_FIXTURE_DIR "/00000000000000000001.log"

static void append(struct log_fixture *f, enum entry_kind kind, uint64_t term, const char *body) {
        ASSERT_OK(shard_log_append(f->log,
                                   &(struct entry){
                                           .index = shard_log_last_index(f->log) + 1,
                                           .term = term,
                                           .append_time_ms = 1,
                                           .kind = kind,
                                           .body = (const uint8_t *) body,
                                           .body_bytes = (uint32_t) strlen(body),
                                   }));
        shard_log_flush(f->log);
        sim_disk_run_jobs(f->disk);
}

static void reopen(struct log_fixture *f) {
        sim_disk_advance(f->disk, USEC_PER_SEC); /* an empty group names what is committed */
        sim_disk_run_jobs(f->disk);
        log_fixture_power_cut(f);
        ASSERT_OK(log_fixture_open(f));
}

static void check_runs(const struct log_tail *t, size_t n, const struct log_run *runs) {
        ASSERT_EQ(t->n_runs, n);
        for (size_t i = 0; i < n; i++) {
                ASSERT_EQ(t->runs[i].first_index, runs[i].first_index);
                ASSERT_EQ(t->runs[i].term, runs[i].term);
        }
}

TEST(an_empty_log_has_none) {
        struct log_tail *t = NULL;
        struct log_fixture f;

        log_fixture_init(&f, 1);
        ASSERT_OK(log_fixture_open(&f));
        ASSERT_OK(shard_log_tail(f.log, &t));
        ASSERT_EQ(t->n_runs, 0);
        ASSERT_EQ(t->n_memberships, 0);
        t = log_tail_free(t);
        log_fixture_done(&f);
}

TEST(runs_and_memberships_behind_the_commit_index) {
        static const struct log_run from_0[] = { { 1, 1 }, { 3, 2 }, { 5, 7 } };
        static const struct log_run from_2[] = { { 2, 1 }, { 3, 2 }, { 5, 7 } };
        static const struct log_run from_5[] = { { 5, 7 } };
        struct log_tail *t = NULL;
        struct log_fixture f;

        log_fixture_init(&f, 1);
        ASSERT_OK(log_fixture_open(&f));
        append(&f, ENTRY_MEMBERSHIP, 1, "one");
        append(&f, ENTRY_NOOP, 1, "");
        append(&f, ENTRY_NOOP, 2, "");
        append(&f, ENTRY_MEMBERSHIP, 2, "four");
        append(&f, ENTRY_NOOP, 7, "");
        append(&f, ENTRY_MEMBERSHIP, 7, "six!");

        reopen(&f);
        ASSERT_OK(shard_log_tail(f.log, &t));
        check_runs(t, ELEMENTSOF(from_0), from_0);
        ASSERT_EQ(t->n_memberships, 3);
        ASSERT_EQ(t->memberships[0].index, 1);
        ASSERT_EQ(t->memberships[2].index, 6);
        ASSERT_EQ(t->memberships[2].n_bytes, 4);
        ASSERT_MEM(t->memberships[2].body, "six!", 4);
        t = log_tail_free(t);

        shard_log_set_commit(f.log, 2);
        reopen(&f);
        ASSERT_EQ(shard_log_commit_index(f.log), 2);
        ASSERT_OK(shard_log_tail(f.log, &t));
        check_runs(t, ELEMENTSOF(from_2), from_2);
        ASSERT_EQ(t->n_memberships, 2);
        ASSERT_EQ(t->memberships[0].index, 4);
        t = log_tail_free(t);

        shard_log_set_commit(f.log, 5);
        reopen(&f);
        ASSERT_OK(shard_log_tail(f.log, &t));
        check_runs(t, ELEMENTSOF(from_5), from_5);
        ASSERT_EQ(t->n_memberships, 1);
        ASSERT_MEM(t->memberships[0].body, "six!", 4);
        t = log_tail_free(t);
        log_fixture_done(&f);
}

/* The commit index stands before the log's first entry: its term is in the header. */
TEST(a_log_that_was_emptied_remembers_the_term_before) {
        static const struct log_run runs[] = { { 10, 3 }, { 11, 4 } };
        struct log_tail *t = NULL;
        struct log_fixture f;

        log_fixture_init(&f, 1);
        f.term = 3;
        ASSERT_OK(log_fixture_open(&f));
        ASSERT_OK(log_fixture_write(&f, 10));
        shard_log_set_commit(f.log, 10);
        ASSERT_EQ(shard_log_roll(f.log), 0);
        sim_disk_run_jobs(f.disk);
        ASSERT_OK(shard_log_drop(f.log, 10));
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(shard_log_first_index(f.log), 11);
        ASSERT_OK(shard_log_tail(f.log, &t));
        check_runs(t, 1, runs);
        t = log_tail_free(t);
        f.term = 4;
        ASSERT_OK(log_fixture_write(&f, 2));
        ASSERT_OK(shard_log_tail(f.log, &t));
        check_runs(t, 2, runs);
        t = log_tail_free(t);
        log_fixture_done(&f);
}

TEST(without_memory_it_says_so) {
        struct log_fixture f;

        log_fixture_init(&f, 1);
        ASSERT_OK(log_fixture_open(&f));
        append(&f, ENTRY_MEMBERSHIP, 1, "one");
        append(&f, ENTRY_MEMBERSHIP, 2, "two");
        FAULT_SWEEP {
                struct log_tail *t = NULL;
                int r = shard_log_tail(f.log, &t);

                if (r == -ENOMEM)
                        continue;
                ASSERT_OK(r);
                ASSERT_EQ(t->n_memberships, 2);
                log_tail_free(t);
        }
        log_fixture_done(&f);
}

/* A last group that is bad behind its good header: index and term are known. One whose header is
 * bad too, though something names it: they are not. */
TEST(a_damaged_tail_votes_by_its_header_alone) {
        for (unsigned header = 0; header < 2; header++) {
                struct log_tail *t = NULL;
                struct log_fixture f;

                log_fixture_init(&f, 1);
                ASSERT_OK(log_fixture_open(&f));
                append(&f, ENTRY_NOOP, 1, "");
                append(&f, ENTRY_MEMBERSHIP, 5, "a body of some length");
                log_fixture_close(&f);
                ASSERT_OK(sim_disk_flip_bit(f.disk,
                                            FIRST_FILE,
                                            SEGMENT_HEADER_BYTES + LOG_SECTOR_BYTES +
                                                    (header ? 12 : GROUP_HEADER_BYTES + 50),
                                            1));
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_TRUE(f.report.tail_is_damaged);
                ASSERT_EQ(f.report.cannot_vote, header == 1);
                ASSERT_EQ(shard_log_last_index(f.log), header ? 1 : 2);
                ASSERT_EQ(shard_log_last_term(f.log), header ? 1 : 5);
                ASSERT_OK(shard_log_tail(f.log, &t));
                ASSERT_EQ(t->runs[t->n_runs - 1].term, header ? 1 : 5);
                ASSERT_EQ(t->n_memberships, 0);
                t = log_tail_free(t);
                log_fixture_done(&f);
        }
}
