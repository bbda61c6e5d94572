/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/topic-size.h"

#include <inttypes.h>

#include "drmqd/core/node/route.h"
#include "drmqd/core/service/record-rules.h"
#include "drmqd/core/service/step-backlog.h"

static uint64_t used_bytes(const struct shard *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s->state, partition_id);

        if (!p)
                return 0;
        /* A partition with a policy can have many deleted ranges, and keeps the result. */
        return policy_is_set(&p->policy.policy) ? p->policy.exempt_bytes
                                                : partition_live_bytes(s->state, p);
}

static const struct topic *topic_of(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);

        return tp ? tp->topic : NULL;
}

static uint64_t
waiting_bytes(const struct broker *b, const struct shard *s, uint64_t partition_id) {
        const struct topic *t = topic_of(b, partition_id);

        return s && t ? step_runner_waiting_bytes(s->steps, t->name) : 0;
}

bool topic_size_is_reached(const struct broker *b,
                           const struct shard *s,
                           uint64_t partition_id,
                           uint64_t n_more) {
        const uint64_t limit = topic_policy_of(b, partition_id)->values[POLICY_MAX_BYTES];

        return limit > 0 && used_bytes(s, partition_id) + n_more >= limit;
}

bool topic_size_rejects(const struct request *r, const struct shard *s, uint64_t partition_id) {
        const struct broker *b = r->broker;

        if (topic_policy_of(b, partition_id)->values[POLICY_MAX_BYTES] == 0)
                return false;
        if (r->type == FRAME_STEP_FORWARD)
                return topic_size_is_reached(b, s, partition_id, 0);
        return !r->is_local && r->peer_node_id == 0 &&
               topic_size_is_reached(b, s, partition_id, waiting_bytes(b, s, partition_id));
}

bool topic_size_is_short(const struct broker *b, const struct shard *s, const struct partition *p) {
        return !shard_has_room(s, ROOM_ORDINARY) ||
               topic_size_is_reached(b, s, p->id, p->policy.policy.values[POLICY_MAX_BYTES] / 2);
}

bool topic_size_is_only_error(const struct broker *b,
                              const struct produce_result *results,
                              size_t n) {
        for (size_t i = 0; i < n; i++)
                if (le32_get(results[i].error) != DRMQ_ERROR_TOPIC_FULL ||
                    topic_of(b, le64_get(results[i].partition_id)) !=
                            topic_of(b, le64_get(results->partition_id)))
                        return false;
        return n > 0 && topic_of(b, le64_get(results->partition_id));
}

void topic_size_fail(struct request *r, uint64_t partition_id) {
        const struct topic *t = topic_of(r->broker, partition_id);
        const struct shard *s =
                broker_find_shard(r->broker, broker_shard_number(r->broker, partition_id));
        char limit[FORMAT_MAX];

        request_fail(
                r,
                DRMQ_ERROR_TOPIC_FULL,
                "Topic %s is full: a partition has reached its max-partition-bytes of %s. %s, or raise the limit with drmqctl topics alter",
                t->name,
                format_bytes(limit, t->policy.policy.values[POLICY_MAX_BYTES]),
                s && !topic_size_is_reached(r->broker, s, partition_id, 0)
                        ? "Its batches and follow-up jobs count until they are sent. See drmqctl batches list"
                : t->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED
                        ? "Let its consumers catch up"
                        : "Purge it, shorten its retention");
}

void topic_size_fullest(const struct broker *b, uint64_t *ret_used, uint64_t *ret_limit) {
        const struct list *topics = &broker_metadata_state(b)->policies.topics;
        double fullest = -1;

        *ret_used = *ret_limit = 0;
        for (const struct list *l = topics->next; l != topics; l = l->next) {
                const struct topic *t = list_entry(l, struct topic, policy.by_change);
                const uint64_t limit = t->policy.policy.values[POLICY_MAX_BYTES];

                for (uint32_t i = 0; limit > 0 && !t->mirror && i < t->n_partitions; i++) {
                        const struct shard *s =
                                broker_find_shard(b, broker_shard_of(b, t->partitions[i]));
                        const uint64_t used =
                                s && shard_is_leader(s) ? used_bytes(s, t->partitions[i]->id) : 0;

                        if ((double) used / (double) limit <= fullest)
                                continue;
                        fullest = (double) used / (double) limit;
                        *ret_used = used;
                        *ret_limit = limit;
                }
        }
}
