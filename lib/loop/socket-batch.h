/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads or writes many sockets with one system call, by io_uring(7). No operation waits, and all of them
 * have ended when the call returns, so the kernel never holds a buffer or a socket afterwards.
 */

#include <stdbool.h>
#include <stddef.h>

#define SOCKET_BATCH_MAX 64u
/* For fewer sockets, a batch saves nothing. */
#define SOCKET_BATCH_MIN 3u

struct socket_batch;

struct socket_transfer {
        int fd;
        int result; /* bytes or a negative errno, as from recv(2) or send(2); -EAGAIN if it was not tried */
        void *data;
        size_t size;
};

/* Return: 0; a negative errno if the kernel lacks or forbids io_uring. */
int socket_batch_new(struct socket_batch **ret);
struct socket_batch *socket_batch_free(struct socket_batch *b);

/* @n is at most SOCKET_BATCH_MAX. */
void socket_batch_receive(struct socket_batch *b, struct socket_transfer *transfers, size_t n);
void socket_batch_send(struct socket_batch *b, struct socket_transfer *transfers, size_t n);
