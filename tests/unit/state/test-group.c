/* SPDX-License-Identifier: Apache-2.0 */

/* Consumer groups as replicated state: who gets what, what becomes of it, and that its bytes say all of
 * it; by rules, and by chance against a model that keeps an array of messages. */

#include "state/state.h"

#include "base/random.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

struct log {
        struct state *state;
        struct byte_writer body;
        uint64_t index;
        int64_t time_ms;
};

static void log_init(struct log *l) {
        *l = (struct log){ .time_ms = 1000 };
        ASSERT_OK(state_new(&l->state));
        byte_writer_init(&l->body, 0);
}

static void log_done(struct log *l) {
        l->state = state_free(l->state);
        byte_writer_done(&l->body);
}

static void apply(struct log *l, enum entry_kind kind) {
        ASSERT_OK(state_apply(l->state,
                              &(struct entry){
                                      .index = ++l->index,
                                      .term = 1,
                                      .append_time_ms = l->time_ms,
                                      .kind = kind,
                                      .body = l->body.data,
                                      .body_bytes = (uint32_t) l->body.size,
                              }));
        byte_writer_done(&l->body);
}

static void produce(struct log *l, uint64_t partition_id, unsigned n) {
        struct partition *p = state_partition(l->state, partition_id);
        struct slice batch = broker_batch(-1, -1, -1, n, 5);
        struct entry_slice slice = {
                .partition_id = partition_id,
                .base_offset = p ? p->next_offset : 0,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };

        ASSERT_OK(state_apply(l->state,
                              &(struct entry){
                                      .index = ++l->index,
                                      .term = 1,
                                      .append_time_ms = l->time_ms,
                                      .kind = ENTRY_PRODUCE,
                                      .n_slices = 1,
                                      .slices = &slice,
                              }));
        slice_done(&batch);
}

static enum group_result result(const struct log *l) {
        ASSERT_EQ(l->state->groups.n_results, 1);
        return l->state->groups.results[0];
}

static enum group_result join(struct log *l, const char *group, uint64_t member, uint32_t window) {
        group_write_join(&l->body,
                         &(struct group_join){ .group = group,
                                               .partition_id = 1,
                                               .member = member,
                                               .name = "host:1",
                                               .window = window });
        apply(l, ENTRY_GROUP);
        return result(l);
}

static struct group *group(const struct log *l) {
        struct group *g = groups_find(&l->state->groups, 1, "g");

        ASSERT_NOT_NULL(g);
        return g;
}

static enum group_result settle(struct log *l,
                                enum group_outcome outcome,
                                uint64_t first,
                                uint64_t last,
                                uint32_t delivery) {
        const struct group *g = group(l);

        group_write_settle(&l->body,
                           &(struct group_settle){ .outcome = outcome,
                                                   .group_id = g->id,
                                                   .n_resets = g->n_resets,
                                                   .first = first,
                                                   .last = last,
                                                   .delivery = delivery });
        apply(l, ENTRY_GROUP);
        return result(l);
}

static void leave(struct log *l, uint64_t member, enum group_leave how) {
        group_write_leave(&l->body, group(l)->id, member, how);
        apply(l, ENTRY_GROUP);
}

static void tick(struct log *l, int64_t time_ms) {
        l->time_ms = time_ms;
        group_write_tick(&l->body);
        apply(l, ENTRY_GROUP);
}

static void change(struct log *l, enum group_change what, uint64_t offset) {
        group_write_change(&l->body, what, "g", 1, offset);
        apply(l, ENTRY_GROUP);
}

static uint64_t owner(const struct log *l, uint64_t offset) {
        const struct lease *lease = group_lease(group(l), offset);

        return lease ? lease->member->id : 0;
}

