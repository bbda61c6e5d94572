/* SPDX-License-Identifier: Apache-2.0 */

/* Faults during the pause of a backup of the cluster. test-backup-moment.c has those during its hold. */

#include "drmqd/core/backup/backup.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define OP(name) DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##name
#define SECONDS(n) ((n) *USEC_PER_SEC)

struct trial {
        struct cluster_fixture f;
        struct broker_client client;
        struct sim_server *leader, *coordinator, *third;
        uint64_t correlation;
};

static void ask(struct trial *t) {
        const Drmq__Proto__BackupRequest q = DRMQ__PROTO__BACKUP_REQUEST__INIT;

        t->correlation = broker_client_send(&t->client, FRAME_BACKUP, &q, NULL, 0, NULL, 0);
}

static enum drmq_error result(struct trial *t) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                broker_client_wait(&t->client, t->correlation);

        return broker_reply_error(r);
}

static void connect_to(struct trial *t, const struct sim_server *s, struct broker_client *c) {
        address_done(&t->f.address);
        ASSERT_OK(parse_address(s->address, SIM_SERVER_PORT, &t->f.address));
        broker_client_connect(c, &t->f.wire);
}

static void begin(struct trial *t) {
        *t = (struct trial){};
        cluster_fixture_init(&t->f, 1);
        cluster_fixture_run(&t->f, SECONDS(15));
        t->leader = cluster_fixture_leader(&t->f, SHARD_FIRST);
        t->coordinator = t->f.servers + t->leader->number % 3;
        t->third = t->f.servers + (t->leader->number + 1) % 3;
        connect_to(t, t->coordinator, &t->client);
}

static void ask_until_paused(struct trial *t) {
        const usec_t until = sim_world_now(t->f.world) + SECONDS(1);

        ask(t);
        while (!t->leader->broker->is_paused_for_backup || !t->third->broker->is_paused_for_backup)
                ASSERT_TRUE(sim_world_step(t->f.world, until));
}

/* No node is paused, and @n_parts snapshots are left. */
static void end(struct trial *t, size_t n_parts) {
        size_t n = 0;

        cluster_fixture_run(&t->f, SECONDS(1));
        for (const struct sim_server *s = t->f.servers; s < t->f.servers + t->f.n_servers; s++)
                if (s->broker) {
                        ASSERT_FALSE(s->broker->is_paused_for_backup);
                        n += s->broker->snapshots->n_held;
                }
        ASSERT_EQ(n, n_parts);
        broker_client_end(&t->client);
        address_done(&t->f.address);
        cluster_fixture_done(&t->f);
}

static void fails_once(struct trial *t) {
        ASSERT_EQ(result(t), DRMQ_ERROR_BUSY);
        cluster_fixture_run(&t->f, SECONDS(5));
        ask(t);
        ASSERT_EQ(result(t), DRMQ_ERROR_NONE);
        end(t, 1);
}

TEST(a_change_of_leader_fails_the_attempt) {
        struct trial t;

        begin(&t);
        ask_until_paused(&t);
        sim_server_pause(t.coordinator, 300 * USEC_PER_MSEC);
        ASSERT_OK(
                shard_transfer(broker_find_shard(t.leader->broker, SHARD_FIRST), t.third->number));
        broker_settle(t.leader->broker);
        fails_once(&t);
}

static uint64_t send_change(struct broker_client *c,
                            Drmq__Proto__TransactionRequest *q,
                            Drmq__Proto__TransactionOp op) {
        q->op = op;
        return broker_client_send(c, FRAME_TRANSACTION, q, NULL, 0, NULL, 0);
}

static void
await_change(struct broker_client *c, Drmq__Proto__TransactionRequest *q, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);
        _cleanup_(message_freep) Drmq__Proto__TransactionResponse *m =
                broker_reply_message(r, FRAME_TRANSACTION);

        q->producer_id = m->producer_id;
        q->epoch = m->epoch;
}

