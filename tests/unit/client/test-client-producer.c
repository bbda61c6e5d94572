/* SPDX-License-Identifier: Apache-2.0 */

/* The producer against a node that misbehaves: what was acknowledged is there, once, in order. */

#include "base/text/job-step.h"
#include "client/producer-internal.h"

#include "tests/unit/client/test-client-node.h"

#define N_MESSAGES 60u

struct run {
        struct scene scene;
        struct producer *producer;
        struct producer_config config;
        uint64_t n_delivered, n_failed, n_told;
        int last_error;
        char text[CALL_TEXT_MAX];
        /* By topic's first letter and partition: what the next delivery begins with, at least. */
        uint64_t next_tag[26][NODE_PARTITIONS_MAX];
        bool is_ordered;
        bool has_doubt; /* some text said so */
        uint8_t *fates; /* by tag; NULL: not wanted */
};

enum fate {
        FATE_DELIVERED = 1,
        FATE_FAILED,
        FATE_IN_DOUBT,
};

static void on_delivery(const struct producer_delivery *d, void *userdata) {
        struct run *t = userdata;
        uint64_t *next = &t->next_tag[d->topic[0] - 'a'][d->partition];

        t->n_told++;
        if (d->error < 0) {
                t->n_failed += d->n_messages;
                t->last_error = d->error;
                t->has_doubt = t->has_doubt || strstr(d->text, "may still have been written");
                (void) snprintf(t->text, sizeof(t->text), "%s", d->text);
        } else
                t->n_delivered += d->n_messages;
        for (uint32_t i = 0; d->tags && i < d->n_messages; i++) {
                if (t->fates)
                        t->fates[d->tags[i]] = d->error >= 0 ? FATE_DELIVERED
                                               : strstr(d->text, "may still have been written")
                                                       ? FATE_IN_DOUBT
                                                       : FATE_FAILED;
                t->is_ordered = t->is_ordered && d->tags[i] >= *next;
                *next = d->tags[i] + 1;
        }
}

static void run_begin(struct run *t, uint64_t seed, const struct producer_config *config) {
        memset(t, 0, sizeof(*t));
        scene_begin(&t->scene, seed);
        t->config = config ? *config : PRODUCER_CONFIG_DEFAULT;
        t->config.on_delivery = on_delivery;
        t->config.userdata = t;
        t->config.has_tags = true;
        t->is_ordered = true;
        ASSERT_OK(producer_new(t->scene.roster, &t->config, &t->producer));
}

static void run_end(struct run *t) {
        t->producer = producer_free(t->producer);
        scene_end(&t->scene);
}

static int run_append(struct run *t, const char *topic, uint32_t partition, uint64_t number) {
        struct producer_message m = {
                .topic = topic, .partition = partition, .tag = number, .timestamp_ms = 1
        };
        char value[32];

        m.value = value;
        m.value_size = (size_t) snprintf(value, sizeof(value), "%" PRIu64, number);
        return producer_append(t->producer, &m);
}

/* Sends, waiting where it must. Return: 0, or what producer_append() said at last. */
static int run_send(struct run *t, const char *topic, uint32_t partition, uint64_t number) {
        usec_t limit = sim_world_now(t->scene.world) + 100 * USEC_PER_SEC;

        for (;;) {
                int r = run_append(t, topic, partition, number);

                if (r != -EAGAIN)
                        return r < 0 ? r : 0;
                while (!producer_is_ready(t->producer)) {
                        if (sim_world_now(t->scene.world) > limit)
                                return -ETIMEDOUT;
                        scene_run(&t->scene, USEC_PER_MSEC);
                }
        }
}

static void run_flush(struct run *t) {
        usec_t limit = sim_world_now(t->scene.world) + 100 * USEC_PER_SEC;

        producer_flush(t->producer);
        while (producer_n_pending(t->producer) > 0) {
                ASSERT_LT(sim_world_now(t->scene.world), limit);
                scene_run(&t->scene, USEC_PER_MSEC);
        }
}

/* The numbers that partition holds, in order, must rise; how many there are. */
static uint64_t partition_count(const struct node_partition *p, bool *ret_rises) {
        uint64_t n = 0, next = 0;

        *ret_rises = true;
        LIST_FOREACH(&p->batches, b, struct node_batch, link) {
                struct batch_iterator it;
                struct batch_view v;
                struct record record;
                int r;

                ASSERT_EQ(batch_view_init(b->data, b->size, &v), 0);
                ASSERT_OK(batch_iterator_init(&it, &v, NULL, 1 << 20));
                while ((r = batch_iterator_next(&it, &record)) > 0) {
                        char text[32] = "";
                        uint64_t number;

                        ASSERT_LT(record.value_size, sizeof(text));
                        memcpy(text, record.value, record.value_size);
                        ASSERT_OK(parse_uint64(text, &number));
                        if (number < next)
                                *ret_rises = false;
                        next = number + 1;
                        n++;
                }
                ASSERT_EQ(r, 0);
                batch_iterator_done(&it);
        }
        return n;
}

static void assert_once_in_order(struct run *t, const char *topic, uint64_t n_expected) {
        struct node_topic *nt = node_topic_find(&t->scene.node, topic);
        uint64_t n = 0;
        bool rises;

        ASSERT_NOT_NULL(nt);
        for (unsigned i = 0; i < nt->n_partitions; i++) {
                n += partition_count(&nt->partitions[i], &rises);
                ASSERT_TRUE(rises);
        }
        ASSERT_EQ(n, n_expected);
        ASSERT_TRUE(t->is_ordered);
}

TEST(messages_arrive_once_in_order_and_are_told) {
        struct run t;

        run_begin(&t, 1, NULL);
        for (uint64_t i = 0; i < N_MESSAGES; i++)
                ASSERT_OK(run_send(&t, "t", PRODUCER_PARTITION_ANY, i));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, N_MESSAGES);
        ASSERT_EQ(t.n_told, 1); /* one batch */
        assert_once_in_order(&t, "t", N_MESSAGES);
        ASSERT_EQ(producer_sums(t.producer)->n_acknowledged, N_MESSAGES);
        ASSERT_EQ(producer_sums(t.producer)->n_retries, 0);
        run_end(&t);
}

/* Small batches, so that many are under way, over several partitions, with one fault at every
 * point. */
static void run_with_fault(struct run *t, enum node_fault fault, unsigned at, unsigned n_faults) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;

        config.batch_bytes = 1024;
        config.linger_usec = USEC_PER_MSEC;
        run_begin(t, 1, &config);
        (void) node_topic_add(&t->scene.node, "t", 2);
        t->scene.node.produce_fault = fault;
        t->scene.node.produce_fault_at = at;
        t->scene.node.n_faults = n_faults;
        for (uint64_t i = 0; i < 2000; i++) {
                ASSERT_OK(run_send(t, "t", (uint32_t) (i % 2), i));
                if (i % 40 == 39)
                        scene_run(&t->scene, 300);
        }
        run_flush(t);
}

