/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard's life, and what Raft and the log say to each other. Invariants I1 to I8 are those of
 * shard.h. What proposals mean, and who may make them, is not here.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "base/newer.h"
#include "log/checkpoint.h"
#include "log/recovery.h"

/* ---- Failing ---- */

void shard_fail(struct shard *s, int error, const char *what) {
        if (s->has_failed)
                return;

        s->has_failed = true; /* I5 */
        s->is_ready = false;
        io_timer_cancel(s->io, &s->flush);
        io_timer_cancel(s->io, &s->apply_more);
        io_timer_cancel(s->io, &s->release);
        io_timer_cancel(s->io, &s->election);
        io_timer_cancel(s->io, &s->reads_due);
        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_FATAL_DISK,
              FIELDS(FIELD_SHARD(s->number), FIELD_ERROR(error)),
              "Shard %" PRIu64 " failed, so the node is stopping: %s: %s",
              s->number,
              what,
              storage_strerror(error));
        s->events->on_fatal(s->userdata, error, what);
}

/* ---- What is known ---- */

bool shard_is_leader(const struct shard *s) {
        return s->raft && !s->has_failed && s->led_term != 0 && raft_role(s->raft) == RAFT_LEADER &&
               raft_term(s->raft) == s->led_term;
}

bool shard_is_established(const struct shard *s) {
        return shard_is_writable(s) ||
               (shard_is_leader(s) && raft_term_start_index(s->raft) != 0 &&
                (s->state->index >= raft_term_start_index(s->raft) || BUG(EARLY_LEADER)));
}

bool shard_is_alone(const struct shard *s) {
        return s->raft && raft_is_voter(s->raft) && !shard_has_others(s);
}

bool shard_is_busy(const struct shard *s) {
        return s->checkpoint_job || s->apply_load || s->look || s->mend || s->install ||
               !list_is_empty(&s->senders);
}

bool shard_knows_its_end(const struct shard *s) {
        return !s->has_gap && !s->report.tail_is_damaged;
}

bool shard_is_cut_off(const struct shard *s) {
        return s->raft && shard_has_others(s) &&
               (vitals_no_quorum_usec(&s->vitals, io_now(s->io)) >= SHARD_CUT_OFF_USEC ||
                (!shard_is_leader(s) && !list_is_empty((struct list *) &s->arrived)) ||
                s->waits_for_repair || s->cannot_apply);
}

bool shard_is_synced(struct shard *s) {
        return shard_log_sync(s->log) != 0; /* or there is nothing to wait for: it has failed */
}

bool shard_is_quiet(const struct shard *s) {
        return list_is_empty(&s->unappended) &&
               (!s->is_ready || tail_last_index(&s->tail) <= s->state->index);
}

bool shard_hand_over(struct shard *s) {
        assert(s);

        if (!s->has_handed_over && shard_is_leader(s) && !shard_is_alone(s)) {
                s->has_handed_over = true;
                (void) shard_transfer_for(
                        s, /* target= */ 0, RAFT_REASON_STOPPING); /* or they elect one */
        }
        return !shard_is_leader(s) || !raft_is_transferring(s->raft);
}

/* ---- What Raft wants ---- */

static void trace_gap(const struct shard *s) {
        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number)),
              "Shard %" PRIu64
              " has corrupt entries, so its next offsets are unknown: it rejects all appends",
              s->number);
}

/* Another leads, or nobody does: what was proposed here may still be committed, or not. */
static void shard_lose_leadership(struct shard *s) {
        s->led_term = 0;
        s->is_ready = false;
        s->has_lost_quorum = raft_leader(s->raft) == 0;
        shard_senders_done(s); /* what they have read may go */
        shard_give_up_proposals(s, -ESTALE);
}

static void shard_on_role(struct shard *s) {
        const bool is_leader = raft_role(s->raft) == RAFT_LEADER;

        vitals_on_leader(&s->vitals, io_now(s->io), raft_leader(s->raft) != 0);
        if (raft_leader(s->raft) != 0)
                s->has_lost_quorum = false;
        if (s->led_term != 0 && (!is_leader || raft_term(s->raft) != s->led_term))
                shard_lose_leadership(s);
        if (is_leader && s->led_term == 0) {
                assert(list_is_empty(&s->unappended));   /* I8 */
                assert(s->head.partitions.n_nodes == 0); /* I8 */
                s->led_term = raft_term(s->raft);
        }
}

