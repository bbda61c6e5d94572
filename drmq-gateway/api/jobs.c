/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for single jobs: list, find, cancel and run, and retry and delete for dead letters. They run in the
 * thread pool. */

#include <inttypes.h>
#include <stdio.h>

#include "api/jobs/job-lookup.h"
#include "api/jobs/results.h"
#include "api/jobs/unjoined.h"
#include "base/alloc.h"
#include "base/text/base64.h"
#include "base/text/format.h"
#include "base/text/senders.h"
#include "dlq/error-tally.h"
#include "dlq/job-text.h"
#include "dlq/letters.h"

#include "drmq-gateway/api/letter-filter.h"
#include "drmq-gateway/api/runs.h"
#include "drmq-gateway/server/areas.h"

#define LIST_LIMIT_DEFAULT 100u
/* The jobs that one request groups. */
#define FAILURES_MAX 10000u
/* A request names at most this many jobs, and a retry of all dead letters ends after about as many. */
#define CHANGE_JOBS_MAX 1000u
/* A request with a filter ends before the dashboard or a proxy would give up on it. */
#define SWEEP_USEC_MAX (20 * USEC_PER_SEC)

/* Fails the request unless the group has consumed the topic. */
static int check_group(struct http_request *q, drmq_client *c) {
        const int r = group_has_consumed(c, q->group, q->topic);

        if (r != 0)
                return MIN(r, 0);
        return http_fail(q, 404, "Group %s has never consumed topic %s.", q->group, q->topic);
}

/* ---- List ---- */

/* Sets @name if the bytes are text or missing, and otherwise @name_base64. Return: 0; -1. */
static int
set_bytes(json_t *job, const char *name, const char *name_base64, const void *p, size_t n) {
        _cleanup_(mem_freep) char *encoded = NULL;

        if (!p || utf8_is_valid(p, n))
                return json_object_set_new(job, name, p ? json_stringn_nocheck(p, n) : json_null());
        encoded = base64_encode(p, n);
        return json_object_set_new(job, name_base64, json_string(encoded));
}

static json_t *number_or_null(bool is_known, int64_t v) {
        return is_known ? json_integer(v) : json_null();
}

static json_t *job_to_json(const struct drmq_job *j,
                           const struct job_extra *x,
                           const char *state_name,
                           enum drmq_job_state state) {
        const bool has_member =
                j->member_name[0] && utf8_is_valid(j->member_name, strlen(j->member_name));
        const size_t n_key = job_preview_size(j->key_preview, j->key_preview_size, j->key_size);
        const size_t n_value =
                job_preview_size(j->value_preview, j->value_preview_size, j->value_size);
        char id[JOB_ID_SIZE];
        /* clang-format off */
        json_auto_t *job = json_pack(
                "{ss sI sI ss sI sI sI so so so ss? so sI sb sb ss? ss? so so}",
                "job", job_id_format(j->id, id),
                "partition", (json_int_t) j->id.partition,
                "offset", (json_int_t) j->id.offset,
                "state", state_name,
                "priority", (json_int_t) j->priority,
                "attempts", (json_int_t) j->n_failures + (state == DRMQ_JOB_RUNNING),
                "deliveries", (json_int_t) j->n_deliveries,
                "snoozes", number_or_null(state != DRMQ_JOB_DEAD, x->n_snoozes),
                "due_at", number_or_null(state != DRMQ_JOB_DEAD && j->time_ms > 0, j->time_ms),
                "dead_at", number_or_null(state == DRMQ_JOB_DEAD && j->time_ms > 0, j->time_ms),
                "member", has_member ? j->member_name : NULL,
                "exit_status", number_or_null(j->exit_status >= 0, j->exit_status),
                "value_bytes", (json_int_t) j->value_size,
                "truncated", n_key < j->key_size || n_value < j->value_size,
                "unreadable", j->is_unreadable,
                "id", x->id,
                "task", x->task,
                "delivered_at", number_or_null(x->delivered_ms > 0, x->delivered_ms),
                "sent_at", number_or_null(x->sent_ms > 0, x->sent_ms));
        /* clang-format on */

        if (set_bytes(job, "error", "error_base64", j->error, j->error_size) < 0 ||
            set_bytes(job, "key", "key_base64", j->key_preview, n_key) < 0 ||
            set_bytes(job, "value", "value_base64", j->value_preview, n_value) < 0)
                return NULL;
        return TAKE_PTR(job);
}

