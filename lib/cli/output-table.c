/* SPDX-License-Identifier: Apache-2.0 */

/*
 * For people, tables; for pipes, columns. A table has a line of titles, numbers stand at the right
 * of their column. Plain columns have no titles and a tab between them, so that cut(1) and awk(1)
 * take them as they are.
 *
 * Texts may come from a stranger: control characters do not reach a terminal, nor break a line in
 * two.
 *
 * A table that is too wide for its terminal first loses the columns that have no value. Further columns then move below each
 * row, where they are wrapped. No name or number is cut, because people copy them. A record is not wrapped, for the same reason.
 */

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"
#include "base/text/text.h"
#include "cli/output-internal.h"
#include "cli/terminal.h"

#define GAP "  "
#define CUT_MARK "..."
static constexpr size_t INDENT = 2;
/* A column counts as narrow up to this width, which is that of a timestamp. */
static constexpr size_t NARROW_WIDTH_MAX = 24;
/* On a terminal that is narrower than this, lines are left for the terminal to wrap. */
static constexpr size_t LINE_WIDTH_MIN = 32;
/* A text that is shown below its row is truncated to this width. Names are always shorter. */
static constexpr size_t TEXT_WIDTH_MAX = 400;

/* Microseconds and what is below a thousandth are noise to people. */
static usec_t rounded(usec_t usec) {
        if (usec >= USEC_PER_MINUTE)
                return usec - usec % USEC_PER_SEC;
        if (usec >= USEC_PER_SEC)
                return usec - usec % (USEC_PER_SEC / 10);
        if (usec >= USEC_PER_MSEC)
                return usec - usec % 10;
        return usec;
}

/* The value as text; @dest is used where it has none of its own. */
static const char *
cell_text(const struct cell *c, enum output_kind kind, bool is_for_people, char dest[FORMAT_MAX]) {
        uint64_t v = (uint64_t) c->number;

        if (!c->is_set)
                return c->is_unknown && is_for_people ? "unknown" : "-";

        switch (kind) {
        case OUTPUT_TEXT:
                return c->text;
        case OUTPUT_NUMBERS:
                return c->text[0] ? c->text : "-";
        case OUTPUT_BYTES:
                if (is_for_people)
                        return format_bytes(dest, v);
                break;
        case OUTPUT_DURATION:
                if (is_for_people)
                        return format_duration(dest, rounded(v));
                break;
        case OUTPUT_TIME:
                return format_time_ms(dest, c->number);
        case OUTPUT_YES_NO:
                return v ? "yes" : "no";
        default:
                break;
        }
        (void) snprintf(dest, FORMAT_MAX, "%" PRIu64, v);
        return dest;
}

static void put_blanks(struct writer *w, size_t n) {
        while (n-- > 0)
                writer_put_byte(w, ' ');
}

static bool is_at_right(enum output_kind kind) {
        return kind == OUTPUT_NUMBER || kind == OUTPUT_BYTES || kind == OUTPUT_DURATION;
}

static const char *column_label(const struct output_column *k) {
        return k->label ?: k->title;
}

static size_t last_shown(const struct output *o) {
        size_t n = o->n_columns;

        while (n > 0 && !o->columns[n - 1].title)
                n--;
        return n - 1;
}

/* Like writer_put_text() for the first @n bytes of @s, but it keeps tabs. */
static void put_part(struct writer *w, const char *s, size_t n) {
        for (size_t at = 0; at < n;) {
                const size_t n_plain = text_span(s + at, n - at);

                writer_put(w, s + at, n_plain);
                at += n_plain;
                if (at < n)
                        writer_put_byte(w, s[at++] == '\t' ? '\t' : ' ');
        }
}

/* ---- Rows ---- */

struct layout {
        const struct output *output;
        size_t line_width;
        size_t first; /* this column always stays in the table */
        struct {
                enum { COLUMN_HIDDEN, COLUMN_IN_TABLE, COLUMN_BELOW } place;
                size_t width;
        } columns[32];
};

static const char *
text_at(const struct output *o, size_t row, size_t column, char dest[FORMAT_MAX]) {
        return cell_text(output_cell(o, row, column),
                         o->columns[column].kind,
                         /* is_for_people= */ true,
                         dest);
}

/* Ignores the cells that are wider than @max. */
static size_t column_width(const struct output *o, size_t column, size_t max) {
        size_t width = strlen(column_label(&o->columns[column]));
        char text[FORMAT_MAX];

        for (size_t i = 0; i < output_n_rows(o); i++) {
                const size_t n = terminal_text_width(text_at(o, i, column, text));

                if (n <= max)
                        width = MAX(width, n);
        }
        return width;
}

