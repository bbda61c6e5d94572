/* SPDX-License-Identifier: Apache-2.0 */
/* A Kafka consumer's backlog: runs of batches, the size of responses, and reading ahead. */
#include "base/random.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/fetch-size.h"
#include "drmqd/core/shard/shard.h"
#include "log/read/around.h"
#include "log/store/store.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define PARTITIONS 12u
#define MEGABYTE (UINT32_C(1) << 20)

struct node {
        struct broker_fixture f;
        struct broker_client c, kafka;
        uint64_t first; /* the id of partition 0 */
        uint64_t depth, next[PARTITIONS];
        struct io_ops ops;
};

struct limits {
        uint32_t min_bytes, max_bytes, partition_bytes;
};

static const struct limits defaults = { 1, 50 * MEGABYTE, MEGABYTE };
static usec_t rtt_usec;
static uint64_t n_prefetched_bytes, n_blocks, n_disk_bytes;
static bool is_on_disk;

static struct io_segments fake_segments(_unused_ struct io_stream *s) {
        return (struct io_segments){ .rtt_usec = rtt_usec };
}

static uint64_t fake_disk_bytes(_unused_ struct io *io) {
        return n_disk_bytes += is_on_disk;
}

static void count_prefetch(_unused_ struct io_file *f, uint64_t pos, size_t n) {
        n_prefetched_bytes += n;
        if (pos % HUGE_PAGE_BYTES == 0 && n % HUGE_PAGE_BYTES == 0)
                n_blocks += n / HUGE_PAGE_BYTES;
}

static void begin(struct node *n, unsigned depth, size_t value_bytes) {
        struct sim_disk_speed speed = sim_disk_speed_default;

        *n = (struct node){ .depth = depth };
        rtt_usec = n_prefetched_bytes = 0;
        is_on_disk = false;
        broker_fixture_init(&n->f, 1);
        n->f.config.segment_bytes = 16 * MEGABYTE;
        sim_world_net(n->f.world)->config =
                (struct sim_net_config){ .latency_min_usec = 10,
                                         .latency_max_usec = 10,
                                         .window_bytes = (size_t) 4 * MEGABYTE };
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
        n->first = broker_client_topic(&n->c, "t", PARTITIONS);
        for (unsigned k = 0; k < depth; k++) {
                struct broker_produce p[PARTITIONS];

                for (unsigned i = 0; i < PARTITIONS; i++)
                        p[i] = (struct broker_produce){ n->first + i,
                                                        broker_batch(-1, -1, -1, 1, value_bytes) };
                broker_reply_free(broker_client_wait(
                        &n->c,
                        broker_client_send_produce(&n->c, p, PARTITIONS, /* atomic= */ false)));
        }
        speed.read_min = speed.read_max = 100;
        sim_process_set_speed(n->f.process, &speed);
        broker_client_dial(&n->kafka, &n->f);
        n->kafka.is_raw = true;

        n->ops = *n->f.broker->io->ops;
        n->ops.segments = fake_segments;
        n->ops.disk_bytes = fake_disk_bytes;
        n->ops.prefetch = count_prefetch;
        n->f.broker->io->ops = &n->ops;
}

static void end(struct node *n) {
        broker_fixture_run(&n->f, 3 * USEC_PER_SEC);
        ASSERT_EQ(n->f.broker->fetches.used_bytes, 0);
        broker_client_end(&n->kafka);
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

static void put(struct byte_writer *w, uint64_t value, size_t n_bytes) {
        while (n_bytes-- > 0)
                byte_writer_u8(w, (uint8_t) (value >> 8 * n_bytes));
}

static uint64_t get(struct byte_reader *r, size_t n_bytes) {
        uint64_t value = 0;

        while (n_bytes-- > 0)
                value = value << 8 | byte_reader_u8(r);
        return value;
}

/* Sends version 4 of Fetch, and waits for the response. */
static void exchange(struct node *n, struct limits limits) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const usec_t deadline_usec = sim_world_now(n->f.world) + BROKER_FIXTURE_WAIT_USEC;

        put(&w, 0, 4);
        put(&w, 0x00010004, 4);
        put(&w, 0, 4 + 2);      /* the correlation and the client id */
        put(&w, UINT32_MAX, 4); /* no replica */
        put(&w, 0, 4);          /* no waiting */
        put(&w, limits.min_bytes, 4);
        put(&w, limits.max_bytes, 4);
        put(&w, 1, 1 + 4); /* read_uncommitted, and one topic */
        put(&w, 1, 2);
        put(&w, 't', 1);
        put(&w, PARTITIONS, 4);
        for (unsigned k = 0; k < PARTITIONS; k++) {
                put(&w, k, 4);
                put(&w, n->next[k], 8);
                put(&w, limits.partition_bytes, 4);
        }
        be32_store(w.data, (uint32_t) w.size - 4);

        n->kafka.n_raw = 0;
        broker_client_bytes(&n->kafka, w.data, w.size);
        while (n->kafka.n_raw < 4 || n->kafka.n_raw < 4 + be32_load(n->kafka.raw)) {
                ASSERT_LT(sim_world_now(n->f.world), deadline_usec);
                broker_fixture_run(&n->f, 100);
        }
}

