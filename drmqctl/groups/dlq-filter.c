/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/groups/dlq-filter.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "dlq/error-tally.h"
#include "dlq/job-text.h"
#include "drmqctl/groups/dlq.h"

#define KINDS_MAX 1000u
#define ERRORS_MAX 32u

static const char *arg_task, *arg_errors[ERRORS_MAX + 1], *arg_kind, *arg_since, *arg_until;
static size_t arg_n_errors;

static int parse_error(const struct options *o, _unused_ int key, const char *value) {
        const char *problem = failure_filter_check(&(struct failure_filter){ .error = value });

        if (problem)
                return options_error(o, "%s", problem);
        if (arg_n_errors == ERRORS_MAX)
                return options_error(o, "Option --error can be given at most %u times", ERRORS_MAX);
        arg_errors[arg_n_errors++] = value;
        return 0;
}

bool dlq_filter_option_at(size_t i, struct verb_option *ret) {
        static const struct verb_option options[] = {
                { "task", "NAME", "only jobs of this task", .text = &arg_task },
                { "error",
                  "TEXT",
                  "only errors that contain TEXT, in any case; if repeated, all must match",
                  .parse = parse_error },
                { "kind", "KIND", "only the errors of this row of dlq errors", .text = &arg_kind },
                { "since",
                  "TIME",
                  "only jobs that died from this time on, or this long ago",
                  .text = &arg_since },
                { "until",
                  "TIME",
                  "only jobs that died up to this time, or this long ago",
                  .text = &arg_until },
        };

        if (i >= ELEMENTSOF(options))
                return false;
        *ret = options[i];
        ret->selects = ret->text;
        return true;
}

bool dlq_filter_is_given(void) {
        return arg_task || arg_n_errors > 0 || arg_kind || arg_since || arg_until;
}

/* Returns what is wrong with the options, or NULL. */
static const char *parse_filter(struct failure_filter *f) {
        *f = (struct failure_filter){ .task = arg_task,
                                      .more_errors = arg_errors,
                                      .kind = arg_kind };
        if (arg_task && !arg_task[0])
                return "Option --task is empty";
        if (arg_since && job_time_parse(arg_since, &f->since_ms) < 0)
                return "Option --since must be " JOB_TIME_RULE;
        if (arg_until && job_time_parse(arg_until, &f->until_ms) < 0)
                return "Option --until must be " JOB_TIME_RULE;
        if (arg_until && f->since_ms > f->until_ms)
                return "The time of --since is after that of --until";
        return failure_filter_check(f);
}

int dlq_filter_get(struct failure_filter *ret) {
        const char *problem = parse_filter(ret);

        if (problem)
                log_error("%s", problem);
        return problem ? EXIT_USAGE : 0;
}

int dlq_filter_count(const struct view *v, char **args, struct selection *s) {
        int r = dlq_filter_get(&s->filter);

        if (r != 0)
                return r;
        s->group = args[0];
        s->topic = args[1];
        s->sweep.deadline_usec = USEC_INFINITY;
        r = selection_count(s, v->client);
        if (r < 0)
                return connect_error(v->client, r, "Cannot count the dead letters");
        return s->sweep.n_ranges == 0 ? none_there(v, args[0], args[1]) : 0;
}

struct tally {
        struct error_tally kinds[KINDS_MAX];
        size_t n_kinds;
        uint64_t n_left_out;
        bool lacks_memory;
};

static void tally_freep(struct tally **t) {
        for (size_t i = 0; *t && i < (*t)->n_kinds; i++)
                error_tally_done((*t)->kinds + i);
        mem_free(*t);
}

static void tally_add(const struct drmq_job *job, const char *task, void *userdata) {
        struct tally *t = userdata;
        struct error_kind kind;
        size_t i = 0;

        error_kind_of(job->error, job->error_size, job->exit_status, &kind);
        while (i < t->n_kinds && !streq(t->kinds[i].kind.id, kind.id))
                i++;
        if (i == KINDS_MAX) {
                t->n_left_out++;
                return;
        }
        t->n_kinds = MAX(t->n_kinds, i + 1);
        t->lacks_memory |= error_tally_add(t->kinds + i, &kind, task, job->time_ms) < 0;
}

struct listed_row {
        const struct error_kind *kind;
        const struct error_row *row;
};

static int row_compare(const void *a, const void *b) {
        const struct listed_row *x = a, *y = b;

        return CMP(y->row->n, x->row->n) ?: strcmp(x->row->line, y->row->line);
}

/* Adds the rows of all kinds, the largest first. Return: 0; -ENOMEM. */
static int output_tally(struct output *o, struct tally *t) {
        _cleanup_(mem_freep) struct listed_row *all =
                new(struct listed_row, t->n_kinds * (TALLY_ROWS_SHOWN + 1) + 1);
        size_t n = 0;

        if (!all || t->lacks_memory)
                return -ENOMEM;
        for (struct error_tally *k = t->kinds; k < t->kinds + t->n_kinds; k++) {
                error_tally_finish(k);
                for (size_t i = 0; i < k->n_rows; i++)
                        all[n++] = (struct listed_row){ &k->kind, k->rows + i };
        }
        qsort(all, n, sizeof(*all), row_compare);
        for (size_t i = 0; i < n; i++) {
                const struct error_row *row = all[i].row;

                output_text(o, row->id[0] ? row->id : NULL);
                output_number(o, row->n);
                output_time(o, row->first_ms);
                output_time(o, row->last_ms);
                output_text(o, row->task[0] ? row->task : NULL);
                output_text(o, row->line[0] ? row->line : NULL);
                output_number(o, row->varies);
                output_text(o, all[i].kind->place[0] ? all[i].kind->place : NULL);
                output_text(o, all[i].kind->id);
        }
        return 0;
}

int dlq_errors(char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "KIND", "kind", OUTPUT_TEXT },
                { "JOBS", "count", OUTPUT_NUMBER },
                { "FIRST", "first_time", OUTPUT_TIME },
                { "LAST", "last_time", OUTPUT_TIME },
                { "TASK", "task", OUTPUT_TEXT },
                { "ERROR", "error", OUTPUT_TEXT },
                { "VARIES", "error_varies", OUTPUT_YES_NO },
                { "PLACE", "place", OUTPUT_TEXT },
                { nullptr, "whole_kind", OUTPUT_TEXT },
        };
        _cleanup_(tally_freep) struct tally *t = new0(struct tally, 1);
        _cleanup_(selection_done) struct selection s = { .on_counted = tally_add, .userdata = t };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        int r;

        if (!t || output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        r = dlq_filter_count(v, args, &s);
        if (r != 0)
                return r;
        if (output_tally(o, t) < 0)
                return log_oom();
        r = view_show(v, o);
        if (r < 0 || t->n_left_out == 0)
                return r;
        log_warning("Only %u kinds are shown, which leaves out %" PRIu64
                    " of the letters. Use --task, --error or --since",
                    KINDS_MAX,
                    t->n_left_out);
        return EXIT_PARTLY;
}
