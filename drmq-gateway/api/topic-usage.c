/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for the sizes of topics, their retention settings, and purging. */

#include "drmq-gateway/api/topic-usage.h"

#include <stdio.h>

#include "api/queues.h"
#include "base/alloc.h"
#include "drmq-gateway/server/areas.h"

static json_t *setting_json(const struct setting_def *d, uint64_t value) {
        if (d->choices)
                return json_string(setting_choice(d, value));
        if (d->second_json && value == DRMQ_RETENTION_FOREVER)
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
                         "cleanup", setting_json(topic_setting_def(DRMQ_SETTING_CLEANUP), u->settings[DRMQ_SETTING_CLEANUP]));
        /* clang-format on */
}

/* Writes one topic at a time, because a tree of all topics would be large. */
static int list_usage(struct http_request *q, drmq_client *c) {
        const struct drmq_topic_usage *all;
        struct writer w;
        size_t n;
        int r;

        r = http_query_allow(q, "all") ?: http_check_all(q);
        if (r >= 0)
                r = drmq_topics_usage(c, NULL, &all, &n);
        if (r < 0)
                return r;
        writer_init_memory(&w);
        writer_put_string(&w, "{\"topics\":[");
        for (size_t i = 0, n_listed = 0; i < n; i++) {
                if (!http_lists_topic(q, all[i].topic->name))
                        continue;
                if (n_listed++ > 0)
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

/* Returns, for each partition, the first offset at or after the time in the parameter "before".
 * Without that parameter, *@ret_n is 0. */
static int find_offsets(struct http_request *q, drmq_client *c, uint64_t **ret, size_t *ret_n) {
        const struct drmq_offset_info *infos;
        int64_t ms;
        int r = http_query_time(q, "before", &ms);

        *ret_n = 0;
        if (r <= 0)
                return r;
        r = drmq_topic_offsets(c, q->topic, DRMQ_FROM_TIME, ms, &infos, ret_n);
        if (r < 0)
                return r;
        *ret = new(uint64_t, *ret_n);
        if (!*ret)
                return -ENOMEM;
        for (size_t i = 0; i < *ret_n; i++)
                (*ret)[i] = infos[i].offset;
        return 0;
}

/* Returns the number of messages before @offset in partition @i. It is an upper bound, because
 * offsets can have gaps. */
static json_t *older_json(const struct drmq_topic_usage *u, size_t i, uint64_t offset) {
        const uint64_t n = offset - MIN(offset, u->topic->partitions[i].first_offset);

        return sum_json(u, MIN(n, u->partitions[i].n_messages));
}

static int get_usage(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) uint64_t *offsets = nullptr;
        const struct drmq_topic_usage *u;
        json_t *json, *partitions;
        size_t n, n_offsets = 0;
        int r;

        r = http_query_allow(q, "before");
        if (r >= 0)
                r = find_offsets(q, c, &offsets, &n_offsets);
        if (r >= 0)
                r = drmq_topics_usage(c, q->topic, &u, &n);
        if (r < 0)
                return r;
        json = summary_json(u);
        partitions = json_array();
        SETTING_FOREACH(d, topic_setting_defs) {
                const uint64_t value = drmq_topic_usage_setting(u, d->key);

                r |= json_object_set_new(json, d->json, setting_json(d, value));
                if (d->second_json)
                        r |= json_object_set_new(json,
                                                 d->second_json,
                                                 json_boolean(value == DRMQ_RETENTION_FOREVER));
        }
        for (size_t i = 0; i < u->topic->n_partitions; i++)
                r |= json_array_append_new(partitions, partition_json(u, i));
        for (size_t i = 0; i < MIN(n_offsets, (size_t) u->topic->n_partitions); i++)
                r |= json_object_set_new(json_array_get(partitions, i),
                                         "older_messages",
                                         older_json(u, i, offsets[i]));
        r |= json_object_set_new(json, "partitions", partitions);
        if (r < 0)
                json_decref(TAKE_PTR(json));
        return http_reply_json(q, 200, json);
}

int http_json_settings(struct http_request *q,
                       const struct setting_def *defs,
                       size_t n,
                       const char *others) {
        char fields[2048];

        (void) snprintf(fields, sizeof(fields), "%s", others);
        for (const struct setting_def *d = defs; d < defs + n; d++)
                (void) snprintf(fields + strlen(fields),
                                sizeof(fields) - strlen(fields),
                                " %s%s%s",
                                d->json,
                                d->second_json ? " " : "",
                                d->second_json ?: "");
        return http_json(q, fields + !others[0]);
}

/* Null removes a setting, and gives the value 0. */
static int parse_setting(struct http_request *q,
                         const struct setting_def *d,
                         const json_t *json,
                         uint64_t *ret) {
        char text[SETTING_TEXT_MAX];

        *ret = 0;
        if (!json || json_is_null(json))
                return 0;
        if (!d->choices)
                return http_json_uint(q, d->json, 1, d->max - !!d->second_json, ret);
        for (; *ret <= d->max; ++*ret)
                if (streq(json_string_value(json) ?: "", d->choices[*ret]))
                        return 0;
        return http_fail(q, 400, "\"%s\" must be %s.", d->json, setting_expected(text, d));
}

int topic_settings_from_json(struct http_request *q,
                             struct drmq_topic_setting settings[static TOPIC_SETTINGS]) {
        int n = 0;

        SETTING_FOREACH(d, topic_setting_defs) {
                const json_t *json = json_object_get(q->json, d->json);
                bool is_forever = false;
                uint64_t value;

                if (parse_setting(q, d, json, &value) < 0 ||
                    (d->second_json && http_json_bool(q, d->second_json, &is_forever) < 0))
                        return -EINVAL;
                if (is_forever && value > 0)
                        return http_fail(
                                q, 400, "\"%s\" contradicts \"%s\".", d->json, d->second_json);
                if (json || is_forever)
                        settings[n++] = (struct drmq_topic_setting){
                                d->key, is_forever ? DRMQ_RETENTION_FOREVER : value
                        };
        }
        return n;
}

static int change_settings(struct http_request *q, drmq_client *c) {
        struct drmq_topic_setting settings[TOPIC_SETTINGS];
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = http_json_settings(q, topic_setting_defs, TOPIC_SETTINGS, "");
        if (r >= 0)
                r = topic_settings_from_json(q, settings);
        if (r < 0)
                return r;
        if (r == 0)
                return http_fail(
                        q, 400, "The body changes no setting. /openapi.json lists the fields.");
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
                r = client_check_no_transaction(c, q->topic);
        if (r >= 0)
                r = client_purge_stable(c, q->topic, &n_messages);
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
