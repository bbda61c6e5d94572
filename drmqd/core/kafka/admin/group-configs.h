/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The GROUP resource of the config APIs. state/groups/settings/group-config.h lists the configs and stores them. */

#include "drmqd/core/kafka/admin/topic-configs.h"

#define KAFKA_RESOURCE_GROUP 32

/* Each of these fails the item if the name is invalid or the client lacks its right, and returns 0 or -ENOMEM. */
int kafka_describe_group_configs(struct kafka_call *call,
                                 struct kafka_item *item,
                                 struct kafka_config **ret,
                                 size_t *ret_n);
/* Validates the change, and forwards it as item->reply unless @validate_only is set. */
int kafka_alter_group_configs(struct kafka_call *call,
                              struct kafka_item *item,
                              const struct kafka_config *configs,
                              size_t n,
                              bool is_incremental,
                              bool validate_only);
