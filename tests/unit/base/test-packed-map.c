/* SPDX-License-Identifier: Apache-2.0 */
#include "base/packed-map.h"

#include "base/random.h"
#include "tests/lib/test.h"

#define N_KEYS 3000u

struct item {
        struct packed_key key;
        uint64_t value;
};

static struct packed_key key_of(uint64_t i) {
        return (struct packed_key){ i / 3, i % 3 };
}

TEST(it_agrees_with_an_array_while_it_grows_and_shrinks) {
        _cleanup_(packed_map_done) struct packed_map m;
        bool has[N_KEYS] = {};
        struct random random;
        size_t n = 0;

        random_init(&random, 1);
        packed_map_init(&m, sizeof(struct item));
        for (unsigned step = 0; step < 20 * N_KEYS; step++) {
                const uint64_t i = step < N_KEYS / 2 ? 2 * step : random_below(&random, N_KEYS);
                const bool grows = step / (5 * N_KEYS) % 2 == 0;
                const struct item *found;
                uint64_t next = random_below(&random, N_KEYS);

                if (grows && !has[i])
                        ASSERT_TRUE(packed_map_insert(&m, &(struct item){ key_of(i), i }) != NULL);
                else if (!grows && has[i])
                        packed_map_remove(&m, key_of(i));
                n = n - has[i] + grows;
                has[i] = grows;

                found = packed_map_from(&m, key_of(next));
                while (next < N_KEYS && !has[next])
                        next++;
                ASSERT_EQ(found ? found->value : N_KEYS, next);
                ASSERT_EQ(m.n_items, n);
                ASSERT_TRUE(!m.index || m.index->n_items <= n / 12 + 1);
        }
}

TEST(three_levels_keep_replaced_items_and_lowered_keys) {
        _cleanup_(packed_map_done) struct packed_map m;
        const uint64_t n = 20011; /* a prime, so that each stride visits every key */

        packed_map_init(&m, sizeof(struct item));
        for (uint64_t i = 0; i < 2 * n; i++)
                ASSERT_NOT_NULL(
                        packed_map_insert(&m, &(struct item){ { i * 7919 % n, 5 }, i / n }));
        ASSERT_EQ(m.n_items, n);
        ASSERT_NOT_NULL(m.index->index);
        for (uint64_t i = 0; i < n; i++) {
                const struct packed_key key = { i * 4001 % n, 0 };
                struct item *found = packed_map_from(&m, key);

                ASSERT_EQ(found->key.major, key.major);
                ASSERT_EQ(found->value, 1);
                found->key.minor = 0;
                packed_map_remove(&m, key);
        }
        ASSERT_TRUE(packed_map_from(&m, key_of(0)) == NULL);
}
