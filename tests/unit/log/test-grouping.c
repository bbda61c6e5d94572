/* SPDX-License-Identifier: Apache-2.0 */
/* The division of topics among packs, and what the manifest notes about a pack. */
#include "base/random.h"
#include "log/store/grouping.h"
#include "tests/lib/test.h"

#define SEGMENT_BYTES (UINT64_C(64) << 20)
#define TOPICS_MAX 3000u
#define PARTITIONS 2u /* of each topic */

struct topics {
        unsigned n;
        uint64_t n_bytes[TOPICS_MAX], lifetimes[TOPICS_MAX];
        enum grouping_kind kinds[TOPICS_MAX];
        unsigned groups[TOPICS_MAX], n_groups;
};

static void describe(void *userdata, struct grouping_item *item) {
        const struct topics *t = userdata;

        item->topic = item->partition_id % t->n;
        item->kind = t->kinds[item->topic];
        item->lifetime = t->lifetimes[item->topic];
}

static void plan(struct topics *t, struct grouping_limits limits) {
        _cleanup_(grouping_done) struct grouping g = {};

        for (uint64_t id = PARTITIONS * t->n; id-- > 0;)
                ASSERT_OK(grouping_add(&g, id, t->n_bytes[id % t->n] / PARTITIONS));
        ASSERT_OK(
                grouping_plan(&g, &(struct grouping_hints){ SEGMENT_BYTES, describe, t }, limits));
        t->n_groups = g.n_groups;
        ASSERT_LE(g.n_groups, limits.n_max);
        for (unsigned i = 0; i < t->n; i++) {
                t->groups[i] = grouping_find(&g, i);
                ASSERT_LT(t->groups[i], g.n_groups);
                ASSERT_EQ(grouping_find(&g, t->n + i), t->groups[i]);
        }
}

TEST(kinds_never_share_a_group_and_a_large_topic_has_no_small_neighbour) {
        static struct topics t;

        for (uint64_t seed = 1; seed <= 300; seed++) {
                uint64_t sum = 0;
                struct random r;

                random_init(&r, seed);
                t.n = 1 + (unsigned) random_below(&r, seed % 2 ? 12 : 90);
                for (unsigned i = 0; i < t.n; i++) {
                        t.n_bytes[i] = UINT64_C(2) << random_below(&r, 24);
                        t.kinds[i] = (enum grouping_kind) random_below(&r, _GROUPING_KIND_MAX);
                        t.lifetimes[i] = random_below(&r, 4);
                        sum += t.n_bytes[i];
                }
                plan(&t,
                     (struct grouping_limits){ .n_wanted = seed % 3 ? PACK_SLOTS : 1,
                                               .n_max = PACK_SLOTS });
                for (unsigned i = 0; i < t.n; i++)
                        for (unsigned k = 0; k < t.n; k++) {
                                const bool is_large = t.n_bytes[i] >= SEGMENT_BYTES / 8 &&
                                                      t.n_bytes[i] > sum / 64;

                                if (t.kinds[i] != t.kinds[k] ||
                                    (is_large && t.n_bytes[k] < MIN(sum, SEGMENT_BYTES) / 8))
                                        ASSERT_NE(t.groups[i], t.groups[k]);
                        }
                plan(&t, (struct grouping_limits){ .n_wanted = 1, .n_max = 1 + seed % 5 });
        }
}

TEST(each_of_twenty_equal_topics_has_at_most_three_neighbours_and_always_the_same) {
        static struct topics t = { .n = 23,
                                   .n_bytes = { 10, 10, 10 },
                                   .kinds = {
                                           GROUPING_STREAM, GROUPING_QUEUE, GROUPING_COMPACTED } };
        unsigned first[23];

        for (uint64_t seed = 1; seed <= 20; seed++) {
                unsigned counts[PACK_SLOTS] = {};
                struct random r;

                random_init(&r, seed);
                for (unsigned i = 3; i < t.n; i++)
                        t.n_bytes[i] = random_between(&r, 2500000, 3500000);
                plan(&t, GROUPING_WIDE);
                for (unsigned i = 0; i < t.n; i++)
                        ASSERT_LE(++counts[t.groups[i]], 4);
                if (seed == 1)
                        memcpy(first, t.groups, sizeof(first));
                ASSERT_MEM(t.groups, first, sizeof(first));
        }
}

