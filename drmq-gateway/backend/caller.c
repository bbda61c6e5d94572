/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend/caller.h"

#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>

#include "api/denial.h"
#include "api/issuer.h"
#include "auth/gateway-hints.h"
#include "auth/token.h"
#include "base/alloc.h"
#include "base/bytes.h"
#include "base/logging.h"
#include "base/messages.h"
#include "batch/partitioner.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/read-only.h"
#include "drmq-gateway/backend/signature.h"
#include "drmq-gateway/server/listen.h"
#include "drmq-gateway/server/routes.h"
#include "drmq-gateway/server/server.h"

/* Only passwords are throttled. Tokens and keys are too long to guess, and retries with a revoked one must not
 * lock out the others at its address.
 *
 * A burst of failures is free, and then each one takes an interval. The brokers see one address for all
 * callers. Their limit for a user is wider than this one, so one caller cannot use it up for the others. */
#define USER_BURST 5u
#define USER_INTERVAL_USEC (2 * USEC_PER_SEC)
#define HOST_BURST 100u
#define HOST_INTERVAL_USEC (100 * USEC_PER_MSEC)
#define THROTTLE_SLOTS 4096u
#define LOG_WINDOW_USEC (10 * USEC_PER_SEC)
#define LOG_ENTRIES_PER_WINDOW 50u
#define HOST_BYTES CREDENTIAL_ADDRESS_BYTES

/* One try of a credential. All requests that present it meanwhile wait for the result. */
struct login_attempt {
        struct job job;
        struct backend *backend;
        struct list waiting;
        char host[HOST_BYTES];
        int result;
        bool is_limited, lacks_quorum;
        usec_t end_usec;
        uint8_t signing_key[AUTH_PROOF_BYTES];
        char text[512]; /* the user's name, or the error message */
};

/* The time until which failures have used up the allowance. */
static usec_t by_host[THROTTLE_SLOTS], by_user[THROTTLE_SLOTS];

static const struct sockaddr *address_of(const struct http_request *q) {
        return MHD_get_connection_info(q->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)
                ->client_addr;
}

static const char *host_of(const struct http_request *q) {
        const struct sockaddr *address = address_of(q);
        char *dest = server_caller_memo(q)->host;

        if (dest[0])
                return dest;
        if (server_is_unix(q) ||
            getnameinfo(address,
                        address->sa_family == AF_INET ? sizeof(struct sockaddr_in)
                                                      : sizeof(struct sockaddr_in6),
                        dest,
                        HOST_BYTES,
                        NULL,
                        0,
                        NI_NUMERICHOST) != 0)
                (void) snprintf(dest, HOST_BYTES, "local");
        return dest;
}

static bool is_proxied(const struct http_request *q) {
        static const char *const headers[] = { "Forwarded",
                                               "X-Forwarded-For",
                                               "X-Forwarded-Host",
                                               "X-Forwarded-Proto",
                                               PREFIX_HEADER,
                                               "X-Real-IP",
                                               "Via" };

        for (size_t i = 0; i < ELEMENTSOF(headers); i++)
                if (http_header(q, headers[i]))
                        return true;
        return false;
}

/* Callers share a backend only while no deny names a host. Behind a proxy, their addresses stay unknown. An
 * anonymous caller has no login before its request that could bring the first hint, so it gives its address,
 * except for a live feed, which later viewers must be able to share. */
static void set_address(const struct http_request *q, struct credential *c) {
        const struct gateway_hints *hints = credential_hints();

        c->is_remote =
                c->kind == CREDENTIAL_ANONYMOUS &&
                (is_proxied(q) || (!server_is_unix(q) && !socket_address_is_local(address_of(q))));
        c->address[0] = '\0';
        if (hints->are_known ? !hints->has_host_denies
                             : c->kind != CREDENTIAL_ANONYMOUS || http_header(q, "Upgrade"))
                return;
        if (!is_proxied(q) && !server_is_unix(q))
                memcpy(c->address, host_of(q), HOST_BYTES);
}

