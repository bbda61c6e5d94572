/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The order of retries and new messages. Every replica picks messages while it applies an entry, so a shard follows
 * these rules only after a GROUP_OP_FAIR. Before that, the lowest offset always wins. If the keys of a group take
 * turns, state/groups/dispatch/turns.h decides the order instead.
 *
 *  I1  A "retry" is a waiting range that is ready and has a due time. Within a priority level, retries are leased in the
 *      order in which they fell due.
 *  I2  A ready range without a due time keeps its place, and goes before all retries. Such a range was returned without a
 *      failure, abandoned in its first attempt, made due by an operator, or found blocked by its key when its turn came.
 *  I3  Retries get at most RETRY_LEAD_MAX leases ahead of the new messages of their level. Then the two alternate.
 *  I4  One entry makes a limited number of ranges ready. The leader logs ticks until none is overdue.
 *
 * The checkpoint section exists from GROUP_OP_FAIR on. For each group with a lead, it has the id and the lead of each
 * level, and it ends with the id 0.
 */

#include "state/groups/group.h"

/* A few failures in a row therefore do not change the order of a queue. */
#define RETRY_LEAD_MAX 3u

void retry_order_write(struct byte_writer *w);

/* ---- For the rest of lib/state ---- */

/* Takes NULL. */
bool waiting_is_retry(const struct waiting *w);
/* Returns the retry of a level that fell due first, or NULL. */
struct waiting *group_first_retry(const struct group *g, unsigned level);
/* Makes the delayed ranges that are due at @time_ms ready: all of them, or under I4 at most @n_max. */
void group_make_ready(struct group *g, int64_t time_ms, uint64_t n_max);

bool retry_order_is_used(const struct state *s);
void retry_order_encode(const struct state *s, struct byte_writer *w);
int retry_order_decode(struct state *s, struct byte_reader *b);
