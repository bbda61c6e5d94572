/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The gateway's connections to the brokers. A backend holds the clients of one credential, and the brokers
 * check each of their requests. Recently used backends are cached; the thread pools serve all of them.
 *
 *  I1  A request uses only the clients of its own backend. The gateway's own identity serves only /health
 *      and the discovery of nodes and of the identity provider.
 *  I2  The cache grants nothing. When a credential stops being valid, the brokers close its connections.
 *  I3  The cost of a request does not depend on the number of cached backends.
 */

#include "auth/auth.h"
#include "base/map.h"

#include "drmq-gateway/server/http.h"

struct backends;

struct backend {
        struct backends *all;
        struct list link; /* most recently used last */
        unsigned n_refs;  /* requests, a login in progress, and the cache */
        bool is_cached, is_parked;
        struct map_node by_digest; /* while it is cached */
        usec_t used_usec;
        struct credential credential;
        uint8_t digest[CREDENTIAL_DIGEST_BYTES];

        /* On the event loop, and never for long polls. Sends have their own client, because acknowledgements must not
         * wait behind them. */
        drmq_client *client, *send_client;
        struct map backlogs;           /* backlog.h */
        struct shared_client *loop;    /* its clients share the loop of this one */
        struct shared_client *current; /* for http_client() */
        struct list clients;           /* that one, and earlier ones that requests still use */
        struct sender *sender;
        usec_t throttled_usec; /* until when its clients in the pools are over the quota of requests */
        uint64_t queues[16]; /* sqs/queue.c: the ids of queues that the brokers have shown to it */

        /* These belong to caller.c. */
        bool is_verified;
        bool is_limited; /* the credential is a limited token */
        usec_t end_usec; /* when the token expires; 0: never */
        char name[CREDENTIAL_USER_MAX + 1];
        uint8_t signing_key[AUTH_PROOF_BYTES]; /* of a verified access key */
        struct login_attempt *login;
};

int backends_new(struct gateway *g, struct backends **ret);
/* Replies to the requests that still wait for the brokers. Takes NULL, returns NULL. */
struct backends *backends_free(struct backends *all);

/* Returns the user of a credential that is cached and verified, or NULL. */
const char *backends_find_user(struct backends *all, const struct credential *credential);
/* Returns a reference to the backend for @credential. A new backend is not verified. @digest
 * receives the credential's digest. If it already holds that digest from the connection's previous
 * request, the credential is not hashed again. */
int backend_get(struct backends *all,
                const struct credential *credential,
                uint8_t digest[static CREDENTIAL_DIGEST_BYTES],
                struct backend **ret);
/* Takes NULL, returns NULL. */
struct backend *backend_unref(struct backend *b);
/* Makes room for @b, which has just been verified. */
void backend_make_room(const struct backend *b);
/* Later requests get a new backend. May free @b. */
void backend_uncache(struct backend *b);
/* Runs @j with a client of @b, which the caller keeps referenced until then. Returns 0, or -EBUSY. */
int backend_submit(struct backend *b, struct job *j);
/* Runs @j with a new client of @b, in the pool for logins. Returns 0, or -EBUSY. */
int backend_submit_login(struct backend *b, struct job *j, usec_t timeout_usec);
/* How long the brokers would now delay a request because of @quota. */
usec_t backend_throttle(const struct backend *b, enum drmq_quota quota);

/* The name of the user whose share of the gateway it uses, or NULL without a login. */
const char *backend_user(const struct backend *b);

/* Not for routes that are open to everybody. */
struct backend *backend_of(const struct http_request *q);

/* Creates a blocking client, with a short timeout, for one node. Safe in a pool thread. */
int backend_open_node(const struct http_request *q, const char *address, drmq_client **ret);
/* Releases the backend of @q, and the client that http_client() gave to it. */
void backend_release(struct http_request *q);
/* Like http_work() with the gateway's own identity (I1), in a pool for requests that wait for the identity provider. */
int backend_ask_provider(struct http_request *q, http_work_t work);
/* Like http_work(), in the pool for probes and with a short timeout. */
int backend_probe(struct http_request *q, http_work_t work);
/* The same with the gateway's own identity (I1). */
int backend_probe_as_gateway(struct http_request *q, http_work_t work);
