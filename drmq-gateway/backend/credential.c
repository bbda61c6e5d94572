/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend/credential.h"

#include <pthread.h>
#include <errno.h>
#include <jansson.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <string.h>
#include <strings.h>

#include "api/denial.h"
#include "auth/gateway-hints.h"
#include "api/trust.h"
#include "auth/access-key.h"
#include "auth/scram.h"
#include "base/alloc.h"
#include "base/text/base64.h"
#include "base/text/format.h"
#include "drmq-gateway/backend/packed-token.h"

/* Room for both fields with every byte escaped. */
#define JSON_BYTES_MAX 8192u
#define TOKEN_PREFIX "drmq_" /* auth/token.h */

static bool copy_field(char *dest, size_t n_max, const char *text, size_t n) {
        if (n == 0 || n > n_max || memchr(text, '\0', n))
                return false;
        memcpy(dest, text, n);
        dest[n] = '\0';
        return true;
}

static int set_password(
        struct credential *c, const char *user, size_t n_user, const char *password, size_t n) {
        c->kind = CREDENTIAL_PASSWORD;
        return copy_field(c->user, CREDENTIAL_USER_MAX, user, n_user) &&
                               copy_field(c->secret, PASSWORD_BYTES_MAX, password, n)
                       ? 0
                       : -EINVAL;
}

static int set_token(struct credential *c, const char *text, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (text[i] <= ' ' || text[i] > '~')
                        return -EINVAL;
        /* Otherwise the signature of one request would be a token for any other. */
        if (strncmp(text, KEY_LOGIN_PREFIX, strlen(KEY_LOGIN_PREFIX)) == 0)
                return -EINVAL;
        c->kind = CREDENTIAL_TOKEN;
        c->user[0] = '\0';
        return copy_field(c->secret, CREDENTIAL_SECRET_MAX, text, n) ? 0 : -EINVAL;
}

int credential_from_token(const char *text, struct credential *ret) {
        return set_token(ret, text, strlen(text));
}

static int parse_basic(const char *text, size_t n, struct credential *ret) {
        const char *pair, *colon;
        uint8_t *bytes;
        int r;

        r = base64_decode(text, n, &bytes, &n);
        if (r < 0)
                return r;
        pair = (const char *) bytes;
        colon = memchr(pair, ':', n);
        /* The names of the users that stand for a uid contain a colon, but they have no password. */
        r = colon ? set_password(ret,
                                 pair,
                                 (size_t) (colon - pair),
                                 colon + 1,
                                 n - (size_t) (colon + 1 - pair))
                  : -EINVAL;
        explicit_bzero(bytes, n);
        mem_free(bytes);
        return r;
}

int credential_from_authorization(const char *text, struct credential *ret) {
        const char *value = text + strcspn(text, " ");
        size_t n;

        value += strspn(value, " ");
        n = strlen(value);
        while (n > 0 && (value[n - 1] == ' ' || value[n - 1] == '\t'))
                n--;
        if (strncasecmp(text, "Basic ", 6) == 0)
                return parse_basic(value, n, ret);
        return strncasecmp(text, "Bearer ", 7) == 0 ? set_token(ret, value, n) : -EINVAL;
}

size_t cookie_find(const char *text, const char *name, const char **ret) {
        const size_t n_name = strlen(name);

        *ret = "";
        if (!text)
                return 0;
        for (text += strspn(text, "; "); *text; text += strspn(text, "; ")) {
                const size_t n = strcspn(text, ";");

                if (strncmp(text, name, n_name) == 0 && text[n_name] == '=') {
                        *ret = text + n_name + 1;
                        return n - n_name - 1;
                }
                text += n;
        }
        return 0;
}

int credential_from_cookies(const char *text, struct credential *ret) {
        char joined[2 * COOKIE_BYTES_MAX + 1], unpacked[CREDENTIAL_SECRET_MAX + 1];
        const char *start, *rest;
        const size_t n = cookie_find(text, SESSION_COOKIE, &start);
        size_t n_rest = cookie_find(text, SESSION_REST_COOKIE, &rest);

        if (n > COOKIE_BYTES_MAX)
                return set_token(ret, start, n) >= 0;
        if (n != COOKIE_BYTES_MAX || n_rest > COOKIE_BYTES_MAX)
                n_rest = 0;
        *(char *) mempcpy(mempcpy(joined, start, n), rest, n_rest) = '\0';
        return credential_from_token(token_unpack(joined, unpacked, sizeof(unpacked)) ? unpacked
                                                                                      : joined,
                                     ret) >= 0;
}

