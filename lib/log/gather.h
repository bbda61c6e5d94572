/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads batches whose places are known, for several partitions in one pass over their file. The places come from
 * the row cache (log/row-cache.h) or from the rows of a pack. Private to lib/log.
 *
 *  G1  A batch is returned only if its own checksum is right, and its first bytes match the checksum in its place.
 *  G2  The batches of a plan are consecutive, and the first one holds the wanted offset.
 *  G3  A plan ends before the first batch that cannot be returned, without an error. If it is empty then, the caller
 *      reads in the ordinary way, which reports the corruption.
 */

#include "log/reader.h"
#include "log/segments/buffers.h"

struct batch_place {
        uint32_t pos;
        uint32_t head_crc; /* as in struct pack_row */
};

/* The batches to read for one partition. Zero-initialize it, and set the first three fields. */
struct read_plan {
        uint64_t offset, limit_offset;
        size_t max_bytes; /* of memory */

        struct log_read_slice
                *slices; /* until they have been gathered, their batches have only a size */
        struct batch_place *places;
        size_t n, n_slices_allocated, n_places_allocated;
        size_t n_bytes;         /* of the batches */
        size_t n_trimmed_bytes; /* given up, but still counted, so that a full response stays full */
        struct buf *buf;        /* holds the batches, one after the other */
        uint64_t next_offset;   /* after the last batch that has been gathered */
};

/* Returns false if the plan needs no further batch, or if there is no memory. */
bool read_plan_add(struct read_plan *p,
                   const struct log_read_slice *slice,
                   struct batch_place place);
size_t read_plan_memory(const struct read_plan *p);
/* Empties the plan, and keeps its first three fields. */
void read_plan_clear(struct read_plan *p);

struct gather_source {
        struct io_file *file;
        unsigned read_flags;
        struct log_buffer_view *recent; /* consulted before the file; may be NULL */
        uint64_t segment;               /* its first index, for @recent */
        uint64_t n_bytes_read;
};

/* Reads the batches of @n plans, none of which is empty. Returns 0, or -EAGAIN or -ENOMEM if it has read none. */
int gather(struct gather_source *source, struct read_plan **plans, size_t n);
