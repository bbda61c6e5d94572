/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The history of runs. An attempt by a worker is recorded when its lease ends, so that costs no entry of its own, and a
 * repeated acknowledgement records nothing. The runs of one task of a group on a partition are a *series*. It has four
 * *streams* of chunks: two with records, and two with statistics.
 *
 *  I1  Each record has a *stamp*, which grows with the append time and is unique in its shard. A split keeps it.
 *  I2  n_bytes <= limits.max_bytes. Until GROUP_OP_HISTORY_SHARES, the largest streams lose their oldest chunks first.
 *      From then on, I4 to I6 apply.
 *  I3  The bytes of a chunk are checked when they are read, so that a checkpoint is decoded quickly.
 *  I4  A partition loses nothing while it has less than an equal share. The others can use what it does not need.
 *  I5  In a partition, ordinary records go first, then the resolution of older statistics, then failures and the slowest runs.
 *      Statistics lose runs only when their whole series is removed.
 *  I6  A series without a group is a *note*. The lost_stamp of its first stream covers the partition's removed series.
 *
 * drmq-log(5) describes the operations and the checkpoint section.
 */

#include "base/list.h"
#include "base/map.h"
#include "base/runs.h"

#define GROUP_OP_HISTORY 126
#define GROUP_OP_RUN_REPORTS 127
#define GROUP_OP_HISTORY_SHARES 196
#define HISTORY_BYTES_DEFAULT (UINT64_C(16) << 20)
#define HISTORY_REPORTS_MAX 4096u
/* A stamp is a time in milliseconds, followed by this many bits. */
#define STAMP_BITS 12

struct groups;
struct lease;
struct state;

/* An unknown time or duration is 0. */
struct run_record {
        uint64_t stamp, first_offset, offset, attempt;
        uint64_t due_ms, started_ms, ended_ms, duration_usec;
        uint64_t status; /* the exit status plus 1 */
        enum run_end end;
        struct run_text worker, id, origin, error;
};

/* Some records, or the histogram of one step. Its numbers let a search skip it. A *reduced* chunk has the slowest runs of a
 * period, or several steps. Those come first in their stream. */
struct run_chunk {
        struct list link;
        uint64_t first_stamp, last_stamp, min_ms, max_ms, min_offset, max_offset;
        uint64_t
                ends; /* a bit for each enum run_end, one if a job has an id, and one if it is reduced */
        struct run_sums sums;
        size_t size;
        uint8_t data[] _counted_by_(size);
};

struct run_step {
        uint64_t start_ms;
        uint64_t last_ms; /* of its last stamp */
        unsigned shift;   /* its length is that of the stream's steps, doubled this many times */
        struct run_sums sums;
        struct byte_reader cells;
        bool is_packed;
};

enum run_stream_kind {
        RUNS_PASSED,
        RUNS_FAILED,
        RUNS_SHORT_STEPS,
        RUNS_LONG_STEPS,
        _RUNS_STREAM_MAX
};

struct run_series {
        struct map_node by_key;
        struct run_key {
                uint64_t partition_id;
                const char *group;
                struct run_text task;
        } key;
        struct run_stream {
                struct list chunks;
                uint64_t n_bytes;
                uint64_t lost_stamp; /* the last one that I2 has removed */
        } streams[_RUNS_STREAM_MAX];
        char names[];
};

struct history_limits {
        uint64_t max_bytes, max_age_ms;
        uint64_t
                as_of_ms; /* the time of shard 0 that these settings are from; 0: none were logged */
        bool is_short;    /* of disk space, so new runs are only counted as dropped */
};

/* Part of struct groups. */
struct run_history {
        struct map series;
        struct history_limits limits;
        uint64_t n_bytes, stamp, swept_ms;
        uint64_t n_dropped; /* records that were not kept for their full age */
        uint64_t
                lost_stamp; /* the last one that is missing from any series that does not say so itself */
        bool has_shares;

        /* Of the entry that is being applied. */
        struct sorted_report *reports;
        size_t n_reports;

        /* The leader's notes. */
        struct run_observer {
                void (*on_run)(const struct run_observer *o,
                               const struct run_key *key,
                               const struct run_record *r);
                void *broker, *shard;
        } observer;
        uint64_t logged_usec;
};

