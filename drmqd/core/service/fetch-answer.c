/* SPDX-License-Identifier: Apache-2.0 */
/* Builds and sends the response to a fetch. The invariants are those of fetch.c. */
#include "base/alloc.h"
#include "batch/filler.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/service/fetch-chain.h"
#include "drmqd/core/service/fetch-internal.h"
#include "drmqd/core/service/fetch-size.h"
#include "proto/table.h"

/* Whether the fetch has waited for messages that may never reach this replica. */
static bool fetch_is_in_vain(const struct fetch *f, const struct fetch_item *item) {
        struct shard *s;

        return f->is_due && f->n_slices == 0 && item->error == DRMQ_ERROR_NONE &&
               broker_route(f->broker, item->partition_id, &s) == DRMQ_ERROR_NONE &&
               shard_is_cut_off(s);
}

static bool fetch_should_leave(const struct fetch *f, const struct fetch_item *item) {
        struct shard *s;

        return broker_slow_mark(f->broker, f->broker->shard_config.node_id) &&
               broker_route(f->broker, item->partition_id, &s) == DRMQ_ERROR_NONE &&
               broker_sheds_readers(f->broker, s);
}

/* Whether the next fetch of the session must visit the item, even if its partition does not change. */
static bool item_is_unfinished(const struct fetch_item *item) {
        return item->read || item->n_dead > 0 || item->error != DRMQ_ERROR_NONE ||
               item->awaits_cold || item->delivery > 0;
}

/* Whether the client of a session has yet to learn what @p reports. A partition's offsets only grow. */
static bool item_has_news(const struct fetch_item *item, const Drmq__Proto__FetchPartition *p) {
        const uint64_t before = item->entry->reported;

        item->entry->reported = 1 + p->first_offset + p->end_offset + p->stable_offset;
        return item->entry->reported != before || item_is_unfinished(item) || p->is_cut_off ||
               item->offset > p->end_offset;
}

/* Returns the id of the session, or 0. Partitions that were not reached come first next time. */
static uint32_t fetch_keep_session(struct fetch *f) {
        /* A superseded fetch has passed over partitions that have messages. */
        struct fetch_session *x = f->is_superseded ? NULL : TAKE_PTR(f->session);

        if (!x)
                return 0;
        for (size_t i = f->n_items; i-- > f->at;)
                fetch_entry_set_first(f->items[i].entry);
        for (size_t i = 0; i < f->at; i++)
                if (item_is_unfinished(f->items + i))
                        fetch_entry_set_pending(f->items[i].entry);
        x = fetch_session_release(x);
        return x ? x->id : 0;
}

static void fetch_fill_header(const struct fetch *f,
                              Drmq__Proto__FetchPartition *partitions,
                              Drmq__Proto__FetchPartition **pointers,
                              Drmq__Proto__Error *errors,
                              size_t *ret_n) {
        size_t n = 0;

        for (size_t i = 0; i < f->n_items; i++) {
                struct fetch_item *item = fetch_requested_item(f, i);
                Drmq__Proto__FetchPartition *p = partitions + n;
                struct shard *s;

                if (item->error == DRMQ_ERROR_NONE && !item->read && item->n_dead == 0 &&
                    f->n_slices > 0 && !item->entry)
                        continue;
                /* Omit the partitions of a session that this fetch has not reached. The session's
                 * next fetch begins with them. */
                if (item->entry && item->entry->reported != 0 && item >= f->items + f->at &&
                    f->n_slices > 0)
                        continue;
                /* Route the partition again, because a split or a deletion may have removed it
                 * during the read. Its bounds are then unknown. */
                if (item->error == DRMQ_ERROR_NONE)
                        item->error = broker_route(f->broker, item->partition_id, &s);
                drmq__proto__fetch_partition__init(p);
                p->partition_id = item->partition_id;
                partition_bounds(f->broker, item->partition_id, &p->first_offset, &p->end_offset);
                p->stable_offset = broker_stable_offset(f->broker, item->partition_id);
                p->high_watermark =
                        f->is_uncommitted ? p->end_offset
                                          : MAX(p->stable_offset, MIN(item->offset, p->end_offset));
                p->next_good_offset = item->next_good_offset;
                p->chain_offset = f->chain != 0 ? item->offset : 0;
                p->is_slow = fetch_should_leave(f, item);
                p->is_cut_off = p->is_slow || fetch_is_in_vain(f, item);
                if (item->entry && !item_has_news(item, p))
                        continue;
                if (item->error != DRMQ_ERROR_NONE) {
                        fetch_error_init(errors + n, f, item);
                        error_set_leader(errors + n, f->request, item->partition_id);
                        p->error = errors + n;
                        metrics_count_error(&f->broker->metrics, item->error);
                }
                pointers[n++] = p;
        }

        *ret_n = n;
}

