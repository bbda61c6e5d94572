/* SPDX-License-Identifier: Apache-2.0 */
/* Mirrored topics on a simulated broker. tests/sim/actors/mirrors.c has competing mirrors and changes of leader. */
#include <stdio.h>

#include "batch/envelope.h"
#include "batch/filler.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/test.h"

#define STATE(name) DRMQ__PROTO__MIRROR_STATE__MIRROR_##name
#define ACTION(name) DRMQ__PROTO__MIRROR_ACTION__MIRROR_##name
#define RESULT(name) DRMQ__PROTO__MIRROR_SYNC_RESULT__MIRROR_SYNC_##name
#define REQUEST(Type, name, ...) PROTO(Type##Request, name##_request, __VA_ARGS__)
#define ONE(field, Type, value)                                                                    \
        .n_##field = 1, .field = (Drmq__Proto__##Type *[]) {                                       \
                value                                                                              \
        }
#define SOURCE(id)                                                                                 \
        PROTO(MirrorSource, mirror_source, .label = "far:9092", .cluster_id = "c", .topic_id = (id))
#define GROUP(...) PROTO(MirrorGroup, mirror_group, .name = "g", __VA_ARGS__)
#define NO_BATCH ((struct slice){})

/* The mirrored topic is "t". Its only partition has the id 1. */
static struct broker_fixture node;
static struct broker_client client;
static uint32_t epoch;

static void start(void) {
        broker_fixture_start(&node);
        broker_client_connect(&client, &node);
}

static enum drmq_error create(const char *name, Drmq__Proto__TopicSetting *setting) {
        return access_call(&client,
                           FRAME_TOPIC_CREATE,
                           REQUEST(TopicCreate,
                                   topic_create,
                                   ONE(topic,
                                       NewTopic,
                                       PROTO(NewTopic,
                                             new_topic,
                                             .name = (char *) name,
                                             .partitions = 1,
                                             .mirror = SOURCE("70"),
                                             .n_setting = setting != NULL,
                                             .setting = &setting))));
}

static void set_up_with(Drmq__Proto__TopicSetting *setting) {
        broker_fixture_init(&node, 1);
        node.config.idle_usec = USEC_PER_DAY;
        node.config.clean_within_usec = 2 * USEC_PER_SEC;
        start();
        broker_fixture_run(&node, 2 * USEC_PER_SEC);
        ASSERT_EQ(create("t", setting), DRMQ_ERROR_NONE);
        epoch = 1;
}

static void set_up(void) {
        set_up_with(/* setting= */ NULL);
}

static void tear_down(void) {
        broker_client_end(&client);
        broker_fixture_done(&node);
}

/* A clean stop writes a checkpoint, and a crash replays the log. */
static void restart(bool is_crash) {
        broker_client_end(&client);
        if (is_crash)
                broker_fixture_end(&node, /* power_cut= */ true);
        else
                broker_fixture_stop(&node);
        start();
}

static const struct state *data(void) {
        return broker_find_shard(node.broker, 1)->state;
}

static const struct partition *partition(void) {
        return state_partition(data(), 1);
}

static void *call(uint16_t type, const void *message) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                &client, broker_client_send(&client, type, message, NULL, 0, NULL, 0));

        return broker_reply_message(r, type);
}

/* ---- Appends ---- */

static struct slice plain(unsigned n) {
        return broker_batch(-1, -1, -1, n, 10);
}

/* Takes @batch. */
static uint64_t send_row(struct mirror_slice row, struct slice batch, bool is_start) {
        uint64_t correlation;

        row.partition_id = le64_of(1);
        row.epoch = le32_of(epoch);
        row.batch_bytes = le32_of((uint32_t) batch.size);
        correlation = broker_client_send(&client,
                                         FRAME_MIRROR_APPEND,
                                         REQUEST(MirrorAppend, mirror_append, .is_start = is_start),
                                         &row,
                                         sizeof(row),
                                         &batch,
                                         batch.size > 0);
        slice_done(&batch);
        return correlation;
}

static uint64_t send_at(uint64_t expected, uint64_t base, struct slice batch, bool is_start) {
        return send_row((struct mirror_slice){ .expected_offset = le64_of(expected),
                                               .base_offset = le64_of(base) },
                        batch,
                        is_start);
}

static void expect(uint64_t correlation, enum drmq_error error, uint64_t end) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                broker_client_wait(&client, correlation);
        const struct mirror_result *result = (const void *) r->frame.table.data;

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        ASSERT_EQ(le32_get(result->error), error);
        ASSERT_EQ(le64_get(result->end_offset), end);
}

static void append(uint64_t expected, uint64_t base, struct slice batch, uint64_t end) {
        expect(send_at(expected, base, batch, /* is_start= */ false), DRMQ_ERROR_NONE, end);
}

/* Returns the first batch at @offset, in *@ret. */
static struct broker_reply *fetch(uint64_t offset, bool with_envelopes, struct batch_view *ret) {
        const struct fetch_want want = { .partition_id = le64_of(1), .offset = le64_of(offset) };
        struct broker_reply *r = broker_client_wait(
                &client,
                broker_client_send(&client,
                                   FRAME_FETCH,
                                   REQUEST(Fetch, fetch, .with_envelopes = with_envelopes),
                                   &want,
                                   sizeof(want),
                                   NULL,
                                   0));

        ASSERT_GE(batch_view_init(r->frame.body.data, r->frame.body.size, ret), 0);
        ASSERT_EQ(batch_verify(ret), 0);
        return r;
}

