/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads JSON values in place, as ranges of the input text. Numbers are never converted, so they keep
 * all their digits, and nothing is allocated. The text must have passed json_stream_next(): these
 * functions do not check the syntax again.
 */

#include <sys/types.h>

#include "base/macro.h"

/* One value, without white space around it. .p is NULL if the value is absent. */
struct json_text {
        const char *p;
        size_t n;
};

static inline bool json_is_space(char c) {
        return c == ' ' || c == '\n' || c == '\r' || c == '\t';
}

/* Whether @c can be part of a number, true, false or null. */
static inline bool json_is_word_byte(char c) {
        return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || c == 'E' || c == '-' ||
               c == '+' || c == '.';
}

/* Whether the value is written exactly as @s. */
static inline bool json_text_is(struct json_text v, const char *s) {
        return v.p && v.n == strlen(s) && memcmp(v.p, s, v.n) == 0;
}

/* Takes the next item of an array or object and advances @rest, which starts as the whole value. An
 * object yields names and values in turn. Returns false after the last item. */
bool json_text_next(struct json_text *rest, struct json_text *ret);

/* The same for one field of an object. */
static inline bool json_text_next_field(struct json_text *rest,
                                        struct json_text *ret_name,
                                        struct json_text *ret_value) {
        return json_text_next(rest, ret_name) && json_text_next(rest, ret_value);
}

/* Whether @v is a string that equals @s, which has at most 256 bytes, after escapes are resolved. */
bool json_text_equals(struct json_text v, const char *s);

/* The first field of that name. It is absent if there is none, or if @object is not an object. */
struct json_text json_text_field(struct json_text object, const char *name);

/* Writes the contents of a string, or any other value as JSON without white space, to @dest, which
 * has room for v.n bytes. Return: the length; -EILSEQ a string has half of a surrogate pair. */
ssize_t json_text_decode(struct json_text v, char *dest);
