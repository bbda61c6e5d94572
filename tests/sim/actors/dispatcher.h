/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The user of a job queue with two groups, which the seed gives limits. It sends jobs with ids, priorities, keys,
 * delays and times to live, and has a schedule add more. Meanwhile it cancels jobs, makes them due, retries and
 * deletes dead letters, changes limits, resets groups and purges the topic. After the faults have ended, both
 * groups must finish every job. The checkers are in check-jobs.h.
 */

#include "tests/sim/actors/clients.h"

struct sim_dispatcher;

struct sim_dispatcher *sim_dispatcher_start(struct sim_clients *all, uint64_t seed);
/* Call it after each event. */
void sim_dispatcher_look(struct sim_dispatcher *d);
void sim_dispatcher_calm(struct sim_dispatcher *d);
bool sim_dispatcher_is_done(const struct sim_dispatcher *d);
struct sim_dispatcher *sim_dispatcher_free(struct sim_dispatcher *d);
