/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds a message by its own timestamp. Producers set these, so they need not ascend.
 *
 * The packs of the store have an index for this. The segments of the Raft log do not, so a search reads
 * them, except for the spans that are known not to match (timestamp-spans.h). The searches of a request
 * advance together: they share their jobs, and one scan of the log.
 *
 * For evicted messages, the catalog has the highest timestamp of each extent (state/topics/cold.h).
 *
 * Transaction markers and aborted messages never match.
 */

#include "drmqd/core/service/timestamp-spans.h"

/* After reading and decompressing this much, a job lets others run. */
#define TIMESTAMP_JOB_BYTES ((size_t) 4 << 20)

struct timestamp_search {
        size_t number; /* for the caller */
        uint64_t partition_id;
        int64_t time_ms;
        bool wants_highest; /* ignore time_ms, and find the first message with the highest timestamp */
        uint64_t end_offset;

        /* The result. found_ms is -1 if no message matches. */
        uint64_t offset;
        int64_t found_ms;

        /* Private. */
        int error; /* of the last job */
        struct io *io;
        bool is_started;
        bool is_ready; /* for the next job */
        int64_t now_ms;
        int64_t highest_ms;
        bool must_search_store; /* and the evicted messages, before any span is read */
        /* has_guessed: the highest timestamp comes from the catalog or from a span, and so may be
         * that of a deleted message. If no message has it, the search starts over with reads_all,
         * and reads the messages themselves. */
        bool has_guessed, reads_all;
        struct store *store;
        struct log_read *read; /* after an error, the read that failed; may be NULL */
        size_t read_bytes;
        struct timestamp_span span;
        enum {
                TIMESTAMP_READING,
                TIMESTAMP_READ,
                TIMESTAMP_HIDING,
                TIMESTAMP_HIDDEN
        } stage;           /* of that read */
        bool has_met_open; /* batches that may yet be aborted, so the span is not remembered */
        /* If that read is of the Raft log and outside the known spans: about how much of the partition is left. */
        uint64_t unscanned_bytes;
        uint64_t shard;
        uint64_t scanned_index, end_index;
};

/* The work of one job. Zero-initialize it. */
struct timestamp_job {
        struct timestamp_search *searches;
        size_t n;
        struct span_scan *scan;
        uint64_t scanned_shard;
};

/* Call it first, and again after each job.
 * Return: 1 the search needs a job; 0 it has ended; errors of cold_read(), after which it may be repeated; errors of
 * log_read_run(). */
int timestamp_search_step(struct broker *b, struct shard *s, struct timestamp_search *t);
void timestamp_search_done(struct timestamp_search *t);

/* These prepare, run and finish one job, which advances some of the searches that need one. Only
 * timestamp_job_run() blocks. */
void timestamp_job_prepare(struct broker *b, struct timestamp_job *j);
void timestamp_job_run(struct timestamp_job *j);
void timestamp_job_finish(struct broker *b, struct timestamp_job *j);
