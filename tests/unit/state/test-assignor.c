/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants of state/groups/ordered/assignor.h, on random groups. */
#include "base/random.h"
#include "state/groups/ordered/assignor.h"
#include "tests/lib/test.h"

#define MEMBERS 9u
#define TOPICS 5u
#define PARTITIONS 60u

struct sample {
        uint32_t subscribers[TOPICS][MEMBERS];
        struct assignor_topic topics[TOPICS];
        struct assignor_partition partitions[PARTITIONS];
        uint32_t before[PARTITIONS];
        size_t n_members, n_partitions, counts[MEMBERS], n_kept;
};

static void run_sample(struct sample *s, uint64_t seed, bool is_uniform) {
        struct random r;
        uint64_t n_previous;

        random_init(&r, seed);
        *s = (struct sample){ .n_members = random_between(&r, 1, MEMBERS) };
        s->n_partitions = random_below(&r, PARTITIONS + 1);
        n_previous = random_between(&r, 1, s->n_members);
        for (size_t t = 0; t < TOPICS; t++) {
                s->topics[t].subscribers = s->subscribers[t];
                for (uint32_t m = 0; m < s->n_members; m++)
                        if (is_uniform || random_chance(&r, 1, 2))
                                s->subscribers[t][s->topics[t].n_subscribers++] = m;
        }
        for (size_t i = 0; i < s->n_partitions; i++) {
                s->before[i] = random_chance(&r, 1, 4) ? ASSIGNOR_NOBODY
                                                       : (uint32_t) random_below(&r, n_previous);
                s->partitions[i] =
                        (struct assignor_partition){ s->topics + random_below(&r, TOPICS),
                                                     s->before[i] };
        }
        ASSERT_OK(assignor_run(s->partitions, s->n_partitions, s->n_members));
        for (size_t i = 0; i < s->n_partitions; i++)
                if (s->partitions[i].member != ASSIGNOR_NOBODY) {
                        s->counts[s->partitions[i].member]++;
                        s->n_kept += s->partitions[i].member == s->before[i];
                }
}

TEST(the_result_is_complete_even_and_stable) {
        for (uint64_t seed = 1; seed <= 4000; seed++) {
                struct assignor_partition again[PARTITIONS];
                struct sample s;

                run_sample(&s, seed, /* is_uniform= */ seed % 4 == 0);
                memcpy(again, s.partitions, sizeof(again));
                ASSERT_OK(assignor_run(again, s.n_partitions, s.n_members));
                for (size_t i = 0; i < s.n_partitions; i++) {
                        const struct assignor_topic *t = s.partitions[i].topic;
                        const uint32_t member = s.partitions[i].member;
                        bool is_subscriber = false;

                        for (size_t k = 0; k < t->n_subscribers; k++) {
                                ASSERT_NE(member, ASSIGNOR_NOBODY);
                                ASSERT_LE(s.counts[member], s.counts[t->subscribers[k]] + 1);
                                is_subscriber = is_subscriber || t->subscribers[k] == member;
                        }
                        ASSERT_EQ(is_subscriber, member != ASSIGNOR_NOBODY);
                        ASSERT_EQ(again[i].member, member);
                }
        }
}

TEST(with_equal_subscriptions_as_few_partitions_move_as_possible) {
        for (uint64_t seed = 1; seed <= 4000; seed++) {
                size_t had[MEMBERS] = {}, best = 0, n_larger;
                struct sample s;

                run_sample(&s, seed, /* is_uniform= */ true);
                for (size_t i = 0; i < s.n_partitions; i++)
                        if (s.before[i] != ASSIGNOR_NOBODY)
                                had[s.before[i]]++;
                n_larger = s.n_partitions % s.n_members;
                for (size_t m = 0; m < s.n_members; m++) {
                        const size_t share = s.n_partitions / s.n_members;
                        const bool keeps_more = had[m] > share && n_larger > 0;

                        best += MIN(had[m], share) + keeps_more;
                        n_larger -= keeps_more;
                }
                ASSERT_EQ(s.n_kept, best);
        }
}
