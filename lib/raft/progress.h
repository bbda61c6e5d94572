/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What a leader (or candidate) knows of one member, and what it may send it (thesis 3.5, 10.2).
 *
 * Invariants
 *  P1  match_index < next_index.
 *  P2  Only in REPLICATE is more than one append unanswered; their indices ascend, all of them
 *      below next_index.
 */

#include "raft/raft.h"
#include "raft/rollback.h"

struct inflight {
        uint64_t last_index;
        uint64_t n_bytes;
};

struct progress {
        uint64_t node_id;
        uint64_t incarnation;
        bool is_granted; /* its vote for us; our own once it is on disk */
        bool is_refused;
        struct raft_mark mark; /* kept across terms and roles */

        enum raft_progress_state state;
        uint64_t match_index;
        bool is_unconfirmed; /* match_index is from an earlier link, so perhaps from another copy */
        uint64_t next_index;
        uint64_t sent_index;     /* the highest in this term; before that: where the log ended */
        uint64_t received_index; /* as it last said; what it has on disk may be less */
        uint64_t commit_index;
        uint64_t told_commit_index;
        uint64_t round; /* of reads: the highest that it answered */
        usec_t heard_usec;
        usec_t moved_usec; /* when received_index last grew, or sending began anew */
        usec_t sent_usec;  /* the last append */
        bool is_probing;   /* a probe is unanswered */
        bool wants_snapshot;
        bool votes; /* it has said so: also after a start it would */

        bool is_quiet;      /* this and the next three: quiet.c */
        bool has_responded; /* to a heartbeat, since it was last quiet */
        usec_t woken_usec;
        usec_t quiet_due_usec;

        struct inflight *window; /* a ring; NULL until the first use */
        unsigned window_size;
        unsigned first;
        unsigned n_inflight;
        uint64_t inflight_bytes;
        uint64_t window_bytes; /* this and the next: raft_set_link(); 0: as configured */
        bool is_distant;
};

void progress_done(struct progress *p);
/* Nothing is known of it: probed from behind @last_index on. */
void progress_reset(struct progress *p, uint64_t last_index, usec_t now_usec);
/* What was sent may be lost: from match_index on again. */
void progress_probe(struct progress *p, usec_t now_usec);
/* It has all up to @index on disk, and that matches. False: nothing new. */
bool progress_matched(struct progress *p, uint64_t index, unsigned window_size);
/* It has said how far it has received what matches. Where it stays behind what was sent for
 * @stalled_usec, that is lost: it is probed. */
void progress_received(struct progress *p,
                       uint64_t index,
                       unsigned window_size,
                       usec_t stalled_usec,
                       usec_t now_usec);
bool progress_can_send(const struct progress *p, uint64_t last_index, uint64_t window_bytes);
void progress_sent(struct progress *p, uint64_t last_index, uint64_t n_bytes, usec_t now_usec);
