/* SPDX-License-Identifier: Apache-2.0 */

/* The routes that create, describe and delete topics. */

#include "api/queues.h"
#include "base/text/parse.h"
#include "cli/mirror-of.h"
#include "dlq/deletion.h"
#include "dlq/watch.h"
#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/api/replicas.h"
#include "drmq-gateway/api/topic-usage.h"

#define PARTITIONS_MAX 10000u
#define REPLICAS_MAX 7u
#define FEW_REPLICAS "With fewer than 3 replicas, a partition stops if one of its replicas fails."

static json_t *shard_field(json_t *shards, const struct drmq_partition_info *p, const char *name) {
        return json_object_get(replicas_find(shards, p->shard), name);
}

static json_t *partition_to_json(const struct drmq_partition_info *p, json_t *shards) {
        return json_pack("{sI sI sO? sO? sO? sI sI sI}",
                         "partition",
                         (json_int_t) p->number,
                         "shard",
                         (json_int_t) p->shard,
                         "leader",
                         shard_field(shards, p, "leader"),
                         "replicas",
                         shard_field(shards, p, "replicas"),
                         "in_sync",
                         shard_field(shards, p, "in_sync"),
                         "first_offset",
                         (json_int_t) p->first_offset,
                         "next_offset",
                         (json_int_t) p->next_offset,
                         "bytes",
                         (json_int_t) p->n_bytes);
}

/* Written without a tree, because there may be very many topics. The object is left open. */
static void put_summary(struct writer *w, const struct drmq_topic_info *t, json_t *shards) {
        size_t n_replicas = SIZE_MAX;

        for (size_t i = 0; i < t->n_partitions; i++)
                n_replicas =
                        MIN(n_replicas,
                            json_array_size(shard_field(shards, &t->partitions[i], "replicas")));
        writer_put_string(w, "{\"name\":");
        writer_put_json(w, t->name, strlen(t->name));
        writer_put_string(w, ",\"num_partitions\":");
        writer_put_uint(w, t->n_partitions);
        writer_put_string(w, ",\"replication_factor\":");
        writer_put_uint(w, t->n_partitions > 0 ? n_replicas : 0);
        writer_put_string(w, ",\"created\":");
        writer_put_int(w, t->created_ms);
}

static int list_topics(struct http_request *q, drmq_client *c) {
        const struct drmq_topic_info *topics;
        json_auto_t *shards = NULL;
        struct writer w;
        size_t n;
        int r;

        r = http_check_all(q) ?: replicas_load(q, c, &shards);
        if (r >= 0)
                r = drmq_topics_list(c, &topics, &n);
        if (r < 0)
                return r;

        writer_init_memory(&w);
        writer_put_string(&w, "{\"topics\":[");
        for (size_t i = 0, n_listed = 0; i < n; i++) {
                if (!http_lists_topic(q, topics[i].name))
                        continue;
                if (n_listed++ > 0)
                        writer_put_byte(&w, ',');
                put_summary(&w, &topics[i], shards);
                writer_put_byte(&w, '}');
        }
        writer_put_string(&w, "]}\n");
        return http_reply_writer(q, 200, "application/json", &w);
}

static int describe(struct http_request *q,
                    drmq_client *c,
                    json_t **ret_shards,
                    const struct drmq_topic_info **ret) {
        int r = replicas_load(q, c, ret_shards);

        return r < 0 ? r : drmq_topic_describe(c, q->topic, ret);
}

static int
reply_with_topic(struct http_request *q, drmq_client *c, unsigned status, const char *warning) {
        const struct drmq_topic_info *t;
        const struct drmq_mirror *m = NULL;
        char group[TOPIC_NAME_MAX + 1], guess[TOPIC_NAME_MAX + 1] = "";
        json_auto_t *shards = NULL, *mirror = NULL;
        struct writer w;
        int r;

        r = status == 201 ? 0 : mirror_of(c, q->topic, &m);
        if (r < 0)
                return r;
        mirror = m ? json_pack("{ss ss}", "source", m->source, "state", m->state) : json_null();
        r = mirror ? describe(q, c, &shards, &t) : -ENOMEM;
        if (r >= 0)
                r = client_declared_group(c, q->topic, group, sizeof(group));
        if (r >= 0 && !group[0])
                r = client_guessed_group(c, q->topic, guess, sizeof(guess));
        if (r < 0)
                return r;

        writer_init_memory(&w);
        put_summary(&w, t, shards);
        if (group[0]) {
                writer_put_string(&w, ",\"group\":");
                writer_put_json(&w, group, strlen(group));
        }
        if (guess[0]) {
                writer_put_string(&w, ",\"guessed_group\":");
                writer_put_json(&w, guess, strlen(guess));
        }
        if (warning) {
                writer_put_string(&w, ",\"warning\":");
                writer_put_json(&w, warning, strlen(warning));
        }
        writer_put_string(&w, ",\"mirror\":");
        writer_put_tree(&w, json_incref(mirror));
        writer_put_string(&w, ",\"partitions\":[");
        for (size_t i = 0; i < t->n_partitions; i++) {
                if (i > 0)
                        writer_put_byte(&w, ',');
                writer_put_tree(&w, partition_to_json(&t->partitions[i], shards));
        }
        writer_put_string(&w, "]}\n");
        return http_reply_writer(q, status, "application/json", &w);
}

