/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/node/chronicle.h"

#include "base/alloc.h"
#include "tests/lib/test.h"

static void add(struct chronicle *c, uint64_t node) {
        chronicle_add(c,
                      &(struct chronicle_event){ .kind = CHRONICLE_NODE_UP, .node_id = node },
                      "Node %u is up",
                      (unsigned) node);
}

TEST(events_come_in_order_from_where_one_was) {
        struct chronicle c;

        chronicle_init(&c, 7);
        ASSERT_NULL(chronicle_next(&c, 7, 0));
        add(&c, 1);
        add(&c, 2);
        ASSERT_EQ(chronicle_next(&c, 7, 0)->number, 1);
        ASSERT_STREQ(chronicle_next(&c, 7, 1)->text, "Node 2 is up");
        ASSERT_NULL(chronicle_next(&c, 7, 2));
        ASSERT_NULL(chronicle_next(&c, 7, UINT64_MAX));
        /* of another life: from the beginning */
        ASSERT_EQ(chronicle_next(&c, 8, 2)->number, 1);
        chronicle_done(&c);
}

TEST(who_was_away_for_long_sees_a_gap) {
        struct chronicle c;

        chronicle_init(&c, 7);
        for (uint64_t i = 1; i <= CHRONICLE_EVENTS + 10; i++)
                add(&c, i);
        ASSERT_EQ(chronicle_next(&c, 7, 3)->number, 11);
        ASSERT_EQ(chronicle_next(&c, 1, 0)->number, 11);
        ASSERT_EQ(chronicle_next(&c, 7, CHRONICLE_EVENTS + 9)->node_id, CHRONICLE_EVENTS + 10);
        for (uint64_t i = 11; i <= CHRONICLE_EVENTS + 10; i++)
                ASSERT_EQ(chronicle_next(&c, 7, i - 1)->number, i);
        chronicle_done(&c);
}

TEST(without_memory_events_are_a_gap) {
        struct chronicle c;

        chronicle_init(&c, 7);
        mem_fail_at(1);
        add(&c, 1);
        (void) mem_fail_at(0);
        ASSERT_NULL(chronicle_next(&c, 7, 0));
        add(&c, 2);
        ASSERT_EQ(chronicle_next(&c, 7, 0)->number, 2);
        chronicle_done(&c);
}

TEST(kinds_have_names) {
        for (unsigned i = 0; i < _CHRONICLE_KIND_MAX; i++)
                ASSERT_GT(strlen(chronicle_kind_name(i)), 0);
}
