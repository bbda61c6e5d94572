/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The Kafka wire format. A schema maps the fields of a message to the members of a C struct, and
 * one decoder and one encoder serve all messages and versions, flexible or not.
 *
 *     struct topic { const char *name; int32_t *partitions; size_t n_partitions; };
 *     KAFKA_SCHEMA(topic,
 *                  KAFKA_FIELD(name, .before = 13),
 *                  KAFKA_FIXED(KAFKA_INT32, -1, .since = 9),
 *                  KAFKA_ARRAY(partitions))
 *
 * The C type of a member determines its wire type. A struct may have members that no field names.
 *
 *  I1  Decoding allocates only from the caller's arena, whose limit therefore bounds it.
 *  I2  Bytes and record batches are never copied by the decoder, nor record batches by the encoder.
 */

#include "base/buf.h"
#include "kafka/arena.h"
#include "kafka/error.h"

/* An overlong encoding of U+0000. It occurs in no valid UTF-8, and therefore in no valid name. */
#define KAFKA_NUL "\xc0\x80"

enum kafka_type {
        KAFKA_END,
        KAFKA_BOOL,
        KAFKA_INT8,
        KAFKA_INT16,
        KAFKA_INT32,
        KAFKA_INT64,
        KAFKA_ERROR_CODE, /* enum kafka_error */
        KAFKA_UUID,
        KAFKA_STRING, /* const char *, in which KAFKA_NUL stands for a zero byte */
        KAFKA_BYTES,
        KAFKA_RECORDS,
        KAFKA_NESTED, /* a struct, or a pointer to one if it is nullable */
};

struct kafka_uuid {
        uint8_t bytes[16];
};

struct kafka_bytes {
        const uint8_t *data;
        size_t size;
};

/* Record batches in a response. The encoded message shares the slices. */
struct kafka_records {
        const struct slice *slices;
        size_t n;
};

typedef const struct kafka_schema *(*kafka_schema_t)(void);

struct kafka_field {
        enum kafka_type type;
        uint8_t since;  /* the first version that has it */
        uint8_t before; /* the first version that no longer has it; 0: none */
        /* A NULL pointer stands for null. In other fields, null and NULL are taken as empty. */
        bool is_nullable;
        bool is_array;
        bool is_fixed;
        bool is_throttle; /* a fixed field that is encoded as kafka_header.throttle_ms */
        /* A tagged field. These come last, in ascending order. One that is all zeroes is not sent. */
        bool is_tagged;
        uint8_t tag;
        uint16_t offset;
        uint16_t count_offset;
        int64_t value; /* of an integer that the version lacks, or that is fixed */
        kafka_schema_t nested;
};

struct kafka_schema {
        size_t size;
        const struct kafka_field *fields; /* up to KAFKA_END */
};

/* clang-format off */
#define KAFKA_TYPE_OF(x) _Generic((x),                                                             \
        bool: KAFKA_BOOL, int8_t: KAFKA_INT8, int16_t: KAFKA_INT16, int32_t: KAFKA_INT32,          \
        int64_t: KAFKA_INT64, enum kafka_error: KAFKA_ERROR_CODE, struct kafka_uuid: KAFKA_UUID,   \
        const char *: KAFKA_STRING, struct kafka_bytes: KAFKA_BYTES,                               \
        struct kafka_records: KAFKA_RECORDS)

/* Defines NAME_schema, a kafka_schema_t for struct NAME. The fields are in wire order. */
#define KAFKA_SCHEMA(name, ...) KAFKA_SCHEMA_OF(name, name, __VA_ARGS__)
/* The same for struct TYPE, which can thus serve both a request and its response. */
#define KAFKA_SCHEMA_OF(name, type, ...)                                                           \
        static const struct kafka_schema *name##_schema(void) {                                    \
                typedef struct type kafka_self;                                                    \
                static const struct kafka_field fields[] = { __VA_ARGS__, {} };                    \
                static const struct kafka_schema schema = { sizeof(kafka_self), fields };          \
                return &schema;                                                                    \
        }
/* Each of these takes more members of struct kafka_field, such as ".since = 3". */
#define KAFKA_FIELD(member, ...)                                                                   \
        { .type = KAFKA_TYPE_OF(((kafka_self *) 0)->member),                                       \
          .offset = offsetof(kafka_self, member), __VA_ARGS__ }
