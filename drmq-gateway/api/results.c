/* SPDX-License-Identifier: Apache-2.0 */

/* Waits for the result of a job. Workers store results with the route "ack" in queues.c. */

#include "api/results.h"

#include "drmq-gateway/api/message.h"
#include "drmq-gateway/server/areas.h"

#define WAIT_USEC_MAX USEC_PER_MINUTE

static void drop_operation(struct http_request *q) {
        q->userdata = drmq_operation_free(q->userdata);
}

static void on_interrupted(struct http_request *q, _unused_ enum http_wakeup why) {
        drop_operation(q);
        (void) http_fail(q, 503, "The request was interrupted before the job had ended.");
}

static void on_result(void *userdata) {
        static const char *const states[] = {
                [RESULT_PENDING] = "pending",     [RESULT_DONE] = "done", [RESULT_DEAD] = "dead",
                [RESULT_CANCELLED] = "cancelled", [RESULT_GONE] = "gone",
        };
        struct http_request *q = userdata;
        const int r = drmq_operation_wait(q->userdata);
        uint32_t exit_status;
        const void *p;
        json_t *json;
        size_t n;

        if (r < 0) {
                (void) http_fail_errno(
                        q, r == -ERANGE ? -ENOENT : r, drmq_client_error(http_client(q)));
                return;
        }
        p = operation_job_result(q->userdata, &n, &exit_status);
        if (r == RESULT_DONE)
                json = json_pack("{ss so}", "state", states[r], "value", bytes_to_json(p, n));
        else if (r == RESULT_DEAD)
                json = json_pack("{ss so so*}",
                                 "state",
                                 states[r],
                                 "error",
                                 bytes_to_json(p, n),
                                 "exit_status",
                                 exit_status > 0 ? json_integer(exit_status) : NULL);
        else
                json = json_pack("{ss ss*}",
                                 "state",
                                 states[r],
                                 "error",
                                 r == RESULT_GONE        ? RESULT_GONE_TEXT
                                 : r == RESULT_CANCELLED ? "it was cancelled"
                                                         : NULL);
        (void) http_reply_json(q, 200, json);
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
        r = operation_await_result(http_client(q), q->topic, q->partition, offset, wait_usec, &op);
        if (r < 0)
                return http_fail_errno(q, r, drmq_client_error(http_client(q)));
        q->userdata = op;
        q->on_free = drop_operation;
        (void) drmq_operation_set_ready_callback(op, on_result, q);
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
