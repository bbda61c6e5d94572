/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/mesh.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/gossip.h"

#define SEARCH_USEC (2 * USEC_PER_SEC) /* I1 */
#define SEARCH_NODES 5u

struct mesh {
        struct broker *broker;
        struct gossip *gossip;
        struct io_timer timer;
        uint64_t mesh_nodes;
        bool is_large;
        bool is_touched;
        size_t n_links;
        uint64_t admitted_by; /* to a large cluster, until shard 0 lists this node here; else 0 */
        usec_t search_usec;   /* I1: the next turn; USEC_INFINITY if all replicas have a leader */
        uint64_t searched[SEARCH_NODES]; /* in this turn */
        size_t next_searched;
};

/* The nodes with which this one shares a shard. */
struct partners {
        uint64_t ids[CLUSTER_NODES_MAX];
        size_t n;
};

static bool partners_have(const struct partners *p, uint64_t id) {
        for (size_t i = 0; i < p->n; i++)
                if (p->ids[i] == id)
                        return true;
        return false;
}

static void partners_add(struct partners *p, uint64_t id) {
        if (p->n < ELEMENTSOF(p->ids) && !partners_have(p, id))
                p->ids[p->n++] = id;
}

static void partners_add_members(struct partners *p, const struct raft_membership *m) {
        for (unsigned i = 0; i < m->n; i++)
                partners_add(p, m->members[i].node_id);
}

static void find_partners(const struct broker *b, struct partners *ret) {
        const uint64_t self = b->shard_config.node_id;

        ret->n = 0;
        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const struct cluster_shard *c = CONTAINER_OF(i, struct cluster_shard, by_number);
                const struct shard *s = broker_find_shard(b, c->number);

                if (c->number == SHARD_METADATA ||
                    (!s && !cluster_shard_has(c, self) && !cluster_shard_is_founder(c, self)))
                        continue;
                for (unsigned k = 0; k < c->n_nodes; k++)
                        partners_add(ret, c->nodes[k]);
                for (unsigned k = 0; k < c->n_founders; k++)
                        partners_add(ret, c->founders[k].node_id);
                if (s && s->raft) {
                        partners_add_members(ret, raft_membership(s->raft));
                        partners_add_members(ret, raft_committed_membership(s->raft));
                }
        }
}

static bool votes_in(const struct raft_membership *m, uint64_t id) {
        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].node_id == id &&
                    m->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD))
                        return true;
        return false;
}

static bool is_hub(const struct broker *b, uint64_t id) {
        const struct raft *r = broker_metadata(b)->raft;

        return r && (raft_leader(r) == id || votes_in(raft_membership(r), id) ||
                     votes_in(raft_committed_membership(r), id));
}

static bool is_listed(const struct broker *b) {
        const struct cluster_node *n =
                cluster_node(&broker_metadata_state(b)->cluster, b->shard_config.node_id);

        return n && n->incarnation == b->shard_config.incarnation;
}

static bool is_large(const struct mesh *m) {
        const struct cluster *c = &broker_metadata_state(m->broker)->cluster;
        size_t n = 0;

        MAP_FOREACH(&c->nodes, i)
                n += CONTAINER_OF(i, struct cluster_node, by_id)->state != NODE_REMOVED;
        return m->admitted_by != 0 || n > m->mesh_nodes;
}

/* If an allocation fails, the next event tries again. */
static void set_timer(struct mesh *m) {
        const usec_t due = MIN(gossip_deadline(m->gossip), m->search_usec);

        if (m->is_large && due != USEC_INFINITY)
                (void) io_timer_set(m->broker->io, &m->timer, due);
        else
                io_timer_cancel(m->broker->io, &m->timer);
}

