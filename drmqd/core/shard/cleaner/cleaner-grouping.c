/* SPDX-License-Identifier: Apache-2.0 */
/* Tells a grouping (log/store/grouping.h) what the shard and the metadata know about a partition. */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

#include "base/companions.h"
#include "base/feature-level.h"

/* A mixed segment adds MIXED_POINTS to cleaner.mixture, and any other segment subtracts one. The
 * score therefore reaches MIXTURE_ENOUGH, which starts the cleaner, if over a quarter of the
 * segments are mixed. It does not for topics that are written one after the other. */
#define MIXED_POINTS 3u
#define MIXTURE_ENOUGH (3 * MIXED_POINTS)

const struct grouping_hints *cleaner_grouping(const struct cleaner *c) {
        const struct shard *s = c->shard;

        return s->events->metadata && s->events->metadata(s->userdata)->cluster.feature_level >=
                                              FEATURE_LEVEL_FLOOR
                       ? &c->hints
                       : NULL;
}

/* If the metadata lacks the partition, because it lags or the topic is deleted, the partition
 * counts as a topic of its own. */
void cleaner_describe(void *userdata, struct grouping_item *item) {
        const struct shard *s = userdata;
        const struct topic_partition *tp =
                state_topic_partition(s->events->metadata(s->userdata), item->partition_id);
        const struct partition *p = state_partition(s->state, item->partition_id);
        const struct policy *policy = tp  ? &tp->topic->policy.policy
                                      : p ? &p->policy.policy
                                          : &(struct policy){};
        const uint64_t cleanup = policy->values[POLICY_CLEANUP];

        item->topic = tp ? tp->topic->partitions[0]->id : item->partition_id;
        if (cleanup == CLEANUP_COMPACT)
                item->kind = GROUPING_COMPACTED;
        else if (cleanup == CLEANUP_ACKED || (tp && companion_origin(tp->topic->name)))
                item->kind = GROUPING_QUEUE;
        else
                item->kind = GROUPING_STREAM;

        /* A topic that has been purged gets the shortest lifetime, because it is likely to be
         * purged again, as the topics of Kafka Streams are. */
        item->lifetime = p && p->policy.purge_offset > 0 ? 1 : policy->values[POLICY_LOCAL_RETENTION_MS] ?: policy->values[POLICY_RETENTION_MS];
}

/* If memory runs out, the pack counts as not mixed. */
bool cleaner_finds_mixed(const struct cleaner *c, const struct pack *p) {
        _cleanup_(grouping_done) struct grouping g = {};

        if (!p->info.slot.is_set || p->info.slot.n_written > 0 || !cleaner_grouping(c) ||
            p->info.data_bytes < c->segment_bytes / SORT_SEGMENT_FRACTION)
                return false;
        for (const struct pack_extent *e = p->extents; e < p->extents + p->n_extents; e++)
                if (e->partition_id != PARTITION_OUTCOMES &&
                    grouping_add(&g, e->partition_id, e->n_bytes) < 0)
                        return false;
        return grouping_plan(&g, &c->hints, GROUPING_WIDE) >= 0 && g.n_groups > 1;
}

/* Whether the partitions that were written after @time_ms belong in separate packs. It uses the
 * sizes of the whole partitions, because the Raft log has no rows from which to count the recent
 * bytes. */
static bool was_mixed_since(const struct cleaner *c, int64_t time_ms) {
        _cleanup_(grouping_done) struct grouping g = {};

        MAP_FOREACH(&c->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (p->id != PARTITION_OUTCOMES && p->last_append_ms > time_ms &&
                    grouping_add(&g, p->id, p->n_bytes) < 0)
                        return false;
        }
        return grouping_plan(&g, &c->hints, GROUPING_WIDE) >= 0 && g.n_groups > 1;
}

void cleaner_note_segment(struct cleaner *c) {
        if (cleaner_grouping(c) && was_mixed_since(c, c->mixture_ms))
                c->mixture = MIN(c->mixture + MIXED_POINTS, MIXTURE_ENOUGH);
        else if (c->mixture > 0)
                c->mixture--;
        c->mixture_ms = c->shard->state->time_ms;
}

bool cleaner_finds_mixed_log(const struct cleaner *c) {
        return c->mixture == MIXTURE_ENOUGH;
}
