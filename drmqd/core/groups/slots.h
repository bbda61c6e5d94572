/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Moves the limits of lease groups to the shards where jobs wait; state/groups/settings/group-slots.h has the terms, and the
 * rules that keep them. The leader of each data shard computes its own share from the grants in shard 0.
 *
 *  I1  Shards that are short of slots get equal shares. If there are too few slots for that, they take turns.
 *  I2  A shard with work keeps the slots that no other one is short of. An idle one keeps at most an equal part, so that
 *      its failure cannot stop the others. After that, an idle group causes no writes.
 *  I3  A shard asks for concurrency only when it has a token, and keeps its turn at the rate until it has spent one.
 *      Two shards therefore never wait for each other's slots. In the same way, it asks for the slots of a whole group
 *      only for topics that have room under their own limits, and keeps its turn at those until it has used it.
 */

#include "drmqd/core/conn/request.h"

/* In one request to shard 0. */
#define SLOT_REQUESTS_MAX 256u

struct slots;

/* @b and @s outlive it. Return: 0; -ENOMEM. */
int slots_new(struct broker *b, struct shard *s, struct slots **ret);
struct slots *slots_free(struct slots *x);
/* Call it after every event. It takes constant time, and only sets a timer. */
void slots_settle(struct slots *x);
/* Starts a round, because a limit holds back a job although no entry shows it. @x may be NULL. */
void slots_wake(struct slots *x);

/* Defers a request once, for a short time, until the shard has the slots that it can get now. A worker's first request
 * then finds the group ready. @group and @queue are scopes (base/queue-scope.h), or empty. Returns whether the request
 * is deferred or has ended. */
bool slots_await(struct request *r,
                 struct shard *s,
                 const char *group,
                 const char *queue,
                 void (*handler)(struct request *r));
/* Writes the operations of shard 0 for the slots that @q requests. */
void slots_write_requests(struct byte_writer *w, const Drmq__Proto__GroupAlterRequest *q);
