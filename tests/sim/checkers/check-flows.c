/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-flows.h"

#include <inttypes.h>
#include <string.h>

#define EXPECT(...) FLOW_EXPECT(l->verdict, __VA_ARGS__)
#define STATE(name) DRMQ__PROTO__RESULT_STATE__RESULT_##name
/* More than one request creates. */
#define JOBS_PER_WRITE_MAX 32u

static void note(const struct flow_ledger *l, usec_t *usec) {
        *usec = MIN(*usec, *l->now_usec);
}

bool flow_ledger_is_full(const struct flow_ledger *l) {
        return l->n_jobs + JOBS_PER_WRITE_MAX >= FLOW_JOBS_MAX ||
               l->n_writes + 1 >= FLOW_WRITES_MAX;
}

unsigned flow_add_write(struct flow_ledger *l, unsigned acknowledged_job, unsigned run) {
        l->writes[++l->n_writes] = (struct flow_write){
                .sent_usec = *l->now_usec,
                .known_usec = FLOW_NEVER,
                .job = acknowledged_job,
                .run = run,
                .first_job = l->n_jobs + 1,
        };
        return l->n_writes;
}

unsigned flow_add_job(struct flow_ledger *l, const struct flow_job *job) {
        struct flow_job *j = l->jobs + ++l->n_jobs;

        *j = *job;
        j->write = l->n_writes;
        j->done_usec = j->duplicate_usec = FLOW_NEVER;
        return l->n_jobs;
}

bool flow_job_may_be_cancelled(const struct flow_job *j) {
        for (unsigned i = 0; i < j->n_runs; i++)
                if (j->runs[i].cancel_sent_usec != FLOW_NEVER)
                        return true;
        return false;
}

usec_t flow_job_finished_usec(const struct flow_job *j, usec_t until_usec) {
        usec_t usec = j->done_usec;

        for (const struct flow_run *r = j->runs; r < j->runs + j->n_runs; r++) {
                usec = MIN(usec, r->cancelled_usec);
                if (r->retry_sent_usec > until_usec)
                        usec = MIN(usec, r->dead_usec);
        }
        return usec;
}

void flow_expect_stored(struct sim_verdict *v,
                        const struct flow_job *j,
                        bool is_met,
                        unsigned job,
                        const char *text) {
        if (j->kind == FLOW_ORDINARY)
                FLOW_EXPECT(v, "job-id", is_met, "job %u %s", job, text);
        else if (j->kind == FLOW_UNIQUE)
                FLOW_EXPECT(v, "unique", is_met, "job %u %s", job, text);
        else if (j->kind == FLOW_FOLLOW_UP)
                FLOW_EXPECT(v, "chain", is_met, "follow-up %u %s", job, text);
        else
                FLOW_EXPECT(v, "batch", is_met, "job %u of a batch %s", job, text);
}

/* ---- Ids ---- */

/* The run was unfinished at @usec or later. No other job of its id can have been unfinished at the same time. */
static void note_open(struct flow_ledger *l, unsigned job, struct flow_run *r, usec_t usec) {
        const struct flow_job *j = l->jobs + job;

        r->open_usec = MAX(r->open_usec, usec);
        for (unsigned n = 1; j->kind == FLOW_UNIQUE && n <= l->n_jobs; n++) {
                const struct flow_job *other = l->jobs + n;

                if (n == job || other->kind != FLOW_UNIQUE || other->id != j->id)
                        continue;
                for (const struct flow_run *o = other->runs; o < other->runs + other->n_runs; o++)
                        EXPECT("unique",
                               o->known_usec >= r->open_usec || r->known_usec >= o->open_usec,
                               "jobs %u and %u have the id %u, and were both unfinished",
                               n,
                               job,
                               j->id);
        }
}

void flow_on_sent(struct flow_ledger *l, unsigned job, struct flow_place place, bool is_duplicate) {
        if (!is_duplicate) {
                (void) flow_on_seen(l, job, place);
                return;
        }
        /* Only a survey knows which job is there. */
        l->jobs[job].duplicate_of = place;
        note(l, &l->jobs[job].duplicate_usec);
}

/* ---- Acknowledgements ---- */

static void expect_not_both(struct flow_ledger *l, unsigned write) {
        const struct flow_write *w = l->writes + write;

        EXPECT("result",
               !w->is_refused || w->known_usec == FLOW_NEVER,
               "acknowledgement %u of job %u was refused, but has taken effect",
               write,
               w->job);
}

void flow_on_refused(struct flow_ledger *l, unsigned write) {
        l->writes[write].is_refused = true;
        expect_not_both(l, write);
}

void flow_on_written(struct flow_ledger *l, unsigned write) {
        struct flow_write *w = l->writes + write;
        struct flow_job *j = l->jobs + w->job;

        note(l, &w->known_usec);
        if (w->job == 0)
                return;
        expect_not_both(l, write);
        EXPECT("result",
               j->winner == 0 || j->winner == write,
               "the acknowledgements %u and %u have both finished job %u",
               j->winner,
               write,
               w->job);
        j->winner = write;
        note(l, &j->done_usec);
        note_open(l, w->job, j->runs + w->run, w->sent_usec);
}

/* ---- Deliveries ---- */

