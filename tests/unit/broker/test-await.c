/* SPDX-License-Identifier: Apache-2.0 */

/* What a node that was stopped says of what others decided meanwhile: whole brokers in the simulated
 * world. */

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "client/call.h"
#include "client/session.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/checkers/check.h"
#include "tests/sim/world/server.h"

#define N 3u

struct fixture {
        struct sim_trace trace;
        struct sim_world *world;
        struct sim_verdict verdict;
        struct sim_server servers[N];
        struct sim_process *client;
        struct session *sessions[N];
        struct session_request request;
        unsigned n_answers;
        uint32_t code; /* of the last one */
        bool is_current;
        uint64_t offset; /* of an answer that has one */
};

static void step(struct fixture *f, usec_t until) {
        usec_t next = until;

        for (unsigned i = 0; i < N; i++)
                sim_server_settle(f->servers + i);
        for (unsigned i = 0; i < N; i++)
                next = MIN(next, sim_server_next_usec(f->servers + i));
        (void) sim_world_step(f->world, next);
}

static void run(struct fixture *f, usec_t usec) {
        const usec_t until = sim_world_now(f->world) + usec;

        while (sim_world_now(f->world) < until)
                step(f, until);
}

/* Who thinks that he leads the shard, but for @but. */
static struct sim_server *
await_leader(struct fixture *f, uint64_t shard, const struct sim_server *but) {
        const usec_t until = sim_world_now(f->world) + 30 * USEC_PER_SEC;

        while (sim_world_now(f->world) < until) {
                for (unsigned i = 0; i < N; i++) {
                        const struct broker *b = f->servers[i].broker;
                        const struct shard *s = b ? broker_find_shard(b, shard) : NULL;

                        if (f->servers + i != but && s && shard_is_writable(s))
                                return f->servers + i;
                }
                step(f, until);
        }
        ASSERT_NOT_NULL(NULL);
        return NULL;
}

static void init(struct fixture *f, uint64_t seed) {
        *f = (struct fixture){};
        sim_trace_init(&f->trace,
                       /* is_hashed= */ false,
                       /* is_printed= */ getenv("DRMQ_TEST_TRACE") != NULL);
        ASSERT_OK(sim_world_new(seed, &f->trace, &f->world));
        for (unsigned i = 0; i < N; i++) {
                sim_server_init(f->servers + i, i + 1, f->world, &f->verdict, seed * 100 + i);
                sim_server_set_peers(f->servers + i, N);
                sim_server_start(f->servers + i);
        }
        ASSERT_OK(sim_process_new(f->world, "client", NULL, NULL, NULL, &f->client));
        for (unsigned i = 0; i < N; i++) {
                char host[16];
                struct address a = { .host = host, .port = 9092 };

                (void) snprintf(host, sizeof(host), "node%u", i + 1);
                ASSERT_OK(session_new(sim_process_io(f->client), &a, 1, f->sessions + i));
                session_connect(f->sessions[i]);
        }
        (void) await_leader(f, SHARD_METADATA, NULL);
        run(f, 2 * USEC_PER_SEC);
}

static void done(struct fixture *f) {
        sim_process_kill(f->client, /* is_silent= */ false);
        session_cancel(&f->request);
        for (unsigned i = 0; i < N; i++)
                f->sessions[i] = session_free(f->sessions[i]);
        f->client = sim_process_free(f->client);
        for (unsigned i = 0; i < N; i++)
                sim_server_done(f->servers + i);
        f->world = sim_world_free(f->world);
}

static void on_answer(struct session_request *q, int r, const struct frame *a, void *userdata) {
        struct fixture *f = userdata;
        ProtobufCMessage *m = NULL;
        char text[CALL_TEXT_MAX];

        ASSERT_OK(r);
        f->n_answers++;
        ASSERT_OK(answer_unpack(a, q->type, &m, &f->code, text));
        if (f->code == DRMQ_ERROR_NONE && q->type == FRAME_METADATA) {
                const Drmq__Proto__MetadataResponse *topics = (const void *) m;

                if (topics->topic[0]->error)
                        f->code = topics->topic[0]->error->code;
                f->is_current = topics->is_current;
        }
        if (f->code == DRMQ_ERROR_NONE && q->type == FRAME_PRODUCE)
                f->code = le32_get(((const struct produce_result *) a->table.data)->error);
        if (f->code == DRMQ_ERROR_NONE && q->type == FRAME_OFFSETS) {
                const Drmq__Proto__OffsetsResponse *ends = (const void *) m;

                if (ends->answer[0]->error)
                        f->code = ends->answer[0]->error->code;
                f->offset = ends->answer[0]->offset;
        }
        if (f->code == DRMQ_ERROR_NONE && q->type == FRAME_PARTITION) {
                const Drmq__Proto__PartitionResponse *partitions = (const void *) m;

                if (partitions->partition[0]->error)
                        f->code = partitions->partition[0]->error->code;
                f->offset = partitions->partition[0]->next_offset;
        }
        message_free(m);
}

