/* SPDX-License-Identifier: Apache-2.0 */

/* The JSON reader of drmq-send: what each form of a field means, and random damage to valid input. */

#include "base/random.h"
#include "tests/lib/json-check.h"
#include "tests/lib/test.h"

/* An object, and either "topic partition timestamp key value headers" or "!" and a part of the error. */
static const char *const samples[][2] = {
        { "{ \"v\\u0061lue\" : \"\\u00e4\\u20AC\\ud83d\\ude00\\/\\t\" }", "t 0 0  ä€😀/\t " },
        { "{\"value\":-0.0e-0,\"key\":false}", "t 0 0 false -0.0e-0 " },
        { "{\"value\":{ \"a\\\"}\" : [ ] , \"b\":\"\\\\\" }}",
          "t 0 0  {\"a\\\"}\":[],\"b\":\"\\\\\"} " },
        { "{\"value_base64\":\"YQ==\",\"key_base64\":\"Yg==\",\"payload\":1,\"ts\":2}",
          "t 0 0 b a " },
        { "{\"value\":1,\"topic\":null,\"partition\":null,\"timestamp\":null,\"headers\":null}",
          "t 0 0  1 " },
        { "{\"value\":1,\"topic\":\"u\",\"partition\":\"3\",\"timestamp\":\"77\"}", "u 3 77  1 " },
        { "{\"value\":1.0,\"partition\":2.0,\"timestamp\":77.0}", "t 2 77  1.0 " },
        { "{\"value\":1,\"timestamp\":1798218000123.456}", "t 0 1798218000123  1 " },
        { "{\"value\":1,\"headers\":{\"a\":[1,{\"base64\":\"Yg==\"},[2]],\"c\":{\"d\":1},\"a\":3}}",
          "t 0 0  1 a=1,a=b,a=[2],c={\"d\":1},a=3" },
        { "{\"payload\":1,\"ts\":5,\"headers\":[\"a\",null,\"b\",\"2\"]}", "t 0 5  1 a=,b=2" },
        { "{\"value\":1,\"headers\":[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\"}]}",
          "t 0 0  1 a=1,b=" },
        { "{\"value\":1,\"headers\":[\"a\"]}", "!names and values in turn" },
        { "{\"value\":1,\"headers\":{\"a\\u0000\":1}}", "!contains a NUL" },
        { "{\"value\":1,\"timestamp\":1798218000.5}", "!must be milliseconds" },
        { "{\"value\":1,\"timestamp\":1.798218e12}", "!must be milliseconds" },
        { "{\"value\":1,\"partition\":4294967295}", "!partition number" },
        { "{\"value\":\"\\ud83d\"}", "!surrogate" },
        { "{\"value_base64\":1234}", "!not base64" },
};

static int parse(struct json_message *m, const char *text) {
        static const struct drmq_outgoing defaults = { .topic = "t" };

        return json_message_parse(m, (struct json_text){ text, strlen(text) }, &defaults, false);
}

static void describe(const struct drmq_outgoing *m, char *dest, size_t n_max) {
        size_t n = (size_t) snprintf(dest,
                                     n_max,
                                     "%s %u %lld %.*s %.*s ",
                                     m->topic,
                                     m->partition,
                                     (long long) m->timestamp_ms,
                                     (int) m->key_size,
                                     (const char *) m->key ?: "",
                                     (int) m->value_size,
                                     (const char *) m->value ?: "");

        for (size_t i = 0; i < m->n_headers; i++)
                n += (size_t) snprintf(dest + n,
                                       n_max - n,
                                       "%s%s=%.*s",
                                       i > 0 ? "," : "",
                                       m->headers[i].name,
                                       (int) m->headers[i].value_size,
                                       (const char *) m->headers[i].value ?: "");
}

TEST(fields_become_parts_of_the_message) {
        _cleanup_(json_message_done) struct json_message m = { 0 };
        char text[256];

        for (size_t i = 0; i < ELEMENTSOF(samples); i++) {
                const char *object = samples[i][0], *expected = samples[i][1];

                ASSERT_TRUE(json_check(object, strlen(object)));
                if (*expected == '!') {
                        ASSERT_ERROR(parse(&m, object), EBADMSG);
                        ASSERT_TRUE(strstr(m.error, expected + 1));
                        continue;
                }
                ASSERT_OK(parse(&m, object));
                describe(&m.outgoing, text, sizeof(text));
                ASSERT_STREQ(text, expected);
        }
}

TEST(running_out_of_memory_is_reported) {
        FAULT_SWEEP {
                _cleanup_(json_message_done) struct json_message m = { 0 };
                int r = parse(&m, "{\"value_base64\":\"YQ==\",\"headers\":{\"a\":[1,2]}}");

                if (r == -ENOMEM)
                        continue;
                ASSERT_OK(r);
                ASSERT_EQ(m.outgoing.n_headers, 2);
        }
}

TEST(damaged_input_is_judged_like_the_reference_however_it_is_read) {
        static const char *const layouts[][3] = {
                { "", "\n", "\n" },
                { "[", ",", "]" },
                { "\xef\xbb\xbf[\r\n ", " ,\r\n ", "\r\n]" },
        };
        static const char bytes[] = "{}[]\",:\\ \n01-+.eEunt\xc3\xa4";
        unsigned n_accepted = 0, n_runs = 30000;
        struct random rng;

        random_init(&rng, 1);
        for (unsigned run = 0; run < n_runs; run++) {
                const char *const *layout = layouts[random_below(&rng, ELEMENTSOF(layouts))];
                char text[1024], *end = stpcpy(text, layout[0]);
                size_t n;

                for (uint64_t left = random_between(&rng, 1, 2); left > 0; left--) {
                        end = stpcpy(end, samples[random_below(&rng, ELEMENTSOF(samples))][0]);
                        end = stpcpy(end, layout[left > 1 ? 1 : 2]);
                }
                n = (size_t) (end - text);
                for (uint64_t left = random_between(&rng, 1, 2); left > 0; left--) {
                        const size_t at = random_below(&rng, n);

                        if (random_chance(&rng, 1, 3))
                                memmove(text + at, text + at + 1, --n - at);
                        else
                                text[at] = bytes[random_below(&rng, strlen(bytes))];
                }
                n_accepted += json_check(text, n);
        }
        ASSERT_GT(n_accepted, n_runs / 10);
        ASSERT_LT(n_accepted, n_runs / 2);
}
