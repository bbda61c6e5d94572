/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * I/O threads: they make the system calls of offloaded streams, and encrypt and decrypt. They know nothing of
 * frames or handlers. Every function here is called on the loop. See io_stream_offload() for the contract.
 */

#include "io/io.h"

#define STREAM_THREADS_MAX 64u
/* Each stream has buffers of these sizes. A larger write is borrowed instead of copied. */
#define OFFLOAD_IN_BYTES (4u << 10)
#define OFFLOAD_OUT_BYTES (2u << 10)
/* A stream whose input has filled its buffer gets a larger one, until the input has been read. */
#define OFFLOAD_AHEAD_BYTES (64u << 10)
#define OFFLOAD_AHEAD_BUFFERS_MAX 256u

struct io_loop;
struct offload;
struct tls_conn;

struct stream_threads_usage {
        uint64_t n_streams;      /* that are offloaded now */
        uint64_t n_ever_streams; /* since the start */
};

/* Starts @n threads, which end with the loop. Can be called once. Return: 0; -ENOMEM; -EMFILE; -EAGAIN. */
int stream_threads_start(struct io_loop *l, unsigned n);
struct stream_threads_usage stream_threads_usage(const struct io_loop *l);

/* For io-loop.c. Both do nothing if there are no threads. */

/* Wakes the sleeping threads that have been given work. The loop calls it before it may block. */
void stream_threads_wake(struct io_loop *l);
void stream_threads_stop(struct io_loop *l);

/* For stream.c. */

/* Hands a socket to the thread that has the fewest. Borrows @fd and @tls (NULL: plain text) until
 * offload_recall(). @on_change is called from the loop when offload_poll() may have a new result.
 * Returns NULL if there are no threads, or no memory. */
struct offload *offload_new(struct io_loop *l,
                            int fd,
                            struct tls_conn *tls,
                            void (*on_change)(void *userdata),
                            void *userdata);
/* Waits for the thread's current call on this socket, if any, and sends what the socket takes at once. */
void offload_recall(struct offload *o);
/* Recalls the socket, and closes nothing. Takes NULL. */
void offload_free(struct offload *o);
/* Returns those of the events in @wanted that are there, and waits for the others. */
unsigned offload_poll(struct offload *o, unsigned wanted);

ssize_t offload_read(struct offload *o, void *p, size_t n);
void offload_expect(struct offload *o, void *p, size_t n);
[[nodiscard]] ssize_t offload_writev(struct offload *o, const struct iovec *iov, size_t n_iov);
void offload_finish(struct offload *o);
