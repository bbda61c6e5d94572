/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Produce requests: which batches go together, and what an answer says of each. The invariants are
 * in producer-internal.h.
 */

#include "client/producer-internal.h"

#include <stdio.h>

#include "base/alloc.h"

#define TRANSFER_BATCHES_MAX 16384u
/* The overhead of one batch in a log entry. */
#define SLICE_BYTES 40u
/* A run is at most this fraction of what its connection has carried. */
#define RAMP_DIVISOR 3u
/* To deliver one short batch, a node reads the whole entry. So the short batches that continue the runs of a request
 * have a limit of their own. */
#define SHORT_BATCH_BYTES (32u * 1024u)
#define SHORT_TOTAL_BYTES (128u * 1024u)
/* Batches up to this size are copied together, so that the socket is not given thousands of small
 * pieces. */
#define SMALL_BATCH_BYTES 4096u
/* Without acks: how often something is asked that is answered, while there is something to send. */
#define PROBE_USEC USEC_PER_SEC
/* If no acknowledgement is faster, the followers are distant or the disk is slow. */
#define DISTANT_ACK_USEC (2 * USEC_PER_MSEC)
/* The pace is slower by this fraction, so that a delay in one write does not carry over to all later ones. */
#define PACE_MARGIN 16u

static_assert((int) PRODUCER_ACKS_ALL == DRMQ__PROTO__ACKS__ACKS_ALL, "the same numbers");
static_assert((int) PRODUCER_ACKS_LEADER == DRMQ__PROTO__ACKS__ACKS_LEADER, "the same numbers");
static_assert((int) PRODUCER_ACKS_NONE == DRMQ__PROTO__ACKS__ACKS_NONE, "the same numbers");

static bool code_is_success(uint32_t code) {
        return code == DRMQ_ERROR_NONE || code == DRMQ_ERROR_DUPLICATE;
}

/* Whether a batch may come to be appended after an error that may pass. What is refused as a whole
 * was refused before anything was done; a row of its own has an outcome of the log. */
static bool code_leaves_doubt(uint32_t code, bool is_whole) {
        return code == DRMQ_ERROR_TIMED_OUT || (!is_whole && code != DRMQ_ERROR_BUSY);
}

/* It was refused, and would be again. What was refused is not in the log, unless an earlier attempt
 * put it there. */
static void batch_on_refusal(struct pending_batch *b, uint32_t code, const char *text) {
        struct transfer *t = b->transfer;
        bool in_doubt = b->in_doubt || code == DRMQ_ERROR_INTERNAL || code >= _DRMQ_ERROR_MAX;

        if (b->lane->route->producer->config.is_atomic) {
                for (size_t i = 0; i < t->n; i++)
                        if (t->batches[i])
                                batch_return(t->batches[i],
                                             /* in_doubt= */ false); /* refused with it */
        } else
                batch_return(b, /* in_doubt= */ false);
        b->in_doubt = in_doubt;
        batch_fail(b, drmq_error_to_errno(code), text);
}

/* Handles the node's result for a batch. @text may be empty. Call lane_settle() afterwards. */
static void batch_on_answer(struct pending_batch *b,
                            uint32_t code,
                            bool is_whole,
                            uint64_t base_offset,
                            const char *text) {
        struct lane *lane = b->lane;
        struct producer *p = lane->route->producer;

        if (code_is_success(code)) {
                lane->used_usec = io_now(p->io);
                lane->is_introduced = true;
                p->backoff_usec = SESSION_BACKOFF_MIN_USEC;
                batch_succeed(b, base_offset);
                return;
        }

        if (code == DRMQ_ERROR_TOO_LARGE)
                p->node_batch_bytes = 0; /* this node's limit may be lower */
        if (!text[0])
                text = code == DRMQ_ERROR_TOO_LARGE
                               ? "a message is larger than the topic's max-message-bytes, or the batch is larger than the node's limit (limits.batch_size)"
                               : drmq_error_text(code);

        if (code == DRMQ_ERROR_OUT_OF_SEQUENCE && lane->producer_id >= 0) {
                bool is_first = batch_is_first(b);

                if (!is_first || !b->in_doubt) {
                        batch_return(b, /* in_doubt= */ false);
                        lane->needs_id = lane->needs_id ||
                                         is_first; /* else the one before it came back too */
                        return;
                }
        }

        if (roster_may_retry(p->roster, code) || roster_error_is_leadership(code) ||
            code == DRMQ_ERROR_UNKNOWN_PARTITION) {
                lane->error = drmq_error_to_errno(code);
                mem_free(lane->text);
                lane->text = mem_strdup(text);
                batch_return(b, code_leaves_doubt(code, is_whole));
                if (!roster_error_is_leadership(code)) /* else it waits for who leads next */
                        lane_delay(lane);
                if (p->config.on_refused && code != DRMQ_ERROR_NOT_LEADER)
                        p->config.on_refused(lane->error, text, p->config.userdata);
                if (code == DRMQ_ERROR_UNKNOWN_PARTITION)
                        (void) route_ask(lane->route,
                                         /* create= */ false,
                                         ROSTER_SHARD_METADATA); /* else after the next answer */
                return;
        }

        batch_on_refusal(b, code, text);
}

