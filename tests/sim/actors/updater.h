/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A client that updates and deletes the keys of a compacted topic, with every codec, and reads the topic from
 * any replica. It repeats each batch until it is acknowledged, so it knows every message. Its checkers are:
 *
 *     latest    no replica leaves out the latest value of a key
 *     revived   once a replica has dropped a tombstone, none serves an older message of its key; this does not apply to
 *               a replica that was removed while it was cut off, because the others no longer wait for it
 *
 * The run also waits, after the faults have ended, until a replica serves nothing but the latest values.
 */

#include "tests/sim/actors/clients.h"

struct sim_updater;

struct sim_updater *sim_updater_start(struct sim_clients *all, uint64_t seed);
/* It sends no more messages. */
void sim_updater_calm(struct sim_updater *u);
bool sim_updater_is_done(const struct sim_updater *u);
struct sim_updater *sim_updater_free(struct sim_updater *u);
