/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One connection to the cluster, kept up: connects to the addresses of a list in turn, greets,
 * sends requests, pairs answers with them by their correlation, and connects again with jittered
 * back-off when it breaks.
 *
 * A session does not repeat anything: a request whose connection broke ends with -ECONNRESET, and
 * what that means is for its owner to say. Who has something to send watches the session:
 *
 *     watch(SESSION_UP)           it stands: send
 *     watch(SESSION_DOWN)         it broke; all requests have ended; it is being set up again
 *     watch(SESSION_DRAINED)      session_is_full() was true, and is not any more
 *     watch(SESSION_UNREACHABLE)  nobody was ever reached, in SESSION_PATIENCE_USEC of trying; or a node
 *                                 has denied the login
 *
 * Connects when session_connect() is first called; nothing happens before. All callbacks come from
 * the loop, never from within a call into the session; they may call it, but neither free nor close
 * it.
 *
 * A session of one attempt (session_set_single()) does not set itself up again: after
 * SESSION_DOWN, and after SESSION_UNREACHABLE, which then follows on the first attempt that fails,
 * it rests until session_connect().
 */

#include "base/list.h"
#include "base/map.h"
#include "client/bootstrap.h"
#include "client/login.h"
#include "proto/frame.h"
#include "proto/message.h"

#define SESSION_BACKOFF_MIN_USEC (50 * USEC_PER_MSEC)
#define SESSION_BACKOFF_MAX_USEC (2 * USEC_PER_SEC)
/* How long a connection may take to greet, before the next address is tried; and while there are some that
 * have not had their turn: one node that hangs is no reason to wait. */
#define SESSION_GREETING_USEC (5 * USEC_PER_SEC)
#define SESSION_GREETING_SOON_USEC (250 * USEC_PER_MSEC)
/* How long an answer may be outstanding without a byte from the node, before it counts as gone; from
 * when the request is with the socket, or no more of it is taken. */
#define SESSION_SILENCE_USEC (20 * USEC_PER_SEC)
/* Until the first connection stands: after that long SESSION_UNREACHABLE is told. Later only
 * deadlines count. The time starts again after an attempt that waited in a listen queue. */
#define SESSION_PATIENCE_USEC (2 * USEC_PER_SEC)
/* Bytes that wait for the socket: past this the session is full, at or below half of it drained. */
#define SESSION_OUT_BYTES_MAX ((size_t) 4 << 20)

struct session;

/* Until when nodes delay the user's requests, by enum drmq_quota. Zero-initialize it. */
#define THROTTLE_QUOTAS 3u
struct throttle {
        usec_t until_usec[THROTTLE_QUOTAS];
        usec_t active_usec; /* until then, a quota may be the reason for a missing response */
};

enum session_event {
        SESSION_UP,
        SESSION_DOWN,
        SESSION_DRAINED,
        SESSION_UNREACHABLE,
        SESSION_RELAYED, /* the node has passed a request on, because a partition has moved */
};

/* Embedded by who watches; zero-initialised plus on_event and userdata. */
struct session_watch {
        void (*on_event)(struct session_watch *w, enum session_event event, void *userdata);
        void *userdata;
        struct list link;
};

/* Embedded by its owner, who sets on_done and userdata; the rest is the session's. */
struct session_request {
        /* @r: 0, and the answer, which is borrowed until return (keep its slices by slice_ref());
         *         its type is the
         * request's, or FRAME_ERROR. -ECONNRESET the connection broke: it may have been done. With
         * SESSION_NO_ANSWER: 0 and no answer, all of it is with the socket. */
        void (*on_done)(struct session_request *q,
                        int r,
                        const struct frame *answer,
                        void *userdata);
        void *userdata;

        struct session *session; /* NULL: not under way */
        struct map_node by_correlation;
        struct list link;
        uint64_t correlation;
        uint64_t end_pos; /* bytes of this connection when it is written */
        usec_t sent_usec;
        uint16_t type;
        bool has_answer;
};