static bool shard_become_ready_if(struct shard *s) {
        if (s->is_ready || !shard_is_established(s) ||
            (s->events->may_be_ready && !s->events->may_be_ready(s->userdata, s)))
                return false;

        s->is_ready = true; /* I8 */
        trace(s->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_LEADER_ELECTED,
              FIELDS(FIELD_SHARD(s->number), FIELD_TERM(raft_term(s->raft))),
              "Node %" PRIu64 " leads shard %" PRIu64 " in term %" PRIu64 ", because %s",
              raft_leader(s->raft),
              s->number,
              raft_term(s->raft),
              raft_term_reason(s->raft));
        s->events->on_ready(s->userdata, s);
        retention_check(s->retention);
        return true;
}

/* What is borrowed from Raft is done with first: whatever follows may call it. */
static int shard_take_actions(struct shard *s, struct raft_actions *a) {
        raft_take_actions(s->raft, a);
        for (size_t i = 0; s->transport && i < a->n_messages; i++)
                s->transport->send(s->transport->userdata, a->messages + i);
        shard_reads_confirm(s, a->reads, a->n_reads);
        if (a->election_cause)
                vitals_on_election(&s->vitals, a->election_cause);
        if (a->save_hardstate && a->forget_floor)
                shard_log_forget_floor(s->log);
        if (a->save_hardstate && a->set_blind)
                shard_log_set_blind(s->log);
        return a->save_hardstate
                       ? shard_log_save_hardstate(s->log, a->term, a->vote, a->vote_incarnation)
                       : 0;
}

/* Others wait for heartbeats: no disk may hold them up. */
static void shard_shield_loop(struct shard *s) {
        shard_log_set_off_loop(s->log, !shard_is_alone(s));
}

static void shard_act_once(struct shard *s) {
        struct raft_actions a;
        unsigned changes;
        int r;

        r = shard_take_actions(s, &a);
        if (a.role_changed)
                shard_on_role(s);
        if (a.membership_changed) {
                shard_shield_loop(s);
                shard_senders_on_membership(s);
        }
        if (r >= 0 && a.truncate)
                r = shard_truncate(s, a.truncate_to);
        if (r < 0) {
                shard_fail(s, r, "cannot write the log");
                return;
        }

        shard_apply_committed(s);
        if (s->has_failed)
                return;
        cleaner_on_applied(s->cleaner);
        changes = (a.role_changed ? SHARD_ROLE : 0) |
                  (a.membership_changed ? SHARD_MEMBERSHIP : 0) |
                  (a.is_removed ? SHARD_REMOVED : 0) | (a.snapshot_due ? SHARD_SNAPSHOT_DUE : 0) |
                  (a.transfer_ended ? SHARD_TRANSFER_ENDED : 0);
        if (a.transfer_ended)
                s->transfer_result = a.transfer_result;
        if (shard_become_ready_if(s))
                changes |= SHARD_ROLE;
        if (changes != 0 && s->events->on_changed)
                s->events->on_changed(s->userdata, s, changes);
        shard_reads_tell(s);
        shard_append_more(s);
        shard_trim(s);
        shard_checkpoint_if_due(s);
        shard_repair(s);
        shard_heal(s);
}

void shard_act(struct shard *s) {
        s->must_act = true;
        if (s->is_acting)
                return;

        s->is_acting = true;
        while (s->must_act && !s->has_failed) {
                s->must_act = false;
                shard_act_once(s);
        }
        s->is_acting = false;
        if (s->has_failed)
                return;

        if (raft_deadline(s->raft) != USEC_INFINITY &&
            io_timer_set(s->io, &s->election, raft_deadline(s->raft)) < 0)
                shard_fail(s, -ENOMEM, "out of memory");
        shard_send_more(s);
}

void shard_tick(struct shard *s) {
        assert(s);

        if (s->has_failed || !s->raft || io_now(s->io) < raft_deadline(s->raft))
                return;
        raft_tick(s->raft, io_now(s->io));
        shard_act(s);
}

