/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Stores and finds the results of jobs (base/text/job-result.h). */

#include "base/text/job-result.h"
#include "drmqd/core/conn/request.h"

struct shard;
struct topic_partition;

void handle_result_store(struct request *r);
void handle_result_get(struct request *r);
/* Returns the partition of the topic @prefix + TOPIC that is on the shard of @source. If there is none, it fails the
 * request and returns NULL. */
const struct topic_partition *results_find_target(struct request *r,
                                                  struct shard *s,
                                                  const struct topic_partition *source,
                                                  const char *prefix);
/* Whether the client may create @group on these partitions. If not, the request is answered. */
bool results_admit_group(struct request *r, const char *group, const uint64_t *ids, size_t n);
/* Whether the cluster has FEATURE_LEVEL_RESULTS. If not, the request is answered, or deferred to @handler. */
bool results_are_known(struct request *r, void (*handler)(struct request *r));
