/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/awaited.h"

#include "base/companions.h"
#include "base/guessed-group.h"
#include "base/text/job-result.h"
#include "drmqd/core/node/route.h"
#include "state/topics/mirrors.h"
#include "state/topics/topic-configs.h"

/* A declared group takes precedence over a guessed one, even if a client has written both lines
 * into the configs. */
bool topic_guessed_group(const struct topic *t, char ret[static TOPIC_NAME_MAX + 1]) {
        return queue_config_string(t->policy.configs, GUESSED_GROUP, ret, TOPIC_NAME_MAX + 1) &&
               !config_text_find(t->policy.configs, DECLARED_GROUP);
}

static bool has_readers(const struct state *s, const struct partition *p) {
        const struct map_node *n = state_position_from(s, p->id, "");

        return groups_first_of(&s->groups, p) ||
               (n && CONTAINER_OF(n, struct position, by_key)->partition_id == p->id);
}

bool awaited_find(const struct broker *b,
                  const struct shard *s,
                  const struct partition *p,
                  struct awaiting *ret) {
        uint64_t offset;

        if (!p || p->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED)
                return false;
        ret->place = state_topic_partition(broker_metadata_state(b), p->id);
        if (!ret->place || topic_is_mirrored(ret->place->topic) ||
            companion_origin(ret->place->topic->name))
                return false;
        ret->is_assumed = !topic_guessed_group(ret->place->topic, ret->name);
        if (!ret->is_assumed)
                return !groups_find(&s->state->groups, p->id, ret->name) &&
                       !state_position(s->state, ret->name, p->id, &offset);
        memcpy(ret->name, RESULT_GROUP_DEFAULT, sizeof(RESULT_GROUP_DEFAULT));
        return !has_readers(s->state, p);
}

bool awaited_group(const struct broker *b,
                   const struct shard *s,
                   struct partition *p,
                   struct awaiting *ret,
                   struct group *ret_group) {
        if (broker_metadata_state(b)->cluster.feature_level < FEATURE_LEVEL_AWAITED ||
            !awaited_find(b, s, p, ret))
                return false;
        group_init_unjoined(ret_group, &s->state->groups, p, ret->name);
        return true;
}
