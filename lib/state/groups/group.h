/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Consumer groups: which messages of a partition a group is done with, who has which, and which are to
 * come again. A part of struct state, for each partition on its own, on the partition's shard.
 *
 * A member has a window: so many messages of the partition may be leased to it at a time. Whenever an
 * entry is applied that brings messages, gives some back or makes room, they are assigned at once, on
 * every replica alike. So nothing has to be logged between a message's commit and its delivery; what is
 * logged is who joins and leaves, and what has become of messages.
 *
 * A lease is a run of offsets that one member has, under one delivery number. Its token for a message
 * is (group id, resets, offset, delivery), and is never given twice. What is said with a token that has
 * ended has no effect, and its result says so: outcomes are judged here, when they are applied. Only
 * what is logged together with messages (an acknowledgement and what it led to; a dead letter) is judged
 * before, by the leader, since those cannot be taken back: group_holds(), group_is_dying().
 *
 * A held lease has one message and a deadline of its own, which is logged. It belongs to a departed member, so
 * it needs no connection, and anybody who has its token can settle or extend it.
 *
 * Time is that of state/groups/timer-clock.h. Deadlines of leases, who is connected, and what of a lease was sent
 * are the leader's own notes: they stand here beside what they are about, and are in no checkpoint.
 *
 *  I1  An offset in first_offset..next_offset-1 is in exactly one place: done, in a lease, waiting,
 *      in the ready set of its priority level, or else pending (state/groups/dispatch/delays.h).
 *      What lies in the range of a lease or of something that waits, and is done, counts for neither:
 *      n_held is what is left. Below first_offset all is done, and no run begins.
 *  I2  A member is in `turns` if and only if its window has been open by a quarter since it was last
 *      full. It is served in the order in which it came there.
 *      Who has departed has no window, and has a lease: he is a member no more when the last one ends.
 *  I3  Nothing is assigned where the group is paused, and everything else that can be is, after each
 *      entry.
 *  I4  A lease or a waiting run has messages of one priority level (state/groups/dispatch/priorities.h). The highest level
 *      is leased first, and within it the lowest offset, except for retries (state/groups/dispatch/retry-order.h).
 *
 * ENTRY_GROUP holds operations one after the other. Each begins with a group's name: that is a position
 * of single mode (state/state.h). An empty one is followed by a kind, u8 (enum group_op), and
 *     join      group, partition id, first offset (of a new group), member (8 bytes), its name, window,
 *               lease ms, tries, back-off ms: least, most (0: as it is)
 *     leave     group id, member (8 bytes), how u8 (enum group_leave)
 *     settle    kind u8 (enum group_outcome), group id, resets, first offset, number of offsets less
 *               one, delivery, delay ms (of DEFER: time ms)
 *     tick      nothing: what is due comes again
 *     change    what u8 (enum group_change), group, partition id, offset; a position of single mode can be
 *               deleted
 *     pass      group id, resets, first offset, number of offsets less one, due ms (0: expired)
 *     skip      like pass with due ms 0, but for OUTCOME_SKIP
 *     call      number (8 bytes) of what asked for some of the others, or for positions
 *     key       an idempotency key (state/topics/keys.h)
 *     hold      group id, resets, offset, delivery, lease ms, member (8 bytes) that has the message
 *     index     nothing: delayed batches go into the delay index from now on (state/groups/dispatch/delays.h)
 *     priorities  nothing: the priorities of batches count from now on (state/groups/dispatch/priorities.h)
 *     admit     the keys of messages (state/groups/dispatch/group-keys.h)
 *     expire ready  group id, resets, first offset, number of offsets less one, is skipped u8
 *     share     like join, for a share consumer: see enum group_flag
 *     decide    group id: it takes GROUP_DECIDES_RESULTS from the other groups of its partition
 * ENTRY_PRODUCE may hold the same operations, as the value of the one record of a batch of partition id 0
 * (PARTITION_OUTCOMES). Positions there need feature level 8.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "base/time.h"
#include "log/entry.h"
#include "state/groups/dispatch/delays.h"
#include "state/groups/leases/failures.h"
#include "state/groups/settings/group-limits.h"
#include "state/groups/jobs/history.h"
#include "state/groups/jobs/job-ids.h"
#include "state/groups/jobs/jobs.h"
#include "state/groups/offsets.h"
#include "state/groups/dispatch/priorities.h"
#include "state/groups/settings/queues.h"

