/* SPDX-License-Identifier: Apache-2.0 */

#include "auth/join-token.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        struct join_token t;

        if (join_token_parse((const char *) data, n, &t) >= 0) {
                assert(token_id(t.bearer, strlen(t.bearer)) != 0);
                assert(memmem(data, n, t.fingerprint, FINGERPRINT_DIGITS));
        }
        return 0;
}
