/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which requests are relayed, and sends their parts. The invariants are those of relay.h. */
#include "drmqd/core/front/relay-internal.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/front/request-table.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"

/* A request waits this long for the new shard's first leader, and looks for it at this interval. */
#define HOLD_USEC (2 * USEC_PER_SEC)
#define HOLD_POLL_USEC (5 * USEC_PER_MSEC)
/* A leader that is replaced after this much silence has failed, and has not handed its shard over. */
#define SILENT_USEC (500 * USEC_PER_MSEC)
#define NOTICE_INTERVAL_USEC USEC_PER_SEC
#define NOTICE_POLL_USEC (100 * USEC_PER_MSEC)
/* Of a fetch's part. Its response shares a link with log entries. */
#define FETCH_BYTES (UINT32_C(1) << 20)

/* conn.front of a native connection. */
struct relay_client {
        struct shard_set nodes; /* that may have a guest for it */
        uint64_t n_parts;
        usec_t notice_usec; /* the earliest time for the next notice */
        struct io_timer notice_timer;
};

/* ---- Life ---- */

static void part_clear(struct relay_part *p) {
        message_free(TAKE_PTR(p->failure));
        message_free(TAKE_PTR(p->response));
        slice_done(&p->table);
        for (size_t i = 0; i < p->n_body; i++)
                slice_done(p->body + i);
        p->body = mem_free(p->body);
        p->n_body = 0;
}

static struct request *relay_free(struct relay *x) {
        struct request *r = x->request;

        io_timer_cancel(r->broker->io, &x->timer);
        for (struct relay_part *p = x->parts; p < x->parts + x->n_parts; p++) {
                node_call_cancel(&p->call);
                part_clear(p);
        }
        message_free(x->message);
        mem_free(x->parts);
        mem_free(x->part_of);
        mem_free(x->ids);
        mem_free(x->items);
        mem_free(x);
        r->on_gone = NULL;
        r->on_free = NULL;
        return r;
}

static void on_request_free(struct request *r) {
        (void) relay_free(r->userdata);
}

/* A producer without acknowledgements gets no response. */
static bool is_silent(const struct relay *x) {
        return x->request->type == FRAME_PRODUCE &&
               ((const Drmq__Proto__ProduceRequest *) x->message)->acks ==
                       DRMQ__PROTO__ACKS__ACKS_NONE;
}

/* Notifies the client of a split, at most once in NOTICE_INTERVAL_USEC. */
static void notify(struct conn *c) {
        struct relay_client *client = c->front;

        if (io_now(c->broker->io) < client->notice_usec)
                return;
        client->notice_usec = usec_add(io_now(c->broker->io), NOTICE_INTERVAL_USEC);
        (void) frame_queue_push(
                &c->out, FRAME_RELAY, FRAME_ANSWER, CORRELATION_NOTICE, NULL, 0, NULL, 0, NULL, 0);
}

/* A notice is of use only once the metadata has the new places. */
static void on_notice_timer(struct io_timer *t, void *userdata) {
        struct conn *c = userdata;
        struct broker *b = c->broker;

        if (!cluster_shard(&broker_metadata_state(b)->cluster, c->known_shard) ||
            io_now(b->io) < ((struct relay_client *) c->front)->notice_usec) {
                (void) io_timer_set(b->io, t, usec_add(io_now(b->io), NOTICE_POLL_USEC));
                return;
        }
        notify(c);
        conn_touch(c);
        broker_settle(b);
}

void relay_on_greeting(struct conn *c) {
        const struct map_node *last = map_last(&broker_metadata_state(c->broker)->cluster.shards);

        c->known_shard = last ? CONTAINER_OF(last, struct cluster_shard, by_number)->number : 0;
}

void relay_answer(struct relay *x,
                  const void *response,
                  struct slice table,
                  const struct slice *body,
                  size_t n_body) {
        if (is_silent(x)) {
                request_drop(x->request);
                return;
        }
        notify(x->request->conn);
        request_answer(x->request, response, table.data, table.size, body, n_body);
}

