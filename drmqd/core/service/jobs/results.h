/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Stores and finds the results of jobs (base/text/job-result.h). */

#include "base/text/job-result.h"
#include "drmqd/core/conn/request.h"

struct shard;
struct topic_partition;

struct result_message {
        uint64_t target;               /* from results_target() */
        uint64_t partition_id, offset; /* of the job */
        uint32_t partition;
        struct job_result result;
};

/* Builds a slice of the next proposal, which points into @ret_batch, and adds it to the head. Return: 0; -ENOMEM. */
int result_add(struct shard *s,
               const struct result_message *m,
               int64_t time_ms,
               struct slice *ret_batch,
               struct entry_slice *ret);

/* Returns the partition of the topic @prefix + TOPIC that is on the shard of @source. If there is none, it returns NULL
 * and begins to create it. @s is any shard that this node leads, and @c may be NULL. */
const struct topic_partition *results_target(struct broker *b,
                                             struct shard *s,
                                             const struct topic_partition *source,
                                             const char *prefix,
                                             struct conn *c);
/* Like results_target(), but it fails the request if there is none. */
const struct topic_partition *results_find_target(struct request *r,
                                                  struct shard *s,
                                                  const struct topic_partition *source,
                                                  const char *prefix);
/* Whether the client may create @group on these partitions. If not, the request is answered. */
bool results_admit_group(struct request *r, const char *group, const uint64_t *ids, size_t n);
