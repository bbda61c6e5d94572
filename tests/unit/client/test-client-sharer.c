/* SPDX-License-Identifier: Apache-2.0 */

/* The member of a group against a node that misbehaves: every message is acknowledged once, and none comes
 * twice that this member has. */

#include "base/crc32c.h"
#include "client/holdings.h"
#include "client/long-poll.h"
#include "client/sharer.h"
#include "tests/unit/client/test-client-group.h"

struct run {
        struct scene scene;
        struct sharer *sharer;
        struct sharer_config config;
        struct node_topic *topic;
        uint64_t n;
        int error;
        uint8_t *seen; /* of partition 0 */
};

static void run_begin(struct run *t, uint64_t seed, const struct sharer_config *config) {
        memset(t, 0, sizeof(*t));
        scene_begin(&t->scene, seed);
        groups_begin(&t->scene.node, 1);
        t->config = config ? *config : SHARER_CONFIG_DEFAULT;
        t->config.group = "g";
        t->topic = node_topic_add(&t->scene.node, "t", 1);
        t->seen = calloc(GROUP_MESSAGES_MAX, 1);
        ASSERT_OK(sharer_new(t->scene.roster, &t->config, &t->sharer));
}

static void run_end(struct run *t) {
        t->sharer = sharer_free(t->sharer);
        free(t->seen);
        scene_end(&t->scene);
        groups_end();
}

static int run_subscribe(struct run *t, const char *topic, enum consumer_from from, int64_t value) {
        usec_t limit = sim_world_now(t->scene.world) + 100 * USEC_PER_SEC;
        int r;

        r = sharer_subscribe(t->sharer, topic, from, value);
        while (r >= 0 && (r = sharer_subscription_result(t->sharer, topic)) == -EINPROGRESS) {
                ASSERT_LT(sim_world_now(t->scene.world), limit);
                scene_run(&t->scene, USEC_PER_MSEC);
                r = 0;
        }
        return r;
}

/* Takes, and settles each message by @kind (0: not), until nothing came for @usec. */
static void run_take(struct run *t, size_t n_max, enum settle_kind kind, usec_t usec) {
        usec_t last = sim_world_now(t->scene.world);

        while (sim_world_now(t->scene.world) < last + usec) {
                int n = sharer_take(t->sharer, n_max);

                ASSERT_OK(n);
                ASSERT_LE((size_t) n, n_max);
                for (int i = 0; i < n; i++) {
                        const struct consumer_message *m = sharer_message(t->sharer, (size_t) i);
                        char text[32] = "";
                        struct sharer_run run;
                        uint64_t number;

                        memcpy(text, m->record.value, m->record.value_size);
                        ASSERT_OK(parse_uint64(text, &number));
                        ASSERT_EQ(number, (uint64_t) m->record.offset);
                        sharer_token(t->sharer, (size_t) i, &run);
                        ASSERT_EQ(run.first_offset, number);
                        ASSERT_EQ(run.last_offset, number);
                        ASSERT_EQ(run.delivery, m->delivery);
                        if (run.partition_id == t->topic->partitions[0].id)
                                t->seen[number]++;
                        if (kind > 0)
                                ASSERT_OK(sharer_settle(t->sharer, &run, kind, 0));
                }
                t->n += (uint64_t) n;
                if (n > 0)
                        last = sim_world_now(t->scene.world);
                else
                        scene_run(&t->scene, USEC_PER_MSEC);
        }
}

/* Every message of the partition was acknowledged, once. */
static void check_acked(const struct node_partition *p) {
        struct node_group *g = group_find(p->id);

        ASSERT_NOT_NULL(g);
        for (uint64_t o = g->first_offset; o < p->next_offset; o++) {
                ASSERT_EQ(g->messages[o].state, MESSAGE_DONE);
                ASSERT_EQ(g->messages[o].n_acks, 1);
        }
}

static void check_seen_once(const struct run *t) {
        for (uint64_t o = 0; o < t->topic->partitions[0].next_offset; o++)
                ASSERT_EQ(t->seen[o], 1);
}

/* Return: 0; -ENOMEM. */
static int holdings_go(struct holdings *h) {
        uint64_t first, last;
        uint32_t delivery;
        int r;

        r = holdings_receive(h, 10, 99, 1, &first, &last);
        if (r < 0)
                return r;
        ASSERT_EQ(first, 10);
        ASSERT_EQ(last, 99);
        ASSERT_EQ(h->n_kept, 90);

        /* the same again, and something around it */
        r = holdings_receive(h, 10, 99, 1, &first, &last);
        if (r < 0)
                return r;
        ASSERT_EQ(r, 0);
        r = holdings_receive(h, 5, 120, 1, &first, &last);
        if (r < 0)
                return r;
        ASSERT_EQ(first, 5);
        ASSERT_EQ(last, 9);
        r = holdings_receive(h, 10, 120, 1, &first, &last);
        if (r < 0)
                return r;
        ASSERT_EQ(first, 100);
        ASSERT_EQ(last, 120);
        ASSERT_EQ(h->ranges.n_nodes, 1);

        /* in the middle */
        r = holdings_settle(h, 50, 59, 1);
        ASSERT_EQ(h->n_kept, r < 0 ? 116 : 106);
        if (r < 0)
                return r;
        ASSERT_EQ(h->ranges.n_nodes, 3);
        ASSERT_TRUE(holdings_next_kept(h, 50, &first, &last, &delivery));
        ASSERT_EQ(first, 60);
        ASSERT_EQ(last, 120);
        r = holdings_receive(h, 50, 59, 1, &first, &last);
        if (r < 0)
                return r;
        ASSERT_EQ(r, 0);
        holdings_answer(h, 50, 59, 1);
        holdings_sweep(h);
        ASSERT_LE(h->ranges.n_nodes, 3);

        /* A later delivery takes its place; what is said of the first one is of no use then. */
        r = holdings_receive(h, 20, 29, 2, &first, &last);
        if (r < 0)
                return r;
        ASSERT_EQ(first, 20);
        ASSERT_EQ(last, 29);
        holdings_lose(h, 5, 120, 1);
        ASSERT_TRUE(holdings_next_kept(h, 20, &first, &last, &delivery));
        ASSERT_EQ(first, 20);
        ASSERT_EQ(delivery, 2);
        return 0;
}

TEST(holdings_know_what_is_there) {
        struct holdings h;

        FAULT_SWEEP {
                int r;

                holdings_init(&h);
                r = holdings_go(&h);
                ASSERT_TRUE(r == 0 || r == -ENOMEM);
                holdings_done(&h);
        }

        holdings_init(&h);
        ASSERT_OK(holdings_go(&h));
        ASSERT_EQ(h.n_kept, 10);
        ASSERT_EQ(h.ranges.n_nodes, 1);
        holdings_done(&h);
}

TEST(holdings_stay_few) {
        uint64_t first, last;
        struct holdings h;

        holdings_init(&h);
        ASSERT_EQ(holdings_receive(&h, 0, 9999, 1, &first, &last), 1);
        for (uint64_t o = 0; o < 10000; o += 2)
                ASSERT_OK(holdings_settle(&h, o, o, 1));
        ASSERT_EQ(h.ranges.n_nodes, 10000);
        for (uint64_t o = 1; o < 10000; o += 2)
                ASSERT_OK(holdings_settle(&h, o, o, 1));
        ASSERT_EQ(h.ranges.n_nodes, 1);
        ASSERT_EQ(h.n_kept, 0);
        for (uint64_t o = 9999; o > 0; o--)
                holdings_answer(&h, o, o, 1);
        ASSERT_EQ(h.ranges.n_nodes, 2);
        holdings_answer(&h, 0, 0, 1);
        holdings_sweep(&h);
        ASSERT_EQ(h.ranges.n_nodes, 0);
        holdings_done(&h);
}

