/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lease assignment against a model that keeps an array of messages. Seeded histories combine priorities, limits
 * per key, rates and concurrency with delays, retries, cancelling, dead letters, resets, deletion and checkpoints. After
 * each entry, the new leases must be exactly the messages that the model ranks first.
 */
#include "state/state.h"

#include "base/random.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/jobs/job-states.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_SEEDS 32u
#define N_FAIR_SEEDS 24u
#define N_GROUPS 2u
#define N_MEMBERS 3u
#define N_KEYS 40u /* key 0 stands for none */
#define N_MESSAGES 1200u
#define TRIES 3u
#define PARTITION 1u

/* ---- The log ---- */

struct log {
        struct state *state;
        struct state *replica; /* applies the same entries, and is never loaded from a checkpoint */
        struct byte_writer body;
        int64_t time_ms;
};

static void log_init(struct log *l) {
        *l = (struct log){ .time_ms = 1000 };
        ASSERT_OK(state_new(&l->state));
        ASSERT_OK(state_new(&l->replica));
}

static void log_done(struct log *l) {
        state_free(l->state);
        state_free(l->replica);
}

static void apply(struct log *l, struct entry e) {
        e.index = l->state->index + 1;
        e.term = 1;
        e.append_time_ms = l->time_ms;
        ASSERT_OK(state_apply(l->state, &e));
        ASSERT_OK(state_apply(l->replica, &e));
}

static void apply_body(struct log *l, enum entry_kind kind) {
        apply(l,
              (struct entry){
                      .kind = kind, .body = l->body.data, .body_bytes = (uint32_t) l->body.size });
        byte_writer_done(&l->body);
}

static struct partition *partition_of(const struct log *l) {
        return state_partition(l->state, PARTITION);
}

/* Applying an entry reads only the header of a batch, so one message can stand for @n. */
static void produce(struct log *l, uint32_t n, unsigned priority, int64_t due_ms) {
        struct slice batch = broker_batch(-1, -1, -1, 1, 1);
        struct batch_header *h = (struct batch_header *) batch.data;
        struct entry_slice slice = {
                .partition_id = PARTITION,
                .base_offset = partition_of(l) ? partition_of(l)->next_offset : 0,
                .not_before_ms = due_ms,
                .priority = (uint8_t) priority,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };

        h->last_offset_delta = be32_of(n - 1);
        h->n_records = be32_of(n);
        apply(l, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice });
        slice_done(&batch);
}

static void write_join(struct log *l, const char *group, uint64_t member, uint32_t window) {
        group_write_join(&l->body,
                         &(struct group_join){ .group = group,
                                               .partition_id = PARTITION,
                                               .member = member,
                                               .name = "m",
                                               .window = window,
                                               .settings.tries = TRIES });
}

static void write_settle(struct log *l, const struct group *g, struct group_settle q) {
        q.group_id = g->id;
        q.n_resets = g->n_resets;
        group_write_settle(&l->body, &q);
}

/* Replaces the state with its checkpoint, which must be the same as the replica's. */
static void reload(struct log *l) {
        _cleanup_(byte_writer_done) struct byte_writer w = {}, other = {};
        struct state *s;

        ASSERT_OK(state_encode(l->state, &w));
        ASSERT_OK(state_encode(l->replica, &other));
        ASSERT_EQ(other.size, w.size);
        ASSERT_MEM(other.data, w.data, w.size);
        ASSERT_OK(state_new(&s));
        ASSERT_OK(state_decode(s, w.data, w.size));
        s->index = l->state->index;
        s->time_ms = l->state->time_ms;
        state_free(l->state);
        l->state = s;
}

/* ---- The model ---- */

enum stage {
        JOB_OPEN,
        JOB_LEASED,
        JOB_DYING,
        JOB_DONE,
};

struct message {
        unsigned level, key;
        int64_t due_ms;
        bool is_cancelled;
};

/* A message as one group sees it. */
struct job {
        enum stage stage;
        uint64_t member;
        uint32_t n_deliveries, n_failures;
        int64_t due_ms;
        bool is_admitted, was_leased;
};

struct model_group {
        const char *name;
        struct group_rules rules;
        bool is_paused;
        int64_t rate_begin_ms;
        int64_t n_paced; /* leases since then */
        struct job jobs[N_MESSAGES];
};

struct model {
        struct log log;
        struct random random;
        unsigned n_keys, n_levels;
        bool may_be_fair;
        struct message messages[N_MESSAGES];
        uint64_t end;
        struct model_group groups[N_GROUPS];
};

/* How often the histories have met the cases that they are meant to cover. */
static struct {
        uint64_t n_overtaking, n_blocked, n_retried, n_unread_leases, n_throttled, n_dead_ranges,
                n_parked;
} seen;

static unsigned pick(struct model *m, uint64_t n) {
        return (unsigned) random_below(&m->random, n);
}

static struct group *real(const struct model *m, const struct model_group *g) {
        return groups_find(&m->log.state->groups, PARTITION, g->name);
}

static bool is_before_its_time(const struct model *m, const struct job *j) {
        return j->stage == JOB_OPEN && j->n_failures == 0 && j->due_ms > m->log.time_ms;
}

struct ranking {
        uint64_t offsets[N_MESSAGES]; /* that may be leased, the first one first */
        size_t n;
        uint64_t n_leased, n_blocked;
        bool is_blocked[N_MESSAGES];
};

static bool has_keys(const struct group_rules *rules) {
        return rules->per_key > 0 || rules->fair == FAIR_ON;
}

/* These are the rules. */
static void rank(const struct model *m, const struct model_group *g, struct ranking *ret) {
        const uint32_t per_key = g->rules.per_key;
        unsigned n_taken[N_KEYS] = {};
        bool has_unread_lease = false;

        *ret = (struct ranking){};
        for (uint64_t i = 0; i < m->end; i++)
                if (g->jobs[i].stage == JOB_LEASED) {
                        ret->n_leased++;
                        n_taken[m->messages[i].key] += g->jobs[i].is_admitted;
                        has_unread_lease |= per_key > 0 && !g->jobs[i].is_admitted;
                }
        seen.n_unread_leases += has_unread_lease;

        for (unsigned level = PRIORITY_LEVELS; level-- > 0;)
                for (uint64_t i = 0; i < m->end; i++) {
                        const struct job *j = g->jobs + i;
                        const unsigned key = m->messages[i].key;

                        if (m->messages[i].level != level || j->stage == JOB_DONE ||
                            j->stage == JOB_LEASED || (has_keys(&g->rules) && !j->is_admitted))
                                continue;
                        ret->is_blocked[i] = per_key > 0 && key > 0 && n_taken[key]++ >= per_key;
                        ret->n_blocked += ret->is_blocked[i];
                        if (!ret->is_blocked[i] && j->stage == JOB_OPEN &&
                            j->due_ms <= m->log.time_ms && !g->is_paused && !has_unread_lease)
                                ret->offsets[ret->n++] = i;
                }
}

