/* SPDX-License-Identifier: Apache-2.0 */

/* The routes that report the balancer's plan, and that have it change the replicas of topics. */

#include "drmq-gateway/api/balance.h"

#include "base/alloc.h"
#include "drmq-gateway/server/areas.h"

#define REPLICAS_MAX 7u
#define CHANGE_FIELDS "replication_factor rack_awareness allow_lowering"

static json_t *number(uint64_t value) {
        return json_integer((json_int_t) value);
}

static json_t *number_or_null(uint64_t value, bool is_known) {
        return is_known ? number(value) : json_null();
}

static json_t *numbers(const uint64_t *values, size_t n) {
        json_t *list = json_array();

        for (size_t i = 0; i < n; i++)
                (void) json_array_append_new(list, number(values[i]));
        return list;
}

/* clang-format off */
static json_t *node_json(const struct drmq_balance_node *n, uint64_t n_led) {
        return json_pack("{so ss? ss ss sb so so so so so so so sb so}",
                         "id", number(n->node_id),
                         "rack", n->rack,
                         "roles", n->roles,
                         "state", n->state,
                         "metadata_voter", n->is_metadata_voter,
                         "replicas", number(n->n_replicas),
                         "leaders", number(n->n_leaders),
                         "led_partitions", number(n_led),
                         "bytes", number(n->n_bytes),
                         "load_bytes_per_second", number(n->load),
                         "disk_bytes", number_or_null(n->disk_bytes, n->disk_bytes > 0),
                         "free_bytes", number_or_null(n->free_bytes, n->disk_bytes > 0),
                         "nearly_full", n->is_nearly_full,
                         "down_ms", number_or_null(n->down_usec / USEC_PER_MSEC, n->down_usec > 0));
}

static json_t *move_json(const struct drmq_balance_move *m) {
        return json_pack("{so ss so so ss ss so so}",
                         "shard", number(m->shard),
                         "kind", m->is_leadership ? "leader" : "replica",
                         "from", number_or_null(m->from_node_id, m->from_node_id > 0),
                         "to", number(m->to_node_id),
                         "reason", m->reason,
                         "state", m->is_running ? "running" : "planned",
                         "done_bytes", number(m->done_bytes),
                         "total_bytes", number(m->total_bytes));
}

static json_t *splits_json(const struct drmq_balance_info *info) {
        json_t *list = json_array();

        for (const struct drmq_balance_split *s = info->splits; s < info->splits + info->n_splits; s++)
                (void) json_array_append_new(list, json_pack("{so so so ss ss so so}",
                         "shard", number(s->shard),
                         "new_shard", number_or_null(s->new_shard, s->new_shard > 0),
                         "partitions", number(s->n_partitions),
                         "reason", s->reason,
                         "stage", s->stage,
                         "done_bytes", number(s->done_bytes),
                         "total_bytes", number(s->total_bytes)));
        return list;
}

static json_t *notes_json(const struct drmq_balance_info *info) {
        json_t *list = json_array();

        for (const struct drmq_balance_note *n = info->notes; n < info->notes + info->n_notes; n++)
                (void) json_array_append_new(list, json_pack("{so ss so ss? so}",
                         "shard", number(n->shard),
                         "kind", n->kind,
                         "text", json_lossy_string(n->text),
                         "topic", n->topic,
                         "partition", number_or_null(n->partition, n->topic)));
        return list;
}

static json_t *replicas_json(const char *name, const struct drmq_topic_replicas *t) {
        return json_pack("{ss so sb so so so so ss so so so}",
                         "name", name,
                         "replication_factor", number(t->n_replicas),
                         "rack_awareness", t->is_rack_aware,
                         "min_replicas", number(t->min_replicas),
                         "max_replicas", number(t->max_replicas),
                         "num_partitions", number(t->n_partitions),
                         "pending_partitions", number(t->n_pending),
                         "step", t->step,
                         "problem", t->problem ? json_lossy_string(t->problem) : json_null(),
                         "done_bytes", number(t->done_bytes),
                         "total_bytes", number(t->total_bytes));
}

static json_t *info_json(const struct drmq_balance_info *info, json_t *nodes, json_t *moves) {
        return json_pack("{ss sb so so so so so so so so so so}",
                         "state", info->state,
                         "paused", info->is_paused,
                         "replica_spread", number(info->replica_spread),
                         "replace_after_ms", number_or_null(info->replace_after_usec / USEC_PER_MSEC,
                                                            info->replace_after_usec > 0),
                         "nodes", nodes,
                         "moves", moves,
                         "splits", splits_json(info),
                         "notes", notes_json(info),
                         "pending_partitions", number(info->n_pending_partitions),
                         "pinned_shards", numbers(info->pinned_shards, info->n_pinned_shards),
                         "crowded_shards", numbers(info->crowded_shards, info->n_crowded_shards),
                         "degraded_shards", numbers(info->degraded_shards, info->n_degraded_shards));
}
/* clang-format on */

