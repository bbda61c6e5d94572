/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Logs what kind of client reads a group's own dead-letter topic (I4 of state/groups/jobs/roles.h). */

#include "drmqd/core/node/core.h"
#include "proto/drmq.pb-c.h"

/* Whether the join would change what the partition records of the group's readers: workers, or watchers. */
bool letter_reader_is_new(const struct broker *b,
                          const struct shard *s,
                          const Drmq__Proto__GroupJoinRequest *q,
                          uint64_t partition_id);
/* Call it after the join has been written. Returns the number of operations. */
size_t letter_reader_log(const struct broker *b,
                         struct shard *s,
                         const Drmq__Proto__GroupJoinRequest *q,
                         const uint64_t *ids,
                         size_t n);
