/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes Kafka messages. Record batches are not written: the encoder notes where they belong, and
 * the result alternates between its own bytes and the caller's slices. */
#include "base/alloc.h"
#include "base/bytes.h"
#include "kafka/codec.h"

#define ENCODED_BYTES_MAX ((size_t) 64 << 20)

struct splice {
        size_t position; /* in encoder.out */
        struct kafka_records records;
};

struct encoder {
        struct byte_writer out;
        int16_t version;
        int32_t throttle_ms;
        bool is_flexible;
        struct splice *splices;
        size_t n_splices;
        size_t n_allocated;
        size_t n_slices;
        size_t records_bytes;
        bool has_error;
};

static void
encode_struct(struct encoder *e, const struct kafka_schema *schema, const uint8_t *from);

static void write_integer(struct encoder *e, int64_t x, size_t n_bytes) {
        uint8_t *p = byte_writer_put(&e->out, n_bytes);

        if (!p)
                return;
        if (n_bytes == 8)
                be64_store(p, (uint64_t) x);
        else if (n_bytes == 4)
                be32_store(p, (uint32_t) x);
        else if (n_bytes == 2)
                be16_store(p, (uint16_t) x);
        else
                *p = (uint8_t) x;
}

static void write_length(struct encoder *e, size_t n, bool is_null, size_t n_bytes) {
        if (n > (n_bytes == 2 ? INT16_MAX : INT32_MAX))
                e->out.failed = true;
        else if (e->is_flexible)
                byte_writer_uleb(&e->out, is_null ? 0 : n + 1);
        else
                write_integer(e, is_null ? -1 : (int64_t) n, n_bytes);
}

static void
write_bytes(struct encoder *e, const void *p, size_t n, bool is_nullable, size_t length_bytes) {
        write_length(e, n, !p && is_nullable, length_bytes);
        if (n > 0)
                byte_writer_bytes(&e->out, p, n);
}

static void write_string(struct encoder *e, const char *s, bool is_nullable) {
        size_t n = s ? strlen(s) : 0;

        if (n == 0 || !strchr(s, KAFKA_NUL[0])) {
                write_bytes(e, s, n, is_nullable, 2);
                return;
        }
        for (const char *p = s; (p = strstr(p, KAFKA_NUL)); p += 2)
                n--;
        write_length(e, n, /* is_null= */ false, 2);
        for (const char *p; (p = strstr(s, KAFKA_NUL)); s = p + 2) {
                byte_writer_bytes(&e->out, s, (size_t) (p - s));
                byte_writer_u8(&e->out, 0);
        }
        byte_writer_bytes(&e->out, s, strlen(s));
}

static void write_records(struct encoder *e, const struct kafka_records *r, bool is_nullable) {
        size_t n_bytes = 0;

        for (size_t i = 0; i < r->n; i++)
                n_bytes += r->slices[i].size;
        write_length(e, n_bytes, !r->slices && is_nullable, 4);
        if (n_bytes == 0)
                return;
        if (!grow(e->splices, e->n_allocated, e->n_splices + 1)) {
                e->out.failed = e->out.no_memory = true;
                return;
        }
        e->splices[e->n_splices++] = (struct splice){ e->out.size, *r };
        e->n_slices += r->n;
        e->records_bytes += n_bytes;
}

static int64_t load_integer(enum kafka_type type, const void *from) {
        return type == KAFKA_INT64   ? *(const int64_t *) from
               : type == KAFKA_INT32 ? *(const int32_t *) from
               : type == KAFKA_INT16 ? *(const int16_t *) from
                                     : *(const uint8_t *) from;
}

static void encode_value(struct encoder *e, const struct kafka_field *f, const void *from) {
        const bool is_nullable = f->is_nullable && !f->is_array;
        const struct kafka_bytes *b = from;
        const char *const *s = from;
        int64_t x;

        assert(from);

        switch (f->type) {
        case KAFKA_UUID:
                byte_writer_bytes(&e->out, from, sizeof(struct kafka_uuid));
                break;
        case KAFKA_STRING:
                write_string(e, *s, is_nullable);
                break;
        case KAFKA_BYTES:
                write_bytes(e, b->data, b->size, is_nullable, 4);
                break;
        case KAFKA_RECORDS:
                write_records(e, from, is_nullable);
                break;
        case KAFKA_NESTED:
                if (is_nullable) {
                        from = *(const void *const *) from;
                        write_integer(e, from ? 1 : -1, 1);
                }
                if (from)
                        encode_struct(e, f->nested(), from);
                break;
        default:
                x = f->is_throttle ? e->throttle_ms
                    : f->is_fixed  ? f->value
                                   : load_integer(f->type, from);
                e->has_error |= f->type == KAFKA_ERROR_CODE && x != 0;
                write_integer(e,
                              f->type == KAFKA_ERROR_CODE && x == KAFKA_UNKNOWN_SERVER_ERROR ? -1
                                                                                             : x,
                              kafka_integer_bytes(f->type));
        }
}

static void encode_field(struct encoder *e, const struct kafka_field *f, const uint8_t *from) {
        static const uint64_t zeroes[2];
        const uint8_t *items = NULL;
        size_t n = 0;

        if (!f->is_array) {
                encode_value(e, f, f->is_fixed ? (const void *) zeroes : from + f->offset);
                return;
        }
        if (!f->is_fixed) {
                memcpy(&items, from + f->offset, sizeof(items));
                memcpy(&n, from + f->count_offset, sizeof(n));
        }
        write_length(e, n, !items && f->is_nullable, 4);
        assert(items || n == 0);
        for (size_t i = 0; i < n; i++)
                encode_value(e, f, items + i * kafka_field_size(f));
}

