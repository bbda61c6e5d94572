/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streams over sockets, from the look-up of a name to the close.
 *
 *  I1  Who wants no events is registered with EPOLLONESHOT: epoll reports EPOLLHUP and EPOLLERR
 *      even to those who asked for nothing, so they come once, and go unheard.
 *  I2  After a call of the handler the stream may be gone: s->is_gone tells the one who called it.
 *  I3  A socket is removed from the loop before it is closed, which discards its pending events.
 *  I4  A lookup belongs to its thread until its job is done; a stream that is closed before lets go
 *      of it. Of a name there is one at a time, for all who ask: what is given up and asked for again,
 *      while nobody answers, would be in the way of all other names.
 *  I5  The accepting side of a TLS handshake runs as a job, so that no number of handshakes delays the
 *      loop. While the job is pending, it alone uses s->tls and s->fd.
 *  I6  epoll knows nothing of input that s->tls holds. A stream that has some, and whose owner wants
 *      to read, is in loop->broken and is reported from there. The same holds for the events of an
 *      offloaded stream that its handler has left.
 *  I7  The socket of an offloaded stream is not in the loop's epoll instance, and only s->offload changes s->tls.
 *  I8  A client's handshake begins only while few others have work to do, so work that was started is finished
 *      before its deadline. The newest client begins first, because the oldest is about to give up. A handshake
 *      that waits for its client delays no other.
 */
#include "loop/stream.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <limits.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <resolv.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/fs.h"
#include "base/map.h"
#include "base/text/parse.h"
#include "loop/loop.h"
#include "loop/stream-threads.h"
#include "loop/tls-conn.h"

/* A name may have more; the first ones are tried. */
#define ADDRESSES_MAX 16u
/* A peer that has gone without a word, or cannot be reached, is asked after so much silence, and
 * given up after as much again (tcp(7)). */
#define KEEPALIVE_SEC 60
#define KEEPALIVE_PROBES 4
/* How long a name server may be silent before the next one is asked, and how often they are. */
#define RESOLVER_SEC 1
#define RESOLVER_ROUNDS 4
/* Enough to keep the thread busy for a turn of the loop. */
#define HANDSHAKE_JOBS_MAX 8u
/* While handshakes are held, one still begins this often, so that logins cannot lock out new clients. */
#define HELD_HANDSHAKE_USEC (100 * USEC_PER_MSEC)
/* A client that is closed comes back, which costs more than to let it wait. Clients give up after about 30 seconds. */
#define HANDSHAKE_WAIT_USEC (25 * USEC_PER_SEC)

enum stream_state {
        STREAM_LOOKING_UP,
        STREAM_CONNECTING,
        STREAM_HANDSHAKE, /* TLS */
        STREAM_OPEN,
        STREAM_BROKEN, /* the connection never came to stand */
};

union socket_address {
        struct sockaddr sa;
        struct sockaddr_un un;
        struct sockaddr_in in;
        struct sockaddr_in6 in6;
};

struct place {
        union socket_address address;
        socklen_t n_bytes;
        uint32_t checksum;
        uint32_t turn; /* the lowest is tried first */
};

struct stream;

struct lookup {
        struct io_job job;
        struct io_loop *loop;
        struct list link; /* loop->lookups */
        char *host;
        char port[6];
        struct place places[ADDRESSES_MAX];
        size_t n_places;
};

struct stream {
        struct io_stream stream;
        struct io_loop *loop;
        struct list link;        /* loop->streams */
        struct list broken_link; /* loop->broken */
        enum stream_state state;
        int error; /* what reads return for ever */
        int fd;
        unsigned wanted;     /* enum io_stream_events */
        uint32_t registered; /* with epoll; 0: nothing (I1), or no socket */
        struct loop_source source;
        bool in_handler;
        bool is_in_hurry;
        bool *is_gone;      /* I2 */
        size_t early_bytes; /* received, until there are STREAM_BULK_BYTES */

        /* Until it stands. */
        struct lookup *lookup; /* that it waits for (I4) */
        struct place *places;
        size_t n_places, next_place;
        uint32_t avoided;
        struct io_timer next_timer; /* also the deadline of the TLS handshake */

        char *host; /* that was connected to; NULL: the stream was accepted */
        struct tls_conn *tls;
        struct tls_context *context; /* of an accepted stream, until its handshake has ended */
        struct io_job handshake;     /* I5 */
        struct list waiting_link;    /* loop->waiting_handshakes */
        atomic_bool is_overdue;
        struct offload *offload; /* I7 */
};

static struct stream *stream_of(struct io_stream *s) {
        return CONTAINER_OF(s, struct stream, stream);
}

