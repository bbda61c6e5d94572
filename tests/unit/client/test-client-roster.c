/* SPDX-License-Identifier: Apache-2.0 */

/* Producers, consumers and calls against several nodes: leaders that move, lie, are slow, vanish. */

#include "client/roster.h"

#include "batch/builder.h"
#include "client/call.h"
#include "client/consumer.h"
#include "client/producer.h"
#include "tests/unit/client/test-client-node.h"

struct run {
        struct cluster_scene s;
        struct producer *producer;
        struct consumer *consumer;
        struct io_timer timer;
        uint64_t n_put, n_delivered, n_failed;
        int error;
        char text[CALL_TEXT_MAX];
        usec_t acknowledged_usec; /* the last time */
        usec_t gap_usec;          /* the longest time without, while sending */
        unsigned n_waiting;
        bool is_waiting;
        uint64_t next[NODE_PARTITIONS_MAX];
        uint64_t n_taken;
};

static void on_delivery(const struct producer_delivery *d, void *userdata) {
        struct run *t = userdata;
        usec_t now = io_now(t->s.io);

        if (d->error < 0) {
                t->n_failed += d->n_messages;
                t->error = d->error;
                (void) snprintf(t->text, sizeof(t->text), "%s", d->text);
                return;
        }
        t->n_delivered += d->n_messages;
        if (t->acknowledged_usec > 0)
                t->gap_usec = MAX(t->gap_usec, now - t->acknowledged_usec);
        t->acknowledged_usec = now;
}

static void on_waiting(bool is_waiting, const char *text, void *userdata) {
        struct run *t = userdata;

        ASSERT_NE(t->is_waiting, is_waiting);
        t->is_waiting = is_waiting;
        t->n_waiting += is_waiting;
        if (is_waiting)
                (void) snprintf(t->text, sizeof(t->text), "%s", text);
}

static void run_begin(struct run *t, uint64_t seed, unsigned n_given) {
        memset(t, 0, sizeof(*t));
        cluster_begin(&t->s, seed, n_given);
}

static void run_end(struct run *t) {
        if (t->producer && t->timer.on_timer)
                io_timer_cancel(t->s.io, &t->timer);
        t->producer = producer_free(t->producer);
        t->consumer = consumer_free(t->consumer);
        cluster_end(&t->s);
}

static void run_produce(struct run *t, const struct producer_config *config) {
        struct producer_config c = config ? *config : PRODUCER_CONFIG_DEFAULT;

        c.on_delivery = on_delivery;
        c.on_waiting = on_waiting;
        c.userdata = t;
        ASSERT_OK(producer_new(t->s.roster, &c, &t->producer));
}

static int put(struct run *t, const char *topic, uint64_t number) {
        char value[32];
        struct producer_message m = {
                .topic = topic, .partition = 0, .timestamp_ms = 1, .value = value
        };

        m.value_size = (size_t) snprintf(value, sizeof(value), "%" PRIu64, number);
        return producer_append(t->producer, &m);
}

/* One message, waiting where it must. */
static int put_one(struct run *t, const char *topic, uint64_t number) {
        for (unsigned i = 0; i < 100000; i++) {
                int r = put(t, topic, number);

                if (r != -EAGAIN)
                        return r < 0 ? r : 0;
                cluster_run(&t->s, USEC_PER_MSEC);
        }
        return -ETIMEDOUT;
}

static void flush(struct run *t) {
        usec_t limit = sim_world_now(t->s.world) + 100 * USEC_PER_SEC;

        producer_flush(t->producer);
        while (producer_n_pending(t->producer) > 0) {
                ASSERT_LT(sim_world_now(t->s.world), limit);
                cluster_run(&t->s, USEC_PER_MSEC);
        }
}

/* A message a millisecond to topic "a", as long as the world runs. */
static void on_put(struct io_timer *timer, void *userdata) {
        struct run *t = userdata;
        int r = put(t, "a", t->n_put);

        ASSERT_TRUE(r >= 0 || r == -EAGAIN);
        t->n_put += r >= 0;
        ASSERT_OK(io_timer_set(t->s.io, timer, io_now(t->s.io) + USEC_PER_MSEC));
}

static void put_steadily(struct run *t) {
        t->timer = (struct io_timer){ .on_timer = on_put, .userdata = t };
        ASSERT_OK(io_timer_set(t->s.io, &t->timer, 0));
}

static void put_no_more(struct run *t) {
        io_timer_cancel(t->s.io, &t->timer);
        flush(t);
}

/* How many messages the topic's first partition has: each once, in order, all that were put. */
static uint64_t count(struct run *t, const char *topic) {
        const struct node_partition *p = &node_topic_find(t->s.nodes, topic)->partitions[0];
        uint64_t n = 0;

        LIST_FOREACH(&p->batches, b, struct node_batch, link) {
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
                        ASSERT_EQ(number, n);
                        n++;
                }
                batch_iterator_done(&it);
        }
        return n;
}

static unsigned n_conns(const struct run *t) {
        unsigned n = 0;

        for (unsigned i = 0; i < NODES_MAX; i++)
                LIST_FOREACH((struct list *) &t->s.nodes[i].conns, c, struct node_conn, link)
                        n++;
        return n;
}

TEST(messages_go_to_the_leader_whoever_is_asked_first) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;

                run_begin(&t, seed, 1 + seed % 3);
                run_produce(&t, NULL);
                for (uint64_t i = 0; i < 50; i++)
                        ASSERT_OK(put_one(&t, "a", i));
                flush(&t);
                ASSERT_EQ(count(&t, "a"), 50);
                ASSERT_EQ(t.n_delivered, 50);
                ASSERT_GT(t.s.nodes[0].n_produce, 0);
                ASSERT_EQ(t.s.nodes[1].n_produce + t.s.nodes[2].n_produce, 0);
                ASSERT_EQ(t.s.nodes[1].n_refused + t.s.nodes[2].n_refused, 0);
                ASSERT_EQ(roster_leader(t.s.roster, 1), 1);
                run_end(&t);
        }
}

TEST(an_idle_client_keeps_one_connection) {
        struct run t;

        run_begin(&t, 1, 1); /* node 3 alone is known at first, and does not lead */
        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        ASSERT_EQ(n_conns(&t), 2);
        cluster_run(&t.s, 3 * ROSTER_IDLE_USEC);
        ASSERT_EQ(n_conns(&t), 1);
        ASSERT_EQ(roster_n_connections(t.s.roster), 1);

        /* And is as good as before. */
        ASSERT_OK(put_one(&t, "a", 1));
        flush(&t);
        ASSERT_EQ(count(&t, "a"), 2);

        /* What is in use stays. */
        for (unsigned i = 2; i < 10; i++) {
                unsigned n = t.s.nodes[0].n_streams;

                cluster_run(&t.s, ROSTER_IDLE_USEC / 2);
                ASSERT_OK(put_one(&t, "a", i));
                flush(&t);
                ASSERT_EQ(t.s.nodes[0].n_streams, n);
        }
        ASSERT_EQ(count(&t, "a"), 10);
        run_end(&t);
}

TEST(a_killed_leader_is_replaced_at_once) {
        for (uint64_t seed = 1; seed <= 40; seed++) {
                struct run t;

                run_begin(&t, seed, 1 + seed % 3);
                run_produce(&t, NULL);
                put_steadily(&t);
                cluster_run(&t.s, USEC_PER_SEC);
                t.gap_usec = 0;

                node_kill(&t.s.nodes[0]);
                cluster_run(&t.s, 40 * USEC_PER_MSEC); /* the election */
                cluster_elect(&t.s, 1, 2 + seed % 2, 2);
                cluster_run(&t.s, USEC_PER_SEC);
                put_no_more(&t);
                ASSERT_EQ(t.n_failed, 0);
                ASSERT_EQ(t.n_delivered, t.n_put);
                ASSERT_GT(t.n_put, 1000);
                ASSERT_EQ(count(&t, "a"), t.n_put); /* once, in order */
                ASSERT_GT(t.s.nodes[1 + seed % 2].n_produce, 0);
                ASSERT_LT(t.gap_usec, 100 * USEC_PER_MSEC);
                ASSERT_FALSE(t.is_waiting);
                ASSERT_GT(t.n_waiting, 0);
                run_end(&t);
        }
}

