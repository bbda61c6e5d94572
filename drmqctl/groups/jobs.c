/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl jobs list, show, cancel and run, and dlq retry and delete. */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "api/jobs/job-lookup.h"
#include "api/jobs/run-history.h"
#include "api/jobs/unjoined.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "base/text/text.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/writer.h"
#include "dlq/job-text.h"
#include "drmqctl/groups/dlq-filter.h"
#include "drmqctl/groups/dlq.h"
#include "drmqctl/groups/jobs.h"
#include "drmqctl/view.h"

#define JOBS_LIMIT_DEFAULT 100u

static const char *arg_job_state, *arg_cursor, *arg_group;
static uint64_t arg_limit;

/* Text output shows this many bytes of a key, a value or an error. JSON has all that the broker sends. */
#define SHOWN_BYTES 60u
/* Results that are printed together. */
#define RESULT_ROWS 1000u
/* The time range for journalctl is extended by this much, because the journal may get an attempt's
 * last lines after its end, and uses another clock than the history. */
#define JOURNAL_MARGIN_SECONDS 5u
#define PLAIN_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.:/@-"

/* ---- List ---- */

/* In the order of a listing, in which a backlog must not hide the jobs that need attention. */
static const struct job_state_name {
        const char *name;
        enum drmq_job_state state;
} job_states[] = {
        { "running", DRMQ_JOB_RUNNING }, { "retrying", DRMQ_JOB_RETRYING },
        { "dead", DRMQ_JOB_DEAD },       { "ready", DRMQ_JOB_READY },
        { "delayed", DRMQ_JOB_DELAYED },
};

static const struct output_column job_columns[] = {
        { "JOB", "job", OUTPUT_TEXT },
        { NULL, "partition", OUTPUT_NUMBER },
        { NULL, "offset", OUTPUT_NUMBER },
        { "STATE", "state", OUTPUT_TEXT },
        { "PRIORITY", "priority", OUTPUT_NUMBER },
        { "ATTEMPTS", "attempts", OUTPUT_NUMBER },
        { NULL, "deliveries", OUTPUT_NUMBER },
        { NULL, "snoozes", OUTPUT_NUMBER },
        { "DUE", "due_time", OUTPUT_TIME },
        { NULL, "dead_time", OUTPUT_TIME },
        { NULL, "member_name", OUTPUT_TEXT },
        { "EXIT", "exit_status", OUTPUT_NUMBER },
        { "ERROR", "error", OUTPUT_TEXT },
        { NULL, "error_base64", OUTPUT_TEXT },
        { "KEY", "key", OUTPUT_TEXT },
        { NULL, "key_base64", OUTPUT_TEXT },
        { "VALUE", "value", OUTPUT_TEXT },
        { NULL, "value_base64", OUTPUT_TEXT },
        { NULL, "value_bytes", OUTPUT_NUMBER },
        { NULL, "truncated", OUTPUT_YES_NO },
        { NULL, "unreadable", OUTPUT_YES_NO },
        { "ID", "id", OUTPUT_TEXT },
        { "TASK", "task", OUTPUT_TEXT },
};

/* Writes the start of any bytes as one short line. The output layer replaces the control characters. */
static void put_line(struct output *o, const uint8_t *p, size_t n, size_t n_whole) {
        char text[SHOWN_BYTES + sizeof("1234...")];
        size_t at = 0;

        while (at < MIN(n, (size_t) SHOWN_BYTES)) {
                const size_t length =
                        p[at] < 0x80 ? p[at] != 0 : utf8_sequence_length(p + at, n - at);

                if (length > 0)
                        memcpy(text + at, p + at, length);
                else
                        text[at] = '?';
                at += MAX(length, (size_t) 1);
        }
        memcpy(text + at, at < n_whole ? "..." : "\0\0\0", sizeof("..."));
        output_text(o, p ? text : NULL);
}

/* Fills a text column and its base64 column. Returns false if memory ran out. */
static bool
put_preview(const struct view *v, struct output *o, const void *p, size_t n, size_t n_whole) {
        if (v->form != OUTPUT_JSON) {
                put_line(o, p, n, n_whole);
                output_none(o);
                return true;
        }
        n = job_preview_size(p, n, n_whole);
        return put_bytes(o, p, n) && put_base64(o, p, n);
}

