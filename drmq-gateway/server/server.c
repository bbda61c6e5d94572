/* SPDX-License-Identifier: Apache-2.0 */

/*
 * libmicrohttpd runs in external epoll mode. The server accepts connections itself, so that it can
 * reject one with a response. Each connection that is not suspended has a deadline, because
 * libmicrohttpd's own timeout restarts with every byte.
 */

#include "drmq-gateway/server/server.h"

#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/text/parse.h"
#include "batch/compress.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/caller.h"
#include "drmq-gateway/server/encoding.h"
#include "drmq-gateway/server/guard.h"
#include "drmq-gateway/server/https.h"
#include "drmq-gateway/server/reject.h"
#include "drmq-gateway/server/routes.h"

#define IDLE_USEC (75 * USEC_PER_SEC)
#define SWEEP_USEC (250 * USEC_PER_MSEC)
/* How long a stopping gateway waits for requests that have begun to arrive. */
#define ARRIVAL_USEC USEC_PER_SEC
#define ACCEPTS_PER_EVENT 64u
/* To resume a connection, an instance of libmicrohttpd visits all that it has suspended. So that waiting requests do not
 * slow the others down, the connections are divided among several instances. */
#define CONNECTIONS_PER_DAEMON 128u
/* libmicrohttpd needs several runs to send a response. Up to this many are made for one event,
 * because a run costs less than an iteration of the event loop. */
static constexpr unsigned RUNS_PER_EVENT = 3;
/* Handshakes run on the event loop, and those that have begun should finish first. */
#define HANDSHAKES_PER_EVENT 8u
/* A client is unlikely to be sending a request on a connection that has been idle for this long. */
#define EVICTABLE_USEC USEC_PER_SEC
#define LOG_INTERVAL_USEC (10 * USEC_PER_SEC)
/* A large body extends the deadline by the time that it takes at this rate. */
#define SLOWEST_BYTES_PER_SEC (64u << 10)
/* A request may always buffer this much, so that large requests cannot lock out small ones. */
#define FREE_BYTES (16u << 10)
#define LARGE_BATCH_BYTES (4u << 20)
/* Holds a request's headers, and a second copy of its cookies. libmicrohttpd zeroes it after each request, so
 * its size costs time, and memory for every connection. */
#define CONNECTION_BYTES (32u << 10)

struct connection {
        struct list link;
        struct daemon *daemon;
        int fd;
        bool is_unix;
        gnutls_session_t session; /* NULL: plain HTTP */
        struct https_certificate *certificate;
        /* During the TLS handshake: */
        struct MHD_Connection *mhd;
        struct list in_handshakes; /* until libmicrohttpd has run, or in server.hellos */
        bool has_begun;            /* its first bytes have had their turn */
        sd_event_source *parked;   /* while it is suspended */
        usec_t deadline_usec;
        struct http_request *request;
        char user[CREDENTIAL_USER_MAX + 1]; /* of the last request with a login */
        struct list in_idle;                /* between two requests */
        struct caller_memo memo;
        bool must_close;                    /* after the response */
        bool is_evicted;
        bool has_had_request;
        /* For the current request: */
        char uploader[CREDENTIAL_USER_MAX + 1];
        bool is_in_margin;
};

/* One instance of libmicrohttpd serves either plain HTTP or HTTPS. */
struct daemon {
        struct list link;
        struct list in_due; /* it must run soon */
        struct server *server;
        struct list handshakes;
        bool is_https;
        unsigned n_connections;
        struct MHD_Daemon *mhd;
        sd_event_source *io;
};

struct server {
        struct gateway *gateway;
        struct list daemons, due;
        sd_event_source *sweep, *next_hellos;
        sd_event_source *listeners[GATEWAY_LIST_MAX];
        size_t n_listeners;
        struct list connections;
        struct list
                hellos; /* parked connections whose first bytes arrived after they were accepted */
        struct list idle;    /* the oldest first */
        uint64_t n_evicted;  /* connections that libmicrohttpd has yet to close */
        usec_t crowded_usec; /* since when new HTTPS connections have been waiting; 0: none is */
        usec_t next_log_usec;
        bool is_accepting_unix;
        usec_t arrival_deadline_usec, stop_deadline_usec;
};

/* ---- Running libmicrohttpd ---- */

static void daemon_kick(struct daemon *d) {
        if (list_is_empty(&d->in_due))
                list_append(&d->server->due, &d->in_due);
}

void server_kick(struct server *s) {
        LIST_FOREACH(&s->daemons, d, struct daemon, link)
                daemon_kick(d);
}

