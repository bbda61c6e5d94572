/* SPDX-License-Identifier: Apache-2.0 */

/* Receives of one request, and the rules of jobs that depend on time or on races, on a simulated cluster with two data shards. */

#include <stdio.h>

#include "client/leaser.h"
#include "client/once.h"
#include "client/topic-cache.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/guessed.h"
#include "drmqd/core/service/receivers.h"
#include "drmq.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define TIMEOUT_USEC (30 * USEC_PER_SEC)
#define LEASE_MS 2000u
#define LONG_MS 3600000u

struct client {
        struct sim_process *process;
        struct roster *roster;
        struct map topics;
};

static struct cluster_fixture f;
static struct client sender, worker;

static usec_t now(void) {
        return sim_world_now(f.world);
}

#define RUN_UNTIL(condition)                                                                       \
        for (const usec_t end_usec = now() + 10 * TIMEOUT_USEC; !(condition);) {                   \
                ASSERT_LT(now(), end_usec);                                                        \
                (void) sim_world_step(f.world, now() + USEC_PER_MSEC);                             \
        }

static struct sim_server *leader_of(uint64_t shard) {
        RUN_UNTIL(cluster_fixture_leader(&f, shard));
        return cluster_fixture_leader(&f, shard);
}

static const struct topic_partition *partition_at(uint32_t number) {
        return state_topic(broker_metadata_state(leader_of(SHARD_METADATA)->broker), "t")
                ->partitions[number];
}

static struct shard *shard_of(uint32_t partition) {
        const uint64_t number = partition_at(partition)->shard;

        return broker_find_shard(leader_of(number)->broker, number);
}

static struct group *group_of(uint32_t partition) {
        const uint64_t id = partition_at(partition)->id;

        return groups_find(&shard_of(partition)->state->groups, id, "g");
}

