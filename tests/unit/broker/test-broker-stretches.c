/* SPDX-License-Identifier: Apache-2.0 */
/* The cost of small topics' housekeeping beside a stream, and when deleted messages leave the files. */
#include <stdio.h>

#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/shard/cleaner/cleaner-internal.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define SHARD_DIR BROKER_FIXTURE_DIR "/shard-1"
#define SEGMENT ((uint64_t) SEGMENT_BYTES_MIN)
#define WITHIN_SEC 8u
#define DAY_SEC (144 * WITHIN_SEC)
#define STREAM_BYTES 40000u /* of a batch, which is too large to be sorted for its own sake */
#define SMALL_BYTES 200u
#define ROUND_BATCHES 5u

struct node {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t stream, small, table; /* partition ids */
        unsigned n_rounds;
};

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static struct store *store_of(struct node *n) {
        return shard_log_store(shard_of(n)->log);
}

static struct cleaner_status status_of(struct node *n) {
        struct cleaner_status status;

        cleaner_status(shard_of(n)->cleaner, &status);
        return status;
}

static void run(struct node *n, unsigned seconds) {
        broker_fixture_run(&n->f, seconds * USEC_PER_SEC);
}

static void call(struct node *n, enum frame_type type, const void *message) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                &n->c, broker_client_send(&n->c, type, message, NULL, 0, NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
}

static void set(struct node *n, const char *topic, enum policy_setting tag, uint64_t value) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;

        setting.tag = tag;
        setting.value = value;
        q.name = (char *) topic;
        q.n_setting = 1;
        q.setting = &settings;
        call(n, FRAME_TOPIC_ALTER, &q);
}

static void purge(struct node *n, uint64_t partition_id, uint64_t offset) {
        Drmq__Proto__PurgeRequest q = DRMQ__PROTO__PURGE_REQUEST__INIT;

        q.n_partition_id = q.n_offset = 1;
        q.partition_id = &partition_id;
        q.offset = &offset;
        call(n, FRAME_PURGE, &q);
}

static void start(struct node *n) {
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
}

static void restart(struct node *n) {
        broker_client_end(&n->c);
        broker_fixture_end(&n->f, /* power_cut= */ true);
        start(n);
}

static void prepare(struct node *n, uint64_t seed) {
        *n = (struct node){};
        broker_fixture_init(&n->f, seed);
        n->f.config.segment_bytes = n->f.config.reserve_bytes = SEGMENT;
        n->f.config.checkpoint_bytes = 2 * SEGMENT;
        n->f.config.clean_within_usec = WITHIN_SEC * USEC_PER_SEC;
        n->f.config.idle_usec = USEC_PER_DAY;
        n->f.config.scrub_interval_usec = 0;
}

static void create_topics(struct node *n, bool has_policies) {
        start(n);
        n->stream = broker_client_topic(&n->c, "stream", 1);
        n->small = broker_client_topic(&n->c, "small", 1);
        n->table = broker_client_topic(&n->c, "table", 1);
        if (has_policies)
                set(n, "table", POLICY_CLEANUP, CLEANUP_COMPACT);
}

static void begin(struct node *n, uint64_t seed) {
        prepare(n, seed);
        create_topics(n, /* has_policies= */ true);
}

