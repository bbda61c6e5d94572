/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the restores from archives and from a bucket share. */

#include "drmq-snapshot/tool.h"
#include "log/datadir.h"
#include "offline/staging.h"
#include "offline/transactions.h"

struct restored_node {
        const struct node_identity *identity;
        const uint64_t *shards; /* ascending; their directories are complete */
        size_t n_shards;
        const void *origin; /* the contents of the file "origin" */
        size_t origin_bytes;
};

/* Makes the staging directory a cluster of one node, ends its transactions, and publishes it.
 * @ret_n_anew: the number of partitions whose shards are missing.
 * Return: 0; a negative errno, not logged. */
int restore_publish(struct io *io,
                    struct staging *staging,
                    const struct restored_node *node,
                    uint64_t *ret_n_anew,
                    struct transaction_sums *ret_transactions);

/* The verb "restore" with --from-bucket. */
int restore_from_bucket(const struct tool *t);