/* So many requests there are when nothing goes wrong: each of them is hit in turn. */
static unsigned n_requests(void) {
        struct run t;
        unsigned n;

        run_with_fault(&t, FAULT_NONE, 0, 0);
        n = t.scene.node.n_produce;
        ASSERT_GE(n, 10);
        run_end(&t);
        return n;
}

TEST(broken_connections_lose_and_double_nothing, .timeout_sec = 120) {
        unsigned n = n_requests();

        for (enum node_fault fault = FAULT_DROP_BEFORE; fault <= FAULT_DROP_AFTER; fault++)
                for (unsigned at = 1; at < n; at++)
                        for (unsigned n_faults = 1; n_faults <= 4; n_faults += 3) {
                                struct run t;

                                run_with_fault(&t, fault, at, n_faults);
                                ASSERT_EQ(t.n_delivered, 2000);
                                ASSERT_GT(t.scene.node.n_produce, at);
                                ASSERT_GT(producer_sums(t.producer)->n_retries, 0);
                                ASSERT_GT(session_n_connections(t.scene.session), 1);
                                assert_once_in_order(&t, "t", 2000);
                                run_end(&t);
                        }
}

TEST(errors_that_pass_lose_and_double_nothing, .timeout_sec = 120) {
        unsigned n = n_requests();

        for (enum node_fault fault = FAULT_BUSY; fault <= FAULT_TIMED_OUT; fault++)
                for (unsigned at = 1; at < n; at++)
                        for (unsigned n_faults = 1; n_faults <= 4; n_faults += 3) {
                                struct run t;

                                run_with_fault(&t, fault, at, n_faults);
                                ASSERT_EQ(t.n_delivered, 2000);
                                ASSERT_GT(producer_sums(t.producer)->n_retries, 0);
                                assert_once_in_order(&t, "t", 2000);
                                run_end(&t);
                        }
}

TEST(who_was_refused_with_many_others_does_not_send_again_with_all_of_them) {
        usec_t first = USEC_INFINITY, last = 0;

        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;

                run_begin(&t, seed, NULL);
                t.scene.node.produce_fault = FAULT_BUSY;
                t.scene.node.produce_fault_at = 1;
                t.scene.node.n_faults = 4;
                ASSERT_OK(run_send(&t, "t", 0, 0));
                run_flush(&t);
                ASSERT_EQ(t.n_delivered, 1);
                first = MIN(first, sim_world_now(t.scene.world));
                last = MAX(last, sim_world_now(t.scene.world));
                run_end(&t);
        }
        ASSERT_GT(last - first, 100 * USEC_PER_MSEC);
}

TEST(a_batch_that_is_refused_fails_alone, .timeout_sec = 120) {
        unsigned n = n_requests();

        for (unsigned at = 1; at < n; at++) {
                struct run t;

                run_with_fault(&t, FAULT_CORRUPT_ONE, at, 1);
                ASSERT_GT(t.n_failed, 0);
                ASSERT_ERROR(t.last_error, EBADMSG);
                ASSERT_EQ(t.n_delivered + t.n_failed, 2000);
                assert_once_in_order(&t, "t", t.n_delivered);
                ASSERT_FALSE(t.has_doubt);
                run_end(&t);
        }
}

/* What was told of each message is so: it is there once, in order in its partition, or not at all. */
static void check_fates(const struct run *t, const struct node_topic *topic, size_t n) {
        uint8_t *seen = calloc(n, 1);

        for (unsigned i = 0; i < topic->n_partitions; i++) {
                uint64_t next = 0;

                LIST_FOREACH(&topic->partitions[i].batches, b, struct node_batch, link) {
                        struct batch_iterator it;
                        struct batch_view v;
                        struct record record;

                        ASSERT_EQ(batch_view_init(b->data, b->size, &v), 0);
                        ASSERT_OK(batch_iterator_init(&it, &v, NULL, 1 << 20));
                        while (batch_iterator_next(&it, &record) > 0) {
                                char text[32] = "";
                                uint64_t number;

                                memcpy(text, record.value, record.value_size);
                                ASSERT_OK(parse_uint64(text, &number));
                                ASSERT_GE(number, next);
                                next = number + 1;
                                seen[number]++;
                        }
                        batch_iterator_done(&it);
                }
        }
        for (size_t i = 0; i < n; i++)
                if (t->fates[i] == FATE_DELIVERED)
                        ASSERT_EQ(seen[i], 1);
                else if (t->fates[i] == FATE_FAILED)
                        ASSERT_EQ(seen[i], 0);
                else
                        ASSERT_EQ(t->fates[i], FATE_IN_DOUBT);
        free(seen);
}

/* All that may become of a request, one after the other and at once. */
TEST(whatever_becomes_of_requests_is_told_as_it_is, .timeout_sec = 120) {
        static const enum node_fault faults[] = {
                FAULT_DROP_BEFORE, FAULT_DROP_AFTER, FAULT_BUSY,
                FAULT_BUSY_ONE,    FAULT_TIMED_OUT,  FAULT_CORRUPT_ONE,
        };

        for (uint64_t seed = 1; seed <= 300; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                uint8_t fates[2000] = { 0 };
                struct node_topic *nt;
                struct run t;

                config.linger_usec = seed % 3 * 300;
                run_begin(&t, seed, &config);
                t.fates = fates;
                nt = node_topic_add(&t.scene.node, "t", 1);
                for (uint64_t i = 0; i < ELEMENTSOF(fates); i++) {
                        uint64_t chance = io_random_u64(t.scene.io);

                        ASSERT_OK(run_send(&t, "t", 0, i));
                        scene_run(&t.scene, chance >> 32 & 127);
                        if (i < ELEMENTSOF(fates) * 3 / 4 && chance % 16 == 0) {
                                t.scene.node.produce_fault =
                                        faults[(chance >> 8) % ELEMENTSOF(faults)];
                                t.scene.node.produce_fault_at = t.scene.node.n_produce + 1;
                                t.scene.node.n_faults = 1 + (chance >> 16) % 3;
                        }
                }
                producer_flush(t.producer);
                scene_run(&t.scene, 15 * USEC_PER_SEC); /* before anything ends for its age */
                ASSERT_EQ(producer_n_pending(t.producer), 0);
                check_fates(&t, nt, ELEMENTSOF(fates));
                run_end(&t);
        }
}

