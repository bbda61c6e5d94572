/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The text of a job's id, for people. It lasts as long as the job's first record (state/groups/jobs/job-ids.h). Lookups use only the
 * hash, so they also find a job without the text: one from an earlier release, or from beyond JOB_ID_TEXTS_BYTES_MAX.
 */

#include "base/runs.h"
#include "state/groups/jobs/job-ids.h"

#define GROUP_OP_JOB_ID_TEXTS 128
/* Of a shard. */
#define JOB_ID_TEXTS_BYTES_MAX (UINT64_C(64) << 20)

/* Returns the record that has the id and the task of the job at @offset, which may be a retry; or NULL. */
const struct job_record *
job_record_named(const struct job_ids *x, uint64_t partition_id, uint64_t offset);
/* Returns the id of that job. It is valid until the next entry is applied. */
struct run_text job_id_text(const struct job_ids *x, uint64_t partition_id, uint64_t offset);

/* These three are for the files that share job-ids-internal.h. @offset is that of the record itself. */
struct job_table;
void job_id_texts_init(struct job_table *t);
struct run_text job_id_text_at(const struct job_table *t, uint64_t offset);
void job_id_text_remove(struct job_ids *x, struct job_table *t, uint64_t offset);

/* Removes the ids of the jobs below @end, except for jobs that have a retry at or after @end. */
void job_id_texts_purge(struct job_ids *x, uint64_t partition_id, uint64_t end);

/* Adds an item, unless @id is empty. */
void job_id_text_encode(struct byte_writer *items, uint64_t offset, struct run_text id);
/* Writes the operation, unless there are no items. It follows their records. Malformed items have no effect. */
void job_id_texts_write(struct byte_writer *w,
                        uint64_t partition_id,
                        const void *items,
                        size_t size);

bool job_id_texts_are_used(const struct state *s);
void job_id_texts_encode(const struct state *s, struct byte_writer *w);
int job_id_texts_decode(struct state *s, struct byte_reader *b);
