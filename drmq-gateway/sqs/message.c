/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of message.h. */

/* The checksums of SQS are no security measure, and these functions cannot fail. */
#define OPENSSL_SUPPRESS_DEPRECATED

#include "drmq-gateway/sqs/message.h"

#include <endian.h>
#include <inttypes.h>
#include <openssl/md5.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/base64.h"
#include "base/text/format.h"
#include "base/text/hex.h"
#include "base/text/parse.h"
#include "dlq/letters.h"

#include "drmq-gateway/sqs/actions.h"

#define HEADER_PREFIX "sqs:"
#define HEADER_ID HEADER_PREFIX "message-id"
#define HEADER_DEDUPLICATION_ID HEADER_PREFIX "deduplication-id"
#define HEADER_TRACE HEADER_PREFIX "trace-header"
#define HEADER_TYPE HEADER_PREFIX "type:" /* and the attribute's name; absent for String */
#define ATTRIBUTE_ENCODING "drmq-body-encoding"
#define ATTRIBUTE_OMITTED "drmq-omitted-headers"
#define NAME_BYTES_MAX 256u
#define TOKEN_BYTES_MAX 128u
#define NUMBER_DIGITS_MAX 38

struct attribute {
        struct sqs_bytes name, type, value;
};

static struct sqs_bytes bytes_of(const char *text) {
        return (struct sqs_bytes){ text, text ? strlen(text) : 0 };
}

static struct sqs_bytes bytes_of_json(const json_t *string) {
        return (struct sqs_bytes){ json_string_value(string), json_string_length(string) };
}

static bool starts_with(struct sqs_bytes b, const char *prefix) {
        return b.data && b.size >= strlen(prefix) && memcmp(b.data, prefix, strlen(prefix)) == 0;
}

static int bytes_compare(struct sqs_bytes a, struct sqs_bytes b) {
        const size_t n = MIN(a.size, b.size);

        return (n > 0 ? memcmp(a.data, b.data, n) : 0) ?: CMP(a.size, b.size);
}

/* ---- The rules of SQS ---- */

/* SQS allows the characters of XML. */
static bool is_text(struct sqs_bytes b) {
        const uint8_t *p = (const uint8_t *) b.data;

        for (size_t i = 0; i < b.size; i++)
                if ((p[i] < ' ' && p[i] != '\t' && p[i] != '\n' && p[i] != '\r') ||
                    (p[i] == 0xef && i + 2 < b.size && p[i + 1] == 0xbf && p[i + 2] >= 0xbe))
                        return false;
        return b.size > 0 && utf8_is_valid(p, b.size);
}

static bool is_digit(char c) {
        return c >= '0' && c <= '9';
}

static bool name_is_valid(struct sqs_bytes b) {
        for (size_t i = 0; i < b.size; i++) {
                const char c = b.data[i];

                if (c == '.' ? i == 0 || i + 1 == b.size || b.data[i - 1] == '.'
                             : !is_digit(c) && c != '_' && c != '-' &&
                                       ((c | 0x20) < 'a' || (c | 0x20) > 'z'))
                        return false;
        }
        return b.size > 0 && b.size <= NAME_BYTES_MAX &&
               !(b.size > 4 && strncasecmp(b.data, "aws.", 4) == 0) &&
               !(b.size > 7 && strncasecmp(b.data, "amazon.", 7) == 0) &&
               !starts_with(b, DEAD_HEADER_PREFIX);
}

/* A type may have a label, as in Number.float. */
static bool type_is(struct sqs_bytes type, const char *base) {
        const size_t n = strlen(base);

        return starts_with(type, base) &&
               (type.size == n || (type.data[n] == '.' && type.size > n + 1));
}

