/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The enforcer runs on the leader of each data shard. It copies topic settings from shard 0 into the
 * shard's log, and logs what they delete (state/topics/policy.h). It also enforces log.max_age to the message,
 * which works on a quiet log; shard/cleaner/retention.h handles the limits that go by whole files.
 *
 * It also enables the cleaner if the log is mostly padding, or needs sorting.
 *
 * It works in rounds. A round waits until shard 0 is current here, logs the settings that differ, examines
 * the partitions that are due, and logs its decisions as one entry.
 *
 *  I1  Nothing is deleted by settings that were replaced before the round began. That includes
 *      log.max_bytes, so a topic is exempt from the moment of its creation.
 *  I2  A partition is examined only after it has changed, or when its oldest message is due. A shard with
 *      nothing to delete writes nothing.
 *  I3  After a start or a jump of the clock, an age is trusted only when that much
 *      time has passed on the monotonic clock, or RETENTION_DOUBT_USEC if that is less.
 *  I4  A *sweep* examines every partition once, without the delays that only save work. It begins after the request that
 *      it serves, and ends however fast messages arrive.
 */

#include "drmqd/core/node/core.h"

struct enforcer;

struct sweep_waiter {
        struct list link;
        /* @error: 0; -ETIME I3 keeps messages that are due by the clock; -EAGAIN the sweep has not finished. */
        void (*on_done)(struct sweep_waiter *w, int error);
};

/* @b, @s: borrowed; they outlive it. Return: 0; -ENOMEM. */
int enforcer_new(struct broker *b, struct shard *s, struct enforcer **ret);
struct enforcer *enforcer_free(struct enforcer *e);

/* Call it after every event. It takes constant time, except once for each segment, and only sets a timer. */
void enforcer_settle(struct enforcer *e);
/* From now on it runs no round, and so also defers the limits indefinitely. */
void enforcer_freeze(struct enforcer *e);
/* On the leader: logs all that the policies delete now (I4). It may call the waiter before it returns. */
void enforcer_sweep(struct enforcer *e, struct sweep_waiter *w);
/* On any replica: see clean-call.h. */
void enforcer_clean(struct enforcer *e);
/* See postponed.h. */
void enforcer_postpone(struct enforcer *e, uint64_t partition_id, usec_t duration_usec);
/* Implements shard_events.awaits_policies. */
bool enforcer_defers_limits(struct enforcer *e);
/* See groups/unserved.h. @e may be NULL. */
uint64_t enforcer_n_unserved(const struct enforcer *e);
