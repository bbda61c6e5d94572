/* SPDX-License-Identifier: Apache-2.0 */

/* I1 of drmqd/core/groups/admission.h, while a group's settings change. */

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
