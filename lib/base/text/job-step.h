/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A step is a message in drmq-steps.TOPIC, on the same shard, that says to send jobs or to watch a batch (steps/format.h).
 * The leader builds it, and names its author and the topics that it may write to in headers. The leader also runs it;
 * below FEATURE_LEVEL_LEADER_STEPS, gateways do. The group drmq-steps.GROUP records which steps of GROUP are finished.
 */

#include "base/text/job-result.h"

#define FEATURE_LEVEL_STEPS 10u
#define FEATURE_LEVEL_LEADER_STEPS 11u
/* Of approvals and other marks (state/groups/jobs/steps.h), and of the further terms of a step. */
#define FEATURE_LEVEL_STEP_MARKS 12u
#define STEP_LEVEL_ERROR "follow-up jobs and batches need feature level 10 (see drmqctl nodes)"
#define BATCH_LEVEL_ERROR "a list of batches needs feature level 11 (see drmqctl nodes)"
#define STEP_PREFIX "drmq-steps."
#define STEP_NAME_SIZE (sizeof(STEP_PREFIX) + TOPIC_NAME_MAX)
/* The longest name of a topic or a group that can have steps. */
#define STEP_ORIGIN_MAX (TOPIC_NAME_MAX + 1 - sizeof(RESULT_PREFIX STEP_PREFIX))
/* Each name is followed by a space. */
#define STEP_HEADER_TOPICS "drmq-step-topics"
#define STEP_TOPICS_MAX 64u
/* An idempotency key with this prefix is the same for all users, because any worker's gateway can repeat a step.
 * From FEATURE_LEVEL_LEADER_STEPS on, no client may use one. */
#define STEP_KEY_PREFIX "drmq-step:"
/* The reason of a step's nack contains this if the step keeps failing. The leader then reports a problem. */
#define STEP_STUCK_MARK " (stuck): "

struct step_topics {
        const char *names[STEP_TOPICS_MAX];
        size_t n;
};

/* Returns @name: the topic or the group for the steps of @origin. It may be too long for a topic. */
char *step_name(const char *origin, char name[static STEP_NAME_SIZE]);
/* Returns the topic or the group whose steps @name holds, or NULL. */
const char *step_origin(const char *name);
