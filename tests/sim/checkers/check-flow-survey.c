/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-flow-survey.h"

#include "batch/partitioner.h"

#define EXPECT(...) FLOW_EXPECT(c->verdict, __VA_ARGS__)
#define STATE(name) DRMQ__PROTO__RESULT_STATE__RESULT_##name

struct comparison {
        const struct flow_ledger *ledger;
        const struct flow_finding *found;
        struct sim_verdict *verdict;
        bool is_backup;
        usec_t cut_usec; /* the cluster must have everything that was known before this time */
};

static bool has_write(const struct comparison *c, unsigned write) {
        const struct flow_write *w = c->ledger->writes + write;

        return w->job > 0 ? c->found[w->job].result == write : c->found[w->first_job].n_copies > 0;
}

/* Returns the job at this place of the queue, or 0. */
static unsigned job_at(const struct comparison *c, unsigned queue, struct flow_place place) {
        for (unsigned n = 1; n <= c->ledger->n_jobs; n++)
                if (c->found[n].n_copies > 0 && c->ledger->jobs[n].queue == queue &&
                    flow_places_equal(c->found[n].place, place))
                        return n;
        return 0;
}

/* ---- Nothing that was known is missing ---- */

static void check_write(const struct comparison *c, unsigned write) {
        const struct flow_write *w = c->ledger->writes + write;

        if (w->known_usec >= c->cut_usec)
                return;
        if (c->is_backup)
                EXPECT("backup",
                       has_write(c, write),
                       "write %u is missing, which was known before the backup or one of its writes began",
                       write);
        else if (w->job > 0)
                EXPECT("result", has_write(c, write), "job %u has lost its result", w->job);
}

static void check_runs(const struct comparison *c, unsigned n) {
        const struct flow_job *j = c->ledger->jobs + n;
        const struct flow_finding *f = c->found + n;
        unsigned n_retries = 0;

        if (j->n_runs > 0 && j->runs[0].known_usec < c->cut_usec)
                flow_expect_stored(c->verdict,
                                   j,
                                   f->n_copies > 0 && flow_places_equal(f->place, j->runs[0].place),
                                   n,
                                   "is no longer where it was");
        for (unsigned i = 0; i < j->n_runs; i++) {
                const struct flow_run *r = j->runs + i;

                n_retries += r->retry_sent_usec != FLOW_NEVER;
                if (r->barred_usec < c->cut_usec)
                        EXPECT("cancel",
                               f->n_open == 0 || f->open_offset != r->place.offset,
                               "job %u is delivered after it was cancelled",
                               n);
                if (r->cancelled_usec < c->cut_usec)
                        EXPECT("cancel",
                               f->state == STATE(CANCELLED),
                               "job %u was cancelled, but has the state %d",
                               n,
                               f->state);
                if (r->dead_usec < c->cut_usec)
                        EXPECT("retry", f->n_letters > i, "job %u has lost a dead letter", n);
                if (r->retried_usec < c->cut_usec)
                        EXPECT("retry",
                               f->state != STATE(DEAD) || f->letter_origin > r->place.offset,
                               "job %u was retried, but is still dead",
                               n);
        }
        /* Each run but the last has died and was retried. */
        if (f->n_letters > 0 || f->n_open > 0 || f->state == STATE(DEAD))
                EXPECT("retry",
                       f->n_letters <= n_retries + (f->state == STATE(DEAD)) && f->n_open <= 1 &&
                               (f->n_letters > 0 || f->state != STATE(DEAD)),
                       "job %u has the state %d, %u dead letters and %u unfinished runs after %u retries",
                       n,
                       f->state,
                       f->n_letters,
                       f->n_open,
                       n_retries);
}

/* ---- Results ---- */

