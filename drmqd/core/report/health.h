/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds the problems (base/problems.h) of a node and its cluster. It uses what this node already knows, without
 * asking another node. Replication lag is therefore included only for the shards that this node leads.
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/report/exposition.h"
#include "proto/problems.h"

void broker_problems(const struct broker *b, struct problem_list *l);
/* For a client that merges the lists of all nodes. It leaves out what the leader of a shard knows better. */
void broker_problems_to_merge(const struct broker *b, struct problem_list *l);
/* Only the problems of logins and certificates. */
void broker_security_problems(const struct broker *b, struct problem_list *l);
/* Returns the first shard for which this node knows no leader, or NULL. */
const struct shard *broker_leaderless_shard(const struct broker *b);

/* Returns whether the node serves clients in full, which a degraded node does. Writes the body of /health to
 * @dest: "ok", "ok, but ..." or the reasons why the node does not serve. */
bool broker_health(const struct broker *b, char *dest, size_t n_dest);
void handle_health(struct request *r);
void report_problems(struct exposition *e, const struct broker *b);

/* Returns whether --peers or --join names other nodes although the data directory belongs to a one-node
 * cluster. Nodes that were removed from this cluster do not count, because a command line may outlive them. */
bool broker_ignores_peers(const struct broker *b);