static void
check_limits(struct model *m, struct model_group *g, const struct ranking *r, size_t n) {
        const struct group_rules *rules = &g->rules;
        const bool is_throttled = group_throttle_of(real(m, g), m->log.time_ms) != THROTTLE_NONE;

        g->n_paced += (int64_t) n;
        if (n > 0 && rules->concurrency > 0)
                ASSERT_LE(r->n_leased + n, rules->concurrency);
        if (rules->rate > 0)
                ASSERT_LE(g->n_paced,
                          1 + (m->log.time_ms - g->rate_begin_ms + (int64_t) GROUP_BURST_MS) *
                                          rules->rate / rules->period_ms);
        if (n == r->n || list_is_empty(&real(m, g)->turns))
                return;

        /* A message is left although a member has room. */
        ASSERT_TRUE(is_throttled);
        ASSERT_TRUE(rules->rate > 0 || r->n_leased + n >= rules->concurrency);
        seen.n_throttled++;
}

static void check_blocker(struct model *m, struct model_group *g, const struct ranking *r) {
        const uint64_t offset = pick(m, m->end);
        uint64_t blocker;

        ASSERT_EQ(group_keys_n_blocked(real(m, g)), r->n_blocked);
        ASSERT_EQ(group_keys_find_blocker(real(m, g), offset, &blocker), r->is_blocked[offset]);
        if (!r->is_blocked[offset])
                return;
        ASSERT_EQ(m->messages[blocker].key, m->messages[offset].key);
        ASSERT_FALSE(r->is_blocked[blocker]);
        ASSERT_NE(g->jobs[blocker].stage, JOB_DONE);
        seen.n_blocked++;
}

static void check_counts(const struct model *m, const struct model_group *g) {
        struct group *actual = real(m, g);
        const uint64_t n_live = partition_count_live(
                actual->partition, &actual->done, actual->first_offset, UINT64_MAX, 0);
        const struct job_counts counts = group_count_jobs(actual, n_live, 0);
        struct job_counts expected = {};

        for (const struct job *j = g->jobs; j < g->jobs + m->end; j++) {
                expected.n_running += j->stage == JOB_LEASED;
                expected.n_dying += j->stage == JOB_DYING;
                if (j->stage == JOB_OPEN && j->due_ms <= m->log.time_ms)
                        expected.n_ready++;
                else if (j->stage == JOB_OPEN)
                        ++*(j->n_failures > 0 ? &expected.n_retrying : &expected.n_delayed);
        }
        ASSERT_MEM(&counts, &expected, sizeof(counts));
}

/* A fair group may lease any messages of the highest levels. This moves the @n that it has chosen to the front. */
static void
follow_turns(const struct model *m, const struct model_group *g, struct ranking *r, size_t n) {
        for (size_t i = 0, k = 0; i < n; i++, k++) {
                uint64_t offset;

                while (!group_lease(real(m, g), r->offsets[k]))
                        ASSERT_LT(++k, r->n);
                offset = r->offsets[k];
                for (const uint64_t *passed = r->offsets + i; passed < r->offsets + k; passed++) {
                        ASSERT_EQ(m->messages[*passed].level, m->messages[offset].level);
                        ASSERT_TRUE(m->messages[*passed].key != m->messages[offset].key ||
                                    g->jobs[*passed].was_leased || g->jobs[offset].was_leased);
                }
                r->offsets[k] = r->offsets[i];
                r->offsets[i] = offset;
        }
}

/* Compares a group with the model, which has followed the last entry but has not leased anything yet. */
static void check_group(struct model *m, struct model_group *g) {
        struct group *actual = real(m, g);
        struct ranking r;
        size_t n;

        for (uint64_t i = 0; i < m->end; i++)
                if (m->messages[i].is_cancelled && g->jobs[i].stage == JOB_OPEN)
                        g->jobs[i].stage = JOB_DONE;
        rank(m, g, &r);
        ASSERT_GE(actual->n_leased, r.n_leased);
        n = (size_t) (actual->n_leased - r.n_leased);
        ASSERT_LE(n, r.n);
        if (g->rules.fair)
                follow_turns(m, g, &r, n);
        for (size_t i = 0; i < n; i++) {
                const struct lease *l = group_lease(actual, r.offsets[i]);
                struct job *j = g->jobs + r.offsets[i];

                ASSERT_TRUE(l);
                j->stage = JOB_LEASED;
                j->member = l->member->id;
                j->n_deliveries++;
                j->was_leased = true;
                seen.n_retried += j->n_failures > 0;
                seen.n_overtaking += r.offsets[i] > r.offsets[r.n - 1];
        }
        check_limits(m, g, &r, n);
        check_counts(m, g);
        if (m->end > 0)
                check_blocker(m, g, &r);

        for (uint64_t i = 0; i < m->end; i++) {
                const struct job *j = g->jobs + i;
                const struct lease *l = j->stage == JOB_LEASED ? group_lease(actual, i) : NULL;

                if (i < actual->next_offset)
                        ASSERT_EQ(i < actual->first_offset || offsets_has(&actual->done, i),
                                  j->stage == JOB_DONE);
                if (j->stage != JOB_LEASED)
                        continue;
                ASSERT_TRUE(l);
                ASSERT_EQ(l->delivery, j->n_deliveries);
                ASSERT_EQ(l->n_failures, j->n_failures);
                ASSERT_EQ(l->level, m->messages[i].level);
        }
}

static void check(struct model *m) {
        for (unsigned i = 0; i < N_GROUPS; i++)
                check_group(m, m->groups + i);
}

static void commit(struct model *m) {
        apply_body(&m->log, ENTRY_GROUP);
        check(m);
}

/* ---- Steps: each changes the model and the state in the same way ---- */

static void step_produce(struct model *m) {
        const unsigned n_wanted = 1 + pick(m, pick(m, 40) == 0 ? 200 : 4);
        const uint32_t n = (uint32_t) MIN(n_wanted, N_MESSAGES - m->end);
        const unsigned level = pick(m, m->n_levels);
        const int64_t due_ms = pick(m, 5) == 0 ? m->log.time_ms + pick(m, 300) : 0;

        for (uint32_t i = 0; i < n; i++, m->end++) {
                m->messages[m->end] = (struct message){ .level = level,
                                                        .key = pick(m, m->n_keys),
                                                        .due_ms = due_ms };
                for (unsigned k = 0; k < N_GROUPS; k++)
                        m->groups[k].jobs[m->end].due_ms = due_ms;
        }
        produce(&m->log, n, level == PRIORITY_LEVELS - 1 ? level + pick(m, 200) : level, due_ms);
        check(m);
}

