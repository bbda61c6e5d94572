/* SPDX-License-Identifier: Apache-2.0 */

/* What people see of consumer groups, and what they tell them to do. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/report-groups.h"
#include "drmqd/core/report/report.h"
#include "proto/message.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define MEMBER 7u

static void begin(struct broker_fixture *f, struct broker_client *c, uint64_t seed) {
        broker_fixture_init(f, seed);
        broker_fixture_start(f);
        broker_client_connect(c, f);
}

static void done(struct broker_fixture *f, struct broker_client *c) {
        broker_client_end(c);
        broker_fixture_done(f);
}

/* The answer's header; message_free(). NULL: an error, which is in *ret_error. */
static void *ask(struct broker_client *c,
                 enum frame_type type,
                 const void *message,
                 enum drmq_error *ret_error) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                broker_client_wait(c, broker_client_send(c, type, message, NULL, 0, NULL, 0));

        *ret_error = broker_reply_error(r);
        return *ret_error == DRMQ_ERROR_NONE ? broker_reply_message(r, type) : NULL;
}

/* Return: the group's id. */
static uint64_t join(struct broker_client *c,
                     const char *group,
                     uint64_t partition_id,
                     uint64_t member,
                     uint32_t window) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT,
                                        *partitions[] = { &p };
        _cleanup_(message_freep) Drmq__Proto__GroupJoinResponse *m = NULL;
        enum drmq_error error;

        p.partition_id = partition_id;
        q.group = (char *) group;
        q.member = member;
        q.name = (char *) "test:1";
        q.window = window;
        q.partition = partitions;
        q.n_partition = 1;
        m = ask(c, FRAME_GROUP_JOIN, &q, &error);
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
        ASSERT_NULL(m->partition[0]->error);
        return m->partition[0]->group_id;
}

static void fetch(struct broker_client *c, uint64_t partition_id, uint64_t group_id) {
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        struct group_want want = { .partition_id = le64_of(partition_id),
                                   .group_id = le64_of(group_id) };
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.member = MEMBER;
        r = broker_client_wait(
                c, broker_client_send(c, FRAME_GROUP_FETCH, &q, &want, sizeof(want), NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

static enum drmq_error settle(struct broker_client *c,
                              enum settle_kind kind,
                              uint64_t partition_id,
                              uint64_t group_id,
                              uint64_t offset) {
        Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        struct settle_row row = {
                .partition_id = le64_of(partition_id),
                .group_id = le64_of(group_id),
                .first_offset = le64_of(offset),
                .last_offset = le64_of(offset),
                .delivery = le32_of(1),
                .kind = (uint8_t) kind,
        };
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                c, broker_client_send(c, FRAME_GROUP_SETTLE, &q, &row, sizeof(row), NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        return (enum drmq_error) le32_load(r->frame.table.data);
}

static void leave(struct broker_client *c, const char *group, uint64_t partition_id) {
        Drmq__Proto__GroupLeaveRequest q = DRMQ__PROTO__GROUP_LEAVE_REQUEST__INIT;
        enum drmq_error error;

        q.group = (char *) group;
        q.member = MEMBER;
        q.partition_id = &partition_id;
        q.n_partition_id = 1;
        message_free(ask(c, FRAME_GROUP_LEAVE, &q, &error));
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
}

static Drmq__Proto__GroupsResponse *groups(struct broker_client *c,
                                           uint64_t shard,
                                           const char *group,
                                           bool members,
                                           const Drmq__Proto__GroupsResponse *behind) {
        Drmq__Proto__GroupsRequest q = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        Drmq__Proto__GroupsResponse *m;
        enum drmq_error error;

        q.shard = shard;
        q.group = (char *) group;
        q.members = members;
        if (behind) {
                q.from_group_id = behind->next_group_id;
                q.from_member = behind->next_member;
        }
        m = ask(c, FRAME_GROUPS, &q, &error);
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
        return m;
}

static enum drmq_error change_one(struct broker_client *c,
                                  Drmq__Proto__GroupChange what,
                                  const char *group,
                                  Drmq__Proto__GroupChangePartition *partition) {
        Drmq__Proto__GroupChangeRequest q = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        enum drmq_error error;

        q.change = what;
        q.group = (char *) group;
        q.partition = &partition;
        q.n_partition = 1;
        message_free(ask(c, FRAME_GROUP_CHANGE, &q, &error));
        return error;
}

/* @group_id, @n_resets: the one that is meant; 0: whichever is there */
static enum drmq_error change_seen(struct broker_client *c,
                                   Drmq__Proto__GroupChange what,
                                   const char *group,
                                   uint64_t partition_id,
                                   uint64_t offset,
                                   uint64_t group_id,
                                   uint32_t n_resets) {
        Drmq__Proto__GroupChangePartition p = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT;

        p.partition_id = partition_id;
        p.offset = offset;
        p.group_id = group_id;
        p.n_resets = n_resets;
        return change_one(c, what, group, &p);
}

static enum drmq_error change(struct broker_client *c,
                              Drmq__Proto__GroupChange what,
                              const char *group,
                              uint64_t partition_id,
                              uint64_t offset) {
        return change_seen(
                c, what, group, partition_id, offset, /* group_id= */ 0, /* n_resets= */ 0);
}

static Drmq__Proto__GroupWhyResponse *why(struct broker_client *c,
                                          const char *group,
                                          uint64_t partition_id,
                                          uint64_t offset,
                                          enum drmq_error *ret_error) {
        Drmq__Proto__GroupWhyRequest q = DRMQ__PROTO__GROUP_WHY_REQUEST__INIT;

        q.group = (char *) group;
        q.partition_id = partition_id;
        q.offset = offset;
        return ask(c, FRAME_GROUP_WHY, &q, ret_error);
}

#define ASSERT_WHY(c, id, offset, expected)                                                        \
        do {                                                                                       \
                _cleanup_(message_freep) Drmq__Proto__GroupWhyResponse *_m = NULL;                 \
                enum drmq_error _error;                                                            \
                                                                                                   \
                _m = why(c, "g", id, offset, &_error);                                             \
                ASSERT_EQ(_error, DRMQ_ERROR_NONE);                                                \
                ASSERT_STREQ(_m->state, expected);                                                 \
        } while (0)

TEST(a_group_is_seen_as_it_is) {
        _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = NULL;
        const Drmq__Proto__GroupStatus *g;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;

        begin(&f, &c, 1);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 10, 10);
        group = join(&c, "g", id, MEMBER, 4);
        (void) join(&c, "other", id, MEMBER, 4);
        fetch(&c, id, group);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, 2), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_NACK, id, group, 3), DRMQ_ERROR_NONE);

        m = groups(&c, 1, "g", /* members= */ true, NULL);
        ASSERT_EQ(m->n_group, 1);
        ASSERT_EQ(m->next_group_id, 0);
        g = m->group[0];
        ASSERT_STREQ(g->group, "g");
        ASSERT_EQ(g->partition_id, id);
        ASSERT_EQ(g->group_id, group);
        ASSERT_FALSE(g->is_paused);
        ASSERT_EQ(g->first_offset, 1);
        ASSERT_EQ(g->next_offset, 7);
        ASSERT_EQ(g->end_offset, 10);
        ASSERT_EQ(g->n_done, 1);
        ASSERT_EQ(g->n_leased, 4);
        ASSERT_EQ(g->n_delayed, 1);
        ASSERT_EQ(g->n_acked, 2);
        ASSERT_EQ(g->settings->tries, GROUP_TRIES_DEFAULT);
        ASSERT_EQ(g->n_members, 1);
        ASSERT_EQ(g->n_member_row, 1);
        ASSERT_EQ(g->member_row[0]->member, MEMBER);
        ASSERT_STREQ(g->member_row[0]->name, "test:1");
        ASSERT_TRUE(g->member_row[0]->is_connected);
        ASSERT_EQ(g->member_row[0]->n_leased, 4);
        ASSERT_EQ(g->member_row[0]->oldest_offset, 1);
        ASSERT_TRUE(g->member_row[0]->oldest_usec >= 5 * USEC_PER_SEC);
        ASSERT_TRUE(g->member_row[0]->oldest_usec < 6 * USEC_PER_SEC);
        done(&f, &c);
}

