/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/topic-layout.h"

#include "proto/id-list.h"

static constexpr unsigned FEATURE_LEVEL_TOPIC_LAYOUT = 15;

uint64_t topic_layout(const struct state *metadata, const struct topic *t) {
        uint64_t h;

        if (metadata->cluster.feature_level < FEATURE_LEVEL_TOPIC_LAYOUT)
                return 0;
        h = fingerprint_field(FINGERPRINT_START, t->name, strlen(t->name));
        for (uint32_t i = 0; i < t->n_partitions; i++)
                h = fingerprint_number(fingerprint_number(h, t->partitions[i]->id),
                                       t->partitions[i]->shard);
        return h ?: 1;
}

bool topic_has_layout(const struct state *metadata, uint64_t partition_id, uint64_t layout) {
        const struct topic_partition *p = state_topic_partition(metadata, partition_id);

        return p && topic_layout(metadata, p->topic) == layout;
}
