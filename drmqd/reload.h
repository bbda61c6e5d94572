/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A reload that reports its result, for `drmqd --reload=PID`. The request is a SIGHUP with a value
 * (sigqueue(3)), and the daemon responds with a signal whose value is the result. The daemon itself
 * reads the files, so the result also reflects its command line and environment. A plain SIGHUP
 * gets no response.
 */

#include <sys/signalfd.h>
#include <sys/types.h>

/* Makes the daemon @pid reload, and waits for the result. Returns an exit status as in sysexits(3),
 * and logs failures. */
int reload_request(pid_t pid);

/* Sends @result (0 or a negative errno) to the sender of the SIGHUP @si, if it waits for one. */
void reload_respond(const struct signalfd_siginfo *si, int result);
