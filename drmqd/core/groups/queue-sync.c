/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/queue-sync.h"

#include "base/companions.h"
#include "drmqd/core/groups/admission.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/pauses.h"
#include "drmqd/core/node/route.h"
#include "state/groups/settings/reserved.h"
#include "state/groups/jobs/roles.h"
#include "state/topics/mirrors.h"

/* A round ends after this many topics. Another follows. */
#define TOPICS_PER_ROUND_MAX 4096u

bool queue_group_is_taken(const struct broker *b, const struct shard *s, uint64_t partition_id) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = state_topic_partition(metadata, partition_id);
        const struct ordered_group *g = ordered_group(&metadata->ordered, QUEUE_GROUP);
        uint64_t offset;

        return state_position(s->state, QUEUE_GROUP, partition_id, &offset) ||
               (g && tp && ordered_is_subscribed(g, tp->topic->name));
}

static bool log_partition(struct broker *b, struct shard *s, const struct topic_partition *tp) {
        struct group *g = groups_find(&s->state->groups, tp->id, QUEUE_GROUP);
        const size_t n_groups = s->state->groups.by_id.n_nodes + s->state->positions.n_nodes;
        struct queue_rules rules;

        if (g && queue_state_of(tp->topic->policy.configs) == QUEUE_DELETED) {
                group_write_change(coordinator_write(s->coordinator),
                                   GROUP_CHANGE_DELETE,
                                   QUEUE_GROUP,
                                   tp->id,
                                   /* offset= */ 0);
                return true;
        }
        /* A join reports these obstacles to the consumer. */
        if (!queue_is_active(tp->topic->policy.configs) ||
            (!g && (n_groups >= b->positions_max || queue_group_is_taken(b, s, tp->id))))
                return false;

        rules = queue_rules_of(broker_metadata_state(b), tp->topic);
        if (g && queue_rules_equal(&g->queue, &rules))
                return false;
        admission_on_change(g);
        queue_write_rules(coordinator_write(s->coordinator), tp->id, &rules);
        (void) pauses_log(b, s, QUEUE_GROUP, &tp->id, 1);
        return true;
}

/* Whether the group reads the topic by committed offsets, as far as this node's replicas show. */
static bool commits_offsets(const struct broker *b, const struct topic *t, const char *group) {
        const struct ordered_group *g = ordered_group(&broker_metadata_state(b)->ordered, group);
        uint64_t offset;

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct shard *s = broker_find_shard(b, broker_shard_of(b, t->partitions[i]));

                if (s && state_position(s->state, group, t->partitions[i]->id, &offset))
                        return true;
        }
        return g && ordered_is_subscribed(g, t->name);
}

/* Logs the roles that the topic's configs give to the declared group @name. @g is NULL if that
 * group is just being reserved. Returns whether it has written an operation. */
static bool log_roles(struct shard *s,
                      const struct topic_partition *tp,
                      const char *name,
                      const struct group *g) {
        const char *configs = tp->topic->policy.configs;
        const enum group_role origin = config_text_find(configs, DECLARED_BY_SENDER)
                                               ? GROUP_ROLE_SENDERS
                                               : GROUP_ROLE_DECLARED;
        const struct group *decider = groups_deciding(s->state, tp->id);
        char old[TOPIC_NAME_MAX + 1];
        const bool succeeds = queue_config_string(configs, DECLARED_REPLACES, old, sizeof(old)) &&
                              decider && decider != g && streq(decider->name, old);

        if (role_is_new(g, origin))
                role_write(coordinator_write(s->coordinator), name, tp->id, origin);
        if (succeeds)
                role_write(coordinator_write(s->coordinator), name, tp->id, GROUP_ROLE_SUCCESSOR);
        return succeeds || role_is_new(g, origin);
}

/* A mirror gets its groups from its source, until it is promoted. */
static bool log_declared(struct broker *b, struct shard *s, const struct topic *t) {
        const size_t n_groups = s->state->groups.by_id.n_nodes + s->state->positions.n_nodes;
        char name[TOPIC_NAME_MAX + 1];
        bool has_logged_role = false;
        size_t n = 0;

        if (!topic_declared_group(t, name) || topic_is_mirrored(t))
                return false;

        const bool reserves = !commits_offsets(b, t, name);

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const uint64_t id = t->partitions[i]->id;
                const struct group *g = groups_find(&s->state->groups, id, name);
                const bool changes =
                        reserves ? !g && n_groups + n < b->positions_max : g && g->is_reserved;

                if (t->partitions[i]->shard != s->number || shard_lacks(s, id))
                        continue;
                if (changes) {
                        reservation_write(coordinator_write(s->coordinator), name, id, reserves);
                        (void) pauses_log(b, s, name, &id, 1);
                        n++;
                }
                if (changes ? reserves : g != NULL)
                        has_logged_role |= log_roles(s, t->partitions[i], name, g);
        }
        return n > 0 || has_logged_role;
}

void queues_log_late(struct broker *b, struct shard *s, const char *group, uint64_t partition_id) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = state_topic_partition(metadata, partition_id);
        const struct partition *p = state_partition(s->state, partition_id);

        if (p && tp && !groups_find(&s->state->groups, partition_id, group) &&
            !companion_origin(tp->topic->name) && partition_missed(p).n > 0)
                reservation_write(coordinator_write(s->coordinator),
                                  group,
                                  partition_id,
                                  /* reserves= */ true);
}

bool queues_log_topic(struct broker *b, struct shard *s, const struct topic *t) {
        bool has_logged = log_declared(b, s, t);

        for (uint32_t i = 0; t->policy.configs && i < t->n_partitions; i++)
                if (t->partitions[i]->shard == s->number && !shard_lacks(s, t->partitions[i]->id) &&
                    log_partition(b, s, t->partitions[i]))
                        has_logged = true;
        return has_logged;
}

bool queues_log_all(struct broker *b, struct shard *s) {
        const struct state *metadata = broker_metadata_state(b);
        unsigned n = 0;

        if (!metadata->policies.has_queues)
                return false;
        for (struct map_node *i = map_first(&metadata->topics); i && n < TOPICS_PER_ROUND_MAX;
             i = map_next(i))
                n += queues_log_topic(b, s, CONTAINER_OF(i, struct topic, by_name));
        return n > 0;
}

void queues_log_missing(struct broker *b, struct shard *s, const uint64_t *ids, size_t n) {
        for (size_t i = 0; i < n; i++) {
                const struct group *g = groups_find(&s->state->groups, ids[i], QUEUE_GROUP);
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(b), ids[i]);

                if (tp && (!g || g->queue.lease_ms == 0))
                        (void) log_partition(b, s, tp);
        }
}
