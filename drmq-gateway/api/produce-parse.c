/* SPDX-License-Identifier: Apache-2.0 */

/* Turns the body of a produce or ingest request into messages. JSON is read by the parser of drmq-send --json,
 * which builds no tree and keeps the digits of numbers. */

#include <inttypes.h>
#include <stdio.h>

#include "auth/token.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/parse.h"

#include "drmq-gateway/api/ingest-headers.h"
#include "drmq-gateway/backend/produce.h"
#include "drmq-gateway/server/server.h"
#include "input/json.h"

#define PARAMETERS                                                                                 \
        "partition partitioner key header.* delay delay_ms ttl ttl_ms priority dedup_id dedup_until"
#define RAW_HINT                                                                                   \
        "To store the body as it is, post it to /topics/TOPIC/ingest, or use Content-Type: application/octet-stream"
/* "/", the number of a line, and a NUL. */
#define LINE_SUFFIX_BYTES sizeof("\n100000")

struct parser {
        struct produce *produce;
        struct http_request *request;
        struct drmq_outgoing defaults;
        size_t n_default_headers; /* the first ones of produce->headers */
        uint64_t copied_bytes;    /* of the default key and headers, in all JSON messages */
        const char *query_id;
        int64_t now_ms;
        int error;
        struct json_stream stream;
        struct json_message message;
};

static int fail_memory(struct parser *s) {
        return http_fail(s->request, 503, "The gateway's buffers are full (--max-memory).");
}

/* @status and @why concern the message that is being read. */
static int fail_message(struct parser *s, unsigned status, const char *why) {
        if (!s->produce->is_bulk && s->produce->n_messages == 0)
                return http_fail(s->request, status, "Invalid message: %s.", why);
        return http_fail(s->request,
                         status,
                         "Invalid message %zu, on line %" PRIu64 ": %s. Nothing was sent.",
                         s->produce->n_messages + 1,
                         s->stream.object_line + 1,
                         why);
}

static int add_header(struct parser *s, struct drmq_header h) {
        struct produce *p = s->produce;

        if (!server_charge(s->request, sizeof(h)) ||
            !grow(p->headers, p->n_headers_allocated, p->n_headers + 1))
                return fail_memory(s);
        p->headers[p->n_headers++] = h;
        return 0;
}

/* Adds the priority and the id of the message that is being read. */
static int add_labels(struct parser *s) {
        struct produce *p = s->produce;
        const char *id = s->message.id ?: s->query_id;

        if (s->query_id && (s->message.id || p->n_messages > 0))
                return fail_message(
                        s,
                        400,
                        "the query parameter \"dedup_id\" names one message. To send several, give each a \"dedup_id\" field");
        if (p->n_messages > 0 && !id != !p->ids)
                return fail_message(
                        s, 400, "either all messages of a request have a \"dedup_id\", or none");
        if (!server_charge(s->request, sizeof(id) + 1) ||
            !grow(p->priorities, p->n_priorities_allocated, p->n_messages + 1) ||
            (id && !grow(p->ids, p->n_ids_allocated, p->n_messages + 1)))
                return fail_memory(s);
        if (id || s->message.replace.replaces) {
                if (!server_charge(s->request, sizeof(*p->replace)) ||
                    !grow(p->replace, p->n_replace_allocated, p->n_messages + 1))
                        return fail_memory(s);
                p->replace[p->n_messages] = s->message.replace;
                p->replaces |= s->message.replace.replaces;
        }
        if (id)
                p->ids[p->n_messages] = id;
        p->priorities[p->n_messages] = (uint8_t) s->message.priority;
        return 0;
}

/* The last m->n_headers of produce->headers belong to this message. link_headers() sets the pointer. */
static int add_message(struct parser *s, const struct drmq_outgoing *m) {
        struct produce *p = s->produce;
        size_t n_bytes = m->key_size + m->value_size;

        for (size_t i = p->n_headers - m->n_headers; i < p->n_headers; i++)
                n_bytes += strlen(p->headers[i].name) + p->headers[i].value_size;
        if (n_bytes > MESSAGE_BYTES_MAX)
                return fail_message(s, 413, "it is larger than the limit of 8M");
        if (p->n_messages == PRODUCE_MESSAGES_MAX)
                return http_fail(s->request,
                                 413,
                                 "A request may have at most %u messages.",
                                 PRODUCE_MESSAGES_MAX);
        if (!server_charge(s->request, sizeof(*m) + sizeof(*p->results)) ||
            !grow(p->messages, p->n_messages_allocated, p->n_messages + 1))
                return fail_memory(s);
        if (add_labels(s) < 0)
                return -EINVAL;
        p->messages[p->n_messages++] = *m;
        return 0;
}