void relay_fail(struct relay *x, const struct relay_part *p) {
        Drmq__Proto__Error error;

        if (is_silent(x)) {
                request_drop(x->request);
                return;
        }
        error_init(&error, x->request->broker, p->error, drmq_error_text(p->error));
        notify(x->request->conn);
        request_fail_with(x->request, p->failure ? p->failure->error : &error);
}

void relay_fail_no_memory(struct relay *x) {
        relay_fail(x,
                   &(struct relay_part){
                           .error = DRMQ_ERROR_TIMED_OUT }); /* parts may have taken effect */
}

/* ---- Other nodes ---- */

static bool leads(const struct broker *b, uint64_t shard) {
        const struct shard *s = broker_find_shard(b, shard);

        return s && broker_refusal(b, s) == DRMQ_ERROR_NONE;
}

static void tell(struct conn *c, uint64_t node_id, Drmq__Proto__RelayOp op, uint64_t number) {
        Drmq__Proto__RelayRequest q = DRMQ__PROTO__RELAY_REQUEST__INIT;

        q.op = op;
        q.connection = c->serial;
        q.number = number;
        node_notify(
                c->broker,
                &(struct node_request){ .node_id = node_id, .type = FRAME_RELAY, .message = &q });
}

void relay_on_conn_free(struct conn *c) {
        struct relay_client *client = c->front;

        /* The client of a stopping node has not failed. Its guests end with the links, which costs no attempt. */
        for (size_t i = 0; i < client->nodes.n && c->broker->stage == BROKER_SERVING; i++)
                tell(c, client->nodes.numbers[i], DRMQ__PROTO__RELAY_OP__RELAY_CLOSE, 0); /* I3 */
        shard_set_done(&client->nodes);
        io_timer_cancel(c->broker->io, &client->notice_timer);
}

/* ---- Parts ---- */

static void relay_wake(struct relay *x, usec_t usec) {
        struct conn *c = x->request->conn;

        if (c &&
            io_timer_set(c->broker->io, &x->timer, usec_add(io_now(c->broker->io), usec)) < 0) {
                conn_close(c, CONN_END_MEMORY);
                conn_touch(c);
        }
}

static void part_end(struct relay_part *p) {
        p->relay->n_pending--;
        relay_wake(p->relay, 0);
}

static struct slice slice_copy(const void *data, size_t size) {
        _cleanup_(buf_unrefp) struct buf *b = size > 0 ? buf_new(size) : NULL;

        return b ? slice_of(b, memcpy(b->data, data, size), size) : (struct slice){};
}

static void part_store(struct relay_part *p, struct node_response *response) {
        p->table = slice_copy(response->table.data, response->table.size);
        p->body = new (struct slice, response->n_body + 1);
        if (p->table.size != response->table.size || !p->body)
                return;
        for (; p->n_body < response->n_body; p->n_body++)
                p->body[p->n_body] = slice_ref(response->body[p->n_body]);
        p->response = TAKE_PTR(response->message);
        p->error = DRMQ_ERROR_NONE;
}

/* The client would take an error about leaders to be about the shard that it has in mind, so it gets TIMED_OUT, which
 * it repeats at the same node. */
static void on_part_response(struct node_call *call, struct node_response *response) {
        struct relay_part *p = CONTAINER_OF(call, struct relay_part, call);

        if (response->error == DRMQ_ERROR_NONE)
                part_store(p, response);
        else if (response->details && !response->needs_other_node) {
                p->error = response->error;
                p->failure = TAKE_PTR(response->message);
        }
        part_end(p);
}

/* These two return an error only if they have not started the call. */
static int send_local(struct relay_part *p, const struct byte_writer w[static 3]) {
        const struct request *whole = p->relay->request;
        const struct node_request q = {
                .node_id = whole->broker->shard_config.node_id,
                .type = whole->type,
        };
        struct request *r;

        if (whole->broker->stage != BROKER_SERVING ||
            (p->shard != 0 && !leads(whole->broker, p->shard)))
                return -ESTALE;
        r = node_call_start_as(whole->conn, &p->call, &q);
        if (!r)
                return 0;
        r->frame.header = slice_copy(w[0].data, w[0].size);
        r->frame.table = slice_copy(w[1].data, w[1].size);
        r->frame.body = slice_copy(w[2].data, w[2].size);
        if (r->frame.header.size + r->frame.table.size + r->frame.body.size !=
            w[0].size + w[1].size + w[2].size) {
                request_drop(r);
                return 0;
        }
        r->budget = whole->budget;
        request_recharge(r, w[0].size + w[1].size + w[2].size);
        r->is_part = true;
        request_type_find(r->type)->client(r);
        return 0;
}

