/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests of ordered groups (state/groups/ordered/ordered.h). */

#include "drmqd/core/conn/request.h"

/* ordered-members.c: served by the leader of shard 0. */
/* Whether the cluster has ordered groups and @group is a valid name. If not, the request is answered. */
bool ordered_request_is_valid(struct request *r, const char *group);

/* ordered-offsets.c: served by the leader of the partitions' shard. */
/* For handle_position_commit(), which must propose the commit within the same call. Returns whether
 * it may do so. If not, the request is answered or deferred. */
bool ordered_may_commit(struct request *r, const Drmq__Proto__PositionCommitRequest *q);
/* Like ordered_may_commit(), for handle_ordered_reject(). Returns the partition's shard, or NULL. */
struct shard *ordered_may_reject(struct request *r, const Drmq__Proto__OrderedRejectRequest *q);
/* For a lease group: returns whether no ordered group of that name reads the topics of the
 * partitions. If one does, the request is answered, or deferred to @handler. */
bool ordered_name_is_free(struct request *r,
                          const char *group,
                          const uint64_t *ids,
                          size_t n,
                          void (*handler)(struct request *r));
/* Fails a request because a lease group of the same name reads the topic. */
void ordered_fail_leased(struct request *r, const char *group, const char *topic);
/* Rejects a group with leases, because its name has a committed offset for partition @id. */
void ordered_fail_committed(struct request *r, const char *group, uint64_t id);

/* ordered-reject.c: served by the leader of the partition's shard. */
void ordered_rejects_free(struct broker *b);