TEST(a_leader_that_hands_over_costs_next_to_nothing) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;

                run_begin(&t, seed, 3);
                t.s.nodes[0].refuses_rows = seed % 2; /* each batch by itself, without a hint */
                run_produce(&t, NULL);
                put_steadily(&t);
                cluster_run(&t.s, USEC_PER_SEC);
                t.gap_usec = 0;
                for (uint64_t term = 2; term < 8; term++) {
                        cluster_elect(&t.s, 1, 1 + term % 3, term);
                        cluster_run(&t.s, 2 * USEC_PER_SEC);
                }
                put_no_more(&t);
                ASSERT_EQ(t.n_failed, 0);
                ASSERT_EQ(count(&t, "a"), t.n_put);
                ASSERT_GT(t.n_put, 10000);
                ASSERT_LT(t.gap_usec, 20 * USEC_PER_MSEC);
                ASSERT_LE(t.s.nodes[0].n_refused + t.s.nodes[1].n_refused + t.s.nodes[2].n_refused,
                          6 * PRODUCER_IN_FLIGHT_MAX);
                run_end(&t);
        }
}

TEST(a_silent_leader_is_left_for_a_newer_one) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;

                run_begin(&t, seed, 3);
                run_produce(&t, NULL);
                put_steadily(&t);
                cluster_run(&t.s, USEC_PER_SEC);
                t.gap_usec = 0;

                node_pause(&t.s.nodes[0], true);
                cluster_run(&t.s, 500 * USEC_PER_MSEC);
                t.s.nodes[1].says[1] = t.s.nodes[2].says[1] = (struct node_leader){ 3, 2 };
                cluster_run(&t.s, USEC_PER_SEC);
                ASSERT_GT(t.s.nodes[2].n_produce, 0);
                ASSERT_LT(t.gap_usec, 900 * USEC_PER_MSEC);

                /* It wakes up, believes that it leads, and takes what still comes to it: that is
                 * nothing, and what had come is there already. */
                node_pause(&t.s.nodes[0], false);
                cluster_run(&t.s, USEC_PER_SEC);
                put_no_more(&t);
                ASSERT_EQ(t.n_failed, 0);
                ASSERT_EQ(count(&t, "a"), t.n_put);
                run_end(&t);
        }
}

/* Leaders change, fall silent, refuse and drop requests, before or after they did what was asked. */
TEST(whatever_leaders_do_all_arrives_once_in_order, .timeout_sec = 120) {
        static const enum node_fault faults[] = {
                FAULT_DROP_BEFORE, FAULT_DROP_AFTER, FAULT_BUSY, FAULT_BUSY_ONE, FAULT_TIMED_OUT,
        };

        for (uint64_t seed = 1; seed <= 40; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                unsigned leader = 0, paused = 0;
                uint64_t term = 1;
                struct run t;

                run_begin(&t, seed, 1 + seed % 3);
                config.linger_usec = seed % 3 * 300;
                run_produce(&t, &config);
                put_steadily(&t);
                for (unsigned i = 0; i < 300; i++) {
                        uint64_t chance = io_random_u64(t.s.io);
                        struct node *n = &t.s.nodes[leader];

                        cluster_run(&t.s, chance >> 32 & (chance >> 52 & 31 ? 4095 : 0x7ffff));
                        n->produce_fault = faults[(chance >> 8) % ELEMENTSOF(faults)];
                        if (chance % 8 == 0)
                                n->produce_fault_at = n->n_produce + 1;
                        n->n_faults = 1 + (chance >> 16) % 3;
                        n->refuses_rows = chance >> 20 & 1;
                        if ((chance >> 24) % 32 == 0) {
                                node_pause(&t.s.nodes[paused], false);
                                paused = leader;
                                if (chance >> 48 & 1)
                                        node_pause(n, true);
                                leader = (leader + 1 + (chance >> 49 & 1)) % NODES_MAX;
                                cluster_elect(&t.s, 1, leader + 1, ++term);
                        }
                }
                node_pause(&t.s.nodes[paused], false);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        t.s.nodes[i].produce_fault_at = 0;
                io_timer_cancel(t.s.io, &t.timer);
                producer_flush(t.producer);
                cluster_run(&t.s, 10 * USEC_PER_SEC); /* before anything ends for its age */
                ASSERT_EQ(t.n_failed, 0);
                ASSERT_EQ(t.n_delivered, t.n_put);
                ASSERT_EQ(count(&t, "a"), t.n_put);
                run_end(&t);
        }
}

/* What the last leader alone had is lost, as was asked for; but what follows stays in order, though the
 * next one knows nothing of the producer. */
TEST(with_the_leaders_acks_order_outlives_him) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                const struct node_partition *p;
                struct node_topic *topic;
                uint64_t next = 0;
                struct run t;

                run_begin(&t, seed, 3);
                config.acks = PRODUCER_ACKS_LEADER;
                config.linger_usec = 1;
                run_produce(&t, &config);
                put_steadily(&t);
                cluster_run(&t.s, USEC_PER_SEC + seed * 100);

                for (unsigned i = 1; i < NODES_MAX; i++)
                        t.s.nodes[i].data = &t.s.nodes[1];
                topic = node_topic_add(&t.s.nodes[1], "a", 1);
                p = &topic->partitions[0];
                topic->partitions[0].id = node_topic_find(t.s.nodes, "a")->partitions[0].id;
                t.s.nodes[1].produce_fault = FAULT_BUSY;
                t.s.nodes[1].produce_fault_at = 1;
                node_kill(&t.s.nodes[0]);
                cluster_run(&t.s, 20 * USEC_PER_MSEC);
                cluster_elect(&t.s, 1, 2, 2);
                cluster_run(&t.s, USEC_PER_SEC);
                put_no_more(&t);
                ASSERT_GT(p->next_offset, 900);
                LIST_FOREACH(&p->batches, b, struct node_batch, link) {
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
                        }
                        batch_iterator_done(&it);
                }
                run_end(&t);
        }
}

/* Nothing is answered, so nothing that is missing tells. */
TEST(without_acks_a_silent_leader_is_left_too) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct producer_config config = PRODUCER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                config.acks = PRODUCER_ACKS_NONE;
                run_produce(&t, &config);
                put_steadily(&t);
                cluster_run(&t.s, 10 * USEC_PER_SEC);
                ASSERT_GT(t.s.nodes[0].n_produce, 0);
                ASSERT_LT(t.s.nodes[0].n_metadata + t.s.nodes[1].n_metadata, 20);

                node_pause(&t.s.nodes[0], true);
                t.s.nodes[1].says[1] = t.s.nodes[2].says[1] = (struct node_leader){ 3, 2 };
                cluster_run(&t.s, 3 * USEC_PER_SEC);
                ASSERT_GT(t.s.nodes[2].n_produce, 0);
                run_end(&t);
        }
}

TEST(a_slow_leader_is_kept_while_nobody_else_leads) {
        struct run t;

        run_begin(&t, 1, 3);
        run_produce(&t, NULL);
        put_steadily(&t);
        cluster_run(&t.s, USEC_PER_SEC);
        node_pause(&t.s.nodes[0], true);
        cluster_run(&t.s, 5 * USEC_PER_SEC);
        node_pause(&t.s.nodes[0], false);
        cluster_run(&t.s, USEC_PER_SEC);
        put_no_more(&t);
        ASSERT_EQ(t.n_failed, 0);
        ASSERT_EQ(count(&t, "a"), t.n_put);
        ASSERT_EQ(producer_sums(t.producer)->n_retries, 0);
        run_end(&t);
}

TEST(older_news_is_no_news) {
        struct run t;

        run_begin(&t, 1, 3);
        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        /* Node 2 leads; node 3 has not heard of it. */
        t.s.nodes[0].says[1] = t.s.nodes[1].says[1] = (struct node_leader){ 2, 2 };
        ASSERT_OK(put_one(&t, "a", 1));
        flush(&t);
        ASSERT_EQ(roster_leader(t.s.roster, 1), 2);
        t.s.nodes[0].says[1] = (struct node_leader){ 1, 1 };
        node_kill(&t.s.nodes[1]); /* now the others are asked, and say what they know */
        cluster_run(&t.s, 5 * USEC_PER_SEC);
        ASSERT_OK(put_one(&t, "a", 2));
        cluster_run(&t.s, 5 * USEC_PER_SEC);
        ASSERT_EQ(roster_leader(t.s.roster, 1), 0);
        ASSERT_EQ(t.s.nodes[0].n_refused, 1);
        ASSERT_TRUE(t.is_waiting);

        cluster_elect(&t.s, 1, 3, 3);
        flush(&t);
        ASSERT_EQ(count(&t, "a"), 3);
        ASSERT_FALSE(t.is_waiting);
        run_end(&t);
}

static int put_to(struct run *t, uint32_t partition) {
        const struct producer_message m = { .topic = "a",
                                            .partition = partition,
                                            .timestamp_ms = 1,
                                            .value = "1",
                                            .value_size = 1 };

        return producer_append(t->producer, &m);
}

