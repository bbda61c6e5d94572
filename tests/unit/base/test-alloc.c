/* SPDX-License-Identifier: Apache-2.0 */

/* Tests base/alloc.h: what is handed out is counted, and the n-th request fails when asked to. */

#include <malloc.h>
#include <pthread.h>
#include <stdint.h>

#include "base/alloc.h"
#include "tests/lib/test.h"

TEST(counts_what_is_held) {
        size_t before = mem_bytes();
        void *a, *b;

        a = mem_alloc(1000);
        ASSERT_NOT_NULL(a);
        ASSERT_GE(mem_bytes(), before + 1000);
        b = mem_alloc0(5000);
        ASSERT_NOT_NULL(b);
        ASSERT_GE(mem_bytes(), before + 6000);
        a = mem_realloc(a, 100000);
        ASSERT_NOT_NULL(a);
        ASSERT_GE(mem_bytes(), before + 105000);
        a = mem_realloc(a, 10);
        ASSERT_LT(mem_bytes(), before + 100000);
        a = mem_free(a);
        b = mem_free(b);
        ASSERT_NULL(a);
        ASSERT_NULL(b);
        ASSERT_EQ(mem_bytes(), before);
}

TEST(zeroed_memory_is_zero) {
        static const uint8_t zeros[4096];

        for (unsigned i = 0; i < 10; i++) {
                _cleanup_(mem_freep) uint8_t *p = mem_alloc0(sizeof(zeros));

                ASSERT_NOT_NULL(p);
                ASSERT_MEM(p, zeros, sizeof(zeros));
                memset(p, 0xff, sizeof(zeros)); /* what the next one may get */
        }
}

TEST(size_zero_is_not_no_memory) {
        _cleanup_(mem_freep) void *a = mem_alloc(0), *b = mem_alloc0(0), *c = mem_realloc(NULL, 0);

        ASSERT_NOT_NULL(a);
        ASSERT_NOT_NULL(b);
        ASSERT_NOT_NULL(c);
        c = mem_realloc(c, 0);
        ASSERT_NOT_NULL(c);
        ASSERT_NULL(mem_free(NULL));
}

TEST(strings_are_copied) {
        _cleanup_(mem_freep) char *a = mem_strdup("hello"), *b = mem_strndup("hello", 3),
                                  *c = mem_strndup("hi", 99),
                                  *d = mem_asprintf("%s-%d", "topic", 42),
                                  *e = mem_strndup(NULL, 0);
        _cleanup_(mem_freep) void *f = mem_dup("x\0y", 3);

        ASSERT_STREQ(a, "hello");
        ASSERT_STREQ(b, "hel");
        ASSERT_STREQ(c, "hi");
        ASSERT_STREQ(d, "topic-42");
        ASSERT_STREQ(e, "");
        ASSERT_MEM(f, "x\0y", 3);
}

TEST(n_th_request_fails_once) {
        void *p;

        ASSERT_FALSE(mem_fail_at(2));
        p = mem_alloc(1);
        ASSERT_NOT_NULL(p);
        ASSERT_NULL(mem_alloc(1));
        mem_free(p);
        p = mem_alloc(1);
        ASSERT_NOT_NULL(p);
        mem_free(p);
        ASSERT_TRUE(mem_fail_at(1));
        ASSERT_FALSE(mem_fail_at(1));
        ASSERT_NULL(mem_alloc0(1));
        ASSERT_TRUE(mem_fail_at(0));
        ASSERT_FALSE(mem_fail_at(0));
}

TEST(failed_realloc_leaves_memory) {
        char *p = mem_strdup("kept"), *moved;
        size_t before = mem_bytes();

        mem_fail_at(1);
        moved = mem_realloc(p, 1000);
        ASSERT_NULL(moved);
        ASSERT_STREQ(p, "kept");
        ASSERT_EQ(mem_bytes(), before);
        mem_free(p);
}

TEST(new_refuses_overflow) {
        volatile size_t n = SIZE_MAX / sizeof(uint64_t) + 2; /* n * 8 is 8 again */

        ASSERT_NULL(new (uint64_t, n));
        ASSERT_NULL(new0(uint64_t, n));
}

TEST(grow_makes_room_and_keeps_content) {
        uint64_t *array = NULL;
        size_t n_allocated = 0, n_moves = 0;

        ASSERT_TRUE(grow(array, n_allocated, 0));
        ASSERT_NULL(array);

        for (size_t i = 0; i < 10000; i++) {
                size_t before = n_allocated;

                ASSERT_TRUE(grow(array, n_allocated, i + 1));
                ASSERT_GT(n_allocated, i);
                n_moves += n_allocated != before;
                array[i] = i;
        }
        ASSERT_LE(n_moves, 14); /* doubles */
        for (size_t i = 0; i < 10000; i++)
                ASSERT_EQ(array[i], i);

        mem_free(array);
}

