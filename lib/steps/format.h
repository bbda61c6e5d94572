/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The format of steps, which carry follow-up jobs and batches (base/text/job-step.h). JOB and BATCH are as in the
 * HTTP API. ID is random, and the idempotency keys of everything that the step sends are made from it.
 *
 *   {"id":ID, "sends":{TOPIC:[JOB..]..}, "batches":[BATCH..]}  sends follow-ups, and appends a step for each batch.
 *                                           With "callback":true, its only job is the callback of a batch. With
 *                                           "abandoned":true, the deletion of its queue has made that batch fail
 *   =TEXT                                   stores TEXT as its result; the texts of a part add up to [JOB..]
 *   {"id":ID, "batch":BATCH}                sends the jobs, appends the next step, and has PLAN as its result
 *   {"id":ID, "plan":PLAN, "then":JOB, "on_failure":JOB}  waits for the jobs, and has the summary as its result
 *
 * PLAN is {"batch", "queue", "group", "total", "keep_ms", "ranges":[[PARTITION, OFFSET, COUNT]..]}. As a result, it also
 * has "watch", the place of the last step. The id of a batch is the place of its step.
 */

#include <jansson.h>

#include "base/text/job-result.h"
#include "base/text/job-step.h"

#define STEP_ID_SIZE 33u
#define STEP_PART_MARK '='
#define STEP_JOBS_MAX 10000u
#define STEP_BYTES_MAX 4000000u
/* Of the queues and batches of one step: each is a bit in its memo. */
#define STEP_UNITS_MAX 64u
#define STEP_TEXT_BYTES_MAX ((size_t) 7 << 20)
#define PART_PIECES_MAX (STEP_TEXT_BYTES_MAX / RESULT_BYTES_MAX)
#define BATCH_PARTS_MAX 1000u
#define BATCH_JOBS_MAX 1000000u
/* Also of a part. */
#define BATCH_KEEP_MS_DEFAULT (UINT64_C(7) * 24 * 60 * 60 * 1000)
#define BATCH_HEADER_ID "drmq-batch"
#define BATCH_HEADER_SUMMARY "drmq-batch-summary"

static inline const char *text_of(const json_t *object, const char *name) {
        return json_string_value(json_object_get(object, name));
}

static inline uint64_t number_of(const json_t *object, const char *name) {
        return (uint64_t) json_integer_value(json_object_get(object, name));
}

static inline bool step_job_replaces(const json_t *job) {
        return json_is_true(json_object_get(job, "replace"));
}

/* Follow-ups for which this is equal, and not NULL, are sent in order. */
static inline const char *step_job_order_key(const json_t *job) {
        return text_of(job, "key") ?: step_job_replaces(job) ? text_of(job, "dedup_id") : NULL;
}

/* Returns when a checked job is due and when it expires; 0: at once, never. Durations count from @time_ms. */
void step_job_times(const json_t *job,
                    int64_t time_ms,
                    int64_t *ret_due_ms,
                    int64_t *ret_expires_ms);

/* The sums over the jobs of one step, and the reason why it is not valid. */
struct step_check {
        struct step_topics *topics; /* it borrows the names from the JSON */
        size_t n_jobs, n_bytes;
        bool replaces; /* some job does */
        const char *problem;
};

enum job_form {
        JOB_HAS_TOPIC = 1 << 0,
        JOB_MAY_HAVE_ID = 1 << 1,
};

/* Whether the first of the jobs has the form in which the job libraries send a task. @jobs may be NULL. */
bool step_jobs_are_tasks(const json_t *jobs);

/* These return 0, -EINVAL or -EMSGSIZE. */
int step_check_jobs(struct step_check *k, const json_t *jobs, unsigned form);
/* @has_queue: it has "topic" and "group". Returns the number of its jobs. */
int step_check_batch(struct step_check *k, const json_t *batch, bool has_queue);
/* Checks an item of "follow_ups". */
int step_check_follow_ups(struct step_check *k, const json_t *item);
/* Records @problem, and returns @error. */
int step_reject(struct step_check *k, int error, const char *problem);
/* Returns the compact text of @json, for mem_free(), or NULL. */
char *step_dump(const json_t *json);

/* The token of a part is "COUNT/PLACE/PLACE..". */
struct part {
        uint64_t n_jobs;
        size_t n_pieces;
        struct job_query pieces[PART_PIECES_MAX];
};
bool part_parse(const char *token, struct part *ret);
/* Parses PARTITION:OFFSET. @text may be NULL. */
bool place_parse(const char *text, struct job_query *ret);

/* The progress of earlier attempts at a step. */
struct memo {
        uint64_t
                done; /* a bit for each unit of follow-ups, or the number of a batch's jobs that were counted */
        uint64_t succeeded; /* of those jobs */
};
void memo_parse(const char *reason, struct memo *ret);

/* Appends @n jobs to the ranges of a plan. Returns -1 without memory. */
int plan_add_range(json_t *ranges, uint32_t partition, uint64_t offset, uint64_t n);
/* Returns the plan in a step's result, or NULL. */
json_t *plan_load(const void *text, size_t size);
/* Lists up to @n_max jobs of the plan from number @from on, or with @as_ranges, their ranges. Returns their number. */
size_t
plan_list(const json_t *plan, uint64_t from, bool as_ranges, struct job_query *ret, size_t n_max);
json_t *
plan_summary(const json_t *plan, const struct memo *counted, uint64_t n_pending, bool has_ended);
