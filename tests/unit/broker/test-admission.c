/* SPDX-License-Identifier: Apache-2.0 */

/* drmqd/core/groups/admission.h: I1 while a group's settings change, and the requests that wait for a read. */

#include "drmq.h"
#include "drmqd/core/node/route.h"
#include "state/groups/dispatch/group-keys.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_SEEDS 40u
#define N_STEPS 2000u

static void expect_success(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

static uint64_t
store(struct broker_client *c, char *scope, enum drmq_group_key key, uint32_t value) {
        Drmq__Proto__GroupAlterRequest q = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        Drmq__Proto__GroupStoredSetting s = DRMQ__PROTO__GROUP_STORED_SETTING__INIT, *all = &s;

        s.key = key;
        s.value = value;
        q.group = scope;
        q.setting = &all;
        q.n_setting = 1;
        return broker_client_send(c, FRAME_GROUP_ALTER, &q, NULL, 0, NULL, 0);
}

static const struct group *join(struct broker_client *c, uint64_t id) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT, *all = &p;

        p.partition_id = id;
        q.group = (char *) "g";
        q.member = 1;
        q.name = (char *) "test:1";
        q.window = 1;
        q.partition = &all;
        q.n_partition = 1;
        expect_success(c, broker_client_send(c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0));
        return groups_find(&broker_find_shard(c->fixture->broker, 1)->state->groups, id, "g");
}

/* Sends a steady stream of messages. Nothing is acknowledged, so the unread ones must always be the last ones. */
static void send_and_check(struct broker_client *c, const struct group *g) {
        for (unsigned i = 0; i < N_STEPS; i++) {
                struct offsets *unread = group_keys_unread(g, 0);
                const uint64_t first = offsets_next(unread, 0);

                if (first != UINT64_MAX)
                        ASSERT_EQ(offsets_next_gap(unread, first), g->next_offset);
                if (i % 8 == 0) {
                        const struct broker_produce p = { g->partition->id,
                                                          broker_batch(-1, 0, 0, 1, 10) };

                        (void) broker_client_send_produce(c, &p, 1, /* atomic= */ false);
                }
                broker_fixture_run(c->fixture, 100);
        }
}

/* The group has keys because of @kept, and loses them whenever @toggled changes. */
static void toggle(enum drmq_group_key kept, const char *scope, enum drmq_group_key toggled) {
        for (uint64_t seed = 1; seed <= N_SEEDS; seed++) {
                struct broker_fixture f;
                struct broker_client c;
                const struct group *g;

                broker_fixture_init(&f, seed);
                broker_fixture_start(&f);
                broker_client_connect(&c, &f);
                expect_success(&c, store(&c, (char *) "g", kept, 1));
                g = join(&c, broker_client_topic(&c, "t", 1));
                send_and_check(&c, g);
                for (unsigned i = 0; i < 2; i++) {
                        (void) store(&c, (char *) scope, toggled, i == 0);
                        send_and_check(&c, g);
                        ASSERT_EQ(g->limits.is_fair && g->limits.per_key == 1, i == 0);
                }
                broker_fixture_run(&f, USEC_PER_SEC);
                ASSERT_EQ(offsets_next(group_keys_unread(g, 0), 0), UINT64_MAX);
                broker_client_end(&c);
                broker_fixture_done(&f);
        }
}

TEST(the_order_survives_a_change_of_fairness) {
        toggle(DRMQ_GROUP_PER_KEY, "g", DRMQ_GROUP_FAIR);
}

TEST(the_order_survives_a_change_of_the_fairness_of_one_queue) {
        toggle(DRMQ_GROUP_PER_KEY, "g/t", DRMQ_GROUP_FAIR);
}

TEST(the_order_survives_a_change_of_the_limit_per_key) {
        toggle(DRMQ_GROUP_FAIR, "g", DRMQ_GROUP_PER_KEY);
}

static void send_delayed(struct broker_client *c, uint64_t id) {
        const Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, 0, 0, 1, 10);
        const int64_t now_ms = shard_now_ms(broker_find_shard(c->fixture->broker, 1));
        const struct produce_slice row = { .partition_id = le64_of(id),
                                           .not_before_ms = le64_of((uint64_t) now_ms + 3600000),
                                           .batch_bytes = le32_of((uint32_t) batch.size) };

        expect_success(c, broker_client_send(c, FRAME_PRODUCE, &q, &row, sizeof(row), &batch, 1));
}

TEST(a_job_can_be_leased_as_soon_as_it_is_reported_as_due) {
        for (uint64_t seed = 1; seed <= N_SEEDS; seed++) {
                Drmq__Proto__JobChangeRequest q = DRMQ__PROTO__JOB_CHANGE_REQUEST__INIT;
                uint64_t offset = 1, first, last;
                struct broker_fixture f;
                struct broker_client c;
                const struct group *g;

                broker_fixture_init(&f, seed);
                broker_fixture_start(&f);
                broker_client_connect(&c, &f);
                expect_success(&c, store(&c, (char *) "g", DRMQ_GROUP_PER_KEY, 1));
                q.partition_id = broker_client_topic(&c, "t", 1);
                g = join(&c, q.partition_id);
                (void) broker_client_produce(&c, q.partition_id, 1, 10); /* fills the window */
                send_delayed(&c, q.partition_id);
                (void) broker_client_produce(&c, q.partition_id, 1, 10);
                if (seed % 2 == 0) /* otherwise, the last message is still being read */
                        broker_fixture_run(&f, USEC_PER_SEC);

                q.action = DRMQ__PROTO__JOB_ACTION__JOB_RUN;
                q.group = (char *) "g";
                q.offset = &offset;
                q.n_offset = 1;
                expect_success(&c, broker_client_send(&c, FRAME_JOB_CHANGE, &q, NULL, 0, NULL, 0));
                ASSERT_TRUE(group_keys_next_run(g, 0, &first, &last));
                ASSERT_EQ(first, offset);
                broker_client_end(&c);
                broker_fixture_done(&f);
        }
}
