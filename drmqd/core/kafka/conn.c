/* SPDX-License-Identifier: Apache-2.0 */
/* A Kafka connection: decodes requests into calls, runs their steps, and sends the responses in
 * order. The invariants are those of call.h. */
#include "drmqd/core/kafka/conn.h"

#include <syslog.h>

#include "base/alloc.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/kafka/access.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/sasl.h"
#include "drmqd/core/kafka/groups/share-session.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/level.h"
#include "kafka/oversize.h"

/* What a handler may allocate, mostly for its response. */
#define CALL_ARENA_BYTES_MAX ((size_t) 128 << 20)
/* How far calls and responses that are already in memory may take a budget past its limit. */
#define OVERDRAFT_BYTES_MAX ((size_t) 64 << 20)
/* A call yields to the event loop at these limits on its steps and their allocations. */
#define STEPS_PER_TURN 64u
#define BYTES_PER_TURN ((size_t) 4 << 20)

struct kafka_conn {
        struct list calls; /* in the order of arrival */
        struct share_conn *share;
        struct kafka_sasl sasl;
        struct kafka_cut cut; /* what remains to be discarded of the request that is arriving */
        bool is_franz_go;
};

void kafka_conn_set_software(struct conn *c, const char *name) {
        ((struct kafka_conn *) c->front)->is_franz_go = streq(name, "kgo");
}

bool kafka_conn_is_franz_go(const struct conn *c) {
        return ((const struct kafka_conn *) c->front)->is_franz_go;
}

struct kafka_sasl *kafka_conn_sasl(struct conn *c) {
        return &((struct kafka_conn *) c->front)->sasl;
}

struct share_conn **kafka_conn_share(struct conn *c) {
        return &((struct kafka_conn *) c->front)->share;
}

static void conn_on_free(struct conn *c) {
        share_conn_free(*kafka_conn_share(c));
}

static struct list *conn_calls(const struct conn *c) {
        return &((struct kafka_conn *) c->front)->calls;
}

static void call_free(struct kafka_call *call) {
        if (call->on_free)
                call->on_free(call);
        io_timer_cancel(call->broker->io, &call->timer);
        kafka_free_replies(call);
        kafka_message_done(&call->response);
        arena_done(&call->arena);
        list_remove(&call->link);
        request_drop(call->request);
        mem_free(call);
}

static void call_on_gone(struct request *r) {
        call_free(r->userdata);
}

/* I3. The fetch budget covers the record batches of a response. */
static size_t call_bytes(const struct kafka_call *call) {
        return sizeof(*call) + call->request->frame.body.size + call->arena.n_bytes +
               call->reply_bytes + call->response.n_bytes - call->response.records_bytes;
}

/* I3. A request's cost is known only after it has been accepted, so it is charged regardless of
 * the limit. Returns whether @n_bytes are too many for a budget of which others use @used_bytes. */
static bool is_overdrawn(const struct budget *b, size_t used_bytes, size_t n_bytes) {
        return n_bytes > SMALL_ANSWER_BYTES && used_bytes > b->limit_bytes + OVERDRAFT_BYTES_MAX;
}

/* Returns 0 or -ENOBUFS. */
static int call_recharge(struct kafka_call *call) {
        struct request *r = call->request;
        const size_t n_bytes = call_bytes(call);

        request_recharge(r, n_bytes);
        return is_overdrawn(
                       r->budget, r->budget->used_bytes - n_bytes, n_bytes - r->frame.body.size)
                       ? -ENOBUFS
                       : 0;
}

static void call_close(struct kafka_call *call, int error) {
        conn_close(call->conn,
                   error == -ENOMEM || error == -ENOBUFS  ? CONN_END_MEMORY
                   : error == -EACCES || error == -EUSERS ? CONN_END_ACCESS
                   : error == -ECANCELED                  ? CONN_END_STOP
                                                          : CONN_END_PROTOCOL);
        conn_touch(call->conn);
}

bool kafka_charge_reply(struct kafka_call *call, size_t n_bytes) {
        call->reply_bytes += n_bytes;
        if (call_recharge(call) >= 0)
                return true;
        call_close(call, -ENOBUFS);
        return false;
}

