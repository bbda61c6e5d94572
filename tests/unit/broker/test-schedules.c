/* SPDX-License-Identifier: Apache-2.0 */
/* Schedules on a simulated broker: what needs control of the clock or the disk. */
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"
#include "drmqd/core/service/schedules/scheduler.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/world/disk.h"

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)

struct fixture {
        struct broker_fixture node;
        struct broker_client client;
        uint64_t partition_id, n_calls;
};

static void start(struct fixture *f) {
        broker_fixture_start(&f->node);
        broker_client_connect(&f->client, &f->node);
}

static void set_up(struct fixture *f) {
        *f = (struct fixture){};
        broker_fixture_init(&f->node, 1);
        f->node.config.idle_usec = 1000 * USEC_PER_DAY;
        f->node.config.reserve_bytes = 4 << 20;
        start(f);
        f->partition_id = broker_client_topic(&f->client, "t", 1);
        broker_fixture_run(&f->node, 2 * USEC_PER_SEC);
}

static void tear_down(struct fixture *f) {
        broker_client_end(&f->client);
        broker_fixture_done(&f->node);
}

static void run_ms(struct fixture *f, uint64_t ms) {
        broker_fixture_run(&f->node, ms * USEC_PER_MSEC);
}

static const struct state *data_state(const struct fixture *f) {
        return broker_find_shard(f->node.broker, 1)->state;
}

static enum drmq_error change(struct fixture *f, enum schedule_op op, Drmq__Proto__Schedule *m) {
        m->topic = "t";
        m->partition_id = f->partition_id;
        return access_call(&f->client,
                           FRAME_SCHEDULE_CHANGE,
                           PROTO(ScheduleChangeRequest,
                                 schedule_change_request,
                                 .action = (Drmq__Proto__ScheduleAction) op,
                                 .call = ++f->n_calls,
                                 .schedule = m));
}

/* The first schedule has id 1. */
static void add(struct fixture *f, const char *cron, uint64_t every_ms) {
        ASSERT_EQ(change(f,
                         SCHEDULE_OP_ADD,
                         PROTO(Schedule,
                               schedule,
                               .name = "s",
                               .cron = (char *) cron,
                               .zone = cron[0] ? "Europe/Berlin" : "",
                               .every_ms = every_ms)),
                  DRMQ_ERROR_NONE);
}

static void alter(struct fixture *f, enum schedule_op op) {
        ASSERT_EQ(change(f, op, PROTO(Schedule, schedule, .name = "s", .id = 1)), DRMQ_ERROR_NONE);
}

static void expect(struct fixture *f, uint64_t n_fired, uint64_t n_missed) {
        const struct schedule_status *s = schedule_status_find(data_state(f), 1);

        ASSERT_EQ(s ? s->n_fired : 0, n_fired);
        ASSERT_EQ(s ? s->n_missed : 0, n_missed);
        ASSERT_EQ(broker_client_read(&f->client, f->partition_id, 0), n_fired);
}

static bool is_stuck(const struct fixture *f) {
        char text[256];

        (void) broker_health(f->node.broker, text, sizeof(text));
        return strstr(text, "1 schedule cannot fire");
}

/* Sets the clock to that far from the true time. */
static void set_clock(struct fixture *f, int64_t ms) {
        sim_process_shift_wall(f->node.process,
                               sim_world_wall_ms(f->node.world) + ms -
                                       io_wall_ms(sim_process_io(f->node.process)));
}

TEST(after_an_outage_it_fires_once_and_counts_the_rest) {
        for (unsigned is_crash = 0; is_crash < 2; is_crash++) {
                struct fixture f;

                set_up(&f);
                add(&f, "", 10000);
                run_ms(&f, 25000);
                expect(&f, 2, 0);
                broker_client_end(&f.client);
                if (is_crash)
                        broker_fixture_end(&f.node, /* power_cut= */ true);
                else
                        broker_fixture_stop(&f.node);
                run_ms(&f, 47000);
                start(&f);
                run_ms(&f, 1000);
                expect(&f, 3, 4);
                run_ms(&f, 10000);
                expect(&f, 4, 4);
                tear_down(&f);
        }
}

