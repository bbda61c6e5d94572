/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state, the way in and the way out: hard state, terms and roles, the memberships of the log,
 * proposals, time, actions. Elections, replication, reads, transfer and membership changes stand in
 * files of their own. The invariants are those of raft.h; asserts cite them.
 */
#include "raft/raft-internal.h"

#include "base/bug.h"

static const char *const role_names[_RAFT_ROLE_MAX] = {
        [RAFT_FOLLOWER] = "follower",
        [RAFT_PRE_CANDIDATE] = "pre-candidate",
        [RAFT_CANDIDATE] = "candidate",
        [RAFT_LEADER] = "leader",
};

static const char *const state_names[_RAFT_PROGRESS_STATE_MAX] = {
        [RAFT_PROBE] = "probe",
        [RAFT_REPLICATE] = "replicate",
        [RAFT_SNAPSHOT] = "snapshot",
};

/* Members */

const struct raft_membership *raft_latest_membership(const struct raft *r) {
        return r->memberships + r->n_memberships - 1;
}

int raft_member_position(const struct raft *r, uint64_t node_id, uint64_t incarnation) {
        const struct raft_membership *m = raft_latest_membership(r);
        const struct raft_member *k = membership_find(m, node_id, incarnation);

        return k ? (int) (k - m->members) : -1;
}

int raft_self_position(const struct raft *r) {
        return raft_member_position(r, r->config.node_id, r->config.incarnation);
}

bool raft_is_voter(const struct raft *r) {
        int i = raft_self_position(r);

        return i >= 0 &&
               (raft_latest_membership(r)->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD)) != 0;
}

bool raft_is_single_voter(const struct raft *r) {
        const struct raft_membership *m = raft_latest_membership(r);
        int self = raft_self_position(r);

        for (unsigned i = 0; i < m->n; i++)
                if ((int) i != self && (m->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD)))
                        return false;

        return raft_is_voter(r);
}

/* The latest membership is another one: what is known of those who stay is kept. */
static void rebuild_progress(struct raft *r) {
        const struct raft_membership *m = raft_latest_membership(r);
        struct progress old[RAFT_MEMBERS_MAX];

        memcpy(old, r->progress, sizeof(old));
        memset(r->progress, 0, sizeof(r->progress));
        for (unsigned i = 0; i < m->n; i++) {
                struct progress *p = r->progress + i;
                bool is_known = false;

                for (unsigned k = 0; k < RAFT_MEMBERS_MAX && !is_known; k++)
                        if (old[k].node_id == m->members[i].node_id &&
                            old[k].incarnation == m->members[i].incarnation) {
                                *p = old[k];
                                old[k] = (struct progress){};
                                is_known = true;
                        }
                if (is_known)
                        continue;
                p->node_id = m->members[i].node_id;
                p->incarnation = m->members[i].incarnation;
                progress_reset(p, r->log.last_index, r->now_usec);
        }
        for (unsigned k = 0; k < RAFT_MEMBERS_MAX; k++)
                progress_done(old + k);

        r->actions.membership_changed = true;
        if (r->is_transferring &&
            raft_member_position(r, r->transfer_node_id, r->transfer_incarnation) < 0)
                raft_transfer_end(r, -ETIMEDOUT);
}

int raft_push_membership(struct raft *r, uint64_t index, const struct raft_membership *m) {
        if (!grow(r->memberships, r->n_memberships_allocated, r->n_memberships + 1))
                return -ENOMEM;

        r->memberships[r->n_memberships] = *m;
        r->memberships[r->n_memberships].index = index;
        r->n_memberships++;
        rebuild_progress(r);
        return 0;
}

/* Thesis 4.1: a server goes back to the one before when the entry is truncated (I8). */
void raft_pop_memberships(struct raft *r, uint64_t last_index) {
        size_t n = r->n_memberships;

        while (r->n_memberships > 1 && raft_latest_membership(r)->index > last_index)
                r->n_memberships--;
        if (r->n_memberships != n)
                rebuild_progress(r);
}

static void trim_memberships(struct raft *r) {
        size_t n = 0;

        while (n + 1 < r->n_memberships && r->memberships[n + 1].index <= r->commit_index)
                n++;
        if (n == 0)
                return;

        memmove(r->memberships,
                r->memberships + n,
                (r->n_memberships - n) * sizeof(struct raft_membership));
        r->n_memberships -= n;
        r->actions.membership_changed = true;
}

/* Messages */

struct raft_message raft_message_to(const struct raft *r, unsigned kind, unsigned i) {
        return (struct raft_message){
                .kind = kind,
                .group = r->config.group,
                .from = r->config.node_id,
                .from_incarnation = r->config.incarnation,
                .to = r->progress[i].node_id,
                .to_incarnation = r->progress[i].incarnation,
                .term = r->term,
        };
}

struct raft_message
raft_answer_to(const struct raft *r, unsigned kind, const struct raft_message *m) {
        return (struct raft_message){
                .kind = kind,
                .group = r->config.group,
                .from = r->config.node_id,
                .from_incarnation = r->config.incarnation,
                .to = m->from,
                .to_incarnation = m->from_incarnation,
                .term = r->term,
                .commit_index = r->commit_index,
        };
}

