/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/login.h"

#include <stdio.h>

#include "auth/access-key.h"
#include "auth/oidc.h"
#include "auth/token.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/front/login-outside.h"
#include "drmqd/core/front/permit.h"
#include "drmqd/core/node/route.h"

/* I3: a burst of failures is free, and then each one takes an interval. A host has a wider limit of its
 * own, against trying one password on many users. */
#define USER_BURST 5u
#define USER_INTERVAL_USEC USEC_PER_SEC
#define HOST_BURST 100u
#define HOST_INTERVAL_USEC (50 * USEC_PER_MSEC)
#define DELAY_USEC_MAX (3 * USEC_PER_SEC)
#define TICKET_PREFIX "ticket/"

/* conn.login: a login in progress. */
struct login_state {
        struct broker *broker;
        struct request *request; /* the step that waits for the job or the timer */
        const char *mechanism;
        char user[USER_NAME_MAX + 1]; /* as claimed */
        enum scram_hash hash;
        struct scram_credential credential;
        struct principal principal; /* if the login succeeds */
        const char *failure;        /* for the journal; NULL: none so far */
        struct io_job job;
        struct io_timer timer;
        char password[PASSWORD_BYTES_MAX + 1];
        struct scram scram;
};

static void login_state_free(struct conn *c) {
        if (c->login)
                auth_forget(c->login, sizeof(*c->login));
        c->login = mem_free(c->login);
}

static void fail(struct request *r, enum drmq_error code, const char *text) {
        login_state_free(r->conn);
        request_fail(r, code, "%s", text);
}

void login_add_hints(struct conn *c, Drmq__Proto__LoginResponse *response) {
        if (!c->takes_hints)
                return;
        c->knows_host_denies = auth_state(c->broker)->acls.n_host_denies > 0;
        response->has_hints = true;
        response->has_host_denies = c->knows_host_denies;
        response->is_crowded = c->broker->n_conns > reserve_start(c->broker->connections_max);
}

static void respond(struct request *r, bool is_done) {
        Drmq__Proto__LoginResponse response = DRMQ__PROTO__LOGIN_RESPONSE__INIT;
        char data[SCRAM_MESSAGE_MAX + 1];
        struct conn *c = r->conn;

        memcpy(data, c->login->scram.out, sizeof(data));
        response.data = (ProtobufCBinaryData){ strlen(data), (uint8_t *) data };
        response.is_done = is_done;
        login_add_hints(c, &response);
        if (is_done) {
                c->principal = c->login->principal;
                conn_end_with_token(c);
                response.user = c->principal.name;
                login_state_free(c);
        }
        request_answer(r, &response, NULL, 0, NULL, 0);
}

static void announce(struct request *r) {
        struct login_state *l = r->conn->login;

        l->request = NULL;
        if (l->failure)
                fail(r,
                     DRMQ_ERROR_LOGIN_FAILED,
                     streq(l->mechanism, "TOKEN")
                             ? "Login failed: the token is wrong, has expired or was revoked"
                             : "Login failed: wrong user name or password");
        else
                respond(r, /* is_done= */ true);
}

static void on_gone(struct request *r) {
        struct login_state *l = r->userdata;

        if (io_job_is_pending(&l->job)) {
                io_cancel(l->broker->io, &l->job);
                l->broker->auth->n_password_jobs--;
        }
        io_timer_cancel(l->broker->io, &l->timer);
        auth_forget(l->password, sizeof(l->password));
        request_drop(r);
}

static void suspend(struct request *r) {
        r->conn->login->request = r;
        r->userdata = r->conn->login;
        r->on_gone = on_gone;
        request_hold_conn(r);
}

/* Throttling */

