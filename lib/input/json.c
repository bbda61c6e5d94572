/* SPDX-License-Identifier: Apache-2.0 */

/* Maps the fields of a JSON object to the parts of a message. */

#include "input/json.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/base64.h"
#include "base/text/format.h"
#include "base/text/parse.h"

/* Timestamps in these ranges are probably seconds (1973 to 2286), or microseconds or finer. */
#define SECONDS_MIN INT64_C(100000000)
#define SECONDS_END INT64_C(10000000000)
#define MICROSECONDS_MIN INT64_C(100000000000000)

enum field {
        FIELD_TOPIC,
        FIELD_PARTITION,
        FIELD_TIMESTAMP,
        FIELD_KEY,
        FIELD_KEY_BASE64,
        FIELD_VALUE,
        FIELD_VALUE_BASE64,
        FIELD_HEADERS,
        FIELD_DELIVER_AT,
        FIELD_DELAY_MS,
        FIELD_EXPIRES_AT,
        FIELD_TTL_MS,
        FIELD_PRIORITY,
        FIELD_ID,
        /* These two are ignored without an id. */
        FIELD_REPLACE,
        FIELD_MAX_WAIT,
        /* kcat's names for the value and the timestamp. */
        FIELD_PAYLOAD,
        FIELD_TS,
        /* The rest describe how a message was stored or delivered, and are not sent. */
        FIELD_OFFSET,
        FIELD_ORIGIN,
        FIELD_DELIVERY,
        FIELD_LEASE,
        FIELD_STATE,
        FIELD_UNCOMMITTED,
        FIELD_TSTYPE,
        FIELD_BROKER,
        N_FIELDS,
};

static const char *const field_names[N_FIELDS] = {
        [FIELD_TOPIC] = "topic",
        [FIELD_PARTITION] = "partition",
        [FIELD_TIMESTAMP] = "timestamp",
        [FIELD_KEY] = "key",
        [FIELD_KEY_BASE64] = "key_base64",
        [FIELD_VALUE] = "value",
        [FIELD_VALUE_BASE64] = "value_base64",
        [FIELD_HEADERS] = "headers",
        [FIELD_DELIVER_AT] = "deliver_at_ms",
        [FIELD_DELAY_MS] = "delay_ms",
        [FIELD_EXPIRES_AT] = "expires_at_ms",
        [FIELD_TTL_MS] = "ttl_ms",
        [FIELD_PRIORITY] = "priority",
        [FIELD_ID] = "dedup_id",
        [FIELD_REPLACE] = "replace",
        [FIELD_MAX_WAIT] = "max_wait_ms",
        [FIELD_PAYLOAD] = "payload",
        [FIELD_TS] = "ts",
        [FIELD_OFFSET] = "offset",
        [FIELD_ORIGIN] = "origin",
        [FIELD_DELIVERY] = "delivery",
        [FIELD_LEASE] = "lease",
        [FIELD_STATE] = "state",
        [FIELD_UNCOMMITTED] = "uncommitted",
        [FIELD_TSTYPE] = "tstype",
        [FIELD_BROKER] = "broker",
};

struct fields {
        struct json_text of[N_FIELDS];
        bool has_unknown, has_two_priorities;
        enum field value, timestamp; /* the fields that hold them in this object */
        bool is_received;            /* a consumer printed the object */
};

void json_message_done(struct json_message *m) {
        m->bytes = mem_free(m->bytes);
        m->headers = mem_free(m->headers);
        m->n_bytes_allocated = m->n_headers_allocated = 0;
}

const char *json_message_field(size_t i) {
        return i < FIELD_PAYLOAD ? field_names[i] : nullptr;
}

static _printf_(2, 3) int reject(struct json_message *m, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(m->error, sizeof(m->error), format, ap);
        va_end(ap);
        return -EBADMSG;
}

static bool is_set(struct json_text v) {
        return v.p && *v.p != 'n';
}

static bool is_string(struct json_text v) {
        return v.p && *v.p == '"';
}

/* Returns N_FIELDS for an unknown name. */
static enum field field_of(struct json_text name) {
        enum field i = 0;

        while (i < N_FIELDS && !json_text_equals(name, field_names[i]))
                i++;
        return i;
}

