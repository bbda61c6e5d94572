/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What clients and nodes share about guessed groups (drmqd/core/service/groups/guessed.h). */

#include "base/queue-config.h"
#include "base/text/job-result.h"

/* The line of a topic's configs, and the form in which a new queue gets it. */
#define GUESSED_GROUP "drmq.group.guess"
#define GUESSED_GROUP_FIRST GUESSED_GROUP "=" RESULT_GROUP_DEFAULT
#define GUESSED_GROUP_LEVEL 15u

/* The value of PartitionStatus.slowest_state if the guessed group has not joined. */
#define GUESSED_GROUP_STATE "guessed"

/* In GroupJoinRequest.reader, for a topic other than one of dead letters: the client runs the tasks of an app. */
#define READER_OF_TASKS ((enum reader_kind) 3)
