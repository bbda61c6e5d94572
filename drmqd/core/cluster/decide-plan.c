/* SPDX-License-Identifier: Apache-2.0 */
/* Decisions that nobody requests, because they follow from the state of the cluster. */
#include <inttypes.h>

#include "base/messages.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/decide-internal.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/cluster/users.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/node/route.h"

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

void decide_plan_one(struct decision *d, struct byte_writer *w) {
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

        n_up = decide_find_up(b, up);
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
