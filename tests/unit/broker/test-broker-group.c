/* SPDX-License-Identifier: Apache-2.0 */

/* Consumer groups as members see them: frames to the broker that leads. */

#include "base/alloc.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/excerpts.h"
#include "proto/message.h"
#include "state/groups/settings/group-stored.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

static void begin(struct broker_fixture *f, struct broker_client *c, uint64_t seed) {
        broker_fixture_init(f, seed);
        broker_fixture_start(f);
        broker_client_connect(c, f);
}

static void done(struct broker_fixture *f, struct broker_client *c) {
        broker_client_end(c);
        broker_fixture_done(f);
}

/* What one answer delivers, and its first lease. */
struct got {
        enum drmq_error error; /* of the request, or of the first partition */
        size_t n;              /* messages */
        char why_paused[80];
        struct settle_row lease;
};

/* @lease_ms: 0: as the group has it */
static uint64_t send_join(struct broker_client *c,
                          const char *group,
                          uint64_t partition_id,
                          uint64_t member,
                          uint32_t window,
                          uint32_t lease_ms) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupSettings settings = DRMQ__PROTO__GROUP_SETTINGS__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT,
                                        *partitions[] = { &p };

        p.partition_id = partition_id;
        q.group = (char *) group;
        q.member = member;
        q.name = (char *) "test:1";
        q.window = window;
        settings.lease_ms = lease_ms;
        q.settings = &settings;
        q.partition = partitions;
        q.n_partition = 1;
        return broker_client_send(c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0);
}

static enum drmq_error
take_joined(struct broker_client *c, uint64_t correlation, uint64_t *ret_group_id) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);
        _cleanup_(message_freep) Drmq__Proto__GroupJoinResponse *m = NULL;

        if (broker_reply_error(r) != DRMQ_ERROR_NONE)
                return broker_reply_error(r);
        m = broker_reply_message(r, FRAME_GROUP_JOIN);
        ASSERT_EQ(m->n_partition, 1);
        if (m->partition[0]->error)
                return (enum drmq_error) m->partition[0]->error->code;
        *ret_group_id = m->partition[0]->group_id;
        return DRMQ_ERROR_NONE;
}

static enum drmq_error join_for(struct broker_client *c,
                                const char *group,
                                uint64_t partition_id,
                                uint64_t member,
                                uint32_t window,
                                uint32_t lease_ms,
                                uint64_t *ret_group_id) {
        return take_joined(
                c, send_join(c, group, partition_id, member, window, lease_ms), ret_group_id);
}

static enum drmq_error join(struct broker_client *c,
                            const char *group,
                            uint64_t partition_id,
                            uint64_t member,
                            uint32_t window,
                            uint64_t *ret_group_id) {
        return join_for(c, group, partition_id, member, window, /* lease_ms= */ 0, ret_group_id);
}

static uint64_t send_fetch_bytes(struct broker_client *c,
                                 uint64_t partition_id,
                                 uint64_t group_id,
                                 uint64_t member,
                                 uint32_t wait_ms,
                                 uint32_t max_bytes) {
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        struct group_want want = { .partition_id = le64_of(partition_id),
                                   .group_id = le64_of(group_id) };

        q.member = member;
        q.wait_ms = wait_ms;
        q.max_bytes = max_bytes;
        return broker_client_send(c, FRAME_GROUP_FETCH, &q, &want, sizeof(want), NULL, 0);
}

static uint64_t send_fetch(struct broker_client *c,
                           uint64_t partition_id,
                           uint64_t group_id,
                           uint64_t member,
                           uint32_t wait_ms) {
        return send_fetch_bytes(c, partition_id, group_id, member, wait_ms, /* max_bytes= */ 0);
}

static struct got take(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);
        _cleanup_(message_freep) Drmq__Proto__GroupFetchResponse *m = NULL;
        struct got got = { .error = broker_reply_error(r) };

        if (got.error != DRMQ_ERROR_NONE)
                return got;
        m = broker_reply_message(r, FRAME_GROUP_FETCH);
        if (m->n_partition > 0) {
                const Drmq__Proto__GroupFetchPartition *p = m->partition[0];

                got.error = p->error ? (enum drmq_error) p->error->code : DRMQ_ERROR_NONE;
                (void) snprintf(got.why_paused, sizeof(got.why_paused), "%s", p->why_paused);
        }
        for (size_t i = m->n_delivery; i-- > 0;) {
                const Drmq__Proto__GroupDelivery *d = m->delivery[i];

                got.n += d->last_offset - d->first_offset + 1;
                got.lease = (struct settle_row){
                        .partition_id = le64_of(d->partition_id),
                        .group_id = le64_of(d->group_id),
                        .n_resets = le32_of(d->n_resets),
                        .first_offset = le64_of(d->first_offset),
                        .last_offset = le64_of(d->last_offset),
                        .delivery = le32_of(d->delivery),
                };
        }
        /* The batches are there, too. */
        ASSERT_EQ(got.n == 0, r->frame.body.size == 0);
        return got;
}

static struct got fetch(struct broker_client *c,
                        uint64_t partition_id,
                        uint64_t group_id,
                        uint64_t member,
                        uint32_t wait_ms) {
        return take(c, send_fetch(c, partition_id, group_id, member, wait_ms));
}

static uint64_t send_settle(struct broker_client *c,
                            enum settle_kind kind,
                            struct settle_row row,
                            uint64_t first,
                            uint64_t last) {
        Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;

        row.kind = (uint8_t) kind;
        row.first_offset = le64_of(first);
        row.last_offset = le64_of(last);
        return broker_client_send(c, FRAME_GROUP_SETTLE, &q, &row, sizeof(row), NULL, 0);
}

static enum drmq_error take_settled(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        if (broker_reply_error(r) != DRMQ_ERROR_NONE)
                return broker_reply_error(r);
        ASSERT_EQ(r->frame.table.size, sizeof(struct settle_result));
        return (enum drmq_error) le32_load(r->frame.table.data);
}

static enum drmq_error settle(struct broker_client *c,
                              enum settle_kind kind,
                              struct settle_row row,
                              uint64_t first,
                              uint64_t last) {
        return take_settled(c, send_settle(c, kind, row, first, last));
}

TEST(a_member_is_sent_what_is_there_and_what_comes) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, poll;
        struct got got;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 5, 10);
        ASSERT_EQ(join(&c, "g", id, 7, 16, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 7, 0);
        ASSERT_EQ(got.n, 5);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 4), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 4), DRMQ_ERROR_DUPLICATE);

        poll = send_fetch(&c, id, group, 7, 10000);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_NULL(broker_client_take(&c, poll));
        (void) broker_client_produce(&c, id, 3, 10);
        got = take(&c, poll);
        ASSERT_EQ(got.n, 3);
        ASSERT_EQ(le64_get(got.lease.first_offset), 5);
        done(&f, &c);
}

static void change(struct broker_client *c,
                   Drmq__Proto__GroupChange what,
                   const char *group,
                   uint64_t partition_id) {
        Drmq__Proto__GroupChangeRequest q = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        Drmq__Proto__GroupChangePartition p = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT,
                                          *partitions[] = { &p };
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        p.partition_id = partition_id;
        q.change = what;
        q.group = (char *) group;
        q.partition = partitions;
        q.n_partition = 1;
        r = broker_client_wait(c, broker_client_send(c, FRAME_GROUP_CHANGE, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

TEST(who_waits_where_the_group_is_paused_is_told_why) {
        _cleanup_(message_freep) Drmq__Proto__GroupJoinResponse *m = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 7, 16, &group), DRMQ_ERROR_NONE);
        ASSERT_STREQ(fetch(&c, id, group, 7, 0).why_paused, "");

        change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE, "g", id);
        (void) broker_client_produce(&c, id, 5, 10);
        got = fetch(&c, id, group, 7, 100);
        ASSERT_EQ(got.error, DRMQ_ERROR_NONE);
        ASSERT_EQ(got.n, 0);
        ASSERT_STREQ(got.why_paused, "by a person");
        r = broker_client_wait(&c, send_join(&c, "g", id, 8, 16, /* lease_ms= */ 0));
        m = broker_reply_message(r, FRAME_GROUP_JOIN);
        ASSERT_STREQ(m->partition[0]->why_paused, "by a person");

        change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME, "g", id);
        got = fetch(&c, id, group, 7, 0);
        ASSERT_EQ(got.n, 5);
        ASSERT_STREQ(got.why_paused, "");
        done(&f, &c);
}

TEST(who_waited_while_the_group_was_paused_is_not_told_so_when_it_goes_on) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, poll;
        struct got got;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 7, 16, &group), DRMQ_ERROR_NONE);
        change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE, "g", id);
        (void) broker_client_produce(&c, id, 5, 10);
        /* It takes no more than the first that there is, and looks for nothing behind it. */
        poll = send_fetch_bytes(&c, id, group, 7, /* wait_ms= */ 10000, /* max_bytes= */ 1);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_NULL(broker_client_take(&c, poll));

        change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME, "g", id);
        got = take(&c, poll);
        ASSERT_TRUE(got.n > 0);
        ASSERT_STREQ(got.why_paused, "");
        done(&f, &c);
}

TEST(members_share_and_who_is_gone_gives_back_at_once) {
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group, poll;
        struct got got;

        begin(&f, &c, 2);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&b, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 8, 10);
        ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 4);
        got = fetch(&b, id, group, 2, 0);
        ASSERT_EQ(got.n, 4);
        ASSERT_EQ(settle(&b, SETTLE_ACK, got.lease, 4, 7), DRMQ_ERROR_NONE);

        poll = send_fetch(&b, id, group, 2, 10000);
        broker_client_end(&a);
        broker_fixture_run(&f, 20 * USEC_PER_MSEC);
        got = take(&b, poll);
        ASSERT_EQ(got.n, 4);
        ASSERT_EQ(le32_get(got.lease.delivery), 2);
        ASSERT_EQ(settle(&b, SETTLE_ACK, got.lease, 0, 3), DRMQ_ERROR_NONE);
        broker_client_end(&b);
        done(&f, &c);
}

/* The second worker disconnects while the entry that gives it the job of the first may still be in flight. */
TEST(a_lease_that_is_assigned_during_a_disconnect_fails_with_a_reason) {
        for (usec_t usec = 0; usec < 1000; usec += 50) {
                struct broker_client c, a, b;
                struct broker_fixture f;
                uint64_t id, group;

                begin(&f, &c, 2);
                broker_client_connect(&a, &f);
                broker_client_connect(&b, &f);
                id = broker_client_topic(&c, "t", 1);
                (void) broker_client_produce(&c, id, 1, 10);
                ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 1);
                ASSERT_EQ(join(&b, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);

                broker_client_end(&a);
                broker_fixture_run(&f, usec);
                broker_client_end(&b);
                broker_fixture_run(&f, 20 * USEC_PER_MSEC);
                ASSERT_NOT_NULL(failures_find(
                        groups_find_id(&broker_find_shard(f.broker, 1)->state->groups, group), 0));
                done(&f, &c);
        }
}

/* A busy worker closes its window, and is killed before that has been answered. */
TEST(a_worker_that_dies_while_it_closes_its_window_does_not_keep_its_job) {
        for (usec_t usec = 0; usec < 1000; usec += 50) {
                struct broker_client c, a;
                struct broker_fixture f;
                uint64_t id, group;

                begin(&f, &c, 2);
                broker_client_connect(&a, &f);
                id = broker_client_topic(&c, "t", 1);
                (void) broker_client_produce(&c, id, 1, 10);
                ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 1);
                ASSERT_EQ(join(&c, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);

                (void) send_join(&a, "g", id, 1, /* window= */ 0, /* lease_ms= */ 0);
                broker_fixture_run(&f, usec);
                broker_client_end(&a);
                ASSERT_EQ(fetch(&c, id, group, 2, /* wait_ms= */ 1000).n, 1);
                done(&f, &c);
        }
}

TEST(who_takes_no_more_keeps_what_he_was_sent) {
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 9);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 10, 10);
        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&a, id, group, 1, 0);
        ASSERT_EQ(got.n, 4);
        ASSERT_EQ(settle(&a, SETTLE_ACK, got.lease, 0, 1), DRMQ_ERROR_NONE); /* 4 and 5 are his */

        ASSERT_EQ(join(&a, "g", id, 1, 0, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&b, "g", id, 2, 16, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&b, id, group, 2, 1000).n, 6);
        ASSERT_EQ(settle(&a, SETTLE_ACK, got.lease, 2, 3), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 2, 10);
        ASSERT_EQ(fetch(&b, id, group, 2, 1000).n, 2);
        broker_client_end(&a);
        broker_client_end(&b);
        done(&f, &c);
}

/* The new leader does not know what the one before has sent. */
TEST(who_takes_no_more_keeps_what_he_was_sent_by_the_leader_before) {
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group;
        struct got mine, got;

        begin(&f, &c, 9);
        broker_client_connect(&a, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 10, 10);
        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        mine = fetch(&a, id, group, 1, 0);
        ASSERT_EQ(mine.n, 4);
        ASSERT_EQ(settle(&a, SETTLE_ACK, mine.lease, 0, 1), DRMQ_ERROR_NONE); /* 4 and 5 are his */

        broker_fixture_end(&f, /* power_cut= */ true);
        broker_client_end(&a);
        broker_client_end(&c);
        broker_fixture_start(&f);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(join(&a, "g", id, 1, 0, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&b, "g", id, 2, 16, &group), DRMQ_ERROR_NONE);
        got = fetch(&b, id, group, 2, 1000);
        ASSERT_EQ(le64_get(got.lease.first_offset), 6);
        ASSERT_EQ(got.n, 4);

        /* What he never had goes to others when its time is up, also while he is at the rest. */
        for (unsigned i = 0; i < 4; i++) {
                broker_fixture_run(&f, 10 * USEC_PER_SEC);
                ASSERT_EQ(settle(&a, SETTLE_EXTEND, mine.lease, 2, 3), DRMQ_ERROR_NONE);
                ASSERT_EQ(settle(&b, SETTLE_EXTEND, got.lease, 6, 9), DRMQ_ERROR_NONE);
        }
        got = fetch(&b, id, group, 2, 1000);
        ASSERT_EQ(le64_get(got.lease.first_offset), 4);
        ASSERT_EQ(got.n, 2);
        ASSERT_EQ(settle(&a, SETTLE_ACK, mine.lease, 2, 3), DRMQ_ERROR_NONE);
        broker_client_end(&a);
        broker_client_end(&b);
        done(&f, &c);
}

/* An acknowledgement that is in flight while the window closes leases offset 4, after 1 to 3 were recalled. */
TEST(a_lease_that_is_assigned_while_the_window_closes_does_not_overtake_recalled_ones) {
        for (unsigned variant = 0; variant < 40; variant++) {
                const bool is_fetching = variant % 2;
                struct sim_disk_speed slow = sim_disk_speed_default;
                uint64_t id, group, closing;
                struct broker_fixture f;
                struct broker_client c;
                struct got got, early = {};

                begin(&f, &c, 9);
                id = broker_client_topic(&c, "t", 1);
                for (unsigned i = 0; i < 5; i++)
                        (void) broker_client_produce(&c, id, 1, 10);
                ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                got = take(&c, send_fetch_bytes(&c, id, group, 1, 0, /* max_bytes= */ 1));
                ASSERT_EQ(got.n, 1);

                slow.log_min = slow.log_max = 10 * USEC_PER_MSEC;
                sim_process_set_speed(f.process, &slow);
                (void) send_settle(&c, SETTLE_ACK, got.lease, 0, 0);
                broker_fixture_run(&f, variant / 2 * 400);
                closing = send_join(&c, "g", id, 1, /* window= */ 0, /* lease_ms= */ 0);
                if (is_fetching)
                        early = fetch(&c, id, group, 1, /* wait_ms= */ 100);
                ASSERT_EQ(early.n, 0);
                ASSERT_EQ(take_joined(&c, closing, &group), DRMQ_ERROR_NONE);

                ASSERT_EQ(join(&c, "g", id, 1, 1, &group), DRMQ_ERROR_NONE);
                for (uint64_t offset = 1; offset < 5; offset++) {
                        got = fetch(&c, id, group, 1, /* wait_ms= */ 1000);
                        ASSERT_EQ(le64_get(got.lease.first_offset), offset);
                        ASSERT_EQ(le32_get(got.lease.delivery), 1);
                        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, offset, offset),
                                  DRMQ_ERROR_NONE);
                }
                done(&f, &c);
        }
}

