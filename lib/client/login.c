/* SPDX-License-Identifier: Apache-2.0 */
#include "client/login.h"

#include <stdio.h>

#include "auth/auth.h"
#include "base/alloc.h"
#include "client/call.h"

static_assert(LOGIN_TEXT_MAX == CALL_TEXT_MAX, "answer_unpack() writes it");

#define RENEWAL_CHECK_USEC USEC_PER_SEC
/* A rejected token may become valid, but each attempt counts as a failed login. */
#define RENEWAL_RETRY_USEC (10 * USEC_PER_SEC)

struct login {
        enum credentials_kind kind;
        bool is_ticket, has_proved;
        bool is_from_file; /* `secret` is the file's new content, which no node has accepted yet */
        struct credentials *credentials;
        struct io *io;
        char *secret;
        struct scram scram;
        usec_t end_usec; /* when the node will close the connection; 0: never */
        /* The token of the last renewal, unless that succeeded. It is not sent again before retry_usec, which
         * is USEC_INFINITY until the response. */
        char *successor;
        usec_t retry_usec;
};

static char *secret_free(char *s) {
        if (s)
                auth_forget(s, strlen(s));
        return mem_free(s);
}

static int replace_pair(char **user, char **secret, const char *new_user, const char *new_secret) {
        char *a = new_user ? mem_strdup(new_user) : NULL,
             *b = new_secret ? mem_strdup(new_secret) : NULL;

        if ((new_user && !a) || (new_secret && !b)) {
                mem_free(a);
                secret_free(b);
                return -ENOMEM;
        }
        mem_free(*user);
        secret_free(*secret);
        *user = a;
        *secret = b;
        return 0;
}

int credentials_set(struct credentials *c,
                    enum credentials_kind kind,
                    const char *user,
                    const char *secret) {
        const int r = replace_pair(&c->user, &c->secret, user, secret);

        if (r < 0)
                return r;
        c->kind = kind;
        c->end_usec = 0;
        c->path = mem_free(c->path);
        return 0;
}

int credentials_set_ticket(struct credentials *c, const char *user, const char *password) {
        return replace_pair(&c->ticket_user, &c->ticket_password, user, password);
}

void credentials_done(struct credentials *c) {
        (void) credentials_set(c, CREDENTIALS_NONE, NULL, NULL);
        (void) credentials_set_ticket(c, NULL, NULL);
}

void credentials_note_error(const struct credentials *c, const struct frame *response) {
        _cleanup_(message_freep) Drmq__Proto__ErrorResponse *m = NULL;

        if (!c || !c->hints || c->kind != CREDENTIALS_ANONYMOUS ||
            message_unpack(
                    &drmq__proto__error_response__descriptor, response->header, (void **) &m) < 0 ||
            !m->error || m->error->code != DRMQ_ERROR_NOT_PERMITTED)
                return;
        c->hints->needs_login = m->error->needs_login;
}

struct login *login_free(struct login *l) {
        if (!l)
                return NULL;
        secret_free(l->secret);
        secret_free(l->successor);
        auth_forget(l, sizeof(*l));
        return mem_free(l);
}
DEFINE_CLEANUP(struct login *, login_free)

static int send_request(struct frame_queue *out, Drmq__Proto__LoginRequest *q, const char *data) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        int r;

        q->data = (ProtobufCBinaryData){ strlen(data), (uint8_t *) data };
        r = message_pack(q, &w);
        return r < 0 ? r
                     : frame_queue_push(out,
                                        FRAME_LOGIN,
                                        0,
                                        LOGIN_CORRELATION,
                                        w.data,
                                        w.size,
                                        NULL,
                                        0,
                                        NULL,
                                        0);
}

static int send_step(struct frame_queue *out,
                     const struct credentials *c,
                     const char *mechanism,
                     const char *data) {
        Drmq__Proto__LoginRequest q = DRMQ__PROTO__LOGIN_REQUEST__INIT;

        q.mechanism = (char *) mechanism;
        q.client_name = (char *) (c ? c->client_name ?: "" : "");
        q.forwarded_for = (char *) (c ? c->forwarded_for : "");
        q.is_remote = c && c->is_remote;
        return send_request(out, &q, data);
}

static int give_up(char *text, int error, const char *why) {
        (void) snprintf(text, LOGIN_TEXT_MAX, "%s", why);
        return error;
}

