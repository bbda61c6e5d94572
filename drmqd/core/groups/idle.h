/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Groups that nobody uses any more. A group is idle on a partition if it has not been used there for groups.idle_after
 * (state/groups/positions/last-use.h). The leader of each shard sweeps its groups every hour, or more often if the settings are
 * short. A sweep renews the groups that are in use without writing anything, counts the idle ones, and deletes those
 * that have reached groups.expire_after.
 *
 *  I1  A group is never idle while it has members, or while deleting it could lose a job: see is_kept(). Members
 *      that came and went between two sweeps count as a use (sightings.h), and so does a standalone consumer's request
 *      for its offset, which it repeats while it runs.
 *  I2  A leader deletes nothing in its first sweep, nor in the first after its clock has jumped. Consumers therefore have
 *      time to return after an outage or a restore.
 */

#include "drmqd/core/groups/group-walk.h"
#include "drmqd/core/node/core.h"

struct idle_sweeper;

bool group_item_has_members(const struct broker *b, const struct group_item *item);
bool group_item_is_idle(const struct broker *b,
                        const struct shard *s,
                        const struct group_item *item);

/* Returns NULL without memory. */
struct idle_sweeper *idle_sweeper_new(struct broker *b, struct shard *s);
/* The coordinator must have ended its requests. */
struct idle_sweeper *idle_sweeper_free(struct idle_sweeper *x);
/* Call it after every event. It takes constant time, and only sets a timer. */
void idle_sweeper_settle(struct idle_sweeper *x);
/* The idle groups of the last sweep, each counted once for each partition. */
uint64_t idle_sweeper_count(const struct idle_sweeper *x);
/* Whether there are enough idle groups to recommend groups.expire_after. */
bool idle_sweeper_advises_expiry(const struct idle_sweeper *x);
