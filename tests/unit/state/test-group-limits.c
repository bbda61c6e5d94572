/* SPDX-License-Identifier: Apache-2.0 */

/* Rates, concurrency and imposed settings of lease groups. Every entry is also applied to a state that was
 * just restored from a checkpoint, which must end up equal. */

#include "state/state.h"

#include "base/bug.h"
#include "base/random.h"
#include "state/groups/timer-clock.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_PARTITIONS 4u
#define MEMBER 7u

struct log {
        struct state *state;
        struct byte_writer body;
        int64_t time_ms;
};

static void log_done(struct log *l) {
        state_free(l->state);
}

static void apply_entry(struct log *l, struct entry e) {
        _cleanup_(byte_writer_done) struct byte_writer before = {}, a = {}, b = {};
        _cleanup_(state_freep) struct state *restored = NULL;

        e.index = l->state->index + 1;
        e.term = 1;
        e.append_time_ms = l->time_ms;
        ASSERT_OK(state_encode(l->state, &before));
        ASSERT_OK(state_new(&restored));
        ASSERT_OK(state_decode(restored, before.data, before.size));
        restored->time_ms = l->state->time_ms; /* a checkpoint has it in its header */
        ASSERT_EQ(restored->groups.pools.due_ms, l->state->groups.pools.due_ms);
        ASSERT_OK(state_apply(l->state, &e));
        ASSERT_OK(state_apply(restored, &e));
        ASSERT_OK(state_encode(l->state, &a));
        ASSERT_OK(state_encode(restored, &b));
        ASSERT_EQ(a.size, b.size);
        ASSERT_EQ(memcmp(a.data, b.data, a.size), 0);
}

static void apply(struct log *l) {
        apply_entry(l,
                    (struct entry){ .kind = ENTRY_GROUP,
                                    .body = l->body.data,
                                    .body_bytes = (uint32_t) l->body.size });
        byte_writer_done(&l->body);
}

static void produce(struct log *l, uint64_t id, unsigned n) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, n, 5);
        const struct partition *p = state_partition(l->state, id);
        struct entry_slice slice = {
                .partition_id = id,
                .base_offset = p ? p->next_offset : 0,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };

        apply_entry(l, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice });
}

static void join(struct log *l, struct group_settings settings) {
        for (uint64_t id = 1; id <= N_PARTITIONS; id++)
                group_write_join(&l->body,
                                 &(struct group_join){ .group = "g",
                                                       .partition_id = id,
                                                       .member = MEMBER,
                                                       .name = "",
                                                       .window = 10000,
                                                       .settings = settings });
        apply(l);
}

static void limit(struct log *l, struct group_rules rules) {
        if (rules.rate > 0 && rules.weight == 0)
                rules.weight = rules.total_weight = 1;
        group_write_limits(&l->body, "g", &rules);
        apply(l);
}

/* The limits come before the group, and each partition has @n messages. */
static void log_init(struct log *l, struct group_rules rules, unsigned n) {
        *l = (struct log){ .time_ms = INT64_C(1700000000000) };
        ASSERT_OK(state_new(&l->state));
        limit(l, rules);
        for (uint64_t id = 1; n > 0 && id <= N_PARTITIONS; id++)
                produce(l, id, n);
        join(l, (struct group_settings){});
}

static struct group *group(const struct log *l, uint64_t id) {
        return groups_find(&l->state->groups, id, "g");
}

static uint64_t n_leased(const struct log *l) {
        uint64_t n = 0;

        for (uint64_t id = 1; id <= N_PARTITIONS; id++)
                n += group(l, id) ? group(l, id)->n_leased : 0;
        return n;
}

/* Settles the first lease of a partition, if it has one. Returns the number of its messages. */
static uint64_t settle(struct log *l, uint64_t id, enum group_outcome outcome) {
        const struct group *g = group(l, id);
        const struct map_node *n = g ? map_first(&g->leases) : NULL;
        const struct lease *lease = n ? CONTAINER_OF(n, struct lease, by_offset) : NULL;
        const uint64_t n_held = lease ? lease->n_held : 0;

        if (!lease)
                return 0;
        group_write_settle(&l->body,
                           &(struct group_settle){ .outcome = outcome,
                                                   .group_id = g->id,
                                                   .n_resets = g->n_resets,
                                                   .first = lease->first,
                                                   .last = lease->last,
                                                   .delivery = lease->delivery });
        apply(l);
        return n_held;
}

static void tick(struct log *l, int64_t ms) {
        l->time_ms += ms;
        group_write_tick(&l->body);
        apply(l);
}

