/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetch: batches as they are on disk, from an offset up to the high watermark, gathered by
 * reference; a long poll where there is nothing.
 *
 * A fetch goes: its connection's turn (one answer of a connection is on its way at a time) -> room
 * in the fetch budget -> reading, on the loop as long as the page cache has the bytes, else in a
 * job -> answer. Where nothing is there it parks, watches its partitions, and begins anew when one
 * of them moves or its time is up.
 *
 * One answer takes at most half of what is left of the budget, or FETCH_SHARE_BYTES_MIN: however
 * many readers take nothing of their answers, there is a share for the next one, and one so small
 * is in the socket, not here. A batch that is larger than the share is sent all the same, so jobs,
 * which may find such ones, are few at a time, and none begins while the budget is exceeded.
 *
 *  I1  A fetch is in exactly one stage; only FETCH_READING holds a charge of the budget.
 *  I2  What is handed out lies below the high watermark: it is applied, so committed. Unless the fetch
 *      asks for uncommitted data, it also lies below the last stable offset, and was not aborted.
 *  I3  What a fetch itself takes is charged to the requests, but to the polls while it is parked:
 *      who waits for messages, however many, keeps nobody's request out. Past that limit a fetch is
 *      answered with nothing instead of parked.
 *  I4  Evicted messages that are not in the cache (cold/read.h) hold up no other partition. A fetch that has
 *      nothing else waits for them, even past its time, and then reports a retriable error.
 *  I5  If the node ends a fetch before the client's limit, the next one begins with the partitions that were not
 *      reached. Without a session, the response is still in the order of the request.
 *
 * What a member of groups reads, and what is left out of it, says fetch-member.c.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "batch/prefetch.h"
#include "batch/filler.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/envelopes.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/service/excerpts.h"
#include "drmqd/core/service/fetch-chain.h"
#include "drmqd/core/service/fetch-internal.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "drmqd/core/service/service.h"
#include "log/row-cache.h"
#include "proto/table.h"

#define FETCH_WANTS_MAX 65536u
#define FETCH_BYTES_MAX REQUEST_BYTES_MAX
/* Past this nothing is read behind it: what comes may be one batch of the largest size, or as much as was asked
 * for and LOG_READ_OVER_BYTES, and an answer has a limit. */
#define FETCH_MORE_BYTES_MAX (FRAME_BYTES_MAX - REQUEST_BYTES_MAX - (UINT32_C(1) << 20))
/* After so many reads of one fetch on the loop a job has the next one, and others their turn. */
#define READS_IN_TURN_MAX 64u
/* So many places are known, as a power of two. One that another has taken costs its reader a search. */
#define HINTS_BITS 12u
/* What may be asked of the fetch budget also when it is full, up to an eighth above it. */
#define FETCH_SHARE_BYTES_MIN (UINT32_C(64) << 10)
/* The pool has fewer threads: the others are there when one is done. */
#define FETCH_JOBS_MAX 8u
/* A quarter of the shortest lease. */
#define READ_USEC (250 * USEC_PER_MSEC)
/* So many runs of a partition are sent to a member at a time, where it asks for few partitions. */
#define MEMBER_RUNS_MAX 16u
#define MEMBER_ITEMS_MAX 64u
/* Priorities and a limit per key cut leases into short runs. This many can be sent at once. */
#define MEMBER_SHORT_RUNS_MAX 512u
/* Unsent bytes of other responses that a member's fetch need not wait for. */
#define MEMBER_AHEAD_BYTES 4096u
/* Who was sent to other replicas and is back so soon has found nothing there. */
#define SENT_ON_USEC (1 * USEC_PER_SEC)

/* I4 */
#define COLD_WAIT_USEC (1 * USEC_PER_SEC)
/* A reader learns from the response that the node is slow, so it must not wait long for one. */
#define SLOW_WAIT_MS 250u

/* Where a fetch ended: there the next one begins, of the same reader or, where a group shares the partition,
 * of another member. */
struct hint {
        uint64_t partition_id;
        struct log_position position;
};

static void fetch_try(struct fetch *f);
static void fetch_read(struct fetch *f);

/* Hints */

static struct hint *hint_at(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        const uint64_t spread =
                UINT64_C(0x9e3779b97f4a7c15); /* 2^64 by the golden ratio (Knuth, 6.4) */

        return b->hints + ((partition_id * spread + offset) * spread >> (64 - HINTS_BITS));
}

static const struct log_position *
hint_get(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        const struct hint *h = b->hints ? hint_at(b, partition_id, offset) : NULL;

        return h && h->partition_id == partition_id && h->position.offset == offset ? &h->position
                                                                                    : NULL;
}

/* Only a hint: without memory there is none. */
static void hint_set(struct broker *b, uint64_t partition_id, const struct log_position *position) {
        if (position->pos == 0)
                return; /* it was not read from a segment */
        if (!b->hints)
                b->hints = new0(struct hint, 1u << HINTS_BITS);
        if (b->hints)
                *hint_at(b, partition_id, position->offset) = (struct hint){
                        .partition_id = partition_id,
                        .position = *position,
                };
}

/* Life of a fetch */

static void fetch_leave_queue(struct fetch *f) {
        if (f->waits_for_job)
                f->broker->waiting_job_bytes -= f->charged_bytes;
        f->waits_for_job = false;
        list_remove(&f->queue);
}

static void fetch_free(struct fetch *f) {
        assert(!io_job_is_pending(&f->job));

        io_timer_cancel(f->broker->io, &f->timeout);
        io_timer_cancel(f->broker->io, &f->overdue);
        round_free(f->round);
        cold_waiter_cancel(&f->cold);
        for (size_t i = 0; i < f->n_items; i++) {
                watch_cancel(&f->items[i].watch);
                log_read_free(f->items[i].read);
        }
        fetch_leave_queue(f);
        list_remove(&f->all);
        budget_release(&f->broker->fetches, f->charged_bytes);
        if (f->is_poll)
                budget_release(&f->broker->polls, f->memory_bytes);
        fetch_session_free(f->session);
        if (f->items != f->own_items)
                mem_free(f->items);
        mem_free(f);
}

