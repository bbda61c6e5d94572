/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of abandoned.h. */
#include "drmqd/core/service/jobs/abandoned.h"

#include "auth/access-key.h"
#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/id-guard.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "state/groups/jobs/replacements.h"

/* I2. The owner of all ends. It cannot be a user's, because those have only 33 bits. */
constexpr uint64_t END_OWNER = KEY_OWNER_REQUESTS | UINT64_C(1) << 39;
constexpr int64_t END_CANCELLED = 0;
/* The fingerprint of a cancellation that is only reported, and does not free the job's id. */
constexpr int64_t END_ONLY_REPORTED = INT64_MAX;

bool abandoned_ids_are_enabled(const struct broker *b) {
        return broker_metadata_state(b)->cluster.feature_level >= FEATURE_LEVEL_ABANDONED_IDS;
}

bool partition_is_queue(const struct shard *s, const struct topic_partition *tp) {
        return tp->topic->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED ||
               job_deciding_group(s, tp->id, /* group= */ 0);
}

/* The hash uses the partition's number instead of its id, because a mirror gives the partition
 * another id. */
static struct key_hash end_hash(const struct topic_partition *tp, uint64_t offset) {
        const le64_t position[] = { le64_of(tp->number), le64_of(offset) };
        uint8_t digest[AUTH_PROOF_BYTES];

        key_sha256(position, sizeof(position), digest);
        return key_hash_bind(digest, tp->topic->partitions[0]->id);
}

static void end_write(struct byte_writer *w,
                      const struct broker *b,
                      const struct shard *s,
                      uint64_t partition_id,
                      uint64_t offset,
                      int64_t end_ms) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);
        _cleanup_(mem_freep) struct key *k = nullptr;

        if (!tp || !abandoned_ids_are_enabled(b) ||
            (end_ms != END_CANCELLED && !partition_is_queue(s, tp)) ||
            (end_ms == END_ONLY_REPORTED &&
             tp->topic->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED))
                return;
        k = mem_alloc0(sizeof(*k) + sizeof(k->results[0]));
        if (!k) {
                w->failed = true;
                return;
        }
        k->hash = end_hash(tp, offset);
        k->owner = END_OWNER;
        k->fingerprint = (uint64_t) end_ms;
        k->n_partitions = k->n_results = 1;
        k->results[0] = (struct key_result){ partition_id, offset };
        key_write(w, k);
}

/* Whether any group has attempted the job. A release or a snooze does not count as an attempt. */
static bool has_had_attempt(const struct job_record *r) {
        for (const struct job_run *run = r->runs; run; run = run->next)
                if (run->outcome != JOB_RUN_WAITING || run->attempt > 0 ||
                    run->first != run->last || run->first != r->offset)
                        return true;
        return false;
}

void job_end_write_expiry(struct byte_writer *w,
                          const struct broker *b,
                          const struct shard *s,
                          uint64_t partition_id,
                          uint64_t offset,
                          int64_t expires_at_ms) {
        if (expires_at_ms > 0 && expires_at_ms < END_ONLY_REPORTED)
                end_write(w, b, s, partition_id, offset, expires_at_ms);
}

void job_end_write_cancel(struct byte_writer *w,
                          const struct broker *b,
                          const struct shard *s,
                          uint64_t partition_id,
                          uint64_t offset) {
        const struct job_record *r = job_record_at(&s->state->groups.ids, partition_id, offset);
        bool frees_id = r && r->key.hash != 0;

        /* A first attempt that has only started does not keep the id taken, because a worker that
         * has only fetched the job may still release it. */
        for (const struct job_run *run = r ? r->runs : nullptr; run; run = run->next)
                frees_id &= run->attempt <= (run->outcome == JOB_RUN_STARTED);
        end_write(w, b, s, partition_id, offset, frees_id ? END_CANCELLED : END_ONLY_REPORTED);
}

static const struct key *
end_find(const struct shard *s, const struct topic_partition *tp, uint64_t offset) {
        const struct key_hash hash = end_hash(tp, offset);

        return keys_find(&s->state->keys, &hash, s->state->time_ms);
}

bool job_end_is_cancel(const struct shard *s, const struct topic_partition *tp, uint64_t offset) {
        const struct key *end = end_find(s, tp, offset);

        return end && (end->fingerprint == END_CANCELLED || end->fingerprint == END_ONLY_REPORTED);
}

bool job_end_is_expiry(const struct shard *s, const struct topic_partition *tp, uint64_t offset) {
        const struct job_record *r = job_record_at(&s->state->groups.ids, tp->id, offset);
        const struct key *end = r ? end_find(s, tp, offset) : nullptr;

        for (const struct job_run *run = r ? r->runs : nullptr; run; run = run->next)
                if (run->outcome == JOB_RUN_DONE || run->outcome == JOB_RUN_DEAD)
                        return false;
        return end && end->fingerprint != END_CANCELLED &&
               (int64_t) end->fingerprint <= shard_now_ms(s);
}

/* Whether an ordered group or a standalone consumer reads the partition. A job may then have run,
 * because these record no attempts, and also receive cancelled jobs. */
static bool has_other_reader(const struct state *state, uint64_t partition_id) {
        const struct map_node *n = state_position_from(state, partition_id, "");

        return n && CONTAINER_OF(n, struct position, by_key)->partition_id == partition_id;
}

bool job_is_abandoned(const struct shard *s, const struct topic_partition *tp, uint64_t offset) {
        const struct groups *gs = &s->state->groups;
        const struct partition *p = state_partition(s->state, tp->id);
        const struct job_record *r = job_record_at(&gs->ids, tp->id, offset);
        struct group *g = p ? job_deciding_group(s, tp->id, /* group= */ 0) : nullptr;
        const struct key *end = end_find(s, tp, offset);
        const int64_t now_ms = shard_now_ms(s);

        if (!p || !partition_is_queue(s, tp) || (!g && has_other_reader(s->state, tp->id)))
                return false;
        /* The job's record may have been evicted as one of the oldest. That also shows that the job
         * has not run, because an attempt after the cancellation would have kept the record. */
        if (end && end->fingerprint == END_CANCELLED)
                return (!r || !has_had_attempt(r)) && !job_is_unfinished(s, tp->id, g, offset);
        if (!r || has_had_attempt(r))
                return false;
        if (end && (int64_t) end->fingerprint <= now_ms)
                return true;
        /* A job from before FEATURE_LEVEL_ABANDONED_IDS has no end, so check its expiry and its
         * mark of cancellation. A replaced job has that mark too, but is not abandoned. */
        return partition_job_has_expired(p, offset, now_ms) ||
               (job_was_cancelled(&gs->jobs, tp->id, offset) &&
                !job_was_replaced(s, tp->id, offset));
}

bool job_was_replaced(const struct shard *s, uint64_t partition_id, uint64_t offset) {
        return job_successor(&s->state->groups, partition_id, offset, /* group= */ nullptr) !=
               offset;
}
