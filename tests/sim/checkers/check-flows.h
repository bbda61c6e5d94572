/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Checks whole flows of jobs from outside the broker. A *ledger* records what clients sent, what they were told, and
 * when. Each response is compared with it at once. A survey (check-flow-survey.h) compares it with a whole cluster.
 *
 *     job-id       an ordinary id stores one job, and every send or look-up of it is told that job's position
 *     unique       an id with until_finished names at most one unfinished job, and is free when it has none
 *     result       one acknowledgement finishes a job, and its result is reported from then on
 *     chain        the follow-ups of that acknowledgement are stored once, and those of any other never
 *     chain-order  follow-ups keep their order for each source partition and key
 *     batch        a batch has all of its jobs once, and then one callback that says how they ended
 *     cancel       a cancelled job is not delivered, and no other job is reported as cancelled
 *     retry        a dead letter is queued again once for all requests, and the job's result follows it
 *     backup       a backup has every write that was known before any of its writes was sent
 *
 * The value of a job is its number in the ledger, and a result is the number of its acknowledgement. Neither is 0.
 */

#include "base/time.h"
#include "proto/drmq.pb-c.h"
#include "tests/sim/checkers/check.h"

#define FLOW_QUEUES 2u
#define FLOW_PARTITIONS(queue) (2u + (queue))
#define FLOW_JOBS_MAX 4096u
#define FLOW_WRITES_MAX 8192u
#define FLOW_RUNS_MAX 4u
#define FLOW_NEVER USEC_INFINITY

/* Counts a check of the checker @name, and reports a violation unless @condition holds. */
#define FLOW_EXPECT(verdict, name, condition, ...)                                                 \
        (sim_checked(verdict, name),                                                               \
         (condition) ? (void) 0 : sim_violation(verdict, name, __VA_ARGS__))

struct flow_place {
        uint32_t partition;
        uint64_t offset;
};

/* A request that creates jobs: a send, a batch, or an acknowledgement. */
struct flow_write {
        usec_t sent_usec;
        usec_t known_usec; /* when a client first learned that it had taken effect */
        bool is_refused;
        unsigned job; /* that it acknowledges; 0 for the other kinds */
        unsigned run;
        unsigned first_job; /* that it creates, if any */
};

/* A job at one offset. Each retry of its dead letter starts another run. */
struct flow_run {
        struct flow_place place;
        usec_t known_usec;
        usec_t open_usec; /* it was unfinished at this time or later; 0: unknown */
        usec_t dead_usec; /* when its dead letter was seen */
        usec_t cancel_sent_usec;
        usec_t barred_usec;    /* when it was known that no further attempt may begin */
        usec_t cancelled_usec; /* when it was known that none was running either */
        usec_t retry_sent_usec, retried_usec;
        unsigned n_retried; /* responses that said so */
        usec_t in_use_asked_usec,
                in_use_usec; /* the last retry that found its id in use; 0: none */
};

enum flow_kind {
        FLOW_ORDINARY, /* sent with an id */
        FLOW_UNIQUE,   /* sent with an id and until_finished */
        FLOW_FOLLOW_UP,
        FLOW_MEMBER,
        FLOW_THEN,
        FLOW_ON_FAILURE,
};

struct flow_job {
        enum flow_kind kind;
        unsigned queue, write;
        unsigned id; /* of the first two kinds */
        char key;    /* 0: none */
        /* Of a batch's jobs. Its members have consecutive numbers, and FLOW_THEN and FLOW_ON_FAILURE follow them. */
        unsigned first_member, n_members;

        struct flow_run runs[FLOW_RUNS_MAX];
        unsigned n_runs;
        unsigned winner; /* the acknowledgement that has finished it; 0: unknown */
        usec_t done_usec;
        usec_t duplicate_usec; /* when its send was reported as a duplicate */
        struct flow_place duplicate_of;
};

struct flow_ledger {
        struct sim_verdict *verdict;
        const usec_t *now_usec;
        unsigned n_jobs, n_writes; /* the highest numbers */
        struct flow_job jobs[FLOW_JOBS_MAX];
        struct flow_write writes[FLOW_WRITES_MAX];
};

static inline bool flow_places_equal(struct flow_place a, struct flow_place b) {
        return a.partition == b.partition && a.offset == b.offset;
}

/* Whether there is no room for another request and its jobs. */
bool flow_ledger_is_full(const struct flow_ledger *l);
/* These return the new number. A job belongs to the latest write. */
unsigned flow_add_write(struct flow_ledger *l, unsigned acknowledged_job, unsigned run);
unsigned flow_add_job(struct flow_ledger *l, const struct flow_job *job);

/* @asked_usec is when the client began the request. Functions with a result return the number of the run. */
unsigned flow_on_seen(struct flow_ledger *l, unsigned job, struct flow_place place);
void flow_on_sent(struct flow_ledger *l, unsigned job, struct flow_place place, bool is_duplicate);
unsigned
flow_on_received(struct flow_ledger *l, unsigned job, struct flow_place place, usec_t asked_usec);
unsigned flow_on_dead_letter(struct flow_ledger *l, unsigned job, struct flow_place origin);
void flow_on_written(struct flow_ledger *l, unsigned write);
void flow_on_refused(struct flow_ledger *l, unsigned write);
void flow_on_cancel(struct flow_ledger *l,
                    unsigned job,
                    unsigned run,
                    const Drmq__Proto__JobResult *result);
void flow_on_retry(struct flow_ledger *l,
                   unsigned job,
                   unsigned run,
                   const Drmq__Proto__JobResult *result,
                   usec_t asked_usec);
/* @write is the value of a result. */
void flow_on_result(struct flow_ledger *l,
                    unsigned job,
                    Drmq__Proto__ResultState state,
                    unsigned write,
                    usec_t asked_usec);

/* Whether any run of the job was to be cancelled. */
bool flow_job_may_be_cancelled(const struct flow_job *j);
/* Returns when the job was known to have finished and stayed so until @until_usec, or FLOW_NEVER. */
usec_t flow_job_finished_usec(const struct flow_job *j, usec_t until_usec);
/* Reports a violation of the checker that is responsible for storing this kind of job once, unless @is_met. */
void flow_expect_stored(struct sim_verdict *v,
                        const struct flow_job *j,
                        bool is_met,
                        unsigned job,
                        const char *text);
