/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The interface for route handlers: routes, requests and replies.
 *
 * A handler is called once the whole body has arrived. It replies at once or later; the server
 * suspends the connection in between. A function here that takes a request and returns a negative
 * errno has already replied with a problem, so the handler only returns.
 *
 * I1: Every request that reaches a handler gets exactly one reply, even if its client has gone.
 * I2: A request is valid until its reply. Do not use it after returning to the event loop.
 * I3: While a request is in the thread pool, only its job uses it.
 */

#include <jansson.h>
#include <microhttpd.h>

#include "cli/writer.h"
#include "drmq.h"

#include "drmq-gateway/server/gateway.h"
#include "drmq-gateway/server/pool.h"

#define HTTP_PARAMS_MAX 6u
#define HTTP_JSON_DEPTH_MAX 64u
/* The limit of http_json(), because a parsed tree is many times larger than its text. */
#define HTTP_JSON_BYTES_MAX ((size_t) 256 << 10)
#define HTTP_EVENTS "text/event-stream"
#define PREFIX_HEADER "X-Forwarded-Prefix"
#define HTTP_BUFFERS_FULL "The gateway's buffers are full (--max-memory)."

struct http_request;

/* Runs in a pool thread and may block on @c. It may read the request and reply. If it returns a
 * libdrmq error without having replied, http_fail_errno() is called for it. */
typedef int (*http_work_t)(struct http_request *q, drmq_client *c);

struct route {
        const char *method; /* a GET route also serves HEAD */
        /* "/topics/{topic}". The router validates {topic}, {group} and {partition}. A final
         * "{name...}" matches the rest of the path. */
        const char *path;
        /* Set one of these. handle() runs on the event loop and must not block; its result is ignored. */
        int (*handle)(struct http_request *q);
        http_work_t work;
        bool takes_url_token;       /* the query parameter "token" may hold a limited token */
        bool is_undocumented;       /* not part of the API, so not in the OpenAPI document */
        bool is_open;               /* credentials are ignored, and the request has no backend */
        bool works_without_brokers; /* it also runs if the brokers cannot verify the login */
        bool takes_aws_credentials; /* an access key, or see credential_from_aws() */
        bool keeps_nulls;           /* see http_json() */
        /* Optional. Replies with an error in another format than application/problem+json. */
        void (*reply_problem)(struct http_request *q, unsigned status, const char *detail);
};

/* One area of the API. routes.c lists them; openapi/ has a file for each. */
struct area {
        const struct route *routes;      /* ends with {} */
        int (*start)(struct gateway *g); /* optional; logs its errors */
        /* Optional. Called when the gateway begins to stop: close upgraded connections here. */
        void (*stop)(struct gateway *g);
        /* Optional. Returns the route for a request that is recognized by its headers, or NULL. */
        const struct route *(*claim)(const struct http_request *q);
};

enum http_wakeup {
        HTTP_TIMED_OUT,
        HTTP_CLIENT_GONE,
        HTTP_STOPPING,
};
typedef void (*http_wakeup_t)(struct http_request *q, enum http_wakeup why);

struct http_request {
        struct gateway *gateway;
        struct MHD_Connection *connection;
        const char *method, *path;
        const char *topic, *group; /* from the path, or NULL */
        uint32_t partition;        /* from the path, or DRMQ_PARTITION_ANY */
        const char *action;        /* of an SQS request, or NULL */
        char *body;                /* NULL if it is empty */
        size_t body_size;
        usec_t begin_usec; /* when the whole request had arrived */
        bool lacks_room;   /* see http_limit_wait() */
        bool is_sent;      /* the whole response has been written; for on_free() */

        /* For the handler. on_free() runs on the event loop when the request is destroyed. */
        void *userdata;
        void (*on_free)(struct http_request *q);

