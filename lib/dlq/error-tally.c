/* SPDX-License-Identifier: Apache-2.0 */
#include "dlq/error-tally.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/map.h"

void error_tally_done(struct error_tally *t) {
        mem_free(t->rows);
}

static void merge(struct error_row *into, const struct error_row *row) {
        into->n += row->n;
        into->varies |= !streq(into->line, row->line);
        if (!streq(into->task, row->task))
                into->task[0] = '\0';
        into->first_ms = MIN(into->first_ms ?: row->first_ms, row->first_ms ?: into->first_ms);
        into->last_ms = MAX(into->last_ms, row->last_ms);
}

/* Moves the rows of @into's pattern into @into. */
static void fold(struct error_tally *t, struct error_row *into) {
        size_t n = 0;

        memcpy(into->id, into->pattern_id, sizeof(into->id));
        for (size_t i = 0; i < t->n_rows; i++)
                if (streq(t->rows[i].pattern_id, into->pattern_id))
                        merge(into, t->rows + i);
                else
                        t->rows[n++] = t->rows[i];
        t->n_rows = n;
}

int error_tally_add(struct error_tally *t,
                    const struct error_kind *kind,
                    const char *task,
                    int64_t time_ms) {
        struct error_row added = { .n = 1, .first_ms = time_ms, .last_ms = time_ms };
        size_t n_similar = 0;

        memcpy(added.id, kind->message_id, sizeof(added.id));
        memcpy(added.pattern_id, kind->pattern_id, sizeof(added.pattern_id));
        (void) snprintf(added.line, sizeof(added.line), "%s", kind->line);
        (void) snprintf(added.task, sizeof(added.task), "%s", task);
        if (t->n_rows == 0)
                t->kind = *kind;

        for (size_t i = 0; i < t->n_rows; i++) {
                struct error_row *row = t->rows + i;

                /* Once there is a row without an id, it takes all failures that match no other row.
                 * A row that was added later could miss failures that this one has already counted
                 * (I1). */
                if (streq(row->id, kind->message_id) || streq(row->id, kind->pattern_id) ||
                    !row->id[0]) {
                        merge(row, &added);
                        return 0;
                }
                n_similar += streq(row->pattern_id, kind->pattern_id);
        }
        if (n_similar == TALLY_PATTERN_ROWS_MAX)
                fold(t, &added);
        else if (t->n_rows == TALLY_ROWS_MAX)
                added.id[0] = added.pattern_id[0] = '\0';
        if (!grow(t->rows, t->n_allocated, t->n_rows + 1))
                return -ENOMEM;
        t->rows[t->n_rows++] = added;
        return 0;
}

static int row_compare(const void *a, const void *b) {
        const struct error_row *x = a, *y = b;

        return CMP(!x->id[0], !y->id[0]) ?: CMP(y->n, x->n) ?: strcmp(x->line, y->line);
}

void error_tally_finish(struct error_tally *t) {
        if (t->n_rows > 1)
                qsort(t->rows, t->n_rows, sizeof(*t->rows), row_compare);
        while (t->n_rows > TALLY_ROWS_SHOWN + 1) {
                struct error_row *rest = t->rows + TALLY_ROWS_SHOWN;

                rest->id[0] = rest->pattern_id[0] = '\0';
                merge(rest, t->rows + --t->n_rows);
        }
}
