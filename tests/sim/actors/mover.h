/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A client that splits shards while everything else goes on. It chooses any partitions of any shard, including
 * one that came from a split. Sometimes it cancels a split, or asks for another replica count of the new shard or
 * of a topic. */

#include "client/call.h"
#include "tests/sim/actors/clients.h"
#include "tests/sim/world/server.h"

struct sim_mover {
        struct sim_clients *all;
        const struct sim_server *servers;
        struct random random;

        struct sim_actor actor;
        struct call call;
        unsigned n_requested; /* splits that may have begun */
        bool is_cancelling;
};

/* Set up the members above the empty line, then start. */
void sim_mover_start(struct sim_mover *m);
/* A split that has begun goes on without the mover. */
void sim_mover_kill(struct sim_mover *m);
