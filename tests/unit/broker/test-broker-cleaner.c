/* SPDX-License-Identifier: Apache-2.0 */
/* The cleaner in a whole broker: what it frees and when, and a crash or a full disk at each of its steps. */
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/cleaner/cleaner-internal.h"
#include "drmqd/core/shard/cleaner/cleaner-plan.h"
#include "drmqd/core/shard/shard.h"
#include "offline/verify.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define SHARD_DIR BROKER_FIXTURE_DIR "/shard-1"
#define WITHIN_USEC (8 * USEC_PER_SEC)
#define VALUE_BYTES 3000u

struct node {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t kept, purged, deleted; /* partition ids */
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

static void start(struct node *n) {
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
}

static void begin(struct node *n, uint64_t seed) {
        broker_fixture_init(&n->f, seed);
        n->f.config.clean_within_usec = WITHIN_USEC;
        n->f.config.scrub_interval_usec = 0; /* its reads would count as the cleaner's */
        start(n);
        n->kept = broker_client_topic(&n->c, "kept", 1);
        n->purged = broker_client_topic(&n->c, "purged", 1);
        n->deleted = broker_client_topic(&n->c, "deleted", 1);
}

static void end(struct node *n) {
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

/* A value consists of one letter. */
static void produce_sized(
        struct node *n, uint64_t partition_id, char letter, unsigned n_batches, size_t n_bytes) {
        char value[VALUE_BYTES];

        memset(value, letter, sizeof(value));
        for (unsigned i = 0; i < n_batches; i++) {
                struct builder b;
                struct slice batch;

                builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
                ASSERT_OK(builder_append(&b, NULL, 0, value, n_bytes, NULL, 0, 1));
                ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
                builder_done(&b);
                ASSERT_EQ(broker_client_try(&n->c, partition_id, batch, NULL), DRMQ_ERROR_NONE);
        }
}

static void produce(struct node *n, uint64_t partition_id, char letter, unsigned n_batches) {
        produce_sized(n, partition_id, letter, n_batches, VALUE_BYTES);
}

static void call(struct node *n, enum frame_type type, const void *message) {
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

static void set_retention(struct node *n, const char *topic, uint64_t ms) {
        Drmq__Proto__TopicAlterRequest q = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;

        setting.tag = POLICY_RETENTION_MS;
        setting.value = ms;
        q.name = (char *) topic;
        q.n_setting = 1;
        q.setting = &settings;
        call(n, FRAME_TOPIC_ALTER, &q);
}

static void flush(struct node *n) {
        const uint64_t index = shard_of(n)->state->index;

        cleaner_flush(shard_of(n)->cleaner);
        broker_fixture_run(&n->f, 2 * USEC_PER_SEC);
        ASSERT_GT(shard_log_first_index(shard_of(n)->log), index);
}

/* Once every segment is cleaned, only the checkpoint has the last append time. */
TEST(append_times_do_not_decrease_after_a_restart_with_an_empty_log) {
        struct node n;
        int64_t ahead_ms;
        uint64_t index;

        begin(&n, 1);
        sim_process_shift_wall(n.f.process, 3600000);
        produce(&n, n.purged, 'p', 10);
        purge(&n, n.purged, 10);
        /* Like an idle follower, clean without logging an entry for a second checkpoint. */
        shard_of(&n)->cleaner->lone_index = UINT64_MAX;
        flush(&n);
        flush(&n);
        ASSERT_GT(shard_log_first_index(shard_of(&n)->log), shard_of(&n)->state->index);
        ahead_ms = shard_of(&n)->state->time_ms;
        index = shard_of(&n)->state->index;
        broker_client_end(&n.c);
        broker_fixture_end(&n.f, /* power_cut= */ false);

        start(&n);
        ASSERT_LT(shard_now_ms(shard_of(&n)), ahead_ms);
        broker_fixture_run(&n.f, USEC_PER_SEC);
        /* One entry corrects the timer clock. */
        ASSERT_LT(shard_of(&n)->state->index, index + 10);
        ASSERT_GE(shard_log_last_time_ms(shard_of(&n)->log), ahead_ms);
        end(&n);
}

/* The number of messages from @offset on. Each must be intact and consist of @letter. */
static uint64_t count(struct node *n, uint64_t partition_id, uint64_t offset, char letter) {
        for (uint64_t first = offset;;) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                        &n->c, broker_client_send_fetch(&n->c, partition_id, offset, 0, 1));
                struct batch_view v;

                if (broker_reply_count(r, partition_id, offset) == 0)
                        return offset - first;
                ASSERT_OK(batch_view_init(r->frame.body.data, r->frame.body.size, &v));
                ASSERT_EQ(v.n_records, 1);
                ASSERT_EQ(v.data[v.size - 2], letter);
                offset++;
        }
}

static bool file_has(struct node *n, const char *name, char letter) {
        _cleanup_(mem_freep) char *path = mem_asprintf(SHARD_DIR "/%s", name);
        char block[8192], run[64];
        uint64_t pos = 0;
        ssize_t k;

        memset(run, letter, sizeof(run));
        while (sim_disk_peek_data(n->f.disk, path, &pos) > 0 &&
               (k = sim_disk_peek(n->f.disk, path, block, sizeof(block), pos)) > 0) {
                if (memmem(block, (size_t) k, run, sizeof(run)))
                        return true;
                pos += (uint64_t) k;
        }
        return false;
}

/* Also checks that the directory has no pack that the manifest does not list. */
static bool disk_has(struct node *n, char letter) {
        size_t n_names, n_packs = 0;
        bool found = false;
        char **names;

        ASSERT_OK(sim_disk_peek_list(n->f.disk, SHARD_DIR, &names, &n_names));
        for (size_t i = 0; i < n_names; i++) {
                found = found || file_has(n, names[i], letter);
                n_packs += strstr(names[i], PACK_SUFFIX) != NULL;
        }
        io_names_free(names, n_names);
        ASSERT_EQ(n_packs, store_of(n)->n_packs);
        return found;
}

/* A pack that is wholly deleted, one that is partly deleted, and a partly deleted open segment. */
static void prepare(struct node *n) {
        set_retention(n, "kept", RETENTION_FOREVER);
        produce(n, n->deleted, 'D', 2);
        flush(n);
        produce(n, n->kept, 'K', 2);
        produce(n, n->purged, 'P', 2);
        flush(n);
        ASSERT_EQ(store_of(n)->n_packs, 2);
        produce(n, n->deleted, 'D', 1);
        produce(n, n->kept, 'K', 1);
        produce(n, n->purged, 'P', 1);
        produce(n, n->purged, 'L', 2);
}

static void check_cleaned(struct node *n) {
        ASSERT_EQ(n->f.n_damaged, 0);
        ASSERT_EQ(count(n, n->kept, 0, 'K'), 3);
        ASSERT_EQ(count(n, n->purged, 3, 'L'), 2);
        ASSERT_TRUE(disk_has(n, 'K'));
        ASSERT_FALSE(disk_has(n, 'P'));
        ASSERT_FALSE(disk_has(n, 'D'));
}

static bool is_held;

static int hold_step(_unused_ struct cleaner_task *t, _unused_ uint64_t *io_bytes) {
        return is_held;
}

static void hold_done(_unused_ struct cleaner_task *t, _unused_ int error) {}

/* Logs both deletions while a task keeps the cleaner from acting on them. */
static void delete_both(struct node *n) {
        static struct cleaner_task hold = { .step = hold_step, .done = hold_done };

        is_held = true;
        cleaner_submit(shard_of(n)->cleaner, &hold);
        purge(n, n->purged, 3);
        ASSERT_EQ(broker_client_delete(&n->c, "deleted"), DRMQ_ERROR_NONE);
        ASSERT_TRUE(disk_has(n, 'P'));
        is_held = false;
}

TEST(purged_bytes_are_gone_in_time_and_then_the_shard_is_idle) {
        uint64_t n_ops, n_read;
        struct node n;

        begin(&n, 1);
        prepare(&n);
        delete_both(&n);
        broker_fixture_run(&n.f, WITHIN_USEC);
        check_cleaned(&n);
        ASSERT_FALSE(status_of(&n).is_overdue);

        n_ops = sim_disk_n_ops(n.f.disk);
        n_read = status_of(&n).read_bytes;
        broker_fixture_run(&n.f, USEC_PER_DAY);
        ASSERT_EQ(sim_disk_n_ops(n.f.disk), n_ops);
        ASSERT_EQ(status_of(&n).read_bytes, n_read);
        end(&n);
}

TEST(a_purge_is_not_forgotten_in_a_clean_restart) {
        struct node n;

        begin(&n, 1);
        prepare(&n);
        delete_both(&n);
        broker_client_end(&n.c);
        broker_fixture_stop(&n.f);
        start(&n);
        broker_fixture_run(&n.f, WITHIN_USEC);
        check_cleaned(&n);
        end(&n);
}

/* The first manifest and the first packs are written only after the deletions if @is_fresh. */
static bool crash_once(uint64_t op, bool is_fresh, bool power_cut) {
        struct node n;
        bool has_crashed;

        begin(&n, op);
        if (is_fresh) {
                produce(&n, n.deleted, 'D', 1);
                produce(&n, n.kept, 'K', 3);
                produce(&n, n.purged, 'P', 3);
                produce(&n, n.purged, 'L', 2);
        } else
                prepare(&n);
        delete_both(&n);

        sim_disk_crash_at(n.f.disk, op);
        broker_fixture_run(&n.f, WITHIN_USEC);
        has_crashed = sim_disk_has_crashed(n.f.disk);
        broker_client_end(&n.c);
        broker_fixture_end(&n.f, power_cut);

        start(&n);
        ASSERT_EQ(count(&n, n.kept, 0, 'K'), 3);
        ASSERT_EQ(count(&n, n.purged, 3, 'L'), 2);
        broker_fixture_run(&n.f, WITHIN_USEC);
        check_cleaned(&n);
        end(&n);
        return has_crashed;
}

TEST(a_crash_at_every_operation_loses_nothing, .timeout_sec = 120) {
        for (unsigned variant = 0; variant < 4; variant++) {
                uint64_t op = 1;

                while (crash_once(op, variant / 2 > 0, variant % 2 > 0))
                        op++;
                ASSERT_GT(op, 50);
        }
}

TEST(a_full_disk_at_every_write_only_delays_the_cleaner) {
        static const char *const files[] = { PACK_SUFFIX, STORE_MANIFEST_NAME };

        for (size_t i = 0; i < ELEMENTSOF(files); i++)
                for (uint64_t op = 1, has_failed = true; has_failed; op++) {
                        struct node n;

                        begin(&n, 1);
                        prepare(&n);
                        delete_both(&n);
                        sim_disk_fail(n.f.disk, SIM_DISK_WRITE, files[i], op, ENOSPC);
                        broker_fixture_run(&n.f, WITHIN_USEC);
                        has_failed = sim_disk_fail_clear(n.f.disk) == 0;
                        ASSERT_TRUE(has_failed || op > 3);
                        ASSERT_EQ(status_of(&n).n_failures, has_failed);
                        ASSERT_EQ(n.f.n_fatal, 0);
                        check_cleaned(&n);
                        end(&n);
                }
}

static void ignore_finding(_unused_ void *userdata, _unused_ const struct verify_finding *f) {}

/* Verifies a copy of the disk on which the store ends one offset before the partition's entries in the Raft log. */
static uint64_t count_damage_with_gap(struct node *n, uint64_t partition_id) {
        static const struct verify_events events = { .on_finding = ignore_finding };
        _cleanup_(sim_disk_freep) struct sim_disk *copy = NULL;
        _cleanup_(store_unrefp) struct store *store = NULL;
        struct store_partition *p;
        struct verify_sums sums;

        ASSERT_OK(sim_disk_clone(n->f.disk, /* seed= */ 1, &copy));
        ASSERT_OK(store_copy(store_of(n), &store));
        ASSERT_OK(store_get_partition(store, partition_id, &p));
        p->next_offset--;
        ASSERT_OK(store_save(sim_disk_io(copy), SHARD_DIR, store));
        ASSERT_OK(verify_directory(sim_disk_io(copy), BROKER_FIXTURE_DIR, &events, NULL, &sums));
        return sums.n_damaged;
}

/* The cleaner leaves such a gap if it takes a segment after the deletion, and the next one has older entries too. */
TEST(verify_accepts_a_gap_after_the_store_only_in_a_deleted_partition) {
        struct node n;

        begin(&n, 1);
        produce(&n, n.purged, 'p', 1);
        purge(&n, n.purged, 1);
        produce(&n, n.deleted, 'd', 3);
        flush(&n);
        produce(&n, n.deleted, 'd', 3);
        ASSERT_EQ(count_damage_with_gap(&n, n.deleted), 1);

        ASSERT_EQ(broker_client_delete(&n.c, "deleted"), DRMQ_ERROR_NONE);
        for (unsigned i = 0; state_partition(shard_of(&n)->state, n.deleted); i++) {
                ASSERT_LT(i, 1000);
                broker_fixture_run(&n.f, 10 * USEC_PER_MSEC);
        }
        ASSERT_EQ(count_damage_with_gap(&n, n.deleted), 0);
        end(&n);
}

TEST(a_reader_keeps_its_pack_until_it_is_done) {
        struct log_read *read;
        struct node n;

        begin(&n, 1);
        prepare(&n);
        ASSERT_OK(shard_log_read(shard_of(&n)->log, n.kept, 0, 2, 1U << 20U, NULL, &read));
        delete_both(&n);
        broker_fixture_run(&n.f, 2 * WITHIN_USEC);
        ASSERT_TRUE(status_of(&n).is_overdue);
        ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
        log_read_free(read);

        broker_fixture_run(&n.f, 2 * USEC_PER_SEC);
        ASSERT_FALSE(status_of(&n).is_overdue);
        check_cleaned(&n);
        end(&n);
}

/* A change of the settings cancels the search, as the loss of the leadership does. No other search follows. */
TEST(a_cancelled_retention_search_keeps_no_pack) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct node n;

