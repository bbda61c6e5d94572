/* SPDX-License-Identifier: Apache-2.0 */

/* The window of an --exec worker follows the speed of its commands. */

#include "drmq-recv/groups/prefetch.h"

#include "api/jobs/results.h"
#include "tests/lib/test.h"

static uint32_t window;
static bool is_fair;

bool member_is_fair(_unused_ drmq_member *m) {
        return is_fair;
}

int drmq_member_set_window(_unused_ drmq_member *m, uint32_t n) {
        window = n;
        return 0;
}

int drmq_member_yield(_unused_ drmq_member *m) {
        return 0;
}

static uint32_t window_after(struct prefetch *p, unsigned n_jobs, unsigned job_ms) {
        for (unsigned i = 0; i < n_jobs; i++)
                prefetch_on_poll(p, 1, job_ms * USEC_PER_MSEC);
        return window;
}

TEST(only_many_short_commands_get_the_largest_window) {
        struct prefetch p;

        ASSERT_EQ(prefetch_init(&p, NULL, 4, /* fixed= */ 0, UINT64_MAX), 0);
        ASSERT_EQ(window_after(&p, 1000, 300), 4);
        ASSERT_EQ(window_after(&p, 100, 2), 12);
        ASSERT_EQ(window_after(&p, 200, 2), 60);
        ASSERT_EQ(window_after(&p, 1, 300), 12);
        ASSERT_EQ(window_after(&p, 300, 2), 60);
        ASSERT_EQ(window_after(&p, 300, 20), 12);

        ASSERT_EQ(prefetch_init(&p, NULL, 4, /* fixed= */ 5, UINT64_MAX), 0);
        ASSERT_EQ(window_after(&p, 1000, 2), 5);
}

TEST(a_slow_command_of_a_fair_group_suspends_prefetching) {
        struct prefetch p;

        is_fair = true;
        ASSERT_EQ(prefetch_init(&p, NULL, 4, /* fixed= */ 0, UINT64_MAX), 0);
        ASSERT_EQ(window_after(&p, 300, 2), 60);
        ASSERT_EQ(window_after(&p, 1, 3600000), 4);
        ASSERT_EQ(window_after(&p, 300, 2), 4);
        p.narrow_usec = 0;
        ASSERT_EQ(window_after(&p, 300, 2), 60);
        is_fair = false;
}
