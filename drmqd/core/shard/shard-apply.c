/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Out of the log: committed entries change the state, wake who watches, and tell who waits; marks
 * become checkpoints, at the same index on every replica. The invariants are those of shard.h.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "base/newer.h"
#include "drmqd/core/shard/shard-scrub.h"
#include "log/checkpoint.h"

/* One reading of what is committed and no longer in memory; and how many entries and slices are
 * applied before others have their turn. Both are a millisecond or two: no step of the loop takes
 * longer than 5 ms; but where more is in memory than is to be, it is as much as APPLY_STEPS_MAX. */
#define APPLY_LOAD_BYTES (UINT32_C(256) << 10)
#define APPLY_SLICES_MAX 1024u
#define APPLY_STEPS_MAX UINT64_C(3)
/* A state of this size is encoded on the event loop in a few milliseconds. */
#define CHECKPOINT_COPY_BYTES_MAX (UINT32_C(512) << 10)

/* ---- Checkpoints ---- */

/* Newer ones than that are bad. */
static void shard_go_back_to(struct shard *s, uint64_t index, uint64_t log_start_index) {
        if (index < s->checkpoint_index) {
                s->checkpoint_index = index;
                s->previous_checkpoint_index = 0;
        }
        s->checkpoint_log_start_index = MIN(s->checkpoint_log_start_index, log_start_index);
}

void shard_on_bad_checkpoint(struct shard *s, uint64_t good_index, uint64_t log_start_index) {
        assert(s);

        if (s->has_failed || s->checkpoint_job)
                return; /* that one finds out for itself */
        shard_go_back_to(s, good_index, log_start_index);
        (void) shard_checkpoint(s); /* or with the next one who meets it */
}

/* Whether a replay failed because no intact checkpoint reaches the start of the log. */
static bool lacks_base(const struct shard *s, const struct checkpoint_outcome *o) {
        return o->error == -EBADMSG && !o->is_copy &&
               o->base_index + 1 < shard_log_first_index(s->log);
}

/* Return: as shard_replace_checkpoints(). */
static int shard_rewrite_checkpoint(struct shard *s, const struct checkpoint_outcome *o) {
        int r;

        r = shard_replace_checkpoints(s, o->bad_indexes, (const uint64_t[2]){ o->base_index });
        if (r < 0)
                return r;

        trace(s->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(s->state->index), FIELD_FILE(s->dir)),
              "Shard %" PRIu64 " has no usable checkpoint: writing one from the state in memory",
              s->number);
        return 0;
}

void shard_on_checkpoint(void *userdata, const struct checkpoint_outcome *o) {
        struct shard *s = userdata;

        s->checkpoint_job = NULL;
        if (o->error >= 0) {
                s->previous_checkpoint_index = o->base_index;
                s->checkpoint_index = s->hash_index = o->index;
                s->checkpoint_hash = o->hash;
                s->checkpoint_body_bytes = o->body_bytes;
                histogram_add(&s->checkpoint_usec, o->took_usec);
                s->checkpoint_log_start_index = o->log_start_index;
                trace(s->tracer,
                      LOG_DEBUG,
                      NULL,
                      FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(o->index)),
                      "Shard %" PRIu64 " has a checkpoint at index %" PRIu64,
                      s->number,
                      o->index);
                retention_check(s->retention);
                cleaner_check(s->cleaner);
        } else {
                const bool has_no_base = lacks_base(s, o);
                int r = 0;

                shard_go_back_to(s, o->base_index, o->log_start_index);
                s->n_checkpoint_failures++;
                trace(s->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CHECKPOINT_FAILED,
                      FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(o->index), FIELD_ERROR(o->error)),
                      "Checkpoint of shard %" PRIu64 " at index %" PRIu64 " failed: %s",
                      s->number,
                      o->index,
                      storage_strerror(o->error));
                /* Without a base, the next start would have no state. */
                if (has_no_base)
                        r = shard_rewrite_checkpoint(s, o);
                if (has_no_base && r >= 0) {
                        /* A stop or a backup that waits gets the outcome of the new job. */
                        s->events->on_event_done(s->userdata);
                        return;
                }

                retention_on_checkpoint_failed(s->retention);
                /* -EBUSY: a pending checkpoint tries again, or the log is being replaced. */
                if (has_no_base && r != -EBUSY && !shard_is_damaged(s) && shard_has_others(s))
                        shard_take_damage(s, shard_log_first_index(s->log));
                else if (o->error == -EBADMSG)
                        (void) shard_on_unreadable(s, o->base_index + 1, io_now(s->io));
        }

        shard_checkpoint_marked(s);
        s->events->on_checkpoint(s->userdata, s, o->error);
        s->events->on_event_done(s->userdata);
}

