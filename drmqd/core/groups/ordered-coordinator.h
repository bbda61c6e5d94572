/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The coordinator of ordered groups (state/groups/ordered/ordered.h) runs on the leader of shard 0. It keeps the
 * members' deadlines in memory, and logs expulsions, releases and new targets. It knows no protocol.
 *
 * A member may use the partitions of a response for its session timeout, counted from when it sent
 * the request. The coordinator counts from a later moment, so the member always stops first.
 *
 *  I1  The coordinator has one entry of its own in flight at a time, called a round. Targets are
 *      therefore always computed from the previous targets.
 *  I2  A revoked partition is released when its owner acknowledges the revocation, or one session
 *      timeout after the owner could last have been told that it has the partition. A response that
 *      is lost therefore never leads to two owners.
 *  I3  A new leader gives every member a whole session timeout.
 */

#include "drmqd/core/groups/vacated.h"
#include "drmqd/core/node/core.h"
#include "proto/error.h"

/* Embedded by a request that waits until the targets of a group are up to date. */
struct ordered_wait {
        struct list link;
        const char *group; /* borrowed */
        uint64_t round;
        void (*on_done)(struct ordered_wait *w, enum drmq_error error);
};

struct ordered_counters {
        uint64_t n_rebalances, n_expelled, n_stale_commits;
};

/* Selects the range assignor for a group. It may read the members' details. */
typedef bool (*ordered_prefers_range_t)(const struct ordered_group *g);

int ordered_coordinator_new(struct broker *b,
                            ordered_prefers_range_t prefers_range,
                            struct ordered_coordinator **ret);
/* Ends all waits with an error. Takes NULL, returns NULL. */
struct ordered_coordinator *ordered_coordinator_free(struct ordered_coordinator *c);
struct ordered_counters *ordered_counters(struct ordered_coordinator *c);
struct vacated_groups *ordered_vacated(struct ordered_coordinator *c);

/* Follows changes of leadership and topics, and starts a round if one is needed. Called at the end
 * of every event. */
void ordered_settle(struct ordered_coordinator *c);

/* Restarts a member's session, because it is about to get its assignment. @is_holding: it has said
 * that it may still use revoked partitions, and will acknowledge when it has stopped (I2). */
void ordered_renew(struct ordered_coordinator *c,
                   const struct ordered_group *g,
                   struct ordered_member *m,
                   bool is_holding);
/* Calls @on_done, perhaps at once, when the targets of @group reflect the changes applied so far.
 * This node must lead shard 0. */
void ordered_await(struct ordered_coordinator *c,
                   const char *group,
                   struct ordered_wait *w,
                   void (*on_done)(struct ordered_wait *w, enum drmq_error error));