static void try_next_place(struct stream *s, int error);

/* The handler. Return: false when the stream is gone (I2). */
static bool tell(struct stream *s, unsigned events) {
        bool is_gone = false;

        s->is_gone = &is_gone;
        s->in_handler = true;
        s->stream.handler(&s->stream, events, s->stream.userdata);
        if (is_gone)
                return false;

        s->in_handler = false;
        s->is_gone = NULL;
        return true;
}

/* I6 */
static void report_late(struct stream *s) {
        if (list_is_empty(&s->broken_link))
                list_append(&s->loop->broken, &s->broken_link);
        loop_arm_late(s->loop);
}

static void register_events(struct stream *s) {
        uint32_t events = 0;

        if (s->offload) {
                if (offload_poll(s->offload, s->wanted) != 0)
                        report_late(s);
                return;
        }

        if (s->state == STREAM_CONNECTING)
                events = EPOLLOUT;
        else if (s->state == STREAM_HANDSHAKE) {
                if (!io_job_is_pending(&s->handshake) && list_is_empty(&s->waiting_link))
                        events = tls_conn_has_output(s->tls) ? EPOLLOUT : EPOLLIN;
        } else {
                if (s->tls && tls_conn_has_output(s->tls))
                        events |= EPOLLOUT;
                if (s->tls && (s->wanted & IO_STREAM_READABLE) && tls_conn_has_input(s->tls))
                        report_late(s);
                if (s->wanted & IO_STREAM_READABLE)
                        events |= EPOLLIN;
                if (s->wanted & IO_STREAM_WRITABLE)
                        events |= EPOLLOUT;
        }

        if (s->fd < 0 || events == s->registered)
                return;

        io_loop_rewatch(s->loop, &s->source, s->fd, events);
        s->registered = events;
}

static void drop_socket(struct stream *s) {
        if (s->fd < 0)
                return;

        if (!s->offload)
                io_loop_unwatch(s->loop, &s->source, s->fd); /* I3 */
        s->registered = 0;
        s->fd = fd_close(s->fd);
}

static void free_lookup(struct lookup *lookup) {
        list_remove(&lookup->link);
        mem_free(lookup->host);
        mem_free(lookup);
}

/* On its thread. */
static void on_left(struct io_job *job, _unused_ int r) {
        free_lookup(CONTAINER_OF(job, struct lookup, job));
}

static void break_stream(struct stream *s, int error) {
        assert(error < 0);

        drop_socket(s);
        io_timer_cancel(s->stream.io, &s->next_timer);
        s->state = STREAM_BROKEN;
        s->error = error;
        list_remove(&s->broken_link);
        list_append(&s->loop->broken, &s->broken_link);
        if (s->wanted != 0)
                loop_arm_late(s->loop);
}

/* A connect(2) to a free port of this machine may end up with itself. */
static bool is_connected_to_itself(int fd) {
        union socket_address here = {}, there = {};
        socklen_t n_here = sizeof(here), n_there = sizeof(there);

        return getsockname(fd, &here.sa, &n_here) >= 0 &&
               getpeername(fd, &there.sa, &n_there) >= 0 && here.sa.sa_family != AF_UNIX &&
               n_here == n_there && memcmp(&here, &there, n_here) == 0;
}

/* tcp(7). Of another kernel, or of a Unix socket, it is not asked for: then it is only not so
 * quick. */
static void set_unsent(struct stream *s, int n_bytes) {
        if (!s->stream.is_local)
                (void) setsockopt(s->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &n_bytes, sizeof(int));
}

static void set_hurry(struct stream *s) {
        if (!s->is_in_hurry || s->fd < 0 || s->stream.is_local)
                return;

        set_unsent(s, STREAM_HURRY_UNSENT_BYTES);
        (void) setsockopt(s->fd,
                          IPPROTO_TCP,
                          TCP_USER_TIMEOUT,
                          &(unsigned){ STREAM_UNCONFIRMED_MS },
                          sizeof(unsigned));
}

static void note_peer(struct stream *s) {
        union socket_address here = {};
        struct ucred peer;
        socklen_t n = sizeof(here);

        if (getsockname(s->fd, &here.sa, &n) < 0)
                return;

        if (here.sa.sa_family != AF_UNIX) {
                (void) setsockopt(s->fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
                (void) setsockopt(s->fd, SOL_SOCKET, SO_KEEPALIVE, &(int){ 1 }, sizeof(int));
                (void) setsockopt(
                        s->fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){ KEEPALIVE_SEC }, sizeof(int));
                (void) setsockopt(s->fd,
                                  IPPROTO_TCP,
                                  TCP_KEEPINTVL,
                                  &(int){ KEEPALIVE_SEC / KEEPALIVE_PROBES },
                                  sizeof(int));
                (void) setsockopt(
                        s->fd, IPPROTO_TCP, TCP_KEEPCNT, &(int){ KEEPALIVE_PROBES }, sizeof(int));
                return;
        }

        n = sizeof(peer);
        if (getsockopt(s->fd, SOL_SOCKET, SO_PEERCRED, &peer, &n) < 0)
                return;
        s->stream.is_local = true;
        s->stream.uid = peer.uid;
}

