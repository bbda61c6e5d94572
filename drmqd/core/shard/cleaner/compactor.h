/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The compactor runs key compaction for one replica. It moves the messages below the logged horizons
 * (state/topics/horizons.h) to the store, hands passes (log/store/compaction.h) to the cleaner, and reports its progress
 * to the other members. On the leader it also decides when the horizons move; the enforcer logs that.
 *
 * A topic is *grown* if the messages above its compaction horizons are as large as those below. The horizons of all grown
 * topics move when those messages fill a segment, or some have waited for half of log.clean_within. Any horizon also moves
 * after its *deadline*: the tombstone retention or log.clean_within, whichever is longer, or a maximum compaction lag.
 * Those with the same or a shorter deadline move with it, because small topics share files. Messages within a minimum
 * lag do not count. Below FEATURE_LEVEL_COMPACT_ONE, all horizons move if any does.
 *
 *  I1  A tombstone horizon moves only if every member, learners included, has reported that it has
 *      compacted past it.
 *  I2  A report rests on the synced manifest.
 *  I3  Only one compactor of a node has a key map at a time.
 *  I4  A tombstone just before the last stable offset stays, because Kafka clients that load a table wait
 *      for that record. A marker there may go: a Kafka fetch makes a new one.
 */

#include "log/store/compaction.h"

struct cleaner;
struct compactor;

/* What a member sends with its pings. */
struct compactor_report {
        uint64_t node_id, incarnation;
        uint64_t
                compacted_index; /* it has compacted past the marks that were set up to this entry */
        uint64_t wanted_index;   /* drmqctl clean waits for a horizon after this entry; 0: no */
};

struct compactor_status {
        uint64_t dirty_bytes; /* appended above the compaction horizons */
        uint64_t n_pending;   /* offsets below them that this replica has yet to compact */
        uint64_t n_passes;    /* this and the next: since the start */
        struct compaction_sums sums;
};

/* ---- For the cleaner, which owns it ---- */

int compactor_new(struct cleaner *c, struct compactor **ret);
struct compactor *compactor_free(struct compactor *k);
/* Entries were applied. Takes constant time. */
void compactor_on_applied(struct compactor *k);
/* The store has changed. */
void compactor_check(struct compactor *k);
/* Abandons the pass before an installation. Its task must not be running. */
void compactor_yield(struct compactor *k);
/* Compacts all that is applied now. */
void compactor_request(struct compactor *k);
bool compactor_has_request(const struct compactor *k);

/* ---- For the broker ---- */

struct compactor *cleaner_compactor(const struct cleaner *c);
/* Fills in the two indices. Returns false if there is nothing to report. */
bool compactor_report(const struct compactor *k, struct compactor_report *ret);
void compactor_on_report(struct compactor *k, const struct compactor_report *report);
/* On the leader: whether compactor_decide() is likely to write something. */
bool compactor_is_due(const struct compactor *k);
/* Makes the next compactor_decide() examine the partitions, even if none was expected to be due. */
void compactor_hurry(struct compactor *k);
/* Writes the operations that are due. @trusted_ms: the longest age that the clock can be trusted for. */
void compactor_decide(struct compactor *k, uint64_t trusted_ms, struct byte_writer *ops);
void compactor_status(const struct compactor *k, struct compactor_status *ret);