TEST(without_overlap_each_occurrence_is_fired_missed_or_skipped) {
        Drmq__Proto__ScheduleHeader *flag = PROTO(ScheduleHeader,
                                                  schedule_header,
                                                  .name = "drmq-schedule-no-overlap",
                                                  .value = { 3, (uint8_t *) "yes" });
        struct fixture f;

        set_up(&f);
        ASSERT_EQ(change(&f,
                         SCHEDULE_OP_ADD,
                         PROTO(Schedule,
                               schedule,
                               .name = "s",
                               .every_ms = 10000,
                               .header = &flag,
                               .n_header = 1)),
                  DRMQ_ERROR_NONE);
        run_ms(&f, 25000);
        broker_client_end(&f.client);
        broker_fixture_end(&f.node, /* power_cut= */ true);
        run_ms(&f, 47000);
        start(&f);
        for (unsigned n_skipped = 2; n_skipped <= 3; n_skipped++) {
                run_ms(&f, 6000);
                expect(&f, 1, 4);
                ASSERT_EQ(schedule_status_find(data_state(&f), 1)->skips.n, n_skipped);
                ASSERT_EQ(f.node.broker->metrics.n_skipping_schedules, n_skipped == 3);
        }
        alter(&f, SCHEDULE_OP_REMOVE);
        run_ms(&f, 2000);
        ASSERT_EQ(f.node.broker->metrics.n_skipping_schedules, 0);
        tear_down(&f);
}

TEST(a_pause_misses_nothing_and_a_removal_leaves_nothing) {
        struct fixture f;

        set_up(&f);
        add(&f, "", 10000);
        run_ms(&f, 15000);
        alter(&f, SCHEDULE_OP_PAUSE);
        run_ms(&f, 60000);
        expect(&f, 1, 0);
        alter(&f, SCHEDULE_OP_RESUME);
        run_ms(&f, 10000);
        expect(&f, 2, 0);
        alter(&f, SCHEDULE_OP_REMOVE);
        run_ms(&f, 30000);
        ASSERT_FALSE(schedules_are_used(data_state(&f)));
        ASSERT_EQ(broker_client_read(&f.client, f.partition_id, 0), 2);
        tear_down(&f);
}

TEST(a_clock_that_was_a_year_ahead_does_not_stop_it) {
        struct fixture f;

        set_up(&f); /* at 01:00 in Berlin */
        add(&f, "5 1 * * *", 0);
        set_clock(&f, 365 * DAY_MS);
        run_ms(&f, 1000);
        expect(&f, 1, 364);
        set_clock(&f, 0);
        run_ms(&f, 400000);
        expect(&f, 2, 364);
        ASSERT_EQ(schedule_status_find(data_state(&f), 1)->last_ms % DAY_MS, 5 * 60000);
        tear_down(&f);
}

TEST(after_decades_the_latest_occurrence_fires) {
        struct fixture f;

        set_up(&f);
        add(&f, "* * * * *", 0);
        set_clock(&f, 10000 * DAY_MS);
        run_ms(&f, 1000);
        ASSERT_EQ(schedule_status_find(data_state(&f), 1)->n_fired, 1);
        ASSERT_GE(schedule_status_find(data_state(&f), 1)->n_missed, 100000);
        ASSERT_EQ(schedule_status_find(data_state(&f), 1)->last_ms,
                  (sim_world_wall_ms(f.node.world) + 10000 * DAY_MS) / 60000 * 60000);
        tear_down(&f);
}

TEST(a_clock_that_is_set_back_repeats_nothing_and_is_reported) {
        struct fixture f;

        set_up(&f);
        add(&f, "", 10000);
        run_ms(&f, 105000);
        set_clock(&f, -60000);
        run_ms(&f, 2000);
        ASSERT_TRUE(is_stuck(&f));
        run_ms(&f, 60000);
        expect(&f, 10, 0);
        ASSERT_FALSE(is_stuck(&f));
        run_ms(&f, 5000);
        expect(&f, 11, 0);
        tear_down(&f);
}