int balance_load(drmq_client *c, json_t **ret) {
        const struct drmq_balance_info *info;
        json_t *nodes, *moves;
        const int r = drmq_balance(c, &info);

        if (r < 0)
                return r;

        nodes = json_array();
        moves = json_array();
        for (size_t i = 0; i < info->n_nodes; i++)
                (void) json_array_append_new(nodes,
                                             node_json(info->nodes + i, info->n_led_partitions[i]));
        for (size_t i = 0; i < info->n_moves; i++)
                (void) json_array_append_new(moves, move_json(info->moves + i));
        *ret = info_json(info, nodes, moves);
        return *ret ? 0 : -ENOMEM;
}

static int get_balance(struct http_request *q, drmq_client *c) {
        json_t *balance;
        const int r = balance_load(c, &balance);

        return r < 0 ? r : http_reply_json(q, 200, balance);
}

static int get_replicas(struct http_request *q, drmq_client *c) {
        const struct drmq_topic_replicas *t;
        const int r = drmq_topics_replicas(c, &q->topic, 1, &t);

        return r < 0 ? r : http_reply_json(q, 200, replicas_json(q->topic, t));
}

static int
change_replicas(struct http_request *q, drmq_client *c, const char *const *names, size_t n) {
        bool is_rack_aware = false, may_lower = false;
        const struct drmq_topic_replicas *topics;
        uint64_t n_replicas = 0;
        unsigned flags = 0;
        int r;

        if (http_json_uint(q, "replication_factor", 1, INT32_MAX, &n_replicas) < 0 ||
            http_json_bool(q, "allow_lowering", &may_lower) < 0)
                return -EINVAL;
        r = http_json_bool(q, "rack_awareness", &is_rack_aware);
        if (r < 0)
                return r;
        if (r > 0)
                flags = is_rack_aware ? DRMQ_REPLICAS_RACK_AWARE : DRMQ_REPLICAS_NOT_RACK_AWARE;
        else if (n_replicas == 0)
                return http_fail(q, 400, "Give a replication_factor or rack_awareness.");
        if (n_replicas > REPLICAS_MAX)
                return http_fail(q, 422, "A replication_factor can be at most %u.", REPLICAS_MAX);

        r = drmq_topics_replicas(c, names, n, &topics);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n && n_replicas > 0 && !may_lower; i++)
                if (topics[i].max_replicas > n_replicas)
                        return http_fail(
                                q,
                                409,
                                "Topic \"%s\" has %u replicas. Lowering that deletes copies of its messages; confirm it with \"allow_lowering\": true.",
                                names[i],
                                topics[i].max_replicas);
        r = drmq_topics_set_replicas(c,
                                     names,
                                     n,
                                     (uint32_t) n_replicas,
                                     flags | (may_lower ? DRMQ_REPLICAS_MAY_LOWER : 0));
        return r < 0 ? r : http_reply_empty(q, 202);
}

static int put_replicas(struct http_request *q, drmq_client *c) {
        return http_json(q, CHANGE_FIELDS) < 0 ? -EINVAL : change_replicas(q, c, &q->topic, 1);
}

static int post_replicas(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) const char **names = NULL;
        const json_t *list;
        size_t n = 0;

        if (http_json(q, "topics " CHANGE_FIELDS) < 0)
                return -EINVAL;
        list = json_object_get(q->json, "topics");
        names = new (const char *, json_array_size(list) + 1);
        if (!names)
                return -ENOMEM;
        while ((names[n] = json_string_value(json_array_get(list, n))) &&
               strlen(names[n]) == json_string_length(json_array_get(list, n)))
                n++;
        if (n == 0 || n < json_array_size(list))
                return http_fail(q, 400, "The field \"topics\" must be a list of topic names.");
        return change_replicas(q, c, names, n);
}

static const struct route routes[] = {
        { "GET", "/admin/balance", .work = get_balance },
        { "GET", "/topics/{topic}/replicas", .work = get_replicas },
        { "PUT", "/topics/{topic}/replicas", .work = put_replicas },
        { "POST", "/admin/topic-replicas", .work = post_replicas },
        {},
};

const struct area balance_area = { .routes = routes };
