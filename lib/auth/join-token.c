/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/join-token.h"

int join_token_parse(const char *text, size_t n, struct join_token *ret) {
        const size_t n_bearer = TOKEN_TEXT_BYTES - 1;
        size_t offset;

        n = auth_secret_trim(text, n, &offset);
        text += offset;
        if (n != n_bearer + 1 + FINGERPRINT_DIGITS || text[n_bearer] != '.' || memchr(text, 0, n) ||
            token_id(text, n_bearer) == 0)
                return -EINVAL;

        *ret = (struct join_token){};
        memcpy(ret->bearer, text, n_bearer);
        memcpy(ret->fingerprint, text + n_bearer + 1, FINGERPRINT_DIGITS);
        return strspn(ret->fingerprint, "0123456789ABCDEF") == FINGERPRINT_DIGITS ? 0 : -EINVAL;
}