/* Who is at a message for hours extends its lease: that is what people look for. */
TEST(since_when_a_message_is_held_is_told_though_its_lease_is_extended) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;

        begin(&f, &c, 8);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 3, 10);
        group = join(&c, "g", id, MEMBER, 4);
        fetch(&c, id, group);
        for (uint64_t i = 1; i <= 4; i++) {
                _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = NULL;

                broker_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_EQ(settle(&c, SETTLE_EXTEND, id, group, 1), DRMQ_ERROR_NONE);
                if (i == 2) /* what is left of the lease began with it */
                        ASSERT_EQ(settle(&c, SETTLE_NACK, id, group, 0), DRMQ_ERROR_NONE);
                m = groups(&c, 1, "g", /* members= */ true, NULL);
                ASSERT_EQ(m->group[0]->member_row[0]->oldest_offset, i < 2 ? 0 : 1);
                ASSERT_TRUE(m->group[0]->member_row[0]->oldest_usec >= i * 20 * USEC_PER_SEC);
                ASSERT_TRUE(m->group[0]->member_row[0]->oldest_usec < (i * 20 + 1) * USEC_PER_SEC);
        }
        done(&f, &c);
}

/* The value of a series in the report; a series that is not there fails the test. */
static uint64_t value_of(const char *report, const char *series) {
        _cleanup_(mem_freep) char *line = mem_asprintf("\n%s ", series);
        const char *p = strstr(report, line);

        ASSERT_NOT_NULL(p);
        return strtoull(p + strlen(line), NULL, 10);
}

static unsigned count(const char *text, const char *what) {
        unsigned n = 0;

        while ((text = strstr(text, what))) {
                text++;
                n++;
        }
        return n;
}

