/* SPDX-License-Identifier: Apache-2.0 */
/* The records of jobs with ids: their cost, how long they last, and their encoding. */
#include "state/groups/leases/attempts.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/job-ids-internal.h"

#include "base/random.h"
#include "batch/builder.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/jobs/replacements.h"
#include "state/state.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define JOBS 1u
#define LETTERS 2u

struct world {
        struct state *state;
        struct state *twin; /* if set, it applies the same entries, but never restarts */
        struct byte_writer body;
        int64_t time_ms;
};

static void apply(struct world *w, struct entry e) {
        e.index = w->state->index + 1;
        e.term = 1;
        e.append_time_ms = w->time_ms;
        ASSERT_OK(state_apply(w->state, &e));
        if (w->twin)
                ASSERT_OK(state_apply(w->twin, &e));
}

static void apply_body(struct world *w, enum entry_kind kind) {
        apply(w,
              (struct entry){
                      .kind = kind, .body = w->body.data, .body_bytes = (uint32_t) w->body.size });
        byte_writer_done(&w->body);
}

static void world_done(struct world *w) {
        state_free(w->state);
        state_free(w->twin);
}

static struct job_key key_of(uint64_t id) {
        return (struct job_key){ (id + 1) * UINT64_C(0x9e3779b97f4a7c15), (uint32_t) id, 7 };
}

/* Returns the first offset. */
static uint64_t produce(struct world *w, uint64_t partition_id, unsigned n) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, n, 1);
        const struct partition *p = state_partition(w->state, partition_id);
        struct entry_slice slice = { .partition_id = partition_id,
                                     .base_offset = p ? p->next_offset : 0,
                                     .batch = batch.data,
                                     .batch_bytes = (uint32_t) batch.size };

        apply(w, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice });
        return slice.base_offset;
}

/* The id of each job is its offset. */
static void send_jobs(struct world *w, unsigned n) {
        const uint64_t first = produce(w, JOBS, n);

        for (uint64_t at = first; at < first + n; at++) {
                const struct job_key key = key_of(at);

                job_write_id(&w->body, JOBS, at, &key, "task", 4);
        }
        apply_body(w, ENTRY_GROUP);
}

static void join(struct world *w, uint32_t window) {
        group_write_join(&w->body,
                         &(struct group_join){ .group = "g",
                                               .partition_id = JOBS,
                                               .member = 7,
                                               .name = "m",
                                               .window = window });
        apply_body(w, ENTRY_GROUP);
}

static void settle(struct world *w, enum group_outcome outcome, uint64_t first, uint64_t last) {
        group_write_settle(&w->body,
                           &(struct group_settle){ outcome, 1, 0, first, last, .delivery = 1 });
        apply_body(w, ENTRY_GROUP);
}

static void trim(struct world *w, uint64_t partition_id, uint64_t below) {
        const uint64_t fields[] = { ADMIN_LOG_START, 0, 1, partition_id, below };

        for (size_t i = 0; i < ELEMENTSOF(fields); i++)
                byte_writer_uleb(&w->body, fields[i]);
        apply_body(w, ENTRY_ADMIN);
}

/* Lets the sweep go over all records, and replaces the state with that of its checkpoint. */
static void pass_time(struct world *w, int64_t ms) {
        _cleanup_(byte_writer_done) struct byte_writer bytes = {}, again = {};
        struct state *s;

        w->time_ms += ms;
        for (uint64_t n = 2 + w->state->groups.ids.n_records; n > 0; n--)
                apply(w, (struct entry){ .kind = ENTRY_CHECKPOINT_MARK });
        ASSERT_OK(state_encode(w->state, &bytes));
        ASSERT_OK(state_new(&s));
        ASSERT_OK(state_decode(s, bytes.data, bytes.size));
        ASSERT_OK(state_encode(w->twin ?: s, &again));
        ASSERT_EQ(again.size, bytes.size);
        ASSERT_MEM(again.data, bytes.data, bytes.size);
        s->index = w->state->index;
        s->time_ms = w->state->time_ms;
        state_free(w->state);
        w->state = s;
}

static bool is_found(const struct world *w, uint64_t id) {
        const struct job_key key = key_of(id);

        return job_record_find(&w->state->groups.ids, JOBS, &key, /* any_sender= */ true);
}

static struct world world_new(uint64_t window) {
        struct world w = { .time_ms = 1000 };

