/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The checkers of a job queue with one partition (dispatcher.h). They inspect the state after each operation
 * and at the end of an entry, when it is first applied, and compare it with what the clients have sent and received:
 *
 *     priority     nothing is leased while a higher level is eligible, and a job keeps its level
 *     per-key      no key exceeds its limit or leaves its order
 *     state        each job has one state, on which its explanation, the listings and the counts agree
 *     rate         the leases of any interval fit the rate plus the burst
 *     concurrency  a group has no more leases than its limit
 *     cancelled    a job is not leased after its cancellation was confirmed
 *     id           an id is stored once within the window, at the offset that its senders are told
 *     retried      a dead letter is retried at most once, and only its group receives it
 *     reason       a dead letter has the reason of its last attempt
 *     premature    a delayed job is received early only by a group that it was run for
 *     dropped      a group finishes a job only for a cause, such as an acknowledgement or a dead letter
 */

#include "client/sharer.h"
#include "tests/sim/actors/clients.h"

#define SIM_JOB_TOPIC "jobs"
#define SIM_JOB_GROUPS 2u
#define SIM_JOB_IDS 400u
#define SIM_JOB_TEXT_SIZE 64u

/* A job's value is "ID LEVEL". The occurrences of a schedule have id 0. A key is one letter. */
extern const char *const sim_job_groups[SIM_JOB_GROUPS];

struct sim_jobs;

/* Call it before the partition is used. @rates: per second, or 0. Only one can exist at a time. */
struct sim_jobs *
sim_jobs_new(struct sim_clients *all, uint64_t partition_id, const uint32_t rates[SIM_JOB_GROUPS]);
struct sim_jobs *sim_jobs_free(struct sim_jobs *c);

/* The reason that workers give for a failure. */
char *sim_job_reason(char dest[static SIM_JOB_TEXT_SIZE], uint64_t offset, uint32_t delivery);

void sim_jobs_on_stored(struct sim_jobs *c, unsigned id, uint64_t offset);
void sim_jobs_on_received(struct sim_jobs *c,
                          unsigned group,
                          const struct sharer_run *token,
                          const struct record *record);
/* These three are called before the request is sent. */
void sim_jobs_on_acknowledging(struct sim_jobs *c, unsigned group, const struct sharer_run *token);
void sim_jobs_on_cancelling(struct sim_jobs *c, uint64_t offset);
void sim_jobs_on_running(struct sim_jobs *c, unsigned group, uint64_t offset);
/* @is_in_time: the group was reported as neither running the job nor finished with it. */
void sim_jobs_on_cancelled(struct sim_jobs *c, unsigned group, uint64_t offset, bool is_in_time);
void sim_jobs_on_retried(struct sim_jobs *c, unsigned group, uint64_t letter, uint64_t offset);

/* The state from which a client chooses its next request. */
struct sim_job_progress {
        uint64_t first_offset, next_offset;
        uint64_t unfinished[SIM_JOB_GROUPS]; /* the first such offset */
        uint64_t letters_id[SIM_JOB_GROUPS]; /* the dead-letter partition; 0: it has none */
        uint64_t n_letters[SIM_JOB_GROUPS];
};
const struct sim_job_progress *sim_jobs_progress(const struct sim_jobs *c);
/* Returns the first offset from @offset on that the group has not finished, and that was sent with a due time
 * after @time_ms; or UINT64_MAX. */
uint64_t
sim_jobs_next_delayed(const struct sim_jobs *c, unsigned group, uint64_t offset, int64_t time_ms);
