/* SPDX-License-Identifier: Apache-2.0 */

/* Waits for the result of a job. Workers store results with the route "ack" in queues.c. */

#include "drmq-gateway/api/results.h"

#include "drmq-gateway/api/message.h"
#include "drmq-gateway/server/areas.h"

#define WAIT_USEC_MAX USEC_PER_MINUTE

static void drop_operation(struct http_request *q) {
        q->userdata = drmq_operation_free(q->userdata);
}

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
        /* Clients expect a value with "done". */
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
        r = operation_await_result(http_client(q), q->topic, q->partition, offset, wait_usec, &op);
        if (r < 0)
                return http_fail_errno(q, r, drmq_client_error(http_client(q)));
        q->userdata = op;
        q->on_free = drop_operation;
        (void) drmq_operation_set_ready_callback(op, on_result, q);
        if (q->gateway->is_stopping)
                return 0;
        r = http_watch(q, wait_usec + 3 * q->gateway->config.timeout_usec, on_interrupted);
        if (r < 0)
                drop_operation(q);
        return r;
}

static const struct route routes[] = {
        { "GET", "/topics/{topic}/partitions/{partition}/results/{offset}", .handle = get_result },
        {},
};

const struct area results_area = { .routes = routes };