        /* The rest belongs to the server. */
        struct connection *peer;
        struct backend *backend;
        struct shared_client *client;
        struct backlog *backlog; /* that counts this send, with backlog_bytes */
        size_t backlog_bytes;
        struct list in_login;
        int (*after_login)(struct http_request *q);
        bool has_relogged; /* the login was repeated with the caller's address */
        bool has_session;  /* the credential is from the dashboard's cookie */
        bool is_read_only; /* that cookie is of a session in backend/read-only.h */
        usec_t retry_usec; /* for Retry-After; 0: one second */
        const struct route *route;
        char *param_text, *own_path;
        char *masked_path;   /* NULL, or the path with a '?' for each slash that was escaped */
        bool has_query_name; /* a parameter of the path is in the query parameter "_name" */
        bool has_url_token, is_problem_event;
        bool has_bad_signature; /* incomplete with status 400, wrong with 401 */
        bool lacks_quorum;      /* according to the client of a job that has failed */
        const char *params[HTTP_PARAMS_MAX];
        const char *allowed_origin;
        json_t *json;
        size_t body_capacity, n_charged, response_size;
        uint64_t content_length;
        uint64_t absent_headers; /* a set of header_bit() */
        struct MHD_Response *response;
        unsigned status; /* 0 until the reply */
        bool has_headers, is_dispatched, is_suspended, is_in_pool, has_bad_path, is_waiting;
        struct job job;
        usec_t throttled_usec; /* from the job, for the backend */
        http_work_t work;
        struct list in_watched;
        bool is_receive; /* it has called http_receive_client() */
        http_wakeup_t on_wakeup;
        sd_event_source *hangup, *timer;
};

/* ---- Reading the request (request.c) ---- */

/* These return NULL if the request has no such item. */
const char *http_param(const struct http_request *q, const char *name);
const char *http_query(const struct http_request *q, const char *name);

/* Returns a header's bit in absent_headers. That filter saves most look-ups, because the gateway
 * checks each request for about twenty headers, and most are absent. For a literal name, the result
 * is a compile-time constant. */
static inline uint64_t header_bit(const char *name, size_t n) {
        return UINT64_C(1) << (n * 7 + ((unsigned char) name[0] | 0x20u)) % 64;
}

static inline const char *http_header(const struct http_request *q, const char *name) {
        return q->absent_headers & header_bit(name, strlen(name))
                       ? nullptr
                       : MHD_lookup_connection_value(q->connection, MHD_HEADER_KIND, name);
}
/* For the server, once the headers have arrived. */
void http_index_headers(struct http_request *q);

/* Rejects query parameters that are not in @names, a list separated by spaces. A name that ends
 * with "*" is a prefix. "_", which defeats caches, and the token of a route that takes one are always allowed. */
int http_query_allow(struct http_request *q, const char *names);
/* For a URL to which its user adds parameters of its own. It rejects only what looks like a mistake: a name that is
 * one letter away from one of @names, or a token. */
int http_query_tolerate(struct http_request *q, const char *names);
/* Fails the request unless the parameter "all" is absent, true or false. */
int http_check_all(struct http_request *q);
/* Whether a list shows this topic. The parameter all=false leaves out those of results and steps. */
bool http_lists_topic(const struct http_request *q, const char *name);
/* These return 1 if the parameter is present, and 0 without changing *@value if it is absent. */
int http_query_uint(
        struct http_request *q, const char *name, uint64_t min, uint64_t max, uint64_t *value);
int http_query_duration(struct http_request *q, const char *name, usec_t max, usec_t *value);
/* Milliseconds since 1970, or a time as the tools accept it. */
int http_query_time(struct http_request *q, const char *name, int64_t *ms);
/* Reads "wait", a duration, or "wait_ms". */
int http_query_wait(struct http_request *q, usec_t max, usec_t *value);

/* Parses the body as a JSON object into q->json, whatever its Content-Type. An empty body is {}.
 * Rejects fields that are not in @fields, a list separated by spaces; NULL allows any. It then removes the
 * fields that are null, except for PATCH, where null removes a setting, and for a route with keeps_nulls. */
int http_json(struct http_request *q, const char *fields);
/* Like http_json(), for a body with jobs or results. It is limited by --max-body and --max-memory instead. */
int http_json_large(struct http_request *q, const char *fields);
/* Returns a field of q->json, or NULL if it is absent or null. */
json_t *http_json_field(const struct http_request *q, const char *name);
/* Fields of q->json. They return 1 if the field is present, and 0 without changing *@value if it is
 * absent or null. */
int http_json_uint(
        struct http_request *q, const char *name, uint64_t min, uint64_t max, uint64_t *value);
int http_json_string(struct http_request *q, const char *name, const char **value);
/* Like http_json_string(), but rejects an empty string and a NUL, which would cut the string short. */
int http_json_text(struct http_request *q, const char *name, const char **value);
int http_json_bool(struct http_request *q, const char *name, bool *value);
/* Whether @v is a whole number that is not negative, also one that is written as 5.0 or 5e3. */
bool json_get_uint(const json_t *v, uint64_t *ret);