/* Fetches all partitions, and checks the batches and the limits. Returns the bytes of the batches. */
static size_t fetch(struct node *n, struct limits limits) {
        struct byte_reader r;
        size_t n_bytes = 0, n_batches = 0;

        exchange(n, limits);
        byte_reader_init(&r, n->kafka.raw, n->kafka.n_raw);
        (void) byte_reader_take(&r, 4 + 4 + 4 + 4 + 3);
        ASSERT_EQ(get(&r, 4), PARTITIONS);
        for (unsigned i = 0; i < PARTITIONS; i++) {
                size_t size;

                ASSERT_EQ(get(&r, 4), i);
                ASSERT_EQ(get(&r, 2), 0);
                ASSERT_EQ(get(&r, 8), n->depth);
                (void) byte_reader_take(&r, 8 + 4);
                size = get(&r, 4);
                for (size_t at = 0; at < size;) {
                        const uint8_t *p = byte_reader_take(&r, 0);
                        struct batch_view v;

                        ASSERT_OK(batch_view_init(p, size - at, &v));
                        ASSERT_OK(batch_verify(&v));
                        ASSERT_EQ(v.base_offset, n->next[i]++);
                        (void) byte_reader_take(&r, v.size);
                        at += v.size;
                        n_bytes += v.size;
                        /* Only the first batch of a response may exceed the limits. */
                        ASSERT_TRUE(n_batches++ == 0 ||
                                    (at <= limits.partition_bytes && n_bytes <= limits.max_bytes));
                }
        }
        ASSERT_FALSE(r.failed);
        return n_bytes;
}

static void move_to_store(struct node *n) {
        struct shard *s = broker_find_shard(n->f.broker, 1);

        cleaner_log_entry(s->cleaner);
        broker_fixture_run(&n->f, 2 * USEC_PER_SEC);
        cleaner_flush(s->cleaner);
        broker_fixture_run(&n->f, 120 * USEC_PER_SEC);
        ASSERT_EQ(store_next_offset(shard_log_store(s->log), n->first), n->depth);
}

static bool is_sorted(const struct node *n) {
        return !shard_log_store(broker_find_shard(n->f.broker, 1)->log)->packs[0]->info.has_segment;
}

static void sort(struct node *n) {
        move_to_store(n);
        ASSERT_TRUE(is_sorted(n));
}

/* Returns the size of a response after the node has adapted to a consumer that pauses for so long. */
static size_t steady_bytes(struct node *n, struct limits limits, usec_t pause_usec) {
        size_t n_bytes = 0;

        broker_fixture_run(&n->f, 11 * USEC_PER_SEC);
        memset(n->next, 0, sizeof(n->next));
        for (size_t all_bytes = 0; all_bytes < (size_t) 50 * MEGABYTE; all_bytes += n_bytes) {
                n_bytes = fetch(n, limits);
                broker_fixture_run(&n->f, pause_usec);
        }
        return n_bytes;
}

