/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A draft keeps changes to files in memory, and shows them to everything that reads through its struct io.
 * Between draft_begin() and draft_end(), all changes go into the draft, and none reaches the disk. At other
 * times they go to the disk, and must not concern the files of the draft.
 *
 * A running node takes precedence. If it has written where the draft has, or after the zeroes with which
 * the draft ends a file, the draft drops its changes in that directory.
 */

#include "io/io.h"

struct draft;

/* Close all files before the draft is freed, and free it before @io. */
int draft_new(struct io *io, void *userdata, struct draft **ret);
struct draft *draft_free(struct draft *d);
/* Returns NULL if @io has no draft. */
void *draft_userdata(const struct io *io);
void draft_begin(struct draft *d);
/* Without @keep, the changes since draft_begin() are undone. */
void draft_end(struct draft *d, bool keep);