/* Where there is no memory it is lost, as on a network. */
void raft_send(struct raft *r, const struct raft_message *m) {
        if ((m->kind == RAFT_APPEND_ANSWER || m->kind == RAFT_HEARTBEAT_ANSWER) &&
            !(m->flags & RAFT_REFUSED))
                assert(m->index <= MIN(r->persisted_index, r->verified_index) ||
                       BUG(ACK_UNPERSISTED)); /* I7 */

        if (r->n_out >= OUT_MAX || !grow(r->out, r->n_out_allocated, r->n_out + 1) ||
            !grow(r->out_versions, r->n_out_versions_allocated, r->n_out + 1))
                return;

        r->out[r->n_out] = *m;
        r->out_versions[r->n_out] = r->hardstate_version; /* I1 */
        r->n_out++;
}

/* Roles and terms */

void raft_set_role(struct raft *r, enum raft_role role) {
        if (r->role == role)
                return;

        r->role = role;
        r->actions.role_changed = true;
        trace(r->config.tracer,
              LOG_DEBUG,
              NULL,
              FIELDS(FIELD_SHARD(r->config.group), FIELD_TERM(r->term)),
              "Node %" PRIu64 " is %s of shard %" PRIu64 " in term %" PRIu64,
              r->config.node_id,
              role_names[role],
              r->config.group,
              r->term);
}

void raft_set_term(struct raft *r, uint64_t term) {
        assert(term > r->term); /* I1 */

        r->term = term;
        r->vote = 0;
        r->vote_incarnation = 0;
        r->leader = 0;
        r->leader_incarnation = 0;
        r->hardstate_version++;
        r->verified_index = r->commit_index; /* I7: another leader, of whom nothing is known */
        r->leader_commit_index = r->commit_index;
        r->trusted_from_index = 0; /* I9: the last leader's end may be lost */
        r->actions.role_changed = true;
}

void raft_set_vote(struct raft *r, uint64_t node_id, uint64_t incarnation) {
        if (r->vote == node_id && r->vote_incarnation == incarnation)
                return;

        r->vote = node_id;
        r->vote_incarnation = incarnation;
        r->hardstate_version++;
}

void raft_become_follower(struct raft *r, uint64_t term, uint64_t leader, uint64_t incarnation) {
        bool was_leader = r->role == RAFT_LEADER;

        assert(term >= r->term);

        if (r->leader != leader || r->leader_incarnation != incarnation || was_leader)
                raft_reads_fail(r);
        if (was_leader) {
                if (r->is_transferring)
                        raft_transfer_end(r, term > r->term ? 0 : -ETIMEDOUT);
                r->has_target = false;
                for (unsigned i = 0; i < raft_latest_membership(r)->n; i++)
                        progress_reset(r->progress + i, r->log.last_index, 0);
                r->verified_index = r->commit_index;
                r->leader_commit_index = r->commit_index;
        }

        if (term > r->term)
                raft_set_term(r, term);
        if (r->leader != leader || r->leader_incarnation != incarnation) {
                r->leader = leader;
                r->leader_incarnation = incarnation;
                r->actions.role_changed = true;
        }
        r->cause = RAFT_REASON_UNKNOWN;
        r->is_transfer = false;
        raft_set_role(r, RAFT_FOLLOWER);
        raft_reset_election(r);
}

bool raft_follow(struct raft *r, const struct raft_message *m) {
        assert(m->term >= r->term);

        /* Thesis 3.2, election safety: another leader of our term cannot be. */
        if (m->term == r->term &&
            (r->role == RAFT_LEADER ||
             (r->leader != 0 &&
              (r->leader != m->from || r->leader_incarnation != m->from_incarnation))))
                return false;

        if (m->term > r->term || r->role != RAFT_FOLLOWER || r->leader == 0)
                raft_become_follower(r, m->term, m->from, m->from_incarnation);
        else
                raft_reset_election(r);
        r->leader_heard_usec = r->now_usec;
        r->hint_until_usec = 0;
        return true;
}

void raft_set_commit(struct raft *r, uint64_t index) {
        uint64_t term;

        assert(index > r->commit_index);    /* I3 */
        assert(index <= r->log.last_index); /* I3 */
        assert(r->role != RAFT_LEADER || BUG(COMMIT_EARLY) || BUG(COUNT_OLD_TERM) ||
               (log_runs_term(&r->log, index, &term) == 0 && term == r->term)); /* I4 */

        r->commit_index = index;
        r->verified_index = MAX(r->verified_index, index);
        log_runs_trim(&r->log, index);
        trim_memberships(r);
}

bool raft_is_trusted(const struct raft *r) {
        return !r->is_damaged && !r->cannot_vote && r->floor_index == 0;
}

/* Thesis 3.6.1's order of logs. */
static bool is_less(uint64_t term, uint64_t index, uint64_t other_term, uint64_t other_index) {
        return term < other_term || (term == other_term && index < other_index);
}

/* Is what we have not less than what we may have acknowledged? (I9) */
void raft_regain_trust(struct raft *r) {
        uint64_t has = MIN(r->persisted_index, r->verified_index), term;

        if (r->is_damaged)
                return;
        if (r->floor_index > 0 && (has >= r->floor_index || r->commit_index >= r->floor_index))
                r->floor_index = r->floor_term = 0;
        if (r->floor_index > 0 && log_runs_term(&r->log, has, &term) == 0 && term > r->floor_term)
                r->floor_index = r->floor_term = 0;
        if (r->trusted_from_index > 0 && has >= r->trusted_from_index)
                r->cannot_vote = r->is_new = r->is_rolled_back = false;
        if (r->floor_is_saved && raft_is_trusted(r) && !r->is_new) {
                r->floor_is_saved = false;
                r->hardstate_version++;
        }
}

