/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for cold storage. */

#include "cli/cold-summary.h"
#include "drmq-gateway/server/areas.h"

static json_t *number(uint64_t value) {
        return json_integer((json_int_t) value);
}

static json_t *number_or_null(uint64_t value) {
        return value > 0 ? number(value) : json_null();
}

/* clang-format off */
static json_t *figures_json(const struct drmq_cold_shard *s, const char *state) {
        return json_pack("{ss so so so so so so so ss?}",
                         "state", state,
                         "local_bytes", number(s->local_bytes),
                         "cold_bytes", number(s->cold_bytes),
                         "objects", number(s->n_objects),
                         "pending_bytes", number(s->pending_bytes),
                         "upload_lag_ms", number(s->lag_usec / USEC_PER_MSEC),
                         "garbage_bytes", number(s->garbage_bytes),
                         "errors", number(s->n_errors),
                         "failure", s->failure);
}

static json_t *topic_json(const struct drmq_cold_topic *t) {
        return json_pack("{ss so so so}",
                         "topic", t->name,
                         "local_bytes", number(t->local_bytes),
                         "cold_bytes", number(t->cold_bytes),
                         "pending_bytes", number(t->pending_bytes));
}

static json_t *node_json(const struct drmq_cold_node *n) {
        return json_pack("{so ss? ss?}", "id", number(n->node_id), "url", n->url, "failure", n->failure);
}
/* clang-format on */

static json_t *shard_json(const struct drmq_cold_shard *s) {
        json_t *json = figures_json(s, cold_shard_state(s));
        int r;

        r = json_object_set_new(json, "shard", number(s->shard));
        r |= json_object_set_new(json, "leader", number_or_null(s->leader_node_id));
        r |= json_object_set_new(json, "saved_ms", number_or_null((uint64_t) s->checkpoint_ms));
        if (r < 0)
                json_decref(TAKE_PTR(json));
        return json;
}

static json_t *info_json(const struct drmq_cold_info *info) {
        const struct cold_summary sum = cold_summarize(info);
        json_t *json = figures_json(&sum.all, sum.state);
        json_t *nodes = json_array(), *shards = json_array(), *topics = json_array();
        int r = 0;

        for (size_t i = 0; i < info->n_nodes; i++)
                r |= json_array_append_new(nodes, node_json(info->nodes + i));
        for (size_t i = 0; i < info->n_shards; i++)
                r |= json_array_append_new(shards, shard_json(info->shards + i));
        for (size_t i = 0; i < info->n_topics; i++)
                r |= json_array_append_new(topics, topic_json(info->topics + i));
        r |= json_object_set_new(json, "url", sum.url ? json_string(sum.url) : json_null());
        r |= json_object_set_new(json, "nodes", nodes);
        r |= json_object_set_new(json, "shards", shards);
        r |= json_object_set_new(json, "topics", topics);
        if (r < 0)
                json_decref(TAKE_PTR(json));
        return json;
}

static int get_status(struct http_request *q, drmq_client *c) {
        const struct drmq_cold_info *info;
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = drmq_cold_status(c, &info);
        return r < 0 ? r : http_reply_json(q, 200, info_json(info));
}

/* A flush may take hours, so the route does not hold a thread until it ends. */
static int flush(struct http_request *q, drmq_client *c) {
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = http_json(q, "");
        if (r >= 0)
                r = drmq_cold_flush(c, /* wait= */ false);
        return r < 0 ? r : http_reply_empty(q, 202);
}

static const struct route routes[] = {
        { "GET", "/admin/cold", .work = get_status },
        { "POST", "/admin/cold/flush", .work = flush },
        {},
};

const struct area cold_area = { .routes = routes };
