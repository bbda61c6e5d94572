/* SPDX-License-Identifier: Apache-2.0 */
/* The result of a read: which batches form runs, and how much memory they hold. */
#include "base/random.h"
#include "batch/batch.h"
#include "log/read/result.h"
#include "tests/lib/test.h"

#define BATCHES 300u

enum kind { PLAIN, TRANSACTIONAL, CONTROL, EMPTY, EXPIRING, _KINDS };

struct added {
        enum kind kind;
        uint32_t epoch, size;
};

static uint32_t below(struct random *random, uint32_t n) {
        return (uint32_t) (random_u64(random) % n);
}

/* Each batch has two offsets, and its last byte tells its number. */
static void
add(struct read_result *result, struct buf *window, size_t at, uint64_t i, struct added a) {
        struct batch_header *h = memset(window->data + at, 0, a.size);

        h->leader_epoch = be32_of(a.epoch);
        h->attributes = be16_of(a.kind == TRANSACTIONAL ? BATCH_TRANSACTIONAL
                                : a.kind == CONTROL     ? BATCH_CONTROL
                                                        : 0);
        h->last_offset_delta = be32_of(1);
        h->n_records = be32_of(a.kind == EMPTY ? 0 : 2);
        window->data[at + a.size - 1] = (uint8_t) i;
        ASSERT_OK(read_result_add(result,
                                  &(struct log_read_slice){
                                          .base_offset = 2 * i,
                                          .expires_at_ms = a.kind == EXPIRING,
                                          .batch = { window, window->data + at, a.size },
                                  }));
}

static void fill(struct read_result *result, struct random *random, struct added *added) {
        struct buf *window = NULL;
        uint32_t epoch = 1;

        for (size_t i = 0, at = 0; i < BATCHES; at += added[i++].size) {
                epoch += below(random, 20) == 0;
                added[i] = (struct added){ below(random, 8) == 0 ? below(random, _KINDS) : PLAIN,
                                           epoch,
                                           BATCH_HEADER_BYTES + 1 + below(random, 500) };
                at += below(random, 10) == 0 ? below(random, 30000) : 0;
                if (!window || at + added[i].size > window->capacity) {
                        buf_unref(window);
                        window = buf_new(1000 + below(random, 40000));
                        ASSERT_NOT_NULL(window);
                        at = 0;
                }
                add(result, window, at, i, added[i]);
        }
        buf_unref(window);
        ASSERT_EQ(read_result_finish(result), 1);
}

/* Returns the number of the batch after the slice, which begins with batch @first. */
static size_t check_slice(const struct log_read_slice *s, const struct added *added, size_t first) {
        size_t i = first, at = 0, n_messages = 0;

        ASSERT_EQ(s->base_offset, 2 * first);
        ASSERT_EQ(s->is_plain, added[first].kind == PLAIN);
        for (; at < s->batch.size; i++) {
                at += added[i].size;
                ASSERT_EQ(s->batch.data[at - 1], (uint8_t) i);
                ASSERT_TRUE(i == first || (s->is_plain && added[i].kind == PLAIN));
                ASSERT_EQ(added[i].epoch, added[first].epoch);
                n_messages += added[i].kind == CONTROL || added[i].kind == EMPTY ? 0 : 2;
        }
        ASSERT_EQ(at, s->batch.size);
        ASSERT_EQ(s->n_messages, n_messages);
        return i;
}

TEST(runs_are_plain_and_within_their_limit_and_windows_are_not_held) {
        for (uint64_t seed = 0; seed < 200; seed++) {
                _cleanup_(read_result_done) struct read_result result = {};
                struct added added[BATCHES];
                struct random random;
                size_t i = 0, n_bytes = 0;

                random_init(&random, seed);
                result.run_limit_bytes = seed % 4 == 0 ? 0 : 5000 + below(&random, 100000);
                fill(&result, &random, added);

                for (size_t k = 0; k < result.n_slices; k++) {
                        const struct log_read_slice *s = result.slices + k;
                        const size_t first = i;

                        i = check_slice(s, added, first);
                        n_bytes += s->batch.size;
                        ASSERT_TRUE(i == first + 1 ||
                                    (s->batch.size <= result.run_limit_bytes / 2 &&
                                     n_bytes <= result.run_limit_bytes));
                }
                ASSERT_EQ(i, BATCHES);
                ASSERT_EQ(result.n_slices == BATCHES, result.run_limit_bytes == 0);
                ASSERT_EQ(result.next_offset, (uint64_t) 2 * BATCHES);
                ASSERT_EQ(result.n_bytes, n_bytes);
                ASSERT_LE(result.n_held_bytes, 3 * n_bytes);
        }
}