json_t *token_claims(const char *token) {
        const char *dot = token ? strchr(token, '.') : NULL;
        uint8_t bytes[CREDENTIAL_SECRET_MAX];
        const ssize_t n =
                dot ? base64url_read(dot + 1, strcspn(dot + 1, "."), bytes, sizeof(bytes)) : -1;

        return n < 0 ? NULL
                     : json_loadb((const char *) bytes, (size_t) n, JSON_REJECT_DUPLICATES, NULL);
}

bool credential_from_aws(const char *authorization, const char *token, struct credential *ret) {
        if (authorization ? strncmp(authorization, "AWS", 3) != 0 : !token)
                return false;
        if (!token ||
            (strncmp(token, TOKEN_PREFIX, strlen(TOKEN_PREFIX)) != 0 &&
             !oidc_is_token(token, strlen(token))) ||
            set_token(ret, token, strlen(token)) < 0)
                credential_init(ret);
        return true;
}

int credential_from_json(const char *text, size_t n, struct credential *ret) {
        json_auto_t *json = NULL;
        const char *user, *password;
        size_t n_user, n_password;

        if (n == 0 || n > JSON_BYTES_MAX)
                return -EINVAL;
        json = json_loadb(text, n, JSON_REJECT_DUPLICATES, NULL);
        if (json_unpack(json,
                        "{ss% ss% !}",
                        "user",
                        &user,
                        &n_user,
                        "password",
                        &password,
                        &n_password) < 0)
                return -EINVAL;
        return set_password(ret, user, n_user, password, n_password);
}

/* Whether the secret is part of the credential's identity. That of an access key is not, because it
 * is a signature, which differs for each request. */
static bool has_secret(const struct credential *c) {
        return c->kind != CREDENTIAL_KEY && c->kind != CREDENTIAL_ANONYMOUS;
}

int credential_digest(const struct credential *c, uint8_t ret[static CREDENTIAL_DIGEST_BYTES]) {
        unsigned char text[1 + sizeof(c->address) + sizeof(c->user) + sizeof(c->secret)], *end;
        bool is_done;
        size_t n;

        text[0] = c->is_remote;
        end = mempcpy(text + 1, c->address, strlen(c->address) + 1);
        end = mempcpy(end, c->user, strlen(c->user) + 1);
        n = (size_t) ((unsigned char *) mempcpy(
                              end, c->secret, has_secret(c) ? strlen(c->secret) : 0) -
                      text);
        is_done = SHA256(text, n, ret) != NULL;
        explicit_bzero(text, n);
        return is_done ? 0 : -ENOMEM;
}

bool credential_matches(const struct credential *c, const struct credential *known) {
        return c->kind == known->kind && c->is_remote == known->is_remote &&
               streq(c->address, known->address) && streq(c->user, known->user) &&
               (!has_secret(c) ||
                CRYPTO_memcmp(c->secret, known->secret, strlen(c->secret) + 1) == 0);
}

void credential_forget(struct credential *c) {
        explicit_bzero(c->secret, strlen(c->secret));
}

static pthread_mutex_t ca_lock = PTHREAD_MUTEX_INITIALIZER;
static char *shared_ca;

int credential_share_ca(const char *ca) {
        char *copy = mem_strdup(ca);

        if (!copy)
                return -ENOMEM;
        pthread_mutex_lock(&ca_lock);
        mem_free(shared_ca);
        shared_ca = copy;
        pthread_mutex_unlock(&ca_lock);
        return 0;
}

static struct gateway_hints hints;

const struct gateway_hints *credential_hints(void) {
        return &hints;
}

/* Takes @client. */
static int prepare_client(const struct credential *c, drmq_client *client, drmq_client **ret) {
        int r;

        if (c)
                client_act_for(client, c->address, c->is_remote, &hints);
        pthread_mutex_lock(&ca_lock);
        r = client_trust(client, shared_ca ?: "");
        pthread_mutex_unlock(&ca_lock);
        if (r >= 0 && c)
                r = c->kind == CREDENTIAL_PASSWORD
                            ? drmq_client_set_login(client, c->user, c->secret)
                    : c->kind != CREDENTIAL_ANONYMOUS ? drmq_client_set_token(client, c->secret)
                                                      : drmq_client_set_anonymous(client);
        if (r < 0) {
                drmq_client_free(client);
                return r;
        }
        *ret = client;
        return 0;
}

int credential_connect(const struct credential *c, const char *brokers, drmq_client **ret) {
        drmq_client *client = NULL;
        const int r = drmq_client_new(brokers, &client);

        return r < 0 ? r : prepare_client(c, client, ret);
}

int credential_connect_shared(const struct credential *c, drmq_client *other, drmq_client **ret) {
        drmq_client *client = NULL;
        const int r = drmq_client_new_shared(other, &client);

        return r < 0 ? r : prepare_client(c, client, ret);
}
