/* SPDX-License-Identifier: Apache-2.0 */
#include "kafka/pattern.h"
#include "tests/lib/test.h"

static struct pattern p;

TEST(matches_whole_names) {
        /* A pattern, a name that it matches, and one that it does not. */
        static const char *const cases[][3] = {
                { "log", "log", "logs" },
                { "log.*", "log", "blog" },
                { "(^a.*)|(^b$)", "b", "ba" },
                { "a|b|cd", "cd", "ad" },
                { "a(|b)c", "ac", "abbc" },
                { "(ab)+?", "abab", "aba" },
                { "(a*)*b", "aab", "aa" },
                { "(a|bc){2,3}", "bcabc", "aaaa" },
                { "a{2,}b{0}c{0,2}", "aaacc", "ac" },
                { "a{,2}|a{02}|b", "b", "aa" },
                { "[]a-c.-]+", "b.-", "d" },
                { "[^\\d_]\\w\\D\\S", "a_.-", "1_.-" },
                { "[[:upper:]][[:^alpha:]]", "A1", "Aa" },
                { "(?i)a[^b]", "Ac", "aB" },
                { "(?i:a)b((?i)c)d", "AbCd", "AbCD" },
                { "(?is)a(?-i)b", "Ab", "AB" },
                { "(?P<x>a)(?<y>b)(?:c)", "abc", "ab" },
                { "\\Qa.b\\E+\\.\\x2d", "a.bb.-", "axb.-" },
                { "\\Aa\\b.b\\B.\\z", "a-bc", "a_bc" },
                { "aé?", "a", "ab" },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                ASSERT_NULL(pattern_compile(&p, cases[i][0]));
                ASSERT_TRUE(pattern_matches(&p, cases[i][1]));
                ASSERT_FALSE(pattern_matches(&p, cases[i][2]));
        }
}

TEST(rejects_what_it_cannot_match) {
        static const char *const bad[] = {
                "(",    ")",       "[a",     "[b-a]",   "[[:none:]]",    "*",    "a**",
                "a|+",  "a{2}{3}", "a{3,2}", "a{1001}", "(a{100}){100}", "\\",   "(a)\\1",
                "\\pL", "\\x4",    "(?=a)",  "(?<!a)",  "(?-)",          "(?x)",
        };
        char text[PATTERN_BYTES_MAX + 2] = {};

        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                ASSERT_NOT_NULL(pattern_compile(&p, bad[i]));
        memset(text, '(', 65);
        memset(text + 65, ')', 65);
        ASSERT_NOT_NULL(pattern_compile(&p, text));
        memset(text, 'a', PATTERN_BYTES_MAX + 1);
        ASSERT_NOT_NULL(pattern_compile(&p, text));
        ASSERT_NULL(pattern_compile(&p, text + 1));
}

TEST(does_not_backtrack) {
        char name[250] = {};

        memset(name, 'a', sizeof(name) - 1);
        ASSERT_NULL(pattern_compile(&p, "((a+)+|a*)*b"));
        ASSERT_FALSE(pattern_matches(&p, name));
        ASSERT_TRUE(p.n_steps <= sizeof(name) * (2 * p.n + 1));
}