static void transfer_free(struct transfer *t) {
        t->outlet->n_transfers--;
        t->outlet->n_out -= t->n_runs;
        list_remove(&t->link);
        mem_free(t);
}

static void transfer_on_refused(const struct transfer *t, const struct frame *answer) {
        answer_on_refused(answer, t->producer->roster, t->outlet->shard, t->outlet->session);
}

/* An atomic request that was refused says for most of its batches only that another one was the
 * cause. */
static uint32_t transfer_cause(const struct transfer *t, const struct produce_result *rows) {
        uint32_t cause = DRMQ_ERROR_NONE;

        for (size_t i = 0; i < t->n; i++) {
                uint32_t code = le32_get(rows[i].error);

                if (!code_is_success(code) &&
                    (cause == DRMQ_ERROR_NONE || cause == DRMQ_ERROR_INVALID_ARGUMENT))
                        cause = code;
        }
        return cause;
}

/* The size of the requests that fill the link. */
static uint64_t outlet_link_bytes(const struct outlet *o) {
        /* An acknowledgement takes two round trips, of which the leader's may be the longer one. */
        return MAX(o->ack_usec / 2, o->round_trip_usec ?: o->producer->round_trip_usec) *
               PRODUCER_GROWN_BYTES_PER_USEC;
}

static size_t limit_growth(const struct producer *p, uint64_t n_bytes) {
        const size_t limit =
                MIN(p->node_batch_bytes, p->config.buffer_bytes / (PRODUCER_IN_FLIGHT_MAX + 1));

        return p->config.has_fixed_batches ? 0 : (size_t) MIN(n_bytes, (uint64_t) limit);
}

size_t outlet_grown_bytes(const struct outlet *o) {
        /* While the window is full, a larger batch delays nothing. */
        const uint64_t n_bytes =
                o->n_transfers < PRODUCER_REQUESTS_MAX ? outlet_link_bytes(o) : o->run_bytes ?: UINT64_MAX;

        return limit_growth(o->producer, MIN(n_bytes, (uint64_t) PRODUCER_GROWN_BYTES_MAX));
}

/* A leader forwards a request only when it has all of it. So runs grow with the bytes that a connection has carried,
 * as TCP's window does, and the links to the followers are not idle meanwhile. */
static size_t outlet_run_bytes(const struct outlet *o) {
        const uint64_t n_bytes = MIN(MAX(outlet_link_bytes(o), (uint64_t) PRODUCER_GROWN_BYTES_MAX),
                                     MIN(PRODUCER_FAR_RUN_BYTES_MAX, o->run_bytes ?: UINT64_MAX));

        return limit_growth(o->producer, MIN(n_bytes, o->sent_bytes / RAMP_DIVISOR));
}

/* Updates the shard's delay with an acknowledgement. */
static void outlet_measure(struct outlet *o, usec_t ack_usec) {
        const bool was_distant = o->is_distant;

        o->ack_usec = MIN(o->ack_usec ?: USEC_INFINITY, MAX(ack_usec, (usec_t) 1));
        o->round_trip_usec = session_round_trip_usec(o->session);
        o->is_distant = o->round_trip_usec >= DISTANT_USEC || o->ack_usec >= DISTANT_ACK_USEC;
        if (o->is_distant != was_distant)
                LIST_FOREACH(&o->producer->lanes, lane, struct lane, all)
                        lane_enqueue(lane); /* I4 */
}

