/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Recovers what a power failure has left only in the commit journal. The newest intact record lists the
 * runs. Each is rebuilt from its segment and from all intact records. If neither has a group, a later
 * group header records it as durable, so that the log's own recovery reports corruption.
 *
 * The functions block. @mark, the errors and the description of damage are as in log/journal/ring.h.
 */

#include "log/journal/record.h"

/* The bytes that a segment should have from row.run_pos on. */
struct journal_patch {
        struct journal_row row;
        char *path;
        uint8_t *data; /* NULL if the segment is gone */
        size_t n_bytes;
        uint32_t sector_bytes;
        bool differs;
};

struct journal_patches {
        struct journal_patch *items;
        size_t n;
        const char *damage;
        uint32_t checksum; /* of the file, as it was read */
};

void journal_patches_done(struct journal_patches *patches);
/* Changes nothing, so the node may be running. Free @patches also after an error. After -EBADMSG, they
 * have what the intact records hold. */
int journal_read(struct io *io, const char *dir, uint16_t mark, struct journal_patches *patches);
/* Writes the runs to their segments and seals them. The caller holds the directory's lock. */
[[nodiscard]] int
journal_replay(struct io *io, const char *dir, uint16_t mark, const char **ret_damage);
