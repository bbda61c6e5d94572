/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Standard input of the shell. Whoever waits for it looks after the client meanwhile: what is held keeps
 * its lease for as long as the shell lives.
 */

#include "drmq.h"

/* No line is longer: what is, can be no message. */
#define LINE_BYTES_MAX ((size_t) 9 << 20)

/* Return: 0 there is something to read, or the end; -EINTR a signal came (cli/interrupt.h); another
 * negative errno. */
int input_wait(drmq_client *c);

/* Lines of a file or a pipe. {.client} at first. */
struct lines {
        drmq_client *client;
        char *data;
        size_t n, n_allocated;
        size_t at; /* what is before it was handed out */
        bool is_at_end;
};

void lines_done(struct lines *l);
/* Whether the input is known to have ended. It does not wait, and no line may be read after it. */
bool lines_are_used_up(const struct lines *l);
/**
 * lines_next() - the next line, without its newline
 * @ret: a NUL follows it; borrowed, and the caller's to write to, until the next call
 *
 * Return: 1; 0 the end; -EINTR a signal came; -EMSGSIZE it is longer than LINE_BYTES_MAX; what read(2)
 * says.
 */
int lines_next(struct lines *l, char **ret, size_t *ret_n);
