/* SPDX-License-Identifier: Apache-2.0 */
/* Backlogs of small batches in many partitions: what reading them costs, and that the cheap paths change no result. */
#include "base/random.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/fetch-round.h"
#include "drmqd/core/shard/shard.h"
#include "log/read/row-cache.h"
#include "log/store/store.h"
#include "proto/message.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define PARTITIONS 40u
#define DEPTH 150u /* batches of each partition */
#define BATCHES ((uint64_t) PARTITIONS * DEPTH)
#define VALUE_BYTES 400u
#define FETCH_BYTES (512u << 10)

struct node {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t first; /* the id of partition 0 */
        uint64_t next[PARTITIONS];
        unsigned n_corrupt;
        uint64_t corrupt_partition, corrupt_offset, good_offset;
        int64_t times_ms[DEPTH]; /* before each entry was appended */
        struct io_ops ops;
};

static const struct io_ops *plain_ops;
static uint64_t n_read_bytes, n_reads;
static bool is_uncached;

static ssize_t counting_pread(struct io_file *f, void *p, size_t n, uint64_t pos, unsigned flags) {
        const ssize_t k = is_uncached && flags & IO_READ_NOWAIT
                                  ? -EAGAIN
                                  : plain_ops->pread(f, p, n, pos, flags);

        n_read_bytes += k > 0 ? (uint64_t) k : 0;
        n_reads++;
        return k;
}

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static struct row_cache_stats stats_of(struct node *n) {
        return row_cache_stats(n->f.broker->row_cache);
}

static void call(struct node *n, uint16_t type, const void *message) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                &n->c, broker_client_send(&n->c, type, message, NULL, 0, NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

static void purge(struct node *n, uint64_t partition_id, uint64_t offset) {
        Drmq__Proto__PurgeRequest q = DRMQ__PROTO__PURGE_REQUEST__INIT;

        q.n_partition_id = q.n_offset = 1;
        q.partition_id = &partition_id;
        q.offset = &offset;
        call(n, FRAME_PURGE, &q);
}

static void adopt(struct node *n) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;

        setting.tag = POLICY_RETENTION_MS;
        setting.value = 3600000;
        q.name = (char *) "t";
        q.n_setting = 1;
        q.setting = &settings;
        call(n, FRAME_TOPIC_ALTER, &q);
        broker_fixture_run(&n->f, 2 * USEC_PER_SEC);
        cleaner_flush(shard_of(n)->cleaner);
        broker_fixture_run(&n->f, 2 * USEC_PER_SEC);
        ASSERT_EQ(store_next_offset(shard_log_store(shard_of(n)->log), n->first), DEPTH);
        ASSERT_TRUE(shard_log_store(shard_of(n)->log)->packs[0]->info.has_segment);
}

/* The timestamp of a batch names its partition and offset, and its attributes follow from that. */
static void append_to_all(struct node *n, unsigned offset) {
        const Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        static const char value[VALUE_BYTES];
        struct produce_slice rows[PARTITIONS];
        struct slice batches[PARTITIONS];

        for (unsigned i = 0; i < PARTITIONS; i++) {
                struct builder b;

                builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
                ASSERT_OK(builder_append(
                        &b, NULL, 0, value, sizeof(value), NULL, 0, i * DEPTH + offset));
                ASSERT_OK(builder_seal(&b, &SEAL_INIT, batches + i));
                builder_done(&b);
                rows[i] = (struct produce_slice){
                        .partition_id = le64_of(n->first + i),
                        .not_before_ms = le64_of((uint64_t) (i % 3) << 30 | offset),
                        .expires_at_ms = le64_of(i % 7 == 0 ? 0 : (UINT64_C(1) << 42) + i),
                        .batch_bytes = le32_of((uint32_t) batches[i].size),
                        .priority = (uint8_t) (i % 4),
                };
        }
        broker_reply_free(broker_client_wait(
                &n->c,
                broker_client_send(
                        &n->c, FRAME_PRODUCE, &q, rows, sizeof(rows), batches, PARTITIONS)));
        for (unsigned i = 0; i < PARTITIONS; i++)
                slice_done(batches + i);
}

