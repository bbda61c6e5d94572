/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The two ways in which packs come into being. An adoption moves closed segments of the Raft log into the
 * store without copying their batches. A rewrite copies the live batches of one pack, or of whole
 * adjacent stretches, and separates their topics (log/store/grouping.h).
 *
 * Both are made and freed on the event loop, and run as a series of short steps in jobs. A step returns
 * 1 if more is left, 0 at the end, or an error, and adds the bytes that it has read to @io_bytes. Neither
 * switches the manifest or unlinks anything (log/store/store.h).
 */

#include "log/store/grouping.h"
#include "log/store/store-rules.h"
#include "log/store/store.h"

struct shard_log;

#define STORE_STEP_BYTES (UINT64_C(2) << 20)
/* The most packs that one rewrite reads, which is eight full stretches. */
#define STORE_REWRITE_PACKS_MAX (8 * PACK_SLOTS)
/* One task makes several rewrites as long as their total stays below these limits. Otherwise, a
 * topic that is spread over many small packs would cost one write of the manifest for each. */
#define STORE_SERIES_BYTES_MAX (UINT64_C(4) << 20)
#define STORE_SERIES_REWRITES_MAX 256u
/* A result of the commit function of such a task: further steps follow before the manifest is
 * switched. */
#define STORE_TASK_GOES_ON 2

/* ---- Adoption (store-adopt.c) ---- */

struct store_adoption;

/* Prepares to adopt the closed segments that end after next->last_index and at or before @to_index, but no
 * more than @n_max. A segment without live messages gets no pack.
 * @next: from store_copy(); the steps update it after each segment. Borrowed, as is @rules
 * @may_lose: record corrupt batches as lost ranges instead of failing
 * @has_slots: the cluster has feature level 14
 * Return: 0; -ENOMEM. */
int store_adoption_new(struct shard_log *l,
                       uint64_t to_index,
                       size_t n_max,
                       struct store *next,
                       const struct store_rules *rules,
                       bool may_lose,
                       bool has_slots,
                       struct store_adoption **ret);
struct store_adoption *store_adoption_free(struct store_adoption *a);
/* Errors: -EBADMSG; -ENOSPC, -EIO, …. After any error but -ENOMEM, @next may still be saved. */
int store_adoption_step(struct store_adoption *a, uint64_t *io_bytes);
/* The first entry that was corrupt; 0: none was. */
uint64_t store_adoption_bad_index(const struct store_adoption *a);

/* ---- Rewriting (store-rewrite.c) ---- */

struct store_rewrite;

struct store_rewrite_order {
        const char *dir;           /* of the new pack */
        const struct store *store; /* only borrowed by store_rewrite_new() */
        /* One pack, or whole stretches of at most STORE_REWRITE_PACKS_MAX packs. None is PACK_UNREADABLE. */
        size_t at, n_packs;
        const struct grouping_hints
                *hints;                  /* NULL below feature level 14: the result is one pack */
        const struct store_rules *rules; /* borrowed; NULL: nothing is deleted */
        uint64_t after_index;            /* leave out the batches of the entries up to this one */
        bool may_lose; /* record a corrupt batch as a lost range instead of failing with -EBADMSG */
        size_t gather_bytes; /* memory for reading former segments (log/store/preload.h) */

        /* Optional: compaction and repair replace batches here. It is called in the job for each row that
         * the rules keep, in order. @batch is NULL if the batch is corrupt or the row is a lost range.
         * Return: 0 handle the row as usual; 1 it has added to @w whatever takes the row's place, and
         * the row's other offsets count as removed; an error ends the rewrite. */
        int (*edit)(void *userdata,
                    const struct pack_row *row,
                    const uint8_t *batch,
                    struct pack_writer *w);
        void *userdata;
};

int store_rewrite_new(struct io *io,
                      const struct store_rewrite_order *order,
                      struct store_rewrite **ret);
struct store_rewrite *store_rewrite_free(struct store_rewrite *w);
DEFINE_CLEANUP(struct store_rewrite *, store_rewrite_free)
int store_rewrite_step(struct store_rewrite *w, uint64_t *io_bytes);
/* After the last step: sets @ret to the new packs, which are synced, and returns their number. Borrows. */
size_t store_rewrite_results(const struct store_rewrite *w, struct pack *const **ret);
/* Replaces the old packs with the new ones in the store of the order. Return: 0; errors of store_replace(). */
[[nodiscard]] int store_rewrite_commit(const struct store_rewrite *w, struct store *next);
/* The pack in which the last corrupt batch was found, or NULL. @ret_row describes that batch. */
struct pack *store_rewrite_bad_pack(const struct store_rewrite *w, struct pack_row *ret_row);
