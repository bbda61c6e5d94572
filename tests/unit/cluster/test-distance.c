/* SPDX-License-Identifier: Apache-2.0 */

/* Real brokers and real clients on links with a delay, against the physical limit. All times are the simulator's. */

#include "base/alloc.h"
#include "base/bytes.h"
#include "client/consumer-internal.h"
#include "client/login.h"
#include "client/producer.h"
#include "client/sharer-internal.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/service/fetch-chain.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define NEAR_USEC USEC_PER_MSEC
#define FAR_USEC (30 * USEC_PER_MSEC)
#define SYNC_USEC USEC_PER_MSEC
#define STEP_USEC 20u
#define N_TIMED 400u
#define N_WORKERS 4u
#define VALUE_BYTES 16384u
/* The most bytes in flight on a stream, as TCP's window. */
#define STREAM_BYTES (4u << 20)

struct lab {
        struct cluster_fixture f;
        usec_t round_trip_usec;
        struct sim_process *process;
        struct roster *rosters[2 + N_WORKERS];
        unsigned n_rosters;
        struct producer *producer;
        struct consumer *consumer;
        struct sharer *workers[N_WORKERS];
        bool checks_values; /* with one partition, the reader must get them in the order of sending */
        uint64_t n_sent, n_acked, n_batches, n_read, next_offset[2];
        usec_t sent_usec[N_TIMED], acked_usec[N_TIMED],
                read_usec[N_TIMED]; /* of the last messages */
};

static usec_t now(const struct lab *l) {
        return sim_world_now(l->f.world);
}

static struct shard *leader(struct lab *l) {
        return broker_find_shard(cluster_fixture_leader(&l->f, 1)->broker, 1);
}

static struct sim_server *follower(struct lab *l) {
        return l->f.servers + cluster_fixture_leader(&l->f, 1)->number % CLUSTER_FIXTURE_NODES;
}

static uint64_t last_index(const struct sim_server *s) {
        const struct shard *shard = s->broker ? broker_find_shard(s->broker, 1) : NULL;

        return shard ? shard_log_last_index(shard->log) : 0;
}

static void set_links(struct lab *l) {
        for (unsigned from = 0; from <= CLUSTER_FIXTURE_NODES; from++)
                for (unsigned to = 0; to <= CLUSTER_FIXTURE_NODES; to++)
                        sim_net_set_link(sim_world_net(l->f.world),
                                         from,
                                         to,
                                         /* bytes_per_sec= */ 0,
                                         l->round_trip_usec / 2);
}

static struct roster *new_roster(struct lab *l) {
        struct roster **r = l->rosters + l->n_rosters++;

        ASSERT_OK(roster_new(sim_process_io(l->process), &l->f.address, 1, r));
        return *r;
}

/* Members that are 0 have their defaults. */
struct setup {
        uint64_t seed;
        uint32_t n_partitions, n_shards;
        uint64_t batch_bytes_max, segment_bytes;
};

