/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Requests that read and change the stored settings of a lease group (state/groups/settings/group-stored.h). */

#include "drmqd/core/conn/request.h"

/* If it returns false, the request has failed. */
bool group_changes_are_valid(struct request *r, const Drmq__Proto__GroupAlterRequest *q);
/* Whether @q, which is valid, comes from a worker and changes nothing. */
bool worker_repeats_limits(const struct state *s, const Drmq__Proto__GroupAlterRequest *q);

/* Call these around a join of @n partitions (I1 of groups/settings.h). The first returns true if the request
 * is deferred to @handler, because it creates a group and shard 0 may not be current here. */
bool join_awaits_settings(struct request *r,
                          struct shard *s,
                          const char *group,
                          const uint64_t *ids,
                          size_t n,
                          void (*handler)(struct request *r));
void join_log_settings(
        struct broker *b, struct shard *s, const char *group, const uint64_t *ids, size_t n);
/* Fails or defers a join of QUEUE_GROUP to a topic whose SQS queue was deleted. A consumer that still runs
 * would otherwise read the whole topic again. */
bool join_is_for_deleted_queue(struct request *r,
                               const char *group,
                               const uint64_t *ids,
                               size_t n,
                               void (*handler)(struct request *r));
