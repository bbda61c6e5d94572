/* SPDX-License-Identifier: Apache-2.0 */
/* Cancelling, running and listing jobs, against a model that keeps the state of each message for each group. */
#include "state/state.h"

#include "base/random.h"
#include "state/groups/dead-letter.h"
#include "state/groups/positions/group-progress.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_GROUPS 3u
#define N_MESSAGES 400u
#define NACK_DELAY_MS 50

struct message {
        int64_t due_ms;
        uint32_t delivery; /* of its current lease; 0: it has none */
        bool has_failed, is_finished;
};

struct model {
        struct state *state;
        struct byte_writer body;
        int64_t time_ms;
        uint64_t first, next;
        int64_t sent_due_ms[N_MESSAGES];
        bool is_cancelled[N_MESSAGES];
        struct message messages[N_GROUPS][N_MESSAGES];
};

static struct group *group_of(struct model *m, unsigned i) {
        return groups_find_id(&m->state->groups, i + 1);
}

static void apply(struct model *m, struct entry e) {
        e.index = m->state->index + 1;
        e.term = 1;
        e.append_time_ms = m->time_ms;
        ASSERT_OK(state_apply(m->state, &e));
}

/* Returns the result of the first operation. */
static enum group_result apply_body(struct model *m, enum entry_kind kind) {
        apply(m,
              (struct entry){
                      .kind = kind, .body = m->body.data, .body_bytes = (uint32_t) m->body.size });
        byte_writer_done(&m->body);
        return m->state->groups.n_results > 0 ? m->state->groups.results[0] : GROUP_DONE;
}

static enum group_result
apply_job(struct model *m, enum group_op op, uint64_t id, uint64_t offset) {
        jobs_write(&m->body, op, id, offset);
        return apply_body(m, ENTRY_GROUP);
}

static void join(struct model *m, unsigned i, uint32_t window) {
        const char name[] = { (char) ('a' + i), '\0' };

        group_write_join(&m->body,
                         &(struct group_join){ .group = name,
                                               .partition_id = 1,
                                               .member = 7,
                                               .name = "m",
                                               .window = window,
                                               .settings.tries = UINT32_MAX });
        (void) apply_body(m, ENTRY_GROUP);
}

static struct model *model_new(void) {
        struct model *m = new0(struct model, 1);

        m->time_ms = 1000;
        ASSERT_OK(state_new(&m->state));
        group_write_index_delays(&m->body);
        byte_writer_uleb(&m->body, 0);
        byte_writer_u8(&m->body, GROUP_OP_INDEX_PRIORITIES);
        for (unsigned i = 0; i < N_GROUPS; i++)
                join(m, i, /* window= */ 0);
        return m;
}

static void model_free(struct model *m) {
        state_free(m->state);
        mem_free(m);
}

static void produce(struct model *m, unsigned n, int64_t due_ms, uint8_t priority) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, n, 1);
        struct entry_slice slice = {
                .partition_id = 1,
                .base_offset = m->next,
                .not_before_ms = due_ms,
                .priority = priority,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };

        apply(m, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice });
        for (uint64_t at = m->next; at < MIN(m->next + n, (uint64_t) N_MESSAGES); at++) {
                m->sent_due_ms[at] = due_ms;
                for (unsigned i = 0; i < N_GROUPS; i++)
                        m->messages[i][at].due_ms = due_ms;
        }
        m->next += n;
}

static void tick(struct model *m, int64_t ms) {
        m->time_ms += ms;
        group_write_tick(&m->body);
        (void) apply_body(m, ENTRY_GROUP);
}

static void trim(struct model *m, uint64_t below) {
        m->first = below;
        byte_writer_u8(&m->body, ADMIN_LOG_START);
        byte_writer_uleb(&m->body, 0);
        byte_writer_uleb(&m->body, 1);
        byte_writer_uleb(&m->body, 1);
        byte_writer_uleb(&m->body, below);
        (void) apply_body(m, ENTRY_ADMIN);
}

/* Replaces the state with what its checkpoint holds, which must give the same checkpoint again. */
static void reload(struct model *m) {
        _cleanup_(byte_writer_done) struct byte_writer w = {}, again = {};
        struct state *s;

        ASSERT_OK(state_encode(m->state, &w));
        ASSERT_OK(state_new(&s));
        ASSERT_OK(state_decode(s, w.data, w.size));
        ASSERT_OK(state_encode(s, &again));
        ASSERT_EQ(again.size, w.size);
        ASSERT_MEM(again.data, w.data, w.size);
        ASSERT_EQ(s->groups.jobs.n_marks, m->state->groups.jobs.n_marks);
        s->index = m->state->index;
        s->time_ms = m->state->time_ms;
        state_free(m->state);
        m->state = s;
}

