/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Damage that is met while the shard runs. Whoever could not read something says so; whether it is the
 * log that is bad is looked at in the background, all of what is committed: a gap in a partition's
 * offsets may also be a loss that was accepted. What is bad is repaired as if a start had found it: by
 * files of the leader (core/repair/ship.h). The invariants are those of shard.h, and
 *
 *  M1  Nothing of the log is touched here; term and vote stay.
 *  M2  Raft hears of damage only when this replica does not lead: a leader hands over first, and leads on
 *      as long as there is nobody to hand over to.
 *  M3  If there is no other voter, no replica can supply the bytes. The log stays as it is, and
 *      the scrubber reports the corruption.
 *  M0  First each bad entry is asked for by itself, of any member, and put back where it stood: nobody
 *      else is concerned. Only where that cannot be is the replica damaged, and the rest holds. What a start
 *      found is put back likewise, but until all of it is, the replica counts as damaged.
 *  M4  Where all replicas are damaged, each somewhere else, none can be repaired by files of another.
 *      They go on with what they have: each entry is still read from those that have it. Each says in its
 *      pings what it is; of one that says nothing it is not known, and is waited for (core/repair/ship.c).
 *      Who leads then asks for each entry that somebody could not read. What cannot be put back here another
 *      one is to lead for; what nobody has is lost.
 *  M5  Who waits to be repaired does not stand, but votes by its last entry (lib/raft/raft.h, I9): where the
 *      others that are there lack that one, nobody can lead. Then it takes part as it is, until somebody leads.
 *      Not where what is bad is not known to be committed: that is what the others may lack.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/shard/shard-scrub.h"

/* A job of it reads no more; others have their turn. */
#define LOOK_BYTES (UINT64_C(4) << 20)
/* So long what was found sound counts as sound. */
#define LOOK_AGAIN_USEC (60 * USEC_PER_SEC)
#define HAND_OVER_AGAIN_USEC (1 * USEC_PER_SEC)
/* The same suspected corruption is reported at most once in this interval, because a reader may
 * keep asking for a gap that is an accepted loss. */
#define SUSPECT_AGAIN_USEC (60 * USEC_PER_SEC)
/* Whoever else can lead does so by then. */
#define UNLED_USEC (5 * USEC_PER_SEC)

struct shard_look {
        struct io_job job;
        struct shard *shard;
        struct log_scan *scan;
        uint64_t last_index;    /* that was good */
        uint64_t checked_index; /* last_index after the last job, for the loop to read */
        /* The same from an entry on that somebody waits for: of one job only, then it goes on. */
        struct log_scan *aside;
        uint64_t aside_index;
        bool is_around; /* what is bad stands around the entries, and cannot be put back */
        bool is_stale;  /* the log is another one by now */
};

struct shard_look *shard_look_cancel(struct shard_look *l) {
        if (!l)
                return NULL;

        io_cancel(l->shard->io, &l->job);
        log_scan_free(l->scan);
        log_scan_free(l->aside);
        return mem_free(l);
}
DEFINE_CLEANUP(struct shard_look *, shard_look_cancel)

bool shard_names_others(const struct shard *s, const struct raft_membership *m) {
        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD) &&
                    (m->members[i].node_id != s->node_id ||
                     m->members[i].incarnation != s->incarnation))
                        return true;
        return false;
}

bool shard_has_others(const struct shard *s) {
        return s->raft && shard_names_others(s, raft_membership(s->raft));
}

static void hand_over(struct shard *s) {
        const usec_t now = io_now(s->io);

        if (raft_is_transferring(s->raft) || now < s->hand_over_usec)
                return;
        s->hand_over_usec = usec_add(now, HAND_OVER_AGAIN_USEC);
        if (raft_transfer_for(s->raft, now, /* target= */ 0, RAFT_REASON_CORRUPTION) >= 0)
                s->must_act = true;
}

