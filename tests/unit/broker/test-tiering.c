/* SPDX-License-Identifier: Apache-2.0 */
/* The writing side of cold data, on one node with a simulated bucket. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/random.h"
#include "catalog/catalog.h"
#include "drmqd/core/cold/claim.h"
#include "drmqd/core/cold/sample.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"
#include "log/store/cold-marker.h"
#include "proto/message.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/world/bucket.h"

#define VALUE_BYTES 2000u
#define HOUR_MS UINT64_C(3600000)

struct node {
        struct broker_fixture f;
        struct broker_client c;
        struct sim_bucket *bucket;
};

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static const struct partition *partition_of(struct node *n, uint64_t id) {
        return state_partition(shard_of(n)->state, id);
}

static struct tiering_status status_of(struct node *n) {
        struct tiering_status status;

        tiering_status(shard_of(n)->tiering, &status);
        return status;
}

static void run(struct node *n, unsigned seconds) {
        broker_fixture_run(&n->f, seconds * USEC_PER_SEC);
}

static void check_unlisted(void *userdata, const char *key) {
        const char *slash = strrchr(key, '/');
        uint64_t term, id;

        if (slash && cold_object_name_parse(slash + 1, &term, &id))
                ASSERT_NULL(cold_object(shard_of(userdata)->state, id));
}

static void prepare(struct node *n) {
        *n = (struct node){ .bucket = sim_bucket_new(1, NULL, NULL) };
        broker_fixture_init(&n->f, 1);
        n->f.config.clean_within_usec = 20 * USEC_PER_SEC;
        n->f.config.scrub_interval_usec = 0;
        n->f.config.tiering.object_bytes = 64 << 10;
        n->f.config.tiering.tick_usec = 100 * USEC_PER_MSEC;
        sim_bucket_on_delete(n->bucket, check_unlisted, n);
}

static void set_owner(struct node *n, uint8_t difference) {
        struct cold_marker marker = { .n_ids = 1 };
        struct io_bucket_error error;

        memcpy(marker.ids[0], datadir_identity(n->f.broker->datadir)->cluster_id, 16);
        marker.ids[0][0] ^= difference;
        ASSERT_OK(cold_marker_save(sim_bucket_io(n->bucket), &marker, &error));
}

static void start(struct node *n) {
        broker_fixture_start(&n->f);
        n->f.broker->io->bucket = sim_bucket_io(n->bucket);
        set_owner(n, 0);
        broker_client_connect(&n->c, &n->f);
}

static void begin(struct node *n) {
        prepare(n);
        start(n);
}

static void cut_power(struct node *n) {
        broker_client_end(&n->c);
        broker_fixture_end(&n->f, /* power_cut= */ true);
        start(n);
}

static void end(struct node *n) {
        ASSERT_EQ(n->f.n_fatal, 0);
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
        sim_bucket_free(n->bucket);
}

static void call(struct node *n, uint16_t type, const void *request) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                &n->c, broker_client_send(&n->c, type, request, NULL, 0, NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

static void set(struct node *n, const char *name, enum policy_setting tag, uint64_t value) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;

        setting.tag = tag;
        setting.value = value;
        q.name = (char *) name;
        q.n_setting = 1;
        q.setting = &settings;
        call(n, FRAME_TOPIC_ALTER, &q);
}

static uint64_t tiered(struct node *n, const char *name, uint32_t n_partitions, uint64_t local_ms) {
        const uint64_t id = broker_client_topic(&n->c, name, n_partitions);

        set(n, name, POLICY_LOCAL_RETENTION_MS, local_ms);
        return id;
}

static enum drmq_error try_produce(struct node *n, uint64_t id, char letter) {
        char value[VALUE_BYTES];
        struct builder b;
        struct slice batch;

        memset(value, letter, sizeof(value));
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        ASSERT_OK(builder_append(&b, NULL, 0, value, sizeof(value), NULL, 0, 1));
        ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
        builder_done(&b);
        return broker_client_try(&n->c, id, batch, NULL);
}

static void produce(struct node *n, uint64_t id, char letter, unsigned count) {
        while (count-- > 0)
                ASSERT_EQ(try_produce(n, id, letter), DRMQ_ERROR_NONE);
}

/* Counts real messages, so a range that is served as removed is noticed. */
static uint64_t read_messages(struct node *n, uint64_t id, const char *letters) {
        uint64_t offset = partition_of(n, id)->first_offset, count = 0;

        for (unsigned n_empty = 0; offset < partition_of(n, id)->next_offset;) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &n->c, broker_client_send_fetch(&n->c, id, offset, 5000, 1));
                struct batch_view v;

                if (r->frame.body.size == 0) {
                        ASSERT_LT(n_empty++, 100);
                        continue;
                }
                ASSERT_OK(batch_view_init(r->frame.body.data, r->frame.body.size, &v));
                offset = (uint64_t) batch_next_offset(&v);
                count += (uint64_t) v.n_records;
                if (letters)
                        ASSERT_EQ(r->frame.body
                                          .data[MIN(r->frame.body.size, (size_t) VALUE_BYTES) / 2],
                                  letters[offset - 1]);
        }
        return count;
}

static uint64_t count_messages(struct node *n, uint64_t id) {
        return read_messages(n, id, /* letters= */ NULL);
}

static struct tiering_status try_flush(struct node *n) {
        tiering_flush(shard_of(n)->tiering);
        for (unsigned i = 0; status_of(n).is_flushing; i++) {
                ASSERT_LT(i, 3000);
                broker_fixture_run(&n->f, 100 * USEC_PER_MSEC);
        }
        return status_of(n);
}

static void flush(struct node *n) {
        const struct tiering_status status = try_flush(n);

        ASSERT_STREQ(status.error, "");
        ASSERT_EQ(status.pending_bytes, 0);
}

static size_t count_keys(struct node *n, const char *part) {
        size_t count = 0;

        for (size_t i = 0; sim_bucket_key(n->bucket, i); i++)
                count += strstr(sim_bucket_key(n->bucket, i), part) != NULL;
        return count;
}

static bool bucket_has(struct node *n, char letter) {
        char needle[64];

        memset(needle, letter, sizeof(needle));
        for (size_t i = 0, size; sim_bucket_key(n->bucket, i); i++) {
                const uint8_t *p = sim_bucket_peek(n->bucket, sim_bucket_key(n->bucket, i), &size);

                if (memmem(p, size, needle, sizeof(needle)))
                        return true;
        }
        return false;
}