static void lab_begin(struct lab *l, usec_t round_trip_usec, struct setup setup) {
        struct broker_client c;

        *l = (struct lab){ .round_trip_usec = round_trip_usec };
        cluster_fixture_init(&l->f, setup.seed ?: 1);
        sim_world_net(l->f.world)->config = (struct sim_net_config){
                .latency_min_usec = 2,
                .latency_max_usec = 2,
                .window_bytes = STREAM_BYTES / 2, /* it opens without waiting for the way back */
        };
        set_links(l);
        for (struct sim_server *s = l->f.servers; s < l->f.servers + l->f.n_servers; s++) {
                sim_server_end(s, /* power_cut= */ false, USEC_INFINITY);
                s->speed =
                        (struct sim_disk_speed){ SYNC_USEC, SYNC_USEC, 10, 10, 100, 100, 100000 };
                s->config.segment_bytes = setup.segment_bytes ?: s->config.segment_bytes;
                s->config.batch_bytes_max = setup.batch_bytes_max ?: s->config.batch_bytes_max;
                sim_server_start(s);
        }
        cluster_fixture_run(&l->f, 6 * USEC_PER_SEC);
        l->f.address = (struct address){ .host = cluster_fixture_leader(&l->f, 0)->name,
                                         .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &l->f.wire);
        for (unsigned i = 1; i < setup.n_shards; i++) {
                const Drmq__Proto__ShardAddRequest q = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

                broker_reply_free(broker_client_wait(
                        &c, broker_client_send(&c, FRAME_SHARD_ADD, &q, NULL, 0, NULL, 0)));
                cluster_fixture_run(&l->f, 2 * USEC_PER_SEC);
                ASSERT_NOT_NULL(cluster_fixture_leader(&l->f, i + 1));
        }
        (void) broker_client_topic(&c, "t", setup.n_partitions ?: 1);
        broker_client_end(&c);
        cluster_fixture_run(&l->f, USEC_PER_SEC);
        ASSERT_OK(sim_process_new(l->f.world, "client", /* disk= */ NULL, NULL, NULL, &l->process));
}

static void lab_end(struct lab *l) {
        producer_free(l->producer);
        consumer_free(l->consumer);
        for (unsigned i = 0; i < N_WORKERS; i++)
                sharer_free(l->workers[i]);
        for (unsigned i = 0; i < l->n_rosters; i++)
                roster_free(l->rosters[i]);
        sim_process_free(l->process);
        cluster_fixture_done(&l->f);
}

static void on_delivery(const struct producer_delivery *d, void *userdata) {
        struct lab *l = userdata;

        ASSERT_OK(d->error);
        l->n_batches++;
        for (uint32_t i = 0; i < d->n_messages; i++)
                l->acked_usec[l->n_acked++ % N_TIMED] = now(l);
}

static void add_producer(struct lab *l, struct producer_config config) {
        config.on_delivery = on_delivery;
        config.userdata = l;
        ASSERT_OK(producer_new(new_roster(l), &config, &l->producer));
}

static void add_consumer(struct lab *l, struct consumer_config config) {
        ASSERT_OK(consumer_new(new_roster(l), &config, &l->consumer));
        ASSERT_OK(consumer_subscribe(l->consumer, "t", NULL, 0, CONSUMER_FROM_BEGINNING, 0));
        while (consumer_subscription_result(l->consumer, "t") == -EINPROGRESS)
                cluster_fixture_run(&l->f, USEC_PER_MSEC);
}

static void add_workers(struct lab *l, unsigned n) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;

        config.group = "g";
        config.auto_ack = true;
        for (struct sharer **w = l->workers; w < l->workers + n; w++) {
                ASSERT_OK(sharer_new(new_roster(l), &config, w));
                ASSERT_OK(sharer_subscribe(*w, "t", CONSUMER_FROM_BEGINNING, 0));
                while (sharer_subscription_result(*w, "t") == -EINPROGRESS)
                        cluster_fixture_run(&l->f, USEC_PER_MSEC);
        }
}

/* Lets time pass, and takes what has arrived. The consumer must get every offset once, in order. */
static void step(struct lab *l, usec_t usec) {
        int n;

        cluster_fixture_run(&l->f, usec);
        ASSERT_LT(now(l), 2 * USEC_PER_MINUTE);
        while (l->consumer && (n = consumer_take(l->consumer, 100)) != 0) {
                ASSERT_OK(n);
                for (int i = 0; i < n; i++) {
                        const struct consumer_message *m =
                                consumer_message(l->consumer, (size_t) i);

                        ASSERT_EQ((uint64_t) m->record.offset, l->next_offset[m->partition]);
                        if (l->checks_values)
                                ASSERT_EQ(le64_load(m->record.value), l->n_read);
                        l->next_offset[m->partition]++;
                        l->read_usec[l->n_read++ % N_TIMED] = now(l);
                }
        }
        for (struct sharer **w = l->workers; w < l->workers + N_WORKERS && *w; w++) {
                while ((n = sharer_take(*w, 1)) != 0) {
                        ASSERT_OK(n);
                        l->read_usec[(uint64_t) sharer_message(*w, 0)->record.offset % N_TIMED] =
                                now(l);
                        l->n_read++;
                }
                sharer_push(*w);
        }
}

