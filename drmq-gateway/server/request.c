/* SPDX-License-Identifier: Apache-2.0 */

/* Reads the parameters, headers and JSON body of a request. */

#include <inttypes.h>

#include "auth/token.h"
#include "base/text/format.h"
#include "base/text/job-result.h"
#include "base/text/nearest.h"
#include "base/text/parse.h"

#include "drmq-gateway/server/http.h"
#include "drmq-gateway/server/json-tree.h"
#include "drmq-gateway/server/server.h"

/* About what a value takes in a parsed tree, without its text. */
#define JSON_VALUE_BYTES 160u

static enum MHD_Result
note_header(void *userdata, enum MHD_ValueKind, const char *name, size_t n, const char *, size_t) {
        struct http_request *q = userdata;

        q->absent_headers &= ~header_bit(name, n);
        return MHD_YES;
}

void http_index_headers(struct http_request *q) {
        q->absent_headers = UINT64_MAX;
        (void) MHD_get_connection_values_n(q->connection, MHD_HEADER_KIND, note_header, q);
}

const char *http_query(const struct http_request *q, const char *name) {
        const char *value = NULL;

        if (MHD_lookup_connection_value_n(
                    q->connection, MHD_GET_ARGUMENT_KIND, name, strlen(name), &value, NULL) !=
            MHD_YES)
                return NULL;
        return value ?: "";
}

static bool list_has(const char *list, const char *name) {
        const size_t n_name = strlen(name);

        while (*list) {
                const size_t n = (size_t) (strchrnul(list, ' ') - list);

                if (n == n_name && strncmp(list, name, n) == 0)
                        return true;
                if (n > 0 && list[n - 1] == '*' && strncmp(list, name, n - 1) == 0)
                        return true;
                list += n + (list[n] == ' ');
        }
        return false;
}

static bool is_mistake(const char *list, const char *name, const char *value) {
        while (*list) {
                const size_t n = strcspn(list, " ");
                char known[NEAREST_NAME_MAX + 1] = {};

                if (nearest_distance(name, memcpy(known, list, MIN(n, sizeof(known) - 1)), 1) <= 1)
                        return true;
                list += n + (list[n] == ' ');
        }
        return token_find_secret(name) || (value && token_find_secret(value));
}

struct query_check {
        const char *allowed, *unknown;
        bool has_url_token, has_query_name, is_tolerant;
};

static enum MHD_Result
check_query(void *userdata, _unused_ enum MHD_ValueKind kind, const char *name, const char *value) {
        struct query_check *check = userdata;

        if (!*name || streq(name, "_") || (check->has_url_token && streq(name, "token")) ||
            (check->has_query_name && streq(name, "_name")) || list_has(check->allowed, name) ||
            (check->is_tolerant && !is_mistake(check->allowed, name, value)))
                return MHD_YES;
        check->unknown = name;
        return MHD_NO;
}

static int check_names(struct http_request *q, const char *names, bool is_tolerant) {
        struct query_check check = { .allowed = names,
                                     .has_url_token = q->has_url_token,
                                     .has_query_name = q->has_query_name,
                                     .is_tolerant = is_tolerant };

        (void) MHD_get_connection_values(q->connection, MHD_GET_ARGUMENT_KIND, check_query, &check);
        if (!check.unknown)
                return 0;
        return http_fail(q,
                         400,
                         "Unknown query parameter \"%.64s\". Known parameters: %s.",
                         check.unknown,
                         *names ? names : "none");
}

int http_query_allow(struct http_request *q, const char *names) {
        return check_names(q, names, /* is_tolerant= */ false);
}

int http_query_tolerate(struct http_request *q, const char *names) {
        return check_names(q, names, /* is_tolerant= */ true);
}

int http_check_all(struct http_request *q) {
        const char *value = http_query(q, "all") ?: "true";

        return streq(value, "true") || streq(value, "false")
                       ? 0
                       : http_fail(q, 400, "The parameter \"all\" must be true or false.");
}

bool http_lists_topic(const struct http_request *q, const char *name) {
        return !name_is_internal(name) || !streq(http_query(q, "all") ?: "", "false");
}

static int fail_range(struct http_request *q, const char *name, uint64_t min, uint64_t max) {
        return http_fail(q,
                         400,
                         "\"%s\" must be an integer from %" PRIu64 " to %" PRIu64 ".",
                         name,
                         min,
                         max);
}

bool json_get_uint(const json_t *v, uint64_t *ret) {
        const double x = json_real_value(v);

        if (json_is_integer(v) && json_integer_value(v) >= 0) {
                *ret = (uint64_t) json_integer_value(v);
                return true;
        }
        /* From 2^53 on, the parser may have rounded the number. */
        if (!json_is_real(v) || x < 0 || x >= 0x1p53)
                return false;
        *ret = (uint64_t) x;
        return (double) *ret >= x;
}

int http_query_uint(
        struct http_request *q, const char *name, uint64_t min, uint64_t max, uint64_t *value) {
        const char *text = http_query(q, name);
        json_auto_t *number = NULL;
        uint64_t n;

        if (!text)
                return 0;
        if (parse_uint64_range(text, min, max, value) >= 0)
                return 1;
        number = json_loads(text, JSON_DECODE_ANY, NULL);
        if (!json_get_uint(number, &n) || n < min || n > max)
                return fail_range(q, name, min, max);
        *value = n;
        return 1;
}

int http_query_duration(struct http_request *q, const char *name, usec_t max, usec_t *value) {
        const char *text = http_query(q, name);
        char limit[FORMAT_MAX];

        if (!text)
                return 0;
        if (parse_duration(text, value) < 0 || *value > max)
                return http_fail(q,
                                 400,
                                 "\"%s\" must be a duration such as 500ms or 30s, and at most %s.",
                                 name,
                                 format_duration(limit, max));
        return 1;
}

