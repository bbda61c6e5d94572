/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated rules of ordered groups. Every step also goes through a checkpoint. */
#include <stdio.h>

#include "base/text/parse.h"
#include "base/random.h"
#include "state/groups/positions/position-metadata.h"
#include "state/state.h"
#include "tests/lib/test.h"

#define PARTITIONS 4u

static char *const topics[] = { (char *) "t" };

static int try_apply(struct state *s, struct byte_writer *w) {
        const int r = state_apply(s,
                                  &(struct entry){ .kind = ENTRY_ADMIN,
                                                   .index = s->index + 1,
                                                   .term = 1,
                                                   .body = w->data,
                                                   .body_bytes = (uint32_t) w->size });

        byte_writer_done(w);
        return r;
}

/* Applies @w, and replaces the state by what its checkpoint decodes to. */
static void apply(struct state **s, struct byte_writer *w) {
        _cleanup_(byte_writer_done) struct byte_writer first = {}, second = {};
        struct state *copy;

        ASSERT_OK(try_apply(*s, w));
        ASSERT_OK(state_encode(*s, &first));
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, first.data, first.size));
        ASSERT_OK(state_encode(copy, &second));
        ASSERT_EQ(first.size, second.size);
        ASSERT_MEM(first.data, second.data, first.size);
        ASSERT_EQ(copy->ordered.n_partitions, (*s)->ordered.n_partitions);
        ASSERT_EQ(copy->ordered.n_subscriptions, (*s)->ordered.n_subscriptions);
        state_free(*s);
        *s = copy;
}

static struct state *state_with_topic(void) {
        struct byte_writer w = {};
        struct state *s;

        ASSERT_OK(state_new(&s));
        byte_writer_u8(&w, ADMIN_TOPIC_CREATE);
        byte_writer_string(&w, "t");
        byte_writer_uleb(&w, PARTITIONS);
        byte_writer_uleb(&w, 1);
        apply(&s, &w);
        return s;
}

static void
write_op(struct byte_writer *w, enum ordered_op op, const char *member, uint64_t number) {
        if (op == ORDERED_OP_JOIN)
                ordered_write_join(w, "g", member, 1000, topics, 1);
        else
                ordered_write_op(w, op, "g", member, op == ORDERED_OP_TARGET ? 1 : number);
        if (op == ORDERED_OP_TARGET)
                byte_writer_uleb(w, number);
}

/* Returns the group's generation afterwards; 0 if it is gone. */
static uint64_t run(struct state **s, enum ordered_op op, const char *member, uint64_t number) {
        const struct ordered_group *g;
        struct byte_writer w = {};

        write_op(&w, op, member, number);
        apply(s, &w);
        g = ordered_group(&(*s)->ordered, "g");
        return g ? g->generation : 0;
}

static bool owns(const struct state *s, const char *member, uint64_t generation) {
        return ordered_owns(ordered_group(&s->ordered, "g"), member, generation, 1);
}

TEST(a_partition_moves_only_after_its_revocation_is_acknowledged) {
        _cleanup_(state_freep) struct state *s = state_with_topic();
        uint64_t granted, revoked, now;

        (void) run(&s, ORDERED_OP_JOIN, "a", 0);
        (void) run(&s, ORDERED_OP_JOIN, "b", 0);
        granted = run(&s, ORDERED_OP_TARGET, "a", 1);
        revoked = run(&s, ORDERED_OP_TARGET, "b", 1);
        (void) run(&s, ORDERED_OP_RELEASE, "a", granted);
        ASSERT_TRUE(owns(s, "a", granted));
        ASSERT_FALSE(owns(s, "b", revoked));

        now = run(&s, ORDERED_OP_RELEASE, "a", revoked);
        ASSERT_TRUE(owns(s, "b", now));
        ASSERT_FALSE(owns(s, "b", now + 1));
        ASSERT_FALSE(owns(s, "a", now));

        /* Owning it again does not revive the old generation. */
        now = run(&s, ORDERED_OP_TARGET, "a", 1);
        now = run(&s, ORDERED_OP_LEAVE, "b", now);
        ASSERT_TRUE(owns(s, "a", now));
        ASSERT_FALSE(owns(s, "a", granted));
}

TEST(generations_never_repeat_and_a_late_leave_has_no_effect) {
        _cleanup_(state_freep) struct state *s = state_with_topic();
        const uint64_t first = run(&s, ORDERED_OP_JOIN, "a", 0);
        uint64_t second;

        ASSERT_EQ(run(&s, ORDERED_OP_LEAVE, "a", first), 0u);
        second = run(&s, ORDERED_OP_JOIN, "a", 0);
        ASSERT_GT(second, first);
        ASSERT_EQ(run(&s, ORDERED_OP_LEAVE, "a", first), second);
}

TEST(joins_beyond_a_limit_have_no_effect) {
        _cleanup_(state_freep) struct state *s = state_with_topic();
        struct byte_writer w = {};
        char name[16];

        for (unsigned i = 0; i <= ORDERED_GROUPS_MAX; i++) {
                (void) snprintf(name, sizeof(name), "n%u", i);
                ordered_write_join(&w, "g", name, 1000, topics, 1);
                ordered_write_join(&w, name, "a", 1000, topics, 1);
        }
        apply(&s, &w);
        ASSERT_EQ(s->ordered.by_name.n_nodes, ORDERED_GROUPS_MAX);
        ASSERT_EQ(ordered_group(&s->ordered, "g")->members.n_nodes, ORDERED_MEMBERS_MAX);
        ASSERT_NOT_NULL(ordered_exceeded_limit(&s->ordered, "g", "new", 1));
        ASSERT_NULL(ordered_exceeded_limit(&s->ordered, "g", "n0", 1));
        ASSERT_NOT_NULL(ordered_exceeded_limit(&s->ordered, "g", "n0", ORDERED_SUBSCRIPTIONS_MAX));
}