/* What cannot be repaired is applied as far as its headers are good. */
static enum entry_verify shard_verify(const struct shard *s) {
        return shard_has_others(s) ? ENTRY_VERIFY_BATCHES : ENTRY_VERIFY_HEADER;
}

/* Replaying entries that bypassed the page cache would read all of them from the disk again. A small
 * state is copied instead, if nothing is wrong with the replica or its last checkpoint. */
static bool shard_copies_state(const struct shard *s, uint64_t index, uint64_t direct_bytes) {
        return direct_bytes > s->checkpoint_direct_bytes && index == s->state->index &&
               s->checkpoint_body_bytes <= CHECKPOINT_COPY_BYTES_MAX &&
               s->hash_index == s->checkpoint_index && !s->has_gap && !s->cannot_apply &&
               !shard_is_damaged(s) && !shard_is_repairing(s, /* of_checkpoints= */ false);
}

static int shard_begin_checkpoint(struct shard *s, uint64_t index) {
        struct shard_log_stats stats;
        bool copies;

        assert(!s->checkpoint_job);

        shard_log_stats(s->log, &stats);
        copies = s->loss_index > 0 ? index == s->state->index
                                   : shard_copies_state(s, index, stats.direct_bytes);
        s->checkpoint_direct_bytes = stats.direct_bytes;

        return checkpoint_begin(
                s->io,
                s->log,
                &(struct checkpoint_order){
                        .number = s->number,
                        .dir = s->dir,
                        .base_index = s->checkpoint_index,
                        .index = index,
                        .verify = s->loss_index > 0 ? ENTRY_VERIFY_HEADER : shard_verify(s),
                        .state = copies ? s->state : NULL,
                },
                shard_on_checkpoint,
                s,
                &s->checkpoint_job);
}

void shard_checkpoint_marked(struct shard *s) {
        const uint64_t index = s->mark_index;
        int r;

        /* A mark waits for the running job, because replicas compare only checkpoints of the same entry. */
        if (index == 0 || s->has_failed || s->checkpoint_job)
                return;
        if (shard_log_durable_index(s->log) < index) {
                (void) shard_log_sync(s->log); /* on_log_durable(); or the log has failed */
                return;
        }

        s->mark_index = 0;
        s->mark_in_flight = false;
        /* Of what is being replaced there is none to be: it would lie beside what comes. */
        r = s->install || index <= s->checkpoint_index ? 0 : shard_begin_checkpoint(s, index);
        if (r < 0) {
                retention_on_checkpoint_failed(s->retention);
                s->events->on_checkpoint(s->userdata, s, r);
        }
}

int shard_checkpoint(struct shard *s) {
        struct shard_log_stats stats;
        struct proposal *p;

        assert(s);

        if (s->mark_in_flight || s->mark_index != 0 || s->checkpoint_job)
                return -EBUSY;
        if (!s->raft || s->has_failed || s->install || s->state->index <= s->checkpoint_index)
                return 1;
        if (!shard_is_leader(s)) {
                if (shard_is_damaged(s))
                        return 1;
                /* Only who leads logs a mark: it is of what is applied here. */
                s->mark_index = s->state->index;
                shard_checkpoint_marked(s);
                return 0;
        }
        if (!s->is_ready)
                return 1;

        p = proposal_new(ENTRY_CHECKPOINT_MARK, 0);
        if (!p)
                return -ENOMEM;

        shard_log_stats(s->log, &stats);
        s->marked_bytes = stats.bytes_since_open;
        s->mark_in_flight = true;
        shard_propose(s, p, shard_append_time_ms(s), NULL, NULL);
        return 0;
}

