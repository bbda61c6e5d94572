/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for the sizes of topics, their retention settings, and purging. */

#include "drmq-gateway/api/topic-usage.h"

#include "drmq-gateway/server/areas.h"

static const char *const cleanups[] = {
        [DRMQ_CLEANUP_DELETE] = "delete",
        [DRMQ_CLEANUP_COMPACT] = "compact",
        [DRMQ_CLEANUP_ACKED] = "acked",
};

static const char *const setting_names[] = {
        [DRMQ_SETTING_RETENTION_MS] = "retention_ms",
        [DRMQ_SETTING_RETENTION_BYTES] = "retention_bytes",
        [DRMQ_SETTING_CLEANUP] = "cleanup",
        [DRMQ_SETTING_TOMBSTONE_MS] = "tombstone_retention_ms",
        [DRMQ_SETTING_MIN_COMPACTION_LAG_MS] = "min_compaction_lag_ms",
        [DRMQ_SETTING_MAX_COMPACTION_LAG_MS] = "max_compaction_lag_ms",
        [DRMQ_SETTING_MAX_MESSAGE_BYTES] = "max_message_bytes",
        [DRMQ_SETTING_TIMESTAMPS] = "timestamps",
        [DRMQ_SETTING_TIMESTAMP_BEFORE_MS] = "timestamp_before_ms",
        [DRMQ_SETTING_TIMESTAMP_AFTER_MS] = "timestamp_after_ms",
        [DRMQ_SETTING_LOCAL_RETENTION_MS] = "local_retention_ms",
};

static json_t *setting_json(enum drmq_setting key, uint64_t value) {
        if (key == DRMQ_SETTING_CLEANUP)
                return json_string(value < ELEMENTSOF(cleanups) ? cleanups[value] : "unknown");
        if (key == DRMQ_SETTING_TIMESTAMPS)
                return json_string(value == DRMQ_TIMESTAMPS_APPEND ? "append" : "create");
        if (key == DRMQ_SETTING_RETENTION_MS && value == DRMQ_RETENTION_FOREVER)
                return json_null();
        return value == 0 ? json_null() : json_integer((json_int_t) value);
}

/* A sum is null if a shard did not respond. */
static json_t *sum_json(const struct drmq_topic_usage *u, uint64_t sum) {
        return u->is_complete ? json_integer((json_int_t) sum) : json_null();
}

static json_t *summary_json(const struct drmq_topic_usage *u) {
        uint64_t n_appended = 0;

        for (size_t i = 0; i < u->topic->n_partitions; i++)
                n_appended += u->topic->partitions[i].next_offset;
        /* clang-format off */
        return json_pack("{ss sI so so so so}",
                         "name", u->topic->name,
                         "num_partitions", (json_int_t) u->topic->n_partitions,
                         "live_messages", sum_json(u, u->n_messages),
                         "live_bytes", sum_json(u, u->n_bytes),
                         "appended", sum_json(u, n_appended),
                         "cleanup", setting_json(DRMQ_SETTING_CLEANUP, u->settings[DRMQ_SETTING_CLEANUP]));
        /* clang-format on */
}

/* Writes one topic at a time, because a tree of all topics would be large. */
static int list_usage(struct http_request *q, drmq_client *c) {
        const struct drmq_topic_usage *all;
        struct writer w;
        size_t n;
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = drmq_topics_usage(c, NULL, &all, &n);
        if (r < 0)
                return r;
        writer_init_memory(&w);
        writer_put_string(&w, "{\"topics\":[");
        for (size_t i = 0; i < n; i++) {
                if (i > 0)
                        writer_put_byte(&w, ',');
                writer_put_tree(&w, summary_json(all + i));
        }
        writer_put_string(&w, "]}\n");
        return http_reply_writer(q, 200, "application/json", &w);
}

static json_t *partition_json(const struct drmq_topic_usage *u, size_t i) {
        const struct drmq_partition_usage *p = u->partitions + i;

        /* clang-format off */
        return json_pack("{sI so so ss? ss? so?}",
                         "partition", (json_int_t) u->topic->partitions[i].number,
                         "live_messages", sum_json(u, p->n_messages),
                         "live_bytes", sum_json(u, p->n_bytes),
                         "pinned_state", p->pinned_state,
                         "pinned_by", p->pinned_by,
                         "pinned_offset", p->pinned_state ? json_integer((json_int_t) p->pinned_offset) : NULL);
        /* clang-format on */
}

