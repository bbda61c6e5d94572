/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl jobs wait. It repeats its requests, so a restart or an election loses nothing. */

#include <inttypes.h>
#include <stdio.h>

#include "api/jobs/job-lookup.h"
#include "api/jobs/queue-wait.h"
#include "api/jobs/results.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/format.h"
#include "base/text/plural.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "dlq/job-text.h"
#include "drmqctl/groups/dlq.h"
#include "drmqctl/groups/jobs.h"

#define PAUSE_USEC_MIN (20 * USEC_PER_MSEC)
#define PAUSE_USEC_MAX (500 * USEC_PER_MSEC)
/* Workers that were started together with the wait have this long to join without a notice. */
#define ABSENCE_USEC (5 * USEC_PER_SEC)

static const char *arg_group;
static usec_t arg_timeout_usec = USEC_INFINITY;

struct wait {
        const struct view *view;
        const char *topic;
        uint64_t topic_id;
        usec_t begin_usec, polled_usec, served_usec, explained_usec;
        struct progress progress;
        bool is_cut_off, is_paused, is_unserved; /* each has been reported */
        bool is_in_line;                         /* the last result did not end with a newline */
};

static usec_t time_left(const struct wait *w) {
        return usec_sub(usec_add(w->begin_usec, arg_timeout_usec), now_monotonic_usec());
}

/* The last poll begins at the time limit, and gets a second. */
static void limit_requests(const struct wait *w) {
        (void) drmq_client_set_timeout(w->view->client,
                                       MIN(w->view->timeout_usec, MAX(time_left(w), USEC_PER_SEC)));
}

/* Waits for the job's end with a long poll. The poll ends after at most ABSENCE_USEC, so that the
 * caller can print its next notice in time. */
static int await_job(const struct wait *w, struct drmq_job_id position) {
        const struct job_query job = { .partition = position.partition, .offset = position.offset };
        drmq_operation *op = nullptr;
        int r = operation_await_results(w->view->client,
                                        w->topic,
                                        arg_group,
                                        &job,
                                        1,
                                        MIN(ABSENCE_USEC, time_left(w)),
                                        &op);

        if (r >= 0)
                r = drmq_operation_wait(op);
        drmq_operation_free(op);
        return r;
}

/* Pauses after a poll that returned @r, or waits for the job @pending unless that is nullptr.
 * Return: 1 poll again; 0 the time is up; a negative errno, logged. */
static int wait_pause(struct wait *w, int r, const struct drmq_job_id *pending) {
        const bool is_outage = r == -ETIMEDOUT || r == -ENOTCONN || r == -EAGAIN || r == -ECANCELED;
        const usec_t now = now_monotonic_usec();
        /* A poll of many partitions or dead letters is repeated less often. */
        const usec_t usec = MAX(MIN(PAUSE_USEC_MIN + (now - w->begin_usec) / 10, PAUSE_USEC_MAX),
                                MIN(4 * (now - w->polled_usec), 4 * PAUSE_USEC_MAX));

        if (r < 0 || interrupt_count() > 0)
                progress_clear(&w->progress);
        if (interrupt_count() > 0)
                return log_error_errno(-ECANCELED, "Interrupted; the jobs are not affected");
        if (r < 0 && (!is_outage || time_left(w) == 0))
                return connect_error(w->view->client,
                                     is_outage ? -ETIMEDOUT : r,
                                     "Cannot wait for the jobs of %s",
                                     w->topic);
        if (r < 0 && !w->is_cut_off)
                log_notice("Waiting for the cluster: %s", drmq_client_error(w->view->client));
        w->is_cut_off = r < 0;
        if (time_left(w) == 0)
                return 0;
        if (!pending || await_job(w, *pending) < 0) /* the next poll reports the error */
                (void) interrupt_wait(-EBADF, -EBADF, MIN(usec, time_left(w)));
        w->polled_usec = now_monotonic_usec();
        limit_requests(w);
        return 1;
}

/* ---- A whole topic ---- */

static void explain_standstill(struct wait *w, const struct queue_wait *q) {
        if (q->paused_group && !w->is_paused) {
                progress_clear(&w->progress);
                log_notice("Group %s is paused; see drmqctl groups describe %s",
                           q->paused_group,
                           q->paused_group);
        }
        w->is_paused = q->paused_group;
        if (!q->absent_group)
                w->served_usec = w->polled_usec;
        else if (!w->is_unserved && w->polled_usec - w->served_usec >= ABSENCE_USEC) {
                progress_clear(&w->progress);
                log_notice(
                        "Topic %s has no worker%s%s; still waiting%s",
                        w->topic,
                        q->absent_group[0] ? " in group " : "",
                        q->absent_group,
                        q->absent_group[0]
                                ? ""
                                : ". Ordered groups and standalone consumers do not finish jobs");
                w->is_unserved = true;
        }
}