static void call_on_timer(struct io_timer *t, void *userdata) {
        struct kafka_call *call = userdata;

        (void) t;
        kafka_abandon_requests(call);
        kafka_wake(call);
        broker_settle(call->broker);
}

int kafka_then(struct kafka_call *call, kafka_step_t step, usec_t timeout_usec) {
        struct io *io = call->broker->io;

        call->next = step;
        if (timeout_usec == USEC_INFINITY || (call->n_pending == 0 && !call->is_sleeping))
                return 0;
        return io_timer_set(io, &call->timer, usec_add(io_now(io), timeout_usec));
}

int kafka_sleep(struct kafka_call *call, kafka_step_t step, usec_t usec) {
        call->is_sleeping = true;
        return kafka_then(call, step, usec);
}

void kafka_wake(struct kafka_call *call) {
        call->is_sleeping = false;
        conn_touch(call->conn);
}

bool kafka_charge_as_poll(struct kafka_call *call) {
        struct request *r = call->request;
        struct budget *polls = &call->broker->polls;

        if (r->budget == polls)
                return true;
        if (reserve_charge_poll(call->broker, call->conn, call_bytes(call)) < 0)
                return false;
        budget_release(r->budget, r->charged_bytes);
        r->budget = polls;
        r->charged_bytes = call_bytes(call);
        return true;
}

int kafka_respond(struct kafka_call *call, const void *response) {
        int r = 0;

        assert(!call->is_finished);

        call->is_finished = true;
        call->next = NULL;
        for (unsigned i = 0; i < QUOTA_RATES; i++)
                if (call->quotas & QUOTA_BIT(i))
                        call->header.throttle_ms = MAX(call->header.throttle_ms,
                                                       (int32_t) quota_delay_ms(call->conn, i));
        if (response)
                r = kafka_encode_response(
                        &call->api->wire, &call->header, response, &call->response);
        if (r < 0)
                call_close(call, r);
        conn_touch(call->conn);
        return 0;
}

int kafka_respond_bare(struct kafka_call *call, struct kafka_bytes message) {
        _cleanup_(buf_unrefp) struct buf *b = buf_new(4 + message.size);
        struct kafka_message *m = &call->response;

        m->slices = new (struct slice, 1);
        if (!b || !m->slices)
                return -ENOMEM;
        be32_store(b->data, (uint32_t) message.size);
        if (message.size > 0)
                memcpy(b->data + 4, message.data, message.size);
        m->n_bytes = 4 + message.size;
        m->slices[m->n_slices++] = slice_of(b, b->data, m->n_bytes);
        return kafka_respond(call, /* response= */ NULL);
}

/* A handler that loops over the items of its request must let the event loop run now and then. */
static int call_yield(struct kafka_call *call, kafka_step_t step) {
        (void) kafka_charge_as_poll(call);
        return kafka_sleep(call, step, 0);
}

static bool call_is_ready(const struct kafka_call *call, bool is_first) {
        return call->next && call->n_pending == 0 && !call->is_sleeping &&
               (is_first || !call->may_overlap);
}

static void call_run(struct kafka_call *call, bool is_first) {
        const size_t last_bytes = call->arena.n_bytes + BYTES_PER_TURN;

        for (unsigned n = 0; call_is_ready(call, is_first); n++) {
                const kafka_step_t step = TAKE_PTR(call->next);
                int r;

                io_timer_cancel(call->broker->io, &call->timer);
                r = n < STEPS_PER_TURN && call->arena.n_bytes < last_bytes ? step(call)
                                                                           : call_yield(call, step);
                r = call_recharge(call) ?: r;
                if (r < 0) {
                        call->next = NULL;
                        call_close(call, r);
                }
        }
}

static void call_send(struct kafka_call *call) {
        const struct kafka_message *m = &call->response;
        const struct budget *answers = &call->broker->answers;
        const size_t n_bytes = m->n_bytes - m->records_bytes;
        int r;

        call->broker->metrics.kafka[call->api->wire.key].n_errors += m->has_error;
        if (m->n_bytes == 0)
                return;
        r = is_overdrawn(answers, answers->used_bytes, n_bytes)
                    ? -ENOBUFS
                    : request_charge_answer(call->request, n_bytes);
        if (r >= 0)
                r = frame_queue_slices(&call->conn->out, m->slices, m->n_slices);
        if (r < 0)
                call_close(call, r);
}

