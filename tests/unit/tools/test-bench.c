/* SPDX-License-Identifier: Apache-2.0 */

/* The percentiles of drmq-bench, and its check for lost messages. */

#include "drmq-bench/audit.h"
#include "drmq-bench/samples.h"
#include "tests/lib/test.h"

static struct samples samples;

TEST(short_durations_are_exact) {
        memset(&samples, 0, sizeof(samples));
        ASSERT_EQ(samples_percentile(&samples, 500), 0u);
        for (usec_t usec = 1; usec <= 1000; usec++)
                samples_add(&samples, usec, 3);
        for (unsigned per_mille = 1; per_mille <= 1000; per_mille++)
                ASSERT_EQ(samples_percentile(&samples, per_mille), per_mille);
}

TEST(long_durations_are_never_too_low_and_barely_too_high) {
        for (usec_t usec = 1000; usec < USEC_INFINITY / 2; usec += usec / 3) {
                memset(&samples, 0, sizeof(samples));
                samples_add(&samples, usec, 999);
                samples_add(&samples, USEC_INFINITY, 1);
                ASSERT_GE(samples_percentile(&samples, 999), usec);
                ASSERT_LE(samples_percentile(&samples, 999), usec + usec / 500);
                ASSERT_EQ(samples_percentile(&samples, 1000), USEC_INFINITY);
        }
}

TEST(the_audit_finds_each_kind_of_fault) {
        /* Messages 0, 100, 200 and 300 were acknowledged. 400 was sent, but timed out. */
        static const struct {
                const char *seen; /* pairs of a partition and a number divided by 100 */
                uint64_t n_lost, n_duplicated, n_out_of_order;
        } cases[] = {
                { "a0a1a2a3", 0, 0, 0 }, { "a0a1a2a3a4", 0, 0, 0 }, { "b2b3a0a1", 0, 0, 0 },
                { "", 4, 0, 0 },         { "a0a1a3a4", 1, 0, 0 },   { "a0a1a2b1a3", 0, 1, 0 },
                { "a0a2a1a3", 0, 0, 1 },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct audit a = { 0 };

                for (uint64_t number = 0; number < 400; number += 100)
                        ASSERT_OK(audit_acknowledged(&a, number));
                for (const char *p = cases[i].seen; *p; p += 2)
                        ASSERT_OK(audit_seen(
                                &a, (uint32_t) (p[0] - 'a'), (uint64_t) (p[1] - '0') * 100));
                ASSERT_EQ(a.n_lost, cases[i].n_lost);
                ASSERT_EQ(a.n_duplicated, cases[i].n_duplicated);
                ASSERT_EQ(a.n_out_of_order, cases[i].n_out_of_order);
                audit_done(&a);
        }
}