#define GROUP_LEASE_MS_DEFAULT 30000u
#define GROUP_LEASE_MS_MAX (12u * 60 * 60 * 1000)
#define GROUP_TRIES_DEFAULT 5u
#define GROUP_BACKOFF_MIN_MS_DEFAULT 1000u
#define GROUP_BACKOFF_MAX_MS_DEFAULT (5u * 60 * 1000)
#define GROUP_WINDOW_MAX 65536u
#define MEMBER_NAME_MAX 128u
/* Where so many runs wait, neighbours that are not due yet become one, which is looked at when its first
 * message is due: what is not then is deferred again. */
#define GROUP_WAITING_RUNS_MAX (UINT64_C(1) << 20)
/* The breaker: a group is paused when more than half of so many messages have died. It is there for each
 * partition, as all of the group is: the others do not know of it. */
#define GROUP_BREAKER_MESSAGES 1000u

struct partition;
struct state;

enum group_op {
        GROUP_OP_JOIN = 1,
        GROUP_OP_LEAVE = 2,
        GROUP_OP_SETTLE = 3,
        GROUP_OP_TICK = 4,
        GROUP_OP_CHANGE = 5,
        GROUP_OP_PASS = 6,
        GROUP_OP_CALL = 7,
        GROUP_OP_KEY = 8,
        GROUP_OP_OWNED_KEY = 47,
        GROUP_OP_HOLD = 9,
        GROUP_OP_INDEX_DELAYS = 10,
        GROUP_OP_METADATA = 11, /* state/groups/positions/position-metadata.h */
        GROUP_OP_EXTRAS = 12,   /* state/groups/positions/position-metadata.h */
        GROUP_OP_SHARE = 13,
        GROUP_OP_TRANSACTION = ENTRY_TRANSACTION_OP, /* state/transactions/transactions.h */
        GROUP_OP_SKIP = 15,
        GROUP_OP_CLOCK = 16, /* state/groups/timer-clock.h */
        GROUP_OP_INDEX_PRIORITIES = 17,
        GROUP_OP_ADMIT = 18,
        GROUP_OP_EXPIRE_READY = 19,
        GROUP_OP_CANCEL = 20, /* these four: state/groups/jobs/jobs.h */
        GROUP_OP_RUN = 21,
        GROUP_OP_DISCARD = 22,
        GROUP_OP_RETRIED = 23,
        GROUP_OP_SCHEDULE = 24, /* state/topics/schedules.h */
        GROUP_OP_UNSCHEDULE = 25,
        GROUP_OP_LIMITS = 26,     /* state/groups/settings/group-limits.h */
        GROUP_OP_SLOTS = 53,      /* state/groups/settings/group-limits.h */
        GROUP_OP_KEY_WINDOW = 28, /* state/topics/keys.h */
        GROUP_OP_FAILURES = 29,   /* state/groups/leases/failures.h */
        GROUP_OP_QUEUE = 31,      /* state/groups/settings/queues.h */
        GROUP_OP_MIRROR = 32,     /* state/topics/mirrors.h */
        GROUP_OP_START = 33,      /* state/groups/positions/starts.h */
        GROUP_OP_ADMIT_RUNS = 41, /* these two: state/groups/dispatch/group-keys.h */
        GROUP_OP_RETIRE = 42,
        GROUP_OP_RESERVE = 171, /* state/groups/settings/reserved.h */
        GROUP_OP_DECIDE = 56,
        GROUP_OP_PROGRESS = 57, /* state/groups/jobs/job-progress.h */
        GROUP_OP_RECEIVE = 58,  /* these two: state/groups/leases/group-receive.h */
        GROUP_OP_RETURN = 59,
        GROUP_OP_FAIR = 61,     /* state/groups/dispatch/retry-order.h */
        GROUP_OP_CONFIRMS = 62, /* these three: state/groups/leases/attempts.h */
        GROUP_OP_BEGIN = 63,
        GROUP_OP_NO_BREAKER = 64,
        GROUP_OP_USE = 87,         /* state/groups/positions/last-use.h */
        GROUP_OP_UNMARK = 89,      /* state/groups/jobs/jobs.h */
        GROUP_OP_STEPS_CLAIM = 75, /* these six: state/groups/jobs/steps.h */
        GROUP_OP_STEPS_FINISH = 76,
        GROUP_OP_STEP_SENT = 77,
        GROUP_OP_STEPS_FORGET = 78,
        GROUP_OP_BATCH_SUCCESS = 79,
        GROUP_OP_BATCH_RETRY = 80,
        GROUP_OP_STEPS_MARK = 110,  /* state/groups/jobs/steps.h */
        GROUP_OP_STALL = 111,       /* state/groups/leases/stalls.h */
        GROUP_OP_FAIR_LIMITS = 117, /* these two: state/groups/settings/group-limits.h */
        GROUP_OP_BIND = 118,
        GROUP_OP_REPEATS = 213, /* state/groups/leases/attempts.h */
};

