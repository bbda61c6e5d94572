/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/hex.h"

static const char digits[] = "0123456789abcdef";

static int value_of(int c) {
        return c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -EINVAL;
}

char *hex_write(char *dest, const void *p, size_t n) {
        const uint8_t *bytes = p;

        for (size_t i = 0; i < n; i++) {
                dest[2 * i] = digits[bytes[i] >> 4];
                dest[2 * i + 1] = digits[bytes[i] & 15];
        }
        dest[2 * n] = '\0';
        return dest;
}

bool hex_read(const char *text, void *dest, size_t n) {
        uint8_t *bytes = dest;

        for (size_t i = 0; i < n; i++) {
                const int high = value_of(text[2 * i]);
                const int low = high < 0 ? high : value_of(text[2 * i + 1]);

                if (low < 0)
                        return false;
                bytes[i] = (uint8_t) (high << 4 | low);
        }
        return true;
}

int hex_number(const char *text, size_t n) {
        int number = 0;

        assert(n <= 7);

        for (size_t i = 0; i < n; i++) {
                const int value =
                        value_of(text[i] >= 'A' && text[i] <= 'F' ? text[i] | 0x20 : text[i]);

                if (value < 0)
                        return value;
                number = number << 4 | value;
        }
        return number;
}
