/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/senders.h"

#include <string.h>

static const char digits[] = "0123456789abcdef";

const char *sender_format(char dest[static SENDER_TEXT_SIZE], const char *name) {
        char *p = dest;

        *p++ = 'u';
        for (size_t i = 0; i < SENDER_NAME_MAX && name[i]; i++) {
                *p++ = digits[(uint8_t) name[i] >> 4];
                *p++ = digits[(uint8_t) name[i] & 15];
        }
        *p = '\0';
        return dest;
}

bool senders_parse(const char *text, struct senders *ret) {
        for (ret->n = 0; *text; ret->n++) {
                size_t n;

                if (ret->n == SENDERS_MAX || (ret->n > 0 && *text++ != ',') || *text++ != 'u')
                        return false;
                n = strspn(text, digits) / 2;
                if (n > SENDER_NAME_MAX)
                        return false;
                for (size_t i = 0; i < n; i++, text += 2) {
                        ret->names[ret->n][i] = (char) ((strchr(digits, text[0]) - digits) << 4 |
                                                        (strchr(digits, text[1]) - digits));
                        if (!ret->names[ret->n][i])
                                return false;
                }
                ret->names[ret->n][n] = '\0';
        }
        return true;
}