static void expect_batch(uint64_t offset, int64_t base, int64_t end, int32_t n_records) {
        struct batch_view v;
        _unused_ _cleanup_(broker_reply_freep) struct broker_reply *r =
                fetch(offset, /* with_envelopes= */ false, &v);

        ASSERT_EQ(v.base_offset, base);
        ASSERT_EQ(batch_next_offset(&v), end);
        ASSERT_EQ(v.n_records, n_records);
}

TEST(pipelined_and_repeated_appends_store_each_offset_once) {
        uint64_t first, again, second;

        set_up();
        first = send_at(0, 0, plain(3), false);
        again = send_at(0, 0, plain(3), false);
        second = send_at(3, 3, plain(2), false);
        expect(first, DRMQ_ERROR_NONE, 3);
        expect(again, DRMQ_ERROR_WRONG_OFFSET, 3);
        expect(second, DRMQ_ERROR_NONE, 5);
        restart(/* is_crash= */ true);
        expect(send_at(3, 3, plain(2), false), DRMQ_ERROR_WRONG_OFFSET, 5);
        expect(send_at(9, 9, plain(2), false), DRMQ_ERROR_WRONG_OFFSET, 5);
        ASSERT_EQ(broker_client_read(&client, 1, 0), 5);
        tear_down();
}

TEST(gaps_of_any_size_are_filled_and_are_no_lag) {
        const int64_t first = INT64_C(1) << 40, far = first + (INT64_C(5) << 31);

        for (unsigned is_crash = 0; is_crash < 2; is_crash++) {
                set_up();
                expect(send_at(0, first, NO_BATCH, /* is_start= */ true), DRMQ_ERROR_NONE, first);
                append(first, first, plain(3), first + 3);
                append(first + 3, far, plain(2), far + 2);
                append(far + 2, far + 4, NO_BATCH, far + 4);
                expect(send_at(far + 4, UINT64_C(1) << 60, NO_BATCH, false),
                       DRMQ_ERROR_TOO_LARGE,
                       far + 4);
                restart(is_crash);

                ASSERT_EQ(partition()->first_offset, first);
                expect_batch(first, first, first + 3, 3);
                expect_batch(first + 3, first + 3, first + 3 + (int64_t) FILLER_MESSAGES_MAX, 0);
                expect_batch(far, far, far + 2, 2);
                expect_batch(far + 2, far + 2, far + 4, 0);
                ASSERT_LE(partition_live_messages(partition()), 5);
                ASSERT_GE(partition_live_messages(partition()), 1);
                ASSERT_EQ(partition_count_live(partition(), NULL, far + 2, far + 4, 0), 0);
                tear_down();
        }
}

static struct slice sealed(struct batch_seal seal, unsigned n) {
        struct slice batch;
        struct builder b;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (unsigned i = 0; i < n; i++)
                ASSERT_EQ(builder_append(
                                  &b, &i, sizeof(i), "a value that repeats", 20, NULL, 0, 1000 + i),
                          0);
        ASSERT_EQ(builder_seal(&b, &seal, &batch), 0);
        builder_done(&b);
        return batch;
}

TEST(a_batch_loses_only_its_producer_whatever_the_topic_says_of_timestamps) {
        static const struct batch_seal seal = { .codec = CODEC_ZSTD,
                                                .level = CODEC_LEVEL_DEFAULT,
                                                .producer_id = 7,
                                                .base_sequence = 40,
                                                .is_transactional = true };
        static const uint64_t settings[][2] = { { POLICY_TIMESTAMPS, TIMESTAMPS_APPEND },
                                                { POLICY_BEFORE_MS, 1 },
                                                { POLICY_MESSAGE_BYTES, 5 } };

        for (size_t i = 0; i < ELEMENTSOF(settings); i++) {
                _cleanup_(slice_done) struct slice batch = sealed(seal, 50);
                struct broker_reply *r;
                struct batch_view v;

                set_up_with(PROTO(TopicSetting,
                                  topic_setting,
                                  .tag = (uint32_t) settings[i][0],
                                  .value = settings[i][1]));
                append(0, 0, slice_ref(batch), 50);
                r = fetch(0, /* with_envelopes= */ false, &v);
                ASSERT_EQ(v.attributes, CODEC_ZSTD);
                ASSERT_EQ(v.producer_id, -1);
                ASSERT_EQ(v.max_timestamp_ms, 1049);
                ASSERT_EQ(v.size, batch.size);
                ASSERT_EQ(memcmp(v.data + BATCH_HEADER_BYTES,
                                 batch.data + BATCH_HEADER_BYTES,
                                 v.size - BATCH_HEADER_BYTES),
                          0);
                ASSERT_EQ(partition_stable_offset(partition()), 50);
                broker_reply_free(r);
                tear_down();
        }
}

TEST(a_batch_that_begins_before_the_end_is_cut) {
        struct batch_iterator it;
        struct broker_reply *r;
        struct record record;
        struct batch_view v;

        set_up();
        expect(send_at(0, 110, NO_BATCH, /* is_start= */ true), DRMQ_ERROR_NONE, 110);
        append(110,
               100,
               sealed((struct batch_seal){ .codec = CODEC_LZ4,
                                           .level = CODEC_LEVEL_DEFAULT,
                                           .producer_id = 7 },
                      200),
               300);
        r = fetch(110, /* with_envelopes= */ false, &v);
        ASSERT_EQ(batch_iterator_init(&it, &v, NULL, BATCH_BYTES_MAX), 0);
        for (unsigned i = 10; i < 200; i++) {
                ASSERT_EQ(batch_iterator_next(&it, &record), 1);
                ASSERT_EQ(record.offset, 100 + i);
                ASSERT_EQ(record.timestamp_ms, 1000 + i);
                ASSERT_EQ(memcmp(record.key, &i, sizeof(i)), 0);
        }
        ASSERT_EQ(batch_iterator_next(&it, &record), 0);
        batch_iterator_done(&it);
        broker_reply_free(r);
        tear_down();
}

