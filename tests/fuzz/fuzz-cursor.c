/* SPDX-License-Identifier: Apache-2.0 */

/* Any text as a query parameter. An accepted cursor survives a round trip, and masking leaves no token. */

#include "auth/token.h"
#include "base/alloc.h"
#include "drmq-gateway/api/cursor.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text =
                mem_asprintf("%.*s", (int) n, n > 0 ? (const char *) data : "");
        _cleanup_(cursor_done) struct cursor first = {}, second = {};
        struct writer w;

        assert(text);
        if (cursor_parse(&first, text) >= 0) {
                writer_init_memory(&w);
                cursor_put(&w, &first);
                writer_put_byte(&w, '\0');
                assert(cursor_parse(&second, w.data) >= 0 && second.n == first.n);
                assert(memcmp(first.offsets, second.offsets, first.n * sizeof(*first.offsets)) ==
                       0);
                writer_done(&w);
        }
        token_mask(text);
        assert(!token_find_secret(text));
        return 0;
}
