/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a lease token of group "g" on topic "t". An accepted token is written as the same text. */

#include "drmq-gateway/api/lease-token.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        struct drmq_receipt receipt;
        struct writer w;

        if (!lease_token_parse((const char *) data, n, "g", "t", &receipt))
                return 0;
        assert(!lease_token_parse((const char *) data, n, "h", "t", &receipt));
        writer_init_memory(&w);
        lease_token_put(&w, "g", "t", &receipt);
        assert(w.n == n && memcmp(w.data, data, n) == 0);
        writer_done(&w);
        return 0;
}
