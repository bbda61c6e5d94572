/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A run is one attempt at a job. Workers, nodes and tools share these types of its history (state/groups/jobs/history.h). */

#include "base/bytes.h"

#define RUN_TEXT_MAX 255u
/* The header that names a job's task. */
#define TASK_HEADER "drmq-task"
/* The header that names a job's schedule. The names of a schedule's other headers begin with it. */
#define SCHEDULE_HEADER "drmq-schedule"
/* The origin of a run that has no task, and reports the name of its schedule instead. */
#define RUN_ORIGIN_SCHEDULE "schedule"
#define RUNS_PAGE_MAX 1000u
/* Of times in milliseconds and durations in microseconds, so that their sums cannot overflow. */
#define RUN_NUMBER_MAX (UINT64_C(1) << 44)
#define RUN_BUCKETS 176u
/* The two steps of the statistics. The short one is kept for a little more than an hour. */
#define RUN_SHORT_STEP_MS UINT64_C(60000)
#define RUN_LONG_STEP_MS (30 * RUN_SHORT_STEP_MS)
#define RUN_SHORT_KEEP_MS (62 * RUN_SHORT_STEP_MS)

/* These numbers are stored. */
enum run_end { RUN_DONE, RUN_FAILED, RUN_DEAD, RUN_SNOOZED, _RUN_END_MAX };
#define RUN_FAILURES (1u << RUN_FAILED | 1u << RUN_DEAD)
extern const char *const run_end_names[_RUN_END_MAX];

/* Borrowed bytes, without a terminator. An empty text is unknown. */
struct run_text {
        const void *p;
        size_t n;
};

/* @s may be NULL. */
struct run_text run_text_of(const char *s);
int run_text_compare(struct run_text a, struct run_text b);
/* Writes up to @size - 1 bytes as a string of valid UTF-8, with "?" for any other byte. Returns @dest. */
char *run_text_format(struct run_text t, char *dest, size_t size);
/* Returns the name of the task, as it is written in the message of a job library. */
struct run_text run_task_of(const void *value, size_t size);

/* The name of a job in the journal and the history. */
struct run_name {
        struct run_text task;
        bool is_schedule; /* the job has no task, and this is the name of its schedule */
};

/* A worker's report of a run. An unknown number is 0. */
struct run_report {
        uint64_t partition_id, group_id, offset, delivery;
        uint64_t due_ms, started_ms, duration_usec;
        struct run_text task, origin;
};

/* Seven numbers, and two texts with their lengths. */
#define RUN_REPORT_BYTES_MAX ((size_t) 7 * 10 + (size_t) 2 * (2 + RUN_TEXT_MAX))

/* A report is stored as its differences from the previous one. Both functions update @last, which starts as {}. */
void run_report_write(struct byte_writer *w, const struct run_report *r, struct run_report *last);
/* Returns false at the end, and sets b->failed if the report is malformed. */
bool run_report_read(struct byte_reader *b, struct run_report *last);

/* Maps small differences of either sign to small numbers, and back. */
static inline uint64_t run_fold(uint64_t difference) {
        return difference << 1 ^ (0 - (difference >> 63));
}

static inline uint64_t run_unfold(uint64_t v) {
        return v >> 1 ^ (0 - (v & 1));
}

struct run_sums {
        uint64_t n_runs, n_failures;
        uint64_t n_timed, total_usec, max_usec; /* of the runs whose duration is known */
        uint64_t n_waits, wait_ms;              /* of those whose waiting time is known */
};

void run_sums_add(struct run_sums *to, const struct run_sums *s);
void run_sums_write(struct byte_writer *w, const struct run_sums *s);
struct run_sums run_sums_read(struct byte_reader *b);

/* A histogram of durations has four buckets for each doubling. */
unsigned run_bucket_of(uint64_t usec);
uint64_t run_bucket_start_usec(unsigned bucket);
/* The estimate is within an eighth of the true value. */
uint64_t run_percentile_usec(const struct run_sums *s,
                             const uint64_t counts[static RUN_BUCKETS],
                             unsigned percent);