static void send_one(struct lab *l, size_t n_bytes) {
        static uint8_t value[VALUE_BYTES];
        const struct producer_message m = { .topic = "t",
                                            .partition = PRODUCER_PARTITION_ANY,
                                            .value = value,
                                            .value_size = n_bytes };
        int r;

        le64_store(value, l->n_sent);
        while ((r = producer_append(l->producer, &m)) == -EAGAIN)
                step(l, USEC_PER_MSEC);
        ASSERT_OK(r);
        l->sent_usec[l->n_sent++ % N_TIMED] = now(l);
}

/* The rate of @n messages since @begun_usec, in percent of one stream's. */
static uint64_t percent_of_stream(const struct lab *l, uint64_t n, usec_t begun_usec) {
        return 100 * n * VALUE_BYTES * l->round_trip_usec / (now(l) - begun_usec) / STREAM_BYTES;
}

static uint64_t send_bulk(struct lab *l, uint64_t n) {
        usec_t begun_usec;

        send_one(l, VALUE_BYTES);
        begun_usec = now(l);
        for (uint64_t i = 1; i < n; i++)
                send_one(l, VALUE_BYTES);
        producer_flush(l->producer);
        while (l->n_acked < l->n_sent)
                step(l, USEC_PER_MSEC);
        return percent_of_stream(l, n, begun_usec);
}

/* Reads everything. The time runs from the arrival of message @first, so it leaves out connecting. */
static uint64_t read_bulk(struct lab *l, uint64_t first) {
        usec_t begun_usec;

        while (l->n_read <= first)
                step(l, USEC_PER_MSEC);
        begun_usec = now(l);
        first = l->n_read;
        while (l->n_read < l->n_sent)
                step(l, USEC_PER_MSEC);
        return percent_of_stream(l, l->n_read - first, begun_usec);
}

static int compare_usec(const void *a, const void *b) {
        return CMP(*(const usec_t *) a, *(const usec_t *) b);
}

/* The median latency at a steady rate, in percent of two round trips and one sync. */
static uint64_t send_steadily(struct lab *l, unsigned per_sec) {
        const bool is_read = l->consumer || l->workers[0];
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        usec_t usec[N_TIMED];

        config.linger_usec = 0;
        add_producer(l, config);
        for (unsigned i = 0; i < 2 * N_TIMED; i++) {
                send_one(l, 100);
                for (usec_t t = 0; t < USEC_PER_SEC / per_sec; t += STEP_USEC)
                        step(l, STEP_USEC);
        }
        while (l->n_acked < l->n_sent || (is_read && l->n_read < l->n_sent))
                step(l, STEP_USEC);
        for (unsigned i = 0; i < N_TIMED; i++)
                usec[i] = (is_read ? l->read_usec : l->acked_usec)[i] - l->sent_usec[i];
        qsort(usec, N_TIMED, sizeof(usec[0]), compare_usec);
        return 100 * usec[N_TIMED / 2] / (2 * l->round_trip_usec + SYNC_USEC);
}

TEST(steady_traffic_is_acknowledged_near_the_limit) {
        static const struct {
                usec_t round_trip_usec;
                unsigned per_sec, percent_max;
        } rows[] = { { NEAR_USEC, 500, 105 },
                     { NEAR_USEC, 2000, 122 },
                     { 5 * NEAR_USEC, 2000, 112 } };

        for (size_t i = 0; i < ELEMENTSOF(rows); i++) {
                struct lab l;

                lab_begin(&l, rows[i].round_trip_usec, (struct setup){});
                ASSERT_LE(send_steadily(&l, rows[i].per_sec), rows[i].percent_max);
                lab_end(&l);
        }
}

