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
