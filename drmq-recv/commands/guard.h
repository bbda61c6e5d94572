/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A small process that kills the running commands if the worker dies without stopping them, for
 * example by SIGKILL. Their messages are redelivered at once, so a command that survived would run
 * alongside its own retry. PR_SET_PDEATHSIG is not enough, because it reaches only the shell and not
 * the programs that the shell started.
 */

#include <sys/types.h>

struct guard {
        pid_t pid;
        int fd; /* the guard acts when this end of a pipe is closed */
        /* Memory that both processes map: the process group of each command, or 0. The worker
         * writes it directly. */
        volatile pid_t *groups;
        size_t n;
};

/* Starts a guard for @n commands. Return: 0; a negative errno of mmap(2), pipe(2) or fork(2). */
int guard_start(struct guard *g, size_t n);
/* Kills the groups that are still listed, and waits for the guard. @g may be zero-initialized. */
void guard_done(struct guard *g);
