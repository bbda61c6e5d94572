/* SPDX-License-Identifier: Apache-2.0 */
/* Compaction, retention, searches and a full disk in partitions that have transactions. */
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/cleaner/compactor.h"
#include "log/store/cold-marker.h"
#include "proto/message.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/world/bucket.h"

#define SETTLE_USEC (15 * USEC_PER_SEC)
#define TEXT_BYTES 128u
#define OP(name) DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##name
#define KIND(name) DRMQ__PROTO__OFFSET_KIND__OFFSET_##name

struct node {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t id;
        Drmq__Proto__ProducerTransaction producer;
        int32_t sequence;
        size_t value_bytes;
        bool keeps_epoch;
};

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static const struct partition *partition_of(struct node *n) {
        return state_partition(shard_of(n)->state, n->id);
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

static void request(struct node *n, Drmq__Proto__TransactionOp op) {
        Drmq__Proto__TransactionRequest q = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        _cleanup_(message_freep) Drmq__Proto__TransactionResponse *m = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.op = op;
        q.id = n->producer.id;
        q.producer_id = n->producer.producer_id;
        q.epoch = n->producer.epoch;
        q.timeout_ms = 900000;
        q.raises_epoch = !n->keeps_epoch;
        r = broker_client_wait(&n->c,
                               broker_client_send(&n->c, FRAME_TRANSACTION, &q, NULL, 0, NULL, 0));
        m = broker_reply_message(r, FRAME_TRANSACTION);
        ASSERT_NULL(m->error);
        if (op == OP(FIND))
                return;
        n->producer.producer_id = m->producer_id;
        n->producer.epoch = m->epoch;
        n->sequence = 0;
}

static void prepare(struct node *n) {
        *n = (struct node){ .producer = DRMQ__PROTO__PRODUCER_TRANSACTION__INIT,
                            .value_bytes = 100 };
        n->producer.id = (char *) "writer";
        n->producer.producer_id = n->producer.epoch = -1;
        n->producer.may_begin = true;
        broker_fixture_init(&n->f, 1);
        n->f.config.clean_within_usec = 2 * USEC_PER_SEC;
        n->f.config.scrub_interval_usec = 0;
}

static void start(struct node *n) {
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
        n->id = broker_client_topic(&n->c, "t", 1);
        request(n, OP(FIND));
        request(n, OP(INIT));
}

static void begin(struct node *n) {
        prepare(n);
        start(n);
}

static void restart(struct node *n, bool power_cut) {
        broker_client_end(&n->c);
        if (power_cut)
                broker_fixture_end(&n->f, /* power_cut= */ true);
        else
                broker_fixture_stop(&n->f);
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
}

static void end(struct node *n) {
        ASSERT_EQ(n->f.n_fatal, 0);
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

/* Each letter is a message with that key, and with the letter's code as its timestamp. */
static struct slice
batch_of(const struct node *n, const char *letters, const struct batch_seal *seal) {
        static const uint8_t value[100000];
        struct builder b;
        struct slice batch;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (const char *p = letters; *p; p++)
                ASSERT_OK(builder_append(&b, p, 1, value, n->value_bytes, NULL, 0, *p));
        ASSERT_OK(builder_seal(&b, seal, &batch));
        builder_done(&b);
        return batch;
}

static enum drmq_error try_plain(struct node *n, const char *letters) {
        return broker_client_try(&n->c, n->id, batch_of(n, letters, &SEAL_INIT), NULL);
}

static void send_plain(struct node *n, const char *letters) {
        ASSERT_EQ(try_plain(n, letters), DRMQ_ERROR_NONE);
}

static void send_open(struct node *n, const char *letters) {
        const struct batch_seal seal = { .producer_id = n->producer.producer_id,
                                         .producer_epoch = (int16_t) n->producer.epoch,
                                         .base_sequence = n->sequence,
                                         .is_transactional = true };
        _cleanup_(slice_done) struct slice batch = batch_of(n, letters, &seal);
        const struct produce_slice row = { .partition_id = le64_of(n->id),
                                           .batch_bytes = le32_of((uint32_t) batch.size) };
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.transaction = &n->producer;
        r = broker_client_wait(
                &n->c, broker_client_send(&n->c, FRAME_PRODUCE, &q, &row, sizeof(row), &batch, 1));
        ASSERT_EQ(le32_get(broker_reply_result(r, 0)->error), DRMQ_ERROR_NONE);
        n->sequence += (int32_t) strlen(letters);
}

static void send_ended(struct node *n, const char *letters, Drmq__Proto__TransactionOp op) {
        send_open(n, letters);
        request(n, op);
}

/* A reader's view: the letters at their offsets, '|' for a marker, and '.' for a gap. */
static const char *contents(struct node *n) {
        static char text[TEXT_BYTES];
        uint64_t offset = partition_of(n)->first_offset;

        memset(text, '.', sizeof(text));
        for (;;) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &n->c, broker_client_send_fetch(&n->c, n->id, offset, 0, 1));
                _cleanup_(batch_iterator_done) struct batch_iterator it = {};
                struct record record;
                struct batch_view v;

                if (r->frame.body.size == 0)
                        break;
                ASSERT_OK(batch_view_init(r->frame.body.data, r->frame.body.size, &v));
                offset = (uint64_t) batch_next_offset(&v);
                ASSERT_LT(offset, TEXT_BYTES);
                ASSERT_OK(batch_iterator_init(&it, &v, NULL, BATCH_BYTES_MAX));
                while (batch_iterator_next(&it, &record) > 0)
                        text[record.offset] = (char) (batch_is_control(&v) ? '|' : record.key[0]);
        }
        text[offset] = 0;
        return text;
}