/* Life */

static int check_durable(const struct raft_durable *d) {
        if (d->commit_index > d->last_index || d->last_term > d->term)
                return -EINVAL;
        if (d->floor.term > d->term || (d->floor.index == 0) != (d->floor.term == 0))
                return -EINVAL;
        if (d->n_runs > 0 && d->runs[d->n_runs - 1].term > d->last_term)
                return -EINVAL;
        if (d->n_runs > 0 && !d->is_damaged &&
            (d->runs[0].first_index > MAX(d->commit_index, UINT64_C(1)) ||
             d->runs[d->n_runs - 1].term != d->last_term))
                return -EINVAL;

        for (size_t i = 0; i < d->n_memberships; i++) {
                const struct raft_membership *m = d->memberships + i;

                if (membership_check(m) < 0 || m->index > d->last_index)
                        return -EINVAL;
                if (i > 0 && (m->index <= d->commit_index || m->index <= m[-1].index))
                        return -EINVAL;
        }

        return 0;
}

int raft_new(const struct raft_config *config,
             const struct raft_durable *durable,
             usec_t now_usec,
             struct raft **ret) {
        _cleanup_(raft_freep) struct raft *r = NULL;
        int k;

        assert(config);
        assert(config->node_id > 0);
        assert(config->heartbeat_usec > 0);
        assert(config->heartbeat_usec * 2 <= config->election_timeout_usec);
        assert(config->window_appends > 0);
        assert(durable);
        assert(durable->n_memberships < SIZE_MAX);
        assert(ret);

        k = check_durable(durable);
        if (k < 0)
                return k;

        r = new0(struct raft, 1);
        if (!r)
                return -ENOMEM;

        r->config = *config;
        random_init(&r->random, config->seed);
        r->now_usec = now_usec;
        r->hardstate_version = r->saved_version = 1;
        r->term = durable->term;
        r->vote = durable->vote;
        r->vote_incarnation = durable->vote_incarnation;

        k = log_runs_init(&r->log, durable->runs, durable->n_runs, durable->last_index);
        if (k < 0)
                return k;
        r->commit_index = r->verified_index = r->leader_commit_index = durable->commit_index;
        r->persisted_index = durable->last_index;
        r->is_damaged = durable->is_damaged;
        r->cannot_vote =
                durable->cannot_vote || (durable->floor.is_blind && !durable->floor.is_new);
        r->is_new = durable->floor.is_new && !r->cannot_vote;
        r->floor_is_saved = durable->floor.index > 0 || durable->floor.is_blind;
        /* What was appended since came from a leader that had what was committed: by the order of
         * logs it is no less, so it stands for itself. */
        if (is_less(durable->last_term,
                    durable->last_index,
                    durable->floor.term,
                    durable->floor.index)) {
                r->floor_index = durable->floor.index;
                r->floor_term = durable->floor.term;
        } else if (r->is_damaged) {
                r->floor_index = durable->last_index;
                r->floor_term = durable->last_term;
        }

        /* [0] is the committed one: where there is none yet, nobody. */
        if (!grow(r->memberships, r->n_memberships_allocated, durable->n_memberships + 1))
                return -ENOMEM;
        if (durable->n_memberships == 0 || durable->memberships[0].index > durable->commit_index)
                r->memberships[r->n_memberships++] = (struct raft_membership){};
        for (size_t i = 0; i < durable->n_memberships; i++)
                r->memberships[r->n_memberships++] = durable->memberships[i];
        rebuild_progress(r);

        r->election_deadline_usec = USEC_INFINITY;
        r->heartbeat_deadline_usec = r->notice_deadline_usec = USEC_INFINITY;
        r->slow_since_usec = r->transfer_deadline_usec = USEC_INFINITY;
        raft_reset_election(r);
        /* A start waits less than silence would: who hears a leader refuses its pre-vote. The only
         * voter waits for nobody: no other can lead. */
        r->election_deadline_usec =
                raft_is_single_voter(r) ? now_usec
                                        : usec_add(now_usec,
                                                   raft_between(r,
                                                                config->election_timeout_usec / 4,
                                                                config->election_timeout_usec));

        raft_regain_trust(r);
        r->cause = RAFT_REASON_START;
        r->actions = (struct raft_actions){ .commit_index = r->commit_index };

        *ret = TAKE_PTR(r);
        return 0;
}

struct raft *raft_free(struct raft *r) {
        if (!r)
                return NULL;

        for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++)
                progress_done(r->progress + i);
        log_runs_done(&r->log);
        mem_free(r->memberships);
        mem_free(r->reads);
        mem_free(r->done_reads);
        mem_free(r->taken_reads);
        mem_free(r->out);
        mem_free(r->out_versions);
        mem_free(r->taken);
        return mem_free(r);
}

/* Time */

/* Thesis 4.2.2: who has no vote any more still stands while that is not committed: it may be the only
 * one whose log is long enough. Its own vote does not count. */