static int find_fields(struct json_message *m, struct json_text object, struct fields *f) {
        struct json_text name, value;
        bool is_kcat;

        while (json_text_next_field(&object, &name, &value)) {
                const enum field i = field_of(name);

                if (i == N_FIELDS)
                        f->has_unknown = true;
                else if (f->of[i].p && i == FIELD_PRIORITY)
                        f->has_two_priorities = true;
                else if (f->of[i].p)
                        return reject(m, "duplicate field \"%s\"", field_names[i]);
                else
                        f->of[i] = value;
        }

        is_kcat = f->of[FIELD_PAYLOAD].p && !f->of[FIELD_VALUE].p && !f->of[FIELD_VALUE_BASE64].p;
        f->value = is_kcat ? FIELD_PAYLOAD : FIELD_VALUE;
        f->timestamp = is_kcat && !f->of[FIELD_TIMESTAMP].p ? FIELD_TS : FIELD_TIMESTAMP;
        f->is_received =
                f->of[FIELD_OFFSET].p || json_text_field(f->of[FIELD_ORIGIN], "cluster_id").p;
        return 0;
}

/* ---- Values ---- */

/* Decodes @v into m->bytes and adds a NUL, which takes the room of the byte after @v in the object.
 * Null gives NULL. @field is for the error message. */
static int
read_text(struct json_message *m, struct json_text v, enum field field, char **ret, size_t *ret_n) {
        char *dest = m->bytes + m->n_bytes;
        ssize_t n;

        *ret = NULL;
        *ret_n = 0;
        if (!is_set(v))
                return 0;

        assert(m->n_bytes + v.n < m->n_bytes_allocated);
        n = json_text_decode(v, dest);
        if (n < 0)
                return reject(m,
                              "\"%s\" has a \\u escape that is half of a surrogate pair",
                              field_names[field]);
        dest[n] = '\0';
        m->n_bytes += (size_t) n + 1;
        *ret = dest;
        *ret_n = (size_t) n;
        return 0;
}

static int read_bytes(struct json_message *m,
                      struct json_text v,
                      enum field field,
                      bool is_base64,
                      const void **ret,
                      size_t *ret_n) {

        _cleanup_(mem_freep) uint8_t *decoded = NULL;
        char *text;
        int r;

        r = read_text(m, v, field, &text, ret_n);
        *ret = text;
        if (r < 0 || !text || !is_base64)
                return r;

        r = is_string(v) ? base64_decode(text, *ret_n, &decoded, ret_n) : -EINVAL;
        if (r == -EINVAL)
                return reject(m,
                              "%s\"%s\" is not base64",
                              field == FIELD_HEADERS ? "a value in " : "",
                              field_names[field]);
        if (r < 0)
                return r;
        memcpy(text, decoded, *ret_n);
        return 0;
}

/* Reads the key or the value from one of its two fields. Changes nothing if both are absent. In @base64, null
 * counts as absent. */
static int read_either(struct json_message *m,
                       const struct fields *f,
                       enum field plain,
                       enum field base64,
                       const void **ret,
                       size_t *ret_n) {

        const enum field i = is_set(f->of[base64]) ? base64 : plain;

        if (is_set(f->of[plain]) && is_set(f->of[base64]))
                return reject(m,
                              "\"%s\" and \"%s\" cannot be used together",
                              field_names[plain],
                              field_names[base64]);
        return f->of[i].p ? read_bytes(m, f->of[i], i, i == base64, ret, ret_n) : 0;
}

/* ---- Headers ---- */

static int read_header_name(struct json_message *m, struct json_text v, char **ret) {
        const struct json_text encoded = json_text_field(v, "base64");
        const bool is_base64 = is_string(encoded);
        char *name = m->bytes + m->n_bytes; /* where read_bytes() puts it */
        const void *bytes;
        size_t n;
        int r;

        if (!is_string(v) && !is_base64)
                return reject(m, "a name in \"headers\" is not a string");
        r = read_bytes(m, is_base64 ? encoded : v, FIELD_HEADERS, is_base64, &bytes, &n);
        if (r < 0)
                return r;
        if (memchr(name, '\0', n))
                return reject(m, "a name in \"headers\" contains a NUL");
        name[n] = '\0';
        *ret = name;
        return 0;
}

