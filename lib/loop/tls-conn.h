/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * TLS on one non-blocking socket. It knows no event loop: stream.c waits for the socket, and may run
 * tls_conn_handshake() on another thread. One thread uses a connection at a time.
 *
 *  I1  Written bytes are encrypted at once. What the socket does not take waits in a buffer, and
 *      nothing more is taken until tls_conn_flush() has emptied it.
 *  I2  A connection that has nothing to read or to send holds no buffer.
 *  I3  The handshake reads at most TLS_HANDSHAKE_BYTES_MAX.
 */

#include "io/io.h"
#include "loop/tls.h"

#define TLS_HANDSHAKE_BYTES_MAX (64u << 10)

struct tls_conn;

/* @host: the name or address that the server's certificate must have; NULL: this end is the server.
 * If the context cannot be loaded, the handshake reports that. Return: 0; -ENOMEM. */
int tls_conn_new(struct tls_context *c, const char *host, struct tls_conn **ret);
struct tls_conn *tls_conn_free(struct tls_conn *t);

/* Continues the handshake on @fd, which it borrows from now on.
 * Return: 0 complete; -EAGAIN wait for input, or for room if tls_conn_has_output(); IO_TLS_FAILED or
 * an error of the socket, which tls_conn_text() may explain. */
int tls_conn_handshake(struct tls_conn *t, int fd);
/* After the handshake: sets the TLS fields of @s, which borrow from @t. */
void tls_conn_describe(const struct tls_conn *t, struct io_stream *s);
/* Why the connection failed, as a sentence about the other end; NULL if the errno says it all. */
const char *tls_conn_text(const struct tls_conn *t);
/* Whether the other end has sent anything. */
bool tls_conn_has_begun(const struct tls_conn *t);

/* As io_stream_read() and io_stream_writev(). */
ssize_t tls_conn_read(struct tls_conn *t, void *p, size_t n);
[[nodiscard]] ssize_t tls_conn_writev(struct tls_conn *t, const struct iovec *iov, size_t n_iov);
/* Whether a read may return something even if the socket is not readable. */
bool tls_conn_has_input(const struct tls_conn *t);
bool tls_conn_has_output(const struct tls_conn *t);
/* Return: 0 nothing waits; -EAGAIN; an error of the socket, after which nothing waits either. */
[[nodiscard]] int tls_conn_flush(struct tls_conn *t);
/* Sends close_notify, and shuts down the socket for writing once everything is flushed. */
void tls_conn_finish(struct tls_conn *t);