static void write_admit(struct model *m, struct model_group *g, uint64_t first, uint64_t end) {
        uint64_t hashes[N_MESSAGES];

        for (uint64_t i = first; i < end; i++) {
                struct job *j = g->jobs + i;

                hashes[i - first] = m->messages[i].key;
                j->is_admitted |= has_keys(&g->rules) && !is_before_its_time(m, j);
        }
        (pick(m, 8) > 0 ? group_write_admit_runs : group_write_admit)(
                &m->log.body, real(m, g), first, hashes, (size_t) (end - first));
        seen.n_parked += group_parked_are_used(m->log.state);
}

/* Mostly as the leader does it, but any range is allowed. */
static void step_admit(struct model *m, struct model_group *g) {
        struct offsets *unread = group_keys_unread(real(m, g), pick(m, m->n_levels));
        const uint64_t first = unread && pick(m, 8) > 0 ? offsets_next(unread, 0) : pick(m, m->end);
        const uint64_t n = 1 + pick(m, 100);

        if (g->rules.fair && n % 4 == 0)
                group_write_count_running(&m->log.body, real(m, g));
        if (first < m->end)
                write_admit(m, g, first, MIN(m->end, first + n));
        commit(m);
}

static void
job_settle(struct model_group *g, struct job *j, enum group_outcome how, int64_t due_ms) {
        j->stage = how == OUTCOME_ACK || how == OUTCOME_EXPIRE ? JOB_DONE : JOB_OPEN;
        j->due_ms = how == OUTCOME_NACK || how == OUTCOME_DEFER ? due_ms : 0;
        if (how == OUTCOME_RECALL || how == OUTCOME_DEFER)
                j->n_deliveries--;
        if (how == OUTCOME_RECALL || how == OUTCOME_DEFER || how == OUTCOME_EXPIRE)
                g->n_paced--;
        if (how == OUTCOME_DEFER && j->n_failures == 0)
                j->is_admitted = false;
        if ((how == OUTCOME_NACK || how == OUTCOME_ABANDON || how == OUTCOME_REJECT) &&
            (++j->n_failures >= TRIES || how == OUTCOME_REJECT))
                j->stage = JOB_DYING;
}

/* Returns a random job in that stage, or the end. */
static uint64_t find_job(struct model *m, const struct model_group *g, enum stage stage) {
        const uint64_t from = pick(m, m->end);

        for (uint64_t i = 0; i < m->end; i++)
                if (g->jobs[(from + i) % m->end].stage == stage)
                        return (from + i) % m->end;
        return m->end;
}

static void step_settle(struct model *m, struct model_group *g, enum group_outcome how) {
        struct group_settle q = { .outcome = how, .first = find_job(m, g, JOB_LEASED) };
        const unsigned n = pick(m, 30), delay_ms = 1 + pick(m, 100);

        if (q.first == m->end)
                return;
        q.last = MIN(m->end - 1, q.first + n);
        q.last = MIN(q.last, real(m, g)->next_offset - 1);
        q.delivery = g->jobs[q.first].n_deliveries;
        q.delay_ms = delay_ms + (how == OUTCOME_DEFER ? (uint64_t) m->log.time_ms : 0);
        for (struct job *j = g->jobs + q.first; j <= g->jobs + q.last; j++)
                if (j->stage == JOB_LEASED && j->n_deliveries == q.delivery)
                        job_settle(g, j, how, m->log.time_ms + delay_ms);
        write_settle(&m->log, real(m, g), q);
        commit(m);
}

static void step_bury(struct model *m, struct model_group *g) {
        const uint64_t offset = find_job(m, g, JOB_DYING);

        if (offset == m->end)
                return;
        g->jobs[offset].stage = JOB_DONE;
        write_settle(
                &m->log,
                real(m, g),
                (struct group_settle){ .outcome = OUTCOME_BURY, .first = offset, .last = offset });
        commit(m);
}

static void step_expire(struct model *m, struct model_group *g) {
        const uint64_t first = pick(m, m->end), last = first + pick(m, 10);

        for (uint64_t i = first; i <= last && i < real(m, g)->next_offset; i++)
                if (!g->jobs[i].was_leased && !is_before_its_time(m, g->jobs + i))
                        g->jobs[i].stage = JOB_DONE;
        group_write_expire_ready(&m->log.body, real(m, g), first, last, pick(m, 2) == 0);
        commit(m);
}

static void step_cancel(struct model *m, struct model_group *g) {
        const uint64_t offset = find_job(m, g, pick(m, 2) == 0 ? JOB_OPEN : JOB_LEASED);

        if (offset == m->end)
                return;
        m->messages[offset].is_cancelled = true;
        jobs_write(&m->log.body, GROUP_OP_CANCEL, PARTITION, offset);
        commit(m);
}

/* Makes the first job that is not due, due for one group. */
static void step_run(struct model *m, struct model_group *g) {
        uint64_t offset = 0;

        while (offset < m->end &&
               (g->jobs[offset].stage != JOB_OPEN || g->jobs[offset].due_ms <= m->log.time_ms))
                offset++;
        if (offset == m->end)
                return;

        /* It leaves the delay index, and the other groups wait for it as for a lease that was deferred. */
        for (unsigned i = 0; i < N_GROUPS; i++)
                if (m->groups + i != g && m->messages[offset].due_ms > m->log.time_ms)
                        m->groups[i].jobs[offset].was_leased = true;
        m->messages[offset].due_ms = g->jobs[offset].due_ms = 0;
        jobs_write(&m->log.body, GROUP_OP_RUN, real(m, g)->id, offset);
        commit(m);
}

static void step_join(struct model *m, struct model_group *g) {
        const uint64_t member = 1 + pick(m, N_MEMBERS);

        write_join(&m->log, g->name, member, pick(m, pick(m, 4) == 0 ? 100 : 10));
        commit(m);
}

/* A member that crashes fails the message that it would have processed first. */
static void step_leave(struct model *m, struct model_group *g) {
        const uint64_t member = 1 + pick(m, N_MEMBERS);
        const enum group_leave how = pick(m, 2) == 0 && !g->rules.fair ? LEAVE_GONE : LEAVE_CLEAN;
        enum group_outcome outcome = how == LEAVE_GONE ? OUTCOME_ABANDON : OUTCOME_RELEASE;

        for (unsigned level = PRIORITY_LEVELS; level-- > 0;)
                for (uint64_t i = 0; i < m->end; i++)
                        if (g->jobs[i].stage == JOB_LEASED && g->jobs[i].member == member &&
                            m->messages[i].level == level) {
                                job_settle(g, g->jobs + i, outcome, /* due_ms= */ 0);
                                outcome = OUTCOME_RELEASE;
                        }
        group_write_leave(&m->log.body, real(m, g)->id, member, how);
        commit(m);
}

static void step_tick(struct model *m, unsigned ms) {
        m->log.time_ms += ms;
        group_write_tick(&m->log.body);
        commit(m);
}

