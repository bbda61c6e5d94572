/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Checks the store of each shard (log/store/store.h) while an archive streams by: every row and batch of every
 * pack, and that the packs are exactly those that the shard's manifest lists. It keeps the rows of one pack
 * in memory, but not its batches.
 *
 * The functions return 0, or -EBADMSG, -EPROTONOSUPPORT or -ENOMEM, which they log.
 */

#include "log/store/pack.h"
#include "snapshot/manifest.h"

/* Zero-initialize it. */
struct packs {
        const struct manifest *contents;
        const struct manifest_file *file; /* the current one */
        struct byte_writer pending;       /* its bytes that have not been checked yet */
        uint64_t pos;                     /* of those bytes in the file */

        /* The current pack. */
        bool is_past_batches;
        uint32_t batches_crc; /* identifies the batches that preceded the rows */
        struct pack_row *rows;
        size_t n_rows, next_row; /* sorted by position; the next one to be found in ID.seg */

        /* The current shard. */
        struct pack_info *seen; /* by id */
        size_t n_seen, n_seen_allocated;
        uint64_t last_index; /* of its store, after its manifest */
};

/* Both arguments are borrowed until packs_done(). */
int packs_begin_file(struct packs *p,
                     const struct manifest *contents,
                     const struct manifest_file *f);
int packs_take(struct packs *p, const uint8_t *data, size_t n);
int packs_end_file(struct packs *p);
void packs_done(struct packs *p);