static void link_headers(struct produce *p, size_t first) {
        for (struct drmq_outgoing *m = p->messages; m < p->messages + p->n_messages; m++) {
                m->headers = m->n_headers > 0 ? p->headers + first : NULL;
                first += m->n_headers;
        }
}

/* ---- The query: defaults for all messages ---- */

static enum MHD_Result on_query(void *userdata,
                                _unused_ enum MHD_ValueKind kind,
                                const char *name,
                                _unused_ size_t name_size,
                                const char *value,
                                size_t value_size) {
        struct parser *s = userdata;

        /* A second "?" in place of "&" makes the token a part of another parameter. */
        if (value && !streq(name, "token") && token_find_secret(value))
                s->error = http_fail(
                        s->request,
                        400,
                        "The query parameter \"%.64s\" contains a token, which is never stored. Separate parameters with \"&\".",
                        name);
        else if (streq(name, "key")) {
                s->defaults.key = value ?: "";
                s->defaults.key_size = value_size;
        } else if (streq(name, "dedup_id")) {
                s->query_id = value;
                if (!value || value_size == 0 || value_size > DRMQ_ID_MAX ||
                    strlen(value) != value_size)
                        s->error = http_fail(s->request,
                                             400,
                                             "\"dedup_id\" must have 1 to %u bytes, without NUL.",
                                             DRMQ_ID_MAX);
        } else if (strncmp(name, "header.", strlen("header.")) == 0)
                s->error = add_header(
                        s, (struct drmq_header){ name + strlen("header."), value, value_size });
        return s->error < 0 ? MHD_NO : MHD_YES;
}

/* Reads the parameter @name, a duration, or the parameter @name_ms, a number of milliseconds. */
static int
parse_query_duration(struct parser *s, const char *name, const char *name_ms, int64_t *ret_ms) {
        struct http_request *q = s->request;
        const char *text = http_query(q, name);
        char meaning[FORMAT_MAX];
        usec_t usec = 0;
        uint64_t ms = 0;

        if (text && http_query(q, name_ms))
                return http_fail(
                        q, 400, "\"%s\" and \"%s\" cannot be used together.", name, name_ms);
        if (http_query_duration(q, name, JSON_DURATION_MAX_MS * USEC_PER_MSEC, &usec) < 0 ||
            http_query_uint(q, name_ms, 0, JSON_DURATION_MAX_MS, &ms) < 0)
                return -EINVAL;
        *ret_ms = (int64_t) (ms + (usec + USEC_PER_MSEC - 1) / USEC_PER_MSEC);

        if (!text || usec == 0 || !duration_lacks_unit(text) || s->produce->warning)
                return 0;
        s->produce->warning = mem_asprintf(
                "%s=%s has no unit and was read as seconds (%s). Add a unit, or use %s.",
                name,
                text,
                format_duration(meaning, usec),
                name_ms);
        return s->produce->warning ? 0 : fail_memory(s);
}

static int parse_replace(struct parser *s) {
        struct replace_terms *terms = &s->message.default_replace;
        const char *text = http_query(s->request, "replace") ?: "false";

        terms->replaces = streq(text, "true");
        if (!terms->replaces && !streq(text, "false"))
                return http_fail(s->request, 400, "\"replace\" must be true or false.");
        if (parse_query_duration(s, "max_wait", "max_wait_ms", &terms->max_wait_ms) < 0)
                return -EINVAL;
        if (terms->max_wait_ms > 0 && !terms->replaces)
                return http_fail(s->request, 400, "\"max_wait\" needs \"replace\".");
        s->message.replace = *terms;
        return 0;
}

