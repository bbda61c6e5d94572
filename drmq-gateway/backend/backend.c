/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend/backend.h"

#include <sys/eventfd.h>
#include <sys/resource.h>

#include "api/denial.h"
#include "api/sqs-messages.h"
#include "auth/gateway-hints.h"
#include "auth/oidc.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/settings.h"
#include "cli/connect.h"

#include "drmq-gateway/backend/backlog.h"
#include "drmq-gateway/backend/discovery.h"
#include "drmq-gateway/backend/read-only.h"
#include "drmq-gateway/backend/sender.h"
#include "drmq-gateway/server/server.h"

#define POOL_THREADS 8u
#define PROBE_THREADS 2u
#define LOGIN_THREADS 4u
#define PROVIDER_THREADS 2u
/* A backend keeps connections open, so the cache grows past its minimum only while there is room for them. */
#define CACHED_MIN 128u
#define CACHED_MAX 8000u
#define CACHED_PER_USER_MAX 1000u
/* With more backends than this, the idle ones are parked (I3). */
#define UNPARKED_MAX 16u
#define UNUSED_USEC (5 * USEC_PER_MINUTE)
#define SWEEP_USEC (500 * USEC_PER_MSEC)
#define PROBE_USEC (2 * USEC_PER_SEC)
#define NODE_USEC USEC_PER_SEC
/* A node stops reading from a connection with limits.requests (512) requests in flight, and a long
 * poll stays in flight for a few seconds after its consumer is freed. So a client serves only this
 * many HTTP requests, and is freed after the last of them. A receive counts only while it lasts. */
#define REQUESTS_PER_CLIENT 48u

struct backends {
        struct gateway *gateway;
        const char *brokers; /* for new clients */
        struct discovery *discovery;
        struct pool *pool, *logins, *provider;
        struct pool
                *outside_logins; /* they can wait for the identity provider, unlike local ones */
        struct pool *probes; /* for /health and /metrics, which must not queue behind other work */
        struct list list;    /* also the backends that are in use but no longer cached */
        struct map cached;
        struct list
                returning; /* unused clients that are still returning messages; each has a reference */
        struct shared_client *loop; /* for new backends; it never connects */
        sd_event_source *sweep;
};

struct shared_client {
        drmq_client *client;
        unsigned n_refs, n_uses;
        struct list link; /* backend.clients, or backends.returning */
};

static struct shared_client *shared_client_unref(struct shared_client *s) {
        if (!s || --s->n_refs > 0)
                return NULL;
        list_remove(&s->link);
        drmq_client_free(s->client);
        return mem_free(s);
}

/* Like shared_client_unref(), but the sweep frees a client that is still busy. */
static struct shared_client *release_client(struct backend *b, struct shared_client *s) {
        if (!s || s->n_refs > 1 || !b->all || !client_is_returning(s->client))
                return shared_client_unref(s);
        list_remove(&s->link);
        list_append(&b->all->returning, &s->link);
        return NULL;
}

int backend_open_node(const struct http_request *q, const char *address, drmq_client **ret) {
        /* A job without a credential runs as the gateway itself. */
        const int r = credential_connect(q->job.credential, address, ret);

        return r < 0 ? r
                     : drmq_client_set_timeout(*ret,
                                               MIN(q->gateway->config.timeout_usec, NODE_USEC));
}

/* Gives @b the one loop that the clients on the event loop share, so that each needs only its sockets. */
static int join_loop(struct backend *b) {
        struct backends *all = b->all;

        if (!all->loop) {
                struct shared_client *s = new0(struct shared_client, 1);
                int r = s ? credential_connect(&(struct credential){}, all->brokers, &s->client)
                          : -ENOMEM;

                if (s) {
                        s->n_refs = 1;
                        list_init(&s->link);
                }
                if (r >= 0)
                        r = drmq_client_attach_event(
                                s->client, all->gateway->event, SD_EVENT_PRIORITY_NORMAL);
                if (r < 0) {
                        shared_client_unref(s);
                        return r;
                }
                all->loop = s;
        }
        b->loop = all->loop;
        b->loop->n_refs++;
        return 0;
}

