/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of produce-once.h. */
#include "drmqd/core/service/produce-once.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/id-moves.h"
#include "drmqd/core/service/jobs/job-find.h"
#include "drmqd/core/service/produce-step.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/produce-replace.h"
#include "drmqd/core/service/topic-layout.h"

/* A request that waits until its key is applied. */
struct key_wait {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        struct produce_keys *keys;
};

static void fail_no_memory(struct request *r) {
        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

static void fail_on_shard(struct request *r, uint64_t shard, enum drmq_error code) {
        request_fail_of(r,
                        shard,
                        code,
                        "Cannot append to shard %" PRIu64 ": %s",
                        shard,
                        drmq_error_text(code));
}

/* Returns a key with room for @n_results results, or NULL. Free it with mem_free(). */
static struct key *key_new(const Drmq__Proto__ProduceKey *q, size_t n_results) {
        struct key *k = mem_alloc0(sizeof(*k) + n_results * sizeof(k->results[0]));

        if (k) {
                k->fingerprint = q->fingerprint;
                k->n_partitions = q->n_partitions;
        }
        return k;
}

/* The batches of one partition are adjacent, and only the first has a result. */
static void key_note(struct key *k, uint64_t partition_id, uint64_t offset) {
        if (k->n_results == 0 || k->results[k->n_results - 1].partition_id != partition_id)
                k->results[k->n_results++] = (struct key_result){ partition_id, offset };
}

static bool names_partition(const struct request *r, uint64_t partition_id) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;

        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++)
                if (le64_get(rows[i].partition_id) == partition_id)
                        return true;
        return false;
}

/* After a split, both shards have all results of a key. The client expects only those of its rows, unless the key
 * is an id, whose message may be anywhere. */