static void name_end(const struct stream *s, bool is_own, char dest[static IO_REMOTE_MAX]) {
        union socket_address there = {};
        socklen_t n = sizeof(there);
        char host[INET6_ADDRSTRLEN];

        if ((is_own ? getsockname : getpeername)(s->fd, &there.sa, &n) < 0)
                return;
        if (there.sa.sa_family == AF_INET)
                (void) inet_ntop(AF_INET, &there.in.sin_addr, host, sizeof(host));
        else if (there.sa.sa_family != AF_INET6)
                return;
        else if (IN6_IS_ADDR_V4MAPPED(&there.in6.sin6_addr))
                (void) inet_ntop(AF_INET, there.in6.sin6_addr.s6_addr + 12, host, sizeof(host));
        else
                (void) inet_ntop(AF_INET6, &there.in6.sin6_addr, host, sizeof(host));
        (void) snprintf(dest,
                        IO_REMOTE_MAX,
                        strchr(host, ':') ? "[%s]:%u" : "%s:%u",
                        host,
                        ntohs(there.in.sin_port));
}

void stream_local_address(struct io_stream *stream, char dest[static IO_REMOTE_MAX]) {
        name_end(stream_of(stream), /* is_own= */ true, dest);
}

/* TLS */

static struct worker_pool *handshake_pool(const struct stream *s) {
        return s->context == s->loop->node_tls ? s->loop->node_handshakes : s->loop->handshakes;
}

static void end_handshake(struct stream *s, int r) {
        const struct tls_config *config = s->context ? tls_context_config(s->context) : NULL;
        const bool has_waited = !list_is_empty(&s->waiting_link);

        list_remove(&s->waiting_link);
        if (r == -EAGAIN && atomic_load(&s->is_overdue))
                r = -ETIMEDOUT;
        if (r == -EAGAIN) {
                register_events(s);
                return;
        }

        s->context = NULL;
        if (r == 0) {
                io_timer_cancel(s->stream.io, &s->next_timer);
                tls_conn_describe(s->tls, &s->stream);
                s->state = STREAM_OPEN;
                register_events(s);
                return;
        }

        s->stream.error_text = has_waited        ? "too many clients are connecting at once"
                               : r == -ETIMEDOUT ? "it did not complete the TLS handshake in time"
                                                 : tls_conn_text(s->tls);
        /* A probe that only connects is no failure. */
        if (config && config->on_failure && (has_waited || tls_conn_has_begun(s->tls)))
                config->on_failure(config->userdata,
                                   s->stream.remote,
                                   s->stream.error_text ?: strerrordesc_np(-r));
        break_stream(s, r);
}

static int run_handshake(struct io_job *job) {
        struct stream *s = CONTAINER_OF(job, struct stream, handshake);

        return atomic_load(&s->is_overdue) ? -ETIMEDOUT : tls_conn_handshake(s->tls, s->fd);
}

static bool is_client_handshake(const struct stream *s) {
        return s->context && handshake_pool(s) == s->loop->handshakes;
}

static void submit_handshake(struct stream *s) {
        if (s->context) { /* I5 */
                s->handshake.io = s->stream.io;
                if (worker_pool_submit(handshake_pool(s), &s->handshake) >= 0) {
                        s->loop->n_handshake_jobs += is_client_handshake(s);
                        register_events(s);
                        return;
                }
                s->handshake.io = NULL;
        }
        end_handshake(s, run_handshake(&s->handshake));
}

static void move_deadline(struct stream *s, usec_t usec) {
        /* The timer is set already, so this needs no memory. */
        (void) io_timer_set(s->stream.io, &s->next_timer, io_now(s->stream.io) + usec);
}

static void begin_newest_handshake(struct io_loop *l) {
        struct stream *s = list_last(&l->waiting_handshakes, struct stream, waiting_link);

        if (!s)
                return;
        list_remove(&s->waiting_link);
        s->stream.queued_usec = io_now(s->stream.io);
        move_deadline(s, STREAM_HANDSHAKE_USEC);
        if (poll(&(struct pollfd){ s->fd, POLLRDHUP, 0 }, 1, 0) > 0)
                end_handshake(s, -ECONNRESET); /* the client has given up */
        else
                submit_handshake(s);
}

