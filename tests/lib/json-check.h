/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Properties of drmq-send's JSON reader that hold for any input, with jansson as the reference.
 * Used by the fuzz target and by the seeded test. */

#include <jansson.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "input/json.h"

#define JSON_CHECK_FLAGS (JSON_ALLOW_NUL | JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL)

struct json_outcome {
        size_t n_objects;
        uint32_t checksum; /* of the objects */
        int result;
        uint64_t line;
};

/* Valid JSON that jansson cannot represent: huge numbers, NUL in a name, half a surrogate pair. */
static inline bool json_is_beyond_reference(const json_error_t *e) {
        return json_error_code(e) == json_error_numeric_overflow ||
               json_error_code(e) == json_error_null_byte_in_key ||
               json_error_code(e) == json_error_stack_overflow ||
               strstr(e->text, "invalid Unicode '");
}

static inline void json_check_value(const json_t *expected, const void *p, size_t n) {
        json_t *again;

        if (json_is_null(expected)) {
                assert(!p);
        } else if (json_is_string(expected)) {
                assert(p && n == json_string_length(expected));
                assert(memcmp(p, json_string_value(expected), n) == 0);
        } else {
                again = json_loadb(p, n, JSON_CHECK_FLAGS, NULL);
                assert(json_equal(again, expected));
                json_decref(again);
        }
}

/* An object that the stream returns is valid JSON, and its key and value are read correctly. */
static inline void json_check_object(const char *p, size_t n) {
        const struct drmq_outgoing defaults = { .topic = "t" };
        _cleanup_(json_message_done) struct json_message m = { 0 };
        _cleanup_(mem_freep) char *exact = mem_dup(p, n); /* so that a sanitizer sees overruns */
        json_error_t e;
        json_t *root = json_loadb(p, n, JSON_CHECK_FLAGS, &e);
        int r;

        assert(exact);
        assert(root ? json_is_object(root) : json_is_beyond_reference(&e));
        r = json_message_parse(&m, (struct json_text){ exact, n }, &defaults, false);
        assert(r == 0 || r == -EMSGSIZE || (r == -EBADMSG && *m.error));
        if (r == 0 && json_object_get(root, "value"))
                json_check_value(
                        json_object_get(root, "value"), m.outgoing.value, m.outgoing.value_size);
        if (r == 0 && json_object_get(root, "key"))
                json_check_value(json_object_get(root, "key"), m.outgoing.key, m.outgoing.key_size);
        json_decref(root);
}

/* Feeds the input to a stream, @step bytes at a time. */
static inline struct json_outcome json_read_all(const char *data, size_t n, size_t step) {
        struct input in = { .data = (char *) data, .record_max = JSON_BYTES_MAX };
        struct json_outcome o = { 0 };
        struct json_stream s = { 0 };
        struct json_text object;

        while (o.result == 0 && !in.is_at_end) {
                in.is_at_end = in.end == n;
                in.end = MIN(n, in.end + step);
                while ((o.result = json_stream_next(&s, &in, &object.p, &object.n)) > 0) {
                        if (step >= n)
                                json_check_object(object.p, object.n);
                        o.checksum = crc32c(o.checksum, object.p, object.n);
                        o.n_objects++;
                }
        }
        assert(o.result == 0 || (o.result == -EBADMSG && *s.error));
        o.line = s.object_line;
        return o;
}

/* Returns whether the stream accepted all of the input. */
static inline bool json_check(const char *data, size_t n) {
        const struct json_outcome whole = json_read_all(data, n, n + 1);
        const struct json_outcome bytes = json_read_all(data, n, 1);
        json_t *root = json_loadb(data, n, JSON_CHECK_FLAGS, NULL);

        assert(whole.result == bytes.result && whole.line == bytes.line);
        assert(whole.n_objects == bytes.n_objects && whole.checksum == bytes.checksum);
        /* jansson overlooks a NUL byte after a number or a literal. */
        if (json_is_object(root) && !memchr(data, '\0', n))
                assert(whole.result == 0 && whole.n_objects == 1);
        json_decref(root);
        return whole.result == 0;
}