static void set_rules(struct model *m, struct model_group *g, struct group_rules rules) {
        const bool forgets_keys =
                !rules.per_key != !g->rules.per_key || rules.fair != g->rules.fair;

        for (uint64_t i = 0; forgets_keys && i < m->end; i++)
                g->jobs[i].is_admitted = false;
        rules.breaker = BREAKER_OFF;
        g->rules = rules;
        g->rate_begin_ms = m->log.time_ms;
        g->n_paced = 0;
        group_write_limits(&m->log.body, g->name, &rules);
        commit(m);
}

static void step_rules(struct model *m, struct model_group *g) {
        struct group_rules rules = { .per_key = pick(m, 4) };

        if (m->may_be_fair && pick(m, 5) > 0) {
                rules.fair = FAIR_ON;
                rules.per_key *= pick(m, 2);
        }
        if (pick(m, 4) == 0)
                rules.concurrency = 1 + pick(m, 10);
        if (pick(m, 4) == 0) {
                rules.rate = 10 + pick(m, 200);
                rules.period_ms = 1000;
                rules.weight = rules.total_weight = 1;
        }
        set_rules(m, g, rules);
}

static void set_paused(struct model *m, struct model_group *g, bool is_paused) {
        g->is_paused = is_paused;
        group_write_change(&m->log.body,
                           is_paused ? GROUP_CHANGE_PAUSE : GROUP_CHANGE_RESUME,
                           g->name,
                           PARTITION,
                           /* offset= */ 0);
        commit(m);
}

static void step_reset(struct model *m, struct model_group *g) {
        const uint64_t offset = m->end - pick(m, MIN(m->end, UINT64_C(300)));

        for (uint64_t i = 0; i < m->end; i++)
                g->jobs[i] = (struct job){
                        .stage = i < offset || partition_next_live(partition_of(&m->log), i) > i
                                         ? JOB_DONE
                                         : JOB_OPEN,
                        .due_ms = m->messages[i].due_ms,
                };
        group_write_change(&m->log.body, GROUP_CHANGE_RESET, g->name, PARTITION, offset);
        commit(m);
}

static void step_trim(struct model *m) {
        const uint64_t first = partition_of(&m->log)->first_offset;
        const uint64_t below = first + pick(m, (m->end - first) / 4 + 1);

        for (unsigned k = 0; k < N_GROUPS; k++)
                for (uint64_t i = 0; i < below; i++)
                        m->groups[k].jobs[i].stage = JOB_DONE;
        policy_write_trim(&m->log.body, PARTITION, below, /* n_bytes= */ 0);
        apply_body(&m->log, ENTRY_ADMIN);
        check(m);
}

/* Deletes a range that all groups have finished, as cleanup=acked does. */
static void step_delete_acked(struct model *m) {
        struct offset_range range;

        if (!partition_next_acked(m->log.state, partition_of(&m->log), pick(m, m->end), &range))
                return;
        policy_write_acked(&m->log.body, POLICY_OP_FINISHED, PARTITION, &range, 1);
        apply_body(&m->log, ENTRY_ADMIN);
        seen.n_dead_ranges += partition_of(&m->log)->policy.n_dead > 0;
        check(m);
}

static void step(struct model *m) {
        static const enum group_outcome outcomes[] = {
                OUTCOME_NACK,    OUTCOME_NACK,   OUTCOME_RELEASE, OUTCOME_REJECT,
                OUTCOME_ABANDON, OUTCOME_RECALL, OUTCOME_DEFER,   OUTCOME_EXPIRE,
        };
        struct model_group *g = m->groups + pick(m, N_GROUPS);
        const unsigned what = m->end > 0 ? pick(m, 200) : 0;

        if (what < 24)
                step_produce(m);
        else if (what < 28)
                step_cancel(m, g);
        else if (what < 32)
                step_run(m, g);
        else if (what < 84)
                step_settle(m, g, OUTCOME_ACK);
        else if (what < 109)
                step_settle(m, g, outcomes[pick(m, ELEMENTSOF(outcomes))]);
        else if (what < 134)
                step_admit(m, g);
        else if (what < 146)
                step_bury(m, g);
        else if (what < 160)
                step_tick(m, pick(m, 50));
        else if (what < 174)
                step_join(m, g);
        else if (what < 177)
                step_leave(m, g);
        else if (what < 184)
                reload(&m->log);
        else if (what < 187)
                step_rules(m, g);
        else if (what < 190)
                set_paused(m, g, pick(m, 5) == 0);
        else if (what < 193)
                step_expire(m, g);
        else if (what < 197)
                step_delete_acked(m);
        else if (what < 198)
                step_reset(m, g);
        else if (what < 199)
                step_trim(m);
        else {
                apply(&m->log, (struct entry){ .kind = ENTRY_NOOP }); /* a new leader */
                check(m);
        }
}

/* Whatever has happened, a group can finish every message. */
static void drain(struct model *m, struct model_group *g) {
        set_paused(m, g, false);
        set_rules(m, g, (struct group_rules){ .per_key = g->rules.per_key, .fair = g->rules.fair });
        step_tick(m, 1000);
        write_join(&m->log, g->name, 1, 100);
        write_admit(m, g, 0, m->end);
        commit(m);
        for (unsigned i = 0; i <= N_MESSAGES && real(m, g)->first_offset < m->end; i++) {
                step_settle(m, g, OUTCOME_ACK);
                step_bury(m, g);
        }
        ASSERT_EQ(real(m, g)->first_offset, m->end);
}

static void run_history(uint64_t seed) {
        _cleanup_(mem_freep) struct model *m = new0(struct model, 1);

        random_init(&m->random, seed);
        log_init(&m->log);
        m->n_keys = seed % 3 == 0 ? 2 : 3 + pick(m, N_KEYS - 2);
        m->n_levels = seed % 4 == 0 ? 1 : PRIORITY_LEVELS;
        m->may_be_fair = seed > N_SEEDS;
        m->groups[0].name = "a";
        m->groups[1].name = "b";
        policy_write_partition(&m->log.body,
                               PARTITION,
                               &(struct policy){ .values[POLICY_CLEANUP] = CLEANUP_ACKED });
        apply_body(&m->log, ENTRY_ADMIN);
        group_write_index_delays(&m->log.body);
        group_write_index_priorities(&m->log.body);
        for (unsigned i = 0; i < N_GROUPS; i++)
                write_join(&m->log, m->groups[i].name, 1, 8);
        commit(m);
        for (unsigned i = 0; i < N_GROUPS; i++)
                set_rules(m, m->groups + i, (struct group_rules){ .per_key = i });

        while (m->end < N_MESSAGES)
                step(m);
        for (unsigned i = 0; i < N_GROUPS; i++)
                drain(m, m->groups + i);
        reload(&m->log);
        ASSERT_EQ(m->log.state->groups.n_admitted, 0);
        log_done(&m->log);
}

