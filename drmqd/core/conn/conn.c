/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connections and requests.
 *
 *  I1  A request is answered once, and freed then; its charge goes back to the budget with it.
 *  I2  A conn is freed only by conn_settle() or broker_free(), never while a function of it is on
 *      the stack.
 *  I3  While a frame of known length arrives, its length is charged: what is begun can always be
 *      finished.
 *  I4  Answers that wait to be sent are charged. Past that budget no large answer is given to what
 *      can be asked again, and no request is taken from where answers wait already: who reads what
 *      he is told is served, however many do not.
 *  I5  An offloaded stream may be using the start of conn.out, and the room for the rest of a large frame in
 *      conn.in. Neither is moved or freed before the stream has reported it, or is recalled.
 */
#include "drmqd/core/conn/conn.h"

#include "auth/oidc.h"
#include "base/alloc.h"
#include "drmqd/core/conn/admission.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/hooks.h"

#define RECEIVE_CHUNK_BYTES (UINT32_C(64) << 10)
/* One connection reads so much before others have their turn: small requests, a millisecond
 * or two. */
#define RECEIVE_TURN_BYTES (UINT32_C(256) << 10)
#define RECEIVE_PIECE_BYTES (UINT32_C(320) << 10)
#define IOVECS_MAX 64u
/* What is charged as soon as its length is known is longer than this. */
#define SMALL_FRAME_BYTES (UINT32_C(4) << 10)
/* Who takes nothing of what a fetch brought has so much less time while others wait for the budget. */
#define UNREAD_PATIENCE 10u
/* See conn_protocol.awaits_renewal. */
#define LATE_RENEWAL_USEC USEC_PER_HOUR

void conn_close(struct conn *c, enum conn_end why) {
        if (!c->is_closing)
                c->end = why;
        c->is_closing = true;
}

static void conn_on_login_timer(struct io_timer *t, void *userdata) {
        struct conn *c = userdata;
        const usec_t now = io_now(c->broker->io),
                     queued_usec = c->stream ? c->stream->queued_usec : 0;
        const usec_t due_usec = MIN(queued_usec, now) + LOGIN_USEC;

        /* The time in which the node was busy with other clients does not count. */
        if (queued_usec > 0 && due_usec > now && io_timer_set(c->broker->io, t, due_usec) >= 0)
                return;
        conn_close(c, CONN_END_ACCESS);
        conn_touch(c);
        broker_settle(c->broker);
}

static void conn_on_session_timer(struct io_timer *t, void *userdata) {
        struct conn *c = userdata;
        struct io *io = c->broker->io;

        if (c->has_expired || !c->protocol->awaits_renewal || !c->protocol->awaits_renewal(c) ||
            io_timer_set(io, t, io_now(io) + LATE_RENEWAL_USEC) < 0) {
                audit_expiry(c);
                conn_close(c, CONN_END_ACCESS);
                conn_touch(c);
        }
        c->has_expired = true;
        broker_settle(c->broker);
}

/* Applies or lifts the limits for a client that has yet to log in. */
static void conn_update_limits(struct conn *c) {
        struct io *io = c->broker->io;

        if (c->is_closing || c->is_restricted != conn_current_grants(c)->is_admitted)
                return;

        c->is_restricted = !c->is_restricted;
        c->in.max_bytes = c->is_restricted ? LOGIN_BYTES : REQUEST_BYTES_MAX + FRAME_PRELUDE_BYTES;
        if (!c->is_restricted)
                io_timer_cancel(io, &c->login_timer);
        else if (c->principal.kind == PRINCIPAL_USER)
                conn_close(c, CONN_END_ACCESS); /* its login is no longer valid */
        else if (io_timer_set(io, &c->login_timer, usec_add(io_now(io), LOGIN_USEC)) < 0)
                conn_close(c, CONN_END_MEMORY);
}

static void conn_update_quota(struct conn *c) {
        struct io *io = c->broker->io;
        int r;

        if (c->principal.kind != PRINCIPAL_USER && !c->account && !c->is_over_quota)
                return;
        r = quota_attach(c);
        if (r == -ENOMEM ||
            (r < 0 && !c->is_over_quota &&
             io_timer_set(io, &c->login_timer, usec_add(io_now(io), LOGIN_USEC)) < 0))
                conn_close(c, CONN_END_MEMORY);
        if (r >= 0 && c->is_over_quota && !c->is_restricted)
                io_timer_cancel(io, &c->login_timer);
        c->is_over_quota = r < 0;
}