static void shard_on_election(struct io_timer *t, void *userdata) {
        struct shard *s = userdata;

        (void) t;
        raft_tick(s->raft, io_now(s->io));
        shard_act(s);
        if (s->events->on_tick)
                s->events->on_tick(s->userdata);
        s->events->on_event_done(s->userdata);
}

/* ---- From the other members ---- */

/* Whether it comes from who leads, or has all that we had and needs our vote: so we are not alone. A
 * removed one that has not heard of it is neither. */
static bool shard_is_called_by(const struct shard *s, const struct raft_message *m) {
        const uint64_t last_term = shard_log_last_term(s->log);

        if (m->kind == RAFT_PRE_VOTE || m->kind == RAFT_VOTE)
                return m->log_term > last_term ||
                       (m->log_term == last_term && m->index >= shard_log_last_index(s->log));
        return m->kind == RAFT_HEARTBEAT;
}

static void shard_wake(struct shard *s, const struct raft_message *m) {
        trace(s->tracer,
              LOG_INFO,
              /* message_id= */ NULL,
              FIELDS(FIELD_SHARD(s->number)),
              "Node %" PRIu64 " also has a replica of shard %" PRIu64
              ", which the corrupt local log does not record",
              m->from,
              s->number);
        s->raft = TAKE_PTR(s->sleeping_raft);
        s->cannot_apply = true; /* a start has applied what is good */
        shard_start(s);
}

void shard_on_message(struct shard *s, const struct raft_message *m) {
        usec_t full_usec;

        assert(s);
        assert(m);

        if (!s->has_failed && s->sleeping_raft && shard_is_called_by(s, m))
                shard_wake(s, m);
        if (s->has_failed || !s->raft || m->kind == RAFT_APPEND)
                return;
        full_usec = m->kind == RAFT_HEARTBEAT_ANSWER && s->transport && s->transport->full_since
                            ? s->transport->full_since(
                                      s->transport->userdata, m->from, m->from_incarnation)
                            : 0;
        if (full_usec > 0)
                raft_on_full_wire(s->raft, io_now(s->io), m->from, m->from_incarnation, full_usec);
        raft_on_message(s->raft, io_now(s->io), m);
        shard_act(s);
}

void shard_on_link(struct shard *s, uint64_t node_id, bool is_up) {
        assert(s);

        if (s->has_failed || !s->raft)
                return;
        if (is_up)
                raft_on_link_up(s->raft, io_now(s->io), node_id);
        else {
                member_set_forget(&s->damaged, node_id); /* it may be repaired meanwhile */
                raft_on_link_down(s->raft, io_now(s->io), node_id);
        }
        shard_act(s);
}

void shard_on_room(struct shard *s) {
        assert(s);
        shard_send_more(s);
}

void shard_on_shipped(
        struct shard *s, uint64_t node_id, uint64_t incarnation, bool is_ok, uint64_t index) {
        assert(s);

        if (s->has_failed || !s->raft)
                return;
        raft_snapshot_done(s->raft, io_now(s->io), node_id, incarnation, is_ok, index);
        shard_act(s);
}

int shard_change(struct shard *s, const struct raft_membership *target) {
        int r;

        assert(s);
        assert(target);

        if (s->has_failed || !s->raft)
                return -EAGAIN;
        r = raft_change(s->raft, io_now(s->io), target);
        shard_act(s);
        return r;
}

void shard_campaign(struct shard *s) {
        if (s->has_failed || !s->raft)
                return;
        raft_campaign(s->raft, io_now(s->io));
        shard_act(s);
}

int shard_transfer(struct shard *s, uint64_t target) {
        return shard_transfer_for(s, target, RAFT_REASON_REQUESTED);
}

int shard_transfer_for(struct shard *s, uint64_t target, enum raft_reason reason) {
        int r;

        assert(s);

        if (s->has_failed || !s->raft)
                return -EAGAIN;
        r = raft_transfer_for(s->raft, io_now(s->io), target, reason);
        shard_act(s);
        return r;
}

/* ---- From the log ---- */