static bool is_number(struct sqs_bytes b) {
        const char *p = b.data, *end = p + b.size;
        ptrdiff_t n_digits = 0, first = -1, last = -1, point = -1, exponent = 0;

        for (p += p < end && (*p == '-' || *p == '+'); p < end; p++)
                if (*p == '.' && point < 0)
                        point = n_digits;
                else if (!is_digit(*p))
                        break;
                else if (n_digits++, *p != '0') {
                        last = n_digits - 1;
                        first = first < 0 ? last : first;
                }
        if (end - p > 1 && (*p | 0x20) == 'e') {
                const int sign = p[1] == '-' ? -1 : 1;

                for (p += end - p > 2 && (p[1] == '-' || p[1] == '+') ? 2 : 1;
                     p < end && is_digit(*p) && labs(exponent) < 1000;
                     p++)
                        exponent = exponent * 10 + (ptrdiff_t) sign * (*p - '0');
        }
        exponent += (point < 0 ? n_digits : point) - first - 1;
        return p == end && n_digits > 0 &&
               (first < 0 ||
                (last - first < NUMBER_DIGITS_MAX && exponent >= -128 && exponent <= 126));
}

static bool value_fits_type(struct sqs_bytes value, struct sqs_bytes type) {
        if (value.size == 0 || type.size > NAME_BYTES_MAX || !is_text(type))
                return false;
        return type_is(type, "String")   ? is_text(value)
               : type_is(type, "Number") ? is_number(value)
                                         : type_is(type, "Binary");
}

bool sqs_token_is_valid(const char *text) {
        size_t n = 0;

        while (text[n] > ' ' && text[n] <= '~')
                n++;
        return n > 0 && n <= TOKEN_BYTES_MAX && text[n] == '\0';
}

/* ---- Checksums and ids ---- */

void sqs_hash(const void *p, size_t n, char dest[static 65]) {
        uint8_t digest[SHA256_DIGEST_LENGTH];
        SHA256_CTX context;

        SHA256_Init(&context);
        SHA256_Update(&context, p, n);
        SHA256_Final(digest, &context);
        hex_write(dest, digest, sizeof(digest));
}

static void md5_of(struct sqs_bytes b, char dest[static SQS_MD5_SIZE]) {
        uint8_t digest[MD5_DIGEST_LENGTH];

        hex_write(dest, MD5((const uint8_t *) (b.data ?: ""), b.size, digest), sizeof(digest));
}

static void md5_add(MD5_CTX *context, struct sqs_bytes b) {
        const uint32_t size = htobe32((uint32_t) b.size);

        MD5_Update(context, &size, sizeof(size));
        MD5_Update(context, b.data, b.size);
}

static int attribute_compare(const void *a, const void *b) {
        return bytes_compare(((const struct attribute *) a)->name,
                             ((const struct attribute *) b)->name);
}

/* Sorts @list. */
static void md5_of_attributes(struct attribute *list, size_t n, char dest[static SQS_MD5_SIZE]) {
        uint8_t digest[MD5_DIGEST_LENGTH];
        MD5_CTX context;

        qsort(list, n, sizeof(*list), attribute_compare);
        MD5_Init(&context);
        for (const struct attribute *a = list; a < list + n; a++) {
                md5_add(&context, a->name);
                md5_add(&context, a->type);
                MD5_Update(&context, type_is(a->type, "Binary") ? "\2" : "\1", 1);
                md5_add(&context, a->value);
        }
        MD5_Final(digest, &context);
        hex_write(dest, digest, sizeof(digest));
}

static void format_uuid(const uint8_t bytes[static 16], char dest[static SQS_ID_SIZE]) {
        uint8_t b[16];

        memcpy(b, bytes, sizeof(b));
        b[6] = (b[6] & 0x0f) | 0x40;
        b[8] = (b[8] & 0x3f) | 0x80;
        for (size_t i = 0; i < sizeof(b); i++) {
                if (i == 4 || i == 6 || i == 8 || i == 10)
                        *dest++ = '-';
                dest = hex_write(dest, b + i, 1) + 2;
        }
}

/* The id of a message that stores none. A duplicate of a FIFO message thus gets the id of the original.
 * @salt tells apart the messages of a topic that was deleted and created again. */