bool raft_may_stand(const struct raft *r) {
        if (r->is_barred)
                return false;

        for (size_t i = 0; i < r->n_memberships; i++) {
                const struct raft_member *k = membership_find(
                        r->memberships + i, r->config.node_id, r->config.incarnation);

                if (k && (k->flags & (RAFT_VOTER | RAFT_VOTER_OLD)))
                        return true;
        }

        return false;
}

static bool may_campaign(const struct raft *r) {
        return r->role != RAFT_LEADER && raft_may_stand(r) && raft_is_trusted(r) &&
               !r->is_truncating && !r->is_installing && r->saved_version == r->hardstate_version;
}

static usec_t election_due(const struct raft *r) {
        const bool waits = r->is_reluctant && r->role == RAFT_FOLLOWER;

        return MAX(usec_add(r->election_deadline_usec, waits ? r->config.election_timeout_usec : 0),
                   r->leader == 0 ? r->patient_until_usec : 0);
}

void raft_set_reluctant(struct raft *r, bool is_reluctant) {
        r->is_reluctant = is_reluctant;
}

void raft_set_barred(struct raft *r, bool is_barred) {
        r->is_barred = is_barred;
}

/* A member that does not stand: no campaign ends what it knows of a leader that went silent. */
static bool may_forget_leader(const struct raft *r) {
        return r->role == RAFT_FOLLOWER && r->leader != 0 && raft_self_position(r) >= 0 &&
               !(raft_may_stand(r) && raft_is_trusted(r));
}

usec_t raft_deadline(const struct raft *r) {
        usec_t t;

        assert(r);

        t = raft_reads_deadline(r);
        if (r->role != RAFT_LEADER)
                return may_campaign(r) || may_forget_leader(r) ? MIN(t, election_due(r)) : t;

        /* Alone there is nobody to send heartbeats to; but the only member may be who takes over. */
        if (raft_latest_membership(r)->n > 1 || raft_self_position(r) < 0)
                t = MIN(t, r->heartbeat_deadline_usec);
        t = MIN(t, r->notice_deadline_usec);
        t = MIN(t, r->transfer_deadline_usec);
        if (r->config.slow_disk_usec > 0)
                t = MIN(t, usec_add(r->slow_since_usec, r->config.slow_disk_usec));
        return t;
}

bool raft_has_quorum_contact(const struct raft *r, usec_t now_usec) {
        bool has[RAFT_MEMBERS_MAX];
        const struct raft_membership *m = raft_latest_membership(r);
        int self = raft_self_position(r);

        for (unsigned i = 0; i < m->n; i++)
                has[i] = (int) i == self || raft_member_is_heard(r, r->progress + i, now_usec);
        return membership_has_quorum(m, has);
}

/* Nobody ran here for a while: that the others were silent is not known yet. What a read rests on
 * is asked anew, so that nothing is served because of this. */
static void forgive(struct raft *r, usec_t late_usec) {
        if (r->role == RAFT_LEADER)
                for (unsigned i = 0; i < raft_latest_membership(r)->n; i++) {
                        struct progress *p = r->progress + i;

                        /* Who has been heard since is silent from now on, no later. */
                        p->heard_usec = MIN(usec_add(p->heard_usec, late_usec), r->now_usec);
                }
        else if (!raft_is_single_voter(r))
                r->election_deadline_usec =
                        MAX(r->election_deadline_usec,
                            usec_add(r->now_usec, r->config.heartbeat_usec / 2));
}

static void tick_leader(struct raft *r) {
        if (r->now_usec >= r->heartbeat_deadline_usec) {
                /* Thesis 6.2: who cannot reach a majority does not lead. */
                if (!raft_has_quorum_contact(r, r->now_usec)) {
                        raft_become_follower(r, r->term, 0, 0);
                        return;
                }
                raft_reads_on_heartbeat_due(r);
                raft_send_heartbeats(r);
        }
        if (r->now_usec >= r->notice_deadline_usec)
                raft_send_notices(r);
        if (r->now_usec >= r->transfer_deadline_usec)
                raft_transfer_end(r, -ETIMEDOUT); /* thesis 3.10 */
        raft_transfer_if_slow(r);
}

void raft_tick(struct raft *r, usec_t now_usec) {
        usec_t deadline;

        assert(r);

        deadline = raft_deadline(r);
        r->now_usec = now_usec;
        if (deadline < now_usec && now_usec - deadline > r->config.election_timeout_usec / 4)
                forgive(r, now_usec - deadline);

        raft_reads_expire(r);
        if (r->role == RAFT_LEADER)
                tick_leader(r);
        else if (may_campaign(r) && now_usec >= election_due(r))
                raft_start_campaign(r);
        else if (may_forget_leader(r) && now_usec >= election_due(r))
                raft_become_follower(r, r->term, 0, 0);
}

void raft_campaign(struct raft *r, usec_t now_usec) {
        r->now_usec = now_usec;
        if (r->leader == 0 && r->role != RAFT_CANDIDATE && may_campaign(r)) {
                r->cause = RAFT_REASON_SPLIT;
                raft_start_campaign(r);
        }
}

/* Messages in */

