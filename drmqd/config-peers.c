/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/config-peers.h"

#include <inttypes.h>
#include <syslog.h>

#include "base/alloc.h"
#include "io/io-posix.h"
#include "log/datadir.h"

struct self {
        uint64_t id;      /* 0 if neither the configuration nor the directory has one */
        bool is_new;      /* it is certain that the node does not belong to a cluster yet */
        const char *peer; /* the address of its own entry, or NULL */
};

/* A directory that cannot be read counts as neither new nor identified. Opening it reports why. */
static int read_self(const struct config *c, struct self *ret) {
        _cleanup_(mem_freep) struct datadir_info *info = new0(struct datadir_info, 1);
        struct io *io;
        int r;

        r = info ? io_posix_new(/* root= */ NULL, &io) : -ENOMEM;
        if (r >= 0) {
                r = datadir_read(io, c->data_dir, info);
                io_posix_free(io);
        }
        if (r == -ENOMEM)
                return r;

        *ret = (struct self){ .id = c->broker.node_id, .is_new = r == -ENOENT || r == -ENOTDIR };
        if (r >= 0 && !info->is_guessed) {
                ret->is_new = cluster_id_is_null(info->identity.cluster_id);
                if (ret->id == 0)
                        ret->id = info->identity.node_id;
        }
        return 0;
}

static int check_peers(const struct self *self, size_t n_peers, struct config_notes *notes) {
        const size_t n_nodes = self->peer ? n_peers : n_peers + 1;

        /* Otherwise every node that is given the same list would become node 1. */
        if (self->is_new && self->id == 0 && self->peer)
                return config_notes_add(notes,
                                        LOG_ERR,
                                        /* file= */ NULL,
                                        "cluster.peers lists node 1, but this node has no ID yet: "
                                        "say which node it is with --node-id or node.id");
        /* A cluster can grow beyond this limit later, and its members may list all of it. */
        if (self->is_new && n_nodes > BOOTSTRAP_NODES_MAX)
                return config_notes_add(notes,
                                        LOG_ERR,
                                        /* file= */ NULL,
                                        "cluster.peers makes a cluster of %zu nodes, but a cluster "
                                        "can be bootstrapped with at most %u nodes: add the others "
                                        "later with cluster.join",
                                        n_nodes,
                                        BOOTSTRAP_NODES_MAX);
        if (self->is_new && n_nodes == 1)
                return config_notes_add(notes,
                                        LOG_WARNING,
                                        /* file= */ NULL,
                                        "cluster.peers lists only node %" PRIu64
                                        ", which is this node: it forms a single-node cluster",
                                        self->id);
        return 0;
}

static bool would_advertise_wildcard(const struct config *c) {
        for (size_t i = 0; !c->advertise && i < c->n_listen; i++)
                if (!c->listen[i].path)
                        return address_is_any(c->listen + i);
        return false;
}

int config_apply_peers(struct config *c, struct config_notes *notes) {
        struct broker_peer *peers;
        struct self self;
        size_t n;
        int r;

        assert(c);
        assert(c->data_dir);
        assert(notes);

        if (!c->peers)
                return 0;

        r = read_self(c, &self);
        if (r >= 0)
                r = config_nodes_new(c->peers, /* join= */ NULL, &peers, &n);
        if (r < 0)
                return r;

        for (size_t i = 0; i < n; i++)
                if (peers[i].node_id == MAX(self.id, UINT64_C(1)))
                        self.peer = peers[i].address;

        r = check_peers(&self, n, notes);
        if (r >= 0 && self.peer && would_advertise_wildcard(c)) {
                c->advertise = mem_strdup(self.peer);
                r = c->advertise ? 0 : -ENOMEM;
        }
        config_nodes_free(peers, n);
        return r;
}
