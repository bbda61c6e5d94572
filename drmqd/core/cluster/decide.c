/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the cluster is to look like: decisions of shard 0's leader, asked for by people, by nodes
 * that come, or following from what is decided already. drive.c carries them out.
 *
 *  I1  Decisions are judged against the applied state, one at a time: the next waits until the one
 *      before is applied, or will never be. So an entry in the log always takes effect.
 *  I2  Whatever is asked for twice is done once: what is so already is answered as done, and so is what comes
 *      late (state_has_done()).
 *  I3  Nothing is decided that would leave a group without a majority that is heard.
 *  I4  A node comes back under its id with another incarnation only while its old one is not there:
 *      else two nodes have one id. The old one may have been away for a moment, or its disk not mounted: so
 *      it is displaced only where every shard has a majority without it, and is told to stop only then.
 *      Whoever knows better says so (node replace).
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "base/text/parse.h"
#include "drmqd/core/cluster/assignment.h"
#include "drmqd/core/cluster/admit.h"
#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/cluster/target-plan.h"
#include "drmqd/core/cluster/throttle-rates.h"
#include "drmqd/core/cluster/users.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "state/cluster/balancing.h"
#include "state/cluster/marks.h"

/* So long only one of two lives of a node is heard, where the other one has gone: while both are there each ends the
 * other's links. */
#define BACK_USEC (10 * USEC_PER_SEC)

struct decision {
        struct list link; /* broker.decisions */
        struct waiter waiter;
        struct broker *broker;
        struct request *request; /* NULL: nobody asked, or the client is gone */
        void *message;           /* as its type says; message_free() */
        uint16_t type;
        const char *id; /* of the event; NULL: it is told of elsewhere */
        char text[512]; /* of the event; or why it is refused */
        uint64_t shard; /* that was added */
        bool is_move;   /* of the balancer */
        /* An on-demand shard is wanted if this is not the default class. */
        struct shard_class class;
        uint64_t n_class_partitions;
        uint64_t class_nodes[SHARD_REPLICAS_MAX]; /* of a replica assignment; otherwise zero */
};

static void decisions_go_on(struct broker *b);

static struct decision *decision_free(struct decision *d) {
        if (!d)
                return NULL;

        list_remove(&d->link);
        message_free(d->message);
        return mem_free(d);
}
DEFINE_CLEANUP(struct decision *, decision_free)

static const struct cluster *cluster_of(const struct decision *d) {
        return &broker_metadata(d->broker)->state->cluster;
}

static uint64_t my_id(const struct broker *b) {
        return datadir_identity(b->datadir)->node_id;
}

_printf_(3, 4) static enum drmq_error
        refuse(struct decision *d, enum drmq_error code, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(d->text, sizeof(d->text), format, ap);
        va_end(ap);
        return code;
}

_printf_(3, 4) static enum drmq_error
        decide(struct decision *d, const char *id, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(d->text, sizeof(d->text), format, ap);
        va_end(ap);
        d->id = id;
        return DRMQ_ERROR_NONE;
}

/* ---- Nodes ---- */

static bool address_is_good(const char *address) {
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

/* Who else has it. 0: nobody, by that name. */
static uint64_t find_address(const struct cluster *c, const char *address, uint64_t but) {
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

/* Whether the cluster can take a new node with this ID and address. */
static enum drmq_error judge_room(struct decision *d, uint64_t id, const char *address) {
        const struct cluster *c = cluster_of(d);
        const struct cluster_node *n = cluster_node(c, id);

        if (find_address(c, address, id) > 0)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "%s is already the address of node %" PRIu64,
                              address,
                              find_address(c, address, id));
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

        if (!address_is_good(address))
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "\"%.200s\" is not a valid node address (HOST:PORT)",
                              address);
        if (!address_is_good(d->broker->advertise))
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

/* I3: whether those of a shard's nodes that stay can go on without @gone. */
static bool can_do_without(const struct broker *b, const struct cluster_shard *s, uint64_t gone) {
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
        return can_do_without(b, s, /* gone= */ 0);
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
        if (!can_do_without(d->broker, &voters, id))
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
                    !can_do_without(d->broker, s, id))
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

        if (!address_is_good(address))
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
        if (find_address(cluster_of(d), address, id) > 0)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "%s is already the address of node %" PRIu64,
                              address,
                              find_address(cluster_of(d), address, id));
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

static enum drmq_error judge_node_change(struct decision *d, struct byte_writer *w) {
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

/* I4: the shard that needs that life of a node. Return: 1; 0: none; -EAGAIN it is being asked for. */
static int
find_needing(const struct decision *d, uint64_t id, uint64_t incarnation, uint64_t *ret_shard) {
        int result = 0;

        MAP_FOREACH(&cluster_of(d)->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);
                int r = s->number > 0 && cluster_shard_is_made(s)
                                ? drive_shard_needs(d->broker, s, id, incarnation)
                                : 0;

                if (r > 0) {
                        *ret_shard = s->number;
                        return r;
                }
                result = r < 0 ? r : result;
        }
        return result;
}

/* Whether who belongs to the cluster in another life than is expected may still have what it needs. */
static bool
is_needed(const struct decision *d, const struct cluster_node *n, uint64_t incarnation) {
        uint64_t shard;

        return membership_find(
                       raft_membership(broker_metadata(d->broker)->raft), n->id, incarnation) ||
               (n->state != NODE_REMOVED && find_needing(d, n->id, incarnation, &shard) != 0);
}

/* Whether the life of a node that is expected has gone again, and the one before it is back, which still votes. */
static bool is_back(const struct decision *d, uint64_t id, uint64_t incarnation) {
        const struct broker *b = d->broker;
        const struct raft_member *m =
                membership_find(raft_membership(broker_metadata(b)->raft), id, incarnation);
        struct peer_status st = {};

        for (size_t i = 0; i < peers_n(b->peers) && st.node_id != id; i++)
                peers_status(b->peers, i, &st);
        return m && m->flags & RAFT_VOTER && st.node_id == id && st.is_up &&
               st.incarnation == incarnation && io_now(b->io) >= usec_add(st.up_usec, BACK_USEC);
}