static void update_replicas(struct mesh *m, usec_t now) {
        const struct broker *b = m->broker;
        bool all_are_led = true;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                all_are_led = all_are_led && s->raft && raft_leader(s->raft) != 0;
                if (s->raft)
                        raft_set_quiet(s->raft,
                                       !m->is_large                  ? RAFT_QUIET_NONE
                                       : s->number == SHARD_METADATA ? RAFT_QUIET_LEARNERS
                                                                     : RAFT_QUIET_ALL);
        }
        if (all_are_led || !m->is_large) {
                m->search_usec = USEC_INFINITY;
                m->next_searched = 0;
                memset(m->searched, 0, sizeof(m->searched));
        } else
                m->search_usec = MIN(m->search_usec, usec_add(now, SEARCH_USEC));
}

/* I1 */
static void search_on(struct mesh *m, usec_t now) {
        struct peers *peers = m->broker->peers;
        const size_t n = peers_n(peers);

        for (unsigned i = 0; i < SEARCH_NODES && n > 0; i++) {
                struct peer_status st;

                peers_status(peers, m->next_searched++ % n, &st);
                m->searched[i] = st.node_id;
        }
        m->search_usec = usec_add(now, SEARCH_USEC);
        peers_set_sparse(peers, /* is_sparse= */ true);
}

static void update_needs(struct mesh *m, usec_t now) {
        const struct broker *b = m->broker;
        const bool needs_all = is_hub(b, b->shard_config.node_id);
        struct partners partners;

        find_partners(b, &partners);
        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i) {
                const uint64_t id = CONTAINER_OF(i, struct cluster_node, by_id)->id;
                const enum gossip_need need = is_hub(b, id) ? GOSSIP_HUB
                                              : needs_all || partners_have(&partners, id)
                                                      ? GOSSIP_NEEDED
                                                      : GOSSIP_OPTIONAL;

                if (gossip_set_need(m->gossip, now, id, need) == -ENOMEM)
                        m->is_touched = true;
        }
}

void mesh_touch(struct mesh *m) {
        m->is_touched = true;
}

void mesh_settle(struct mesh *m) {
        const bool was_large = m->is_large;

        if (!m->is_touched)
                return;

        m->is_touched = false;
        if (is_listed(m->broker))
                m->admitted_by = 0;
        m->is_large = is_large(m);
        if (!m->is_large && !was_large)
                return;

        update_replicas(m, io_now(m->broker->io));
        if (m->is_large)
                update_needs(m, io_now(m->broker->io));
        peers_set_sparse(m->broker->peers, m->is_large);
        set_timer(m);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct mesh *m = userdata;
        const usec_t now = io_now(m->broker->io);

        if (now >= m->search_usec)
                search_on(m, now);
        gossip_tick(m->gossip, now);
        set_timer(m);
        broker_settle(m->broker);
}

bool mesh_needs_link(const struct mesh *m, uint64_t node_id) {
        for (unsigned i = 0; i < SEARCH_NODES; i++)
                if (m->searched[i] == node_id)
                        return true;
        return !m->is_large || node_id == m->admitted_by ||
               gossip_need(m->gossip, node_id) != GOSSIP_OPTIONAL;
}

bool mesh_reports_up(const struct mesh *m, uint64_t node_id) {
        /* A node without links would hear of no failure. */
        return m->is_large && m->n_links > 0 && gossip_is_up(m->gossip, node_id);
}

/* ---- Gossip ---- */

void mesh_on_link(struct mesh *m, uint64_t node_id, bool is_up) {
        m->n_links = is_up ? m->n_links + 1 : m->n_links - 1;
        /* If there is no memory to record a new node, the other nodes gossip with it. */
        (void) gossip_on_link(m->gossip, io_now(m->broker->io), node_id, is_up);
        set_timer(m);
}

void mesh_write_ping(struct mesh *m, uint64_t node_id, struct byte_writer *w) {
        if (m->is_large)
                gossip_write(m->gossip, node_id, w);
}

