/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/node/listeners.h"

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/text/address-list.h"
#include "base/text/parse.h"
#include "drmqd/core/node/route.h"

/* What another node advertises for each of this node's listeners. */
struct heard {
        struct list link;
        uint64_t node_id;
        char *addresses[BROKER_LISTENERS_MAX]; /* NULL: it has no such listener */
};

struct listeners {
        size_t n;
        uint16_t ports[BROKER_LISTENERS_MAX];
        Drmq__Proto__PeerListener own[BROKER_LISTENERS_MAX];
        Drmq__Proto__PeerListener *pointers[BROKER_LISTENERS_MAX];
        struct list heard;
        size_t n_heard; /* at most CLUSTER_NODES_MAX */
};

int listeners_open(struct broker *b, const struct broker_listener *configured, size_t n) {
        struct listeners *l;

        assert(n <= BROKER_LISTENERS_MAX);

        if (n == 0)
                return 0;
        l = b->listeners = new0(struct listeners, 1);
        if (!l)
                return -ENOMEM;

        list_init(&l->heard);
        l->n = n;
        for (size_t i = 0; i < n; i++) {
                l->ports[i] = configured[i].port;
                l->pointers[i] = l->own + i;
                drmq__proto__peer_listener__init(l->own + i);
                l->own[i].name = mem_strdup(configured[i].name);
                l->own[i].address = mem_strdup(configured[i].address);
                if (!l->own[i].name || !l->own[i].address)
                        return -ENOMEM;
        }
        return 0;
}

void listeners_close(struct broker *b) {
        struct listeners *l = b->listeners;

        if (!l)
                return;
        LIST_FOREACH(&l->heard, h, struct heard, link) {
                for (size_t i = 0; i < l->n; i++)
                        mem_free(h->addresses[i]);
                mem_free(h);
        }
        for (size_t i = 0; i < l->n; i++) {
                mem_free(l->own[i].name);
                mem_free(l->own[i].address);
        }
        b->listeners = mem_free(l);
}

unsigned listeners_find(const struct broker *b, uint16_t port) {
        for (unsigned i = 0; port != 0 && b->listeners && i < b->listeners->n; i++)
                if (b->listeners->ports[i] == port)
                        return i + 1;
        return 0;
}

const char *listeners_name(const struct broker *b, unsigned listener) {
        return b->listeners->own[listener - 1].name;
}

void listeners_fill_ping(const struct broker *b, Drmq__Proto__PeerPing *ping) {
        if (!b->listeners)
                return;
        ping->listener = b->listeners->pointers;
        ping->n_listener = b->listeners->n;
}

static struct heard *find_heard(const struct listeners *l, uint64_t node_id) {
        LIST_FOREACH(&l->heard, h, struct heard, link)
                if (h->node_id == node_id)
                        return h;
        return NULL;
}

/* If an allocation fails, the next ping makes up for this one. */
void listeners_on_ping(struct broker *b, uint64_t node_id, const Drmq__Proto__PeerPing *ping) {
        struct listeners *l = b->listeners;
        struct heard *h;

        if (!l)
                return;
        h = find_heard(l, node_id);
        if (!h) {
                /* Shard 0 may not list the node here yet, and in a large cluster it pings only once. */
                h = l->n_heard < CLUSTER_NODES_MAX ? new0(struct heard, 1) : NULL;
                if (!h)
                        return;
                l->n_heard++;
                h->node_id = node_id;
                list_append(&l->heard, &h->link);
        }
        for (size_t i = 0; i < l->n; i++) {
                h->addresses[i] = mem_free(h->addresses[i]);
                for (size_t k = 0; k < ping->n_listener && !h->addresses[i]; k++)
                        if (streq(ping->listener[k]->name, l->own[i].name))
                                h->addresses[i] =
                                        mem_strndup(ping->listener[k]->address, NODE_ADDRESS_MAX);
        }
}

const char *broker_client_address(const struct broker *b, unsigned listener, uint64_t node_id) {
        const struct cluster_node *node = cluster_node(&broker_metadata_state(b)->cluster, node_id);
        const struct heard *h = listener > 0 ? find_heard(b->listeners, node_id) : NULL;

        if (node_id == datadir_identity(b->datadir)->node_id)
                return listener > 0 ? b->listeners->own[listener - 1].address : b->advertise;
        if (!node || node->state == NODE_REMOVED || !node->address[0])
                return NULL;
        return h && h->addresses[listener - 1] ? h->addresses[listener - 1] : node->address;
}

const char *listeners_translate(const struct broker *b,
                                unsigned listener,
                                struct io_stream *client,
                                const char *address) {
        if (listener == 0 && b->events->own_address && address && streq(address, b->advertise))
                return b->events->own_address(b->userdata, client) ?: address;
        if (listener == 0)
                return address;
        if (streq(address, b->advertise))
                return b->listeners->own[listener - 1].address;

        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i) {
                const struct cluster_node *node = CONTAINER_OF(i, struct cluster_node, by_id);

                if (node->state != NODE_REMOVED && streq(node->address, address))
                        return broker_client_address(b, listener, node->id) ?: address;
        }
        return address;
}

static unsigned find_by_name(const struct listeners *l, const char *name) {
        for (unsigned i = 0; l && i < l->n; i++)
                if (streq(l->own[i].name, name))
                        return i + 1;
        return 0;
}

/* Unlike broker_client_address(), this returns NULL if the node has not advertised the listener. */
static const char *advertised(const struct broker *b, unsigned listener, uint64_t node_id) {
        const struct heard *h;

        if (listener == 0)
                return NULL;
        if (node_id == datadir_identity(b->datadir)->node_id)
                return b->listeners->own[listener - 1].address;
        h = find_heard(b->listeners, node_id);
        return h ? h->addresses[listener - 1] : NULL;
}

static void add_line(struct byte_writer *w, const char *scheme, const char *address) {
        if (!address)
                return;
        byte_writer_bytes(w, scheme, strlen(scheme));
        byte_writer_bytes(w, address, strlen(address));
        byte_writer_bytes(w, "\n", 1);
}

char *listeners_list_addresses(const struct broker *b, bool *ret_is_complete) {
        const struct map *nodes = &broker_metadata_state(b)->cluster.nodes;
        const unsigned tls = find_by_name(b->listeners, "tls");
        const unsigned gateway = find_by_name(b->listeners, LISTENER_GATEWAY);
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        byte_writer_init(&w, ADDRESS_LIST_BYTES_MAX);
        *ret_is_complete = b->stage == BROKER_SERVING && nodes->n_nodes > 0;
        MAP_FOREACH(nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state == NODE_REMOVED)
                        continue;
                if (b->listeners && n->id != datadir_identity(b->datadir)->node_id &&
                    !find_heard(b->listeners, n->id))
                        *ret_is_complete = false;
                add_line(&w,
                         "",
                         listeners_translate(b, 0, NULL, broker_client_address(b, 0, n->id)));
                add_line(&w, TLS_SCHEME, advertised(b, tls, n->id));
                add_line(&w, "", advertised(b, gateway, n->id));
        }
        byte_writer_bytes(&w, "", 1);
        return w.failed ? NULL : mem_strdup((const char *) w.data);
}
