/* SPDX-License-Identifier: Apache-2.0 */

/*
 * GET /live: the WebSocket that carries the collector's messages to the viewers. guard.c has already checked
 * the Origin of the handshake. A viewer that stops reading is disconnected, so it cannot delay the others or
 * keep the collector running. Each credential has a feed of its own, which the brokers filter.
 */

#include <openssl/sha.h>
#include <sys/socket.h>
#include <wslay/wslay.h>

#include "base/alloc.h"
#include "base/text/base64.h"

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/live/live-collector.h"
#include "drmq-gateway/server/server.h"

#define VIEWERS_MAX 100u
/* A feed with viewers has a thread for each node. */
#define FEEDS_MAX 16u
#define QUEUE_BYTES_MAX ((size_t) 1 << 20)
#define QUEUE_MESSAGES_MAX 1024u
/* Viewers have nothing to send. Their messages are ignored. */
#define RECEIVED_BYTES_MAX 1024u
#define PING_USEC (2 * USEC_PER_SEC)
#define KEY_LENGTH 24u
#define KEY_SUFFIX "258EAFA5-E914-47DA-95CA-C5AB0DC85B11" /* RFC 6455 */

/* A feed without viewers keeps its history until its place is needed. */
struct feed {
        struct live_collector *collector; /* NULL: unused */
        uint8_t digest[CREDENTIAL_DIGEST_BYTES];
        struct credential credential; /* while it has viewers */
        char user[CREDENTIAL_USER_MAX + 1];
        struct list viewers;
        usec_t used_usec;
};

struct viewer {
        struct list link;
        struct feed *feed;
        int fd;
        struct MHD_UpgradeResponseHandle *handle;
        wslay_event_context_ptr socket;
        sd_event_source *io;
        const char *early; /* input that arrived with the handshake */
        size_t n_early;
        bool may_read, has_failed;
        usec_t ping_usec; /* when the last ping was queued */
        bool awaits_pong;
};

static struct {
        struct gateway *gateway;
        struct feed feeds[FEEDS_MAX];
        size_t n_viewers;
} live;

static void close_connection(struct MHD_UpgradeResponseHandle *handle) {
        (void) MHD_upgrade_action(handle, MHD_UPGRADE_ACTION_CLOSE);
        server_kick(live.gateway->server);
}

static void viewer_free(struct viewer *v) {
        struct feed *f = v->feed;

        sd_event_source_disable_unref(v->io);
        wslay_event_context_free(v->socket);
        close_connection(v->handle);
        list_remove(&v->link);
        mem_free(v);
        live.n_viewers--;
        if (!list_is_empty(&f->viewers))
                return;
        live_collector_run(f->collector, false);
        credential_forget(&f->credential);
        f->used_usec = now_monotonic_usec();
}

static ssize_t io_result(wslay_event_context_ptr socket, ssize_t n) {
        if (n > 0)
                return n;
        wslay_event_set_error(socket,
                              n < 0 && (errno == EAGAIN || errno == EINTR)
                                      ? WSLAY_ERR_WOULDBLOCK
                                      : WSLAY_ERR_CALLBACK_FAILURE);
        return -1;
}

/* Reads once per event, so that a flood of input cannot occupy the event loop. */
static ssize_t on_receive(wslay_event_context_ptr socket,
                          uint8_t *data,
                          size_t n,
                          _unused_ int flags,
                          void *userdata) {
        struct viewer *v = userdata;

        if (v->n_early > 0) {
                n = MIN(n, v->n_early);
                memcpy(data, v->early, n);
                v->early += n;
                v->n_early -= n;
                return (ssize_t) n;
        }
        if (!v->may_read) {
                wslay_event_set_error(socket, WSLAY_ERR_WOULDBLOCK);
                return -1;
        }
        v->may_read = false;
        return io_result(socket, recv(v->fd, data, n, MSG_DONTWAIT));
}

static ssize_t
on_send(wslay_event_context_ptr socket, const uint8_t *data, size_t n, int flags, void *userdata) {
        const struct viewer *v = userdata;

        return io_result(
                socket,
                send(v->fd,
                     data,
                     n,
                     MSG_DONTWAIT | MSG_NOSIGNAL | (flags & WSLAY_MSG_MORE ? MSG_MORE : 0)));
}

static void on_message(_unused_ wslay_event_context_ptr socket,
                       const struct wslay_event_on_msg_recv_arg *message,
                       void *userdata) {
        struct viewer *v = userdata;

        if (message->opcode == WSLAY_PONG)
                v->awaits_pong = false;
}