TEST(runs_of_small_batches_respect_all_limits) {
        struct random random;
        struct node n;

        random_init(&random, 1);
        begin(&n, 800, 400);
        for (unsigned is_sorted = 0; is_sorted < 2; is_sorted++) {
                if (is_sorted)
                        sort(&n);
                for (unsigned i = 0; i < 60; i++) {
                        const struct limits limits = {
                                1,
                                1 + random_u64(&random) % (1U << (8 + i % 14)),
                                1 + random_u64(&random) % (1U << (8 + i % 11))
                        };

                        for (unsigned k = 0; k < PARTITIONS; k++)
                                n.next[k] = random_u64(&random) % (n.depth / 2);
                        ASSERT_GT(fetch(&n, limits), 0);
                        ASSERT_GT(fetch(&n,
                                        (struct limits){ 1,
                                                         limits.max_bytes,
                                                         limits.partition_bytes / 16 * 15 }),
                                  0);
                }
        }
        ASSERT_GT(n_prefetched_bytes, 0);
        end(&n);
}

TEST(the_messages_of_a_run_are_counted) {
        struct node n;
        size_t n_bytes = 0;

        begin(&n, 800, 400);
        for (unsigned i = 0; i < PARTITIONS; i++)
                while (n.next[i] < n.depth)
                        n_bytes += fetch(&n, defaults);
        ASSERT_GT(n.f.broker->n_round_reads, 0);
        MAP_FOREACH(&n.f.broker->metrics.partitions, node) {
                const struct partition_traffic *p =
                        CONTAINER_OF(node, struct partition_traffic, by_id);

                ASSERT_EQ(p->traffic.n_consumed, n.depth);
                n_bytes -= p->traffic.consumed_bytes;
        }
        ASSERT_EQ(n_bytes, 0);
        end(&n);
}

TEST(only_a_near_and_busy_consumer_of_cached_messages_gets_small_responses) {
        const size_t large_bytes = 2 * FETCH_SMALL_BYTES;
        struct node n;

        begin(&n, 60, 100000);
        ASSERT_LT(steady_bytes(&n, defaults, 1000), large_bytes);
        ASSERT_GT(steady_bytes(&n, defaults, 100 * USEC_PER_MSEC), large_bytes);
        ASSERT_GT(steady_bytes(&n, (struct limits){ 4 * MEGABYTE, 50 * MEGABYTE, MEGABYTE }, 1000),
                  (size_t) 4 * MEGABYTE);
        is_on_disk = true;
        ASSERT_GT(steady_bytes(&n, defaults, 1000), large_bytes);
        is_on_disk = false;
        rtt_usec = 2 * USEC_PER_MSEC;
        ASSERT_GT(steady_bytes(&n, defaults, 1000), large_bytes);
        end(&n);
}

TEST(large_batches_are_read_ahead) {
        struct node n;

        begin(&n, 60, 100000);
        (void) steady_bytes(&n, defaults, 1000);
        ASSERT_GT(n.f.broker->n_ahead_reads, 0);
        end(&n);
}

static uint64_t count_blocks(struct node *n) {
        n_blocks = 0;
        (void) steady_bytes(n, defaults, 1000);
        return n_blocks;
}

TEST(only_a_reader_of_most_partitions_loads_the_blocks_around_large_batches) {
        struct node n;
        uint64_t other;

        begin(&n, 9, 600000);
        ASSERT_GT(count_blocks(&n), 0);
        move_to_store(&n);
        ASSERT_FALSE(is_sorted(&n));
        ASSERT_GT(count_blocks(&n), 0);

        other = broker_client_topic(&n.c, "other", PARTITIONS);
        for (unsigned i = 0; i < PARTITIONS; i++) {
                struct broker_produce p = { other + i, broker_batch(-1, -1, -1, 1, 10) };

                broker_reply_free(broker_client_wait(
                        &n.c, broker_client_send_produce(&n.c, &p, 1, /* atomic= */ false)));
        }
        ASSERT_EQ(count_blocks(&n), 0);
        end(&n);
}

TEST(a_read_ahead_has_room_for_the_minimum_of_a_fetch) {
        const struct limits limits = { 4 * MEGABYTE, 50 * MEGABYTE, MEGABYTE };
        struct node n;

        begin(&n, 1400, 4000);
        ASSERT_GT(steady_bytes(&n, limits, 1000), limits.min_bytes);
        ASSERT_GT(n.f.broker->n_ahead_reads, 0);
        end(&n);
}
