/* SPDX-License-Identifier: Apache-2.0 */

/* A pushdown automaton over JSON tokens (RFC 8259). input.n_searched counts the bytes of the
 * current object that it has accepted. */

#include "input/json-stream.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/text/hex.h"
#include "base/text/text.h"
#include "cli/writer.h"
#include "input/json-text.h"

#define UTF8_NOTE ". The input must be JSON in UTF-8"

static bool is_in_object(const struct json_stream *s) {
        return s->depth > (s->is_in_list ? 1 : 0);
}

static _printf_(2, 3) int reject(struct json_stream *s, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(s->error, sizeof(s->error), format, ap);
        va_end(ap);
        return -EBADMSG;
}

/* An error at byte @i of the next token. The caller's message names the object's first line. */
static int invalid(struct json_stream *s, size_t i, const char *why) {
        const uint64_t byte = s->column + i + 1;

        if (s->line == s->object_line)
                return reject(s, "invalid JSON at byte %" PRIu64 ": %s" UTF8_NOTE, byte, why);
        return reject(s,
                      "invalid JSON at line %" PRIu64 ", byte %" PRIu64 ": %s" UTF8_NOTE,
                      s->line + 1,
                      byte,
                      why);
}

static bool is_escape(const char *p) {
        if (p[1] == 'u')
                return hex_number(p + 2, 4) >= 0;
        return p[1] != '\0' && strchr("\"\\/bfnrt", p[1]);
}

/* The scan functions return the length of the token at @p; 0 if it is incomplete; -EBADMSG. */
static ssize_t scan_string(struct json_stream *s, const char *p, size_t n) {
        size_t i = MAX(s->n_token, (size_t) 1);

        for (; i < n; i++) {
                if (p[i] == '"')
                        return (ssize_t) i + 1;
                if ((uint8_t) p[i] < ' ')
                        return invalid(s,
                                       i,
                                       p[i] == '\n' || p[i] == '\r'
                                               ? "the line ends inside a string"
                                               : "a control character in a string must be escaped");
                if (p[i] != '\\')
                        continue;
                if (n - i < 2 || (p[i + 1] == 'u' && n - i < 6))
                        break;
                if (!is_escape(p + i))
                        return invalid(s, i, "unknown escape; write a backslash as \\\\");
                i++;
        }
        s->n_token = i;
        return 0;
}

static bool skip_digits(const char **p, const char *end) {
        const char *begin = *p;

        while (*p < end && **p >= '0' && **p <= '9')
                ++*p;
        return *p > begin;
}

static bool skip_byte(const char **p, const char *end, char c) {
        if (*p == end || **p != c)
                return false;
        ++*p;
        return true;
}

static bool is_number(const char *p, const char *end) {
        (void) skip_byte(&p, end, '-');
        if (!skip_byte(&p, end, '0') && !skip_digits(&p, end))
                return false;
        if (skip_byte(&p, end, '.') && !skip_digits(&p, end))
                return false;
        if (skip_byte(&p, end, 'e') || skip_byte(&p, end, 'E')) {
                (void) (skip_byte(&p, end, '+') || skip_byte(&p, end, '-'));
                if (!skip_digits(&p, end))
                        return false;
        }
        return p == end;
}

/* A number, true, false or null. */
static ssize_t scan_word(struct json_stream *s, const char *p, size_t n) {
        struct json_text word = { .p = p, .n = s->n_token };

        while (word.n < n && json_is_word_byte(p[word.n]))
                word.n++;
        if (word.n == n) {
                s->n_token = n;
                return 0;
        }
        if (p[word.n] == 'N' || p[word.n] == 'I')
                return invalid(s, 0, "JSON has no NaN, Infinity or None; use null or a string");
        if (!is_number(p, p + word.n) && !json_text_is(word, "null") &&
            !json_text_is(word, "true") && !json_text_is(word, "false"))
                return invalid(s,
                               0,
                               "expected a string in double quotes, a number, an object, an array, "
                               "true, false or null");
        return (ssize_t) word.n;
}

static ssize_t open_level(struct json_stream *s, char c) {
        const unsigned depth_max = s->depth_max ?: JSON_DEPTH_MAX;

        if (s->depth - s->is_in_list >= depth_max)
                return reject(s, "exceeds the limit of %u levels of nesting", depth_max);
        s->closers[s->depth++] = c == '{' ? '}' : ']';
        s->expect = c == '{' ? JSON_EXPECT_FIRST_NAME : JSON_EXPECT_FIRST_VALUE;
        return 1;
}

static ssize_t close_level(struct json_stream *s) {
        s->depth--;
        s->expect = s->depth > 0 ? JSON_EXPECT_COMMA : JSON_EXPECT_VALUE;
        if (s->depth == 0) {
                s->is_in_list = false;
                s->element = 0;
        }
        return 1;
}