static bool may_begin_handshake(const struct io_loop *l) {
        return !l->holds_handshakes && l->n_handshake_jobs < HANDSHAKE_JOBS_MAX;
}

static void on_handshake_timer(struct io_timer *t, void *userdata);

/* I8 */
static void begin_handshakes(struct io_loop *l) {
        struct io *io = &l->base.io;

        while (!list_is_empty(&l->waiting_handshakes) && may_begin_handshake(l))
                begin_newest_handshake(l);
        if (list_is_empty(&l->waiting_handshakes))
                io_timer_cancel(io, &l->handshake_timer);
        else if (!heap_node_is_linked(&l->handshake_timer.node)) {
                l->handshake_timer =
                        (struct io_timer){ .on_timer = on_handshake_timer, .userdata = l };
                (void) io_timer_set(io, &l->handshake_timer, io_now(io) + HELD_HANDSHAKE_USEC);
        }
}

static void on_handshake_timer(_unused_ struct io_timer *t, void *userdata) {
        struct io_loop *l = userdata;

        if (l->n_handshake_jobs == 0)
                begin_newest_handshake(l);
        begin_handshakes(l);
}

void stream_hold_handshakes(struct io_loop *l, bool holds) {
        if (l->holds_handshakes == holds)
                return;
        l->holds_handshakes = holds;
        begin_handshakes(l);
}

static void on_handshake_done(struct io_job *job, int r) {
        struct stream *s = CONTAINER_OF(job, struct stream, handshake);

        s->loop->n_handshake_jobs -= is_client_handshake(s);
        end_handshake(s, r);
        begin_handshakes(s->loop);
}

static void continue_handshake(struct stream *s) {
        if (io_job_is_pending(&s->handshake) || !list_is_empty(&s->waiting_link))
                return; /* I1 */

        if (!is_client_handshake(s) || tls_conn_has_begun(s->tls) || may_begin_handshake(s->loop)) {
                submit_handshake(s);
                return;
        }
        list_append(&s->loop->waiting_handshakes, &s->waiting_link);
        s->stream.queued_usec = USEC_INFINITY;
        move_deadline(s, HANDSHAKE_WAIT_USEC);
        register_events(s);
        begin_handshakes(s->loop);
}

static int begin_handshake(struct stream *s) {
        const int r = io_timer_set(s->stream.io,
                                   &s->next_timer,
                                   usec_add(io_now(s->stream.io), STREAM_HANDSHAKE_USEC));

        if (r < 0)
                return r;

        s->state = STREAM_HANDSHAKE;
        if (s->context)
                register_events(s);
        else
                continue_handshake(s);
        return 0;
}

int stream_start_tls(struct io_stream *stream, struct tls_context *context) {
        struct stream *s = stream_of(stream);
        int r;

        if (s->state != STREAM_OPEN || s->tls || s->offload || !context)
                return -EOPNOTSUPP;
        r = tls_conn_new(context, s->host, &s->tls);
        if (r < 0)
                return r;

        s->context = s->host ? NULL : context;
        r = begin_handshake(s);
        if (r < 0)
                break_stream(s, r);
        return r;
}

int stream_encrypt(struct io_stream *stream) {
        return stream_start_tls(stream, stream_of(stream)->loop->node_tls);
}

/* Ends a read or a write that returned @k, and adds it to @count. */
static ssize_t after_tls(struct stream *s, ssize_t k, uint64_t *count) {
        if (k > 0)
                *count += (uint64_t) k;
        s->stream.error_text = tls_conn_text(s->tls);
        if (!s->in_handler)
                register_events(s);
        return k;
}

/* Events */

static void on_connect_event(struct stream *s) {
        socklen_t n = sizeof(int);
        int error = 0;

        if (getsockopt(s->fd, SOL_SOCKET, SO_ERROR, &error, &n) < 0)
                error = errno;
        if (error == 0 && is_connected_to_itself(s->fd))
                error = ECONNREFUSED;
        if (error > 0) {
                try_next_place(s, -error);
                return;
        }

        io_timer_cancel(s->stream.io, &s->next_timer);
        s->places = mem_free(s->places);
        s->stream.n_addresses = (unsigned) (s->n_places - s->next_place + 1);
        s->state = STREAM_OPEN;
        note_peer(s);
        name_end(s, /* is_own= */ false, s->stream.remote);
        set_unsent(s, STREAM_UNSENT_BYTES);
        set_hurry(s);
        if (!s->tls)
                register_events(s);
        else if (begin_handshake(s) < 0)
                break_stream(s, -ENOMEM);
}

