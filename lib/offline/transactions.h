/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Ends the transactions of a directory that was restored, recovered or salvaged, or whose loss was accepted.
 * A transaction that its home has committed is committed; every other open one is aborted; and all ids are
 * forgotten, which fences the old producers.
 *
 * The shards of such a directory may end at different moments, so a committed transaction may be in only some
 * of them. That cannot be repaired, but it is detected, because one of these is then true:
 *
 *  - A participant has not ended a transaction that the home has committed with it.
 *  - A participant has ended a transaction that the home has not decided.
 *
 * Both can also be true of a transaction that is complete. Each finding is passed to @warn, as a
 * sentence, and so is each abort. @warn may be NULL.
 */

#include "io/io.h"
#include "log/entry.h"
#include "state/state.h"

struct transaction_sums {
        uint64_t n_aborted; /* open transactions, counted once for each shard */
        uint64_t n_split;   /* findings of transactions that may be incomplete */
};

/* Changes a node's directory, whose lock the caller holds. @saved is the state of shard 0 in the backup that the
 * directory comes from, or NULL. A shard that is vacant there may be missing.
 * Return: 0; -EREMOTE it has transactions and other nodes, and nothing was changed; -EBADMSG, -EIO, …. */
int offline_transactions_end(struct io *io,
                             const char *path,
                             const struct state *saved,
                             void (*warn)(const char *text),
                             struct transaction_sums *ret);

/* Changes only the states, which are those of the @n data shards in @numbers. Return: 0; -ENOMEM. */
int offline_transactions_end_states(const struct state *metadata,
                                    const uint64_t *numbers,
                                    struct state *const *states,
                                    size_t n,
                                    void (*warn)(const char *text),
                                    struct transaction_sums *ret);

/* ---- For salvage ---- */

/* The entries that a state has not applied although they may still have readable batches. */
struct unapplied {
        struct offset_range *ranges; /* of indices, ascending; mem_free() */
        size_t n, n_allocated;
};

/* Adds the indices from @first up to, but not including, @end. Return: 0; -ENOMEM. */
int unapplied_add(struct unapplied *u, uint64_t first, uint64_t end);

enum batch_outcome {
        BATCH_VISIBLE,
        BATCH_HIDDEN,  /* aborted, or a marker */
        BATCH_UNKNOWN, /* transactional, and the record of its outcome is lost */
};

enum batch_outcome offline_batch_outcome(const struct state *s,
                                         const struct unapplied *u,
                                         uint64_t index,
                                         uint64_t partition_id,
                                         const struct batch_view *v);

/* Takes the committed batch of slice @i out of its transaction, so that it is visible in a log without one.
 * The slice then points to a copy in *@copies (mem_free()), which all calls for @e share, in ascending order.
 * Return: 0; -ENOMEM. */
int offline_batch_commit(struct entry *e, unsigned i, uint8_t **copies, size_t *n_copied);