/* These are set only by operations that need feature level 8. */
enum group_flag {
        /* A Kafka client created the group, and could not see that the breaker has paused it. Or its workers run
         * tasks, which must not stop each other. */
        GROUP_NO_BREAKER = 1 << 0,
        /* A share consumer took the setting from a group config. When one joins without it, the config has
         * been deleted, and the default applies again. */
        GROUP_CONFIGURED_LEASE = 1 << 1,
        GROUP_CONFIGURED_TRIES = 1 << 2,
        /* A mirror has set the group, and nobody has joined or reset it since. */
        GROUP_MIRRORED = 1 << 3,
        /* The group decides the results of jobs that name none (base/text/job-result.h). */
        GROUP_DECIDES_RESULTS = 1 << 4,
        /* These four: state/groups/jobs/roles.h */
        GROUP_OF_SENDER = 1 << 5,
        GROUP_IS_SUCCESSOR = 1 << 6,
        GROUP_HAS_WORKER = 1 << 7,
        GROUP_HAS_WATCHER = 1 << 8,
        _GROUP_FLAGS_ALL = (1 << 9) - 1,
};

enum group_leave {
        LEAVE_GONE = 0,  /* it did not say so: the message that it was at has failed */
        LEAVE_CLEAN = 1, /* all that it has is given back */
        LEAVE_DEPARTED =
                2, /* its leases stay until they end: others say what becomes of the messages */
        LEAVE_UNSEEN = 3, /* like LEAVE_CLEAN, but its deliveries are not counted */
};

enum group_outcome {
        OUTCOME_ACK = 1,
        OUTCOME_RELEASE = 2, /* untouched: at once again, and no try is used up */
        OUTCOME_NACK = 3,    /* after a delay; or it dies, where it has failed too often */
        OUTCOME_REJECT = 4,  /* it dies */
        OUTCOME_ABANDON = 5, /* who had it is gone: at once again; or it dies, as above */
        /* The leader's own. */
        OUTCOME_RECALL = 6, /* it was never sent */
        OUTCOME_DEFER = 7,  /* nor this, which is not due yet */
        OUTCOME_EXPIRE = 8, /* its time to live is over */
        OUTCOME_BURY = 9,   /* the dead-letter topic has it; of what is dying */
        OUTCOME_LOSE = 10,  /* nobody can read it any more; of what is dying */
        OUTCOME_LAPSE = 11, /* like ABANDON, but only if the lease is held and its time is over */
        OUTCOME_SKIP =
                12, /* a marker, or part of an aborted transaction: finished, but not counted */
        /* From a client: like ACK, but a single message may also be waiting for its next delivery. */
        OUTCOME_DELETE = 13,
        OUTCOME_DECLINE = 14, /* like NACK, but uses no attempt (state/groups/leases/attempts.h) */
        OUTCOME_SNOOZE =
                15, /* like DECLINE, but no failure is reported (state/groups/leases/snoozes.h) */
        _OUTCOME_MAX,
};
/* Added to OUTCOME_ACK or OUTCOME_DELETE in the log, if group_settle.counts_for_batches is set. */
#define OUTCOME_FOR_BATCHES 64u

enum group_change {
        GROUP_CHANGE_PAUSE = 0,
        GROUP_CHANGE_RESUME = 1,
        GROUP_CHANGE_DELETE = 2,
        GROUP_CHANGE_RESET = 3,
        GROUP_CHANGE_START = 4, /* like RESET, but creates a missing group, with GROUP_NO_BREAKER */
};

enum group_pause {
        GROUP_RUNS,
        GROUP_PAUSED,  /* by a person */
        GROUP_TRIPPED, /* by the breaker */
};

