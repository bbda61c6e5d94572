/* SPDX-License-Identifier: Apache-2.0 */
/* Requests between the shards of a transaction. All of them are idempotent, so a call repeats its request
 * until it finds the leader. Every step runs from the call's timer, never inside the owner's code. */
#include <inttypes.h>
#include <stdio.h>

#include "drmqd/core/node/hooks.h"
#include "drmqd/core/transactions/internal.h"

#define CALL_TIMEOUT_USEC (3 * USEC_PER_SEC)
#define RETRY_USEC (25 * USEC_PER_MSEC)

/* The timer is set for as long as a call is pending, and moving it cannot fail. */
static void wake(struct transaction_call *call, usec_t delay_usec) {
        struct io *io = call->service->broker->io;

        call->is_pending = false;
        (void) io_timer_set(
                io, &call->timer, delay_usec > 0 ? usec_add(io_now(io), delay_usec) : 0);
}

static void on_response(struct node_call *c, struct node_response *response) {
        struct transaction_call *call = CONTAINER_OF(c, struct transaction_call, attempt);
        const Drmq__Proto__Error *e = response->details;

        if (response->needs_other_node || response->error == DRMQ_ERROR_BUSY ||
            (response->error != DRMQ_ERROR_NONE && !e)) {
                if (e && call->shard == SHARD_METADATA)
                        call->shard = e->shard;
                wake(call, e && e->leader_node_id != 0 && call->n_attempts == 1 ? 0 : RETRY_USEC);
                return;
        }
        call->error = response->error;
        (void) snprintf(call->text, sizeof(call->text), "%s", response->text);
        if (call->error == DRMQ_ERROR_NONE) {
                call->response = *(const Drmq__Proto__TransactionResponse *) response->message;
                call->response.error = NULL;
        }
        call->is_done = true;
        wake(call, 0);
}

static void send_request(struct transaction_call *call) {
        call->n_attempts++;
        call->is_pending = true;
        node_call_start(call->service->broker,
                        &call->attempt,
                        &(struct node_request){
                                .shard = call->shard,
                                .type = FRAME_TRANSACTION_PEER,
                                .message = &call->message,
                        });
}

static void finish(struct transaction_call *call) {
        io_timer_cancel(call->service->broker->io, &call->timer);
        node_call_cancel(&call->attempt);
        list_remove(&call->link);
        if (!call->is_done) {
                call->error = DRMQ_ERROR_NO_COORDINATOR;
                (void) snprintf(call->text,
                                sizeof(call->text),
                                "Shard %" PRIu64
                                ", which the transaction needs, has no reachable leader",
                                call->shard);
        }
        call->on_done(call);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct transaction_call *call = userdata;
        struct broker *b = call->service->broker;

        if (call->is_done || call->is_pending || b->stage != BROKER_SERVING ||
            io_now(b->io) >= call->deadline_usec ||
            io_timer_set(b->io, &call->timer, call->deadline_usec) < 0)
                finish(call);
        else
                send_request(call);
        broker_settle(b);
}

int transaction_call_start(struct transaction_service *x, struct transaction_call *call) {
        call->service = x;
        call->timer = (struct io_timer){ .on_timer = on_timer, .userdata = call };
        call->attempt = (struct node_call){ .on_done = on_response };
        call->deadline_usec = usec_add(io_now(x->broker->io), CALL_TIMEOUT_USEC);
        if (x->broker->stage == BROKER_FAILED || io_timer_set(x->broker->io, &call->timer, 0) < 0)
                return -ENOMEM;
        list_append(&x->calls, &call->link);
        return 0;
}

void transaction_calls_stop(struct transaction_service *x) {
        struct transaction_call *call;

        while ((call = list_first(&x->calls, struct transaction_call, link))) {
                call->is_done = false;
                finish(call);
        }
}
