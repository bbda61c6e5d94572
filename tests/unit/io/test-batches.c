/* SPDX-License-Identifier: Apache-2.0 */

/* Reads and writes on many sockets with one system call. Without io_uring, only the bytes are checked. */

#include <dlfcn.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/fs.h"
#include "loop/io-loop.h"
#include "loop/stream.h"
#include "tests/lib/test.h"

#define N_PAIRS 8u
#define N_WARM_UP 10u
#define WAIT_USEC (20 * USEC_PER_SEC)

static unsigned n_receives;

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
ssize_t recv(int fd, void *p, size_t n, int flags) {
        ssize_t (*next)(int, void *, size_t, int) = dlsym(RTLD_NEXT, "recv");

        n_receives++;
        return next(fd, p, n, flags);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

struct pair {
        struct io_stream *stream;
        int fd;
        size_t step;                      /* bytes that one event reads */
        struct pair *pauses, *closes;     /* in its next event */
        uint8_t next_sent, next_expected; /* the bytes count up */
        size_t n_unread;
        bool has_ended;
};

struct world {
        struct io_loop *loop;
        bool has_batches;
        struct pair pairs[N_PAIRS];
};

#define FOREACH_PAIR(w, p) for (struct pair *p = (w)->pairs; p < (w)->pairs + N_PAIRS; p++)

static void on_stream(struct io_stream *s, _unused_ unsigned events, void *userdata) {
        struct pair *p = userdata;
        uint8_t data[8192];
        const ssize_t n = io_stream_read(s, data, p->step);

        ASSERT_GE(n, 0);
        for (ssize_t i = 0; i < n; i++)
                ASSERT_EQ(data[i], p->next_expected++);
        p->n_unread -= (size_t) n;
        p->has_ended = n == 0;
        if (p->pauses)
                io_stream_want(TAKE_PTR(p->pauses)->stream, 0);
        if (p->closes) {
                p->closes->stream = io_stream_close(p->closes->stream);
                TAKE_PTR(p->closes)->n_unread = 0;
        }
}

static void send_to_all(struct world *w, size_t n) {
        FOREACH_PAIR(w, p) {
                uint8_t data[8192];

                for (size_t i = 0; i < n; i++)
                        data[i] = p->next_sent++;
                ASSERT_EQ(write(p->fd, data, n), n);
                p->n_unread += n;
        }
}

static void await_read(struct world *w) {
        FOREACH_PAIR(w, p)
        while (p->n_unread > 0)
                ASSERT_EQ(io_loop_run(w->loop, WAIT_USEC), 1);
}

static void begin(struct world *w) {
        ASSERT_OK(io_loop_new(/* config= */ NULL, &w->loop));
        w->has_batches = io_loop_batch_sockets(w->loop) >= 0;
        FOREACH_PAIR(w, p) {
                int fds[2];

                ASSERT_OK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds));
                ASSERT_OK(stream_adopt(w->loop, fds[0], on_stream, p, &p->stream));
                io_stream_want(p->stream, IO_STREAM_READABLE);
                p->fd = fds[1];
                p->step = 8192;
                p->next_sent = p->next_expected = (uint8_t) (p - w->pairs);
        }
        for (unsigned i = 0; i < N_WARM_UP; i++) {
                send_to_all(w, 10);
                await_read(w);
        }
}

static void end(struct world *w) {
        FOREACH_PAIR(w, p) {
                io_stream_close(p->stream);
                fd_close(p->fd);
        }
        io_loop_free(w->loop);
}

TEST(small_reads_share_a_call_and_large_ones_do_not) {
        uint64_t n_received, n_sent;
        struct world w = {};

        begin(&w);
        n_receives = 0;
        for (unsigned i = 0; i < 100; i++) {
                send_to_all(&w, 10);
                await_read(&w);
        }
        ASSERT_EQ(n_receives, w.has_batches ? 0 : 100 * N_PAIRS);

        n_receives = 0;
        for (unsigned i = 0; i < 2; i++) {
                send_to_all(&w, 8000);
                await_read(&w);
        }
        ASSERT_EQ(n_receives, 2 * N_PAIRS);
        io_loop_traffic(w.loop, &n_received, &n_sent);
        ASSERT_EQ(n_received, N_PAIRS * ((N_WARM_UP + 100) * 10 + 16000));
        end(&w);
}

TEST(input_that_was_read_ahead_is_reported_until_it_is_taken) {
        struct world w = {};
        struct pair *paused = w.pairs + N_PAIRS - 1;

        begin(&w);
        ASSERT_EQ(io_loop_run(w.loop, 0),
                  0); /* empties the ready list of epoll, which sets the order */
        FOREACH_PAIR(&w, p)
        p->step = 3;
        w.pairs[0].pauses = paused;
        w.pairs[0].closes = paused - 1;
        send_to_all(&w, 100);
        ASSERT_EQ(io_loop_run(w.loop, WAIT_USEC), 1);
        ASSERT_EQ(paused->n_unread, 100);

        io_stream_want(paused->stream, IO_STREAM_READABLE);
        paused->fd = fd_close(paused->fd);
        while (!paused->has_ended)
                ASSERT_EQ(io_loop_run(w.loop, WAIT_USEC), 1);
        ASSERT_EQ(paused->n_unread, 0);
        await_read(&w);
        end(&w);
}

TEST(a_full_or_closed_socket_does_not_affect_the_other_writes) {
        static uint8_t data[1 << 20];
        const struct iovec iov = { .iov_base = data, .iov_len = sizeof(data) };
        struct io_write writes[N_PAIRS];
        struct world w = {};

        begin(&w);
        for (size_t i = 0; i < N_PAIRS; i++)
                writes[i] = (struct io_write){ w.pairs[i].stream, data, i + 1, 0 };
        while (io_stream_writev(w.pairs[0].stream, &iov, 1) > 0)
                ;
        w.pairs[1].fd = fd_close(w.pairs[1].fd);

        io_write_many(io_loop_io(w.loop), writes, N_PAIRS);
        ASSERT_EQ(writes[0].n_written, 0);
        ASSERT_EQ(writes[1].n_written, 0);
        ASSERT_ERROR(io_stream_writev(w.pairs[1].stream, &iov, 1), EPIPE);
        for (size_t i = 2; i < N_PAIRS; i++) {
                ASSERT_EQ(writes[i].n_written, w.has_batches ? i + 1 : 0);
                if (w.has_batches)
                        ASSERT_EQ(read(w.pairs[i].fd, data, sizeof(data)), i + 1);
        }
        end(&w);
}