/* Creates another non-blocking client on the event loop. */
static int backend_connect(struct backend *b, drmq_client **ret) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        int r;

        r = credential_connect_shared(&b->credential, b->loop->client, &c);
        if (r >= 0)
                r = drmq_client_set_timeout(c, b->all->gateway->config.timeout_usec);
        if (r >= 0)
                r = drmq_client_set_nonblocking(c, true);
        if (r < 0)
                return r;
        *ret = TAKE_PTR(c);
        return 0;
}

/* If this fails, the current client stays in use. */
static int replace_current(struct backend *b) {
        struct shared_client *s = NULL;

        /* One with little room would soon be replaced again. */
        LIST_FOREACH(&b->clients, other, struct shared_client, link)
                if (other->n_uses <= REQUESTS_PER_CLIENT * 3 / 4 &&
                    (!s || other->n_uses < s->n_uses))
                        s = other;
        if (!s) {
                int r;

                s = new0(struct shared_client, 1);
                r = s ? backend_connect(b, &s->client) : -ENOMEM;
                if (r < 0) {
                        mem_free(s);
                        return r;
                }
                list_append(&b->clients, &s->link);
        }
        s->n_refs++;
        release_client(b, b->current);
        b->current = s;
        return 0;
}

/* ---- The cache ---- */

/* Its clients would go on trying an old password, and the brokers would throttle the new one too. */
static bool backend_is_denied(const struct backend *b) {
        return client_is_denied(b->client) || client_is_denied(b->send_client) ||
               client_is_denied(b->current->client) ||
               (b->end_usec > 0 && now_monotonic_usec() >= b->end_usec);
}

static void park(struct backend *b, bool is_parked) {
        if (b->is_parked == is_parked)
                return;
        b->is_parked = is_parked;
        client_park(b->client, is_parked);
        client_park(b->send_client, is_parked);
        client_park(b->current->client, is_parked);
}

struct backend *backend_unref(struct backend *b) {
        if (b && b->n_refs == 2 && b->is_cached && b->all->cached.n_nodes > UNPARKED_MAX)
                park(b, true);
        if (!b || --b->n_refs > 0)
                return NULL;

        if (b->all) {
                pool_forget(b->all->pool, &b->credential);
                pool_forget(b->all->probes, &b->credential);
                pool_forget(b->all->logins, &b->credential);
        }
        list_remove(&b->link);
        sender_free(b->sender);
        release_client(b, b->current);
        drmq_client_free(b->client);
        drmq_client_free(b->send_client);
        shared_client_unref(b->loop);
        credential_forget(&b->credential);
        auth_forget(b->signing_key, sizeof(b->signing_key));
        return mem_free(b);
}

void backend_uncache(struct backend *b) {
        if (!b->is_cached)
                return;
        b->is_cached = false;
        map_remove(&b->all->cached, &b->by_digest);
        backend_unref(b);
}

static int backend_new(struct backends *all, const struct credential *c, struct backend **ret) {
        struct backend *b = new (struct backend, 1);
        size_t n_secret;
        int r;

        if (!b)
                return -ENOMEM;
        *b = (struct backend){ .all = all, .n_refs = 1, .credential = *c };
        n_secret = strlen(c->secret);
        memset(b->credential.secret + n_secret, 0, sizeof(c->secret) - n_secret);
        list_init(&b->link);
        backlogs_init(&b->backlogs);
        list_init(&b->clients);
        r = join_loop(b);
        if (r >= 0)
                r = backend_connect(b, &b->client);
        if (r >= 0)
                r = backend_connect(b, &b->send_client);
        if (r >= 0)
                r = replace_current(b);
        if (r >= 0)
                r = sender_new(all->gateway, b->send_client, &b->sender);
        if (r < 0) {
                backend_unref(b);
                return r;
        }
        *ret = b;
        return 0;
}

static int compare_digest(const void *key, const struct map_node *n) {
        return memcmp(
                key, CONTAINER_OF(n, struct backend, by_digest)->digest, CREDENTIAL_DIGEST_BYTES);
}

static struct backend *find(struct backends *all, const uint8_t *digest) {
        struct map_node *n = map_find(&all->cached, digest);