/* Returns the error of the response. */
static uint32_t request(uint64_t shard, enum frame_type type, const void *message) {
        struct broker_reply *r;
        struct broker_client c;
        uint32_t error;

        f.address = (struct address){ .host = leader_of(shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f.wire);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        broker_reply_free(r);
        broker_client_end(&c);
        return error;
}

static void client_begin(struct client *c) {
        struct address nodes[CLUSTER_FIXTURE_NODES];

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                nodes[i] = (struct address){ .host = f.servers[i].name, .port = SIM_SERVER_PORT };
        ASSERT_OK(sim_process_new(f.world, "client", NULL, NULL, NULL, &c->process));
        ASSERT_OK(roster_new(sim_process_io(c->process), nodes, ELEMENTSOF(nodes), &c->roster));
        topic_cache_init(&c->topics);
}

static void client_end(struct client *c) {
        topic_cache_clear(&c->topics);
        roster_free(c->roster);
        sim_process_kill(c->process, /* is_silent= */ false);
        sim_process_free(c->process);
}

static struct once *send_begin(struct producer_message m) {
        static unsigned n_sent;
        struct once *o;
        char key[16];

        (void) snprintf(key, sizeof(key), "%u", n_sent++);
        m.topic = "t";
        m.timestamp_ms = sim_world_wall_ms(f.world);
        ASSERT_OK(once_new(sender.roster,
                           &(struct once_config){ .key = key,
                                                  .messages = &m,
                                                  .n_messages = 1,
                                                  .deadline_usec = USEC_INFINITY },
                           &o));
        return o;
}

static void send_end(struct once *o) {
        RUN_UNTIL(once_result(o) != -EINPROGRESS);
        ASSERT_OK(once_result(o));
        once_free(o);
}

#define SEND(...) send_end(send_begin((struct producer_message){ __VA_ARGS__ }))

static struct leaser *
receive_by(struct client *c, uint32_t n_max, uint32_t lease_ms, usec_t wait_usec) {
        struct leaser *v;

        ASSERT_OK(leaser_new(c->roster,
                             &c->topics,
                             &(struct receiver_config){ .group = "g",
                                                        .topic = "t",
                                                        .n_max = n_max,
                                                        .lease_ms = lease_ms,
                                                        .wait_usec = wait_usec,
                                                        .timeout_usec = TIMEOUT_USEC,
                                                        .cleans_up_in_background = true },
                             /* on_change= */ NULL,
                             NULL,
                             &v));
        return v;
}

static struct leaser *receive_begin(uint32_t n_max, uint32_t lease_ms, usec_t wait_usec) {
        return receive_by(&worker, n_max, lease_ms, wait_usec);
}

/* Returns the result. Each message must be in its first delivery. */
static int receive_end(struct leaser *v) {
        bool has_crashed;
        int n;

        RUN_UNTIL(leaser_is_idle(v));
        n = leaser_result(v);
        for (int i = 0; i < n; i++) {
                ASSERT_EQ(leaser_message(v, (size_t) i)->delivery, 1);
                ASSERT_EQ(leaser_attempt(v, (size_t) i, &has_crashed), 1);
        }
        leaser_free(v);
        return n;
}

static int receive(uint32_t n_max) {
        return receive_end(receive_begin(n_max, LONG_MS, /* wait_usec= */ 0));
}

static void set_partitions(uint32_t n) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;

        m.name = (char *) "t";
        m.partitions = n;
        ASSERT_EQ(request(SHARD_METADATA, FRAME_TOPIC_ALTER, &m), DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
}

/* The topic has one partition, the group exists, and the worker has cached both. */
static void begin_seed(uint64_t seed) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        cluster_fixture_init(&f, seed);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        m.token = 1;
        ASSERT_EQ(request(SHARD_METADATA, FRAME_SHARD_ADD, &m), DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        client_begin(&sender);
        client_begin(&worker);
        SEND();
        ASSERT_EQ(receive(1), 1);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
}

static void begin(void) {
        begin_seed(1);
}

static void end(void) {
        client_end(&sender);
        client_end(&worker);
        cluster_fixture_done(&f);
}

TEST(waiting_writes_nothing_and_one_lease_is_proposed_with_its_send, .timeout_sec = 60) {
        struct leaser *waiting[20];
        unsigned n_received = 0;
        struct shard *s;
        struct once *o;
        uint64_t index;

        begin();
        s = shard_of(0);
        index = s->state->index;
        for (size_t i = 0; i < ELEMENTSOF(waiting); i++)
                waiting[i] = receive_begin(1, LONG_MS, 14 * USEC_PER_SEC);
        cluster_fixture_run(&f, 12 * USEC_PER_SEC);
        ASSERT_EQ(s->state->index, index);
        ASSERT_EQ(receivers_count(s, group_of(0)), ELEMENTSOF(waiting));

        o = send_begin((struct producer_message){});
        RUN_UNTIL(raft_last_index(s->raft) == index + 2);
        ASSERT_EQ(s->state->index, index);
        RUN_UNTIL(s->state->index == index + 2);
        ASSERT_EQ(s->state->groups.n_results, 1);
        send_end(o);
        for (size_t i = 0; i < ELEMENTSOF(waiting); i++)
                n_received += (unsigned) receive_end(waiting[i]);
        ASSERT_EQ(n_received, 1);
        ASSERT_EQ(s->state->index, index + 2);

        SEND();
        ASSERT_EQ(receive(5), 1);
        ASSERT_EQ(receive(5), 0);
        ASSERT_EQ(s->state->index, index + 4);
        end();
}

TEST(shards_share_a_receive_by_priority_and_their_surplus_is_no_delivery, .timeout_sec = 60) {
        unsigned n_by_partition[4] = {};
        struct leaser *v;

        begin();
        set_partitions(4); /* the worker's cache is now outdated */
        ASSERT_NE(partition_at(0)->shard, partition_at(1)->shard);
        for (uint32_t i = 0; i < 80; i++)
                SEND(.partition = i % 4, .priority = i < 76 ? 0 : (uint8_t) (i % 4));
        for (unsigned priority = 3; priority > 0; priority--) {
                v = receive_begin(1, LONG_MS, 0);
                RUN_UNTIL(leaser_result(v) != -EINPROGRESS);
                ASSERT_EQ(leaser_message(v, 0)->priority, priority);
                ASSERT_EQ(receive_end(v), 1);
        }
        for (unsigned i = 0; i < 40; i++) {
                v = receive_begin(1, LONG_MS, 0);
                RUN_UNTIL(leaser_result(v) != -EINPROGRESS);
                n_by_partition[leaser_message(v, 0)->partition]++;
                ASSERT_EQ(receive_end(v), 1);
        }
        for (size_t i = 0; i < ELEMENTSOF(n_by_partition); i++)
                ASSERT_GT(n_by_partition[i], 0);

        /* The next receive finds the surplus. */
        v = receive_begin(30, LONG_MS, 0);
        RUN_UNTIL(leaser_result(v) != -EINPROGRESS);
        ASSERT_EQ(receive(1000), 7);
        ASSERT_EQ(receive_end(v), 30);

        v = receive_begin(10, LONG_MS, TIMEOUT_USEC);
        cluster_fixture_run(&f, USEC_PER_SEC);
        SEND(.partition = 1);
        ASSERT_EQ(receive_end(v), 1);
        ASSERT_EQ(receivers_count(shard_of(0), group_of(0)), 0);
        end();
}

TEST(a_receive_gets_its_leases_from_the_next_leader, .timeout_sec = 60) {
        begin();
        for (unsigned round = 0; round < 8; round++) {
                struct sim_server *leader;
                struct leaser *v;
                usec_t begun_usec;
                uint64_t index;
                struct shard *s;

                SEND();
                leader = leader_of(partition_at(0)->shard);
                s = shard_of(0);
                index = s->state->index;
                v = receive_begin(1, LONG_MS, 0);
                RUN_UNTIL(round % 2 == 0 ? s->state->index > index
                                         : raft_last_index(s->raft) > index);
                cluster_fixture_run(&f, round / 2 * 100u);
                sim_server_end(leader, /* power_cut= */ round < 4, 5 * USEC_PER_SEC);
                begun_usec = now();
                ASSERT_EQ(receive_end(v), 1);
                ASSERT_LT(now() - begun_usec, 4 * USEC_PER_SEC);
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                ASSERT_EQ(group_of(0)->n_leased, round + 2);
        }
        end();
}

TEST(a_caller_that_goes_delays_a_job_by_its_lease_at_most, .timeout_sec = 60) {
        unsigned n_at_once = 0;

        begin();
        for (unsigned round = 0; round < 12; round++) {
                const struct shard *s = shard_of(0);
                struct leaser *v;
                usec_t begun_usec;
                uint64_t index;

                SEND();
                index = s->state->index;
                v = receive_begin(1, LEASE_MS, 0);
                RUN_UNTIL(round < 10 ? raft_last_index(s->raft) > index : s->state->index > index);
                if (round % 2 == 0) {
                        leaser_cancel(v);
                        ASSERT_ERROR(receive_end(v), ECANCELED);
                        ASSERT_EQ(receive(1), 1);
                        continue;
                }
                leaser_free(v);
                client_end(&worker);
                client_begin(&worker);
                begun_usec = now();
                v = receive_begin(1, LONG_MS, TIMEOUT_USEC);
                RUN_UNTIL(leaser_is_idle(v));
                ASSERT_EQ(leaser_result(v), 1);
                ASSERT_LT(now() - begun_usec, (LEASE_MS + 500) * USEC_PER_MSEC);
                n_at_once += leaser_message(v, 0)->delivery == 1;
                leaser_free(v);
        }
        ASSERT_GT(n_at_once, 0); /* the leader has returned what it could not send */
        end();
}

/* One shard defers the first request, which declares a limit, while the other reports outdated metadata, as it does
 * after a split. The request that replaces the deferred one overtakes it. */
TEST(a_request_that_was_replaced_leases_nothing_after_its_receive_ends, .timeout_sec = 60) {
        struct leaser *v;

        for (uint32_t round = 0; round < 8; round++) {
                const struct receiver_config config = {
                        .group = "g",
                        .topic = "t",
                        .n_max = 1,
                        .lease_ms = LONG_MS,
                        .wait_usec = TIMEOUT_USEC,
                        .timeout_usec = TIMEOUT_USEC,
                        .limits = { { { .key = DRMQ_GROUP_CONCURRENCY, .value = 10 } }, 1 },
                };

                begin();
                set_partitions(2);
                ASSERT_NE(partition_at(0)->shard, partition_at(1)->shard);
                ASSERT_EQ(receive(1), 0);
                topic_cache_find(&worker.topics, "t")->places[round % 2].id += 1000;
                ASSERT_OK(leaser_new(worker.roster, &worker.topics, &config, NULL, NULL, &v));
                cluster_fixture_run(&f, (150 + 50 * round) * USEC_PER_MSEC);
                leaser_cancel(v);
                ASSERT_ERROR(receive_end(v), ECANCELED);
                cluster_fixture_run(&f, 3 * USEC_PER_SEC);
                for (uint32_t i = 0; i < 2; i++) {
                        ASSERT_EQ(receivers_count(shard_of(i), group_of(i)), 0);
                        SEND(.partition = i);
                        ASSERT_EQ(receive_end(receive_begin(1, LONG_MS, TIMEOUT_USEC)), 1);
                }
                end();
        }
}

TEST(expired_delayed_and_large_messages_do_not_hide_the_others, .timeout_sec = 60) {
        static const uint8_t large[700000];
        uint64_t index;
        int n;

        begin();
        for (unsigned i = 0; i < 200; i++)
                SEND(.expires_at_ms = sim_world_wall_ms(f.world) + 1000);
        SEND(.not_before_ms = sim_world_wall_ms(f.world) + 8000);
        SEND();
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        index = shard_of(0)->state->index;
        ASSERT_EQ(receive(1), 1);
        ASSERT_LT(shard_of(0)->state->index - index, 20);
        ASSERT_EQ(receive(1), 0);
        ASSERT_EQ(receive_end(receive_begin(1, LONG_MS, TIMEOUT_USEC)), 1);

        for (unsigned i = 0; i < 10; i++)
                SEND(.value = large, .value_size = sizeof(large));
        n = receive(10);
        ASSERT_TRUE(n > 0 && n < 10);
        ASSERT_EQ(receive(10), 10 - n);
        end();
}

static void shift_clocks(int64_t ms) {
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_server_shift_wall(f.servers + i, ms);
}

static void set_group(uint32_t key, uint64_t value, uint64_t second) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        Drmq__Proto__GroupStoredSetting setting = DRMQ__PROTO__GROUP_STORED_SETTING__INIT;

        setting.key = key;
        setting.value = value;
        setting.second = second;
        m.group = (char *) "g";
        m.setting = (Drmq__Proto__GroupStoredSetting *[]){ &setting };
        m.n_setting = 1;
        m.call = 1;
        ASSERT_EQ(request(SHARD_METADATA, FRAME_GROUP_ALTER, &m), DRMQ_ERROR_NONE);
}

