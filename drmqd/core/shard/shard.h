/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One replica of one shard: its Raft, its log, its state machine, and what is on the way from a
 * proposal to its outcome.
 *
 * A proposal gets a ticket at once, in the order in which it will be in the log; it is appended
 * (perhaps later, when the log writer has room), sent to the other members, synced, committed,
 * applied; then whoever waits for its ticket is told. Answers rest on that alone. What arrives from
 * another leader goes the same way, without a ticket.
 *
 * Entries are in memory (core/shard/tail.h) from the append until they are applied and the followers that
 * keep up have been sent them, as far as tail_bytes allow; what is older is read from the log, in
 * jobs (core/shard/load.h).
 *
 * Invariants
 *  I1  Entries are applied in the order of their indices, each once, and only when they are
 *      committed, and on disk here as far as log.sync demands.
 *  I2  Tickets are in log order: what has no index yet is behind all that has one.
 *  I3  A waiter is told once: applied (or on the leader's own disk, where that was asked for), or an
 *      error: with -ESTALE, and that alone, its proposal may still be in the log.
 *  I4  A checkpoint is of an index that is synced: it never outlives the log that it goes on from.
 *  I5  After on_fatal() nothing is appended, applied or answered.
 *  I6  What Raft counts as in our log is appended, in order, or truncated by it: never dropped, also
 *      where the disk is full.
 *  I7  Raft is told of an index as persisted when the log has reported it, never before.
 *  I8  The leader alone judges, and only what it has applied up to its own term's no-op: the head is
 *      empty whenever it begins to.
 */

#include "base/histogram.h"
#include "base/list.h"
#include "base/trace.h"
#include "drmqd/core/shard/checkpointer.h"
#include "drmqd/core/shard/cleaner/cleaner.h"
#include "drmqd/core/shard/cleaner/deletions.h"
#include "drmqd/core/shard/clock.h"
#include "drmqd/core/shard/head.h"
#include "drmqd/core/shard/load.h"
#include "drmqd/core/shard/member-set.h"
#include "drmqd/core/shard/pending-work.h"
#include "drmqd/core/shard/proposal.h"
#include "drmqd/core/shard/cleaner/retention.h"
#include "drmqd/core/shard/tail.h"
#include "drmqd/core/shard/vitals.h"
#include "drmqd/core/shard/waiters.h"
#include "drmqd/core/shard/watches.h"
#include "io/io.h"
#include "log/mend.h"
#include "log/read/reader.h"
#include "log/shard-log.h"
#include "raft/raft.h"
#include "state/state.h"

#define TAIL_BYTES_DEFAULT (UINT64_C(16) << 20)

struct shard;
struct shard_install;
struct shard_look;

/* What was last told of a shard. */
struct watch_seen {
        uint64_t leader;
        uint64_t term;
        struct raft_membership members;
        uint64_t lagging[RAFT_MEMBERS_MAX];   /* node ids */
        usec_t lagged_usec[RAFT_MEMBERS_MAX]; /* when each was last seen behind */
        unsigned n_lagging;
};

enum shard_change {
        SHARD_ROLE = 1 << 0,           /* role, term or leader; or it takes requests from now on */
        SHARD_MEMBERSHIP = 1 << 1,     /* the latest, or the last committed one */
        SHARD_REMOVED = 1 << 2,        /* we are no member any more */
        SHARD_SNAPSHOT_DUE = 1 << 3,   /* we lead, and a member is to be sent files */
        SHARD_TRANSFER_ENDED = 1 << 4, /* shard_transfer(): transfer_result says how */
        SHARD_INSTALLED = 1 << 5,      /* shard_install(): install_result says how */
        SHARD_SPLIT = 1 << 6,          /* a step of a split was applied (state/topics/moved.h) */
};

/* So many readers at a time are told of what is lost, each of another entry. */
#define SHARD_LOST_MAX 16u

struct shard_events {
        /* Requests may be taken from now on: this replica leads and its no-op is applied (or it
         * found has_gap, and will not lead). */
        void (*on_ready)(void *userdata, struct shard *s);
        /* Called when this replica leads and has applied its no-op entry. If it returns false,
         * on_ready() is deferred until shard_resume(). It may propose entries. May be NULL. */
        bool (*may_be_ready)(void *userdata, struct shard *s);
        /* A checkpoint was written, or failed. */
        void (*on_checkpoint)(void *userdata, struct shard *s, int error);
        /* A segment has been closed, because of shard_log_roll() or because it was full. May be
         * NULL. */
        void (*on_rolled)(void *userdata, struct shard *s, uint64_t last_index);
        /* @changes: enum shard_change. May be NULL. */
        void (*on_changed)(void *userdata, struct shard *s, unsigned changes);
        /* We lead: whether a follower that needs what is behind @prev_index is to be sent files,
         * although the log has it. NULL: never. */
        bool (*wants_files)(void *userdata, struct shard *s, uint64_t prev_index);
        /* We lead: whether a new replica may be sent more of the old entries now. If not, shard_on_room()
         * follows. on_copied() reports what was sent. Both or neither may be NULL. */
        bool (*may_copy)(void *userdata);
        void (*on_copied)(void *userdata, uint64_t n_bytes);
        /* An entry is damaged here, and may be good elsewhere: shard_on_entry() follows. NULL: as false,
         * nobody can be asked. */
        bool (*wants_entry)(void *userdata, struct shard *s, uint64_t index);
        /* Entries in this range may be corrupt, and the shard cannot verify or repair them itself. May be NULL. */
        void (*on_suspect)(void *userdata,
                           struct shard *s,
                           uint64_t first_index,
                           uint64_t last_index);
        /* We lead, and an entry was applied that gave messages to members of groups, or took some back.
         * May be NULL. */
        void (*on_groups)(void *userdata, struct shard *s);
        /* We lead, and the log's limits are about to delete messages. Returns true if they must wait until
         * the topic settings in this log are current; retention_check() follows. May be NULL. */
        bool (*awaits_policies)(void *userdata, struct shard *s);
        /* Called when the log has no space for an entry from the leader. May be NULL. */
        void (*on_stalled)(void *userdata, struct shard *s);
        /* Returns this node's state of shard 0. May be NULL. */
        const struct state *(*metadata)(void *userdata);
        /* Raft's timer of this shard has fired. Those of others may be due at the same moment:
         * shard_tick() of all, so that what they say travels together. May be NULL. */
        void (*on_tick)(void *userdata);
        /* The process must stop. */
        void (*on_fatal)(void *userdata, int error, const char *what);
        /* The end of every event that came to the shard from the world: what follows from it has
         * been done. */
        void (*on_event_done)(void *userdata);
        /* Called instead of on_event_done() after an event that has only queued appends for the
         * followers. May be NULL. */
        void (*on_sent)(void *userdata);
};

/* The way to the other members. What is sent may be lost: Raft repeats. */
struct shard_transport {
        void *userdata;
        /* Copies. */
        void (*send)(void *userdata, const struct raft_message *m);
        /* Whether an append may be sent now; where not, shard_on_room() follows. */
        bool (*has_room)(void *userdata, uint64_t node_id, uint64_t incarnation);
        /* Since when there has been none; 0: there is. */
        usec_t (*full_since)(void *userdata, uint64_t node_id, uint64_t incarnation);
        /* Optional. The round trip of the idle link; 0: not measured. */
        usec_t (*round_trip_usec)(void *userdata, uint64_t node_id);
        /* @m: RAFT_APPEND; @entries: encoded, shares. Return: 0, or why it was not sent. */
        int (*send_append)(void *userdata,
                           const struct raft_message *m,
                           const struct slice *entries,
                           size_t n);
};

struct shard_config {
        uint64_t number;
        uint64_t node_id;
        uint64_t incarnation;
        const char *dir;
        uint64_t segment_bytes;
        uint32_t group_bytes; /* see struct shard_log_config */
        uint32_t append_budget_bytes;
        uint64_t checkpoint_bytes; /* a mark is logged after so much log */
        usec_t sync_usec;          /* see struct shard_log_config */
        uint64_t reserve_bytes;
        enum direct_mode direct_mode;
        struct journal *journal;
        struct log_buffers *buffers;
        struct row_cache *rows;
        struct retention_limits retention;
        struct cleaner_config cleaner;
        usec_t election_timeout_usec; /* see struct raft_config; 0: the default, and so with the next */
        usec_t heartbeat_usec;
        uint64_t window_bytes; /* 0: it follows the round trip */
        uint64_t tail_bytes; /* entries that are kept in memory; past it the leader takes no more */
        /* Who has the log where neither it nor its state names a membership: a directory of an
         * older build is its node's alone. False: nobody is known; it waits to be told. */
        bool is_alone_by_default;
        const struct shard_transport *transport; /* borrows; NULL: there is nobody else */
        struct clock *clock; /* borrows; NULL: the wall clock, whatever others say */
        const struct tracer *tracer;
        struct recovered *recovered; /* see struct shard_log_config; takes, in any case */
};

/* Told when what it asks for is answered by what is applied. Embedded in its owner. */
struct shard_read {
        struct list link;
        uint64_t token;
        bool is_confirmed; /* by Raft */
        uint64_t index;    /* what must be applied */
        usec_t due_usec;   /* by then */
        int error;
        void (*on_done)(struct shard_read *read, int error);
};

/* What another member said of its newest checkpoint. */
struct shard_heard {
        uint64_t node_id;
        uint64_t incarnation;
        uint64_t index;
        uint32_t hash;
};

struct shard {
        struct io *io;
        uint64_t number;
        uint64_t node_id;
        uint64_t incarnation;
        char *dir;
        uint64_t checkpoint_bytes;
        uint64_t tail_bytes;
        uint64_t window_bytes; /* as configured */
        const struct shard_transport *transport;
        struct clock *clock;
        const struct tracer *tracer;
        const struct shard_events *events;
        void *userdata;

        struct shard_log *log;
        /* NULL: has_gap, or the log's tail is damaged, and there is nobody to ask: what is good is
         * served, no more */
        struct raft *raft;
        /* Where raft is NULL: it is this one from when another node counts us as a member. What is
         * damaged may have been what would name it. */
        struct raft *sleeping_raft;
        struct state *state; /* applied */
        struct head head;
        struct recovery_report report;
        uint64_t n_replayed;
        /* The last one behind what a start could apply, and committed; n 0: none. */
        struct raft_membership late_membership;
        /* what was to be replayed was not all there: nobody knows what the next offsets are */
        bool has_gap;
        bool cannot_heal; /* the state went on behind that, or a file is missing */
        /* A start found damage, and the state ends in front of it: each bad entry is asked for by itself, as
         * long as others have them. */
        bool heals;

        usec_t ahead_usec; /* when the log's time was last found ahead of the wall clock; 0: never */
        int64_t ahead_ms;  /* what it was then */
        uint64_t ahead_term; /* led_term at that time */

        uint64_t next_ticket;
        uint64_t applied_ticket;
        uint64_t settled_durable_index; /* the durable index at the last on_log_synced() */
        uint64_t persisted_ticket;
        uint64_t committed_ticket; /* when persisted ones were last told */
        struct tail tail;          /* what the log has been given */
        struct list arrived;       /* of another leader: the log has no room for them yet (I6) */
        size_t arrived_bytes;
        struct list unappended; /* proposals that have no index yet (I2) */
        bool is_held;           /* shard_hold() */
        struct waiters waiters;
        struct waiters persisted_waiters;
        struct watches watches; /* told when a partition of ours has moved */
        struct watches
                member_watches; /* when a member of a group has something to be sent, by its id */
        struct coordinator *coordinator; /* the broker's */
        struct enforcer *enforcer;       /* the broker's; NULL on shard 0 */
        bool is_dropping; /* in topics-drop.c: more partitions follow those in flight */
        struct settings_sync *settings; /* the broker's; NULL on shard 0 */
        struct receivers *receivers;    /* the broker's; NULL until the first receive */
        struct result_waits *result_waits; /* the broker's; NULL until the first wait */
        struct slots *slots;            /* the broker's; NULL on shard 0 */
        struct scheduler *scheduler;    /* the broker's; NULL on shard 0 */
        struct step_runner *steps;      /* the broker's; NULL on shard 0 */
        struct tiering *tiering;        /* the broker's */
        /* The leader's: partitions that are about to move, ascending; mem_free(). See shard_lacks(). */
        uint64_t *fenced;
        size_t n_fenced;
        usec_t gate_usec; /* until then, no transaction may begin on a partition of the split */
        /* The leader's: a move waits for share consumers (kafka/groups/share-drain.h). */
        struct {
                usec_t wanted_usec, urgent_usec; /* each holds until then */
                usec_t paused_usec;              /* when the last pause began; 0: never */
        } drain;
        struct list reads;
        struct io_timer reads_due;
        uint64_t next_read_token;   /* begins by chance: what a process before asked is not ours */
        struct load *apply_load;    /* committed, and no longer in memory */
        struct io_timer release;    /* sends entries that have waited too long for the disk */
        struct io_timer apply_more; /* the rest of what is committed */
        struct list senders; /* one for each member that is sent what is no longer in memory */

        struct io_timer flush;
        struct io_timer election;
        uint64_t led_term; /* 0: we do not lead */
        bool is_ready;
        bool has_lost_quorum; /* it led, and since then nobody is known to */
        usec_t outage_usec; /* when the loss of quorum began that was logged last; 0 once it has ended */
        bool has_failed;
        bool is_acting, must_act; /* shard_act() */
        bool is_applying;
        int transfer_result;
        struct shard_install *install; /* under way; NULL: none is */
        int install_result;            /* as shard_log_events.on_installed() */
        /* Of damage that is met while it runs. */
        struct shard_look *look; /* under way; NULL: none is */
        bool looks_behind;       /* it began at an entry: what is before that is looked at next */
        uint64_t awaited_index;  /* somebody waits for this one, too: it is next; 0: nobody does */
        usec_t sound_usec;       /* when it found nothing, from the next one on; 0: not yet */
        uint64_t doubted_index;  /* it was for this entry; 0: not for one of them */
        uint64_t mend_index;     /* this one is asked for, or being put back; 0: none is */
        struct log_mend *mend;   /* the latter */
        uint64_t lost_indexes[SHARD_LOST_MAX]; /* no replica has these any more; 0: none */
        unsigned n_lost;                       /* that were found */
        uint64_t loss_index;   /* shard_accept_loss() is packing the log up to here; 0: it is not */
        bool has_failed_read;  /* while there was no other voter to repair the log from */
        usec_t suspected_usec; /* until then, on_suspect() is not repeated for doubted_index */
        uint64_t n_mended;
        bool needs_repair;     /* damage was found, and Raft has not been told */
        bool waits_for_repair; /* it has: nothing is appended until then */
        bool goes_on;          /* as it is, for nobody led: whoever does is to repair it */
        bool cannot_apply;     /* until it is repaired */
        bool is_overruled;     /* most have lost what is committed here, or have another state */
        usec_t hand_over_usec; /* not before this again */
        uint64_t n_truncations;
        uint64_t n_bad_appends; /* that a peer sent, and that were not what they should be */

        uint64_t checkpoint_index;
        uint64_t previous_checkpoint_index; /* of the one before; 0: there is none */
        uint64_t hash_index;                /* whose hash checkpoint_hash is */
        uint32_t checkpoint_hash;
        size_t checkpoint_body_bytes;
        uint64_t checkpoint_direct_bytes; /* the log's direct_bytes when the last one began */
        struct shard_heard heard[RAFT_MEMBERS_MAX];
        unsigned n_heard;
        struct member_set short_of_space[_ROOM_MAX];
        size_t rejected_bytes[_ROOM_MAX]; /* of the last such entry, if it found no room */
        struct member_set damaged;
        uint64_t mismatch_index; /* of the last checkpoint that differed from another member's */
        uint64_t n_checkpoint_mismatches;
        uint64_t marked_bytes; /* shard_log_stats.bytes_since_open at the last mark */
        bool mark_in_flight;
        uint64_t mark_index; /* applied, and waiting for a sync or another checkpoint; 0: none */
        struct checkpoint_job *checkpoint_job;
        struct histogram checkpoint_usec; /* of those that were written */
        uint64_t n_checkpoint_failures;

        uint64_t checkpoint_log_start_index; /* what the newest checkpoint says of it */
        struct retention *retention;
        struct cleaner *cleaner;
        bool is_stopping;       /* decides nothing by itself any more */
        bool has_handed_over;   /* or tried: shard_hand_over() */
        bool is_checkpoint_due; /* the broker's: while it stops */

        struct vitals vitals;
        struct watch_seen seen;            /* owned by watch.c */
        struct activity_state *activities; /* owned by report/activities.c; mem_free() */
};

/* Recovers the shard in config->dir. Blocks: start-up only. As shard_log_open(); -EBADMSG also for
 * a checkpoint and log that do not fit together. */
int shard_new(struct io *io,
              const struct shard_config *config,
              const struct shard_events *events,
              void *userdata,
              struct shard **ret);
/* Whoever still waits is told -ECANCELED. */
struct shard *shard_free(struct shard *s);
DEFINE_CLEANUP(struct shard *, shard_free)
/* From now on. */
void shard_set_retention(struct shard *s, const struct retention_limits *limits);
/* From now on it only does what it is asked for: so there is an end to what is in flight. */
void shard_prepare_stop(struct shard *s);
/* Begins to campaign, or to wait for a leader. on_ready() follows once it leads. */
void shard_start(struct shard *s);
/* Call it when may_be_ready() may return another result than before, and after
 * raft_set_barred(). */
void shard_resume(struct shard *s);

/* Whether jobs of it are under way that shard_free() would wait for long. */
bool shard_is_busy(const struct shard *s);
static inline bool shard_is_writable(const struct shard *s) {
        return s->is_ready && !s->has_failed;
}
bool shard_is_leader(const struct shard *s);
/* Whether this replica leads and has applied every entry of earlier terms. It is then writable,
 * unless may_be_ready() has returned false. */
bool shard_is_established(const struct shard *s);
/* Whether it needs nobody else to lead, and nobody else can. */
bool shard_is_alone(const struct shard *s);
/* False: damage hides what the last offsets are; what is good is served, "the end" is not known. */
bool shard_knows_its_end(const struct shard *s);

/* Whether a split has taken the partition from this shard, or is about to. A proposal with messages for it fails
 * with -ESTALE. Only the partitions that get messages are checked, so a caller whose entry also settles a message of
 * another partition must check that one itself. */
bool shard_lacks(const struct shard *s, uint64_t partition_id);
/* Asks for votes now, if no leader is known. */
void shard_campaign(struct shard *s);

/* An election takes less. */
#define SHARD_CUT_OFF_USEC USEC_PER_SEC
/* Whether what the others commit may not come here for a while: no leader has been heard for so long, there is no room for what came, or this replica waits until it is repaired. */
bool shard_is_cut_off(const struct shard *s);

/* What Raft has to do by now: its timer would come next. */
void shard_tick(struct shard *s);

/* ---- From the other members ---- */

/* Any row but RAFT_APPEND. */
void shard_on_message(struct shard *s, const struct raft_message *m);
/**
 * shard_on_append() - entries have come
 * @m: RAFT_APPEND
 * @body: the entries; shares
 *
 * Nothing of it is believed before it is verified.
 *
 * Return: 0, taken, or refused as Raft does; -EBADMSG, -EPROTO it is not what a leader sends: close
 * the link; -ENOBUFS, -ENOMEM there is no room for it: as if it had been lost.
 */
int shard_on_append(struct shard *s, const struct raft_message *m, struct slice body);
void shard_on_link(struct shard *s, uint64_t node_id, bool is_up);
/* The transport's has_room() again. */
void shard_on_room(struct shard *s);
/* raft_snapshot_done(). */
void shard_on_shipped(
        struct shard *s, uint64_t node_id, uint64_t incarnation, bool is_ok, uint64_t index);

/* As raft_change(); the entries follow by themselves. */
int shard_change(struct shard *s, const struct raft_membership *target);
/* As raft_transfer(); SHARD_TRANSFER_ENDED follows. */
int shard_transfer(struct shard *s, uint64_t target);
int shard_transfer_for(struct shard *s, uint64_t target, enum raft_reason reason);

/* ---- Installation ---- */

/* What was received under incoming/ (log/install.h), verified and synced, and the state that it leads
 * to. */
struct shard_snapshot {
        uint64_t last_index; /* where its log ends, all of it committed */
        uint64_t last_term;
        bool joins;                          /* what our log has before its first entry stays */
        uint64_t checkpoint_index;           /* the newest of it; 0: none */
        uint32_t checkpoint_hash;            /* of that one */
        uint64_t checkpoint_log_start_index; /* what that one says of it */
        struct state *state;
};

/**
 * shard_on_unreadable() - something of the log could not be read
 *
 * @index:      the first entry that may be bad; 0: nobody knows
 * @begun_usec: when reading it began
 *
 * If the shard has other replicas, the log is scanned, and repaired if it is corrupt. Otherwise
 * on_suspect() is called.
 *
 * Return: true: ask another replica, or here again after a while; false: that is how it is, whoever is
 * asked.
 */
bool shard_on_unreadable(struct shard *s, uint64_t index, usec_t begun_usec);
/* After wants_entry(). @bytes: encoded with ENTRY_SALT_WIRE, and that very entry; borrows. NULL: see @error,
 * -ENOENT nobody has it; -EAGAIN who may have it has no time; -ENOTCONN who may have it does not answer. */
void shard_on_entry(struct shard *s, uint64_t index, const struct slice *bytes, int error);
/* Whoever leads has sent files to repair it, again and again, and they are damaged, too. */
void shard_on_unrepaired(struct shard *s);
/* Another member says whether its replica is damaged, again and again. Where all are, or nobody leads, this one
 * does not wait to be repaired. */
void shard_on_damage(struct shard *s, uint64_t node_id, uint64_t incarnation, bool is_damaged);
/* Whether there is a voter beside us. */
bool shard_has_others(const struct shard *s);
/* Whether anything here is known to be damaged. Alone it is served as far as it is good; with others
 * it is to be replaced. */
bool shard_is_damaged(const struct shard *s);
/* Whether log.sync is or was relaxed, so that a majority may lose committed entries. */
bool shard_may_lose_entries(const struct shard *s);
/* Up to here our log is committed, synced and sound; 0: nobody knows. */
uint64_t shard_sound_index(const struct shard *s);
/**
 * shard_install() - let what was received take the place of what is here
 * @snapshot: its state is taken on success
 *
 * Reads go on meanwhile; SHARD_INSTALLED follows.
 *
 * Return: 0; -EAGAIN something else is under way, or it stands; -ESTALE more than that is committed
 * here; -EBADMSG nobody knows its membership; -EIO the shard has failed; -ENOMEM.
 */
int shard_install(struct shard *s, struct shard_snapshot *snapshot);
/* The disk lied somewhere else: the process stops. */
void shard_stop_for(struct shard *s, int error, const char *what);

/* ---- Proposals ---- */

/* What time it is, for this shard (core/shard/clock.h). */
int64_t shard_now_ms(const struct shard *s);
/* The ticket and the append time that the next proposal will get: shard_now_ms(), or where the log is
 * ahead of that (the clock was set back, or another leader's was wrong), the log's, which goes on at half
 * the speed until it is not: so time never goes back, nor stands still for what waits for it. */
uint64_t shard_next_ticket(const struct shard *s);
int64_t shard_append_time_ms(struct shard *s);
/* The time of delays, back-offs and held leases for the next proposal (state/groups/timer-clock.h). */
int64_t shard_timer_ms(struct shard *s);
/* For the leader. Entries whose append time is below the result are more than @age_ms old. */
int64_t shard_age_cutoff_ms(struct shard *s, int64_t age_ms);
/* The inverse: the wall-clock time at which an entry with @append_ms is more than @age_ms old. */
int64_t shard_age_due_ms(struct shard *s, int64_t append_ms, int64_t age_ms);
/* Converts a time of the clock to the append time to search for. They differ only while the log is ahead. */
int64_t shard_search_time_ms(struct shard *s, int64_t wall_ms);
/* The inverse. Returns -1 if @append_ms is in the future, and it is not known when that entry was appended. */
int64_t shard_wall_time_ms(struct shard *s, int64_t append_ms);

/**
 * shard_propose() - order something
 * @p: takes, in any case
 * @time_ms: shard_append_time_ms() as the caller used it when it judged
 * @w: told of the outcome, perhaps within this call; NULL: nobody asks
 *
 * Return: its ticket.
 */
uint64_t shard_propose(struct shard *s,
                       struct proposal *p,
                       int64_t time_ms,
                       struct waiter *w,
                       void (*on_done)(struct waiter *w, int error));

/* The same, but @w is told as by shard_wait_persisted(). */
uint64_t shard_propose_persisted(struct shard *s,
                                 struct proposal *p,
                                 int64_t time_ms,
                                 struct waiter *w,
                                 void (*on_done)(struct waiter *w, int error));

/* While the shard is held, proposals wait instead of being appended. Raft's own entries do not wait. */
void shard_hold(struct shard *s, bool is_held);

/* Makes the head anew from what is in flight: a caller noted batches in it that it will not propose
 * after all. */
void shard_forget_head(struct shard *s);

/* Told at once (within this call) where the ticket is applied already. */
void shard_wait(struct shard *s,
                struct waiter *w,
                uint64_t ticket,
                void (*on_done)(struct waiter *w, int error));
/* The same, but told as soon as it is on this leader's own disk: weaker, it may still be lost with
 * this node. */
void shard_wait_persisted(struct shard *s,
                          struct waiter *w,
                          uint64_t ticket,
                          void (*on_done)(struct waiter *w, int error));

/* The last ticket of what is on its way: who waits for it is told. 0: nothing is; those behind what was
 * applied by last were refused, and that was told. */
uint64_t shard_last_flying(const struct shard *s);

/* Asked by who is told that a ticket is persisted: whether a majority has it by then. */
bool shard_is_committed(const struct shard *s, uint64_t ticket);

/* ---- Reads ---- */

/**
 * shard_read_barrier() - wait until what is applied here has all that was acknowledged before
 * @read: borrows until it is told
 * @on_done: perhaps within this call. @error: 0; -EAGAIN no leader is known, or too many wait;
 *         -ESTALE leadership moved, no answer came, or this replica is far behind: ask again, or another
 *         one; -ECANCELED shard_free()
 */
void shard_read_barrier(struct shard *s,
                        struct shard_read *read,
                        void (*on_done)(struct shard_read *read, int error));
/* It will not be told. Nothing where it does not wait. */
void shard_read_cancel(struct shard_read *read);

/* ---- Checkpoints ---- */

/* Logs a mark, where we lead, and writes the checkpoint that belongs to it, else one of what is
 * applied here; on_checkpoint() follows. Return: 0; 1 the newest checkpoint has all there is, or
 * none can be written; -EBUSY one is under way. */
int shard_checkpoint(struct shard *s);
/* Somebody has met bad ones, and a good one only at @good_index (0: none): another is made. @log_start_index:
 * what that one says of it. */
void shard_on_bad_checkpoint(struct shard *s, uint64_t good_index, uint64_t log_start_index);
/**
 * shard_checkpoint_hash() - the newest checkpoint, for the other members to compare
 * @ret_hash: checkpoint_hash() of what was written, or was good when it was read
 *
 * Return: whether there is one, and no damage that it may rest on.
 */
bool shard_checkpoint_hash(const struct shard *s, uint64_t *ret_index, uint32_t *ret_hash);
/* Another member says that of its newest one. Where a majority has another state than this replica,
 * it is replaced, by way of files of the leader. */
void shard_on_checkpoint_hash(struct shard *s, const struct shard_heard *heard);
/* Whether the newest checkpoint differs from another member's of the same index. */
bool shard_differs(const struct shard *s);
/* Another member reports the first kind of room that its disk has, or _ROOM_MAX. Returns whether it has reached its
 * reserve or left it. */
bool shard_on_space(struct shard *s, uint64_t node_id, uint64_t incarnation, enum room first_room);
bool shard_member_is_short(const struct shard *s, const struct raft_member *m);
/* We lead, and a majority of the members has no room for messages: they are refused with -ENOSPC. */
bool shard_lacks_room(const struct shard *s);
/* Whether the other members' disks and log.max_bytes admit an entry with messages. */
bool shard_admits(const struct shard *s, enum room room);
/* Whether the last entry of that kind would be accepted now. */
bool shard_has_room(const struct shard *s, enum room room);
/* Whether all that was acknowledged would outlive a power cut. Where not, a sync begins, and
 * on_event_done() follows it. */
bool shard_is_synced(struct shard *s);
/* Whether all that was proposed has been applied. */
bool shard_is_quiet(const struct shard *s);
/* While it stops: tries once to let another member lead. Return: whether that has ended, well or not,
 * or there was nothing to be handed over; else on_event_done() follows. */
bool shard_hand_over(struct shard *s);
