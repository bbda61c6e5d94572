/* SPDX-License-Identifier: Apache-2.0 */
/* The end of a log in memory: what is sent from it is what the log would hold, and not a copy. */
#include "drmqd/core/shard/tail.h"

#include "base/alloc.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

/* As it arrives from a leader: batches and body lie in one buffer. @b gets what was encoded. */
static struct proposal *arrived(uint64_t index, uint64_t term, size_t entry_bytes) {
        static struct entry_slice slices[8];
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        struct proposal *p;
        struct slice hold;
        struct entry e;
        size_t n;

        log_fixture_entry(index, term, entry_bytes, &e);
        ASSERT_OK(entry_size(&e, &n));
        b = buf_new(n);
        if (!b)
                return NULL;
        entry_encode(&e, ENTRY_SALT_WIRE, b->data);
        ASSERT_OK(entry_decode(b->data,
                               n,
                               ENTRY_SALT_WIRE,
                               ENTRY_VERIFY_BATCHES,
                               slices,
                               ELEMENTSOF(slices),
                               &e,
                               &n));
        hold = slice_of(b, b->data, n);
        p = proposal_new_arrived(&e, hold);
        slice_done(&hold);
        return p;
}

static void fill(struct tail *t, uint64_t from, uint64_t to, size_t entry_bytes) {
        for (uint64_t i = from; i <= to; i++) {
                ASSERT_OK(tail_reserve(t));
                tail_push(t, arrived(i, 3, entry_bytes));
        }
}

static size_t sum_bytes(const struct tail *t) {
        size_t n = 0;

        for (uint64_t i = tail_first_index(t); t->n > 0 && i <= tail_last_index(t); i++)
                n += tail_get(t, i)->n_bytes;
        return n;
}

static void check(const struct tail *t, uint64_t first, uint64_t last) {
        ASSERT_EQ(tail_first_index(t), first);
        ASSERT_EQ(tail_last_index(t), last);
        ASSERT_NULL(tail_get(t, first - 1));
        ASSERT_NULL(tail_get(t, last + 1));
        for (uint64_t i = first; i <= last; i++)
                ASSERT_EQ(tail_get(t, i)->entry.index, i);
        ASSERT_EQ(t->n_bytes, sum_bytes(t)); /* I2 */
}

TEST(entries_come_at_one_end_and_go_at_either) {
        const size_t before = mem_bytes();
        struct tail t;

        tail_init(&t);
        ASSERT_EQ(tail_first_index(&t), 0);
        ASSERT_EQ(tail_last_index(&t), 0);
        ASSERT_NULL(tail_get(&t, 0));
        fill(&t, 10, 20, 0);
        check(&t, 10, 20);
        tail_drop(&t, 9); /* nothing of it */
        check(&t, 10, 20);
        tail_drop(&t, 14);
        check(&t, 15, 20);
        tail_truncate(&t, 18);
        check(&t, 15, 18);
        fill(&t, 19, 30, 0);
        check(&t, 15, 30);
        tail_truncate(&t, 14);
        ASSERT_EQ(t.n, 0);
        ASSERT_EQ(t.n_bytes, 0);
        fill(&t, 100, 101, 0); /* empty, it begins anywhere */
        check(&t, 100, 101);
        tail_done(&t);
        ASSERT_EQ(mem_bytes(), before);
}

TEST(the_ring_goes_round_and_grows) {
        struct tail t;
        uint64_t next = 1, first = 1;

        tail_init(&t);
        for (unsigned round = 0; round < 60; round++) {
                fill(&t, next, next + 10, 0);
                next += 11;
                if (round % 4 != 0) {
                        first += 9;
                        tail_drop(&t, first - 1);
                }
                check(&t, first, next - 1);
        }
        tail_done(&t);
}

/* What is in @w, in one piece. */
static uint8_t *joined(const struct wire *w) {
        uint8_t *p = mem_alloc(w->n_bytes + 1);
        size_t n = 0;

        for (size_t i = 0; i < w->n; i++) {
                memcpy(p + n, w->slices[i].data, w->slices[i].size);
                n += w->slices[i].size;
        }
        ASSERT_EQ(n, w->n_bytes);
        return p;
}

