/* SPDX-License-Identifier: Apache-2.0 */
/* ApiVersions. It lists the same tables that select the handlers, so it cannot offer what is not served. */
#include "drmqd/core/kafka/apis.h"

#include "base/feature-level.h"
#include "drmqd/core/kafka/conn.h"
#include "drmqd/core/node/route.h"

struct versions_request {
        const char *software_name;
        const char *software_version;
};
KAFKA_SCHEMA(versions_request,
             KAFKA_FIELD(software_name, .since = 3),
             KAFKA_FIELD(software_version, .since = 3))

struct version_range {
        int16_t key;
        int16_t min;
        int16_t max;
};
KAFKA_SCHEMA(version_range, KAFKA_FIELD(key), KAFKA_FIELD(min), KAFKA_FIELD(max))

struct feature {
        const char *name;
        int16_t min, max;
};
KAFKA_SCHEMA(feature, KAFKA_FIELD(name), KAFKA_FIELD(min), KAFKA_FIELD(max))

struct versions_response {
        enum kafka_error error;
        struct version_range *apis;
        struct feature *supported, *finalized;
        size_t n_apis, n_supported, n_finalized;
        int64_t epoch;
};
KAFKA_SCHEMA(versions_response,
             KAFKA_FIELD(error),
             KAFKA_STRUCTS(apis, version_range),
             KAFKA_THROTTLE(.since = 1),
             KAFKA_STRUCTS(supported, feature, .since = 3, .is_tagged = true, .tag = 0),
             KAFKA_FIELD(epoch, .since = 3, .is_tagged = true, .tag = 1, .value = -1),
             KAFKA_STRUCTS(finalized, feature, .since = 3, .is_tagged = true, .tag = 2))

static int handle_versions(struct kafka_call *call) {
        const struct versions_request *q = call->body;
        struct version_range ranges[METRICS_KAFKA_KEYS];
        const struct broker *b = call->broker;
        const uint64_t logged =
                b->n_shards > 0 ? broker_metadata_state(b)->cluster.feature_level : 0;
        /* Never report a level below the floor, because a client that connects while the node
         * starts would keep that level. */
        const int16_t level = (int16_t) MAX(logged, (uint64_t) FEATURE_LEVEL_FLOOR);
        struct feature supported[] = {
                { "drmq.feature.level", FEATURE_LEVEL_FLOOR, FEATURE_LEVEL_MAX },
                { "group.version", 1, 1 },
                { "share.version", 1, 1 },
                { "transaction.version", 2, 2 },
        };
        struct feature finalized[] = {
                { supported[0].name, level, level }, supported[1], supported[2], supported[3]
        };
        struct versions_response response = {
                .apis = ranges,
                .supported = supported,
                .n_supported = ELEMENTSOF(supported),
                .finalized = finalized,
                .n_finalized = ELEMENTSOF(finalized),
                .epoch = level,
        };

        /* The request was not decoded because its version is unknown. Every client reads version 0. As in Kafka, the
         * response lists only this API, so that the client asks again, names itself and learns the features. */
        if (!q) {
                call->header.version = 0;
                response.error = KAFKA_UNSUPPORTED_VERSION;
        } else if (q->software_name && q->software_name[0])
                kafka_conn_set_software(call->conn, q->software_name);
        for (int16_t key = 0; key < METRICS_KAFKA_KEYS; key++) {
                const struct kafka_api *api = kafka_find_api(key);

                if (api && (q || api == call->api))
                        ranges[response.n_apis++] = (struct version_range){
                                .key = key,
                                .min = api->wire.min_version,
                                .max = api->wire.max_version,
                        };
        }
        return kafka_respond(call, &response);
}

static const struct kafka_api versions_apis[] = {
        { .wire = { "ApiVersions", 18, 0, 4, 3, versions_request_schema, versions_response_schema },
          .handle = handle_versions },
        {},
};

static const struct kafka_api *const areas[] = {
        kafka_produce_apis,
        kafka_fetch_apis,
        kafka_list_offsets_apis,
        kafka_coordinator_apis,
        kafka_committed_apis,
        kafka_classic_apis,
        kafka_consumer_heartbeat_apis,
        kafka_group_admin_apis,
        kafka_topic_apis,
        kafka_config_apis,
        kafka_delete_records_apis,
        kafka_share_apis,
        kafka_share_group_apis,
        kafka_share_offset_apis,
        kafka_config_resource_apis,
        kafka_metadata_apis,
        kafka_sasl_apis,
        kafka_acl_create_apis,
        kafka_acl_filter_apis,
        kafka_credential_apis,
        kafka_quota_apis,
        kafka_topic_partition_apis,
        kafka_replica_apis,
        kafka_reassign_apis,
        kafka_quorum_apis,
        kafka_transaction_apis,
        kafka_transaction_admin_apis,
        kafka_producer_apis,
        versions_apis,
};

const struct kafka_api *kafka_find_api(int16_t key) {
        for (size_t i = 0; i < ELEMENTSOF(areas); i++)
                for (const struct kafka_api *api = areas[i]; api->handle; api++)
                        if (api->wire.key == key) {
                                assert(key < METRICS_KAFKA_KEYS);
                                return api;
                        }
        return NULL;
}
