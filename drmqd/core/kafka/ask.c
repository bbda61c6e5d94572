/* SPDX-License-Identifier: Apache-2.0 */
/* The native requests that a Kafka call issues, to this node or to another one. */
#include "base/alloc.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/front/dispatch.h"
#include "drmqd/core/front/permit.h"
#include "drmqd/core/kafka/call.h"

#define PEER_TIMEOUT_USEC (30 * USEC_PER_SEC)
/* A handler that needs more must ask in a loop of steps, with kafka_free_replies(). */
#define REPLIES_MAX 16384u

struct reply {
        struct kafka_reply result;
        struct list link; /* call.replies */
        struct kafka_call *call;
        const ProtobufCMessageDescriptor *descriptor;
        bool is_pending;
        struct request *request; /* while it is pending on this node */
        struct peer_call peer;
};

static void reply_fail(struct reply *reply, enum drmq_error error) {
        reply->result.error = error;
        reply->result.error_text = drmq_error_text(error);
}

static void reply_end(struct reply *reply) {
        reply->is_pending = false;
        reply->request = NULL;
        reply->call->n_pending--;
        conn_touch(reply->call->conn);
}

static void reply_store_error(struct reply *reply, const Drmq__Proto__Error *e) {
        const bool is_known = e && e->code != 0 && e->code < _DRMQ_ERROR_MAX;

        reply_fail(reply, is_known ? e->code : DRMQ_ERROR_INTERNAL);
        if (is_known)
                reply->result.error_text =
                        arena_string(&reply->call->arena, e->text, strlen(e->text))
                                ?: reply->result.error_text;
}

/* Keeps a response, which its sender only lends, for the next step. */
static void reply_store(struct reply *reply,
                        uint16_t type,
                        struct slice header,
                        struct slice table,
                        const struct slice *body,
                        size_t n_body) {
        _cleanup_(message_freep) void *message = NULL;
        struct kafka_call *call = reply->call;
        const size_t n_bytes = n_body * sizeof(struct slice) + table.size;
        _cleanup_(mem_freep) struct slice *slices = mem_alloc(n_bytes + 1); /* and the table */

        if (!slices || !kafka_charge_reply(call, header.size + n_bytes) ||
            message_unpack(type == FRAME_ERROR ? &drmq__proto__error_response__descriptor
                                               : reply->descriptor,
                           header,
                           &message) < 0) {
                reply_fail(reply, DRMQ_ERROR_NO_MEMORY);
                return;
        }
        if (type == FRAME_ERROR) {
                reply_store_error(reply, ((const Drmq__Proto__ErrorResponse *) message)->error);
                return;
        }

        if (table.size > 0)
                memcpy(slices + n_body, table.data, table.size);
        for (size_t i = 0; i < n_body; i++)
                slices[i] = slice_ref(body[i]);
        reply->result = (struct kafka_reply){
                .error_text = "",
                .message = TAKE_PTR(message),
                .table = slices + n_body,
                .table_bytes = table.size,
                .body = slices,
                .n_body = n_body,
        };
        TAKE_PTR(slices);
}

static int local_send(struct request *r,
                      uint16_t type,
                      const void *message,
                      const void *table,
                      size_t table_bytes,
                      const struct slice *body,
                      size_t n_body) {
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = FRAME_HEADER_BYTES_MAX };
        struct reply *reply = r->front;
        int k;

        if (!reply)
                return 0;
        if (n_body > 0 && r->conn && r->conn != reply->call->conn) {
                /* The connection that sends the batches holds their part of the fetch budget. */
                reply->call->conn->fetched_bytes += r->conn->fetched_bytes;
                r->conn->fetched_bytes = 0;
        }
        k = message_pack(message, &w);
        if (k >= 0)
                reply_store(reply,
                            type,
                            (struct slice){ .data = w.data, .size = w.size },
                            (struct slice){ .data = table, .size = table_bytes },
                            body,
                            n_body);
        return k;
}

