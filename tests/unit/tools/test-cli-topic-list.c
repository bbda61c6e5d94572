/* SPDX-License-Identifier: Apache-2.0 */

/* Tests cli/topic-list.h. */

#include "base/random.h"
#include "cli/topic-list.h"
#include "tests/lib/test.h"

#define N_NAMES 20u

enum encoding {
        UNMARKED,
        UTF8,
        UTF16_LE,
        UTF16_BE,
};

/* A stream that fails with @error after its data, or ends there if @error is 0. */
struct input {
        char data[4096];
        size_t n, at;
        int error;
        enum encoding encoding;
};

static ssize_t input_read(void *cookie, char *dest, size_t n) {
        struct input *in = cookie;

        if (in->at == in->n && in->error != 0) {
                errno = in->error;
                return -1;
        }
        n = MIN(n, in->n - in->at);
        memcpy(dest, in->data + in->at, n);
        in->at += n;
        return (ssize_t) n;
}

static FILE *input_open(struct input *in) {
        FILE *f = fopencookie(in, "r", (cookie_io_functions_t){ .read = input_read });

        ASSERT_NOT_NULL(f);
        return f;
}

static void put_bytes(struct input *in, const char *p, size_t n) {
        ASSERT_LE(in->n + n, sizeof(in->data));
        memcpy(in->data + in->n, p, n);
        in->n += n;
}

static void put_text(struct input *in, const char *s) {
        for (; *s; s++) {
                if (in->encoding == UTF16_BE)
                        put_bytes(in, "", 1);
                put_bytes(in, s, 1);
                if (in->encoding == UTF16_LE)
                        put_bytes(in, "", 1);
        }
}

TEST(every_way_to_write_a_list_gives_the_same_names) {
        static const char *const endings[] = { "\n", "\r\n", "\r" };
        static const char *const blanks[] = { "", " ", "\t " };
        static const char *const marks[] = {
                [UNMARKED] = "",
                [UTF8] = "\xef\xbb\xbf",
                [UTF16_LE] = "\xff\xfe",
                [UTF16_BE] = "\xfe\xff",
        };
        struct random random;

        random_init(&random, 1);
        for (unsigned round = 0; round < 500; round++) {
                struct input in = { .encoding = random_below(&random, ELEMENTSOF(marks)) };
                const char *ending = endings[random_below(&random, ELEMENTSOF(endings))], *name;
                uint64_t lines[N_NAMES], line = 1;
                _cleanup_(topic_list_done) struct topic_list list = {};
                char names[N_NAMES][32];

                put_bytes(&in, marks[in.encoding], strlen(marks[in.encoding]));
                for (size_t i = 0; i < N_NAMES; i++) {
                        (void) snprintf(
                                names[i], sizeof(names[i]), "t.%u", (unsigned) random_u64(&random));
                        lines[i] = line;
                        put_text(&in, blanks[random_below(&random, ELEMENTSOF(blanks))]);
                        put_text(&in, names[i]);
                        put_text(&in, blanks[random_below(&random, ELEMENTSOF(blanks))]);
                        for (uint64_t k = random_between(&random, i + 1 < N_NAMES, 3); k > 0;
                             k--, line++)
                                put_text(&in, ending);
                }

                list.file = input_open(&in);
                for (size_t i = 0; i < N_NAMES; i++) {
                        ASSERT_EQ(topic_list_next(&list, &name), 1);
                        ASSERT_STREQ(name, names[i]);
                        ASSERT_EQ(list.line_number, lines[i]);
                }
                ASSERT_EQ(topic_list_next(&list, &name), 0);
                ASSERT_EQ(fclose(list.file), 0);
        }
}

TEST(concatenated_lists_in_utf16_have_a_mark_in_the_middle) {
        struct input in = { .encoding = UTF16_LE };
        _cleanup_(topic_list_done) struct topic_list list = { .file = input_open(&in) };
        const char *name;

        for (int i = 0; i < 2; i++) {
                put_bytes(&in, "\xff\xfe", 2);
                put_text(&in, "orders\r\n");
        }
        for (int i = 0; i < 2; i++) {
                ASSERT_EQ(topic_list_next(&list, &name), 1);
                ASSERT_STREQ(name, "orders");
        }
        ASSERT_EQ(topic_list_next(&list, &name), 0);
        ASSERT_EQ(fclose(list.file), 0);
}

TEST(an_error_is_not_the_end_and_a_partial_line_is_not_a_name) {
        struct input in = { .error = ENOMEM };
        _cleanup_(topic_list_done) struct topic_list list = { .file = input_open(&in) };
        const char *name;

        put_text(&in, "orders\nbill");
        ASSERT_EQ(topic_list_next(&list, &name), 1);
        ASSERT_ERROR(topic_list_next(&list, &name), ENOMEM);
        ASSERT_EQ(list.line_number, 2);
        ASSERT_EQ(fclose(list.file), 0);
}

TEST(lines_that_are_not_names_are_rejected) {
        static const struct {
                const char *data;
                size_t n;
                const char *quoted;
        } cases[] = {
                { "a b\n", 4, "a b" },
                { "a\0b\n", 4, "a?b" },
                { "a\x1b[2J\n", 6, "a?[2J" },
                { "\xffxy\n", 4, "?y" },
                { "\xff\xfex\0y", 5, "x?" },      /* half a code unit */
                { "\xff\xfex\0y\x01", 6, "x??" }, /* U+0179, whose low byte is a letter */
                { "\xfe\xff\0x\xd8\x3d\xde\x00", 8, "x??" }, /* a surrogate pair */
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct input in = {};
                _cleanup_(topic_list_done) struct topic_list list = { .file = input_open(&in) };
                const char *name;

                put_bytes(&in, cases[i].data, cases[i].n);
                ASSERT_ERROR(topic_list_next(&list, &name), EBADMSG);
                ASSERT_STREQ(name, cases[i].quoted);
                ASSERT_EQ(fclose(list.file), 0);
        }
}