static const char *settled(struct node *n) {
        broker_fixture_run(&n->f, SETTLE_USEC);
        return contents(n);
}

static uint64_t search(struct node *n, Drmq__Proto__OffsetKind kind, int64_t time_ms) {
        enum drmq_error error;

        return broker_client_offset(&n->c, n->id, kind, time_ms, &error);
}

TEST(compaction_keeps_committed_values_and_drops_the_rest) {
        struct node n;

        begin(&n);
        send_ended(&n, "abc", OP(COMMIT));
        send_ended(&n, "ab", OP(ABORT));
        send_plain(&n, "c");
        send_open(&n, "a");
        send_plain(&n, "b");
        set(&n, POLICY_CLEANUP, CLEANUP_COMPACT);
        ASSERT_STREQ(contents(&n), "abc|..|c");
        ASSERT_STREQ(settled(&n), "ab.|..|c");
        ASSERT_EQ(partition_of(&n)->policy.horizons.offset, 8);
        ASSERT_EQ(shard_of(&n)->state->transactions.aborted_ranges.n_nodes, 1);

        restart(&n, /* power_cut= */ false);
        request(&n, OP(ABORT));
        ASSERT_STREQ(contents(&n), "ab.|..|c.b|");

        /* Without the ranges, any aborted batch that is left becomes visible. */
        set(&n, POLICY_TOMBSTONE_MS, 1000);
        ASSERT_STREQ(settled(&n), "a......c.b.");
        ASSERT_EQ(shard_of(&n)->state->transactions.aborted_ranges.n_nodes, 0);
        ASSERT_EQ(partition_live_messages(partition_of(&n)), 3);

        send_ended(&n, "a", OP(ABORT));
        ASSERT_STREQ(settled(&n), "a......c.b...");
        restart(&n, /* power_cut= */ true);
        ASSERT_STREQ(contents(&n), "a......c.b...");
        end(&n);
}

TEST(a_commit_that_raised_the_epoch_can_be_repeated_in_an_older_version) {
        struct node n;

        begin(&n);
        send_ended(&n, "a", OP(COMMIT));
        restart(&n, /* power_cut= */ false);
        n.producer.epoch--;
        n.keeps_epoch = true;
        request(&n, OP(COMMIT));
        ASSERT_STREQ(contents(&n), "a|");
        end(&n);
}

static enum drmq_error commit_error(struct node *n) {
        Drmq__Proto__TransactionRequest q = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        q.op = OP(COMMIT);
        q.id = n->producer.id;
        q.producer_id = n->producer.producer_id;
        q.epoch = n->producer.epoch;
        q.raises_epoch = true;
        r = broker_client_wait(&n->c,
                               broker_client_send(&n->c, FRAME_TRANSACTION, &q, NULL, 0, NULL, 0));
        return broker_reply_error(r);
}

TEST(a_commit_that_overtakes_its_only_batch_can_be_retried) {
        struct node n;

        begin(&n);
        ASSERT_EQ(commit_error(&n), DRMQ_ERROR_TRANSACTION_BUSY);
        send_ended(&n, "a", OP(COMMIT));
        ASSERT_STREQ(contents(&n), "a|");
        ASSERT_EQ(commit_error(&n), DRMQ_ERROR_TRANSACTION_BUSY);
        ASSERT_EQ(commit_error(&n), DRMQ_ERROR_TRANSACTION_STATE);
        end(&n);
}

