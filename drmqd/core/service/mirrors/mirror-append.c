/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The append of a mirror. The accepted rows of a request become one entry.
 *
 *  I1  A row is accepted only if its expected offset is the partition's end in the head. So no offset is written
 *      twice, whatever is repeated, and however many mirrors run.
 *  I2  The response waits for all proposals in flight, so the end offsets in it are committed.
 *  I3  A stored batch has no producer and is not transactional. It cannot be taken for a retry of a producer that
 *      moves here, or belong to one of its transactions.
 */
#include "base/alloc.h"
#include "base/bug.h"
#include "base/crc32c.h"
#include "batch/envelope.h"
#include "batch/filler.h"
#include "batch/filter.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/steps.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/topic-policy.h"

/* Of one request, which limits its gaps to 2^45 offsets. A row may need one more. */
#define FILLERS_MAX 16384u

struct append {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        size_t n_rows;
        struct mirror_result results[] _counted_by_(n_rows);
};

/* The entry while it is built. */
struct draft {
        struct broker *broker;
        struct shard *shard;
        uint64_t ticket;
        int64_t time_ms;
        struct entry_slice
                *slices; /* without a batch: it is in `made`, after those of earlier slices */
        size_t n_slices, n_allocated;
        struct byte_writer made; /* batches that are not in the request */
        uint64_t n_fillers;
        struct byte_writer starts; /* operations */
};

static void draft_done(struct draft *d) {
        mem_free(d->slices);
        byte_writer_done(&d->made);
        byte_writer_done(&d->starts);
}

/* Adds a batch at the end of the partition. @is_made: it is not in the request. Return: 0; -ENOMEM. */
static int
draft_add(struct draft *d, struct entry_slice slice, const struct batch_view *v, bool is_made) {
        if (!grow(d->slices, d->n_allocated, d->n_slices + 1))
                return -ENOMEM;
        if (is_made)
                byte_writer_bytes(&d->made, v->data, v->size);
        slice.base_offset = head_next_offset(&d->shard->head, slice.partition_id);
        slice.batch = is_made ? NULL : v->data;
        slice.batch_bytes = (uint32_t) v->size;
        d->slices[d->n_slices++] = slice;
        return head_add(
                &d->shard->head, d->ticket, slice.partition_id, v, slice.base_offset, d->time_ms);
}

static int draft_add_gap(struct draft *d, uint64_t partition_id, uint64_t first, uint64_t end) {
        int r = 0;

        for (; r >= 0 && first < end; first += FILLER_MESSAGES_MAX) {
                uint8_t filler[BATCH_HEADER_BYTES];
                struct batch_view v;

                filler_make(filler, MIN(end - first, FILLER_MESSAGES_MAX));
                (void) batch_view_init(filler, sizeof(filler), &v);
                r = draft_add(d,
                              (struct entry_slice){ .partition_id = partition_id },
                              &v,
                              /* is_made= */ true);
        }
        return r;
}

/* I3. The receive buffer belongs to the request, so the batch is changed in place. */
static void remove_producer(struct batch_view *v) {
        struct batch_header *h = (struct batch_header *) v->data;

        if (v->producer_id == -1 && !batch_is_transactional(v))
                return;
        h->attributes = be16_of(v->attributes & (uint16_t) ~BATCH_TRANSACTIONAL);
        h->producer_id = be64_of(UINT64_MAX);
        h->producer_epoch = be16_of(UINT16_MAX);
        h->base_sequence = be32_of(UINT32_MAX);
        h->crc = be32_of(crc32c(0, v->data + BATCH_CHECKED_FROM, v->size - BATCH_CHECKED_FROM));
        (void) batch_view_init(v->data, v->size, v);
}

static enum drmq_error
check_batch(const struct broker *b, const uint8_t *batch, size_t n, struct batch_view *ret) {
        if (n > b->batch_bytes_max)
                return DRMQ_ERROR_TOO_LARGE;
        if (batch_view_init(batch, n, ret) != 0 || batch_verify(ret) < 0)
                return DRMQ_ERROR_CORRUPT_BATCH;
        return codec_is_known(batch_codec(ret)) ? DRMQ_ERROR_NONE : DRMQ_ERROR_UNKNOWN_CODEC;
}

