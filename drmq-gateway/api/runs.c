/* SPDX-License-Identifier: Apache-2.0 */
/* The history of runs: the reports of workers, and the routes that read it. */

#include <inttypes.h>

#include "api/jobs/run-history.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "dlq/job-text.h"
#include "drmq-gateway/api/runs.h"
#include "drmq-gateway/server/areas.h"

#define LIMIT_DEFAULT 100u

static bool get_text(const json_t *v, struct run_text *ret) {
        const size_t n = json_string_length(v);

        ret->p = json_string_value(v);
        ret->n = job_preview_size(ret->p, MIN(n, (size_t) RUN_TEXT_MAX), n);
        return !v || ret->p || json_is_null(v);
}

/* A wrong clock must not keep a job from being acknowledged, so a number that is out of range is unknown. */
static bool get_number(const json_t *v, uint64_t min, uint64_t *ret) {
        const double x = json_number_value(v);

        if (json_is_number(v) && x >= 0 && x < (double) RUN_NUMBER_MAX)
                *ret = MAX((uint64_t) x, min);
        return json_is_number(v) || json_is_null(v);
}

int runs_parse(struct http_request *q, size_t n, struct run_report **ret) {
        const json_t *list = json_object_get(q->json, "runs");

        *ret = NULL;
        if (!list)
                return 0;
        if (!json_is_array(list) || json_array_size(list) != n)
                return http_fail(q, 400, "\"runs\" must be an array with one item for each lease.");
        *ret = new0(struct run_report, n + 1);
        if (!*ret)
                return http_fail_errno(q, -ENOMEM, NULL);
        for (size_t i = 0; i < n; i++) {
                const json_t *v = json_array_get(list, i);
                struct run_report *r = *ret + i;

                if (!json_is_null(v) &&
                    (json_array_size(v) > 5 || !get_text(json_array_get(v, 0), &r->task) ||
                     !get_number(json_array_get(v, 1), 0, &r->due_ms) ||
                     !get_number(json_array_get(v, 2), 0, &r->started_ms) ||
                     !get_number(json_array_get(v, 3), 1, &r->duration_usec) ||
                     !get_text(json_array_get(v, 4), &r->origin)))
                        return http_fail(
                                q,
                                400,
                                "Run %zu must be null or [task, due_at, started_at, duration_us]. No lease was changed.",
                                i + 1);
        }
        return 0;
}

int runs_query_range(struct http_request *q, int64_t *since_ms, int64_t *until_ms) {
        for (int i = 0; i < 2; i++) {
                const char *name = i == 0 ? "since" : "until", *text = http_query(q, name);
                int64_t *ms = i == 0 ? since_ms : until_ms;

                if (text && job_time_parse(text, ms) < 0 && http_query_time(q, name, ms) < 0)
                        return -EINVAL;
        }
        return 0;
}

static int parse_filter(struct http_request *q, const char *names, struct run_filter *ret) {
        *ret = (struct run_filter){ .topic = q->topic ?: http_query(q, "topic"),
                                    .group = http_query(q, "group"),
                                    .task = http_query(q, "task") };
        return http_query_allow(q, names) < 0 ? -EINVAL
                                              : runs_query_range(q, &ret->since_ms, &ret->until_ms);
}

static json_t *number_if(bool is_known, uint64_t v) {
        return is_known ? json_integer((json_int_t) v) : json_null();
}

static json_t *ms_if(bool is_known, uint64_t usec) {
        return is_known ? json_real((double) usec / 1000) : json_null();
}

/* Takes @item. If an allocation fails, the list becomes NULL, and so does the response that is made of it. */
static void append(json_t **list, json_t *item) {
        if (json_array_append_new(*list, item) < 0)
                json_decref(TAKE_PTR(*list));
}