/* ---- Replying (reply.c) ---- */

/* Takes @json; NULL means out of memory. Like the next three, it returns 0. */
int http_reply_json(struct http_request *q, unsigned status, json_t *json);
/* Takes the contents of @w, which comes from writer_init_memory(). */
int http_reply_writer(struct http_request *q,
                      unsigned status,
                      const char *content_type,
                      struct writer *w);
int http_reply_empty(struct http_request *q, unsigned status);
/* For a job in the pool: replies with 204, unless @r is an error, which it returns. */
static inline int http_reply_done(struct http_request *q, int r) {
        return r < 0 ? r : http_reply_empty(q, 204);
}
/* A JSON string for a name that a client chose, which need not be UTF-8. */
static inline json_t *json_lossy_string(const char *value) {
        return json_string(value) ?: json_string("(not UTF-8)");
}
/* Takes @response; NULL means out of memory. For extra headers, static files and upgrades. */
int http_reply_response(struct http_request *q, unsigned status, struct MHD_Response *response);

/* Responses for http_reply_response(), to which headers can be added. They take @w and @json. */
struct MHD_Response *
response_from_writer(struct http_request *q, const char *content_type, struct writer *w);
struct MHD_Response *
response_from_json(struct http_request *q, const char *content_type, json_t *json);
/* Appends @json to @w, and takes it. */
void writer_put_tree(struct writer *w, json_t *json);

/* Replies with application/problem+json. 408, 429, 503, 504 and 507 are retriable. Returns -EINVAL. */
int http_fail(struct http_request *q, unsigned status, const char *format, ...) _printf_(3, 4);
/* The same for a libdrmq error and its message, such as drmq_client_error(). Returns @error. */
int http_fail_errno(struct http_request *q, int error, const char *text);
/* The parts of these two, for a problem with additional fields. http_reply_problem() takes @problem. */
unsigned http_status_of_errno(int error);
/* Whether the brokers rejected the caller, as opposed to failing. */
static inline bool http_is_denial(int error) {
        return error == -EACCES || error == -EPERM || error == -EUSERS || error == -EKEYREJECTED;
}
json_t *http_problem(unsigned status, const char *detail);
/* Its status is 401 instead of 403 if the brokers have said that a login may help. */
json_t *http_problem_of_errno(const struct http_request *q, int error, const char *text);
int http_reply_problem(struct http_request *q, json_t *problem);
/* Adds the headers of Server-Sent Events, other than Content-Type. @response may be NULL. */
void response_mark_events(struct MHD_Response *response);

/* ---- Waiting (backend.c, server.c) ---- */

/* The non-blocking client for this request, on the event loop. It is shared with other requests: never
 * call anything on it that waits (see "On the caller's loop" in drmq.h). */
drmq_client *http_client(struct http_request *q);
/* The same, for a request that uses it for drmq_receive(). */
drmq_client *http_receive_client(struct http_request *q);
/* Replies with 429 if the brokers would now delay the caller because of @quota. */
int http_check_quota(struct http_request *q, enum drmq_quota quota);
/* Continues in a pool thread. Returns 0, or a negative errno if the queue is full. */
int http_work(struct http_request *q, http_work_t work);

/* Returns @wait_usec if the request may wait for messages. Such requests leave a quarter of the connections to sends,
 * acknowledgements and probes. Otherwise it returns 0 and sets q->lacks_room: the handler may still return messages
 * that are ready, but replaces an empty response with http_fail_wait(), so that the client backs off. */
usec_t http_limit_wait(struct http_request *q, usec_t wait_usec);
/* Replies with 503, and closes the connection. */
int http_fail_wait(struct http_request *q);
/* Both, for a request that waits for the end of a job. It has more room, so that idle workers cannot lock it out. */
int http_admit_result_wait(struct http_request *q, usec_t wait_usec);

/* For long polls. Calls @on_wakeup once, unless the reply comes first: after @timeout_usec, if the
 * client disconnects, or if the gateway stops. The callback must cause a reply. */
int http_watch(struct http_request *q, usec_t timeout_usec, http_wakeup_t on_wakeup);
/* Cancels that, before the request continues in the pool. */
void http_unwatch(struct http_request *q);