static void unpark(struct connection *c) {
        if (!c->parked)
                return;
        c->parked = sd_event_source_disable_unref(c->parked);
        c->has_begun = true;
        list_remove(&c->in_handshakes);
        list_append(&c->daemon->handshakes, &c->in_handshakes);
        MHD_resume_connection(c->mhd);
        daemon_kick(c->daemon);
}

/* Begins a few handshakes, the newest first. A timer, unlike a deferred call, lets the ready sockets go first. */
static int on_next_hellos(sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        struct server *s = userdata;

        for (unsigned i = 0; i < HANDSHAKES_PER_EVENT && !list_is_empty(&s->hellos); i++)
                unpark(list_entry(s->hellos.prev, struct connection, in_handshakes));
        if (list_is_empty(&s->hellos))
                return 0;
        (void) sd_event_source_set_time_relative(source, 0);
        return sd_event_source_set_enabled(source, SD_EVENT_ONESHOT);
}

static int on_handshake_io(sd_event_source *source,
                           _unused_ int fd,
                           _unused_ uint32_t events,
                           void *userdata) {
        struct connection *c = userdata;

        if (c->has_begun) {
                unpark(c);
                return 0;
        }
        list_append(&c->daemon->server->hellos, &c->in_handshakes);
        (void) sd_event_source_set_enabled(c->daemon->server->next_hellos, SD_EVENT_ONESHOT);
        return sd_event_source_set_enabled(source, SD_EVENT_OFF);
}

/* With epoll, libmicrohttpd 0.9.75 retries an incomplete TLS handshake without waiting for the socket,
 * which would occupy the event loop. So such a connection is suspended until its socket is ready. */
static void park_handshakes(struct daemon *d) {
        const struct server *s = d->server;

        for (struct connection *c;
             (c = list_pop(&d->handshakes, struct connection, in_handshakes));) {
                char *description =
                        gnutls_session_get_desc(c->session); /* NULL until it is complete */
                const uint32_t events =
                        gnutls_record_get_direction(c->session) ? EPOLLOUT : EPOLLIN;

                if (description)
                        gnutls_free(description);
                else if (sd_event_add_io(s->gateway->event,
                                         &c->parked,
                                         c->fd,
                                         events,
                                         on_handshake_io,
                                         c) >= 0)
                        MHD_suspend_connection(c->mhd);
                else
                        (void) shutdown(c->fd, SHUT_RDWR);
        }
}

static void daemon_run(struct daemon *d) {
        MHD_UNSIGNED_LONG_LONG wait_ms;

        (void) MHD_run(d->mhd);
        if (d->is_https)
                park_handshakes(d);
        if (MHD_get_timeout(d->mhd, &wait_ms) == MHD_YES && wait_ms == 0)
                daemon_kick(d);
}

/* Clients expect that an idle connection can close, but not a new one or one that is in use. */
static bool awaits_request(const struct server *s) {
        if (now_monotonic_usec() < s->arrival_deadline_usec)
                LIST_FOREACH(&s->connections, c, struct connection, link)
                        if (c->request || !c->has_had_request)
                                return true;
        return false;
}

static void run_due(struct server *s) {
        const struct daemon *last = list_last(&s->due, struct daemon, in_due);

        /* The loop ends at @last, so a daemon that becomes due again waits for the next call. */
        for (struct daemon *d = NULL; d != last && (d = list_pop(&s->due, struct daemon, in_due));)
                daemon_run(d);
}

static int on_io(sd_event_source *, int, uint32_t, void *userdata) {
        daemon_kick(userdata);
        return 0;
}

int server_serve(struct server *s) {
        const struct gateway *g = s->gateway;
        int r, code;

        while (sd_event_get_exit_code(g->event, &code) < 0) {
                r = sd_event_run(g->event, list_is_empty(&s->due) ? UINT64_MAX : 0);
                if (r < 0)
                        return r;
                for (unsigned i = 0; i < RUNS_PER_EVENT && !list_is_empty(&s->due); i++)
                        run_due(s);
                if (g->is_stopping && g->n_requests == 0 && g->n_returns == 0 && !awaits_request(s))
                        return 0;
        }
        return code;
}

/* ---- Deadlines and memory ---- */

static usec_t transfer_usec(size_t n_bytes) {
        return n_bytes * USEC_PER_SEC / SLOWEST_BYTES_PER_SEC;
}

static void set_deadline(struct http_request *q, size_t n_bytes) {
        q->peer->deadline_usec = usec_add(now_monotonic_usec() + transfer_usec(n_bytes),
                                          q->gateway->config.client_timeout_usec);
}