TEST(a_node_that_lags_takes_no_partition_from_a_producer) {
        struct run t;

        run_begin(&t, 1, 1); /* node 3 is asked, which does not lead */
        (void) node_topic_add(t.s.nodes, "a", 2);
        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);

        t.s.nodes[2].lie = node_lie_of_fewer_partitions;
        cluster_run(&t.s, PRODUCER_METADATA_USEC + USEC_PER_SEC);
        ASSERT_OK(put_to(&t, 1)); /* and asks again */
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_EQ(t.n_failed, 0);
        ASSERT_OK(put_to(&t, 1));
        flush(&t);
        ASSERT_EQ(t.n_delivered, 3);
        ASSERT_EQ(node_topic_find(t.s.nodes, "a")->partitions[1].next_offset, 2);
        run_end(&t);
}

static void lie_of_an_error(struct node_said *said) {
        static Drmq__Proto__Error error;
        Drmq__Proto__MetadataResponse *m = said->message;

        if (said->type != FRAME_METADATA || m->n_topic != 1)
                return;
        drmq__proto__error__init(&error);
        error.code = DRMQ_ERROR_INTERNAL;
        m->topic[0]->error = &error;
}

/* Partitions that were given up, and are known again, are written to under another id: else the node
 * takes the first message for the first one of before. */
TEST(a_topic_that_comes_back_has_all_messages) {
        struct run t;

        run_begin(&t, 1, 3);
        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);

        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].lie = lie_of_an_error;
        cluster_run(&t.s, PRODUCER_METADATA_USEC + USEC_PER_SEC);
        ASSERT_OK(put_one(&t, "a", 1)); /* it asks, and is sent before the answer, or fails */
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_EQ(t.n_delivered + t.n_failed, 2);
        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].lie = NULL;
        ASSERT_ERROR(put_one(&t, "a", 2), EIO); /* told once */
        ASSERT_OK(put_one(&t, "a", t.n_delivered));
        flush(&t);
        ASSERT_EQ(count(&t, "a"), t.n_delivered);
        run_end(&t);
}

/* Whoever is asked names another one, always of a newer term. */
static void on_circle(struct io_timer *timer, void *userdata) {
        struct run *t = userdata;

        for (unsigned i = 0; i < NODES_MAX; i++) {
                struct node *n = &t->s.nodes[i];

                n->says[1].id = 1 + (n->id % NODES_MAX);
                n->says[1].term++;
        }
        ASSERT_OK(io_timer_set(t->s.io, timer, io_now(t->s.io) + 100));
}

TEST(circles_of_hints_are_not_run_round_in) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct io_timer timer;
        struct run t;
        unsigned n = 0;

        run_begin(&t, 1, 3);
        config.timeout_usec = 5 * USEC_PER_SEC;
        run_produce(&t, &config);
        timer = (struct io_timer){ .on_timer = on_circle, .userdata = &t };
        on_circle(&timer, &t);
        ASSERT_OK(put_one(&t, "a", 0));
        cluster_run(&t.s, 10 * USEC_PER_SEC);
        for (unsigned i = 0; i < NODES_MAX; i++)
                n += t.s.nodes[i].n_refused;
        ASSERT_LT(n, 100); /* in five seconds */
        ASSERT_GT(n, 5);
        ASSERT_EQ(t.n_failed, 1);
        /* Some were left before they had refused it. */
        ASSERT_ERROR(t.error, ETIMEDOUT);
        ASSERT_NOT_NULL(strstr(t.text, "may still have been written"));
        io_timer_cancel(t.s.io, &timer);
        run_end(&t);
}

TEST(without_a_leader_it_ends_in_time_and_says_so) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        config.timeout_usec = 3 * USEC_PER_SEC;
        run_produce(&t, &config);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        cluster_elect(&t.s, 1, 0, 2);
        node_kill(&t.s.nodes[0]);
        ASSERT_OK(put_one(&t, "a", 1));
        cluster_run(&t.s, 5 * USEC_PER_SEC);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_ERROR(t.error, EAGAIN);
        ASSERT_NOT_NULL(strstr(t.text, "shard 1 has no leader"));
        /* How often the others were asked: at most every 50 ms each, after a short beginning. */
        ASSERT_LT(t.s.nodes[1].n_metadata + t.s.nodes[2].n_metadata, 300);
        run_end(&t);
}

/* "Try again later" is not to be said of what may be in the log. */
TEST(what_the_last_leader_may_have_taken_is_not_said_to_want_a_leader) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        config.timeout_usec = 3 * USEC_PER_SEC;
        run_produce(&t, &config);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        t.s.nodes[0].produce_fault = FAULT_SILENT;
        t.s.nodes[0].produce_fault_at = t.s.nodes[0].n_produce + 1;
        ASSERT_OK(put_one(&t, "a", 1));
        cluster_run(&t.s, 100 * USEC_PER_MSEC);
        cluster_elect(&t.s, 1, 0, 2);
        node_kill(&t.s.nodes[0]);
        cluster_run(&t.s, 5 * USEC_PER_SEC);
        ASSERT_EQ(t.n_failed, 1);
        ASSERT_ERROR(t.error, ETIMEDOUT);
        ASSERT_NOT_NULL(strstr(t.text, "shard 1 has no leader"));
        ASSERT_NOT_NULL(strstr(t.text, "may still have been written"));
        run_end(&t);
}

TEST(a_node_of_another_cluster_is_refused_by_name) {
        for (uint64_t seed = 1; seed <= 10; seed++) {
                char text[256] = "";
                struct run t;

                run_begin(&t, seed, 2); /* nodes 2 and 3 */
                memset(t.s.nodes[2].cluster_id, 8, 16);
                for (unsigned i = 0; i < NODES_MAX; i++) { /* each tells of itself alone */
                        t.s.nodes[i].n_nodes = 1;
                        t.s.nodes[i].cluster = &t.s.nodes[i];
                }
                cluster_elect(&t.s, 1, 2, 1);
                t.s.nodes[2].says[1] = (struct node_leader){ 3, 1 };
                run_produce(&t, NULL);
                ASSERT_OK(put_one(&t, "a", 0));
                flush(&t);
                ASSERT_EQ(t.s.nodes[1].n_produce + t.s.nodes[2].n_produce, 1);

                /* The one that was found goes: the other one is no way out. */
                bool found_third = t.s.nodes[2].n_produce == 1;
                node_kill(&t.s.nodes[found_third ? 2 : 1]);
                ASSERT_OK(put_one(&t, "a", 1));
                cluster_run(&t.s, 10 * USEC_PER_SEC);
                ASSERT_EQ(t.s.nodes[1].n_produce + t.s.nodes[2].n_produce, 1);
                ASSERT_ERROR(roster_describe(t.s.roster, ROSTER_ANY, text, sizeof(text)), ENOTCONN);
                ASSERT_NOT_NULL(strstr(text,
                                       found_third ? "node2:9092: belongs to another cluster"
                                                   : "node3:9092: belongs to another cluster"));
                /* And is not tried without a pause. */
                ASSERT_LT(t.s.nodes[1].n_metadata + t.s.nodes[2].n_metadata, 40);
                run_end(&t);
        }
}

TEST(shards_have_leaders_of_their_own) {
        for (uint64_t seed = 1; seed <= 10; seed++) {
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                node_topic_add(t.s.nodes, "b", 1)->shard = 2;
                cluster_elect(&t.s, 2, 2, 1);
                run_produce(&t, NULL);
                for (uint64_t i = 0; i < 50; i++) {
                        ASSERT_OK(put_one(&t, "a", i));
                        ASSERT_OK(put_one(&t, "b", i));
                }
                flush(&t);
                ASSERT_EQ(count(&t, "a"), 50);
                ASSERT_EQ(count(&t, "b"), 50);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        ASSERT_EQ(t.s.nodes[i].n_refused, 0);

                /* One that has no leader does not hold the other one up. */
                cluster_elect(&t.s, 1, 0, 2);
                node_kill(&t.s.nodes[0]);
                ASSERT_OK(put_one(&t, "a", 50));
                ASSERT_OK(put_one(&t, "b", 50));
                cluster_run(&t.s, USEC_PER_SEC);
                ASSERT_EQ(count(&t, "a"), 50);
                ASSERT_EQ(count(&t, "b"), 51);
                cluster_elect(&t.s, 1, 3, 3);
                flush(&t);
                ASSERT_EQ(count(&t, "a"), 51);
                run_end(&t);
        }
}