TEST(a_rate_goes_on_after_the_clock_is_set_back, .timeout_sec = 60) {
        begin();
        set_group(DRMQ_GROUP_RATE, 1, 1000);
        shift_clocks(LONG_MS / 4);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        for (unsigned i = 0; i < 4; i++)
                SEND();
        ASSERT_EQ(receive(4), 1);

        shift_clocks(-(int64_t) LONG_MS / 4);
        for (unsigned i = 0; i < 3; i++)
                ASSERT_EQ(receive_end(receive_begin(4, LONG_MS, 10 * USEC_PER_SEC)), 1);
        end();
}

TEST(a_malformed_receive_is_rejected, .timeout_sec = 60) {
        static const struct {
                uint64_t member;
                uint32_t window, lease_ms, n_partitions;
                bool is_valid;
        } cases[] = {
                { 1, 1, 0, 1, true },  { 0, 1, 0, 1, false },    { UINT64_MAX, 1, 0, 1, false },
                { 1, 0, 0, 1, false }, { 1, 1001, 0, 1, false }, { 1, 1, UINT32_MAX, 1, false },
                { 1, 1, 0, 0, false }, { 1, 1, 0, 2, false },
        };
        Drmq__Proto__GroupReceiveRequest m = DRMQ__PROTO__GROUP_RECEIVE_REQUEST__INIT;
        Drmq__Proto__GroupJoinRequest join = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT;
        Drmq__Proto__GroupJoinPartition *twice[] = { &p, &p };

        begin();
        p.partition_id = partition_at(0)->id;
        m.shard = partition_at(0)->shard;
        m.topic_partitions = 1;
        ASSERT_EQ(request(m.shard, FRAME_GROUP_RECEIVE, &m), DRMQ_ERROR_MALFORMED);
        m.join = &join;
        join.group = (char *) "g";
        join.partition = twice;
        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                join.member = cases[i].member;
                join.window = cases[i].window;
                join.n_partition = cases[i].n_partitions;
                m.lease_ms = cases[i].lease_ms;
                ASSERT_EQ(request(m.shard, FRAME_GROUP_RECEIVE, &m),
                          cases[i].is_valid ? DRMQ_ERROR_NONE : DRMQ_ERROR_MALFORMED);
        }
        end();
}