static void expire(struct server *s, struct connection *c) {
        c->deadline_usec = USEC_INFINITY;
        if (c->request && !c->request->is_dispatched)
                reject_connection(
                        s->gateway,
                        c->fd,
                        c->session,
                        408,
                        "The request did not arrive within the gateway's --client-timeout.");
        (void) shutdown(c->fd, SHUT_RDWR);
}

static int on_sweep(sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        struct server *s = userdata;
        usec_t now = now_monotonic_usec();

        LIST_FOREACH(&s->connections, c, struct connection, link)
                if (now >= c->deadline_usec)
                        expire(s, c);
        for (size_t i = 0; i < s->n_listeners; i++)
                (void) sd_event_source_set_enabled(s->listeners[i], SD_EVENT_ON);
        server_kick(s); /* for libmicrohttpd's own timeouts */
        if (now >= s->stop_deadline_usec)
                return sd_event_exit(s->gateway->event, 0);
        return sd_event_source_set_time(source, now + SWEEP_USEC);
}

static void charge(struct http_request *q, size_t n) {
        q->n_charged += n;
        q->gateway->n_buffered += n;
}

static const char *charged_user(const struct http_request *q) {
        return backend_user(q->backend) ?: q->peer->uploader;
}

/* One user may fill --max-memory. Users that hold at most an eighth of it then share a further quarter. */
static bool margin_admit(struct http_request *q, size_t n) {
        const uint64_t max = q->gateway->config.max_memory;
        const char *user = charged_user(q);
        uint64_t n_own = n, n_margin = n;

        if (!user[0])
                return false;
        /* A parser charges for each message, which is too often to count every time. */
        if (q->peer->is_in_margin && q->n_charged % FREE_BYTES + n < FREE_BYTES)
                return true;
        LIST_FOREACH(&q->gateway->server->connections, c, struct connection, link) {
                if (!c->request)
                        continue;
                if (streq(charged_user(c->request), user))
                        n_own += c->request->n_charged;
                if (c->is_in_margin || c == q->peer)
                        n_margin += c->request->n_charged;
        }
        if (n_own > max / 8 || n_margin > max / 4)
                return false;
        q->peer->is_in_margin = true;
        return true;
}

bool server_charge(struct http_request *q, size_t n) {
        const bool is_large = q->n_charged + n > FREE_BYTES;

        if (is_large && !q->backend && !q->peer->uploader[0])
                caller_guess(q, q->peer->uploader, sizeof(q->peer->uploader));
        if (is_large && q->gateway->n_buffered + n > q->gateway->config.max_memory &&
            !margin_admit(q, n))
                return false;
        charge(q, n);
        return true;
}

void server_uncharge(struct http_request *q, size_t n) {
        assert(n <= q->n_charged);
        q->n_charged -= n;
        q->gateway->n_buffered -= n;
}

/* libdrmq holds a decompressed batch until its last message is taken, which depends on the HTTP client.
 * Large batches leave a quarter of the limit to others. */
static bool on_decompress(int64_t n_bytes, void *userdata) {
        struct gateway *g = userdata;
        const uint64_t max = g->config.max_memory;
        const uint64_t n_buffered =
                atomic_fetch_add(&g->n_buffered, (uint64_t) n_bytes) + (uint64_t) n_bytes;

        if (n_bytes <= FREE_BYTES ||
            n_buffered <= (n_bytes > LARGE_BATCH_BYTES ? max / 4 * 3 : max))
                return true;
        g->n_buffered -= (uint64_t) n_bytes;
        return false;
}

/* ---- Room for new requests ---- */

void server_turn_away(struct gateway *g, const char *why) {
        const usec_t now = now_monotonic_usec();

        g->n_turned_away++;
        if (now < g->server->next_log_usec)
                return;
        g->server->next_log_usec = now + LOG_INTERVAL_USEC;
        log_event(LOG_WARNING,
                  DRMQ_MESSAGE_CONNECTION_REFUSED,
                  /* fields= */ NULL,
                  "Rejecting clients because %s: %" PRIu64 " connections are open and %" PRIu64
                  " requests wait; --max-connections is %" PRIu64,
                  why,
                  g->n_connections,
                  g->n_waiting,
                  g->config.max_connections);
}

/* Closes the connection that has been idle for longest, of @user unless that is NULL. Returns whether there was one. */
static bool evict_idle(struct server *s, const char *user) {
        const usec_t deadline_usec = now_monotonic_usec() + IDLE_USEC - EVICTABLE_USEC;

        LIST_FOREACH(&s->idle, c, struct connection, in_idle) {
                if (c->deadline_usec > deadline_usec || (user && !streq(c->user, user)))
                        continue;
                list_remove(&c->in_idle);
                c->user[0] = '\0';
                c->is_evicted = true;
                s->n_evicted++;
                expire(s, c);
                return true;
        }
        return false;
}

