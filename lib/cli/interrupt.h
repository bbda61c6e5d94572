/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * SIGINT and SIGTERM as something to look at: the first asks a program to finish what is in flight,
 * the second to give up. SIGPIPE is ignored, so that a reader that has gone is an error like
 * others.
 *
 * A signal handler has no argument: what is here is per process.
 */

#include "base/macro.h"
#include "base/time.h"

/* Sets the handlers. @on_signal: called from the handler with the number of signals so far, 1
 * first; does only what signal-safety(7) allows; NULL: nothing to call. Return: 0; -EMFILE and what
 * else eventfd(2) says. */
int interrupt_setup(void (*on_signal)(unsigned n));
/* Treats SIGHUP like SIGTERM, unless it is ignored, as under nohup(1). */
void interrupt_on_hangup(void);
/* While it is held, the first signal is counted, and on_signal() is not called: what is short and
 * must end whole. */
void interrupt_hold(bool on);
/* Once the first signal has come, a timer sends the second after @first_usec, and another after each
 * @interval_usec. Both must be positive. Returns 0, or the error of timer_create(2). */
int interrupt_repeat(usec_t first_usec, usec_t interval_usec);
/* How many signals came so far. */
unsigned interrupt_count(void);
/* Which one came last; 0: none. */
int interrupt_signal(void);
/* A descriptor that is readable from the first signal on; for poll(2). */
int interrupt_fd(void);
/* The same count, and the descriptor is readable again from the next signal on. */
unsigned interrupt_look(void);

/* For who goes on after a signal: the last one, or 0; from now on it is as if none had come. */
int interrupt_take(void);

/* Ends the process by the default action of a signal, so that a shell stops the script that ran it. */
_noreturn_ void interrupt_raise(int signal_number);
/* For the end of main(). If @status is not 0 and a signal has come, the process ends by the first signal.
 * Otherwise it returns @status. */
int interrupt_exit(int status);

enum {
        WAIT_INPUT = 1 << 0,
        WAIT_OTHER = 1 << 1,
};

/**
 * interrupt_wait() - wait for input, for another descriptor, or for a signal
 * @fd, @other:   either may be -EBADF: not waited for
 * @timeout_usec: USEC_INFINITY: for ever
 *
 * Return: WAIT_INPUT where @fd and WAIT_OTHER where @other is readable or at its end; 0 time is up,
 * or a signal came. Negative errno as poll(2).
 */
int interrupt_wait(int fd, int other, usec_t timeout_usec);