/* ---- The order of a single worker ---- */

/* The topic has a partition on each of two shards, which have different leaders. */
static void begin_spread(uint64_t seed) {
        begin_seed(seed);
        set_partitions(2);
        RUN_UNTIL(leader_of(partition_at(0)->shard) != leader_of(partition_at(1)->shard));
        ASSERT_EQ(receive(1), 0);
}

/* Each receive begins as soon as the last one has its result. */
static void check_order(uint64_t seed, bool has_two_gateways) {
        uint64_t next[2] = { 1, 0 };
        struct leaser *all[40];

        begin_spread(seed);
        for (size_t i = 0; i < ELEMENTSOF(all); i++) {
                const struct consumer_message *m;

                if (!has_two_gateways && i % 8 == 1)
                        sim_server_pause(leader_of(partition_at(1)->shard), 270 * USEC_PER_MSEC);
                all[i] = receive_by(
                        has_two_gateways && i % 2 ? &sender : &worker, 1, LONG_MS, TIMEOUT_USEC);
                if (i % 8 == 0) {
                        struct once *sends[8];

                        cluster_fixture_run(&f, USEC_PER_SEC);
                        for (uint32_t k = 0; k < ELEMENTSOF(sends); k++)
                                sends[k] =
                                        send_begin((struct producer_message){ .partition = k % 2 });
                        for (size_t k = 0; k < ELEMENTSOF(sends); k++)
                                send_end(sends[k]);
                }
                RUN_UNTIL(leaser_result(all[i]) != -EINPROGRESS);
                ASSERT_EQ(leaser_result(all[i]), 1);
                m = leaser_message(all[i], 0);
                ASSERT_EQ(leaser_receipt(all[i], 0)->run.first_offset, next[m->partition]);
                next[m->partition]++;
        }
        for (size_t i = 0; i < ELEMENTSOF(all); i++)
                ASSERT_EQ(receive_end(all[i]), 1);
        end();
}

TEST(a_single_worker_gets_each_partition_in_order_through_two_gateways, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 3; seed++)
                check_order(seed, /* has_two_gateways= */ true);
}

TEST(a_single_worker_gets_each_partition_in_order_from_a_slow_shard, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 3; seed++)
                check_order(seed, /* has_two_gateways= */ false);
}

/* ---- Disturbances during a receive ---- */

enum disturbance {
        DISTURB_SPLIT,
        DISTURB_TRANSFER,
        DISTURB_QUORUM,
};

/* Starts to disturb the shard of partition 0. It does not wait for a response, which would hold up the worker. */
static void disturb(enum disturbance kind, struct broker_client *c) {
        Drmq__Proto__TransferLeaderRequest transfer = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        Drmq__Proto__SplitRequest split = DRMQ__PROTO__SPLIT_REQUEST__INIT;
        const struct sim_server *other_leader = leader_of(partition_at(1)->shard);
        uint64_t id = partition_at(0)->id;

        split.shard = transfer.shard = partition_at(0)->shard;
        split.partition_id = &id;
        split.n_partition_id = 1;
        split.call = 1;
        if (kind == DISTURB_SPLIT)
                (void) broker_client_send(c, FRAME_SPLIT, &split, NULL, 0, NULL, 0);
        else if (kind == DISTURB_TRANSFER)
                (void) broker_client_send(c, FRAME_TRANSFER_LEADER, &transfer, NULL, 0, NULL, 0);
        else
                for (struct sim_server *s = f.servers; s < f.servers + CLUSTER_FIXTURE_NODES; s++)
                        if (s != other_leader)
                                sim_server_pause(s, 3 * USEC_PER_SEC);
}

/* A worker receives jobs from several shards while they are being sent. The leases last for an hour, so a job that is
 * leased for nobody never arrives. */
static void check_disturbance(enum disturbance kind, uint64_t seed) {
        struct once *sends[150];
        struct leaser *all[4 * ELEMENTSOF(sends)], *v = NULL;
        size_t n_sent = 0, n_received = 0, n_leasers = 0;
        usec_t send_usec = 0, deadline_usec;
        struct broker_client c;
        struct random random;
        uint64_t shard;

        random_init(&random, seed);
        begin_seed(seed);
        set_partitions(4);
        RUN_UNTIL(leader_of(partition_at(0)->shard) != leader_of(partition_at(1)->shard));
        shard = partition_at(0)->shard;
        f.address = (struct address){
                .host = leader_of(kind == DISTURB_SPLIT ? SHARD_METADATA : shard)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(&c, &f.wire);

        deadline_usec = now() + 2 * TIMEOUT_USEC;
        while (n_received < ELEMENTSOF(sends)) {
                ASSERT_LT(now(), deadline_usec);
                if (n_sent < ELEMENTSOF(sends) && now() >= send_usec) {
                        if (n_sent == 20)
                                disturb(kind, &c);
                        sends[n_sent] =
                                send_begin((struct producer_message){ .partition = n_sent % 4 });
                        n_sent++;
                        send_usec = now() + random_between(&random, 0, 10 * USEC_PER_MSEC);
                }
                if (!v) {
                        ASSERT_LT(n_leasers, ELEMENTSOF(all));
                        v = all[n_leasers++] = receive_begin(
                                (uint32_t) random_between(&random, 1, 3), LONG_MS, TIMEOUT_USEC);
                }
                (void) sim_world_step(f.world, now() + USEC_PER_MSEC);
                if (leaser_result(v) != -EINPROGRESS) {
                        ASSERT_OK(leaser_result(v));
                        n_received += (size_t) leaser_result(TAKE_PTR(v));
                }
        }
        for (size_t i = 0; i < n_leasers; i++)
                (void) receive_end(all[i]);
        for (size_t i = 0; i < n_sent; i++)
                send_end(sends[i]);
        ASSERT_EQ(partition_at(0)->shard != shard, kind == DISTURB_SPLIT);
        broker_client_end(&c);
        end();
}

TEST(a_split_leaves_no_job_leased_for_nobody, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 40; seed++)
                check_disturbance(DISTURB_SPLIT, seed);
}