/* The same of atomic requests: all of one has one fate. */
TEST(whatever_becomes_of_atomic_requests_is_told_as_it_is, .timeout_sec = 120) {
        static const enum node_fault faults[] = {
                FAULT_DROP_BEFORE, FAULT_DROP_AFTER, FAULT_BUSY,
                FAULT_BUSY_ONE,    FAULT_TIMED_OUT,  FAULT_CORRUPT_ONE,
        };

        for (uint64_t seed = 1; seed <= 300; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                uint8_t fates[2000] = { 0 };
                struct node_topic *nt;
                struct run t;
                uint64_t n = 0;

                config.is_atomic = true;
                run_begin(&t, seed, &config);
                t.fates = fates;
                nt = node_topic_add(&t.scene.node, "t", 2);
                for (unsigned i = 0; i < 200; i++) {
                        uint64_t chance = io_random_u64(t.scene.io), first = n;
                        usec_t limit;

                        for (uint64_t k = 0; k <= (chance >> 20) % 9; k++, n++)
                                ASSERT_OK(
                                        run_send(&t, "t", (uint32_t) (chance >> (24 + k)) & 1, n));
                        if (chance % 4 == 0) {
                                t.scene.node.produce_fault =
                                        faults[(chance >> 8) % ELEMENTSOF(faults)];
                                t.scene.node.produce_fault_at = t.scene.node.n_produce + 1;
                                t.scene.node.n_faults = 1 + (chance >> 16) % 3;
                        }
                        producer_flush(t.producer);
                        limit = sim_world_now(t.scene.world) + 10 * USEC_PER_SEC;
                        while (producer_n_pending(t.producer) > 0) {
                                ASSERT_LT(sim_world_now(t.scene.world), limit);
                                scene_run(&t.scene, 100);
                        }
                        for (uint64_t k = first; k < n; k++)
                                ASSERT_EQ(fates[k], fates[first]);
                }
                check_fates(&t, nt, n);
                run_end(&t);
        }
}

TEST(an_answer_without_sense_leaves_doubt_and_says_so) {
        struct run t;

        run_with_fault(&t, FAULT_NONSENSE, 3, 1);
        ASSERT_GT(t.n_failed, 0);
        ASSERT_ERROR(t.last_error, EPROTO);
        ASSERT_TRUE(t.has_doubt);
        ASSERT_EQ(t.n_delivered + t.n_failed, 2000);
        ASSERT_TRUE(t.is_ordered);
        run_end(&t);
}

TEST(a_node_that_falls_silent_is_left_for_another_connection) {
        struct run t;

        run_with_fault(&t, FAULT_SILENT, 4, 1);
        ASSERT_EQ(t.n_delivered, 2000);
        ASSERT_EQ(session_n_connections(t.scene.session), 2);
        assert_once_in_order(&t, "t", 2000);
        run_end(&t);
}

TEST(a_network_that_breaks_at_random_loses_and_doubles_nothing, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 40; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct run t;

                config.batch_bytes = 1024;
                config.linger_usec = USEC_PER_MSEC;
                run_begin(&t, seed, &config);
                (void) node_topic_add(&t.scene.node, "t", 3);
                sim_world_net(t.scene.world)->config.break_per_million = 20000;
                for (uint64_t i = 0; i < 3000; i++) {
                        ASSERT_OK(run_send(&t, "t", (uint32_t) (i % 3), i));
                        if (i % 30 == 29)
                                scene_run(&t.scene, 200);
                }
                run_flush(&t);
                ASSERT_EQ(t.n_delivered, 3000);
                assert_once_in_order(&t, "t", 3000);
                run_end(&t);
        }
}

TEST(without_linger_a_message_goes_at_once) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        config.linger_usec = 0;
        run_begin(&t, 1, &config);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        scene_run(&t.scene, 500 * USEC_PER_MSEC);
        ASSERT_EQ(t.n_delivered, 1);

        /* What comes while one is under way goes together. */
        for (uint64_t i = 1; i < 11; i++)
                ASSERT_OK(run_append(&t, "t", 0, i));
        scene_run(&t.scene, 500 * USEC_PER_MSEC);
        ASSERT_EQ(t.n_delivered, 11);
        ASSERT_EQ(t.scene.node.n_produce, 3);
        run_end(&t);
}

TEST(a_lingering_batch_goes_by_itself) {
        struct run t;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        ASSERT_NE(producer_linger_deadline(t.producer), USEC_INFINITY);
        scene_run(&t.scene, 500 * USEC_PER_MSEC);
        ASSERT_EQ(t.n_delivered, 1);
        ASSERT_EQ(producer_linger_deadline(t.producer), USEC_INFINITY);
        run_end(&t);
}

TEST(a_flush_cancels_the_linger_timer) {
        struct run t;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        ASSERT_TRUE(heap_node_is_linked(&t.producer->linger_timer.node));
        producer_flush(t.producer);
        ASSERT_FALSE(heap_node_is_linked(&t.producer->linger_timer.node));
        run_end(&t);
}

static const struct buf *find_spare(const struct producer *p) {
        for (unsigned i = 0; i < BUF_SPARES_MAX; i++)
                if (p->spares.bufs[i])
                        return p->spares.bufs[i];
        return NULL;
}

TEST(the_buffer_of_a_large_batch_is_reused_until_the_producer_is_idle) {
        static const uint8_t value[BUF_SPARE_BYTES_MIN];
        const struct producer_message m = {
                .topic = "t", .value = value, .value_size = sizeof(value), .timestamp_ms = 1
        };
        const struct buf *spare;
        struct run t;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        ASSERT_NULL(find_spare(t.producer));

        ASSERT_OK(producer_append(t.producer, &m));
        run_flush(&t);
        spare = find_spare(t.producer);
        ASSERT_NOT_NULL(spare);
        ASSERT_OK(producer_append(t.producer, &m));
        ASSERT_NULL(find_spare(t.producer));
        run_flush(&t);
        ASSERT_TRUE(find_spare(t.producer) == spare);
        ASSERT_EQ(t.n_delivered, 3);

        scene_run(&t.scene, 2 * PRODUCER_EXPIRY_USEC);
        ASSERT_NULL(find_spare(t.producer));
        run_end(&t);
}

TEST(batches_of_many_partitions_share_a_request) {
        struct run t;

        run_begin(&t, 1, NULL);
        (void) node_topic_add(&t.scene.node, "a", 4);
        (void) node_topic_add(&t.scene.node, "b", 4);
        for (uint64_t i = 0; i < 80; i++)
                ASSERT_OK(run_send(&t, i % 2 ? "a" : "b", (uint32_t) (i / 2 % 4), i));
        scene_run(&t.scene, 500 * USEC_PER_MSEC);
        t.scene.node.n_produce = t.scene.node.n_batches_max = 0;
        for (uint64_t i = 80; i < 160; i++)
                ASSERT_OK(run_send(&t, i % 2 ? "a" : "b", (uint32_t) (i / 2 % 4), i));
        run_flush(&t);
        ASSERT_EQ(t.scene.node.n_produce, 1);
        ASSERT_EQ(t.scene.node.n_batches_max, 8);
        ASSERT_EQ(t.n_delivered, 160);
        run_end(&t);
}

