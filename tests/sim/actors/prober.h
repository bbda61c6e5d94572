/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A client that asks again and again where a partition ends, and what is at some offset, and notes
 * question and answer in the history (check-history.h). It asks for answers that are promised to be
 * linearizable: the end of a partition, of whoever answers for the leader; and a fetch that only a
 * leader answers, of all nodes at once: so also of one that leads no more, and does not know it. Where
 * something was written last it looks more often than elsewhere.
 */

#include "client/call.h"
#include "tests/sim/actors/clients.h"
#include "tests/sim/world/server.h"

#define SIM_PROBER_TOPICS_MAX 8u
#define SIM_PROBER_PARTITIONS_MAX 16u

/* A fetch of one node. */
struct sim_probe {
        struct sim_prober *prober;
        struct session *session;
        struct session_request request;
        unsigned topic, partition;
        uint64_t offset;
        uint64_t operation, end_operation; /* of the history */
};

struct sim_prober {
        struct sim_clients *all;
        struct sim_history *history;
        struct random random;
        usec_t pause_max_usec;

        char name[32];
        struct sim_actor actor;
        struct call call; /* for metadata and ends */
        struct sim_probe probes[SIM_SERVERS_MAX];
        struct {
                uint64_t ids[SIM_PROBER_PARTITIONS_MAX];
                uint64_t ends[SIM_PROBER_PARTITIONS_MAX]; /* as told last */
                unsigned n;                               /* 0: not known */
        } topics[SIM_PROBER_TOPICS_MAX];
        unsigned topic, partition; /* asked about now */
        uint64_t operation;
};

/* Set up the members above the empty line, then start. */
void sim_prober_start(struct sim_prober *p);
void sim_prober_kill(struct sim_prober *p);
