/* SPDX-License-Identifier: Apache-2.0 */

/* The rules of SQS queues, and their attributes among a topic's configs. */

#include <stdio.h>
#include <stdlib.h>

#include "state/groups/dispatch/group-keys.h"
#include "state/state.h"
#include "state/topics/topic-configs.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define PARTITION 1u
#define NOW_MS INT64_C(1700000000000)

/* Applies an entry, and then replaces the state by its checkpoint. */
static void apply_entry(struct state **s, struct entry e) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        e.index = (*s)->index + 1;
        e.term = 1;
        e.append_time_ms = NOW_MS;
        ASSERT_OK(state_apply(*s, &e));
        ASSERT_OK(state_encode(*s, &w));
        state_free(*s);
        ASSERT_OK(state_new(s));
        ASSERT_OK(state_decode(*s, w.data, w.size));
}

static void apply(struct state **s, struct byte_writer *w) {
        apply_entry(s,
                    (struct entry){ .kind = ENTRY_GROUP,
                                    .body = w->data,
                                    .body_bytes = (uint32_t) w->size });
        byte_writer_done(w);
}

static struct group *group(const struct state *s) {
        return groups_find(&s->groups, PARTITION, QUEUE_GROUP);
}

/* The queue has one message, and a member that has asked for other settings. */
static struct state *queue_new(struct queue_rules rules) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, 1, 5);
        struct entry_slice slice = { .partition_id = PARTITION,
                                     .batch = batch.data,
                                     .batch_bytes = (uint32_t) batch.size };
        struct byte_writer w = {};
        struct state *s;

        ASSERT_OK(state_new(&s));
        apply_entry(&s, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice });
        queue_write_rules(&w, PARTITION, &rules);
        apply(&s, &w);
        group_write_join(&w,
                         &(struct group_join){ .group = QUEUE_GROUP,
                                               .partition_id = PARTITION,
                                               .member = 7,
                                               .name = "",
                                               .window = 1,
                                               .settings = { 1000, 1, 1, 1 } });
        apply(&s, &w);
        return s;
}

static void settle(struct state **s, enum group_outcome outcome) {
        struct byte_writer w = {};

        group_write_settle(
                &w,
                &(struct group_settle){ .outcome = outcome,
                                        .group_id = group(*s)->id,
                                        .delivery = group_lease(group(*s), 0)->delivery });
        apply(s, &w);
}

TEST(without_a_policy_a_message_returns_after_the_lease_time) {
        _cleanup_(state_freep) struct state *s = queue_new(
                (struct queue_rules){ .lease_ms = 60000, .tries = QUEUE_TRIES_UNLIMITED });

        for (unsigned i = 0; i < 10; i++)
                settle(&s, OUTCOME_ABANDON);
        settle(&s, OUTCOME_REJECT);
        ASSERT_EQ(group(s)->n_waiting[WAITING_DELAYED], 1u);
        ASSERT_EQ(group_due_ms(group(s)), NOW_MS + 60000);
        ASSERT_TRUE(!group_has_breaker(group(s)));
}

TEST(with_a_policy_a_message_dies_after_its_receives) {
        _cleanup_(state_freep) struct state *s =
                queue_new((struct queue_rules){ .lease_ms = 60000, .tries = 2 });

        settle(&s, OUTCOME_ABANDON);
        ASSERT_EQ(group(s)->n_leased, 1u);
        settle(&s, OUTCOME_ABANDON);
        ASSERT_EQ(group(s)->n_waiting[WAITING_DYING], 1u);
}

