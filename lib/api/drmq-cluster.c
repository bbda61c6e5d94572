/* SPDX-License-Identifier: Apache-2.0 */

/* The cluster: its nodes and shards, how they are, and what can be changed of them. Each function is
 * a call, whose answer becomes structs of drmq.h. */

#include "api/api.h"

/* How long one poll waits at most: a node that has gone is missed then. */
#define WATCH_USEC_MAX (10 * USEC_PER_SEC)

/* A copy of @n numbers; NULL: no memory. */
static const uint64_t *keep_numbers(drmq_client *c, const uint64_t *from, size_t n) {
        uint64_t *to = client_keep(c, MAX(n, (size_t) 1) * sizeof(uint64_t));

        if (to && n > 0)
                memcpy(to, from, n * sizeof(uint64_t));
        return to;
}

/* ---- Nodes ---- */

struct nodes {
        drmq_client *client;
        struct drmq_cluster_info *info;
};

static int
take_node(drmq_client *c, const Drmq__Proto__ClusterNode *m, struct drmq_cluster_node *n) {
        *n = (struct drmq_cluster_node){
                .node_id = m->id,
                .incarnation = m->incarnation,
                .address = client_keep_address(c, m->address),
                .state = client_keep_string(c, m->state),
                .version = client_keep_string(c, m->version),
                .refused = client_keep_string(c, m->refused),
                .is_up = m->is_up,
                .feature_level = m->feature_level_max,
                .link_usec = m->link_usec,
                .heard_usec = m->heard_usec,
                .rtt_usec = m->rtt_usec,
                .received_bytes = m->received_bytes,
                .sent_bytes = m->sent_bytes,
                .has_hears = m->has_hears,
                .hears = keep_numbers(c, m->hears, m->n_hears),
                .n_hears = m->n_hears,
        };
        return n->address && n->state && n->version && n->refused && n->hears ? 0
                                                                              : client_no_memory(c);
}

static int
take_labels(drmq_client *c, const Drmq__Proto__ClusterNode *m, struct drmq_node_labels *l) {
        static const char *const roles[] = { "metadata,data", "metadata", "data" };

        l->rack = client_keep_string(c, m->rack);
        l->roles = m->only_role < ELEMENTSOF(roles) ? roles[m->only_role] : "";
        return l->rack ? 0 : client_no_memory(c);
}

static int on_nodes(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__NodesResponse *m = (const void *) answer;
        struct nodes *ns = userdata;
        drmq_client *c = ns->client;
        struct drmq_cluster_node *nodes;
        struct drmq_node_labels *labels;

        if (r < 0)
                return r;
        if (m->cluster_id.len != sizeof(ns->info->cluster_id))
                return client_no_sense(c);

        if (c->is_answer_local && client_trust(c, m->tls_ca) < 0)
                return client_no_memory(c);

        ns->info = client_keep(c, sizeof(*ns->info));
        nodes = client_keep(c, (m->n_node + 1) * sizeof(*nodes));
        labels = client_keep(c, (m->n_node + 1) * sizeof(*labels));
        if (!ns->info || !nodes || !labels)
                return client_no_memory(c);
        for (size_t i = 0; i < m->n_node; i++) {
                r = take_node(c, m->node[i], nodes + i);
                if (r >= 0)
                        r = take_labels(c, m->node[i], labels + i);
                if (r < 0)
                        return r;
        }
        *ns->info = (struct drmq_cluster_info){
                .node_id = m->node_id,
                .feature_level = m->feature_level,
                .n_nodes = m->n_node,
                .nodes = nodes,
                .ignores_peers = m->ignores_peers,
                .labels = labels,
        };
        memcpy(ns->info->cluster_id, m->cluster_id.data, sizeof(ns->info->cluster_id));
        return 0;
}

_public_ int drmq_nodes(drmq_client *c, const struct drmq_cluster_info **ret) {
        Drmq__Proto__NodesRequest m = DRMQ__PROTO__NODES_REQUEST__INIT;
        struct nodes ns = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);

        client_forget(c);
        r = client_call(c, FRAME_NODES, &m, on_nodes, &ns);
        if (r < 0)
                return r;

        *ret = ns.info;
        return 0;
}

/* ---- Shards ---- */

struct shards {
        drmq_client *client;
        struct drmq_shard_view *views;
        size_t n;
        uint64_t node_id;
};

