/* SPDX-License-Identifier: Apache-2.0 */

/* Consumer groups by drmq.h, as others see them, against a whole broker in a process of its own. */

#include <signal.h>

#include "base/time.h"
#include "drmq.h"
#include "tests/lib/server-fixture.h"
#include "tests/lib/test.h"

#define WAIT_USEC (10 * USEC_PER_SEC)

static drmq_client *client_of(const struct server *s) {
        drmq_client *c;

        ASSERT_OK(drmq_client_new(s->brokers, &c));
        return c;
}

/* @n messages to each of two partitions. */
static void fill(drmq_client *c, const char *topic, unsigned n) {
        drmq_producer *p;

        ASSERT_OK(drmq_topic_create(c, topic, 2, /* if_missing= */ false));
        ASSERT_OK(drmq_producer_new(c, &p));
        for (unsigned i = 0; i < 2 * n; i++)
                ASSERT_OK(drmq_producer_send(p,
                                             &(struct drmq_outgoing){ .topic = topic,
                                                                      .partition = i % 2,
                                                                      .value = "x",
                                                                      .value_size = 1 }));
        ASSERT_OK(drmq_producer_flush(p));
        drmq_producer_free(p);
}

static drmq_member *member_of(drmq_client *c, const char *group, const char *topic) {
        drmq_member *m;

        ASSERT_OK(drmq_member_new(c, group, &m));
        ASSERT_OK(drmq_member_set_name(m, "tester"));
        ASSERT_OK(drmq_member_subscribe(m, topic, DRMQ_FROM_BEGINNING, 0));
        return m;
}

/* Takes @n messages, and leaves them with the member. */
static void take(drmq_member *m, struct drmq_lease *leases, size_t n) {
        for (size_t i = 0; i < n; i++) {
                ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
                drmq_member_lease(m, 0, &leases[i]);
        }
}

TEST(a_group_is_seen_in_all_of_its_partitions) {
        const struct drmq_group_info *infos;
        struct drmq_lease leases[20];
        struct server s = { 0 };
        drmq_client *c, *other;
        drmq_member *m;
        size_t n;

        server_start(&s);
        c = client_of(&s);
        other = client_of(&s);
        ASSERT_OK(drmq_groups(other, NULL, /* with_members= */ true, &infos, &n));
        ASSERT_EQ(n, 0);
        ASSERT_ERROR(drmq_groups(other, "g", /* with_members= */ true, &infos, &n), ENOENT);

        fill(c, "t", 10);
        m = member_of(c, "g", "t");
        take(m, leases, 20);
        ASSERT_OK(drmq_member_ack(m, leases, 20));
        ASSERT_OK(drmq_member_flush(m));

        ASSERT_OK(drmq_groups(other, "g", /* with_members= */ true, &infos, &n));
        ASSERT_EQ(n, 2);
        for (uint32_t i = 0; i < 2; i++) {
                ASSERT_STREQ(infos[i].group, "g");
                ASSERT_STREQ(infos[i].topic, "t");
                ASSERT_EQ(infos[i].partition, i);
                ASSERT_EQ(infos[i].n_acked, 10);
                ASSERT_EQ(infos[i].n_left, 0);
                ASSERT_EQ(infos[i].end_offset, 10);
                ASSERT_EQ(infos[i].lease_usec, 30 * USEC_PER_SEC);
                ASSERT_EQ(infos[i].n_members, 1);
                ASSERT_STREQ(infos[i].members[0].name, "tester");
                ASSERT_TRUE(infos[i].members[0].is_connected);
        }
        drmq_member_free(m);
        drmq_client_free(other);
        drmq_client_free(c);
        server_end(&s, SIGKILL);
}