TEST(metrics_tell_of_each_group_up_to_a_limit_and_then_of_the_rest) {
        static const struct {
                const char *name;
                uint64_t value, rest;
        } expected[] = {
                { "drmq_group_lag_messages", 8, 30 },    { "drmq_group_members", 1, 1 },
                { "drmq_group_leases_messages", 2, 6 },  { "drmq_group_waiting_messages", 1, 0 },
                { "drmq_group_delayed_messages", 1, 0 }, { "drmq_group_redelivered_total", 1, 0 },
                { "drmq_group_dead_total", 1, 0 },
        };
        struct broker_fixture f;
        struct broker_client c;
        struct byte_writer w;
        uint64_t id, group;
        char name[80];

        begin(&f, &c, 9);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 10, 10);
        group = join(&c, "g", id, MEMBER, 6);
        for (unsigned i = 1; i < METRICS_GROUPS_MAX + 3; i++) {
                (void) snprintf(name, sizeof(name), "g%u", i);
                (void) join(&c, name, id, MEMBER, 2);
        }
        fetch(&c, id, group);
        ASSERT_EQ(settle(&c, SETTLE_RELEASE, id, group, 3), DRMQ_ERROR_NONE); /* to it again */
        ASSERT_EQ(change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE, "g", id, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_RELEASE, id, group, 4), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_REJECT, id, group, 2), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(settle(&c, SETTLE_NACK, id, group, 1), DRMQ_ERROR_NONE);

        byte_writer_init(&w, 0);
        ASSERT_OK(broker_report(f.broker, &w));
        byte_writer_u8(&w, 0);
        ASSERT_OK(byte_writer_result(&w));
        for (size_t i = 0; i < ELEMENTSOF(expected); i++) {
                (void) snprintf(
                        name, sizeof(name), "%s{group=\"g\",topic=\"t\"}", expected[i].name);
                ASSERT_EQ(value_of((const char *) w.data, name), expected[i].value);
                ASSERT_EQ(value_of((const char *) w.data, expected[i].name), expected[i].rest);
                (void) snprintf(name, sizeof(name), "\n%s{", expected[i].name);
                ASSERT_EQ(count((const char *) w.data, name), METRICS_GROUPS_MAX);
        }
        byte_writer_done(&w);
        done(&f, &c);
}

static void commit_many(struct broker_client *c, const char *group, uint64_t first_id, size_t n) {
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position rows[8], *pointers[8];
        enum drmq_error error;

        for (size_t i = 0; i < n; i++) {
                drmq__proto__position__init(pointers[i] = rows + i);
                rows[i].partition_id = first_id + i;
                rows[i].offset = 1;
        }
        q.group = (char *) group;
        q.position = pointers;
        q.n_position = n;
        message_free(ask(c, FRAME_POSITION_COMMIT, &q, &error));
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
}

static uint64_t begin_scrape(struct broker_client *c) {
        const Drmq__Proto__MetricsRequest q = DRMQ__PROTO__METRICS_REQUEST__INIT;

        return broker_client_send(c, FRAME_METRICS, &q, NULL, 0, NULL, 0);
}

static Drmq__Proto__MetricsResponse *end_scrape(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        return broker_reply_message(r, FRAME_METRICS);
}

TEST(gauges_have_no_series_without_labels_below_the_limit) {
        Drmq__Proto__MetricsResponse *m;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id;

        begin(&f, &c, 9);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 3, 10);
        (void) join(&c, "g", id, MEMBER, 1);
        commit_many(&c, "reader", id, 1);

        m = end_scrape(&c, begin_scrape(&c));
        ASSERT_EQ(count(m->text, "\ndrmq_group_lag_messages{"), 1);
        ASSERT_EQ(count(m->text, "\ndrmq_group_lag_messages "), 0);
        ASSERT_EQ(count(m->text, "\ndrmq_group_due_messages "), 0);
        ASSERT_EQ(count(m->text, "\ndrmq_offset_group_lag_messages{"), 1);
        ASSERT_EQ(count(m->text, "\ndrmq_offset_group_lag_messages "), 0);
        ASSERT_EQ(count(m->text, "\ndrmq_offset_group_members "), 0);
        ASSERT_EQ(value_of(m->text, "drmq_group_dead_total"), 0);
        message_free(m);
        done(&f, &c);
}

static void await_slow_scrape(struct broker_fixture *f) {
        for (unsigned i = 0; i < 1000 && !f->broker->group_scrape; i++)
                broker_fixture_run(f, 100);
        ASSERT_NOT_NULL(f->broker->group_scrape);
}

static void restart(struct broker_fixture *f, struct broker_client *c) {
        broker_client_end(c);
        broker_fixture_stop(f);
        broker_fixture_start(f);
        broker_client_connect(c, f);
}