static void send_with(struct fixture *f,
                      const struct sim_server *s,
                      enum frame_type type,
                      const void *message,
                      struct slice table,
                      const struct slice *body) {
        struct byte_writer w;

        f->request = (struct session_request){ .on_done = on_answer, .userdata = f };
        byte_writer_init(&w, 0);
        ASSERT_OK(message_pack(message, &w));
        ASSERT_OK(session_send(f->sessions[s - f->servers],
                               &f->request,
                               type,
                               /* flags= */ 0,
                               w.data,
                               w.size,
                               table.data,
                               table.size,
                               body,
                               body ? 1 : 0));
        byte_writer_done(&w);
}

static uint32_t await_answer(struct fixture *f) {
        const unsigned n = f->n_answers;

        for (unsigned i = 0; i < 100 && f->n_answers == n; i++)
                run(f, 100 * USEC_PER_MSEC);
        ASSERT_EQ(f->n_answers, n + 1);
        return f->code;
}

static uint32_t
ask(struct fixture *f, const struct sim_server *s, enum frame_type type, const void *message) {
        send_with(f, s, type, message, (struct slice){}, NULL);
        return await_answer(f);
}

static void create_topic(struct fixture *f, const struct sim_server *s, const char *name) {
        Drmq__Proto__TopicCreateRequest q = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };

        topic.name = (char *) name;
        topic.partitions = 1;
        q.topic = topics;
        q.n_topic = 1;
        ASSERT_EQ(ask(f, s, FRAME_TOPIC_CREATE, &q), DRMQ_ERROR_NONE);
}

static uint32_t look_up(struct fixture *f, const struct sim_server *s, const char *name) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        char *names[] = { (char *) name };

        q.topic = names;
        q.n_topic = 1;
        return ask(f, s, FRAME_METADATA, &q);
}

static void cut(struct fixture *f, const struct sim_server *s) {
        for (unsigned i = 0; i < N; i++)
                if (f->servers + i != s) {
                        sim_net_cut(sim_world_net(f->world), s->number, i + 1, true);
                        sim_net_cut(sim_world_net(f->world), i + 1, s->number, true);
                }
}

TEST(a_leader_that_was_stopped_does_not_say_that_there_is_no_such_topic) {
        struct sim_server *before, *now;
        struct fixture f;

        init(&f, 5);
        before = await_leader(&f, SHARD_METADATA, NULL);
        ASSERT_EQ(look_up(&f, before, "new"), DRMQ_ERROR_UNKNOWN_TOPIC); /* so it is */
        sim_server_pause(before, 10 * USEC_PER_SEC);
        cut(&f, before);
        now = await_leader(&f, SHARD_METADATA, before);
        create_topic(&f, now, "new");
        /* It is answered as soon as it goes on: it thinks that it leads. */
        ASSERT_TRUE(shard_is_writable(broker_metadata(before->broker)));
        ASSERT_EQ(look_up(&f, before, "new"), DRMQ_ERROR_NOT_LEADER);
        ASSERT_EQ(look_up(&f, now, "new"), DRMQ_ERROR_NONE);
        done(&f);
}

static uint32_t delete_topic(struct fixture *f, const struct sim_server *s, const char *name) {
        Drmq__Proto__TopicDeleteRequest q = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        char *names[] = { (char *) name };

        q.name = names;
        q.n_name = 1;
        return ask(f, s, FRAME_TOPIC_DELETE, &q);
}

static uint32_t look_closely(struct fixture *f, const struct sim_server *s, const char *name) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        char *names[] = { (char *) name };

        q.topic = names;
        q.n_topic = 1;
        q.current = true;
        return ask(f, s, FRAME_METADATA, &q);
}