static void transfer_on_rows(struct transfer *t, const struct frame *answer) {
        const struct produce_result *rows = (const void *) answer->table.data;
        uint32_t cause = DRMQ_ERROR_NONE;
        bool is_refused = false;

        if (t->producer->config.is_atomic)
                cause = transfer_cause(t, rows);
        for (size_t i = 0; i < t->n; i++) {
                uint32_t code = cause != DRMQ_ERROR_NONE ? cause : le32_get(rows[i].error);

                is_refused = is_refused || roster_error_is_leadership(code);
                if (t->batches[i])
                        batch_on_answer(t->batches[i],
                                        code,
                                        /* is_whole= */ false,
                                        le64_get(rows[i].base_offset),
                                        /* text= */ "");
        }
        if (code_is_success(le32_get(rows[0].error)))
                outlet_measure(t->outlet, io_now(t->producer->io) - t->sent_usec);
        if (is_refused)
                transfer_on_refused(t, answer);
}

static bool transfer_rows_fit(const struct transfer *t, const struct slice *table) {
        const struct produce_result *rows = (const void *) table->data;

        if (table->size != t->n * sizeof(struct produce_result))
                return false;
        for (size_t i = 0; i < t->n; i++)
                if (t->batches[i] && le64_get(rows[i].partition_id) != t->batches[i]->lane->id)
                        return false;
        return true;
}

/* The node has found that a split has separated the partitions of an atomic request. Returns whether the batches are
 * kept for a transaction, which is not possible if an earlier attempt may have stored them. If they were sent with an
 * acknowledgement, the caller can find that out from the lease. */
static bool transfer_on_separated(struct transfer *t) {
        struct producer *p = t->producer;

        for (size_t i = 0; i < t->n; i++)
                if (!t->batches[i] || (t->batches[i]->in_doubt && !p->has_settle))
                        return false;
        p->is_separated = true;
        if (!p->config.may_span)
                return false;
        for (size_t i = 0; i < t->n; i++)
                batch_return(t->batches[i], /* in_doubt= */ false);
        p->is_flushing = false;
        producer_ask_routes(p);
        return true;
}

static void transfer_end(struct transfer *t, int r, const struct frame *answer) {
        _cleanup_(message_freep) void *m = NULL;
        uint32_t code = DRMQ_ERROR_NONE;
        char text[CALL_TEXT_MAX];

        text[0] = '\0';
        if (r < 0) {
                for (size_t i = 0; i < t->n; i++)
                        if (t->batches[i]) {
                                struct pending_batch *b = t->batches[i];

                                batch_return(b, /* in_doubt= */ true);
                                (void) batch_forget(b);
                        }
                return;
        }

        if (!answer) { /* acks none */
                for (size_t i = 0; i < t->n; i++)
                        if (t->batches[i])
                                batch_succeed(t->batches[i], /* base_offset= */ 0);
                return;
        }

        r = answer_unpack(answer, FRAME_PRODUCE, (ProtobufCMessage **) &m, &code, text);
        if (r == -ENOMEM) {
                code = DRMQ_ERROR_TIMED_OUT; /* it was answered, but we could not read it */
                (void) snprintf(text, sizeof(text), "out of memory");
        } else if (r < 0 || (code == DRMQ_ERROR_NONE && !transfer_rows_fit(t, &answer->table))) {
                for (size_t i = 0; i < t->n; i++)
                        if (t->batches[i])
                                batch_fail(
                                        t->batches[i], -EPROTO, "invalid response from the node");
                return;
        }

        if (code == DRMQ_ERROR_ACROSS_SHARDS && t->producer->config.is_atomic &&
            transfer_on_separated(t))
                return;
        if (code == DRMQ_ERROR_NONE) {
                t->outlet->write_usec = ((const Drmq__Proto__ProduceResponse *) m)->write_usec;
                t->outlet->run_bytes = ((const Drmq__Proto__ProduceResponse *) m)->run_bytes;
                transfer_on_rows(t, answer);
                return;
        }
        for (size_t i = 0; i < t->n; i++)
                if (t->batches[i])
                        batch_on_answer(t->batches[i],
                                        code,
                                        /* is_whole= */ true,
                                        /* base_offset= */ 0,
                                        text);
        if (roster_error_is_leadership(code))
                transfer_on_refused(t, answer);
}