/* An array is a pointer MEMBER and a size_t n_MEMBER. */
#define KAFKA_ARRAY(member, ...)                                                                   \
        { .type = KAFKA_TYPE_OF(*((kafka_self *) 0)->member), .is_array = true,                    \
          .offset = offsetof(kafka_self, member),                                                  \
          .count_offset = offsetof(kafka_self, n_##member), __VA_ARGS__ }
#define KAFKA_STRUCT(member, name, ...)                                                            \
        { .type = KAFKA_NESTED, .nested = name##_schema,                                           \
          .offset = offsetof(kafka_self, member), __VA_ARGS__ }
#define KAFKA_STRUCTS(member, name, ...)                                                           \
        KAFKA_STRUCT(member, name, .is_array = true,                                               \
                     .count_offset = offsetof(kafka_self, n_##member), __VA_ARGS__)
/* A field without a member. It is skipped when decoded. It is encoded as the integer @v, or as
 * null if it is nullable, or as empty. */
#define KAFKA_FIXED(t, v, ...) { .type = (t), .is_fixed = true, .value = (v), __VA_ARGS__ }
#define KAFKA_THROTTLE(...) KAFKA_FIXED(KAFKA_INT32, 0, .is_throttle = true, __VA_ARGS__)
/* clang-format on */

#define KAFKA_KEY_API_VERSIONS 18
#define KAFKA_NEVER_FLEXIBLE INT16_MAX

/* The request and the response of one API. */
struct kafka_wire {
        const char *name;
        int16_t key;
        int16_t min_version;
        int16_t max_version;
        int16_t flexible_since;
        kafka_schema_t request;
        kafka_schema_t response;
};

struct kafka_header {
        int16_t key;
        int16_t version;
        int32_t correlation;
        const char *client_id; /* never NULL after decoding */
        int32_t throttle_ms;   /* for encoding a response */
};

/* An encoded message with its length prefix. Release it with kafka_message_done(). */
struct kafka_message {
        struct slice *slices;
        size_t n_slices;
        size_t n_bytes;
        size_t records_bytes; /* the part of n_bytes that is shared record batches */
        bool has_error;       /* some error code in it is not 0 */
};

void kafka_message_done(struct kafka_message *m);

/* The total length of a message that begins with these bytes. */
size_t kafka_message_length(const uint8_t p[static 4]);
/* The arena limit that suffices to decode a reasonable message of @n_bytes. */
size_t kafka_decode_limit(size_t n_bytes);
/* Reads all of a request's header but the client id. Returns 0, or -EBADMSG if it is too short. */
int kafka_peek_header(struct kafka_bytes message, struct kafka_header *ret);

/* Decode a message, including its length prefix, into a new struct in @arena. Like Kafka, they
 * ignore bytes after the last field. Return 0, -EBADMSG, -ENOMEM, or -EMSGSIZE at the arena's limit or
 * if the arrays have too many elements. */
int kafka_decode_request(const struct kafka_wire *wire,
                         struct kafka_bytes message,
                         struct arena *arena,
                         struct kafka_header *ret_header,
                         void **ret);
/* Takes the version from @header, and stores the correlation id there. */
int kafka_decode_response(const struct kafka_wire *wire,
                          struct kafka_bytes message,
                          struct arena *arena,
                          struct kafka_header *header,
                          void **ret);

/* Return 0, -ENOMEM or -EMSGSIZE. */
int kafka_encode_request(const struct kafka_wire *wire,
                         const struct kafka_header *header,
                         const void *body,
                         struct kafka_message *ret);
int kafka_encode_response(const struct kafka_wire *wire,
                          const struct kafka_header *header,
                          const void *body,
                          struct kafka_message *ret);

/* For the decoder, the encoder and their tests. */

static inline bool kafka_field_is_in(const struct kafka_field *f, int16_t version) {
        return version >= f->since && (f->before == 0 || version < f->before);
}

/* The size in memory of a field's value, or of one element if it is an array. */
static inline size_t kafka_field_size(const struct kafka_field *f) {
        static const uint8_t sizes[] = {
                [KAFKA_BOOL] = sizeof(bool),
                [KAFKA_INT8] = sizeof(int8_t),
                [KAFKA_INT16] = sizeof(int16_t),
                [KAFKA_INT32] = sizeof(int32_t),
                [KAFKA_INT64] = sizeof(int64_t),
                [KAFKA_ERROR_CODE] = sizeof(enum kafka_error),
                [KAFKA_UUID] = sizeof(struct kafka_uuid),
                [KAFKA_STRING] = sizeof(const char *),
                [KAFKA_BYTES] = sizeof(struct kafka_bytes),
                [KAFKA_RECORDS] = sizeof(struct kafka_records),
        };

        return f->type == KAFKA_NESTED ? f->nested()->size : sizes[f->type];
}

/* The size on the wire of an integer type. */
static inline size_t kafka_integer_bytes(enum kafka_type type) {
        return type == KAFKA_INT64 ? 8 : type == KAFKA_INT32 ? 4 : type <= KAFKA_INT8 ? 1 : 2;
}
