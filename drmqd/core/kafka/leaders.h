/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The leader and the replicas of each partition, also if this node has no replica of its shard. */

#include "drmqd/core/kafka/lookup.h"

struct partition_info {
        enum kafka_error error;
        int32_t index;
        int32_t leader;
        int32_t *replicas, *online, *offline; /* the preferred leader is the first replica */
        size_t n_replicas, n_online, n_offline;
};

struct topic_info {
        enum kafka_error error;
        const char *name;
        struct kafka_uuid id;
        struct partition_info *partitions;
        size_t n_partitions;
        int32_t operations;
};

/* call.state must begin with this for the functions below. */
struct kafka_shards {
        struct remote_view *views;
        struct partition_info **described; /* by shard number */
        unsigned n_polls;
        kafka_step_t next;
};

/* Waits briefly for elections, asks other nodes about their shards, and then runs @next. */
int kafka_find_leaders(struct kafka_call *call, kafka_step_t next);

/* Returns the leader of a shard, or 0 if none is known or it is down. */
uint64_t kafka_shard_leader(const struct kafka_call *call, uint64_t shard);
/* The fields that all partitions of a shard share. Returns NULL without memory. */
const struct partition_info *kafka_describe_shard(struct kafka_call *call, uint64_t shard);
/* Returns 0 or -ENOMEM. */
int kafka_describe_topic(struct kafka_call *call, const struct topic *t, struct topic_info *ret);

/* @node_id is 0 for this node. */
const struct kafka_reply *kafka_ask_for_shards(struct kafka_call *call, uint64_t node_id);
/* The members of a shard in such a reply, or in those that kafka_find_leaders() got. NULL if they are not known. */
const Drmq__Proto__ShardView *kafka_shard_view(const struct kafka_reply *reply, uint64_t shard);
const Drmq__Proto__ShardView *kafka_remote_shard_view(const struct kafka_call *call,
                                                      uint64_t shard);