static void on_log_synced(void *userdata, uint64_t index) {
        struct shard *s = userdata;

        if (s->has_failed || !s->raft)
                return;

        raft_on_persisted(s->raft, io_now(s->io), index); /* I7 */
        shard_tell_persisted(s, index);
        shard_act(s);
        s->settled_durable_index = shard_log_durable_index(s->log) == index ? index : 0;
        s->events->on_event_done(s->userdata);
}

static void on_log_durable(void *userdata, uint64_t durable_index) {
        struct shard *s = userdata;

        /* Return if on_log_synced() has already ended the event for this index. That is the usual
         * case, because a group commit is written and synced in one step. */
        if (durable_index == s->settled_durable_index && !s->checkpoint_job && s->mark_index == 0) {
                s->settled_durable_index = 0;
                return;
        }
        checkpoint_resume(s->checkpoint_job, s->log);
        shard_checkpoint_marked(s);
        s->events->on_event_done(s->userdata);
}

static void on_log_hardstate_saved(void *userdata) {
        struct shard *s = userdata;

        if (s->has_failed || !s->raft)
                return;

        raft_on_hardstate_saved(s->raft, io_now(s->io));
        shard_act(s);
        s->events->on_event_done(s->userdata);
}

static void on_log_truncated(void *userdata, uint64_t last_index) {
        struct shard *s = userdata;

        (void) last_index;
        if (s->has_failed || !s->raft)
                return;

        s->n_truncations++;
        raft_on_truncated(s->raft, io_now(s->io));
        if (shard_log_damaged_index(s->log) > 0 && !shard_is_damaged(s))
                shard_take_damage(s,
                                  shard_log_damaged_index(s->log)); /* what stays was read anew */
        shard_act(s);
        s->events->on_event_done(s->userdata);
}

static void on_log_drained(void *userdata) {
        struct shard *s = userdata;

        if (!s->has_failed && s->raft)
                shard_act(s);
        s->events->on_event_done(s->userdata);
}

static void on_log_installed(void *userdata, int r, const struct recovery_report *report) {
        shard_on_log_installed(userdata, r, report);
}

static void on_log_failed(void *userdata, int error, const char *what) {
        struct shard *s = userdata;

        shard_fail(s, error, what);
        s->events->on_event_done(s->userdata);
}

static void on_log_rolled(void *userdata, uint64_t last_index) {
        struct shard *s = userdata;

        if (s->events->on_rolled)
                s->events->on_rolled(s->userdata, s, last_index);
        if (!s->has_failed)
                retention_check(s->retention);
        cleaner_check(s->cleaner);
        s->events->on_event_done(s->userdata);
}

static const struct shard_log_events log_events = {
        .on_synced = on_log_synced,
        .on_durable = on_log_durable,
        .on_rolled = on_log_rolled,
        .on_hardstate_saved = on_log_hardstate_saved,
        .on_truncated = on_log_truncated,
        .on_installed = on_log_installed,
        .on_drained = on_log_drained,
        .on_failed = on_log_failed,
};

/* ---- Life ---- */

static int shard_load_checkpoint(struct shard *s) {
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        unsigned n_bad = 0;
        int r;

        r = checkpoint_load(s->io, s->dir, s->number, &c, &n_bad);
        if (r < 0)
                return r;
        if (n_bad > 0)
                trace(s->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(s->number), FIELD_FILE(s->dir)),
                      "Skipped %u corrupt checkpoint(s) of shard %" PRIu64,
                      n_bad,
                      s->number);
        if (r == 0)
                return 0;

        r = state_decode(s->state, c.body, c.body_bytes);
        if (r < 0)
                return r;

        s->checkpoint_log_start_index = s->state->log_start_index;
        s->state->index = s->checkpoint_index = s->hash_index = c.index;
        s->checkpoint_hash = checkpoint_hash(&c);
        s->checkpoint_body_bytes = c.body_bytes;
        s->state->term = c.term;
        s->state->time_ms = c.append_time_ms;
        return checkpoint_before(s->io, s->dir, s->number, c.index, &s->previous_checkpoint_index);
}

/* Nothing is missing at the log's beginning but what was to go. What lies behind the checkpoint has
 * been noticed by the log itself. */