static int add_header(struct json_message *m, const char *name, struct json_text v) {
        const struct json_text encoded = json_text_field(v, "base64");
        const bool is_base64 = is_string(encoded);
        struct drmq_header h = { .name = name };
        int r;

        assert(name);

        r = read_bytes(
                m, is_base64 ? encoded : v, FIELD_HEADERS, is_base64, &h.value, &h.value_size);
        if (r < 0)
                return r;

        /* The producer checks the size too, but only after the whole array has been built. */
        m->n_header_bytes += strlen(name) + h.value_size;
        if (m->n_header_bytes > MESSAGE_BYTES_MAX)
                return -EMSGSIZE;
        if (m->outgoing.n_headers == (m->headers_max ?: JSON_HEADERS_MAX))
                return reject(m, "exceeds the limit of %zu headers", m->outgoing.n_headers);

        if (!grow(m->headers, m->n_headers_allocated, m->outgoing.n_headers + 1))
                return -ENOMEM;
        m->headers[m->outgoing.n_headers++] = h;
        m->outgoing.headers = m->headers;
        return 0;
}

/* {"name":value,"repeated":[value,value]} */
static int read_header_object(struct json_message *m, struct json_text headers) {
        struct json_text field, value, item;
        char *name = NULL;
        int r = 0;

        while (r >= 0 && json_text_next_field(&headers, &field, &value)) {
                r = read_header_name(m, field, &name);
                if (r < 0)
                        return r;
                if (*value.p != '[')
                        r = add_header(m, name, value);
                else
                        while (r >= 0 && json_text_next(&value, &item))
                                r = add_header(m, name, item);
        }
        return r;
}

/* ["name",value,…] as kcat prints them, or [{"key":"name","value":value},…]. */
static int read_header_array(struct json_message *m, struct json_text headers) {
        struct json_text item, value;
        char *name = NULL;
        int r;

        while (json_text_next(&headers, &item)) {
                const struct json_text key = json_text_field(item, "key");

                if (key.p)
                        value = json_text_field(item, "value");
                else if (!is_string(item) || !json_text_next(&headers, &value))
                        return reject(m,
                                      "a \"headers\" array must hold names and values in turn, or "
                                      "objects with \"key\" and \"value\"");
                r = read_header_name(m, key.p ? key : item, &name);
                if (r >= 0)
                        r = add_header(m, name, value);
                if (r < 0)
                        return r;
        }
        return 0;
}

static int read_headers(struct json_message *m, struct json_text v) {
        if (!is_set(v))
                return 0;

        m->outgoing.n_headers = m->n_header_bytes = 0;
        if (*v.p == '{')
                return read_header_object(m, v);
        if (*v.p == '[')
                return read_header_array(m, v);
        return reject(m, "\"headers\" is not an object or an array");
}

/* ---- Destination and time ---- */

static int read_topic(struct json_message *m, const struct fields *f) {
        const struct json_text v = f->of[FIELD_TOPIC], origin = f->of[FIELD_ORIGIN];
        const struct json_text from = json_text_field(origin, "topic");
        char *topic;
        size_t n;
        int r;

        r = read_text(m, v, FIELD_TOPIC, &topic, &n);
        if (r < 0 || !topic)
                return r;
        if (!is_string(v) || strlen(topic) != n || !topic_name_is_valid(topic))
                return reject(m, "\"topic\" is not a valid topic name: " TOPIC_NAME_RULE);

        m->outgoing.topic = topic;
        m->may_return = is_set(f->of[FIELD_OFFSET]) && !json_text_field(origin, "cluster_id").p;
        if (json_text_equals(from, topic))
                m->returns_to = json_text_field(origin, "cluster_id");
        return 0;
}

/* Turns "3.0" into "3": data frames write whole numbers that way if a column has gaps. */
static char *without_zero_fraction(char *text) {
        char *dot = strchr(text, '.');

        if (dot && dot[1 + strspn(dot + 1, "0")] == '\0')
                *dot = '\0';
        return text;
}

