/* SPDX-License-Identifier: Apache-2.0 */
/* Group configs, and ListConfigResources. */
#include "drmqd/core/kafka/admin/group-configs.h"

#include <inttypes.h>

#include "base/text/parse.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/node/route.h"
#include "state/groups/settings/group-stored.h"

#define SOURCE_GROUP 8

static bool permit(struct kafka_call *call, struct kafka_item *item) {
        if (!wide_name_is_valid(item->name))
                kafka_item_fail(call,
                                item,
                                KAFKA_INVALID_REQUEST,
                                "The group name is not valid: " WIDE_NAME_RULE);
        else if (item->error == KAFKA_NONE)
                item->error = kafka_group_denial(call, item->name);
        return item->error == KAFKA_NONE;
}

static int8_t type_of(enum group_config_key k) {
        if (group_config_types[k].max > 0)
                return KAFKA_CONFIG_INT;
        if (k == CONFIG_SHARE_RENEWAL)
                return KAFKA_CONFIG_BOOLEAN;
        return KAFKA_CONFIG_STRING;
}

int kafka_describe_group_configs(struct kafka_call *call,
                                 struct kafka_item *item,
                                 struct kafka_config **ret,
                                 size_t *ret_n) {
        if (!kafka_is_fresh(call->state))
                kafka_item_fail(call,
                                item,
                                KAFKA_REQUEST_TIMED_OUT,
                                "The leader of shard 0 cannot be reached");
        if (!permit(call, item))
                return 0;
        *ret = kafka_new(call, struct kafka_config, _GROUP_CONFIG_KEY_MAX);
        if (!*ret)
                return -ENOMEM;
        for (enum group_config_key k = 0; k < _GROUP_CONFIG_KEY_MAX; k++) {
                const char *text =
                        group_config_text(broker_metadata_state(call->broker), item->name, k);
                const struct group_config_type *t = group_config_types + k;

                (*ret)[k] = (struct kafka_config){
                        .name = t->key,
                        .value = text ?: t->fallback,
                        .source = text ? SOURCE_GROUP : KAFKA_SOURCE_DEFAULT,
                        .type = type_of(k),
                        .is_default = !text,
                };
        }
        *ret_n = _GROUP_CONFIG_KEY_MAX;
        return 0;
}

/* ---- Alter ---- */

/* Stores the new value in @values, where "" deletes a config and NULL leaves it as it is. */
static void take_config(struct kafka_call *call,
                        struct kafka_item *item,
                        const struct kafka_config *c,
                        const char **values) {
        const enum group_config_key k = group_config_find_key(c->name);
        const struct group_config_type *t = group_config_types + k;
        int64_t number;

        if (k == _GROUP_CONFIG_KEY_MAX) {
                if (c->operation != KAFKA_CONFIG_DELETE)
                        kafka_item_fail(call,
                                        item,
                                        KAFKA_INVALID_CONFIG,
                                        "DRMQ does not support the group config %.100s",
                                        c->name);
        } else if (values[k])
                kafka_item_fail(
                        call, item, KAFKA_INVALID_REQUEST, "The request names %s twice", t->key);
        else if (c->operation == KAFKA_CONFIG_DELETE)
                values[k] = "";
        else if (c->operation != KAFKA_CONFIG_SET)
                kafka_item_fail(call, item, KAFKA_INVALID_CONFIG, "%s is not a list", t->key);
        else if (!c->value)
                kafka_item_fail(
                        call, item, KAFKA_INVALID_REQUEST, "The value of %s is null", t->key);
        else if (k == CONFIG_SHARE_ISOLATION && !streq(c->value, t->fallback))
                kafka_item_fail(
                        call,
                        item,
                        KAFKA_INVALID_CONFIG,
                        "%s must be %s: DRMQ never delivers uncommitted messages to a share group",
                        t->key,
                        t->fallback);
        else if (group_config_parse(k, c->value, &number))
                values[k] = c->value;
        else if (t->max > 0)
                kafka_item_fail(call,
                                item,
                                KAFKA_INVALID_CONFIG,
                                "%s must be a number from %" PRId64 " to %" PRId64,
                                t->key,
                                t->min,
                                t->max);
        else
                kafka_item_fail(call,
                                item,
                                KAFKA_INVALID_CONFIG,
                                "%s must be %s or %s%s",
                                t->key,
                                t->words[0],
                                t->words[1],
                                k == CONFIG_SHARE_START ? ", or by_duration:PnDTnHnMn.nS" : "");
}

static int64_t new_number(const struct state *s,
                          const char *group,
                          const char *const *values,
                          enum group_config_key k) {
        int64_t number = group_config_number(s, group, k);

        if (values[k])
                (void) group_config_parse(
                        k, values[k][0] ? values[k] : group_config_types[k].fallback, &number);
        return number;
}

static void check_heartbeat(struct kafka_call *call,
                            struct kafka_item *item,
                            const char *const *values,
                            enum group_config_key heartbeat,
                            enum group_config_key session) {
        const struct state *s = broker_metadata_state(call->broker);

        if (new_number(s, item->name, values, heartbeat) >=
            new_number(s, item->name, values, session))
                kafka_item_fail(call,
                                item,
                                KAFKA_INVALID_CONFIG,
                                "%s must be greater than %s",
                                group_config_types[session].key,
                                group_config_types[heartbeat].key);
}