TEST(abandoned_groups_neither_hide_a_live_one_nor_raise_alerts) {
        Drmq__Proto__MetricsResponse *m;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, first, second;
        char name[80];

        begin(&f, &c, 9);
        f.broker->group_idle_usec = f.config.group_idle_usec = 80 * USEC_PER_SEC;
        id = broker_client_topic(&c, "t", 8);
        for (unsigned i = 0; i < 8; i++)
                (void) broker_client_produce(&c, id + i, 3, 10);
        for (unsigned i = 0; i < 1500; i++) {
                (void) snprintf(name, sizeof(name), "abandoned%u", i);
                commit_many(&c, name, id, 8);
        }
        broker_fixture_run(&f, 30 * USEC_PER_SEC);
        commit_many(&c, "live", id, 8);

        /* Nothing is idle yet. The second request shares the events of the first. */
        first = begin_scrape(&c);
        await_slow_scrape(&f);
        second = begin_scrape(&c);
        message_free(end_scrape(&c, first));
        m = end_scrape(&c, second);
        ASSERT_EQ(value_of(m->text, "drmq_group_due_messages{group=\"live\",topic=\"t\"}"), 16);
        ASSERT_EQ(value_of(m->text, "drmq_group_due_messages"), 501 * 16);
        message_free(m);
        broker_fixture_run(&f, 20 * USEC_PER_SEC); /* an age can be one scrape old */
        m = end_scrape(&c, begin_scrape(&c));
        ASSERT_GE(value_of(m->text, "drmq_group_oldest_due_seconds"), 50);
        message_free(m);

        broker_fixture_run(&f, 70 * USEC_PER_SEC);
        restart(&f, &c);
        commit_many(&c, "live", id, 8);
        broker_fixture_run(&f, 11 * USEC_PER_SEC);
        m = end_scrape(&c, begin_scrape(&c));
        ASSERT_EQ(count(m->text, "\ndrmq_group_oldest_due_seconds{"), 1);
        ASSERT_GE(value_of(m->text, "drmq_group_oldest_due_seconds{group=\"live\",topic=\"t\"}"),
                  120);
        ASSERT_EQ(value_of(m->text, "drmq_group_oldest_due_seconds"), 0);
        ASSERT_EQ(value_of(m->text, "drmq_offset_group_lag_messages"), 501 * 16);
        ASSERT_EQ(value_of(m->text, "drmq_idle_group_partitions"), 1500 * 8);
        ASSERT_EQ(value_of(m->text, "drmq_problems{code=\"idle-groups\",severity=\"notice\"}"), 1);
        message_free(m);

        /* The node ends in the middle of a scrape. */
        (void) begin_scrape(&c);
        await_slow_scrape(&f);
        done(&f, &c);
}

TEST(a_topic_with_many_groups_is_dropped_in_several_entries) {
        const struct state *s;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, index;
        char name[80];

        begin(&f, &c, 9);
        id = broker_client_topic(&c, "t", 8);
        for (unsigned i = 0; i < 8; i++)
                (void) broker_client_produce(&c, id + i, 1, 10);
        for (unsigned i = 0; i < 2100; i++) {
                (void) snprintf(name, sizeof(name), "g%u", i);
                commit_many(&c, name, id, 8);
        }
        s = broker_find_shard(f.broker, 1)->state;
        index = s->index;
        ASSERT_EQ(broker_client_delete(&c, "t"), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(s->positions.n_nodes + s->partitions.n_nodes, 0);
        ASSERT_GE(s->index, index + 4);
        done(&f, &c);
}

static bool exists(struct broker_fixture *f, const char *group, uint64_t id) {
        const struct state *s = broker_find_shard(f->broker, 1)->state;
        uint64_t offset;

        return groups_find(&s->groups, id, group) || state_position(s, group, id, &offset);
}

static void make_acked(struct broker_client *c, const char *topic) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;

        setting.tag = POLICY_CLEANUP;
        setting.value = CLEANUP_ACKED;
        q.name = (char *) topic;
        q.n_setting = 1;
        q.setting = &settings;
        broker_reply_free(broker_client_wait(
                c, broker_client_send(c, FRAME_TOPIC_ALTER, &q, NULL, 0, NULL, 0)));
}

static void abandon(struct broker_client *c, const char *group, uint64_t id) {
        (void) join(c, group, id, MEMBER, 1);
        leave(c, group, id);
}

TEST(only_groups_that_nobody_uses_expire) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, quiet, queue;

        begin(&f, &c, 4);
        id = broker_client_topic(&c, "t", 1);
        quiet = broker_client_topic(&c, "quiet", 1);
        queue = broker_client_topic(&c, "queue", 1);
        make_acked(&c, "queue");
        (void) broker_client_produce(&c, id, 3, 10);
        (void) broker_client_produce(&c, queue, 3, 10);
        commit_many(&c, "offset", id, 1);
        abandon(&c, "leases", id);
        abandon(&c, "paused", id);
        ASSERT_EQ(change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE, "paused", id, 0),
                  DRMQ_ERROR_NONE);
        abandon(&c, "no-jobs", quiet);
        abandon(&c, "workers", queue);
        commit_many(&c, "returns", id, 1);
        f.broker->group_idle_usec = f.config.group_idle_usec = 8 * USEC_PER_SEC;
        broker_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_TRUE(exists(&f, "offset", id) && exists(&f, "leases", id));

        /* After an outage, a consumer has time to return. */
        f.config.group_idle_usec = 0;
        f.config.group_expiry_usec = 16 * USEC_PER_SEC;
        restart(&f, &c);
        broker_fixture_run(&f, 3 * USEC_PER_SEC);
        ASSERT_TRUE(exists(&f, "returns", id));
        for (unsigned i = 0; i < 6; i++) {
                commit_many(&c, "returns", id, 1);
                broker_fixture_run(&f, 8 * USEC_PER_SEC);
                ASSERT_TRUE(exists(&f, "returns", id));
        }
        ASSERT_FALSE(exists(&f, "offset", id) || exists(&f, "leases", id));
        ASSERT_TRUE(exists(&f, "paused", id) && exists(&f, "no-jobs", quiet) &&
                    exists(&f, "workers", queue));

        /* The time of a group that had nothing to do starts with its first job. */
        (void) broker_client_produce(&c, quiet, 1, 10);
        broker_fixture_run(&f, 15 * USEC_PER_SEC);
        ASSERT_TRUE(exists(&f, "no-jobs", quiet));
        broker_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_FALSE(exists(&f, "no-jobs", quiet));
        done(&f, &c);
}

