/* SPDX-License-Identifier: Apache-2.0 */

/* What a login parses: SCRAM on both sides, PLAIN, tokens, and the Authorization header. The input is two
 * messages with a line feed between them. No input knows the password. */

#include "auth/scram.h"
#include "auth/token.h"
#include "base/text/base64.h"
#include "drmqd/core/front/http.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static const uint8_t nonce[SCRAM_NONCE_BYTES];

static void
as_server(const uint8_t *first, size_t n_first, const uint8_t *second, size_t n_second) {
        const struct scram_credential credential = { .iterations = le32_of(SCRAM_ITERATIONS_MIN) };
        struct scram s;

        if (scram_server_start(&s, n_first % 2 ? SCRAM_SHA_512 : SCRAM_SHA_256, first, n_first) < 0)
                return;
        assert(s.user[0] && scram_server_challenge(&s, &credential, nonce) == 0);
        assert(scram_server_finish(&s, second, n_second) < 0);
}

static void
as_client(const uint8_t *first, size_t n_first, const uint8_t *second, size_t n_second) {
        struct scram s;

        assert(scram_client_start(&s, SCRAM_SHA_256, "ann", nonce) == 0);
        if (scram_client_prove(&s, "secret", 1, first, n_first) == 0)
                assert(scram_client_finish(&s, second, n_second) < 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const uint8_t *end = n > 0 ? memchr(data, '\n', n) : NULL;
        const size_t n_first = end ? (size_t) (end - data) : n, skipped = n_first + (end != NULL);
        char user[SCRAM_NAME_MAX + 1], password[PASSWORD_BYTES_MAX + 1];
        struct http_request q;
        uint8_t decoded[64];
        const char *text;
        size_t length;

        if (n == 0)
                return 0;
        as_server(data, n_first, data + skipped, n - skipped);
        as_client(data, n_first, data + skipped, n - skipped);
        if (plain_parse(data, n, user, password) == 0)
                assert(strlen(user) + strlen(password) + 2 <= n);
        assert(token_id(data, n) == 0 || n == TOKEN_TEXT_BYTES - 1);
        if (http_parse(data, n, &q) == 1 && http_credentials(&q, "basic", &text, &length))
                assert(base64_read(text, length, decoded, sizeof(decoded)) <=
                       (ssize_t) sizeof(decoded));
        return 0;
}
