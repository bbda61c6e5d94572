/* SPDX-License-Identifier: Apache-2.0 */
/* Runs of batches (client/producer.h), with real brokers and producers in the simulated world. */
#include "client/consumer.h"
#include "client/producer.h"
#include "drmqd/core/node/route.h"
#include "log/read/reader.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define MESSAGES_MAX 20000u
#define BATCH_BYTES_LIMIT 8192u
#define FAILED UINT64_MAX

/* Two producers take turns in partition 1, so the offsets of neither are consecutive. */
struct scene {
        struct cluster_fixture f;
        struct sim_process *process;
        struct roster *roster;
        struct producer *producers[2];
        uint64_t id; /* of the partition */
        uint64_t n_sent, n_ended, n_failed;
        uint64_t offsets[MESSAGES_MAX];
};

struct setup {
        uint64_t seed, batch_bytes_max, segment_bytes;
        bool lacks_idempotence;
};

static struct scene x;

static void step(usec_t usec) {
        cluster_fixture_run(&x.f, usec);
        ASSERT_LT(sim_world_now(x.f.world), 10 * USEC_PER_MINUTE);
}

static struct sim_server *leader(uint64_t shard) {
        while (!cluster_fixture_leader(&x.f, shard))
                step(USEC_PER_MSEC);
        return cluster_fixture_leader(&x.f, shard);
}

static uint64_t shard_number(void) {
        return broker_shard_number(leader(0)->broker, x.id);
}

static struct shard *shard(void) {
        return broker_find_shard(leader(shard_number())->broker, shard_number());
}

static void connect_to(uint64_t number, struct broker_client *c) {
        x.f.address = (struct address){ .host = leader(number)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &x.f.wire);
}

static void on_delivery(const struct producer_delivery *d, _unused_ void *userdata) {
        for (uint32_t i = 0; i < d->n_messages; i++)
                x.offsets[d->tags[i]] = d->error < 0 ? FAILED : d->base_offset + i;
        x.n_ended += d->n_messages;
        x.n_failed += d->error < 0 ? d->n_messages : 0;
}

static void begin(struct setup setup) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        _cleanup_(broker_client_end) struct broker_client c;

        memset(&x, 0, sizeof(x));
        cluster_fixture_init(&x.f, setup.seed + 1);
        for (struct sim_server *s = x.f.servers; s < x.f.servers + x.f.n_servers; s++) {
                s->config.segment_bytes = s->config.reserve_bytes =
                        setup.segment_bytes ?: UINT64_C(1) << 20;
                s->config.batch_bytes_max = setup.batch_bytes_max ?: s->config.batch_bytes_max;
                sim_server_wipe(s, USEC_PER_MSEC);
        }
        step(3 * USEC_PER_SEC);
        connect_to(0, &c);
        x.id = broker_client_topic(&c, "t", 2) + 1;
        step(USEC_PER_SEC);
        ASSERT_OK(sim_process_new(x.f.world, "client", /* disk= */ NULL, NULL, NULL, &x.process));
        ASSERT_OK(roster_new(sim_process_io(x.process), &x.f.address, 1, &x.roster));
        config.is_idempotent = !setup.lacks_idempotence;
        config.has_tags = true;
        config.on_delivery = on_delivery;
        ASSERT_OK(producer_new(x.roster, &config, x.producers));
        config.linger_usec = 0;
        ASSERT_OK(producer_new(x.roster, &config, x.producers + 1));
}

static void end(void) {
        producer_free(x.producers[0]);
        producer_free(x.producers[1]);
        roster_free(x.roster);
        sim_process_free(x.process);
        cluster_fixture_done(&x.f);
}

/* With @is_mixed, each message is a batch of its own. */
static void send_messages(unsigned n, size_t n_bytes, bool is_mixed) {
        static uint8_t value[2 * BATCH_BYTES_LIMIT];

        for (; n > 0; n--, x.n_sent++) {
                const struct producer_message m = {
                        .topic = "t",
                        .partition = 1,
                        .value = value,
                        .value_size = n_bytes,
                        .priority = is_mixed ? x.n_sent / 2 % 4 : 0,
                        .expires_at_ms = is_mixed && x.n_sent > 50 ? INT64_MAX / 2 : 0,
                        .tag = x.n_sent,
                };
                int r;

                ASSERT_LT(x.n_sent, MESSAGES_MAX);
                le64_store(value, x.n_sent);
                while ((r = producer_append(x.producers[x.n_sent % 2], &m)) == -EAGAIN)
                        step(USEC_PER_MSEC);
                ASSERT_OK(r);
        }
}

static void await_results(void) {
        while (x.n_ended < x.n_sent)
                step(USEC_PER_MSEC);
}