TEST(who_knows_a_token_settles_it) {
        struct drmq_lease leases[4], wrong;
        struct server s = { 0 };
        struct drmq_group_why why;
        drmq_client *c, *other;
        drmq_member *m;
        int results[3];

        server_start(&s);
        c = client_of(&s);
        other = client_of(&s);
        fill(c, "t", 2);
        m = member_of(c, "g", "t");
        take(m, leases, 4);

        ASSERT_OK(drmq_leases_settle(other, DRMQ_OUTCOME_ACK, leases, 2, 0, NULL));
        ASSERT_OK(drmq_leases_settle(other, DRMQ_OUTCOME_ACK, leases, 2, 0, NULL)); /* it is so */
        ASSERT_OK(drmq_leases_settle(
                other, DRMQ_OUTCOME_NACK, &leases[2], 1, 60 * USEC_PER_SEC, results));
        wrong = leases[3];
        wrong.partition_id += 999;
        ASSERT_ERROR(drmq_leases_settle(other,
                                        DRMQ_OUTCOME_ACK,
                                        (struct drmq_lease[]){ leases[2], leases[3], wrong },
                                        3,
                                        0,
                                        results),
                     ESTALE);
        ASSERT_EQ(results[0], -ESTALE);
        ASSERT_EQ(results[1], 0);
        ASSERT_EQ(results[2], -ENXIO);

        /* The one that failed is the only one that is left. */
        for (uint32_t partition = 0, n = 0; partition < 2; partition++)
                for (uint64_t offset = 0; offset < 2; offset++) {
                        ASSERT_OK(drmq_group_why(other, "g", "t", partition, offset, &why));
                        if (streq(why.state, "done"))
                                continue;
                        ASSERT_STREQ(why.state, "backing-off");
                        ASSERT_EQ(why.n_failures, 1);
                        ASSERT_GT(why.left_usec, 50 * USEC_PER_SEC);
                        ASSERT_EQ(++n, 1);
                }
        ASSERT_ERROR(drmq_group_why(other, "g", "t", 2, 0, &why), ENXIO);
        ASSERT_ERROR(drmq_group_why(other, "none", "t", 0, 0, &why), ENOENT);
        drmq_member_free(m);
        drmq_client_free(other);
        drmq_client_free(c);
        server_end(&s, SIGKILL);
}

TEST(a_group_does_as_it_is_told) {
        const struct drmq_group_info *infos;
        struct server s = { 0 };
        drmq_client *c;
        drmq_member *m;
        size_t n;

        server_start(&s);
        c = client_of(&s);
        fill(c, "t", 10);
        m = member_of(c, "g", "t");
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        drmq_member_free(m);

        ASSERT_OK(drmq_group_pause(c, "g", NULL, true));
        ASSERT_OK(drmq_groups(c, "g", /* with_members= */ false, &infos, &n));
        ASSERT_TRUE(infos[0].is_paused && infos[1].is_paused);
        ASSERT_OK(drmq_group_pause(c, "g", "t", false));

        ASSERT_OK(drmq_group_reset(c, "g", "t", DRMQ_PARTITION_ANY, DRMQ_FROM_LAST, 3));
        ASSERT_OK(drmq_group_reset(c, "g", "t", 1, DRMQ_FROM_OFFSET, 4));
        ASSERT_ERROR(drmq_group_reset(c, "g", "t", 2, DRMQ_FROM_END, 0), ENXIO);
        ASSERT_OK(drmq_groups(c, "g", /* with_members= */ false, &infos, &n));
        ASSERT_FALSE(infos[0].is_paused || infos[1].is_paused);
        ASSERT_EQ(infos[0].first_offset, 7);
        ASSERT_EQ(infos[1].first_offset, 4);
        ASSERT_OK(drmq_group_reset(c, "g", "t", DRMQ_PARTITION_ANY, DRMQ_FROM_TIME, 0));
        ASSERT_OK(drmq_groups(c, "g", /* with_members= */ false, &infos, &n));
        ASSERT_EQ(infos[0].n_left + infos[1].n_left, 20);

        ASSERT_ERROR(drmq_group_delete(c, "g", "other"), ENOENT);
        ASSERT_OK(drmq_group_delete(c, "g", NULL));
        ASSERT_ERROR(drmq_group_delete(c, "g", NULL), ENOENT);
        drmq_client_free(c);
        server_end(&s, SIGKILL);
}
