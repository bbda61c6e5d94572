/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A simulated cluster of up to 128 brokers. Three bootstrap it, and the others join without an ID, so a
 * server's position says nothing about its node ID. Whatever goes wrong fails the test.
 */

#include "base/text/parse.h"
#include "tests/lib/broker-fixture.h"
#include "tests/sim/world/server.h"

/* The simulated network has few machines. Servers share the first, unless a test moves them. */
#define LARGE_MACHINE 1u

struct large_fixture {
        struct sim_trace trace;
        struct sim_world *world;
        struct sim_verdict verdict;
        struct sim_server *servers;
        unsigned n_servers;
        struct broker_fixture wire;
        struct address address;
};

/* Returns when all nodes are healthy. @mesh_nodes: as in struct broker_config. */
void large_fixture_init(struct large_fixture *f, uint64_t seed, unsigned n, unsigned mesh_nodes);
void large_fixture_done(struct large_fixture *f);

void large_fixture_run(struct large_fixture *f, usec_t usec);
/* Waits until every running node is healthy. */
void large_fixture_wait_healthy(struct large_fixture *f);
/* Connects to the leader of a shard. */
void large_fixture_connect(struct large_fixture *f, uint64_t shard, struct broker_client *c);
/* Adds shards of three replicas until there are @n data shards. */
void large_fixture_add_shards(struct large_fixture *f, unsigned n);
/* Moves a server to another machine, so that it can be cut off. */
void large_fixture_move(struct sim_server *s, unsigned machine);

uint64_t large_node_id(const struct sim_server *s);
bool large_is_voter(const struct sim_server *s);
/* The bytes that it has sent to other nodes and received from them. */
uint64_t large_traffic(const struct sim_server *s);
/* The number of running nodes, other than @s, that take @s to be up. */
unsigned large_fixture_count_believers(const struct large_fixture *f,
                                       const struct sim_server *s,
                                       uint64_t node_id);
/* Cuts a server off silently. Returns the time until all others take it to be down. */
usec_t large_fixture_cut_off(struct large_fixture *f, struct sim_server *s);
void large_fixture_heal(struct large_fixture *f, const struct sim_server *s);