/* Ticks as a leader would, but late by 3 ms. Returns the number of ticks. */
static unsigned run_for(struct log *l, int64_t ms) {
        const int64_t end_ms = l->time_ms + ms;
        unsigned n = 0;

        for (; groups_due_ms(&l->state->groups) <= end_ms; n++)
                tick(l, groups_due_ms(&l->state->groups) + 3 - l->time_ms);
        return n;
}

TEST(a_concurrency_below_the_number_of_partitions_starves_none) {
        _cleanup_(log_done) struct log l = {};

        log_init(&l, (struct group_rules){ .concurrency = 1 }, 10);
        for (uint64_t i = 0; i < 10 * N_PARTITIONS; i++) {
                ASSERT_EQ(n_leased(&l), 1);
                ASSERT_EQ(group_throttle_of(group(&l, 1), l.time_ms), THROTTLE_CONCURRENCY);
                ASSERT_EQ(groups_due_ms(&l.state->groups), INT64_MAX);
                ASSERT_EQ(settle(&l, i % N_PARTITIONS + 1, OUTCOME_ACK), 1);
        }
        ASSERT_EQ(n_leased(&l), 0);
}

TEST(one_busy_partition_gets_the_whole_limit) {
        _cleanup_(log_done) struct log l = {};

        log_init(&l, (struct group_rules){ .concurrency = 8 }, 0);
        produce(&l, 3, 100);
        ASSERT_EQ(n_leased(&l), 8);
        limit(&l, (struct group_rules){});
        ASSERT_EQ(n_leased(&l), 100);
        ASSERT_FALSE(group_limits_are_used(l.state));
}

TEST(a_rate_is_reached_and_not_exceeded) {
        static const struct {
                struct group_rules rules;
                int64_t ms;
                uint64_t n;
        } cases[] = {
                { { .rate = 10, .period_ms = 1000 }, 10000, 100 },
                { { .rate = 15, .period_ms = 1000 }, 10000, 150 },
                { { .rate = 300, .period_ms = 1000 }, 10000, 3000 },
                { { .rate = 1, .period_ms = 60000 }, 600000, 10 },
                { { .rate = 1, .period_ms = 1000, .weight = 1, .total_weight = 3 }, 30000, 10 },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                _cleanup_(log_done) struct log l = {};

                log_init(&l, cases[i].rules, 1000);
                ASSERT_EQ(n_leased(&l), 1);
                ASSERT_TRUE(run_for(&l, cases[i].ms) <= cases[i].ms / GROUP_TICK_MS);
                ASSERT_TRUE(n_leased(&l) <= cases[i].n + 1);
                ASSERT_TRUE(n_leased(&l) >= cases[i].n * 98 / 100);
                for (uint64_t id = 1; id <= N_PARTITIONS; id++)
                        ASSERT_TRUE(group(&l, id)->n_leased >= cases[i].n / 6);
        }
}

TEST(clock_jumps_release_no_flood_and_stop_nothing) {
        const int64_t year_ms = INT64_C(365) * 24 * 60 * 60 * 1000;
        _cleanup_(log_done) struct log l = {};

        log_init(&l, (struct group_rules){ .rate = 10, .period_ms = 1000 }, 100);
        tick(&l, year_ms);
        ASSERT_EQ(n_leased(&l), 3);
        timer_clock_write(&l.body, (uint64_t) year_ms);
        apply(&l);
        ASSERT_EQ(n_leased(&l), 3);
        ASSERT_EQ(groups_due_ms(&l.state->groups), timer_clock_ms(l.state) + GROUP_TICK_MS);
        tick(&l, GROUP_TICK_MS / 2); /* the timer clock is catching up */
        ASSERT_EQ(n_leased(&l), 4);
}

TEST(only_unseen_messages_return_their_tokens) {
        _cleanup_(log_done) struct log l = {};

        log_init(&l, (struct group_rules){ .rate = 1, .period_ms = 60000 }, 10);
        ASSERT_EQ(settle(&l, 1, OUTCOME_RECALL), 1);
        ASSERT_EQ(settle(&l, 2, OUTCOME_RELEASE), 1);
        ASSERT_EQ(n_leased(&l), 0);
        limit(&l, (struct group_rules){ .rate = 2, .period_ms = 60000 });
        ASSERT_EQ(n_leased(&l), 0);
        ASSERT_EQ(group_throttle_of(group(&l, 1), l.time_ms), THROTTLE_RATE);
}

TEST(imposed_settings_override_joins_until_they_are_removed) {
        _cleanup_(log_done) struct log l = {};

        log_init(&l, (struct group_rules){ .tries = 9, .per_key = 2 }, 0);
        join(&l, (struct group_settings){ .tries = 2, .lease_ms = 5000 });
        ASSERT_EQ(group(&l, 2)->settings.tries, 9);
        ASSERT_EQ(group(&l, 2)->limits.per_key, 2);
        limit(&l, (struct group_rules){});
        ASSERT_EQ(group(&l, 2)->settings.tries, GROUP_TRIES_DEFAULT);
        ASSERT_EQ(group(&l, 2)->settings.lease_ms, 5000);
        ASSERT_EQ(group(&l, 2)->limits.per_key, 0);
}