int http_query_time(struct http_request *q, const char *name, int64_t *ms) {
        /* A smaller number is probably seconds. */
        const int64_t ms_min = INT64_C(100000000000);
        const char *text = http_query(q, name);

        if (!text)
                return 0;
        if (parse_int64(text, ms) >= 0
                    ? *ms == 0 || *ms >= ms_min
                    : parse_nearest_time_ms(text, now_wall_ms(), -1, ms) >= 0 && *ms >= 0)
                return 1;
        return http_fail(
                q,
                400,
                "\"%s\" must be milliseconds since 1970, or a time such as 2026-11-20T10:00:00Z or -1h. In a URL, write + as %%2B.",
                name);
}

int http_query_wait(struct http_request *q, usec_t max, usec_t *value) {
        uint64_t ms = 0;
        int r;

        if (http_query(q, "wait") && http_query(q, "wait_ms"))
                return http_fail(q, 400, "\"wait\" and \"wait_ms\" cannot be used together.");
        r = http_query_uint(q, "wait_ms", 0, max / USEC_PER_MSEC, &ms);
        if (r > 0)
                *value = ms * USEC_PER_MSEC;
        return r != 0 ? r : http_query_duration(q, "wait", max, value);
}

static bool is_too_deep(const char *text, size_t n, size_t *n_values) {
        bool is_in_string = false;
        size_t depth = 0;

        for (size_t i = 0; i < n && depth <= HTTP_JSON_DEPTH_MAX; i++)
                if (text[i] == '"')
                        is_in_string = !is_in_string;
                else if (is_in_string)
                        i += text[i] == '\\';
                else if (text[i] == ',')
                        ++*n_values;
                else if (text[i] == '[' || text[i] == '{') {
                        ++*n_values;
                        depth++;
                } else if ((text[i] == ']' || text[i] == '}') && depth > 0)
                        depth--;
        return depth > HTTP_JSON_DEPTH_MAX;
}

static void remove_nulls(json_t *object) {
        const char *name;
        json_t *value;
        void *next;

        json_object_foreach_safe(object, next, name, value) {
                if (json_is_null(value))
                        (void) json_object_del(object, name);
        }
}

int http_json(struct http_request *q, const char *fields) {
        if (q->body_size > HTTP_JSON_BYTES_MAX)
                return http_fail(q,
                                 413,
                                 "The body of this request may have at most %zu bytes.",
                                 HTTP_JSON_BYTES_MAX);
        return http_json_large(q, fields);
}

int http_json_large(struct http_request *q, const char *fields) {
        json_error_t error = { 0 };
        size_t n_values = 0;

        if (is_too_deep(q->body, q->body_size, &n_values))
                return http_fail(q,
                                 400,
                                 "The body is nested more than %u levels deep.",
                                 HTTP_JSON_DEPTH_MAX);
        if (q->body_size > HTTP_JSON_BYTES_MAX &&
            !server_charge(q, 2 * q->body_size + n_values * JSON_VALUE_BYTES))
                return http_fail(q, 503, HTTP_BUFFERS_FULL);

        json_decref(q->json);
        q->json =
                q->body_size == 0 ? json_object() : json_tree_parse(q->body, q->body_size, &error);
        if (!q->json)
                return http_fail(q,
                                 400,
                                 "The body is not valid JSON: %s (line %d, column %d).",
                                 error.text,
                                 error.line,
                                 error.column);
        if (!json_is_object(q->json))
                return http_fail(q, 400, "The body must be a JSON object.");

        for (void *i = json_object_iter(q->json); fields && i;
             i = json_object_iter_next(q->json, i))
                if (!list_has(fields, json_object_iter_key(i)))
                        return http_fail(q,
                                         400,
                                         "Unknown field \"%.64s\". Known fields: %s.",
                                         json_object_iter_key(i),
                                         *fields ? fields : "none");
        if (!streq(q->method, "PATCH") && !q->route->keeps_nulls)
                remove_nulls(q->json);
        return 0;
}

json_t *http_json_field(const struct http_request *q, const char *name) {
        json_t *v = json_object_get(q->json, name);

        return json_is_null(v) ? NULL : v;
}

int http_json_uint(
        struct http_request *q, const char *name, uint64_t min, uint64_t max, uint64_t *value) {
        json_t *v = http_json_field(q, name);
        uint64_t n;

        if (!v)
                return 0;
        if (!json_get_uint(v, &n) || n < min || n > max)
                return fail_range(q, name, min, MIN(max, (uint64_t) INT64_MAX));
        *value = n;
        return 1;
}

int http_json_string(struct http_request *q, const char *name, const char **value) {
        json_t *v = http_json_field(q, name);

        if (!v)
                return 0;
        if (!json_is_string(v))
                return http_fail(q, 400, "\"%s\" must be a string.", name);
        *value = json_string_value(v);
        return 1;
}

int http_json_text(struct http_request *q, const char *name, const char **value) {
        const int r = http_json_string(q, name, value);

        if (r > 0 &&
            (!**value || strlen(*value) != json_string_length(json_object_get(q->json, name))))
                return http_fail(q, 400, "Field \"%s\" must not be empty or contain a NUL.", name);
        return r;
}

int http_json_bool(struct http_request *q, const char *name, bool *value) {
        json_t *v = http_json_field(q, name);

        if (!v)
                return 0;
        if (!json_is_boolean(v))
                return http_fail(q, 400, "\"%s\" must be true or false.", name);
        *value = json_is_true(v);
        return 1;
}
