/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The entry that deletes a topic marks the dead-letter topics that it leaves behind, so that rights on a later topic of
 * that name do not reach them (I5 of principal.h). The mark is a line of their configs, which a mirror copies. */

#include "proto/error.h"
#include "state/state.h"

#define FEATURE_LEVEL_ORPHANED_LETTERS 15u
#define ORPHANED_LETTERS "drmq.orphaned"

/* Writes the marks for an entry that deletes each of @names that has no error. A failure is recorded in @w. */
void orphaned_letters_mark(const struct state *metadata,
                           struct byte_writer *w,
                           char *const *names,
                           const enum drmq_error *errors,
                           size_t n);