/* The connection's next fetch may have its turn. */
static void fetch_end_turn(struct fetch *f) {
        struct conn *c = fetch_conn(f);

        if (f->stage == FETCH_READING && c) {
                c->is_fetching = false;
                conn_touch(c);
        }
}

static void fetch_on_gone(struct request *r) {
        struct fetch *f = r->userdata;

        f->request = NULL;
        fetch_receive_return(f, /* is_all= */ true);
        if (!io_job_is_pending(&f->job))
                fetch_free(f);
        request_drop(r);
}

/* ---- Answers ---- */

/* Returns the item that has place @i in the request (I5). */
static struct fetch_item *requested_item(const struct fetch *f, size_t i) {
        return f->items + (i < f->n_rotated ? f->n_items + i : i) - f->n_rotated;
}

/* It has waited for what may never come here. */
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
                struct fetch_item *item = requested_item(f, i);
                Drmq__Proto__FetchPartition *p = partitions + n;
                struct shard *s;

                if (item->error == DRMQ_ERROR_NONE && !item->read && item->n_dead == 0 &&
                    f->n_slices > 0 && !item->entry)
                        continue;
                /* A split or a deletion may have taken the partition during the read, and its bounds with it. */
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

/* What is sent, by the headers of its batches. */
static void fetch_count(const struct fetch *f, const struct fetch_item *item) {
        struct traffic t = {};
        const struct log_read_slice *slices;
        size_t n_slices;

        slices = log_read_slices(item->read, &n_slices);
        for (size_t k = 0; k < n_slices; k++) {
                struct batch_view v;

                batch_prefetch(slices[MIN(k + BATCH_PREFETCH_AHEAD, n_slices - 1)].batch.data);
                if (!fetch_is_sent(item, slices + k) ||
                    batch_view_init(slices[k].batch.data, slices[k].batch.size, &v) < 0 ||
                    batch_is_control(&v))
                        continue;
                t.n_consumed += (uint64_t) v.n_records;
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
                const struct fetch_item *item = requested_item(f, i);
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

/* What is read is on its way now. */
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

static void fetch_fail(struct fetch *f) {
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

/* Answers and frees. */
static void fetch_answer(struct fetch *f) {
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
        read_ahead_start(f);
        answer.session = fetch_keep_session(f);
        r = fetch_let_go(f);
        answer.partition = pointers;
        fetch_send(f, r, &answer, rows, body, n);
}

/* The bytes that have ever been appended to the partitions of a fetch. */
static uint64_t fetch_appended_bytes(const struct fetch *f) {
        uint64_t n_bytes = 0;

        for (size_t i = 0; i < f->n_items; i++) {
                const struct partition *p = NULL;
                struct shard *s;

                if (broker_route(f->broker, f->items[i].partition_id, &s) == DRMQ_ERROR_NONE)
                        p = state_partition(s->state, f->items[i].partition_id);
                n_bytes += p ? p->n_bytes : 0;
        }
        return n_bytes;
}

/* Whether the fetch has read all there is, and that is less than min_bytes. If so, it drops what it
 * has read and notes how much more must be appended. */
static bool fetch_falls_short(struct fetch *f) {
        size_t n_bytes = 0;

        if (f->min_bytes <= 1 || f->at < f->n_items || f->broker->stage != BROKER_SERVING)
                return false;
        for (size_t i = 0; i < f->n_items; i++) {
                const struct fetch_item *item = f->items + i;
                const struct log_read_slice *slices;
                struct log_position position;
                uint64_t first, next;
                size_t n;

                if (item->n_dead > 0)
                        return false;
                if (!item->read)
                        continue;
                log_read_position(item->read, &position);
                partition_bounds(f->broker, item->partition_id, &first, &next);
                if (position.offset < next)
                        return false;
                for (slices = log_read_slices(item->read, &n); n > 0; n--)
                        n_bytes += slices[n - 1].batch.size;
        }
        /* An idle partition may have received messages during a job, and nobody was watching. */
        if (n_bytes >= f->min_bytes ||
            (f->has_waited && fetch_appended_bytes(f) != f->appended_bytes))
                return false;

        for (size_t i = 0; i < f->n_items; i++)
                f->items[i].read = log_read_free(f->items[i].read);
        f->n_bytes = f->n_slices = 0;
        f->missing_bytes = f->min_bytes - n_bytes;
        return true;
}

/* Until enough has been appended, reading again would be wasted. */
static bool fetch_lacks_bytes(const struct fetch *f) {
        return f->missing_bytes > 0 &&
               fetch_appended_bytes(f) - f->appended_bytes < f->missing_bytes;
}

static int fetch_item_watch(struct fetch *f, struct fetch_item *item);

static void fetch_on_change(struct watch *w) {
        struct fetch_item *item = CONTAINER_OF(w, struct fetch_item, watch);
        struct fetch *f = item->fetch;

        if (fetch_lacks_bytes(f) && fetch_item_watch(f, item) >= 0)
                return;
        fetch_try(f);
}

static void fetch_on_timeout(struct io_timer *t, void *userdata) {
        struct fetch *f = userdata;
        struct broker *b = f->broker;

        (void) t;
        f->is_due = true;
        if (f->stage == FETCH_PARKED)
                fetch_try(f);
        broker_settle(b);
}

/* Whether an item is another run of what the one before it reads: only a member has such ones. */
static bool is_same_want(const struct fetch *f, const struct fetch_item *item) {
        return f->member != 0 && item > f->items && item[-1].partition_id == item->partition_id &&
               item[-1].group_id == item->group_id;
}

/* Return: 0; -ENOMEM. */
static int fetch_item_watch(struct fetch *f, struct fetch_item *item) {
        struct shard *s;

        if (is_same_want(f, item))
                return 0; /* the one before watches for it */
        /* What cannot be watched has an error: it is not parked. */
        if (broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                return -ENXIO;
        if (f->member != 0) {
                /* Those of one shard stand together: one of them watches for all. */
                if (item > f->items &&
                    broker_shard_number(f->broker, item[-1].partition_id) == s->number)
                        return 0;
                return watches_add(&s->member_watches, &item->watch, f->member, fetch_on_change);
        }
        return watches_add(&s->watches, &item->watch, item->partition_id, fetch_on_change);
}

static void fetch_on_cold(struct cold_waiter *w) {
        fetch_try(CONTAINER_OF(w, struct fetch, cold));
}

/* The fetch resumes at the end of the event, because one entry of the log can change many partitions. */
static void fetch_on_pending(struct fetch *f) {
        if (f->stage != FETCH_PARKED || !list_is_empty(&f->queue))
                return;
        list_append(&f->request->conn->fetches, &f->queue);
        conn_touch(f->request->conn);
}

static void fetch_park(struct fetch *f) {
        f->round = round_free(f->round);
        budget_release(&f->broker->fetches, f->charged_bytes);
        f->charged_bytes = 0;
        fetch_end_turn(f);
        f->stage = FETCH_PARKED;
        if (reserve_charge_poll(f->broker, fetch_conn(f), f->memory_bytes) < 0) {
                f->is_due = true;
                fetch_answer(f);
                return;
        }
        f->is_poll = true; /* I3 */
        request_recharge(f->request, 0);
        if (f->cold_error < 0)
                cold_cache_wait(f->broker->cold_cache, &f->cold, fetch_on_cold);
        if (f->session && !list_is_empty(&f->session->pending))
                fetch_on_pending(f);
        for (size_t i = 0; !f->session && i < f->n_items; i++)
                if (fetch_item_watch(f, f->items + i) < 0) {
                        f->is_due = true; /* cannot watch: answer with nothing now */
                        fetch_answer(f);
                        return;
                }
}

/* Reading */

/* @n_bytes: so many of what is charged do not count. */
static bool is_exceeded(const struct budget *fetches, size_t n_bytes) {
        return fetches->used_bytes - n_bytes >= fetches->limit_bytes + fetches->limit_bytes / 8;
}

bool fetches_wait(const struct broker *b) {
        return !list_is_empty(&b->waiting_fetches) || !list_is_empty(&b->waiting_jobs);
}

bool fetch_charge(struct broker *b, size_t n_bytes) {
        if (budget_charge(&b->fetches, n_bytes) >= 0)
                return true;
        if (is_exceeded(&b->fetches, 0))
                return false;

        budget_charge_forced(&b->fetches, n_bytes);
        return true;
}

static size_t fetch_share(const struct fetch *f) {
        const struct budget *b = &f->broker->fetches;
        size_t left_bytes = b->limit_bytes - MIN(b->used_bytes, b->limit_bytes);

        return MIN(f->max_bytes, MAX(left_bytes / 2, (size_t) FETCH_SHARE_BYTES_MIN));
}

static void fetch_submit_jobs(struct broker *b) {
        struct fetch *f;

        /* Those that wait do not wait for each other. */
        while (b->n_fetch_jobs < FETCH_JOBS_MAX &&
               !is_exceeded(&b->fetches, b->waiting_job_bytes)) {
                f = list_first(&b->waiting_jobs, struct fetch, queue);
                if (!f)
                        return;
                fetch_leave_queue(f);
                b->n_fetch_jobs++;
                io_submit(b->io, IO_LANE_READ, &f->job);
        }
}

static int fetch_job_run(struct io_job *job) {
        struct fetch *f = CONTAINER_OF(job, struct fetch, job);
        struct log_read *read = f->items[f->at].read;

        return read ? log_read_run(read, /* may_block= */ true)
                    : round_run(f->round, /* may_block= */ true);
}

/* For now, or for ever. Who need not read from the leader does not wait until it is repaired, unless the
 * others do not have it either: then nobody else may tell him to pause. */
static enum drmq_error fetch_unreadable(const struct fetch *f, const struct fetch_item *item) {
        enum drmq_error error = broker_unreadable(f->broker, item->partition_id, item->read);
        const usec_t now = io_now(f->broker->io);
        struct conn *c = fetch_conn(f);

        if (error != DRMQ_ERROR_BUSY || f->from_leader)
                return error;
        if (f->begun_usec > c->sent_on_usec && now < usec_add(c->sent_on_usec, SENT_ON_USEC))
                return error;
        c->sent_on_usec = now;
        return DRMQ_ERROR_NOT_LEADER;
}

/* Empties the aborted batches of a read (I2). For a member it also empties the markers, because released
 * members do not skip them. Return: 1; -ERANGE the offset was deleted during the read; -ENOMEM. */
static int fetch_hide_aborted(const struct fetch *f, const struct fetch_item *item) {
        size_t n;
        const struct log_read_slice *slices = log_read_slices(item->read, &n);

        for (size_t i = 0; !f->is_uncommitted && i < n; i++) {
                const struct batch_header *h = (const struct batch_header *) slices[i].batch.data;
                uint64_t first, next;
                struct batch_view v;
                struct shard *s;

                if (!(be16_get(h->attributes) & BATCH_TRANSACTIONAL) ||
                    batch_view_init(h, slices[i].batch.size, &v) < 0)
                        continue;
                if (broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                        return -ESTALE;
                partition_bounds(f->broker, item->partition_id, &first, &next);
                if (f->member == 0 && item->offset < first)
                        return -ERANGE;
                if ((transaction_batch_is_aborted(s->state, item->partition_id, &v) ||
                     (f->member != 0 && batch_is_control(&v))) &&
                    log_read_hide(item->read, i) < 0)
                        return -ENOMEM;
        }
        return 1;
}

/* What became of the item at hand. */
static void fetch_on_read(struct fetch *f, int r) {
        struct fetch_item *item = f->items + f->at;
        struct log_position position;
        uint64_t index;

        if (r > 0 && log_read_report(item->read))
                f->awaits_rows = true;
        if (r > 0)
                r = fetch_hide_aborted(f, item);
        if (r > 0 && !f->with_envelopes)
                r = envelopes_open(item->read, fetch_member_group(f, item));
        if (r > 0) {
                size_t n_slices, n_bytes;

                fetch_member_cache(f, item);
                n_bytes = log_read_bytes(item->read);
                (void) log_read_slices(item->read, &n_slices);
                log_read_position(item->read, &position);
                if (f->member != 0) {
                        n_slices = fetch_member_on_read(f, item, position.offset);
                        if (n_slices == 0) {
                                item->read = log_read_free(item->read);
                                return; /* to what comes next for this one */
                        }
                }
                f->n_slices += n_slices;
                f->n_bytes += n_bytes;
                hint_set(f->broker, item->partition_id, &position);
                if (f->n_bytes > f->charged_bytes) {
                        budget_charge_forced(&f->broker->fetches, f->n_bytes - f->charged_bytes);
                        f->charged_bytes = f->n_bytes;
                }
        } else {
                if (r == -EBADMSG || r == -EIO) {
                        item->error = fetch_unreadable(f, item);
                        log_read_damage(item->read, &index, &item->next_good_offset);
                } else if (r == 0)
                        /* I2: it was there once, and the log ends before it */
                        item->error = fetch_unreadable(f, item);
                else if (r < 0)
                        item->error = drmq_error_from_errno(r);
                item->read = log_read_free(item->read);
                if (f->member != 0 && item->error == DRMQ_ERROR_DAMAGED) {
                        fetch_member_on_damage(f, item);
                        return; /* to what comes next for this one */
                }
        }
        f->at++;
}

static void fetch_job_done(struct io_job *job, int r) {
        struct fetch *f = CONTAINER_OF(job, struct fetch, job);
        struct broker *b = f->broker;

        b->n_fetch_jobs--;
        if (!f->request)
                fetch_free(f);
        else {
                if (!f->items[f->at].read)
                        f->items[f->at].read = round_take_first(f->round);
                fetch_on_read(f, r);
                fetch_read(f);
        }
        broker_settle(b);
}

/* Return: whether the item has something to be read; where, and up to which offset. */
static bool fetch_item_check(struct fetch *f,
                             struct fetch_item *item,
                             struct shard **ret_shard,
                             uint64_t *ret_limit) {
        uint64_t first, next;

        item->error = broker_route(f->broker, item->partition_id, ret_shard);
        if (item->error == DRMQ_ERROR_NONE) {
                partition_bounds(f->broker, item->partition_id, &first, &next);
                if (item->offset >= next && item->offset >= first &&
                    !shard_knows_its_end(*ret_shard))
                        /* it may have been, and will not come */
                        item->error = fetch_unreadable(f, item);
                else if (f->from_leader && !shard_is_writable(*ret_shard))
                        item->error = broker_refusal(f->broker, *ret_shard);
                else if (item->offset > next && !shard_is_writable(*ret_shard))
                        ; /* it has not come here yet */
                else if (item->offset < first || item->offset > next)
                        item->error = DRMQ_ERROR_OFFSET_OUT_OF_RANGE;
                *ret_limit = next;
                if (!f->is_uncommitted && (*ret_shard)->state->transactions.n_open_writers > 0)
                        *ret_limit = MIN(next,
                                         broker_stable_offset(f->broker, item->partition_id) +
                                                 BUG(STABLE_INCLUSIVE));
        }

        return item->error == DRMQ_ERROR_NONE && item->offset < *ret_limit;
}

/* Keeps a read out of dead ranges. Returns true if the item begins in one, and needs no read. */
static bool
fetch_skip_dead(struct fetch *f, struct fetch_item *item, const struct shard *s, uint64_t *limit) {
        const struct partition *p = state_partition(s->state, item->partition_id);
        const struct offset_range *dead = p ? partition_dead_from(p, item->offset) : NULL;

        if (!dead)
                return false;
        if (dead->first > item->offset) {
                *limit = MIN(*limit, dead->first);
                return false;
        }
        if (f->member != 0)
                return false;
        item->n_dead = dead->end - item->offset;
        f->n_slices++;
        return true;
}

/* The node stops: says of each partition who leads it, as far as that is known. */
static void fetch_refuse(struct fetch *f) {
        for (size_t i = 0; i < f->n_items; i++) {
                struct fetch_item *item = f->items + i;
                struct shard *s;

                item->error = broker_route(f->broker, item->partition_id, &s);
                if (item->error == DRMQ_ERROR_NONE)
                        item->error = broker_refusal(f->broker, s);
        }
        fetch_answer(f);
}

/* The item at hand has nothing to be read, or an error: so have the other runs of the same want. */
static void fetch_pass(struct fetch *f) {
        f->at++;
        while (f->at < f->n_items && is_same_want(f, f->items + f->at))
                f->at++;
}

/* What items said was of an earlier look. */
static void fetch_rewind(struct fetch *f) {
        f->at = 0;
        f->has_waited = false;
        f->cold_error = 0;
        for (size_t i = 0; i < f->n_items; i++) {
                f->items[i].why_paused = NULL;
                f->items[i].awaits_cold = false;
        }
}

/* I4. Passes over the current item, whose read has failed with @error. */
static void fetch_pass_cold(struct fetch *f, int error) {
        struct fetch_item *item = f->items + f->at;

        item->read = log_read_free(item->read);
        item->awaits_cold = true;
        if (f->cold_error != IO_BUCKET_FAILED)
                f->cold_error = error;
        if (f->cold.due_usec == 0)
                f->cold.due_usec = usec_add(io_now(f->broker->io), COLD_WAIT_USEC);
        fetch_member_await_cold(f, item);
        fetch_pass(f);
}

/* I4. Returns whether the fetch has waited long enough for cold data. If so, those items get their error. */
static bool fetch_gives_up_cold(struct fetch *f) {
        if (f->cold_error == 0 || (io_now(f->broker->io) < f->cold.due_usec &&
                                   !(f->is_due && f->cold_error == IO_BUCKET_FAILED)))
                return false;

        for (size_t i = 0; i < f->n_items; i++)
                if (f->items[i].awaits_cold)
                        f->items[i].error = DRMQ_ERROR_BUSY;
        return true;
}

/* On a slow disk or a busy machine, many reads could take longer than a member's leases or a client's timeout, and the
 * reader would never receive anything. Such a fetch therefore responds with what it has. */
static bool fetch_is_overdue(const struct fetch *f) {
        return f->has_waited && f->n_slices > 0 && io_now(f->broker->io) >= f->overdue_usec;
}

size_t fetch_bytes_max(const struct fetch *f) {
        return MIN(f->share_bytes, (size_t) FETCH_MORE_BYTES_MAX);
}

static void fetch_unstall(struct fetch *f) {
        list_remove(&f->queue);
        io_timer_cancel(f->broker->io, &f->overdue);
        f->awaits_rows = false;
        f->n_reads = 0;
        fetch_read(f);
}

static void fetch_on_overdue(_unused_ struct io_timer *t, void *userdata) {
        struct fetch *f = userdata;
        struct broker *b = f->broker;

        fetch_unstall(f);
        broker_settle(b);
}

void fetch_resume_stalled(void *broker) {
        struct broker *b = broker;
        struct list stalled;
        struct fetch *f;

        list_init(&stalled);
        while ((f = list_pop(&b->stalled_fetches, struct fetch, queue)))
                list_append(&stalled, &f->queue);
        while ((f = list_first(&stalled, struct fetch, queue)))
                fetch_unstall(f);
        broker_settle(b);
}

/* Returns true if the fetch now waits for a job that is not its own, because that makes its reads cheaper. */
static bool fetch_stalls(struct fetch *f) {
        struct broker *b = f->broker;
        const bool awaits_rows = f->awaits_rows && row_cache_is_scanning(b->row_cache) &&
                                 io_timer_set(b->io, &f->overdue, f->overdue_usec) >= 0;

        if (!awaits_rows && (f->at > 0 || read_ahead_adopt(f) != -EAGAIN))
                return false;
        f->has_waited = true;
        list_append(&b->stalled_fetches, &f->queue);
        return true;
}

/* Reads the current item up to @limit. Returns as log_read_run(). After -EAGAIN, the item has a read for a job to run, or
 * else the fetch has a new round. */
static int fetch_read_item(struct fetch *f, struct shard *s, uint64_t limit) {
        struct fetch_item *item = f->items + f->at;
        bool has_turn;
        int r;

        if (fetch_member_read_cached(f, item))
                return 1;
        has_turn = f->n_reads++ < READS_IN_TURN_MAX;
        if (round_prepare(f, s, limit)) {
                r = has_turn ? round_run(f->round, /* may_block= */ false) : -EAGAIN;
                if (r != -EAGAIN)
                        item->read = round_take_first(f->round);
                return r;
        }

        r = shard_log_read(
                s->log,
                item->partition_id,
                item->offset,
                limit,
                MIN(MIN(f->share_bytes - f->n_bytes, item->max_bytes), round_part_bytes(f->round)),
                hint_get(f->broker, item->partition_id, item->offset),
                &item->read);
        if (r >= 0)
                r = cold_fill(f->broker, s, item->read);
        if (r != 0)
                return r;
        return has_turn ? log_read_run(item->read, /* may_block= */ false) : -EAGAIN;
}

/* Reads item after item until there is enough, then answers. May hand over to a job and return. */
static void fetch_read(struct fetch *f) {
        struct shard *s = NULL;
        bool has_news = false;
        uint64_t limit = 0;
        int r;

        while (f->at < f->n_items && f->n_bytes < fetch_bytes_max(f)) {
                struct fetch_item *item = f->items + f->at;
                /* An overdue fetch starts no further read, but it takes those that its round has done. */
                const bool is_overdue = fetch_is_overdue(f);

                if (is_overdue && round_is_empty(f->round))
                        break;
                if (!is_overdue && fetch_stalls(f))
                        return;
                if (!(f->member != 0 ? fetch_member_item_check(f, item, &s, &limit)
                                     : fetch_item_check(f, item, &s, &limit)) ||
                    fetch_skip_dead(f, item, s, &limit)) {
                        if (f->member != 0 && item->error == DRMQ_ERROR_NONE &&
                            fetch_member_awaits_cold_keys(item, s))
                                fetch_pass_cold(f, -EREMOTE);
                        else
                                fetch_pass(f);
                        continue;
                }

                item->read = round_take(f->round, item, limit);
                if (!item->read && is_overdue)
                        break;
                r = item->read ? 1 : fetch_read_item(f, s, limit);
                if (cold_is_unavailable(r)) {
                        fetch_pass_cold(f, r);
                        continue;
                }
                if (r == -EAGAIN) {
                        f->n_reads = 0;
                        f->waits_for_job = f->has_waited = true;
                        f->broker->waiting_job_bytes += f->charged_bytes;
                        list_append(&f->broker->waiting_jobs, &f->queue);
                        fetch_submit_jobs(f->broker);
                        return;
                }
                fetch_on_read(f, r);
        }
        if (f->at < f->n_items && f->n_bytes < f->max_bytes && f->member == 0 && !f->session)
                fetch_conn(f)->unread_partition_id = f->items[f->at].partition_id; /* I5 */

        for (size_t i = 0; i < f->n_items; i++)
                has_news =
                        has_news || f->items[i].error != DRMQ_ERROR_NONE || f->items[i].has_removed;
        if (f->member != 0 && f->has_waited)
                fetch_member_drop_ended(f);
        if (f->n_slices > 0 && !has_news && !f->is_due && fetch_falls_short(f))
                fetch_park(f);
        else if (f->n_slices > 0 || has_news || fetch_gives_up_cold(f) ||
                 (f->is_due && f->cold_error == 0))
                fetch_answer(f);
        else if (f->broker->stage != BROKER_SERVING)
                fetch_refuse(f);
        else if (f->has_waited) {
                /* What was read is not to be sent; of what came meanwhile nobody has told. */
                fetch_rewind(f);
                fetch_read(f);
        } else
                fetch_park(f);
}

/* An acknowledgement is answered when the next lease is assigned. The member's fetch does not wait for that
 * short response to be sent, so that both take one write. */
static bool fetch_has_turn(const struct fetch *f, const struct conn *c) {
        return !c->is_fetching &&
               (c->out.n_bytes == 0 || (f->member != 0 && c->out.n_bytes <= MEMBER_AHEAD_BYTES &&
                                        c->fetched_bytes == 0 && list_is_empty(&c->fetches)));
}

/* Returns how many runs of each of @n partitions a member's fetch needs, given that it has @n_runs so far. */
static size_t member_n_runs(
        struct broker *b, uint64_t member, const struct group_want *want, size_t n, size_t n_runs) {
        n_runs = MAX(n_runs, MIN((size_t) MEMBER_RUNS_MAX, MEMBER_ITEMS_MAX / n));
        if (n_runs >= MEMBER_SHORT_RUNS_MAX / n)
                return n_runs;
        return MIN(MAX(n_runs, fetch_member_n_short_runs(b, want, member)),
                   MEMBER_SHORT_RUNS_MAX / n);
}

/* Replaces the items by the session's partitions that may have news. Returns false without memory. */
static bool fetch_load(struct fetch *f) {
        const size_t n = fetch_session_load(f->session);
        struct fetch_item *items;
        size_t n_runs = 1;

        if (f->member != 0 && n > 0)
                LIST_FOREACH(&f->session->loaded, e, struct fetch_entry, link) {
                        const struct group_want want = { .partition_id = le64_of(e->partition_id),
                                                         .group_id = le64_of(e->position) };

                        n_runs = member_n_runs(f->broker, f->member, &want, n, n_runs);
                }
        items = new (struct fetch_item, n * n_runs);
        if (!items)
                return false;
        if (f->items != f->own_items)
                mem_free(f->items);
        if (f->n_items != n)
                f->missing_bytes = 0; /* it was counted for other partitions */
        f->items = items;
        f->n_items = 0;
        LIST_FOREACH(&f->session->loaded, e, struct fetch_entry, link) {
                for (size_t i = 0; i < n_runs; i++)
                        items[f->n_items++] = (struct fetch_item){
                                .fetch = f,
                                .entry = e,
                                .partition_id = e->partition_id,
                                .offset = f->member != 0 ? 0 : e->position,
                                .group_id = f->member != 0 ? e->position : 0,
                                .max_bytes = e->max_bytes ?: f->max_bytes,
                        };
                if (f->member == 0)
                        starts_note_fetch(f->request, e->partition_id, e->position);
        }
        f->memory_bytes = sizeof(*f) + f->n_items * sizeof(*items);
        request_recharge(f->request, f->memory_bytes);
        return true;
}

/* From the beginning: the connection's turn, the budget, reading. */
static void fetch_try(struct fetch *f) {
        struct conn *c = fetch_conn(f);

        assert(c);

        for (size_t i = 0; i < f->n_items; i++)
                watch_cancel(&f->items[i].watch);
        cold_waiter_cancel(&f->cold);
        list_remove(&f->queue);
        if (f->stage == FETCH_PARKED)
                f->begun_usec = io_now(f->broker->io); /* that it waited was its wish */
        if (f->is_poll) {
                f->is_poll = false;
                budget_release(&f->broker->polls, f->memory_bytes);
                request_recharge(f->request, f->memory_bytes);
        }
        f->n_bytes = f->n_slices = 0;
        fetch_rewind(f);
        if (f->session && !fetch_load(f)) {
                fetch_fail(f);
                return;
        }
        if (f->session && !f->is_due && fetch_lacks_bytes(f)) {
                fetch_park(f);
                return;
        }

        if (!fetch_has_turn(f, c)) {
                f->stage = FETCH_WAITING_TURN;
                list_append(&c->fetches, &f->queue);
                conn_touch(c);
                return;
        }
        f->share_bytes = fetch_share(f);
        if (!fetch_charge(f->broker, f->share_bytes)) {
                f->stage = FETCH_WAITING_BUDGET;
                list_append(&f->broker->waiting_fetches, &f->queue);
                return;
        }

        f->charged_bytes = f->share_bytes;
        f->stage = FETCH_READING;
        /* A member's leases have been running while the fetch waited for its turn. */
        f->overdue_usec =
                usec_add(f->member != 0 ? f->begun_usec : io_now(f->broker->io), READ_USEC);
        f->missing_bytes = 0;
        f->appended_bytes = f->min_bytes > 1 ? fetch_appended_bytes(f) : 0;
        c->is_fetching = true;
        fetch_chain_advance(f);
        fetch_read(f);
}

void fetch_on_conn_drained(struct conn *c) {
        while (!c->is_fetching && c->out.n_bytes == 0) {
                struct fetch *f = list_pop(&c->fetches, struct fetch, queue);

                if (!f)
                        return;
                fetch_try(f);
        }
}

void fetch_resume(struct broker *b) {
        struct fetch *last = list_last(&b->waiting_fetches, struct fetch, queue), *f = NULL;

        /* Each is tried once: it may have to wait again. */
        while (last && f != last && !is_exceeded(&b->fetches, 0)) {
                f = list_pop(&b->waiting_fetches, struct fetch, queue);
                if (!f)
                        break;
                fetch_try(f);
        }
        fetch_submit_jobs(b);
}

void fetch_stop(struct broker *b, bool from_leader) {
        LIST_FOREACH(&b->all_fetches, f, struct fetch, all)
                /* What is being read is answered, and parks no more. */
                if (f->stage != FETCH_READING && f->from_leader == from_leader)
                        fetch_refuse(f);
}

void fetch_free_all(struct broker *b) {
        starts_free_notes(b);
        LIST_FOREACH(&b->all_fetches, f, struct fetch, all) {
                io_cancel(b->io, &f->job);
                fetch_free(f);
        }
        fetch_sessions_done(b);
        read_ahead_free(b);
        b->hints = mem_free(b->hints);
        b->chain_ends = mem_free(b->chain_ends);
        excerpts_clear(b);
}

/* Whether an offset lies behind the end as it is here: only who is known to lead may say that. */
static bool is_beyond_end(const struct broker *b, const struct fetch_want *want) {
        uint64_t first, next;

        partition_bounds(b, le64_get(want->partition_id), &first, &next);
        return le64_get(want->offset) > next && le64_get(want->offset) != FETCH_FORGET;
}

static void resume_fetch(struct request *r);

/* Partitions that are not known here yet; for a linearizable read, and before it is said that an
 * offset lies behind the end, what the leader has applied when it is asked (while it leads). */
static bool fetch_awaits(struct request *r,
                         const struct fetch_want *wants,
                         size_t n,
                         bool from_leader,
                         const struct fetch_session *session) {
        _cleanup_(shard_set_done) struct shard_set shards = {};
        bool is_unknown = false;
        int k = 0;

        for (size_t i = 0; k >= 0 && session && from_leader && i < session->shards.n; i++) {
                const struct shard *s = broker_find_shard(r->broker, session->shards.numbers[i]);

                if (s && shard_is_writable(s))
                        k = shard_set_add(&shards, s->number);
        }
        for (size_t i = 0; k >= 0 && i < n; i++) {
                uint64_t shard = broker_shard_number(r->broker, le64_get(wants[i].partition_id));
                const struct shard *s = broker_find_shard(r->broker, shard);

                if (shard == 0)
                        is_unknown = true;
                else if (s && shard_is_writable(s) &&
                         (from_leader || is_beyond_end(r->broker, wants + i)))
                        k = shard_set_add(&shards, shard);
        }
        if (k < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        if (is_unknown && request_await_metadata(r, resume_fetch))
                return true;
        return request_await(r, AWAITED_SHARDS, shards.numbers, shards.n, resume_fetch);
}

/* Applies the request's rows to the session that it opens or continues. Returns NULL if there is none. */
static struct fetch_session *
session_of(struct request *r, uint32_t id, bool opens, uint64_t member) {
        static_assert(offsetof(struct fetch_want, offset) == offsetof(struct group_want, group_id),
                      "both kinds of row have one layout");
        const size_t n = r->frame.table.size / sizeof(struct fetch_want);
        struct fetch_session *x = fetch_session_find(r->conn, id);

        if (x && (opens || x->member != member))
                x = fetch_session_free(x);
        if (opens && r->broker->stage == BROKER_SERVING)
                x = fetch_session_new(r->conn, member, n);
        for (size_t i = 0; x && i < n; i++) {
                struct fetch_want row;

                memcpy(&row, r->frame.table.data + i * sizeof(row), sizeof(row));
                if ((opens && le64_get(row.offset) == FETCH_FORGET) ||
                    !fetch_session_put(x,
                                       le64_get(row.partition_id),
                                       le64_get(row.offset),
                                       le32_get(row.max_bytes)))
                        x = fetch_session_free(x);
        }
        return x;
}

struct fetch *
fetch_new(struct request *r, size_t n, uint32_t max_bytes, struct fetch_session *session) {
        struct fetch *f = mem_alloc0(sizeof(struct fetch) + n * sizeof(struct fetch_item));

        if (!f) {
                fetch_session_free(session);
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return NULL;
        }

        f->request = r;
        f->broker = r->broker;
        f->begun_usec = r->begun_usec;
        f->max_bytes = max_bytes == 0 ? FETCH_BYTES_MAX : MIN(max_bytes, FETCH_BYTES_MAX);
        f->max_bytes = quota_fetch_bytes(r->conn, f->max_bytes);
        f->n_items = n;
        f->items = f->own_items;
        f->session = session;
        if (session) {
                session->fetch = f;
                session->on_pending = fetch_on_pending;
        }
        f->memory_bytes = sizeof(struct fetch) + n * sizeof(struct fetch_item);
        f->job.run = fetch_job_run;
        f->job.done = fetch_job_done;
        f->timeout = (struct io_timer){ .on_timer = fetch_on_timeout, .userdata = f };
        f->overdue = (struct io_timer){ .on_timer = fetch_on_overdue, .userdata = f };
        list_init(&f->queue);
        list_append(&r->broker->all_fetches, &f->all);
        return f;
}

void fetch_begin(struct fetch *f, uint32_t wait_ms) {
        struct request *r = f->request;

        for (size_t i = 0; i < f->n_items; i++) {
                f->items[i].fetch = f;
                if (f->items[i].max_bytes == 0)
                        f->items[i].max_bytes = f->max_bytes;
        }
        frame_done(&r->frame); /* a long poll keeps no memory of the connection's */
        request_recharge(r, f->memory_bytes);
        r->userdata = f;
        r->on_gone = fetch_on_gone;

        if (r->broker->stage != BROKER_SERVING) {
                fetch_refuse(f);
                return;
        }
        if (f->member == 0 && broker_slow_mark(f->broker, f->broker->shard_config.node_id))
                wait_ms = MIN(wait_ms, SLOW_WAIT_MS);
        /* A fetch whose session is lost has no items, and responds at once. */
        if (wait_ms == 0 || r->is_hurried || (!f->session && f->n_items == 0) ||
            io_timer_set(f->broker->io,
                         &f->timeout,
                         usec_add(io_now(f->broker->io),
                                  MIN(wait_ms * USEC_PER_MSEC, f->broker->poll_usec_max))) < 0)
                f->is_due = true;
        fetch_try(f);
}

static bool may_read_all(struct conn *c, const struct fetch_want *wants, size_t n) {
        const struct state *metadata = broker_metadata_state(c->broker);
        const struct grants g = conn_grants(c);

        for (size_t i = 0; g.role != ROLE_ADMIN && i < n; i++) {
                const struct topic_partition *tp =
                        state_topic_partition(metadata, le64_get(wants[i].partition_id));

                if (!tp || !(grants_rights(&g, RESOURCE_TOPIC, tp->topic->name) & RIGHT_READ))
                        return false;
        }
        return true;
}

static void serve_fetch(struct request *r, bool has_waited) {
        _cleanup_(message_freep) Drmq__Proto__FetchRequest *q = NULL;
        const struct fetch_want *wants = (const void *) r->frame.table.data;
        size_t n = r->frame.table.size / sizeof(struct fetch_want);
        struct fetch *f;
        struct fetch_session *session;
        bool continues;

        if (!request_unpack(r, &drmq__proto__fetch_request__descriptor, (void **) &q))
                return;
        continues = q->session != 0 && !q->opens_session;
        if (r->frame.table.size % sizeof(struct fetch_want) != 0 || (n == 0 && !continues) ||
            n > FETCH_WANTS_MAX || r->frame.body.size > 0 ||
            (q->chain != 0 && (q->session != 0 || q->opens_session))) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The fetch request is malformed");
                return;
        }

        if (r->broker->stage == BROKER_SERVING
                    ? fetch_awaits(r,
                                   wants,
                                   n,
                                   q->from_leader,
                                   continues ? fetch_session_find(r->conn, q->session) : NULL)
                    : q->from_leader && broker_hold(r->broker, r, resume_fetch))
                return;
        if (!r->conn) {
                request_drop(r); /* the client has gone while it waited */
                return;
        }

        /* A new session would preserve a right that was revoked during the wait. */
        if (has_waited && q->opens_session && !may_read_all(r->conn, wants, n))
                session = NULL;
        else
                session = session_of(r, q->session, q->opens_session, /* member= */ 0);
        if (session || continues)
                n = 0;
        f = fetch_new(r, n, q->max_bytes, session);
        if (!f)
                return;
        f->from_leader = q->from_leader;
        f->chain = q->chain;
        f->is_uncommitted = q->uncommitted;
        f->with_envelopes = q->with_envelopes;
        f->min_bytes = MIN((size_t) q->min_bytes, f->max_bytes);
        for (size_t i = 0; i < n && r->conn->unread_partition_id != 0; i++)
                if (le64_get(wants[i].partition_id) == r->conn->unread_partition_id) {
                        f->n_rotated = i; /* I5 */
                        r->conn->unread_partition_id = 0;
                }
        for (size_t i = 0; i < n; i++) {
                struct fetch_item *item = requested_item(f, i);

                item->partition_id = le64_get(wants[i].partition_id);
                item->offset = le64_get(wants[i].offset);
                item->max_bytes = le32_get(wants[i].max_bytes);
                starts_note_fetch(r, item->partition_id, item->offset);
        }
        fetch_begin(f, q->wait_ms);
}

static void resume_fetch(struct request *r) {
        serve_fetch(r, /* has_waited= */ true);
}

void fetch_hurry(struct request *r) {
        struct fetch *f = r->on_gone == fetch_on_gone ? r->userdata : NULL;

        r->is_hurried = true;
        if (f && !f->is_due) /* the timer is set, so this needs no memory */
                (void) io_timer_set(r->broker->io, &f->timeout, io_now(r->broker->io));
}

void fetches_supersede(struct conn *c, uint64_t member) {
        LIST_FOREACH(&c->broker->all_fetches, f, struct fetch, all)
                if (f->member == member && fetch_conn(f) == c) {
                        f->is_superseded = true;
                        fetch_hurry(f->request);
                }
}

void handle_fetch(struct request *r) {
        serve_fetch(r, /* has_waited= */ false);
}

void handle_group_fetch(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupFetchRequest *q = NULL;
        const struct group_want *wants = (const void *) r->frame.table.data;
        size_t n = r->frame.table.size / sizeof(struct group_want), n_runs = 1;
        struct fetch_session *session;
        bool continues;
        struct fetch *f;

        if (!request_unpack(r, &drmq__proto__group_fetch_request__descriptor, (void **) &q))
                return;
        continues = q->session != 0 && !q->opens_session;
        if (r->frame.table.size % sizeof(struct group_want) != 0 || (n == 0 && !continues) ||
            n > FETCH_WANTS_MAX || q->member == 0 || r->frame.body.size > 0) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The fetch request is malformed");
                return;
        }
        if (!r->conn) {
                request_drop(r); /* the client has gone while it waited */
                return;
        }

        session = session_of(r, q->session, q->opens_session, q->member);
        if (session || continues)
                n = 0;
        for (size_t i = 0; i < n; i++)
                n_runs = member_n_runs(r->broker, q->member, wants + i, n, n_runs);
        f = fetch_new(r, n * n_runs, q->max_bytes, session);
        if (!f)
                return;
        f->member = q->member;
        f->accepts_excerpts = q->accepts_excerpts;
        f->wants_ids = q->wants_ids;
        f->from_leader = true;
        for (size_t i = 0; i < n * n_runs; i++) {
                f->items[i].partition_id = le64_get(wants[i / n_runs].partition_id);
                f->items[i].group_id = le64_get(wants[i / n_runs].group_id);
                f->items[i].max_bytes = le32_get(wants[i / n_runs].max_bytes);
        }
        fetch_begin(f, q->wait_ms);
}
