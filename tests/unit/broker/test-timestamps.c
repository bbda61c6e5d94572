/* SPDX-License-Identifier: Apache-2.0 */
/* Searches by timestamp in many partitions: their results, and the work that they share. */
#include "base/random.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/timestamp-spans.h"
#include "drmqd/core/shard/shard.h"
#include "log/store/store.h"
#include "proto/message.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define PARTITIONS 20u
#define MESSAGES 180u /* of each partition */
#define BATCH_MESSAGES 3u
#define VALUE_BYTES 1000u
#define ALL_BYTES ((uint64_t) PARTITIONS * MESSAGES * VALUE_BYTES)
#define QUERIES_MAX 600u
#define HIGHEST INT64_MAX

struct node {
        struct broker_fixture f;
        struct broker_client c;
        struct random random;
        uint64_t first;                         /* the id of partition 0 */
        int64_t times_ms[PARTITIONS][MESSAGES]; /* -1: the message is gone */
        unsigned n_messages;
        struct io_ops ops;
};

static const struct io_ops *plain_ops;
static uint64_t n_read_bytes;

static ssize_t counting_pread(struct io_file *f, void *p, size_t n, uint64_t pos, unsigned flags) {
        const ssize_t k = plain_ops->pread(f, p, n, pos, flags);

        n_read_bytes += k > 0 ? (uint64_t) k : 0;
        return k;
}

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static void call(struct node *n, uint16_t type, const void *message) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                &n->c, broker_client_send(&n->c, type, message, NULL, 0, NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

/* The timestamps mostly ascend, and every other partition is compressed. */
static struct slice make_batch(struct node *n, unsigned partition) {
        struct batch_seal seal = SEAL_INIT;
        uint8_t value[VALUE_BYTES];
        struct slice batch;
        struct builder b;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (unsigned i = n->n_messages; i < n->n_messages + BATCH_MESSAGES; i++) {
                const uint64_t x = random_u64(&n->random);

                for (size_t k = 0; k < sizeof(value); k++)
                        value[k] = k % 10 == 0 || k > 900 ? 0 : (uint8_t) random_u64(&n->random);
                n->times_ms[partition][i] =
                        (int64_t) (10 * (uint64_t) i + x / 64 % (x % 64 == 0 ? 2000 : 25));
                ASSERT_OK(builder_append(
                        &b, NULL, 0, value, sizeof(value), NULL, 0, n->times_ms[partition][i]));
        }
        seal.codec = partition % 2 ? CODEC_LZ4 : CODEC_NONE;
        seal.level = CODEC_LEVEL_DEFAULT;
        ASSERT_OK(builder_seal(&b, &seal, &batch));
        builder_done(&b);
        return batch;
}

static void append(struct node *n, unsigned n_messages, int64_t expires_at_ms) {
        const Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;

        for (; n->n_messages < n_messages; n->n_messages += BATCH_MESSAGES) {
                struct produce_slice rows[PARTITIONS];
                struct slice batches[PARTITIONS];

                for (unsigned i = 0; i < PARTITIONS; i++) {
                        batches[i] = make_batch(n, i);
                        rows[i] = (struct produce_slice){
                                .partition_id = le64_of(n->first + i),
                                .expires_at_ms = le64_of((uint64_t) expires_at_ms),
                                .batch_bytes = le32_of((uint32_t) batches[i].size),
                        };
                }
                broker_reply_free(broker_client_wait(&n->c,
                                                     broker_client_send(&n->c,
                                                                        FRAME_PRODUCE,
                                                                        &q,
                                                                        rows,
                                                                        sizeof(rows),
                                                                        batches,
                                                                        PARTITIONS)));
                for (unsigned i = 0; i < PARTITIONS; i++)
                        slice_done(batches + i);
        }
}

static void begin(struct node *n, uint64_t seed) {
        struct io *files;

        *n = (struct node){};
        random_init(&n->random, seed);
        broker_fixture_init(&n->f, seed);
        n->f.config.scrub_interval_usec = 0; /* its reads would be counted */
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
        n->first = broker_client_topic(&n->c, "t", PARTITIONS);

        files = sim_disk_io(n->f.disk);
        plain_ops = files->ops;
        n->ops = *plain_ops;
        n->ops.pread = counting_pread;
        files->ops = &n->ops;
}

static void end(struct node *n) {
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

static void move_to_store(struct node *n) {
        cleaner_log_entry(shard_of(n)->cleaner);
        broker_fixture_run(&n->f, 2 * USEC_PER_SEC);
        cleaner_flush(shard_of(n)->cleaner);
        broker_fixture_run(&n->f, 3 * USEC_PER_SEC);
        ASSERT_EQ(store_next_offset(shard_log_store(shard_of(n)->log), n->first), n->n_messages);
}

static void purge(struct node *n, unsigned partition, uint64_t offset) {
        Drmq__Proto__PurgeRequest q = DRMQ__PROTO__PURGE_REQUEST__INIT;
        uint64_t id = n->first + partition;

        q.n_partition_id = q.n_offset = 1;
        q.partition_id = &id;
        q.offset = &offset;
        call(n, FRAME_PURGE, &q);
        for (size_t i = 0; i < offset; i++)
                n->times_ms[partition][i] = -1;
}

static uint64_t expected_offset(const struct node *n, unsigned partition, int64_t time_ms) {
        const int64_t *times_ms = n->times_ms[partition];
        uint64_t found = 0;

        for (uint64_t i = 0; i < n->n_messages; i++) {
                if (times_ms[i] >= time_ms)
                        return i;
                found = times_ms[i] > times_ms[found] ? i : found;
        }
        return time_ms == HIGHEST ? found : n->n_messages;
}

/* Searches the partitions in turn, with one request. Returns the set of those that have failed. */
static uint32_t search(struct node *n, const int64_t *times_ms, size_t n_queries) {
        Drmq__Proto__OffsetQuery queries[QUERIES_MAX], *pointers[QUERIES_MAX];
        Drmq__Proto__OffsetsRequest q = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        _cleanup_(message_freep) Drmq__Proto__OffsetsResponse *m = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        uint32_t failed = 0;

        for (size_t i = 0; i < n_queries; i++) {
                drmq__proto__offset_query__init(pointers[i] = queries + i);
                queries[i].partition_id = n->first + i % PARTITIONS;
                queries[i].time_ms = times_ms[i];
                /* A negative time stands for a search by append time, which finds the first message. */
                queries[i].kind = times_ms[i] < 0 ? DRMQ__PROTO__OFFSET_KIND__OFFSET_TIME
                                  : times_ms[i] == HIGHEST
                                          ? DRMQ__PROTO__OFFSET_KIND__OFFSET_MAX_TIMESTAMP
                                          : DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP;
        }
        q.query = pointers;
        q.n_query = n_queries;
        r = broker_client_wait(&n->c,
                               broker_client_send(&n->c, FRAME_OFFSETS, &q, NULL, 0, NULL, 0));
        m = broker_reply_message(r, FRAME_OFFSETS);
        ASSERT_EQ(m->n_answer, n_queries);
        for (size_t i = 0; i < n_queries; i++) {
                const unsigned partition = i % PARTITIONS;

                ASSERT_EQ(m->answer[i]->partition_id, n->first + partition);
                if (m->answer[i]->error)
                        failed |= 1U << partition;
                else
                        ASSERT_EQ(m->answer[i]->offset,
                                  expected_offset(n, partition, MAX(times_ms[i], INT64_C(0))));
        }
        return failed;
}

static uint32_t search_all(struct node *n, int64_t time_ms) {
        int64_t times_ms[PARTITIONS];

        for (size_t i = 0; i < PARTITIONS; i++)
                times_ms[i] = time_ms;
        return search(n, times_ms, PARTITIONS);
}

static void search_randomly(struct node *n) {
        const size_t n_queries = 1 + random_u64(&n->random) % QUERIES_MAX;
        int64_t times_ms[QUERIES_MAX];

        for (size_t i = 0; i < n_queries; i++) {
                const uint64_t x = random_u64(&n->random);

                times_ms[i] = x % 16 == 0 ? HIGHEST : x % 16 == 1 ? -1 : (int64_t) (x / 16 % 2500);
        }
        ASSERT_EQ(search(n, times_ms, n_queries), 0);
}

TEST(all_partitions_share_one_pass_and_later_searches_need_none) {
        struct node n;

        begin(&n, 1);
        append(&n, MESSAGES, 0);
        broker_fixture_run(&n.f, USEC_PER_SEC);
        n_read_bytes = 0;
        ASSERT_EQ(search_all(&n, 1790), 0);
        ASSERT_LT(n_read_bytes, ALL_BYTES / 2 * 3);
        n_read_bytes = 0;
        ASSERT_EQ(search_all(&n, 1700), 0);
        ASSERT_LT(n_read_bytes, ALL_BYTES / 4);
        end(&n);
}

TEST(searches_are_right_while_the_log_grows_moves_and_is_purged) {
        for (uint64_t seed = 1; seed <= 3; seed++) {
                struct node n;

                begin(&n, seed);
                for (unsigned i = 1; i <= 4; i++) {
                        append(&n, MESSAGES / 4 * i, 0);
                        search_randomly(&n);
                        if (i == seed)
                                move_to_store(&n);
                        purge(&n, i, 1 + random_u64(&n.random) % (n.n_messages - 1));
                        search_randomly(&n);
                }
                end(&n);
        }
}

TEST(the_highest_timestamp_is_not_that_of_an_expired_message) {
        struct node n;

        begin(&n, 1);
        append(&n, MESSAGES / 2, 0);
        append(&n, MESSAGES, shard_now_ms(shard_of(&n)) + 60000);
        ASSERT_EQ(search_all(&n, HIGHEST), 0);
        broker_fixture_run(&n.f, 70 * USEC_PER_SEC);
        n.n_messages = MESSAGES / 2;
        ASSERT_EQ(search_all(&n, HIGHEST), 0);
        end(&n);
}

TEST(the_highest_timestamp_is_not_that_of_a_purged_message_in_the_first_batch) {
        for (unsigned is_stored = 0; is_stored <= 1; is_stored++) {
                unsigned n_purged_highest = 0;
                struct node n;

                begin(&n, 1);
                append(&n, BATCH_MESSAGES, 0);
                if (is_stored)
                        move_to_store(&n);
                for (unsigned i = 0; i < PARTITIONS; i++) {
                        n_purged_highest += expected_offset(&n, i, HIGHEST) < BATCH_MESSAGES - 1;
                        purge(&n, i, BATCH_MESSAGES - 1);
                }
                ASSERT_GT(n_purged_highest, 0u);
                ASSERT_EQ(search_all(&n, HIGHEST), 0);
                end(&n);
        }
}

TEST(the_highest_timestamp_is_not_that_of_a_later_or_a_compacted_message) {
        const struct timestamp_span later = { .first = 0, .end = MESSAGES + 1, .highest_ms = 9000 };
        const struct timestamp_span compacted = { .first = 0, .end = MESSAGES, .highest_ms = 9000 };
        struct node n;

        begin(&n, 1);
        append(&n, MESSAGES, 0);
        spans_add(n.f.broker, n.first, &later, 0);
        spans_add(n.f.broker, n.first + 1, &compacted, 0);
        ASSERT_EQ(search_all(&n, HIGHEST), 0);
        end(&n);
}

TEST(repeated_scans_do_not_leave_short_spans) {
        struct node n;
        size_t n_spans = 0;

        begin(&n, 1);
        for (unsigned i = BATCH_MESSAGES; i <= MESSAGES; i += BATCH_MESSAGES) {
                append(&n, i, 0);
                ASSERT_EQ(search_all(&n, 5000), 0);
        }
        for (const struct timestamp_span *s = spans_find(n.f.broker, n.first, 0); s;
             s = spans_next(s))
                n_spans++;
        ASSERT_GT(n_spans, 0);
        ASSERT_LT(n_spans, MESSAGES / BATCH_MESSAGES / 2);
        end(&n);
}

TEST(at_their_limit_the_spans_are_kept_for_a_minute_and_searches_stay_right) {
        const struct timestamp_span span = { .first = 0, .end = 1 };
        uint64_t first_id, id;
        struct node n;

        begin(&n, 1);
        append(&n, MESSAGES, 0);
        first_id = id = n.first + PARTITIONS;
        do {
                ASSERT_LT(id - first_id, 1000000);
                spans_add(n.f.broker, id, &span, 0);
        } while (spans_find(n.f.broker, id++, 0));
        search_randomly(&n);
        ASSERT_NOT_NULL(spans_find(n.f.broker, first_id, 0));

        broker_fixture_run(&n.f, USEC_PER_MINUTE);
        search_randomly(&n);
        ASSERT_NULL(spans_find(n.f.broker, first_id, 0));
        ASSERT_NOT_NULL(spans_find(n.f.broker, n.first, 0));
        end(&n);
}

TEST(a_small_topic_does_not_scan_the_log_of_a_large_one) {
        struct node n;
        uint64_t large;

        begin(&n, 1);
        large = broker_client_topic(&n.c, "large", 1);
        for (unsigned i = 0; i < 100; i++)
                (void) broker_client_produce(&n.c, large, 1, 100000);
        append(&n, BATCH_MESSAGES, 0);
        n_read_bytes = 0;
        ASSERT_EQ(search_all(&n, 0), 0);
        ASSERT_LT(n_read_bytes, (uint64_t) 4 << 20);
        end(&n);
}

TEST(a_corrupt_batch_fails_only_its_own_search) {
        const char *path = BROKER_FIXTURE_DIR "/shard-1/00000000000000000001.log";
        _cleanup_(log_read_freep) struct log_read *read = NULL;
        static uint8_t file[1 << 20];
        const uint8_t *found;
        struct node n;
        size_t n_slices;

        begin(&n, 1);
        append(&n, MESSAGES, 0);
        ASSERT_OK(shard_log_read(shard_of(&n)->log, n.first + 6, 3, 4, 1, NULL, &read));
        ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
        ASSERT_GT(sim_disk_peek(n.f.disk, path, file, sizeof(file), 0), 0);
        found = memmem(file,
                       sizeof(file),
                       log_read_slices(read, &n_slices)->batch.data,
                       BATCH_HEADER_BYTES);
        read = log_read_free(read);
        ASSERT_NOT_NULL(found);
        ASSERT_OK(sim_disk_flip_bit(n.f.disk, path, (uint64_t) (found - file) + 500, 1));

        ASSERT_EQ(search_all(&n, 5000), 1U << 6);
        end(&n);
}
