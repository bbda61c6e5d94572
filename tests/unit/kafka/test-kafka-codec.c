/* SPDX-License-Identifier: Apache-2.0 */
#include "base/bytes.h"
#include "base/random.h"
#include "drmqd/core/kafka/apis.h"
#include "tests/lib/test.h"

struct inner {
        int16_t number;
};
KAFKA_SCHEMA(inner, KAFKA_FIELD(number))

struct sample {
        const char *name;
        int32_t late;
        struct inner *optional;
        int32_t *numbers;
        size_t n_numbers;
        struct kafka_records records;
        enum kafka_error error;
        int64_t tagged;
};
KAFKA_SCHEMA(sample,
             KAFKA_FIELD(name, .is_nullable = true),
             KAFKA_FIELD(late, .since = 1, .value = -1),
             KAFKA_FIXED(KAFKA_INT8, 7, .before = 1),
             KAFKA_STRUCT(optional, inner, .since = 1, .is_nullable = true),
             KAFKA_ARRAY(numbers, .is_nullable = true),
             KAFKA_FIELD(records),
             KAFKA_FIELD(error),
             KAFKA_FIELD(tagged, .since = 1, .is_tagged = true, .tag = 3))

static const struct kafka_wire sample_wire = {
        "Sample", 90, 0, 1, 1, sample_schema, sample_schema
};

#define BYTES(s) ((struct kafka_bytes){ (const uint8_t *) (s), sizeof(s) - 1 })

static void flatten(struct kafka_message *m, struct byte_writer *w) {
        for (size_t i = 0; i < m->n_slices; i++)
                byte_writer_bytes(w, m->slices[i].data, m->slices[i].size);
        ASSERT_EQ(w->size, m->n_bytes);
        kafka_message_done(m);
}

static void
assert_encodes_as(const struct sample *s, int16_t version, struct kafka_bytes expected) {
        const struct kafka_header header = { .version = version, .correlation = 5 };
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct kafka_message m;

        ASSERT_OK(kafka_encode_response(&sample_wire, &header, s, &m));
        ASSERT_TRUE(m.has_error);
        ASSERT_TRUE(m.slices[1].data == s->records.slices[0].data); /* not copied */
        flatten(&m, &w);
        ASSERT_EQ(w.size, expected.size);
        ASSERT_MEM(w.data, expected.data, w.size);
}

TEST(encodes_both_forms) {
        const struct slice batch = { .data = (const uint8_t *) "xyz", .size = 3 };
        const struct sample s = {
                .name = "ab",
                .late = 2,
                .optional = &(struct inner){ -2 },
                .records = { &batch, 1 },
                .error = KAFKA_UNKNOWN_TOPIC_ID,
                .tagged = 9,
        };

        assert_encodes_as(
                &s, 0, BYTES("\0\0\0\26\0\0\0\5\0\2ab\7\377\377\377\377\0\0\0\3xyz\0\144"));
        assert_encodes_as(&s,
                          1,
                          BYTES("\0\0\0\42\0\0\0\5\0\3ab\0\0\0\2\1\377\376\0\0\4xyz\0\144"
                                "\1\3\10\0\0\0\0\0\0\0\11"));
}

static int
decode_sample(struct kafka_bytes in, int16_t version, struct arena *a, struct sample **ret) {
        struct kafka_header header = { .version = version };

        return kafka_decode_response(&sample_wire, in, a, &header, (void **) ret);
}

TEST(decodes_defaults_and_skips_unknown_tags) {
        _cleanup_(arena_done) struct arena a = { .limit_bytes = 4096 };
        struct sample *s;

        ASSERT_OK(
                decode_sample(BYTES("\0\0\0\0\0\0\0\5\377\377\7\0\0\0\0\0\0\0\0\0\0"), 0, &a, &s));
        ASSERT_NULL(s->name);
        ASSERT_EQ(s->late, -1);
        ASSERT_NOT_NULL(s->numbers);
        ASSERT_EQ(s->n_numbers, 0);

        ASSERT_OK(decode_sample(BYTES("\0\0\0\0\0\0\0\5\0\1\0\0\0\2\377\0\1\0\0"
                                      "\2\1\2hi\3\10\0\0\0\0\0\0\1\0"),
                                1,
                                &a,
                                &s));
        ASSERT_STREQ(s->name, "");
        ASSERT_NULL(s->optional);
        ASSERT_NULL(s->numbers);
        ASSERT_EQ(s->tagged, 256);
}

TEST(keeps_zero_bytes_in_strings) {
        const struct kafka_bytes message =
                BYTES("\0\0\0\30\0\0\0\5\0\4\0a\0\0\7\377\377\377\377\0\0\0\3xyz\0\144");
        _cleanup_(arena_done) struct arena a = { .limit_bytes = 4096 };
        struct sample *s;

        ASSERT_OK(decode_sample(message, 0, &a, &s));
        ASSERT_STREQ(s->name, KAFKA_NUL "a" KAFKA_NUL KAFKA_NUL);
        assert_encodes_as(s, 0, message);
}

TEST(rejects_bad_lengths) {
        const struct kafka_bytes bad[] = {
                BYTES("\0\0\0\0\0\0\0\5\377\376\7\0\0\0\0\0\0\0\0\0\0"),         /* length -2 */
                BYTES("\0\0\0\0\0\0\0\5\377\377\7\177\377\377\377\0\0\0\0\0\0"), /* a huge count */
        };
        _cleanup_(arena_done) struct arena a = { .limit_bytes = 4096 };
        struct sample *s;

        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                ASSERT_ERROR(decode_sample(bad[i], 0, &a, &s), EBADMSG);
}