/* The partition has exactly the acknowledged messages, at their offsets and in the order of each producer. */
static void check_log(void) {
        const struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        uint64_t n_read = 0, next[2] = {};
        struct consumer *k;

        await_results();
        ASSERT_EQ(head_next_offset(&shard()->head, x.id), x.n_sent - x.n_failed);
        ASSERT_OK(consumer_new(x.roster, &config, &k));
        ASSERT_OK(consumer_subscribe(k, "t", NULL, 0, CONSUMER_FROM_BEGINNING, 0));
        for (int n; n_read < x.n_sent - x.n_failed; n_read += (uint64_t) n) {
                step(USEC_PER_MSEC);
                ASSERT_OK(n = consumer_take(k, 1000));
                for (size_t i = 0; i < (size_t) n; i++) {
                        const struct record *record = &consumer_message(k, i)->record;
                        const uint64_t number = le64_load(record->value);

                        ASSERT_EQ((uint64_t) record->offset, x.offsets[number]);
                        ASSERT_GE(number, next[number % 2]);
                        next[number % 2] = number + 1;
                }
        }
        consumer_free(k);
}

TEST(messages_with_their_own_priorities_share_entries) {
        for (unsigned i = 0; i < 2; i++) {
                uint64_t index;

                begin((struct setup){ .lacks_idempotence = i });
                index = shard()->state->index;
                send_messages(10000, 8, /* is_mixed= */ true);
                check_log();
                ASSERT_EQ(x.n_failed, 0);
                ASSERT_LT(shard()->state->index - index, 40);
                end();
        }
}

TEST(one_job_of_a_backlog_can_be_read_without_megabytes_of_others) {
        begin((struct setup){});
        send_messages(10000, 1000, /* is_mixed= */ true);
        check_log();
        for (uint64_t offset = 0; offset < x.n_sent; offset += 500) {
                _cleanup_(log_read_freep) struct log_read *r = NULL;

                ASSERT_OK(shard_log_read(
                        shard()->log, x.id, offset, offset + 1, 1, /* hint= */ NULL, &r));
                ASSERT_EQ(log_read_run(r, /* may_block= */ true), 1);
                ASSERT_LT(log_read_bytes_read(r), 300 << 10);
        }
        end();
}

/* 16 MiB are 64 batches of the default size. */
TEST(a_backlog_is_sent_in_large_requests) {
        const struct producer_sums *sums;
        uint64_t n_requests;

        begin((struct setup){ .segment_bytes = 16 << 20 });
        send_messages(2, 8, /* is_mixed= */ false);
        await_results();
        send_messages(2048, 8192, /* is_mixed= */ false);
        check_log();
        n_requests = histogram_count(&leader(1)->broker->metrics.produce_usec);
        sums = producer_sums(x.producers[0]);
        ASSERT_EQ(sums->n_retries + x.n_failed, 0);
        ASSERT_LT(n_requests, 40);
        end();
}

TEST(a_rejected_batch_fails_alone) {
        for (unsigned i = 0; i < 2; i++) {
                begin((struct setup){ .batch_bytes_max = BATCH_BYTES_LIMIT,
                                      .lacks_idempotence = i });
                for (unsigned k = 0; k < 20; k++) {
                        send_messages(1, BATCH_BYTES_LIMIT, /* is_mixed= */ true);
                        send_messages(k * k, 8, /* is_mixed= */ true);
                }
                check_log();
                ASSERT_EQ(x.n_failed, 20);
                end();
        }
}

enum fault { BREAK, LOSE_LEADER, LOSE_POWER, SPLIT, _FAULT_MAX };

static void split(void) {
        Drmq__Proto__SplitRequest q = DRMQ__PROTO__SPLIT_REQUEST__INIT;
        _cleanup_(broker_client_end) struct broker_client c;

        q.shard = SHARD_FIRST;
        q.partition_id = &x.id;
        q.n_partition_id = 1;
        connect_to(0, &c);
        broker_reply_free(
                broker_client_wait(&c, broker_client_send(&c, FRAME_SPLIT, &q, NULL, 0, NULL, 0)));
        while (shard_number() == SHARD_FIRST)
                step(USEC_PER_MSEC);
}

static void delay_responses(usec_t usec) {
        for (unsigned node = 1; node <= CLUSTER_FIXTURE_NODES; node++)
                sim_net_set_link(sim_world_net(x.f.world), node, 0, /* bytes_per_sec= */ 0, usec);
}

/* Fills the windows with runs, whose responses are then lost. Returns how many batches were recognized as duplicates. */
static uint64_t survive(enum fault fault, unsigned n_messages, usec_t usec) {
        const uint64_t n_ended = x.n_ended;
        uint64_t n_duplicates = 0;

        send_messages(n_messages, 500, /* is_mixed= */ true);
        while (x.n_ended == n_ended)
                step(10);
        delay_responses(10 * USEC_PER_SEC);
        step(usec);
        delay_responses(0);
        if (fault == SPLIT)
                split();
        if (fault == LOSE_LEADER)
                sim_server_end(leader(shard_number()), /* power_cut= */ true, 2 * USEC_PER_SEC);
        for (unsigned i = 0; fault == LOSE_POWER && i < x.f.n_servers; i++)
                sim_server_end(x.f.servers + i, /* power_cut= */ true, USEC_PER_MSEC);
        (void) sim_port_break(sim_process_port(x.process));
        await_results();
        step(4 * USEC_PER_SEC);
        for (const struct sim_server *s = x.f.servers; s < x.f.servers + x.f.n_servers; s++) {
                n_duplicates += s->broker->metrics.n_duplicates;
                s->broker->metrics.n_duplicates = 0;
        }
        return n_duplicates;
}

