/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The dead letters of ordered groups. The member names a message, and the leader copies it from its own log,
 * so the member needs no right to write.
 *
 *  I1  The letter and the commit of the offset after the message are one entry.
 *  I2  A group has one request in progress for a partition, and a request for a message below the committed
 *      offset does nothing. A retry therefore writes no second letter.
 *  I3  The request is validated again after the read, in the same step as the proposal.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/groups/dead-letter.h"
#include "drmqd/core/groups/letter.h"
#include "drmqd/core/groups/outputs.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/ordered.h"
#include "drmqd/core/service/service.h"

/* Requests in progress on a node. Each may hold a decompressed batch. */
#define REJECTS_MAX 8u

struct reject {
        struct list link; /* broker.rejects */
        struct request *request;
        Drmq__Proto__OrderedRejectRequest *message;
        char topic[TOPIC_NAME_MAX + 1];
        uint32_t partition;
        int64_t time_ms;
        struct io_job job;
        struct log_read *read;  /* NULL once the letter is proposed */
        struct batch_view view; /* borrows from the read */
        struct slice letter;
        struct shard *shard; /* set with the proposal */
        struct waiter waiter;
};

static struct reject *reject_free(struct reject *j) {
        if (!j)
                return NULL;
        list_remove(&j->link);
        log_read_free(j->read);
        slice_done(&j->letter);
        message_free(j->message);
        return mem_free(j);
}
DEFINE_CLEANUP(struct reject *, reject_free)

static void reply_done(struct request *r) {
        Drmq__Proto__PositionCommitResponse done = DRMQ__PROTO__POSITION_COMMIT_RESPONSE__INIT;

        request_answer(r, &done, NULL, 0, NULL, 0);
}