/* Reads take a job, which is done before anything is logged. */
static void be_slow(struct broker_fixture *f) {
        struct sim_disk_speed speed = sim_disk_speed_default;

        speed.read_min = speed.read_max = 10 * USEC_PER_MSEC;
        speed.log_min = speed.log_max = 50 * USEC_PER_MSEC;
        sim_process_set_speed(f->process, &speed);
        sim_disk_set_faults(f->disk, &(struct sim_disk_faults){ .read_again = 1000000 });
}

TEST(what_is_given_to_others_while_it_is_read_is_not_sent) {
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group, poll;
        struct got got;

        begin(&f, &c, 10);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 4, 10);
        be_slow(&f);
        poll = send_fetch(&a, id, group, 1, 0);
        ASSERT_EQ(join(&a, "g", id, 1, 0, &group), DRMQ_ERROR_NONE); /* it takes no more */
        ASSERT_EQ(take(&a, poll).n, 0);
        ASSERT_EQ(join(&b, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&b, id, group, 2, 1000);
        ASSERT_EQ(got.n, 4);
        ASSERT_EQ(le32_get(got.lease.delivery), 1);
        broker_client_end(&a);
        broker_client_end(&b);
        done(&f, &c);
}

TEST(who_is_given_less_while_it_is_read_is_sent_no_more) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group, poll;
        struct got got;

        begin(&f, &c, 31);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 4, 10);
        slow.read_min = slow.read_max = USEC_PER_SEC;
        sim_process_set_speed(f.process, &slow);
        sim_disk_set_faults(f.disk, &(struct sim_disk_faults){ .read_again = 1000000 });

        /* What it has not been sent is given back, half of it comes to it again, and half to another one:
         * under the same number. */
        poll = send_fetch(&a, id, group, 1, 0);
        ASSERT_EQ(join(&a, "g", id, 1, 0, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&a, "g", id, 1, 2, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&b, "g", id, 2, 2, &group), DRMQ_ERROR_NONE);
        got = take(&a, poll);
        ASSERT_EQ(got.n, 2);
        ASSERT_EQ(le64_get(got.lease.last_offset), 1);
        got = fetch(&b, id, group, 2, 5000);
        ASSERT_EQ(got.n, 2);
        ASSERT_EQ(le64_get(got.lease.first_offset), 2);
        ASSERT_EQ(le32_get(got.lease.delivery), 1);
        broker_client_end(&a);
        broker_client_end(&b);
        done(&f, &c);
}

/* A member whose connection is gone asks to join by another one while what he was given is being given
 * back. */
TEST(what_is_given_back_is_not_sent_under_the_same_number_to_who_comes_back) {
        struct broker_client c, a, b, other;
        struct broker_fixture f;
        struct got got, later;
        uint64_t id, group, joined;

        begin(&f, &c, 21);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        broker_client_connect(&other, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 4, 10);
        ASSERT_EQ(join(&a, "g", id, 1, 8, &group), DRMQ_ERROR_NONE);
        be_slow(&f);
        (void) send_fetch(&a, id, group, 1, 0);
        broker_fixture_run(&f, 5 * USEC_PER_MSEC);
        broker_client_end(&a);
        broker_fixture_run(&f, 5 * USEC_PER_MSEC);
        joined = send_join(&b, "g", id, 1, 8, 0);
        ASSERT_EQ(take_joined(&b, joined, &group), DRMQ_ERROR_NONE);
        got = fetch(&b, id, group, 1, 0);
        ASSERT_EQ(got.n, 4);
        broker_client_end(&b);

        ASSERT_EQ(join(&other, "g", id, 2, 8, &group), DRMQ_ERROR_NONE);
        later = fetch(&other, id, group, 2, 5000);
        ASSERT_EQ(later.n, 4);
        ASSERT_GT(le32_get(later.lease.delivery), le32_get(got.lease.delivery));
        broker_client_end(&other);
        done(&f, &c);
}

TEST(a_lease_ends_where_nothing_is_said_and_lasts_where_it_is_extended) {
        struct broker_client c, b;
        struct broker_fixture f;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 3);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 1, 10);
        ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 1, 0);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(join(&b, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);
        for (unsigned i = 0; i < 4; i++) {
                broker_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_EQ(settle(&c, SETTLE_EXTEND, got.lease, 0, 0), DRMQ_ERROR_NONE);
        }
        ASSERT_EQ(fetch(&b, id, group, 2, 0).n, 0);

        broker_fixture_run(&f, 35 * USEC_PER_SEC); /* and its back-off */
        got = fetch(&b, id, group, 2, 0);
        if (got.n == 0)
                got = fetch(&c, id, group, 1, 0);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(le32_get(got.lease.delivery), 2);
        broker_client_end(&b);
        done(&f, &c);
}

static const struct group *find_group(const struct broker_fixture *f, uint64_t id) {
        return groups_find_id(&broker_find_shard(f->broker, 1)->state->groups, id);
}

/* What the node keeps of a member goes with it, also where its connection stays. */
TEST(who_comes_again_and_again_takes_no_more_room) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        unsigned n = 0;

        begin(&f, &c, 3);
        id = broker_client_topic(&c, "t", 1);
        for (unsigned i = 0; i < 20; i++) {
                ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE, "g", id);
        }
        LIST_FOREACH(&f.broker->conns, conn, struct conn, link)
                for (const struct list *l = conn->seats.next; l != &conn->seats; l = l->next)
                        n++;
        ASSERT_LE(n, 1);
        done(&f, &c);
}

TEST(who_is_at_a_message_for_long_keeps_it_whatever_he_has_not_asked_for) {
        for (unsigned restarts = 0; restarts < 2; restarts++) {
                struct broker_client c, a;
                struct broker_fixture f;
                uint64_t id, group;
                struct got mine, got;

                begin(&f, &c, 14);
                broker_client_connect(&a, &f);
                id = broker_client_topic(&c, "t", 1);
                ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                (void) broker_client_produce(&c, id, 1, 10);
                mine = fetch(&a, id, group, 1, 0);
                ASSERT_EQ(mine.n, 1);
                for (unsigned i = 0; i < 3; i++) /* they are his, and he has no room for them */
                        (void) broker_client_produce(&c, id, 1, 10);
                if (restarts) {
                        broker_fixture_end(&f, /* power_cut= */ true);
                        broker_client_end(&a);
                        broker_client_end(&c);
                        broker_fixture_start(&f);
                        broker_client_connect(&a, &f);
                        broker_client_connect(&c, &f);
                        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                }
                for (unsigned i = 0; i < 12; i++) {
                        ASSERT_EQ(settle(&a, SETTLE_EXTEND, mine.lease, 0, 0), DRMQ_ERROR_NONE);
                        broker_fixture_run(&f, 10 * USEC_PER_SEC);
                }

                /* Others may have them. */
                ASSERT_EQ(join(&c, "g", id, 2, 16, &group), DRMQ_ERROR_NONE);
                for (size_t n = 0; n < 3; n += got.n) {
                        got = fetch(&c, id, group, 2, 20000);
                        ASSERT_EQ(le64_get(got.lease.first_offset), n + 1);
                        ASSERT_EQ(settle(&a, SETTLE_EXTEND, mine.lease, 0, 0), DRMQ_ERROR_NONE);
                }
                broker_client_end(&a);
                done(&f, &c);
        }
}

TEST(what_was_never_sent_has_not_failed) {
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group;
        struct got first, got;

        begin(&f, &c, 15);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&a, "g", id, 1, 1, &group), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 5, 10);
        (void) broker_client_produce(&c, id, 5, 10);
        first = fetch(&a, id, group, 1, 0);
        ASSERT_EQ(first.n, 1);

        /* He settles all of the batch that he was sent, and never asks for the next one. */
        ASSERT_EQ(join(&b, "g", id, 2, 16, &group), DRMQ_ERROR_NONE);
        got = take(&b, send_fetch_bytes(&b, id, group, 2, 0, /* max_bytes= */ 1));
        ASSERT_EQ(got.n, 4);
        ASSERT_EQ(settle(&b, SETTLE_ACK, got.lease, 1, 4), DRMQ_ERROR_NONE);
        for (unsigned i = 0; i < 4; i++) {
                broker_fixture_run(&f, 10 * USEC_PER_SEC);
                ASSERT_EQ(settle(&a, SETTLE_EXTEND, first.lease, 0, 0), DRMQ_ERROR_NONE);
        }
        ASSERT_EQ(join(&c, "g", id, 3, 16, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 3, 0);
        ASSERT_EQ(got.n, 5);
        ASSERT_EQ(le32_get(got.lease.delivery), 1);
        ASSERT_EQ(group_lease(find_group(&f, group), 5)->n_failures, 0);
        broker_client_end(&a);
        broker_client_end(&b);
        done(&f, &c);
}

TEST(a_long_lease_keeps_no_shorter_one_from_its_end) {
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 16);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 2, 10);
        ASSERT_EQ(join_for(&a, "g", id, 1, 1, 3600000, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 1);
        ASSERT_EQ(join_for(&b, "g", id, 2, 1, 5000, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&b, id, group, 2, 0).n, 1);

        ASSERT_EQ(join(&c, "g", id, 3, 1, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 3, 10000);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(le64_get(got.lease.first_offset), 1);
        ASSERT_EQ(le32_get(got.lease.delivery), 2);
        broker_client_end(&a);
        broker_client_end(&b);
        done(&f, &c);
}

/* Who is there already cannot know that leases are shorter from now on, and extends his as he was told. */
TEST(a_member_has_what_it_has_for_as_long_as_it_was_told) {
        struct broker_client c, a;
        struct broker_fixture f;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 17);
        broker_client_connect(&a, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 1, 10);
        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&a, id, group, 1, 0);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(join_for(&c, "g", id, 2, 4, 1000, &group), DRMQ_ERROR_NONE);
        for (unsigned i = 0; i < 3; i++) {
                ASSERT_EQ(settle(&a, SETTLE_EXTEND, got.lease, 0, 0), DRMQ_ERROR_NONE);
                broker_fixture_run(&f, 10 * USEC_PER_SEC);
        }
        ASSERT_EQ(fetch(&c, id, group, 2, 0).n, 0);

        /* What the other one has ends as he was told. */
        ASSERT_EQ(settle(&a, SETTLE_ACK, got.lease, 0, 0), DRMQ_ERROR_NONE);
        broker_client_end(&a);
        (void) broker_client_produce(&c, id, 1, 10);
        got = fetch(&c, id, group, 2, 1000);
        ASSERT_EQ(got.n, 1);
        broker_fixture_run(&f, 2 * USEC_PER_SEC);
        ASSERT_EQ(settle(&c, SETTLE_EXTEND, got.lease, 1, 1), DRMQ_ERROR_STALE_LEASE);
        done(&f, &c);
}

TEST(a_clock_that_is_set_makes_no_lease_shorter_or_longer) {
        const int64_t hour_ms = 3600 * 1000;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 18);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 1, 10);
        ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 1, 0);
        ASSERT_EQ(got.n, 1);
        sim_process_shift_wall(f.process, hour_ms);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(settle(&c, SETTLE_EXTEND, got.lease, 0, 0), DRMQ_ERROR_NONE);
        sim_process_shift_wall(f.process, -hour_ms);
        broker_fixture_run(&f, 35 * USEC_PER_SEC);
        ASSERT_EQ(settle(&c, SETTLE_EXTEND, got.lease, 0, 0), DRMQ_ERROR_STALE_LEASE);
        done(&f, &c);
}

TEST(who_comes_back_by_another_connection_is_sent_all_that_he_has) {
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group, poll;
        struct got got;

        begin(&f, &c, 17);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 3, 10);
        ASSERT_EQ(join(&a, "g", id, 1, 8, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 3); /* which never arrives */
        poll = send_fetch(&a, id, group, 1, 10000);
        broker_fixture_run(&f, 100 * USEC_PER_MSEC);

        /* The broker has not seen yet that the first one is dead. */
        ASSERT_EQ(join(&b, "g", id, 1, 8, &group), DRMQ_ERROR_NONE);
        got = fetch(&b, id, group, 1, 0);
        ASSERT_EQ(got.n, 3);
        ASSERT_EQ(le32_get(got.lease.delivery), 1);
        /* Nor is what comes sent to where nobody is. */
        (void) broker_client_produce(&c, id, 2, 10);
        ASSERT_EQ(take(&a, poll).error, DRMQ_ERROR_UNKNOWN_MEMBER);
        ASSERT_EQ(fetch(&b, id, group, 1, 0).n, 2);
        broker_client_end(&a);
        ASSERT_EQ(settle(&b, SETTLE_ACK, got.lease, 0, 4), DRMQ_ERROR_NONE);
        broker_client_end(&b);
        done(&f, &c);
}

/* One batch of what @member has. Return: its first lease. */
static struct settle_row
fetch_one(struct broker_client *c, uint64_t partition_id, uint64_t group_id, uint64_t member) {
        return take(c,
                    send_fetch_bytes(c,
                                     partition_id,
                                     group_id,
                                     member,
                                     /* wait_ms= */ 0,
                                     /* max_bytes= */ 1))
                .lease;
}

TEST(who_is_alone_receives_in_order_over_the_next_connection_too) {
        struct broker_client c, again;
        struct broker_fixture f;
        uint64_t id, group;

        begin(&f, &c, 3);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 7, 16, &group), DRMQ_ERROR_NONE);
        for (unsigned i = 0; i < 3; i++)
                (void) broker_client_produce(&c, id, 2, 10);
        ASSERT_EQ(le64_get(fetch_one(&c, id, group, 7).first_offset), 0);

        broker_client_connect(&again, &f);
        ASSERT_EQ(join(&again, "g", id, 7, 16, &group), DRMQ_ERROR_NONE);
        for (uint64_t offset = 0; offset < 6; offset += 2)
                ASSERT_EQ(le64_get(fetch_one(&again, id, group, 7).first_offset), offset);
        broker_client_end(&again);
        done(&f, &c);
}

TEST(who_is_alone_receives_in_order_whatever_he_gives_back) {
        struct broker_fixture f;
        struct broker_client c;
        struct settle_row lease;
        uint64_t id, group;

        begin(&f, &c, 3);
        id = broker_client_topic(&c, "t", 1);
        for (unsigned i = 0; i < 2; i++)
                (void) broker_client_produce(&c, id, 2, 10);
        ASSERT_EQ(join(&c, "g", id, 7, 16, &group), DRMQ_ERROR_NONE); /* one lease of both */
        (void) broker_client_produce(&c, id, 2, 10);
        lease = fetch_one(&c, id, group, 7);
        ASSERT_EQ(le64_get(lease.first_offset), 0);

        ASSERT_EQ(settle(&c, SETTLE_NACK, lease, 0, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(le64_get(fetch_one(&c, id, group, 7).first_offset), 2);
        ASSERT_EQ(le64_get(fetch_one(&c, id, group, 7).first_offset), 4);
        done(&f, &c);
}

TEST(leases_outlive_the_broker) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got before, got;

        begin(&f, &c, 4);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 6, 10);
        ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
        before = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(before.n, 4);
        ASSERT_EQ(settle(&c, SETTLE_ACK, before.lease, 1, 1), DRMQ_ERROR_NONE);

        broker_fixture_end(&f, /* power_cut= */ true);
        broker_client_end(&c);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(fetch(&c, id, group, 9, 0).error, DRMQ_ERROR_UNKNOWN_MEMBER);
        ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 4); /* 0, 2, 3, and 4, for which there is room */
        ASSERT_EQ(le32_get(got.lease.delivery), 1);
        ASSERT_EQ(settle(&c, SETTLE_ACK, before.lease, 0, 3), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 4, 4), DRMQ_ERROR_NONE);
        done(&f, &c);
}

static size_t count_members(struct broker_fixture *f, uint64_t group) {
        return groups_find_id(&broker_find_shard(f->broker, 1)->state->groups, group)
                ->members.n_nodes;
}

