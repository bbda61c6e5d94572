/* SPDX-License-Identifier: Apache-2.0 */
/* Sorting in a whole broker: what is sorted and when, what it reads, and a crash at each of its steps. */
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/cleaner/cleaner-internal.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_PARTITIONS 20u
#define VALUE_BYTES 2000u
#define WITHIN_USEC (80 * USEC_PER_SEC)
#define SEGMENT ((uint64_t) SEGMENT_BYTES_MIN)

struct node {
        struct broker_fixture f;
        struct broker_client c;
        uint64_t first_id;
        unsigned n_partitions;
        uint64_t n_rounds; /* each adds a message to every partition */
};

static struct shard *shard_of(struct node *n) {
        return broker_find_shard(n->f.broker, 1);
}

static struct cleaner *cleaner_of(struct node *n) {
        return shard_of(n)->cleaner;
}

static struct store *store_of(struct node *n) {
        return shard_log_store(shard_of(n)->log);
}

static size_t count_sorted(struct node *n) {
        size_t k = 0;

        for (size_t i = 0; i < store_of(n)->n_packs; i++)
                k += !store_of(n)->packs[i]->info.has_segment;
        return k;
}

static void run(struct node *n, unsigned seconds) {
        broker_fixture_run(&n->f, seconds * USEC_PER_SEC);
}

static void start(struct node *n) {
        broker_fixture_start(&n->f);
        broker_client_connect(&n->c, &n->f);
}

/* Segments and checkpoints have the proportions of the defaults. */
static void begin(struct node *n, uint64_t seed, unsigned n_partitions) {
        *n = (struct node){ .n_partitions = n_partitions };
        broker_fixture_init(&n->f, seed);
        n->f.config.segment_bytes = n->f.config.reserve_bytes = SEGMENT;
        n->f.config.checkpoint_bytes = 2 * SEGMENT;
        n->f.config.clean_within_usec = WITHIN_USEC;
        n->f.config.idle_usec = USEC_PER_DAY;
        n->f.config.scrub_interval_usec = 0;
        start(n);
        n->first_id = broker_client_topic(&n->c, "t", n_partitions);
}

static void end(struct node *n) {
        broker_client_end(&n->c);
        broker_fixture_done(&n->f);
}

static void set_sorting(struct node *n, bool sorts) {
        n->f.config.sorts_log = sorts;
        broker_reconfigure(n->f.broker, &n->f.config);
}

