/* SPDX-License-Identifier: Apache-2.0 */

/* The routes that create, describe and delete topics. */

#include "drmq-gateway/areas.h"

static int delete_topic(struct http_request *q, drmq_client *c) {
        int r;

        r = drmq_topic_delete(c, q->topic);
        return r < 0 ? r : http_reply_empty(q, 204);
}

static const struct route routes[] = {
        { "DELETE", "/topics/{topic}", .work = delete_topic },
        {},
};

const struct area topics_area = { .routes = routes };
