/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the operations and markers of transactions to a shard's log. */
#include <inttypes.h>

#include "base/alloc.h"
#include "batch/filler.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/transactions/internal.h"

bool ticket_is_in_flight(const struct shard *s, uint64_t ticket) {
        return ticket > s->applied_ticket && shard_last_flying(s) > s->applied_ticket;
}

bool transaction_propose(struct shard *s,
                         struct byte_writer *w,
                         struct waiter *waiter,
                         void (*on_done)(struct waiter *w, int error)) {
        struct proposal *p = proposal_new(ENTRY_GROUP, 0);
        uint64_t ticket;

        if (!p || proposal_take_body(p, w) < 0) {
                proposal_free(p);
                byte_writer_done(w);
                if (waiter)
                        on_done(waiter, -ENOMEM);
                return false;
        }
        ticket = shard_propose(s, p, shard_append_time_ms(s), waiter, on_done);
        return shard_last_flying(s) == ticket;
}

static bool is_on_shard(const struct broker *b, const struct shard *s, uint64_t partition_id) {
        return broker_shard_number(b, partition_id) == s->number;
}

/* A transaction may have added a mirrored partition, although it cannot write to it. */
static bool is_closed_to_markers(const struct broker *b, const struct shard *s, uint64_t id) {
        const struct partition *p = state_partition(s->state, id);

        return mirror_rejects_writers(b, id) && !(p && transaction_oldest_range(&p->transactions));
}

/* Nothing depends on a marker, so the transaction ends even if there is no memory for them. */
static void propose_markers(const struct broker *b,
                            struct shard *s,
                            const Drmq__Proto__TransactionRequest *end) {
        const unsigned n_max = (unsigned) MIN(end->n_partition_id, (size_t) ENTRY_SLICES_MAX);
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_PRODUCE, n_max);
        _cleanup_(buf_unrefp) struct buf *batches = buf_new((size_t) n_max * FILLER_RECORD_BYTES);
        const int64_t time_ms = shard_append_time_ms(s);
        unsigned n = 0;

        for (unsigned i = 0; p && batches && i < n_max; i++) {
                const uint64_t id = end->partition_id[i], offset = head_next_offset(&s->head, id);
                uint8_t *batch = batches->data + (size_t) n * FILLER_RECORD_BYTES;
                struct batch_view v;

                if (!is_on_shard(b, s, id) || offset >= OFFSET_MAX - 1 ||
                    is_closed_to_markers(b, s, id))
                        continue;
                marker_make(batch, end->producer_id, (int16_t) end->epoch, end->is_commit, time_ms);
                if (batch_view_init(batch, FILLER_RECORD_BYTES, &v) != 0 ||
                    head_add(&s->head, shard_next_ticket(s), id, &v, offset, time_ms) < 0)
                        continue;
                p->slices[n++] = (struct entry_slice){
                        .partition_id = id,
                        .base_offset = offset,
                        .batch = batch,
                        .batch_bytes = FILLER_RECORD_BYTES,
                };
        }
        if (n == 0)
                return;
        p->entry.n_slices = n;
        p->hold = slice_of(batches, batches->data, (size_t) n * FILLER_RECORD_BYTES);
        shard_propose(s, TAKE_PTR(p), time_ms, /* w= */ NULL, /* on_done= */ NULL);
}

void transaction_propose_markers(struct broker *b,
                                 struct shard *s,
                                 const Drmq__Proto__TransactionRequest *end,
                                 struct byte_writer *w) {
        struct transaction_writer *writer = transaction_find_writer(s->state, end->producer_id);
        const bool is_repeated =
                writer && (writer->number > end->number ||
                           (writer->number == end->number &&
                            (!writer->id || ticket_is_in_flight(s, writer->end_ticket))));

        if (!is_repeated && end->n_partition_id > 0)
                propose_markers(b, s, end);
        if (writer && writer->number == end->number)
                writer->end_ticket = shard_next_ticket(s);
        if (end->is_commit && end->home != 0 && end->home != s->number)
                transaction_write_dependency(
                        w, (struct transaction_dependency){ end->home, end->home_index });
        transaction_write_end(w,
                              (struct producer_epoch){ end->producer_id, (int16_t) end->epoch },
                              end->number,
                              end->is_commit);
}

struct shard *transaction_route(struct request *r, uint64_t shard) {
        struct shard *s = broker_find_shard(r->broker, shard);
        const enum drmq_error error = s ? broker_refusal(r->broker, s) : DRMQ_ERROR_NOT_LEADER;

        if (error == DRMQ_ERROR_NONE)
                return s;
        request_fail_of(r, shard, error, "Shard %" PRIu64 ": %s", shard, drmq_error_text(error));
        return NULL;
}

void transaction_fail_write(struct request *r, struct shard *s, int error) {
        const enum drmq_error code = s ? broker_outcome(s, error) : DRMQ_ERROR_NOT_LEADER;

        request_fail_of(r,
                        s ? s->number : 0,
                        code,
                        "The change to the transaction was not confirmed: %s",
                        drmq_error_text(code));
}
