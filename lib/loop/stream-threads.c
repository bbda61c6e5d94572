/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stream has one slot for input and one for output, which the loop and the thread use in turns.
 *
 *  I1  Only the side whose turn it is touches a slot, and the memory that the slot points to.
 *  I2  A side that has to wait for its turn marks it with TURN_AWAITED. The other side then queues the stream
 *      when it passes the turn. Nobody is woken for a turn that it does not wait for.
 *  I3  The thread holds o->busy while it uses the socket, the TLS state or a slot. The loop takes that mutex only
 *      to recall the stream, after which the thread leaves all three alone.
 *  I4  t->mutex guards the lists of a thread. It is taken after o->busy, and never held during a system call.
 *  I5  The thread frees a closed stream, because it may have a pointer to it from epoll or from its queue.
 *  I6  The threads allocate no buffers. Large reads and writes use the owner's memory, which its budgets cover, so
 *      a slow reader holds nothing that other streams need.
 */
#include "loop/stream-threads.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "loop/loop.h"
#include "loop/stream.h"
#include "loop/tls-conn.h"

#define BATCH_MAX 64u
#define IOVECS_MAX 64u
/* The most that one turn moves. It bounds the wait of the thread's other streams, and that of a recall. */
#define TURN_BYTES ((size_t) 1 << 20)
#define SOCKET_EVENTS (EPOLLIN | EPOLLRDHUP | EPOLLET)

enum {
        TURN_LOOP = 0,
        TURN_THREAD = 1,
        TURN_AWAITED = 2,
};

struct input {
        atomic_uint turn;
        uint8_t *p;
        size_t n_room, n_filled, n_taken;
        bool is_borrowed;
        bool has_more;  /* the socket had more than there was room for */
        bool has_ended; /* permanent, with this result of a read: */
        int error;
        uint8_t *ahead; /* OFFLOAD_AHEAD_BYTES, or NULL */
        uint8_t bytes[OFFLOAD_IN_BYTES];
};

struct output {
        atomic_uint turn;
        size_t n_iov; /* 0: the bytes were copied */
        size_t n_bytes, n_sent;
        int error; /* permanent */
        union {
                struct iovec iov[IOVECS_MAX];
                uint8_t bytes[OFFLOAD_OUT_BYTES];
        };
};

struct offload {
        struct stream_thread *thread;
        int fd;
        struct tls_conn *tls;
        void (*on_change)(void *userdata);
        void *userdata;
        struct list taken_link;             /* threads->taken */
        struct list work_link, change_link; /* I4 */
        atomic_bool is_finishing;

        pthread_mutex_t busy; /* I3; it guards the following flags */
        bool is_recalled;
        bool is_readable; /* epoll reports only changes */
        bool has_hung_up;
        bool is_watching_room;
        bool is_finished;

        struct output out;
        struct input in;
};

struct stream_thread {
        /* The loop's. */
        struct stream_threads *threads;
        struct loop_source source;
        pthread_t id;
        bool is_started;
        bool has_new_work;
        size_t n_streams;

        int epoll_fd;
        int work_fd, change_fd; /* eventfds; they are edge-triggered, and never read */
        atomic_bool is_sleeping;

        pthread_mutex_t mutex; /* I4 */
        struct list work;      /* streams that the thread must look at */
        struct list changes;   /* streams that the loop must look at */
        struct list closed;    /* I5; by work_link */
        bool is_loop_woken;    /* for the current changes */
        bool is_stopping;
};

struct stream_threads {
        struct list taken; /* changes that the loop is handling */
        unsigned n_ahead_buffers;
        struct stream_threads_usage usage;
        unsigned n;
        struct stream_thread *all[STREAM_THREADS_MAX];
};

/* Turns */

static bool has_turn(atomic_uint *turn, unsigned side) {
        return (atomic_load(turn) & TURN_THREAD) == side;
}

/* Like has_turn(), but asks for a notification if it returns false (I2). */
static bool await_turn(atomic_uint *turn, unsigned side) {
        unsigned now = atomic_load(turn);

        if ((now & TURN_THREAD) == side)
                return true;
        /* The exchange fails only if the turn has just been passed. */
        return !(now & TURN_AWAITED) &&
               !atomic_compare_exchange_strong(turn, &now, now | TURN_AWAITED);
}

/* Returns whether the other side waits for it. */
static bool pass_turn(atomic_uint *turn, unsigned to) {
        return atomic_exchange(turn, to) & TURN_AWAITED;
}

static void signal_fd(int fd) {
        const int r = eventfd_write(fd, 1);

        assert(r >= 0); /* it would have to count to 2^64 first */
}

