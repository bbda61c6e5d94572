/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What groups are made of, for the files of this folder named group-… only. Nothing here looks after the
 * invariants of group.h: who calls it does.
 */

#include "state/group.h"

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
/* It waits, where it says. Takes. */
void waiting_link(struct group *g, struct waiting *w);
/* Undoes waiting_link(). */
void waiting_unlink(struct group *g, struct waiting *w);
/* Removes @first..@last, which must lie within @w, and may free @w. Returns 0 or -ENOMEM. */
int waiting_cut(struct group *g, struct waiting *w, uint64_t first, uint64_t last);
/* Returns the run in @state with the earliest due time, then the lowest offset, or NULL. */
struct waiting *group_first_in_state(const struct group *g, enum waiting_state state);
/* Makes the delayed runs that are due at @time_ms ready. */
void group_make_ready(struct group *g, int64_t time_ms);
/* Marks @first..@last as done. Returns 0 or -ENOMEM. */
int group_finish(struct group *g, uint64_t first, uint64_t last);
/* The member must have no leases. */
void member_free(struct member *m);
