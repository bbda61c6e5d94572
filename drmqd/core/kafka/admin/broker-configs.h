/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/kafka/admin/topic-configs.h"

/* Lists the keys of drmq.conf, also under the names that drmqd/config-names.c gives them for Kafka, or fails the item.
 * An item with an empty name selects the cluster-wide settings. Returns 0 or -ENOMEM. */
int kafka_describe_broker_configs(struct kafka_call *call,
                                  struct kafka_item *item,
                                  struct kafka_config **ret,
                                  size_t *ret_n);
