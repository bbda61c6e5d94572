/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * struct io over epoll(7): what the daemon and the client library run on. Files are io-posix's;
 * jobs run on threads (worker.h, log-writer.h); streams are non-blocking sockets (stream.h).
 *
 * The order of things: a socket that is ready, a connection to accept and a job that has completed
 * are handled in the order in which they were noticed. Deadlines and small log writes come when
 * each of those that are at hand has been handled once; so after a pause what others have said
 * meanwhile is read before anything expires, a group write gathers what is there, and no socket,
 * however busy, keeps either waiting for ever.
 *
 * Idle means idle: nothing here wakes up without a deadline, a byte or a completion.
 */

#include <signal.h>
#include <sys/signalfd.h>

#include "io/io.h"

struct io_loop;
struct tls_context;

struct io_loop_config {
        const char *root;      /* where relative paths begin; NULL: the working folder */
        bool log_threads_only; /* no log write on the loop, however small and quick */
};

/**
 * io_loop_new() - create an event loop and its struct io
 * @config: borrows until return; NULL: all as it is by default
 *
 * Return: 0; -ENOMEM; -EMFILE; -ENOENT, -ENOTDIR … root cannot be used.
 */
int io_loop_new(const struct io_loop_config *config, struct io_loop **ret);
/* Waits for jobs that run, but for no look-up of a name; forgets those that do not, and timers. Streams, listeners and files must
 * be closed before. Takes NULL, returns NULL. */
struct io_loop *io_loop_free(struct io_loop *l);
DEFINE_CLEANUP(struct io_loop *, io_loop_free)

/* Waits up to @wait_usec for events, and handles one batch of them. Must not be called from a handler.
 * Return: 1 something was handled; 0 nothing was; -ECHILD the loop was created before a fork(2); another
 * negative errno. */
int io_loop_run(struct io_loop *l, usec_t wait_usec);
/* Returns true if the last io_loop_run() left work that can be done without waiting. */
bool io_loop_has_more(const struct io_loop *l);
/* Runs the loop until io_loop_exit() is called. Return: its @status; an error of io_loop_run(). */
int io_loop_serve(struct io_loop *l);
/* Makes io_loop_serve() return as soon as the current handler has returned. */
void io_loop_exit(struct io_loop *l, int status);
/* Returns a descriptor that is readable while there are events, for use in another event loop. See also
 * io_loop_deadline(). */
int io_loop_fd(struct io_loop *l);

/* A descriptor that the loop watches. The owner sets on_ready(), which receives the events of epoll(7). */
struct loop_source {
        void (*on_ready)(struct loop_source *source, uint32_t events);
        uint64_t round;
};

/* The source is level-triggered. If @events is 0, a hang-up or an error is still reported once. */
int io_loop_watch(struct io_loop *l, struct loop_source *source, int fd, uint32_t events);
void io_loop_rewatch(struct io_loop *l, struct loop_source *source, int fd, uint32_t events);
/* Call this before @fd is closed, unless the loop is freed first. */
void io_loop_unwatch(struct io_loop *l, struct loop_source *source, int fd);

typedef void (*io_loop_signal_t)(const struct signalfd_siginfo *info, void *userdata);
/* Calls @handler for each of @signals, which the caller must have blocked. Can be called once. */
int io_loop_watch_signals(struct io_loop *l,
                          const sigset_t *signals,
                          io_loop_signal_t handler,
                          void *userdata);

/* Borrows. */
struct io *io_loop_io(struct io_loop *l);
/* From now on, every io_connect() uses TLS with @context. If that has a ca_text, which came from a Unix socket,
 * those sockets are excepted. Borrows. */
void io_loop_set_client_tls(struct io_loop *l, struct tls_context *context);
/* The context for io_stream_encrypt(). Borrows. */
void io_loop_set_node_tls(struct io_loop *l, struct tls_context *context);
/* Returns when io_loop_run() must be called even if io_loop_fd() has not become readable: 0 means at once, and
 * USEC_INFINITY never. */
usec_t io_loop_deadline(const struct io_loop *l);
/* Returns the bytes that all streams of this loop have received and sent since it was created. */
void io_loop_traffic(const struct io_loop *l, uint64_t *ret_received, uint64_t *ret_sent);