static void act_as_member(struct broker_fixture *f,
                          struct broker_client *c,
                          const char *group,
                          Drmq__Proto__OrderedAction action) {
        const struct ordered_group *g =
                ordered_group(&broker_metadata_state(f->broker)->ordered, group);
        Drmq__Proto__OrderedMemberRequest q = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        char *topic = (char *) "t";

        q.action = action;
        q.group = (char *) group;
        q.member = (char *) "m";
        q.generation = g ? g->generation : 0;
        q.topic = &topic;
        q.n_topic = 1;
        r = broker_client_wait(c,
                               broker_client_send(c, FRAME_ORDERED_MEMBER, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

TEST(a_consumer_that_runs_briefly_keeps_its_offset_on_a_quiet_partition) {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id;

        begin(&f, &c, 4);
        f.broker->group_expiry_usec = 80 * USEC_PER_SEC;
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 1, 10);
        commit_many(&c, "cron", id, 1);
        commit_many(&c, "abandoned", id, 1);
        for (unsigned i = 0; i < 6; i++) {
                broker_fixture_run(&f, 33 * USEC_PER_SEC);
                act_as_member(&f, &c, "cron", DRMQ__PROTO__ORDERED_ACTION__ORDERED_JOIN);
                act_as_member(&f, &c, "cron", DRMQ__PROTO__ORDERED_ACTION__ORDERED_LEAVE);
                ASSERT_TRUE(exists(&f, "cron", id));
        }
        ASSERT_FALSE(exists(&f, "abandoned", id));

        for (unsigned i = 0; i < 4; i++) {
                broker_fixture_run(&f, 33 * USEC_PER_SEC);
                commit_many(&c, "other", id, 1);
        }
        ASSERT_FALSE(exists(&f, "cron", id));
        done(&f, &c);
}

TEST(a_standalone_consumer_keeps_its_offset_by_asking_for_it) {
        Drmq__Proto__PositionFetchRequest q = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id;

        begin(&f, &c, 4);
        f.broker->group_expiry_usec = 80 * USEC_PER_SEC;
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 1, 10);
        commit_many(&c, "reader", id, 1);
        commit_many(&c, "abandoned", id, 1);
        q.group = (char *) "reader";
        q.partition_id = &id;
        q.n_partition_id = 1;
        for (unsigned i = 0; i < 6; i++) {
                broker_fixture_run(&f, 33 * USEC_PER_SEC);
                broker_reply_free(broker_client_wait(
                        &c, broker_client_send(&c, FRAME_POSITION_FETCH, &q, NULL, 0, NULL, 0)));
                ASSERT_TRUE(exists(&f, "reader", id));
        }
        ASSERT_FALSE(exists(&f, "abandoned", id));

        for (unsigned i = 0; i < 4; i++) {
                broker_fixture_run(&f, 33 * USEC_PER_SEC);
                commit_many(&c, "other", id, 1);
        }
        ASSERT_FALSE(exists(&f, "reader", id));
        done(&f, &c);
}

TEST(who_does_not_lead_says_so) {
        Drmq__Proto__GroupsRequest q = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        struct broker_fixture f;
        struct broker_client c;
        enum drmq_error error;

        begin(&f, &c, 2);
        q.shard = 77;
        ASSERT_NULL(ask(&c, FRAME_GROUPS, &q, &error));
        ASSERT_EQ(error, DRMQ_ERROR_NOT_LEADER);
        done(&f, &c);
}

TEST(many_groups_and_members_come_in_parts) {
        static const unsigned n_groups = 5000, n_members = 5000;
        _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = NULL;
        size_t seen_groups = 0, seen_members = 0, n_parts = 0;
        uint64_t id, last_group = 0, last_member = 0;
        struct broker_fixture f;
        struct broker_client c;
        char name[16];

        begin(&f, &c, 3);
        id = broker_client_topic(&c, "t", 1);
        for (unsigned i = 0; i < n_groups; i++) {
                (void) snprintf(name, sizeof(name), "g%u", i);
                (void) join(&c, name, id, MEMBER, 1);
        }
        for (unsigned i = 1; i < n_members; i++)
                (void) join(&c, "g2500", id, 100 + i, 1);

        do {
                Drmq__Proto__GroupsResponse *next = groups(&c, 1, "", /* members= */ true, m);

                ASSERT_TRUE(next->n_group > 0);
                for (size_t i = 0; i < next->n_group; i++) {
                        const Drmq__Proto__GroupStatus *g = next->group[i];

                        /* One that is cut comes again, with the rest of its members. */
                        if (g->group_id != last_group) {
                                ASSERT_TRUE(g->group_id > last_group);
                                seen_groups++;
                                last_member = 0;
                        }
                        last_group = g->group_id;
                        for (size_t k = 0; k < g->n_member_row; k++) {
                                ASSERT_TRUE(g->member_row[k]->member > last_member);
                                last_member = g->member_row[k]->member;
                                seen_members++;
                        }
                }
                message_free(m);
                m = next;
                n_parts++;
        } while (m->next_group_id != 0);
        ASSERT_EQ(seen_groups, n_groups);
        ASSERT_EQ(seen_members, n_groups + n_members - 1);
        ASSERT_TRUE(n_parts > 2);
        done(&f, &c);
}

static void commit(struct broker_client *c, const char *group, uint64_t id, uint64_t offset) {
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position p = DRMQ__PROTO__POSITION__INIT, *positions[] = { &p };
        enum drmq_error error;

        p.partition_id = id;
        p.offset = offset;
        q.group = (char *) group;
        q.position = positions;
        q.n_position = 1;
        message_free(ask(c, FRAME_POSITION_COMMIT, &q, &error));
        ASSERT_EQ(error, DRMQ_ERROR_NONE);
}

TEST(positions_of_single_mode_come_in_parts) {
        Drmq__Proto__GroupsRequest q = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        const unsigned n_groups = 2500; /* in two partitions each: more than an answer has */
        struct broker_fixture f;
        struct broker_client c;
        unsigned n = 0, n_answers = 0;
        char name[16], from[16] = "";
        enum drmq_error error;
        uint64_t ids[2];

        begin(&f, &c, 9);
        for (unsigned k = 0; k < 2; k++) {
                ids[k] = broker_client_topic(&c, k ? "u" : "t", 1);
                (void) broker_client_produce(&c, ids[k], 10, 10);
                for (unsigned i = 0; i < n_groups; i++) {
                        (void) snprintf(name, sizeof(name), "g%05u", i);
                        commit(&c, name, ids[k], i % 10);
                }
        }

        q.shard = 1;
        q.positions = true;
        q.from_group = from;
        do {
                _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = NULL;

                m = ask(&c, FRAME_GROUPS, &q, &error);
                ASSERT_EQ(error, DRMQ_ERROR_NONE);
                for (size_t i = 0; i < m->n_position; i++, n++) {
                        const Drmq__Proto__GroupPosition *p = m->position[i];

                        (void) snprintf(name, sizeof(name), "g%05u", n % n_groups);
                        ASSERT_STREQ(p->group, name);
                        ASSERT_EQ(p->partition_id, ids[n / n_groups]);
                        ASSERT_EQ(p->offset, n % n_groups % 10);
                        ASSERT_EQ(p->end_offset, 10);
                }
                n_answers++;
                q.from_partition_id = m->next_partition_id;
                (void) snprintf(from, sizeof(from), "%s", m->next_group);
        } while (q.from_partition_id != 0);
        ASSERT_EQ(n, 2 * n_groups);
        ASSERT_EQ(n_answers, 2);

        const struct {
                const char *group;
                uint64_t partition_id, from_partition_id;
                const char *from_group;
                size_t n_rows;
                uint64_t first_partition_id;
        } cases[] = {
                { "g00007", 0, 0, "", 2, ids[0] },
                { "g00007", ids[0], 0, "", 1, ids[0] },
                { "g00007", ids[1], 0, "", 1, ids[1] },
                { "g00007", 0, ids[0], "g00007", 2, ids[0] },
                { "g00007", 0, ids[0], "g00008", 1, ids[1] },
                { "g0000", 0, 0, "", 0, 0 },
                { "", ids[0], 0, "", n_groups, ids[0] },
                { "", ids[1], 0, "", n_groups, ids[1] },
        };
        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = nullptr;

                q.group = (char *) cases[i].group;
                q.partition_id = cases[i].partition_id;
                q.from_partition_id = cases[i].from_partition_id;
                q.from_group = (char *) cases[i].from_group;
                m = ask(&c, FRAME_GROUPS, &q, &error);
                ASSERT_EQ(m->n_position, cases[i].n_rows);
                ASSERT_EQ(m->n_position > 0 ? m->position[0]->partition_id : 0,
                          cases[i].first_partition_id);
                ASSERT_EQ(m->next_partition_id, 0);
        }
        done(&f, &c);
}

