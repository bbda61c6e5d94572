/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-send/resume.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/logging.h"
#include "base/text/plural.h"

void resume_on_failure(struct resume *r, uint64_t tag) {
        /* Far fewer than 2^32 messages are in flight. */
        const uint64_t n_before = r->n_taken - (uint32_t) (r->n_taken - tag);

        if (r->has_failed && n_before >= r->n_before)
                return;
        r->has_failed = true;
        r->n_before = n_before;
        r->failed_line = tag >> 32;
}

void resume_on_total_failure(struct resume *r, uint64_t n_in_doubt) {
        r->has_failed = true;
        r->n_before = r->n_skip;
        r->failed_line = r->n_skip == 0;
        r->n_stored = 0;
        r->n_in_doubt = n_in_doubt;
}

void resume_report(const struct resume *r) {
        const uint64_t n_before = MAX(r->has_failed ? r->n_before : r->n_taken, r->n_skip);
        const uint64_t n_repeated = r->n_stored + r->n_in_doubt - (n_before - r->n_skip);
        const uint64_t line = r->has_failed ? r->failed_line : r->n_taken < r->n_skip ? 0 : r->line;
        const bool has_line = line > 0 && streq(r->unit, "object");
        char repeats[128] = "";

        if (r->is_complete && !r->has_failed) {
                log_error("All of the input is stored, so do not send it again");
                return;
        }
        if (n_repeated > 0)
                (void) snprintf(repeats,
                                sizeof(repeats),
                                ". Up to %" PRIu64 " %s from there on may be stored already",
                                n_repeated,
                                plural(n_repeated, "message", "messages"));
        log_error("Resume at %s %" PRIu64 ", for example with --skip=%" PRIu64 "%s",
                  has_line ? "line" : r->unit,
                  has_line ? line : n_before + 1,
                  n_before,
                  repeats);
}
