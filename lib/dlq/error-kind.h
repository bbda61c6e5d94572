/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Decides which failures are of one kind. An error with a stack trace is identified by its type and by the place where it
 * was raised. Any other is identified by its message, without the words that vary from job to job.
 *
 * A kind is divided into patterns, and a pattern into messages. A message is the exact line that lists show. A pattern
 * leaves out numbers, ids, paths and quoted text, but keeps host names and status codes. The ids of all three have the
 * same form, and a filter takes any of them. */

#include "base/runs.h"

#define ERROR_KIND_DIGITS 12u

/* All fields are valid UTF-8. */
struct error_kind {
        char id[ERROR_KIND_DIGITS + 1];
        char pattern_id[ERROR_KIND_DIGITS + 1], message_id[ERROR_KIND_DIGITS + 1];
        char line[RUN_TEXT_MAX + 1];  /* empty if nothing was reported */
        char place[RUN_TEXT_MAX + 1]; /* empty without a stack trace */
};

/* @text: any bytes, or NULL. @exit_status: negative unless @text is the output of a command. */
void error_kind_of(const char *text, size_t n, int exit_status, struct error_kind *ret);