TEST(stops_at_the_memory_limit) {
        _cleanup_(arena_done) struct arena a = { .limit_bytes = 4096 };
        uint8_t in[9000] = { [8] = 0xff, [9] = 0xff, [13] = 8 }; /* 2048 numbers */
        struct sample *s;

        ASSERT_ERROR(decode_sample((struct kafka_bytes){ in, sizeof(in) }, 0, &a, &s), EMSGSIZE);
        ASSERT_LE(a.n_bytes, a.limit_bytes);
}

/* Writes a random message straight from the schema, without the encoder. */
struct generator {
        struct byte_writer out;
        struct random rng;
        int16_t version;
        bool is_flexible;
};

static void put_integer(struct generator *g, int64_t x, size_t n_bytes) {
        while (n_bytes-- > 0)
                byte_writer_u8(&g->out, (uint8_t) ((uint64_t) x >> (8 * n_bytes)));
}

static int64_t
put_length(struct generator *g, const struct kafka_field *f, bool may_be_null, size_t n_bytes) {
        const int64_t n = (f->is_fixed ? 0 : (int64_t) random_below(&g->rng, 4)) - may_be_null;

        put_integer(g, n + g->is_flexible, g->is_flexible ? 1 : n_bytes);
        return n;
}

static void generate(struct generator *g, const struct kafka_schema *schema);

static void generate_value(struct generator *g, const struct kafka_field *f) {
        const bool may_be_null = f->is_nullable && !f->is_array;
        int64_t n_letters = 0;

        if (f->type == KAFKA_NESTED) {
                const bool is_null = may_be_null && random_below(&g->rng, 2);

                put_integer(g, is_null ? -1 : 1, may_be_null);
                if (!is_null)
                        generate(g, f->nested());
        } else if (f->type == KAFKA_UUID && f->is_fixed)
                byte_writer_bytes(&g->out, &(struct kafka_uuid){}, sizeof(struct kafka_uuid));
        else if (f->type == KAFKA_UUID)
                n_letters = 16;
        else if (f->type >= KAFKA_STRING)
                n_letters = put_length(g, f, may_be_null, f->type == KAFKA_STRING ? 2 : 4);
        else
                put_integer(g,
                            f->is_fixed                   ? f->value
                            : f->type == KAFKA_BOOL       ? (int64_t) random_below(&g->rng, 2)
                            : f->type == KAFKA_ERROR_CODE ? (int64_t) random_below(&g->rng, 128)
                                                          : (int64_t) random_u64(&g->rng),
                            kafka_integer_bytes(f->type));
        while (n_letters-- > 0)
                put_integer(g, 'a' + (int64_t) random_below(&g->rng, 26), 1);
}

static void generate(struct generator *g, const struct kafka_schema *schema) {
        for (const struct kafka_field *f = schema->fields; f->type != KAFKA_END; f++)
                if (kafka_field_is_in(f, g->version) && !f->is_tagged)
                        for (int64_t n = f->is_array ? put_length(g, f, f->is_nullable, 4) : 1;
                             n > 0;
                             n--)
                                generate_value(g, f);
        put_integer(g, 0, g->is_flexible);
}

static int recode(const struct kafka_wire *wire,
                  int16_t version,
                  struct kafka_bytes in,
                  struct byte_writer *out) {
        _cleanup_(arena_done) struct arena a = { .limit_bytes = kafka_decode_limit(in.size) };
        struct kafka_header header = { .version = version };
        struct kafka_message m;
        void *body;
        int r;

        r = kafka_decode_response(wire, in, &a, &header, &body);
        if (r >= 0)
                r = kafka_encode_response(wire, &header, body, &m);
        if (r >= 0 && out)
                flatten(&m, out);
        else if (r >= 0)
                kafka_message_done(&m);
        return r;
}

static void
check_round_trip(struct kafka_wire wire, kafka_schema_t schema, int16_t version, uint64_t seed) {
        struct generator g = { .version = version, .is_flexible = version >= wire.flexible_since };
        _cleanup_(byte_writer_done) struct byte_writer again = {};
        struct kafka_bytes in;

        wire.response = schema;
        random_init(&g.rng, seed);
        put_integer(&g, 1, 8);
        put_integer(&g, 0, g.is_flexible && wire.key != KAFKA_KEY_API_VERSIONS);
        generate(&g, schema());
        be32_store(g.out.data, (uint32_t) g.out.size - 4);
        in = (struct kafka_bytes){ g.out.data, g.out.size };

        ASSERT_OK(recode(&wire, version, in, &again));
        if (!again.data || again.size != in.size || memcmp(again.data, in.data, in.size) != 0)
                test_fail(__FILE__, __LINE__, "%s %d changed in a round trip", wire.name, version);
        if (seed == 0)
                FAULT_SWEEP {
                        const int r = recode(&wire, version, in, /* out= */ NULL);

                        ASSERT_TRUE(r == 0 || r == -ENOMEM);
                }
        in.size = random_below(&g.rng, in.size);
        ASSERT_ERROR(recode(&wire, version, in, /* out= */ NULL), EBADMSG);
        byte_writer_done(&g.out);
}

TEST(every_version_of_every_api_survives_a_round_trip) {
        for (int16_t key = 0; key < METRICS_KAFKA_KEYS; key++) {
                const struct kafka_api *api = kafka_find_api(key);

                for (int16_t v = 0; api && v <= api->wire.max_version; v++)
                        for (uint64_t seed = 0; v >= api->wire.min_version && seed < 30; seed++) {
                                check_round_trip(api->wire, api->wire.request, v, seed);
                                check_round_trip(api->wire, api->wire.response, v, seed);
                        }
        }
}
