/* SPDX-License-Identifier: Apache-2.0 */

/* Members and majorities, held against their definitions for every small group. */

#include "raft/membership.h"

#include "base/random.h"
#include "tests/lib/test.h"

#define SMALL 5u /* members of the groups that are tried exhaustively */

static const unsigned flags_of[] = {
        RAFT_VOTER,
        RAFT_LEARNER,
        RAFT_VOTER | RAFT_VOTER_OLD,
        RAFT_VOTER_OLD,
        RAFT_VOTER_OLD | RAFT_LEARNER,
};

/* The @k-th group of @n members: each with each kind of flags. */
static struct raft_membership group(unsigned n, unsigned k) {
        struct raft_membership m = { .n = n };

        for (unsigned i = 0; i < n; i++, k /= ELEMENTSOF(flags_of))
                m.members[i] = (struct raft_member){
                        .node_id = 1 + i / 2, /* pairs of incarnations */
                        .incarnation = i,
                        .flags = flags_of[k % ELEMENTSOF(flags_of)],
                };
        return m;
}

static unsigned n_groups(unsigned n) {
        unsigned k = 1;

        while (n-- > 0)
                k *= ELEMENTSOF(flags_of);
        return k;
}

#define FOREACH_GROUP(m)                                                                           \
        for (unsigned _n = 0; _n <= SMALL; _n++)                                                   \
                for (unsigned _k = 0; _k < n_groups(_n); _k++)                                     \
                        for (struct raft_membership m = group(_n, _k), *_once = &m; _once;         \
                             _once = NULL)                                                         \
                                if (membership_check(&m) == 0)

static unsigned voters(const struct raft_membership *m, unsigned half, unsigned set) {
        unsigned n = 0;

        for (unsigned i = 0; i < m->n; i++)
                n += (m->members[i].flags & half) && (set & 1u << i);
        return n;
}

static bool is_majority(const struct raft_membership *m, unsigned set) {
        bool of_new = 2 * voters(m, RAFT_VOTER, set) > voters(m, RAFT_VOTER, ~0u);
        bool of_old = 2 * voters(m, RAFT_VOTER_OLD, set) > voters(m, RAFT_VOTER_OLD, ~0u);

        return of_new && (of_old || voters(m, RAFT_VOTER_OLD, ~0u) == 0);
}

static void spread(unsigned set, bool ret[SMALL]) {
        for (unsigned i = 0; i < SMALL; i++)
                ret[i] = set & 1u << i;
}

TEST(a_quorum_is_more_than_half_of_each_half) {
        unsigned n = 0, n_joint = 0;

        FOREACH_GROUP(m) {
                n++;
                n_joint += membership_is_joint(&m);
                for (unsigned set = 0; set < 1u << m.n; set++) {
                        bool has[SMALL], lost[SMALL];

                        spread(set, has);
                        ASSERT_EQ(membership_has_quorum(&m, has), is_majority(&m, set));
                        spread(set, lost);
                        ASSERT_EQ(membership_has_lost(&m, lost), !is_majority(&m, ~set));
                }
        }
        ASSERT_GT(n, 1000);
        ASSERT_GT(n_joint, 1000);
}

TEST(two_quorums_meet) {
        FOREACH_GROUP(m)
        for (unsigned a = 0; a < 1u << m.n; a++)
                for (unsigned b = 0; b < 1u << m.n; b++)
                        if (is_majority(&m, a) && is_majority(&m, b))
                                ASSERT_NE(a & b, 0);
}

TEST(the_index_is_what_a_quorum_holds) {
        struct random random;

        random_init(&random, 1);
        FOREACH_GROUP(m) {
                uint64_t match[SMALL], index, expected = 0;

                for (unsigned i = 0; i < SMALL; i++)
                        match[i] = random_below(&random, 4);
                index = membership_index(&m, match);
                for (uint64_t candidate = 1; candidate < 4; candidate++) {
                        unsigned set = 0;

                        for (unsigned i = 0; i < m.n; i++)
                                set |= (match[i] >= candidate) << i;
                        if (is_majority(&m, set))
                                expected = candidate;
                }
                ASSERT_EQ(index, expected);
        }
}

#define N_IDS 4u /* that are members, or not, before and after a change */

static const unsigned flags_before[] = {
        0, /* it is no member */
        RAFT_VOTER,
        RAFT_LEARNER,
        RAFT_VOTER | RAFT_VOTER_OLD,
        RAFT_VOTER_OLD,
        RAFT_VOTER_OLD | RAFT_LEARNER,
};
static const unsigned flags_after[] = { 0, RAFT_VOTER, RAFT_LEARNER };

