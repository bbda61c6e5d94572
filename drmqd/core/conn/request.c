/* SPDX-License-Identifier: Apache-2.0 */
/* The life of a request. The invariants are those of conn.c. */
#include "drmqd/core/conn/request.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"
#include "proto/table.h"

void error_init(Drmq__Proto__Error *e,
                const struct broker *b,
                enum drmq_error code,
                const char *text) {
        drmq__proto__error__init(e);
        e->code = code;
        e->retriable = drmq_error_is_retriable(code);
        e->text = (char *) text;
        if (code == DRMQ_ERROR_BUSY)
                e->busy_cause = DRMQ__PROTO__BUSY_CAUSE__BUSY_OTHER;
        e->node_id = datadir_identity(b->datadir)->node_id;
}

/* Whether a member's next request for the partition will be relayed. Only one that has moved is. */
static bool is_relayed_next(const struct request *r, uint64_t partition_id) {
        return r->is_part || (r->conn && r->conn->protocol->is_relayed &&
                              broker_old_shard(r->broker, partition_id) != 0);
}

static bool has_relayed_row(const struct request *r) {
        const size_t size = r->type == FRAME_GROUP_FETCH ? sizeof(struct group_want)
                                                         : sizeof(struct settle_row);

        for (size_t at = 0; at + size <= r->frame.table.size; at += size)
                if (is_relayed_next(r, le64_load(r->frame.table.data + at)))
                        return true;
        return r->is_part;
}

/* @partition_id: 0 if the error is about the whole request. */
static void error_describe_shard(Drmq__Proto__Error *e,
                                 const struct request *r,
                                 uint64_t shard,
                                 uint64_t partition_id) {
        const struct broker *b = r->broker;
        const struct shard *s = broker_find_shard(b, shard);
        const char *address;

        if (e->code != DRMQ_ERROR_NOT_LEADER && e->code != DRMQ_ERROR_NO_QUORUM)
                return;
        /* A member that is told of another leader abandons its other fetches, whose messages would then wait for
         * their leases to expire. Its next attempt is relayed. */
        if ((r->type == FRAME_GROUP_FETCH || r->type == FRAME_GROUP_SETTLE) &&
            (partition_id != 0 ? is_relayed_next(r, partition_id) : has_relayed_row(r))) {
                e->code = DRMQ_ERROR_TIMED_OUT;
                return;
        }

        e->shard = shard;
        e->leader_node_id = broker_leader(b, shard, &address);
        e->leader_term = s && s->raft ? raft_term(s->raft) : 0;
        if (address && e->code == DRMQ_ERROR_NOT_LEADER)
                e->leader = (char *) listeners_translate(b,
                                                         r->conn ? r->conn->listener : 0,
                                                         r->conn ? r->conn->stream : NULL,
                                                         address);
}

void error_set_leader(Drmq__Proto__Error *e, const struct request *r, uint64_t partition_id) {
        error_describe_shard(e, r, broker_shard_number(r->broker, partition_id), partition_id);
}

bool broker_hold(struct broker *b, struct request *r, void (*handler)(struct request *r)) {
        struct held *h;

        if (b->stage != BROKER_DRAINING || b->has_handed_over)
                return false;
        h = new0(struct held, 1);
        if (!h)
                return false; /* it is told that the node stops, and looks for itself */

        h->request = r;
        h->handler = handler;
        list_append(&b->held, &h->link);
        return true;
}

int request_new_internal(struct conn *c, uint16_t type, request_send_t send, struct request **ret) {
        struct request *r;

        r = new0(struct request, 1);
        if (!r)
                return -ENOMEM;

        r->conn = c;
        r->broker = c->broker;
        r->type = type;
        r->send = send;
        r->is_probe = c->protocol->is_monitoring;
        r->begun_usec = io_now(c->broker->io);
        r->budget = &c->broker->small_requests;
        list_append(&c->requests, &r->link);
        c->n_requests++;
        /* A request shows that this is no link between nodes. Probes and strangers are not worth a thread. */
        if (!c->is_offloaded && !r->is_probe && !c->is_restricted && !c->protocol->is_guest)
                c->is_offloaded = io_stream_offload(c->stream);
        *ret = r;
        return 0;
}

