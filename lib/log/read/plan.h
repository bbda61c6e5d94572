/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A plan lists the batches of a partition whose places are known, from the row cache or from the rows of a pack. The
 * plans of several partitions are read in one pass over their file. Private to lib/log.
 *
 *  G1  A batch is returned only if its own checksum is right, and its first bytes match the checksum in its place.
 *  G2  The returned batches are consecutive, and the first one holds the wanted offset.
 *  G3  The result ends before the first batch that cannot be returned, without an error. If it is empty then, the caller
 *      reads in the ordinary way, which reports the corruption.
 */

#include "log/gather.h"
#include "log/read/result.h"

struct batch_place {
        uint32_t pos;
        uint32_t head_crc; /* as in struct pack_row */
};

/* Zero-initialize it, and set the first four fields. */
struct read_plan {
        uint64_t offset, limit_offset;
        size_t max_bytes; /* of memory */
        struct read_result *result;

        struct log_read_slice *slices; /* their batches have only a size */
        struct batch_place *places;
        size_t n, n_slices_allocated, n_places_allocated;
        size_t n_bytes;         /* of the batches */
        size_t n_trimmed_bytes; /* given up, but still counted, so that a full response stays full */
        struct buf *buf;        /* while it is being read */
};

/* Returns false if the plan needs no further batch, or if there is no memory. */
bool read_plan_add(struct read_plan *p,
                   const struct log_read_slice *slice,
                   struct batch_place place);
size_t read_plan_memory(const struct read_plan *p);
/* Empties the plan, and keeps its first four fields. */
void read_plan_clear(struct read_plan *p);
/* Reads @n plans, none of which is empty, into their results, and empties them. @g names the file. Returns false, and
 * keeps the plans, if that would block. */
bool read_plans_run(struct gather *g, struct read_plan **plans, size_t n);
