/* SPDX-License-Identifier: Apache-2.0 */

#include "base/random.h"
#include "drmq-gateway/server/json-tree.h"
#include "tests/lib/test.h"

/* Returns whether the text is valid. */
static bool compare_with_jansson(const char *text, size_t n) {
        json_error_t our_error = {}, their_error = {};
        json_auto_t *ours = json_tree_parse(text, n, &our_error);
        json_auto_t *theirs = json_loadb(text, n, JSON_TREE_FLAGS, &their_error);

        ASSERT_TRUE(theirs ? json_equal(ours, theirs) : !ours);
        ASSERT_STREQ(our_error.text, their_error.text);
        return ours;
}

TEST(a_body_has_the_same_tree_or_error_as_in_jansson) {
        static const char *const bodies[] = {
                "{}",
                " { \"a\" : [ 1 , true , false , null , { } , [ ] , \"\" ] }\r\n",
                "{\"a\":1,\"b\":2,\"\":3}{}",
                "{\"a\":1,\"\\u0061\":2}",
                "{\"a\\u0000\":1}",
                "{\"a\":\"\\u0000\",\"b\":\"\\ud800\"}",
                "{\"\\n\":\"\\ud83d\\ude00 \\u00e9 \\\" \\\\ \\/ \xc3\xa9 \xf4\x8f\xbf\xbf \xed\x9f\xbf\"}",
                "{\"a\":[0,-0,10,-7,1.50,2e3,1e308,999999999999999999,9223372036854775807]}",
                "{\"a\":9223372036854775808}",
                "{\"a\":[[[[[[[[[[1]]]]]]]]]]}",
                "[{\"a\":1}]",
                "\xef\xbb\xbf{}",
        };
        static const char bytes[] = "{}[]\",:\\u0189.-e dnt\n\x7f\x80\x90\xa0\xc0";
        unsigned n_valid = 0;
        struct random random;

        random_init(&random, 1);
        for (size_t i = 0; i < ELEMENTSOF(bodies); i++) {
                const size_t n = strlen(bodies[i]);

                (void) compare_with_jansson(bodies[i], n);
                for (unsigned round = 0; round < 2000; round++) {
                        char text[128];

                        ASSERT_TRUE(n <= sizeof(text));
                        memcpy(text, bodies[i], n);
                        for (unsigned k = 0; k <= round % 2; k++)
                                text[random_below(&random, n)] =
                                        bytes[random_below(&random, sizeof(bytes))];
                        n_valid += compare_with_jansson(
                                text, round % 8 == 0 ? random_below(&random, n) : n);
                }
        }
        ASSERT_TRUE(n_valid > 1000);
}