TEST(a_full_disk_blocks_it_until_there_is_room) {
        const struct scheduler *sc;
        struct fixture f;
        uint64_t filler;

        set_up(&f);
        add(&f, "", 10000);
        run_ms(&f, 15000);
        sim_disk_set_capacity(f.node.disk, sim_disk_used_bytes(f.node.disk) + (8 << 20));
        filler = broker_client_topic(&f.client, "filler", 1);
        for (size_t size = 100000; size > 0;)
                if (broker_client_try(&f.client, filler, broker_batch(-1, -1, -1, 1, size), NULL) !=
                    DRMQ_ERROR_NONE)
                        size /= 10;
        run_ms(&f, 40000);
        expect(&f, 1, 0);
        sc = broker_find_shard(f.node.broker, 1)->scheduler;
        ASSERT_EQ(f.node.broker->metrics.n_schedules[SCHEDULE_BLOCKED], 1);
        ASSERT_EQ(scheduler_failure(sc, 1), SCHEDULE_DISK_FULL);

        sim_disk_set_capacity(f.node.disk, 0);
        run_ms(&f, 3000);
        expect(&f, 2, 3);
        ASSERT_EQ(f.node.broker->metrics.n_schedules[SCHEDULE_ACTIVE], 1);
        tear_down(&f);
}

TEST(schedules_that_are_due_together_share_an_entry) {
        struct fixture f;
        uint64_t index;
        char name[16];

        set_up(&f);
        for (unsigned i = 0; i < 1500; i++) {
                (void) snprintf(name, sizeof(name), "s%u", i);
                ASSERT_EQ(change(&f,
                                 SCHEDULE_OP_ADD,
                                 PROTO(Schedule, schedule, .name = name, .cron = "@daily")),
                          DRMQ_ERROR_NONE);
        }
        index = data_state(&f)->index;
        set_clock(&f, DAY_MS);
        run_ms(&f, 1000);
        ASSERT_EQ(broker_client_read(&f.client, f.partition_id, 0), 1500);
        ASSERT_LE(data_state(&f)->index, index + 3);

        ASSERT_EQ(broker_client_delete(&f.client, "t"), DRMQ_ERROR_NONE);
        run_ms(&f, 2000);
        ASSERT_FALSE(schedules_are_used(broker_metadata_state(f.node.broker)));
        ASSERT_FALSE(schedules_are_used(data_state(&f)));
        tear_down(&f);
}

TEST(the_size_of_all_messages_is_limited) {
        static uint8_t value[SCHEDULE_MESSAGE_BYTES_MAX + 1];
        Drmq__Proto__Schedule *m =
                PROTO(Schedule, schedule, .name = "s", .cron = "@yearly", .has_value = true);
        struct fixture f;
        char name[16];

        set_up(&f);
        m->value = (ProtobufCBinaryData){ sizeof(value), value };
        ASSERT_EQ(change(&f, SCHEDULE_OP_ADD, m), DRMQ_ERROR_TOO_LARGE);
        m->value.len--;
        m->name = name;
        for (unsigned i = 0; i < 256; i++) {
                (void) snprintf(name, sizeof(name), "s%u", i);
                ASSERT_EQ(change(&f, SCHEDULE_OP_ADD, m),
                          i < 255 ? DRMQ_ERROR_NONE : DRMQ_ERROR_TOO_MANY);
        }
        tear_down(&f);
}

TEST(a_checkpoint_is_read_whole_or_not_at_all) {
        struct fixture f;

        set_up(&f);
        add(&f, "* * * * *", 0);
        run_ms(&f, 70000);
        for (uint64_t shard = 0; shard < 2; shard++) {
                _cleanup_(byte_writer_done) struct byte_writer w = {};

                ASSERT_TRUE(schedules_are_used(broker_find_shard(f.node.broker, shard)->state));
                ASSERT_OK(state_encode(broker_find_shard(f.node.broker, shard)->state, &w));
                FAULT_SWEEP {
                        _cleanup_(byte_writer_done) struct byte_writer again = {};
                        _cleanup_(state_freep) struct state *s = NULL;
                        const int r = state_new(&s) ?: state_decode(s, w.data, w.size) ?: state_encode(s, &again);

                        if (r == -ENOMEM)
                                continue;
                        ASSERT_OK(r);
                        ASSERT_EQ(again.size, w.size);
                        ASSERT_MEM(again.data, w.data, w.size);
                }
        }
        tear_down(&f);
}