TEST(an_atomic_request_stays_on_its_shard) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        (void) node_topic_add(t.s.nodes, "a", 1);
        node_topic_add(t.s.nodes, "b", 1)->shard = 2;
        (void) node_topic_add(t.s.nodes, "c", 1);
        config.is_atomic = true;
        run_produce(&t, &config);
        ASSERT_OK(put_one(&t, "a", 0));
        ASSERT_OK(put_one(&t, "c", 0));
        ASSERT_ERROR(put_one(&t, "b", 0), EXDEV);
        ASSERT_STREQ(producer_error(t.producer),
                     "topic \"b\" is on shard 2, topic \"c\" on shard 1: an atomic request may not "
                     "span shards (drmqctl topics create --with puts topics together)");
        flush(&t);
        ASSERT_EQ(count(&t, "a"), 1);
        ASSERT_EQ(count(&t, "c"), 1);
        ASSERT_EQ(count(&t, "b"), 0);

        /* The next one may be of the other shard, and goes to the next leader whole. */
        node_kill(&t.s.nodes[0]);
        cluster_elect(&t.s, 2, 3, 2);
        ASSERT_OK(put_one(&t, "b", 0));
        flush(&t);
        ASSERT_EQ(count(&t, "b"), 1);
        ASSERT_EQ(t.n_failed, 0);
        run_end(&t);
}

/* ---- Reading ---- */

static void fill(struct run *t, const char *topic, unsigned partition, unsigned n_batches) {
        struct node_partition *p = &node_topic_find(t->s.nodes, topic)->partitions[partition];

        for (unsigned k = 0; k < n_batches; k++) {
                struct batch_seal seal = SEAL_INIT;
                struct builder b;
                struct slice bytes;

                builder_init(&b, 1 << 16, 1 << 20);
                for (unsigned i = 0; i < 10; i++)
                        ASSERT_OK(builder_append(&b, NULL, 0, "v", 1, NULL, 0, 1000));
                ASSERT_OK(builder_seal(&b, &seal, &bytes));
                builder_done(&b);
                (void) node_append(p, bytes.data, bytes.size);
                slice_done(&bytes);
        }
}

static int run_read(struct run *t, const struct consumer_config *config) {
        int r;

        ASSERT_OK(consumer_new(t->s.roster, config, &t->consumer));
        ASSERT_OK(consumer_subscribe(t->consumer, "a", NULL, 0, CONSUMER_FROM_BEGINNING, 0));
        while ((r = consumer_subscription_result(t->consumer, "a")) == -EINPROGRESS)
                cluster_run(&t->s, USEC_PER_MSEC);
        return r;
}

/* Takes for so long: each partition's messages in order, none twice. Return: the first error. */
static int take(struct run *t, usec_t usec) {
        usec_t limit = sim_world_now(t->s.world) + usec;

        while (sim_world_now(t->s.world) < limit && !consumer_is_at_end(t->consumer)) {
                int n = consumer_take(t->consumer, 7);

                if (n < 0) {
                        (void) snprintf(
                                t->text, sizeof(t->text), "%s", consumer_error(t->consumer));
                        return n;
                }
                for (int i = 0; i < n; i++) {
                        const struct consumer_message *m =
                                consumer_message(t->consumer, (size_t) i);

                        ASSERT_EQ((uint64_t) m->record.offset, t->next[m->partition]);
                        t->next[m->partition]++;
                        t->n_taken++;
                }
                cluster_run(&t->s, USEC_PER_MSEC);
        }
        return 0;
}

TEST(a_node_that_lags_takes_no_partition_from_a_reader) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        const uint32_t partition = 1;
        struct node_topic *topic;
        struct run t;

        run_begin(&t, 1, 1); /* node 3 is asked, which does not lead */
        topic = node_topic_add(t.s.nodes, "a", 2);
        t.s.nodes[2].lie = node_lie_of_fewer_partitions;
        ASSERT_OK(consumer_new(t.s.roster, &config, &t.consumer));
        ASSERT_OK(consumer_subscribe(t.consumer, "a", &partition, 1, CONSUMER_FROM_BEGINNING, 0));
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_EQ(consumer_subscription_result(t.consumer, "a"), 1);
        t.consumer = consumer_free(t.consumer);

        /* The topic was made anew, and it knows the old one. */
        t.s.nodes[2].lie = NULL;
        ASSERT_EQ(run_read(&t, &config), 1);
        t.s.nodes[2].lie = node_lie_of_other_partitions;
        ASSERT_OK(take(&t, 2 * CONSUMER_METADATA_USEC));
        ASSERT_EQ(topic->n_partitions, 2);
        fill(&t, "a", 0, 10);
        ASSERT_OK(take(&t, USEC_PER_SEC));
        ASSERT_EQ(t.n_taken, 100);
        run_end(&t);
}

/* A topic was deleted, and made anew, and the first node that is asked knows only the old one. */
TEST(a_topic_made_anew_is_read_whoever_is_asked) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 1); /* node 3 is asked, which does not lead */
        (void) node_topic_add(t.s.nodes, "a", 1);
        fill(&t, "a", 0, 10);
        t.s.nodes[2].lie = node_lie_of_other_partitions;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_OK(take(&t, USEC_PER_SEC));
        ASSERT_EQ(t.n_taken, 100);
        run_end(&t);
}

TEST(readers_spread_over_replicas) {
        unsigned n_read[NODES_MAX] = { 0 };

        for (uint64_t seed = 1; seed <= 30; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 1);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                config.stop_at_end = true;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, 5 * USEC_PER_SEC));
                ASSERT_TRUE(consumer_is_at_end(t.consumer));
                ASSERT_EQ(t.n_taken, 100);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        n_read[i] += t.s.nodes[i].n_fetch > 0;
                run_end(&t);
        }
        ASSERT_EQ(n_read[0] + n_read[1] + n_read[2], 30); /* each stays where it is */
        for (unsigned i = 0; i < NODES_MAX; i++)
                ASSERT_GT(n_read[i], 3);
}

TEST(a_reader_moves_and_goes_on_where_it_was) {
        for (uint64_t seed = 1; seed <= 30; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                unsigned n_killed = 0;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 3);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        t.s.nodes[i].n_fetch_bytes_max = 100;
                for (unsigned i = 0; i < 3; i++)
                        fill(&t, "a", i, 20);
                config.fetch_bytes = 4096;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, 10 * USEC_PER_MSEC));

                /* Whoever is read from vanishes; a follower that took over has not come so far. */
                for (unsigned i = 1; i < NODES_MAX && n_killed == 0; i++)
                        if (t.s.nodes[i].n_fetch > 0) {
                                node_kill(&t.s.nodes[i]);
                                t.s.nodes[3 - i].visible_offset = 20;
                                n_killed++;
                        }
                ASSERT_OK(take(&t, 2 * USEC_PER_SEC));
                t.s.nodes[1].visible_offset = t.s.nodes[2].visible_offset = UINT64_MAX;
                for (unsigned i = 0; i < 3; i++)
                        fill(&t, "a", i, 1); /* wakes up who waits */
                for (unsigned i = 0; i < NODES_MAX; i++)
                        if (!t.s.nodes[i].is_dead)
                                node_wake_parked(&t.s.nodes[i]);
                ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 630);
                run_end(&t);
        }
}

TEST(the_end_is_the_leaders_and_a_replica_that_lags_is_left) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                t.s.nodes[1].visible_offset = 30;
                t.s.nodes[2].visible_offset = 0;
                config.stop_at_end = true;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
                ASSERT_TRUE(consumer_is_at_end(t.consumer));
                ASSERT_EQ(t.n_taken, 100);
                run_end(&t);
        }
}

TEST(offsets_that_are_refused_one_by_one_are_asked_of_the_next_leader) {
        for (uint64_t seed = 1; seed <= 10; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                t.s.nodes[0].refuses_rows = true;
                cluster_elect(&t.s, 1, 2, 2);
                for (unsigned i = 1; i < NODES_MAX; i++) /* they will hear of it */
                        t.s.nodes[i].says[1] = (struct node_leader){ 1, 1 };
                t.s.nodes[1].says[1] = (struct node_leader){ 2, 2 };
                config.stop_at_end = true;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 100);
                run_end(&t);
        }
}

TEST(a_follower_that_says_out_of_range_is_behind) {
        for (uint64_t seed = 1; seed <= 10; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                config.out_of_range = CONSUMER_OUT_OF_RANGE_BEGINNING; /* it would begin again */
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 100);
                /* It has lost its data, and has nothing yet: the leader goes on. */
                t.s.nodes[1].data = &t.s.nodes[1];
                t.s.nodes[2].data = &t.s.nodes[2];
                for (unsigned i = 1; i < NODES_MAX; i++) {
                        struct node_topic *topic = node_topic_add(&t.s.nodes[i], "a", 1);

                        topic->partitions[0].id = node_topic_find(t.s.nodes, "a")->partitions[0].id;
                }
                fill(&t, "a", 0, 10);
                node_wake_parked(t.s.nodes);
                ASSERT_OK(take(&t, 20 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 200);
                run_end(&t);
        }
}

