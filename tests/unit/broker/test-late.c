/* SPDX-License-Identifier: Apache-2.0 */

/* The client library and a broker, and between them a connection that breaks for the client alone: what went
 * over it comes to the broker later, behind what was said since. */

#include "client/sharer.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

struct late {
        struct broker_fixture broker;
        struct broker_client client; /* to look */
        struct sim_process *process;
        struct roster *roster;
};

static void late_begin(struct late *t, uint64_t seed) {
        const struct address address = { .host = (char *) "broker", .port = 9092 };

        broker_fixture_init(&t->broker, seed);
        broker_fixture_start(&t->broker);
        broker_client_connect(&t->client, &t->broker);
        ASSERT_OK(sim_process_new(t->broker.world, "late", NULL, NULL, NULL, &t->process));
        ASSERT_OK(roster_new(sim_process_io(t->process), &address, 1, &t->roster));
        roster_connect(t->roster);
}

static void late_end(struct late *t) {
        t->roster = roster_free(t->roster);
        sim_process_kill(t->process, /* is_silent= */ false);
        t->process = sim_process_free(t->process);
        broker_client_end(&t->client);
        broker_fixture_done(&t->broker);
}

/* What is written from here on breaks its connection, and comes late. */
static void late_set(struct late *t, bool on) {
        struct sim_net *net = sim_world_net(t->broker.world);

        net->config.break_per_million = net->config.late_per_million = on ? 1000000 : 0;
}

static void take(struct late *t, struct consumer *k, unsigned n) {
        while (n > 0) {
                int r = consumer_take(k, n);

                ASSERT_OK(r);
                n -= (unsigned) r;
                broker_fixture_run(&t->broker, USEC_PER_MSEC);
        }
}

static void commit(struct late *t, struct consumer *k, bool is_late) {
        int r;

        late_set(t, is_late);
        r = consumer_commit(k, /* all= */ true);
        late_set(t, false);
        ASSERT_EQ(r, 1);
        while ((r = consumer_commit_result(k)) == -EINPROGRESS)
                broker_fixture_run(&t->broker, USEC_PER_MSEC);
        ASSERT_OK(r);
}

TEST(a_position_that_comes_late_does_not_replace_a_later_one) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct consumer *k;
                uint64_t id, offset;
                struct late t;

                late_begin(&t, 100 + seed);
                id = broker_client_topic(&t.client, "t", 1);
                (void) broker_client_produce(&t.client, id, 30, 10);
                config.group = "g";
                ASSERT_OK(consumer_new(t.roster, &config, &k));
                ASSERT_OK(consumer_subscribe(k, "t", NULL, 0, CONSUMER_FROM_POSITION, 0));

                take(&t, k, 10);
                commit(&t, k, /* is_late= */ true);
                take(&t, k, 10);
                commit(&t, k, /* is_late= */ false);
                broker_fixture_run(&t.broker, 5 * USEC_PER_SEC);
                ASSERT_TRUE(broker_client_position(&t.client, "g", id, &offset));
                ASSERT_EQ(offset, 20);

                k = consumer_free(k);
                late_end(&t);
        }
}

TEST(a_position_that_comes_late_does_not_undo_a_step_back) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct consumer *k;
                uint64_t id, offset;
                struct late t;

                late_begin(&t, 150 + seed);
                id = broker_client_topic(&t.client, "t", 1);
                (void) broker_client_produce(&t.client, id, 30, 10);
                config.group = "g";
                ASSERT_OK(consumer_new(t.roster, &config, &k));
                ASSERT_OK(consumer_subscribe(k, "t", NULL, 0, CONSUMER_FROM_POSITION, 0));

                take(&t, k, 10);
                commit(&t, k, /* is_late= */ false);
                take(&t, k, 10);
                commit(&t, k, /* is_late= */ true);
                ASSERT_OK(consumer_seek(k, "t", 0, 10));
                commit(&t, k, /* is_late= */ false);
                broker_fixture_run(&t.broker, 5 * USEC_PER_SEC);
                ASSERT_TRUE(broker_client_position(&t.client, "g", id, &offset));
                ASSERT_EQ(offset, 10);

                k = consumer_free(k);
                late_end(&t);
        }
}

