/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/companions.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/steps.h"
#include "drmqd/core/service/steps/runner.h"
#include "steps/format.h"

/* New batches are rejected at this many unfinished steps of a shard. At twice as many, further ones stay in the log. */
#define STEPS_MAX 1000000u
#define STEP_KEY_SIZE (sizeof(STEP_KEY_PREFIX) + STEP_ID_SIZE + 32)
#define PLACE_FORMAT "%" PRIu32 ":%" PRIu64

/* I7. A step's place among those that have yet to send to one queue with one key. */
struct step_turn {
        struct map_node node;
        struct step *step; /* NULL: it is not in step_runner.turns */
        uint64_t lane;     /* a hash of the queue and the key */
        uint8_t unit;
        bool is_waiting; /* for the turn before it */
};

/* I8. A step's part in the backlog of its queue and group. */
struct step_weight {
        struct step_backlog *backlog; /* NULL: the step does not wait */
        size_t n_bytes;
        bool is_chain;  /* an acknowledgement has stored it */
        bool is_full;   /* its target is full */
        bool is_cyclic; /* the target also waits for the step's own queue */
};

/* A step's place among those that have failed for the same cause (lines.c). */
struct line_place {
        struct map_node node;
        uint64_t cause;  /* as in struct attempt; 0: none */
        uint64_t number; /* 0: it is not in step_runner.lines */
};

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
                STEP_IDLE,     /* until its tally has ended, or its turn has come */
        } state;
        usec_t due_usec;
        usec_t stalled_usec; /* when the step stopped making progress, or 0 */
        char *problem;       /* NULL unless it is stuck */
        int64_t time_ms;
        struct attempt *attempt; /* while it is running */
        bool is_held;            /* its last attempt lacked rights */
        struct step_weight weight;
        struct line_place line;

        bool has_turns;
        struct step_turn *turns, unread; /* "unread" blocks all keys until the step has been read */
        size_t n_turns;
        uint64_t repeats; /* a bit for each unit that has a key twice */

        /* These fields are used only if the step is a batch of jobs. */
        char *group, *id;
        uint64_t total;
        size_t n_passed; /* parts handled in two passes: one checks, the next sends */
        json_t *ranges;  /* of the jobs that are sent */
        struct memo counted;
        uint64_t n_succeeded; /* by the first of two counts */
        bool is_recounting;
        bool is_counted; /* I9: n_succeeded replaces its tally */
};

/* An attempt at one queue or one batch of follow-ups. */
struct attempt_unit {
        size_t n_items, first_unsent; /* of its jobs; the latter among those without an id */
        unsigned n_pending;
        bool is_checked, is_admitted, is_started, has_failed, has_left;
        bool has_ids, has_unsent_key;
        const struct step_turn *blocked;
        char key[STEP_KEY_SIZE]; /* not empty: all its jobs are in flight under this key */
};

/* One attempt at a step. */
struct attempt {
        struct list link, ready;
        struct step_runner *runner;
        struct step *step;
        usec_t begun_usec;
        size_t n_bytes;

        /* Only the background I/O job may use these fields while it is running. */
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
        bool is_woken; /* its turn has come */
        bool has_begun, is_finished;
        enum step_trouble {
                TROUBLE_NONE,
                TROUBLE_IDLE,    /* as STEP_IDLE */
                TROUBLE_WAITING, /* for jobs that have to be looked up again */
                TROUBLE_PASSING, /* it is stuck only if this lasts */
                TROUBLE_LASTING,
        } trouble;
        char *problem;
        char *full_queue; /* that has rejected its jobs, or NULL */
        uint64_t cause;   /* a hash of all its lasting troubles */
        bool has_passing_trouble;

        /* The progress of work.c, which resumes here after each response. */
        size_t n_items;
        struct attempt_unit *units, *unit; /* failures and new calls belong to "unit" */
        struct byte_writer neighbors;
        uint32_t neighbors_partition;
};

/* A request to the leader of a partition. It is tried once. */
struct step_call {
        struct list link;
        struct attempt *attempt;
        struct attempt_unit *unit; /* may be NULL */
        void (*on_done)(struct step_call *c);
        const json_t *job; /* with an id */
        char topic[TOPIC_NAME_MAX + 1];
        uint32_t partition; /* the number */
        size_t n_jobs, n_bytes;
        bool is_placed, takes_id;

        uint64_t shard;
        usec_t begun_usec;
        struct node_call call;

