/* SPDX-License-Identifier: Apache-2.0 */

/* What time it is for a cluster, one of whose nodes has another clock than the others. */

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define YEAR_MS (INT64_C(365) * 24 * 3600 * 1000)
#define MINUTE_MS INT64_C(60000)
#define VALUE_BYTES 100000u
#define N_MESSAGES 50u

static void
connect_to(struct cluster_fixture *f, const struct sim_server *s, struct broker_client *c) {
        f->address = (struct address){ .host = (char *) s->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &f->wire);
}

static void wait_for_leaders(struct cluster_fixture *f) {
        const usec_t until = sim_world_now(f->world) + USEC_PER_MINUTE;

        while (!cluster_fixture_leader(f, SHARD_METADATA) ||
               !cluster_fixture_leader(f, SHARD_FIRST)) {
                ASSERT_LT(sim_world_now(f->world), until);
                cluster_fixture_run(f, 10 * USEC_PER_MSEC);
        }
}

/* Messages stay for a week; a segment is soon full, and soon in a checkpoint. */
static void begin(struct cluster_fixture *f, uint64_t seed) {
        cluster_fixture_init(f, seed);
        wait_for_leaders(f);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                struct sim_server *s = f->servers + i;

                s->config.log_max_age_usec = 7 * 24 * 60 * USEC_PER_MINUTE;
                s->config.segment_bytes = SEGMENT_BYTES_MIN;
                s->config.checkpoint_bytes = SEGMENT_BYTES_MIN;
                sim_server_end(s, /* power_cut= */ false, USEC_PER_MSEC);
        }
        cluster_fixture_run(f, USEC_PER_SEC);
        wait_for_leaders(f);
}

static void let_lead(struct cluster_fixture *f, const struct sim_server *s) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;

        m.shard = SHARD_FIRST;
        m.to_node_id = s->number;
        while (cluster_fixture_leader(f, SHARD_FIRST) != s) {
                struct broker_client c;

                ASSERT_LT(sim_world_now(f->world), 10 * USEC_PER_MINUTE);
                wait_for_leaders(f);
                connect_to(f, cluster_fixture_leader(f, SHARD_METADATA), &c);
                broker_reply_free(broker_client_wait(
                        &c, broker_client_send(&c, FRAME_TRANSFER_LEADER, &m, NULL, 0, NULL, 0)));
                broker_client_end(&c);
                cluster_fixture_run(f, USEC_PER_SEC);
        }
}

static int64_t log_time_ms(struct cluster_fixture *f) {
        return broker_find_shard(cluster_fixture_leader(f, SHARD_FIRST)->broker, SHARD_FIRST)
                ->state->time_ms;
}

/* Its process begins with that clock: so there is no jump to be seen. */
static void lead_with_another_clock(int64_t ahead_ms) {
        struct sim_server *right, *wrong;
        struct cluster_fixture f;
        struct broker_client c;
        enum drmq_error error;
        int64_t now_ms;
        uint64_t id;

        begin(&f, 1);
        right = cluster_fixture_leader(&f, SHARD_FIRST);
        wrong = f.servers + right->number % CLUSTER_FIXTURE_NODES;
        connect_to(&f, right, &c);
        id = broker_client_topic(&c, "a", 1);
        for (unsigned i = 0; i < N_MESSAGES; i++)
                (void) broker_client_produce(&c, id, 1, VALUE_BYTES);
        broker_client_end(&c);

        sim_server_shift_wall(wrong, ahead_ms);
        sim_server_end(wrong, /* power_cut= */ false, USEC_PER_MSEC);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        let_lead(&f, wrong);
        connect_to(&f, wrong, &c);
        (void) broker_client_produce(&c, id, 1, VALUE_BYTES);
        cluster_fixture_run(&f, 3 * USEC_PER_MINUTE);

        /* Nothing has become old, and no time has passed but that. */
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) == wrong);
        ASSERT_EQ(
                broker_client_offset(&c, id, DRMQ__PROTO__OFFSET_KIND__OFFSET_BEGINNING, 0, &error),
                0);
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 1, VALUE_BYTES);
        now_ms = io_wall_ms(sim_process_io(right->process));
        ASSERT_LT(log_time_ms(&f), now_ms + MINUTE_MS);
        ASSERT_GT(log_time_ms(&f), now_ms - MINUTE_MS);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}

TEST(a_leader_whose_clock_is_a_year_ahead_makes_nothing_old, .timeout_sec = 60) {
        lead_with_another_clock(YEAR_MS);
}

TEST(a_leader_whose_clock_is_a_year_behind_stops_no_time, .timeout_sec = 60) {
        lead_with_another_clock(-YEAR_MS);
}

TEST(a_founder_whose_clock_is_a_year_ahead_begins_no_log_there, .timeout_sec = 60) {
        struct cluster_fixture f;
        int64_t now_ms;

        cluster_fixture_init(&f, 1);
        sim_server_shift_wall(f.servers, YEAR_MS); /* the lowest id founds; it has not asked yet */
        wait_for_leaders(&f);
        now_ms = io_wall_ms(sim_process_io(f.servers[1].process));
        ASSERT_LT(log_time_ms(&f), now_ms + MINUTE_MS);
        ASSERT_GT(log_time_ms(&f), now_ms - MINUTE_MS);
        cluster_fixture_done(&f);
}

