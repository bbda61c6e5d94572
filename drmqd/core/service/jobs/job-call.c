/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/job-call.h"

#include <stdio.h>

#include "base/alloc.h"
#include "batch/envelope.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/result-index.h"
#include "state/groups/dead-letter.h"

/* Items that are at most this far apart share a read. */
#define NEAR_OFFSETS 16u
#define READ_BYTES ((size_t) 256 << 10)
/* A call stops reading at either of these. The client asks again for the rest. */
#define CALL_READ_BYTES ((size_t) 64 << 20)
#define CALL_KEPT_BYTES ((size_t) 2 << 20)

struct job_call *job_call_free(struct job_call *call) {
        if (!call)
                return NULL;

        for (size_t i = 0; i < call->n_items; i++) {
                mem_free(call->items[i].owner);
                slice_done(&call->items[i].bytes);
        }
        list_remove(&call->link);
        cold_waiter_cancel(&call->cold);
        log_read_free(call->read);
        message_free(call->message);
        mem_free(call->extra);
        return mem_free(call);
}

/* A call that waits for the log ends when its shard is freed. */
void job_calls_free(struct broker *b) {
        b->result_index = result_index_free(b->result_index);
        LIST_FOREACH(&b->job_calls, call, struct job_call, link)
                if (call->read) {
                        io_cancel(b->io, &call->job);
                        request_drop(call->request);
                        job_call_free(call);
                }
}

void job_call_fail(struct job_call *call, int error) {
        const enum drmq_error code = broker_outcome(call->shard, error);

        request_fail_of(call->request, call->shard->number, code, "%s", drmq_error_text(code));
}

struct group *job_call_group(struct job_call *call, uint64_t partition_id, const char *advice) {
        const struct state *metadata = broker_metadata_state(call->request->broker);
        const struct ordered_group *ordered = ordered_group(&metadata->ordered, call->group);
        struct group *g = groups_find(&call->shard->state->groups, partition_id, call->group);
        uint64_t offset;

        if (g)
                return g;
        if (state_position(call->shard->state, call->group, partition_id, &offset) ||
            (ordered && ordered_is_subscribed(ordered, call->topic)))
                request_fail(
                        call->request,
                        DRMQ_ERROR_OTHER_MODE,
                        "Group %s reads topic %s by offset, as an ordered group, a Kafka consumer "
                        "group or a standalone consumer, so it has no single jobs. %s",
                        call->group,
                        call->topic,
                        advice);
        else
                request_fail(call->request,
                             DRMQ_ERROR_UNKNOWN_GROUP,
                             "Group %s does not exist on topic %s; its first worker creates it",
                             call->group,
                             call->topic);
        return NULL;
}

/* ---- Reading ---- */

static bool has_enough(const struct job_call *call) {
        return call->read_bytes >= CALL_READ_BYTES || call->kept_bytes >= CALL_KEPT_BYTES;
}

/* Returns the next item if the current read covers it and its offset is below @end. */
static struct job_item *item_below(struct job_call *call, uint64_t end) {
        struct job_item *item = call->items + call->n_read;

        return call->n_read < call->n_wanted && item->offset < end ? item : NULL;
}

static int read_records(struct job_call *call,
                        const struct log_read_slice *slice,
                        const struct batch_view *v) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        struct record record = { .offset = -1 };
        int r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        struct job_item *item;

        if (r == -ENOMEM)
                return r;
        r = r < 0 ? r : 1;
        while (call->kept_bytes < CALL_KEPT_BYTES &&
               (item = item_below(call, (uint64_t) batch_next_offset(v)))) {
                while (r > 0 && record.offset < (int64_t) item->offset)
                        r = batch_iterator_next(&it, &record);
                call->n_read++;
                if (r == 0 || (r > 0 && record.offset != (int64_t) item->offset))
                        continue; /* compaction has removed it */

                item->presence = r > 0 ? JOB_PRESENT : JOB_UNREADABLE;
                item->batch = *v;
                item->batch.data = NULL;
                item->priority = slice->priority;
                item->not_before_ms = slice->not_before_ms;
                item->expires_at_ms = slice->expires_at_ms;
                item->terms.append_ms = slice->append_time_ms;
                if (r > 0 && call->visit && call->visit(call, item, &record) < 0)
                        return -ENOMEM;
                call->kept_bytes += item->bytes.size;
        }
        call->read_bytes += it.decompressed.size;
        return 0;
}