static void local_on_free(struct request *r) {
        if (r->front)
                reply_end(r->front);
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

static int ask_local(struct reply *reply, const struct kafka_ask *ask) {
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = FRAME_HEADER_BYTES_MAX };
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        struct request *r;
        int k;

        k = message_pack(ask->message, &w);
        if (k < 0)
                return k;
        b = buf_new(w.size + ask->table_bytes);
        if (!b ||
            request_new_internal(ask->conn ?: reply->call->conn, ask->type, local_send, &r) < 0)
                return -ENOMEM;
        if (ask->batches && take_batches(reply->call, ask, r) < 0) {
                request_drop(r);
                return -ENOMEM;
        }

        if (w.size > 0)
                r->frame.header = slice_of(b, memcpy(b->data, w.data, w.size), w.size);
        if (ask->table_bytes > 0)
                r->frame.table = slice_of(b,
                                          memcpy(b->data + w.size, ask->table, ask->table_bytes),
                                          ask->table_bytes);
        request_recharge(r, b->capacity + r->frame.body.size);
        r->front = reply;
        r->on_free = local_on_free;
        reply->request = r;
        request_dispatch(r);
        return 0;
}

/* The other node does not know the client, so its response is filtered here. */
static int
filter_header(const struct reply *reply, const struct frame *answer, struct byte_writer *w) {
        _cleanup_(message_freep) void *message = NULL;
        struct filter filter = { 0 };
        int k;

        k = message_unpack(reply->descriptor, answer->header, &message);
        if (k >= 0)
                k = filter_apply(&filter, reply->call->conn, answer->type, message);
        if (k >= 0)
                k = message_pack(message, w);
        filter_undo(&filter);
        return k;
}

static void peer_on_done(struct peer_call *c, int error, const struct frame *answer) {
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = FRAME_HEADER_BYTES_MAX };
        struct reply *reply = c->userdata;
        const bool is_filtered = error >= 0 && answer->type != FRAME_ERROR;

        if (is_filtered && filter_header(reply, answer, &w) < 0)
                reply_fail(reply, DRMQ_ERROR_NO_MEMORY);
        else if (error >= 0)
                reply_store(reply,
                            answer->type,
                            is_filtered ? (struct slice){ .data = w.data, .size = w.size }
                                        : answer->header,
                            answer->table,
                            &answer->body,
                            answer->body.size > 0);
        reply_end(reply);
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
        reply_fail(reply, code);
        reply->result.error_text =
                arena_string(&reply->call->arena, text, strlen(text)) ?: reply->result.error_text;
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
        struct reply *reply;
        int k;

        if (call->n_replies >= REPLIES_MAX)
                return &too_many;
        reply = kafka_new(call, struct reply, 1);
        if (!reply)
                return &no_memory;
        call->n_replies++;

        *reply = (struct reply){
                .call = call,
                .descriptor = ask->response,
                .is_pending = true,
                .peer = { .on_done = peer_on_done, .userdata = reply },
        };
        reply_fail(reply, DRMQ_ERROR_TIMED_OUT); /* until a response arrives */
        list_append(&call->replies, &reply->link);
        call->n_pending++;

        if (ask->node_id == 0 || ask->node_id == datadir_identity(b->datadir)->node_id)
                k = ask_local(reply, ask);
        else if (!may_forward(reply, ask))
                k = 0;
        else
                k = peers_call(b->peers,
                               ask->node_id,
                               &reply->peer,
                               ask->type,
                               ask->message,
                               ask->table,
                               ask->table_bytes,
                               PEER_TIMEOUT_USEC);
        if (k < 0) {
                reply_fail(reply,
                           k == -ENOTCONN ? DRMQ_ERROR_NOT_LEADER : drmq_error_from_errno(k));
                reply_end(reply);
        }
        return &reply->result;
}

void kafka_abandon_requests(struct kafka_call *call) {
        LIST_FOREACH(&call->replies, reply, struct reply, link) {
                if (!reply->is_pending)
                        continue;
                if (reply->request)
                        reply->request->front = NULL;
                else
                        peers_call_cancel(&reply->peer);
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