        begin(&n, 1);
        n.f.config.idle_usec = USEC_PER_DAY;
        broker_reconfigure(n.f.broker, &n.f.config);
        prepare(&n);
        broker_fixture_run(&n.f, 20 * USEC_PER_SEC);
        produce(&n, n.kept, 'K', 1);
        flush(&n);

        slow.read_min = slow.read_max = 4 * USEC_PER_SEC;
        sim_process_set_speed(n.f.process, &slow);
        set_retention(&n, "kept", 15000);
        broker_fixture_run(&n.f, 2 * USEC_PER_SEC);
        ASSERT_GT(store_of(&n)->n_refs, 1);
        set_retention(&n, "kept", RETENTION_FOREVER);
        sim_process_set_speed(n.f.process, &sim_disk_speed_default);
        broker_fixture_run(&n.f, 4 * USEC_PER_SEC);

        delete_both(&n);
        broker_fixture_run(&n.f, 2 * WITHIN_USEC);
        ASSERT_FALSE(status_of(&n).is_overdue);
        ASSERT_FALSE(disk_has(&n, 'P'));
        ASSERT_EQ(count(&n, n.kept, 0, 'K'), 4);
        end(&n);
}

TEST(uniform_retention_copies_no_batch) {
        struct shard_log_stats log;
        struct node n;

        begin(&n, 1);
        n.f.config.checkpoint_bytes = SEGMENT_BYTES_MIN / 2;
        broker_reconfigure(n.f.broker, &n.f.config);
        set_retention(&n, "kept", 60000);
        for (unsigned second = 0; second < 150; second++) {
                produce(&n, n.kept, 'K', 16);
                broker_fixture_run(&n.f, USEC_PER_SEC);
                for (size_t i = 0; i < store_of(&n)->n_packs; i++)
                        ASSERT_TRUE(store_of(&n)->packs[i]->info.has_segment);
        }
        shard_log_stats(shard_of(&n)->log, &log);
        ASSERT_GT(status_of(&n).freed_bytes, 3 * SEGMENT_BYTES_MIN);
        ASSERT_LT(status_of(&n).written_bytes, log.bytes_since_open / 20);
        end(&n);
}

