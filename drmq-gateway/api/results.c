/* SPDX-License-Identifier: Apache-2.0 */

/* Waits for the results of jobs. Workers store results with the route "ack" in queues.c. */

#include "drmq-gateway/api/results.h"

#include "drmq-gateway/api/message.h"
#include "drmq-gateway/server/areas.h"
#include "steps/format.h"

#define WAIT_USEC_MAX USEC_PER_MINUTE

static void drop_operation(struct http_request *q) {
        q->userdata = drmq_operation_free(q->userdata);
}

static int await_operation(struct http_request *q,
                           drmq_operation *op,
                           usec_t wait_usec,
                           drmq_ready_callback on_ready,
                           http_wakeup_t on_wakeup) {
        int r;

        q->userdata = op;
        q->on_free = drop_operation;
        (void) drmq_operation_set_ready_callback(op, on_ready, q);
        if (q->gateway->is_stopping)
                return 0;
        r = http_watch(q, wait_usec + 3 * q->gateway->config.timeout_usec, on_wakeup);
        if (r < 0)
                drop_operation(q);
        return r;
}

/* ---- One job ---- */

static int get_result(struct http_request *q);

static void on_interrupted(struct http_request *q, enum http_wakeup why) {
        drop_operation(q);
        if (why == HTTP_STOPPING)
                (void) get_result(q);
        else
                (void) http_fail(q, 503, "The request was interrupted before the job had ended.");
}

json_t *job_report_to_json(const struct job_report *r) {
        static const char *const states[] = {
                [RESULT_PENDING] = "pending",     [RESULT_DONE] = "done", [RESULT_DEAD] = "dead",
                [RESULT_CANCELLED] = "cancelled", [RESULT_GONE] = "gone",
        };
        /* A result that was too large to store is shown as "gone", because clients expect a value
         * with "done". */
        const enum result_state shown = r->is_too_large ? RESULT_GONE : r->state;
        const char *state = states[shown];

        /* clang-format off */
        switch (shown) {
        case RESULT_DONE:
                return json_pack("{ss so}", "state", state, "value", bytes_to_json(r->value, r->size));
        case RESULT_DEAD:
                return json_pack("{ss so so*}",
                        "state", state,
                        "error", bytes_to_json(r->value, r->size),
                        "exit_status", r->exit_status > 0 ? json_integer(r->exit_status) : NULL);
        case RESULT_PENDING:
                return json_pack("{ss ss* so* so* so* so*}",
                        "state", state,
                        "status", r->status[0] ? r->status : NULL,
                        "attempt", r->attempt > 0 ? json_integer(r->attempt) : NULL,
                        "snoozes", r->n_snoozes > 0 ? json_integer(r->n_snoozes) : NULL,
                        "progress", r->size > 0 ? json_stringn(r->value, r->size) : NULL,
                        "error", r->last_error[0] ? json_lossy_string(r->last_error) : NULL);
        default:
                return json_pack("{ss ss* ss}",
                        "state", state,
                        "status", r->status[0] ? r->status : NULL,
                        "error", job_report_explain(r));
        }
        /* clang-format on */
}

static void on_result(void *userdata) {
        struct http_request *q = userdata;
        const int r = drmq_operation_wait(q->userdata);
        struct job_report report;

        if (r < 0) {
                (void) http_fail_errno(
                        q, r == -ERANGE ? -ENOENT : r, drmq_client_error(http_client(q)));
                return;
        }
        operation_job_report(q->userdata, &report);
        (void) http_reply_json(q, 200, job_report_to_json(&report));
}

static int get_result(struct http_request *q) {
        usec_t wait_usec = 0;
        drmq_operation *op;
        uint64_t offset;
        int r;

        if (http_check_quota(q, DRMQ_QUOTA_CONSUME) < 0 ||
            http_query_allow(q, "wait wait_ms") < 0 ||
            http_query_wait(q, WAIT_USEC_MAX, &wait_usec) < 0)
                return -EINVAL;
        if (parse_uint64_range(http_param(q, "offset"), 0, INT64_MAX, &offset) < 0)
                return http_fail(q, 400, "The offset must be a whole number that is not negative.");
        if (q->gateway->is_stopping)
                wait_usec = 0;
        if (http_admit_result_wait(q, wait_usec) < 0)
                return -EAGAIN;
        r = operation_await_result(
                http_receive_client(q), q->topic, q->partition, offset, wait_usec, &op);
        if (r < 0)
                return http_fail_errno(q, r, drmq_client_error(http_client(q)));
        return await_operation(q, op, wait_usec, on_result, on_interrupted);
}

