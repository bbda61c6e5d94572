/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/positions/backlog.h"

#include "base/alloc.h"
#include "state/state.h"
#include "tests/lib/test.h"

TEST(deleted_expired_and_finished_messages_are_each_left_out_once) {
        struct offset_range dead[] = { { 20, 30 }, { 50, 60 } };
        struct partition p = { .first_offset = 10,
                               .next_offset = 100,
                               .policy = { .dead = dead, .n_dead = ELEMENTSOF(dead) } };
        struct offsets done;

        offsets_init(&done);
        ASSERT_OK(offsets_add(&done, 28, 44));
        expiring_add(&p.policy.expiring, (struct expiring_range){ 5, 12, 1000 });
        expiring_add(&p.policy.expiring, (struct expiring_range){ 40, 55, 1000 });
        expiring_add(&p.policy.expiring, (struct expiring_range){ 55, 70, 9000 });

        for (uint64_t first = 0; first <= 110; first++)
                for (uint64_t end = first; end <= 110; end++) {
                        uint64_t n = 0;

                        for (uint64_t i = first; i < end; i++)
                                n += (i >= 12 && i < 20) || (i >= 60 && i < 100);
                        ASSERT_EQ(partition_count_live(&p, &done, first, end, 1000), n);
                }
        ASSERT_EQ(partition_count_live(&p, NULL, 0, UINT64_MAX, 999), 70);
        ASSERT_EQ(partition_count_live(&p, NULL, 0, UINT64_MAX, 9000), 48);
        offsets_done(&done);
        mem_free(p.policy.expiring.ranges);
}

TEST(a_full_table_never_makes_the_count_too_low) {
        const uint64_t n = 10000;

        /* With a stride of 2, every other message never expires, so no ranges can be joined. */
        for (uint64_t stride = 1; stride <= 2; stride++) {
                struct partition p = { .next_offset = n * stride };
                uint64_t n_left;

                for (uint64_t i = 0; i < n; i++)
                        expiring_add(&p.policy.expiring,
                                     (struct expiring_range){ i * stride,
                                                              i * stride + 1,
                                                              (int64_t) (i + 1) * 1000 });
                ASSERT_LE(p.policy.expiring.n, EXPIRING_RANGES_MAX);
                for (uint64_t i = 0; i <= n; i += 100) {
                        n_left = partition_count_live(&p, NULL, 0, UINT64_MAX, (int64_t) i * 1000);
                        ASSERT_GE(n_left, n * stride - i);
                        if (stride == 1)
                                ASSERT_LE(n_left, n - i + n / 20);
                }
                ASSERT_LT(n_left, n * stride);
                mem_free(p.policy.expiring.ranges);
        }
}