/* Member "a", unless the group is to be removed, with partition 1 twice and an unknown one. */
static void write_replace(struct byte_writer *w, uint64_t generation, bool has_member) {
        _cleanup_(byte_writer_done) struct byte_writer body = {};

        byte_writer_string(&body, "details");
        byte_writer_uleb(&body, has_member);
        if (has_member) {
                ordered_write_member(&body,
                                     &(struct ordered_member){
                                             .name = (char *) "a",
                                             .joined = generation,
                                             .session_ms = 1000,
                                             .details = { (uint8_t *) "xyz", 3 },
                                     });
                byte_writer_bytes(&body, (uint8_t[]){ 3, 1, 1, 99 }, 4);
        }
        ordered_write_op(w, ORDERED_OP_REPLACE, "g", "", generation);
        byte_writer_blob(w, body.data, body.size);
}

TEST(classic_groups_and_other_groups_do_not_affect_each_other) {
        _cleanup_(state_freep) struct state *s = state_with_topic();
        struct byte_writer w = {};

        write_replace(&w, 7, true);
        apply(&s, &w);
        ASSERT_EQ(s->ordered.n_partitions, 1);
        ASSERT_MEM(ordered_member(ordered_group(&s->ordered, "g"), "a")->details.data, "xyz", 3);
        ASSERT_TRUE(owns(s, "a", 7) && !owns(s, "a", 6) && !owns(s, "b", 7));
        ASSERT_EQ(run(&s, ORDERED_OP_JOIN, "b", 0), 7);
        ASSERT_EQ(run(&s, ORDERED_OP_LEAVE, "a", 7), 7);

        write_replace(&w, 7, false);
        apply(&s, &w);
        ASSERT_EQ(run(&s, ORDERED_OP_JOIN, "b", 0), 8);
        write_replace(&w, 20, true);
        apply(&s, &w);
        ASSERT_EQ(ordered_group(&s->ordered, "g")->generation, 8);
}

TEST(a_damaged_replacement_leaves_a_valid_state) {
        for (uint64_t seed = 1; seed <= 1000; seed++) {
                _cleanup_(state_freep) struct state *s = state_with_topic();
                struct byte_writer w = {};
                struct random r;
                int k;

                random_init(&r, seed);
                write_replace(&w, 7, true);
                w.data[random_between(&r, 1, w.size - 1)] = (uint8_t) random_u64(&r);
                k = try_apply(s, &w);
                ASSERT_TRUE(k == 0 || k == -EBADMSG || k == -EPROTONOSUPPORT);
                apply(&s, &w);
        }
}

static void commit(struct state **s, const char *metadata) {
        struct byte_writer w = {};

        byte_writer_string(&w, "g");
        byte_writer_uleb(&w, 1);
        byte_writer_uleb(&w, 5);
        if (metadata)
                position_metadata_write(&w, "g", 1, metadata);
        ASSERT_OK(state_apply(*s,
                              &(struct entry){ .kind = ENTRY_GROUP,
                                               .index = (*s)->index + 1,
                                               .term = 1,
                                               .body = w.data,
                                               .body_bytes = (uint32_t) w.size }));
        byte_writer_done(&w);
        apply(s, &w);
}

TEST(offset_metadata_lasts_until_the_next_commit) {
        _cleanup_(state_freep) struct state *s = state_with_topic();

        commit(&s, "note");
        ASSERT_TRUE(streq(position_metadata(s, "g", 1), "note"));
        ASSERT_EQ(s->position_metadata_bytes, 4);
        commit(&s, NULL);
        ASSERT_TRUE(streq(position_metadata(s, "g", 1), ""));
        ASSERT_EQ(s->position_metadata_bytes, 0);
}

TEST(random_and_damaged_operations_leave_a_valid_state) {
        static const char *const members[] = { "a", "b", "c" };

        for (uint64_t seed = 1; seed <= 200; seed++) {
                _cleanup_(state_freep) struct state *s = state_with_topic();
                uint64_t generation = 0;
                struct byte_writer w = {};
                struct random r;
                int k;

                random_init(&r, seed);
                for (unsigned i = 0; i < 60; i++) {
                        const enum ordered_op op = (enum ordered_op) random_between(&r, 1, 4);

                        generation = run(&s,
                                         op,
                                         members[random_below(&r, 3)],
                                         random_below(&r,
                                                      op == ORDERED_OP_TARGET ? PARTITIONS + 2
                                                                              : generation + 2));
                }
                write_op(&w, (enum ordered_op) random_between(&r, 1, 4), "a", 1);
                w.data[random_between(&r, 1, w.size - 1)] = (uint8_t) random_u64(&r);
                k = try_apply(s, &w);
                ASSERT_TRUE(k == 0 || k == -EBADMSG || k == -EPROTONOSUPPORT);
                apply(&s, &w);
        }
}

TEST(wide_names_are_utf8_without_control_characters) {
        static const char *const bad[] = { "",         "a\n",          "\x7f",
                                           "\xc2\x9b", "\x80",         "\xc3",
                                           "\xc0\xaf", "\xed\xa0\x80", "\xf4\x90\x80\x80" };
        char name[TOPIC_NAME_MAX + 2] = {};

        ASSERT_TRUE(wide_name_is_valid("a.b/c \xc3\xbc\xe2\x82\xac\xf0\x9f\x93\xa6"));
        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                ASSERT_FALSE(wide_name_is_valid(bad[i]));
        memset(name, 'a', TOPIC_NAME_MAX + 1);
        ASSERT_FALSE(wide_name_is_valid(name));
        ASSERT_TRUE(wide_name_is_valid(name + 1));
}
