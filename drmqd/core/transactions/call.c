/* SPDX-License-Identifier: Apache-2.0 */
/* Requests between the shards of a transaction. All of them are idempotent, so a call repeats its request
 * until it finds the leader. Every step runs from the call's timer, never inside the owner's code. */
#include <inttypes.h>
#include <stdio.h>

#include "drmqd/core/node/hooks.h"
#include "drmqd/core/transactions/internal.h"

#define CALL_TIMEOUT_USEC (3 * USEC_PER_SEC)
#define RETRY_USEC (25 * USEC_PER_MSEC)
/* A link ends if a request times out on it, so this is well above the call's own timeout. */
#define PEER_TIMEOUT_USEC (30 * USEC_PER_SEC)

/* The timer is set for as long as a call is pending, and moving it cannot fail. */
static void wake(struct transaction_call *call, usec_t delay_usec) {
        struct io *io = call->service->broker->io;

        call->is_pending = false;
        (void) io_timer_set(
                io, &call->timer, delay_usec > 0 ? usec_add(io_now(io), delay_usec) : 0);
}

static bool means_no_leader(uint32_t code) {
        return code == DRMQ_ERROR_NOT_LEADER || code == DRMQ_ERROR_NO_QUORUM ||
               code == DRMQ_ERROR_STOPPING || code == DRMQ_ERROR_UNBORN ||
               code == DRMQ_ERROR_BUSY || code == DRMQ_ERROR_NOT_WRITABLE;
}

static void on_error(struct transaction_call *call, const Drmq__Proto__Error *e) {
        if (!e || means_no_leader(e->code)) {
                if (e && call->shard == SHARD_METADATA)
                        call->shard = e->shard;
                call->leader_hint = e ? e->leader_node_id : 0;
                wake(call, call->leader_hint != 0 && call->n_attempts == 1 ? 0 : RETRY_USEC);
                return;
        }
        call->error = e->code != 0 && e->code < _DRMQ_ERROR_MAX ? e->code : DRMQ_ERROR_INTERNAL;
        (void) snprintf(call->text, sizeof(call->text), "%s", e->text);
        call->is_done = true;
        wake(call, 0);
}

static void on_response(struct transaction_call *call, uint16_t type, const void *message) {
        if (type == FRAME_ERROR) {
                on_error(call, ((const Drmq__Proto__ErrorResponse *) message)->error);
                return;
        }
        call->response = *(const Drmq__Proto__TransactionResponse *) message;
        call->response.error = NULL;
        call->is_done = true;
        wake(call, 0);
}

static int local_send(struct request *r,
                      uint16_t type,
                      const void *message,
                      _unused_ const void *table,
                      _unused_ size_t table_bytes,
                      _unused_ const struct slice *body,
                      _unused_ size_t n_body) {
        if (r->front)
                on_response(r->front, type, message);
        return 0;
}

static void local_on_free(struct request *r) {
        struct transaction_call *call = r->front;

        if (call)
                call->request = NULL;
}

static void peer_on_done(struct peer_call *c, int error, const struct frame *answer) {
        _cleanup_(message_freep) void *message = NULL;
        struct transaction_call *call = c->userdata;

        if (error >= 0)
                error = message_unpack(answer->type == FRAME_ERROR
                                               ? &drmq__proto__error_response__descriptor
                                               : &drmq__proto__transaction_response__descriptor,
                                       answer->header,
                                       &message);
        if (error < 0)
                on_error(call, NULL);
        else
                on_response(call, answer->type, message);
}

/* Returns 0 if no node is worth asking now. */
static uint64_t choose_node(struct transaction_call *call) {
        const struct broker *b = call->service->broker;
        const struct cluster_shard *placed =
                cluster_shard(&broker_metadata_state(b)->cluster, call->shard);
        const char *address;
        const uint64_t leader = broker_leader(b, call->shard, &address);

        if (call->leader_hint != 0 && call->leader_hint != b->shard_config.node_id)
                return call->leader_hint;
        if (leader != 0)
                return leader;
        return placed && placed->n_nodes > 0 ? placed->nodes[call->n_attempts % placed->n_nodes]
                                             : 0;
}

static int send_request(struct transaction_call *call) {
        struct broker *b = call->service->broker;
        const uint64_t node_id = choose_node(call);
        int r;

        call->n_attempts++;
        call->is_pending = true;
        if (node_id != 0 && node_id != b->shard_config.node_id)
                return peers_call(b->peers,
                                  node_id,
                                  &call->peer,
                                  FRAME_TRANSACTION_PEER,
                                  &call->message,
                                  /* table= */ NULL,
                                  0,
                                  PEER_TIMEOUT_USEC);

        r = request_new_local(
                b, FRAME_TRANSACTION_PEER, &call->message, local_send, &call->request);
        if (r < 0)
                return r;
        call->request->front = call;
        call->request->on_free = local_on_free;
        handle_transaction_peer(call->request);
        return 0;
}

static void finish(struct transaction_call *call) {
        io_timer_cancel(call->service->broker->io, &call->timer);
        peers_call_cancel(&call->peer);
        if (call->request) {
                call->request->front = NULL;
                call->request->is_local = false;
        }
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
        else if (send_request(call) < 0)
                on_error(call, NULL);
        broker_settle(b);
}

int transaction_call_start(struct transaction_service *x, struct transaction_call *call) {
        call->service = x;
        call->timer = (struct io_timer){ .on_timer = on_timer, .userdata = call };
        call->peer = (struct peer_call){ .on_done = peer_on_done, .userdata = call };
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