static enum job_state expected_state(const struct model *m, unsigned i, uint64_t offset) {
        const struct message *x = &m->messages[i][offset];

        if (offset < m->first || x->is_finished)
                return JOBS_NONE;
        if (x->delivery > 0)
                return JOBS_RUNNING;
        if (m->is_cancelled[offset])
                return JOBS_NONE;
        return x->due_ms <= m->time_ms ? JOBS_READY : x->has_failed ? JOBS_RETRYING : JOBS_DELAYED;
}

/* Only a ready job may get a new lease. */
static void observe_leases(struct model *m, unsigned i) {
        struct group *g = group_of(m, i);

        ASSERT_TRUE(group_is_complete(g));
        for (uint64_t at = MAX(m->first, g->first_offset); at < m->next; at++) {
                const struct lease *l = offsets_has(&g->done, at) ? NULL : group_lease(g, at);

                if (l && m->messages[i][at].delivery == 0) {
                        ASSERT_EQ(expected_state(m, i, at), JOBS_READY);
                        m->messages[i][at].delivery = l->delivery;
                }
        }
}

static struct job_search search_of(struct model *m, unsigned i, enum job_state state) {
        return (struct job_search){ .state = m->state,
                                    .partition = state_partition(m->state, 1),
                                    .group = group_of(m, i),
                                    .wanted = state };
}

static void check_listings(struct model *m, unsigned i) {
        bool is_listed[N_MESSAGES] = {};

        for (enum job_state state = JOBS_READY; state <= JOBS_RUNNING; state++) {
                struct job_search search = search_of(m, i, state);
                struct job_cursor found;

                while (job_search_next(&search, &found)) {
                        struct job_search again = search_of(m, i, state);
                        struct job_cursor same;

                        ASSERT_EQ(expected_state(m, i, found.offset), state);
                        ASSERT_FALSE(is_listed[found.offset]);
                        is_listed[found.offset] = true;
                        again.next = found;
                        ASSERT_TRUE(job_search_next(&again, &same));
                        ASSERT_EQ(same.offset, found.offset);
                }
                ASSERT_EQ(search.next.offset, UINT64_MAX);
        }
        for (uint64_t at = 0; at < m->next; at++)
                ASSERT_EQ(is_listed[at], expected_state(m, i, at) != JOBS_NONE);
}

/* Settles up to @n jobs of the first lease from @at on. Returns false if there is none. */
static bool
settle(struct model *m, unsigned i, uint64_t at, unsigned n, enum group_outcome outcome) {
        struct message *x = m->messages[i];
        struct group_settle q = {
                .outcome = outcome,
                .group_id = i + 1,
                .n_resets = group_of(m, i)->n_resets,
                .delay_ms = NACK_DELAY_MS,
        };

        while (at < m->next && expected_state(m, i, at) != JOBS_RUNNING)
                at++;
        if (at == m->next)
                return false;
        q.first = at;
        q.delivery = x[at].delivery;
        for (; at < MIN(m->next, q.first + n) && x[at].delivery == q.delivery; at++) {
                q.last = at;
                x[at].delivery = 0;
                x[at].is_finished = outcome == OUTCOME_ACK;
                x[at].has_failed |= outcome == OUTCOME_NACK;
                x[at].due_ms = outcome == OUTCOME_NACK ? m->time_ms + NACK_DELAY_MS : 0;
        }
        group_write_settle(&m->body, &q);
        ASSERT_EQ(apply_body(m, ENTRY_GROUP), GROUP_DONE);
        return true;
}

static void cancel(struct model *m, uint64_t at) {
        bool is_in_time[N_GROUPS];

        for (unsigned i = 0; i < N_GROUPS; i++)
                is_in_time[i] = expected_state(m, i, at) < JOBS_RUNNING;
        ASSERT_EQ(apply_job(m, GROUP_OP_CANCEL, 1, at),
                  m->is_cancelled[at] ? GROUP_ALREADY : GROUP_DONE);
        for (unsigned i = 0; !m->is_cancelled[at] && i < N_GROUPS; i++)
                ASSERT_EQ(job_is_cancelled(group_of(m, i), at), is_in_time[i]);
        m->is_cancelled[at] = true;
}