/* @r, @answer: as on_done() of a request has them. */
static void transfer_finish(struct transfer *t, int r, const struct frame *answer) {
        struct producer *p = t->producer;
        size_t n_touched = 0;

        /* While the transfer still names them. None of them goes meanwhile: only lane_dismiss()
         * ends a lane, and that is not called from here. */
        for (size_t i = 0; i < t->n; i++)
                if (t->batches[i] &&
                    (n_touched == 0 || t->touched[n_touched - 1] != t->batches[i]->lane))
                        t->touched[n_touched++] = t->batches[i]->lane;

        transfer_end(t, r, answer);
        if (p->config.is_atomic) /* what fails, fails in all lanes */
                producer_settle_all(p);
        else
                for (size_t i = 0; i < n_touched; i++)
                        lane_settle(t->touched[i]);
        transfer_free(t);
}

static void
on_transfer_done(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        struct transfer *t = userdata;
        struct producer *p = t->producer;

        (void) q;
        transfer_finish(t, r, answer);
        producer_pump(p); /* a lane may have moved to another outlet */
}

/* Returns the batch that follows @b in its run, or NULL. A new run has @room_bytes left. */
static struct pending_batch *run_next(struct pending_batch *b, size_t room_bytes) {
        struct lane *lane = b->lane;
        struct pending_batch *next;

        if (b->link.next == &lane->batches &&
            (b->was_sent || !lane->is_due || builder_size(&lane->builder) > room_bytes ||
             lane_seal(lane) < 0))
                return NULL;
        next = CONTAINER_OF(b->link.next, struct pending_batch, link);
        if (next->state != BATCH_READY)
                return NULL;
        return (b->was_sent ? next->continues_run : next->bytes.size <= room_bytes) ? next
                                                                                    : NULL; /* I9 */
}

/* Stores the next run of @lane in p->gathered, from index @at on, and adds to the request's @short_bytes.
 * Return: its number of batches; -ENOMEM. */
static int lane_gather(
        struct lane *lane, size_t at, size_t room_bytes, size_t *short_bytes, size_t *ret_bytes) {
        struct producer *p = lane->route->producer;
        const size_t max_bytes =
                MIN(MAX(outlet_run_bytes(lane->outlet), p->config.batch_bytes), room_bytes);
        const size_t n_max =
                lane->route->has_runs && !p->config.is_atomic ? PRODUCER_RUN_BATCHES_MAX : 1;
        size_t n = 0, n_bytes = 0;

        for (struct pending_batch *b = lane_next_batch(lane); b;) {
                if (!grow(p->gathered, p->n_gathered_allocated, at + n + 1))
                        return -ENOMEM;
                p->gathered[at + n++] = b;
                n_bytes += b->bytes.size + SLICE_BYTES;
                if (n > 1)
                        b->is_in_run = p->gathered[at]->is_in_run = true;
                if (n > 1 && b->bytes.size < SHORT_BATCH_BYTES)
                        *short_bytes += b->bytes.size + SLICE_BYTES;
                if (*short_bytes >= SHORT_TOTAL_BYTES && !b->was_sent)
                        break;
                b = n < n_max ? run_next(b, max_bytes - MIN(n_bytes, max_bytes)) : NULL;
                /* limits.delayed rejects a whole request, which must not hold up the batches before the delayed one. */
                if (b && lane->error < 0 && !b->in_doubt && b->not_before_ms != 0 &&
                    p->gathered[at]->not_before_ms == 0)
                        break;
        }
        *ret_bytes = n_bytes;
        return (int) n;
}

/* Takes what goes into one request, one run a lane; of an atomic producer all there is, or nothing (I7):
 * producer_append() sees to it that it fits. Return: how many; -ENOMEM. */