static int send_first_step(struct login *l, const char *secret, struct frame_queue *out) {
        const struct credentials *c = l->credentials;
        uint8_t random[SCRAM_NONCE_BYTES];

        if (l->kind == CREDENTIALS_ANONYMOUS)
                return send_step(out, c, "ANONYMOUS", "");

        secret_free(l->secret);
        l->secret = mem_strdup(secret);
        if (!l->secret)
                return -ENOMEM;
        if (l->kind == CREDENTIALS_TOKEN)
                return send_step(out, c, "TOKEN", l->secret);

        l->has_proved = false;
        io_random(l->io, random, sizeof(random));
        if (scram_client_start(
                    &l->scram, SCRAM_SHA_256, l->is_ticket ? c->ticket_user : c->user, random) < 0)
                return -EACCES;
        return send_step(out, c, "SCRAM-SHA-256", l->scram.out);
}

/* A node would count such a token as a failed login. */
static bool secret_has_expired(const struct login *l) {
        return l->credentials->end_usec > 0 && io_now(l->io) >= l->credentials->end_usec;
}

int login_start(struct credentials *c,
                struct io_stream *stream,
                struct frame_queue *out,
                struct login **ret,
                char text[static LOGIN_TEXT_MAX]) {
        _cleanup_(login_freep) struct login *l = NULL;
        char current[OIDC_TOKEN_BYTES_MAX + 1];
        int r;

        *ret = NULL;
        text[0] = '\0';
        if (!c || (c->kind == CREDENTIALS_NONE && (!c->ticket_user || stream->is_local)))
                return 0;
        if (c->kind == CREDENTIALS_BROKEN)
                return give_up(text, -EACCES, c->secret);

        l = new0(struct login, 1);
        if (!l)
                return -ENOMEM;
        l->is_ticket = c->kind == CREDENTIALS_NONE;
        l->kind = l->is_ticket ? CREDENTIALS_PASSWORD : c->kind;
        l->credentials = c;
        l->io = stream->io;
        l->is_from_file =
                c->path && c->read_secret(c->path, current) >= 0 && !streq(current, c->secret);
        if (!l->is_from_file && secret_has_expired(l))
                return give_up(
                        text, -EACCES, "Login failed: the token has expired and was not replaced");
        r = send_first_step(l,
                            l->is_ticket      ? c->ticket_password
                            : l->is_from_file ? current
                                              : c->secret,
                            out);
        auth_forget(current, sizeof(current));
        if (r == -EACCES)
                return give_up(text, r, "Login failed: the user name is not valid");
        if (r >= 0)
                *ret = TAKE_PTR(l);
        return r;
}

static int on_error(uint32_t code, char *text) {
        int r;

        /* The node is too old for a login. That is reported here, because no call gets far enough
         * to check the feature level. */
        if (code == DRMQ_ERROR_UNKNOWN_TYPE)
                return give_up(text, -EOPNOTSUPP, CALL_TOO_OLD_TEXT);
        if (code == DRMQ_ERROR_LOGIN_THROTTLED)
                return -EUSERS;
        if (code == DRMQ_ERROR_SIGNATURE)
                return -EKEYREJECTED;
        if (!drmq_error_is_retriable(code))
                return -EACCES;
        r = strstr(text, OIDC_NO_KEYS) ? -ENOKEY : -EAGAIN;
        text[0] = '\0';
        return r;
}

static int on_accepted(struct login *l, const Drmq__Proto__LoginResponse *m) {
        struct credentials *c = l->credentials;

        l->end_usec =
                m->lifetime_ms > 0
                        ? usec_add(io_now(l->io),
                                   MIN(m->lifetime_ms, (uint64_t) UINT32_MAX << 10) * USEC_PER_MSEC)
                        : 0;
        if (l->is_from_file && c->path) {
                char *copy = mem_strdup(l->secret);

                if (!copy)
                        return -ENOMEM;
                secret_free(c->secret);
                c->secret = copy;
        }
        if (l->kind == CREDENTIALS_TOKEN && streq(l->secret, c->secret))
                c->end_usec = l->end_usec;
        return 1;
}