/* Whether the batch is stored. Empty batches and transaction markers become gaps. */
static bool has_messages(const struct batch_view *v) {
        struct envelope e;

        return v->n_records > 0 &&
               (!batch_is_control(v) ||
                envelope_parse((struct slice){ .data = v->data, .size = v->size }, &e));
}

/* Adds a row to the draft. @next is the next offset of its partition. @storer is NULL unless the
 * row's steps need a mark. With @is_copy, those steps are held until they are approved.
 * Return: an enum drmq_error; -ENOMEM. */
static int draft_add_row(struct draft *d,
                         const struct mirror_slice *row,
                         const uint8_t *batch,
                         uint64_t next,
                         const struct request *storer,
                         bool is_copy) {
        _cleanup_(slice_done) struct slice rest = {};
        const uint64_t id = le64_get(row->partition_id), base = le64_get(row->base_offset);
        uint64_t end = base, gap_end;
        struct batch_view v = {};
        int r;

        if (le32_get(row->batch_bytes) > 0) {
                const enum drmq_error error =
                        check_batch(d->broker, batch, le32_get(row->batch_bytes), &v);

                if (error != DRMQ_ERROR_NONE)
                        return (int) error;
                end += (uint64_t) v.last_offset_delta + 1;
        }
        if (base >= OFFSET_MAX || end >= OFFSET_MAX)
                return DRMQ_ERROR_TOO_LARGE;
        if (end <= next)
                return v.data ? DRMQ_ERROR_WRONG_OFFSET : DRMQ_ERROR_NONE;

        if (has_messages(&v))
                remove_producer(&v);
        if ((storer || is_copy) && has_messages(&v) && !batch_is_control(&v)) {
                /* A leader does not compress steps, and a request has too many rows to unpack them here. */
                r = batch_codec(&v) == CODEC_NONE ? (int) steps_stamp(storer, is_copy, &v, &rest)
                                                  : DRMQ_ERROR_NOT_PERMITTED;
                if (r != 0)
                        return r;
                (void) batch_view_init(rest.data, rest.size, &v);
        } else if (has_messages(&v) && base < next) {
                r = batch_cut_front(&v, (int32_t) (next - base), &rest);
                if (r < 0)
                        return r == -ENOMEM ? r : DRMQ_ERROR_CORRUPT_BATCH;
                v = (struct batch_view){};
                if (rest.size > 0)
                        (void) batch_view_init(rest.data, rest.size, &v);
        }

        gap_end = has_messages(&v) ? MAX(base, next) : end;
        if (d->n_fillers + (gap_end - next) / FILLER_MESSAGES_MAX > FILLERS_MAX)
                return DRMQ_ERROR_TOO_LARGE;
        d->n_fillers += (gap_end - next) / FILLER_MESSAGES_MAX;
        r = draft_add_gap(d, id, next, gap_end);
        if (r < 0 || !has_messages(&v))
                return r;
        return draft_add(d,
                         (struct entry_slice){
                                 .partition_id = id,
                                 .not_before_ms = (int64_t) le64_get(row->not_before_ms),
                                 .expires_at_ms = (int64_t) le64_get(row->expires_at_ms),
                                 .priority = row->priority,
                         },
                         &v,
                         /* is_made= */ rest.size > 0);
}

/* An entry holds all of its batches in one buffer. That is the request's, unless some were made here. */
static int draft_gather(struct draft *d, struct proposal *p, struct slice body) {
        const uint8_t *made = d->made.data;
        size_t n_bytes = 0;
        struct buf *b;
        uint8_t *at;

        memcpy(p->slices, d->slices, d->n_slices * sizeof(*d->slices));
        if (d->made.size == 0 && !d->made.failed) {
                p->hold = slice_ref(body);
                return 0;
        }

        for (size_t i = 0; i < d->n_slices; i++)
                n_bytes += p->slices[i].batch_bytes;
        b = d->made.failed ? NULL : buf_new(n_bytes);
        if (!b)
                return -ENOMEM;
        at = b->data;
        for (struct entry_slice *s = p->slices; s < p->slices + d->n_slices; s++) {
                memcpy(at, s->batch ?: made, s->batch_bytes);
                made += s->batch ? 0 : s->batch_bytes;
                s->batch = at;
                at += s->batch_bytes;
        }
        p->hold = slice_of(b, b->data, n_bytes);
        buf_unref(b);
        return 0;
}

