/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/vitals.h"

#include "tests/lib/test.h"

#define SECOND USEC_PER_SEC

TEST(time_without_a_leader_is_summed_up) {
        struct vitals v;

        vitals_init(&v, 10 * SECOND);
        ASSERT_EQ(vitals_no_quorum_usec(&v, 11 * SECOND), SECOND);
        vitals_on_leader(&v, 12 * SECOND, true);
        ASSERT_EQ(vitals_no_quorum_usec(&v, 20 * SECOND), 0);
        ASSERT_EQ(vitals_no_quorum_total(&v, 20 * SECOND), 2 * SECOND);
        vitals_on_leader(&v, 20 * SECOND, true);
        vitals_on_leader(&v, 30 * SECOND, false);
        vitals_on_leader(&v, 31 * SECOND, false);
        ASSERT_EQ(vitals_no_quorum_usec(&v, 33 * SECOND), 3 * SECOND);
        ASSERT_EQ(vitals_no_quorum_total(&v, 33 * SECOND), 5 * SECOND);
        /* also in its first instant */
        vitals_on_leader(&v, 34 * SECOND, true);
        vitals_on_leader(&v, 40 * SECOND, false);
        ASSERT_GT(vitals_no_quorum_usec(&v, 40 * SECOND), 0);
}

TEST(elections_are_counted_by_cause) {
        static const char *const causes[] = { "a", "b", "c", "d", "e", "f", "g", "h", "i", "j" };
        struct vitals v;
        uint64_t n = 0;

        vitals_init(&v, 0);
        vitals_on_election(&v, "silence");
        vitals_on_election(&v, "transfer");
        vitals_on_election(&v, "silence");
        ASSERT_EQ(v.n_causes, 2);
        ASSERT_STREQ(v.causes[0].cause, "silence");
        ASSERT_EQ(v.causes[0].n, 2);
        ASSERT_EQ(v.causes[1].n, 1);

        for (size_t i = 0; i < ELEMENTSOF(causes); i++)
                vitals_on_election(&v, causes[i]);
        ASSERT_EQ(v.n_causes, VITALS_CAUSES);
        ASSERT_STREQ(v.causes[VITALS_CAUSES - 1].cause, "other");
        for (unsigned i = 0; i < v.n_causes; i++)
                n += v.causes[i].n;
        ASSERT_EQ(n, 3 + ELEMENTSOF(causes));
}

TEST(who_has_all_does_not_lag) {
        struct vitals_lag lag;
        struct vitals v;

        vitals_init(&v, 0);
        vitals_on_log(&v, SECOND, 10, 1000);
        vitals_lag(&v, 5 * SECOND, 10, 10, 1000, &lag);
        ASSERT_EQ(lag.n_entries, 0);
        ASSERT_EQ(lag.n_bytes, 0);
        ASSERT_EQ(lag.usec, 0);
}

TEST(lag_is_told_in_entries_bytes_and_time) {
        struct vitals_lag lag;
        struct vitals v;

        vitals_init(&v, 0);
        /* 100 entries of 50 bytes a second, for ten seconds */
        for (uint64_t i = 0; i <= 10; i++)
                vitals_on_log(&v, (1 + i) * SECOND, i * 100, i * 5000);

        vitals_lag(&v, 11 * SECOND, 700, 1000, 50000, &lag);
        ASSERT_EQ(lag.n_entries, 300);
        ASSERT_EQ(lag.n_bytes, 15000);
        ASSERT_EQ(lag.usec, 3 * SECOND);
        /* between two samples; what it lacks is at least as old as the older one says */
        vitals_lag(&v, 11 * SECOND, 750, 1000, 50000, &lag);
        ASSERT_EQ(lag.n_bytes, 12500);
        ASSERT_EQ(lag.usec, 3 * SECOND);
        /* behind the last sample */
        vitals_lag(&v, 11 * SECOND, 1000, 1010, 50500, &lag);
        ASSERT_EQ(lag.n_entries, 10);
        ASSERT_EQ(lag.n_bytes, 500);
}