static int run_append_timed(struct run *t,
                            const char *key,
                            uint64_t number,
                            int64_t not_before_ms,
                            int64_t expires_at_ms) {
        char value[32];
        struct producer_message m = {
                .topic = "t",
                .partition = PRODUCER_PARTITION_ANY,
                .key = key,
                .key_size = key ? strlen(key) : 0,
                .value = value,
                .value_size = (size_t) snprintf(value, sizeof(value), "%" PRIu64, number),
                .timestamp_ms = 1,
                .not_before_ms = not_before_ms,
                .expires_at_ms = expires_at_ms,
                .tag = number,
        };

        return producer_append(t->producer, &m);
}

TEST(messages_with_other_times_begin_another_batch) {
        static const int64_t times[][2] = { { 0, 0 }, { 5, 0 }, { 5, 7 }, { 0, 7 }, { 0, 0 } };
        size_t n = 0;
        struct run t;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        for (uint64_t i = 0; i < 2 * ELEMENTSOF(times); i++)
                ASSERT_OK(run_append_timed(
                        &t, NULL, i + 1, times[i / 2][0], times[i / 2][1])); /* two of each */
        run_flush(&t);

        LIST_FOREACH(&node_topic_find(&t.scene.node, "t")->partitions[0].batches,
                     b,
                     struct node_batch,
                     link) {
                if (n > 0) {
                        ASSERT_EQ(b->not_before_ms, times[n - 1][0]);
                        ASSERT_EQ(b->expires_at_ms, times[n - 1][1]);
                        ASSERT_EQ(b->base_offset, 2 * n - 1);
                }
                n++;
        }
        ASSERT_EQ(n, 1 + ELEMENTSOF(times));
        assert_once_in_order(&t, "t", 1 + 2 * ELEMENTSOF(times));
        run_end(&t);
}

/* A message without a key that finds a batch of other times goes to the next partition, where
 * messages with keys may have opened one as well. */
TEST(messages_with_other_times_find_no_open_batch_anywhere) {
        struct run t;
        char key[8];

        run_begin(&t, 1, NULL);
        (void) node_topic_add(&t.scene.node, "t", 4);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        for (uint64_t i = 1; i < 60; i++) {
                (void) snprintf(key, sizeof(key), "%" PRIu64, i);
                ASSERT_OK(run_append_timed(&t, i % 6 ? key : NULL, i, i % 6 ? 0 : 9, 0));
        }
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 60);
        assert_once_in_order(&t, "t", 60);
        run_end(&t);
}

TEST(an_atomic_request_has_one_time_for_a_partition) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        config.is_atomic = true;
        run_begin(&t, 1, &config);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        ASSERT_OK(run_append_timed(&t, NULL, 1, 5, 0));
        ASSERT_ERROR(run_append_timed(&t, NULL, 2, 6, 0), EINVAL);
        ASSERT_OK(run_append_timed(&t, NULL, 3, 5, 0));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 3);
        run_end(&t);
}

TEST(keyless_batches_take_partitions_in_turn_and_keys_stay) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct node_topic *nt;
        struct run t;
        bool rises;

        config.batch_bytes = 1024;
        run_begin(&t, 1, &config);
        nt = node_topic_add(&t.scene.node, "t", 4);
        for (uint64_t i = 0; i < 2000; i++)
                ASSERT_OK(run_send(&t, "t", PRODUCER_PARTITION_ANY, i));
        run_flush(&t);
        for (unsigned i = 0; i < 4; i++) {
                ASSERT_GT(partition_count(&nt->partitions[i], &rises), 300);
                ASSERT_TRUE(rises);
                node_partition_clear(&nt->partitions[i]);
        }

        for (uint64_t i = 0; i < 100; i++) {
                struct producer_message m = {
                        .topic = "t",
                        .partition = PRODUCER_PARTITION_ANY,
                        .key = "user-123",
                        .key_size = 8,
                        .value = "1",
                        .value_size = 1,
                };

                ASSERT_OK(producer_append(t.producer, &m));
        }
        run_flush(&t);
        for (unsigned i = 0; i < 4; i++)
                ASSERT_EQ(nt->partitions[i].next_offset,
                          i == (2826711316u & 0x7fffffff) % 4 ? 100 : 0);
        run_end(&t);
}

TEST(a_full_buffer_says_so_and_drains) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        unsigned n_full = 0;
        struct run t;
        uint64_t i = 0;

        config.buffer_bytes = 4096;
        config.linger_usec = 60 * USEC_PER_SEC; /* no reason to linger when nothing fits any more */
        run_begin(&t, 1, &config);
        ASSERT_OK(run_send(&t, "t", 0, i++));
        while (i < 2000) {
                int r = run_append(&t, "t", 0, i);

                if (r >= 0) {
                        i++;
                        continue;
                }
                ASSERT_ERROR(r, EAGAIN);
                n_full++;
                while (!producer_is_ready(t.producer))
                        scene_run(&t.scene, USEC_PER_MSEC);
                ASSERT_LT(n_full, 100);
        }
        ASSERT_GT(n_full, 2);
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2000);
        run_end(&t);
}

/* A topic of steps has no runs. */
TEST(small_batches_wait_instead_of_piling_up) {
        char topic[STEP_NAME_SIZE];
        struct producer_message m = {
                .topic = step_name("t", topic), .value = "", .timestamp_ms = 1, .may_wait = true
        };
        struct run t;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, topic, 0, 0));
        for (m.tag = 1; m.tag < 1000; m.tag++) {
                int r;

                m.expires_at_ms = INT64_MAX / 2 + (int64_t) m.tag;
                r = producer_append(t.producer, &m);
                if (r == -EAGAIN) {
                        ASSERT_FALSE(producer_is_ready(t.producer));
                        while (!producer_is_ready(t.producer))
                                scene_run(&t.scene, USEC_PER_MSEC);
                        r = producer_append(t.producer, &m);
                }
                ASSERT_OK(r);
                ASSERT_LT(m.tag - t.n_delivered, PRODUCER_QUEUED_MAX + 2 * PRODUCER_IN_FLIGHT_MAX);
        }

        /* A caller that cannot wait is limited by the buffer only. */
        for (m.may_wait = false; m.tag < 1500; m.tag++) {
                m.expires_at_ms++;
                ASSERT_OK(producer_append(t.producer, &m));
        }
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 1500);
        ASSERT_TRUE(t.is_ordered);
        run_end(&t);
}