TEST(who_wants_to_know_what_there_is_now_is_told_that_or_that_nobody_knows) {
        struct sim_server *before, *now;
        struct fixture f;

        init(&f, 6);
        before = await_leader(&f, SHARD_METADATA, NULL);
        create_topic(&f, before, "old");
        ASSERT_EQ(look_closely(&f, before, "old"), DRMQ_ERROR_NONE);
        ASSERT_TRUE(f.is_current);
        sim_server_pause(before, 10 * USEC_PER_SEC);
        cut(&f, before);
        now = await_leader(&f, SHARD_METADATA, before);
        ASSERT_EQ(delete_topic(&f, now, "old"), DRMQ_ERROR_NONE);

        ASSERT_TRUE(shard_is_writable(broker_metadata(before->broker)));
        ASSERT_EQ(look_closely(&f, before, "old"), DRMQ_ERROR_NONE);
        ASSERT_FALSE(f.is_current);
        for (unsigned i = 1; i <= N; i++) {
                sim_net_heal(sim_world_net(f.world), before->number, i);
                sim_net_heal(sim_world_net(f.world), i, before->number);
        }
        run(&f, 10 * USEC_PER_SEC);
        for (unsigned i = 0; i < N; i++)
                ASSERT_EQ(look_closely(&f, f.servers + i, "old"), DRMQ_ERROR_UNKNOWN_TOPIC);
        done(&f);
}

static uint32_t change_node(struct fixture *f,
                            const struct sim_server *s,
                            uint64_t node_id,
                            Drmq__Proto__NodeChange change) {
        Drmq__Proto__NodeChangeRequest q = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        q.change = change;
        q.node_id = node_id;
        return ask(f, s, FRAME_NODE_CHANGE, &q);
}

static uint32_t drain(struct fixture *f, const struct sim_server *s, uint64_t node_id) {
        return change_node(f, s, node_id, DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN);
}

/* Changes that who leads refuses, or would have, before others changed something. */
static uint32_t drain_nobody(struct fixture *f, const struct sim_server *s) {
        return drain(f, s, 9);
}

static uint32_t delete_new(struct fixture *f, const struct sim_server *s) {
        return delete_topic(f, s, "new");
}

static uint32_t create_old(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__TopicCreateRequest q = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };

        topic.name = (char *) "old";
        q.topic = topics;
        q.n_topic = 1;
        return ask(f, s, FRAME_TOPIC_CREATE, &q);
}

static uint32_t alter_new(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;

        q.name = (char *) "new";
        q.partitions = 2;
        return ask(f, s, FRAME_TOPIC_ALTER, &q);
}

static uint32_t add_large_shard(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        q.replicas = N + 1;
        return ask(f, s, FRAME_SHARD_ADD, &q);
}

static uint32_t change_new_shard(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__ShardChangeRequest q = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;

        q.shard = SHARD_FIRST + 1;
        q.replicas = 1;
        return ask(f, s, FRAME_SHARD_CHANGE, &q);
}

static uint32_t set_new_key(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__ConfigChangeRequest q = DRMQ__PROTO__CONFIG_CHANGE_REQUEST__INIT;

        q.key = (char *) "new.key";
        q.value = (char *) "1";
        return ask(f, s, FRAME_CONFIG_CHANGE, &q);
}

TEST(a_leader_that_was_stopped_refuses_no_change_for_good) {
        static uint32_t (*const changes[])(struct fixture *, const struct sim_server *) = {
                drain_nobody,    delete_new,       create_old,  alter_new,
                add_large_shard, change_new_shard, set_new_key,
        };

        for (unsigned i = 0; i < ELEMENTSOF(changes); i++) {
                struct sim_server *before;
                struct fixture f;

                init(&f, 7);
                before = await_leader(&f, SHARD_METADATA, NULL);
                create_topic(&f, before, "old");
                ASSERT_NE(changes[i](&f, before), DRMQ_ERROR_NOT_LEADER);
                sim_server_pause(before, 10 * USEC_PER_SEC);
                cut(&f, before);
                create_topic(&f, await_leader(&f, SHARD_METADATA, before), "new");
                ASSERT_TRUE(shard_is_writable(broker_metadata(before->broker)));
                ASSERT_EQ(changes[i](&f, before), DRMQ_ERROR_NOT_LEADER);
                done(&f);
        }
}

static uint32_t
hand_over(struct fixture *f, const struct sim_server *s, uint64_t shard, uint64_t node_id) {
        Drmq__Proto__TransferLeaderRequest q = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;

        q.shard = shard;
        q.to_node_id = node_id;
        return ask(f, s, FRAME_TRANSFER_LEADER, &q);
}