        /* The response. */
        enum drmq_error error;
        char *text;
        bool is_duplicate, has_offset, is_free;
        uint64_t offset, fingerprint;
        Drmq__Proto__ResultState state;
        struct byte_writer table, body;
};

struct step_runner {
        struct broker *broker;
        struct shard *shard;
        uint64_t term; /* 0: this node does not lead */
        struct map steps, due, turns, backlogs, lines;
        uint64_t n_line_places;             /* the number of places assigned so far */
        struct list attempts, ready, calls; /* attempts and calls are ordered by age */
        size_t n_attempts, n_calls, n_jobs, n_bytes, n_stuck, n_turns;
        size_t steps_max;
        struct io_timer timer;
        usec_t timer_usec, term_usec, survey_usec, review_usec, stall_usec, warned_usec;
        uint64_t surveyed_index;
        bool has_caught_up;
        /* A log entry can have a thousand steps, so one read serves several: new ones, and those whose turn has come. */
        struct step_window {
                uint64_t partition_id;
                struct log_read *read;
        } windows[2];
        struct step_waiters *waiters; /* backlog.c */
        bool is_frozen;
        struct step_orphans {
                bool exist, has_counted_batch;
                usec_t due_usec;
                char name[TOPIC_NAME_MAX +
                          1];       /* of the topic that the round has reached; empty: none runs */
                uint64_t version;   /* of that topic; 0: go on to the next */
                uint32_t n_drained; /* responses */
                struct node_call call;
        } orphans;
};

/* ---- runner.c ---- */

/* Records why the attempt cannot finish the step. The most serious reason counts. */
_printf_(3, 4) void attempt_fail(struct attempt *x,
                                 enum step_trouble trouble,
                                 const char *format,
                                 ...);
/* Makes the runner look for work in the next turn of the loop. */
void step_runner_kick(struct step_runner *y);
/* Makes the runner call attempt_work() again. */
void attempt_wake(struct attempt *x);
/* Schedules the step at once. If an attempt is in progress, that attempt checks again which units it can send. */
void step_wake(struct step_runner *y, struct step *step);
/* The step must not be deferred already. */
void step_defer(struct step_runner *y, struct step *step, usec_t due_usec);
/* Takes @problem, which may be NULL. */
void step_set_problem(struct step_runner *y, struct step *step, char *problem);
/* Parses x->part_text into x->part, in a job. */
void attempt_parse_part(struct attempt *x);
/* I2. @result and @next may be NULL. */
void attempt_finish(struct attempt *x, const char *result, uint64_t keep_ms, const json_t *next);
void step_mark_as_watch(struct step_runner *y, struct step *step);
/* Returns a range of offsets in which no step of the partition will send anything again. */
void steps_finished_range(const struct attempt *x, uint64_t *ret_first, uint64_t *ret_end);
/* I6. Returns false, after attempt_fail(), if the step may not send or finish now. */
bool attempt_may_write(struct attempt *x);

/* ---- order.c (I7) ---- */

void order_init(struct step_runner *y);
/* Until order_enter(), the step holds up all later jobs of its partition that have a key. */
void order_reserve(struct step_runner *y, struct step *step);
/* Takes the turns of the jobs in @sends, which may be NULL. Only the first call counts. Return: 0; -ENOMEM. */
int order_enter(struct step_runner *y, struct step *step, json_t *sends);
/* Whether x->unit may be sent now. If *@ret_after is not NULL, its jobs must follow those with that idempotency key. */
bool order_admit(struct attempt *x, const char **ret_after);
/* Lets the next steps follow x->unit, whose jobs are in flight. */
void order_on_sending(struct attempt *x);
/* Gives up the turns of a unit, or of the whole step. */
void order_leave_unit(struct step_runner *y, struct step *step, size_t unit);
void order_leave(struct step_runner *y, struct step *step);

/* ---- lines.c ---- */

void lines_init(struct step_runner *y);
/* Call it when an attempt has not finished its step. Returns false if the caller must schedule the step. */
bool line_join(struct attempt *x);
/* Call it when an attempt begins. line_join() or line_leave() must follow, because the line waits for the outcome. */
void line_step_out(struct step_runner *y, struct step *step);
void line_leave(struct step_runner *y, struct step *step);

/* ---- backlog.c (I8) ---- */

#define STEP_WAITERS_MAX 16u

