/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The receives (FRAME_GROUP_RECEIVE) that a shard's leader has not answered yet. They wait in its memory, in one
 * queue for each group and topic. The leader logs GROUP_OP_RECEIVE (state/groups/leases/group-receive.h) for as many of them
 * as it has jobs for. It counts the sends that are still in flight, so the lease shares a sync with its send.
 * A fetch then reads the messages and responds (service/fetch-receive.c).
 *
 *  I1  Nothing is logged for a receive while its group exists and has no job.
 *  I2  The work for an event depends on the jobs that it brings, not on the number of receives that wait.
 *  I3  A request supersedes the earlier one with its member id. The leader returns leases by itself only for the
 *      request that created them, and only until that is superseded, so nobody else has seen their tokens.
 */

#include "drmqd/core/conn/request.h"

/* Takes a request that has been admitted to shard @s, its message @q, and the partition ids in it. */
void receivers_add(struct request *r,
                   struct shard *s,
                   Drmq__Proto__GroupReceiveRequest *q,
                   uint64_t *ids);
/* Whether a receive would find nothing, by this replica's state. */
bool receivers_find_nothing(struct shard *s, const char *group, const uint64_t *ids, size_t n);
/* Makes a receive respond soon, and lease nothing more. It may still be waiting for its dispatch. */
void receivers_hurry(struct request *r);

/* A send to the partition has been proposed. */
void receivers_on_send(struct shard *s, uint64_t partition_id);
/* Call it at the end of every event, before coordinator_settle(). */
void receivers_settle(struct shard *s);
/* The node stops, so the receives respond. */
void receivers_stop(struct shard *s);
/* Call it after coordinator_free(). */
void receivers_free(struct shard *s);

struct receiver {
        const char *name;
        uint64_t member;
        uint32_t window;
        enum {
                RECEIVER_WAITING,
                RECEIVER_TAKING,  /* its operation is in flight */
                RECEIVER_RESTING, /* it has just been told of a pause, and is about to ask again */
        } state;
};

/* Returns the number of receives for the group. They are not members in the state. */
size_t receivers_count(const struct shard *s, const struct group *g);
/* Visits the group's receivers until @visit returns other than 0, which this returns. */
int receivers_visit(const struct shard *s,
                    const struct group *g,
                    int (*visit)(const struct receiver *v, void *userdata),
                    void *userdata);