/* One user leaves an eighth of the @n_max places to others. */
static bool admit_wait(struct http_request *q, uint64_t n_max) {
        struct gateway *g = q->gateway;
        const char *user = backend_user(q->backend);
        const uint64_t share = n_max - n_max / 8;
        uint64_t n_own = 0;

        if (q->is_waiting)
                return true;
        if (user && g->n_waiting >= share && g->n_waiting < n_max)
                LIST_FOREACH(&g->server->connections, c, struct connection, link)
                        n_own += c->request && c->request->is_waiting && streq(c->user, user);
        q->is_waiting = g->n_waiting < n_max && n_own < share;
        q->lacks_room = !q->is_waiting;
        g->n_waiting += q->is_waiting;
        return q->is_waiting;
}

usec_t http_limit_wait(struct http_request *q, usec_t wait_usec) {
        const uint64_t n = q->gateway->config.max_connections;

        return wait_usec > 0 && admit_wait(q, n - n / 4) ? wait_usec : 0;
}

int http_fail_wait(struct http_request *q) {
        server_turn_away(q->gateway, "too many requests are waiting");
        q->peer->must_close = true;
        return http_fail(
                q, 503, "Too many requests are waiting at this gateway (--max-connections).");
}

int http_admit_result_wait(struct http_request *q, usec_t wait_usec) {
        const uint64_t n = q->gateway->config.max_connections;

        return wait_usec == 0 || admit_wait(q, n - n / 8) ? 0 : http_fail_wait(q);
}

/* ---- Waiting ---- */

void server_suspend(struct http_request *q) {
        q->is_suspended = true;
        q->peer->deadline_usec = USEC_INFINITY;
        MHD_suspend_connection(q->connection);
}

void server_resume(struct http_request *q) {
        if (!q->is_suspended)
                return;
        q->is_suspended = false;
        set_deadline(q, q->n_charged);
        MHD_resume_connection(q->connection);
        daemon_kick(q->peer->daemon);
}

void server_extend(struct http_request *q, usec_t usec) {
        q->peer->deadline_usec = usec_add(now_monotonic_usec(), usec);
}

void http_unwatch(struct http_request *q) {
        q->hangup = sd_event_source_disable_unref(q->hangup);
        q->timer = sd_event_source_disable_unref(q->timer);
        list_remove(&q->in_watched);
}

static int wake(struct http_request *q, enum http_wakeup why) {
        http_unwatch(q);
        q->on_wakeup(q, why);
        return 0;
}

static int on_hangup(_unused_ sd_event_source *source,
                     _unused_ int fd,
                     _unused_ uint32_t events,
                     void *userdata) {
        return wake(userdata, HTTP_CLIENT_GONE);
}

static int on_timer(_unused_ sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        return wake(userdata, HTTP_TIMED_OUT);
}

int http_watch(struct http_request *q, usec_t timeout_usec, http_wakeup_t on_wakeup) {
        struct gateway *g = q->gateway;
        int r;

        http_unwatch(q);
        q->on_wakeup = on_wakeup;
        list_append(&g->watched, &q->in_watched);
        if (g->is_stopping)
                timeout_usec = 0;
        r = sd_event_add_io(g->event, &q->hangup, q->peer->fd, EPOLLRDHUP, on_hangup, q);
        /* If a message arrives at the same time, it must not be written to the closed connection. */
        if (r >= 0)
                r = sd_event_source_set_priority(q->hangup, SD_EVENT_PRIORITY_IMPORTANT);
        if (r >= 0)
                r = sd_event_add_time(g->event,
                                      &q->timer,
                                      CLOCK_MONOTONIC,
                                      usec_add(now_monotonic_usec(), timeout_usec),
                                      USEC_PER_MSEC,
                                      on_timer,
                                      q);
        if (r >= 0)
                return 0;

        http_unwatch(q);
        if (q->status == 0)
                (void) http_fail_errno(q, -ENOMEM, NULL);
        return r;
}

void server_on_reply(struct http_request *q) {
        http_unwatch(q);
        q->body = mem_free(q->body);
        server_uncharge(q, q->body_capacity);
        q->body_size = q->body_capacity = 0;

        /* Only the result of a GET can be discarded: other requests have had their effect. */
        if (q->status != 200 || q->is_problem_event || !streq(q->method, "GET"))
                charge(q, q->response_size);
        else if (!server_charge(q, q->response_size)) {
                MHD_destroy_response(TAKE_PTR(q->response));
                q->status = 0;
                (void) http_fail(q, 503, HTTP_BUFFERS_FULL);
        }
        server_resume(q);
}