static void on_stream_event(struct loop_source *source, uint32_t revents) {
        struct stream *s = CONTAINER_OF(source, struct stream, source);
        unsigned events = 0;

        if (s->state == STREAM_CONNECTING) {
                on_connect_event(s);
                return;
        }
        if (s->state == STREAM_HANDSHAKE) {
                continue_handshake(s);
                return;
        }

        if (revents & (EPOLLIN | EPOLLHUP | EPOLLERR))
                events |= IO_STREAM_READABLE;
        if (revents & (EPOLLOUT | EPOLLHUP | EPOLLERR))
                events |= IO_STREAM_WRITABLE;
        if (s->tls && (events & IO_STREAM_WRITABLE) && tls_conn_has_output(s->tls) &&
            tls_conn_flush(s->tls) == -EAGAIN)
                events &= ~IO_STREAM_WRITABLE;
        events &= s->wanted;

        if (events == 0 || tell(s, events))
                register_events(s);
}

void stream_loop_done(struct io_loop *l) {
        if (heap_node_is_linked(&l->handshake_timer.node))
                io_timer_cancel(&l->base.io, &l->handshake_timer);
        /* A name server may take its time; nobody waits for it any more. */
        LIST_FOREACH(&l->lookups, lookup, struct lookup, link) {
                list_remove(&lookup->link);
                lookup->job.done = on_left;
                if (worker_pool_leave(l->resolvers, &lookup->job))
                        free_lookup(lookup);
        }
}

/* Takes @fd on success. */
static int watch_socket(struct stream *s, int fd, uint32_t events) {
        const int r = io_loop_watch(s->loop, &s->source, fd, events);

        if (r < 0)
                return r;

        s->fd = fd;
        s->registered = events;
        return 0;
}