static void begin(struct node *n, bool is_adopted, size_t cache_bytes) {
        struct io *files;

        *n = (struct node){};
        broker_fixture_init(&n->f, 1);
        n->f.config.scrub_interval_usec = 0; /* its reads would be counted */
        n->f.config.sorts_log = false;
        n->f.config.row_cache_bytes = cache_bytes ?: 4 << 20;
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
        n->first = broker_client_topic(&n->c, "t", PARTITIONS);
        for (unsigned i = 0; i < DEPTH; i++) {
                broker_fixture_run(&n->f, 2 * USEC_PER_MSEC);
                n->times_ms[i] = shard_now_ms(shard_of(n));
                append_to_all(n, i);
        }
        broker_fixture_run(&n->f, USEC_PER_SEC);
        if (is_adopted)
                adopt(n);

        files = sim_disk_io(n->f.disk);
        plain_ops = files->ops;
        n->ops = *plain_ops;
        n->ops.pread = counting_pread;
        files->ops = &n->ops;
        n_read_bytes = n_reads = 0;
}

static void end(struct node *n) {
        broker_fixture_run(&n->f, 3 * ROW_CACHE_IDLE_USEC);
        ASSERT_EQ(stats_of(n).used_bytes, 0);
        ASSERT_EQ(n->f.broker->fetches.used_bytes, 0);
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

static void check_batch(struct node *n, const struct fetch_slice *row, const uint8_t *batch) {
        const uint64_t i = le64_get(row->partition_id) - n->first, offset = n->next[i]++;
        struct batch_view v;

        ASSERT_EQ(batch_view_init(batch, le32_get(row->batch_bytes), &v), 0);
        ASSERT_OK(batch_verify(&v));
        ASSERT_EQ(v.base_offset, offset);
        ASSERT_EQ(v.leader_epoch, le64_get(row->term));
        ASSERT_EQ(v.max_timestamp_ms, i * DEPTH + offset);
        ASSERT_EQ(le64_get(row->base_offset), offset);
        ASSERT_EQ(le64_get(row->not_before_ms), i % 3 << 30 | offset);
        ASSERT_EQ(le64_get(row->expires_at_ms), i % 7 == 0 ? 0 : (UINT64_C(1) << 42) + i);
        ASSERT_EQ(row->priority, i % 4);
}

/* Fetches the partitions from @from to before @to, always in the same order. Returns the number of batches and errors. */
static size_t fetch(struct node *n, unsigned from, unsigned to, uint32_t max_bytes) {
        Drmq__Proto__FetchRequest q = DRMQ__PROTO__FETCH_REQUEST__INIT;
        _cleanup_(message_freep) Drmq__Proto__FetchResponse *response = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct fetch_want wants[PARTITIONS];
        const struct fetch_slice *rows;
        size_t count = 0;

        for (unsigned i = from; i < to; i++)
                wants[i] = (struct fetch_want){ .partition_id = le64_of(n->first + i),
                                                .offset = le64_of(n->next[i]) };
        q.max_bytes = max_bytes;
        r = broker_client_wait(&n->c,
                               broker_client_send(&n->c,
                                                  FRAME_FETCH,
                                                  &q,
                                                  wants + from,
                                                  (to - from) * sizeof(*wants),
                                                  NULL,
                                                  0));
        rows = (const void *) r->frame.table.data;
        for (size_t at = 0; at < r->frame.body.size; at += le32_get(rows[count++].batch_bytes)) {
                ASSERT_TRUE(count == 0 || le64_get(rows[count - 1].partition_id) <=
                                                  le64_get(rows[count].partition_id));
                check_batch(n, rows + count, r->frame.body.data + at);
        }

        response = broker_reply_message(r, FRAME_FETCH);
        for (size_t i = 0; i < response->n_partition; i++) {
                const Drmq__Proto__FetchPartition *p = response->partition[i];

                if (!p->error || p->error->code == DRMQ_ERROR_OFFSET_OUT_OF_RANGE)
                        continue;
                ASSERT_EQ(p->error->code, DRMQ_ERROR_DAMAGED);
                n->n_corrupt++;
                n->corrupt_partition = p->partition_id - n->first;
                n->corrupt_offset = n->next[n->corrupt_partition];
                n->good_offset = n->next[n->corrupt_partition] = p->next_good_offset;
                count++;
        }
        return count;
}

static void read_to_end(struct node *n, unsigned from, unsigned to, uint32_t max_bytes) {
        for (unsigned i = from; i < to; i++)
                while (n->next[i] < DEPTH)
                        ASSERT_GT(fetch(n, from, to, max_bytes), 0);
}

TEST(all_partitions_share_their_reads) {
        for (unsigned is_adopted = 0; is_adopted < 2; is_adopted++) {
                struct node n;

                begin(&n, is_adopted, 0);
                read_to_end(&n, 0, PARTITIONS, FETCH_BYTES);
                ASSERT_LT(n_read_bytes, 5 * BATCHES * VALUE_BYTES);
                /* The first partitions use the index, until that has proved wasteful. */
                memset(n.next, 0, sizeof(n.next));
                n_reads = 0;
                read_to_end(&n, 0, PARTITIONS, FETCH_BYTES);
                ASSERT_LT(n_reads, BATCHES / 4);
                ASSERT_GT(n.f.broker->n_ahead_reads, PARTITIONS);
                end(&n);
        }
}

TEST(only_a_second_reader_causes_a_scan) {
        struct node n;

        begin(&n, /* is_adopted= */ false, 0);
        read_to_end(&n, 0, 1, 4096);
        ASSERT_EQ(stats_of(&n).scanned_bytes, 0);
        read_to_end(&n, 1, 2, 4096);
        n_read_bytes = 0;
        read_to_end(&n, 2, 3, 4096);
        ASSERT_LT(n_read_bytes, (uint64_t) 2 * DEPTH * VALUE_BYTES);
        end(&n);
}

/* Jobs with their own delays are read like this. */
TEST(single_batches_in_random_order_cost_little) {
        for (unsigned is_adopted = 0; is_adopted < 2; is_adopted++) {
                struct node n;

                begin(&n, is_adopted, 0);
                for (uint64_t k = 0; k < BATCHES; k++) {
                        const uint64_t number = k * 2467 % BATCHES, offset = number % DEPTH;
                        struct log_read *read;

                        ASSERT_OK(shard_log_read(shard_of(&n)->log,
                                                 n.first + number / DEPTH,
                                                 offset,
                                                 offset + 1,
                                                 FETCH_BYTES,
                                                 NULL,
                                                 &read));
                        ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
                        log_read_free(read);
                        while (row_cache_is_scanning(n.f.broker->row_cache))
                                broker_fixture_run(&n.f, USEC_PER_MSEC);
                }
                ASSERT_LT(n_read_bytes, 4 * BATCHES * VALUE_BYTES);
                end(&n);
        }
}

TEST(random_fetches_are_right_with_a_cache_of_any_size) {
        for (unsigned seed = 0; seed < 4; seed++) {
                const size_t limit = (size_t) 16384 << 2 * seed;
                struct random random;
                struct node n;

                random_init(&random, seed);
                begin(&n, /* is_adopted= */ false, limit);
                for (unsigned k = 0; k < 100; k++) {
                        const unsigned from = random_u64(&random) % PARTITIONS;

                        n.next[from] = random_u64(&random) % DEPTH;
                        ASSERT_GT(fetch(&n,
                                        from,
                                        from + 1 + random_u64(&random) % (PARTITIONS - from),
                                        1U << random_u64(&random) % 19),
                                  0);
                        ASSERT_LE(stats_of(&n).used_bytes, limit);
                }
                ASSERT_GT(stats_of(&n).n_served_rows, 0);
                end(&n);
        }
}

TEST(searches_by_time_share_their_work) {
        struct node n;

        begin(&n, /* is_adopted= */ false, 0);
        for (unsigned offset = 0; offset < DEPTH; offset++)
                for (unsigned i = 0; i < PARTITIONS; i += 4) {
                        enum drmq_error error;

                        ASSERT_EQ(broker_client_offset(&n.c,
                                                       n.first + i,
                                                       DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME,
                                                       n.times_ms[offset],
                                                       &error),
                                  offset);
                }
        ASSERT_LT(n_read_bytes, 5 * BATCHES * VALUE_BYTES);
        end(&n);
}

/* Flips a bit of the batch at offset 20 of partition 7, which is in the first file. */
static void corrupt(struct node *n, bool is_adopted, size_t at) {
        struct shard_log *l = shard_of(n)->log;
        const char *path = is_adopted ? shard_log_store(l)->packs[0]->data_path
                                      : BROKER_FIXTURE_DIR "/shard-1/00000000000000000001.log";
        _cleanup_(log_read_freep) struct log_read *read = NULL;
        static uint8_t file[1 << 20];
        const uint8_t *found;
        size_t n_slices;

        ASSERT_OK(shard_log_read(l, n->first + 7, 20, 21, 1, NULL, &read));
        ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
        ASSERT_GT(sim_disk_peek(n->f.disk, path, file, sizeof(file), 0), 0);
        found = memmem(file,
                       sizeof(file),
                       log_read_slices(read, &n_slices)->batch.data,
                       BATCH_HEADER_BYTES);
        ASSERT_NOT_NULL(found);
        ASSERT_OK(sim_disk_flip_bit(n->f.disk, path, (uint64_t) (found - file) + at, 1));
}

TEST(corruption_is_reported_for_exactly_its_offsets) {
        /* The base offset and the epoch are outside the batch's own checksum. The others are its last offset and its value. */
        static const struct {
                size_t at;
                bool is_adopted, is_cached;
        } cases[] = { { 7, false, true },   { 15, false, true },  { 26, false, true },
                      { 300, false, true }, { 24, false, false }, { 300, false, false },
                      { 15, true, false },  { 300, true, false } };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct node n;

                begin(&n, cases[i].is_adopted, 0);
                if (cases[i].is_cached)
                        read_to_end(&n, 0, PARTITIONS, FETCH_BYTES);
                corrupt(&n, cases[i].is_adopted, cases[i].at);
                memset(n.next, 0, sizeof(n.next));
                read_to_end(&n, 0, PARTITIONS, FETCH_BYTES);
                ASSERT_EQ(n.n_corrupt, 1);
                ASSERT_EQ(n.corrupt_partition, 7);
                ASSERT_EQ(n.corrupt_offset, 20);
                ASSERT_EQ(n.good_offset, 21);
                ASSERT_GT(n.f.broker->n_round_reads, 0);
                end(&n);
        }
}