static void answer_with_key(struct request *r,
                            const struct key *k,
                            bool is_duplicate,
                            const struct produce_keys *ks) {
        const bool has_all = ks->is_id || !is_duplicate || BUG(SPLIT_STALE_KEY);
        Drmq__Proto__ProduceOnceResponse answer = DRMQ__PROTO__PRODUCE_ONCE_RESPONSE__INIT;
        _cleanup_(mem_freep) uint64_t *numbers = new (uint64_t, 2 * (size_t) k->n_results + 1);
        _cleanup_(mem_freep) uint32_t *indexes = ks->replaces ? new (uint32_t, ks->n) : NULL;

        if (!numbers || (ks->replaces && !indexes)) {
                fail_no_memory(r);
                return;
        }
        answer.replaced_other_task = indexes;
        for (uint32_t i = 0; indexes && i < ks->n; i++)
                if (ks->keys[i].replaces_other_task)
                        indexes[answer.n_replaced_other_task++] = i;
        answer.is_duplicate = is_duplicate;
        answer.n_partitions = k->n_partitions;
        answer.fingerprint = k->fingerprint;
        answer.partition_id = numbers;
        answer.offset = numbers + k->n_results;
        for (uint32_t i = 0; i < k->n_results; i++) {
                if (!has_all && !names_partition(r, k->results[i].partition_id))
                        continue;
                answer.partition_id[answer.n_partition_id++] = k->results[i].partition_id;
                answer.offset[answer.n_offset++] = k->results[i].offset;
        }
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

static void answer_list(const struct key_wait *w) {
        Drmq__Proto__ProduceOnceResponse answer = DRMQ__PROTO__PRODUCE_ONCE_RESPONSE__INIT;
        _cleanup_(mem_freep) struct known_id *rows = new (struct known_id, w->keys->n);
        _cleanup_(mem_freep) uint32_t *free_ids = new(uint32_t, w->keys->n);
        const int64_t now_ms = shard_append_time_ms(w->shard);
        uint64_t offset;
        size_t n = 0;

        if (!rows || !free_ids) {
                fail_no_memory(w->request);
                return;
        }
        for (size_t i = 0; w->keys->has_duplicate && i < w->keys->n; i++) {
                if (!produce_keys_is_known(w->keys, i, w->shard, now_ms, rows + n))
                        continue;
                if (produce_keys_is_free(w->keys, i, w->shard, rows + n))
                        free_ids[answer.n_free_id++] = (uint32_t) i;
                else
                        w->request->broker->metrics.n_duplicates +=
                                le64_get(rows[n].end_offset) > 0;
                rows[n++].index = le64_of(i);
        }
        answer.is_duplicate = w->keys->has_duplicate;
        answer.free_id = free_ids;
        answer.known_ids =
                (ProtobufCBinaryData){ .data = (uint8_t *) rows, .len = n * sizeof(*rows) };
        if (!w->keys->is_list && n > 0) { /* for steps, and for clients that send no lists */
                offset = le64_get(rows->end_offset) - 1;
                answer.fingerprint = le64_get(rows->fingerprint);
                answer.offset = &offset;
                answer.n_offset = offset != UINT64_MAX;
        }
        if (answer.is_duplicate && n == 0) /* they were evicted during the wait */
                fail_on_shard(w->request, w->shard->number, DRMQ_ERROR_BUSY);
        else
                request_answer(w->request, &answer, NULL, 0, NULL, 0);
}

static void on_key_applied(struct waiter *waiter, int error) {
        _cleanup_(mem_freep) struct key_wait *w = CONTAINER_OF(waiter, struct key_wait, waiter);
        _cleanup_(mem_freep) struct produce_keys *ks = w->keys;
        const struct state *state = w->shard->state;
        const struct key *k =
                error < 0 ? NULL : keys_find(&state->keys, &ks->keys->hash, state->time_ms);

        if (!request_is_wanted(w->request))
                request_drop(w->request);
        /* The job that was in flight may have finished already. */
        else if (error >= 0 && (ks->until_finished || ks->has_tokens) && ks->ticket > 0)
                produce_judge(w->request);
        else if (error >= 0 && (ks->is_list || ks->has_holder || ks->has_foreign ||
                                ((ks->until_finished || ks->has_tokens) && ks->has_duplicate)))
                answer_list(w);
        else if (!k)
                fail_on_shard(w->request,
                              w->shard->number,
                              error < 0 ? broker_outcome(w->shard, error) : DRMQ_ERROR_BUSY);
        else if (!ks->is_id && !ks->of_step && k->fingerprint != ks->keys->fingerprint)
                request_fail(w->request,
                             DRMQ_ERROR_KEY_REUSED,
                             "This idempotency key was already used for different messages on this "
                             "topic; use a new key for each request");
        else {
                /* For an id, only the shard with the message counts. */
                w->request->broker->metrics.n_duplicates +=
                        ks->has_duplicate && (!ks->is_id || k->n_results > 0);
                answer_with_key(w->request, k, ks->has_duplicate, ks);
        }
}

/* I3 of jobs/id-moves.h. A mark that names a message is not replaced by one that names none. */
static void keep_displaced(struct byte_writer *w, struct shard *s, const struct key *placement) {
        const struct key *old =
                keys_find(&s->state->keys, &placement->hash, shard_append_time_ms(s));

        if (old && ((old->fingerprint ^ placement->fingerprint) & ID_PARTITION_BITS) != 0 &&
            (old->n_results > 0 || !id_mark_find(s, &old->hash)))
                id_mark_write(w, old);
}

/* Writes the operations, and notes the keys in the proposal and the head (I1). The first @n_slices slices of @p
 * have the messages. */
static int keys_propose(struct proposal *p,
                        unsigned n_slices,
                        struct shard *s,
                        struct produce_keys *ks,
                        struct byte_writer *w) {
        _cleanup_(mem_freep) struct key *k =
                mem_alloc0(sizeof(*k) + n_slices * sizeof(k->results[0]));
        const struct entry_slice *slice = p->slices;
        struct batch_view v = {};
        int32_t record = 0;

        /* Each key may be a job's id, also for other senders, and a redrive adds that of its job. */
        p->keys = new (struct key_hash, 3 * ks->n + 1);
        if (!k || !p->keys)
                return -ENOMEM;
        k->n_partitions = ks->n_partitions;
        for (const struct produce_key *x = ks->keys; x < ks->keys + ks->n; x++) {
                const struct job_key shared = job_key_shared(x->job);

                k->hash = p->keys[p->n_keys++] = x->hash;
                k->owner = ks->owner | x->owner_flag;
                k->fingerprint = x->fingerprint;
                k->n_results = 0;
                for (unsigned i = 0; !ks->is_list && i < n_slices; i++)
                        key_note(k, p->slices[i].partition_id, p->slices[i].base_offset);
                if (x->has_message) {
                        if (slice == p->slices + n_slices) /* a partition has run out of offsets */
                                return -ENOMEM;
                        if (record == 0)
                                (void) batch_view_init(slice->batch, slice->batch_bytes, &v);
                        key_note(k, slice->partition_id, slice->base_offset + (uint64_t) record);
                        if (++record == v.n_records) {
                                record = 0;
                                slice++;
                        }
                }
                if (ks->until_finished && k->n_results == 0)
                        keep_displaced(w, s, k);
                key_write(w, k);
                if (head_add_key(&s->head, shard_next_ticket(s), &k->hash) < 0 ||
                    (k->n_results > 0 && id_guard_note(p, s, ks->topic_id, &x->job) < 0) ||
                    (ks->replaces && id_guard_note(p, s, ks->topic_id, &shared) < 0))
                        return -ENOMEM;
                if (x->has_token) {
                        k->hash = x->token;
                        k->owner = ks->owner | KEY_OWNER_REQUESTS;
                        key_write(w, k);
                }
        }
        if (ks->records_jobs)
                job_write_rules(w, &s->state->groups.ids);
        produce_keys_write_jobs(ks, s, p->slices, n_slices, w);
        return 0;
}

/* Logs keys without messages. This fixes the placement for a request whose messages all belong to
 * other shards. Takes @w. */
static void propose_keys_alone(struct key_wait *w) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_GROUP, 0);
        _cleanup_(byte_writer_done) struct byte_writer body = { 0 };
        struct shard *s = w->shard;

        if (!p || keys_propose(p, 0, s, w->keys, &body) < 0 || proposal_take_body(p, &body) < 0) {
                shard_forget_head(s);
                on_key_applied(&w->waiter, -ENOMEM);
                return;
        }
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &w->waiter, on_key_applied);
}

