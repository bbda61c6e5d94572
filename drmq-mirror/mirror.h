/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The engine of drmq-mirror. It keeps no state outside the two clusters.
 *
 *     follow.c          the main loop: runs the other steps once a second, and reports to the target
 *     topics.c          creates, adopts, alters and stops topics on the target
 *     compare.c         compares a partition on both sides
 *     copy.c            appends fetched batches to the target
 *     hold.c            holds back the progress of jobs until the messages that followed them are copied
 *     stalls.c          finds work that makes no progress
 *     groups.c          copies and compares the offsets of groups
 *     group-settings.c  copies and compares the settings of lease groups
 *     keys.c            copies de-duplication ids and idempotency keys
 *     job-records.c     copies the ids and retries of jobs
 *     schedules.c       copies schedules
 *     check.c           --check
 *     restore.c         --restore
 *
 *  M1  A partition is copied only after its last message on the target has been found in the source. That is
 *      checked again whenever the source may have been truncated.
 *  M2  Each append names the offset at which the partition must end, so a retry or a second mirror adds nothing.
 *  M3  Callbacks start no requests. They call mirror_kick(), whose timer does that once the events at hand are done.
 */

#include "cli/progress.h"
#include "drmq-mirror/config.h"
#include "drmq-mirror/native.h"

#define MIRROR_TEXT_MAX 1000u
#define NO_GAP INT64_MAX

enum pair_state {
        PAIR_IDLE,       /* its topic is not being copied */
        PAIR_UNVERIFIED, /* waits for its appends to end */
        PAIR_PROBING,    /* its offsets are being read */
        PAIR_COMPARING,
        PAIR_VERIFIED, /* waits for its topic to enter the state "mirroring" */
        PAIR_COPYING,
};

/* A partition of the source and its copy. It is the userdata of both. */
struct pair {
        struct mirrored *topic;
        struct source_partition *source, *target;
        enum pair_state state;
        int64_t copied; /* the target's end, as far as it is acknowledged */
        int64_t goal;   /* the source's end when this process first saw it */
        int64_t mark;   /* the source's end at topic->mark_usec */

        /* copy.c */
        struct lane *lane;
        struct list in_lane;
        size_t n_queued;   /* rows that are not acknowledged */
        int64_t trim;      /* the last first offset that was queued */
        bool is_blank;     /* the target has never had a message */
        bool is_rewinding; /* an append was rejected; resume at .copied when no row is left */

        /* hold.c */
        bool is_held;            /* it is part of the snapshot */
        bool needs_trim;         /* with the next snapshot that is written */
        struct byte_writer held; /* its .groups in the snapshot */
        int64_t held_start;
        int64_t cut;         /* the end offset that the pending snapshot waits for */
        int64_t written_cut; /* .cut of the last snapshot that was written */
        int64_t gap;         /* the lowest offset that was skipped since .cut was read */

        /* stalls.c */
        int64_t seen_copied;
        bool was_verified; /* at that offset */
        usec_t moved_usec;

        /* compare.c */
        struct comparison *comparison;
        struct list in_queue;
        bool wants_all; /* compare all messages, not only the last one */

        /* groups.c */
        struct byte_writer groups, target_groups; /* each is a packed MirrorPartition */

        /* keys.c */
        struct mirror_key last_key; /* all keys of the source's shard up to this one are copied */
        uint64_t keys_mark, copied_keys_mark; /* see MirrorPartition */

        /* job-records.c */
        uint64_t records_mark; /* see MirrorPartition */
        struct records_pass {
                uint64_t offset, since_ms, next_since_ms;
                uint64_t mark, copied_mark; /* when this pass and the last complete one began */
        } records, sent_records;            /* with and without the pages of the snapshot */
        struct byte_writer *pages;
        unsigned n_pages;
        bool has_last_page, has_replacements;

        /* --check */
        char *difference;   /* names something that a mirror would change */
        uint32_t state_crc; /* of .groups */
        bool has_agreed;    /* once, or its state in the source keeps changing */
};

