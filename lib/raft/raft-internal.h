/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the files of lib/raft share, and nobody else sees. The invariants are those of raft.h. */

#include <inttypes.h>

#include "base/alloc.h"
#include "base/random.h"
#include "raft/progress.h"
#include "raft/raft.h"

/* Nobody counts so far. From who says so, one more could be none. */
#define RAFT_TERM_MAX (UINT64_MAX / 2)
/* Messages that wait for the hard state. More are dropped, as the network may. */
#define OUT_MAX 4096u
/* A commit that no append carries is told to followers so much later: the next append, which mostly
 * comes sooner, makes it needless. */
#define NOTICE_USEC USEC_PER_MSEC
/* After a broken link: the first pre-vote, and the next ones, where others still hear the leader. */
#define HINT_FIRST_MIN_USEC (1 * USEC_PER_MSEC)
#define HINT_FIRST_MAX_USEC (10 * USEC_PER_MSEC)
#define HINT_NEXT_MIN_USEC (20 * USEC_PER_MSEC)
#define HINT_NEXT_MAX_USEC (50 * USEC_PER_MSEC)
/* A campaign within that time that nobody won. */
#define HINT_VOTE_MIN_USEC (100 * USEC_PER_MSEC)
#define HINT_VOTE_MAX_USEC (200 * USEC_PER_MSEC)

struct pending_read {
        uint64_t token;
        uint64_t node_id; /* whose it is; 0: ours */
        uint64_t incarnation;
        uint64_t index; /* 0: waits for the term's first commit */
        uint64_t round; /* must be answered by a majority */
        usec_t deadline_usec;
};

struct raft {
        struct raft_config config;
        struct random random;
        usec_t now_usec; /* of the last call */

        enum raft_role role;
        uint64_t term;
        uint64_t vote;
        uint64_t vote_incarnation;
        uint64_t leader;
        uint64_t leader_incarnation;
        usec_t leader_heard_usec;

        /* Each change of term or vote is a new version; one is saved at a time, and messages know
         * which one they rest on (I1). */
        uint64_t hardstate_version;
        uint64_t saved_version;
        uint64_t saving_version; /* 0: none is */
        usec_t save_begun_usec;
        usec_t last_save_usec;     /* how long the last one took */
        usec_t patient_until_usec; /* see note_save() */

        struct log_runs log;
        uint64_t persisted_index;
        uint64_t verified_index; /* matched with the log of this term's leader (I7) */
        uint64_t leader_commit_index;
        uint64_t commit_index;
        bool is_truncating;

        /* I9: (term, index) that it may have acknowledged; it is trusted again from there on. */
        bool is_damaged;
        bool is_overruled; /* raft_on_loss(): what is committed here is so nowhere else */
        usec_t contradicted_until_usec; /* its owner knows, and is not told again before */
        bool cannot_vote;
        bool is_rolled_back; /* the reason for cannot_vote (rollback.h) */
        bool is_new;         /* it votes, and says that it does not, until it has caught up */
        uint64_t floor_term;
        uint64_t floor_index;
        bool floor_is_saved;    /* it, cannot_vote or is_new may be on disk */
        bool has_install_floor; /* raft_begin_install() has named one */
        bool is_installing;     /* the log is being replaced: nobody may count on it */
        uint64_t synced_index;  /* what has come to disk meanwhile: it counts if that fails */
        /* cannot_vote, is_new: the end of this term's leader, when it was first heard; 0: not yet */
        uint64_t trusted_from_index;

        uint64_t term_start_index; /* leader */
        bool has_noop;             /* proposed */

        struct raft_membership *memberships; /* ascending; [0] is committed, the last one is the
                                                latest (I8) */
        size_t n_memberships;
        size_t n_memberships_allocated;
        bool was_changed; /* actions.membership_changed before the last one was proposed */
        struct progress progress[RAFT_MEMBERS_MAX]; /* of the latest membership, in its order */

        bool has_target;
        struct raft_membership target;
        usec_t change_after_usec; /* the log had no room for one; 0: it has not been so */

        usec_t election_deadline_usec;
        usec_t hint_until_usec; /* a broken link makes us hurry so long */
        enum raft_reason cause; /* of the campaign that is under way */
        enum raft_reason transfer_reason;
        enum raft_reason term_reason; /* of the election for reason_term */
        uint64_t reason_term;
        bool is_transfer; /* it is for TIMEOUT_NOW */
        usec_t heartbeat_deadline_usec;
        usec_t notice_deadline_usec;
        enum raft_quiet quiet;
        bool is_reluctant;
        bool is_barred;
        usec_t slow_since_usec; /* our disk is behind what is committed; USEC_INFINITY: it is not */
        uint64_t slow_index;

        bool is_transferring;
        bool has_sent_timeout_now;
        uint64_t transfer_node_id;
        uint64_t transfer_incarnation;
        usec_t transfer_deadline_usec;

        struct pending_read *reads; /* in the order of their rounds */
        size_t n_reads;
        size_t n_reads_allocated;
        uint64_t read_round;      /* the last that was sent */
        uint64_t confirmed_round; /* by a majority */
        struct raft_read_done *done_reads;
        size_t n_done_reads;
        size_t n_done_reads_allocated;
        struct raft_read_done *taken_reads;
        size_t n_taken_reads_allocated;

