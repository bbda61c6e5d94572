/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Follows partitions from shard to shard. The other checkers see to their messages and groups.
 *
 *     moved    a partition continues on the new shard where it ended on the old one, in a later term, and the old
 *              shard appends nothing afterwards
 *     placed   in the end, a partition is only on the shard that shard 0 names
 */

#include "tests/sim/world/server.h"

struct sim_moves;

/* @loses_end: a power cut may take the last messages, so offsets may go back. */
struct sim_moves *sim_moves_new(struct sim_verdict *verdict,
                                const struct sim_server *servers,
                                unsigned n_servers,
                                bool loses_end);
struct sim_moves *sim_moves_free(struct sim_moves *c);

/* Call this after each event of a server. Returns true if a split has just taken a step there. */
bool sim_moves_look(struct sim_moves *c, unsigned server);
/* Whether no node knows of a split or a change of replicas that is in progress. */
bool sim_moves_are_done(const struct sim_moves *c);
/* Call this when all replicas have applied the same entries. */
void sim_moves_judge(struct sim_moves *c);
