/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appends, heartbeats, and what is committed (thesis 3.5, 3.6.2, 10.2). Invariants are those of
 * raft.h.
 */
#include "base/bug.h"
#include "raft/raft-internal.h"

/* A leader that contradicts what is committed goes on sending. */
#define CONTRADICTED_AGAIN_USEC USEC_PER_MINUTE

/* What leaders send */

void raft_send_heartbeats(struct raft *r) {
        const struct raft_membership *m = raft_latest_membership(r);
        usec_t deadline = USEC_INFINITY;
        int self = raft_self_position(r);
        bool all_are_quiet = m->n > 1;

        for (unsigned i = 0; i < m->n; i++) {
                struct progress *p = r->progress + i;
                struct raft_message h;
                bool is_due;

                if ((int) i == self)
                        continue;
                is_due = raft_heartbeat_is_due(r, i);
                if (p->is_quiet)
                        deadline = p->quiet_due_usec;
                else
                        all_are_quiet = false;
                if (!is_due)
                        continue;
                h = raft_message_to(r, RAFT_HEARTBEAT, i);
                h.flags = p->is_quiet ? RAFT_QUIET : 0;
                h.index = p->match_index;
                h.log_term = r->log.last_index;
                /* Only what it is known to have: its log may differ behind that (thesis 3.5). */
                h.commit_index = MIN(r->commit_index, p->match_index);
                h.round = r->read_round;
                p->told_commit_index = MAX(p->told_commit_index, h.commit_index);
                raft_send(r, &h);
        }

        /* At the same moments for all groups of a node: it wakes up once, and they travel
         * together. */
        r->heartbeat_deadline_usec =
                all_are_quiet ? deadline
                              : MIN(deadline, raft_next_multiple(r, r->config.heartbeat_usec));
}

static void plan_notices(struct raft *r) {
        usec_t delay_usec = NOTICE_USEC;

        for (unsigned i = 0; i < raft_latest_membership(r)->n; i++)
                if (r->progress[i].is_distant)
                        delay_usec = 0;
        r->notice_deadline_usec = MIN(r->notice_deadline_usec, usec_add(r->now_usec, delay_usec));
}

void raft_send_notices(struct raft *r) {
        const struct raft_membership *m = raft_latest_membership(r);
        int self = raft_self_position(r);

        r->notice_deadline_usec = USEC_INFINITY;
        for (unsigned i = 0; i < m->n; i++) {
                struct progress *p = r->progress + i;
                uint64_t commit_index = MIN(r->commit_index, p->match_index);
                struct raft_message h;

                if ((int) i == self || commit_index <= p->told_commit_index)
                        continue;
                h = raft_message_to(r, RAFT_HEARTBEAT, i);
                h.flags = RAFT_NOTICE;
                h.index = p->match_index;
                h.log_term = r->log.last_index;
                h.commit_index = commit_index;
                p->told_commit_index = commit_index;
                raft_send(r, &h);
        }
}

bool raft_next_append(const struct raft *r, unsigned i, struct raft_next *ret) {
        const struct progress *p = r->progress + i;

        assert(r);
        assert(i < raft_latest_membership(r)->n);
        assert(ret);

        if (r->role != RAFT_LEADER || (int) i == raft_self_position(r) ||
            !progress_can_send(p, r->log.last_index, p->window_bytes ?: r->config.window_bytes))
                return false;

        assert(p->match_index < p->next_index); /* P1 */
        *ret = (struct raft_next){
                .to = p->node_id,
                .to_incarnation = p->incarnation,
                .prev_index = p->next_index - 1,
                .last_index = r->log.last_index,
                .is_probe = p->state == RAFT_PROBE,
        };
        return true;
}

void raft_set_link(struct raft *r, unsigned i, uint64_t window_bytes, bool is_distant) {
        assert(r);
        assert(i < raft_latest_membership(r)->n);

        r->progress[i].window_bytes = window_bytes;
        r->progress[i].is_distant = is_distant;
}

