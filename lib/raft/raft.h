/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Raft as a pure state machine: events in (time, messages, a proposal, "this is on disk"), actions
 * out. No I/O, no clock, no threads, no global state. A group of one voter takes the same path as
 * any other: it asks itself for a pre-vote, campaigns, its vote is on disk before it counts, and
 * its no-op is on disk before anything is committed.
 *
 * The entries are the owner's: raft knows their indices, the terms of those that may still be
 * questioned, and the memberships among them. What a follower is to be sent is asked for
 * (raft_next_append()), never pushed: so a slow link fills no queue.
 *
 * The owner's part: after every call, take the actions with raft_take_actions() and carry them out:
 *     save_hardstate   write term and vote (and forget the floor), synced; then raft_on_hardstate_saved(). One at a time
 *     truncate         drop the log's end, durably; then raft_on_truncated(). Meanwhile raft takes
 *                      no appends, and does not campaign
 *     messages         hand them to the links. They may be lost, doubled and reordered
 *     commit_index     apply up to there. A leader's may be ahead of its own disk, where a majority
 *                      of others has it: what the log is told is MIN(commit_index, durable index)
 *     reads            answer them once what they name is applied
 * then, as leader, propose what raft_wants(), and send what raft_next_append() names; and report
 * what the log has synced with raft_on_persisted().
 *
 * Invariants
 *  I1  term never goes back, and no message that rests on a term or a vote leaves before both are
 *      on disk (thesis 3.8).
 *  I2  One vote a term, and none for who does not have all that we have (thesis 3.3, 3.6.1). A vote
 *      counts only once it is on disk.
 *  I3  commit_index never goes back, and never passes what is on a majority of disks; a follower's
 *      never passes what is on its own and was matched with the leader's.
 *  I4  Only an entry of the leader's term is committed by counting; what is before it, with it
 *      (thesis 3.6.2, figure 8).
 *  I5  Proposals are taken by a leader only; a leader's first entry is its no-op (thesis 6.4).
 *  I6  Nothing at or below commit_index is ever truncated (thesis 3.6).
 *  I7  An answer to the leader of a term names what is persisted and was matched with the log of
 *      that very leader, nothing else (thesis 3.5; 10.2.1 for the leader's own disk).
 *  I8  The membership is the latest in the log, committed or not; it goes back when its entry is
 *      truncated (thesis 4.1). A change begins only when the one before is committed, and an entry
 *      of the leader's own term is (thesis 4.1, and its erratum of 2015).
 *  I9  A replica that may have lost what it acknowledged does not stand, and votes as if it still
 *      had it, until it has caught up with that.
 *  I10 A read's index is confirmed by a majority that was asked after the read came (thesis 6.4).
 */

#include "base/macro.h"
#include "base/time.h"
#include "base/trace.h"
#include "raft/log-runs.h"
#include "raft/membership.h"
#include "raft/message.h"

struct raft;

enum raft_role {
        RAFT_FOLLOWER,
        RAFT_PRE_CANDIDATE,
        RAFT_CANDIDATE,
        RAFT_LEADER,
        _RAFT_ROLE_MAX,
};

#define RAFT_ELECTION_TIMEOUT_USEC_DEFAULT (600 * USEC_PER_MSEC)
#define RAFT_HEARTBEAT_USEC_DEFAULT (150 * USEC_PER_MSEC)
/* More than a busy disk that others share takes for one sync now and then. */
#define RAFT_SLOW_DISK_USEC_DEFAULT (3 * USEC_PER_SEC)
#define RAFT_WINDOW_BYTES_DEFAULT (UINT64_C(4) << 20)
#define RAFT_WINDOW_APPENDS_DEFAULT 256u
/* Reads that wait, of ours and of others. */
#define RAFT_READS_MAX 1024u
/* The interval between heartbeats to a quiet member, and what both sides add to their timeouts. */
#define RAFT_QUIET_USEC USEC_PER_SEC
#define RAFT_QUIET_GRACE_USEC (2 * USEC_PER_SEC)

struct raft_config {
        uint64_t group; /* the shard; goes into messages and traces */
        uint64_t node_id;
        uint64_t incarnation;
        usec_t election_timeout_usec; /* T; silence of T to 2T, by chance, begins a pre-vote */
        usec_t heartbeat_usec;        /* below T / 2 */
        usec_t slow_disk_usec; /* a leader whose disk is so long behind what is committed hands over;
                                  0: never */
        uint64_t window_bytes;   /* of appends that a follower has not answered */
        unsigned window_appends; /* and their number */
        uint64_t seed;
        const struct tracer *tracer; /* borrows; may be NULL */
};

/* The last entry that this replica may have acknowledged and has not any more (I9). */
struct raft_floor {
        uint64_t index; /* 0: none */
        uint64_t term;
        bool is_blind; /* it is not known which one it was */
        bool is_new; /* is_blind, but this replica is the first here: it has acknowledged nothing before */
};

/* What a start finds on disk. */
struct raft_durable {
        uint64_t term;
        uint64_t vote; /* node id; 0: none in this term */
        uint64_t vote_incarnation;
        uint64_t last_index;
        uint64_t last_term;
        uint64_t commit_index;
        const struct raft_run *runs; /* from that of commit_index on; borrows */
        size_t n_runs;
        /* Ascending by index: the last at or below commit_index, and all above. Borrows. */
        const struct raft_membership *memberships;
        size_t n_memberships;
        /* The log's end is damaged: votes as if it held last_index and last_term, does not stand,
         * asks for a snapshot. The runs may be those of what is good. */
        bool is_damaged;
        bool cannot_vote; /* nor is it known what it held: neither votes nor stands */
        /* What raft_begin_install() named before the log was replaced, as long as nothing has said
         * forget_floor. Its is_blind counts as cannot_vote; who is_new votes and stands by its log, and
         * only says that it is not to be counted on yet (RAFT_VOTELESS). */
        struct raft_floor floor;
};

/* Return: 0; -ENOMEM; -EINVAL what is on disk contradicts itself, or memberships or runs are missing
 * or bad. Being no member is fine: it waits to be told. */
int raft_new(const struct raft_config *config,
             const struct raft_durable *durable,
             usec_t now_usec,
             struct raft **ret);
struct raft *raft_free(struct raft *r);
DEFINE_CLEANUP(struct raft *, raft_free)

/* What an arrived RAFT_APPEND carries, as far as raft cares. */
struct raft_entry {
        uint64_t index;
        uint64_t term;
        const struct raft_membership *membership; /* NULL: of another kind. Borrows until return */
};

/* Time and links */

/* Time passes. A call that comes late by more than a quarter of T means that nobody ran here: what
 * the others said meanwhile is given the chance to be read before anything is concluded from
 * silence. */
void raft_tick(struct raft *r, usec_t now_usec);
/* Asks for pre-votes now instead of after a timeout, if no leader is known and no vote is in progress. */
void raft_campaign(struct raft *r, usec_t now_usec);
/* When raft_tick() next has something to do; USEC_INFINITY: never. */
usec_t raft_deadline(const struct raft *r);

/* Which members a leader may send slow heartbeats to while they have the whole log (quiet.c). */
enum raft_quiet {
        RAFT_QUIET_NONE, /* the default */
        RAFT_QUIET_LEARNERS,
        RAFT_QUIET_ALL,
};
void raft_set_quiet(struct raft *r, enum raft_quiet quiet);
/* A reluctant replica campaigns one election timeout late, so that another one wins if it can. */
void raft_set_reluctant(struct raft *r, bool is_reluctant);
/* A barred replica votes, but does not campaign, not even for a transfer of the leadership. */
void raft_set_barred(struct raft *r, bool is_barred);

/* All kinds but RAFT_APPEND. What is not for us, or of another group, or of a kind there is not, is
 * dropped. */
void raft_on_message(struct raft *r, usec_t now_usec, const struct raft_message *m);

/**
 * raft_on_append() - entries have come from a leader
 * @m:         of kind RAFT_APPEND
 * @entries:   dense from m->index + 1 on; may be none; borrows
 * @ret_first: written where 1 is returned: the first of @entries that is to be appended; @n: they
 *             are there already
 *
 * From a return of 1 on raft counts the entries from @ret_first on as in the log: the owner must
 * append them, in order, and report with raft_on_persisted() when they are on disk. It may take its
 * time, but no message may be lost between: an entry that is not appended must stop the process.
 *
 * Return: 1; 0 nothing is to be appended (refused, stale, or a truncation comes first; the actions
 * say so); -ENOMEM nothing has changed, as if the message had been lost; -EPROTO the entries are not
 * dense, or terms go back: nothing has changed, the peer is out of its mind, close the link;
 * -ENOTRECOVERABLE they contradict what is committed here, and nothing is to be appended: it is followed all the
 * same, and the link stays. Where disks may lose what was acknowledged, raft_on_loss() is next. Said once a minute,
 * else 0.
 */
int raft_on_append(struct raft *r,
                   usec_t now_usec,
                   const struct raft_message *m,
                   const struct raft_entry *entries,
                   size_t n,
                   size_t *ret_first);

/* The kernel said that the link to a node broke: where that leads, a pre-vote comes in some ms. */
void raft_on_link_down(struct raft *r, usec_t now_usec, uint64_t node_id);
/* A link stands (again): what was sent before may be lost, so appends are probed anew. */
void raft_on_link_up(struct raft *r, usec_t now_usec, uint64_t node_id);

/* Proposals */

enum raft_proposal_kind {
        RAFT_PROPOSE_NORMAL,
        RAFT_PROPOSE_NOOP,
        RAFT_PROPOSE_MEMBERSHIP,
};
struct raft_proposal {
        enum raft_proposal_kind kind;
        struct raft_membership membership; /* its index is given by raft_propose() */
};

/* What raft itself wants in the log, before anything else is. Asked for by a leader's owner after
 * every call. */
bool raft_wants(const struct raft *r, struct raft_proposal *ret);
/**
 * raft_propose() - the next entry
 * @p: what raft_wants() said, or NULL for an entry of the owner's
 *
 * Return: 0, and the index and the term that it gets; -EAGAIN this node does not lead; -EBUSY
 * leadership is being handed over, or what raft_wants() comes first; -ENOMEM.
 */
[[nodiscard]] int raft_propose(struct raft *r,
                               const struct raft_proposal *p,
                               uint64_t *ret_index,
                               uint64_t *ret_term);
/* The last proposal was not appended after all (the log refused it). At once, before anything else
 * is called. */
void raft_withdraw(struct raft *r, uint64_t index);

/* What the owner has carried out */

void raft_on_hardstate_saved(struct raft *r, usec_t now_usec);
/* All up to @index is on disk here, as far as it is meant to be before it counts. */
void raft_on_persisted(struct raft *r, usec_t now_usec, uint64_t index);
void raft_on_truncated(struct raft *r, usec_t now_usec);
/* The log has no room for what is next, now: others stand before us, who may have some, and who leads and
 * cannot append even its no-op does so no more. Alone it waits. Who leads and has no room for a change of
 * members gives it up: raft_change() is to be called again. */
void raft_on_full(struct raft *r, usec_t now_usec);
/* The log turns out to be damaged, though a start did not find it so: as struct raft_durable's
 * is_damaged, from now on (I9). Not of a leader: it hands over first. */
void raft_on_damaged(struct raft *r, usec_t now_usec);
/* A leader contradicts what is committed here (raft_on_append()), and that is so because disks have lost what was
 * acknowledged: a snapshot may replace it though it ends before that. raft_on_damaged() follows. */
void raft_on_loss(struct raft *r);
/* Its entries are known again, all of them, and on disk, though some may not be readable, and nobody can repair
 * that: so it takes new ones, votes and stands again, as after a start that would not have found it. Only where
 * it is damaged. What a start may not have seen: @committed: the last membership that is; @commit_term: the
 * term of the entry at the commit index. Return: 0; -ENOMEM it is as before. */
int raft_on_sound(struct raft *r,
                  usec_t now_usec,
                  const struct raft_membership *committed,
                  uint64_t commit_term);
/**
 * raft_may_install() - whether a snapshot may replace the log that is here
 * @index: where it ends
 * @term:  of that entry
 *
 * False where more is committed here (but for raft_on_loss()), and where the log has that very entry on disk: what
 * is behind it may have been acknowledged, and would be lost for nothing (thesis 5.1 keeps it, too).
 */
bool raft_may_install(const struct raft *r, uint64_t index, uint64_t term);
/**
 * raft_begin_install() - the log is to be replaced by such a snapshot
 * @ret: what must be on disk before that, since a start may come between, or after. All 0: nothing
 *
 * From then on until raft_on_installed() or raft_on_install_refused() nothing may be appended, and we
 * do not campaign: who is elected has all of its log to go on with. Nothing is committed here either: it
 * may be behind the snapshot.
 */
void raft_begin_install(struct raft *r, uint64_t index, uint64_t term, struct raft_floor *ret);
/* The log stays as it is. */
void raft_on_install_refused(struct raft *r, usec_t now_usec);
/* A snapshot has replaced the log, all of it: it ends at @index, whose term is @term, with the
 * membership @m. Allowed where raft_may_install() when it began. */
void raft_on_installed(struct raft *r,
                       usec_t now_usec,
                       uint64_t index,
                       uint64_t term,
                       const struct raft_membership *m);

/* A leader's replication is pulled */

struct raft_next {
        uint64_t to;
        uint64_t to_incarnation;
        uint64_t prev_index;
        uint64_t last_index; /* entries behind prev_index, up to this one, as many as fit; or none
                                where it is a probe */
        bool is_probe;
};
/* What member @i (of raft_n_members()) is to be sent next. False: nothing now. */
bool raft_next_append(const struct raft *r, unsigned i, struct raft_next *ret);
/* Adapts this leadership to the link to member @i. @window_bytes replaces the configured window. If a member is
 * distant, commits are announced at once instead of with the next append. */
void raft_set_link(struct raft *r, unsigned i, uint64_t window_bytes, bool is_distant);
/**
 * raft_append_sent() - that was handed to the link
 * @prev_index: as raft_next_append() named it
 * @prev_term:  its term: raft_term_of(), or the log knows it
 * @last_index: of what was sent; @prev_index where it has no entries
 * @n_bytes:    of the entries
 * @ret:        the message that they go with
 */
void raft_append_sent(struct raft *r,
                      usec_t now_usec,
                      unsigned i,
                      uint64_t prev_index,
                      uint64_t prev_term,
                      uint64_t last_index,
                      uint64_t n_bytes,
                      struct raft_message *ret);
/* The wire to a member has been full since then: what was sent to it after that, and made it full, is on its
 * way, however long it takes. */
void raft_on_full_wire(
        struct raft *r, usec_t now_usec, uint64_t node_id, uint64_t incarnation, usec_t since_usec);
/* Return: 0; -ENOENT raft does not know it: it is in the log, or nowhere. */
int raft_term_of(const struct raft *r, uint64_t index, uint64_t *ret_term);
/* What member @i lacks is not in our log any more: it is to get a snapshot. Nothing is sent to it
 * until raft_snapshot_done(), or until it says that it has one. */
void raft_needs_snapshot(struct raft *r, unsigned i);
/* @index: where the snapshot ends; appends go on from there. Not @is_ok: it is probed anew. */
void raft_snapshot_done(struct raft *r,
                        usec_t now_usec,
                        uint64_t node_id,
                        uint64_t incarnation,
                        bool is_ok,
                        uint64_t index);

/**
 * raft_read() - begin a linearizable read (thesis 6.4); any role: a follower asks its leader
 * @token: names it in the actions, and to the leader: not one that a process before may have used,
 *         for its answer may come yet
 *
 * Return: 0: it ends in the actions, in any case, within T: with the index that must be applied here
 * before it is answered, or with -ESTALE (leadership moved, or no answer came: ask again);
 * -EAGAIN no leader is known, or RAFT_READS_MAX wait; -ENOMEM.
 */
[[nodiscard]] int raft_read(struct raft *r, usec_t now_usec, uint64_t token);

/**
 * raft_change() - change the membership (thesis 4.3)
 * @target: the members as they are to be; not joint; borrows
 *
 * Return: 0 begun: raft_wants() the entries, one after the other; 1 it is so already; -EAGAIN this
 * node does not lead; -EBUSY a change is under way, nothing of this term is committed yet, or the log
 * had no room a moment ago; -EINVAL membership_check() refuses @target, or it is joint; -EMSGSIZE with
 * the old voters it is too large.
 */
[[nodiscard]] int
raft_change(struct raft *r, usec_t now_usec, const struct raft_membership *target);

/**
 * raft_transfer() - hand leadership over (thesis 3.10)
 * @target: node id of a voter; 0: whoever is most up to date
 *
 * From here on nothing is proposed, until the actions say transfer_ended, with 0 (another term has
 * begun) or -ETIMEDOUT (not within T: we lead on).
 *
 * Return: 0 begun; -EAGAIN this node does not lead; -EBUSY one is under way; -EINVAL no voter, or
 * ourselves; -ENOENT nobody to hand over to.
 */
int raft_transfer(struct raft *r, usec_t now_usec, uint64_t target);
/* Like raft_transfer(), and the voters learn the reason. */
int raft_transfer_for(struct raft *r, usec_t now_usec, uint64_t target, enum raft_reason reason);

/* Actions */

struct raft_read_done {
        uint64_t token;
        uint64_t index;
        int error; /* 0; -ESTALE */
};

struct raft_actions {
        bool save_hardstate;
        uint64_t term;
        uint64_t vote;
        uint64_t vote_incarnation;
        bool forget_floor; /* with save_hardstate: the floor goes */
        bool set_blind;    /* with save_hardstate: the floor becomes is_blind (rollback.h) */
        bool truncate;
        uint64_t truncate_to; /* the last index that stays */
        uint64_t commit_index;
        bool role_changed;                   /* role, term or leader */
        bool membership_changed;             /* the latest, or the last committed one */
        const struct raft_message *messages; /* borrows, with the next, until the next call on @r */
        size_t n_messages;
        const struct raft_read_done *reads;
        size_t n_reads;
        bool transfer_ended;
        int transfer_result;
        bool wants_snapshot; /* we are damaged, and the leader has been told */
        bool snapshot_due;   /* leader: a member's state has become SNAPSHOT: ship it one */
        bool is_removed; /* we led, and are no member any more, which is committed: it is done */
        const char *election_cause; /* where a campaign began: "silence", "link lost", "transfer",
                                       "start"; else NULL */
};
void raft_take_actions(struct raft *r, struct raft_actions *ret);

/* What it knows */

enum raft_role raft_role(const struct raft *r);
const char *raft_role_name(enum raft_role role);
uint64_t raft_term(const struct raft *r);
uint64_t raft_leader(const struct raft *r); /* node id; 0: none known */
/* Why the current term began, as a clause; NULL if this replica took no part in the election. */
const char *raft_term_reason(const struct raft *r);
uint64_t raft_commit_index(const struct raft *r);
uint64_t raft_last_index(const struct raft *r);
/* The index of this leader's no-op: once it is applied, requests may be taken. 0 where we do not
 * lead. */
uint64_t raft_term_start_index(const struct raft *r);
/* The latest in the log, and the last that is committed; n is 0 where there is none. */
const struct raft_membership *raft_membership(const struct raft *r);
const struct raft_membership *raft_committed_membership(const struct raft *r);
/* Whether we vote, in either half. */
bool raft_is_voter(const struct raft *r);
/* Of a leader: whether it has heard a majority within T. */
bool raft_has_quorum_contact(const struct raft *r, usec_t now_usec);
bool raft_is_transferring(const struct raft *r);

enum raft_progress_state {
        RAFT_PROBE, /* where its log departs from ours is being found out: one append at a time */
        RAFT_REPLICATE, /* known: appends follow each other, within the window */
        RAFT_SNAPSHOT,  /* it gets a snapshot, and no appends */
        _RAFT_PROGRESS_STATE_MAX,
};
struct raft_member_status {
        struct raft_member member;
        enum raft_progress_state state;
        uint64_t match_index;  /* it has persisted all up to here */
        uint64_t next_index;   /* what it is sent next */
        uint64_t commit_index; /* what it knows to be committed */
        usec_t heard_usec;     /* when; 0: not in this term */
        bool is_active;        /* heard within T, when raft was last called */
        bool wants_snapshot;   /* it says so itself: it is damaged */
        bool votes;            /* it says so itself: not less than it may have acknowledged (I9) */
        uint64_t inflight_bytes;
        uint64_t window_bytes;
};
/* Of the latest membership, in its order. */
unsigned raft_n_members(const struct raft *r);
/* All but the member is 0 where we do not lead. */
void raft_member_status(const struct raft *r, unsigned i, struct raft_member_status *ret);
const char *raft_progress_state_name(enum raft_progress_state state);
