/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Translates between Kafka's topic configs and the topic settings of state/topics/policy.h. */

#include "drmqd/core/kafka/admin/admin.h"
#include "state/topics/topic-config-table.h"

enum kafka_config_operation {
        KAFKA_CONFIG_SET = 0,
        KAFKA_CONFIG_DELETE = 1,
        KAFKA_CONFIG_APPEND = 2,
        KAFKA_CONFIG_SUBTRACT = 3,
};

enum kafka_config_source {
        KAFKA_SOURCE_TOPIC = 1,
        KAFKA_SOURCE_CLUSTER = 3,
        KAFKA_SOURCE_NODE = 4,
        KAFKA_SOURCE_DEFAULT = 5,
};

/* A config in a request or in a response. */
struct kafka_config {
        const char *name;
        const char *value; /* NULL in a request: the default */
        int8_t operation;
        int8_t source;
        int8_t type;
        bool is_read_only;
        bool is_default;
};

/* Returns @value in decimal, or NULL without memory. */
const char *kafka_config_number(struct kafka_call *call, int64_t value);

/* The settings and the configs of a topic, and the native settings that lead to them. */
struct kafka_topic_change {
        struct topic_policy result;
        Drmq__Proto__TopicSetting **settings;
        size_t n_settings;
};

/* Lists the configs of a topic that has @policy. @t is NULL if the topic does not exist yet.
 * Returns 0 or -ENOMEM. */
int kafka_describe_topic_configs(struct kafka_call *call,
                                 const struct topic *t,
                                 const struct topic_policy *policy,
                                 struct kafka_config **ret,
                                 size_t *ret_n);
/* Translates @configs, or fails the item. Unless @is_incremental, the configs that are not named are reset.
 * @t: as above. Returns 0 or -ENOMEM. */
int kafka_change_topic_configs(struct kafka_call *call,
                               struct kafka_item *item,
                               const struct topic *t,
                               const struct kafka_config *configs,
                               size_t n,
                               bool is_incremental,
                               struct kafka_topic_change *ret);
