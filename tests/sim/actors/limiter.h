/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Gives a group a concurrency and a rate, and spreads its queue over three shards. Jobs arrive in bursts on one
 * partition at a time, so the slots keep moving. The workers are those of job-worker.h, and the checker is check-slots.h. */

#include "tests/sim/actors/clients.h"
#include "tests/sim/world/server.h"

struct sim_limiter;

struct sim_limiter *
sim_limiter_start(struct sim_clients *all, struct sim_server *servers, uint64_t seed);
/* Call it after each event. */
void sim_limiter_look(struct sim_limiter *x);
void sim_limiter_calm(struct sim_limiter *x);
/* Whether every job is finished. It checks the rate then. */
bool sim_limiter_is_done(struct sim_limiter *x);
/* Takes NULL, returns NULL. */
struct sim_limiter *sim_limiter_free(struct sim_limiter *x);