static void derive_id(struct sqs_bytes topic,
                      uint64_t partition,
                      uint64_t offset,
                      struct sqs_bytes salt,
                      char dest[static SQS_ID_SIZE]) {
        const uint64_t position[] = { htobe64(partition), htobe64(offset) };
        uint8_t digest[MD5_DIGEST_LENGTH];
        MD5_CTX context;

        MD5_Init(&context);
        md5_add(&context, topic);
        MD5_Update(&context, position, sizeof(position));
        md5_add(&context, salt);
        MD5_Final(digest, &context);
        format_uuid(digest, dest);
}

/* As in SQS, it has 20 digits, so that it also sorts as text. */
static struct sqs_bytes format_sequence(uint64_t offset, char dest[static FORMAT_MAX]) {
        (void) snprintf(dest, FORMAT_MAX, "1%019" PRIu64, offset);
        return bytes_of(dest);
}

static struct sqs_bytes format_number(int64_t value, char dest[static FORMAT_MAX]) {
        (void) snprintf(dest, FORMAT_MAX, "%" PRId64, value);
        return bytes_of(dest);
}

/* Writes @before, which ends with a colon, and a string. */
static void put_field(struct writer *w, const char *before, struct sqs_bytes value) {
        writer_put_string(w, before);
        writer_put_json(w, value.data ?: "", value.size);
}

/* ---- Sending ---- */

static void add_header(struct sqs_outgoing *m, const char *name, struct sqs_bytes value) {
        assert(m->n_headers < ELEMENTSOF(m->headers));
        m->headers[m->n_headers++] = (struct drmq_header){ name, value.data, value.size };
}

static int parse_attribute(struct sqs_outgoing *m,
                           const char *name,
                           json_t *object,
                           struct attribute *ret,
                           struct sqs_error *error) {
        static const struct sqs_parameter fields[] = {
                SQS_REQUIRED(DataType, STRING),
                SQS_OPTIONAL(StringValue, TEXT),
                SQS_OPTIONAL(BinaryValue, STRING),
                SQS_OPTIONAL(StringListValues, STRING_LIST),
                SQS_OPTIONAL(BinaryListValues, STRING_LIST),
                {},
        };
        bool is_binary;

        if (sqs_check_parameters(object, fields, error) < 0)
                return -EINVAL;
        if (json_array_size(json_object_get(object, "StringListValues")) > 0 ||
            json_array_size(json_object_get(object, "BinaryListValues")) > 0)
                return sqs_error_set(
                        error,
                        "UnsupportedOperation",
                        "The attribute %s has a list of values, which is not supported.",
                        name);

        ret->name = bytes_of(name);
        ret->type = bytes_of(sqs_string(object, "DataType"));
        is_binary = type_is(ret->type, "Binary");
        ret->value =
                bytes_of_json(json_object_get(object, is_binary ? "BinaryValue" : "StringValue"));
        if (is_binary && ret->value.size > 0) {
                uint8_t *decoded = NULL;
                size_t n = 0;

                if (base64_decode(ret->value.data, ret->value.size, &decoded, &n) == -ENOMEM)
                        return sqs_error_set(
                                error, "ServiceUnavailable", "The gateway is out of memory.");
                m->owned[m->n_owned++] = decoded;
                ret->value = (struct sqs_bytes){ (const char *) decoded, decoded ? n : 0 };
        }
        if (!value_fits_type(ret->value, ret->type) ||
            json_object_get(object, is_binary ? "StringValue" : "BinaryValue"))
                return sqs_error_set(
                        error,
                        "InvalidParameterValue",
                        "The attribute %s must have the type String, Number or Binary, and one non-empty value that is valid for it.",
                        name);
        return 0;
}

