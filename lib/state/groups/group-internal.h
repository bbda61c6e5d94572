/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What groups are made of, for the files of this folder named group-… only. Nothing here looks after the
 * invariants of group.h: who calls it does.
 */

#include "state/groups/group.h"

/* Adds one to @gs; the name is copied. Return: 0; -EBADMSG that name or id is there already; -ENOMEM. */
int group_new(
        struct groups *gs, struct partition *p, const char *name, uint64_t id, struct group **ret);
/* The group is served when the entry ends. */
void group_touch(struct groups *gs, struct group *g);
/* How many of @first..@last are not done. */
uint64_t group_n_held(struct group *g, uint64_t first, uint64_t last);
/* Without a name, a window and a turn. Return: 0; -ENOMEM. */
int member_new(struct group *g, uint64_t id, struct member **ret);
/* @like: what it goes on from; NULL: it is a new one. Return: 0; -ENOMEM. */
int lease_new(struct member *m,
              uint64_t first,
              uint64_t last,
              uint64_t n_held,
              uint32_t delivery,
              uint32_t n_failures,
              struct lease *like);
/* Removes @first..@last, which must lie within @l, and may free @l. Returns 0 or -ENOMEM. */
int lease_cut(struct lease *l, uint64_t first, uint64_t last);
/* Applies an outcome to @n_held unfinished messages within @l, and may free @l. Returns 0 or -ENOMEM. */
int lease_settle(struct lease *l, const struct group_settle *q, uint64_t n_held, int64_t time_ms);
/* It waits, where it says. Takes. */
void waiting_link(struct group *g, struct waiting *w);
/* Undoes waiting_link(). */
void waiting_unlink(struct group *g, struct waiting *w);
/* Removes @first..@last, which must lie within @w, and may free @w. Returns 0 or -ENOMEM. */
int waiting_cut(struct group *g, struct waiting *w, uint64_t first, uint64_t last);
/* Returns the run in @state with the earliest due time, then the lowest offset, or NULL. */
struct waiting *group_first_in_state(const struct group *g, enum waiting_state state);
/* Returns the first run in @state that is not before this place in their order, or NULL. */
struct waiting *group_waiting_from(const struct group *g,
                                   enum waiting_state state,
                                   int64_t due_ms,
                                   unsigned level,
                                   uint64_t offset);
/* Adds a copy of @like. Returns 0 or -ENOMEM. */
int waiting_add(struct group *g, const struct waiting *like);
/* Finishes one unfinished message of a lease, without counting it. Returns 0 or -ENOMEM. */
int lease_finish(struct lease *l, uint64_t offset);
/* Moves one message of @l into a new, held lease. The leader then sets its deadline as for any new lease.
 * Returns 0 or -ENOMEM. */
int lease_hold(struct lease *l, uint64_t offset, int64_t until_ms);
/* Does what the end of an entry does, but leases nothing under a rate or a concurrency. Returns 0 or -ENOMEM. */
int groups_update(struct groups *gs, int64_t time_ms);
/* Returns 1 plus the priority level of the message that the group would lease next, 0 without one, or -ENOMEM. */
int group_next_rank(struct group *g);
/* Leases the next run, of up to @n_max messages, to a member without a window. Returns 1, 0 if there is none, or
 * -ENOMEM. */
int member_serve(struct member *m, uint64_t n_max);
/* Finds a group, or creates it at @offset with @flags. Returns 0 or -ENOMEM. */
int group_get(struct state *s,
              const char *name,
              uint64_t partition_id,
              uint64_t offset,
              unsigned flags,
              struct group **ret);
void group_delete(struct state *s, struct group *g);
/* Ends all leases, and continues at @offset. The caller touches the group. */
void group_reset(struct group *g, uint64_t offset);
/* Makes all new messages ready. @pending: of delays_pending(). Returns 0 or -ENOMEM. */
int group_take_new(struct group *g, struct offsets *pending);
/* Makes a run ready, and a retry unless @due_ms is 0. The run must be unlinked; this takes it. */
void waiting_make_ready(struct group *g, struct waiting *w, int64_t due_ms);
/* Marks @first..@last as done. The caller has taken them out of their lease or waiting run.
 * Returns 0 or -ENOMEM. */
int group_finish(struct group *g, uint64_t first, uint64_t last);
/* Sets the levels of leases and waiting runs, which a checkpoint has before the partition's priorities. */
void group_restore_levels(struct group *g);

/* The ready sets (group-ready.c); group_next_ready() iterates over them. These return 0 or -ENOMEM. */

/* Makes @first..@last ready, each at its level. They must be below the next offset, and in no other place of
 * I1. The caller touches the group. */
int group_add_ready(struct group *g, uint64_t first, uint64_t last);
/* Takes @first..@last out of the ready sets, for the caller to put them in another place. */
int group_remove_ready(struct group *g, uint64_t first, uint64_t last);
/* Marks @first..@last, which are ready, as done. */
int group_finish_ready(struct group *g, uint64_t first, uint64_t last);

/* The member must have no leases. */
void member_free(struct member *m);