static void enqueue(struct stream_thread *t, struct list *queue, struct list *link) {
        pthread_mutex_lock(&t->mutex);
        if (list_is_empty(link))
                list_append(queue, link);
        pthread_mutex_unlock(&t->mutex);
}

/* The thread's side */

static ssize_t write_socket(struct offload *o, const struct iovec *iov, size_t n_iov) {
        return o->tls ? tls_conn_writev(o->tls, iov, n_iov) : socket_writev(o->fd, iov, n_iov);
}

/* Copied bytes are sent completely. Borrowed ones go back after any progress, which their owner may be timing.
 * Returns whether the slot is done. */
static bool send_slot(struct offload *o) {
        struct output *out = &o->out;
        ssize_t k;

        do {
                if (out->n_iov > 0)
                        k = write_socket(o, out->iov, out->n_iov);
                else
                        k = write_socket(o,
                                         &(struct iovec){ out->bytes + out->n_sent,
                                                          out->n_bytes - out->n_sent },
                                         1);
                if (k > 0)
                        out->n_sent += (size_t) k;
        } while (k > 0 && out->n_iov == 0 && out->n_sent < out->n_bytes);

        if (k < 0 && k != -EAGAIN)
                out->error = (int) k;
        return k != -EAGAIN;
}

static void watch_room(struct offload *o, bool is_needed) {
        struct epoll_event e = { .events = SOCKET_EVENTS | (is_needed ? EPOLLOUT : 0),
                                 .data.ptr = o };
        int r;

        if (is_needed == o->is_watching_room)
                return;

        r = epoll_ctl(o->thread->epoll_fd, EPOLL_CTL_MOD, o->fd, &e);
        assert(r >= 0); /* it is registered, so nothing is allocated */
        o->is_watching_room = is_needed;
}

/* Returns whether the loop must be notified. */
static bool serve_output(struct offload *o, bool *ret_is_blocked) {
        const bool is_finishing = atomic_load(&o->is_finishing); /* before the last write is seen */
        bool is_awaited = false;

        *ret_is_blocked = false;
        if (has_turn(&o->out.turn, TURN_THREAD)) {
                if (send_slot(o))
                        is_awaited = pass_turn(&o->out.turn, TURN_LOOP);
                else
                        *ret_is_blocked = true;
        }
        if (is_finishing && !o->is_finished && !*ret_is_blocked) {
                o->is_finished = true;
                if (o->tls)
                        tls_conn_finish(o->tls);
                else
                        (void) shutdown(o->fd, SHUT_WR);
        }
        if (o->tls && tls_conn_has_output(o->tls) && tls_conn_flush(o->tls) == -EAGAIN)
                *ret_is_blocked = true;
        return is_awaited;
}

/* Returns whether the loop must be notified. */
static bool serve_input(struct offload *o) {
        struct input *in = &o->in;
        ssize_t k;

        if (!o->is_readable || !await_turn(&in->turn, TURN_THREAD))
                return false;

        k = o->tls ? tls_conn_read(o->tls, in->p, in->n_room)
                   : socket_read(o->fd, in->p, in->n_room);
        in->n_filled = k > 0 ? (size_t) k : 0;
        in->has_more = in->n_filled == in->n_room;
        in->has_ended = k <= 0 && k != -EAGAIN;
        in->error = in->has_ended ? (int) k : 0;
        /* A short read has emptied the socket, but the end may have come with the same event. */
        o->is_readable =
                k > 0 && (in->has_more || o->has_hung_up || (o->tls && tls_conn_has_input(o->tls)));

        if (k == -EAGAIN && in->p != in->ahead)
                return false; /* but an idle stream must not keep the large buffer */
        return pass_turn(&in->turn, TURN_LOOP | (o->is_readable ? TURN_AWAITED : 0));
}

static void wake_loop(struct stream_thread *t) {
        bool is_needed;

        pthread_mutex_lock(&t->mutex);
        is_needed = !t->is_loop_woken && !list_is_empty(&t->changes);
        t->is_loop_woken |= is_needed;
        pthread_mutex_unlock(&t->mutex);
        if (is_needed)
                signal_fd(t->change_fd);
}

