/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Fetch chains let a distant reader keep several fetches of a partition in flight. It cannot know where the
 * response to one of them will end, so it gives them all the same chain number, and the node starts each of
 * them after what it has sent to the others.
 *
 * The node remembers those ends in a table of fixed size, and may forget any of them. The fetch then starts at the
 * offset in its request. A response reports where it started, and the client checks that.
 */

#include "base/buf.h"
#include "proto/table.h"

#define CHAIN_ENDS_BITS 12u

struct fetch;

struct chain_end {
        uint64_t conn_serial, chain, partition_id;
        uint64_t offset;
};

/* Advances the items of @f, which is about to read. */
void fetch_chain_advance(struct fetch *f);
/* Records the @n batches of its response. */
void fetch_chain_record(const struct fetch *f,
                        const struct fetch_slice *rows,
                        const struct slice *body,
                        size_t n);
