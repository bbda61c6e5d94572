/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An application with two job queues. It sends jobs with ids and batches, cancels jobs, retries dead letters, and asks
 * for results. Its workers store results, chain jobs and batches, fail, and overrun their leases. Backups are taken
 * meanwhile (flow-backups.h). checkers/check-flows.h has the rules.
 */

#include "tests/sim/actors/clients.h"

struct sim_flows;

struct sim_flows *sim_flows_start(struct sim_clients *all, uint64_t seed);
/* Whether the queues exist. */
bool sim_flows_are_running(const struct sim_flows *f);
/* Call it when the faults have ended, until it returns true. It stops the clients, and surveys the cluster. */
bool sim_flows_finish(struct sim_flows *f);
/* Takes NULL, returns NULL. */
struct sim_flows *sim_flows_free(struct sim_flows *f);
