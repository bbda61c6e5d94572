/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reading a shard's log while it grows. Both kinds of reader are made on the loop and are
 * self-contained from then on: they hold what they need (segments by reference, copies of the
 * points that are in memory only, the position up to which all is on disk), so that they run on the
 * loop as long as the page cache has the bytes, and in a job where it has not. They are freed on
 * the loop.
 *
 *     struct log_read   the batches of one partition from an offset on: a fetch
 *     struct log_scan   all entries from an index on: checkpoints, dumps, replay
 *
 * What is read from disk is verified before it is handed out: the entry's checksum and, for a
 * fetch, the batches'. A place that cannot be read counts as damaged.
 *
 * How a batch is found. Each segment has an index (log/segments/index.h): per partition, points (offset,
 * append time, position). A batch without a point of its own begins less than INDEX_DISTANCE_BYTES
 * behind a point of the same partition. So a fetch reads on from a point for that distance, then
 * goes to the partition's next point: with one topic that is one long run, with ten thousand
 * interleaved it touches only what it needs. Who goes on where an earlier fetch ended needs no
 * index until it meets such a distance without a batch of its partition.
 *
 * If the row cache (log/read/row-cache.h) knows the places of the batches, the fetch reads only those.
 *
 * Where an index is missing or bad, a fetch that may block builds it anew from the segment and goes
 * on.
 *
 * A fetch of messages that have moved to the store (log/store/store.h) reads them there, always in a job. It
 * ends where the store ends, and returns an empty batch for each range that the cleaner has removed.
 * If the messages have been evicted from there, it fails with -EREMOTE unless log_read_fill() supplies them.
 */

#include "base/buf.h"
#include "base/macro.h"
#include "io/io.h"
#include "log/entry.h"
#include "log/read/result.h"

struct shard_log;
struct store_query;

/* Where a reader stands: a hint that saves the search; all zero: none. A hint that does not fit
 * (any more) costs time, never a message. */
struct log_position {
        uint64_t segment_first_index;
        uint64_t generation;
        uint64_t pos;
        uint64_t offset; /* the offset that comes next there */
        /* Where the partition's previous batch ended, and for how many bytes before that its batches
         * lay close together. The next read uses them to decide how far to read ahead. */
        uint64_t batch_end_pos, dense_bytes;
        bool has_large_entries;
};

struct log_read;

#define LOG_READ_OVER_BYTES ((size_t) 1 << 20)

/**
 * shard_log_read() - prepare a fetch
 * @offset: the first message wanted; the first batch given holds it, or the next there is
 * @limit_offset: batches from here on are not given (the high watermark)
 * @max_bytes: stop once so much is gathered, or before it is passed by more than LOG_READ_OVER_BYTES; the
 *         first batch is given however large it is
 * @hint: where an earlier fetch of this partition ended, or NULL; borrows until return
 *
 * What is appended later is not seen: it ends where the log on disk ends now.
 *
 * Return: 0; -ENOMEM.
 */
int shard_log_read(struct shard_log *l,
                   uint64_t partition_id,
                   uint64_t offset,
                   uint64_t limit_offset,
                   size_t max_bytes,
                   const struct log_position *hint,
                   struct log_read **ret);
/* Lets one slice hold a run of batches (log/read/result.h). Call it before the read is filled or run. */
void log_read_accept_runs(struct log_read *r);
/* If the read needs evicted messages, calls @fill for them. Its result, which is like that of store_read(),
 * becomes that of log_read_run(). After 0, a search by time continues with the local messages.
 * Call it on the loop, before the read is run. Returns that result, or 0 if the read is local. */
int log_read_fill(struct log_read *r,
                  int (*fill)(void *userdata,
                              const struct store_query *q,
                              struct read_result *result),
                  void *userdata);
/* Returns 0 if the read is local. Otherwise returns what log_read_run() will return, without any I/O. */
int log_read_cold_result(const struct log_read *r);
/* Returns a read that has already run and found @slice, whose batch it shares; NULL if there is no memory.
 * It must not be run. */
struct log_read *log_read_of_slice(const struct log_read_slice *slice,
                                   const struct log_position *position);
struct log_read *log_read_free(struct log_read *r);
DEFINE_CLEANUP(struct log_read *, log_read_free)

/**
 * log_read_run() - read
 * @may_block: false on the loop: -EAGAIN where the page cache has not all, an index file must be
 *         searched, or it would
 * take long; run it again in a job then
 *
 * It may stop before @max_bytes are gathered, where going on would cost much: once half of them are
 * there, or on the loop. Damage that lies in other partitions is stepped over; whether it is in
 * others is known by the offsets of what follows.
 *
 * Return: 1 there are slices; 0 nothing from @offset on below the limit; -EAGAIN; -EBADMSG what
 * comes next is damaged and no good batch is before it (log_read_damage() tells where); -ENOMEM;
 * -EREMOTE or -ENOLINK the messages are in the bucket, and are not available yet.
 * After an error it may be run again, from the start.
 */
int log_read_run(struct log_read *r, bool may_block);
/* Reports the cost of the last run to the row cache, which log_read_free() does otherwise. Returns true if similar reads
 * will be cheaper when the cache has finished its scan. */