static int outlet_gather(struct outlet *o) {
        struct producer *p = o->producer;
        const size_t request_bytes =
                MAX(MAX(outlet_run_bytes(o), outlet_grown_bytes(o)), PRODUCER_REQUEST_BYTES);
        bool is_atomic = p->config.is_atomic;
        size_t n = 0, n_bytes = 0, short_bytes = 0;
        struct list later;
        int r = 0;

        list_init(&later);
        while (is_atomic || (n < TRANSFER_BATCHES_MAX && n_bytes < request_bytes &&
                             short_bytes < SHORT_TOTAL_BYTES)) {
                struct lane *lane = list_first(&o->ready, struct lane, in_queue);
                size_t run_bytes;
                int n_run;

                if (!lane)
                        break;
                assert(lane_has_work(lane)); /* I4 */
                if (lane->n_ready == 0) {
                        r = lane_seal(lane);
                        if (r < 0)
                                break;
                }
                n_run = lane_gather(lane,
                                    n,
                                    request_bytes - MIN(n_bytes, request_bytes),
                                    &short_bytes,
                                    &run_bytes);
                if (n_run < 0) {
                        r = n_run;
                        break;
                }
                if (!is_atomic && n > 0 &&
                    n_bytes + run_bytes > MAX(request_bytes, PRODUCER_GROWN_BYTES_MAX))
                        break;
                n += (size_t) n_run;
                n_bytes += run_bytes;
                list_remove(&lane->in_queue);
                list_append(&later, &lane->in_queue);
        }

        /* Where they belong is seen when their batches are out. */
        for (struct lane *lane; (lane = list_pop(&later, struct lane, in_queue));)
                list_append(&o->ready, &lane->in_queue);
        return n > 0 && (r == 0 || !is_atomic) ? (int) n : r;
}

/* A node that has forgotten the producer would append the epoch's first batch again, and then all that followed it.
 * This tells the node for how long it must have remembered. */
static uint16_t batch_doubt_seconds(const struct pending_batch *b) {
        struct io *io = b->lane->route->producer->io;
        int64_t ms;

        if (!b->in_doubt || b->sequence != 0 || b->link.next == &b->lane->batches ||
            !CONTAINER_OF(b->link.next, struct pending_batch, link)->in_doubt)
                return 0;
        ms = MAX((int64_t) ((io_now(io) - b->sent_usec) / USEC_PER_MSEC),
                 io_wall_ms(io) - b->sent_ms);
        return (uint16_t) MIN(ms / 1000 + 1, (int64_t) UINT16_MAX);
}

/* Fills p->rows and p->slices for the gathered batches; small ones are copied together, into
 * *ret_small, which the slices borrow. Return: how many slices; -ENOMEM. */
static int producer_fill(struct producer *p, size_t n, struct slice *ret_small) {
        size_t small_bytes = 0, n_slices = 0, at = 0, run = 0;
        _cleanup_(buf_unrefp) struct buf *small = NULL;

        if (!grow(p->rows, p->n_rows_allocated, n) || !grow(p->slices, p->n_slices_allocated, n))
                return -ENOMEM;

        for (size_t i = 0; i < n; i++)
                if (p->gathered[i]->bytes.size <= SMALL_BATCH_BYTES)
                        small_bytes += p->gathered[i]->bytes.size;
        if (n > 1 && small_bytes > 0) {
                small = buf_new(small_bytes);
                if (!small)
                        return -ENOMEM;
        }

        for (size_t i = 0; i < n; i++) {
                const struct pending_batch *b = p->gathered[i];

                p->rows[i] = (struct produce_slice){
                        .partition_id = le64_of(b->lane->id),
                        .not_before_ms = le64_of((uint64_t) b->not_before_ms),
                        .expires_at_ms = le64_of((uint64_t) b->expires_at_ms),
                        .batch_bytes = le32_of((uint32_t) b->bytes.size),
                        .priority = b->priority,
                        .flags = b->is_in_run ? PRODUCE_IN_RUN : 0,
                        .doubt_seconds = le16_of(batch_doubt_seconds(b)),
                };
                if (!small || b->bytes.size > SMALL_BATCH_BYTES) {
                        p->slices[n_slices++] = b->bytes;
                        run = 0;
                        continue;
                }
                /* A run of small ones is one slice. */
                memcpy(small->data + at, b->bytes.data, b->bytes.size);
                if (run == 0)
                        p->slices[n_slices++] =
                                (struct slice){ .buf = small, .data = small->data + at };
                run += b->bytes.size;
                p->slices[n_slices - 1].size = run;
                at += b->bytes.size;
        }

        *ret_small = (struct slice){ 0 };
        if (small)
                *ret_small = slice_of(small, small->data, small_bytes);
        return (int) n_slices;
}