static bool put_error(const struct view *v, struct output *o, const struct drmq_job *j) {
        const char *p = j->error;
        size_t n = j->error_size;

        if (p && v->form != OUTPUT_JSON)
                p = job_error_line(p, &n, /* is_output= */ j->exit_status >= 0);
        if (!view_is_table(v))
                return put_preview(v, o, p, n, n);
        return put_printable(o, (const uint8_t *) p, p ? n : 0) && put_base64(o, nullptr, 0);
}

static bool put_job(const struct view *v,
                    struct output *o,
                    const struct job_state_name *named,
                    const struct drmq_job *j,
                    const struct job_extra *x) {
        const enum drmq_job_state state = named->state;
        char id[JOB_ID_SIZE];
        bool is_complete;

        output_text(o, job_id_format(j->id, id));
        output_number(o, j->id.partition);
        output_number(o, j->id.offset);
        output_text(o, arg_job_state ?: named->name);
        output_number(o, j->priority);
        output_number(o, j->n_failures + (state == DRMQ_JOB_RUNNING));
        output_number(o, j->n_deliveries);
        output_number_if_known(o, state != DRMQ_JOB_DEAD, x->n_snoozes);
        output_time(o, state == DRMQ_JOB_DEAD ? 0 : j->time_ms);
        output_time(o, state == DRMQ_JOB_DEAD ? j->time_ms : 0);
        output_text(o, j->member_name[0] ? j->member_name : NULL);
        if (j->exit_status >= 0)
                output_number(o, (uint64_t) j->exit_status);
        else
                output_none(o);
        is_complete = put_error(v, o, j) &&
                      put_preview(v, o, j->key_preview, j->key_preview_size, j->key_size) &&
                      put_preview(v, o, j->value_preview, j->value_preview_size, j->value_size);
        output_number(o, j->value_size);
        output_number(o,
                      j->key_preview_size < j->key_size || j->value_preview_size < j->value_size);
        output_number(o, j->is_unreadable);
        output_text(o, x->id);
        output_text(o, x->task);
        if (j->is_unreadable)
                log_warning("The message of job %s is corrupt or cannot be decoded", id);
        return is_complete;
}

struct listing {
        const struct job_state_name *state, *last_state;
        struct drmq_job_cursor cursor;
        struct output *output; /* rows that are not printed yet */
        uint64_t n_shown;
        size_t n_unjoined;
};

static const struct job_state_name *find_state(const char *name, size_t n) {
        for (size_t i = 0; i < ELEMENTSOF(job_states); i++)
                if (strlen(job_states[i].name) == n &&
                    strncasecmp(job_states[i].name, name, n) == 0)
                        return job_states + i;
        return NULL;
}

/* Without --state, a cursor begins with a state and a colon. Return: 0; -EINVAL, logged. */
static int listing_init(struct listing *l) {
        const char *cursor = arg_cursor;

        *l = (struct listing){ job_states, job_states + ELEMENTSOF(job_states) - 1 };
        if (arg_job_state) {
                l->state = l->last_state = find_state(arg_job_state, strlen(arg_job_state));
                if (!l->state)
                        return log_error_errno(-EINVAL, "Option --state must be " JOB_STATES);
        } else if (cursor) {
                const size_t n = strcspn(cursor, ":");

                l->state = find_state(cursor, n);
                cursor += n + (cursor[n] == ':');
        }
        if (cursor && (!l->state || job_cursor_parse(cursor, &l->cursor) < 0))
                return log_error_errno(-EINVAL,
                                       "Option --cursor: '%.64s' is not from an earlier listing",
                                       arg_cursor);
        return 0;
}

static int listing_print(struct listing *l, const struct view *v) {
        const int r = l->output && (output_size(l->output) > 0 || l->n_shown == 0)
                              ? view_show(v, l->output)
                              : 0;

        l->output = output_free(l->output);
        return r;
}

