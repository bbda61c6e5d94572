/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as an Authorization header, a Cookie header, a JWT and the body of a login. An accepted credential
 * is complete and within its limits. */

#include "base/alloc.h"
#include "drmq-gateway/backend/credential.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check(const struct credential *c) {
        uint8_t digest[CREDENTIAL_DIGEST_BYTES];

        assert(c->kind != CREDENTIAL_ANONYMOUS);
        assert(c->secret[0] && memchr(c->secret, '\0', sizeof(c->secret)));
        assert(memchr(c->user, '\0', sizeof(c->user)));
        assert((c->user[0] != '\0') == (c->kind == CREDENTIAL_PASSWORD));
        if (credential_digest(c, digest) < 0)
                assert(false);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text = mem_alloc0(n + 1);
        struct credential c;

        if (!text || n == 0)
                return 0;
        memcpy(text, data, n);
        /* The parsers must set and terminate all fields but those that describe the connection. */
        memset(&c, 'x', sizeof(c));
        c.address[0] = '\0';
        c.is_remote = false;
        if (credential_from_authorization(text, &c) >= 0)
                check(&c);
        if (credential_from_cookies(text, &c) > 0)
                check(&c);
        json_decref(token_claims(text));
        if (credential_from_json((const char *) data, n, &c) >= 0)
                check(&c);
        return 0;
}