TEST(purged_messages_are_not_served_from_a_read_ahead) {
        struct node n;
        uint64_t offset;

        begin(&n, /* is_adopted= */ true, 0);
        fetch(&n, 0, PARTITIONS, FETCH_BYTES);
        offset = n.next[5];
        purge(&n, n.first + 5, DEPTH);
        fetch(&n, 0, PARTITIONS, FETCH_BYTES);
        ASSERT_GT(n.f.broker->n_ahead_reads, 0);
        ASSERT_EQ(n.next[5], offset);
        end(&n);
}

TEST(a_slow_client_holds_no_read_ahead) {
        struct node n;

        begin(&n, /* is_adopted= */ true, 0);
        fetch(&n, 0, PARTITIONS, FETCH_BYTES);
        ASSERT_GT(n.f.broker->fetches.used_bytes, 0);
        broker_fixture_run(&n.f, 2 * READ_AHEAD_USEC);
        ASSERT_EQ(n.f.broker->fetches.used_bytes, 0);
        fetch(&n, 0, PARTITIONS, FETCH_BYTES);
        ASSERT_EQ(n.f.broker->fetches.used_bytes, 0);
        end(&n);
}

TEST(on_a_slow_disk_a_fetch_responds_early_and_starves_no_partition) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct node n;

        begin(&n, /* is_adopted= */ false, /* cache_bytes= */ 1);
        slow.read_min = slow.read_max = USEC_PER_SEC;
        sim_process_set_speed(n.f.process, &slow);
        is_uncached = true;
        for (unsigned i = 0; i < PARTITIONS; i++) {
                const usec_t begun = sim_world_now(n.f.world);

                /* The earlier partitions always have more to read. */
                memset(n.next, 0, sizeof(n.next));
                fetch(&n, 0, PARTITIONS, FETCH_BYTES);
                ASSERT_GT(n.next[i], 0);
                ASSERT_LT(sim_world_now(n.f.world) - begun, 3 * USEC_PER_SEC);
        }
        is_uncached = false;
        end(&n);
}