TEST(markers_become_gaps_and_jobs_keep_their_attributes) {
        _cleanup_(slice_done) struct slice inner = plain(1);
        struct buf *marker = buf_new(FILLER_RECORD_BYTES);
        const struct fetch_slice *row;
        struct slice batch;
        struct broker_reply *r;
        struct envelope e;
        struct batch_view v;
        int64_t due_ms;

        set_up();
        marker_make(marker->data, 7, 0, /* is_commit= */ true, 1);
        append(0, 0, slice_of(marker, marker->data, FILLER_RECORD_BYTES), 1);
        buf_unref(marker);
        expect_batch(0, 0, 1, 0);

        batch = plain(1);
        ((uint8_t *) batch.data)[batch.size - 1] ^= 1;
        expect(send_at(1, 1, batch, false), DRMQ_ERROR_CORRUPT_BATCH, 1);

        due_ms = sim_world_wall_ms(node.world) + 60000;
        ASSERT_EQ(envelope_pack("g", inner, 1, &batch), 0);
        expect(send_row((struct mirror_slice){ .expected_offset = le64_of(1),
                                               .base_offset = le64_of(1),
                                               .not_before_ms = le64_of((uint64_t) due_ms),
                                               .expires_at_ms = le64_of((uint64_t) due_ms + 1),
                                               .priority = 2 },
                        batch,
                        false),
               DRMQ_ERROR_NONE,
               2);
        expect_batch(1, 1, 2, 0);
        r = fetch(1, /* with_envelopes= */ true, &v);
        row = (const void *) r->frame.table.data;
        ASSERT_TRUE(envelope_parse(r->frame.body, &e));
        ASSERT_EQ(le64_get(row->expires_at_ms), due_ms + 1);
        ASSERT_EQ(delays_due_ms(&data()->groups.delays, 1, 1), due_ms);
        ASSERT_EQ(priority_of(partition(), 1), 2);
        broker_reply_free(r);
        tear_down();
}

TEST(compaction_passes_a_large_gap_and_frees_it) {
        const int64_t far = INT64_C(1) << 33;
        const struct store *store;
        uint64_t n_rows = 0;

        set_up_with(PROTO(
                TopicSetting, topic_setting, .tag = POLICY_CLEANUP, .value = CLEANUP_COMPACT));
        ASSERT_EQ(access_call(&client,
                              FRAME_TOPIC_ALTER,
                              REQUEST(TopicAlter,
                                      topic_alter,
                                      .name = "t",
                                      ONE(setting,
                                          TopicSetting,
                                          PROTO(TopicSetting,
                                                topic_setting,
                                                .tag = POLICY_TOMBSTONE_MS,
                                                .value = 1000)))),
                  DRMQ_ERROR_NONE);
        append(0, 0, sealed(SEAL_INIT, 3), 3);
        append(3, far, sealed(SEAL_INIT, 2), far + 2);
        append(far + 2, far + 3, NO_BATCH, far + 3);
        for (unsigned i = 0; i < 4; i++) {
                cleaner_flush(broker_find_shard(node.broker, 1)->cleaner);
                broker_fixture_run(&node, 10 * USEC_PER_SEC);
        }

        store = shard_log_store(broker_find_shard(node.broker, 1)->log);
        for (size_t i = 0; i < store->n_packs; i++)
                n_rows += store->packs[i]->info.n_rows;
        ASSERT_EQ(n_rows, 2);
        expect_batch(0, 0, 3, 1);
        expect_batch(far, far, far + 2, 2);
        expect_batch(far + 2, far + 2, far + 3, 0);
        append(far + 3, far + 3, plain(1), far + 4);
        tear_down();
}

/* ---- States ---- */

static Drmq__Proto__MirrorState change(Drmq__Proto__MirrorAction action) {
        _cleanup_(message_freep) Drmq__Proto__MirrorsResponse *m =
                call(FRAME_MIRROR_CHANGE,
                     REQUEST(MirrorChange,
                             mirror_change,
                             .action = action,
                             ONE(change,
                                 MirrorChange,
                                 PROTO(MirrorChange,
                                       mirror_change,
                                       .topic = "t",
                                       .partition_id = 1,
                                       .epoch = epoch,
                                       .source = SOURCE("9"),
                                       .error = "recreated\033"))));

        return m->mirror[0]->state;
}

static void fence(void) {
        ASSERT_EQ(access_call(&client,
                              FRAME_MIRROR_FENCE,
                              REQUEST(MirrorFence,
                                      mirror_fence,
                                      .n_partition_id = 1,
                                      .partition_id = (uint64_t[]){ 1 })),
                  DRMQ_ERROR_NONE);
}

static void promote(void) {
        ASSERT_EQ(change(ACTION(FORCE)), STATE(PROMOTING));
        fence();
        ASSERT_EQ(change(ACTION(OPEN)), STATE(PROMOTED));
}

/* Returns the check that the mirror is asked for, after a second. */
static uint64_t report(uint64_t check, uint64_t source_end, uint64_t lag, const char *problem) {
        _cleanup_(message_freep) Drmq__Proto__MirrorsResponse *m =
                call(FRAME_MIRROR_REPORT,
                     REQUEST(MirrorReport,
                             mirror_report,
                             ONE(report,
                                 MirrorReport,
                                 PROTO(MirrorReport,
                                       mirror_report,
                                       .topic = "t",
                                       .epoch = epoch,
                                       .check = check,
                                       .source_end = source_end,
                                       .lag = lag,
                                       .problem = (char *) problem))));

        broker_fixture_run(&node, USEC_PER_SEC);
        return m->mirror[0]->check;
}