/* ---- Several jobs ---- */

static int reply_none(struct http_request *q) {
        return http_reply_json(q, 200, json_pack("{s[]}", "results"));
}

static void on_interrupted_many(struct http_request *q, enum http_wakeup why) {
        drop_operation(q);
        if (why == HTTP_TIMED_OUT)
                (void) http_fail(q, 503, "The brokers have not reported on the jobs in time.");
        else
                (void) reply_none(q);
}

static json_t *problem_of(struct http_request *q, int error) {
        return http_problem_of_errno(
                q, error == -ERANGE ? -ENOENT : error, drmq_client_error(http_client(q)));
}

static void on_results(void *userdata) {
        struct http_request *q = userdata;
        const json_t *jobs = json_object_get(q->json, "jobs");
        const int r = drmq_operation_wait(q->userdata);
        json_auto_t *list = json_array();

        for (size_t i = 0; i < json_array_size(jobs); i++) {
                struct job_report report;
                json_auto_t *item = nullptr;
                size_t number;
                const int state = operation_job_report_at(q->userdata, i, &number, &report);

                if (state == RESULT_PENDING)
                        continue;
                item = state < 0 ? json_pack("{so}", "problem", problem_of(q, state))
                                 : job_report_to_json(&report);
                if (json_object_set(item, "job", json_array_get(jobs, number)) < 0 ||
                    json_array_append(list, item) < 0) {
                        (void) http_fail_errno(q, -ENOMEM, nullptr);
                        return;
                }
        }
        if (r < 0 && json_array_size(list) == 0)
                (void) http_fail_errno(q, r, drmq_client_error(http_client(q)));
        else
                (void) http_reply_json(q, 200, json_pack("{sO}", "results", list));
}

/* Returns the number of jobs. */
static int parse_jobs(struct http_request *q, struct job_query ret[static RESULT_WAIT_JOBS_MAX]) {
        const json_t *list = json_object_get(q->json, "jobs");
        const size_t n = json_array_size(list);

        if (n == 0 || n > RESULT_WAIT_JOBS_MAX)
                return http_fail(
                        q, 400, "\"jobs\" must be an array of 1 to %u jobs.", RESULT_WAIT_JOBS_MAX);
        for (size_t i = 0; i < n; i++) {
                const json_t *item = json_array_get(list, i);
                const char *text = json_string_value(item);

                if (!text || strlen(text) != json_string_length(item) ||
                    !place_parse(text, ret + i))
                        return http_fail(
                                q, 400, "Job %zu is not written as PARTITION:OFFSET.", i + 1);
        }
        return (int) n;
}

static int wait_for_results(struct http_request *q) {
        struct job_query jobs[RESULT_WAIT_JOBS_MAX];
        uint64_t wait_ms = 0;
        usec_t wait_usec;
        drmq_operation *op;
        int n, r;

        if (http_check_quota(q, DRMQ_QUOTA_CONSUME) < 0 || http_query_allow(q, "") < 0 ||
            http_json(q, "jobs wait_ms") < 0 ||
            http_json_uint(q, "wait_ms", 0, WAIT_USEC_MAX / USEC_PER_MSEC, &wait_ms) < 0 ||
            (n = parse_jobs(q, jobs)) < 0)
                return -EINVAL;
        wait_usec = q->gateway->is_stopping ? 0 : wait_ms * USEC_PER_MSEC;
        if (http_admit_result_wait(q, wait_usec) < 0)
                return -EAGAIN;
        r = operation_await_results(http_receive_client(q),
                                    q->topic,
                                    /* group= */ nullptr,
                                    jobs,
                                    (size_t) n,
                                    wait_usec,
                                    &op);
        if (r < 0)
                return http_fail_errno(q, r, drmq_client_error(http_client(q)));
        return await_operation(q, op, wait_usec, on_results, on_interrupted_many);
}

static const struct route routes[] = {
        { "GET", "/topics/{topic}/partitions/{partition}/results/{offset}", .handle = get_result },
        { "POST", "/topics/{topic}/results", .handle = wait_for_results },
        {},
};

const struct area results_area = { .routes = routes };