/* Whether the client has read enough of the earlier responses. */
static bool conn_has_room(const struct conn *c) {
        return c->out.n_bytes == 0 || (c->out.n_bytes < c->broker->connection_out_bytes &&
                                       !budget_is_full(&c->broker->answers));
}

/* Calls that are queued behind a long wait count as polls too. Otherwise one client could hold the
 * budget for requests for minutes, and lock out all others. */
static void conn_charge_as_polls(struct conn *c) {
        LIST_FOREACH(conn_calls(c), call, struct kafka_call, link)
                if (!kafka_charge_as_poll(call))
                        call_close(call, -ENOBUFS);
}

/* I1. Runs the connection's calls. @taken is a call that turn_admits() has already counted, or
 * nullptr. */
static void conn_run(struct conn *c, const struct kafka_call *taken) {
        bool is_first = true;

        if (!c->front)
                return;

        LIST_FOREACH(conn_calls(c), call, struct kafka_call, link) {
                if (c->is_closing)
                        return;
                if (!call->is_started && !call->api->overlaps && !(is_first && conn_has_room(c)))
                        return;
                if (!call->is_started && call != taken && !turn_admits(c))
                        return;
                call->is_started = true;
                call_run(call, is_first);
                if (call->is_finished && is_first) {
                        call_send(call);
                        call_free(call);
                } else if (call->is_finished || call->may_overlap)
                        is_first = false;
                else {
                        if (call->request->budget == &c->broker->polls && !call->api->overlaps)
                                conn_charge_as_polls(c);
                        return;
                }
        }
}

static void conn_run_queued(struct conn *c) {
        conn_run(c, /* taken= */ nullptr);
}

/* A producer with acks=0 may close its connection while its last requests are still queued. */
static bool conn_has_queued_produce(const struct conn *c) {
        LIST_FOREACH(conn_calls(c), call, struct kafka_call, link)
                if (call->api->overlaps && !call->is_finished)
                        return true;
        return false;
}

static void conn_after_write(struct conn *c) {
        const struct kafka_call *first = list_first(conn_calls(c), struct kafka_call, link);

        if (c->has_ended && !conn_has_queued_produce(c))
                conn_close(c, CONN_END_PEER);
        else if (first && !first->is_started && conn_has_room(c) && !c->turn.is_yielding)
                conn_touch(c);
}

static int call_decode(struct kafka_call *call) {
        const struct slice *body = &call->request->frame.body;
        const struct kafka_bytes message = { body->data, body->size };
        const struct kafka_wire *wire = &call->api->wire;
        int r;

        call->next = kafka_admit;
        call->arena.limit_bytes = kafka_decode_limit(message.size);
        if (kafka_conn_sasl(call->conn)->is_bare)
                r = kafka_sasl_decode_bare(call, message);
        else if (call->header.version >= wire->min_version &&
                 call->header.version <= wire->max_version)
                r = kafka_decode_request(wire, message, &call->arena, &call->header, &call->body);
        else
                r = wire->key == KAFKA_KEY_API_VERSIONS ? 0 : -EPROTONOSUPPORT;
        call->arena.limit_bytes = CALL_ARENA_BYTES_MAX;
        if (r >= 0 && call->header.client_id)
                conn_set_client_name(call->conn, call->header.client_id);
        return call_recharge(call) ?: r;
}

/* Takes the frame, whose body is the Kafka message. */
static int call_new(struct conn *c, struct frame *f, const struct kafka_header *header) {
        const struct kafka_api *api = kafka_find_api(header->key);
        struct kafka_call *call;

        if (!api)
                return -EPROTONOSUPPORT;
        c->broker->metrics.kafka[header->key].n_requests++;

        call = new0(struct kafka_call, 1);
        if (!call)
                return -ENOMEM;
        /* This request is never dispatched. Its type matters only to request_charge_answer(). */
        if (request_new(c,
                        api->is_read_only ? FRAME_METADATA : FRAME_ERROR,
                        f,
                        /* send= */ NULL,
                        &call->request) < 0) {
                mem_free(call);
                return -ENOMEM;
        }
        call->broker = c->broker;
        call->conn = c;
        call->api = api;
        call->header = *header;
        call->has_cuts = c->cuts_input;
        c->cuts_input = false;
        call->timer = (struct io_timer){ .on_timer = call_on_timer, .userdata = call };
        call->request->userdata = call;
        call->request->on_gone = call_on_gone;
        list_init(&call->replies);
        list_append(conn_calls(c), &call->link);
        frame_compact(&call->request->frame);
        return call_decode(call);
}

