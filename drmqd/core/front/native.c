/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/native.h"

#include "base/alloc.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/front/dispatch.h"

static int request_send(struct request *r,
                        uint16_t type,
                        const void *message,
                        const void *table,
                        size_t table_bytes,
                        const struct slice *body,
                        size_t n_body) {
        struct byte_writer w;
        int k;

        byte_writer_init(&w, FRAME_HEADER_BYTES_MAX);
        k = message_pack(message, &w);
        if (k >= 0 && r->peer) {
                k = link_answer(r->peer,
                                type,
                                r->correlation,
                                w.data,
                                w.size,
                                table,
                                table_bytes,
                                body,
                                n_body);
                byte_writer_done(&w);
                return k;
        }
        if (k >= 0)
                k = request_charge_answer(r, FRAME_PRELUDE_BYTES + w.size + table_bytes);
        if (k >= 0)
                k = frame_queue_push(&r->conn->out,
                                     type,
                                     FRAME_ANSWER,
                                     r->correlation,
                                     w.data,
                                     w.size,
                                     table,
                                     table_bytes,
                                     body,
                                     n_body);
        byte_writer_done(&w);
        return k;
}

int request_new_of_peer(struct broker *b, struct link *l, struct frame *f) {
        struct request *r;

        r = new0(struct request, 1);
        if (!r)
                return -ENOMEM;

        r->broker = b;
        r->send = request_send;
        r->peer = l;
        r->peer_node_id = link_node_id(l);
        r->peer_incarnation = link_incarnation(l);
        r->correlation = f->correlation;
        r->type = f->type;
        r->begun_usec = io_now(b->io);
        r->frame = *f;
        *f = (struct frame){};
        r->budget = &b->small_requests;
        r->charged_bytes = FRAME_PRELUDE_BYTES + r->frame.header.size + r->frame.table.size +
                           r->frame.body.size;
        budget_charge_forced(r->budget, r->charged_bytes);
        list_append(link_requests(l), &r->link);
        link_count_request(l, 1);

        request_dispatch(r);
        return 0;
}

/* The connection is a node's: a link takes it over, and this is left to be freed. */
static int conn_become_link(struct conn *c, struct frame *f) {
        struct broker *b = c->broker;
        int r;

        /* A node may do everything, so only the secret or the same rights make a client one. */
        if (!b->auth->has_secret && conn_grants(c).role != ROLE_ADMIN)
                return -EACCES;

        r = c->n_requests > 0 ? -EBADMSG : peers_accept(b->peers, c->stream, &c->in, &c->out, f);
        if (r < 0)
                return r;

        c->stream = NULL;
        conn_close(c, CONN_END_NODE);
        return 0;
}

/* Takes the frame. */
static int conn_request(struct conn *c, struct frame *f) {
        struct request *r;

        if (request_new(c, f->type, f, request_send, &r) < 0)
                return -ENOMEM;
        if (r->type == FRAME_PRODUCE || r->type == FRAME_PRODUCE_ONCE)
                frame_compact(&r->frame); /* its batches stay in memory for a while */
        request_dispatch(r);
        return 0;
}

static int conn_greet(struct conn *c) {
        uint8_t greeting[GREETING_BYTES], reply[GREETING_BYTES];
        int r;

        r = frame_reader_take(&c->in, greeting, sizeof(greeting));
        if (r <= 0)
                return r;

        r = greeting_answer(greeting, reply);
        if (r == -EPROTO)
                return r;

        c->is_greeted = true;
        if (frame_queue_bytes(&c->out, reply, sizeof(reply)) < 0)
                return -ENOMEM;
        return r < 0 ? r : 1;
}

/* Return: 1 a request was taken; 0 nothing whole is there; negative: the connection ends. */
static int conn_next(struct conn *c) {
        struct frame f = {};
        int r;

        if (!c->is_greeted)
                return conn_greet(c);

        r = frame_reader_next(&c->in, &f);
        if (r <= 0)
                return r;
        if (f.flags & FRAME_ANSWER) {
                frame_done(&f);
                return -EPROTO;
        }

        if (f.type == FRAME_PEER_HELLO) {
                r = conn_become_link(c, &f);
                if (r != -EACCES) {
                        frame_done(&f);
                        return r;
                }
                /* It is told so, as any request. */
        }

        r = conn_request(c, &f);
        frame_done(&f);
        return r < 0 ? r : 1;
}

const struct conn_protocol native_protocol = {
        .next = conn_next,
        .end = CONN_END_PROTOCOL,
};
