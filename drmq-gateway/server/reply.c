/* SPDX-License-Identifier: Apache-2.0 */

/* Builds responses, including problem details (RFC 9457). These functions also run in pool threads. */

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "api/denial.h"
#include "auth/gateway-hints.h"
#include "auth/token.h"
#include "base/alloc.h"
#include "base/text/text.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/server/server.h"

#define DETAIL_MAX 1024u

int http_reply_response(struct http_request *q, unsigned status, struct MHD_Response *response) {
        assert(q->status == 0); /* I1 */
        assert(status > 0 && status < ELEMENTSOF(q->gateway->responses));

        q->status = status;
        q->response = response;
        if (!q->is_in_pool)
                server_on_reply(q);
        return 0;
}

int http_reply_empty(struct http_request *q, unsigned status) {
        return http_reply_response(
                q, status, MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT));
}

static void free_body(void *p) {
        mem_free(p);
}

struct MHD_Response *
response_from_writer(struct http_request *q, const char *content_type, struct writer *w) {
        struct MHD_Response *response = NULL;

        if (w->error == 0)
                response = MHD_create_response_from_buffer_with_free_callback(
                        w->n, w->data, free_body);
        if (response) {
                q->response_size = w->n;
                w->data = NULL;
                (void) MHD_add_response_header(response, "Content-Type", content_type);
        }
        writer_done(w);
        return response;
}

int http_reply_writer(struct http_request *q,
                      unsigned status,
                      const char *content_type,
                      struct writer *w) {
        return http_reply_response(q, status, response_from_writer(q, content_type, w));
}

static int put_chunk(const char *text, size_t n, void *userdata) {
        writer_put(userdata, text, n);
        return 0;
}

void writer_put_tree(struct writer *w, json_t *json) {
        if (!json || json_dump_callback(json, put_chunk, w, JSON_COMPACT | JSON_ENCODE_ANY) < 0)
                w->error = -ENOMEM;
        json_decref(json);
}

struct MHD_Response *
response_from_json(struct http_request *q, const char *content_type, json_t *json) {
        struct writer w;

        writer_init_memory(&w);
        writer_put_tree(&w, json);
        writer_put_byte(&w, '\n');
        return response_from_writer(q, content_type, &w);
}

int http_reply_json(struct http_request *q, unsigned status, json_t *json) {
        return http_reply_response(q, status, response_from_json(q, "application/json", json));
}

static bool status_is_retriable(unsigned status) {
        return status == 408 || status == 429 || status == 503 || status == 504 || status == 507;
}

json_t *http_problem(unsigned status, const char *detail) {
        char text[DETAIL_MAX];

        (void) snprintf(text, sizeof(text), "%s%s", detail, text_invisible_note(detail));
        token_mask(text);
        /* The detail may quote bytes of the request. */
        if (!utf8_is_valid(text, strlen(text)))
                for (char *p = text; *p; p++)
                        if ((unsigned char) *p >= 0x80)
                                *p = '?';
        return json_pack("{ss ss si ss sb}",
                         "type",
                         "about:blank",
                         "title",
                         MHD_get_reason_phrase_for(status),
                         "status",
                         (int) status,
                         "detail",
                         text,
                         "retriable",
                         status_is_retriable(status));
}

void response_mark_events(struct MHD_Response *response) {
        if (!response)
                return;
        (void) MHD_add_response_header(response, "Cache-Control", "no-store");
        (void) MHD_add_response_header(response, "X-Accel-Buffering", "no");
}

/* EventSource never reconnects after a status other than 200. Takes @problem. */
static int reply_problem_event(struct http_request *q, json_t *problem) {
        struct MHD_Response *response;
        struct writer w;

        writer_init_memory(&w);
        writer_put_string(&w, "retry: ");
        writer_put_uint(&w, MAX(q->retry_usec, USEC_PER_SEC) / USEC_PER_MSEC);
        writer_put_string(&w, "\nevent: problem\ndata: ");
        writer_put_tree(&w, problem);
        writer_put_string(&w, "\n\n");
        response = response_from_writer(q, HTTP_EVENTS, &w);
        response_mark_events(response);
        q->is_problem_event = true;
        (void) http_reply_response(q, 200, response);
        return -EINVAL;
}

