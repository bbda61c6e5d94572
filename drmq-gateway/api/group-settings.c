/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for the stored settings of a lease group. They run in the thread pool. */

#include "api/groups/configured.h"
#include "base/queue-scope.h"
#include "cli/group-settings.h"
#include "drmq-gateway/api/topic-usage.h"
#include "drmq-gateway/server/areas.h"

static json_t *setting_json(const struct setting_def *d, const struct drmq_group_setting *s) {
        char text[GROUP_SETTING_TEXT_MAX];

        if (s->value == 0)
                return json_null();
        if (d->type == SETTING_SWITCH)
                return json_boolean(s->value != DRMQ_GROUP_OFF);
        if (d->type == SETTING_RATE || ((d->flags & SETTING_LIMIT) && s->value == DRMQ_GROUP_OFF))
                return json_string(group_setting_format(text, s));
        return json_integer(s->value);
}

/* Takes @body, and returns it, or NULL without memory. */
static json_t *
add_settings(json_t *body, const struct drmq_group_setting *settings, bool is_queue) {
        json_t *sources = json_object();
        int r = 0;

        SETTING_FOREACH(d, group_setting_defs) {
                const struct drmq_group_setting *s = settings + d->key;

                if (is_queue && !(d->flags & SETTING_QUEUE))
                        continue;
                r |= json_object_set_new(body, d->json, setting_json(d, s));
                if (d->second_json)
                        r |= json_object_set_new(body,
                                                 d->second_json,
                                                 s->value > 0 ? json_integer(s->second)
                                                              : json_null());
                if (s->value > 0)
                        r |= json_object_set_new(
                                sources, d->json, json_string(group_source_name(s->source)));
        }
        if (json_object_set_new(body, "set_by", sources) < 0 || r < 0)
                json_decref(TAKE_PTR(body));
        return body;
}

static json_t *queue_json(const char *topic, const struct drmq_group_setting *settings) {
        return add_settings(json_pack("{ss}", "topic", topic), settings, /* is_queue= */ true);
}

static void
add_queue(const char *topic, const struct drmq_group_setting *settings, void *userdata) {
        json_t **queues = (json_t **) userdata;

        if (json_array_append_new(*queues, queue_json(topic, settings)) < 0)
                json_decref(TAKE_PTR(*queues));
}

static int parse_scope(struct http_request *q, char ret[static SCOPE_SIZE]) {
        return scope_format(ret, q->group, q->topic) ? http_query_allow(q, "")
                                                     : http_fail(q, 400, SCOPE_LENGTH_ERROR ".");
}

static int get_queue_settings(struct http_request *q, drmq_client *c) {
        struct drmq_group_setting settings[DRMQ_GROUP_KEYS];
        char scope[SCOPE_SIZE];
        int r;

        if (parse_scope(q, scope) < 0)
                return -EINVAL;
        r = drmq_group_settings(c, scope, settings, ELEMENTSOF(settings));
        return r < 0 ? r : http_reply_json(q, 200, queue_json(q->topic, settings));
}

static int get_settings(struct http_request *q, drmq_client *c) {
        struct drmq_group_setting settings[DRMQ_GROUP_KEYS];
        json_auto_t *queues = json_array();
        uint32_t concurrency;
        json_t *body;
        int r;

        if (http_query_allow(q, "") < 0)
                return -EINVAL;
        r = drmq_group_settings(c, q->group, settings, ELEMENTSOF(settings));
        if (r < 0)
                return r;
        concurrency = settings[DRMQ_GROUP_CONCURRENCY].value % DRMQ_GROUP_OFF;

        r = client_configured_queues(c, q->group, add_queue, (void *) &queues);
        if (r < 0)
                return r;
        body = json_pack("{ss sO so}",
                         "group",
                         q->group,
                         "queues",
                         queues,
                         "effective_concurrency",
                         concurrency > 0 ? json_integer(concurrency) : json_null());
        return http_reply_json(q, 200, add_settings(body, settings, /* is_queue= */ false));
}

/* Parses a field that is present and not null. */
static int parse_field(struct http_request *q, const json_t *json, struct drmq_group_setting *s) {
        const struct setting_def *d = group_setting_defs + s->key;
        char expected[SETTING_TEXT_MAX];
        const char *name = d->json, *text = json_string_value(json);
        uint64_t value = 0, max_ms;
        bool is_on = false;
        int r;

        if (text && strlen(text) != json_string_length(json))
                text = NULL;
        s->value = DRMQ_GROUP_OFF;
        if ((d->flags & SETTING_LIMIT) && text && streq(text, "none"))
                return 0;
        if (d->type == SETTING_RATE)
                return text && group_rate_parse(d, text, s)
                               ? 0
                               : http_fail(q,
                                           400,
                                           "\"%s\" must be a string: %s.",
                                           name,
                                           setting_expected(expected, d));
        if (d->type == SETTING_SWITCH) {
                r = http_json_bool(q, name, &is_on);
                s->value = is_on ? 1 : DRMQ_GROUP_OFF;
                return r;
        }

        r = http_json_uint(q, name, d->min, d->max, &value);
        s->value = (uint32_t) value;
        if (r < 0 || d->type != SETTING_RANGE)
                return r;
        max_ms = MAX(value, (uint64_t) d->second_default);
        r = http_json_uint(q, d->second_json, value, d->second_max, &max_ms);
        s->second = (uint32_t) max_ms;
        return r;
}

static int patch_settings(struct http_request *q, drmq_client *c) {
        struct drmq_group_setting changes[DRMQ_GROUP_KEYS], old[DRMQ_GROUP_KEYS];
        char scope[SCOPE_SIZE];
        size_t n = 0;
        int r;

        if (parse_scope(q, scope) < 0 ||
            http_json_settings(q, group_setting_defs, DRMQ_GROUP_KEYS, "") < 0)
                return -EINVAL;
        SETTING_FOREACH(d, group_setting_defs) {
                const json_t *json = json_object_get(q->json, d->json);
                const json_t *end =
                        d->second_json ? json_object_get(q->json, d->second_json) : NULL;

                if (end && (!json || (json_is_null(json) && !json_is_null(end))))
                        return http_fail(q, 400, "\"%s\" needs \"%s\".", d->second_json, d->json);
                if (!json)
                        continue;
                changes[n] = (struct drmq_group_setting){ .key = d->key };
                if (!json_is_null(json) && parse_field(q, json, changes + n) < 0)
                        return -EINVAL;
                n++;
        }
        if (n == 0)
                return http_fail(q, 400, "The body names no setting.");
        /* The response needs the right to read the settings, so a denial must come before the change. */
        r = drmq_group_settings(c, scope, old, ELEMENTSOF(old));
        if (r >= 0)
                r = drmq_group_alter(c, scope, DRMQ_GROUP_BY_ADMIN, changes, n);
        return r < 0 ? r : (q->topic ? get_queue_settings : get_settings)(q, c);
}

static const struct route routes[] = {
        { "GET", "/consumer-groups/{group}/settings", .work = get_settings },
        { "PATCH", "/consumer-groups/{group}/settings", .work = patch_settings },
        { "GET", "/consumer-groups/{group}/topics/{topic}/settings", .work = get_queue_settings },
        { "PATCH", "/consumer-groups/{group}/topics/{topic}/settings", .work = patch_settings },
        {},
};

const struct area group_settings_area = { .routes = routes };