TEST(padding_is_freed_without_a_request, .timeout_sec = 60) {
        const uint64_t n_messages = 2500, n_bytes = 100;

        for (unsigned has_policy = 0; has_policy < 2; has_policy++) {
                struct shard_log_stats log;
                struct node n;

                broker_fixture_init(&n.f, 1);
                sim_disk_set_large_sectors(n.f.disk, /* destroys= */ true);
                n.f.config.segment_bytes = n.f.config.checkpoint_bytes = SEGMENT_BYTES_MIN;
                n.f.config.clean_within_usec = WITHIN_USEC;
                n.f.config.journal_bytes = 0; /* pad every message, as on a quiet node */
                start(&n);
                n.kept = broker_client_topic(&n.c, "kept", 1);
                if (has_policy)
                        set_retention(&n, "kept", RETENTION_FOREVER);
                produce_sized(&n, n.kept, 'K', n_messages, n_bytes);
                broker_fixture_run(&n.f, 30 * USEC_PER_SEC);

                shard_log_stats(shard_of(&n)->log, &log);
                ASSERT_TRUE(shard_of(&n)->state->policies.is_enabled);
                ASSERT_GT(store_of(&n)->last_index, n_messages / 2);
                ASSERT_LE(log.store_bytes, 4 * n_bytes * store_of(&n)->last_index);
                ASSERT_EQ(count(&n, n.kept, 0, 'K'), n_messages);
                end(&n);
        }
}