static int send_remote(struct relay_part *p, uint64_t node_id, struct byte_writer w[static 3]) {
        Drmq__Proto__RelayRequest q = DRMQ__PROTO__RELAY_REQUEST__INIT;
        Drmq__Proto__RelayClient client = DRMQ__PROTO__RELAY_CLIENT__INIT;
        struct conn *c = p->relay->request->conn;

        client.kind = c->principal.kind;
        client.name = c->principal.name;
        client.has_logged_in = c->principal.has_logged_in;
        client.user_id = c->principal.user_id;
        client.n_revocations = c->principal.n_revocations;
        client.token_id = c->principal.token_id;
        client.password_stamp = c->principal.password_stamp;
        client.expires_ms = c->principal.expires_ms;
        client.groups = c->groups ?: "";
        client.address = (char *) (c->stream->is_local ? "" : conn_address(c));
        client.subject = (char *) (c->stream->certificate_subject ?: "");
        client.kafka_subject = (char *) (c->stream->kafka_subject ?: "");
        q.client = &client;
        q.connection = c->serial;
        q.number = p->number = ++((struct relay_client *) c->front)->n_parts;
        q.shard = p->shard;
        q.type = p->relay->request->type;
        q.header = (ProtobufCBinaryData){ .data = w[0].data, .len = w[0].size };
        q.table_bytes = (uint32_t) w[1].size;
        if (w[2].size > 0)
                byte_writer_bytes(w + 1, w[2].data, w[2].size);
        if (w[1].failed || shard_set_add(&((struct relay_client *) c->front)->nodes, node_id) < 0)
                return -ENOMEM;

        node_call_start(c->broker,
                        &p->call,
                        &(struct node_request){
                                .node_id = node_id,
                                .shard = p->shard,
                                .type = FRAME_RELAY,
                                .message = &q,
                                .table = w[1].data,
                                .table_bytes = w[1].size,
                                .timeout_usec = NODE_CALL_TIMEOUT_USEC +
                                                (p->relay->type->flags & RELAY_POLLS
                                                         ? c->broker->poll_usec_max
                                                         : 0),
                        });
        return 0;
}

void relay_send(struct relay_part *p, const void *message) {
        struct broker *b = p->relay->request->broker;
        const uint64_t self = b->shard_config.node_id;
        const uint64_t node_id = p->shard == 0 ? self : node_call_find_leader(b, p->shard);
        struct byte_writer w[3] = {};

        part_clear(p);
        p->error = DRMQ_ERROR_TIMED_OUT; /* until a response arrives */
        p->call.on_done = on_part_response;
        p->relay->n_pending++;
        relay_pack_part(p, message, w);
        if (w[0].failed || w[1].failed || w[2].failed ||
            (node_id == self ? send_local(p, w) : send_remote(p, node_id, w)) < 0)
                part_end(p);
        for (size_t i = 0; i < 3; i++)
                byte_writer_done(w + i);
}

void relay_await(struct relay *x, void (*on_done)(struct relay *x)) {
        x->on_done = on_done;
        if (x->n_pending == 0)
                relay_wake(x, 0);
}

/* One part of a fetch has responded. The others are not abandoned, because they may have leased messages (I4). */
static void relay_hurry(struct relay *x) {
        x->is_hurried = true;
        for (struct relay_part *p = x->parts; p < x->parts + x->n_parts; p++)
                if (p->call.request)
                        fetch_hurry(p->call.request);
                else if (node_call_is_pending(&p->call))
                        tell(x->request->conn,
                             p->call.node_id,
                             DRMQ__PROTO__RELAY_OP__RELAY_HURRY,
                             p->number);
}