/* ---- The journal ---- */

static const char *printable(char *dest, size_t n, const char *text) {
        (void) snprintf(dest, n, "%.*s", (int) n - 1, text);
        for (char *p = dest; *p; p++)
                if (*p < ' ' || *p > '~')
                        *p = '?';
        token_mask(dest);
        return dest;
}

/* @q is NULL for a failed login. */
static void
audit(const struct http_request *q, const char *user, const char *host, const char *why) {
        static struct window {
                usec_t end_usec;
                unsigned n;
        } windows[2];
        struct window *w = &windows[q != NULL];
        char name[CREDENTIAL_USER_MAX + 1], path[400], operation[448] = "login";
        const usec_t now = now_monotonic_usec();

        if (now >= w->end_usec)
                *w = (struct window){ .end_usec = now + LOG_WINDOW_USEC };
        if (++w->n > LOG_ENTRIES_PER_WINDOW)
                return;
        (void) printable(name, sizeof(name), user[0] ? user : "unknown");
        if (q)
                (void) snprintf(
                        operation,
                        sizeof(operation),
                        "%s %s",
                        q->action ?: q->route->method,
                        printable(path, sizeof(path), q->action && q->topic ? q->topic : q->path));
        log_event(q ? LOG_NOTICE : LOG_WARNING,
                  q ? DRMQ_MESSAGE_ACCESS_DENIED : DRMQ_MESSAGE_LOGIN_FAILED,
                  FIELDS(FIELD_USER(name), FIELD_PEER(host), FIELD_OPERATION(operation)),
                  "Rejected %s by user %s (%s): %s%s",
                  operation,
                  name,
                  host,
                  why,
                  w->n == LOG_ENTRIES_PER_WINDOW ? " (no more are logged for up to 10 seconds)"
                                                 : "");
}

/* ---- Throttling ---- */

static usec_t *slot_of(usec_t *table, const char *host, const char *user) {
        char key[HOST_BYTES + CREDENTIAL_USER_MAX + 2];
        const char *end = stpcpy(stpcpy(stpcpy(key, host), " "), user);

        return table + murmur2(key, (size_t) (end - key)) % THROTTLE_SLOTS;
}

/* An attempt is charged when it begins, so parallel attempts gain nothing. A success gets it back. */
static void charge(const char *host, const struct credential *c, bool is_refund) {
        usec_t *slots[] = { slot_of(by_host, host, ""), slot_of(by_user, host, c->user) };
        const usec_t intervals[] = { HOST_INTERVAL_USEC, USER_INTERVAL_USEC };

        for (size_t i = 0; c->kind == CREDENTIAL_PASSWORD && i < ELEMENTSOF(slots); i++)
                *slots[i] = is_refund ? usec_sub(*slots[i], intervals[i])
                                      : MAX(*slots[i], now_monotonic_usec()) + intervals[i];
}

static int throttle(struct http_request *q, const char *host, const struct credential *c) {
        const usec_t now = now_monotonic_usec();
        const usec_t wait =
                MAX(usec_sub(*slot_of(by_host, host, ""), now + HOST_BURST * HOST_INTERVAL_USEC),
                    usec_sub(*slot_of(by_user, host, c->user),
                             now + (USER_BURST - 1) * USER_INTERVAL_USEC));

        if (wait == 0)
                return 0;
        audit(NULL, c->user, host, "too many failures");
        q->retry_usec = wait;
        return http_fail(q, 429, "Too many failed logins; try again in a few seconds.");
}

/* ---- Logins ---- */

static void try_login(struct job *j, drmq_client *c) {
        struct login_attempt *l = CONTAINER_OF(j, struct login_attempt, job);
        const struct drmq_caller_info *caller;

        l->result = drmq_caller(c, &caller);
        l->lacks_quorum = l->result < 0 && client_lacks_quorum(c);
        if (l->result >= 0 && caller->signing_key)
                memcpy(l->signing_key, caller->signing_key, sizeof(l->signing_key));
        l->end_usec = client_token_end_usec(c);
        l->is_limited = l->result >= 0 && caller->token_right != 0;
        (void) snprintf(l->text,
                        sizeof(l->text),
                        "%s",
                        l->result < 0 ? drmq_client_error(c) : caller->name);
        j->discards_client = true;
}