TEST(the_breaker_can_be_turned_off) {
        for (uint32_t breaker = BREAKER_ON; breaker <= BREAKER_OFF; breaker++) {
                _cleanup_(log_done) struct log l = {};

                log_init(&l, (struct group_rules){ .breaker = breaker }, 600);
                ASSERT_EQ(settle(&l, 1, OUTCOME_REJECT), 600);
                ASSERT_EQ(group(&l, 1)->pause, breaker == BREAKER_ON ? GROUP_TRIPPED : GROUP_RUNS);
        }
}

static void random_step(struct log *l, struct random *random) {
        const uint64_t id = random_between(random, 1, N_PARTITIONS);
        const uint64_t what = random_between(random, 0, 11);

        if (what < 4)
                settle(l, id, (enum group_outcome) random_between(random, 1, OUTCOME_RECALL));
        else if (what < 6)
                produce(l, id, (unsigned) random_between(random, 1, 5));
        else if (what < 8)
                tick(l, (int64_t) random_between(random, 0, 400));
        else if (what == 8)
                join(l, (struct group_settings){});
        else if (what == 9 && group(l, id)) {
                group_write_leave(&l->body, group(l, id)->id, MEMBER, LEAVE_UNSEEN);
                apply(l);
        } else if (what == 10) {
                group_write_change(
                        &l->body, random_between(random, 0, GROUP_CHANGE_START), "g", id, 0);
                apply(l);
        } else if (random_between(random, 0, 9) == 0)
                apply_entry(l, (struct entry){ .kind = ENTRY_NOOP });
}

TEST(random_operations_keep_the_limit_and_leave_no_room_unused) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                const struct group_rules rules = { .concurrency = 1 + seed % 5,
                                                   .rate = seed % 2 * 7,
                                                   .period_ms = seed % 2 * 1000 };
                _cleanup_(log_done) struct log l = {};
                struct random random;

                random_init(&random, seed);
                log_init(&l, rules, 3);
                for (unsigned i = 0; i < 500; i++) {
                        random_step(&l, &random);
                        ASSERT_TRUE(n_leased(&l) <= rules.concurrency);
                        for (uint64_t id = 1; id <= N_PARTITIONS; id++) {
                                const struct group *g = group(&l, id);

                                if (g && g->pause == GROUP_RUNS && !list_is_empty(&g->turns) &&
                                    g->next_offset < g->partition->next_offset)
                                        ASSERT_TRUE(n_leased(&l) == rules.concurrency ||
                                                    l.state->groups.pools.due_ms != INT64_MAX);
                        }
                }
        }
}

/* Returns whether the parent and the child have the right shares. */
static bool split_divides_limits(void) {
        _cleanup_(state_freep) struct state *child = NULL;
        _cleanup_(log_done) struct log l;
        const struct group_rules *a, *b;

        log_init(&l, (struct group_rules){ .concurrency = 10, .rate = 100, .period_ms = 1000 }, 0);
        moved_write_divide(
                &l.body, /* split_id= */ 1, /* parent= */ 1, /* child= */ 2, (uint64_t[]){ 4 }, 1);
        apply_entry(&l,
                    (struct entry){ .kind = ENTRY_ADMIN,
                                    .body = l.body.data,
                                    .body_bytes = (uint32_t) l.body.size });
        byte_writer_done(&l.body);
        ASSERT_OK(seed_grow(l.state->moved.seed, &child));
        ASSERT_NULL(group(&l, 4));
        ASSERT_NULL(groups_find(&child->groups, 1, "g"));

        a = group_rules_of(group(&l, 1));
        b = group_rules_of(groups_find(&child->groups, 4, "g"));
        ASSERT_EQ(a->total_weight, b->total_weight);
        return a->concurrency == 7 && b->concurrency == 3 &&
               a->weight + b->weight == a->total_weight;
}

TEST(a_split_divides_the_limits) {
        ASSERT_TRUE(split_divides_limits());
        ASSERT_OK(bug_plant("split-whole-limit"));
        ASSERT_FALSE(split_divides_limits());
}

static void grant_rate(struct log *l, uint64_t version, uint32_t n, uint32_t wait_ms) {
        group_write_slots(&l->body, "g", SLOT_RATE, version, n, wait_ms);
        apply(l);
}