TEST(a_leader_that_was_stopped_refuses_no_heir_for_good) {
        struct sim_server *before, *now;
        uint64_t heir;
        struct fixture f;

        init(&f, 12);
        heir = await_leader(&f, SHARD_FIRST, NULL)->number % N + 1;
        ASSERT_EQ(drain(&f, await_leader(&f, SHARD_METADATA, NULL), heir), DRMQ_ERROR_NONE);
        run(&f, 20 * USEC_PER_SEC);
        before = await_leader(&f, SHARD_FIRST, NULL);
        ASSERT_EQ(hand_over(&f, before, SHARD_FIRST, heir), DRMQ_ERROR_INVALID_ARGUMENT);
        sim_server_pause(before, 10 * USEC_PER_SEC);
        cut(&f, before);
        now = await_leader(&f, SHARD_METADATA, before);
        ASSERT_EQ(change_node(&f, now, heir, DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN),
                  DRMQ_ERROR_NONE);
        ASSERT_TRUE(shard_is_writable(broker_find_shard(before->broker, SHARD_FIRST)));
        ASSERT_EQ(hand_over(&f, before, SHARD_FIRST, heir), DRMQ_ERROR_NOT_LEADER);
        done(&f);
}

TEST(who_was_cut_off_does_not_say_that_there_is_no_such_shard) {
        Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct sim_server *leader, *other;
        struct fixture f;

        init(&f, 13);
        leader = await_leader(&f, SHARD_METADATA, NULL);
        other = f.servers + leader->number % N;
        ASSERT_EQ(hand_over(&f, other, SHARD_FIRST + 1, /* node_id= */ 0),
                  DRMQ_ERROR_INVALID_ARGUMENT);
        cut(&f, other);
        run(&f, 5 * USEC_PER_SEC);
        q.replicas = N;
        ASSERT_EQ(ask(&f, leader, FRAME_SHARD_ADD, &q), DRMQ_ERROR_NONE);
        ASSERT_EQ(hand_over(&f, other, SHARD_FIRST + 1, /* node_id= */ 0), DRMQ_ERROR_NOT_LEADER);
        done(&f);
}

static uint64_t partition_id(const struct sim_server *s, const char *name) {
        return state_topic(broker_metadata(s->broker)->state, name)->partitions[0]->id;
}

static void
send_message(struct fixture *f, const struct sim_server *s, const char *name, int32_t sequence) {
        struct slice batch = broker_batch(/* producer_id= */ 77, 0, sequence, 1, 100);
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        const struct produce_slice row = {
                .partition_id = le64_of(partition_id(s, name)),
                .batch_bytes = le32_of((uint32_t) batch.size),
        };

        send_with(f,
                  s,
                  FRAME_PRODUCE,
                  &q,
                  (struct slice){ .data = (const void *) &row, .size = sizeof(row) },
                  &batch);
        slice_done(&batch);
}

static uint32_t
produce(struct fixture *f, const struct sim_server *s, const char *name, int32_t sequence) {
        send_message(f, s, name, sequence);
        return await_answer(f);
}

