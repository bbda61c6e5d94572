/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The steps that are common to a restore from archives and a restore from a bucket. */

#include "drmq-snapshot/tool.h"
#include "log/datadir.h"
#include "offline/staging.h"
#include "offline/transactions.h"

/* Creates the staging directory for --data-dir. The caller frees both results, also after a failure.
 * Return: 0; a negative errno, logged. */
int restore_begin(const struct tool *t, struct io **ret_io, struct staging **ret_staging);

struct restored_node {
        const struct node_identity *identity;
        const uint64_t *shards; /* in ascending order; their directories are complete */
        size_t n_shards;
        const void *origin; /* the contents of the file "origin" */
        size_t origin_bytes;
        const struct state *metadata; /* as it was saved; NULL if it is unknown */
};

/* Turns the staging directory into a single-node cluster, ends its open transactions, and moves it into place.
 * @ret_n_anew: the number of partitions that start empty because their shards are missing.
 * Return: 0; a negative errno, logged. */
int restore_publish(struct io *io,
                    struct staging *staging,
                    const struct restored_node *node,
                    uint64_t *ret_n_anew,
                    struct transaction_sums *ret_transactions);

/* The first columns of the report, and the function that fills them in. */
/* clang-format off */
#define RESTORE_COLUMNS                                                                            \
        { "Restored", "name", OUTPUT_TEXT },                                                       \
        { "Directory", "data_dir", OUTPUT_TEXT },                                                  \
        { "Created", "created", OUTPUT_TIME },                                                     \
        { "Node", "node", OUTPUT_NUMBER },                                                         \
        { "New cluster", "cluster_id", OUTPUT_TEXT },                                              \
        { "From cluster", "origin_cluster_id", OUTPUT_TEXT }
/* clang-format on */
void restore_output(struct output *o,
                    const char *name,
                    const struct staging *staging,
                    int64_t created_ms,
                    const struct node_identity *id,
                    const uint8_t origin_id[static 16]);

/* Returns true, and logs an error, if a transaction may be incomplete and --accept-split is not set. */
bool restore_reports_split(const struct tool *t, const struct transaction_sums *transactions);

/* Runs "restore --from-bucket". It takes @io and @staging, into which @archive has been unpacked; all three are NULL
 * without an archive. Returns the exit status, or a negative errno, logged. */
struct manifest;
int restore_with_bucket(const struct tool *t,
                        struct io *io,
                        struct staging *staging,
                        const struct manifest *archive);