TEST(messages_are_assigned_as_they_are_committed) {
        struct log l;

        log_init(&l);
        ASSERT_EQ(join(&l, "g", 7, 10), GROUP_DONE);
        ASSERT_EQ(join(&l, "g", 7, 10), GROUP_ALREADY);
        produce(&l, 1, 4);
        ASSERT_EQ(group(&l)->n_leased, 4);
        ASSERT_EQ(owner(&l, 3), 7);
        ASSERT_FALSE(list_is_empty(&l.state->groups.assigned));

        produce(&l, 1, 20); /* its window is full */
        ASSERT_EQ(group(&l)->n_leased, 10);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 0, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->n_leased, 9); /* opens by a quarter, not by one */
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 2, 3, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->n_leased, 10);
        ASSERT_EQ(group(&l)->first_offset, 1);
        ASSERT_EQ(group(&l)->next_offset, 13);
        log_done(&l);
}

TEST(members_take_turns) {
        struct log l;

        log_init(&l);
        produce(&l, 1, 100);
        for (uint64_t m = 1; m <= 4; m++)
                ASSERT_EQ(join(&l, "g", m, 16), GROUP_DONE);
        for (uint64_t i = 0; i < 64; i++)
                ASSERT_EQ(owner(&l, i), i / 16 + 1);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 16, 31, 1), GROUP_DONE);
        ASSERT_EQ(owner(&l, 64), 2);
        log_done(&l);
}

TEST(a_stale_token_changes_nothing) {
        struct log l;

        log_init(&l);
        produce(&l, 1, 4);
        ASSERT_EQ(join(&l, "g", 1, 4), GROUP_DONE);
        ASSERT_EQ(join(&l, "g", 2, 4), GROUP_DONE);
        ASSERT_EQ(settle(&l, OUTCOME_RELEASE, 0, 3, 1), GROUP_DONE);
        ASSERT_EQ(group_lease(group(&l), 0)->delivery, 2);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 3, 1), GROUP_STALE);
        ASSERT_EQ(group(&l)->n_leased, 4);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 3, 2), GROUP_DONE);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 3, 2), GROUP_ALREADY);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 4, 4, 1), GROUP_STALE); /* never delivered */
        change(&l, GROUP_CHANGE_RESET, 0);
        ASSERT_EQ(group(&l)->n_leased, 4);
        log_done(&l);
}

/* What is acknowledged is forgotten in the middle of an acknowledgement, where that fills a gap. */
TEST(what_was_acknowledged_in_part_can_be_acknowledged_as_a_whole) {
        struct log l;

        log_init(&l);
        ASSERT_EQ(join(&l, "g", 1, 1000), GROUP_DONE);
        produce(&l, 1, 10);
        produce(&l, 1, 510);
        produce(&l, 1, 10);
        ASSERT_EQ(group(&l)->leases.n_nodes, 3);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 10, 519, 1), GROUP_DONE);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 529, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->first_offset, 530);
        log_done(&l);
}

TEST(a_message_that_fails_comes_again_later_and_dies_in_the_end) {
        struct log l;
        int64_t due_ms, last_ms = 0;

        log_init(&l);
        ASSERT_EQ(join(&l, "g", 1, 16), GROUP_DONE);
        produce(&l, 1, 2);
        for (uint32_t delivery = 1; delivery < GROUP_TRIES_DEFAULT; delivery++) {
                ASSERT_EQ(settle(&l, OUTCOME_NACK, 1, 1, delivery), GROUP_DONE);
                ASSERT_EQ(owner(&l, 1), 0);
                due_ms = group_due_ms(group(&l));
                ASSERT_GT(due_ms - l.time_ms, last_ms);
                last_ms = due_ms - l.time_ms;
                tick(&l, due_ms - 1);
                ASSERT_EQ(owner(&l, 1), 0);
                tick(&l, due_ms);
                ASSERT_EQ(owner(&l, 1), 1);
        }
        ASSERT_EQ(settle(&l, OUTCOME_NACK, 1, 1, GROUP_TRIES_DEFAULT), GROUP_DONE);
        ASSERT_EQ(group_first_dying(group(&l))->first, 1);
        ASSERT_EQ(owner(&l, 0), 1); /* the other is not touched */
        ASSERT_EQ(settle(&l, OUTCOME_BURY, 1, 1, 0), GROUP_DONE);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 0, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->first_offset, 2);
        ASSERT_EQ(group(&l)->n_dead, 1);
        log_done(&l);
}