/* Adds jobs of the present state until the listing has @limit. After the last one, it moves on to the next state. */
static int list_state(struct listing *l, const struct view *v, char **args, uint64_t limit) {
        struct job_list_extras extras = {};
        int has_more = 1, r = 0;

        while (r >= 0 && has_more && l->n_shown < limit) {
                const size_t n_max =
                        (size_t) MIN(limit - l->n_shown, (uint64_t) DRMQ_JOBS_PAGE_MAX);
                const struct drmq_job *jobs;
                size_t n;

                has_more = client_list_jobs(v->client,
                                            args[0],
                                            args[1],
                                            l->state->state,
                                            &l->cursor,
                                            n_max,
                                            &jobs,
                                            &n,
                                            &extras);
                if (has_more < 0)
                        return connect_error(v->client, has_more, "Cannot list jobs");
                if (!l->output &&
                    output_new(job_columns, ELEMENTSOF(job_columns), OUTPUT_ROWS, &l->output) < 0)
                        return log_oom();
                for (size_t i = 0; i < n; i++)
                        if (!put_job(v, l->output, l->state, jobs + i, extras.jobs + i)) {
                                l->output = output_free(l->output);
                                return log_oom();
                        }
                l->n_shown += n;
                if (output_size(l->output) >= RESULT_ROWS)
                        r = listing_print(l, v);
        }
        l->n_unjoined = MAX(l->n_unjoined, extras.n_unjoined);
        if (!has_more) {
                l->state++;
                l->cursor = (struct drmq_job_cursor){};
        }
        return r;
}

static int jobs_list(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        const uint64_t limit = arg_limit ?: JOBS_LIMIT_DEFAULT;
        char text[JOB_CURSOR_SIZE];
        struct listing l;
        int r;

        if (listing_init(&l) < 0)
                return EXIT_USAGE;
        r = complete_awaited_queue(v, &args, &n_args);
        if (r != 0)
                return r;
        while (r >= 0 && l.state <= l.last_state && l.n_shown < limit)
                r = list_state(&l, v, args, limit);
        r = listing_print(&l, v) ?: r;
        if (r < 0)
                return r;
        if (l.n_unjoined > 0)
                log_warning(UNJOINED_WARNING, args[0], l.n_unjoined, args[1]);
        if (l.state <= l.last_state)
                log_notice("There may be more jobs. Continue with --cursor %s%s%s",
                           arg_job_state ? "" : l.state->name,
                           arg_job_state ? "" : ":",
                           job_cursor_format(&l.cursor, text));
        return l.n_shown == 0 && l.last_state->state == DRMQ_JOB_DEAD
                       ? none_there(v, args[0], args[1])
                       : EXIT_DONE;
}

/* ---- Show ---- */

/* Where the output of a failed attempt is. The dashboard has the same rules in jobs/journal.ts. */
struct journal_hint {
        char machine[RUN_TEXT_MAX + 1], command[1024];
};

/* A worker is named HOST:PID unless it has chosen a name. The command has only words that need no quoting. */
static void make_hint(const char *topic, const struct run_info *run, struct journal_hint *ret) {
        const char *colon = run->worker ? strchr(run->worker, ':') : NULL;
        const bool is_plain = run->id && !run->id[strspn(run->id, PLAIN_CHARACTERS)];
        char text[JOB_ID_SIZE];

        *ret = (struct journal_hint){};
        if (!colon || !colon[1] || colon[1 + strspn(colon + 1, "0123456789")])
                return;
        (void) snprintf(ret->machine,
                        sizeof(ret->machine),
                        "%.*s",
                        (int) (colon - run->worker),
                        run->worker);
        if (run->status > 0) /* only commands have the fields of a job */
                (void) snprintf(ret->command,
                                sizeof(ret->command),
                                "journalctl DRMQ_TOPIC=%s DRMQ_%s=%s",
                                topic,
                                is_plain ? "JOB" : "POSITION",
                                is_plain ? run->id : job_id_format(run->job, text));
        else /* a task is logged by a child of the worker, whose pid is unknown */
                (void) snprintf(ret->command,
                                sizeof(ret->command),
                                "journalctl --since @%" PRIu64 " --until @%" PRIu64,
                                (run->started_ms ?: run->ended_ms) / 1000,
                                MAX(run->started_ms, run->ended_ms) / 1000 +
                                        JOURNAL_MARGIN_SECONDS);
}