/* Its machine has gone without a word: nothing breaks. */
TEST(a_reader_leaves_a_replica_that_fell_silent) {
        for (uint64_t seed = 1; seed <= 12; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                config.read_from = seed % 2 ? CONSUMER_READ_ANY : CONSUMER_READ_LEADER;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 100);

                for (unsigned i = 0; i < NODES_MAX; i++)
                        if (t.s.nodes[i].n_fetch > 0) {
                                sim_process_pause(t.s.nodes[i].process,
                                                  sim_world_now(t.s.world) + USEC_PER_MINUTE);
                                if (i == 0)
                                        t.s.nodes[1].says[1] = t.s.nodes[2].says[1] =
                                                (struct node_leader){ 2, 2 };
                        }
                fill(&t, "a", 0, 10);
                ASSERT_OK(take(&t, 8 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 200);
                run_end(&t);
        }
}

TEST(a_reader_returns_to_its_rack_after_a_failure) {
        for (uint64_t seed = 1; seed <= 4; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                const uint32_t partition = 0;
                struct node *near;
                struct run t;

                run_begin(&t, seed, 3);
                near = &t.s.nodes[1];
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                config.rack[0] = 'b';
                ASSERT_OK(consumer_new(t.s.roster, &config, &t.consumer));
                ASSERT_OK(consumer_subscribe(
                        t.consumer, "a", &partition, seed % 2, CONSUMER_FROM_BEGINNING, 0));
                while (consumer_subscription_result(t.consumer, "a") == -EINPROGRESS)
                        cluster_run(&t.s, USEC_PER_MSEC);
                ASSERT_OK(take(&t, USEC_PER_SEC));
                ASSERT_GT(near->n_fetch, 0);

                sim_port_unlisten(sim_process_port(near->process));
                LIST_FOREACH(&near->conns, c, struct node_conn, link)
                        node_conn_free(c);
                fill(&t, "a", 0, 10);
                ASSERT_OK(take(&t, 5 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 200);

                near->n_fetch = 0;
                node_listen(near);
                ASSERT_OK(take(&t, 35 * USEC_PER_SEC));
                ASSERT_GT(near->n_fetch, 0);
                fill(&t, "a", 0, 10);
                node_wake_parked(near);
                ASSERT_OK(take(&t, 5 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 300);
                run_end(&t);
        }
}

/* It was stopped before anybody came to it: no connection breaks, for there is none. */
TEST(a_reader_waits_for_no_replica_that_hangs) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                node_pause(&t.s.nodes[1 + seed % 2], true);
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 100);
                node_pause(&t.s.nodes[1 + seed % 2], false);
                run_end(&t);
        }
}

TEST(a_producer_that_comes_while_a_leader_hangs_goes_to_the_next_one) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;

                run_begin(&t, seed, 3);
                node_pause(&t.s.nodes[0], true);
                run_produce(&t, NULL);
                ASSERT_OK(put_one(&t, "a", 0));
                cluster_run(&t.s, USEC_PER_SEC); /* the election */
                ASSERT_EQ(t.n_delivered, 0);
                t.s.nodes[1].says[1] = t.s.nodes[2].says[1] = (struct node_leader){ 2, 2 };
                cluster_run(&t.s, 500 * USEC_PER_MSEC);
                ASSERT_EQ(t.n_delivered, 1);
                node_pause(&t.s.nodes[0], false);
                run_end(&t);
        }
}

/* It greets, and never says who it is. */
TEST(a_producer_leaves_a_leader_that_hangs_when_it_has_greeted) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                const struct node_conn *c;
                struct run t;

                run_begin(&t, seed, 1); /* node 3, which names the leader */
                run_produce(&t, NULL);
                ASSERT_EQ(put(&t, "a", 0), -EAGAIN);
                while (!(c = list_first(&t.s.nodes[0].conns, struct node_conn, link)) ||
                       !c->has_greeted)
                        cluster_run(&t.s, 1);
                node_pause(&t.s.nodes[0], true);
                t.s.nodes[1].says[1] = t.s.nodes[2].says[1] = (struct node_leader){ 2, 2 };
                ASSERT_OK(put_one(&t, "a", 0));
                cluster_run(&t.s, 500 * USEC_PER_MSEC);
                ASSERT_EQ(t.n_delivered, 1);
                node_pause(&t.s.nodes[0], false);
                run_end(&t);
        }
}

/* What was read has been there: who denies it does not lead any more, though he may not know it yet. */
TEST(a_leader_that_was_replaced_sends_no_reader_back) {
        unsigned n_asked = 0;

        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct node_topic *topic;
                struct run t;

                run_begin(&t, seed, 3);
                cluster_elect(&t.s, 1, 2, 2);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                config.out_of_range = CONSUMER_OUT_OF_RANGE_BEGINNING; /* it would begin again */
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 100);
                n_asked += t.s.nodes[1].n_fetch > 0;

                t.s.nodes[1].data = &t.s.nodes[1];
                topic = node_topic_add(&t.s.nodes[1], "a", 1);
                topic->partitions[0].id = node_topic_find(t.s.nodes, "a")->partitions[0].id;
                node_wake_parked(&t.s.nodes[1]);
                cluster_run(&t.s, USEC_PER_SEC);
                fill(&t, "a", 0, 10);
                ASSERT_OK(take(&t, 5 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 200);
                run_end(&t);
        }
        ASSERT_GT(n_asked, 0);
}

/* Replicas lag, fall silent, drop and refuse fetches, and leaders change: take() sees each message once. */
TEST(whatever_replicas_do_all_is_read_once_in_order, .timeout_sec = 120) {
        static const enum node_fault faults[] = { FAULT_DROP_BEFORE, FAULT_BUSY };

        for (uint64_t seed = 1; seed <= 100; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                unsigned leader = 0, paused = 0;
                uint64_t term = 1, n_filled = 0;
                struct node_partition *p;
                struct run t;

                run_begin(&t, seed, 1 + seed % 3);
                p = &node_topic_add(t.s.nodes, "a", 1)->partitions[0];
                fill(&t, "a", 0, 1);
                config.out_of_range = CONSUMER_OUT_OF_RANGE_BEGINNING; /* it would begin again */
                config.read_from = seed % 4 ? CONSUMER_READ_ANY : CONSUMER_READ_LEADER;
                ASSERT_EQ(run_read(&t, &config), 1);
                for (unsigned i = 0; i < 300; i++) {
                        uint64_t chance = io_random_u64(t.s.io);
                        struct node *n = &t.s.nodes[(chance >> 8) % NODES_MAX];

                        ASSERT_OK(take(&t, chance >> 32 & (chance >> 52 & 31 ? 4095 : 0x7fffff)));
                        if (chance % 4 == 0) {
                                fill(&t, "a", 0, 1 + chance % 3);
                                for (unsigned k = 0; k < NODES_MAX; k++)
                                        if (!t.s.nodes[k].is_paused)
                                                node_wake_parked(&t.s.nodes[k]);
                        }
                        n->visible_offset =
                                (chance >> 10) % 3 ? UINT64_MAX : p->next_offset - chance % 10;
                        t.s.nodes[leader].visible_offset = UINT64_MAX;
                        n->fetch_fault = faults[(chance >> 12) % ELEMENTSOF(faults)];
                        n->fetch_fault_at = (chance >> 14) % 8 ? 0 : n->n_fetch + 1;
                        if ((chance >> 24) % 32 == 0) {
                                node_pause(&t.s.nodes[paused], false);
                                paused = (unsigned) (chance >> 30) % NODES_MAX;
                                node_pause(&t.s.nodes[paused], true);
                                if (paused == leader) {
                                        leader = (leader + 1) % NODES_MAX;
                                        cluster_elect(&t.s, 1, leader + 1, ++term);
                                }
                        }
                }
                node_pause(&t.s.nodes[paused], false);
                for (unsigned i = 0; i < NODES_MAX; i++) {
                        t.s.nodes[i].fetch_fault_at = 0;
                        t.s.nodes[i].visible_offset = UINT64_MAX;
                }
                n_filled = p->next_offset;
                ASSERT_OK(take(&t, 12 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, n_filled);
                run_end(&t);
        }
}

TEST(what_is_damaged_on_one_replica_is_read_from_another) {
        unsigned n_asked[NODES_MAX] = { 0 };

        for (uint64_t seed = 1; seed <= 30; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct node_partition *p;
                struct run t;

                run_begin(&t, seed, 3);
                p = &node_topic_add(t.s.nodes, "a", 1)->partitions[0];
                fill(&t, "a", 0, 10);
                p->damaged_offset = 30;
                p->next_good_offset = 40;
                t.s.nodes[seed % 3].is_sound = true;
                config.stop_at_end = true;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
                ASSERT_TRUE(consumer_is_at_end(t.consumer));
                ASSERT_EQ(t.n_taken, 100);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        n_asked[i] += t.s.nodes[i].n_fetch > 0;
                run_end(&t);
        }
        ASSERT_GT(n_asked[0] + n_asked[1] + n_asked[2], 30); /* some of them had to move */
}

TEST(what_is_damaged_on_every_replica_is_told_once) {
        for (uint64_t seed = 1; seed <= 10; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct node_partition *p;
                struct run t;

                run_begin(&t, seed, 3);
                p = &node_topic_add(t.s.nodes, "a", 1)->partitions[0];
                fill(&t, "a", 0, 10);
                p->damaged_offset = 30;
                p->next_good_offset = 40;
                config.stop_at_end = true;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_ERROR(take(&t, 10 * USEC_PER_SEC), EIO);
                ASSERT_EQ(t.n_taken, 30);
                ASSERT_NOT_NULL(strstr(t.text, "messages 30 to 39 cannot be read"));
                for (unsigned i = 0; i < NODES_MAX; i++)
                        ASSERT_GT(t.s.nodes[i].n_fetch, 0);
                t.next[0] = 40;
                ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
                ASSERT_TRUE(consumer_is_at_end(t.consumer));
                ASSERT_EQ(t.n_taken, 90);
                run_end(&t);
        }
}

TEST(reading_from_the_leader_follows_it) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        (void) node_topic_add(t.s.nodes, "a", 1);
        fill(&t, "a", 0, 10);
        config.read_from = CONSUMER_READ_LEADER;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_OK(take(&t, USEC_PER_SEC));
        ASSERT_GT(t.s.nodes[0].n_fetch, 0);
        ASSERT_EQ(t.s.nodes[1].n_fetch + t.s.nodes[2].n_fetch, 0);

        node_kill(&t.s.nodes[0]);
        cluster_elect(&t.s, 1, 3, 2);
        fill(&t, "a", 0, 10);
        ASSERT_OK(take(&t, USEC_PER_SEC));
        ASSERT_EQ(t.n_taken, 200);
        ASSERT_EQ(t.s.nodes[1].n_fetch, 0);
        ASSERT_GT(t.s.nodes[2].n_fetch, 0);
        run_end(&t);
}