/* What has come of an operation. */
enum group_result {
        GROUP_DONE,
        GROUP_ALREADY, /* acknowledged before; of a join: it was a member */
        GROUP_STALE,
        GROUP_UNKNOWN,
        GROUP_OTHER_MODE, /* there is a position of single mode */
        GROUP_FULL,       /* a limit is reached */
};

struct group_settings {
        uint32_t lease_ms;
        uint32_t tries;
        uint32_t backoff_min_ms, backoff_max_ms;
};

struct member {
        struct map_node by_id;
        struct list in_turns; /* I2 */
        struct list leases;   /* in the order in which they were assigned */
        struct map unsent;    /* those with something to be sent, in the order of I4 */
        struct list assigned; /* groups.assigned: it was given something by the last entry */
        struct list vacant;   /* groups.vacant: it has departed, and has nothing any more */
        struct group *group;
        uint64_t id;
        char *name;
        uint32_t window; /* 0: it has not joined since the leader changed */
        uint64_t n_leased;
        uint32_t
                confirms_from; /* an attempt (state/groups/leases/attempts.h); 0: it confirms no starts */
        bool has_departed; /* I2 */
        /* Only on the leader: this member was leased a message that no replica can read. */
        bool has_met_corruption;
        struct member **owner; /* the leader's: what names it there, NULL once it has gone */
        const void *joining;   /* the leader's: the last request to join that has no answer */
};

struct lease {
        struct map_node by_offset;
        struct list of_member;
        struct member *member;
        uint64_t first, last;
        uint64_t n_held; /* I1 */
        uint32_t delivery;
        uint32_t n_failures;
        unsigned level;          /* I4 */
        int64_t until_ms;        /* the deadline of a held lease; otherwise 0 */
        char *progress;          /* the worker's last report, if the lease is held; owned */
        bool is_started;         /* state/groups/leases/attempts.h */
        bool is_progress_logged; /* false: only the leader has it (state/groups/jobs/job-progress.h) */
        /* The leader's notes. */
        struct map_node in_unsent;
        bool is_unsent; /* it is there */
        struct list by_deadline;
        usec_t deadline_usec;     /* by_deadline is empty: it has none yet */
        usec_t begun_usec;        /* when this replica first saw it; 0: not noted yet */
        int64_t due_ms;           /* of a retry; 0: unknown */
        uint64_t next_offset;     /* to be sent */
        uint64_t recalled_offset; /* from here on others get it; UINT64_MAX: nothing of it */
        bool is_recalling;        /* that is on its way to the log: it was not refused */
        bool lacks_room;          /* for its output (drmqd/core/groups/outputs.h) */
        bool is_inherited;        /* the leader before may have sent it */
};

enum waiting_state {
        WAITING_READY,
        WAITING_DELAYED,
        WAITING_DYING,
        _WAITING_STATE_MAX,
};

/* A run that is to be delivered again, or written to the dead-letter topic. */
struct waiting {
        struct map_node by_offset;
        struct map_node in_state; /* by due time, level and offset; ready runs by level first */
        enum waiting_state state;
        uint64_t first, last;
        uint64_t n_held; /* I1 */
        uint32_t n_deliveries;
        uint32_t n_failures;
        unsigned level;   /* I4; set by waiting_link() */
        bool is_declined; /* state/groups/leases/attempts.h */
        bool is_snoozed;  /* with is_declined: state/groups/leases/snoozes.h */
        int64_t due_ms; /* WAITING_DELAYED, and retries (state/groups/dispatch/retry-order.h); else 0 */
};

/* Takes NULL. */
static inline bool waiting_is_snoozed(const struct waiting *w) {
        return w && w->is_declined && w->is_snoozed;
}

/* Messages that retention removed before a group had finished them: n of the offsets from first to last. */
struct group_removed {
        uint64_t n, first, last;
        bool is_missed; /* they were deleted before the group existed */
};

