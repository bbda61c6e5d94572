/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Keeps the large output of a command in a temporary file until it can be printed in one piece. */

#include "cli/writer.h"

/* The limit for all files of the process together. */
#define SPOOL_BYTES_MAX ((size_t) 256 << 20)

/* A zeroed spool is empty, and has no file. */
struct spool {
        int fd;
        size_t size, n_replayed;
};

const char *spool_directory(void);
/* Appends all @n bytes or none. Return: 0; -EFBIG at the limit; an error of the file system. */
int spool_append(struct spool *s, const void *p, size_t n);
/* Moves the next part to @to. The spool is empty after the last part, or after an error. */
int spool_replay(struct spool *s, struct writer *to);
void spool_done(struct spool *s);