void shard_checkpoint_if_due(struct shard *s) {
        if (!s->is_ready || s->mark_in_flight || s->checkpoint_job)
                return;

        if (shard_log_bytes_since_open(s->log) - s->marked_bytes >= s->checkpoint_bytes)
                (void) shard_checkpoint(s); /* next time, where memory was short */
}

/* ---- At a start ---- */

struct replay {
        struct shard *shard;
        uint64_t from_index, to_index;
        uint64_t late_index; /* the last that was seen behind what can be applied; 0: all can */
        bool is_alone;       /* nobody has what is bad: what is behind it is applied all the same */
};

/* What its header does not say of a batch, the state rests on too. */
static bool batches_are_good(const struct entry *e) {
        for (unsigned i = 0; i < e->n_slices; i++) {
                struct batch_view v;

                if (batch_view_init(e->slices[i].batch, e->slices[i].batch_bytes, &v) < 0 ||
                    batch_verify(&v) < 0)
                        return false;
        }
        return true;
}

/* The last membership that was seen. */
static struct raft_membership replayed_membership(const struct shard *s) {
        struct raft_membership m = s->late_membership;

        if (m.n == 0 && s->state->membership)
                (void) membership_decode(s->state->membership, s->state->membership_bytes, &m);
        return m;
}

/* Whether the state, as far as it is, names another node: it may have what is bad here. */
static bool state_has_others(const struct shard *s) {
        const struct raft_membership m = replayed_membership(s);

        for (unsigned i = 0; i < m.n && s->events->wants_entry; i++)
                if (m.members[i].node_id != s->node_id)
                        return true;
        return false;
}

/* An entry is missing, or a batch is bad, and what the state would take from it may be: it ends in front of
 * that, and goes on when the entry has been put back (shard_mend()). Until then Raft knows of what is behind
 * it. */
static int shard_replay_late(struct replay *replay, const struct entry *e) {
        struct shard *s = replay->shard;

        s->has_gap = s->has_gap || e->index != replay->late_index + 1;
        replay->late_index = e->index;
        if (e->kind != ENTRY_MEMBERSHIP)
                return 0;
        if (membership_decode(e->body, e->body_bytes, &s->late_membership) < 0)
                return -EBADMSG;
        s->late_membership.index = e->index;
        return 0;
}

static int shard_replay_one(void *userdata, const struct entry *e) {
        struct replay *replay = userdata;
        struct shard *s = replay->shard;
        uint64_t first, last;
        bool is_good;
        int r;

        r = trace_progress(s->tracer,
                           s->number,
                           "applying entries",
                           e->index - replay->from_index,
                           replay->to_index - replay->from_index + 1);
        if (r < 0)
                return r;

        if (entry_is_loss(e, &first, &last))
                trace(s->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_LOSS_ACCEPTED,
                      FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(first)),
                      "The loss of entries %" PRIu64 " to %" PRIu64 " of shard %" PRIu64
                      " was accepted",
                      first,
                      last,
                      s->number);

        if (replay->late_index > 0)
                return shard_replay_late(replay, e);
        is_good = batches_are_good(e);
        if (!replay->is_alone && !s->has_gap &&
            (e->index != s->state->index + 1 || !is_good || shard_pruned_in_vain(s, e)) &&
            state_has_others(s)) {
                replay->late_index = s->state->index;
                return shard_replay_late(replay, e);
        }

        s->n_replayed++;
        if (s->report.n_damaged_regions == 0 && !is_good) {
                s->report.n_damaged_regions++;
                s->report.first_damaged_index = e->index;
        }
        s->has_gap = s->has_gap || e->index != s->state->index + 1;
        s->cannot_heal = s->cannot_heal || s->has_gap;
        r = state_apply(s->state, e); /* I1: asserted there */
        /* A batch does not even say which offsets it takes; or what an entry changes was made by one that
         * is missing. */
        if (r == -EBADMSG && (e->kind == ENTRY_PRODUCE || s->has_gap)) {
                s->has_gap = true;
                return 0;
        }
        return r;
}

/* Whether something waits to be put back, and nobody is left who would vote, or have it. */
static bool replay_waits_for_nobody(const struct replay *replay) {
        const struct raft_membership m = replayed_membership(replay->shard);

        return replay->late_index > 0 && !shard_names_others(replay->shard, &m);
}

