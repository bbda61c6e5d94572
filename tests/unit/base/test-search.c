/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/search.h"
#include "tests/lib/test.h"

TEST(text_is_found_at_every_position_around_the_end_of_a_piece) {
        static const struct {
                const char *text, *data;
                bool is_found;
        } cases[] = {
                { "MÜLLER", "Müller", true },
                { "müller", "M\\u00DCller", true },
                { "m\\u00fc", "M\\u00fcller", true },
                { "STRASSE", "Straße", true },
                { "ΟΔΟΣ", "οδο\\u03c2", true },
                { "\U0001f600", "\\ud83d\\ude00", true },
                { "a/b", "a\\/b", true },
                { "c:\\new", "C:\\new", true },
                { "\xff", "\xff", true },
                { "Müller", "Muller", false },
                { "ü", "\\\\u00fc", false },
                { "ü", "\\u00f", false },
        };
        char data[4200];
        struct search s;

        for (size_t i = 0; i < ELEMENTSOF(cases); i++)
                for (size_t at = 4070; at < 4110; at++) {
                        const size_t n = strlen(cases[i].data);

                        memset(data, '.', at);
                        memcpy(data + at, cases[i].data, n + 1);
                        ASSERT_TRUE(search_init(&s, cases[i].text));
                        ASSERT_EQ(search_finds(&s, data, at + n), cases[i].is_found);
                }
}