struct group {
        struct map_node by_name; /* (partition id, name) */
        struct map_node by_id;
        struct list hungry; /* partition.hungry: members have room, and there is nothing for them */
        struct list touched;
        struct list changed; /* groups.changed */
        struct list dying;   /* groups.dying: something is */
        struct list tripped; /* groups.tripped: the breaker paused it by the last entry */
        struct list trimmed; /* groups.trimmed: the last entry removed unfinished messages */
        struct groups *groups;
        struct partition *partition;
        char *name;
        uint64_t id; /* never given again in this shard */
        uint32_t n_resets;
        struct group_settings settings;
        unsigned flags; /* enum group_flag */
        struct group_limits limits;
        struct queue_rules queue;
        enum group_pause pause;
        unsigned stalls; /* state/groups/leases/stalls.h */
        struct list stalled;
        uint64_t first_offset;
        uint64_t next_offset; /* nothing from here on was assigned */
        struct offsets done;
        /* Offsets that the group has moved past without leasing them, and that are due. A group moves past
         * delayed messages, and past all messages if it has a limit per key or the partition has priorities. */
        struct offsets ready[PRIORITY_LEVELS];
        struct group_keys *
                keys; /* NULL without a limit per key or fair turns; see state/groups/dispatch/group-keys.h */
        struct list keyed;  /* partition.keyed_groups, while it has keys */
        struct list unread; /* groups.unread */
        struct map leases;
        struct map waiting;
        struct map waiting_by_state[_WAITING_STATE_MAX];
        uint64_t n_waiting[_WAITING_STATE_MAX]; /* messages */
        uint64_t n_failed;                    /* waiting messages that have failed or are snoozed */
        uint64_t n_retrying;                  /* those of them that are not due yet */
        uint64_t n_snoozed, n_snoozing;       /* the snoozed part of each of those two */
        struct map snoozes;                   /* state/groups/leases/snoozes.h */
        uint32_t retry_lead[PRIORITY_LEVELS]; /* I3 of state/groups/dispatch/retry-order.h */
        uint64_t n_leased;
        struct map members;
        struct list turns;
        unsigned n_recent, n_recent_dead; /* the breaker's */
        uint64_t n_acked, n_redelivered, n_dead, n_expired, n_lost;
        struct group_removed removed;    /* by that entry; in no checkpoint */
        struct group_removed unreported; /* the leader's: no member has been told of these */
        /* Only on the leader: the offset after the last leased message that was corrupt; 0 if there
         * was none. */
        uint64_t corrupt_end;
        struct list deadlines;           /* the leader's: leases by the time at which they end */
        struct map_node in_delaying;     /* groups.delaying */
        struct list timed;               /* groups.timed */
        int64_t used_ms;                 /* state/groups/positions/last-use.h */
        bool is_reserved;                /* state/groups/settings/reserved.h */
        /* The leader's: whose share of limits.partitions the dead-letter topic uses (groups/dead-letter.h). */
        uint64_t charged_user_id;
        bool has_charged_user;
        usec_t absent_usec; /* the leader's: since when another group's results have found it without workers */
        bool may_lose_keys;      /* the leader's: I4 of groups/admission.h */
        bool has_dropped_result; /* the leader's: that has been logged */
        bool lacks_topic; /* the leader's: what is dying waits for a topic that there is no room for */
};

struct groups {
        struct map by_name;
        struct map by_id;
        uint64_t n_members; /* of all of them */
        uint64_t next_id;
        struct list touched;  /* by the entry that is being applied */
        struct list assigned; /* members, by the last one */
        struct list changed;  /* groups that the last one touched */
        struct list dying;    /* groups that have something to be buried */
        struct list vacant;   /* members that go when the entry ends */
        struct list tripped;  /* groups that the breaker has paused, by the last one */
        struct list trimmed;  /* groups that lost messages to retention, by the last one */
        struct list stalled;  /* groups that have stalls */
        int64_t due_ms;   /* nothing that is delayed is due before; INT64_MAX: nothing is delayed */
        uint8_t *results; /* enum group_result, of each of its operations but positions */
        size_t n_results, n_allocated;
        struct delays delays;
        struct jobs jobs;
        struct job_ids ids;
        struct run_history history;
        bool has_priorities; /* since a GROUP_OP_INDEX_PRIORITIES */
        bool is_fair;        /* since a GROUP_OP_FAIR */
        struct list unread;  /* groups that may have messages for the leader to admit */
        uint64_t n_admitted; /* by all groups */
        struct group_pools pools;
        int64_t lead_ms;     /* of the append time over the timer clock */
        uint64_t n_deferred; /* messages that single groups wait for, outside the delay index */
        uint64_t n_failed;   /* the sum of group.n_failed, without the snoozed messages */
        uint64_t n_failing;  /* the groups that have either kind */
        uint64_t n_snoozed;  /* the sum of group.n_snoozed */
        uint64_t n_declined; /* waiting messages (state/groups/leases/attempts.h) */
        uint64_t n_unknown;  /* those of them that have reached DECLINES_REPORTED */
        struct failures failures;
        struct map delaying; /* by id: the groups that have delayed runs */
        struct list timed;   /* the leader's: groups that may have deadlines */
        int64_t entry_ms;    /* the append time of the last entry; not stored */
        int64_t tracked_ms;  /* state/groups/positions/last-use.h; 0: uses are not tracked */
};