TEST(a_topic_that_is_deleted_fails_its_messages_in_words) {
        struct run t;

        run_begin(&t, 1, NULL);
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        node_topic_remove(&t.scene.node, "t");
        ASSERT_OK(run_send(&t, "t", 0, 1));
        run_flush(&t);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_ERROR(t.last_error, ENOENT);
        ASSERT_NOT_NULL(strstr(t.text, "deleted"));

        /* And made anew: another partition id, other messages; nothing of the old goes there. */
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_ERROR(run_append(&t, "t", 0, 2), ENOENT); /* told once */
        ASSERT_OK(run_send(&t, "t", 0, 3));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2);
        assert_once_in_order(&t, "t", 1);
        run_end(&t);
}

TEST(a_topic_that_was_made_anew_does_not_get_the_old_ones_messages) {
        struct run t;

        run_begin(&t, 1, NULL);
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        node_topic_remove(&t.scene.node, "t");
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_OK(run_send(&t, "t", 0, 1));
        run_flush(&t);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_ERROR(t.last_error, ENOENT);
        ASSERT_OK(run_send(&t, "t", 0, 2));
        run_flush(&t);
        assert_once_in_order(&t, "t", 1);
        run_end(&t);
}

TEST(what_cannot_be_sent_is_refused_at_once) {
        struct run t;
        struct producer_message m = { .topic = "t", .value_size = MESSAGE_BYTES_MAX + 1 };
        void *value = calloc(1, MESSAGE_BYTES_MAX + 1);

        run_begin(&t, 1, NULL);
        t.scene.node.auto_create = false;
        ASSERT_ERROR(run_send(&t, "no/name", 0, 0), EINVAL);
        ASSERT_ERROR(run_send(&t, "missing", 0, 0), ENOENT);
        ASSERT_NOT_NULL(strstr(producer_error(t.producer), "missing"));
        (void) node_topic_add(&t.scene.node, "t", 2);
        ASSERT_ERROR(run_send(&t, "t", 2, 0), ENXIO);
        m.value = value;
        ASSERT_ERROR(producer_append(t.producer, &m), EMSGSIZE);
        m.value_size--;
        ASSERT_OK(producer_append(t.producer, &m));
        /* Sums that go round are no small sizes. */
        m.value_size = 1;
        m.key = value;
        m.key_size = SIZE_MAX;
        ASSERT_ERROR(producer_append(t.producer, &m), EMSGSIZE);
        m.key_size = 0;
        m.headers = &(struct record_header){
                .key = value,
                .key_size = 1,
                .value = value,
                .value_size = SIZE_MAX - 1,
        };
        m.n_headers = 1;
        ASSERT_ERROR(producer_append(t.producer, &m), EMSGSIZE);
        ASSERT_OK(run_send(&t, "t", 0, 1));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2);
        run_end(&t);
        free(value);
}

TEST(nobody_there_is_said_with_what_was_tried) {
        struct run t;

        run_begin(&t, 1, NULL);
        sim_port_unlisten(sim_process_port(t.scene.node.process));
        ASSERT_ERROR(run_send(&t, "t", 0, 0), ENOTCONN);
        ASSERT_LE(sim_world_now(t.scene.world), 5 * USEC_PER_SEC);
        ASSERT_NOT_NULL(strstr(producer_error(t.producer), "node:9092"));
        ASSERT_NOT_NULL(strstr(producer_error(t.producer), "is drmqd running?"));

        /* It comes back by itself. */
        node_listen(&t.scene.node);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 1);
        run_end(&t);
}

TEST(a_node_that_goes_away_for_good_fails_what_waits_at_its_deadline) {
        struct run t;
        usec_t begin;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        sim_port_unlisten(sim_process_port(t.scene.node.process));
        (void) sim_port_break(sim_process_port(t.scene.process));
        begin = sim_world_now(t.scene.world);
        for (uint64_t i = 1; i < 10; i++)
                ASSERT_OK(run_send(&t, "t", 0, i));
        run_flush(&t);
        ASSERT_EQ(t.n_failed, 9);
        ASSERT_ERROR(t.last_error, ENOTCONN);
        ASSERT_GE(sim_world_now(t.scene.world) - begin, 30 * USEC_PER_SEC);
        ASSERT_LE(sim_world_now(t.scene.world) - begin, 35 * USEC_PER_SEC);
        run_end(&t);
}

/* Its program does something else, and only then lets it go. */
TEST(a_batch_that_could_not_go_has_not_gone_without_an_answer) {
        usec_t until_usec;
        struct run t;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        ASSERT_OK(run_send(&t, "t", 0, 1));
        until_usec = sim_world_now(t.scene.world) + 40 * USEC_PER_SEC;
        sim_process_pause(t.scene.process, until_usec);
        sim_world_run_until(t.scene.world, until_usec - 1);
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2);
        run_end(&t);
}

static void send_slowly(struct run *t, uint64_t bytes_per_sec) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct sim_port *port;

        config.timeout_usec = 5 * USEC_PER_MINUTE;
        run_begin(t, 1, &config);
        (void) node_topic_add(&t->scene.node, "t", 1);
        sim_process_set_machine(t->scene.process, 1);
        port = sim_process_port(t->scene.process);
        sim_net_set_link(port->net,
                         port->machine,
                         sim_process_port(t->scene.node.process)->machine,
                         bytes_per_sec,
                         /* delay_usec= */ 0);
}

TEST(a_large_message_takes_its_time_on_a_slow_link) {
        struct producer_message m = { .topic = "t", .value_size = 6 << 20 };
        void *value = calloc(1, m.value_size);
        struct run t;

        send_slowly(&t, 200 * 1000);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        m.value = value;
        ASSERT_OK(producer_append(t.producer, &m));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2);
        ASSERT_EQ(session_n_connections(t.scene.session), 1);
        ASSERT_GT(sim_world_now(t.scene.world), 30 * USEC_PER_SEC);
        run_end(&t);
        free(value);
}

/* What the socket takes says nothing of a node that has what it should answer. */
TEST(a_node_that_hangs_is_found_out_though_it_is_sent_more) {
        struct run t;

        run_begin(&t, 1, NULL);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        sim_process_pause(t.scene.node.process, sim_world_now(t.scene.world) + 60 * USEC_PER_SEC);
        for (char topic[] = "a"; topic[0] <= 'z'; topic[0]++) {
                (void) run_append(&t, topic, 0, 0); /* asks for its partitions */
                scene_run(&t.scene, USEC_PER_SEC);
        }
        ASSERT_FALSE(session_is_up(t.scene.session));
        run_end(&t);
}

