/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who there is, who is dialed when, which link is whose, calls, and what is known of each. What
 * goes over a link is link.c.
 *
 *  P1  A peer's place for a lane holds the link that we dial, from the first attempt on, or the
 *      last one that came to stand; the one before it has ended, and its end was told before.
 *  P2  Each place that is ours to dial holds a link, or its timer is set. (Without memory for a
 *      timer: the next peers_set().)
 *  P3  A call is in its link's list, and has its timer, until on_done() or it is cancelled.
 */
#include "drmqd/core/peer/peer.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/peer/peer-internal.h"
#include "drmqd/core/peer/raft-row.h"
#include "log/datadir.h"
#include "proto/message.h"

#define DEFAULT_PORT 9092u
/* How often people are told of those who prove nothing. */
#define STRANGERS_TOLD_USEC (10 * USEC_PER_SEC)
/* Ids in a ping that are kept. */
#define HEARS_MAX 1024u
/* One that was removed, and has been told, is looked for so often, and then let be. */
#define PEER_TOLD_MAX 5u
/* Pings for which an unneeded CONTROL lane stays open, because the peer may learn of it later. */
#define IDLE_PINGS_MAX 10u

/* ---- Peers ---- */

struct peer *peers_find(const struct peers *p, uint64_t node_id) {
        LIST_FOREACH((struct list *) &p->peers, peer, struct peer, link)
                if (peer->node_id == node_id)
                        return peer;
        return NULL;
}

static struct peer *peers_find_seed(const struct peers *p, const char *address) {
        LIST_FOREACH((struct list *) &p->seeds, peer, struct peer, link)
                if (streq(peer->address_text, address))
                        return peer;
        return NULL;
}

static void dial_on_timer(struct io_timer *t, void *userdata);

static struct peer *peer_new(struct peers *p, uint64_t node_id) {
        struct list *place = &p->peers;
        struct peer *peer;

        peer = new0(struct peer, 1);
        if (!peer)
                return NULL;

        peer->peers = p;
        peer->node_id = node_id;
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++) {
                struct dial *d = peer->dials + i;

                d->peer = peer;
                d->lane = (enum peer_lane) i;
                d->backoff_usec = PEER_BACKOFF_MIN_USEC;
                d->timer = (struct io_timer){ .on_timer = dial_on_timer, .userdata = d };
        }
        if (node_id == 0) {
                list_append(&p->seeds, &peer->link);
                return peer;
        }

        LIST_FOREACH(&p->peers, other, struct peer, link)
                if (other->node_id > node_id) {
                        place = &other->link;
                        break;
                }
        list_append(place, &peer->link); /* before it */
        return peer;
}

static void peer_set_address(struct peer *peer, char *text, struct address *address) {
        address_done(&peer->address);
        mem_free(peer->address_text);
        peer->address_text = text;
        peer->address = *address;
        *address = (struct address){};
}

static struct peer *peer_free(struct peer *peer) {
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++) {
                assert(!peer->links[i]);
                io_timer_cancel(peer->peers->io, &peer->dials[i].timer);
        }
        list_remove(&peer->link);
        address_done(&peer->address);
        mem_free(peer->address_text);
        mem_free(peer->hears);
        return mem_free(peer);
}

/* Nobody speaks of it any more, and nothing is heard of it. */
static void peer_release(struct peer *peer) {
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++)
                if (peer->links[i])
                        return;
        if (!peer->is_listed)
                peer_free(peer);
}

static bool peer_is_optional(const struct peer *peer) {
        const struct peers *p = peer->peers;

        return p->is_sparse && !p->events->needs_link(p->userdata, peer->node_id);
}

static bool peer_is_up(const struct peer *peer) {
        const struct peers *p = peer->peers;

        return link_stands(peer->links[PEER_CONTROL]) ||
               (p->is_sparse && peer->is_listed && !peer->is_removed &&
                p->events->is_reported_up(p->userdata, peer->node_id));
}

/* ---- Dialing ---- */

/* It was removed, and no other life of it has shown up, which was let in again since. */
static bool peer_has_gone(const struct peer *peer) {
        const struct link *l = peer->links[PEER_BULK];

        return peer->is_removed && !(link_stands(l) && !l->is_limited && peer->incarnation != 0 &&
                                     l->theirs.incarnation != peer->incarnation);
}

static bool peer_is_ours_to_dial(const struct peer *peer, enum peer_lane lane) {
        const struct peers *p = peer->peers;

        if (!peer->is_listed || !peer->address_text || (p->must_have_secret && !p->secret))
                return false;
        if (peer->node_id == 0)
                return lane == PEER_ASK;
        if (lane == PEER_ASK || p->node_id < peer->node_id || (peer->is_removed && peer->is_told))
                return false;
        return lane == PEER_BULK || (!peer_has_gone(peer) && !cluster_id_is_null(p->cluster_id) &&
                                     !peer_is_optional(peer));
}

