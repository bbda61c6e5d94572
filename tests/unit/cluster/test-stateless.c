/* SPDX-License-Identifier: Apache-2.0 */

/* Idempotency keys and held leases on a simulated cluster: concurrent requests, leader changes, checkpoints and
 * new partitions. Every request comes from a client of its own. */

#include <stdio.h>

#include "client/once.h"
#include "client/id-batcher.h"
#include "client/leaser.h"
#include "client/topic-cache.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define MESSAGES 8u
#define TIMEOUT_USEC (30 * USEC_PER_SEC)

struct client {
        struct sim_process *process;
        struct roster *roster;
        struct once *once;
};

struct positions {
        uint64_t partition[MESSAGES], offset[MESSAGES];
};

static struct sim_server *wait_leader(struct cluster_fixture *f, uint64_t shard) {
        while (!cluster_fixture_leader(f, shard)) {
                ASSERT_LT(sim_world_now(f->world), 600 * USEC_PER_SEC);
                cluster_fixture_run(f, 10 * USEC_PER_MSEC);
        }
        return cluster_fixture_leader(f, shard);
}

static void administer(struct cluster_fixture *f, enum frame_type type, const void *message) {
        struct broker_reply *r;
        struct broker_client c;

        f->address = (struct address){ .host = wait_leader(f, SHARD_METADATA)->name,
                                       .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f->wire);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
        cluster_fixture_run(f, 3 * USEC_PER_SEC);
}

static void set_partitions(struct cluster_fixture *f, uint32_t n) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;

        m.name = (char *) "t";
        m.partitions = n;
        administer(f, FRAME_TOPIC_ALTER, &m);
}

static void begin(struct cluster_fixture *f) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        cluster_fixture_init(f, 1);
        cluster_fixture_run(f, 20 * USEC_PER_SEC);
        m.token = 1;
        administer(f, FRAME_SHARD_ADD, &m);
}

/* Each node stops in turn, so every shard changes its leader and every replica loads a checkpoint. */
static void restart_all(struct cluster_fixture *f) {
        for (unsigned i = 0; i < f->n_servers; i++) {
                sim_server_stop(f->servers + i);
                while (f->servers[i].process)
                        cluster_fixture_run(f, 10 * USEC_PER_MSEC);
                while (!f->servers[i].is_ready)
                        cluster_fixture_run(f, 10 * USEC_PER_MSEC);
                cluster_fixture_run(f, 2 * USEC_PER_SEC);
        }
}

/* The number of messages in topic "t". */
static uint64_t n_stored(struct cluster_fixture *f) {
        const struct topic *t =
                state_topic(broker_metadata_state(wait_leader(f, SHARD_METADATA)->broker), "t");
        uint64_t n = 0;

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const uint64_t shard = t->partitions[i]->shard;
                const struct partition *p = state_partition(
                        broker_find_shard(wait_leader(f, shard)->broker, shard)->state,
                        t->partitions[i]->id);

                n += p ? p->next_offset : 0;
        }
        return n;
}

static void client_begin(struct client *c, struct cluster_fixture *f) {
        struct address nodes[CLUSTER_FIXTURE_NODES];

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                nodes[i] = (struct address){ .host = f->servers[i].name, .port = SIM_SERVER_PORT };
        *c = (struct client){};
        ASSERT_OK(sim_process_new(f->world, "client", NULL, NULL, NULL, &c->process));
        ASSERT_OK(roster_new(sim_process_io(c->process), nodes, ELEMENTSOF(nodes), &c->roster));
}

static void client_end(struct client *c) {
        once_free(c->once);
        roster_free(c->roster);
        sim_process_kill(c->process, /* is_silent= */ false);
        sim_process_free(c->process);
}

/* Sends @n messages. Their keys are the letters from @first on; '\0' sends messages without keys. */
static void send_begin(struct client *c,
                       struct cluster_fixture *f,
                       const char *topic,
                       const char *key,
                       char first,
                       unsigned n) {
        struct producer_message messages[MESSAGES];
        char letters[MESSAGES];

        client_begin(c, f);
        for (unsigned i = 0; i < n; i++) {
                letters[i] = (char) (first + i);
                messages[i] = (struct producer_message){
                        .topic = topic,
                        .partition = PRODUCER_PARTITION_ANY,
                        .key = first ? letters + i : NULL,
                        .key_size = first ? 1 : 0,
                        .timestamp_ms = sim_world_wall_ms(f->world),
                        .not_before_ms = i / 2, /* several batches for one partition */
                };
        }
        ASSERT_OK(once_new(
                c->roster,
                &(struct once_config){ .key = key,
                                       .messages = messages,
                                       .n_messages = n,
                                       .deadline_usec =
                                               io_now(sim_process_io(c->process)) + TIMEOUT_USEC },
                &c->once));
}

