/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests and checks that concern topic settings (state/policy.h). */

#include "drmqd/core/conn/request.h"

/* Changes @policy by the settings of a request. Returns NULL, or why the result is not valid. */
const char *
policy_change(struct policy *policy, Drmq__Proto__TopicSetting *const *settings, size_t n);
/* Fails the request and returns false if the cluster is below FEATURE_LEVEL_POLICIES. */
bool policies_are_known(struct request *r);

/* Checks a verified batch against the settings of its topic. */
enum drmq_error policy_check_batch(const struct broker *b,
                                   struct shard *s,
                                   const struct produce_slice *row,
                                   const struct batch_view *v);
/* Call it before proposing a batch with a time to live, so that the shard records when it expires. */
void policy_prepare_expiry(const struct broker *b, struct shard *s);

void handle_purge(struct request *r);