/* clang-format off */
static json_t *run_to_json(const struct run_info *r) {
        char job[JOB_ID_SIZE], first[JOB_ID_SIZE];

        return json_pack("{ss ss? ss ss ss? ss? sI sI ss? ss so so sI so so so ss? ss?}",
                "topic", r->topic, "group", r->group,
                "job", job_id_format(r->job, job), "first_job", job_id_format(r->first_job, first),
                "id", r->id, "task", r->task, "attempt", (json_int_t) r->attempt,
                "retries", (json_int_t) r->n_retries, "worker", r->worker,
                "outcome", run_end_names[r->end],
                "due_at", number_if(r->due_ms > 0, r->due_ms),
                "started_at", number_if(r->started_ms > 0, r->started_ms),
                "ended_at", (json_int_t) r->ended_ms,
                "wait_ms", number_if(r->due_ms > 0, r->started_ms - r->due_ms),
                "duration_ms", ms_if(r->duration_usec > 0, r->duration_usec),
                "exit_status", number_if(r->status > 0, r->status - 1),
                "error", r->error, "origin", r->origin);
}

/* Adds the sums to @object, which it takes and returns. */
static json_t *with_sums(json_t *object, const struct run_sums *s) {
        if (json_object_update_new(object, json_pack("{sI sI so so so so}",
                "runs", (json_int_t) s->n_runs, "failures", (json_int_t) s->n_failures,
                "total_ms", ms_if(s->n_timed > 0, s->total_usec),
                "mean_ms", ms_if(s->n_timed > 0, s->total_usec / (s->n_timed ?: 1)),
                "max_ms", ms_if(s->n_timed > 0, s->max_usec),
                "mean_wait_ms", number_if(s->n_waits > 0, s->wait_ms / (s->n_waits ?: 1)))) < 0)
                json_decref(TAKE_PTR(object));
        return object;
}

static int report_tasks(struct http_request *q, drmq_client *c) {
        json_auto_t *tasks = json_array(), *series = json_array(), *histogram = json_array();
        uint64_t counts[RUN_BUCKETS] = {};
        struct task_report report;
        struct run_filter f;
        int r;

        r = parse_filter(q, "topic group task since until", &f);
        if (r >= 0)
                r = client_report_tasks(c, &f, &report);
        if (r < 0)
                return r;
        for (size_t i = 0; i < report.n; i++) {
                const struct task_info *t = report.tasks[i];

                append(&tasks, with_sums(json_pack("{ss ss ss? so so}",
                        "topic", t->topic, "group", t->group, "task", t->task,
                        "p50_ms", ms_if(t->sums.n_timed > 0, run_percentile_usec(&t->sums, t->counts, 50)),
                        "p99_ms", ms_if(t->sums.n_timed > 0, run_percentile_usec(&t->sums, t->counts, 99))), &t->sums));
                for (unsigned k = 0; k < RUN_BUCKETS; k++)
                        counts[k] += t->counts[k];
        }
        MAP_FOREACH(&report.steps, n) {
                const struct task_step *step = CONTAINER_OF(n, struct task_step, node);

                append(&series, with_sums(json_pack("{sI}", "time", (json_int_t) step->time_ms), &step->sums));
        }
        for (unsigned k = 0; k < RUN_BUCKETS; k++)
                if (counts[k] > 0)
                        append(&histogram, json_pack("{sf sf sI}",
                                "from_ms", (double) run_bucket_start_usec(k) / 1000,
                                "to_ms", (double) run_bucket_start_usec(k + 1) / 1000, "count", (json_int_t) counts[k]));
        return http_reply_json(q, 200, json_pack("{sO sI sO sO sb sb so}",
                "tasks", tasks, "step_ms", (json_int_t) report.step_ms, "series", series, "histogram", histogram,
                "enabled", !report.is_off, "incomplete", report.is_incomplete,
                "complete_since", number_if(report.complete_since_ms > 0, report.complete_since_ms)));
}
/* clang-format on */

static int parse_outcomes(struct http_request *q, unsigned *ret) {
        const char *failed = http_query(q, "failed"), *outcome = http_query(q, "outcome");
        bool is_failed = false;

        if (failed && (outcome || parse_bool(failed, &is_failed) < 0))
                return http_fail(
                        q,
                        400,
                        "\"failed\" must be true or false, and cannot be combined with \"outcome\".");
        *ret = is_failed ? RUN_FAILURES : 0;
        for (unsigned i = 0; outcome && i < _RUN_END_MAX; i++)
                *ret |= (unsigned) streq(outcome, run_end_names[i]) << i;
        return outcome && *ret == 0
                       ? http_fail(q, 400, "\"outcome\" must be done, failed, dead or snoozed.")
                       : 0;
}

