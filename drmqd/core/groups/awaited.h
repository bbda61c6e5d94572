/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A partition of a queue *awaits* its workers if it lacks the group that its topic guesses (service/groups/guessed.h), or if it
 * has no reader at all. In the second case, the name RESULT_GROUP_DEFAULT is only *assumed*.
 *
 * The awaited group does not exist, so it decides nothing. Reports and listings still show the jobs that it would find, and
 * its pause is a mark on shard 0 (pauses.h).
 */

#include "base/text/parse.h"
#include "drmqd/core/node/core.h"

/* A leader below this feature level would remove the mark that pauses an awaited group. */
#define FEATURE_LEVEL_AWAITED 15u

struct awaiting {
        const struct topic_partition *place;
        bool is_assumed;
        char name[TOPIC_NAME_MAX + 1];
};

/* Copies the name of the guessed group. Returns false if there is none. */
bool topic_guessed_group(const struct topic *t, char ret[static TOPIC_NAME_MAX + 1]);
/* Returns whether the partition awaits its workers. @p may be NULL. */
bool awaited_find(const struct broker *b,
                  const struct shard *s,
                  const struct partition *p,
                  struct awaiting *ret);
/* Like awaited_find(), but it returns false below FEATURE_LEVEL_AWAITED. It also initializes
 * @ret_group as a stand-in for the awaited group, as group_init_unjoined() does. The stand-in's
 * name points into @ret. */
bool awaited_group(const struct broker *b,
                   const struct shard *s,
                   struct partition *p,
                   struct awaiting *ret,
                   struct group *ret_group);