int login_continue(struct login *l,
                   const struct frame *response,
                   struct frame_queue *out,
                   char text[static LOGIN_TEXT_MAX]) {
        _cleanup_(message_freep) Drmq__Proto__LoginResponse *m = NULL;
        uint32_t code = 0;
        int r;

        text[0] = '\0';
        if (!(response->flags & FRAME_ANSWER))
                return -EPROTO;
        r = answer_unpack(response, FRAME_LOGIN, (ProtobufCMessage **) &m, &code, text);
        if (r < 0)
                return r;
        if (code == DRMQ_ERROR_LOGIN_FAILED && l->is_from_file && !secret_has_expired(l)) {
                l->is_from_file = false;
                text[0] = '\0';
                return send_first_step(l, l->credentials->secret, out);
        }
        if (code != DRMQ_ERROR_NONE)
                return on_error(code, text);
        if (!m || m->is_done != (l->kind != CREDENTIALS_PASSWORD || l->has_proved))
                return -EPROTO;
        if (m->has_hints && l->credentials->hints) {
                l->credentials->hints->has_host_denies = m->has_host_denies;
                l->credentials->hints->is_crowded = m->is_crowded;
                l->credentials->hints->are_known = true;
        }
        if (l->kind != CREDENTIALS_PASSWORD)
                return on_accepted(l, m);

        if (l->has_proved) {
                r = scram_client_finish(&l->scram, m->data.data, m->data.len);
                if (r == -EACCES)
                        return give_up(
                                text,
                                r,
                                "Login failed: the node could not prove that it knows this user");
                return r == -EBADMSG ? -EPROTO : r < 0 ? r : on_accepted(l, m);
        }
        l->has_proved = true;
        r = scram_client_prove(&l->scram,
                               l->secret,
                               l->is_ticket ? 1 : SCRAM_ITERATIONS_MIN,
                               m->data.data,
                               m->data.len);
        return r == -EBADMSG ? -EPROTO
               : r < 0       ? r
                             : send_step(out, /* c= */ NULL, "", l->scram.out);
}

usec_t login_next_usec(const struct login *l) {
        const usec_t now = io_now(l->io);

        /* A token may be replaced just before its end, so the checks become more frequent. */
        return l->end_usec == 0 ? USEC_INFINITY
                                : now + MIN(RENEWAL_CHECK_USEC,
                                            usec_sub(l->end_usec, now) / 8 + 50 * USEC_PER_MSEC);
}

int login_renew(struct login *l, struct frame_queue *out) {
        Drmq__Proto__LoginRequest q = DRMQ__PROTO__LOGIN_REQUEST__INIT;
        const struct credentials *c = l->credentials;
        char current[OIDC_TOKEN_BYTES_MAX + 1];
        const char *token;
        int r = 0;

        if (l->retry_usec == USEC_INFINITY)
                return 0;
        l->is_from_file = c->path && c->read_secret(c->path, current) >= 0;
        token = l->is_from_file ? current : c->secret;
        if (!streq(token, l->secret) &&
            (io_now(l->io) >= l->retry_usec || !streq(token, l->successor))) {
                secret_free(l->successor);
                l->successor = mem_strdup(token);
                l->retry_usec = USEC_INFINITY;
                q.mechanism = (char *) "TOKEN";
                q.is_renewal = true;
                r = l->successor ? send_request(out, &q, token) : -ENOMEM;
        }
        auth_forget(current, sizeof(current));
        return r;
}

void login_take_renewal(struct login *l, const struct frame *response) {
        _cleanup_(message_freep) Drmq__Proto__LoginResponse *m = NULL;
        char text[LOGIN_TEXT_MAX] = "the response is invalid", notice[LOGIN_TEXT_MAX + 64];
        const struct credentials *c = l->credentials;
        uint32_t code = 0;

        if (l->retry_usec != USEC_INFINITY || response->correlation != LOGIN_CORRELATION ||
            (response->type != FRAME_LOGIN && response->type != FRAME_ERROR))
                return;
        if (answer_unpack(response, FRAME_LOGIN, (ProtobufCMessage **) &m, &code, text) >= 0 &&
            code == DRMQ_ERROR_NONE && m) {
                secret_free(l->secret);
                l->secret = TAKE_PTR(l->successor);
                l->retry_usec = 0;
                (void) on_accepted(l, m); /* without memory, the next login reads the file again */
                return;
        }
        l->retry_usec = io_now(l->io) +
                        (drmq_error_is_retriable(code) ? RENEWAL_CHECK_USEC : RENEWAL_RETRY_USEC);
        (void) snprintf(
                notice, sizeof(notice), "Cannot renew the login with the new token: %s", text);
        if (c->on_notice)
                c->on_notice(notice, c->notice_userdata);
}