        ASSERT_OK(state_new(&w.state));
        key_window_write(&w.body, &(struct key_window){ window, 60000, 1 });
        apply_body(&w, ENTRY_GROUP);
        return w;
}

TEST(a_waiting_job_takes_under_100_bytes_and_one_without_an_id_none) {
        _cleanup_(world_done) struct world w = world_new(10);
        const struct job_table *t;

        join(&w, 0);
        (void) produce(&w, JOBS, 100);
        ASSERT_TRUE(!job_ids_are_used(w.state));
        for (unsigned i = 0; i < 20; i++)
                send_jobs(&w, 1000);
        t = job_table_find(&w.state->groups.ids, JOBS);
        /* A block has room for 64 items, and about one more in overhead. */
        ASSERT_TRUE(((t->records.index->n_items + 1) * 66 * t->records.item_size +
                     (t->index.index->n_items + 1) * 70 * t->index.item_size) /
                            20000 <
                    80);
        pass_time(&w, 3600000);
        for (unsigned i = 100; i < 20100; i++)
                ASSERT_TRUE(is_found(&w, i));
}

TEST(a_record_lasts_as_long_as_the_result_the_letter_or_the_retry) {
        _cleanup_(world_done) struct world w = world_new(10);
        struct group *g;

        send_jobs(&w, 4);
        join(&w, 10);
        (void) produce(&w, LETTERS, 2);
        g = groups_find_id(&w.state->groups, 1);
        job_write_result(&w.body, g, 1, 500000);
        job_write_letter(&w.body, g, 2, LETTERS, 0);
        job_write_letter(&w.body, g, 3, LETTERS, 1);
        settle(&w, OUTCOME_ACK, 0, 3);
        trim(&w, JOBS, 4);
        pass_time(&w, 1000);
        ASSERT_TRUE(is_found(&w, 0));
        pass_time(&w, 100000);
        for (uint64_t id = 0; id < 4; id++)
                ASSERT_EQ(is_found(&w, id), id > 0);

        for (uint64_t at = 3; at < 5; at++) {
                job_write_link(&w.body, JOBS, at, produce(&w, JOBS, 1), "g", /* decides= */ true);
                apply_body(&w, ENTRY_GROUP);
        }
        trim(&w, LETTERS, 2);
        trim(&w, JOBS, 5);
        pass_time(&w, 500000);
        ASSERT_TRUE(!is_found(&w, 1) && !is_found(&w, 2) && is_found(&w, 3));
        for (uint64_t at = 3; at < 6; at++) {
                ASSERT_EQ(job_first_offset(&w.state->groups, JOBS, at, "g"), 3u);
                ASSERT_EQ(job_last_offset(&w.state->groups, JOBS, at, NULL), 5u);
                ASSERT_EQ(job_last_offset(&w.state->groups, JOBS, at, "other"), at);
        }

        settle(&w, OUTCOME_ACK, 5, 5);
        trim(&w, JOBS, 6);
        pass_time(&w, 100000);
        ASSERT_TRUE(!job_ids_are_used(w.state));
        ASSERT_EQ(w.state->groups.ids.names.n_nodes, 0u);
}

TEST(a_stream_keeps_only_its_newest_ids) {
        _cleanup_(world_done) struct world w = world_new(10);

        for (unsigned i = 0; i < 100; i++) {
                send_jobs(&w, 20);
                ASSERT_TRUE(w.state->groups.ids.n_records < 200);
        }
        ASSERT_TRUE(!is_found(&w, 0) && is_found(&w, 1900) && is_found(&w, 1999));
}

TEST(idle_queues_lend_their_share_and_the_oldest_ids_go_first) {
        _cleanup_(world_done) struct world w = world_new(10);
        const struct job_key key = key_of(0);
        const uint64_t idle = 100;

        job_write_rules(&w.body, &w.state->groups.ids);
        apply_body(&w, ENTRY_GROUP);
        for (uint64_t id = idle; id < idle + 30; id++) {
                job_write_id(&w.body, id, produce(&w, id, 1), &key, NULL, 0);
                apply_body(&w, ENTRY_GROUP);
                if (id == idle)
                        continue;
                group_write_join(&w.body,
                                 &(struct group_join){ .group = "g",
                                                       .partition_id = id,
                                                       .offset = 1,
                                                       .member = 7,
                                                       .name = "m" });
                apply_body(&w, ENTRY_GROUP);
        }
        for (uint64_t n = 10; n <= 400; n += 10) {
                w.time_ms++;
                send_jobs(&w, 10);
                pass_time(&w, 1);
                for (uint64_t id = n - MIN(n, UINT64_C(100)); id < n; id++)
                        ASSERT_TRUE(is_found(&w, id));
                ASSERT_TRUE(w.state->groups.ids.n_records <= 130);
        }
        /* Only the job that no worker has seen is left. */
        ASSERT_EQ(w.state->groups.ids.tables.n_nodes, 2u);
        ASSERT_TRUE(job_record_at(&w.state->groups.ids, idle, 0));
}