static void credential_from_proof(const struct key_proof *proof, struct credential *ret) {
        ret->kind = CREDENTIAL_KEY;
        memcpy(ret->user, proof->scope, sizeof(proof->scope));
        key_format_login(ret->secret, proof);
}

/* A signature logs in for minutes only, so its backend is replaced by one that logs in with the signing key. */
static int adopt_signing_key(const struct login_attempt *l) {
        _cleanup_(credential_forget) struct credential credential = {};
        struct backend *old = l->backend, *b;
        struct key_proof proof = {};
        int r;

        if (bytes_are_zero(l->signing_key, sizeof(l->signing_key)))
                return -EPROTO;
        (void) key_parse_scope(old->credential.user, &proof);
        memcpy(proof.value, l->signing_key, sizeof(proof.value));
        credential_from_proof(&proof, &credential);
        memcpy(credential.address, old->credential.address, sizeof(credential.address));
        auth_forget(&proof, sizeof(proof));
        backend_uncache(old);
        r = backend_get(old->all, &credential, (uint8_t[CREDENTIAL_DIGEST_BYTES]){}, &b);
        if (r < 0)
                return r;
        /* If the cache was emptied meanwhile, another login may be in progress. */
        if (!b->login) {
                b->is_verified = true;
                (void) printable(b->name, sizeof(b->name), l->text);
                memcpy(b->signing_key, l->signing_key, sizeof(b->signing_key));
                backend_make_room(b);
        }
        backend_unref(b);
        return 0;
}

static void on_login_done(struct job *j, _unused_ bool has_run) {
        struct login_attempt *l = CONTAINER_OF(j, struct login_attempt, job);
        const bool is_rejected =
                l->result == -EACCES || l->result == -EKEYREJECTED || l->result == -EUSERS;
        struct backend *b = l->backend;
        const bool is_key = b->credential.kind == CREDENTIAL_KEY;
        bool is_first = true;

        if (is_key && l->result >= 0 && (l->result = adopt_signing_key(l)) < 0)
                l->text[0] = '\0';
        b->login = NULL;
        b->is_verified = l->result >= 0;
        b->is_limited = l->is_limited;
        b->end_usec = l->end_usec;
        /* -EOPNOTSUPP does not count as a failed login, because a cluster is found to be too old
         * only after it has accepted the password. */
        if (b->is_verified || l->result == -EOPNOTSUPP)
                charge(l->host, &b->credential, /* is_refund= */ true);
        if (b->is_verified) {
                (void) printable(b->name, sizeof(b->name), l->text);
                if (!is_key)
                        backend_make_room(b);
        } else
                backend_uncache(b);
        if (is_rejected)
                audit(NULL, b->credential.user, l->host, l->text);

        for (struct http_request *q; (q = list_pop(&l->waiting, struct http_request, in_login));
             is_first = false)
                if (q->gateway->is_closed)
                        (void) http_fail(q, 503, "The gateway is stopping.");
                else if (is_key && (b->is_verified || (is_rejected && !is_first))) {
                        /* The brokers have seen only the signature of the first request. */
                        backend_release(q);
                        (void) caller_identify(q);
                } else if (b->is_verified && !b->credential.address[0] &&
                           credential_hints()->has_host_denies && !q->has_relogged) {
                        /* This login has brought the hint. */
                        q->has_relogged = true;
                        backend_release(q);
                        (void) caller_log_in(q, &b->credential, q->after_login);
                } else if (b->is_verified || (!is_rejected && q->route->works_without_brokers))
                        (void) q->after_login(q);
                else {
                        q->lacks_quorum = l->lacks_quorum;
                        q->has_bad_signature = l->result == -EKEYREJECTED;
                        (void) http_fail_errno(q, l->result, l->text);
                }
        backend_unref(b);
        auth_forget(l, sizeof(*l));
        mem_free(l);
}