static int read_slice(struct job_call *call, const struct log_read_slice *slice) {
        struct job_item *item;
        struct batch_view v;
        struct envelope e;

        if (batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return -EBADMSG;
        call->read_bytes += slice->batch.size;
        while (item_below(call, slice->base_offset))
                call->n_read++;
        item = item_below(call, (uint64_t) batch_next_offset(&v));
        if (!item)
                return 0;

        if (envelope_parse(slice->batch, &e) &&
            (!call->group[0] || envelope_is_for(&e, call->group))) {
                item->owner = mem_strndup(e.group, e.group_size);
                if (!item->owner)
                        return -ENOMEM;
                v = e.inner;
        }
        if (!batch_is_control(&v))
                return read_records(call, slice, &v);
        while (item_below(call, (uint64_t) batch_next_offset(&v)))
                call->n_read++;
        return 0;
}

static int read_job_run(struct io_job *job) {
        struct job_call *call = CONTAINER_OF(job, struct job_call, job);
        const struct log_read_slice *slices;
        size_t n;
        int r;

        r = log_read_run(call->read, /* may_block= */ true);
        if (r <= 0)
                return r < 0 ? r : -EBADMSG;
        slices = log_read_slices(call->read, &n);
        for (size_t i = 0; r >= 0 && i < n && !has_enough(call); i++)
                r = read_slice(call, slices + i);
        return r;
}

static void read_job_done(struct io_job *job, int r) {
        struct job_call *call = CONTAINER_OF(job, struct job_call, job);
        struct broker *b = call->request->broker;

        call->read = log_read_free(call->read);
        if (r == -ENOMEM) {
                request_fail(call->request, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                job_call_free(call);
        } else {
                if (r < 0 && call->n_read < call->n_wanted)
                        call->items[call->n_read++].presence = JOB_UNREADABLE;
                job_call_read(call);
        }
        broker_settle(b);
}

static bool is_stored(const struct partition *p, uint64_t offset) {
        return p && offset < partition_stable_offset(p) && partition_next_live(p, offset) == offset;
}

/* The log may still have the bytes of a message that is deleted, or whose transaction was aborted. */
static void forget_deleted(struct job_call *call, const struct partition *p) {
        for (struct job_item *item = call->items; item < call->items + call->n_read; item++)
                if (!is_stored(p, item->offset) || transaction_batch_is_aborted(call->shard->state,
                                                                                call->partition_id,
                                                                                &item->batch))
                        item->presence = JOB_ABSENT;
}

static void on_cold(struct cold_waiter *w) {
        struct job_call *call = CONTAINER_OF(w, struct job_call, cold);

        call->read = log_read_free(call->read);
        job_call_read(call);
}

/* Runs the read that has been prepared. */
static void start_read(struct broker *b, struct job_call *call) {
        const int r = cold_fill(b, call->shard, call->read);

        call->shard = NULL; /* I2 */
        if (cold_await(b, &call->cold, r, on_cold))
                return;
        if (cold_is_unavailable(r)) {
                request_fail_cold(call->request);
                job_call_free(call);
                return;
        }
        io_submit(b->io, IO_LANE_READ, &call->job);
}

void job_call_read(struct job_call *call) {
        struct broker *b = call->request->broker;
        enum drmq_error error = broker_route(b, call->partition_id, &call->shard);
        const struct job_item *items = call->items;
        const struct partition *p;
        size_t end;

        if (error == DRMQ_ERROR_NONE)
                error = broker_refusal(b, call->shard);
        if (error != DRMQ_ERROR_NONE) {
                request_fail_of(call->request,
                                broker_shard_number(b, call->partition_id),
                                error,
                                "%s",
                                drmq_error_text(error));
                job_call_free(call);
                return;
        }

        p = state_partition(call->shard->state, call->partition_id);
        while (call->n_read < call->n_items && !is_stored(p, items[call->n_read].offset))
                call->n_read++;
        if (call->n_read == call->n_items || has_enough(call)) {
                forget_deleted(call, p);
                call->on_read(call);
                return;
        }

        end = call->n_read + 1;
        while (end < call->n_items && items[end].offset > items[end - 1].offset &&
               items[end].offset - items[end - 1].offset <= NEAR_OFFSETS &&
               is_stored(p, items[end].offset))
                end++;
        call->n_wanted = end;
        if (shard_log_read(call->shard->log,
                           call->partition_id,
                           items[call->n_read].offset,
                           items[end - 1].offset + 1,
                           READ_BYTES,
                           /* hint= */ NULL,
                           &call->read) < 0) {
                job_call_fail(call, -ENOMEM);
                job_call_free(call);
                return;
        }
        start_read(b, call);
}

/* ---- Beginning ---- */

static bool has_room(struct broker *b, struct conn *c) {
        unsigned n = 0;

        LIST_FOREACH(&b->job_calls, call, struct job_call, link)
                n++;
        return n < JOB_CALLS_MAX && reserve_allows(c, RESERVE_JOB_CALLS, 0, n, 1, JOB_CALLS_MAX);
}

static void leave_line(struct request *r) {
        list_remove(&r->in_line);
        request_drop(r);
}

/* I3. Queues a request for a result until a call is free. Returns false if the request is of a kind
 * that cannot be queued. */
static bool join_line(struct request *r) {
        if (!r->conn || r->is_part || (r->type != FRAME_RESULT_GET && r->type != FRAME_RESULT_WAIT))
                return false;
        list_append(&r->broker->job_line, &r->in_line);
        r->on_gone = leave_line;
        return true;
}

void job_calls_resume(struct broker *b) {
        struct request *r;

        while ((r = list_first(&b->job_line, struct request, in_line)) && has_room(b, r->conn)) {
                list_remove(&r->in_line);
                r->on_gone = NULL;
                (r->type == FRAME_RESULT_GET ? handle_result_get : handle_result_wait)(r);
        }
}

struct job_call *job_call_new(struct request *r,
                              void **message,
                              uint64_t partition_id,
                              const char *group,
                              size_t n_items,
                              void (*handler)(struct request *r)) {
        char owner[TOPIC_NAME_MAX + 1];
        const struct topic_partition *tp;
        struct job_call *call;
        const char *topic;
        struct shard *s;

        if (!group_route(r, &partition_id, 1, handler, &s) ||
            request_await(r, AWAITED_SHARDS, &s->number, 1, handler))
                return NULL;
        tp = state_topic_partition(broker_metadata_state(r->broker), partition_id);
        topic = !tp ? NULL : group ? tp->topic->name : dead_letter_split(tp->topic->name, owner);
        if (!topic || (group && strlen(group) > TOPIC_NAME_MAX)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request about jobs is malformed");
                return NULL;
        }
        if (!has_room(r->broker, r->conn)) {
                if (!join_line(r))
                        request_fail(
                                r, DRMQ_ERROR_BUSY, "Too many requests about jobs are in progress");
                return NULL;
        }
        call = mem_alloc0(sizeof(*call) + n_items * sizeof(call->items[0]));
        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return NULL;
        }

        call->n_allocated = n_items;
        call->request = r;
        call->message = TAKE_PTR(*message);
        call->shard = s;
        call->partition_id = partition_id;
        call->partition = tp->number;
        (void) snprintf(call->group, sizeof(call->group), "%s", group ?: owner);
        (void) snprintf(call->topic, sizeof(call->topic), "%s", topic);
        call->job.run = read_job_run;
        call->job.done = read_job_done;
        list_append(&r->broker->job_calls, &call->link);
        return call;
}