/* The @k-th choice: each id with each of @flags. Return: whether it is a membership. */
static bool
choose(const unsigned *flags, unsigned n_flags, unsigned k, struct raft_membership *ret) {
        ret->n = 0;
        for (unsigned i = 0; i < N_IDS; i++, k /= n_flags)
                if (flags[k % n_flags] != 0)
                        ret->members[ret->n++] = (struct raft_member){
                                .node_id = 1 + i / 2, /* pairs of incarnations */
                                .incarnation = i,
                                .flags = flags[k % n_flags],
                        };
        assert(k == 0);
        return membership_check(ret) == 0;
}

/* Those of the ids in @set that are members, as bits of their places. */
static unsigned places(const struct raft_membership *m, unsigned set) {
        unsigned places = 0;

        for (unsigned i = 0; i < m->n; i++)
                if (set & 1u << m->members[i].incarnation)
                        places |= 1u << i;
        return places;
}

/* Thesis 4.3: a majority of what is before shares a voter with one of what comes after. */
static void check_neighbours(const struct raft_membership *a, const struct raft_membership *b) {
        for (unsigned set = 0; set < 1u << N_IDS; set++)
                ASSERT_FALSE(is_majority(a, places(a, set)) && is_majority(b, places(b, ~set)));
}

TEST(neighbours_on_the_way_have_no_two_majorities) {
        unsigned n_steps = 0, n_ways = 0, n_added = 0, n_removed = 0;
        struct raft_membership from, target;

        for (unsigned f = 0; f < 6 * 6 * 6 * 6; f++) {
                if (!choose(flags_before, ELEMENTSOF(flags_before), f, &from))
                        continue;
                for (unsigned t = 0; t < 3 * 3 * 3 * 3; t++) {
                        struct raft_membership at, next;
                        unsigned n = 0;

                        if (!choose(flags_after, ELEMENTSOF(flags_after), t, &target))
                                continue;
                        n_ways++;
                        n_added += target.n > from.n;
                        n_removed += target.n < from.n;
                        for (at = from; !membership_is_same(&at, &target); at = next, n++) {
                                ASSERT_LT(n, 4);
                                ASSERT_OK(membership_step(&at, &target, &next));
                                ASSERT_OK(membership_check(&next));
                                check_neighbours(&at, &next);
                                n_steps++;
                        }
                }
        }
        ASSERT_GT(n_ways, 50000);
        ASSERT_GT(n_steps, n_ways);
        ASSERT_GT(n_added, 1000);
        ASSERT_GT(n_removed, 1000);
}

TEST(leaving_keeps_the_new_half_and_the_learners) {
        FOREACH_GROUP(m) {
                struct raft_membership left;

                if (!membership_is_joint(&m))
                        continue;
                membership_leave(&m, &left);
                ASSERT_OK(membership_check(&left));
                ASSERT_FALSE(membership_is_joint(&left));
                for (unsigned i = 0; i < m.n; i++) {
                        const struct raft_member *k = membership_find(
                                &left, m.members[i].node_id, m.members[i].incarnation);
                        unsigned flags = m.members[i].flags & ~(unsigned) RAFT_VOTER_OLD;

                        ASSERT_EQ(k ? k->flags : 0, flags);
                }
        }
}

TEST(a_change_of_learners_needs_no_joint_step) {
        const struct raft_membership from = {
                .n = 2, .members = { { 1, 1, RAFT_VOTER }, { 2, 1, RAFT_LEARNER } }
        };
        const struct raft_membership target = {
                .n = 2, .members = { { 1, 1, RAFT_VOTER }, { 3, 1, RAFT_LEARNER } }
        };
        struct raft_membership next;

        ASSERT_OK(membership_step(&from, &target, &next));
        ASSERT_TRUE(membership_is_same(&next, &target));
}

TEST(a_replaced_incarnation_goes_in_the_same_step) {
        const struct raft_membership from = {
                .n = 3,
                .members = { { 1, 1, RAFT_VOTER }, { 2, 5, RAFT_VOTER }, { 2, 9, RAFT_LEARNER } }
        };
        const struct raft_membership target = {
                .n = 2, .members = { { 1, 1, RAFT_VOTER }, { 2, 9, RAFT_VOTER } }
        };
        struct raft_membership next, last;

        ASSERT_OK(membership_step(&from, &target, &next));
        ASSERT_TRUE(membership_is_joint(&next));
        ASSERT_EQ(membership_find(&next, 1, 1)->flags, RAFT_VOTER | RAFT_VOTER_OLD);
        ASSERT_EQ(membership_find(&next, 2, 5)->flags, RAFT_VOTER_OLD);
        ASSERT_EQ(membership_find(&next, 2, 9)->flags, RAFT_VOTER);
        ASSERT_OK(membership_step(&next, &target, &last));
        ASSERT_TRUE(membership_is_same(&last, &target));
}

