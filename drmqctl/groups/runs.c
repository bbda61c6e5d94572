/* SPDX-License-Identifier: Apache-2.0 */
/* drmqctl tasks and jobs history. */

#include <poll.h>
#include <unistd.h>

#include "api/jobs/run-history.h"
#include "base/logging.h"
#include "base/text/format.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "dlq/job-text.h"
#include "drmqctl/view.h"

#define LIMIT_DEFAULT 100u
#define FOLLOW_LIMIT_DEFAULT 10u
#define FOLLOW_PAUSE_MS 200

static struct run_filter arg_filter;
static bool arg_failed, arg_follow;
static uint64_t arg_limit;

static int parse_bound(const struct options *o, int is_until, const char *value) {
        if (job_time_parse(value, is_until ? &arg_filter.until_ms : &arg_filter.since_ms) < 0)
                return options_error(o, "'%.64s' is not " JOB_TIME_RULE, value);
        return 0;
}

static void warn_of_gaps(bool is_off, bool is_incomplete, uint64_t complete_since_ms) {
        char text[FORMAT_MAX];

        if (is_off)
                log_warning("The history is turned off, because history.max_size is off");
        else if (is_incomplete)
                log_warning(
                        "Some runs are missing, because the history had reached history.max_size or a disk was full%s%s",
                        complete_since_ms > 0 ? ". It is complete since " : "",
                        complete_since_ms > 0 ? format_time_ms(text, (int64_t) complete_since_ms)
                                              : "");
}

static int tasks(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "GROUP", "group", OUTPUT_TEXT },
                { "TASK", "task", OUTPUT_TEXT },
                { "RUNS", "runs", OUTPUT_NUMBER },
                { "FAILURES", "failures", OUTPUT_NUMBER },
                { "WAIT", "mean_wait_usec", OUTPUT_DURATION },
                { "P50", "p50_usec", OUTPUT_DURATION },
                { "P99", "p99_usec", OUTPUT_DURATION },
                { "MAX", "max_usec", OUTPUT_DURATION },
                { "TOTAL", "total_usec", OUTPUT_DURATION },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        struct task_report report;
        int r;

        arg_filter.topic = n_args > 0 ? args[0] : NULL;
        r = client_report_tasks(v->client, &arg_filter, &report);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the statistics of tasks");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (size_t i = 0; i < report.n; i++) {
                const struct task_info *t = report.tasks[i];
                const struct run_sums *s = &t->sums;

                output_text(o, t->topic);
                output_text(o, t->group);
                output_text(o, t->task);
                output_number(o, s->n_runs);
                output_number(o, s->n_failures);
                output_number_if_known(
                        o, s->n_waits > 0, s->wait_ms / (s->n_waits ?: 1) * USEC_PER_MSEC);
                output_number_if_known(o, s->n_timed > 0, run_percentile_usec(s, t->counts, 50));
                output_number_if_known(o, s->n_timed > 0, run_percentile_usec(s, t->counts, 99));
                output_number_if_known(o, s->n_timed > 0, s->max_usec);
                output_number_if_known(o, s->n_timed > 0, s->total_usec);
        }
        warn_of_gaps(report.is_off, report.is_incomplete, report.complete_since_ms);
        return view_show(v, o);
}

static const struct output_column run_columns[] = {
        { "ENDED", "end_time", OUTPUT_TIME },     { "JOB", "job", OUTPUT_TEXT },
        { NULL, "first_job", OUTPUT_TEXT },       { "ID", "id", OUTPUT_TEXT },
        { "TASK", "task", OUTPUT_TEXT },          { "GROUP", "group", OUTPUT_TEXT },
        { "ATTEMPT", "attempt", OUTPUT_NUMBER },  { "OUTCOME", "outcome", OUTPUT_TEXT },
        { NULL, "due_time", OUTPUT_TIME },        { NULL, "start_time", OUTPUT_TIME },
        { "WAIT", "wait_usec", OUTPUT_DURATION }, { "DURATION", "duration_usec", OUTPUT_DURATION },
        { "WORKER", "worker", OUTPUT_TEXT },      { NULL, "origin", OUTPUT_TEXT },
        { "EXIT", "exit_status", OUTPUT_NUMBER }, { "ERROR", "error", OUTPUT_TEXT },
        { NULL, "retries", OUTPUT_NUMBER },
};

static void put_run(const struct view *v, struct output *o, const struct run_info *r) {
        struct run_text line = run_text_of(r->error);
        char text[RUN_TEXT_MAX + 1];

        output_time(o, (int64_t) r->ended_ms);
        output_text(o, job_id_format(r->job, text));
        output_text(o, job_id_format(r->first_job, text));
        output_text(o, r->id);
        output_text(o, r->task);
        output_text(o, r->group);
        output_number(o, r->attempt);
        output_text(o, run_end_names[r->end]);
        output_time(o, (int64_t) r->due_ms);
        output_time(o, (int64_t) r->started_ms);
        output_number_if_known(o, r->due_ms > 0, (r->started_ms - r->due_ms) * USEC_PER_MSEC);
        output_number_if_known(o, r->duration_usec > 0, r->duration_usec);
        output_text(o, r->worker);
        output_text(o, r->origin);
        if (r->status > 0)
                output_number(o, r->status - 1);
        else
                output_none(o);
        if (r->error)
                line.p = job_error_line(r->error, &line.n, /* is_output= */ r->status > 0);
        output_text(o,
                    r->error && v->form != OUTPUT_JSON ? run_text_format(line, text, sizeof(text))
                                                       : r->error);
        output_number(o, r->n_retries);
}