void groups_init(struct groups *gs);
void groups_done(struct groups *gs);

struct group *groups_find(const struct groups *gs, uint64_t partition_id, const char *name);
/* These iterate over the groups of a partition, by name, and return NULL at the end. */
struct group *groups_first_of(const struct groups *gs, const struct partition *p);
struct group *group_next_of(const struct group *g);
/* Initializes @g as the group that a first worker would create on @p, for use in reports. It has
 * the id 0, borrows @name, is not added to @gs, and needs no cleanup. */
void group_init_unjoined(struct group *g, struct groups *gs, struct partition *p, const char *name);
struct group *groups_find_id(const struct groups *gs, uint64_t id);
struct member *group_find_member(const struct group *g, uint64_t id);
/* The lease, or what waits, that has @offset in its range; NULL: none. */
struct lease *group_lease(const struct group *g, uint64_t offset);
struct waiting *group_waiting(const struct group *g, uint64_t offset);
/* Whether its members are given messages. They are not if it is paused or stalled, or if the leader runs its steps. */
bool group_is_served(const struct group *g);
/* For reports, a stalled group is paused. */
static inline bool group_is_paused(const struct group *g) {
        return g->pause != GROUP_RUNS || g->stalls != 0;
}
/* In words; empty: it is not paused. */
const char *group_why_paused(const struct group *g);
/* The earliest time at which something that is delayed is due; INT64_MAX: nothing is. */
int64_t group_due_ms(const struct group *g);
/* No delayed message of the shard is due before this time. */
int64_t groups_due_ms(const struct groups *gs);
/* The number of messages that limits.delayed applies to. */
uint64_t groups_n_delayed(const struct groups *gs);
/* Whether @first..@last are all held under that delivery, none of them done. */
bool group_holds(
        struct group *g, uint32_t n_resets, uint64_t first, uint64_t last, uint32_t delivery);
/* Count the offsets in the ready sets: all of them, and those in a range. */
uint64_t group_n_due(struct group *g);
uint64_t group_count_ready(struct group *g, uint64_t first, uint64_t last);
/* Counts the messages with a level above @level that are due and have never been leased. */
uint64_t group_n_above_level(struct group *g, unsigned level);
/* Whether the group would lease a message if a member and its limits had room. It may err towards true. */
bool group_has_job(struct group *g);
/* Whether the group moves new messages to its ready sets, instead of leasing them from its next offset. */
bool group_moves_ahead(const struct group *g);
/* Finds the first run of ready offsets from @offset on. A run has one level. Returns false if there is none. */
bool group_next_ready(struct group *g, uint64_t offset, uint64_t *ret_first, uint64_t *ret_last);
/* The first message that is to be buried; NULL: none. */
struct waiting *group_first_dying(const struct group *g);
/* Returns the dying offset that follows @offset in that order, or UINT64_MAX. */
uint64_t group_next_dying(struct group *g, uint64_t offset);
/* What is to be sent next of a lease: the first run from lease->next_offset on that is not done.
 * Return: whether there is any. */
bool lease_next_run(struct lease *l, uint64_t *ret_first, uint64_t *ret_last);
/* All up to @offset was sent. */
void lease_sent(struct lease *l, uint64_t offset);
/* What was not sent from @offset on is about to go to others, perhaps under the same number. */
void lease_recall(struct lease *l, uint64_t offset);
/* What of it was sent from @offset on has not arrived. */
void lease_send_again(struct lease *l, uint64_t offset);
/* Nothing of it was, and it has no deadline: the leader's notes begin anew. */
void lease_forget(struct lease *l);
/* How long it waits after so many failures, with a part that differs from message to message, so that
 * what failed together does not come back together. */
uint64_t group_backoff_ms(const struct group *g, uint64_t offset, uint32_t n_failures);

/* Operations, as apply reads them; the empty name first. */
struct group_join {
        const char *group;
        uint64_t partition_id;
        uint64_t offset;
        uint64_t member;
        const char *name;
        uint32_t window;
        struct group_settings settings;
        bool is_share;
};
void group_write_join(struct byte_writer *w, const struct group_join *j);
void group_write_leave(struct byte_writer *w,
                       uint64_t group_id,
                       uint64_t member,
                       enum group_leave how);
