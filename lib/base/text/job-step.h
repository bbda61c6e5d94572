/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A step is a message in drmq-steps.TOPIC, on the same shard, that says to send jobs or to watch a batch (steps/format.h).
 * The leader builds it, and names its author and the topics that it may write to in headers. The leader also runs it.
 * The group drmq-steps.GROUP records which steps of GROUP are finished.
 */

#include "base/text/job-result.h"

#define STEP_PREFIX "drmq-steps."
#define STEP_NAME_SIZE (sizeof(STEP_PREFIX) + TOPIC_NAME_MAX)
/* The longest name of a topic or a group that can have steps. */
#define STEP_ORIGIN_MAX (TOPIC_NAME_MAX + 1 - sizeof(RESULT_PREFIX STEP_PREFIX))
/* Each name is followed by a space. */
#define STEP_HEADER_TOPICS "drmq-step-topics"
/* If a restore copies a step into a queue of another name, the node puts this header in front of
 * the step's own headers. */
#define STEP_HEADER_COPY "drmq-step-copy"
#define STEP_TOPICS_MAX 64u
/* An idempotency key with this prefix is the same for all users. No client may use one. */
#define STEP_KEY_PREFIX "drmq-step:"

struct step_topics {
        const char *names[STEP_TOPICS_MAX];
        size_t n;
        uint64_t with_tasks; /* a bit for each name that gets jobs of tasks */
};

/* Returns @name: the topic or the group for the steps of @origin. It may be too long for a topic. */
char *step_name(const char *origin, char name[static STEP_NAME_SIZE]);
/* Returns the topic or the group whose steps @name holds, or NULL. */
const char *step_origin(const char *name);