/* A keyed hash that a client cannot predict. Return: 0; -ENOMEM. */
static int local_hash(struct broker *b, const char *text, uint8_t ret[static AUTH_PROOF_BYTES]) {
        if (bytes_are_zero(b->auth->local_key, sizeof(b->auth->local_key)))
                io_random(b->io, b->auth->local_key, sizeof(b->auth->local_key));
        return auth_hmac_sha256(b->auth->local_key, AUTH_PROOF_BYTES, text, strlen(text), ret);
}

/* The time until which the failures of @user from this host have used up the allowance. Users and hosts
 * (@user is NULL) each have half of the slots. */
static usec_t *throttle_slot(struct conn *c, const char *user) {
        const char *address = conn_address(c), *colon = strrchr(address, ':');
        const size_t n = AUTH_THROTTLE_SLOTS / 2;
        char key[IO_REMOTE_MAX + USER_NAME_MAX + 2];
        uint8_t hash[AUTH_PROOF_BYTES] = { 0 };

        (void) snprintf(key,
                        sizeof(key),
                        "%.*s %s",
                        (int) (colon ? (size_t) (colon - address) : strlen(address)),
                        address,
                        user ?: "");
        (void) local_hash(c->broker, key, hash); /* without memory, all share one slot */
        return c->broker->auth->throttle + (user ? n : 0) + le32_load(hash) % n;
}

static usec_t throttle_delay(struct conn *c, const char *user) {
        const usec_t now = io_now(c->broker->io);
        const usec_t delay =
                usec_sub(*throttle_slot(c, user), now + USER_BURST * USER_INTERVAL_USEC);

        /* All callers of a gateway on this machine share its address. */
        if (conn_is_loopback(c))
                return delay;
        return MAX(delay, usec_sub(*throttle_slot(c, NULL), now + HOST_BURST * HOST_INTERVAL_USEC));
}

static void throttle_charge(struct conn *c, const char *user, usec_t interval_usec) {
        usec_t *slot = throttle_slot(c, user);

        *slot = MAX(*slot, io_now(c->broker->io)) + interval_usec;
}

static bool is_throttled(struct request *r, usec_t delay) {
        const struct login_state *l = r->conn->login;

        if (delay <= DELAY_USEC_MAX)
                return false;
        audit_failed_login(r->conn, l->user, l->mechanism, "too many failures");
        fail(r, DRMQ_ERROR_LOGIN_THROTTLED, "Too many failed logins; try again in a few seconds");
        return true;
}

static void on_delay(struct io_timer *t, void *userdata) {
        struct login_state *l = userdata;
        struct broker *b = l->broker;

        (void) t;
        announce(l->request);
        b->hooks->settle(b);
}