TEST(behind_a_batch_that_failed_in_doubt_nothing_is_doubled) {
        for (unsigned at = 2; at < 12; at++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct run t;

                /* Every answer from there on is lost, though the batches are appended; then the
                 * node speaks again. */
                config.batch_bytes = 1024;
                config.timeout_usec = 3 * USEC_PER_SEC;
                run_begin(&t, at, &config);
                (void) node_topic_add(&t.scene.node, "t", 1);
                t.scene.node.produce_fault = FAULT_TIMED_OUT;
                t.scene.node.produce_fault_at = at;
                t.scene.node.n_faults = 1000;
                for (uint64_t i = 0; i < 1500; i++)
                        ASSERT_OK(run_send(&t, "t", 0, i));
                run_flush(&t);
                ASSERT_GT(t.n_failed, 0);
                ASSERT_ERROR(t.last_error, ETIMEDOUT);
                ASSERT_TRUE(t.has_doubt);

                t.scene.node.produce_fault_at = 0;
                for (uint64_t i = 1500; i < 2000; i++)
                        ASSERT_OK(run_send(&t, "t", 0, i));
                run_flush(&t);
                ASSERT_TRUE(t.is_ordered);
                {
                        struct node_topic *nt = node_topic_find(&t.scene.node, "t");
                        bool rises;
                        uint64_t n = partition_count(&nt->partitions[0], &rises);

                        ASSERT_TRUE(rises); /* so none is there twice either */
                        ASSERT_GE(n, t.n_delivered);
                        ASSERT_LE(n, 2000);
                }
                run_end(&t);
        }
}

/* @breaks: the connection does, when the first one has failed. */
static void send_in_doubt(enum node_fault fault, bool breaks) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        const struct node_partition *p;
        struct run t;

        /* The second batch is in doubt (and in the log) when the first one's time is up: its
         * epoch is of no use any more. */
        config.timeout_usec = 3 * USEC_PER_SEC;
        run_begin(&t, 1, &config);
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        t.scene.node.produce_fault = fault;
        t.scene.node.produce_fault_at = 1;
        t.scene.node.n_faults = 1000;
        ASSERT_OK(run_send(&t, "t", 0, 1));
        scene_run(&t.scene, 1500 * USEC_PER_MSEC);
        ASSERT_OK(run_send(&t, "t", 0, 2));
        scene_run(&t.scene, 2600 * USEC_PER_MSEC);
        if (breaks)
                LIST_FOREACH(&t.scene.node.conns, c, struct node_conn, link)
                        node_conn_free(c);
        t.scene.node.produce_fault_at = 0;
        run_flush(&t);
        ASSERT_EQ(t.n_failed, 2);
        ASSERT_TRUE(t.has_doubt);
        assert_once_in_order(&t, "t", 3);

        /* What comes now has a new one, in front of which nothing of the old one is let in. */
        ASSERT_OK(run_send(&t, "t", 0, 3));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2);
        assert_once_in_order(&t, "t", 4);
        p = &node_topic_find(&t.scene.node, "t")->partitions[0];
        ASSERT_EQ(list_last(&p->batches, struct node_batch, link)->producer_id,
                  list_first(&p->batches, struct node_batch, link)->producer_id);
        ASSERT_EQ(list_last(&p->batches, struct node_batch, link)->producer_epoch, 1);
        ASSERT_EQ(list_last(&p->batches, struct node_batch, link)->base_sequence, 0);
        run_end(&t);
}

TEST(what_is_in_doubt_never_goes_in_another_epoch) {
        send_in_doubt(FAULT_TIMED_OUT, /* breaks= */ false);
        send_in_doubt(FAULT_SILENT, /* breaks= */ true);
}

/* A refusal would say that it can be sent again. */
TEST(what_is_in_doubt_is_not_said_to_have_been_refused) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        config.timeout_usec = 3 * USEC_PER_SEC;
        run_begin(&t, 1, &config);
        (void) node_topic_add(&t.scene.node, "t", 1);
        t.scene.node.produce_fault = FAULT_DROP_AFTER;
        t.scene.node.produce_fault_at = 1;
        ASSERT_OK(run_send(&t, "t", 0, 0));
        producer_flush(t.producer);
        while (t.scene.node.n_produce < 1)
                scene_run(&t.scene, 1);
        t.scene.node.produce_fault = FAULT_BUSY;
        t.scene.node.n_faults = 1000;
        run_flush(&t);
        ASSERT_GT(t.scene.node.n_produce, 1);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_ERROR(t.last_error, ETIMEDOUT);
        ASSERT_NOT_NULL(strstr(t.text, drmq_error_text(DRMQ_ERROR_BUSY)));
        ASSERT_TRUE(t.has_doubt);
        assert_once_in_order(&t, "t", 1);
        run_end(&t);
}

TEST(what_has_no_answer_fails_when_its_time_is_up_not_a_second_later) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;
        usec_t begun;

        config.timeout_usec = 3 * USEC_PER_SEC;
        run_begin(&t, 1, &config);
        (void) node_topic_add(&t.scene.node, "t", 1);
        t.scene.node.produce_fault = FAULT_SILENT;
        t.scene.node.produce_fault_at = 1;
        t.scene.node.n_faults = 1000;
        begun = sim_world_now(t.scene.world);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_GE(sim_world_now(t.scene.world) - begun, config.timeout_usec);
        ASSERT_LT(sim_world_now(t.scene.world) - begun, config.timeout_usec + 200 * USEC_PER_MSEC);
        run_end(&t);
}

/* A refusal says that nothing was taken: it is not what became of a batch that was sent after it. */
TEST(an_old_refusal_is_not_the_reason_of_a_timeout) {
        for (unsigned is_same = 0; is_same < 2; is_same++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct run t;

                config.timeout_usec = 3 * USEC_PER_SEC;
                run_begin(&t, 1, &config);
                (void) node_topic_add(&t.scene.node, "t", 1);
                t.scene.node.produce_fault = FAULT_BUSY;
                t.scene.node.produce_fault_at = 1;
                ASSERT_OK(run_send(&t, "t", 0, 0));
                if (is_same) {
                        producer_flush(t.producer);
                        while (t.scene.node.n_produce == 0)
                                scene_run(&t.scene, 100);
                } else {
                        run_flush(&t);
                        ASSERT_EQ(t.n_delivered, 1);
                        ASSERT_OK(run_send(&t, "t", 0, 1));
                }
                t.scene.node.produce_fault = FAULT_SILENT;
                t.scene.node.produce_fault_at = t.scene.node.n_produce + 1;
                t.scene.node.n_faults = 1000;
                run_flush(&t);
                ASSERT_EQ(t.n_failed, 1);
                ASSERT_ERROR(t.last_error, ETIMEDOUT);
                ASSERT_TRUE(t.has_doubt);
                run_end(&t);
        }
}

