/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The replicas and in-sync replicas of each shard, copied so that the client can be used again. */

#include "cli/output.h"
#include "drmq.h"

struct replica_sets;

/* Returns 0 or a negative errno, which is logged. */
int replica_sets_new(drmq_client *c, struct replica_sets **ret);
struct replica_sets *replica_sets_free(struct replica_sets *s);
DEFINE_CLEANUP(struct replica_sets *, replica_sets_free)

/* Adds two OUTPUT_NUMBERS cells: the replicas of @shard, and those that are in sync. The second is
 * empty if the leader did not respond. */
void replica_sets_output(const struct replica_sets *s, uint64_t shard, struct output *o);
