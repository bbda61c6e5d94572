/* SPDX-License-Identifier: Apache-2.0 */
/* Hellos, proofs and verdicts. */
#include "drmqd/core/peer/handshake.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/feature-level.h"
#include "base/text/format.h"
#include "base/text/hex.h"
#include "log/datadir.h"
#include "proto/drmq.pb-c.h"
#include "proto/message.h"

#define BOUND_LABEL "DRMQ peer 2 "
#define CLUSTER_TEXT_MAX (8 + 2 * PEER_CLUSTER_ID_BYTES + 1)

int peer_hello_pack(const struct peer_hello *h, struct byte_writer *w) {
        Drmq__Proto__PeerHello m = DRMQ__PROTO__PEER_HELLO__INIT;

        assert(h);
        assert(w);

        m.cluster_id = (ProtobufCBinaryData){ sizeof(h->cluster_id), (uint8_t *) h->cluster_id };
        m.node_id = h->node_id;
        m.incarnation = h->incarnation;
        m.address = (char *) h->address;
        m.listen_ip = (char *) h->listen_ip;
        m.lane = h->lane;
        m.feature_level_min = h->feature_level_min;
        m.feature_level_max = h->feature_level_max;
        m.nonce = (ProtobufCBinaryData){ sizeof(h->nonce), (uint8_t *) h->nonce };
        m.version = (char *) h->version;
        m.rack = (char *) h->labels.rack;
        m.only_role = h->labels.only_role;
        m.encrypts = h->encrypts;
        m.run_id = h->run_id;
        m.uptime_usec = h->uptime_usec;
        return message_pack(&m, w);
}

static bool take_text(char *dest, size_t n_max, const char *s) {
        size_t n = strlen(s);

        if (n > n_max)
                return false;
        /* What is printed later: no control characters, whoever says so. */
        for (size_t i = 0; i < n; i++)
                if ((unsigned char) s[i] <= ' ' || (unsigned char) s[i] >= 127)
                        return false;
        memcpy(dest, s, n + 1);
        return true;
}

int peer_hello_unpack(struct slice header, struct peer_hello *ret) {
        Drmq__Proto__PeerHello *m = NULL;
        struct peer_hello h = {};
        bool is_good;
        int r;

        assert(ret);

        r = message_unpack(&drmq__proto__peer_hello__descriptor, header, (void **) &m);
        if (r < 0)
                return r;

        is_good = m->cluster_id.len == sizeof(h.cluster_id) && m->nonce.len == sizeof(h.nonce) &&
                  m->node_id > 0 && m->lane < _PEER_LANE_MAX && m->feature_level_min > 0 &&
                  m->feature_level_min <= m->feature_level_max &&
                  take_text(h.address, PEER_ADDRESS_MAX, m->address) &&
                  take_text(h.listen_ip, sizeof(h.listen_ip) - 1, m->listen_ip) &&
                  take_text(h.version, PEER_VERSION_MAX, m->version) &&
                  node_labels_from(m->rack, m->only_role, &h.labels) >= 0;
        if (is_good) {
                memcpy(h.cluster_id, m->cluster_id.data, sizeof(h.cluster_id));
                memcpy(h.nonce, m->nonce.data, sizeof(h.nonce));
                h.node_id = m->node_id;
                h.incarnation = m->incarnation;
                h.lane = (enum peer_lane) m->lane;
                h.feature_level_min = m->feature_level_min;
                h.feature_level_max = m->feature_level_max;
                h.encrypts = m->encrypts;
                h.run_id = m->run_id;
                h.uptime_usec = m->uptime_usec;
                *ret = h;
        }
        message_free(m);
        return is_good ? 0 : -EBADMSG;
}

int peer_hello_digest(const void *header, size_t n, uint8_t ret[static AUTH_PROOF_BYTES]) {
        static const char key[] = BOUND_LABEL "hello";

        return auth_hmac_sha256(key, strlen(key), header, n, ret);
}

int peer_bound_proof_make(const void *secret,
                          size_t secret_bytes,
                          enum peer_side side,
                          const uint8_t binding[static IO_BINDING_BYTES],
                          const uint8_t dialing_digest[static AUTH_PROOF_BYTES],
                          const uint8_t accepting_digest[static AUTH_PROOF_BYTES],
                          uint8_t ret[static AUTH_PROOF_BYTES]) {
        const char *role = side == PEER_ACCEPTS ? BOUND_LABEL "accepts" : BOUND_LABEL "dials";
        struct byte_writer w;
        int r;

        byte_writer_init(&w, 0);
        byte_writer_bytes(&w, role, strlen(role));
        byte_writer_bytes(&w, binding, IO_BINDING_BYTES);
        byte_writer_bytes(&w, dialing_digest, AUTH_PROOF_BYTES);
        byte_writer_bytes(&w, accepting_digest, AUTH_PROOF_BYTES);
        r = byte_writer_result(&w);
        if (r >= 0)
                r = auth_hmac_sha256(secret, secret_bytes, w.data, w.size, ret);
        byte_writer_done(&w);
        return r;
}

