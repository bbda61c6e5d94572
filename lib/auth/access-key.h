/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Access keys for AWS Signature Version 4. The id is "DRMQ" and 16 hexadecimal digits, and the secret has 64 digits.
 * HMAC hashes a key of that length before use, so the cluster stores only that hash. The hash is enough to sign.
 *
 * A gateway never gets the hash. It logs in with a caller's recent signature, and receives the signing key for that
 * day and region. It then verifies requests itself, and logs in with the signing key. Both logins are tokens:
 *
 *     drmqkey/ID/DATE/REGION/SIGNATURE/TIMESTAMP/HASH-OF-THE-CANONICAL-REQUEST
 *     drmqkey/ID/DATE/REGION/SIGNING-KEY
 */

#include "auth/auth.h"

#define KEY_ID_LENGTH 20u
#define KEY_HEX_LENGTH 64u
#define KEY_DATE_LENGTH 8u
#define KEY_TIMESTAMP_LENGTH 16u
#define KEY_REGION_MAX 64u
#define KEY_SCOPE_MAX (KEY_ID_LENGTH + KEY_DATE_LENGTH + KEY_REGION_MAX + 2u)
#define KEY_LOGIN_BYTES 256u
#define KEY_LOGIN_PREFIX "drmqkey/"
#define KEY_SCOPE_SUFFIX "/sqs/aws4_request"
/* How far the time of a request may be from the clock, as on AWS. */
#define KEY_SKEW_MS (INT64_C(15) * 60 * 1000)
/* A signing key logs in for its day and one more hour, in which requests and tasks can finish. */
#define KEY_LOGIN_MS (INT64_C(25) * 60 * 60 * 1000)
#define KEY_MISMATCH "the signature does not match"
#define KEY_SKEWED "the time of the signature is more than 15 minutes from the clock"

struct key_proof {
        char scope[KEY_SCOPE_MAX + 1]; /* ID/DATE/REGION */
        uint64_t id;
        int64_t day_ms, time_ms;
        char timestamp[KEY_TIMESTAMP_LENGTH + 1]; /* empty: `value` is the signing key */
        uint8_t value[AUTH_PROOF_BYTES];          /* the signature */
        uint8_t request_hash[AUTH_PROOF_BYTES];
};

void key_sha256(const void *p, size_t n, uint8_t ret[static AUTH_PROOF_BYTES]);
char *key_format_hex(char dest[static KEY_HEX_LENGTH + 1],
                     const uint8_t bytes[static AUTH_PROOF_BYTES]);
char *key_format_id(char dest[static KEY_ID_LENGTH + 1], uint64_t id);
void key_hash_secret(const char *secret, uint8_t ret[static AUTH_PROOF_BYTES]);

/* These parse the start of @text. They return the rest, or NULL if @text is malformed or NULL. */
const char *key_parse_hex(const char *text, uint8_t ret[static AUTH_PROOF_BYTES]);
const char *key_parse_id(const char *text, uint64_t *ret);
const char *key_parse_scope(const char *text, struct key_proof *p);
/* The timestamp must be on the day of the scope. */
const char *key_parse_timestamp(const char *text, struct key_proof *p);

void key_format_login(char dest[static KEY_LOGIN_BYTES], const struct key_proof *p);
bool key_parse_login(const void *data, size_t n, struct key_proof *ret);

/* Computes the signing key for the scope of @p. */
void key_derive(const struct key_proof *p,
                const uint8_t hash[static AUTH_PROOF_BYTES],
                uint8_t ret[static AUTH_PROOF_BYTES]);
bool key_proof_matches(const struct key_proof *p,
                       const uint8_t signing_key[static AUTH_PROOF_BYTES]);
bool key_proof_is_current(const struct key_proof *p, int64_t now_ms);