TEST(what_is_older_than_all_samples_is_at_least_so_far_behind) {
        struct vitals_lag lag;
        struct vitals v;

        vitals_init(&v, 0);
        vitals_lag(&v, SECOND, 1, 5, 100, &lag); /* nothing is known */
        ASSERT_EQ(lag.n_entries, 4);
        ASSERT_EQ(lag.usec, 0);
        vitals_on_log(&v, 10 * SECOND, 100, 1000);
        vitals_on_log(&v, 11 * SECOND, 200, 2000);
        vitals_lag(&v, 12 * SECOND, 50, 200, 2000, &lag);
        ASSERT_EQ(lag.n_entries, 150);
        ASSERT_EQ(lag.n_bytes, 1000);
        ASSERT_EQ(lag.usec, 2 * SECOND);
}

/* Nothing is written for an hour, and then one message. */
TEST(silence_is_no_lag) {
        struct vitals_lag lag;
        struct vitals v;

        vitals_init(&v, 0);
        vitals_on_log(&v, SECOND, 100, 1000);
        vitals_on_still(&v, 3600 * SECOND, 100);
        vitals_on_log(&v, 3600 * SECOND, 101, 1010);
        vitals_lag(&v, 3601 * SECOND, 100, 101, 1010, &lag);
        ASSERT_EQ(lag.n_entries, 1);
        ASSERT_EQ(lag.usec, SECOND);
        /* who lacked something all the while is as far behind as before */
        vitals_lag(&v, 3601 * SECOND, 99, 101, 1010, &lag);
        ASSERT_EQ(lag.usec, 3600 * SECOND);
        /* and what the log has grown by since is not lost sight of */
        vitals_on_still(&v, 3700 * SECOND, 102);
        vitals_lag(&v, 3700 * SECOND, 101, 102, 1020, &lag);
        ASSERT_EQ(lag.usec, 100 * SECOND);
}

/* However long it goes on, samples are bounded, ascend, and reach back to the beginning. */
TEST(samples_thin_out_and_come_back) {
        struct vitals_lag lag;
        struct vitals v;
        usec_t now = SECOND;

        vitals_init(&v, 0);
        for (uint64_t i = 1; i <= 100000; i++) {
                vitals_on_log(&v, now, i, i * 10);
                now += 50 * USEC_PER_MSEC;
        }
        ASSERT_LE(v.n_samples, VITALS_SAMPLES);
        for (unsigned i = 1; i < v.n_samples; i++) {
                ASSERT_GT(v.samples[i].last_index, v.samples[i - 1].last_index);
                ASSERT_GT(v.samples[i].usec, v.samples[i - 1].usec);
        }
        ASSERT_LT(v.samples[0].last_index, 5000);
        vitals_lag(&v, now, 50000, 100000, 1000000, &lag);
        ASSERT_EQ(lag.n_bytes, 500000);
        ASSERT_GE(lag.usec, 2500 * SECOND);
        ASSERT_LT(lag.usec, 2900 * SECOND);

        /* A replica that keeps up must not seem to lag because another one is dead. */
        for (uint64_t i = 100001; i <= 102000; i++, now += 50 * USEC_PER_MSEC) {
                vitals_on_log(&v, now, i, i * 10);
                vitals_lag(&v, now, i - 1, i, i * 10, &lag);
                ASSERT_LT(lag.usec, SECOND / 2);
        }

        vitals_forget(&v, 100000);
        vitals_lag(&v, now, 99999, 100000, 1000000, &lag);
        ASSERT_EQ(lag.n_entries, 1);
}

TEST(a_log_that_was_cut_begins_anew) {
        struct vitals_lag lag;
        struct vitals v;

        vitals_init(&v, 0);
        vitals_on_log(&v, SECOND, 100, 1000);
        vitals_on_log(&v, 2 * SECOND, 90, 1100);
        ASSERT_EQ(v.n_samples, 1);
        vitals_lag(&v, 3 * SECOND, 50, 90, 1100, &lag);
        ASSERT_EQ(lag.n_entries, 40);
        ASSERT_EQ(lag.usec, SECOND);
}