/* Adds the messages that are sent to the metrics. */
static void fetch_count(const struct fetch *f, const struct fetch_item *item) {
        struct traffic t = {};
        const struct log_read_slice *slices;
        size_t n_slices;

        slices = log_read_slices(item->read, &n_slices);
        for (size_t k = 0; k < n_slices; k++) {
                if (!fetch_is_sent(item, slices + k) || slices[k].n_messages == 0)
                        continue;
                t.n_consumed += slices[k].n_messages;
                t.consumed_bytes += slices[k].batch.size;
        }
        metrics_add(&f->broker->metrics, item->partition_id, &t);
}

/* Describes an empty batch that stands for deleted messages. It is written at place @i of *@fillers,
 * which is allocated on first use. Returns false if there is no memory. */
static bool fill_deleted(const struct fetch *f,
                         const struct fetch_item *item,
                         struct offset_range range,
                         uint64_t term, /* 0: unknown */
                         struct buf **fillers,
                         size_t i,
                         struct fetch_slice *ret_row,
                         struct slice *ret_body) {
        uint8_t *p;

        if (!*fillers)
                *fillers = buf_new(f->n_slices * BATCH_HEADER_BYTES);
        if (!*fillers)
                return false;

        p = (*fillers)->data + i * BATCH_HEADER_BYTES;
        filler_make(p, MIN(range.end - range.first, FILLER_MESSAGES_MAX));
        batch_assign(p, (int64_t) range.first, (int32_t) (term & INT32_MAX));
        *ret_body = (struct slice){ .buf = *fillers, .data = p, .size = BATCH_HEADER_BYTES };
        *ret_row = (struct fetch_slice){
                .partition_id = le64_of(item->partition_id),
                .base_offset = le64_of(range.first),
                .term = le64_of(term),
                .batch_bytes = le32_of(BATCH_HEADER_BYTES),
        };
        return true;
}

