/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The deletions that a cleaner carries out. They are those of its replica's state, or the later ones of the leader
 * while the replica is too short of space to catch up. R1 to R5 are the invariants of core/repair/ship-room.h.
 */

#include "log/store/store-rules.h"

#define FEATURE_LEVEL_PRUNING 15u

struct cleaner;
struct entry;
struct shard;
struct state;

/* Fills @rules with the deletions of @state, which match the results of state_batch_fate().
 * @may_evict is as in struct cleaner_task. Return: 0; -ENOMEM. */
int deletions_of_state(const struct state *state, bool may_evict, struct store_rules *rules);

/* Makes the cleaner free the messages that the committed entries up to @index, of @term, have
 * deleted. @gaps (log/store/gaps.h) may be empty. Returns true if it has taken ownership of the
 * content of @rules and @gaps. */
bool cleaner_prune(struct cleaner *c,
                   struct store_rules *rules,
                   struct store_rules *gaps,
                   uint64_t index,
                   uint64_t term);
/* Whether the cleaner has yet to remove the gaps that it has taken. */
bool cleaner_has_gaps(const struct cleaner *c);
/* Fills @question with the offsets whose gaps it needs next, if there are any. Return: 0; -ENOMEM. */
int cleaner_ask_gaps(const struct cleaner *c, struct store_rules *question);
/* Whether the cleaner has deletions from cleaner_prune() that the state has not applied yet. */
bool cleaner_is_pruning(const struct cleaner *c);
/* Sets c->rules for a task, and records in c->next what they rely on (R3). Return: 0; -ENOMEM. */
int cleaner_take_rules(struct cleaner *c, bool may_evict);
/* Moves the segments whose entries are all applied to the store. */
void cleaner_flush_applied(struct cleaner *c);
/* Returns the last entry of the segments that cleaner_flush_applied() moves, or 0 if there is
 * none. */
uint64_t cleaner_applied_end(const struct cleaner *c);
/* Whether entries from the leader must not use the disk's reserve. Rewriting a compacted pack may
 * need all of the reserve, so a replica with large compacted topics keeps it until
 * cleaner_set_backlog() allows its use. */
bool cleaner_keeps_reserve(struct cleaner *c);
/* Reports that the replica must grow by @n_bytes to catch up. It may use the usual half of the
 * reserve only if @n_bytes fit into that half. */
void cleaner_set_backlog(struct cleaner *c, uint64_t n_bytes);

/* R4. Whether the store lacks messages that the state still lists, because of the leader's
 * deletions. */
bool shard_is_pruned(const struct shard *s);
/* R5. Whether the next entry to apply shows that the deletions which the store relies on were lost. */
bool shard_pruned_in_vain(const struct shard *s, const struct entry *e);
/* Has the replica replaced after shard_pruned_in_vain() has returned true. */
void shard_revoke_pruning(struct shard *s);