TEST(the_rules_outlast_the_settings_of_the_group_name) {
        _cleanup_(state_freep) struct state *s =
                queue_new((struct queue_rules){ .lease_ms = 60000, .tries = 2, .is_fifo = true });
        const struct group_rules stored[] = { { .lease_ms = 5000, .tries = 9, .per_key = 4 }, {} };

        for (size_t i = 0; i < ELEMENTSOF(stored); i++) {
                struct byte_writer w = {};

                group_write_limits(&w, QUEUE_GROUP, stored + i);
                apply(&s, &w);
                ASSERT_EQ(group(s)->settings.lease_ms, 60000u);
                ASSERT_EQ(group(s)->settings.tries, 2u);
                ASSERT_EQ(group(s)->limits.per_key, 1u);
        }
}

#define N_MESSAGES 24u
#define N_KEYS 3u

/* What the consumers of a FIFO queue have seen. */
struct seen {
        uint32_t delivery[N_MESSAGES];
        bool is_deleted[N_MESSAGES];
};

/* Receives as the gateway does. A key continues at its first message, and stops at one that is in flight.
 * Unless the queue is prompt, none of its messages may be in flight. */
static void
receive_in_order(struct state **s, struct seen *seen, uint64_t member, uint32_t window) {
        bool is_blocked[N_KEYS] = {};
        struct byte_writer w = {};

        for (unsigned i = 0; i < N_MESSAGES && !group(*s)->queue.is_prompt; i++)
                is_blocked[i % N_KEYS] |= !!group_lease(group(*s), i);
        group_write_join(&w,
                         &(struct group_join){ .group = QUEUE_GROUP,
                                               .partition_id = PARTITION,
                                               .member = member,
                                               .name = QUEUE_MEMBER_PREFIX,
                                               .window = window });
        apply(s, &w);
        for (unsigned i = 0; i < N_MESSAGES; i++) {
                const struct lease *l = group_lease(group(*s), i);

                if (l && l->member->id == member) {
                        ASSERT_TRUE(!is_blocked[i % N_KEYS]);
                        ASSERT_EQ(l->n_failures, seen->delivery[i]);
                        seen->delivery[i] = l->delivery;
                        group_write_hold(&w,
                                         &(struct group_settle){ .group_id = group(*s)->id,
                                                                 .first = i,
                                                                 .delivery = l->delivery,
                                                                 .delay_ms = 1000 },
                                         member);
                } else if (!seen->is_deleted[i]) {
                        ASSERT_TRUE(l || is_blocked[i % N_KEYS] ||
                                    group_find_member(group(*s), member)->n_leased == window);
                        is_blocked[i % N_KEYS] = true;
                }
        }
        group_write_leave(&w, group(*s)->id, member, LEAVE_UNSEEN);
        apply(s, &w);
}

static struct state *fifo_new(bool is_prompt) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, N_MESSAGES, 5);
        struct entry_slice slice = { .partition_id = PARTITION,
                                     .batch = batch.data,
                                     .batch_bytes = (uint32_t) batch.size };
        struct state *s;
        uint64_t hashes[N_MESSAGES];
        struct byte_writer w = {};

        ASSERT_OK(state_new(&s));
        apply_entry(&s, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice });
        for (unsigned i = 0; i < N_MESSAGES; i++)
                hashes[i] = 1 + i % N_KEYS;
        for (unsigned is_exact = 0; is_exact <= 1; is_exact++) { /* as in an upgrade */
                queue_write_rules(&w,
                                  PARTITION,
                                  &(struct queue_rules){ 60000,
                                                         QUEUE_TRIES_UNLIMITED,
                                                         true,
                                                         is_exact,
                                                         is_exact && is_prompt });
                apply(&s, &w);
                group_write_admit(&w, group(s), 0, hashes, N_MESSAGES);
                apply(&s, &w);
        }
        return s;
}