/* Ends a login with a password. @error: 0; -EACCES; -EBADMSG; -ENOMEM. */
static void conclude(struct request *r, int error) {
        struct conn *c = r->conn;
        struct login_state *l = c->login;
        const usec_t delay = throttle_delay(c, l->user);

        if (error == -ENOMEM) {
                fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (is_throttled(r, delay))
                return;
        if (error == -EBADMSG)
                l->failure = "malformed message";
        else if (error < 0 && !l->failure)
                l->failure = "wrong password";
        if (l->failure) {
                audit_failed_login(c, l->user, l->mechanism, l->failure);
                throttle_charge(c, l->user, USER_INTERVAL_USEC);
                throttle_charge(c, NULL, HOST_INTERVAL_USEC);
        }

        l->timer = (struct io_timer){ .on_timer = on_delay, .userdata = l };
        if (delay == 0)
                announce(r);
        else if (io_timer_set(l->broker->io, &l->timer, io_now(l->broker->io) + delay) < 0)
                fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                suspend(r);
}

/* Verifiers */

/* Sets the credential that the ticket has under one of the node's secrets. Return: 0; -ENOMEM. */
static int use_ticket_key(struct login_state *l, const uint8_t *key) {
        static const uint8_t salt[SCRAM_SALT_BYTES];
        char password[TICKET_PASSWORD_BYTES];
        struct scram_verifier v;

        if (auth_ticket_password(key, l->user, password) < 0 ||
            scram_verifier_make(password, salt, /* iterations= */ 1, &v) < 0)
                return -ENOMEM;
        (void) scram_credential_get(&v, sizeof(v), l->hash, &l->credential);
        l->principal.node_key_id = auth_key_id(key);
        return 0;
}

/* A ticket may come from either secret of a rotation. Both give the same challenge, so each is tried. */
static int finish_scram(struct login_state *l, ProtobufCBinaryData data) {
        const struct scram challenged = l->scram;
        int r = -EACCES;

        if (l->principal.node_key_id == 0)
                return scram_server_finish(&l->scram, data.data, data.len);
        for (unsigned i = 0; r == -EACCES && i < 2; i++) {
                if (use_ticket_key(l, l->broker->auth->ticket_keys[i]) < 0)
                        return -ENOMEM;
                l->scram = challenged;
                memcpy(l->scram.stored_key, l->credential.stored_key, sizeof(l->scram.stored_key));
                memcpy(l->scram.server_key, l->credential.server_key, sizeof(l->scram.server_key));
                r = scram_server_finish(&l->scram, data.data, data.len);
        }
        return r;
}

/* "ticket/KIND/EXPIRY/uid:NUMBER". Only a node can make its password, so the name is well-formed if the
 * login succeeds. */
static int find_ticket(struct login_state *l) {
        const char *kind = l->user + strlen(TICKET_PREFIX), *p = strchr(kind, '/');
        uint64_t expires_ms = 0;

        for (p = p ? p + 1 : ""; *p >= '0' && *p <= '9' && expires_ms < INT64_MAX / 10; p++)
                expires_ms = expires_ms * 10 + (uint64_t) (*p - '0');
        if (*p != '/' || expires_ms <= (uint64_t) io_wall_ms(l->broker->io))
                l->failure = "the ticket has expired";
        else
                principal_set(&l->principal,
                              strncmp(kind, "owner/", 6) == 0 ? PRINCIPAL_OWNER : PRINCIPAL_LOCAL,
                              p + 1,
                              "ticket");

        return use_ticket_key(l, l->broker->auth->ticket_keys[0]);
}

/* PLAIN can use the credential for either hash. */
static bool find_credential(struct login_state *l, const struct access_user *u) {
        if (scram_credential_get(u->verifier, u->verifier_bytes, l->hash, &l->credential))
                return true;
        if (!streq(l->mechanism, "PLAIN"))
                return false;
        l->hash = SCRAM_SHA_512;
        return scram_credential_get(u->verifier, u->verifier_bytes, l->hash, &l->credential);
}

/* Sets the credential and the principal for l->user. Return: 0; -EAGAIN not yet; -ENOMEM. */
static int find_verifier(struct login_state *l) {
        const struct access_user *u = access_find_user(auth_state(l->broker), l->user);
        uint8_t hash[AUTH_PROOF_BYTES];
        char key[USER_NAME_MAX + 8];

        if (u && find_credential(l, u)) {
                principal_set_user(&l->principal, u, l->mechanism);
                return 0;
        }
        if (l->broker->auth->has_secret &&
            strncmp(l->user, TICKET_PREFIX, strlen(TICKET_PREFIX)) == 0)
                return find_ticket(l);
        if (streq(l->user, l->broker->auth->first_admin) && auth_lacks_first_admin(l->broker))
                return -EAGAIN;

        /* I2: the same name always gets the same salt. */
        l->failure = !u                       ? "no such user"
                     : u->verifier_bytes == 0 ? "the user has no password"
                                              : "the user has no credential for this mechanism";
        (void) snprintf(key, sizeof(key), "salt\n%s", l->user);
        if (local_hash(l->broker, key, hash) < 0)
                return -ENOMEM;
        memcpy(l->credential.salt, hash, SCRAM_SALT_BYTES);
        l->credential.salt_bytes = le32_of(SCRAM_SALT_BYTES);
        l->credential.iterations = le32_of(SCRAM_ITERATIONS_MIN);
        return 0;
}

/* Returns false if it has ended the request. */
static bool load_verifier(struct request *r) {
        const int k = find_verifier(r->conn->login);

        if (k == -EAGAIN)
                fail(r,
                     DRMQ_ERROR_BUSY,
                     "The first administrator has not been created yet. All nodes must have "
                     "auth.admin_password_file");
        else if (k < 0)
                fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        return k >= 0;
}

/* Mechanisms */

static void start_scram(struct request *r, enum scram_hash hash, ProtobufCBinaryData data) {
        struct login_state *l = r->conn->login;
        uint8_t random[SCRAM_NONCE_BYTES];

        if (scram_server_start(&l->scram, hash, data.data, data.len) < 0) {
                conclude(r, -EBADMSG);
                return;
        }
        memcpy(l->user, l->scram.user, sizeof(l->user));
        l->hash = hash;
        if (!load_verifier(r))
                return;
        io_random(l->broker->io, random, sizeof(random));
        (void) scram_server_challenge(&l->scram, &l->credential, random);
        respond(r, /* is_done= */ false);
}

static int check_password(struct io_job *job) {
        const struct login_state *l = CONTAINER_OF(job, struct login_state, job);

        return scram_credential_check(&l->credential, l->hash, l->password);
}

static void on_password_checked(struct io_job *job, int result) {
        struct login_state *l = CONTAINER_OF(job, struct login_state, job);
        struct broker *b = l->broker;

        b->auth->n_password_jobs--;
        conclude(l->request, result);
        b->hooks->settle(b);
}

static void start_plain(struct request *r, ProtobufCBinaryData data) {
        struct conn *c = r->conn;
        struct login_state *l = c->login;
        const bool is_valid = plain_parse(data.data, data.len, l->user, l->password) >= 0;

        if (!c->stream->is_encrypted && !c->stream->is_local &&
            !(r->is_probe && conn_is_loopback(c))) {
                audit_failed_login(c, l->user, l->mechanism, "the connection is not encrypted");
                fail(r,
                     DRMQ_ERROR_NOT_PERMITTED,
                     "A password in the clear (PLAIN, Basic) is accepted only over TLS. Use TLS, "
                     "SCRAM or a token");
                return;
        }
        if (!is_valid) {
                conclude(r, -EBADMSG);
                return;
        }
        if (is_throttled(r, throttle_delay(c, l->user)) || !load_verifier(r))
                return;
        if (l->broker->auth->n_password_jobs >= PASSWORD_JOBS_MAX) {
                fail(r, DRMQ_ERROR_BUSY, "Too many logins are in progress; try again");
                return;
        }

        suspend(r);
        l->broker->auth->n_password_jobs++;
        l->job = (struct io_job){ .run = check_password, .done = on_password_checked };
        io_submit(l->broker->io, IO_LANE_READ, &l->job);
}

static bool is_metrics_token(const struct auth *a, ProtobufCBinaryData data) {
        uint8_t hash[AUTH_PROOF_BYTES];

        return a->has_metrics_token && token_hash(data.data, data.len, hash) >= 0 &&
               (auth_is_equal(hash, a->metrics_token_hashes[0]) ||
                auth_is_equal(hash, a->metrics_token_hashes[1]));
}

static void start_key(struct request *r, const struct key_proof *proof) {
        struct login_state *l = r->conn->login;
        const struct access_token *t = access_find_token(auth_state(l->broker), proof->id);
        const int64_t now_ms = io_wall_ms(l->broker->io);
        const bool is_known = t && t->is_key && (t->expires_ms == 0 || now_ms < t->expires_ms);
        const char *failure = NULL;

        if (!is_known)
                failure = "the access key does not exist, has expired or was revoked";
        else if (!key_proof_is_current(proof, now_ms))
                failure = KEY_SKEWED " of the node";
        else {
                principal_set_user(&l->principal, t->user, "key");
                l->principal.token_id = t->id;
                l->principal.key_expires_ms = proof->day_ms + KEY_LOGIN_MS;
                key_derive(proof, t->hash, l->principal.signing_key);
                if (!key_proof_matches(proof, l->principal.signing_key))
                        failure = KEY_MISMATCH;
        }
        if (!failure) {
                announce(r);
                return;
        }
        audit_failed_login(r->conn, t ? t->user->name : "", "key", failure);
        login_state_free(r->conn);
        request_fail(r,
                     is_known ? DRMQ_ERROR_SIGNATURE : DRMQ_ERROR_LOGIN_FAILED,
                     "Login failed: %s",
                     failure);
}

/* Tokens are too long to guess, so they are not throttled. */
static void start_token(struct request *r, ProtobufCBinaryData data) {
        struct login_state *l = r->conn->login;
        const struct access_token *t =
                access_find_token(auth_state(l->broker), token_id(data.data, data.len));
        uint8_t hash[AUTH_PROOF_BYTES];
        struct key_proof proof;

        if (!is_metrics_token(l->broker->auth, data) &&
            key_parse_login(data.data, data.len, &proof)) {
                start_key(r, &proof);
                return;
        }
        if (token_hash(data.data, data.len, hash) < 0) {
                fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (is_metrics_token(l->broker->auth, data)) {
                principal_set(&l->principal, PRINCIPAL_METRICS, "metrics-token", l->mechanism);
                l->principal.node_key_id = auth_key_id(hash);
        } else if (!t || t->is_key || !auth_is_equal(hash, t->hash))
                l->failure = "no such token";
        else if (t->expires_ms != 0 && io_wall_ms(l->broker->io) >= t->expires_ms)
                l->failure = "the token has expired";
        else {
                principal_set_user(&l->principal, t->user, l->mechanism);
                l->principal.token_id = t->id;
        }
        if (l->failure)
                audit_failed_login(r->conn, t ? t->user->name : "", l->mechanism, l->failure);
        announce(r);
}

static const char *find_mechanism(const char *name) {
        static const char *const names[] = {
                "SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "TOKEN", "OAUTHBEARER", "ANONYMOUS",
        };

        for (size_t i = 0; i < ELEMENTSOF(names); i++)
                if (streq(name, names[i]))
                        return names[i];
        return NULL;
}

#define SCRAM_TICKET "n,,n=" TICKET_PREFIX

static bool starts_with(ProtobufCBinaryData data, const char *prefix) {
        return data.len >= strlen(prefix) && memcmp(data.data, prefix, strlen(prefix)) == 0;
}

static bool needs_certificate(const struct broker *b, const Drmq__Proto__LoginRequest *q) {
        if (streq(q->mechanism, "TOKEN"))
                return !is_metrics_token(b->auth, q->data);
        return !streq(q->mechanism, "SCRAM-SHA-256") || !starts_with(q->data, SCRAM_TICKET);
}

/* The other logins also work without a quorum. */
static bool depends_on_users(const struct broker *b, const Drmq__Proto__LoginRequest *q) {
        if (streq(q->mechanism, "TOKEN"))
                return !is_metrics_token(b->auth, q->data);
        if (streq(q->mechanism, "SCRAM-SHA-256"))
                return !starts_with(q->data, SCRAM_TICKET "owner/");
        return !streq(q->mechanism, "ANONYMOUS");
}

/* A user who was added a moment ago must be able to log in on any node. Returns true if @r waits. */
static bool await_users(struct request *r) {
        const struct shard *s = broker_find_shard(r->broker, SHARD_METADATA);

        if (auth_may_be_stale(r->broker))
                return permit_await_current(r, handle_login);
        if (!s || !s->raft || raft_leader(s->raft) == 0)
                return false;
        request_hold_conn(r);
        return request_await_news(r, handle_login);
}

static void start(struct request *r, const Drmq__Proto__LoginRequest *q) {
        const char *mechanism = find_mechanism(q->mechanism);
        struct conn *c = r->conn;

        conn_set_client_name(c, q->client_name);
        c->takes_hints = q->forwarded_for[0];
        c->has_remote_caller = q->is_remote;
        if (q->is_remote)
                auth_note_open_gateway(r->broker);
        /* A gateway that logs in as itself does not name its caller, so the caller's address is
         * "unknown". */
        if (c->takes_hints || streq(q->client_name, "drmq-gateway"))
                (void) snprintf(c->forwarded,
                                sizeof(c->forwarded),
                                "%s",
                                c->takes_hints ? q->forwarded_for : "unknown");
        c->principal.has_logged_in = true;
        principal_set(&c->principal, PRINCIPAL_NOBODY, "anonymous", "none"); /* I1 */
        conn_end_session(c);
        login_state_free(c);
        if (!mechanism) {
                fail(r,
                     DRMQ_ERROR_NOT_PERMITTED,
                     "Unknown login mechanism; use SCRAM-SHA-256, SCRAM-SHA-512, PLAIN or TOKEN");
                return;
        }
        if (conn_transport_error(c) &&
            (needs_certificate(r->broker, q) ||
             (c->stream->is_encrypted ? streq(mechanism, "TOKEN")
                                      : r->broker->auth->requires_tls))) {
                audit_failed_login(c,
                                   "",
                                   mechanism,
                                   r->broker->auth->requires_certificate ? "no client certificate"
                                                                         : "no TLS");
                fail(r, DRMQ_ERROR_NOT_PERMITTED, conn_transport_error(c));
                return;
        }
        if (depends_on_users(r->broker, q) && await_users(r))
                return;
        if (auth_review(r->broker) == REVIEW_USERS && depends_on_users(r->broker, q) &&
            needs_certificate(r->broker, q)) {
                audit_failed_login(c, "", mechanism, "logins are suspended after a repair");
                fail(r, DRMQ_ERROR_LOGIN_FAILED, LOGINS_SUSPENDED);
                return;
        }

        if (streq(mechanism, "OAUTHBEARER") ||
            (streq(mechanism, "TOKEN") && oidc_is_token(q->data.data, q->data.len) &&
             !is_metrics_token(r->broker->auth, q->data))) {
                login_outside(r, q);
                return;
        }

        c->login = new0(struct login_state, 1);
        if (!c->login) {
                fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        c->login->broker = r->broker;
        c->login->mechanism = mechanism;
        c->login->principal = c->principal;

        if (streq(mechanism, "ANONYMOUS")) {
                c->login->principal.kind = PRINCIPAL_ANONYMOUS;
                announce(r);
        } else if (streq(mechanism, "TOKEN"))
                start_token(r, q->data);
        else if (streq(mechanism, "PLAIN"))
                start_plain(r, q->data);
        else
                start_scram(r,
                            streq(mechanism, "SCRAM-SHA-512") ? SCRAM_SHA_512 : SCRAM_SHA_256,
                            q->data);
}

void handle_login(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__LoginRequest *q = NULL;
        struct login_state *l = r->conn->login;

        if (!request_unpack(r, &drmq__proto__login_request__descriptor, (void **) &q))
                return;
        if ((l && l->request) || r->conn->is_verifying)
                request_fail(
                        r, DRMQ_ERROR_MALFORMED, "The previous step of the login has not ended");
        else if (q->is_renewal)
                login_outside(r, q);
        else if (q->mechanism[0])
                start(r, q);
        else if (!l)
                request_fail(r, DRMQ_ERROR_MALFORMED, "No login is in progress");
        else
                conclude(r, finish_scram(l, q->data));
}