TEST(a_transfer_leaves_no_job_leased_for_nobody, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 5; seed++)
                check_disturbance(DISTURB_TRANSFER, seed);
}

TEST(a_pause_of_the_quorum_leaves_no_job_leased_for_nobody, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 30; seed++)
                check_disturbance(DISTURB_QUORUM, seed);
}

/* ---- Planned events on a busy machine ---- */

#define BUSY_JOBS 200u
#define BUSY_BATCH 10u

/* Receives jobs, works on them for a while, and acknowledges them, as a client of the gateway does. */
struct busy_worker {
        struct leaser *leaser;
        struct receipts *acks;
        usec_t ack_usec; /* 0: it has no jobs */
        struct leaser *finished[2 * BUSY_JOBS];
        size_t n_finished;
};

/* Returns the number of jobs whose acknowledgement has just succeeded. */
static size_t busy_worker_step(struct busy_worker *w, struct random *random) {
        struct receipt receipts[BUSY_BATCH];
        size_t n;

        if (!w->leaser)
                w->leaser = receive_begin(BUSY_BATCH, LONG_MS, 3 * TIMEOUT_USEC);
        if (leaser_result(w->leaser) == -EINPROGRESS)
                return 0;
        ASSERT_STREQ(leaser_result(w->leaser) < 0 ? leaser_error(w->leaser) : "", "");
        n = (size_t) leaser_result(w->leaser);
        w->ack_usec = w->ack_usec ?: now() + random_between(random, 0, 300 * USEC_PER_MSEC);
        if (!w->acks && now() >= w->ack_usec) {
                const struct receipts_config config = { .receipts = receipts,
                                                        .n = n,
                                                        .kind = SETTLE_ACK,
                                                        .deadline_usec = now() + TIMEOUT_USEC };

                for (size_t i = 0; i < n; i++)
                        receipts[i] = *leaser_receipt(w->leaser, i);
                ASSERT_OK(receipts_new(sender.roster, &config, &w->acks));
        }
        if (!w->acks || receipts_result(w->acks) == -EINPROGRESS)
                return 0;

        ASSERT_STREQ(receipts_error(w->acks), "");
        for (size_t i = 0; i < n; i++)
                ASSERT_OK(receipts_result_of(w->acks, i));
        w->acks = receipts_free(w->acks);
        w->ack_usec = 0;
        w->finished[w->n_finished++] = TAKE_PTR(w->leaser);
        return n;
}

/* Stalls a process for less than an election timeout. */
static void stall_one(struct random *random) {
        const usec_t usec = random_between(random, 1, 150) * USEC_PER_MSEC;
        const uint64_t i = random_between(random, 0, CLUSTER_FIXTURE_NODES + 1);

        if (i < CLUSTER_FIXTURE_NODES)
                sim_server_pause(f.servers + i, usec);
        else
                sim_process_pause((i == CLUSTER_FIXTURE_NODES ? sender : worker).process,
                                  now() + usec);
}

