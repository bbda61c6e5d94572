/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/letter-readers.h"

#include "base/dead-letter-name.h"
#include "base/queue-config.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/route.h"
#include "state/groups/jobs/roles.h"

static enum group_role role_of(const Drmq__Proto__GroupJoinRequest *q) {
        return q->reader == READER_WORKER    ? GROUP_ROLE_WORKER
               : q->reader == READER_WATCHER ? GROUP_ROLE_WATCHER
                                             : GROUP_ROLE_UNKNOWN_READER;
}

bool letter_reader_is_new(const struct broker *b,
                          const struct shard *s,
                          const Drmq__Proto__GroupJoinRequest *q,
                          uint64_t partition_id) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = state_topic_partition(metadata, partition_id);
        char owner[TOPIC_NAME_MAX + 1];

        return tp && dead_letter_split(tp->topic->name, owner) && streq(owner, q->group) &&
               role_is_new(groups_find(&s->state->groups, partition_id, q->group), role_of(q));
}

size_t letter_reader_log(const struct broker *b,
                         struct shard *s,
                         const Drmq__Proto__GroupJoinRequest *q,
                         const uint64_t *ids,
                         size_t n) {
        size_t n_logged = 0;

        for (size_t i = 0; i < n; i++)
                if (letter_reader_is_new(b, s, q, ids[i])) {
                        role_write(coordinator_write(s->coordinator), q->group, ids[i], role_of(q));
                        n_logged++;
                }
        return n_logged;
}