static void set_policy(struct node *n, enum policy_setting tag, uint64_t value) {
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

static void fill(struct node *n, uint64_t n_bytes, size_t value_bytes) {
        for (uint64_t k = 0; k < n_bytes; k += n->n_partitions * value_bytes, n->n_rounds++) {
                struct broker_produce p[N_PARTITIONS];

                for (unsigned i = 0; i < n->n_partitions; i++)
                        p[i] = (struct broker_produce){ n->first_id + i,
                                                        broker_batch(-1, -1, -1, 1, value_bytes) };
                broker_reply_free(broker_client_wait(
                        &n->c,
                        broker_client_send_produce(
                                &n->c, p, n->n_partitions, /* atomic= */ false)));
        }
}

static void check_messages(struct node *n) {
        for (unsigned i = 0; i < n->n_partitions; i++)
                ASSERT_EQ(broker_client_read(&n->c, n->first_id + i, 0), n->n_rounds);
        ASSERT_EQ(n->f.n_damaged, 0);
}

static void check_sorted(struct node *n) {
        ASSERT_GT(count_sorted(n), 0);
        ASSERT_EQ(count_sorted(n), store_of(n)->n_packs);
        ASSERT_EQ(cleaner_sort_backlog(cleaner_of(n)).pending_bytes, 0);
        ASSERT_EQ(cleaner_sort_backlog(cleaner_of(n)).deferred_bytes, 0);
        ASSERT_EQ(cleaner_of(n)->status.n_failures, 0);
        check_messages(n);
}

/* Leaves adopted packs, and log.sort off. */
static void begin_adopted(struct node *n, uint64_t seed, unsigned n_packs) {
        begin(n, seed, N_PARTITIONS);
        set_sorting(n, false);
        cleaner_log_entry(cleaner_of(n));
        for (unsigned i = 0; i < n_packs; i++) {
                fill(n, SEGMENT / 4, VALUE_BYTES);
                cleaner_flush(cleaner_of(n));
                run(n, 3);
        }
        ASSERT_EQ(store_of(n)->n_packs, n_packs);
        ASSERT_EQ(count_sorted(n), 0);
}

TEST(wherever_the_writes_stop_only_the_newest_part_stays_unsorted, .timeout_sec = 60) {
        struct shard_log_stats log;
        uint64_t n_ops;
        struct node n;

        begin(&n, 1, N_PARTITIONS);
        for (unsigned i = 0; i < 30; i++) {
                fill(&n, SEGMENT / 3, VALUE_BYTES);
                run(&n, 5);
                shard_log_stats(shard_of(&n)->log, &log);
                ASSERT_LE(log.n_segments, 4);
                ASSERT_EQ(count_sorted(&n), log.n_packs);
        }
        check_sorted(&n);

        run(&n, 100);
        n_ops = sim_disk_n_ops(n.f.disk);
        run(&n, 3600);
        ASSERT_EQ(sim_disk_n_ops(n.f.disk), n_ops);
        ASSERT_EQ(cleaner_of(&n)->wake_usec, USEC_INFINITY);
        end(&n);
}

TEST(bulk_data_and_few_partitions_are_left_alone, .timeout_sec = 60) {
        static const struct {
                unsigned n_partitions;
                size_t value_bytes;
        } cases[] = { { 8, 40000 }, { 3, 8000 } };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct node n;

                begin(&n, 1, cases[i].n_partitions);
                fill(&n, 6 * SEGMENT, cases[i].value_bytes);
                run(&n, 5);
                ASSERT_FALSE(shard_of(&n)->state->policies.is_enabled);
                set_policy(&n, POLICY_RETENTION_MS, RETENTION_FOREVER);
                run(&n, 5);
                ASSERT_GT(store_of(&n)->n_packs, 0);
                ASSERT_EQ(count_sorted(&n), 0);
                end(&n);
        }
}

TEST(data_that_is_deleted_soon_is_not_sorted_unless_it_stays, .timeout_sec = 60) {
        static const struct {
                enum policy_setting tag; /* _POLICY_SETTING_MAX: log.max_bytes */
                uint64_t value;
                bool is_deferred, stays;
        } cases[] = {
                { POLICY_RETENTION_MS, 60000, true, false },
                { POLICY_RETENTION_MS, 3600000, false, true },
                { POLICY_RETENTION_BYTES, 30000, true, true },
                { POLICY_RETENTION_BYTES, 30000000, false, true },
                { POLICY_CLEANUP, CLEANUP_ACKED, true, true },
                { _POLICY_SETTING_MAX, 2 * SEGMENT, true, true },
                { _POLICY_SETTING_MAX, 1000 * SEGMENT, false, true },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct node n;

                begin_adopted(&n, 1, 1);
                if (cases[i].tag == _POLICY_SETTING_MAX)
                        n.f.config.log_max_bytes = cases[i].value;
                else
                        set_policy(&n, cases[i].tag, cases[i].value);
                run(&n, 2);
                set_sorting(&n, true);
                run(&n, 2);
                ASSERT_EQ(count_sorted(&n), !cases[i].is_deferred);
                ASSERT_EQ(cleaner_sort_backlog(cleaner_of(&n)).deferred_bytes > 0,
                          cases[i].is_deferred);
                run(&n, 200);
                ASSERT_EQ(cleaner_of(&n)->status.sorted_bytes > 0, cases[i].stays);
                end(&n);
        }
}

static void leave_free(struct node *n, uint64_t n_bytes) {
        sim_disk_set_capacity(n->f.disk, sim_disk_used_bytes(n->f.disk) + n_bytes);
}

TEST(sorting_waits_for_space_and_a_full_disk_is_no_failure) {
        struct node n;

        begin_adopted(&n, 1, 1);
        leave_free(&n, 5 * SEGMENT);
        set_sorting(&n, true);
        run(&n, 30);
        ASSERT_EQ(count_sorted(&n), 0);

        leave_free(&n, 8 * SEGMENT);
        sim_disk_fail(n.f.disk, SIM_DISK_WRITE, PACK_SUFFIX, 1, ENOSPC);
        run(&n, 30);
        ASSERT_EQ(sim_disk_fail_clear(n.f.disk), 0);
        check_sorted(&n);
        end(&n);
}

