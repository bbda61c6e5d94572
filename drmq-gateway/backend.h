/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The gateway's connections to the brokers. backend_of() is the only place that chooses them for a
 * request. */

#include "drmq-gateway/http.h"

struct backend {
        struct gateway *gateway;
        const char *brokers; /* for new clients */
        struct discovery *discovery;
        drmq_client
                *client; /* attached to the event loop; for the sender, and never for long polls */
        struct shared_client *current; /* for http_client() */
        struct pool *pool;
        struct pool *probes; /* for /health and /metrics, which must not queue behind other work */
        struct sender *sender;
};

int backend_new(struct gateway *g, struct backend **ret);
/* Takes NULL, returns NULL. */
struct backend *backend_free(struct backend *b);

struct backend *backend_of(const struct http_request *q);

/* Creates another non-blocking client on the event loop. */
int backend_connect(struct backend *b, drmq_client **ret);
/* Creates a blocking client, with a short timeout, for one node. Safe in a pool thread. */
int backend_open_node(const struct http_request *q, const char *address, drmq_client **ret);
/* Releases the client that http_client() gave to @q. */
void backend_release(struct http_request *q);
/* Like http_work(), in the pool for probes and with a short timeout. */
int backend_probe(struct http_request *q, http_work_t work);
