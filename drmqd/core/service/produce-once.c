/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of produce-once.h. */
#include "drmqd/core/service/produce-once.h"

#include <inttypes.h>

#include "auth/auth.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"

/* A request that waits until its key is applied. */
struct key_wait {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        struct key_hash hash;
        uint64_t fingerprint;
        bool is_id, is_duplicate;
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

static void answer_with_key(struct request *r, const struct key *k, bool is_duplicate) {
        Drmq__Proto__ProduceOnceResponse answer = DRMQ__PROTO__PRODUCE_ONCE_RESPONSE__INIT;
        _cleanup_(mem_freep) uint64_t *numbers = new (uint64_t, 2 * (size_t) k->n_results + 1);

        if (!numbers) {
                fail_no_memory(r);
                return;
        }
        answer.is_duplicate = is_duplicate;
        answer.n_partitions = k->n_partitions;
        answer.fingerprint = k->fingerprint;
        answer.n_partition_id = answer.n_offset = k->n_results;
        answer.partition_id = numbers;
        answer.offset = numbers + k->n_results;
        for (uint32_t i = 0; i < k->n_results; i++) {
                answer.partition_id[i] = k->results[i].partition_id;
                answer.offset[i] = k->results[i].offset;
        }
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

static void on_key_applied(struct waiter *waiter, int error) {
        _cleanup_(mem_freep) struct key_wait *w = CONTAINER_OF(waiter, struct key_wait, waiter);
        const struct state *state = w->shard->state;
        const struct key *k = error < 0 ? NULL : keys_find(&state->keys, &w->hash, state->time_ms);

        if (!k)
                fail_on_shard(w->request,
                              w->shard->number,
                              error < 0 ? broker_outcome(w->shard, error) : DRMQ_ERROR_BUSY);
        else if (!w->is_id && k->fingerprint != w->fingerprint)
                request_fail(w->request,
                             DRMQ_ERROR_KEY_REUSED,
                             "This idempotency key was already used for different messages on this "
                             "topic; use a new key for each request");
        else {
                /* For an id, only the shard with the message counts. */
                w->request->broker->metrics.n_duplicates +=
                        w->is_duplicate && (!w->is_id || k->n_results > 0);
                answer_with_key(w->request, k, w->is_duplicate);
        }
}

/* Writes the operation, and notes the key in the proposal and the head (I1). */
static int key_propose(struct proposal *p, struct shard *s, struct key *k, struct byte_writer *w) {
        key_write(w, k);
        p->has_key = true;
        p->key = k->hash;
        return head_add_key(&s->head, shard_next_ticket(s), &k->hash);
}

/* Logs a key without messages. This fixes the partition count for a request whose messages all belong to
 * other shards. Takes @w. */
static void propose_key_alone(struct key_wait *w, const Drmq__Proto__ProduceKey *q) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_GROUP, 0);
        _cleanup_(byte_writer_done) struct byte_writer body = { 0 };
        _cleanup_(mem_freep) struct key *k = key_new(q, 0);
        struct shard *s = w->shard;

        if (k)
                k->hash = w->hash;
        if (!p || !k || key_propose(p, s, k, &body) < 0 || proposal_take_body(p, &body) < 0) {
                shard_forget_head(s);
                on_key_applied(&w->waiter, -ENOMEM);
                return;
        }
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &w->waiter, on_key_applied);
}

