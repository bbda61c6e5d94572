/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as the input of drmq-send --json. */

#include "tests/lib/json-check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        size_t before = mem_bytes();

        (void) json_check((const char *) data, n);
        assert(mem_bytes() == before);
        return 0;
}