/* Between half of it and all of it, so that they do not come all at once. */
static void dial_later(struct dial *d) {
        struct peers *p = d->peer->peers;
        const bool is_slow = d->peer->is_removed || d->peer->is_unlikely || d->peer->is_told;
        usec_t pause = is_slow ? PEER_BACKOFF_SLOW_USEC : d->backoff_usec;

        pause = pause / 2 + io_random_u64(p->io) % (pause / 2 + 1);
        d->backoff_usec = MIN(d->backoff_usec * 2, PEER_BACKOFF_MAX_USEC);
        (void) io_timer_set(p->io, &d->timer, usec_add(io_now(p->io), pause)); /* P2 */
}

static void peer_note(struct peer *peer, const char *text) {
        (void) snprintf(peer->error, sizeof(peer->error), "%s", text);
}

static void dial_now(struct dial *d) {
        struct peer *peer = d->peer;
        int r;

        if (peer->links[d->lane] || !peer_is_ours_to_dial(peer, d->lane))
                return;

        io_timer_cancel(peer->peers->io, &d->timer);
        r = link_dial(peer->peers, peer, d->lane, &peer->links[d->lane]);
        if (r < 0) {
                peer_note(peer, strerrordesc_np(-r));
                dial_later(d);
        }
}

static void dial_on_timer(struct io_timer *t, void *userdata) {
        struct dial *d = userdata;
        struct peers *p = d->peer->peers;

        (void) t;
        dial_now(d);
        p->events->on_event_done(p->userdata);
}

static void peer_dial(struct peer *peer) {
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++) {
                peer->dials[i].backoff_usec = PEER_BACKOFF_MIN_USEC;
                dial_now(peer->dials + i);
        }
}

void peer_hurry(struct peer *peer, bool is_elsewhere) {
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++) {
                if (is_elsewhere && peer->links[i] && peer->links[i]->stage == LINK_CONNECTING) {
                        peer->dials[i].backoff_usec = PEER_BACKOFF_MIN_USEC;
                        link_end(peer->links[i], -ECANCELED, "its address has changed");
                }
                dial_now(peer->dials + i);
        }
}

/* ---- Who there is ---- */

static void peer_end_links(struct peer *peer, int error, const char *why) {
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++) {
                io_timer_cancel(peer->peers->io, &peer->dials[i].timer);
                if (peer->links[i])
                        link_end(peer->links[i], error, why);
        }
}

/* Who was removed is a node in one life of it: another one may be at the door already, and be let in
 * by those who know more than we do. */
static bool is_of_known_life(const struct link *l) {
        return link_stands(l) &&
               (l->peer->incarnation == 0 || l->peer->incarnation == l->theirs.incarnation);
}

static void peer_set_removed(struct peer *peer) {
        char text[PEER_REFUSAL_MAX];
        struct link *l = peer->links[PEER_CONTROL];

        if (peer->is_removed)
                return;

        peer->is_removed = true;
        (void) snprintf(text,
                        sizeof(text),
                        "Node %" PRIu64 " was removed from the cluster, according to node %" PRIu64
                        " at %s",
                        peer->node_id,
                        peer->peers->node_id,
                        peer->peers->address);
        if (!is_of_known_life(l))
                l = peer->links[PEER_BULK];
        if (!is_of_known_life(l))
                l = NULL;
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++) {
                struct link *other = peer->links[i];

                if (other && other != l && (is_of_known_life(other) || !link_stands(other)))
                        link_end(other, -EPERM, text);
        }
        if (l)
                link_send_away(l, DRMQ_ERROR_REMOVED, text);
}

static int peers_set_one(struct peers *p, const struct peer_node *n) {
        _cleanup_(mem_freep) char *text = NULL;
        struct address address = {};
        struct peer *peer;
        int r;

        if (n->address) {
                r = parse_address(n->address, DEFAULT_PORT, &address);
                if (r < 0)
                        return r;
                text = mem_strdup(n->address);
        }
        peer = n->node_id > 0 ? peers_find(p, n->node_id) : peers_find_seed(p, n->address);
        if (!peer && (text || !n->address))
                peer = peer_new(p, n->node_id);
        if (!peer || (n->address && !text)) {
                address_done(&address);
                return -ENOMEM;
        }

        peer->is_listed = peer->is_marked = true;
        if (!n->address || !peer->address_text || !streq(n->address, peer->address_text)) {
                struct link *l = peer->links[PEER_CONTROL];

                /* A link that stands is to the right one, wherever that is; attempts are not. */
                peer_set_address(peer, TAKE_PTR(text), &address);
                if (l && !link_stands(l))
                        link_end(l, -ECANCELED, "its address has changed");
        }
        address_done(&address);

        peer->incarnation = n->incarnation;
        peer->is_unlikely = n->is_unlikely;
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++) {
                struct link *l = peer->links[i];

                if (link_stands(l) && n->incarnation != 0 && !n->is_removed && !l->is_limited &&
                    l->theirs.incarnation != n->incarnation &&
                    !(p->events->is_member &&
                      p->events->is_member(p->userdata, n->node_id, l->theirs.incarnation)))
                        link_end(l, -EPERM, "its incarnation was replaced");
        }
        if (n->is_removed)
                peer_set_removed(peer);
        else if (peer->is_removed) {
                peer->is_removed = peer->is_told = false;
                peer->n_told = 0;
        }
        peer_dial(peer);
        return 0;
}

