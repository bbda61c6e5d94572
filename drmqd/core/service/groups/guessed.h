/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A program that sends tasks, and names no group, can only guess that their workers are RESULT_GROUP_DEFAULT. A queue that is
 * created for it records the guess in a line of its configs. Unlike a declaration, the guess creates no group. It therefore
 * decides nothing, needs no right on the group, and is copied by mirrors and backups like any other config.
 *
 *  I1  A partition deletes no finished job while it lacks the guessed group. No timer ends this.
 *  I2  If a worker of tasks comes with another group first, that group becomes the guess. The line is not just removed, because a
 *      standby or a backup could get that change before it gets the new group.
 *  I3  A declaration ends the guess, and so does the deletion of the guessed group (declared.h).
 */

#include "base/guessed-group.h"
#include "base/text/parse.h"
#include "drmqd/core/node/core.h"
#include "proto/drmq.pb-c.h"

/* Limits the requests with which one shard corrects guesses. Zero-initialize it. */
struct guess_budget {
        usec_t since_usec;
        unsigned n_used;
};

/* Whether the topic guesses @group. */
bool topic_guesses(const struct topic *t, const char *group);
/* I1. Returns whether the partition lacks its guessed group. If so, it copies that group's name to
 * @ret. */
bool guess_is_awaited(const struct broker *b,
                      const struct shard *s,
                      uint64_t partition_id,
                      char ret[static TOPIC_NAME_MAX + 1]);
/* I2. Makes the group of the join @q the topic's guess, if the guess is wrong. It does not wait for
 * shard 0. If the change fails, the worker's next receive repeats it. */
void guess_correct(struct broker *b,
                   const struct shard *s,
                   const Drmq__Proto__GroupJoinRequest *q,
                   struct guess_budget *budget);