unsigned flow_on_seen(struct flow_ledger *l, unsigned job, struct flow_place place) {
        struct flow_job *j = l->jobs + job;

        for (unsigned i = 0; i < j->n_runs; i++)
                if (flow_places_equal(j->runs[i].place, place))
                        return i;

        /* A client retries only a run that it knows, so the runs become known in their order. */
        if (j->n_runs > 0 && j->runs[0].retry_sent_usec != FLOW_NEVER) {
                struct flow_run *last = j->runs + j->n_runs - 1;

                EXPECT("retry",
                       last->retry_sent_usec != FLOW_NEVER &&
                               place.partition == last->place.partition &&
                               place.offset > last->place.offset,
                       "job %u is at %" PRIu32 ":%" PRIu64 ", which no retry explains",
                       job,
                       place.partition,
                       place.offset);
                note(l, &last->retried_usec);
        } else
                flow_expect_stored(l->verdict, j, j->n_runs == 0, job, "is stored twice");
        if (j->n_runs == FLOW_RUNS_MAX)
                return 0;

        j->runs[j->n_runs++] = (struct flow_run){
                .place = place,
                .known_usec = *l->now_usec,
                .dead_usec = FLOW_NEVER,
                .cancel_sent_usec = FLOW_NEVER,
                .barred_usec = FLOW_NEVER,
                .cancelled_usec = FLOW_NEVER,
                .retry_sent_usec = FLOW_NEVER,
                .retried_usec = FLOW_NEVER,
        };
        flow_on_written(l, j->write);
        for (unsigned i = 0; j->kind == FLOW_THEN && i < j->n_members; i++)
                note(l, &l->jobs[j->first_member + i].done_usec);
        return j->n_runs - 1;
}

static usec_t stored_usec(const struct flow_job *j) {
        return j->n_runs > 0 ? j->runs[0].known_usec : FLOW_NEVER;
}

unsigned
flow_on_received(struct flow_ledger *l, unsigned job, struct flow_place place, usec_t asked_usec) {
        const unsigned run = flow_on_seen(l, job, place);
        struct flow_job *j = l->jobs + job;
        struct flow_run *r = j->runs + run;

        if (j->kind == FLOW_MEMBER) {
                const struct flow_job *then = l->jobs + j->first_member + j->n_members;

                EXPECT("batch",
                       asked_usec <= stored_usec(then) &&
                               (run > 0 || asked_usec <= stored_usec(then + 1)),
                       "job %u is delivered after the callback of its batch",
                       job);
        }
        EXPECT("result", asked_usec <= j->done_usec, "job %u is delivered after it was done", job);
        if (r->dead_usec != FLOW_NEVER)
                EXPECT("retry",
                       asked_usec <= r->dead_usec,
                       "job %u is delivered at the offset at which it has died",
                       job);
        if (r->barred_usec != FLOW_NEVER)
                EXPECT("cancel",
                       asked_usec <= r->barred_usec,
                       "job %u is delivered after it was cancelled",
                       job);
        note_open(l, job, r, asked_usec);
        return run;
}

unsigned flow_on_dead_letter(struct flow_ledger *l, unsigned job, struct flow_place origin) {
        const unsigned run = flow_on_seen(l, job, origin);

        note(l, &l->jobs[job].runs[run].dead_usec);
        return run;
}

/* ---- Control ---- */

static void note_moved(struct flow_ledger *l, unsigned job, const Drmq__Proto__JobResult *result) {
        (void) flow_on_seen(
                l, job, (struct flow_place){ result->new_partition, result->new_offset });
}

void flow_on_cancel(struct flow_ledger *l,
                    unsigned job,
                    unsigned run,
                    const Drmq__Proto__JobResult *result) {
        struct flow_job *j = l->jobs + job;
        struct flow_run *r = j->runs + run;
        const bool is_cancelled = streq(result->outcome, "cancelled");

        if (is_cancelled)
                note(l, &r->cancelled_usec);
        if (is_cancelled || streq(result->outcome, "running"))
                note(l, &r->barred_usec);
        else if (streq(result->outcome, "moved"))
                note_moved(l, job, result);
        else
                EXPECT("cancel",
                       streq(result->outcome, "finished"),
                       "the cancellation of job %u ends with \"%s\"",
                       job,
                       result->outcome);
}

void flow_on_retry(struct flow_ledger *l,
                   unsigned job,
                   unsigned run,
                   const Drmq__Proto__JobResult *result,
                   usec_t asked_usec) {
        struct flow_run *r = l->jobs[job].runs + run;
        const bool is_retried = streq(result->outcome, "retried");

        if (l->jobs[job].kind == FLOW_UNIQUE && streq(result->outcome, "id-in-use")) {
                r->in_use_asked_usec = asked_usec;
                r->in_use_usec = *l->now_usec;
                return;
        }
        r->n_retried += is_retried;
        EXPECT("retry", r->n_retried <= 1, "a dead letter of job %u was retried twice", job);
        EXPECT("retry",
               is_retried || streq(result->outcome, "already"),
               "the retry of job %u ends with \"%s\"",
               job,
               result->outcome);
        note(l, &r->retried_usec);
        if (is_retried)
                note_moved(l, job, result);
}

void flow_on_result(struct flow_ledger *l,
                    unsigned job,
                    Drmq__Proto__ResultState state,
                    unsigned write,
                    usec_t asked_usec) {
        const struct flow_job *j = l->jobs + job;

        if (state == STATE(DONE)) {
                const bool is_own = write <= l->n_writes && l->writes[write].job == job;

                EXPECT("result", is_own, "job %u has the result %u of another job", job, write);
                if (is_own)
                        flow_on_written(l, write);
                return;
        }
        EXPECT("result",
               state != STATE(GONE) && asked_usec <= j->done_usec &&
                       (state != STATE(PENDING) ||
                        asked_usec <= flow_job_finished_usec(j, *l->now_usec)),
               "job %u has no result, but the state %d",
               job,
               state);
        if (state == STATE(CANCELLED))
                EXPECT("cancel", flow_job_may_be_cancelled(j), "nobody has cancelled job %u", job);
}
