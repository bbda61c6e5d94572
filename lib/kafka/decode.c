/* SPDX-License-Identifier: Apache-2.0 */
/* Decodes Kafka messages. The depth of recursion is that of the schema, not of the input. */
#include "base/bytes.h"
#include "kafka/codec.h"

#define DECODED_BYTES_MAX ((size_t) 16 << 20)
/* Strings and structs in all arrays of a message. Each costs a handler a lookup and a result, even if it
 * is one byte long. This leaves room for 65536 topics of one partition each. */
#define ITEMS_MAX 140000u

struct decoder {
        struct byte_reader in;
        struct arena *arena;
        int16_t version;
        bool is_flexible;
        size_t n_items;
        int error; /* of the arena, or of ITEMS_MAX */
};

static void decode_struct(struct decoder *d, const struct kafka_schema *schema, uint8_t *to);

size_t kafka_message_length(const uint8_t p[static 4]) {
        return (size_t) be32_load(p) + 4;
}

size_t kafka_decode_limit(size_t n_bytes) {
        return MIN(8192 + 64 * n_bytes, DECODED_BYTES_MAX);
}

/* Returns @p. If that is NULL, decoding fails. */
static void *allocated(struct decoder *d, void *p) {
        if (!p && !d->in.failed) {
                d->error = d->arena->is_exhausted ? -EMSGSIZE : -ENOMEM;
                d->in.failed = true;
        }
        return p;
}

static int64_t read_integer(struct decoder *d, size_t n_bytes) {
        const uint8_t *p = byte_reader_take(&d->in, n_bytes);

        if (!p)
                return 0;
        return n_bytes == 8   ? (int64_t) be64_load(p)
               : n_bytes == 4 ? (int32_t) be32_load(p)
               : n_bytes == 2 ? (int16_t) be16_load(p)
                              : (int8_t) *p;
}

/* Unlike byte_reader_uleb(), this accepts padded encodings, as Kafka does. */
static uint32_t read_varint(struct decoder *d) {
        uint64_t x = 0;

        for (unsigned shift = 0; shift < 35; shift += 7) {
                const uint8_t byte = byte_reader_u8(&d->in);

                x |= (uint64_t) (byte & 0x7f) << shift;
                if (byte < 0x80 && x <= UINT32_MAX)
                        return (uint32_t) x;
        }
        d->in.failed = true;
        return 0;
}

/* Returns a length or a count, or -1 for null. Every element takes at least one byte. */
static int64_t read_length(struct decoder *d, size_t n_bytes) {
        const int64_t n = d->is_flexible ? (int64_t) read_varint(d) - 1 : read_integer(d, n_bytes);

        if (n < -1 || n > (int64_t) byte_reader_left(&d->in))
                d->in.failed = true;
        return d->in.failed ? -1 : n;
}

static struct kafka_bytes read_bytes(struct decoder *d, size_t length_bytes, bool is_nullable) {
        const int64_t n = read_length(d, length_bytes);

        if (n < 0)
                return (struct kafka_bytes){ .data = is_nullable ? NULL : (const uint8_t *) "" };
        return (struct kafka_bytes){ byte_reader_take(&d->in, (size_t) n), (size_t) n };
}

static const char *read_string(struct decoder *d, bool is_nullable) {
        const struct kafka_bytes b = read_bytes(d, 2, is_nullable);
        size_t n = b.size;
        char *s;

        if (b.size == 0)
                return b.data ? "" : NULL;
        if (b.size > INT16_MAX) {
                d->in.failed = true;
                return "";
        }
        for (size_t i = 0; i < b.size; i++)
                n += b.data[i] == 0;
        s = allocated(d, arena_alloc(d->arena, n + 1, 1));
        n = 0;
        for (size_t i = 0; s && i < b.size; i++) {
                if (b.data[i] == 0)
                        s[n++] = KAFKA_NUL[0];
                s[n++] = (char) (b.data[i] ?: KAFKA_NUL[1]);
        }
        return s;
}

static struct kafka_records read_records(struct decoder *d) {
        const struct kafka_bytes b = read_bytes(d, 4, /* is_nullable= */ true);
        struct slice *s = b.data ? allocated(d, arena_alloc(d->arena, 1, sizeof(*s))) : NULL;

        if (s)
                *s = (struct slice){ .data = b.data, .size = b.size };
        return (struct kafka_records){ s, s && b.size > 0 };
}

static void store_integer(enum kafka_type type, int64_t x, void *to) {
        if (type == KAFKA_BOOL)
                *(bool *) to = x != 0;
        else if (type == KAFKA_INT8)
                *(int8_t *) to = (int8_t) x;
        else if (type == KAFKA_INT16)
                *(int16_t *) to = (int16_t) x;
        else if (type == KAFKA_INT32)
                *(int32_t *) to = (int32_t) x;
        else if (type == KAFKA_INT64)
                *(int64_t *) to = x;
        else
                *(uint8_t *) to = (uint8_t) MIN((uint64_t) x, (uint64_t) UINT8_MAX);
}

static void decode_value(struct decoder *d, const struct kafka_field *f, void *to) {
        const bool is_nullable = f->is_nullable && !f->is_array;
        const uint8_t *p;

        switch (f->type) {
        case KAFKA_UUID:
                p = byte_reader_take(&d->in, sizeof(struct kafka_uuid));
                if (p)
                        memcpy(to, p, sizeof(struct kafka_uuid));
                break;
        case KAFKA_STRING:
                *(const char **) to = read_string(d, is_nullable);
                break;
        case KAFKA_BYTES:
                *(struct kafka_bytes *) to = read_bytes(d, 4, is_nullable);
                break;
        case KAFKA_RECORDS:
                *(struct kafka_records *) to = read_records(d);
                break;
        case KAFKA_NESTED:
                if (is_nullable && read_integer(d, 1) < 0)
                        break;
                if (is_nullable)
                        to = *(void **) to =
                                allocated(d, arena_alloc(d->arena, 1, kafka_field_size(f)));
                if (to)
                        decode_struct(d, f->nested(), to);
                break;
        default:
                store_integer(f->type, read_integer(d, kafka_integer_bytes(f->type)), to);
        }
}

