/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A client that changes the cluster while everything else goes on: hands leaderships over, drains
 * nodes and takes them back, removes a node and lets it in again with an empty disk, has another one
 * take the place of one that is lost, adds shards, sets what all nodes are to go by. At the most one node is on its way out or in at a
 * time; while a replica is damaged, that is the node that has it.
 */

#include "client/call.h"
#include "tests/sim/actors/clients.h"
#include "tests/sim/world/server.h"

enum sim_change {
        SIM_CHANGE_TRANSFER,
        SIM_CHANGE_DRAIN,
        SIM_CHANGE_UNDRAIN,
        SIM_CHANGE_REMOVE,
        SIM_CHANGE_ADD,
        SIM_CHANGE_REPLACE,
        SIM_CHANGE_SHARD,
        SIM_CHANGE_REPLICAS,
        SIM_CHANGE_SETTING,
        _SIM_CHANGE_MAX,
};

/* In words, for what is printed of many runs. */
const char *sim_change_name(enum sim_change c);

struct sim_operator {
        struct sim_clients *all;
        struct sim_server *servers;
        struct random random;
        usec_t pause_max_usec;
        bool spreads; /* it first makes several shards with three replicas, for the balancer to move */

        struct sim_actor actor;
        struct call call;
        enum sim_change change; /* under way */
        unsigned node;          /* that it is about */
        unsigned drained;       /* node; 0: none */
        unsigned removed;       /* likewise: it was told to go, and is not asked back yet */
        unsigned n_shards;      /* added */
        unsigned n_spread;      /* steps of that */
        bool is_stopping;       /* only what ends a change is done now */
        unsigned n_changes[_SIM_CHANGE_MAX]; /* that were said to be done */
};

/* Set up the members above the empty line, then start. */
void sim_operator_start(struct sim_operator *o);
void sim_operator_kill(struct sim_operator *o);
/* From now on it only puts back what it took out. */
void sim_operator_stop(struct sim_operator *o);
/* Whether a node is out, or it has just asked for that. */
bool sim_operator_removes(const struct sim_operator *o);
bool sim_operator_is_done(const struct sim_operator *o);