int peers_set(struct peers *p, const struct peer_node *nodes, size_t n) {
        struct list *const lists[] = { &p->peers, &p->seeds };
        int result = 0;

        assert(p);
        assert(nodes || n == 0);

        for (size_t i = 0; i < ELEMENTSOF(lists); i++)
                LIST_FOREACH(lists[i], peer, struct peer, link)
                        peer->is_marked = false;

        for (size_t i = 0; i < n; i++) {
                int r;

                if (nodes[i].node_id == p->node_id)
                        continue;
                r = nodes[i].node_id > 0 || nodes[i].address ? peers_set_one(p, nodes + i)
                                                             : -EINVAL;
                if (r < 0 && result != -ENOMEM)
                        result = r;
        }
        if (result == -ENOMEM)
                return result; /* nobody is dropped for that */

        for (size_t i = 0; i < ELEMENTSOF(lists); i++)
                LIST_FOREACH(lists[i], peer, struct peer, link) {
                        if (!peer->is_listed || peer->is_marked)
                                continue;
                        peer->is_listed = false;
                        peer_end_links(peer, -ENOENT, "it is no longer a known node");
                        peer_release(peer);
                }
        return result;
}

void peers_set_cluster(struct peers *p, const uint8_t cluster_id[static PEER_CLUSTER_ID_BYTES]) {
        assert(p);

        memcpy(p->cluster_id, cluster_id, sizeof(p->cluster_id));
        LIST_FOREACH(&p->links, l, struct link, link)
                if (memcmp(l->mine.cluster_id, cluster_id, sizeof(p->cluster_id)) != 0 &&
                    l->lane != PEER_ASK)
                        link_end(l, -ECANCELED, "this node has joined a cluster");
        LIST_FOREACH(&p->peers, peer, struct peer, link)
                peer_dial(peer);
}

void peers_set_sparse(struct peers *p, bool is_sparse) {
        p->is_sparse = is_sparse;
        LIST_FOREACH(&p->peers, peer, struct peer, link)
                if (!heap_node_is_linked(&peer->dials[PEER_CONTROL].timer.node))
                        dial_now(peer->dials + PEER_CONTROL);
}

void peers_renew_bulk(struct peers *p, uint64_t node_id) {
        const struct peer *peer = peers_find(p, node_id);
        struct link *l = peer ? peer->links[PEER_BULK] : NULL;

        if (link_stands(l) && !link_stands(peer->links[PEER_CONTROL]) &&
            usec_sub(io_now(p->io), l->up_usec) >= PEER_HEARD_USEC)
                link_end(l, -ETIMEDOUT, "other nodes report that it has failed");
}

void peers_set_node_id(struct peers *p, uint64_t node_id) {
        assert(cluster_id_is_null(p->cluster_id));

        p->node_id = node_id;
        LIST_FOREACH(&p->links, l, struct link, link)
                link_end(l, -ECANCELED, "this node has a new ID");
}

void peers_set_feature_level_min(struct peers *p, uint32_t level) {
        assert(p);

        if (level <= p->feature_level_min || level > p->feature_level_max)
                return;
        p->feature_level_min = level;
}

/* ---- What links tell ---- */

void peers_know(const struct peers *p,
                const struct peer_hello *theirs,
                struct peer_knowledge *ret) {
        const struct peer *peer = peers_find(p, theirs->node_id);

        *ret = (struct peer_knowledge){};
        if (!peer || !peer->is_listed)
                return;
        ret->incarnation = peer->incarnation;
        ret->is_removed = peer->is_removed;
        ret->is_member = p->events->is_member &&
                         p->events->is_member(p->userdata, theirs->node_id, theirs->incarnation);
}

static void peers_arm(struct peers *p) {
        usec_t due = USEC_INFINITY;

        LIST_FOREACH(&p->links, l, struct link, link)
                if (link_stands(l) && l->lane == PEER_CONTROL)
                        due = MIN(due, usec_add(l->heard_usec, PEER_SILENCE_USEC));
        if (due == USEC_INFINITY)
                io_timer_cancel(p->io, &p->tick);
        else
                /* It was set before, but for the first: moving it needs no memory. */
                (void) io_timer_set(p->io, &p->tick, MIN(due, p->next_ping_usec));
}

void peers_ping(struct peers *p) {
        assert(p);

        LIST_FOREACH(&p->links, l, struct link, link)
                if (link_stands(l) && l->lane == PEER_CONTROL && l->peer)
                        link_ping(l);
}

void peers_ping_node(struct peers *p, uint64_t node_id, enum peer_lane lane) {
        const struct peer *peer = peers_find(p, node_id);
        struct link *l = peer ? peer->links[lane] : NULL;

        if (link_stands(l) && !l->is_limited)
                link_ping(l);
}

static void ping_or_retire(struct link *l) {
        struct peer *peer = l->peer;

        peer->n_idle_pings = l->is_dialed && peer_is_optional(peer) ? peer->n_idle_pings + 1 : 0;
        if (peer->n_idle_pings > IDLE_PINGS_MAX)
                link_end(l, -ECANCELED, "the connection is not needed");
        else
                link_ping(l);
}