TEST(every_job_after_the_horizon_is_found) {
        _cleanup_(world_done) struct world w = world_new(10);
        uint64_t horizon_ms;

        for (unsigned i = 0; i < 30; i++) {
                send_jobs(&w, 20);
                pass_time(&w, 1);
                if (i == 2)
                        ASSERT_EQ(job_ids_horizon_ms(w.state, JOBS), 0u);
        }
        horizon_ms = job_ids_horizon_ms(w.state, JOBS);
        for (uint64_t i = 0; i < 30; i++)
                ASSERT_EQ(is_found(&w, 20 * i), 1000 + i > horizon_ms);
        ASSERT_TRUE(horizon_ms > 1000);
        ASSERT_EQ(job_ids_horizon_ms(w.state, LETTERS), 0u);

        /* From now on, the leader may store jobs without records, in any partition. */
        join(&w, 0);
        send_jobs(&w, 600);
        pass_time(&w, 1);
        ASSERT_EQ(job_ids_horizon_ms(w.state, LETTERS), (uint64_t) w.time_ms);
}

TEST(corrupt_records_are_rejected_or_leave_a_valid_state) {
        _cleanup_(world_done) struct world w = world_new(10);
        _cleanup_(byte_writer_done) struct byte_writer records = {};
        struct random random;

        random_init(&random, 1);
        send_jobs(&w, 4);
        join(&w, 2);
        job_records_list(&w.state->groups.ids,
                         &(struct job_listing){ .partition_id = JOBS, .end = 4 },
                         &records);
        ASSERT_OK(job_records_check(records.data, records.size));
        for (unsigned i = 0; i < 2000; i++) {
                _cleanup_(mem_freep) uint8_t *copy = mem_dup(records.data, records.size);

                copy[random_below(&random, records.size)] =
                        (uint8_t) random_below(&random, i % 2 ? 5 : 256);
                if (job_records_check(copy, records.size) < 0)
                        continue;
                job_write_records(&w.body, JOBS, copy, records.size);
                apply_body(&w, ENTRY_GROUP);
                pass_time(&w, 1);
        }
}

/* ---- Replacements ---- */

#define N_IDS 4u
#define N_STEPS 250u

struct replacing {
        struct world world;
        struct random random;
        uint64_t n_groups, n_sent;
        uint64_t ids[N_STEPS], newest[N_IDS]; /* the latter is an offset plus 1 */
        bool has_run[2][N_STEPS], is_running[2][N_STEPS];
};

static void send_replacing(struct replacing *x) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, 1, 1), operations = {};
        const uint64_t id = x->ids[x->n_sent] = random_below(&x->random, N_IDS);
        struct world *w = &x->world;
        _cleanup_(builder_done) struct builder b;
        struct job_key key = key_of(id);
        struct entry_slice slices[2];

        key.sender = (uint32_t) random_below(&x->random, 2);
        job_write_id(&w->body, JOBS, x->n_sent, &key, "", 0);
        replacement_write(
                &w->body,
                JOBS,
                &(struct replacement){
                        .key.major = x->n_sent,
                        .since_ms = 1,
                        .flags = REPLACEMENT_NEW |
                                 (random_chance(&x->random, 1, 4) ? REPLACEMENT_OVERDUE : 0) });
        builder_init(&b, 1024, 1024);
        ASSERT_OK(builder_append(&b, NULL, 0, w->body.data, w->body.size, NULL, 0, w->time_ms));
        ASSERT_OK(builder_seal(&b, &SEAL_INIT, &operations));
        byte_writer_done(&w->body);
        slices[0] = (struct entry_slice){ .partition_id = JOBS,
                                          .base_offset = x->n_sent,
                                          .not_before_ms = random_chance(&x->random, 1, 3)
                                                                   ? w->time_ms + 5000
                                                                   : 0,
                                          .priority = (uint8_t) random_below(&x->random, 2),
                                          .batch = batch.data,
                                          .batch_bytes = (uint32_t) batch.size };
        slices[1] = (struct entry_slice){ .base_offset = x->n_sent,
                                          .batch = operations.data,
                                          .batch_bytes = (uint32_t) operations.size };
        x->newest[id] = ++x->n_sent;
        apply(w, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 2, .slices = slices });
}