TEST(a_commit_waits_until_the_logs_are_taken) {
        Drmq__Proto__TransactionRequest q = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        uint64_t partition_id, commit;
        struct broker_client c;
        struct trial t;

        begin(&t);
        connect_to(&t, cluster_fixture_leader(&t.f, SHARD_METADATA), &c);
        partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        connect_to(&t, t.leader, &c);
        q.id = (char *) "id";
        q.timeout_ms = 60000;
        await_change(&c, &q, send_change(&c, &q, OP(FIND)));
        q.producer_id = q.epoch = -1;
        await_change(&c, &q, send_change(&c, &q, OP(INIT)));
        q.partition_id = &partition_id;
        q.n_partition_id = 1;
        await_change(&c, &q, send_change(&c, &q, OP(ADD)));
        q.n_partition_id = 0;

        ask_until_paused(&t);
        sim_server_pause(t.coordinator, 300 * USEC_PER_MSEC);
        commit = send_change(&c, &q, OP(COMMIT));
        cluster_fixture_run(&t.f, 250 * USEC_PER_MSEC);
        ASSERT_TRUE(!broker_client_take(&c, commit));
        ASSERT_EQ(result(&t), DRMQ_ERROR_NONE);
        await_change(&c, &q, commit);
        broker_client_end(&c);
        end(&t, 1);
}

TEST(a_pause_lapses_and_that_fails_the_attempt) {
        struct trial t;

        begin(&t);
        ask_until_paused(&t);
        sim_server_pause(t.coordinator, SECONDS(3));
        cluster_fixture_run(&t.f, SECONDS(2) + 100 * USEC_PER_MSEC);
        ASSERT_FALSE(t.leader->broker->is_paused_for_backup);
        fails_once(&t);
}

TEST(a_leader_that_restarts_has_lost_its_pause) {
        struct trial t;

        begin(&t);
        ask_until_paused(&t);
        sim_server_end(t.leader, /* power_cut= */ false, 10 * USEC_PER_MSEC);
        fails_once(&t);
}

TEST(the_cluster_resumes_without_the_coordinator) {
        struct trial t;

        begin(&t);
        ask_until_paused(&t);
        sim_server_end(t.coordinator, /* power_cut= */ true, SECONDS(3600));
        cluster_fixture_run(&t.f, SECONDS(2));
        end(&t, 0);
}

TEST(a_node_that_can_hold_no_snapshot_is_replaced_by_others) {
        struct trial t;

        begin(&t);
        t.coordinator->broker->snapshots_max = 0;
        ask(&t);
        fails_once(&t);
}

TEST(a_node_that_hangs_is_left_out) {
        struct trial t;

        begin(&t);
        if (t.third == cluster_fixture_leader(&t.f, SHARD_METADATA)) {
                ASSERT_OK(shard_transfer(broker_metadata(t.third->broker), t.leader->number));
                broker_settle(t.third->broker);
                cluster_fixture_run(&t.f, 100 * USEC_PER_MSEC);
        }
        sim_server_pause(t.third, SECONDS(5));
        ask(&t);
        ASSERT_EQ(result(&t), DRMQ_ERROR_NONE);
        cluster_fixture_run(&t.f, SECONDS(8));
        end(&t, 1);
}

static void change_topics(struct trial *t, uint16_t type, const void *message) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct broker_client c;

        connect_to(t, cluster_fixture_leader(&t->f, SHARD_METADATA), &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_client_end(&c);
}

TEST(a_vacant_shard_is_left_out_unless_it_gets_a_partition_meanwhile) {
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics = &topic;
        Drmq__Proto__TopicCreateRequest create = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__TopicDeleteRequest drop = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        struct trial t;

        begin(&t);
        if (t.leader != cluster_fixture_leader(&t.f, SHARD_METADATA)) {
                struct broker *b = cluster_fixture_leader(&t.f, SHARD_METADATA)->broker;

                ASSERT_OK(shard_transfer(broker_metadata(b), t.leader->number));
                broker_settle(b);
                cluster_fixture_run(&t.f, 100 * USEC_PER_MSEC);
        }
        topic.name = (char *) "single";
        topic.node_id = &(uint64_t){ t.third->number };
        topic.n_node_id = topic.partitions = 1;
        create.topic = &topics;
        drop.name = &topic.name;
        create.n_topic = drop.n_name = 1;
        change_topics(&t, FRAME_TOPIC_CREATE, &create);
        change_topics(&t, FRAME_TOPIC_DELETE, &drop);

        sim_server_pause(t.third, SECONDS(5));
        ask(&t);
        ASSERT_EQ(result(&t), DRMQ_ERROR_NONE);
        ask(&t);
        cluster_fixture_run(&t.f, 50 * USEC_PER_MSEC);
        change_topics(&t, FRAME_TOPIC_CREATE, &create);
        ASSERT_FALSE(placement_is_vacant(broker_metadata_state(t.leader->broker), SHARD_FIRST + 1));
        ASSERT_EQ(result(&t), DRMQ_ERROR_BUSY);
        cluster_fixture_run(&t.f, SECONDS(8));
        end(&t, 1);
}