TEST(all_is_handed_out_once_in_order_and_acknowledged) {
        for (size_t n_max = 1; n_max <= 10000; n_max *= 100) {
                struct run t;

                run_begin(&t, 1, NULL);
                for (unsigned i = 0; i < 100; i++)
                        (void) group_fill(&t.topic->partitions[0],
                                          1 + i * 7 % 33,
                                          i % 3 == 0 ? CODEC_ZSTD : CODEC_NONE);
                ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
                run_take(&t, n_max, SETTLE_ACK, 100 * USEC_PER_MSEC);
                check_seen_once(&t);
                check_acked(&t.topic->partitions[0]);
                ASSERT_EQ(sharer_sums(t.sharer)->n_acked, t.n);
                ASSERT_EQ(sharer_sums(t.sharer)->n_stale, 0);
                ASSERT_TRUE(sharer_is_settled(t.sharer));
                run_end(&t);
        }
}

TEST(automatic_acknowledgements_are_few_rows) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;

        config.auto_ack = true;
        run_begin(&t, 2, &config);
        for (unsigned i = 0; i < 30; i++)
                (void) group_fill(&t.topic->partitions[0], 1000, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        run_take(&t, 500, 0, 100 * USEC_PER_MSEC);
        check_seen_once(&t);
        check_acked(&t.topic->partitions[0]);
        /* The window has grown: 30,000 messages in a few round trips. */
        ASSERT_LT(world.n_fetch, 40);
        ASSERT_LT(world.n_rows, 150);
        run_end(&t);
}

TEST(a_window_that_is_given_stays) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;

        config.window = 5;
        run_begin(&t, 3, &config);
        (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        run_take(&t, 100, 0, 100 * USEC_PER_MSEC);
        ASSERT_EQ(t.n, 5);
        ASSERT_EQ(world.n_join, 1);
        run_end(&t);
}

