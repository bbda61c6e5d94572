/* SPDX-License-Identifier: Apache-2.0 */
/* Decisions that add, remove, drain and replace nodes. The invariants are those of decide.c. */
#include <inttypes.h>

#include "base/messages.h"
#include "base/text/parse.h"
#include "drmqd/core/cluster/admit.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/decide-internal.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/node/route.h"

bool decide_address_is_good(const char *address) {
        struct address a;
        bool is_good;

        if (strlen(address) > NODE_ADDRESS_MAX ||
            parse_address(address, /* default_port= */ 0, &a) < 0)
                return false;

        is_good = a.path || (a.port != 0 && !address_is_any(&a));
        address_done(&a);
        return is_good;
}

/* The port, where it is on the machine itself; NULL: elsewhere. */
static const char *port_here(const char *address) {
        static const char *const names[] = { "localhost:", "127.0.0.1:" };

        for (size_t i = 0; i < ELEMENTSOF(names); i++)
                if (strncmp(address, names[i], strlen(names[i])) == 0)
                        return address + strlen(names[i]);
        return NULL;
}

/* A node that was told no more than its port says 127.0.0.1, and people say localhost. */
static bool is_same_address(const char *a, const char *b) {
        return port_here(a) && port_here(b) ? streq(port_here(a), port_here(b)) : streq(a, b);
}

uint64_t decide_find_address(const struct cluster *c, const char *address, uint64_t but) {
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->id != but && n->state != NODE_REMOVED &&
                    is_same_address(n->address, address))
                        return n->id;
        }
        return 0;
}

static unsigned count_nodes(const struct cluster *c, enum node_state state) {
        unsigned n = 0;

        MAP_FOREACH(&c->nodes, i)
                n += CONTAINER_OF(i, struct cluster_node, by_id)->state == state;
        return n;
}

static enum drmq_error refuse_leaving(struct decision *d, uint64_t id) {
        return refuse(d,
                      DRMQ_ERROR_INVALID_ARGUMENT,
                      "Node %" PRIu64
                      " is leaving the cluster. To keep it, run: drmqctl node undrain %" PRIu64,
                      id,
                      id);
}

enum drmq_error judge_room(struct decision *d, uint64_t id, const char *address) {
        const struct cluster *c = cluster_of(d);
        const struct cluster_node *n = cluster_node(c, id);

        if (decide_find_address(c, address, id) > 0)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "%s is already the address of node %" PRIu64,
                              address,
                              decide_find_address(c, address, id));
        if (!n && c->nodes.n_nodes >= CLUSTER_NODES_MAX)
                return refuse(
                        d,
                        DRMQ_ERROR_TOO_MANY,
                        "The cluster has reached the limit of %u node IDs, including removed nodes",
                        CLUSTER_NODES_MAX);
        if (c->nodes.n_nodes - count_nodes(c, NODE_REMOVED) >= ADMIT_NODES_MAX)
                return refuse(d,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the limit of %u nodes",
                              ADMIT_NODES_MAX);
        return DRMQ_ERROR_NONE;
}

static enum drmq_error
judge_add(struct decision *d, uint64_t id, const char *address, struct byte_writer *w) {
        const struct cluster *c = cluster_of(d);
        const struct cluster_node *n = cluster_node(c, id);
        enum drmq_error code;

        if (!decide_address_is_good(address))
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "\"%.200s\" is not a valid node address (HOST:PORT)",
                              address);
        if (!decide_address_is_good(d->broker->advertise))
                return refuse(
                        d,
                        DRMQ_ERROR_INVALID_ARGUMENT,
                        "New nodes could not reach node %" PRIu64
                        " at %s: first restart it with node.advertise set to a reachable address",
                        my_id(d->broker),
                        d->broker->advertise);
        if (n && n->state == NODE_LEAVING)
                return refuse_leaving(d, id);
        if (n && n->state != NODE_REMOVED && is_same_address(n->address, address))
                return DRMQ_ERROR_NONE; /* I2 */
        if (n && n->state != NODE_REMOVED)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "Node %" PRIu64
                              " is already in the cluster (address %s, state %s). To give it a new "
                              "disk, use drmqctl node replace",
                              id,
                              n->address,
                              node_state_name(n->state));
        code = judge_room(d, id, address);
        if (code != DRMQ_ERROR_NONE)
                return code;

        cluster_write_node(w, id, /* incarnation= */ 0, address, NODE_ACTIVE);
        return decide(d,
                      DRMQ_MESSAGE_NODE_CHANGED,
                      "Node %" PRIu64 " at %s may now join the cluster",
                      id,
                      address);
}