static void assert_evicted(struct node *n, uint64_t id, uint64_t count) {
        ASSERT_EQ(store_evicted_offset(shard_log_store(shard_of(n)->log), id),
                  partition_of(n, id)->next_offset);
        ASSERT_EQ(count_messages(n, id), count);
}

TEST(a_flush_moves_tiered_topics_into_shared_objects) {
        struct node n;
        uint64_t id, plain;

        begin(&n);
        plain = broker_client_topic(&n.c, "plain", 1);
        id = tiered(&n, "t", 20, HOUR_MS);
        for (unsigned i = 0; i < 100; i++)
                produce(&n, id + i % 20, 'T', 1);
        produce(&n, plain, 'L', 5);
        flush(&n);
        ASSERT_EQ(count_keys(&n, ".pack"), 4);
        ASSERT_EQ(status_of(&n).local_bytes, 0);
        ASSERT_FALSE(bucket_has(&n, 'L'));
        ASSERT_GE(count_keys(&n, "/0/catalog-"), 1);
        ASSERT_GE(count_keys(&n, "/1/catalog-"), 1);
        ASSERT_LE(count_keys(&n, "/1/catalog-"), 2);

        run(&n, 10);
        cut_power(&n);
        for (unsigned i = 0; i < 20; i++)
                assert_evicted(&n, id + i, 5);

        /* Without tiering, the cold data stays readable and nothing more is uploaded. */
        set(&n, "t", POLICY_LOCAL_RETENTION_MS, 0);
        produce(&n, id, 'N', 3);
        flush(&n);
        ASSERT_FALSE(bucket_has(&n, 'N'));
        ASSERT_EQ(count_messages(&n, id), 8);
        end(&n);
}

TEST(deleting_a_tiny_topic_uploads_nothing_of_the_stream_again) {
        uint64_t stream, tiny[2], before;
        struct node n;

        prepare(&n);
        n.f.config.tiering.object_bytes = 1 << 20;
        n.f.config.tiering.grace_usec = USEC_PER_SEC;
        start(&n);
        tiny[0] = tiered(&n, "first", 1, HOUR_MS);
        stream = tiered(&n, "stream", 2, HOUR_MS);
        tiny[1] = tiered(&n, "second", 1, HOUR_MS);
        produce(&n, tiny[0], 'A', 1);
        produce(&n, stream, 'S', 150);
        produce(&n, tiny[1], 'B', 1);
        flush(&n);
        cut_power(&n);
        flush(&n);
        ASSERT_EQ(status_of(&n).uploaded_bytes, 0);

        ASSERT_EQ(broker_client_delete(&n.c, "first"), DRMQ_ERROR_NONE);
        run(&n, 20);
        before = status_of(&n).uploaded_bytes;
        ASSERT_LE(before, 2 * VALUE_BYTES);
        ASSERT_EQ(broker_client_delete(&n.c, "second"), DRMQ_ERROR_NONE);
        run(&n, 20);
        ASSERT_EQ(status_of(&n).uploaded_bytes, before);
        ASSERT_FALSE(bucket_has(&n, 'A') || bucket_has(&n, 'B'));
        assert_evicted(&n, stream, 150);
        end(&n);
}

TEST(a_staged_object_is_not_synced) {
        struct node n;

        begin(&n);
        produce(&n, tiered(&n, "t", 1, HOUR_MS), 'T', 100);
        sim_disk_fail(n.f.disk, SIM_DISK_SYNC, "cold-upload/", 1, EIO);
        flush(&n);
        ASSERT_EQ(sim_disk_fail_clear(n.f.disk), 1);
        end(&n);
}

TEST(uploads_keep_up_with_writes_that_exceed_the_rate_of_the_cleaner) {
        struct node n;
        uint64_t id;

        prepare(&n);
        n.f.config.tiering.object_bytes = 8 << 20;
        n.f.config.clean_bytes_per_second = 128 << 10;
        n.f.config.checkpoint_bytes = SEGMENT_BYTES_MIN;
        start(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        for (unsigned i = 0; i < 80; i++) {
                produce(&n, id, 'T', 100);
                broker_fixture_run(&n.f, 50 * USEC_PER_MSEC);
        }
        ASSERT_GT(partition_of(&n, id)->cold.cold_offset, 0);
        end(&n);
}

TEST(messages_are_uploaded_evicted_and_deleted_by_age) {
        struct node n;
        uint64_t id;

        prepare(&n);
        n.f.config.tiering.upload_usec = 5 * USEC_PER_SEC;
        n.f.config.tiering.grace_usec = 60 * USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 1, 30000);
        set(&n, "t", POLICY_RETENTION_MS, 100000);
        produce(&n, id, 'A', 10);
        run(&n, 20);
        ASSERT_EQ(partition_of(&n, id)->cold.cold_offset, 10);
        ASSERT_EQ(partition_of(&n, id)->cold.local_offset, 0);
        run(&n, 30);
        assert_evicted(&n, id, 10);

        produce(&n, id, 'B', 10);
        run(&n, 65);
        ASSERT_EQ(partition_of(&n, id)->first_offset, 10);
        ASSERT_EQ(count_messages(&n, id), 10);
        ASSERT_EQ(status_of(&n).n_garbage, 1);
        ASSERT_TRUE(bucket_has(&n, 'A'));
        run(&n, 60);
        ASSERT_FALSE(bucket_has(&n, 'A'));
        run(&n, 60);
        ASSERT_EQ(count_keys(&n, ".pack"), 0);
        end(&n);
}

