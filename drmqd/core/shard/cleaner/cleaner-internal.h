/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by cleaner.c, which runs tasks, and the files that have the cleaner's own tasks. The invariants are those of
 * cleaner.h. */

#include "drmqd/core/shard/cleaner/cleaner-plan.h"
#include "drmqd/core/shard/cleaner/cleaner.h"
#include "drmqd/core/shard/shard-internal.h"

/* How often the cleaner looks again while it waits for something that sends no event. */
#define CLEANER_POLL_USEC USEC_PER_SEC
#define CLEANER_POLL_FAST_USEC (20 * USEC_PER_MSEC)
/* Sorting is not worthwhile for less than this fraction of a segment. */
#define SORT_SEGMENT_FRACTION 64u

enum cleaner_phase {
        CLEANER_IDLE,
        CLEANER_STEPPING, /* in a step, or pausing before the next */
        CLEANER_SYNCING,  /* I3 */
        CLEANER_SAVING,
        CLEANER_SWEEPING,
};

struct cleaner {
        struct shard *shard;
        struct list link; /* in config.cleaners */
        struct cleaner_config config;
        uint64_t segment_bytes;
        struct grouping_hints hints;
        struct cleaner_status status;
        struct compactor *compactor;
        bool has_key_map; /* if the configuration shares none */
        struct io_timer timer;
        usec_t wake_usec; /* when the timer fires; USEC_INFINITY: it is not set */

        /* The current task. Its jobs use only task, next, rules, kept, step_bytes and job_cpu_usec. */
        enum cleaner_phase phase;
        struct io_job job;
        struct cleaner_task *task;
        struct store *next;
        struct store_rules rules;
        uint64_t rules_index; /* the state had applied this entry */
        bool has_evicted;     /* next has higher evicted offsets than the store */
        uint64_t step_bytes;
        usec_t step_usec; /* when it was submitted */
        usec_t job_cpu_usec;
        uint64_t *kept; /* ids of the retired packs that a sweep leaves */
        size_t n_kept;
        usec_t pace_usec;       /* the next step does not start earlier */
        uint64_t adopted_bytes; /* read by adoptions without a pause */

        struct list tasks; /* of other modules */
        unsigned turn;
        struct pack **retired; /* no longer in the manifest (I2) */
        size_t n_retired, n_retired_allocated;
        bool must_sweep;
        struct store *replaced; /* the store before an installation */

        /* The leader's deletions, from cleaner_prune(). */
        struct store_rules leader_rules, leader_gaps;
        uint64_t leader_index, leader_term;
        struct gap_removal *removal; /* of the current task */
        usec_t removal_usec;         /* after a failure: when to try again */
        bool may_spend_reserve;      /* cleaner_keeps_reserve() */

        /* What is due. */
        uint64_t seen_deletions, seen_erasures;
        uint64_t erased_index;  /* I12: the last entry that is known to have erased something */
        uint64_t enabled_index; /* I5; 0: not noticed yet */
        bool must_survey;
        usec_t survey_usec;  /* not before */
        usec_t deleted_usec; /* the first deletion since the last probe; 0: none */
        bool has_erasures;   /* among those deletions */
        usec_t probe_usec;   /* when the last probe began */
        uint64_t probed_index, surveyed_index; /* what the state had applied for the last of each */
        uint64_t seen_checkpoint_failures;
        uint64_t flush_index;  /* the entries up to here are to become adoptable; 0: none */
        uint64_t resume_index; /* flush_index before pruning lowered it; 0: none */
        uint64_t erase_index;  /* the entries up to here include purged messages */
        uint64_t urgent_index; /* the entries up to here are not kept for a lagging member */
        uint64_t lone_index;   /* the single checkpoint that a follower may rely on (I4) */
        usec_t erase_usec;     /* since when purged messages have been on disk; 0: there are none */
        int64_t log_dead_ms; /* since when the Raft log has held deleted messages; 0: it holds none */
        uint64_t log_dead_index; /* they are in the entries up to here */
        uint64_t request_index;  /* cleaner_request(); 0: none */
        usec_t request_usec;
        usec_t held_usec;   /* since when a request has waited for a split; 0: none does */
        uint64_t bad_index; /* the last adoption failed at this entry */
        usec_t adopt_usec, rewrite_usec, flush_usec; /* not before, after a failure */
        struct shard_read barrier; /* a request first waits for earlier deletions */
        bool awaits_barrier;
        int barrier_error;
        bool awaits_policies; /* cleaner_expect_request() */
        int policies_error;
        usec_t policies_usec; /* when that wait ended */
        struct waiter waiter;
        bool is_proposing;
        bool is_reclaiming; /* I11 */

        /* The cleaner's own task. */
        struct cleaner_task work;
        struct store_adoption *adoption;
        int adoption_error;
        struct pack_usage *usages;
        size_t n_surveyed;
        struct clean_plan plan;
        struct store_rewrite *rewrite;
        bool has_checked_space;
        /* The number of rewrites in this task. rewritten_bytes has their live bytes. */
        unsigned n_rewrites;
        uint64_t rewritten_bytes;
        struct log_scan *scan;
        uint64_t found_erased_index;
        usec_t probed_usec;        /* deleted_usec and has_erasures when the probe began */
        uint64_t probed_bytes;     /* the size of the segments that it reads */
        uint64_t found_live_bytes; /* what packs would need of that */
        bool probes_erasures, found_dead, found_purged;