static int get_usage(struct http_request *q, drmq_client *c) {
        const struct drmq_topic_usage *u;
        json_t *json, *partitions;
        size_t n;
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = drmq_topics_usage(c, q->topic, &u, &n);
        if (r < 0)
                return r;
        json = summary_json(u);
        partitions = json_array();
        for (enum drmq_setting key = 0; key < ELEMENTSOF(setting_names); key++)
                r |= json_object_set_new(
                        json, setting_names[key], setting_json(key, u->settings[key]));
        r |= json_object_set_new(
                json,
                "retention_forever",
                json_boolean(u->settings[DRMQ_SETTING_RETENTION_MS] == DRMQ_RETENTION_FOREVER));
        for (size_t i = 0; i < u->topic->n_partitions; i++)
                r |= json_array_append_new(partitions, partition_json(u, i));
        r |= json_object_set_new(json, "partitions", partitions);
        if (r < 0)
                json_decref(TAKE_PTR(json));
        return http_reply_json(q, 200, json);
}

/* Null removes a setting, and gives the value 0. */
static int
parse_setting(struct http_request *q, enum drmq_setting key, const json_t *json, uint64_t *ret) {
        const char *word = json_string_value(json) ?: "";

        *ret = 0;
        if (json_is_null(json))
                return 0;
        if (key == DRMQ_SETTING_TIMESTAMPS) {
                *ret = streq(word, "append") ? DRMQ_TIMESTAMPS_APPEND : DRMQ_TIMESTAMPS_CREATE;
                return streq(word, "append") || streq(word, "create")
                               ? 0
                               : http_fail(q,
                                           400,
                                           "\"timestamps\" must be \"create\" or \"append\".");
        }
        if (key != DRMQ_SETTING_CLEANUP)
                return http_json_uint(q,
                                      setting_names[key],
                                      1,
                                      INT64_MAX - (key != DRMQ_SETTING_LOCAL_RETENTION_MS),
                                      ret);
        for (; *ret < ELEMENTSOF(cleanups); ++*ret)
                if (streq(word, cleanups[*ret]))
                        return 0;
        return http_fail(q, 400, "\"cleanup\" must be \"delete\", \"compact\" or \"acked\".");
}

int topic_settings_from_json(struct http_request *q,
                             struct drmq_topic_setting settings[static DRMQ_SETTINGS_MAX]) {
        bool is_forever = false;
        int r, n = 0;

        r = http_json_bool(q, "retention_forever", &is_forever);
        for (enum drmq_setting key = 0; r >= 0 && key < ELEMENTSOF(setting_names); key++) {
                const json_t *json = json_object_get(q->json, setting_names[key]);

                if (key == DRMQ_SETTING_RETENTION_MS && is_forever) {
                        if (json && !json_is_null(json))
                                return http_fail(
                                        q,
                                        400,
                                        "\"retention_ms\" contradicts \"retention_forever\".");
                        settings[n++] = (struct drmq_topic_setting){ key, DRMQ_RETENTION_FOREVER };
                } else if (json) {
                        settings[n].key = key;
                        r = parse_setting(q, key, json, &settings[n++].value);
                }
        }
        return r < 0 ? r : n;
}

static int change_settings(struct http_request *q, drmq_client *c) {
        struct drmq_topic_setting settings[DRMQ_SETTINGS_MAX];
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = http_json(q, SETTING_FIELDS);
        if (r >= 0)
                r = topic_settings_from_json(q, settings);
        if (r < 0)
                return r;
        if (r == 0)
                return http_fail(
                        q, 400, "The body changes no setting. The fields are: " SETTING_FIELDS ".");
        r = drmq_topic_alter(c, q->topic, /* n_partitions= */ 0, settings, (size_t) r);
        return r < 0 ? r : http_reply_empty(q, 204);
}

static int purge(struct http_request *q, drmq_client *c) {
        uint64_t n_messages;
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = http_json(q, "");
        if (r >= 0)
                r = drmq_topic_purge(
                        c, q->topic, /* partition= */ -1, DRMQ_FROM_END, 0, &n_messages);
        return r < 0 ? r
                     : http_reply_json(
                               q, 200, json_pack("{sI}", "purged", (json_int_t) n_messages));
}

static const struct route routes[] = {
        { "GET", "/admin/topic-usage", .work = list_usage },
        { "GET", "/topics/{topic}/usage", .work = get_usage },
        { "PATCH", "/topics/{topic}/settings", .work = change_settings },
        { "POST", "/topics/{topic}/purge", .work = purge },
        {},
};

const struct area topic_usage_area = { .routes = routes };