static int get_topic(struct http_request *q, drmq_client *c) {
        return reply_with_topic(q, c, 200, /* warning= */ NULL);
}

static int get_partition(struct http_request *q, drmq_client *c) {
        const struct drmq_topic_info *t;
        json_auto_t *shards = NULL;
        json_t *json;
        int r;

        r = describe(q, c, &shards, &t);
        if (r < 0)
                return r;
        if (q->partition >= t->n_partitions)
                return http_fail(q,
                                 404,
                                 "Topic \"%s\" has no partition %u; it has %zu.",
                                 q->topic,
                                 q->partition,
                                 t->n_partitions);

        json = json_pack("{ss}", "topic", q->topic);
        (void) json_object_update_new(json,
                                      partition_to_json(&t->partitions[q->partition], shards));
        return http_reply_json(q, 200, json);
}

static int create_topic(struct http_request *q, drmq_client *c) {
        struct drmq_topic_setting settings[TOPIC_SETTINGS];
        uint64_t n_partitions = 0, n_replicas = 0;
        const char *group = NULL;
        bool is_rack_aware = false;
        int r, n_settings;

        if (http_json_settings(q,
                               topic_setting_defs,
                               TOPIC_SETTINGS,
                               "num_partitions replication_factor rack_awareness group") < 0 ||
            http_json_string(q, "group", &group) < 0 ||
            http_json_uint(q, "num_partitions", 1, PARTITIONS_MAX, &n_partitions) < 0 ||
            http_json_uint(q, "replication_factor", 1, INT32_MAX, &n_replicas) < 0 ||
            http_json_bool(q, "rack_awareness", &is_rack_aware) < 0)
                return -EINVAL;
        n_settings = topic_settings_from_json(q, settings);
        if (n_settings < 0)
                return n_settings;
        if (group && !group_name_is_valid(group))
                return http_fail(q, 400, "\"group\" is not a valid name: " GROUP_NAME_RULE ".");
        if (n_replicas > REPLICAS_MAX)
                return http_fail(q, 422, "A replication_factor can be at most %u.", REPLICAS_MAX);

        r = client_topics_create(c,
                                 &(const char *){ q->topic },
                                 1,
                                 (uint32_t) n_partitions,
                                 /* if_missing= */ false,
                                 (struct topic_options){ NULL,
                                                         (uint32_t) n_replicas,
                                                         is_rack_aware,
                                                         group,
                                                         http_header(q, "Drmq-Only-Sends") != NULL,
                                                         http_header(q, "Drmq-Tasks") != NULL },
                                 settings,
                                 (size_t) n_settings,
                                 /* ret_results= */ NULL);
        if (r < 0)
                return r;
        if (group)
                (void) client_await_group(c, q->topic, group, /* rival= */ NULL);
        /* The topic exists even if one of its shards cannot be asked right now. */
        r = reply_with_topic(q,
                             c,
                             201,
                             n_replicas == 1 || n_replicas == 2
                                     ? FEW_REPLICAS
                                     : topic_request_warning(settings, (size_t) n_settings));
        return r < 0 ? http_reply_json(q, 201, json_pack("{ss}", "name", q->topic)) : 0;
}

static int delete_topic(struct http_request *q, drmq_client *c) {
        _cleanup_(dead_names_done) struct dead_names letters = {};
        const char *flag = http_query(q, "dead_letters") ?: "false";
        int watched, r;

        if (!streq(flag, "true") && !streq(flag, "false"))
                return http_fail(q, 400, "The parameter \"dead_letters\" must be true or false.");
        watched = dead_topic_is_watched(c, q->topic);
        r = watched < 0 ? watched : dead_names_load(c, &letters);
        if (r >= 0)
                r = dead_names_delete_topic(
                        c, &letters, q->topic, /* version= */ 0, streq(flag, "true"));
        if (r == -ENOTEMPTY)
                return http_fail(
                        q,
                        409,
                        "%s. Retry or delete them first, or delete them with the topic (dead_letters=true, or drmqctl's --dead-letters).",
                        drmq_client_error(c));
        if (r >= 0 && watched) {
                const int k = dead_topic_watch(c, q->topic, /* with_existing= */ true);

                if (k < 0 && k != -ENOENT)
                        return http_fail_errno(q, k, "The topic " DEAD_WATCH_LOST_TEXT ".");
        }
        return r < 0 ? r : http_reply_empty(q, 204);
}

static const struct route routes[] = {
        { "GET", "/topics", .work = list_topics },
        { "GET", "/topics/{topic}", .work = get_topic },
        { "POST", "/topics/{topic}", .work = create_topic },
        { "DELETE", "/topics/{topic}", .work = delete_topic },
        { "GET", "/topics/{topic}/partitions/{partition}", .work = get_partition },
        {},
};

const struct area topics_area = { .routes = routes };
