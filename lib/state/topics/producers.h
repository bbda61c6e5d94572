/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The idempotent producers of one partition, by id. Both functions return NULL after the last. */

#include "state/state.h"

const struct producer *state_first_producer(const struct state *s, uint64_t partition_id);
const struct producer *state_next_producer(const struct producer *p);
/* Replaces the producers of @to by those of @from. Return: 0; -ENOMEM. */
int state_copy_producers(struct state *to, const struct state *from);