void shard_repair(struct shard *s) {
        const usec_t now = io_now(s->io);

        if (s->goes_on && raft_leader(s->raft) != 0) { /* M5 */
                s->goes_on = false;
                s->needs_repair = true;
        }
        if (!s->needs_repair || !shard_has_others(s)) /* M3 */
                return;

        if (raft_role(s->raft) != RAFT_LEADER) {
                s->needs_repair = false;
                s->waits_for_repair = true;
                raft_on_damaged(s->raft, now);
                s->must_act = true;
        } else
                hand_over(s); /* M2 */
}

/* As the log says, or, where it cannot be read there, the state. Reads what is not committed, on the loop: that
 * is little, and such a repair is rare. Return: 0; -ENOMEM. */
static int shard_commit_term(struct shard *s, uint64_t *ret) {
        _cleanup_(log_tail_freep) struct log_tail *t = NULL;
        int r;

        r = shard_log_tail(s->log, &t);
        if (r < 0)
                return r;
        *ret = MAX(s->state->term, UINT64_C(1));
        for (size_t i = 0; i < t->n_runs; i++)
                if (t->runs[i].first_index <= raft_commit_index(s->raft))
                        *ret = t->runs[i].term;
        return 0;
}

/* Raft goes on with the log as it is, and is told what a start may not have seen of what was committed. Return:
 * 0; -ENOMEM. */
static int shard_tell_sound(struct shard *s) {
        struct raft_membership m = {};
        uint64_t term;
        int r;

        r = shard_commit_term(s, &term);
        if (r < 0)
                return r;
        if (s->state->membership &&
            membership_decode(s->state->membership, s->state->membership_bytes, &m) >= 0)
                m.index = MIN(s->state->membership_index, raft_commit_index(s->raft));
        return raft_on_sound(s->raft, io_now(s->io), &m, term);
}

/* It waits no longer, and takes part as it is; @is_unled: until somebody leads (M5). */
static void shard_go_on(struct shard *s, bool is_unled) {
        /* What is to be applied, or the state, must be right. */
        if (!s->waits_for_repair || s->cannot_apply || s->is_overruled || s->has_failed ||
            s->install || shard_tell_sound(s) < 0)
                return; /* we are told again */

        s->waits_for_repair = false;
        s->goes_on = is_unled;
        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CATCH_UP_FAILED,
              FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(s->report.first_damaged_index)),
              "Shard %" PRIu64 " is still corrupt and continues without repair: %s",
              s->number,
              is_unled ? "there is no leader to repair it from"
                       : "the other replicas are also corrupt");
        shard_act(s);
}

void shard_on_unrepaired(struct shard *s) {
        assert(s);
        shard_go_on(s, /* is_unled= */ false);
}

/* Whether no voter could repair another one (M4). */
static bool all_are_damaged(const struct shard *s) {
        const struct raft_membership *m = raft_membership(s->raft);

        for (unsigned i = 0; i < m->n; i++) {
                const struct raft_member *other = m->members + i;
                const bool is_self =
                        other->node_id == s->node_id && other->incarnation == s->incarnation;

                if (other->flags & (RAFT_VOTER | RAFT_VOTER_OLD) &&
                    !(is_self ? shard_is_damaged(s) : member_set_has(&s->damaged, other)))
                        return false;
        }
        return true;
}

void shard_on_damage(struct shard *s, uint64_t node_id, uint64_t incarnation, bool is_damaged) {
        assert(s);

        if (s->has_failed || !s->raft)
                return;
        (void) member_set_note(
                &s->damaged, raft_membership(s->raft), node_id, incarnation, is_damaged);
        if (is_damaged && all_are_damaged(s)) {
                s->needs_repair = s->goes_on = false; /* who leads need not hand over for it */
                shard_on_unrepaired(s);
        } else if (vitals_no_quorum_usec(&s->vitals, io_now(s->io)) >= UNLED_USEC &&
                   s->report.first_damaged_index <= raft_commit_index(s->raft))
                shard_go_on(s, /* is_unled= */ true); /* M5 */
}

/* Whether single entries are put back; else the log is to be replaced. */
static bool may_mend(const struct shard *s) {
        return s->heals || !shard_is_damaged(s);
}