static void run(struct model *m, unsigned i, uint64_t at) {
        const enum job_state state = expected_state(m, i, at);

        ASSERT_EQ(apply_job(m, GROUP_OP_RUN, i + 1, at),
                  state == JOBS_NONE      ? GROUP_ALREADY
                  : state == JOBS_RUNNING ? GROUP_STALE
                                          : GROUP_DONE);
        if (state >= JOBS_RUNNING)
                return;
        /* Without the mark, the fetch defers a job whose due time lies ahead, even one that has failed. */
        ASSERT_TRUE(job_has_mark(group_of(m, i), MARK_EARLY, at));
        m->messages[i][at].due_ms = 0;
}

/* A job that has left the delay index early is deferred by the fetch, which this model lacks. */
static void reset(struct model *m, unsigned i) {
        struct offsets *pending = delays_pending(&m->state->groups.delays, 1);

        for (uint64_t at = 0; at < m->next; at++)
                m->messages[i][at] = (struct message){
                        .due_ms = pending && offsets_has(pending, at) ? m->sent_due_ms[at] : 0,
                };
        group_write_change(&m->body, GROUP_CHANGE_RESET, group_of(m, i)->name, 1, 0);
        (void) apply_body(m, ENTRY_GROUP);
}

static void step(struct model *m, struct random *random, bool has_priorities) {
        static const enum group_outcome outcomes[] = { OUTCOME_ACK, OUTCOME_NACK, OUTCOME_RELEASE };
        const unsigned i = (unsigned) random_below(random, N_GROUPS);
        const unsigned n = (unsigned) random_between(random, 1, 5);
        const uint64_t what = random_below(random, 100);
        const uint64_t at = m->first + random_below(random, MAX(m->next - m->first, UINT64_C(1)));

        if (what < 15 || m->first == m->next)
                produce(m,
                        n,
                        random_below(random, 2) ? m->time_ms + (int64_t) random_below(random, 300)
                                                : 0,
                        has_priorities ? (uint8_t) random_below(random, PRIORITY_LEVELS) : 0);
        else if (what < 50)
                (void) settle(m, i, m->first, n, outcomes[random_below(random, 3)]);
        else if (what < 62)
                cancel(m, at);
        else if (what < 77)
                run(m, i, at);
        else if (what < 87)
                tick(m, (int64_t) random_below(random, 20));
        else if (what < 93)
                join(m, i, (uint32_t) random_below(random, 3) * 3);
        else if (what < 97)
                reload(m);
        else if (what < 98)
                reset(m, i);
        else
                trim(m, m->first + (at - m->first) / 2);
}

TEST(the_rules_match_a_model_of_each_message, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 12; seed++) {
                struct model *m = model_new();
                struct random random;

                random_init(&random, seed);
                while (m->next + 5 < N_MESSAGES) {
                        step(m, &random, /* has_priorities= */ seed % 2 == 0);
                        for (unsigned i = 0; i < N_GROUPS; i++)
                                observe_leases(m, i);
                        check_listings(m, (unsigned) random_below(&random, N_GROUPS));
                }
                tick(m, 1000);
                for (unsigned i = 0; i < N_GROUPS; i++) {
                        join(m, i, 10);
                        do
                                observe_leases(m, i);
                        while (settle(m, i, m->first, 10, OUTCOME_ACK));
                        ASSERT_EQ(group_of(m, i)->first_offset, m->next);
                }
                trim(m, m->next);
                ASSERT_FALSE(jobs_are_used(m->state));
                ASSERT_EQ(m->state->groups.jobs.n_marks, 0);
                model_free(m);
        }
}

static void copy_progress(struct model *to, const struct group *g, const struct byte_writer *w) {
        mirror_write_group(&to->body,
                           1,
                           &(struct mirror_group){ .name = g->name,
                                                   .offset = g->first_offset,
                                                   .has_leases = true,
                                                   .progress = w->data,
                                                   .progress_bytes = w->size });
        (void) apply_body(to, ENTRY_GROUP);
        reload(to);
}

/* Returns a model with the messages and cancellations of @m, and groups without members. */
static struct model *standby_of(struct model *m) {
        struct model *copy = model_new();