/* Return: 0 appended; 1 a duplicate; an error. */
static int
send_end(struct client *c, struct cluster_fixture *f, unsigned n, struct positions *ret) {
        int r;

        while ((r = once_result(c->once)) == -EINPROGRESS)
                cluster_fixture_run(f, USEC_PER_MSEC);
        *ret = (struct positions){};
        for (unsigned i = 0; r == 0 && i < n; i++) {
                uint32_t partition;

                once_position(c->once, i, &partition, ret->offset + i);
                ret->partition[i] = partition;
        }
        r = r < 0 ? r : once_is_duplicate(c->once);
        client_end(c);
        return r;
}

static int send_to(struct cluster_fixture *f,
                   const char *topic,
                   const char *key,
                   char first,
                   unsigned n,
                   struct positions *ret) {
        struct client c;

        send_begin(&c, f, topic, key, first, n);
        return send_end(&c, f, n, ret);
}

static void assert_repeats(struct cluster_fixture *f,
                           const char *key,
                           char first,
                           unsigned n,
                           const struct positions *expected) {
        struct positions p;

        ASSERT_EQ(send_to(f, "t", key, first, n, &p), 1);
        ASSERT_EQ(memcmp(&p, expected, sizeof(p)), 0);
}

TEST(a_retry_gets_the_first_result_after_restarts_and_new_partitions, .timeout_sec = 60) {
        struct positions bulk, keyless[6], p;
        struct cluster_fixture f;
        char key[16];

        begin(&f);
        ASSERT_EQ(send_to(&f, "t", "create", 'a', 1, &p), 0);
        set_partitions(&f, 4);
        ASSERT_EQ(send_to(&f, "t", "bulk", 'a', MESSAGES, &bulk), 0);
        for (unsigned i = 0; i < ELEMENTSOF(keyless); i++) {
                (void) snprintf(key, sizeof(key), "%u", i);
                ASSERT_EQ(send_to(&f, "t", key, '\0', 1, keyless + i), 0);
        }

        set_partitions(&f, 7);
        restart_all(&f);
        assert_repeats(&f, "bulk", 'a', MESSAGES, &bulk);
        for (unsigned i = 0; i < ELEMENTSOF(keyless); i++) {
                (void) snprintf(key, sizeof(key), "%u", i);
                assert_repeats(&f, key, '\0', 1, keyless + i);
                /* The other message may belong to another shard. */
                ASSERT_ERROR(send_to(&f, "t", key, (char) ('a' + i), 1, &p), EEXIST);
        }
        ASSERT_EQ(n_stored(&f), 1 + MESSAGES + ELEMENTSOF(keyless));
        ASSERT_EQ(send_to(&f, "other", "bulk", 'z', 1, &p), 0);
        cluster_fixture_done(&f);
}

TEST(concurrent_requests_append_once_even_if_the_leader_dies, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct positions p, first;

        begin(&f);
        ASSERT_EQ(send_to(&f, "t", "create", 'a', 1, &p), 0);
        set_partitions(&f, 4);
        for (unsigned round = 0; round < 12; round++) {
                struct sim_server *leader = wait_leader(&f, SHARD_FIRST);
                const struct head *head = &broker_find_shard(leader->broker, SHARD_FIRST)->head;
                struct client clients[4];
                char key[16];

                (void) snprintf(key, sizeof(key), "%u", round);
                for (size_t i = 0; i < ELEMENTSOF(clients); i++)
                        send_begin(clients + i, &f, "t", key, 'a', MESSAGES);
                while (MAX(head->keys[0].last_ticket, head->keys[1].last_ticket) <=
                       head->applied_ticket)
                        (void) sim_world_step(f.world, sim_world_now(f.world) + USEC_PER_MSEC);
                if (round % 2 == 1) {
                        cluster_fixture_run(&f, round * 200u);
                        sim_server_end(leader, /* power_cut= */ true, USEC_PER_SEC);
                }
                for (size_t i = 0; i < ELEMENTSOF(clients); i++) {
                        ASSERT_OK(send_end(clients + i, &f, MESSAGES, i == 0 ? &first : &p));
                        ASSERT_TRUE(i == 0 || memcmp(&p, &first, sizeof(p)) == 0);
                }
                cluster_fixture_run(&f, 3 * USEC_PER_SEC);
                ASSERT_EQ(n_stored(&f), 1 + (round + 1) * MESSAGES);
        }
        cluster_fixture_done(&f);
}

