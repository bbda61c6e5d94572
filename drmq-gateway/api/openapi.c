/* SPDX-License-Identifier: Apache-2.0 */

/* GET /openapi.json: the files of openapi/ and the tables of settings. */

#include "base/logging.h"
#include "base/settings.h"
#include "drmq-gateway/server/areas.h"

/* clang-format off */
static const unsigned char sources[] = {
#embed "../openapi/balance.json" suffix(,)
#embed "../openapi/base.json" suffix(,)
#embed "../openapi/batches.json" suffix(,)
#embed "../openapi/browse.json" suffix(,)
#embed "../openapi/cluster.json" suffix(,)
#embed "../openapi/cold.json" suffix(,)
#embed "../openapi/consume-topic.json" suffix(,)
#embed "../openapi/consume.json" suffix(,)
#embed "../openapi/consumer-groups.json" suffix(,)
#embed "../openapi/dead-letter-summary.json" suffix(,)
#embed "../openapi/group-reset.json" suffix(,)
#embed "../openapi/group-settings.json" suffix(,)
#embed "../openapi/group-status.json" suffix(,)
#embed "../openapi/history.json" suffix(,)
#embed "../openapi/ingest.json" suffix(,)
#embed "../openapi/jobs.json" suffix(,)
#embed "../openapi/live.json" suffix(,)
#embed "../openapi/metrics.json" suffix(,)
#embed "../openapi/mirrors.json" suffix(,)
#embed "../openapi/outbox.json" suffix(,)
#embed "../openapi/produce.json" suffix(,)
#embed "../openapi/queues.json" suffix(,)
#embed "../openapi/results.json" suffix(,)
#embed "../openapi/runs.json" suffix(,)
#embed "../openapi/schedules.json" suffix(,)
#embed "../openapi/session.json" suffix(,)
#embed "../openapi/tokens.json" suffix(,)
#embed "../openapi/topic-usage.json" suffix(,)
#embed "../openapi/topics.json" suffix(,)
#embed "../openapi/transactions.json" suffix(,)
#embed "../openapi/users.json" suffix(,)
};

static json_t *value_schema(const struct setting_def *d, uint64_t min) {
        const bool is_limit = d->flags & SETTING_LIMIT;

        if (d->type == SETTING_CHOICE) {
                json_t *words = json_array();

                for (size_t i = 0; i <= d->max + 1; i++) /* the last one is null */
                        (void) json_array_append_new(words, json_pack("s?", d->choices[i]));
                return json_pack("{so}", "enum", words);
        }
        if (d->type == SETTING_SWITCH || d->type == SETTING_RATE)
                return json_pack("{s[ss]}", "type", d->type == SETTING_RATE ? "string" : "boolean", "null");
        return json_pack("{s[ss*s] sI so* ss*}",
                         "type", "integer", is_limit ? "string" : NULL, "null",
                         "minimum", (json_int_t) min,
                         "maximum", d->max < INT64_MAX ? json_integer((json_int_t) d->max) : NULL,
                         "pattern", is_limit ? "^none$" : NULL);
}

/* Adds the fields of a setting to the schema @name. The description of TopicSettings explains x-setting. */
static int add_setting(json_t *document, const char *name, const struct setting_def *d, uint64_t min) {
        json_t *schema = json_object_get(json_object_get(json_object_get(document, "components"), "schemas"), name);
        json_t *properties = json_object_get(schema, "properties"), *required = json_object_get(schema, "required");
        json_t *field = value_schema(d, min);
        int r;

        r = json_object_update_new(field, json_pack(
                "{ss* ss s{si ss ss* ss* ss* ss* sb sb sb}}", "title", d->title, "description", d->help, "x-setting",
                "key", (int) d->key, "option", d->name, "kafka", d->kafka, "sqs", d->sqs, "second", d->second_json,
                "unit", d->type == SETTING_SIZE ? "bytes" : d->type == SETTING_DURATION || d->type == SETTING_RANGE ? "ms" : NULL,
                "forever", !!(d->flags & SETTING_FOREVER),
                "compacted", !!(d->flags & SETTING_COMPACTION),
                "mirrored", !(d->flags & SETTING_NOT_MIRRORED)));
        r |= json_object_set_new(properties, d->json, field);
        if (d->second_json)
                r |= json_object_set_new(properties, d->second_json,
                                         d->type == SETTING_RANGE ? value_schema(d, min) : json_pack("{ss}", "type", "boolean"));
        if (required)
                r |= json_array_append_new(required, json_string(d->json)) |
                     (d->second_json ? json_array_append_new(required, json_string(d->second_json)) : 0);
        return r;
}
/* clang-format on */