TEST(a_lease_holds_for_its_length_after_a_restart) {
        enum { STAYS_AWAY, RETURNS_LATE, SETTLES_BY_TOKEN, RETURNS_AND_CLOSES, N_CASES };

        for (unsigned i = 0; i < 2 * N_CASES; i++) {
                struct broker_fixture f;
                struct broker_client c, a;
                uint64_t id, group;
                struct got mine;

                begin(&f, &c, 5);
                id = broker_client_topic(&c, "t", 1);
                (void) broker_client_produce(&c, id, 2, 10);
                ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
                mine = fetch(&c, id, group, 9, 0);
                ASSERT_EQ(mine.n, 2);
                ASSERT_EQ(join(&c, "g", id, 8, 4, &group), DRMQ_ERROR_NONE); /* it has no lease */
                broker_fixture_end(&f, /* power_cut= */ i >= N_CASES);
                broker_client_end(&c);
                broker_fixture_start(&f);
                broker_client_connect(&c, &f);
                ASSERT_EQ(join(&c, "g", id, 10, 4, &group), DRMQ_ERROR_NONE);
                broker_fixture_run(&f, 25 * USEC_PER_SEC);
                ASSERT_EQ(fetch(&c, id, group, 10, 0).n, 0);
                ASSERT_EQ(count_members(&f, group), 2);

                broker_client_connect(&a, &f);
                if (i % N_CASES == RETURNS_LATE) {
                        ASSERT_EQ(settle(&a, SETTLE_EXTEND, mine.lease, 0, 1), DRMQ_ERROR_NONE);
                        broker_fixture_run(&f, 25 * USEC_PER_SEC);
                }
                if (i % N_CASES == RETURNS_LATE || i % N_CASES == SETTLES_BY_TOKEN)
                        ASSERT_EQ(settle(&a, SETTLE_ACK, mine.lease, 0, 1), DRMQ_ERROR_NONE);
                if (i % N_CASES == RETURNS_AND_CLOSES)
                        ASSERT_EQ(join(&a, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
                broker_client_end(&a);
                ASSERT_EQ(fetch(&c, id, group, 10, 3000).n,
                          i % N_CASES == RETURNS_AND_CLOSES ? 2 : 0);
                if (i % N_CASES == STAYS_AWAY)
                        ASSERT_EQ(fetch(&c, id, group, 10, 5000).n, 2);
                ASSERT_EQ(count_members(&f, group), 1);
                done(&f, &c);
        }
}

static void depart(struct broker_client *c, uint64_t partition_id, uint64_t member) {
        Drmq__Proto__GroupLeaveRequest q = DRMQ__PROTO__GROUP_LEAVE_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.group = (char *) "g";
        q.member = member;
        q.partition_id = &partition_id;
        q.n_partition_id = 1;
        q.keeps_leases = true;
        r = broker_client_wait(c, broker_client_send(c, FRAME_GROUP_LEAVE, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

TEST(who_departs_leaves_his_leases_for_their_time) {
        for (unsigned restarts = 0; restarts < 2; restarts++) {
                struct broker_fixture f;
                struct broker_client c, a;
                uint64_t id, group;
                struct got mine, got;

                begin(&f, &c, 12);
                broker_client_connect(&a, &f);
                id = broker_client_topic(&c, "t", 1);
                (void) broker_client_produce(&c, id, 6, 10);
                ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                mine = fetch(&a, id, group, 1, 0);
                ASSERT_EQ(mine.n, 4);
                broker_fixture_run(&f, 25 * USEC_PER_SEC);
                depart(&a, id, 1);
                broker_client_end(&a);

                if (restarts) {
                        broker_fixture_end(&f, /* power_cut= */ true);
                        broker_client_end(&c);
                        broker_fixture_start(&f);
                        broker_client_connect(&c, &f);
                }
                ASSERT_EQ(join(&c, "g", id, 2, 16, &group), DRMQ_ERROR_NONE);
                got = fetch(&c, id, group, 2, 0);
                ASSERT_EQ(got.n, 2);
                ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 4, 5), DRMQ_ERROR_NONE);
                broker_fixture_run(&f, 25 * USEC_PER_SEC);
                ASSERT_EQ(settle(&c, SETTLE_ACK, mine.lease, 1, 2), DRMQ_ERROR_NONE);
                ASSERT_EQ(fetch(&c, id, group, 2, 0).n, 0);

                /* Then they come again, and he is forgotten. */
                broker_fixture_run(&f, 10 * USEC_PER_SEC);
                got = fetch(&c, id, group, 2, 0);
                ASSERT_EQ(got.n, 2);
                ASSERT_EQ(le32_get(got.lease.delivery), 2);
                ASSERT_EQ(settle(&c, SETTLE_ACK, mine.lease, 0, 3), DRMQ_ERROR_STALE_LEASE);
                ASSERT_EQ(count_members(&f, group), 1);
                done(&f, &c);
        }
}

/* Who settles by token is not a member any more, and cannot say what he has. */
TEST(who_departs_from_a_new_leader_leaves_his_leases_too) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got mine;

        begin(&f, &c, 12);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 4, 10);
        ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        mine = fetch(&c, id, group, 1, 0);
        ASSERT_EQ(mine.n, 4);
        broker_fixture_end(&f, /* power_cut= */ true);
        broker_client_end(&c);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(join(&c, "g", id, 1, 0, &group), DRMQ_ERROR_NONE);
        depart(&c, id, 1);

        ASSERT_EQ(join(&c, "g", id, 2, 16, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&c, id, group, 2, 1000).n, 0);
        ASSERT_EQ(settle(&c, SETTLE_ACK, mine.lease, 0, 3), DRMQ_ERROR_NONE);
        done(&f, &c);
}

static uint64_t find_topic(struct broker_fixture *f, const char *name) {
        const struct topic *t = state_topic(broker_metadata(f->broker)->state, name);

        return t ? t->partitions[0]->id : 0;
}

TEST(what_is_rejected_or_fails_too_often_is_buried_with_what_it_was) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, dead;
        struct got got;

        begin(&f, &c, 6);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 3, 10);
        ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, 1, 1), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, USEC_PER_SEC);
        dead = find_topic(&f, "dlq.g.t");
        ASSERT_GT(dead, 0);
        ASSERT_EQ(broker_client_read(&c, dead, 0), 1);

        for (unsigned i = 0; i < 5; i++) {
                ASSERT_EQ(settle(&c, SETTLE_NACK, got.lease, 0, 0), DRMQ_ERROR_NONE);
                if (i < 4)
                        got = fetch(&c, id, group, 9, 60000);
        }
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(broker_client_read(&c, dead, 0), 2);
        /* Nothing of it comes again. */
        ASSERT_EQ(fetch(&c, id, group, 9, 0).n, 0);
        broker_fixture_end(&f, /* power_cut= */ true);
        broker_client_end(&c);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(le64_get(got.lease.first_offset), 2);
        ASSERT_EQ(broker_client_read(&c, dead, 0), 2);
        done(&f, &c);
}

TEST(all_of_a_batch_can_be_buried_from_any_end) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, dead;
        struct got got;

        begin(&f, &c, 7);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 40, 10);
        (void) broker_client_produce(&c, id, 40, 10);
        ASSERT_EQ(join(&c, "g", id, 9, 100, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 80);
        /* The last ones first, and others while those are on their way. */
        for (uint64_t i = 80; i > 20; i -= 20)
                ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, i - 20, i - 1), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, 0, 19), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        dead = find_topic(&f, "dlq.g.t");
        ASSERT_EQ(broker_client_read(&c, dead, 0), 80);
        ASSERT_EQ(fetch(&c, id, group, 9, 0).n, 0);
        done(&f, &c);
}

static uint64_t send_with(struct broker_client *c,
                          uint64_t partition_id,
                          struct slice batch,
                          struct settle_row row,
                          uint64_t offset) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct produce_slice slice = { .partition_id = le64_of(partition_id),
                                       .batch_bytes = le32_of((uint32_t) batch.size) };
        uint64_t correlation;

        row.kind = SETTLE_ACK;
        row.first_offset = row.last_offset = le64_of(offset);
        q.atomic = true;
        q.settle.data = (void *) &row;
        q.settle.len = sizeof(row);
        correlation = broker_client_send(c, FRAME_PRODUCE, &q, &slice, sizeof(slice), &batch, 1);
        slice_done(&batch);
        return correlation;
}

static enum drmq_error take_produced(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        return r->frame.type == FRAME_ERROR
                       ? broker_reply_error(r)
                       : (enum drmq_error) le32_get(broker_reply_result(r, 0)->error);
}

static enum drmq_error produce_with(struct broker_client *c,
                                    uint64_t partition_id,
                                    struct slice batch,
                                    struct settle_row row,
                                    uint64_t offset) {
        return take_produced(c, send_with(c, partition_id, batch, row, offset));
}

TEST(an_acknowledgement_and_what_it_led_to_are_both_there_or_neither) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, to, group;
        struct got got;

        begin(&f, &c, 7);
        id = broker_client_topic(&c, "t", 1);
        to = broker_client_topic(&c, "to", 1);
        (void) broker_client_produce(&c, id, 3, 10);
        ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(produce_with(&c, to, broker_batch(5, 0, 0, 1, 8), got.lease, 0), DRMQ_ERROR_NONE);
        /* Asked again it is known, and done once. */
        ASSERT_EQ(produce_with(&c, to, broker_batch(5, 0, 0, 1, 8), got.lease, 0),
                  DRMQ_ERROR_DUPLICATE);
        ASSERT_EQ(broker_client_read(&c, to, 0), 1);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 0), DRMQ_ERROR_DUPLICATE);

        /* A lease that has ended: neither. */
        ASSERT_EQ(settle(&c, SETTLE_RELEASE, got.lease, 1, 1), DRMQ_ERROR_NONE);
        ASSERT_EQ(produce_with(&c, to, broker_batch(5, 0, 1, 1, 8), got.lease, 1),
                  DRMQ_ERROR_STALE_LEASE);
        ASSERT_EQ(broker_client_read(&c, to, 0), 1);
        ASSERT_EQ(produce_with(&c, to, broker_batch(5, 0, 1, 1, 8), got.lease, 2), DRMQ_ERROR_NONE);
        ASSERT_EQ(broker_client_read(&c, to, 0), 2);

        broker_fixture_end(&f, /* power_cut= */ true);
        broker_client_end(&c);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(broker_client_read(&c, to, 0), 2);
        ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(le64_get(got.lease.first_offset), 1);
        done(&f, &c);
}

static void produce_at(struct broker_client *c,
                       uint64_t partition_id,
                       int64_t not_before_ms,
                       int64_t expires_at_ms) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct slice batch = broker_batch(-1, -1, -1, 2, 8);
        struct produce_slice slice = { .partition_id = le64_of(partition_id),
                                       .not_before_ms = le64_of((uint64_t) not_before_ms),
                                       .expires_at_ms = le64_of((uint64_t) expires_at_ms),
                                       .batch_bytes = le32_of((uint32_t) batch.size) };
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                c, broker_client_send(c, FRAME_PRODUCE, &q, &slice, sizeof(slice), &batch, 1));

        ASSERT_EQ(le32_get(broker_reply_result(r, 0)->error), DRMQ_ERROR_NONE);
        slice_done(&batch);
}

TEST(what_is_delayed_comes_when_it_is_due_and_what_has_expired_never) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        int64_t now_ms;
        struct got got;

        begin(&f, &c, 8);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        now_ms = shard_append_time_ms(broker_find_shard(f.broker, 1));
        produce_at(&c, id, now_ms + 60000, 0);
        produce_at(&c, id, 0, now_ms - 1);
        produce_at(&c, id, 0, 0);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 2);
        ASSERT_EQ(le64_get(got.lease.first_offset), 4);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 4, 5), DRMQ_ERROR_NONE);

        broker_fixture_run(&f, 50 * USEC_PER_SEC);
        ASSERT_EQ(fetch(&c, id, group, 9, 0).n, 0);
        got = fetch(&c, id, group, 9, 15000);
        ASSERT_EQ(got.n, 2);
        ASSERT_EQ(le64_get(got.lease.first_offset), 0);
        ASSERT_EQ(le32_get(got.lease.delivery), 1);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 1), DRMQ_ERROR_NONE);
        done(&f, &c);
}

/* The clock was ahead, and was put right: the log's time stays where it is, and who sends goes by the clock. */
TEST(what_is_fresh_by_the_clock_has_not_expired_whatever_the_log_says) {
        const int64_t hour_ms = 3600 * 1000;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct shard *s;
        struct got got;

        begin(&f, &c, 22);
        id = broker_client_topic(&c, "t", 1);
        s = broker_find_shard(f.broker, 1);
        sim_process_shift_wall(f.process, hour_ms);
        (void) broker_client_produce(&c, id, 1, 10);
        sim_process_shift_wall(f.process, -hour_ms);
        ASSERT_GT(shard_append_time_ms(s), shard_now_ms(s) + hour_ms / 2);

        produce_at(&c, id, 0, shard_now_ms(s) + 60000);
        produce_at(&c, id, 0, shard_now_ms(s) - 1);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 3);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 2), DRMQ_ERROR_NONE);

        /* Those behind what was given out, too. */
        produce_at(&c, id, 0, shard_now_ms(s) + 60000);
        ASSERT_EQ(fetch(&c, id, group, 9, 1000).n, 2);
        ASSERT_EQ(groups_find(&s->state->groups, id, "g")->n_expired, 2);
        done(&f, &c);
}

/* Returns how long the next delivery takes, in ms. */
static usec_t time_to_next(struct broker_client *c, uint64_t id, uint64_t group, struct got *ret) {
        const usec_t begin_usec = sim_world_now(c->fixture->world);

        for (unsigned i = 0; i < 100; i++) {
                *ret = fetch(c, id, group, 9, 10000);
                if (ret->n > 0)
                        break;
        }
        return (sim_world_now(c->fixture->world) - begin_usec) / USEC_PER_MSEC;
}

TEST(timers_are_on_time_after_the_clock_was_ahead) {
        const int64_t ahead_ms = INT64_C(2) * 86400 * 1000;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 22);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        sim_process_shift_wall(f.process, ahead_ms);
        (void) broker_client_produce(&c, id, 1, 10);
        got = fetch(&c, id, group, 9, 0);
        got.lease.delay_ms = le32_of(30000);
        ASSERT_EQ(settle(&c, SETTLE_NACK, got.lease, 0, 0), DRMQ_ERROR_NONE);
        sim_process_shift_wall(f.process, -ahead_ms);

        /* This batch is logged before the correction. The back-off keeps its remaining time. */
        produce_at(&c, id, sim_world_wall_ms(f.world) + 100000, 0);
        ASSERT_EQ((time_to_next(&c, id, group, &got) + 500) / 1000, 30);
        got.lease.delay_ms = le32_of(40000);
        ASSERT_EQ(settle(&c, SETTLE_NACK, got.lease, 0, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ((time_to_next(&c, id, group, &got) + 500) / 1000, 40);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ((time_to_next(&c, id, group, &got) + 500) / 1000, 30);
        ASSERT_EQ(le32_get(got.lease.delivery), 1);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 1, 2), DRMQ_ERROR_NONE);

        /* The lead is in the checkpoint, and the time without a broker counts. */
        produce_at(&c, id, sim_world_wall_ms(f.world) + 100000, 0);
        ASSERT_EQ(broker_find_shard(f.broker, 1)->state->groups.delays.n_pending, 2);
        broker_client_end(&c);
        broker_fixture_stop(&f);
        broker_fixture_run(&f, 60 * USEC_PER_SEC);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(broker_find_shard(f.broker, 1)->state->groups.delays.n_pending, 2);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ((time_to_next(&c, id, group, &got) + 2000) / 4000, 10);
        done(&f, &c);
}

TEST(a_clock_before_1970_neither_expires_messages_nor_floods_the_log) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, index;

        begin(&f, &c, 22);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        sim_process_shift_wall(f.process, -2 * sim_world_wall_ms(f.world));
        (void) broker_client_produce(&c, id, 1, 10);
        ASSERT_EQ(fetch(&c, id, group, 9, 0).n, 1);

        index = shard_log_last_index(broker_find_shard(f.broker, 1)->log);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_LT(shard_log_last_index(broker_find_shard(f.broker, 1)->log), index + 20);
        done(&f, &c);
}

static bool has_messages(const struct shard *s, uint64_t id) {
        const struct partition *p = state_partition(s->state, id);

        return p && p->next_offset > 0;
}

/* Stores two delayed messages without enabling the delay index. They are leased first and deferred when they are read. */
static void store_unindexed(struct broker_fixture *f, uint64_t id, int64_t not_before_ms) {
        struct shard *s = broker_find_shard(f->broker, 1);
        struct proposal *p = proposal_new(ENTRY_PRODUCE, 1);
        const int64_t time_ms = shard_append_time_ms(s);
        struct batch_view v;

        p->hold = broker_batch(-1, -1, -1, 2, 8);
        p->slices[0] = (struct entry_slice){ .partition_id = id,
                                             .not_before_ms = not_before_ms,
                                             .batch = p->hold.data,
                                             .batch_bytes = (uint32_t) p->hold.size };
        ASSERT_OK(batch_view_init(p->hold.data, p->hold.size, &v));
        ASSERT_OK(head_add(&s->head, shard_next_ticket(s), id, &v, /* base_offset= */ 0, time_ms));
        (void) shard_propose(s, p, time_ms, NULL, NULL);
        broker_settle(f->broker);
        for (unsigned i = 0; i < 100 && !has_messages(s, id); i++)
                broker_fixture_run(f, USEC_PER_MSEC);
        ASSERT_TRUE(has_messages(s, id) && !s->state->groups.delays.is_enabled);
}

