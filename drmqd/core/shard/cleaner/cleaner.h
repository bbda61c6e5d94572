/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The cleaner frees the bytes of deleted messages, and the padding of a quiet log. Every replica runs its own,
 * and acts only on decisions that its shard has logged (state/topics/policy.h). It sleeps until the shard has logged
 * the first of them. The leader logs one that changes nothing if cleaner_finds_padding() or cleaner_finds_scatter().
 *
 *     adopt     move closed segments below the older checkpoint from the Raft log to the store
 *     survey    count what is live in each pack, and remove the packs in which nothing is
 *     rewrite   copy what is live in the packs that cleaner-plan.h selects
 *     sort      rewrite a former segment in which small batches of many partitions are interleaved, or
 *               whose topics should be in separate packs
 *     flush     if deleted messages have waited in the Raft log for half of log.clean_within, close the
 *               segment and take checkpoints, so that it can be adopted
 *
 * For these tasks, messages below a partition's local offset (state/topics/cold.h) count as deleted.
 *
 * Each change to the store is a task. Other modules, such as compaction and repair, submit their own.
 *
 *  I1  One task runs at a time, and nothing else changes the store, except an installation.
 *  I2  A file is unlinked only after a synced manifest has stopped listing it, and when nobody holds a
 *      reference to its pack.
 *  I3  The manifest is switched only after the log is synced up to the decisions that the task relied on.
 *  I4  A segment leaves the Raft log only if the older checkpoint covers it. A follower cannot log the
 *      entry that a second checkpoint would need, so in a flush it may rely on one, and on its peers.
 *  I5  The first manifest follows a checkpoint in a format that makes older releases reject the shard.
 *  I6  No timer is set while nothing is left to do.
 *  I7  After a split, a pack is freed only when both shards have rewritten it. They take turns, so that only
 *      one such pack at a time takes its space twice.
 *  I8  A rewrite that frees nothing, because a backup or a reader holds the old file, leaves twice the reserve.
 *  I9  Sorting starts only if no other task is due, and stops if space becomes short.
 *  I10 Only one compaction or rewrite of a node uses log.compact_memory at a time. Sorting waits for it; other
 *      rewrites do without it, and then read small batches one by one.
 *  I11 Leases and acknowledgements take space long before they free any. On a full disk, the log is therefore
 *      flushed every few MiB, and is paced until that is done.
 *  I12 The ids and error texts of jobs are also stored outside their messages, in checkpoints and
 *      in other entries. A purge or a deletion therefore causes a flush even if the log has none of
 *      the erased messages. It also causes a rewrite of the earlier segments that have such texts.
 */

#include "base/list.h"
#include "base/time.h"
#include "log/store/store-rewrite.h"

struct cleaner;
struct shard;

#define CLEAN_WITHIN_USEC_DEFAULT (10 * USEC_PER_MINUTE)
#define CLEAN_RATE_DEFAULT (UINT64_C(64) << 20)
#define CLEAN_LAG_BYTES_DEFAULT (UINT64_C(1) << 30)
#define KEY_MAP_BYTES_DEFAULT (UINT64_C(64) << 20)

struct cleaner_config {
        usec_t within_usec;        /* log.clean_within; 0: the default */
        uint64_t bytes_per_second; /* log.clean_rate; 0: no limit */
        uint64_t lag_bytes;        /* log.lag_bytes */
        uint64_t key_map_bytes;    /* log.compact_memory; 0: the default */
        bool sorts;                /* log.sort */
        bool *has_key_map; /* shared by the node's shards: one of them uses that memory (I10); may be NULL */
        struct list *cleaners; /* of the node's shards; may be NULL */
};

/* Embedded in its owner. All functions but step() run on the event loop; begin and commit may be NULL. */
struct cleaner_task {
        /* @next is the next version of the store. The task borrows it and @rules until done().
         * Return: 0 go on; an error ends the task. */
        int (*begin)(struct cleaner_task *t, struct store *next, const struct store_rules *rules);
        /* Optional. Called before each step but the first. If it returns false, the step waits for
         * cleaner_check(). */
        bool (*is_ready)(struct cleaner_task *t);
        /* Runs in a job, again and again at the pace of log.clean_rate. It does about STORE_STEP_BYTES of
         * work and adds what it has read to @io_bytes. Return: 1 more is left; 0 done; an error ends the
         * task, and -EIO, which means a failed write or sync, also stops the node. */
        int (*step)(struct cleaner_task *t, uint64_t *io_bytes);
        /* Changes @next after the last step. Return: 1 save and publish it; 0 discard it;
         * STORE_TASK_GOES_ON; an error. */
        int (*commit)(struct cleaner_task *t, struct store *next);
        /* Called once; the task may be freed or submitted again. The cleaner removes unused files.
         * @error: -ECANCELED the shard is being freed or replaced. */
        void (*done)(struct cleaner_task *t, int error);
        /* The rules also remove the messages that may be evicted, and the manifest records that. */
        bool may_evict;
        struct list link;
};