/* Return: 0 under way; negative: not to this one. */
static int begin_connect(struct stream *s, const struct place *p) {
        _cleanup_(fd_closep) int fd = -EBADF;
        int r;

        fd = socket(p->address.sa.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        if (fd < 0)
                return -errno;

        /* unix(7): EAGAIN says that its queue is full; to those who read a stream it would mean
         * "not now". */
        if (connect(fd, &p->address.sa, p->n_bytes) < 0 && errno != EINPROGRESS && errno != EINTR)
                return errno == EAGAIN ? -ECONNREFUSED : -errno;

        r = watch_socket(s, fd, EPOLLOUT);
        if (r < 0)
                return r;

        TAKE_FD(fd);
        return 0;
}

static void on_next_timer(_unused_ struct io_timer *t, void *userdata) {
        struct stream *s = userdata;

        if (s->state != STREAM_HANDSHAKE) {
                try_next_place(s, -ETIMEDOUT);
                return;
        }
        atomic_store(&s->is_overdue, true);
        if (!io_job_is_pending(&s->handshake))
                end_handshake(s, -ETIMEDOUT);
}

/* @error: what became of the one before, or 0. */
static void try_next_place(struct stream *s, int error) {
        drop_socket(s);
        io_timer_cancel(s->stream.io, &s->next_timer);

        for (s->state = STREAM_CONNECTING; s->next_place < s->n_places;) {
                const struct place *p = &s->places[s->next_place++];
                int r;

                s->stream.address = p->checksum;
                r = begin_connect(s, p);
                if (r < 0) {
                        error = r;
                        continue;
                }

                /* Without memory for the timer the kernel's own, longer time counts. */
                if (s->next_place < s->n_places)
                        (void) io_timer_set(s->stream.io,
                                            &s->next_timer,
                                            usec_add(io_now(s->stream.io),
                                                     STREAM_SILENT_USEC / (s->n_places - 1)));
                return;
        }

        break_stream(s, error);
}

/* Return: 0; what getaddrinfo(3) says, as a negative errno. */
static int look_up(struct lookup *lookup, int flags) {
        const struct addrinfo hints = {
                .ai_family = AF_UNSPEC,
                .ai_socktype = SOCK_STREAM,
                .ai_flags = flags | AI_NUMERICSERV,
        };
        struct addrinfo *all;
        int r;

        r = getaddrinfo(lookup->host, lookup->port, &hints, &all);
        if (r == EAI_MEMORY)
                return -ENOMEM;
        if (r != 0)
                return -ENXIO;

        for (const struct addrinfo *a = all; a && lookup->n_places < ADDRESSES_MAX;
             a = a->ai_next) {
                struct place *p = &lookup->places[lookup->n_places];

                if (a->ai_addrlen > sizeof(p->address))
                        continue;
                memcpy(&p->address, a->ai_addr, a->ai_addrlen);
                p->n_bytes = a->ai_addrlen;
                p->checksum = crc32c(0, &p->address, p->n_bytes);
                lookup->n_places++;
        }
        freeaddrinfo(all);

        return lookup->n_places > 0 ? 0 : -ENXIO;
}

static int compare_turns(const void *a, const void *b) {
        return CMP(((const struct place *) a)->turn, ((const struct place *) b)->turn);
}

static int take_places(struct stream *s, const struct lookup *lookup) {
        s->places = mem_dup(lookup->places, lookup->n_places * sizeof(struct place));
        if (!s->places)
                return -ENOMEM;

        s->n_places = lookup->n_places;
        if (s->avoided == 0)
                return 0;
        /* Name servers give them in another order each time. By their checksums it is the same one, from the
         * one behind that which is avoided round to it. */
        for (size_t i = 0; i < s->n_places; i++)
                s->places[i].turn = s->places[i].checksum - s->avoided - 1;
        qsort(s->places, s->n_places, sizeof(struct place), compare_turns);
        return 0;
}

/* Without a word in resolv.conf(5) one that is dead has 5 s, each time: longer than a connection may take, so
 * none would ever stand, though the others know the name. What is set here is this thread's own. */
static void hurry_resolver(void) {
        if (res_init() < 0 || _res.retrans != RES_TIMEOUT)
                return;

        _res.retrans = RESOLVER_SEC;
        _res.retry = RESOLVER_ROUNDS;
}

static int run_lookup(struct io_job *job) {
        hurry_resolver();
        return look_up(CONTAINER_OF(job, struct lookup, job), /* flags= */ 0);
}

static void on_looked_up(struct io_job *job, int r) {
        struct lookup *lookup = CONTAINER_OF(job, struct lookup, job);

        LIST_FOREACH(&lookup->loop->streams, s, struct stream, link)
                if (s->lookup == lookup) {
                        s->lookup = NULL;
                        try_next_place(s, r < 0 ? r : take_places(s, lookup));
                }
        free_lookup(lookup);
}

static int begin_lookup(struct stream *s, const struct address *a) {
        struct io_loop *l = s->loop;
        struct lookup *lookup;
        int r;

        lookup = new0(struct lookup, 1);
        if (!lookup)
                return -ENOMEM;

        list_init(&lookup->link);
        lookup->loop = l;
        lookup->job.run = run_lookup;
        lookup->job.done = on_looked_up;
        snprintf(lookup->port, sizeof(lookup->port), "%u", a->port);
        lookup->host = mem_strdup(a->via ?: a->host);
        if (!lookup->host) {
                free_lookup(lookup);
                return -ENOMEM;
        }

        s->avoided = a->avoided;
        /* What is an address already needs no thread. */
        if (look_up(lookup, AI_NUMERICHOST) >= 0) {
                r = take_places(s, lookup);
                free_lookup(lookup);
                if (r >= 0)
                        try_next_place(s, r);
                return r;
        }

        LIST_FOREACH(&l->lookups, other, struct lookup, link)
                if (streq(other->host, lookup->host) && streq(other->port, lookup->port)) {
                        free_lookup(lookup);
                        s->lookup = other;
                        return 0;
                }

        lookup->job.io = &l->base.io;
        lookup->job.lane = IO_LANE_BACKGROUND;
        r = worker_pool_submit(l->resolvers, &lookup->job);
        if (r < 0) {
                free_lookup(lookup);
                return r;
        }

        list_append(&l->lookups, &lookup->link);
        s->lookup = lookup;
        return 0;
}

static int begin_local(struct stream *s, const char *path) {
        size_t n = strlen(path);

        if (n >= sizeof(((struct sockaddr_un *) NULL)->sun_path)) {
                try_next_place(s, -ENAMETOOLONG);
                return 0;
        }

        s->places = new0(struct place, 1);
        if (!s->places)
                return -ENOMEM;

        s->places[0].address.un.sun_family = AF_UNIX;
        memcpy(s->places[0].address.un.sun_path, path, n + 1);
        s->places[0].n_bytes = sizeof(struct sockaddr_un);
        s->n_places = 1;
        try_next_place(s, 0);
        return 0;
}

static struct stream *new_stream(struct io_loop *l, io_stream_handler_t handler, void *userdata) {
        struct stream *s;

        s = new0(struct stream, 1);
        if (!s)
                return NULL;

        s->stream.io = &l->base.io;
        s->stream.handler = handler;
        s->stream.userdata = userdata;
        s->loop = l;
        s->fd = -EBADF;
        s->source.on_ready = on_stream_event;
        s->next_timer.on_timer = on_next_timer;
        s->next_timer.userdata = s;
        s->handshake.run = run_handshake;
        s->handshake.done = on_handshake_done;
        s->handshake.lane = IO_LANE_BACKGROUND;
        list_init(&s->broken_link);
        list_init(&s->waiting_link);
        list_append(&l->streams, &s->link);
        return s;
}

int stream_connect(struct io *io,
                   const struct address *a,
                   io_stream_handler_t handler,
                   void *userdata,
                   struct io_stream **ret) {
        struct stream *s;
        int r;

        assert(a->path || a->host);

        s = new_stream(loop_of(io), handler, userdata);
        if (!s)
                return -ENOMEM;

        s->host = mem_strdup(a->host ?: "localhost");
        r = s->host ? 0 : -ENOMEM;
        if (r >= 0 && s->loop->client_tls &&
            !(a->path && tls_context_config(s->loop->client_tls)->ca_text))
                r = tls_conn_new(s->loop->client_tls, s->host, &s->tls);
        if (r >= 0)
                r = a->path ? begin_local(s, a->path) : begin_lookup(s, a);
        if (r < 0) {
                stream_close(&s->stream);
                return r;
        }

        *ret = &s->stream;
        return 0;
}

int stream_adopt(struct io_loop *l,
                 int fd,
                 io_stream_handler_t handler,
                 void *userdata,
                 struct io_stream **ret) {
        struct stream *s;
        int flags, r;

        assert(l);
        assert(ret);

        flags = fcntl(fd, F_GETFL);
        if (flags < 0 || fcntl(fd, F_SETFL, flags | O_NONBLOCK) < 0)
                return -errno;

        s = new_stream(l, handler, userdata);
        if (!s)
                return -ENOMEM;

        s->state = STREAM_OPEN;
        r = watch_socket(s, fd, /* events= */ 0);
        if (r < 0) {
                stream_close(&s->stream);
                return r;
        }
        note_peer(s);
        name_end(s, /* is_own= */ false, s->stream.remote);

        *ret = &s->stream;
        return 0;
}

/* Reading and writing */

ssize_t socket_read(int fd, void *p, size_t n) {
        for (;;) {
                const ssize_t k = recv(fd, p, n, MSG_DONTWAIT);

                if (k >= 0 || errno != EINTR)
                        return k >= 0 ? k : -errno;
        }
}

ssize_t socket_writev(int fd, const struct iovec *iov, size_t n_iov) {
        const struct msghdr message = {
                .msg_iov = (struct iovec *) iov,
                .msg_iovlen = MIN(n_iov, (size_t) IOV_MAX),
        };

        for (;;) {
                const ssize_t k = sendmsg(fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL);

                if (k >= 0 || errno != EINTR)
                        return k >= 0 ? k : -errno;
        }
}

/* The kernel widens a receive window once per round trip, but a connection that begins with small requests makes it
 * overestimate that time tenfold. A high low-water mark enlarges the buffer at once, and unlike SO_RCVBUF it leaves
 * the automatic tuning on. Returns @k, the result of a read. */
static ssize_t widen_window(struct stream *s, ssize_t k) {
        struct tcp_info info;

        if (k <= 0 || s->early_bytes >= STREAM_BULK_BYTES)
                return k;
        s->early_bytes += (size_t) k;
        if (s->early_bytes >= STREAM_BULK_BYTES &&
            getsockopt(s->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof(info) }) >= 0 &&
            info.tcpi_rtt >= STREAM_FAR_USEC &&
            setsockopt(s->fd,
                       SOL_SOCKET,
                       SO_RCVLOWAT,
                       &(int){ STREAM_FAR_WINDOW_BYTES },
                       sizeof(int)) >= 0)
                (void) setsockopt(s->fd, SOL_SOCKET, SO_RCVLOWAT, &(int){ 1 }, sizeof(int));
        return k;
}