static void peers_on_tick(struct io_timer *t, void *userdata) {
        struct peers *p = userdata;
        const usec_t now = io_now(p->io);
        const bool is_ping = now >= p->next_ping_usec;

        (void) t;
        /* With sparse links, at the same moments as slow heartbeats: the node wakes up once for both. */
        if (is_ping)
                p->next_ping_usec =
                        usec_add(now - (p->is_sparse ? now % PEER_PING_USEC : 0), PEER_PING_USEC);
        LIST_FOREACH(&p->links, l, struct link, link) {
                struct peer *peer = l->peer;

                if (!link_stands(l) || l->lane != PEER_CONTROL)
                        continue;
                if (usec_sub(now, l->heard_usec) < PEER_SILENCE_USEC) {
                        if (is_ping)
                                ping_or_retire(l);
                        continue;
                }
                link_end(l, -ETIMEDOUT, "nothing was received from it for 3 s");
                if (peer->links[PEER_BULK])
                        link_end(peer->links[PEER_BULK],
                                 -ETIMEDOUT,
                                 "its control connection timed out");
        }
        peers_arm(p);
        p->events->on_event_done(p->userdata);
}

static void peers_announce(struct link *l, int error, const char *why) {
        const struct peer_event e = {
                .node_id = l->theirs.node_id,
                .incarnation = l->theirs.incarnation,
                .lane = l->lane,
                .is_limited = l->is_limited,
                .is_optional = l->peer && peer_is_optional(l->peer),
                .error = error,
                .why = why,
        };
        struct peers *p = l->peers;

        if (l->lane == PEER_CONTROL && !e.is_optional && error == 0)
                trace(p->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_PEER_UP,
                      FIELDS(FIELD_PEER(l->theirs.address)),
                      "Node %" PRIu64 " at %s is connected%s",
                      l->theirs.node_id,
                      l->theirs.address,
                      l->stream->is_encrypted ? " over an encrypted link" : "");
        else if (l->lane == PEER_CONTROL && !e.is_optional)
                trace(p->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_PEER_DOWN,
                      FIELDS(FIELD_PEER(l->theirs.address)),
                      "Node %" PRIu64 " at %s is disconnected: %s",
                      l->theirs.node_id,
                      l->theirs.address,
                      why);
        l->is_announced = error == 0;
        p->events->on_link(p->userdata, &e);
}

static void link_fail_calls(struct link *l, int error) {
        for (struct peer_call *c; (c = list_first(&l->calls, struct peer_call, link));) {
                peers_call_cancel(c);
                c->on_done(c, error, NULL);
        }
}

/* It gives its place up, if it has it. */
static void link_detach(struct link *l) {
        if (l->is_announced)
                peers_announce(l, l->error, l->why);
        link_fail_calls(l, -ECONNRESET);
        if (l->peer && l->peer->links[l->lane] == l)
                l->peer->links[l->lane] = NULL;
}

/* Links of nodes that nobody named. */
static size_t peers_n_guests(const struct peers *p) {
        size_t n = 0;

        LIST_FOREACH((struct list *) &p->links, l, struct link, link)
                n += link_stands(l) && !l->is_dialed && !(l->peer && l->peer->is_listed);
        return n;
}

int peers_on_up(struct link *l) {
        struct peers *p = l->peers;
        struct peer *peer = l->peer;
        struct link *before;

        if (!peer && l->lane != PEER_ASK)
                peer = peers_find(p, l->theirs.node_id);
        if (!(peer && peer->is_listed) && peers_n_guests(p) > PEER_GUESTS_MAX) {
                p->n_refused++;
                link_end(l, -EMFILE, "too many unknown nodes are connected");
                return 0;
        }
        endpoints_on_up(l);
        if (!peer && l->lane == PEER_ASK)
                return 0; /* they ask, and that is all */

        if (!peer)
                peer = peer_new(p, l->theirs.node_id);
        if (!peer)
                return -ENOMEM;
        before = peer->links[l->lane];
        if (before && before != l) {
                link_end(before, -ECONNRESET, "it opened a new connection that replaces this one");
                link_detach(before); /* P1 */
                before->peer = NULL;
        }

        l->peer = peer;
        peer->links[l->lane] = l;
        clone_on_up(l);
        peer->dials[l->lane].backoff_usec = PEER_BACKOFF_MIN_USEC;
        io_timer_cancel(p->io, &peer->dials[l->lane].timer);
        memcpy(peer->version, l->theirs.version, sizeof(peer->version));
        peer->feature_level_max = l->theirs.feature_level_max;
        peer->error[0] = '\0';
        l->heard_usec = peer->heard_usec = l->up_usec;
        if (l->lane == PEER_CONTROL) {
                peer->n_links++;
                peer->n_idle_pings = 0;
                peer->ping_usec = peer->ping_heard_usec = peer->rtt_usec = peer->min_rtt_usec = 0;
                peer->has_hears = false;
                if (p->next_ping_usec <= l->up_usec)
                        p->next_ping_usec = usec_add(l->up_usec, PEER_PING_USEC);
                if (io_timer_set(p->io, &p->tick, p->next_ping_usec) < 0)
                        return -ENOMEM;
                /* The others learn of the link at once, because their health depends on it. */
                if (p->is_sparse)
                        link_ping(l);
                else
                        peers_ping(p);
                peers_arm(p);
        }
        /* One that answers on one lane does so on the other. */
        for (unsigned i = 0; i < _PEER_LANE_MAX; i++)
                if (!peer->links[i] && !l->is_limited)
                        dial_now(peer->dials + i);
        peers_announce(l, 0, NULL);
        return 0;
}

