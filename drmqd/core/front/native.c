/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/native.h"

#include "base/alloc.h"
#include "drmqd/core/conn/admission.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/front/dispatch.h"
#include "drmqd/core/front/relay.h"

/* Tells the client how long its requests will wait. It looks like a response to no request, which every
 * client ignores but counts as a sign of life. So it is also sent without a delay if @is_waiting. */
static void send_throttle(struct conn *c, bool is_waiting) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        Drmq__Proto__ThrottleNotice notice = DRMQ__PROTO__THROTTLE_NOTICE__INIT;
        uint32_t delays[QUOTA_RATES];

        for (unsigned i = 0; i < QUOTA_RATES; i++)
                delays[i] = quota_delay_ms(c, i);
        if (!is_waiting && bytes_are_zero(delays, sizeof(delays)))
                return;
        notice.delay_ms = delays;
        notice.n_delay_ms = QUOTA_RATES;
        if (message_pack(&notice, &w) >= 0)
                (void) frame_queue_push(&c->out,
                                        FRAME_THROTTLE,
                                        FRAME_ANSWER,
                                        CORRELATION_NOTICE,
                                        w.data,
                                        w.size,
                                        NULL,
                                        0,
                                        NULL,
                                        0);
        conn_touch(c);
}

static bool is_produce(const struct request *r) {
        return r->type == FRAME_PRODUCE || r->type == FRAME_PRODUCE_ONCE;
}

/* A producer without acknowledgements may have closed its socket. A write would then reset the connection,
 * and discard the requests that have not been read. */
static void remind(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ProduceRequest *q = NULL;

        if (!is_produce(r) || (message_unpack_request(&drmq__proto__produce_request__descriptor,
                                                      r->frame.header,
                                                      (void **) &q) >= 0 &&
                               q->acks != DRMQ__PROTO__ACKS__ACKS_NONE))
                send_throttle(r->conn, /* is_waiting= */ true);
}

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
        if (k >= 0 && r->conn->account && r->type != FRAME_LOGIN)
                send_throttle(r->conn, /* is_waiting= */ false);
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

        /* A node begins with its hello, so its stream is still on the loop, where links must stay. */
        if (c->n_requests > 0 || c->is_offloaded)
                return -EBADMSG;

        r = peers_accept(b->peers, c->stream, &c->in, &c->out, f);
        if (r < 0)
                return r;

        c->stream = NULL;
        c->principal.has_grants = false;
        conn_close(c, CONN_END_NODE);
        return 0;
}

static unsigned quotas_of(const struct request *r) {
        if (is_produce(r) || r->type == FRAME_MIRROR_APPEND || r->type == FRAME_RESULT_STORE ||
            r->type == FRAME_STEP_STORE || r->type == FRAME_STEP_APPEND)
                return QUOTA_BIT(QUOTA_REQUESTS) | QUOTA_BIT(QUOTA_PRODUCE);
        if (r->type == FRAME_FETCH || r->type == FRAME_GROUP_FETCH ||
            r->type == FRAME_GROUP_RECEIVE || r->type == FRAME_RESULT_GET)
                return QUOTA_BIT(QUOTA_REQUESTS) | QUOTA_BIT(QUOTA_CONSUME);
        return r->type == FRAME_LOGIN ? 0 : QUOTA_BIT(QUOTA_REQUESTS);
}

/* Takes the frame. */
static int conn_request(struct conn *c, struct frame *f) {
        struct request *r;
        int k;

        if (request_new(c, f->type, f, request_send, &r) < 0)
                return -ENOMEM;
        if (c->is_over_quota && r->type != FRAME_LOGIN) {
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             "User %s has reached its quota of connections on this node",
                             c->principal.name);
                return 0;
        }
        if (is_produce(r))
                frame_compact(&r->frame); /* its batches stay in memory for a while */
        k = quota_admit(r, quotas_of(r), request_dispatch, remind);
        if (k > 0)
                request_dispatch(r);
        else if (k < 0)
                request_drop(r);
        return MIN(k, 0);
}

static int conn_greet(struct conn *c) {
        uint8_t greeting[GREETING_BYTES], reply[GREETING_BYTES];
        size_t n_following;
        int r;

        r = frame_reader_take(&c->in, greeting, sizeof(greeting));
        if (r <= 0)
                return r;

        /* A node sends its hello with the greeting. A client that was greeted would take this node for
         * available, and come back at once. */
        (void) frame_reader_peek(&c->in, &n_following);
        if (n_following == 0 && !admission_take_client(c))
                return 0;

        r = greeting_answer(greeting, reply);
        if (r == -EPROTO)
                return r;

        c->is_greeted = true;
        relay_on_greeting(c);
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

        r = admission_take_client(c) ? conn_request(c, &f) : 0;
        frame_done(&f);
        return r < 0 ? r : 1;
}

const struct conn_protocol native_protocol = {
        .name = "native",
        .next = conn_next,
        .end = CONN_END_PROTOCOL,
        .on_free = relay_on_conn_free,
        .has_peers = true,
        .is_relayed = true,
};