/* The routes that stream are the GET routes that take a token in the URL. */
static bool wants_events(const struct http_request *q) {
        return streq(q->method, "GET") && (!q->route || q->route->takes_url_token) &&
               strstr(http_header(q, "Accept") ?: "", HTTP_EVENTS);
}

int http_reply_problem(struct http_request *q, json_t *problem) {
        unsigned status = (unsigned) json_integer_value(json_object_get(problem, "status")) ?: 500;
        bool is_retriable = json_is_true(json_object_get(problem, "retriable"));
        struct MHD_Response *response;
        char seconds[24];

        if (q->route && q->route->reply_problem) {
                q->route->reply_problem(
                        q, status, json_string_value(json_object_get(problem, "detail")) ?: "");
                json_decref(problem);
                return -EINVAL;
        }
        if (is_retriable && wants_events(q))
                return reply_problem_event(q, problem);
        response = response_from_json(q, "application/problem+json", problem);
        (void) snprintf(seconds,
                        sizeof(seconds),
                        "%" PRIu64,
                        MAX((q->retry_usec + USEC_PER_SEC - 1) / USEC_PER_SEC, UINT64_C(1)));
        if (response && is_retriable)
                (void) MHD_add_response_header(response, "Retry-After", seconds);
        (void) http_reply_response(q, status, response);
        return -EINVAL;
}

int http_fail(struct http_request *q, unsigned status, const char *format, ...) {
        char detail[DETAIL_MAX];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(detail, sizeof(detail), format, ap);
        va_end(ap);
        return http_reply_problem(q, http_problem(status, detail));
}

unsigned http_status_of_errno(int error) {
        switch (-error) {
        case EINVAL:
        case ENAMETOOLONG:
                return 400;
        case EACCES:
        case EKEYREJECTED:
                return 401;
        case EPERM:
                return 403;
        case EUSERS:
        case ETOOMANYREFS:
                return 429;
        case ENOENT:
        case ENXIO:
        case ESRCH:
        case ENODATA:
                return 404;
        case EEXIST:
        case EBUSY:
        case ESTALE:
        case EALREADY:
        case ENOBUFS:
        case EMFILE:
        case ETXTBSY:
        case EREMCHG:
                return 409;
        case EMSGSIZE:
                return 413;
        case ERANGE:
                return 416;
        case EXDEV:
        case ENODEV:
                return 422;
        case EPROTO:
        case EBADMSG:
                return 502;
        case EAGAIN:
        case ENOTCONN:
        case ECANCELED:
        case ENOMEM:
        case EILSEQ:
        case EOPNOTSUPP: /* the cluster is too old, so the request can succeed after its upgrade */
                return 503;
        case ETIMEDOUT:
                return 504;
        case ENOSPC:
                return 507;
        default:
                return 500;
        }
}

static bool lacks_quorum(struct http_request *q) {
        return q->lacks_quorum ||
               (!q->is_in_pool && q->client && client_lacks_quorum(http_client(q)));
}

json_t *http_problem_of_errno(const struct http_request *q, int error, const char *text) {
        char detail[DETAIL_MAX];

        /* The brokers also use this error where a login would not help. */
        if (error != -EPERM || !q->backend || q->backend->credential.kind != CREDENTIAL_ANONYMOUS ||
            !credential_hints()->needs_login)
                return http_problem(http_status_of_errno(error), text);
        (void) snprintf(
                detail,
                sizeof(detail),
                "%.800s. Log in with HTTP Basic or a bearer token. An administrator creates a login with: drmqctl users add NAME",
                text);
        return http_problem(401, detail);
}

int http_fail_errno(struct http_request *q, int error, const char *text) {
        json_t *problem;

        if (!text || !*text)
                text = strerrordesc_np(-error) ?: "unknown error";
        problem = http_problem_of_errno(q, error, text);
        if (http_status_of_errno(error) == 503 && lacks_quorum(q))
                (void) json_object_set_new(problem, "no_quorum", json_true());
        (void) http_reply_problem(q, problem);
        return error;
}