#define PRODUCE_HEADER_BYTES_MAX                                                                   \
        (96 + sizeof(struct settle_row) + PRODUCER_TRANSACTION_ID_MAX +                            \
         (size_t) 10 * JOB_CHANGE_MAX + 4 + RUN_REPORT_BYTES_MAX)

static void produce_header(const struct producer *p,
                           uint8_t dest[static PRODUCE_HEADER_BYTES_MAX],
                           size_t *ret_n) {
        Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;

        /* Skip the packing in the usual case, because a protobuf message that has only default
         * values is empty. */
        *ret_n = 0;
        if (p->config.acks == PRODUCER_ACKS_ALL && !p->config.is_atomic && !p->transaction.id &&
            !p->has_settle)
                return;
        m.acks = (Drmq__Proto__Acks) p->config.acks;
        m.atomic = p->config.is_atomic;
        if (p->transaction.id)
                m.transaction = (Drmq__Proto__ProducerTransaction *) &p->transaction;
        if (p->has_settle) {
                m.settle = (ProtobufCBinaryData){
                        .data = (uint8_t *) &p->settle,
                        .len = sizeof(p->settle),
                };
                m.origin = (uint64_t *) p->origins.offsets;
                m.n_origin = p->origins.n;
                m.origin_partition_id = p->origins.partition_id;
                m.runs = (ProtobufCBinaryData *) &p->report;
                m.n_runs = p->report.len > 0;
        }
        assert(drmq__proto__produce_request__get_packed_size(&m) <= PRODUCE_HEADER_BYTES_MAX);
        *ret_n = drmq__proto__produce_request__pack(&m, dest);
}

/* Only where somebody else might lead, or nothing is answered: then the connection does not notice either
 * that nobody is there. Without memory for the timer the connection's own patience serves. */
static void outlet_watch_silence(struct outlet *o, usec_t from_usec) {
        struct producer *p = o->producer;
        bool has_answers = p->config.acks != PRODUCER_ACKS_NONE;

        if (!heap_node_is_linked(&o->silence_timer.node) &&
            (!has_answers || roster_n_nodes(p->roster) > 1))
                (void) io_timer_set(
                        p->io,
                        &o->silence_timer,
                        usec_add(from_usec, has_answers ? ROSTER_SILENCE_USEC : PROBE_USEC));
}