/* What is committed, from an index on; where a start found damage, what is behind that, too. Return: 0;
 * -ENOMEM. */
static int look_begin(struct shard *s, uint64_t from_index);

void shard_take_damage(struct shard *s, uint64_t index) {
        /* It was dropped meanwhile, here and elsewhere. */
        if (index < shard_log_first_index(s->log)) {
                if (may_mend(s) && !s->look)
                        (void) look_begin(s, index); /* or with the next one who meets something */
                return;
        }
        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(index), FIELD_FILE(s->dir)),
              "Entry %" PRIu64 " of shard %" PRIu64
              " has become unreadable: repairing the log from the other replicas",
              index,
              s->number);
        s->report.n_damaged_regions++;
        s->report.first_damaged_index = index;
        s->heals = false;
        s->needs_repair = true;
        shard_act(s);
}

/* ---- One entry (M0) ---- */

/* Nobody is to repair it, and it leads (M4). */
static bool leads_damaged(const struct shard *s) {
        return shard_is_damaged(s) && !s->needs_repair && !s->heals &&
               raft_role(s->raft) == RAFT_LEADER;
}

static bool is_lost(const struct shard *s, uint64_t index) {
        for (unsigned i = 0; i < SHARD_LOST_MAX; i++)
                if (s->lost_indexes[i] == index)
                        return true;
        return false;
}

bool shard_has_given_up(const struct shard *s, uint64_t index) {
        return s->raft && shard_is_damaged(s) &&
               !shard_is_repairing(s, /* of_checkpoints= */ false) &&
               (raft_role(s->raft) != RAFT_LEADER || is_lost(s, index));
}

/* @error: as shard_on_entry(). */
static void shard_on_unmended(struct shard *s, uint64_t index, int error) {
        if (may_mend(s))
                shard_take_damage(s, index);
        else if (error == -ENOENT)
                s->lost_indexes[s->n_lost++ % SHARD_LOST_MAX] = index;
        else if (error != -ENOTCONN && leads_damaged(s)) {
                /* Who leads then has it: else they would hand over to each other for ever. */
                hand_over(s);
                shard_act(s);
        }
}

static void on_mended(void *userdata, int r) {
        struct shard *s = userdata;
        const uint64_t index = s->mend_index;

        s->mend = NULL;
        s->mend_index = 0;
        if (r == -EIO)
                shard_fail(s, r, "cannot write a repaired entry");
        if (s->has_failed || index == 0)
                return; /* the log is another one */

        if (r < 0)
                shard_on_unmended(s, index, -EAGAIN);
        else {
                s->n_mended++;
                trace(s->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(index), FIELD_FILE(s->dir)),
                      "Entry %" PRIu64 " of shard %" PRIu64
                      " was unreadable and has been repaired from another replica",
                      index,
                      s->number);
                if (s->cannot_apply && may_mend(s)) {
                        s->cannot_apply = false;
                        shard_act(s);
                } else if (may_mend(s) && !s->look)
                        (void) look_begin(s, index); /* or with the next one who meets something */
        }
        s->events->on_event_done(s->userdata);
}

void shard_on_entry(struct shard *s, uint64_t index, const struct slice *bytes, int error) {
        int r = -EAGAIN;

        assert(s);

        if (s->has_failed || s->mend_index != index || s->mend)
                return;
        if (bytes && !s->install)
                r = shard_log_mend(s->log, *bytes, ENTRY_SALT_WIRE, on_mended, s, &s->mend);
        if (r >= 0)
                return;
        s->mend_index = 0;
        shard_on_unmended(s, index, bytes ? -EAGAIN : error);
}

void shard_mend(struct shard *s, uint64_t index) {
        if (s->mend_index != 0)
                return; /* it is met again, behind that one */
        /* What is not committed here may be another entry elsewhere. */
        if (may_mend(s) && !s->install && index <= shard_log_commit_index(s->log) &&
            s->events->wants_entry && s->events->wants_entry(s->userdata, s, index))
                s->mend_index = index;
        else
                shard_take_damage(s, index);
}

