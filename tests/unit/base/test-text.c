/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "base/logging.h"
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
