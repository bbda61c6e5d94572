/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as the reason of a failure, and as the output of a failed command. */

#include <string.h>

#include "base/macro.h"
#include "cli/writer.h"
#include "dlq/error-kind.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        for (int status = -1; status <= 0; status++) {
                struct error_kind kind;

                error_kind_of((const char *) data, n, status, &kind);
                assert(strlen(kind.id) == ERROR_KIND_DIGITS);
                assert(utf8_is_valid(kind.line, strlen(kind.line)));
                assert(utf8_is_valid(kind.place, strlen(kind.place)));
        }
        return 0;
}