TEST(grow_failure_changes_nothing) {
        uint32_t *array = NULL;
        size_t n_allocated = 0, before;
        volatile size_t too_many = SIZE_MAX / 2;

        ASSERT_TRUE(grow(array, n_allocated, 1));
        array[0] = 7;
        before = n_allocated;

        ASSERT_FALSE(grow(array, n_allocated, too_many));
        mem_fail_at(1);
        ASSERT_FALSE(grow(array, n_allocated, before + 1));
        ASSERT_EQ(n_allocated, before);
        ASSERT_EQ(array[0], 7);
        mem_free(array);
}

static void *churn(void *arg) {
        for (unsigned i = 0; i < 20000; i++)
                mem_free(mem_realloc(mem_alloc(1 + i % 100), 200));
        return arg;
}

TEST(count_is_right_with_threads) {
        size_t before = mem_bytes();
        pthread_t threads[4];

        for (unsigned i = 0; i < ELEMENTSOF(threads); i++)
                ASSERT_EQ(pthread_create(&threads[i], NULL, churn, NULL), 0);
        for (unsigned i = 0; i < ELEMENTSOF(threads); i++)
                ASSERT_EQ(pthread_join(threads[i], NULL), 0);
        ASSERT_EQ(mem_bytes(), before);
}

TEST(sweep_fails_each_request_in_turn) {
        unsigned n_runs = 0, n_failed[3] = { 0 };

        FAULT_SWEEP {
                _cleanup_(mem_freep) void *a = mem_alloc(1), *b = mem_alloc(2), *c = mem_alloc(3);

                n_runs++;
                n_failed[0] += !a;
                n_failed[1] += !b;
                n_failed[2] += !c;
                if (!a)
                        continue;
        }
        ASSERT_EQ(n_runs, 4);
        ASSERT_EQ(n_failed[0], 1);
        ASSERT_EQ(n_failed[1], 1);
        ASSERT_EQ(n_failed[2], 1);

        for (unsigned i = 0; i < 5; i++) { /* it is off afterwards */
                void *p = mem_alloc(1);

                ASSERT_NOT_NULL(p);
                mem_free(p);
        }
}

/* Keeps 64 blocks of changing sizes, each filled with its number, and frees more than a thread may keep. */
static void *reuse_blocks(void *) {
        static uint8_t *many[20000];
        struct {
                uint8_t *p;
                size_t n;
        } blocks[64] = {};

        for (size_t i = 0; i < 50000; i++) {
                const size_t k = i * 7 % ELEMENTSOF(blocks);

                for (size_t at = 0; at < blocks[k].n; at += 7)
                        ASSERT_EQ(blocks[k].p[at], k);
                mem_free(blocks[k].p);
                blocks[k].n = i * 31 % 1201;
                blocks[k].p = mem_alloc(blocks[k].n);
                ASSERT_GE(malloc_usable_size(blocks[k].p), blocks[k].n);
                memset(blocks[k].p, (int) k, blocks[k].n);
        }
        for (size_t k = 0; k < ELEMENTSOF(blocks); k++)
                mem_free(blocks[k].p);

        const size_t used = mallinfo2().uordblks;

        for (size_t i = 0; i < ELEMENTSOF(many); i++)
                many[i] = mem_alloc(500);
        for (size_t i = 0; i < ELEMENTSOF(many); i++)
                mem_free(many[i]);
        ASSERT_LT(mallinfo2().uordblks, used + (1200 << 10));
        return nullptr;
}

TEST(a_block_that_libc_returns_with_its_old_content_can_be_freed) {
        const size_t before = mem_bytes();
        void *blocks[1000];

        for (unsigned round = 0; round < 3; round++) {
                for (size_t i = 0; i < ELEMENTSOF(blocks); i++)
                        ASSERT_NOT_NULL(blocks[i] = mem_alloc(1));
                for (size_t i = 0; i < ELEMENTSOF(blocks); i++)
                        mem_free(blocks[i]);
                mem_release_kept();
        }
        ASSERT_EQ(mem_bytes(), before);
}

TEST(kept_blocks_are_distinct_and_limited_and_end_with_their_thread) {
        const size_t before = mem_bytes(), used = mallinfo2().uordblks;
        pthread_t thread;

        ASSERT_EQ(pthread_create(&thread, nullptr, reuse_blocks, nullptr), 0);
        ASSERT_EQ(pthread_join(thread, nullptr), 0);
        ASSERT_EQ(mem_bytes(), before);
        ASSERT_LT(mallinfo2().uordblks, used + (16 << 10));
}