bool log_read_report(struct log_read *r);
/* After 1, in order of offsets; borrows until the next run or log_read_free(). Who keeps a batch
 * longer takes a slice_ref(). */
const struct log_read_slice *log_read_slices(const struct log_read *r, size_t *ret_n);
/* Replaces the batch of slice @i by an empty one with the same offsets. Return: 0; -ENOMEM. */
int log_read_hide(struct log_read *r, size_t i);
/* Where to go on; after 1. */
void log_read_position(const struct log_read *r, struct log_position *ret);
/* Replaces the batch of slice @i by one with the same offsets, which it takes. */
void log_read_replace(struct log_read *r, size_t i, struct slice batch);
/* After -EBADMSG: the first index that is damaged (or, where only a gap in offsets tells of the
 * damage, the first behind it), and the first offset behind the damage that is good (0: there is
 * none yet). */
void log_read_damage(const struct log_read *r, uint64_t *ret_index, uint64_t *ret_next_good_offset);
/* After -EBADMSG: the pack with the corruption, or NULL if it is in the Raft log. Borrows from @r. */
struct pack *log_read_bad_pack(const struct log_read *r);
/* When it was made: what has gone bad, or was put back, since then it may not have seen. */
usec_t log_read_begun_usec(const struct log_read *r);
/* Bytes of memory that its slices hold: at most about twice what was asked for, and one batch. */
size_t log_read_bytes(const struct log_read *r);
/* Bytes that the last run read from segments: what it cost. */
uint64_t log_read_bytes_read(const struct log_read *r);

/**
 * shard_log_find_time() - prepare the search for the first batch appended at or after a time
 * @time_ms: since 1970
 * @limit_offset: as above
 *
 * Run it as a log_read; its single slice is that batch (0: none). A batch that is damaged is passed
 * over for the next good one. Same returns.
 */
int shard_log_find_time(struct shard_log *l,
                        uint64_t partition_id,
                        int64_t time_ms,
                        uint64_t limit_offset,
                        struct log_read **ret);

/* ---- Several reads at once (together.c) ---- */

/* Larger batches are worth a system call each. */
#define LOG_SMALL_BATCH_BYTES (32u * 1024u)

/* How a partition is stored near an offset. */
struct log_layout {
        bool is_stored;    /* in a pack, so reading it needs a job */
        bool is_scattered; /* small batches among others, which are cheapest to read together */
        size_t batch_bytes, message_bytes; /* averages */
};

static inline void log_layout_set_averages(struct log_layout *layout,
                                           size_t n_bytes,
                                           size_t n_batches,
                                           uint64_t n_offsets) {
        layout->batch_bytes = n_bytes / n_batches;
        layout->message_bytes = n_bytes / n_offsets + 1;
}

/* Returns false unless the offset is in a local pack or in the row cache. It needs no I/O. */
bool shard_log_locate(const struct shard_log *l,
                      uint64_t partition_id,
                      uint64_t offset,
                      struct log_layout *ret);
/* Starts to load the parts of sorted packs that log_reads_run() will read, so that the disk works while the first batches
 * are verified. Blocks. */
void log_reads_prefetch(struct log_read **reads, size_t n, size_t max_bytes);
/* Runs reads, which may belong to different logs, until they hold @max_bytes. Scattered batches are read in one pass over
 * each file. Returns the result of log_read_run() for the first read. Each of the others has succeeded if it has slices.
 * Reads of the store need @may_block. */
int log_reads_run(struct log_read **reads, size_t n, size_t max_bytes, bool may_block);

struct log_scan;

/**
 * shard_log_scan() - prepare to read all entries
 * @from_index: the first; where the log begins later, that is a gap
 * @to_index: the last; not behind the written index
 * @verify: as entry_decode(): the entries alone, or their batches too
 *
 * Large sequential reads, of one segment after the other.
 *
 * Return: 0; -ENOMEM.
 */
int shard_log_scan(struct shard_log *l,
                   uint64_t from_index,
                   uint64_t to_index,
                   enum entry_verify verify,
                   struct log_scan **ret);
struct log_scan *log_scan_free(struct log_scan *s);
DEFINE_CLEANUP(struct log_scan *, log_scan_free)

/**
 * log_scan_next() - the next entry
 * @ret: borrows until the next call; index tells which one
 *
 * Blocks: for jobs and start-up.
 *
 * Return: 1; 0 the end; -EBADMSG the entries between the last one and the next are damaged or
 * missing (or with ENTRY_VERIFY_BATCHES one of the next one's batches is): said once for each such
 * gap, the next call goes on behind it; -ENOMEM.
 */
int log_scan_next(struct log_scan *s, struct entry *ret);
/* Returns a hint for a read from @offset on, whose batch is in the entry that was returned last. */
struct log_position log_scan_position(const struct log_scan *s, uint64_t offset);
/* Whether bytes so far were bad, be it only around the entries, which were searched for then: nobody takes
 * such a file who is sent it (log/install.h). */
bool log_scan_has_searched(const struct log_scan *s);
/* Bytes read so far: for progress, and to pace a job. */
uint64_t log_scan_bytes_read(const struct log_scan *s);
