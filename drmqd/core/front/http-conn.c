/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An HTTP connection.
 *
 *  I5  A connection that speaks HTTP is answered once, and reads nothing but its end behind that.
 */
#include "drmqd/core/front/http-conn.h"

#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/front/dispatch.h"
#include "drmqd/core/front/http.h"

/* What an HTTP client may still send behind its request, and how long, until it hears its answer
 * and ends. */
#define HTTP_REST_BYTES_MAX (UINT32_C(1) << 20)
#define HTTP_REST_USEC (2 * USEC_PER_SEC)

struct http_conn {
        enum http_method method;
        bool asks_readiness;
        bool is_answered; /* further input is discarded */
        size_t n_rest;    /* of what an HTTP client sent, with its request */
};

/* Queues a response and charges it (I4 of conn.c). Return: 0; -ENOBUFS if too many responses are
 * waiting to be read; -ENOMEM. */
static int conn_http_send(struct conn *c, unsigned status, const char *text, size_t n_text) {
        const struct http_conn *h = c->front;
        struct budget *answers = &c->broker->answers;
        char head[HTTP_ANSWER_HEAD_BYTES_MAX];
        size_t n_head, n_body = h->method == HTTP_HEAD ? 0 : n_text;

        n_head = http_answer_head(head,
                                  status,
                                  status == 200 ? "text/plain; version=0.0.4; charset=utf-8"
                                                : "text/plain; charset=utf-8",
                                  n_text);
        if (n_body > SMALL_ANSWER_BYTES) {
                if (budget_charge(answers, n_head + n_body) < 0)
                        return -ENOBUFS;
        } else
                budget_charge_forced(answers, n_head + n_body);
        c->answered_bytes += n_head + n_body;
        if (frame_queue_bytes(&c->out, head, n_head) < 0)
                return -ENOMEM;
        return n_body > 0 ? frame_queue_bytes(&c->out, text, n_body) : 0;
}

static int conn_http_send_line(struct conn *c, unsigned status, const char *line) {
        char text[512];

        (void) snprintf(text, sizeof(text), "%s\n", line);
        return conn_http_send(c, status, text, strlen(text));
}

#define NEEDS_LOGIN                                                                                \
        "User anonymous may not read the metrics. Send a bearer token (drmqctl tokens create, or " \
        "auth.metrics_token_file), or use Basic authentication"

static int conn_http_send_error(struct conn *c, const Drmq__Proto__Error *e) {
        switch (e->code) {
        case DRMQ_ERROR_NOT_PERMITTED:
                if (c->principal.has_logged_in)
                        return conn_http_send_line(c, 403, e->text);
                return conn_http_send_line(
                        c, 401, conn_is_stranger(c) ? NEEDS_LOGIN ". " OPEN_ADVICE : NEEDS_LOGIN);
        case DRMQ_ERROR_LOGIN_FAILED:
                return conn_http_send_line(c, 401, e->text);
        case DRMQ_ERROR_LOGIN_THROTTLED:
                return conn_http_send_line(c, 429, e->text);
        default:
                return conn_http_send_line(c, 503, e->text);
        }
}

static int conn_http_request(struct conn *c, uint16_t type);

static int conn_http_on_response(struct request *r,
                                 uint16_t type,
                                 const void *message,
                                 const void *table,
                                 size_t table_bytes,
                                 const struct slice *body,
                                 size_t n_body) {
        const Drmq__Proto__MetricsResponse *metrics = message;
        const Drmq__Proto__ErrorResponse *failure = message;
        const struct health_response *health = message;
        const struct http_conn *h = r->conn->front;
        int k;

        (void) table;
        (void) table_bytes;
        (void) body;
        (void) n_body;

        switch (type) {
        case REQUEST_HEALTH:
                return conn_http_send_line(
                        r->conn,
                        (h->asks_readiness ? health->is_ready : health->is_well) ? 200 : 503,
                        h->asks_readiness && health->why_unready ? health->why_unready
                                                                 : health->text);
        case FRAME_METRICS:
                k = conn_http_send(r->conn, 200, metrics->text, strlen(metrics->text));
                return k == -ENOBUFS
                               ? conn_http_send_line(
                                         r->conn, 503, "too many responses are waiting to be read")
                               : k;
        case FRAME_LOGIN:
                return conn_http_request(r->conn, FRAME_METRICS);
        default:
                return conn_http_send_error(r->conn, failure->error);
        }
}

static int conn_http_request(struct conn *c, uint16_t type) {
        struct request *r;

        if (request_new(c, type, /* f= */ NULL, conn_http_on_response, &r) < 0)
                return -ENOMEM;
        request_dispatch(r);
        return 0;
}