static int parse_attributes(struct sqs_outgoing *m, json_t *map, struct sqs_error *error) {
        struct attribute list[SQS_ATTRIBUTES_MAX] = {}, *a = list;
        const char *name;
        json_t *object;

        if (json_object_size(map) > SQS_ATTRIBUTES_MAX)
                return sqs_error_set(error,
                                     "InvalidParameterValue",
                                     "A message can have at most %u attributes.",
                                     SQS_ATTRIBUTES_MAX);
        json_object_foreach(map, name, object) {
                if (!name_is_valid(bytes_of(name)))
                        return sqs_error_set(
                                error,
                                "InvalidParameterValue",
                                "\"%.256s\" is not a valid attribute name. Use up to 256 letters, digits, hyphens, underscores and single periods inside. "
                                "The prefixes AWS., Amazon. and " DEAD_HEADER_PREFIX
                                " are reserved.",
                                name);
                if (parse_attribute(m, name, object, a, error) < 0)
                        return -EINVAL;
                add_header(m, name, a->value);
                if (bytes_compare(a->type, bytes_of("String")) != 0) {
                        char *header = mem_asprintf(HEADER_TYPE "%s", name);

                        if (!header)
                                return sqs_error_set(error,
                                                     "ServiceUnavailable",
                                                     "The gateway is out of memory.");
                        m->owned[m->n_owned++] = header;
                        add_header(m, header, a->type);
                }
                m->size += a->name.size + a->type.size + a->value.size;
                a++;
        }
        if (a > list)
                md5_of_attributes(list, (size_t) (a - list), m->attributes_md5);
        return 0;
}

static int parse_system_attributes(struct sqs_outgoing *m, json_t *map, struct sqs_error *error) {
        json_t *trace = json_object_get(map, "AWSTraceHeader");
        struct attribute a = {};

        if (json_object_size(map) == 0)
                return 0;
        if (json_object_size(map) > 1 || !streq(sqs_string(trace, "DataType") ?: "", "String"))
                return sqs_error_set(
                        error,
                        "InvalidParameterValue",
                        "The only system attribute is AWSTraceHeader, of the type String.");
        if (parse_attribute(m, "AWSTraceHeader", trace, &a, error) < 0)
                return -EINVAL;
        add_header(m, HEADER_TRACE, a.value);
        md5_of_attributes(&a, 1, m->system_md5);
        return 0;
}

int sqs_outgoing_parse(struct sqs_outgoing *m, json_t *parameters, struct sqs_error *error) {
        const struct sqs_bytes body = bytes_of_json(json_object_get(parameters, "MessageBody"));

        m->body = body.data;
        m->size = m->body_size = body.size;
        m->group_id = sqs_string(parameters, "MessageGroupId");
        m->deduplication_id = sqs_string(parameters, "MessageDeduplicationId");
        if (body.size == 0)
                return sqs_error_set(error, "MissingParameter", "MessageBody must not be empty.");
        if (!is_text(body))
                return sqs_error_set(
                        error,
                        "InvalidMessageContents",
                        "MessageBody may contain only #x9, #xA, #xD, #x20 to #xD7FF, #xE000 to #xFFFD and #x10000 to #x10FFFF.");
        if (!sqs_token_is_valid(m->group_id ?: "-") ||
            !sqs_token_is_valid(m->deduplication_id ?: "-"))
                return sqs_error_set(
                        error,
                        "InvalidParameterValue",
                        "MessageGroupId and MessageDeduplicationId must have 1 to %u ASCII letters, digits or punctuation marks.",
                        TOKEN_BYTES_MAX);
        md5_of(body, m->body_md5);
        if (parse_attributes(m, json_object_get(parameters, "MessageAttributes"), error) < 0)
                return -EINVAL;
        return parse_system_attributes(
                m, json_object_get(parameters, "MessageSystemAttributes"), error);
}

void sqs_outgoing_done(struct sqs_outgoing *m) {
        while (m->n_owned > 0)
                mem_free(m->owned[--m->n_owned]);
}

void sqs_outgoing_set_trace(struct sqs_outgoing *m, const char *trace) {
        if (!m->system_md5[0] && is_text(bytes_of(trace)))
                add_header(m, HEADER_TRACE, bytes_of(trace));
}

void sqs_outgoing_set_id(struct sqs_outgoing *m, const uint8_t random[static 16]) {
        format_uuid(random, m->id);
        add_header(m, HEADER_ID, bytes_of(m->id));
}

void sqs_outgoing_set_fifo(struct sqs_outgoing *m) {
        if (!m->deduplication_id) {
                sqs_hash(m->body, m->body_size, m->content_hash);
                m->deduplication_id = m->content_hash;
        }
        add_header(m, HEADER_DEDUPLICATION_ID, bytes_of(m->deduplication_id));
}

