/* SPDX-License-Identifier: Apache-2.0 */

/* A topic pattern and, after a zero byte, a name. A match stays within the program and its bound. */

#include <string.h>

#include "kafka/pattern.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        static struct pattern p;
        char text[PATTERN_BYTES_MAX + 64] = {};
        const char *name;

        if (n > 0)
                memcpy(text, data, MIN(n, sizeof(text) - 2));
        name = text + strlen(text) + 1;
        if (pattern_compile(&p, text))
                return 0;
        for (size_t i = 0; i < p.n; i++)
                assert(i + (size_t) p.program[i].jump <= p.n);
        (void) pattern_matches(&p, name);
        assert(p.n_steps <= (strlen(name) + 1) * (2 * p.n + 1));
        return 0;
}
