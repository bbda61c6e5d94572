/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A worker of the job queue (dispatcher.h). It holds each job for a while, and then acknowledges it, fails it with
 * a reason, releases or declines it, or lets its lease expire. Some confirm starts. Now and then it crashes and starts again.
 * Each time, it is either a member of the group, or takes held leases with one receive after another. */

#include "client/leaser.h"
#include "tests/sim/checkers/check-jobs.h"
#include "tests/sim/checkers/check-slots.h"

#define SIM_JOB_WORKER_HELD_MAX 16u

struct sim_job_worker {
        struct sim_clients *all;
        struct sim_jobs *check; /* one of these two is NULL */
        struct sim_slots *slots;
        struct random random;
        unsigned group;
        bool is_calm; /* it acknowledges everything at once */

        uint64_t last_offset; /* that it has received */
        struct sim_actor actor;
        struct sharer *sharer;
        struct sharer_run held[SIM_JOB_WORKER_HELD_MAX];
        size_t n_held;
        struct receipts *report; /* the last start or decline */
        /* Without a sharer: */
        struct map topics;
        struct leaser *leaser;
        uint64_t shard; /* of the job at hand */
        uint64_t held_shards[SIM_JOB_WORKER_HELD_MAX];
        struct receipts *outcomes[SIM_JOB_WORKER_HELD_MAX]; /* the last ones */
        size_t n_outcomes;
        bool wants_restart;
};

/* Set the members above the empty line first. */
void sim_job_worker_start(struct sim_job_worker *w);
void sim_job_worker_kill(struct sim_job_worker *w);