static bool has_value(const struct cell *c) {
        return c->is_set || c->is_unknown;
}

static bool column_has_value(const struct output *o, size_t column) {
        for (size_t i = 0; i < output_n_rows(o); i++)
                if (has_value(output_cell(o, i, column)))
                        return true;
        return false;
}

static bool layout_fits(const struct layout *l) {
        size_t width = 0;

        for (size_t j = 0; j < l->output->n_columns; j++)
                if (l->columns[j].place == COLUMN_IN_TABLE)
                        width += strlen(GAP) + l->columns[j].width;
        return width - strlen(GAP) <= l->line_width;
}

/* Returns the next column to move below the rows: the widest one, or the last one if all are
 * narrow. */
static size_t layout_next_to_move(const struct layout *l) {
        size_t found = l->first, width = NARROW_WIDTH_MAX;

        for (size_t j = l->first + 1; j < l->output->n_columns; j++)
                if (l->columns[j].place == COLUMN_IN_TABLE &&
                    MAX(l->columns[j].width, NARROW_WIDTH_MAX) >= width) {
                        width = MAX(l->columns[j].width, NARROW_WIDTH_MAX);
                        found = j;
                }
        return found;
}

static void layout_init(struct layout *l, const struct output *o, size_t line_width) {
        assert(o->n_columns <= ELEMENTSOF(l->columns));

        *l = (struct layout){ .output = o, .line_width = MAX(line_width, LINE_WIDTH_MIN) };
        for (size_t j = o->n_columns; j-- > 0;)
                if (o->columns[j].title) {
                        l->first = j;
                        l->columns[j].place = COLUMN_IN_TABLE;
                        l->columns[j].width = column_width(o, j, SIZE_MAX);
                }
        if (layout_fits(l))
                return;

        for (size_t j = l->first + 1; j < o->n_columns; j++)
                if (!column_has_value(o, j))
                        l->columns[j].place = COLUMN_HIDDEN;
        if (!layout_fits(l))
                l->columns[l->first].width =
                        column_width(o, l->first, MAX(l->line_width / 2, NARROW_WIDTH_MAX));
        for (size_t j; !layout_fits(l) && (j = layout_next_to_move(l)) != l->first;)
                l->columns[j].place = COLUMN_BELOW;
}

/* Continues a line that has @column characters, and breaks it between words if possible. */
static void put_wrapped(struct writer *w, const char *s, size_t column, size_t line_width) {
        char line[4 * TEXT_WIDTH_MAX + sizeof(CUT_MARK)];
        const size_t n_kept = terminal_text_fit(s, TEXT_WIDTH_MAX);
        /* Combining characters take bytes, but no columns. */
        const size_t n = MIN(n_kept, sizeof(line) - sizeof(CUT_MARK));

        strcpy(mempcpy(line, s, n), s[n] ? CUT_MARK : "");
        for (s = text_blank_controls(line);; column = 2 * INDENT) {
                const size_t n_fit = terminal_text_fit(s, line_width - MIN(column, line_width));
                const char *blank = memrchr(s, ' ', n_fit + 1);

                if (!s[n_fit])
                        break;
                writer_put(w, s, blank ? (size_t) (blank - s) : n_fit);
                s = blank ? blank + 1 : s + n_fit;
                writer_put_byte(w, '\n');
                put_blanks(w, 2 * INDENT);
        }
        writer_put_string(w, s);
}

/* @row: SIZE_MAX for the titles. */
static void put_row(struct writer *w, const struct layout *l, size_t row) {
        const struct output *o = l->output;
        size_t n_blanks = 0; /* they are written only if something follows */
        char dest[FORMAT_MAX];

        for (size_t j = 0; j < o->n_columns; j++) {
                if (l->columns[j].place != COLUMN_IN_TABLE)
                        continue;

                const char *s =
                        row == SIZE_MAX ? column_label(&o->columns[j]) : text_at(o, row, j, dest);
                const size_t n = terminal_text_width(s), width = l->columns[j].width;
                const bool is_right = is_at_right(o->columns[j].kind);

                if (n > width) { /* only in the first column */
                        put_wrapped(w, s, 0, l->line_width);
                        writer_put_byte(w, '\n');
                        n_blanks = width + strlen(GAP);
                        continue;
                }
                put_blanks(w, n_blanks + (is_right ? width - n : 0));
                writer_put_text(w, s);
                n_blanks = strlen(GAP) + (is_right ? 0 : width - n);
        }
        writer_put_byte(w, '\n');
}

