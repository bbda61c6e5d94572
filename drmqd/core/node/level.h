/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Whether this node has reached the lowest feature level at which it serves. cluster/floor.h brings it there. */

#include "base/feature-level.h"
#include "drmqd/core/node/route.h"

static inline bool broker_has_floor(const struct broker *b) {
        return broker_metadata_state(b)->cluster.feature_level >= FEATURE_LEVEL_FLOOR;
}

/* Whether clients must wait until the node has reached FEATURE_LEVEL_FLOOR. They never wait if
 * shard 0 has no other voter: such a node finishes its start below the floor only if it cannot
 * write its log, and it then serves reads. */
static inline bool broker_awaits_floor(const struct broker *b) {
        const struct shard *s = broker_has_floor(b) ? NULL : broker_find_shard(b, SHARD_METADATA);

        return s && s->raft && !shard_is_alone(s);
}
