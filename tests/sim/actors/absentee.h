/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Takes one node down until log.max_bytes has deleted all of its messages. The node returns on a disk that has room
 * for the old messages or for the new ones, but not for both, and loses power a few times.
 *
 *     fits    it catches up while the senders go on, and serves nothing while it is pruned
 *     gaps    it counts as pruned while it lacks the successors of the values that it has removed from a compacted topic
 */

#include "base/random.h"
#include "tests/sim/world/server.h"

enum sim_absence {
        SIM_ABSENCE_FILLING,
        SIM_ABSENCE_AWAY,
        SIM_ABSENCE_BACK,
};

struct sim_absentee {
        struct sim_server *servers;
        unsigned n_servers;
        struct sim_server *small; /* NULL: not started, or done */
        struct random random;
        enum sim_absence stage;
        uint64_t index; /* the last entry when it left, and then when it returned */
        uint64_t capacity_bytes;
        unsigned n_cuts; /* that are left */
        usec_t cut_usec, due_usec;
};

void sim_absentee_start(struct sim_absentee *a,
                        struct sim_server *servers,
                        unsigned n_servers,
                        uint64_t seed);
/* Call it after every event. */
void sim_absentee_look(struct sim_absentee *a);