TEST(a_reader_commits_what_it_has_read_also_where_somebody_else_has_since) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct consumer *k;
        uint64_t id, offset;
        struct late t;

        late_begin(&t, 200);
        id = broker_client_topic(&t.client, "t", 1);
        (void) broker_client_produce(&t.client, id, 30, 10);
        config.group = "g";
        ASSERT_OK(consumer_new(t.roster, &config, &k));
        ASSERT_OK(consumer_subscribe(k, "t", NULL, 0, CONSUMER_FROM_POSITION, 0));
        take(&t, k, 10);
        for (unsigned i = 1; i <= 2; i++) {
                ASSERT_EQ(broker_client_commit(&t.client, "g", id, i), DRMQ_ERROR_NONE);
                commit(&t, k, /* is_late= */ false);
                ASSERT_TRUE(broker_client_position(&t.client, "g", id, &offset));
                ASSERT_EQ(offset, 10 * i);
                take(&t, k, 10);
        }
        k = consumer_free(k);
        late_end(&t);
}

struct outcome {
        bool is_done;
        uint32_t error;      /* of the topic that was to be made */
        size_t n_partitions; /* of the topic that metadata was asked of */
};

static void
on_call(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct outcome *o = userdata;

        (void) text;
        o->is_done = true;
        if (r >= 0 && c->type == FRAME_METADATA)
                o->n_partitions =
                        ((const Drmq__Proto__MetadataResponse *) answer)->topic[0]->n_partition;
        if (r >= 0 && c->type == FRAME_TOPIC_CREATE) {
                const Drmq__Proto__TopicCreateResponse *m = (const void *) answer;

                o->error = m->topic[0]->error ? m->topic[0]->error->code : DRMQ_ERROR_NONE;
        }
}

/* Asks for one thing, again and again until it is answered. */
static struct outcome ask(struct late *t, enum frame_type type, const void *message, bool is_late) {
        struct outcome o = {};
        struct call c;

        call_init(&c, on_call, &o);
        late_set(t, is_late);
        ASSERT_OK(call_start(&c, t->roster, ROSTER_ANY, type, message, USEC_INFINITY));
        late_set(t, false);
        while (!o.is_done)
                broker_fixture_run(&t->broker, USEC_PER_MSEC);
        call_done(&c);
        return o;
}

static enum drmq_error create(struct late *t, const char *name, uint64_t number, bool is_late) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };

        topic.name = (char *) name;
        topic.partitions = 1;
        m.topic = topics;
        m.n_topic = 1;
        m.call = number;
        return ask(t, FRAME_TOPIC_CREATE, &m, is_late).error;
}

static void drop(struct late *t, uint64_t number, bool is_late) {
        Drmq__Proto__TopicDeleteRequest m = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        char *names[] = { (char *) "t" };

        m.name = names;
        m.n_name = 1;
        m.call = number;
        (void) ask(t, FRAME_TOPIC_DELETE, &m, is_late);
}

static void extend(struct late *t, uint32_t n_partitions, uint64_t number, bool is_late) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;

        m.name = (char *) "t";
        m.partitions = n_partitions;
        m.call = number;
        (void) ask(t, FRAME_TOPIC_ALTER, &m, is_late);
}

static size_t count_partitions(struct late *t) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        char *names[] = { (char *) "t" };

        m.topic = names;
        m.n_topic = 1;
        return ask(t, FRAME_METADATA, &m, false).n_partitions;
}

TEST(a_topic_is_made_and_deleted_once_however_often_that_is_said) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                struct late t;

                late_begin(&t, 300 + seed);
                (void) count_partitions(&t); /* it is connected */
                (void) create(&t, "t", 1, /* is_late= */ seed % 2 == 0);
                drop(&t, 2, /* is_late= */ seed % 2 == 1);
                if (seed % 2 == 1)
                        (void) create(&t, "t", 3, /* is_late= */ false);
                broker_fixture_run(&t.broker, 5 * USEC_PER_SEC);
                ASSERT_EQ(count_partitions(&t), seed % 2);
                late_end(&t);
        }
}

TEST(a_topic_that_is_made_anew_has_the_partitions_that_it_was_given_then) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                struct late t;

                late_begin(&t, 320 + seed);
                (void) create(&t, "t", 1, /* is_late= */ false);
                extend(&t, 3, 2, /* is_late= */ true);
                ASSERT_EQ(count_partitions(&t), 3);
                drop(&t, 3, /* is_late= */ false);
                (void) create(&t, "t", 4, /* is_late= */ false);
                broker_fixture_run(&t.broker, 5 * USEC_PER_SEC);
                ASSERT_EQ(count_partitions(&t), 1);
                late_end(&t);
        }
}