enum topic_phase {
        TOPIC_NEW, /* not set up on the target yet */
        TOPIC_ACTIVE,
        TOPIC_STOPPED,
        TOPIC_PROMOTED,
};

struct mirrored {
        struct map_node by_name;
        struct engine *mirror;
        struct source_topic *source, *target; /* NULL: the topic does not exist there */
        enum topic_phase phase;
        char *error;           /* TOPIC_STOPPED */
        char *group_problem;   /* why a group's offsets or settings cannot be copied */
        char *earlier_problem; /* that of the previous snapshot, until this one is written */
        bool is_behind;        /* the snapshot leaves work for the next one */
        bool waits_for_transaction;
        bool has_gaps; /* since the snapshot was taken */
        bool needs_adoption, needs_stop, is_created, is_problem_logged, is_group_problem_logged;
        uint32_t warned[16]; /* checksums of the groups that have got a warning */
        size_t n_warned;
        uint32_t settings_crc; /* of the source's settings that were applied last */
        usec_t mark_usec, caught_up_usec;
        usec_t progress_usec; /* when the last snapshot that was written had been taken */
        usec_t phase_usec;    /* when the phase began */
        usec_t copying_usec;  /* since when all its partitions have been copying */
        usec_t purged_usec;   /* when it was found to be purged in the source; 0: it is not */
        char *stall;          /* the last result of stalls_describe() */
        bool is_reported_uncopied;
        bool is_original;        /* the source's topic is a mirror of the target's */
        char *companion_problem; /* names a companion that cannot be copied, as of the last report */

        /* The target's record of the mirror. */
        Drmq__Proto__MirrorState state;
        uint32_t epoch;
        uint64_t check;         /* unless 0, a promotion waits for reports with this number */
        uint64_t held_check;    /* .check when the snapshot was taken */
        uint64_t refused_check; /* this one is never confirmed */
        bool is_same_cluster, is_same_topic, lacks_id;
        bool may_have_mirror; /* its drmq-mirror is not known to have exited or fallen silent */
        char *origin;         /* the source's label */

        char name[];
};

/* The snapshot of hold.c. */
struct hold {
        bool is_pending, has_cut;
        bool is_complete; /* it has all that a promotion requires */
        bool has_news;    /* it differs from the last one that was written */
        bool has_companion_gap, moves_all, is_postponing;
        unsigned n_cuts;
        size_t records_bytes;
        usec_t taken_usec;
};

struct engine {
        /* From the command line. */
        const char *label, *brokers;
        const char *restored;  /* the source's topic with --restore; otherwise NULL */
        uint64_t n_replicas;   /* of that topic in the target; 0: as in the source */
        uint64_t retention_ms; /* of that topic, if .has_retention */
        bool has_retention, skips_schedules;
        bool is_copy; /* that topic gets another name */
        struct patterns topics_wanted, groups_wanted;
        usec_t timeout_usec;
        bool is_native, is_check, exits_at_end, promotes, adopts, accepts_gaps, skips_hold;

        struct source *source, *target;
        struct map topics;
        struct io_timer kick; /* M3 */
        bool needs_wake;
        bool is_due;        /* the main loop has work to do now */
        bool needs_refresh; /* of the topics */
        bool has_checked_groups;
        size_t n_missing; /* topics and groups that were named, and that the source lacked at the start */
        uint64_t batch_bytes_max;
        struct progress progress;
        uint64_t n_messages, n_bytes; /* copied or compared */
        uint64_t n_offsets;           /* the same, including gaps */
        uint64_t n_left;              /* offsets, for the progress display */
        uint64_t n_differences;

        /* copy.c */
        struct list lanes;
        size_t queued_bytes;
        unsigned n_paused;

        struct hold hold;
        usec_t schedules_usec; /* when they are due */

        /* stalls.c */
        uint64_t seen_compared;
        usec_t backlog_usec; /* when a backlog last shrank */

        /* group-settings.c */
        struct map lease_groups;

