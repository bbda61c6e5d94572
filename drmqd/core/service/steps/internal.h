/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/steps.h"
#include "drmqd/core/service/steps/runner.h"
#include "steps/format.h"

/* The leader's state for an unfinished step, which it keeps between attempts. */
struct step {
        struct map_node by_key, by_due;
        struct step_key {
                uint64_t partition_id;
                bool is_watch; /* it waits for a batch, and sends nothing */
                uint64_t offset;
        } key;
        enum {
                STEP_RUNNING,
                STEP_DEFERRED, /* until due_usec */
                STEP_IDLE,     /* until its tally has ended */
        } state;
        usec_t due_usec;
        usec_t stalled_usec; /* since when it has made no progress; 0: it has */
        char *problem;       /* NULL unless it is stuck */
        int64_t time_ms;

        /* Of a batch. */
        char *group, *id;
        uint64_t total;
        size_t n_passed; /* its parts are first all checked, and then all sent */
        json_t *ranges;  /* of the jobs that are sent */
        struct memo counted;
        uint64_t n_succeeded; /* by the first of two counts */
        bool is_recounting;
};

/* One attempt at a step. */
struct run {
        struct list link, ready;
        struct step_runner *runner;
        struct step *step;
        usec_t begun_usec;
        size_t n_bytes;

        /* These belong to the job while it runs. */
        struct io_job job;
        struct log_read *read;
        char *terms, *text;
        int64_t time_ms;
        json_t *json;
        struct byte_writer part_text;
        json_t *part;

        struct waiter waiter;
        struct group_ask ask;
        unsigned n_pending; /* calls, the job and the finish */
        struct list answered;
        bool has_begun, is_finished;
        enum step_trouble {
                TROUBLE_NONE,
                TROUBLE_IDLE,    /* its tally has not ended */
                TROUBLE_WAITING, /* for jobs that have to be looked up again */
                TROUBLE_PASSING, /* it is stuck only if this lasts */
                TROUBLE_LASTING,
        } trouble;
        char *problem;

        /* Where work.c goes on. */
        size_t n_units, n_items;
        void *unit; /* an iterator of "sends" */
        struct byte_writer neighbors;
        uint32_t neighbors_partition;
};

/* A request to the leader of a partition. It is tried once. */
struct step_call {
        struct list link;
        struct run *run;
        void (*on_done)(struct step_call *c);
        const json_t *job; /* with an id */
        char topic[TOPIC_NAME_MAX + 1];
        uint32_t partition; /* the number */
        size_t n_jobs, n_bytes;
        bool is_placed;

        uint64_t shard;
        usec_t begun_usec;
        struct node_call call;

        /* The response. */
        enum drmq_error error;
        char *text;
        bool is_duplicate, has_offset;
        uint64_t offset, fingerprint;
        Drmq__Proto__ResultState state;
        struct byte_writer table, body;
};

struct step_runner {
        struct broker *broker;
        struct shard *shard;
        uint64_t term; /* 0: this node does not lead */
        struct map steps, due;
        struct list runs, ready, calls; /* runs and calls are ordered by age */
        size_t n_runs, n_calls, n_jobs, n_bytes, n_stuck;
        struct io_timer timer;
        usec_t timer_usec, survey_usec, review_usec, warned_usec;
        uint64_t surveyed_index, reviewed_index;
        bool awaits_expiry; /* a tally may end without a new entry */
};

/* ---- runner.c ---- */

/* Records why the attempt cannot finish the step. The most serious reason counts. */
_printf_(3, 4) void run_fail(struct run *x, enum step_trouble trouble, const char *format, ...);
/* Makes the runner call run_work() again. */
void run_wake(struct run *x);
/* Parses x->part_text into x->part, in a job. */
void run_parse_part(struct run *x);
/* I2. @result and @next may be NULL. */
void run_finish(struct run *x, const char *result, uint64_t keep_ms, const json_t *next);
void step_mark_as_watch(struct step_runner *y, struct step *step);
/* Returns a range of offsets in which no step of the partition will send anything again. */
void steps_finished_range(const struct run *x, uint64_t *ret_first, uint64_t *ret_end);
/* I6. Returns false, after run_fail(), if the step may not send or finish now. */
bool run_may_write(struct run *x);

/* ---- work.c ---- */

/* Starts the next calls, or finishes the step. The attempt ends when nothing is pending afterwards. */
void run_work(struct run *x);

/* ---- send.c. These report errors with run_fail(). ---- */

struct step_jobs {
        const struct topic *topic;
        uint32_t n_partitions;
        const char *key;
        const json_t *jobs; /* checked; those with an id are left out */
        json_t *headers;    /* for all of them; may be NULL */
        const char *group;  /* not NULL: they belong to a batch, and all go to @partition */
        uint32_t partition;
        void (*on_done)(struct step_call *c); /* optional, after a success */
};

void send_jobs(struct run *x, const struct step_jobs *j);
void send_job_with_id(struct run *x,
                      const struct topic *t,
                      uint32_t n_partitions,
                      const json_t *job);
/* Appends a step with the terms of @x. */
void send_step(struct run *x,
               const struct topic_partition *tp,
               const char *key,
               const char *group,
               const json_t *step);
/* Asks for a queue to be created, as a sender's first job does. A later attempt sees whether it exists. */
void send_creation(struct run *x, const char *name);
/* Asks what has become of a job. @on_done also gets the error OFFSET_OUT_OF_RANGE. */
void send_lookup(struct run *x,
                 const struct topic *t,
                 struct job_query job,
                 const char *group,
                 void (*on_done)(struct step_call *c));
/* Handles the response, and frees the call. */
void step_call_end(struct step_call *c);
void step_call_free(struct step_call *c);

static inline const struct state *run_metadata(const struct run *x) {
        return broker_metadata_state(x->runner->broker);
}

/* Returns NULL if the topic was deleted. */
static inline const struct topic_partition *run_source(const struct run *x) {
        return state_topic_partition(run_metadata(x), x->step->key.partition_id);
}

/* Returns "" if the step names no valid group. */
static inline const char *run_group(const struct run *x) {
        const char *name = step_term(x->terms, STEP_GROUP);

        return step_origin(name) && group_name_is_valid(name) ? step_origin(name) : "";
}

/* Jobs that have expired by this time count as failed. It leaves a second for a lease that is not applied yet. */
int64_t steps_expiry_ms(const struct shard *s);
