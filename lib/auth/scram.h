/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677), both sides, without channel binding. The password
 * never travels, and the server stores only a verifier. As in Kafka, a password is used byte for byte,
 * without SASLprep. Nothing here allocates, or draws random numbers: the caller passes them in.
 *
 *     client                      server
 *     scram_client_start()   -->  scram_server_start(), scram_server_challenge()
 *     scram_client_prove()   -->  scram_server_finish()
 *     scram_client_finish()
 */

#include "base/bytes.h"
#include "base/text/base64.h"

#define SCRAM_KEY_MAX 64u
#define SCRAM_SALT_BYTES 16u
#define SCRAM_SALT_MAX 128u
#define SCRAM_NONCE_BYTES 18u
#define SCRAM_NAME_MAX 128u
/* Of each message, without the terminating NUL. */
#define SCRAM_MESSAGE_MAX 1023u
/* The range that Kafka clients accept. New verifiers use the minimum, as PostgreSQL does. */
#define SCRAM_ITERATIONS_MIN 4096u
#define SCRAM_ITERATIONS_MAX 16384u
#define PASSWORD_BYTES_MAX 1024u

enum scram_hash {
        SCRAM_SHA_256,
        SCRAM_SHA_512,
        _SCRAM_HASH_MAX,
};

/* This layout is stored and sent as it is. */
struct scram_verifier {
        le32_t iterations;
        uint8_t salt[SCRAM_SALT_BYTES];
        uint8_t stored_key_256[32], server_key_256[32];
        uint8_t stored_key_512[64], server_key_512[64];
};
static_assert(sizeof(struct scram_verifier) == 212, "layout");

/* The verifier for one hash. Kafka's clients set these separately, each with a salt of their choice. A user's
 * stored password is a struct scram_verifier, or one credential for each hash, which is all zeroes if unset. */
struct scram_credential {
        le32_t iterations;
        le32_t salt_bytes;
        uint8_t salt[SCRAM_SALT_MAX];
        uint8_t stored_key[SCRAM_KEY_MAX], server_key[SCRAM_KEY_MAX];
};
static_assert(sizeof(struct scram_credential) == 264, "layout");

/* Takes a few milliseconds, and may run on any thread. Return: 0; -ENOMEM. */
int scram_verifier_make(const char *password,
                        const uint8_t salt[static SCRAM_SALT_BYTES],
                        uint32_t iterations,
                        struct scram_verifier *ret);

/* Takes the credential for @hash from a stored password of @n bytes. Returns false if there is none. */
bool scram_credential_get(const void *stored,
                          size_t n,
                          enum scram_hash hash,
                          struct scram_credential *ret);
/* Makes what is stored after the credential for @hash is set to @c, or removed if @c is NULL. Setting one
 * also ends a password that served both hashes. Returns the size, which is 0 if no credential is left. */
size_t scram_credential_set(const void *stored,
                            size_t n,
                            enum scram_hash hash,
                            const struct scram_credential *c,
                            struct scram_credential ret[static _SCRAM_HASH_MAX]);
/* From a password that the client has salted. Return: 0; -EINVAL; -ENOMEM. */
int scram_credential_make(enum scram_hash hash,
                          uint32_t iterations,
                          const uint8_t *salt,
                          size_t salt_bytes,
                          const uint8_t *salted,
                          size_t salted_bytes,
                          struct scram_credential *ret);
bool scram_credential_is_valid(const struct scram_credential *c);
/* As slow as scram_verifier_make(). Return: 0; -EACCES if the password is wrong; -ENOMEM. */
int scram_credential_check(const struct scram_credential *c,
                           enum scram_hash hash,
                           const char *password);

/* The state of one exchange, on either side. Each step leaves the message to send in @out. */
struct scram {
        enum scram_hash hash;
        char user[SCRAM_NAME_MAX + 1];
        char out[SCRAM_MESSAGE_MAX + 1];
        char binding[2 * SCRAM_NAME_MAX + 2]; /* the GS2 header in base64 */
        char nonce[SCRAM_MESSAGE_MAX / 2];
        size_t client_nonce_bytes;
        char transcript[3 * (SCRAM_MESSAGE_MAX + 1)];
        uint8_t stored_key[SCRAM_KEY_MAX], server_key[SCRAM_KEY_MAX];
};

/* All of these return 0; -EBADMSG if the peer's message is malformed; -ENOMEM. */

/* Parses the client's first message, and sets s->user. */
int scram_server_start(struct scram *s, enum scram_hash hash, const void *message, size_t n);
int scram_server_challenge(struct scram *s,
                           const struct scram_credential *c,
                           const uint8_t random[static SCRAM_NONCE_BYTES]);
/* Also -EACCES if the client does not know the password. */
int scram_server_finish(struct scram *s, const void *message, size_t n);

/* Also -EINVAL if the name is empty, too long, or has ',' or '='. */
int scram_client_start(struct scram *s,
                       enum scram_hash hash,
                       const char *user,
                       const uint8_t random[static SCRAM_NONCE_BYTES]);
/* A server that asks for fewer than @iterations_min is rejected: the proof would be cheap to attack. */
int scram_client_prove(struct scram *s,
                       const char *password,
                       uint32_t iterations_min,
                       const void *message,
                       size_t n);
/* Also -EACCES if the server does not have the verifier. */
int scram_client_finish(struct scram *s, const void *message, size_t n);

/* The message of the mechanism PLAIN (RFC 4616): an optional identity to act as, NUL, the user, NUL, the
 * password. Return: 0; -EBADMSG, also if the identity is not the user. */
int plain_parse(const void *message,
                size_t n,
                char ret_user[static SCRAM_NAME_MAX + 1],
                char ret_password[static PASSWORD_BYTES_MAX + 1]);