static bool has_failed_as_leader(const struct broker *b, uint64_t node_id, uint64_t shard) {
        const char *address;
        const uint64_t leader = broker_leader(b, shard, &address);
        struct peer_status status;

        for (size_t i = 0; leader != 0 && leader != node_id && i < peers_n(b->peers); i++) {
                peers_status(b->peers, i, &status);
                if (status.node_id == node_id)
                        return usec_sub(io_now(b->io), status.heard_usec) > SILENT_USEC;
        }
        return false;
}

/* Other parts may have leased messages, which would otherwise wait until the link to a failed leader times out. */
static void watch_remote_parts(struct relay *x) {
        for (struct relay_part *p = x->parts; p < x->parts + x->n_parts; p++) {
                if (!peer_call_is_pending(&p->call.peer))
                        continue;
                if (has_failed_as_leader(x->request->broker, p->call.node_id, p->shard)) {
                        node_call_cancel(&p->call);
                        part_end(p);
                        return;
                }
                relay_wake(x, HOLD_POLL_USEC);
        }
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct relay *x = userdata;
        struct broker *b = x->request->broker;

        if (x->n_pending == 0)
                x->on_done(x);
        else {
                watch_remote_parts(x);
                if (x->type->flags & RELAY_POLLS && !x->is_hurried)
                        relay_hurry(x);
        }
        broker_settle(b);
}

/* ---- Planning ---- */

/* Whether the partition is fenced, or its new shard has yet to elect its first leader. */
static bool is_in_transit(const struct broker *b, uint64_t partition_id, uint64_t shard) {
        const struct shard *s = broker_find_shard(b, shard);
        const char *address;
        const uint64_t leader = broker_leader(b, shard, &address);

        if (s && s->fenced && shard_lacks(s, partition_id))
                return true;
        return !cluster_shard(&broker_metadata_state(b)->cluster, shard) && !leads(b, shard) &&
               (leader == 0 || leader == b->shard_config.node_id);
}

static bool is_atomic(const struct relay *x) {
        return x->request->type == FRAME_PRODUCE &&
               ((const Drmq__Proto__ProduceRequest *) x->message)->atomic;
}

/* Returns the partition that a request concerns apart from those of its rows, or 0. */
static uint64_t other_partition(const struct relay *x) {
        const Drmq__Proto__ProduceRequest *q = x->message;

        if (x->request->type == FRAME_PRODUCE_ONCE)
                return q->once ? q->once->topic_id : 0;
        return is_atomic(x) && q->settle.len >= sizeof(struct settle_row)
                       ? le64_get(((const struct settle_row *) q->settle.data)->partition_id)
                       : 0;
}

/* Returns the index of the part for @shard, or -ENOMEM. */
static int part_get(struct relay *x, uint64_t shard) {
        for (size_t i = 0; i < x->n_parts; i++)
                if (x->parts[i].shard == shard)
                        return (int) i;
        if (!grow(x->parts, x->n_allocated, x->n_parts + 1))
                return -ENOMEM;
        x->parts[x->n_parts] = (struct relay_part){ .relay = x, .shard = shard };
        return (int) x->n_parts++;
}

struct plan {
        bool was_here;      /* a partition has left a shard that this node leads */
        bool is_in_transit; /* such a partition */
        bool is_elsewhere;  /* another node serves such a partition */
        uint64_t new_shard; /* of the one that has moved last */
};

/* Whether the client has located its request by the first row, and a split has put this row on another shard. */
static bool is_apart_from_first(const struct relay *x, uint64_t shard) {
        const struct broker *b = x->request->broker;
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        uint64_t first;

        if (x->n_rows < 2 || x->request->type == FRAME_PRODUCE_ONCE ||
            (x->type->flags & RELAY_SPANS && x->request->type != FRAME_POSITION_COMMIT))
                return false;
        first = broker_shard_number(b, x->ids[0]);
        return first != shard && leads(b, first) &&
               split_origin(c, first) == split_origin(c, shard);
}