/* I4: whether another life takes the place of the one that is known. */
static enum drmq_error
judge_displacement(struct decision *d, const struct cluster_node *n, uint64_t incarnation) {
        uint64_t shard;
        int r;

        if (peers_is_up(d->broker->peers, n->id) && !is_back(d, n->id, incarnation))
                return refuse(d,
                              DRMQ_ERROR_NOT_PERMITTED,
                              "node %" PRIu64 " is already running at %s",
                              n->id,
                              n->address);
        r = find_needing(d, n->id, n->incarnation, &shard);
        if (r < 0)
                return refuse(
                        d,
                        DRMQ_ERROR_BUSY,
                        "checking whether any shard still needs the previous disk of node %" PRIu64,
                        n->id);
        if (r > 0)
                return refuse(
                        d,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "shard %" PRIu64 " has no quorum without the previous disk of node %" PRIu64
                        "; if that disk is permanently lost, run: drmqctl node replace %" PRIu64
                        " %s",
                        shard,
                        n->id,
                        n->id,
                        n->address);
        return DRMQ_ERROR_NONE;
}

/* In the entry that admits a node, so that it is given no replica that its labels rule out. */
static void write_join_labels(const struct decision *d, uint64_t id, struct byte_writer *w) {
        const struct cluster_node *n = cluster_node(cluster_of(d), id);

        if (d->request && d->request->peer &&
            !node_labels_equal(n ? &n->labels : &(struct node_labels){},
                               link_labels(d->request->peer)))
                placement_write_labels(w, id, link_labels(d->request->peer));
}

/* Only an empty data directory qualifies, so a removed incarnation never does. */
static bool may_auto_join(const struct decision *d) {
        return d->broker->auto_join && d->request && d->request->peer &&
               link_is_of_new_node(d->request->peer);
}

static enum drmq_error judge_auto_join(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__BirthMember *m = ((const Drmq__Proto__JoinRequest *) d->message)->self;
        enum drmq_error code;

        if (!address_is_good(d->broker->advertise))
                return refuse(
                        d,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "node %" PRIu64
                        " advertises %s, which other nodes cannot reach: restart it with node.advertise set",
                        my_id(d->broker),
                        d->broker->advertise);
        code = judge_room(d, m->node_id, m->address);
        if (code != DRMQ_ERROR_NONE)
                return code;

        cluster_write_node(w, m->node_id, m->incarnation, m->address, NODE_ACTIVE);
        write_join_labels(d, m->node_id, w);
        return decide(d,
                      DRMQ_MESSAGE_NODE_CHANGED,
                      "Node %" PRIu64 " joined the cluster automatically and is now at %s",
                      m->node_id,
                      m->address);
}

/* The ID for a node that has none; 0 if it cannot be given one. */
static uint64_t choose_id(const struct decision *d, const Drmq__Proto__BirthMember *m) {
        const struct cluster *c = cluster_of(d);
        const struct cluster_node *first = cluster_node(c, 1);
        /* It is asking again; or it was added, or has lost its disk, at this address. */
        const uint64_t id = admit_find_incarnation(c, m->incarnation)
                                    ?: find_address(c, m->address, /* but= */ 0);

        if (id != 0)
                return id;
        if (d->broker->auto_join)
                return admit_next_id(c);
        /* The default ID. */
        return first && first->state != NODE_REMOVED && !peers_is_up(d->broker->peers, 1) ? 1 : 0;
}

/* A node wants to come in, to come back, or has another address. */
static enum drmq_error judge_join(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__JoinRequest *q = d->message;
        const struct cluster_node *n;
        const char *heard_at;
        enum drmq_error code;

        if (admit_is_provisional(q->self->node_id))
                q->self->node_id = choose_id(d, q->self);
        if (q->self->node_id == 0)
                return refuse(
                        d,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "it has no ID, and cluster.auto_join is off; to add it, run: drmqctl node add %" PRIu64
                        " %s",
                        admit_next_id(cluster_of(d)),
                        q->self->address);
        n = cluster_node(cluster_of(d), q->self->node_id);

        /* It has been in: whoever comes in under its id now is another one (cluster.h, I1). */
        if (q->belongs && n && (n->state == NODE_REMOVED || n->incarnation != q->self->incarnation))
                return is_needed(d, n, q->self->incarnation)
                               ? refuse(d,
                                        DRMQ_ERROR_BUSY,
                                        "node %" PRIu64 " is still needed",
                                        n->id)
                       : n->state == NODE_REMOVED
                               ? refuse(d,
                                        DRMQ_ERROR_REMOVED,
                                        "node %" PRIu64 " was removed from the cluster",
                                        n->id)
                       : n->incarnation == 0
                               ? refuse(d,
                                        DRMQ_ERROR_REMOVED,
                                        "node %" PRIu64
                                        " is expected to join with an empty data directory at %s: "
                                        "this data directory belongs to a removed or replaced node",
                                        n->id,
                                        n->address)
                               : refuse(d,
                                        DRMQ_ERROR_REMOVED,
                                        "node %" PRIu64
                                        " now uses another data directory, at %s: this data "
                                        "directory was replaced",
                                        n->id,
                                        n->address);
        if (!n || (n->state == NODE_REMOVED && n->incarnation != q->self->incarnation))
                return may_auto_join(d)
                               ? judge_auto_join(d, w)
                               : refuse(d,
                                        DRMQ_ERROR_NOT_PERMITTED,
                                        "node %" PRIu64
                                        " is not in the cluster; to add it, run: drmqctl node add %" PRIu64
                                        " %s",
                                        q->self->node_id,
                                        q->self->node_id,
                                        q->self->address);
        if (n->state == NODE_REMOVED)
                return refuse(d,
                              DRMQ_ERROR_REMOVED,
                              "node %" PRIu64 " was removed from the cluster",
                              n->id);
        if (n->incarnation == q->self->incarnation && streq(n->address, q->self->address))
                return DRMQ_ERROR_NONE; /* I2 */
        heard_at = peers_heard_at(d->broker->peers, n->id, q->self->incarnation);
        if (heard_at && !streq(heard_at, q->self->address))
                return refuse(d,
                              DRMQ_ERROR_BUSY,
                              "node %" PRIu64
                              " is up at %s, with the same data directory or a copy of it",
                              n->id,
                              heard_at);
        if (n->incarnation != q->self->incarnation && n->state == NODE_LEAVING)
                return refuse(d,
                              DRMQ_ERROR_NOT_PERMITTED,
                              "node %" PRIu64 " is leaving the cluster",
                              n->id);
        if (n->incarnation != q->self->incarnation && n->incarnation != 0) {
                code = judge_displacement(d, n, q->self->incarnation);
                if (code != DRMQ_ERROR_NONE)
                        return code;
        }

        cluster_write_node(w, n->id, q->self->incarnation, q->self->address, n->state);
        write_join_labels(d, n->id, w);
        return decide(d,
                      DRMQ_MESSAGE_NODE_CHANGED,
                      "Node %" PRIu64 " %s and is now at %s",
                      n->id,
                      n->incarnation == q->self->incarnation ? "changed its address"
                      : n->incarnation == 0                  ? "joined the cluster"
                      : peers_is_up(d->broker->peers, n->id) ? "rejoined with its previous disk"
                                                             : "rejoined with an empty disk",
                      q->self->address);
}

