/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/senders.h"

#include <string.h>

#include "base/text/hex.h"

const char *sender_format(char dest[static SENDER_TEXT_SIZE], const char *name) {
        dest[0] = 'u';
        hex_write(dest + 1, name, strnlen(name, SENDER_NAME_MAX));
        return dest;
}

bool senders_parse(const char *text, struct senders *ret) {
        for (ret->n = 0; *text; ret->n++) {
                size_t n;

                if (ret->n == SENDERS_MAX || (ret->n > 0 && *text++ != ',') || *text++ != 'u')
                        return false;
                n = strcspn(text, ",") / 2;
                if (n > SENDER_NAME_MAX || !hex_read(text, ret->names[ret->n], n) ||
                    memchr(ret->names[ret->n], 0, n))
                        return false;
                text += 2 * n;
                ret->names[ret->n][n] = '\0';
        }
        return true;
}