TEST(a_group_pauses_goes_on_and_begins_anew) {
        _cleanup_(message_freep) Drmq__Proto__GroupsResponse *paused = NULL, *reset = NULL;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group;

        begin(&f, &c, 4);
        id = broker_client_topic(&c, "t", 1);
        group = join(&c, "g", id, MEMBER, 4);
        ASSERT_EQ(change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE, "g", id, 0), DRMQ_ERROR_NONE);
        (void) broker_client_produce(&c, id, 10, 10);
        paused = groups(&c, 1, "g", /* members= */ false, NULL);
        ASSERT_TRUE(paused->group[0]->is_paused);
        ASSERT_STREQ(paused->group[0]->why_paused, "by a person");
        ASSERT_EQ(paused->group[0]->n_leased, 0);
        ASSERT_EQ(paused->group[0]->n_member_row, 0);
        ASSERT_WHY(&c, id, 0, "new");

        ASSERT_EQ(change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME, "g", id, 0), DRMQ_ERROR_NONE);
        ASSERT_WHY(&c, id, 0, "leased");
        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, 0), DRMQ_ERROR_NONE);

        ASSERT_EQ(change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET, "g", id, 6), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, 1), DRMQ_ERROR_STALE_LEASE);
        reset = groups(&c, 1, "g", /* members= */ false, NULL);
        ASSERT_EQ(reset->group[0]->first_offset, 6);
        ASSERT_EQ(reset->group[0]->n_resets, 1);
        ASSERT_EQ(reset->group[0]->n_leased, 4);
        done(&f, &c);
}