/* ---- Shards ---- */

/* Who is there. Return: how many. */
static size_t find_up(const struct broker *b, uint64_t ret[static CLUSTER_NODES_MAX]) {
        size_t n = 0;

        MAP_FOREACH(&broker_metadata(b)->state->cluster.nodes, i) {
                const uint64_t id = CONTAINER_OF(i, struct cluster_node, by_id)->id;

                if (peers_is_up(b->peers, id))
                        ret[n++] = id;
        }
        return n;
}

static enum drmq_error judge_shard_add(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__ShardAddRequest *q = d->message;
        const struct cluster *c = cluster_of(d);
        const struct cluster_shard *first = cluster_shard(c, SHARD_FIRST);
        unsigned n = q->replicas > 0 ? q->replicas : first ? first->n_replicas : 1;
        uint64_t up[CLUSTER_NODES_MAX];
        struct cluster_shard s;
        int r;

        if (q->token != 0)
                MAP_FOREACH(&c->shards, i) {
                        const struct cluster_shard *made =
                                CONTAINER_OF(i, struct cluster_shard, by_number);

                        if (made->token == q->token) {
                                d->shard = made->number;
                                return DRMQ_ERROR_NONE; /* I2 */
                        }
                }
        if (n > SHARD_REPLICAS_MAX)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A shard can have at most %u replicas",
                              SHARD_REPLICAS_MAX);
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *other =
                        CONTAINER_OF(i, struct cluster_shard, by_number);

                if (plan_is_stillborn(c, other))
                        return refuse(
                                d,
                                DRMQ_ERROR_NOT_PERMITTED,
                                "Shard %" PRIu64
                                " can never reach its first quorum because most of its initial "
                                "disks are lost. To start it on a remaining node, run: drmqctl "
                                "node recover --shard %" PRIu64,
                                other->number,
                                other->number);
                if (!cluster_shard_is_made(other))
                        return refuse(d,
                                      DRMQ_ERROR_TIMED_OUT, /* as above */
                                      "Another shard is being created; try again when it is ready");
        }

        r = plan_new_shard(c,
                           n,
                           up,
                           find_up(d->broker, up),
                           shard_append_time_ms(broker_metadata(d->broker)),
                           &s);
        if (r == -ERANGE)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "Fewer than %u nodes can hold a replica",
                              n);
        if (r < 0)
                return refuse(d,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the maximum number of shards");
        if (!can_do_without(d->broker, &s, /* gone= */ 0))
                return refuse(
                        d, /* I3: it would never begin, and be in the way of others */
                        DRMQ_ERROR_NOT_PERMITTED,
                        "Too few of the %u nodes that would hold a replica are up for a quorum: "
                        "start them first",
                        n);

        s.token = q->token;
        d->shard = s.number;
        cluster_write_shard(w, &s);
        return decide(d, NULL, "Shard %" PRIu64 " is being created", s.number);
}

static enum class_step next_class_step(const struct broker *b,
                                       struct shard_class k,
                                       uint64_t n_partitions,
                                       struct cluster_shard *ret) {
        uint64_t up[CLUSTER_NODES_MAX];
        const size_t n_up = find_up(b, up);

        return class_next_step(&broker_metadata(b)->state->cluster,
                               k,
                               n_partitions,
                               up,
                               n_up,
                               shard_append_time_ms(broker_metadata(b)),
                               ret);
}

static void add_class_shard(struct decision *d, struct byte_writer *w) {
        struct cluster_shard s;

        if (d->class_nodes[0] != 0
                    ? !assignment_plan_shard(cluster_of(d),
                                             d->class,
                                             d->class_nodes,
                                             shard_append_time_ms(broker_metadata(d->broker)),
                                             &s)
                    : next_class_step(d->broker, d->class, d->n_class_partitions, &s) != CLASS_ADD)
                return;
        s.token = io_random_u64(d->broker->io) | 1;
        cluster_write_shard(w, &s);
        placement_write_class(w, s.number, s.class);
}