/* Receives one message. Return: its delivery number; 0 none came; an error. */
static int
receive(struct cluster_fixture *f, uint32_t lease_ms, usec_t wait_usec, struct receipt *ret) {
        struct map topics;
        struct leaser *v;
        struct client c;
        int r;

        client_begin(&c, f);
        topic_cache_init(&topics);
        ASSERT_OK(leaser_new(c.roster,
                             &topics,
                             &(struct receiver_config){ .group = "g",
                                                        .topic = "t",
                                                        .n_max = 1,
                                                        .lease_ms = lease_ms,
                                                        .wait_usec = wait_usec,
                                                        .timeout_usec = TIMEOUT_USEC },
                             /* on_change= */ NULL,
                             NULL,
                             &v));
        while (!leaser_is_idle(v))
                cluster_fixture_run(f, USEC_PER_MSEC);
        r = leaser_result(v);
        if (r > 0) {
                *ret = *leaser_receipt(v, 0);
                r = (int) ret->run.delivery;
        }
        leaser_free(v);
        topic_cache_clear(&topics);
        client_end(&c);
        return r;
}

static int
settle(struct cluster_fixture *f, const struct receipt *t, enum settle_kind kind, uint32_t ms) {
        struct receipts *request;
        struct client c;
        int r;

        client_begin(&c, f);
        ASSERT_OK(receipts_new(c.roster,
                               &(struct receipts_config){ .receipts = t,
                                                          .n = 1,
                                                          .kind = kind,
                                                          .time_ms = ms,
                                                          .deadline_usec = USEC_INFINITY },
                               &request));
        while (receipts_result(request) == -EINPROGRESS)
                cluster_fixture_run(f, USEC_PER_MSEC);
        r = receipts_result_of(request, 0);
        receipts_free(request);
        client_end(&c);
        return r;
}

TEST(a_held_lease_keeps_its_deadline_across_restarts, .timeout_sec = 60) {
        struct receipt lapses, extended, again;
        struct cluster_fixture f;
        struct positions p;
        usec_t begun_usec;

        begin(&f);
        ASSERT_EQ(send_to(&f, "t", "k", 'a', 2, &p), 0);
        begun_usec = sim_world_now(f.world);
        ASSERT_EQ(receive(&f, 45000, 0, &lapses), 1);
        ASSERT_EQ(receive(&f, 2000, 0, &extended), 1);
        ASSERT_OK(settle(&f, &extended, SETTLE_EXTEND, 100000));
        restart_all(&f);

        ASSERT_EQ(receive(&f, 100000, 60 * USEC_PER_SEC, &again), 2);
        ASSERT_EQ(again.run.first_offset, lapses.run.first_offset);
        ASSERT_GE(sim_world_now(f.world) - begun_usec, 45 * USEC_PER_SEC);
        ASSERT_LT(sim_world_now(f.world) - begun_usec, 47 * USEC_PER_SEC);
        ASSERT_ERROR(settle(&f, &lapses, SETTLE_EXTEND, 1000), ESTALE);
        ASSERT_ERROR(settle(&f, &lapses, SETTLE_ACK, 0), ESTALE);
        ASSERT_OK(settle(&f, &extended, SETTLE_ACK, 0));
        ASSERT_OK(settle(&f, &again, SETTLE_ACK, 0));
        ASSERT_EQ(broker_find_shard(wait_leader(&f, again.shard)->broker, again.shard)
                          ->state->groups.n_members,
                  0);
        cluster_fixture_done(&f);
}

TEST(a_receipt_deletes_a_message_after_its_lease_unless_it_is_leased_again, .timeout_sec = 60) {
        struct receipt first, second;
        struct cluster_fixture f;
        struct positions p;

        begin(&f);
        ASSERT_EQ(send_to(&f, "t", "k", 'a', 1, &p), 0);
        ASSERT_EQ(receive(&f, 45000, 0, &first), 1);
        ASSERT_OK(settle(&f, &first, SETTLE_ABANDON, 0));
        ASSERT_EQ(receive(&f, 1000, 0, &second), 2);
        ASSERT_ERROR(settle(&f, &first, SETTLE_DELETE, 0), ESTALE);
        restart_all(&f);

        ASSERT_ERROR(settle(&f, &second, SETTLE_ACK, 0), ESTALE);
        ASSERT_OK(settle(&f, &second, SETTLE_DELETE, 0));
        ASSERT_OK(settle(&f, &second, SETTLE_ACK, 0)); /* it is finished */
        cluster_fixture_done(&f);
}