void raft_append_sent(struct raft *r,
                      usec_t now_usec,
                      unsigned i,
                      uint64_t prev_index,
                      uint64_t prev_term,
                      uint64_t last_index,
                      uint64_t n_bytes,
                      struct raft_message *ret) {
        struct progress *p = r->progress + i;
        struct raft_message m;

        assert(r);
        assert(r->role == RAFT_LEADER);
        assert(i < raft_latest_membership(r)->n);
        assert(prev_index == p->next_index - 1);
        assert(last_index >= prev_index);
        assert(last_index <= r->log.last_index);
        assert(ret);

        r->now_usec = now_usec;
        m = raft_message_to(r, RAFT_APPEND, i);
        m.index = prev_index;
        m.log_term = prev_term;
        m.commit_index = r->commit_index;
        p->told_commit_index = MAX(p->told_commit_index, MIN(r->commit_index, last_index));
        progress_sent(p, last_index, n_bytes, now_usec);
        raft_wake(r, p);
        *ret = m;
}

void raft_on_full_wire(struct raft *r,
                       usec_t now_usec,
                       uint64_t node_id,
                       uint64_t incarnation,
                       usec_t since_usec) {
        int i;

        assert(r);

        i = raft_member_position(r, node_id, incarnation);
        if (r->role == RAFT_LEADER && i >= 0 && r->progress[i].sent_usec >= since_usec)
                r->progress[i].moved_usec = now_usec;
}

int raft_term_of(const struct raft *r, uint64_t index, uint64_t *ret_term) {
        assert(r);
        return log_runs_term(&r->log, index, ret_term);
}

void raft_needs_snapshot(struct raft *r, unsigned i) {
        struct progress *p = r->progress + i;

        assert(r);
        assert(i < raft_latest_membership(r)->n);

        if (r->role != RAFT_LEADER || p->state == RAFT_SNAPSHOT)
                return;

        progress_probe(p, r->now_usec);
        p->state = RAFT_SNAPSHOT;
        r->actions.snapshot_due = true;
}

void raft_snapshot_done(struct raft *r,
                        usec_t now_usec,
                        uint64_t node_id,
                        uint64_t incarnation,
                        bool is_ok,
                        uint64_t index) {
        struct progress *p;
        int i;

        assert(r);

        r->now_usec = now_usec;
        i = raft_member_position(r, node_id, incarnation);
        if (r->role != RAFT_LEADER || i < 0 || r->progress[i].state != RAFT_SNAPSHOT)
                return;

        p = r->progress + i;
        p->wants_snapshot = false;
        progress_probe(p, now_usec);
        /* Where it did not take one, it may have more than we know: from the end, then. */
        p->next_index = MAX(p->next_index, r->log.last_index + 1);
        if (is_ok && index <= r->log.last_index) {
                p->next_index = MAX(p->match_index, index) + 1;
                p->sent_index = MAX(p->sent_index, index);
        }
}

/* Commitment */

/* Of this term, nobody knows more to be committed than its leader. Who says so has entries that a majority lost,
 * and none of ours in their place: credible() cannot tell, as what it refuses was sent, too. */
static uint64_t counted_index(const struct raft *r, const struct progress *p) {
        if (p->is_unconfirmed)
                return 0;
        return p->commit_index > r->commit_index && p->commit_index >= r->term_start_index
                       ? 0
                       : p->match_index;
}

void raft_advance_commit(struct raft *r) {
        const struct raft_membership *m = raft_latest_membership(r);
        uint64_t match[RAFT_MEMBERS_MAX], index, term;
        int self = raft_self_position(r);

        assert(r->role == RAFT_LEADER);

        /* Thesis 10.2.1: our own disk is one of them, no more. */
        if (self >= 0)
                r->progress[self].match_index = r->persisted_index;
        for (unsigned i = 0; i < m->n; i++)
                match[i] = counted_index(r, r->progress + i);
        index = BUG(COMMIT_EARLY) ? r->persisted_index : membership_index(m, match);
        if (index <= r->commit_index) {
                raft_raise_marks(r);
                return;
        }

        /* Thesis 3.6.2, figure 8: replicas of entries of older terms are not counted (I4). */
        if ((log_runs_term(&r->log, index, &term) < 0 || term != r->term) && !BUG(COUNT_OLD_TERM))
                return;

        raft_set_commit(r, index);
        raft_raise_marks(r);
        if (r->slow_since_usec == USEC_INFINITY && r->persisted_index < index) {
                r->slow_since_usec = r->now_usec;
                r->slow_index = index;
        }
        if (m->n > 1)
                plan_notices(r);
        raft_reads_on_commit(r);
        raft_change_on_commit(r);
}

/* Thesis 3.5: what the leader has committed, as far as it is here: on disk, and known to be the
 * leader's (I3). What is about to be replaced may not have it for long. */