int shard_apply_stored(struct shard *s, uint64_t to_index) {
        struct replay replay = {
                .shard = s,
                .from_index = MAX(s->state->index + 1, shard_log_first_index(s->log)),
                .to_index = to_index,
        };
        int r;

        if (s->state->index >= to_index)
                return 0;
        s->has_gap =
                s->has_gap || replay.from_index > s->state->index + 1; /* it begins behind that */
        if (replay.from_index > to_index)
                return 0;

        r = shard_log_replay(s->log, replay.from_index, to_index, shard_replay_one, &replay);
        if (r >= 0 && replay_waits_for_nobody(&replay)) {
                s->has_gap = false;
                s->late_membership = (struct raft_membership){};
                replay.late_index = 0;
                replay.is_alone = true;
                r = shard_log_replay(
                        s->log, s->state->index + 1, to_index, shard_replay_one, &replay);
        }
        s->has_gap = s->has_gap || MAX(s->state->index, replay.late_index) < to_index;
        return r;
}

/* ---- Later ---- */

static void shard_apply_one(struct shard *s, const struct entry *e, uint64_t ticket) {
        const enum entry_kind kind = e->kind;
        const uint64_t index = e->index;
        const size_t n_groups = s->state->groups.by_id.n_nodes;
        const struct moved moved = s->state->moved;
        int r;

        if (shard_pruned_in_vain(s, e) && shard_has_others(s)) {
                shard_revoke_pruning(s);
                return;
        }
        r = state_apply(s->state, e); /* I1: asserted there */
        if (r == -EBADMSG && s->has_gap) {
                s->cannot_apply = true; /* until the log is repaired: it rests on what is missing */
                return;
        }
        if (r < 0) {
                shard_fail(s, r, "an entry cannot be applied");
                return;
        }

        if (ticket != 0) {
                s->applied_ticket = ticket;
                head_applied(&s->head, ticket);
        }
        for (unsigned i = 0; i < e->n_slices; i++)
                watches_wake(&s->watches, e->slices[i].partition_id);
        for (size_t i = 0; i < s->state->transactions.n_released; i++)
                watches_wake(&s->watches, s->state->transactions.released[i]);
        if (kind == ENTRY_ADMIN)
                watches_wake_all(&s->watches);
        /* Deleting a topic removes its groups, whose members must be notified. */
        if (kind == ENTRY_ADMIN && s->state->groups.by_id.n_nodes < n_groups)
                watches_wake_all(&s->member_watches);
        if (kind == ENTRY_CHECKPOINT_MARK) {
                s->mark_index = index;
                shard_checkpoint_marked(s);
        }

        if ((moved.split_id != s->state->moved.split_id || moved.seed != s->state->moved.seed) &&
            s->events->on_changed)
                s->events->on_changed(s->userdata, s, SHARD_SPLIT);
        /* The caller repeats it on the child. Operations of groups have results of their own. */
        if (ticket != 0 && moved.n_strays != s->state->moved.n_strays && kind != ENTRY_GROUP) {
                waiters_tell(&s->persisted_waiters, ticket, ticket, -ESTALE);
                waiters_tell(&s->waiters, ticket, ticket, -ESTALE);
        }
        if (ticket != 0) {
                waiters_tell(&s->persisted_waiters, 0, ticket, 0);
                waiters_tell(&s->waiters, 0, ticket, 0);
        }
        if (s->events->on_groups &&
            (kind == ENTRY_GROUP || !list_is_empty(&s->state->groups.assigned) ||
             !list_is_empty(&s->state->groups.changed) ||
             !list_is_empty(&s->state->groups.trimmed) || s->state->groups.delays.trimmed_id != 0 ||
             !list_is_empty(&s->state->groups.unread) || s->state->groups.delays.n_pending > 0 ||
             s->state->groups.pools.due_ms != INT64_MAX))
                s->events->on_groups(s->userdata, s);
}