TEST(uploads_stop_at_an_open_transaction_and_aborted_messages_stay_hidden) {
        _cleanup_(sim_bucket_freep) struct sim_bucket *bucket = sim_bucket_new(1, NULL, NULL);
        struct cold_marker marker = { .n_ids = 1 };
        struct io_bucket_error error;
        struct node n;

        begin(&n);
        n.f.broker->io->bucket = sim_bucket_io(bucket);
        memcpy(marker.ids[0], datadir_identity(n.f.broker->datadir)->cluster_id, 16);
        ASSERT_OK(cold_marker_save(sim_bucket_io(bucket), &marker, &error));
        set(&n, POLICY_LOCAL_RETENTION_MS, RETENTION_FOREVER);
        send_ended(&n, "ab", OP(COMMIT));
        send_ended(&n, "cd", OP(ABORT));
        send_open(&n, "e");
        send_plain(&n, "f");
        tiering_flush(shard_of(&n)->tiering);
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_EQ(partition_of(&n)->cold.cold_offset, 6);

        request(&n, OP(ABORT));
        broker_fixture_run(&n.f, USEC_PER_SEC);
        tiering_flush(shard_of(&n)->tiering);
        broker_fixture_run(&n.f, SETTLE_USEC);
        restart(&n, /* power_cut= */ true);
        n.f.broker->io->bucket = sim_bucket_io(bucket);
        ASSERT_EQ(store_evicted_offset(shard_log_store(shard_of(&n)->log), n.id), 9);
        broker_reply_free(
                broker_client_wait(&n.c, broker_client_send_fetch(&n.c, n.id, 0, 5000, 1)));
        ASSERT_STREQ(contents(&n), "ab|..|.f|");
        end(&n);
}

TEST(retention_stops_at_an_open_transaction) {
        static const enum policy_setting settings[] = { POLICY_RETENTION_MS,
                                                        POLICY_RETENTION_BYTES };

        for (size_t i = 0; i < ELEMENTSOF(settings); i++) {
                struct node n;

                begin(&n);
                set(&n, settings[i], 1000);
                send_plain(&n, "ab");
                send_open(&n, "c");
                for (unsigned k = 0; k < 20; k++)
                        send_plain(&n, "d");
                ASSERT_STREQ(settled(&n), "..");
                request(&n, OP(COMMIT));
                broker_fixture_run(&n.f, SETTLE_USEC);
                ASSERT_GT(partition_of(&n)->first_offset, 10);
                end(&n);
        }
}

TEST(the_limit_of_the_log_stops_at_an_open_transaction) {
        struct node n;

        prepare(&n);
        n.f.config.segment_bytes = SEGMENT_BYTES_MIN;
        n.f.config.log_max_bytes = 2 * SEGMENT_BYTES_MIN;
        n.value_bytes = 100000;
        start(&n);
        for (unsigned i = 0; i < 80; i++) {
                (i == 20 ? send_open : send_plain)(&n, "a");
                broker_fixture_run(&n.f, 50 * USEC_PER_MSEC);
        }
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_GT(partition_of(&n)->first_offset, 0);
        ASSERT_LE(partition_of(&n)->first_offset, 20);
        request(&n, OP(COMMIT));
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_GT(partition_of(&n)->first_offset, 40);
        end(&n);
}

TEST(acked_cleanup_passes_trailing_aborted_data_but_no_committed_offset) {
        struct node n;

        begin(&n);
        set(&n, POLICY_CLEANUP, CLEANUP_ACKED);
        send_ended(&n, "ab", OP(COMMIT));
        send_ended(&n, "cde", OP(ABORT));
        ASSERT_EQ(broker_client_commit(&n.c, "g", n.id, 2), DRMQ_ERROR_NONE);
        ASSERT_STREQ(settled(&n), "..|....");
        ASSERT_EQ(partition_of(&n)->first_offset, 2);
        ASSERT_EQ(partition_next_live(partition_of(&n), 3), 7);
        ASSERT_EQ(partition_live_messages(partition_of(&n)), 0);

        send_open(&n, "f");
        ASSERT_EQ(broker_client_commit(&n.c, "g", n.id, 4), DRMQ_ERROR_NONE);
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_LE(partition_of(&n)->first_offset, 4);
        /* A reader of uncommitted data can commit past the last stable offset. */
        ASSERT_EQ(broker_client_commit(&n.c, "g", n.id, 8), DRMQ_ERROR_NONE);
        broker_fixture_run(&n.f, SETTLE_USEC);
        ASSERT_EQ(partition_of(&n)->first_offset, 7);
        end(&n);
}