static int parse_query(struct parser *s) {
        struct http_request *q = s->request;
        struct message_times *times = &s->message.default_times;
        const char *partitioner = http_query(q, "partitioner") ?: "murmur2";
        uint64_t partition = DRMQ_PARTITION_ANY, priority = 0;

        if ((s->produce->is_ingest
                     ? http_query_tolerate(q, "keep split key_header dedup_header " PARAMETERS)
                     : http_query_allow(q, PARAMETERS " replace max_wait max_wait_ms")) < 0 ||
            http_query_uint(q, "priority", 0, DRMQ_PRIORITY_MAX, &priority) < 0 ||
            http_query_uint(q, "partition", 0, DRMQ_PARTITION_ANY - 1, &partition) < 0 ||
            parse_query_duration(s, "delay", "delay_ms", &times->delay_ms) < 0 ||
            parse_query_duration(s, "ttl", "ttl_ms", &times->ttl_ms) < 0 ||
            (!s->produce->is_ingest && parse_replace(s) < 0))
                return -EINVAL;
        s->produce->until_finished = http_query(q, "dedup_until");
        if (s->produce->until_finished && !streq(http_query(q, "dedup_until"), "finished"))
                return http_fail(q, 400, "\"dedup_until\" must be finished.");
        if (streq(partitioner, "crc32"))
                s->produce->partitioner = DRMQ_PARTITIONER_CRC32;
        else if (!streq(partitioner, "murmur2"))
                return http_fail(q, 400, "\"partitioner\" must be murmur2 or crc32.");

        s->message.priority = s->message.default_priority = (unsigned) priority;
        s->defaults =
                (struct drmq_outgoing){ .topic = q->topic, .partition = (uint32_t) partition };
        (void) MHD_get_connection_values_n(q->connection, MHD_GET_ARGUMENT_KIND, on_query, s);
        s->n_default_headers = s->produce->n_headers;
        return s->error;
}

/* Adds a message with the headers of the query, followed by its own. */
static int add_with_headers(struct parser *s, struct drmq_outgoing m) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < s->n_default_headers; i++)
                r = add_header(s, s->produce->headers[i]);
        for (size_t i = 0; r >= 0 && i < m.n_headers; i++)
                r = add_header(s, m.headers[i]);
        m.n_headers += s->n_default_headers;
        return r < 0 ? r : add_message(s, &m);
}

static size_t default_header_bytes(const struct parser *s) {
        const struct drmq_header *headers = s->produce->headers;
        size_t n_bytes = 0;

        for (size_t i = 0; i < s->n_default_headers; i++)
                n_bytes += strlen(headers[i].name) + headers[i].value_size;
        return n_bytes;
}

/* ---- JSON ---- */

static bool is_message_field(struct json_text name) {
        static const char *const names[] = { "value",         "key",        "headers",
                                             "value_base64",  "key_base64", "partition",
                                             "timestamp",     "topic",      "offset",
                                             "delay_ms",      "ttl_ms",     "deliver_at_ms",
                                             "expires_at_ms", "priority",   "dedup_id" };

        for (size_t i = 0; i < ELEMENTSOF(names); i++)
                if (json_text_equals(name, names[i]))
                        return true;
        return false;
}

/* Rejects a field that drmq-send would ignore with a warning. */
static int check_fields(struct parser *s, struct json_text object) {
        struct json_text name, value;
        char why[400];

        while (json_text_next_field(&object, &name, &value))
                if (json_text_equals(name, "replace") || json_text_equals(name, "max_wait_ms")) {
                        if (!s->message.id)
                                return fail_message(
                                        s,
                                        400,
                                        "\"replace\" and \"max_wait_ms\" need the field \"dedup_id\"");
                } else if (!is_message_field(name)) {
                        (void) snprintf(
                                why,
                                sizeof(why),
                                "unknown field %.*s. Known fields: value key headers value_base64 key_base64 partition timestamp delay_ms ttl_ms deliver_at_ms expires_at_ms priority dedup_id replace max_wait_ms. " RAW_HINT,
                                (int) MIN(name.n, (size_t) 64),
                                name.p);
                        return fail_message(s, 400, why);
                }
        return 0;
}

static const void *relocate(const struct json_message *m, const void *p, const char *dest) {
        const uintptr_t at = (uintptr_t) p - (uintptr_t) m->bytes;

        return p && at < m->n_bytes ? dest + at : p;
}

/* The parser reuses its buffer. The decoded bytes are never longer than the object, so they replace it. */
static void keep_bytes(struct json_message *m, char *dest) {
        memcpy(dest, m->bytes, m->n_bytes);
        m->outgoing.key = relocate(m, m->outgoing.key, dest);
        m->outgoing.value = relocate(m, m->outgoing.value, dest);
        m->id = relocate(m, m->id, dest);
        for (size_t i = 0; i < m->outgoing.n_headers; i++) {
                m->headers[i].name = relocate(m, m->headers[i].name, dest);
                m->headers[i].value = relocate(m, m->headers[i].value, dest);
        }
}

