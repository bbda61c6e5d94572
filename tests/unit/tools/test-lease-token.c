/* SPDX-License-Identifier: Apache-2.0 */

#include "base/random.h"
#include "drmq-gateway/api/lease-token.h"
#include "tests/lib/test.h"

TEST(a_token_is_valid_only_unchanged_and_for_its_own_queue) {
        struct random random;

        random_init(&random, 1);
        for (unsigned i = 0; i < 1000; i++) {
                struct drmq_receipt receipt = { .shard = random_below(&random, UINT32_MAX) },
                                    parsed;
                struct writer w;

                random_bytes(&random, &receipt.lease, sizeof(receipt.lease));
                writer_init_memory(&w);
                lease_token_put(&w, "ab", "c", &receipt);
                ASSERT_TRUE(lease_token_parse(w.data, w.n, "ab", "c", &parsed));
                ASSERT_MEM(&parsed, &receipt, sizeof(receipt));

                ASSERT_TRUE(!lease_token_parse(w.data, w.n, "a", "bc", &parsed));
                ASSERT_TRUE(!lease_token_parse(w.data, w.n, "ab", "d", &parsed));
                ASSERT_TRUE(
                        !lease_token_parse(w.data, random_below(&random, w.n), "ab", "c", &parsed));
                ((uint8_t *) w.data)[random_below(&random, w.n)] ^=
                        (uint8_t) random_between(&random, 1, 255);
                ASSERT_TRUE(!lease_token_parse(w.data, w.n, "ab", "c", &parsed));
                writer_done(&w);
        }
}