/* The history also knows jobs without an id, and the previous worker of a job that runs again. This invalidates @d. */
static void put_hint(const struct view *v,
                     struct output *o,
                     const char *topic,
                     const struct job_description *d) {
        char group[TOPIC_NAME_MAX + 1];
        const struct run_filter f = {
                topic, group, .outcomes = RUN_FAILURES, .has_job = true, .job = d->position
        };
        const bool has_failed = streq(d->state, "dead") || streq(d->state, "retrying");
        struct journal_hint hint = {};
        struct run_page page;

        (void) snprintf(group, sizeof(group), "%s", d->group ?: "");
        if (has_failed)
                make_hint(topic,
                          &(struct run_info){ .id = d->id,
                                              .worker = d->worker,
                                              .job = d->position,
                                              .started_ms = (uint64_t) d->started_ms,
                                              .ended_ms = (uint64_t) d->ended_ms,
                                              .status = d->exit_status },
                          &hint);
        if ((has_failed || d->error) && d->group &&
            client_list_runs(v->client, &f, 1, /* tail= */ NULL, &page) >= 0 && page.n > 0)
                make_hint(topic, page.runs, &hint);
        output_text(o, hint.machine[0] ? hint.machine : NULL);
        output_text(o, hint.machine[0] ? hint.command : NULL);
}

static int jobs_show(char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "Job", "job", OUTPUT_TEXT },
                { "First position", "first_job", OUTPUT_TEXT },
                { "Group", "group", OUTPUT_TEXT },
                { "Id", "id", OUTPUT_TEXT },
                { "Task", "task", OUTPUT_TEXT },
                { "State", "state", OUTPUT_TEXT },
                { "Attempts", "attempts", OUTPUT_NUMBER },
                { NULL, "attempts_known", OUTPUT_YES_NO },
                { "Snoozes", "snoozes", OUTPUT_NUMBER },
                { "Dead letters retried", "retries", OUTPUT_NUMBER },
                { "Worker", "worker", OUTPUT_TEXT },
                { "Sent", "sent_time", OUTPUT_TIME },
                { "Due", "due_time", OUTPUT_TIME },
                { "Started", "start_time", OUTPUT_TIME },
                { "Ended", "end_time", OUTPUT_TIME },
                { "Has result", "has_result", OUTPUT_YES_NO },
                { "Progress", "progress", OUTPUT_TEXT },
                { "Exit status", "exit_status", OUTPUT_NUMBER },
                { "Error", "error", OUTPUT_TEXT },
                { "Failed on", "failed_on", OUTPUT_TEXT },
                { "Journal", "journal_command", OUTPUT_TEXT },
                { "Has dead letter", "has_dead_letter", OUTPUT_YES_NO },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const bool is_table =
                v->form == OUTPUT_TABLE || (v->form == OUTPUT_AUTO && isatty(STDOUT_FILENO));
        struct job_description d;
        char text[JOB_ID_SIZE];
        struct drmq_job_id id;
        bool is_dead;
        int r;

        r = job_resolve_typed(v->client, args[0], args[1], &id) ?: -ENOENT;
        if (r > 0)
                r = client_describe_job(v->client, args[0], arg_group, id, &d);
        if (r < 0) {
                (void) connect_error(v->client, r, "Cannot show the job");
                return r == -EINVAL ? EXIT_USAGE : r;
        }
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        output_text(o, job_id_format(d.position, text));
        output_text(o, job_id_format(d.first_position, text));
        output_text(o, d.group);
        output_text(o, d.id);
        output_text(o, d.task);
        output_text(o, d.state);
        /* Scripts expect a number. */
        output_number_if_known(o, d.knows_attempts || !is_table, d.attempts);
        output_number(o, d.knows_attempts);
        output_number_if_known(o, d.is_pending, d.n_snoozes);
        output_number(o, d.n_retries);
        output_text(o, d.worker);
        output_time(o, d.sent_ms);
        output_time(o, d.due_ms);
        output_time(o, d.started_ms);
        output_time(o, d.ended_ms);
        output_number(o, d.has_result);
        output_text(o, d.progress);
        if (d.exit_status > 0)
                output_number(o, d.exit_status);
        else
                output_none(o);
        output_text(o, d.error);
        is_dead = streq(d.state, "dead");
        put_hint(v, o, args[0], &d);
        if (is_dead || !is_table)
                output_number(o, d.has_dead_letter);
        else
                output_none(o);
        return view_show(v, o);
}