static void on_appended(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct append *a = CONTAINER_OF(w, struct append, waiter);
        Drmq__Proto__MirrorAppendResponse response = DRMQ__PROTO__MIRROR_APPEND_RESPONSE__INIT;
        const struct mirror_slice *rows = (const void *) a->request->frame.table.data;
        const uint8_t *batch = a->request->frame.body.data;
        struct metrics *m = &a->request->broker->metrics;

        if (error < 0) {
                mirror_fail(a->request, a->shard, error);
                return;
        }
        for (size_t i = 0; i < a->n_rows; i++) {
                const uint32_t n_bytes = le32_get(rows[i].batch_bytes),
                               code = le32_get(a->results[i].error);
                struct batch_view v;

                metrics_count_error(m, (enum drmq_error) code);
                if (n_bytes == 0)
                        continue;
                if (code == DRMQ_ERROR_NONE && batch_view_init(batch, n_bytes, &v) == 0 &&
                    has_messages(&v))
                        metrics_add(m,
                                    le64_get(rows[i].partition_id),
                                    &(struct traffic){ .n_produced = (uint64_t) v.n_records,
                                                       .produced_bytes = n_bytes });
                batch += n_bytes;
        }
        request_answer(
                a->request, &response, a->results, a->n_rows * sizeof(a->results[0]), NULL, 0);
}

/* Return: 0, and @a is notified; -ENOMEM; -EMSGSIZE. */
static int draft_propose(struct draft *d, struct append *a) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        const bool has_starts = d->starts.size > 0 || d->starts.failed;
        size_t n_bytes;
        int r;

        if (d->n_slices == 0) {
                mirror_propose(d->shard, ENTRY_GROUP, &d->starts, &a->waiter, on_appended); /* I2 */
                return 0;
        }
        p = proposal_new(ENTRY_PRODUCE, (unsigned) d->n_slices + has_starts);
        r = p ? draft_gather(d, p, a->request->frame.body) : -ENOMEM;
        if (r >= 0 && has_starts)
                r = outcomes_add(
                        p, (unsigned) d->n_slices, d->shard, &d->starts, d->ticket, d->time_ms);
        if (r >= 0)
                r = entry_size(&p->entry, &n_bytes);
        if (r >= 0)
                shard_propose(d->shard, TAKE_PTR(p), d->time_ms, &a->waiter, on_appended);
        return r;
}

static bool
may_write(const struct request *r, const struct shard *s, const struct mirror_slice *row) {
        return BUG(MIRROR_UNFENCED) ||
               mirror_may_write(r->broker, s, le64_get(row->partition_id), le32_get(row->epoch));
}

/* Proposes the operations that must precede the batches. Return: 0; -ENOMEM. */
static int prepare_shard(const struct append *a, const struct mirror_slice *rows) {
        _cleanup_(byte_writer_done) struct byte_writer gates = {};
        bool has_expiry = false;
        struct shard *s = a->shard;

        for (const struct mirror_slice *row = rows; row < rows + a->n_rows; row++) {
                const uint64_t id = le64_get(row->partition_id);

                if (!may_write(a->request, s, row))
                        continue;
                if (row == rows || le64_get(row[-1].partition_id) != id) {
                        if (mirror_gate_of(s->state, id) == GATE_NONE)
                                mirror_write_op(&gates, MIRROR_OP_GATE, id, GATE_NONE);
                        if (policy_reset_offsets(a->request->broker, s, id) < 0)
                                return -ENOMEM;
                }
                if (le64_get(row->not_before_ms) != 0)
                        coordinator_index_delays(s->coordinator);
                if (row->priority > 0)
                        coordinator_index_priorities(s->coordinator);
                has_expiry = has_expiry || le64_get(row->expires_at_ms) != 0;
        }
        if (has_expiry)
                policy_prepare_expiry(s);
        mirror_propose(s, ENTRY_GROUP, &gates, /* waiter= */ NULL, /* on_done= */ NULL);
        return 0;
}

static int64_t source_ms_of(const struct mirror_slice *row) {
        return (int64_t) le16_get(row->append_ms_high) << 32 | le32_get(row->append_ms_low);
}