void conn_set_client_name(struct conn *c, const char *name) {
        if (c->client_name[0])
                return;
        for (size_t i = 0; name[i] && i < sizeof(c->client_name) - 1; i++)
                c->client_name[i] = (char) (name[i] >= ' ' && name[i] <= '~' ? name[i] : '?');
}

/* Reading */

/* Return: as conn_protocol.next(). */
static int conn_next(struct conn *c) {
        size_t n;
        const uint8_t *p = frame_reader_peek(&c->in, &n);

        if (n == 0)
                return 0;
        if (!c->protocol) {
                const struct conn_protocol *const *protocol = c->broker->protocols;

                if (n < CONN_MAGIC_BYTES)
                        return 0;
                while ((*protocol)->matches && !(*protocol)->matches(p))
                        protocol++;
                c->protocol = *protocol;
                if (!c->protocol->is_monitoring && !c->protocol->has_peers &&
                    !admission_take_client(c))
                        return 0;
        }
        conn_update_limits(c);
        conn_update_quota(c);
        return c->is_closing ? 0 : c->protocol->next(c);
}

static bool conn_may_take(const struct conn *c) {
        if (c->n_holds > 0 || c->turn.is_yielding ||
            (c->is_restricted && c->out.n_bytes >= LOGIN_BYTES))
                return false;
        return !c->is_closing && !c->has_ended &&
               c->n_requests < c->broker->requests_per_connection &&
               c->out.n_bytes < c->broker->connection_out_bytes &&
               (c->out.n_bytes == 0 || !budget_is_full(&c->broker->answers)); /* I4 */
}

/* A longer frame is rejected, or is cut to this length. */
static size_t conn_wanted_bytes(const struct conn *c) {
        return MIN(frame_reader_wanted_bytes(&c->in), c->in.max_bytes);
}

/* I3. Return: whether the frame that is arriving may be received. */
static bool conn_charge(struct conn *c) {
        const size_t wanted_bytes = conn_wanted_bytes(c);
        struct broker *b = c->broker;

        if (c->charged_bytes > 0)
                return true;
        if (!list_is_empty(&c->paused))
                return false;

        if (wanted_bytes <= SMALL_FRAME_BYTES) {
                if (!budget_is_full(&b->small_requests))
                        return true;
                list_append(&b->paused_small_conns, &c->paused);
                return false;
        }
        if (list_is_empty(&b->paused_conns) && budget_charge(&b->requests, wanted_bytes) >= 0) {
                c->charged_bytes = wanted_bytes;
                return true;
        }
        c->paused_usec = io_now(b->io);
        list_append(&b->paused_conns, &c->paused); /* behind who was there first */
        return false;
}

/* Whether the connection may process its input now. Only a complete frame counts as a request
 * toward the limit of its turn (turn.h). */
static bool conn_has_turn(struct conn *c) {
        size_t n;

        (void) frame_reader_peek(&c->in, &n);
        return n == 0 || n < frame_reader_wanted_bytes(&c->in) || turn_admits(c);
}

/* Takes what requests are there, as far as limits allow. */
static void conn_take(struct conn *c) {
        while (conn_may_take(c) &&
               (c->charged_bytes > 0 || !budget_is_full(&c->broker->small_requests)) &&
               conn_has_turn(c)) {
                int r = conn_next(c);

                if (r == -EMSGSIZE && c->is_restricted && issuer_is_set(c->broker))
                        audit_failed_login(
                                c, "", "a large request", OIDC_TOO_LARGE ", or there was no login");
                if (r < 0)
                        conn_close(c, r == -ENOMEM ? CONN_END_MEMORY : c->protocol->end);
                if (r <= 0)
                        return;
        }
}

/* Something has arrived: more is due within the idle time, and the frame as a whole within that and
 * what its length takes. A greeting and an HTTP request are short: they are due as a whole. */