void sqs_outgoing_put(struct writer *w,
                      struct sqs_outgoing *m,
                      const char *topic,
                      uint32_t partition,
                      uint64_t offset) {
        char sequence[FORMAT_MAX];

        put_field(w, "\"MD5OfMessageBody\":", bytes_of(m->body_md5));
        if (m->attributes_md5[0])
                put_field(w, ",\"MD5OfMessageAttributes\":", bytes_of(m->attributes_md5));
        if (m->system_md5[0])
                put_field(w, ",\"MD5OfMessageSystemAttributes\":", bytes_of(m->system_md5));
        if (m->deduplication_id) {
                derive_id(bytes_of(topic), partition, offset, bytes_of(m->deduplication_id), m->id);
                put_field(w, ",\"SequenceNumber\":", format_sequence(offset, sequence));
        }
        put_field(w, ",\"MessageId\":", bytes_of(m->id));
}

/* ---- Receiving ---- */

static size_t n_headers_of(const struct sqs_incoming *m) {
        return MIN(m->n_headers, (size_t) SQS_HEADERS_MAX);
}

/* Returns the value of the first or last header whose name is @prefix and then @rest. */
static struct sqs_bytes
find_header(const struct sqs_incoming *m, const char *prefix, struct sqs_bytes rest, bool is_last) {
        const size_t n = n_headers_of(m), n_prefix = strlen(prefix);

        for (size_t k = 0; k < n; k++) {
                const size_t i = is_last ? n - 1 - k : k;
                const struct sqs_bytes name = m->headers[i].name;

                if (starts_with(name, prefix) &&
                    bytes_compare((struct sqs_bytes){ name.data + n_prefix, name.size - n_prefix },
                                  rest) == 0)
                        return m->headers[i].value;
        }
        return (struct sqs_bytes){};
}

static struct sqs_bytes first_header(const struct sqs_incoming *m, const char *name) {
        return find_header(m, name, (struct sqs_bytes){}, /* is_last= */ false);
}

static uint64_t header_number(const struct sqs_incoming *m, const char *name, uint64_t fallback) {
        const struct sqs_bytes value = first_header(m, name);
        char text[FORMAT_MAX];
        uint64_t number;

        (void) snprintf(text,
                        sizeof(text),
                        "%.*s",
                        (int) MIN(value.size, sizeof(text) - 1),
                        value.data ?: "");
        return parse_uint64(text, &number) >= 0 ? number : fallback;
}

/* A dead letter keeps the id that it had in its first queue. */
static void put_id(struct writer *w, const struct sqs_incoming *m) {
        const struct sqs_bytes origin = first_header(m, DEAD_HEADER_TOPIC),
                               salt = first_header(m, HEADER_DEDUPLICATION_ID);
        struct sqs_bytes id = first_header(m, HEADER_ID);
        char text[SQS_ID_SIZE], time[FORMAT_MAX];

        if (id.size != SQS_ID_SIZE - 1 || !is_text(id)) {
                derive_id(origin.data ? origin : bytes_of(m->topic),
                          header_number(m, DEAD_HEADER_PARTITION, m->partition),
                          header_number(m, DEAD_HEADER_OFFSET, m->offset),
                          salt.data ? salt : format_number(m->timestamp_ms, time),
                          text);
                id = bytes_of(text);
        }
        put_field(w, "\"MessageId\":", id);
}

/* Returns the encoding that the body needed, or NULL. */
static const char *put_body(struct writer *w, struct sqs_bytes body) {
        const bool is_binary = body.size > 0 && !is_text(body);
        _cleanup_(mem_freep) char *encoded = is_binary ? base64_encode(body.data, body.size) : NULL;
        char md5[SQS_MD5_SIZE];

        if (is_binary && !encoded)
                w->error = -ENOMEM;
        if (is_binary)
                body = bytes_of(encoded);
        md5_of(body, md5);
        put_field(w, ",\"Body\":", body);
        put_field(w, ",\"MD5OfBody\":", bytes_of(md5));
        return is_binary ? "base64" : body.data ? NULL : "null";
}