/* Where an object, or a list of objects, must begin. */
static ssize_t scan_start(struct json_stream *s, const char *p, size_t n) {
        if (s->is_in_list) {
                s->element++;
                return *p == '{' ? open_level(s, *p) : reject(s, "not a JSON object");
        }

        if (*p == '{' || *p == '[') {
                (void) open_level(s, *p);
                s->is_in_list = *p == '[';
                return 1;
        }
        /* A byte order mark can come between objects, because files get concatenated. */
        if ((uint8_t) *p == 0xef && (n < 3 || utf8_mark_length(p, n) > 0))
                return (ssize_t) utf8_mark_length(p, n);
        if (*p == ',')
                return invalid(s, 0, "commas between objects need [ and ] around all objects");
        return invalid(s,
                       0,
                       s->not_object
                               ?: "expected an object. To send each line as it is, omit --json");
}

static ssize_t scan_token(struct json_stream *s, const char *p, size_t n) {
        const char closer = (char) (s->depth > 0 ? s->closers[s->depth - 1] : 0);
        enum json_expect next = JSON_EXPECT_COMMA;
        ssize_t k;

        if (*p == '/' || *p == '#')
                return invalid(s, 0, "comments are not allowed");
        if (*p == closer &&
            (s->expect == JSON_EXPECT_COMMA || s->expect == JSON_EXPECT_FIRST_NAME ||
             s->expect == JSON_EXPECT_FIRST_VALUE))
                return close_level(s);
        if (*p == closer && s->depth > 0 &&
            s->expect == (closer == '}' ? JSON_EXPECT_NAME : JSON_EXPECT_VALUE))
                return invalid(s, 0, "a comma must not follow the last item");

        switch (s->expect) {
        case JSON_EXPECT_COMMA:
                if (*p != ',')
                        return invalid(s,
                                       0,
                                       closer == '}' ? "expected ',' or '}'"
                                                     : "expected ',' or ']'");
                s->expect = closer == '}' ? JSON_EXPECT_NAME : JSON_EXPECT_VALUE;
                return 1;
        case JSON_EXPECT_COLON:
                if (*p != ':')
                        return invalid(s, 0, "expected ':'");
                s->expect = JSON_EXPECT_VALUE;
                return 1;
        case JSON_EXPECT_NAME:
        case JSON_EXPECT_FIRST_NAME:
                if (*p != '"')
                        return invalid(s, 0, "expected a field name in double quotes");
                next = JSON_EXPECT_COLON;
                break;
        default:
                if (!is_in_object(s))
                        return scan_start(s, p, n);
                if (*p == '{' || *p == '[')
                        return open_level(s, *p);
        }

        k = *p == '"' ? scan_string(s, p, n) : scan_word(s, p, n);
        if (k > 0) {
                s->expect = next;
                s->n_token = 0;
        }
        return k;
}

static int too_large(struct json_stream *s, const struct input *in) {
        return reject(s, "exceeds the %zuM limit for one JSON object", in->record_max >> 20);
}

/* All complete tokens in the buffer have been scanned. */
static int out_of_input(struct json_stream *s, const struct input *in) {
        if (in->end - in->begin > in->record_max)
                return too_large(s, in);
        if (!in->is_at_end)
                return 0;
        if (is_in_object(s))
                return reject(s,
                              "invalid JSON at byte %" PRIu64
                              ": the input ends before the object that starts here is closed",
                              s->object_column + 1);
        if (s->is_in_list)
                return reject(s, "invalid JSON: the input ends before the array is closed");
        return in->begin < in->end ? invalid(s, 0, "expected an object") : 0;
}

int json_stream_next(struct json_stream *s, struct input *in, const char **ret, size_t *ret_n) {
        assert(s);
        assert(in);

        while (in->begin + in->n_searched < in->end) {
                const char *object = in->data + in->begin, *p = object + in->n_searched;
                const bool was_in_object = is_in_object(s);
                size_t n_object;
                ssize_t k = 1;

                if (!json_is_space(*p)) {
                        if (!was_in_object) {
                                s->object_line = s->line;
                                s->object_column = s->column;
                        }
                        k = scan_token(s, p, in->end - in->begin - in->n_searched);
                        if (k < 0)
                                return (int) k;
                        if (k == 0)
                                break;
                }
                s->line += *p == '\n';
                s->column = *p == '\n' ? 0 : s->column + (uint64_t) k;
                in->n_searched += (size_t) k;
                if (in->n_searched > in->record_max)
                        return too_large(s, in);
                if (is_in_object(s))
                        continue;

                /* Either an object ends here, or these bytes lie between objects and are dropped. */
                n_object = in->n_searched;
                in->begin += n_object;
                in->n_searched = 0;
                if (!was_in_object)
                        continue;
                if (!utf8_is_valid(object, n_object))
                        return reject(s,
                                      "invalid JSON: the text is not UTF-8. Convert it with iconv, "
                                      "or put binary data in \"value_base64\"");
                *ret = object;
                *ret_n = n_object;
                return 1;
        }
        return out_of_input(s, in);
}