TEST(leases_follow_the_model) {
        for (uint64_t seed = 1; seed <= N_SEEDS + N_FAIR_SEEDS; seed++)
                run_history(seed);

        ASSERT_GT(seen.n_overtaking, 100);
        ASSERT_GT(seen.n_blocked, 100);
        ASSERT_GT(seen.n_parked, 100);
        ASSERT_GT(seen.n_retried, 100);
        ASSERT_GT(seen.n_unread_leases, 100);
        ASSERT_GT(seen.n_throttled, 100);
        ASSERT_GT(seen.n_dead_ranges, 100);
}

/* ---- Sizes that the model is too slow for ---- */

static struct group *start_group(struct log *l, uint32_t window, uint32_t per_key) {
        if (per_key > 0)
                group_write_limits(&l->body, "g", &(struct group_rules){ .per_key = per_key });
        write_join(l, "g", 1, window);
        apply_body(l, ENTRY_GROUP);
        return groups_find(&l->state->groups, PARTITION, "g");
}

static void log_init_with_priorities(struct log *l) {
        log_init(l);
        group_write_index_priorities(&l->body);
        apply_body(l, ENTRY_GROUP);
}

TEST(priorities_of_older_entries_do_not_count) {
        _cleanup_(log_done) struct log l;

        log_init(&l);
        produce(&l, 1, 0, 0);
        produce(&l, 1, 3, 0);
        ASSERT_TRUE(group_lease(start_group(&l, 1, 0), 0));
        ASSERT_FALSE(priorities_are_used(l.state));
}

TEST(a_backlog_before_an_urgent_message_takes_no_memory) {
        _cleanup_(log_done) struct log l;
        size_t before;

        log_init_with_priorities(&l);
        before = mem_bytes();
        produce(&l, 1000000000, 0, 0);
        produce(&l, 1, 1, 0);
        ASSERT_TRUE(group_lease(start_group(&l, 1, 0), 1000000000));
        ASSERT_LT(mem_bytes() - before, 16384);
        reload(&l); /* there is no delay index to store level 0 */
        ASSERT_EQ(group_n_due(groups_find(&l.state->groups, PARTITION, "g")), 1000000000);
}

TEST(old_priorities_are_forgotten_only_when_all_groups_have_finished_them) {
        _cleanup_(log_done) struct log l;

        log_init_with_priorities(&l);
        produce(&l, 1, 2, 0);
        (void) start_group(&l, 1, 0);
        produce(&l, 2 * PRIORITY_HISTORY_MESSAGES, 0, 0);
        ASSERT_EQ(priority_of(partition_of(&l), 0), 2);

        write_settle(&l,
                     groups_find(&l.state->groups, PARTITION, "g"),
                     (struct group_settle){ .outcome = OUTCOME_ACK, .delivery = 1 });
        apply_body(&l, ENTRY_GROUP);
        produce(&l, PRIORITY_HISTORY_MESSAGES, 0, 0);
        ASSERT_FALSE(partition_of(&l)->priorities);
        reload(&l);
}

/* Admits what the leader would, all with one key. */
static void admit_wanted(struct log *l, struct group *g, unsigned level, uint64_t hash) {
        static uint64_t hashes[GROUP_ADMITTED_MAX];

        for (size_t i = 0; i < ELEMENTSOF(hashes); i++)
                hashes[i] = hash;
        for (uint64_t n; (n = group_keys_n_wanted(g, level)) > 0;) {
                group_write_admit(
                        &l->body, g, offsets_next(group_keys_unread(g, level), 0), hashes, n);
                apply_body(l, ENTRY_GROUP);
        }
}

TEST(a_busy_key_is_named_and_does_not_hold_up_an_urgent_message) {
        const uint32_t n = 2 * GROUP_ADMITTED_MAX;
        _cleanup_(log_done) struct log l;
        uint64_t blocker = UINT64_MAX;
        struct group *g;

        log_init_with_priorities(&l);
        produce(&l, n, 0, 0);
        g = start_group(&l, 10, 1);
        admit_wanted(&l, g, 0, 7);
        ASSERT_EQ(l.state->groups.n_admitted, GROUP_ADMITTED_MAX + WAITING_KEY_ROOM);
        ASSERT_TRUE(group_keys_are_stalled(g));
        ASSERT_TRUE(group_keys_find_blocker(g, n - 1, &blocker));
        ASSERT_EQ(blocker, 0);

        produce(&l, 1, 3, 0);
        admit_wanted(&l, g, 3, 8);
        ASSERT_TRUE(group_lease(g, n));
        ASSERT_EQ(g->n_leased, 2);
}

TEST(a_million_messages_of_one_key_take_no_memory) {
        static uint64_t hashes[10000];
        _cleanup_(log_done) struct log l;
        struct group *g;
        size_t before;

        log_init(&l);
        produce(&l, 1000000, 0, 0);
        g = start_group(&l, 10, 1);
        before = mem_bytes();
        for (uint64_t at = 0; at < 1000000; at += ELEMENTSOF(hashes)) {
                for (size_t i = 0; i < ELEMENTSOF(hashes); i++)
                        hashes[i] = at + i == 999999 ? 8 : 7;
                ASSERT_GT(group_keys_n_wanted(g, 0), 0);
                group_write_admit_runs(&l.body, g, at, hashes, ELEMENTSOF(hashes));
                apply_body(&l, ENTRY_GROUP);
        }
        ASSERT_TRUE(group_lease(g, 999999));
        ASSERT_LT(mem_bytes() - before, 32768);
        reload(&l);
}

/* Logs of different leaders are mixed in one key table. */
TEST(the_key_hash_never_changes) {
        ASSERT_EQ(group_key_hash(NULL, 0), KEY_HASH_NONE);
        ASSERT_EQ(group_key_hash((const uint8_t *) "", 0), UINT64_C(0xcbf29ce484222325));
        ASSERT_EQ(group_key_hash((const uint8_t *) "a", 1), UINT64_C(0xaf63dc4c8601ec8c));
}

/* ---- Fairness and attempts ---- */

static struct group *the_group(const struct log *l) {
        return groups_find(&l->state->groups, PARTITION, "g");
}

static void log_init_fair(struct log *l) {
        log_init_with_priorities(l);
        retry_order_write(&l->body);
        apply_body(l, ENTRY_GROUP);
}

static void write_outcome(struct log *l, uint64_t offset, enum group_outcome outcome, uint64_t ms) {
        write_settle(l,
                     the_group(l),
                     (struct group_settle){ .outcome = outcome,
                                            .first = offset,
                                            .last = offset,
                                            .delivery = group_lease(the_group(l), offset)->delivery,
                                            .delay_ms = ms });
}

static void settle(struct log *l, uint64_t offset, enum group_outcome outcome, uint64_t ms) {
        write_outcome(l, offset, outcome, ms);
        apply_body(l, ENTRY_GROUP);
}

