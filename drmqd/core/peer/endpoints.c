/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/peer/endpoints.h"

#include <arpa/inet.h>
#include <stdio.h>

#include "drmqd/core/peer/peer-internal.h"
#include "log/datadir.h"

/* Long enough for two attempts that time out. Each ping renews it. */
#define HINT_USEC (3 * LINK_CONNECT_USEC)

static bool is_ip(const char *s) {
        struct in6_addr any;

        return inet_pton(AF_INET, s, &any) > 0 || inet_pton(AF_INET6, s, &any) > 0;
}

static bool has_name(const struct peer *peer) {
        return peer->address.host && !is_ip(peer->address.host);
}

/* A node that listens on one address may connect from another, so its own statement comes first. */
static void find_ip(const struct link *l, char dest[static IO_REMOTE_MAX]) {
        const char *remote = l->stream->remote, *port = strrchr(remote, ':');
        const int n_brackets = remote[0] == '[';

        if (l->theirs.listen_ip[0] || !port)
                (void) snprintf(dest, IO_REMOTE_MAX, "%s", l->theirs.listen_ip);
        else
                (void) snprintf(dest,
                                IO_REMOTE_MAX,
                                "%.*s",
                                (int) (port - remote) - 2 * n_brackets,
                                remote + n_brackets);
}

static bool has_changed(const struct peer *peer) {
        return io_now(peer->peers->io) < peer->endpoint.changed_until_usec;
}

/* The name is tried first unless the address is known to have changed, because a hint from another network may
 * lead nowhere, and that takes seconds to find out. */
static void take_hint(struct peer *peer, const char *ip, bool is_changed) {
        const usec_t now = io_now(peer->peers->io);
        struct endpoint *e = &peer->endpoint;
        const bool is_usable = has_name(peer) && is_ip(ip);
        const bool is_new = is_usable && (!streq(ip, e->hint) || now >= e->hint_until_usec);

        if (is_usable) {
                (void) snprintf(e->hint, sizeof(e->hint), "%s", ip);
                e->hint_until_usec = usec_add(now, HINT_USEC);
        }
        for (unsigned i = 0; is_new && i < _PEER_LANE_MAX; i++)
                peer->dials[i].was_hinted = !is_changed;
        peer_hurry(peer, /* is_elsewhere= */ is_new && is_changed);
}

const char *endpoints_choose(struct dial *d) {
        const struct peer *peer = d->peer;
        bool has_hint = io_now(peer->peers->io) < peer->endpoint.hint_until_usec;

        for (unsigned i = 0; i < _PEER_LANE_MAX; i++)
                has_hint |= link_stands(peer->links[i]) && peer->links[i]->is_hinted;
        d->was_hinted = has_hint && !d->was_hinted;
        return d->was_hinted ? peer->endpoint.hint : NULL;
}

void endpoints_on_up(struct link *l) {
        struct peers *p = l->peers;
        struct peer *peer = peers_find(p, l->theirs.node_id);
        const bool is_announced = l->theirs.listen_ip[0];
        struct endpoint *e = peer ? &peer->endpoint : NULL;
        char ip[IO_REMOTE_MAX];

        if (!peer || !peer->is_listed || peer->is_removed ||
            cluster_id_is_null(l->theirs.cluster_id))
                return;
        find_ip(l, ip);

        /* The node with the lowest ID dials nobody until it misses a leader, and then uses this lane. */
        if (l->lane == PEER_ASK && !l->is_dialed)
                take_hint(peer, ip, /* is_changed= */ false);
        /* Only this lane is always dialed by the same side, so that its addresses are comparable. */
        if (l->lane != PEER_CONTROL)
                return;
        if (has_name(peer) && e->ip[0] && ip[0] && e->is_announced == is_announced &&
            !streq(ip, e->ip))
                e->changed_until_usec = usec_add(io_now(p->io), ENDPOINT_CACHE_USEC);
        memcpy(e->ip, ip, sizeof(ip));
        e->is_announced = is_announced;
}

/* In a large cluster, pings do not list the links. */
static bool needs_hint(const struct peer *to, const struct peer *of) {
        if (to->node_id <= of->node_id || !link_stands(of->links[PEER_CONTROL]))
                return false;
        if (to->peers->is_sparse || has_changed(of))
                return has_changed(of);
        for (size_t i = 0; to->has_hears && i < to->n_hears; i++)
                if (to->hears[i] == of->node_id)
                        return false;
        return true;
}

void endpoints_fill_ping(const struct peers *p,
                         uint64_t node_id,
                         struct endpoint_hints *hints,
                         Drmq__Proto__PeerPing *ping) {
        const struct peer *to = peers_find(p, node_id);

        ping->sender_has_moved = peers_has_moved(p, p->node_id);
        if (!to)
                return;
        ping->receiver_has_moved = has_changed(to);
        ping->endpoint = hints->pointers;
        LIST_FOREACH((struct list *) &p->peers, of, struct peer, link) {
                Drmq__Proto__PeerEndpoint *row = hints->rows + ping->n_endpoint;

                if (ping->n_endpoint == ENDPOINT_HINTS_MAX || !needs_hint(to, of))
                        continue;
                drmq__proto__peer_endpoint__init(row);
                row->node_id = of->node_id;
                row->ip = of->endpoint.ip;
                row->has_changed = has_changed(of);
                hints->pointers[ping->n_endpoint++] = row;
        }
}

bool endpoints_on_ping(struct peers *p, uint64_t node_id, const Drmq__Proto__PeerPing *ping) {
        struct peer *from = peers_find(p, node_id);
        bool is_news = from && from->endpoint.has_moved != ping->sender_has_moved;

        if (from)
                from->endpoint.has_moved = ping->sender_has_moved;
        for (size_t i = 0; i < MIN(ping->n_endpoint, (size_t) ENDPOINT_HINTS_MAX); i++) {
                struct peer *peer = peers_find(p, ping->endpoint[i]->node_id);

                if (peer && !peer->is_removed && !link_stands(peer->links[PEER_CONTROL]))
                        take_hint(peer, ping->endpoint[i]->ip, ping->endpoint[i]->has_changed);
        }
        if (ping->receiver_has_moved && !p->has_moved) {
                is_news = p->has_moved = true;
                peers_ping(p);
        }
        return is_news;
}

bool peers_has_moved(const struct peers *p, uint64_t node_id) {
        const struct peer *peer;

        if (node_id == p->node_id)
                return p->has_moved &&
                       io_now(p->io) < usec_add(p->started_usec, ENDPOINT_CACHE_USEC);
        peer = peers_find(p, node_id);
        return peer && peer->endpoint.has_moved;
}