TEST(who_is_slow_takes_little) {
        struct run t;

        run_begin(&t, 4, NULL);
        (void) group_fill(&t.topic->partitions[0], 300, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        for (unsigned i = 0; i < 100; i++) {
                struct sharer_run run;

                while (sharer_take(t.sharer, 1) == 0)
                        scene_run(&t.scene, USEC_PER_MSEC);
                scene_run(&t.scene, 100 * USEC_PER_MSEC);
                sharer_token(t.sharer, 0, &run);
                ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
                ASSERT_LE(group_find(run.partition_id)->members[0].n_leased, SHARER_WINDOW_MIN);
        }
        run_end(&t);
}

TEST(a_member_of_a_fair_group_prefetches_little_unless_it_works_in_parallel) {
        struct run t;

        run_begin(&t, 4, NULL);
        world.is_fair = true;
        (void) group_fill(&t.topic->partitions[0], 300, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        for (unsigned i = 0; i < 100; i++) {
                struct sharer_run run;

                while (sharer_take(t.sharer, 1) == 0)
                        scene_run(&t.scene, USEC_PER_MSEC);
                scene_run(&t.scene, 10 * USEC_PER_MSEC);
                sharer_token(t.sharer, 0, &run);
                if (i % 50 == 49)
                        ASSERT_EQ(group_find(run.partition_id)->members[0].window,
                                  i < 50 ? SHARER_FAIR_WINDOW_MIN : SHARER_WINDOW_MIN);
                if (i != 50)
                        ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
        }
        run_end(&t);
}

TEST(an_urgent_message_overtakes_prefetched_ones_and_limits_the_window) {
        struct node_partition *p;
        struct run t;

        run_begin(&t, 4, NULL);
        p = &t.topic->partitions[0];
        world.urgent_offset = 5;
        (void) group_fill(p, 5, CODEC_NONE);
        (void) group_fill(p, 1, CODEC_NONE);
        for (unsigned i = 0; i < 30; i++)
                (void) group_fill(p, 1000, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        while (sharer_take(t.sharer, 1) == 0)
                scene_run(&t.scene, USEC_PER_MSEC);
        ASSERT_EQ(sharer_message(t.sharer, 0)->record.offset, 5);

        run_take(&t, 500, SETTLE_ACK, 100 * USEC_PER_MSEC);
        ASSERT_EQ(t.n, 30005);
        ASSERT_EQ(group_find(p->id)->members[0].window, SHARER_URGENT_WINDOW_MAX);
        run_end(&t);
}

TEST(what_is_given_back_comes_again) {
        struct run t;

        run_begin(&t, 5, NULL);
        (void) group_fill(&t.topic->partitions[0], 40, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        for (unsigned i = 0; i < 3; i++) {
                struct sharer_run run;

                while (sharer_take(t.sharer, 1) == 0)
                        scene_run(&t.scene, USEC_PER_MSEC);
                sharer_token(t.sharer, 0, &run);
                ASSERT_OK(sharer_settle(t.sharer,
                                        &run,
                                        i == 0   ? SETTLE_RELEASE
                                        : i == 1 ? SETTLE_NACK
                                                 : SETTLE_REJECT,
                                        i == 1 ? 500 : 0));
        }
        run_take(&t, 10, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 39);
        ASSERT_EQ(t.seen[2], 0);
        ASSERT_EQ(group_find(t.topic->partitions[0].id)->messages[0].delivery, 2);
        ASSERT_EQ(group_find(t.topic->partitions[0].id)->messages[1].n_failures, 1);
        ASSERT_EQ(group_find(t.topic->partitions[0].id)->messages[2].n_rejects, 1);
        ASSERT_EQ(sharer_sums(t.sharer)->n_acked, 39);
        ASSERT_EQ(sharer_sums(t.sharer)->n_given_back, 3);
        ASSERT_EQ(sharer_sums(t.sharer)->n_redelivered, 2);
        run_end(&t);
}

TEST(settling_survives_what_goes_wrong) {
        static const enum node_fault faults[] = {
                FAULT_DROP_BEFORE, FAULT_DROP_AFTER, FAULT_BUSY, FAULT_BUSY_ONE, FAULT_TIMED_OUT,
        };

        for (size_t i = 0; i < ELEMENTSOF(faults); i++)
                for (unsigned at = 1; at < 8; at += 3) {
                        struct run t;

                        run_begin(&t, 6 + at, NULL);
                        world.settle_fault = faults[i];
                        world.settle_fault_at = at;
                        for (unsigned k = 0; k < 20; k++)
                                (void) group_fill(&t.topic->partitions[0], 50, CODEC_NONE);
                        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
                        run_take(&t, 7, SETTLE_ACK, 3 * USEC_PER_SEC);
                        check_acked(&t.topic->partitions[0]);
                        /* Only a connection that ends makes it come again: the member was gone. */
                        if (faults[i] != FAULT_DROP_BEFORE && faults[i] != FAULT_DROP_AFTER)
                                check_seen_once(&t);
                        ASSERT_TRUE(sharer_is_settled(t.sharer));
                        run_end(&t);
                }
}

TEST(what_was_settled_is_said_also_when_its_topic_is_given_up) {
        static const enum node_fault faults[] = { FAULT_DROP_BEFORE, FAULT_DROP_AFTER, FAULT_BUSY };

        for (size_t i = 0; i < ELEMENTSOF(faults); i++) {
                struct sharer_run run;
                struct run t;

                run_begin(&t, 40 + i, NULL);
                world.settle_fault = faults[i];
                world.settle_fault_at = 1;
                (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
                ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
                while (sharer_take(t.sharer, 1) == 0)
                        scene_run(&t.scene, USEC_PER_MSEC);
                sharer_token(t.sharer, 0, &run);
                ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
                ASSERT_OK(sharer_unsubscribe(t.sharer, "t"));
                scene_run(&t.scene, 3 * USEC_PER_SEC);
                ASSERT_TRUE(sharer_is_settled(t.sharer));
                run_end(&t);
        }
}

TEST(leases_are_extended) {
        struct run t;

        run_begin(&t, 7, NULL);
        world.lease_ms = 3000;
        (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        while (sharer_take(t.sharer, 3) == 0)
                scene_run(&t.scene, USEC_PER_MSEC);
        scene_run(&t.scene, 30 * USEC_PER_SEC);
        for (unsigned o = 0; o < SHARER_WINDOW_MIN; o++) /* those that wait here, too */
                ASSERT_GE(group_find(t.topic->partitions[0].id)->messages[o].n_extended, 20);
        run_end(&t);
}

/* Return: how many topics were told of, all for that reason. */
static unsigned told_pauses(struct run *t, const char *expected) {
        const char *topic, *why;
        unsigned n = 0;

        for (; sharer_next_pause(t->sharer, &topic, &why); n++) {
                ASSERT_TRUE(streq(topic, "t") || streq(topic, "wide"));
                ASSERT_STREQ(why, expected);
        }
        return n;
}

TEST(that_the_group_is_paused_is_told_once_until_it_changes) {
        struct run t;

        run_begin(&t, 1, NULL);
        (void) node_topic_add(&t.scene.node, "wide", 4);
        (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        run_take(&t, 100, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 100);
        ASSERT_EQ(told_pauses(&t, ""), 0);

        /* Who waits hears of it with the next answer, who comes at once. */
        world.why_paused = "by a person";
        (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
        run_take(&t, 100, SETTLE_ACK, 2 * LONG_POLL_MS_MAX * USEC_PER_MSEC);
        ASSERT_EQ(told_pauses(&t, "by a person"), 1);
        ASSERT_EQ(run_subscribe(&t, "wide", CONSUMER_FROM_BEGINNING, 0), 1);
        ASSERT_EQ(told_pauses(&t, "by a person"), 1);
        run_take(&t, 100, SETTLE_ACK, 3 * LONG_POLL_MS_MAX * USEC_PER_MSEC);
        ASSERT_EQ(told_pauses(&t, "by a person"), 0);

        /* Nor does it hear it again when it has to join again. */
        LIST_FOREACH(&t.scene.node.conns, c, struct node_conn, link)
                node_conn_free(c);
        run_take(&t, 100, SETTLE_ACK, 3 * LONG_POLL_MS_MAX * USEC_PER_MSEC);
        ASSERT_EQ(told_pauses(&t, "by a person"), 0);

        world.why_paused = "by the breaker";
        run_take(&t, 100, SETTLE_ACK, 3 * LONG_POLL_MS_MAX * USEC_PER_MSEC);
        ASSERT_EQ(told_pauses(&t, "by the breaker"), 2);

        world.why_paused = NULL;
        run_take(&t, 100, SETTLE_ACK, 3 * LONG_POLL_MS_MAX * USEC_PER_MSEC);
        ASSERT_EQ(t.n, 200);
        ASSERT_EQ(told_pauses(&t, ""), 0);
        world.why_paused = "by a person";
        run_take(&t, 100, SETTLE_ACK, 3 * LONG_POLL_MS_MAX * USEC_PER_MSEC);
        ASSERT_OK(sharer_unsubscribe(t.sharer, "wide"));
        ASSERT_EQ(told_pauses(&t, "by a person"), 1);
        run_end(&t);
}

TEST(what_was_lost_is_not_handed_out) {
        struct node_group *g;
        struct run t;

        run_begin(&t, 8, NULL);
        world.lease_ms = 3000;
        (void) group_fill(&t.topic->partitions[0], 16, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        while (sharer_take(t.sharer, 1) == 0)
                scene_run(&t.scene, USEC_PER_MSEC);
        g = group_find(t.topic->partitions[0].id);
        for (unsigned o = 0; o < 16; o++) { /* another member has had them */
                g->messages[o].state = MESSAGE_DONE;
                g->messages[o].delivery = 2;
        }
        g->members[0].n_leased = 0;
        scene_run(&t.scene, 10 * USEC_PER_SEC);
        (void) group_fill(&t.topic->partitions[0], 4, CODEC_NONE);
        run_take(&t, 100, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 4);
        for (unsigned o = 0; o < 20; o++)
                ASSERT_EQ(t.seen[o], o < 16 ? 0 : 1);
        run_end(&t);
}

TEST(a_group_begins_where_it_is_told_to) {
        static const struct {
                enum consumer_from from;
                int64_t value;
                uint64_t n;
        } cases[] = {
                { CONSUMER_FROM_BEGINNING, 0, 100 }, { CONSUMER_FROM_END, 0, 0 },
                { CONSUMER_FROM_OFFSET, 30, 70 },    { CONSUMER_FROM_OFFSET, 1000, 0 },
                { CONSUMER_FROM_LAST, 7, 7 },        { CONSUMER_FROM_LAST, 700, 100 },
                { CONSUMER_FROM_TIME, 1, 50 },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct run t;

                run_begin(&t, 9, NULL);
                (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
                ASSERT_EQ(run_subscribe(&t, "t", cases[i].from, cases[i].value), 1);
                run_take(&t, 100, SETTLE_ACK, 100 * USEC_PER_MSEC);
                ASSERT_EQ(t.n, cases[i].n);
                run_end(&t);
        }
}

/* Who joins anew is told to begin at the end: of what is new to the group nothing is missed all the same. */
TEST(a_partition_that_was_added_is_read_from_its_beginning) {
        static const struct {
                enum consumer_from from;
                int64_t value;
        } cases[] = {
                { CONSUMER_FROM_END, 0 },
                { CONSUMER_FROM_LAST, 1 },
                { CONSUMER_FROM_TIME, 1 },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct node_topic *topic;
                struct run t;

                run_begin(&t, 9, NULL);
                topic = node_topic_add(&t.scene.node, "u", 2);
                for (unsigned k = 0; k < 3; k++)
                        (void) group_fill(&topic->partitions[k], 10, CODEC_NONE);
                ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_END, 0), 1);
                run_take(&t, 100, SETTLE_ACK, 100 * USEC_PER_MSEC);
                ASSERT_EQ(t.n, 0);

                t.sharer = sharer_free(t.sharer);
                topic->n_partitions = 3;
                ASSERT_OK(sharer_new(t.scene.roster, &t.config, &t.sharer));
                ASSERT_EQ(run_subscribe(&t, "u", cases[i].from, cases[i].value), 1);
                run_take(&t, 100, SETTLE_ACK, 100 * USEC_PER_MSEC);
                ASSERT_EQ(t.n, 10);

                /* Deleted meanwhile, and made anew by us, it begins where it was told to. */
                if (cases[i].from == CONSUMER_FROM_END) {
                        const unsigned n_join = world.n_join;

                        groups_end();
                        world.n_groups = 0;
                        run_take(&t, 100, SETTLE_ACK, 5 * USEC_PER_SEC);
                        ASSERT_GT(world.n_join, n_join);
                        ASSERT_EQ(t.n, 10);
                }
                run_end(&t);
        }
}

TEST(topics_that_are_not_there) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;

        run_begin(&t, 10, NULL);
        ASSERT_ERROR(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), ENOENT);
        ASSERT_ERROR(sharer_subscription_result(t.sharer, "u"), ENOENT);
        ASSERT_ERROR(run_subscribe(&t, "a b", CONSUMER_FROM_BEGINNING, 0), EINVAL);
        world.refusal = DRMQ_ERROR_OTHER_MODE;
        ASSERT_ERROR(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), EBUSY);
        world.refusal = 0;
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        ASSERT_ERROR(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), EEXIST);
        run_end(&t);

        config.wait_for_topic = true;
        config.timeout_usec = USEC_PER_SEC;
        run_begin(&t, 10, &config);
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 0);
        t.scene.node.is_cut_off = true; /* an outage is no failure then */
        run_take(&t, 100, SETTLE_ACK, 10 * USEC_PER_SEC);
        t.scene.node.is_cut_off = false;
        t.topic = node_topic_add(&t.scene.node, "u", 2);
        (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
        run_take(&t, 100, SETTLE_ACK, 3 * USEC_PER_SEC);
        ASSERT_EQ(t.n, 10);
        run_end(&t);
}

TEST(a_topic_that_came_late_is_waited_for_though_joining_takes_long) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;

        config.wait_for_topic = true;
        config.timeout_usec = USEC_PER_SEC;
        run_begin(&t, 10, &config);
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 0);
        world.refusal = DRMQ_ERROR_BUSY;
        t.topic = node_topic_add(&t.scene.node, "u", 2);
        (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
        run_take(&t, 100, SETTLE_ACK, 10 * USEC_PER_SEC);
        ASSERT_EQ(t.n, 0);
        world.refusal = 0;
        run_take(&t, 100, SETTLE_ACK, 3 * USEC_PER_SEC);
        ASSERT_EQ(t.n, 10);
        run_end(&t);
}

TEST(a_late_topic_that_is_made_anew_before_it_is_joined_is_waited_for) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;

        config.wait_for_topic = true;
        config.timeout_usec = USEC_PER_SEC;
        run_begin(&t, 10, &config);
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 0);
        world.refusal = DRMQ_ERROR_BUSY;
        (void) node_topic_add(&t.scene.node, "u", 2);
        run_take(&t, 100, SETTLE_ACK, 3 * USEC_PER_SEC);
        node_topic_remove(&t.scene.node, "u");
        t.topic = node_topic_add(&t.scene.node, "u", 2);
        (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
        run_take(&t, 100, SETTLE_ACK, 3 * USEC_PER_SEC);
        world.refusal = 0;
        run_take(&t, 100, SETTLE_ACK, 3 * USEC_PER_SEC);
        ASSERT_EQ(t.n, 10);
        run_end(&t);
}

TEST(many_topics_later_ones_and_later_partitions) {
        struct node_topic *other;
        struct run t;

        run_begin(&t, 11, NULL);
        other = node_topic_add(&t.scene.node, "u", 2);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        run_take(&t, 10, SETTLE_ACK, USEC_PER_SEC); /* a long poll is under way */
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 1);
        (void) group_fill(&other->partitions[1], 10, CODEC_NONE);
        run_take(&t, 10, SETTLE_ACK, 20 * USEC_PER_MSEC);
        ASSERT_EQ(t.n, 10);

        (void) group_fill(&other->partitions[2], 10, CODEC_NONE);
        other->n_partitions = 3;
        run_take(&t, 10, SETTLE_ACK, 2 * CONSUMER_METADATA_USEC);
        ASSERT_EQ(t.n, 20);

        ASSERT_OK(sharer_unsubscribe(t.sharer, "u"));
        (void) group_fill(&other->partitions[0], 10, CODEC_NONE);
        (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
        run_take(&t, 10, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 30);
        check_seen_once(&t);
        run_end(&t);
}

TEST(a_topic_that_is_deleted_is_told_once) {
        int r = 0;
        struct run t;

        run_begin(&t, 12, NULL);
        (void) node_topic_add(&t.scene.node, "u", 1);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 1);
        node_topic_remove(&t.scene.node, "u");
        for (unsigned i = 0; i < 70 && r == 0; i++) {
                scene_run(&t.scene, USEC_PER_SEC);
                r = sharer_take(t.sharer, 1);
        }
        ASSERT_ERROR(r, ENOENT);
        ASSERT_STREQ(sharer_error(t.sharer), "topic \"u\": it was deleted");
        (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
        run_take(&t, 10, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 10);
        run_end(&t);
}

TEST(a_topic_that_is_deleted_is_told_though_another_has_messages) {
        struct sharer_run run;
        unsigned n = 0;
        struct run t;
        int r = 1;

        run_begin(&t, 12, NULL);
        (void) node_topic_add(&t.scene.node, "u", 1);
        (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 1);
        node_topic_remove(&t.scene.node, "u");
        for (; n < 70; n++) {
                scene_run(&t.scene, USEC_PER_SEC);
                r = sharer_take(t.sharer, 1);
                if (r < 0)
                        break;
                ASSERT_EQ(r, 1);
                sharer_token(t.sharer, 0, &run);
                ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
        }
        ASSERT_ERROR(r, ENOENT);
        ASSERT_STREQ(sharer_error(t.sharer), "topic \"u\": it was deleted");
        /* Who waits for the loop then is not kept. */
        ASSERT_TRUE(sim_world_step(t.scene.world, sim_world_now(t.scene.world)));
        run_take(&t, 10, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 100 - n);
        run_end(&t);
}

TEST(who_stops_keeps_what_was_handed_out) {
        struct sharer_run runs[8];
        struct node_group *g;
        struct run t;
        int n;

        run_begin(&t, 14, NULL);
        (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        while ((n = sharer_take(t.sharer, ELEMENTSOF(runs))) == 0)
                scene_run(&t.scene, USEC_PER_MSEC);
        ASSERT_EQ((size_t) n, ELEMENTSOF(runs));
        for (size_t i = 0; i < ELEMENTSOF(runs); i++)
                sharer_token(t.sharer, i, &runs[i]);

        sharer_stop(t.sharer);
        scene_run(&t.scene, 20 * USEC_PER_SEC);
        ASSERT_EQ(sharer_take(t.sharer, 100), 0);
        g = group_find(t.topic->partitions[0].id);
        for (unsigned o = 0; o < 100; o++) {
                ASSERT_EQ(g->messages[o].state == MESSAGE_LEASED, o < ELEMENTSOF(runs));
                ASSERT_EQ(g->messages[o].n_failures, 0);
        }
        for (size_t i = 0; i < ELEMENTSOF(runs); i++)
                ASSERT_OK(sharer_settle(t.sharer, &runs[i], SETTLE_ACK, 0));
        scene_run(&t.scene, USEC_PER_SEC);
        ASSERT_TRUE(sharer_is_settled(t.sharer));
        for (unsigned o = 0; o < ELEMENTSOF(runs); o++)
                ASSERT_EQ(g->messages[o].n_acks, 1);
        ASSERT_EQ(sharer_sums(t.sharer)->n_stale, 0);
        run_end(&t);
}

TEST(who_leaves_gives_back) {
        struct node_group *g;
        struct run t;

        run_begin(&t, 13, NULL);
        (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        while (sharer_take(t.sharer, 8) == 0)
                scene_run(&t.scene, USEC_PER_MSEC);
        for (size_t i = 0; i < 4; i++) {
                struct sharer_run run;

                sharer_token(t.sharer, i, &run);
                ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
        }
        sharer_leave(t.sharer);
        for (unsigned i = 0; !sharer_has_left(t.sharer); i++) {
                ASSERT_LT(i, 1000);
                scene_run(&t.scene, USEC_PER_MSEC);
        }
        g = group_find(t.topic->partitions[0].id);
        for (unsigned o = 0; o < 16; o++) {
                ASSERT_EQ(g->messages[o].state, o < 4 ? MESSAGE_DONE : MESSAGE_WAITING);
                ASSERT_EQ(g->messages[o].n_failures, 0);
        }
        ASSERT_EQ(world.n_leave, 1);

        /* Who only goes says so too, and what he had settled is heard. */
        t.sharer = sharer_free(t.sharer);
        ASSERT_OK(sharer_new(t.scene.roster, &t.config, &t.sharer));
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        while (sharer_take(t.sharer, 1) == 0)
                scene_run(&t.scene, USEC_PER_MSEC);
        {
                struct sharer_run run;

                sharer_token(t.sharer, 0, &run);
                ASSERT_EQ(run.first_offset, 4);
                ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
        }
        t.sharer = sharer_free(t.sharer);
        scene_run(&t.scene, 100 * USEC_PER_MSEC);
        ASSERT_EQ(world.n_leave, 2);
        ASSERT_EQ(g->messages[4].state, MESSAGE_DONE);
        ASSERT_EQ(g->messages[5].state, MESSAGE_WAITING);
        ASSERT_EQ(g->messages[5].n_failures, 0);
        run_end(&t);
}

/* Whatever is on its way to him when he leaves. */
TEST(who_leaves_his_leases_to_others_gives_back_the_rest) {
        for (usec_t usec = 0; usec < 5 * USEC_PER_MSEC; usec += 100) {
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                struct node_group *g;
                struct run t;
                int n;

                config.keeps_leases = true;
                run_begin(&t, 21 + usec, &config);
                (void) group_fill(&t.topic->partitions[0], 100, CODEC_NONE);
                ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
                while ((n = sharer_take(t.sharer, 12)) == 0)
                        scene_run(&t.scene, USEC_PER_MSEC);
                ASSERT_EQ(n, 12);
                for (size_t i = 0; i < 8; i++) {
                        struct sharer_run run;

                        sharer_token(t.sharer, i, &run);
                        ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
                }
                scene_run(&t.scene, usec);
                sharer_leave(t.sharer);
                for (unsigned i = 0; !sharer_has_left(t.sharer); i++) {
                        ASSERT_LT(i, 1000);
                        scene_run(&t.scene, USEC_PER_MSEC);
                }
                t.sharer = sharer_free(t.sharer);
                scene_run(&t.scene, USEC_PER_SEC);

                g = group_find(t.topic->partitions[0].id);
                for (unsigned o = 0; o < 100; o++) {
                        ASSERT_EQ(g->messages[o].state == MESSAGE_DONE, o < 8);
                        ASSERT_EQ(g->messages[o].state == MESSAGE_LEASED, o >= 8 && o < 12);
                        ASSERT_EQ(g->messages[o].n_failures, 0);
                }
                run_end(&t);
        }
}

TEST(who_goes_while_he_joins_is_no_member) {
        for (usec_t usec = 0; usec < 8 * USEC_PER_MSEC; usec += 100)
                for (unsigned how = 0; how < 2; how++) {
                        struct node_group *g;
                        struct run t;

                        run_begin(&t, 15, NULL);
                        ASSERT_OK(sharer_subscribe(t.sharer, "t", CONSUMER_FROM_BEGINNING, 0));
                        scene_run(&t.scene, usec);
                        if (how == 0)
                                ASSERT_OK(sharer_unsubscribe(t.sharer, "t"));
                        else
                                sharer_leave(t.sharer);
                        scene_run(&t.scene, 100 * USEC_PER_MSEC);
                        ASSERT_TRUE(how == 0 || sharer_has_left(t.sharer));
                        g = group_find(t.topic->partitions[0].id);
                        if (g)
                                ASSERT_EQ(g->members[0].id, 0);
                        run_end(&t);
                }
}

static void lie_of_a_refused_join(struct node_said *said) {
        static Drmq__Proto__ErrorResponse m = DRMQ__PROTO__ERROR_RESPONSE__INIT;
        static Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;

        if (said->type != FRAME_GROUP_JOIN)
                return;
        error.code = DRMQ_ERROR_INVALID_ARGUMENT;
        m.error = &error;
        said->type = FRAME_ERROR;
        said->message = &m;
}

TEST(who_goes_while_his_join_is_refused_has_left) {
        for (usec_t usec = 0; usec < 8 * USEC_PER_MSEC; usec += 100) {
                struct run t;

                run_begin(&t, 15, NULL);
                t.scene.node.lie = lie_of_a_refused_join;
                ASSERT_OK(sharer_subscribe(t.sharer, "t", CONSUMER_FROM_BEGINNING, 0));
                scene_run(&t.scene, usec);
                sharer_leave(t.sharer);
                scene_run(&t.scene, 100 * USEC_PER_MSEC);
                ASSERT_TRUE(sharer_has_left(t.sharer));
                run_end(&t);
        }
}

/* Offsets without messages: nobody can settle them but who was given them. */
static void fill_empty(struct node_partition *p, int n) {
        uint8_t data[BATCH_HEADER_BYTES] = { 0 };
        struct batch_header *h = (void *) data;

        h->magic = BATCH_MAGIC;
        h->length = be32_of(BATCH_HEADER_BYTES - BATCH_LENGTH_FROM);
        h->last_offset_delta = be32_of((uint32_t) n - 1);
        h->producer_id = be64_of(UINT64_MAX);
        h->crc = be32_of(
                crc32c(0, data + BATCH_CHECKED_FROM, BATCH_HEADER_BYTES - BATCH_CHECKED_FROM));
        (void) node_append(p, data, sizeof(data));
}

TEST(a_batch_without_messages_is_passed_over) {
        struct run t;

        run_begin(&t, 24, NULL);
        fill_empty(&t.topic->partitions[0], 5);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        run_take(&t, 100, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 0);
        ASSERT_FALSE(sharer_is_ready(t.sharer)); /* else who waits for it never rests */
        (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
        run_take(&t, 100, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 10);
        check_acked(&t.topic->partitions[0]);
        run_end(&t);
}

/* A lease that cannot be extended now is not to be extended more often for that later. */
TEST(an_outage_leaves_no_heap_of_extensions) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;
        int n;

        config.window = 2000;
        run_begin(&t, 23, &config);
        world.lease_ms = 1000;
        (void) group_fill(&t.topic->partitions[0], config.window, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        while ((n = sharer_take(t.sharer, config.window)) == 0)
                scene_run(&t.scene, USEC_PER_MSEC);
        ASSERT_EQ(n, (int) config.window);
        for (size_t i = 0; i < config.window; i += 2) {
                struct sharer_run run;

                sharer_token(t.sharer, i, &run);
                ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
        }
        scene_run(&t.scene, 100 * USEC_PER_MSEC);
        ASSERT_TRUE(sharer_is_settled(t.sharer));

        sim_port_unlisten(sim_process_port(t.scene.node.process));
        ASSERT_GT(sim_port_break(sim_process_port(t.scene.process)), 0);
        scene_run(&t.scene, 60 * USEC_PER_SEC);
        ASSERT_FALSE(sharer_is_full(t.sharer));
        ASSERT_TRUE(sharer_is_settled(t.sharer));

        node_listen(&t.scene.node);
        run_take(&t, 100, SETTLE_ACK, 5 * USEC_PER_SEC);
        check_acked(&t.topic->partitions[0]);
        run_end(&t);
}

TEST(buffers_are_bounded) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;

        config.window = 10000;
        config.buffer_bytes = 20000;
        run_begin(&t, 14, &config);
        world.n_messages_max = 100;
        for (unsigned i = 0; i < 200; i++)
                (void) group_fill(&t.topic->partitions[0], 50, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        scene_run(&t.scene, USEC_PER_SEC);
        ASSERT_LT(world.n_fetch, 20);
        run_take(&t, 100, SETTLE_ACK, USEC_PER_SEC);
        check_seen_once(&t);
        check_acked(&t.topic->partitions[0]);
        run_end(&t);
}

TEST(a_lack_of_memory_loses_nothing, .timeout_sec = 120) {
        /* What fails is whatever comes n-th of the sharer's own calls. */
        for (unsigned n = 1; n < 60; n++) {
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                uint64_t n_taken = 0;
                struct run t;

                config.auto_ack = true;
                run_begin(&t, n, &config);
                for (unsigned i = 0; i < 10; i++)
                        (void) group_fill(&t.topic->partitions[0], 30, CODEC_ZSTD);
                ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
                scene_run(&t.scene, USEC_PER_SEC);
                (void) mem_fail_at(n);
                for (unsigned i = 0; i < 10; i++) {
                        int r = sharer_take(t.sharer, 3);

                        ASSERT_TRUE(r >= 0 || r == -ENOMEM);
                        n_taken += r > 0 ? (uint64_t) r : 0;
                }
                (void) mem_fail_at(0);
                run_take(&t, 17, 0, USEC_PER_SEC);
                ASSERT_EQ(t.n + n_taken, 300);
                check_acked(&t.topic->partitions[0]);
                run_end(&t);
        }
}

static bool has_delivered;

static void note_delivery(struct node_said *said) {
        const Drmq__Proto__GroupFetchResponse *m = said->message;

        if (said->type == FRAME_GROUP_FETCH && m->n_delivery > 0)
                has_delivered = true;
}

/* It would be extended for ever, and nobody would get it. */
TEST(without_memory_nothing_is_held_that_is_not_handed_out, .timeout_sec = 120) {
        for (unsigned n = 1; n < 60; n++) {
                enum { N = 32 };
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                uint32_t n_extended[N];
                struct node_group *g;
                struct run t;

                config.auto_ack = true;
                run_begin(&t, n, &config);
                world.lease_ms = 1000;
                ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
                g = group_find(t.topic->partitions[0].id);
                for (unsigned o = 1; o < N; o += 2) /* what is delivered is in pieces */
                        g->messages[o].state = MESSAGE_DONE;
                has_delivered = false;
                t.scene.node.lie = note_delivery;
                (void) group_fill(&t.topic->partitions[0], N, CODEC_NONE);
                while (!has_delivered)
                        scene_run(&t.scene, 10);

                (void) mem_fail_at(n);
                while (!sharer_is_ready(t.sharer))
                        scene_run(&t.scene, 10);
                (void) mem_fail_at(0);
                for (unsigned i = 0; i < 1000; i++) {
                        int r = sharer_take(t.sharer, N);

                        ASSERT_TRUE(r >= 0 || r == -ENOMEM);
                        scene_run(&t.scene, USEC_PER_MSEC);
                }
                for (unsigned o = 0; o < N; o++)
                        n_extended[o] = g->messages[o].n_extended;
                scene_run(&t.scene, 5 * USEC_PER_SEC);
                for (unsigned o = 0; o < N; o++)
                        ASSERT_EQ(g->messages[o].n_extended, n_extended[o]);
                run_end(&t);
        }
}

/* ---- Lies, in frames that are whole ---- */

static void lie_order(struct node_said *said) {
        Drmq__Proto__GroupFetchResponse *m = said->message;

        if (said->type == FRAME_GROUP_FETCH && m->n_delivery > 0)
                m->delivery[0]->last_offset = m->delivery[0]->first_offset - 1;
}

static void lie_delivery(struct node_said *said) {
        Drmq__Proto__GroupFetchResponse *m = said->message;

        if (said->type == FRAME_GROUP_FETCH && m->n_delivery > 0)
                m->delivery[0]->delivery = 0;
}

static void lie_offset(struct node_said *said) {
        Drmq__Proto__GroupFetchResponse *m = said->message;

        if (said->type == FRAME_GROUP_FETCH && m->n_delivery > 0)
                m->delivery[0]->last_offset = UINT64_MAX;
}

static void lie_table(struct node_said *said) {
        if (said->type == FRAME_GROUP_FETCH && said->table_bytes > 0)
                said->table_bytes--;
}

static void lie_body(struct node_said *said) {
        if (said->type == FRAME_GROUP_FETCH)
                said->n_body = 0;
}

static void lie_results(struct node_said *said) {
        if (said->type == FRAME_GROUP_SETTLE)
                said->table_bytes = 0;
}

TEST(answers_without_sense_are_told_and_not_believed) {
        static void (*const lies[])(struct node_said * said) = {
                lie_order, lie_delivery, lie_offset, lie_table, lie_body, lie_results,
        };

        for (size_t i = 0; i < ELEMENTSOF(lies); i++) {
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                struct run t;
                int r = 0;

                config.auto_ack = true;
                run_begin(&t, 16, &config);
                (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
                ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
                t.scene.node.lie = lies[i];
                (void) group_fill(&t.topic->partitions[0], 10, CODEC_NONE);
                for (unsigned k = 0; k < 1000 && r >= 0; k++) {
                        scene_run(&t.scene, USEC_PER_MSEC);
                        r = sharer_take(t.sharer, 100);
                }
                ASSERT_ERROR(r, EPROTO);
                ASSERT_NOT_NULL(strstr(sharer_error(t.sharer), "invalid response"));

                /* It goes on when the truth is told again. */
                t.scene.node.lie = NULL;
                (void) group_fill(&t.topic->partitions[0], 5, CODEC_NONE);
                run_take(&t, 100, 0, USEC_PER_SEC);
                ASSERT_GE(t.n, 5);
                run_end(&t);
        }
}

/* ---- A cluster ---- */

TEST(a_topic_made_anew_is_shared_whoever_is_asked) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct cluster_scene s;
        struct sharer *sharer;

        cluster_begin(&s, 1, 1); /* node 3 is asked, which does not lead */
        groups_begin(s.nodes, NODES_MAX);
        (void) node_topic_add(&s.nodes[0], "t", 2);
        config.group = "g";
        ASSERT_OK(sharer_new(s.roster, &config, &sharer));
        s.nodes[2].lie = node_lie_of_other_partitions;
        ASSERT_OK(sharer_subscribe(sharer, "t", CONSUMER_FROM_BEGINNING, 0));
        cluster_run(&s, USEC_PER_SEC);
        ASSERT_EQ(sharer_subscription_result(sharer, "t"), 1);
        sharer = sharer_free(sharer);
        cluster_end(&s);
        groups_end();
}

/* By that others know whether the rest was added later. */
TEST(a_new_group_is_on_the_first_partition_last) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct cluster_scene s;
        struct node_topic *topic;
        struct sharer *sharer;

        cluster_begin(&s, 1, NODES_MAX);
        groups_begin(s.nodes, NODES_MAX);
        topic = node_topic_add(&s.nodes[0], "t", 3);
        topic->partitions[1].shard = 2;
        world.busy_shard = 2;
        config.group = "g";
        ASSERT_OK(sharer_new(s.roster, &config, &sharer));
        ASSERT_OK(sharer_subscribe(sharer, "t", CONSUMER_FROM_END, 0));
        cluster_run(&s, USEC_PER_SEC);
        ASSERT_ERROR(sharer_subscription_result(sharer, "t"), EINPROGRESS);
        ASSERT_NULL(group_find(topic->partitions[0].id));
        ASSERT_NOT_NULL(group_find(topic->partitions[2].id));

        world.busy_shard = 0;
        cluster_run(&s, USEC_PER_SEC);
        ASSERT_EQ(sharer_subscription_result(sharer, "t"), 1);
        ASSERT_NOT_NULL(group_find(topic->partitions[0].id));
        sharer = sharer_free(sharer);
        cluster_end(&s);
        groups_end();
}

TEST(a_topic_that_is_read_alone_on_one_shard_is_shared_on_none) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct cluster_scene s;
        struct node_topic *topic;
        struct sharer *sharer;

        cluster_begin(&s, 1, NODES_MAX);
        groups_begin(s.nodes, NODES_MAX);
        topic = node_topic_add(&s.nodes[0], "t", 2);
        topic->partitions[1].shard = 2;
        topic->partitions[1].has_position = true;
        config.group = "g";
        ASSERT_OK(sharer_new(s.roster, &config, &sharer));
        ASSERT_OK(sharer_subscribe(sharer, "t", CONSUMER_FROM_BEGINNING, 0));
        cluster_run(&s, USEC_PER_SEC);
        ASSERT_ERROR(sharer_subscription_result(sharer, "t"), EBUSY);
        ASSERT_EQ(world.n_groups, 0);
        sharer = sharer_free(sharer);
        cluster_end(&s);
        groups_end();
}

TEST(a_node_that_lags_takes_no_partition_from_a_member) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct cluster_scene s;
        struct sharer *sharer;

        cluster_begin(&s, 1, 1); /* node 3 is asked, which does not lead */
        groups_begin(s.nodes, NODES_MAX);
        (void) node_topic_add(&s.nodes[0], "t", 2);
        config.group = "g";
        ASSERT_OK(sharer_new(s.roster, &config, &sharer));
        ASSERT_OK(sharer_subscribe(sharer, "t", CONSUMER_FROM_BEGINNING, 0));
        cluster_run(&s, USEC_PER_SEC);
        ASSERT_EQ(sharer_subscription_result(sharer, "t"), 1);

        s.nodes[2].lie = node_lie_of_fewer_partitions;
        cluster_run(&s, 2 * CONSUMER_METADATA_USEC);
        ASSERT_OK(sharer_take(sharer, 1));
        ASSERT_EQ(sharer_subscription_result(sharer, "t"), 1);
        sharer = sharer_free(sharer);
        cluster_end(&s);
        groups_end();
}

TEST(a_change_of_leader_brings_nothing_twice) {
        for (unsigned seed = 0; seed < 20; seed++) {
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                struct cluster_scene s;
                struct node_topic *topic;
                struct sharer *sharer;
                uint8_t seen[4000] = { 0 };
                unsigned n = 0, n_quiet = 0;

                cluster_begin(&s, 100 + seed, NODES_MAX);
                groups_begin(s.nodes, NODES_MAX);
                topic = node_topic_add(&s.nodes[0], "t", 1);
                for (unsigned i = 0; i < 40; i++)
                        (void) group_fill(&topic->partitions[0], 100, CODEC_NONE);
                config.group = "g";
                ASSERT_OK(sharer_new(s.roster, &config, &sharer));
                ASSERT_OK(sharer_subscribe(sharer, "t", CONSUMER_FROM_BEGINNING, 0));
                sharer_subscription_tell(sharer, "t");

                for (unsigned round = 0; n_quiet < 3000; round++) {
                        int k = sharer_take(sharer, 1 + round % 40);

                        ASSERT_OK(k);
                        for (int i = 0; i < k; i++) {
                                struct sharer_run run;

                                sharer_token(sharer, (size_t) i, &run);
                                ASSERT_EQ(run.delivery, 1);
                                ASSERT_EQ(seen[run.first_offset], 0);
                                seen[run.first_offset]++;
                                ASSERT_OK(sharer_settle(sharer, &run, SETTLE_ACK, 0));
                        }
                        n += (unsigned) k;
                        n_quiet = k > 0 ? 0 : n_quiet + 1;
                        cluster_run(&s, 300);
                        if (round == 20 + seed * 3 || round == 60 + seed * 5) {
                                cluster_elect(&s, 1, round < 60 ? 2 : 3, round < 60 ? 2 : 3);
                                groups_on_leader();
                        }
                }
                ASSERT_EQ(n, 4000);
                check_acked(&topic->partitions[0]);
                ASSERT_EQ(sharer_sums(sharer)->n_stale, 0);
                sharer = sharer_free(sharer);
                cluster_end(&s);
                groups_end();
        }
}

/* It joins there with the topic, or is about to. */
TEST(what_was_settled_before_a_topic_is_given_up_counts_whoever_leads) {
        for (usec_t usec = 0; usec < 10 * USEC_PER_MSEC; usec += 250) {
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                struct cluster_scene s;
                struct node_topic *topic;
                struct sharer *sharer;
                struct sharer_run run;

                cluster_begin(&s, 300 + usec, NODES_MAX);
                groups_begin(s.nodes, NODES_MAX);
                topic = node_topic_add(&s.nodes[0], "t", 1);
                (void) group_fill(&topic->partitions[0], 10, CODEC_NONE);
                config.group = "g";
                ASSERT_OK(sharer_new(s.roster, &config, &sharer));
                ASSERT_OK(sharer_subscribe(sharer, "t", CONSUMER_FROM_BEGINNING, 0));
                while (sharer_take(sharer, 1) == 0)
                        cluster_run(&s, USEC_PER_MSEC);
                sharer_token(sharer, 0, &run);

                cluster_elect(&s, 1, 2, 2);
                groups_on_leader();
                cluster_run(&s, usec);
                ASSERT_OK(sharer_settle(sharer, &run, SETTLE_ACK, 0));
                ASSERT_OK(sharer_unsubscribe(sharer, "t"));
                cluster_run(&s, 3 * USEC_PER_SEC);
                ASSERT_TRUE(sharer_is_settled(sharer));
                ASSERT_EQ(sharer_sums(sharer)->n_stale, 0);
                ASSERT_EQ(sharer_sums(sharer)->n_acked, 1);
                sharer = sharer_free(sharer);
                cluster_end(&s);
                groups_end();
        }
}

/* Leaders change, fall silent, refuse and drop what is settled, before or after they have taken it. */
TEST(whatever_leaders_do_all_is_acknowledged, .timeout_sec = 120) {
        static const enum node_fault faults[] = {
                FAULT_DROP_BEFORE, FAULT_DROP_AFTER, FAULT_BUSY, FAULT_BUSY_ONE, FAULT_TIMED_OUT,
        };

        for (uint64_t seed = 1; seed <= 12; seed++) {
                struct sharer_config config = SHARER_CONFIG_DEFAULT;
                unsigned leader = 0, paused = 0, n_quiet = 0;
                uint64_t term = 1;
                struct cluster_scene s;
                struct node_topic *topic;
                struct sharer *sharer;

                cluster_begin(&s, seed, 1 + seed % 3);
                groups_begin(s.nodes, NODES_MAX);
                topic = node_topic_add(&s.nodes[0], "t", 2);
                for (unsigned i = 0; i < 60; i++)
                        (void) group_fill(&topic->partitions[i % 2], 50, CODEC_NONE);
                config.group = "g";
                config.auto_ack = seed % 2;
                ASSERT_OK(sharer_new(s.roster, &config, &sharer));
                ASSERT_OK(sharer_subscribe(sharer, "t", CONSUMER_FROM_BEGINNING, 0));
                sharer_subscription_tell(sharer, "t");

                for (unsigned round = 0; n_quiet < 100; round++) {
                        uint64_t chance = io_random_u64(s.io);
                        int n = sharer_take(sharer, 1 + chance % 70);

                        ASSERT_OK(n);
                        for (int i = 0; i < n && !config.auto_ack; i++) {
                                struct sharer_run run;

                                sharer_token(sharer, (size_t) i, &run);
                                ASSERT_OK(sharer_settle(sharer, &run, SETTLE_ACK, 0));
                        }
                        if (round >= 400) {
                                node_pause(&s.nodes[paused], false);
                                world.settle_fault_at = 0;
                                n_quiet = n > 0 ? 0 : n_quiet + 1;
                                cluster_run(&s, 100 * USEC_PER_MSEC);
                                continue;
                        }
                        cluster_run(&s, chance >> 32 & (chance >> 52 & 31 ? 1023 : 0x7ffff));
                        world.settle_fault = faults[(chance >> 8) % ELEMENTSOF(faults)];
                        world.n_faults = 1 + (chance >> 16) % 3;
                        if ((chance >> 20) % 8 == 0)
                                world.settle_fault_at = world.n_settle + 1;
                        if ((chance >> 24) % 32 == 0) {
                                node_pause(&s.nodes[paused], false);
                                /* What had come to it is refused, before it may lead again. */
                                cluster_run(&s, 5 * USEC_PER_MSEC);
                                paused = leader;
                                if (chance >> 48 & 1)
                                        node_pause(&s.nodes[leader], true);
                                leader = (leader + 1 + (chance >> 49 & 1)) % NODES_MAX;
                                cluster_elect(&s, 1, leader + 1, ++term);
                                groups_on_leader();
                        }
                }
                check_acked(&topic->partitions[0]);
                check_acked(&topic->partitions[1]);
                ASSERT_TRUE(sharer_is_settled(sharer));
                sharer = sharer_free(sharer);
                cluster_end(&s);
                groups_end();
        }
}

TEST(who_was_full_fetches_again_when_the_topic_that_filled_it_has_gone) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct node_topic *u;
        struct run t;

        config.window = 10000;
        config.buffer_bytes = 20000;
        run_begin(&t, 50, &config);
        u = node_topic_add(&t.scene.node, "u", 1);
        for (unsigned i = 0; i < 200; i++)
                (void) group_fill(&t.topic->partitions[0], 50, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 1);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        scene_run(&t.scene, 10 * USEC_PER_SEC);
        ASSERT_OK(sharer_unsubscribe(t.sharer, "t"));
        (void) group_fill(&u->partitions[0], 100, CODEC_NONE);
        run_take(&t, 100, SETTLE_ACK, USEC_PER_SEC);
        ASSERT_EQ(t.n, 100);
        check_acked(&u->partitions[0]);
        run_end(&t);
}

TEST(a_backlog_keeps_no_other_topic_waiting) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct node_topic *u;
        struct run t;

        config.window = 10000;
        config.buffer_bytes = 20000;
        run_begin(&t, 51, &config);
        world.n_messages_max = 50; /* fewer than a window */
        u = node_topic_add(&t.scene.node, "u", 1);
        for (unsigned i = 0; i < 200; i++) {
                (void) group_fill(&t.topic->partitions[0], 50, CODEC_NONE);
                (void) group_fill(&u->partitions[0], 50, CODEC_NONE);
        }
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        ASSERT_EQ(run_subscribe(&t, "u", CONSUMER_FROM_BEGINNING, 0), 1);
        scene_run(&t.scene, USEC_PER_SEC); /* full: from now on one fetch asks for both */
        while (t.n < 4000) {
                struct sharer_run run;
                int n = sharer_take(t.sharer, 50);

                ASSERT_OK(n);
                for (int i = 0; i < n; i++) {
                        sharer_token(t.sharer, (size_t) i, &run);
                        ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
                }
                t.n += (uint64_t) n;
                scene_run(&t.scene, USEC_PER_MSEC);
        }
        for (unsigned o = 0; o < 1500; o++) {
                ASSERT_TRUE(group_find(t.topic->partitions[0].id)->messages[o].was_sent);
                ASSERT_TRUE(group_find(u->partitions[0].id)->messages[o].was_sent);
        }
        run_end(&t);
}