/* A route that works without the brokers must respond before a scraper gives up, which takes ten seconds by default.
 * Its limit still exceeds the three seconds by which a node can delay a throttled login. */
static usec_t login_timeout(const struct http_request *q) {
        const usec_t usec = q->gateway->config.timeout_usec;

        return q->route->works_without_brokers ? MIN(usec, 5 * USEC_PER_SEC) : usec;
}

static int start_login(struct backend *b, const char *host, usec_t timeout_usec) {
        struct login_attempt *l = new (struct login_attempt, 1);

        if (!l)
                return -ENOMEM;
        *l = (struct login_attempt){
                .job = { .run = try_login, .done = on_login_done, .user = l->host },
                .backend = b,
                .result = -EAGAIN,
                .text = "Earlier logins are still waiting for the brokers.",
        };
        list_init(&l->waiting);
        (void) snprintf(l->host, sizeof(l->host), "%s", host);
        charge(host, &b->credential, /* is_refund= */ false);
        if (backend_submit_login(b, &l->job, timeout_usec) < 0) {
                mem_free(l);
                return -EBUSY;
        }
        b->login = l;
        b->n_refs++;
        return 0;
}

static int
reject_signature(struct http_request *q, const struct key_proof *proof, const char *why) {
        backend_release(q); /* it stays cached for the owner of the key */
        audit(NULL, proof->scope, host_of(q), why);
        q->has_bad_signature = true;
        return http_fail(q, 401, "Login failed: %s", why);
}

/* @proof is given with an access key, and is NULL otherwise. This function sets the address in
 * @credential. */
static int log_in(struct http_request *q,
                  struct credential *credential,
                  const struct key_proof *proof,
                  int (*next)(struct http_request *q)) {
        struct backend *b;
        int r;

        /* Before the cache is consulted, or it would reveal which guess is right. */
        if (credential->kind == CREDENTIAL_PASSWORD && throttle(q, host_of(q), credential) < 0)
                return -EUSERS;
        set_address(q, credential);
        r = backend_get(
                q->gateway->backends, credential, server_caller_memo(q)->digest, &q->backend);
        if (r < 0)
                return http_fail_errno(q, r, NULL);
        b = q->backend;
        if (proof && b->is_verified && !key_proof_matches(proof, b->signing_key))
                return reject_signature(q, proof, KEY_MISMATCH);
        if (b->is_verified || credential->kind == CREDENTIAL_ANONYMOUS)
                return next(q);

        if (!b->login && start_login(b, host_of(q), login_timeout(q)) < 0) {
                (void) http_fail(q, 503, "Too many logins are in progress.");
                backend_uncache(b);
                return -EBUSY;
        }
        q->after_login = next;
        list_append(&b->login->waiting, &q->in_login);
        return 0;
}

int caller_log_in(struct http_request *q,
                  const struct credential *credential,
                  int (*next)(struct http_request *q)) {
        _cleanup_(credential_forget) struct credential placed = *credential;

        assert(credential->kind != CREDENTIAL_KEY);
        return log_in(q, &placed, /* proof= */ NULL, next);
}

static enum MHD_Result add_field(void *userdata,
                                 enum MHD_ValueKind kind,
                                 const char *name,
                                 size_t n_name,
                                 const char *value,
                                 size_t n_value) {
        struct signed_request *s = userdata;
        struct signed_fields *fields = kind == MHD_HEADER_KIND ? &s->headers : &s->query;

        if (fields->n < SIGNED_FIELDS_MAX)
                fields->items[fields->n] =
                        (struct signed_field){ name, value ?: "", n_name, n_value };
        fields->n++;
        return MHD_YES;
}

