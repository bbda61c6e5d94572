/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Translates between Kafka's names for topics, partitions, nodes and errors and those of DRMQ. */

#include "drmqd/core/kafka/access.h"

#define KAFKA_PORT 9092

/* The creation time and the id of partition 0. It is never reused. */
struct kafka_uuid kafka_topic_id(const struct topic *t);
/* Returns NULL if this node knows of no such topic. */
const struct topic *kafka_topic_by_id(const struct broker *b, const struct kafka_uuid *id);
/* Finds a topic by @id, or by @name if @id is NULL or zero. Returns NULL if this node knows of none;
 * call kafka_refresh() before telling that to a client. */
const struct topic *
kafka_find_topic(const struct kafka_call *call, const char *name, const struct kafka_uuid *id);
/* Returns DRMQ's id of a partition, or 0 if @t is NULL or has no such partition. */
uint64_t kafka_partition_id(const struct topic *t, int32_t index);
/* The error for a partition that was not found in a topic that was named by @id, which may be NULL. */
enum kafka_error kafka_not_found(const struct topic *t, const struct kafka_uuid *id);

/* Lets this node catch up with the cluster's metadata. Continue with kafka_then(), and a timeout of
 * KAFKA_REFRESH_USEC. */
const struct kafka_reply *kafka_refresh(struct kafka_call *call);
/* Whether the refresh succeeded. If it did not, a topic that this node lacks may still exist. */
bool kafka_is_fresh(const struct kafka_reply *refresh);
#define KAFKA_REFRESH_USEC (1 * USEC_PER_SEC)
/* Refreshes, and then runs @step whatever the result. */
int kafka_refresh_then(struct kafka_call *call, kafka_step_t step);

struct kafka_node {
        int32_t id;
        const char *host;
        int32_t port;
        const char *rack; /* NULL: none */
        bool is_down;
};

/* The rack of a node, or "" if it has none. The pointer is valid until the next event. */
const char *kafka_node_rack(const struct kafka_call *call, uint64_t node_id);
/* Whether the node votes in @s and, if this node leads @s, responds and keeps up. */
bool kafka_replica_is_in_sync(const struct kafka_call *call,
                              const struct shard *s,
                              uint64_t node_id);

/* Where the client can reach a node. Returns 0, -ENOMEM, or -ENOENT if the node is unknown, is down,
 * or has no TCP address. */
int kafka_find_node(struct kafka_call *call, uint64_t node_id, struct kafka_node *ret);
/* All nodes that kafka_find_node() finds, and with @with_down those that are down, by ascending id.
 * Returns 0 or -ENOMEM. */
int kafka_list_nodes(struct kafka_call *call,
                     bool with_down,
                     struct kafka_node **ret,
                     size_t *ret_n);
/* The leader of shard 0, or 0 if none is known. */
uint64_t kafka_controller(const struct kafka_call *call);
/* The cluster's id in hexadecimal, or NULL without memory. */
const char *kafka_cluster_id(struct kafka_call *call);

/* The error of a partition in Produce, Fetch or ListOffsets. Transient errors become retriable ones. */
enum kafka_error kafka_partition_error(enum drmq_error error);
