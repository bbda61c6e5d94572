/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Logs the output of commands to the journal, with one entry per line and the fields of the job. sd_journal_send(3)
 * blocks while the journal is busy, so this module queues the lines and speaks the native protocol itself. The worker's
 * own messages go through the same queue.
 */

#include <poll.h>

#include "base/list.h"
#include "base/runs.h"
#include "cli/writer.h"

struct job_log {
        bool takes_stdout, takes_stderr; /* that stream of the worker is connected to the journal */
        int fd;
        struct list chunks;
        size_t n_bytes;               /* of the chunks */
        uint64_t n_dropped;           /* chunks that have not been reported yet */
        const struct writer *context; /* fields for the worker's own messages, or NULL */
};

/* Without @is_wanted, or without a journal, it takes neither stream. */
void job_log_init(struct job_log *l, bool is_wanted);
/* Sends the queued lines, and waits for the journal if necessary. */
void job_log_done(struct job_log *l);

/* Appends a field to @fields, unless it is empty. The value may contain any bytes. */
void job_log_field(struct writer *fields, const char *name, struct run_text value);
void job_log_number(struct writer *fields, const char *name, uint64_t value);

/* Queues the complete lines of a stream, and keeps the rest in @rest. An @n of 0 ends the last line. */
void job_log_write(struct job_log *l,
                   const struct writer *fields,
                   const char *stream,
                   struct writer *rest,
                   const char *p,
                   size_t n);

/* Whether no more output should be read. */
bool job_log_is_busy(const struct job_log *l);
/* Whether no more commands should be started. */
bool job_log_is_full(const struct job_log *l);
/* The event to wait for, and the function to call when it has occurred. */
struct pollfd job_log_poll(const struct job_log *l);
void job_log_run(struct job_log *l);