TEST(reading_from_one_node_is_from_that_one_or_fails) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 1);
        (void) node_topic_add(t.s.nodes, "a", 1);
        fill(&t, "a", 0, 10);
        config.read_from = CONSUMER_READ_NODE;
        config.read_node = 2;
        config.timeout_usec = 3 * USEC_PER_SEC;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_OK(take(&t, USEC_PER_SEC));
        ASSERT_EQ(t.n_taken, 100);
        ASSERT_GT(t.s.nodes[1].n_fetch, 0);
        ASSERT_EQ(t.s.nodes[0].n_fetch + t.s.nodes[2].n_fetch, 0);

        node_kill(&t.s.nodes[1]);
        ASSERT_ERROR(take(&t, 10 * USEC_PER_SEC), ENOTCONN);
        ASSERT_NOT_NULL(strstr(t.text, "node 2 cannot be reached"));
        run_end(&t);
}

TEST(reading_from_a_node_that_never_was_fails_in_time) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 1);
        (void) node_topic_add(t.s.nodes, "a", 1);
        fill(&t, "a", 0, 10);
        config.read_from = CONSUMER_READ_NODE;
        config.read_node = 9;
        config.timeout_usec = 3 * USEC_PER_SEC;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_ERROR(take(&t, 10 * USEC_PER_SEC), ENOTCONN);
        ASSERT_NOT_NULL(strstr(t.text, "node 9 cannot be reached"));
        run_end(&t);
}

TEST(positions_are_committed_where_their_shards_are_led) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;
        int r;

        run_begin(&t, 1, 3);
        (void) node_topic_add(t.s.nodes, "a", 1);
        node_topic_add(t.s.nodes, "b", 1)->shard = 2;
        fill(&t, "a", 0, 10);
        fill(&t, "b", 0, 10);
        cluster_elect(&t.s, 2, 3, 4);
        config.group = "g";
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_OK(consumer_subscribe(t.consumer, "b", NULL, 0, CONSUMER_FROM_POSITION, 0));
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_GT(consumer_take(t.consumer, 1000), 100);
        cluster_elect(&t.s, 1, 2, 2); /* it is sent on */
        ASSERT_EQ(consumer_commit(t.consumer, /* all= */ true), 1);
        while ((r = consumer_commit_result(t.consumer)) == -EINPROGRESS)
                cluster_run(&t.s, USEC_PER_MSEC);
        ASSERT_OK(r);
        ASSERT_EQ(node_topic_find(t.s.nodes, "a")->partitions[0].position, 100);
        ASSERT_TRUE(node_topic_find(t.s.nodes, "b")->partitions[0].has_position);
        run_end(&t);
}

/* ---- Calls ---- */

struct asked {
        struct call call;
        unsigned n_done;
        int result;
        char text[CALL_TEXT_MAX];
};

static void
on_call(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct asked *a = userdata;

        (void) c;
        (void) answer;
        a->n_done++;
        a->result = r;
        (void) snprintf(a->text, sizeof(a->text), "%s", text);
}

static void ask_at(struct run *t, struct asked *a, uint64_t target, usec_t timeout_usec) {
        Drmq__Proto__TopicDeleteRequest m = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;

        memset(a, 0, sizeof(*a));
        call_init(&a->call, on_call, a);
        ASSERT_OK(call_start(&a->call,
                             t->s.roster,
                             target,
                             FRAME_TOPIC_DELETE,
                             &m,
                             io_now(t->s.io) + timeout_usec));
}

static void ask(struct run *t, struct asked *a, usec_t timeout_usec) {
        ask_at(t, a, ROSTER_SHARD_METADATA, timeout_usec);
}

TEST(a_call_follows_the_hint_of_its_first_answer) {
        struct run t;
        struct asked a;

        run_begin(&t, 1, 1); /* node 3, which does not lead */
        ask(&t, &a, USEC_PER_SEC);
        cluster_run(&t.s, 20 * USEC_PER_MSEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        ASSERT_EQ(t.s.nodes[2].n_refused, 1);

        /* The next one knows. */
        ask(&t, &a, USEC_PER_SEC);
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_OK(a.result);
        ASSERT_EQ(t.s.nodes[2].n_refused, 1);

        /* A hint that leads nowhere is not the end. */
        t.s.nodes[0].hints = (struct node_leader){ .id = 9, .term = 2 };
        cluster_elect(&t.s, 0, 2, 3);
        ask(&t, &a, USEC_PER_SEC);
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        call_done(&a.call);
        run_end(&t);
}

TEST(a_call_leaves_a_new_node_that_names_the_leader_but_lists_no_nodes) {
        struct run t;
        struct asked a;

        run_begin(&t, 1, 1); /* node 3 */
        t.s.nodes[2].lists_no_nodes = true;
        t.s.nodes[2].says[0].id = 0;
        ask(&t, &a, 5 * USEC_PER_SEC);
        cluster_run(&t.s, 100 * USEC_PER_MSEC);
        t.s.nodes[2].says[0].id = 1;
        cluster_run(&t.s, USEC_PER_SEC);
        t.s.nodes[2].lists_no_nodes = false;
        cluster_run(&t.s, 2 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        ASSERT_LT(t.s.nodes[2].n_refused, 50);
        call_done(&a.call);
        run_end(&t);
}

static void ask_anybody(struct run *t, struct asked *a) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        memset(a, 0, sizeof(*a));
        m.topic = (char *[]){ (char *) "t" };
        m.n_topic = 1;
        call_init(&a->call, on_call, a);
        ASSERT_OK(call_start(&a->call,
                             t->s.roster,
                             ROSTER_ANY,
                             FRAME_METADATA,
                             &m,
                             io_now(t->s.io) + 2 * USEC_PER_SEC));
}

/* Who is cut off cannot say whether there is a topic; the others can. */
TEST(a_call_for_any_node_leaves_one_that_cannot_ask) {
        struct run t;
        struct asked a;

        run_begin(&t, 1, 1); /* node 3 */
        t.s.nodes[2].is_cut_off = true;
        ask_anybody(&t, &a);
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        ASSERT_LE(t.s.nodes[2].n_refused, 2); /* the second says who leads */
        call_done(&a.call);
        run_end(&t);
}

/* Its connection stands, and there are others. */
TEST(a_call_for_any_node_leaves_one_that_fell_silent) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;
                struct asked a;
                uint64_t id;

                run_begin(&t, seed, 1 + seed % 3);
                ask_anybody(&t, &a);
                cluster_run(&t.s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 1);
                id = roster_session_node(t.s.roster, roster_main(t.s.roster));
                node_pause(&t.s.nodes[id - 1], true);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        if (i != id - 1)
                                t.s.nodes[i].says[0] =
                                        (struct node_leader){ id % NODES_MAX + 1, 2 };
                ask_anybody(&t, &a);
                cluster_run(&t.s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                call_done(&a.call);
                node_pause(&t.s.nodes[id - 1], false);
                run_end(&t);
        }
}

