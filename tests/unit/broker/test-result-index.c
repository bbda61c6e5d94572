/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqd/core/service/jobs/result-index.h"
#include "tests/lib/test.h"

static struct result_block *get(struct result_index **x, uint64_t number, uint64_t job) {
        const struct result_block_key key = { 1, 1, number * RESULT_BLOCK };
        struct result_block *b = result_index_get(x, &key, 1, job);

        ASSERT_TRUE(b);
        return b;
}

TEST(a_full_index_keeps_ranges_longer_than_lists) {
        const uint64_t n = RESULT_BLOCKS_MAX + 10;
        struct result_index *x = NULL;

        for (uint64_t i = 0; i < n; i++)
                result_block_add(get(&x, i, i), i);

        ASSERT_TRUE(get(&x, n - 1, n - 1)->jobs[0] == n - 1);
        /* An old block must be read again only for a job in its range, and the oldest for any job. */
        ASSERT_TRUE(get(&x, 100, 99)->n == 1 && !get(&x, 100, 101)->jobs);
        ASSERT_TRUE(get(&x, 100, 100)->n == 0);
        ASSERT_TRUE(get(&x, 0, 99)->n == 0);
        result_index_free(x);
}
