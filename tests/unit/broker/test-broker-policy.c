/* SPDX-License-Identifier: Apache-2.0 */

/* The leader's decisions that depend on time, which passes at no cost here. */

#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "proto/message.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define HOUR_MS (INT64_C(3600) * 1000)

struct fixture {
        struct broker_fixture f;
        struct broker_client c;
};

static void begin(struct fixture *x) {
        broker_fixture_init(&x->f, 1);
        x->f.config.idle_usec = 30 * USEC_PER_DAY;
        broker_fixture_start(&x->f);
        broker_client_connect(&x->c, &x->f);
}

static void done(struct fixture *x) {
        broker_client_end(&x->c);
        ASSERT_EQ(x->f.n_fatal, 0);
        broker_fixture_done(&x->f);
}

static struct state *data(const struct fixture *x) {
        return broker_find_shard(x->f.broker, 1)->state;
}

static void set(struct fixture *x, const char *topic, enum policy_setting tag, uint64_t value) {
        Drmq__Proto__TopicSetting s = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings[] = { &s };
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        s.tag = tag;
        s.value = value;
        q.name = (char *) topic;
        q.setting = settings;
        q.n_setting = 1;
        r = broker_client_wait(&x->c,
                               broker_client_send(&x->c, FRAME_TOPIC_ALTER, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

TEST(messages_go_when_they_are_old_and_the_shard_is_otherwise_idle) {
        struct fixture x;
        uint64_t id, index;

        begin(&x);
        id = broker_client_topic(&x.c, "a", 1);
        set(&x, "a", POLICY_RETENTION_MS, HOUR_MS);
        (void) broker_client_produce(&x.c, id, 3, 10);
        broker_fixture_run(&x.f, 30 * USEC_PER_MINUTE);
        (void) broker_client_produce(&x.c, id, 2, 10);

        index = data(&x)->index;
        broker_fixture_run(&x.f, 29 * USEC_PER_MINUTE);
        ASSERT_EQ(data(&x)->index, index);
        broker_fixture_run(&x.f, 2 * USEC_PER_MINUTE);
        ASSERT_EQ(state_partition(data(&x), id)->first_offset, 3);

        /* A longer retention counts from the moment it is acknowledged. */
        broker_fixture_run(&x.f, 28 * USEC_PER_MINUTE + 59 * USEC_PER_SEC);
        set(&x, "a", POLICY_RETENTION_MS, 2 * HOUR_MS);
        broker_fixture_run(&x.f, 59 * USEC_PER_MINUTE);
        ASSERT_EQ(state_partition(data(&x), id)->first_offset, 3);
        broker_fixture_run(&x.f, 2 * USEC_PER_MINUTE);
        ASSERT_EQ(state_partition(data(&x), id)->first_offset, 5);
        done(&x);
}

/* Stores an offset without the checks of a commit, as an older version did. */
static void propose_offset(struct fixture *x, const char *group, uint64_t id, uint64_t offset) {
        struct shard *s = broker_find_shard(x->f.broker, 1);
        struct proposal *p = proposal_new(ENTRY_GROUP, 0);
        struct byte_writer w = { 0 };

        byte_writer_string(&w, group);
        byte_writer_uleb(&w, id);
        byte_writer_uleb(&w, offset);
        ASSERT_OK(proposal_take_body(p, &w));
        (void) shard_propose(s, p, shard_append_time_ms(s), NULL, NULL);
        broker_settle(x->f.broker);
}

static void store_offset(struct fixture *x, uint64_t id, uint64_t offset) {
        propose_offset(x, "g", id, offset);
        broker_fixture_run(&x->f, 5 * USEC_PER_SEC);
}

static void assert_all_kept(struct fixture *x, uint64_t id) {
        uint64_t offset;

        broker_fixture_run(&x->f, USEC_PER_MINUTE);
        ASSERT_TRUE(state_position(data(x), "g", id, &offset));
        ASSERT_EQ(offset, 0);
        ASSERT_EQ(state_partition(data(x), id)->first_offset, 0);
}

TEST(a_stored_offset_past_the_end_deletes_nothing) {
        struct fixture x;
        uint64_t id;

        /* It is found when the setting takes effect, */
        begin(&x);
        id = broker_client_topic(&x.c, "a", 1);
        store_offset(&x, id, 5);
        set(&x, "a", POLICY_CLEANUP, CLEANUP_ACKED);
        assert_all_kept(&x, id);

        /* before new messages hide it, */
        store_offset(&x, id, 5);
        (void) broker_client_produce(&x.c, id, 7, 10);
        assert_all_kept(&x, id);

        /* and before messages are deleted. */
        store_offset(&x, id, 9);
        assert_all_kept(&x, id);
        done(&x);
}

TEST(a_new_queue_waits_for_its_workers) {
        static const struct {
                const char *group;
                usec_t wait_usec;
        } cases[] = { { "audit", 5 * USEC_PER_MINUTE }, { "workers", 5 * USEC_PER_SEC } };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct fixture x;
                uint64_t id;

                begin(&x);
                x.f.broker->join_grace_usec = x.f.config.join_grace_usec = JOIN_GRACE_USEC_DEFAULT;
                id = broker_client_topic(&x.c, "a", 1);
                set(&x, "a", POLICY_CLEANUP, CLEANUP_ACKED);
                (void) broker_client_produce(&x.c, id, 3, 10);
                propose_offset(&x, cases[i].group, id, 3);
                broker_fixture_run(&x.f, cases[i].wait_usec - USEC_PER_SEC);
                ASSERT_EQ(state_partition(data(&x), id)->first_offset, 0);
                broker_fixture_run(&x.f, 3 * USEC_PER_SEC);
                ASSERT_EQ(state_partition(data(&x), id)->first_offset, 3);
                done(&x);
        }
}

TEST(a_clock_that_jumps_and_comes_back_deletes_nothing) {
        struct fixture x;
        uint64_t id;

        begin(&x);
        id = broker_client_topic(&x.c, "a", 1);
        set(&x, "a", POLICY_RETENTION_MS, HOUR_MS);
        (void) broker_client_produce(&x.c, id, 1, 10);
        broker_fixture_run(&x.f, 20 * USEC_PER_MINUTE);

        sim_process_shift_wall(x.f.process, 100 * HOUR_MS);
        broker_fixture_run(&x.f, 9 * USEC_PER_MINUTE);
        sim_process_shift_wall(x.f.process, -100 * HOUR_MS);
        broker_fixture_run(&x.f, 20 * USEC_PER_MINUTE);
        ASSERT_EQ(state_partition(data(&x), id)->first_offset, 0);
        done(&x);
}

TEST(retention_is_on_time_after_the_clock_was_ahead) {
        struct fixture x;
        uint64_t id;

        begin(&x);
        id = broker_client_topic(&x.c, "a", 1);
        set(&x, "a", POLICY_RETENTION_MS, HOUR_MS);
        sim_process_shift_wall(x.f.process, 2 * HOUR_MS);
        (void) broker_client_produce(&x.c, id, 1, 10);
        sim_process_shift_wall(x.f.process, -2 * HOUR_MS);

        /* One message every half hour, until after the clock has caught up with the log. */
        for (uint64_t i = 0; i < 12; i++) {
                (void) broker_client_produce(&x.c, id, 1, 10);
                broker_fixture_run(&x.f, 2 * USEC_PER_MINUTE);
                ASSERT_EQ(state_partition(data(&x), id)->first_offset, i < 2 ? 0 : i);
                broker_fixture_run(&x.f, 27 * USEC_PER_MINUTE);
                ASSERT_EQ(state_partition(data(&x), id)->first_offset, i < 2 ? 0 : i);
                broker_fixture_run(&x.f, USEC_PER_MINUTE);
        }
        done(&x);
}

TEST(a_clock_that_was_behind_deletes_nothing_early) {
        struct fixture x;
        uint64_t id;

        begin(&x);
        id = broker_client_topic(&x.c, "a", 1);
        set(&x, "a", POLICY_RETENTION_MS, HOUR_MS);
        (void) broker_client_produce(&x.c, id, 1, 10);
        sim_process_shift_wall(x.f.process, -100 * HOUR_MS);
        (void) broker_client_produce(&x.c, id, 1, 10);
        broker_fixture_run(&x.f, 15 * USEC_PER_MINUTE);
        sim_process_shift_wall(x.f.process, 100 * HOUR_MS);
        broker_fixture_run(&x.f, 44 * USEC_PER_MINUTE);
        ASSERT_EQ(state_partition(data(&x), id)->first_offset, 0);
        broker_fixture_run(&x.f, 3 * USEC_PER_MINUTE);
        ASSERT_EQ(state_partition(data(&x), id)->first_offset, 2);
        done(&x);
}

static void send_delayed(struct fixture *x, uint64_t id, int64_t delay_ms) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = nullptr;
        struct slice batch = broker_batch(-1, -1, -1, 1, 10);
        const struct produce_slice row = {
                .partition_id = le64_of(id),
                .not_before_ms = le64_of((uint64_t) (sim_world_wall_ms(x->f.world) + delay_ms)),
                .batch_bytes = le32_of((uint32_t) batch.size),
        };
        uint64_t correlation;

        correlation = broker_client_send(&x->c, FRAME_PRODUCE, &q, &row, sizeof(row), &batch, 1);
        r = broker_client_wait(&x->c, correlation);
        slice_done(&batch);
        ASSERT_EQ(le32_get(broker_reply_result(r, 0)->error), DRMQ_ERROR_NONE);
}

TEST(a_shortened_retention_keeps_a_delayed_message_until_after_it_is_due) {
        for (unsigned is_of_log = 0; is_of_log < 2; is_of_log++) {
                struct fixture x;
                uint64_t id;

                begin(&x);
                id = broker_client_topic(&x.c, "a", 1);
                (void) broker_client_produce(&x.c, id, 1, 10);
                send_delayed(&x, id, 2 * HOUR_MS);
                for (unsigned i = 0; i < 30; i++) /* these close its segment */
                        (void) broker_client_produce(&x.c, id, 1, 100000);
                if (is_of_log) {
                        x.f.config.log_max_age_usec = USEC_PER_HOUR;
                        broker_reconfigure(x.f.broker, &x.f.config);
                } else
                        set(&x, "a", POLICY_RETENTION_MS, HOUR_MS);
                (void) broker_client_produce(&x.c, id, 1, 10);

                broker_fixture_run(&x.f, 129 * USEC_PER_MINUTE);
                ASSERT_EQ(state_partition(data(&x), id)->first_offset, 1);
                broker_fixture_run(&x.f, 4 * USEC_PER_MINUTE);
                ASSERT_EQ(state_partition(data(&x), id)->first_offset, 33);
                done(&x);
        }
}

TEST(a_steady_flow_of_delayed_messages_does_not_stop_retention) {
        struct fixture x;
        uint64_t id;

        begin(&x);
        id = broker_client_topic(&x.c, "a", 1);
        set(&x, "a", POLICY_RETENTION_MS, HOUR_MS);
        for (unsigned i = 0; i < 30; i++) {
                send_delayed(&x, id, 1000);
                broker_fixture_run(&x.f, 4 * USEC_PER_MINUTE);
        }
        ASSERT_GE(state_partition(data(&x), id)->first_offset, 15);
        done(&x);
}

TEST(an_expired_batch_is_served_as_an_empty_one) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct slice batch = broker_batch(-1, -1, -1, 4, 100);
        struct produce_slice row;
        struct broker_reply *r;
        struct batch_view v;
        struct fixture x;
        uint64_t id, index;

        begin(&x);
        id = broker_client_topic(&x.c, "a", 1);
        row = (struct produce_slice){
                .partition_id = le64_of(id),
                .expires_at_ms = le64_of((uint64_t) (sim_world_wall_ms(x.f.world) + HOUR_MS)),
                .batch_bytes = le32_of((uint32_t) batch.size),
        };
        broker_reply_free(broker_client_wait(
                &x.c, broker_client_send(&x.c, FRAME_PRODUCE, &q, &row, sizeof(row), &batch, 1)));
        slice_done(&batch);
        (void) broker_client_produce(&x.c, id, 1, 10);

        index = data(&x)->index;
        for (unsigned has_expired = 0; has_expired < 2; has_expired++) {
                broker_fixture_run(&x.f, 59 * USEC_PER_MINUTE);
                r = broker_client_wait(&x.c, broker_client_send_fetch(&x.c, id, 0, 0, 0));
                ASSERT_EQ(batch_view_init(r->frame.body.data, r->frame.body.size, &v), 1);
                ASSERT_OK(batch_verify(&v));
                ASSERT_EQ(v.n_records, has_expired ? 0 : 4);
                ASSERT_EQ(batch_next_offset(&v), 4);
                broker_reply_free(r);
                ASSERT_EQ(data(&x)->index > index, has_expired);
        }
        done(&x);
}