TEST(batches_still_grow_under_load) {
        struct lab l;

        lab_begin(&l, NEAR_USEC, (struct setup){});
        (void) send_steadily(&l, 25000);
        ASSERT_LE(l.n_batches, l.n_sent / 20);
        lab_end(&l);
}

TEST(a_distant_follower_gets_an_entry_while_the_leader_writes_the_one_before) {
        struct lab l;
        uint64_t index;

        lab_begin(&l, NEAR_USEC, (struct setup){});
        add_producer(&l, PRODUCER_CONFIG_DEFAULT);
        (void) send_bulk(&l, 1);
        step(&l, 10 * USEC_PER_MSEC);
        index = last_index(follower(&l));
        for (unsigned i = 0; i < 2; i++) {
                send_one(&l, 100);
                producer_flush(l.producer);
                step(&l, SYNC_USEC / 5);
        }
        step(&l, NEAR_USEC);
        ASSERT_EQ(last_index(follower(&l)), index + 2);
        lab_end(&l);
}

/* The seeds let the reader begin at different replicas. */
TEST(a_reader_gets_steady_traffic_near_the_limit) {
        for (uint64_t seed = 1; seed <= 4; seed++) {
                struct lab l;

                lab_begin(&l, 5 * NEAR_USEC, (struct setup){ .seed = seed });
                add_consumer(&l, CONSUMER_CONFIG_DEFAULT);
                ASSERT_LE(send_steadily(&l, 2000), 115u);
                lab_end(&l);
        }
}

TEST(a_distant_follower_learns_of_a_commit_at_once) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct lab l;

        lab_begin(&l, NEAR_USEC, (struct setup){});
        config.read_from = CONSUMER_READ_NODE;
        config.read_node = follower(&l)->number;
        add_consumer(&l, config);
        ASSERT_LE(send_steadily(&l, 500), 120u); /* half a round trip more is 117 */
        lab_end(&l);
}

TEST(workers_get_steady_traffic_near_the_limit) {
        struct lab l;

        lab_begin(&l, NEAR_USEC, (struct setup){});
        add_workers(&l, N_WORKERS);
        ASSERT_LE(send_steadily(&l, 2000), 135u);
        lab_end(&l);
}

TEST(a_producer_and_a_reader_fill_a_long_link, .timeout_sec = 120) {
        struct raft_member_status m;
        struct lab l;

        lab_begin(&l, FAR_USEC, (struct setup){});
        add_producer(&l, PRODUCER_CONFIG_DEFAULT);
        ASSERT_GE(send_bulk(&l, 4000), 70u);
        raft_member_status(leader(&l)->raft, follower(&l)->number - 1, &m);
        ASSERT_EQ(m.window_bytes, leader(&l)->tail_bytes / 2);
        add_consumer(&l, CONSUMER_CONFIG_DEFAULT);
        ASSERT_GE(read_bulk(&l, /* first= */ 0), 80u);
        lab_end(&l);
}

/* On the longer link, a window takes more than SHARER_QUICK_USEC even if the work takes no time. The time runs when
 * the window has opened. A batch in which one lease ends and the next begins is sent twice, which costs a seventh. */
TEST(a_worker_widens_its_window_and_its_fetches_on_a_long_link, .timeout_sec = 120) {
        for (usec_t usec = FAR_USEC; usec <= 2 * FAR_USEC; usec += FAR_USEC) {
                struct lab l;

                lab_begin(&l, usec, (struct setup){});
                add_producer(&l, PRODUCER_CONFIG_DEFAULT);
                (void) send_bulk(&l, 6000);
                add_workers(&l, 1);
                ASSERT_GE(read_bulk(&l, /* first= */ 3500), 62u);
                lab_end(&l);
        }
}

