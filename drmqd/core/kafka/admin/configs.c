/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeConfigs, AlterConfigs and IncrementalAlterConfigs. */
#include "drmqd/core/kafka/admin/broker-configs.h"
#include "drmqd/core/kafka/admin/throttle.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/admin/group-configs.h"
#include "drmqd/core/kafka/admin/topic-configs.h"

#define RESOURCE_TOPIC 2
#define RESOURCE_BROKER 4
#define KEY_INCREMENTAL_ALTER 44

/* These two serve the requests and the responses of all three config APIs. */
struct resource {
        struct kafka_item item;
        const char **keys; /* NULL: all */
        size_t n_keys;
        struct kafka_config *configs;
        size_t n_configs;
};

struct resources {
        struct resource *all;
        size_t n_all;
        bool validate_only;
};

/* ---- Describe ---- */

KAFKA_SCHEMA_OF(wanted_resource,
                resource,
                KAFKA_FIELD(item.type),
                KAFKA_FIELD(item.name),
                KAFKA_ARRAY(keys, .is_nullable = true))
KAFKA_SCHEMA_OF(describe_request,
                resources,
                KAFKA_STRUCTS(all, wanted_resource),
                KAFKA_FIXED(KAFKA_BOOL, false, .since = 1), /* include synonyms */
                KAFKA_FIXED(KAFKA_BOOL, false, .since = 3)) /* include documentation */

KAFKA_SCHEMA_OF(described_config,
                kafka_config,
                KAFKA_FIELD(name),
                KAFKA_FIELD(value, .is_nullable = true),
                KAFKA_FIELD(is_read_only),
                KAFKA_FIELD(is_default, .before = 1),
                KAFKA_FIELD(source, .since = 1),
                KAFKA_FIXED(KAFKA_BOOL, false),                           /* is sensitive */
                KAFKA_FIXED(KAFKA_INT8, 0, .since = 1, .is_array = true), /* synonyms */
                KAFKA_FIELD(type, .since = 3),
                KAFKA_FIXED(KAFKA_STRING, 0, .since = 3, .is_nullable = true)) /* documentation */
KAFKA_SCHEMA_OF(described_resource,
                resource,
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_FIELD(item.type),
                KAFKA_FIELD(item.name),
                KAFKA_STRUCTS(configs, described_config))
KAFKA_SCHEMA_OF(describe_response,
                resources,
                KAFKA_THROTTLE(),
                KAFKA_STRUCTS(all, described_resource))

static void keep_wanted_configs(struct resource *r) {
        size_t n = 0;

        for (size_t i = 0; i < r->n_configs; i++) {
                bool is_wanted = r->n_keys == 0;

                for (size_t k = 0; !is_wanted && k < r->n_keys; k++)
                        is_wanted = streq(r->keys[k], r->configs[i].name);
                if (is_wanted)
                        r->configs[n++] = r->configs[i];
        }
        r->n_configs = n;
}

static int describe_resource(struct kafka_call *call, struct resource *r) {
        const struct topic *t;

        if (r->item.type == KAFKA_RESOURCE_GROUP)
                return kafka_describe_group_configs(call, &r->item, &r->configs, &r->n_configs);
        if (r->item.type == RESOURCE_BROKER && kafka_cluster_denial(call, ROLE_MONITOR)) {
                kafka_item_fail(call,
                                &r->item,
                                KAFKA_CLUSTER_AUTHORIZATION_FAILED,
                                "User %s may not read the cluster's settings",
                                call->conn->principal.name);
                return 0;
        }
        if (r->item.type == RESOURCE_BROKER)
                return kafka_describe_broker_configs(call, &r->item, &r->configs, &r->n_configs);
        if (r->item.type != RESOURCE_TOPIC)
                kafka_item_fail(call,
                                &r->item,
                                KAFKA_INVALID_REQUEST,
                                "Only topics, groups and brokers have configs");
        if (!kafka_is_fresh(call->state))
                kafka_item_fail(call,
                                &r->item,
                                KAFKA_REQUEST_TIMED_OUT,
                                "The leader of shard 0 cannot be reached");
        t = kafka_item_topic(call, &r->item);
        return t ? kafka_describe_topic_configs(call, t, &t->policy, &r->configs, &r->n_configs)
                 : 0;
}

static int describe(struct kafka_call *call) {
        struct resources *q = call->body;

        if (kafka_admin_limit_repeats(call, q->all, q->n_all, sizeof(q->all[0])) < 0)
                return -ENOMEM;
        for (size_t i = 0; i < q->n_all; i++) {
                if (q->all[i].item.error == KAFKA_NONE && describe_resource(call, q->all + i) < 0)
                        return -ENOMEM;
                keep_wanted_configs(q->all + i);
        }
        return kafka_respond(call, q);
}

