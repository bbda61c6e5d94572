/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Counts the failures of one kind by their messages, in bounded memory. A pattern with too many messages becomes one
 * row. The failures for which there is no row are counted in a last row without an id.
 *
 * I1  As a filter, the id of a row selects exactly those of the added failures that the row counts.
 */

#include "dlq/error-kind.h"

constexpr size_t TALLY_PATTERN_ROWS_MAX = 5;
constexpr size_t TALLY_ROWS_MAX = 256;
constexpr size_t TALLY_ROWS_SHOWN = 20;

struct error_row {
        char id[ERROR_KIND_DIGITS + 1], pattern_id[ERROR_KIND_DIGITS + 1];
        char line[RUN_TEXT_MAX + 1]; /* of one failure */
        char task[RUN_TEXT_MAX + 1]; /* empty unless all failures have this one */
        bool varies;                 /* the row has several messages */
        uint64_t n;
        int64_t first_ms, last_ms; /* 0: unknown */
};

struct error_tally {
        struct error_kind kind; /* of the first failure */
        struct error_row *rows;
        size_t n_rows, n_allocated;
};

void error_tally_done(struct error_tally *t);
/* All failures of a tally must have the same @kind->id. @time_ms: 0 if it is unknown. Return: 0; -ENOMEM. */
int error_tally_add(struct error_tally *t,
                    const struct error_kind *kind,
                    const char *task,
                    int64_t time_ms);
/* Sorts the rows by their counts, and moves all but the first TALLY_ROWS_SHOWN into the row without an id. Add nothing
 * afterwards. */
void error_tally_finish(struct error_tally *t);