bool raft_is_ours(const struct raft *r, const struct raft_message *m) {
        return m->group == r->config.group && m->to == r->config.node_id &&
               m->to_incarnation == r->config.incarnation && m->from != 0 &&
               (m->from != r->config.node_id || m->from_incarnation != r->config.incarnation) &&
               m->term > 0 && m->term <= RAFT_TERM_MAX && m->kind > 0 &&
               m->kind < _RAFT_MESSAGE_KIND_MAX &&
               (m->flags & ~(unsigned) _RAFT_MESSAGE_FLAGS_ALL) == 0;
}

/* Of an older term: who sent it learns that there is a newer one. Without this, somebody whose term
 * is ahead would never come back (thesis 3.3). */
void raft_refuse_leader(struct raft *r, const struct raft_message *m) {
        struct raft_message a = raft_answer_to(
                r, m->kind == RAFT_APPEND ? RAFT_APPEND_ANSWER : RAFT_HEARTBEAT_ANSWER, m);

        a.flags = RAFT_REFUSED;
        raft_send(r, &a);
}

void raft_on_message(struct raft *r, usec_t now_usec, const struct raft_message *m) {
        int i;

        assert(r);
        assert(m);

        r->now_usec = now_usec;
        if (!raft_is_ours(r, m))
                return;

        switch (m->kind) {
        case RAFT_PRE_VOTE:
        case RAFT_VOTE:
                raft_handle_vote(r, m);
                return;
        case RAFT_HEARTBEAT:
                if (m->term < r->term)
                        raft_refuse_leader(r, m);
                else if (raft_follow(r, m))
                        raft_handle_heartbeat(r, m);
                return;
        default:
                break;
        }

        /* The rest is said by members only; somebody who was removed moves nobody (thesis 4.2.3). */
        i = raft_member_position(r, m->from, m->from_incarnation);
        if (m->kind == RAFT_TIMEOUT_NOW && m->term == r->term) {
                raft_handle_timeout_now(r, m); /* its leader may be one that goes (4.2.2) */
                return;
        }
        if (i < 0)
                return;
        if (m->kind == RAFT_PRE_VOTE_ANSWER && !(m->flags & RAFT_REFUSED)) {
                raft_handle_vote_answer(r, m); /* the term is the one that was asked for */
                return;
        }
        if (m->term > r->term) {
                raft_become_follower(r, m->term, 0, 0);
                if (m->kind == RAFT_PRE_VOTE_ANSWER || m->kind == RAFT_VOTE_ANSWER)
                        raft_retry_election(r);
                return;
        }
        if (m->term < r->term)
                return;

        if (r->role == RAFT_LEADER)
                r->progress[i].heard_usec = now_usec;
        switch (m->kind) {
        case RAFT_PRE_VOTE_ANSWER:
        case RAFT_VOTE_ANSWER:
                raft_handle_vote_answer(r, m);
                break;
        case RAFT_APPEND_ANSWER:
                if (r->role == RAFT_LEADER)
                        raft_handle_append_answer(r, (unsigned) i, m);
                break;
        case RAFT_HEARTBEAT_ANSWER:
                if (r->role == RAFT_LEADER)
                        raft_handle_heartbeat_answer(r, (unsigned) i, m);
                break;
        case RAFT_READ_INDEX:
                raft_handle_read_index(r, m);
                break;
        case RAFT_READ_INDEX_ANSWER:
                raft_handle_read_index_answer(r, m);
                break;
        default:
                break;
        }
}

void raft_on_link_down(struct raft *r, usec_t now_usec, uint64_t node_id) {
        assert(r);

        r->now_usec = now_usec;
        if (r->role == RAFT_LEADER) {
                if (r->is_transferring && r->transfer_node_id == node_id)
                        raft_transfer_end(r, -ETIMEDOUT);
                for (unsigned i = 0; i < raft_latest_membership(r)->n; i++)
                        if (r->progress[i].node_id == node_id) {
                                const usec_t heard_usec = r->progress[i].heard_usec;

                                raft_wake(r, r->progress + i);
                                r->progress[i].heard_usec = heard_usec;
                        }
        } else if (r->leader == node_id && node_id != 0) {
                raft_reads_fail(r);
                raft_election_link_down(r, node_id);
        }
}

void raft_on_link_up(struct raft *r, usec_t now_usec, uint64_t node_id) {
        assert(r);

        r->now_usec = now_usec;
        if (r->role != RAFT_LEADER) {
                raft_ask_again(r, node_id);
                return;
        }
        for (unsigned i = 0; i < raft_latest_membership(r)->n; i++) {
                struct progress *p = r->progress + i;

                if (p->node_id != node_id || p->state == RAFT_SNAPSHOT)
                        continue;
                progress_probe(p, now_usec);
                /* Nothing is known of it, and it may have nearly all: from the end, then. */
                if (p->match_index == 0)
                        p->next_index = r->log.last_index + 1;
        }
}

/* Proposals */

bool raft_wants(const struct raft *r, struct raft_proposal *ret) {
        assert(r);
        assert(ret);

        if (r->role != RAFT_LEADER)
                return false;

        if (!r->has_noop) {
                ret->kind = RAFT_PROPOSE_NOOP;
                return true;
        }
        if (!raft_change_wants(r, &ret->membership))
                return false;
        ret->kind = RAFT_PROPOSE_MEMBERSHIP;
        return true;
}

