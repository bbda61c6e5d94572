/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/base64.h"

#include <limits.h>
#include <openssl/evp.h>

#include "base/alloc.h"

/* The input is limited because OpenSSL keeps the length of the encoded text in an int. */
#define INPUT_BYTES_MAX ((size_t) INT_MAX / 2)

void base64_write(char *dest, const void *p, size_t n) {
        assert(n <= INPUT_BYTES_MAX);

        (void) EVP_EncodeBlock((uint8_t *) dest, p, (int) n);
}

static int base64_value(char c) {
        if (c >= 'A' && c <= 'Z')
                return c - 'A';
        if (c >= 'a' && c <= 'z')
                return c - 'a' + 26;
        if (c >= '0' && c <= '9')
                return c - '0' + 52;
        if (c == '+')
                return 62;
        if (c == '/')
                return 63;
        return -EINVAL;
}

ssize_t base64_read(const char *text, size_t n, uint8_t *dest, size_t n_dest) {
        unsigned bits = 0, n_bits = 0;
        size_t length = 0;

        if (n % 4 != 0)
                return -EBADMSG;
        for (unsigned i = 0; i < 2 && n > 0 && text[n - 1] == '='; i++)
                n--;
        for (size_t i = 0; i < n; i++) {
                const int value = base64_value(text[i]);

                if (value < 0)
                        return -EBADMSG;
                bits = (bits << 6 | (unsigned) value) & 0xffff;
                n_bits += 6;
                if (n_bits < 8)
                        continue;
                if (length == n_dest)
                        return -EBADMSG;
                n_bits -= 8;
                dest[length++] = (uint8_t) (bits >> n_bits);
        }
        return (ssize_t) length;
}

char *base64_encode(const void *p, size_t n) {
        char *text = n <= INPUT_BYTES_MAX ? mem_alloc(BASE64_BYTES(n)) : NULL;

        if (text)
                base64_write(text, p, n);
        return text;
}

int base64_decode(const char *text, size_t n, uint8_t **ret, size_t *ret_n) {
        _cleanup_(mem_freep) uint8_t *bytes = mem_alloc(n / 4 * 3 + 1);
        ssize_t length;

        if (!bytes)
                return -ENOMEM;
        length = base64_read(text, n, bytes, n / 4 * 3);
        if (length < 0 || (length % 3 == 1 && base64_value(text[n - 3]) & 15) ||
            (length % 3 == 2 && base64_value(text[n - 2]) & 3))
                return -EINVAL;

        bytes[length] = 0;
        *ret = TAKE_PTR(bytes);
        *ret_n = (size_t) length;
        return 0;
}
