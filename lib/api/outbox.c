/* SPDX-License-Identifier: Apache-2.0 */
#include "api/outbox.h"

#include "api/api.h"

struct result {
        drmq_client *client;
        const char **sender;
};

static int on_response(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__OutboxReportResponse *m = (const void *) answer;
        struct result *x = userdata;

        if (r < 0)
                return r;
        *x->sender = client_keep_string(x->client, m->sender);
        return *x->sender ? 0 : client_no_memory(x->client);
}

int client_report_outbox(drmq_client *c,
                         const struct outbox_report *report,
                         const char **ret_sender) {
        Drmq__Proto__OutboxReportRequest q = DRMQ__PROTO__OUTBOX_REPORT_REQUEST__INIT;

        q.database = (char *) report->database;
        q.secret = (char *) report->secret;
        q.waiting = report->waiting;
        q.held = report->held;
        q.waiting_age_ms = report->waiting_age_ms;
        q.held_age_ms = report->held_age_ms;
        q.period_ms = report->period_ms;
        client_forget(c);
        return client_call_to(c,
                              q.database[0] ? ROSTER_SHARD_METADATA : ROSTER_ANY,
                              FRAME_OUTBOX_REPORT,
                              &q,
                              on_response,
                              &(struct result){ c, ret_sender });
}