int raft_propose(struct raft *r,
                 const struct raft_proposal *p,
                 uint64_t *ret_index,
                 uint64_t *ret_term) {
        enum raft_proposal_kind kind = p ? p->kind : RAFT_PROPOSE_NORMAL;
        int k;

        assert(r);
        assert(ret_index);
        assert(ret_term);

        if (r->role != RAFT_LEADER)
                return -EAGAIN; /* I5 */
        if (r->has_noop != (kind != RAFT_PROPOSE_NOOP))
                return -EBUSY; /* I5 */
        if (kind == RAFT_PROPOSE_NORMAL && raft_change_wants(r, NULL))
                return -EBUSY;
        if (r->is_transferring && kind != RAFT_PROPOSE_NOOP)
                return -EBUSY; /* thesis 3.10 */

        k = log_runs_reserve(&r->log, 1);
        if (k < 0)
                return k;
        if (kind == RAFT_PROPOSE_MEMBERSHIP) {
                assert(r->commit_index >= r->term_start_index);              /* I8 */
                assert(raft_latest_membership(r)->index <= r->commit_index); /* I8 */
                r->was_changed = r->actions.membership_changed;
                k = raft_push_membership(r, r->log.last_index + 1, &p->membership);
                if (k < 0)
                        return k;
        }

        log_runs_append(&r->log, r->term);
        for (unsigned i = 0; r->quiet != RAFT_QUIET_NONE && i < raft_latest_membership(r)->n; i++)
                raft_wake(r, r->progress + i);
        if (kind == RAFT_PROPOSE_NOOP) {
                assert(r->log.last_index == r->term_start_index); /* I5 */
                r->has_noop = true;
        }
        assert(r->log.last_index >= r->term_start_index); /* I5 */
        *ret_index = r->log.last_index;
        *ret_term = r->term;
        return 0;
}

void raft_withdraw(struct raft *r, uint64_t index) {
        assert(r);
        assert(r->role == RAFT_LEADER);
        assert(index == r->log.last_index);
        assert(index >= r->term_start_index);
        assert(r->persisted_index < index);
        assert(r->commit_index < index);

        /* First: who is a member again is probed from its end. */
        log_runs_truncate(&r->log, index - 1);
        if (raft_latest_membership(r)->index == index) {
                raft_pop_memberships(r, index - 1);
                /* Nobody has seen it: whoever looks again at every change would try it again at once, for
                 * ever, where the log has no room. */
                r->actions.membership_changed = r->was_changed;
        }
        if (index == r->term_start_index)
                r->has_noop = false;
}

/* What the owner has carried out */

/* An election takes one save on the candidate, and then one on the voters. If the disks are too slow to fit that into
 * an election timeout, each campaign would be ended by the next. So a member whose last two saves were slow leaves time
 * for the election, and enough of a spread that one candidate comes first. One stall changes nothing. */
static void note_save(struct raft *r) {
        const usec_t t = r->config.election_timeout_usec;
        const usec_t took_usec = MIN(usec_sub(r->now_usec, r->save_begun_usec), 8 * t);
        const usec_t usec = MIN(took_usec, r->last_save_usec);

        r->last_save_usec = took_usec;
        r->patient_until_usec =
                usec > t / 2 ? usec_add(r->now_usec, raft_between(r, 2 * usec, 8 * usec)) : 0;
}

void raft_on_hardstate_saved(struct raft *r, usec_t now_usec) {
        int self;

        assert(r);
        assert(r->saving_version > 0);

        r->now_usec = now_usec;
        r->saved_version = r->saving_version;
        r->saving_version = 0;
        note_save(r);
        if (r->role != RAFT_CANDIDATE || r->saved_version != r->hardstate_version)
                return;

        /* I2: our own vote counts from now on. */
        self = raft_self_position(r);
        if (self >= 0)
                r->progress[self].is_granted = true;
        raft_count_votes(r);
}

void raft_on_persisted(struct raft *r, usec_t now_usec, uint64_t index) {
        uint64_t acknowledged;

        assert(r);

        r->now_usec = now_usec;
        if (r->is_installing) { /* I7: what is about to go is not acknowledged any more */
                r->synced_index = MAX(r->synced_index, index);
                return;
        }
        /* What was written before a truncation may be reported after it began. */
        if (r->is_truncating)
                index = MIN(index, r->log.last_index);
        assert(index <= r->log.last_index);
        if (index <= r->persisted_index)
                return;

        acknowledged = MIN(r->persisted_index, r->verified_index);
        r->persisted_index = index;
        if (r->role == RAFT_LEADER) {
                if (r->slow_since_usec != USEC_INFINITY && index >= r->slow_index) {
                        r->slow_since_usec = index < r->commit_index ? now_usec : USEC_INFINITY;
                        r->slow_index = r->commit_index;
                }
                raft_advance_commit(r);
                return;
        }

        raft_regain_trust(r);
        raft_follower_commit(r);
        if (r->leader != 0 && MIN(r->persisted_index, r->verified_index) > acknowledged)
                raft_answer_append(r);
}

void raft_on_truncated(struct raft *r, usec_t now_usec) {
        assert(r);
        assert(r->is_truncating);

        r->now_usec = now_usec;
        r->is_truncating = false;
        if (r->role == RAFT_FOLLOWER && r->leader != 0)
                raft_answer_append(r);
}