static bool is_well_formed(const struct request *r, const Drmq__Proto__ProduceRequest *q) {
        const size_t n_table = r->frame.table.size;

        return q->once &&
               (q->once->ids.len > 0 ? q->once->is_id && q->once->key.len == 0
                                     : q->once->key.len > 0) &&
               q->once->key.len <= PRODUCE_KEY_BYTES_MAX && q->once->n_partitions > 0 &&
               q->atomic && q->settle.len == 0 && q->acks == DRMQ__PROTO__ACKS__ACKS_ALL &&
               n_table % sizeof(struct produce_slice) == 0 &&
               n_table / sizeof(struct produce_slice) < ENTRY_SLICES_MAX;
}

/* Checks that the batches belong to the key's topic and are ordered by partition number. A partition that
 * this node does not know yet passes; produce.c then waits for it or rejects the request. */
static bool has_valid_partitions(const struct request *r, const Drmq__Proto__ProduceKey *q) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct topic_partition *first = state_topic_partition(metadata, q->topic_id);
        uint32_t previous = 0;

        if (!first || first->number != 0 || q->n_partitions > PARTITIONS_PER_TOPIC_MAX)
                return false;
        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++) {
                const struct topic_partition *p =
                        state_topic_partition(metadata, le64_get(rows[i].partition_id));

                if (!p)
                        continue;
                if (p->topic != first->topic || p->number < previous ||
                    p->number >= q->n_partitions)
                        return false;
                previous = p->number;
        }
        return true;
}

/* Returns the shard that the request is for, or NULL if the request has been answered or deferred. */
static struct shard *once_route(struct request *r, const Drmq__Proto__ProduceRequest *q) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const struct state *metadata = broker_metadata_state(r->broker);
        struct shard *s = NULL;
        uint64_t id;

        if (!is_well_formed(r, q)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The produce request is malformed");
                return NULL;
        }

        id = q->once->topic_id;
        if (q->once->layout != 0 && !topic_has_layout(metadata, id, q->once->layout)) {
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_PARTITION,
                             "The topic has changed since the client fetched its metadata");
                return nullptr;
        }
        if (r->frame.table.size > 0 && state_topic_partition(metadata, id))
                id = le64_get(rows[0].partition_id);
        if (!group_route(r, &id, 1, produce_judge, &s))
                return NULL;
        if (!has_valid_partitions(r, q->once)) {
                request_fail(r,
                             DRMQ_ERROR_MALFORMED,
                             "The batches of a request with an idempotency key must belong to one "
                             "topic and be ordered by partition");
                return NULL;
        }
        return s;
}

/* Whether the node has room for the request's SQS ids. The queue's own ids are counted twice, so
 * that a queue never has more than the room that is left, and cannot lock out the other queues. */
static bool has_room_for_queue_ids(const struct produce_keys *ks, const struct shard *s) {
        const struct broker *b = ks->broker;
        uint64_t n = keys_of_queue(&s->state->keys, ks->topic_id) + ks->n;

        for (size_t i = 0; i < b->n_shards; i++)
                n += b->shards[i]->state->keys.queue_ids.n_keys;
        return n <= b->queue_ids_max && s->state->keys.queue_ids.n_keys < KEY_WINDOW_KEYS_MAX;
}