static unsigned n_fetch_requests(struct sharer *s) {
        unsigned n = 0;

        LIST_FOREACH(&s->seats, t, struct seat, link)
                LIST_FOREACH(&t->fetches, f, struct sharer_fetch, link)
                        n += f->n_requests;
        return n;
}

TEST(a_distant_worker_pipelines_its_fetches_and_survives_their_loss, .timeout_sec = 120) {
        struct lab l;

        lab_begin(&l, FAR_USEC, (struct setup){});
        add_producer(&l, PRODUCER_CONFIG_DEFAULT);
        (void) send_bulk(&l, 4000);
        add_workers(&l, 1);
        for (unsigned round = 1; round <= 2; round++) {
                while (l.n_read < round * l.n_sent / 4 || n_fetch_requests(l.workers[0]) < 3) {
                        ASSERT_LT(l.n_read, l.n_sent);
                        step(&l, USEC_PER_MSEC);
                }
                sim_server_end(cluster_fixture_leader(&l.f, 1),
                               /* power_cut= */ round == 1,
                               USEC_PER_MSEC);
        }
        while (l.n_read < l.n_sent)
                step(&l, 5 * USEC_PER_MSEC);
        step(&l, USEC_PER_SEC);
        ASSERT_EQ(l.n_read, l.n_sent);
        lab_end(&l);
}

TEST(the_larger_fetches_of_a_worker_share_its_buffer_among_the_shards, .timeout_sec = 120) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        const unsigned n_shards = 4;
        struct lab l;

        lab_begin(&l, FAR_USEC, (struct setup){ .n_partitions = n_shards, .n_shards = n_shards });
        add_producer(&l, PRODUCER_CONFIG_DEFAULT);
        (void) send_bulk(&l, 2500);
        config.group = "g";
        config.window = SHARER_WINDOW_MAX;
        ASSERT_OK(sharer_new(new_roster(&l), &config, l.workers));
        ASSERT_OK(sharer_subscribe(l.workers[0], "t", CONSUMER_FROM_BEGINNING, 0));
        cluster_fixture_run(&l.f, 2 * USEC_PER_SEC); /* nothing is taken meanwhile */
        ASSERT_GE(l.workers[0]->buffered_bytes, config.buffer_bytes);
        ASSERT_LE(l.workers[0]->buffered_bytes, 2 * config.buffer_bytes);
        lab_end(&l);
}

static uint64_t shipped_bytes(const struct lab *l) {
        uint64_t n_bytes = 0;

        for (const struct sim_server *s = l->f.servers; s < l->f.servers + l->f.n_servers; s++)
                n_bytes += s->broker ? ships_sent_bytes(s->broker->ships) : 0;
        return n_bytes;
}

/* With many closed segments, the replica is sent files, and otherwise entries. The time leaves out the change of
 * membership that comes first. */
TEST(the_catch_up_of_a_new_replica_fills_a_long_link, .timeout_sec = 120) {
        for (uint64_t n_bytes = 16 << 20; n_bytes <= 64 << 20; n_bytes *= 4) {
                struct sim_server *s;
                struct lab l;
                usec_t begun_usec;
                uint64_t index;

                lab_begin(&l, FAR_USEC, (struct setup){ .segment_bytes = n_bytes });
                add_producer(&l, PRODUCER_CONFIG_DEFAULT);
                (void) send_bulk(&l, 5000);
                index = shard_log_last_index(leader(&l)->log);
                s = follower(&l);
                sim_server_wipe(s, USEC_PER_MSEC);
                while (shipped_bytes(&l) < 1 << 20)
                        step(&l, USEC_PER_MSEC);
                for (begun_usec = now(&l); last_index(s) < index;)
                        step(&l, USEC_PER_MSEC);
                ASSERT_GE(percent_of_stream(&l, l.n_sent, begun_usec), 70u);
                lab_end(&l);
        }
}

