/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Jobs that replace the unfinished job with their id, their *predecessor*. Both are in one partition, and have a record
 * (state/groups/jobs/job-ids.h). A job that was sent to replace can be replaced by any sender, and another job only by its own,
 * unless the topic shares its ids.
 *
 *  I1  A predecessor that no group is running is cancelled (state/groups/jobs/jobs.h), and leads to its successor.
 *  I2  Until then it is *overtaken*, and no group leases it again.
 *  I3  A group does not lease a job while it is running an overtaken job with the same id. The job waits as if it
 *      were delayed. That delay is finite, so no copy of a group can strand the job.
 *  I4  An item exists only as long as the record at its offset.
 *
 * drmq-log(5) describes the operation and the checkpoint section.
 */

#include "state/groups/jobs/job-ids.h"

#define GROUP_OP_REPLACE 122
/* With this many marks on its shard, a topic that does not delete finished jobs accepts no replacement. */
#define REPLACED_KEPT_MAX 250000u

/* These numbers are stored. */
enum replacement_flag {
        REPLACEMENT_OVERTAKEN = 1 << 0,
        REPLACEMENT_REPLACED = 1 << 1, /* a group has dropped the job for its successor */
        /* Only in the entry that appends the job: */
        REPLACEMENT_NEW = 1 << 2,
        REPLACEMENT_OVERDUE =
                1 << 3, /* its longest wait has passed, so it goes before the backlog */

        REPLACEMENT_ENDED = 1 << 4, /* it is replaced, but another group has run it to its end */
};

struct replacement {
        struct packed_key key; /* the offset, and the hash of the id */
        uint64_t since_ms;     /* the first send that no run has followed yet */
        uint64_t changed_ms;
        unsigned flags;
};

struct job_table;

bool partition_has_replacements(const struct job_ids *x, uint64_t partition_id);
/* Whether a partition has replacements although it does not delete finished jobs. */
bool replacements_are_kept(const struct state *s);
/* Returns the newest record below @end that a job with @key may replace, or NULL. Its job may have finished. */
const struct job_record *job_predecessor(const struct job_ids *x,
                                         uint64_t partition_id,
                                         const struct job_key *key,
                                         uint64_t end);
/* Returns the offset of the job that has replaced the one at @offset for @group, or else @offset.
 * If @group is NULL, it is the one that decides results. */
uint64_t
job_successor(const struct groups *gs, uint64_t partition_id, uint64_t offset, const char *group);
/* Returns since_ms for a job with @key that is sent at @now_ms. */
uint64_t replacement_since_ms(const struct state *s,
                              uint64_t partition_id,
                              const struct job_key *key,
                              uint64_t now_ms);

/* Writes the operation for one job, which follows the job's record. */
void replacement_write(struct byte_writer *w,
                       uint64_t partition_id,
                       const struct replacement *item);
/* Writes it for the items that job_records_list() has listed. It writes nothing if there are none. */
void replacements_write(struct byte_writer *w, uint64_t partition_id, const void *items, size_t n);
bool replacements_are_valid(const void *items, size_t n);

/* ---- For the rest of lib/state. Those with a result can return -ENOMEM. ---- */

struct replacement *replacement_at(const struct job_table *t, uint64_t offset);
void replacement_encode(struct byte_writer *w, const struct replacement *item);
/* Lets any sender replace the retry of a dead letter, if that held for its job. */
int replacement_pass_on(struct job_ids *x, struct job_table *t, uint64_t from, uint64_t to);
void replacement_remove(struct job_ids *x, struct job_table *t, uint64_t offset);
/* I2, I3. The group is about to lease these offsets. Returns 1 if it has to choose again, and otherwise 0. */
int replacements_withhold(struct group *g, uint64_t first, uint64_t last);
/* The lease of these offsets has ended. */
int replacements_on_settled(struct group *g, uint64_t first, uint64_t last);

bool replacements_are_used(const struct state *s);
void replacements_encode(const struct state *s, struct byte_writer *w);
int replacements_decode(struct state *s, struct byte_reader *b);
