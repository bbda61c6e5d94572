/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/login-outside.h"

#include "base/alloc.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/front/login.h"

/* A login ends well before the connection's time for it does. */
#define WAIT_USEC (LOGIN_USEC - 3 * USEC_PER_SEC)
#define POLL_USEC (50 * USEC_PER_MSEC)

struct attempt {
        struct broker *broker;
        struct request *request;
        const char *mechanism;
        bool is_renewal;
        uint64_t needed_fetch[ISSUERS_MAX]; /* I1 */
        uint64_t used_fetch[ISSUERS_MAX];   /* issuer.n_ended when the job got its keys */
        usec_t deadline_usec;
        struct io_job job;
        struct io_timer timer;
        struct token_check check;
};

/* Returns the request, which the caller ends. */
static struct request *attempt_free(struct attempt *a) {
        struct request *r = a->request;

        if (io_job_is_pending(&a->job)) {
                io_cancel(a->broker->io, &a->job);
                a->broker->auth->n_password_jobs--;
        }
        io_timer_cancel(a->broker->io, &a->timer);
        if (r->conn)
                r->conn->is_verifying = false;
        r->on_gone = NULL;
        for (unsigned n = 0; n < ISSUERS_MAX; n++)
                mem_free(a->check.keys[n]);
        auth_forget(a, sizeof(*a));
        mem_free(a);
        return r;
}

static void on_gone(struct request *r) {
        request_drop(attempt_free(r->userdata));
}

static void fail(struct attempt *a, enum drmq_error code, const char *why) {
        char text[ISSUER_ERROR_MAX]; /* @why may be a part of @a */

        memcpy(text, why, strlen(why) + 1);
        audit_failed_login(a->request->conn, a->check.user, a->mechanism, text);
        request_fail(attempt_free(a), code, "Login failed: %s", text);
}

static void fail_unavailable(struct attempt *a) {
        fail(a, DRMQ_ERROR_BUSY, "the node " OIDC_NO_KEYS);
}

static void succeed(struct attempt *a) {
        Drmq__Proto__LoginResponse response = DRMQ__PROTO__LOGIN_RESPONSE__INIT;
        const struct token_check *t = &a->check;
        const int64_t lifetime_ms = t->expires_ms - io_wall_ms(a->broker->io);
        struct conn *c = a->request->conn;

        if (lifetime_ms <= 0)
                fail(a, DRMQ_ERROR_LOGIN_FAILED, "the token has expired");
        else if (a->is_renewal && !streq(t->user, c->principal.name))
                fail(a, DRMQ_ERROR_LOGIN_FAILED, "the new token is for another user");
        else if (conn_set_outside_user(c, t->user, t->groups, t->expires_ms, a->mechanism) < 0)
                fail(a, DRMQ_ERROR_NO_MEMORY, "the node is out of memory");
        else {
                login_add_hints(c, &response);
                response.is_done = true;
                response.user = c->principal.name;
                response.lifetime_ms = (uint64_t) lifetime_ms;
                request_answer(attempt_free(a), &response, NULL, 0, NULL, 0);
        }
}

/* Clients give up after a final error, so there is none while the settings may be about to change. */
static bool is_catching_up(const struct broker *b) {
        return !issuer_is_set(b) && b->stage == BROKER_STARTING;
}

static void verify(struct attempt *a) {
        struct broker *b = a->broker;
        bool has_keys = true;

        for (unsigned n = 0; n < ISSUERS_MAX; n++) {
                const struct issuer *i = b->auth->issuers + n;

                mem_free(a->check.keys[n]);
                a->check.keys[n] = i->metadata.keys ? mem_strdup(i->metadata.keys) : NULL;
                has_keys = has_keys && (a->check.keys[n] || !i->metadata.keys);
                a->check.rules[n] = i->settings.rules;
                a->used_fetch[n] = i->n_ended;
        }
        a->check.now_ms = io_wall_ms(b->io);

        if (is_catching_up(b))
                fail(a, DRMQ_ERROR_BUSY, "the node is starting; try again");
        else if (!issuer_is_set(b))
                fail(a, DRMQ_ERROR_LOGIN_FAILED, "the node has no identity provider (oidc.issuer)");
        else if (!has_keys)
                fail(a, DRMQ_ERROR_NO_MEMORY, "the node is out of memory");
        else if (b->auth->n_password_jobs >= PASSWORD_JOBS_MAX)
                fail(a, DRMQ_ERROR_BUSY, "too many logins are in progress; try again");
        else {
                b->auth->n_password_jobs++;
                io_submit(b->io, IO_LANE_READ, &a->job);
        }
}