/* Who leads next has another clock, and defers what was sent. */
TEST(what_was_sent_keeps_its_number_though_it_is_not_due_any_more) {
        const int64_t hour_ms = 3600 * 1000;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 22);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        store_unindexed(&f, id, shard_append_time_ms(broker_find_shard(f.broker, 1)) + hour_ms / 2);
        sim_process_shift_wall(f.process, hour_ms);
        ASSERT_EQ(fetch(&c, id, group, 9, 0).n, 2);

        broker_fixture_end(&f, /* power_cut= */ false);
        broker_client_end(&c);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&c, id, group, 9, 1000).n, 0);
        sim_process_shift_wall(f.process, hour_ms);
        (void) broker_client_produce(&c, id, 1, 10); /* the log has that time, too */
        got = fetch(&c, id, group, 9, 60000);
        ASSERT_EQ(le64_get(got.lease.first_offset), 0);
        ASSERT_EQ(le32_get(got.lease.delivery), 2);
        done(&f, &c);
}

/* It is put off while its member comes by another connection, and is due when he is there. */
TEST(what_is_put_off_and_sent_all_the_same_does_not_keep_its_number) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group, joining;
        struct got got, later;

        begin(&f, &c, 33);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        store_unindexed(&f, id, shard_append_time_ms(broker_find_shard(f.broker, 1)) + 200);
        ASSERT_EQ(join(&a, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        slow.log_min = slow.log_max = 300 * USEC_PER_MSEC;
        sim_process_set_speed(f.process, &slow);
        joining = send_join(&b, "g", id, 1, 4, /* lease_ms= */ 0);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);
        ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 0);

        ASSERT_EQ(take_joined(&b, joining, &group), DRMQ_ERROR_NONE);
        got = fetch(&b, id, group, 1, 0);
        ASSERT_EQ(got.n, 2);
        later = fetch(&b, id, group, 1, 5000);
        ASSERT_EQ(later.n, 2);
        ASSERT_GT(le32_get(later.lease.delivery), le32_get(got.lease.delivery));
        broker_client_end(&a);
        broker_client_end(&b);
        done(&f, &c);
}

TEST(many_that_wait_are_passed_by_at_once) {
        for (unsigned expired = 0; expired < 2; expired++) {
                struct broker_fixture f;
                struct broker_client c;
                uint64_t id, group, index;
                struct shard *s;
                int64_t now_ms;
                struct got got;

                begin(&f, &c, 21);
                id = broker_client_topic(&c, "t", 1);
                s = broker_find_shard(f.broker, 1);
                now_ms = shard_append_time_ms(s);
                for (unsigned i = 0; i < 200; i++)
                        produce_at(&c, id, expired ? 0 : now_ms + 60000, expired ? now_ms : 0);
                produce_at(&c, id, 0, 0);
                index = s->state->index;
                ASSERT_EQ(join(&c, "g", id, 9, 2, &group), DRMQ_ERROR_NONE);
                got = fetch(&c, id, group, 9, 1000);
                ASSERT_EQ(got.n, 2);
                ASSERT_EQ(le64_get(got.lease.first_offset), 400);
                ASSERT_LT(s->state->index - index, 20);
                ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 400, 401), DRMQ_ERROR_NONE);
                broker_fixture_run(&f, 50 * USEC_PER_SEC);
                got = fetch(&c, id, group, 9, 15000);
                ASSERT_EQ(got.n, expired ? 0 : 2);
                done(&f, &c);
        }
}

/* Each read takes 10 ms, as from a disk that turns. */
static void read_slowly(struct broker_fixture *f) {
        struct sim_disk_speed slow = sim_disk_speed_default;

        slow.read_min = slow.read_max = 10 * USEC_PER_MSEC;
        sim_process_set_speed(f->process, &slow);
        sim_disk_set_faults(f->disk, &(struct sim_disk_faults){ .read_again = 1000000 });
}

TEST(what_expires_or_is_due_while_the_rest_is_read_is_sent_as_it_was_judged) {
        for (unsigned expires = 0; expires < 2; expires++) {
                struct group_want wants[2] = {};
                Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
                struct broker_fixture f;
                struct broker_client c;
                uint64_t id, group;
                int64_t soon_ms;
                struct got got;

                begin(&f, &c, 13);
                id = broker_client_topic(&c, "t", 2);
                soon_ms = shard_append_time_ms(broker_find_shard(f.broker, 1)) + 200;
                if (expires)
                        produce_at(&c, id, 0, soon_ms);
                else
                        store_unindexed(&f, id, soon_ms);
                (void) broker_client_produce(&c, id, 1, 10);
                (void) broker_client_produce(&c, id + 1, 1, 10);
                for (unsigned i = 0; i < 2; i++) {
                        ASSERT_EQ(join(&c, "g", id + i, 9, 16, &group), DRMQ_ERROR_NONE);
                        wants[i].partition_id = le64_of(id + i);
                        wants[i].group_id = le64_of(group);
                }
                read_slowly(&f);
                while (shard_append_time_ms(broker_find_shard(f.broker, 1)) < soon_ms - 5)
                        broker_fixture_run(&f, USEC_PER_MSEC);

                q.member = 9;
                got = take(&c,
                           broker_client_send(
                                   &c, FRAME_GROUP_FETCH, &q, wants, sizeof(wants), NULL, 0));
                ASSERT_EQ(got.n, expires ? 4 : 2);
                done(&f, &c);
        }
}

TEST(who_came_back_while_the_disk_was_slow_is_there) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group, joining;
        struct got got;

        begin(&f, &c, 27);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 4, 10);
        ASSERT_EQ(join(&a, "g", id, 1, 2, &group), DRMQ_ERROR_NONE);
        got = fetch(&a, id, group, 1, 0);
        ASSERT_EQ(got.n, 2);

        /* It says that it takes more, loses patience, and comes by another connection. */
        slow.log_min = slow.log_max = 300 * USEC_PER_MSEC;
        sim_process_set_speed(f.process, &slow);
        (void) send_join(&a, "g", id, 1, 4, /* lease_ms= */ 0);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);
        joining = send_join(&b, "g", id, 1, 4, /* lease_ms= */ 0);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);
        broker_client_end(&a);
        ASSERT_EQ(take_joined(&b, joining, &group), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(fetch(&b, id, group, 1, 0).n, 4);
        ASSERT_EQ(settle(&b, SETTLE_ACK, got.lease, 0, 1), DRMQ_ERROR_NONE);
        broker_client_end(&b);
        done(&f, &c);
}

/* The same of who was no member before: what he is sent is his, whatever became of his first request. */
TEST(who_joined_twice_while_the_disk_was_slow_is_there) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct broker_client c, a, b;
        struct broker_fixture f;
        uint64_t id, group, joining;
        struct got got;

        begin(&f, &c, 32);
        broker_client_connect(&a, &f);
        broker_client_connect(&b, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 4, 10);
        slow.log_min = slow.log_max = 300 * USEC_PER_MSEC;
        sim_process_set_speed(f.process, &slow);
        (void) send_join(&a, "g", id, 1, 4, /* lease_ms= */ 0);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);
        joining = send_join(&b, "g", id, 1, 4, /* lease_ms= */ 0);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);
        broker_client_end(&a);

        ASSERT_EQ(take_joined(&b, joining, &group), DRMQ_ERROR_NONE);
        got = fetch(&b, id, group, 1, 0);
        ASSERT_EQ(got.n, 4);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(settle(&b, SETTLE_ACK, got.lease, 0, 3), DRMQ_ERROR_NONE);
        broker_client_end(&b);
        done(&f, &c);
}

TEST(each_lease_has_an_end_also_of_who_comes_back) {
        struct broker_client c, a;
        struct broker_fixture f;
        uint64_t id, group;

        begin(&f, &c, 26);
        broker_client_connect(&a, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 8, 10);
        ASSERT_EQ(join(&a, "g", id, 1, 2, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 2);
        ASSERT_EQ(join(&c, "g", id, 1, 8, &group), DRMQ_ERROR_NONE); /* and is given more */
        ASSERT_EQ(find_group(&f, group)->n_leased, 8);
        MAP_FOREACH(&find_group(&f, group)->leases, n)
                ASSERT_FALSE(list_is_empty(&CONTAINER_OF(n, struct lease, by_offset)->by_deadline));
        broker_client_end(&a);
        done(&f, &c);
}

struct counting_ask {
        struct group_ask ask;
        unsigned n_told;
};

static void count_told(struct group_ask *ask, int error, const uint8_t *results) {
        ASSERT_EQ(error, 0);
        ASSERT_EQ(results[0], GROUP_UNKNOWN);
        CONTAINER_OF(ask, struct counting_ask, ask)->n_told++;
}

TEST(much_that_is_said_at_once_is_several_entries) {
        struct counting_ask asks[3] = {};
        struct broker_fixture f;
        struct broker_client c;
        struct shard *s;
        uint64_t index;

        begin(&f, &c, 9);
        s = broker_find_shard(f.broker, 1);
        index = s->state->index;
        for (unsigned k = 0; k < ELEMENTSOF(asks); k++) {
                coordinator_ask(s->coordinator, &asks[k].ask, count_told);
                for (unsigned i = 0; i < 150000; i++)
                        group_write_settle(
                                coordinator_write(s->coordinator),
                                &(struct group_settle){ .outcome = OUTCOME_ACK, .group_id = 7 });
        }
        message_free(broker_client_status(&c)); /* an event */
        broker_fixture_run(&f, USEC_PER_SEC);
        for (unsigned k = 0; k < ELEMENTSOF(asks); k++)
                ASSERT_EQ(asks[k].n_told, 1);
        ASSERT_EQ(s->state->index, index + ELEMENTSOF(asks));
        done(&f, &c);
}

struct counting_barrier {
        struct group_barrier barrier;
        unsigned n_run;
};

static void count_run(struct group_barrier *barrier, int error) {
        ASSERT_EQ(error, 0);
        CONTAINER_OF(barrier, struct counting_barrier, barrier)->n_run++;
}

TEST(what_gathers_while_a_barrier_waits_finds_its_place_too) {
        static struct counting_ask asks[30];
        struct counting_barrier barrier = {};
        struct broker_fixture f;
        struct broker_client c;
        struct shard *s;

        begin(&f, &c, 28);
        s = broker_find_shard(f.broker, 1);
        for (unsigned k = 0; k < ELEMENTSOF(asks); k++) {
                coordinator_ask(s->coordinator, &asks[k].ask, count_told);
                for (unsigned i = 0; i < 150000; i++)
                        group_write_settle(
                                coordinator_write(s->coordinator),
                                &(struct group_settle){ .outcome = OUTCOME_ACK, .group_id = 7 });
                if (k == 0)
                        coordinator_wait(s->coordinator, &barrier.barrier, count_run);
        }
        message_free(broker_client_status(&c)); /* an event */
        broker_fixture_run(&f, USEC_PER_SEC);
        for (unsigned k = 0; k < ELEMENTSOF(asks); k++)
                ASSERT_EQ(asks[k].n_told, 1);
        ASSERT_EQ(barrier.n_run, 1);
        done(&f, &c);
}

/* Logs something when it runs, and by then the next one waits. */
struct restless_barrier {
        struct group_barrier barrier;
        struct waiter waiter;
        struct shard *shard;
        unsigned n_run;
};

static void restless_on_done(struct waiter *w, int error) {
        (void) w;
        ASSERT_EQ(error, 0);
}

static void restless_run(struct group_barrier *barrier, int error) {
        struct restless_barrier *b = CONTAINER_OF(barrier, struct restless_barrier, barrier);
        struct byte_writer body;
        struct proposal *p;

        ASSERT_EQ(error, 0);
        if (++b->n_run == 20)
                return;
        p = proposal_new(ENTRY_GROUP, 0);
        ASSERT_NOT_NULL(p);
        byte_writer_init(&body, 0);
        group_write_tick(&body);
        ASSERT_OK(proposal_take_body(p, &body));
        shard_propose(b->shard, p, shard_append_time_ms(b->shard), &b->waiter, restless_on_done);
        coordinator_wait(b->shard->coordinator, &b->barrier, restless_run);
}

TEST(where_a_barrier_always_waits_the_rest_has_its_turn) {
        struct restless_barrier barrier = {};
        struct counting_ask ask = {};
        struct broker_fixture f;
        struct broker_client c;
        struct shard *s;

        begin(&f, &c, 32);
        barrier.shard = s = broker_find_shard(f.broker, 1);
        coordinator_wait(s->coordinator, &barrier.barrier, restless_run);
        coordinator_ask(s->coordinator, &ask.ask, count_told);
        group_write_settle(coordinator_write(s->coordinator),
                           &(struct group_settle){ .outcome = OUTCOME_ACK, .group_id = 7 });
        message_free(broker_client_status(&c)); /* an event */
        while (ask.n_told == 0)
                broker_fixture_run(&f, 100);
        ASSERT_LT(barrier.n_run, 4);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(barrier.n_run, 20);
        ASSERT_EQ(ask.n_told, 1);
        done(&f, &c);
}

struct filling_ask {
        struct group_ask ask;
        int error; /* 1: it waits */
};

static void note_error(struct group_ask *ask, int error, const uint8_t *results) {
        (void) results;
        CONTAINER_OF(ask, struct filling_ask, ask)->error = error;
}

/* Until not even the smallest operation is taken. What was taken before the log knew waits for room. */
static void fill_log(struct broker_fixture *f, struct broker_client *c) {
        static struct filling_ask asks[64];
        struct shard *s = broker_find_shard(f->broker, 1);
        unsigned n = 100000;

        sim_disk_set_capacity(f->disk, sim_disk_used_bytes(f->disk) + 1);
        for (unsigned k = 0; n > 0; k++) {
                ASSERT_LT(k, ELEMENTSOF(asks));
                asks[k].error = 1;
                coordinator_ask(s->coordinator, &asks[k].ask, note_error);
                for (unsigned i = 0; i < n; i++)
                        group_write_settle(
                                coordinator_write(s->coordinator),
                                &(struct group_settle){ .outcome = OUTCOME_ACK, .group_id = 77 });
                message_free(broker_client_status(c)); /* an event */
                broker_fixture_run(f, 100 * USEC_PER_MSEC);
                if (asks[k].error == -ENOSPC)
                        n /= 10;
        }
}

TEST(what_had_no_room_in_the_log_is_said_again_when_there_is_some) {
        struct broker_client c, a;
        struct broker_fixture f;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 18);
        broker_client_connect(&a, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 2, 10);
        ASSERT_EQ(join_for(&a, "g", id, 1, 1, 3600000, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&a, id, group, 1, 0).n, 1);
        ASSERT_EQ(join(&c, "g", id, 2, 1, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 2, 0);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(settle(&c, SETTLE_NACK, got.lease, 1, 1), DRMQ_ERROR_NONE);

        /* One is due meanwhile, and who has the other one goes. */
        fill_log(&f, &c);
        broker_client_end(&a);
        broker_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(fetch(&c, id, group, 2, 0).n, 0);
        sim_disk_set_capacity(f.disk, 0);
        for (unsigned i = 0; i < 2; i++) {
                got = fetch(&c, id, group, 2, 5000);
                ASSERT_EQ(got.n, 1);
                ASSERT_EQ(le32_get(got.lease.delivery), 2);
                ASSERT_EQ(settle(&c,
                                 SETTLE_ACK,
                                 got.lease,
                                 le64_get(got.lease.first_offset),
                                 le64_get(got.lease.first_offset)),
                          DRMQ_ERROR_NONE);
        }
        done(&f, &c);
}

/* Refused for want of room, it is over: the next one that is logged with messages has its turn. */
/* On a full disk of 64 MiB with a reserve of 4 MiB, this takes away the part that the outputs of jobs may use. */
static void take_room_of_outputs(struct broker_fixture *f) {
        sim_disk_set_capacity(f->disk, (64 << 20) - (3 << 19));
        broker_fixture_run(f, 2 * USEC_PER_SEC);
}

TEST(what_the_reserve_refuses_keeps_nobody_waiting) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, to, group;
        unsigned n = 0;
        struct got got;

        broker_fixture_init(&f, 29);
        f.config.segment_bytes = SEGMENT_BYTES_MIN;
        f.config.reserve_bytes = 4 << 20;
        sim_disk_set_capacity(f.disk, 64 << 20);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "t", 1);
        to = broker_client_topic(&c, "to", 1);
        (void) broker_client_produce(&c, id, 4, 10);
        ASSERT_EQ(join_for(&c, "g", id, 9, 4, 3600000, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 4);
        while (broker_client_try(&c, to, broker_batch(-1, -1, -1, 1, 500000), NULL) ==
               DRMQ_ERROR_NONE) {
                ASSERT_LT(++n, 1000);
                broker_fixture_run(&f, 50 * USEC_PER_MSEC);
        }
        take_room_of_outputs(&f);

        for (unsigned i = 0; i < 3; i++)
                ASSERT_EQ(produce_with(&c, to, broker_batch(-1, -1, -1, 1, 500000), got.lease, 0),
                          DRMQ_ERROR_DISK_FULL);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 0), DRMQ_ERROR_NONE);
        done(&f, &c);
}

