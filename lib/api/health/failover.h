/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs; libdrmq does not export it. Both calls block, and their texts name topics. */

#include "base/problems.h"
#include "drmq.h"

/* Without nodes and a rack, it is about the client's own node. */
struct stop_request {
        const uint64_t *nodes;
        size_t n_nodes;
        const char *rack; /* also all nodes of this rack; may be NULL */
        bool ignores_few_replicas;
};

/* Adds a problem to @l for each shard that would stop with these nodes. Return: 0; -ENOENT there is no such node
 * or rack, and @l says which; the negative errno of a request to the client's own node. */
int client_check_stop(drmq_client *c, const struct stop_request *q, struct problem_list *l);
/* If @l has the notice about topics with few replicas, names those that the client may see. */
void client_name_few_replicas(drmq_client *c, struct problem_list *l);
