/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "base/logging.h"
#include "base/text/hex.h"
#include "base/text/text.h"
#include "base/trace.h"
#include "tests/lib/test.h"

TEST(control_bytes_become_spaces) {
        static const char *const rows[][2] = {
                { "", "" },
                { "a\tb\n\x1b[m\x7f", "a b  [m " },
                { "\xc2\x80\xc2\x9b\xc2\x9f!", "      !" },
                /* Characters whose later bytes are in the range of C1. */
                { "\xc2\xa0\xc3\x9b\xe2\x80\x9b\xf0\x9f\x98\x80",
                  "\xc2\xa0\xc3\x9b\xe2\x80\x9b\xf0\x9f\x98\x80" },
                /* A stray byte, overlong forms and a truncated sequence. */
                { "\x9b", " " },
                { "\xc0\x9b", "\xc0 " },
                { "\xe0\x82\x9b", "\xe0  " },
                { "\xe2\x9b", "\xe2 " },
        };

        for (size_t i = 0; i < ELEMENTSOF(rows); i++) {
                char text[32];

                (void) snprintf(text, sizeof(text), "%s", rows[i][0]);
                ASSERT_TRUE(streq(text_blank_controls(text), rows[i][1]));
        }
}

TEST(every_character_is_read_back_from_utf8) {
        char text[UTF8_BYTES_MAX];
        uint32_t back;

        for (uint32_t code = 0; code <= 0x10ffff; code++) {
                const size_t n = utf8_write(text, code);

                ASSERT_EQ(utf8_read(text, n, &back), code >= 0xd800 && code < 0xe000 ? 0 : n);
                ASSERT_TRUE((code >= 0xd800 && code < 0xe000) || back == code);
        }
        ASSERT_EQ(utf8_write(text, 0x20ac), 3);
        ASSERT_EQ(memcmp(text, "\xe2\x82\xac", 3), 0);
        ASSERT_EQ(utf8_read(text, 2, &back), 0);
}

TEST(a_byte_that_is_not_utf8_is_no_invisible_character) {
        static const char text[] = "\xa0\xad\xc2\xa0";
        uint32_t code;

        ASSERT_TRUE(text_find_invisible(text, strlen(text), &code) == text + 2);
        ASSERT_EQ(code, 0xa0);
}

TEST(hex_is_lowercase_except_in_numbers) {
        uint8_t bytes[3];
        char text[7];

        ASSERT_STREQ(hex_write(text, "\x00\x9a\xff", 3), "009aff");
        ASSERT_TRUE(hex_read(text, bytes, 3));
        ASSERT_EQ(memcmp(bytes, "\x00\x9a\xff", 3), 0);
        ASSERT_FALSE(hex_read("9A", bytes, 1));
        ASSERT_FALSE(hex_read("9a", bytes, 2));
        ASSERT_EQ(hex_number("9aFf!", 4), 0x9aff);
        ASSERT_ERROR(hex_number("9g", 2), EINVAL);
        ASSERT_ERROR(hex_number("9", 4), EINVAL);
}

static void check_record(const struct log_record *record, void *userdata) {
        ASSERT_TRUE(streq(record->text, "a   b"));
        ASSERT_TRUE(streq(strchr(record->fields[0], '='), "=a   b"));
        (*(unsigned *) userdata)++;
}

static void on_trace(void *userdata, const struct log_record *record) {
        check_record(record, userdata);
}

/* The journal is such a sink. */
TEST(a_log_sink_gets_no_control_bytes) {
        static const char name[] = "a\n\xc2\x9b"
                                   "b";
        unsigned n = 0;

        log_set_sink(check_record, &n);
        log_event(LOG_ERR, /* message_id= */ NULL, FIELDS(FIELD_USER(name)), "%s", name);
        log_set_sink(/* sink= */ NULL, /* userdata= */ NULL);
        trace(&(const struct tracer){ .emit = on_trace, .userdata = &n },
              LOG_ERR,
              /* message_id= */ NULL,
              FIELDS(FIELD_USER(name)),
              "%s",
              name);
        ASSERT_TRUE(n == 2);
}
