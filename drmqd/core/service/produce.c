/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Produce: the leader checks each batch and its uncompressed records, judges it against the head of
 * the log, gives offsets, and proposes all that is accepted as one entry; where its batches are on
 * several shards, as one entry for each of them. The answer waits until everything that it rests
 * on, also the entry of a duplicate, is committed; where only the leader was asked for, until that
 * is on its own disk.
 *
 *  I1  An atomic request is one entry or none: what would span shards is refused before anything is
 *      judged.
 *  I1  also holds for what it acknowledges (a lease of a group): that is in the same entry, and was
 *      judged when nothing else of the groups was on its way (coordinator.h).
 *  I2  A request is answered once, when all of its parts are done; what becomes of one shard's
 *      batches does not depend on another's.
 *  I3  Requests of one connection are judged in the order in which they came, also where one has to wait
 *      until its topic is known here.
 *  I4  A batch of a run is appended only in one entry with all batches before it in that run. So a run keeps its
 *      order, and takes one place in its producer's window however often it is repeated.
 */
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/text/format.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/delay-limits.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/groups/outputs.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/receivers.h"
#include "drmqd/core/service/jobs/job-find.h"
#include "drmqd/core/service/jobs/steps.h"
#include "drmqd/core/service/produce-once.h"
#include "drmqd/core/service/produce-open.h"
#include "drmqd/core/service/produce-step.h"
#include "drmqd/core/node/producer-ids.h"
#include "drmqd/core/service/send-queue.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/ties.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/service/topic-size.h"
#include "drmqd/core/transactions/transactions.h"
#include "proto/table.h"

/* Of a batch whose partition is not here. */
#define NO_PART UINT_MAX
/* How long a producer may still retry its last batch: Kafka's default delivery.timeout.ms. */
#define PRODUCER_ACTIVE_MS 120000

/* The batches of one shard. */
struct produce_part {
        struct waiter waiter;
        struct produce *produce;
        struct shard *shard; /* until this part is done */
        uint64_t shard_number;
        enum drmq_error refusal; /* why nothing can be proposed to it */
        unsigned first;          /* of its batches */
        bool is_below_majority;  /* it was told of before a majority had it */
        bool must_confirm;       /* something is out of sequence: that is said by who still leads */
        bool has_expiry;         /* policy_prepare_expiry() has been called */
        struct shard_read read;
};

struct produce {
        struct request *request;
        bool is_silent;     /* acks none */
        bool is_weak;       /* acks leader */
        bool has_dated_ids; /* see producer-ids.h */
        bool lacks_space;   /* nothing of it is in the log: there was no room */
        unsigned n_pending; /* parts that are not done */
        unsigned n_parts;
        struct produce_part *parts;       /* in the order of their first batches */
        const struct settle_row *settles; /* that it acknowledges; of the request's message */
        size_t n_settles;
        enum room room;                      /* of the entry that has those */
        const Drmq__Proto__ProduceKey *once; /* of the message; NULL: no idempotency key */
        struct produce_keys *keys;
        const Drmq__Proto__ProducerTransaction *transaction; /* of the message; NULL: none */
        void *message;                                       /* message_free() */
        struct slice stamped; /* replaces its only batch, from steps_stamp() */
        unsigned n_results;
        unsigned *part_of; /* by batch */
        struct produce_result *results;
};

/* Allocates the struct and its arrays for @n batches in one piece. */
static struct produce *produce_new(struct request *r, size_t n) {
        const size_t n_parts = MIN(r->broker->n_shards, n) + 1;
        struct produce *p;

        p = mem_alloc0(sizeof(*p) + n_parts * sizeof(p->parts[0]) +
                       n * (sizeof(p->part_of[0]) + sizeof(p->results[0])));
        if (!p)
                return NULL;

        p->request = r;
        p->n_results = (unsigned) n;
        p->parts = (struct produce_part *) (p + 1);
        p->results = (struct produce_result *) (p->parts + n_parts);
        p->part_of = (void *) (p->results + n);
        return p;
}

static struct produce *produce_free(struct produce *p) {
        if (!p)
                return NULL;

        message_free(p->message);
        slice_done(&p->stamped);
        mem_free(p->keys);
        return mem_free(p);
}
DEFINE_CLEANUP(struct produce *, produce_free)

/* The position of batch @i in the body. @after_previous: the end of batch @i - 1. */
static size_t batch_position(const struct request *r, size_t i, size_t after_previous) {
        return r->batch_offsets ? r->batch_offsets[i] : after_previous;
}

/* What has come of each batch: what is committed counts for its partition. */
static void produce_count(const struct produce *p) {
        struct metrics *m = &p->request->broker->metrics;
        const struct produce_slice *rows = (const void *) p->request->frame.table.data;
        const uint8_t *body = p->request->frame.body.data;
        size_t pos = 0;

        for (unsigned i = 0; i < p->n_results; i++) {
                uint32_t code = le32_get(p->results[i].error),
                         n_bytes = le32_get(rows[i].batch_bytes);
                struct shard *s;

                pos = batch_position(p->request, i, pos);
                if (code == DRMQ_ERROR_NONE) {
                        /* judge_batch() has validated this field of the header. */
                        const uint64_t n_records =
                                be32_load(body + pos + offsetof(struct batch_header, n_records));
                        struct produce_part *part = p->parts + p->part_of[i];

                        metrics_add(m,
                                    le64_get(p->results[i].partition_id),
                                    &(struct traffic){ .n_produced = n_records,
                                                       .produced_bytes = n_bytes });
                        s = part->is_below_majority
                                    ? broker_find_shard(p->request->broker, part->shard_number)
                                    : NULL;
                        if (s)
                                s->vitals.n_below_majority += n_records;
                }
                m->n_duplicates += code == DRMQ_ERROR_DUPLICATE;
                metrics_count_error(m, (enum drmq_error) code);
                pos += n_bytes;
        }
        histogram_add(&m->produce_usec,
                      usec_sub(io_now(p->request->broker->io), p->request->begun_usec));
}