/* A shard is to have more replicas, or fewer. */
static enum drmq_error judge_shard_change(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__ShardChangeRequest *q = d->message;
        const struct cluster *c = cluster_of(d);
        const struct cluster_shard *s = cluster_shard(c, q->shard);
        struct cluster_shard next, placed;
        bool is_up[SHARD_REPLICAS_MAX];
        uint64_t up[CLUSTER_NODES_MAX];

        if (!s)
                return refuse(
                        d, DRMQ_ERROR_INVALID_ARGUMENT, "There is no shard %" PRIu64, q->shard);
        if (s->number == 0)
                return refuse(
                        d, DRMQ_ERROR_INVALID_ARGUMENT, "Shard 0 has a replica on every node");
        if (!shard_class_is_default(s->class))
                return refuse(
                        d,
                        DRMQ_ERROR_INVALID_ARGUMENT,
                        "Shard %" PRIu64
                        " holds the topics that were created with %u replica(s), and keeps that number",
                        s->number,
                        s->class.n_replicas);
        if (q->replicas == 0 || q->replicas > SHARD_REPLICAS_MAX)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A shard must have 1 to %u replicas",
                              SHARD_REPLICAS_MAX);

        next = *s;
        next.n_replicas = q->replicas;
        /* From now on somebody did ask for so many: it grows no more by itself. */
        if (next.token == 0)
                next.token = io_random_u64(d->broker->io) | 1;
        if (s->n_replicas == q->replicas) {
                if (s->token == 0)
                        cluster_write_shard(w, &next);
                return DRMQ_ERROR_NONE; /* I2 */
        }
        if (!cluster_shard_is_made(s))
                return refuse(d,
                              DRMQ_ERROR_NOT_PERMITTED,
                              "Shard %" PRIu64 " is being created; try again when it is ready",
                              s->number);
        for (unsigned i = 0; i < s->n_nodes; i++)
                is_up[i] = s->nodes[i] == my_id(d->broker) ||
                           peers_is_up(d->broker->peers, s->nodes[i]);
        plan_shrink(c, &next, is_up);
        if (next.n_nodes < s->n_nodes && !can_do_without(d->broker, &next, /* gone= */ 0))
                return refuse(d, /* I3 */
                              DRMQ_ERROR_NOT_PERMITTED,
                              "With %u replicas, shard %" PRIu64
                              " would have no quorum: start its other nodes first",
                              q->replicas,
                              s->number);
        if (plan_placement(c,
                           &next,
                           up,
                           find_up(d->broker, up),
                           shard_append_time_ms(broker_metadata(d->broker)),
                           &placed))
                next = placed;
        if (next.n_nodes < next.n_replicas)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "Cannot place %u replicas: only %u node(s) can hold one",
                              next.n_replicas,
                              next.n_nodes);

        cluster_write_shard(w, &next);
        return decide(d,
                      DRMQ_MESSAGE_SHARD_CHANGED,
                      "Shard %" PRIu64 " will have %u replica(s) instead of %u",
                      s->number,
                      next.n_replicas,
                      s->n_replicas);
}

static enum drmq_error judge_split(struct decision *d, struct byte_writer *w) {
        d->id = DRMQ_MESSAGE_SHARD_SPLIT;
        return split_decide_request(d->broker, d->message, w, d->text);
}

/* A node is to lead a shard from now on, where it can. */
static enum drmq_error judge_preference(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__TransferLeaderRequest *q = d->message;
        const struct cluster_shard *s = cluster_shard(cluster_of(d), q->shard);
        struct cluster_shard next;
        unsigned at = 0;

        if (!s || s->number == 0 || !cluster_shard_has(s, q->to_node_id))
                return DRMQ_ERROR_NONE; /* there is nothing to prefer */

        next = *s;
        while (next.nodes[at] != q->to_node_id)
                at++;
        for (; at > 0; at--)
                next.nodes[at] = next.nodes[at - 1];
        next.nodes[0] = q->to_node_id;
        if (s->nodes[0] != q->to_node_id)
                cluster_write_shard(w, &next);
        if (w->size > 0 || !s->is_pinned)
                balancing_write_pin(w, s->number, /* is_pinned= */ true);
        return DRMQ_ERROR_NONE;
}

/* ---- Settings ---- */

/* The highest level that every node can do; 0: not all are up. */
static uint64_t common_level(const struct broker *b, const struct cluster *c) {
        uint32_t level = peers_feature_level(b->peers, my_id(b));

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state != NODE_REMOVED)
                        level = peers_is_up(b->peers, n->id)
                                        ? MIN(level, peers_feature_level(b->peers, n->id))
                                        : 0;
        }
        return level;
}