TEST(slots_of_a_rate_are_parts_of_its_bucket_and_come_back_no_fuller) {
        _cleanup_(log_done) struct log l = {};
        const struct group_rules rules = { .rate = 20, .period_ms = 1000 };

        log_init(&l, rules, 0);
        ASSERT_EQ(group_rules_n_slots(&rules, SLOT_RATE), 4);
        grant_rate(&l, 0, 0, 0);
        produce(&l, 1, 100);
        tick(&l, 1000);
        ASSERT_EQ(n_leased(&l), 0);
        grant_rate(&l, 1, 3, 0);
        ASSERT_EQ(n_leased(&l), 3);
        grant_rate(&l, 1, 0, 0);
        grant_rate(&l, 2, 3, 0);
        grant_rate(&l, 3, 4, group_rules_fill_ms(&rules));
        ASSERT_EQ(n_leased(&l), 3);
        tick(&l, 100);
        ASSERT_EQ(n_leased(&l), 5);
}

/* Partitions 1 and 2 form the topic. */
static void limit_topic(struct log *l, struct group_rules rules) {
        rules.weight = rules.total_weight = rules.rate > 0;
        group_write_limits(&l->body, "g/t", &rules);
        group_write_bind(&l->body, "g/t", 2);
        group_write_bind(&l->body, "g/t", 1);
        apply(l);
}

static uint64_t n_leased_of_topic(const struct log *l) {
        return group(l, 1)->n_leased + group(l, 2)->n_leased;
}

TEST(the_rate_of_a_topic_is_reached_and_delays_no_other_topic) {
        for (uint32_t concurrency = 0; concurrency <= 900; concurrency += 900) {
                _cleanup_(log_done) struct log l = {};

                log_init(&l,
                         (struct group_rules){ .concurrency = concurrency, .fair = FAIR_OFF },
                         0);
                limit_topic(&l, (struct group_rules){ .rate = 2, .period_ms = 1000 });
                for (uint64_t id = 1; id <= N_PARTITIONS; id++)
                        produce(&l, id, 100);
                ASSERT_EQ(n_leased(&l), 201);
                ASSERT_EQ(group_throttle_of(group(&l, 1), l.time_ms), THROTTLE_TOPIC_RATE);
                ASSERT_EQ(run_for(&l, 10000), 20);
                ASSERT_EQ(n_leased_of_topic(&l), 21);
                ASSERT_GE(group(&l, 2)->n_leased, 10);

                limit_topic(&l, (struct group_rules){ .fair = FAIR_ON });
                ASSERT_TRUE(group(&l, 1)->limits.is_fair && !group(&l, 3)->limits.is_fair);
                limit_topic(&l, (struct group_rules){});
                ASSERT_EQ(n_leased(&l), 400);
        }
}

TEST(both_limits_hold_and_strand_nothing_while_they_change, .timeout_sec = 120) {
        _cleanup_(log_done) struct log l = {};
        struct group_rules rules[2] = {};
        struct random random;

        random_init(&random, 1);
        log_init(&l, rules[0], 0);
        for (unsigned i = 0; i < 3000; i++) {
                const uint64_t n_before[] = { n_leased(&l), n_leased_of_topic(&l) };
                const uint64_t what = random_below(&random, 12),
                               id = 1 + random_below(&random, N_PARTITIONS);

                if (what < 2) {
                        rules[what].concurrency = (uint32_t) random_below(&random, 4);
                        rules[what].rate = 5 * (uint32_t) random_below(&random, 3);
                        rules[what].period_ms = rules[what].rate > 0 ? 1000 : 0;
                        (what == 0 ? limit : limit_topic)(&l, rules[what]);
                } else if (what < 4)
                        produce(&l, id, 2);
                else if (what < 6)
                        tick(&l, 150);
                else
                        (void) settle(&l, id, what == 6 ? OUTCOME_SNOOZE : OUTCOME_ACK);

                ASSERT_LE(n_leased(&l), MAX(n_before[0], rules[0].concurrency ?: UINT64_MAX));
                ASSERT_LE(n_leased_of_topic(&l),
                          MAX(n_before[1], rules[1].concurrency ?: UINT64_MAX));
                ASSERT_FALSE(group_has_job(group(&l, id)) &&
                             group_limits_room(group(&l, id), l.time_ms) > 0);
                ASSERT_EQ(l.state->groups.n_failed, 0);
        }

        for (uint64_t id = 1; n_leased(&l) > 0 || run_for(&l, 2000) > 0; id = id % N_PARTITIONS + 1)
                (void) settle(&l, id, OUTCOME_ACK);
        for (uint64_t id = 1; id <= N_PARTITIONS; id++) {
                ASSERT_EQ(group(&l, id)->n_acked, group(&l, id)->partition->next_offset);
                ASSERT_EQ(group(&l, id)->snoozes.n_nodes, 0);
        }
        ASSERT_EQ(groups_n_delayed(&l.state->groups), 0);
}