/* Returns the index of a partition's part. One that is not known goes with the first part, whose handler reports it. */
static int plan_partition(struct relay *x, uint64_t id, struct plan *plan) {
        const struct broker *b = x->request->broker;
        const uint64_t shard = broker_shard_number(b, id);
        const uint64_t old_shard = shard != 0 ? broker_old_shard(b, id) : 0;
        const bool has_left = old_shard != 0 || (shard != 0 && is_apart_from_first(x, shard));
        /* A member would not be told of the leader (error_set_leader()), so its whole fetch is relayed. */
        const bool goes_along = has_left || x->request->type == FRAME_GROUP_FETCH;
        const bool is_served = leads(b, shard) ||
                               (x->request->type == FRAME_FETCH && broker_find_shard(b, shard) &&
                                !((const Drmq__Proto__FetchRequest *) x->message)->from_leader);

        plan->was_here |= has_left;
        plan->is_in_transit |= has_left && is_in_transit(b, id, shard);
        plan->is_elsewhere |= has_left && !is_served;
        if (old_shard != 0 && shard > MAX(old_shard, plan->new_shard))
                plan->new_shard = shard;
        if (shard == 0)
                return 0;
        return part_get(x,
                        x->type->flags & RELAY_SPANS && !is_atomic(x) && (is_served || !goes_along)
                                ? 0
                                : shard);
}

static int relay_plan(struct relay *x, struct plan *ret) {
        int k = 0;

        *ret = (struct plan){};
        x->n_parts = 0;
        if (other_partition(x) != 0)
                k = plan_partition(x, other_partition(x), ret);
        for (size_t i = 0; k >= 0 && i < x->n_rows; i++) {
                k = i > 0 && x->ids[i] == x->ids[i - 1] ? k : plan_partition(x, x->ids[i], ret);
                x->part_of[i] = (unsigned) k;
        }
        return MIN(k, 0);
}

/* Whether the first two parts were one shard before a split. */
static bool is_separated(const struct relay *x, const struct plan *plan) {
        const struct cluster *c = &broker_metadata_state(x->request->broker)->cluster;

        for (size_t i = 1; i < x->n_parts; i++)
                if (plan->was_here ||
                    split_origin(c, x->parts[0].shard) == split_origin(c, x->parts[i].shard))
                        return true;
        return false;
}

/* A client that takes a key's home for the shard of its messages has not asked the home. */
static bool needs_home(const struct relay *x, const struct plan *plan) {
        const Drmq__Proto__ProduceKey *key =
                ((const Drmq__Proto__ProduceRequest *) x->message)->once;

        if (!key || x->n_rows == 0 || !is_separated(x, plan) || BUG(SPLIT_STALE_KEY) ||
            !(plan->was_here || leads(x->request->broker, x->parts[x->part_of[0]].shard)))
                return false;
        for (size_t i = 1; i < x->n_rows; i++)
                if (x->part_of[i] != x->part_of[0])
                        return true;
        return !key->is_placed;
}

/* A relayed fetch has no session. Returns false if the request continues one: the client then gets an error for the
 * partitions that have moved, and lists them all again. */
static bool prepare_fetch(struct relay *x) {
        Drmq__Proto__FetchRequest *q = x->message;
        Drmq__Proto__GroupFetchRequest *g = x->message;
        const bool is_group = x->request->type == FRAME_GROUP_FETCH;
        uint32_t *session = is_group ? &g->session : &q->session,
                 *max_bytes = is_group ? &g->max_bytes : &q->max_bytes;
        protobuf_c_boolean *opens = is_group ? &g->opens_session : &q->opens_session;

        if (*session != 0 && !*opens)
                return false;
        *session = 0;
        *opens = false;
        *max_bytes = MIN(*max_bytes ?: FETCH_BYTES, FETCH_BYTES) / (uint32_t) x->n_parts + 1;
        return true;
}

static bool is_relayed(struct relay *x, const struct plan *plan) {
        if (x->request->type == FRAME_PRODUCE_ONCE && needs_home(x, plan))
                return true;
        if (x->request->type == FRAME_PRODUCE_ONCE)
                return plan->was_here &&
                       !leads(x->request->broker,
                              x->parts[x->n_rows > 0 ? x->part_of[0] : 0].shard) &&
                       broker_old_shard(x->request->broker,
                                        x->n_rows > 0 ? x->ids[0] : other_partition(x)) != 0;
        if (!plan->is_elsewhere && !(plan->was_here && x->n_parts > 1))
                return false;
        return !(x->type->flags & RELAY_POLLS) || prepare_fetch(x);
}