static int
take_members(drmq_client *c, const Drmq__Proto__ShardView *m, struct drmq_shard_view *view) {
        struct drmq_member_info *members = client_keep(c, (m->n_member + 1) * sizeof(*members));

        if (!members)
                return client_no_memory(c);

        for (size_t i = 0; i < m->n_member; i++) {
                const Drmq__Proto__ShardMember *p = m->member[i];

                members[i] = (struct drmq_member_info){
                        .node_id = p->node_id,
                        .incarnation = p->incarnation,
                        .is_voter = p->is_voter,
                        .is_old_voter = p->is_old_voter,
                        .is_learner = p->is_learner,
                        .state = client_keep_string(c, p->state),
                        .match_index = p->match_index,
                        .commit_index = p->commit_index,
                        .lag_entries = p->lag_entries,
                        .lag_bytes = p->lag_bytes,
                        .lag_usec = p->lag_usec,
                        .heard_usec = p->heard_usec,
                        .is_active = p->is_active,
                        .inflight_bytes = p->inflight_bytes,
                        .is_short_of_space = p->is_short_of_space,
                        .is_damaged = p->is_damaged,
                };
                if (!members[i].state)
                        return client_no_memory(c);
        }
        view->members = members;
        view->n_members = m->n_member;
        return 0;
}

static int
take_elections(drmq_client *c, const Drmq__Proto__ShardView *m, struct drmq_shard_view *view) {
        struct drmq_cause_count *counts = client_keep(c, (m->n_election + 1) * sizeof(*counts));

        if (!counts)
                return client_no_memory(c);

        for (size_t i = 0; i < m->n_election; i++) {
                counts[i] = (struct drmq_cause_count){
                        .cause = client_keep_string(c, m->election[i]->cause),
                        .n = m->election[i]->n,
                };
                if (!counts[i].cause)
                        return client_no_memory(c);
        }
        view->elections = counts;
        view->n_elections = m->n_election;
        return 0;
}

static int take_view(drmq_client *c, const Drmq__Proto__ShardView *m, struct drmq_shard_view *v) {
        int r;

        *v = (struct drmq_shard_view){
                .shard = m->shard,
                .role = client_keep_string(c, m->role),
                .leader = m->leader_node_id,
                .term = m->term,
                .last_index = m->last_index,
                .last_term = m->last_term,
                .commit_index = m->commit_index,
                .applied_index = m->applied_index,
                .no_quorum_usec = m->no_quorum_usec,
                .no_quorum_total_usec = m->no_quorum_total_usec,
                .n_below_majority = m->n_below_majority,
                .n_replicas = m->n_replicas,
                .is_being_made = m->is_being_made,
                .is_changing = m->is_changing,
                .is_on_demand = m->is_on_demand,
                .is_rack_aware = m->is_rack_aware,
                .n_nodes = m->n_node,
                .nodes = keep_numbers(c, m->node, m->n_node),
        };
        if (!v->role || !v->nodes)
                return client_no_memory(c);
        r = take_members(c, m, v);
        return r < 0 ? r : take_elections(c, m, v);
}

static int on_shards(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ShardsResponse *m = (const void *) answer;
        struct shards *s = userdata;

        if (r < 0)
                return r;

        s->views = client_keep(s->client, (m->n_shard + 1) * sizeof(*s->views));
        if (!s->views)
                return client_no_memory(s->client);
        for (size_t i = 0; i < m->n_shard; i++) {
                r = take_view(s->client, m->shard[i], s->views + i);
                if (r < 0)
                        return r;
        }
        s->n = m->n_shard;
        s->node_id = m->node_id;
        return 0;
}

struct shortfalls {
        drmq_client *client;
        struct drmq_shortfall *all;
        size_t n;
};

static int on_shortfalls(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ShardsResponse *m = (const void *) answer;
        struct shortfalls *s = userdata;

        if (r < 0)
                return r;

        s->all = client_keep(s->client, (m->n_shortfall + 1) * sizeof(*s->all));
        if (!s->all)
                return client_no_memory(s->client);
        for (s->n = 0; s->n < m->n_shortfall; s->n++) {
                s->all[s->n].shard = m->shortfall[s->n]->shard;
                s->all[s->n].text = client_keep_string(s->client, m->shortfall[s->n]->text);
                if (!s->all[s->n].text)
                        return client_no_memory(s->client);
        }
        return 0;
}

