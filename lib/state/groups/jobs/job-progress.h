/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The progress that a worker reports when it extends a held lease. It ends with the lease.
 */

#include "state/operation.h"

/* GROUP_OP_PROGRESS for the message @q->first. @text has 1 to PROGRESS_BYTES_MAX bytes and no NUL. */
void job_progress_write(struct byte_writer *w,
                        const struct group_settle *q,
                        const char *text,
                        size_t n);
operation_apply_fn job_progress_apply;

/* The checkpoint section: a count, and the fields of GROUP_OP_PROGRESS for each. */
bool job_progress_is_used(const struct state *s);
void job_progress_encode(const struct state *s, struct byte_writer *w);
int job_progress_decode(struct state *s, struct byte_reader *b);
