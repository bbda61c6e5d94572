/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The APIs that are served. Each area has a table that ends with an empty row; apis.c lists them. */

#include "drmqd/core/kafka/call.h"

extern const struct kafka_api kafka_metadata_apis[];
extern const struct kafka_api kafka_produce_apis[];
extern const struct kafka_api kafka_fetch_apis[];
extern const struct kafka_api kafka_list_offsets_apis[];
extern const struct kafka_api kafka_coordinator_apis[];
extern const struct kafka_api kafka_committed_apis[];
extern const struct kafka_api kafka_classic_apis[];
extern const struct kafka_api kafka_consumer_heartbeat_apis[];
extern const struct kafka_api kafka_group_admin_apis[];
extern const struct kafka_api kafka_topic_apis[];
extern const struct kafka_api kafka_config_apis[];
extern const struct kafka_api kafka_delete_records_apis[];
extern const struct kafka_api kafka_share_apis[];
extern const struct kafka_api kafka_share_group_apis[];
extern const struct kafka_api kafka_share_offset_apis[];
extern const struct kafka_api kafka_config_resource_apis[];
extern const struct kafka_api kafka_sasl_apis[];
extern const struct kafka_api kafka_acl_create_apis[];
extern const struct kafka_api kafka_acl_filter_apis[];
extern const struct kafka_api kafka_credential_apis[];
extern const struct kafka_api kafka_quota_apis[];
extern const struct kafka_api kafka_topic_partition_apis[];
extern const struct kafka_api kafka_replica_apis[];
extern const struct kafka_api kafka_reassign_apis[];
extern const struct kafka_api kafka_quorum_apis[];
extern const struct kafka_api kafka_transaction_apis[];
extern const struct kafka_api kafka_transaction_admin_apis[];
extern const struct kafka_api kafka_producer_apis[];

/* Returns NULL if the API is not served. */
const struct kafka_api *kafka_find_api(int16_t key);