TEST(nothing_is_lost_or_doubled_while_leaders_fail_and_the_delay_changes, .timeout_sec = 120) {
        static const usec_t delays[] = { FAR_USEC, 100, 3 * FAR_USEC, NEAR_USEC };

        for (uint64_t seed = 1; seed <= 4; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct lab l;

                lab_begin(&l, FAR_USEC, (struct setup){ .seed = seed });
                l.checks_values = true;
                config.linger_usec = seed % 2 * config.linger_usec;
                add_producer(&l, config);
                add_consumer(&l, CONSUMER_CONFIG_DEFAULT);
                for (unsigned round = 0; round < 6; round++) {
                        struct sim_server *s = cluster_fixture_leader(&l.f, 1);

                        for (unsigned i = 0; i < 400; i++) {
                                send_one(&l, round % 2 ? 100 : VALUE_BYTES);
                                step(&l, 100 * seed);
                        }
                        l.round_trip_usec = delays[(seed + round) % ELEMENTSOF(delays)];
                        set_links(&l);
                        if (round % 3 == 2)
                                (void) sim_port_break(sim_process_port(l.process));
                        else
                                sim_server_end(s, /* power_cut= */ true, USEC_PER_SEC);
                        while (l.n_acked < l.n_sent || l.n_read < l.n_sent || !s->broker)
                                step(&l, 5 * USEC_PER_MSEC);
                }
                step(&l, USEC_PER_SEC);
                ASSERT_EQ(l.n_read, l.n_sent);
                lab_end(&l);
        }
}

TEST(batches_grow_beyond_neither_a_given_size_nor_the_limit_of_the_nodes) {
        for (unsigned is_fixed = 0; is_fixed < 2; is_fixed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct lab l;

                lab_begin(&l,
                          FAR_USEC,
                          (struct setup){ .batch_bytes_max = is_fixed ? 0 : config.batch_bytes });
                config.has_fixed_batches = is_fixed;
                add_producer(&l, config);
                (void) send_bulk(&l, 400);
                ASSERT_GE(l.n_batches, l.n_sent * VALUE_BYTES / config.batch_bytes);
                lab_end(&l);
        }
}

TEST(partitions_that_are_written_together_share_the_growth, .timeout_sec = 120) {
        struct lab l;

        lab_begin(&l, FAR_USEC, (struct setup){ .n_partitions = 4 });
        add_producer(&l, PRODUCER_CONFIG_DEFAULT);
        ASSERT_GE(send_bulk(&l, 4000), 70u);
        ASSERT_GE(l.n_batches, l.n_sent * VALUE_BYTES / (PRODUCER_GROWN_BYTES_MAX / 3));
        lab_end(&l);
}

/* The node forgets the ends, or is ahead of the client, as if that had failed to take a response. */
static void disturb_chains(struct broker *b, bool forgets) {
        if (forgets)
                b->chain_ends = mem_free(b->chain_ends);
        for (size_t i = 0; b->chain_ends && i < 1u << CHAIN_ENDS_BITS; i++)
                b->chain_ends[i].offset += 8;
}

