/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/shard/shard.h"
#include "raft/rollback.h"

/* Node @from reports the mark of a member, which may be this replica. */
void shard_on_mark(struct shard *s,
                   uint64_t from,
                   uint64_t node_id,
                   uint64_t incarnation,
                   struct raft_mark mark);