static void shard_check_start(struct shard *s) {
        const uint64_t from_index =
                MAX(s->state->log_start_index, shard_log_store(s->log)->last_index) + 1;
        const uint64_t first_index = shard_log_first_index(s->log);

        if (first_index <= from_index || from_index > s->checkpoint_index)
                return;

        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(from_index), FIELD_FILE(s->dir)),
              "The log of shard %" PRIu64 " starts at entry %" PRIu64
              ", but should start at entry %" PRIu64 " or earlier: a file is missing",
              s->number,
              first_index,
              from_index);
        s->report.n_damaged_regions += first_index <= s->checkpoint_index + 1;
        s->cannot_heal = true;
        s->report.first_damaged_index = from_index;
}

/* Reports the files of the store that a start found missing or corrupt. */
static void shard_check_store(struct shard *s) {
        const struct store *store = shard_log_store(s->log);

        for (size_t i = 0; i < store->n_packs; i++)
                if (store->packs[i]->health == PACK_UNREADABLE)
                        trace(s->tracer,
                              LOG_ERR,
                              DRMQ_MESSAGE_CORRUPTION_FOUND,
                              FIELDS(FIELD_SHARD(s->number), FIELD_FILE(store->packs[i]->path)),
                              "Pack %s, with the messages of entries %" PRIu64 " to %" PRIu64
                              ", is missing or corrupt",
                              store->packs[i]->path,
                              store->packs[i]->info.first_index,
                              store->packs[i]->info.last_index);
        if (!store->is_lost)
                return;

        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_FILE(s->dir)),
              "The manifest of shard %" PRIu64
              " is missing or corrupt, so its packs cannot be read",
              s->number);
        s->report.n_damaged_regions++;
        s->report.first_damaged_index = 1;
        s->cannot_heal = true;
}

/* What a start finds of entries that may still be questioned. */
struct stored {
        struct shard *shard;
        struct raft_run *runs; /* mem_free() */
        size_t n_runs;
        struct raft_membership *memberships; /* mem_free() */
        size_t n_memberships;
        uint64_t next_index; /* that is read next */
        bool has_gap;
};

static void stored_done(struct stored *st) {
        mem_free(st->runs);
        mem_free(st->memberships);
}

/* What is not committed yet, as far as anybody here knows, is in memory from the start on. Return:
 * 0; -ENOMEM. */
static int shard_push_stored(struct shard *s, const struct entry *e) {
        _cleanup_(entry_room_done) struct entry_room room = {};
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        struct slice hold;
        struct proposal *p;
        struct entry copy;
        size_t n;
        int r;

        r = entry_size(e, &n);
        assert(r >= 0); /* it comes from a log */
        b = buf_new(n);
        if (!b || tail_reserve(&s->tail) < 0)
                return -ENOMEM;
        entry_encode(e, ENTRY_SALT_WIRE, b->data);
        r = entry_decode_into(b->data, n, ENTRY_SALT_WIRE, ENTRY_VERIFY_HEADER, &room, &copy, &n);
        if (r < 0)
                return r;
        hold = slice_of(b, b->data, n);
        p = proposal_new_arrived(&copy, hold);
        slice_done(&hold);
        if (!p)
                return -ENOMEM;
        tail_push(&s->tail, p);
        return 0;
}

static int stored_note(void *userdata, const struct entry *e) {
        struct stored *st = userdata;
        struct shard *s = st->shard;
        int r;

        st->has_gap = st->has_gap || e->index != st->next_index;
        st->next_index = e->index + 1;
        if (st->has_gap)
                return 0;
        r = shard_push_stored(s, e);
        /* The last ones, as many as fit: what is appended goes on from them. Those before are read
         * when they are committed. */
        while (s->tail.n > 1 && s->tail.n_bytes > s->tail_bytes)
                tail_drop(&s->tail, tail_first_index(&s->tail));
        return r;
}

/* Return: 0; -ENOMEM; -EBADMSG. */
static int
stored_add_membership(struct stored *st, uint64_t index, const uint8_t *body, size_t n_bytes) {
        struct raft_membership *m = st->memberships + st->n_memberships;
        int r;

        r = membership_decode(body, n_bytes, m);
        if (r < 0)
                return r;

        m->index = index;
        st->n_memberships++;
        return 0;
}

