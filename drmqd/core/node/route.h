/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lookups on a broker: which shard holds a partition, which node leads it, and why it cannot be written. */

#include "drmqd/core/node/core.h"
#include "proto/error.h"

/* The index that a shard has, or would have, in broker.shards. */
size_t broker_shard_place(const struct broker *b, uint64_t number);
/* Our replica of a shard; NULL: we have none. */
struct shard *broker_find_shard(const struct broker *b, uint64_t number);
/* The one that knows topics; it is on every node. */
static inline struct shard *broker_metadata(const struct broker *b) {
        assert(b->n_shards > 0 && b->shards[0]->number == SHARD_METADATA);
        return b->shards[0];
}
/* What it says; nothing where this node belongs to no cluster yet. */
static inline const struct state *broker_metadata_state(const struct broker *b) {
        return b->n_shards > 0 ? broker_metadata(b)->state : b->no_state;
}
/* Returns tp->shard, or the child that has the partition if a replica here knows of a split before shard 0 does. */
uint64_t broker_shard_of(const struct broker *b, const struct topic_partition *tp);
/* The number of its shard; 0: there is no such partition. */
uint64_t broker_shard_number(const struct broker *b, uint64_t partition_id);
/* Where a partition is. Return: NONE, and our replica of its shard; UNKNOWN_PARTITION; NOT_LEADER:
 * its shard is not on this node, or it is moving to another one. */
enum drmq_error broker_route(const struct broker *b, uint64_t partition_id, struct shard **ret);
/* Why nothing can be proposed to a shard now; DRMQ_ERROR_NONE: it can. */
enum drmq_error broker_refusal(const struct broker *b, const struct shard *s);
/* What a waiter's error means to who asked. */
enum drmq_error broker_outcome(const struct shard *s, int error);
/* Gets the partition's first and next offset on this node. Returns the error of broker_route().
 * After an error, both are set to 0, but they are unknown and must not be reported. */
enum drmq_error partition_bounds(const struct broker *b,
                                 uint64_t partition_id,
                                 uint64_t *ret_first,
                                 uint64_t *ret_next);
/* The partition's last stable offset on this node. */
uint64_t broker_stable_offset(const struct broker *b, uint64_t partition_id);

/* What is said of something of a partition that is damaged here: that another replica is to be asked, or
 * this one again; or where none has it, DAMAGED. Where the log may be bad, its repair begins. @read: what
 * met it; may be NULL. */
enum drmq_error
broker_unreadable(const struct broker *b, uint64_t partition_id, const struct log_read *read);
/* Who leads a shard, as far as this node knows. Return: node id, 0: nobody is known; its address, or
 * that of a node that should know; NULL: there is none. */
uint64_t broker_leader(const struct broker *b, uint64_t shard, const char **ret_address);
/* Logs the reason, stops all work and calls the owner's on_fatal(). */
void broker_fail(struct broker *b, int error, const char *what);
/* Like broker_fail(), for a caller that has logged a more specific message itself. */
void broker_fail_logged(struct broker *b, int error, const char *what);

/* Returns a shard that this node leads, and that is giving the partition away or has done so. 0: there is none. */
uint64_t broker_old_shard(const struct broker *b, uint64_t partition_id);