/* Nothing else is said of the group, which would remind the broker of them. */
TEST(what_was_to_be_buried_before_a_restart_is_buried_after_it) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, to, group;
        unsigned n = 0;
        struct got got;

        broker_fixture_init(&f, 33);
        f.config.segment_bytes = SEGMENT_BYTES_MIN;
        f.config.reserve_bytes = 4 << 20;
        sim_disk_set_capacity(f.disk, 64 << 20);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "t", 1);
        to = broker_client_topic(&c, "to", 1);
        (void) broker_client_topic(&c, "dlq.g.t", 1);
        (void) broker_client_produce(&c, id, 1, 10);
        ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 1);
        /* Fills the disk until not even a small message fits. */
        for (size_t size = 500000; size > 0; size /= 10)
                while (broker_client_try(&c, to, broker_batch(-1, -1, -1, 1, size), NULL) ==
                       DRMQ_ERROR_NONE) {
                        ASSERT_LT(++n, 1000);
                        broker_fixture_run(&f, 50 * USEC_PER_MSEC);
                }
        take_room_of_outputs(&f);
        ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, 0, 0), DRMQ_ERROR_NONE);
        depart(&c, id, 9);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(broker_client_read(&c, find_topic(&f, "dlq.g.t"), 0), 0);

        broker_fixture_end(&f, /* power_cut= */ false);
        broker_client_end(&c);
        sim_disk_set_capacity(f.disk, 0);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(broker_client_read(&c, find_topic(&f, "dlq.g.t"), 0), 1);
        done(&f, &c);
}

/* It would stand behind the checkpoint that the stop leaves. */
TEST(a_node_that_stops_proposes_no_more_that_somebody_has_gone) {
        for (unsigned is_stopping = 0; is_stopping < 2; is_stopping++) {
                struct broker_fixture f;
                struct broker_client c;
                uint64_t id, group, last_index;
                struct shard *s;

                begin(&f, &c, 34);
                id = broker_client_topic(&c, "t", 1);
                (void) broker_client_produce(&c, id, 1, 10);
                ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
                ASSERT_EQ(fetch(&c, id, group, 9, 0).n, 1);
                broker_fixture_end(&f, /* power_cut= */ false);
                broker_client_end(&c);
                broker_fixture_start(&f);

                s = broker_find_shard(f.broker, 1);
                last_index = shard_log_last_index(s->log);
                if (is_stopping)
                        shard_prepare_stop(s);
                broker_fixture_run(&f, 35 * USEC_PER_SEC);
                ASSERT_EQ(shard_log_last_index(s->log) > last_index, !is_stopping);
                broker_client_connect(&c, &f);
                done(&f, &c);
        }
}

/* What is read last turns out not to be due: meanwhile there was something in the first partition. */
TEST(what_comes_while_a_job_reads_in_vain_is_sent_at_once) {
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        struct sim_disk_speed speed = sim_disk_speed_default;
        struct broker_client c, other;
        struct group_want wants[2];
        struct broker_fixture f;
        uint64_t ids[2], group, poll;
        struct got got;

        begin(&f, &c, 30);
        broker_client_connect(&other, &f);
        for (unsigned i = 0; i < 2; i++) {
                ids[i] = broker_client_topic(&c, i == 0 ? "now" : "later", 1);
                ASSERT_EQ(join_for(&c, "g", ids[i], 1, 4, 3600000, &group), DRMQ_ERROR_NONE);
                wants[i] = (struct group_want){ .partition_id = le64_of(ids[i]),
                                                .group_id = le64_of(group) };
        }
        produce_at(&other, ids[1], io_wall_ms(f.broker->io) + 3600000, 0);

        speed.read_min = speed.read_max = USEC_PER_SEC;
        sim_process_set_speed(f.process, &speed);
        sim_disk_set_faults(f.disk, &(struct sim_disk_faults){ .read_again = 1000000 });
        q.member = 1;
        q.wait_ms = 15000;
        poll = broker_client_send(&c, FRAME_GROUP_FETCH, &q, wants, sizeof(wants), NULL, 0);
        broker_fixture_run(&f, 100 * USEC_PER_MSEC);
        (void) broker_client_produce(&other, ids[0], 1, 10);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        got = take(&c, poll);
        ASSERT_EQ(got.n, 1);
        ASSERT_EQ(le64_get(got.lease.partition_id), ids[0]);
        ASSERT_LT(io_now(f.broker->io), 14 * USEC_PER_SEC);
        broker_client_end(&other);
        done(&f, &c);
}

#define LOG_PATH "/data/shard-1/00000000000000000001.log"

/* A batch of two messages, which nobody can read any more once that has been called. */
static void damage(struct broker_fixture *f, const char *value) {
        static uint8_t bytes[SEGMENT_BYTES_MIN * 2];
        ssize_t size = ASSERT_OK(sim_disk_peek(f->disk, LOG_PATH, bytes, sizeof(bytes), 0));
        uint8_t *found = memmem(bytes, (size_t) size, value, strlen(value));

        ASSERT_NOT_NULL(found);
        ASSERT_OK(sim_disk_flip_bit(f->disk, LOG_PATH, (uint64_t) (found - bytes), 3));
}

static void produce_value(struct broker_client *c, uint64_t partition_id, const char *value) {
        struct batch_seal seal = SEAL_INIT;
        struct slice batch;
        struct builder b;

        builder_init(&b, 4096, 4096);
        for (unsigned i = 0; i < 2; i++)
                ASSERT_OK(
                        builder_append(&b, NULL, 0, value, strlen(value), NULL, 0, 1700000000000));
        ASSERT_OK(builder_seal(&b, &seal, &batch));
        builder_done(&b);
        ASSERT_EQ(broker_client_try(c, partition_id, batch, NULL), DRMQ_ERROR_NONE);
}

TEST(what_nobody_can_read_is_in_nobodys_way_and_is_counted_as_lost) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 19);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 2, 10);
        produce_value(&c, id, "to be damaged");
        (void) broker_client_produce(&c, id, 2, 10);
        broker_fixture_run(&f, USEC_PER_SEC);
        damage(&f, "to be damaged");

        ASSERT_EQ(join(&c, "g", id, 1, 16, &group), DRMQ_ERROR_NONE);
        for (uint64_t n = 0; n < 4; n += got.n) {
                got = fetch(&c, id, group, 1, 1000);
                ASSERT_EQ(got.error, DRMQ_ERROR_NONE);
                ASSERT_GT(got.n, 0);
        }
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 1), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 4, 5), DRMQ_ERROR_NONE);
        for (unsigned i = 0; i < 5; i++)
                ASSERT_EQ(fetch(&c, id, group, 1, 10000).n, 0);
        ASSERT_EQ(find_group(&f, group)->n_lost, 2);
        done(&f, &c);
}

/* It is put back while it is on its way to the log that nobody can read it. */
TEST(what_is_counted_as_lost_is_not_buried_as_well) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, dead, group;
        struct got got;

        begin(&f, &c, 42);
        id = broker_client_topic(&c, "t", 1);
        dead = broker_client_topic(&c, "dlq.g.t", 1);
        produce_value(&c, id, "to be damaged");
        ASSERT_EQ(join(&c, "g", id, 1, 16, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 1, 0);
        broker_fixture_run(&f, USEC_PER_SEC);
        damage(&f, "to be damaged");

        slow.log_min = slow.log_max = 300 * USEC_PER_MSEC;
        sim_process_set_speed(f.process, &slow);
        ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, 0, 0), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, 50 * USEC_PER_MSEC);
        damage(&f, "|o be damaged"); /* the same bit */
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(find_group(&f, group)->n_lost, 1);
        ASSERT_EQ(broker_client_read(&c, dead, 0), 0);
        done(&f, &c);
}

TEST(the_dead_reach_their_topic_from_whichever_shard_they_come) {
        Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, shard = 0;
        struct got got;

        begin(&f, &c, 20);
        for (unsigned life = 0; life < 2; life++) {
                id = broker_client_topic(&c, "t", 1);
                ASSERT_NE(broker_shard_number(f.broker, id), shard);
                shard = broker_shard_number(f.broker, id);
                (void) broker_client_produce(&c, id, 1, 10);
                ASSERT_EQ(join(&c, "g", id, 9, 4, &group), DRMQ_ERROR_NONE);
                got = fetch(&c, id, group, 9, 0);
                ASSERT_EQ(got.n, 1);
                ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, 0, 0), DRMQ_ERROR_NONE);
                broker_fixture_run(&f, 2 * USEC_PER_SEC);
                ASSERT_EQ(groups_find_id(&broker_find_shard(f.broker, shard)->state->groups, group)
                                  ->n_dead,
                          1);

                /* The next one of that name lies elsewhere. */
                ASSERT_EQ(broker_client_delete(&c, "t"), DRMQ_ERROR_NONE);
                if (life == 0)
                        broker_reply_free(broker_client_wait(
                                &c, broker_client_send(&c, FRAME_SHARD_ADD, &q, NULL, 0, NULL, 0)));
                broker_fixture_run(&f, 5 * USEC_PER_SEC);
        }
        ASSERT_EQ(state_topic(broker_metadata(f.broker)->state, "dlq.g.t")->n_partitions, 2);
        done(&f, &c);
}

TEST(no_time_is_too_far_away) {
        const int64_t times_ms[] = {
                INT64_MAX, INT64_MAX - 1, (int64_t) OFFSET_MAX + 1, INT64_MIN, -1
        };

        for (unsigned i = 0; i < ELEMENTSOF(times_ms); i++) {
                struct broker_fixture f;
                struct broker_client c;
                uint64_t id, group;

                begin(&f, &c, 21);
                id = broker_client_topic(&c, "t", 1);
                ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
                produce_at(&c, id, times_ms[i], 0);
                produce_at(&c, id, 0, times_ms[i]);
                produce_at(&c, id, times_ms[i], 1); /* it has expired */
                ASSERT_EQ(fetch(&c, id, group, 9, 1000).n, times_ms[i] > 0 ? 2 : 4);
                broker_fixture_run(&f, 5 * USEC_PER_SEC);
                ASSERT_EQ(f.n_fatal, 0);
                done(&f, &c);
        }
}

TEST(what_names_the_same_leases_again_and_again_is_refused) {
        Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        static struct settle_row rows[65536];
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 22);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 40000, 1);
        ASSERT_EQ(join(&c, "g", id, 9, 40000, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 9, 0);
        ASSERT_EQ(got.n, 40000);
        got.lease.kind = SETTLE_RELEASE; /* each second one: each is a lease of its own then */
        for (unsigned i = 0; i < 20000; i++) {
                rows[i] = got.lease;
                rows[i].first_offset = rows[i].last_offset = le64_of(2 * i);
        }
        broker_reply_free(broker_client_wait(
                &c,
                broker_client_send(
                        &c, FRAME_GROUP_SETTLE, &q, rows, 20000 * sizeof(rows[0]), NULL, 0)));
        ASSERT_EQ(find_group(&f, group)->leases.n_nodes, 40000);

        for (unsigned i = 0; i < ELEMENTSOF(rows); i++) {
                rows[i] = got.lease;
                rows[i].delivery = le32_of(77);
        }
        got = (struct got){};
        {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &c,
                        broker_client_send(
                                &c, FRAME_GROUP_SETTLE, &q, rows, sizeof(rows), NULL, 0));

                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_TOO_LARGE);
        }
        done(&f, &c);
}

