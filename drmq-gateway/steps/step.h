/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The format of steps, which carry follow-up jobs and batches (base/text/job-result.h). JOB and BATCH are as in the
 * HTTP API. ID is random, and the idempotency keys of everything that the step sends are made from it.
 *
 *   {"id":ID, "sends":{TOPIC:[JOB..]..}, "batches":[BATCH..]}  sends follow-ups, and appends a step for each batch
 *   =TEXT                                   stores TEXT as its result; the texts of a part add up to [JOB..]
 *   {"id":ID, "batch":BATCH}                sends the jobs, appends the next step, and has PLAN as its result
 *   {"id":ID, "plan":PLAN, "then":JOB, "on_failure":JOB}  waits for the jobs, and has the summary as its result
 *
 * PLAN is {"batch", "queue", "group", "total", "keep_ms", "ranges":[[PARTITION, OFFSET, COUNT]..]}. As a result, it also
 * has "watch", the place of the last step. The id of a batch is the place of its step.
 *
 *  I1  A step can be repeated, by any gateway, and is acknowledged only after all of its work is stored.
 *  I2  A step sends only to the topics in its header, because the relay may have more rights than its author.
 *  I3  A step that fails is retried without limit. The reason of the nack begins with its memo.
 */

#include <jansson.h>

#include "api/results.h"
#include "base/time.h"

#define STEP_ID_SIZE 33u
#define STEP_PART_MARK '='
#define STEP_JOBS_MAX 10000u
#define STEP_BYTES_MAX 4000000u
/* Of the queues and batches of one step: each is a bit in its memo. */
#define STEP_UNITS_MAX 64u
#define STEP_TEXT_BYTES_MAX ((size_t) 7 << 20)
#define STEP_LEASE_USEC (15 * USEC_PER_SEC)
#define STEP_PROBLEM_SIZE 512u
#define PART_PIECES_MAX (STEP_TEXT_BYTES_MAX / RESULT_BYTES_MAX)
#define BATCH_PARTS_MAX 1000u
#define BATCH_JOBS_MAX 1000000u

/* ---- Checking (format.c) ---- */

/* The sums over the jobs of one step, and the reason why it is not valid. */
struct step_check {
        struct step_topics *topics; /* it borrows the names from the JSON */
        size_t n_jobs, n_bytes;
        const char *problem;
};

enum job_form {
        JOB_HAS_TOPIC = 1 << 0,
        JOB_MAY_HAVE_ID = 1 << 1,
};

/* These return 0, -EINVAL or -EMSGSIZE. */
int step_check_topic(struct step_check *k, const char *topic);
int step_check_jobs(struct step_check *k, const json_t *jobs, unsigned form);
/* @has_queue: it has "topic" and "group". Returns the number of its jobs. */
int step_check_batch(struct step_check *k, const json_t *batch, bool has_queue);
/* Sets @ret_text, which the caller frees, to the step for an item of "follow_ups". Also returns -ENOMEM. */
int step_from_follow_ups(struct step_check *k, const json_t *item, char **ret_text);
/* The same for a checked batch. */
int step_from_batch(struct step_check *k, const json_t *batch, char **ret_text);
/* Returns the compact text of @json, for mem_free(), or NULL. */
char *step_dump(const json_t *json);
int step_make_id(char id[static STEP_ID_SIZE]);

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
#define MEMO_FORMAT "done %" PRIu64 ", succeeded %" PRIu64
void memo_parse(const char *reason, struct memo *ret);

/* Returns the plan in a step's result, or NULL. */
json_t *plan_load(const void *text, size_t size);
/* Lists up to @n_max jobs of the plan from number @from on, or with @as_ranges, their ranges. Returns their number. */
size_t
plan_list(const json_t *plan, uint64_t from, bool as_ranges, struct job_query *ret, size_t n_max);
json_t *
plan_summary(const json_t *plan, const struct memo *counted, uint64_t n_pending, bool has_ended);

/* ---- Work (run.c). These block. ---- */

struct step {
        struct drmq_receipt receipt;
        struct job_query place;
        int64_t time_ms;
        uint32_t attempt;
        bool is_foreign;      /* of another group */
        char *topics, *value; /* terminated; the topics also begin with a space */
        size_t size;

        /* These belong to run.c. */
        json_t *json;
        struct memo memo;
        struct sending {
                drmq_operation *op;
                unsigned unit;
        } * sendings;
        size_t n_sendings, n_allocated;
        uint64_t failed_units;
        char *problem; /* of the first of them */
        drmq_operation *settling;
        bool is_settled;
};

/* The steps that one receive has returned. */
struct round {
        const char *group, *topic; /* of the jobs */
        struct step *steps;
        size_t n;
        char problem[STEP_PROBLEM_SIZE]; /* the last one; empty: none */
};

/* Carries out the steps, and ends their leases. */
void round_run(struct round *round, drmq_client *c);
/* Creates the queue if it is missing. Returns its number of partitions, or an error of libdrmq. */
int queue_ensure(drmq_client *c, const char *topic);
/* Looks up the step at @place of the queue @topic. The caller frees @ret_text, which is its result, or the memo of a
 * pending one. Returns an enum result_state, or an error of libdrmq. */
int step_look_up(drmq_client *c, const char *topic, const struct job_query *place, char **ret_text);
