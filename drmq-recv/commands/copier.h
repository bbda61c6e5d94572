/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <poll.h>
#include <stddef.h>

/* Starts a detached process that copies the non-blocking pipes in @pipes to standard error, and exits once
 * all of them are at end of file. It keeps no other descriptor open. The caller closes its own copies.
 * Return: 0; a negative errno of fork(2). */
int copier_start(struct pollfd *pipes, size_t n);