/* Generators drop the format of a schema that has several types, so each type gets a schema of its own. */
static int split_types(json_t *schema) {
        const json_t *types = json_object_get(schema, "type"), *type;
        json_auto_t *alternatives = json_array();
        size_t i, n_not_null = 0;

        json_array_foreach(types, i, type) {
                n_not_null += !streq(json_string_value(type), "null");
                if (json_array_append_new(alternatives, json_pack("{sO}", "type", type)) < 0)
                        return -ENOMEM;
        }
        if (n_not_null < 2)
                return 0;
        return json_object_del(schema, "type") | json_object_set(schema, "anyOf", alternatives);
}

static bool has_type(const json_t *schema, const char *name) {
        const json_t *types = json_object_get(schema, "type");

        for (size_t i = 0; i < json_array_size(types); i++)
                if (streq(json_string_value(json_array_get(types, i)), name))
                        return true;
        return streq(json_string_value(types) ?: "", name);
}

/* Adds what generators of clients need. Without a format, they choose numbers of 32 bits, which hold no timestamp. Without
 * additionalProperties, their clients reject a response with a field that a later release adds. The rules that the sources
 * must follow themselves are in tests/lint/check-openapi.sh. */
static int complete_schema(json_t *schema) {
        int r = split_types(schema);

        if (has_type(schema, "integer"))
                r |= json_object_set_new(schema, "format", json_string("int64"));
        if (has_type(schema, "number"))
                r |= json_object_set_new(schema, "format", json_string("double"));
        if ((json_object_get(schema, "properties") || json_object_get(schema, "allOf")) &&
            !json_object_get(schema, "additionalProperties"))
                r |= json_object_set_new(schema, "additionalProperties", json_true());
        return r;
}

/* @has_field_names: the keys of @node are the names of fields, and not keywords. */
static int complete_schemas(json_t *node, bool has_field_names) {
        int r = has_field_names ? 0 : complete_schema(node);
        const char *key;
        json_t *child;

        for (size_t i = 0; i < json_array_size(node); i++)
                r |= complete_schemas(json_array_get(node, i), /* has_field_names= */ false);
        json_object_foreach(node, key, child) {
                r |= complete_schemas(child, !has_field_names && streq(key, "properties"));
        }
        return r;
}

json_t *openapi_document(void) {
        json_auto_t *document = json_object();
        int r = 0;
        json_error_t error;

        /* Each file ends with a newline, so the last byte is not part of an object. */
        for (size_t at = 0; at + 1 < sizeof(sources); at += (size_t) error.position) {
                json_t *part = json_loadb((const char *) sources + at,
                                          sizeof(sources) - at,
                                          JSON_DISABLE_EOF_CHECK | JSON_REJECT_DUPLICATES,
                                          &error);

                r |= json_object_update_recursive(document, part);
                json_decref(part);
                if (r < 0) {
                        log_error("Cannot build the OpenAPI document: %s", error.text);
                        return NULL;
                }
        }
        SETTING_FOREACH(d, topic_setting_defs)
                r |= add_setting(document, "TopicSettings", d, 1);
        SETTING_FOREACH(d, group_setting_defs)
                r |= add_setting(document, "GroupSettings", d, d->min) |
                     add_setting(document, "GroupSettingsChange", d, d->min);
        SETTING_FOREACH(d, group_setting_defs)
                if (d->flags & SETTING_QUEUE)
                        r |= add_setting(document, "QueueSettings", d, d->min) |
                             add_setting(document, "QueueSettingsChange", d, d->min);
        r |= complete_schemas(document, /* has_field_names= */ false);
        r |= json_object_set_new(
                json_object_get(document, "info"), "version", json_string(DRMQ_VERSION));
        if (r < 0)
                (void) log_oom();
        return r < 0 ? NULL : TAKE_PTR(document);
}

static int get_document(struct http_request *q) {
        return http_reply_json(q, 200, openapi_document());
}

static const struct route routes[] = {
        { "GET", "/openapi.json", .handle = get_document, .is_open = true },
        {},
};

const struct area openapi_area = { .routes = routes };
