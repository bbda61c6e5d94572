/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/auth.h"

#include <limits.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "base/text/text.h"

int auth_hmac_sha256(const void *key,
                     size_t n_key,
                     const void *p,
                     size_t n,
                     uint8_t ret[static AUTH_PROOF_BYTES]) {
        uint8_t proof[EVP_MAX_MD_SIZE];
        unsigned n_proof = 0;

        assert(key || n_key == 0);
        assert(n_key <= INT_MAX);
        assert(p || n == 0);

        /* An empty key is a key; NULL would mean something else. */
        if (!HMAC(EVP_sha256(), key ? key : "", (int) n_key, p, n, proof, &n_proof))
                return -ENOMEM;
        assert(n_proof == AUTH_PROOF_BYTES);

        memcpy(ret, proof, AUTH_PROOF_BYTES);
        return 0;
}

bool auth_is_equal(const uint8_t a[static AUTH_PROOF_BYTES],
                   const uint8_t b[static AUTH_PROOF_BYTES]) {
        return CRYPTO_memcmp(a, b, AUTH_PROOF_BYTES) == 0;
}

ssize_t auth_secret_length(const void *p, size_t n) {
        const char *s = p;

        assert(p || n == 0);

        if (n > 0 && s[n - 1] == '\n')
                n--;
        if (n < AUTH_SECRET_BYTES_MIN)
                return -EINVAL;
        return n > AUTH_SECRET_BYTES_MAX ? -EMSGSIZE : (ssize_t) n;
}

static bool is_whitespace(char c) {
        return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

size_t auth_secret_trim(const void *p, size_t n, size_t *ret_offset) {
        const char *s = p;
        size_t first = utf8_mark_length(p, n), end = n;

        assert(p || n == 0);
        assert(ret_offset);

        while (first < end && is_whitespace(s[first]))
                first++;
        while (end > first && is_whitespace(s[end - 1]))
                end--;
        if (end - first < AUTH_SECRET_BYTES_MIN) {
                first = 0;
                end = n;
        }

        *ret_offset = first;
        return end - first;
}

void auth_forget(void *p, size_t n) {
        assert(p || n == 0);

        OPENSSL_cleanse(p, n);
}