void peers_on_down(struct link *l) {
        struct peer *peer = l->peer;
        const bool has_place = peer && peer->links[l->lane] == l;
        const enum peer_lane lane = l->lane;

        if (l->is_announced && lane == PEER_CONTROL && !l->peers->is_sparse)
                peers_ping(l->peers); /* as in peers_on_up() */
        link_detach(l);
        if (!peer) {
                l->peers->n_refused += l->is_stranger;
                return;
        }
        if (!has_place)
                return; /* a newer one has it */

        l->peer = NULL;
        peer_note(peer, l->why);
        if (peer->n_told > 0 && ++peer->n_told > PEER_TOLD_MAX)
                peer->is_told = true;
        if (lane == PEER_CONTROL)
                clone_on_down(peer);
        if (peer_is_ours_to_dial(peer, lane))
                dial_later(peer->dials + lane);
        peer_release(peer);
}

void peers_on_refusal(struct link *l, enum drmq_error code, const char *text, bool by_them) {
        struct peers *p = l->peers;
        struct peer *known = peers_find(p, l->theirs.node_id);
        struct peer *peer = l->peer ? l->peer : known;
        const bool is_self =
                l->theirs.node_id == p->node_id && l->theirs.incarnation == p->incarnation;

        /* Once for each reason: it will be tried again and again, at whatever address. */
        if (!is_self && code != DRMQ_ERROR_UNBORN && (!peer || !streq(peer->error, text)) &&
            (!known || !streq(known->error, text)))
                trace(p->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_PEER_REFUSED,
                      FIELDS(FIELD_PEER(l->theirs.address)),
                      "%s",
                      text);
        if (peer) {
                peer_note(peer, text);
                if (is_self)
                        peer->is_told = true;
                else if (!by_them && code == DRMQ_ERROR_REMOVED)
                        peer->n_told = MAX(peer->n_told, 1u);
        }
        if (known && !link_stands(known->links[PEER_CONTROL]))
                peer_note(known, text);
        if (by_them || code == DRMQ_ERROR_WRONG_CLUSTER)
                p->events->on_refused(p->userdata, l->theirs.node_id, code, text);
}

void peers_on_unproved(struct link *l) {
        struct peers *p = l->peers;
        const usec_t now = io_now(p->io);

        /* Whom we dial: once for each reason. Who dials us may be anybody, and come as often as he
         * likes. */
        if (l->peer ? streq(l->peer->error, l->why)
                    : p->told_usec > 0 && usec_sub(now, p->told_usec) < STRANGERS_TOLD_USEC)
                return;

        trace(p->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_PEER_REFUSED,
              FIELDS(FIELD_PEER(l->theirs.address)),
              "%s",
              l->why);
        if (l->peer)
                peer_note(l->peer, l->why);
        else
                p->told_usec = now;
}

void peers_on_other_levels(struct link *l) {
        struct peer *known = peers_find(l->peers, l->theirs.node_id);

        peers_on_unproved(l);
        if (!l->is_dialed && known && !link_stands(known->links[PEER_CONTROL]))
                peer_note(known, l->why);
}

void peers_on_ping(struct link *l, const struct frame *f) {
        const struct peer_ping *ping = (const struct peer_ping *) f->table.data;
        const le64_t *ids = (const le64_t *) (f->table.data + sizeof(*ping));
        const size_t n = MIN((f->table.size - sizeof(*ping)) / sizeof(*ids), (size_t) HEARS_MAX);
        const usec_t now = io_now(l->peers->io);
        const uint64_t echo = le64_get(ping->echo_usec), echoed = le64_get(ping->echoed_usec);
        struct peer *peer = l->peer;
        uint64_t *hears;

        peer->ping_usec = le64_get(ping->sent_usec);
        peer->ping_heard_usec = now;
        /* what is not possible is a lie, or of another life */
        if (echo > 0 && echo <= now && echoed <= now - echo) {
                peer->rtt_usec = MAX(now - echo - echoed, (usec_t) 1);
                peer->min_rtt_usec = MIN(peer->min_rtt_usec ?: USEC_INFINITY, peer->rtt_usec);
        }
        clone_on_echo(peer, echo);

        if (n > 0) {
                hears = mem_realloc(peer->hears, n * sizeof(*hears));
                if (!hears)
                        return;
                peer->hears = hears;
        }
        peer->n_hears = 0;
        for (size_t i = 0; i < n; i++)
                if (peer->n_hears == 0 ||
                    le64_get(ids[i]) > peer->hears[peer->n_hears - 1]) /* each once */
                        peer->hears[peer->n_hears++] = le64_get(ids[i]);
        peer->has_hears = n > 0 || !l->peers->is_sparse; /* link_ping() */
}

/* ---- Control lane ---- */

static struct link *peers_control(const struct peers *p, uint64_t node_id, uint64_t incarnation) {
        const struct peer *peer = peers_find(p, node_id);
        struct link *l = peer ? peer->links[PEER_CONTROL] : NULL;

