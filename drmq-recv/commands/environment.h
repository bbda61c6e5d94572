/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Builds the environment of an --exec command: the worker's own variables, plus the metadata and the
 * headers of one message. A producer controls those, so whatever execve(2) would reject is left out:
 * no message can make the command fail to start.
 */

#include "base/runs.h"
#include "cli/shown.h"
#include "cli/writer.h"

/* The properties of a job that its message does not have. */
struct attempt {
        struct run_text id; /* empty if the job has none */
        struct run_text task;
        bool is_schedule; /* the task is the name of the job's schedule */
        uint32_t number;  /* from 1 */
        bool is_last;     /* a failure makes a dead letter */
};

struct environment {
        char **variables;   /* inherited ones, those of the current message, then NULL */
        size_t n_inherited; /* of variables */
        size_t room_bytes;  /* what the kernel's total limit leaves for a message */
        struct writer text; /* the current message's variables, each terminated by NUL */
        size_t n_added;     /* variables in text */
};

/* @command_bytes: the length of the command line, which counts against the same limit.
 * Return: 0; -ENOMEM. */
int environment_init(struct environment *e, size_t command_bytes);
void environment_done(struct environment *e);

/* Makes e->variables describe @m, until the next call. Return: 0; -ENOMEM. */
int environment_set(struct environment *e, const struct shown *m, const struct attempt *a);
