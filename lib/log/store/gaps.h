/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A replica that is behind cannot compact away the values whose successors it lacks. It can compare its store with the
 * leader's instead. A gap is a range of offsets below the leader's compacted offset that has no message there.
 *
 *     replica    gaps_ask()           the offsets of one pack
 *     leader     gap_search_new()     their gaps, or those of a first part of them
 *     replica    gap_removal_new()    rewrites the pack without the messages in the gaps
 *
 * The question and the response are a struct store_rules, whose ranges are the gaps within store_rule.compared.
 * A round takes a partition through all packs. It is repeated if the leader has compacted further, and after a restart.
 *
 *  I1  A gap is permanent. Offsets that the leader has lost, cannot read or has evicted are never in one.
 *  I2  A round goes from the lowest offset to the highest. It starts over if the leader has dropped a tombstone
 *      whose values the round may have kept. So no tombstone is removed before the values that it deletes.
 *  I3  Unless the round has skipped a pack, the manifest that stops listing the messages also raises the compacted
 *      offset, but not beyond the offsets that were compared.
 *  I4  No pack is skipped if the leader has dropped tombstones that the replica has not compacted.
 */

#include "log/store/store-rules.h"

/* Returns an offset such that no message of the partition in @s is superseded by a message below
 * it. After a round, it may be beyond the end of the store. Such an offset counts only if the store
 * is mixed with packs that were compacted as far. */
uint64_t gaps_current_offset(const struct store *s, const struct store_partition *p);

/* ---- On the leader ---- */

struct gap_search;

/* Sets the compacted and the tombstone offset of each rule. */
void gaps_describe(const struct store *s, struct store_rules *rules);
/* Shares @s, and takes the content of @question. Return: 0; -ENOMEM. */
int gap_search_new(struct io *io,
                   struct store *s,
                   struct store_rules *question,
                   struct gap_search **ret);
struct gap_search *gap_search_free(struct gap_search *g);
/* Runs in a job. Return: 1 more is left; 0 it is done, or the result is full; -EBADMSG, -ENOMEM, …. */
int gap_search_step(struct gap_search *g);
/* Returns the gaps that it has found so far, also after an error. Call it once; it borrows. */
const struct store_rules *gap_search_result(struct gap_search *g);

/* ---- On the replica ---- */

struct gap_removal;

/* Fills @question, which stays empty if nothing is to be compared. @leader: as gaps_describe() has left it.
 * Return: 0; -ENOMEM. */
int gaps_ask(const struct store *s, const struct store_rules *leader, struct store_rules *question);
/* Takes the content of @gaps. The pack is skipped if it would not shrink, or if it would shrink by less than an eighth
 * and then exceed @free_bytes. Return: 1; 0 the gaps do not continue a round of @s; -ENOMEM. */
int gap_removal_new(const struct store *s,
                    struct store_rules *gaps,
                    uint64_t free_bytes,
                    struct gap_removal **ret);
struct gap_removal *gap_removal_free(struct gap_removal *x);
/* Returns whether the pack at position @ret_at must be rewritten. @ret_live_bytes is an estimate of the result. */
bool gap_removal_pack(const struct gap_removal *x, size_t *ret_at, uint64_t *ret_live_bytes);
/* For store_rewrite_order.edit. */
int gap_removal_edit(void *removal,
                     const struct pack_row *row,
                     const uint8_t *batch,
                     struct pack_writer *w);
/* I3. @next: a copy of the store, in which the pack is not replaced yet. Return: 0; -ENOMEM. */
[[nodiscard]] int gap_removal_record(const struct gap_removal *x, struct store *next);
