/* SPDX-License-Identifier: Apache-2.0 */
/* Key compaction in a whole broker, with a crash at each of its operations, and the parts that it is made of. */
#include "base/crc32c.h"
#include "batch/filter.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/cleaner/compactor.h"
#include "log/store/key-map.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define WITHIN_USEC (2 * USEC_PER_SEC)
#define SETTLE_USEC (15 * USEC_PER_SEC)
#define TEXT_BYTES 64u

struct node {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id;
};

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static struct compactor_status status_of(struct node *n) {
        struct compactor_status status;

        compactor_status(cleaner_compactor(shard_of(n)->cleaner), &status);
        return status;
}

static void start(struct node *n) {
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
}

static void set(struct node *n, enum policy_setting tag, uint64_t value) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        setting.tag = tag;
        setting.value = value;
        q.name = (char *) "t";
        q.n_setting = 1;
        q.setting = &settings;
        r = broker_client_wait(&n->c,
                               broker_client_send(&n->c, FRAME_TOPIC_ALTER, &q, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

static void begin(struct node *n, uint64_t seed, uint64_t map_bytes) {
        broker_fixture_init(&n->f, seed);
        n->f.config.clean_within_usec = WITHIN_USEC;
        n->f.config.compact_memory_bytes = map_bytes;
        n->f.config.scrub_interval_usec = 0;
        n->f.config.verify_compressed = false;
        start(n);
        n->id = broker_client_topic(&n->c, "t", 1);
        set(n, POLICY_RETENTION_MS, RETENTION_FOREVER);
}

static void end(struct node *n) {
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

static void enable(struct node *n) {
        set(n, POLICY_CLEANUP, CLEANUP_COMPACT);
        set(n, POLICY_TOMBSTONE_MS, 1000);
}

/* Each letter is a message with that key. A capital is the tombstone of the small letter. */
static struct slice batch_of(const char *letters, const struct batch_seal *seal) {
        static const uint8_t value[100];
        struct builder b;
        struct slice batch;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (const char *p = letters; *p; p++) {
                const char key = (char) (*p < 'a' ? *p - 'A' + 'a' : *p);

                ASSERT_OK(builder_append(&b,
                                         &key,
                                         1,
                                         key == *p ? value : NULL,
                                         key == *p ? sizeof(value) : 0,
                                         NULL,
                                         0,
                                         p - letters));
        }
        ASSERT_OK(builder_seal(&b, seal, &batch));
        builder_done(&b);
        return batch;
}

/* Sends a batch, and gives it a pack of its own. */
static void add_pack(struct node *n, struct slice batch) {
        ASSERT_EQ(broker_client_try(&n->c, n->id, batch, NULL), DRMQ_ERROR_NONE);
        cleaner_flush(shard_of(n)->cleaner);
        broker_fixture_run(&n->f, USEC_PER_SEC / 2);
}

/* Writes the letters at their offsets, '.' for a gap, and '?' for a batch that cannot be decoded. */
static void describe(const struct batch_view *v, char *text) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        const int r = batch_iterator_init_checked(&it, v, NULL);
        struct record record;

        ASSERT_OK(batch_verify(v));
        ASSERT_LT(batch_next_offset(v), TEXT_BYTES);
        memset(text + v->base_offset, r < 0 ? '?' : '.', (size_t) v->last_offset_delta + 1);
        text[batch_next_offset(v)] = 0;
        while (r >= 0 && batch_iterator_next(&it, &record) > 0)
                text[record.offset] =
                        (char) (record.value ? record.key[0] : record.key[0] - 'a' + 'A');
}

static const char *contents(struct node *n) {
        static char text[TEXT_BYTES];

        for (text[0] = 0;;) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &n->c, broker_client_send_fetch(&n->c, n->id, strlen(text), 0, 1));
                struct batch_view v;

                if (r->frame.body.size == 0)
                        return text;
                ASSERT_OK(batch_view_init(r->frame.body.data, r->frame.body.size, &v));
                describe(&v, text);
        }
}

