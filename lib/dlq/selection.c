/* SPDX-License-Identifier: Apache-2.0 */
#include "dlq/selection.h"

#include <string.h>

#include "base/alloc.h"
#include "dlq/error-kind.h"

const char *failure_filter_check(const struct failure_filter *f) {
        if (f->error && !f->error[0])
                return "The text to find in errors is empty";
        if (f->kind && (strspn(f->kind, "0123456789abcdefABCDEF") != ERROR_KIND_DIGITS ||
                        f->kind[ERROR_KIND_DIGITS] != '\0'))
                return "The kind must be 12 hexadecimal digits, as in the list of errors";
        return NULL;
}

static bool error_contains(const struct drmq_job *job, const char *part) {
        const size_t n = strlen(part);
        struct error_kind kind;

        for (size_t i = 0; i + n <= job->error_size; i++)
                if (strncasecmp((const char *) job->error + i, part, n) == 0)
                        return true;
        if (job->error_size > 0)
                return false;
        /* Lists show the exit status of a silent command as its error. */
        error_kind_of(NULL, 0, job->exit_status, &kind);
        return strcasestr(kind.line, part);
}

bool failure_filter_matches(const struct failure_filter *f,
                            const struct drmq_job *job,
                            const char *task,
                            int64_t time_ms) {
        struct error_kind kind;

        if ((f->task && !streq(f->task, task)) || (f->since_ms != 0 && time_ms < f->since_ms) ||
            (f->until_ms != 0 && time_ms > f->until_ms) ||
            (f->error && !error_contains(job, f->error)))
                return false;
        for (const char *const *part = f->more_errors; part && *part; part++)
                if (!error_contains(job, *part))
                        return false;
        if (!f->kind)
                return true;
        error_kind_of(job->error, job->error_size, job->exit_status, &kind);
        return strcasecmp(f->kind, kind.id) == 0 || strcasecmp(f->kind, kind.pattern_id) == 0 ||
               strcasecmp(f->kind, kind.message_id) == 0;
}

void selection_done(struct selection *s) {
        mem_free(s->sweep.ranges);
}

static bool select_letter(const struct drmq_job *job, const char *task, void *userdata) {
        const struct selection *s = userdata;

        return failure_filter_matches(&s->filter, job, task, job->time_ms);
}

static bool count_letter(const struct drmq_job *job, const char *task, void *userdata) {
        struct selection *s = userdata;

        if (select_letter(job, task, s)) {
                s->n_counted++;
                if (s->on_counted)
                        s->on_counted(job, task, s->userdata);
        }
        return false;
}

int selection_count(struct selection *s, drmq_client *c) {
        int r;

        s->sweep.selects = count_letter;
        s->sweep.userdata = s;
        r = client_sweep_letters(c, s->group, s->topic, &s->sweep, /* handler= */ NULL, NULL);
        for (size_t i = 0; i < s->sweep.n_ranges; i++) {
                struct letter_range *range = s->sweep.ranges + i;

                range->end = range->next; /* I1 */
                range->next = range->first;
        }
        return r;
}

int selection_change(struct selection *s,
                     drmq_client *c,
                     drmq_job_handler_t handler,
                     void *userdata) {
        s->sweep.selects = select_letter;
        s->sweep.userdata = s;
        return client_sweep_letters(c, s->group, s->topic, &s->sweep, handler, userdata);
}
