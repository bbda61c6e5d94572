/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The areas of the API, in the order in which their routes are tried, so the busiest come first. X(name) stands for
 * "const struct area name_area", which the area's file defines. */

#include "drmq-gateway/server/http.h"

/* clang-format off */
#define AREAS(X) \
        X(produce) \
        X(queues) \
        X(consume) \
        X(browse) \
        X(topics) \
        X(cluster) \
        X(balance) \
        X(cold) \
        X(metrics) \
        X(topic_usage) \
        X(group_status) \
        X(live) \
        X(history) \
        X(session) \
        X(oidc) \
        X(tokens) \
        X(dashboard) \
        X(queue_admin) \
        X(group_settings) \
        X(jobs) \
        X(runs) \
        X(results) \
        X(batches) \
        X(consumer_groups) \
        X(schedules) \
        X(mirrors) \
        X(outbox) \
        X(group_reset) \
        X(transactions) \
        X(users) \
        X(connections) \
        X(sqs) \
        X(openapi) \
        /* end */
/* clang-format on */

#define DECLARE_AREA(name) extern const struct area name##_area;
AREAS(DECLARE_AREA)

/* Returns the OpenAPI document of all areas, or NULL after logging why it cannot be built. */
json_t *openapi_document(void);
