/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Makes a survey of a cluster, and has it judged (checkers/check-flow-survey.h). It acknowledges the jobs that are
 * left, reads all messages, asks for every result, and sends every ordinary id again. */

#include "tests/sim/actors/clients.h"
#include "tests/sim/checkers/check-flows.h"

struct flow_surveyor;

/* @server: as for sim_actor_start(). @backup_usec: as in struct flow_survey. */
struct flow_surveyor *flow_surveyor_start(struct sim_clients *all,
                                          struct flow_ledger *ledger,
                                          unsigned server,
                                          usec_t backup_usec);
bool flow_surveyor_is_done(const struct flow_surveyor *y);
/* Takes NULL, returns NULL. */
struct flow_surveyor *flow_surveyor_free(struct flow_surveyor *y);