/* The second group skips the earlier jobs, because it would also run those that the first has finished. */
static void join_next(struct replacing *x) {
        const uint64_t offset = x->n_groups * x->n_sent;

        group_write_join(&x->world.body,
                         &(struct group_join){ .group = x->n_groups++ ? "h" : "g",
                                               .partition_id = JOBS,
                                               .member = 7,
                                               .name = "m",
                                               .window = 3,
                                               .offset = offset,
                                               .settings.tries = 1000 });
}

/* Admits all keys, and ends some leases. */
static void work(struct replacing *x, enum group_outcome outcome) {
        for (uint64_t id = 1; id <= x->n_groups; id++)
                for (uint64_t at = 0; at < x->n_sent; at++) {
                        struct group *g = groups_find_id(&x->world.state->groups, id);
                        const uint64_t hash = 1 + at % 3;

                        if (job_state(g, at) == JOBS_READY && g->keys)
                                group_write_admit(&x->world.body, g, at, &hash, 1);
                        if (job_state(g, at) != JOBS_RUNNING || random_chance(&x->random, 1, 2))
                                continue;
                        x->has_run[id - 1][at] |= outcome == OUTCOME_ACK;
                        x->is_running[id - 1][at] = false;
                        group_write_settle(
                                &x->world.body,
                                &(struct group_settle){ outcome,
                                                        id,
                                                        0,
                                                        at,
                                                        at,
                                                        .delivery = group_lease(g, at)->delivery,
                                                        .delay_ms = 100 });
                }
}

static void check_replacing(struct replacing *x) {
        group_write_tick(&x->world.body);
        apply_body(&x->world, ENTRY_GROUP);
        for (uint64_t i = 0; i < x->n_groups; i++) {
                struct group *g = groups_find_id(&x->world.state->groups, i + 1);
                unsigned n_running[N_IDS] = {};

                ASSERT_TRUE(group_is_complete(g));
                for (uint64_t at = 0; at < x->n_sent; at++) {
                        const uint64_t id = x->ids[at],
                                       last = job_last_offset(g->groups, JOBS, at, g->name);

                        ASSERT_TRUE(x->ids[last] == id && (last == at || !x->has_run[i][at]));
                        if (job_state(g, at) != JOBS_RUNNING)
                                continue;
                        ASSERT_TRUE(x->is_running[i][at] || at + 1 == x->newest[id]);
                        ASSERT_EQ(++n_running[id], 1);
                        x->is_running[i][at] = true;
                }
        }
}

TEST(only_the_last_job_of_an_id_starts_and_never_beside_another) {
        for (uint64_t seed = 0; seed < 40; seed++) {
                struct replacing x = { .world = world_new(10000) };
                struct world *w = &x.world;

                w->twin = world_new(10000).state;
                random_init(&x.random, seed);
                job_write_rules(&w->body, &w->state->groups.ids);
                group_write_index_delays(&w->body);
                if (seed % 2)
                        byte_writer_bytes(
                                &w->body,
                                (uint8_t[]){ 0, GROUP_OP_INDEX_PRIORITIES, 0, GROUP_OP_FAIR },
                                4);
                group_write_limits(
                        &w->body,
                        "g",
                        &(struct group_rules){ .per_key = seed % 3, .fair = seed % 5 < 2 });
                for (unsigned step = 0; step < N_STEPS + 60; step++) {
                        check_replacing(&x);
                        if (step == seed || step == 100)
                                join_next(&x);
                        else if (step % 20 == 0)
                                pass_time(w, step % 40 ? 6000 : 31000);
                        else if (step >= N_STEPS)
                                work(&x, OUTCOME_ACK);
                        else if (random_chance(&x.random, 1, 2))
                                send_replacing(&x);
                        else if (random_chance(&x.random, 1, 4))
                                work(&x, OUTCOME_SNOOZE);
                        else
                                work(&x,
                                     (enum group_outcome) random_between(
                                             &x.random, OUTCOME_ACK, OUTCOME_NACK));
                }
                check_replacing(&x);
                for (size_t id = 0; id < N_IDS; id++)
                        ASSERT_TRUE(x.has_run[0][x.newest[id] - 1] &&
                                    x.has_run[1][x.newest[id] - 1]);
                ASSERT_EQ(w->state->groups.ids.n_overtaken, 0);
                world_done(w);
        }
}