static bool crash_once(uint64_t op, bool power_cut) {
        static const char sent[] = "abc"
                                   "aBd"
                                   "eaD",
                          kept[] = "..c"
                                   "..."
                                   "eaD";
        const char *text;
        struct node n;
        bool has_crashed;

        /* The map holds four of the five keys, so there are two passes. */
        begin(&n, op, 16 * 8 + 4 * 9);
        add_pack(&n, batch_of("abc", &SEAL_INIT));
        add_pack(&n, batch_of("aBd", &SEAL_INIT));
        ASSERT_EQ(broker_client_try(&n.c, n.id, batch_of("eaD", &SEAL_INIT), NULL),
                  DRMQ_ERROR_NONE);
        enable(&n);

        sim_disk_crash_at(n.f.disk, op);
        broker_fixture_run(&n.f, SETTLE_USEC);
        has_crashed = sim_disk_has_crashed(n.f.disk);
        if (!has_crashed)
                ASSERT_EQ(status_of(&n).n_passes, 3); /* and one for the tombstones */
        broker_client_end(&n.c);
        broker_fixture_end(&n.f, power_cut);

        start(&n);
        text = contents(&n);
        ASSERT_EQ(strlen(text), strlen(sent));
        for (size_t i = 0; sent[i]; i++)
                ASSERT_TRUE(text[i] == sent[i] || text[i] == kept[i]);
        ASSERT_TRUE(strchr(text, 'B') || !strchr(text, 'b'));
        ASSERT_TRUE(strchr(text, 'D') || !strchr(text, 'd'));

        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_STREQ(contents(&n), kept);
        ASSERT_EQ(n.f.n_damaged, 0);
        end(&n);
        return has_crashed;
}

TEST(a_crash_at_every_operation_loses_nothing, .timeout_sec = 120) {
        for (unsigned power_cut = 0; power_cut < 2; power_cut++) {
                uint64_t op = 1;

                while (crash_once(op, power_cut > 0))
                        op++;
                ASSERT_GT(op, 100);
        }
}

TEST(an_idempotent_producer_continues_and_the_shard_becomes_idle) {
        struct batch_seal seal = { .producer_id = 7 };
        uint64_t offset, index, n_passes, n_ops;
        struct node n;

        begin(&n, 1, 0);
        enable(&n);
        add_pack(&n, batch_of("ab", &seal));
        add_pack(&n, batch_of("ba", &SEAL_INIT));
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_STREQ(contents(&n), "..ba");

        index = shard_of(&n)->state->index;
        n_passes = status_of(&n).n_passes;
        n_ops = sim_disk_n_ops(n.f.disk);
        broker_fixture_run(&n.f, USEC_PER_HOUR);
        ASSERT_EQ(sim_disk_n_ops(n.f.disk), n_ops);
        ASSERT_EQ(shard_of(&n)->state->index, index);
        ASSERT_EQ(status_of(&n).n_passes, n_passes);

        broker_client_end(&n.c);
        broker_fixture_end(&n.f, /* power_cut= */ true);
        start(&n);
        ASSERT_EQ(broker_client_try(&n.c, n.id, batch_of("ab", &seal), &offset),
                  DRMQ_ERROR_DUPLICATE);
        ASSERT_EQ(offset, 0);
        seal.base_sequence = 2;
        ASSERT_EQ(broker_client_try(&n.c, n.id, batch_of("c", &seal), &offset), DRMQ_ERROR_NONE);
        ASSERT_STREQ(contents(&n), "..bac");
        end(&n);
}

TEST(a_tombstone_is_dropped_on_time_after_a_clock_was_ahead) {
        const int64_t year_ms = INT64_C(365) * 24 * 3600 * 1000;
        struct node n;

        begin(&n, 1, 0);
        set(&n, POLICY_CLEANUP, CLEANUP_COMPACT);
        set(&n, POLICY_TOMBSTONE_MS, 60000);
        sim_process_shift_wall(n.f.process, year_ms);
        ASSERT_EQ(broker_client_try(&n.c, n.id, batch_of("aAb", &SEAL_INIT), NULL),
                  DRMQ_ERROR_NONE);
        sim_process_shift_wall(n.f.process, -year_ms);

        broker_fixture_run(&n.f, 60 * USEC_PER_SEC);
        ASSERT_STREQ(contents(&n), ".Ab");
        /* The log's time passes at half speed until the clock has caught up with it. */
        broker_fixture_run(&n.f, 60 * USEC_PER_SEC + SETTLE_USEC);
        ASSERT_STREQ(contents(&n), "..b");
        end(&n);
}

TEST(the_last_tombstone_stays_until_a_newer_message_exists) {
        uint64_t n_ops;
        struct node n;

        begin(&n, 1, 0);
        enable(&n);
        add_pack(&n, batch_of("abcAB", &SEAL_INIT));
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_STREQ(contents(&n), "..c.B");
        n_ops = sim_disk_n_ops(n.f.disk);
        broker_fixture_run(&n.f, USEC_PER_HOUR);
        ASSERT_EQ(sim_disk_n_ops(n.f.disk), n_ops);

        broker_client_end(&n.c);
        broker_fixture_end(&n.f, /* power_cut= */ true);
        start(&n);
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_STREQ(contents(&n), "..c.B");
        ASSERT_EQ(broker_client_try(&n.c, n.id, batch_of("C", &SEAL_INIT), NULL), DRMQ_ERROR_NONE);
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_STREQ(contents(&n), ".....C");
        end(&n);
}

