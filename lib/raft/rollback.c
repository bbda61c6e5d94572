/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/rollback.h"

#include "raft/raft-internal.h"

#define ANY_VOTER (RAFT_VOTER | RAFT_VOTER_OLD)

/* The order of logs (thesis 3.6.1). */
static bool is_before(struct raft_mark a, struct raft_mark b) {
        return a.term < b.term || (a.term == b.term && a.index < b.index);
}

/* I2 */
static void raise_mark(struct raft_mark *mark, struct raft_mark to) {
        if (is_before(*mark, to))
                *mark = to;
}

void raft_raise_marks(struct raft *r) {
        for (unsigned i = 0; i < raft_latest_membership(r)->n; i++) {
                const uint64_t index = MIN(r->progress[i].match_index, r->commit_index);

                if (index >= r->term_start_index)
                        raise_mark(&r->progress[i].mark, (struct raft_mark){ r->term, index });
        }
}

struct raft_mark raft_mark_of(const struct raft *r, unsigned i) {
        const struct raft_membership *m = raft_latest_membership(r);
        struct raft_mark mark = r->progress[i].mark, own = { .index = r->commit_index };
        unsigned n_voters = 0;

        for (unsigned k = 0; k < m->n; k++)
                n_voters += (m->members[k].flags & ANY_VOTER) != 0;
        if (n_voters <= 2 || !(m->members[i].flags & ANY_VOTER))
                return (struct raft_mark){};

        if ((int) i == raft_self_position(r) && !r->is_damaged && own.index <= r->persisted_index &&
            log_runs_term(&r->log, own.index, &own.term) == 0)
                raise_mark(&mark, own);
        return mark;
}

/* Whether this process has led the current term, and so may have been resumed from a snapshot of its memory. */
static bool has_led(const struct raft *r) {
        return r->term_start_index > 0 && r->vote == r->config.node_id &&
               log_runs_last_term(&r->log) == r->term;
}

static bool is_behind(const struct raft *r, struct raft_mark mark) {
        struct raft_mark last;

        /* Only the leader commits entries in its term, however many others it has appended since. */
        if (r->role == RAFT_LEADER && mark.term == r->term)
                return mark.index > r->commit_index;
        raft_last_entry(r, &last.index, &last.term);
        return is_before(last, mark);
}

bool raft_on_mark(struct raft *r,
                  usec_t now_usec,
                  uint64_t node_id,
                  uint64_t incarnation,
                  struct raft_mark mark) {
        const int i = raft_member_position(r, node_id, incarnation);

        if (mark.term > RAFT_TERM_MAX)
                return false;
        if (node_id != r->config.node_id || incarnation != r->config.incarnation) {
                if (i >= 0)
                        raise_mark(&r->progress[i].mark, mark);
                return false;
        }
        if (r->cannot_vote || !is_behind(r, mark))
                return false;

        r->now_usec = now_usec;
        /* A leader that was resumed gives its new entries the indices and the term of the forgotten ones. */
        if (has_led(r) && r->commit_index < r->log.last_index && !r->is_damaged &&
            !r->is_truncating && !r->is_installing)
                raft_cut_log(r, r->commit_index);
        /* It has also forgotten that it must not follow the leaders of earlier terms. */
        if (r->role != RAFT_FOLLOWER || mark.term > r->term)
                raft_become_follower(r, MAX(r->term, mark.term), 0, 0);

        /* I3 */
        r->n_out = 0; /* a vote may be waiting for the disk */
        r->cannot_vote = r->is_rolled_back = r->floor_is_saved = true;
        r->is_new = false;
        r->trusted_from_index = 0;
        r->hardstate_version++;
        return true;
}

void raft_on_new_link(struct raft *r, uint64_t node_id, uint64_t incarnation) {
        const int i = raft_member_position(r, node_id, incarnation);

        if (i >= 0 && i != raft_self_position(r))
                r->progress[i].is_unconfirmed = true;
}

bool raft_is_rolled_back(const struct raft *r) {
        return r->is_rolled_back;
}