TEST(a_leader_that_was_stopped_does_not_say_that_messages_are_missing) {
        struct sim_server *before, *now;
        struct fixture f;

        init(&f, 8);
        create_topic(&f, await_leader(&f, SHARD_METADATA, NULL), "topic");
        run(&f, 2 * USEC_PER_SEC);
        before = await_leader(&f, SHARD_FIRST, NULL);
        ASSERT_EQ(produce(&f, before, "topic", 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(produce(&f, before, "topic", 2), DRMQ_ERROR_OUT_OF_SEQUENCE);
        sim_server_pause(before, 10 * USEC_PER_SEC);
        cut(&f, before);
        now = await_leader(&f, SHARD_FIRST, before);
        ASSERT_EQ(produce(&f, now, "topic", 1), DRMQ_ERROR_NONE);
        ASSERT_TRUE(shard_is_writable(broker_find_shard(before->broker, SHARD_FIRST)));
        ASSERT_EQ(produce(&f, before, "topic", 2), DRMQ_ERROR_NO_QUORUM);
        ASSERT_EQ(produce(&f, now, "topic", 2), DRMQ_ERROR_NONE);
        done(&f);
}

/* @before: what is committed by now. */
static uint32_t commit_instead(struct fixture *f,
                               const struct sim_server *s,
                               const char *name,
                               uint64_t offset,
                               Drmq__Proto__Position *before) {
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position position = DRMQ__PROTO__POSITION__INIT, *positions[] = { &position };

        position.partition_id = partition_id(s, name);
        position.offset = offset;
        q.instead_of = &before;
        q.n_instead_of = before != NULL;
        q.group = (char *) "group";
        q.position = positions;
        q.n_position = 1;
        return ask(f, s, FRAME_POSITION_COMMIT, &q);
}

/* Of an empty partition: it is behind its end, wherever that is by now. */
static uint32_t commit_position(struct fixture *f, const struct sim_server *s, const char *name) {
        return commit_instead(f, s, name, 5, /* before= */ NULL);
}

TEST(a_leader_that_was_stopped_does_not_say_that_a_position_is_behind_the_end) {
        struct sim_server *before, *now;
        struct fixture f;

        init(&f, 6);
        create_topic(&f, await_leader(&f, SHARD_METADATA, NULL), "topic");
        run(&f, 2 * USEC_PER_SEC);
        before = await_leader(&f, SHARD_FIRST, NULL);
        ASSERT_EQ(commit_position(&f, before, "topic"), DRMQ_ERROR_OFFSET_OUT_OF_RANGE);
        sim_server_pause(before, 10 * USEC_PER_SEC);
        cut(&f, before);
        now = await_leader(&f, SHARD_FIRST, before);
        ASSERT_EQ(commit_position(&f, now, "topic"), DRMQ_ERROR_OFFSET_OUT_OF_RANGE);
        ASSERT_TRUE(shard_is_writable(broker_find_shard(before->broker, SHARD_FIRST)));
        ASSERT_EQ(commit_position(&f, before, "topic"), DRMQ_ERROR_NOT_LEADER);
        done(&f);
}

TEST(a_leader_that_was_stopped_does_not_say_that_a_position_is_there_already) {
        Drmq__Proto__Position none = DRMQ__PROTO__POSITION__INIT;
        struct sim_server *before, *now;
        struct fixture f;

        init(&f, 8);
        create_topic(&f, await_leader(&f, SHARD_METADATA, NULL), "topic");
        run(&f, 2 * USEC_PER_SEC);
        before = await_leader(&f, SHARD_FIRST, NULL);
        ASSERT_EQ(produce(&f, before, "topic", 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(commit_instead(&f, before, "topic", 0, &none), DRMQ_ERROR_NONE);
        sim_server_pause(before, 10 * USEC_PER_SEC);
        cut(&f, before);
        now = await_leader(&f, SHARD_FIRST, before);
        ASSERT_EQ(commit_instead(&f, now, "topic", 1, NULL), DRMQ_ERROR_NONE);
        ASSERT_TRUE(shard_is_writable(broker_find_shard(before->broker, SHARD_FIRST)));
        ASSERT_EQ(commit_instead(&f, before, "topic", 0, &none), DRMQ_ERROR_NOT_LEADER);
        done(&f);
}

static uint32_t join_group(struct fixture *f, const struct sim_server *s, const char *name) {
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT,
                                        *partitions[] = { &p };
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;

        p.partition_id = partition_id(s, name);
        q.group = (char *) "group";
        q.member = 1;
        q.partition = partitions;
        q.n_partition = 1;
        return ask(f, s, FRAME_GROUP_JOIN, &q);
}

/* @group_id: 0: its position. */
static uint32_t
delete_group(struct fixture *f, const struct sim_server *s, const char *name, uint64_t group_id) {
        Drmq__Proto__GroupChangePartition p = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT,
                                          *partitions[] = { &p };
        Drmq__Proto__GroupChangeRequest q = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;

        p.partition_id = partition_id(s, name);
        p.group_id = group_id;
        p.is_position = group_id == 0;
        q.change = DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE;
        q.group = (char *) "group";
        q.partition = partitions;
        q.n_partition = 1;
        return ask(f, s, FRAME_GROUP_CHANGE, &q);
}

TEST(a_leader_that_was_stopped_does_not_say_that_a_group_has_been_deleted) {
        struct sim_server *before, *now;
        const struct group *g;
        struct fixture f;

        init(&f, 11);
        create_topic(&f, await_leader(&f, SHARD_METADATA, NULL), "topic");
        run(&f, 2 * USEC_PER_SEC);
        before = await_leader(&f, SHARD_FIRST, NULL);
        ASSERT_EQ(commit_instead(&f, before, "topic", 0, NULL), DRMQ_ERROR_NONE);
        sim_server_pause(before, 10 * USEC_PER_SEC);
        cut(&f, before);
        now = await_leader(&f, SHARD_FIRST, before);
        ASSERT_EQ(delete_group(&f, now, "topic", 0), DRMQ_ERROR_NONE);
        ASSERT_EQ(join_group(&f, now, "topic"), DRMQ_ERROR_NONE);
        g = groups_find(&broker_find_shard(now->broker, SHARD_FIRST)->state->groups,
                        partition_id(now, "topic"),
                        "group");
        ASSERT_NOT_NULL(g);
        /* The position that it sees is older than that group. */
        ASSERT_TRUE(shard_is_writable(broker_find_shard(before->broker, SHARD_FIRST)));
        ASSERT_EQ(delete_group(&f, before, "topic", g->id), DRMQ_ERROR_NOT_LEADER);
        done(&f);
}

TEST(nothing_is_founded_by_what_is_remembered) {
        Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        const uint64_t number = SHARD_FIRST + 1;
        const struct sim_server *leader, *other;
        struct fixture f;

        init(&f, 9);
        leader = await_leader(&f, SHARD_METADATA, NULL);
        other = f.servers + (leader == f.servers ? 1 : 0);
        q.replicas = N;
        send_with(&f, leader, FRAME_SHARD_ADD, &q, (struct slice){}, NULL);
        for (unsigned i = 0;
             i < 100000 && !cluster_shard(&broker_metadata_state(other->broker)->cluster, number);
             i++)
                step(&f, usec_add(sim_world_now(f.world), USEC_PER_SEC));

        /* It knows that it is a founder, and not whether the shard is there by now. */
        cut(&f, other);
        run(&f, 5 * USEC_PER_SEC);
        ASSERT_TRUE(cluster_shard_is_founder(
                cluster_shard(&broker_metadata_state(other->broker)->cluster, number),
                other->number));
        ASSERT_NULL(broker_find_shard(other->broker, number));
        (void) await_leader(&f, number, NULL);

        for (unsigned i = 1; i <= N; i++) {
                sim_net_heal(sim_world_net(f.world), other->number, i);
                sim_net_heal(sim_world_net(f.world), i, other->number);
        }
        for (unsigned i = 0; i < 60 && !broker_find_shard(other->broker, number); i++)
                run(&f, USEC_PER_SEC);
        ASSERT_NOT_NULL(broker_find_shard(other->broker, number));
        done(&f);
}

/* Of a time at which nothing was appended yet, it is the end. */
static uint32_t look_for(struct fixture *f,
                         const struct sim_server *s,
                         uint64_t partition,
                         Drmq__Proto__OffsetKind kind) {
        Drmq__Proto__OffsetsRequest q = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        Drmq__Proto__OffsetQuery asked = DRMQ__PROTO__OFFSET_QUERY__INIT, *queries[] = { &asked };

        asked.partition_id = partition;
        asked.kind = kind;
        asked.time_ms = INT64_MAX;
        q.query = queries;
        q.n_query = 1;
        return ask(f, s, FRAME_OFFSETS, &q);
}

static uint32_t look_for_end(struct fixture *f, const struct sim_server *s, uint64_t partition) {
        return look_for(f, s, partition, DRMQ__PROTO__OFFSET_KIND__OFFSET_END);
}

static uint32_t look_for_time(struct fixture *f, const struct sim_server *s, uint64_t partition) {
        return look_for(f, s, partition, DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME);
}

static uint32_t describe(struct fixture *f, const struct sim_server *s, uint64_t partition) {
        Drmq__Proto__PartitionRequest q = DRMQ__PROTO__PARTITION_REQUEST__INIT;

        q.partition_id = &partition;
        q.n_partition_id = 1;
        return ask(f, s, FRAME_PARTITION, &q);
}

TEST(a_leader_that_was_stopped_does_not_say_how_far_a_partition_went) {
        static uint32_t (*const looks[])(struct fixture *, const struct sim_server *, uint64_t) = {
                look_for_end,
                look_for_time,
                describe,
        };

        for (unsigned i = 0; i < ELEMENTSOF(looks); i++) {
                struct sim_server *before, *now;
                uint64_t partition;
                struct fixture f;

                init(&f, 8);
                create_topic(&f, await_leader(&f, SHARD_METADATA, NULL), "topic");
                run(&f, 2 * USEC_PER_SEC);
                before = await_leader(&f, SHARD_FIRST, NULL);
                partition = partition_id(before, "topic");
                ASSERT_EQ(produce(&f, before, "topic", 0), DRMQ_ERROR_NONE);
                ASSERT_EQ(looks[i](&f, before, partition), DRMQ_ERROR_NONE);
                ASSERT_EQ(f.offset, 1);
                sim_server_pause(before, 10 * USEC_PER_SEC);
                cut(&f, before);
                now = await_leader(&f, SHARD_FIRST, before);
                ASSERT_EQ(produce(&f, now, "topic", 1), DRMQ_ERROR_NONE);
                ASSERT_TRUE(shard_is_writable(broker_find_shard(before->broker, SHARD_FIRST)));
                ASSERT_EQ(looks[i](&f, before, partition), DRMQ_ERROR_NOT_LEADER);
                ASSERT_EQ(looks[i](&f, now, partition), DRMQ_ERROR_NONE);
                ASSERT_EQ(f.offset, 2);
                done(&f);
        }
}

static uint32_t
read_at(struct fixture *f, const struct sim_server *s, uint64_t offset, bool from_leader) {
        Drmq__Proto__FetchRequest q = DRMQ__PROTO__FETCH_REQUEST__INIT;
        const struct fetch_want want = {
                .partition_id = le64_of(partition_id(s, "topic")),
                .offset = le64_of(offset),
        };

        q.from_leader = from_leader;
        send_with(f,
                  s,
                  FRAME_FETCH,
                  &q,
                  (struct slice){ .data = (const void *) &want, .size = sizeof(want) },
                  NULL);
        return await_answer(f);
}

static uint32_t read_from_leader(struct fixture *f, const struct sim_server *s) {
        return read_at(f, s, 0, /* from_leader= */ true);
}

static uint32_t read_behind_the_end(struct fixture *f, const struct sim_server *s) {
        return read_at(f, s, 9, /* from_leader= */ false);
}

static uint32_t fetch_position(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__PositionFetchRequest q = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;
        uint64_t id = partition_id(s, "topic");

        q.group = (char *) "group";
        q.partition_id = &id;
        q.n_partition_id = 1;
        return ask(f, s, FRAME_POSITION_FETCH, &q);
}

static uint32_t list_groups(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__GroupsRequest q = DRMQ__PROTO__GROUPS_REQUEST__INIT;

        q.shard = SHARD_FIRST;
        return ask(f, s, FRAME_GROUPS, &q);
}

TEST(requests_that_share_a_barrier_take_several_turns) {
        static struct session_request requests[2 * CONN_TURN_REQUESTS];
        Drmq__Proto__GroupsRequest q = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const struct sim_server *s;
        bool has_waited = false;
        struct fixture f;

        init(&f, 1);
        create_topic(&f, await_leader(&f, SHARD_METADATA, nullptr), "t");
        s = await_leader(&f, SHARD_FIRST, nullptr);
        q.shard = SHARD_FIRST;
        ASSERT_OK(message_pack(&q, &w));
        f.n_answers = 0;
        for (size_t i = 0; i < ELEMENTSOF(requests); i++) {
                requests[i] = (struct session_request){ .on_done = on_answer, .userdata = &f };
                ASSERT_OK(session_send(f.sessions[s - f.servers],
                                       requests + i,
                                       FRAME_GROUPS,
                                       /* flags= */ 0,
                                       w.data,
                                       w.size,
                                       nullptr,
                                       0,
                                       nullptr,
                                       0));
        }
        for (unsigned i = 0; i < 100000 && f.n_answers < ELEMENTSOF(requests); i++) {
                step(&f, sim_world_now(f.world) + USEC_PER_MSEC);
                LIST_FOREACH(&s->broker->conns, c, struct conn, link)
                        has_waited |= !list_is_empty(&c->turn.waiters);
        }
        ASSERT_EQ(f.n_answers, ELEMENTSOF(requests));
        ASSERT_EQ(f.code, DRMQ_ERROR_NONE);
        ASSERT_TRUE(has_waited);
        done(&f);
}

static uint32_t ask_why(struct fixture *f, const struct sim_server *s) {
        Drmq__Proto__GroupWhyRequest q = DRMQ__PROTO__GROUP_WHY_REQUEST__INIT;

        q.group = (char *) "group";
        q.partition_id = partition_id(s, "topic");
        return ask(f, s, FRAME_GROUP_WHY, &q);
}

static uint32_t join_what_is_read_alone(struct fixture *f, const struct sim_server *s) {
        return join_group(f, s, "topic");
}

TEST(a_leader_that_was_stopped_answers_nothing_from_memory) {
        static uint32_t (*const looks[])(struct fixture *, const struct sim_server *) = {
                read_from_leader, read_behind_the_end,     fetch_position, list_groups,
                ask_why,          join_what_is_read_alone,
        };

        for (unsigned i = 0; i < ELEMENTSOF(looks); i++) {
                struct sim_server *before;
                struct fixture f;

                init(&f, 8);
                create_topic(&f, await_leader(&f, SHARD_METADATA, NULL), "topic");
                run(&f, 2 * USEC_PER_SEC);
                before = await_leader(&f, SHARD_FIRST, NULL);
                ASSERT_EQ(produce(&f, before, "topic", 0), DRMQ_ERROR_NONE);
                ASSERT_EQ(commit_instead(&f, before, "topic", 0, NULL), DRMQ_ERROR_NONE);
                ASSERT_NE(looks[i](&f, before), DRMQ_ERROR_NOT_LEADER);
                sim_server_pause(before, 10 * USEC_PER_SEC);
                cut(&f, before);
                (void) await_leader(&f, SHARD_FIRST, before);
                ASSERT_TRUE(shard_is_writable(broker_find_shard(before->broker, SHARD_FIRST)));
                ASSERT_EQ(looks[i](&f, before), DRMQ_ERROR_NOT_LEADER);
                done(&f);
        }
}

/* A shard with one replica, which holds the topic. */
static struct sim_server *begin_single(struct fixture *f, uint64_t seed) {
        Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct sim_server *metadata;

        init(f, seed);
        metadata = await_leader(f, SHARD_METADATA, NULL);
        q.replicas = 1;
        q.token = 1;
        ASSERT_EQ(ask(f, metadata, FRAME_SHARD_ADD, &q), DRMQ_ERROR_NONE);
        (void) await_leader(f, SHARD_FIRST + 1, NULL);
        run(f, 2 * USEC_PER_SEC);
        create_topic(f, metadata, "other");
        create_topic(f, metadata, "topic");
        run(f, 2 * USEC_PER_SEC);
        ASSERT_EQ(broker_shard_number(metadata->broker, partition_id(metadata, "topic")),
                  SHARD_FIRST + 1);
        return await_leader(f, SHARD_FIRST + 1, NULL);
}

/* Who is to have it alone, and has to take it over yet. */
static struct sim_server *heir(struct fixture *f, const struct sim_server *before) {
        const struct shard *s = broker_find_shard(before->broker, SHARD_FIRST + 1);
        const struct raft_membership *m = raft_membership(s->raft);

        for (unsigned i = 0; i < m->n; i++)
                if (m->members[i].node_id != before->number && m->members[i].flags & RAFT_VOTER)
                        return f->servers + m->members[i].node_id - 1;
        return NULL;
}

TEST(who_takes_a_single_replica_over_does_not_answer_before_it_has_all_of_it) {
        static const struct sim_disk_speed slow = {
                .log_min = 100 * USEC_PER_MSEC,
                .log_max = 100 * USEC_PER_MSEC,
                .read_min = 1,
                .read_max = 1,
                .background_min = 1,
                .background_max = 1,
                .bytes_per_usec = 1000,
        };
        struct sim_server *before, *now;
        uint64_t partition;
        struct fixture f;
        unsigned n;

        before = begin_single(&f, 10);
        partition = partition_id(before, "topic");
        ASSERT_EQ(drain(&f, await_leader(&f, SHARD_METADATA, NULL), before->number),
                  DRMQ_ERROR_NONE);
        while (!(now = heir(&f, before)))
                step(&f, usec_add(sim_world_now(f.world), USEC_PER_SEC));

        /* The message is acknowledged when the heir has the last membership, and has not heard yet that
         * the message is committed. */
        sim_process_set_speed(now->process, &slow);
        send_message(&f, before, "topic", 0);
        n = f.n_answers;
        while (f.n_answers == n)
                step(&f, usec_add(sim_world_now(f.world), USEC_PER_SEC));
        ASSERT_EQ(f.code, DRMQ_ERROR_NONE);
        sim_net_cut(sim_world_net(f.world), before->number, now->number, true);
        ASSERT_TRUE(shard_is_alone(broker_find_shard(now->broker, SHARD_FIRST + 1)));

        while (look_for_end(&f, now, partition) != DRMQ_ERROR_NONE)
                ASSERT_LT(sim_world_now(f.world), 600 * USEC_PER_SEC);
        ASSERT_EQ(f.offset, 1);
        done(&f);
}
