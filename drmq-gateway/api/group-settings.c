/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for the stored settings of a lease group. They run in the thread pool. */

#include "base/text/parse.h"
#include "cli/group-settings.h"
#include "drmq-gateway/server/areas.h"

#define DAY_MS (24u * 60 * 60 * 1000)
#define BACKOFF_MAX_FIELD "backoff_max_ms"
#define BACKOFF_MAX_DEFAULT_MS (UINT64_C(5) * 60 * 1000)

static const struct {
        const char *name;
        uint32_t min, max; /* of a number */
} fields[DRMQ_GROUP_KEYS] = {
        [DRMQ_GROUP_LEASE] = { "lease_ms", 1000, DAY_MS / 2 },
        [DRMQ_GROUP_TRIES] = { "max_attempts", 1, UINT32_MAX },
        [DRMQ_GROUP_BACKOFF] = { "backoff_min_ms", 1, DAY_MS },
        [DRMQ_GROUP_BREAKER] = { "breaker", 0, 0 },
        [DRMQ_GROUP_PER_KEY] = { "per_key", 1, 65536 },
        [DRMQ_GROUP_RATE] = { "rate", 0, 0 },
        [DRMQ_GROUP_CONCURRENCY] = { "concurrency", 1, UINT32_MAX - 1 },
};

static json_t *setting_json(const struct drmq_group_setting *s) {
        char text[GROUP_SETTING_TEXT_MAX];

        if (s->value == 0)
                return json_null();
        if (s->key == DRMQ_GROUP_BREAKER)
                return json_boolean(s->value != DRMQ_GROUP_OFF);
        if (s->key == DRMQ_GROUP_RATE ||
            (s->key >= DRMQ_GROUP_PER_KEY && s->value == DRMQ_GROUP_OFF))
                return json_string(group_setting_format(text, s));
        return json_integer(s->value);
}

static int get_settings(struct http_request *q, drmq_client *c) {
        struct drmq_group_setting settings[DRMQ_GROUP_KEYS];
        const struct drmq_group_setting *backoff = settings + DRMQ_GROUP_BACKOFF;
        uint32_t concurrency, n_shards = 0;
        const struct drmq_group_info *infos;
        json_t *body, *sources;
        size_t n;
        int r;

        if (http_query_allow(q, "") < 0)
                return -EINVAL;
        r = drmq_group_settings(c, q->group, settings, ELEMENTSOF(settings));
        if (r < 0)
                return r;
        concurrency = settings[DRMQ_GROUP_CONCURRENCY].value % DRMQ_GROUP_OFF;
        if (concurrency > 0) {
                r = drmq_groups(c, q->group, /* with_members= */ false, &infos, &n);
                if (r < 0 && r != -ENOENT)
                        return r;
                n_shards = r < 0 ? 0 : group_n_shards(infos, n);
        }

        body = json_pack("{ss so so}",
                         "group",
                         q->group,
                         BACKOFF_MAX_FIELD,
                         backoff->value > 0 ? json_integer(backoff->second) : json_null(),
                         "effective_concurrency",
                         concurrency > 0 ? json_integer(MAX(concurrency, n_shards)) : json_null());
        sources = json_object();
        for (enum drmq_group_key key = 0; key < DRMQ_GROUP_KEYS; key++) {
                r = json_object_set_new(body, fields[key].name, setting_json(settings + key));
                if (r >= 0 && settings[key].value > 0)
                        r = json_object_set_new(
                                sources,
                                fields[key].name,
                                json_string(group_source_name(settings[key].source)));
                if (r < 0)
                        break;
        }
        if (json_object_set_new(body, "set_by", sources) < 0 || r < 0) {
                json_decref(body);
                return http_fail_errno(q, -ENOMEM, NULL);
        }
        return http_reply_json(q, 200, body);
}

/* Parses a field that is present and not null. */
static int parse_field(struct http_request *q, const json_t *json, struct drmq_group_setting *s) {
        const char *name = fields[s->key].name, *text = json_string_value(json);
        uint64_t value = 0, max_ms;
        bool is_on = false;
        int r;

        if (text && strlen(text) != json_string_length(json))
                text = NULL;
        s->value = DRMQ_GROUP_OFF;
        if (s->key >= DRMQ_GROUP_PER_KEY && text && streq(text, "none"))
                return 0;
        if (s->key == DRMQ_GROUP_RATE)
                return text && group_rate_parse(text, s)
                               ? 0
                               : http_fail(q,
                                           400,
                                           "\"rate\" must be \"none\" or a string " GROUP_RATE_FORMS
                                           ".");
        if (s->key == DRMQ_GROUP_BREAKER) {
                r = http_json_bool(q, name, &is_on);
                s->value = is_on ? 1 : DRMQ_GROUP_OFF;
                return r;
        }

        r = http_json_uint(q, name, fields[s->key].min, fields[s->key].max, &value);
        s->value = (uint32_t) value;
        if (r < 0 || s->key != DRMQ_GROUP_BACKOFF)
                return r;
        max_ms = MAX(value, BACKOFF_MAX_DEFAULT_MS);
        r = http_json_uint(q, BACKOFF_MAX_FIELD, value, (uint64_t) DAY_MS, &max_ms);
        s->second = (uint32_t) max_ms;
        return r;
}

static int patch_settings(struct http_request *q, drmq_client *c) {
        struct drmq_group_setting changes[DRMQ_GROUP_KEYS];
        const json_t *min, *max;
        size_t n = 0;
        int r;

        if (http_query_allow(q, "") < 0 ||
            http_json(q,
                      "lease_ms max_attempts backoff_min_ms backoff_max_ms breaker per_key rate "
                      "concurrency") < 0)
                return -EINVAL;
        min = json_object_get(q->json, fields[DRMQ_GROUP_BACKOFF].name);
        max = json_object_get(q->json, BACKOFF_MAX_FIELD);
        if (max && (!min || (json_is_null(min) && !json_is_null(max))))
                return http_fail(q, 400, "\"backoff_max_ms\" needs \"backoff_min_ms\".");

        for (enum drmq_group_key key = 0; key < DRMQ_GROUP_KEYS; key++) {
                const json_t *json = json_object_get(q->json, fields[key].name);

                if (!json)
                        continue;
                changes[n] = (struct drmq_group_setting){ .key = key };
                if (!json_is_null(json) && parse_field(q, json, changes + n) < 0)
                        return -EINVAL;
                n++;
        }
        if (n == 0)
                return http_fail(q, 400, "The body names no setting.");
        r = drmq_group_alter(c, q->group, DRMQ_GROUP_BY_ADMIN, changes, n);
        return r < 0 ? r : get_settings(q, c);
}

static const struct route routes[] = {
        { "GET", "/consumer-groups/{group}/settings", .work = get_settings },
        { "PATCH", "/consumer-groups/{group}/settings", .work = patch_settings },
        {},
};

const struct area group_settings_area = { .routes = routes };