/* Also in a cluster that seems small: this node may be behind, and nothing is sent twice. */
int mesh_on_ping(struct mesh *m, uint64_t node_id, const void *p, size_t n) {
        int r;

        if (n == 0)
                return 0;

        r = gossip_read(m->gossip, io_now(m->broker->io), node_id, p, n);
        set_timer(m);
        return r == -EBADMSG ? r : 0;
}

static void on_send(void *userdata, uint64_t node_id) {
        const struct mesh *m = userdata;

        peers_ping_node(m->broker->peers, node_id, PEER_CONTROL);
}

static void on_change(void *userdata, uint64_t node_id, bool is_up) {
        const struct mesh *m = userdata;
        struct broker *b = m->broker;
        const struct cluster_node *n = cluster_node(&broker_metadata_state(b)->cluster, node_id);
        const struct chronicle_event e = {
                .time_ms = io_wall_ms(b->io),
                .kind = is_up ? CHRONICLE_NODE_UP : CHRONICLE_NODE_DOWN,
                .node_id = node_id,
        };

        if (!m->is_large || !n || n->state == NODE_REMOVED)
                return;

        peers_renew_bulk(b->peers, node_id);
        drive_touch(b->drive);
        if (mesh_needs_link(m, node_id))
                return; /* the link reports it */

        chronicle_add(&b->chronicle,
                      &e,
                      is_up ? "Node %" PRIu64 " is up"
                            : "Node %" PRIu64 " is down: other nodes cannot reach it",
                      node_id);
        if (is_up)
                trace(b->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_PEER_UP,
                      FIELDS(FIELD_PEER(n->address)),
                      "Node %" PRIu64 " at %s is up, according to other nodes",
                      node_id,
                      n->address);
        else
                trace(b->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_PEER_DOWN,
                      FIELDS(FIELD_PEER(n->address)),
                      "Node %" PRIu64 " at %s is down, according to other nodes",
                      node_id,
                      n->address);
}

static const struct gossip_events gossip_events = {
        .send = on_send,
        .on_change = on_change,
};

/* ---- Life ---- */

void mesh_configure(struct mesh *m, const struct broker_config *config) {
        m->mesh_nodes = config->mesh_nodes ?: MESH_NODES_DEFAULT;
        gossip_configure(m->gossip,
                         config->gossip_interval_usec ?: GOSSIP_INTERVAL_USEC_DEFAULT,
                         (unsigned) config->gossip_fanout ?: GOSSIP_FANOUT_DEFAULT);
}

int mesh_new(struct broker *b, const struct broker_config *config, struct mesh **ret) {
        const struct node_identity *id = datadir_identity(b->datadir);
        const uint64_t now_ms = (uint64_t) MAX(io_wall_ms(b->io), INT64_C(0));
        struct mesh *m = new0(struct mesh, 1);

        if (!m)
                return -ENOMEM;

        m->broker = b;
        m->timer = (struct io_timer){ .on_timer = on_timer, .userdata = m };
        m->is_touched = true;
        m->search_usec = USEC_INFINITY;
        m->gossip = gossip_new(
                id->node_id, now_ms, identity_incarnation(id) ^ now_ms, &gossip_events, m);
        if (!m->gossip) {
                mem_free(m);
                return -ENOMEM;
        }
        mesh_configure(m, config);
        *ret = m;
        return 0;
}

struct mesh *mesh_free(struct mesh *m) {
        if (!m)
                return NULL;

        io_timer_cancel(m->broker->io, &m->timer);
        gossip_free(m->gossip);
        return mem_free(m);
}

void mesh_on_joined(struct mesh *m, uint64_t leader_id, size_t n_nodes) {
        gossip_set_node_id(m->gossip, datadir_identity(m->broker->datadir)->node_id);
        if (n_nodes <= m->mesh_nodes)
                return;

        m->admitted_by = leader_id;
        m->is_large = m->is_touched = true;
        peers_set_sparse(m->broker->peers, /* is_sparse= */ true);
}