TEST(a_dense_log_does_not_start_the_cleaner) {
        struct node n;

        begin(&n, 1);
        for (unsigned i = 0; i < 100; i++)
                (void) broker_client_produce(&n.c, n.kept, 1, 100000);
        broker_fixture_run(&n.f, WITHIN_USEC);
        ASSERT_FALSE(shard_of(&n)->state->policies.is_enabled);
        end(&n);
}

TEST(small_packs_are_merged) {
        struct node n;

        begin(&n, 1);
        set_retention(&n, "kept", RETENTION_FOREVER);
        for (unsigned i = 0; i < 20; i++) {
                produce(&n, n.kept, 'K', 1);
                flush(&n);
        }
        ASSERT_LT(store_of(&n)->n_packs, 8);
        ASSERT_EQ(count(&n, n.kept, 0, 'K'), 20);
        end(&n);
}

TEST(the_rate_limit_spreads_a_rewrite) {
        struct node n;

        begin(&n, 1);
        n.f.config.clean_within_usec = USEC_PER_HOUR;
        n.f.config.clean_bytes_per_second = 1U << 20U;
        broker_reconfigure(n.f.broker, &n.f.config);
        set_retention(&n, "kept", RETENTION_FOREVER);
        for (unsigned i = 0; i < 20; i++) {
                produce(&n, n.kept, 'K', 80);
                produce(&n, n.purged, 'P', 1);
        }
        flush(&n);
        purge(&n, n.purged, 20);
        broker_fixture_run(&n.f, 2 * USEC_PER_SEC);
        ASSERT_GT(status_of(&n).pending_bytes, SEGMENT_BYTES_MIN);
        broker_fixture_run(&n.f, 6 * USEC_PER_SEC);
        ASSERT_FALSE(disk_has(&n, 'P'));
        end(&n);
}

