/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/invisible.h"

#include <inttypes.h>

#include "base/logging.h"
#include "base/text/text.h"

#define WARNINGS_MAX 5u

void log_invisible_characters(const char *path, const char *text, size_t n) {
        const char *end = text + n;

        text += utf8_mark_length(text, n);
        for (unsigned line = 1, n_warnings = 0; text < end && n_warnings < WARNINGS_MAX; line++) {
                const char *newline = memchr(text, '\n', (size_t) (end - text));
                const char *next = newline ? newline + 1 : end;
                uint32_t code;

                while (text + 1 < next && (*text == ' ' || *text == '\t'))
                        text++;
                if (*text != '#' && *text != ';' &&
                    text_find_invisible(text, (size_t) (next - text), &code)) {
                        log_warning("%s:%u: The line contains the invisible character U+%04" PRIX32
                                    ", which is not ignored. Type the line again without it",
                                    path,
                                    line,
                                    code);
                        n_warnings++;
                }
                text = next;
        }
}
