/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The limits of a group whose partitions are on several shards (actors/limiter.h). The checker adds up the leases of all
 * shards after each operation. It does not look at slots or grants:
 *
 *     slots   all shards together have no more leases than the group's concurrency
 *     tokens  their leases of any interval fit the group's rate plus one burst
 */

#include "client/sharer.h"
#include "tests/sim/checkers/check.h"

#define SIM_SLOTS_PARTITIONS 6u
#define SIM_SLOTS_OFFSETS 512u /* of a partition */

struct sim_slots;

/* @rate: per second. The brokers' clocks must agree. It takes the place of any other observer of states. */
struct sim_slots *
sim_slots_new(struct sim_verdict *verdict, const char *group, uint32_t concurrency, uint32_t rate);
struct sim_slots *sim_slots_free(struct sim_slots *c);

void sim_slots_on_received(struct sim_slots *c, const struct sharer_run *token);
/* Returns the number of jobs below the first unfinished one of each partition. */
uint64_t sim_slots_n_finished(const struct sim_slots *c);
/* Checks the rate. Call it once, at the end, because shards do not apply their entries in the order of their times. */
void sim_slots_judge(struct sim_slots *c);
