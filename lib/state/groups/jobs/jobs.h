/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Control of single jobs: cancelling, making due, and discarding dead letters. A job is a message as a lease
 * group sees it. The state consists of *marks*, which are sets of offsets that exist only while they have any:
 *
 *     cancelled   per partition. Every group, including a later one, finishes the offset instead of leasing it.
 *     late        per group: cancelled offsets that the group was running or had finished by then.
 *     early       per group: offsets that are sent although their batch is not due yet.
 *
 *  I1  After each entry, a cancelled offset below a group's next offset is done, dying, or in a lease that
 *      began before the cancellation.
 *  I2  No mark is below the first offset of its partition.
 *  I3  An operation adds marks only while the shard has fewer than JOB_MARKS_MAX.
 *  I4  A dead letter is *left* until REDRIVE_GROUP is done with it.
 *  I5  From the shard's first GROUP_OP_CANCEL_FINAL on, a job that is cancelled during a lease becomes no dead letter.
 *      That operation is otherwise the same as cancel. An empty checkpoint section records it.
 *
 * The operations (state/groups/group.h) need feature level 8:
 *     cancel    partition id, offset
 *     run       group id, offset
 *     discard   partition id of a dead-letter topic, offset
 *     retried   group id, offset of an envelope for that group (batch/envelope.h)
 *     unmark    group id, offset: finished jobs from there on lose their early marks; needs feature level 11
 * Checkpoint section: the number of sets, and for each: partition id, kind (enum job_mark), group id or 0, and
 * its offsets as runs from 0 (state/groups/offsets.h).
 */

#include "base/bytes.h"
#include "state/groups/offsets.h"

#define GROUP_OP_CANCEL_FINAL 181
#define JOB_MARKS_MAX UINT64_C(1000000)
/* While a shard has fewer marks, deleted ranges keep theirs, so that their jobs are still shown as cancelled. */
#define JOB_MARKS_SPARE UINT64_C(16384)
#define JOBS_FORGOTTEN_MAX 512u

struct group;
struct partition;
struct state;

enum job_mark {
        MARK_CANCELLED = 0,
        MARK_LATE = 1,
        MARK_EARLY = 2,
};

struct jobs {
        struct map sets; /* by partition id, kind and group id */
        uint64_t n_marks;
        bool is_cancel_final; /* I5 */
        /* A ring of the latest runs of cancelled jobs whose marks were dropped. It is not stored, so it is only
         * reported, and decides nothing. */
        struct forgotten_jobs {
                uint64_t partition_id, first, end;
        } forgotten[JOBS_FORGOTTEN_MAX];
        size_t newest_forgotten;
};

void jobs_init(struct jobs *js);
void jobs_done(struct jobs *js);

/* These two return NULL if the set is empty. */
struct offsets *jobs_cancelled(const struct jobs *js, uint64_t partition_id);
struct offsets *jobs_marks(const struct group *g, enum job_mark kind);
bool job_has_mark(const struct group *g, enum job_mark kind, uint64_t offset);
/* Whether a cancellation came in time: the group was not running the job, and had not finished it. */
bool job_is_cancelled(const struct group *g, uint64_t offset);
/* Whether the job is marked as cancelled, or recently was before its message was deleted. */
bool job_was_cancelled(const struct jobs *js, uint64_t partition_id, uint64_t offset);
/* Whether GROUP_OP_UNMARK is worth logging: many of the group's early marks belong to jobs that it has finished. */
bool jobs_have_stale_marks(struct group *g);
/* I4 */
bool dead_letter_is_left(const struct state *s, uint64_t partition_id, uint64_t offset);

/* Writes one of the operations. @op: an enum group_op. @id: that of a partition or a group. */
void jobs_write(struct byte_writer *w, unsigned op, uint64_t id, uint64_t offset);

/* ---- Listing (job-search.c) ---- */

enum job_state {
        JOBS_READY,
        JOBS_DELAYED,
        JOBS_RETRYING,
        JOBS_RUNNING,
        JOBS_DEAD, /* in a dead-letter topic */
        JOBS_NONE, /* finished, cancelled, dying, or not a visible offset */
};

/* Retrying jobs are listed in the order in which they fall due. All others are listed by offset, and due_ms is 0. */
struct job_cursor {
        int64_t due_ms;
        uint64_t offset; /* UINT64_MAX: the end */
};

struct job_search {
        const struct state *state;
        const struct partition *partition; /* NULL: it has never had a message */
        struct group *group;               /* unused for JOBS_DEAD */
        enum job_state wanted;
        bool skips_retries; /* of JOBS_READY: leave out those that I1 of retry-order.h calls retries */
        struct job_cursor next;
        unsigned n_steps;
};

/* Never returns JOBS_DEAD. */
enum job_state job_state(struct group *g, uint64_t offset);
/* Finds the next job, and advances search->next. It returns false at the end, and also after a bounded amount
 * of work; a new search can then go on from search->next. */
bool job_search_next(struct job_search *search, struct job_cursor *ret);

/* ---- For the rest of lib/state. Those with a result return 0, -EBADMSG or -ENOMEM. ---- */

/* Restores I1 for the offsets from @first up to, but not including, @end. None of them is leased. */
int jobs_sweep(struct group *g, uint64_t first, uint64_t end);
/* I5. Returns the first offset from @offset on that must not become a dead letter, or UINT64_MAX. */
uint64_t jobs_next_final(const struct group *g, uint64_t offset);
/* Applies GROUP_OP_CANCEL, and returns its enum group_result. */
int jobs_cancel(struct state *s, uint64_t partition_id, uint64_t offset);
/* Acknowledges an offset for the group, wherever it is. */
int jobs_acknowledge(struct group *g, uint64_t offset);
/* Removes the marks of a partition from @first up to, but not including, @end. */
int jobs_drop(struct jobs *js, uint64_t partition_id, uint64_t first, uint64_t end);
/* Adds marks to the offsets from @first up to, but not including, @end, as far as I2 and I3 allow. */
int jobs_mark(const struct group *g, enum job_mark kind, uint64_t first, uint64_t end);
void jobs_forget(const struct group *g, enum job_mark kind);

bool jobs_are_used(const struct state *s);
void jobs_encode(const struct state *s, struct byte_writer *w);
int jobs_decode(struct state *s, struct byte_reader *b);
bool final_cancels_are_used(const struct state *s);
void final_cancels_encode(const struct state *s, struct byte_writer *w);
int final_cancels_decode(struct state *s, struct byte_reader *b);