/* ---- Requests ---- */

struct caller_memo *server_caller_memo(const struct http_request *q) {
        return &q->peer->memo;
}

bool server_is_unix(const struct http_request *q) {
        return q->peer->is_unix;
}

bool server_is_https(const struct http_request *q) {
        return q->peer->session != NULL;
}

/* libmicrohttpd decodes the whole path, in which an escaped NUL or slash would then have another meaning.
 * Return: 0; -ENOMEM. */
static int note_escapes(struct http_request *q, const char *uri) {
        const size_t n = strcspn(uri, "?");

        for (const char *p = uri; (p = memchr(p, '%', n - (size_t) (p - uri))); p++) {
                q->has_bad_path |= strncmp(p, "%00", 3) == 0;
                if (strncasecmp(p, "%2f", 3) != 0)
                        continue;
                q->masked_path = q->masked_path ?: mem_asprintf("%.*s", (int) n, uri);
                if (!q->masked_path)
                        return -ENOMEM;
                q->masked_path[p - uri + 1] = '3';
        }
        if (q->masked_path)
                (void) MHD_http_unescape(q->masked_path);
        return 0;
}

static void *on_request_line(void *userdata, const char *uri, struct MHD_Connection *connection) {
        struct server *s = userdata;
        struct connection *c =
                MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)
                        ->socket_context;
        struct http_request *q = c ? new0(struct http_request, 1) : NULL;

        if (!q || (uri && note_escapes(q, uri) < 0)) {
                mem_free(q);
                return NULL;
        }
        q->gateway = s->gateway;
        q->connection = connection;
        q->peer = c;
        q->partition = DRMQ_PARTITION_ANY;
        q->has_bad_path |= !uri;
        list_init(&q->in_watched);
        c->uploader[0] = '\0';
        c->is_in_margin = false;
        c->request = q;
        list_remove(&c->in_idle);
        set_deadline(q, 0);
        return q;
}

static void request_free(struct http_request *q) {
        http_unwatch(q);
        if (q->on_free)
                q->on_free(q);
        backend_release(q);
        if (q->response)
                MHD_destroy_response(q->response);
        server_uncharge(q, q->n_charged);
        q->gateway->n_requests -= q->is_dispatched;
        q->gateway->n_waiting -= q->is_waiting;
        if (!q->peer->is_evicted)
                list_append(&q->gateway->server->idle, &q->peer->in_idle);
        q->peer->request = NULL;
        q->peer->has_had_request = true;
        q->peer->deadline_usec = now_monotonic_usec() + IDLE_USEC;
        json_decref(q->json);
        mem_free(q->body);
        mem_free(q->param_text);
        mem_free(q->own_path);
        mem_free(q->masked_path);
        mem_free(q);
}

/* Only libmicrohttpd sees whether a large response makes progress. 0 turns its timeout off. */
static void limit_stall(struct http_request *q, usec_t usec) {
        if (q->response_size > SLOWEST_BYTES_PER_SEC)
                (void) MHD_set_connection_option(
                        q->connection,
                        MHD_CONNECTION_OPTION_TIMEOUT,
                        (unsigned) ((usec + USEC_PER_SEC - 1) / USEC_PER_SEC));
}

static void on_completed(_unused_ void *userdata,
                         _unused_ struct MHD_Connection *connection,
                         void **context,
                         enum MHD_RequestTerminationCode code) {
        struct http_request *q = TAKE_PTR(*context);

        if (!q)
                return;
        q->is_sent = code == MHD_REQUEST_TERMINATED_COMPLETED_OK;
        if (q->is_sent)
                limit_stall(q, 0);
        request_free(q);
}

/* Rejects a request whose body has not been read, and closes its connection. */
static enum MHD_Result reject(struct http_request *q, unsigned status, const char *detail) {
        reject_connection(q->gateway, q->peer->fd, q->peer->session, status, detail);
        return MHD_NO;
}

static enum MHD_Result reject_size(struct http_request *q) {
        _cleanup_(mem_freep) char *detail =
                mem_asprintf("The body is larger than the limit of %" PRIu64 " bytes (--max-body).",
                             q->gateway->config.max_body);

        return reject(q, 413, detail ?: "The body is too large.");
}

static enum MHD_Result take_headers(struct http_request *q, const char *method, const char *path) {
        const char *length = http_header(q, "Content-Length");

        q->has_headers = true;
        http_index_headers(q);
        q->method = method;
        q->path = path;
        if (length &&
            (parse_uint64(length, &q->content_length) < 0 || http_header(q, "Transfer-Encoding")))
                return reject(q,
                              400,
                              "Content-Length is invalid, or is combined with Transfer-Encoding.");
        return q->content_length > q->gateway->config.max_body ? reject_size(q) : MHD_YES;
}

