/* SPDX-License-Identifier: Apache-2.0 */

/*
 * protobuf-c between two fences. Before it, a walk over the bytes by the descriptor, which refuses
 * what protobuf-c would take silently (a NUL in a string, and what is behind it is gone). Around
 * it, an allocator that counts.
 *
 * I1: an unpacked message has cost at most MESSAGE_COST_MAX bytes for each byte of it, and a
 * constant. I2: a string field holds all bytes that were sent for it.
 */

#include "proto/message.h"

#include "base/alloc.h"
#include "proto/frame.h"

/* An empty message takes two bytes to send and a struct and a pointer to hold; what peers send in
 * earnest stays far below. */
#define MESSAGE_COST_MAX 64u
#define MESSAGE_COST_BASE 65536u
#define ALLOCATION_OVERHEAD 16u

#define NESTED_MAX 8u

struct arena {
        size_t left_bytes;
        bool no_memory;
};

static void *arena_alloc(void *data, size_t n) {
        struct arena *a = data;
        size_t cost;
        void *p;

        if (__builtin_add_overflow(n, ALLOCATION_OVERHEAD, &cost) || cost > a->left_bytes) /* I1 */
                return NULL;

        p = mem_alloc(n > 0 ? n : 1);
        if (!p) {
                a->no_memory = true;
                return NULL;
        }

        a->left_bytes -= cost;
        return p;
}

static void arena_free(void *data, void *p) {
        (void) data;
        mem_free(p);
}

/* protobuf's varints may be longer than need be, so byte_reader_uleb() is too strict. */
static uint64_t varint_read(struct byte_reader *r) {
        uint64_t v = 0;

        for (unsigned shift = 0; shift < 70; shift += 7) {
                uint8_t b = byte_reader_u8(r);

                if (shift < 64)
                        v |= (uint64_t) (b & 0x7f) << shift;
                if (b < 0x80)
                        return v;
        }

        r->failed = true;
        return 0;
}

static bool message_is_sound(const ProtobufCMessageDescriptor *d,
                             const uint8_t *p,
                             size_t n,
                             unsigned depth,
                             size_t *n_fields) {
        struct byte_reader r;

        if (depth > NESTED_MAX)
                return false;

        byte_reader_init(&r, p, n);
        while (byte_reader_left(&r) > 0) {
                const ProtobufCFieldDescriptor *f;
                uint64_t tag, length;
                const uint8_t *q;

                (*n_fields)++;
                tag = varint_read(&r);
                if (r.failed || tag >> 3 == 0 || tag >> 3 > INT32_MAX)
                        return false;

                switch (tag & 7) {
                case PROTOBUF_C_WIRE_TYPE_VARINT:
                        (void) varint_read(&r);
                        break;
                case PROTOBUF_C_WIRE_TYPE_64BIT:
                        (void) byte_reader_take(&r, 8);
                        break;
                case PROTOBUF_C_WIRE_TYPE_32BIT:
                        (void) byte_reader_take(&r, 4);
                        break;
                case PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED:
                        length = varint_read(&r);
                        if (length > byte_reader_left(&r))
                                return false;
                        q = byte_reader_take(&r, (size_t) length);
                        f = protobuf_c_message_descriptor_get_field(d, (unsigned) (tag >> 3));
                        if (!q || !f)
                                break;
                        if (f->type == PROTOBUF_C_TYPE_STRING &&
                            memchr(q, 0, (size_t) length)) /* I2 */
                                return false;
                        if (f->type == PROTOBUF_C_TYPE_MESSAGE &&
                            !message_is_sound(
                                    f->descriptor, q, (size_t) length, depth + 1, n_fields))
                                return false;
                        break;
                default:
                        return false;
                }
        }

        return byte_reader_result(&r) == 0;
}

/* ---- Repeated messages ---- */

/* Producers send the same header with each request, and all responses of a group commit are the same. protobuf-c visits
 * every field of such a message several times, so each thread remembers the last one of a few types in both forms. That
 * is possible only for a flat message, which points to no other memory. */