TEST(topics_with_equal_lifetimes_are_joined_first) {
        static struct topics t = { .n = 4,
                                   .n_bytes = { 9000000, 9000000, 9000000, 9000000 },
                                   .lifetimes = { 7, 30, 7, 30 } };

        plan(&t, (struct grouping_limits){ .n_wanted = 2, .n_max = 2 });
        ASSERT_EQ(t.groups[0], t.groups[2]);
        ASSERT_EQ(t.groups[1], t.groups[3]);
        ASSERT_NE(t.groups[0], t.groups[1]);
}

TEST(thousands_of_topics_take_four_groups) {
        static struct topics t = { .n = TOPICS_MAX };

        for (unsigned i = 0; i < t.n; i++) {
                t.n_bytes[i] = 8000000 / (i + 1);
                t.kinds[i] = i < 10 ? GROUPING_STREAM : i % _GROUPING_KIND_MAX;
        }
        plan(&t, GROUPING_WIDE);
        ASSERT_EQ(t.n_groups, 4);
}

TEST(small_topics_use_the_free_slots_and_leave_large_ones_alone) {
        static struct topics t;

        for (unsigned n_large = 0; n_large <= 4; n_large += 4)
                for (t.n = 65; t.n <= 1024; t.n += 7) {
                        unsigned counts[PACK_SLOTS] = {};

                        for (unsigned i = 0; i < t.n; i++)
                                t.n_bytes[i] = i < n_large
                                                       ? SEGMENT_BYTES / 7
                                                       : SEGMENT_BYTES / 7 * (7 - n_large) / t.n;
                        plan(&t, GROUPING_WIDE);
                        for (unsigned i = 0; i < t.n; i++)
                                counts[t.groups[i]]++;
                        for (unsigned i = 0; i < t.n; i++)
                                ASSERT_LE(counts[t.groups[i]] * t.n_bytes[i], SEGMENT_BYTES / 4);
                }
}

static void describe_alone(void *, struct grouping_item *item) {
        item->topic = item->partition_id;
        item->kind = item->partition_id % _GROUPING_KIND_MAX;
}

TEST(a_hundred_thousand_topics_take_four_groups) {
        _cleanup_(grouping_done) struct grouping g = {};

        for (uint64_t id = 0; id < 100000; id++)
                ASSERT_OK(grouping_add(&g, id, 600));
        ASSERT_OK(grouping_plan(&g,
                                &(struct grouping_hints){ SEGMENT_BYTES, describe_alone, nullptr },
                                GROUPING_WIDE));
        ASSERT_EQ(g.n_groups, 4);
}

TEST(spans_include_every_partition_and_survive_the_manifest) {
        for (uint64_t seed = 1; seed <= 200; seed++) {
                _cleanup_(byte_writer_done) struct byte_writer w = {};
                struct pack_extent extents[12];
                struct pack p = { .extents = extents, .notes.dead_ms = (int64_t) seed };
                struct pack listed = { .health = PACK_UNREADABLE };
                struct pack_notes notes;
                struct byte_reader b;
                struct random r;
                unsigned n_runs = 0;

                random_init(&r, seed);
                for (uint64_t id = 0, n = 1 + random_below(&r, ELEMENTSOF(extents));
                     p.n_extents < n;) {
                        const uint64_t gap = random_below(&r, 2) * random_below(&r, 9);

                        n_runs += gap > 0 || p.n_extents == 0;
                        id += 1 + gap;
                        extents[p.n_extents++].partition_id = id;
                }
                pack_find_spans(&p);
                p.notes.has_texts = seed % 2;
                pack_notes_encode(&p.notes, &w);
                byte_reader_init(&b, w.data, w.size - 1);
                ASSERT_ERROR(pack_notes_decode(&b, &notes), EBADMSG);
                byte_reader_init(&b, w.data, w.size);
                ASSERT_OK(pack_notes_decode(&b, &notes));
                pack_set_notes(&listed, &notes);

                ASSERT_EQ(listed.notes.dead_ms, seed);
                ASSERT_EQ(listed.notes.has_texts, seed % 2);
                for (uint64_t id = 0; id < 130; id++)
                        if (pack_extent(&p, id) || n_runs + p.notes.has_texts <= PACK_SPANS_MAX)
                                ASSERT_EQ(pack_may_have(&listed, id), pack_extent(&p, id) != NULL);
        }
}