static void decode_field(struct decoder *d, const struct kafka_field *f, uint8_t *to) {
        uint64_t skipped[2];
        uint8_t *items;
        int64_t count;
        size_t size, n;

        assert(!f->is_fixed || f->type != KAFKA_NESTED);

        if (!f->is_array) {
                decode_value(d, f, f->is_fixed ? (void *) skipped : to + f->offset);
                return;
        }
        count = read_length(d, 4);
        if (count < 0 && f->is_nullable)
                return;

        n = count < 0 ? 0 : (size_t) count;
        if (f->type >= KAFKA_UUID)
                d->n_items += n;
        if (d->n_items > ITEMS_MAX && !d->in.failed) {
                d->error = -EMSGSIZE;
                d->in.failed = true;
                return;
        }
        size = kafka_field_size(f);
        items = allocated(d, arena_alloc(d->arena, n, size));
        for (size_t i = 0; i < n && !d->in.failed; i++)
                decode_value(d, f, items + i * size);
        if (!f->is_fixed) {
                memcpy(to + f->offset, &items, sizeof(items));
                memcpy(to + f->count_offset, &n, sizeof(n));
        }
}

/* Decodes the tagged fields that @fields lists, and skips the others. */
static void decode_tags(struct decoder *d, const struct kafka_field *fields, uint8_t *to) {
        for (uint32_t n = read_varint(d); n > 0 && !d->in.failed; n--) {
                const uint32_t tag = read_varint(d), size = read_varint(d);
                const uint8_t *p = byte_reader_take(&d->in, size);

                for (const struct kafka_field *f = fields; p && f && f->type != KAFKA_END; f++) {
                        struct decoder inner = *d;

                        if (!f->is_tagged || f->tag != tag || !kafka_field_is_in(f, d->version))
                                continue;
                        byte_reader_init(&inner.in, p, size);
                        decode_field(&inner, f, to);
                        d->in.failed = inner.in.failed;
                        d->error = inner.error;
                        d->n_items = inner.n_items;
                        break;
                }
        }
}

static void decode_struct(struct decoder *d, const struct kafka_schema *schema, uint8_t *to) {
        for (const struct kafka_field *f = schema->fields; f->type != KAFKA_END; f++) {
                if (kafka_field_is_in(f, d->version) && !f->is_tagged)
                        decode_field(d, f, to);
                else if (f->is_fixed || f->is_array)
                        continue;
                /* Several fields may share a member, so only set what is not zero. */
                else if (f->type <= KAFKA_ERROR_CODE && f->value != 0)
                        store_integer(f->type, f->value, to + f->offset);
                else if (f->type == KAFKA_STRING && !f->is_nullable) {
                        const char **s = (void *) (to + f->offset);

                        *s = *s ?: "";
                }
        }
        if (d->is_flexible)
                decode_tags(d, schema->fields, to);
}

static int decode_body(struct decoder *d, const struct kafka_schema *schema, void **ret) {
        uint8_t *body = allocated(d, arena_alloc(d->arena, 1, schema->size));

        if (body)
                decode_struct(d, schema, body);
        if (d->in.failed)
                return d->error ?: -EBADMSG;

        *ret = body;
        return 0;
}

int kafka_peek_header(struct kafka_bytes message, struct kafka_header *ret) {
        if (message.size < 12)
                return -EBADMSG;

        *ret = (struct kafka_header){
                .key = (int16_t) be16_load(message.data + 4),
                .version = (int16_t) be16_load(message.data + 6),
                .correlation = (int32_t) be32_load(message.data + 8),
                .client_id = "",
        };
        return 0;
}

int kafka_decode_request(const struct kafka_wire *wire,
                         struct kafka_bytes message,
                         struct arena *arena,
                         struct kafka_header *ret_header,
                         void **ret) {
        struct decoder d = { .arena = arena };

        if (kafka_peek_header(message, ret_header) < 0)
                return -EBADMSG;

        byte_reader_init(&d.in, message.data + 12, message.size - 12);
        ret_header->client_id = read_string(&d, /* is_nullable= */ false); /* never compact */
        d.version = ret_header->version;
        d.is_flexible = d.version >= wire->flexible_since;
        if (d.is_flexible)
                decode_tags(&d, /* fields= */ NULL, /* to= */ NULL);
        return decode_body(&d, wire->request(), ret);
}

int kafka_decode_response(const struct kafka_wire *wire,
                          struct kafka_bytes message,
                          struct arena *arena,
                          struct kafka_header *header,
                          void **ret) {
        struct decoder d = {
                .arena = arena,
                .version = header->version,
                .is_flexible = header->version >= wire->flexible_since,
        };

        byte_reader_init(&d.in, message.data, message.size);
        (void) byte_reader_take(&d.in, 4);
        header->correlation = (int32_t) read_integer(&d, 4);
        if (d.is_flexible && wire->key != KAFKA_KEY_API_VERSIONS)
                decode_tags(&d, /* fields= */ NULL, /* to= */ NULL);
        return decode_body(&d, wire->response(), ret);
}