static void produce_answer(struct produce *p) {
        Drmq__Proto__ProduceResponse answer = DRMQ__PROTO__PRODUCE_RESPONSE__INIT;
        const struct shard *s =
                p->n_parts > 0 ? broker_find_shard(p->request->broker, p->parts[0].shard_number)
                               : NULL;

        answer.bad_records.data = p->request->bad_records.data;
        answer.bad_records.len = p->request->bad_records.size;
        answer.write_usec = s ? (uint32_t) MIN(shard_log_write_usec(s->log), USEC_PER_SEC) : 0;
        /* A request becomes one entry, and retention needs segments that keep to their size. */
        answer.run_bytes = (uint32_t) MIN(p->request->broker->shard_config.segment_bytes / 8,
                                          (uint64_t) UINT32_MAX);
        produce_count(p);
        if (p->is_silent)
                request_drop(p->request);
        else if (topic_size_is_only_error(p->request->broker, p->results, p->n_results))
                topic_size_fail(p->request, le64_get(p->results->partition_id));
        else if (p->once)
                once_answer(p->request, p->keys, p->once, p->results, p->n_results);
        else
                request_answer(p->request,
                               &answer,
                               p->results,
                               p->n_results * sizeof(p->results[0]),
                               NULL,
                               0);
        produce_free(p);
}

/* Nothing of it is in the log: the request is refused in words. */
static void produce_refuse_for_space(struct produce *p) {
        const struct shard *s = p->parts[0].shard;
        char free_text[FORMAT_MAX], reserve_text[FORMAT_MAX];
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        if (retention_is_full(s->retention))
                request_fail(
                        p->request,
                        DRMQ_ERROR_DISK_FULL,
                        "Shard %" PRIu64 " has reached log.max_bytes, and topic settings keep all "
                        "of its messages, so new messages are rejected; purge a topic, shorten "
                        "its retention or raise the limit",
                        s->number);
        else if (!stats.is_below_reserve && shard_lacks_room(s))
                request_fail(p->request,
                             DRMQ_ERROR_DISK_FULL,
                             "The disks of too many nodes are nearly full, so new messages are "
                             "rejected: shard %" PRIu64
                             " has no quorum of replicas with more free space than the reserve",
                             s->number);
        else if (stats.reserve_bytes > 0 && !stats.is_short_of_space)
                request_fail(
                        p->request,
                        DRMQ_ERROR_DISK_FULL,
                        "The disk is nearly full, so new messages are rejected: %s is free in %s, "
                        "and the reserve is %s",
                        format_bytes(free_text, stats.free_bytes),
                        datadir_path(p->request->broker->datadir),
                        format_bytes(reserve_text, stats.reserve_bytes));
        else
                request_fail(p->request,
                             DRMQ_ERROR_DISK_FULL,
                             "The disk is full, so new messages are rejected: %s is free in %s",
                             format_bytes(free_text, stats.free_bytes),
                             datadir_path(p->request->broker->datadir));
        produce_free(p);
}

/* Whether every batch was to be appended, or is a repetition of one that was. */
static bool produce_is_plain(const struct produce *p) {
        for (unsigned i = 0; i < p->n_results; i++) {
                uint32_t code = le32_get(p->results[i].error);

                if (code != DRMQ_ERROR_NONE && code != DRMQ_ERROR_DUPLICATE)
                        return false;
        }
        return true;
}

/* The last one answers (I2). */
static void produce_part_done(struct produce *p) {
        if (--p->n_pending > 0)
                return;

        if (p->lacks_space)
                produce_refuse_for_space(p);
        else
                produce_answer(p);
}

/* @error is what has come of the batches that are out of sequence, and, where @is_all, of those that
 * rest on the log. */
static void produce_fail_part(struct produce_part *part, int error, bool is_all) {
        struct produce *p = part->produce;

        for (unsigned i = 0; i < p->n_results; i++) {
                uint32_t code = le32_get(p->results[i].error);
                bool rests = code == DRMQ_ERROR_NONE || code == DRMQ_ERROR_DUPLICATE;

                if (p->part_of[i] != NO_PART && p->parts + p->part_of[i] == part &&
                    (code == DRMQ_ERROR_OUT_OF_SEQUENCE || (is_all && rests)))
                        p->results[i].error = le32_of(broker_outcome(part->shard, error));
        }
}

static void produce_on_confirmed(struct shard_read *read, int error) {
        struct produce_part *part = CONTAINER_OF(read, struct produce_part, read);

        if (error < 0)
                produce_fail_part(part, error, /* is_all= */ false);
        produce_part_done(part->produce);
}

static void produce_on_done(struct waiter *w, int error) {
        struct produce_part *part = CONTAINER_OF(w, struct produce_part, waiter);
        struct produce *p = part->produce;

        p->lacks_space =
                error == -ENOSPC && !p->is_silent && p->n_parts == 1 && produce_is_plain(p);
        part->is_below_majority =
                p->is_weak && error >= 0 && !shard_is_committed(part->shard, w->ticket);
        if (error == -ENOSPC && p->room != ROOM_ORDINARY)
                outputs_on_rejected(part->shard, p->room, p->settles, p->n_settles);
        if (error < 0)
                produce_fail_part(part, error, /* is_all= */ true);
        else if (part->must_confirm && !shard_is_alone(part->shard)) {
                shard_read_barrier(part->shard, &part->read, produce_on_confirmed);
                return;
        }
        produce_part_done(p);
}

static enum drmq_error verify_error(int r) {
        switch (r) {
        case -EOPNOTSUPP:
                return DRMQ_ERROR_UNKNOWN_CODEC;
        case -EPROTO:
                return DRMQ_ERROR_MALFORMED;
        case -EMSGSIZE:
                return DRMQ_ERROR_TOO_LARGE;
        case -EAGAIN:
                return DRMQ_ERROR_BUSY;
        case -ENOMEM:
                return DRMQ_ERROR_NO_MEMORY;
        default:
                return DRMQ_ERROR_CORRUPT_BATCH;
        }
}

static enum drmq_error verdict_error(enum producer_verdict verdict) {
        switch (verdict) {
        case PRODUCER_NEXT:
                return DRMQ_ERROR_NONE;
        case PRODUCER_DUPLICATE:
                return DRMQ_ERROR_DUPLICATE;
        case PRODUCER_FENCED:
                return DRMQ_ERROR_FENCED;
        case PRODUCER_OUT_OF_SEQUENCE:
        default:
                return DRMQ_ERROR_OUT_OF_SEQUENCE;
        }
}