TEST(which_packs_are_rewritten) {
        /* Each pack has 1,000,000 bytes, and took 100 s to write. Digits are tenths that are live. */
        static const struct {
                const char *live;
                int purged; /* position; -1: none */
                unsigned waited_sec;
                bool is_short;
                size_t at, n_packs;
        } cases[] = {
                { "9696", -1, 1000, false, 0, 0 }, { "9349", -1, 100, false, 0, 0 },
                { "9349", -1, 111, false, 1, 2 },  { "9349", -1, 0, true, 1, 1 },
                { "9439", -1, 0, true, 2, 1 },     { "3999", 2, 111, false, 2, 1 },
                { "9333333", -1, 0, false, 1, 3 },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct pack packs[8], *pointers[8];
                const struct store s = { .packs = pointers, .n_packs = strlen(cases[i].live) };
                struct clean_plan plan;

                for (size_t k = 0; k < s.n_packs; k++) {
                        packs[k] = (struct pack){
                                .info = { .first_index = 1 + k,
                                          .last_index = 1 + k,
                                          .data_bytes = 1000000,
                                          .n_rows = 10,
                                          .last_time_ms = 100000 },
                                .usage = { .is_known = true,
                                           .live_rows = (uint32_t) (cases[i].live[k] - '0'),
                                           .live_bytes =
                                                   (uint64_t) (cases[i].live[k] - '0') * 100000,
                                           .must_erase = (int) k == cases[i].purged },
                        };
                        pointers[k] = packs + k;
                }
                clean_plan(&s,
                           &(struct clean_situation){
                                   .segment_bytes = 1000000,
                                   .now_usec = cases[i].waited_sec * USEC_PER_SEC,
                                   .within_usec = 20 * USEC_PER_SEC,
                                   .is_short = cases[i].is_short,
                           },
                           &plan);
                ASSERT_EQ(plan.n_packs, cases[i].n_packs);
                ASSERT_TRUE(plan.n_packs == 0 || plan.at == cases[i].at);
        }
}

TEST(a_large_checkpoint_delays_a_small_flush_but_not_a_purge) {
        for (unsigned purges = 0; purges < 2; purges++) {
                struct node n;
                uint64_t index;

                begin(&n, 1);
                set_retention(&n, "deleted", 1000);
                broker_fixture_run(&n.f, 2 * WITHIN_USEC);
                shard_of(&n)->checkpoint_body_bytes = 16 << 20;
                index = shard_of(&n)->checkpoint_index;
                produce(&n, n.deleted, 'D', 1);
                produce(&n, n.purged, 'P', 1);
                broker_fixture_run(&n.f, 10 * WITHIN_USEC);
                ASSERT_EQ(shard_of(&n)->checkpoint_index, index);
                if (purges)
                        purge(&n, n.purged, 1);
                for (unsigned i = 0; i < (purges ? 100 : 1000); i++) {
                        broker_fixture_run(&n.f, WITHIN_USEC / 100);
                        ASSERT_FALSE(status_of(&n).is_overdue);
                }
                ASSERT_FALSE(disk_has(&n, 'D'));
                ASSERT_EQ(disk_has(&n, 'P'), !purges);
                end(&n);
        }
}