ssize_t stream_read(struct io_stream *stream, void *p, size_t n) {
        struct stream *s = stream_of(stream);
        ssize_t k;

        assert(n > 0);

        if (s->error < 0)
                return s->error;
        if (s->state != STREAM_OPEN)
                return -EAGAIN;
        if (s->tls && !s->offload)
                return after_tls(
                        s, widen_window(s, tls_conn_read(s->tls, p, n)), &s->loop->received_bytes);

        k = s->offload ? offload_read(s->offload, p, n) : socket_read(s->fd, p, n);
        if (k == IO_TLS_FAILED && s->tls)
                s->stream.error_text = tls_conn_text(s->tls); /* it does not change any more */
        if (k >= 0)
                s->loop->received_bytes += (uint64_t) k;
        else if (k != -EAGAIN)
                s->error = (int) k; /* the kernel tells it once only */
        else if (s->offload && !(s->wanted & IO_STREAM_READABLE))
                (void) offload_poll(s->offload, IO_STREAM_READABLE); /* for the next read */
        return widen_window(s, k);
}

ssize_t stream_writev(struct io_stream *stream, const struct iovec *iov, size_t n_iov) {
        struct stream *s = stream_of(stream);
        ssize_t k;

        if (s->error < 0)
                return s->error;
        if (s->state != STREAM_OPEN)
                return -EAGAIN;
        if (s->tls && !s->offload)
                return after_tls(s, tls_conn_writev(s->tls, iov, n_iov), &s->loop->sent_bytes);

        k = s->offload ? offload_writev(s->offload, iov, n_iov) : socket_writev(s->fd, iov, n_iov);
        if (k > 0)
                s->loop->sent_bytes += (uint64_t) k;
        return k; /* an error is not kept: what the peer said before may still be read */
}