static void run_fifo(unsigned seed) {
        _cleanup_(state_freep) struct state *s = fifo_new(/* is_prompt= */ seed % 3 == 0);
        struct byte_writer w = {};
        struct seen seen = {};

        for (unsigned step = 1; step < 5000 && group(s)->n_acked < N_MESSAGES; step++) {
                const unsigned i = (unsigned) rand_r(&seed) % N_MESSAGES,
                               action = (unsigned) rand_r(&seed) % 8;
                const struct group_settle q = { .outcome = action == 0 ? OUTCOME_DELETE
                                                                       : OUTCOME_ABANDON,
                                                .group_id = group(s)->id,
                                                .first = i,
                                                .last = i,
                                                .delivery = seen.delivery[i],
                                                .delay_ms = 1000 };

                if (step == 30 && seed % 3 == 1) { /* an upgrade with messages in flight */
                        queue_write_rules(&w,
                                          PARTITION,
                                          &(struct queue_rules){
                                                  60000, QUEUE_TRIES_UNLIMITED, true, true, true });
                        apply(&s, &w);
                }
                if (q.delivery == 0 || seen.is_deleted[i]) {
                        receive_in_order(&s, &seen, step, 1 + action);
                        continue;
                }
                if (action == 1)
                        group_write_hold(&w, &q, /* member= */ 0);
                else
                        group_write_settle(&w, &q);
                apply(&s, &w);
                seen.is_deleted[i] = action == 0;
                ASSERT_TRUE(!!group_lease(group(s), i) == (action == 1));
        }
        ASSERT_EQ(group(s)->n_acked, N_MESSAGES);
}

TEST(a_fifo_queue_keeps_its_order_whatever_slow_consumers_do) {
        for (unsigned seed = 1; seed <= 20; seed++)
                run_fifo(seed);
}

TEST(a_receive_cannot_hold_the_rest_of_a_key_whose_first_message_it_has_lost) {
        _cleanup_(state_freep) struct state *s = fifo_new(/* is_prompt= */ true);
        struct byte_writer w = {};

        for (uint32_t member = 1; member <= 2; member++) {
                group_write_join(&w,
                                 &(struct group_join){ .group = QUEUE_GROUP,
                                                       .partition_id = PARTITION,
                                                       .member = member,
                                                       .name = QUEUE_MEMBER_PREFIX,
                                                       .window = member == 1 ? 3 : N_MESSAGES });
                apply(&s, &w);
        }
        group_write_join(
                &w,
                &(struct group_join){
                        .group = QUEUE_GROUP, .partition_id = PARTITION, .member = 1, .name = "" });
        apply(&s, &w);
        settle(&s, OUTCOME_ABANDON);
        ASSERT_EQ(group_lease(group(s), 0)->member->id, 2u);
        for (uint64_t offset = N_KEYS; offset < UINT64_C(3) * N_KEYS; offset += N_KEYS) {
                group_write_hold(&w,
                                 &(struct group_settle){ .group_id = group(s)->id,
                                                         .first = offset,
                                                         .delivery = 1,
                                                         .delay_ms = 1000 },
                                 /* member= */ 1);
                apply(&s, &w);
                ASSERT_EQ(group_lease(group(s), offset)->until_ms, 0);
        }
}

TEST(tags_come_last_and_leave_room_for_kafka_configs) {
        static char text[CONFIG_ALL_MAX + 1];
        char line[1000];
        unsigned n = 0;

        ASSERT_OK(config_text_change(text, QUEUE_STATE "=1"));
        do
                (void) snprintf(line, sizeof(line), QUEUE_TAG_PREFIX "%u=%0900d", n++, 0);
        while (config_text_change(text, line) >= 0);
        ASSERT_TRUE(strlen(text) <= QUEUE_TEXT_MAX && strlen(text) > QUEUE_TEXT_MAX - sizeof(line));

        (void) snprintf(line, sizeof(line), "a=%0990d", 0);
        for (; line[0] < 'e'; line[0]++)
                ASSERT_OK(config_text_change(text, line));
        ASSERT_EQ(config_text_change(text, line), -E2BIG);
        ASSERT_EQ(queue_tags_offset(text), strlen(QUEUE_STATE "=1\n") + 4 * (strlen(line) + 1));
        ASSERT_EQ(queue_state_of(text), QUEUE_CREATED);
}