_public_ int drmq_shortfalls(drmq_client *c,
                             uint64_t without_node_id,
                             const struct drmq_shortfall **ret,
                             size_t *ret_n) {
        Drmq__Proto__ShardsRequest m = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        struct shortfalls s = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret && ret_n, -EINVAL);

        client_forget(c);
        m.without_node_id = without_node_id;
        r = client_call(c, FRAME_SHARDS, &m, on_shortfalls, &s);
        if (r < 0)
                return r;

        *ret = s.all;
        *ret_n = s.n;
        return 0;
}

_public_ int drmq_shards(drmq_client *c,
                         const struct drmq_shard_view **ret,
                         size_t *ret_n,
                         uint64_t *ret_node_id) {
        Drmq__Proto__ShardsRequest m = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        struct shards s = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);
        assert_return(ret_n, -EINVAL);

        client_forget(c);
        r = client_call(c, FRAME_SHARDS, &m, on_shards, &s);
        if (r < 0)
                return r;

        *ret = s.views;
        *ret_n = s.n;
        if (ret_node_id)
                *ret_node_id = s.node_id;
        return 0;
}

/* ---- Changes ---- */

static int
change_node(drmq_client *c, Drmq__Proto__NodeChange change, uint64_t node_id, const char *address) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        client_forget(c);
        m.change = change;
        m.node_id = node_id;
        m.address = (char *) address;
        m.call = client_new_call(c);
        return client_call(c,
                           FRAME_NODE_CHANGE,
                           &m,
                           /* on_answer= */ NULL,
                           /* userdata= */ NULL);
}

_public_ int drmq_node_add(drmq_client *c, uint64_t node_id, const char *address) {
        assert_return(c, -EINVAL);
        assert_return(node_id > 0 && address, -EINVAL);

        return change_node(c, DRMQ__PROTO__NODE_CHANGE__NODE_ADD, node_id, address);
}

_public_ int drmq_node_remove(drmq_client *c, uint64_t node_id) {
        assert_return(c, -EINVAL);
        assert_return(node_id > 0, -EINVAL);

        return change_node(c, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE, node_id, "");
}

_public_ int drmq_node_drain(drmq_client *c, uint64_t node_id, bool on) {
        assert_return(c, -EINVAL);
        assert_return(node_id > 0, -EINVAL);

        return change_node(c,
                           on ? DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN
                              : DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN,
                           node_id,
                           "");
}

_public_ int drmq_node_replace(drmq_client *c, uint64_t node_id, const char *address) {
        assert_return(c, -EINVAL);
        assert_return(node_id > 0 && address, -EINVAL);

        return change_node(c, DRMQ__PROTO__NODE_CHANGE__NODE_REPLACE, node_id, address);
}

static int on_shard_added(int r, const ProtobufCMessage *answer, void *userdata) {
        if (r >= 0)
                *(uint64_t *) userdata = ((const Drmq__Proto__ShardAddResponse *) answer)->shard;
        return r;
}

_public_ int drmq_shard_add(drmq_client *c, uint32_t n_replicas, uint64_t *ret_shard) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        uint64_t shard = 0;
        int r;

        assert_return(c, -EINVAL);

        client_forget(c);
        m.replicas = n_replicas;
        m.token = io_random_u64(c->io) | 1; /* asking again makes no second one */
        r = client_call(c, FRAME_SHARD_ADD, &m, on_shard_added, &shard);
        if (r < 0)
                return r;

        if (ret_shard)
                *ret_shard = shard;
        return 0;
}

_public_ int drmq_shard_set_replicas(drmq_client *c, uint64_t shard, uint32_t n_replicas) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;

        assert_return(c, -EINVAL);
        assert_return(n_replicas > 0, -EINVAL);

        client_forget(c);
        m.shard = shard;
        m.replicas = n_replicas;
        m.call = client_new_call(c);
        return client_call(c,
                           FRAME_SHARD_CHANGE,
                           &m,
                           /* on_answer= */ NULL,
                           /* userdata= */ NULL);
}

static int on_split(int r, const ProtobufCMessage *answer, void *userdata) {
        if (r >= 0 && userdata)
                *(uint64_t *) userdata = ((const Drmq__Proto__SplitResponse *) answer)->shard;
        return r;
}

static int call_split(drmq_client *c, Drmq__Proto__SplitRequest *m, uint64_t *ret_shard) {
        client_forget(c);
        m->call = client_new_call(c);
        return client_call(c, FRAME_SPLIT, m, on_split, ret_shard);
}