        struct raft_message *out;
        uint64_t *out_versions;
        size_t n_out;
        size_t n_out_allocated;
        size_t n_out_versions_allocated;
        struct raft_message *taken;
        size_t n_taken_allocated;

        struct raft_actions actions;
};

/* raft.c */

const struct raft_membership *raft_latest_membership(const struct raft *r);
/* Return: -1 we are none of them. */
int raft_self_position(const struct raft *r);
int raft_member_position(const struct raft *r, uint64_t node_id, uint64_t incarnation);
bool raft_may_stand(const struct raft *r);
bool raft_is_single_voter(const struct raft *r);
/* To member @i, or to whoever sent @m; kind, term and the rest are the caller's. */
struct raft_message raft_message_to(const struct raft *r, unsigned kind, unsigned i);
struct raft_message
raft_answer_to(const struct raft *r, unsigned kind, const struct raft_message *m);
void raft_send(struct raft *r, const struct raft_message *m);

void raft_set_role(struct raft *r, enum raft_role role);
/* A new term, with no vote in it yet. */
void raft_set_term(struct raft *r, uint64_t term);
void raft_set_vote(struct raft *r, uint64_t node_id, uint64_t incarnation);
/* @leader 0: not known. */
void raft_become_follower(struct raft *r, uint64_t term, uint64_t leader, uint64_t incarnation);
/* A leader of this term, or of a higher one, has spoken. False: that cannot be. */
bool raft_follow(struct raft *r, const struct raft_message *m);
void raft_set_commit(struct raft *r, uint64_t index);
/* Return: 0; -ENOMEM. */
int raft_push_membership(struct raft *r, uint64_t index, const struct raft_membership *m);
void raft_pop_memberships(struct raft *r, uint64_t last_index);
/* Whether the log has all that we have acknowledged, as far as we know (I9). */
bool raft_is_trusted(const struct raft *r);
void raft_regain_trust(struct raft *r);
/* Whether it is for this replica, from another one, and of a form that there is. */
bool raft_is_ours(const struct raft *r, const struct raft_message *m);
/* A leader of an older term learns that there is a newer one. */
void raft_refuse_leader(struct raft *r, const struct raft_message *m);

/* election.c */

void raft_last_entry(const struct raft *r, uint64_t *ret_index, uint64_t *ret_term);
usec_t raft_between(struct raft *r, usec_t low, usec_t high);
void raft_reset_election(struct raft *r);
/* A campaign that did not succeed is tried again, sooner than silence would have it. */
void raft_retry_election(struct raft *r);
void raft_start_campaign(struct raft *r);
void raft_start_vote(struct raft *r, bool is_transfer);
void raft_count_votes(struct raft *r);
void raft_ask_again(struct raft *r, uint64_t node_id);
void raft_handle_vote(struct raft *r, const struct raft_message *m);
void raft_handle_vote_answer(struct raft *r, const struct raft_message *m);
bool raft_hears_leader(const struct raft *r);
void raft_election_link_down(struct raft *r, uint64_t node_id);

/* replication.c */

void raft_send_heartbeats(struct raft *r);
void raft_send_notices(struct raft *r);
void raft_advance_commit(struct raft *r);
void raft_follower_commit(struct raft *r);
void raft_cut_log(struct raft *r, uint64_t index);
void raft_answer_append(struct raft *r);
void raft_handle_heartbeat(struct raft *r, const struct raft_message *m);
void raft_handle_append_answer(struct raft *r, unsigned i, const struct raft_message *m);
void raft_handle_heartbeat_answer(struct raft *r, unsigned i, const struct raft_message *m);

/* rollback.c */

/* On the leader: raises the marks to what the members have acknowledged of the committed entries. */
void raft_raise_marks(struct raft *r);

/* quiet.c */

usec_t raft_next_multiple(const struct raft *r, usec_t interval);
bool raft_member_is_heard(const struct raft *r, const struct progress *p, usec_t now_usec);
/* The member gets the usual heartbeats and timeouts again. */
void raft_wake(struct raft *r, struct progress *p);
/* Decides whether member @i is quiet. Returns false if it is, and can do without a heartbeat now. */
bool raft_heartbeat_is_due(struct raft *r, unsigned i);

/* read-index.c */

void raft_reads_on_commit(struct raft *r);
void raft_reads_on_answer(struct raft *r);
void raft_reads_on_heartbeat_due(struct raft *r);
/* All that wait end with -ESTALE. */
void raft_reads_fail(struct raft *r);
void raft_reads_expire(struct raft *r);
usec_t raft_reads_deadline(const struct raft *r);
void raft_handle_read_index(struct raft *r, const struct raft_message *m);
void raft_handle_read_index_answer(struct raft *r, const struct raft_message *m);

/* transfer.c */

void raft_transfer_on_progress(struct raft *r);
void raft_transfer_end(struct raft *r, int result);
void raft_transfer_if_slow(struct raft *r);
/* The most up-to-date voter that is heard. Return: -1 none. */
int raft_transfer_best(const struct raft *r);
void raft_send_timeout_now(struct raft *r, unsigned i, enum raft_reason reason);
void raft_handle_timeout_now(struct raft *r, const struct raft_message *m);

/* change.c */

bool raft_change_wants(const struct raft *r, struct raft_membership *ret);
void raft_change_on_commit(struct raft *r);
