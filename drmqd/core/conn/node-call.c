/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/node-call.h"

#include "drmqd/core/node/route.h"

/* ---- Finding leaders ---- */

static bool means_other_node(enum drmq_error code) {
        return code == DRMQ_ERROR_NOT_LEADER || code == DRMQ_ERROR_NO_QUORUM ||
               code == DRMQ_ERROR_STOPPING || code == DRMQ_ERROR_UNBORN ||
               code == DRMQ_ERROR_REMOVED || code == DRMQ_ERROR_NOT_WRITABLE;
}

static struct leader_hint *hint_of(struct broker *b, uint64_t shard) {
        struct leader_hint *h = b->leader_hints + shard % ELEMENTSOF(b->leader_hints);

        if (h->shard != shard)
                *h = (struct leader_hint){ .shard = shard };
        return h;
}

static bool is_reachable_peer(const struct broker *b, uint64_t node_id) {
        return node_id != b->shard_config.node_id && b->peers && peers_is_up(b->peers, node_id);
}

uint64_t node_call_find_leader(struct broker *b, uint64_t shard) {
        const struct cluster_shard *placed;
        const struct shard *s = broker_find_shard(b, shard);
        const uint64_t leader = s && s->raft ? raft_leader(s->raft) : 0;
        struct leader_hint *h = hint_of(b, shard);
        const bool is_usable = !h->has_failed && is_reachable_peer(b, h->node_id);
        unsigned at = 0;

        /* A replica that has been removed from its shard is not notified of later elections. */
        if (leader != 0 && !(is_usable && h->term > raft_term(s->raft)))
                return leader;
        if (is_usable)
                return h->node_id;

        placed = cluster_shard(&broker_metadata_state(b)->cluster, shard);
        for (unsigned i = 0; placed && i < placed->n_nodes; i++)
                if (placed->nodes[i] == h->node_id)
                        at = i + 1;
        for (unsigned i = 0; placed && i < placed->n_nodes; i++) {
                const uint64_t node_id = placed->nodes[(at + i) % placed->n_nodes];

                if (is_reachable_peer(b, node_id)) {
                        *h = (struct leader_hint){ .shard = shard, .node_id = node_id };
                        return node_id;
                }
        }
        return b->shard_config.node_id;
}

/* @e may be NULL. It can be about another shard than the call, such as the home of a transaction. */
static void note_wrong_node(const struct node_call *c, const Drmq__Proto__Error *e) {
        struct leader_hint *h = hint_of(c->broker, c->shard);

        if (h->node_id == c->node_id)
                h->has_failed = true;
        if (e && e->leader_node_id != 0 && e->leader_node_id != c->node_id)
                *hint_of(c->broker, e->shard) = (struct leader_hint){
                        .shard = e->shard,
                        .node_id = e->leader_node_id,
                        .term = e->leader_term,
                };
}

/* ---- Responses ---- */

static void finish(struct node_call *c, struct node_response *response) {
        if (response->needs_other_node && c->is_for_leader)
                note_wrong_node(c, response->details);
        if (c->on_done)
                c->on_done(c, response);
        message_free(response->message);
}

/* @error: -ENOTCONN if the request was not sent. */
static void fail(struct node_call *c, int error) {
        const bool is_own_fault = error == -ENOMEM || error == -EMSGSIZE;
        const enum drmq_error code = is_own_fault         ? drmq_error_from_errno(error)
                                     : error == -ENOTCONN ? DRMQ_ERROR_NOT_LEADER
                                                          : DRMQ_ERROR_TIMED_OUT;

        finish(c,
               &(struct node_response){
                       .error = code,
                       .text = is_own_fault       ? drmq_error_text(code)
                               : c->is_for_leader ? "The leader of the shard cannot be reached"
                                                  : "The node cannot be reached",
                       .needs_other_node = !is_own_fault,
               });
}

static void receive(struct node_call *c,
                    uint16_t type,
                    struct slice header,
                    struct slice table,
                    const struct slice *body,
                    size_t n_body) {
        const ProtobufCMessageDescriptor *descriptor =
                type == FRAME_ERROR ? &drmq__proto__error_response__descriptor : c->response;
        struct node_response response = {
                .text = "",
                .message_bytes = header.size,
                .table = { .data = table.data, .size = table.size },
                .body = body,
                .n_body = n_body,
        };
        const int k = message_unpack(descriptor, header, &response.message);

        if (k < 0) {
                fail(c, k);
                return;
        }
        if (type == FRAME_ERROR) {
                const Drmq__Proto__Error *e =
                        ((Drmq__Proto__ErrorResponse *) response.message)->error;

                response.details = e;
                response.error = e && e->code != 0 && e->code < _DRMQ_ERROR_MAX
                                         ? e->code
                                         : DRMQ_ERROR_INTERNAL;
                response.text = e && e->text[0] ? e->text : drmq_error_text(response.error);
                response.needs_other_node = means_other_node(response.error);
        }
        finish(c, &response);
}

