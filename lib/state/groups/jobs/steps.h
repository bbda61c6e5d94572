/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The state from which the leader of a shard runs steps (base/text/job-step.h).
 *
 *     source    a partition of steps that the leader has claimed, and which of them are finished
 *     postmark   a partition has the messages of one piece of a step, which may be on another shard
 *     tally     the jobs of a batch that have not succeeded. It belongs to the step that sends or awaits them.
 *     mark      a client has stored these steps, and lends them only its own rights; or an administrator has approved one
 *
 *  I1  The groups of a source are given no messages. They follow its finished steps, so that those are deleted.
 *  I2  A postmark is logged with its messages. It is kept until the step's shard reports that the step is finished.
 *      From then on, the fence of that source rejects a leader that does not know this yet.
 *  I3  A tally exists only while its step and its jobs are on one shard. All its jobs are in one partition.
 *  I4  A job of a tally is pending until its group has finished it, or it is cancelled or deleted, or has expired and is
 *      not running. Then it has failed.
 *  I5  Whatever can end a tally, except for the passing of time, adds it to steps.changed.
 *
 * drmq-log(5) describes the operations and the checkpoint section.
 */

#include "base/list.h"
#include "base/text/job-result.h"
#include "state/groups/offsets.h"

struct group;
struct partition;
struct state;

#define STEP_STORER_BYTES_MAX 65535u

struct step_source {
        struct partition *partition;
        uint64_t claimed_end; /* the steps before this offset were stored before the claim */
        struct offsets finished;
        /* The leader's notes. */
        struct list active; /* steps.active */
        uint64_t term, next_offset;
};

struct step_node {
        struct map_node node;
        uint64_t key[4];
};

struct step_postmark {
        struct step_node by_key; /* partition id, source id, offset of the step, piece */
        uint64_t offset;         /* of the first message; for a fence, its time */
};

struct batch_tally {
        struct step_node by_step; /* source id, offset */
        struct partition *partition;
        char *group;
        uint64_t total;
        struct offsets open;
        struct list ranges;
        uint64_t hint; /* the leader's: where a job was last found to be pending */
        struct list changed;
};

struct steps {
        size_t n_sources;
        struct list active; /* sources that may have steps that the leader has not seen */
        struct map postmarks, tallies;
        struct map ranges; /* an index that leads from a job to its tally */
        struct map marks;
        /* The leader's notes. */
        struct list changed; /* I5 */
        bool needs_review;   /* a step was cancelled, has left the shard, or has lost its tally */
};

/* A piece of a step, and where its messages are. */
struct step_piece {
        uint64_t partition_id, source_id, step, piece;
};

const struct step_postmark *step_postmark_find(const struct state *s, struct step_piece p);
/* I2. Returns the time that the state of the source must have reached. */
int64_t step_postmark_fence_ms(const struct state *s, uint64_t partition_id, uint64_t source_id);
/* Returns a postmark of the next pair of a partition and a source, or NULL. @previous is NULL at first. */
const struct step_postmark *step_postmark_next_pair(const struct state *s,
                                                    const struct step_postmark *previous);

struct batch_tally *tally_find(const struct state *s, uint64_t source_id, uint64_t step);
/* Returns the tally that waits for a job, or NULL. */
struct batch_tally *tally_of(const struct state *s, uint64_t partition_id, uint64_t offset);
uint64_t tally_n_succeeded(struct batch_tally *t);
uint64_t tally_n_pending(const struct state *s, struct batch_tally *t, int64_t now_ms);
/* Whether no job is pending. This is fast if one is. */
bool tally_has_ended(const struct state *s, struct batch_tally *t, int64_t now_ms);
/* Returns when the job that tally_has_ended() has last found expires, or 0. */
int64_t tally_expiry_ms(const struct batch_tally *t);

/* Returns NULL unless the step has such a mark. */
const char *step_storer(const struct state *s, uint64_t source_id, uint64_t step);
bool step_is_approved(const struct state *s, uint64_t source_id, uint64_t step);
/* Marks the steps from @first up to, but not including, @end. An empty @storer approves step @first instead. */
void steps_write_mark(struct byte_writer *w,
                      uint64_t source_id,
                      uint64_t first,
                      uint64_t end,
                      const char *storer);

void steps_write_claim(struct byte_writer *w, uint64_t source_id);
/* The tally of step @first passes to step @next, unless that is 0. Any other tally in the range is dropped.
 * @group is created on the source if it is missing, and may be empty. */
void steps_write_finish(struct byte_writer *w,
                        uint64_t source_id,
                        uint64_t first,
                        uint64_t last,
                        uint64_t next,
                        const char *group);
/* Unless @n_jobs is 0, that many messages from @offset on are jobs of a batch for @group. */
void steps_write_sent(struct byte_writer *w,
                      struct step_piece p,
                      uint64_t offset,
                      uint64_t n_jobs,
                      const char *group);
/* Drops the postmarks of the steps from @first up to, but not including, @end. A time of 0 also drops the fence. */
void steps_write_forget(struct byte_writer *w,
                        uint64_t partition_id,
                        uint64_t source_id,
                        uint64_t first,
                        uint64_t end,
                        int64_t time_ms);
/* Whether any job of the partition belongs to a batch. */
bool tallies_have_partition(const struct state *s, uint64_t partition_id);
/* Counts the unfinished jobs of a range as succeeded, before @g acknowledges them. Return: 0; -ENOMEM. */
int steps_on_acked(struct group *g, uint64_t first, uint64_t last);
/* These two write nothing unless the job at @offset belongs to a batch of @g. */
void tally_write_success(struct byte_writer *w,
                         const struct group *g,
                         const struct state *s,
                         uint64_t offset);
void tally_write_retry(struct byte_writer *w,
                       const struct group *g,
                       const struct state *s,
                       uint64_t offset,
                       uint64_t new_offset);

/* ---- For the rest of lib/state ---- */

void steps_init(struct steps *x);
void steps_done(struct state *s);
void steps_on_messages(struct state *s, struct partition *p);
void steps_on_partition_gone(struct state *s, struct partition *p);
/* I5. The jobs from @first up to, but not including, @end may no longer be pending. */
void steps_on_jobs(struct state *s, const struct partition *p, uint64_t first, uint64_t end);

bool steps_are_used(const struct state *s);
void steps_encode(const struct state *s, struct byte_writer *w);
int steps_decode(struct state *s, struct byte_reader *b);
bool step_marks_are_used(const struct state *s);
void step_marks_encode(const struct state *s, struct byte_writer *w);
int step_marks_decode(struct state *s, struct byte_reader *b);