int request_new(
        struct conn *c, uint16_t type, struct frame *f, request_send_t send, struct request **ret) {
        struct request *r;

        if (request_new_internal(c, type, send, &r) < 0)
                return -ENOMEM;
        if (f) {
                r->correlation = f->correlation;
                r->frame = *f;
                *f = (struct frame){};
        }

        if (c->charged_bytes > 0) {
                r->budget = &c->broker->requests;
                r->charged_bytes = c->charged_bytes;
                c->charged_bytes = 0;
        } else {
                if (f)
                        r->charged_bytes = FRAME_PRELUDE_BYTES + r->frame.header.size +
                                           r->frame.table.size + r->frame.body.size;
                budget_charge_forced(r->budget, r->charged_bytes);
        }

        r->unread_usec = c->paused_usec > 0 ? usec_sub(r->begun_usec, c->paused_usec) : 0;
        c->begun_usec = c->paused_usec = 0;
        client_load_add(c, LOAD_REQUESTS, 1);
        *ret = r;
        return 0;
}

int request_new_local(struct broker *b, uint16_t type, request_send_t send, struct request **ret) {
        struct request *r = new0(struct request, 1);

        if (!r)
                return -ENOMEM;

        r->broker = b;
        r->type = type;
        r->send = send;
        r->is_local = true;
        r->begun_usec = io_now(b->io);
        r->budget = &b->small_requests;
        *ret = r;
        return 0;
}

void request_hold_conn(struct request *r) {
        if (!r->conn || r->holds_conn)
                return;
        r->holds_conn = true;
        r->conn->n_holds++;
}

void request_release_conn(struct request *r) {
        if (!r->conn || !r->holds_conn)
                return;
        r->holds_conn = false;
        r->conn->n_holds--;
        conn_touch(r->conn);
}

void request_put_off(struct request *r) {
        if (!r->conn || r->is_put_off)
                return;
        r->is_put_off = true;
        r->conn->n_put_off++;
}

void request_take_up(struct request *r) {
        if (!r->is_put_off)
                return;
        r->is_put_off = false;
        if (!r->conn)
                return;
        r->conn->n_put_off--;
        conn_touch(r->conn); /* for those behind it */
}

static void request_leave_line(struct request *r) {
        list_remove(&r->in_line);
        request_drop(r);
}

bool request_stands_in_line(struct request *r) {
        struct conn *c = r->conn;

        if (!c || (c->n_put_off == 0 && list_is_empty(&c->line)))
                return false;
        list_append(&c->line, &r->in_line);
        r->on_gone = request_leave_line;
        return true;
}

void conn_take_up_line(struct conn *c) {
        struct request *r;

        while (c->n_put_off == 0 && (r = list_pop(&c->line, struct request, in_line))) {
                r->on_gone = NULL;
                if (c->refuses_line)
                        request_fail(r,
                                     DRMQ_ERROR_BUSY,
                                     "An earlier request on this connection was rejected");
                else
                        c->broker->conn_events->on_turn(r);
        }
        if (list_is_empty(&c->line))
                c->refuses_line = false;
}

static void request_free(struct request *r) {
        struct conn *c = r->conn;

        if (c && r->is_put_off)
                c->refuses_line = true;
        request_take_up(r);
        request_release_conn(r);
        if (c) {
                list_remove(&r->link);
                c->n_requests--;
                conn_touch(c);
        }
        if (r->peer) {
                list_remove(&r->link);
                if (!r->is_uncounted)
                        link_count_request(r->peer, -1);
        }
        if (r->on_free)
                r->on_free(r);
        if (r->id_inquiry)
                r->id_inquiry->free(r->id_inquiry);
        mem_free(r->batch_offsets);
        mem_free(r->opened);
        byte_writer_done(&r->bad_records);
        frame_done(&r->frame);
        budget_release(r->budget, r->charged_bytes);
        mem_free(r);
}

void request_recharge(struct request *r, size_t n_bytes) {
        assert(r);

        budget_release(r->budget, r->charged_bytes);
        budget_charge_forced(r->budget, n_bytes);
        r->charged_bytes = n_bytes;
}

void request_move_charge(struct request *r, struct budget *to) {
        budget_release(r->budget, r->charged_bytes);
        budget_charge_forced(to, r->charged_bytes);
        r->budget = to;
}

void request_drop(struct request *r) {
        request_free(r);
}

/* Nothing was done for it that an answer has to tell of. */
static bool request_only_asks(const struct request *r) {
        return r->type == FRAME_METADATA || r->type == FRAME_OFFSETS ||
               r->type == FRAME_POSITION_FETCH || r->type == FRAME_PARTITION ||
               r->type == FRAME_METRICS || r->type == FRAME_SNAPSHOT_LIST ||
               r->type == FRAME_NODES || r->type == FRAME_SHARDS || r->type == FRAME_WATCH;
}