TEST(a_file_that_a_backup_holds_is_sorted_only_on_a_roomy_disk) {
        struct io_file *file;
        struct node n;
        struct io *io;

        begin_adopted(&n, 1, 2);
        io = shard_of(&n)->io;
        ASSERT_OK(io_link(io, store_of(&n)->packs[1]->data_path, "/backup"));
        ASSERT_OK(io_open(io, "/other", IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
        ASSERT_OK(io_allocate(file, 0, 40 * SEGMENT));
        io_file_unref(file);
        leave_free(&n, 8 * SEGMENT);
        set_sorting(&n, true);
        run(&n, 30);
        ASSERT_EQ(count_sorted(&n), 1);
        ASSERT_TRUE(store_of(&n)->packs[1]->info.has_segment);

        leave_free(&n, 40 * SEGMENT);
        run(&n, 30);
        check_sorted(&n);
        end(&n);
}

TEST(only_one_pack_takes_its_space_twice_while_a_transfer_holds_the_store) {
        struct store *held;
        struct node n;

        begin_adopted(&n, 1, 3);
        held = store_ref(store_of(&n));
        set_sorting(&n, true);
        run(&n, 30);
        ASSERT_EQ(count_sorted(&n), 1);
        store_unref(held);
        run(&n, 5);
        check_sorted(&n);
        end(&n);
}

TEST(sorting_leaves_a_busy_disk_to_others_for_most_of_the_time) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        unsigned n_working = 0, n_pausing = 0;
        struct node n;

        begin_adopted(&n, 1, 3);
        slow.read_min = slow.read_max = 10 * USEC_PER_MSEC;
        sim_process_set_speed(n.f.process, &slow);
        set_sorting(&n, true);
        for (unsigned i = 0; i < 5000; i++) {
                const struct cleaner *c = cleaner_of(&n);

                broker_fixture_run(&n.f, USEC_PER_MSEC);
                n_working += c->is_sorting && c->phase == CLEANER_STEPPING;
                n_pausing += io_now(c->shard->io) < c->pace_usec;
        }
        ASSERT_GT(n_working, 0);
        ASSERT_GT(n_pausing, 2 * n_working);
        check_sorted(&n);
        end(&n);
}

TEST(the_segment_is_read_in_a_few_large_pieces) {
        struct node n;

        begin_adopted(&n, 1, 1);
        sim_disk_fail(n.f.disk, SIM_DISK_READ, PACK_SEGMENT_SUFFIX, 4, EIO);
        set_sorting(&n, true);
        run(&n, 5);
        ASSERT_EQ(sim_disk_fail_clear(n.f.disk), 1); /* there was no fourth read */
        check_sorted(&n);
        end(&n);
}

TEST(a_corrupt_pack_is_reported_and_kept_and_the_others_are_sorted) {
        struct node n;

        begin_adopted(&n, 1, 2);
        ASSERT_OK(sim_disk_flip_bit(n.f.disk, store_of(&n)->packs[1]->data_path, 100000, 0));
        set_sorting(&n, true);
        run(&n, 100);
        ASSERT_EQ(count_sorted(&n), 1);
        ASSERT_TRUE(store_of(&n)->packs[1]->usage.is_corrupt);
        ASSERT_EQ(cleaner_of(&n)->status.n_failures, 1);
        ASSERT_EQ(cleaner_sort_backlog(cleaner_of(&n)).pending_bytes, 0);
        end(&n);
}

TEST(a_power_cut_at_every_operation_loses_nothing, .timeout_sec = 120) {
        for (uint64_t op = 1, has_crashed = true; has_crashed; op++) {
                struct node n;

                begin_adopted(&n, op, 1);
                sim_disk_crash_at(n.f.disk, op);
                set_sorting(&n, true);
                run(&n, 5);
                has_crashed = sim_disk_has_crashed(n.f.disk);
                ASSERT_TRUE(has_crashed || op > 10);
                broker_client_end(&n.c);
                broker_fixture_end(&n.f, /* power_cut= */ true);

                start(&n);
                run(&n, 5);
                check_sorted(&n);
                end(&n);
        }
}