static void shard_on_loaded(void *userdata, const struct loaded *loaded) {
        _cleanup_(entry_room_done) struct entry_room room = {};
        struct shard *s = userdata;

        s->apply_load = NULL;
        if (s->has_failed)
                return;
        if (loaded->error < 0) {
                s->cannot_apply = loaded->error == -EBADMSG && shard_has_others(s);
                if (s->cannot_apply)
                        shard_mend(s, s->state->index + 1);
                else
                        shard_fail(s, loaded->error, "the log cannot be applied");
                s->events->on_event_done(s->userdata);
                return;
        }

        s->is_applying = true;
        for (size_t pos = 0; pos < loaded->entries.size && !s->has_failed && !s->cannot_apply;) {
                struct entry e;
                size_t n_bytes;
                int r;

                r = entry_decode_into(loaded->entries.data + pos,
                                      loaded->entries.size - pos,
                                      ENTRY_SALT_WIRE,
                                      ENTRY_VERIFY_HEADER,
                                      &room,
                                      &e,
                                      &n_bytes);
                if (r < 0) {
                        shard_fail(s, r, "the log cannot be applied");
                        break;
                }
                assert(e.index == s->state->index + 1); /* nothing else applies meanwhile */
                shard_apply_one(s, &e, /* ticket= */ 0);
                pos += n_bytes;
        }
        s->is_applying = false;
        shard_act(s);
        s->events->on_event_done(s->userdata);
}

/* What is committed and not in memory is read in a job. */
static void shard_load_committed(struct shard *s, uint64_t to_index) {
        const uint64_t first_index = tail_first_index(&s->tail);
        int r;

        if (first_index > s->state->index) /* else what it holds was applied just now */
                to_index = MIN(to_index, first_index - 1);
        r = load_begin(s->io,
                       s->log,
                       &(struct load_order){
                               .from_index = s->state->index + 1,
                               .to_index = to_index,
                               .max_bytes = APPLY_LOAD_BYTES,
                               .verify = shard_verify(s),
                       },
                       shard_on_loaded,
                       s,
                       &s->apply_load);
        if (r < 0)
                shard_fail(s, r, "out of memory");
}

void shard_apply_committed(struct shard *s) {
        const uint64_t commit_index = BUG(HAND_OUT_EARLY) && shard_is_leader(s)
                                              ? raft_last_index(s->raft)
                                              : raft_commit_index(s->raft);
        const uint64_t to_index = MIN(commit_index, shard_log_written_index(s->log)); /* I1 */
        unsigned n_slices = 0, most;

        if (s->is_applying || s->apply_load || s->cannot_apply || to_index <= s->state->index)
                return;

        /* Who is sent more than it applies would keep all of that in memory. */
        most = APPLY_SLICES_MAX *
               (unsigned) MIN(1 + s->tail.n_bytes / s->tail_bytes, APPLY_STEPS_MAX);
        shard_log_set_commit(s->log, to_index);
        s->is_applying = true;
        while (!s->has_failed && !s->cannot_apply && s->state->index < to_index) {
                struct proposal *p = tail_get(&s->tail, s->state->index + 1);

                if (!p) {
                        shard_load_committed(s, to_index);
                        break;
                }
                /* Not at once: what is due already has its turn before it. */
                if (n_slices >= most) {
                        if (io_timer_set(s->io, &s->apply_more, io_now(s->io)) < 0)
                                shard_fail(s, -ENOMEM, "out of memory");
                        break;
                }
                n_slices += 1 + p->entry.n_slices;
                shard_apply_one(s, &p->entry, p->ticket);
        }
        s->is_applying = false;
}

void shard_on_apply_more(_unused_ struct io_timer *t, void *userdata) {
        struct shard *s = userdata;

        shard_act(s);
        s->events->on_event_done(s->userdata);
}

/* The first index that a follower which keeps up has not been sent. */
static uint64_t shard_unsent_index(const struct shard *s) {
        uint64_t index = UINT64_MAX;

        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;

                raft_member_status(s->raft, i, &m);
                if (m.is_active && m.state != RAFT_SNAPSHOT)
                        index = MIN(index, m.next_index);
        }
        return index;
}

void shard_trim(struct shard *s) {
        uint64_t index = s->state->index;

        if (shard_is_leader(s))
                index = MIN(index, shard_unsent_index(s) - 1);
        tail_drop(&s->tail, index);
        /* Who lags is sent the rest from the log. */
        while (s->tail.n_bytes > s->tail_bytes && s->tail.n > 0 &&
               tail_first_index(&s->tail) <= s->state->index)
                tail_drop(&s->tail, tail_first_index(&s->tail));
}