/* The first seed runs below the level, where nodes remember only five batches. */
TEST(every_message_is_stored_once_whatever_happens_to_its_response, .timeout_sec = 300) {
        uint64_t most[_FAULT_MAX] = {};

        for (uint64_t seed = 1; seed < 7; seed++) {
                begin((struct setup){ .seed = seed, .batch_bytes_max = BATCH_BYTES_LIMIT });
                for (enum fault fault = 0; fault < _FAULT_MAX; fault++) {
                        const uint64_t n = survive(fault, 4500, (usec_t) 400000 >> 2 * (seed % 6));

                        most[fault] = MAX(most[fault], n);
                }
                check_log();
                ASSERT_EQ(x.n_failed, 0);
                end();
        }
        for (enum fault fault = 0; fault < _FAULT_MAX; fault++)
                ASSERT_GT(most[fault], 100);
}

/* The table has room for one of the two producers. */
TEST(a_forgotten_producer_does_not_store_its_first_window_twice) {
        begin((struct setup){ .batch_bytes_max = BATCH_BYTES_LIMIT });
        for (const struct sim_server *s = x.f.servers; s < x.f.servers + x.f.n_servers; s++)
                broker_find_shard(s->broker, SHARD_FIRST)->state->n_producers_max = 1;
        send_messages(2, BATCH_BYTES_LIMIT, /* is_mixed= */ false); /* only to connect */
        await_results();

        delay_responses(10 * USEC_PER_SEC);
        send_messages(100, 8, /* is_mixed= */ true);
        step(400 * USEC_PER_MSEC);
        ASSERT_GT(head_next_offset(&shard()->head, x.id), 8);
        delay_responses(0);
        (void) sim_port_break(sim_process_port(x.process));
        await_results();
        ASSERT_EQ(head_next_offset(&shard()->head, x.id), 100);
        ASSERT_EQ(producer_sums(x.producers[0])->n_in_doubt +
                          producer_sums(x.producers[1])->n_in_doubt,
                  x.n_failed - 2);
        ASSERT_GT(x.n_failed, 2);
        end();
}

/* Sends batches of two messages, from number @first on, with a letter for each result: Appended, Duplicate, Busy,
 * Out of sequence or too Large. */
static void expect(unsigned first, uint8_t flags, const char *results) {
        static const enum drmq_error codes[] = { ['A'] = DRMQ_ERROR_NONE,
                                                 ['D'] = DRMQ_ERROR_DUPLICATE,
                                                 ['B'] = DRMQ_ERROR_BUSY,
                                                 ['O'] = DRMQ_ERROR_OUT_OF_SEQUENCE,
                                                 ['L'] = DRMQ_ERROR_TOO_LARGE };
        const Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        _cleanup_(broker_client_end) struct broker_client c;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        const size_t n = strlen(results);
        struct produce_slice rows[8] = {};
        struct slice body[8] = {};

        for (size_t i = 0; i < n; i++) {
                body[i] = broker_batch(7,
                                       0,
                                       2 * (int32_t) (first + i),
                                       2,
                                       results[i] == 'L' ? BATCH_BYTES_LIMIT : 1);
                rows[i] = (struct produce_slice){ .partition_id = le64_of(x.id),
                                                  .batch_bytes = le32_of((uint32_t) body[i].size),
                                                  .flags = flags };
        }
        connect_to(SHARD_FIRST, &c);
        r = broker_client_wait(
                &c, broker_client_send(&c, FRAME_PRODUCE, &q, rows, n * sizeof(rows[0]), body, n));
        for (size_t i = 0; i < n; i++) {
                ASSERT_EQ(le32_get(broker_reply_result(r, i)->error), codes[(uint8_t) results[i]]);
                if (strchr("AD", results[i]))
                        ASSERT_EQ(le64_get(broker_reply_result(r, i)->base_offset),
                                  2 * (first + i));
                slice_done(body + i);
        }
}

TEST(a_node_remembers_five_runs_and_never_completes_a_partial_one) {
        begin((struct setup){ .batch_bytes_max = BATCH_BYTES_LIMIT });
        expect(0, PRODUCE_IN_RUN, "AAAAAALO");
        expect(0, PRODUCE_IN_RUN, "DDDDDDBO");
        expect(1, /* flags= */ 0, "O");
        for (unsigned first = 6; first < 14; first += 2)
                expect(first, PRODUCE_IN_RUN, "AA");
        expect(0, PRODUCE_IN_RUN, "DDDDDD");
        expect(14, /* flags= */ 0, "AA");
        expect(6, PRODUCE_IN_RUN, "OO");
        expect(8, PRODUCE_IN_RUN, "DD");
        end();
}