static enum drmq_error
judge_throttle(struct decision *d, const char *change, struct byte_writer *w) {
        const struct throttle_rates old = throttle_rates_get(cluster_of(d));
        struct throttle_rates t = old;

        if (!throttle_rates_merge(&t, change))
                return refuse(
                        d, DRMQ_ERROR_INVALID_ARGUMENT, "The rates are invalid. Use " THROTTLE_KEY);
        if (t.leader == old.leader && t.follower == old.follower)
                return DRMQ_ERROR_NONE; /* I2 */
        if (throttle_rates_lower(t) > 0 &&
            cluster_of(d)->settings.n_nodes + 2 > CLUSTER_SETTINGS_MAX)
                return refuse(d,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the maximum number of settings");
        throttle_rates_write(w, t);
        if (throttle_rates_lower(t) == 0)
                return decide(d,
                              DRMQ_MESSAGE_SETTING_CHANGED,
                              "Cluster setting " THROTTLE_KEY " was unset");
        return decide(d,
                      DRMQ_MESSAGE_SETTING_CHANGED,
                      "Cluster setting " THROTTLE_KEY " was set to %" PRIu64,
                      throttle_rates_lower(t));
}

static enum drmq_error judge_setting(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__ConfigChangeRequest *q = d->message;
        const struct cluster *c = cluster_of(d);
        const struct cluster_setting *s = cluster_setting(c, q->key);
        const bool is_set = q->value[0] != '\0';
        const bool ends_review =
                is_set && streq(q->key, ANONYMOUS_KEY) && cluster_setting(c, REVIEW_KEY);
        _cleanup_(mem_freep) char *why = NULL;
        const struct broker *b = d->broker;
        const char *problem;
        int r = 0;

        if (strlen(q->key) > SETTING_KEY_MAX || strlen(q->value) > SETTING_VALUE_MAX)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A key can be at most %u bytes long, and a value at most %u",
                              SETTING_KEY_MAX,
                              SETTING_VALUE_MAX);
        if (streq(q->key, THROTTLE_RATES_KEY))
                return judge_throttle(d, q->value, w);
        /* What is there can go, also where this version does not know it. */
        if ((is_set || !s) && !setting_is_retired_key(q->key))
                r = b->events->on_judge_setting
                            ? b->events->on_judge_setting(b->userdata, q->key, q->value, &why)
                            : -EINVAL;
        if (r == -ENOMEM)
                return refuse(d, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        if (r < 0)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "%s",
                              why ?: "This node does not support cluster settings");
        if (is_set ? s && streq(s->value, q->value) && !ends_review : !s)
                return DRMQ_ERROR_NONE; /* I2 */
        problem = streq(q->key, ANONYMOUS_KEY) ? users_validate_anonymous(b, q->value) : NULL;
        if (problem)
                return refuse(d, DRMQ_ERROR_INVALID_ARGUMENT, "%s", problem);
        if (!s && c->settings.n_nodes >= CLUSTER_SETTINGS_MAX)
                return refuse(d,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the maximum number of settings");

        cluster_write_setting(w, q->key, q->value);
        if (streq(q->key, THROTTLE_KEY) && cluster_setting(c, THROTTLE_RATES_KEY))
                cluster_write_setting(w, THROTTLE_RATES_KEY, "");
        if (ends_review)
                cluster_write_setting(w, REVIEW_KEY, "");
        return is_set ? decide(d,
                               DRMQ_MESSAGE_SETTING_CHANGED,
                               "Cluster setting %s was set to %s",
                               q->key,
                               q->value)
                      : decide(d,
                               DRMQ_MESSAGE_SETTING_CHANGED,
                               "Cluster setting %s was unset",
                               q->key);
}

/* ---- The balancer ---- */

static enum drmq_error judge_unpin(struct decision *d, uint64_t number, struct byte_writer *w) {
        const struct cluster_shard *s = cluster_shard(cluster_of(d), number);

        if (!s)
                return refuse(d, DRMQ_ERROR_INVALID_ARGUMENT, "There is no shard %" PRIu64, number);
        if (!s->is_pinned)
                return DRMQ_ERROR_NONE; /* I2 */
        balancing_write_pin(w, number, /* is_pinned= */ false);
        return decide(d,
                      DRMQ_MESSAGE_BALANCER_CHANGED,
                      "The leader of shard %" PRIu64 " is no longer pinned",
                      number);
}

static enum drmq_error judge_balance_change(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__BalanceChangeRequest *q = d->message;
        const bool pauses = q->change == DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE;

        if (q->change == DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_UNPIN)
                return judge_unpin(d, q->shard, w);
        if (!pauses && q->change != DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_RESUME)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "This node does not support the requested balancer operation");
        if (pauses == cluster_of(d)->is_balancer_paused)
                return DRMQ_ERROR_NONE; /* I2 */

        balancing_write_pause(w, pauses);
        return decide(d,
                      DRMQ_MESSAGE_BALANCER_CHANGED,
                      "Balancing was %s",
                      pauses ? "paused" : "resumed");
}

static enum drmq_error judge_replicas_change(struct decision *d, struct byte_writer *w) {
        char problem[TARGET_PROBLEM_MAX];
        enum drmq_error code;

        code = target_plan_request(broker_metadata_state(d->broker), d->message, w, problem);
        return code != DRMQ_ERROR_NONE ? refuse(d, code, "%s", problem) : code;
}

/* ---- What follows by itself ---- */

static void write_legacy(struct broker *b, struct byte_writer *w) {
        struct cluster_shard shard = {
                .n_replicas = 1,
                .n_nodes = 1,
                .nodes = { my_id(b) },
        };

        cluster_write_node(w,
                           my_id(b),
                           identity_incarnation(datadir_identity(b->datadir)),
                           b->advertise,
                           NODE_ACTIVE);
        for (; shard.number < 2; shard.number++)
                cluster_write_shard(w, &shard);
}

/* The labels that a node is running with, if shard 0 should log them and has not yet; else NULL. */
static const struct node_labels *new_labels(const struct broker *b, const struct cluster_node *n) {
        const struct node_labels *l = peers_labels(b->peers, n->id, n->incarnation);

        return l && n->state != NODE_REMOVED && !node_labels_equal(l, &n->labels) ? l : NULL;
}

bool decide_labels_are_current(const struct broker *b) {
        MAP_FOREACH(&broker_metadata(b)->state->cluster.nodes, i)
                if (new_labels(b, CONTAINER_OF(i, struct cluster_node, by_id)))
                        return false;
        return true;
}

static void write_new_labels(const struct broker *b, struct byte_writer *w) {
        MAP_FOREACH(&broker_metadata(b)->state->cluster.nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                const struct node_labels *l = new_labels(b, n);

                if (l)
                        placement_write_labels(w, n->id, l);
        }
}

