/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An excerpt is a batch that holds some consecutive records of a larger one, byte for byte. It has the base
 * offset of the original and ends with its own last record. A reader that wants few records of a large batch
 * is sent an excerpt.
 *
 *  I1  The records of an excerpt are never without a checksum that goes back to the producer's. The pass that
 *      verifies the original notes the running checksum at each place where an excerpt can begin or end. An
 *      excerpt is compared with those notes after it has received its own checksum. For a compressed batch, the
 *      notes are taken from its records directly after it has been verified and decompressed.
 */

#include "batch/batch.h"

/* A copy of a batch, with the places at which it can be cut. */
struct excerpt_source;

/* Return: 0; -EOPNOTSUPP the batch is compressed, is empty or has gaps; -EBADMSG it is corrupt or has an
 * invalid record; -ENOMEM. */
int excerpt_source_new(const struct batch_view *v, struct excerpt_source **ret);
/* Like excerpt_source_new() for a compressed batch, whose excerpts are not compressed. It also returns -EMSGSIZE if
 * the records take more than @max_bytes. */
int excerpt_source_unpack(const struct batch_view *v,
                          size_t max_bytes,
                          struct excerpt_source **ret);
/* Takes NULL, returns NULL. */
struct excerpt_source *excerpt_source_free(struct excerpt_source *s);
DEFINE_CLEANUP(struct excerpt_source *, excerpt_source_free)

/* The copy, and the memory that the source takes in all. */
const struct batch_view *excerpt_source_view(const struct excerpt_source *s);
size_t excerpt_source_bytes(const struct excerpt_source *s);

/* Makes an excerpt with the offsets from @first to @last, which are in the batch, and perhaps a few around
 * them. *@ret_first is its first offset. Return: 0; -EBADMSG the copy has changed in memory; -ENOMEM. */
int excerpt_cut(const struct excerpt_source *s,
                uint64_t first,
                uint64_t last,
                struct slice *ret,
                uint64_t *ret_first);

/* Whether a verified batch has a record for each offset from @first to its end, and no other. */
static inline bool batch_is_dense_from(const struct batch_view *v, uint64_t first) {
        return first >= (uint64_t) v->base_offset && first <= (uint64_t) batch_last_offset(v) &&
               (uint64_t) v->n_records == (uint64_t) batch_next_offset(v) - first;
}