static enum drmq_error produce(void) {
        return broker_client_try(&client, 1, plain(1), /* ret_offset= */ NULL);
}

TEST(only_reports_made_after_the_check_began_confirm_a_promotion) {
        uint64_t check;

        set_up();
        ASSERT_EQ(report(0, 5, 0, ""), 0);
        ASSERT_EQ(change(ACTION(CHECK)), STATE(MIRRORING));
        (void) report(0, 5, 0, "");
        check = report(0, 5, 0, "");
        ASSERT_EQ(change(ACTION(PROMOTE)), STATE(MIRRORING));

        for (unsigned i = 0; i < 8;
             i++) { /* lag, a problem, a growing source, and an earlier check */
                if (i == 6)
                        (void) change(ACTION(CHECK));
                (void) report(
                        check, i / 2 == 2 ? i + 2 : 7, i / 2 == 0, i / 2 == 1 ? "unreachable" : "");
                ASSERT_EQ(change(ACTION(PROMOTE)), STATE(MIRRORING));
        }

        check = report(0, 7, 0, "");
        (void) report(check, 7, 0, "");
        (void) report(check, 7, 0, "");
        broker_fixture_run(&node, 10 * USEC_PER_SEC);
        ASSERT_EQ(change(ACTION(PROMOTE)), STATE(MIRRORING)); /* too old */
        (void) report(check, 7, 0, "");
        ASSERT_EQ(change(ACTION(PROMOTE)), STATE(PROMOTING));
        tear_down();
}

TEST(a_topic_has_one_kind_of_writer_through_promotion_and_failback) {
        set_up();
        ASSERT_EQ(produce(), DRMQ_ERROR_MIRRORED);
        append(0, 0, plain(2), 2);
        ASSERT_EQ(change(ACTION(STOP)), STATE(STOPPED));
        restart(/* is_crash= */ false);
        ASSERT_STREQ(state_topic(broker_metadata_state(node.broker), "t")->mirror->error,
                     "recreated?");
        expect(send_at(2, 2, plain(1), false), DRMQ_ERROR_NOT_MIRRORING, 2);
        ASSERT_EQ(produce(), DRMQ_ERROR_MIRRORED);

        promote();
        ASSERT_EQ(change(ACTION(RESUME)), STATE(PROMOTED));
        expect(send_at(2, 2, plain(1), false), DRMQ_ERROR_NOT_MIRRORING, 2);
        ASSERT_EQ(produce(), DRMQ_ERROR_NONE);

        ASSERT_EQ(change(ACTION(ADOPT)), STATE(VERIFYING));
        fence();
        ASSERT_EQ(produce(), DRMQ_ERROR_MIRRORED);
        ASSERT_EQ(change(ACTION(RESUME)), STATE(VERIFYING)); /* the mirror of the former source */
        epoch = 2;
        ASSERT_EQ(change(ACTION(RESUME)), STATE(MIRRORING));
        append(3, 3, plain(1), 4);
        epoch = 1;
        expect(send_at(4, 4, plain(1), false), DRMQ_ERROR_NOT_MIRRORING, 4);
        tear_down();
}

static void end_transaction_on_partition(void) {
        _cleanup_(message_freep) Drmq__Proto__TransactionResponse *m = NULL;
        Drmq__Proto__TransactionRequest *q = REQUEST(
                Transaction, transaction, .id = "x", .producer_id = -1, .timeout_ms = 10000);

        message_free(call(FRAME_TRANSACTION, q));
        q->op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_INIT;
        m = call(FRAME_TRANSACTION, q);
        q->op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_ADD;
        q->producer_id = m->producer_id;
        q->epoch = m->epoch;
        q->partition_id = (uint64_t[]){ 1 };
        q->n_partition_id = 1;
        ASSERT_EQ(access_call(&client, FRAME_TRANSACTION, q), DRMQ_ERROR_NONE);
        q->op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_ABORT;
        ASSERT_EQ(access_call(&client, FRAME_TRANSACTION, q), DRMQ_ERROR_NONE);
        broker_fixture_run(&node, 2 * USEC_PER_SEC);
}

TEST(nothing_else_appends_to_a_mirror_or_adds_partitions) {
        set_up();
        append(0, 0, plain(2), 2);
        end_transaction_on_partition();
        ASSERT_EQ(partition()->next_offset, 2);
        ASSERT_EQ(access_call(&client,
                              FRAME_SCHEDULE_CHANGE,
                              REQUEST(ScheduleChange,
                                      schedule_change,
                                      .action = DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ADD,
                                      .call = 1,
                                      .schedule = PROTO(Schedule,
                                                        schedule,
                                                        .name = "s",
                                                        .topic = "t",
                                                        .every_ms = 1000))),
                  DRMQ_ERROR_MIRRORED);
        ASSERT_EQ(access_call(&client,
                              FRAME_JOB_CHANGE,
                              REQUEST(JobChange,
                                      job_change,
                                      .partition_id = 1,
                                      .n_offset = 1,
                                      .offset = (uint64_t[]){ 0 })),
                  DRMQ_ERROR_MIRRORED);
        ASSERT_EQ(access_call(&client,
                              FRAME_TOPIC_ALTER,
                              REQUEST(TopicAlter, topic_alter, .name = "t", .partitions = 2)),
                  DRMQ_ERROR_MIRRORED);
        ASSERT_EQ(access_call(&client,
                              FRAME_TOPIC_ALTER,
                              REQUEST(TopicAlter,
                                      topic_alter,
                                      .name = "t",
                                      .partitions = 2,
                                      .mirror_epoch = 1)),
                  DRMQ_ERROR_NONE);
        ASSERT_EQ(broker_client_try(&client, 2, plain(1), NULL), DRMQ_ERROR_MIRRORED);

        promote();
        ASSERT_EQ(access_call(&client,
                              FRAME_TOPIC_ALTER,
                              REQUEST(TopicAlter,
                                      topic_alter,
                                      .name = "t",
                                      .partitions = 3,
                                      .mirror_epoch = 1)),
                  DRMQ_ERROR_NOT_MIRRORING);
        end_transaction_on_partition();
        ASSERT_EQ(partition()->next_offset, 3);
        tear_down();
}