bool decide_can_do_without(const struct broker *b, const struct cluster_shard *s, uint64_t gone) {
        const struct cluster *c = &broker_metadata(b)->state->cluster;
        unsigned n = 0, n_up = 0;

        for (unsigned i = 0; i < s->n_nodes; i++) {
                const struct cluster_node *node = cluster_node(c, s->nodes[i]);

                if (s->nodes[i] == gone || !node || node->state == NODE_LEAVING ||
                    node->state == NODE_REMOVED)
                        continue;
                n++;
                n_up += peers_is_up(b->peers, s->nodes[i]);
        }
        return 2 * n_up > n;
}

bool decide_is_up(const struct broker *b, const struct cluster_shard *s) {
        return decide_can_do_without(b, s, /* gone= */ 0);
}

/* Whether a majority is heard of those that a shard has now: without it nobody can be taken out. Of one that has
 * not begun its founders count; where there is but one, and he is away, another founds it. */
static bool can_change(const struct broker *b, const struct cluster_shard *s) {
        const bool is_made = cluster_shard_is_made(s);
        const unsigned n = is_made ? s->n_nodes : s->n_founders;
        unsigned n_up = 0;

        for (unsigned i = 0; i < n; i++) {
                const uint64_t id = is_made ? s->nodes[i] : s->founders[i].node_id;

                n_up += peers_is_up(b->peers, id);
        }
        return 2 * n_up > n || (!is_made && n == 1);
}

static enum drmq_error judge_remove(struct decision *d, uint64_t id, struct byte_writer *w) {
        const struct cluster *c = cluster_of(d);
        const struct cluster_node *n = cluster_node(c, id);
        const struct raft_membership *m = raft_membership(broker_metadata(d->broker)->raft);
        struct cluster_shard voters = {};

        if (!n)
                return refuse(d, DRMQ_ERROR_INVALID_ARGUMENT, "There is no node %" PRIu64, id);
        if (n->state == NODE_REMOVED || n->state == NODE_LEAVING)
                return DRMQ_ERROR_NONE; /* I2 */
        if (count_nodes(c, NODE_ACTIVE) + count_nodes(c, NODE_DRAINING) == 1)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "Node %" PRIu64
                              " is the last node of the cluster and cannot be removed",
                              id);
        if (count_nodes(c, NODE_LEAVING) > 0)
                return refuse(
                        d,
                        DRMQ_ERROR_TIMED_OUT, /* who asks tries again for a while */
                        "Another node is leaving the cluster. Wait until it has left (see drmqctl "
                        "nodes), or keep it with drmqctl node undrain");

        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].flags & RAFT_VOTER && voters.n_nodes < SHARD_REPLICAS_MAX)
                        voters.nodes[voters.n_nodes++] = m->members[i].node_id;
        if (!decide_can_do_without(d->broker, &voters, id))
                return refuse(
                        d,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "Without node %" PRIu64
                        ", too few voters of shard 0 would be up for a quorum: start the other "
                        "nodes first, or add a node",
                        id);
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number > 0 && !plan_is_stillborn(c, s) &&
                    (cluster_shard_has(s, id) || cluster_shard_is_founder(s, id)) &&
                    !can_change(d->broker, s))
                        return refuse(d,
                                      DRMQ_ERROR_NOT_PERMITTED,
                                      "Shard %" PRIu64 " has no quorum, so node %" PRIu64
                                      " cannot be removed from it: start the shard's nodes first",
                                      s->number,
                                      id);
                if (s->number > 0 && cluster_shard_has(s, id) && s->n_nodes > 1 &&
                    !decide_can_do_without(d->broker, s, id))
                        return refuse(d,
                                      DRMQ_ERROR_NOT_PERMITTED,
                                      "Without node %" PRIu64 ", shard %" PRIu64
                                      " would have no quorum: start its other nodes first",
                                      id,
                                      s->number);
                if (s->number > 0 && cluster_shard_has(s, id) && s->n_nodes == 1 &&
                    count_nodes(c, NODE_ACTIVE) == (n->state == NODE_ACTIVE))
                        return refuse(d,
                                      DRMQ_ERROR_INVALID_ARGUMENT,
                                      "Node %" PRIu64 " has the only replica of shard %" PRIu64
                                      ", and no other node can take it",
                                      id,
                                      s->number);
        }

        cluster_write_node(w, id, n->incarnation, n->address, NODE_LEAVING);
        return decide(d,
                      DRMQ_MESSAGE_NODE_CHANGED,
                      "Node %" PRIu64 " at %s is leaving the cluster",
                      id,
                      n->address);
}