static const char *cluster_text(char dest[static CLUSTER_TEXT_MAX], const uint8_t *id) {
        if (cluster_id_is_null(id))
                return "no cluster";

        memcpy(dest, "cluster ", 8);
        hex_write(dest + 8, id, PEER_CLUSTER_ID_BYTES);
        return dest;
}

static void _printf_(2, 3) say(char *dest, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(dest, PEER_REFUSAL_MAX, format, ap);
        va_end(ap);
}

bool peer_levels_overlap(const struct peer_hello *a, const struct peer_hello *b, char *dest) {
        const struct peer_hello *low = a->feature_level_max < b->feature_level_max ? a : b;
        const struct peer_hello *high = low == a ? b : a;

        if (low->feature_level_max >= high->feature_level_min)
                return true;

        say(dest,
            "Node %" PRIu64 " (version %s) supports feature levels %u to %u, but node %" PRIu64
            " (version %s) supports %u to %u: they have no level in common. "
            "If cluster.feature_level limits node %" PRIu64
            ", remove that setting and restart it. Otherwise %s",
            low->node_id,
            low->version,
            low->feature_level_min,
            low->feature_level_max,
            high->node_id,
            high->version,
            high->feature_level_min,
            high->feature_level_max,
            low->node_id,
            low->feature_level_max < FEATURE_LEVEL_FLOOR
                    ? "stop all nodes and upgrade them together, or first upgrade one node at a time to version 0.10.0"
                    : "upgrade it");
        return false;
}

enum drmq_error peer_judge(const struct peer_hello *mine,
                           const struct peer_hello *theirs,
                           const struct peer_knowledge *known,
                           char *dest) {
        char my_cluster[CLUSTER_TEXT_MAX], their_cluster[CLUSTER_TEXT_MAX];
        char its_text[FORMAT_MAX], known_text[FORMAT_MAX];
        const char *mine_text, *theirs_text;
        bool is_limited;

        assert(mine);
        assert(theirs);
        assert(known);
        assert(dest);

        is_limited = cluster_id_is_null(mine->cluster_id) || cluster_id_is_null(theirs->cluster_id);
        mine_text = cluster_text(my_cluster, mine->cluster_id);
        theirs_text = cluster_text(their_cluster, theirs->cluster_id);

        /* A replaced node may ask its replacement whether it is still a member. */
        if (theirs->node_id == mine->node_id &&
            (theirs->lane != PEER_ASK || is_limited || theirs->incarnation == mine->incarnation)) {
                say(dest,
                    "Node %" PRIu64 " at %s has the same ID as the node at %s: %s",
                    theirs->node_id,
                    theirs->address,
                    mine->address,
                    theirs->incarnation == mine->incarnation
                            ? "the node connected to itself"
                            : "each node of a cluster needs a unique ID (--node-id)");
                return DRMQ_ERROR_NOT_PERMITTED;
        }

        if (is_limited && theirs->lane == PEER_CONTROL) {
                say(dest,
                    "Node %" PRIu64 " at %s belongs to %s, but node %" PRIu64
                    " at %s belongs to %s",
                    theirs->node_id,
                    theirs->address,
                    theirs_text,
                    mine->node_id,
                    mine->address,
                    mine_text);
                return DRMQ_ERROR_UNBORN;
        }
        if (is_limited)
                return DRMQ_ERROR_NONE;

        if (memcmp(mine->cluster_id, theirs->cluster_id, PEER_CLUSTER_ID_BYTES) != 0) {
                say(dest,
                    "Node %" PRIu64 " at %s belongs to %s, but node %" PRIu64
                    " at %s belongs to %s",
                    theirs->node_id,
                    theirs->address,
                    theirs_text,
                    mine->node_id,
                    mine->address,
                    mine_text);
                return DRMQ_ERROR_WRONG_CLUSTER;
        }
        if (theirs->lane == PEER_ASK)
                return DRMQ_ERROR_NONE; /* who was removed, or replaced, is told so when he asks */

        /* Of another life of that node we may not have heard yet: it was let in again, and may lead what we
         * would hear of it from. */
        if (known->is_removed &&
            (known->incarnation == 0 || known->incarnation == theirs->incarnation)) {
                say(dest,
                    "Node %" PRIu64 " at %s was removed from %s, according to node %" PRIu64
                    " at %s",
                    theirs->node_id,
                    theirs->address,
                    mine_text,
                    mine->node_id,
                    mine->address);
                return DRMQ_ERROR_REMOVED;
        }
        if (!known->is_removed && known->incarnation != 0 &&
            known->incarnation != theirs->incarnation && !known->is_member) {
                say(dest,
                    "Node %" PRIu64 " at %s has incarnation %s, but node %" PRIu64
                    " at %s expects incarnation %s",
                    theirs->node_id,
                    theirs->address,
                    format_incarnation(its_text, theirs->incarnation),
                    mine->node_id,
                    mine->address,
                    format_incarnation(known_text, known->incarnation));
                return DRMQ_ERROR_WRONG_INCARNATION;
        }
        return DRMQ_ERROR_NONE;
}
