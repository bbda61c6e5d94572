/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/kafka/wire.h"

#define MESSAGE(name, ...) KAFKA_SCHEMA_OF(name, wire_message, __VA_ARGS__)
#define TOPIC(name, ...) KAFKA_SCHEMA_OF(name, wire_topic, __VA_ARGS__)
#define PARTITION(name, ...) KAFKA_SCHEMA_OF(name, wire_partition, __VA_ARGS__)
#define INT(bits, ...) KAFKA_FIXED(KAFKA_INT##bits, __VA_ARGS__)
#define FALSE_FLAG KAFKA_FIXED(KAFKA_BOOL, 0)
#define NO_TEXT KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true)
#define NO_NUMBERS INT(32, 0, .is_array = true)
/* Before Kafka 2.4, Metadata can report outdated leader epochs, so the old versions send none. */
#define LEADER_EPOCH(v) KAFKA_FIELD(leader_epoch, .since = (v)), INT(32, -1, .before = (v))
#define FLAG(...) KAFKA_FIXED(KAFKA_BOOL, 0, __VA_ARGS__)
#define TEXT(...) KAFKA_FIXED(KAFKA_STRING, 0, __VA_ARGS__)
#define TOPIC_KEY KAFKA_FIELD(name, .before = 13), KAFKA_FIELD(id, .since = 13)

/* clang-format off */
KAFKA_SCHEMA(wire_api, KAFKA_FIELD(key), KAFKA_FIELD(min_version), KAFKA_FIELD(max_version))
KAFKA_SCHEMA(wire_feature, KAFKA_FIELD(name), INT(16, 0), INT(16, 0))
MESSAGE(versions_request, KAFKA_FIELD(name, .since = 3), KAFKA_FIELD(text, .since = 3))
MESSAGE(versions_response, KAFKA_FIELD(error), KAFKA_STRUCTS(apis, wire_api), KAFKA_FIELD(throttle_ms),
        KAFKA_STRUCTS(features, wire_feature, .since = 3, .is_tagged = true, .tag = 0))

MESSAGE(handshake_request, KAFKA_FIELD(name))
MESSAGE(handshake_response, KAFKA_FIELD(error), KAFKA_ARRAY(mechanisms))
MESSAGE(login_request, KAFKA_FIELD(token))
MESSAGE(login_response, KAFKA_FIELD(error), KAFKA_FIELD(text), KAFKA_FIELD(token), KAFKA_FIELD(lifetime_ms, .since = 1))

/* The first flag would allow the broker to create topics. */
TOPIC(metadata_wanted, KAFKA_FIELD(id, .since = 10), KAFKA_FIELD(name))
MESSAGE(metadata_request, KAFKA_STRUCTS(topics, metadata_wanted, .is_nullable = true), FALSE_FLAG, FLAG(.since = 8))
KAFKA_SCHEMA(wire_broker, KAFKA_FIELD(id), KAFKA_FIELD(host), KAFKA_FIELD(port), NO_TEXT)
PARTITION(metadata_partition, KAFKA_FIELD(error), KAFKA_FIELD(number), KAFKA_FIELD(leader), KAFKA_FIELD(leader_epoch),
          NO_NUMBERS, NO_NUMBERS, NO_NUMBERS)
TOPIC(metadata_topic, KAFKA_FIELD(error), KAFKA_FIELD(name), KAFKA_FIELD(id, .since = 10), KAFKA_FIELD(is_internal),
      KAFKA_STRUCTS(partitions, metadata_partition), INT(32, 0, .since = 8))
MESSAGE(metadata_response, KAFKA_FIELD(throttle_ms), KAFKA_STRUCTS(brokers, wire_broker), KAFKA_FIELD(name), INT(32, 0),
        KAFKA_STRUCTS(topics, metadata_topic))