/* Takes a window of 100 and settles each message by itself, after @work_usec. Returns how often it pushed. */
static unsigned settle_paced(struct run *t, enum settle_kind kind, usec_t work_usec) {
        unsigned n_pushed = 0;
        bool is_pushed = false;

        scene_run(&t->scene, 100 * USEC_PER_MSEC);
        ASSERT_EQ(sharer_take(t->sharer, 100), 100);
        for (size_t i = 0; i < 100; i++) {
                struct sharer_run run;

                if (work_usec > 0)
                        scene_run(&t->scene, work_usec);
                sharer_token(t->sharer, i, &run);
                ASSERT_OK(sharer_settle(t->sharer, &run, kind, 0));
                is_pushed = sharer_push_paced(t->sharer);
                n_pushed += is_pushed;
        }
        ASSERT_TRUE(is_pushed);
        return n_pushed;
}

TEST(only_a_fast_member_collects_its_acknowledgements) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct sharer_run run;
        unsigned n_settle;
        struct run t;

        config.window = 100;
        run_begin(&t, 52, &config);
        (void) group_fill(&t.topic->partitions[0], 1000, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);

        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 2 * SHARER_PACE_USEC), 100);
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 0), SHARER_PACE_MESSAGES);
        scene_run(&t.scene, 100 * USEC_PER_MSEC);
        n_settle = world.n_settle;
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 0), 1);
        scene_run(&t.scene, 100 * USEC_PER_MSEC);
        ASSERT_EQ(world.n_settle, n_settle + 1);

        /* Other outcomes, and redelivered messages, are never held back. */
        ASSERT_EQ(settle_paced(&t, SETTLE_RELEASE, 0), 100);
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 0), 100);

        /* Slow messages end it. */
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 0), 1);
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, SHARER_HOLD_USEC), 100);
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 0), SHARER_PACE_MESSAGES);

        /* The next take sends what was held back. */
        scene_run(&t.scene, 100 * USEC_PER_MSEC);
        ASSERT_EQ(sharer_take(t.sharer, 2), 2);
        sharer_token(t.sharer, 0, &run);
        ASSERT_OK(sharer_settle(t.sharer, &run, SETTLE_ACK, 0));
        ASSERT_FALSE(sharer_push_paced(t.sharer));
        ASSERT_FALSE(sharer_is_pushed(t.sharer));
        ASSERT_EQ(sharer_take(t.sharer, 2), 2);
        ASSERT_TRUE(sharer_is_pushed(t.sharer));
        run_end(&t);
}

TEST(a_member_that_allows_one_attempt_collects_no_acknowledgements) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct run t;

        config.window = 100;
        config.tries = 1;
        run_begin(&t, 52, &config);
        (void) group_fill(&t.topic->partitions[0], 200, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 0), 100);
        ASSERT_EQ(settle_paced(&t, SETTLE_ACK, 0), 100);
        run_end(&t);
}

TEST(offsets_before_an_excerpt_are_not_taken_for_gaps) {
        struct run t;

        run_begin(&t, 53, NULL);
        world.adds_excerpts = true;
        (void) group_fill(&t.topic->partitions[0], 500, CODEC_NONE);
        ASSERT_EQ(run_subscribe(&t, "t", CONSUMER_FROM_BEGINNING, 0), 1);
        run_take(&t, 100, SETTLE_ACK, 100 * USEC_PER_MSEC);
        check_seen_once(&t);
        check_acked(&t.topic->partitions[0]);
        run_end(&t);
}