TEST(who_leaves_gives_all_back_and_pays_a_try_only_if_he_did_not_say_so) {
        struct log l;

        log_init(&l);
        produce(&l, 1, 8);
        ASSERT_EQ(join(&l, "g", 1, 8), GROUP_DONE);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 3, 3, 1), GROUP_DONE);
        leave(&l, 1, LEAVE_CLEAN);
        ASSERT_EQ(join(&l, "g", 2, 8), GROUP_DONE);
        ASSERT_EQ(group(&l)->n_leased, 7);
        ASSERT_EQ(group_lease(group(&l), 0)->n_failures, 0);
        leave(&l, 2, LEAVE_GONE);
        ASSERT_EQ(join(&l, "g", 3, 8), GROUP_DONE);
        ASSERT_EQ(group_lease(group(&l), 0)->n_failures, 1); /* which he was at */
        ASSERT_EQ(group_lease(group(&l), 1)->n_failures, 0);
        ASSERT_EQ(group_lease(group(&l), 0)->delivery, 3);
        log_done(&l);
}

TEST(who_departs_leaves_his_leases_to_others) {
        struct log l;

        log_init(&l);
        produce(&l, 1, 8);
        ASSERT_EQ(join(&l, "g", 1, 4), GROUP_DONE);
        leave(&l, 1, LEAVE_DEPARTED);
        ASSERT_EQ(join(&l, "g", 2, 8), GROUP_DONE);
        ASSERT_EQ(owner(&l, 3), 1);
        ASSERT_EQ(owner(&l, 4), 2);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 2, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->members.n_nodes, 2);
        ASSERT_EQ(settle(&l, OUTCOME_RELEASE, 3, 3, 1), GROUP_DONE);
        ASSERT_EQ(owner(&l, 3), 2);
        ASSERT_EQ(group(&l)->members.n_nodes, 1);

        leave(&l, 2, LEAVE_DEPARTED);
        change(&l, GROUP_CHANGE_RESET, 0);
        ASSERT_EQ(group(&l)->members.n_nodes, 0);
        ASSERT_EQ(join(&l, "g", 3, 8), GROUP_DONE);
        leave(&l, 3, LEAVE_DEPARTED);
        ASSERT_EQ(join(&l, "g", 3, 8), GROUP_ALREADY); /* he has come back */
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 7, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->members.n_nodes, 1);
        log_done(&l);
}

TEST(another_leader_ends_windows_and_no_lease) {
        struct log l;

        log_init(&l);
        produce(&l, 1, 4);
        ASSERT_EQ(join(&l, "g", 1, 8), GROUP_DONE);
        apply(&l, ENTRY_NOOP);
        produce(&l, 1, 4);
        ASSERT_EQ(group(&l)->n_leased, 4);
        ASSERT_EQ(join(&l, "g", 1, 8), GROUP_ALREADY);
        ASSERT_EQ(group(&l)->n_leased, 8);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 7, 1), GROUP_DONE);
        log_done(&l);
}

TEST(a_group_in_single_mode_is_no_other) {
        struct log l;
        uint64_t offset;

        log_init(&l);
        produce(&l, 1, 4);
        byte_writer_string(&l.body, "g");
        byte_writer_uleb(&l.body, 1);
        byte_writer_uleb(&l.body, 2);
        apply(&l, ENTRY_GROUP);
        ASSERT_EQ(join(&l, "g", 1, 8), GROUP_OTHER_MODE);
        /* It cannot be paused, but it can be forgotten. */
        change(&l, GROUP_CHANGE_PAUSE, 0);
        ASSERT_EQ(result(&l), GROUP_UNKNOWN);
        ASSERT_TRUE(state_position(l.state, "g", 1, &offset));
        ASSERT_EQ(offset, 2);
        change(&l, GROUP_CHANGE_DELETE, 0);
        ASSERT_EQ(result(&l), GROUP_DONE);
        ASSERT_FALSE(state_position(l.state, "g", 1, &offset));
        change(&l, GROUP_CHANGE_DELETE, 0);
        ASSERT_EQ(result(&l), GROUP_UNKNOWN);
        ASSERT_EQ(join(&l, "h", 1, 8), GROUP_DONE);
        byte_writer_string(&l.body, "h");
        byte_writer_uleb(&l.body, 1);
        byte_writer_uleb(&l.body, 2);
        apply(&l, ENTRY_GROUP);
        ASSERT_FALSE(state_position(l.state, "h", 1, &offset));
        log_done(&l);
}

