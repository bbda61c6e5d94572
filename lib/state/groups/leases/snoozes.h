/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Jobs that a worker has postponed with OUTCOME_SNOOZE, and how often.
 *
 *  I1  A snoozed run waits like a declined one (I3 of attempts.h), so it keeps its key and its attempt. Reports and
 *      limits count it as delayed, not as failed.
 *  I2  Only an unfinished message has a count. Every message of a snoozed run has one.
 *
 * The checkpoint section holds, for each count: the group id, the offset, the count, and whether the message is in a
 * snoozed run (u8). It ends with the id 0.
 */

#include "state/groups/group.h"

/* Whether reports show a delayed run as a retry. */
static inline bool waiting_has_failed(const struct waiting *w) {
        return w->n_failures > 0 && !waiting_is_snoozed(w);
}

uint32_t snoozes_of(const struct group *g, uint64_t offset);

/* ---- For the rest of lib/state ---- */

void snoozes_init(struct group *g);
/* Returns the first offset from @offset on that has a count, or UINT64_MAX. */
uint64_t snoozes_next(const struct group *g, uint64_t offset);
/* Adds @n to the counts of the unfinished messages in @first..@last. Return: 0; -ENOMEM. */
int snoozes_add(struct group *g, uint64_t first, uint64_t last, uint32_t n);
void snoozes_drop(struct group *g, uint64_t first, uint64_t last);

bool snoozes_are_used(const struct state *s);
void snoozes_encode(const struct state *s, struct byte_writer *w);
int snoozes_decode(struct state *s, struct byte_reader *b);
