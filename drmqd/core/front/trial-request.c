/* SPDX-License-Identifier: Apache-2.0 */
/* FRAME_TRIAL: begins or ends a trial (conn/trial.h), or runs one request in it. */
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/front/permit.h"
#include "drmqd/core/front/request-table.h"
#include "drmqd/core/node/route.h"

static void run(struct request *r, struct trial *t, uint32_t type) {
        const struct request_type *row =
                request_type_find((uint16_t) MIN(type, (uint32_t) UINT16_MAX));
        struct broker *b = r->broker;

        if (!row || row->trial == TRIAL_NEVER) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A trial cannot have a request of type %u",
                             type);
                return;
        }
        /* Otherwise a user could give itself rights in a trial, which is not audited, and read with them. */
        if (row->trial == TRIAL_OF_ADMIN && conn_grants(r->conn).role != ROLE_ADMIN) {
                request_fail(r,
                             DRMQ_ERROR_NOT_PERMITTED,
                             "Only an administrator may %s in a trial",
                             row->what);
                return;
        }
        trial_enter(t, r, (uint16_t) type, handle_trial);
        if (request_permit(r, handle_trial))
                row->client(r);
        assert(!b->trial); /* I2 */
}

void handle_trial(struct request *r) {
        const Drmq__Proto__TrialResponse response = DRMQ__PROTO__TRIAL_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__TrialRequest *q = NULL;
        struct broker *b = r->broker;
        const enum drmq_error refusal = broker_refusal(b, broker_metadata(b));
        struct trial *t;
        int k = 0;

        if (!r->conn) {
                request_drop(r);
                return;
        }
        if (!request_unpack(r, &drmq__proto__trial_request__descriptor, (void **) &q))
                return;
        t = trial_find(r->conn, q->id);
        if (q->id == 0)
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
        else if (refusal != DRMQ_ERROR_NONE)
                request_fail_of(r,
                                SHARD_METADATA,
                                refusal,
                                "Cannot try changes: %s",
                                drmq_error_text(refusal));
        else if (!t && (q->type != 0 || q->ends))
                request_fail(
                        r, DRMQ_ERROR_CONFLICT, "The trial has expired, or the leader has changed");
        else if (q->type != 0)
                run(r, t, q->type);
        else if (t || !request_await_lead(r, handle_trial)) {
                if (q->ends)
                        trial_end(b, t);
                else if (!t)
                        /* A trial waits until the racks and roles of all nodes are logged, because
                         * its copy of the metadata would not receive them later. */
                        k = decide_labels_are_current(b) ? trial_new(r->conn, q->id) : -EBUSY;
                if (k == -EBUSY)
                        request_fail(
                                r, DRMQ_ERROR_BUSY, "The node is trying other changes; try again");
                else if (k < 0)
                        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                else
                        request_answer(r, &response, NULL, 0, NULL, 0);
        }
}
