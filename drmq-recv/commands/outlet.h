/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Standard output that nobody waits for, and the messages that wait for it: what is put here is
 * written as the reader takes it, and the lease of a message is given out, to be acknowledged, once
 * all that was put for it has been read. So a slow reader holds up neither the connection nor the
 * commands that run, and nothing is acknowledged that is still in a pipe.
 */

#include "cli/gauge.h"
#include "cli/writer.h"
#include "drmq.h"

struct outlet {
        int fd;             /* borrowed */
        size_t pipe_bytes;  /* what an empty one takes; 0: it is no pipe */
        bool is_patient;    /* a file or the like, which takes all at once */
        struct writer text; /* put, and from pos on not written */
        size_t pos;
        uint64_t n_written; /* bytes, since the beginning */
        struct gauge gauge;
        bool has_failed; /* a write */
        struct drmq_lease *leases;
        uint64_t *ends; /* in n_written, of each */
        size_t n_leases, n_leases_allocated, n_ends_allocated;
        int error; /* 0, or the first negative errno: nothing is written any more */
};

/* @fd: borrows for the life of the outlet. With @acks_on_write, text counts as read once it is written. */
void outlet_init(struct outlet *o, int fd, bool acks_on_write);
void outlet_done(struct outlet *o);

/* Bytes that wait to be written. */
size_t outlet_backlog(const struct outlet *o);
/* The lease waits for all that has been put so far. Return: 0; -ENOMEM. */
int outlet_expect(struct outlet *o, const struct drmq_lease *l);
/* Writes what goes without waiting. Return: 0; the first error of all, then and ever after: -EPIPE the
 * reader has gone. */
int outlet_write(struct outlet *o);
/* How many leases, the first in o->leases, wait for nothing any more. */
size_t outlet_n_ready(const struct outlet *o);
/* How many leases, the last in o->leases, wait for text that is not written yet. */
size_t outlet_n_unwritten(const struct outlet *o);
/* Whether all text is written, and no lease waits for the reader. */
bool outlet_is_empty(const struct outlet *o);
/* When outlet_write() must look again at how far the reader is; USEC_INFINITY: no lease waits for that. */
usec_t outlet_wait_usec(const struct outlet *o);
/* Forgets the first @n leases. */
void outlet_forget(struct outlet *o, size_t n);