/* Returns false if the request has failed, because the shard cannot remember its new keys. */
static bool
admit_new_keys(struct request *r, const struct produce_keys *ks, const struct shard *s) {
        const struct keys *stored = &s->state->keys;

        if (ks->owner == KEY_OWNER_QUEUES) {
                if (has_room_for_queue_ids(ks, s))
                        return true;
                request_fail(
                        r,
                        DRMQ_ERROR_THROTTLED,
                        "The node has no memory for more de-duplication ids of this queue until older "
                        "ones expire; send more slowly, or give the nodes more memory");
                return false;
        }
        /* A retry would store the messages of the evicted ids again. The client halves the list. */
        if (ks->n > 1 &&
            ks->n > MIN(keys_room(stored, ks->owner, ks->topic_id),
                        keys_room(stored, ks->owner | ks->owner_flags, ks->topic_id))) {
                request_fail(
                        r,
                        DRMQ_ERROR_TOO_LARGE,
                        "The shard cannot remember this many ids of this topic (limits.dedup_ids); send fewer at once");
                return false;
        }
        return true;
}

bool once_admit(struct request *r,
                const Drmq__Proto__ProduceRequest *q,
                struct produce_keys **ret_keys) {
        _cleanup_(mem_freep) struct produce_keys *ks = NULL;
        struct shard *s = once_route(r, q);
        struct key_wait *w;

        if (!s || !step_forward_admit(r, s, q->once) || !replace_admit(r, s, q->once))
                return false;
        if (produce_keys_new(r, s, q->once, &ks) == -EBADMSG) {
                request_fail(r,
                             DRMQ_ERROR_MALFORMED,
                             "The list of ids is malformed, or does not match the messages");
                return false;
        }
        if (ks && !produce_keys_check_jobs(ks, r, s, q->once, produce_judge))
                return false;
        if (ks && ks->lacks_room && ks->until_finished) {
                request_fail(r,
                             DRMQ_ERROR_TOO_MANY,
                             "The shard has too many jobs with ids; raise limits.dedup_ids");
                return false;
        }
        if (ks && !ks->has_duplicate && !admit_new_keys(r, ks, s))
                return false;
        if (ks && !ks->has_duplicate && r->frame.table.size > 0) {
                ks->request = r;
                ks->redrive = q->n_origin > 0 ? q : NULL;
                *ret_keys = TAKE_PTR(ks);
                return true;
        }

        w = ks ? new (struct key_wait, 1) : NULL;
        if (!w) {
                fail_no_memory(r);
                return false;
        }
        *w = (struct key_wait){ .request = r, .shard = s, .keys = TAKE_PTR(ks) };
        if (w->keys->has_duplicate)
                shard_wait(s, &w->waiter, w->keys->ticket, on_key_applied); /* I2 */
        else
                propose_keys_alone(w);
        return false;
}

int once_add(struct proposal *p,
             unsigned n_slices,
             struct shard *s,
             struct produce_keys *ks,
             int64_t time_ms) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        if (keys_propose(p, n_slices, s, ks, &w) < 0 ||
            (ks->redrive && job_link_redriven(ks->request, s, p, &w, ks->redrive, n_slices) < 0))
                return -ENOMEM;
        if (ks->of_step)
                step_forward_write(&w, ks->of_step, p->slices, n_slices);
        return outcomes_add(p, n_slices, s, &w, shard_next_ticket(s), time_ms);
}

void once_answer(struct request *r,
                 const struct produce_keys *ks,
                 const Drmq__Proto__ProduceKey *q,
                 const struct produce_result *results,
                 unsigned n_results) {
        _cleanup_(mem_freep) struct key *k = key_new(q, n_results);
        enum drmq_error code = k ? DRMQ_ERROR_NONE : DRMQ_ERROR_NO_MEMORY;

        for (unsigned i = 0; k && i < n_results; i++) {
                const enum drmq_error error = le32_get(results[i].error);

                /* INVALID_ARGUMENT marks the valid batches of a rejected atomic request. */
                if (error != DRMQ_ERROR_NONE &&
                    (code == DRMQ_ERROR_NONE || code == DRMQ_ERROR_INVALID_ARGUMENT))
                        code = error;
                key_note(k, le64_get(results[i].partition_id), le64_get(results[i].base_offset));
        }
        if (code == DRMQ_ERROR_NONE)
                answer_with_key(r, k, /* is_duplicate= */ false, ks);
        else
                fail_on_shard(
                        r, broker_shard_number(r->broker, le64_get(results->partition_id)), code);
}