        return n ? CONTAINER_OF(n, struct backend, by_digest) : NULL;
}

const char *backends_find_user(struct backends *all, const struct credential *credential) {
        uint8_t digest[CREDENTIAL_DIGEST_BYTES];

        return credential_digest(credential, digest) < 0 ? NULL : backend_user(find(all, digest));
}

/* Wrong credentials must not push out the valid ones, so only these backends count. The queue of the pool for
 * logins limits the others. */
static bool is_evictable(const struct backend *b) {
        return b->is_cached && (b->is_verified || (b->credential.kind == CREDENTIAL_ANONYMOUS &&
                                                   b->credential.address[0]));
}

/* A new descriptor gets the lowest number that is free. */
static bool lacks_descriptors(void) {
        const int fd = eventfd(0, EFD_CLOEXEC);
        struct rlimit limit;

        fd_close(fd);
        return fd < 0 || getrlimit(RLIMIT_NOFILE, &limit) < 0 || (rlim_t) fd > limit.rlim_cur / 2;
}

void backend_make_room(const struct backend *b) {
        struct backend *oldest[2] = {}, *own = NULL;
        unsigned n = 0, n_own = 0;

        if (!b->all || b->all->cached.n_nodes <= CACHED_MIN)
                return;
        LIST_FOREACH(&b->all->list, other, struct backend, link) {
                if (other == b || !is_evictable(other))
                        continue;
                if (n++ < ELEMENTSOF(oldest))
                        oldest[n - 1] = other;
                if (streq(other->name, b->name) && n_own++ == 0)
                        own = other;
        }
        if (n > CACHED_MIN && (credential_hints()->is_crowded || lacks_descriptors())) {
                backend_uncache(oldest[0]);
                backend_uncache(oldest[1]);
        } else if (n_own >= CACHED_PER_USER_MAX || n >= CACHED_MAX)
                backend_uncache(n_own >= CACHED_PER_USER_MAX ? own : oldest[0]);
}

int backend_get(struct backends *all,
                const struct credential *credential,
                uint8_t digest[static CREDENTIAL_DIGEST_BYTES],
                struct backend **ret) {
        struct backend *b = find(all, digest);
        int r;

        if (!b || !credential_matches(credential, &b->credential)) {
                r = credential_digest(credential, digest);
                if (r < 0)
                        return r;
                b = find(all, digest);
        }
        if (b && backend_is_denied(b))
                backend_uncache(TAKE_PTR(b));
        if (!b) {
                r = backend_new(all, credential, &b);
                if (r < 0)
                        return r;
                memcpy(b->digest, digest, sizeof(b->digest));
                b->is_cached = true;
                (void) map_insert(&all->cached, b->digest, &b->by_digest, NULL);
                if (is_evictable(b))
                        backend_make_room(b);
        }
        park(b, false);
        list_remove(&b->link);
        list_append(&all->list, &b->link);
        b->used_usec = now_monotonic_usec();
        b->n_refs++;
        *ret = b;
        return 0;
}

static int on_sweep(sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        struct backends *all = userdata;
        const usec_t now = now_monotonic_usec();

        /* Thousands of idle clients must not keep trying a node that is down. */
        LIST_FOREACH(&all->list, b, struct backend, link)
                if (backend_is_denied(b) || (is_evictable(b) && now - b->used_usec > UNUSED_USEC) ||
                    (b->is_parked && all->cached.n_nodes > CACHED_MIN &&
                     (client_is_reconnecting(b->client) || client_is_reconnecting(b->send_client) ||
                      client_is_reconnecting(b->current->client))))
                        backend_uncache(b);
        LIST_FOREACH(&all->returning, s, struct shared_client, link)
                if (!client_is_returning(s->client))
                        shared_client_unref(s);
        read_only_end(NULL);
        return sd_event_source_set_time(source, now + SWEEP_USEC);
}

/* A client that has not connected yet knows only its own list, so all are replaced. Work in progress
 * keeps its old client. */