void raft_follower_commit(struct raft *r) {
        uint64_t index = MIN(r->leader_commit_index, MIN(r->verified_index, r->persisted_index));

        assert(r->role != RAFT_LEADER);

        if (index > r->commit_index && !r->is_installing)
                raft_set_commit(r, index);
}

/* What followers answer */

void raft_answer_append(struct raft *r) {
        struct raft_message a = {
                .kind = RAFT_APPEND_ANSWER,
                .group = r->config.group,
                .from = r->config.node_id,
                .from_incarnation = r->config.incarnation,
                .to = r->leader,
                .to_incarnation = r->leader_incarnation,
                .term = r->term,
                .index = BUG(ACK_UNPERSISTED) ? r->verified_index
                                              : MIN(r->persisted_index, r->verified_index), /* I7 */
                .commit_index = r->commit_index,
        };

        assert(r->leader != 0);
        if (r->is_damaged)
                return;
        raft_send(r, &a);
}

static void ask_for_snapshot(struct raft *r, struct raft_message *a) {
        a->flags |= RAFT_REFUSED | RAFT_WANTS_SNAPSHOT;
        r->actions.wants_snapshot = true;
}

/* The last index that may match: of a term that the leader had by then (thesis 3.5, skipping a term
 * at a time). */
static void refuse_append(struct raft *r, const struct raft_message *m) {
        struct raft_message a = raft_answer_to(r, RAFT_APPEND_ANSWER, m);

        a.flags = RAFT_REFUSED;
        a.round = m->index;
        a.index = log_runs_find(&r->log, m->index - (m->index > 0), m->log_term);
        a.index = MAX(a.index, r->commit_index);
        /* Where it is not known, it is before all that may be questioned. */
        if (log_runs_term(&r->log, a.index, &a.log_term) < 0)
                a.log_term = m->log_term;
        raft_send(r, &a);
}

/* Leader completeness (thesis 3.6): nobody leads who lacks what is committed. Terms ascend, so that a later
 * one before its end says as much. */
static bool contradicts_committed(const struct raft *r, uint64_t index, uint64_t term) {
        uint64_t known;

        if (index > r->commit_index || r->is_damaged ||
            log_runs_term(&r->log, r->commit_index, &known) < 0)
                return false;

        return index < r->commit_index ? term > known : term != known;
}

static bool append_contradicts(const struct raft *r,
                               const struct raft_message *m,
                               const struct raft_entry *entries,
                               size_t n) {
        bool does = contradicts_committed(r, m->index, m->log_term);

        for (size_t i = 0; i < n && !does; i++)
                does = contradicts_committed(r, entries[i].index, entries[i].term);
        return does;
}

static int check_entries(const struct raft_message *m, const struct raft_entry *entries, size_t n) {
        uint64_t term = m->log_term;

        if (m->log_term > m->term || (m->index == 0) != (m->log_term == 0))
                return -EPROTO;
        if (m->index > UINT64_MAX / 2 || n > UINT32_MAX)
                return -EPROTO;

        for (size_t i = 0; i < n; i++) {
                if (entries[i].index != m->index + 1 + i || entries[i].term < term ||
                    entries[i].term > m->term || entries[i].term == 0)
                        return -EPROTO;
                if (entries[i].membership && membership_check(entries[i].membership) < 0)
                        return -EPROTO;
                term = entries[i].term;
        }

        return 0;
}

/* Behind @first, all are new. Return: 0; -ENOMEM nothing is kept. */
static int keep_entries(struct raft *r, const struct raft_entry *entries, size_t first, size_t n) {
        const uint64_t last_index = r->log.last_index;
        uint64_t term = log_runs_last_term(&r->log);
        size_t n_runs = 0;

        for (size_t i = first; i < n; i++) {
                n_runs += entries[i].term != term;
                term = entries[i].term;
        }
        if (log_runs_reserve(&r->log, n_runs) < 0)
                return -ENOMEM;

        for (size_t i = first; i < n; i++)
                if (entries[i].membership &&
                    raft_push_membership(r, entries[i].index, entries[i].membership) < 0) {
                        raft_pop_memberships(r, last_index);
                        return -ENOMEM;
                }
        for (size_t i = first; i < n; i++)
                log_runs_append(&r->log, entries[i].term);
        return 0;
}

/* Thesis 3.5: a conflicting entry goes, and all that follow it; and never what is committed (I6).
 * On disk, before anything is put in their place. */
