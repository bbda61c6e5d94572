/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A log that was received as files takes the place of ours, or of its end, and its state that of ours,
 * while readers and Raft go on. What is verified, and by whom, is core/repair/ship-sink.h; how files change
 * places is log/install.h. The invariants are those of shard.h, and
 *
 *  J1  Log, state and Raft change together, in one event: nobody sees the one without the others.
 *  J2  Until then, all is as it was: what is committed is applied and read, votes are given.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"

struct shard_install {
        struct shard_snapshot snapshot; /* its state is owned */
        struct raft_membership membership;
        /* What Raft wants of the log meanwhile. */
        bool truncates;
        uint64_t truncate_to;
};

struct shard_install *shard_install_free(struct shard_install *i) {
        if (!i)
                return NULL;

        state_free(i->snapshot.state);
        return mem_free(i);
}

bool shard_is_damaged(const struct shard *s) {
        assert(s);
        return s->has_gap || s->report.n_damaged_regions > 0 || s->report.tail_is_damaged;
}

bool shard_may_lose_entries(const struct shard *s) {
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        return stats.weak_index > 0 || stats.sync_interval_usec > 0;
}

uint64_t shard_sound_index(const struct shard *s) {
        assert(s);
        if (shard_is_damaged(s) || !s->raft)
                return 0;

        return MIN(raft_commit_index(s->raft), shard_log_durable_index(s->log));
}

/* The membership that the state names; without one, what Raft knows to be committed. Return: 0;
 * -EBADMSG. */
static int
find_membership(const struct shard *s, const struct state *state, struct raft_membership *ret) {
        int r;

        if (!state->membership) {
                *ret = *raft_committed_membership(s->raft);
                return ret->n > 0 ? 0 : -EBADMSG;
        }
        r = membership_decode(state->membership, state->membership_bytes, ret);
        if (r < 0)
                return r;

        ret->index = state->membership_index;
        return 0;
}

int shard_install(struct shard *s, struct shard_snapshot *snapshot) {
        _cleanup_(shard_install_freep) struct shard_install *i = NULL;
        struct raft_floor floor;
        int r;

        assert(s);
        assert(snapshot->state);
        assert(snapshot->state->index == snapshot->last_index);

        if (s->has_failed || !s->raft)
                return -EIO;
        if (s->install || s->checkpoint_job || s->is_acting || raft_role(s->raft) != RAFT_FOLLOWER)
                return -EAGAIN;
        if (!raft_may_install(s->raft, snapshot->last_index, snapshot->last_term))
                return -ESTALE;
        if (!cleaner_yield(s->cleaner))
                return -EAGAIN;

        i = new0(struct shard_install, 1);
        if (!i)
                return -ENOMEM;
        r = find_membership(s, snapshot->state, &i->membership);
        if (r < 0)
                return r;
        raft_begin_install(s->raft, snapshot->last_index, snapshot->last_term, &floor);
        r = shard_log_install(s->log,
                              snapshot->last_index,
                              snapshot->last_term,
                              snapshot->joins,
                              shard_is_damaged(s),
                              &(struct log_floor){ .index = floor.index,
                                                   .term = floor.term,
                                                   .is_blind = floor.is_blind,
                                                   .is_new = floor.is_new });
        if (r < 0) {
                raft_on_install_refused(s->raft, io_now(s->io));
                return r == -EBUSY ? -EAGAIN : r;
        }

        i->snapshot = *snapshot;
        snapshot->state = NULL;
        s->install = TAKE_PTR(i);
        return 0;
}

void shard_stop_for(struct shard *s, int error, const char *what) {
        assert(s);
        shard_fail(s, error, what);
}

void shard_install_truncate(struct shard *s, uint64_t index) {
        s->install->truncates = true;
        s->install->truncate_to = index;
}

/* J1. */
static void take_over(struct shard *s, const struct recovery_report *report) {
        struct shard_snapshot *x = &s->install->snapshot;
        struct proposal *p;

        s->apply_load = load_cancel(s->apply_load);
        shard_senders_done(s);
        while ((p = list_pop(&s->arrived, struct proposal, link)))
                proposal_free(p);
        s->arrived_bytes = 0;
        tail_truncate(&s->tail, 0);
        head_clear(&s->head);

        cluster_replace(&x->state->cluster, &s->state->cluster);
        s->state = state_free(s->state);
        s->state = TAKE_PTR(x->state);
        head_init(&s->head, s->state);
        s->report = *report;
        s->has_gap = false;
        shard_forget_damage(s);
        s->checkpoint_index = s->hash_index = x->checkpoint_index;
        s->previous_checkpoint_index = 0;
        s->checkpoint_hash = x->checkpoint_hash;
        s->checkpoint_log_start_index = x->checkpoint_log_start_index;
        s->mark_index = 0;
        s->mark_in_flight = false;
        shard_log_set_commit(s->log, x->last_index);
        raft_on_installed(
                s->raft, io_now(s->io), x->last_index, x->last_term, &s->install->membership);
        watches_wake_all(&s->watches);
}

void shard_on_log_installed(struct shard *s, int r, const struct recovery_report *report) {
        const struct shard_install *i = s->install;
        bool truncates = i->truncates;
        const uint64_t truncate_to = i->truncate_to;

        if (s->has_failed)
                return;
        if (r == 0) {
                take_over(s, report);
                truncates = false; /* Raft has forgotten it */
        } else
                raft_on_install_refused(s->raft, io_now(s->io));

        s->install = shard_install_free(s->install);
        s->install_result = r;
        cleaner_check(s->cleaner);
        if (truncates)
                r = shard_truncate(s, truncate_to);
        if (truncates && r < 0) {
                shard_fail(s, r, "cannot write the log");
                return;
        }
        if (s->events->on_changed)
                s->events->on_changed(s->userdata, s, SHARD_INSTALLED);
        /* What stays was read anew. */
        if (s->install_result == 0 && shard_log_damaged_index(s->log) > 0)
                shard_take_damage(s, shard_log_damaged_index(s->log));
        shard_act(s);
        s->events->on_event_done(s->userdata);
}