static void relay_serve_here(struct relay *x) {
        struct request *r = relay_free(x);

        if (r->broker->stage == BROKER_SERVING)
                request_type_find(r->type)->client(r);
        else
                request_fail(r, DRMQ_ERROR_STOPPING, "The node is stopping");
}

/* While one node leads both shards, its requests do not show whether a client knows of the split. So a client that
 * was connected before is taken not to know, and is notified once. */
static void notify_of_split(const struct relay *x, const struct plan *plan) {
        struct conn *c = x->request->conn;
        struct relay_client *client = c->front;

        if (plan->new_shard <= c->known_shard || is_silent(x))
                return;
        c->known_shard = plan->new_shard;
        client->notice_timer.on_timer = on_notice_timer;
        client->notice_timer.userdata = c;
        /* If an allocation fails, the client is notified when a request is relayed. */
        (void) io_timer_set(c->broker->io, &client->notice_timer, io_now(c->broker->io));
}

static void relay_begin(struct relay *x) {
        struct request *r = x->request;
        const usec_t now = io_now(r->broker->io);
        struct plan plan;

        request_release_conn(r);
        if (relay_plan(x, &plan) < 0) {
                relay_fail_no_memory(x);
                return;
        }
        notify_of_split(x, &plan);
        if (plan.is_in_transit && now < usec_add(x->held_usec = x->held_usec ?: now, HOLD_USEC)) {
                request_hold_conn(r); /* I2 */
                x->on_done = relay_begin;
                relay_wake(x, HOLD_POLL_USEC);
        } else if (is_atomic(x) && is_separated(x, &plan)) {
                notify(r->conn);
                request_fail(
                        r,
                        DRMQ_ERROR_ACROSS_SHARDS,
                        "An atomic request may not span shards, and a split has separated these partitions; "
                        "use a transaction");
        } else if (!is_relayed(x, &plan))
                relay_serve_here(x);
        else if (r->type == FRAME_PRODUCE_ONCE && needs_home(x, &plan))
                relay_once(x);
        else if (r->type == FRAME_PRODUCE_ONCE) {
                x->parts[0].shard = x->parts[x->n_rows > 0 ? x->part_of[0] : 0].shard;
                x->n_parts = 1;
                relay_send(x->parts, x->message);
                relay_await(x, relay_merge);
        } else {
                for (size_t i = 0; i < x->n_parts; i++)
                        relay_send(x->parts + i, x->message);
                relay_await(x, relay_merge);
        }
}

/* A cheap test, so that a cluster without splits does not pay for them. */
static bool has_split_shards(const struct broker *b) {
        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->fenced || b->shards[i]->state->moved.n_forwards > 0 ||
                    b->shards[i]->state->moved.origin != 0)
                        return true;
        return false;
}

bool relay_takes(struct request *r) {
        const struct relay_type *type = relay_type_find(r->type);
        struct relay *x;

        if (!r->conn || !r->conn->protocol->is_relayed)
                return false;
        if (!type || r->broker->stage != BROKER_SERVING || !has_split_shards(r->broker))
                return false;
        if (!r->conn->front)
                r->conn->front = new0(struct relay_client, 1);
        x = r->conn->front ? new (struct relay, 1) : NULL;
        if (!x) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        *x = (struct relay){ .request = r,
                             .type = type,
                             .timer = { .on_timer = on_timer, .userdata = x } };
        if (message_unpack_request(type->request, r->frame.header, &x->message) < 0 ||
            relay_read_rows(x) < 0 || !(x->part_of = new (unsigned, x->n_rows + 1))) {
                (void) relay_free(x);
                return false; /* the handler finds the same fault */
        }
        r->userdata = x;
        r->on_gone = request_drop;
        r->on_free = on_request_free;
        relay_begin(x);
        return true;
}
