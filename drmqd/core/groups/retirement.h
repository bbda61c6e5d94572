/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Frees the keys of jobs that cannot run again (state/groups/dispatch/group-keys.h): those that expire during a back-off, and
 * those whose dead letter is held up. The leader checks only the groups in which such a job may block another.
 */

#include "drmqd/core/shard/shard.h"

struct broker;

struct retirement {
        struct broker *broker;
        struct shard *shard;
        struct offsets group_ids; /* the timer runs while there are any */
        struct io_timer timer;
};

void retirement_init(struct retirement *r, struct broker *b, struct shard *s);
void retirement_done(struct retirement *r);
/* Call it after a group with a limit per key has changed. */
void retirement_watch(struct retirement *r, const struct group *g);