static int identify_by_signature(struct http_request *q, const char *authorization) {
        struct signed_request s = {
                .authorization = authorization,
                .method = q->method,
                .prefix = http_header(q, PREFIX_HEADER) ?: "",
                .path = q->path,
                .body = q->body,
                .body_size = q->body_size,
        };
        struct credential credential;
        struct key_proof proof = {};
        const char *why;
        int r;

        credential_init(&credential);
        (void) MHD_get_connection_values_n(
                q->connection, MHD_HEADER_KIND | MHD_GET_ARGUMENT_KIND, add_field, &s);
        r = signature_read(&s, &proof, &why);
        q->has_bad_signature = r < 0;
        if (r < 0)
                return why ? http_fail(q, 400, "The signature is incomplete: %s.", why)
                           : http_fail_errno(q, r, NULL);
        if (!key_proof_is_current(&proof, now_wall_ms()))
                return reject_signature(q, &proof, KEY_SKEWED " of the gateway");
        credential_from_proof(&proof, &credential);
        return log_in(q, &credential, &proof, routes_run);
}

/* The headers are ignored, because a webhook sender may have a use of its own for Authorization. */
static int identify_by_url(struct http_request *q, const char *token) {
        _cleanup_(credential_forget) struct credential credential;

        credential_init(&credential);
        q->has_url_token = true;
        if (!q->route->takes_url_token)
                return http_fail(
                        q,
                        400,
                        "Only ingest, produce, consume and stream take a token in the URL. Use the Authorization header.");
        if (credential_from_token(token, &credential) < 0)
                return http_fail(q, 401, "The query parameter \"token\" does not hold a token.");
        return log_in(q, &credential, /* proof= */ nullptr, routes_run);
}

int caller_check_url_token(struct http_request *q) {
        if (!q->has_url_token || backend_of(q)->is_limited)
                return 0;
        return http_fail(
                q,
                403,
                "A token in a URL must be limited to one topic. Revoke this token, because URLs get logged, and create one with: drmqctl tokens create USER --%s %s",
                streq(q->route->method, "GET") && !strstr(q->route->path, "/ingest") ? "read"
                                                                                     : "write",
                q->topic);
}

int caller_identify(struct http_request *q) {
        const char *authorization = http_header(q, "Authorization");
        const char *cookies = http_header(q, "Cookie"), *token = http_query(q, "token");
        _cleanup_(credential_forget) struct credential credential;

        credential_init(&credential);
        if (token)
                return identify_by_url(q, token);
        if (q->route->takes_aws_credentials && signature_has_key(authorization))
                return identify_by_signature(q, authorization);
        if (q->route->takes_aws_credentials &&
            credential_from_aws(authorization, http_header(q, "X-Amz-Security-Token"), &credential))
                return log_in(q, &credential, /* proof= */ nullptr, routes_run);
        if (authorization && credential_from_authorization(authorization, &credential) < 0)
                return http_fail(
                        q,
                        401,
                        "The Authorization header must hold Basic credentials or a Bearer token of at most %u bytes.",
                        CREDENTIAL_SECRET_MAX);
        /* A page from --allow-origin may use the API, but not the session of the dashboard. */
        if (!authorization && cookies && !q->allowed_origin) {
                q->has_session = credential_from_cookies(cookies, &credential) > 0;
                if (!q->has_session)
                        credential_init(&credential);
                q->is_read_only = q->has_session && read_only_resolve(&credential);
        }
        if (q->is_read_only && !streq(q->route->method, "GET") &&
            !streq(q->route->path, "/session"))
                return http_fail(
                        q,
                        403,
                        "This session is read-only, because it began while the cluster had no quorum. Log in again to make changes.");
        return log_in(q, &credential, /* proof= */ nullptr, routes_run);
}