struct cleaner_status {
        bool is_cleaning; /* cleaner_request() is not finished */
        bool is_overdue;  /* purged messages have been on disk for longer than log.clean_within */
        int error;        /* why the last task failed; 0 if it did not */
        /* A request will be repeated when a split releases its seed, and has waited too long for that. */
        bool awaits_split, is_split_late;
        uint64_t dead_bytes;    /* in the store, by the last survey */
        uint64_t pending_bytes; /* that are due to be adopted or copied */
        uint64_t older_bytes;   /* of the packs without a slot */
        uint64_t
                deleted_age_ms; /* of the oldest deleted messages in the files, as far as they were noticed */
        /* Since the start. */
        uint64_t read_bytes, written_bytes, freed_bytes;
        uint64_t sorted_bytes; /* the part of written_bytes that sorting has caused */
        usec_t cpu_usec;       /* of all jobs */
        uint64_t n_failures;
};

/* The size of the scattered and the mixed files, without the newest part of the log. */
struct sort_backlog {
        uint64_t pending_bytes;  /* that are due to be sorted */
        uint64_t deferred_bytes; /* that are left as they are for now */
};

/* @s: borrows; outlives it. Return: 0; -ENOMEM. */
int cleaner_new(struct shard *s,
                const struct cleaner_config *config,
                uint64_t segment_bytes,
                struct cleaner **ret);
struct cleaner *cleaner_free(struct cleaner *c);
void cleaner_set_config(struct cleaner *c, const struct cleaner_config *config);

/* A segment was closed, a checkpoint was written, or the log was replaced. */
void cleaner_check(struct cleaner *c);
/* Entries were applied. Cheap if they deleted nothing. */
void cleaner_on_applied(struct cleaner *c);
/* Frees now what is worth freeing, without the usual delays: drmqctl clean. */
void cleaner_request(struct cleaner *c);
/* Makes the status show a request as running while the leader applies the policies that are due. */
void cleaner_expect_request(struct cleaner *c);
/* Ends the wait that cleaner_expect_request() began, and calls cleaner_request(). @error is 0, or
 * the reason why some policies were not applied, which the status reports. */
void cleaner_resume_request(struct cleaner *c, int error);
/* Whether the Raft log still has the entry that last erased something (I12). */
bool cleaner_is_erasing(const struct cleaner *c);
/* Whether cleaning a shard that has no store yet would free at least @min_bytes of padding. It is an estimate,
 * and takes time in proportion to the number of partitions and segments. */
bool cleaner_finds_padding(const struct cleaner *c, uint64_t min_bytes);
/* On the leader of a shard whose cleaner has not started: call it for each new segment, before cleaner_finds_scatter(). */
void cleaner_note_segment(struct cleaner *c);
/* Whether the log has old segments that should move to the store to be sorted. It is an estimate, and takes time in
 * proportion to the number of partitions and segments, as does cleaner_sort_backlog(). */
bool cleaner_finds_scatter(const struct cleaner *c);
struct sort_backlog cleaner_sort_backlog(const struct cleaner *c);
/* The space that the rows of the messages in the Raft log will take once they are adopted. It is an estimate, and takes
 * time in proportion to the number of partitions and segments. */
uint64_t cleaner_row_bytes(const struct cleaner *c);
/* An estimate of how much fuller the disk would be after adopting and rewriting everything: the rows, and the packs
 * that backups hold. */
uint64_t cleaner_lasting_bytes(const struct cleaner *c);
/* Returns what a grouping needs to know about the shard's partitions; NULL below FEATURE_LEVEL_FLOOR. */
const struct grouping_hints *cleaner_grouping(const struct cleaner *c);
/* I8 */
uint64_t cleaner_floor_bytes(const struct cleaner *c);
/* On the leader: logs an entry that enables policies in the shard, and changes nothing else. */
void cleaner_log_entry(struct cleaner *c);
/* Moves all applied entries to the store soon, whether or not they are deleted. */
void cleaner_flush(struct cleaner *c);
/* Like cleaner_flush(), for the entries up to @index. @is_urgent: even if a lagging member still needs them. */
void cleaner_flush_to(struct cleaner *c, uint64_t index, bool is_urgent);
/* Queues a task, which must not be queued already. Tasks alternate with the cleaner's own. A task that
 * writes packs needs a store that has a manifest. */
void cleaner_submit(struct cleaner *c, struct cleaner_task *t);
/* Ends the current task before an installation. Returns false if the manifest is being switched. */
bool cleaner_yield(struct cleaner *c);
void cleaner_status(const struct cleaner *c, struct cleaner_status *ret);
/* Describes cleaner_status.error. */
const char *cleaner_error_text(int error);
