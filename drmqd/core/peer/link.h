/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One connection between two nodes: its handshake, what it sends and what arrives. peer.h has them
 * all; nobody else includes this but who answers a peer's request.
 *
 * The handshake, in frames behind the greeting:
 *
 *     dialing                                          accepting
 *     PEER_HELLO: who I am, nonce             ->
 *                                             <-       PEER_HELLO: who I am, nonce; or ERROR
 *     PEER_PROOF: empty; or why I refuse you  ->
 *                                             <-       PEER_PROOF: welcome; or why I refuse you
 *
 * The hellos must have a feature level in common, and both nodes or neither must have a cluster
 * secret. Nothing but the content of its hello is told to a node that has not proved that it knows
 * the secret; refusals name both sides. All of it is due within LINK_HANDSHAKE_USEC.
 *
 * Two nodes that have a secret insert this after the hellos, and everything from there on is
 * encrypted (link-encrypt.c, and handshake.h for the proofs):
 *
 *     TLS 1.3 handshake                       <->
 *     PEER_PROOF: bound proof                 ->
 *                                             <-       PEER_PROOF: bound proof, if theirs was right
 *
 * During a rotation a node has two secrets. It sends a bound proof for each, and one match is enough. When its
 * secrets change, it sends new proofs on the links that are up, so those need no reconnection. It ends each link
 * whose latest proofs match none of its secrets.
 */

#include "base/list.h"
#include "drmqd/core/peer/handshake.h"
#include "io/io.h"
#include "proto/frame.h"
#include "proto/table.h"

struct peer;
struct peers;
struct link;

/* What a stream is given beyond what it took; a single frame may be longer. */
#define PEER_SOCKET_BYTES (UINT32_C(256) << 10)
/* From the greeting, or the first byte of its answer, to the welcome. */
#define LINK_HANDSHAKE_USEC (3 * USEC_PER_SEC)
/* For who is sent away to go. */
#define LINK_GOODBYE_USEC (1 * USEC_PER_SEC)
/* For a connection to come to stand. */
#define LINK_CONNECT_USEC (4 * USEC_PER_SEC)
/* Rows that wait for the socket; past it the older half goes: raft repeats. */
#define LINK_ROWS_MAX 16384u
/* A peer's requests that are not answered yet, and answers that it has not taken; past either its
 * next requests wait for their turn: what it answers us stands behind them, and it may wait for that. */
#define LINK_REQUESTS_MAX 64u
#define LINK_OUT_BYTES (UINT32_C(8) << 20)
/* Of requests that wait for their turn; past it the peer is not read. */
#define LINK_WAITING_BYTES (UINT32_C(1) << 20)

/* Of whom a request of the BULK lane is. */
uint64_t link_node_id(const struct link *l);
uint64_t link_incarnation(const struct link *l);
/* It belongs to no cluster yet, or we do not. */
bool link_is_limited(const struct link *l);
/* The other node belongs to no cluster yet. */
bool link_is_of_new_node(const struct link *l);
/* Requests that wait for an answer: the owner's to fill. */
struct list *link_requests(struct link *l);
/* One more, one less of them. */
void link_count_request(struct link *l, int difference);
/* Return: 0; -ENOMEM; -EMSGSIZE: as frame_queue_push(). It is sent by peers_settle(). */
int link_answer(struct link *l,
                uint16_t type,
                uint64_t correlation,
                const void *header,
                size_t header_bytes,
                const void *table,
                size_t table_bytes,
                const struct slice *body,
                size_t n_body);
/* Ends it (freed by peers_settle()). */
void link_end(struct link *l, int error, const char *why);

/* The labels that the other node is configured with. */
const struct node_labels *link_labels(const struct link *l);