static bool set_progress(size_t i, const struct job_report *report, void *userdata) {
        if (report->state == RESULT_PENDING && report->size > 0)
                (void) json_object_set_new(json_array_get(userdata, i),
                                           "progress",
                                           json_stringn(report->value, report->size));
        return true;
}

struct listing {
        const char *state_name, *id;
        struct failure_filter filter;
        enum drmq_job_state state;
        struct drmq_job_cursor cursor;
        char next[JOB_CURSOR_SIZE];
        const struct drmq_job *jobs;
        struct job_list_extras extras;
        size_t n;
};

static int listing_init(struct listing *l, struct http_request *q, const char *default_state) {
        const char *from = http_query(q, "cursor"), *problem;

        *l = (struct listing){ .state_name = http_query(q, "state") ?: default_state,
                               .id = http_query(q, "id"),
                               .filter = { .task = http_query(q, "task"),
                                           .error = http_query(q, "error"),
                                           .kind = http_query(q, "kind"),
                                           .until_ms = INT64_MAX } };
        problem = failure_filter_check(&l->filter);
        if (problem)
                return http_fail(q, 400, "%s.", problem);
        if (job_state_parse(l->state_name, &l->state) < 0)
                return http_fail(q, 400, "\"state\" must be " JOB_STATES ".");
        if (from && job_cursor_parse(from, &l->cursor) < 0)
                return http_fail(
                        q, 400, "\"cursor\" must be the \"next_cursor\" of an earlier response.");
        if (runs_query_range(q, &l->filter.since_ms, &l->filter.until_ms) < 0)
                return -EINVAL;
        l->filter.until_ms = l->filter.until_ms ?: 1; /* 0 would match everything */
        return 0;
}

static int listing_next(struct listing *l, struct http_request *q, drmq_client *c, size_t limit) {
        return client_list_jobs(
                c, q->group, q->topic, l->state, &l->cursor, limit, &l->jobs, &l->n, &l->extras);
}

static int64_t listed_time_ms(const struct listing *l, size_t i) {
        return l->state == DRMQ_JOB_DEAD ? l->jobs[i].time_ms : l->extras.jobs[i].sent_ms;
}

static bool is_selected(const struct listing *l, size_t i) {
        const struct job_extra *x = l->extras.jobs + i;

        return (!l->id || strstr(x->id ?: "", l->id)) &&
               failure_filter_matches(&l->filter, l->jobs + i, x->task ?: "", listed_time_ms(l, i));
}

