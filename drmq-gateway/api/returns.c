/* SPDX-License-Identifier: Apache-2.0 */

#include "api/sqs-messages.h"
#include "base/alloc.h"

#include "drmq-gateway/api/returns.h"

struct pending {
        struct gateway *gateway;
        drmq_client *client; /* the operation has a reference */
        drmq_operation *op;
};

static void on_finished(void *userdata) {
        struct pending *p = userdata;

        p->gateway->n_returns--;
        drmq_operation_free(p->op);
        mem_free(p);
}

/* Takes @op. @on_done must end with on_finished(). */
static void
pending_start(struct gateway *g, drmq_client *c, drmq_operation *op, drmq_ready_callback on_done) {
        struct pending *p = g->is_closed ? NULL : new (struct pending, 1);

        if (!p) {
                drmq_operation_free(op);
                return;
        }
        *p = (struct pending){ .gateway = g, .client = c, .op = op };
        g->n_returns++;
        (void) drmq_operation_set_ready_callback(op, on_done, p);
}

void return_receipts(struct gateway *g,
                     drmq_client *c,
                     const struct drmq_receipt *receipts,
                     size_t n) {
        drmq_operation *op;

        if (n > 0 && drmq_receipts_settle(c, DRMQ_OUTCOME_RELEASE, receipts, n, 0, &op) >= 0)
                pending_start(g, c, op, on_finished);
}

void return_received(struct gateway *g,
                     drmq_client *c,
                     const drmq_operation *received,
                     size_t first) {
        struct drmq_receipt receipts[DRMQ_RECEIPTS_MAX];
        size_t n = 0;

        while (n < ELEMENTSOF(receipts) &&
               drmq_operation_message(received, first + n, receipts + n))
                n++;
        return_receipts(g, c, receipts, n);
}

static void on_abandoned(void *userdata) {
        struct pending *p = userdata;

        return_received(p->gateway, p->client, p->op, 0);
        on_finished(p);
}

void return_abandoned(struct gateway *g, drmq_client *c, drmq_operation *receive) {
        operation_stop_waiting(receive);
        pending_start(g, c, receive, on_abandoned);
}
