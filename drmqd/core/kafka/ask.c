/* SPDX-License-Identifier: Apache-2.0 */
/* The native requests that a Kafka call issues, to this node or to another one. */
#include "base/alloc.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/front/dispatch.h"
#include "drmqd/core/front/permit.h"
#include "drmqd/core/kafka/call.h"

/* A handler that needs more must ask in a loop of steps, with kafka_free_replies(). */
#define REPLIES_MAX 16384u

struct reply {
        struct kafka_reply result;
        struct list link; /* call.replies */
        struct kafka_call *call;
        uint16_t type;
        struct conn *conn; /* of a request to this node; NULL if it goes to another */
        struct node_call request;
};

static void reply_fail(struct reply *reply, enum drmq_error error, const char *text) {
        reply->result.error = error;
        reply->result.error_text =
                (text ? arena_string(&reply->call->arena, text, strlen(text)) : NULL)
                        ?: drmq_error_text(error);
}

static void reply_end(struct reply *reply) {
        reply->call->n_pending--;
        conn_touch(reply->call->conn);
}

/* The other node does not know the client, so its response is filtered here. */
static int filter_response(const struct reply *reply, struct node_response *response) {
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = FRAME_HEADER_BYTES_MAX };
        struct filter filter = { 0 };
        int k;

        k = filter_apply(&filter, reply->call->conn, reply->type, response->message);
        if (k >= 0)
                k = message_pack(response->message, &w);
        filter_undo(&filter);
        if (k < 0)
                return k;
        message_free(TAKE_PTR(response->message));
        response->message_bytes = w.size;
        return message_unpack(reply->request.response,
                              (struct slice){ .data = w.data, .size = w.size },
                              &response->message);
}

/* Keeps a response, which its sender only lends, for the next step. Returns false without memory. */
static bool reply_store(struct reply *reply, struct node_response *response) {
        const struct slice table = response->table;
        const size_t n_body = response->n_body,
                     n_bytes = n_body * sizeof(struct slice) + table.size;
        _cleanup_(mem_freep) struct slice *slices = mem_alloc(n_bytes + 1); /* and the table */

        if (!slices || (!reply->conn && filter_response(reply, response) < 0) ||
            !kafka_charge_reply(reply->call, response->message_bytes + n_bytes))
                return false;

        if (table.size > 0)
                memcpy(slices + n_body, table.data, table.size);
        for (size_t i = 0; i < n_body; i++)
                slices[i] = slice_ref(response->body[i]);
        reply->result = (struct kafka_reply){
                .error_text = "",
                .message = TAKE_PTR(response->message),
                .table = slices + n_body,
                .table_bytes = table.size,
                .body = slices,
                .n_body = n_body,
        };
        TAKE_PTR(slices);
        return true;
}

static void on_response(struct node_call *c, struct node_response *response) {
        struct reply *reply = CONTAINER_OF(c, struct reply, request);
        struct conn *sender = reply->call->conn;

        if (response->n_body > 0 && reply->conn && reply->conn != sender) {
                /* The connection that sends the batches holds their part of the fetch budget. */
                sender->fetched_bytes += reply->conn->fetched_bytes;
                reply->conn->fetched_bytes = 0;
        }
        if (response->error != DRMQ_ERROR_NONE)
                reply_fail(reply,
                           response->error,
                           response->details &&
                                           kafka_charge_reply(reply->call, response->message_bytes)
                                   ? response->text
                                   : NULL);
        else if (!reply_store(reply, response))
                reply_fail(reply, DRMQ_ERROR_NO_MEMORY, /* text= */ NULL);
        reply_end(reply);
}

/* Moves the Kafka message and its charge to @r, which may outlive the call. */
static int take_batches(struct kafka_call *call, const struct kafka_ask *ask, struct request *r) {
        const size_t n = ask->table_bytes / sizeof(struct produce_slice);
        struct request *from = call->request;

        r->batch_offsets = new (uint32_t, n);
        if (!r->batch_offsets)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++)
                r->batch_offsets[i] = (uint32_t) (ask->batches[i] - from->frame.body.data);

        r->frame.body = from->frame.body;
        from->frame.body = (struct slice){};
        r->budget = from->budget;
        request_recharge(from, 0);
        return 0;
}

static void
ask_local(struct reply *reply, const struct kafka_ask *ask, const struct node_request *q) {
        struct request *r;

        reply->conn = ask->conn ?: reply->call->conn;
        r = node_call_start_as(reply->conn, &reply->request, q);
        if (!r)
                return;
        r->is_kafka = true;
        if (ask->batches && take_batches(reply->call, ask, r) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        request_recharge(r, r->frame.header.size + r->frame.table.size + r->frame.body.size);
        request_dispatch(r);
}

/* Other nodes trust this one, so the client's rights are checked here. A denial ends the reply. */
static bool may_forward(struct reply *reply, const struct kafka_ask *ask) {
        char text[PERMIT_TEXT_MAX];
        const enum drmq_error code =
                permit_forwarding(reply->call->conn,
                                  ask->type,
                                  ask->message,
                                  (struct slice){ .data = ask->table, .size = ask->table_bytes },
                                  text);

        if (code == DRMQ_ERROR_NONE)
                return true;
        reply_fail(reply, code, text);
        reply_end(reply);
        return false;
}

const struct kafka_reply *kafka_ask(struct kafka_call *call, const struct kafka_ask *ask) {
        static const struct kafka_reply no_memory = {
                .error = DRMQ_ERROR_NO_MEMORY,
                .error_text = "the node is out of memory",
        };
        static const struct kafka_reply too_many = {
                .error = DRMQ_ERROR_TOO_LARGE,
                .error_text = "the request has too many parts",
        };
        struct broker *b = call->broker;
        const struct node_request q = {
                .node_id = ask->node_id ?: b->shard_config.node_id,
                .shard = ask->shard,
                .type = ask->type,
                .message = ask->message,
                .table = ask->table,
                .table_bytes = ask->table_bytes,
        };
        struct reply *reply;

        if (call->n_replies >= REPLIES_MAX)
                return &too_many;
        reply = kafka_new(call, struct reply, 1);
        if (!reply)
                return &no_memory;
        call->n_replies++;

        *reply = (struct reply){ .call = call,
                                 .type = ask->type,
                                 .request = { .on_done = on_response } };
        reply_fail(reply, DRMQ_ERROR_TIMED_OUT, /* text= */ NULL); /* until a response arrives */
        list_append(&call->replies, &reply->link);
        call->n_pending++;

        if (q.node_id == b->shard_config.node_id)
                ask_local(reply, ask, &q);
        else if (may_forward(reply, ask))
                node_call_start(b, &reply->request, &q);
        return &reply->result;
}

void kafka_abandon_requests(struct kafka_call *call) {
        LIST_FOREACH(&call->replies, reply, struct reply, link) {
                if (!node_call_is_pending(&reply->request))
                        continue;
                node_call_cancel(&reply->request);
                reply_end(reply);
        }
}

void kafka_free_replies(struct kafka_call *call) {
        kafka_abandon_requests(call);
        LIST_FOREACH(&call->replies, reply, struct reply, link) {
                message_free((void *) reply->result.message);
                for (size_t i = 0; i < reply->result.n_body; i++)
                        slice_done((struct slice *) reply->result.body + i);
                mem_free((void *) reply->result.body);
        }
        list_init(&call->replies);
        call->reply_bytes = call->n_replies = 0;
}