TEST(why_a_topic_was_not_made_is_said_again) {
        struct late t;

        late_begin(&t, 350);
        for (unsigned i = 0; i < 2; i++)
                ASSERT_EQ(create(&t, "not a name", 1, /* is_late= */ false),
                          DRMQ_ERROR_INVALID_NAME);
        late_end(&t);
}

static void pause_group(struct late *t, uint64_t id, uint64_t number, bool on, bool is_late) {
        Drmq__Proto__GroupChangeRequest m = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        Drmq__Proto__GroupChangePartition partition = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT,
                                          *partitions = &partition;

        partition.partition_id = id;
        m.change = on ? DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE
                      : DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME;
        m.group = (char *) "g";
        m.partition = &partitions;
        m.n_partition = 1;
        m.call = number;
        (void) ask(t, FRAME_GROUP_CHANGE, &m, is_late);
}

TEST(a_group_that_goes_on_is_not_paused_by_what_was_said_before) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                const struct group *g;
                struct sharer *s;
                struct late t;
                uint64_t id;

                late_begin(&t, 400 + seed);
                id = broker_client_topic(&t.client, "t", 1);
                config.group = "g";
                ASSERT_OK(sharer_new(t.roster, &config, &s));
                ASSERT_OK(sharer_subscribe(s, "t", CONSUMER_FROM_BEGINNING, 0));
                while (sharer_subscription_result(s, "t") != 1)
                        broker_fixture_run(&t.broker, USEC_PER_MSEC);

                pause_group(&t, id, 1, /* on= */ true, /* is_late= */ true);
                g = groups_find(
                        &broker_find_shard(t.broker.broker, SHARD_FIRST)->state->groups, id, "g");
                ASSERT_EQ(g->pause, GROUP_PAUSED);
                pause_group(&t, id, 2, /* on= */ false, /* is_late= */ false);
                broker_fixture_run(&t.broker, 5 * USEC_PER_SEC);
                ASSERT_EQ(g->pause, GROUP_RUNS);
                s = sharer_free(s);
                late_end(&t);
        }
}

static void drain(struct late *t, uint64_t number, bool on, bool is_late) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        m.change =
                on ? DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN : DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN;
        m.node_id = datadir_identity(t->broker.broker->datadir)->node_id;
        m.call = number;
        (void) ask(t, FRAME_NODE_CHANGE, &m, is_late);
}

static enum node_state node_state(const struct late *t) {
        const struct broker *b = t->broker.broker;

        return cluster_node(broker_cluster(b), datadir_identity(b->datadir)->node_id)->state;
}

TEST(a_node_that_takes_its_part_again_is_not_drained_by_what_was_said_before) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                struct late t;

                late_begin(&t, 500 + seed);
                (void) count_partitions(&t); /* it is connected */
                drain(&t, 1, /* on= */ true, /* is_late= */ true);
                ASSERT_EQ(node_state(&t), NODE_DRAINING);
                drain(&t, 2, /* on= */ false, /* is_late= */ false);
                broker_fixture_run(&t.broker, 5 * USEC_PER_SEC);
                ASSERT_EQ(node_state(&t), NODE_ACTIVE);
                late_end(&t);
        }
}

/* @before: what is committed by now, as who says so thinks; NULL: it does not matter. */
static void set_position_instead_of(struct late *t,
                                    uint64_t id,
                                    const uint64_t *before,
                                    uint64_t offset,
                                    uint64_t number,
                                    bool is_late) {
        Drmq__Proto__PositionCommitRequest m = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position position = DRMQ__PROTO__POSITION__INIT, *positions = &position;
        Drmq__Proto__Position earlier = DRMQ__PROTO__POSITION__INIT, *earliers = &earlier;

        position.partition_id = id;
        position.offset = offset;
        m.group = (char *) "g";
        m.position = &positions;
        m.n_position = 1;
        if (before) {
                earlier.partition_id = id;
                earlier.offset = *before;
                earlier.is_set = true;
                m.instead_of = &earliers;
                m.n_instead_of = 1;
        }
        m.call = number;
        (void) ask(t, FRAME_POSITION_COMMIT, &m, is_late);
}

static void
set_position(struct late *t, uint64_t id, uint64_t offset, uint64_t number, bool is_late) {
        set_position_instead_of(t, id, NULL, offset, number, is_late);
}

