/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The two ways in which packs come into being. An adoption moves closed segments of the Raft log into the
 * store without copying their batches. A rewrite copies the live batches of neighbouring packs into one.
 *
 * Both are made and freed on the event loop, and run as a series of short steps in jobs. A step returns
 * 1 if more is left, 0 at the end, or an error, and adds the bytes that it has read to @io_bytes. Neither
 * switches the manifest or unlinks anything (log/store/store.h).
 */

#include "log/store/store-rules.h"
#include "log/store/store.h"

#define STORE_STEP_BYTES (UINT64_C(2) << 20)
#define STORE_REWRITE_PACKS_MAX 16u

/* ---- Adoption (store-adopt.c) ---- */

struct store_adoption;

/* Prepares to adopt the closed segments that end after next->last_index and at or before @to_index, but no
 * more than @n_max. A segment without live messages gets no pack.
 * @next: from store_copy(); the steps update it after each segment. Borrowed, as is @rules
 * @may_lose: record corrupt batches as lost ranges instead of failing
 * Return: 0; -ENOMEM. */
int store_adoption_new(struct shard_log *l,
                       uint64_t to_index,
                       size_t n_max,
                       struct store *next,
                       const struct store_rules *rules,
                       bool may_lose,
                       struct store_adoption **ret);
struct store_adoption *store_adoption_free(struct store_adoption *a);
/* Errors: -EBADMSG; -ENOSPC, -EIO, …. After any error but -ENOMEM, @next may still be saved. */
int store_adoption_step(struct store_adoption *a, uint64_t *io_bytes);
/* The first entry that was corrupt; 0: none was. */
uint64_t store_adoption_bad_index(const struct store_adoption *a);

/* ---- Rewriting (store-rewrite.c) ---- */

struct store_rewrite;

struct store_rewrite_order {
        const char *dir; /* of the new pack */
        uint64_t shard;
        struct pack *const *packs; /* neighbours in a store, none of them PACK_UNREADABLE; shared */
        size_t n_packs;            /* 1 to STORE_REWRITE_PACKS_MAX */
        const struct store_rules *rules; /* borrowed; NULL: nothing is deleted */
        uint64_t after_index;            /* leave out the batches of the entries up to this one */
        bool may_lose; /* record a corrupt batch as a lost range instead of failing with -EBADMSG */
        size_t gather_bytes; /* memory for reading former segments (log/store/pack-gather.h) */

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
/* After the last step: the new pack, which is synced, or NULL if nothing was left. Borrows. */
struct pack *store_rewrite_result(const struct store_rewrite *w);
/* The pack in which the last corrupt batch was found, or NULL. @ret_row describes that batch. */
struct pack *store_rewrite_bad_pack(const struct store_rewrite *w, struct pack_row *ret_row);