/* Sends the request to every node, because only the leader accepts it. */
static void send_to_all(struct broker_client *nodes, enum frame_type type, const void *message) {
        for (size_t i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                (void) broker_client_send(nodes + i, type, message, NULL, 0, NULL, 0);
}

static void check_busy_machine(uint64_t seed) {
        Drmq__Proto__TransferLeaderRequest transfer = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        Drmq__Proto__SplitRequest split = DRMQ__PROTO__SPLIT_REQUEST__INIT;
        struct broker_client nodes[CLUSTER_FIXTURE_NODES];
        struct busy_worker workers[4] = {};
        struct once *sends[BUSY_JOBS];
        size_t n_sent = 0, n_acknowledged = 0;
        usec_t send_usec = 0, deadline_usec;
        struct random random;
        uint64_t id;

        random_init(&random, seed);
        begin_seed(seed);
        set_partitions(4);
        id = partition_at(seed % 4)->id;
        split.shard = partition_at(seed % 4)->shard;
        split.partition_id = &id;
        split.n_partition_id = split.call = 1;
        for (size_t i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                f.address = (struct address){ .host = f.servers[i].name, .port = SIM_SERVER_PORT };
                broker_client_connect(nodes + i, &f.wire);
        }

        deadline_usec = now() + 2 * TIMEOUT_USEC;
        while (n_acknowledged < BUSY_JOBS) {
                ASSERT_LT(now(), deadline_usec);
                if (n_sent < BUSY_JOBS && now() >= send_usec) {
                        transfer.shard = random_between(&random, 0, 3);
                        if (n_sent == 20)
                                send_to_all(nodes, FRAME_SPLIT, &split);
                        else if (n_sent > 40 && n_sent % 20 == 0)
                                send_to_all(nodes, FRAME_TRANSFER_LEADER, &transfer);
                        if (random_between(&random, 0, 3) == 0)
                                stall_one(&random);
                        sends[n_sent] =
                                send_begin((struct producer_message){ .partition = n_sent % 4 });
                        n_sent++;
                        send_usec = now() + random_between(&random, 0, 40 * USEC_PER_MSEC);
                }
                for (size_t i = 0; i < ELEMENTSOF(workers); i++)
                        n_acknowledged += busy_worker_step(workers + i, &random);
                (void) sim_world_step(f.world, now() + USEC_PER_MSEC);
        }

        for (size_t i = 0; i < n_sent; i++)
                send_end(sends[i]);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(n_acknowledged, BUSY_JOBS);
        for (struct busy_worker *w = workers; w < workers + ELEMENTSOF(workers); w++) {
                ASSERT_TRUE(!w->leaser || leaser_result(w->leaser) == -EINPROGRESS);
                leaser_free(w->leaser);
                for (size_t i = 0; i < w->n_finished; i++)
                        (void) receive_end(w->finished[i]);
        }
        RUN_UNTIL(partition_at(seed % 4)->shard != split.shard);
        for (size_t i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                broker_client_end(nodes + i);
        end();
}

TEST(a_split_and_transfers_fail_no_send_receive_or_acknowledgement, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 12; seed++)
                check_busy_machine(seed);
}

/* ---- Ids ---- */

static struct once *id_begin(struct once_config config, struct producer_message m) {
        struct once *o;

        m.topic = "t";
        m.timestamp_ms = sim_world_wall_ms(f.world);
        config.is_id = true;
        config.messages = &m;
        config.n_messages = 1;
        config.deadline_usec = USEC_INFINITY;
        ASSERT_OK(once_new(sender.roster, &config, &o));
        return o;
}

static struct id_outcome id_end(struct once *o) {
        struct id_outcome outcome;

        RUN_UNTIL(once_result(o) != -EINPROGRESS);
        ASSERT_TRUE(once_id_outcome(o, 0, &outcome));
        once_free(o);
        return outcome;
}

static struct once *id_begin_at(const char *id, uint32_t partition) {
        return id_begin((struct once_config){ .key = id },
                        (struct producer_message){ .partition = partition });
}

static void set_topic(uint32_t tag, uint64_t value) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT;

        setting.tag = tag;
        setting.value = value;
        m.name = (char *) "t";
        m.setting = (Drmq__Proto__TopicSetting *[]){ &setting };
        m.n_setting = 1;
        ASSERT_EQ(request(SHARD_METADATA, FRAME_TOPIC_ALTER, &m), DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
}

static void send_too_large(const char *id, bool until_finished) {
        static const uint8_t large[8000];
        struct once *o =
                id_begin((struct once_config){ .key = id, .until_finished = until_finished },
                         (struct producer_message){
                                 .partition = 1, .value = large, .value_size = sizeof(large) });

        RUN_UNTIL(once_result(o) != -EINPROGRESS);
        ASSERT_ERROR(once_result(o), EMSGSIZE);
        once_free(o);
}

static struct receipt take(uint32_t lease_ms) {
        struct leaser *v = receive_begin(1, lease_ms, 4 * TIMEOUT_USEC);
        struct receipt receipt;

        RUN_UNTIL(leaser_is_idle(v));
        ASSERT_EQ(leaser_result(v), 1);
        receipt = *leaser_receipt(v, 0);
        leaser_free(v);
        return receipt;
}

static void settle(struct receipt receipt, enum settle_kind kind, uint32_t time_ms) {
        const struct receipts_config config = { .receipts = &receipt,
                                                .n = 1,
                                                .kind = kind,
                                                .time_ms = time_ms,
                                                .deadline_usec = USEC_INFINITY };
        struct receipts *t;

        ASSERT_OK(receipts_new(worker.roster, &config, &t));
        RUN_UNTIL(receipts_result(t) != -EINPROGRESS);
        ASSERT_OK(receipts_result_of(t, 0));
        receipts_free(t);
}

TEST(a_rejected_send_neither_ties_its_id_to_a_partition_nor_frees_it, .timeout_sec = 60) {
        begin();
        set_partitions(4);
        set_topic(POLICY_MESSAGE_BYTES, 4000);
        for (uint32_t i = 0; i < 8; i++) {
                const char id[] = { (char) ('a' + i), 0 };
                struct id_outcome first, again;

                send_too_large(id, /* until_finished= */ i >= 4);
                first = id_end(id_begin_at(id, i % 4));
                ASSERT_FALSE(first.is_duplicate);
                ASSERT_EQ(first.partition, i % 4);
                settle(take(LONG_MS), SETTLE_ACK, 0);
                for (uint32_t k = 0; k < 8; k++) {
                        if (k == 4)
                                send_too_large(id, /* until_finished= */ true);
                        again = id_end(id_begin_at(id, k % 4));
                        ASSERT_TRUE(again.is_duplicate);
                        ASSERT_EQ(again.partition, first.partition);
                        ASSERT_EQ(again.offset, first.offset);
                }
        }
        end();
}

/* All nodes stop in good order, so they start from checkpoints. */
static void restart(void) {
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                sim_server_stop(f.servers + i);
                RUN_UNTIL(f.servers[i].is_stopped);
                sim_server_settle(f.servers + i);
                sim_server_start(f.servers + i);
                cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        }
}

static void swap_rosters(void) {
        struct roster *roster = sender.roster;

        sender.roster = worker.roster;
        worker.roster = roster;
}

TEST(a_sender_that_was_paused_finds_that_its_id_has_moved, .timeout_sec = 60) {
        struct id_outcome outcome;
        struct once *waiting;
        struct shard *home;
        uint64_t index;

        begin();
        set_partitions(4);
        home = shard_of(0);
        index = raft_last_index(home->raft);
        waiting = id_begin_at("x", 1);
        RUN_UNTIL(raft_last_index(home->raft) > index);
        sim_process_pause(sender.process, now() + 2 * USEC_PER_SEC);
        cluster_fixture_run(&f, USEC_PER_SEC / 2);
        swap_rosters();
        ASSERT_EQ(id_end(id_begin_at("x", 2)).partition, 2);
        swap_rosters();
        settle(take(LONG_MS), SETTLE_ACK, 0);
        outcome = id_end(waiting);
        ASSERT_TRUE(outcome.is_duplicate);
        ASSERT_EQ(outcome.partition, 2);
        end();
}