/* ---- Changes ---- */

struct change {
        const struct view *view;
        const char *verb;
        struct drmq_job_id *ids;
        size_t n_ids;
        struct output *output; /* what is not printed yet */
        uint64_t n_done, n_failed, n_unaffected;
        uint64_t n_begun; /* of n_done: cancelled while a worker had them */
        int error;        /* logged */
};

static void change_done(struct change *x) {
        mem_free(x->ids);
        output_free(x->output);
}

/* @args: the topic and its jobs. Return: 0; an exit status or a negative errno, logged. */
static int
change_init(struct change *x, const struct view *v, const char *verb, char **args, size_t n_args) {
        *x = (struct change){ .view = v, .verb = verb };
        if (n_args == 1)
                return 0;
        x->ids = new (struct drmq_job_id, n_args);
        if (!x->ids)
                return log_oom();
        for (size_t i = 1; i < n_args; i++) {
                const int r = job_resolve_typed(v->client, args[0], args[i], x->ids + x->n_ids);

                if (r <= 0)
                        (void) connect_error(v->client, r ?: -ENOENT, "Cannot %s a job", verb);
                if (r < 0)
                        return r == -EINVAL ? EXIT_USAGE : r;
                x->n_ids += r > 0;
                x->n_failed += r == 0;
        }
        return x->n_ids > 0 ? 0 : EXIT_FAILED;
}

static void change_print(struct change *x) {
        if (x->output && x->error == 0)
                x->error = view_show(x->view, x->output);
        x->output = output_free(x->output);
}

static int on_result(const struct drmq_job_result *result, void *userdata) {
        static const struct output_column columns[] = {
                { "JOB", "job", OUTPUT_TEXT },          { NULL, "partition", OUTPUT_NUMBER },
                { NULL, "offset", OUTPUT_NUMBER },      { "GROUP", "group", OUTPUT_TEXT },
                { "RESULT", "result", OUTPUT_TEXT },    { "NEW-JOB", "new_job", OUTPUT_TEXT },
                { "DESCRIPTION", "text", OUTPUT_TEXT },
        };
        struct change *x = userdata;
        char id[JOB_ID_SIZE];

        if (result->is_done)
                x->n_done++;
        else if (streq(result->outcome, "unaffected"))
                x->n_unaffected++;
        else
                x->n_failed++;
        x->n_begun += streq(x->verb, "cancel") && streq(result->outcome, "running");

        if (!x->output && output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &x->output) < 0) {
                x->error = log_oom();
                return 1;
        }
        output_text(x->output, job_id_format(result->id, id));
        output_number(x->output, result->id.partition);
        output_number(x->output, result->id.offset);
        output_text(x->output, result->group[0] ? result->group : NULL);
        output_text(x->output, result->outcome);
        output_text(x->output,
                    streq(result->outcome, "retried") ? job_id_format(result->new_id, id) : NULL);
        output_text(x->output, job_outcome_text(result->outcome, result->is_done));
        if (output_size(x->output) >= RESULT_ROWS)
                change_print(x);
        return x->error < 0 || interrupt_count() > 0;
}

