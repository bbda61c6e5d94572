/* SPDX-License-Identifier: Apache-2.0 */
/* Group configs, and the names of dead-letter topics. */
#include "state/groups/dead-letter.h"
#include "state/state.h"
#include "tests/lib/test.h"

TEST(every_default_is_valid) {
        int64_t number;

        for (enum group_config_key k = 0; k < _GROUP_CONFIG_KEY_MAX; k++)
                ASSERT_TRUE(group_config_parse(k, group_config_types[k].fallback, &number));
}

TEST(a_start_is_a_word_or_a_duration) {
        static const struct {
                const char *text;
                int64_t value;
        } good[] = {
                { "earliest", GROUP_START_EARLIEST },
                { "latest", GROUP_START_LATEST },
                { "by_duration:PT0S", 0 },
                { "by_duration:P2D", 172800000 },
                { "by_duration:p1dt2h3m4.5678s", 93784567 },
        };
        static const char *const bad[] = { "",
                                           "none",
                                           "by_duration",
                                           "by_duration:",
                                           "by_duration:P",
                                           "by_duration:P1DT",
                                           "by_duration:P1H",
                                           "by_duration:PT1S1M",
                                           "by_duration:PT-1S",
                                           "by_duration:PT1.5M",
                                           "by_duration:P99999999999999999999D" };
        int64_t value;

        for (size_t i = 0; i < ELEMENTSOF(good); i++) {
                ASSERT_TRUE(group_config_parse(CONFIG_SHARE_START, good[i].text, &value));
                ASSERT_EQ(value, good[i].value);
        }
        for (size_t i = 0; i < ELEMENTSOF(bad); i++)
                ASSERT_FALSE(group_config_parse(CONFIG_SHARE_START, bad[i], &value));
}

/* Writes the @i-th word over the alphabet "a1.", in order of length. */
static const char *word(unsigned i, char text[static 16]) {
        size_t n = 0;

        for (; i > 0; i = (i - 1) / 3)
                text[n++] = "a1."[(i - 1) % 3];
        text[n] = '\0';
        return text;
}

TEST(a_dead_letter_name_gives_back_its_group_and_its_topic) {
        char group[16], topic[16], name[DEAD_LETTER_NAME_SIZE], found[TOPIC_NAME_MAX + 1];

        ASSERT_STREQ(dead_letter_name("a", "b.c", name), "dlq.a.b.c");
        ASSERT_STREQ(dead_letter_name("a.b", "c", name), "dlq..1.a.b.c");
        for (unsigned i = 1; i < 364; i++)
                for (unsigned k = 1; k < 121; k++) {
                        dead_letter_name(word(i, group), word(k, topic), name);
                        ASSERT_STREQ(dead_letter_split(name, found), topic);
                        ASSERT_STREQ(found, group);
                }
}
