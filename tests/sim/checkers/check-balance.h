/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The rules of docs/placement.md for a quiet cluster without racks. The checker measures the replicas, leaders, partitions and
 * bytes on the nodes themselves, and uses nothing that the balancer has measured or planned:
 *
 *     replicas-even  no follower could move to a node that has two replicas fewer, unless that might make the sizes less even
 *     leaders-even   no leader could hand over to a follower and leave the led partitions more even
 */

#include "tests/sim/world/server.h"

struct state;

/* Returns whether the cluster is balanced. All servers must be ready. With a @verdict, it also counts the cases and
 * reports a violation. */
bool sim_balance_judge(const struct sim_server *servers,
                       unsigned n_servers,
                       const struct state *metadata,
                       struct sim_verdict *verdict);
