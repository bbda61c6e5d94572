/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The leader's part of the limit per key and of fair turns (state/groups/dispatch/group-keys.h): it reads a group's next messages
 * in a job, and logs the hashes of their keys. One job runs at a time, and the groups take turns.
 *
 *  I1  Within a priority level, messages are admitted in the order of their offsets.
 *  I2  A group is not read again until its last admission has been applied, or has failed a while ago.
 *  I3  A message is admitted without a key only if it has none, or if no member could read it either.
 *  I4  Some changes make all messages of a group unread again, so a read that was planned before one would break I1. The first
 *      read to end after such a change was written is discarded, and the next one starts when the change has been applied.
 */

#include <stdint.h>

#include "base/list.h"

struct admission;
struct broker;
struct coordinator;
struct group;
struct shard;

struct admission_waiter {
        struct list link;
        uint64_t group_id;
        unsigned n_reads_left;
        /* @error is 0, or -ECANCELED if the shard is being freed. */
        void (*on_done)(struct admission_waiter *w, int error);
};

/* Returns 0 or -ENOMEM. */
int admission_new(struct broker *b, struct shard *s, struct coordinator *c, struct admission **ret);
/* The coordinator must have completed all of its asks. */
struct admission *admission_free(struct admission *a);
/* Call it after an entry has been applied. */
void admission_continue(struct admission *a);
/* Waits until the next read of the keys of @g has been applied, has failed, or turns out to be unnecessary. That read
 * may leave messages unread. Call it from the callback of an applied ask, which admission_continue() follows. */
void admission_await(struct admission *a,
                     const struct group *g,
                     struct admission_waiter *w,
                     void (*on_done)(struct admission_waiter *w, int error));
/* Call it when writing a change that may rebuild the keys of @g without counting as a reset (I4). @g may be NULL. */
void admission_on_change(struct group *g);
/* Call it when this node has become the leader. */
void admission_on_leader(struct admission *a);