static int handle_describe(struct kafka_call *call) {
        return kafka_admin_begin(call, describe);
}

/* ---- Alter ---- */

KAFKA_SCHEMA_OF(new_config,
                kafka_config,
                KAFKA_FIELD(name),
                KAFKA_FIELD(value, .is_nullable = true))
KAFKA_SCHEMA_OF(new_resource,
                resource,
                KAFKA_FIELD(item.type),
                KAFKA_FIELD(item.name),
                KAFKA_STRUCTS(configs, new_config))
KAFKA_SCHEMA_OF(alter_request,
                resources,
                KAFKA_STRUCTS(all, new_resource),
                KAFKA_FIELD(validate_only))

KAFKA_SCHEMA_OF(changed_config,
                kafka_config,
                KAFKA_FIELD(name),
                KAFKA_FIELD(operation),
                KAFKA_FIELD(value, .is_nullable = true))
KAFKA_SCHEMA_OF(changed_resource,
                resource,
                KAFKA_FIELD(item.type),
                KAFKA_FIELD(item.name),
                KAFKA_STRUCTS(configs, changed_config))
KAFKA_SCHEMA_OF(incremental_request,
                resources,
                KAFKA_STRUCTS(all, changed_resource),
                KAFKA_FIELD(validate_only))

KAFKA_SCHEMA_OF(altered_resource,
                resource,
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_FIELD(item.type),
                KAFKA_FIELD(item.name))
KAFKA_SCHEMA_OF(alter_response, resources, KAFKA_THROTTLE(), KAFKA_STRUCTS(all, altered_resource))

static int on_altered(struct kafka_call *call) {
        struct resources *q = call->body;

        return kafka_admin_finish(call, q->all, q->n_all, sizeof(q->all[0]), KAFKA_INVALID_CONFIG);
}

static int alter_resource(struct kafka_call *call, struct resource *r, bool validate_only) {
        Drmq__Proto__TopicAlterRequest native = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        struct kafka_topic_change change;
        const struct topic *t;

        if (r->item.type == KAFKA_RESOURCE_GROUP)
                return kafka_alter_group_configs(call,
                                                 &r->item,
                                                 r->configs,
                                                 r->n_configs,
                                                 call->header.key == KEY_INCREMENTAL_ALTER,
                                                 validate_only);
        if (r->item.type == RESOURCE_BROKER &&
            kafka_configs_are_throttles(r->configs, r->n_configs)) {
                kafka_alter_throttle(call,
                                     &r->item,
                                     r->configs,
                                     r->n_configs,
                                     call->header.key == KEY_INCREMENTAL_ALTER,
                                     validate_only);
                return 0;
        }
        if (r->item.type != RESOURCE_TOPIC)
                kafka_item_fail(
                        call,
                        &r->item,
                        KAFKA_INVALID_REQUEST,
                        "Only the configs of topics and groups, and the replication throttle, can be altered. For nodes, "
                        "use: drmqctl config set");
        t = kafka_item_topic(call, &r->item);
        if (!t)
                return 0;

        kafka_shorten_throttled_replicas(r->configs, r->n_configs);
        if (kafka_change_topic_configs(call,
                                       &r->item,
                                       t,
                                       r->configs,
                                       r->n_configs,
                                       call->header.key == KEY_INCREMENTAL_ALTER,
                                       &change) < 0)
                return -ENOMEM;

        native.setting = change.settings;
        native.n_setting = change.n_settings;
        native.name = (char *) r->item.name;
        native.version = topic_version(t);
        if (r->item.error == KAFKA_NONE && native.n_setting > 0 && !validate_only)
                r->item.reply = kafka_ask_controller(call, FRAME_TOPIC_ALTER, &native);
        return 0;
}

static int alter(struct kafka_call *call) {
        struct resources *q = call->body;
        int r = kafka_admin_check(call, q->all, q->n_all, sizeof(q->all[0]));

        for (size_t i = 0; r >= 0 && i < q->n_all; i++)
                if (!q->all[i].item.is_done)
                        r = alter_resource(call, q->all + i, q->validate_only);
        return r < 0 ? r : kafka_then(call, on_altered, KAFKA_CHANGE_USEC);
}

static int handle_alter(struct kafka_call *call) {
        return kafka_admin_begin(call, alter);
}

const struct kafka_api kafka_config_apis[] = {
        { .wire = { "DescribeConfigs",
                    32,
                    0,
                    4,
                    4,
                    describe_request_schema,
                    describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        { .wire = { "AlterConfigs", 33, 0, 2, 2, alter_request_schema, alter_response_schema },
          .handle = handle_alter },
        { .wire = { "IncrementalAlterConfigs",
                    KEY_INCREMENTAL_ALTER,
                    0,
                    1,
                    1,
                    incremental_request_schema,
                    alter_response_schema },
          .handle = handle_alter },
        {},
};
