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

/* The same decisions as state_batch_fate(). @may_evict: as in struct cleaner_task. Return: 0; -ENOMEM. */
int deletions_of_state(const struct state *state, bool may_evict, struct store_rules *rules);

/* Frees what the committed entries up to @index, of @term, have deleted. @gaps: see log/store/gaps.h; may be empty.
 * Returns true if it has taken the content of both. */
bool cleaner_prune(struct cleaner *c,
                   struct store_rules *rules,
                   struct store_rules *gaps,
                   uint64_t index,
                   uint64_t term);
/* Whether the cleaner has yet to remove the gaps that it has taken. */
bool cleaner_has_gaps(const struct cleaner *c);
/* Fills @question with the offsets whose gaps it needs next, if there are any. Return: 0; -ENOMEM. */
int cleaner_ask_gaps(const struct cleaner *c, struct store_rules *question);
/* Whether the cleaner has such deletions, and the state has yet to reach them. */
bool cleaner_is_pruning(const struct cleaner *c);
/* Sets c->rules for a task, and records in c->next what they rely on (R3). Return: 0; -ENOMEM. */
int cleaner_take_rules(struct cleaner *c, bool may_evict);
/* Moves the segments whose entries are all applied to the store. */
void cleaner_flush_applied(struct cleaner *c);
/* The last entry of those segments; 0 if there is none. */
uint64_t cleaner_applied_end(const struct cleaner *c);
/* Whether the leader's messages must stay out of the reserve. A rewrite of a compacted pack may need all of it, so a
 * replica with large compacted topics waits for cleaner_set_backlog(). */
bool cleaner_keeps_reserve(struct cleaner *c);
/* The replica must grow by @n_bytes. It may take the usual half of the reserve only if that is enough. */
void cleaner_set_backlog(struct cleaner *c, uint64_t n_bytes);

/* R4 */
bool shard_is_pruned(const struct shard *s);
/* R5. Whether the next entry to apply shows that the deletions which the store relies on were lost. */
bool shard_pruned_in_vain(const struct shard *s, const struct entry *e);
/* Has such a replica replaced. */
void shard_revoke_pruning(struct shard *s);