        copy->time_ms = m->time_ms;
        for (unsigned i = 0; i < N_GROUPS; i++)
                group_write_leave(&copy->body, i + 1, 7, LEAVE_CLEAN);
        (void) apply_body(copy, ENTRY_GROUP);
        for (uint64_t at = 0; at < m->next; at++) {
                produce(copy,
                        1,
                        m->sent_due_ms[at],
                        (uint8_t) priority_of(group_of(m, 0)->partition, at));
                if (job_has_mark(group_of(m, 0), MARK_CANCELLED, at))
                        (void) apply_job(copy, GROUP_OP_CANCEL, 1, at);
        }
        trim(copy, m->first);
        return copy;
}

TEST(progress_is_copied_exactly_and_a_mutated_one_breaks_no_invariant, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 40; seed++) {
                struct model *m = model_new(), *copy;
                struct random random;

                random_init(&random, seed);
                while (m->next < 40 + seed) {
                        step(m, &random, /* has_priorities= */ seed % 2 == 0);
                        for (unsigned i = 0; i < N_GROUPS; i++)
                                observe_leases(m, i);
                }
                for (unsigned i = 0; i < N_GROUPS; i++)
                        group_write_leave(&m->body, i + 1, 7, LEAVE_GONE);
                tick(m, 0);
                copy = standby_of(m);
                for (unsigned i = 0; i < 100; i++) {
                        _cleanup_(byte_writer_done) struct byte_writer w = {};
                        struct group *g = group_of(m, i % N_GROUPS);

                        ASSERT_TRUE(group_progress_encode(g, &w));
                        if (i >= N_GROUPS)
                                w.data[random_below(&random, w.size)] =
                                        (uint8_t) random_below(&random, 40);
                        if (group_progress_is_valid(w.data, w.size))
                                copy_progress(copy, g, &w);
                        if (i < N_GROUPS)
                                ASSERT_TRUE(
                                        group_progress_equals(group_of(copy, i), w.data, w.size));
                }
                model_free(copy);
                model_free(m);
        }
}

/* Returns the steps that a page of 100 takes, in the last of four stretches of @n jobs. */
static unsigned steps_of_page(unsigned n, enum job_state state) {
        struct model *m = model_new();
        struct job_search search;
        struct job_cursor found;

        produce(m, 2 * n, /* due_ms= */ 0, /* priority= */ 0);
        produce(m, n, m->time_ms + 1000, /* priority= */ 0);
        produce(m, n, /* due_ms= */ 0, /* priority= */ 0);
        join(m, 0, 2 * n);
        join(m, 0, 0);
        for (uint64_t at = 0; at < 2 * n; at += 2)
                group_write_settle(
                        &m->body,
                        &(struct group_settle){ OUTCOME_NACK, 1, 0, at, at, 1, 1000, false });
        (void) apply_body(m, ENTRY_GROUP);

        search = search_of(m, 0, state);
        for (unsigned i = 0; i < 100; i++)
                ASSERT_TRUE(job_search_next(&search, &found));
        model_free(m);
        return search.n_steps;
}

TEST(a_page_takes_the_same_steps_with_ten_times_the_jobs) {
        for (enum job_state state = JOBS_READY; state <= JOBS_RUNNING; state++)
                ASSERT_EQ(steps_of_page(20000, state), steps_of_page(2000, state));
}

TEST(a_shard_has_a_limit_of_marks) {
        struct model *m = model_new();

        while (m->next <= JOB_MARKS_MAX)
                produce(m, 50000, m->time_ms + 1000, /* priority= */ 0);
        for (uint64_t at = 0; at < JOB_MARKS_MAX; at++)
                jobs_write(&m->body, GROUP_OP_CANCEL, 1, at);
        (void) apply_body(m, ENTRY_GROUP);
        ASSERT_EQ(apply_job(m, GROUP_OP_CANCEL, 1, JOB_MARKS_MAX), GROUP_FULL);
        ASSERT_EQ(apply_job(m, GROUP_OP_RUN, 1, JOB_MARKS_MAX), GROUP_FULL);
        trim(m, 1);
        ASSERT_EQ(apply_job(m, GROUP_OP_CANCEL, 1, JOB_MARKS_MAX), GROUP_DONE);
        ASSERT_EQ(apply_job(m, GROUP_OP_CANCEL, 1, m->next), GROUP_UNKNOWN);
        model_free(m);
}

