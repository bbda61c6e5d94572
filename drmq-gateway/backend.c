/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend.h"

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"

#include "drmq-gateway/discovery.h"
#include "drmq-gateway/sender.h"
#include "drmq-gateway/server.h"

#define POOL_THREADS 8u
#define PROBE_THREADS 2u
#define PROBE_USEC (2 * USEC_PER_SEC)
#define NODE_USEC USEC_PER_SEC
/* A node stops reading from a connection with limits.requests (512) requests in flight, and a long
 * poll stays in flight for a few seconds after its consumer is freed. So a client serves only this
 * many HTTP requests, and is freed after the last of them. */
#define REQUESTS_PER_CLIENT 48u

struct shared_client {
        drmq_client *client;
        unsigned n_refs, n_uses;
};

static struct shared_client *shared_client_unref(struct shared_client *s) {
        if (!s || --s->n_refs > 0)
                return NULL;
        drmq_client_free(s->client);
        return mem_free(s);
}

int backend_open_node(const struct http_request *q, const char *address, drmq_client **ret) {
        int r = drmq_client_new(address, ret);

        return r < 0 ? r
                     : drmq_client_set_timeout(*ret,
                                               MIN(q->gateway->config.timeout_usec, NODE_USEC));
}

int backend_connect(struct backend *b, drmq_client **ret) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct gateway *g = b->gateway;
        int r;

        r = drmq_client_new(b->brokers, &c);
        if (r >= 0)
                r = drmq_client_set_timeout(c, g->config.timeout_usec);
        if (r >= 0)
                r = drmq_client_attach_event(c, g->event, SD_EVENT_PRIORITY_NORMAL);
        if (r < 0)
                return r;
        *ret = TAKE_PTR(c);
        return 0;
}

/* If this fails, the current client stays in use. */
static int replace_current(struct backend *b) {
        struct shared_client *s = new0(struct shared_client, 1);
        int r = s ? backend_connect(b, &s->client) : -ENOMEM;

        if (r < 0) {
                mem_free(s);
                return r;
        }
        s->n_refs = 1;
        shared_client_unref(b->current);
        b->current = s;
        return 0;
}

/* A client that has not connected yet knows only its own list, so all are replaced. Work in progress
 * keeps its old client. */
static void on_brokers(const char *brokers, void *userdata) {
        struct backend *b = userdata;
        drmq_client *c = NULL;

        log_info("Using the brokers at %s", brokers);
        b->brokers = brokers;
        (void) pool_set_brokers(b->pool, brokers);
        (void) pool_set_brokers(b->probes, brokers);
        (void) replace_current(b);
        if (backend_connect(b, &c) < 0)
                return;
        sender_set_client(b->sender, c);
        drmq_client_free(b->client);
        b->client = c;
}

int backend_new(struct gateway *g, struct backend **ret) {
        struct backend *b = new0(struct backend, 1);
        int r;

        if (!b)
                return -ENOMEM;
        b->gateway = g;
        b->brokers = g->config.brokers;
        r = backend_connect(b, &b->client);
        if (r >= 0)
                r = replace_current(b);
        if (r >= 0)
                r = sender_new(g, b->client, &b->sender);
        if (r >= 0)
                r = pool_new(g->event, g->config.brokers, POOL_THREADS, &b->pool);
        if (r >= 0)
                r = pool_new(g->event, g->config.brokers, PROBE_THREADS, &b->probes);
        if (r >= 0)
                r = discovery_new(g, b->probes, on_brokers, b, &b->discovery);
        if (r < 0) {
                backend_free(b);
                return r;
        }
        *ret = b;
        return 0;
}

struct backend *backend_free(struct backend *b) {
        if (!b)
                return NULL;

        pool_free(b->pool);
        pool_free(b->probes);
        discovery_free(b->discovery);
        sender_free(b->sender);
        shared_client_unref(b->current);
        drmq_client_free(b->client);
        return mem_free(b);
}

struct backend *backend_of(const struct http_request *q) {
        return q->gateway->backend;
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

void backend_release(struct http_request *q) {
        q->client = shared_client_unref(q->client);
}

static void run_request(struct job *j, drmq_client *c) {
        struct http_request *q = CONTAINER_OF(j, struct http_request, job);
        int r;

        r = q->work(q, c);
        if (q->status == 0)
                (void) http_fail_errno(q, r < 0 ? r : -EIO, drmq_client_error(c));
}

static void finish_request(struct job *j, bool has_run) {
        struct http_request *q = CONTAINER_OF(j, struct http_request, job);

        q->is_in_pool = false;
        if (has_run)
                server_on_reply(q);
        else
                (void) http_fail(
                        q,
                        503,
                        "Earlier requests are still waiting for the brokers. Nothing was done.");
}

static int submit(struct http_request *q, struct pool *p, usec_t timeout_usec, http_work_t work) {
        q->work = work;
        q->job = (struct job){ .run = run_request, .done = finish_request };
        q->is_in_pool = true;
        if (pool_submit(p, &q->job, timeout_usec) >= 0)
                return 0;

        q->is_in_pool = false;
        return http_fail(q, 503, "Too many requests are waiting for the brokers.");
}

int http_work(struct http_request *q, http_work_t work) {
        return submit(q, backend_of(q)->pool, q->gateway->config.timeout_usec, work);
}

int backend_probe(struct http_request *q, http_work_t work) {
        return submit(
                q, backend_of(q)->probes, MIN(q->gateway->config.timeout_usec, PROBE_USEC), work);
}