/* I/O threads */

static void on_offload_change(void *userdata) {
        struct stream *s = userdata;
        const unsigned events = offload_poll(s->offload, s->wanted);

        if (events != 0 && tell(s, events))
                register_events(s);
}

bool stream_offload(struct io_stream *stream) {
        struct stream *s = stream_of(stream);

        if (s->state != STREAM_OPEN || s->error < 0 || s->offload)
                return s->offload != NULL;

        s->offload = offload_new(s->loop, s->fd, s->tls, on_offload_change, s);
        if (!s->offload)
                return false;

        io_loop_unwatch(s->loop, &s->source, s->fd); /* I7 */
        if (!s->in_handler)
                register_events(s);
        return true;
}

void stream_expect(struct io_stream *stream, void *p, size_t n) {
        offload_expect(stream_of(stream)->offload, p, n);
}

void stream_recall(struct io_stream *stream) {
        offload_recall(stream_of(stream)->offload);
}

void stream_want(struct io_stream *stream, unsigned events) {
        struct stream *s = stream_of(stream);

        s->wanted = events;
        if (s->state == STREAM_BROKEN) {
                if (events != 0)
                        loop_arm_late(s->loop);
        } else if (s->state == STREAM_OPEN && !s->in_handler) /* else when the handler returns */
                register_events(s);
}

void stream_finish(struct io_stream *stream) {
        struct stream *s = stream_of(stream);

        if (s->offload)
                offload_finish(s->offload);
        else if (s->state == STREAM_OPEN && s->tls) {
                tls_conn_finish(s->tls);
                register_events(s);
        } else if (s->state == STREAM_OPEN && s->error == 0)
                (void) shutdown(s->fd, SHUT_WR); /* where the peer has gone, reading tells */
}

void stream_hurry(struct io_stream *stream) {
        struct stream *s = stream_of(stream);

        s->is_in_hurry = true;
        if (s->state == STREAM_OPEN || s->state == STREAM_HANDSHAKE)
                set_hurry(s);
}

struct io_segments stream_segments(struct io_stream *stream) {
        return socket_segments(stream_of(stream)->fd);
}

void stream_close(struct io_stream *stream) {
        struct stream *s = stream_of(stream);

        if (s->is_gone)
                *s->is_gone = true; /* I2 */
        offload_free(s->offload);
        list_remove(&s->waiting_link);
        if (io_job_is_pending(&s->handshake)) {
                s->loop->n_handshake_jobs -= is_client_handshake(s);
                worker_pool_cancel(handshake_pool(s), &s->handshake);
        }
        if (s->state == STREAM_OPEN && s->tls)
                tls_conn_finish(s->tls);
        io_timer_cancel(s->stream.io, &s->next_timer);
        drop_socket(s);
        tls_conn_free(s->tls);
        mem_free(s->host);
        list_remove(&s->broken_link);
        list_remove(&s->link);
        mem_free(s->places);
        mem_free(s);
}

void stream_tell_broken(struct io_loop *l) {
        size_t n = 0;

        LIST_FOREACH(&l->broken, s, struct stream, broken_link)
                n++;

        for (; n > 0; n--) {
                struct stream *s = list_pop(&l->broken, struct stream, broken_link);

                if (!s) /* a handler closed it */
                        return;
                if (s->offload) { /* I6 */
                        on_offload_change(s);
                        continue;
                }
                if (s->state == STREAM_OPEN) { /* I6 */
                        if ((s->wanted & IO_STREAM_READABLE) && tls_conn_has_input(s->tls) &&
                            tell(s, IO_STREAM_READABLE))
                                register_events(s);
                        continue;
                }

                list_append(&l->broken, &s->broken_link);
                if (s->wanted != 0 && tell(s, s->wanted) && s->wanted != 0)
                        loop_arm_late(l);
        }
}