void raft_on_full(struct raft *r, usec_t now_usec) {
        usec_t t;

        assert(r);

        r->now_usec = now_usec;
        if (r->role == RAFT_LEADER && r->has_noop) {
                /* It was a change of members. Whether it is wanted is judged anew; the way out of a joint
                 * membership is tried again, but not at once: who leaves would be probed anew each time, and
                 * count as heard. */
                r->has_target = false;
                r->change_after_usec = usec_add(now_usec, 4 * r->config.election_timeout_usec);
                return;
        }
        if (raft_is_single_voter(r))
                return;

        if (r->role == RAFT_LEADER)
                raft_become_follower(r, r->term, 0, 0);
        t = r->config.election_timeout_usec;
        r->election_deadline_usec = usec_add(now_usec, raft_between(r, 2 * t, 3 * t));
}

void raft_on_damaged(struct raft *r, usec_t now_usec) {
        const uint64_t last_term = log_runs_last_term(&r->log);

        assert(r->role != RAFT_LEADER);

        r->now_usec = now_usec;
        if (r->role != RAFT_FOLLOWER)
                raft_become_follower(r, r->term, 0, 0);
        /* What it has, it may have acknowledged, and votes by it (I9). */
        if (!r->is_damaged &&
            is_less(r->floor_term, r->floor_index, last_term, r->log.last_index)) {
                r->floor_index = r->log.last_index;
                r->floor_term = last_term;
        }
        r->is_damaged = true;
}

void raft_on_loss(struct raft *r) {
        assert(r);
        assert(r->role == RAFT_FOLLOWER);

        r->is_overruled = true;
}

int raft_on_sound(struct raft *r,
                  usec_t now_usec,
                  const struct raft_membership *committed,
                  uint64_t commit_term) {
        assert(r);
        assert(r->is_damaged);
        assert(committed->index <= r->commit_index);

        if (log_runs_begin(&r->log, r->commit_index, commit_term) < 0)
                return -ENOMEM;

        r->now_usec = now_usec;
        if (committed->index > r->memberships[0].index) {
                r->memberships[0] = *committed;
                rebuild_progress(r);
        }
        r->is_damaged = r->is_overruled = false;
        if (!is_less(log_runs_last_term(&r->log),
                     r->log.last_index,
                     r->floor_term,
                     r->floor_index)) /* I9 */
                r->floor_index = r->floor_term = 0;
        raft_regain_trust(r);
        raft_reset_election(r);
        return 0;
}

bool raft_may_install(const struct raft *r, uint64_t index, uint64_t term) {
        uint64_t here;

        assert(r);

        if (r->role != RAFT_FOLLOWER || index == 0 ||
            (index < r->commit_index && !r->is_overruled) || term > RAFT_TERM_MAX)
                return false;
        if (r->is_damaged)
                return true;
        return index > r->persisted_index || log_runs_term(&r->log, index, &here) < 0 ||
               here != term;
}

/* What may have been acknowledged beyond such a snapshot, where all up to @held_index is on disk, or
 * may be (I9). */
static void floor_behind(const struct raft *r,
                         uint64_t held_index,
                         uint64_t index,
                         uint64_t term,
                         struct raft_floor *ret) {
        struct raft_floor f = { .index = r->floor_index, .term = r->floor_term };
        uint64_t held_term;

        /* Where the term is not known any more, it is committed, and so in the snapshot. */
        if (!r->is_damaged && log_runs_term(&r->log, held_index, &held_term) == 0 &&
            is_less(f.term, f.index, held_term, held_index))
                f = (struct raft_floor){ .index = held_index, .term = held_term };
        if (index >= f.index || !is_less(term, index, f.term, f.index))
                f = (struct raft_floor){};
        f.is_blind = (r->cannot_vote || r->is_new) &&
                     (r->trusted_from_index == 0 || index < r->trusted_from_index);
        f.is_new = f.is_blind && r->is_new;
        *ret = f;
}

void raft_begin_install(struct raft *r, uint64_t index, uint64_t term, struct raft_floor *ret) {
        assert(r);
        assert(ret);
        assert(raft_may_install(r, index, term));

        floor_behind(r, r->persisted_index, index, term, ret);
        r->has_install_floor = ret->index > 0 || ret->is_blind;
        r->is_installing = true;
        r->synced_index = 0;
}

void raft_on_install_refused(struct raft *r, usec_t now_usec) {
        assert(r);
        assert(r->is_installing);

        r->is_installing = r->has_install_floor = false;
        raft_on_persisted(r, now_usec, MIN(r->synced_index, r->log.last_index));
        raft_follower_commit(r);
}