/* What a request says of one batch, checked as far as it can be without the state. */
struct judged {
        uint64_t partition_id;
        const uint8_t *batch;
        size_t batch_bytes;
        struct batch_view view;
        enum drmq_error error;
        struct producer_batch duplicate;
        uint64_t ticket; /* of the duplicate */
        uint64_t base_offset;
        struct shard *shard; /* NULL: not here, the error says why */
        uint64_t shard_number;
        unsigned part;
        bool is_mirrored;
        bool needs_mark; /* jobs/steps.h */
        bool is_in_run;
        bool continues_run; /* of the previous batch */
        uint16_t doubt_seconds;
};

/* Sets j->duplicate and j->ticket. @v is the batch of @j. */
static enum producer_verdict find_in_head(struct judged *j, const struct batch_view *v) {
        return (j->is_in_run ? head_judge_in_run : head_judge)(
                &j->shard->head, j->partition_id, v, &j->duplicate, &j->ticket);
}

/* Clients could not forward or redrive such a message. @v is uncompressed and has been verified. */
static bool has_oversized_message(const struct batch_view *v) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        struct record record;

        if (v->size <= MESSAGE_BYTES_MAX ||
            batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX) < 0)
                return false;
        while (batch_iterator_next(&it, &record) > 0) {
                size_t n_bytes = record.key_size + record.value_size;
                struct header_iterator headers;
                struct record_header h;

                header_iterator_init(&headers, &record);
                while (header_iterator_next(&headers, &h))
                        n_bytes += h.key_size + h.value_size;
                if (n_bytes > MESSAGE_BYTES_MAX)
                        return true;
        }
        return false;
}

static enum drmq_error judge_batch(const struct request *request, unsigned i, struct judged *j) {
        int r;

        if (j->batch_bytes > request->broker->batch_bytes_max)
                return DRMQ_ERROR_TOO_LARGE;

        r = batch_view_init(j->batch, j->batch_bytes, &j->view);
        if (r != 0)
                return DRMQ_ERROR_CORRUPT_BATCH;
        r = batch_verify_produced(&j->view, BATCH_ALLOW_TRANSACTIONAL);
        if (r >= 0 && batch_codec(&j->view) == CODEC_NONE)
                r = batch_verify_records(&j->view)
                            ?: has_oversized_message(&j->view) ? -EMSGSIZE
                                                               : 0;
        else if (r >= 0 && request->opened)
                r = request->opened[i].result;
        return r < 0 ? verify_error(r) : DRMQ_ERROR_NONE;
}

/* A retry of a stored batch stays a duplicate, even if the topic's settings have changed since. */
static enum drmq_error check_settings(struct produce *p, unsigned i, struct judged *j) {
        struct request *r = p->request;
        const struct produce_slice *row = (const struct produce_slice *) r->frame.table.data + i;
        const enum drmq_error error =
                j->is_mirrored ? DRMQ_ERROR_MIRRORED
                : topic_size_rejects(r, j->shard, j->partition_id)
                        ? DRMQ_ERROR_TOPIC_FULL
                        : policy_check_batch(r,
                                             j->shard,
                                             i,
                                             &j->view,
                                             p->n_settles > 0 ? le64_get(p->settles->partition_id)
                                                              : 0);

        /* The mark needs the slice that these requests use for other operations. */
        j->needs_mark = steps_need_mark(r, j->partition_id);
        if (j->needs_mark && (!steps_can_mark(r) || p->once || p->n_settles > 0 || p->transaction ||
                              p->n_results > 1))
                return DRMQ_ERROR_NOT_PERMITTED;
        if (j->needs_mark && error == DRMQ_ERROR_NONE) {
                const enum drmq_error code =
                        steps_stamp(r, /* is_copy= */ false, &j->view, &p->stamped);

                if (code != DRMQ_ERROR_NONE)
                        return code;
                j->batch = p->stamped.data;
                (void) batch_view_init(j->batch, p->stamped.size, &j->view);
        }
        if (error == DRMQ_ERROR_NONE && le64_get(row->expires_at_ms) != 0 &&
            !p->parts[j->part].has_expiry) {
                p->parts[j->part].has_expiry = true;
                policy_prepare_expiry(j->shard);
        }
        if (error == DRMQ_ERROR_NONE && !j->continues_run &&
            policy_reset_offsets(r->broker, j->shard, j->partition_id) < 0)
                return DRMQ_ERROR_NO_MEMORY;
        if (error != DRMQ_ERROR_NONE && find_in_head(j, &j->view) == PRODUCER_DUPLICATE)
                return DRMQ_ERROR_NONE;
        return error;
}

/* Whether an earlier attempt may have stored the batch, although its producer is unknown. PRODUCER_ACTIVE_MS
 * allows for the time that this attempt took to arrive. */
static bool may_be_forgotten(const struct judged *j, int64_t time_ms) {
        const struct state *state = j->shard->state;

        return j->doubt_seconds > 0 && j->ticket == 0 && batch_has_producer(&j->view) &&
               !state_producer(state, j->partition_id, j->view.producer_id) &&
               producers_may_be_dropped(
                       state, time_ms - j->doubt_seconds * INT64_C(1000) - PRODUCER_ACTIVE_MS);
}

/* Against the head of the log. What is accepted is noted there at once, so that later batches of
 * this request see it. */
static enum drmq_error judge_sequence(const struct produce *p,
                                      struct shard *s,
                                      struct judged *j,
                                      uint64_t ticket,
                                      int64_t time_ms) {
        enum producer_verdict verdict;

        verdict = find_in_head(j, &j->view);
        /* A ticket of 0 means that no batch of the producer is in flight. */
        if (verdict == PRODUCER_OUT_OF_SEQUENCE && p->has_dated_ids && j->ticket == 0 &&
            producer_id_may_be_forgotten(
                    p->request->broker, s->state, j->partition_id, j->view.producer_id))
                verdict = PRODUCER_NEXT;
        if (verdict != PRODUCER_NEXT)
                return verdict_error(verdict);
        if (may_be_forgotten(j, time_ms))
                return DRMQ_ERROR_OUT_OF_SEQUENCE;
        if (j->continues_run && j[-1].error == DRMQ_ERROR_NONE &&
            j[-1].view.producer_id != j->view.producer_id)
                return DRMQ_ERROR_MALFORMED;
        if (j->continues_run && j[-1].error != DRMQ_ERROR_NONE) /* I4 */
                return DRMQ_ERROR_BUSY;

        j->base_offset = head_next_offset(&s->head, j->partition_id);
        if (j->base_offset + (uint64_t) j->view.last_offset_delta >= OFFSET_MAX)
                return DRMQ_ERROR_TOO_LARGE;
        if (topic_policy_of(p->request->broker, j->partition_id)->values[POLICY_TIMESTAMPS] ==
            TIMESTAMPS_APPEND)
                batch_set_append_time(&j->view, time_ms);
        if ((j->continues_run ? head_add_to_run : head_add)(
                    &s->head, ticket, j->partition_id, &j->view, j->base_offset, time_ms) < 0)
                return DRMQ_ERROR_NO_MEMORY;
        return DRMQ_ERROR_NONE;
}