static enum MHD_Result take_body(struct http_request *q, const char *data, size_t n) {
        size_t size = q->body_size + n, limit = q->content_length ?: q->gateway->config.max_body;

        if (size > limit)
                return reject_size(q);
        if (size > q->body_capacity) {
                size_t capacity = MIN(MAX(size, 2 * q->body_capacity), limit);
                char *body = server_charge(q, capacity - q->body_capacity)
                                     ? mem_realloc(q->body, capacity)
                                     : NULL;

                if (!body)
                        return reject(q, 503, HTTP_BUFFERS_FULL);
                q->body = body;
                q->body_capacity = capacity;
        }
        memcpy(q->body + q->body_size, data, n);
        q->body_size = size;
        /* Sending quickly earns no time for a later stall. */
        q->peer->deadline_usec = MIN(usec_add(q->peer->deadline_usec, transfer_usec(n)),
                                     now_monotonic_usec() + q->gateway->config.client_timeout_usec);
        return MHD_YES;
}

static enum MHD_Result send_response(struct http_request *q) {
        if (!q->response)
                return reject(q, 503, "The gateway is out of memory.");

        guard_add_headers(q);
        if ((q->gateway->is_stopping || q->peer->must_close) &&
            q->status != MHD_HTTP_SWITCHING_PROTOCOLS)
                (void) MHD_add_response_header(q->response, "Connection", "close");
        q->gateway->responses[q->status]++;
        if (q->status == MHD_HTTP_SWITCHING_PROTOCOLS)
                q->peer->deadline_usec = USEC_INFINITY;
        else
                set_deadline(q, q->response_size);
        limit_stall(q, READ_PATIENCE * q->gateway->config.client_timeout_usec);
        return MHD_queue_response(q->connection, q->status, q->response);
}

static int dispatch(struct http_request *q) {
        q->begin_usec = now_monotonic_usec();
        /* First, because a page of another site can read a response only with its CORS headers. */
        if (guard_check(q) < 0)
                return -EPERM;
        return encoding_decode_body(q) < 0 ? -EINVAL : routes_dispatch(q);
}

static enum MHD_Result on_request(_unused_ void *userdata,
                                  _unused_ struct MHD_Connection *connection,
                                  const char *path,
                                  const char *method,
                                  _unused_ const char *version,
                                  const char *data,
                                  size_t *size,
                                  void **context) {
        struct http_request *q = *context;
        size_t n = *size;

        if (!q)
                return MHD_NO;
        if (!q->has_headers)
                return take_headers(q, method, path);
        if (n > 0) {
                *size = 0;
                return take_body(q, data, n);
        }

        if (!q->is_dispatched) {
                q->is_dispatched = true;
                q->gateway->n_requests++;
                routes_claim(q);
                (void) dispatch(q);
        }
        if (!q->is_in_pool && q->status != 0)
                return send_response(q);
        server_suspend(q);
        return MHD_YES;
}

/* ---- Connections ---- */

bool server_admit_user(struct http_request *q) {
        struct gateway *g = q->gateway;
        const uint64_t share = g->config.max_connections - g->config.max_connections / 8;
        const char *user = backend_user(q->backend);
        uint64_t n = 0;

        if (!user || streq(q->peer->user, user))
                return true;
        if (g->n_connections > share)
                LIST_FOREACH(&g->server->connections, c, struct connection, link)
                        n += streq(c->user, user);
        if (n >= share && !evict_idle(g->server, user)) {
                server_turn_away(g, "one user has too many connections");
                q->peer->must_close = true;
                return false;
        }
        memcpy(q->peer->user, user, strlen(user) + 1);
        return true;
}

static void on_connection(void *userdata,
                          struct MHD_Connection *connection,
                          void **context,
                          enum MHD_ConnectionNotificationCode code) {
        struct daemon *d = userdata;
        struct server *s = d->server;
        struct connection *c = *context;

        if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
                if (!c)
                        return;
                /* libmicrohttpd does not report the end of a request whose headers were invalid. */
                if (c->request)
                        request_free(c->request);
                if (c->session) {
                        https_detach(c->certificate);
                        list_remove(&c->in_handshakes);
                }
                s->gateway->n_connections--;
                d->n_connections--;
                s->n_evicted -= c->is_evicted;
                list_remove(&c->in_idle);
                list_remove(&c->link);
                mem_free(c);
                return;
        }

        *context = c = new0(struct connection, 1);
        if (!c)
                return;
        c->fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
        list_init(&c->in_idle);
        c->is_unix = s->is_accepting_unix;
        c->daemon = d;
        if (d->is_https) {
                int n_unread = 0;

                c->has_begun = ioctl(c->fd, FIONREAD, &n_unread) < 0 || n_unread > 0;
                c->session = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION)
                                     ->tls_session;
                c->certificate = https_attach(s->gateway->https, c->session);
                c->mhd = connection;
                list_append(&d->handshakes, &c->in_handshakes);
        }
        c->deadline_usec = usec_add(now_monotonic_usec(), s->gateway->config.client_timeout_usec);
        list_append(&s->connections, &c->link);
        s->gateway->n_connections++;
        d->n_connections++;
}

