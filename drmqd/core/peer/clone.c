/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells a clone from a restart. Both are a new process with the identity of a node that is still connected, and only
 * after a restart is the old process gone. So the new link is held while the node's CONTROL lane is probed.
 *
 *  I1  The lanes to a node lead to one process.
 *  I2  A process is rejected as a clone only if both were alive at once: its link was made after the CONTROL lane came
 *      up, and that lane has answered a probe that was sent later still. A rejected process exits.
 *  I3  The process that started first stays, so that all nodes choose the same one.
 *  I4  If the probe gets no answer, the new process takes over. Should it be a clone after all, it lacks what the
 *      other has acknowledged, and raft/rollback.h applies.
 */
#include <inttypes.h>
#include <stdio.h>

#include "drmqd/core/peer/peer-internal.h"

/* A restart is delayed by this only if the old connection was not closed and was active a moment ago. */
#define PROBE_USEC (500 * USEC_PER_MSEC)
/* The clone has exited by then, so this is only for health checks to notice it. */
#define REPORT_USEC USEC_PER_MINUTE

/* The CONTROL lane that @l competes with, or NULL. */
static struct link *incumbent_of(const struct link *l) {
        const struct peer *peer = peers_find(l->peers, l->theirs.node_id);
        struct link *other = peer ? peer->links[PEER_CONTROL] : NULL;

        return link_stands(other) && other->theirs.incarnation == l->theirs.incarnation &&
                               usec_sub(io_now(l->peers->io), other->heard_usec) <= PEER_HEARD_USEC
                       ? other
                       : NULL;
}

/* Whether both links lead to the same process. A machine that was cloned with its memory has the
 * same run id too, so clone_hold() probes a second CONTROL link even if this returns true. */
static bool is_same_process(const struct link *a, const struct link *b) {
        return a->theirs.run_id == b->theirs.run_id;
}

bool clone_hold(struct link *l) {
        struct link *other = incumbent_of(l);
        const usec_t now = io_now(l->peers->io);

        if (!other || (l->lane != PEER_CONTROL && is_same_process(l, other)) ||
            (l->lane == PEER_ASK && l->is_dialed))
                return false;
        if (l->created_usec <= other->up_usec) {
                /* I2: it may be the last attempt of a process that has ended. */
                link_end(l, -EAGAIN, "it has a newer connection");
                return true;
        }

        l->stage = LINK_HELD;
        l->held_usec = now;
        link_probe(other);
        if (io_timer_set(l->peers->io, &l->timer, usec_add(now, PROBE_USEC)) < 0)
                link_end(l, -ENOMEM, "out of memory for a timer");
        return true;
}

void clone_on_timeout(struct link *l) {
        const struct link *other = incumbent_of(l);

        if (other && other->heard_usec > l->held_usec)
                link_end(
                        l, -EAGAIN, "its previous connection is still active"); /* it tries again */
        else
                link_release(l, DRMQ_ERROR_NONE, NULL); /* I4 */
}

/* I3. Uptimes are compared, because the wall clock of a cloned machine is often wrong. A process that only
 * asks cannot take over, because it may be at an address that nobody dials. */
static bool has_started_first(const struct link *l, const struct link *other) {
        return l->lane != PEER_ASK && !is_same_process(l, other) &&
               l->theirs.uptime_usec > usec_add(other->theirs.uptime_usec,
                                                usec_sub(l->hello_usec, other->hello_usec));
}

static bool is_held_for(const struct link *l, const struct peer *peer) {
        return l->stage == LINK_HELD && l->theirs.node_id == peer->node_id;
}

void clone_on_echo(struct peer *peer, usec_t echo_usec) {
        struct link *other = peer->links[PEER_CONTROL];
        char text[PEER_REFUSAL_MAX];

        LIST_FOREACH(&peer->peers->links, l, struct link, link) {
                if (!is_held_for(l, peer) || echo_usec < l->held_usec || !link_stands(other) ||
                    l->created_usec <= other->up_usec)
                        continue;

                peer->cloned_usec = io_now(l->peers->io);
                if (has_started_first(l, other)) {
                        /* clone_on_down() admits @l. The other process is rejected when it connects again. */
                        link_end(other, -EPERM, "it is a copy of a node that is still running");
                        return;
                }
                (void) snprintf(
                        text,
                        sizeof(text),
                        "Node %" PRIu64
                        " at %s uses a copy of the data directory of the node running at %s, "
                        "according to node %" PRIu64
                        ". Only one of them may run; to use the copy as a new node, empty its data directory",
                        peer->node_id,
                        l->theirs.address,
                        other->theirs.address,
                        l->peers->node_id);
                link_release(l, DRMQ_ERROR_FENCED, text);
        }
}

void clone_on_down(struct peer *peer) {
        LIST_FOREACH(&peer->peers->links, l, struct link, link)
                if (is_held_for(l, peer))
                        link_release(l, DRMQ_ERROR_NONE, NULL);
}

/* I1 */
void clone_on_up(struct link *l) {
        struct link *other = l->peer->links[l->lane == PEER_CONTROL ? PEER_BULK : PEER_CONTROL];

        if (link_stands(other) && other->theirs.incarnation == l->theirs.incarnation &&
            !is_same_process(l, other))
                link_end(other, -ECONNRESET, "it has restarted");
}

bool peers_is_cloned(const struct peers *p, uint64_t node_id) {
        const struct peer *peer = peers_find(p, node_id);

        return peer && peer->cloned_usec > 0 &&
               usec_sub(io_now(p->io), peer->cloned_usec) < REPORT_USEC;
}