static int send_within(struct cluster_fixture *f, const char *id, uint32_t max_age_ms) {
        const struct producer_message m = { .topic = "t",
                                            .timestamp_ms = sim_world_wall_ms(f->world) };
        struct positions p;
        struct client c;

        client_begin(&c, f);
        ASSERT_OK(
                once_new(c.roster,
                         &(struct once_config){ .key = id,
                                                .is_id = true,
                                                .max_age_ms = max_age_ms,
                                                .messages = &m,
                                                .n_messages = 1,
                                                .deadline_usec = io_now(sim_process_io(c.process)) +
                                                                 TIMEOUT_USEC },
                         &c.once));
        return send_end(&c, f, 1, &p);
}

TEST(an_id_that_is_older_than_the_window_of_its_request_is_replaced, .timeout_sec = 60) {
        struct cluster_fixture f;

        begin(&f);
        ASSERT_EQ(send_within(&f, "id", 10000), 0);
        cluster_fixture_run(&f, 7 * USEC_PER_SEC);
        ASSERT_EQ(send_within(&f, "id", 10000), 1);
        cluster_fixture_run(&f, 4 * USEC_PER_SEC);
        ASSERT_EQ(send_within(&f, "id", 0), 1);
        ASSERT_EQ(send_within(&f, "id", 10000), 0);
        ASSERT_EQ(send_within(&f, "id", 10000), 1);
        ASSERT_EQ(n_stored(&f), 2);
        cluster_fixture_done(&f);
}

TEST(a_queue_is_throttled_until_its_ids_have_expired, .timeout_sec = 120) {
        struct cluster_fixture f;

        begin(&f);
        for (unsigned i = 0; i < f.n_servers; i++)
                f.servers[i].broker->queue_ids_max = 4;
        ASSERT_EQ(send_within(&f, "a", QUEUE_ID_AGE_MS), 0);
        ASSERT_EQ(send_within(&f, "b", QUEUE_ID_AGE_MS), 0);
        ASSERT_ERROR(send_within(&f, "c", QUEUE_ID_AGE_MS), ETOOMANYREFS);
        ASSERT_EQ(send_within(&f, "a", QUEUE_ID_AGE_MS), 1);
        ASSERT_EQ(n_stored(&f), 2);

        cluster_fixture_run(&f, (QUEUE_ID_AGE_MS + 5000) * USEC_PER_MSEC);
        ASSERT_EQ(send_within(&f, "c", QUEUE_ID_AGE_MS), 0);
        ASSERT_EQ(send_within(&f, "a", QUEUE_ID_AGE_MS), 0);
        cluster_fixture_done(&f);
}

TEST(held_leases_end_on_time_after_the_clocks_were_ahead, .timeout_sec = 60) {
        const int64_t ahead_ms = INT64_C(3600) * 1000;
        struct receipt before, after, again;
        struct cluster_fixture f;
        struct positions p;
        usec_t begun_usec;

        begin(&f);
        for (unsigned i = 0; i < f.n_servers; i++)
                sim_server_shift_wall(f.servers + i, ahead_ms);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        ASSERT_EQ(send_to(&f, "t", "k", 'a', 2, &p), 0);
        begun_usec = sim_world_now(f.world);
        ASSERT_EQ(receive(&f, 20000, 0, &before), 1);
        for (unsigned i = 0; i < f.n_servers; i++)
                sim_server_shift_wall(f.servers + i, -ahead_ms);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(receive(&f, 30000, 0, &after), 1);

        ASSERT_EQ(receive(&f, 100000, 60 * USEC_PER_SEC, &again), 2);
        ASSERT_EQ(again.run.first_offset, before.run.first_offset);
        ASSERT_GE(sim_world_now(f.world) - begun_usec, 20 * USEC_PER_SEC);
        /* The 5 s in which the shard was idle, and did not notice the change, do not count for it. */
        ASSERT_LT(sim_world_now(f.world) - begun_usec, 27 * USEC_PER_SEC);
        ASSERT_EQ(receive(&f, 100000, 60 * USEC_PER_SEC, &again), 2);
        ASSERT_EQ(again.run.first_offset, after.run.first_offset);
        ASSERT_GE(sim_world_now(f.world) - begun_usec, 35 * USEC_PER_SEC);
        ASSERT_LT(sim_world_now(f.world) - begun_usec, 38 * USEC_PER_SEC);
        cluster_fixture_done(&f);
}

