/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The rules for node IDs and for the size of a cluster. They are pure; decide-nodes.c and decide-join.c apply them. */

#include "state/cluster/cluster.h"

/* The number of nodes that the cluster may have, not counting removed ones. */
#define ADMIT_NODES_MAX 128u

/* A new node without an ID presents this one, which no member can have, until it is given its own. */
uint64_t admit_provisional_id(uint64_t incarnation);
static inline bool admit_is_provisional(uint64_t node_id) {
        return node_id > NODE_ID_MAX;
}

/* The node that has or had this incarnation; 0 if there is none. */
uint64_t admit_find_incarnation(const struct cluster *c, uint64_t incarnation);
/* The lowest ID that was never used or, if the table of nodes is full, that of a removed node. */
uint64_t admit_next_id(const struct cluster *c);