static void conn_watch_progress(struct conn *c) {
        const usec_t now = io_now(c->broker->io);
        usec_t due_usec = usec_add(now, c->broker->idle_usec);

        if (c->is_greeted) {
                if (c->begun_usec == 0)
                        c->begun_usec = now;
                due_usec = MIN(due_usec,
                               c->begun_usec + c->broker->idle_usec +
                                       conn_wanted_bytes(c) * USEC_PER_SEC / FRAME_BYTES_PER_SEC);
        }
        if (io_timer_set(c->broker->io, &c->idle, due_usec) < 0)
                conn_close(c, CONN_END_MEMORY);
}

/* Whether an I/O thread may receive the frame that is arriving in place (I5). */
static bool conn_lends_input(const struct conn *c) {
        return c->is_offloaded && c->charged_bytes > RECEIVE_CHUNK_BYTES && !c->cuts_input &&
               frame_reader_wanted_bytes(&c->in) <= c->in.max_bytes;
}

static void conn_lend_input(struct conn *c) {
        const size_t n_wanted = frame_reader_wanted_bytes(&c->in);
        size_t n_there, n_space;
        uint8_t *p;

        (void) frame_reader_peek(&c->in, &n_there);
        if (n_there < n_wanted && frame_reader_space(&c->in, &p, &n_space) >= 0)
                io_stream_expect(c->stream, p, MIN(n_space, n_wanted - n_there));
}

/* Nothing is due where nothing has begun. An idle connection holds no memory either, and where many
 * hold parts of small frames, those hold no more than the parts. */
static void conn_rest(struct conn *c) {
        struct broker *b = c->broker;
        size_t held_bytes;

        frame_reader_trim(&c->in);
        if (b->held_bytes > HELD_BYTES_MAX && !conn_lends_input(c))
                frame_reader_shrink(&c->in);
        held_bytes = frame_reader_held_bytes(&c->in);
        b->held_bytes += held_bytes - c->held_bytes;
        c->held_bytes = held_bytes;
        if (c->is_greeted && held_bytes == 0) {
                if (heap_node_is_linked(&c->idle.node))
                        io_timer_cancel(b->io, &c->idle);
                c->begun_usec = 0;
        }
}

static void conn_on_idle(struct io_timer *t, void *userdata) {
        struct conn *c = userdata;

        (void) t;
        if (c->wanted & IO_STREAM_READABLE)
                conn_close(c, c->is_finished ? c->protocol->end : CONN_END_IDLE);
        else {
                c->begun_usec = 0; /* it waits for us */
                conn_watch_progress(c);
        }
        conn_touch(c);
        broker_settle(c->broker);
}

static void conn_read(struct conn *c) {
        size_t n_read = 0;

        while (conn_may_take(c) && n_read < RECEIVE_TURN_BYTES && conn_charge(c)) {
                uint8_t *p;
                size_t n_space;
                ssize_t n;

                if (frame_reader_space(&c->in, &p, &n_space) < 0) {
                        conn_close(c, CONN_END_MEMORY);
                        return;
                }
                /* A large frame takes several turns, so that the disk and the readers are not kept waiting. */
                if (!c->is_offloaded)
                        n_space = MIN(n_space, (size_t) RECEIVE_PIECE_BYTES);
                n = io_stream_read(c->stream, p, n_space);
                if (n == -EAGAIN)
                        break;
                if (n == 0 && c->protocol && c->protocol->keeps_open_at_eof &&
                    c->protocol->keeps_open_at_eof(c)) {
                        c->has_ended = true; /* its answer is still on the way */
                        return;
                }
                if (n <= 0) {
                        /* the end, or an error: what is unanswered goes on without it */
                        conn_close(c, c->is_finished ? c->protocol->end : CONN_END_PEER);
                        return;
                }

                frame_reader_commit(&c->in, (size_t) n);
                n_read += (size_t) n;
                conn_take(c);
                client_load_add(c, LOAD_RECEIVED, (size_t) n);
                if ((size_t) n < n_space)
                        break;
        }

        /* Watch the progress only if part of a frame is left in the buffer. Otherwise, conn_rest()
         * cancels the timer. */
        if (n_read > 0 && !c->is_closing && c->is_greeted && c->in.end > c->in.begin)
                conn_watch_progress(c);
}

/* Answers wait, and nothing of them has been taken since @c->unread_usec: looks again before the
 * idle time is up, whether others wait for what they hold. */