TEST(on_the_wire_is_what_the_log_would_hold_without_salt) {
        struct tail t;

        tail_init(&t);
        fill(&t, 1, 40, 0); /* of all kinds */
        for (unsigned again = 0; again < 2; again++) {
                _cleanup_(wire_done) struct wire w = {};
                _cleanup_(mem_freep) uint8_t *got = NULL;
                size_t pos = 0;

                ASSERT_OK(tail_gather(&t, 5, 33, SIZE_MAX, &w));
                ASSERT_EQ(w.last_index, 33);
                got = joined(&w);
                for (uint64_t i = 5; i <= 33; i++) {
                        _cleanup_(mem_freep) uint8_t *want = NULL;
                        struct entry e;
                        size_t n;

                        log_fixture_entry(i, 3, 0, &e);
                        ASSERT_OK(entry_size(&e, &n));
                        want = mem_alloc(n);
                        entry_encode(&e, ENTRY_SALT_WIRE, want);
                        ASSERT_LE(pos + n, w.n_bytes);
                        ASSERT_MEM(got + pos, want, n);
                        pos += n;
                }
                ASSERT_EQ(pos, w.n_bytes);
        }
        tail_done(&t);
}

TEST(batches_are_shared_and_outlive_the_tail) {
        _cleanup_(wire_done) struct wire w = {};
        _cleanup_(mem_freep) uint8_t *before = NULL, *after = NULL;
        size_t batch_bytes = 0, shared_bytes = 0;
        const struct proposal *p;
        struct tail t;

        tail_init(&t);
        fill(&t, 1, 1, 100000);
        p = tail_get(&t, 1);
        ASSERT_GT(p->entry.n_slices, 0);
        for (unsigned i = 0; i < p->entry.n_slices; i++)
                batch_bytes += p->slices[i].batch_bytes;
        ASSERT_OK(tail_gather(&t, 1, 1, SIZE_MAX, &w));
        for (size_t i = 0; i < w.n; i++)
                if (w.slices[i].buf == p->hold.buf)
                        shared_bytes += w.slices[i].size;
        ASSERT_EQ(shared_bytes, batch_bytes);
        before = joined(&w);
        tail_done(&t);
        after = joined(&w);
        ASSERT_MEM(after, before, w.n_bytes);
}

/* How many bytes entries 3 to @last take. */
static size_t bytes_to(const struct tail *t, uint64_t last) {
        size_t n = 0;

        for (uint64_t i = 3; i <= last; i++)
                n += tail_get(t, i)->n_bytes;
        return n;
}

TEST(what_is_gathered_ends_at_the_bytes_asked_for) {
        struct tail t;

        tail_init(&t);
        fill(&t, 1, 20, 1000);
        for (uint64_t last = 3; last <= 20; last++)
                for (int more = -1; more <= 1; more++) {
                        const uint64_t want = MAX(more < 0 ? last - 1 : last, UINT64_C(3));
                        _cleanup_(wire_done) struct wire w = {};

                        ASSERT_OK(tail_gather(
                                &t, 3, 20, (size_t) ((ssize_t) bytes_to(&t, last) + more), &w));
                        ASSERT_EQ(w.last_index, want); /* the first always is in it */
                        ASSERT_EQ(w.n_bytes, bytes_to(&t, want));
                }
        for (uint64_t last = 3; last <= 5; last++) {
                _cleanup_(wire_done) struct wire w = {};

                ASSERT_OK(tail_gather(&t, 3, last, SIZE_MAX, &w));
                ASSERT_EQ(w.last_index, last);
        }
        tail_done(&t);
}

TEST(what_fails_leaves_whole_entries) {
        struct tail t;

        tail_init(&t);
        fill(&t, 1, 3, 0);
        FAULT_SWEEP {
                _cleanup_(wire_done) struct wire w = {};
                size_t want = 0;
                int r;

                r = tail_gather(&t, 1, 3, SIZE_MAX, &w);
                for (uint64_t i = 1; i <= w.last_index; i++)
                        want += tail_get(&t, i)->n_bytes;
                ASSERT_EQ(w.n_bytes, want);
                if (r < 0) {
                        ASSERT_ERROR(r, ENOMEM);
                        ASSERT_LT(w.last_index, 3);
                        wire_done(&w);
                        /* fronts that were made stay */
                        for (uint64_t i = 1; i <= 3; i++)
                                tail_get(&t, i)->front = buf_unref(tail_get(&t, i)->front);
                        continue;
                }
                ASSERT_EQ(w.last_index, 3);
                wire_done(&w);
                for (uint64_t i = 1; i <= 3; i++)
                        tail_get(&t, i)->front = buf_unref(tail_get(&t, i)->front);
        }
        tail_done(&t);
}

TEST(a_reservation_that_finds_no_memory_changes_nothing) {
        struct tail t;

        tail_init(&t);
        FAULT_SWEEP {
                int r = tail_reserve(&t);

                if (r < 0) {
                        ASSERT_ERROR(r, ENOMEM);
                        ASSERT_EQ(t.n_allocated, 0);
                        continue;
                }
                ASSERT_GT(t.n_allocated, 0);
                tail_done(&t);
        }
}
