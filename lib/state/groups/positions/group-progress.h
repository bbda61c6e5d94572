/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The state of a lease group in one partition, in a form that another cluster can apply. drmq-log(5) has the format.
 *
 *  I1  It holds no id, member or token. A leased or dying message is described as waiting: until the deadline of a
 *      held lease, and otherwise as ready.
 *  I2  If a partition has the same messages, a group equals the progress that was applied to it.
 */

#include "base/bytes.h"

/* No record begins after this many bytes. */
#define GROUP_PROGRESS_BYTES ((size_t) 1 << 20)
/* Each offset that leaves the delay index costs a scan. The next operation continues. */
#define GROUP_PROGRESS_EARLY_MAX 4096u

struct group;

/* Writes into an empty @w. Returns false if records had to be left out. */
bool group_progress_encode(struct group *g, struct byte_writer *w);
/* Allocates nothing, so every replica has the same result. */
bool group_progress_equals(struct group *g, const uint8_t *p, size_t n);
bool group_progress_is_valid(const uint8_t *p, size_t n);
/* Takes a group that has just been reset, and a valid progress. Return: 0; -ENOMEM. */
int group_progress_apply(struct group *g, const uint8_t *p, size_t n);
