/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What two nodes say of themselves when they meet, what they prove, and whether they go together.
 * Pure: link.h carries it.
 *
 * A proof is HMAC-SHA256 with the cluster secret over "DRMQ peer 2 ", the role ("accepts" or "dials"),
 * the binding of the TLS session, and the digests of both hellos as they were sent. So it is valid
 * only for this connection, this role and these two nodes. Someone in the middle has two sessions
 * with different bindings, and so cannot relay it.
 */

#include "auth/auth.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "io/io.h"
#include "proto/error.h"
#include "state/cluster/placement.h"

#define PEER_CLUSTER_ID_BYTES 16u
#define PEER_NONCE_BYTES 32u
#define PEER_ADDRESS_MAX 320u
#define PEER_VERSION_MAX 63u
#define PEER_REFUSAL_MAX 1024u
/* A hello or a proof is not longer. */
#define PEER_HELLO_FRAME_BYTES_MAX 4096u

enum peer_lane {
        PEER_CONTROL,
        PEER_BULK,
        PEER_ASK, /* dialed by an address: who is there is not known; as a limited one of BULK */
        _PEER_LANE_MAX,
};

enum peer_side {
        PEER_DIALS,
        PEER_ACCEPTS,
};

struct peer_hello {
        uint8_t cluster_id[PEER_CLUSTER_ID_BYTES]; /* zero: unborn */
        uint64_t node_id;
        uint64_t incarnation;
        enum peer_lane lane;
        uint64_t run_id; /* of the process */
        usec_t uptime_usec;
        uint32_t feature_level_min, feature_level_max;
        uint8_t nonce[PEER_NONCE_BYTES];
        char address[PEER_ADDRESS_MAX + 1];
        char listen_ip[IO_REMOTE_MAX]; /* endpoints.h; may be empty */
        struct node_labels labels;
        char version[PEER_VERSION_MAX + 1];
        bool encrypts; /* it has a cluster secret */
};

/* The header of PEER_HELLO. Return: 0; -ENOMEM. */
int peer_hello_pack(const struct peer_hello *h, struct byte_writer *w);
/* Return: 0; -EBADMSG malformed, or a node id of 0; -ENOMEM. */
int peer_hello_unpack(struct slice header, struct peer_hello *ret);

/* Return: 0; -ENOMEM. */
int peer_hello_digest(const void *header, size_t n, uint8_t ret[static AUTH_PROOF_BYTES]);
int peer_bound_proof_make(const void *secret,
                          size_t secret_bytes,
                          enum peer_side side,
                          const uint8_t binding[static IO_BINDING_BYTES],
                          const uint8_t dialing_digest[static AUTH_PROOF_BYTES],
                          const uint8_t accepting_digest[static AUTH_PROOF_BYTES],
                          uint8_t ret[static AUTH_PROOF_BYTES]);

/* If the two nodes have no feature level in common, returns false and writes the reason and the remedy to @dest, which
 * has PEER_REFUSAL_MAX bytes. The text names the node with the lower levels first, so both nodes report the same. */
bool peer_levels_overlap(const struct peer_hello *a, const struct peer_hello *b, char *dest);

/* What we know of the other one beside its hello. */
struct peer_knowledge {
        uint64_t incarnation; /* 0: any */
        bool is_removed;
        bool is_member; /* it is of an incarnation that a log of ours names */
};

/**
 * peer_judge() - do these two go together?
 * @mine: our hello; @theirs: proved, where there is a secret
 * @dest: why not, naming both; PEER_REFUSAL_MAX bytes
 *
 * Two of one cluster do, where the incarnation is the one that is known; so do two of which one
 * belongs to none, for the BULK lane.
 *
 * Return: DRMQ_ERROR_NONE; NOT_PERMITTED the same node id; WRONG_CLUSTER;
 * REMOVED; WRONG_INCARNATION; UNBORN not for this lane.
 */
enum drmq_error peer_judge(const struct peer_hello *mine,
                           const struct peer_hello *theirs,
                           const struct peer_knowledge *known,
                           char *dest);