static int judged_pointer_compare(const void *a, const void *b) {
        const struct judged *x = *(struct judged *const *) a, *y = *(struct judged *const *) b;
        int r = CMP(x->partition_id, y->partition_id);

        return r != 0 ? r : CMP(x, y); /* of one array: the request's order */
}

/* One batch for each partition: refuses those that come second. */
static int refuse_repeated(struct judged *judged, unsigned n) {
        _cleanup_(mem_freep) struct judged **sorted = new (struct judged *, n);

        if (!sorted)
                return -ENOMEM;

        for (unsigned i = 0; i < n; i++)
                sorted[i] = judged + i;
        qsort(sorted, n, sizeof(sorted[0]), judged_pointer_compare);
        for (unsigned i = 1; i < n; i++)
                if (sorted[i - 1]->partition_id == sorted[i]->partition_id)
                        sorted[i]->error = DRMQ_ERROR_INVALID_ARGUMENT;
        return 0;
}

/* An atomic request is all or nothing: before anything is noted, is there a batch that would be
 * refused? Return: 1 there is none; 0 there is; -ENOMEM. */
static int judge_atomic(struct shard *s, struct judged *judged, unsigned n, bool may_repeat) {
        bool is_good = true;

        if (!may_repeat && refuse_repeated(judged, n) < 0)
                return -ENOMEM;

        for (unsigned i = 0; i < n; i++) {
                enum producer_verdict verdict;

                if (judged[i].error != DRMQ_ERROR_NONE) {
                        is_good = false;
                        continue;
                }

                verdict = head_judge(&s->head,
                                     judged[i].partition_id,
                                     &judged[i].view,
                                     &judged[i].duplicate,
                                     &judged[i].ticket);
                judged[i].error = verdict_error(verdict);
                if (verdict != PRODUCER_NEXT)
                        is_good = false;
        }

        if (is_good)
                return 1;

        /* All of it there already is a retry of what succeeded; anything else is refused whole. */
        for (unsigned i = 0; i < n; i++)
                if (judged[i].error != DRMQ_ERROR_DUPLICATE) {
                        for (unsigned k = 0; k < n; k++)
                                if (judged[k].error == DRMQ_ERROR_NONE ||
                                    judged[k].error == DRMQ_ERROR_DUPLICATE)
                                        judged[k].error = DRMQ_ERROR_INVALID_ARGUMENT;
                        break;
                }
        return 0;
}

static struct proposal *make_proposal(struct request *r,
                                      const struct produce_slice *rows,
                                      const struct judged *judged,
                                      unsigned n,
                                      unsigned part,
                                      unsigned n_accepted,
                                      bool has_outcomes) {
        struct proposal *p;
        unsigned k = 0;

        p = proposal_new(ENTRY_PRODUCE, n_accepted + has_outcomes);
        if (!p)
                return NULL;

        for (unsigned i = 0; i < n; i++) {
                if (judged[i].part != part || judged[i].error != DRMQ_ERROR_NONE)
                        continue;
                p->slices[k++] = (struct entry_slice){
                        .partition_id = judged[i].partition_id,
                        .base_offset = judged[i].base_offset,
                        .not_before_ms = (int64_t) le64_get(rows[i].not_before_ms),
                        .expires_at_ms = (int64_t) le64_get(rows[i].expires_at_ms),
                        .priority = rows[i].priority,
                        .continues_run = judged[i].continues_run,
                        .batch = judged[i].batch,
                        .batch_bytes = (uint32_t) judged[i].view.size,
                };
        }
        assert(k == n_accepted);
        p->hold = slice_ref(r->frame.body);
        return p;
}

static void fill_result(struct produce_result *result, const struct judged *j, int64_t time_ms) {
        if (j->error == DRMQ_ERROR_DUPLICATE)
                time_ms = j->duplicate.append_time_ms;
        *result = (struct produce_result){
                .partition_id = le64_of(j->partition_id),
                .base_offset = le64_of(j->base_offset),
                .append_time_ms = le64_of((uint64_t) time_ms),
                .error = le32_of(j->error),
        };
}

/* Whether the leases that it acknowledges hold, so that it may. */
static enum drmq_error produce_claim(const struct produce *p, struct shard *s) {
        for (size_t i = 0; i < p->n_settles; i++) {
                const struct settle_row *row = p->settles + i;
                int r = coordinator_claim(s->coordinator,
                                          &(struct group_settle){
                                                  .group_id = le64_get(row->group_id),
                                                  .n_resets = le32_get(row->n_resets),
                                                  .first = le64_get(row->first_offset),
                                                  .last = le64_get(row->last_offset),
                                                  .delivery = le32_get(row->delivery),
                                          });

                if (r <= 0)
                        return r < 0 ? DRMQ_ERROR_NO_MEMORY : DRMQ_ERROR_STALE_LEASE;
        }
        return DRMQ_ERROR_NONE;
}

/* Return: 0; -ENOMEM. */
static int produce_add_settles(const struct produce *p,
                               struct proposal *proposal,
                               unsigned k,
                               struct shard *s,
                               uint64_t ticket,
                               int64_t time_ms) {
        const Drmq__Proto__ProduceRequest *q = p->message;
        struct byte_writer w;

        byte_writer_init(&w, 0);
        run_reports_log(p->request->broker, s, &w, p->settles, p->n_settles, q->runs, q->n_runs);
        for (size_t i = 0; i < p->n_settles; i++)
                settle_row_write(s, &w, p->settles + i);
        if (job_link_redriven(p->request, s, proposal, &w, p->message, k) < 0) {
                byte_writer_done(&w);
                return -ENOMEM;
        }
        return outcomes_add(proposal, k, s, &w, ticket, time_ms);
}