struct memo {
        const ProtobufCMessageDescriptor *descriptor;
        bool is_unpacked; /* unpack() has filled it in, and not message_pack() */
        uint8_t n_bytes, bytes[30];
        uint64_t message[24];
        uint64_t mask[24]; /* hides the padding between the fields, whose value is undefined */
};

static thread_local struct {
        struct memo all[8];
        unsigned next;
} memos;

static bool is_flat(const ProtobufCMessage *m) {
        const ProtobufCMessageDescriptor *d = m->descriptor;

        for (const ProtobufCFieldDescriptor *f = d->fields; f < d->fields + d->n_fields; f++) {
                const void *member = (const uint8_t *) m + f->offset;
                const ProtobufCBinaryData *bytes = member;
                const void *const *pointer = member;

                if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)
                        return false;
                if (f->label == PROTOBUF_C_LABEL_REPEATED || f->type == PROTOBUF_C_TYPE_MESSAGE
                            ? *pointer != nullptr
                    : f->type == PROTOBUF_C_TYPE_STRING
                            ? *pointer != f->default_value
                            : f->type == PROTOBUF_C_TYPE_BYTES && bytes->data)
                        return false;
        }
        return m->n_unknown_fields == 0 && !m->unknown_fields;
}

static struct memo *memo_find(const ProtobufCMessageDescriptor *d, bool is_unpacked) {
        for (struct memo *m = memos.all; m < memos.all + ELEMENTSOF(memos.all); m++)
                if (m->descriptor == d && m->is_unpacked == is_unpacked)
                        return m;
        return nullptr;
}

static const struct memo *memo_of(const ProtobufCMessage *message, bool is_unpacked) {
        const struct memo *m = memo_find(message->descriptor, is_unpacked);
        uint64_t difference = 0, word;

        if (!m)
                return nullptr;
        for (size_t i = 0; i < m->descriptor->sizeof_message / sizeof(word); i++) {
                memcpy(&word, (const uint8_t *) message + i * sizeof(word), sizeof(word));
                difference |= (word ^ m->message[i]) & m->mask[i];
        }
        return difference == 0 ? m : nullptr;
}

static size_t member_bytes(const ProtobufCFieldDescriptor *f) {
        switch (f->label == PROTOBUF_C_LABEL_REPEATED ? PROTOBUF_C_TYPE_MESSAGE : f->type) {
        case PROTOBUF_C_TYPE_BYTES:
                return sizeof(ProtobufCBinaryData);
        case PROTOBUF_C_TYPE_STRING:
        case PROTOBUF_C_TYPE_MESSAGE:
                return sizeof(void *);
        case PROTOBUF_C_TYPE_INT64:
        case PROTOBUF_C_TYPE_SINT64:
        case PROTOBUF_C_TYPE_UINT64:
        case PROTOBUF_C_TYPE_FIXED64:
        case PROTOBUF_C_TYPE_SFIXED64:
        case PROTOBUF_C_TYPE_DOUBLE:
                return sizeof(uint64_t);
        default:
                return sizeof(uint32_t);
        }
}

/* Replaces the oldest memo. */
static struct memo *memo_new(const ProtobufCMessageDescriptor *d, bool is_unpacked) {
        struct memo *m = memos.all + memos.next++ % ELEMENTSOF(memos.all);
        uint8_t *mask = (uint8_t *) m->mask;

        *m = (struct memo){ .descriptor = d, .is_unpacked = is_unpacked };
        memset(mask + offsetof(ProtobufCMessage, n_unknown_fields), 0xff, sizeof(unsigned));
        for (const ProtobufCFieldDescriptor *f = d->fields; f < d->fields + d->n_fields; f++) {
                memset(mask + f->offset, 0xff, member_bytes(f));
                if (f->quantifier_offset != 0)
                        memset(mask + f->quantifier_offset,
                               0xff,
                               f->label == PROTOBUF_C_LABEL_REPEATED ? sizeof(size_t)
                                                                     : sizeof(protobuf_c_boolean));
        }
        return m;
}