static bool is_healthy(void) {
        char text[256];

        (void) broker_health(node.broker, text, sizeof(text));
        ASSERT_TRUE(streq(text, "ok") || streq(text, "ok, but 1 mirror is not being copied"));
        return streq(text, "ok");
}

static bool has_metric(const char *line) {
        _cleanup_(message_freep) Drmq__Proto__MetricsResponse *m =
                call(FRAME_METRICS, REQUEST(Metrics, metrics));

        return strstr(m->text, line);
}

TEST(a_silent_blind_or_stopped_mirror_is_not_healthy) {
        set_up();
        ASSERT_TRUE(is_healthy());
        broker_fixture_run(&node, 31 * USEC_PER_SEC);
        ASSERT_FALSE(is_healthy());
        (void) report(0, 9, 4, "");
        ASSERT_TRUE(is_healthy());
        ASSERT_TRUE(has_metric("\ndrmq_mirror_lag_messages{topic=\"t\"} 4\n"));
        ASSERT_TRUE(has_metric("\ndrmq_mirror_lag_seconds{topic=\"t\"} 1."));
        (void) report(0, 9, 4, "unreachable");
        ASSERT_TRUE(has_metric("\ndrmq_mirror_healthy{topic=\"t\"} 0\n"));

        restart(/* is_crash= */ true);
        broker_fixture_run(&node, 31 * USEC_PER_SEC);
        ASSERT_FALSE(is_healthy());
        (void) report(0, 9, 0, "");
        (void) change(ACTION(STOP));
        ASSERT_FALSE(is_healthy());
        promote();
        ASSERT_TRUE(is_healthy());
        ASSERT_FALSE(has_metric("\ndrmq_mirror_healthy{"));
        tear_down();
}

static enum drmq_error
report_uncopied(struct broker_client *c, char *name, Drmq__Proto__MirrorSource *source) {
        return access_call(c,
                           FRAME_MIRROR_REPORT,
                           REQUEST(MirrorReport,
                                   mirror_report,
                                   ONE(uncopied,
                                       MirrorReport,
                                       PROTO(MirrorReport,
                                             mirror_report,
                                             .topic = name,
                                             .source = source,
                                             .problem = "in use\033"))));
}

static size_t count_uncopied(struct broker_client *c) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                c,
                broker_client_send(c, FRAME_MIRRORS, REQUEST(Mirrors, mirrors), NULL, 0, NULL, 0));
        _cleanup_(message_freep) Drmq__Proto__MirrorsResponse *m =
                broker_reply_message(r, FRAME_MIRRORS);

        for (size_t i = 0; i < m->n_uncopied; i++)
                ASSERT_STREQ(m->uncopied[i]->problem, "in use?");
        return m->n_uncopied;
}

