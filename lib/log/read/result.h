/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The verified batches that a read has found, whatever their source.
 *
 * A batch at first shares the *window*, which is the buffer that it was read into. When the read moves on, batches that
 * fill less than half of their window are copied, so that they do not hold the bytes between them.
 *
 * A *plain* batch has messages, and none of them can be hidden: it is not transactional, not a control batch, and does
 * not expire. If the caller accepts *runs*, adjacent plain batches become one slice, which later stages handle in one step.
 *
 *  S1  The batches of a run have the same leader epoch. The other fields of its slice describe the first batch.
 *  S2  A run takes at most half of run_limit_bytes, and ends within them. A caller with that limit never has to split one.
 */

#include "base/buf.h"

struct pack;

struct log_read_slice {
        uint64_t index;
        uint64_t term;
        uint64_t base_offset;
        int64_t append_time_ms;
        int64_t not_before_ms;
        int64_t expires_at_ms;
        uint32_t n_messages; /* 0 for a control batch */
        uint8_t priority;
        bool is_plain;
        bool is_hidden; /* see log_read_hide() */
        struct slice batch;
};

/* Zero-initialize it. */
struct read_result {
        size_t run_limit_bytes; /* 0: each batch has its own slice */

        struct log_read_slice *slices;
        size_t n_slices, n_slices_allocated;
        uint64_t next_offset;  /* after the last batch */
        size_t n_bytes;        /* of the batches */
        size_t n_held_bytes;   /* of the buffers that they share */
        uint64_t n_bytes_read; /* from files */

        /* After -EBADMSG. */
        struct pack
                *bad_pack; /* borrows from the store; NULL if the corruption is in the Raft log */
        uint64_t bad_index;
        uint64_t next_good_offset; /* 0: none was found */

        /* Private. */
        size_t n_settled; /* the slices after these share the window */
        struct buf *copies;
        size_t n_copied_bytes;
};

/* Appends a verified batch, which shares its buffer. Fills in n_messages and is_plain. Return: 0; -ENOMEM. */
int read_result_add(struct read_result *result, const struct log_read_slice *slice);
/* Call it after the last batch. Return: 1 there are slices; 0 there are none; -ENOMEM. */
int read_result_finish(struct read_result *result);
/* Replaces the batch of slice @i by one with the same offsets, which it takes. */
void read_result_replace(struct read_result *result, size_t i, struct slice batch);
/* Empties the result, and keeps run_limit_bytes. */
void read_result_done(struct read_result *result);
