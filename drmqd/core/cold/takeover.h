/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Finds what a takeover would lose: the objects that the owner has uploaded after this copy of it was made. */

#include "drmqd/core/node/core.h"
#include "io/bucket.h"

/* Zero-initialize it. */
struct takeover {
        uint64_t n_objects, n_bytes; /* that no catalog of this node has */
        int64_t newest_ms;           /* when the last of them was uploaded */
        uint64_t absent_shard;       /* one that has such objects, and no replica here; 0: none */
        uint64_t *conflicts;         /* the shards that have recorded a second writer (claim.h) */
        size_t n_conflicts, n_allocated;
};

void takeover_done(struct takeover *t);
/* Counts a page of the keys of one cluster. @is_own: that is this cluster. Return: 0; -ENOMEM. */
int takeover_count(struct takeover *t,
                   const struct broker *b,
                   const struct io_bucket_page *page,
                   bool is_own);
/* Return: 0 nothing would be lost; IO_BUCKET_FAILED, and @error says what would be. */
int takeover_check(const struct takeover *t, struct io_bucket_error *error);