_public_ int drmq_shard_split(drmq_client *c,
                              uint64_t shard,
                              const uint64_t *partition_ids,
                              size_t n,
                              uint32_t n_replicas,
                              uint64_t *ret_shard) {
        Drmq__Proto__SplitRequest m = DRMQ__PROTO__SPLIT_REQUEST__INIT;

        assert_return(c, -EINVAL);
        assert_return(partition_ids && n > 0, -EINVAL);

        m.shard = shard;
        m.partition_id = (uint64_t *) partition_ids;
        m.n_partition_id = n;
        m.replicas = n_replicas;
        return call_split(c, &m, ret_shard);
}

_public_ int drmq_shard_cancel_split(drmq_client *c, uint64_t shard) {
        Drmq__Proto__SplitRequest m = DRMQ__PROTO__SPLIT_REQUEST__INIT;

        assert_return(c, -EINVAL);

        m.shard = shard;
        m.cancel = true;
        return call_split(c, &m, /* ret_shard= */ NULL);
}

static int on_transferred(int r, const ProtobufCMessage *answer, void *userdata) {
        if (r >= 0)
                *(uint64_t *) userdata =
                        ((const Drmq__Proto__TransferLeaderResponse *) answer)->leader_node_id;
        return r;
}

_public_ int
drmq_leader_transfer(drmq_client *c, uint64_t shard, uint64_t to, uint64_t *ret_leader) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        uint64_t leader = 0;
        int r;

        assert_return(c, -EINVAL);

        client_forget(c);
        m.shard = shard;
        m.to_node_id = to;
        r = client_call_to(c, shard, FRAME_TRANSFER_LEADER, &m, on_transferred, &leader);
        if (r < 0)
                return r;

        if (ret_leader)
                *ret_leader = leader;
        return 0;
}

/* ---- Watching ---- */

struct events {
        drmq_client *client;
        struct drmq_watch at;
        struct drmq_event *events;
        size_t n;
};

static int on_events(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__WatchResponse *m = (const void *) answer;
        struct events *es = userdata;
        drmq_client *c = es->client;

        if (r < 0)
                return r;

        es->events = client_keep(c, (m->n_event + 1) * sizeof(*es->events));
        if (!es->events)
                return client_no_memory(c);
        for (size_t i = 0; i < m->n_event; i++) {
                const Drmq__Proto__ClusterEvent *e = m->event[i];

                es->events[i] = (struct drmq_event){
                        .number = e->number,
                        .time_ms = e->time_ms,
                        .kind = client_keep_string(c, e->kind),
                        .has_shard = e->has_shard,
                        .shard = e->shard,
                        .node_id = e->node_id,
                        .term = e->term,
                        .text = client_keep_string(c, e->text),
                };
                if (!es->events[i].kind || !es->events[i].text)
                        return client_no_memory(c);
        }
        es->n = m->n_event;
        es->at = (struct drmq_watch){ .life = m->life, .number = m->last };
        return 0;
}

_public_ int drmq_cluster_watch(drmq_client *c,
                                struct drmq_watch *w,
                                uint64_t timeout_usec,
                                const struct drmq_event **ret,
                                size_t *ret_n) {
        Drmq__Proto__WatchRequest m = DRMQ__PROTO__WATCH_REQUEST__INIT;
        struct events es = { .client = c };
        usec_t begun, wait, longest;
        int r;

        assert_return(c, -EINVAL);
        assert_return(w, -EINVAL);
        assert_return(ret, -EINVAL);
        assert_return(ret_n, -EINVAL);

        begun = io_now(c->io);
        longest = MIN(WATCH_USEC_MAX, c->timeout_usec / 2);
        do {
                wait = usec_sub(timeout_usec, usec_sub(io_now(c->io), begun));
                client_forget(c);
                m.life = w->life;
                m.after = w->number;
                m.wait_ms = (uint32_t) (MIN(wait, longest) / USEC_PER_MSEC);
                r = client_call(c, FRAME_WATCH, &m, on_events, &es);
                if (r < 0)
                        return r;
                *w = es.at;
        } while (es.n == 0 && usec_sub(timeout_usec, usec_sub(io_now(c->io), begun)) > 0);

        *ret = es.events;
        *ret_n = es.n;
        return 0;
}