/* @patterns has names, "All", and prefixes such as "trace.*". */
static bool is_selected(const json_t *patterns, struct sqs_bytes name) {
        for (size_t i = 0; i < json_array_size(patterns); i++) {
                const struct sqs_bytes p = bytes_of_json(json_array_get(patterns, i));

                if (strcasecmp(p.data, "All") == 0 || streq(p.data, "*") ||
                    bytes_compare(p, name) == 0 ||
                    (p.size >= 2 && streq(p.data + p.size - 2, ".*") && name.size >= p.size - 2 &&
                     memcmp(name.data, p.data, p.size - 2) == 0))
                        return true;
        }
        return false;
}

/* Returns the new length of @list. An earlier attribute with the same name is replaced. */
static size_t add_attribute(struct attribute *list, size_t n, struct attribute a) {
        size_t i = 0;

        while (i < n && bytes_compare(list[i].name, a.name) != 0)
                i++;
        list[i] = a;
        return MAX(n, i + 1);
}

static size_t select_attributes(const struct sqs_incoming *m,
                                const json_t *patterns,
                                struct attribute *list,
                                size_t *ret_n_omitted) {
        size_t n = 0, n_selected = 0;

        for (size_t i = 0; i < n_headers_of(m); i++) {
                struct attribute a = { .name = m->headers[i].name, .value = m->headers[i].value };

                if (starts_with(a.name, HEADER_PREFIX) || starts_with(a.name, DEAD_HEADER_PREFIX) ||
                    !is_selected(patterns, a.name))
                        continue;
                n_selected++;
                if (!name_is_valid(a.name) || a.value.size == 0)
                        continue;
                a.type = find_header(m, HEADER_TYPE, a.name, /* is_last= */ true);
                if (!value_fits_type(a.value, a.type))
                        a.type = bytes_of(is_text(a.value) ? "String" : "Binary");
                n = add_attribute(list, n, a);
        }
        *ret_n_omitted = n_selected - n +
                         (json_array_size(patterns) > 0 ? m->n_headers - n_headers_of(m) : 0);
        return n;
}

static void put_attributes(struct writer *w,
                           const struct sqs_incoming *m,
                           const json_t *patterns,
                           const char *encoding) {
        struct attribute list[SQS_HEADERS_MAX + 2];
        char md5[SQS_MD5_SIZE], number[FORMAT_MAX];
        size_t n_omitted, n = select_attributes(m, patterns, list, &n_omitted);

        if (encoding)
                n = add_attribute(list,
                                  n,
                                  (struct attribute){ bytes_of(ATTRIBUTE_ENCODING),
                                                      bytes_of("String"),
                                                      bytes_of(encoding) });
        if (n_omitted > 0)
                n = add_attribute(list,
                                  n,
                                  (struct attribute){ bytes_of(ATTRIBUTE_OMITTED),
                                                      bytes_of("Number"),
                                                      format_number((int64_t) n_omitted, number) });
        if (n == 0)
                return;

        md5_of_attributes(list, n, md5);
        put_field(w, ",\"MD5OfMessageAttributes\":", bytes_of(md5));
        for (const struct attribute *a = list; a < list + n; a++) {
                put_field(w, a == list ? ",\"MessageAttributes\":{" : "},", a->name);
                put_field(w, ":{\"DataType\":", a->type);
                if (type_is(a->type, "Binary")) {
                        writer_put_string(w, ",\"BinaryValue\":\"");
                        writer_put_base64(w, a->value.data, a->value.size);
                        writer_put_byte(w, '"');
                } else
                        put_field(w, ",\"StringValue\":", a->value);
        }
        writer_put_string(w, "}}");
}

enum system_attribute {
        SENDER_ID,
        SENT_TIME,
        RECEIVE_COUNT,
        FIRST_RECEIVE_TIME,
        SEQUENCE_NUMBER,
        DEDUPLICATION_ID,
        GROUP_ID,
        TRACE_HEADER,
        SOURCE_ARN,
        _SYSTEM_ATTRIBUTE_MAX,
};

