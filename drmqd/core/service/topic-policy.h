/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests and checks that concern topic settings (state/topics/policy.h). */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/service/produce-open.h"
#include "state/topics/topic-configs.h"

/* Changes @d by the settings of a request. Returns NULL, or why the result is not valid. */
const char *
policy_change(struct topic_draft *d, Drmq__Proto__TopicSetting *const *settings, size_t n);
/* Logs a limit of the topic that will not work as its author expects. */
void policy_warn(const struct broker *b, const char *topic, const struct topic_draft *d);
/* Returns why the request may not change a topic whose configs disagree with its settings, or NULL. */
const char *policy_check_repair(const struct topic *t, const Drmq__Proto__TopicAlterRequest *q);
/* Like request_await_bucket(), but only if the settings are valid and make @t, or a new topic, tiered. */
bool policy_await_bucket(struct request *r,
                         const struct topic *t,
                         Drmq__Proto__TopicSetting *const *settings,
                         size_t n,
                         void (*handler)(struct request *r));

/* Checks the verified batch of row @i against the settings of its topic. @acked_id: the partition whose
 * messages the request acknowledges, or 0. */
enum drmq_error policy_check_batch(struct request *r,
                                   struct shard *s,
                                   unsigned i,
                                   const struct batch_view *v,
                                   uint64_t acked_id);
/* Call it before proposing a batch with a time to live, so that the shard records when it expires. */
void policy_prepare_expiry(struct shard *s);

/* Whether @offset is past the end of a partition whose topic deletes acknowledged messages. To commit it
 * would delete messages unread. */
bool policy_forbids_offset(const struct broker *b, uint64_t partition_id, uint64_t offset);
/* Logs such an offset. */
void policy_log_offset(struct broker *b, const char *group, uint64_t partition_id, uint64_t offset);
/* Proposes to reset such offsets, if any are stored, to the partition's first offset. They were committed
 * before the topic had this setting, or by an older version. The leader calls it before it appends messages,
 * which would hide them, and before it deletes messages.
 * Return: 1 if there were any; 0; -ENOMEM. */
int policy_reset_offsets(struct broker *b, struct shard *s, uint64_t partition_id);