TEST(an_undecodable_batch_is_kept) {
        struct slice bad = batch_of("ab", &SEAL_INIT);
        struct batch_header *h = (struct batch_header *) bad.buf->data;
        struct node n;

        h->attributes = be16_of(CODEC_ZSTD);
        h->crc = be32_of(crc32c(0, bad.data + BATCH_CHECKED_FROM, bad.size - BATCH_CHECKED_FROM));
        begin(&n, 1, 0);
        ASSERT_EQ(broker_client_try(&n.c, n.id, batch_of("ab", &SEAL_INIT), NULL), DRMQ_ERROR_NONE);
        add_pack(&n, bad);
        add_pack(&n, batch_of("a", &SEAL_INIT));
        enable(&n);
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_STREQ(contents(&n), ".b??a");
        ASSERT_EQ(status_of(&n).sums.n_undecodable, 1);
        end(&n);
}

static bool is_small_letter(_unused_ void *userdata, const struct record *record) {
        return record->value;
}

TEST(a_filtered_batch_keeps_its_codec_range_and_producer) {
        for (unsigned codec = 0; codec < _CODEC_MAX; codec++) {
                const struct batch_seal seal = { .codec = (enum codec) codec,
                                                 .producer_id = 7,
                                                 .base_sequence = 5 };
                _cleanup_(slice_done) struct slice all = batch_of("AbcDeF", &seal), rest = { 0 };
                char text[TEXT_BYTES];
                struct batch_view v;

                ASSERT_OK(batch_view_init(all.data, all.size, &v));
                ASSERT_EQ(batch_filter(&v,
                                       NULL,
                                       &(struct batch_selector){ .keeps = is_small_letter },
                                       &rest),
                          1);
                ASSERT_EQ(batch_view_init(rest.data, rest.size, &v), 0);
                describe(&v, text);
                ASSERT_STREQ(text, ".bc.e.");
                ASSERT_EQ(batch_codec(&v), codec);
                ASSERT_EQ(v.producer_id, 7);
                ASSERT_EQ(batch_last_sequence(&v), 10);
                ASSERT_EQ(v.max_timestamp_ms, 4);
        }
}

/* Among this many keys, about ten pairs have the same 32-bit hash. */
TEST(the_key_map_is_exact_and_bounded) {
        _cleanup_(key_map_done) struct key_map m = { .max_bytes = 12U << 20U, .seed = 1 };
        struct key_scope first = key_map_scope(&m), second;
        uint8_t key[8] = { 0 };
        uint32_t n = 0, value;

        ASSERT_OK(key_map_put(&m, &first, key, sizeof(key), UINT32_MAX));
        second = key_map_scope(&m);
        while (key_map_put(&m, &second, key, sizeof(key), n) >= 0)
                le64_store(key, ++n);
        ASSERT_GT(n, 300000);
        ASSERT_LE(m.allocated_bytes + m.n_slots * sizeof(*m.slots), m.max_bytes);

        for (uint32_t i = 0; i < 2 * n; i++) {
                le64_store(key, i);
                ASSERT_EQ(key_map_get(&m, &second, key, sizeof(key), &value), i < n);
                ASSERT_TRUE(i >= n || value == i);
                ASSERT_EQ(key_map_get(&m, &first, key, sizeof(key), &value), i == 0);
        }
}

TEST(stores_mix_only_if_neither_lacks_a_tombstone_that_the_other_needs) {
        struct store_partition ahead = { .compacted_offset = 30, .tombstone_offset = 20 };

        ASSERT_FALSE(store_partition_may_mix(&ahead, NULL));
        ASSERT_FALSE(store_partition_may_mix(&(struct store_partition){ .compacted_offset = 19 },
                                             &ahead));
        ASSERT_TRUE(store_partition_may_mix(&ahead,
                                            &(struct store_partition){ .compacted_offset = 20 }));
        store_partition_mix(&ahead, &(struct store_partition){ .compacted_offset = 20 });
        ASSERT_EQ(ahead.compacted_offset, 20);
        ASSERT_EQ(ahead.tombstone_offset, 20);
}
