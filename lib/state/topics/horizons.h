/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The logged decisions about key compaction. Each replica compacts a partition up to its compaction horizon,
 * and drops the tombstones below its tombstone horizon, at its own pace (drmqd/core/shard/cleaner/compactor.h).
 *
 * The tombstone horizon moves in three steps. A compaction horizon becomes the partition's mark. When all
 * members have compacted past the mark, the leader logs that, and the tombstone retention begins. When it
 * has passed, the leader moves the tombstone horizon to the mark, and the newest compaction horizon becomes
 * the next mark. A reader that has seen a deleted value thus has the whole retention to reach its tombstone.
 *
 * With a minimum compaction lag, the horizon moves only up to the aged offset. The end of the partition at one
 * time becomes its young offset. When the lag has passed, the leader moves the aged offset there.
 *
 *  I1  tombstone_offset <= mark_offset <= offset <= the partition's next offset.
 *  I2  mark_index is 0 if and only if the mark equals the tombstone horizon.
 *  I3  With a minimum lag, offset <= aged.offset <= young.offset <= the next offset.
 *  I4  The horizon never passes the last stable offset. No member has an aborted batch below the tombstone
 *      horizon, so the aborted ranges there are forgotten.
 *
 * These are operations of state/topics/policy.h:
 *     compact      nothing: the horizon of each compacted partition moves to its end or aged offset
 *     compact one  partition id: like compact, for this partition alone
 *     aged         partition id, offset, bytes appended below it: the end becomes the young offset
 *     compacted    index: all members have compacted past the marks that were set up to this entry
 *     tombstones   partition id, offset: its mark
 *     removed      partition id, messages, bytes: what the leader no longer has of all that was appended
 */

#include "base/bytes.h"

#define FEATURE_LEVEL_COMPACT_ONE 15u

struct partition;
struct state;

/* The batches below @offset had @n_bytes in total when they were appended. */
struct size_mark {
        uint64_t offset, n_bytes;
};

/* Part of struct partition_policy. */
struct horizons {
        uint64_t offset;  /* the compaction horizon */
        uint64_t n_bytes; /* appended below it */
        uint64_t mark_offset;
        uint64_t mark_index; /* the entry that set the mark */
        int64_t mark_ms;     /* since when all members have compacted past it; 0: they have not */
        uint64_t tombstone_offset;
        uint64_t removed_messages, removed_bytes;
        struct size_mark aged, young; /* I3 */
        int64_t young_ms;             /* the last append below young.offset */
        uint64_t
                dirty_usec; /* the compactor's note: since when the horizon could move; not stored */
};

bool partition_is_compacted(const struct partition *p);

/* 0 if there is none, or if the partition is not compacted. */
uint64_t partition_min_lag_ms(const struct partition *p);
/* Where the next compact operation would move the horizon. */
struct size_mark partition_compactable(const struct partition *p);

void horizons_write_aged(struct byte_writer *w, uint64_t id, struct size_mark aged);
void horizons_write_compact(struct byte_writer *w);
void horizons_write_compact_one(struct byte_writer *w, uint64_t id);
void horizons_write_compacted(struct byte_writer *w, uint64_t index);
void horizons_write_tombstones(struct byte_writer *w, uint64_t id, uint64_t offset);
void horizons_write_removed(struct byte_writer *w,
                            uint64_t id,
                            uint64_t n_messages,
                            uint64_t n_bytes);

/* ---- For the rest of lib/state ---- */

/* The partition's settings have changed. */
void horizons_on_policy(struct state *s, struct partition *p, uint64_t old_lag_ms);

/* The checkpoint section, which drmq-log(5) describes. */
bool horizons_are_used(const struct state *s);
void horizons_encode(const struct state *s, struct byte_writer *w);
int horizons_decode(struct state *s, struct byte_reader *b);
/* The offsets of I3, for the section of state/topics/topic-configs.h. */
void horizons_encode_lag(const struct partition *p, struct byte_writer *w);
int horizons_decode_lag(struct partition *p, struct byte_reader *b);
