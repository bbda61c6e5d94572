/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The text forms of jobs that drmqctl and drmq-gateway share. */

#include "drmq.h"

#define JOB_STATES "ready, delayed, retrying, running or dead"
#define JOB_ID_SIZE sizeof("4294967295:18446744073709551615")
#define JOB_CURSOR_SIZE 64u

/* The parsers return 0 or -EINVAL. */
int job_state_parse(const char *text, enum drmq_job_state *ret);
/* Parses [PARTITION:]OFFSET. Without a partition, that is DRMQ_PARTITION_ANY. */
int job_id_parse(const char *text, struct drmq_job_id *ret);
int job_cursor_parse(const char *text, struct drmq_job_cursor *ret);

/* Parses a position as job_id_parse() does. Any other text, or one after "id:", is an id, which it looks up.
 * An offset without a partition gets -EINVAL if it is also the id of another job.
 * Return: 1; 0 no job has the id, which drmq_client_error() says; an error of libdrmq. */
int job_resolve(drmq_client *c, const char *topic, const char *text, struct drmq_job_id *ret);

/* Like job_resolve(), for text that a person has typed. It also rejects a PARTITION:OFFSET that is such an id. */
int job_resolve_typed(drmq_client *c, const char *topic, const char *text, struct drmq_job_id *ret);

/* Parses a time in the past, or a duration that counts back from now. */
int job_time_parse(const char *text, int64_t *ret_ms);
#define JOB_TIME_RULE "a duration with a unit such as 1h, or a time such as 2026-11-20T10:00:00Z"

/* Restricts @f, which has a topic, to the job that @text names as for job_resolve(). Return: 0; an error of libdrmq. */
struct run_filter;
int job_select_runs(drmq_client *c, const char *text, struct run_filter *f);

/* These return @text. */
char *job_id_format(struct drmq_job_id id, char text[static JOB_ID_SIZE]);
char *job_cursor_format(const struct drmq_job_cursor *cursor, char text[static JOB_CURSOR_SIZE]);

/* Explains an outcome of struct drmq_job_result. Returns NULL if it is unknown. */
const char *job_outcome_text(const char *outcome, bool is_done);
/* Returns the line of an error text that says what went wrong, and sets *@n to its length. That is the first line of a
 * reason, and the last one of a command's output or a traceback, leaving out stack frames. failure.ts has the same rule. */
const char *job_error_line(const char *text, size_t *n, bool is_output);
/* Returns the size of a preview without a UTF-8 sequence that was cut off at its end. */
size_t job_preview_size(const void *preview, size_t n_preview, size_t n_whole);
