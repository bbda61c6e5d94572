/* SPDX-License-Identifier: Apache-2.0 */

/* Every signed request takes four short hashes. OpenSSL's newer interface allocates memory for each. */
#define OPENSSL_SUPPRESS_DEPRECATED

#include "auth/access-key.h"

#include <inttypes.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/text/hex.h"

#define ID_PREFIX "DRMQ"
#define DIGITS "0123456789"
#define DATE_AT (KEY_ID_LENGTH + 1u)
#define REGION_AT (DATE_AT + KEY_DATE_LENGTH + 1u)

static void hash_pair(const void *a, size_t n_a, const void *b, size_t n_b, uint8_t *ret) {
        SHA256_CTX context;

        (void) SHA256_Init(&context);
        (void) SHA256_Update(&context, a, n_a);
        (void) SHA256_Update(&context, b, n_b);
        (void) SHA256_Final(ret, &context);
}

/* RFC 2104, for a key of AUTH_PROOF_BYTES. @ret may be @key. */
static void hmac(const uint8_t *key, const char *text, size_t n, uint8_t *ret) {
        uint8_t pads[2][SHA256_CBLOCK];

        memset(pads[0], 0x36, sizeof(pads[0]));
        memset(pads[1], 0x5c, sizeof(pads[1]));
        for (size_t i = 0; i < AUTH_PROOF_BYTES; i++) {
                pads[0][i] ^= key[i];
                pads[1][i] ^= key[i];
        }
        hash_pair(pads[0], sizeof(pads[0]), text, n, ret);
        hash_pair(pads[1], sizeof(pads[1]), ret, AUTH_PROOF_BYTES, ret);
        auth_forget(pads, sizeof(pads));
}

void key_sha256(const void *p, size_t n, uint8_t ret[static AUTH_PROOF_BYTES]) {
        hash_pair(p, n, "", 0, ret);
}

void key_hash_secret(const char *secret, uint8_t ret[static AUTH_PROOF_BYTES]) {
        hash_pair("AWS4", strlen("AWS4"), secret, KEY_HEX_LENGTH, ret);
}

char *key_format_hex(char dest[static KEY_HEX_LENGTH + 1],
                     const uint8_t bytes[static AUTH_PROOF_BYTES]) {
        return hex_write(dest, bytes, AUTH_PROOF_BYTES);
}

char *key_format_id(char dest[static KEY_ID_LENGTH + 1], uint64_t id) {
        (void) snprintf(dest, KEY_ID_LENGTH + 1, ID_PREFIX "%016" PRIX64, id);
        return dest;
}