TEST(a_breaker_pauses_what_only_fails) {
        struct log l;

        log_init(&l);
        produce(&l, 1, 2000);
        ASSERT_EQ(join(&l, "g", 1, 600), GROUP_DONE);
        ASSERT_EQ(settle(&l, OUTCOME_REJECT, 0, 499, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->pause, GROUP_RUNS);
        ASSERT_EQ(settle(&l, OUTCOME_REJECT, 500, 500, 1), GROUP_DONE);
        ASSERT_EQ(group(&l)->pause, GROUP_TRIPPED);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 501, 900, 1), GROUP_DONE);
        ASSERT_GT(group(&l)->n_leased, 0);
        change(&l, GROUP_CHANGE_RESUME, 0);
        ASSERT_EQ(group(&l)->pause, GROUP_RUNS);
        log_done(&l);
}

TEST(a_million_scattered_acknowledgements_take_little) {
        struct log l;
        size_t n_bytes;

        log_init(&l);
        ASSERT_EQ(join(&l, "g", 1, GROUP_WINDOW_MAX), GROUP_DONE);
        n_bytes = mem_bytes();
        for (unsigned i = 0; i < 40; i++) {
                const uint64_t base = i * UINT64_C(50000);

                produce(&l, 1, 50000);
                for (uint64_t k = 1; k < 50000; k += 2)
                        group_write_settle(&l.body,
                                           &(struct group_settle){ .outcome = OUTCOME_ACK,
                                                                   .group_id = group(&l)->id,
                                                                   .first = base + k,
                                                                   .last = base + k,
                                                                   .delivery = 1 });
                group_write_settle(&l.body,
                                   &(struct group_settle){ .outcome = OUTCOME_DEFER,
                                                           .group_id = group(&l)->id,
                                                           .first = base,
                                                           .last = base + 49999,
                                                           .delivery = 1,
                                                           .delay_ms = 1u << 30 });
                apply(&l, ENTRY_GROUP);
        }
        ASSERT_EQ(group(&l)->n_acked, 1000000);
        ASSERT_LT(mem_bytes() - n_bytes, 2 << 20);
        log_done(&l);
}

static int apply_with_messages(struct log *l, struct slice batch) {
        struct partition *p = state_partition(l->state, PARTITION_OUTCOMES);
        struct entry_slice slice = {
                .partition_id = PARTITION_OUTCOMES,
                .base_offset = p ? p->next_offset : 0,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };

        return state_apply(l->state,
                           &(struct entry){
                                   .index = ++l->index,
                                   .term = 1,
                                   .append_time_ms = l->time_ms,
                                   .kind = ENTRY_PRODUCE,
                                   .n_slices = 1,
                                   .slices = &slice,
                           });
}

TEST(what_waits_for_its_time_has_a_limit_and_comes_in_time, .timeout_sec = 120) {
        const uint64_t n = GROUP_WAITING_RUNS_MAX + 250000;
        const struct group *g;
        struct log l;

        log_init(&l);
        ASSERT_EQ(join(&l, "g", 1, GROUP_WINDOW_MAX), GROUP_DONE);
        g = group(&l);
        for (uint64_t at = 0; at < n;) {
                produce(&l, 1, 50000);
                for (; at < g->next_offset; at++)
                        group_write_settle(&l.body,
                                           &(struct group_settle){
                                                   .outcome = OUTCOME_DEFER,
                                                   .group_id = g->id,
                                                   .first = at,
                                                   .last = at,
                                                   .delivery = 1,
                                                   .delay_ms = 1000000 + at * 7919 % 1000003 });
                apply(&l, ENTRY_GROUP);
        }
        ASSERT_EQ(g->n_leased, 0);
        ASSERT_EQ(g->n_waiting[WAITING_DELAYED], g->next_offset);
        ASSERT_EQ(g->waiting.n_nodes, GROUP_WAITING_RUNS_MAX);
        ASSERT_EQ(group_due_ms(g), 1000000);

        tick(&l, 1000000);
        ASSERT_EQ(owner(&l, 0), 1);
        tick(&l, 2000002);
        ASSERT_EQ(g->n_waiting[WAITING_DELAYED], 0);
        log_done(&l);
}