/* Whether the batches of a transaction are the output of a pipeline whose input is on this shard. */
static bool
commits_offsets(const struct shard *s, const struct judged *judged, unsigned n, unsigned part) {
        for (const struct judged *j = judged; j < judged + n; j++)
                if (j->part == part && j->error == DRMQ_ERROR_NONE) {
                        const struct transaction_writer *w =
                                transaction_find_writer(s->state, j->view.producer_id);

                        return w && !list_is_empty(&w->offsets);
                }
        return false;
}

/* Judges what goes to one shard, and proposes what is accepted. Its outcome is told, perhaps within
 * this call: the last one frees @p. */
static void produce_propose(struct produce *p,
                            const struct produce_slice *rows,
                            struct judged *judged,
                            unsigned part,
                            bool is_atomic) {
        struct shard *s = p->parts[part].shard;
        struct waiter *w = &p->parts[part].waiter;
        uint64_t ticket = shard_next_ticket(s), rests_on = 0;
        int64_t time_ms = shard_append_time_ms(s);
        int verdict = is_atomic ? judge_atomic(s, judged, p->n_results, p->once) : 1;
        _cleanup_(byte_writer_done) struct byte_writer marks = {};
        struct proposal *proposal = NULL;
        bool has_marks = false;
        unsigned n_accepted = 0, n_short = 0;
        /* What is there already was acknowledged with it. */
        const enum drmq_error refusal = verdict > 0 ? produce_claim(p, s) : DRMQ_ERROR_NONE;

        for (unsigned i = 0; i < p->n_results; i++) {
                struct judged *j = judged + i;

                if (j->part != part)
                        continue;
                if (verdict < 0)
                        j->error = DRMQ_ERROR_NO_MEMORY;
                if (j->error == DRMQ_ERROR_NONE)
                        j->error = refusal;
                if (verdict > 0 && j->error == DRMQ_ERROR_NONE)
                        j->error = judge_sequence(p, s, j, ticket, time_ms);
                p->parts[part].must_confirm |= j->error == DRMQ_ERROR_OUT_OF_SEQUENCE;
                if (j->error == DRMQ_ERROR_DUPLICATE) {
                        if (!BUG(DUPLICATE_EARLY))
                                rests_on = MAX(rests_on, j->ticket);
                        j->base_offset = j->duplicate.base_offset;
                }
                if (j->error == DRMQ_ERROR_NONE)
                        receivers_on_send(s, j->partition_id);
                if (j->error == DRMQ_ERROR_NONE && j->needs_mark) {
                        steps_mark(p->request,
                                   &marks,
                                   j->partition_id,
                                   j->base_offset,
                                   head_next_offset(&s->head, j->partition_id));
                        has_marks = true;
                }
                n_accepted += j->error == DRMQ_ERROR_NONE;
                n_short += j->error == DRMQ_ERROR_NO_MEMORY;
                fill_result(p->results + i, j, time_ms);
        }

        if (n_accepted == 0) {
                /* A duplicate of this very request's ticket cannot be: nothing of it was
                 * accepted. */
                if (p->is_weak)
                        shard_wait_persisted(s, w, rests_on, produce_on_done);
                else
                        shard_wait(s, w, rests_on, produce_on_done);
                return;
        }

        /* Where memory was short for one of them, there is nothing of an atomic request (I1). */
        if (!is_atomic || n_short == 0)
                proposal = make_proposal(p->request,
                                         rows,
                                         judged,
                                         p->n_results,
                                         part,
                                         n_accepted,
                                         p->n_settles > 0 || p->once || has_marks);
        if (proposal && p->stamped.size > 0) {
                slice_done(&proposal->hold);
                proposal->hold = slice_ref(p->stamped);
        }
        if (proposal && has_marks &&
            outcomes_add(proposal, n_accepted, s, &marks, ticket, time_ms) < 0)
                proposal = proposal_free(proposal);
        if (proposal && p->once && once_add(proposal, n_accepted, s, p->keys, time_ms) < 0)
                proposal = proposal_free(proposal);
        if (proposal && p->n_settles > 0 &&
            produce_add_settles(p, proposal, n_accepted, s, ticket, time_ms) < 0)
                proposal = proposal_free(proposal);
        if (!proposal) {
                shard_forget_head(s);
                produce_on_done(w, -ENOMEM);
                return;
        }
        if (p->n_settles > 0)
                p->room = outputs_choose_room(s, proposal, p->settles, p->n_settles);
        else if (p->transaction && commits_offsets(s, judged, p->n_results, part))
                proposal->room = ROOM_OUTPUT;
        if (p->is_weak)
                shard_propose_persisted(s, proposal, time_ms, w, produce_on_done);
        else
                shard_propose(s, proposal, time_ms, w, produce_on_done);
}

/* Finds out which shards it goes to. */
static void produce_split(struct produce *p, const struct judged *judged) {
        const struct broker *b = p->request->broker;

        for (unsigned i = 0; i < p->n_results; i++) {
                unsigned k = 0;

                if (!judged[i].shard) {
                        p->part_of[i] = NO_PART;
                        continue;
                }
                while (k < p->n_parts && p->parts[k].shard != judged[i].shard)
                        k++;
                if (k == p->n_parts)
                        p->parts[p->n_parts++] = (struct produce_part){
                                .produce = p,
                                .shard = judged[i].shard,
                                .shard_number = judged[i].shard_number,
                                .refusal = broker_refusal(b, judged[i].shard),
                                .first = i,
                        };
                p->part_of[i] = k;
        }
}

static const char *topic_name(const struct broker *b, const struct judged *j) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata(b)->state, j->partition_id);

        return tp ? tp->topic->name : "?";
}

/* Whether all that it names is on shards that are not here. */
static bool is_elsewhere(const struct judged *judged, unsigned n) {
        for (unsigned i = 0; i < n; i++)
                if (judged[i].error != DRMQ_ERROR_NOT_LEADER)
                        return false;
        return true;
}