TEST(reports_of_uncopied_topics_are_checked_and_limited_and_expire) {
        char name[16];

        set_up();
        ASSERT_EQ(report_uncopied(&client, "u", /* source= */ NULL), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(report_uncopied(&client, "no name", SOURCE("9")), DRMQ_ERROR_NONE);
        ASSERT_TRUE(is_healthy());
        ASSERT_EQ(report_uncopied(&client, "t", SOURCE("9")), DRMQ_ERROR_NONE);
        ASSERT_FALSE(is_healthy());
        (void) report(0, 0, 0, "");
        ASSERT_TRUE(is_healthy());

        for (unsigned i = 0; i <= MIRROR_TOPICS_MAX; i++) {
                (void) snprintf(name, sizeof(name), "u%u", i);
                ASSERT_EQ(report_uncopied(&client, name, SOURCE("9")), DRMQ_ERROR_NONE);
        }
        ASSERT_EQ(count_uncopied(&client), MIRROR_TOPICS_MAX);
        broker_fixture_run(&node, 31 * USEC_PER_SEC);
        ASSERT_EQ(count_uncopied(&client), 0);
        ASSERT_EQ(report_uncopied(&client, "later", SOURCE("9")), DRMQ_ERROR_NONE);
        ASSERT_EQ(count_uncopied(&client), 1);
        tear_down();
}

TEST(an_uncopied_topic_needs_rights_to_be_reported_and_to_be_seen) {
        struct access_fixture f;
        struct broker_client eve;

        access_fixture_start(&f);
        access_add_user(&f, "eve", ROLE_USER);
        access_allow(&f, "eve", RESOURCE_TOPIC, "hers", RIGHT_MANAGE);
        broker_client_connect(&eve, &f.node);
        ASSERT_EQ(access_log_in(&eve, "eve", ACCESS_PASSWORD), DRMQ_ERROR_NONE);
        ASSERT_EQ(report_uncopied(&eve, "t", SOURCE("9")), DRMQ_ERROR_NONE);
        ASSERT_EQ(count_uncopied(&f.admin), 0);
        ASSERT_EQ(report_uncopied(&eve, "hers", SOURCE("9")), DRMQ_ERROR_NONE);
        ASSERT_EQ(report_uncopied(&f.admin, "secret", SOURCE("9")), DRMQ_ERROR_NONE);
        ASSERT_EQ(count_uncopied(&f.admin), 2);
        ASSERT_EQ(count_uncopied(&eve), 1);
        broker_client_end(&eve);
        access_fixture_done(&f);
}

/* ---- Groups ---- */

static Drmq__Proto__MirrorSyncResult sync_partition(Drmq__Proto__MirrorPartition *p) {
        _cleanup_(message_freep) Drmq__Proto__MirrorSyncResponse *m = NULL;

        p->partition_id = 1;
        p->epoch = epoch;
        m = call(FRAME_MIRROR_SYNC,
                 REQUEST(MirrorSync, mirror_sync, ONE(partition, MirrorPartition, p)));
        return m->result[0];
}

static Drmq__Proto__MirrorSyncResult sync_group(Drmq__Proto__MirrorGroup *g) {
        return sync_partition(PROTO(MirrorPartition, mirror_partition, ONE(group, MirrorGroup, g)));
}

/* Appends a message at @offset and finishes it. Then it asks every second to keep it, and returns when it was deleted. */
static unsigned seconds_kept(uint64_t offset, unsigned n_requests) {
        uint64_t id = 1;
        unsigned n = 0;

        append(offset, offset, plain(1), offset + 1);
        for (; partition()->first_offset <= offset && n < 1000; n++) {
                if (n < n_requests)
                        message_free(call(FRAME_MIRROR_READ,
                                          REQUEST(MirrorRead,
                                                  mirror_read,
                                                  .partition_id = &id,
                                                  .n_partition_id = 1,
                                                  .postpone_ms = 30000)));
                if (n == 0)
                        ASSERT_EQ(sync_group(GROUP(.offset = offset + 1, .has_leases = true)),
                                  RESULT(SET));
                broker_fixture_run(&node, USEC_PER_SEC);
        }
        return n;
}

TEST(a_mirror_postpones_deletions_only_for_a_while) {
        set_up_with(
                PROTO(TopicSetting, topic_setting, .tag = POLICY_CLEANUP, .value = CLEANUP_ACKED));
        (void) seconds_kept(0, 0);
        ASSERT_LE(seconds_kept(1, 0), 3);
        ASSERT_EQ(seconds_kept(2, 1) / 10, 3);
        ASSERT_EQ((seconds_kept(3, 1000) + 5) / 10, 12);
        broker_find_shard(node.broker, 1)->state->groups.jobs.n_marks += JOB_MARKS_MAX / 2;
        ASSERT_LE(seconds_kept(4, 1000), 3);
        broker_find_shard(node.broker, 1)->state->groups.jobs.n_marks -= JOB_MARKS_MAX / 2;
        tear_down();
}

static void
expect_position(uint64_t asked, Drmq__Proto__MirrorSyncResult result, uint64_t expected) {
        uint64_t offset;

        ASSERT_EQ(sync_group(GROUP(.offset = asked, .metadata = "m")), result);
        ASSERT_TRUE(broker_client_position(&client, "g", 1, &offset));
        ASSERT_EQ(offset, expected);
}

TEST(an_offset_follows_the_source_until_the_group_moves_here) {
        uint64_t index;

        set_up();
        append(0, 0, plain(10), 10);
        expect_position(15, RESULT(BEHIND), 10);
        restart(/* is_crash= */ false);
        expect_position(4, RESULT(SET), 4);
        ASSERT_STREQ(position_metadata(data(), "g", 1), "m");
        index = data()->index;
        expect_position(4, RESULT(SET), 4);
        ASSERT_EQ(data()->index, index);
        ASSERT_EQ(sync_group(GROUP(.has_leases = true)), RESULT(SET));
        expect_position(4, RESULT(SET), 4);

        ASSERT_EQ(broker_client_commit(&client, "g", 1, 6), DRMQ_ERROR_NONE);
        ASSERT_EQ(sync_group(GROUP(.has_leases = true)), RESULT(OTHER_MODE));
        expect_position(8, RESULT(ACTIVE), 6);
        broker_fixture_run(&node, 11 * USEC_PER_SEC);
        ASSERT_EQ(sync_group(GROUP(.is_deleted = true)), RESULT(SET));
        expect_position(5, RESULT(AHEAD), 6);
        expect_position(8, RESULT(SET), 8);

        ASSERT_EQ(access_call(&client,
                              FRAME_ORDERED_MEMBER,
                              REQUEST(OrderedMember,
                                      ordered_member,
                                      .action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_JOIN,
                                      .group = "g",
                                      .member = "m",
                                      .n_topic = 1,
                                      .topic = (char *[]){ "t" })),
                  DRMQ_ERROR_NONE);
        expect_position(9, RESULT(ACTIVE), 8);
        promote();
        expect_position(9, RESULT(FENCED), 8);
        tear_down();
}

/* Joins group "g", and fetches once. Returns the messages that it is leased, as a bit for each offset. */
static uint64_t join_and_fetch(void) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        _cleanup_(message_freep) Drmq__Proto__GroupFetchResponse *m = NULL;
        struct group_want want = { .partition_id = le64_of(1) };
        uint64_t bits = 0;

        ASSERT_EQ(access_call(&client,
                              FRAME_GROUP_JOIN,
                              REQUEST(GroupJoin,
                                      group_join,
                                      .group = "g",
                                      .member = 5,
                                      .window = 100,
                                      ONE(partition,
                                          GroupJoinPartition,
                                          PROTO(GroupJoinPartition,
                                                group_join_partition,
                                                .partition_id = 1)))),
                  DRMQ_ERROR_NONE);
        want.group_id = le64_of(groups_find(&data()->groups, 1, "g")->id);
        r = broker_client_wait(
                &client,
                broker_client_send(&client,
                                   FRAME_GROUP_FETCH,
                                   REQUEST(GroupFetch, group_fetch, .member = 5, .wait_ms = 500),
                                   &want,
                                   sizeof(want),
                                   NULL,
                                   0));
        m = broker_reply_message(r, FRAME_GROUP_FETCH);
        for (size_t i = 0; i < m->n_delivery; i++)
                for (uint64_t offset = m->delivery[i]->first_offset;
                     offset <= m->delivery[i]->last_offset;
                     offset++)
                        bits |= UINT64_C(1) << offset;
        return bits;
}