TEST(racing_sends_of_an_id_to_different_partitions_store_one_message, .timeout_sec = 120) {
        struct random random;

        begin();
        set_partitions(4);
        set_topic(POLICY_MESSAGE_BYTES, 4000);
        random_init(&random, 1);
        for (unsigned round = 1; round <= 100; round++) {
                struct once *sends[4];
                uint64_t n_stored = 0;
                char id[16];

                (void) snprintf(id, sizeof(id), "%u", round);
                if (round % 2)
                        send_too_large(id, /* until_finished= */ false);
                for (size_t i = 0; i < ELEMENTSOF(sends); i++) {
                        sends[i] = id_begin_at(id, (uint32_t) random_between(&random, 0, 3));
                        cluster_fixture_run(&f, random_between(&random, 0, 3000));
                }
                if (round % 10 == 1)
                        sim_server_end(leader_of(partition_at(round / 10 % 2)->shard),
                                       /* power_cut= */ true,
                                       USEC_PER_SEC);
                /* A node restarts only here, and must be back before the next one fails. */
                cluster_fixture_run(&f, round % 10 == 1 ? 2 * USEC_PER_SEC : 0);
                for (size_t i = 0; i < ELEMENTSOF(sends); i++)
                        (void) id_end(sends[i]);
                for (uint32_t i = 0; i < 4; i++) {
                        const uint64_t partition_id = partition_at(i)->id;
                        const struct partition *p =
                                state_partition(shard_of(i)->state, partition_id);

                        n_stored += p ? p->next_offset : 0;
                }
                ASSERT_EQ(n_stored, 1 + round);
        }
        end();
}

static struct once *token_begin(const char *id, uint64_t token, struct producer_message m) {
        return id_begin((struct once_config){ .key = id, .takes_free_ids = true, .tokens = &token },
                        m);
}

static void cancel(struct id_outcome job) {
        Drmq__Proto__JobChangeRequest m = DRMQ__PROTO__JOB_CHANGE_REQUEST__INIT;

        m.action = DRMQ__PROTO__JOB_ACTION__JOB_CANCEL;
        m.partition_id = partition_at(job.partition)->id;
        m.offset = &job.offset;
        m.n_offset = 1;
        ASSERT_EQ(request(partition_at(job.partition)->shard, FRAME_JOB_CHANGE, &m),
                  DRMQ_ERROR_NONE);
}

static uint64_t n_messages(void) {
        uint64_t n = 0;

        for (uint32_t i = 0; i < 4; i++) {
                const uint64_t partition_id = partition_at(i)->id;
                const struct partition *p = state_partition(shard_of(i)->state, partition_id);

                n += p ? p->next_offset : 0;
        }
        return n;
}

TEST(one_new_send_takes_the_id_of_an_abandoned_job_and_no_repetition_does, .timeout_sec = 240) {
        struct random random;

        begin();
        set_partitions(4);
        set_topic(POLICY_CLEANUP, CLEANUP_ACKED);
        ASSERT_EQ(receive(1), 0);
        random_init(&random, 1);
        for (unsigned round = 0; round < 32; round++) {
                const bool expires = round & 4;
                const struct producer_message first = {
                        .partition = round % 4,
                        .expires_at_ms = expires ? sim_world_wall_ms(f.world) + 2000 : 0,
                };
                const uint64_t n = n_messages();
                struct once *sends[4];
                struct id_outcome job;
                char id[16];

                (void) snprintf(id, sizeof(id), "%u", round);
                job = id_end(token_begin(id, 1, first));
                if (!expires)
                        cancel(job);
                cluster_fixture_run(&f, 5 * USEC_PER_SEC);
                if (round % 11 == 3)
                        restart();
                ASSERT_TRUE(id_end(token_begin(id, 1, first)).is_duplicate);
                ASSERT_TRUE(id_end(id_begin_at(id, 1)).is_duplicate);
                ASSERT_EQ(n_messages(), n + 1);

                for (size_t i = 0; i < ELEMENTSOF(sends); i++) {
                        sends[i] = token_begin(
                                id,
                                2 + i,
                                (struct producer_message){
                                        .partition = (uint32_t) random_between(&random, 0, 3) });
                        cluster_fixture_run(&f, random_between(&random, 0, 3000));
                }
                if (round % 5 == 1)
                        sim_server_end(leader_of(partition_at(round / 5 % 2)->shard),
                                       /* power_cut= */ true,
                                       USEC_PER_SEC);
                cluster_fixture_run(&f, 2 * USEC_PER_SEC);
                for (size_t i = 0; i < ELEMENTSOF(sends); i++)
                        (void) id_end(sends[i]);
                ASSERT_EQ(n_messages(), n + 2);
                settle(take(LONG_MS), SETTLE_ACK, 0);
                for (uint32_t i = 0; i < 4; i++)
                        ASSERT_TRUE(id_end(token_begin(id,
                                                       10 + i,
                                                       (struct producer_message){ .partition = i }))
                                            .is_duplicate);
                ASSERT_EQ(n_messages(), n + 2);
        }
        end();
}

/* ---- Time. Each rule is checked without a fault, and across a restart of all nodes. ---- */

#define WAIT_MS 42000u /* no multiple of the length of a long poll */

static int64_t wall_ms(void) {
        return sim_world_wall_ms(f.world);
}

/* The next job arrives WAIT_MS after @since_ms, and not earlier. */
static struct receipt take_on_time(int64_t since_ms, bool restarts) {
        struct receipt receipt;

        if (restarts)
                restart();
        receipt = take(LONG_MS);
        ASSERT_GE(wall_ms() - since_ms, WAIT_MS - 20);
        ASSERT_LT(wall_ms() - since_ms, WAIT_MS + 500);
        return receipt;
}