TEST(retention_by_size_counts_cold_data) {
        struct node n;
        uint64_t id;

        begin(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        produce(&n, id, 'T', 200);
        flush(&n);
        set(&n, "t", POLICY_RETENTION_BYTES, 50 * VALUE_BYTES);
        run(&n, 10);
        ASSERT_GE(count_messages(&n, id), 48);
        ASSERT_LE(count_messages(&n, id), 85);
        ASSERT_GT(status_of(&n).n_garbage, 0);
        end(&n);
}

TEST(an_outage_or_another_owner_delays_uploads_and_is_reported) {
        struct tiering_status status;
        struct node n;
        uint64_t id;

        begin(&n);
        id = tiered(&n, "t", 1, 1);
        run(&n, 2);
        sim_bucket_set_outage(n.bucket, IO_BUCKET_UNREACHABLE);
        produce(&n, id, 'T', 50);
        run(&n, 60);
        status = try_flush(&n);
        ASSERT_NOT_NULL(strstr(status.error, "cannot upload messages"));
        ASSERT_GE(status.lag_ms, 60000);
        ASSERT_EQ(count_messages(&n, id), 50);

        sim_bucket_set_outage(n.bucket, IO_BUCKET_OK);
        set_owner(&n, 1);
        run(&n, 20);
        ASSERT_EQ(count_keys(&n, ".pack"), 0);

        set_owner(&n, 0);
        run(&n, 20);
        status = status_of(&n);
        ASSERT_STREQ(status.error, "");
        ASSERT_EQ(status.lag_ms, 0);
        assert_evicted(&n, id, 50);
        end(&n);
}

static void purge(struct node *n, uint64_t id, uint64_t offset) {
        Drmq__Proto__PurgeRequest q = DRMQ__PROTO__PURGE_REQUEST__INIT;

        q.n_partition_id = q.n_offset = 1;
        q.partition_id = &id;
        q.offset = &offset;
        call(n, FRAME_PURGE, &q);
}

TEST(the_objects_of_a_deleted_topic_get_the_grace_period) {
        uint64_t id;
        struct node n;

        prepare(&n);
        n.f.config.tiering.grace_usec = 100 * USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        produce(&n, id, 'K', 5);
        produce(&n, tiered(&n, "deleted", 1, HOUR_MS), 'D', 5);
        flush(&n);

        sim_bucket_set_outage(n.bucket, IO_BUCKET_TIMEOUT);
        ASSERT_EQ(broker_client_delete(&n.c, "deleted"), DRMQ_ERROR_NONE);
        run(&n, 5);
        sim_bucket_set_outage(n.bucket, IO_BUCKET_OK);
        cut_power(&n);
        run(&n, 60);
        ASSERT_TRUE(bucket_has(&n, 'D'));
        ASSERT_FALSE(status_of(&n).is_erasing);
        run(&n, 100);
        ASSERT_FALSE(bucket_has(&n, 'D'));
        ASSERT_EQ(count_messages(&n, id), 5);
        end(&n);
}

TEST(a_purge_erases_objects_without_grace_also_if_a_deletion_follows) {
        uint64_t id, deleted;
        struct node n;

        begin(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        deleted = tiered(&n, "deleted", 1, HOUR_MS);
        produce(&n, id, 'P', 10);
        produce(&n, id, 'K', 10);
        produce(&n, deleted, 'D', 40);
        flush(&n);

        purge(&n, id, 10);
        run(&n, 20);
        ASSERT_FALSE(bucket_has(&n, 'P'));
        ASSERT_EQ(count_messages(&n, deleted), 40);

        sim_bucket_set_outage(n.bucket, IO_BUCKET_TIMEOUT);
        purge(&n, deleted, 40);
        ASSERT_EQ(broker_client_delete(&n.c, "deleted"), DRMQ_ERROR_NONE);
        run(&n, 30);
        ASSERT_TRUE(status_of(&n).is_overdue);
        sim_bucket_set_outage(n.bucket, IO_BUCKET_OK);
        run(&n, 20);
        ASSERT_FALSE(bucket_has(&n, 'D'));
        ASSERT_FALSE(status_of(&n).is_erasing);
        assert_evicted(&n, id, 10);
        end(&n);
}

TEST(a_flush_does_not_overtake_the_deletion_of_a_topic) {
        struct node n;

        begin(&n);
        produce(&n, tiered(&n, "deleted", 1, HOUR_MS), 'D', 40);
        flush(&n);

        /* The shard is still dropping the partitions of an earlier topic. */
        shard_of(&n)->is_dropping = true;
        ASSERT_EQ(broker_client_delete(&n.c, "deleted"), DRMQ_ERROR_NONE);
        ASSERT_NOT_NULL(strstr(try_flush(&n).error, "deleted topic"));

        tiering_flush(shard_of(&n)->tiering);
        run(&n, 1);
        ASSERT_TRUE(status_of(&n).is_flushing);
        shard_of(&n)->is_dropping = false;
        ASSERT_OK(topics_reconcile(n.f.broker));
        flush(&n);
        ASSERT_EQ(shard_of(&n)->state->cold.objects.n_nodes, 0);
        end(&n);
}

static void request_flush(struct node *n) {
        Drmq__Proto__ColdRequest q = DRMQ__PROTO__COLD_REQUEST__INIT;

        q.action = DRMQ__PROTO__COLD_ACTION__COLD_FLUSH;
        call(n, FRAME_COLD, &q);
}

TEST(a_flush_survives_a_power_cut_at_any_time_and_happens_once) {
        for (usec_t usec = 0; usec < 2 * USEC_PER_SEC; usec = 2 * usec + USEC_PER_MSEC) {
                struct node n;
                uint64_t id;

                begin(&n);
                id = tiered(&n, "t", 1, HOUR_MS);
                produce(&n, id, 'A', 40);
                request_flush(&n);
                broker_fixture_run(&n.f, usec);
                cut_power(&n);
                run(&n, 10);
                ASSERT_EQ(partition_of(&n, id)->cold.local_offset, 40);
                ASSERT_TRUE(status_of(&n).checkpoint_ms > 0);

                produce(&n, id, 'B', 1);
                cut_power(&n);
                run(&n, 10);
                ASSERT_EQ(partition_of(&n, id)->cold.local_offset, 40);
                end(&n);
        }
}

TEST(a_failed_flush_is_reported_until_it_has_been_completed) {
        struct node n;
        uint64_t id;

        begin(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        produce(&n, id, 'A', 10);
        set_owner(&n, 1);
        request_flush(&n);
        request_flush(&n);
        for (unsigned i = 0; i < 10; i++) {
                run(&n, 2);
                ASSERT_TRUE(status_of(&n).error[0]);
        }
        set_owner(&n, 0);
        run(&n, 10);
        ASSERT_STREQ(status_of(&n).error, "");
        ASSERT_EQ(partition_of(&n, id)->cold.local_offset, 10);
        ASSERT_EQ(shard_of(&n)->state->cold.n_flushes, 0);
        end(&n);
}

TEST(an_object_that_vanishes_before_eviction_is_uploaded_again) {
        struct io_bucket_error error;
        char key[COLD_KEY_MAX];
        struct node n;
        uint64_t id;

        prepare(&n);
        n.f.config.tiering.upload_usec = USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 1, 30000);
        produce(&n, id, 'T', 10);
        run(&n, 15);
        sim_bucket_on_delete(n.bucket, NULL, NULL);
        cold_object_key(key, &partition_of(&n, id)->cold.extents[0]->object->name, 1);
        ASSERT_OK(io_bucket_delete(sim_bucket_io(n.bucket), key, &error));
        run(&n, 40);
        assert_evicted(&n, id, 10);
        end(&n);
}

TEST(an_object_that_is_found_corrupt_before_eviction_is_uploaded_again) {
        char key[COLD_KEY_MAX];
        struct node n;
        uint64_t id;
        size_t size;

        prepare(&n);
        n.f.config.tiering.upload_usec = USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 1, 30000);
        produce(&n, id, 'T', 10);
        run(&n, 15);
        cold_object_key(key, &partition_of(&n, id)->cold.extents[0]->object->name, 1);
        sim_bucket_peek(n.bucket, key, &size)[500] ^= 1;
        cold_sampler_start(n.f.broker->cold_sampler, /* is_requested= */ true);
        run(&n, 40);
        ASSERT_EQ(cold_sampler_status(n.f.broker->cold_sampler).n_found, 1);
        ASSERT_EQ(cold_sampler_status(n.f.broker->cold_sampler).n_findings, 0);
        assert_evicted(&n, id, 10);
        end(&n);
}

static void on_logged(_unused_ struct waiter *w, int error) {
        ASSERT_OK(error);
}

static void log_admin(struct node *n, struct byte_writer *w) {
        struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        struct waiter waiter = {};

        ASSERT_OK(proposal_take_body(p, w));
        shard_propose(shard_of(n), p, shard_append_time_ms(shard_of(n)), &waiter, on_logged);
        run(n, 2);
}

static void cold_call(struct node *n, Drmq__Proto__ColdAction action, const char *name) {
        Drmq__Proto__ColdRequest q = DRMQ__PROTO__COLD_REQUEST__INIT;

        q.action = action;
        q.name = (char *) name;
        call(n, FRAME_COLD, &q);
}

/* Uploads 20 messages as one extent, evicts those below @offset as if extents had been merged, and then deletes
 * the object. Returns the partition. */
static uint64_t lose_object(struct node *n, uint64_t offset, char key[static COLD_KEY_MAX]) {
        struct io_bucket_error error;
        struct byte_writer w = {};
        uint64_t id;

        prepare(n);
        n->f.config.tiering.upload_usec = 5 * USEC_PER_SEC;
        start(n);
        id = tiered(n, "t", 1, HOUR_MS);
        produce(n, id, 'E', 10);
        produce(n, id, 'L', 10);
        run(n, 20);
        ASSERT_EQ(partition_of(n, id)->cold.n_extents, 1);
        ASSERT_EQ(partition_of(n, id)->cold.cold_offset, 20);
        cold_write_evict(&w, id, offset);
        log_admin(n, &w);
        cleaner_request(shard_of(n)->cleaner);
        run(n, 10);
        ASSERT_EQ(store_evicted_offset(shard_log_store(shard_of(n)->log), id), offset);

        sim_bucket_on_delete(n->bucket, NULL, NULL);
        cold_object_key(key, &partition_of(n, id)->cold.extents[0]->object->name, 1);
        ASSERT_OK(io_bucket_delete(sim_bucket_io(n->bucket), key, &error));
        return id;
}

TEST(the_local_part_of_a_lost_object_is_kept_and_then_uploaded_again) {
        char key[COLD_KEY_MAX];
        struct node n;
        const uint64_t id = lose_object(&n, 10, key);

        ASSERT_NOT_NULL(strstr(try_flush(&n).error, key));
        run(&n, 10);
        ASSERT_NOT_NULL(strstr(status_of(&n).error, "still on local disks"));
        ASSERT_EQ(partition_of(&n, id)->cold.local_offset, 10);

        cold_call(&n, DRMQ__PROTO__COLD_ACTION__COLD_ACCEPT_LOSS, key);
        run(&n, 20);
        flush(&n);
        ASSERT_EQ(partition_of(&n, id)->cold.local_offset, 20);
        purge(&n, id, 10);
        run(&n, 20);
        assert_evicted(&n, id, 10);
        end(&n);
}

TEST(a_purge_of_a_lost_object_keeps_the_messages_that_are_still_local) {
        char key[COLD_KEY_MAX];
        struct node n;
        const uint64_t id = lose_object(&n, 10, key);

        purge(&n, id, 5);
        cold_call(&n, DRMQ__PROTO__COLD_ACTION__COLD_ACCEPT_LOSS, key);
        run(&n, 20);
        flush(&n);
        ASSERT_TRUE(bucket_has(&n, 'L'));
        purge(&n, id, 10);
        run(&n, 20);
        assert_evicted(&n, id, 10);
        end(&n);
}

static void set_clock(struct node *n, int64_t wall_ms) {
        sim_process_shift_wall(n->f.process, wall_ms - io_wall_ms(n->f.broker->io));
        for (unsigned i = 0; llabs(shard_now_ms(shard_of(n)) - wall_ms) > (int64_t) HOUR_MS; i++) {
                ASSERT_LT(i, 1200);
                run(n, 1);
        }
}

TEST(garbage_that_was_dated_by_a_clock_that_ran_ahead_is_deleted) {
        struct node n;
        uint64_t id;
        int64_t now_ms;

        prepare(&n);
        n.f.config.tiering.grace_usec = 60 * USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        produce(&n, id, 'A', 10);
        flush(&n);
        produce(&n, id, 'B', 10);
        flush(&n);

        now_ms = shard_now_ms(shard_of(&n));
        set_clock(&n, now_ms + (int64_t) (10000 * HOUR_MS));
        set(&n, "t", POLICY_RETENTION_BYTES, 5 * VALUE_BYTES);
        for (unsigned i = 0; status_of(&n).n_garbage == 0; i++) {
                ASSERT_LT(i, 600);
                run(&n, 1);
        }
        set_clock(&n, now_ms + (int64_t) HOUR_MS);
        run(&n, 50);
        ASSERT_TRUE(bucket_has(&n, 'A'));
        run(&n, 80);
        ASSERT_FALSE(bucket_has(&n, 'A'));
        ASSERT_EQ(status_of(&n).n_garbage, 0);
        end(&n);
}

/* Stores a claim as a copy of the cluster would. */
static void claim_as_copy(struct node *n, uint64_t number) {
        char prefix[COLD_KEY_MAX], key[IO_BUCKET_KEY_MAX];
        struct io_bucket_error error;

        (void) snprintf(key,
                        sizeof(key),
                        "%swriter-%020" PRIu64 "-%020u",
                        cold_prefix(prefix, datadir_identity(n->f.broker->datadir)->cluster_id, 1),
                        number,
                        7u);
        ASSERT_OK(io_bucket_put_bytes(sim_bucket_io(n->bucket), key, "\n", 1, &error));
}

TEST(a_second_writer_stops_deletions_until_a_takeover) {
        /* The copy has made the same number of claims as this cluster, or more. */
        for (unsigned lead = 0; lead < 3; lead++) {
                struct node n;
                uint64_t id;

                begin(&n);
                id = tiered(&n, "t", 1, HOUR_MS);
                produce(&n, id, 'P', 10);
                flush(&n);
                cut_power(&n);
                flush(&n);
                ASSERT_EQ(count_keys(&n, "/1/writer-"), 1);

                claim_as_copy(&n, shard_of(&n)->state->cold.claim.number + lead);
                run(&n, 10); /* an idle shard notices it */
                ASSERT_NOT_NULL(strstr(status_of(&n).error, "another copy of this cluster"));
                ASSERT_EQ(count_keys(&n, CLAIM_CONFLICT_NAME), 1);
                purge(&n, id, 10);
                run(&n, 30);
                ASSERT_TRUE(bucket_has(&n, 'P'));

                cold_call(&n, DRMQ__PROTO__COLD_ACTION__COLD_TAKE_OVER, "");
                flush(&n);
                ASSERT_FALSE(bucket_has(&n, 'P'));
                end(&n);
        }
}

/* Publishes the same generation just after the claims were checked, like a copy that a stale listing has hidden. */
static void publish_as_copy(void *userdata, const char *deleted) {
        struct node *n = userdata;
        struct io_bucket_error error;
        char key[COLD_KEY_MAX];

        if (!strstr(deleted, "/1/writer-"))
                return;
        catalog_key(key,
                    datadir_identity(n->f.broker->datadir)->cluster_id,
                    1,
                    shard_of(n)->state->cold.claim.number);
        ASSERT_OK(io_bucket_put_bytes(sim_bucket_io(n->bucket), key, "copy", 4, &error));
}

TEST(a_writer_that_loses_a_generation_neither_deletes_nor_evicts) {
        struct node n;
        uint64_t id;

        begin(&n);
        id = tiered(&n, "t", 1, 1);
        produce(&n, id, 'P', 10);
        flush(&n);
        sim_bucket_on_delete(n.bucket, publish_as_copy, &n);
        produce(&n, id, 'N', 10);
        purge(&n, id, 10);
        run(&n, 30);
        ASSERT_NOT_NULL(strstr(status_of(&n).error, "already exists"));
        ASSERT_TRUE(bucket_has(&n, 'P'));
        ASSERT_EQ(partition_of(&n, id)->cold.cold_offset, 20);
        ASSERT_EQ(partition_of(&n, id)->cold.local_offset, 10);
        end(&n);
}

/* ---- Copies of a node that share its bucket ---- */

struct history {
        struct node n;
        uint64_t kept, scratch; /* partitions that share their objects */
        char letters[256];      /* of the messages in @kept */
};

static void history_add(struct history *h, char letter, unsigned count) {
        ASSERT_LT(strlen(h->letters) + count, sizeof(h->letters));
        memset(h->letters + strlen(h->letters), letter, count);
        produce(&h->n, h->kept, letter, count);
        produce(&h->n, h->scratch, 'S', 1);
}

static void history_begin(struct history *h, uint64_t catalog_max) {
        *h = (struct history){};
        prepare(&h->n);
        sim_bucket_on_delete(h->n.bucket, NULL, NULL);
        h->n.f.config.tiering.grace_usec = h->n.f.config.tiering.upload_usec = USEC_PER_SEC;
        h->n.f.config.tiering.catalog_max = catalog_max;
        start(&h->n);
        h->kept = tiered(&h->n, "kept", 1, 1);
        h->scratch = tiered(&h->n, "scratch", 1, 1);
        history_add(h, 'a', 3);
        flush(&h->n);
}

/* Starts a snapshot of the disk in a world of its own, whose time passes only while the test uses it. */
static void history_fork(const struct history *from, uint64_t seed, struct history *to) {
        struct node *n = &to->n;

        *to = *from;
        *n = (struct node){ .bucket = from->n.bucket };
        broker_fixture_init(&n->f, seed);
        n->f.config = from->n.f.config;
        n->f.config.tracer = &n->f.tracer;
        sim_disk_free(n->f.disk);
        ASSERT_OK(sim_disk_clone(from->n.f.disk, seed, &n->f.disk));
        broker_fixture_run(&n->f, sim_world_now(from->n.f.world) + 3600 * USEC_PER_SEC);
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
        n->f.broker->io->bucket = sim_bucket_io(n->bucket);
}

static void history_end_fork(struct history *h) {
        h->n.bucket = NULL;
        end(&h->n);
}

static void history_purge(struct history *h) {
        purge(&h->n, h->scratch, partition_of(&h->n, h->scratch)->next_offset);
}

static void history_check(struct history *h) {
        run(&h->n, 10);
        ASSERT_EQ(read_messages(&h->n, h->kept, h->letters), strlen(h->letters));
}

/* Afterwards, the bucket has this history and nothing else. */
static void history_take_over(struct history *h) {
        Drmq__Proto__ColdRequest q = DRMQ__PROTO__COLD_REQUEST__INIT;
        struct io_bucket_error error;
        struct cold_marker marker;
        _cleanup_(catalog_done) struct catalog c = {
                .bucket = sim_bucket_io(h->n.bucket), .marker = &marker, .shard = 1, .error = &error
        };

        run(&h->n, 10);
        q.action = DRMQ__PROTO__COLD_ACTION__COLD_TAKE_OVER;
        q.force = true;
        call(&h->n, FRAME_COLD, &q);
        history_purge(h);
        run(&h->n, 20);
        flush(&h->n);
        history_check(h);
        ASSERT_FALSE(bucket_has(&h->n, 'S'));
        ASSERT_EQ(count_keys(&h->n, ".pack"), status_of(&h->n).n_objects);
        ASSERT_OK(cold_marker_load(c.bucket, &marker, &error));
        ASSERT_EQ(catalog_load(&c), 1);
        ASSERT_EQ(c.state->cold.claim.token, shard_of(&h->n)->state->cold.claim.token);
}

static void history_step(struct history *h, struct random *random, char letter) {
        const unsigned rate = random_chance(random, 1, 3) ? 50000 : 0;

        sim_bucket_set_faults(h->n.bucket, &(struct sim_bucket_faults){ rate, rate, rate, rate });
        if (random_chance(random, 1, 3))
                history_purge(h);
        else
                history_add(h, letter, (unsigned) random_between(random, 1, 4));
        if (random_chance(random, 2, 3))
                tiering_flush(shard_of(&h->n)->tiering);
        broker_fixture_run(&h->n.f,
                           random_below(random, 4 * USEC_PER_SEC) >> random_below(random, 4));
        sim_bucket_set_faults(h->n.bucket, &(struct sim_bucket_faults){});
        while (random_chance(random, 1, 2) && sim_bucket_land(h->n.bucket))
                ;
}

/* The copy is a clone if it runs beside the original, and a rollback or an old backup if it runs afterwards. */
static void run_copies(uint64_t seed) {
        const enum sim_conditions conditions = seed % _SIM_CONDITIONS_MAX;
        struct history h[2];
        struct random random;
        uint64_t at;

        printf("# seed %" PRIu64 "\n", seed);
        random_init(&random, seed);
        history_begin(h, /* catalog_max= */ seed % 2 ? 10 : 0);
        sim_bucket_set_conditions(h->n.bucket, conditions);
        for (unsigned i = 0; i < 3; i++)
                history_step(h, &random, 'b');
        history_fork(h, 100 + seed, h + 1);
        at = random_below(&random, 2);
        for (unsigned i = 0; i < 12; i++) {
                history_step(h + at, &random, (char) ('x' + at));
                at ^= random_chance(&random, 1, 6);
        }
        while (sim_bucket_land(h->n.bucket))
                ;
        history_check(h);
        history_check(h + 1);

        at = random_below(&random, 2);
        history_take_over(h + at);
        ASSERT_FALSE(bucket_has(&h->n, (char) ('y' - at)));
        ASSERT_EQ(status_of(&h[at].n).is_unconditional, conditions != SIM_CONDITIONS_HONORED);
        history_end_fork(h + 1);
        end(&h->n);
}

TEST(clones_rollbacks_and_old_backups_keep_their_messages) {
        const uint64_t n = strtoull(getenv("DRMQ_COPY_SEEDS") ?: "24", NULL, 10);

        for (uint64_t seed = 0; seed < n; seed++)
                run_copies(seed);
}

TEST(an_old_copy_reads_only_its_own_part_of_a_merged_object) {
        struct cold_marker marker = { .n_ids = 2 };
        struct io_bucket_error error;
        struct history original, old;

        history_begin(&original, /* catalog_max= */ 10);
        history_fork(&original, 7, &old);
        while (partition_of(&original.n, original.kept)->cold.extents[0]->next_offset == 3) {
                history_add(&original, 'x', 3);
                run(&original.n, 5);
        }
        /* It does not own the bucket, so it cannot rewrite the object yet. */
        memcpy(marker.ids[1], datadir_identity(old.n.f.broker->datadir)->cluster_id, 16);
        ASSERT_OK(cold_marker_save(sim_bucket_io(old.n.bucket), &marker, &error));
        history_add(&old, 'y', 2);
        history_check(&old);
        ASSERT_TRUE(partition_of(&old.n, old.kept)->cold.extents[0]->is_partial);
        set_owner(&old.n, 0);
        history_take_over(&old);
        ASSERT_FALSE(bucket_has(&old.n, 'x'));
        history_end_fork(&old);
        end(&original.n);
}

TEST(an_abandoned_copy_is_not_given_other_messages_at_its_offsets) {
        struct history abandoned, real;
        uint64_t object;

        history_begin(&abandoned, /* catalog_max= */ 0);
        history_fork(&abandoned, 7, &real);
        history_add(&abandoned, 'x', 3);
        flush(&abandoned.n);
        object = partition_of(&abandoned.n, abandoned.kept)->cold.extents[1]->object->name.id;
        history_add(&real, 'y', 3);
        history_take_over(&real);

        run(&abandoned.n, 20);
        ASSERT_EQ(partition_of(&abandoned.n, abandoned.kept)->cold.extents[0]->object->name.id,
                  partition_of(&real.n, real.kept)->cold.extents[0]->object->name.id);
        ASSERT_EQ(partition_of(&abandoned.n, abandoned.kept)->cold.extents[1]->object->name.id,
                  object);
        history_end_fork(&real);
        end(&abandoned.n);
}

/* Gives the catalogs the names of releases that had no generations. */
static void name_catalogs_as_checkpoints(struct node *n) {
        struct io_bucket *bucket = sim_bucket_io(n->bucket);
        struct io_bucket_error error;

        for (size_t i = 0, size; sim_bucket_key(n->bucket, i);) {
                const char *key = sim_bucket_key(n->bucket, i++), *name = strstr(key, "/catalog-");
                char from[IO_BUCKET_KEY_MAX], to[IO_BUCKET_KEY_MAX];
                const uint8_t *bytes;

                if (!name)
                        continue;
                (void) snprintf(from, sizeof(from), "%s", key);
                (void) snprintf(to,
                                sizeof(to),
                                "%.*s/checkpoint%s",
                                (int) (name - key),
                                key,
                                strchr(name, '-'));
                bytes = sim_bucket_peek(n->bucket, from, &size);
                ASSERT_OK(io_bucket_put_bytes(bucket, to, bytes, size, &error));
                ASSERT_OK(io_bucket_delete(bucket, from, &error));
                i = 0;
        }
}

TEST(catalogs_replace_the_checkpoints_of_an_old_bucket) {
        struct node n;

        begin(&n);
        produce(&n, tiered(&n, "t", 1, HOUR_MS), 'T', 3);
        flush(&n);
        name_catalogs_as_checkpoints(&n);
        ASSERT_EQ(count_keys(&n, "/1/checkpoint-"), 2);

        cut_power(&n);
        produce(&n, tiered(&n, "u", 1, HOUR_MS), 'T', 3);
        run(&n, 5);
        flush(&n);
        ASSERT_EQ(count_keys(&n, "/1/catalog-"), 2);
        ASSERT_EQ(count_keys(&n, "/checkpoint-"), 0);
        end(&n);
}

TEST(switching_tiering_off_keeps_cold_messages_from_the_limit_of_the_log) {
        uint64_t id, plain;
        struct node n;

        prepare(&n);
        n.f.config.log_max_bytes = 4 * SEGMENT_BYTES_MIN;
        start(&n);
        plain = broker_client_topic(&n.c, "plain", 1);
        id = tiered(&n, "t", 1, HOUR_MS);
        produce(&n, id, 'T', 10);
        flush(&n);
        set(&n, "t", POLICY_LOCAL_RETENTION_MS, 0);
        run(&n, 5);
        produce(&n, id, 'N', 1);
        produce(&n, plain, 'L', 1);
        for (unsigned i = 0; partition_of(&n, plain)->first_offset < 1000; i++) {
                ASSERT_LT(i, 1000);
                produce(&n, plain, 'L', 50);
                run(&n, 1);
        }
        ASSERT_EQ(count_messages(&n, id), 11);
        end(&n);
}

TEST(a_corrupt_batch_is_never_uploaded_as_removed) {
        struct pack_cursor cursor = { 0 };
        struct pack_row row;
        struct node n;
        uint64_t id;

        begin(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        produce(&n, id, 'T', 10);
        run(&n, 2);
        cleaner_flush(shard_of(&n)->cleaner);
        run(&n, 10);
        cursor.io = sim_disk_io(n.f.disk);
        cursor.pack = shard_log_store(shard_of(&n)->log)->packs[0];
        ASSERT_OK(pack_cursor_row(&cursor, 4, &row));
        ASSERT_OK(sim_disk_flip_bit(n.f.disk, cursor.pack->data_path, row.pos + 500, 0));
        pack_cursor_done(&cursor);

        flush(&n);
        ASSERT_EQ(partition_of(&n, id)->cold.n_extents, 2);
        ASSERT_EQ(partition_of(&n, id)->cold.extents[0]->next_offset, 4);
        ASSERT_EQ(partition_of(&n, id)->cold.extents[1]->first_offset, 4);
        ASSERT_EQ(partition_of(&n, id)->cold.extents[1]->n_rows, 6);
        ASSERT_TRUE(partition_of(&n, id)->cold.extents[1]->has_lost);
        end(&n);
}

TEST(faults_and_power_cuts_lose_nothing_and_leave_no_orphans) {
        struct node n;
        uint64_t id;

        prepare(&n);
        n.f.config.tiering.upload_usec = n.f.config.tiering.grace_usec = USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 3, 1);
        for (unsigned i = 0; i < 30; i++) {
                sim_bucket_set_faults(n.bucket,
                                      &(struct sim_bucket_faults){ .fail = 50000,
                                                                   .truncate = 50000,
                                                                   .lose = 200000,
                                                                   .defer = 200000 });
                produce(&n, id + i % 3, 'T', 10);
                broker_fixture_run(&n.f, i * 197 * USEC_PER_MSEC);
                sim_bucket_set_faults(n.bucket, &(struct sim_bucket_faults){ 0 });
                if (i % 2 == 0)
                        cut_power(&n);
        }
        while (sim_bucket_land(n.bucket))
                ;
        flush(&n);
        run(&n, 15);
        ASSERT_EQ(count_keys(&n, CLAIM_CONFLICT_NAME), 0);
        ASSERT_EQ(count_keys(&n, ".pack"), status_of(&n).n_objects);
        for (unsigned i = 0; i < 3; i++)
                assert_evicted(&n, id + i, 100);
        end(&n);
}

TEST(extents_are_merged_near_the_limit_and_the_limit_is_reported) {
        unsigned n_rounds = 0;
        struct node n;
        uint64_t id;

        prepare(&n);
        n.f.config.tiering.catalog_max = 40;
        n.f.config.tiering.grace_usec = USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 10, HOUR_MS);
        do {
                ASSERT_LT(n_rounds++, 200);
                for (unsigned i = 0; i < 10; i++)
                        produce(&n, id + i, 'T', 1);
                run(&n, 3);
        } while (!try_flush(&n).error[0]);

        ASSERT_NOT_NULL(strstr(status_of(&n).error, "catalog is full"));
        ASSERT_GT(n_rounds, 12); /* 4 without merging */
        ASSERT_LE(status_of(&n).catalog_size, 40);
        for (unsigned i = 0; i < 10; i++)
                ASSERT_EQ(count_messages(&n, id + i), n_rounds);
        end(&n);
}