static void leave(void) {
        ASSERT_EQ(access_call(&client,
                              FRAME_GROUP_LEAVE,
                              REQUEST(GroupLeave,
                                      group_leave,
                                      .group = "g",
                                      .member = 5,
                                      .n_partition_id = 1,
                                      .partition_id = (uint64_t[]){ 1 })),
                  DRMQ_ERROR_NONE);
}

TEST(a_lease_group_gets_only_what_was_unfinished_at_the_source) {
        _cleanup_(message_freep) Drmq__Proto__MirrorReadResponse *read = NULL;
        uint64_t index;

        set_up();
        append(0, 0, plain(8), 8);
        append(8, 10, plain(2), 12);
        append(12, UINT64_C(1) << 33, NO_BATCH, UINT64_C(1) << 33);
        ASSERT_EQ(sync_group(GROUP(.has_leases = true, .offset = 7)), RESULT(SET));
        ASSERT_EQ(sync_partition(
                          PROTO(MirrorPartition,
                                mirror_partition,
                                ONE(group,
                                    MirrorGroup,
                                    GROUP(.has_leases = true,
                                          .offset = 1,
                                          .n_done = 2,
                                          .done = (uint64_t[]){ 2, 4 })),
                                .n_cancelled = 2,
                                .cancelled = (uint64_t[]){ 5, 6 },
                                ONE(moved,
                                    MirrorMoved,
                                    PROTO(MirrorMoved, mirror_moved, .group = "g", .offset = 7)))),
                  RESULT(SET));
        restart(/* is_crash= */ false);

        /* What this broker would send as a source is what it has already. */
        read = call(FRAME_MIRROR_READ,
                    REQUEST(MirrorRead,
                            mirror_read,
                            .n_partition_id = 1,
                            .partition_id = (uint64_t[]){ 1 }));
        ASSERT_EQ(read->partition[0]->group[0]->offset, 1);
        ASSERT_EQ(read->partition[0]->cancelled[0], 5);
        ASSERT_EQ(read->partition[0]->moved[0]->offset, 7);
        index = data()->index;
        ASSERT_EQ(sync_partition(read->partition[0]), RESULT(SET));
        ASSERT_EQ(data()->index, index);

        ASSERT_EQ(join_and_fetch() | join_and_fetch(),
                  1 << 1 | 1 << 4 | 1 << 6 | 1 << 10 | 1 << 11);
        ASSERT_EQ(sync_group(GROUP(.has_leases = true, .offset = 11)), RESULT(ACTIVE));
        ASSERT_EQ(groups_find(&data()->groups, 1, "g")->n_expired, 0);
        leave();
        ASSERT_EQ(sync_group(GROUP(.has_leases = true, .offset = 0)), RESULT(AHEAD));
        tear_down();
}

/* Acknowledges a message that join_and_fetch() has leased. */
static void acknowledge(uint64_t offset) {
        const struct group *g = groups_find(&data()->groups, 1, "g");
        struct settle_row row = { .partition_id = le64_of(1),
                                  .group_id = le64_of(g->id),
                                  .first_offset = le64_of(offset),
                                  .last_offset = le64_of(offset),
                                  .n_resets = le32_of(g->n_resets),
                                  .delivery = le32_of(1),
                                  .kind = SETTLE_ACK };

        broker_reply_free(broker_client_wait(&client,
                                             broker_client_send(&client,
                                                                FRAME_GROUP_SETTLE,
                                                                REQUEST(GroupSettle, group_settle),
                                                                &row,
                                                                sizeof(row),
                                                                NULL,
                                                                0)));
}

/* After a fail back, the group is this cluster's own, and may have finished messages out of order. */
TEST(a_lease_group_follows_a_source_that_has_finished_all_that_it_has) {
        set_up();
        append(0, 0, plain(6), 6);
        ASSERT_EQ(join_and_fetch(), 0x3f);
        acknowledge(2);
        leave();

        ASSERT_EQ(sync_group(GROUP(.has_leases = true, .n_done = 2, .done = (uint64_t[]){ 3, 5 })),
                  RESULT(AHEAD));
        ASSERT_EQ(sync_group(GROUP(.has_leases = true, .n_done = 2, .done = (uint64_t[]){ 2, 5 })),
                  RESULT(SET));
        ASSERT_EQ(join_and_fetch(), 1 << 0 | 1 << 1 | 1 << 5);
        tear_down();
}

TEST(readers_of_a_mirror_delete_nothing_that_the_source_still_needs) {
        set_up_with(
                PROTO(TopicSetting, topic_setting, .tag = POLICY_CLEANUP, .value = CLEANUP_ACKED));
        append(0, 0, plain(4), 4);
        ASSERT_EQ(broker_client_commit(&client, "local", 1, 4), DRMQ_ERROR_NONE);
        broker_fixture_run(&node, 30 * USEC_PER_SEC);
        ASSERT_EQ(partition()->first_offset, 0);

        ASSERT_EQ(sync_group(GROUP(.has_leases = true, .offset = 1)), RESULT(SET));
        broker_fixture_run(&node, 30 * USEC_PER_SEC);
        ASSERT_EQ(partition()->first_offset, 1);

        /* The group has moved here, so what it finishes is deleted after the promotion. */
        ASSERT_EQ(join_and_fetch(), 0xe);
        acknowledge(1);
        leave();
        broker_fixture_run(&node, 30 * USEC_PER_SEC);
        ASSERT_EQ(partition()->first_offset, 1);
        promote();
        broker_fixture_run(&node, 90 * USEC_PER_SEC);
        ASSERT_EQ(partition()->first_offset, 2);
        tear_down();
}