static void tick(struct log *l, int64_t ms) {
        l->time_ms += ms;
        group_write_tick(&l->body);
        apply_body(l, ENTRY_GROUP);
}

static uint64_t only_leased(const struct log *l) {
        ASSERT_EQ(the_group(l)->n_leased, 1);
        return CONTAINER_OF(map_first(&the_group(l)->leases), struct lease, by_offset)->first;
}

/* Admits what the leader would. The key of a message is its offset modulo @n_keys. */
static void admit_keys(struct log *l, unsigned level, uint64_t n_keys) {
        static uint64_t hashes[16384];

        for (uint64_t n; (n = group_keys_n_wanted(the_group(l), level)) > 0;) {
                const uint64_t first = offsets_next(group_keys_unread(the_group(l), level), 0);

                n = MIN(n, (uint64_t) ELEMENTSOF(hashes));
                for (uint64_t i = 0; i < n; i++)
                        hashes[i] = 1 + (first + i) % n_keys;
                group_write_admit_runs(&l->body, the_group(l), first, hashes, n);
                apply_body(l, ENTRY_GROUP);
        }
}

/* Fails the messages 0 to 5, so that they fall due in the opposite order, while message 6 is leased. */
static void fail_six(struct log *l, uint32_t per_key) {
        produce(l, 10, 0, 0);
        start_group(l, 1, per_key);
        admit_keys(l, 0, 100);
        for (uint64_t i = 0; i < 6; i++)
                settle(l, i, OUTCOME_NACK, 100 - i);
        tick(l, 100);
}

TEST(retries_go_in_the_order_in_which_they_fell_due_and_alternate_with_new_messages) {
        static const uint64_t order[] = { 6, 5, 4, 3, 10, 7, 2, 8, 1, 9, 0 };

        for (uint32_t per_key = 0; per_key < 2; per_key++) {
                _cleanup_(log_done) struct log l;

                log_init_fair(&l);
                fail_six(&l, per_key);
                for (size_t i = 0; i < ELEMENTSOF(order); i++) {
                        ASSERT_EQ(only_leased(&l), order[i]);
                        settle(&l, order[i], OUTCOME_RELEASE, 0);
                        reload(&l);
                        ASSERT_EQ(only_leased(&l), order[i]);
                        if (order[i] == 3) {
                                produce(&l, 1, 2, 0);
                                admit_keys(&l, 2, 100);
                        }
                        settle(&l, order[i], OUTCOME_ACK, 0);
                }
        }
}

TEST(the_lowest_offset_wins_in_older_logs) {
        _cleanup_(log_done) struct log l;

        log_init(&l);
        fail_six(&l, 0);
        settle(&l, 6, OUTCOME_ACK, 0);
        for (uint64_t i = 0; i < 6; i++)
                settle(&l, i, OUTCOME_ACK, 0);
        ASSERT_FALSE(retry_order_is_used(l.state));
}

TEST(ready_retries_are_listed_by_offset) {
        _cleanup_(log_done) struct log l;
        struct job_search search = { .wanted = JOBS_READY };
        struct job_cursor at;

        log_init_fair(&l);
        fail_six(&l, 0);
        search.state = l.state;
        search.partition = partition_of(&l);
        search.group = the_group(&l);
        for (uint64_t i = 0; i < 10; i += 1 + (i == 5)) {
                ASSERT_TRUE(job_search_next(&search, &at));
                ASSERT_EQ(at.offset, i);
        }
        ASSERT_FALSE(job_search_next(&search, &at));
}

TEST(a_fifo_message_that_is_given_back_again_and_again_starves_no_other_key) {
        _cleanup_(log_done) struct log l;
        unsigned n_returns = 0;

        log_init_fair(&l);
        produce(&l, 12, 0, 0);
        queue_write_rules(&l.body,
                          PARTITION,
                          &(struct queue_rules){ 30000, QUEUE_TRIES_UNLIMITED, true, true, true });
        group_write_join(&l.body,
                         &(struct group_join){ .group = QUEUE_GROUP,
                                               .partition_id = PARTITION,
                                               .member = 1,
                                               .name = QUEUE_MEMBER_PREFIX,
                                               .window = 1 });
        apply_body(&l, ENTRY_GROUP);
        group_write_admit_runs(&l.body,
                               groups_find(&l.state->groups, PARTITION, QUEUE_GROUP),
                               0,
                               (const uint64_t[]){ 1, 1, 2, 3, 2, 3, 2, 3, 2, 3, 2, 3 },
                               12);
        apply_body(&l, ENTRY_GROUP);
        for (uint64_t next = 2; next < 12; reload(&l)) {
                const struct group *g = groups_find(&l.state->groups, PARTITION, QUEUE_GROUP);
                const struct lease *x =
                        CONTAINER_OF(map_first(&g->leases), struct lease, by_offset);

                ASSERT_EQ(x->first, x->first == 0 ? 0 : next++);
                n_returns += x->first == 0;
                ASSERT_LT(n_returns, 20);
                write_settle(&l,
                             g,
                             (struct group_settle){ .outcome = x->first == 0 ? OUTCOME_ABANDON
                                                                             : OUTCOME_ACK,
                                                    .first = x->first,
                                                    .last = x->first,
                                                    .delivery = x->delivery });
                apply_body(&l, ENTRY_GROUP);
        }
        ASSERT_GT(n_returns, 10);
}

TEST(a_retry_waits_for_its_key) {
        _cleanup_(log_done) struct log l;

        log_init_fair(&l);
        produce(&l, 2, 0, 0);
        start_group(&l, 2, 2);
        admit_keys(&l, 0, 1);
        settle(&l, 0, OUTCOME_NACK, 200);
        settle(&l, 1, OUTCOME_NACK, 100);
        start_group(&l, 2, 1);
        tick(&l, 100);
        ASSERT_EQ(the_group(&l)->n_leased, 0);
        reload(&l);
        tick(&l, 100);
        settle(&l, only_leased(&l), OUTCOME_ACK, 0);
        ASSERT_EQ(only_leased(&l), 1);
}

/* Fails every message below @end as soon as it is leased, each with a due time of its own. */
static void fail_all(struct log *l, uint64_t end, uint64_t n_keys) {
        for (uint64_t at = 0; at < end;) {
                admit_keys(l, 0, n_keys);
                ASSERT_TRUE(group_lease(the_group(l), at));
                for (; at < end && group_lease(the_group(l), at); at++)
                        write_outcome(l, at, OUTCOME_NACK, 1000 + at % 7);
                apply_body(l, ENTRY_GROUP);
        }
}

