/* SPDX-License-Identifier: Apache-2.0 */
/* The route through which the forwarders of an outbox report. */
#include "api/outbox.h"

#include "base/text/senders.h"
#include "drmq-gateway/server/areas.h"

static int report_outbox(struct http_request *q, drmq_client *c) {
        struct outbox_report x = { .database = "", .secret = "" };
        char text[SENDER_TEXT_SIZE];
        const char *sender;
        int r;

        if (http_json(q, "database secret waiting held waiting_age_ms held_age_ms period_ms") < 0 ||
            http_json_text(q, "database", &x.database) < 0 ||
            http_json_text(q, "secret", &x.secret) < 0 ||
            http_json_uint(q, "period_ms", 1, 60000, &x.period_ms) < 0 ||
            http_json_uint(q, "waiting", 0, INT64_MAX, &x.waiting) < 0 ||
            http_json_uint(q, "held", 0, INT64_MAX, &x.held) < 0 ||
            http_json_uint(q, "waiting_age_ms", 0, INT64_MAX, &x.waiting_age_ms) < 0 ||
            http_json_uint(q, "held_age_ms", 0, INT64_MAX, &x.held_age_ms) < 0)
                return -EINVAL;
        r = client_report_outbox(c, &x, &sender);
        if (r < 0)
                return r;
        return http_reply_json(q, 200, json_pack("{ss}", "sender", sender_format(text, sender)));
}

static const struct route routes[] = {
        { "POST", "/outbox/report", .work = report_outbox },
        {},
};

const struct area outbox_area = { .routes = routes };