static void
memo_store(const ProtobufCMessage *message, bool is_unpacked, const uint8_t *bytes, size_t n) {
        const ProtobufCMessageDescriptor *d = message->descriptor;
        struct memo *m;

        if (n > sizeof(m->bytes) || d->sizeof_message > sizeof(m->message) || !is_flat(message))
                return;
        m = memo_find(d, is_unpacked) ?: memo_new(d, is_unpacked);
        m->n_bytes = (uint8_t) n;
        if (n > 0)
                memcpy(m->bytes, bytes, n);
        memcpy(m->message, message, d->sizeof_message);
}

/* ---- Conversion ---- */

static int unpack(const ProtobufCMessageDescriptor *descriptor,
                  struct slice header,
                  size_t fields_max,
                  void **ret) {
        size_t n_fields = 0;
        struct arena arena = { 0 };
        ProtobufCAllocator allocator = {
                .alloc = arena_alloc,
                .free = arena_free,
                .allocator_data = &arena,
        };
        const struct memo *memo = memo_find(descriptor, /* is_unpacked= */ true);
        ProtobufCMessage *m;

        assert(descriptor);
        assert(ret);

        if (memo && memo->n_bytes == header.size &&
            (header.size == 0 || memcmp(memo->bytes, header.data, header.size) == 0)) {
                m = mem_dup(memo->message, descriptor->sizeof_message);
                if (!m)
                        return -ENOMEM;
                *ret = m;
                return 0;
        }
        if (header.size > FRAME_HEADER_BYTES_MAX ||
            !message_is_sound(descriptor, header.data, header.size, /* depth= */ 0, &n_fields))
                return -EBADMSG;
        if (n_fields > fields_max)
                return -E2BIG;

        arena.left_bytes = MESSAGE_COST_BASE + MESSAGE_COST_MAX * header.size;
        m = protobuf_c_message_unpack(descriptor,
                                      &allocator,
                                      header.size,
                                      header.size > 0 ? header.data : (const uint8_t *) "");
        if (!m)
                return arena.no_memory ? -ENOMEM : -EBADMSG;

        memo_store(m, /* is_unpacked= */ true, header.data, header.size);
        *ret = m;
        return 0;
}

int message_unpack(const ProtobufCMessageDescriptor *descriptor, struct slice header, void **ret) {
        return unpack(descriptor, header, SIZE_MAX, ret);
}

int message_unpack_request(const ProtobufCMessageDescriptor *descriptor,
                           struct slice header,
                           void **ret) {
        return unpack(descriptor, header, REQUEST_FIELDS_MAX, ret);
}

void *message_free(void *message) {
        ProtobufCAllocator allocator = { .alloc = arena_alloc, .free = arena_free };

        if (!message || memo_of(message, /* is_unpacked= */ true))
                return mem_free(message);
        protobuf_c_message_free_unpacked(message, &allocator);
        return NULL;
}

int message_pack(const void *message, struct byte_writer *w) {
        const struct memo *memo;
        size_t n, n_packed;
        uint8_t *p;

        assert(message);
        assert(w);

        memo = memo_of(message, /* is_unpacked= */ false);
        n = memo ? memo->n_bytes : protobuf_c_message_get_packed_size(message);
        if (n > FRAME_HEADER_BYTES_MAX)
                return -EMSGSIZE;
        if (n == 0)
                return byte_writer_result(w);

        p = byte_writer_put(w, n);
        if (!p)
                return byte_writer_result(w);
        if (memo) {
                memcpy(p, memo->bytes, n);
                return 0;
        }

        n_packed = protobuf_c_message_pack(message, p);
        assert(n_packed == n);
        memo_store(message, /* is_unpacked= */ false, p, n);
        return 0;
}
