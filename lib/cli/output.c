/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Keeps the cells until they are printed: a table needs the widths of all.
 *
 * I1: cells are in the order of the columns, row by row; when it is printed the last row is whole.
 * I2: after an error nothing is added.
 */

#include "cli/output.h"

#include <unistd.h>

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "cli/output-internal.h"
#include "cli/terminal.h"

#define PRINT_BYTES ((size_t) 64 << 10)

int output_new(const struct output_column *columns,
               size_t n_columns,
               enum output_shape shape,
               struct output **ret) {

        struct output *o;

        assert(columns);
        assert(n_columns > 0);
        assert(ret);

        o = new0(struct output, 1);
        if (!o)
                return -ENOMEM;

        o->columns = columns;
        o->n_columns = n_columns;
        o->shape = shape;
        *ret = o;
        return 0;
}

struct output *output_free(struct output *o) {
        if (!o)
                return NULL;

        output_cut(o, 0);
        mem_free(o->cells);
        return mem_free(o);
}

static const struct output_column *next_column(const struct output *o) {
        return &o->columns[o->n_cells % o->n_columns];
}

/* The next cell, empty; NULL after an error. */
static struct cell *add(struct output *o) {
        assert(o->shape == OUTPUT_ROWS || o->n_cells < o->n_columns);

        if (o->error < 0) /* I2 */
                return NULL;
        if (!grow(o->cells, o->n_allocated, o->n_cells + 1)) {
                o->error = -ENOMEM;
                return NULL;
        }

        o->cells[o->n_cells] = (struct cell){ 0 };
        return &o->cells[o->n_cells++];
}

void output_text(struct output *o, const char *s) {
        _cleanup_(mem_freep) char *copy = NULL;
        struct cell *c;

        assert(o);
        assert(next_column(o)->kind == OUTPUT_TEXT || next_column(o)->kind == OUTPUT_NUMBERS ||
               o->error < 0);

        if (!s) {
                output_none(o);
                return;
        }

        copy = mem_strdup(s);
        if (!copy && o->error == 0)
                o->error = -ENOMEM;
        c = add(o);
        if (!c)
                return;
        c->is_set = true;
        c->text = TAKE_PTR(copy);
}

void output_numbers(struct output *o, const uint64_t *v, size_t n) {
        const size_t size = n * sizeof("18446744073709551615,") + 1;
        _cleanup_(mem_freep) char *text = new0(char, size);
        size_t at = 0;

        if (!text && o->error == 0)
                o->error = -ENOMEM;
        for (size_t i = 0; text && i < n; i++)
                at += (size_t) snprintf(text + at, size - at, "%s%" PRIu64, i > 0 ? "," : "", v[i]);
        output_text(o, text);
}

void output_number(struct output *o, uint64_t v) {
        struct cell *c;

        assert(o);
        assert(o->error < 0 ||
               (next_column(o)->kind != OUTPUT_TEXT && next_column(o)->kind != OUTPUT_LIST));

        c = add(o);
        if (!c)
                return;
        c->is_set = true;
        c->number = (int64_t) v;
}

void output_time(struct output *o, int64_t ms) {
        assert(o);
        assert(o->error < 0 || next_column(o)->kind == OUTPUT_TIME);

        if (ms == 0)
                output_none(o);
        else
                output_number(o, (uint64_t) ms);
}

void output_none(struct output *o) {
        assert(o);

        (void) add(o); /* the error stays */
}

void output_unknown(struct output *o) {
        struct cell *c;

        assert(o);

        c = add(o);
        if (c)
                c->is_unknown = true;
}

void output_number_if_known(struct output *o, bool is_known, uint64_t v) {
        if (is_known)
                output_number(o, v);
        else
                output_unknown(o);
}

void output_list(struct output *o, struct output *list) {
        struct cell *c;

        assert(o);
        assert(o->shape == OUTPUT_RECORD);
        assert(o->error < 0 || next_column(o)->kind == OUTPUT_LIST);

        if (o->error == 0 && !list)
                o->error = -ENOMEM;
        if (o->error == 0 && list->error < 0)
                o->error = list->error;
        c = add(o);
        if (!c) {
                output_free(list);
                return;
        }
        c->is_set = true;
        c->list = list;
}

size_t output_size(const struct output *o) {
        assert(o);

        return output_n_rows(o);
}

void output_cut(struct output *o, size_t n_rows) {
        assert(o);

        while (o->n_cells > 0 && (o->n_cells - 1) / o->n_columns >= n_rows) {
                o->n_cells--;
                mem_free(o->cells[o->n_cells].text);
                output_free(o->cells[o->n_cells].list);
        }
}

int output_write_for(const struct output *o, enum output_form form, int fd, struct writer *w) {
        assert(o);
        assert(w);

        if (o->error < 0)
                return o->error;
        assert(o->n_cells % o->n_columns == 0); /* I1 */

        if (form == OUTPUT_AUTO)
                form = fd >= 0 && isatty(fd) ? OUTPUT_TABLE : OUTPUT_PLAIN;
        if (form == OUTPUT_JSON)
                output_write_json(o, w);
        else if (form == OUTPUT_TABLE)
                output_write_table(o, terminal_width(fd), w);
        else
                output_write_plain(o, w);
        return 0;
}

int output_write(const struct output *o, enum output_form form, struct writer *w) {
        return output_write_for(o, form, w->fd, w);
}

int output_print(const struct output *o, enum output_form form, int fd) {
        struct writer w;
        int r;

        r = writer_init(&w, fd, PRINT_BYTES);
        if (r < 0)
                return r;

        r = output_write(o, form, &w);
        if (r >= 0)
                r = writer_flush(&w);
        writer_done(&w);
        return r == -EPIPE ? 0 : r;
}