/* @r: the result of the library call. */
static int change_finish(struct change *x, int r) {
        change_print(x);
        if (x->error < 0)
                return x->error;
        if (r < 0)
                (void) connect_error(x->view->client, r, "Cannot %s jobs", x->verb);
        if (r < 0 && interrupt_count() > 0)
                log_warning("The last request may have changed jobs that are not in the output");
        if (x->n_unaffected > 0)
                log_warning("Cancelling affects only lease groups. Ordered groups, Kafka consumer "
                            "groups and standalone consumers still receive the message");
        if (x->n_begun > 0)
                log_notice(
                        "A job that a worker already has is cancelled too, and is not retried. "
                        "Task workers and drmq-recv --end-cancelled stop it; other workers let it finish");
        if (x->n_failed > 0)
                log_error("Could not %s every job; the output says why", x->verb);
        if (r > 0)
                log_error("Interrupted; only the jobs in the output were changed");

        if (x->n_done > 0)
                return r != 0 || x->n_failed > 0 ? EXIT_PARTLY : EXIT_DONE;
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : r;
        return r > 0 || x->n_failed + x->n_unaffected > 0 ? EXIT_FAILED : EXIT_DONE;
}

static int jobs_cancel(char **args, size_t n_args, void *userdata) {
        _cleanup_(change_done) struct change x = {};
        const struct view *v = userdata;
        const int r = change_init(&x, v, "cancel", args, n_args);

        if (r != 0)
                return r;
        return change_finish(&x,
                             drmq_jobs_cancel(v->client, args[0], x.ids, x.n_ids, on_result, &x));
}

static int change_for_group(const struct view *v,
                            const char *verb,
                            typeof(drmq_jobs_run) *function,
                            char **args,
                            size_t n_args) {
        _cleanup_(change_done) struct change x = {};
        int r = change_init(&x, v, verb, args + 1, n_args - 1);

        if (r != 0)
                return r;
        r = change_finish(&x, function(v->client, args[0], args[1], x.ids, x.n_ids, on_result, &x));
        return r == EXIT_DONE && x.n_done == 0 ? none_there(v, args[0], args[1]) : r;
}

static int jobs_run(char **args, size_t n_args, void *userdata) {
        return change_for_group(userdata, "run", drmq_jobs_run, args, n_args);
}

/* An outage often pauses the group. */
static void warn_if_paused(const struct view *v, const char *group, const char *topic) {
        const struct drmq_group_info *infos;
        size_t n;

        if (drmq_groups(v->client, group, /* with_members= */ false, &infos, &n) < 0)
                return;
        for (size_t i = 0; i < n; i++)
                if (infos[i].is_paused && streq(infos[i].topic, topic)) {
                        log_warning(
                                "The group is paused, so the jobs wait until you run: drmqctl groups resume %s %s",
                                group,
                                topic);
                        return;
                }
}

static bool is_interrupted(void) {
        return interrupt_count() > 0;
}

static int change_matching(const struct view *v, const char *verb, char **args, size_t n_args) {
        _cleanup_(selection_done) struct selection s = { .sweep.deletes = streq(verb, "delete") };
        _cleanup_(change_done) struct change x = { .view = v, .verb = verb };
        int r;

        if (n_args > 2 || !dlq_filter_is_given()) {
                log_error(
                        "Either name the jobs, or select them with --task, --error, --kind, --since or --until");
                return EXIT_USAGE;
        }
        r = dlq_filter_count(v, args, &s);
        if (r != 0)
                return r;
        log_notice("%" PRIu64 " dead %s",
                   s.n_counted,
                   plural(s.n_counted, "letter matches", "letters match"));
        if (s.n_counted == 0)
                return EXIT_DONE;
        r = view_confirm("Do you want to %s %" PRIu64 " %s of %s?",
                         verb,
                         s.n_counted,
                         plural(s.n_counted, "job", "jobs"),
                         s.topic);
        if (r != 0)
                return r;
        /* The first signal lets the current request finish, so that the output has every job that was changed. */
        s.sweep.is_cancelled = is_interrupted;
        interrupt_hold(true);
        r = selection_change(&s, v->client, on_result, &x);
        interrupt_hold(false);
        r = change_finish(&x, r);
        if (!s.sweep.deletes && x.n_done > 0)
                warn_if_paused(v, s.group, s.topic);
        if (r == EXIT_DONE && x.n_done < s.n_counted)
                log_notice("%" PRIu64 " of them had been retried or deleted in the meantime",
                           s.n_counted - x.n_done);
        return r;
}