static void end(struct node *n) {
        ASSERT_EQ(n->f.n_fatal, 0);
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

/* The value consists of one letter. */
static void
produce(struct node *n, uint64_t partition_id, unsigned key, char letter, size_t n_bytes) {
        static char value[STREAM_BYTES];
        struct builder b;
        struct slice batch;

        memset(value, letter, n_bytes);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        ASSERT_OK(builder_append(&b, &key, sizeof(key), value, n_bytes, NULL, 0, 1));
        ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
        builder_done(&b);
        ASSERT_EQ(broker_client_try(&n->c, partition_id, batch, NULL), DRMQ_ERROR_NONE);
}

/* Each round adds a fifth of a segment to the stream, a message to the small topic, and two keys to the table. */
static void add_round(struct node *n) {
        for (unsigned i = 0; i < ROUND_BATCHES; i++)
                produce(n, n->stream, 0, 'S', STREAM_BYTES);
        produce(n, n->small, 0, 'P', SMALL_BYTES);
        produce(n, n->table, 2 * n->n_rounds, 'O', SMALL_BYTES);
        produce(n, n->table, 2 * n->n_rounds++ + 1, 'K', SMALL_BYTES);
}

static void flush(struct node *n) {
        cleaner_flush(shard_of(n)->cleaner);
        run(n, 3);
}

static void add_stretches(struct node *n, unsigned count) {
        while (count-- > 0) {
                add_round(n);
                flush(n);
        }
}

/* Supersedes the values 'O', which leaves a key in each pack of the table. */
static void update_table(struct node *n) {
        for (unsigned i = 0; i < n->n_rounds; i++)
                produce(n, n->table, 2 * i, 'N', SMALL_BYTES);
}

static void clean(struct node *n) {
        cleaner_request(shard_of(n)->cleaner);
        for (unsigned i = 0; status_of(n).is_cleaning; i++) {
                ASSERT_LT(i, 300);
                broker_fixture_run(&n->f, 100 * USEC_PER_MSEC);
        }
        ASSERT_EQ(status_of(n).error, 0);
}

static bool directory_has(struct node *n, const char *dir, char letter) {
        static char block[64 << 10];
        bool found = false;
        char **names, letters[64], path[128];
        size_t n_names;
        ssize_t k;

        memset(letters, letter, sizeof(letters));
        ASSERT_OK(sim_disk_peek_list(n->f.disk, dir, &names, &n_names));
        for (size_t i = 0; i < n_names; i++) {
                (void) snprintf(path, sizeof(path), "%s/%s", dir, names[i]);
                for (uint64_t pos = 0;
                     !found && sim_disk_peek_data(n->f.disk, path, &pos) > 0 &&
                     (k = sim_disk_peek(n->f.disk, path, block, sizeof(block), pos)) > 0;
                     pos += (uint64_t) k)
                        found = memmem(block, (size_t) k, letters, sizeof(letters));
        }
        io_names_free(names, n_names);
        return found;
}

static bool disk_has(struct node *n, char letter) {
        return directory_has(n, SHARD_DIR, letter);
}

static uint64_t count_stored(struct node *n, uint64_t partition_id) {
        uint64_t count = 0;

        for (size_t i = 0; i < store_of(n)->n_packs; i++) {
                const struct pack_extent *e = pack_extent(store_of(n)->packs[i], partition_id);

                count += e ? e->n_records : 0;
        }
        return count;
}

static void check_stream(struct node *n) {
        ASSERT_EQ(broker_client_read(&n->c, n->stream, 0), n->n_rounds * ROUND_BATCHES);
        ASSERT_EQ(count_stored(n, n->stream), n->n_rounds * ROUND_BATCHES);
        ASSERT_EQ(n->f.n_damaged, 0);
}

TEST(small_topics_cost_neither_the_stream_nor_a_manifest_for_each_pack) {
        struct cleaner_status before;
        uint64_t sequence;
        struct node n;

        begin(&n, 1);
        add_stretches(&n, 30);
        ASSERT_EQ(store_of(&n)->n_packs, 90);
        before = status_of(&n);
        sequence = store_of(&n)->sequence;

        update_table(&n);
        clean(&n);
        ASSERT_FALSE(disk_has(&n, 'O'));
        ASSERT_EQ(count_stored(&n, n.table), 2 * n.n_rounds);
        purge(&n, n.small, n.n_rounds);
        run(&n, WITHIN_SEC);
        ASSERT_FALSE(disk_has(&n, 'P'));
        ASSERT_EQ(broker_client_delete(&n.c, "table"), DRMQ_ERROR_NONE);
        run(&n, WITHIN_SEC);
        ASSERT_FALSE(disk_has(&n, 'K'));

        ASSERT_LT(status_of(&n).written_bytes - before.written_bytes, STREAM_BYTES);
        ASSERT_LT(status_of(&n).read_bytes - before.read_bytes, SEGMENT / 4);
        ASSERT_LT(store_of(&n)->sequence - sequence, 15);
        check_stream(&n);
        end(&n);
}

TEST(deleting_one_of_the_small_topics_in_many_packs_takes_few_manifests) {
        uint64_t other, sequence;
        struct node n;

        begin(&n, 1);
        other = broker_client_topic(&n.c, "other", 1);
        for (unsigned i = 0; i < 20; i++) {
                produce(&n, other, 0, 'X', SMALL_BYTES);
                add_stretches(&n, 1);
        }
        sequence = store_of(&n)->sequence;
        ASSERT_EQ(broker_client_delete(&n.c, "small"), DRMQ_ERROR_NONE);
        run(&n, WITHIN_SEC);
        ASSERT_FALSE(disk_has(&n, 'P'));
        ASSERT_EQ(count_stored(&n, other), 20);
        ASSERT_LT(store_of(&n)->sequence - sequence, 6);
        end(&n);
}

TEST(a_mixed_bulk_log_starts_the_cleaner_and_counts_as_pending) {
        bool was_pending = false;
        struct node n;

        prepare(&n, 1);
        create_topics(&n, /* has_policies= */ false);
        for (unsigned i = 0; i < 30; i++) {
                add_round(&n);
                was_pending |= cleaner_sort_backlog(shard_of(&n)->cleaner).pending_bytes > 0;
        }
        run(&n, 30);
        ASSERT_TRUE(was_pending);
        ASSERT_GT(status_of(&n).sorted_bytes, SEGMENT);
        ASSERT_EQ(cleaner_sort_backlog(shard_of(&n)->cleaner).pending_bytes, 0);
        for (size_t i = 0; i < store_of(&n)->n_packs; i++)
                ASSERT_EQ(store_of(&n)->packs[i]->n_extents,
                          pack_extent(store_of(&n)->packs[i], n.stream) ? 1 : 2);
        end(&n);
}

TEST(bulk_topics_that_are_written_in_turn_do_not_start_the_cleaner) {
        struct node n;

        prepare(&n, 1);
        create_topics(&n, /* has_policies= */ false);
        for (unsigned i = 0; i < 3 * 130; i++)
                produce(&n, n.stream + i / 130, 0, 'S', STREAM_BYTES);
        run(&n, 30);
        ASSERT_FALSE(shard_of(&n)->state->policies.is_enabled);
        end(&n);
}

TEST(without_sorting_topics_are_separated_only_when_something_must_go) {
        struct node n;

        prepare(&n, 1);
        n.f.config.sorts_log = false;
        create_topics(&n, /* has_policies= */ true);
        add_stretches(&n, 3);
        run(&n, 100);
        ASSERT_EQ(store_of(&n)->n_packs, 3);
        ASSERT_GT(cleaner_sort_backlog(shard_of(&n)->cleaner).deferred_bytes, 0);

        purge(&n, n.small, 1);
        run(&n, WITHIN_SEC);
        ASSERT_EQ(store_of(&n)->n_packs, 4);
        check_stream(&n);
        end(&n);
}

TEST(an_upgrade_rewrites_only_the_packs_with_deleted_messages, .timeout_sec = 60) {
        for (unsigned has_policies = 0; has_policies < 2; has_policies++) {
                struct shard_events older;
                struct node n;

                prepare(&n, 1);
                create_topics(&n, has_policies);
                /* Without the metadata, the cleaner writes the packs of older releases. */
                older = *shard_of(&n)->events;
                older.metadata = NULL;
                shard_of(&n)->events = &older;
                for (unsigned i = 0; i < 50; i++)
                        add_round(&n);
                if (has_policies) {
                        set(&n, "small", POLICY_RETENTION_MS, 1000);
                        run(&n, 700); /* a single node does not trust its clock at first */
                        ASSERT_EQ(status_of(&n).older_bytes, store_bytes(store_of(&n)));
                }

                /* The wait goes on across restarts, and ends even without sorting. */
                n.f.config.sorts_log = !has_policies;
                for (unsigned day = 0; day < 7; day++) {
                        restart(&n);
                        run(&n, DAY_SEC);
                        if (day == 5)
                                ASSERT_TRUE(disk_has(&n, 'P'));
                }
                ASSERT_EQ(disk_has(&n, 'P'), !has_policies);
                ASSERT_NOT_NULL(cleaner_grouping(shard_of(&n)->cleaner));
                for (unsigned i = 0; i < 6 && !has_policies; i++)
                        add_round(&n);
                clean(&n);
                if (has_policies) {
                        ASSERT_EQ(status_of(&n).deleted_age_ms, 0);
                        ASSERT_EQ(status_of(&n).older_bytes, 0);
                        ASSERT_EQ(broker_client_read(&n.c, n.stream, 0),
                                  n.n_rounds * ROUND_BATCHES);
                } else
                        ASSERT_LT(status_of(&n).written_bytes, SEGMENT);
                end(&n);
        }
}

/* Leaves one pack with an expired message 'P' and @n_live others of the same size. */
static void begin_expired(struct node *n, unsigned n_live) {
        uint64_t other;

        begin(n, 1);
        other = broker_client_topic(&n->c, "other", 1);
        produce(n, n->stream, 0, 'S', STREAM_BYTES);
        produce(n, n->small, 0, 'P', 20);
        produce(n, n->small, 0, 'P', 70);
        for (unsigned i = 0; i < n_live; i++)
                produce(n, other, 0, 'X', SMALL_BYTES);
        for (unsigned i = 0; i < 2 * ROUND_BATCHES; i++)
                produce(n, n->stream, 0, 'S', STREAM_BYTES);
        flush(n);
        ASSERT_EQ(store_of(n)->n_packs, 2);
        ASSERT_EQ(status_of(n).deleted_age_ms, 0);
        set(n, "small", POLICY_RETENTION_MS, 1000);
        for (unsigned i = 0; status_of(n).deleted_age_ms == 0; i++) {
                ASSERT_LT(i, 1000);
                run(n, 1);
        }
}

TEST(deleted_messages_go_within_a_day_or_a_week_however_often_the_node_restarts) {
        for (unsigned n_days = 1; n_days <= 7; n_days += 6) {
                struct node n;

                begin_expired(&n, n_days == 1 ? 3 : 18);
                for (unsigned i = 0; i < 2 * n_days - 1; i++) {
                        run(&n, DAY_SEC / 2);
                        restart(&n);
                }
                run(&n, 1);
                ASSERT_TRUE(disk_has(&n, 'P'));
                ASSERT_GE(status_of(&n).deleted_age_ms / 1000, (2 * n_days - 1) * DAY_SEC / 2);
                run(&n, DAY_SEC / 3);
                ASSERT_FALSE(disk_has(&n, 'P'));
                ASSERT_TRUE(disk_has(&n, 'X'));
                ASSERT_EQ(status_of(&n).deleted_age_ms, 0);
                end(&n);
        }
}

static void fill_disk(struct node *n, uint64_t free_bytes) {
        struct io_file *file;

        ASSERT_OK(io_open(shard_of(n)->io, "/other", IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
        ASSERT_OK(io_allocate(file, 0, 40 * SEGMENT));
        io_file_unref(file);
        sim_disk_set_capacity(n->f.disk, sim_disk_used_bytes(n->f.disk) + free_bytes);
        for (unsigned i = 0; !shard_log_is_below_reserve(shard_of(n)->log); i++) {
                ASSERT_LT(i, 100);
                (void) broker_client_try(
                        &n->c, n->stream, broker_batch(-1, -1, -1, 1, STREAM_BYTES), NULL);
        }
}

TEST(a_request_removes_them_at_once_unless_the_disk_is_short) {
        struct node n;

        begin_expired(&n, 13);
        n.f.config.reserve_bytes = 5 * SEGMENT;
        broker_reconfigure(n.f.broker, &n.f.config);
        fill_disk(&n, 5 * SEGMENT);
        clean(&n);
        ASSERT_TRUE(disk_has(&n, 'P'));
        ASSERT_GT(status_of(&n).deleted_age_ms, 0);

        sim_disk_set_capacity(n.f.disk, 1000 * SEGMENT);
        run(&n, 3);
        clean(&n);
        ASSERT_FALSE(disk_has(&n, 'P'));
        end(&n);
}

TEST(a_request_also_removes_the_copies_in_the_commit_journal) {
        uint64_t n_bytes;
        struct node n;

        prepare(&n, 1);
        n.f.config.clean_within_usec = 10 * USEC_PER_MINUTE;
        n.f.config.journal_bytes = 4 * SEGMENT;
        n.f.config.journal_start_writes = 1;
        create_topics(&n, /* has_policies= */ true);
        for (unsigned i = 0; i < 20; i++)
                produce(&n, n.table, 0, i < 19 ? 'O' : 'N', SMALL_BYTES);
        ASSERT_OK(sim_disk_peek_size(n.f.disk, BROKER_FIXTURE_DIR "/journal", &n_bytes));
        ASSERT_TRUE(directory_has(&n, BROKER_FIXTURE_DIR, 'O'));

        cleaner_request(shard_of(&n)->cleaner);
        for (unsigned i = 0; status_of(&n).is_cleaning; i++) {
                ASSERT_LT(i, 3000);
                produce(&n, n.small, 0, 'X', SMALL_BYTES); /* keeps the journal in use */
                broker_fixture_run(&n.f, 5 * USEC_PER_MSEC);
        }
        ASSERT_FALSE(directory_has(&n, BROKER_FIXTURE_DIR, 'O') || disk_has(&n, 'O'));
        end(&n);
}

TEST(a_pack_that_does_not_fit_does_not_hold_back_a_smaller_one) {
        struct node n;

        prepare(&n, 1);
        n.f.config.clean_within_usec = 10 * USEC_PER_MINUTE;
        create_topics(&n, /* has_policies= */ true);
        for (unsigned i = 0; i < 4; i++)
                add_round(&n);
        flush(&n);
        flush(&n);
        sim_disk_set_capacity(n.f.disk, sim_disk_used_bytes(n.f.disk) + 3 * SEGMENT / 2);
        purge(&n, n.stream, 1);
        for (unsigned i = 0; status_of(&n).error != -ENOSPC; i++) {
                ASSERT_LT(i, 50);
                broker_fixture_run(&n.f, 100 * USEC_PER_MSEC);
        }

        purge(&n, n.small, 1);
        run(&n, 2);
        ASSERT_EQ(count_stored(&n, n.small), 3);
        ASSERT_EQ(count_stored(&n, n.stream), 4 * ROUND_BATCHES);
        end(&n);
}

TEST(the_limit_of_the_log_takes_siblings_together) {
        struct node n;

        begin(&n, 1);
        add_stretches(&n, 10);
        n.f.config.log_max_bytes = SEGMENT;
        broker_reconfigure(n.f.broker, &n.f.config);
        run(&n, 4 * WITHIN_SEC);
        ASSERT_LE(count_stored(&n, n.stream) * STREAM_BYTES, SEGMENT);
        ASSERT_GT(count_stored(&n, n.stream), 0);
        ASSERT_EQ(count_stored(&n, n.small) * ROUND_BATCHES, count_stored(&n, n.stream));
        ASSERT_EQ(count_stored(&n, n.table), 2 * n.n_rounds);
        end(&n);
}

TEST(the_scrubber_finds_corruption_in_each_sibling) {
        struct node n;

        begin(&n, 1);
        add_stretches(&n, 2);
        for (size_t i = 0; i < store_of(&n)->n_packs; i++)
                ASSERT_OK(sim_disk_flip_bit(n.f.disk, store_of(&n)->packs[i]->path, 100, 0));
        n.f.config.scrub_interval_usec = USEC_PER_MINUTE;
        broker_reconfigure(n.f.broker, &n.f.config);
        run(&n, 60);
        ASSERT_EQ(scrubber_n_corrupt(n.f.broker->scrubber, 1), 6);
        end(&n);
}

/* The step separates a segment, rewrites a series of packs for a compaction and a purge, or merges stretches. */
static bool crash_once(unsigned step, uint64_t op) {
        bool has_crashed;
        struct node n;

        begin(&n, op);
        if (step == 0)
                add_round(&n);
        else if (step == 1)
                add_stretches(&n, 2);
        else
                for (unsigned i = 0; i < 8; i++) {
                        flush(&n);
                        produce(&n, n.small, 0, 'P', SMALL_BYTES);
                        produce(&n, n.table, 2 * n.n_rounds++, 'O', SMALL_BYTES);
                }
        if (step == 1) {
                update_table(&n);
                purge(&n, n.small, n.n_rounds);
        }

        sim_disk_crash_at(n.f.disk, op);
        (step == 1 ? cleaner_request : cleaner_flush)(shard_of(&n)->cleaner);
        run(&n, 3);
        has_crashed = sim_disk_has_crashed(n.f.disk);
        restart(&n);
        flush(&n);
        clean(&n);

        if (step < 2)
                check_stream(&n);
        else
                ASSERT_EQ(store_of(&n)->n_packs, 2);
        ASSERT_EQ(count_stored(&n, n.table), (step < 2 ? 2 : 1) * n.n_rounds);
        ASSERT_EQ(count_stored(&n, n.small), step == 1 ? 0 : n.n_rounds);
        ASSERT_EQ(disk_has(&n, 'O'), step != 1);
        ASSERT_EQ(disk_has(&n, 'P'), step != 1);
        end(&n);
        return has_crashed;
}

TEST(a_power_cut_at_every_operation_loses_nothing, .timeout_sec = 180) {
        for (unsigned step = 0; step < 3; step++) {
                uint64_t op = 1;

                while (crash_once(step, op))
                        op++;
                ASSERT_GT(op, 20);
        }
}