static int list_jobs(struct http_request *q, drmq_client *c) {
        struct job_query shown[DRMQ_JOBS_PAGE_MAX];
        json_auto_t *list = json_array();
        json_t *warning = NULL;
        uint64_t limit = LIST_LIMIT_DEFAULT;
        struct listing l;
        int has_more, r;
        size_t n = 0;

        if (http_query_allow(q, "state limit cursor task id error kind since until") < 0 ||
            http_query_uint(q, "limit", 1, DRMQ_JOBS_PAGE_MAX, &limit) < 0 ||
            listing_init(&l, q, "") < 0)
                return -EINVAL;
        has_more = listing_next(&l, q, c, limit);
        if (has_more < 0)
                return has_more;
        for (size_t i = 0; i < l.n; i++) {
                if (!is_selected(&l, i))
                        continue;
                shown[n++] = (struct job_query){ .partition = l.jobs[i].id.partition,
                                                 .offset = l.jobs[i].id.offset };
                if (json_array_append_new(
                            list,
                            job_to_json(l.jobs + i, l.extras.jobs + i, l.state_name, l.state)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        }
        /* Errors are ignored, because the list is usable without the jobs' progress. */
        if (n > 0 && l.state == DRMQ_JOB_RUNNING)
                (void) client_query_jobs(c, q->topic, q->group, shown, n, set_progress, list);
        r = l.n == 0 && l.state == DRMQ_JOB_DEAD ? check_group(q, c) : 0;
        if (r < 0)
                return r;
        if (l.extras.n_unjoined > 0)
                warning =
                        json_sprintf(UNJOINED_WARNING ".", q->group, l.extras.n_unjoined, q->topic);
        return http_reply_json(q,
                               200,
                               json_pack("{sO ss? so*}",
                                         "jobs",
                                         list,
                                         "next_cursor",
                                         has_more ? job_cursor_format(&l.cursor, l.next) : NULL,
                                         "warning",
                                         warning));
}

/* ---- Failures ---- */

static json_int_t integer_of(const json_t *object, const char *name) {
        return json_integer_value(json_object_get(object, name));
}

/* The messages of each group of failures. Until all jobs are read, a group's "messages" is an index into this array. */
struct tallies {
        struct error_tally *all;
        size_t n, n_allocated;
};

static void tallies_done(struct tallies *t) {
        for (size_t i = 0; i < t->n; i++)
                error_tally_done(t->all + i);
        mem_free(t->all);
}

/* Return: 0; negative. */
static int add_message(struct tallies *t, json_t *group, const struct error_kind *kind) {
        if (!json_object_get(group, "messages")) {
                if (!grow(t->all, t->n_allocated, t->n + 1) ||
                    json_object_set_new(group, "messages", json_integer((json_int_t) t->n)) < 0)
                        return -ENOMEM;
                t->all[t->n++] = (struct error_tally){};
        }
        return error_tally_add(
                t->all + integer_of(group, "messages"), kind, /* task= */ "", /* time_ms= */ 0);
}

static json_t *messages_to_json(struct error_tally *t) {
        json_auto_t *list = json_array();

        error_tally_finish(t);
        for (const struct error_row *row = t->rows; row < t->rows + t->n_rows; row++)
                /* clang-format off */
                if (json_array_append_new(list, json_pack(
                                "{ss? ss? ss? sb sI}",
                                "kind", row->id[0] ? row->id : nullptr,
                                "pattern", row->id[0] ? row->pattern_id : nullptr,
                                "error", row->line[0] ? row->line : nullptr,
                                "varies", row->varies,
                                "count", (json_int_t) row->n)) < 0)
                        return nullptr;
        /* clang-format on */
        return TAKE_PTR(list);
}

/* Adds job @i to the group of its task and kind of error. Return: 0; negative. */
static int add_failure(json_t *groups, struct tallies *tallies, const struct listing *l, size_t i) {
        char key[2 * RUN_TEXT_MAX], id[JOB_ID_SIZE];
        const json_int_t ms = listed_time_ms(l, i);
        const char *task = l->extras.jobs[i].task;
        const struct drmq_job *j = l->jobs + i;
        struct error_kind kind;
        json_t *g;
        size_t n;

        error_kind_of(j->error, j->error_size, j->exit_status, &kind);
        n = (size_t) snprintf(key, sizeof(key), "%s%.255s", kind.id, task ?: "");
        if (!json_object_getn(groups, key, n))
                (void) json_object_setn_new_nocheck(groups,
                                                    key,
                                                    n,
                                                    json_pack("{ss? ss? ss ss? si sn sn s[]}",
                                                              "task",
                                                              task,
                                                              "error",
                                                              kind.line[0] ? kind.line : NULL,
                                                              "kind",
                                                              kind.id,
                                                              "place",
                                                              kind.place[0] ? kind.place : NULL,
                                                              "count",
                                                              0,
                                                              "first_at",
                                                              "last_at",
                                                              "jobs"));
        g = json_object_getn(groups, key, n);
        if (add_message(tallies, g, &kind) < 0)
                return -ENOMEM;
        if (ms > 0 && ms < (integer_of(g, "first_at") ?: INT64_MAX))
                (void) json_object_set_new(g, "first_at", json_integer(ms));
        if (ms > integer_of(g, "last_at"))
                (void) json_object_set_new(g, "last_at", json_integer(ms));
        (void) json_integer_set(json_object_get(g, "count"), integer_of(g, "count") + 1);
        return json_array_append_new(json_object_get(g, "jobs"),
                                     json_string(job_id_format(j->id, id)));
}

static int list_failures(struct http_request *q, drmq_client *c) {
        json_auto_t *groups = json_object(), *list = json_array();
        _cleanup_(tallies_done) struct tallies tallies = {};
        int has_more = 1, r = 0;
        struct listing l;

        if (http_query_allow(q, "state cursor task id error kind since until") < 0 ||
            listing_init(&l, q, "dead") < 0)
                return -EINVAL;
        for (size_t n = 0; has_more && n < FAILURES_MAX; n += l.n) {
                has_more = listing_next(&l, q, c, DRMQ_JOBS_PAGE_MAX);
                if (has_more < 0)
                        return has_more;
                for (size_t i = 0; i < l.n; i++)
                        r |= is_selected(&l, i) ? add_failure(groups, &tallies, &l, i) : 0;
        }
        for (void *i = json_object_iter(groups); i && r >= 0;
             i = json_object_iter_next(groups, i)) {
                json_t *g = json_object_iter_value(i);
                size_t at = json_array_size(list);

                r |= json_object_set_new(
                        g, "messages", messages_to_json(tallies.all + integer_of(g, "messages")));
                while (at > 0 &&
                       integer_of(json_array_get(list, at - 1), "count") < integer_of(g, "count"))
                        at--;
                r |= json_array_insert(list, at, g);
        }
        if (r < 0)
                return http_fail_errno(q, -ENOMEM, NULL);
        r = l.n == 0 ? check_group(q, c) : 0;
        return r < 0 ? r
                     : http_reply_json(
                               q,
                               200,
                               json_pack("{sO ss?}",
                                         "failures",
                                         list,
                                         "next_cursor",
                                         has_more ? job_cursor_format(&l.cursor, l.next) : NULL));
}

/* ---- Find ---- */

static json_t *text_or_null(const char *text) {
        return text ? json_lossy_string(text) : json_null();
}

static int reply_unknown_id(struct http_request *q, drmq_client *c, int64_t complete_ms) {
        json_t *problem = http_problem(404, drmq_client_error(c));

        (void) json_object_set_new(problem, "complete_ms", json_integer(complete_ms));
        return http_reply_problem(q, problem);
}

static int find_job(struct http_request *q, drmq_client *c) {
        char position[JOB_ID_SIZE], first[JOB_ID_SIZE];
        const char *job = http_query(q, "job");
        struct job_description d;
        struct drmq_job_id id;
        int r;

        if (http_query_allow(q, "job group") < 0)
                return -EINVAL;
        if (!job)
                return http_fail(q, 400, "\"job\" must be the id or the position of a job.");
        if (strncmp(job, "id:", strlen("id:")) == 0) {
                const char *senders = http_header(q, "Drmq-Senders") ?: "";
                int64_t complete_ms;

                if (!senders_parse(senders, &(struct senders){}))
                        return http_fail(
                                q,
                                400,
                                "Drmq-Senders must list up to %u senders, as POST /outbox/report returns them.",
                                SENDERS_MAX);
                r = client_search_job(c, q->topic, job + strlen("id:"), senders, &id, &complete_ms);
                if (r == 0)
                        return reply_unknown_id(q, c, complete_ms);
        } else
                r = job_resolve(c, q->topic, job, &id) ?: -ENOENT;
        if (r > 0)
                r = client_describe_job(c, q->topic, http_query(q, "group"), id, &d);
        if (r < 0)
                return r;

        /* clang-format off */
        return http_reply_json(q, 200, json_pack(
                "{ss ss so so so ss sI sb sI so so so so so so sb sb so so so}",
                "job", job_id_format(d.position, position),
                "first_job", job_id_format(d.first_position, first),
                "group", text_or_null(d.group),
                "id", text_or_null(d.id),
                "task", text_or_null(d.task),
                "state", d.state,
                "attempts", (json_int_t) d.attempts,
                "attempts_known", d.knows_attempts,
                "retries", (json_int_t) d.n_retries,
                "snoozes", number_or_null(d.is_pending, d.n_snoozes),
                "worker", text_or_null(d.worker),
                "sent_at", number_or_null(d.sent_ms > 0, d.sent_ms),
                "due_at", number_or_null(d.due_ms > 0, d.due_ms),
                "started_at", number_or_null(d.started_ms > 0, d.started_ms),
                "ended_at", number_or_null(d.ended_ms > 0, d.ended_ms),
                "has_result", d.has_result,
                "has_dead_letter", d.has_dead_letter,
                "progress", text_or_null(d.progress),
                "exit_status", number_or_null(d.exit_status > 0, d.exit_status),
                "error", text_or_null(d.error)));
        /* clang-format on */
}

/* ---- Changes ---- */

struct change {
        struct drmq_job_id *ids; /* NULL: all dead letters */
        size_t n_ids;
        json_t *results;
        bool has_filter;
        size_t n_done, n_failed;
        usec_t deadline_usec;
        bool lacks_memory;
};

static void change_done(struct change *x) {
        mem_free(x->ids);
        json_decref(x->results);
}

/* Adds the job, or a result if no job has its id. */
static int
add_job(struct change *x, struct http_request *q, drmq_client *c, const json_t *jobs, size_t i) {
        const json_t *job = json_array_get(jobs, i);
        const char *text = json_string_value(job);
        struct drmq_job_id *id = x->ids + x->n_ids;
        char number[JOB_ID_SIZE];
        int r;

        if (text && strlen(text) == json_string_length(job))
                r = job_resolve(c, q->topic, text, id);
        else if (!json_get_uint(job, &id->offset))
                return http_fail(q,
                                 400,
                                 "\"jobs\"[%zu] must be an offset, \"PARTITION:OFFSET\" or an id.",
                                 i);
        else {
                (void) snprintf(number, sizeof(number), "%" PRIu64, id->offset);
                r = job_resolve(c, q->topic, text = number, id);
        }
        x->n_ids += r > 0;
        if (r == 0)
                x->lacks_memory |=
                        json_array_append_new(
                                x->results,
                                json_pack("{ss sn ss sb sn ss}",
                                          "job",
                                          text,
                                          "group",
                                          "result",
                                          "not-found",
                                          "ok",
                                          false,
                                          "new_job",
                                          "explanation",
                                          job_outcome_text("not-found", /* is_done= */ false))) < 0;
        return MIN(r, 0);
}

static int change_init(struct change *x, struct http_request *q, drmq_client *c, bool allows_all) {
        const json_t *jobs;
        size_t n;
        int r = 0;

        if (!q->json && (http_query_allow(q, "") < 0 || http_json(q, "jobs") < 0))
                return -EINVAL;
        x->results = json_array();
        x->deadline_usec = usec_add(now_monotonic_usec(), q->gateway->config.timeout_usec);
        jobs = json_object_get(q->json, "jobs");
        if (!jobs && allows_all)
                return 0;

        n = json_array_size(jobs);
        if (n == 0 || n > CHANGE_JOBS_MAX)
                return http_fail(
                        q, 400, "\"jobs\" must be an array of 1 to %u jobs.", CHANGE_JOBS_MAX);
        x->ids = new (struct drmq_job_id, n);
        if (!x->ids)
                return http_fail_errno(q, -ENOMEM, NULL);
        for (size_t i = 0; r >= 0 && i < n; i++)
                r = add_job(x, q, c, jobs, i);
        return r;
}

static int on_result(const struct drmq_job_result *result, void *userdata) {
        const bool has_group =
                result->group[0] && utf8_is_valid(result->group, strlen(result->group));
        char id[JOB_ID_SIZE], new_id[JOB_ID_SIZE];
        struct change *x = userdata;

        *(result->is_done ? &x->n_done : &x->n_failed) += 1;
        /* Letters that cannot be retried stay in place. They must neither fill the response nor end it. */
        if (!x->ids && !x->has_filter && !result->is_done && x->n_failed > CHANGE_JOBS_MAX)
                return now_monotonic_usec() >= x->deadline_usec;

        /* clang-format off */
        x->lacks_memory |= json_array_append_new(x->results, json_pack(
                "{ss ss? ss sb ss? ss?}",
                "job", job_id_format(result->id, id),
                "group", has_group ? result->group : NULL,
                "result", result->outcome,
                "ok", result->is_done,
                "new_job", streq(result->outcome, "retried") ? job_id_format(result->new_id, new_id) : NULL,
                "explanation", job_outcome_text(result->outcome, result->is_done))) < 0;
        /* clang-format on */
        if (x->has_filter)
                return x->n_done + x->n_failed >= CHANGE_JOBS_MAX;
        return !x->ids &&
               (x->n_done >= CHANGE_JOBS_MAX || now_monotonic_usec() >= x->deadline_usec);
}

/* @r: the result of the library call. An error after some results is reported together with them. */
static int change_reply(struct change *x, struct http_request *q, drmq_client *c, int r) {
        json_t *problem;

        if (x->lacks_memory)
                return http_fail_errno(q, -ENOMEM, NULL);
        if (r >= 0)
                return http_reply_json(
                        q, 200, json_pack("{sO sb}", "results", x->results, "more", r > 0));
        if (json_array_size(x->results) == 0)
                return r;
        problem = http_problem_of_errno(q, r, drmq_client_error(c));
        (void) json_object_set(problem, "results", x->results);
        return http_reply_problem(q, problem);
}

static int cancel_jobs(struct http_request *q, drmq_client *c) {
        _cleanup_(change_done) struct change x = {};
        const int r = change_init(&x, q, c, /* allows_all= */ false);

        if (r < 0)
                return r;
        return change_reply(&x, q, c, drmq_jobs_cancel(c, q->topic, x.ids, x.n_ids, on_result, &x));
}

static int
change_for_group(struct http_request *q, drmq_client *c, typeof(drmq_jobs_run) *function) {
        _cleanup_(change_done) struct change x = {};
        int r = change_init(&x, q, c, /* allows_all= */ function == drmq_jobs_retry_dead);

        if (r < 0)
                return r;
        if (!x.ids || x.n_ids > 0)
                r = function(c, q->group, q->topic, x.ids, x.n_ids, on_result, &x);
        if (r == 0 && json_array_size(x.results) == 0)
                r = check_group(q, c);
        return change_reply(&x, q, c, r);
}

static int run_jobs(struct http_request *q, drmq_client *c) {
        return change_for_group(q, c, drmq_jobs_run);
}

static int change_matching(struct http_request *q, drmq_client *c, bool deletes, bool is_dry) {
        _cleanup_(change_done) struct change x = { .results = json_array(), .has_filter = true };
        _cleanup_(selection_done) struct selection s = { .group = q->group, .topic = q->topic };
        int r;

        if (letter_filter_parse(q, &s) < 0)
                return -EINVAL;
        if (deletes && !is_dry && !s.sweep.ranges)
                return http_fail(
                        q,
                        400,
                        "Count the letters with \"dry_run\" first, and send the \"filter\" of that response.");

        s.sweep.deletes = deletes;
        s.sweep.deadline_usec =
                now_monotonic_usec() + MIN(q->gateway->config.timeout_usec, SWEEP_USEC_MAX);
        r = is_dry ? selection_count(&s, c) : selection_change(&s, c, on_result, &x);
        if (r == 0 && s.sweep.n_ranges == 0)
                r = check_group(q, c);
        if (r < 0 || x.lacks_memory)
                return change_reply(&x, q, c, r);
        /* clang-format off */
        return http_reply_json(q, 200, json_pack(
                "{sO sb sI so}",
                "results", x.results,
                "more", r > 0,
                "count", (json_int_t) (is_dry ? s.n_counted : x.n_done),
                "filter", letter_filter_to_json(&s)));
        /* clang-format on */
}

static int change_letters(struct http_request *q, drmq_client *c, bool deletes) {
        bool is_dry = false, has_jobs, has_filter;

        if (http_query_allow(q, "") < 0 || http_json(q, "jobs filter dry_run") < 0 ||
            http_json_bool(q, "dry_run", &is_dry) < 0)
                return -EINVAL;
        has_jobs = http_json_field(q, "jobs");
        has_filter = http_json_field(q, "filter");
        if (has_jobs && (has_filter || is_dry))
                return http_fail(
                        q, 400, "\"jobs\" cannot be combined with \"filter\" or \"dry_run\".");
        if (has_filter || is_dry)
                return change_matching(q, c, deletes, is_dry);
        /* A body such as {"jobs": null} is rejected, because Go's client writes an empty list as
         * null, and that must not select all letters. */
        if (!has_jobs && json_object_size(q->json) > 0)
                return http_fail(q,
                                 400,
                                 "The body has neither \"jobs\" nor a \"filter\".%s",
                                 deletes ? "" : " To retry all dead letters, send {}.");
        return change_for_group(q, c, deletes ? drmq_jobs_delete_dead : drmq_jobs_retry_dead);
}

static int retry_letters(struct http_request *q, drmq_client *c) {
        return change_letters(q, c, /* deletes= */ false);
}

static int delete_letters(struct http_request *q, drmq_client *c) {
        return change_letters(q, c, /* deletes= */ true);
}

static const struct route routes[] = {
        { "GET", "/consumer-groups/{group}/topics/{topic}/jobs", .work = list_jobs },
        { "GET", "/consumer-groups/{group}/topics/{topic}/failures", .work = list_failures },
        { "GET", "/topics/{topic}/jobs/find", .work = find_job },
        { "POST", "/topics/{topic}/jobs/cancel", .work = cancel_jobs },
        { "POST", "/consumer-groups/{group}/topics/{topic}/jobs/run", .work = run_jobs },
        { "POST",
          "/consumer-groups/{group}/topics/{topic}/dead-letters/retry",
          .work = retry_letters,
          .keeps_nulls = true },
        { "POST",
          "/consumer-groups/{group}/topics/{topic}/dead-letters/delete",
          .work = delete_letters,
          .keeps_nulls = true },
        {},
};

const struct area jobs_area = { .routes = routes };