static int
show_page(const struct view *v, uint64_t limit, struct run_tail *tail, struct run_page *page) {
        const int r = client_list_runs(
                v->client, &arg_filter, MIN(limit, (uint64_t) RUNS_PAGE_MAX), tail, page);
        struct output_column columns[ELEMENTSOF(run_columns)];
        _cleanup_(output_freep) struct output *o = NULL;

        if (r < 0)
                return tail && interrupt_count() > 0
                               ? 0
                               : connect_error(v->client, r, "Cannot read the history");
        /* A manual retry begins with attempt 1 again, so a table gets the column RETRY if any of
         * its runs belongs to one. */
        memcpy(columns, run_columns, sizeof(columns));
        for (size_t i = 0; i < page->n && view_is_table(v); i++)
                if (page->runs[i].n_retries > 0)
                        columns[ELEMENTSOF(columns) - 1].title = "RETRY";
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (size_t i = 0; i < page->n; i++)
                put_run(v, o, page->runs + (tail ? page->n - 1 - i : i));
        return page->n > 0 || !tail ? view_show(v, o) : 0;
}

/* Returns at once if the reader of the output has gone. */
static bool has_reader_after(int ms) {
        return poll(&(struct pollfd){ .fd = STDOUT_FILENO }, 1, ms) <= 0;
}

static int follow(const struct view *v) {
        static struct run_tail tail;
        struct run_page page = {};
        int r;

        tail.is_following = arg_filter.since_ms > 0 && arg_limit == 0;
        do {
                const struct run_page last = page;

                r = show_page(v, tail.is_following ? RUNS_PAGE_MAX : arg_limit ?: FOLLOW_LIMIT_DEFAULT, &tail, &page);
                page.is_incomplete &= tail.is_following;
                warn_of_gaps(page.is_off && !last.is_off,
                             page.is_incomplete && !last.is_incomplete,
                             page.complete_since_ms);
                tail.is_following = true;
        } while (r >= 0 && has_reader_after(page.has_more ? 0 : FOLLOW_PAUSE_MS) &&
                 interrupt_count() == 0);
        return r;
}

static int history(char **args, size_t n_args, void *userdata) {
        uint64_t n_left = arg_limit ?: arg_filter.since_ms > 0 ? UINT64_MAX : LIMIT_DEFAULT;
        uint64_t oldest_ms = 0;
        const struct view *v = userdata;
        struct run_page page = {};
        int r;

        arg_filter.topic = args[0];
        arg_filter.outcomes = arg_failed ? RUN_FAILURES : 0;
        r = n_args > 1 ? job_select_runs(v->client, args[1], &arg_filter) : 0;
        if (r < 0) {
                (void) connect_error(v->client, r, "Cannot find the job");
                return r == -EINVAL ? EXIT_USAGE : r;
        }
        if (arg_follow)
                return follow(v);
        do {
                r = show_page(v, n_left, /* tail= */ NULL, &page);
                if (r < 0 || page.n == 0)
                        break;
                n_left -= page.n;
                oldest_ms = page.runs[page.n - 1].ended_ms;
                arg_filter.before = page.runs[page.n - 1].stamp;
                arg_filter.before_partition = page.runs[page.n - 1].job.partition;
        } while (page.has_more && n_left > 0 && has_reader_after(0));
        if (page.has_more && n_left == 0 && arg_limit == 0)
                log_notice("There are older runs. Use --since or --limit to see them");
        warn_of_gaps(page.is_off,
                     page.is_incomplete && (!page.has_more || oldest_ms < page.complete_since_ms),
                     page.complete_since_ms);
        return r;
}

/* The verb "tasks" has those from "group" on. */
static const struct verb_option options[] = {
        { "follow",
          NULL,
          "keep printing runs as they end",
          .flag = &arg_follow,
          .excludes = "until" },
        { "failed", NULL, "show only the runs that failed", .flag = &arg_failed },
        { "limit", "N", "show at most N earlier runs", .u64 = &arg_limit, .min = 1 },
        { "group",
          "GROUP",
          "only the runs of this group",
          .text = &arg_filter.group,
          .selects = true },
        { "task", "NAME", "only the runs of this task", .text = &arg_filter.task, .selects = true },
        { "since", "TIME", "from this time on, or this long ago", .parse = parse_bound },
        { "until", "TIME", "up to this time, or this long ago", .parse = parse_bound, .key = 1 },
        {},
};

const struct verb runs_verbs[] = {
        { "jobs history",
          "TOPIC [JOB]",
          "list the attempts at jobs, the newest first",
          history,
          .example = "jobs history mail --failed --since 1h",
          .details =
                  "Without --since or --limit, it shows 100 runs. With --follow, it begins with 10, and the newest come last.",
          .options = options },
        { "tasks",
          "[TOPIC]",
          "show the runs, failures and durations of each task",
          tasks,
          .example = "tasks --since 1h",
          .completes = "TOPIC",
          .options = options + 3 },
        {},
};