TEST(a_chain_stops_at_the_buffer_and_survives_lost_state, .timeout_sec = 120) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct producer_config small = PRODUCER_CONFIG_DEFAULT;
        struct lab l;

        lab_begin(&l, FAR_USEC, (struct setup){ .n_partitions = 2 });
        small.batch_bytes = config.fetch_bytes = 4 * VALUE_BYTES;
        small.has_fixed_batches = true;
        config.buffer_bytes = 6 * config.fetch_bytes;
        add_producer(&l, small);
        (void) send_bulk(&l, 600);
        add_consumer(&l, config);
        cluster_fixture_run(&l.f, USEC_PER_SEC);
        ASSERT_GT(l.consumer->buffered_bytes, config.buffer_bytes / 2);
        ASSERT_LE(l.consumer->buffered_bytes, config.buffer_bytes + config.fetch_bytes);

        for (unsigned i = 1; l.n_read < l.n_sent; i++) {
                step(&l, 7 * USEC_PER_MSEC);
                for (unsigned k = 0; i % 17 == 0 && k < l.f.n_servers; k++)
                        disturb_chains(l.f.servers[k].broker, /* forgets= */ i % 2);
                if (i % 101 == 0)
                        (void) sim_port_break(sim_process_port(l.process));
                if (i % 43 == 0 && l.next_offset[0] > 10) {
                        l.n_read -= 10;
                        l.next_offset[0] -= 10;
                        ASSERT_OK(consumer_seek(l.consumer, "t", 0, l.next_offset[0]));
                }
        }
        ASSERT_EQ(l.next_offset[0] + l.next_offset[1], l.n_sent);
        lab_end(&l);
}

TEST(heartbeats_overtake_the_larger_windows_on_a_saturated_link, .timeout_sec = 120) {
        struct lab l;
        uint64_t term;

        lab_begin(&l, FAR_USEC, (struct setup){});
        term = raft_term(leader(&l)->raft);
        /* The simulator has one queue for a link, so this stands for the limit on a socket's unsent bytes. */
        sim_world_net(l.f.world)->config.window_bytes = 256 << 10;
        for (unsigned from = 1; from <= l.f.n_servers; from++)
                for (unsigned to = 1; to <= l.f.n_servers; to++)
                        sim_net_set_link(sim_world_net(l.f.world), from, to, 2000000, FAR_USEC / 2);
        add_producer(&l, PRODUCER_CONFIG_DEFAULT);
        ASSERT_LE(send_bulk(&l, 1500), 2u);
        ASSERT_EQ(raft_term(leader(&l)->raft), term);
        lab_end(&l);
}

TEST(the_first_step_of_a_password_login_travels_with_the_greeting) {
        static const struct address address = { .host = (char *) "access", .port = 9092 };
        _cleanup_(mem_freep) struct access_fixture *f = new0(struct access_fixture, 1);
        struct sim_process *process;
        struct roster *roster;

        access_fixture_start(f);
        access_add_user(f, "ann", ROLE_ADMIN);
        sim_net_set_link(sim_world_net(f->node.world), 0, 0, 0, FAR_USEC / 2);
        ASSERT_OK(sim_process_new(f->node.world, "client", /* disk= */ NULL, NULL, NULL, &process));
        ASSERT_OK(roster_new(sim_process_io(process), &address, 1, &roster));
        ASSERT_OK(credentials_set(
                roster_credentials(roster), CREDENTIALS_PASSWORD, "ann", ACCESS_PASSWORD));
        roster_connect(roster);
        /* The simulator connects in half a round trip, and SCRAM takes two. */
        broker_fixture_run(&f->node, 3 * FAR_USEC);
        ASSERT_TRUE(session_is_up(roster_main(roster)));
        roster_free(roster);
        sim_process_free(process);
        access_fixture_done(f);
}

TEST(a_near_reader_requests_ahead_only_in_a_bulk_transfer) {
        bool was_ahead = false;
        struct lab l;

        lab_begin(&l, /* round_trip_usec= */ 100, (struct setup){});
        add_producer(&l, PRODUCER_CONFIG_DEFAULT);
        add_consumer(&l, CONSUMER_CONFIG_DEFAULT);
        for (unsigned i = 0; i < 5; i++) {
                (void) send_bulk(&l, 1);
                ASSERT_EQ(l.consumer->n_ahead, 0);
        }

        for (unsigned i = 0; i < 600; i++)
                send_one(&l, VALUE_BYTES);
        while (l.n_read < l.n_sent) {
                step(&l, STEP_USEC);
                was_ahead = was_ahead || l.consumer->n_ahead > 0;
        }
        ASSERT_TRUE(was_ahead);
        lab_end(&l);
}