#define IDS 200u

static void count_down(void *userdata) {
        (*(unsigned *) userdata)--;
}

TEST(overlapping_batches_store_each_id_once_while_leaders_change, .timeout_sec = 60) {
        struct id_send *sends[2][IDS];
        struct id_batcher batchers[2];
        struct cluster_fixture f;
        struct client c[2];
        unsigned n_left = 2 * IDS;

        begin(&f);
        ASSERT_EQ(send_within(&f, "id", 0), 0);
        set_partitions(&f, 4);
        for (unsigned k = 0; k < 2; k++) {
                client_begin(c + k, &f);
                id_batcher_init(batchers + k);
        }
        for (unsigned i = 0; i < IDS; i++) {
                for (unsigned k = 0; k < 2; k++) {
                        const unsigned number = i ^ (k * 7);
                        const struct producer_message m = { .topic = "t",
                                                            .partition = (number + k) % 4,
                                                            .timestamp_ms = 1 };
                        char id[16];
                        const struct once_config config = { .key = id,
                                                            .is_id = true,
                                                            .messages = &m,
                                                            .n_messages = 1,
                                                            .deadline_usec = USEC_INFINITY,
                                                            .on_done = count_down,
                                                            .userdata = &n_left };

                        (void) snprintf(id, sizeof(id), "%u", number);
                        ASSERT_OK(id_send_new(
                                batchers + k, c[k].roster, &config, NULL, &sends[k][number]));
                }
                cluster_fixture_run(&f, USEC_PER_MSEC);
                if (i % 70 == 69)
                        restart_all(&f);
        }
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(n_left, 0);
        ASSERT_EQ(n_stored(&f), IDS + 1);
        for (unsigned i = 0; i < IDS; i++) {
                ASSERT_OK(id_send_result(sends[0][i]) ?: id_send_result(sends[1][i]));
                ASSERT_EQ(id_send_outcome(sends[0][i])->partition,
                          id_send_outcome(sends[1][i])->partition);
                ASSERT_EQ(id_send_outcome(sends[0][i])->offset,
                          id_send_outcome(sends[1][i])->offset);
                id_send_free(sends[0][i]);
                id_send_free(sends[1][i]);
        }
        for (unsigned k = 0; k < 2; k++) {
                id_batcher_done(batchers + k);
                client_end(c + k);
        }
        cluster_fixture_done(&f);
}

TEST(a_malformed_list_of_ids_is_rejected, .timeout_sec = 60) {
        static uint8_t list[11 * (PRODUCE_IDS_MAX + 1)];
        static const struct {
                size_t size;
                uint8_t has_message, length;
                bool is_valid;
        } cases[] = {
                { 22, 0, 1, true },
                { 21, 0, 1, false },
                { 10, 0, 0, false },
                { 11, 1, 1, false },
                { 11, 2, 1, false },
                { 22, 0, 255, false },
                { sizeof(list), 0, 1, false },
        };
        Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        Drmq__Proto__ProduceKey key = DRMQ__PROTO__PRODUCE_KEY__INIT;
        const struct topic_partition *home;
        struct cluster_fixture f;
        struct broker_client c;

        begin(&f);
        ASSERT_EQ(send_within(&f, "id", 0), 0);
        home = state_topic(broker_metadata_state(wait_leader(&f, 0)->broker), "t")->partitions[0];
        f.address = (struct address){ .host = wait_leader(&f, home->shard)->name,
                                      .port = SIM_SERVER_PORT };
        key.topic_id = home->id;
        key.n_partitions = 1;
        key.is_id = m.atomic = true;
        m.once = &key;
        broker_client_connect(&c, &f.wire);
        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct broker_reply *r;

                for (size_t at = 0; at < sizeof(list); at += 11) {
                        list[at + 8] = cases[i].has_message;
                        list[at + 9] = cases[i].length;
                }
                key.ids = (ProtobufCBinaryData){ .data = list, .len = cases[i].size };
                r = broker_client_wait(
                        &c, broker_client_send(&c, FRAME_PRODUCE_ONCE, &m, NULL, 0, NULL, 0));
                ASSERT_EQ(broker_reply_error(r),
                          cases[i].is_valid ? DRMQ_ERROR_NONE : DRMQ_ERROR_MALFORMED);
                broker_reply_free(r);
        }
        broker_client_end(&c);
        cluster_fixture_done(&f);
}
