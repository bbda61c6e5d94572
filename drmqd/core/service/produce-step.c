/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/produce-step.h"

#include "auth/access-key.h"
#include "base/alloc.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/steps.h"
#include "drmqd/core/service/produce-keys.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/step-backlog.h"

void handle_step_forward(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ProduceRequest *q = NULL;
        struct frame *f = &r->frame;
        const Drmq__Proto__StepOrigin *o;
        size_t n_bytes;

        if (r->broker->stage != BROKER_SERVING) {
                request_fail(r, DRMQ_ERROR_STOPPING, "The node is starting or stopping");
                return;
        }
        if (!request_unpack(r, &drmq__proto__produce_request__descriptor, (void **) &q))
                return;
        o = q->once ? q->once->step : NULL;
        n_bytes = o ? o->n_rows * sizeof(struct produce_slice) : 0;
        if (!o || n_bytes > f->table.size || f->body.size > 0 || strlen(o->user) > USER_NAME_MAX ||
            strlen(o->group) > TOPIC_NAME_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The jobs of a step are malformed");
                return;
        }
        if (n_bytes < f->table.size)
                f->body = slice_of(f->table.buf, f->table.data + n_bytes, f->table.size - n_bytes);
        f->table.size = n_bytes;
        produce_judge(r);
}

static struct step_piece piece_of(const Drmq__Proto__ProduceKey *q, uint64_t partition_id) {
        uint8_t hash[AUTH_PROOF_BYTES];

        key_sha256(q->key.data, q->key.len, hash);
        return (struct step_piece){
                partition_id, q->step->partition_id, q->step->offset, le64_load(hash)
        };
}

static bool admit_client(struct request *r, const Drmq__Proto__ProduceKey *q) {
        if (q->is_id || q->key.len < strlen(STEP_KEY_PREFIX) ||
            memcmp(q->key.data, STEP_KEY_PREFIX, strlen(STEP_KEY_PREFIX)) != 0)
                return true;
        request_fail(r,
                     DRMQ_ERROR_NOT_PERMITTED,
                     "Keys that begin with " STEP_KEY_PREFIX
                     " are reserved, because the cluster uses them for chains and batches");
        return false;
}

/* A key that is in flight counts, because an entry commits only if the earlier ones of its partition do. */
static bool
has_predecessor(const struct request *r, struct shard *s, const Drmq__Proto__ProduceKey *q) {
        _cleanup_(mem_freep) struct produce_keys *keys = NULL;
        Drmq__Proto__ProduceKey before = *q;

        before.key = (ProtobufCBinaryData){ strlen(q->step->after), (uint8_t *) q->step->after };
        return produce_keys_new(r, s, &before, &keys) >= 0 && keys->has_duplicate;
}

bool step_forward_admit(struct request *r, struct shard *s, const Drmq__Proto__ProduceKey *q) {
        Drmq__Proto__ProduceOnceResponse answer = DRMQ__PROTO__PRODUCE_ONCE_RESPONSE__INIT;
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const struct topic_partition *tp;
        const struct step_postmark *postmark;
        uint64_t id;

        if (r->type != FRAME_STEP_FORWARD)
                return admit_client(r, q);
        if (r->frame.table.size == 0)
                return true;
        id = le64_get(rows->partition_id);
        /* Shards are only ever divided, so the partitions of a repeated request all have a postmark, or none has. */
        postmark = step_postmark_find(s->state, piece_of(q, id));
        if (postmark) {
                answer.is_duplicate = true;
                answer.n_partition_id = answer.n_offset = 1;
                answer.partition_id = &id;
                answer.offset = (uint64_t *) &postmark->offset;
                request_answer(r, &answer, NULL, 0, NULL, 0);
                return false;
        }
        if (q->step->time_ms < step_postmark_fence_ms(s->state, id, q->step->partition_id)) {
                request_fail(r, DRMQ_ERROR_BUSY, "The step's shard has gone on since this request");
                return false;
        }
        if (q->step->after[0] && !has_predecessor(r, s, q)) {
                request_fail(
                        r, DRMQ_ERROR_BUSY, "An earlier job with the same key has not arrived");
                return false;
        }
        tp = state_topic_partition(broker_metadata_state(r->broker), id);
        return !tp || ((!step_origin(tp->topic->name) || step_target_is_ready(r, s, id)) &&
                       step_runner_admit_forward(s->steps, r, tp, q));
}

uint64_t produce_reserve_user(const struct request *r, const Drmq__Proto__ProduceKey *q) {
        if (r->type != FRAME_STEP_FORWARD)
                return reserve_user(r->conn);
        return reserve_user_named(r->broker, q->step->user);
}

void step_forward_write(struct byte_writer *w,
                        const Drmq__Proto__ProduceKey *q,
                        const struct entry_slice *slices,
                        unsigned n) {
        const Drmq__Proto__StepOrigin *o = q->step;

        for (unsigned i = 0; i < n; i++) {
                const uint64_t id = slices[i].partition_id;

                if (i > 0 && id == slices[i - 1].partition_id)
                        continue;
                if (o->finished_first < o->finished_end)
                        steps_write_forget(w,
                                           id,
                                           o->partition_id,
                                           o->finished_first,
                                           o->finished_end,
                                           o->time_ms);
                steps_write_sent(w, piece_of(q, id), slices[i].base_offset, o->n_jobs, o->group);
        }
}