void run_history_init(struct run_history *h);
void run_history_done(struct run_history *h);

/* Whether the lease is a worker's: it is held over HTTP or SQS, or its member runs commands. */
bool lease_has_history(const struct lease *l);
void run_history_write_limits(struct byte_writer *w, const struct history_limits *limits);
void run_history_write_shares(struct byte_writer *w);
/* The reports apply to the operations that follow in the same entry, up to the next reports. */
void run_history_write_reports(struct byte_writer *w, const void *reports, size_t size);

/* ---- Chunks (history-chunks.c) ---- */

/* Adds @r to a stream of records, or with a @step_ms to one of statistics. Returns the added bytes, or -ENOMEM. */
int run_stream_add(struct run_stream *t,
                   const struct run_record *r,
                   uint64_t step_ms,
                   uint64_t now_ms);
/* Adds a chunk from a checkpoint. Returns the added bytes, -EBADMSG or -ENOMEM. */
int run_stream_decode_chunk(struct run_stream *t, struct byte_reader *b);
void run_chunk_encode(const struct run_chunk *c, struct byte_writer *w);
/* The memory that a chunk counts as. It is the same on all machines. */
uint64_t run_chunk_bytes(const struct run_chunk *c);
/* Reads the next record from @b, which began at c->data. @r is the previous one. Returns false at the end. */
bool run_chunk_next(const struct run_chunk *c, struct byte_reader *b, struct run_record *r);
/* These two are much faster than reading the records, but may err towards true. */
bool run_chunk_has_offset(const struct run_chunk *c, uint64_t offset);
bool run_chunk_has_id(const struct run_chunk *c, struct run_text id);
/* Reads the next step of a chunk of statistics. @position starts as 0. Returns false at the end. */
bool run_chunk_next_step(const struct run_chunk *c, size_t *position, struct run_step *ret);
void run_step_add_counts(const struct run_step *step, uint64_t counts[static RUN_BUCKETS]);
bool run_chunk_is_reduced(const struct run_chunk *c);
void run_stream_remove(struct run_stream *t, struct run_chunk *c);
/* Drops the first chunk that is not reduced, except for the slowest runs of its period. Returns 0 or -ENOMEM. */
int run_stream_thin(struct run_stream *t, uint64_t period_ms, uint64_t *n_dropped);
/* Removes the ids, origins and error texts from the records of the offsets below @end. Returns 0 or -ENOMEM. */
int run_stream_purge(struct run_stream *t, uint64_t end);
/* Packs the steps into reduced chunks. With a @now_ms, it also merges the older ones. Returns 0 or -ENOMEM. */
int run_stream_pack(struct run_stream *t, uint64_t step_ms, uint64_t now_ms);

/* ---- Series ---- */

/* Finds or adds the series. Returns NULL without memory. */
struct run_series *run_series_get(struct run_history *h, const struct run_key *key);
void run_series_free(struct run_history *h, struct run_series *x);
uint64_t run_series_bytes(const struct run_series *x);

static inline bool run_series_is_note(const struct run_series *x) {
        return x->key.group[0] == '\0';
}

/* ---- For the rest of lib/state. Those with a result return 0, -EBADMSG or -ENOMEM. ---- */

void run_history_begin_entry(struct groups *gs);
/* Records the unfinished messages of @first..@last. Call it after their failures have been stored. */
int run_history_add(const struct lease *l, uint64_t first, uint64_t last, enum run_end end);
void run_history_forget(struct run_history *h, uint64_t partition_id);
/* Calls run_stream_purge() for the records of a partition. */
int run_history_purge(struct run_history *h, uint64_t partition_id, uint64_t end);
/* Reduces the history to @goal bytes, unless the notes alone are too large (history-shares.c). */
int run_history_reduce(struct run_history *h, uint64_t goal);
bool run_history_is_used(const struct state *s);
void run_history_encode(const struct state *s, struct byte_writer *w);
int run_history_decode(struct state *s, struct byte_reader *b);
bool run_history_has_shares(const struct state *s);
void run_history_encode_shares(const struct state *s, struct byte_writer *w);
int run_history_decode_shares(struct state *s, struct byte_reader *b);