static const char *const system_names[_SYSTEM_ATTRIBUTE_MAX] = {
        [SENDER_ID] = "SenderId",
        [SENT_TIME] = "SentTimestamp",
        [RECEIVE_COUNT] = "ApproximateReceiveCount",
        [FIRST_RECEIVE_TIME] = "ApproximateFirstReceiveTimestamp",
        [SEQUENCE_NUMBER] = "SequenceNumber",
        [DEDUPLICATION_ID] = "MessageDeduplicationId",
        [GROUP_ID] = "MessageGroupId",
        [TRACE_HEADER] = "AWSTraceHeader",
        [SOURCE_ARN] = "DeadLetterQueueSourceArn",
};

int sqs_check_selection(const json_t *parameters, struct sqs_error *error) {
        /* The older AttributeNames has the type of the queue's attributes, so SQS ignores unknown names there. */
        const json_t *names = json_object_get(parameters, "MessageSystemAttributeNames");

        for (size_t i = 0; i < json_array_size(names); i++) {
                const char *name = json_string_value(json_array_get(names, i));
                bool is_known = strcasecmp(name, "All") == 0;

                for (size_t k = 0; k < ELEMENTSOF(system_names); k++)
                        is_known = is_known || streq(name, system_names[k]);
                if (!is_known)
                        return sqs_error_set(error,
                                             "InvalidAttributeName",
                                             "%.80s is not a system attribute of a message.",
                                             name);
        }
        return 0;
}

static void
put_system_attributes(struct writer *w, const struct sqs_incoming *m, const json_t *parameters) {
        const json_t *names = json_object_get(parameters, "MessageSystemAttributeNames");
        const json_t *older_names = json_object_get(parameters, "AttributeNames");
        const struct sqs_bytes source =
                find_header(m, DEAD_HEADER_TOPIC, (struct sqs_bytes){}, /* is_last= */ true);
        const int64_t n_receives =
                m->delivery + (int64_t) (uint32_t) header_number(m, DEAD_HEADER_DELIVERIES, 0);
        char sent[FORMAT_MAX], count[FORMAT_MAX], first[FORMAT_MAX], sequence[FORMAT_MAX];
        char arn[sizeof(SQS_ARN_PREFIX) + TOPIC_NAME_MAX];
        struct sqs_bytes values[_SYSTEM_ATTRIBUTE_MAX] = {
                [SENDER_ID] = bytes_of(SQS_ACCOUNT),
                [SENT_TIME] = format_number(m->timestamp_ms, sent),
                [RECEIVE_COUNT] = format_number(n_receives, count),
                /* The time of an earlier delivery is not stored, so the earliest possible one stands for it. */
                [FIRST_RECEIVE_TIME] =
                        format_number(n_receives == 1 ? m->now_ms : m->timestamp_ms, first),
                [DEDUPLICATION_ID] = first_header(m, HEADER_DEDUPLICATION_ID),
                [GROUP_ID] = m->key,
                [TRACE_HEADER] = first_header(m, HEADER_TRACE),
        };
        size_t n = 0;

        if (m->is_fifo)
                values[SEQUENCE_NUMBER] = format_sequence(m->offset, sequence);
        if (source.size > 0 && source.size <= TOPIC_NAME_MAX) {
                (void) snprintf(
                        arn, sizeof(arn), SQS_ARN_PREFIX "%.*s", (int) source.size, source.data);
                values[SOURCE_ARN] = bytes_of(arn);
        }
        for (size_t i = 0; i < ELEMENTSOF(values); i++) {
                const struct sqs_bytes name = bytes_of(system_names[i]);

                if ((is_selected(names, name) || is_selected(older_names, name)) &&
                    is_text(values[i])) {
                        put_field(w, n++ == 0 ? ",\"Attributes\":{" : ",", name);
                        put_field(w, ":", values[i]);
                }
        }
        if (n > 0)
                writer_put_byte(w, '}');
}

void sqs_incoming_put(struct writer *w, const struct sqs_incoming *m, const json_t *parameters) {
        put_id(w, m);
        put_attributes(
                w, m, json_object_get(parameters, "MessageAttributeNames"), put_body(w, m->value));
        put_system_attributes(w, m, parameters);
}