/* Sends one request. Return: 1; 0 nothing is ready; negative: not now. */
static int outlet_send_one(struct outlet *o) {
        int64_t sent_ms;
        struct producer *p = o->producer;
        struct slice small = { 0 };
        struct transfer *t = NULL;
        uint8_t header[PRODUCE_HEADER_BYTES_MAX];
        bool is_repeated = false;
        int n, n_slices, r;
        size_t n_header;

        n = list_is_empty(&o->ready) ? 0 : outlet_gather(o);
        if (n <= 0)
                return n;

        t = mem_alloc(sizeof(struct transfer) +
                      (size_t) n * (sizeof(t->batches[0]) + sizeof(t->touched[0])));
        if (!t)
                return -ENOMEM;
        n_slices = producer_fill(p, (size_t) n, &small);
        if (n_slices < 0) {
                mem_free(t);
                return n_slices;
        }

        *t = (struct transfer){
                .request = { .on_done = on_transfer_done, .userdata = t },
                .producer = p,
                .outlet = o,
                .sent_usec = io_now(p->io),
                .n = (size_t) n,
                .touched = (struct lane **) (t->batches + n),
        };
        produce_header(p, header, &n_header);
        r = session_send(o->session,
                         &t->request,
                         FRAME_PRODUCE,
                         p->config.acks == PRODUCER_ACKS_NONE ? SESSION_NO_ANSWER : 0,
                         header,
                         n_header,
                         p->rows,
                         (size_t) n * sizeof(p->rows[0]),
                         p->slices,
                         (size_t) n_slices);
        slice_done(&small);
        if (r < 0) {
                mem_free(t);
                return r;
        }

        sent_ms = io_wall_ms(p->io);
        list_append(&o->transfers, &t->link);
        o->n_transfers++;
        o->sent_usec = t->sent_usec;
        o->is_urgent = false;
        for (int i = 0; i < n; i++) {
                struct pending_batch *b = p->gathered[i];
                struct lane *lane = b->lane;

                t->batches[i] = b;
                is_repeated = is_repeated || b->was_sent;
                b->state = BATCH_SENT;
                b->transfer = t;
                b->slot = (size_t) i;
                if (!b->was_sent) {
                        b->sent_usec = t->sent_usec;
                        b->sent_ms = sent_ms;
                        /* The loop was not run: there was no time yet in which it had no answer. */
                        if (b->deadline_usec <= t->sent_usec)
                                b->deadline_usec = usec_add(t->sent_usec, p->config.timeout_usec);
                }
                b->was_sent = true;
                b->continues_run = i > 0 && p->gathered[i - 1]->lane == lane;
                lane->n_continuing += b->continues_run;
                o->sent_bytes += b->bytes.size;
                t->n_runs += !b->continues_run;
                lane->n_ready--;
                lane->n_sent++;  /* I2 */
                lane->error = 0; /* what was refused is being asked again */
                lane_enqueue(lane);
        }
        o->n_out += t->n_runs;
        p->sums.n_retries += is_repeated;
        outlet_watch_silence(o, t->sent_usec);
        return 1;
}

/* More requests would not be answered sooner; what waits instead fills its batches. */
static bool outlet_has_window(const struct outlet *o) {
        return o->producer->config.acks == PRODUCER_ACKS_NONE ||
               (o->n_transfers < PRODUCER_REQUESTS_MAX && o->n_out < PRODUCER_BATCHES_MAX);
}

/* Whether the next request should wait, and a timer is set for it (producer.h). */
static bool outlet_paces(struct outlet *o) {
        struct producer *p = o->producer;
        const struct lane *lane = list_first(&o->ready, struct lane, in_queue);
        usec_t usec = MIN(o->write_usec, o->ack_usec);

        if (!o->is_distant || o->is_urgent || o->n_transfers == 0 || p->config.linger_usec > 0 ||
            !lane || lane->n_ready > 0)
                return false;
        /* The last requests of the window are spread over the time until the first one returns. */
        if (o->n_transfers > PRODUCER_REQUESTS_MAX / 2)
                usec = MAX(usec, o->ack_usec / PRODUCER_REQUESTS_MAX);
        usec = o->sent_usec + usec + usec / PACE_MARGIN;
        return io_now(p->io) < usec && io_timer_set(p->io, &o->pace_timer, usec) >= 0;
}

static void outlet_pump(struct outlet *o);

static void on_pace(_unused_ struct io_timer *t, void *userdata) {
        outlet_pump(userdata);
}

/* The leader's session, if it may be sent something. */
static struct session *outlet_session(struct outlet *o) {
        struct roster *c = o->producer->roster;
        struct session *s = roster_session(c, o->shard);

        if (!s || s == o->session || o->n_transfers == 0)
                return s;
        /* Another connection to the same node does not matter; another node does (I8). */
        return session_is_up(o->session) &&
                               roster_session_node(c, s) == roster_session_node(c, o->session)
                       ? o->session
                       : NULL;
}

/* Nothing is under way. What the last leader alone had may be lost with him: this one may know nothing of
 * a lane's id. */
static void outlet_set_session(struct outlet *o, struct session *s) {
        struct producer *p = o->producer;

        assert(o->n_transfers == 0);

        o->session = s;
        o->connection = session_n_connections(s);
        o->round_trip_usec = session_round_trip_usec(s);
        o->ack_usec = o->sent_bytes = 0;
        if (p->config.acks != PRODUCER_ACKS_ALL)
                LIST_FOREACH(&p->lanes, lane, struct lane, all)
                        if (lane->outlet == o)
                                lane->is_introduced = false;
}

