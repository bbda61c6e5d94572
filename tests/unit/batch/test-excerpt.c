/* SPDX-License-Identifier: Apache-2.0 */

/* An excerpt has the records of its original, and never hides a change to them. */

#include "batch/excerpt.h"

#include "base/random.h"
#include "batch/builder.h"
#include "tests/lib/test.h"

#define BASE 1000u

static struct slice make_batch(struct random *random,
                               size_t n,
                               size_t value_max,
                               enum codec codec,
                               struct batch_view *ret_view) {
        struct batch_seal seal = SEAL_INIT;
        uint8_t value[2000];
        struct builder b;
        struct slice s;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (size_t i = 0; i < n; i++) {
                const size_t size = random_below(random, value_max + 1);

                memset(value, (int) i, size);
                ASSERT_OK(builder_append(&b, "k", i % 2, value, size, NULL, 0, (int64_t) i));
        }
        seal.codec = codec;
        ASSERT_OK(builder_seal(&b, &seal, &s));
        builder_done(&b);
        batch_assign((uint8_t *) s.data, BASE, /* leader_epoch= */ 3);
        ASSERT_EQ(batch_view_init(s.data, s.size, ret_view), 0);
        return s;
}

static void check_cut(const struct excerpt_source *source,
                      const struct batch_view *whole,
                      uint64_t first,
                      uint64_t last) {
        _cleanup_(batch_iterator_done) struct batch_iterator i = {}, j = {};
        _cleanup_(slice_done) struct slice s = {};
        struct batch_view v;
        struct record x, y;
        uint64_t from;
        int r;

        ASSERT_OK(excerpt_cut(source, first, last, &s, &from));
        ASSERT_EQ(batch_view_init(s.data, s.size, &v), 0);
        ASSERT_OK(batch_verify(&v));
        ASSERT_TRUE(batch_is_dense_from(&v, from));
        ASSERT_FALSE(batch_is_dense_from(&v, from - 1));
        ASSERT_EQ(v.leader_epoch, 3);
        ASSERT_TRUE(from <= first && first - from < 100);
        ASSERT_LT((uint64_t) batch_last_offset(&v) - last, 100);

        ASSERT_OK(batch_iterator_init(&i, whole, NULL, BATCH_UNPACKED_BYTES_MAX));
        ASSERT_OK(batch_iterator_init(&j, &v, NULL, 0));
        for (uint64_t offset = BASE; offset < from; offset++)
                ASSERT_EQ(batch_iterator_next(&i, &x), 1);
        while ((r = batch_iterator_next(&j, &y)) > 0) {
                ASSERT_EQ(batch_iterator_next(&i, &x), 1);
                ASSERT_EQ(x.offset, y.offset);
                ASSERT_EQ(x.timestamp_ms, y.timestamp_ms);
                ASSERT_EQ(x.key_size, y.key_size);
                ASSERT_EQ(x.value_size, y.value_size);
                ASSERT_EQ(memcmp(x.value, y.value, x.value_size), 0);
        }
        ASSERT_EQ(r, 0);
}

TEST(an_excerpt_has_the_records_of_the_original) {
        static const size_t value_max[] = { 0, 30, 200, 2000 };
        struct random random;

        random_init(&random, 1);
        for (unsigned round = 0; round < 100; round++) {
                _cleanup_(excerpt_source_freep) struct excerpt_source *source = NULL;
                const size_t n = round < 4 ? 1 : random_between(&random, 1, 500);
                const enum codec codec = (enum codec)(round % 5);
                struct batch_view v;
                _unused_ _cleanup_(slice_done) struct slice s =
                        make_batch(&random, n, value_max[round % 4], codec, &v);

                ASSERT_OK(codec == CODEC_NONE
                                  ? excerpt_source_new(&v, &source)
                                  : excerpt_source_unpack(&v, BATCH_UNPACKED_BYTES_MAX, &source));
                check_cut(source, &v, BASE, BASE + n - 1);
                for (unsigned k = 0; k < 10; k++) {
                        const uint64_t first = BASE + random_below(&random, n);

                        check_cut(source, &v, first, random_between(&random, first, BASE + n - 1));
                }
        }
}

TEST(a_changed_byte_never_gets_a_valid_checksum) {
        _cleanup_(excerpt_source_freep) struct excerpt_source *source = NULL, *other = NULL;
        _cleanup_(slice_done) struct slice s = {}, cut = {};
        struct random random;
        struct batch_view v;
        uint64_t from;

        random_init(&random, 2);
        s = make_batch(&random, 40, 100, CODEC_NONE, &v);
        ASSERT_OK(excerpt_source_new(&v, &source));
        for (size_t i = BATCH_CHECKED_FROM; i < s.size; i++) {
                uint8_t *before = (uint8_t *) s.data + i;
                uint8_t *after = (uint8_t *) excerpt_source_view(source)->data + i;

                *before ^= 4;
                *after ^= 4;
                ASSERT_ERROR(excerpt_source_new(&v, &other), EBADMSG);
                ASSERT_ERROR(excerpt_cut(source, BASE, BASE + 39, &cut, &from), EBADMSG);
                *before ^= 4;
                *after ^= 4;
        }
}

TEST(batches_that_are_too_large_corrupt_or_have_gaps_are_not_cut) {
        struct excerpt_source *source;
        struct random random;
        struct batch_view v;
        struct slice s;

        random_init(&random, 3);
        s = make_batch(&random, 100, 100, CODEC_LZ4, &v);
        ASSERT_ERROR(excerpt_source_new(&v, &source), EOPNOTSUPP);
        ASSERT_ERROR(excerpt_source_unpack(&v, 1000, &source), EMSGSIZE);
        ((uint8_t *) s.data)[s.size / 2] ^= 4;
        ASSERT_ERROR(excerpt_source_unpack(&v, BATCH_UNPACKED_BYTES_MAX, &source), EBADMSG);
        slice_done(&s);

        s = make_batch(&random, 100, 100, CODEC_NONE, &v);
        v.last_offset_delta++;
        ASSERT_ERROR(excerpt_source_new(&v, &source), EOPNOTSUPP);
        slice_done(&s);
}