static void serve(struct stream_thread *t, struct offload *o, uint32_t events) {
        bool has_changed, is_blocked;

        pthread_mutex_lock(&o->busy);
        if (!o->is_recalled) {
                o->has_hung_up |= (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
                o->is_readable |= (events & ~(uint32_t) EPOLLOUT) != 0;
                /* In this order, because a TLS read can cause output. */
                has_changed = serve_input(o);
                has_changed |= serve_output(o, &is_blocked);
                watch_room(o, is_blocked);
                if (has_changed)
                        enqueue(t, &t->changes, &o->change_link);
        }
        pthread_mutex_unlock(&o->busy);
}

static void serve_work(struct stream_thread *t) {
        struct offload *batch[BATCH_MAX];
        size_t n = 0;

        pthread_mutex_lock(&t->mutex);
        while (n < BATCH_MAX && !list_is_empty(&t->work))
                batch[n++] = list_pop(&t->work, struct offload, work_link);
        pthread_mutex_unlock(&t->mutex);

        for (size_t i = 0; i < n; i++)
                serve(t, batch[i], /* events= */ 0);
}

static void destroy(struct offload *o) {
        pthread_mutex_destroy(&o->busy);
        mem_free(o);
}

/* Frees the closed streams, and decides whether to sleep. Returns false if the thread is to end. */
static bool prepare_wait(struct stream_thread *t, int *ret_timeout_ms) {
        struct list closed;
        bool is_stopping;

        list_init(&closed);
        pthread_mutex_lock(&t->mutex);
        for (struct offload *o; (o = list_pop(&t->closed, struct offload, work_link));)
                list_append(&closed, &o->work_link);
        *ret_timeout_ms = list_is_empty(&t->work) ? -1 : 0;
        atomic_store(&t->is_sleeping, *ret_timeout_ms < 0);
        is_stopping = t->is_stopping;
        pthread_mutex_unlock(&t->mutex);

        LIST_FOREACH(&closed, o, struct offload, work_link)
                destroy(o); /* I5 */
        return !is_stopping;
}

static void *thread_main(void *userdata) {
        struct stream_thread *t = userdata;

        (void) pthread_setname_np(pthread_self(), "drmq-io");

        for (int timeout_ms; prepare_wait(t, &timeout_ms);) {
                struct epoll_event ready[BATCH_MAX];
                const int n = epoll_wait(t->epoll_fd, ready, BATCH_MAX, timeout_ms);

                assert(n >= 0 || errno == EINTR);
                atomic_store(&t->is_sleeping, false);
                for (int i = 0; i < n; i++)
                        if (ready[i].data.ptr)
                                serve(t, ready[i].data.ptr, ready[i].events);
                wake_loop(t);
                serve_work(t);
                wake_loop(t);
        }
        return NULL;
}

/* The loop's side */

static void wake_thread(struct stream_thread *t) {
        t->has_new_work = false;
        if (atomic_exchange(&t->is_sleeping, false))
                signal_fd(t->work_fd);
}

void stream_threads_wake(struct io_loop *l) {
        for (unsigned i = 0; l->threads && i < l->threads->n; i++)
                if (l->threads->all[i]->has_new_work)
                        wake_thread(l->threads->all[i]);
}

static void notify_thread(struct offload *o) {
        enqueue(o->thread, &o->thread->work, &o->work_link);
        o->thread->has_new_work = true;
}

static void on_changes(struct loop_source *source, _unused_ uint32_t events) {
        struct stream_thread *t = CONTAINER_OF(source, struct stream_thread, source);
        struct list *taken = &t->threads->taken;

        pthread_mutex_lock(&t->mutex);
        for (struct offload *o; (o = list_pop(&t->changes, struct offload, change_link));)
                list_append(taken, &o->taken_link);
        t->is_loop_woken = false;
        pthread_mutex_unlock(&t->mutex);

        /* A handler may close any stream, which removes it from the list. */
        for (struct offload *o; (o = list_pop(taken, struct offload, taken_link));)
                o->on_change(o->userdata);
}

static void set_ahead(struct offload *o, bool is_needed) {
        unsigned *n_buffers = &o->thread->threads->n_ahead_buffers;

        if (!is_needed && o->in.ahead) {
                o->in.ahead = mem_free(o->in.ahead);
                --*n_buffers;
        } else if (is_needed && !o->in.ahead && *n_buffers < OFFLOAD_AHEAD_BUFFERS_MAX) {
                o->in.ahead = mem_alloc(OFFLOAD_AHEAD_BYTES);
                *n_buffers += o->in.ahead != NULL;
        }
}

static bool has_input(const struct input *in) {
        return in->n_taken < in->n_filled || in->has_ended;
}

/* @p: the owner's memory, or NULL. */
static void request_input(struct offload *o, void *p, size_t n) {
        struct input *in = &o->in;

        /* After a large frame, probably another follows: copy only as much as shows its length. */
        set_ahead(o, !p && in->has_more && !in->is_borrowed);
        in->is_borrowed = p != NULL;
        in->p = p ?: in->ahead ?: in->bytes;
        in->n_room = p ? MIN(n, TURN_BYTES) : in->ahead ? OFFLOAD_AHEAD_BYTES : OFFLOAD_IN_BYTES;
        in->n_filled = in->n_taken = 0;
        if (pass_turn(&in->turn, TURN_THREAD | TURN_AWAITED))
                notify_thread(o);
}

unsigned offload_poll(struct offload *o, unsigned wanted) {
        unsigned events = 0;

        if ((wanted & IO_STREAM_READABLE) && has_turn(&o->in.turn, TURN_LOOP)) {
                if (has_input(&o->in))
                        events |= IO_STREAM_READABLE;
                else
                        request_input(o, NULL, 0);
        }
        if ((wanted & IO_STREAM_WRITABLE) && await_turn(&o->out.turn, TURN_LOOP))
                events |= IO_STREAM_WRITABLE;
        return events;
}

ssize_t offload_read(struct offload *o, void *p, size_t n) {
        struct input *in = &o->in;

        if (!has_turn(&in->turn, TURN_LOOP) || !has_input(in))
                return -EAGAIN;
        if (in->has_ended)
                return in->error;

        n = MIN(n, in->n_filled - in->n_taken);
        if (in->is_borrowed)
                assert(p == in->p && n == in->n_filled);
        else
                memcpy(p, in->p + in->n_taken, n);
        in->n_taken += n;
        if (in->n_taken == in->n_filled && !in->has_more)
                set_ahead(o, false);
        return (ssize_t) n;
}

void offload_expect(struct offload *o, void *p, size_t n) {
        if (has_turn(&o->in.turn, TURN_LOOP) && !has_input(&o->in))
                request_input(o, p, n);
}

/* Returns the number of bytes that were copied; 0 if they were borrowed, or if there are none. */
static size_t fill_output(struct output *out, const struct iovec *iov, size_t n_iov) {
        size_t n_bytes = 0;

        for (size_t i = 0; i < n_iov; i++)
                n_bytes += iov[i].iov_len;

        out->n_iov = out->n_bytes = out->n_sent = 0;
        for (size_t i = 0; i < n_iov && out->n_iov < IOVECS_MAX && out->n_bytes < TURN_BYTES; i++) {
                const size_t n = MIN(iov[i].iov_len, TURN_BYTES - out->n_bytes);

                if (n == 0)
                        continue;
                if (n_bytes > OFFLOAD_OUT_BYTES)
                        out->iov[out->n_iov++] = (struct iovec){ iov[i].iov_base, n };
                else
                        memcpy(out->bytes + out->n_bytes, iov[i].iov_base, n);
                out->n_bytes += n;
        }
        return out->n_iov > 0 ? 0 : n_bytes;
}

ssize_t offload_writev(struct offload *o, const struct iovec *iov, size_t n_iov) {
        struct output *out = &o->out;
        size_t n_copied;

        if (atomic_load(&o->is_finishing))
                return -EPIPE;
        if (!has_turn(&out->turn, TURN_LOOP))
                return -EAGAIN;
        if (out->error < 0)
                return out->error;
        if (out->n_iov > 0) {
                out->n_iov = 0;
                return (ssize_t) out->n_sent;
        }
        if (o->is_recalled)
                return write_socket(o, iov, n_iov);

        n_copied = fill_output(out, iov, n_iov);
        if (out->n_bytes == 0)
                return 0;
        (void) pass_turn(&out->turn, TURN_THREAD);
        notify_thread(o);
        return n_copied > 0 ? (ssize_t) n_copied : -EAGAIN;
}

void offload_finish(struct offload *o) {
        atomic_store(&o->is_finishing, true);
        notify_thread(o);
}

static struct stream_thread *least_busy(const struct stream_threads *threads) {
        struct stream_thread *t = threads->all[0];

        for (unsigned i = 1; i < threads->n; i++)
                if (threads->all[i]->n_streams < t->n_streams)
                        t = threads->all[i];
        return t;
}

struct offload *offload_new(struct io_loop *l,
                            int fd,
                            struct tls_conn *tls,
                            void (*on_change)(void *userdata),
                            void *userdata) {
        struct offload *o = l->threads ? new0(struct offload, 1) : NULL;
        int r;

        if (!o)
                return NULL;

        pthread_mutex_init(&o->busy, NULL);
        pthread_mutex_lock(&o->busy); /* the thread gets the pointer from epoll */
        o->thread = least_busy(l->threads);
        o->fd = fd;
        o->tls = tls;
        o->on_change = on_change;
        o->userdata = userdata;
        o->is_readable = true; /* epoll knows nothing of what @tls holds */
        list_init(&o->taken_link);
        list_init(&o->work_link);
        list_init(&o->change_link);
        r = epoll_ctl(o->thread->epoll_fd,
                      EPOLL_CTL_ADD,
                      fd,
                      &(struct epoll_event){ .events = SOCKET_EVENTS, .data.ptr = o });
        pthread_mutex_unlock(&o->busy);
        if (r < 0) {
                destroy(o);
                return NULL;
        }

        o->thread->n_streams++;
        l->threads->usage.n_streams++;
        l->threads->usage.n_ever_streams++;
        notify_thread(o);
        return o;
}

void offload_recall(struct offload *o) {
        struct stream_thread *t = o->thread;
        bool is_blocked;

        if (o->is_recalled)
                return;

        pthread_mutex_lock(&o->busy);
        o->is_recalled = true; /* I3 */
        pthread_mutex_unlock(&o->busy);
        (void) epoll_ctl(t->epoll_fd, EPOLL_CTL_DEL, o->fd, NULL);

        pthread_mutex_lock(&t->mutex);
        list_remove(&o->work_link);
        list_remove(&o->change_link);
        pthread_mutex_unlock(&t->mutex);
        list_remove(&o->taken_link);

        (void) serve_output(o, &is_blocked);
}

void offload_free(struct offload *o) {
        struct stream_thread *t;

        if (!o)
                return;

        t = o->thread;
        offload_recall(o);
        set_ahead(o, false);
        t->n_streams--;
        t->threads->usage.n_streams--;
        t->has_new_work = true;
        enqueue(t, &t->closed, &o->work_link); /* I5 */
}

/* Start and stop */

static int start_thread(struct io_loop *l, struct stream_thread *t) {
        struct epoll_event work = { .events = EPOLLIN | EPOLLET };
        sigset_t all, before;
        int r;

        t->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
        if (t->epoll_fd < 0)
                return -errno;
        t->work_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (t->work_fd < 0 || epoll_ctl(t->epoll_fd, EPOLL_CTL_ADD, t->work_fd, &work) < 0)
                return -errno;
        t->change_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (t->change_fd < 0)
                return -errno;
        r = io_loop_watch(l, &t->source, t->change_fd, EPOLLIN | EPOLLET);
        if (r < 0)
                return r;

        sigfillset(&all);
        pthread_sigmask(SIG_SETMASK, &all, &before);
        r = pthread_create(&t->id, NULL, thread_main, t);
        pthread_sigmask(SIG_SETMASK, &before, NULL);
        t->is_started = r == 0;
        return -r;
}

static int add_thread(struct io_loop *l) {
        struct stream_thread *t = new0(struct stream_thread, 1);

        if (!t)
                return -ENOMEM;

        t->threads = l->threads;
        t->source.on_ready = on_changes;
        t->epoll_fd = t->work_fd = t->change_fd = -EBADF;
        pthread_mutex_init(&t->mutex, NULL);
        list_init(&t->work);
        list_init(&t->changes);
        list_init(&t->closed);
        l->threads->all[l->threads->n++] = t;
        return start_thread(l, t);
}

int stream_threads_start(struct io_loop *l, unsigned n) {
        int r = 0;

        assert(!l->threads);
        assert(n <= STREAM_THREADS_MAX);

        if (n == 0)
                return 0;
        l->threads = new0(struct stream_threads, 1);
        if (!l->threads)
                return -ENOMEM;

        list_init(&l->threads->taken);
        while (r >= 0 && l->threads->n < n)
                r = add_thread(l);
        if (r < 0)
                stream_threads_stop(l);
        return r;
}

void stream_threads_stop(struct io_loop *l) {
        for (unsigned i = 0; l->threads && i < l->threads->n; i++) {
                struct stream_thread *t = l->threads->all[i];

                assert(t->n_streams == 0);
                if (t->is_started) {
                        pthread_mutex_lock(&t->mutex);
                        t->is_stopping = true;
                        pthread_mutex_unlock(&t->mutex);
                        wake_thread(t);
                        pthread_join(t->id, NULL);
                }
                if (t->change_fd >= 0)
                        io_loop_unwatch(l, &t->source, t->change_fd);
                fd_close(t->change_fd);
                fd_close(t->work_fd);
                fd_close(t->epoll_fd);
                pthread_mutex_destroy(&t->mutex);
                mem_free(t);
        }
        l->threads = mem_free(l->threads);
}

struct stream_threads_usage stream_threads_usage(const struct io_loop *l) {
        return l->threads ? l->threads->usage : (struct stream_threads_usage){};
}