static bool is_well_formed(const struct request *r, const Drmq__Proto__ProduceRequest *q) {
        const size_t n_table = r->frame.table.size;

        return q->once && q->once->key.len > 0 && q->once->key.len <= PRODUCE_KEY_BYTES_MAX &&
               q->once->n_partitions > 0 && q->atomic && q->settle.len == 0 &&
               q->acks == DRMQ__PROTO__ACKS__ACKS_ALL &&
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
        if (metadata->cluster.feature_level < FEATURE_LEVEL_KEYS) {
                if (!request_await_metadata(r, produce_judge))
                        request_fail(r,
                                     DRMQ_ERROR_NOT_PERMITTED,
                                     "Idempotency keys are not available until the cluster is at "
                                     "feature level 6 (see drmqctl nodes)");
                return NULL;
        }

        if (q->once->is_id && metadata->cluster.feature_level < FEATURE_LEVEL_IDS) {
                if (!request_await_metadata(r, produce_judge))
                        request_fail(
                                r,
                                DRMQ_ERROR_NOT_PERMITTED,
                                "De-duplication ids are not available until the cluster is at feature level 8 (see drmqctl nodes)");
                return NULL;
        }

        id = q->once->topic_id;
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

/* Each user or certificate has keys of its own, so it can neither read nor use up another's. Other clients
 * share theirs. Ids are kept apart from keys by a last byte that no user name has.
 * With @name, the topic's id is only added afterwards, so that a mirror can exchange it. */
static int key_hash_of(const Drmq__Proto__ProduceKey *q,
                       const struct principal *p,
                       const char *name,
                       struct key_hash *ret) {
        const bool is_subject = p->kind == PRINCIPAL_ANONYMOUS && strchr(p->name, '=');
        const size_t n_user = p->kind == PRINCIPAL_USER || is_subject ? strlen(p->name) : 0;
        const le64_t id = le64_of(q->topic_id);
        const size_t n_topic = name ? strlen(name) + 1 : sizeof(id);
        uint8_t digest[AUTH_PROOF_BYTES], scope[TOPIC_NAME_MAX + 1 + USER_NAME_MAX + 1];
        int r;

        memcpy(scope, name ?: (const char *) &id, n_topic);
        memcpy(scope + n_topic, p->name, n_user);
        scope[n_topic + n_user] = 0xff;
        r = auth_hmac_sha256(scope, n_topic + n_user + q->is_id, q->key.data, q->key.len, digest);
        if (r >= 0 && name)
                *ret = key_hash_bind(digest, q->topic_id);
        else if (r >= 0)
                memcpy(ret, digest, sizeof(*ret));
        return r;
}

static bool
is_remembered(struct shard *s, const Drmq__Proto__ProduceKey *q, const struct key_hash *hash) {
        const int64_t now_ms = shard_append_time_ms(s);
        const struct key *k = keys_find(&s->state->keys, hash, now_ms);

        return k && (!q->is_id || q->max_age_ms == 0 || now_ms - k->time_ms <= q->max_age_ms);
}

/* A key may have been stored before the upgrade, or by a leader that knew of it earlier, so both hashes are tried. */
static int choose_hash(const struct request *r,
                       struct shard *s,
                       const Drmq__Proto__ProduceKey *q,
                       struct key_hash *ret) {
        const char *name =
                state_topic_partition(broker_metadata_state(r->broker), q->topic_id)->topic->name;
        const bool is_named = has_standby_level(r->broker);
        const int k = key_hash_of(q, &r->conn->principal, is_named ? NULL : name, ret);

        if (k < 0 || head_key_ticket(&s->head, ret) > 0 || is_remembered(s, q, ret))
                return k;
        return key_hash_of(q, &r->conn->principal, is_named ? name : NULL, ret);
}

bool once_admit(struct request *r,
                const Drmq__Proto__ProduceRequest *q,
                struct key_hash *ret_hash) {
        struct shard *s = once_route(r, q);
        struct key_wait *w;
        bool is_duplicate;
        uint64_t ticket;

        if (!s)
                return false;
        if (choose_hash(r, s, q->once, ret_hash) < 0) {
                fail_no_memory(r);
                return false;
        }
        ticket = head_key_ticket(&s->head, ret_hash);
        is_duplicate = ticket > 0 || is_remembered(s, q->once, ret_hash);
        if (!is_duplicate && r->frame.table.size > 0)
                return true;

        w = new (struct key_wait, 1);
        if (!w) {
                fail_no_memory(r);
                return false;
        }
        *w = (struct key_wait){
                .request = r,
                .shard = s,
                .hash = *ret_hash,
                .fingerprint = q->once->fingerprint,
                .is_id = q->once->is_id,
                .is_duplicate = is_duplicate,
        };
        if (is_duplicate)
                shard_wait(s, &w->waiter, ticket, on_key_applied); /* I2 */
        else
                propose_key_alone(w, q->once);
        return false;
}

int once_add(struct proposal *p,
             unsigned n_slices,
             struct shard *s,
             const Drmq__Proto__ProduceKey *q,
             const struct key_hash *hash,
             int64_t time_ms) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        _cleanup_(mem_freep) struct key *k = key_new(q, n_slices);

        if (!k)
                return -ENOMEM;
        k->hash = *hash;
        for (unsigned i = 0; i < n_slices; i++)
                key_note(k, p->slices[i].partition_id, p->slices[i].base_offset);
        if (key_propose(p, s, k, &w) < 0)
                return -ENOMEM;
        return outcomes_add(p, n_slices, s, &w, shard_next_ticket(s), time_ms);
}

void once_answer(struct request *r,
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
                answer_with_key(r, k, /* is_duplicate= */ false);
        else
                fail_on_shard(
                        r, broker_shard_number(r->broker, le64_get(results->partition_id)), code);
}
