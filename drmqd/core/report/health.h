/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The health of a node and its cluster in one line, for /health and the service manager. It is computed from
 * what this node already knows, without asking another node. Replication lag is therefore included only for
 * the shards that this node leads.
 */

#include "drmqd/core/conn/request.h"

/* Writes the most important problem to @dest, or an empty string if the node is healthy. */
enum broker_condition broker_condition(const struct broker *b, char *dest, size_t n_dest);

/* Returns whether the node serves clients in full, which a degraded node does. Writes the body of /health to
 * @dest: "ok", "ok, but ..." or the reason why the node does not serve. */
bool broker_health(const struct broker *b, char *dest, size_t n_dest);
void handle_health(struct request *r);

/* Returns whether --peers or --join names other nodes although the data directory belongs to a one-node
 * cluster. Nodes that were removed from this cluster do not count, because a command line may outlive them. */
bool broker_ignores_peers(const struct broker *b);