TEST(more_than_fit_are_refused) {
        struct raft_membership from = {}, target = {}, next;

        for (unsigned i = 0; i < 2; i++)
                from.members[from.n++] = (struct raft_member){ 1 + i, 0, RAFT_VOTER };
        for (unsigned i = 0; i < RAFT_MEMBERS_MAX; i++)
                target.members[target.n++] =
                        (struct raft_member){ 10 + i, 0, i < 3 ? RAFT_VOTER : RAFT_LEARNER };
        ASSERT_OK(membership_check(&target));
        ASSERT_ERROR(membership_step(&from, &target, &next), EMSGSIZE);
}

TEST(a_bad_one_is_refused) {
        const struct raft_membership bad[] = {
                {},                                                             /* nobody */
                { .n = 1, .members = { { 1, 0, RAFT_LEARNER } } },              /* no voter */
                { .n = 1, .members = { { 1, 0, RAFT_VOTER_OLD } } },            /* nor a new one */
                { .n = 1, .members = { { 0, 0, RAFT_VOTER } } },                /* no node */
                { .n = 1, .members = { { 1, 0, 0 } } },                         /* no role */
                { .n = 1, .members = { { 1, 0, RAFT_VOTER | 8 } } },            /* unknown */
                { .n = 1, .members = { { 1, 0, RAFT_VOTER | RAFT_LEARNER } } }, /* both */
                { .n = 2, .members = { { 2, 0, RAFT_VOTER }, { 1, 0, RAFT_VOTER } } }, /* order */
                { .n = 2, .members = { { 1, 3, RAFT_VOTER }, { 1, 3, RAFT_VOTER } } }, /* twice */
                { .n = RAFT_MEMBERS_MAX + 1 },
        };
        struct raft_membership many = {};

        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                ASSERT_ERROR(membership_check(bad + i), EINVAL);
        for (unsigned i = 0; i <= RAFT_VOTERS_MAX; i++)
                many.members[many.n++] = (struct raft_member){ 1 + i, 0, RAFT_VOTER };
        ASSERT_ERROR(membership_check(&many), EINVAL);
        many.n--;
        ASSERT_OK(membership_check(&many));
}

TEST(bytes_come_back_as_they_were) {
        FOREACH_GROUP(m) {
                struct raft_membership back = {};
                struct byte_writer w;

                byte_writer_init(&w, 0);
                ASSERT_OK(membership_encode(&m, &w));
                ASSERT_OK(membership_decode(w.data, w.size, &back));
                ASSERT_TRUE(membership_is_same(&m, &back));
                ASSERT_EQ(back.index, 0);
                byte_writer_done(&w);
        }
}

TEST(the_bytes_are_as_documented) {
        const struct raft_membership m = { .n = 2,
                                           .members = { { 1, 0x0102030405060708, RAFT_VOTER },
                                                        { 300, 0, RAFT_LEARNER } } };
        const uint8_t expected[] = { 1,    2, 1, 8, 7, 6, 5, 4, 3, 2, 1, 1,
                                     0xac, 2, 0, 0, 0, 0, 0, 0, 0, 0, 4 };
        struct byte_writer w;

        byte_writer_init(&w, 0);
        ASSERT_OK(membership_encode(&m, &w));
        ASSERT_EQ(w.size, sizeof(expected));
        ASSERT_MEM(w.data, expected, sizeof(expected));
        byte_writer_done(&w);
}

TEST(bytes_of_another_form_are_refused) {
        const struct raft_membership m = {
                .n = 2, .members = { { 1, 7, RAFT_VOTER }, { 2, 7, RAFT_LEARNER } }
        };
        const uint8_t none[] = { 1, 0 }, many[] = { 1, 65 };
        struct raft_membership back;
        struct byte_writer w;

        byte_writer_init(&w, 0);
        ASSERT_OK(membership_encode(&m, &w));
        for (size_t n = 0; n < w.size; n++)
                ASSERT_ERROR(membership_decode(w.data, n, &back), EBADMSG);
        byte_writer_u8(&w, 0);
        ASSERT_ERROR(membership_decode(w.data, w.size, &back), EBADMSG); /* something is left */
        w.data[0] = 2;
        ASSERT_ERROR(membership_decode(w.data, w.size - 1, &back), EBADMSG);
        byte_writer_done(&w);
        ASSERT_ERROR(membership_decode(none, sizeof(none), &back), EBADMSG);
        ASSERT_ERROR(membership_decode(many, sizeof(many), &back), EBADMSG);
}