/* One thing that is to be decided because of what is so. */
static void plan_one(struct decision *d, struct byte_writer *w) {
        struct broker *b = d->broker;
        const struct cluster *c = cluster_of(d);
        const struct cluster_node *self = cluster_node(c, my_id(b));
        const uint64_t incarnation = identity_incarnation(datadir_identity(b->datadir));
        uint64_t level, up[CLUSTER_NODES_MAX];
        size_t n_up;

        if (c->nodes.n_nodes == 0) {
                write_legacy(b, w); /* an older build had no such thing */
                (void) decide(d, NULL, "this node is the only node of the cluster");
                return;
        }

        /* One that was to be replaced, and came back before, is there again. */
        if (self && (self->incarnation == 0 ||
                     (self->incarnation == incarnation && !streq(self->address, b->advertise)))) {
                cluster_write_node(w, self->id, incarnation, b->advertise, self->state);
                (void) decide(d,
                              DRMQ_MESSAGE_NODE_CHANGED,
                              "Node %" PRIu64 " is now at %s",
                              self->id,
                              b->advertise);
                return;
        }

        level = common_level(b, c);
        if (level > c->feature_level) {
                cluster_write_feature_level(w, level);
                (void) decide(d,
                              DRMQ_MESSAGE_FEATURE_LEVEL,
                              "All nodes support feature level %" PRIu64
                              ", so the cluster now uses it",
                              level);
                return;
        }

        if (users_plan_first_admin(b, w)) {
                (void) decide(d,
                              DRMQ_MESSAGE_AUDIT_CHANGE,
                              "Administrator %s was created from the node's configuration",
                              b->auth->first_admin);
                return;
        }

        if (!decide_labels_are_current(b)) {
                write_new_labels(b, w);
                (void) decide(d, NULL, "the racks or roles of nodes have changed");
                return;
        }

        if (split_decide_next(b, w, d->text)) {
                d->id = DRMQ_MESSAGE_SHARD_SPLIT;
                return;
        }

        n_up = find_up(b, up);
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);
                struct cluster_shard next;

                if (s->number == 0)
                        continue;
                if (!cluster_shard_is_made(s) && drive_shard_is_led(b, s->number)) {
                        next = *s;
                        next.n_founders = 0;
                        next.founded_ms = 0;
                        cluster_write_shard(w, &next);
                        (void) decide(d,
                                      DRMQ_MESSAGE_SHARD_MADE,
                                      "Shard %" PRIu64 " was created",
                                      s->number);
                        return;
                }
                if (plan_placement(
                            c, s, up, n_up, shard_append_time_ms(broker_metadata(b)), &next) &&
                    (next.n_replicas != s->n_replicas ||
                     !balancer_will_evacuate(b->balancer, s->number))) {
                        cluster_write_shard(w, &next);
                        (void) decide(d,
                                      NULL,
                                      "the placement of shard %" PRIu64 " is changing",
                                      s->number);
                        return;
                }
        }

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state != NODE_LEAVING || !drive_node_is_free(b, n->id))
                        continue;
                cluster_write_node_remove(w, n->id);
                (void) decide(d,
                              DRMQ_MESSAGE_NODE_CHANGED,
                              "Node %" PRIu64 " at %s was removed from the cluster",
                              n->id,
                              n->address);
                return;
        }

        d->is_move = balancer_next(b->balancer, w);
}

/* ---- One after the other ---- */

/* Names what was asked for, however often it is said; 0: it does not say. */
static uint64_t decision_call(const struct decision *d) {
        switch (d->type) {
        case FRAME_NODE_CHANGE:
                return ((const Drmq__Proto__NodeChangeRequest *) d->message)->call;
        case FRAME_ACCESS_CHANGE:
                return ((const Drmq__Proto__AccessChangeRequest *) d->message)->call;
        case FRAME_CONFIG_CHANGE:
                return ((const Drmq__Proto__ConfigChangeRequest *) d->message)->call;
        case FRAME_BALANCE_CHANGE:
                return ((const Drmq__Proto__BalanceChangeRequest *) d->message)->call;
        case FRAME_REPLICAS_CHANGE:
                return ((const Drmq__Proto__ReplicasChangeRequest *) d->message)->call;
        case FRAME_SHARD_CHANGE:
                return ((const Drmq__Proto__ShardChangeRequest *) d->message)->call;
        case FRAME_SPLIT:
                return ((const Drmq__Proto__SplitRequest *) d->message)->call;
        default:
                return 0;
        }
}

