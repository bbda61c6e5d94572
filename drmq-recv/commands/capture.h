/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Copies the standard error of commands to our own, and remembers the end of each for its dead letter.
 * It never blocks: if our standard error is not being read, the commands wait, and the worker keeps
 * extending their leases.
 */

#include <poll.h>

#include "base/list.h"
#include "drmq-recv/commands/job-log.h"
#include "drmq-recv/commands/outlet.h"

/* The standard error of one command. */
struct capture_stream {
        struct list link;
        int fd;           /* -EBADF after end of file */
        bool is_detached; /* the command has ended, but a background process still has the pipe */
        struct writer fields, rest; /* for job_log_write() */
        size_t n_tail;
        char tail[DRMQ_FAILURE_TEXT_MAX];
};

struct capture {
        int epoll_fd;
        struct job_log *log;
        struct outlet outlet;
        struct list streams;
        size_t n_detached;
};

/* Return: 0; a negative errno of epoll_create(2). Call capture_done() in both cases. */
int capture_init(struct capture *r, struct job_log *log);
/* Writes what is still buffered, waiting for the reader if necessary. */
void capture_done(struct capture *r);

/* @ret_fd: the end of the pipe that the command writes to; the caller closes it.
 * Return: 0; a negative errno. */
int capture_open(struct capture *r, struct capture_stream **ret, int *ret_fd);
/* Reads what a command that has ended left in its pipe, so that the tail is complete. */
void capture_drain(struct capture *r, struct capture_stream *s);
/* Adds a line to the tail, without printing it. */
void capture_note(struct capture_stream *s, const char *line);
/* The caller no longer needs @s. Takes NULL, returns NULL. */
struct capture_stream *capture_close(struct capture *r, struct capture_stream *s);

/* Whether so much is buffered that no command should be started. */
bool capture_is_full(const struct capture *r);
/* The event to wait for, and the function to call when it has occurred. */
struct pollfd capture_poll(const struct capture *r);
void capture_run(struct capture *r);