        return link_stands(l) && l->theirs.incarnation == incarnation ? l : NULL;
}

void peers_send(struct peers *p, const struct raft_message *m) {
        struct link *l;

        assert(p);
        assert(m);
        assert(m->kind != RAFT_APPEND);

        l = peers_control(p, m->to, m->to_incarnation);
        if (l)
                link_send_row(l, m);
}

void peers_send_filler(struct peers *p, uint64_t node_id) {
        const struct peer *peer = peers_find(p, node_id);
        struct link *l = peer ? peer->links[PEER_CONTROL] : NULL;

        if (link_stands(l) && link_queued_bytes(l) == 0 &&
            frame_queue_push(&l->out, FRAME_RAFT, 0, 0, NULL, 0, NULL, 0, NULL, 0) >= 0)
                link_touch(l);
}

struct io_segments peers_count_segments(struct peers *p, uint64_t node_id) {
        struct peer *peer = peers_find(p, node_id);
        struct link *l = peer ? peer->links[PEER_CONTROL] : NULL;

        if (link_stands(l)) {
                const struct io_segments s = io_stream_segments(l->stream);

                peer->segments.n_sent += s.n_sent - MIN(s.n_sent, l->counted.n_sent);
                peer->segments.n_lost += s.n_lost - MIN(s.n_lost, l->counted.n_lost);
                l->counted = s;
        }
        return peer ? peer->segments : (struct io_segments){};
}

usec_t peers_round_trip_usec(const struct peers *p, uint64_t node_id) {
        const struct peer *peer = peers_find(p, node_id);

        return peer ? peer->min_rtt_usec : 0;
}

bool peers_has_room(const struct peers *p, uint64_t node_id, uint64_t incarnation) {
        struct link *l;

        assert(p);

        l = peers_control(p, node_id, incarnation);
        if (!l)
                return false;
        /* Who was refused comes first. */
        if (!l->is_full && l->out.n_bytes + l->later.n_bytes < PEER_APPEND_BYTES) {
                l->room_usec = io_now(p->io);
                return true;
        }
        l->is_full = true;
        return false;
}

usec_t peers_full_since(const struct peers *p, uint64_t node_id, uint64_t incarnation) {
        const struct link *l = peers_control(p, node_id, incarnation);

        return l && (l->is_full || l->out.n_bytes + l->later.n_bytes >= PEER_APPEND_BYTES)
                       ? l->room_usec
                       : 0;
}

int peers_send_append(struct peers *p,
                      const struct raft_message *m,
                      const struct slice *entries,
                      size_t n) {
        struct link *l;

        assert(p);
        assert(m);
        assert(m->kind == RAFT_APPEND);
        assert(entries || n == 0);

        l = peers_control(p, m->to, m->to_incarnation);
        return l ? link_send_append(l, m, entries, n) : -ENOTCONN;
}

void peers_end(struct peers *p, uint64_t node_id, int error, const char *why) {
        const struct peer *peer;

        assert(p);

        peer = peers_find(p, node_id);
        for (unsigned i = 0; peer && i < _PEER_LANE_MAX; i++)
                if (peer->links[i])
                        link_end(peer->links[i], error, why);
}

/* ---- Bulk lane ---- */

bool peer_call_is_pending(const struct peer_call *c) {
        return c->on;
}

void peers_call_cancel(struct peer_call *c) {
        assert(c);

        if (!c->on)
                return;

        io_timer_cancel(c->on->peers->io, &c->timer);
        list_remove(&c->link);
        c->on = NULL;
}

static void call_on_timer(struct io_timer *t, void *userdata) {
        struct peer_call *c = userdata;
        struct link *l = c->on;
        struct peers *p = l->peers;

        (void) t;
        if (l->heard_usec < c->sent_usec)
                link_end(l, -ETIMEDOUT, "it does not respond");
        peers_call_cancel(c);
        c->on_done(c, -ETIMEDOUT, NULL);
        p->events->on_event_done(p->userdata);
}

void peers_on_answer(struct link *l, const struct frame *f) {
        LIST_FOREACH(&l->calls, c, struct peer_call, link)
                if (c->correlation == f->correlation) {
                        if (f->type != c->type && f->type != FRAME_ERROR) {
                                link_end(l, -EPROTO, "it violated the protocol");
                                return;
                        }
                        peers_call_cancel(c);
                        c->on_done(c, 0, f);
                        return;
                }
        /* nobody waits for it any more */
}

static int link_call(struct link *l,
                     struct peer_call *c,
                     enum frame_type type,
                     const void *message,
                     const void *table,
                     size_t table_bytes,
                     usec_t timeout_usec) {
        struct peers *p = l->peers;
        struct byte_writer w;
        int r;

        assert(!c->on);
        assert(c->on_done);

        c->timer = (struct io_timer){ .on_timer = call_on_timer, .userdata = c };
        c->correlation = ++l->next_correlation;
        c->type = (uint16_t) type;
        c->sent_usec = io_now(p->io);
        r = io_timer_set(p->io, &c->timer, usec_add(c->sent_usec, timeout_usec));
        if (r < 0)
                return r;

        byte_writer_init(&w, FRAME_HEADER_BYTES_MAX);
        r = message_pack(message, &w);
        if (r >= 0)
                r = frame_queue_push(&l->out,
                                     c->type,
                                     /* flags= */ 0,
                                     c->correlation,
                                     w.data,
                                     w.size,
                                     table,
                                     table_bytes,
                                     NULL,
                                     0);
        byte_writer_done(&w);
        if (r < 0) {
                io_timer_cancel(p->io, &c->timer);
                return r;
        }

        c->on = l; /* P3 */
        list_append(&l->calls, &c->link);
        link_touch(l);
        return 0;
}