/* The log names what was committed some time ago; what a checkpoint has is committed too. */
static uint64_t shard_stored_commit(const struct shard *s) {
        return MIN(MAX(shard_log_commit_index(s->log), s->state->index),
                   shard_log_last_index(s->log));
}

/* Runs from the commit index on, the last membership that is applied, and those behind it. */
static int shard_read_stored(struct shard *s, struct stored *st) {
        const uint64_t commit_index = shard_stored_commit(s);
        const uint64_t first_index = shard_log_first_index(s->log);
        const uint64_t last_index = shard_log_last_index(s->log);
        _cleanup_(log_tail_freep) struct log_tail *t = NULL;
        int r;

        r = shard_log_tail(s->log, &t);
        if (r < 0)
                return r;
        st->shard = s;
        st->runs = new (struct raft_run, t->n_runs + 2);
        st->memberships = new (struct raft_membership, t->n_memberships + 2);
        if (!st->runs || !st->memberships)
                return -ENOMEM;

        /* What the log cannot say any more of the last entry that is applied, the state can. */
        if (t->n_runs > 0 && t->runs[0].first_index > commit_index && commit_index > 0 &&
            s->state->index == commit_index)
                st->runs[st->n_runs++] = (struct raft_run){
                        .first_index = commit_index,
                        .term = s->state->term,
                };
        for (size_t i = 0; i < t->n_runs; i++)
                if (st->n_runs == 0 || t->runs[i].term != st->runs[st->n_runs - 1].term)
                        st->runs[st->n_runs++] = (struct raft_run){
                                .first_index = t->runs[i].first_index,
                                .term = t->runs[i].term,
                        };
        if (s->late_membership.n > 0)
                st->memberships[st->n_memberships++] = s->late_membership;
        else if (s->state->membership)
                /* Its entry may be one that was lost: who the others are is known all the same. */
                r = stored_add_membership(st,
                                          MIN(s->state->membership_index, last_index),
                                          s->state->membership,
                                          s->state->membership_bytes);
        for (size_t i = 0; r >= 0 && i < t->n_memberships; i++)
                if (t->memberships[i].index >
                    MAX(s->state->membership_index, s->late_membership.index))
                        r = stored_add_membership(st,
                                                  t->memberships[i].index,
                                                  t->memberships[i].body,
                                                  t->memberships[i].n_bytes);
        if (r < 0)
                return r;

        st->next_index = MAX(commit_index + 1, first_index);
        if (last_index > commit_index)
                r = shard_log_replay(s->log, st->next_index, last_index, stored_note, st);
        st->has_gap =
                st->has_gap || (last_index > commit_index &&
                                (st->next_index <= last_index || first_index > commit_index + 1));
        return r;
}

/* A directory of an older build: its log is its node's alone. */
static void shard_assume_alone(const struct shard *s, struct stored *st) {
        st->memberships[0] = (struct raft_membership){
                .n = 1,
                .members = { { .node_id = s->node_id,
                               .incarnation = s->incarnation,
                               .flags = RAFT_VOTER } },
        };
        st->n_memberships = 1;
}

static bool stored_has_others(const struct shard *s, const struct stored *st) {
        for (size_t i = 0; i < st->n_memberships; i++)
                if (shard_names_others(s, st->memberships + i))
                        return true;
        return st->n_memberships == 0;
}

