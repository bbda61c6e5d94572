/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/api/replicas.h"

#include "cli/connect.h"
#include "cli/in-sync.h"

#include "drmq-gateway/backend/backend.h"

json_t *replicas_find(json_t *shards, uint64_t shard) {
        for (size_t i = 0; i < json_array_size(shards); i++)
                if (json_integer_value(json_object_get(json_array_get(shards, i), "shard")) ==
                    (json_int_t) shard)
                        return json_array_get(shards, i);
        return NULL;
}

static void append_id(json_t *list, uint64_t id) {
        (void) json_array_append_new(list, json_integer((json_int_t) id));
}

static json_t *shard_to_json(const struct drmq_shard_view *s) {
        json_t *replicas = json_array(), *in_sync = json_array(), *learners = json_array(),
               *target = json_array(), *impaired = json_array();

        for (const struct drmq_member_info *m = s->members; m < s->members + s->n_members; m++) {
                append_id(member_is_replica(m) ? replicas : learners, m->node_id);
                if (member_is_in_sync(m))
                        append_id(in_sync, m->node_id);
                if (m->is_damaged || m->is_short_of_space)
                        append_id(impaired, m->node_id);
        }
        /* Shard 0 has no target: it is on every node, and its record lists only the first nodes. */
        for (size_t i = 0; s->shard != 0 && i < s->n_nodes; i++)
                append_id(target, s->nodes[i]);
        /* A node without a replica knows only the target. */
        if (s->n_members == 0)
                (void) json_array_extend(replicas, target);
        if (json_array_size(target) == 0)
                (void) json_array_extend(target, replicas);
        return json_pack("{sI sI so so so so so so}",
                         "shard",
                         (json_int_t) s->shard,
                         "term",
                         (json_int_t) s->term,
                         "leader",
                         s->leader ? json_integer((json_int_t) s->leader) : json_null(),
                         "replicas",
                         replicas,
                         "in_sync",
                         in_sync,
                         "learners",
                         learners,
                         "target",
                         target,
                         "impaired",
                         impaired);
}

/* Whether the node leads a shard, or holds one whose leader is not known yet. */
static bool may_lead_any(json_t *shards, uint64_t node_id) {
        for (size_t i = 0; i < json_array_size(shards); i++) {
                json_t *shard = json_array_get(shards, i);
                json_t *leader = json_object_get(shard, "leader");
                json_t *target = json_object_get(shard, "target");

                if (json_integer_value(leader) == (json_int_t) node_id)
                        return true;
                for (size_t k = 0; json_is_null(leader) && k < json_array_size(target); k++)
                        if (json_integer_value(json_array_get(target, k)) == (json_int_t) node_id)
                                return true;
        }
        return false;
}

static void
ask_leader(struct http_request *q, const struct drmq_cluster_node *node, json_t *shards) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct drmq_shard_view *views;
        uint64_t node_id;
        size_t n;

        if (backend_open_node(q, node->address, &c) < 0 ||
            drmq_shards(c, &views, &n, &node_id) < 0 || node_id != node->node_id)
                return;
        for (size_t i = 0; i < n; i++)
                if (views[i].leader == node_id)
                        (void) json_object_update_new(replicas_find(shards, views[i].shard),
                                                      shard_to_json(&views[i]));
}

int replicas_load(struct http_request *q, drmq_client *c, json_t **ret) {
        const struct drmq_cluster_info *cluster;
        const struct drmq_shard_view *views;
        json_auto_t *shards = json_array();
        uint64_t node_id;
        size_t n = 0;
        int r;

        r = drmq_shards(c, &views, &n, &node_id);
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (json_array_append_new(shards, shard_to_json(&views[i])) < 0)
                        r = -ENOMEM;
        if (r >= 0)
                r = drmq_nodes(c, &cluster);
        if (r < 0)
                return r;

        for (const struct drmq_cluster_node *node = cluster->nodes;
             node < cluster->nodes + cluster->n_nodes;
             node++)
                if (node->node_id != node_id && node->is_up && may_lead_any(shards, node->node_id))
                        ask_leader(q, node, shards);
        *ret = TAKE_PTR(shards);
        return 0;
}
