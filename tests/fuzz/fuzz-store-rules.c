/* SPDX-License-Identifier: Apache-2.0 */

/* A leader's deletions that are accepted can be encoded again, and mean the same afterwards. */

#include <stdlib.h>

#include "log/store/store-rules.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(store_rules_done) struct store_rules rules = {}, again = {};
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        if (store_rules_decode(data, n, &rules) < 0)
                return 0;
        if (store_rules_encode(&rules, SIZE_MAX, &w) < 0 ||
            store_rules_decode(w.data, w.size, &again) < 0 || again.n_rules != rules.n_rules ||
            again.n_ranges != rules.n_ranges)
                abort();
        for (size_t i = 0; i < rules.n_rules; i++) {
                const uint64_t id = rules.rules[i].partition_id;

                if (again.rules[i].digest != rules.rules[i].digest ||
                    store_rules_count_dead(&again, id, 0, UINT64_MAX) !=
                            store_rules_count_dead(&rules, id, 0, UINT64_MAX))
                        abort();
        }
        return 0;
}
