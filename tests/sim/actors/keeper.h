/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A client that uses topics with settings, and checks from outside that readers get exactly what those
 * allow. One topic has a retention, one is kept forever and purged, and one with two partitions has
 * cleanup=acked, a group and a committed offset. Its checkers are:
 *
 *     deleted   a message is missing only if its topic's settings or a purge allow that
 *     revived   the leader does not serve a message that was purged or seen as deleted
 *
 * The run also waits, after the faults have ended, until all that may be deleted is gone.
 */

#include "tests/sim/actors/clients.h"

struct sim_keeper;

struct sim_keeper *sim_keeper_start(struct sim_clients *all, uint64_t seed);
/* It sends no more messages, and finishes all that it has sent. */
void sim_keeper_calm(struct sim_keeper *k);
bool sim_keeper_is_done(const struct sim_keeper *k);
struct sim_keeper *sim_keeper_free(struct sim_keeper *k);