static const char *skip(const char *text, const char *prefix) {
        return text && strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

/* The caller has validated the digits. */
static int number(const char *text, size_t n, int base) {
        int value = 0;

        for (size_t i = 0; i < n; i++)
                value = value * base + (text[i] & 15) + 9 * (text[i] > '9');
        return value;
}

const char *key_parse_hex(const char *text, uint8_t ret[static AUTH_PROOF_BYTES]) {
        if (!text || strspn(text, DIGITS "abcdef") != KEY_HEX_LENGTH)
                return NULL;
        for (size_t i = 0; i < AUTH_PROOF_BYTES; i++)
                ret[i] = (uint8_t) number(text + 2 * i, 2, 16);
        return text + KEY_HEX_LENGTH;
}

const char *key_parse_id(const char *text, uint64_t *ret) {
        const char *digits = skip(text, ID_PREFIX);

        if (!digits || digits + strspn(digits, DIGITS "ABCDEF") != text + KEY_ID_LENGTH)
                return NULL;
        *ret = strtoull(digits, NULL, 16);
        return text + KEY_ID_LENGTH;
}

const char *key_parse_scope(const char *text, struct key_proof *p) {
        const char *date = skip(key_parse_id(text, &p->id), "/");
        struct tm tm = {};
        size_t n;

        if (!date || strspn(date, DIGITS) != KEY_DATE_LENGTH || date[KEY_DATE_LENGTH] != '/')
                return NULL;
        n = REGION_AT + strcspn(text + REGION_AT, "/, \r\n");
        if (n > KEY_SCOPE_MAX)
                return NULL;
        memcpy(p->scope, text, n);
        p->scope[n] = '\0';
        tm.tm_year = number(date, 4, 10) - 1900;
        tm.tm_mon = number(date + 4, 2, 10) - 1;
        tm.tm_mday = number(date + 6, 2, 10);
        p->day_ms = (int64_t) timegm(&tm) * 1000;
        return text + n;
}

const char *key_parse_timestamp(const char *text, struct key_proof *p) {
        const char *t;
        int hour, minute, second;

        if (!text || strncmp(text, p->scope + DATE_AT, KEY_DATE_LENGTH) != 0)
                return NULL;
        t = skip(text + KEY_DATE_LENGTH, "T");
        if (!t || strspn(t, DIGITS) != 6 || t[6] != 'Z')
                return NULL;
        hour = number(t, 2, 10);
        minute = number(t + 2, 2, 10);
        second = number(t + 4, 2, 10);
        if (hour > 23 || minute > 59 || second > 60)
                return NULL;
        p->time_ms = p->day_ms + INT64_C(1000) * (hour * 3600 + minute * 60 + second);
        memcpy(p->timestamp, text, KEY_TIMESTAMP_LENGTH);
        p->timestamp[KEY_TIMESTAMP_LENGTH] = '\0';
        return text + KEY_TIMESTAMP_LENGTH;
}

void key_format_login(char dest[static KEY_LOGIN_BYTES], const struct key_proof *p) {
        char *end = stpcpy(stpcpy(stpcpy(dest, KEY_LOGIN_PREFIX), p->scope), "/");

        end = key_format_hex(end, p->value) + KEY_HEX_LENGTH;
        if (p->timestamp[0])
                (void) key_format_hex(stpcpy(stpcpy(stpcpy(end, "/"), p->timestamp), "/"),
                                      p->request_hash);
}

bool key_parse_login(const void *data, size_t n, struct key_proof *ret) {
        char text[KEY_LOGIN_BYTES] = "";
        const char *rest;

        if (n == 0 || n >= sizeof(text))
                return false;
        memcpy(text, data, n);
        *ret = (struct key_proof){};
        rest = key_parse_scope(skip(text, KEY_LOGIN_PREFIX), ret);
        rest = key_parse_hex(skip(rest, "/"), ret->value);
        if (rest && *rest) {
                rest = key_parse_timestamp(skip(rest, "/"), ret);
                rest = key_parse_hex(skip(rest, "/"), ret->request_hash);
        }
        auth_forget(text, sizeof(text));
        return rest == text + n;
}

void key_derive(const struct key_proof *p,
                const uint8_t hash[static AUTH_PROOF_BYTES],
                uint8_t ret[static AUTH_PROOF_BYTES]) {
        const char *const steps[] = { p->scope + REGION_AT, "sqs", "aws4_request" };

        hmac(hash, p->scope + DATE_AT, KEY_DATE_LENGTH, ret);
        for (size_t i = 0; i < ELEMENTSOF(steps); i++)
                hmac(ret, steps[i], strlen(steps[i]), ret);
}

bool key_proof_matches(const struct key_proof *p,
                       const uint8_t signing_key[static AUTH_PROOF_BYTES]) {
        char text[KEY_LOGIN_BYTES], *end;
        uint8_t signature[AUTH_PROOF_BYTES];

        if (!p->timestamp[0])
                return auth_is_equal(p->value, signing_key);
        end = stpcpy(stpcpy(stpcpy(text, "AWS4-HMAC-SHA256\n"), p->timestamp), "\n");
        end = stpcpy(stpcpy(end, p->scope + DATE_AT), KEY_SCOPE_SUFFIX "\n");
        (void) key_format_hex(end, p->request_hash);
        hmac(signing_key, text, strlen(text), signature);
        return auth_is_equal(p->value, signature);
}

bool key_proof_is_current(const struct key_proof *p, int64_t now_ms) {
        if (p->timestamp[0])
                return now_ms >= p->time_ms - KEY_SKEW_MS && now_ms <= p->time_ms + KEY_SKEW_MS;
        return now_ms >= p->day_ms - KEY_SKEW_MS && now_ms < p->day_ms + KEY_LOGIN_MS;
}
