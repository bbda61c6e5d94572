/* SPDX-License-Identifier: Apache-2.0 */
#include "base/radix.h"
#include "base/random.h"
#include "tests/lib/test.h"

#define N_MAX 300u

struct element {
        uint64_t key;
        size_t position;
};

static uint64_t key_of(const void *element) {
        return ((const struct element *) element)->key;
}

TEST(any_array_is_sorted_and_equal_keys_keep_their_order) {
        struct random r;

        random_init(&r, 1);
        for (size_t n = 0; n <= N_MAX; n++) {
                const uint64_t mask = UINT64_MAX >> random_below(&r, 64) << n % 64;
                struct element before[N_MAX], a[N_MAX];

                for (size_t i = 0; i < n; i++)
                        a[i] = before[i] = (struct element){ random_u64(&r) & mask, i };
                ASSERT_OK(radix_sort(a, n, sizeof(*a), key_of));
                for (size_t i = 0; i < n; i++) {
                        ASSERT_EQ(a[i].key, before[a[i].position].key);
                        ASSERT_TRUE(
                                i == 0 || a[i - 1].key < a[i].key ||
                                (a[i - 1].key == a[i].key && a[i - 1].position < a[i].position));
                }
        }
}