/* The metrics are requested when the login has succeeded. */
static int conn_http_login(struct conn *c, const char *mechanism, const void *data, size_t n) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        Drmq__Proto__LoginRequest q = DRMQ__PROTO__LOGIN_REQUEST__INIT;
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        struct request *r;

        q.mechanism = (char *) mechanism;
        q.data = (ProtobufCBinaryData){ n, (uint8_t *) data };
        if (message_pack(&q, &w) < 0)
                return -ENOMEM;
        b = buf_new(w.size);
        if (!b || request_new(c, FRAME_LOGIN, /* f= */ NULL, conn_http_on_response, &r) < 0)
                return -ENOMEM;
        r->frame.header = slice_of(b, memcpy(b->data, w.data, w.size), w.size);
        request_dispatch(r);
        return 0;
}

static int conn_http_metrics(struct conn *c, const struct http_request *q) {
        uint8_t plain[1 + USER_NAME_MAX + 1 + PASSWORD_BYTES_MAX] = { 0 }, *colon;
        const char *text;
        ssize_t n_decoded;
        size_t n;

        /* On a node without access control, the header is meant for a proxy in front of it. */
        if (!q->authorization ||
            (!auth_is_in_use(c->broker) && !c->broker->auth->has_metrics_token))
                return conn_http_request(c, FRAME_METRICS);
        if (http_credentials(q, "bearer", &text, &n))
                return conn_http_login(c, "TOKEN", text, n);

        n_decoded = http_credentials(q, "basic", &text, &n)
                            ? base64_read(text, n, plain + 1, sizeof(plain) - 1)
                            : -EBADMSG;
        colon = n_decoded > 0 ? memchr(plain + 1, ':', (size_t) n_decoded) : NULL;
        if (!colon)
                return conn_http_send_line(
                        c, 401, "The Authorization header is not valid Basic or Bearer");
        *colon = '\0';
        return conn_http_login(c, "PLAIN", plain, 1 + (size_t) n_decoded);
}

static int conn_http_answer(struct conn *c, const struct http_request *q) {
        struct http_conn *h = c->front;

        c->broker->metrics.n_http_requests++;
        if (q->status != 0)
                return conn_http_send_line(c, q->status, http_reason(q->status));
        /* OPTIONS /health is answered like GET, because load balancers use it as a health check. */
        if (q->method == HTTP_OPTIONS && (http_path_is(q, "/metrics") || http_path_is(q, "*")))
                return conn_http_send(c, 200, "", 0);
        if (http_path_is(q, "/metrics"))
                return conn_http_metrics(c, q);
        h->asks_readiness = http_path_is(q, "/ready");
        if (h->asks_readiness || http_path_is(q, "/health"))
                return conn_http_request(c, REQUEST_HEALTH);
        return conn_http_send_line(
                c, 404, "not found; the available paths are /metrics, /health and /ready");
}

/* Return: as conn_protocol.next(). */
static int conn_http_next(struct conn *c) {
        struct http_conn *h = c->front;
        struct http_request q;
        const uint8_t *p;
        size_t n;
        int r;

        if (!h) {
                h = c->front = new0(struct http_conn, 1);
                if (!h)
                        return -ENOMEM;
                frame_reader_expect(&c->in, SIZE_MAX); /* nothing of it is a frame */
        }

        p = frame_reader_peek(&c->in, &n);
        if (!h->is_answered) {
                r = http_parse(p, n, &q);
                if (r <= 0)
                        return r;
                h->is_answered = true;
                h->method = q.method;
                io_timer_cancel(c->broker->io, &c->idle);
                r = conn_http_answer(c, &q);
                if (r < 0)
                        return r;
        }

        h->n_rest += n;
        frame_reader_skip(&c->in, n);
        return h->n_rest > HTTP_HEAD_BYTES_MAX + HTTP_REST_BYTES_MAX ? -EMSGSIZE : 0;
}

/* Whether the response is queued or being written. */
static bool conn_http_is_answering(const struct conn *c) {
        const struct http_conn *h = c->front;

        return h && h->is_answered && !c->is_finished;
}

/* Once the answer is out, the client is told that no more comes; who would be cut off with bytes of
 * his unread might lose it (RFC 9112 9.6). He ends the connection then, or time does. */
static void conn_http_settle(struct conn *c) {
        if (!conn_http_is_answering(c) || c->n_requests > 0 || c->out.n_bytes > 0 || c->is_closing)
                return;

        if (c->has_ended) {
                conn_close(c, CONN_END_HTTP);
                return;
        }
        c->is_finished = true;
        io_stream_finish(c->stream);
        if (io_timer_set(
                    c->broker->io,
                    &c->idle,
                    usec_add(io_now(c->broker->io), MIN(HTTP_REST_USEC, c->broker->idle_usec))) < 0)
                conn_close(c, CONN_END_HTTP);
}

const struct conn_protocol http_protocol = {
        .name = "http",
        .matches = http_is_request,
        .next = conn_http_next,
        .settle = conn_http_settle,
        .keeps_open_at_eof = conn_http_is_answering,
        .end = CONN_END_HTTP,
        .is_monitoring = true,
};
