/* SPDX-License-Identifier: Apache-2.0 */

/* A text and, after a NUL, more data. The data begins with the text, so a search must find it. */

#include "base/text/search.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        char text[SEARCH_TEXT_MAX + 2] = {};
        struct search s;

        if (n > 0)
                memcpy(text, data, MIN(n, sizeof(text) - 1));
        if (search_init(&s, text)) {
                assert(search_finds(&s, data, n));
                (void) search_finds(&s, data + 1, n - 1);
        }
        return 0;
}
