/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds a message by its own timestamp. Producers set these, so they need not ascend.
 *
 * The packs of the store have an index for this. The segments of the Raft log do not, so a search reads
 * them, a span of a few megabytes at a time. The node remembers the highest timestamp of each span
 * that it has read, and later searches skip the spans that cannot match.
 *
 * For evicted messages, the catalog has the highest timestamp of each extent (state/topics/cold.h).
 *
 * Transaction markers and aborted messages never match.
 */

#include "drmqd/core/node/core.h"

struct timestamp_search {
        uint64_t partition_id;
        int64_t time_ms;
        bool wants_highest; /* ignore time_ms, and find the first message with the highest timestamp */
        uint64_t end_offset;

        /* The result. found_ms is -1 if no message matches. */
        uint64_t offset;
        int64_t found_ms;

        /* Private. */
        struct io *io;
        bool is_started;
        int64_t now_ms;
        int64_t highest_ms;
        bool must_search_store; /* and the evicted messages, before any span is read */
        /* A highest timestamp from the catalog may be that of a marker, or of an aborted message. If no message
         * has it, the search starts over and reads the extents. */
        bool has_guessed, reads_cold;
        struct store *store;
        struct log_read *read; /* after an error, the read that failed; may be NULL */
        struct timestamp_span {
                uint64_t first, end;
                int64_t highest_ms;
        } span;
        size_t span_bytes;
        enum { TIMESTAMP_READING, TIMESTAMP_HIDING, TIMESTAMP_HIDDEN } stage; /* of that read */
        bool has_met_open; /* batches that may yet be aborted, so the span is not remembered */
};

/* Call it first, and again after each timestamp_search_run() that has succeeded.
 * Return: 1 run the search in a job; 0 it has ended; errors of cold_read(), after which it may be repeated. */
int timestamp_search_step(struct broker *b, struct shard *s, struct timestamp_search *t);
/* Blocks. Return: 0; errors as log_read_run(). */
int timestamp_search_run(struct timestamp_search *t);
void timestamp_search_done(struct timestamp_search *t);
/* Frees the spans. */
void timestamps_forget(struct broker *b);
