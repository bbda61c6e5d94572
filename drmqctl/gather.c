/* SPDX-License-Identifier: Apache-2.0 */

/* Asking one node, and then those that lead what it does not. */

#include "drmqctl/gather.h"

#include "base/alloc.h"
#include "base/logging.h"
#include "base/time.h"
#include "cli/connect.h"

/* A node that does not answer so soon is left out: one that is up may be busy, or its name takes a second
 * to look up. Where one of those is out of reach from here all may be. */
#define UP_USEC (2 * USEC_PER_SEC)
#define DOWN_USEC (500 * USEC_PER_MSEC)

struct gathering *gathering_free(struct gathering *g) {
        if (!g)
                return NULL;

        for (size_t i = 0; i < g->n_nodes; i++) {
                mem_free(g->nodes[i].address);
                mem_free(g->nodes[i].state);
        }
        for (size_t i = 0; i < g->n_clients; i++)
                drmq_client_free(g->clients[i]);
        mem_free(g->clients);
        mem_free(g->nodes);
        mem_free(g->shards);
        return mem_free(g);
}

const struct gathered_node *gathering_node(const struct gathering *g, uint64_t node_id) {
        assert(g);

        for (size_t i = 0; i < g->n_nodes; i++)
                if (g->nodes[i].node_id == node_id)
                        return g->nodes + i;
        return NULL;
}

static int take_nodes(struct gathering *g, const struct drmq_cluster_info *info) {
        g->node_id = info->node_id;
        g->nodes = new0(struct gathered_node, info->n_nodes + 1);
        g->clients = new0(drmq_client *, info->n_nodes + 1);
        if (!g->nodes || !g->clients)
                return log_oom();

        for (; g->n_nodes < info->n_nodes; g->n_nodes++) {
                const struct drmq_cluster_node *n = info->nodes + g->n_nodes;

                g->nodes[g->n_nodes] = (struct gathered_node){
                        .node_id = n->node_id,
                        .incarnation = n->incarnation,
                        .address = mem_strdup(n->address),
                        .state = mem_strdup(n->state),
                        .is_up = n->is_up,
                        .is_data_only =
                                info->labels && streq(info->labels[g->n_nodes].roles, "data"),
                        .is_metadata_only =
                                info->labels && streq(info->labels[g->n_nodes].roles, "metadata"),
                        .has_rack = info->labels && info->labels[g->n_nodes].rack[0],
                };
                if (!g->nodes[g->n_nodes].address || !g->nodes[g->n_nodes].state) {
                        g->n_nodes++; /* for gathering_free() */
                        return log_oom();
                }
        }
        return 0;
}

/* A new, empty replica of a data shard knows no leader until the leader adds it. That says nothing about the
 * shard's quorum, so the other nodes are asked as if there were no replica. */
static bool has_replica(const struct drmq_shard_view *view) {
        return view->role[0] && (view->shard == 0 || view->term > 0);
}

/* Whether that says more of who leads the shard: one that hears no leader may be cut off, or have
 * just come back, whatever its term. */
static bool knows_better(const struct drmq_shard_view *view, const struct gathered_shard *s) {
        if ((view->leader > 0) != (s->leader_node_id > 0))
                return view->leader > 0;
        return view->term > s->term;
}

/* What a node says of the shards that it leads; and, of those that the first node has no replica
 * of, who leads them. */
static void take_views(struct gathering *g, const struct drmq_shard_view *views, size_t n) {
        for (size_t i = 0; i < n; i++)
                for (size_t k = 0; k < g->n_shards; k++) {
                        struct gathered_shard *s = g->shards + k;

                        if (s->view->shard != views[i].shard)
                                continue;
                        if (!has_replica(s->view) && knows_better(views + i, s)) {
                                s->leader_node_id = views[i].leader;
                                s->term = views[i].term;
                        }
                        if (streq(views[i].role, "leader") &&
                            (!s->leader || views[i].term > s->leader->term))
                                s->leader = views + i;
                }
}

static void ask_node(struct gathering *g, uint64_t node_id, bool *asked) {
        const struct gathered_node *n = gathering_node(g, node_id);
        const struct drmq_shard_view *views;
        drmq_client *c;
        size_t n_views;

        if (!n || asked[n - g->nodes] || !n->address[0])
                return;
        asked[n - g->nodes] = true;

        if (connect_other(n->address, &c) < 0)
                return;
        g->clients[g->n_clients++] = c;
        if (drmq_client_set_timeout(c, n->is_up && !g->has_silent ? UP_USEC : DOWN_USEC) < 0 ||
            drmq_shards(c, &views, &n_views, /* ret_node_id= */ NULL) < 0) {
                g->has_silent = g->has_silent || n->is_up;
                return;
        }
        take_views(g, views, n_views);
}

/* Whether the first node has said already that there is no quorum: then that is to be told soon, and
 * the others may be out of reach. */
static bool has_no_quorum(const struct gathering *g) {
        for (size_t i = 0; i < g->n_shards; i++)
                if (has_replica(g->shards[i].view) && g->shards[i].leader_node_id == 0)
                        return true;
        return false;
}

static int ask_others(struct gathering *g) {
        _cleanup_(mem_freep) bool *asked = NULL;

        g->is_first_only = has_no_quorum(g);
        if (g->is_first_only)
                return 0;
        asked = new0(bool, g->n_nodes + 1);
        if (!asked)
                return log_oom();

        for (size_t i = 0; i < g->n_nodes; i++)
                asked[i] = g->nodes[i].node_id == g->node_id;
        for (size_t i = 0; i < g->n_shards; i++) {
                const struct gathered_shard *s = g->shards + i;

                if (has_replica(s->view))
                        ask_node(g, s->leader_node_id, asked);
                else
                        for (size_t k = 0; k < s->view->n_nodes && !s->leader; k++)
                                ask_node(g, s->view->nodes[k], asked);
                if (!s->leader)
                        ask_node(g, s->leader_node_id, asked);
        }
        return 0;
}

int gathering_new(drmq_client *c, const uint64_t *only_shard, struct gathering **ret) {
        _cleanup_(gathering_freep) struct gathering *g = new0(struct gathering, 1);
        const struct drmq_cluster_info *info;
        const struct drmq_shard_view *views;
        size_t n;
        int r;

        assert(c);
        assert(ret);

        if (!g)
                return log_oom();

        r = drmq_nodes(c, &info);
        if (r < 0)
                return connect_error(c, r, "Cannot list nodes");
        r = take_nodes(g, info);
        if (r < 0)
                return r;

        r = drmq_shards(c, &views, &n, &g->node_id);
        if (r < 0)
                return connect_error(c, r, "Cannot list shards");
        g->shards = new0(struct gathered_shard, n + 1);
        if (!g->shards)
                return log_oom();
        for (size_t i = 0; i < n; i++)
                if (!only_shard || views[i].shard == *only_shard)
                        g->shards[g->n_shards++] = (struct gathered_shard){
                                .view = views + i,
                                .leader_node_id = views[i].leader,
                                .term = views[i].term,
                        };
        take_views(g, views, n);
        r = ask_others(g);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(g);
        return 0;
}