TEST(keys_in_back_off_and_their_queues_do_not_block_another_key) {
        const uint32_t n_keys = 70000;
        _cleanup_(log_done) struct log l;

        log_init_fair(&l);
        produce(&l, 2 * n_keys, 0, 0);
        start_group(&l, 2000, 1);
        fail_all(&l, n_keys, n_keys);
        admit_keys(&l, 0, n_keys);
        produce(&l, 1, 0, 0);
        admit_keys(&l, 0, UINT32_MAX);
        ASSERT_EQ(only_leased(&l), 2 * n_keys);
}

TEST(retries_that_fall_due_together_become_ready_in_small_steps) {
        const uint32_t n = 20000;
        _cleanup_(log_done) struct log l;

        log_init_fair(&l);
        produce(&l, n, 0, 0);
        start_group(&l, 1000, 0);
        fail_all(&l, n, 1);
        start_group(&l, 0, 0);
        for (unsigned i = 1; groups_due_ms(&l.state->groups) != INT64_MAX; i++) {
                tick(&l, 2000);
                ASSERT_LT(the_group(&l)->n_waiting[WAITING_READY], i * 2500);
                ASSERT_LT(i, 20);
        }
        ASSERT_EQ(the_group(&l)->n_waiting[WAITING_READY], n);
        reload(&l);
}

static void join_confirming(struct log *l, uint32_t tries, uint32_t from) {
        group_write_join(&l->body,
                         &(struct group_join){ .group = "g",
                                               .partition_id = PARTITION,
                                               .member = 1,
                                               .name = "m",
                                               .window = 4,
                                               .settings.tries = tries });
        group_write_confirms(&l->body, "g", PARTITION, 1, from);
        apply_body(l, ENTRY_GROUP);
}

static struct group_settle token_of(const struct log *l, uint64_t offset) {
        return (struct group_settle){ .group_id = the_group(l)->id,
                                      .first = offset,
                                      .delivery = group_lease(the_group(l), offset)->delivery,
                                      .delay_ms = 1000 };
}

static void begin(struct log *l, uint64_t offset) {
        const struct group_settle token = token_of(l, offset);

        ASSERT_TRUE(lease_awaits_start(group_lease(the_group(l), offset)));
        group_write_begin(&l->body, &token);
        apply_body(l, ENTRY_GROUP);
        reload(l);
}

static void lose_member(struct log *l) {
        group_write_leave(&l->body, the_group(l)->id, 1, LEAVE_GONE);
        apply_body(l, ENTRY_GROUP);
}

static bool is_dying(const struct log *l, uint64_t offset) {
        const struct waiting *w = group_waiting(the_group(l), offset);

        return w && w->state == WAITING_DYING;
}

TEST(only_the_started_jobs_of_a_lost_member_lose_their_last_attempt) {
        for (unsigned is_held = 0; is_held < 2; is_held++) {
                _cleanup_(log_done) struct log l;

                log_init_fair(&l);
                produce(&l, 4, 0, 0);
                join_confirming(&l, 1, UINT32_MAX);
                for (uint64_t i = 0; is_held && i < 4; i++) {
                        const struct group_settle token = token_of(&l, i);

                        group_write_hold(&l.body, &token, 1);
                        apply_body(&l, ENTRY_GROUP);
                }
                begin(&l, 1);
                begin(&l, 2);
                lose_member(&l);
                l.time_ms += 1000;
                for (uint64_t i = 0; is_held && i < 4; i++)
                        settle(&l, i, OUTCOME_LAPSE, 0);
                for (uint64_t i = 0; i < 4; i++) {
                        ASSERT_EQ(is_dying(&l, i), i == 1 || i == 2);
                        ASSERT_EQ(group_waiting(the_group(&l), i)->n_failures, is_dying(&l, i));
                }
        }
}

TEST(a_job_that_kills_its_workers_ends_and_the_next_one_keeps_its_attempts) {
        _cleanup_(log_done) struct log l;

        log_init_fair(&l);
        produce(&l, 2, 0, 0);
        for (unsigned attempt = 1; attempt <= 3; attempt++) {
                join_confirming(&l, 3, 2);
                if (attempt > 1)
                        begin(&l, 0);
                lose_member(&l);
                ASSERT_EQ(is_dying(&l, 0), attempt == 3);
        }
        ASSERT_EQ(group_waiting(the_group(&l), 1)->n_failures, 0);
}

TEST(a_declined_job_keeps_its_attempts_and_its_key_and_is_reported) {
        _cleanup_(log_done) struct log l;

        log_init_fair(&l);
        produce(&l, 2, 0, 0);
        start_group(&l, 2, 1);
        admit_keys(&l, 0, 1);
        for (unsigned i = 1; i <= DECLINES_REPORTED; i++) {
                settle(&l, 0, OUTCOME_DECLINE, 100);
                reload(&l);
                ASSERT_EQ(the_group(&l)->n_leased, 0);
                ASSERT_EQ(l.state->groups.n_unknown, i == DECLINES_REPORTED);
                tick(&l, 100);
                ASSERT_EQ(group_lease(the_group(&l), 0)->n_failures, 0);
        }
}

TEST(a_snoozed_job_is_never_reported_as_unknown) {
        _cleanup_(log_done) struct log l;

        log_init_fair(&l);
        produce(&l, 2, 0, 0);
        start_group(&l, 2, 1);
        admit_keys(&l, 0, 1);
        for (unsigned i = 1; i <= DECLINES_REPORTED; i++) {
                settle(&l, 0, OUTCOME_SNOOZE, 100);
                ASSERT_EQ(l.state->groups.n_unknown, 0);
                tick(&l, 100);
        }
}

/* ---- Fair turns ---- */

static void log_init_turns(struct log *l, uint32_t per_key) {
        log_init_fair(l);
        group_write_limits(
                &l->body,
                "g",
                &(struct group_rules){ .per_key = per_key, .tries = 100, .fair = FAIR_ON });
        (void) start_group(l, 0, 0);
}

/* Admits what the leader would. The key changes after @run messages, and repeats after @n_keys. */
static void read_ahead(struct log *l, uint64_t run, uint64_t n_keys) {
        static uint64_t hashes[16384];

        for (uint64_t n; (n = group_keys_n_wanted(the_group(l), 0)) > 0;) {
                const uint64_t first = offsets_next(group_keys_unread(the_group(l), 0), 0);

                n = MIN(n, ELEMENTSOF(hashes));
                for (size_t i = 0; i < n; i++)
                        hashes[i] = 1 + (first + i) / run % n_keys;
                group_write_admit_runs(&l->body, the_group(l), first, hashes, n);
                apply_body(l, ENTRY_GROUP);
        }
}

static struct lease *lowest_lease(const struct log *l) {
        ASSERT_GT(the_group(l)->n_leased, 0);
        return CONTAINER_OF(map_first(&the_group(l)->leases), struct lease, by_offset);
}

