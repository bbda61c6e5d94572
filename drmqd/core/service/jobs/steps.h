/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Stores steps (base/text/job-result.h). The broker does not look into them. */

#include "drmqd/core/conn/request.h"
#include "log/entry.h"

struct shard;
struct topic_partition;

struct step_message {
        uint64_t partition_id; /* from step_find_target() */
        const char *group;     /* of the jobs */
        const char *topics;    /* from step_request_unpack() */
        const void *value;
        size_t size;
};

void handle_step_append(struct request *r);

/* Checks the feature level, and returns the StepRequest, unless @ret is NULL, and the value of STEP_HEADER_TOPICS.
 * The caller frees both. Returns false if the request is answered, or deferred to @handler. */
bool step_request_unpack(struct request *r,
                         void (*handler)(struct request *r),
                         Drmq__Proto__StepRequest **ret,
                         char **ret_topics);
/* Returns the partition for the steps of @group on @source. Until it exists and has their group, which keeps them
 * from being cleaned up, this fails the request and returns NULL. */
const struct topic_partition *step_find_target(struct request *r,
                                               struct shard *s,
                                               const struct topic_partition *source,
                                               const char *group);
/* Builds a slice of the next proposal, which points into @ret_batch, and adds it to the head. Return: 0; -ENOMEM. */
int step_add(struct shard *s,
             const struct step_message *m,
             int64_t time_ms,
             struct slice *ret_batch,
             struct entry_slice *ret);
