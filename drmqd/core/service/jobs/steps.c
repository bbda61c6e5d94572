/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/steps.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "batch/builder.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/produce-once.h"
#include "drmqd/core/service/service.h"

static void fail_no_memory(struct request *r) {
        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

bool step_request_unpack(struct request *r,
                         void (*handler)(struct request *r),
                         Drmq__Proto__StepRequest **ret,
                         char **ret_topics) {
        _cleanup_(message_freep) Drmq__Proto__StepRequest *q = NULL;
        size_t size = 1;
        char *at;

        if (broker_metadata_state(r->broker)->cluster.feature_level < FEATURE_LEVEL_STEPS) {
                if (!request_await_metadata(r, handler))
                        request_fail(r, DRMQ_ERROR_UNKNOWN_TYPE, STEP_LEVEL_ERROR);
                return false;
        }
        if (!request_unpack(r, &drmq__proto__step_request__descriptor, (void **) &q))
                return false;
        for (size_t i = 0; i < q->n_topic; i++) {
                if (i == STEP_TOPICS_MAX || !topic_name_is_valid(q->topic[i])) {
                        request_fail(
                                r, DRMQ_ERROR_MALFORMED, "The topics of the step are not valid");
                        return false;
                }
                size += strlen(q->topic[i]) + 1;
        }
        at = *ret_topics = mem_alloc0(size);
        if (!at) {
                fail_no_memory(r);
                return false;
        }
        for (size_t i = 0; i < q->n_topic; i++) {
                at = mempcpy(at, q->topic[i], strlen(q->topic[i]));
                *at++ = ' ';
        }
        if (ret)
                *ret = TAKE_PTR(q);
        return true;
}

const struct topic_partition *step_find_target(struct request *r,
                                               struct shard *s,
                                               const struct topic_partition *source,
                                               const char *group) {
        const size_t n_max = STEP_ORIGIN_MAX;
        const struct topic_partition *tp;
        char name[STEP_NAME_SIZE];

        if (strlen(source->topic->name) > n_max || strlen(group) > n_max) {
                request_fail(
                        r,
                        DRMQ_ERROR_INVALID_NAME,
                        "For follow-up jobs and batches, the names of the topic and the group may have at most %zu characters",
                        n_max);
                return NULL;
        }
        tp = results_find_target(r, s, source, STEP_PREFIX);
        if (!tp || groups_find(&s->state->groups, tp->id, step_name(group, name)))
                return tp;
        group_write_change(coordinator_write(s->coordinator), GROUP_CHANGE_START, name, tp->id, 0);
        request_fail(r,
                     DRMQ_ERROR_BUSY,
                     "Group %s does not exist yet; if this lasts, check the limits on groups",
                     name);
        return NULL;
}

static struct record_header header_of(const char *name, const char *value) {
        return (struct record_header){ .key = (const uint8_t *) name,
                                       .key_size = strlen(name),
                                       .value = (const uint8_t *) value,
                                       .value_size = strlen(value) };
}

int step_add(struct shard *s,
             const struct step_message *m,
             int64_t time_ms,
             struct slice *ret_batch,
             struct entry_slice *ret) {
        char group[STEP_NAME_SIZE], keep_ms[21];
        struct record_header headers[3];
        struct batch_view v;
        struct builder b;
        int r;

        (void) snprintf(keep_ms, sizeof(keep_ms), "%" PRIu64, RESULT_KEEP_MS_MAX);
        headers[0] = header_of(RESULT_HEADER_GROUP, step_name(m->group, group));
        headers[1] = header_of(RESULT_HEADER_KEEP, keep_ms);
        headers[2] = header_of(STEP_HEADER_TOPICS, m->topics);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        r = builder_append(&b, NULL, 0, m->value, m->size, headers, ELEMENTSOF(headers), time_ms);
        if (r >= 0)
                r = builder_seal(&b, &SEAL_INIT, ret_batch);
        builder_done(&b);
        if (r < 0 || batch_view_init(ret_batch->data, ret_batch->size, &v) != 0)
                return -ENOMEM;
        *ret = (struct entry_slice){
                .partition_id = m->partition_id,
                .base_offset = head_next_offset(&s->head, m->partition_id),
                .batch = ret_batch->data,
                .batch_bytes = (uint32_t) ret_batch->size,
        };
        return head_add(
                &s->head, shard_next_ticket(s), m->partition_id, &v, ret->base_offset, time_ms);
}

/* ---- FRAME_STEP_APPEND: a step without an acknowledgement ---- */

struct step_append {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        struct produce_keys *keys;
};

/* The key has the place of the step, whether this request or an earlier one has stored it. */
static void on_appended(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct step_append *x = CONTAINER_OF(w, struct step_append, waiter);
        _cleanup_(mem_freep) struct produce_keys *keys = x->keys;
        Drmq__Proto__StepAppendResponse answer = DRMQ__PROTO__STEP_APPEND_RESPONSE__INIT;
        const struct key *k =
                error < 0 ? NULL : produce_keys_find(keys, 0, x->shard, x->shard->state->time_ms);
        const struct topic_partition *tp =
                k && k->n_results > 0
                        ? state_topic_partition(broker_metadata_state(x->request->broker),
                                                k->results->partition_id)
                        : NULL;
        const enum drmq_error code = error < 0 ? broker_outcome(x->shard, error) : DRMQ_ERROR_BUSY;

        if (!tp) {
                request_fail_of(x->request,
                                x->shard->number,
                                code,
                                "Cannot store the batch: %s",
                                drmq_error_text(code));
                return;
        }
        answer.partition = tp->number;
        answer.offset = k->results->offset;
        request_answer(x->request, &answer, NULL, 0, NULL, 0);
}

/* Takes @x. */
static void append(struct step_append *x, const struct step_message *m) {
        _cleanup_(slice_done) struct slice batch = {};
        struct shard *s = x->shard;
        const int64_t time_ms = shard_append_time_ms(s);
        struct proposal *p = proposal_new(ENTRY_PRODUCE, 2);

        if (p && step_add(s, m, time_ms, &batch, p->slices) >= 0 &&
            once_add(p, 1, s, x->keys, time_ms) >= 0) {
                shard_propose(s, p, time_ms, &x->waiter, on_appended);
                return;
        }
        proposal_free(p);
        shard_forget_head(s);
        on_appended(&x->waiter, -ENOMEM);
}

void handle_step_append(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__StepRequest *q = NULL;
        Drmq__Proto__ProduceKey key = DRMQ__PROTO__PRODUCE_KEY__INIT;
        _cleanup_(mem_freep) char *topics = NULL;
        const struct slice body = r->frame.body;
        const struct topic_partition *tp;
        struct step_append *x;
        struct shard *s;

        if (!step_request_unpack(r, handle_step_append, &q, &topics) ||
            !group_route(r, &q->partition_id, 1, handle_step_append, &s))
                return;
        tp = state_topic_partition(broker_metadata_state(r->broker), q->partition_id);
        if (!tp || !r->conn || !group_name_is_valid(q->group) || !q->key[0] ||
            strlen(q->key) > PRODUCE_KEY_BYTES_MAX || body.size == 0 ||
            body.size > MESSAGE_BYTES_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to store a step is malformed");
                return;
        }
        tp = step_find_target(r, s, tp, q->group);
        if (!tp)
                return;

        key.key = (ProtobufCBinaryData){ strlen(q->key), (uint8_t *) q->key };
        key.topic_id = tp->topic->partitions[0]->id;
        key.n_partitions = tp->topic->n_partitions;
        x = new0(struct step_append, 1);
        if (!x || produce_keys_new(r, s, &key, &x->keys) < 0) {
                mem_free(x);
                fail_no_memory(r);
                return;
        }
        x->request = r;
        x->shard = s;
        if (x->keys->has_duplicate)
                shard_wait(s, &x->waiter, x->keys->ticket, on_appended);
        else
                append(x, &(struct step_message){ tp->id, q->group, topics, body.data, body.size });
}
