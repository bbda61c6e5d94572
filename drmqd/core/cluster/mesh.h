/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps the idle cost of a node independent of the size of its cluster.
 *
 * In a small cluster, every pair of nodes exchanges pings. A cluster is *large* if it has more than
 * MESH_NODES_DEFAULT nodes. Then:
 *
 *   - A node needs CONTROL links only to the voters of shard 0 and to the nodes with which it shares a
 *     shard. BULK links remain between all pairs, because any node may forward a request to any other. An
 *     idle BULK link carries nothing.
 *   - peers_is_up() also counts the nodes that are up according to gossip (peer/gossip.h).
 *   - Idle Raft groups send slow heartbeats, except to the voters of shard 0 (lib/raft/quiet.c).
 *
 *  I1  A node with a replica that has had no leader for a while links to all nodes in turn. It may be too far
 *      behind to know who the other members are. It takes a few at a time, because a full mesh would add
 *      load just when the cluster is in trouble.
 */

#include "drmqd/core/node/core.h"

#define MESH_NODES_DEFAULT 32u

struct mesh;

/* Returns 0 or -ENOMEM. */
int mesh_new(struct broker *b, const struct broker_config *config, struct mesh **ret);
struct mesh *mesh_free(struct mesh *m);
void mesh_configure(struct mesh *m, const struct broker_config *config);

/* The node has been admitted to a cluster of @n_nodes by @leader_id, and may have been given its ID. */
void mesh_on_joined(struct mesh *m, uint64_t leader_id, size_t n_nodes);

/* The nodes, the placement, or the members or leader of a replica may have changed. */
void mesh_touch(struct mesh *m);
void mesh_settle(struct mesh *m);

bool mesh_needs_link(const struct mesh *m, uint64_t node_id);
bool mesh_reports_up(const struct mesh *m, uint64_t node_id);

/* Events of CONTROL links. mesh_on_ping() returns 0 or -EBADMSG. */
void mesh_on_link(struct mesh *m, uint64_t node_id, bool is_up);
void mesh_write_ping(struct mesh *m, uint64_t node_id, struct byte_writer *w);
int mesh_on_ping(struct mesh *m, uint64_t node_id, const void *p, size_t n);