static void check_result(const struct comparison *c, unsigned n) {
        const struct flow_job *j = c->ledger->jobs + n;
        const struct flow_finding *f = c->found + n;

        EXPECT("result",
               f->state != STATE(PENDING) && f->state != STATE(GONE),
               "job %u is not delivered and has no result, but the state %d",
               n,
               f->state);
        if (f->state == STATE(CANCELLED))
                EXPECT("cancel", flow_job_may_be_cancelled(j), "nobody has cancelled job %u", n);
        if (f->result > 0)
                EXPECT("result",
                       f->result <= c->ledger->n_writes && c->ledger->writes[f->result].job == n &&
                               !c->ledger->writes[f->result].is_refused && f->n_open == 0 &&
                               (j->winner == 0 || j->winner == f->result),
                       "job %u has the result of acknowledgement %u, which has not finished it",
                       n,
                       f->result);
}

/* ---- Ids ---- */

static bool have_same_id(const struct flow_job *a, const struct flow_job *b) {
        return a->kind == b->kind && a->id == b->id;
}

/* Whether another job of the id may have been unfinished during the retry of @r. */
static bool
has_rival(const struct comparison *c, const struct flow_job *j, const struct flow_run *r) {
        for (unsigned n = 1; n <= c->ledger->n_jobs; n++) {
                const struct flow_job *other = c->ledger->jobs + n;

                if (other != j && have_same_id(j, other) && c->found[n].n_copies > 0 &&
                    c->ledger->writes[other->write].sent_usec <= r->in_use_usec &&
                    flow_job_finished_usec(other, r->in_use_usec) >= r->in_use_asked_usec)
                        return true;
        }
        return false;
}

static void check_id(const struct comparison *c, unsigned n) {
        const struct flow_job *jobs = c->ledger->jobs, *j = jobs + n;
        const struct flow_finding *f = c->found + n;

        for (unsigned other = 1; other < n; other++)
                if (have_same_id(j, jobs + other))
                        flow_expect_stored(c->verdict,
                                           j,
                                           j->kind == FLOW_ORDINARY
                                                   ? f->n_copies == 0 ||
                                                             c->found[other].n_copies == 0
                                                   : f->n_open == 0 || c->found[other].n_open == 0,
                                           n,
                                           "shares its id with another job");
        for (const struct flow_run *r = j->runs; r < j->runs + j->n_runs; r++)
                if (r->in_use_usec > 0 && r->in_use_usec < c->cut_usec)
                        EXPECT("unique",
                               has_rival(c, j, r),
                               "job %u was not retried, although its id was free",
                               n);
        if (f->is_resent)
                EXPECT("job-id",
                       flow_places_equal(f->resent_place, f->place),
                       "the id of job %u was forgotten",
                       n);
        if (j->duplicate_usec < c->cut_usec) {
                const unsigned holder = job_at(c, j->queue, j->duplicate_of);

                flow_expect_stored(c->verdict,
                                   j,
                                   holder > 0 && have_same_id(j, jobs + holder),
                                   n,
                                   "is the duplicate of a position without a job of its id");
                if (j->kind == FLOW_UNIQUE && holder > 0)
                        EXPECT("unique",
                               flow_job_finished_usec(jobs + holder, j->duplicate_usec) >=
                                       c->ledger->writes[j->write].sent_usec,
                               "job %u is the duplicate of job %u, which had finished",
                               n,
                               holder);
        }
}

/* ---- Chains ---- */

static void check_order(const struct comparison *c, unsigned n) {
        const struct flow_job *jobs = c->ledger->jobs, *j = jobs + n;
        const struct flow_write *w = c->ledger->writes + j->write;

        for (unsigned earlier = 1; j->key && earlier < n; earlier++) {
                const struct flow_job *e = jobs + earlier;
                const struct flow_write *ew = c->ledger->writes + e->write;
                const struct flow_place a = c->found[earlier].place, b = c->found[n].place;

                if (e->kind != FLOW_FOLLOW_UP || c->found[earlier].n_copies == 0 ||
                    e->key != j->key || e->queue != j->queue ||
                    jobs[ew->job].queue != jobs[w->job].queue ||
                    c->found[ew->job].place.partition != c->found[w->job].place.partition)
                        continue;
                if (ew != w && ew->known_usec >= w->sent_usec)
                        sim_skipped(c->verdict, "chain-order");
                else
                        EXPECT("chain-order",
                               a.offset < b.offset,
                               "follow-up %u has overtaken follow-up %u",
                               n,
                               earlier);
        }
}

