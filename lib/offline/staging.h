/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Builds a new data directory out of sight and publishes it when it is complete; restore and salvage
 * use this. The target may be anything that drmqd accepts as a new directory. An existing target is
 * filled in place, because a mount point, "." or a symbolic link cannot be replaced by a rename.
 *
 * The "root" is the target if that exists, and otherwise a temporary directory next to it. The work
 * is done in the subdirectory DATADIR_UNFINISHED of the root.
 *
 *  I1  The root is locked like a data directory, which keeps out drmqd and other tools.
 *  I2  Until everything else is in place and synced, the root has no file `node`. drmqd rejects a
 *      directory that has DATADIR_UNFINISHED but no `node`.
 *  I3  Shards in an existing target are deleted only if their `node` is still in
 *      DATADIR_UNFINISHED, which proves that an interrupted staging_publish() put them there.
 */

#include "io/io.h"

struct staging;

/**
 * staging_new() - check and lock a target, and create an empty directory to work in
 * @suffix: appended to the name of a missing target to name the temporary directory
 * @reterr_what: an error message (mem_free), or NULL if out of memory
 *
 * Deletes what an interrupted run left behind.
 *
 * Return: 0; -ENOTEMPTY the target has other contents; -EEXIST the temporary directory has; -EBUSY
 * another process uses it; -ENOTDIR; other errors of the system.
 */
int staging_new(struct io *io,
                const char *target,
                const char *suffix,
                struct staging **ret,
                char **reterr_what);
/* Deletes the work unless it was published. */
struct staging *staging_free(struct staging *s);
DEFINE_CLEANUP(struct staging *, staging_free)

/* The directory to work in. Borrowed. */
const char *staging_path(const struct staging *s);
/* The target without trailing slashes. Borrowed. */
const char *staging_target(const struct staging *s);

/* Moves the work, which must be a complete and synced data directory, to the target.
 * Return: 0; -ENOTEMPTY or -EEXIST the target was created meanwhile; other errors of the system. */
int staging_publish(struct staging *s);