/* Each message needs an object of its own, although the bytes of three would fit into two. */
TEST(a_merge_that_saves_nothing_is_not_repeated) {
        uint64_t id, n_changes;
        struct node n;

        prepare(&n);
        n.f.config.tiering.object_bytes = 2 * VALUE_BYTES - 400;
        n.f.config.tiering.catalog_max = 4;
        n.f.config.tiering.grace_usec = USEC_PER_SEC;
        start(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        produce(&n, id, 'T', 3);
        (void) try_flush(&n);
        run(&n, 30);
        ASSERT_EQ(status_of(&n).n_objects, 3);

        n_changes = shard_of(&n)->state->cold.n_changes;
        run(&n, 30);
        ASSERT_EQ(shard_of(&n)->state->cold.n_changes, n_changes);
        ASSERT_EQ(count_messages(&n, id), 3);
        end(&n);
}

/* Fills the node during an outage, and then sends several times as much through it. */
static void pass_through(struct node *n) {
        const uint64_t id = tiered(n, "t", 1, HOUR_MS);
        uint64_t count = 0, n_held;

        run(n, 2);
        sim_bucket_set_outage(n->bucket, IO_BUCKET_UNREACHABLE);
        for (; try_produce(n, id, 'T') == DRMQ_ERROR_NONE; count++) {
                ASSERT_LT(count, 20000);
                broker_fixture_run(&n->f, 10 * USEC_PER_MSEC);
        }
        n_held = count;
        sim_bucket_set_outage(n->bucket, IO_BUCKET_OK);
        for (unsigned n_rejected = 0; count < 3 * n_held;)
                if (try_produce(n, id, 'T') == DRMQ_ERROR_NONE)
                        count++;
                else {
                        ASSERT_LT(n_rejected++, 300);
                        run(n, 1);
                }
        ASSERT_EQ(count_messages(n, id), count);
        end(n);
}

TEST(the_limit_of_the_log_evicts_early_and_deletes_nothing) {
        struct node n;

        prepare(&n);
        n.f.config.log_max_bytes = 4 * SEGMENT_BYTES_MIN;
        start(&n);
        pass_through(&n);
}

static void put_object(struct node *n, const char *key) {
        struct io_bucket_error error;

        ASSERT_OK(io_bucket_put_bytes(sim_bucket_io(n->bucket), key, "x", 1, &error));
}

TEST(a_long_search_for_orphans_does_not_keep_a_shard_full) {
        struct cold_name orphan = { .term = 1, .id = UINT64_MAX };
        char prefix[COLD_KEY_MAX], key[IO_BUCKET_KEY_MAX];
        unsigned n_rejected = 0;
        struct node n;
        uint64_t id;

        prepare(&n);
        n.f.config.log_max_bytes = 4 * SEGMENT_BYTES_MIN;
        n.f.config.tiering.object_bytes = 512 << 10;
        start(&n);
        /* These keys fill 500 pages, and the orphan comes after them. */
        memcpy(orphan.cluster_id, datadir_identity(n.f.broker->datadir)->cluster_id, 16);
        for (unsigned i = 0; i < 3500; i++) {
                (void) snprintf(
                        key, sizeof(key), "%s-%u", cold_prefix(prefix, orphan.cluster_id, 1), i);
                put_object(&n, key);
        }
        put_object(&n, cold_object_key(key, &orphan, 1));

        /* The topic without tiering keeps the shard short of space throughout. */
        id = broker_client_topic(&n.c, "kept", 1);
        set(&n, "kept", POLICY_RETENTION_MS, HOUR_MS);
        produce(&n, id, 'K', 1200);
        id = tiered(&n, "t", 1, HOUR_MS);
        for (unsigned count = 0; count < 3000;)
                if (try_produce(&n, id, 'T') == DRMQ_ERROR_NONE) {
                        count++;
                        n_rejected = 0;
                } else {
                        ASSERT_LT(n_rejected++, 10);
                        run(&n, 1);
                }

        ASSERT_NULL(cold_garbage(shard_of(&n)->state, orphan.id));
        run(&n, 60);
        ASSERT_NOT_NULL(cold_garbage(shard_of(&n)->state, orphan.id));
        end(&n);
}

TEST(a_full_disk_recovers_by_evicting) {
        struct node n;

        prepare(&n);
        n.f.config.reserve_bytes = 2 << 20;
        n.f.config.checkpoint_bytes = SEGMENT_BYTES_MIN;
        sim_disk_set_capacity(n.f.disk, 12 << 20);
        start(&n);
        pass_through(&n);
}

TEST(a_flush_is_logged_on_a_full_disk) {
        struct node n;
        uint64_t id;

        prepare(&n);
        n.f.config.reserve_bytes = 2 << 20;
        n.f.config.checkpoint_bytes = SEGMENT_BYTES_MIN;
        sim_disk_set_capacity(n.f.disk, 12 << 20);
        start(&n);
        id = tiered(&n, "t", 1, HOUR_MS);
        set_owner(&n, 1);
        for (unsigned i = 0; try_produce(&n, id, 'A') == DRMQ_ERROR_NONE; i++)
                ASSERT_LT(i, 10000);
        request_flush(&n);
        set_owner(&n, 0);
        run(&n, 60);
        ASSERT_EQ(status_of(&n).local_bytes, 0);
        end(&n);
}

/* ---- Splits ---- */

static struct shard *child_of(struct node *n, uint64_t number) {
        return broker_find_shard(n->f.broker, number);
}

static void check_unshared(void *userdata, const char *key) {
        struct node *n = userdata;
        uint64_t term, id;

        if (!strchr(key, '/') || !cold_object_name_parse(strrchr(key, '/') + 1, &term, &id))
                return;
        for (size_t i = 0; i < n->f.broker->n_shards; i++) {
                const struct state *s = n->f.broker->shards[i]->state;

                ASSERT_NULL(cold_object(s, id));
                ASSERT_TRUE(!s->moved.seed || child_of(n, s->moved.seed->child));
        }
}

static void split(struct node *n, uint64_t shard, uint64_t *ids, size_t n_ids) {
        Drmq__Proto__SplitRequest q = DRMQ__PROTO__SPLIT_REQUEST__INIT;

        sim_bucket_on_delete(n->bucket, check_unshared, n);
        q.shard = shard;
        q.partition_id = ids;
        q.n_partition_id = n_ids;
        call(n, FRAME_SPLIT, &q);
        for (unsigned i = 0; split_of_shard(&broker_metadata_state(n->f.broker)->cluster, shard);
             i++) {
                ASSERT_LT(i, 3000);
                broker_fixture_run(&n->f, 50 * USEC_PER_MSEC);
        }
}

static void assert_readable(struct node *n, uint64_t id, uint64_t count) {
        for (uint64_t offset = 0; offset < count; offset++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &n->c, broker_client_send_fetch(&n->c, id, offset, 5000, 1));
                struct batch_view v;

                ASSERT_OK(batch_view_init(r->frame.body.data, r->frame.body.size, &v));
                ASSERT_EQ(v.base_offset, offset);
                ASSERT_EQ(v.n_records, 1);
        }
}