/* The kernel's queue is served in order, so in a long storm every client would be about to give up at its turn.
 * Rejecting the oldest without a handshake lets the others finish theirs. */
static bool has_waited_too_long(const struct server *s, int fd) {
        const usec_t usec = s->gateway->config.client_timeout_usec / 2;
        struct tcp_info info;

        return s->crowded_usec > 0 && now_monotonic_usec() - s->crowded_usec > usec &&
               getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof(info) }) >= 0 &&
               (info.tcpi_state != TCP_ESTABLISHED ||
                info.tcpi_last_data_recv * USEC_PER_MSEC > usec);
}

static struct daemon *daemon_new(struct server *s, bool is_https);

/* If none has room and no other can start, the last one takes more. */
static struct daemon *daemon_choose(struct server *s, bool is_https) {
        struct daemon *last = NULL;

        LIST_FOREACH(&s->daemons, d, struct daemon, link) {
                if (d->is_https != is_https)
                        continue;
                if (d->n_connections < CONNECTIONS_PER_DAEMON)
                        return d;
                last = d;
        }
        last = daemon_new(s, is_https) ?: last;
        assert(last);
        return last;
}

static int
on_accept(sd_event_source *source, int listener, _unused_ uint32_t events, void *userdata) {
        struct server *s = userdata;
        struct gateway *g = s->gateway;
        unsigned n_handshakes = 0;

        for (unsigned i = 0;
             i < ACCEPTS_PER_EVENT && (n_handshakes < HANDSHAKES_PER_EVENT || g->is_stopping);
             i++) {
                struct sockaddr_storage address = { 0 };
                socklen_t n = sizeof(address);
                int fd = accept4(
                        listener, (struct sockaddr *) &address, &n, SOCK_CLOEXEC | SOCK_NONBLOCK);
                const bool is_https = g->https && address.ss_family != AF_UNIX;
                struct daemon *d;

                if (fd < 0) { /* After an error such as EMFILE, the next sweep tries again. */
                        s->crowded_usec = 0;
                        return errno == EAGAIN || errno == ECONNABORTED
                                       ? 0
                                       : sd_event_source_set_enabled(source, SD_EVENT_OFF);
                }
                if (is_https && has_waited_too_long(s, fd)) {
                        server_turn_away(g, "too many are connecting at once");
                        fd_close(fd);
                        continue;
                }
                if (g->n_connections - s->n_evicted >= g->config.max_connections &&
                    (s->n_evicted >= ACCEPTS_PER_EVENT || !evict_idle(s, /* user= */ NULL))) {
                        server_turn_away(g, "all connections are in use");
                        if (is_https) /* There, a response would cost a handshake. */
                                fd_close(fd);
                        else
                                reject_surplus(g, fd);
                        continue;
                }
                n_handshakes += is_https;
                s->is_accepting_unix = address.ss_family == AF_UNIX;
                d = daemon_choose(s, is_https);
                daemon_kick(d);
                (void) MHD_add_connection(d->mhd, fd, (struct sockaddr *) &address, n);
        }
        if (n_handshakes > 0 && s->crowded_usec == 0)
                s->crowded_usec = now_monotonic_usec();
        return 0;
}

int server_listen(struct server *s, int fd) {
        int r = -E2BIG;

        if (s->n_listeners < ELEMENTSOF(s->listeners))
                r = sd_event_add_io(s->gateway->event,
                                    &s->listeners[s->n_listeners],
                                    fd,
                                    EPOLLIN,
                                    on_accept,
                                    s);
        if (r < 0) {
                fd_close(fd);
                return r;
        }
        return sd_event_source_set_io_fd_own(s->listeners[s->n_listeners++], true);
}

static void close_listeners(struct server *s) {
        while (s->n_listeners > 0)
                sd_event_source_disable_unref(s->listeners[--s->n_listeners]);
}

