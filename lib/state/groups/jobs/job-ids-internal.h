/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The parts of job-ids.c that job-records.c and replacements.c use. */

#include "state/groups/jobs/job-ids.h"

struct job_table {
        struct map_node by_id;
        uint64_t partition_id;
        struct packed_map records; /* struct job_record, by offset */
        struct packed_map index;   /* index_key() of each record with an id */
        uint64_t mark;             /* job_records_mark(); not stored */
        struct packed_map replacements, replacement_index; /* replacements.c */
        struct packed_map id_texts;                        /* job-id-texts.c */
};

struct job_table *job_table_find(const struct job_ids *x, uint64_t partition_id);
/* Notes a change for mirrors. */
void job_table_mark(const struct job_ids *x, struct job_table *t);
/* Returns the first record from @offset on, or NULL. @t may be NULL. */
struct job_record *job_record_from(const struct job_table *t, uint64_t offset);
/* Adds a record without a task or runs, in the place of any other at its offset. Returns NULL without memory.
 * With @is_exclusive, only the newest record of the id and its sender keeps the id. */
struct job_record *job_record_put(struct job_ids *x,
                                  uint64_t partition_id,
                                  uint64_t offset,
                                  struct job_key key,
                                  bool is_exclusive);
uint64_t job_record_changed_ms(const struct job_record *r);
/* Finds or adds the run. Returns NULL without memory. */
struct job_run *job_run_get(struct job_ids *x, struct job_record *r, const char *group);
/* @n is a node of job_ids.names, which holds the names of tasks, groups and workers. */
const char *job_name_text(const struct map_node *n);
/* Replaces a shared name. An empty @text, or NULL, makes it NULL. Return: 0; -ENOMEM. */
int job_name_set(struct job_ids *x, const char **name, const char *text);
