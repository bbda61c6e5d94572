/* SPDX-License-Identifier: Apache-2.0 */
/* Sets of offsets, against plain arrays of bool. */
#include "state/groups/offsets.h"
#include "base/random.h"
#include "tests/lib/test.h"

#define N 6000u

static void check(struct offsets *o, const bool *model, uint64_t below) {
        uint64_t n = 0, next = UINT64_MAX, gap = N;

        for (uint64_t i = N; i-- > below;) {
                if (model[i])
                        next = i;
                else
                        gap = i;
                n += model[i];
                ASSERT_EQ(offsets_has(o, i), model[i]);
                ASSERT_EQ(offsets_next(o, i), next);
                ASSERT_EQ(offsets_next_gap(o, i), gap);
                ASSERT_EQ(offsets_count(o, i, N - 1), n);
        }
}

TEST(it_holds_what_was_put_into_it) {
        for (uint64_t seed = 1; seed <= 30; seed++) {
                struct random random;
                struct offsets o;
                bool model[N] = {};
                uint64_t below = 0;

                random_init(&random, seed);
                offsets_init(&o);
                for (unsigned step = 0; step < 60; step++) {
                        uint64_t first = random_below(&random, N), last;

                        last = MIN(N - 1,
                                   first + random_below(&random,
                                                        random_below(&random, 3) ? 70 : 2500));
                        ASSERT_OK(offsets_add(&o, first, last));
                        memset(model + first, true, last - first + 1);
                        if (random_below(&random, 10) == 0) {
                                below = MAX(below, random_below(&random, N / 4));
                                offsets_drop(&o, below);
                        }
                        if (step % 6 == 0)
                                check(&o, model, below);
                }
                check(&o, model, below);
                offsets_done(&o);
        }
}

TEST(gaps_are_counted) {
        struct offsets o;

        offsets_init(&o);
        ASSERT_EQ(offsets_nth_gap(&o, 10, 3), 12);
        ASSERT_OK(offsets_add(&o, 11, 2000));
        ASSERT_EQ(offsets_nth_gap(&o, 10, 1), 10);
        ASSERT_EQ(offsets_nth_gap(&o, 10, 2), 2001);
        ASSERT_EQ(offsets_nth_gap(&o, 500, 5), 2005);
        offsets_done(&o);
}

TEST(what_is_dense_costs_nothing_more) {
        struct offsets o;
        size_t n_bytes;

        offsets_init(&o);
        ASSERT_OK(offsets_add(&o, 1, 1000));
        n_bytes = mem_bytes();
        ASSERT_OK(offsets_add(&o, 1001, UINT64_C(1) << 60));
        for (uint64_t i = (UINT64_C(1) << 60) + 1; i < (UINT64_C(1) << 60) + 100000; i++)
                ASSERT_OK(offsets_add(&o, i, i));
        ASSERT_LE(mem_bytes(), n_bytes + 300);
        ASSERT_EQ(offsets_next_gap(&o, 1), (UINT64_C(1) << 60) + 100000);
        offsets_done(&o);
}

TEST(its_bytes_are_what_it_holds) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct byte_writer w, again;
                struct byte_reader b;
                struct random random;
                struct offsets o, copy;

                random_init(&random, seed);
                offsets_init(&o);
                offsets_init(&copy);
                for (unsigned i = 0; i < 50; i++) {
                        uint64_t first = 100 + random_below(&random, N);

                        ASSERT_OK(offsets_add(&o, first, first + random_below(&random, 300)));
                }
                byte_writer_init(&w, 0);
                byte_writer_init(&again, 0);
                offsets_encode(&o, 100, &w);
                byte_reader_init(&b, w.data, w.size);
                ASSERT_OK(offsets_decode(&copy, 100, N + 500, &b));
                offsets_encode(&copy, 100, &again);
                ASSERT_EQ(again.size, w.size);
                ASSERT_MEM(again.data, w.data, w.size);

                offsets_done(&copy);
                offsets_init(&copy);
                byte_reader_init(&b, w.data, w.size);
                ASSERT_ERROR(offsets_decode(&copy, 100, 150, &b), EBADMSG);
                offsets_done(&copy);
                offsets_done(&o);
                byte_writer_done(&w);
                byte_writer_done(&again);
        }
}

TEST(memory_may_be_short) {
        FAULT_SWEEP {
                struct offsets o;
                int r = 0;

                offsets_init(&o);
                for (uint64_t i = 0; r >= 0 && i < 20; i++)
                        r = offsets_add(&o, i * 700, i * 700 + i * 97);
                offsets_done(&o);
                if (r < 0)
                        ASSERT_ERROR(r, ENOMEM);
        }
}