/* Whether nothing of the request can be proposed: it is answered as a whole then. */
static bool produce_is_refused(struct produce *p, const struct judged *judged, bool is_atomic) {
        struct request *r = p->request;
        const struct produce_part *first = p->parts, *second = p->parts + 1;
        enum drmq_error code = is_atomic && p->n_parts > 1 ? DRMQ_ERROR_ACROSS_SHARDS /* I1 */
                               : p->n_parts == 1           ? first->refusal
                               : p->n_parts == 0 && is_elsewhere(judged, p->n_results)
                                       ? DRMQ_ERROR_NOT_LEADER
                                       : DRMQ_ERROR_NONE;

        if (code == DRMQ_ERROR_NONE)
                return false;

        if (p->is_silent)
                request_drop(r);
        else if (code == DRMQ_ERROR_ACROSS_SHARDS)
                request_fail(r,
                             code,
                             "An atomic request may not span shards: topic %s is on shard %" PRIu64
                             ", topic %s on shard %" PRIu64
                             "; use drmqctl topics create --with to put topics on the same shard",
                             topic_name(r->broker, judged + first->first),
                             first->shard->number,
                             topic_name(r->broker, judged + second->first),
                             second->shard->number);
        else if (p->n_parts == 0)
                request_fail_of(r,
                                judged[0].shard_number,
                                code,
                                "Cannot append: shard %" PRIu64 " is not on this node",
                                judged[0].shard_number);
        else
                request_fail_of(r,
                                first->shard->number,
                                code,
                                "Cannot append to shard %" PRIu64 ": %s",
                                first->shard->number,
                                drmq_error_text(code));
        return true;
}

/* Whether a mirrored topic rejects the whole request, which then ends here. Unlike a row, that can name the topic. */
static bool
produce_is_mirrored(const struct produce *p, const struct judged *judged, bool is_atomic) {
        const char *name = NULL;

        for (unsigned i = 0; i < p->n_results; i++) {
                if (!is_atomic && (!judged[i].is_mirrored ||
                                   (name && name != topic_name(p->request->broker, judged + i))))
                        return false;
                if (judged[i].is_mirrored)
                        name = topic_name(p->request->broker, judged + i);
        }
        if (name && p->is_silent)
                request_drop(p->request);
        else if (name)
                request_fail(p->request, DRMQ_ERROR_MIRRORED, MIRRORED_ERROR, name, name);
        return name;
}

/* Reads the rows. Return: 0; -EPROTO they are longer or shorter than the batches: answered. */
static int produce_route(struct request *r,
                         const struct produce_slice *rows,
                         struct judged *judged,
                         size_t n) {
        size_t pos = 0;

        for (size_t i = 0; i < n; i++) {
                uint32_t n_bytes = le32_get(rows[i].batch_bytes);

                pos = batch_position(r, i, pos);
                if (pos > r->frame.body.size || n_bytes > r->frame.body.size - pos) {
                        request_fail(
                                r, DRMQ_ERROR_MALFORMED, "The batches are longer than the request");
                        return -EPROTO;
                }
                judged[i].partition_id = le64_get(rows[i].partition_id);
                judged[i].batch = r->frame.body.data + pos;
                judged[i].batch_bytes = n_bytes;
                judged[i].error = broker_route(r->broker, judged[i].partition_id, &judged[i].shard);
                judged[i].shard_number =
                        judged[i].shard ? judged[i].shard->number
                                        : broker_shard_number(r->broker, judged[i].partition_id);
                judged[i].is_mirrored = mirror_rejects_writers(r->broker, judged[i].partition_id);
                pos += n_bytes;
        }
        if (!r->batch_offsets && pos != r->frame.body.size) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The batches are shorter than the request");
                return -EPROTO;
        }
        return 0;
}

/* Without a response, the client could not repeat the rest of a run, so its batches stay independent. */
static void produce_find_runs(const struct produce *p,
                              const struct produce_slice *rows,
                              struct judged *judged) {
        for (unsigned i = 0; !p->is_silent && i < p->n_results; i++) {
                struct judged *j = judged + i;

                j->is_in_run = rows[i].flags & PRODUCE_IN_RUN;
                j->doubt_seconds = le16_get(rows[i].doubt_seconds);
                j->continues_run = i > 0 && j->is_in_run && j[-1].is_in_run &&
                                   j[-1].partition_id == j->partition_id;
        }
}

/* Whether limits.delayed or limits.failed rejects the request, which then ends here. A retry of a batch
 * that is already in the log is not rejected. */
static bool
produce_exceeds_limits(struct produce *p, const struct produce_slice *rows, struct judged *judged) {
        struct request *r = p->request;

        for (unsigned i = 0; i < p->n_results; i++) {
                const int64_t not_before_ms = (int64_t) le64_get(rows[i].not_before_ms);
                struct judged *j = judged + i;
                struct batch_view v;

                if (!j->shard || p->parts[p->part_of[i]].refusal != DRMQ_ERROR_NONE ||
                    !delay_limits_reject(
                            r->broker, /* r= */ NULL, j->shard, j->partition_id, not_before_ms) ||
                    batch_view_init(j->batch, j->batch_bytes, &v) != 0 ||
                    find_in_head(j, &v) == PRODUCER_DUPLICATE)
                        continue;
                if (p->is_silent) {
                        request_drop(r);
                        return true;
                }
                if (delay_limits_reject(r->broker, r, j->shard, j->partition_id, not_before_ms))
                        return true;
        }
        return false;
}

/* Whether the delayed messages exceed the user's share of limits.delayed. The request then ends here. */
static bool produce_exceeds_reserve(const struct produce *p,
                                    const struct produce_slice *rows,
                                    struct judged *judged) {
        struct request *r = p->request;
        uint64_t n = 0;

        for (unsigned i = 0; i < p->n_results; i++) {
                const int64_t due_ms = (int64_t) le64_get(rows[i].not_before_ms);
                struct judged *j = judged + i;
                struct batch_view v;

                if (due_ms == 0 || !j->shard ||
                    p->parts[p->part_of[i]].refusal != DRMQ_ERROR_NONE ||
                    due_ms <= coordinator_now_ms(j->shard) ||
                    batch_view_init(j->batch, j->batch_bytes, &v) != 0 || v.n_records <= 0 ||
                    find_in_head(j, &v) == PRODUCER_DUPLICATE)
                        continue;
                n += (uint64_t) v.n_records;
                if (reserve_allows_user(r->broker,
                                        produce_reserve_user(r, p->once),
                                        RESERVE_DELAYED,
                                        j->shard_number,
                                        groups_n_delayed(&j->shard->state->groups),
                                        n,
                                        r->broker->delayed_max))
                        continue;
                if (p->is_silent)
                        request_drop(r);
                else
                        reserve_reject(r, RESERVE_DELAYED);
                return true;
        }
        return false;
}