static void outlet_pump(struct outlet *o) {
        struct producer *p = o->producer;
        struct session *s;
        int r = 1;

        if (p->config.is_atomic && (!p->is_flushing || o->n_transfers > 0))
                return; /* I7 */
        if (list_is_empty(&o->ready) || !outlet_has_window(o))
                return;
        s = outlet_session(o);
        if (!s)
                return;

        if (s != o->session || session_n_connections(s) != o->connection)
                outlet_set_session(o, s);
        while (r > 0 && !session_is_full(s) && outlet_has_window(o) && !outlet_paces(o))
                r = outlet_send_one(o);

        if (r < 0 && !heap_node_is_linked(&p->retry_timer.node))
                (void) io_timer_set(
                        p->io, &p->retry_timer, usec_add(io_now(p->io), SESSION_BACKOFF_MIN_USEC));
}

void producer_pump(struct producer *p) {
        LIST_FOREACH(&p->outlets, o, struct outlet, link)
                outlet_pump(o);
}

/* Somebody else leads, and can be asked: what is under way here may never be answered (I8). */
static void outlet_give_up(struct outlet *o) {
        struct roster *c = o->producer->roster;
        struct session *s = roster_session(c, o->shard);

        if (!s || s == o->session || o->n_transfers == 0 || outlet_session(o))
                return;
        for (struct transfer *t; (t = list_first(&o->transfers, struct transfer, link));) {
                session_cancel(&t->request);
                transfer_finish(t, -ECONNRESET, /* answer= */ NULL);
        }
}

static void outlet_tell_waiting(struct outlet *o) {
        struct producer *p = o->producer;
        bool has_work = !list_is_empty(&o->ready) || o->n_transfers > 0;
        bool is_waiting = has_work && !roster_session(p->roster, o->shard);
        char text[CALL_TEXT_MAX];

        if (is_waiting == o->is_waiting)
                return;
        o->is_waiting = is_waiting;
        p->n_waiting += is_waiting ? 1u : -1u;
        if (!p->config.on_waiting || p->n_waiting > is_waiting)
                return; /* of several the first and the last */
        (void) roster_describe(p->roster, o->shard, text, sizeof(text));
        p->config.on_waiting(is_waiting, text, p->config.userdata);
}

void producer_look(struct producer *p) {
        LIST_FOREACH(&p->outlets, o, struct outlet, link) {
                outlet_give_up(o);
                outlet_tell_waiting(o);
                outlet_pump(o);
        }
}

static void on_silence(struct io_timer *t, void *userdata) {
        struct outlet *o = userdata;
        const struct transfer *oldest = list_first(&o->transfers, struct transfer, link);
        usec_t now = io_now(o->producer->io);

        (void) t;
        if (o->producer->config.acks == PRODUCER_ACKS_NONE) {
                roster_probe(o->producer->roster, o->shard); /* again after the next request */
                return;
        }
        if (!oldest)
                return;
        if (now < usec_add(oldest->sent_usec, ROSTER_SILENCE_USEC)) {
                outlet_watch_silence(o, oldest->sent_usec);
                return;
        }
        roster_on_silence(o->producer->roster, o->shard);
        outlet_watch_silence(o, now);
}

struct outlet *outlet_get(struct producer *p, uint64_t shard) {
        struct outlet *o;

        LIST_FOREACH(&p->outlets, other, struct outlet, link)
                if (other->shard == shard)
                        return other;

        o = new0(struct outlet, 1);
        if (!o)
                return NULL;
        o->producer = p;
        o->shard = shard;
        o->silence_timer = (struct io_timer){ .on_timer = on_silence, .userdata = o };
        o->pace_timer = (struct io_timer){ .on_timer = on_pace, .userdata = o };
        list_init(&o->ready);
        list_init(&o->transfers);
        list_append(&p->outlets, &o->link);
        return o;
}

void outlet_free(struct outlet *o) {
        assert(list_is_empty(&o->ready));

        LIST_FOREACH(&o->transfers, t, struct transfer, link) {
                session_cancel(&t->request);
                transfer_free(t);
        }
        io_timer_cancel(o->producer->io, &o->silence_timer);
        io_timer_cancel(o->producer->io, &o->pace_timer);
        list_remove(&o->link);
        mem_free(o);
}