static enum drmq_error
judge_drain(struct decision *d, uint64_t id, bool drains, struct byte_writer *w) {
        const struct cluster_node *n = cluster_node(cluster_of(d), id);

        if (!n || n->state == NODE_REMOVED)
                return refuse(d, DRMQ_ERROR_INVALID_ARGUMENT, "There is no node %" PRIu64, id);
        if (n->state == (drains ? NODE_DRAINING : NODE_ACTIVE))
                return DRMQ_ERROR_NONE; /* I2 */
        if (n->state == NODE_LEAVING && drains)
                return refuse_leaving(d, id);

        cluster_write_node(w, id, n->incarnation, n->address, drains ? NODE_DRAINING : NODE_ACTIVE);
        return decide(d,
                      DRMQ_MESSAGE_NODE_CHANGED,
                      drains ? "Node %" PRIu64 " at %s is being drained"
                             : "Node %" PRIu64 " at %s is active again",
                      id,
                      n->address);
}

static enum drmq_error
judge_replace(struct decision *d, uint64_t id, const char *address, struct byte_writer *w) {
        const struct cluster_node *n = cluster_node(cluster_of(d), id);

        if (!decide_address_is_good(address))
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "\"%.200s\" is not a valid node address (HOST:PORT)",
                              address);
        if (!n || n->state == NODE_REMOVED)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "There is no node %" PRIu64
                              ". To add a new node, use drmqctl node add",
                              id);
        if (n->state == NODE_LEAVING) /* who came would not be let in */
                return refuse_leaving(d, id);
        if (n->incarnation == 0 && is_same_address(n->address, address))
                return DRMQ_ERROR_NONE; /* I2 */
        if (decide_find_address(cluster_of(d), address, id) > 0)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "%s is already the address of node %" PRIu64,
                              address,
                              decide_find_address(cluster_of(d), address, id));
        if (peers_is_up(d->broker->peers, id))
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "Node %" PRIu64 " at %s is up: stop it before you replace it",
                              id,
                              n->address);

        cluster_write_node(w, id, /* incarnation= */ 0, address, n->state);
        return decide(d,
                      DRMQ_MESSAGE_NODE_CHANGED,
                      "Node %" PRIu64 " will be replaced by the node at %s",
                      id,
                      address);
}

enum drmq_error judge_node_change(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__NodeChangeRequest *q = d->message;

        if (q->node_id == 0 || q->node_id > NODE_ID_MAX)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A node ID must be between 1 and %u",
                              NODE_ID_MAX);

        switch (q->change) {
        case DRMQ__PROTO__NODE_CHANGE__NODE_ADD:
                return judge_add(d, q->node_id, q->address, w);
        case DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE:
                return judge_remove(d, q->node_id, w);
        case DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN:
        case DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN:
                return judge_drain(
                        d, q->node_id, q->change == DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN, w);
        case DRMQ__PROTO__NODE_CHANGE__NODE_REPLACE:
                return judge_replace(d, q->node_id, q->address, w);
        default:
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "This node does not support the requested node operation");
        }
}