static enum group_result pass(struct log *l, uint64_t first, uint64_t last, int64_t due_ms) {
        group_write_pass(&l->body, group(l), first, last, due_ms);
        apply(l, ENTRY_GROUP);
        return (enum group_result) l->state->groups.results[0];
}

TEST(what_nobody_was_given_yet_is_passed_over) {
        struct log l;

        log_init(&l);
        produce(&l, 1, 100);
        ASSERT_EQ(join(&l, "g", 1, 4), GROUP_DONE);
        /* What is leased is its member's affair. */
        ASSERT_EQ(pass(&l, 0, 49, 5000), GROUP_DONE);
        ASSERT_EQ(owner(&l, 3), 1);
        ASSERT_EQ(group(&l)->n_leased, 4);
        ASSERT_EQ(group(&l)->n_waiting[WAITING_DELAYED], 46);
        ASSERT_EQ(group(&l)->next_offset, 50);
        ASSERT_EQ(pass(&l, 0, 49, 5000), GROUP_ALREADY);
        /* 50 to 59 are still to be given to somebody, and 100 is not there. */
        ASSERT_EQ(pass(&l, 60, 69, 5000), GROUP_STALE);
        ASSERT_EQ(pass(&l, 50, 100, 5000), GROUP_STALE);
        ASSERT_EQ(pass(&l, 50, 98, 0), GROUP_DONE);
        ASSERT_EQ(group(&l)->n_expired, 49);
        ASSERT_EQ(settle(&l, OUTCOME_ACK, 0, 3, 1), GROUP_DONE);
        ASSERT_EQ(owner(&l, 99), 1);
        tick(&l, 5000);
        ASSERT_EQ(owner(&l, 4), 1);
        ASSERT_EQ(group(&l)->n_leased, 4);
        log_done(&l);
}

TEST(a_damaged_outcome_that_lies_with_messages_is_none) {
        struct slice batch;
        struct builder b;
        struct log l;

        log_init(&l);
        produce(&l, 1, 2);
        ASSERT_EQ(join(&l, "g", 1, 8), GROUP_DONE);
        group_write_settle(&l.body,
                           &(struct group_settle){ .outcome = OUTCOME_ACK,
                                                   .group_id = group(&l)->id,
                                                   .delivery = 1 });
        builder_init(&b, 4096, 4096);
        ASSERT_OK(builder_append(&b, NULL, 0, l.body.data, l.body.size, NULL, 0, 1000));
        ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
        builder_done(&b);
        byte_writer_done(&l.body);

        ((uint8_t *) batch.data)[batch.size - 3] ^= 1;
        ASSERT_OK(apply_with_messages(&l, batch));
        ASSERT_EQ(group(&l)->n_acked, 0);
        ((uint8_t *) batch.data)[batch.size - 3] ^= 1;
        ASSERT_OK(apply_with_messages(&l, batch));
        ASSERT_EQ(group(&l)->n_acked, 1);
        slice_done(&batch);
        log_done(&l);
}

/* ---- By chance ---- */

#define MESSAGES 600u
#define MEMBERS 4u

struct fate {
        bool is_done;
        uint64_t member; /* 0: nobody has it */
        uint32_t delivery;
};

