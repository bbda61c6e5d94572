/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The result of a job is a message with a time to live in the topic drmq-results.TOPIC, on the job's shard. The leader
 * logs it in one entry with the acknowledgement. Its key is the job's PARTITION:OFFSET.
 *
 * One group decides the result: the one that the job names, or else the one that has established itself on the
 * partition by storing a result. Until there is one, the default group decides
 * (state/groups/jobs/roles.h).
 */

#include "base/text/parse.h"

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
/* Marks the empty message that stands for a larger result. It is the first header and has no value. */
#define RESULT_HEADER_TOO_LARGE "drmq-result-too-large"
#define RESULT_TOO_LARGE_TEXT "its result was too large to be stored (the limit is 1M)"
/* Also the retention of the topic. */
#define RESULT_KEEP_MS_MAX (UINT64_C(30) * 24 * 60 * 60 * 1000)

/* The status of a job that is gone because its time to live has ended. */
#define RESULT_STATUS_EXPIRED "expired"
/* The header of a schedule that gives its messages a time to live. */
#define SCHEDULE_HEADER_TTL "drmq-schedule-ttl-ms"
/* In a request, "yes" or "no" sets a schedule's no_overlap. It is not stored. */
#define SCHEDULE_HEADER_NO_OVERLAP "drmq-schedule-no-overlap"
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
        /* The result was too large, so only that fact is stored, and size is 0. All results of a
         * request have the same value here. */
        bool is_too_large;
};

/* The most jobs that one request waits for. */
#define RESULT_WAIT_JOBS_MAX 1000u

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
/* Whether the topic or the group holds results or steps, so that lists leave it out unless it is asked for. */
bool name_is_internal(const char *name);
/* Parses a number in a key or a header, which is not terminated. */
bool result_parse_number(const void *p, size_t n, uint64_t *ret);