static void conn_watch_taking(struct conn *c) {
        const usec_t idle_usec = c->broker->idle_usec;
        usec_t due_usec = usec_add(c->unread_usec, idle_usec);

        if (c->fetched_bytes > 0)
                due_usec =
                        MIN(due_usec, usec_add(io_now(c->broker->io), idle_usec / UNREAD_PATIENCE));
        if (io_timer_set(c->broker->io, &c->unread, due_usec) < 0)
                conn_close(c, CONN_END_MEMORY);
}

static void conn_on_unread(struct io_timer *t, void *userdata) {
        struct conn *c = userdata;
        struct broker *b = c->broker;

        (void) t;
        if (usec_sub(io_now(b->io), c->unread_usec) >= b->idle_usec ||
            (c->fetched_bytes > 0 && b->conn_events->fetches_wait(b)))
                conn_close(c, CONN_END_UNREAD);
        else
                conn_watch_taking(c);
        conn_touch(c);
        broker_settle(b);
}

static void conn_write(struct conn *c) {
        struct iovec iov[IOVECS_MAX];
        bool has_moved = !c->has_unread;

        while (c->out.n_bytes > 0) {
                size_t n_iov = frame_queue_iovec(&c->out, iov, IOVECS_MAX);
                ssize_t n = io_stream_writev(c->stream, iov, n_iov);

                if (n == -EAGAIN) {
                        c->is_blocked = true;
                        c->has_unread = true;
                        if (has_moved) {
                                c->unread_usec = io_now(c->broker->io);
                                conn_watch_taking(c);
                        }
                        return;
                }
                if (n <= 0) {
                        conn_close(c, CONN_END_PEER);
                        return;
                }
                frame_queue_consume(&c->out, (size_t) n);
                client_load_add(c, LOAD_SENT, (size_t) n);
                has_moved = true;
        }

        if (c->has_unread) {
                c->has_unread = false;
                io_timer_cancel(c->broker->io, &c->unread);
        }
        budget_release(&c->broker->fetches, c->fetched_bytes);
        budget_release(&c->broker->answers, c->answered_bytes);
        c->fetched_bytes = c->answered_bytes = 0;
        c->broker->conn_events->on_drained(c);
}

static void conn_on_stream(struct io_stream *s, unsigned events, void *userdata) {
        struct conn *c = userdata;

        assert(s == c->stream);

        /* request_dispatch() clears this for a request that does not move messages. */
        c->broker->is_routine = c->is_greeted;
        if (events & IO_STREAM_WRITABLE)
                c->is_blocked = false;
        if (events & IO_STREAM_READABLE)
                conn_read(c);
        if (c->is_closing)
                c->broker->is_routine = false;
        conn_touch(c);
        broker_settle(c->broker);
}

bool conn_resume(struct conn *c) {
        const size_t wanted_bytes = conn_wanted_bytes(c);

        if (!c->is_closing) {
                if (budget_charge(&c->broker->requests, wanted_bytes) < 0)
                        return false;
                c->charged_bytes = wanted_bytes;
        }
        conn_resume_small(c);
        return true;
}

void conn_resume_small(struct conn *c) {
        list_remove(&c->paused);
        conn_touch(c);
}

void conn_touch(struct conn *c) {
        if (list_is_empty(&c->dirty))
                list_append(&c->broker->dirty_conns, &c->dirty);
}

void conn_settle(struct conn *c) {
        unsigned wanted = 0;
        bool could_take;

        if (c->protocol && c->protocol->is_guest && !c->is_closing) {
                conn_take_up_line(c);
                conn_write(c); /* nothing is queued, but the next fetch gets its turn */
                return;
        }
        conn_update_limits(c);
        if (!c->is_closing) {
                conn_update_quota(c);
                conn_take_up_line(c);
                if (c->protocol && c->protocol->resume)
                        c->protocol->resume(c);
                /* A limit may have been what stopped these. */
                conn_take(c);
                could_take = conn_may_take(c);
                if (!c->is_blocked)
                        conn_write(c);
                if (!could_take && conn_may_take(c))
                        conn_touch(c); /* it was the answers that were in the way */
                if (!c->is_closing && c->protocol && c->protocol->settle)
                        c->protocol->settle(c);
        }
        if (c->is_closing) {
                if (!c->is_blocked)
                        conn_write(c); /* the last words, as far as they go */
                conn_free(c);          /* I2 */
                return;
        }

        conn_rest(c);
        if (conn_may_take(c) && conn_charge(c))
                wanted |= IO_STREAM_READABLE;
        if (wanted != 0 && conn_lends_input(c))
                conn_lend_input(c);
        if (c->is_blocked)
                wanted |= IO_STREAM_WRITABLE;
        if (wanted != c->wanted) {
                c->wanted = wanted;
                io_stream_want(c->stream, wanted);
        }
}

