/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * limits.delayed and limits.failed. A shard keeps its delayed and failed messages in memory, so the
 * leader rejects new messages while it has too many. The limits apply to the applied state; requests
 * that are in flight can exceed them.
 */

#include "base/macro.h"

struct broker;
struct request;
struct shard;

/* Returns whether a new batch for the partition must be rejected, and fails @r unless it is NULL. */
bool delay_limits_reject(const struct broker *b,
                         struct request *r,
                         struct shard *s,
                         uint64_t partition_id,
                         int64_t not_before_ms);