/* Sends what the socket takes. May free the viewer. */
static void viewer_flush(struct viewer *v) {
        uint32_t events;

        v->has_failed |= wslay_event_send(v->socket) != 0;
        events = (wslay_event_want_read(v->socket) ? EPOLLIN : 0) |
                 (wslay_event_want_write(v->socket) ? EPOLLOUT : 0);
        if (v->has_failed || events == 0 || wslay_event_get_close_sent(v->socket) ||
            wslay_event_get_queued_msg_length(v->socket) > QUEUE_BYTES_MAX ||
            wslay_event_get_queued_msg_count(v->socket) > QUEUE_MESSAGES_MAX ||
            sd_event_source_set_io_events(v->io, events) < 0)
                viewer_free(v);
}

static void viewer_queue(struct viewer *v, uint8_t opcode, const char *text, size_t n_bytes) {
        const struct wslay_event_msg message = { opcode, (const uint8_t *) text, n_bytes };

        v->has_failed |= wslay_event_queue_msg(v->socket, &message) != 0;
}

static void queue_text(const char *text, size_t n_bytes, void *userdata) {
        viewer_queue(userdata, WSLAY_TEXT_FRAME, text, n_bytes);
}

static void viewer_close(struct viewer *v, uint16_t code) {
        (void) wslay_event_send(v->socket); /* the close frame would overtake the messages */
        (void) wslay_event_queue_close(v->socket, code, NULL, 0);
        (void) wslay_event_send(v->socket);
        viewer_free(v);
}

static void publish(const char *text, size_t n_bytes, void *userdata) {
        const usec_t now = now_monotonic_usec();
        struct feed *f = userdata;

        LIST_FOREACH(&f->viewers, v, struct viewer, link) {
                if (v->awaits_pong)
                        v->has_failed |=
                                now - v->ping_usec > live.gateway->config.client_timeout_usec;
                else if (now - v->ping_usec > PING_USEC) {
                        viewer_queue(v, WSLAY_PING, "", 0);
                        v->ping_usec = now;
                        v->awaits_pong = true;
                }
                queue_text(text, n_bytes, v);
                if (live_collector_is_denied(f->collector))
                        viewer_close(v, WSLAY_CODE_POLICY_VIOLATION);
                else
                        viewer_flush(v);
        }
}

/* Returns the feed of @b, or else the one that has had no viewers for the longest time, or NULL. */
static struct feed *feed_find(const struct backend *b) {
        struct feed *unused = NULL;

        for (struct feed *f = live.feeds; f < live.feeds + FEEDS_MAX; f++) {
                if (f->collector && memcmp(f->digest, b->digest, sizeof(f->digest)) == 0)
                        return f;
                if (list_is_empty(&f->viewers) && (!unused || f->used_usec < unused->used_usec))
                        unused = f;
        }
        return unused;
}

static struct feed *feed_open(const struct backend *b) {
        const struct gateway *g = live.gateway;
        struct feed *f = feed_find(b);

        if (!f)
                return NULL;
        if (memcmp(f->digest, b->digest, sizeof(f->digest)) != 0)
                f->collector = live_collector_free(f->collector);
        memcpy(f->user, b->name, sizeof(f->user));
        memcpy(f->digest, b->digest, sizeof(f->digest));
        if (!f->collector &&
            live_collector_new(
                    g->event, &f->credential, g->config.brokers, publish, f, &f->collector) < 0)
                return NULL;
        return f;
}

static int
on_io(_unused_ sd_event_source *source, _unused_ int fd, uint32_t events, void *userdata) {
        struct viewer *v = userdata;

        v->may_read = events & EPOLLIN;
        v->has_failed |= (events & (EPOLLERR | EPOLLHUP)) || wslay_event_recv(v->socket) != 0;
        viewer_flush(v);
        return 0;
}

static void on_upgrade(_unused_ void *userdata,
                       _unused_ struct MHD_Connection *connection,
                       void *request,
                       const char *early,
                       size_t n_early,
                       MHD_socket fd,
                       struct MHD_UpgradeResponseHandle *handle) {
        static const struct wslay_event_callbacks callbacks = {
                .recv_callback = on_receive,
                .send_callback = on_send,
                .on_msg_recv_callback = on_message,
        };
        const struct backend *b = backend_of(request);
        struct feed *f =
                !live.gateway->is_stopping && live.n_viewers < VIEWERS_MAX ? feed_open(b) : NULL;
        struct viewer *v = f ? new0(struct viewer, 1) : NULL;

        if (!v) {
                close_connection(handle);
                return;
        }
        *v = (struct viewer){ .feed = f,
                              .fd = fd,
                              .handle = handle,
                              .early = early,
                              .n_early = n_early,
                              .ping_usec = now_monotonic_usec() };
        f->credential = b->credential;
        list_append(&f->viewers, &v->link);
        live.n_viewers++;
        if (wslay_event_context_server_init(&v->socket, &callbacks, v) != 0)
                v->socket = NULL;
        if (!v->socket || sd_event_add_io(live.gateway->event, &v->io, fd, EPOLLIN, on_io, v) < 0) {
                viewer_free(v);
                return;
        }
        wslay_event_config_set_max_recv_msg_length(v->socket, RECEIVED_BYTES_MAX);
        live_collector_run(f->collector, true);
        live_collector_replay(f->collector, queue_text, v);
        v->has_failed |= wslay_event_recv(v->socket) != 0;
        v->n_early = 0;
        viewer_flush(v);
}

