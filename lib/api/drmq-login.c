/* SPDX-License-Identifier: Apache-2.0 */

/* The credentials of a client: from its caller, or from the environment. */

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/api.h"
#include "auth/auth.h"
#include "auth/password.h"
#include "auth/token.h"
#include "base/alloc.h"

static const char *variable(const char *name) {
        const char *value = secure_getenv(name);

        return value && *value ? value : NULL;
}

/* A pipe or a terminal gives its secret only once. */
static int read_again(const char *path, char ret[static OIDC_TOKEN_BYTES_MAX + 1]) {
        struct stat st;

        return stat(path, &st) >= 0 && S_ISREG(st.st_mode) ? token_read(path, ret) : -ESPIPE;
}

/* Symbolic links stay unresolved, because replacing one is a common way to change a secret. */
static int follow_file(struct credentials *credentials, const char *path) {
        char dir[PATH_MAX];

        credentials->read_secret = read_again;
        credentials->path = path[0] != '/' && getcwd(dir, sizeof(dir))
                                    ? mem_asprintf("%s/%s", dir, path)
                                    : mem_strdup(path);
        return credentials->path ? 0 : -ENOMEM;
}

int client_init_login(drmq_client *c) {
        struct credentials *credentials = roster_credentials(c->roster);
        const char *user = variable("DRMQ_USER");
        const char *path = variable(user ? "DRMQ_PASSWORD_FILE" : "DRMQ_TOKEN_FILE");
        char secret[OIDC_TOKEN_BYTES_MAX + 1];
        int r;

        if (!path && user)
                return credentials_set(
                        credentials,
                        CREDENTIALS_BROKEN,
                        NULL,
                        "a user is given without a password; set DRMQ_PASSWORD_FILE");
        if (!path && variable("DRMQ_PASSWORD_FILE"))
                return credentials_set(credentials,
                                       CREDENTIALS_BROKEN,
                                       NULL,
                                       "a password is given without a user; set DRMQ_USER");
        if (!path)
                return 0;

        r = (user ? password_read : token_read)(path, secret);
        if (r < 0) {
                (void) snprintf(secret,
                                sizeof(secret),
                                "cannot read the %s from %.300s: %s",
                                user ? "password" : "token",
                                path,
                                password_error(r));
                return credentials_set(credentials, CREDENTIALS_BROKEN, NULL, secret);
        }
        r = credentials_set(
                credentials, user ? CREDENTIALS_PASSWORD : CREDENTIALS_TOKEN, user, secret);
        auth_forget(secret, sizeof(secret));
        return r < 0 ? r : follow_file(credentials, path);
}

static int set(drmq_client *c, enum credentials_kind kind, const char *user, const char *secret) {
        const unsigned n_max =
                kind == CREDENTIALS_TOKEN ? OIDC_TOKEN_BYTES_MAX : PASSWORD_BYTES_MAX;
        const struct credentials *old = roster_credentials(c->roster);
        /* The connections renew their logins with the successor of a token that expires. */
        const bool is_renewal = kind == CREDENTIALS_TOKEN && old->kind == kind &&
                                oidc_is_token(old->secret, strlen(old->secret)) &&
                                oidc_is_token(secret, strlen(secret));

        if (!is_renewal &&
            (!session_is_idle(roster_main(c->roster)) || roster_n_connections(c->roster) > 0)) {
                client_say(c, "the login must be set before the client connects");
                return -EBUSY;
        }
        if (secret && kind != CREDENTIALS_BROKEN && (!secret[0] || strlen(secret) > n_max)) {
                client_say(c, "a password or token has 1 to %u bytes", n_max);
                return -EINVAL;
        }
        return credentials_set(roster_credentials(c->roster), kind, user, secret) < 0
                       ? client_no_memory(c)
                       : 0;
}

_public_ int drmq_client_set_login(drmq_client *c, const char *user, const char *password) {
        assert_return(c && user && password, -EINVAL);

        return set(c, CREDENTIALS_PASSWORD, user, password);
}

_public_ int drmq_client_set_token(drmq_client *c, const char *token) {
        assert_return(c && token, -EINVAL);

        return set(c, CREDENTIALS_TOKEN, NULL, token);
}

_public_ int drmq_client_set_token_file(drmq_client *c, const char *path) {
        char token[OIDC_TOKEN_BYTES_MAX + 1];
        int r;

        assert_return(c && path, -EINVAL);

        r = token_read(path, token);
        if (r < 0) {
                client_say(c, "cannot read the token from %.300s: %s", path, password_error(r));
                return r;
        }
        r = set(c, CREDENTIALS_TOKEN, NULL, token);
        auth_forget(token, sizeof(token));
        return r >= 0 && follow_file(roster_credentials(c->roster), path) < 0 ? client_no_memory(c)
                                                                              : r;
}

_public_ int drmq_client_set_anonymous(drmq_client *c) {
        assert_return(c, -EINVAL);

        return set(c, CREDENTIALS_ANONYMOUS, NULL, NULL);
}

static int on_metadata(int r, const ProtobufCMessage *answer, void *userdata) {
        const drmq_client *c = userdata;

        if (r >= 0)
                roster_take_ticket(c->roster, (const Drmq__Proto__MetadataResponse *) answer);
        return r;
}

int client_copy_credentials(drmq_client *c, const drmq_client *from) {
        const struct credentials *source = roster_credentials(from->roster);
        int r;

        r = set(c, source->kind, source->user, source->secret);
        if (r >= 0 && source->path && follow_file(roster_credentials(c->roster), source->path) < 0)
                return client_no_memory(c);
        if (r >= 0 && credentials_set_ticket(roster_credentials(c->roster),
                                             source->ticket_user,
                                             source->ticket_password) < 0)
                return client_no_memory(c);
        return r;
}

_public_ int drmq_client_copy_login(drmq_client *c, drmq_client *from) {
        const Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        assert_return(c && from && c != from, -EINVAL);

        /* Without a ticket, the other client is anonymous, and its calls say so. */
        if (roster_may_get_ticket(from->roster)) {
                const usec_t timeout_usec = from->timeout_usec;

                from->timeout_usec = MIN(timeout_usec, USEC_PER_SEC);
                (void) client_call_to(from, ROSTER_HERE, FRAME_METADATA, &m, on_metadata, from);
                from->timeout_usec = timeout_usec;
        }
        if (client_trust(c, client_learned_ca(from)) < 0)
                return client_no_memory(c);
        return client_copy_credentials(c, from);
}