/* Logs when the source appended an accepted row, unless that was just now, or @next, which may be NULL, is as old. */
static void
draft_add_time(struct draft *d, const struct mirror_slice *row, const struct mirror_slice *next) {
        const uint64_t id = le64_get(row->partition_id);
        const int64_t ms = source_ms_of(row);

        if (ms > 0 && ms < d->time_ms - SOURCE_TIME_SLACK_MS &&
            !(next && le64_get(next->partition_id) == id &&
              source_ms_of(next) / SOURCE_TIME_SLACK_MS == ms / SOURCE_TIME_SLACK_MS))
                mirror_write_time(&d->starts, id, head_next_offset(&d->shard->head, id), ms);
}

static void append_rows(struct append *a,
                        const struct mirror_slice *rows,
                        const Drmq__Proto__MirrorAppendRequest *q) {
        _cleanup_(draft_done) struct draft d = { .broker = a->request->broker, .shard = a->shard };
        const uint8_t *batch = a->request->frame.body.data;
        struct shard *s = a->shard;
        int r;

        r = prepare_shard(a, rows);
        d.ticket = shard_next_ticket(s);
        d.time_ms = shard_append_time_ms(s);
        for (size_t i = 0; r >= 0 && i < a->n_rows; i++) {
                const uint64_t id = le64_get(rows[i].partition_id);
                const uint64_t next = BUG(MIRROR_APPLIED) ? broker_stable_offset(d.broker, id)
                                                          : head_next_offset(&s->head, id);
                const bool needs_mark = steps_need_mark(a->request, id);

                if (!may_write(a->request, s, rows + i))
                        r = DRMQ_ERROR_NOT_MIRRORING;
                else if (le64_get(rows[i].expected_offset) != next) /* I1 */
                        r = DRMQ_ERROR_WRONG_OFFSET;
                else if (needs_mark && !steps_can_mark(a->request))
                        r = DRMQ_ERROR_NOT_PERMITTED;
                else
                        r = draft_add_row(&d,
                                          rows + i,
                                          batch,
                                          next,
                                          needs_mark ? a->request : NULL,
                                          q->is_copy && partition_has_steps(d.broker, id));
                if (r == 0 && needs_mark)
                        steps_mark(a->request, &d.starts, id, next, head_next_offset(&s->head, id));
                if (r == 0 && le32_get(rows[i].batch_bytes) > 0)
                        draft_add_time(&d, rows + i, i + 1 < a->n_rows ? rows + i + 1 : NULL);
                if (r == 0 && q->is_start)
                        mirror_write_op(
                                &d.starts, MIRROR_OP_START, id, le64_get(rows[i].base_offset));
                a->results[i] = (struct mirror_result){
                        .end_offset = le64_of(head_next_offset(&s->head, id)),
                        .error = le32_of((uint32_t) r),
                };
                if (le32_get(rows[i].batch_bytes) > 0)
                        batch += le32_get(rows[i].batch_bytes);
        }
        if (r >= 0)
                r = draft_propose(&d, a);
        if (r < 0) {
                shard_forget_head(s);
                on_appended(&a->waiter, r);
        }
}

void handle_mirror_append(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MirrorAppendRequest *q = NULL;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        _cleanup_(mem_freep) struct append *a = NULL;
        const struct mirror_slice *rows = (const void *) r->frame.table.data;
        const size_t n = r->frame.table.size / sizeof(*rows);
        uint64_t n_bytes = 0;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__mirror_append_request__descriptor, (void **) &q))
                return;
        for (size_t i = 0; i < n; i++)
                n_bytes += le32_get(rows[i].batch_bytes);
        if (r->frame.table.size % sizeof(*rows) != 0 || n == 0 || n > MIRROR_ROWS_MAX ||
            n_bytes != r->frame.body.size || (q->is_start && n_bytes > 0)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The mirror's append request is malformed");
                return;
        }
        ids = new (uint64_t, n);
        a = mem_alloc0(sizeof(*a) + n * sizeof(a->results[0]));
        if (!ids || !a) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < n; i++)
                ids[i] = le64_get(rows[i].partition_id);
        if (!group_route(r, ids, n, handle_mirror_append, &s))
                return;
        /* This node may not know yet that the mirror has been resumed. */
        for (size_t i = 0; i < n; i++)
                if (!may_write(r, s, rows + i) && request_await_metadata(r, handle_mirror_append))
                        return;

        a->request = r;
        a->shard = s;
        a->n_rows = n;
        append_rows(TAKE_PTR(a), rows, q);
}