/* It was the first that was come to, and nobody else is known but by the addresses that were given. */
TEST(a_call_for_any_node_leaves_one_that_hangs_when_it_has_greeted) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct node *found = NULL;
                struct run t;
                struct asked a;

                run_begin(&t, seed, 3);
                ask_anybody(&t, &a);
                while (!found) {
                        cluster_run(&t.s, 1);
                        for (unsigned i = 0; i < NODES_MAX; i++)
                                LIST_FOREACH(&t.s.nodes[i].conns, c, struct node_conn, link)
                                        if (c->has_greeted)
                                                found = t.s.nodes + i;
                }
                node_pause(found, true);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        if (t.s.nodes + i != found)
                                t.s.nodes[i].says[0] =
                                        (struct node_leader){ found->id % NODES_MAX + 1, 2 };
                cluster_run(&t.s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                call_done(&a.call);
                node_pause(found, false);
                run_end(&t);
        }
}

static void lie_of_being_unborn(struct node_said *said) {
        static Drmq__Proto__ErrorResponse m = DRMQ__PROTO__ERROR_RESPONSE__INIT;
        static Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;

        error.code = DRMQ_ERROR_UNBORN;
        m.error = &error;
        said->type = FRAME_ERROR;
        said->message = &m;
}

/* One is stopped: its kernel takes connections, and no greeting comes. */
TEST(a_node_that_hangs_keeps_nobody_who_knows_others) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;
                struct asked a;

                run_begin(&t, seed, 3);
                node_pause(&t.s.nodes[2], true);
                ask(&t, &a, USEC_PER_SEC);
                cluster_run(&t.s, 500 * USEC_PER_MSEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                call_done(&a.call);
                node_pause(&t.s.nodes[2], false);
                run_end(&t);
        }
}

/* Then nobody else is there to be asked: they are waited for. */
TEST(nodes_that_are_all_slow_to_greet_are_reached) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;
                struct asked a;

                run_begin(&t, seed, 3);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        node_pause(&t.s.nodes[i], true);
                ask(&t, &a, 10 * USEC_PER_SEC);
                cluster_run(&t.s, 4 * USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 0);
                for (unsigned i = 0; i < NODES_MAX; i++)
                        node_pause(&t.s.nodes[i], false);
                cluster_run(&t.s, 500 * USEC_PER_MSEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                call_done(&a.call);
                run_end(&t);
        }
}

/* So many that trying each for a moment takes as long as it takes to give up. */
TEST(many_nodes_that_are_far_away_are_reached) {
        static const char *const hosts[] = { "node1", "node2", "node3" };

        for (uint64_t seed = 1; seed <= 20; seed++) {
                const usec_t delay_usec = (seed % 2 ? 100 : 300) * USEC_PER_MSEC;
                struct address addresses[9];
                struct asked a;
                struct run t;

                run_begin(&t, seed, 3);
                sim_net_set_link(sim_world_net(t.s.world), 0, 0, 0, delay_usec);
                roster_free(t.s.roster);
                for (unsigned i = 0; i < ELEMENTSOF(addresses); i++)
                        addresses[i] = (struct address){
                                .host = (char *) hosts[i % ELEMENTSOF(hosts)],
                                .port = 9092,
                        };
                ASSERT_OK(roster_new(t.s.io, addresses, ELEMENTSOF(addresses), &t.s.roster));
                ask(&t, &a, 10 * USEC_PER_SEC);
                /* Greeted within 250 ms of its connection the first one is not left. */
                cluster_run(&t.s, seed % 2 ? 1450 * USEC_PER_MSEC : 10 * USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                call_done(&a.call);
                run_end(&t);
        }
}

/* It has lost its disk, and waits to be let in. */
TEST(a_node_that_belongs_to_no_cluster_yet_is_left_for_the_others) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;
                struct asked a;

                run_begin(&t, seed, 2); /* nodes 2 and 3 */
                t.s.nodes[1 + seed % 2].lie = lie_of_being_unborn;
                cluster_elect(&t.s, 0, 3 - seed % 2, 2);
                if (seed % 3 == 0) {
                        run_produce(&t, NULL);
                        ASSERT_OK(put_one(&t, "a", 0));
                        cluster_run(&t.s, 2 * USEC_PER_SEC);
                        ASSERT_EQ(t.n_delivered, 1);
                } else {
                        ask_at(&t,
                               &a,
                               seed % 3 == 1 ? ROSTER_SHARD_METADATA : ROSTER_HERE,
                               2 * USEC_PER_SEC);
                        cluster_run(&t.s, 2 * USEC_PER_SEC);
                        ASSERT_EQ(a.n_done, 1);
                        ASSERT_OK(a.result);
                        call_done(&a.call);
                }
                run_end(&t);
        }
}

/* Its machine has gone without a word: nothing breaks. */
TEST(a_call_leaves_a_silent_leader_for_a_newer_one) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct run t;
                struct asked a;

                run_begin(&t, seed, 1 + seed % 3);
                run_produce(&t, NULL);
                ASSERT_OK(put_one(&t, "a", 0)); /* who is there is known by that */
                flush(&t);

                node_pause(&t.s.nodes[0], true);
                ask(&t, &a, 10 * USEC_PER_SEC);
                cluster_run(&t.s, (seed - 1) * 100 * USEC_PER_MSEC); /* the election */
                t.s.nodes[1].says[0] = t.s.nodes[2].says[0] = (struct node_leader){ 2, 2 };
                cluster_run(&t.s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                call_done(&a.call);
                node_pause(&t.s.nodes[0], false);
                run_end(&t);
        }
}

TEST(a_slow_leader_keeps_its_call) {
        struct run t;
        struct asked a;

        run_begin(&t, 1, 3);
        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        t.s.nodes[1].n_metadata = 0;
        node_pause(&t.s.nodes[0], true);
        ask(&t, &a, 30 * USEC_PER_SEC);
        cluster_run(&t.s, 8 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 0);
        node_pause(&t.s.nodes[0], false);
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        ASSERT_EQ(t.s.nodes[0].n_streams, 1);
        ASSERT_LT(t.s.nodes[1].n_metadata, 100);
        call_done(&a.call);
        run_end(&t);
}

/* Who hands over answers himself, though another leads by then: asked again, that one might do it too. */
TEST(a_leader_that_is_there_keeps_its_call) {
        struct run t;
        struct asked a;

        run_begin(&t, 1, 3);
        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        t.s.nodes[0].is_slow = true;
        ask(&t, &a, 10 * USEC_PER_SEC);
        cluster_run(&t.s, 400 * USEC_PER_MSEC); /* it is in doubt */
        cluster_elect(&t.s, 0, 2, 2);
        cluster_run(&t.s, 3 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 0);
        call_done(&a.call);
        run_end(&t);
}

