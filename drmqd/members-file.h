/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* cluster.members_file keeps the addresses of the other nodes outside the data directory. A node that has lost that
 * directory can then find its cluster, even if every node in cluster.join has left or moved. */

#include "drmqd/config.h"

struct cluster;

struct members_file {
        uint64_t n_changes; /* of the cluster, when the file was last brought up to date */
        usec_t retry_usec;  /* after a failure */
};

/* The nodes of cluster.peers, or those of cluster.join and the file. The result is as for config_nodes_new(). */
int members_file_nodes(const struct config *c, struct broker_peer **ret, size_t *ret_n);
/* Does nothing unless the cluster has changed. Logs a failure. */
void members_file_update(struct members_file *f,
                         const struct config *c,
                         const struct cluster *cluster);
