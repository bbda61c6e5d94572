/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The encrypted part of a link's handshake, between the hellos and the verdicts (link.h), and the
 * decision whether a node may still use the old handshake.
 *
 *  I1  The accepting node sends nothing that depends on the secret before it has verified the
 *      dialing node's proof. Only the old handshake does, so it is offered only if old nodes may exist.
 *  I2  No byte that arrived before TLS started is interpreted after it.
 *  I3  Two nodes that can encrypt never use the old handshake with each other: its proofs cover the
 *      feature levels, which tell them so.
 */

#include "drmqd/core/peer/peer-internal.h"
#include "proto/drmq.pb-c.h"
#include "proto/message.h"
#include "state/cluster/cluster.h"

#define SECRET_DIFFERS "its cluster secret differs from this node's (cluster.secret_file)"

/* The feature level that the cluster has logged, or 0 if this node does not know it yet. */
static uint64_t logged_level(const struct peers *p) {
        return p->events->feature_level ? p->events->feature_level(p->userdata) : 0;
}

/* A node that has no log yet cannot tell an old member from a stranger. So it connects to the member's
 * configured address, where an old node proves itself first: link_check_old(). */
static void probe(struct peers *p, uint64_t node_id) {
        struct peer *peer = peers_find(p, node_id);

        if (peer && peer->is_listed && peer->address_text && !peer->links[PEER_ASK] &&
            link_dial(p, peer, PEER_ASK, &peer->links[PEER_ASK]) >= 0)
                peer->links[PEER_ASK]->is_probe = true;
}

/* The reasons that hold whichever side has dialed. */
static const char *why_not_old(const struct link *l) {
        if (l->theirs.feature_level_max >= FEATURE_LEVEL_ENCRYPTION) /* I3 */
                return l->is_dialed ? "it can encrypt, but was made to use the old handshake"
                                    : "it has no cluster secret, but this node requires one "
                                      "(cluster.secret_file)";
        if (l->peers->verifies_nodes)
                return "it cannot encrypt its links, but this node requires a certificate "
                       "(tls.node_ca_file)";
        return NULL;
}

const char *link_check_old(struct link *l) {
        struct peers *p = l->peers;
        const char *why = l->mine.encrypts ? why_not_old(l) : NULL;
        uint64_t level;

        if (!l->mine.encrypts || why)
                return why;
        if (l->is_dialed) {
                p->has_met_old_node = true;
                return NULL; /* peer_judge() compares the levels */
        }

        level = logged_level(p); /* I1 */
        if (level >= FEATURE_LEVEL_ENCRYPTION)
                return "it cannot encrypt its links, which the cluster's feature level requires; "
                       "upgrade it, and do not lower cluster.feature_level";
        if (level > 0 || p->has_met_old_node)
                return NULL;
        probe(p, l->theirs.node_id);
        return "it cannot encrypt its links, and this new node does not know of an old member yet; "
               "if that persists, start the new node once with cluster.feature_level=6";
}

static int make_proof(const struct link *l, enum peer_side side, uint8_t *ret) {
        const struct peers *p = l->peers;

        return peer_bound_proof_make(p->secret + p->trimmed_offset,
                                     p->trimmed_bytes,
                                     side,
                                     l->stream->binding,
                                     l->is_dialed ? l->my_digest : l->their_digest,
                                     l->is_dialed ? l->their_digest : l->my_digest,
                                     ret);
}

static int send_proof(struct link *l) {
        Drmq__Proto__PeerProof m = DRMQ__PROTO__PEER_PROOF__INIT;
        uint8_t proof[AUTH_PROOF_BYTES];
        const int r = make_proof(l, l->is_dialed ? PEER_DIALS : PEER_ACCEPTS, proof);

        m.proof = (ProtobufCBinaryData){ sizeof(proof), proof };
        return r < 0 ? r : link_push(l, FRAME_PEER_PROOF, l->is_dialed ? 0 : FRAME_ANSWER, 0, &m);
}

int link_encrypt(struct link *l) {
        struct io *io = l->peers->io;
        size_t n_unread;
        int r;

        if (!l->has_started_tls) {
                (void) frame_reader_peek(&l->in, &n_unread);
                if (n_unread > 0)
                        return -EPROTO; /* I2 */
                if (l->out.n_bytes > 0)
                        return 0;
                r = io_stream_encrypt(l->stream);
                if (r < 0)
                        return r;
                l->has_started_tls = true;
        }
        l->is_blocked = !l->stream->binding;
        if (l->is_blocked)
                return 0;

        l->stage = LINK_CONFIRMING;
        r = io_timer_set(io, &l->timer, usec_add(io_now(io), LINK_HANDSHAKE_USEC));
        if (r >= 0 && l->is_dialed)
                r = send_proof(l);
        return r < 0 ? r : 1;
}

int link_take_bound_proof(struct link *l, const struct frame *f) {
        const Drmq__Proto__PeerProof none = DRMQ__PROTO__PEER_PROOF__INIT;
        Drmq__Proto__PeerProof *m = NULL;
        uint8_t wanted[AUTH_PROOF_BYTES];
        int r;

        if (f->type != FRAME_PEER_PROOF)
                return -EPROTO;
        r = make_proof(l, l->is_dialed ? PEER_ACCEPTS : PEER_DIALS, wanted);
        if (r >= 0)
                r = message_unpack(&drmq__proto__peer_proof__descriptor, f->header, (void **) &m);
        if (r < 0)
                return r;
        l->is_proved = m->proof.len == sizeof(wanted) && auth_is_equal(wanted, m->proof.data);
        message_free(m);

        if (!l->is_proved) {
                if (!l->is_dialed)
                        (void) link_push(l, FRAME_PEER_PROOF, FRAME_ANSWER, 0, &none); /* I1 */
                link_reject(l, SECRET_DIFFERS);
                return 0;
        }
        l->stage = LINK_PROVING;
        return l->is_dialed ? link_send_verdict(l) : send_proof(l);
}