static void answer_join(struct decision *d) {
        const struct cluster *c = cluster_of(d);
        const struct node_identity *id = datadir_identity(d->broker->datadir);
        Drmq__Proto__JoinResponse answer = DRMQ__PROTO__JOIN_RESPONSE__INIT;
        _cleanup_(mem_freep) Drmq__Proto__BirthMember *nodes =
                new (Drmq__Proto__BirthMember, c->nodes.n_nodes + 1);
        _cleanup_(mem_freep) Drmq__Proto__BirthMember **pointers =
                new (Drmq__Proto__BirthMember *, c->nodes.n_nodes + 1);

        if (!nodes || !pointers) {
                request_fail(
                        TAKE_PTR(d->request), DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                Drmq__Proto__BirthMember *m = nodes + answer.n_node;

                if (n->state == NODE_REMOVED)
                        continue;
                drmq__proto__birth_member__init(m);
                m->node_id = n->id;
                m->incarnation = n->incarnation;
                m->address = n->address;
                pointers[answer.n_node++] = m;
                if (n->id == id->node_id) { /* first: the new node must connect to the leader */
                        pointers[answer.n_node - 1] = pointers[0];
                        pointers[0] = m;
                }
        }
        answer.node = pointers;
        answer.cluster_id.data = (uint8_t *) id->cluster_id;
        answer.cluster_id.len = sizeof(id->cluster_id);
        request_answer(TAKE_PTR(d->request), &answer, NULL, 0, NULL, 0);
}

static void answer_split(struct decision *d) {
        const Drmq__Proto__SplitRequest *q = d->message;
        const struct split *x = split_of_parent(cluster_of(d), q->shard);
        Drmq__Proto__SplitResponse answer = DRMQ__PROTO__SPLIT_RESPONSE__INIT;

        answer.shard = x ? x->child : 0;
        request_answer(TAKE_PTR(d->request), &answer, NULL, 0, NULL, 0);
}

static void answer(struct decision *d) {
        Drmq__Proto__NodeChangeResponse changed = DRMQ__PROTO__NODE_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ShardAddResponse added = DRMQ__PROTO__SHARD_ADD_RESPONSE__INIT;
        Drmq__Proto__TransferLeaderResponse preferred = DRMQ__PROTO__TRANSFER_LEADER_RESPONSE__INIT;
        Drmq__Proto__AccessChangeResponse granted = DRMQ__PROTO__ACCESS_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ConfigChangeResponse set = DRMQ__PROTO__CONFIG_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ShardChangeResponse altered = DRMQ__PROTO__SHARD_CHANGE_RESPONSE__INIT;
        Drmq__Proto__BalanceChangeResponse balanced = DRMQ__PROTO__BALANCE_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ReplicasChangeResponse targeted = DRMQ__PROTO__REPLICAS_CHANGE_RESPONSE__INIT;

        if (!d->request)
                return;
        if (d->type == FRAME_JOIN)
                answer_join(d);
        else if (d->type == FRAME_SPLIT)
                answer_split(d);
        else if (d->type == FRAME_SHARD_ADD) {
                added.shard = d->shard;
                request_answer(TAKE_PTR(d->request), &added, NULL, 0, NULL, 0);
        } else if (d->type == FRAME_TRANSFER_LEADER)
                request_answer(TAKE_PTR(d->request), &preferred, NULL, 0, NULL, 0);
        else if (d->type == FRAME_ACCESS_CHANGE)
                request_answer(TAKE_PTR(d->request), &granted, NULL, 0, NULL, 0);
        else if (d->type == FRAME_CONFIG_CHANGE)
                request_answer(TAKE_PTR(d->request), &set, NULL, 0, NULL, 0);
        else if (d->type == FRAME_SHARD_CHANGE)
                request_answer(TAKE_PTR(d->request), &altered, NULL, 0, NULL, 0);
        else if (d->type == FRAME_BALANCE_CHANGE)
                request_answer(TAKE_PTR(d->request), &balanced, NULL, 0, NULL, 0);
        else if (d->type == FRAME_REPLICAS_CHANGE)
                request_answer(TAKE_PTR(d->request), &targeted, NULL, 0, NULL, 0);
        else
                request_answer(TAKE_PTR(d->request), &changed, NULL, 0, NULL, 0);
}

static void on_done(struct waiter *w, int error) {
        struct decision *d = CONTAINER_OF(w, struct decision, waiter);
        struct broker *b = d->broker;
        const char *id = d->id;

        if (error >= 0) {
                if (d->is_move && b->balancer)
                        balancer_on_committed(b->balancer);
                if (id)
                        trace(b->tracer, LOG_NOTICE, id, /* fields= */ NULL, "%s", d->text);
                answer(d);
        } else if (d->request) {
                enum drmq_error code = drmq_error_from_errno(error);

                request_fail_of(TAKE_PTR(d->request),
                                SHARD_METADATA,
                                code,
                                "The cluster change was not committed: %s",
                                drmq_error_text(code));
        }
        decision_free(d);
        b->is_deciding = false;
        decisions_go_on(b);
        /* What follows was not looked at meanwhile. */
        if (b->drive && error >= 0)
                drive_touch(b->drive);
        else if (b->drive) /* else all ends */
                drive_look_later(b->drive);
}

static void decision_go(struct decision *d) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        struct broker *b = d->broker;
        struct shard *s = broker_metadata(b);
        enum drmq_error code = broker_refusal(b, s);
        bool is_repeated = false;
        struct byte_writer w;

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        if (code != DRMQ_ERROR_NONE)
                (void) refuse(d, code, "The cluster cannot be changed: %s", drmq_error_text(code));
        else if (state_has_done(s->state, decision_call(d)))
                is_repeated = true; /* I2: what was decided since stays */
        else if (d->type == FRAME_NODE_CHANGE)
                code = judge_node_change(d, &w);
        else if (d->type == FRAME_JOIN)
                code = judge_join(d, &w);
        else if (d->type == FRAME_SHARD_ADD)
                code = judge_shard_add(d, &w);
        else if (d->type == FRAME_TRANSFER_LEADER)
                code = judge_preference(d, &w);
        else if (d->type == FRAME_CONFIG_CHANGE)
                code = judge_setting(d, &w);
        else if (d->type == FRAME_ACCESS_CHANGE)
                code = users_validate_change(b,
                                             d->request ? d->request->conn : NULL,
                                             d->message,
                                             &w,
                                             d->text,
                                             sizeof(d->text));
        else if (d->type == FRAME_SHARD_CHANGE)
                code = judge_shard_change(d, &w);
        else if (d->type == FRAME_BALANCE_CHANGE)
                code = judge_balance_change(d, &w);
        else if (d->type == FRAME_SPLIT)
                code = judge_split(d, &w);
        else if (d->type == FRAME_REPLICAS_CHANGE)
                code = judge_replicas_change(d, &w);
        else if (!shard_class_is_default(d->class))
                add_class_shard(d, &w);
        else
                plan_one(d, &w);
        /* Also where it is so already: what is decided next stays, too. */
        if (code == DRMQ_ERROR_NONE && !is_repeated && decision_call(d) != 0)
                state_write_call(&w, decision_call(d));

        p = proposal_new(ENTRY_ADMIN, 0);
        if (code == DRMQ_ERROR_NONE &&
            (!p || w.failed || (b->trial && trial_apply(b, w.data, w.size) < 0)))
                code = refuse(d, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        if (code != DRMQ_ERROR_NONE || w.size == 0 || b->trial) {
                if (code == DRMQ_ERROR_NONE)
                        answer(d);
                else if (d->request)
                        request_fail_of(TAKE_PTR(d->request), SHARD_METADATA, code, "%s", d->text);
                byte_writer_done(&w);
                decision_free(d);
                return;
        }

        p->body = w.data;
        p->entry.body = p->body;
        p->entry.body_bytes = (uint32_t) w.size;
        b->is_deciding = true; /* I1 */
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &d->waiter, on_done);
}