static void show_progress(struct wait *w, const struct queue_wait *q, bool is_final) {
        const uint64_t total = MAX(w->progress.total, q->n_unfinished), n = total - q->n_unfinished;
        char note[2 * FORMAT_MAX + 32], left[FORMAT_MAX];
        const size_t at = (size_t) snprintf(note, sizeof(note), "%" PRIu64 " failed", q->n_dead);

        w->progress.total = total;
        if (n > 0 && n < total) {
                const double usec = (double) (now_monotonic_usec() - w->begin_usec) / (double) n *
                                    (double) q->n_unfinished;
                const usec_t unit = usec < 6e8 ? USEC_PER_SEC : USEC_PER_MINUTE;

                (void) snprintf(
                        note + at,
                        sizeof(note) - at,
                        ", %s left",
                        format_duration(left, ((usec_t) MIN(usec, 1e15) / unit + 1) * unit));
        }
        (is_final ? progress_finish : progress_update)(
                &w->progress,
                &(struct progress_state){ .n = n, .done = n, .note = note, .is_brief = true });
}

static int print_summary(const struct wait *w, const struct queue_wait *q) {
        static const struct output_column columns[] = {
                { NULL, "topic", OUTPUT_TEXT },       { NULL, "unfinished", OUTPUT_NUMBER },
                { NULL, "dead", OUTPUT_NUMBER },      { NULL, "lost", OUTPUT_NUMBER },
                { NULL, "purged", OUTPUT_NUMBER },    { NULL, "expired", OUTPUT_NUMBER },
                { NULL, "cancelled", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_text(o, w->topic);
        output_number(o, q->n_unfinished);
        output_number(o, q->n_dead);
        for (unsigned i = 0; i < _UNRUN_MAX; i++)
                output_number(o, q->n_unrun[i]);
        return view_show(w->view, o);
}

/* A queue deletes the jobs that its groups have finished or failed, so a mistyped group would seem to have succeeded. */
static bool is_wrong_group(const struct wait *w) {
        const struct drmq_groups_survey *s;
        const char *other = NULL;

        if (drmq_groups_survey(w->view->client, /* group= */ NULL, /* wait_usec= */ 0, &s) < 0)
                return false;
        for (const struct drmq_group_info *g = s->queues; g < s->queues + s->n_queues; g++) {
                if (!streq(g->topic, w->topic))
                        continue;
                if (streq(g->group, arg_group))
                        return false;
                if (g->end_offset > 0)
                        other = g->group;
        }
        if (other)
                log_error("Group %s does not exist on topic %s, whose jobs went to group %s",
                          arg_group,
                          w->topic,
                          other);
        return other;
}

static void report_unrun(const struct queue_wait *q) {
        static const char *const ends[_UNRUN_MAX] = {
                [UNRUN_LOST] = "been deleted unfinished by retention",
                [UNRUN_PURGED] = "been purged",
                [UNRUN_EXPIRED] = "expired",
                [UNRUN_CANCELLED] = "been cancelled or skipped",
        };

        for (unsigned i = 0; i < _UNRUN_MAX; i++)
                if (q->n_unrun[i] > 0)
                        (void) log_full_errno(i == UNRUN_LOST ? LOG_ERR : LOG_WARNING,
                                              0,
                                              "%" PRIu64 " %s %s",
                                              q->n_unrun[i],
                                              plural(q->n_unrun[i], "job has", "jobs have"),
                                              ends[i]);
}

static int wait_for_topic(struct wait *w) {
        _cleanup_(queue_wait_done) struct queue_wait q = { w->view->client, w->topic, arg_group };
        int r, has_ended;

        progress_init(&w->progress, PROGRESS_ON_TERMINAL, "finished", /* total= */ 0);
        q.tracks_dead = w->progress.is_on || w->view->form == OUTPUT_JSON;
        do {
                has_ended = (q.partitions ? 0 : queue_wait_begin(&q)) ?: queue_wait_poll(&q);
                if (has_ended == 0) {
                        explain_standstill(w, &q);
                        show_progress(w, &q, /* is_final= */ false);
                }
                r = has_ended > 0 ? 0 : wait_pause(w, has_ended, /* pending= */ nullptr);
        } while (r > 0);
        if (r < 0)
                return r;
        show_progress(w, &q, /* is_final= */ true);
        if (w->view->form == OUTPUT_JSON && print_summary(w, &q) < 0)
                return EXIT_FAILED;
        if (has_ended > 0 && q.n_dead == 0 && arg_group && is_wrong_group(w))
                return EXIT_FAILED;
        report_unrun(&q);
        if (has_ended <= 0)
                return log_error_errno(-ETIMEDOUT,
                                       "%" PRIu64 " %s not finished within --timeout",
                                       q.n_unfinished,
                                       plural(q.n_unfinished, "job has", "jobs have"));
        if (q.n_dead == 0)
                return q.n_unrun[UNRUN_LOST] > 0 ? EXIT_FAILED : EXIT_DONE;
        log_error("%" PRIu64 " %s failed; see drmqctl dlq show %s %s",
                  q.n_dead,
                  plural(q.n_dead, "job has", "jobs have"),
                  q.failed_group,
                  w->topic);
        return EXIT_FAILED;
}

/* ---- Named jobs ---- */

struct named_job {
        const char *name;
        bool is_resolved, is_found;
        struct drmq_job_id position;
};

struct outcome {
        char state[32], group[TOPIC_NAME_MAX + 1];
        enum result_state reported;
        uint32_t exit_status;
        bool is_too_large;
        char *bytes; /* the result or the error, if there is one */
        size_t size;
};

static void outcome_done(struct outcome *x) {
        x->bytes = mem_free(x->bytes);
}

static void set_state(struct outcome *x, const char *state) {
        (void) snprintf(x->state, sizeof(x->state), "%s", state);
}

static bool on_report(_unused_ size_t i, const struct job_report *report, void *userdata) {
        struct outcome *x = userdata;

        x->reported = report->state;
        x->exit_status = report->exit_status;
        x->is_too_large = report->is_too_large;
        if (report->state == RESULT_PENDING)
                set_state(x, report->status[0] ? report->status : "pending");
        if ((report->state != RESULT_DONE && report->state != RESULT_DEAD) || x->is_too_large)
                return true;
        x->size = report->size;
        x->bytes = mem_alloc0(x->size + 1);
        if (x->bytes)
                memcpy(x->bytes, report->value, x->size);
        return true;
}

/* The brokers keep no record of a job without an id. The history or the group's totals may show how it has ended. */
static int find_unrecorded_end(const struct wait *w, const struct named_job *j, struct outcome *x) {
        struct job_description d = { .position = j->position, .group = x->group };
        const char *state;
        int r = client_consult_history(w->view->client, w->topic, &d);

        if (r > 0) {
                set_state(x, d.state);
                x->exit_status = d.exit_status;
        }
        if (r != 0)
                return MIN(r, 0);
        r = groups_find_end(w->view, x->group, w->topic, j->position, &state);
        if (r >= 0 && !streq(state, "done"))
                set_state(x, streq(state, "acknowledged") ? "done" : state);
        return r;
}

/* Return: 1 the job has ended; 0 it has not; an error of libdrmq. */
static int examine_job(struct wait *w, struct named_job *j, struct outcome *x) {
        const struct job_query query = { .partition = j->position.partition,
                                         .offset = j->position.offset };
        drmq_client *c = w->view->client;
        struct drmq_topic_info *t;
        struct job_description d;
        int r;

        outcome_done(x);
        *x = (struct outcome){ .state = "unknown" };
        if (!j->is_found)
                return 1;
        r = client_query_jobs(c, w->topic, arg_group, &query, 1, on_report, x);
        if (r >= 0)
                r = client_find_topic(c, w->topic, &t);
        if (r < 0)
                return r;
        if (t->partitions[0].id != w->topic_id) {
                client_say(c, "the topic was deleted");
                return -ENOENT;
        }
        if (x->size > 0 && !x->bytes)
                return client_no_memory(c);
        if (x->reported == RESULT_PENDING)
                return 0;

        r = client_describe_job(c, w->topic, arg_group, j->position, &d);
        if (r < 0)
                return r;
        j->position = d.position;
        set_state(x, x->reported == RESULT_DONE ? "done" : d.state);
        x->exit_status = x->exit_status ?: d.exit_status;
        if (d.is_pending || (d.has_result && x->reported != RESULT_DONE))
                return 0; /* it was retried between the two requests */
        (void) snprintf(x->group, sizeof(x->group), "%s", d.group ?: "");
        /* The result may be that of another group than the one that was named. */
        if (d.group && (streq(x->state, "gone") || (arg_group && x->reported == RESULT_DONE)))
                r = find_unrecorded_end(w, j, x);
        if (!streq(x->state, x->reported == RESULT_DONE ? "done" : "dead"))
                outcome_done(x);
        return r < 0 ? r : 1;
}

/* Like examine_job(), but safe against a job that is retried or replaced between that function's
 * requests, whose responses would then disagree. Both events move the job to a higher offset, so an
 * end counts only if the job has the same offset before and after. */
static int poll_job(struct wait *w, struct named_job *j, struct outcome *x) {
        for (;;) {
                const uint64_t offset = j->position.offset;
                struct drmq_topic_info *t;
                int r = examine_job(w, j, x);

                if (r <= 0 || !j->is_found || (x->reported == RESULT_DONE && !arg_group))
                        return r;
                r = client_find_topic(w->view->client, w->topic, &t);
                if (r < 0)
                        return r;
                if (t->partitions[0].id != w->topic_id)
                        continue; /* examine_job() reports the deletion */
                r = client_follow_job(w->view->client,
                                      t->partitions + j->position.partition,
                                      arg_group,
                                      &j->position.offset);
                if (r < 0)
                        return r;
                if (j->position.offset == offset)
                        return 1;
        }
}

static int print_json(const struct wait *w, const struct named_job *j, const struct outcome *x) {
        static const struct output_column columns[] = {
                { NULL, "name", OUTPUT_TEXT },   { NULL, "job", OUTPUT_TEXT },
                { NULL, "state", OUTPUT_TEXT },  { NULL, "exit_status", OUTPUT_NUMBER },
                { NULL, "result", OUTPUT_TEXT }, { NULL, "result_base64", OUTPUT_TEXT },
                { NULL, "error", OUTPUT_TEXT },  { NULL, "error_base64", OUTPUT_TEXT },
        };
        const bool is_done = streq(x->state, "done");
        const char *result = is_done ? x->bytes : NULL;
        const char *error = !is_done ? x->bytes : x->is_too_large ? RESULT_TOO_LARGE_TEXT : NULL;
        const size_t n_error = is_done && error ? strlen(error) : x->size;
        _cleanup_(output_freep) struct output *o = NULL;
        char text[JOB_ID_SIZE];

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_text(o, j->name);
        output_text(o, j->is_found ? job_id_format(j->position, text) : NULL);
        output_text(o, x->state);
        output_number_if_known(o, is_done || x->exit_status > 0, is_done ? 0 : x->exit_status);
        if (!put_bytes(o, result, x->size) || !put_base64(o, result, x->size) ||
            !put_bytes(o, error, n_error) || !put_base64(o, error, n_error))
                return log_oom();
        return view_show(w->view, o);
}

/* Each result begins on a new line, as with drmq-send --wait-result. */
static int print_result(struct wait *w, const struct outcome *x) {
        if (!x->bytes || x->size == 0)
                return 0;
        if ((w->is_in_line && putchar('\n') == EOF) ||
            fwrite(x->bytes, 1, x->size, stdout) != x->size || fflush(stdout) != 0)
                return log_error_errno(-errno, "Cannot write to stdout: %m");
        w->is_in_line = x->bytes[x->size - 1] != '\n';
        return 0;
}

static void log_failure(const struct named_job *j, const struct outcome *x) {
        const size_t n = x->bytes && x->size > 0 ? x->size - (x->bytes[x->size - 1] == '\n') : 0;
        char status[32] = "";

        if (x->exit_status > 0)
                (void) snprintf(
                        status, sizeof(status), " with exit status %" PRIu32, x->exit_status);
        if (streq(x->state, "done"))
                log_error("Job %s is done, but " RESULT_TOO_LARGE_TEXT, j->name);
        else if (streq(x->state, "dead"))
                log_error("Job %s failed%s%s%.*s",
                          j->name,
                          status,
                          n > 0 ? ": " : "",
                          (int) n,
                          x->bytes ?: "");
        else
                log_error("Job %s is %s%s",
                          j->name,
                          x->state,
                          streq(x->state, "gone") ? ", and nothing shows that it has succeeded"
                                                  : "");
}

/* Errors are ignored, because waiting for a job needs fewer rights than counting the jobs of its topic. */
static void explain_pending_job(struct wait *w, const struct outcome *x) {
        _cleanup_(queue_wait_done) struct queue_wait q = { w->view->client, w->topic, arg_group };

        if (streq(x->state, "running") || streq(x->state, "delayed") ||
            w->polled_usec - w->explained_usec < ABSENCE_USEC)
                return;
        w->explained_usec = w->polled_usec;
        if (queue_wait_begin(&q) == 0 && queue_wait_poll(&q) == 0)
                explain_standstill(w, &q);
}

/* Returns an exit status, or a negative errno that is logged. */
static int wait_for_job(struct wait *w, struct named_job *j) {
        _cleanup_(outcome_done) struct outcome x = {};
        int r, has_ended;

        w->polled_usec = now_monotonic_usec();
        do {
                has_ended = poll_job(w, j, &x);
                if (has_ended == 0)
                        explain_pending_job(w, &x);
                r = has_ended > 0 ? 0
                                  : wait_pause(w,
                                               has_ended,
                                               has_ended == 0 && x.reported == RESULT_PENDING
                                                       ? &j->position
                                                       : nullptr);
        } while (r > 0);
        if (r >= 0 && w->view->form == OUTPUT_JSON)
                r = print_json(w, j, &x);
        if (r < 0)
                return r;
        if (has_ended <= 0) {
                log_error("Job %s has not finished within --timeout", j->name);
                return EXIT_TIMED_OUT;
        }
        if (streq(x.state, "done") && !x.is_too_large)
                return w->view->form == OUTPUT_JSON ? 0 : print_result(w, &x);
        log_failure(j, &x);
        return EXIT_FAILED;
}

/* All names are resolved first, because a later job can take over an id or a position that is still free. */
static int resolve_jobs(struct wait *w, struct named_job *jobs, size_t n) {
        drmq_client *c = w->view->client;

        for (struct named_job *j = jobs; j < jobs + n; j++) {
                struct job_description d;
                int r;

                if (j->is_resolved)
                        continue;
                r = job_resolve_typed(c, w->topic, j->name, &j->position) ?: -ENOENT;
                if (r > 0)
                        r = client_describe_job(c, w->topic, arg_group, j->position, &d);
                if (r < 0 && r != -ENOENT)
                        return r;
                j->is_resolved = true;
                j->is_found = r >= 0;
                if (j->is_found)
                        j->position = d.position;
        }
        return 0;
}

static int wait_for_jobs(struct wait *w, char **names, size_t n) {
        _cleanup_(mem_freep) struct named_job *jobs = new0(struct named_job, n);
        int r, status = EXIT_DONE;

        if (!jobs)
                return log_oom();
        for (size_t i = 0; i < n; i++)
                jobs[i].name = names[i];
        while ((r = resolve_jobs(w, jobs, n)) < 0) {
                r = wait_pause(w, r, /* pending= */ nullptr);
                if (r < 0)
                        return r == -EINVAL ? EXIT_USAGE : r;
        }
        for (size_t i = 0; i < n; i++) {
                r = wait_for_job(w, jobs + i);
                if (r < 0)
                        return r;
                status = MAX(status, r);
        }
        return status;
}

int jobs_wait(char **args, size_t n_args, void *userdata) {
        struct wait w = { .view = userdata, .topic = args[0] };
        struct drmq_topic_info *t;
        int r;

        if (arg_group && !group_name_is_valid(arg_group)) {
                log_error("'%.249s' is not a valid group name: " GROUP_NAME_RULE, arg_group);
                return EXIT_USAGE;
        }
        w.begin_usec = w.polled_usec = w.served_usec = w.explained_usec = now_monotonic_usec();
        limit_requests(&w);
        /* This request is not repeated, so that a wrong address is an error instead of an endless wait. */
        r = client_find_topic(w.view->client, w.topic, &t);
        if (r < 0)
                return connect_error(w.view->client, r, "Cannot wait for the jobs of %s", w.topic);
        w.topic_id = t->partitions[0].id;
        return n_args == 1 ? wait_for_topic(&w) : wait_for_jobs(&w, args + 1, n_args - 1);
}

static int parse_timeout(const struct options *o, _unused_ int key, const char *value) {
        return options_duration(o, value, &arg_timeout_usec);
}

const struct verb_option jobs_wait_options[] = {
        { "group",
          "GROUP",
          "for this group, instead of the one that decides results",
          .text = &arg_group,
          .selects = true },
        { "timeout", "TIME", "give up after TIME (default: never)", .parse = parse_timeout },
        {},
};