/* Shortens a request that is too long. Return: 1 it fits; 0 more bytes are needed; -EMSGSIZE. */
static int conn_cut(struct conn *c) {
        struct kafka_cut *cut = &((struct kafka_conn *) c->front)->cut;

        for (;;) {
                uint8_t *request;
                size_t n;
                int r;

                if (cut->n_bytes > 0) {
                        n = frame_reader_cut(&c->in, cut->position, cut->n_bytes);
                        cut->n_bytes -= n;
                        if (c->begun_usec > 0) /* these bytes have taken their time too */
                                c->begun_usec += n * USEC_PER_SEC / FRAME_BYTES_PER_SEC;
                        if (cut->n_bytes > 0)
                                return 0;
                }
                if (frame_reader_wanted_bytes(&c->in) <= c->in.max_bytes)
                        return 1;
                if (c->is_restricted)
                        return -EMSGSIZE;
                c->cuts_input = true;
                request = (uint8_t *) frame_reader_peek(&c->in, &n);
                r = kafka_cut_batch(request, n, c->in.max_bytes, cut);
                if (r <= 0)
                        return r;
        }
}

static int conn_next(struct conn *c) {
        _cleanup_(frame_done) struct frame f = {};
        struct kafka_header header = {};
        int r;

        if (!c->front) {
                c->front = new0(struct kafka_conn, 1);
                if (!c->front)
                        return -ENOMEM;
                list_init(conn_calls(c));
                frame_reader_set_framing(&c->in, kafka_message_length);
        }
        r = conn_cut(c);
        if (r > 0)
                r = frame_reader_next_message(&c->in, &f.body);
        if (r <= 0)
                return r;
        if (c->broker->stage == BROKER_STARTING || broker_awaits_floor(c->broker)) {
                conn_close(c, CONN_END_STOP); /* the client tries another node, or tries again */
                return 0;
        }

        if (kafka_conn_sasl(c)->is_bare)
                header.key = KAFKA_KEY_SASL_AUTHENTICATE;
        else
                r = kafka_peek_header((struct kafka_bytes){ f.body.data, f.body.size }, &header);
        if (r >= 0)
                r = call_new(c, &f, &header);
        if (r < 0) {
                trace(c->broker->tracer,
                      LOG_DEBUG,
                      /* message_id= */ NULL,
                      /* fields= */ NULL,
                      "Closing a Kafka connection: cannot accept version %d of API %d: %s",
                      header.version,
                      header.key,
                      strerrordesc_np(-r));
                return r;
        }
        c->is_greeted = true;
        conn_run(c, list_last(conn_calls(c), struct kafka_call, link));
        return 1;
}

void kafka_init_metrics(struct metrics *m) {
        for (int16_t key = 0; key < METRICS_KAFKA_KEYS; key++) {
                const struct kafka_api *api = kafka_find_api(key);

                m->kafka[key].api = api ? api->wire.name : NULL;
        }
}

/* A request begins with its length, and the first one is below 32 MiB. No other protocol begins with 0 or 1. */
static bool conn_matches(const uint8_t p[static CONN_MAGIC_BYTES]) {
        return p[0] <= 1;
}

const struct conn_protocol kafka_protocol = {
        .name = "kafka",
        .matches = conn_matches,
        .next = conn_next,
        .resume = conn_run_queued,
        .settle = conn_after_write,
        .keeps_open_at_eof = conn_has_queued_produce,
        .awaits_renewal = kafka_sasl_awaits_renewal,
        .on_free = conn_on_free,
        .end = CONN_END_PROTOCOL,
};