/* A full shard forgets its oldest producer, whose retry could then be stored twice. The reserve therefore keeps
 * one user from filling the shard with active producers. */
static bool
part_has_room_for_producers(const struct produce *p, const struct judged *judged, struct shard *s) {
        const size_t limit = s->state->n_producers_max;
        size_t used = state_count_active_producers(s->state,
                                                   shard_append_time_ms(s) - PRODUCER_ACTIVE_MS);
        size_t n = 0;

        if (used + s->head.producers.n_nodes + p->n_results <= limit / 2)
                return true;
        for (const struct judged *j = judged; j < judged + p->n_results; j++) {
                struct batch_view v;

                n += j->shard == s && !j->continues_run &&
                     batch_view_init(j->batch, j->batch_bytes, &v) == 0 && batch_has_producer(&v) &&
                     !head_producer_is_active(&s->head, j->partition_id, v.producer_id);
        }
        if (n == 0)
                return true;
        used += head_count_new_producers(&s->head);
        /* Only exempt clients can reach the limit, and they must not lock out the users. */
        return used >= limit ||
               reserve_allows(p->request->conn, RESERVE_PRODUCERS, s->number, used, n, limit);
}

/* If it returns true, the request has ended. */
static bool produce_exceeds_producers(const struct produce *p, const struct judged *judged) {
        struct request *r = p->request;

        if (!r->conn || r->conn->principal.kind != PRINCIPAL_USER)
                return false;
        for (const struct produce_part *k = p->parts; k < p->parts + p->n_parts; k++) {
                if (k->refusal != DRMQ_ERROR_NONE ||
                    part_has_room_for_producers(p, judged, k->shard))
                        continue;
                if (p->is_silent)
                        request_drop(r);
                else
                        reserve_reject(r, RESERVE_PRODUCERS);
                return true;
        }
        return false;
}

/* Takes @p: from here on there is an outcome for each batch. */
static void produce_go(struct produce *p,
                       const struct produce_slice *rows,
                       struct judged *judged,
                       bool is_atomic) {
        const unsigned n_parts = p->n_parts;

        for (unsigned i = 0; i < p->n_results; i++) {
                struct judged *j = judged + i;

                j->part = p->part_of[i];
                if (j->part != NO_PART) {
                        j->error = p->parts[j->part].refusal;
                        if (j->error == DRMQ_ERROR_NONE)
                                j->error = judge_batch(p->request, i, j);
                        if (j->error == DRMQ_ERROR_NONE &&
                            !transaction_owns_batch(p->transaction, &j->view))
                                j->error = DRMQ_ERROR_MALFORMED;
                        if (j->error == DRMQ_ERROR_NONE && p->transaction &&
                            transaction_sequence_is_spent(j->shard,
                                                          p->transaction,
                                                          j->partition_id,
                                                          j->view.base_sequence))
                                j->error = DRMQ_ERROR_OUT_OF_SEQUENCE;
                        if (j->error == DRMQ_ERROR_NONE)
                                j->error = check_settings(p, i, j);
                        /* The key replaces sequence numbers, so a partition can have several batches. */
                        if (j->error == DRMQ_ERROR_NONE && p->once && batch_has_producer(&j->view))
                                j->error = DRMQ_ERROR_MALFORMED;
                }
                if (j->error == DRMQ_ERROR_NONE && le64_get(rows[i].not_before_ms) != 0)
                        coordinator_index_delays(j->shard->coordinator);
                if (j->error == DRMQ_ERROR_NONE && rows[i].priority > 0)
                        coordinator_index_priorities(j->shard->coordinator);
                fill_result(p->results + i, j, 0);
        }

        p->n_pending = n_parts + 1; /* and this function */
        for (unsigned k = 0; k < n_parts; k++)
                if (p->parts[k].refusal == DRMQ_ERROR_NONE)
                        produce_propose(p, rows, judged, k, is_atomic);
                else
                        p->n_pending--;
        produce_part_done(p);
}

struct produce_wait {
        struct group_barrier barrier;
        struct request *request;
        uint64_t shard;
};

static void produce_on_barrier(struct group_barrier *barrier, int error) {
        struct produce_wait *w = CONTAINER_OF(barrier, struct produce_wait, barrier);
        struct request *r = w->request;
        const uint64_t shard = w->shard;

        mem_free(w);
        if (error < 0)
                request_fail_of(r,
                                shard,
                                error == -ESTALE ? DRMQ_ERROR_NOT_LEADER
                                                 : drmq_error_from_errno(error),
                                "Another node is now the leader");
        else {
                r->awaited |= AWAITED_GROUPS;
                produce_judge(r);
        }
}

/* What acknowledges leases waits until nothing else of the groups is on its way. Return: whether it does,
 * or was refused. */
static bool produce_awaits_groups(struct request *r, const Drmq__Proto__ProduceRequest *q) {
        const struct settle_row *rows = (const void *) q->settle.data;
        const size_t n = q->settle.len / sizeof(*rows);
        struct produce_wait *w;
        enum drmq_error error;
        struct shard *s;

        if (q->settle.len == 0)
                return false;
        for (size_t i = 0; i < n; i++)
                if (!settle_row_is_valid(rows + i) || rows[i].kind != SETTLE_ACK ||
                    le64_get(rows[i].partition_id) != le64_get(rows[0].partition_id)) {
                        request_fail(r,
                                     DRMQ_ERROR_MALFORMED,
                                     "The acknowledgements in the produce request are malformed");
                        return true;
                }
        if (q->settle.len % sizeof(*rows) != 0 || !q->atomic ||
            q->acks != DRMQ__PROTO__ACKS__ACKS_ALL) {
                request_fail(r,
                             DRMQ_ERROR_MALFORMED,
                             "A produce request that acknowledges messages must be atomic and "
                             "use acks=all");
                return true;
        }
        if (r->awaited & AWAITED_GROUPS)
                return false;

        error = broker_route(r->broker, le64_get(rows->partition_id), &s);
        if (error == DRMQ_ERROR_NONE)
                error = broker_refusal(r->broker, s);
        if (error != DRMQ_ERROR_NONE) {
                request_fail_of(r,
                                broker_shard_number(r->broker, le64_get(rows->partition_id)),
                                error,
                                "Cannot acknowledge: %s",
                                drmq_error_text(error));
                return true;
        }
        w = new0(struct produce_wait, 1);
        if (!w) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        w->request = r;
        w->shard = s->number;
        coordinator_wait(s->coordinator, &w->barrier, produce_on_barrier);
        return true;
}