TEST(a_delayed_job_keeps_neither_the_marks_nor_the_delays_of_cancelled_ones) {
        struct model *m = model_new();
        const uint64_t last = JOB_MARKS_SPARE + 2;
        const struct offset_range cancelled[] = { { 1, 40 }, { 41, last } };

        policy_write_partition(
                &m->body, 1, &(struct policy){ .values[POLICY_CLEANUP] = CLEANUP_ACKED });
        (void) apply_body(m, ENTRY_ADMIN);
        produce(m, (unsigned) last + 1, m->time_ms + 1000, /* priority= */ 0);
        for (unsigned i = 0; i < N_GROUPS; i++)
                join(m, i, /* window= */ 1000);
        for (uint64_t at = 1; at < last; at++)
                if (at != 40)
                        ASSERT_EQ(apply_job(m, GROUP_OP_CANCEL, 1, at), GROUP_DONE);
        policy_write_acked(&m->body, POLICY_OP_FINISHED, 1, cancelled, ELEMENTSOF(cancelled));
        (void) apply_body(m, ENTRY_ADMIN);
        reload(m);
        ASSERT_EQ(m->state->groups.jobs.n_marks, 0);
        ASSERT_EQ(groups_n_delayed(&m->state->groups), 3);

        /* Without the marks, a later group must still skip them. */
        join(m, N_GROUPS, /* window= */ 1000);
        tick(m, 1000);
        for (unsigned i = 0; i <= N_GROUPS; i++) {
                ASSERT_EQ(group_of(m, i)->n_leased, 3);
                ASSERT_TRUE(group_lease(group_of(m, i), 40) && group_lease(group_of(m, i), last));
        }
        model_free(m);
}

TEST(the_latest_cancellations_outlast_their_marks) {
        struct model *m = model_new();
        struct jobs *js = &m->state->groups.jobs;
        const unsigned end = 2 * (JOBS_FORGOTTEN_MAX + 1);

        produce(m, end, m->time_ms + 1000, /* priority= */ 0);
        for (uint64_t at = 0; at < end; at += 2)
                ASSERT_EQ(apply_job(m, GROUP_OP_CANCEL, 1, at), GROUP_DONE);
        ASSERT_EQ(jobs_drop(js, 1, 0, end), 0);
        ASSERT_EQ(js->n_marks, 0);
        for (uint64_t at = 0; at <= end; at++)
                ASSERT_EQ(job_was_cancelled(js, 1, at), at % 2 == 0 && at > 0 && at < end);
        ASSERT_TRUE(!job_was_cancelled(js, 2, 2));
        model_free(m);
}

TEST(a_delayed_job_does_not_keep_the_marks_of_jobs_that_ran_early) {
        struct model *m = model_new();

        produce(m, 2000, m->time_ms + 1000, /* priority= */ 0);
        join(m, 0, /* window= */ 10);
        for (uint64_t at = 1; at < 2000; at++) {
                ASSERT_EQ(apply_job(m, GROUP_OP_RUN, 1, at), GROUP_DONE);
                group_write_settle(&m->body,
                                   &(struct group_settle){ at == 500 ? OUTCOME_NACK : OUTCOME_ACK,
                                                           .group_id = 1,
                                                           .first = at,
                                                           .last = at,
                                                           .delivery = 1,
                                                           .delay_ms = 500 });
                ASSERT_EQ(apply_body(m, ENTRY_GROUP), GROUP_DONE);
        }
        ASSERT_TRUE(jobs_have_stale_marks(group_of(m, 0)));
        ASSERT_EQ(apply_job(m, GROUP_OP_UNMARK, 1, 0), GROUP_DONE);
        ASSERT_EQ(m->state->groups.jobs.n_marks, 1);
        ASSERT_TRUE(job_has_mark(group_of(m, 0), MARK_EARLY, 500));
        model_free(m);
}

TEST(a_dead_letter_is_discarded_once) {
        struct model *m = model_new();

        produce(m, 3, /* due_ms= */ 0, /* priority= */ 0);
        ASSERT_EQ(apply_job(m, GROUP_OP_DISCARD, 1, 1), GROUP_DONE);
        reload(m);
        ASSERT_EQ(apply_job(m, GROUP_OP_DISCARD, 1, 1), GROUP_ALREADY);
        for (uint64_t at = 0; at < 4; at++)
                ASSERT_EQ(dead_letter_is_left(m->state, 1, at), at % 2 == 0);
        model_free(m);
}