int peers_call(struct peers *p,
               uint64_t node_id,
               struct peer_call *c,
               enum frame_type type,
               const void *message,
               const void *table,
               size_t table_bytes,
               usec_t timeout_usec) {
        const struct peer *peer;

        assert(p);
        assert(c);

        peer = peers_find(p, node_id);
        if (!peer || !link_stands(peer->links[PEER_BULK]))
                return -ENOTCONN;
        return link_call(
                peer->links[PEER_BULK], c, type, message, table, table_bytes, timeout_usec);
}

int peers_call_address(struct peers *p,
                       const char *address,
                       struct peer_call *c,
                       enum frame_type type,
                       const void *message,
                       const void *table,
                       size_t table_bytes,
                       usec_t timeout_usec) {
        const struct peer *seed;

        assert(p);
        assert(address);
        assert(c);

        seed = peers_find_seed(p, address);
        if (!seed || !link_stands(seed->links[PEER_ASK]))
                return -ENOTCONN;
        return link_call(seed->links[PEER_ASK], c, type, message, table, table_bytes, timeout_usec);
}

/* ---- Life ---- */

int peers_accept(struct peers *p,
                 struct io_stream *stream,
                 struct frame_reader *in,
                 struct frame_queue *out,
                 const struct frame *hello) {
        int r;

        assert(p);
        assert(stream);
        assert(in);
        assert(out);
        assert(hello);

        r = p->must_have_secret && !p->secret      ? -EACCES
            : p->n_strangers >= PEER_STRANGERS_MAX ? -EMFILE
            : hello->table.size > 0 || hello->body.size > 0
                    ? -EBADMSG
                    : link_accept(p, stream, in, out, hello);
        p->n_refused += r < 0;
        return r;
}

void peers_settle(struct peers *p) {
        struct link *l;

        assert(p);

        if (p->is_settling)
                return; /* who is above goes on with it */

        p->is_settling = true;
        while ((l = list_pop(&p->dirty, struct link, dirty)))
                link_settle(l);
        p->is_settling = false;
}

int peers_new(const struct peers_config *config,
              const struct peers_events *events,
              void *userdata,
              struct peers **ret) {
        struct peers *p;

        assert(config);
        assert(config->node_id > 0);
        assert(config->whole_bytes >= PEER_PARTS);
        assert(config->feature_level_min > 0);
        assert(config->feature_level_min <= config->feature_level_max);
        assert(events);
        assert(ret);

        p = new0(struct peers, 1);
        if (!p)
                return -ENOMEM;

        p->io = config->io;
        p->tracer = config->tracer;
        p->events = events;
        p->userdata = userdata;
        p->node_id = config->node_id;
        p->incarnation = config->incarnation;
        p->started_usec = io_now(p->io);
        memcpy(p->cluster_id, config->cluster_id, sizeof(p->cluster_id));
        (void) snprintf(p->address, sizeof(p->address), "%s", config->address);
        (void) snprintf(p->listen_ip, sizeof(p->listen_ip), "%s", config->listen_ip ?: "");
        (void) snprintf(p->version, sizeof(p->version), "%s", config->version);
        p->labels = config->labels;
        p->must_have_secret = config->must_have_secret;
        p->whole_bytes = config->whole_bytes;
        p->feature_level_min = config->feature_level_min;
        p->feature_level_max = config->feature_level_max;
        p->tick = (struct io_timer){ .on_timer = peers_on_tick, .userdata = p };
        list_init(&p->peers);
        list_init(&p->seeds);
        list_init(&p->links);
        list_init(&p->dirty);
        if (peers_set_secret(p, /* is_other= */ false, config->secret, config->secret_bytes) < 0) {
                mem_free(p);
                return -ENOMEM;
        }
        p->has_new_secrets = false;

        *ret = p;
        return 0;
}

struct peers *peers_free(struct peers *p) {
        struct peer *peer;
        struct link *l;

        if (!p)
                return NULL;

        LIST_FOREACH(&p->links, ended, struct link, link) {
                ended->stage = LINK_ENDED; /* nothing is sent or called any more */
                ended->is_announced = false;
        }
        while ((l = list_first(&p->links, struct link, link))) {
                link_fail_calls(l, -ECANCELED);
                if (l->peer && l->peer->links[l->lane] == l)
                        l->peer->links[l->lane] = NULL;
                link_free(l);
        }
        while ((peer = list_first(&p->peers, struct peer, link)))
                peer_free(peer);
        while ((peer = list_first(&p->seeds, struct peer, link)))
                peer_free(peer);
        io_timer_cancel(p->io, &p->tick);
        (void) peers_set_secret(p, /* is_other= */ false, NULL, 0);
        (void) peers_set_secret(p, /* is_other= */ true, NULL, 0);
        return mem_free(p);
}