/* ---- Batches ---- */

/* Whether the batch must count the member as a success. After a retry, it must if it was still waiting for another. */
static bool has_succeeded_in_time(const struct comparison *c, unsigned n) {
        const struct flow_job *j = c->ledger->jobs + n;
        const unsigned n_letters = c->found[n].n_letters;

        if (c->found[n].state != STATE(DONE))
                return false;
        for (unsigned i = 0; n_letters > 0 && n_letters < j->n_runs && i < j->n_members; i++) {
                const struct flow_job *other = c->ledger->jobs + j->first_member + i;

                if (other->n_runs > 0 && j->runs[n_letters].known_usec < other->runs[0].open_usec)
                        return true;
        }
        return n_letters == 0;
}

static void check_callbacks(const struct comparison *c, unsigned n) {
        const struct flow_job *j = c->ledger->jobs + n;
        const struct flow_finding *then = c->found + n, *on_failure = then + 1;
        const struct flow_finding *f = then->n_copies > 0 ? then : on_failure;
        unsigned n_min = 0, n_max = 0;

        EXPECT("batch",
               then->n_copies + on_failure->n_copies == has_write(c, j->write),
               "the batch from job %u on has %u callbacks",
               j->first_member,
               then->n_copies + on_failure->n_copies);
        if (f->n_copies == 0)
                return;
        for (unsigned member = j->first_member; member < n; member++) {
                n_min += has_succeeded_in_time(c, member);
                n_max += c->found[member].state == STATE(DONE);
        }
        EXPECT("batch",
               f->n_succeeded >= n_min && f->n_succeeded <= n_max &&
                       f->n_succeeded + f->n_failed == j->n_members &&
                       (f == then) == (f->n_failed == 0),
               "callback %u reports %u successes and %u failures, but %u to %u of %u jobs succeeded",
               (unsigned) (f - c->found),
               f->n_succeeded,
               f->n_failed,
               n_min,
               n_max,
               j->n_members);
}

static void check_job(const struct comparison *c, unsigned n) {
        const struct flow_job *j = c->ledger->jobs + n;
        const struct flow_finding *f = c->found + n;

        flow_expect_stored(c->verdict, j, f->n_copies <= 1, n, "is stored twice");
        check_runs(c, n);
        if (f->n_copies > 0)
                check_result(c, n);
        /* An ordinary id stays with the partition of its first attempt, even if that has stored nothing. */
        if (f->n_copies > 0 && j->key && j->kind != FLOW_ORDINARY)
                flow_expect_stored(
                        c->verdict,
                        j,
                        f->place.partition ==
                                partitioner_pick(
                                        PARTITIONER_MURMUR2, &j->key, 1, FLOW_PARTITIONS(j->queue)),
                        n,
                        "is not in the partition of its key");
        if (j->kind == FLOW_ORDINARY || j->kind == FLOW_UNIQUE)
                check_id(c, n);
        else if (j->kind == FLOW_THEN)
                check_callbacks(c, n);
        else if (j->kind != FLOW_ON_FAILURE)
                flow_expect_stored(c->verdict,
                                   j,
                                   f->n_copies == has_write(c, j->write),
                                   n,
                                   f->n_copies > 0 ? "is stored without its cause" : "is missing");
        if (j->kind == FLOW_FOLLOW_UP && f->n_copies > 0)
                check_order(c, n);
}

void flow_survey_judge(const struct flow_survey *s,
                       const struct flow_ledger *l,
                       struct sim_verdict *v) {
        struct comparison c = { l, s->jobs, v, s->backup_usec != FLOW_NEVER, s->backup_usec };

        for (unsigned write = 1; write <= l->n_writes; write++)
                if (has_write(&c, write))
                        c.cut_usec = MAX(c.cut_usec, l->writes[write].sent_usec);
        for (unsigned write = 1; write <= l->n_writes; write++)
                check_write(&c, write);
        for (unsigned n = 1; n <= l->n_jobs; n++)
                check_job(&c, n);
}