/* Writes the cells that the table has no room for, as "TITLE: value". Short ones share a line. */
static void put_below(struct writer *w, const struct layout *l, size_t row) {
        const struct output *o = l->output;
        char dest[FORMAT_MAX];
        size_t column = 0;

        for (size_t j = 0; j < o->n_columns; j++) {
                if (l->columns[j].place != COLUMN_BELOW || !has_value(output_cell(o, row, j)))
                        continue;

                const char *label = column_label(&o->columns[j]), *s = text_at(o, row, j, dest);
                const size_t n_label = INDENT + strlen(label) + strlen(": ");

                if (column > 0 && column + n_label + terminal_text_width(s) > l->line_width) {
                        writer_put_byte(w, '\n');
                        column = 0;
                }
                put_blanks(w, INDENT);
                writer_put_string(w, label);
                writer_put_string(w, ": ");
                put_wrapped(w, s, column + n_label, l->line_width);
                column += n_label + terminal_text_width(s);
        }
        if (column > 0)
                writer_put_byte(w, '\n');
}

static void write_rows(const struct output *o, size_t line_width, struct writer *w) {
        struct layout l;

        layout_init(&l, o, line_width);
        put_row(w, &l, SIZE_MAX);
        for (size_t i = 0; i < output_n_rows(o); i++) {
                put_row(w, &l, i);
                put_below(w, &l, i);
        }
}

/* ---- Records ---- */

/* Writes a text such as a traceback with its line breaks and tabs. The lines are indented, so that
 * none can be mistaken for a field. */
static void put_lines(struct writer *w, const char *s) {
        for (size_t n; *s; s += n + (s[n] == '\n')) {
                n = strcspn(s, "\n");
                writer_put_byte(w, '\n');
                put_blanks(w, n > 0 ? 2 * INDENT : 0);
                put_part(w, s, n - (n > 0 && s[n - 1] == '\r'));
        }
}

/* Titles end in one column, so that the values begin in one. */
static void
write_record(const struct output *o, size_t line_width, struct writer *w, bool is_for_people) {
        size_t width = 0;
        char text[FORMAT_MAX];

        for (size_t j = 0; j < o->n_columns; j++)
                if (o->columns[j].title && o->columns[j].kind != OUTPUT_LIST)
                        width = MAX(width, strlen(column_label(&o->columns[j])));

        for (size_t j = 0; j < o->n_columns; j++) {
                const struct output_column *k = &o->columns[j];
                const struct cell *c = output_cell(o, 0, j);
                const char *value;

                if (!k->title)
                        continue;
                if (k->kind == OUTPUT_LIST) {
                        writer_put_byte(w, '\n');
                        if (is_for_people)
                                output_write_table(c->list, line_width, w);
                        else
                                output_write_plain(c->list, w);
                        continue;
                }
                if (is_for_people)
                        put_blanks(w, width - strlen(column_label(k)));
                writer_put_string(w, is_for_people ? column_label(k) : k->title);
                value = cell_text(c, k->kind, is_for_people, text);
                if (is_for_people && strchr(value, '\n')) {
                        writer_put_byte(w, ':');
                        put_lines(w, value);
                } else {
                        writer_put_string(w, is_for_people ? ": " : "\t");
                        writer_put_text(w, value);
                }
                writer_put_byte(w, '\n');
        }
}

void output_write_table(const struct output *o, size_t line_width, struct writer *w) {
        if (o->shape == OUTPUT_RECORD)
                write_record(o, line_width, w, /* is_for_people= */ true);
        else if (output_n_rows(o) > 0)
                write_rows(o, line_width, w);
}

void output_write_plain(const struct output *o, struct writer *w) {
        size_t last = last_shown(o);
        char text[FORMAT_MAX];

        if (o->shape == OUTPUT_RECORD) {
                write_record(o, SIZE_MAX, w, /* is_for_people= */ false);
                return;
        }

        for (size_t i = 0; i < output_n_rows(o); i++)
                for (size_t j = 0; j <= last; j++) {
                        const struct output_column *k = &o->columns[j];

                        if (!k->title)
                                continue;
                        writer_put_text(w, cell_text(output_cell(o, i, j), k->kind, false, text));
                        writer_put_byte(w, j == last ? '\n' : '\t');
                }
}