/* Its number is long forgotten: so many others came behind it. */
TEST(a_change_that_comes_late_once_more_is_not_made_again) {
        const Drmq__Proto__GroupChange reset = DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET;
        const Drmq__Proto__GroupChange delete = DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE;
        struct broker_fixture f;
        struct broker_client c;
        const struct groups *gs;
        uint64_t id, group, next;

        begin(&f, &c, 4);
        id = broker_client_topic(&c, "t", 1);
        gs = &broker_find_shard(f.broker, 1)->state->groups;
        (void) broker_client_produce(&c, id, 10, 10);
        group = join(&c, "g", id, MEMBER, 4);
        ASSERT_EQ(change_seen(&c, reset, "g", id, 2, group, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(change_seen(&c, reset, "g", id, 6, group, 1), DRMQ_ERROR_NONE);
        ASSERT_EQ(change_seen(&c, reset, "g", id, 2, group, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(groups_find_id(gs, group)->first_offset, 6);
        ASSERT_EQ(groups_find_id(gs, group)->n_resets, 2);

        /* Whatever was reset since is deleted all the same. */
        ASSERT_EQ(change_seen(&c, delete, "g", id, 0, group, 0), DRMQ_ERROR_NONE);
        ASSERT_NULL(groups_find_id(gs, group));
        next = join(&c, "g", id, MEMBER, 4);
        ASSERT_EQ(change_seen(&c, delete, "g", id, 0, group, 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(change_seen(&c, reset, "g", id, 2, group, 0), DRMQ_ERROR_NONE);
        ASSERT_NOT_NULL(groups_find_id(gs, next));
        ASSERT_EQ(groups_find_id(gs, next)->n_resets, 0);
        done(&f, &c);
}

TEST(a_deletion_that_comes_late_once_more_leaves_what_is_there_in_the_other_mode) {
        const Drmq__Proto__GroupChange delete = DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE;
        Drmq__Proto__GroupChangePartition alone = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t group, offset;

        begin(&f, &c, 10);
        alone.partition_id = broker_client_topic(&c, "t", 1);
        alone.is_position = true;
        (void) broker_client_produce(&c, alone.partition_id, 10, 10);

        commit(&c, "g", alone.partition_id, 4);
        ASSERT_EQ(change_one(&c, delete, "g", &alone), DRMQ_ERROR_NONE);
        ASSERT_FALSE(broker_client_position(&c, "g", alone.partition_id, &offset));
        group = join(&c, "g", alone.partition_id, MEMBER, 4);
        ASSERT_EQ(change_one(&c, delete, "g", &alone), DRMQ_ERROR_NONE);
        ASSERT_EQ(join(&c, "g", alone.partition_id, MEMBER, 4), group);

        ASSERT_EQ(change_seen(&c, delete, "g", alone.partition_id, 0, group, 0), DRMQ_ERROR_NONE);
        commit(&c, "g", alone.partition_id, 6);
        ASSERT_EQ(change_seen(&c, delete, "g", alone.partition_id, 0, group, 0), DRMQ_ERROR_NONE);
        ASSERT_TRUE(broker_client_position(&c, "g", alone.partition_id, &offset));
        ASSERT_EQ(offset, 6);
        done(&f, &c);
}

TEST(a_deleted_group_is_gone_and_its_members_are_told) {
        _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = NULL;
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct broker_client c, member;
        struct group_want want;
        struct broker_fixture f;
        uint64_t id, group, poll;

        begin(&f, &c, 5);
        broker_client_connect(&member, &f);
        id = broker_client_topic(&c, "t", 1);
        group = join(&member, "g", id, MEMBER, 4);
        want = (struct group_want){ .partition_id = le64_of(id), .group_id = le64_of(group) };
        q.member = MEMBER;
        q.wait_ms = 10000;
        poll = broker_client_send(
                &member, FRAME_GROUP_FETCH, &q, &want, sizeof(want), /* body= */ NULL, 0);
        broker_fixture_run(&f, 100 * USEC_PER_MSEC);
        ASSERT_EQ(change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE, "g", id, 0), DRMQ_ERROR_NONE);
        broker_fixture_run(&f, 100 * USEC_PER_MSEC);
        r = broker_client_take(&member, poll);
        ASSERT_NOT_NULL(r);

        m = groups(&c, 1, "", /* members= */ true, NULL);
        ASSERT_EQ(m->n_group, 0);
        ASSERT_EQ(change(&c, DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE, "g", id, 0),
                  DRMQ_ERROR_UNKNOWN_GROUP);
        broker_client_end(&member); /* it was a member of what is gone */
        broker_fixture_run(&f, 100 * USEC_PER_MSEC);
        done(&f, &c);
}

TEST(who_left_and_hangs_up_is_forgotten_once) {
        struct broker_client c, member;
        struct broker_fixture f;
        uint64_t id, group;

        begin(&f, &c, 6);
        broker_client_connect(&member, &f);
        id = broker_client_topic(&c, "t", 1);
        group = join(&member, "g", id, MEMBER, 4);
        leave(&member, "g", id);
        ASSERT_EQ(join(&c, "g", id, MEMBER, 4), group); /* the same one, from elsewhere */
        (void) broker_client_produce(&c, id, 1, 10);
        broker_client_end(&member);
        broker_fixture_run(&f, 100 * USEC_PER_MSEC);
        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, 0), DRMQ_ERROR_NONE);
        done(&f, &c);
}

TEST(why_says_up_to_where_it_is_the_same) {
        /* What was leased at different times may come in parts. */
        static const struct {
                const char *state;
                uint64_t last;
        } runs[] = {
                { "done", 1 }, { "leased", 2 },     { "done", 4 },        { "leased", 5 },
                { "done", 6 }, { "leased", 7 },     { "backing-off", 8 }, { "leased", 13 },
                { "new", 19 }, { "not-there", 20 },
        };
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id, group, at = 0;

        begin(&f, &c, 8);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 20, 10);
        group = join(&c, "g", id, MEMBER, 8);
        fetch(&c, id, group);
        for (uint64_t i = 0; i < 7; i++)
                if (i != 2 && i != 5)
                        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, i), DRMQ_ERROR_NONE);
        fetch(&c, id, group); /* what took their place */
        ASSERT_EQ(settle(&c, SETTLE_NACK, id, group, 8), DRMQ_ERROR_NONE);

        for (size_t i = 0; i < ELEMENTSOF(runs); i++)
                for (; at <= runs[i].last; at++) {
                        _cleanup_(message_freep) Drmq__Proto__GroupWhyResponse *m = NULL;
                        enum drmq_error error;

                        m = why(&c, "g", id, at, &error);
                        ASSERT_STREQ(m->state, runs[i].state);
                        ASSERT_TRUE(m->last_offset >= at && m->last_offset <= runs[i].last);
                        if (!streq(m->state, "leased"))
                                ASSERT_EQ(m->last_offset, runs[i].last);
                }
        done(&f, &c);
}