/* Also accepts "5000.0" and "5e3". Changes @text. */
static bool parse_whole_number(char *text, int64_t *ret) {
        char *end;
        double x;

        if (!strpbrk(text, "eE"))
                return parse_int64(without_zero_fraction(text), ret) >= 0;
        x = strtod(text, &end);
        if (*end || end == text || text[strspn(text, "0123456789.eE+-")] || x < 0 || x > 0x1p53)
                return false;
        *ret = (int64_t) x;
        return (double) *ret >= x;
}

static int read_partition(struct json_message *m, struct json_text v) {
        int64_t partition;
        char *text;
        size_t n;
        int r;

        r = read_text(m, v, FIELD_PARTITION, &text, &n);
        if (r < 0 || !text)
                return r;
        if (strlen(text) != n || !parse_whole_number(text, &partition) || partition < 0 ||
            partition >= DRMQ_PARTITION_ANY)
                return reject(m, "\"partition\" is not a valid partition number");
        m->outgoing.partition = (uint32_t) partition;
        return 0;
}

/* Accepts an integer, or a fraction that is too large to be seconds. Changes @text. */
static bool parse_milliseconds(char *text, int64_t *ret_ms) {
        char *dot = strchr(text, '.');

        if (dot && dot[1 + strspn(dot + 1, "0123456789")] == '\0')
                *dot = '\0';
        return parse_int64(text, ret_ms) >= 0 && *ret_ms >= (dot ? SECONDS_END : 0);
}

/* Rejects, or warns of, a timestamp that seems not to be in milliseconds. A message that a consumer
 * has printed is never rejected, so that it is copied with its timestamp unchanged. */
static int check_unit(struct json_message *m, const struct fields *f, int64_t ms) {
        const bool is_seconds = ms >= SECONDS_MIN && ms < SECONDS_END;
        const bool rejects = m->rejects_wrong_unit && !f->is_received;

        if ((m->has_warned_of_time && !rejects) || (!is_seconds && ms < MICROSECONDS_MIN))
                return 0;
        m->has_warned_of_time = true;
        (void) snprintf(rejects ? m->error : m->time_warning,
                        JSON_ERROR_MAX,
                        "timestamps are milliseconds since 1970, so \"%s\": %" PRIu64 " is %s",
                        field_names[f->timestamp],
                        (uint64_t) ms,
                        is_seconds ? "a time in 1970. Multiply seconds by 1000"
                                   : "thousands of years from now. Convert it to milliseconds");
        return rejects ? -EBADMSG : 0;
}

/* Returns 1 if the time is a number, whose unit may be wrong; 0 if it is a time string or absent. */
static int read_time(struct json_message *m, struct json_text v, enum field field, int64_t *ms) {
        char *text;
        size_t n;
        int r;

        r = read_text(m, v, field, &text, &n);
        if (r < 0 || !text)
                return r;
        if (is_string(v) && parse_time_ms(text, now_wall_ms(), ms) >= 0)
                return 0;
        if (!parse_milliseconds(without_zero_fraction(text), ms))
                return reject(m,
                              "\"%s\" must be milliseconds since 1970 or a time string such as "
                              "\"2026-11-20T10:00:00Z\"",
                              field_names[field]);
        return 1;
}

static int read_timestamp(struct json_message *m, const struct fields *f) {
        const int r = read_time(m, f->of[f->timestamp], f->timestamp, &m->outgoing.timestamp_ms);

        return r > 0 ? check_unit(m, f, m->outgoing.timestamp_ms) : r;
}

/* A wrong unit would make the message due or expired at once, so it is an error. */
static int
read_deadline(struct json_message *m, const struct fields *f, enum field field, int64_t *ms) {
        const int r = read_time(m, f->of[field], field, ms);

        if (r < 0)
                return r;
        if (*ms < 0 ||
            (*ms > 0 && !f->is_received && (*ms < SECONDS_END || *ms >= MICROSECONDS_MIN)))
                return reject(m,
                              "\"%s\" is out of range: it must be milliseconds since 1970",
                              field_names[field]);
        return 0;
}

static int
read_duration(struct json_message *m, struct json_text v, enum field field, int64_t *ms) {
        char *text;
        size_t n;
        int r;

        r = read_text(m, v, field, &text, &n);
        if (r < 0 || !text)
                return r;
        if (is_string(v) || !parse_whole_number(text, ms) || *ms < 0 || *ms > JSON_DURATION_MAX_MS)
                return reject(
                        m,
                        "\"delay_ms\" and \"ttl_ms\" must be whole numbers of milliseconds, up to 10 years");
        return 0;
}

