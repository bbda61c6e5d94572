/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/token.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/hex.h"

#define PREFIX "drmq_"
#define DIGITS "0123456789abcdef"

void token_format(char dest[static TOKEN_TEXT_BYTES],
                  uint64_t id,
                  const uint8_t random[static TOKEN_RANDOM_BYTES]) {
        dest += snprintf(dest, TOKEN_TEXT_BYTES, PREFIX "%016" PRIx64 "_", id);
        hex_write(dest, random, TOKEN_RANDOM_BYTES);
}

uint64_t token_id(const void *text, size_t n) {
        const char *p = text;
        uint8_t bytes[8];
        uint64_t id = 0;

        if (n != TOKEN_TEXT_BYTES - 1 || strncmp(p, PREFIX, strlen(PREFIX)) != 0 ||
            !hex_read(p + strlen(PREFIX), bytes, sizeof(bytes)))
                return 0;
        for (size_t i = 0; i < sizeof(bytes); i++)
                id = id << 8 | bytes[i];
        return id;
}

const char *token_find_secret(const char *text) {
        while ((text = strstr(text, PREFIX))) {
                text += strlen(PREFIX);
                if (strspn(text, DIGITS) == 16 && text[16] == '_' && strspn(text + 17, DIGITS) > 0)
                        return text + 17;
        }
        return NULL;
}

void token_mask(char *text) {
        for (const char *secret; (secret = token_find_secret(text));) {
                text += secret - text;
                memset(text, '*', strspn(text, DIGITS));
        }
}

int token_hash(const void *text, size_t n, uint8_t ret[static AUTH_PROOF_BYTES]) {
        static const char key[] = "DRMQ bearer token";

        return auth_hmac_sha256(key, strlen(key), text, n, ret);
}