/* A member says in one request what has become of messages of several topics. */
TEST(a_deleted_topic_is_not_in_the_way_of_what_is_said_of_others) {
        Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL, *gone = NULL;
        const struct settle_result *results;
        struct settle_row rows[3];
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;

        begin(&f, &c, 25);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 2, 10);
        ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(fetch(&c, id, group, 1, 0).n, 2);
        for (size_t i = 0; i < ELEMENTSOF(rows); i++)
                rows[i] = (struct settle_row){
                        .partition_id = le64_of(i == 1 ? id + 1000 : id),
                        .group_id = le64_of(group),
                        .first_offset = le64_of(i / 2),
                        .last_offset = le64_of(i / 2),
                        .delivery = le32_of(1),
                        .kind = SETTLE_ACK,
                };
        r = broker_client_wait(
                &c, broker_client_send(&c, FRAME_GROUP_SETTLE, &q, rows, sizeof(rows), NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        ASSERT_EQ(r->frame.table.size, ELEMENTSOF(rows) * sizeof(*results));
        results = (const void *) r->frame.table.data;
        ASSERT_EQ(le32_get(results[0].error), DRMQ_ERROR_NONE);
        ASSERT_EQ(le32_get(results[1].error), DRMQ_ERROR_UNKNOWN_PARTITION);
        ASSERT_EQ(le32_get(results[2].error), DRMQ_ERROR_NONE);

        /* Nothing else: whose shard would answer? */
        gone = broker_client_wait(
                &c,
                broker_client_send(&c, FRAME_GROUP_SETTLE, &q, rows + 1, sizeof(rows[1]), NULL, 0));
        ASSERT_EQ(broker_reply_error(gone), DRMQ_ERROR_UNKNOWN_PARTITION);
        done(&f, &c);
}

/* Nor of what he leaves: he would have what he was given until his leases end. */
TEST(a_deleted_topic_is_not_in_the_way_of_who_leaves) {
        Drmq__Proto__GroupLeaveRequest q = DRMQ__PROTO__GROUP_LEAVE_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL, *gone = NULL;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t ids[3], group;

        begin(&f, &c, 26);
        ids[0] = broker_client_topic(&c, "t", 1);
        ids[1] = broker_client_topic(&c, "u", 1);
        ids[2] = broker_client_topic(&c, "v", 1);
        for (size_t i = 0; i < ELEMENTSOF(ids); i++) {
                (void) broker_client_produce(&c, ids[i], 2, 10);
                ASSERT_EQ(join(&c, "g", ids[i], 1, 4, &group), DRMQ_ERROR_NONE);
                ASSERT_EQ(fetch(&c, ids[i], group, 1, 0).n, 2);
        }
        ASSERT_EQ(broker_client_delete(&c, "u"), DRMQ_ERROR_NONE);

        q.group = (char *) "g";
        q.member = 1;
        q.partition_id = ids;
        q.n_partition_id = ELEMENTSOF(ids);
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_GROUP_LEAVE, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        for (size_t i = 0; i < ELEMENTSOF(ids); i += 2) { /* others have them at once */
                ASSERT_EQ(join(&c, "g", ids[i], 2, 4, &group), DRMQ_ERROR_NONE);
                ASSERT_EQ(fetch(&c, ids[i], group, 2, 0).n, 2);
        }

        q.partition_id = ids + 1;
        q.n_partition_id = 1;
        gone = broker_client_wait(&c,
                                  broker_client_send(&c, FRAME_GROUP_LEAVE, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(gone), DRMQ_ERROR_UNKNOWN_PARTITION);
        done(&f, &c);
}

/* Nor of who joins, with others beside it or alone. */
TEST(a_deleted_topic_is_not_in_the_way_of_who_joins) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition partitions[3], *pointers[ELEMENTSOF(partitions)];
        struct broker_fixture f;
        struct broker_client c;

        begin(&f, &c, 27);
        for (size_t i = 0; i < ELEMENTSOF(partitions); i++) {
                static const char *const names[] = { "t", "u", "v" };

                drmq__proto__group_join_partition__init(&partitions[i]);
                partitions[i].partition_id = broker_client_topic(&c, names[i], 1);
                pointers[i] = &partitions[i];
        }
        ASSERT_EQ(broker_client_delete(&c, "u"), DRMQ_ERROR_NONE);

        q.group = (char *) "g";
        q.member = 1;
        q.name = (char *) "test:1";
        q.window = 4;
        for (unsigned is_alone = 0; is_alone < 2; is_alone++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
                _cleanup_(message_freep) Drmq__Proto__GroupJoinResponse *m = NULL;

                q.partition = pointers + is_alone;
                q.n_partition = is_alone ? 1 : ELEMENTSOF(pointers);
                r = broker_client_wait(
                        &c, broker_client_send(&c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0));
                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
                m = broker_reply_message(r, FRAME_GROUP_JOIN);
                ASSERT_EQ(m->n_partition, q.n_partition);
                for (size_t i = 0; i < m->n_partition; i++) {
                        const Drmq__Proto__GroupJoined *p = m->partition[i];

                        if (p->partition_id == partitions[1].partition_id) {
                                ASSERT_NOT_NULL(p->error);
                                ASSERT_EQ(p->error->code, DRMQ_ERROR_UNKNOWN_PARTITION);
                        } else {
                                ASSERT_NULL(p->error);
                                ASSERT_GT(p->group_id, 0);
                        }
                }
        }
        done(&f, &c);
}

/* @group: is about to share it. */
static enum drmq_error ask_begin(struct broker_client *c, const char *group, uint64_t id) {
        Drmq__Proto__OffsetsRequest q = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        Drmq__Proto__OffsetQuery query = DRMQ__PROTO__OFFSET_QUERY__INIT, *queries = &query;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        query.partition_id = id;
        q.query = &queries;
        q.n_query = 1;
        q.group = (char *) group;
        r = broker_client_wait(c, broker_client_send(c, FRAME_OFFSETS, &q, NULL, 0, NULL, 0));
        return broker_reply_error(r);
}

/* Else it would be there in both modes, and each of them would refuse it for the other. */
TEST(a_topic_that_is_read_alone_in_part_is_shared_in_no_part) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition partitions[4], *pointers[ELEMENTSOF(partitions)];
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        _cleanup_(message_freep) Drmq__Proto__GroupJoinResponse *m = NULL;
        const struct groups *gs;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, other, group;

        begin(&f, &c, 28);
        id = broker_client_topic(&c, "t", 3);
        other = broker_client_topic(&c, "u", 1);
        gs = &broker_find_shard(f.broker, 1)->state->groups;
        ASSERT_EQ(broker_client_commit(&c, "g", id + 1, 0), DRMQ_ERROR_NONE);
        for (size_t i = 0; i < ELEMENTSOF(partitions); i++) {
                drmq__proto__group_join_partition__init(&partitions[i]);
                partitions[i].partition_id = i < 3 ? id + i : other;
                pointers[i] = &partitions[i];
        }
        q.group = (char *) "g";
        q.member = 1;
        q.name = (char *) "test:1";
        q.window = 4;
        q.partition = pointers;
        q.n_partition = ELEMENTSOF(pointers);
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0));
        m = broker_reply_message(r, FRAME_GROUP_JOIN);
        ASSERT_EQ(m->n_partition, ELEMENTSOF(partitions));
        for (size_t i = 0; i < m->n_partition; i++) {
                const Drmq__Proto__GroupJoined *p = m->partition[i];

                ASSERT_EQ(p->error ? p->error->code : DRMQ_ERROR_NONE,
                          p->partition_id == other ? DRMQ_ERROR_NONE : DRMQ_ERROR_OTHER_MODE);
        }
        ASSERT_EQ(gs->by_id.n_nodes, 1);

        /* Where others are on another shard, who joins asks before. */
        ASSERT_EQ(ask_begin(&c, "", id + 1), DRMQ_ERROR_NONE);
        ASSERT_EQ(ask_begin(&c, "g", id), DRMQ_ERROR_NONE);
        ASSERT_EQ(ask_begin(&c, "g", id + 1), DRMQ_ERROR_OTHER_MODE);

        /* It goes on as it was, and is shared once its position is deleted. */
        ASSERT_EQ(broker_client_commit(&c, "g", id, 0), DRMQ_ERROR_NONE);
        change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE, "g", id);
        change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE, "g", id + 1);
        ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        done(&f, &c);
}

TEST(a_position_that_a_group_is_in_the_way_of_is_not_called_committed) {
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position position = DRMQ__PROTO__POSITION__INIT, *positions = &position;
        struct sim_disk_speed slow = sim_disk_speed_default;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t joining, group;

        begin(&f, &c, 29);
        q.call = 7;
        position.partition_id = broker_client_topic(&c, "t", 1);
        q.group = (char *) "g";
        q.position = &positions;
        q.n_position = 1;
        slow.log_min = slow.log_max = 300 * USEC_PER_MSEC;
        sim_process_set_speed(f.process, &slow);
        joining = send_join(&c, "g", position.partition_id, 1, 4, /* lease_ms= */ 0);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);
        r = broker_client_wait(&c,
                               broker_client_send(&c, FRAME_POSITION_COMMIT, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_OTHER_MODE);
        ASSERT_EQ(take_joined(&c, joining, &group), DRMQ_ERROR_NONE);

        /* The answer was lost. */
        broker_reply_free(r);
        r = broker_client_wait(&c,
                               broker_client_send(&c, FRAME_POSITION_COMMIT, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_OTHER_MODE);
        done(&f, &c);
}

/* Nor does what waits for its turn meanwhile bring back what has gone. */
TEST(who_joins_while_the_topic_is_deleted_leaves_nothing_behind) {
        Drmq__Proto__TopicDeleteRequest q = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        struct sim_disk_speed slow = sim_disk_speed_default;
        uint64_t id, other, group, deleting, joining, producing, settling;
        char *name = (char *) "t";
        struct broker_fixture f;
        struct broker_client c;
        struct got got;

        begin(&f, &c, 43);
        id = broker_client_topic(&c, name, 1);
        other = broker_client_topic(&c, "other", 1);
        (void) broker_client_produce(&c, other, 2, 10);
        ASSERT_EQ(join(&c, "g", other, 1, 4, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, other, group, 1, 0);

        slow.log_min = slow.log_max = 300 * USEC_PER_MSEC;
        sim_process_set_speed(f.process, &slow);
        q.name = &name;
        q.n_name = 1;
        deleting = broker_client_send(&c, FRAME_TOPIC_DELETE, &q, NULL, 0, NULL, 0);
        broker_fixture_run(&f, 50 * USEC_PER_MSEC);
        settling = send_settle(&c, SETTLE_ACK, got.lease, 0, 0);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);
        producing = send_with(&c, other, broker_batch(-1, -1, -1, 1, 8), got.lease, 1);
        joining = send_join(&c, "g", id, 1, 4, /* lease_ms= */ 0);

        broker_reply_free(broker_client_wait(&c, deleting));
        ASSERT_EQ(take_settled(&c, settling), DRMQ_ERROR_NONE);
        ASSERT_EQ(take_produced(&c, producing), DRMQ_ERROR_NONE);
        ASSERT_EQ(take_joined(&c, joining, &group), DRMQ_ERROR_UNKNOWN_PARTITION);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_NULL(state_partition(broker_find_shard(f.broker, SHARD_FIRST)->state, id));
        done(&f, &c);
}

TEST(members_have_a_limit_over_all_groups) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;

        broker_fixture_init(&f, 23);
        f.config.positions_max = 3;
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "t", 2);
        ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&c, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&c, "g", id + 1, 1, 4, &group), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&c, "g", id + 1, 2, 4, &group), DRMQ_ERROR_TOO_MANY);
        ASSERT_EQ(join(&c, "g", id, 2, 8, &group), DRMQ_ERROR_NONE); /* it is there */
        done(&f, &c);
}

/* They are there though nobody is a member. */
TEST(groups_have_a_limit) {
        static const char *const names[] = { "a", "b" };
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;

        broker_fixture_init(&f, 24);
        f.config.positions_max = ELEMENTSOF(names);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "t", 1);
        for (size_t i = 0; i < ELEMENTSOF(names); i++) {
                struct broker_client member;

                broker_client_connect(&member, &f);
                ASSERT_EQ(join(&member, names[i], id, 1, 4, &group), DRMQ_ERROR_NONE);
                broker_client_end(&member);
                broker_fixture_run(&f, 100 * USEC_PER_MSEC);
        }
        ASSERT_EQ(join(&c, "c", id, 1, 4, &group), DRMQ_ERROR_TOO_MANY);
        ASSERT_EQ(join(&c, "a", id, 1, 4, &group), DRMQ_ERROR_NONE);
        done(&f, &c);
}

TEST(many_who_join_at_once_are_let_in_one_after_the_other) {
        enum { N_REQUESTS = 40, N_PARTITIONS = 20000 };
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT;
        static Drmq__Proto__GroupJoinPartition *partitions[N_PARTITIONS];
        uint64_t correlations[N_REQUESTS];
        char group[200], name[100];
        struct broker_fixture f;
        struct broker_client c;
        size_t before, most = 0;

        broker_fixture_init(&f, 24);
        f.config.request_budget_bytes = 16 << 20;
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        p.partition_id = broker_client_topic(&c, "t", 1);
        memset(group, 'g', sizeof(group) - 1);
        memset(name, 'n', sizeof(name) - 1);
        group[sizeof(group) - 1] = name[sizeof(name) - 1] = '\0';
        for (unsigned i = 0; i < N_PARTITIONS; i++)
                partitions[i] = &p;
        q.group = group;
        q.name = name;
        q.member = 1;
        q.partition = partitions;
        q.n_partition = N_PARTITIONS;
        for (unsigned i = 0; i < N_REQUESTS; i++)
                correlations[i] = broker_client_send(&c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0);

        before = mem_bytes();
        for (unsigned i = 0; i < N_REQUESTS; i++) {
                struct broker_reply *r;

                while (!(r = broker_client_take(&c, correlations[i]))) {
                        ASSERT_TRUE(sim_world_step(f.world, USEC_INFINITY));
                        most = MAX(most, mem_bytes());
                }
                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
                broker_reply_free(r);
        }
        ASSERT_LT((most - before) >> 20, 100);
        done(&f, &c);
}

TEST(many_who_go_at_once_are_several_entries) {
        enum { N_PARTITIONS = 10000, N_MEMBERS = 20 };
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        static Drmq__Proto__GroupJoinPartition partitions[N_PARTITIONS], *pointers[N_PARTITIONS];
        struct broker_client c, a;
        struct broker_fixture f;
        const struct shard *s;
        uint64_t id, index;

        begin(&f, &c, 25);
        broker_client_connect(&a, &f);
        id = broker_client_topic(&c, "t", N_PARTITIONS);
        for (unsigned i = 0; i < N_PARTITIONS; i++) {
                drmq__proto__group_join_partition__init(partitions + i);
                partitions[i].partition_id = id + i;
                pointers[i] = partitions + i;
        }
        q.group = (char *) "g";
        q.partition = pointers;
        q.n_partition = N_PARTITIONS;
        for (q.member = 1; q.member <= N_MEMBERS; q.member++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &a, broker_client_send(&a, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0));

                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        }
        s = broker_find_shard(f.broker, 1);
        ASSERT_EQ(s->state->groups.n_members, N_PARTITIONS * N_MEMBERS);

        index = s->state->index;
        broker_client_end(&a);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(s->state->groups.n_members, 0);
        ASSERT_GE(s->state->index - index, 3);
        done(&f, &c);
}

/* ---- By chance ---- */

#define CHANCE_CLIENTS 4u
#define CHANCE_TOPICS 3u

struct chance {
        struct random random;
        struct broker_fixture f;
        struct broker_client clients[CHANCE_CLIENTS];
        struct settle_row leases[64]; /* of those that somebody was given */
        unsigned n_leases;
        uint64_t ids[CHANCE_TOPICS];
        uint64_t groups[CHANCE_TOPICS]; /* one of each partition */
};

/* Mostly one that is there, and at that client. */
static uint64_t chance_member(struct chance *t, const struct broker_client *c) {
        return random_chance(&t->random, 1, 10) ? random_between(&t->random, 1, CHANCE_CLIENTS + 1)
                                                : (uint64_t) (c - t->clients) + 1;
}

static uint64_t chance_offset(struct chance *t) {
        static const uint64_t odd[] = { 0, 1, UINT32_MAX, OFFSET_MAX - 1, OFFSET_MAX, UINT64_MAX };

        return random_between(&t->random, 0, 9) > 0
                       ? random_between(&t->random, 0, 60)
                       : odd[random_between(&t->random, 0, ELEMENTSOF(odd) - 1)];
}

static bool chance_is_there(struct chance *t, uint64_t partition_id) {
        for (unsigned i = 0; i < CHANCE_TOPICS; i++)
                if (t->ids[i] == partition_id)
                        return true;
        return random_chance(&t->random, 1, 50);
}

static struct settle_row chance_row(struct chance *t) {
        struct settle_row row = t->leases[random_below(&t->random, MAX(t->n_leases, 1u))];

        if (!chance_is_there(t, le64_get(row.partition_id)))
                row.partition_id = le64_of(t->ids[0]);
        row.kind = (uint8_t) random_between(&t->random, 1, _SETTLE_KIND_MAX - 1);
        if (random_chance(&t->random, 1, 4)) {
                const uint64_t first = le64_get(row.first_offset), last = le64_get(row.last_offset);

                row.first_offset = row.last_offset =
                        le64_of(random_between(&t->random, first, last));
        }
        if (random_chance(&t->random, 1, 40)) {
                row.first_offset = le64_of(chance_offset(t));
                row.last_offset = le64_of(chance_offset(t));
        }
        if (random_between(&t->random, 0, 5) == 0)
                row.delay_ms = le32_of((uint32_t) random_between(&t->random, 0, 5000));
        return row;
}

static void chance_learn_groups(struct chance *t, const struct broker_reply *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupJoinResponse *m =
                broker_reply_message(r, FRAME_GROUP_JOIN);

        for (unsigned i = 0; i < CHANCE_TOPICS; i++)
                if (m->partition[0]->partition_id == t->ids[i] && !m->partition[0]->error)
                        t->groups[i] = m->partition[0]->group_id;
}

/* What answers have delivered is known from then on. */
static void chance_learn(struct chance *t, struct broker_client *c) {
        struct broker_reply *r;

        while ((r = list_pop(&c->replies, struct broker_reply, link))) {
                if (r->frame.type == FRAME_GROUP_JOIN)
                        chance_learn_groups(t, r);
                if (r->frame.type == FRAME_GROUP_FETCH) {
                        Drmq__Proto__GroupFetchResponse *m =
                                broker_reply_message(r, FRAME_GROUP_FETCH);

                        for (size_t i = 0; i < m->n_delivery; i++) {
                                const Drmq__Proto__GroupDelivery *d = m->delivery[i];

                                unsigned k = t->n_leases < ELEMENTSOF(t->leases)
                                                     ? t->n_leases++
                                                     : (unsigned) random_below(
                                                               &t->random, ELEMENTSOF(t->leases));

                                t->leases[k] = (struct settle_row){
                                        .partition_id = le64_of(d->partition_id),
                                        .group_id = le64_of(d->group_id),
                                        .n_resets = le32_of(d->n_resets),
                                        .first_offset = le64_of(d->first_offset),
                                        .last_offset = le64_of(d->last_offset),
                                        .delivery = le32_of(d->delivery),
                                };
                        }
                        message_free(m);
                }
                broker_reply_free(r);
        }
}

static void chance_change(struct chance *t, struct broker_client *c, uint64_t id) {
        Drmq__Proto__GroupChangeRequest q = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        Drmq__Proto__GroupChangePartition p = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT, *pp = &p;

        q.group = (char *) (random_between(&t->random, 0, 1) ? "g" : "h");
        q.change = (Drmq__Proto__GroupChange) random_between(&t->random, 0, 3);
        p.partition_id = id;
        p.offset = chance_offset(t);
        q.partition = &pp;
        q.n_partition = 1;
        (void) broker_client_send(c, FRAME_GROUP_CHANGE, &q, NULL, 0, NULL, 0);
}

