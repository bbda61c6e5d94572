/* SPDX-License-Identifier: Apache-2.0 */

/* The routes that list and abort transactions. An id may contain any character, so it is never part of a path. */

#include "drmq-gateway/server/areas.h"

static json_t *transaction_to_json(const struct drmq_transaction_info *t) {
        json_auto_t *partitions = json_array();

        for (size_t i = 0; i < t->n_named; i++)
                if (json_array_append_new(partitions,
                                          json_pack("{ss sI}",
                                                    "topic",
                                                    t->partitions[i].topic,
                                                    "partition",
                                                    (json_int_t) t->partitions[i].partition)) < 0)
                        return NULL;
        /* clang-format off */
        return json_pack("{so ss so sI sI sO}",
                         "id", json_lossy_string(t->id),
                         "state", t->state,
                         "age_ms", t->is_open ? json_integer((json_int_t) (t->age_usec / USEC_PER_MSEC)) : json_null(),
                         "timeout_ms", (json_int_t) (t->timeout_usec / USEC_PER_MSEC),
                         "num_partitions", (json_int_t) t->n_partitions,
                         "partitions", partitions);
        /* clang-format on */
}

static int list_transactions(struct http_request *q, drmq_client *c) {
        const char *id = http_query(q, "id");
        const struct drmq_transaction_info *rows;
        json_auto_t *list = json_array();
        size_t n = 0;
        int r;

        r = http_query_allow(q, "id") ?: drmq_transactions_list(c, id, &rows, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++)
                if ((id || rows[i].is_open) &&
                    json_array_append_new(list, transaction_to_json(rows + i)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        return http_reply_json(q, 200, json_pack("{sO}", "transactions", list));
}

static int abort_transaction(struct http_request *q, drmq_client *c) {
        const char *id = NULL, *state;
        int r;

        if (http_query_allow(q, "") < 0 || http_json(q, "id") < 0 ||
            http_json_text(q, "id", &id) < 0)
                return -EINVAL;
        if (!id)
                return http_fail(q, 400, "\"id\" is required.");
        r = drmq_transactions_abort(c, id, &state);
        if (r == 0)
                return http_fail(
                        q,
                        409,
                        "Nothing was aborted: the id has no open transaction, and its state is %s.",
                        state);
        return http_reply_done(q, r);
}

static const struct route routes[] = {
        { "GET", "/transactions", .work = list_transactions },
        { "POST", "/transactions/abort", .work = abort_transaction },
        {},
};

const struct area transactions_area = { .routes = routes };
