/* SPDX-License-Identifier: Apache-2.0 */

/* The functions that build a value return nullptr for anything that jansson might reject. The whole
 * text is then parsed by jansson instead, which also describes the error. */

#include "drmq-gateway/server/json-tree.h"

#include "base/alloc.h"
#include "input/json-stream.h"
#include "input/json-text.h"

/* A text that is nested more deeply is left to jansson. That is faster, because this parser scans
 * the text again at each level. */
static constexpr unsigned DEPTH_MAX = 8;
/* Any number with this many digits fits into a json_int_t. */
static constexpr size_t DIGITS_MAX = 18;

static json_t *build(struct json_text v);

/* Returns the contents of a string, or an absent value if they contain a NUL. If the string has
 * escapes, the contents are decoded into *@ret_copy, which the caller frees. */
static struct json_text unquote(struct json_text v, char **ret_copy) {
        ssize_t n;

        if (!memchr(v.p, '\\', v.n))
                return (struct json_text){ v.p + 1, v.n - 2 };
        *ret_copy = new(char, v.n);
        n = *ret_copy ? json_text_decode(v, *ret_copy) : -ENOMEM;
        if (n < 0 || memchr(*ret_copy, '\0', (size_t) n))
                return (struct json_text){};
        return (struct json_text){ *ret_copy, (size_t) n };
}

static json_t *build_string(struct json_text v) {
        _cleanup_(mem_freep) char *copy = nullptr;
        const struct json_text s = unquote(v, &copy);

        return s.p ? json_stringn_nocheck(s.p, s.n) : nullptr;
}

static json_t *build_number(struct json_text v) {
        json_int_t n = 0;

        for (size_t i = 0; i < v.n; i++) {
                if (i == DIGITS_MAX || v.p[i] < '0' || v.p[i] > '9')
                        return json_loadb(v.p, v.n, JSON_TREE_FLAGS, nullptr);
                n = n * 10 + (v.p[i] - '0');
        }
        return json_integer(n);
}

static json_t *build_array(struct json_text v) {
        json_auto_t *array = json_array();

        for (struct json_text item; json_text_next(&v, &item);)
                if (json_array_append_new(array, build(item)) < 0)
                        return nullptr;
        return TAKE_PTR(array);
}

static json_t *build_object(struct json_text v) {
        json_auto_t *object = json_object();
        size_t n_fields = 0;

        for (struct json_text name, value; json_text_next_field(&v, &name, &value); n_fields++) {
                _cleanup_(mem_freep) char *copy = nullptr;

                name = unquote(name, &copy);
                if (!name.p ||
                    json_object_setn_new_nocheck(object, name.p, name.n, build(value)) < 0)
                        return nullptr;
        }
        return json_object_size(object) == n_fields ? TAKE_PTR(object) : nullptr;
}

static json_t *build(struct json_text v) {
        switch (*v.p) {
        case '{':
                return build_object(v);
        case '[':
                return build_array(v);
        case '"':
                return build_string(v);
        case 't':
                return json_true();
        case 'f':
                return json_false();
        case 'n':
                return json_null();
        default:
                return build_number(v);
        }
}

/* Returns the valid object that is all of @text, or an absent value. */
static struct json_text find_object(const char *text, size_t n) {
        struct input in = { .data = (char *) text, .end = n, .record_max = n, .is_at_end = true };
        struct json_stream stream = { .depth_max = DEPTH_MAX };
        struct json_text object;

        if (json_stream_next(&stream, &in, &object.p, &object.n) <= 0 || object.p != text)
                return (struct json_text){};
        for (size_t i = object.n; i < n; i++)
                if (!json_is_space(text[i]))
                        return (struct json_text){};
        return object;
}

json_t *json_tree_parse(const char *text, size_t n, json_error_t *ret_error) {
        const struct json_text object = find_object(text, n);

        return (object.p ? build(object) : nullptr)
                       ?: json_loadb(text, n, JSON_TREE_FLAGS, ret_error);
}