static bool has_tag(const struct encoder *e, const struct kafka_field *f, const uint8_t *from) {
        if (!f->is_tagged || f->is_fixed || !kafka_field_is_in(f, e->version))
                return false;
        if (f->type <= KAFKA_ERROR_CODE && !f->is_array && f->value != 0)
                return load_integer(f->type, from + f->offset) != f->value; /* the default */
        return !bytes_are_zero(from + f->offset,
                               f->is_array || f->is_nullable ? sizeof(void *)
                                                             : kafka_field_size(f));
}

static void encode_tag(struct encoder *e, const struct kafka_field *f, const uint8_t *from) {
        struct encoder inner = { .version = e->version, .is_flexible = true };

        byte_writer_init(&inner.out, ENCODED_BYTES_MAX);
        encode_field(&inner, f, from);
        assert(!inner.splices);

        byte_writer_uleb(&e->out, f->tag);
        byte_writer_blob(&e->out, inner.out.data, inner.out.size);
        e->out.failed |= inner.out.failed;
        e->out.no_memory |= inner.out.no_memory;
        byte_writer_done(&inner.out);
}

static void
encode_struct(struct encoder *e, const struct kafka_schema *schema, const uint8_t *from) {
        size_t n_tags = 0;

        for (const struct kafka_field *f = schema->fields; f->type != KAFKA_END; f++)
                if (f->is_tagged)
                        n_tags += has_tag(e, f, from);
                else if (kafka_field_is_in(f, e->version))
                        encode_field(e, f, from);
        if (!e->is_flexible)
                return;

        byte_writer_uleb(&e->out, n_tags);
        for (const struct kafka_field *f = schema->fields; n_tags > 0 && f->type != KAFKA_END; f++)
                if (has_tag(e, f, from))
                        encode_tag(e, f, from);
}

static void encoder_done(struct encoder *e) {
        byte_writer_done(&e->out);
        mem_free(e->splices);
}

static int encoder_finish(struct encoder *e, struct kafka_message *ret) {
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        struct kafka_message m = {
                .n_bytes = e->out.size + e->records_bytes,
                .records_bytes = e->records_bytes,
                .has_error = e->has_error,
        };
        size_t from = 0;

        if (e->out.failed)
                return byte_writer_result(&e->out);
        if (m.n_bytes > INT32_MAX)
                return -EMSGSIZE;
        b = buf_new(e->out.size);
        m.slices = b ? new (struct slice, e->n_slices + e->n_splices + 1) : NULL;
        if (!m.slices)
                return -ENOMEM;

        memcpy(b->data, e->out.data, e->out.size);
        be32_store(b->data, (uint32_t) (m.n_bytes - 4));
        for (size_t i = 0; i < e->n_splices; i++) {
                const struct splice *s = e->splices + i;

                m.slices[m.n_slices++] = slice_of(b, b->data + from, s->position - from);
                for (size_t k = 0; k < s->records.n; k++)
                        if (s->records.slices[k].size > 0)
                                m.slices[m.n_slices++] = slice_ref(s->records.slices[k]);
                from = s->position;
        }
        if (from < e->out.size)
                m.slices[m.n_slices++] = slice_of(b, b->data + from, e->out.size - from);
        *ret = m;
        return 0;
}

int kafka_encode_request(const struct kafka_wire *wire,
                         const struct kafka_header *header,
                         const void *body,
                         struct kafka_message *ret) {
        _cleanup_(encoder_done) struct encoder e = { .version = header->version };

        byte_writer_init(&e.out, ENCODED_BYTES_MAX);
        write_integer(&e, 0, 4);
        write_integer(&e, wire->key, 2);
        write_integer(&e, header->version, 2);
        write_integer(&e, header->correlation, 4);
        encode_value(&e, &(const struct kafka_field){ .type = KAFKA_STRING }, &header->client_id);
        e.is_flexible = header->version >= wire->flexible_since;
        if (e.is_flexible)
                byte_writer_u8(&e.out, 0);
        encode_struct(&e, wire->request(), body);
        return encoder_finish(&e, ret);
}

int kafka_encode_response(const struct kafka_wire *wire,
                          const struct kafka_header *header,
                          const void *body,
                          struct kafka_message *ret) {
        _cleanup_(encoder_done) struct encoder e = {
                .version = header->version,
                .is_flexible = header->version >= wire->flexible_since,
                .throttle_ms = header->throttle_ms,
        };

        byte_writer_init(&e.out, ENCODED_BYTES_MAX);
        write_integer(&e, 0, 4);
        write_integer(&e, header->correlation, 4);
        /* A client reads this header before it knows which versions the broker has. */
        if (e.is_flexible && wire->key != KAFKA_KEY_API_VERSIONS)
                byte_writer_u8(&e.out, 0);
        encode_struct(&e, wire->response(), body);
        return encoder_finish(&e, ret);
}

void kafka_message_done(struct kafka_message *m) {
        for (size_t i = 0; i < m->n_slices; i++)
                slice_done(m->slices + i);
        mem_free(m->slices);
        *m = (struct kafka_message){};
}
