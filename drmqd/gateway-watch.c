/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/gateway-watch.h"

#include <sysexits.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/messages.h"
#include "s3/http.h"

/* The pause doubles after each request, so that a gateway that starts with the node is soon seen. */
#define PAUSE_USEC_MIN (50 * USEC_PER_MSEC)
#define PAUSE_USEC_MAX USEC_PER_SEC
/* The gateway itself waits two seconds for a node. */
#define TIMEOUT_USEC (5 * USEC_PER_SEC)

static int start_failed(int status, const char *text) {
        log_event(LOG_ERR, DRMQ_MESSAGE_START_FAILED, NULL, "%s", text);
        return status;
}

int gateway_add_listener(const struct config *c, struct config_listeners *l) {
        if (!c->gateway)
                return EX_OK;
        if (strncmp(c->gateway, "http", strlen("http")) != 0)
                return start_failed(EX_CONFIG, "node.gateway must begin with http:// or https://");
        if (l && l->n == BROKER_LISTENERS_MAX)
                return start_failed(EX_CONFIG,
                                    "node.gateway and node.advertise_on make too many listeners");
        if (l)
                l->items[l->n++] = (struct broker_listener){ LISTENER_GATEWAY, 0, c->gateway };
        return EX_OK;
}

/* Returns the HTTP status, or a negative number. */
static int request(struct io_job *job) {
        static const struct s3_credentials anonymous;
        struct gateway_watch *w = CONTAINER_OF(job, struct gateway_watch, job);
        struct s3_exchange x = { .method = "GET", .url = w->url };
        int r = w->http ? 0 : s3_http_new(w->ca_file, TIMEOUT_USEC, &w->http, &w->error);

        if (r >= 0)
                r = s3_http_exchange(w->http, &anonymous, &x, &w->error);
        if (r >= 0) {
                r = (int) x.status;
                (void) io_bucket_fail(&w->error, IO_BUCKET_SERVICE, "%s returns %d", w->url, r);
        }
        s3_exchange_done(&x);
        return r;
}

static const char *describe(const struct gateway_watch *w, int status) {
        if (status >= 0)
                return status == 200 ? NULL : "is not ready";
        return w->error.cause == IO_BUCKET_TLS     ? "fails the TLS handshake"
               : w->error.cause == IO_BUCKET_LOCAL ? "cannot be checked"
                                                   : "does not respond";
}

static void on_response(struct io_job *job, int status) {
        struct gateway_watch *w = CONTAINER_OF(job, struct gateway_watch, job);

        w->problem = describe(w, status);
        if (w->problem && !w->has_warned && w->pause_usec == PAUSE_USEC_MAX) {
                log_event(LOG_WARNING,
                          DRMQ_MESSAGE_GATEWAY_DOWN,
                          NULL,
                          "The gateway %s: %s",
                          w->problem,
                          w->error.text);
                w->has_warned = true;
        } else if (!w->problem && w->has_warned) {
                log_info("The gateway is ready");
                w->has_warned = false;
        }
        w->pause_usec = MIN(2 * w->pause_usec, PAUSE_USEC_MAX);
        /* This cannot fail, because the timer was set before. */
        (void) io_timer_set(w->io, &w->timer, io_now(w->io) + w->pause_usec);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct gateway_watch *w = userdata;

        io_submit(w->io, IO_LANE_DOWNLOAD, &w->job);
}

int gateway_watch_start(struct gateway_watch *w, struct io *io, const struct config *c) {
        size_t n;

        if (!c->gateway || c->is_drill)
                return EX_OK;
        n = strlen(c->gateway);
        *w = (struct gateway_watch){
                .io = io,
                .timer = { .on_timer = on_timer, .userdata = w },
                .job = { .run = request, .done = on_response },
                .ca_file = c->tls.ca_file ? mem_strdup(c->tls.ca_file) : NULL,
                .url = mem_asprintf("%s%sready", c->gateway, c->gateway[n - 1] == '/' ? "" : "/"),
                .problem = "has not responded yet",
                .pause_usec = PAUSE_USEC_MIN,
        };
        if (!w->url || (c->tls.ca_file && !w->ca_file) ||
            io_timer_set(io, &w->timer, io_now(io)) < 0)
                return start_failed(EX_OSERR, "Out of memory");
        return EX_OK;
}

void gateway_watch_done(struct gateway_watch *w) {
        if (!w->io)
                return;
        io_timer_cancel(w->io, &w->timer);
        io_cancel(w->io, &w->job);
        s3_http_free(w->http);
        mem_free(w->url);
        mem_free(w->ca_file);
}

void gateway_watch_report(const struct gateway_watch *w, uint64_t node_id, struct problem_list *l) {
        if (w->problem)
                problem_add(l,
                            PROBLEM_GATEWAY_DOWN,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "the gateway %s",
                            w->problem);
}