void backlogs_init(struct step_runner *y);
void backlogs_clear(struct step_runner *y);
/* Counts the step of an attempt that has ended without finishing it. Returns the number of steps in its backlog. */
size_t backlog_enter(struct attempt *x);
void backlog_leave(struct step *step);
/* A part of this size has been sent to the queue of @x. */
void backlog_on_part_sent(struct attempt *x, size_t n_bytes);
/* Lists the queue of @x and those that wait for it, as StepOrigin.waiting. Returns their number. */
size_t backlog_list_waiters(const struct attempt *x, uint32_t ret[static STEP_WAITERS_MAX]);
/* Pauses the groups that have too many waiting steps, and resumes those whose backlog has shrunk. */
void backlogs_review(struct step_runner *y, bool has_read_all);

/* ---- rights.c (I3). These report errors with attempt_fail(). ---- */

/* Adds the marks of the step to its terms. Returns false if it is held. */
bool rights_begin(struct attempt *x);
/* @group may be NULL. */
bool rights_allow_send(struct attempt *x, const char *topic, const char *group);
bool rights_allow_creation(const struct attempt *x, const char *topic);
/* Copies the next word of a list in the terms, and advances *@list. Returns false at its end. */
bool terms_next_word(const char **list, char word[static TOPIC_NAME_MAX + 1]);

/* ---- orphans.c (I9) ---- */

/* Call it when the metadata has changed. */
void orphans_survey(struct step_runner *y);
/* Call it when an attempt has ended. */
void orphans_on_attempt(struct attempt *x);
usec_t orphans_due_usec(const struct step_runner *y);
void orphans_work(struct step_runner *y);
void orphans_clear(struct step_runner *y);
/* Responds to another leader's FRAME_BATCH_LIST, with has_more unless the partition is drained. */
void orphans_answer(struct request *r, struct shard *s, uint64_t partition_id, bool confirms);

/* ---- work.c ---- */

/* Starts the next calls, or finishes the step. The attempt ends when nothing is pending afterwards. */
void attempt_work(struct attempt *x);

/* ---- send.c. These report errors with attempt_fail(). ---- */

struct step_jobs {
        const struct topic *topic;
        uint32_t n_partitions;
        const char *key;
        const json_t *jobs; /* checked; those with an id are left out */
        size_t first, end;  /* the range of them to send */
        const char *after;  /* from order_admit() */
        json_t *headers;    /* for all of them; may be NULL */
        const char *group;  /* not NULL: they belong to a batch, and all go to @partition */
        uint32_t partition;
        void (*on_done)(struct step_call *c); /* optional, after a success */
};

void send_jobs(struct attempt *x, const struct step_jobs *j);
void send_job_with_id(struct attempt *x,
                      const struct topic *t,
                      uint32_t n_partitions,
                      const json_t *job);
/* Appends a step with the terms of @x. */
void send_step(struct attempt *x,
               const struct topic_partition *tp,
               const char *key,
               const char *group,
               const json_t *step);
/* Asks for a queue to be created, as a sender's first job does. A later attempt sees whether it exists. */
void send_creation(struct attempt *x, const char *name, bool has_tasks);
/* Asks what has become of a job. @on_done also gets the error OFFSET_OUT_OF_RANGE. */
void send_lookup(struct attempt *x,
                 const struct topic *t,
                 struct job_query job,
                 const char *group,
                 void (*on_done)(struct step_call *c));
/* Handles the response, and frees the call. */
void step_call_end(struct step_call *c);
void step_call_free(struct step_call *c);

static inline const struct state *attempt_metadata(const struct attempt *x) {
        return broker_metadata_state(x->runner->broker);
}

/* Returns NULL if the topic was deleted. */
static inline const struct topic_partition *attempt_source(const struct attempt *x) {
        return state_topic_partition(attempt_metadata(x), x->step->key.partition_id);
}

/* Returns "" if the step names no valid group. */
static inline const char *attempt_group(const struct attempt *x) {
        const char *name = step_term(x->terms, STEP_GROUP);

        return step_origin(name) && group_name_is_valid(name) ? step_origin(name) : "";
}

/* Returns "" if the topic of steps was deleted. */
static inline const char *attempt_queue(const struct attempt *x) {
        const struct topic_partition *tp = attempt_source(x);

        return tp ? step_origin(tp->topic->name) ?: "" : "";
}

/* I9. Returns the name of the step's queue if that has been deleted, and otherwise NULL. */
static inline const char *attempt_deleted_queue(const struct attempt *x) {
        const struct topic_partition *tp = attempt_source(x);

        return tp ? orphan_origin(tp->topic->name) : NULL;
}

/* Jobs that have expired by this time count as failed. It leaves a second for a lease that is not applied yet. */
int64_t steps_expiry_ms(const struct shard *s);