int conn_new(struct broker *b, struct io_stream *stream, struct conn **ret) {
        struct conn *c;

        c = new0(struct conn, 1);
        if (!c)
                return -ENOMEM;

        c->broker = b;
        c->stream = stream;
        c->serial = ++b->conn_serial;
        c->idle = (struct io_timer){ .on_timer = conn_on_idle, .userdata = c };
        c->unread = (struct io_timer){ .on_timer = conn_on_unread, .userdata = c };
        c->login_timer = (struct io_timer){ .on_timer = conn_on_login_timer, .userdata = c };
        c->session_timer = (struct io_timer){ .on_timer = conn_on_session_timer, .userdata = c };
        c->opened_usec = io_now(b->io);
        conn_init_principal(c);
        turn_init(c);
        list_init(&c->dirty);
        list_init(&c->paused);
        list_init(&c->candidate);
        list_init(&c->requests);
        list_init(&c->line);
        list_init(&c->fetches);
        list_init(&c->seats);
        frame_reader_init(&c->in, REQUEST_BYTES_MAX + FRAME_PRELUDE_BYTES, RECEIVE_CHUNK_BYTES);
        frame_reader_expect(&c->in, GREETING_BYTES);
        frame_queue_init(&c->out);
        list_append(&b->conns, &c->link);
        b->n_conns++;

        stream->handler = conn_on_stream;
        stream->userdata = c;
        conn_watch_progress(c);
        conn_touch(c);
        *ret = c;
        return 0;
}

/* I5. Responses may have been waiting only for the thread, so this writes what the socket takes at once. */
static void conn_recall(struct conn *c) {
        struct iovec iov[IOVECS_MAX];

        io_stream_recall(c->stream);
        while (c->out.n_bytes > 0) {
                const ssize_t n = io_stream_writev(
                        c->stream, iov, frame_queue_iovec(&c->out, iov, IOVECS_MAX));

                if (n <= 0)
                        return;
                frame_queue_consume(&c->out, (size_t) n);
        }
}

struct conn *conn_free(struct conn *c) {
        struct request *r;
        struct broker *b;

        if (!c)
                return NULL;

        b = c->broker;
        if (c->is_offloaded)
                conn_recall(c);
        while ((r = list_pop(&c->requests, struct request, link))) {
                r->conn = NULL;
                c->n_requests--;
                if (r->on_gone)
                        r->on_gone(r);
        }
        turn_done(c);
        assert(list_is_empty(&c->fetches)); /* on_gone() */
        if (c->front && c->protocol->on_free)
                c->protocol->on_free(c);
        b->conn_events->on_gone(&c->seats);
        quota_detach(c);
        client_load_detach(c);
        admission_release(c);
        b->metrics.n_ended[c->is_closing ? c->end : CONN_END_STOP]++;

        io_timer_cancel(b->io, &c->idle);
        io_timer_cancel(b->io, &c->unread);
        io_timer_cancel(b->io, &c->login_timer);
        conn_end_session(c);
        b->held_bytes -= c->held_bytes;
        budget_release(&b->requests, c->charged_bytes);
        budget_release(&b->fetches, c->fetched_bytes);
        budget_release(&b->answers, c->answered_bytes);
        list_remove(&c->dirty);
        list_remove(&c->paused);
        list_remove(&c->link);
        b->n_conns--;
        frame_reader_done(&c->in);
        frame_queue_done(&c->out);
        if (!c->protocol || !c->protocol->is_guest)
                io_stream_close(c->stream);
        mem_free(c->front);
        mem_free(c->login);
        return mem_free(c);
}
