/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A request of the broker to a shard's leader or to a given node, which may be this one. It is sent once, and the
 * owner decides whether to repeat it. All calls share one cache of leaders, so a repetition goes to a better node.
 *
 *  I1  on_done() is called exactly once, unless the call is cancelled. This can happen before node_call_start()
 *      returns, or inside a handler of this node. It may free the call.
 *  I2  Cancelling a call only discards the response. The request may still take effect.
 */

#include "drmqd/core/conn/request.h"

struct node_request {
        uint64_t node_id; /* 0: the leader of @shard */
        uint64_t
                shard; /* with @node_id, optional: the data shard that the node is expected to lead */
        uint16_t type;
        const void *message, *table; /* both are copied */
        size_t table_bytes;
        /* For another node. The link ends if it is silent for all of this time. 0: NODE_CALL_TIMEOUT_USEC. */
        usec_t timeout_usec;
};

#define NODE_CALL_TIMEOUT_USEC (30 * USEC_PER_SEC)

/* It is valid until on_done() returns. */
struct node_response {
        /* Without a response, it is NOT_LEADER if the node has no link, and TIMED_OUT if the request was sent. */
        enum drmq_error error;
        const char *text;
        const Drmq__Proto__Error *details; /* NULL unless the node has responded with an error */
        bool needs_other_node; /* the node cannot serve the request, or has not responded */

        /* The response, or the ErrorResponse that holds @details. The owner may take it, and message_free() it. */
        void *message;
        size_t message_bytes;
        struct slice table; /* has no buffer, so it must be copied */
        const struct slice *body;
        size_t n_body;
};

/* The owner embeds it, zero-initialized except for on_done. It can be used again when it is not pending. */
struct node_call {
        void (*on_done)(struct node_call *c, struct node_response *response); /* may be NULL */

        struct broker *broker;
        uint64_t node_id, shard;
        bool is_for_leader;
        uint16_t type;
        const ProtobufCMessageDescriptor *response;
        struct peer_call peer;
        struct request *request; /* while it is pending on this node */
};

/* On this node, the request is served like one from another node, so no rights are checked. */
void node_call_start(struct broker *b, struct node_call *c, const struct node_request *q);
/* Starts a call to this node on behalf of a client. The caller charges the returned request to a budget, and passes it
 * to a handler. If q->message is NULL, the caller also fills in the frame. Returns NULL if the call has failed. */
struct request *
node_call_start_as(struct conn *client, struct node_call *c, const struct node_request *q);
void node_call_cancel(struct node_call *c);
/* Sends a request whose response is not needed. */
void node_notify(struct broker *b, const struct node_request *q);

static inline bool node_call_is_pending(const struct node_call *c) {
        return c->request || peer_call_is_pending(&c->peer);
}

/* Returns the node that a call to the leader of @shard would go to: this one, if no other is worth trying. */
uint64_t node_call_find_leader(struct broker *b, uint64_t shard);
