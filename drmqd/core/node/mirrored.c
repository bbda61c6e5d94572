/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/node/mirrored.h"

#include "base/text/parse.h"
#include "drmqd/core/node/route.h"

bool mirror_rejects_writers(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);
        const struct shard *s = tp ? broker_find_shard(b, broker_shard_of(b, tp)) : NULL;

        return (tp && topic_is_mirrored(tp->topic)) ||
               (s && shard_is_writable(s) && mirror_gate_of(s->state, partition_id) == GATE_MIRROR);
}

bool mirror_may_write(const struct broker *b,
                      const struct shard *s,
                      uint64_t partition_id,
                      uint32_t epoch) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);
        const struct mirror *m = tp ? tp->topic->mirror : NULL;

        return m && m->state == MIRROR_MIRRORING && m->epoch == epoch &&
               mirror_gate_of(s->state, partition_id) != GATE_WRITERS;
}

/* A DRMQ source names its topic by the id of partition 0. Ids only grow, so an earlier topic of that name had
 * lower ones. */
bool topic_had_partition(const struct topic *t, uint32_t number, uint64_t partition_id) {
        uint64_t first_id;

        if (number >= t->n_partitions)
                return false;
        return t->partitions[number]->id == partition_id ||
               (t->mirror &&
                parse_uint64_range(t->mirror->topic_id, 1, OFFSET_MAX, &first_id) >= 0 &&
                partition_id >= first_id);
}