TOPIC(configs_wanted, INT(8, 2), KAFKA_FIELD(name), KAFKA_FIXED(KAFKA_STRING, 0, .is_array = true, .is_nullable = true))
MESSAGE(configs_request, KAFKA_STRUCTS(topics, configs_wanted), FALSE_FLAG, FLAG(.since = 3))
/* No synonyms are requested, so that array is empty. */
KAFKA_SCHEMA(wire_config, KAFKA_FIELD(name), KAFKA_FIELD(value, .is_nullable = true), FALSE_FLAG, KAFKA_FIELD(source),
             FALSE_FLAG, NO_NUMBERS, INT(8, 0, .since = 3), TEXT(.since = 3))
TOPIC(configs_topic, KAFKA_FIELD(error), NO_TEXT, INT(8, 0), KAFKA_FIELD(name), KAFKA_STRUCTS(configs, wire_config))
MESSAGE(configs_response, KAFKA_FIELD(throttle_ms), KAFKA_STRUCTS(topics, configs_topic))

PARTITION(offsets_wanted, KAFKA_FIELD(number), LEADER_EPOCH(6), KAFKA_FIELD(timestamp))
TOPIC(offsets_wanted_topic, KAFKA_FIELD(name), KAFKA_STRUCTS(partitions, offsets_wanted))
MESSAGE(offsets_request, INT(32, -1), KAFKA_FIELD(isolation), KAFKA_STRUCTS(topics, offsets_wanted_topic))
PARTITION(offsets_partition, KAFKA_FIELD(number), KAFKA_FIELD(error), INT(64, 0), KAFKA_FIELD(offset), INT(32, 0))
TOPIC(offsets_topic, KAFKA_FIELD(name), KAFKA_STRUCTS(partitions, offsets_partition))
MESSAGE(offsets_response, KAFKA_FIELD(throttle_ms), KAFKA_STRUCTS(topics, offsets_topic))

PARTITION(fetch_wanted, KAFKA_FIELD(number), LEADER_EPOCH(12), KAFKA_FIELD(offset), KAFKA_FIELD(last_epoch, .since = 12),
          INT(64, -1), KAFKA_FIELD(max_bytes))
TOPIC(fetch_wanted_topic, TOPIC_KEY, KAFKA_STRUCTS(partitions, fetch_wanted))
TOPIC(fetch_forgotten, TOPIC_KEY, KAFKA_ARRAY(numbers))
/* A consumer's fetch of at least one committed byte, without a rack. */
MESSAGE(fetch_request, INT(32, -1), KAFKA_FIELD(wait_ms), INT(32, 1), KAFKA_FIELD(max_bytes), INT(8, 1),
        KAFKA_FIELD(session_id), KAFKA_FIELD(session_epoch), KAFKA_STRUCTS(topics, fetch_wanted_topic),
        KAFKA_STRUCTS(forgotten, fetch_forgotten), TEXT(.since = 11))
/* No version has is_present, so it takes its default exactly if the struct was sent. */
KAFKA_SCHEMA(wire_divergence, INT(32, 0), KAFKA_FIELD(end_offset), KAFKA_FIELD(is_present, .before = 1, .value = 1))
KAFKA_SCHEMA(wire_aborted, KAFKA_FIELD(producer_id), KAFKA_FIELD(first_offset))
PARTITION(fetch_partition, KAFKA_FIELD(number), KAFKA_FIELD(error), KAFKA_FIELD(high_watermark),
          KAFKA_FIELD(stable_offset), KAFKA_FIELD(start_offset), KAFKA_STRUCTS(aborted, wire_aborted), INT(32, 0, .since = 11),
          KAFKA_FIELD(records), KAFKA_STRUCT(divergence, wire_divergence, .is_tagged = true, .tag = 0))
TOPIC(fetch_topic, TOPIC_KEY, KAFKA_STRUCTS(partitions, fetch_partition))
MESSAGE(fetch_response, KAFKA_FIELD(throttle_ms), KAFKA_FIELD(error), KAFKA_FIELD(session_id),
        KAFKA_STRUCTS(topics, fetch_topic))

