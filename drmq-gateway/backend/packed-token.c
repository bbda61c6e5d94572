/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-gateway/backend/packed-token.h"

#include <stdio.h>
#include <zlib.h>

#include "auth/oidc.h"
#include "base/text/base64.h"
#include "base/text/hex.h"

#define PART_BYTES OIDC_TOKEN_BYTES_MAX
#define UUID_BYTES 16u

static const char uuid_form[] = "\"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx\",";

/* A change of the claims from one form to another. Returns the new size, or 0 for a failure. */
typedef size_t (*converter)(const uint8_t *from, size_t n, uint8_t to[static PART_BYTES]);

ssize_t base64url_read(const char *text, size_t n, uint8_t *dest, size_t n_dest) {
        char padded[PART_BYTES + 4];

        if (n == 0 || n > PART_BYTES)
                return -EBADMSG;
        for (size_t i = 0; i < n; i++)
                padded[i] = (char) (text[i] == '-' ? '+' : text[i] == '_' ? '/' : text[i]);
        while (n % 4 != 0)
                padded[n++] = '=';
        return base64_read(padded, n, dest, n_dest);
}

static void base64url_write(char *dest, const uint8_t *bytes, size_t n) {
        base64_write(dest, bytes, n);
        for (char *p = dest; *p; p++)
                *p = (char) (*p == '+' ? '-' : *p == '/' ? '_' : *p);
        dest[strcspn(dest, "=")] = '\0';
}

static bool read_uuid(const uint8_t *text, size_t n, uint8_t ret[static UUID_BYTES]) {
        if (n < strlen(uuid_form))
                return false;
        for (size_t i = 0; uuid_form[i]; i += uuid_form[i] == 'x' ? 2 : 1)
                if (uuid_form[i] == 'x' ? !hex_read((const char *) text + i, ret++, 1)
                                        : text[i] != (uint8_t) uuid_form[i])
                        return false;
        return true;
}

static size_t shrink(const uint8_t *from, size_t n, uint8_t to[static PART_BYTES]) {
        uint8_t text[PART_BYTES], uuid[UUID_BYTES];
        uLongf size = PART_BYTES;
        size_t k = 0;

        for (size_t i = 0; i < n;)
                if (read_uuid(from + i, n - i, uuid)) {
                        text[k] = 0;
                        memcpy(text + k + 1, uuid, UUID_BYTES);
                        k += 1 + UUID_BYTES;
                        i += strlen(uuid_form);
                } else
                        text[k++] = from[i++];
        return compress2(to, &size, text, k, Z_BEST_COMPRESSION) == Z_OK ? size : 0;
}

static size_t expand(const uint8_t *from, size_t n, uint8_t to[static PART_BYTES]) {
        uint8_t text[PART_BYTES];
        uLongf size = sizeof(text);
        size_t k = 0;

        if (uncompress(text, &size, from, n) != Z_OK)
                return 0;
        for (size_t i = 0; i < size; i++) {
                if (k + strlen(uuid_form) > PART_BYTES || (text[i] == 0 && i + UUID_BYTES >= size))
                        return 0;
                if (text[i] != 0) {
                        to[k++] = text[i];
                        continue;
                }
                /* hex_write() also writes a NUL after its digits. That stays within the UUID,
                 * because uuid_form ends in a comma, which overwrites the last one. */
                for (size_t f = 0; uuid_form[f]; f += uuid_form[f] == 'x' ? 2 : 1)
                        if (uuid_form[f] == 'x')
                                hex_write((char *) to + k + f, text + ++i, 1);
                        else
                                to[k + f] = (uint8_t) uuid_form[f];
                k += strlen(uuid_form);
        }
        return k;
}

static bool convert(const char *token, bool packs, char *dest, size_t n_dest) {
        const char *dot = strchr(token, '.'), *end = dot ? strchr(dot + 1, '.') : NULL, *payload;
        const converter change = packs ? shrink : expand;
        uint8_t from[PART_BYTES], to[PART_BYTES];
        char text[BASE64_BYTES(PART_BYTES)];
        ssize_t n;
        size_t k;

        if (!end || (dot[1] == PACKED_MARK[0]) == packs)
                return false;
        payload = dot + 1 + !packs;
        n = base64url_read(payload, (size_t) (end - payload), from, sizeof(from));
        k = n > 0 ? change(from, (size_t) n, to) : 0;
        if (k == 0)
                return false;
        base64url_write(text, to, k);
        return (size_t) snprintf(dest,
                                 n_dest,
                                 "%.*s.%s%s%s",
                                 (int) (dot - token),
                                 token,
                                 packs ? PACKED_MARK : "",
                                 text,
                                 end) < n_dest;
}

bool token_unpack(const char *token, char *ret, size_t n_ret) {
        return convert(token, /* packs= */ false, ret, n_ret);
}

/* The signature covers the text of the payload, so that must come back exactly. */
bool token_pack(const char *token, char *dest, size_t n_dest) {
        char again[OIDC_TOKEN_BYTES_MAX + 1];

        return convert(token, /* packs= */ true, dest, n_dest) &&
               token_unpack(dest, again, sizeof(again)) && streq(again, token);
}