static void chance_leave(struct chance *t, struct broker_client *c, uint64_t id) {
        Drmq__Proto__GroupLeaveRequest q = DRMQ__PROTO__GROUP_LEAVE_REQUEST__INIT;

        q.group = (char *) "g";
        q.member = chance_member(t, c);
        q.partition_id = &id;
        q.n_partition_id = 1;
        q.keeps_leases = random_between(&t->random, 0, 1);
        (void) broker_client_send(c, FRAME_GROUP_LEAVE, &q, NULL, 0, NULL, 0);
}

static void chance_produce(struct chance *t, struct broker_client *c, uint64_t id) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct slice batch =
                broker_batch(-1, -1, -1, (unsigned) random_between(&t->random, 1, 6), 20);
        const int64_t now_ms = io_wall_ms(sim_process_io(t->f.process));
        struct produce_slice slice = { .partition_id = le64_of(id),
                                       .batch_bytes = le32_of((uint32_t) batch.size) };
        struct settle_row row = chance_row(t);

        if (random_between(&t->random, 0, 3) == 0)
                slice.not_before_ms =
                        le64_of((uint64_t) now_ms + random_between(&t->random, 0, 3000));
        if (random_between(&t->random, 0, 3) == 0)
                slice.expires_at_ms =
                        le64_of((uint64_t) now_ms + random_between(&t->random, 0, 3000));
        if (random_between(&t->random, 0, 2) == 0) {
                row.kind = SETTLE_ACK;
                q.atomic = true;
                q.settle.data = (void *) &row;
                q.settle.len = sizeof(row);
        }
        (void) broker_client_send(c, FRAME_PRODUCE, &q, &slice, sizeof(slice), &batch, 1);
        slice_done(&batch);
}

static void chance_fetch(struct chance *t, struct broker_client *c) {
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        struct group_want wants[CHANCE_TOPICS];

        for (unsigned i = 0; i < CHANCE_TOPICS; i++)
                wants[i] = (struct group_want){
                        .partition_id = le64_of(t->ids[i]),
                        .group_id = le64_of(t->groups[i]),
                };
        q.member = chance_member(t, c);
        q.wait_ms = (uint32_t) random_between(&t->random, 0, 2000);
        q.max_bytes = (uint32_t) random_between(&t->random, 0, 500);
        (void) broker_client_send(c, FRAME_GROUP_FETCH, &q, wants, sizeof(wants), NULL, 0);
}

static void chance_step(struct chance *t) {
        struct broker_client *c = &t->clients[random_between(&t->random, 0, CHANCE_CLIENTS - 1)];
        uint64_t k = random_between(&t->random, 0, CHANCE_TOPICS - 1), id = t->ids[k];
        static const char *const names[CHANCE_TOPICS] = { "a", "b", "c" };
        struct settle_row rows[3];
        uint64_t what = random_between(&t->random, 0, 99);

        if (what < 25) {
                for (unsigned i = 0; i < ELEMENTSOF(rows); i++)
                        rows[i] = chance_row(t);
                (void) broker_client_send(
                        c,
                        FRAME_GROUP_SETTLE,
                        &(Drmq__Proto__GroupSettleRequest) DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT,
                        rows,
                        sizeof(rows[0]) * random_between(&t->random, 1, ELEMENTSOF(rows)),
                        NULL,
                        0);
        } else if (what < 40)
                for (unsigned i = 0; i < CHANCE_TOPICS; i++)
                        (void) send_join(c,
                                         random_chance(&t->random, 19, 20) ? "g" : "h",
                                         t->ids[i],
                                         chance_member(t, c),
                                         (uint32_t) random_between(&t->random, 0, 20),
                                         (uint32_t) random_between(&t->random, 0, 3000));
        else if (what < 65)
                chance_fetch(t, c);
        else if (what < 85)
                chance_produce(t, c, id);
        else if (what < 88)
                chance_leave(t, c, id);
        else if (what < 91)
                chance_change(t, c, id);
        else if (what < 93) {
                broker_client_end(c);
                broker_client_connect(c, &t->f);
        } else if (what == 93) {
                (void) broker_client_delete(c, names[k]);
                t->ids[k] = broker_client_topic(c, names[k], 1);
        } else if (what == 94 && random_between(&t->random, 0, 5) == 0) {
                broker_fixture_end(&t->f, /* power_cut= */ random_between(&t->random, 0, 1));
                for (unsigned i = 0; i < CHANCE_CLIENTS; i++)
                        broker_client_end(&t->clients[i]);
                broker_fixture_start(&t->f);
                for (unsigned i = 0; i < CHANCE_CLIENTS; i++)
                        broker_client_connect(&t->clients[i], &t->f);
        } else
                broker_fixture_run(&t->f, random_between(&t->random, 0, 500) * USEC_PER_MSEC);

        for (unsigned i = 0; i < CHANCE_CLIENTS; i++)
                chance_learn(t, &t->clients[i]);
        ASSERT_EQ(t->f.n_fatal, 0);
}

TEST(whatever_members_say_the_broker_goes_on) {
        static struct chance t;

        for (uint64_t seed = 1; seed <= 20; seed++) {
                t = (struct chance){};
                random_init(&t.random, seed);
                broker_fixture_init(&t.f, seed);
                broker_fixture_start(&t.f);
                sim_disk_set_faults(t.f.disk,
                                    &(struct sim_disk_faults){ .read_again = seed % 2 * 300000 });
                for (unsigned i = 0; i < CHANCE_CLIENTS; i++)
                        broker_client_connect(&t.clients[i], &t.f);
                t.ids[0] = broker_client_topic(&t.clients[0], "a", 1);
                t.ids[1] = broker_client_topic(&t.clients[0], "b", 1);
                t.ids[2] = broker_client_topic(&t.clients[0], "c", 1);
                for (unsigned i = 0; i < 500; i++)
                        chance_step(&t);
                for (unsigned i = 0; i < CHANCE_CLIENTS; i++)
                        broker_client_end(&t.clients[i]);
                broker_fixture_done(&t.f);
        }
}

/* ---- What has become of messages meanwhile ---- */

/* They are given back, under the same number, when the deadline has passed. */
TEST(the_end_of_a_lease_does_not_touch_what_others_were_given_of_it) {
        for (unsigned stays = 0; stays < 2; stays++) {
                struct sim_disk_speed slow = sim_disk_speed_default;
                struct broker_client c, a;
                struct broker_fixture f;
                uint64_t id, group, poll;
                struct got got;

                begin(&f, &c, 34);
                broker_client_connect(&a, &f);
                id = broker_client_topic(&c, "t", 1);
                (void) broker_client_produce(&c, id, 4, 10);
                ASSERT_EQ(join_for(&a, "g", id, 1, 4, 2000, &group), DRMQ_ERROR_NONE);
                ASSERT_EQ(join(&c, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);
                poll = send_fetch(&c, id, group, 2, 10000);
                broker_fixture_run(&f, 1900 * USEC_PER_MSEC);

                slow.log_min = slow.log_max = 600 * USEC_PER_MSEC;
                sim_process_set_speed(f.process, &slow);
                if (stays)
                        (void) send_join(&a, "g", id, 1, /* window= */ 0, /* lease_ms= */ 0);
                else
                        broker_client_end(&a);
                got = take(&c, poll);
                ASSERT_EQ(got.n, 4);
                ASSERT_EQ(le32_get(got.lease.delivery), 1);
                broker_fixture_run(&f, USEC_PER_SEC);
                ASSERT_NOT_NULL(group_lease(find_group(&f, group), 0));
                ASSERT_EQ(group_lease(find_group(&f, group), 0)->n_failures, 0);
                ASSERT_EQ(settle(&c, SETTLE_ACK, got.lease, 0, 3), DRMQ_ERROR_NONE);
                if (stays)
                        broker_client_end(&a);
                done(&f, &c);
        }
}

/* Who has them is there still, and takes no more: nobody else gives them back. */
TEST(what_could_not_be_given_back_for_want_of_room_goes_to_others_in_the_end) {
        struct broker_client c, a;
        struct broker_fixture f;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 35);
        broker_client_connect(&a, &f);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 4, 10);
        ASSERT_EQ(join_for(&a, "g", id, 1, 4, 10000, &group), DRMQ_ERROR_NONE);
        fill_log(&f, &c);
        ASSERT_EQ(join(&a, "g", id, 1, 0, &group), DRMQ_ERROR_DISK_FULL);
        sim_disk_set_capacity(f.disk, 0);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(join(&c, "g", id, 2, 4, &group), DRMQ_ERROR_NONE);
        for (size_t n = 0; n < 4; n += got.n) {
                got = fetch(&c, id, group, 2, 20000);
                ASSERT_GT(got.n, 0);
        }
        broker_client_end(&a);
        done(&f, &c);
}

/* One is buried, and the next one has no topic to go to: what was read for the first one holds all
 * segments that there were. */
TEST(what_waits_for_a_topic_keeps_no_disk_space) {
        enum { VALUE_BYTES = 100000 };
        Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        struct settle_row rows[2];
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, groups[2], used_bytes;

        broker_fixture_init(&f, 36);
        f.config.segment_bytes = SEGMENT_BYTES_MIN;
        f.config.log_max_bytes = 4 * SEGMENT_BYTES_MIN;
        f.config.partitions_max = 2; /* with the first one's */
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "t", 1);
        for (unsigned i = 0; i < 30; i++)
                (void) broker_client_produce(&c, id, 1, VALUE_BYTES);
        for (unsigned i = 0; i < 2; i++) {
                ASSERT_EQ(join(&c, i == 0 ? "g" : "h", id, 1, 100, &groups[i]), DRMQ_ERROR_NONE);
                rows[i] = (struct settle_row){
                        .partition_id = le64_of(id),
                        .group_id = le64_of(groups[i]),
                        .first_offset = le64_of(18),
                        .last_offset = le64_of(18),
                        .delivery = le32_of(1),
                        .kind = SETTLE_REJECT,
                };
        }
        broker_reply_free(broker_client_wait(
                &c, broker_client_send(&c, FRAME_GROUP_SETTLE, &q, rows, sizeof(rows), NULL, 0)));
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(find_group(&f, groups[0])->n_dead, 1);

        for (unsigned i = 0; i < 15; i++) {
                (void) broker_client_produce(&c, id, 1, VALUE_BYTES);
                broker_fixture_run(&f, 50 * USEC_PER_MSEC);
        }
        ASSERT_GT(shard_log_first_index(broker_find_shard(f.broker, 1)->log), 1);
        ASSERT_NOT_NULL(group_first_dying(find_group(&f, groups[1])));
        used_bytes = sim_disk_used_bytes(f.disk);

        /* There is room for it: nothing is freed by that. */
        f.config.partitions_max = 3;
        broker_reconfigure(f.broker, &f.config);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(find_group(&f, groups[1])->n_dead, 1);
        ASSERT_GE(sim_disk_used_bytes(f.disk), used_bytes);
        done(&f, &c);
}

/* Who knows a message from another connection gives it back while it is read for this one. */
TEST(what_is_left_of_a_run_is_sent_though_others_have_its_first_message) {
        struct broker_client c, a;
        struct broker_fixture f;
        uint64_t id, group, poll;
        struct got known, got;

        begin(&f, &c, 37);
        broker_client_connect(&a, &f);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&a, "g", id, 1, 16, &group), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 5, 10);
        (void) broker_client_produce(&c, id, 5, 10);
        known = fetch(&a, id, group, 1, 0);
        ASSERT_EQ(known.n, 10);
        ASSERT_EQ(join(&c, "g", id, 1, 16, &group), DRMQ_ERROR_NONE);

        read_slowly(&f);
        poll = send_fetch(&c, id, group, 1, 0);
        broker_fixture_run(&f, 12 * USEC_PER_MSEC);
        ASSERT_EQ(settle(&a, SETTLE_RELEASE, known.lease, 0, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(group_lease(find_group(&f, group), 0)->delivery, 2);
        ASSERT_NULL(broker_client_take(&c, poll));
        got = take(&c, poll);
        ASSERT_EQ(got.n, 11); /* that one is his again, under the next number */
        broker_client_end(&a);
        done(&f, &c);
}

/* Lets the @n-th request for memory fail while what was sent is answered.
 * Return: whether there was one; @ret_is_answered: not where the connection or the broker has ended. */
static bool
starve(struct broker_fixture *f, struct broker_client *c, uint64_t n, bool *ret_is_answered) {
        bool has_fired;

        c->is_raw = true;
        (void) mem_fail_at(n);
        broker_fixture_run(f, USEC_PER_SEC);
        has_fired = mem_fail_at(0);
        broker_client_cook(c);
        *ret_is_answered = !c->has_ended && f->n_fatal == 0;
        return has_fired;
}

TEST(without_memory_a_lease_holds_and_is_not_called_stale) {
        bool has_fired = true, is_answered;
        unsigned n_refused = 0;

        for (uint64_t n = 1; has_fired; n++) {
                struct broker_fixture f;
                struct broker_client c;
                uint64_t id, to, group, sent;
                enum drmq_error error;
                struct got got;

                begin(&f, &c, 38);
                id = broker_client_topic(&c, "t", 1);
                to = broker_client_topic(&c, "to", 1);
                (void) broker_client_produce(&c, id, 1, 10);
                ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                got = fetch(&c, id, group, 1, 0);
                sent = send_with(&c, to, broker_batch(-1, -1, -1, 1, 8), got.lease, 0);
                has_fired = starve(&f, &c, n, &is_answered);
                if (is_answered) {
                        error = take_produced(&c, sent);
                        n_refused += error == DRMQ_ERROR_NO_MEMORY;
                        ASSERT_NE(error, DRMQ_ERROR_STALE_LEASE);
                }
                done(&f, &c);
        }
        ASSERT_GT(n_refused, 0);
}

TEST(what_there_was_no_memory_to_send_is_sent_when_it_is_asked_for_again) {
        bool has_fired = true, is_answered;
        unsigned n_refused = 0;

        for (uint64_t n = 1; has_fired; n++) {
                struct broker_fixture f;
                struct broker_client c;
                uint64_t id, group, poll;
                struct got got;

                begin(&f, &c, 39);
                id = broker_client_topic(&c, "t", 1);
                (void) broker_client_produce(&c, id, 3, 10);
                ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                poll = send_fetch(&c, id, group, 1, 0);
                has_fired = starve(&f, &c, n, &is_answered);
                if (is_answered) {
                        got = take(&c, poll);
                        if (got.n == 0) {
                                n_refused++;
                                got = fetch(&c, id, group, 1, 0);
                        }
                        ASSERT_EQ(got.n, 3);
                }
                done(&f, &c);
        }
        ASSERT_GT(n_refused, 0);
}

/* As after a pause, when all that had to wait comes at once. */
TEST(what_is_settled_in_time_counts_though_there_was_no_room_to_read_it) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, settled;
        struct budget *small;
        struct got got;

        begin(&f, &c, 60);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 1, 10);
        ASSERT_EQ(join_for(&c, "g", id, 1, 2, /* lease_ms= */ 1000, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 1, 0);
        ASSERT_EQ(got.n, 1);
        broker_fixture_run(&f, 900 * USEC_PER_MSEC);
        small = &f.broker->small_requests;
        budget_charge_forced(small, small->limit_bytes);
        settled = send_settle(&c, SETTLE_ACK, got.lease, 0, 0);
        broker_fixture_run(&f, 380 * USEC_PER_MSEC);
        budget_release(small, small->limit_bytes);
        ASSERT_EQ(take_settled(&c, settled), DRMQ_ERROR_NONE);
        done(&f, &c);
}

/* A message as long as one may be has no room for the headers that say why it is dead. */
TEST(a_long_message_that_dies_keeps_no_other_from_its_topic) {
        const size_t n_bytes = REQUEST_BYTES_MAX - 2000;
        _cleanup_(mem_freep) uint8_t *value = new (uint8_t, n_bytes);
        struct batch_seal seal = SEAL_INIT;
        struct random random;
        struct builder b;
        struct slice batch;
        uint64_t offset;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct shard *s;
        struct group *g;
        struct got got;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        /* Only a compressed batch can hold so long a message. Random bytes keep the batch long too. */
        random_init(&random, 1);
        for (size_t i = 0; i < n_bytes; i++)
                value[i] = i < 8000 ? 0 : (uint8_t) random_between(&random, 0, 255);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        ASSERT_OK(builder_append(&b, NULL, 0, value, n_bytes, NULL, 0, 1700000000000));
        seal.codec = CODEC_ZSTD;
        ASSERT_OK(builder_seal(&b, &seal, &batch));
        builder_done(&b);
        ASSERT_EQ(broker_client_try(&c, id, batch, &offset), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 1, 10);
        ASSERT_EQ(join(&c, "g", id, 7, 16, &group), DRMQ_ERROR_NONE);
        for (unsigned n = 0; n < 2; n += (unsigned) got.n) {
                got = fetch(&c, id, group, 7, 1000);
                ASSERT_GT(got.n, 0);
                ASSERT_EQ(settle(&c,
                                 SETTLE_REJECT,
                                 got.lease,
                                 le64_get(got.lease.first_offset),
                                 le64_get(got.lease.last_offset)),
                          DRMQ_ERROR_NONE);
        }
        broker_fixture_run(&f, 60 * USEC_PER_SEC);
        s = broker_find_shard(f.broker, SHARD_FIRST);
        g = groups_find_id(&s->state->groups, group);
        ASSERT_EQ(g->n_waiting[WAITING_DYING], 0);
        done(&f, &c);
}

