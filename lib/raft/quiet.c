/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Slow heartbeats for idle groups. A member that has the whole log is "quiet": it gets one heartbeat per
 * RAFT_QUIET_USEC, marked RAFT_QUIET, and both sides wait RAFT_QUIET_GRACE_USEC longer before they conclude
 * anything from silence. Any unmarked message from the leader restores the usual timeouts.
 *
 * Only timeouts change, so safety does not depend on any of this. A broken link still starts an election
 * at once.
 */
#include "raft/raft-internal.h"

/* A voter becomes quiet only after this long without an append. */
#define IDLE_USEC (2 * USEC_PER_SEC)

usec_t raft_next_multiple(const struct raft *r, usec_t interval) {
        return (r->now_usec / interval + 1) * interval;
}

bool raft_member_is_heard(const struct raft *r, const struct progress *p, usec_t now_usec) {
        return now_usec < usec_add(p->heard_usec,
                                   r->config.election_timeout_usec +
                                           (p->is_quiet ? RAFT_QUIET_GRACE_USEC : 0));
}

void raft_wake(struct raft *r, struct progress *p) {
        p->woken_usec = r->now_usec;
        if (!p->is_quiet)
                return;

        /* It had no reason to say anything, so its timeout starts now. It must respond before it is quiet
         * again, or a dead member could be kept alive this way. */
        if (raft_member_is_heard(r, p, r->now_usec))
                p->heard_usec = r->now_usec;
        p->is_quiet = p->has_responded = false;
        r->heartbeat_deadline_usec =
                MIN(r->heartbeat_deadline_usec, raft_next_multiple(r, r->config.heartbeat_usec));
}

static bool may_be_quiet(const struct raft *r, const struct progress *p, bool is_voter) {
        if (r->quiet < (is_voter ? RAFT_QUIET_ALL : RAFT_QUIET_LEARNERS) ||
            r->config.heartbeat_usec >= RAFT_QUIET_USEC || r->is_transferring)
                return false;
        if (is_voter && r->now_usec < usec_add(p->woken_usec, IDLE_USEC))
                return false;

        return p->has_responded && p->votes && p->state == RAFT_REPLICATE &&
               p->match_index == r->log.last_index && p->commit_index == r->log.last_index &&
               raft_member_is_heard(r, p, r->now_usec);
}

bool raft_heartbeat_is_due(struct raft *r, unsigned i) {
        const bool is_voter =
                raft_latest_membership(r)->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD);
        struct progress *p = r->progress + i;

        if (!may_be_quiet(r, p, is_voter)) {
                if (p->is_quiet)
                        raft_wake(r, p);
                return true;
        }
        /* A read needs a response from the voters only. */
        if (p->is_quiet && r->now_usec < p->quiet_due_usec &&
            !(is_voter && r->read_round > r->confirmed_round))
                return false;

        p->is_quiet = true;
        p->quiet_due_usec = raft_next_multiple(r, RAFT_QUIET_USEC);
        return true;
}

void raft_set_quiet(struct raft *r, enum raft_quiet quiet) {
        assert(r);
        r->quiet = quiet;
}