static int parse_object(struct parser *s, struct json_text object) {
        struct json_message *m = &s->message;
        int r;

        m->has_warned_of_fields = false;
        r = json_message_parse(m, object, &s->defaults, /* ignore_topic= */ true);
        if (r == -ENOMEM)
                return fail_memory(s);
        if (r == -EMSGSIZE)
                return fail_message(s, 413, "it is larger than the limit of 8M");
        if (r < 0 && !json_text_field(object, "value").p &&
            !json_text_field(object, "value_base64").p)
                return fail_message(s, 400, "the \"value\" field is missing. " RAW_HINT);
        if (r < 0)
                return fail_message(s, 400, m->error);
        if (*m->field_warning && check_fields(s, object) < 0)
                return -EINVAL;
        if (*m->time_warning && !s->produce->warning) {
                s->produce->warning = mem_asprintf(
                        "Message %zu: %s.", s->produce->n_messages + 1, m->time_warning);
                if (!s->produce->warning)
                        return fail_memory(s);
        }

        s->copied_bytes += default_header_bytes(s) +
                           (m->outgoing.key == s->defaults.key ? s->defaults.key_size : 0);
        if (s->copied_bytes > s->request->gateway->config.max_body)
                return fail_message(
                        s,
                        413,
                        "the copies of the URL's key and headers for all messages are larger than --max-body");

        message_times_apply(&m->times, s->now_ms, /* may_round= */ false, &m->outgoing);
        keep_bytes(m, s->request->body + (object.p - s->request->body));
        return add_with_headers(s, m->outgoing);
}

static int parse_json(struct parser *s) {
        struct http_request *q = s->request;
        struct input in = { .data = q->body,
                            .end = q->body_size,
                            .record_max = JSON_BYTES_MAX,
                            .is_at_end = true };
        struct produce *p = s->produce;
        struct json_text object;
        int r;

        s->stream.depth_max = HTTP_JSON_DEPTH_MAX;
        s->stream.not_object = "expected an object such as {\"value\":\"hello\"}";
        s->message.headers_max = PRODUCE_HEADERS_MAX;
        while ((r = json_stream_next(&s->stream, &in, &object.p, &object.n)) > 0) {
                p->is_bulk = p->is_bulk || p->n_messages > 0 || s->stream.element > 0;
                if (parse_object(s, object) < 0)
                        return -EINVAL;
        }
        if (r < 0 && p->n_messages == 0) {
                char why[400];

                (void) snprintf(why, sizeof(why), "%.256s. " RAW_HINT, s->stream.error);
                return fail_message(s, 400, why);
        }
        if (r < 0)
                return fail_message(s, 400, s->stream.error);
        if (p->n_messages == 0)
                return http_fail(
                        q,
                        400,
                        "The body has no message. Send an object such as {\"value\":\"hello\"}.");
        return 0;
}

/* ---- Raw bodies ---- */

static int add_raw(struct parser *s, const char *value, size_t n) {
        struct drmq_outgoing m = s->defaults;

        m.value = value;
        m.value_size = n;
        message_times_apply(&s->message.default_times, s->now_ms, /* may_round= */ false, &m);
        return add_with_headers(s, m);
}

/* Returns the length of the next line that is not empty, without its LF or CRLF, or 0 at the end. */
static size_t next_line(const struct http_request *q, size_t *at, const char **ret) {
        while (*at < q->body_size) {
                const char *line = q->body + *at, *end = memchr(line, '\n', q->body_size - *at);
                size_t n = end ? (size_t) (end - line) : q->body_size - *at;

                *at += n + 1;
                if (end && n > 0 && line[n - 1] == '\r')
                        n--;
                *ret = line;
                if (n > 0)
                        return n;
        }
        return 0;
}