void raft_on_installed(struct raft *r,
                       usec_t now_usec,
                       uint64_t index,
                       uint64_t term,
                       const struct raft_membership *m) {
        struct raft_floor floor;

        assert(r);
        assert(r->role == RAFT_FOLLOWER);
        assert(index >= r->commit_index || r->is_overruled); /* I3 */
        assert(membership_check(m) == 0);
        assert(m->index <= index);

        r->now_usec = now_usec;
        /* Thesis 5.1: the whole log goes. What it had on disk beyond the snapshot may have been
         * acknowledged, though: until it is here again, it is voted for as if it were (I9). */
        floor_behind(r, r->persisted_index, index, term, &floor);
        r->floor_term = floor.term;
        r->floor_index = floor.index;
        r->floor_is_saved = r->floor_is_saved || r->has_install_floor;
        r->has_install_floor = false;
        r->is_installing = false;

        if (r->is_overruled)
                r->leader_commit_index = index;
        r->is_damaged = r->is_overruled = false;
        r->is_truncating = false;
        r->actions.truncate = false;
        log_runs_replace(&r->log, index, term);
        r->persisted_index = r->verified_index = r->commit_index = index;
        r->leader_commit_index = MAX(r->leader_commit_index, index);
        r->memberships[0] = *m;
        r->n_memberships = 1;
        rebuild_progress(r);
        if (term > r->term)
                raft_become_follower(r, term, 0, 0);
        raft_regain_trust(r);
        if (r->role == RAFT_FOLLOWER && r->leader != 0)
                raft_answer_append(r);
}

/* Actions */

static void take_messages(struct raft *r) {
        size_t n = 0;

        while (n < r->n_out && r->out_versions[n] <= r->saved_version) /* I1 */
                n++;
        if (n == 0)
                return;

        if (grow(r->taken, r->n_taken_allocated, n)) {
                memcpy(r->taken, r->out, n * sizeof(struct raft_message));
                r->actions.messages = r->taken;
                r->actions.n_messages = n;
        }
        memmove(r->out, r->out + n, (r->n_out - n) * sizeof(struct raft_message));
        memmove(r->out_versions, r->out_versions + n, (r->n_out - n) * sizeof(uint64_t));
        r->n_out -= n;
}

void raft_take_actions(struct raft *r, struct raft_actions *ret) {
        assert(r);
        assert(ret);

        if (r->saving_version == 0 && r->saved_version != r->hardstate_version) {
                r->saving_version = r->hardstate_version;
                r->save_begun_usec = r->now_usec;
                r->actions.save_hardstate = true;
                r->actions.term = r->term;
                r->actions.vote = r->vote;
                r->actions.vote_incarnation = r->vote_incarnation;
                r->actions.forget_floor = !r->floor_is_saved && raft_is_trusted(r);
                r->actions.set_blind = r->is_rolled_back;
        }
        take_messages(r);
        if (r->n_done_reads > 0) {
                struct raft_read_done *done = r->done_reads;
                size_t n_allocated = r->n_done_reads_allocated;

                r->actions.reads = done;
                r->actions.n_reads = r->n_done_reads;
                r->done_reads = r->taken_reads;
                r->n_done_reads_allocated = r->n_taken_reads_allocated;
                r->n_done_reads = 0;
                r->taken_reads = done;
                r->n_taken_reads_allocated = n_allocated;
        }
        r->actions.commit_index = r->commit_index;

        *ret = r->actions;
        r->actions = (struct raft_actions){};
}

/* What it knows */

enum raft_role raft_role(const struct raft *r) {
        return r->role;
}

const char *raft_role_name(enum raft_role role) {
        assert(role < _RAFT_ROLE_MAX);
        return role_names[role];
}

uint64_t raft_term(const struct raft *r) {
        return r->term;
}

uint64_t raft_leader(const struct raft *r) {
        return r->leader;
}

uint64_t raft_commit_index(const struct raft *r) {
        return r->commit_index;
}

uint64_t raft_last_index(const struct raft *r) {
        return r->log.last_index;
}

uint64_t raft_term_start_index(const struct raft *r) {
        return r->role == RAFT_LEADER ? r->term_start_index : 0;
}

const struct raft_membership *raft_membership(const struct raft *r) {
        return raft_latest_membership(r);
}

const struct raft_membership *raft_committed_membership(const struct raft *r) {
        return r->memberships;
}

bool raft_is_transferring(const struct raft *r) {
        return r->is_transferring;
}

unsigned raft_n_members(const struct raft *r) {
        return raft_latest_membership(r)->n;
}

const char *raft_progress_state_name(enum raft_progress_state state) {
        assert(state < _RAFT_PROGRESS_STATE_MAX);
        return state_names[state];
}

void raft_member_status(const struct raft *r, unsigned i, struct raft_member_status *ret) {
        const struct progress *p = r->progress + i;

        assert(i < raft_n_members(r));
        assert(ret);

        *ret = (struct raft_member_status){ .member = raft_latest_membership(r)->members[i] };
        if (r->role != RAFT_LEADER)
                return;

        if ((int) i == raft_self_position(r)) {
                ret->state = RAFT_REPLICATE;
                ret->match_index = r->persisted_index;
                ret->next_index = r->log.last_index + 1;
                ret->commit_index = r->commit_index;
                ret->heard_usec = r->now_usec;
                ret->is_active = true;
                ret->votes = raft_is_trusted(r);
                return;
        }
        ret->state = p->state;
        ret->match_index = p->match_index;
        ret->next_index = p->next_index;
        ret->commit_index = p->commit_index;
        ret->heard_usec = p->heard_usec;
        ret->is_active = raft_member_is_heard(r, p, r->now_usec);
        ret->wants_snapshot = p->wants_snapshot;
        ret->votes = p->votes;
        ret->inflight_bytes = p->inflight_bytes;
        ret->window_bytes = p->window_bytes ?: r->config.window_bytes;
}
