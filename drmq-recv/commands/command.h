/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What --exec runs: /bin/sh -c COMMAND, for a message. The value is on standard input, a file of its own
 * in memory: so a command that does not read it is nobody's business, and nobody has to feed it. The rest
 * is in the environment, see environment.h.
 */

#include <signal.h>
#include <spawn.h>

#include "drmq-recv/commands/argument-use.h"
#include "drmq-recv/commands/environment.h"

/* The kernel's limit for one argument, with its NUL, if pages have 4 KiB. */
#define ARGUMENT_BYTES_MAX ((size_t) 128 << 10)

/* How the command gets the value; see --feed. */
enum feed { FEED_RAW, FEED_LINE, FEED_ARG };

struct command {
        char *argv[6]; /* argv[2]: borrowed */
        enum feed feed;
        struct environment environment;
        posix_spawnattr_t attributes;
        struct command_files files;
        bool had_script; /* files.script was a regular file at the start */
};

/* @text: borrows for the life of the command. @mask: signals that it begins with blocked. Return: 0;
 * -ENOMEM. */
int command_init(struct command *c, const char *text, enum feed feed, const sigset_t *mask);
void command_done(struct command *c);

/* Returns the first of files.programs that cannot be executed, or NULL. @ret_error is then -ENOENT
 * or -EACCES. */
const char *command_broken_program(const struct command *c, int *ret_error);
/* Whether files.script names no file. */
bool command_lacks_script(const struct command *c);

/**
 * command_start() - run it for a message
 * @m:          with FEED_ARG, its value is not empty, has no NUL, and is shorter than ARGUMENT_BYTES_MAX
 * @error_fd:   becomes its standard error; borrowed
 * @ret_output: what it prints can be read here; never waits. Returns new: close(2)
 *
 * It leads a process group of its own, so that a signal reaches all that it has started, and none that
 * is typed at the terminal does.
 *
 * Return: 0; -EAGAIN there are as many processes as may be; what else posix_spawn(3), memfd_create(2)
 * and pipe(2) say.
 */
int command_start(struct command *c,
                  const struct shown *m,
                  const struct attempt *a,
                  int error_fd,
                  pid_t *ret_pid,
                  int *ret_output);