/* Whether the batch has expired by the logged horizon. */
static bool is_deleted(const struct fetch *f,
                       const struct fetch_item *item,
                       const struct log_read_slice *slice,
                       struct offset_range *ret) {
        struct batch_view v;
        struct shard *s;

        if (f->member != 0 || broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE ||
            !s->state->policies.is_enabled ||
            batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return false;

        *ret = (struct offset_range){ slice->base_offset, (uint64_t) batch_next_offset(&v) };
        return slice->expires_at_ms <= s->state->policies.expiry_horizon_ms;
}

static int64_t append_time_of(const struct fetch *f,
                              const struct fetch_item *item,
                              const struct log_read_slice *slice) {
        struct shard *s;

        if (broker_metadata_state(f->broker)->n_mirrors == 0 ||
            broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                return slice->append_time_ms;
        return source_time_of(state_partition(s->state, item->partition_id),
                              slice->base_offset,
                              slice->append_time_ms);
}

/* Returns the number of rows; fewer than f->n_slices if there is no memory. */
static size_t fetch_fill_slices(const struct fetch *f,
                                struct fetch_slice *rows,
                                struct slice *body,
                                struct buf **fillers) {
        size_t n = 0;

        for (size_t i = 0; i < f->n_items; i++) {
                const struct fetch_item *item = fetch_requested_item(f, i);
                const struct log_read_slice *slices;
                struct offset_range range = { item->offset, item->offset + item->n_dead };
                size_t n_slices;

                if (item->n_dead > 0)
                        n += fill_deleted(f,
                                          item,
                                          range,
                                          /* term= */ 0,
                                          fillers,
                                          n,
                                          rows + n,
                                          body + n);
                if (!item->read)
                        continue;
                fetch_count(f, item);
                slices = log_read_slices(item->read, &n_slices);
                for (size_t k = 0; k < n_slices; k++) {
                        if (!fetch_is_sent(item, slices + k))
                                continue;
                        if (slices[k].expires_at_ms > 0 &&
                            is_deleted(f, item, slices + k, &range)) {
                                n += fill_deleted(f,
                                                  item,
                                                  range,
                                                  slices[k].term,
                                                  fillers,
                                                  n,
                                                  rows + n,
                                                  body + n);
                                continue;
                        }
                        body[n] = slices[k].batch;
                        rows[n++] = (struct fetch_slice){
                                .partition_id = le64_of(item->partition_id),
                                .base_offset = le64_of(slices[k].base_offset),
                                .term = le64_of(slices[k].term),
                                .append_time_ms =
                                        le64_of((uint64_t) append_time_of(f, item, slices + k)),
                                .not_before_ms = le64_of((uint64_t) slices[k].not_before_ms),
                                .expires_at_ms = le64_of((uint64_t) slices[k].expires_at_ms),
                                .batch_bytes = le32_of((uint32_t) slices[k].batch.size),
                                .priority = slices[k].priority,
                        };
                }
        }

        return n;
}

/* Ends the fetch's turn, and takes its request. */
static struct request *fetch_let_go(struct fetch *f) {
        struct conn *c = fetch_conn(f);
        struct request *r;

        assert(c); /* on_gone() frees it otherwise */

        fetch_end_turn(f);
        r = TAKE_PTR(f->request);
        r->on_gone = NULL;
        return r;
}

static void fetch_send(struct fetch *f,
                       struct request *r,
                       const void *answer,
                       const struct fetch_slice *rows,
                       const struct slice *body,
                       size_t n) {
        assert(f->charged_bytes >= f->n_bytes);
        budget_release(&f->broker->fetches, f->charged_bytes - f->n_bytes);
        r->conn->fetched_bytes += f->n_bytes; /* until it is sent */
        f->charged_bytes = 0;
        histogram_add(&f->broker->metrics.fetch_usec,
                      usec_sub(io_now(f->broker->io), f->begun_usec));
        request_answer(r, answer, rows, n * sizeof(rows[0]), body, n);
        fetch_free(f);
}

void fetch_fail(struct fetch *f) {
        struct request *r;

        fetch_receive_return(f, /* is_all= */ true);
        if (f->member != 0)
                fetch_member_send_again(f);
        r = fetch_let_go(f);
        fetch_free(f);
        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

static void
member_answer(struct fetch *f, const struct fetch_slice *rows, const struct slice *body, size_t n) {
        const size_t n_max = f->n_slices + 1;
        _cleanup_(mem_freep) Drmq__Proto__GroupDelivery *deliveries =
                new (Drmq__Proto__GroupDelivery, n_max);
        _cleanup_(mem_freep) Drmq__Proto__GroupDelivery **pointers =
                new (Drmq__Proto__GroupDelivery *, n_max);
        _cleanup_(mem_freep) Drmq__Proto__GroupFetchPartition *partitions =
                new (Drmq__Proto__GroupFetchPartition, f->n_items);
        _cleanup_(mem_freep) Drmq__Proto__GroupFetchPartition **partition_pointers =
                new (Drmq__Proto__GroupFetchPartition *, f->n_items);
        _cleanup_(mem_freep) Drmq__Proto__Error *errors = new (Drmq__Proto__Error, f->n_items);
        _cleanup_(byte_writer_done) struct byte_writer ids = {};
        Drmq__Proto__GroupFetchResponse answer = DRMQ__PROTO__GROUP_FETCH_RESPONSE__INIT;
        struct request *r;

        if (!deliveries || !pointers || !partitions || !partition_pointers || !errors) {
                fetch_fail(f);
                return;
        }
        answer.n_delivery = fetch_member_fill_deliveries(f, deliveries, pointers);
        answer.delivery = pointers;
        if (f->is_receive)
                deliveries_add_ids(broker_find_shard(f->broker, f->receive.shard), &answer, &ids);
        else if (f->wants_ids && deliveries_add_member_ids(f->broker, &answer, &ids) < 0) {
                fetch_fail(f);
                return;
        }
        answer.n_partition =
                fetch_member_fill_partitions(f, partitions, partition_pointers, errors);
        answer.partition = partition_pointers;
        answer.session = fetch_keep_session(f);
        answer.has_waited = f->receive.has_waited;
        answer.must_repeat = n == 0 && (f->receive.has_leases || f->receive.must_repeat);
        fetch_receive_return(f, /* is_all= */ false);
        r = fetch_let_go(f);
        fetch_send(f, r, &answer, rows, body, n);
}

void fetch_answer(struct fetch *f) {
        _cleanup_(mem_freep) Drmq__Proto__FetchPartition *partitions =
                new (Drmq__Proto__FetchPartition, f->n_items);
        _cleanup_(mem_freep) Drmq__Proto__FetchPartition **pointers =
                new (Drmq__Proto__FetchPartition *, f->n_items);
        _cleanup_(mem_freep) Drmq__Proto__Error *errors = new (Drmq__Proto__Error, f->n_items);
        _cleanup_(mem_freep) struct fetch_slice *rows = new (struct fetch_slice, f->n_slices + 1);
        _cleanup_(mem_freep) struct slice *body = new (struct slice, f->n_slices + 1);
        _cleanup_(buf_unrefp) struct buf *fillers = NULL;
        Drmq__Proto__FetchResponse answer = DRMQ__PROTO__FETCH_RESPONSE__INIT;
        const enum drmq_error refusal = fetch_receive_refusal(f);
        struct request *r;
        size_t n;

        if (refusal != DRMQ_ERROR_NONE) {
                r = fetch_let_go(f);
                request_fail_of(r, f->receive.shard, refusal, "%s", drmq_error_text(refusal));
                fetch_free(f);
                return;
        }
        if (!partitions || !pointers || !errors || !rows || !body) {
                fetch_fail(f);
                return;
        }

        n = fetch_fill_slices(f, rows, body, &fillers);
        assert(n <= f->n_slices);
        if (n < f->n_slices) {
                fetch_fail(f);
                return;
        }
        if (f->member != 0) {
                member_answer(f, rows, body, n);
                return;
        }
        fetch_chain_record(f, rows, body, n);
        fetch_fill_header(f, partitions, pointers, errors, &answer.n_partition);
        read_ahead_start(f, fetch_size_adapt(f));
        answer.session = fetch_keep_session(f);
        r = fetch_let_go(f);
        answer.partition = pointers;
        fetch_send(f, r, &answer, rows, body, n);
}

/* The response names each partition's leader, if that is known. */
void fetch_refuse(struct fetch *f) {
        for (size_t i = 0; i < f->n_items; i++) {
                struct fetch_item *item = f->items + i;
                struct shard *s;

                item->error = broker_route(f->broker, item->partition_id, &s);
                if (item->error == DRMQ_ERROR_NONE)
                        item->error = broker_refusal(f->broker, s);
        }
        fetch_answer(f);
}
