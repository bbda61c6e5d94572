/* SPDX-License-Identifier: Apache-2.0 */
#include "dlq/error-tally.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/alloc.h"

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

/* Moves the rows of @into's pattern, or all rows, into @into. */
static void fold(struct error_tally *t, struct error_row *into, bool takes_all) {
        size_t n = 0;

        memcpy(into->id, takes_all ? t->kind.id : into->pattern_id, sizeof(into->id));
        for (size_t i = 0; i < t->n_rows; i++)
                if (takes_all || streq(t->rows[i].pattern_id, into->pattern_id))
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

                if (streq(row->id, kind->message_id) || streq(row->id, kind->pattern_id) ||
                    streq(row->id, kind->id)) {
                        merge(row, &added);
                        return 0;
                }
                n_similar += streq(row->pattern_id, kind->pattern_id);
        }
        if (n_similar == TALLY_PATTERN_ROWS_MAX)
                fold(t, &added, /* takes_all= */ false);
        else if (t->n_rows == TALLY_ROWS_MAX)
                fold(t, &added, /* takes_all= */ true);
        if (!grow(t->rows, t->n_allocated, t->n_rows + 1))
                return -ENOMEM;
        t->rows[t->n_rows++] = added;
        return 0;
}