static void on_brokers(const char *brokers, void *userdata) {
        struct backends *all = userdata;

        log_info("Using the brokers at %s", brokers);
        all->brokers = brokers;
        all->loop = shared_client_unref(all->loop);
        (void) pool_set_brokers(all->pool, brokers);
        (void) pool_set_brokers(all->probes, brokers);
        (void) pool_set_brokers(all->logins, brokers);
        (void) pool_set_brokers(all->outside_logins, brokers);
        (void) pool_set_brokers(all->provider, brokers);
        LIST_FOREACH(&all->list, b, struct backend, link)
                backend_uncache(b);
}

int backends_new(struct gateway *g, struct backends **ret) {
        struct backends *all = new0(struct backends, 1);
        int r;

        if (!all)
                return -ENOMEM;
        all->gateway = g;
        all->brokers = g->config.brokers;
        list_init(&all->list);
        list_init(&all->returning);
        map_init(&all->cached, compare_digest);
        r = pool_new(g->event, all->brokers, POOL_THREADS, &all->pool);
        if (r >= 0)
                r = pool_new(g->event, all->brokers, PROBE_THREADS, &all->probes);
        if (r >= 0)
                r = pool_new(g->event, all->brokers, LOGIN_THREADS, &all->logins);
        if (r >= 0)
                r = pool_new(g->event, all->brokers, LOGIN_THREADS, &all->outside_logins);
        if (r >= 0)
                r = pool_new(g->event, all->brokers, PROVIDER_THREADS, &all->provider);
        if (r >= 0)
                r = discovery_new(g, all->probes, on_brokers, all, &all->discovery);
        if (r >= 0)
                r = sd_event_add_time(
                        g->event, &all->sweep, CLOCK_MONOTONIC, 0, SWEEP_USEC, on_sweep, all);
        if (r >= 0)
                r = sd_event_source_set_enabled(all->sweep, SD_EVENT_ON);
        if (r < 0) {
                backends_free(all);
                return r;
        }
        *ret = all;
        return 0;
}

struct backends *backends_free(struct backends *all) {
        if (!all)
                return NULL;

        all->gateway->is_stopping = all->gateway->is_closed = true;
        pool_free(TAKE_PTR(all->logins));
        pool_free(TAKE_PTR(all->outside_logins));
        pool_free(TAKE_PTR(all->provider));
        pool_free(TAKE_PTR(all->pool));
        pool_free(TAKE_PTR(all->probes));
        discovery_free(all->discovery);
        sd_event_source_disable_unref(all->sweep);
        /* A request releases its backend later, when the server is freed. */
        for (struct backend *b; (b = list_pop(&all->list, struct backend, link));) {
                b->n_refs += !b->is_cached;
                b->is_cached = false;
                b->sender = sender_free(b->sender);
                b->all = NULL;
                backend_unref(b);
        }
        LIST_FOREACH(&all->returning, s, struct shared_client, link)
                shared_client_unref(s);
        shared_client_unref(all->loop);
        return mem_free(all);
}

/* ---- Requests ---- */

struct backend *backend_of(const struct http_request *q) {
        assert(q->backend);
        return q->backend;
}

drmq_client *http_client(struct http_request *q) {
        struct backend *b = backend_of(q);

        if (!q->client) {
                if (b->current->n_uses >= REQUESTS_PER_CLIENT)
                        (void) replace_current(b);
                q->client = b->current;
                q->client->n_refs++;
                q->client->n_uses++;
        }
        return q->client->client;
}

drmq_client *http_receive_client(struct http_request *q) {
        q->is_receive = true;
        return http_client(q);
}

usec_t backend_throttle(const struct backend *b, enum drmq_quota quota) {
        usec_t wait = drmq_client_throttle(b->client, quota);

        wait = MAX(wait, drmq_client_throttle(b->send_client, quota));
        wait = MAX(wait, drmq_client_throttle(b->current->client, quota));
        if (quota == DRMQ_QUOTA_REQUESTS)
                wait = MAX(wait, usec_sub(b->throttled_usec, now_monotonic_usec()));
        return wait;
}

