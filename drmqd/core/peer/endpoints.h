/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds a node whose host name still resolves to its old IP address, as happens to a restarted Kubernetes pod.
 *
 * A node that has a link to it passes its IP address on in pings, as a *hint* for those that have none. They
 * dial the hint and the name in turn. A hint is not trusted: the handshake and the name in the certificate
 * are checked as always. Nodes that are known by an IP address get no hints.
 *
 * Clients have only the name. A node that sees a peer's IP address change therefore tells that peer that it has
 * *moved*. The peer then avoids leadership and is not ready, until ENDPOINT_CACHE_USEC after its start.
 */

#include "drmqd/core/peer/peer.h"
#include "proto/drmq.pb-c.h"

/* Kubernetes caches names for 30 seconds, and needs a moment to publish the new address. */
#define ENDPOINT_CACHE_USEC (33 * USEC_PER_SEC)
#define ENDPOINT_HINTS_MAX 32u

/* The storage for the hints in one ping. */
struct endpoint_hints {
        Drmq__Proto__PeerEndpoint rows[ENDPOINT_HINTS_MAX];
        Drmq__Proto__PeerEndpoint *pointers[ENDPOINT_HINTS_MAX];
};

void endpoints_fill_ping(const struct peers *p,
                         uint64_t node_id,
                         struct endpoint_hints *hints,
                         Drmq__Proto__PeerPing *ping);
/* Returns whether peers_has_moved() has changed for the sender or has become true for this node. */
bool endpoints_on_ping(struct peers *p, uint64_t node_id, const Drmq__Proto__PeerPing *ping);
/* Whether clients may still resolve the name of this node or a peer to its old address. */
bool peers_has_moved(const struct peers *p, uint64_t node_id);