TEST(a_group_that_came_first_loses_nothing_to_the_first_offset) {
        set_up();
        ASSERT_EQ(join_and_fetch(), 0);
        expect(send_at(0, 20, NO_BATCH, /* is_start= */ true), DRMQ_ERROR_NONE, 20);
        append(20, 20, plain(1), 21);
        ASSERT_EQ(join_and_fetch(), 1 << 20);
        ASSERT_EQ(groups_find(&data()->groups, 1, "g")->n_lost, 0);
        tear_down();
}

TEST(dead_letters_wait_while_their_topic_is_a_mirror) {
        struct settle_row row = { .partition_id = le64_of(1),
                                  .group_id = le64_of(1),
                                  .delivery = le32_of(1),
                                  .kind = SETTLE_REJECT };

        set_up();
        ASSERT_EQ(create("dlq.g.t", /* setting= */ NULL), DRMQ_ERROR_NONE);
        append(0, 0, plain(1), 1);
        ASSERT_EQ(join_and_fetch(), 1);
        broker_reply_free(broker_client_wait(&client,
                                             broker_client_send(&client,
                                                                FRAME_GROUP_SETTLE,
                                                                REQUEST(GroupSettle, group_settle),
                                                                &row,
                                                                sizeof(row),
                                                                NULL,
                                                                0)));
        broker_fixture_run(&node, 2 * USEC_PER_SEC);
        ASSERT_EQ(groups_find(&data()->groups, 1, "g")->n_waiting[WAITING_DYING], 1);
        ASSERT_EQ(broker_client_read(&client, 2, 0), 0);
        tear_down();
}

TEST(retention_counts_from_the_append_in_the_source) {
        const uint64_t minute_ms = 60000, n = 2 * (uint64_t) SOURCE_TIMES_MAX;
        uint64_t first_ms;

        set_up_with(PROTO(TopicSetting,
                          topic_setting,
                          .tag = POLICY_RETENTION_MS,
                          .value = (n - 100) * minute_ms));
        first_ms = (uint64_t) io_wall_ms(node.broker->io) - n * minute_ms;
        for (uint64_t i = 0, ms = first_ms; i < n; i++, ms += minute_ms)
                expect(send_row((struct mirror_slice){ .expected_offset = le64_of(i),
                                                       .base_offset = le64_of(i),
                                                       .append_ms_high =
                                                               le16_of((uint16_t) (ms >> 32)),
                                                       .append_ms_low = le32_of((uint32_t) ms) },
                                plain(1),
                                /* is_start= */ false),
                       DRMQ_ERROR_NONE,
                       i + 1);
        restart(/* is_crash= */ false);
        broker_fixture_run(&node, USEC_PER_MINUTE);
        ASSERT_EQ(partition()->first_offset, 0);

        promote();
        for (unsigned i = 0; i < 2; i++) {
                uint64_t n_expired;

                broker_fixture_run(&node, 10 * USEC_PER_MINUTE);
                n_expired = ((uint64_t) io_wall_ms(node.broker->io) - first_ms) / minute_ms -
                            (n - 100) + 1;
                ASSERT_TRUE(partition()->first_offset <= n_expired);
                ASSERT_TRUE(partition()->first_offset + 4 >= n_expired);
        }
        tear_down();
}

TEST(a_key_is_stored_only_after_its_message_and_a_purge_erases) {
        struct mirror_key key = { .end_offset = le64_of(3), .n_partitions = le32_of(1) };
        Drmq__Proto__MirrorPartition *p = PROTO(
                MirrorPartition,
                mirror_partition,
                ONE(group, MirrorGroup, GROUP()),
                .purge_offset = 1,
                .n_key = 1,
                .key = &(ProtobufCBinaryData){ .data = (uint8_t *) &key, .len = sizeof(key) });

        set_up();
        key.time_ms = le64_of((uint64_t) io_wall_ms(node.broker->io));
        append(0, 0, plain(2), 2);
        (void) sync_partition(p);
        ASSERT_EQ(data()->keys.n_results, 0);
        append(2, 2, plain(1), 3);
        expect(send_at(3, 2, NO_BATCH, /* is_start= */ true), DRMQ_ERROR_NONE, 3);
        (void) sync_partition(p);
        restart(/* is_crash= */ true);
        ASSERT_EQ(data()->keys.n_results, 1);
        ASSERT_EQ(partition()->policy.purge_offset, 1);
        tear_down();
}

TEST(a_mirror_cannot_store_a_key_of_another_topic) {
        const struct key_hash other =
                key_hash_bind((const uint8_t *) "a known digest..", /* topic_id= */ 2);
        struct mirror_key key = { .end_offset = le64_of(1), .n_partitions = le32_of(1) };
        ProtobufCBinaryData row = { .data = (uint8_t *) &key, .len = sizeof(key) };

        set_up();
        append(0, 0, plain(1), 1);
        key.time_ms = le64_of((uint64_t) io_wall_ms(node.broker->io));
        memcpy(key.hash, &other, sizeof(other));
        for (uint8_t i = 0; i < 4; i++) {
                key.hash[0] = other.bytes[0] ^ i;
                (void) sync_partition(PROTO(MirrorPartition,
                                            mirror_partition,
                                            ONE(group, MirrorGroup, GROUP()),
                                            .n_key = 1,
                                            .key = &row));
        }
        ASSERT_TRUE(!keys_find(&data()->keys, &other, /* time_ms= */ 0));
        ASSERT_EQ(data()->keys.n_results, 1);
        tear_down();
}
