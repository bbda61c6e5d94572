/* SPDX-License-Identifier: Apache-2.0 */

/* The input is a login with an access key. It is also a request: a line each for the Authorization header and the
 * path, and then lines of NAME:VALUE, which serve as headers and as the query. */

#include "base/alloc.h"
#include "drmq-gateway/backend/signature.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

/* A proof survives its way to a node, and matches no key by accident. */
static void check(const struct key_proof *proof) {
        char text[KEY_LOGIN_BYTES], again[KEY_LOGIN_BYTES];
        uint8_t key[AUTH_PROOF_BYTES];
        struct key_proof copy;

        key_format_login(text, proof);
        assert(key_parse_login(text, strlen(text), &copy));
        key_format_login(again, &copy);
        assert(streq(text, again) && copy.id == proof->id && copy.time_ms == proof->time_ms);
        key_derive(proof, proof->value, key);
        assert(!key_proof_matches(proof, key));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text =
                mem_asprintf("%.*s", (int) n, n > 0 ? (const char *) data : "");
        struct signed_request s = { .method = "POST", .prefix = "" };
        struct key_proof proof;
        char *rest = text;
        const char *why;

        if (key_parse_login(data, n, &proof))
                check(&proof);
        s.authorization = strsep(&rest, "\n");
        s.path = strsep(&rest, "\n") ?: "";
        while (rest && s.headers.n < SIGNED_FIELDS_MAX) {
                char *line = strsep(&rest, "\n");
                const char *name = strsep(&line, ":"), *value = line ?: "";

                s.headers.items[s.headers.n++] =
                        (struct signed_field){ name, value, strlen(name), strlen(value) };
        }
        s.query = s.headers;
        if (signature_has_key(s.authorization) && signature_read(&s, &proof, &why) >= 0)
                check(&proof);
        return 0;
}
