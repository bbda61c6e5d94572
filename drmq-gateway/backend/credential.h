/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The credentials of an HTTP caller. These parsers run before any login, and do no I/O. The brokers
 * decide whether a credential is valid. */

#include <jansson.h>
#include <stddef.h>
#include <stdint.h>

#include "auth/oidc.h"
#include "drmq.h"

#define CREDENTIAL_USER_MAX 128u
#define CREDENTIAL_SECRET_MAX OIDC_TOKEN_BYTES_MAX
#define CREDENTIAL_DIGEST_BYTES 32u
#define CREDENTIAL_ADDRESS_BYTES 64u
#define SESSION_COOKIE "drmq_session"
/* Browsers drop a cookie of more than 4096 bytes, so the rest of a longer token is in a second one. */
#define COOKIE_BYTES_MAX ((size_t) 4000)
#define SESSION_REST_COOKIE "drmq_session_rest"
/* The identity provider's refresh token. */
#define REFRESH_COOKIE "drmq_refresh"

enum credential_kind {
        CREDENTIAL_ANONYMOUS,
        CREDENTIAL_PASSWORD,
        CREDENTIAL_TOKEN,
        CREDENTIAL_KEY, /* the user is a scope, and the secret a login, of auth/access-key.h */
};

struct credential {
        enum credential_kind kind;
        char user[CREDENTIAL_USER_MAX + 1]; /* empty with a token */
        char address
                [CREDENTIAL_ADDRESS_BYTES]; /* of the caller, while denies name hosts; empty: unknown */
        bool is_remote; /* an anonymous caller on another machine, or behind a proxy */
        char secret[CREDENTIAL_SECRET_MAX + 1];
};

/* Makes @c anonymous. Unlike "= {}", it does not clear the room for the longest token. */
static inline void credential_init(struct credential *c) {
        c->kind = CREDENTIAL_ANONYMOUS;
        c->user[0] = c->address[0] = c->secret[0] = '\0';
        c->is_remote = false;
}

/* The value of an Authorization header, Basic or Bearer. Return: 0; -EINVAL; -ENOMEM. */
int credential_from_authorization(const char *text, struct credential *ret);
/* Return: 0; -EINVAL. */
int credential_from_token(const char *text, struct credential *ret);
/* Finds the cookie @name in the value of a Cookie header, which may be NULL. Returns its length, or 0. */
size_t cookie_find(const char *text, const char *name, const char **ret);
/* The value of a Cookie header. Return: 1; 0 it has no well-formed session cookie. */
int credential_from_cookies(const char *text, struct credential *ret);
/* The Authorization and X-Amz-Security-Token headers of an AWS SDK; either may be NULL. The signature is
 * ignored. A session token that is neither a DRMQ token nor a JWT is a placeholder, and makes the caller anonymous.
 * Returns false if the request has other credentials. */
bool credential_from_aws(const char *authorization, const char *token, struct credential *ret);
/* {"user": ..., "password": ...}. Return: 0; -EINVAL. */
int credential_from_json(const char *text, size_t n, struct credential *ret);

/* Returns the claims of a JWT without verifying it, or NULL. @token may be NULL. */
json_t *token_claims(const char *token);

/* Two digests are equal only if the credentials come from the same place, and are equal or are
 * access keys with the same scope. Return: 0; -ENOMEM. */
int credential_digest(const struct credential *c, uint8_t ret[static CREDENTIAL_DIGEST_BYTES]);
/* Whether the two credentials would have the same digest. The time taken does not depend on the
 * secret of @known, which must be padded with zeroes to the end of its array. */
bool credential_matches(const struct credential *c, const struct credential *known);
/* Wipes the secret up to its NUL. Call it before a shorter secret replaces it, too. */
void credential_forget(struct credential *c);

/* Creates a client that has the rights of @c and no others, whatever the gateway's uid, certificate and
 * environment are. If @c is NULL, it acts as the gateway itself. It does not block. */
int credential_connect(const struct credential *c, const char *brokers, drmq_client **ret);
/* Like credential_connect(), for a client that shares the loop of @other. */
int credential_connect_shared(const struct credential *c, drmq_client *other, drmq_client **ret);
/* The clients of all callers keep these (auth/gateway-hints.h) up to date. */
const struct gateway_hints *credential_hints(void);
/* Gives all later clients the CAs from the Unix socket (api/trust.h). Thread-safe. Return: 0; -ENOMEM. */
int credential_share_ca(const char *ca);