TEST(a_call_without_a_leader_says_so_in_time) {
        struct run t;
        struct asked a;

        run_begin(&t, 1, 3);
        cluster_elect(&t.s, 0, 0, 5);
        ask(&t, &a, 2 * USEC_PER_SEC);
        cluster_run(&t.s, 1900 * USEC_PER_MSEC);
        ASSERT_EQ(a.n_done, 0);
        cluster_run(&t.s, 200 * USEC_PER_MSEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_ERROR(a.result, EAGAIN);
        ASSERT_NOT_NULL(strstr(a.text, "shard 0 has no leader"));

        /* One that comes in time is found. */
        ask(&t, &a, 2 * USEC_PER_SEC);
        cluster_run(&t.s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 0);
        cluster_elect(&t.s, 0, 1, 6);
        cluster_run(&t.s, 200 * USEC_PER_MSEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        call_done(&a.call);
        run_end(&t);
}

TEST(an_advertised_address_that_cannot_be_reached_has_the_given_ones_behind_it) {
        struct run t;

        run_begin(&t, 1, 3);
        /* Node 1 advertises something that leads nowhere from here; it was given as "node1". */
        (void) snprintf(t.s.nodes[0].address, sizeof(t.s.nodes[0].address), "inside:9092");
        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        ASSERT_EQ(count(&t, "a"), 1);
        ASSERT_LT(sim_world_now(t.s.world), 3 * USEC_PER_SEC);
        run_end(&t);
}

TEST(a_lack_of_memory_passes) {
        const struct address address = { .host = (char *) "node1", .port = 9092 };
        struct run t;

        run_begin(&t, 1, 1);
        FAULT_SWEEP {
                struct roster *roster = NULL;

                if (roster_new(t.s.io, &address, 1, &roster) < 0)
                        ASSERT_NULL(roster);
                roster_free(roster);
        }

        run_produce(&t, NULL);
        ASSERT_OK(put_one(&t, "a", 0));
        flush(&t);
        for (unsigned n = 1; n < 30; n++) {
                (void) mem_fail_at(n);
                (void) roster_node_session(t.s.roster, 2, NULL); /* once for the first time */
                roster_on_refused(t.s.roster, 2, roster_main(t.s.roster), NULL);
                (void) roster_session(t.s.roster, 2);
                (void) mem_fail_at(0);
        }
        node_kill(&t.s.nodes[0]);
        cluster_elect(&t.s, 1, 2, 2);
        ASSERT_OK(put_one(&t, "a", 1));
        flush(&t);
        ASSERT_EQ(count(&t, "a"), 2);
        run_end(&t);
}

TEST(a_reader_leaves_a_replica_that_has_nothing_yet) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                fill(&t, "a", 0, 10);
                t.s.nodes[1].visible_offset = t.s.nodes[2].visible_offset = 0;
                ASSERT_EQ(run_read(&t, &config), 1);
                ASSERT_OK(take(&t, 5 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 100);
                run_end(&t);
        }
}

TEST(a_reader_leaves_a_replica_that_has_not_come_so_far) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
                struct run t;

                run_begin(&t, seed, 3);
                (void) node_topic_add(t.s.nodes, "a", 1);
                ASSERT_EQ(run_read(&t, &config), 1);
                fill(&t, "a", 0, 10);
                ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 100);

                /* They were emptied, say, and are being filled anew. */
                t.s.nodes[1].visible_offset = t.s.nodes[2].visible_offset = 50;
                fill(&t, "a", 0, 10);
                ASSERT_OK(take(&t, 20 * USEC_PER_SEC));
                ASSERT_EQ(t.n_taken, 200);
                run_end(&t);
        }
}

TEST(a_backlog_keeps_no_other_partition_waiting) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        (void) node_topic_add(t.s.nodes, "a", 2);
        for (unsigned i = 0; i < 2; i++)
                fill(&t, "a", i, 200);
        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].n_fetch_bytes_max = 100;
        config.read_from = CONSUMER_READ_LEADER;
        ASSERT_EQ(run_read(&t, &config), 1);
        while (t.n_taken < 1000)
                ASSERT_OK(take(&t, 10 * USEC_PER_MSEC));
        ASSERT_GT(t.next[0], 400);
        ASSERT_GT(t.next[1], 400);
        run_end(&t);
}

static void lie_that_others_serve_it(struct node_said *said) {
        Drmq__Proto__FetchResponse *m = said->message;

        for (size_t i = 0; said->type == FRAME_FETCH && i < m->n_partition; i++)
                if (m->partition[i]->error)
                        m->partition[i]->error->code = DRMQ_ERROR_NOT_LEADER;
}

TEST(a_reader_whom_all_send_on_is_not_chased_round) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct node_partition *p;
        unsigned n_fetch = 0;
        struct run t;

        run_begin(&t, 1, 3);
        p = &node_topic_add(t.s.nodes, "a", 1)->partitions[0];
        fill(&t, "a", 0, 10);
        p->next_good_offset = 10; /* all is damaged, and being repaired */
        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].lie = lie_that_others_serve_it;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
        for (unsigned i = 0; i < NODES_MAX; i++)
                n_fetch += t.s.nodes[i].n_fetch;
        ASSERT_GT(n_fetch, 10);
        ASSERT_LT(n_fetch, 200);
        p->next_good_offset = 0;
        ASSERT_OK(take(&t, USEC_PER_SEC));
        ASSERT_EQ(t.n_taken, 100);
        run_end(&t);
}

static uint64_t replica_id;

static void lie_of_one_replica(struct node_said *said) {
        Drmq__Proto__MetadataResponse *m = said->message;

        for (size_t i = 0; said->type == FRAME_METADATA && i < m->n_shard; i++) {
                m->shard[i]->replica_node_id = &replica_id;
                m->shard[i]->n_replica_node_id = 1;
        }
        lie_that_others_serve_it(said);
}

TEST(a_reader_finds_the_only_replica_where_it_went) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        node_topic_add(t.s.nodes, "a", 1)->partitions[0].next_good_offset = 10;
        fill(&t, "a", 0, 10);
        t.s.nodes[1].is_sound = true; /* the others say that they do not have it */
        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].lie = lie_of_one_replica;
        replica_id = 1;
        config.stop_at_end = true; /* it asks for no metadata by itself */
        ASSERT_EQ(run_read(&t, &config), 1);
        replica_id = 2;
        ASSERT_OK(take(&t, 5 * USEC_PER_SEC));
        ASSERT_EQ(t.n_taken, 100);
        ASSERT_LT(t.s.nodes[0].n_fetch, 20);
        run_end(&t);
}

TEST(reading_from_a_node_that_does_not_have_it_fails_in_time) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        node_topic_add(t.s.nodes, "a", 1)->partitions[0].next_good_offset = 10;
        fill(&t, "a", 0, 10);
        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].lie = lie_of_one_replica;
        replica_id = 1;
        config.read_from = CONSUMER_READ_NODE;
        config.read_node = 2;
        config.timeout_usec = 3 * USEC_PER_SEC;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_ERROR(take(&t, 10 * USEC_PER_SEC), ENOTCONN);
        ASSERT_NOT_NULL(strstr(t.text, "node 2 has no replica of this partition"));
        run_end(&t);
}

/* As long as it is nowhere else, neither it nor where it is is asked for without a pause. */
TEST(a_reader_whose_only_replica_is_not_there_does_not_chase_it) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        unsigned n_metadata = 0;
        struct run t;

        run_begin(&t, 1, 3);
        node_topic_add(t.s.nodes, "a", 1)->partitions[0].next_good_offset = 10;
        fill(&t, "a", 0, 10);
        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].lie = lie_of_one_replica;
        replica_id = 1;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_OK(take(&t, 10 * USEC_PER_SEC));
        for (unsigned i = 0; i < NODES_MAX; i++)
                n_metadata += t.s.nodes[i].n_metadata;
        ASSERT_GT(t.s.nodes[0].n_fetch, 10);
        ASSERT_LT(t.s.nodes[0].n_fetch, 100);
        ASSERT_LT(n_metadata, 20);
        run_end(&t);
}

/* It answers: that it is repaired may take longer than a node is waited for that does not. */
TEST(one_node_that_is_read_from_and_repaired_is_waited_for) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct node_partition *p;
        struct run t;

        run_begin(&t, 1, 3);
        p = &node_topic_add(t.s.nodes, "a", 1)->partitions[0];
        fill(&t, "a", 0, 10);
        p->next_good_offset = 10;
        for (unsigned i = 0; i < NODES_MAX; i++)
                t.s.nodes[i].lie = lie_that_others_serve_it;
        config.read_from = CONSUMER_READ_NODE;
        config.read_node = 1;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_OK(take(&t, config.timeout_usec + 5 * USEC_PER_SEC));
        p->next_good_offset = 0;
        ASSERT_OK(take(&t, USEC_PER_SEC));
        ASSERT_EQ(t.n_taken, 100);
        run_end(&t);
}

TEST(one_node_that_is_read_from_and_stays_damaged_is_not_waited_for_for_ever) {
        struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 1, 3);
        node_topic_add(t.s.nodes, "a", 1)->partitions[0].next_good_offset = 10;
        fill(&t, "a", 0, 10);
        t.s.nodes[0].lie = lie_that_others_serve_it;
        config.read_from = CONSUMER_READ_NODE;
        config.read_node = 1;
        ASSERT_EQ(run_read(&t, &config), 1);
        ASSERT_ERROR(take(&t, 10 * USEC_PER_MINUTE), ETIMEDOUT);
        ASSERT_NOT_NULL(strstr(t.text, "node 1 responds but does not serve this partition"));
        run_end(&t);
}