/* Whether what it acknowledges is on the shard that it appends to. */
static bool settles_are_here(const struct produce *p) {
        struct shard *s;

        return p->n_settles == 0 ||
               (broker_route(p->request->broker, le64_get(p->settles->partition_id), &s) ==
                        DRMQ_ERROR_NONE &&
                p->n_parts == 1 && p->parts->shard == s);
}

/* Whether a split has just fenced what it acknowledges. The request has then ended. */
static bool settles_are_moving(const struct produce *p) {
        struct request *r = p->request;
        const uint64_t id = le64_get(p->settles->partition_id);
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const uint64_t shard = broker_shard_number(r->broker, id);

        if (shard == 0 || shard != broker_shard_number(r->broker, le64_get(rows->partition_id)) ||
            p->n_parts > 1 || settles_are_here(p))
                return false;
        request_fail_of(
                r, shard, DRMQ_ERROR_NOT_LEADER, "The partition is moving to another shard");
        return true;
}

/* Its topic may have been made just now. What its connection sent behind it waits, too: else it would be
 * judged first (I3). */
static bool produce_awaits_metadata(struct request *r) {
        if (r->awaited & AWAITED_METADATA)
                return false;

        r->awaited &= ~(unsigned) AWAITED_GROUPS; /* by then that is over (I1) */
        request_put_off(r);
        if (request_await_metadata(r, produce_judge))
                return true;
        request_take_up(r);
        return false;
}

/* A request that acknowledges messages drains a queue, so it does not wait. */
static bool produce_awaits_disk(const struct produce *p, const struct judged *judged) {
        for (unsigned k = 0; p->n_settles == 0 && k < p->n_parts; k++)
                if (send_queue_takes(p->request,
                                     p->parts[k].shard,
                                     judged[p->parts[k].first].partition_id,
                                     p->is_silent))
                        return true;
        return false;
}

void handle_produce(struct request *r) {
        if (request_stands_in_line(r))
                send_queue_recharge(r);
        else
                produce_judge(r);
}

void produce_judge(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ProduceRequest *q = NULL;
        _cleanup_(mem_freep) struct judged *judged = NULL;
        _cleanup_(produce_freep) struct produce *p = NULL;
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        size_t n = r->frame.table.size / sizeof(struct produce_slice);
        const bool is_once = r->type == FRAME_PRODUCE_ONCE || r->type == FRAME_STEP_FORWARD;
        _cleanup_(mem_freep) struct produce_keys *keys = NULL;

        request_take_up(r);
        request_release_conn(r);
        if (produce_awaits_opening(r, produce_judge))
                return;
        if (!request_unpack(r, &drmq__proto__produce_request__descriptor, (void **) &q))
                return;
        if (is_once && !once_admit(r, q, &keys))
                return;
        if (r->frame.table.size % sizeof(struct produce_slice) != 0 || n == 0 ||
            n > ENTRY_SLICES_MAX - (q->settle.len > 0)) { /* outcomes_add() needs one */
                request_fail(r, DRMQ_ERROR_MALFORMED, "The produce request is malformed");
                return;
        }
        if (q->transaction && !transaction_may_produce(r, q))
                return;
        if (produce_awaits_groups(r, q))
                return;

        judged = new0(struct judged, n);
        p = produce_new(r, n);
        if (!judged || !p) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        p->once = is_once ? q->once : NULL;
        p->keys = TAKE_PTR(keys);
        p->is_silent = q->acks == DRMQ__PROTO__ACKS__ACKS_NONE;
        p->is_weak = q->acks == DRMQ__PROTO__ACKS__ACKS_LEADER && !q->transaction;
        p->transaction = q->transaction;
        p->has_dated_ids = q->has_dated_ids;

        if (produce_route(r, rows, judged, n) < 0)
                return;
        for (size_t i = 0; i < n; i++)
                if (judged[i].error == DRMQ_ERROR_UNKNOWN_PARTITION || judged[i].is_mirrored) {
                        if (produce_awaits_metadata(r))
                                return;
                        break;
                }
        if (produce_is_mirrored(p, judged, q->atomic))
                return;
        produce_split(p, judged);
        if (!q->atomic)
                produce_find_runs(p, rows, judged);
        p->settles = (const void *) q->settle.data;
        p->n_settles = q->settle.len / sizeof(p->settles[0]);
        if ((p->n_settles > 0 && settles_are_moving(p)) || produce_awaits_disk(p, judged))
                return;
        if (!settles_are_here(p)) {
                request_fail(
                        r,
                        DRMQ_ERROR_ACROSS_SHARDS,
                        "The acknowledged messages and the destination topic are on different "
                        "shards; use drmqctl topics create --with to put topics on the same shard");
                return;
        }
        if (produce_is_refused(p, judged, q->atomic) ||
            (q->n_origin > 0 && (p->n_settles > 0 || is_once) && p->n_parts == 1 &&
             !job_redrive_admit(r, p->parts->shard, q, judged->partition_id, produce_judge)))
                return;
        if (!produce_exceeds_limits(p, rows, judged) && !produce_exceeds_reserve(p, rows, judged) &&
            !produce_exceeds_producers(p, judged) &&
            (!q->transaction || transaction_admit_produce(r, q->transaction, produce_judge))) {
                const bool is_atomic = q->atomic;

                if (is_atomic && !is_once && !q->transaction)
                        ties_note(r->broker, rows, n, p->n_settles > 0 ? p->settles : NULL);
                p->message = TAKE_PTR(q);
                produce_go(TAKE_PTR(p), rows, judged, is_atomic);
        }
}