/* What must hold of every group, whatever came before (I1, I2). */
static void check_group(struct group *g) {
        uint64_t n_leased = 0, n_waiting = 0, n_done;

        for (uint64_t i = g->first_offset; i < g->next_offset; i++) {
                bool is_done = offsets_has(&g->done, i);

                ASSERT_FALSE(group_lease(g, i) && group_waiting(g, i));
                if (is_done)
                        continue;
                ASSERT_TRUE(group_lease(g, i) || group_waiting(g, i));
                n_leased += group_lease(g, i) != NULL;
                n_waiting += group_waiting(g, i) != NULL;
        }
        ASSERT_EQ(n_leased, g->n_leased);
        ASSERT_EQ(n_waiting, g->n_waiting[0] + g->n_waiting[1] + g->n_waiting[2]);
        n_done = g->next_offset > g->first_offset
                         ? offsets_count(&g->done, g->first_offset, g->next_offset - 1)
                         : 0;
        ASSERT_EQ(n_done + n_leased + n_waiting, g->next_offset - g->first_offset);
        MAP_FOREACH(&g->leases, n) {
                const struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                ASSERT_GE(l->first, g->first_offset);
                ASSERT_EQ(l->n_held,
                          l->last - l->first + 1 - offsets_count(&g->done, l->first, l->last));
        }
        MAP_FOREACH(&g->waiting, n) {
                const struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                ASSERT_GE(w->first, g->first_offset);
                ASSERT_EQ(w->n_held,
                          w->last - w->first + 1 - offsets_count(&g->done, w->first, w->last));
        }
        MAP_FOREACH(&g->members, n) {
                const struct member *m = CONTAINER_OF(n, struct member, by_id);
                uint64_t n_held = 0;

                LIST_FOREACH(&m->leases, l, struct lease, of_member)
                        n_held += l->n_held;
                ASSERT_EQ(n_held, m->n_leased);
                ASSERT_LE(n_held, MAX(m->window, (uint32_t) n_held));
                if (m->has_departed)
                        ASSERT_TRUE(m->window == 0 && n_held > 0);
        }
}

static struct byte_writer bytes_of(const struct state *s) {
        struct byte_writer w;

        byte_writer_init(&w, 0);
        ASSERT_OK(state_encode(s, &w));
        return w;
}

/* As a checkpoint and a start would have it. */
static void reload(struct log *l) {
        struct byte_writer w = bytes_of(l->state), again;
        struct state *s;

        ASSERT_OK(state_new(&s));
        ASSERT_OK(state_decode(s, w.data, w.size));
        s->index = l->state->index;
        s->term = l->state->term;
        s->time_ms = l->state->time_ms;
        again = bytes_of(s);
        ASSERT_EQ(again.size, w.size);
        ASSERT_MEM(again.data, w.data, w.size);
        byte_writer_done(&w);
        byte_writer_done(&again);
        l->state = state_free(l->state);
        l->state = s;
}

static void random_step(struct log *l, struct random *random, struct fate *fates) {
        const uint64_t member = 1 + random_below(random, MEMBERS);
        uint64_t first = random_below(random, MESSAGES), last = first + random_below(random, 20);
        struct partition *p = state_partition(l->state, 1);
        uint32_t delivery = (uint32_t) random_between(random, 1, 3);
        enum group_result r;

        l->time_ms += (int64_t) random_below(random, 200); /* each entry has its own */
        switch (random_below(random, 13)) {
        case 0:
        case 1:
                if (!p || p->next_offset < MESSAGES - 50)
                        produce(l, 1, (unsigned) random_between(random, 1, 50));
                return;
        case 2:
                (void) join(l, "g", member, (uint32_t) random_between(random, 1, 60));
                return;
        case 3:
                leave(l, member, (enum group_leave) random_below(random, 3));
                return;
        case 4:
                tick(l, l->time_ms + (int64_t) random_below(random, 5000));
                return;
        case 5:
                if (random_below(random, 20) == 0)
                        apply(l, ENTRY_NOOP);
                return;
        case 6:
                while (group_first_dying(group(l))) {
                        struct waiting *w = group_first_dying(group(l));

                        for (uint64_t i = w->first; i <= w->last; i++)
                                fates[i].is_done = true;
                        ASSERT_EQ(settle(l, OUTCOME_BURY, w->first, w->last, 0), GROUP_DONE);
                }
                return;
        case 7:
                if (random_below(random, 4) == 0) {
                        const uint64_t next = group(l)->next_offset;

                        if (pass(l, first, last, random_below(random, 3) ? l->time_ms + 1000 : 0) ==
                            GROUP_DONE)
                                for (uint64_t i = next; i <= last; i++)
                                        fates[i].is_done = offsets_has(&group(l)->done, i) ||
                                                           i < group(l)->first_offset;
                }
                return;
        default:
                break;
        }

        /* What is acknowledged is what is leased under that delivery, no more and no less. */
        for (uint64_t i = first; i <= last && i < MESSAGES; i++) {
                const struct lease *lease = group_lease(group(l), i);

                fates[i].delivery = lease && lease->delivery == delivery ? delivery : 0;
        }
        if (random_below(random, 3) > 0) {
                r = settle(l, OUTCOME_ACK, first, last, delivery);
                for (uint64_t i = first; i <= last && i < MESSAGES && last < group(l)->next_offset;
                     i++)
                        fates[i].is_done = fates[i].is_done || (fates[i].delivery == delivery);
                if (r == GROUP_DONE || r == GROUP_ALREADY)
                        for (uint64_t i = first; i <= last; i++)
                                ASSERT_TRUE(fates[i].is_done);
        } else
                (void) settle(l,
                              random_below(random, 2) ? OUTCOME_NACK : OUTCOME_RELEASE,
                              first,
                              last,
                              delivery);
}