/* Reports possible corruption at entry @index, or anywhere in the log if @index is 0. The scrubber
 * then checks the files until it has a result, and reports what is corrupt. */
static void report_suspect(struct shard *s, uint64_t index) {
        const uint64_t first_index = shard_log_first_index(s->log);

        if (!s->events->on_suspect ||
            (index == s->doubted_index && io_now(s->io) < s->suspected_usec))
                return;
        s->doubted_index = index;
        s->suspected_usec = usec_add(io_now(s->io), SUSPECT_AGAIN_USEC);
        s->events->on_suspect(s->userdata,
                              s,
                              index ?: first_index,
                              index ?: MAX(first_index, shard_log_written_index(s->log)));
}

/* ---- All of it ---- */

/* Return: 0 all that is left is good; 1 there is more to be read; -EBADMSG; -ENOMEM. */
static int look_run(struct io_job *job) {
        struct shard_look *l = CONTAINER_OF(job, struct shard_look, job);
        struct log_scan *scan = l->aside ? l->aside : l->scan;
        uint64_t *last_index = l->aside ? &l->aside_index : &l->last_index;
        const uint64_t end_bytes = log_scan_bytes_read(scan) + LOOK_BYTES;
        struct entry e;
        int r;

        while (log_scan_bytes_read(scan) < end_bytes) {
                r = log_scan_next(scan, &e);
                if (r <= 0)
                        return r;
                l->is_around = log_scan_has_searched(scan);
                if (l->is_around)
                        return -EBADMSG;
                *last_index = e.index;
        }
        return 1;
}

static void shard_has_healed(struct shard *s) {
        if (!s->heals)
                return;

        s->heals = false;
        s->sound_usec = 0; /* only the end of the log was looked at */
        /* It is what stands around the entries, and cannot be put back; or there is no memory. */
        if (s->n_mended == 0 || shard_tell_sound(s) < 0) {
                shard_take_damage(s, s->report.first_damaged_index);
                return;
        }
        s->has_gap = false;
        s->report.n_damaged_regions = 0;
        s->report.first_damaged_index = 0;
        shard_log_forget_damage(s->log);
        shard_act(s);
}

/* Up to there; where a start found damage, what is not committed, too. */
static uint64_t look_end_index(const struct shard *s) {
        const uint64_t written_index = shard_log_written_index(s->log);

        return s->heals ? written_index : MIN(shard_log_commit_index(s->log), written_index);
}

/* At most every other job is one aside: it comes to its end, whoever waits for what. */
static void look_go_on(struct shard_look *l) {
        const bool was_aside = l->aside;
        struct shard *s = l->shard;
        const uint64_t index = s->awaited_index;

        l->aside = log_scan_free(l->aside);
        l->checked_index = l->last_index;
        if (!was_aside && index > 0) {
                s->awaited_index = 0;
                l->aside_index = index - 1;
                if (index >= shard_log_first_index(s->log) && index <= look_end_index(s))
                        (void) shard_log_scan(s->log, /* or when it is met again */
                                              index,
                                              look_end_index(s),
                                              ENTRY_VERIFY_BATCHES,
                                              &l->aside);
        }
        io_submit(s->io, IO_LANE_BACKGROUND, &l->job);
}

static void look_done(struct io_job *job, int r) {
        struct shard_look *l = CONTAINER_OF(job, struct shard_look, job);
        const uint64_t index = (l->aside ? l->aside_index : l->last_index) + 1;
        const bool is_stale = l->is_stale, is_around = l->is_around;
        struct shard *s = l->shard;

        if (s->has_failed)
                return;
        if ((r > 0 || (r == 0 && l->aside)) && !is_stale) {
                look_go_on(l);
                return;
        }

        if (l->aside) { /* it had not come so far: what it was for is not known to be sound yet */
                s->looks_behind = true;
                s->doubted_index = index;
        }
        s->look = shard_look_cancel(l);
        if (r == 0 && !is_stale) {
                s->sound_usec = io_now(s->io);
                shard_has_healed(s);
                if (s->looks_behind) {
                        s->looks_behind = false;
                        (void) look_begin(s, /* from_index= */ 1); /* or when something is met */
                }
        } else if (r == -EBADMSG && !is_stale)
                (is_around ? shard_take_damage : shard_mend)(s, index);
        else if (!is_stale)
                report_suspect(s, index);
        s->events->on_event_done(s->userdata);
}

