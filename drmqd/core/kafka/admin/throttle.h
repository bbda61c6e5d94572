/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Kafka's replication throttle. The rates of any broker apply to the whole cluster (cluster/throttle-rates.h). They are
 * separate from cluster.catch_up_bytes_per_second, so removing a throttle leaves the operator's limit in place. */

#include "drmqd/core/kafka/admin/topic-configs.h"

#define THROTTLE_LEADER_RATE "leader.replication.throttled.rate"
#define THROTTLE_FOLLOWER_RATE "follower.replication.throttled.rate"

/* Whether there are configs, and all of them are throttles of a broker. */
bool kafka_configs_are_throttles(const struct kafka_config *configs, size_t n);
/* Fails the item, or forwards the change if there is one. */
void kafka_alter_throttle(struct kafka_call *call,
                          struct kafka_item *item,
                          const struct kafka_config *configs,
                          size_t n,
                          bool is_incremental,
                          bool validate_only);
/* Replaces a long list of throttled replicas by "*", because it would not fit into a topic's configs. The throttle
 * covers all replicas anyway. */
void kafka_shorten_throttled_replicas(struct kafka_config *configs, size_t n);