/* The parent keeps nothing, and its grace period ends long before its descendants have rewritten everything. */
TEST(objects_stay_until_every_shard_of_a_split_has_replaced_them) {
        struct node n;
        uint64_t ids[2];

        prepare(&n);
        n.f.config.tiering.grace_usec = 100 * USEC_PER_MSEC;
        start(&n);
        ids[0] = tiered(&n, "a", 1, HOUR_MS);
        ids[1] = tiered(&n, "b", 1, HOUR_MS);
        for (unsigned i = 0; i < 20; i++) {
                produce(&n, ids[0], 'A', 5);
                produce(&n, ids[1], 'B', 5);
                flush(&n);
        }
        split(&n, 1, ids, 2);
        split(&n, 2, ids + 1, 1);
        cut_power(&n);
        run(&n, 120);

        ASSERT_EQ(count_keys(&n, "/1/0"), 0);
        ASSERT_EQ(count_keys(&n, ".pack"), 40);
        for (uint64_t i = 1; i <= 3; i++)
                ASSERT_FALSE(cold_shared_is_used(child_of(&n, i)->state));
        assert_readable(&n, ids[0], 100);
        assert_readable(&n, ids[1], 100);
        end(&n);
}

TEST(a_move_keeps_the_grace_period_but_a_purge_in_the_child_ends_it) {
        Drmq__Proto__TopicDeleteRequest q = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        struct node n;
        uint64_t stays, moves;

        begin(&n);
        stays = tiered(&n, "stays", 1, HOUR_MS);
        moves = tiered(&n, "moves", 1, HOUR_MS);
        produce(&n, stays, 'S', 5);
        produce(&n, moves, 'M', 5);
        flush(&n);
        split(&n, 1, &moves, 1);
        run(&n, 30);
        ASSERT_EQ(count_keys(&n, ".pack"), 3);
        ASSERT_FALSE(status_of(&n).is_erasing);

        cut_power(&n);
        purge(&n, moves, 5);
        q.name = (char *[]){ (char *) "moves" };
        q.n_name = 1;
        call(&n, FRAME_TOPIC_DELETE, &q);
        run(&n, 20);
        ASSERT_FALSE(bucket_has(&n, 'M'));
        assert_readable(&n, stays, 5);
        end(&n);
}
