/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reads the history of runs, for drmqctl and drmq-gateway. libdrmq does not export these functions. They block, and their
 * results last until the client's next call. An unknown or unrestricted string is NULL, and such a number is 0. */

#include "base/map.h"
#include "base/runs.h"
#include "drmq.h"

struct run_filter {
        const char *topic, *group, *task;
        int64_t since_ms, until_ms;
        /* The rest is only for records. */
        unsigned outcomes; /* a bit for each enum run_end */
        uint64_t min_duration_usec;
        const char *id; /* a run matches if it has this id, or is of this job */
        bool has_job;
        struct drmq_job_id job;
        bool with_jobs;  /* as in RunsRequest */
        uint64_t before; /* the stamp and the partition of the previous page's last run */
        uint32_t before_partition;
        bool keeps_results; /* the client's earlier results stay valid */
};

/* The strings are valid UTF-8. */
struct run_info {
        const char *topic, *group, *task, *id, *worker, *origin, *error;
        struct drmq_job_id job, first_job;
        enum run_end end;
        uint64_t stamp, attempt, duration_usec;
        uint64_t due_ms, started_ms, ended_ms;
        uint64_t status; /* the exit status plus 1 */
        uint32_t n_retries; /* of the job's dead letter, before this run */
};

/* How far each partition of a topic has been read. Zero-initialize it. */
struct run_tail {
        bool is_following; /* otherwise, a call lists the newest runs and moves the tail to the end */
        uint64_t stamps[10000];
};

struct run_page {
        struct run_info *runs; /* the newest first */
        size_t n;
        bool has_more, is_off, is_incomplete;
        uint64_t complete_since_ms; /* with is_incomplete: no later run is missing */
};

/* Lists up to @limit runs, or when following, that many from each shard. @tail may be NULL. */
int client_list_runs(drmq_client *c,
                     const struct run_filter *f,
                     size_t limit,
                     struct run_tail *tail,
                     struct run_page *ret);

struct task_info {
        struct map_node node;
        const char *topic, *group, *task;
        struct run_sums sums;
        uint64_t counts[RUN_BUCKETS];
};

struct task_step {
        struct map_node node;
        uint64_t time_ms;
        struct run_sums sums;
};

struct task_report {
        struct task_info **tasks; /* by total time, the highest first */
        size_t n;
        struct map steps; /* by time */
        uint64_t step_ms;
        bool is_off, is_incomplete;
        uint64_t complete_since_ms; /* with is_incomplete: no later run is missing */
};

int client_report_tasks(drmq_client *c, const struct run_filter *f, struct task_report *ret);