TEST(keys_take_turns) {
        /* The key "-" is none. Each step is the expected offset and its outcome: done (.), retry (!), long back-off (z) or released (<). */
        static const struct {
                uint32_t per_key;
                const char *keys, *steps;
        } cases[] = {
                { 0, "aaaabbc", "0.4.6.1.5.2.3." },
                { 1, "aaaabbc", "0.4.6.1.5.2.3." },
                { 2, "---aab", "0.3.5.1.4.2." },
                { 0, "aaabb", "0.3<3<3.1.4.2." },
                { 0, "aaaaaaaaaa", "0z1z2z3z4z5z6z7z8z9." },
                { 1, "aabb", "0z2.3." },
                { 0, "aaabbb", "0!3.1!4.0!2.5.1.0." },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                _cleanup_(log_done) struct log l;

                log_init_turns(&l, cases[i].per_key);
                produce(&l, (uint32_t) strlen(cases[i].keys), 0, 0);
                for (size_t k = 0; cases[i].keys[k]; k++)
                        group_write_admit_runs(&l.body,
                                               the_group(&l),
                                               k,
                                               &(uint64_t){ (uint64_t) (cases[i].keys[k] - '-') },
                                               1);
                (void) start_group(&l, 1, 0);
                for (const char *s = cases[i].steps; *s; s += 2) {
                        reload(&l);
                        ASSERT_EQ(lowest_lease(&l)->first, s[0] - '0');
                        l.time_ms++;
                        settle(&l,
                               lowest_lease(&l)->first,
                               s[1] == '.'   ? OUTCOME_ACK
                               : s[1] == '<' ? OUTCOME_RELEASE
                                             : OUTCOME_NACK,
                               s[1] == 'z' ? 1000 : 1);
                }
                ASSERT_EQ(the_group(&l)->n_leased, 0);
        }
}

TEST(a_checkpoint_whose_first_lane_has_had_its_turn_is_rejected) {
        /* The turns taken in advance, and the offsets. */
        static const uint8_t lane[] = { 0, 0, 1, 2, 3, 4, 5 };
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        _cleanup_(state_freep) struct state *s = NULL;
        _cleanup_(log_done) struct log l;
        uint8_t *n_advance;

        log_init_turns(&l, 0);
        produce(&l, 6, 0, 0);
        read_ahead(&l, 1, 1);
        ASSERT_OK(state_encode(l.state, &w));
        n_advance = memmem(w.data, w.size, lane, sizeof(lane));
        ASSERT_TRUE(n_advance);
        *n_advance = 1;
        ASSERT_OK(state_new(&s));
        ASSERT_EQ(state_decode(s, w.data, w.size), -EBADMSG);
}

/* Key 1 has the even offsets, and never finishes a job. */
TEST(a_slow_key_gets_half_of_the_workers_only_after_the_switch) {
        for (unsigned counts = 0; counts < 2; counts++) {
                _cleanup_(log_done) struct log l;
                uint64_t quick = 1;

                log_init_turns(&l, 0);
                produce(&l, 100, 0, 0);
                read_ahead(&l, 1, 2);
                (void) start_group(&l, 6, 0);
                if (counts) {
                        group_write_count_running(&l.body, the_group(&l));
                        apply_body(&l, ENTRY_GROUP);
                }
                for (; group_lease(the_group(&l), quick); quick += 2) {
                        ASSERT_TRUE(!counts || quick > 90 || !group_lease(the_group(&l), 6));
                        settle(&l, quick, OUTCOME_ACK, 0);
                        reload(&l);
                }
                ASSERT_EQ(quick, counts ? 101 : 11);
                ASSERT_EQ(the_group(&l)->n_leased, 6);
        }
}

TEST(a_lone_key_fills_a_window_and_its_million_do_not_delay_the_next_key) {
        _cleanup_(log_done) struct log l;

        log_init_turns(&l, 0);
        produce(&l, 1000000, 0, 0);
        read_ahead(&l, 1000000, 2);
        ASSERT_LT(l.state->groups.n_admitted, 20);
        ASSERT_EQ(start_group(&l, 1000, 0)->leases.n_nodes, 1);
        ASSERT_EQ(the_group(&l)->n_leased, 1000);
        ASSERT_EQ(group_keys_n_blocked(the_group(&l)), 0);
        produce(&l, 1, 0, 0);
        read_ahead(&l, 1000000, 2);
        write_join(&l, "g", 2, 2);
        apply_body(&l, ENTRY_GROUP);
        ASSERT_TRUE(group_lease(the_group(&l), 1000000));
}

TEST(a_thousand_keys_get_equal_shares_of_a_large_window) {
        for (unsigned variant = 0; variant < 4; variant++) {
                const uint64_t run = variant % 2 ? 1000 : 1;
                _cleanup_(log_done) struct log l;
                unsigned n_leased[1000] = {};

                log_init_turns(&l, 0);
                produce(&l, 1000000, 0, 0);
                read_ahead(&l, run, 1000);
                if (variant >= 2)
                        group_write_count_running(&l.body, the_group(&l));
                (void) start_group(&l, 50000, 0);
                reload(&l);
                MAP_FOREACH(&the_group(&l)->leases, n) {
                        const struct lease *x = CONTAINER_OF(n, struct lease, by_offset);

                        for (uint64_t at = x->first; at <= x->last; at++)
                                n_leased[at / run % 1000]++;
                }
                for (size_t i = 0; i < 1000; i++)
                        ASSERT_TRUE(n_leased[i] >= 42 && n_leased[i] <= 58);
                ASSERT_LT(the_group(&l)->leases.n_nodes, 10000);
        }
}

TEST(corrupt_turns_are_rejected_or_can_be_leased) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        _cleanup_(log_done) struct log l;
        unsigned n_rejected = 0;

        log_init_turns(&l, 0);
        produce(&l, 30, 0, 0);
        read_ahead(&l, 1, 3);
        group_turns_encode(l.state, &w);
        for (size_t bit = 0; bit < 8 * w.size; bit++) {
                _cleanup_(log_done) struct log other;
                struct byte_reader b;

                log_init_turns(&other, 0);
                produce(&other, 30, 0, 0);
                group_keys_free(the_group(&other));
                w.data[bit / 8] ^= 1u << bit % 8;
                byte_reader_init(&b, w.data, w.size);
                if (group_turns_decode(other.state, &b) < 0)
                        n_rejected++;
                else {
                        (void) start_group(&other, 30, 0);
                        ASSERT_EQ(group_keys_n_leasable(the_group(&other)), 0);
                }
                w.data[bit / 8] ^= 1u << bit % 8;
        }
        ASSERT_GT(n_rejected, 7 * w.size);
}

TEST(ten_million_keys_take_bounded_memory) {
        _cleanup_(log_done) struct log l;

        log_init_turns(&l, 0);
        produce(&l, 10000000, 0, 0);
        read_ahead(&l, 1, 10000000);
        ASSERT_EQ(l.state->groups.n_admitted, GROUP_ADMITTED_MAX);
        ASSERT_FALSE(group_keys_are_stalled(the_group(&l)));
}