TEST(counts_and_searches_leave_out_what_is_not_a_message) {
        struct node n;

        begin(&n);
        send_ended(&n, "a", OP(COMMIT));
        send_ended(&n, "xy", OP(ABORT));
        send_ended(&n, "bc", OP(COMMIT));
        send_ended(&n, "y", OP(ABORT));
        send_open(&n, "z");
        restart(&n, /* power_cut= */ false);

        ASSERT_EQ(partition_live_messages(partition_of(&n)), 3);
        ASSERT_EQ(partition_count_live(partition_of(&n), NULL, 0, UINT64_MAX, 0), 3);
        ASSERT_EQ(partition_count_live(partition_of(&n), NULL, 7, UINT64_MAX, 0), 0);
        ASSERT_EQ(search(&n, KIND(TIMESTAMP), 'b'), 5);
        ASSERT_EQ(search(&n, KIND(TIMESTAMP), 'd'), 10);
        ASSERT_EQ(search(&n, KIND(MAX_TIMESTAMP), 0), 6);
        request(&n, OP(COMMIT));
        ASSERT_EQ(partition_live_messages(partition_of(&n)), 4);
        end(&n);
}

/* A lease covers markers and aborted messages until somebody reads it. It can fail before that. */
TEST(a_failed_lease_makes_dead_letters_only_of_committed_messages) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT,
                                        *partitions = &p;
        struct proposal *proposal = proposal_new(ENTRY_GROUP, 0);
        struct byte_writer w = {};
        const struct group *g;
        struct node n;

        begin(&n);
        p.partition_id = n.id;
        q.group = q.name = (char *) "g";
        q.member = 1;
        q.window = 10;
        q.partition = &partitions;
        q.n_partition = 1;
        broker_reply_free(broker_client_wait(
                &n.c, broker_client_send(&n.c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0)));
        send_ended(&n, "ab", OP(ABORT));
        send_ended(&n, "c", OP(COMMIT));
        g = groups_find(&shard_of(&n)->state->groups, n.id, "g");
        ASSERT_EQ(g->n_leased, 5);
        group_write_settle(&w,
                           &(struct group_settle){ .outcome = OUTCOME_REJECT,
                                                   .group_id = g->id,
                                                   .n_resets = g->n_resets,
                                                   .last = 4,
                                                   .delivery = 1 });
        ASSERT_OK(proposal_take_body(proposal, &w));
        shard_propose(shard_of(&n), proposal, shard_append_time_ms(shard_of(&n)), NULL, NULL);
        broker_settle(n.f.broker);
        broker_fixture_run(&n.f, SETTLE_USEC);

        ASSERT_EQ(g->first_offset, 5);
        ASSERT_EQ(g->n_dead, 1);
        ASSERT_EQ(g->n_lost, 0);
        end(&n);
}

TEST(a_transaction_is_synced_whatever_log_sync_says) {
        struct node n;

        prepare(&n);
        n.f.config.sync_usec = USEC_PER_HOUR;
        start(&n);
        for (unsigned i = 0; i < 8; i++) {
                const uint64_t n_syncs = sim_disk_n_syncs(n.f.disk);

                send_open(&n, "a");
                ASSERT_GT(sim_disk_n_syncs(n.f.disk), n_syncs);
        }
        restart(&n, /* power_cut= */ true);
        request(&n, OP(COMMIT));
        restart(&n, /* power_cut= */ true);
        ASSERT_STREQ(contents(&n), "aaaaaaaa|");
        end(&n);
}

TEST(a_transaction_ends_on_a_full_disk) {
        struct node n;

        prepare(&n);
        n.f.config.segment_bytes = SEGMENT_BYTES_MIN;
        n.f.config.reserve_bytes = 8 * SEGMENT_BYTES_MIN;
        start(&n);
        send_open(&n, "a");
        sim_disk_set_capacity(n.f.disk, sim_disk_used_bytes(n.f.disk) + 6 * SEGMENT_BYTES_MIN);
        for (n.value_bytes = 100000; n.value_bytes > 0; n.value_bytes /= 10)
                for (unsigned i = 0; try_plain(&n, "b") == DRMQ_ERROR_NONE; i++)
                        ASSERT_LT(i, 1000);
        ASSERT_EQ(try_plain(&n, "b"), DRMQ_ERROR_DISK_FULL);

        request(&n, OP(COMMIT));
        ASSERT_EQ(partition_stable_offset(partition_of(&n)), partition_of(&n)->next_offset);
        ASSERT_EQ(partition_of(&n)->transactions.n_trailing, 1); /* the marker */
        end(&n);
}
