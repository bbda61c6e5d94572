/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Keeps node.address_file up to date. It tells the programs on this machine where the other nodes and gateways
 * are, without a login, and also while this node is stopped. */

#include "base/problems.h"
#include "drmqd/config.h"

/* Start with {}. */
struct address_file {
        struct io *io; /* NULL if there is no file */
        const struct broker *broker;
        char *path;
        struct io_timer timer;
        struct io_job job;
        char *text;       /* the addresses that the job writes, or has written */
        bool is_complete; /* all nodes have sent theirs */
        bool has_failed;
};

/* @path may be NULL. Returns 0 or -ENOMEM. */
int address_file_start(struct address_file *f,
                       struct io *io,
                       const struct broker *b,
                       const char *path);
/* The nodes of cluster.peers, or those of cluster.join and the file, so that a node that has lost its data finds its
 * cluster even if every node in cluster.join has left or moved. The result is as for config_nodes_new(). */
int address_file_nodes(const struct config *c, struct broker_peer **ret, size_t *ret_n);
void address_file_done(struct address_file *f);
void address_file_report(const struct address_file *f, uint64_t node_id, struct problem_list *l);