static void await_keys(struct attempt *a) {
        struct issuer *i = a->broker->auth->issuers + a->check.issuer;
        const bool has_fetched = i->n_ended >= a->needed_fetch[i->number];
        struct io *io = a->broker->io;

        if (i->n_ended != a->used_fetch[i->number])
                verify(a);
        else if (has_fetched && !i->has_failed)
                fail(a, DRMQ_ERROR_LOGIN_FAILED, a->check.error);
        else if (has_fetched || io_now(io) >= a->deadline_usec ||
                 io_timer_set(io, &a->timer, io_now(io) + POLL_USEC) < 0)
                fail_unavailable(a);
        else if (i->n_begun == i->n_ended)
                issuer_want_keys(i);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct attempt *a = userdata;
        struct broker *b = a->broker;

        await_keys(a);
        b->hooks->settle(b);
}

static int run_job(struct io_job *job) {
        struct attempt *a = CONTAINER_OF(job, struct attempt, job);

        return a->broker->events->verify_token(&a->check);
}

static bool rules_have_changed(const struct attempt *a) {
        for (unsigned n = 0; n < ISSUERS_MAX; n++)
                if (memcmp(a->check.rules + n,
                           &a->broker->auth->issuers[n].settings.rules,
                           sizeof(a->check.rules[n])) != 0)
                        return true;
        return false;
}

static void on_verified(struct io_job *job, int result) {
        struct attempt *a = CONTAINER_OF(job, struct attempt, job);
        struct broker *b = a->broker;

        b->auth->n_password_jobs--;
        if (rules_have_changed(a))
                verify(a);
        else if (result == -ENOKEY)
                await_keys(a);
        else if (result == -ENOMEM)
                fail(a, DRMQ_ERROR_NO_MEMORY, "the node is out of memory");
        else if (result < 0)
                fail(a, DRMQ_ERROR_LOGIN_FAILED, a->check.error);
        else
                succeed(a);
        b->hooks->settle(b);
}

void login_outside(struct request *r, const Drmq__Proto__LoginRequest *q) {
        const bool is_sasl = streq(q->mechanism, "OAUTHBEARER");
        struct attempt *a = new0(struct attempt, 1);
        const char *token = (const char *) q->data.data;
        size_t n = q->data.len;

        if (!a) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        a->broker = r->broker;
        a->request = r;
        a->mechanism = is_sasl ? "OAUTHBEARER" : "TOKEN";
        a->is_renewal = q->is_renewal;
        for (unsigned k = 0; k < ISSUERS_MAX; k++)
                a->needed_fetch[k] = r->broker->auth->issuers[k].n_begun + 1;
        a->deadline_usec = io_now(r->broker->io) + WAIT_USEC;
        a->job = (struct io_job){ .run = run_job, .done = on_verified };
        a->timer = (struct io_timer){ .on_timer = on_timer, .userdata = a };
        r->userdata = a;
        r->on_gone = on_gone;
        r->conn->is_verifying = true;
        if (!a->is_renewal) /* I2 */
                request_hold_conn(r);

        if (a->is_renewal && r->conn->principal.expires_ms == 0)
                fail(a,
                     DRMQ_ERROR_LOGIN_FAILED,
                     "only the session of an outside user can be renewed");
        else if (n == 0 || (is_sasl && !oidc_parse_sasl(q->data.data, q->data.len, &token, &n)))
                fail(a, DRMQ_ERROR_LOGIN_FAILED, "the message is malformed");
        else if (n > OIDC_TOKEN_BYTES_MAX)
                fail(a, DRMQ_ERROR_LOGIN_FAILED, OIDC_TOO_LARGE);
        else {
                memcpy(a->check.token, token, n);
                a->check.token_bytes = n;
                verify(a);
        }
}

void handle_issuer(struct request *r) {
        Drmq__Proto__IssuerResponse response = DRMQ__PROTO__ISSUER_RESPONSE__INIT;
        struct issuer *i = r->broker->auth->issuers; /* the dashboard uses the first */

        response.issuer = i->settings.rules.issuer;
        response.audience = i->settings.rules.audience;
        response.client_id = i->settings.client_id;
        response.scope = i->settings.scope;
        response.authorization_endpoint = i->metadata.authorization_endpoint;
        response.token_endpoint = i->metadata.token_endpoint;
        request_answer(r, &response, NULL, 0, NULL, 0);
}
