/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The result of a job is a message with a time to live in the topic drmq-results.TOPIC, on the job's shard. The leader
 * logs it in one entry with the acknowledgement. Its key is the job's PARTITION:OFFSET.
 *
 * One group decides the result: the one that the job names, or else the one that has established itself on the
 * partition by storing a result. Until there is one, the default group decides: RESULT_GROUP_DEFAULT, or the
 * partition's oldest group if it has none of that name.
 *
 * A step is a message in drmq-steps.TOPIC, on the same shard, that says to send jobs or to watch a batch (steps/format.h).
 * The leader builds it, and names its author and the topics that it may write to in headers. The leader also runs it;
 * below FEATURE_LEVEL_LEADER_STEPS, gateways do. The group drmq-steps.GROUP records which steps of GROUP are finished.
 */

#include "base/text/parse.h"

#define FEATURE_LEVEL_RESULTS 9u
#define FEATURE_LEVEL_DECIDERS 11u
#define RESULT_PREFIX "drmq-results."
#define RESULT_NAME_SIZE (sizeof(RESULT_PREFIX) + TOPIC_NAME_MAX)
/* The header by which a job asks its worker to store the result, and for how long. */
#define RESULT_HEADER_KEEP "drmq-keep-result-ms"
/* The header by which a job names the group that decides its result. */
#define RESULT_HEADER_GROUP "drmq-result-group"
#define RESULT_GROUP_DEFAULT "workers"
/* The header that tells the job's topic from an earlier one of the same name. */
#define RESULT_HEADER_PARTITION_ID "drmq-result-partition-id"
#define RESULT_BYTES_MAX (UINT32_C(1) << 20)
/* Also the retention of the topic. */
#define RESULT_KEEP_MS_MAX (UINT64_C(30) * 24 * 60 * 60 * 1000)

#define FEATURE_LEVEL_STEPS 10u
#define FEATURE_LEVEL_LEADER_STEPS 11u
/* Of approvals and other marks (state/groups/steps.h), and of the further terms of a step. */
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

/* The status of a job that is gone because its time to live has ended. */
#define RESULT_STATUS_EXPIRED "expired"
/* The header of a schedule that gives its messages a time to live. Older nodes reject the name as reserved. */
#define SCHEDULE_HEADER_TTL "drmq-schedule-ttl-ms"
#define FEATURE_LEVEL_SCHEDULE_TTL 11u
/* Of the delays and times to live in steps and schedules. */
#define JOB_DELAY_MS_MAX (INT64_C(100) * 365 * 24 * 60 * 60 * 1000)

#define PROGRESS_BYTES_MAX 1024u
/* A nack whose reason starts like this reports that the job's process has died. */
#define CRASH_REASON "worker died"
/* Parts of an attempt in GroupSettleResponse. */
#define ATTEMPT_AWAITS_START (UINT64_C(1) << 40)
#define ATTEMPT_IS_CANCELLED (UINT64_C(1) << 41)

struct job_result {
        const void *value;
        size_t size;
        uint64_t keep_ms;
};

struct step_topics {
        const char *names[STEP_TOPICS_MAX];
        size_t n;
};

struct job_query {
        uint32_t partition;
        uint64_t offset;
        /* If it is not 0, a query with a group only counts the unfinished ones among this many jobs. One without a group
         * may get several of their results as its value; its neighbors then hold the offset and the size of each. */
        uint64_t n_jobs;
        bool is_skipped; /* a visitor may set it for later jobs */
};

/* Returns @name, which may be too long for a topic. */
char *result_topic_name(const char *topic, char name[static RESULT_NAME_SIZE]);
/* Returns the topic whose results the topic @name holds, or NULL. */
const char *result_topic_origin(const char *name);
/* Like the last two functions, for the topic or the group of steps. */
char *step_name(const char *origin, char name[static STEP_NAME_SIZE]);
const char *step_origin(const char *name);
/* Whether the topic or the group holds results or steps, so that lists leave it out unless it is asked for. */
bool name_is_internal(const char *name);
/* Parses a number in a key or a header, which is not terminated. */
bool result_parse_number(const void *p, size_t n, uint64_t *ret);