/* Reads a time from the field @at or the field @after. Changes nothing if both are absent. */
static int read_time_pair(struct json_message *m,
                          const struct fields *f,
                          enum field at,
                          enum field after,
                          int64_t *at_ms,
                          int64_t *after_ms) {
        if (is_set(f->of[at]) && is_set(f->of[after]))
                return reject(m,
                              "\"%s\" and \"%s\" cannot be used together",
                              field_names[at],
                              field_names[after]);
        if (!is_set(f->of[at]) && !is_set(f->of[after]))
                return 0;
        *at_ms = *after_ms = 0;
        return is_set(f->of[at]) ? read_deadline(m, f, at, at_ms)
                                 : read_duration(m, f->of[after], after, after_ms);
}

static int read_times(struct json_message *m, const struct fields *f) {
        struct message_times *t = &m->times;
        int r;

        *t = m->default_times;
        r = read_time_pair(m, f, FIELD_DELIVER_AT, FIELD_DELAY_MS, &t->deliver_at_ms, &t->delay_ms);
        if (r < 0)
                return r;
        /* A message that is already due is like any other: a compacted topic accepts it. */
        if (is_set(f->of[FIELD_DELIVER_AT]) && t->deliver_at_ms <= now_wall_ms())
                *t = m->default_times;
        r = read_time_pair(m, f, FIELD_EXPIRES_AT, FIELD_TTL_MS, &t->expires_at_ms, &t->ttl_ms);
        if (r >= 0 && t->expires_at_ms > 0 && !m->has_warned_of_time &&
            t->expires_at_ms <= now_wall_ms()) {
                m->has_warned_of_time = true;
                (void) snprintf(
                        m->time_warning,
                        sizeof(m->time_warning),
                        "\"expires_at_ms\" is in the past, so nobody will receive the message");
        }
        return r;
}

/* ---- Priority and id ---- */

static int read_priority(struct json_message *m, const struct fields *f) {
        const struct json_text v = f->of[FIELD_PRIORITY];
        int64_t priority;
        char *text;
        size_t n;

        m->priority = m->default_priority;
        if (!is_set(v) && !f->has_two_priorities)
                return 0;
        if (!f->has_two_priorities && read_text(m, v, FIELD_PRIORITY, &text, &n) >= 0 && text &&
            strlen(text) == n && parse_whole_number(text, &priority) && priority >= 0 &&
            priority <= DRMQ_PRIORITY_MAX) {
                m->priority = (unsigned) priority;
                return 0;
        }
        return reject(m, "\"priority\" must be one of 0, 1, 2 and 3");
}

/* A number is the same id as the string of its digits. */
static int read_id(struct json_message *m, struct json_text v) {
        const bool is_number = is_set(v) && (*v.p == '-' || (*v.p >= '0' && *v.p <= '9'));
        char *text;
        size_t n;
        int r;

        r = read_text(m, v, FIELD_ID, &text, &n);
        m->id = text;
        if (r < 0 || !text)
                return r;
        if ((!is_string(v) && !is_number) || n == 0 || n > DRMQ_ID_MAX || strlen(text) != n)
                return reject(
                        m,
                        "\"dedup_id\" must be a number, or a string of 1 to %u bytes without NUL",
                        DRMQ_ID_MAX);
        if (is_number)
                (void) without_zero_fraction(text);
        return 0;
}

static int read_replace(struct json_message *m, const struct fields *f) {
        const struct json_text v = f->of[FIELD_REPLACE], wait = f->of[FIELD_MAX_WAIT];

        m->replace = m->default_replace;
        if (m->id && is_set(v)) {
                if (*v.p != 't' && *v.p != 'f')
                        return reject(m, "\"replace\" must be true or false");
                m->replace.replaces = *v.p == 't';
        }
        if (m->id && is_set(wait) &&
            (!m->replace.replaces ||
             read_duration(m, wait, FIELD_MAX_WAIT, &m->replace.max_wait_ms) < 0 ||
             m->replace.max_wait_ms == 0))
                return reject(
                        m,
                        "\"max_wait_ms\" needs \"replace\", and must be a whole number of milliseconds from 1 to 10 years");
        return 0;
}