        /* compare.c */
        struct list compare_queue;
        unsigned n_comparing;
        int64_t compare_charge;
        size_t n_keys;
        uint64_t n_compared; /* offsets of either side */
};

// NOLINTBEGIN(bugprone-macro-parentheses): t and p are declarators
#define TOPICS_FOREACH(m, t)                                                                       \
        for (struct mirrored *t = topic_of_node(map_first(&(m)->topics)); t;                       \
             t = topic_of_node(map_next(&t->by_name)))
#define PAIRS_FOREACH(t, p)                                                                        \
        for (struct pair *p = topic_pair(t, 0); p; p = topic_pair(t, p->source->number + 1))
// NOLINTEND(bugprone-macro-parentheses)

static inline struct mirrored *topic_of_node(struct map_node *n) {
        return n ? CONTAINER_OF(n, struct mirrored, by_name) : NULL;
}

/* Returns NULL after the last partition that exists on both sides. */
static inline struct pair *topic_pair(const struct mirrored *t, uint32_t i) {
        return t->source && i < t->source->n_partitions ? t->source->partitions[i]->userdata : NULL;
}

static inline bool pair_is_queue(const struct pair *p) {
        return p->source->topic->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED;
}

/* Functions that return an int may block. They return 0, or a negative errno with the reason in the .error of the
 * source or the target; mirror_error() describes it. */

/* mirror.c */
void mirror_init(struct engine *m);
void mirror_attach(struct engine *m, struct source *s);
void mirror_done(struct engine *m);
void mirror_kick(struct engine *m);
void mirror_draw(struct engine *m, bool is_final);
/* Describes the last failure, and forgets it. The text is valid until the next call. */
const char *mirror_error(struct engine *m, int r);
void mirror_want(struct engine *m, struct source_partition *p, bool is_wanted);
/* Logs the names without a wildcard that the source lacks, and returns their number. */
size_t mirror_log_missing(const struct engine *m, int level);
/* Whether the state of @p, which may be NULL, is being copied, or with --check compared. */
bool pair_is_synced(const struct pair *p);
void pair_set_difference(struct pair *p, const char *name);
/* Stops fetching and comparing, and sets the state. */
void pair_halt(struct pair *p, enum pair_state state);
/* The number of the source's offsets that the target lacks. */
uint64_t pair_lag(const struct pair *p);

/* topics.c */
/* Lists the topics of both sides, and matches them by name. */
int topics_refresh(struct engine *m);
/* Creates and alters topics on the target, and starts or stops copying each. */
int topics_reconcile(struct engine *m);
/* Stores the states of stopped and verified topics on the target. */
int topics_publish(struct engine *m);
void topics_take_states(struct engine *m, const Drmq__Proto__MirrorsResponse *response);
/* Whether the source has the topic, but the target has no mirror of it that could show its state. */
bool topic_is_uncopied(const struct mirrored *t);
/* Whether the next topics_reconcile() can delete the target's copy of a purged dead-letter topic. */
bool topic_is_purge_due(const struct mirrored *t);
void topic_describe_source(const struct mirrored *t, Drmq__Proto__MirrorSource *ret);
/* Pairs the partitions that exist on both sides. */
int topic_link(struct mirrored *t);
/* Whether the source has a topic of that name that can be read. Logs why not, once. */
bool topic_is_readable(struct mirrored *t);
/* With --check, these two count a difference. The second adds the remedy for a target that is not a copy. */
void topic_stop(struct mirrored *t, const char *format, ...) _printf_(2, 3);
void topic_diverged(struct mirrored *t, const char *format, ...) _printf_(2, 3);

/* compare.c */
/* Needs the offsets of both sides, of which the source's were read later. The pair becomes PAIR_VERIFIED, or its
 * topic stops. */
void compare_start(struct pair *p);
void compare_cancel(struct pair *p);
void compare_on_fetch(struct pair *p, bool is_source, const struct source_fetch *f);
/* Starts the comparisons that wait for their turn. */
void compare_dispatch(struct engine *m);