/* Whatever it replaces, as who resets a group does. */
TEST(a_position_is_set_once_however_often_that_is_said) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                uint64_t id, offset;
                struct late t;

                late_begin(&t, 600 + seed);
                id = broker_client_topic(&t.client, "t", 1);
                (void) broker_client_produce(&t.client, id, 30, 10);
                (void) count_partitions(&t); /* it is connected */
                set_position(&t, id, 10, 1, /* is_late= */ true);
                set_position(&t, id, 20, 2, /* is_late= */ false);
                broker_fixture_run(&t.broker, 5 * USEC_PER_SEC);
                ASSERT_TRUE(broker_client_position(&t.client, "g", id, &offset));
                ASSERT_EQ(offset, 20);
                late_end(&t);
        }
}

/* Whoever leads then: what was carried out is known by the log, also from a checkpoint. */
TEST(what_was_carried_out_before_a_start_is_not_carried_out_again) {
        for (unsigned is_clean = 0; is_clean < 2; is_clean++) {
                uint64_t id, offset;
                struct late t;

                late_begin(&t, 700 + is_clean);
                id = broker_client_topic(&t.client, "read", 1);
                (void) broker_client_produce(&t.client, id, 30, 10);
                (void) create(&t, "t", 1, /* is_late= */ false);
                drop(&t, 2, /* is_late= */ false);
                drain(&t, 3, /* on= */ true, /* is_late= */ false);
                drain(&t, 4, /* on= */ false, /* is_late= */ false);
                set_position(&t, id, 10, 5, /* is_late= */ false);
                set_position(&t, id, 20, 6, /* is_late= */ false);

                broker_client_end(&t.client);
                if (is_clean)
                        broker_fixture_stop(&t.broker);
                else
                        broker_fixture_end(&t.broker, /* power_cut= */ true);
                broker_fixture_start(&t.broker);
                broker_client_connect(&t.client, &t.broker);

                ASSERT_EQ(create(&t, "t", 1, /* is_late= */ false), DRMQ_ERROR_UNKNOWN_TOPIC);
                ASSERT_EQ(count_partitions(&t), 0);
                drain(&t, 3, /* on= */ true, /* is_late= */ false);
                ASSERT_EQ(node_state(&t), NODE_ACTIVE);
                set_position(&t, id, 10, 5, /* is_late= */ false);
                ASSERT_TRUE(broker_client_position(&t.client, "g", id, &offset));
                ASSERT_EQ(offset, 20);
                late_end(&t);
        }
}

/* So that what is made next stays, however late it comes. */
TEST(what_was_so_already_is_not_done_later) {
        struct late t;

        late_begin(&t, 720);
        drain(&t, 1, /* on= */ false, /* is_late= */ false); /* it is not drained */
        drain(&t, 2, /* on= */ true, /* is_late= */ false);
        drain(&t, 1, /* on= */ false, /* is_late= */ false);
        ASSERT_EQ(node_state(&t), NODE_DRAINING);
        late_end(&t);
}

/* A member that has two topics of a shard, one of which is deleted. */
TEST(a_deleted_topic_keeps_no_member_out_of_another_one) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        static const char *const names[] = { "t", "u", "v" };
        struct sharer *s;
        struct late t;
        int r;

        late_begin(&t, 800);
        config.group = "g";
        ASSERT_OK(sharer_new(t.roster, &config, &s));
        for (size_t i = 0; i < ELEMENTSOF(names); i++) {
                (void) broker_client_topic(&t.client, names[i], 1);
                if (i == 2)
                        ASSERT_EQ(broker_client_delete(&t.client, "t"), DRMQ_ERROR_NONE);
                ASSERT_OK(sharer_subscribe(s, names[i], CONSUMER_FROM_BEGINNING, 0));
                while ((r = sharer_subscription_result(s, names[i])) == -EINPROGRESS)
                        broker_fixture_run(&t.broker, USEC_PER_MSEC);
                ASSERT_EQ(r, 1);
        }
        s = sharer_free(s);
        late_end(&t);
}

TEST(a_position_that_was_there_already_is_not_set_later) {
        const uint64_t before = 5;
        uint64_t id, offset;
        struct late t;

        late_begin(&t, 730);
        id = broker_client_topic(&t.client, "t", 1);
        (void) broker_client_produce(&t.client, id, 30, 10);
        set_position(&t, id, 10, 1, /* is_late= */ false);
        set_position_instead_of(&t, id, &before, 10, 2, /* is_late= */ false);
        set_position(&t, id, before, 3, /* is_late= */ false);
        set_position_instead_of(&t, id, &before, 10, 2, /* is_late= */ false);
        ASSERT_TRUE(broker_client_position(&t.client, "g", id, &offset));
        ASSERT_EQ(offset, before);
        late_end(&t);
}