/* ---- What is known ---- */

size_t peers_n(const struct peers *p) {
        size_t n = 0;

        LIST_FOREACH((struct list *) &p->peers, peer, struct peer, link)
                n++;
        return n;
}

void peers_status(const struct peers *p, size_t i, struct peer_status *ret) {
        const struct peer *peer = NULL;
        const struct link *l, *any;

        LIST_FOREACH((struct list *) &p->peers, other, struct peer, link)
                if (i-- == 0) {
                        peer = other;
                        break;
                }
        assert(peer);

        l = peer->links[PEER_CONTROL];
        any = link_stands(l)                        ? l
              : link_stands(peer->links[PEER_BULK]) ? peer->links[PEER_BULK]
                                                    : NULL;
        *ret = (struct peer_status){
                .node_id = peer->node_id,
                .incarnation = any ? any->theirs.incarnation : peer->incarnation,
                .address = peer->address_text ? peer->address_text
                           : any              ? any->theirs.address
                                              : "",
                .is_removed = peer->is_removed,
                .is_up = peer_is_up(peer),
                .is_optional = peer_is_optional(peer),
                .has_bulk = link_stands(peer->links[PEER_BULK]),
                .version = peer->version[0] != '\0' ? peer->version : NULL,
                .feature_level_max = peer->feature_level_max,
                .up_usec = link_stands(l) ? l->up_usec : 0,
                .heard_usec = peer->heard_usec,
                .rtt_usec = peer->rtt_usec,
                .n_links = peer->n_links,
                .n_dropped = peer->n_dropped,
                .segments = peer->segments,
                .error = peer_is_optional(peer) && peer_is_up(peer) ? "" : peer->error,
                .has_hears = link_stands(l) && peer->has_hears,
                .hears = peer->hears,
                .n_hears = peer->n_hears,
        };
        for (enum peer_lane lane = 0; lane < _PEER_LANE_MAX; lane++) {
                ret->traffic[lane] = peer->traffic[lane];
                ret->received_bytes += peer->traffic[lane].received_bytes;
                ret->sent_bytes += peer->traffic[lane].sent_bytes;
        }
        for (unsigned k = 0; k < _PEER_LANE_MAX; k++)
                if (peer->links[k])
                        ret->queued_bytes += link_queued_bytes(peer->links[k]);
}

bool peers_is_up(const struct peers *p, uint64_t node_id) {
        const struct peer *peer;

        assert(p);

        if (node_id == p->node_id)
                return true;
        peer = peers_find(p, node_id);
        return peer && peer_is_up(peer);
}

bool peers_life_is_up(const struct peers *p, uint64_t node_id, uint64_t incarnation) {
        assert(p);

        return node_id == p->node_id ? incarnation == p->incarnation
                                     : peers_control(p, node_id, incarnation) != NULL;
}

const char *peers_heard_at(const struct peers *p, uint64_t node_id, uint64_t incarnation) {
        const struct link *l = peers_control(p, node_id, incarnation);

        return l && usec_sub(io_now(p->io), l->heard_usec) <= PEER_HEARD_USEC ? l->theirs.address
                                                                              : NULL;
}

const struct node_labels *
peers_labels(const struct peers *p, uint64_t node_id, uint64_t incarnation) {
        const struct link *l;

        if (node_id == p->node_id)
                return incarnation == p->incarnation ? &p->labels : NULL;
        l = peers_control(p, node_id, incarnation);
        return l ? &l->theirs.labels : NULL;
}

const char *
peers_why(const struct peers *p, uint64_t node_id, const char *address, const char **ret_address) {
        const struct peer *peer;

        assert(p);
        assert(node_id > 0 || address);
        assert(ret_address);

        peer = node_id > 0 ? peers_find(p, node_id) : peers_find_seed(p, address);
        *ret_address = peer && peer->address_text ? peer->address_text : "";
        if (node_id > p->node_id)
                return NULL;
        return peer ? peer->error : "";
}

size_t peers_hears(const struct peers *p, uint64_t *ret) {
        const usec_t now = io_now(p->io);
        size_t n = 0;

        LIST_FOREACH((struct list *) &p->peers, peer, struct peer, link) {
                const struct link *l = peer->links[PEER_CONTROL];

                if (link_stands(l) && usec_sub(now, l->heard_usec) <= PEER_HEARD_USEC)
                        ret[n++] = peer->node_id;
        }
        return n;
}

uint32_t peers_feature_level(const struct peers *p, uint64_t node_id) {
        const struct peer *peer = peers_find(p, node_id);

        if (node_id == p->node_id)
                return p->feature_level_max;
        return peer ? peer->feature_level_max : 0;
}

uint64_t peers_find_member(const struct peers *p) {
        LIST_FOREACH((struct list *) &p->peers, peer, struct peer, link)
                if (link_stands(peer->links[PEER_BULK]) &&
                    !link_is_of_new_node(peer->links[PEER_BULK]))
                        return peer->node_id;
        return 0;
}

size_t peers_n_strangers(const struct peers *p, uint64_t *ret_refused) {
        assert(p);

        if (ret_refused)
                *ret_refused = p->n_refused;
        return p->n_strangers;
}
