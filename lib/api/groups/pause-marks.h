/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Tells shard 0 of a pause, so that it covers later partitions and topics (drmqd/core/groups/pauses.h). */

#include "drmq.h"
#include "proto/drmq.pb-c.h"

/* Call it after the group has been paused, resumed or deleted on the @n partitions. It returns 0 once every later join
 * on @shards sees the change, or a negative errno. */
int pause_marks_store(drmq_client *c,
                      Drmq__Proto__GroupChange change,
                      bool is_whole_group,
                      const struct drmq_group_info *infos,
                      size_t n,
                      const uint64_t *shards,
                      size_t n_shards);