void raft_cut_log(struct raft *r, uint64_t index) {
        assert(index >= r->commit_index); /* I6 */
        assert(index < r->log.last_index);

        raft_pop_memberships(r, index);
        log_runs_truncate(&r->log, index);
        r->persisted_index = MIN(r->persisted_index, index);
        r->verified_index = MIN(r->verified_index, index);
        r->is_truncating = true;
        r->actions.truncate = true;
        r->actions.truncate_to = index;
}

int raft_on_append(struct raft *r,
                   usec_t now_usec,
                   const struct raft_message *m,
                   const struct raft_entry *entries,
                   size_t n,
                   size_t *ret_first) {
        uint64_t last_index, term;
        size_t first;
        int k;

        assert(r);
        assert(m);
        assert(m->kind == RAFT_APPEND);
        assert(entries || n == 0);
        assert(ret_first);

        r->now_usec = now_usec;
        if (!raft_is_ours(r, m))
                return 0;
        if (m->term < r->term) {
                raft_refuse_leader(r, m);
                return 0;
        }
        k = check_entries(m, entries, n);
        if (k < 0)
                return k;
        if (!raft_follow(r, m))
                return -EPROTO;
        if (append_contradicts(r, m, entries, n)) {
                if (now_usec < r->contradicted_until_usec)
                        return 0;
                r->contradicted_until_usec = usec_add(now_usec, CONTRADICTED_AGAIN_USEC);
                return -ENOTRECOVERABLE;
        }
        if (r->is_truncating)
                return 0; /* it will be sent again */
        if (r->is_damaged) {
                struct raft_message a = raft_answer_to(r, RAFT_APPEND_ANSWER, m);

                ask_for_snapshot(r, &a);
                a.round = m->index;
                raft_send(r, &a);
                return 0;
        }

        /* Thesis 3.5: the previous entry must be the leader's. What is committed is. */
        if (m->index > r->log.last_index) {
                refuse_append(r, m);
                return 0;
        }
        if (m->index >= r->commit_index && log_runs_term(&r->log, m->index, &term) == 0 &&
            term != m->log_term) {
                refuse_append(r, m);
                return 0;
        }

        last_index = m->index + n;
        for (first = 0; first < n && entries[first].index <= r->log.last_index; first++) {
                if (entries[first].index <= r->commit_index)
                        continue;
                k = log_runs_term(&r->log, entries[first].index, &term);
                assert(k == 0); /* what is behind commit_index is known */
                if (term == entries[first].term)
                        continue;

                r->verified_index = MAX(r->verified_index, entries[first].index - 1);
                raft_cut_log(r, entries[first].index - 1);
                return 0;
        }
        if (BUG(TRUNCATE_COMMITTED) && m->index < r->log.last_index) {
                raft_cut_log(r, m->index);
                return 0;
        }

        if (first < n) {
                k = keep_entries(r, entries, first, n);
                if (k < 0)
                        return k;
        }
        r->verified_index = MAX(r->verified_index, last_index);
        r->leader_commit_index = MAX(r->leader_commit_index, m->commit_index);
        raft_regain_trust(r);
        raft_follower_commit(r);
        /* What is new is answered when it is on disk. */
        if (r->persisted_index >= last_index)
                raft_answer_append(r);

        *ret_first = first;
        return 1;
}

void raft_handle_heartbeat(struct raft *r, const struct raft_message *m) {
        struct raft_message a;

        if ((r->cannot_vote || r->is_new) && r->trusted_from_index == 0)
                r->trusted_from_index = MAX(m->log_term, UINT64_C(1));
        if (!r->is_truncating && !r->is_damaged) {
                r->leader_commit_index = MAX(r->leader_commit_index, m->commit_index);
                raft_regain_trust(r);
                raft_follower_commit(r);
        }
        if (m->flags & RAFT_NOTICE)
                return;
        if (m->flags & RAFT_QUIET) {
                r->election_deadline_usec =
                        usec_add(r->election_deadline_usec, RAFT_QUIET_GRACE_USEC);
                r->leader_heard_usec = usec_add(r->now_usec, RAFT_QUIET_GRACE_USEC);
        }

        a = raft_answer_to(r, RAFT_HEARTBEAT_ANSWER, m);
        a.round = m->round;
        a.index = MIN(r->persisted_index, r->verified_index); /* I7 */
        a.log_term = r->verified_index;
        if (!raft_is_trusted(r) || r->is_new || r->saved_version != r->hardstate_version)
                a.flags |= RAFT_VOTELESS; /* for the time being, in the latter case */
        if (r->is_damaged) {
                a.index = a.log_term = 0;
                ask_for_snapshot(r, &a);
        } else if (m->index > r->log.last_index && !r->is_truncating) {
                /* What was acknowledged is gone: a disk that was told not to sync. */
                a.flags |= RAFT_REFUSED;
                a.index = r->log.last_index;
        }
        raft_send(r, &a);
}