/* Each line gets a copy of the key, the headers and the id, so a small body could become a huge one. */
static int check_lines(struct parser *s, size_t n_lines, size_t id_bytes) {
        const uint64_t max = s->request->gateway->config.max_body;
        const size_t n_bytes = s->defaults.key_size + default_header_bytes(s) + id_bytes;

        if (n_lines > PRODUCE_MESSAGES_MAX)
                return http_fail(s->request,
                                 413,
                                 "A request may have at most %u lines.",
                                 PRODUCE_MESSAGES_MAX);
        if (id_bytes > DRMQ_ID_MAX + 1)
                return http_fail(
                        s->request,
                        400,
                        "With split=lines, a de-duplication id may have at most %zu bytes.",
                        DRMQ_ID_MAX + 1 - LINE_SUFFIX_BYTES);
        if ((uint64_t) n_bytes * n_lines > max)
                return http_fail(
                        s->request,
                        413,
                        "The keys, headers and ids of all lines are larger than the limit of %" PRIu64
                        " bytes (--max-body).",
                        max);
        return 0;
}

/* With an id, message N gets the id "ID\nN". No other id of this route contains a line feed. */
static int add_lines(struct parser *s) {
        const char *id = TAKE_PTR(s->query_id), *line;
        const size_t id_bytes = id ? strlen(id) + LINE_SUFFIX_BYTES : 0;
        struct produce *p = s->produce;
        size_t n_lines = 0, n;

        p->is_bulk = true;
        for (size_t at = 0; next_line(s->request, &at, &line) > 0;)
                n_lines++;
        if (check_lines(s, n_lines, id_bytes) < 0)
                return -EINVAL;
        if (id && n_lines > 0) {
                p->line_ids = server_charge(s->request, n_lines * id_bytes)
                                      ? mem_alloc(n_lines * id_bytes)
                                      : NULL;
                if (!p->line_ids)
                        return fail_memory(s);
        }
        for (size_t at = 0; (n = next_line(s->request, &at, &line)) > 0; s->stream.object_line++) {
                if (p->line_ids) {
                        char *dest = p->line_ids + p->n_messages * id_bytes;

                        (void) snprintf(dest, id_bytes, "%s\n%zu", id, p->n_messages + 1);
                        s->message.id = dest;
                }
                if (add_raw(s, line, n) < 0)
                        return -EINVAL;
        }
        return 0;
}

static int parse_ingest(struct parser *s) {
        struct http_request *q = s->request;
        const char *split = http_query(q, "split"), *key, *id;
        struct drmq_header kept[INGEST_KEPT_MAX];
        const int n_kept = ingest_kept_headers(q, &s->produce->kept_names, kept);

        if (n_kept < 0 || ingest_named_header(q, "key_header", "key", &key) < 0 ||
            ingest_named_header(q, "dedup_header", "dedup_id", &id) < 0)
                return -EINVAL;
        if (split && !streq(split, "lines"))
                return http_fail(q, 400, "\"split\" must be lines.");
        if (s->query_id && strchr(s->query_id, '\n'))
                return http_fail(q, 400, "\"dedup_id\" must not contain a line feed.");
        if (id && strlen(id) > DRMQ_ID_MAX)
                return http_fail(
                        q,
                        400,
                        "The header that \"dedup_header\" names may have at most %u bytes.",
                        DRMQ_ID_MAX);

        for (int i = 0; i < n_kept; i++)
                if (add_header(s, kept[i]) < 0)
                        return -ENOMEM;
        s->n_default_headers = s->produce->n_headers;
        if (key) {
                s->defaults.key = key;
                s->defaults.key_size = strlen(key);
        }
        if (id)
                s->query_id = id;
        return split ? add_lines(s) : add_raw(s, q->body ?: "", q->body_size);
}

static bool has_type(const char *content_type, const char *type) {
        return strcspn(content_type, "; ") == strlen(type) &&
               strncasecmp(content_type, type, strlen(type)) == 0;
}

static int parse_body(struct parser *s) {
        const struct http_request *q = s->request;
        const char *type = http_header(q, "Content-Type") ?: "";

        if (has_type(type, "application/octet-stream"))
                return add_raw(s, q->body ?: "", q->body_size);
        s->produce->is_bulk =
                has_type(type, "application/x-ndjson") || has_type(type, "application/jsonl");
        return parse_json(s);
}

int produce_parse(struct produce *p) {
        struct parser s = { .produce = p, .request = p->request, .now_ms = now_wall_ms() };
        int r;

        r = parse_query(&s);
        if (r >= 0)
                r = p->is_ingest ? parse_ingest(&s) : parse_body(&s);
        json_message_done(&s.message);
        if (r < 0)
                return r;

        link_headers(p, s.n_default_headers);
        p->results = new0(struct produce_result, MAX(p->n_messages, (size_t) 1));
        return p->results ? 0 : fail_memory(&s);
}
