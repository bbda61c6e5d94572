/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads, when nothing goes wrong any more, what came of the messages of consumer groups in other topics:
 * dead letters, and what was sent with acknowledgements. It tells the checker (check-groups.h).
 */

#include "tests/sim/checkers/check-groups.h"
#include "tests/sim/actors/clients.h"

#define SIM_AUDITOR_TOPICS_MAX 32u

struct sim_auditor {
        struct sim_clients *all;
        struct sim_groups *groups;
        unsigned n_groups;

        struct sim_actor actor;
        struct consumer *consumer;
        char names[SIM_AUDITOR_TOPICS_MAX][80];
        unsigned n_names;
        bool is_done;
        bool has_failed; /* it was refused something */
};

/* Set up the members above the empty line, then start. */
void sim_auditor_start(struct sim_auditor *a);
void sim_auditor_kill(struct sim_auditor *a);