        /* Sorting. */
        bool is_sorting; /* the current rewrite has no other reason */
        /* This sort also removes the deleted messages of a pack without a slot, so it continues
         * with log.sort=no. */
        bool sorts_to_delete;
        bool has_memory, compactor_awaits_memory; /* I10 */
        uint64_t shortened_index; /* sort_shorten_log() has considered the log up to here */
        bool is_log_scattered;    /* at that time */
        unsigned mixture;         /* the score that cleaner_note_segment() keeps */
        int64_t mixture_ms;       /* the append time up to which it has counted */
        uint64_t logged_bytes;    /* by all shards of the node, at logged_usec */
        usec_t logged_usec;
};

static inline struct cleaner *cleaner_of_work(struct cleaner_task *t) {
        return CONTAINER_OF(t, struct cleaner, work);
}

/* cleaner.c */
void cleaner_wake(struct cleaner *c, usec_t usec);
void cleaner_start(struct cleaner *c, struct cleaner_task *t);
bool cleaner_is_enabled(const struct cleaner *c);
bool cleaner_is_blocked(const struct shard *s);
/* Records a failure for status and the journal. */
void cleaner_note_failure(struct cleaner *c, int error);

/* cleaner-space.c */
/* I7. Sets pack.n_sharers, and the fields of @x that follow from it. */
void cleaner_find_shared(struct cleaner *c, struct clean_situation *x);
/* Wakes the node's other cleaners if they wait for their turn. */
void cleaner_wake_waiting(struct cleaner *c);
/* I8. Whether the log's own links to adopted segments could be mistaken for those of a backup. */
bool cleaner_awaits_drop(const struct cleaner *c);
/* I8. Return: 0 the planned rewrite may start; -EAGAIN old packs are about to go; -EMLINK a backup holds its files. */
int cleaner_check_space(const struct cleaner *c);

/* Whether a task that has made small rewrites may add one of @n_bytes before the old packs are freed. */
bool cleaner_has_ample_space(const struct cleaner *c, uint64_t n_bytes);

/* cleaner-erase.c (I12) */
/* These two may run in a job. entry_is_erasure() recognizes a purge or a deletion only if it is the
 * entry's first operation. */
bool entry_has_job_texts(const struct entry *e);
bool entry_is_erasure(const struct entry *e);
/* On shard 0: acts on an erasure that has been applied. */
void cleaner_erase_metadata(struct cleaner *c);
/* Unlinks the older checkpoint if the log no longer continues it. Returns false if that has to be repeated. */
bool cleaner_drop_checkpoint(struct cleaner *c);

/* cleaner-grouping.c */
void cleaner_describe(void *userdata, struct grouping_item *item);
/* Whether the topics in @p should be in separate packs. The result is kept in
 * pack.usage.is_mixed. */
bool cleaner_finds_mixed(const struct cleaner *c, const struct pack *p);
/* Like cleaner_finds_mixed(), as an estimate for the recent segments of the Raft log. */
bool cleaner_finds_mixed_log(const struct cleaner *c);

/* cleaner-survey.c and cleaner-rewrite.c. These return true if they have started a task. */
bool cleaner_try_survey(struct cleaner *c);
bool cleaner_try_rewrite(struct cleaner *c);
bool cleaner_try_sort(struct cleaner *c);
bool cleaner_try_gaps(struct cleaner *c);
/* Sets c->plan for a version of the store. */
void cleaner_make_plan(struct cleaner *c, const struct store *store);

/* cleaner-sort.c */
/* For pack.usage.is_scattered. It may run in a job. */
bool sort_finds_scattered(const struct cleaner *c, const struct pack *p);
/* On the leader: starts a flush of the old segments of a scattered log. */
void sort_shorten_log(struct cleaner *c);
/* Puts the next pack to sort into the plan. Otherwise it returns false, and sets the timer if one will be due. */
bool sort_choose(struct cleaner *c);
void sort_defer(const struct cleaner *c, struct pack *p);
/* I9 */
bool sort_must_stop(const struct cleaner *c);
/* Returns how long to pause after the step that has just ended, so that clients go first. */
usec_t sort_pause_usec(struct cleaner *c);

/* cleaner-work.c */
/* Returns the current time, which is never 0. */
usec_t cleaner_now(const struct cleaner *c);
/* Returns whether @usec has come, and sets the timer if not. */
bool cleaner_has_come(struct cleaner *c, usec_t usec);
void cleaner_poll_soon(struct cleaner *c);
/* A failure ends a request, which then reports it. Returns when to try again. */
usec_t cleaner_note_result(struct cleaner *c, int error);
/* Starts one of the cleaner's own tasks, and returns true. */
bool cleaner_start_own(struct cleaner *c, const struct cleaner_task *t);
/* The size of the closed segments that end at or before @to_index and are not in the store yet. */
uint64_t cleaner_unadopted_bytes(const struct cleaner *c, uint64_t to_index);
/* I10. Whether the memory is free, and no compaction waits for it. */
bool cleaner_has_spare_memory(const struct cleaner *c);
/* I11 */
void cleaner_watch_log(struct cleaner *c);
/* Starts the next task, or sets the timer for when one will be due. */
void cleaner_choose(struct cleaner *c);
/* Whether the bytes that the last step has read are exempt from log.clean_rate. */
bool cleaner_may_hurry(struct cleaner *c, uint64_t n_bytes);
