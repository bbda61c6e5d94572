/* SPDX-License-Identifier: Apache-2.0 */
/* Decisions about a node that asks to join or rejoin. The invariants are those of decide.c. */
#include <inttypes.h>

#include "base/messages.h"
#include "drmqd/core/cluster/admit.h"
#include "drmqd/core/cluster/decide-internal.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/route.h"

/* So long only one of two lives of a node is heard, where the other one has gone: while both are there each ends the
 * other's links. */
#define BACK_USEC (10 * USEC_PER_SEC)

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

        if (!decide_address_is_good(d->broker->advertise))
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
                                    ?: decide_find_address(c, m->address, /* but= */ 0);

        if (id != 0)
                return id;
        if (d->broker->auto_join)
                return admit_next_id(c);
        /* The default ID. */
        return first && first->state != NODE_REMOVED && !peers_is_up(d->broker->peers, 1) ? 1 : 0;
}

enum drmq_error judge_join(struct decision *d, struct byte_writer *w) {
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
