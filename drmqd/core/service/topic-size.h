/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The topic setting max-partition-bytes. The leader rejects the sends of clients while a partition holds that many
 * bytes, so sends in flight can exceed it. The broker's own writes are never rejected, because nobody would repeat
 * them: dead letters, results, scheduled messages and the copies of a mirror. The jobs of steps are rejected, and wait.
 * For clients, the steps that wait in a queue's shard count towards the limit of each of its partitions there.
 */

#include "drmqd/core/conn/request.h"

bool topic_size_rejects(const struct request *r, const struct shard *s, uint64_t partition_id);
/* Whether the partition would be full with @n_more bytes. */
bool topic_size_is_reached(const struct broker *b,
                           const struct shard *s,
                           uint64_t partition_id,
                           uint64_t n_more);
/* Whether finished messages must not be kept: the disk is full, or the partition has reached half of its limit. */
bool topic_size_is_short(const struct broker *b, const struct shard *s, const struct partition *p);
/* Whether all results are TOPIC_FULL, and of one topic. Then topic_size_fail() can give the details. */
bool topic_size_is_only_error(const struct broker *b,
                              const struct produce_result *results,
                              size_t n);
void topic_size_fail(struct request *r, uint64_t partition_id);
/* Finds the partition that is closest to its limit among those that this node leads. The limit is 0 if there is none. */
void topic_size_fullest(const struct broker *b, uint64_t *ret_used, uint64_t *ret_limit);
