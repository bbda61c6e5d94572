/* SPDX-License-Identifier: Apache-2.0 */

/* The route that reports the balancer's plan. */

#include "drmq-gateway/api/balance.h"

#include "drmq-gateway/server/areas.h"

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
static json_t *node_json(const struct drmq_balance_node *n) {
        return json_pack("{so ss? ss ss sb so so so so so so sb so}",
                         "id", number(n->node_id),
                         "rack", n->rack,
                         "roles", n->roles,
                         "state", n->state,
                         "metadata_voter", n->is_metadata_voter,
                         "replicas", number(n->n_replicas),
                         "leaders", number(n->n_leaders),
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

static json_t *info_json(const struct drmq_balance_info *info, json_t *nodes, json_t *moves) {
        return json_pack("{ss sb so so so so so so so}",
                         "state", info->state,
                         "paused", info->is_paused,
                         "replica_spread", number(info->replica_spread),
                         "replace_after_ms", number_or_null(info->replace_after_usec / USEC_PER_MSEC,
                                                            info->replace_after_usec > 0),
                         "nodes", nodes,
                         "moves", moves,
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
                (void) json_array_append_new(nodes, node_json(info->nodes + i));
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

static const struct route routes[] = {
        { "GET", "/admin/balance", .work = get_balance },
        {},
};

const struct area balance_area = { .routes = routes };