/* A batch that is small on the wire, and unpacks to more than an entry may have; so does its first message. */
TEST(what_was_packed_well_is_not_lost_when_it_dies) {
        const size_t n_bytes = 20 << 20;
        _cleanup_(mem_freep) uint8_t *value = new0(uint8_t, n_bytes);
        struct batch_seal seal = SEAL_INIT;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, offset;
        struct builder b;
        struct slice s;
        struct group *g;
        struct got got;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (unsigned i = 0; i < 2; i++)
                ASSERT_OK(builder_append(&b, NULL, 0, value, n_bytes, NULL, 0, 1700000000000));
        seal.codec = CODEC_ZSTD;
        ASSERT_OK(builder_seal(&b, &seal, &s));
        builder_done(&b);
        ASSERT_EQ(broker_client_try(&c, id, s, &offset), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&c, "g", id, 7, 16, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 7, 1000);
        ASSERT_EQ(got.n, 2);
        ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, 0, 0), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, 60 * USEC_PER_SEC);
        g = groups_find_id(&broker_find_shard(f.broker, SHARD_FIRST)->state->groups, group);
        ASSERT_EQ(g->n_lost, 0);
        ASSERT_EQ(g->n_dead, 1);
        done(&f, &c);
}

static void fetch_two(struct broker_client *c, uint64_t a, uint64_t b) {
        Drmq__Proto__FetchRequest q = DRMQ__PROTO__FETCH_REQUEST__INIT;
        const struct fetch_want wants[] = { { .partition_id = le64_of(a) },
                                            { .partition_id = le64_of(b) } };
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        r = broker_client_wait(
                c,
                broker_client_send(
                        c, FRAME_FETCH, &q, wants, (a == b ? 1 : 2) * sizeof(wants[0]), NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

TEST(large_batches_behind_each_other_can_be_read) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t a, b;

        begin(&f, &c, 1);
        a = broker_client_topic(&c, "a", 1);
        b = broker_client_topic(&c, "b", 1);
        for (unsigned i = 0; i < 2; i++)
                (void) broker_client_produce(&c, a, 2, 15 << 19);
        (void) broker_client_produce(&c, b, 2, 15 << 19);
        fetch_two(&c, a, a);
        fetch_two(&c, b, a);
        done(&f, &c);
}

/* What is to be buried is read first: that there is no memory for it is no damage. */
TEST(without_memory_what_dies_is_not_lost) {
        bool has_fired = true, is_answered;

        for (uint64_t n = 1; has_fired; n++) {
                struct broker_fixture f;
                struct broker_client c;
                uint64_t id, dead, group, sent;
                struct got got;

                begin(&f, &c, 41);
                id = broker_client_topic(&c, "t", 1);
                dead = broker_client_topic(&c, "dlq.g.t", 1);
                (void) broker_client_produce(&c, id, 1, 10);
                ASSERT_EQ(join(&c, "g", id, 1, 4, &group), DRMQ_ERROR_NONE);
                got = fetch(&c, id, group, 1, 0);
                sent = send_settle(&c, SETTLE_REJECT, got.lease, 0, 0);
                has_fired = starve(&f, &c, n, &is_answered);
                if (is_answered && take_settled(&c, sent) == DRMQ_ERROR_NONE) {
                        broker_fixture_run(&f, 5 * USEC_PER_SEC);
                        ASSERT_EQ(find_group(&f, group)->n_lost, 0);
                        ASSERT_EQ(broker_client_read(&c, dead, 0), 1);
                }
                done(&f, &c);
        }
}

/* Like fetch(), but accepts excerpts. *@ret_bytes is the size of the batches. */
static struct got fetch_excerpts(struct broker_client *c,
                                 uint64_t partition_id,
                                 uint64_t group_id,
                                 uint64_t member,
                                 size_t *ret_bytes) {
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        struct group_want want = { .partition_id = le64_of(partition_id),
                                   .group_id = le64_of(group_id) };
        struct broker_reply *r;

        q.member = member;
        q.accepts_excerpts = true;
        r = broker_client_wait(
                c, broker_client_send(c, FRAME_GROUP_FETCH, &q, &want, sizeof(want), NULL, 0));
        *ret_bytes = r->frame.body.size;
        list_append(&c->replies, &r->link);
        return take(c, c->correlation);
}

static void ack_all(struct broker_client *c, struct got got) {
        const uint64_t first = le64_get(got.lease.first_offset);

        ASSERT_EQ(settle(c, SETTLE_ACK, got.lease, first, first + got.n - 1), DRMQ_ERROR_NONE);
}

static bool is_cached(struct broker *b, uint64_t partition_id, uint64_t offset) {
        _cleanup_(log_read_freep) struct log_read *r =
                excerpts_read(b, partition_id, offset, offset);

        return r;
}

TEST(a_small_lease_of_a_large_batch_is_sent_as_an_excerpt_on_request) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        size_t n_bytes;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 500, 100);
        (void) broker_client_produce(&c, id, 500, 100);
        ASSERT_EQ(join(&c, "g", id, 7, 30, &group), DRMQ_ERROR_NONE);
        for (unsigned n = 0; n < 900; n += 30) {
                const struct got got = fetch_excerpts(&c, id, group, 7, &n_bytes);

                ASSERT_EQ(got.n, 30);
                ASSERT_EQ(le64_get(got.lease.first_offset), n);
                ASSERT_TRUE(n_bytes > 3000 && n_bytes < 4500);
                ack_all(&c, got);
        }

        r = broker_client_wait(&c, send_fetch(&c, id, group, 7, 0));
        ASSERT_GT(r->frame.body.size, 50000);
        broker_fixture_run(&f, EXCERPTS_USEC);
        ASSERT_NULL(f.broker->excerpts);
        done(&f, &c);
}

/* Creates the topic "t" with one compressed batch of 2,000 messages. */
static uint64_t produce_compressed(struct broker_client *c) {
        const uint64_t id = broker_client_topic(c, "t", 1);
        struct batch_seal seal = SEAL_INIT;
        struct random random;
        struct builder b;
        struct slice batch;

        random_init(&random, 1);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (unsigned i = 0; i < 2000; i++) {
                const uint64_t value[12] = { random_below(&random, UINT64_MAX) };

                ASSERT_OK(builder_append(&b, nullptr, 0, value, sizeof(value), nullptr, 0, 1));
        }
        seal.codec = CODEC_GZIP;
        ASSERT_OK(builder_seal(&b, &seal, &batch));
        builder_done(&b);
        ASSERT_EQ(broker_client_try(c, id, batch, nullptr), DRMQ_ERROR_NONE);
        return id;
}

static bool count_unpacked(int64_t n_bytes, void *userdata) {
        *(int64_t *) userdata += MAX(n_bytes, INT64_C(0));
        return true;
}

TEST(a_compressed_batch_is_not_decompressed_for_each_dead_letter_or_result) {
        static const uint64_t rejected[] = { 1500, 1600, 20, 1999, 0 };
        int64_t n_bytes = 0, once = 0;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;

        begin(&f, &c, 1);
        id = produce_compressed(&c);
        ASSERT_EQ(join(&c, "g", id, 7, 2000, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 7, 0);
        ASSERT_EQ(got.n, 2000);
        ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, 1, 1), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, 3 * USEC_PER_SEC); /* creates the dead-letter topic */

        codec_set_meter(count_unpacked, &n_bytes);
        for (size_t i = 0; i < ELEMENTSOF(rejected); i++) {
                ASSERT_EQ(settle(&c, SETTLE_REJECT, got.lease, rejected[i], rejected[i]),
                          DRMQ_ERROR_NONE);
                broker_fixture_run(&f, 100 * USEC_PER_MSEC);
                once = once ?: n_bytes;
        }
        ASSERT_GT(once, 0);
        ASSERT_EQ(n_bytes, once);
        ASSERT_EQ(broker_client_read(&c, find_topic(&f, "dlq.g.t"), 0), 1 + ELEMENTSOF(rejected));

        n_bytes = 0;
        for (uint64_t offset = 50; offset < 2000; offset += 100) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = nullptr;
                Drmq__Proto__ResultGetRequest q = DRMQ__PROTO__RESULT_GET_REQUEST__INIT;

                q.partition_id = id;
                q.offset = offset;
                r = broker_client_wait(
                        &c, broker_client_send(&c, FRAME_RESULT_GET, &q, nullptr, 0, nullptr, 0));
                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        }
        ASSERT_EQ(n_bytes, 2 * once);
        codec_set_meter(nullptr, nullptr);
        done(&f, &c);
}

TEST(a_compressed_batch_is_sent_whole_only_until_it_is_decompressed) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        size_t n_bytes;

        begin(&f, &c, 1);
        id = produce_compressed(&c);
        ASSERT_EQ(join(&c, "g", id, 7, 10, &group), DRMQ_ERROR_NONE);
        for (unsigned n = 0; n < 100; n += 10) {
                const struct got got = fetch_excerpts(&c, id, group, 7, &n_bytes);

                ASSERT_EQ(got.n, 10);
                ASSERT_EQ(le64_get(got.lease.first_offset), n);
                ASSERT_TRUE(n == 0 ? n_bytes > 16000 : n_bytes < 2500);
                ack_all(&c, got);
                broker_fixture_run(&f, 20 * USEC_PER_MSEC);
        }
        ASSERT_NULL(excerpts_read(f.broker, id, 0, 1500)); /* the whole batch is shorter */
        broker_fixture_run(&f, EXCERPTS_USEC);
        ASSERT_NULL(f.broker->excerpts);
        done(&f, &c);
}

TEST(the_cache_of_batches_has_a_limit) {
        enum { N = 10, BATCH_BYTES = 2000000 };
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, groups[N];
        size_t n_bytes, n_cached = 0;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", N);
        for (unsigned i = 0; i < N; i++) {
                (void) broker_client_produce(&c, id + i, 100, BATCH_BYTES / 100);
                ASSERT_EQ(join(&c, "g", id + i, 7, 1, &groups[i]), DRMQ_ERROR_NONE);
        }
        for (unsigned i = 0; i < N; i++)
                ASSERT_EQ(fetch_excerpts(&c, id + i, groups[i], 7, &n_bytes).n, 1);
        for (unsigned i = 0; i < N; i++)
                n_cached += is_cached(f.broker, id + i, 50);
        ASSERT_EQ(n_cached, EXCERPTS_BYTES_MAX / BATCH_BYTES);
        ASSERT_FALSE(is_cached(f.broker, id, 50));
        done(&f, &c);
}

TEST(a_cached_batch_that_expires_is_not_sent) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, 200, 100);
        struct produce_slice row = { .batch_bytes = le32_of((uint32_t) batch.size) };
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;
        struct got got;
        size_t n_bytes;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 7, 10, &group), DRMQ_ERROR_NONE);
        row.partition_id = le64_of(id);
        row.expires_at_ms = le64_of((uint64_t) shard_now_ms(broker_find_shard(f.broker, 1)) + 300);
        broker_reply_free(broker_client_wait(
                &c, broker_client_send(&c, FRAME_PRODUCE, &q, &row, sizeof(row), &batch, 1)));
        got = fetch_excerpts(&c, id, group, 7, &n_bytes);
        ASSERT_EQ(got.n, 10);

        broker_fixture_run(&f, 400 * USEC_PER_MSEC);
        ack_all(&c, got);
        ASSERT_TRUE(is_cached(f.broker, id, 10));
        ASSERT_EQ(fetch_excerpts(&c, id, group, 7, &n_bytes).n, 0);
        done(&f, &c);
}

static void
produce_with_priority(struct broker_client *c, uint64_t partition_id, uint8_t priority) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, 1, 100);
        const struct produce_slice row = { .partition_id = le64_of(partition_id),
                                           .batch_bytes = le32_of((uint32_t) batch.size),
                                           .priority = priority };

        broker_reply_free(broker_client_wait(
                c, broker_client_send(c, FRAME_PRODUCE, &q, &row, sizeof(row), &batch, 1)));
}

TEST(tiny_batches_of_mixed_priorities_are_sent_together_and_in_order) {
        /* Offsets 0 and 1 have level 0, 2 and 3 have level 1, and so on in turn. */
        enum { N = 320, WINDOW = 40, PER_LEVEL = N / 4 };
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, poll;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        for (unsigned i = 0; i < N; i++)
                produce_with_priority(&c, id, i / 2 % 4);
        ASSERT_EQ(join(&c, "g", id, 7, WINDOW, &group), DRMQ_ERROR_NONE);

        poll = send_fetch(&c, id, group, 7, 0);
        for (unsigned n = 0; n < N; n += WINDOW) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(&c, poll);
                const struct fetch_slice *rows = (const void *) r->frame.table.data;
                Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
                const uint8_t *batch = r->frame.body.data;
                struct settle_row acks[WINDOW];

                ASSERT_EQ(r->frame.table.size, WINDOW * sizeof(*rows));
                for (unsigned i = 0; i < WINDOW; i++) {
                        const unsigned level = 3 - (n + i) / PER_LEVEL, k = (n + i) % PER_LEVEL;
                        const uint64_t offset = k / 2 * 8 + level * 2 + k % 2;
                        struct batch_view v;

                        ASSERT_EQ(le64_get(rows[i].base_offset), offset);
                        ASSERT_EQ(rows[i].priority, level);
                        ASSERT_EQ(batch_view_init(batch, le32_get(rows[i].batch_bytes), &v), 0);
                        ASSERT_TRUE(batch_verify(&v) >= 0 && (uint64_t) v.base_offset == offset);
                        batch += v.size;
                        acks[i] = (struct settle_row){ .partition_id = le64_of(id),
                                                       .group_id = le64_of(group),
                                                       .first_offset = le64_of(offset),
                                                       .last_offset = le64_of(offset),
                                                       .delivery = le32_of(1),
                                                       .kind = SETTLE_ACK };
                }

                /* This fetch waits for the next leases, and must have room for all of them. */
                poll = send_fetch(&c, id, group, 7, 500);
                broker_reply_free(broker_client_wait(
                        &c,
                        broker_client_send(
                                &c, FRAME_GROUP_SETTLE, &q, acks, sizeof(acks), NULL, 0)));
        }
        ASSERT_EQ(take(&c, poll).n, 0);
        done(&f, &c);
}

static const struct io_ops *plain_ops;
static size_t first_write_bytes;

static ssize_t note_writev(struct io_stream *s, const struct iovec *iov, size_t n) {
        if (first_write_bytes == 0)
                for (size_t i = 0; i < n; i++)
                        first_write_bytes += iov[i].iov_len;
        return plain_ops->writev(s, iov, n);
}

TEST(an_acknowledgement_and_the_next_lease_are_answered_with_one_write) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, poll;
        struct io_ops ops;
        struct got got;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 200, 100);
        ASSERT_EQ(join(&c, "g", id, 7, 10, &group), DRMQ_ERROR_NONE);
        got = fetch(&c, id, group, 7, 0);
        poll = send_fetch(&c, id, group, 7, 10000);
        broker_fixture_run(&f, 10 * USEC_PER_MSEC);

        plain_ops = f.broker->io->ops;
        ops = *plain_ops;
        ops.writev = note_writev;
        f.broker->io->ops = &ops;
        ack_all(&c, got);
        ASSERT_EQ(take(&c, poll).n, 10);
        f.broker->io->ops = plain_ops;
        ASSERT_GT(first_write_bytes, 20000);
        done(&f, &c);
}

/* The request pauses only the partition, so the state is that of a release without pause marks. */
TEST(a_pause_without_a_mark_gets_one) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        ASSERT_EQ(join(&c, "g", id, 9, 16, &group), DRMQ_ERROR_NONE);
        change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE, "g", id);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(stored_pause(broker_metadata_state(f.broker), "g", id), MARK_PAUSED);
        done(&f, &c);
}