/* copy.c */
void copy_start(struct pair *p);
/* Deletes the messages below @offset on the target. Returns whether it has queued a request. */
bool copy_trim(struct pair *p, int64_t offset);
void copy_cancel(struct pair *p);
void copy_on_fetch(struct pair *p, const struct source_fetch *f);
/* Whether the source has deleted messages that the target lacks, and the topic has stopped for that. */
bool copy_is_overtaken(struct pair *p);
/* Sends what is queued. */
void copy_dispatch(struct engine *m);
/* Why the target does not accept the partition's messages, or NULL. */
const char *copy_problem(const struct pair *p);
void copy_done(struct engine *m);

/* hold.c */
/* If this is false, a snapshot is written at once, and trims are not part of it. */
bool hold_is_used(const struct engine *m);
/* Takes a snapshot, unless one is pending. */
int hold_take(struct engine *m, bool is_complete);
/* Call these before and after reading the source's offsets, the second only on success. If the first returns true,
 * the topics must be listed before the offsets. */
bool hold_begin_cut(struct engine *m);
void hold_end_cut(struct engine *m);
/* The target may never get the job at @offset, because the source has deleted it. */
void hold_note_gap(struct pair *p, int64_t offset);
/* Whether the snapshot can be written, or the source's end offsets must be read again for it. */
bool hold_is_due(const struct engine *m);
/* Returns 1 if it has written the snapshot, and 0 if that must wait. */
int hold_write(struct engine *m);
/* Takes a partition out of the snapshot. */
void hold_drop(struct pair *p);
/* Returns the reason if the snapshot is older than @after_usec, and waits for more than the lag. Otherwise NULL. */
const char *hold_problem(const struct engine *m, usec_t after_usec);
/* Returns a topic that the pending snapshot waits for, or NULL. */
const struct mirrored *hold_awaited_topic(const struct engine *m);
/* Lists the source's topics that jobs may lead to, and that are not being copied. */
void hold_list_uncovered(const struct engine *m, struct name_list *ret);

/* stalls.c */
/* Call it once in each round. */
void stalls_update(struct engine *m);
/* Return how long the messages, or the groups, of a topic have made no progress. The topic must
 * exist in the source. */
usec_t stalls_of_messages(const struct mirrored *t);
usec_t stalls_of_groups(const struct mirrored *t);
/* If either time is too long, this returns a description of the problem, and logs it if it is new.
 * Otherwise it returns NULL. */
const char *stalls_describe(struct mirrored *t);

/* groups.c */
/* Reads the source's groups into pair.groups. */
int groups_read(struct engine *m);
/* Like groups_read(), and adds the status of schedules and the groups to delete. */
int groups_collect(struct engine *m);
/* Sends pair.groups to the target, and empties it. With --check, it sets pair.difference instead. */
int groups_send(struct engine *m);
/* Counts the offsets from groups_read() that the target has not reached. Logs them if @is_final. */
int groups_compare(struct engine *m, bool is_final, uint64_t *ret_n);

/* group-settings.c */
void group_settings_init(struct engine *m);
void group_settings_done(struct engine *m);
/* These two add a lease group to the next group_settings_sync(), and take it out again. */
int group_settings_want(struct mirrored *t, const Drmq__Proto__MirrorGroup *g);
void group_settings_skip(struct engine *m, const char *name);
/* With --check, it counts the differences instead. */
int group_settings_sync(struct engine *m);

/* keys.c */
int keys_sync(struct engine *m);

/* job-records.c */
int job_records_read(struct engine *m);
int job_records_send(struct engine *m);
/* Frees the pages. Those that were not sent will be read again. */
void job_records_drop(struct pair *p);

/* schedules.c. It copies the definitions, and adds the status of each to pair.groups. */
int schedules_sync(struct engine *m);

/* follow.c and check.c. They log their errors, and return an exit status. */
int follow_run(struct engine *m);
int check_run(struct engine *m);