/* What leaders make of it */

static void wants_snapshot(struct raft *r, unsigned i) {
        r->progress[i].wants_snapshot = true;
        r->progress[i].match_index = 0; /* what it has is not to be relied on */
        raft_needs_snapshot(r, i);
}

/* What a member has of this leader's entries, it was sent. What it claims beyond that is committed there, and
 * was lost by a majority, whose disks were told not to sync: it finds that out when it is sent ours. */
static uint64_t credible(const struct raft *r, struct progress *p, uint64_t index) {
        if (p->state == RAFT_SNAPSHOT) /* which may end anywhere */
                p->sent_index = MAX(p->sent_index, MIN(index, r->log.last_index));
        return MIN(index, p->sent_index);
}

/* It may have more on disk than before. @index: what it has just acknowledged. */
static void matched(struct raft *r, struct progress *p, uint64_t index) {
        if (index >= p->match_index)
                p->is_unconfirmed = false;
        if (MIN(r->commit_index, p->match_index) > p->told_commit_index)
                plan_notices(r);
        raft_advance_commit(r);
        if (r->role == RAFT_LEADER) /* it may have been its own removal */
                raft_transfer_on_progress(r);
}

void raft_handle_append_answer(struct raft *r, unsigned i, const struct raft_message *m) {
        struct progress *p = r->progress + i;
        uint64_t index;

        p->commit_index = m->commit_index;
        if (m->flags & RAFT_WANTS_SNAPSHOT) {
                wants_snapshot(r, i);
                return;
        }
        p->wants_snapshot = false;

        index = credible(r, p, m->index);
        if (!(m->flags & RAFT_REFUSED)) {
                (void) progress_matched(p, index, r->config.window_appends);
                matched(r, p, index);
                return;
        }

        /* An answer to something that is not asked any more. */
        if (p->state == RAFT_SNAPSHOT ||
            (p->state == RAFT_PROBE && m->round != p->next_index - 1) ||
            (p->state == RAFT_REPLICATE && m->round <= p->match_index))
                return;

        /* Thesis 3.5: back by a term at a time. */
        index = MIN(index, m->round - (m->round > 0));
        index = log_runs_find(&r->log, index, m->log_term);
        if (m->round <= p->match_index)
                p->match_index = MIN(p->match_index, index); /* it has lost it */
        progress_probe(p, r->now_usec);
        p->next_index = MAX(index, p->match_index) + 1;
}

void raft_handle_heartbeat_answer(struct raft *r, unsigned i, const struct raft_message *m) {
        struct progress *p = r->progress + i;
        const bool had_snapshot = p->state == RAFT_SNAPSHOT;
        uint64_t index, received_index;

        p->commit_index = m->commit_index;
        p->round = MAX(p->round, MIN(m->round, r->read_round));
        p->votes = !(m->flags & RAFT_VOTELESS);
        p->has_responded = true;
        if (m->flags & RAFT_WANTS_SNAPSHOT)
                wants_snapshot(r, i);
        else if (m->flags & RAFT_REFUSED) {
                p->match_index = MIN(p->match_index, m->index);
                progress_probe(p, r->now_usec);
        } else {
                p->wants_snapshot = false;
                index = credible(r, p, m->index);
                received_index = credible(r, p, m->log_term);
                /* It may stand for an answer that was lost. */
                if (p->state == RAFT_PROBE)
                        p->match_index =
                                MAX(p->match_index, MIN(index, p->next_index - 1)); /* P1 */
                else if (index > p->match_index)
                        (void) progress_matched(p, index, r->config.window_appends);
                if (!had_snapshot) /* else it is probed first: it may have been sent none */
                        progress_received(p,
                                          received_index,
                                          r->config.window_appends,
                                          r->config.election_timeout_usec,
                                          r->now_usec);
                matched(r, p, index);
        }

        if (r->role == RAFT_LEADER)
                raft_reads_on_answer(r);
}
