/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Takes backups of the cluster while the clients of flows.h are at work. It reads the parts like drmq-snapshot, restores
 * them to a single node in a world of its own, and has that node surveyed (flow-surveyor.h). */

#include "tests/sim/actors/clients.h"
#include "tests/sim/checkers/check-flows.h"

struct flow_backups;

struct flow_backups *
flow_backups_start(struct sim_clients *all, struct flow_ledger *ledger, uint64_t seed);
/* Returns true if at least one backup was checked, and none is in progress. */
bool flow_backups_may_stop(const struct flow_backups *b);
/* Takes NULL, returns NULL. */
struct flow_backups *flow_backups_free(struct flow_backups *b);