static int list_runs(struct http_request *q, drmq_client *c) {
        const char *job = http_query(q, "job"), *from = http_query(q, "cursor");
        uint64_t limit = LIMIT_DEFAULT, min_ms = 0;
        json_auto_t *runs = json_array();
        struct drmq_job_cursor cursor = {};
        char next[JOB_CURSOR_SIZE];
        struct run_page page;
        struct run_filter f;
        int r;

        if (parse_filter(q,
                         "group task failed outcome job since until min_duration_ms limit cursor",
                         &f) < 0 ||
            parse_outcomes(q, &f.outcomes) < 0 ||
            http_query_uint(q, "limit", 1, RUNS_PAGE_MAX, &limit) < 0 ||
            http_query_uint(q, "min_duration_ms", 0, RUN_NUMBER_MAX, &min_ms) < 0)
                return -EINVAL;
        if (from && job_cursor_parse(from, &cursor) < 0)
                return http_fail(
                        q, 400, "\"cursor\" must be the \"next_cursor\" of an earlier response.");
        f.min_duration_usec = min_ms * USEC_PER_MSEC;
        f.before = cursor.offset;
        f.before_partition = cursor.partition;
        r = job ? job_select_runs(c, job, &f) : 0;
        if (r >= 0)
                r = client_list_runs(c, &f, limit, /* tail= */ NULL, &page);
        if (r < 0)
                return r;
        for (const struct run_info *run = page.runs; run < page.runs + page.n; run++) {
                append(&runs, run_to_json(run));
                cursor = (struct drmq_job_cursor){ .partition = run->job.partition,
                                                   .offset = run->stamp };
        }
        return http_reply_json(
                q,
                200,
                json_pack("{sO ss? sb sb so}",
                          "runs",
                          runs,
                          "next_cursor",
                          page.has_more ? job_cursor_format(&cursor, next) : NULL,
                          "enabled",
                          !page.is_off,
                          "incomplete",
                          page.is_incomplete,
                          "complete_since",
                          number_if(page.complete_since_ms > 0, page.complete_since_ms)));
}

/* Reports the newest job of each id and partition. */
static int search_jobs(struct http_request *q, drmq_client *c) {
        const struct run_filter f = { .id = http_query(q, "id"), .with_jobs = true };
        json_auto_t *jobs = json_array();
        char text[JOB_ID_SIZE];
        struct run_page page;
        int r;

        if (http_query_allow(q, "id") < 0)
                return -EINVAL;
        if (!f.id || !f.id[0] || strlen(f.id) > DRMQ_ID_MAX)
                return http_fail(q, 400, "\"id\" must have 1 to %u bytes.", DRMQ_ID_MAX);
        r = client_list_runs(c, &f, RUNS_PAGE_MAX, /* tail= */ NULL, &page);
        if (r < 0)
                return r;
        for (const struct run_info *run = page.runs; run < page.runs + page.n; run++) {
                const struct run_info *first = page.runs;

                while (first->job.partition != run->job.partition ||
                       !streq(first->topic, run->topic) || !streq(first->id ?: "", run->id ?: ""))
                        first++;
                if (first == run)
                        append(&jobs,
                               json_pack("{ss ss ss? ss?}",
                                         "topic",
                                         run->topic,
                                         "job",
                                         job_id_format(run->first_job, text),
                                         "id",
                                         run->id,
                                         "task",
                                         run->task));
        }
        return http_reply_json(q, 200, json_pack("{sO}", "jobs", jobs));
}

static const struct route routes[] = {
        { "GET", "/topics/{topic}/jobs/history", .work = list_runs },
        { "GET", "/tasks", .work = report_tasks },
        { "GET", "/jobs/search", .work = search_jobs },
        {},
};

const struct area runs_area = { .routes = routes };