/* ---- Ignored fields ---- */

/* Whether the user's data is lost by ignoring this field. */
static bool is_dropped(const struct fields *f, enum field i) {
        if (i == N_FIELDS)
                return true;
        if (i == FIELD_REPLACE || i == FIELD_MAX_WAIT)
                return !is_set(f->of[FIELD_ID]) && is_set(f->of[i]) && *f->of[i].p != 'f';
        if (i >= FIELD_OFFSET)
                return !f->is_received;
        return i >= FIELD_PAYLOAD && i != f->value && i != f->timestamp;
}

static void check_dropped(struct json_message *m, struct json_text object, const struct fields *f) {
        struct json_text name, value;
        char names[JSON_ERROR_MAX / 2] = "", more[48] = "";
        size_t n = 0, n_more = 0;

        m->has_dropped = f->has_unknown;
        for (enum field i = FIELD_REPLACE; i < N_FIELDS; i++)
                m->has_dropped |= f->of[i].p && is_dropped(f, i);
        if (!m->has_dropped || m->has_warned_of_fields)
                return;

        /* Names are shown as they were written, so control characters stay escaped. */
        while (json_text_next_field(&object, &name, &value)) {
                if (!is_dropped(f, field_of(name)))
                        continue;
                if (n + strlen(", ") + name.n >= sizeof(names))
                        n_more++;
                else
                        n += (size_t) snprintf(names + n,
                                               sizeof(names) - n,
                                               "%s%.*s",
                                               n > 0 ? ", " : "",
                                               (int) name.n,
                                               name.p);
        }
        if (n_more > 0)
                (void) snprintf(more, sizeof(more), "%s%zu not shown", n > 0 ? ", " : "", n_more);
        m->has_warned_of_fields = true;
        (void) snprintf(
                m->field_warning,
                sizeof(m->field_warning),
                "ignoring fields that are not part of a message: %s%s. To send whole lines, "
                "omit --json",
                names,
                more);
}

static int read_fields(struct json_message *m, const struct fields *f, bool ignore_topic) {
        const struct json_text topic = f->of[FIELD_TOPIC];
        struct drmq_outgoing *out = &m->outgoing;
        int r;

        if (!f->of[f->value].p && !f->of[FIELD_VALUE_BASE64].p && !m->is_value_optional)
                return reject(m,
                              "the \"value\" field is missing. To send whole lines, omit --json");

        r = read_either(m, f, f->value, FIELD_VALUE_BASE64, &out->value, &out->value_size);
        if (r >= 0)
                r = read_either(m, f, FIELD_KEY, FIELD_KEY_BASE64, &out->key, &out->key_size);
        if (r >= 0 && !ignore_topic)
                r = read_topic(m, f);
        /* A partition number of an ignored topic may not exist in ours. */
        if (r >= 0 && (!ignore_topic || !is_set(topic) || json_text_equals(topic, out->topic)))
                r = read_partition(m, f->of[FIELD_PARTITION]);
        if (r >= 0)
                r = read_timestamp(m, f);
        if (r >= 0)
                r = read_times(m, f);
        if (r >= 0)
                r = read_priority(m, f);
        if (r >= 0)
                r = read_id(m, f->of[FIELD_ID]);
        if (r >= 0)
                r = read_replace(m, f);
        return r < 0 ? r : read_headers(m, f->of[FIELD_HEADERS]);
}

int json_message_parse(struct json_message *m,
                       struct json_text object,
                       const struct drmq_outgoing *defaults,
                       bool ignore_topic) {

        struct fields f = { 0 };
        int r;

        assert(m);
        assert(object.p && *object.p == '{');
        assert(defaults);

        if (!grow(m->bytes, m->n_bytes_allocated, object.n))
                return -ENOMEM;
        m->n_bytes = 0;
        m->outgoing = *defaults;
        m->returns_to = (struct json_text){ 0 };
        *m->field_warning = *m->time_warning = '\0';
        m->may_return = false;

        r = find_fields(m, object, &f);
        if (r >= 0)
                r = read_fields(m, &f, ignore_topic);
        if (r >= 0)
                check_dropped(m, object, &f);
        return r;
}
