/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/capture.h"

#include <fcntl.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "drmq-recv/commands/copier.h"

#define READ_BYTES ((size_t) 64 << 10)
/* A pipe holds at most 1 MiB (pipe(7)). The limit stops a background process that keeps writing. */
#define DRAIN_READS_MAX 17u
#define BACKLOG_BYTES ((size_t) 1 << 20)
#define EVENTS_MAX 16
/* Once background processes hold this many pipes, a copier takes them over. */
#define DETACHED_MAX 128u

int capture_init(struct capture *r, struct job_log *log) {
        *r = (struct capture){ .log = log };
        list_init(&r->streams);
        outlet_init(&r->outlet, STDERR_FILENO, /* acks_on_write= */ true);
        r->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
        return r->epoll_fd < 0 ? -errno : 0;
}

static void stream_log(struct capture *r, struct capture_stream *s, const char *p, size_t n) {
        job_log_write(r->log, &s->fields, "stderr", &s->rest, p, n);
}

static void stream_end(struct capture *r, struct capture_stream *s) {
        if (s->fd < 0)
                return;
        /* Closing is not enough while a command that is just starting has a copy of the descriptor. */
        (void) epoll_ctl(r->epoll_fd, EPOLL_CTL_DEL, s->fd, NULL);
        fd_close(s->fd);
        s->fd = -EBADF;
        stream_log(r, s, "", 0);
}

static void stream_free(struct capture *r, struct capture_stream *s) {
        stream_end(r, s);
        r->n_detached -= s->is_detached;
        list_remove(&s->link);
        writer_done(&s->fields);
        writer_done(&s->rest);
        mem_free(s);
}

static bool has_backlog(const struct capture *r) {
        return r->outlet.error == 0 && outlet_backlog(&r->outlet) > 0;
}

/* Passes the pipes of background processes to a copier. Closing them would kill the writers with SIGPIPE. */
static void start_copier(struct capture *r) {
        struct pollfd pipes[DETACHED_MAX];
        size_t n = 0;
        int k;

        LIST_FOREACH(&r->streams, s, struct capture_stream, link)
                if (s->is_detached && s->fd >= 0)
                        pipes[n++] = (struct pollfd){ .fd = s->fd, .events = POLLIN };
        k = n > 0 ? copier_start(pipes, n) : 0;
        if (k < 0)
                log_warning("Background processes of commands lose their standard error: %s",
                            strerror(-k));
        LIST_FOREACH(&r->streams, s, struct capture_stream, link)
                if (s->is_detached)
                        stream_free(r, s);
}

void capture_done(struct capture *r) {
        LIST_FOREACH(&r->streams, s, struct capture_stream, link)
                capture_drain(r, s);
        if (has_backlog(r))
                (void) write_all(STDERR_FILENO,
                                 r->outlet.text.data + r->outlet.pos,
                                 outlet_backlog(&r->outlet));
        start_copier(r);
        LIST_FOREACH(&r->streams, s, struct capture_stream, link)
                stream_free(r, s);
        outlet_done(&r->outlet);
        fd_close(r->epoll_fd);
}

int capture_open(struct capture *r, struct capture_stream **ret, int *ret_fd) {
        struct epoll_event event = { .events = EPOLLIN };
        struct capture_stream *s;
        int fds[2], k;

        s = new0(struct capture_stream, 1);
        if (!s)
                return -ENOMEM;
        if (pipe2(fds, O_CLOEXEC) < 0) {
                k = -errno;
                mem_free(s);
                return k;
        }
        s->fd = fds[0];
        writer_init_memory(&s->fields);
        writer_init_memory(&s->rest);
        list_append(&r->streams, &s->link);
        event.data.ptr = s;
        if (fcntl(s->fd, F_SETFL, O_NONBLOCK) < 0 ||
            epoll_ctl(r->epoll_fd, EPOLL_CTL_ADD, s->fd, &event) < 0) {
                k = -errno;
                fd_close(fds[1]);
                stream_free(r, s);
                return k;
        }
        *ret = s;
        *ret_fd = fds[1];
        return 0;
}

static void stream_remember(struct capture_stream *s, const char *p, size_t n) {
        const size_t n_new = MIN(n, sizeof(s->tail));
        const size_t n_old = MIN(s->n_tail, sizeof(s->tail) - n_new);
        const bool is_cut = n_old + n_new < s->n_tail + n;
        size_t n_partial = 0;

        memmove(s->tail, s->tail + s->n_tail - n_old, n_old);
        memcpy(s->tail + n_old, p + n - n_new, n_new);
        s->n_tail = n_old + n_new;

        /* Text stays valid UTF-8 if it is truncated inside a character. */
        while (is_cut && n_partial < 3 && ((unsigned char) s->tail[n_partial] & 0xc0) == 0x80)
                n_partial++;
        s->n_tail -= n_partial;
        memmove(s->tail, s->tail + n_partial, s->n_tail);
}

void capture_note(struct capture_stream *s, const char *line) {
        if (s->n_tail > 0 && s->tail[s->n_tail - 1] != '\n')
                stream_remember(s, "\n", 1);
        stream_remember(s, line, strlen(line));
}

/* Returns whether there may be more to read. */
static bool stream_read(struct capture *r, struct capture_stream *s) {
        char buffer[READ_BYTES];
        ssize_t n;

        if (s->fd < 0)
                return false;
        n = read(s->fd, buffer, sizeof(buffer));
        if (n <= 0) {
                if (n == 0 || errno != EAGAIN)
                        stream_end(r, s);
                return false;
        }
        stream_remember(s, buffer, (size_t) n);
        if (r->log->takes_stderr)
                stream_log(r, s, buffer, (size_t) n);
        else if (r->outlet.error == 0) {
                writer_put(&r->outlet.text, buffer, (size_t) n);
                (void) outlet_write(&r->outlet); /* after an error, the output is discarded */
        }
        return true;
}

void capture_drain(struct capture *r, struct capture_stream *s) {
        for (unsigned i = 0; i < DRAIN_READS_MAX && stream_read(r, s); i++)
                ;
        stream_log(r, s, "", 0);
}

struct capture_stream *capture_close(struct capture *r, struct capture_stream *s) {
        if (!s)
                return NULL;
        if (s->fd >= 0) {
                s->is_detached = true;
                if (++r->n_detached == DETACHED_MAX)
                        start_copier(r);
        } else
                stream_free(r, s);
        return NULL;
}

bool capture_is_full(const struct capture *r) {
        return has_backlog(r) && outlet_backlog(&r->outlet) > BACKLOG_BYTES;
}

struct pollfd capture_poll(const struct capture *r) {
        if (has_backlog(r))
                return (struct pollfd){ .fd = STDERR_FILENO, .events = POLLOUT };
        return (struct pollfd){ .fd = job_log_is_busy(r->log) ? -1 : r->epoll_fd,
                                .events = POLLIN };
}

void capture_run(struct capture *r) {
        struct epoll_event events[EVENTS_MAX];
        int n;

        if (has_backlog(r)) {
                (void) outlet_write(&r->outlet);
                return;
        }
        n = epoll_wait(r->epoll_fd, events, EVENTS_MAX, /* timeout= */ 0);
        for (int i = 0; i < n; i++) {
                struct capture_stream *s = events[i].data.ptr;

                if (!stream_read(r, s) && s->fd < 0 && s->is_detached)
                        stream_free(r, s);
        }
}
