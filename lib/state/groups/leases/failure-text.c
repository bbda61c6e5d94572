/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/leases/failure-text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/text.h"

char *failure_text(const struct failure *f, char dest[static FAILURE_SUMMARY_SIZE]) {
        const char *separator = "";
        size_t n = 0;

        if (f && f->kind == FAILURE_EXIT) {
                n = (size_t) snprintf(
                        dest, FAILURE_SUMMARY_SIZE, "exit status %" PRIu32, f->exit_status);
                separator = ": ";
        }
        for (size_t i = 0; f && i < f->n_text;) {
                const uint8_t *p = f->text + i;
                const size_t length = *p < 0x80 ? 1 : utf8_sequence_length(p, f->n_text - i);

                i += MAX(length, (size_t) 1);
                if (*p <= ' ' || *p == 0x7f || (length == 2 && *p == 0xc2 && p[1] < 0xa0)) {
                        if (n > 0 && !*separator)
                                separator = " ";
                        continue;
                }
                for (; *separator; separator++)
                        dest[n++] = *separator;
                memcpy(dest + n, length > 0 ? p : (const uint8_t *) "?", MAX(length, (size_t) 1));
                n += MAX(length, (size_t) 1);
        }
        dest[n] = '\0';
        return dest;
}
