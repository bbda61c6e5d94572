/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds the place in the input at which a failed run must be resumed: every message before it is stored.
 * Partitions fail independently, so later messages may be stored too. The report counts them.
 */

#include "base/macro.h"

struct resume {
        const char *unit; /* what the user calls a message: "line", "file", ... */
        uint64_t n_skip;  /* --skip */
        uint64_t n_taken; /* messages that were skipped or given to the library */
        uint64_t
                line; /* JSON: the input can be cut at this line to begin with the next object; or 0 */
        bool has_failed;
        uint64_t n_before, failed_line; /* n_taken and line at the first message that has failed */
        uint64_t n_stored, n_in_doubt;  /* of the messages that were given to the library */
        bool is_complete;               /* the whole input was taken */
};

/* Returns the tag for the next message. It holds the line and the low half of the message's number. */
static inline uint64_t resume_tag(const struct resume *r) {
        return (r->line <= UINT32_MAX ? r->line << 32 : 0) | (uint32_t) r->n_taken;
}

/* The message with this tag is not known to be stored. */
void resume_on_failure(struct resume *r, uint64_t tag);
/* No message of this run is known to be stored, and @n_in_doubt of them may be. */
void resume_on_total_failure(struct resume *r, uint64_t n_in_doubt);
/* Tells the user where to resume. */
void resume_report(const struct resume *r);
