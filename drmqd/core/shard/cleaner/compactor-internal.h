/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by compactor.c, which runs on every replica, and compactor-decide.c, which runs on the leader. */

#include "drmqd/core/shard/cleaner/cleaner-internal.h"
#include "drmqd/core/shard/cleaner/compactor.h"

struct compactor {
        struct cleaner *cleaner;
        struct shard *shard;
        struct compactor_status status;
        struct io_timer timer;
        usec_t wake_usec; /* when the timer fires; USEC_INFINITY: it is not set */
        uint64_t seen_changes;

        /* By the last survey. */
        uint64_t compacted_index;
        bool is_dirty;        /* there are messages above a compaction horizon */
        bool has_young;       /* there are messages within a minimum lag */
        uint64_t lag_ms;      /* the shortest lag of any partition; 0: none */
        bool has_marks;       /* a tombstone horizon has yet to move */
        bool has_work;        /* this replica has not reached a horizon */
        bool needs_flush;     /* messages below a horizon are still in the Raft log */

        uint64_t request_index; /* compactor_request(); 0: none */
        bool was_replaced;      /* by an installation, since the last survey */
        uint64_t flush_index;   /* the next pass waits until the store has this entry; 0: none */
        struct compaction *pass;
        struct cleaner_task task;
        uint64_t seen_uncompacted; /* when the pass began */
        unsigned n_failures;       /* in a row */
        usec_t retry_usec;

        struct compactor_report reports[RAFT_MEMBERS_MAX];
        unsigned n_reports;
        bool is_due;
};

/* compactor.c */
/* Updates what is known from the state and the store. */
void compactor_survey(struct compactor *k);
void compactor_wake(struct compactor *k, usec_t delay_usec);
uint64_t compactor_wanted_index(const struct compactor *k);

/* compactor-decide.c */
/* Sets is_due. Returns true if drmqctl clean should wait for the operations that are due. */
bool compactor_foresee(struct compactor *k);