void server_stop(struct server *s) {
        struct gateway *g = s->gateway;

        /* Closing a listener resets the connections that wait in its queue. */
        for (size_t i = 0; i < s->n_listeners; i++)
                (void) on_accept(s->listeners[i], sd_event_source_get_io_fd(s->listeners[i]), 0, s);
        close_listeners(s);
        s->arrival_deadline_usec = now_monotonic_usec() + ARRIVAL_USEC;
        s->stop_deadline_usec = usec_add(s->arrival_deadline_usec, g->config.timeout_usec);
        /* A callback may watch its request again. */
        for (uint64_t n = g->n_requests; n > 0 && !list_is_empty(&g->watched); n--)
                (void) wake(list_entry(g->watched.next, struct http_request, in_watched),
                            HTTP_STOPPING);
        server_kick(s);
}

/* libmicrohttpd does not start without a source of certificates. https_attach() overrides it. */
static int no_certificate(void) {
        return -1;
}

static int daemon_start(struct server *s, struct daemon *d) {
        const struct gateway *g = s->gateway;
        const bool is_https = d->is_https;
        struct MHD_OptionItem https_options[] = {
                { MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *) no_certificate },
                { MHD_OPTION_HTTPS_PRIORITIES, 0, (void *) HTTPS_PRIORITIES },
                { MHD_OPTION_END, 0, NULL },
        };

        /* clang-format off */
        d->mhd = MHD_start_daemon(
                MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME | MHD_ALLOW_UPGRADE |
                        (is_https ? MHD_USE_TLS : 0),
                0, NULL, NULL, on_request, s,
                MHD_OPTION_CONNECTION_LIMIT, 2 * (unsigned) g->config.max_connections + ACCEPTS_PER_EVENT,
                MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t) CONNECTION_BYTES,
                MHD_OPTION_URI_LOG_CALLBACK, on_request_line, s,
                MHD_OPTION_NOTIFY_COMPLETED, on_completed, s,
                MHD_OPTION_NOTIFY_CONNECTION, on_connection, d,
                MHD_OPTION_ARRAY, https_options + (is_https ? 0 : ELEMENTSOF(https_options) - 1),
                MHD_OPTION_END);
        /* clang-format on */
        if (!d->mhd)
                return -EIO;
        return sd_event_add_io(g->event,
                               &d->io,
                               MHD_get_daemon_info(d->mhd, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd,
                               EPOLLIN,
                               on_io,
                               d);
}

static struct daemon *daemon_free(struct daemon *d) {
        sd_event_source_disable_unref(d->io);
        if (d->mhd)
                MHD_stop_daemon(d->mhd);
        list_remove(&d->in_due);
        list_remove(&d->link);
        return mem_free(d);
}

static struct daemon *daemon_new(struct server *s, bool is_https) {
        struct daemon *d = new0(struct daemon, 1);

        if (!d)
                return NULL;
        d->server = s;
        d->is_https = is_https;
        list_init(&d->in_due);
        list_init(&d->handshakes);
        list_append(&s->daemons, &d->link);
        return daemon_start(s, d) < 0 ? daemon_free(d) : d;
}

int server_new(struct gateway *g, struct server **ret) {
        struct server *s = new0(struct server, 1);
        int r;

        if (!s)
                return -ENOMEM;
        codec_set_meter(on_decompress, g);
        s->gateway = g;
        s->stop_deadline_usec = USEC_INFINITY;
        list_init(&s->connections);
        list_init(&s->daemons);
        list_init(&s->due);
        list_init(&s->hellos);
        list_init(&s->idle);
        r = daemon_new(s, /* is_https= */ false) &&
                            (!g->https || daemon_new(s, /* is_https= */ true))
                    ? 0
                    : -EIO;
        if (r >= 0)
                r = sd_event_add_time(
                        g->event, &s->sweep, CLOCK_MONOTONIC, 0, SWEEP_USEC, on_sweep, s);
        if (r >= 0)
                r = sd_event_source_set_enabled(s->sweep, SD_EVENT_ON);
        if (r >= 0)
                r = sd_event_add_time(
                        g->event, &s->next_hellos, CLOCK_MONOTONIC, 0, 1, on_next_hellos, s);
        if (r < 0) {
                server_free(s);
                return r;
        }
        *ret = s;
        return 0;
}

struct server *server_free(struct server *s) {
        if (!s)
                return NULL;

        close_listeners(s);
        LIST_FOREACH(&s->connections, c, struct connection, link)
                if (c->request)
                        server_resume(c->request);
                else
                        unpark(c);
        LIST_FOREACH(&s->daemons, d, struct daemon, link)
                daemon_free(d);
        sd_event_source_disable_unref(s->sweep);
        sd_event_source_disable_unref(s->next_hellos);
        return mem_free(s);
}