/* As changes_go_on() of topics.c. */
static void decisions_go_on(struct broker *b) {
        struct decision *d;

        if (b->decisions_go_on)
                return;

        b->decisions_go_on = true;
        while (!b->is_deciding && (d = list_pop(&b->decisions, struct decision, link)) != NULL)
                decision_go(d);
        b->decisions_go_on = false;
}

/* Takes @message. */
static int decision_begin(struct broker *b, struct request *r, uint16_t type, void *message) {
        struct decision *d = new0(struct decision, 1);

        if (!d) {
                message_free(message);
                return -ENOMEM;
        }

        list_init(&d->link);
        d->broker = b;
        d->request = r;
        d->message = message;
        d->type = type;
        if (b->trial) {
                decision_go(d);
                return 0;
        }
        list_append(&b->decisions, &d->link);
        decisions_go_on(b);
        return 0;
}

void decide_what_follows(struct broker *b) {
        if (b->stage == BROKER_SERVING && !b->is_deciding && list_is_empty(&b->decisions) &&
            shard_is_writable(broker_metadata(b)))
                (void) decision_begin(b, NULL, /* type= */ 0, NULL); /* or the next time */
}

static void queue_class_shard(struct broker *b,
                              struct shard_class k,
                              uint64_t n_partitions,
                              const uint64_t *nodes) {
        struct decision *d;

        LIST_FOREACH(&b->decisions, queued, struct decision, link)
                if (shard_class_equal(queued->class, k))
                        return;

        d = new0(struct decision, 1);
        if (!d)
                return; /* the caller comes again */
        list_init(&d->link);
        d->broker = b;
        d->class = k;
        d->n_class_partitions = n_partitions;
        if (nodes)
                memcpy(d->class_nodes, nodes, k.n_replicas * sizeof(nodes[0]));
        list_append(&b->decisions, &d->link);
        decisions_go_on(b);
}

enum class_step decide_class_shards(struct broker *b, struct shard_class k, uint64_t n_partitions) {
        struct cluster_shard s;
        const enum class_step step = next_class_step(b, k, n_partitions, &s);

        if (step == CLASS_ADD)
                queue_class_shard(b, k, n_partitions, /* nodes= */ NULL);
        return step;
}

void decide_assigned_shard(struct broker *b, struct shard_class k, const uint64_t *nodes) {
        unsigned n_up = 0;

        for (unsigned i = 0; i < k.n_replicas; i++)
                n_up += peers_is_up(b->peers, nodes[i]);
        if (2 * n_up > k.n_replicas)
                queue_class_shard(b, k, /* n_partitions= */ 0, nodes);
}

static void handle(struct request *r, const ProtobufCMessageDescriptor *descriptor) {
        void *q = NULL;

        if (!request_unpack(r, descriptor, &q))
                return;
        if (decision_begin(r->broker, r, r->type, q) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

void handle_preference(struct request *r) {
        handle(r, &drmq__proto__transfer_leader_request__descriptor);
}

void handle_node_change(struct request *r) {
        if (!request_await_lead(r, handle_node_change))
                handle(r, &drmq__proto__node_change_request__descriptor);
}

void handle_shard_add(struct request *r) {
        if (!request_await_lead(r, handle_shard_add))
                handle(r, &drmq__proto__shard_add_request__descriptor);
}

void handle_shard_change(struct request *r) {
        if (!request_await_lead(r, handle_shard_change))
                handle(r, &drmq__proto__shard_change_request__descriptor);
}

void handle_split(struct request *r) {
        if (!request_await_lead(r, handle_split))
                handle(r, &drmq__proto__split_request__descriptor);
}

void handle_balance_change(struct request *r) {
        if (!request_await_lead(r, handle_balance_change))
                handle(r, &drmq__proto__balance_change_request__descriptor);
}

void handle_replicas_change(struct request *r) {
        if (!request_await_lead(r, handle_replicas_change))
                handle(r, &drmq__proto__replicas_change_request__descriptor);
}

void handle_config_change(struct request *r) {
        if (!request_await_lead(r, handle_config_change))
                handle(r, &drmq__proto__config_change_request__descriptor);
}

void handle_access_change(struct request *r) {
        if (!request_await_lead(r, handle_access_change))
                handle(r, &drmq__proto__access_change_request__descriptor);
}

void handle_join(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__JoinRequest *q = NULL;
        const uint64_t metadata = SHARD_METADATA;

        if (!request_unpack(r, &drmq__proto__join_request__descriptor, (void **) &q))
                return;
        if (!q->self || q->self->node_id == 0 || q->self->incarnation == 0 ||
            !address_is_good(q->self->address) || q->self->node_id != r->peer_node_id ||
            q->self->incarnation != r->peer_incarnation) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
                return;
        }
        if (cluster_is_unborn(r->broker)) {
                request_fail(r,
                             DRMQ_ERROR_UNBORN,
                             "node %" PRIu64 " at %s is not in a cluster yet",
                             my_id(r->broker),
                             r->broker->advertise);
                return;
        }
        /* Nobody is sent away by who has been deposed, and does not know it. */
        if (q->belongs && request_await(r, AWAITED_SHARDS, &metadata, 1, handle_join))
                return;
        if (decision_begin(r->broker, r, r->type, TAKE_PTR(q)) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

void decisions_free_all(struct broker *b) {
        LIST_FOREACH(&b->decisions, d, struct decision, link) {
                if (d->request)
                        request_drop(d->request);
                decision_free(d);
        }
}