MESSAGE(groups_request, TEXT(.is_array = true, .since = 4))
KAFKA_SCHEMA(wire_group, KAFKA_FIELD(name), KAFKA_FIELD(protocol), TEXT(.since = 4))
MESSAGE(groups_response, KAFKA_FIELD(throttle_ms), KAFKA_FIELD(error), KAFKA_STRUCTS(groups, wire_group))

MESSAGE(coordinator_request, KAFKA_FIELD(name), INT(8, 0))
MESSAGE(coordinator_response, KAFKA_FIELD(throttle_ms), KAFKA_FIELD(error), NO_TEXT, KAFKA_FIELD(coordinator), NO_TEXT,
        INT(32, 0))

/* A null array asks for all topics. */
#define ALL_TOPICS INT(32, 0, .is_array = true, .is_nullable = true)
MESSAGE(committed_request, KAFKA_FIELD(name), ALL_TOPICS, FLAG(.since = 7))
PARTITION(committed_partition, KAFKA_FIELD(number), KAFKA_FIELD(offset), INT(32, 0), KAFKA_FIELD(metadata),
          KAFKA_FIELD(error))
TOPIC(committed_topic, KAFKA_FIELD(name), KAFKA_STRUCTS(partitions, committed_partition))
MESSAGE(committed_response, KAFKA_FIELD(throttle_ms), KAFKA_STRUCTS(topics, committed_topic), KAFKA_FIELD(error))

KAFKA_SCHEMA_OF(share_wanted, wire_group, KAFKA_FIELD(name), ALL_TOPICS)
MESSAGE(share_request, KAFKA_STRUCTS(groups, share_wanted))
PARTITION(share_partition, KAFKA_FIELD(number), KAFKA_FIELD(offset), INT(32, 0), KAFKA_FIELD(error), NO_TEXT)
TOPIC(share_topic, KAFKA_FIELD(name), KAFKA_FIELD(id), KAFKA_STRUCTS(partitions, share_partition))
KAFKA_SCHEMA_OF(share_group, wire_group, KAFKA_FIELD(name), KAFKA_STRUCTS(topics, share_topic), KAFKA_FIELD(error), NO_TEXT)
MESSAGE(share_response, KAFKA_FIELD(throttle_ms), KAFKA_STRUCTS(groups, share_group))

/* A request is sent in the newer of two versions if the broker has it, and otherwise in that of Kafka 2.1. */
#define WIRE(name, key, older, newer, flexible, schema) \
        { name, key, older, newer, flexible, schema##_request_schema, schema##_response_schema }

const struct kafka_wire wire_requests[_WIRE_REQUEST_MAX] = {
        [WIRE_API_VERSIONS] = WIRE("ApiVersions", 18, 2, 3, 3, versions),
        [WIRE_SASL_HANDSHAKE] = WIRE("SaslHandshake", 17, 1, 1, KAFKA_NEVER_FLEXIBLE, handshake),
        [WIRE_SASL_AUTHENTICATE] = WIRE("SaslAuthenticate", 36, 0, 2, 2, login),
        [WIRE_METADATA] = WIRE("Metadata", 3, 7, 11, 9, metadata),
        [WIRE_DESCRIBE_CONFIGS] = WIRE("DescribeConfigs", 32, 2, 4, 4, configs),
        [WIRE_LIST_OFFSETS] = WIRE("ListOffsets", 2, 4, 6, 6, offsets),
        [WIRE_FETCH_BY_NAME] = WIRE("Fetch", 1, 10, 12, 12, fetch),
        [WIRE_LIST_GROUPS] = WIRE("ListGroups", 16, 2, 4, 3, groups),
        [WIRE_FIND_COORDINATOR] = WIRE("FindCoordinator", 10, 2, 3, 3, coordinator),
        [WIRE_OFFSET_FETCH] = WIRE("OffsetFetch", 9, 5, 7, 6, committed),
        [WIRE_FETCH_BY_ID] = WIRE("Fetch", 1, 13, 13, 12, fetch),
        [WIRE_SHARE_OFFSETS] = WIRE("DescribeShareGroupOffsets", 90, 0, 0, 0, share),
};
/* clang-format on */
