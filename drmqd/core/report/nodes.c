/* SPDX-License-Identifier: Apache-2.0 */
/* What this node knows of the cluster's nodes: from shard 0, and from its own links. */
#include <stdio.h>

#include "auth/token.h"
#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/report.h"

/* ---- Nodes ---- */

/* All that a cluster can have, and some that nobody knows. */
#define NODES_MAX (CLUSTER_NODES_MAX + 64u)
/* A longer list is left out, as it is in the pings of a large cluster. */
#define HEARS_MAX 32u

/* A node as it is answered, and what it points to. */
struct node_view {
        Drmq__Proto__ClusterNode m;
        char address[PEER_ADDRESS_MAX + 1]; /* of a link that stands, or as it was named */
};

struct nodes_view {
        struct node_view views[NODES_MAX];
        Drmq__Proto__ClusterNode *pointers[NODES_MAX];
        size_t n;
};

/* In its place by id. NULL: there are too many. */
static Drmq__Proto__ClusterNode *nodes_add(struct nodes_view *v, uint64_t id) {
        size_t i = v->n;

        for (size_t k = 0; k < v->n; k++)
                if (v->pointers[k]->id == id)
                        return v->pointers[k];
        if (v->n == NODES_MAX)
                return NULL;

        drmq__proto__cluster_node__init(&v->views[v->n].m);
        for (; i > 0 && v->pointers[i - 1]->id > id; i--)
                v->pointers[i] = v->pointers[i - 1];
        v->pointers[i] = &v->views[v->n++].m;
        v->pointers[i]->id = id;
        return v->pointers[i];
}

/* What the cluster has decided. */
static void nodes_from_state(const struct cluster *c, struct nodes_view *v) {
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                Drmq__Proto__ClusterNode *m = nodes_add(v, n->id);

                if (!m)
                        return;
                m->incarnation = n->incarnation;
                m->address = n->address;
                m->state = (char *) node_state_name(n->state);
                m->rack = (char *) n->labels.rack;
                m->only_role = n->labels.only_role;
        }
}

/* What our own links say. */
static void nodes_from_links(const struct broker *b, struct nodes_view *v) {
        const usec_t now = io_now(b->io);

        for (size_t i = 0; i < peers_n(b->peers); i++) {
                Drmq__Proto__ClusterNode *m;
                struct peer_status s;

                peers_status(b->peers, i, &s);
                m = nodes_add(v, s.node_id);
                if (!m)
                        return;
                if (m->address[0] == '\0') {
                        struct node_view *view = CONTAINER_OF(m, struct node_view, m);

                        (void) snprintf(view->address, sizeof(view->address), "%s", s.address);
                        m->address = view->address;
                        m->incarnation = s.incarnation;
                }
                m->is_up = s.is_up;
                if (s.version)
                        m->version = (char *) s.version;
                m->feature_level_max = s.feature_level_max;
                m->link_usec = s.up_usec > 0 ? now - s.up_usec : 0;
                m->heard_usec = s.heard_usec > 0 ? now - s.heard_usec : 0;
                m->rtt_usec = s.rtt_usec;
                m->received_bytes = s.received_bytes;
                m->sent_bytes = s.sent_bytes;
                m->refused = (char *) s.error;
                m->has_hears = s.has_hears;
                m->hears = (uint64_t *) s.hears;
                m->n_hears = s.has_hears ? s.n_hears : 0;
        }
}

static int nodes_from_self(const struct broker *b, struct nodes_view *v, uint64_t **ret_hears) {
        const struct node_identity *id = datadir_identity(b->datadir);
        Drmq__Proto__ClusterNode *m;
        uint64_t *hears;

        m = nodes_add(v, id->node_id);
        hears = new (uint64_t, peers_n(b->peers) + 1);
        if (!m || !hears) {
                mem_free(hears);
                return -ENOMEM;
        }

        if (m->address[0] == '\0')
                m->address = b->advertise;
        m->incarnation = identity_incarnation(id);
        m->is_up = true;
        m->version = b->version;
        m->feature_level_max = peers_feature_level(b->peers, id->node_id);
        m->has_hears = true;
        m->hears = hears;
        m->n_hears = peers_hears(b->peers, hears);
        if (m->n_hears >= HEARS_MAX) {
                m->has_hears = false;
                m->n_hears = 0;
        }
        *ret_hears = hears;
        return 0;
}

void handle_nodes(struct request *r) {
        struct broker *b = r->broker;
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const struct node_identity *id = datadir_identity(b->datadir);
        Drmq__Proto__NodesResponse answer = DRMQ__PROTO__NODES_RESPONSE__INIT;
        _cleanup_(mem_freep) struct nodes_view *view = new0(struct nodes_view, 1);
        _cleanup_(mem_freep) uint64_t *hears = NULL;

        if (view) {
                nodes_from_state(c, view);
                nodes_from_links(b, view);
        }
        if (!view || nodes_from_self(b, view, &hears) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        /* A joining machine needs the addresses that the nodes use among themselves. */
        for (size_t i = 0; r->conn && !streq(r->conn->principal.name, JOIN_USER) && i < view->n;
             i++)
                view->pointers[i]->address = (char *) listeners_translate(
                        b, r->conn->listener, r->conn->stream, view->pointers[i]->address);
        answer.node_id = id->node_id;
        answer.cluster_id.data = (uint8_t *) id->cluster_id;
        answer.cluster_id.len = sizeof(id->cluster_id);
        answer.feature_level = (uint32_t) c->feature_level;
        answer.tls_ca = (char *) conn_tls_ca(r->conn);
        answer.node = view->pointers;
        answer.n_node = view->n;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}
