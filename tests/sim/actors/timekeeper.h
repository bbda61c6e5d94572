/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A client that adds schedules and runs one by hand now and then. After the faults have ended, it pauses them
 * and reads their topic. Its checkers are:
 *
 *     repeated  no occurrence, and no run, was appended twice
 *     skipped   every occurrence was appended or reported as missed, and the status agrees with the messages
 */

#include "tests/sim/actors/clients.h"

struct sim_timekeeper;

struct sim_timekeeper *sim_timekeeper_start(struct sim_clients *all, uint64_t seed);
void sim_timekeeper_calm(struct sim_timekeeper *k);
bool sim_timekeeper_is_done(const struct sim_timekeeper *k);
struct sim_timekeeper *sim_timekeeper_free(struct sim_timekeeper *k);