TEST(without_acks_messages_count_when_they_are_handed_over) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        config.acks = PRODUCER_ACKS_NONE;
        config.batch_bytes = 1024;
        run_begin(&t, 1, &config);
        for (uint64_t i = 0; i < 1000; i++)
                ASSERT_OK(run_send(&t, "t", 0, i));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 1000);
        scene_run(&t.scene, USEC_PER_SEC);
        assert_once_in_order(&t, "t", 1000);
        run_end(&t);
}

TEST(without_idempotence_order_holds_while_nothing_breaks) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        config.is_idempotent = false;
        config.batch_bytes = 1024;
        run_begin(&t, 1, &config);
        t.scene.node.produce_fault = FAULT_BUSY;
        t.scene.node.produce_fault_at = 3;
        for (uint64_t i = 0; i < 1000; i++)
                ASSERT_OK(run_send(&t, "t", 0, i));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 1000);
        assert_once_in_order(&t, "t", 1000);
        run_end(&t);
}

TEST(atomic_is_one_request_or_nothing) {
        for (enum node_fault fault = FAULT_NONE; fault <= FAULT_CORRUPT_ONE; fault++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct node_topic *a, *b;
                struct run t;

                config.is_atomic = true;
                run_begin(&t, fault + 1, &config);
                a = node_topic_add(&t.scene.node, "a", 2);
                b = node_topic_add(&t.scene.node, "b", 2);
                t.scene.node.produce_fault = fault;
                t.scene.node.produce_fault_at = 1;
                for (uint64_t i = 0; i < 400; i++)
                        ASSERT_OK(run_send(&t, i % 2 ? "a" : "b", (uint32_t) (i / 2 % 2), i));
                scene_run(&t.scene, USEC_PER_SEC);
                ASSERT_EQ(t.scene.node.n_produce, 0); /* nothing goes before the flush */
                run_flush(&t);
                if (fault == FAULT_CORRUPT_ONE) {
                        ASSERT_EQ(t.n_failed, 400);
                        ASSERT_ERROR(t.last_error, EBADMSG);
                        ASSERT_EQ(a->partitions[0].next_offset + b->partitions[0].next_offset, 0);
                } else {
                        ASSERT_EQ(t.n_delivered, 400);
                        ASSERT_EQ(a->partitions[0].next_offset, 100);
                        ASSERT_EQ(b->partitions[1].next_offset, 100);
                }

                /* The next one is not touched by it. */
                for (uint64_t i = 400; i < 420; i++)
                        ASSERT_OK(run_send(&t, "a", 0, i));
                run_flush(&t);
                assert_once_in_order(
                        &t, "a", a->partitions[0].next_offset + a->partitions[1].next_offset);
                ASSERT_EQ(t.n_delivered, fault == FAULT_CORRUPT_ONE ? 20 : 420);
                run_end(&t);
        }
}

/* One that failed while its partition rested leaves nothing behind that would tear the next. */
TEST(an_atomic_request_is_whole_after_one_that_failed) {
        for (uint64_t seed = 1; seed <= 10; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct run t;

                config.is_atomic = true;
                config.timeout_usec = 3 * USEC_PER_SEC;
                run_begin(&t, seed, &config);
                (void) node_topic_add(&t.scene.node, "t", 2);
                t.scene.node.produce_fault = FAULT_BUSY;
                t.scene.node.produce_fault_at = 1;
                t.scene.node.n_faults = 1000;
                ASSERT_OK(run_send(&t, "t", 0, 0));
                run_flush(&t);
                ASSERT_EQ(t.n_failed, 1);

                t.scene.node.produce_fault_at = 0;
                t.scene.node.n_produce = t.scene.node.n_batches_max = 0;
                ASSERT_OK(run_send(&t, "t", 0, 1));
                ASSERT_OK(run_send(&t, "t", 1, 2));
                run_flush(&t);
                ASSERT_EQ(t.n_delivered, 2);
                ASSERT_EQ(t.scene.node.n_produce, 1);
                ASSERT_EQ(t.scene.node.n_batches_max, 2);
                run_end(&t);
        }
}

/* Where memory is short, all of one goes later, or none. */
TEST(an_atomic_request_is_whole_without_memory) {
        const unsigned n_sent = NODE_TOPICS_MAX * NODE_PARTITIONS_MAX;

        for (unsigned n = 1; n < 100; n++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct run t;

                config.is_atomic = true;
                run_begin(&t, n, &config);
                for (unsigned i = 0; i < n_sent; i++) {
                        const char topic[] = { (char) ('a' + i / NODE_PARTITIONS_MAX), '\0' };

                        if (i % NODE_PARTITIONS_MAX == 0)
                                (void) node_topic_add(&t.scene.node, topic, NODE_PARTITIONS_MAX);
                        ASSERT_OK(run_send(&t, topic, i % NODE_PARTITIONS_MAX, i));
                }
                (void) mem_fail_at(n);
                producer_flush(t.producer);
                (void) mem_fail_at(0);
                run_flush(&t);
                ASSERT_EQ(t.n_delivered + t.n_failed, n_sent);
                ASSERT_TRUE(t.n_delivered == 0 || t.n_failed == 0);
                ASSERT_EQ(t.scene.node.n_produce, t.n_delivered > 0);
                run_end(&t);
        }
}

/* Nothing of it may go before the flush: its time begins there. */
TEST(an_atomic_request_may_be_long_in_the_making) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        usec_t flushed_usec;
        struct run t;

        config.is_atomic = true;
        config.timeout_usec = 3 * USEC_PER_SEC;
        run_begin(&t, 1, &config);
        (void) node_topic_add(&t.scene.node, "t", 2);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        scene_run(&t.scene, 5 * USEC_PER_SEC);
        ASSERT_OK(run_send(&t, "t", 1, 1));
        t.scene.node.produce_fault = FAULT_BUSY;
        t.scene.node.produce_fault_at = 1;
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2);

        /* There it does end: another flush does not begin it anew. */
        ASSERT_OK(run_send(&t, "t", 0, 2));
        scene_run(&t.scene, 5 * USEC_PER_SEC);
        t.scene.node.produce_fault = FAULT_SILENT;
        t.scene.node.produce_fault_at = t.scene.node.n_produce + 1;
        flushed_usec = sim_world_now(t.scene.world);
        producer_flush(t.producer);
        scene_run(&t.scene, 2 * USEC_PER_SEC);
        ASSERT_EQ(producer_n_pending(t.producer), 1);
        run_flush(&t);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_LE(sim_world_now(t.scene.world), flushed_usec + 4500 * USEC_PER_MSEC);
        run_end(&t);
}