static void on_peer_done(struct peer_call *p, int error, const struct frame *f) {
        struct node_call *c = CONTAINER_OF(p, struct node_call, peer);

        if (error < 0)
                fail(c, -ETIMEDOUT);
        else
                receive(c, f->type, f->header, f->table, &f->body, f->body.size > 0);
}

static struct node_call *detach(struct request *r) {
        struct node_call *c = TAKE_PTR(r->front);

        if (c)
                c->request = NULL;
        return c;
}

/* The response is encoded, so that it has the limits and the lifetime of one from another node. */
static int on_local_response(struct request *r,
                             uint16_t type,
                             const void *message,
                             const void *table,
                             size_t table_bytes,
                             const struct slice *body,
                             size_t n_body) {
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = FRAME_HEADER_BYTES_MAX };
        const int k = r->front ? message_pack(message, &w) : 0;

        if (r->front && k >= 0)
                receive(detach(r),
                        type,
                        (struct slice){ .data = w.data, .size = w.size },
                        (struct slice){ .data = table, .size = table_bytes },
                        body,
                        n_body);
        return k;
}

static void on_local_free(struct request *r) {
        if (r->front)
                fail(detach(r), -ETIMEDOUT);
}

/* ---- Requests ---- */

static void prepare(struct broker *b, struct node_call *c, const struct node_request *q) {
        assert(!node_call_is_pending(c));

        *c = (struct node_call){
                .on_done = c->on_done,
                .broker = b,
                .node_id = q->node_id ?: node_call_find_leader(b, q->shard),
                .shard = q->shard,
                .is_for_leader = q->node_id == 0 || q->shard != 0,
                .type = q->type,
                .response = response_descriptor_for(q->type, q->message),
                .peer = { .on_done = on_peer_done },
        };
}

/* @client is NULL for a request of the broker itself. */
static struct request *
start_local(struct node_call *c, const struct node_request *q, struct conn *client) {
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = FRAME_HEADER_BYTES_MAX };
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        struct request *r = NULL;
        int k = q->message ? message_pack(q->message, &w) : 0;

        if (k >= 0 && !(b = buf_new(w.size + q->table_bytes)))
                k = -ENOMEM;
        if (k >= 0)
                k = client ? request_new_internal(client, q->type, on_local_response, &r)
                           : request_new_local(c->broker, q->type, on_local_response, &r);
        if (k < 0) {
                fail(c, k);
                return NULL;
        }
        if (w.size > 0)
                r->frame.header = slice_of(b, memcpy(b->data, w.data, w.size), w.size);
        if (q->table_bytes > 0)
                r->frame.table = slice_of(
                        b, memcpy(b->data + w.size, q->table, q->table_bytes), q->table_bytes);
        r->front = c;
        r->on_free = on_local_free;
        c->request = r;
        return r;
}

void node_call_start(struct broker *b, struct node_call *c, const struct node_request *q) {
        int k = -ENOTCONN;

        prepare(b, c, q);
        if (c->node_id == b->shard_config.node_id) {
                struct request *r = start_local(c, q, /* client= */ NULL);

                if (r)
                        b->hooks->serve(r);
                return;
        }
        if (b->peers)
                k = peers_call(b->peers,
                               c->node_id,
                               &c->peer,
                               q->type,
                               q->message,
                               q->table,
                               q->table_bytes,
                               q->timeout_usec ?: NODE_CALL_TIMEOUT_USEC);
        if (k < 0)
                fail(c, k);
}

struct request *
node_call_start_as(struct conn *client, struct node_call *c, const struct node_request *q) {
        prepare(client->broker, c, q);
        return start_local(c, q, client);
}

void node_call_cancel(struct node_call *c) {
        peers_call_cancel(&c->peer);
        if (c->request) {
                c->request->is_local = false;
                (void) detach(c->request);
        }
}

/* A request to this node remains wanted, so that its handler does not drop it. */
void node_notify(struct broker *b, const struct node_request *q) {
        struct node_call c = {};

        node_call_start(b, &c, q);
        if (c.request)
                (void) detach(c.request);
        peers_call_cancel(&c.peer);
}