static int dlq_retry(char **args, size_t n_args, void *userdata) {
        const int r = complete_queue(userdata, &args, &n_args);

        if (r != 0)
                return r;
        if (dlq_filter_is_given())
                return change_matching(userdata, "retry", args, n_args);
        return change_for_group(userdata, "retry", drmq_jobs_retry_dead, args, n_args);
}

static int dlq_delete(char **args, size_t n_args, void *userdata) {
        const int r = complete_queue(userdata, &args, &n_args);

        if (r != 0)
                return r;
        if (dlq_filter_is_given() || n_args == 2)
                return change_matching(userdata, "delete", args, n_args);
        return change_for_group(userdata, "delete", drmq_jobs_delete_dead, args, n_args);
}

static const struct verb_option jobs_options[] = {
        { "state",
          "STATE",
          "ready, delayed, retrying, running or dead",
          .text = &arg_job_state,
          .selects = true,
          .completes = "ready|delayed|retrying|running|dead" },
        { "limit", "N", "show at most N jobs (default 100)", .u64 = &arg_limit, .min = 1 },
        { "cursor", "CURSOR", "continue an earlier listing", .text = &arg_cursor },
        {},
};

static const struct verb_option show_options[] = {
        { "group",
          "GROUP",
          "for this group, instead of the one that decides the result",
          .text = &arg_group },
        {},
};

#define JOB_HELP                                                                                   \
        "A JOB is [PARTITION:]OFFSET, or the id that it was sent with. Write id:4711 for an id that looks like a position."
#define FILTER_HELP                                                                                \
        " A JOB needs the GROUP. With a filter, it counts the letters first. It then asks for confirmation on a terminal, and otherwise needs --yes."

const struct verb jobs_verbs[] = {
        { "jobs list",
          "[GROUP] TOPIC",
          "list the jobs of a lease group",
          jobs_list,
          .example = "jobs list send mail --state retrying",
          .completes = "GROUP|TOPIC TOPIC",
          .details =
                  "Without --state, it lists running, retrying, dead, ready and delayed jobs, in that order. If there may be more jobs, stderr names the --cursor of the next page.",
          .options = jobs_options },
        { "jobs show",
          "TOPIC JOB",
          "show a job's state, attempts, error, times and worker",
          jobs_show,
          .example = "jobs show mail invoice-4711",
          .details = JOB_HELP,
          .options = show_options },
        { "jobs wait",
          "TOPIC [JOB...]",
          "wait until jobs have finished, and fail if any has failed",
          jobs_wait,
          .example = "jobs wait backup backup-17",
          .details =
                  "Without a JOB, it waits for all jobs that exist now, and fails if any of them is a dead letter. "
                  "Otherwise it prints the results of those jobs, and fails unless all are done. " JOB_HELP,
          .options = jobs_wait_options },
        { "jobs cancel",
          "TOPIC JOB...",
          "keep jobs from being delivered to any lease group",
          jobs_cancel,
          .example = "jobs cancel mail 17",
          .details = JOB_HELP
          " A job that is already running is not retried. Task workers and drmq-recv --end-cancelled stop it. It may have had effects by then.",
          .options = yes_options },
        { "jobs run",
          "GROUP TOPIC JOB...",
          "make delayed or retrying jobs due now",
          jobs_run,
          .example = "jobs run send mail 17",
          .details = JOB_HELP " Other groups keep their own times.",
          .options = yes_options },
        { "dlq retry",
          "[GROUP] TOPIC [JOB...]",
          "queue dead letters again, for this group only",
          dlq_retry,
          .example = "dlq retry billing orders 17",
          .completes = "GROUP|TOPIC TOPIC",
          .details = JOB_HELP
          " Without a JOB or a filter, all dead letters are retried. Each gets a new offset, which no other reader receives." FILTER_HELP,
          .options = yes_options,
          .option_at = dlq_filter_option_at },
        { "dlq delete",
          "[GROUP] TOPIC [JOB...]",
          "delete single dead letters, or those that match a filter",
          dlq_delete,
          .example = "dlq delete billing orders 17",
          .completes = "GROUP|TOPIC TOPIC",
          .details = JOB_HELP FILTER_HELP,
          .options = yes_options,
          .option_at = dlq_filter_option_at },
        {},
};