static int require_upgrade(struct http_request *q) {
        struct MHD_Response *response = response_from_json(
                q,
                "application/problem+json",
                http_problem(426, "This route needs a WebSocket client (version 13)."));

        if (response) {
                (void) MHD_add_response_header(response, "Upgrade", "websocket");
                (void) MHD_add_response_header(response, "Sec-WebSocket-Version", "13");
        }
        return http_reply_response(q, 426, response);
}

/* The feed replays its history without the brokers, so they are asked first. If they cannot be reached,
 * the feed reports that. */
static int accept_viewer(struct http_request *q, drmq_client *c) {
        const char *key = http_header(q, "Sec-WebSocket-Key");
        unsigned char digest[SHA_DIGEST_LENGTH];
        char accept[BASE64_BYTES(sizeof(digest))];
        char text[KEY_LENGTH + sizeof(KEY_SUFFIX)];
        const struct drmq_caller_info *caller;
        struct MHD_Response *response;
        const int r = drmq_caller(c, &caller);

        if (http_is_denial(r))
                return r;
        (void) snprintf(text, sizeof(text), "%s" KEY_SUFFIX, key);
        if (!SHA1((const unsigned char *) text, strlen(text), digest))
                return http_fail(
                        q, 500, "OpenSSL does not provide SHA-1, which the handshake needs.");
        base64_write(accept, digest, sizeof(digest));
        response = MHD_create_response_for_upgrade(on_upgrade, NULL);
        if (response) {
                (void) MHD_add_response_header(response, "Upgrade", "websocket");
                (void) MHD_add_response_header(response, "Sec-WebSocket-Accept", accept);
        }
        return http_reply_response(q, MHD_HTTP_SWITCHING_PROTOCOLS, response);
}

/* A user leaves an eighth of the feeds and viewers to others, however many logins it has. */
static bool has_used_share(const struct backend *b) {
        const struct feed *own = feed_find(b);
        const char *user = backend_user(b);
        unsigned n_feeds = 0, n_viewers = 0;

        for (struct feed *f = live.feeds; user && f < live.feeds + FEEDS_MAX; f++) {
                if (!streq(f->user, user))
                        continue;
                n_feeds += f != own && !list_is_empty(&f->viewers);
                LIST_FOREACH(&f->viewers, v, struct viewer, link)
                        n_viewers++;
        }
        return n_feeds >= FEEDS_MAX - FEEDS_MAX / 8 || n_viewers >= VIEWERS_MAX - VIEWERS_MAX / 8;
}

static int get_live(struct http_request *q) {
        if (!streq(q->method, "GET") ||
            strcasecmp(http_header(q, "Upgrade") ?: "", "websocket") != 0 ||
            !streq(http_header(q, "Sec-WebSocket-Version") ?: "", "13"))
                return require_upgrade(q);
        if (strlen(http_header(q, "Sec-WebSocket-Key") ?: "") != KEY_LENGTH)
                return http_fail(q, 400, "Sec-WebSocket-Key must be 16 bytes in Base64.");
        if (live.n_viewers >= VIEWERS_MAX)
                return http_fail(
                        q, 503, "The live feed already has its limit of %u viewers.", VIEWERS_MAX);
        if (!feed_find(backend_of(q)))
                return http_fail(
                        q, 503, "The live feed already has its limit of %u logins.", FEEDS_MAX);
        if (has_used_share(backend_of(q)))
                return http_fail(q, 503, "This user has too many live feeds open.");
        return backend_probe(q, accept_viewer);
}

static int start(struct gateway *g) {
        live.gateway = g;
        for (struct feed *f = live.feeds; f < live.feeds + FEEDS_MAX; f++)
                list_init(&f->viewers);
        return 0;
}

static void stop(_unused_ struct gateway *g) {
        for (struct feed *f = live.feeds; f < live.feeds + FEEDS_MAX; f++) {
                if (!f->collector)
                        continue;
                LIST_FOREACH(&f->viewers, v, struct viewer, link)
                        viewer_close(v, WSLAY_CODE_GOING_AWAY);
                f->collector = live_collector_free(f->collector);
        }
}

static const struct route routes[] = {
        { "GET", "/live", .handle = get_live },
        {},
};

const struct area live_area = { .routes = routes, .start = start, .stop = stop };