static void fail_memory(struct request *r) {
        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

static void fail_gone(struct request *r, uint64_t offset) {
        request_fail(r,
                     DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                     "Message %" PRIu64 " does not exist any more",
                     offset);
}

/* ---- Validation ---- */

/* I2 */
static bool must_wait(struct broker *b, const Drmq__Proto__OrderedRejectRequest *q) {
        unsigned n = 0;

        LIST_FOREACH(&b->rejects, j, struct reject, link)
                if (++n == REJECTS_MAX || (j->message->partition_id == q->partition_id &&
                                           streq(j->message->group, q->group)))
                        return true;
        return false;
}

/* Fails the request unless the group can have dead letters from @topic. */
static bool check_support(struct request *r, const char *group, const char *topic) {
        char name[DEAD_LETTER_NAME_SIZE];

        if (group_name_is_valid(group) &&
            strlen(dead_letter_name(group, topic, name)) <= TOPIC_NAME_MAX)
                return true;
        request_fail(
                r,
                DRMQ_ERROR_INVALID_NAME,
                "Group %s cannot have a dead-letter topic: its name may have only ASCII letters, digits, '.', '_' and '-', and " DEAD_LETTER_PREFIX
                "GROUP.TOPIC at most %u characters",
                group,
                TOPIC_NAME_MAX);
        return false;
}

/* Returns the partition that takes the letter, or 0 if the request is answered or deferred. */
static uint64_t
validate(struct request *r, const Drmq__Proto__OrderedRejectRequest *q, struct shard **ret) {
        struct shard *s = ordered_may_reject(r, q);
        struct broker *b;
        const struct topic_partition *tp;
        uint64_t committed = 0, first, next, target = 0;
        bool is_committed;

        if (!s)
                return 0;
        b = r->broker;
        tp = state_topic_partition(broker_metadata_state(b), q->partition_id);
        if (!check_support(r, q->group, tp->topic->name))
                return 0;
        is_committed = state_position(s->state, q->group, q->partition_id, &committed);
        partition_bounds(b, q->partition_id, &first, &next);

        if (is_committed && committed > q->offset)
                reply_done(r); /* I2 */
        else if (q->offset < first || q->offset >= next ||
                 q->offset >= partition_stable_offset(state_partition(s->state, q->partition_id)))
                fail_gone(r, q->offset);
        else if (!is_committed && s->state->positions.n_nodes >= b->positions_max)
                request_fail(
                        r,
                        DRMQ_ERROR_TOO_MANY,
                        "The node has reached its limit of committed offsets (limits.positions)");
        else if (must_wait(b, q))
                request_fail(r, DRMQ_ERROR_BUSY, "Earlier dead letters are still being written");
        else {
                struct dead_letters *d = coordinator_dead_letters(s->coordinator);
                const char *mirror = dead_letters_mirror(d, q->group, q->partition_id);

                target = dead_letters_target(d, q->group, q->partition_id, r->conn);
                if (mirror)
                        request_fail(r, DRMQ_ERROR_MIRRORED, MIRRORED_ERROR, mirror, mirror);
                else if (target == 0)
                        request_fail(
                                r,
                                DRMQ_ERROR_BUSY,
                                "The dead-letter topic does not exist yet; if this lasts, check limits.partitions");
        }
        *ret = s;
        return target;
}

/* ---- The letter ---- */

static int
pack(struct reject *j, const struct log_read_slice *source, const struct record *record) {
        const Drmq__Proto__OrderedRejectRequest *q = j->message;
        const size_t n_text = MIN(q->text.len, (size_t) FAILURE_TEXT_MAX);
        const struct failure failure = {
                .exit_status = q->exit_status,
                .text = n_text > 0 ? q->text.data + q->text.len - n_text : (const uint8_t *) "",
                .n_text = n_text,
        };
        const struct letter_facts facts = {
                .why = "rejected",
                .group = q->group,
                .topic = j->topic,
                .partition = j->partition,
                .partition_id = q->partition_id,
                .n_deliveries = q->n_deliveries,
                .n_failures = q->n_failures,
                .time_ms = j->time_ms,
                .source = source,
                .failure = q->has_status ? &failure : NULL,
        };

        return letter_pack(&facts, record, &j->letter);
}

/* Return: 0; -ENODATA the message was removed; -EIO the log is corrupt; -ENOMEM; otherwise the batch is
 * intact but cannot be decoded. */
static int make_letter(struct io_job *job) {
        struct reject *j = CONTAINER_OF(job, struct reject, job);
        const struct log_read_slice *source;
        struct batch_iterator it;
        struct record record;
        size_t n;
        int r;

        r = log_read_run(j->read, /* may_block= */ true);
        if (r <= 0)
                return r == 0 ? -ENODATA : r == -ENOMEM ? r : -EIO;
        source = log_read_slices(j->read, &n);
        if (batch_view_init(source->batch.data, source->batch.size, &j->view) < 0)
                return -EIO;
        r = batch_iterator_init(&it, &j->view, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        if (r < 0)
                return r;
        do
                r = batch_iterator_next(&it, &record);
        while (r > 0 && (uint64_t) record.offset < j->message->offset);
        if (r >= 0)
                r = r > 0 && (uint64_t) record.offset == j->message->offset
                            ? pack(j, source, &record)
                            : -ENODATA;
        batch_iterator_done(&it);
        return r;
}

static void fail_letter(struct reject *j, int error) {
        struct request *r = j->request;
        const Drmq__Proto__OrderedRejectRequest *q = j->message;

        if (error == -ENOMEM)
                fail_memory(r);
        else if (error == -ENODATA)
                fail_gone(r, q->offset);
        else
                request_fail(r,
                             error == -EIO ? broker_unreadable(r->broker, q->partition_id, j->read)
                                           : DRMQ_ERROR_CORRUPT_BATCH,
                             "Message %" PRIu64 " cannot be read",
                             q->offset);
}

static void on_applied(struct waiter *w, int error) {
        _cleanup_(reject_freep) struct reject *j = CONTAINER_OF(w, struct reject, waiter);

        if (error >= 0)
                reply_done(j->request);
        else
                request_fail_of(j->request,
                                j->shard->number,
                                broker_outcome(j->shard, error),
                                "The dead letter was not written: %s",
                                drmq_error_text(broker_outcome(j->shard, error)));
}

/* I1. Takes @owned. */
static void propose(struct reject *owned, int result) {
        _cleanup_(reject_freep) struct reject *j = owned;
        const Drmq__Proto__OrderedRejectRequest *q = j->message;
        struct byte_writer commit;
        struct proposal *p;
        uint64_t target;
        int64_t time_ms;

        list_remove(&j->link);
        target = validate(j->request, q, &j->shard); /* I3 */
        if (target == 0)
                return;
        if (result >= 0 &&
            (batch_is_control(&j->view) ||
             transaction_batch_is_aborted(j->shard->state, q->partition_id, &j->view)))
                result = -ENODATA;
        if (result < 0) {
                fail_letter(j, result);
                return;
        }

        byte_writer_init(&commit, 0);
        byte_writer_string(&commit, q->group);
        byte_writer_uleb(&commit, q->partition_id);
        byte_writer_uleb(&commit, q->offset + 1);
        time_ms = shard_append_time_ms(j->shard);
        p = letter_proposal(j->shard, target, j->letter, &commit, time_ms);
        j->letter = (struct slice){};
        if (!p) {
                fail_memory(j->request);
                return;
        }
        p->room = outputs_room_of_letters(j->shard, q->partition_id);
        j->read = log_read_free(j->read);
        list_append(&j->request->broker->rejects, &j->link);
        j = NULL; /* on_applied() frees it */
        shard_propose(owned->shard, p, time_ms, &owned->waiter, on_applied);
}

static void on_letter_made(struct io_job *job, int result) {
        struct reject *j = CONTAINER_OF(job, struct reject, job);
        struct broker *b = j->request->broker;

        propose(j, result);
        broker_settle(b);
}

void handle_ordered_reject(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__OrderedRejectRequest *q = NULL;
        const struct topic_partition *tp;
        struct reject *j;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__ordered_reject_request__descriptor, (void **) &q) ||
            validate(r, q, &s) == 0)
                return;
        j = new0(struct reject, 1);
        if (!j || shard_log_read(s->log,
                                 q->partition_id,
                                 q->offset,
                                 q->offset + 1,
                                 /* max_bytes= */ 1,
                                 /* hint= */ NULL,
                                 &j->read) < 0) {
                mem_free(j);
                fail_memory(r);
                return;
        }

        (void) cold_fill(r->broker, s, j->read); /* the job reports a failure */
        tp = state_topic_partition(broker_metadata_state(r->broker), q->partition_id);
        memcpy(j->topic, tp->topic->name, strlen(tp->topic->name) + 1);
        j->partition = tp->number;
        j->time_ms = shard_now_ms(s);
        j->request = r;
        j->message = TAKE_PTR(q);
        j->job.run = make_letter;
        j->job.done = on_letter_made;
        list_append(&r->broker->rejects, &j->link);
        io_submit(r->broker->io, IO_LANE_READ, &j->job);
}

/* A request whose letter is proposed ends when its shard is freed. */
void ordered_rejects_free(struct broker *b) {
        LIST_FOREACH(&b->rejects, j, struct reject, link)
                if (j->read) {
                        io_cancel(b->io, &j->job);
                        request_drop(j->request);
                        reject_free(j);
                }
}
