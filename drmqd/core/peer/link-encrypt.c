/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The encrypted part of a link's handshake, between the hellos and the verdicts (link.h).
 *
 *  I1  The accepting node sends nothing that depends on the secret before it has verified the
 *      dialing node's proof.
 *  I2  No byte that arrived before TLS started is interpreted after it.
 */

#include "base/alloc.h"
#include "drmqd/core/peer/peer-internal.h"
#include "proto/drmq.pb-c.h"
#include "proto/message.h"

#define SECRET_DIFFERS                                                                               \
        "its cluster secret differs from this node's (cluster.secret_file); a node that has missed " \
        "a rotation needs \"drmqctl cluster join\" again, or a copy of that file"

static int make_proof(const struct link *l, enum peer_side side, bool is_other, uint8_t *ret) {
        const struct peers *p = l->peers;

        return peer_bound_proof_make(is_other ? p->other_secret : p->secret,
                                     is_other ? p->other_secret_bytes : p->secret_bytes,
                                     side,
                                     l->stream->binding,
                                     l->is_dialed ? l->my_digest : l->their_digest,
                                     l->is_dialed ? l->their_digest : l->my_digest,
                                     ret);
}

static int send_proof(struct link *l) {
        Drmq__Proto__PeerProof m = DRMQ__PROTO__PEER_PROOF__INIT;
        const enum peer_side side = l->is_dialed ? PEER_DIALS : PEER_ACCEPTS;
        const uint16_t flags = l->is_dialed || link_stands(l) ? 0 : FRAME_ANSWER;
        uint8_t proof[AUTH_PROOF_BYTES], other[AUTH_PROOF_BYTES];
        int r = make_proof(l, side, /* is_other= */ false, proof);

        m.proof = (ProtobufCBinaryData){ sizeof(proof), proof };
        if (r >= 0 && l->peers->other_secret) {
                r = make_proof(l, side, /* is_other= */ true, other);
                m.other_proof = (ProtobufCBinaryData){ sizeof(other), other };
        }
        return r < 0 ? r : link_push(l, FRAME_PEER_PROOF, flags, 0, &m);
}

/* Return: 1 one of their proofs matches one of our secrets; 0 none does; -ENOMEM. */
static int match_proofs(const struct link *l) {
        for (unsigned i = 0; i < (l->peers->other_secret ? 2u : 1u); i++) {
                uint8_t wanted[AUTH_PROOF_BYTES];

                if (make_proof(l, l->is_dialed ? PEER_ACCEPTS : PEER_DIALS, i > 0, wanted) < 0)
                        return -ENOMEM;
                if (auth_is_equal(wanted, l->their_proofs[0]) ||
                    auth_is_equal(wanted, l->their_proofs[1]))
                        return 1;
        }
        return 0;
}

int link_take_new_proofs(struct link *l, const struct frame *f) {
        Drmq__Proto__PeerProof *m = NULL;
        const int r = message_unpack(&drmq__proto__peer_proof__descriptor, f->header, (void **) &m);

        if (r < 0)
                return r;
        memset(l->their_proofs, 0, sizeof(l->their_proofs));
        if (m->proof.len == AUTH_PROOF_BYTES)
                memcpy(l->their_proofs[0], m->proof.data, AUTH_PROOF_BYTES);
        if (m->other_proof.len == AUTH_PROOF_BYTES)
                memcpy(l->their_proofs[1], m->other_proof.data, AUTH_PROOF_BYTES);
        message_free(m);
        return 0;
}

int peers_set_secret(struct peers *p, bool is_other, const uint8_t *secret, size_t n) {
        uint8_t **bytes = is_other ? &p->other_secret : &p->secret, *copy;
        size_t *n_bytes = is_other ? &p->other_secret_bytes : &p->secret_bytes, offset = 0;

        if (secret) {
                n = auth_secret_trim(secret, n, &offset);
                secret += offset;
        }
        if (secret ? *bytes && n == *n_bytes && memcmp(secret, *bytes, n) == 0 : !*bytes)
                return 0;
        copy = secret ? mem_dup(secret, n) : NULL;
        if (secret && !copy)
                return -ENOMEM;

        p->has_new_secrets = true;
        if (*bytes)
                auth_forget(*bytes, *n_bytes);
        mem_free(*bytes);
        *bytes = copy;
        *n_bytes = secret ? n : 0;
        return 0;
}

/* A handshake that is in progress may have used the previous secrets, so it starts again. */
static bool survives_new_secrets(struct link *l) {
        if (!link_stands(l))
                return false;
        return !l->mine.encrypts || (match_proofs(l) > 0 && send_proof(l) >= 0);
}

void peers_check_links(struct peers *p, bool ends_all) {
        LIST_FOREACH(&p->links, l, struct link, link)
                if (ends_all || (p->has_new_secrets && !survives_new_secrets(l)))
                        link_end(l, -ECONNRESET, "this node's keys have changed");
        p->has_new_secrets = false;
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
        int r;

        if (f->type != FRAME_PEER_PROOF)
                return -EPROTO;
        r = link_take_new_proofs(l, f) ?: match_proofs(l);
        if (r < 0)
                return r;

        if (r == 0) {
                if (!l->is_dialed)
                        (void) link_push(l, FRAME_PEER_PROOF, FRAME_ANSWER, 0, &none); /* I1 */
                link_reject(l, SECRET_DIFFERS);
                return 0;
        }
        l->stage = LINK_PROVING;
        return l->is_dialed ? link_send_verdict(l) : send_proof(l);
}