enum session_flags {
        SESSION_NO_ANSWER = 1 << 0,
};

/**
 * session_new() - a session that is not connected yet
 * @io:        borrows until session_free()
 * @addresses: @n of them; borrows until return
 *
 * Return: 0; -ENOMEM.
 */
int session_new(struct io *io, const struct address *addresses, size_t n, struct session **ret);
/* No request may be under way, and nobody watch. Takes NULL, returns NULL. */
struct session *session_free(struct session *s);
DEFINE_CLEANUP(struct session *, session_free)

void session_watch_add(struct session *s, struct session_watch *w);
/* Nothing happens where it does not watch. */
void session_watch_remove(struct session_watch *w);

/* Every new connection logs in with these. Borrows them until session_free(). */
void session_set_credentials(struct session *s, struct credentials *credentials);
/* Where the node's throttle notices are recorded. Borrows it until session_free(). */
void session_set_throttle(struct session *s, struct throttle *throttle);
/* Notes that the node has denied access, for session_describe(). The next attempt follows after the longest
 * pause. @error: a negative errno, or 0 once the node has let the client in. */
void session_set_denial(struct session *s, int error, const char *text);
bool session_is_denied(const struct session *s);
/* Whether a node could not verify the login at the last attempt, because it knows no leader of shard 0. */
bool session_awaits_quorum(const struct session *s);
/* Whether it is connected to a Unix socket. */
bool session_is_local(const struct session *s);
/* Before session_connect(): each of those is one attempt. */
void session_set_single(struct session *s);
/* Begins to connect, where there is neither a connection nor an attempt. From then on the session
 * stays up. */
void session_connect(struct session *s);
/* Gives the connection up, as if it had broken with @error (negative errno): requests end with
 * -ECONNRESET, SESSION_DOWN is told, the next address is tried. Nothing happens where it is not up.
 * Not from within a callback of the session. */
void session_reject(struct session *s, int error);
/* Ends the connection, or the attempt, until session_connect(); nothing is told. No request may be
 * under way. Not from within a callback of the session. */
void session_close(struct session *s);
/* Requests may be sent. */
bool session_is_up(const struct session *s);
/* It rests: nothing happens until session_connect(). */
bool session_is_idle(const struct session *s);
/* Requests are under way. */
bool session_is_busy(const struct session *s);
/* No more produce requests for now; small ones always fit. */
bool session_is_full(const struct session *s);
/* Where it is connected to, or was last; borrows; NULL before the first attempt. */
const struct address *session_address(const struct session *s);
/* Why there is no connection, in words (bootstrap_describe()). Return: a negative errno that says
 * the same. */
int session_describe(const struct session *s, char *dest, size_t n_dest);
/* When the last byte came from there. */
usec_t session_heard_usec(const struct session *s);
/* Requests that await their responses. */
size_t session_n_requests(const struct session *s);
/* The shortest time that a response has taken on this connection; 0: it is not up. */
usec_t session_round_trip_usec(const struct session *s);
/* Connections that stood, in all: more than 1 says that it was set up again. */
uint64_t session_n_connections(const struct session *s);

/**
 * session_send() - send a request
 * @q:      not under way; borrows until on_done() or session_cancel()
 * @flags:  enum session_flags
 * @header: packed; @header, @table: borrows until return
 * @body:   slices; shares
 *
 * Return: 0; -ENOTCONN the session is not up; -EMSGSIZE over REQUEST_BYTES_MAX; -ENOMEM. on_done()
 * is not called then.
 */
int session_send(struct session *s,
                 struct session_request *q,
                 enum frame_type type,
                 unsigned flags,
                 const void *header,
                 size_t header_bytes,
                 const void *table,
                 size_t table_bytes,
                 const struct slice *body,
                 size_t n_body);
/* Its answer is not wanted any more: on_done() is not called. Nothing happens where it is not under
 * way. */
void session_cancel(struct session_request *q);
static inline bool session_request_is_pending(const struct session_request *q) {
        return q->session;
}