static int shard_make_raft(struct shard *s, const struct shard_config *config) {
        _cleanup_(stored_done) struct stored st = {};
        struct log_floor floor;
        bool is_asleep;
        uint64_t term;
        int r;

        shard_log_floor(s->log, &floor);
        term = MAX(shard_log_term(s->log), shard_log_last_term(s->log));
        r = shard_read_stored(s, &st);
        if (r < 0)
                return r;
        /* Where something is missing, that may be what would name the others. Who is blind has others. */
        if (st.n_memberships == 0 && !floor.is_blind &&
            (config->is_alone_by_default ||
             (shard_log_last_index(s->log) > 0 && !s->has_gap && !st.has_gap)))
                shard_assume_alone(s, &st);

        if (st.has_gap && !s->has_gap) {
                /* the state is whole, what comes behind it is not */
                tail_truncate(&s->tail, 0);
                s->has_gap = true;
        }
        if (s->has_gap)
                trace_gap(s);
        /* Without Raft nothing is proposed; what is good is served. */
        is_asleep = (s->has_gap || s->report.tail_is_damaged) && !stored_has_others(s, &st);
        s->heals = shard_is_damaged(s) && !s->report.tail_is_damaged && !s->cannot_heal &&
                   !st.has_gap && stored_has_others(s, &st) && s->events->wants_entry;

        r = raft_new(
                &(struct raft_config){
                        .group = s->number,
                        .node_id = s->node_id,
                        .incarnation = s->incarnation,
                        .election_timeout_usec = config->election_timeout_usec != 0
                                                         ? config->election_timeout_usec
                                                         : RAFT_ELECTION_TIMEOUT_USEC_DEFAULT,
                        .heartbeat_usec = config->heartbeat_usec != 0 ? config->heartbeat_usec
                                                                      : RAFT_HEARTBEAT_USEC_DEFAULT,
                        .slow_disk_usec = RAFT_SLOW_DISK_USEC_DEFAULT,
                        .window_bytes = config->window_bytes != 0 ? config->window_bytes
                                                                  : RAFT_WINDOW_BYTES_DEFAULT,
                        .window_appends = RAFT_WINDOW_APPENDS_DEFAULT,
                        .seed = BUG(OWN_CLOCK) ? now_monotonic_usec() : io_random_u64(s->io),
                        .tracer = s->tracer,
                },
                &(struct raft_durable){
                        .term = MAX(term, floor.term),
                        .vote = shard_log_vote(s->log),
                        .vote_incarnation = shard_log_vote_incarnation(s->log),
                        .last_index = shard_log_last_index(s->log),
                        .last_term = shard_log_last_term(s->log),
                        .commit_index = shard_stored_commit(s),
                        .runs = st.runs,
                        .n_runs = st.n_runs,
                        .memberships = st.memberships,
                        .n_memberships = st.n_memberships,
                        /* Alone, what is bad in the middle is served around. */
                        .is_damaged =
                                shard_is_damaged(s) && (is_asleep || stored_has_others(s, &st)),
                        .cannot_vote = s->report.cannot_vote,
                        .floor = { .index = floor.index,
                                   .term = floor.term,
                                   .is_blind = floor.is_blind,
                                   .is_new = floor.is_new },
                },
                io_now(s->io),
                is_asleep ? &s->sleeping_raft : &s->raft);
        return is_asleep && r == -EINVAL ? 0 : r; /* then what is good is served, no more */
}