TEST(the_text_of_an_id_lasts_as_long_as_its_record) {
        _cleanup_(world_done) struct world w = world_new(1000);
        _cleanup_(byte_writer_done) struct byte_writer items = {};
        char text[RUN_TEXT_MAX];

        send_jobs(&w, RUN_TEXT_MAX);
        for (size_t i = 0; i < RUN_TEXT_MAX; i++)
                job_id_text_encode(
                        &items, i, (struct run_text){ memset(text, (int) i, i + 1), i + 1 });
        job_id_texts_write(&w.body, JOBS, items.data, items.size);
        apply_body(&w, ENTRY_GROUP);
        trim(&w, JOBS, 50);
        pass_time(&w, 3600000);
        for (size_t i = 0; i < RUN_TEXT_MAX; i++)
                ASSERT_EQ(run_text_compare(job_id_text(&w.state->groups.ids, JOBS, i),
                                           (struct run_text){ memset(text, (int) i, i + 1),
                                                              i < 50 ? 0 : i + 1 }),
                          0);
        trim(&w, JOBS, RUN_TEXT_MAX);
        pass_time(&w, 3600000);
        ASSERT_TRUE(!job_id_texts_are_used(w.state));
}

/* ---- The history of runs ---- */

static struct world world_with_history(uint64_t max_bytes) {
        struct world w = world_new(10);

        join(&w, GROUP_WINDOW_MAX);
        group_write_confirms(&w.body, "g", JOBS, 7, 3);
        run_history_write_limits(&w.body,
                                 &(struct history_limits){ max_bytes, 86400000, 1, false });
        apply_body(&w, ENTRY_GROUP);
        return w;
}

/* Job i takes i + 1 milliseconds. */
static void run_task(struct world *w, const char *task, unsigned n, enum group_outcome outcome) {
        _cleanup_(byte_writer_done) struct byte_writer reports = {};
        const uint64_t first = produce(w, JOBS, n);
        struct run_report last = {};

        for (uint64_t i = 0; i < n; i++)
                run_report_write(&reports,
                                 &(struct run_report){ JOBS,
                                                       1,
                                                       first + i,
                                                       1,
                                                       5,
                                                       9,
                                                       (i + 1) * 1000,
                                                       .task = run_text_of(task) },
                                 &last);
        run_history_write_reports(&w->body, reports.data, reports.size);
        settle(w, outcome, first, first + n - 1);
}

static uint64_t count_runs(const struct world *w, const char *task, enum run_stream_kind kind) {
        struct map_node *n = map_find(&w->state->groups.history.series,
                                      &(struct run_key){ JOBS, "g", run_text_of(task) });
        uint64_t count = 0;

        if (!n)
                return 0;
        LIST_FOREACH(&CONTAINER_OF(n, struct run_series, by_key)->streams[kind].chunks,
                     c,
                     struct run_chunk,
                     link)
                count += c->sums.n_runs;
        return count;
}

TEST(a_flood_of_one_task_displaces_only_its_own_successes_and_age_removes_the_rest) {
        _cleanup_(world_done) struct world w = world_with_history(64 << 10);

        run_task(&w, "nightly", 3, OUTCOME_ACK);
        run_task(&w, "flood", 5, OUTCOME_REJECT);
        for (unsigned i = 0; i < 50; i++) {
                run_task(&w, "flood", 1000, OUTCOME_ACK);
                pass_time(&w, 10000);
                ASSERT_TRUE(w.state->groups.history.n_bytes <= 64 << 10);
        }
        ASSERT_EQ(count_runs(&w, "nightly", RUNS_PASSED), 3);
        ASSERT_EQ(count_runs(&w, "flood", RUNS_FAILED), 5);
        ASSERT_EQ(count_runs(&w, "flood", RUNS_SHORT_STEPS), 50005);
        ASSERT_EQ(count_runs(&w, "flood", RUNS_PASSED) + w.state->groups.history.n_dropped, 50000);
        pass_time(&w, 7200000);
        ASSERT_EQ(count_runs(&w, "flood", RUNS_SHORT_STEPS), 0);
        ASSERT_EQ(count_runs(&w, "flood", RUNS_LONG_STEPS), 50005);
        pass_time(&w, 86400000);
        ASSERT_EQ(w.state->groups.history.n_bytes, 0);
}