void caller_guess(const struct http_request *q, char *name, size_t size) {
        const char *authorization = http_header(q, "Authorization");
        const char *token = http_query(q, "token"), *user = "?";
        _cleanup_(credential_forget) struct credential c = {};

        if (token)
                (void) credential_from_token(token, &c);
        else if (signature_has_key(authorization))
                c.kind = CREDENTIAL_KEY;
        else if (!credential_from_aws(authorization, http_header(q, "X-Amz-Security-Token"), &c))
                (void) (authorization
                                ? credential_from_authorization(authorization, &c)
                                : credential_from_cookies(http_header(q, "Cookie") ?: "", &c));
        /* Looking up a password would reveal whether it is right, without the throttle. */
        set_address(q, &c);
        if (c.kind == CREDENTIAL_TOKEN)
                user = backends_find_user(q->gateway->backends, &c) ?: user;
        else if (c.kind != CREDENTIAL_KEY)
                user = c.user;
        (void) snprintf(name, size, "%s", user);
}

/* ---- Responses ---- */

static bool has_cookie(const struct http_request *q, const char *name) {
        const char *value;

        return cookie_find(http_header(q, "Cookie"), name, &value) > 0;
}

static void add_cookie(const struct http_request *q,
                       struct MHD_Response *response,
                       const char *name,
                       const char *value,
                       usec_t lifetime_usec) {
        const bool is_secure =
                server_is_https(q) || strncmp(http_header(q, "Origin") ?: "", "https:", 6) == 0;
        char text[COOKIE_BYTES_MAX + 128];

        /* Without a Path, the cookie covers the prefix at which a proxy serves the gateway. */
        (void) snprintf(text,
                        sizeof(text),
                        "%s=%.*s; Max-Age=%" PRIu64 "; HttpOnly; SameSite=Strict%s",
                        name,
                        (int) COOKIE_BYTES_MAX,
                        value ?: "",
                        value ? lifetime_usec / USEC_PER_SEC : 0,
                        is_secure ? "; Secure" : "");
        if (response)
                (void) MHD_add_response_header(response, "Set-Cookie", text);
}

void caller_set_cookie(const struct http_request *q,
                       struct MHD_Response *response,
                       const char *token,
                       const char *refresh_token,
                       usec_t lifetime_usec) {
        const char *rest =
                token && strlen(token) > COOKIE_BYTES_MAX ? token + COOKIE_BYTES_MAX : NULL;

        add_cookie(q, response, SESSION_COOKIE, token, lifetime_usec);
        if (rest || has_cookie(q, SESSION_REST_COOKIE))
                add_cookie(q, response, SESSION_REST_COOKIE, rest, lifetime_usec);
        if (refresh_token || has_cookie(q, REFRESH_COOKIE))
                add_cookie(q, response, REFRESH_COOKIE, refresh_token, lifetime_usec);
}

void caller_finish(struct http_request *q) {
        struct backend *b = q->backend;
        const bool is_anonymous = b && b->credential.kind == CREDENTIAL_ANONYMOUS;

        /* A shared cache does not know that a cookie or a token in the URL makes a response private. */
        if ((q->has_session || q->has_url_token) &&
            !MHD_get_response_header(q->response, "Cache-Control"))
                (void) MHD_add_response_header(q->response, "Cache-Control", "no-store");
        if (q->has_url_token)
                (void) MHD_add_response_header(q->response, "Referrer-Policy", "no-referrer");
        if (b && (is_anonymous ? q->status == 401 : q->status == 403 && b->is_verified))
                audit(q, is_anonymous ? "anonymous" : b->name, host_of(q), "not permitted");
        if (q->status != 401)
                return;

        if (b && !is_anonymous)
                backend_uncache(b);
        /* A browser would put its own password dialog over the dashboard. */
        if (!q->has_session && !q->has_url_token && !http_header(q, "X-Requested-With") &&
            !http_header(q, "Upgrade"))
                (void) MHD_add_response_header(
                        q->response, "WWW-Authenticate", "Basic realm=\"DRMQ\", charset=\"UTF-8\"");
        (void) MHD_add_response_header(q->response, "WWW-Authenticate", "Bearer realm=\"DRMQ\"");
        if (q->has_session && streq(q->path, "/session") &&
            !(streq(q->method, "GET") && has_cookie(q, REFRESH_COOKIE)))
                caller_set_cookie(q, q->response, NULL, NULL, 0);
}
