/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The rules for cluster.peers that depend on the data directory. The list may include the node
 * itself, so that all nodes can use the same line; which entry that is follows from node.id or from
 * the ID stored in the directory. The directory is only read, so a rejected configuration leaves no
 * trace.
 */

#include "drmqd/config-load.h"

/* The core's BIRTH_MEMBERS_MAX, whose header this layer may not include. A test keeps them equal. */
#define BOOTSTRAP_NODES_MAX 32u

/**
 * config_apply_peers() - validate cluster.peers for this node, and use the node's own entry
 * @c: has its data_dir. If it listens on a wildcard address and has no node.advertise, it gets the
 *     address of its own entry.
 *
 * Return: 0, also if errors were added to @notes; -ENOMEM.
 */
int config_apply_peers(struct config *c, struct config_notes *notes);