static int look_begin(struct shard *s, uint64_t from_index) {
        _cleanup_(shard_look_cancelp) struct shard_look *l = new0(struct shard_look, 1);
        const uint64_t first_index = MAX(from_index, shard_log_first_index(s->log));
        int r;

        if (!l)
                return -ENOMEM;
        l->shard = s;
        l->last_index = first_index - 1;
        l->job = (struct io_job){ .run = look_run, .done = look_done };
        r = shard_log_scan(s->log, first_index, look_end_index(s), ENTRY_VERIFY_BATCHES, &l->scan);
        if (r < 0)
                return r;

        io_submit(s->io, IO_LANE_BACKGROUND, &l->job);
        s->look = TAKE_PTR(l);
        return 0;
}

void shard_heal(struct shard *s) {
        const uint64_t damaged_index = s->report.first_damaged_index;
        struct shard_log_segment newest;

        if (!s->heals || s->cannot_apply || s->look || s->mend_index != 0 || s->install ||
            s->state->index < shard_log_commit_index(s->log))
                return;

        /* What is before that, and behind the checkpoint, was good when it was applied. */
        shard_log_segment(s->log, shard_log_n_segments(s->log) - 1, &newest);
        s->looks_behind = false;
        (void) look_begin(s,
                          damaged_index > 0 ? MIN(newest.first_index, damaged_index)
                                            : newest.first_index); /* or at the next event */
}

void shard_forget_damage(struct shard *s) {
        s->needs_repair = s->waits_for_repair = s->cannot_apply = s->heals = false;
        s->is_overruled = s->goes_on = s->has_failed_read = false;
        s->mend_index = s->awaited_index = s->loss_index = 0;
        memset(s->lost_indexes, 0, sizeof(s->lost_indexes));
        s->sound_usec = 0;
        s->looks_behind = false;
        if (s->look)
                s->look->is_stale = true;
}

bool shard_on_unreadable(struct shard *s, uint64_t index, usec_t begun_usec) {
        assert(s);

        if (s->has_failed || !shard_has_others(s)) { /* M3 */
                s->has_failed_read = true;
                if (!s->has_failed)
                        report_suspect(s, index);
                return false;
        }
        if (index > 0 && leads_damaged(s)) {
                if (is_lost(s, index))
                        return false;
                if (s->mend_index == 0 && s->events->wants_entry &&
                    s->events->wants_entry(s->userdata, s, index))
                        s->mend_index = index; /* or with the next one who meets it */
                return true;
        }
        if (shard_is_damaged(s))
                return true;
        /* That all was good a while ago says nothing of what has gone bad since, but of the same entry;
         * and what was read before may have been put back. */
        if (index == s->doubted_index && s->sound_usec > 0 &&
            io_now(s->io) < usec_add(s->sound_usec, LOOK_AGAIN_USEC))
                return begun_usec <= s->sound_usec;
        if (s->look || s->mend_index != 0) {
                if (index > 0 && index != s->mend_index)
                        s->awaited_index = index;
                return true;
        }

        /* First what somebody waits for. */
        s->doubted_index = index;
        s->sound_usec = 0;
        s->looks_behind =
                index > shard_log_first_index(s->log) &&
                index <= MIN(shard_log_commit_index(s->log), shard_log_written_index(s->log));
        if (look_begin(s, s->looks_behind ? index : 1) < 0)
                report_suspect(s, index);
        return true;
}

void shard_pending_repair(const struct shard *s, struct pending_work *w) {
        /* A replica that waits for files reports no progress here, because the leader measures that
         * of the transfer. */
        if (s->look || s->mend_index != 0 || s->heals || (s->needs_repair && shard_has_others(s)))
                pending_work_add(
                        w, 1, s->n_mended, s->sound_usec, s->look ? s->look->checked_index : 0);
}