TEST(whatever_happens_each_message_is_in_one_place, .timeout_sec = 60) {
        for (uint64_t seed = 1; seed <= 60; seed++) {
                struct fate fates[MESSAGES + 50] = {};
                struct random random;
                struct log l;

                random_init(&random, seed);
                log_init(&l);
                (void) join(&l, "g", 1, 30);
                for (unsigned step = 0; step < 400; step++) {
                        random_step(&l, &random, fates);
                        check_group(group(&l));
                        for (uint64_t i = 0; i < group(&l)->next_offset; i++)
                                ASSERT_EQ(fates[i].is_done,
                                          i < group(&l)->first_offset ||
                                                  offsets_has(&group(&l)->done, i));
                        if (step % 37 == 0)
                                reload(&l);
                }
                log_done(&l);
        }
}

static void check_same(const struct log *x, const struct log *y) {
        struct byte_writer a = bytes_of(x->state), b = bytes_of(y->state);

        ASSERT_EQ(a.size, b.size);
        ASSERT_MEM(a.data, b.data, a.size);
        byte_writer_done(&a);
        byte_writer_done(&b);
}

/* One replica goes on from a checkpoint, the other has applied all: they say the same, at each entry. */
TEST(a_checkpoint_in_the_middle_changes_nothing) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct fate fates[2][MESSAGES + 50] = {};
                struct random random[2];
                struct log l[2];

                for (unsigned k = 0; k < 2; k++) {
                        random_init(random + k, seed);
                        log_init(l + k);
                        (void) join(l + k, "g", 1, 30);
                }
                for (unsigned step = 0; step < 300; step++) {
                        for (unsigned k = 0; k < 2; k++)
                                random_step(l + k, random + k, fates[k]);
                        check_same(l, l + 1);
                        if (step % 10 == 0)
                                reload(l + 1);
                }
                log_done(l);
                log_done(l + 1);
        }
}

/* After a change of leader, before anybody has joined anew: what is due then is ready on both, or on
 * none. */
TEST(a_checkpoint_while_nobody_has_joined_anew_changes_nothing) {
        struct log l[2];

        for (unsigned k = 0; k < 2; k++) {
                log_init(l + k);
                ASSERT_EQ(join(l + k, "g", 1, 8), GROUP_DONE);
                produce(l + k, 1, 4);
                ASSERT_EQ(settle(l + k, OUTCOME_NACK, 1, 1, 1), GROUP_DONE);
                apply(l + k, ENTRY_NOOP);
                if (k == 1)
                        reload(l + k);
                l[k].time_ms = group_due_ms(group(l + k)) + 1;
                produce(l + k, 1, 1);
        }
        check_same(l, l + 1);
        log_done(l);
        log_done(l + 1);
}