/* I4. Return: 0; -ENOBUFS too many answers wait. */
int request_charge_answer(struct request *r, size_t n_bytes) {
        struct budget *answers = &r->broker->answers;

        if (n_bytes > SMALL_ANSWER_BYTES && request_only_asks(r)) {
                if (budget_charge(answers, n_bytes) < 0)
                        return -ENOBUFS;
        } else
                budget_charge_forced(answers, n_bytes);
        r->conn->answered_bytes += n_bytes;
        return 0;
}

/* There is no memory for an answer: whoever asked comes again, and asks again. */
static void request_hang_up(struct request *r) {
        if (r->conn)
                conn_close(r->conn, CONN_END_MEMORY);
        else if (r->peer)
                link_end(r->peer, -ENOMEM, "out of memory for a response to it");
}

void request_answer(struct request *r,
                    const void *message,
                    const void *table,
                    size_t table_bytes,
                    const struct slice *body,
                    size_t n_body) {
        int k;

        assert(r);

        trial_leave(r->broker);
        if (request_is_wanted(r)) {
                struct filter filter = { 0 };

                if (!r->is_part)
                        quota_charge_response(r, body, n_body);
                k = r->conn && !r->is_part ? filter_apply(&filter, r->conn, r->type, message) : 0;
                if (k >= 0)
                        k = r->send(r, r->type, message, table, table_bytes, body, n_body);
                filter_undo(&filter);
                if (k == -EMSGSIZE) {
                        request_fail(r, DRMQ_ERROR_TOO_LARGE, "The response would be too large");
                        return;
                }
                if (k == -ENOBUFS) {
                        request_fail(r,
                                     DRMQ_ERROR_NO_MEMORY,
                                     "Too many responses are waiting to be read");
                        return;
                }
                if (k < 0)
                        /* no memory for an answer: the client asks again */
                        request_hang_up(r);
        }
        request_free(r);
}

void request_fail_with(struct request *r, Drmq__Proto__Error *error) {
        Drmq__Proto__ErrorResponse answer = DRMQ__PROTO__ERROR_RESPONSE__INIT;

        trial_leave(r->broker);
        if (!r->is_probe)
                metrics_count_error(&r->broker->metrics, error->code);
        answer.error = error;
        if (request_is_wanted(r) && r->send(r, FRAME_ERROR, &answer, NULL, 0, NULL, 0) < 0)
                request_hang_up(r);
        request_free(r);
}

void request_fail_cold(struct request *r) {
        Drmq__Proto__Error error;

        error_init(&error, r->broker, DRMQ_ERROR_BUSY, "Try again: " COLD_UNAVAILABLE_TEXT);
        error.busy_cause = DRMQ__PROTO__BUSY_CAUSE__BUSY_COLD;
        request_fail_with(r, &error);
}

/* @shard: NULL: of none. */
__attribute__((format(printf, 4, 0))) static void request_fail_va(struct request *r,
                                                                  const uint64_t *shard,
                                                                  enum drmq_error code,
                                                                  const char *format,
                                                                  va_list ap) {
        Drmq__Proto__Error error;
        char text[512];

        assert(r);

        (void) vsnprintf(text, sizeof(text), format, ap);
        error_init(&error, r->broker, code, text);
        if (shard)
                error_describe_shard(&error, r, *shard, /* partition_id= */ 0);
        request_fail_with(r, &error);
}

void request_fail(struct request *r, enum drmq_error code, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        request_fail_va(r, NULL, code, format, ap);
        va_end(ap);
}

void request_fail_of(
        struct request *r, uint64_t shard, enum drmq_error code, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        request_fail_va(r, &shard, code, format, ap);
        va_end(ap);
}

bool request_unpack(struct request *r, const ProtobufCMessageDescriptor *descriptor, void **ret) {
        const int k = message_unpack_request(descriptor, r->frame.header, ret);

        if (k == -ENOMEM)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else if (k == -E2BIG)
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "The request has too many fields");
        else if (k < 0)
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
        return k >= 0;
}

void requests_on_peer_gone(struct list *requests) {
        struct request *r;

        while ((r = list_pop(requests, struct request, link))) {
                r->peer = NULL;
                if (r->on_gone)
                        r->on_gone(r);
        }
}

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

bool request_repeats_partition(struct request *r, const uint64_t *ids, size_t n) {
        _cleanup_(mem_freep) uint64_t *sorted = NULL;
        const size_t repeats_max = 8;

        if (n <= repeats_max)
                return false;
        sorted = mem_dup(ids, n * sizeof(*ids));
        if (!sorted) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        qsort(sorted, n, sizeof(*sorted), id_compare);
        for (size_t i = repeats_max; i < n; i++)
                if (sorted[i] == sorted[i - repeats_max]) {
                        request_fail(
                                r, DRMQ_ERROR_TOO_LARGE, "The request names a partition too often");
                        return true;
                }
        return false;
}