static uint64_t replace(uint64_t max_wait_ms, uint32_t delay_ms) {
        const struct once_config config = { .key = "x",
                                            .until_finished = true,
                                            .max_waits_ms = &max_wait_ms };

        return id_end(id_begin(config,
                               (struct producer_message){ .not_before_ms = wall_ms() + delay_ms }))
                .offset;
}

TEST(max_wait_counts_from_the_first_send_that_no_run_has_followed, .timeout_sec = 120) {
        struct receipt receipt;
        uint64_t offset;

        begin();
        for (unsigned round = 0; round < 2; round++) {
                const int64_t first_ms = wall_ms();

                for (unsigned i = 0; i < 4; i++) {
                        offset = replace(WAIT_MS, WAIT_MS - 1000);
                        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
                        if (round == 1 && i == 1)
                                restart();
                }
                receipt = take_on_time(first_ms, /* restarts= */ false);
                ASSERT_EQ(receipt.run.first_offset, offset);
                settle(receipt, SETTLE_ACK, 0);
        }

        /* If it is not reached, each replacement starts the delay again. */
        for (uint64_t max_wait_ms = 0; max_wait_ms <= LONG_MS; max_wait_ms += LONG_MS) {
                (void) replace(max_wait_ms, WAIT_MS);
                cluster_fixture_run(&f, 5 * USEC_PER_SEC);
                const int64_t last_ms = wall_ms();

                (void) replace(max_wait_ms, WAIT_MS);
                settle(take_on_time(last_ms, /* restarts= */ false), SETTLE_ACK, 0);
        }

        /* Once it has passed, a replacement overtakes the backlog. */
        SEND();
        (void) replace(2000, LONG_MS);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        offset = replace(2000, LONG_MS);
        ASSERT_EQ(take(LONG_MS).run.first_offset, offset);
        end();
}

TEST(delays_back_offs_snoozes_and_extended_leases_end_on_time, .timeout_sec = 120) {
        static const enum settle_kind kinds[] = { SETTLE_NACK, SETTLE_SNOOZE, SETTLE_EXTEND };

        begin();
        for (unsigned restarts = 0; restarts < 2; restarts++) {
                int64_t since_ms = wall_ms();
                struct receipt receipt;

                SEND(.not_before_ms = since_ms + WAIT_MS);
                receipt = take_on_time(since_ms, restarts);
                for (size_t i = 0; i < ELEMENTSOF(kinds); i++) {
                        since_ms = wall_ms();
                        settle(receipt, kinds[i], WAIT_MS);
                        receipt = take_on_time(since_ms, restarts);
                }
                settle(receipt, SETTLE_ACK, 0);
        }
        end();
}

static void join_as(const char *group, uint32_t reader) {
        struct leaser *v;

        ASSERT_OK(leaser_new(worker.roster,
                             &worker.topics,
                             &(struct receiver_config){ .group = group,
                                                        .topic = "t",
                                                        .n_max = 1,
                                                        .lease_ms = LONG_MS,
                                                        .reader = reader,
                                                        .timeout_usec = TIMEOUT_USEC },
                             /* on_change= */ nullptr,
                             nullptr,
                             &v));
        ASSERT_OK(receive_end(v));
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
}

static uint64_t first_offset(void) {
        return state_partition(shard_of(0)->state, partition_at(0)->id)->first_offset;
}

TEST(no_time_or_restart_ends_a_guess_but_a_worker_of_tasks_does, .timeout_sec = 120) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting guess = DRMQ__PROTO__TOPIC_SETTING__INIT;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        client_begin(&sender);
        client_begin(&worker);
        SEND();
        guess.config = (char *) GUESSED_GROUP_FIRST;
        m.name = (char *) "t";
        m.setting = (Drmq__Proto__TopicSetting *[]){ &guess };
        m.n_setting = 1;
        ASSERT_EQ(request(SHARD_METADATA, FRAME_TOPIC_ALTER, &m), DRMQ_ERROR_NONE);
        set_topic(POLICY_CLEANUP, CLEANUP_ACKED);
        settle(take(LONG_MS), SETTLE_ACK, 0);
        cluster_fixture_run(&f, 6 * USEC_PER_MINUTE);
        restart();
        join_as("g", READER_WORKER);
        ASSERT_EQ(first_offset(), 0);

        join_as("g", READER_OF_TASKS);
        RUN_UNTIL(first_offset() == 1);
        join_as("other", READER_OF_TASKS);
        ASSERT_TRUE(topic_guesses(partition_at(0)->topic, "g"));
        end();
}

TEST(a_job_that_expires_during_its_back_off_frees_its_key_and_its_id, .timeout_sec = 120) {
        begin();
        set_group(DRMQ_GROUP_PER_KEY, 1, 0);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        for (unsigned restarts = 0; restarts < 2; restarts++) {
                struct once_config config = { .key = restarts ? "x" : "y" };
                const int64_t since_ms = wall_ms();

                /* No key waits for the first job, so nothing but its expiry time can free its id. */
                (void) id_end(id_begin(
                        config, (struct producer_message){ .expires_at_ms = since_ms + WAIT_MS }));
                SEND(.key = "k", .key_size = 1, .expires_at_ms = since_ms + WAIT_MS);
                SEND(.key = "k", .key_size = 1);
                for (unsigned i = 0; i < 2; i++)
                        settle(take(LONG_MS), SETTLE_NACK, LONG_MS);
                settle(take_on_time(since_ms, restarts), SETTLE_ACK, 0);
                config.until_finished = true;
                ASSERT_FALSE(id_end(id_begin(config, (struct producer_message){})).is_duplicate);
                settle(take(LONG_MS), SETTLE_ACK, 0);
        }
        end();
}