TEST(an_atomic_request_has_a_limit) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct producer_message m = { .topic = "t", .value_size = 6 << 20 };
        void *value = calloc(1, 6 << 20);
        struct run t;

        config.is_atomic = true;
        m.value = value;
        run_begin(&t, 1, &config);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        ASSERT_OK(producer_append(t.producer, &m));
        ASSERT_OK(producer_append(t.producer, &m));
        ASSERT_ERROR(producer_append(t.producer, &m), EMSGSIZE);
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 3);
        run_end(&t);
        free(value);
}

/* As a node does that has more than it remembers. */
static void forget_producers(struct run *t) {
        LIST_FOREACH(&node_topic_find(&t->scene.node, "t")->partitions[0].batches,
                     b,
                     struct node_batch,
                     link)
                b->producer_id = -1;
}

/* Nothing fails, and where the first one is refused for another reason, the second is not in front of it. */
TEST(a_producer_that_was_forgotten_goes_on_at_once) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                uint64_t n = 0;
                struct run t;

                config.linger_usec = 1;
                run_begin(&t, seed, &config);
                (void) node_topic_add(&t.scene.node, "t", 1);
                for (; n < 100; n++) {
                        ASSERT_OK(run_send(&t, "t", 0, n));
                        scene_run(&t.scene, 50);
                }
                forget_producers(&t);
                t.scene.node.produce_fault = FAULT_BUSY;
                t.scene.node.produce_fault_at = t.scene.node.n_produce + 1;
                for (; n < 200; n++) {
                        ASSERT_OK(run_send(&t, "t", 0, n));
                        scene_run(&t.scene, 50);
                }
                producer_flush(t.producer);
                scene_run(&t.scene, USEC_PER_SEC);
                ASSERT_EQ(t.n_delivered, n);
                assert_once_in_order(&t, "t", n);
                run_end(&t);
        }
}

/* Only one of its partitions was. */
TEST(an_atomic_producer_that_was_forgotten_goes_on) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        config.is_atomic = true;
        run_begin(&t, 1, &config);
        (void) node_topic_add(&t.scene.node, "t", 2);
        for (uint64_t i = 0; i < 6; i++) {
                if (i == 4)
                        forget_producers(&t);
                ASSERT_OK(run_send(&t, "t", i % 2, i));
                if (i % 2)
                        run_flush(&t);
        }
        ASSERT_EQ(t.n_delivered, 6);
        assert_once_in_order(&t, "t", 6);
        run_end(&t);
}

TEST(what_is_in_doubt_is_not_doubled_by_a_node_that_has_forgotten_it) {
        struct run t;

        run_begin(&t, 1, NULL);
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        t.scene.node.produce_fault = FAULT_DROP_AFTER;
        t.scene.node.produce_fault_at = 2;
        ASSERT_OK(run_send(&t, "t", 0, 1));
        producer_flush(t.producer);
        while (t.scene.node.n_produce < 2)
                scene_run(&t.scene, 1);
        forget_producers(&t);
        run_flush(&t);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_ERROR(t.last_error, EILSEQ);
        ASSERT_TRUE(t.has_doubt);

        ASSERT_OK(run_send(&t, "t", 0, 2));
        run_flush(&t);
        ASSERT_EQ(t.n_delivered, 2);
        assert_once_in_order(&t, "t", 3);
        run_end(&t);
}

/* Nodes forget a producer after a day: what it may have appended before would be appended again. */
TEST(after_a_long_outage_what_is_in_doubt_is_not_doubled, .timeout_sec = 60) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        config.timeout_usec = 7 * USEC_PER_DAY;
        run_begin(&t, 1, &config);
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        t.scene.node.produce_fault = FAULT_DROP_AFTER;
        t.scene.node.produce_fault_at = 2;
        ASSERT_OK(run_send(&t, "t", 0, 1));
        producer_flush(t.producer);
        while (t.scene.node.n_produce < 2)
                scene_run(&t.scene, 100);
        sim_port_unlisten(sim_process_port(t.scene.node.process));

        scene_run(&t.scene, 25 * USEC_PER_HOUR);
        forget_producers(&t);
        node_listen(&t.scene.node);
        ASSERT_OK(run_send(&t, "t", 0, 2));
        run_flush(&t);
        assert_once_in_order(&t, "t", 3);
        ASSERT_EQ(t.n_delivered, 2);
        ASSERT_EQ(t.n_failed, 1);
        run_end(&t);
}

/* The same for a machine that has slept meanwhile: its clocks but one stood still. */
TEST(after_a_long_sleep_what_is_in_doubt_is_not_doubled) {
        struct run t;

        run_begin(&t, 1, NULL);
        (void) node_topic_add(&t.scene.node, "t", 1);
        ASSERT_OK(run_send(&t, "t", 0, 0));
        run_flush(&t);
        t.scene.node.produce_fault = FAULT_DROP_AFTER;
        t.scene.node.produce_fault_at = 2;
        ASSERT_OK(run_send(&t, "t", 0, 1));
        producer_flush(t.producer);
        while (t.scene.node.n_produce < 2)
                scene_run(&t.scene, 1);
        sim_process_shift_wall(t.scene.process, INT64_C(25) * 3600 * 1000);
        forget_producers(&t);
        scene_run(&t.scene, 100 * USEC_PER_MSEC);
        ASSERT_OK(run_send(&t, "t", 0, 2));
        run_flush(&t);
        assert_once_in_order(&t, "t", 3);
        ASSERT_EQ(t.n_delivered, 2);
        ASSERT_EQ(t.n_failed, 1);
        run_end(&t);
}

TEST(producer_survives_lack_of_memory_at_every_point, .timeout_sec = 120) {
        /* The node and the world of the test are not made for it, so only the client's own requests
         * fail: those of producer_append() and producer_flush(). What was taken is told of, one way
         * or the other. */
        for (unsigned n = 1; n < 40; n++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                uint64_t n_taken = 0;
                struct run t;

                config.batch_bytes = 1024;
                run_begin(&t, n, &config);
                (void) node_topic_add(&t.scene.node, "t", 1);
                ASSERT_OK(run_send(&t, "t", 0, n_taken++));
                scene_run(&t.scene, 100 * USEC_PER_MSEC);
                (void) mem_fail_at(n);
                for (uint64_t i = 0; i < 400; i++) {
                        int r = run_append(&t, "t", 0, n_taken);

                        if (r >= 0)
                                n_taken++;
                        else
                                ASSERT_ERROR(r, ENOMEM);
                }
                (void) mem_fail_at(0);
                run_flush(&t);
                ASSERT_EQ(t.n_delivered, n_taken);
                assert_once_in_order(&t, "t", n_taken);
                run_end(&t);
        }
}
