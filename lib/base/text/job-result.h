/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The result of a job is a message with a time to live in the topic drmq-results.TOPIC, on the job's shard. The leader
 * logs it in one entry with the acknowledgement. Its key is the job's PARTITION:OFFSET.
 *
 * One group decides the result: the one that the job names, or else RESULT_GROUP_DEFAULT. If the job names none and its
 * partition has no group of that name, the partition's oldest group decides.
 */

#include "base/text/parse.h"

#define FEATURE_LEVEL_RESULTS 9u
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

struct job_result {
        const void *value;
        size_t size;
        uint64_t keep_ms;
};

/* Returns @name, which may be too long for a topic. */
char *result_topic_name(const char *topic, char name[static RESULT_NAME_SIZE]);
/* Returns the topic whose results the topic @name holds, or NULL. */
const char *result_topic_origin(const char *name);
/* Parses a number in a key or a header, which is not terminated. */
bool result_parse_number(const void *p, size_t n, uint64_t *ret);
