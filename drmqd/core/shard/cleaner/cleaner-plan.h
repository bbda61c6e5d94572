/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Chooses the packs that the cleaner rewrites next, from their last survey (pack.usage). Pure.
 *
 *  - A pack with purged messages is always rewritten.
 *  - A pack that is at least half dead is rewritten once it has stayed so for as long as it took to write.
 *    Retention by time would have deleted all of it by then, so uniform retention rewrites nothing. It does
 *    not wait if such packs waste several segments together, or if space is short.
 *  - So is a former segment of which a third is padding, as in a quiet log, even if nothing in it is deleted.
 *  - Any other pack is rewritten once it has held deleted messages for most of a day, or for most of a week
 *    if that frees little. Both times are multiples of log.clean_within. After an upgrade, all packs without a slot
 *    can be due together, so cleaner-sort.c chooses those, unless the cleaner was asked.
 *  - A run of small stretches is merged, so that the number of files follows the live bytes. Otherwise a pack with
 *    siblings is rewritten alone.
 *  - Packs that another shard lists too go last, because rewriting them frees nothing yet.
 */

#include "log/store/store.h"

struct clean_situation {
        uint64_t segment_bytes; /* the size to aim for */
        usec_t now_usec;
        int64_t now_ms;
        usec_t within_usec;     /* log.clean_within */
        uint64_t request_index; /* drmqctl clean: packs that begin at or before it do not wait */
        uint64_t deleted_index; /* that request covers the deletions up to this entry */
        bool separates;         /* topics are separated; needs FEATURE_LEVEL_FLOOR */
        bool is_short;          /* of disk space: one pack at a time, and no merging */
        bool is_pruning; /* a catch-up waits for space: an eighth of a pack is worth a rewrite */
        bool has_shared; /* another shard lists some of the packs: also one at a time */
        bool is_ahead;   /* those packs wait for the other shard */
};

struct clean_plan {
        size_t at, n_packs;  /* n_packs 0: nothing is due */
        uint64_t live_bytes; /* of those packs */
        bool awaits_turn;    /* a pack is due, but waits because of is_ahead */
        bool is_requested;   /* something is due that request_index covers */
        bool has_purged; /* a pack in the store holds purged messages, or has not been surveyed */
        bool has_sparse; /* a pack waits that would be due on a full disk */
        bool has_shared; /* copied from struct clean_situation */
        /* Since when any pack has held deleted messages; 0 if none holds any. */
        int64_t dead_ms;
        uint64_t older_bytes;   /* of the packs without a slot */
        uint64_t pending_bytes; /* live in all packs that are due */
        uint64_t dead_bytes;    /* in the whole store */
        usec_t due_usec;        /* when the next waiting pack is due; USEC_INFINITY: none waits */
};

/* Whether files of @disk_bytes are worth copying if the copy would take @packed_bytes. */
bool is_worth_packing(uint64_t disk_bytes, uint64_t packed_bytes);
/* For pack.usage.is_padded. */
bool pack_is_padded(const struct pack *p);
/* The part of a pack's files that a rewrite would keep; all of them if it is not padded and nothing in it is
 * deleted. */
uint64_t pack_live_bytes(const struct pack *p);
/* Whether it is half dead, or padded. */
bool pack_is_sparse(const struct pack *p);
/* How long deleted messages stay in a file before the cleaner begins to remove them. */
usec_t deleted_wait_usec(usec_t within_usec, bool frees_little);
/* How much of that time is left for a pack; USEC_INFINITY if it holds no deleted messages. */
usec_t pack_deleted_left_usec(const struct pack *p, int64_t now_ms, usec_t within_usec);
void clean_plan(const struct store *s, const struct clean_situation *x, struct clean_plan *ret);
