/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * struct io_stream over sockets: TCP (without delay) and Unix. Level-triggered; never a SIGPIPE.
 * What a broken stream's io_stream_read() returned it returns again. A handler may close its own
 * stream, or any other.
 *
 * A host's name is looked up on a thread, and its addresses are tried one after the other: the next
 * one when one is refused, or is silent for its share of STREAM_SILENT_USEC. A name that means nothing is
 * -ENXIO.
 */

#include "io/io.h"

struct io_loop;
struct tls_context;

/* Of a stream that is in a hurry (io_stream_hurry()): what the kernel takes beyond what is on its
 * way, and how long that may stay unconfirmed. */
#define STREAM_HURRY_UNSENT_BYTES (128 << 10)
#define STREAM_UNCONFIRMED_MS 5000
/* Of any stream that was connected from here: who writes much over a slow link learns that it goes on by
 * what the kernel takes. */
#define STREAM_UNSENT_BYTES (512 << 10)
/* A stream that has received this much, and has at least this round trip, gets a large receive window. */
#define STREAM_BULK_BYTES (16u << 10)
#define STREAM_FAR_USEC (10 * USEC_PER_MSEC)
#define STREAM_FAR_WINDOW_BYTES (4 << 20)
/* All addresses of a name but the last one have this together: so that one comes to the last before who asked
 * gives up. */
#define STREAM_SILENT_USEC (3 * USEC_PER_SEC)
#define STREAM_HANDSHAKE_USEC (10 * USEC_PER_SEC)

/* Writes this end's "HOST:PORT" to @dest, which stays unchanged unless the stream is a TCP connection. */
void stream_local_address(struct io_stream *stream, char dest[static IO_REMOTE_MAX]);

/**
 * stream_adopt() - make a stream of a connected socket
 * @fd: takes on success; made non-blocking
 *
 * The handler may be set later (s->handler, s->userdata), before anything is wanted.
 *
 * Return: 0; -ENOMEM; -ENOTSOCK.
 */
int stream_adopt(struct io_loop *l,
                 int fd,
                 io_stream_handler_t handler,
                 void *userdata,
                 struct io_stream **ret);

/* Starts TLS on an open stream, as the server if the stream was adopted. The stream is neither readable
 * nor writable until the handshake has ended, which takes at most STREAM_HANDSHAKE_USEC from its turn. Borrows
 * @context until then. Return: 0; -ENOMEM; -EOPNOTSUPP the stream is not open, or has TLS already. */
int stream_start_tls(struct io_stream *stream, struct tls_context *context);

/* While @holds is set, few handshakes of clients begin, so that the logins of earlier clients can finish. */
void stream_hold_handshakes(struct io_loop *l, bool holds);

/* recv(2) and sendmsg(2) that neither block nor raise a signal. Return: bytes, or a negative errno. */
ssize_t socket_read(int fd, void *p, size_t n);
[[nodiscard]] ssize_t socket_writev(int fd, const struct iovec *iov, size_t n_iov);
/* As io_stream_segments(). */
struct io_segments socket_segments(int fd);

/* The operations of struct io, for io-loop.c. */
int stream_connect(struct io *io,
                   const struct address *a,
                   io_stream_handler_t handler,
                   void *userdata,
                   struct io_stream **ret);
ssize_t stream_read(struct io_stream *stream, void *p, size_t n);
[[nodiscard]] ssize_t
stream_writev(struct io_stream *stream, const struct iovec *iov, size_t n_iov);
void stream_want(struct io_stream *stream, unsigned events);
void stream_finish(struct io_stream *stream);
void stream_hurry(struct io_stream *stream);
int stream_encrypt(struct io_stream *stream);
struct io_segments stream_segments(struct io_stream *stream);
bool stream_offload(struct io_stream *stream);
void stream_expect(struct io_stream *stream, void *p, size_t n);
void stream_recall(struct io_stream *stream);
void stream_close(struct io_stream *stream);
/* Calls the handlers of connections that failed or hold decrypted input, as long as they want to hear of it. */
void stream_tell_broken(struct io_loop *l);
/* Before the threads are: lookups that run are left to them. */
void stream_loop_done(struct io_loop *l);
