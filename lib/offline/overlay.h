/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lets a tool read a directory as if its commit journal had been replayed, without changing it. While
 * the overlay exists, it corrects the reads of all segments that are opened through the same struct io. */

#include "io/io.h"

struct overlay;

/* Sets @ret to NULL if nothing needs correcting, or if @io already has an overlay. Returns -EBADMSG if
 * the journal is corrupt or missing. Free the overlay before @io. */
int overlay_new(struct io *io, const char *dir, struct overlay **ret);
struct overlay *overlay_free(struct overlay *o);
DEFINE_CLEANUP(struct overlay *, overlay_free)
/* Returns whether a node has replayed and removed the journal since. */
bool overlay_is_stale(const struct overlay *o);