int kafka_alter_group_configs(struct kafka_call *call,
                              struct kafka_item *item,
                              const struct kafka_config *configs,
                              size_t n,
                              bool is_incremental,
                              bool validate_only) {
        Drmq__Proto__GroupConfigRequest native = DRMQ__PROTO__GROUP_CONFIG_REQUEST__INIT;
        Drmq__Proto__GroupConfig rows[_GROUP_CONFIG_KEY_MAX], *pointers[_GROUP_CONFIG_KEY_MAX];
        const char *values[_GROUP_CONFIG_KEY_MAX] = {};

        if (!permit(call, item))
                return 0;
        for (size_t i = 0; i < n; i++)
                take_config(call, item, configs + i, values);
        for (enum group_config_key k = 0; k < _GROUP_CONFIG_KEY_MAX; k++) {
                if (!values[k] && is_incremental)
                        continue;
                values[k] = values[k] ?: "";
                drmq__proto__group_config__init(rows + k);
                rows[k].key = (char *) group_config_types[k].key;
                rows[k].value = (char *) values[k];
                pointers[native.n_config++] = rows + k;
        }
        check_heartbeat(call, item, values, CONFIG_CONSUMER_HEARTBEAT, CONFIG_CONSUMER_SESSION);
        check_heartbeat(call, item, values, CONFIG_SHARE_HEARTBEAT, CONFIG_SHARE_SESSION);

        native.group = (char *) item->name;
        native.config = pointers;
        native.version = group_config_version(broker_metadata_state(call->broker), item->name);
        if (item->error == KAFKA_NONE && native.n_config > 0 && !validate_only)
                item->reply = kafka_ask_controller(call, FRAME_GROUP_CONFIG, &native);
        return 0;
}

/* ---- ListConfigResources ---- */

/* The types are bits. */
enum { TYPE_TOPIC = 2, TYPE_BROKER = 4, TYPE_LOGGER = 8, TYPE_CLIENT_METRICS = 16 };

struct config_resource {
        const char *name;
        int8_t type;
};

struct config_resources {
        int8_t *types;
        size_t n_types;
        enum kafka_error error;
        struct config_resource *all;
        size_t n_all;
};

KAFKA_SCHEMA_OF(list_request, config_resources, KAFKA_ARRAY(types, .since = 1))
KAFKA_SCHEMA(config_resource, KAFKA_FIELD(name), KAFKA_FIELD(type, .since = 1))
KAFKA_SCHEMA_OF(list_response,
                config_resources,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_STRUCTS(all, config_resource))

static int add_resources(struct kafka_call *call, int types) {
        const struct state *s = broker_metadata_state(call->broker);
        struct config_resources *q = call->body;
        const char *previous = "";
        struct kafka_node *nodes;
        size_t n_nodes;

        if (kafka_list_nodes(call, /* with_down= */ false, &nodes, &n_nodes) < 0)
                return -ENOMEM;
        q->all = kafka_new(call,
                           struct config_resource,
                           s->group_configs.n_nodes + n_nodes + s->topics.n_nodes);
        if (!q->all)
                return -ENOMEM;
        MAP_FOREACH(&s->group_configs, n) {
                const struct group_config *c = CONTAINER_OF(n, struct group_config, by_key);
                const char *group = stored_is_of_queue(c) ? previous : c->group;

                if (types & KAFKA_RESOURCE_GROUP && !streq(group, previous) &&
                    conn_may(call->conn, RIGHT_DESCRIBE, RESOURCE_GROUP, group))
                        q->all[q->n_all++] =
                                (struct config_resource){ group, KAFKA_RESOURCE_GROUP };
                previous = group;
        }
        for (size_t i = 0; types & TYPE_BROKER && i < n_nodes; i++) {
                q->all[q->n_all] = (struct config_resource){ kafka_config_number(call, nodes[i].id),
                                                             TYPE_BROKER };
                if (!q->all[q->n_all++].name)
                        return -ENOMEM;
        }
        MAP_FOREACH(&s->topics, n) {
                const char *topic = CONTAINER_OF(n, struct topic, by_name)->name;

                if (types & TYPE_TOPIC && kafka_may_use_topic(call, topic))
                        q->all[q->n_all++] = (struct config_resource){ topic, TYPE_TOPIC };
        }
        return 0;
}

/* Version 0 lists only subscriptions to client metrics. DRMQ has none, and no configs of loggers. */
static int list_resources(struct kafka_call *call) {
        struct config_resources *q = call->body;
        int types = call->header.version > 0 && q->n_types == 0 ? ~0 : 0;

        for (size_t i = 0; i < q->n_types; i++) {
                const int8_t t = q->types[i];

                if (t != TYPE_TOPIC && t != TYPE_BROKER && t != TYPE_LOGGER &&
                    t != TYPE_CLIENT_METRICS && t != KAFKA_RESOURCE_GROUP)
                        q->error = KAFKA_UNSUPPORTED_VERSION;
                types |= (uint8_t) t;
        }
        if (!kafka_is_fresh(call->state))
                q->error = KAFKA_REQUEST_TIMED_OUT;
        if (!q->error && add_resources(call, types) < 0)
                return -ENOMEM;
        return kafka_respond(call, q);
}

static int handle_list(struct kafka_call *call) {
        return kafka_admin_begin(call, list_resources);
}

const struct kafka_api kafka_config_resource_apis[] = {
        { .wire = { "ListConfigResources", 74, 0, 1, 0, list_request_schema, list_response_schema },
          .handle = handle_list,
          .is_read_only = true },
        {},
};