TEST(many_task_names_stay_within_the_limit_and_a_checkpoint_changes_nothing) {
        _cleanup_(world_done) struct world a = world_with_history(32 << 10),
                                           b = world_with_history(32 << 10);
        _cleanup_(byte_writer_done) struct byte_writer x = {}, y = {};

        for (unsigned i = 0; i < 400; i++) {
                const char task[] = { (char) ('a' + i % 26), (char) ('a' + i % 7), 0 };

                run_task(&a, task, 1 + i % 50, OUTCOME_ACK);
                run_task(&b, task, 1 + i % 50, OUTCOME_ACK);
                pass_time(&a, 0);
                a.time_ms = b.time_ms += 20000;
                ASSERT_TRUE(a.state->groups.history.n_bytes <= 32 << 10);
        }
        run_history_encode(a.state, &x);
        run_history_encode(b.state, &y);
        ASSERT_EQ(x.size, y.size);
        ASSERT_MEM(x.data, y.data, x.size);
}

TEST(the_bytes_of_a_record_never_change) {
        static const uint8_t bytes[] = { 0x80, 0x80, 0xfa, 0x01, 0,    0x3d, 1, 0,
                                         'm',  0xbc, 0x0f, 0xe8, 0x07, 5,    2 };
        _cleanup_(world_done) struct world w = world_with_history(1 << 20);
        const struct run_series *x;

        run_task(&w, "t", 1, OUTCOME_ACK);
        x = CONTAINER_OF(map_first(&w.state->groups.history.series), struct run_series, by_key);
        ASSERT_MEM(list_entry(x->streams[RUNS_PASSED].chunks.next, struct run_chunk, link)->data,
                   bytes,
                   sizeof(bytes));
}

static struct world world_with_shares(uint64_t max_bytes) {
        struct world w = world_with_history(max_bytes);

        w.twin = world_with_history(max_bytes).state;
        run_history_write_shares(&w.body);
        apply_body(&w, ENTRY_GROUP);
        return w;
}

TEST(shares_keep_the_limit_and_account_for_each_run_across_checkpoints) {
        for (uint64_t seed = 0; seed < 10; seed++) {
                _cleanup_(world_done) struct world w = world_with_shares(UINT64_C(200) << seed);
                struct random random;
                uint64_t n_runs = 0;

                random_init(&random, seed);
                for (unsigned i = 0; i < 200; i++) {
                        const unsigned n = 1 + (unsigned) random_below(&random, 60);

                        run_task(&w,
                                 (char[]){ (char) ('a' + random_below(&random, 9)), 0 },
                                 n,
                                 i % 20 ? OUTCOME_ACK : OUTCOME_REJECT);
                        n_runs += n;
                        ASSERT_LE(w.state->groups.history.n_bytes, UINT64_C(200) << seed);
                        pass_time(&w, (int64_t) random_below(&random, 400000));
                }
                for (char task[] = "a"; task[0] < 'j'; task[0]++)
                        n_runs -= count_runs(&w, task, RUNS_PASSED) +
                                  count_runs(&w, task, RUNS_FAILED);
                ASSERT_EQ(n_runs, w.state->groups.history.n_dropped);
                pass_time(&w, 90000000);
                ASSERT_EQ(w.state->groups.history.n_bytes, 0);
        }
}

TEST(names_that_occur_once_do_not_displace_the_regular_tasks_of_their_partition) {
        _cleanup_(world_done) struct world w = world_with_shares(64 << 10);

        run_task(&w, "regular", 100, OUTCOME_ACK);
        for (unsigned i = 0; i < 500; i++)
                run_task(&w,
                         (char[]){ (char) ('a' + i % 26), (char) ('a' + i / 26), 0 },
                         1,
                         OUTCOME_ACK);
        ASSERT_EQ(count_runs(&w, "regular", RUNS_PASSED), 100);
}