int shard_new(struct io *io,
              const struct shard_config *config,
              const struct shard_events *events,
              void *userdata,
              struct shard **ret) {
        _cleanup_(recovered_freep) struct recovered *recovered = config->recovered;
        _cleanup_(shard_freep) struct shard *s = NULL;
        int r;

        assert(io);
        assert(config);
        assert(events);
        assert(ret);

        s = new0(struct shard, 1);
        if (!s)
                return -ENOMEM;

        s->io = io;
        s->number = config->number;
        s->node_id = config->node_id;
        s->incarnation = config->incarnation;
        s->checkpoint_bytes = config->checkpoint_bytes;
        s->window_bytes = config->window_bytes;
        s->tail_bytes = config->tail_bytes != 0 ? config->tail_bytes : TAIL_BYTES_DEFAULT;
        s->transport = config->transport;
        s->clock = config->clock;
        s->tracer = config->tracer;
        s->events = events;
        s->userdata = userdata;
        s->next_ticket = 1;
        s->next_read_token = io_random_u64(io);
        tail_init(&s->tail);
        list_init(&s->arrived);
        list_init(&s->unappended);
        waiters_init(&s->waiters);
        waiters_init(&s->persisted_waiters);
        watches_init(&s->watches);
        watches_init(&s->member_watches);
        list_init(&s->reads);
        list_init(&s->senders);
        vitals_init(&s->vitals, io_now(io));
        shard_timers_init(s);
        s->election = (struct io_timer){ .on_timer = shard_on_election, .userdata = s };
        s->reads_due = (struct io_timer){ .on_timer = shard_on_reads_due, .userdata = s };

        r = state_new(&s->state);
        if (r < 0)
                return r;
        head_init(&s->head, s->state);
        r = retention_new(s, &config->retention, &s->retention);
        if (r >= 0)
                r = cleaner_new(s, &config->cleaner, config->segment_bytes, &s->cleaner);
        if (r < 0)
                return r;
        s->dir = mem_strdup(config->dir);
        if (!s->dir)
                return -ENOMEM;

        r = shard_log_open(io,
                           &(struct shard_log_config){
                                   .dir = s->dir,
                                   .shard = s->number,
                                   .segment_bytes = config->segment_bytes,
                                   .group_bytes = config->group_bytes,
                                   .append_budget_bytes = config->append_budget_bytes,
                                   .sync_usec = config->sync_usec,
                                   .reserve_bytes = config->reserve_bytes,
                                   .direct_mode = config->direct_mode,
                                   .journal = config->journal,
                                   .buffers = config->buffers,
                                   .rows = config->rows,
                                   .tracer = s->tracer,
                                   .recovered = TAKE_PTR(recovered),
                           },
                           &log_events,
                           s,
                           &s->log,
                           &s->report);
        if (r < 0)
                return r;
        /* Now: the log may have put another one into place. */
        r = shard_load_checkpoint(s);
        if (r < 0)
                return r;
        if (s->checkpoint_index > shard_log_last_index(s->log) && !s->report.tail_is_damaged)
                return -EBADMSG; /* a checkpoint is of what was on disk: the log has lost its end */

        r = shard_apply_stored(s, shard_log_commit_index(s->log));
        if (r < 0)
                return r;
        shard_check_start(s);
        shard_check_store(s);
        r = shard_make_raft(s, config);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(s);
        return 0;
}

void shard_start(struct shard *s) {
        assert(s);

        if (!s->raft)
                return;
        shard_shield_loop(s);
        shard_act(s);
}

void shard_resume(struct shard *s) {
        if (s->raft && !s->has_failed && !s->is_ready)
                shard_act(s);
}

void shard_set_retention(struct shard *s, const struct retention_limits *limits) {
        assert(s);
        retention_set_limits(s->retention, limits);
}

void shard_prepare_stop(struct shard *s) {
        assert(s);
        s->is_stopping = true;
}

struct shard *shard_free(struct shard *s) {
        struct shard_read *read;
        struct proposal *p;

        if (!s)
                return NULL;

        s->has_failed = true; /* nothing is proposed from here on */
        /* I3: who waits frees what is its own. */
        waiters_tell(&s->persisted_waiters, 0, UINT64_MAX, -ECANCELED);
        waiters_tell(&s->waiters, 0, UINT64_MAX, -ECANCELED);
        while ((read = list_pop(&s->reads, struct shard_read, link)))
                read->on_done(read, -ECANCELED);
        s->checkpoint_job = checkpoint_cancel(s->checkpoint_job);
        s->apply_load = load_cancel(s->apply_load);
        s->look = shard_look_cancel(s->look);
        s->mend = log_mend_cancel(s->mend);
        shard_senders_free(s);
        s->cleaner = cleaner_free(s->cleaner);
        s->retention = retention_free(s->retention);
        io_timer_cancel(s->io, &s->flush);
        io_timer_cancel(s->io, &s->apply_more);
        io_timer_cancel(s->io, &s->release);
        io_timer_cancel(s->io, &s->election);
        io_timer_cancel(s->io, &s->reads_due);
        while ((p = list_pop(&s->arrived, struct proposal, link)))
                proposal_free(p);
        while ((p = list_pop(&s->unappended, struct proposal, link)))
                proposal_free(p);
        tail_done(&s->tail);
        watches_done(&s->watches);
        watches_done(&s->member_watches);

        s->log = shard_log_free(s->log);
        s->install = shard_install_free(s->install);
        s->raft = raft_free(s->raft);
        s->sleeping_raft = raft_free(s->sleeping_raft);
        if (s->state) {
                head_clear(&s->head);
                s->state = state_free(s->state);
        }
        mem_free(s->activities);
        mem_free(s->dir);
        return mem_free(s);
}