TEST(why_says_where_a_message_is) {
        _cleanup_(message_freep) Drmq__Proto__GroupWhyResponse *m = NULL;
        struct broker_fixture f;
        struct broker_client c;
        enum drmq_error error;
        uint64_t id, group;

        begin(&f, &c, 7);
        id = broker_client_topic(&c, "t", 1);
        (void) broker_client_produce(&c, id, 10, 10);
        group = join(&c, "g", id, MEMBER, 3);
        fetch(&c, id, group);
        ASSERT_EQ(settle(&c, SETTLE_ACK, id, group, 1), DRMQ_ERROR_NONE);
        ASSERT_EQ(settle(&c, SETTLE_NACK, id, group, 2), DRMQ_ERROR_NONE);
        ASSERT_WHY(&c, id, 1, "done");
        ASSERT_WHY(&c, id, 2, "backing-off");
        ASSERT_WHY(&c, id, 9, "new");
        ASSERT_WHY(&c, id, 10, "not-there");

        m = why(&c, "g", id, 0, &error);
        ASSERT_STREQ(m->state, "leased");
        ASSERT_EQ(m->delivery, 1);
        ASSERT_EQ(m->member, MEMBER);
        ASSERT_STREQ(m->member_name, "test:1");
        ASSERT_TRUE(m->left_usec > 29 * USEC_PER_SEC && m->left_usec <= 30 * USEC_PER_SEC);

        ASSERT_NULL(why(&c, "none", id, 0, &error));
        ASSERT_EQ(error, DRMQ_ERROR_UNKNOWN_GROUP);
        ASSERT_NULL(why(&c, "g", id + 999, 0, &error));
        ASSERT_EQ(error, DRMQ_ERROR_UNKNOWN_PARTITION);
        done(&f, &c);
}
