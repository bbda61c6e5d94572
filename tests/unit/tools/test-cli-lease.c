/* SPDX-License-Identifier: Apache-2.0 */

/* Tests cli/lease.h: a token comes back as it was, and nothing else is one. */

#include "cli/lease.h"

#include "tests/lib/test.h"

TEST(a_token_comes_back_as_it_was) {
        static const struct drmq_lease leases[] = {
                { 0 },
                { .partition_id = 1, .group_id = 2, .offset = 4, .n_resets = 3, .delivery = 5 },
                { .partition_id = UINT64_MAX,
                  .group_id = UINT64_MAX,
                  .offset = UINT64_MAX,
                  .n_resets = UINT32_MAX,
                  .delivery = UINT32_MAX },
        };
        char text[LEASE_TEXT_MAX + 1];

        ASSERT_STREQ(lease_format(text, &leases[1]), "1-2-3-4-5");
        for (size_t i = 0; i < ELEMENTSOF(leases); i++) {
                struct drmq_lease l;

                ASSERT_OK(lease_parse(lease_format(text, &leases[i]), &l));
                ASSERT_EQ(l.partition_id, leases[i].partition_id);
                ASSERT_EQ(l.group_id, leases[i].group_id);
                ASSERT_EQ(l.offset, leases[i].offset);
                ASSERT_EQ(l.n_resets, leases[i].n_resets);
                ASSERT_EQ(l.delivery, leases[i].delivery);
        }
        ASSERT_EQ(strlen(text), LEASE_TEXT_MAX);
}

TEST(what_is_no_token_is_refused) {
        static const char *const wrong[] = {
                "",
                "1",
                "1-2-3-4",
                "1-2-3-4-",
                "1-2-3-4-5-",
                "1-2-3-4-5-6",
                "-1-2-3-4-5",
                "1--3-4-5",
                "1-2-3-4-x",
                " 1-2-3-4-5",
                "1-2-3-4-5 ",
                "1-2-4294967296-4-5",
                "1-2-3-4-4294967296",
                "18446744073709551616-2-3-4-5",
                "1-2-3-4-000000000000000000000000000000005",
        };
        struct drmq_lease l = { .offset = 7 };

        for (size_t i = 0; i < ELEMENTSOF(wrong); i++)
                ASSERT_ERROR(lease_parse(wrong[i], &l), EINVAL);
        ASSERT_EQ(l.offset, 7);
}
