/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The requests that drmq-mirror sends to Kafka, none of which changes anything. Kafka 2.1 has all but the optional ones.
 * The messages have much in common, so they share three structs, of which each uses a few members.
 */

#include "kafka/codec.h"

/* Error codes that DRMQ's own brokers never send. */
#define KAFKA_REPLICA_NOT_AVAILABLE 9
#define KAFKA_FENCED_LEADER_EPOCH 74
#define KAFKA_UNKNOWN_LEADER_EPOCH 75
#define KAFKA_OFFSET_NOT_AVAILABLE 78
#define KAFKA_INCONSISTENT_TOPIC_ID 103

#define WIRE_CONFIG_OF_TOPIC 1

struct wire_aborted {
        int64_t producer_id, first_offset;
        bool has_ended; /* not on the wire */
};

struct wire_divergence {
        bool is_present;
        int64_t end_offset;
};

struct wire_partition {
        int32_t number;
        enum kafka_error error;
        int32_t leader, leader_epoch, last_epoch, max_bytes;
        int64_t offset, timestamp;
        int64_t start_offset, stable_offset, high_watermark;
        const char *metadata;
        struct wire_divergence divergence;
        struct wire_aborted *aborted;
        size_t n_aborted;
        struct kafka_records records;
};

struct wire_config {
        const char *name, *value;
        int8_t source;
};

struct wire_topic {
        const char *name;
        struct kafka_uuid id;
        enum kafka_error error;
        bool is_internal;
        struct wire_partition *partitions;
        struct wire_config *configs;
        int32_t *numbers;
        size_t n_partitions, n_configs, n_numbers;
};

struct wire_broker {
        int32_t id, port;
        const char *host;
};

struct wire_group {
        const char *name, *protocol;
        enum kafka_error error;
        struct wire_topic *topics;
        size_t n_topics;
};

struct wire_api {
        int16_t key, min_version, max_version;
};

struct wire_feature {
        const char *name;
};

struct wire_message {
        enum kafka_error error;
        const char *text; /* an error message, or a software version */
        const char *name; /* of a cluster, a group, a mechanism or a program */
        int32_t throttle_ms, wait_ms, max_bytes, session_id, session_epoch, coordinator;
        int8_t isolation;
        int64_t lifetime_ms;
        struct kafka_bytes token;
        struct wire_topic *topics, *forgotten;
        struct wire_broker *brokers;
        struct wire_group *groups;
        struct wire_api *apis;
        struct wire_feature *features;
        const char **mechanisms;
        size_t n_topics, n_forgotten, n_brokers, n_groups, n_apis, n_features, n_mechanisms;
};

enum wire_request {
        WIRE_API_VERSIONS,
        WIRE_SASL_HANDSHAKE,
        WIRE_SASL_AUTHENTICATE,
        WIRE_METADATA,
        WIRE_DESCRIBE_CONFIGS,
        WIRE_LIST_OFFSETS,
        WIRE_FETCH_BY_NAME,
        WIRE_LIST_GROUPS,
        WIRE_FIND_COORDINATOR,
        WIRE_OFFSET_FETCH,
        WIRE_FIRST_OPTIONAL,
        WIRE_FETCH_BY_ID = WIRE_FIRST_OPTIONAL,
        WIRE_SHARE_OFFSETS,
        _WIRE_REQUEST_MAX,
};

extern const struct kafka_wire wire_requests[_WIRE_REQUEST_MAX];