/* ---- The clock by itself ---- */

struct alone {
        struct sim_trace trace;
        struct sim_world *world;
        struct sim_disk *disk;
        struct sim_process *process;
        struct io *io;
        struct clock clock;
};

static void on_crash(void *userdata) {
        (void) userdata;
        ASSERT_TRUE(false);
}

static void alone_init(struct alone *a) {
        *a = (struct alone){};
        sim_trace_init(&a->trace, /* is_hashed= */ false, /* is_printed= */ false);
        ASSERT_OK(sim_world_new(1, &a->trace, &a->world));
        ASSERT_OK(sim_disk_new(1, &a->disk));
        ASSERT_OK(sim_process_new(a->world, "node", a->disk, on_crash, NULL, &a->process));
        a->io = sim_process_io(a->process);
        clock_init(&a->clock, a->io, /* tracer= */ NULL);
}

static void alone_done(struct alone *a) {
        a->process = sim_process_free(a->process);
        a->disk = sim_disk_free(a->disk);
        a->world = sim_world_free(a->world);
}

static void hear(struct alone *a, uint64_t node_id, int64_t ahead_ms) {
        clock_hear(&a->clock, node_id, io_wall_ms(a->io) + ahead_ms);
}

static int64_t ahead(struct alone *a) {
        return clock_now_ms(&a->clock) - io_wall_ms(a->io);
}

TEST(a_minority_of_wrong_clocks_moves_nothing) {
        struct alone a;

        alone_init(&a);
        hear(&a, 2, YEAR_MS);
        hear(&a, 3, 2000);
        ASSERT_EQ(ahead(&a), 0); /* ours is near enough */
        hear(&a, 4, 3000);
        hear(&a, 5, -YEAR_MS);
        ASSERT_EQ(ahead(&a), 0);

        /* ours is the wrong one */
        sim_process_shift_wall(a.process, YEAR_MS);
        ASSERT_EQ(ahead(&a), 3000 - YEAR_MS);
        sim_process_shift_wall(a.process, -2 * YEAR_MS);
        ASSERT_EQ(ahead(&a), 2000 + YEAR_MS);
        alone_done(&a);
}

TEST(of_two_clocks_the_one_that_is_behind_counts) {
        struct alone a;

        alone_init(&a);
        hear(&a, 2, YEAR_MS);
        ASSERT_EQ(ahead(&a), 0);
        hear(&a, 2, -YEAR_MS);
        ASSERT_EQ(ahead(&a), -YEAR_MS);
        alone_done(&a);
}

TEST(it_is_sure_of_itself_where_somebody_else_was_heard_or_nobody_is_there) {
        struct alone a;

        alone_init(&a);
        ASSERT_FALSE(clock_is_sure(&a.clock));
        ASSERT_EQ(ahead(&a), 0);
        clock_set_alone(&a.clock, true);
        ASSERT_TRUE(clock_is_sure(&a.clock));
        clock_set_alone(&a.clock, false);
        clock_hear(&a.clock, 2, 0); /* it did not say */
        clock_hear(&a.clock, 2, -5);
        clock_hear(&a.clock, 2, INT64_MAX);
        ASSERT_FALSE(clock_is_sure(&a.clock));
        hear(&a, 2, 0);
        ASSERT_TRUE(clock_is_sure(&a.clock));

        /* what was heard long ago does not count any more */
        ASSERT_FALSE(sim_world_step(a.world, CLOCK_HEARD_USEC + 1));
        ASSERT_FALSE(clock_is_sure(&a.clock));
        alone_done(&a);
}

TEST(there_is_room_for_those_who_came_in_place_of_others) {
        struct alone a;

        alone_init(&a);
        for (uint64_t i = 0; i < 2 * CLOCK_NODES_MAX; i++)
                hear(&a, i + 2, -YEAR_MS);
        ASSERT_EQ(a.clock.n_nodes, CLOCK_NODES_MAX);
        ASSERT_EQ(ahead(&a), -YEAR_MS);
        ASSERT_FALSE(sim_world_step(a.world, CLOCK_HEARD_USEC + 1));
        ASSERT_EQ(ahead(&a), 0);
        hear(&a, 1000, -YEAR_MS);
        ASSERT_EQ(ahead(&a), -YEAR_MS);
        alone_done(&a);
}

static void count_record(void *userdata, _unused_ const struct log_record *record) {
        ++*(unsigned *) userdata;
}

TEST(a_single_node_logs_each_jump_of_its_clock_once) {
        static const int64_t shifts[] = { 0, 2000, YEAR_MS, 0, -YEAR_MS, 0 };
        static const unsigned expected[] = { 0, 0, 1, 1, 2, 2 };
        unsigned n_records = 0;
        const struct tracer tracer = { .emit = count_record, .userdata = &n_records };
        struct alone a;

        alone_init(&a);
        clock_init(&a.clock, a.io, &tracer);
        clock_set_alone(&a.clock, true);
        for (size_t i = 0; i < ELEMENTSOF(shifts); i++) {
                sim_process_shift_wall(a.process, shifts[i]);
                clock_watch(&a.clock, io_now(a.io), io_wall_ms(a.io));
                ASSERT_EQ(n_records, expected[i]);
        }
        alone_done(&a);
}