void group_write_decide(struct byte_writer *w, uint64_t group_id);
struct group_settle {
        enum group_outcome outcome;
        uint64_t group_id;
        uint32_t n_resets;
        uint64_t first, last;
        uint32_t delivery;
        uint64_t delay_ms;
        bool counts_for_batches; /* the jobs that it acknowledges have succeeded, even without a result */
};
void group_write_settle(struct byte_writer *w, const struct group_settle *q);
/* As @due_ms of group_write_pass(): the offsets are finished as with OUTCOME_SKIP. */
#define GROUP_DUE_SKIP INT64_C(-1)
/* Nobody is to have @first..@last now: what of it nobody was given yet waits until @due_ms, or is done with
 * (0: it has expired). No effect where messages before @first were not given out either. */
void group_write_pass(struct byte_writer *w,
                      const struct group *g,
                      uint64_t first,
                      uint64_t last,
                      int64_t due_ms);
/* Finishes the ready offsets in @first..@last, whose messages have expired or no longer exist.
 * If @is_skipped, they are not counted, as with OUTCOME_SKIP. */
void group_write_expire_ready(struct byte_writer *w,
                              const struct group *g,
                              uint64_t first,
                              uint64_t last,
                              bool is_skipped);
/* Holds message @q->first for @q->delay_ms from now on. It must be leased to @member, or already held. */
void group_write_hold(struct byte_writer *w, const struct group_settle *q, uint64_t member);
void group_write_tick(struct byte_writer *w);
void group_write_index_delays(struct byte_writer *w);
void group_write_change(struct byte_writer *w,
                        enum group_change change,
                        const char *group,
                        uint64_t partition_id,
                        uint64_t offset);

/* As state_write_call(), in an ENTRY_GROUP: also of positions. */
void group_write_call(struct byte_writer *w, uint64_t call);

/* ---- For state.c ---- */

/* An entry begins. */
void groups_begin(struct groups *gs);
/* A partition has more messages. */
void groups_on_messages(struct groups *gs, struct partition *p);
/* All below the partition's first offset is gone. Return: 0; -ENOMEM. */
int groups_on_first_offset(struct groups *gs, struct partition *p);
void groups_on_partition_gone(struct groups *gs, struct partition *p);
/* Another leader: members have to join anew; their leases stay. */
void groups_on_leader(struct groups *gs);
/* The entry ends: assigns what there is (I3). Return: 0; -ENOMEM. */
int groups_assign(struct groups *gs, int64_t time_ms);
/* As a section of a checkpoint: how many groups, and for each, by partition id and name:
 *     partition id, name, id, resets, pause u8, lease ms, tries, back-off ms least and most, first
 *     offset, next offset, done (runs: how many, gap before it, length less one),
 *     recent, recent dead, acked, redelivered, dead, expired, lost,
 *     members, those whose turn it is first, in turn, then the others by id: id (8 bytes), name,
 *     window, u8 (1 it has a turn, 2 it has departed, else 0),
 *     leases by offset: first, length less one, member (8 bytes), delivery, failures,
 *     waiting by offset: first, length less one, state u8, deliveries, failures, due ms (8 bytes) */
void groups_encode(const struct groups *gs, struct byte_writer *w);
/* Return: 0; -EBADMSG; -ENOMEM. */
int groups_decode(struct state *s, struct byte_reader *b);
/* The checkpoint section of held leases (state/sections.h): how many, and for each its group id, offset and
 * deadline (8 bytes). */
bool holds_are_used(const struct state *s);
void holds_encode(const struct state *s, struct byte_writer *w);
int holds_decode(struct state *s, struct byte_reader *b);
/* The checkpoint section of ready sets: for every group by id, the set of each level as runs from its first
 * offset. Level 0 is left out if the checkpoint has the section of the delay index, which stores it. */
bool ready_sets_are_used(const struct state *s);
void ready_sets_encode(const struct state *s, struct byte_writer *w);
int ready_sets_decode(struct state *s, struct byte_reader *b);
/* The checkpoint section of flags: how many groups have any, and for each its id and its flags. */
bool group_flags_are_used(const struct state *s);
void group_flags_encode(const struct state *s, struct byte_writer *w);
int group_flags_decode(struct state *s, struct byte_reader *b);