int http_check_quota(struct http_request *q, enum drmq_quota quota) {
        const struct backend *b = backend_of(q);
        const usec_t wait = backend_throttle(b, quota);

        if (wait == 0)
                return 0;
        q->retry_usec = wait;
        return http_fail(q,
                         429,
                         "User %s is over its quota of %s. Nothing was done.",
                         b->name,
                         quota == DRMQ_QUOTA_PRODUCE   ? "produced bytes"
                         : quota == DRMQ_QUOTA_CONSUME ? "consumed bytes"
                                                       : "requests");
}

void backend_release(struct http_request *q) {
        backlog_release(q);
        if (q->is_receive && q->client)
                q->client->n_uses--;
        q->client = release_client(q->backend, q->client);
        q->backend = backend_unref(q->backend);
}

static void run_request(struct job *j, drmq_client *c) {
        struct http_request *q = CONTAINER_OF(j, struct http_request, job);
        int r;

        r = q->work(q, c);
        /* It has changed nothing, because it had read an object before another change (api/changes.h). */
        for (unsigned i = 0; r == -EREMCHG && q->status == 0 && i < CONFLICT_RETRIES_MAX; i++)
                r = q->work(q, c);
        q->lacks_quorum = r < 0 && client_lacks_quorum(c);
        if (q->status == 0)
                (void) http_fail_errno(q, r < 0 ? r : -EIO, drmq_client_error(c));
        q->throttled_usec = now_monotonic_usec();
        q->throttled_usec += drmq_client_throttle(c, DRMQ_QUOTA_REQUESTS);
        /* A client remembers a denial for a while. */
        j->discards_client |= client_is_denied(c);
}

static void finish_request(struct job *j, bool has_run) {
        struct http_request *q = CONTAINER_OF(j, struct http_request, job);

        q->is_in_pool = false;
        if (q->backend)
                q->backend->throttled_usec = MAX(q->backend->throttled_usec, q->throttled_usec);
        if (has_run)
                server_on_reply(q);
        else
                (void) http_fail(
                        q,
                        503,
                        "Earlier requests are still waiting for the brokers. Nothing was done.");
}

const char *backend_user(const struct backend *b) {
        return b && b->is_verified && b->credential.kind != CREDENTIAL_ANONYMOUS ? b->name : NULL;
}

static int submit(struct http_request *q,
                  const struct credential *credential,
                  struct pool *p,
                  usec_t timeout_usec,
                  http_work_t work) {
        q->work = work;
        q->job = (struct job){ .run = run_request,
                               .done = finish_request,
                               .user = backend_user(q->backend),
                               .credential = credential };
        q->is_in_pool = true;
        if (pool_submit(p, &q->job, timeout_usec) >= 0)
                return 0;

        q->is_in_pool = false;
        return http_fail(q, 503, "Too many requests are waiting for the brokers.");
}

int http_work(struct http_request *q, http_work_t work) {
        const struct backend *b = backend_of(q);

        return submit(q, &b->credential, b->all->pool, q->gateway->config.timeout_usec, work);
}

static int probe(struct http_request *q, const struct credential *credential, http_work_t work) {
        const struct gateway *g = q->gateway;

        return submit(
                q, credential, g->backends->probes, MIN(g->config.timeout_usec, PROBE_USEC), work);
}

int backend_probe(struct http_request *q, http_work_t work) {
        return probe(q, &backend_of(q)->credential, work);
}

int backend_probe_as_gateway(struct http_request *q, http_work_t work) {
        return probe(q, NULL, work);
}

int backend_ask_provider(struct http_request *q, http_work_t work) {
        const struct gateway *g = q->gateway;

        return submit(q, NULL, g->backends->provider, g->config.timeout_usec, work);
}

int backend_submit(struct backend *b, struct job *j) {
        if (!b->all || !b->all->pool)
                return -EBUSY;
        j->credential = &b->credential;
        j->user = backend_user(b);
        return pool_submit(b->all->pool, j, b->all->gateway->config.timeout_usec);
}

int backend_submit_login(struct backend *b, struct job *j, usec_t timeout_usec) {
        const struct credential *c = &b->credential;
        const bool is_outside =
                c->kind == CREDENTIAL_TOKEN && oidc_is_token(c->secret, strlen(c->secret));

        j->credential = c;
        return pool_submit(is_outside ? b->all->outside_logins : b->all->logins, j, timeout_usec);
}
