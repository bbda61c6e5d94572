/* SPDX-License-Identifier: Apache-2.0 */
/* Divides requests by their rows, and merges the responses. The invariants are those of relay.h. */
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/front/relay-internal.h"
#include "drmqd/core/node/route.h"
#include "proto/table.h"

static size_t produce_bytes(const uint8_t *row, _unused_ struct slice rest) {
        return le32_get(((const struct produce_slice *) row)->batch_bytes);
}

static size_t mirror_bytes(const uint8_t *row, _unused_ struct slice rest) {
        return le32_get(((const struct mirror_slice *) row)->batch_bytes);
}

/* Returns the size of the next @n_blobs blobs, and of a number before them if there is one. */
static size_t blob_bytes(struct slice rest, bool has_number, unsigned n_blobs) {
        struct byte_reader b;
        size_t size;

        byte_reader_init(&b, rest.data, rest.size);
        if (has_number)
                (void) byte_reader_uleb(&b);
        for (unsigned i = 0; i < n_blobs; i++)
                (void) byte_reader_blob(&b, &size);
        return b.failed ? SIZE_MAX : rest.size - byte_reader_left(&b);
}

static size_t progress_bytes(_unused_ const uint8_t *row, struct slice rest) {
        return rest.size > 0 ? blob_bytes(rest, /* has_number= */ false, 1) : 0;
}

static size_t result_bytes(_unused_ const uint8_t *row, struct slice rest) {
        return blob_bytes(rest, /* has_number= */ true, 1);
}

static size_t step_bytes(_unused_ const uint8_t *row, struct slice rest) {
        return blob_bytes(rest, /* has_number= */ true, 2);
}

#define RULE_NO_RELAY .rows = NULL
#define RULE_RELAY(...) __VA_ARGS__
#define SETTLES .row_bytes = sizeof(struct settle_row), .result_bytes = sizeof(struct settle_result)
#define BATCHES .row_bytes = sizeof(struct produce_slice), .body_bytes = produce_bytes

static const struct relay_type types[_FRAME_TYPE_MAX] = {
#define CLIENT_REQUEST(number, type, name, q, a, handler, permission, relay, ...)                  \
        [type] = { .request = &drmq__proto__##q##_request__descriptor, RULE_##relay },
#define PEER_REQUEST(...)
#define OTHER_FRAME(...)
#include "proto/requests.def"
};

const struct relay_type *relay_type_find(uint16_t type) {
        return type < _FRAME_TYPE_MAX && (types[type].rows || types[type].row_bytes > 0)
                       ? types + type
                       : NULL;
}

/* ---- Fields. The repeated ones here hold 64-bit numbers or pointers. ---- */

#define MEMBER(type, message, offset) (*(type *) ((uint8_t *) (message) + (offset)))
#define COUNT(message, f) MEMBER(size_t, message, (f)->quantifier_offset)
#define ARRAY(message, f) MEMBER(uint8_t *, message, (f)->offset)

static const ProtobufCFieldDescriptor *find_field(const ProtobufCMessageDescriptor *d,
                                                  const char *name) {
        for (unsigned i = 0; name && i < d->n_fields; i++)
                if (streq(d->fields[i].name, name))
                        return d->fields + i;
        return NULL;
}

static size_t element_bytes(const ProtobufCFieldDescriptor *f) {
        return f->type == PROTOBUF_C_TYPE_UINT64 ? sizeof(uint64_t) : sizeof(void *);
}

static void add_element(struct byte_writer *w,
                        const void *message,
                        const ProtobufCFieldDescriptor *f,
                        size_t i) {
        byte_writer_bytes(w, ARRAY(message, f) + i * element_bytes(f), element_bytes(f));
}

static void
set_elements(void *message, const ProtobufCFieldDescriptor *f, const struct byte_writer *w) {
        ARRAY(message, f) = w->data;
        COUNT(message, f) = w->size / element_bytes(f);
}

/* ---- Requests ---- */

static size_t count_rows(const void *message, const ProtobufCFieldDescriptor *f) {
        return f->label == PROTOBUF_C_LABEL_REPEATED ? COUNT(message, f) : 1;
}

static uint64_t partition_of_row(const void *message, const ProtobufCFieldDescriptor *f, size_t i) {
        if (f->label != PROTOBUF_C_LABEL_REPEATED)
                return MEMBER(uint64_t, message, f->offset);
        if (f->type == PROTOBUF_C_TYPE_UINT64)
                return ((const uint64_t *) ARRAY(message, f))[i];
        return MEMBER(uint64_t,
                      ((void **) ARRAY(message, f))[i],
                      find_field(f->descriptor, "partition_id")->offset);
}

bool relay_partition_at(uint16_t type, const void *message, size_t i, uint64_t *ret) {
        const ProtobufCFieldDescriptor *f = find_field(types[type].request, types[type].rows);

        assert(f);

        if (i >= count_rows(message, f))
                return false;
        *ret = partition_of_row(message, f, i);
        return true;
}

/* Returns 0 if the request names no partition. */
static uint64_t first_partition(const Drmq__Proto__LocateRequest *q) {
        const struct relay_type *t =
                q->type <= UINT16_MAX ? relay_type_find((uint16_t) q->type) : NULL;
        const ProtobufCFieldDescriptor *f = t ? find_field(t->request, t->rows) : NULL;
        _cleanup_(message_freep) void *message = NULL;
        const Drmq__Proto__ProduceKey *key;

        if (!t ||
            message_unpack_request(t->request,
                                   (struct slice){ .data = q->header.data, .size = q->header.len },
                                   &message) < 0)
                return 0;
        if (f)
                return count_rows(message, f) > 0 ? partition_of_row(message, f, 0) : 0;
        key = q->type == FRAME_PRODUCE_ONCE ? ((const Drmq__Proto__ProduceRequest *) message)->once
                                            : NULL;
        return q->partition_id == 0 && key ? key->topic_id : q->partition_id;
}

void handle_locate(struct request *r) {
        Drmq__Proto__LocateResponse response = DRMQ__PROTO__LOCATE_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__LocateRequest *q = NULL;

        if (!request_unpack(r, &drmq__proto__locate_request__descriptor, (void **) &q))
                return;
        response.shard = broker_shard_number(r->broker, first_partition(q));
        request_answer(r, &response, NULL, 0, NULL, 0);
}

int relay_read_rows(struct relay *x) {
        const struct relay_type *t = x->type;
        const struct frame *frame = &x->request->frame;
        const ProtobufCFieldDescriptor *f = find_field(t->request, t->rows),
                                       *more = find_field(t->request, t->more_rows);
        struct slice rest = frame->body;

        x->n_rows = f ? count_rows(x->message, f) : frame->table.size / t->row_bytes;
        if (frame->table.size != x->n_rows * t->row_bytes ||
            (more && COUNT(x->message, more) != 0 && COUNT(x->message, more) != x->n_rows))
                return -EBADMSG;
        x->ids = new (uint64_t, x->n_rows + 1);
        if (!x->ids)
                return -ENOMEM;

        for (size_t i = 0; f && i < x->n_rows; i++)
                x->ids[i] = partition_of_row(x->message, f, i);
        for (size_t i = 0; !f && i < x->n_rows; i++) {
                const uint8_t *row = frame->table.data + i * t->row_bytes;
                const size_t n = t->body_bytes ? t->body_bytes(row, rest) : 0;

                if (n > rest.size)
                        return -EBADMSG;
                if (n > 0)
                        rest = (struct slice){ .data = rest.data + n, .size = rest.size - n };
                x->ids[i] = le64_get(*(const le64_t *) row);
        }
        return rest.size == 0 || t->flags & RELAY_ONE_BODY ? 0 : -EBADMSG;
}

static bool has_row(const struct relay_part *p, size_t i) {
        return p->relay->n_parts == 1 || p->relay->parts + p->relay->part_of[i] == p;
}

void relay_pack_part(const struct relay_part *p,
                     const void *message,
                     struct byte_writer w[static 3]) {
        const struct relay *x = p->relay;
        const struct relay_type *t = x->type;
        const char *const names[] = { t->rows, t->more_rows };
        _cleanup_(mem_freep) void *copy = mem_dup(message, t->request->sizeof_message);
        struct slice rest = x->request->frame.body;
        struct byte_writer lists[2] = {};

        for (size_t k = 0; copy && x->n_parts > 1 && k < 2 && names[k]; k++) {
                const ProtobufCFieldDescriptor *f = find_field(t->request, names[k]);

                for (size_t i = 0; i < COUNT(message, f); i++)
                        if (has_row(p, i))
                                add_element(lists + k, message, f, i);
                set_elements(copy, f, lists + k);
        }
        if (!copy || lists[0].failed || lists[1].failed || message_pack(copy, w) < 0)
                w->failed = true;
        byte_writer_done(lists);
        byte_writer_done(lists + 1);

        if (t->flags & RELAY_ONE_BODY && rest.size > 0)
                byte_writer_bytes(w + 2, rest.data, rest.size);
        for (size_t i = 0; t->row_bytes > 0 && i < x->n_rows; i++) {
                const uint8_t *row = x->request->frame.table.data + i * t->row_bytes;
                const size_t n = t->body_bytes ? t->body_bytes(row, rest) : 0;

                if (has_row(p, i))
                        byte_writer_bytes(w + 1, row, t->row_bytes);
                if (has_row(p, i) && n > 0)
                        byte_writer_bytes(w + 2, rest.data, n);
                if (n > 0)
                        rest = (struct slice){ .data = rest.data + n, .size = rest.size - n };
        }
}

/* ---- Responses ---- */

/* Gives a part that has failed as a whole a response with that error for each of its rows (I4). */
static void spread_error(struct relay_part *p) {
        _cleanup_(byte_writer_done) struct byte_writer header = {}, table = {};
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        const struct relay *x = p->relay;
        Drmq__Proto__Error error;

        error_init(&error,
                   x->request->broker,
                   p->error,
                   p->failure ? p->failure->error->text : drmq_error_text(p->error));
        for (size_t i = 0; i < x->n_rows; i++) {
                Drmq__Proto__FetchPartition plain = DRMQ__PROTO__FETCH_PARTITION__INIT,
                                            *plains = &plain;
                Drmq__Proto__GroupFetchPartition shared = DRMQ__PROTO__GROUP_FETCH_PARTITION__INIT,
                                                 *shareds = &shared;
                Drmq__Proto__FetchResponse fetch = DRMQ__PROTO__FETCH_RESPONSE__INIT;
                Drmq__Proto__GroupFetchResponse group = DRMQ__PROTO__GROUP_FETCH_RESPONSE__INIT;
                const struct produce_result result = { .partition_id = le64_of(x->ids[i]),
                                                       .error = le32_of(p->error) };

                if (!has_row(p, i))
                        continue;
                plain.partition_id = shared.partition_id = x->ids[i];
                plain.error = shared.error = &error;
                fetch.partition = &plains;
                group.partition = &shareds;
                fetch.n_partition = group.n_partition = 1;
                /* Concatenating packed messages merges their repeated fields. */
                if (x->request->type == FRAME_PRODUCE)
                        byte_writer_bytes(&table, &result, sizeof(result));
                else if (message_pack(x->request->type == FRAME_FETCH ? (void *) &fetch : &group,
                                      &header) < 0)
                        return;
        }
        b = table.failed ? NULL : buf_new(table.size + 1);
        if (!b || p->response ||
            message_unpack(response_descriptor(x->request->type),
                           (struct slice){ .data = header.data, .size = header.size },
                           &p->response) < 0)
                return;
        slice_done(&p->table);
        if (table.size > 0)
                p->table = slice_of(b, memcpy(b->data, table.data, table.size), table.size);
        p->error = DRMQ_ERROR_NONE;
}

/* How many elements of the response's field @f belong to row @i. SIZE_MAX: they are in no order. */
static size_t elements_of_row(const struct relay *x, const ProtobufCFieldDescriptor *f, size_t i) {
        if (x->request->type == FRAME_MIRROR_SYNC && streq(f->name, "result"))
                return ((const Drmq__Proto__MirrorSyncRequest *) x->message)->partition[i]->n_group;
        return streq(f->name, x->type->results ?: "") ? 1 : SIZE_MAX;
}

/* Elements that belong to rows keep their order. If a part has left some out, the list ends there. */
static void merge_list(const struct relay *x,
                       const ProtobufCFieldDescriptor *f,
                       size_t *used,
                       struct byte_writer *w) {
        if (elements_of_row(x, f, 0) == SIZE_MAX) {
                for (const struct relay_part *p = x->parts; p < x->parts + x->n_parts; p++)
                        for (size_t i = 0; i < COUNT(p->response, f); i++)
                                add_element(w, p->response, f, i);
                return;
        }
        memset(used, 0, x->n_parts * sizeof(*used));
        for (size_t i = 0; i < x->n_rows; i++)
                for (size_t n = elements_of_row(x, f, i), k = x->part_of[i]; n > 0; n--) {
                        if (used[k] == COUNT(x->parts[k].response, f))
                                return;
                        add_element(w, x->parts[k].response, f, used[k]++);
                }
}

/* Counts are added up, and a flag is set if any part has set it. */
static void merge_scalar(const struct relay *x, const ProtobufCFieldDescriptor *f, void *merged) {
        for (const struct relay_part *p = x->parts + 1; p < x->parts + x->n_parts; p++)
                if (f->type == PROTOBUF_C_TYPE_UINT64)
                        MEMBER(uint64_t, merged, f->offset) +=
                                MEMBER(uint64_t, p->response, f->offset);
                else if (f->type == PROTOBUF_C_TYPE_BOOL)
                        MEMBER(protobuf_c_boolean, merged, f->offset) |=
                                MEMBER(protobuf_c_boolean, p->response, f->offset);
                else if (f->type == PROTOBUF_C_TYPE_MESSAGE && !MEMBER(void *, merged, f->offset))
                        MEMBER(void *, merged, f->offset) = MEMBER(void *, p->response, f->offset);
}

static void merge_table(const struct relay *x, size_t *used, struct byte_writer *w) {
        const size_t size = x->type->result_bytes;

        for (size_t k = 0; k < x->n_parts; k++) {
                used[k] = 0;
                if (size == 0 && x->parts[k].table.size > 0)
                        byte_writer_bytes(w, x->parts[k].table.data, x->parts[k].table.size);
        }
        for (size_t i = 0; size > 0 && i < x->n_rows; i++) {
                const struct slice table = x->parts[x->part_of[i]].table;
                size_t *at = used + x->part_of[i];

                w->failed |= *at + size > table.size;
                if (!w->failed)
                        byte_writer_bytes(w, table.data + *at, size);
                *at += size;
        }
}

static int key_compare(const void *a, const void *b) {
        const struct mirror_key *x = a, *y = b;

        return CMP(le64_get(x->time_ms), le64_get(y->time_ms)) ?: memcmp(x, y, sizeof(*x));
}

/* A mirror has one cursor for the keys of all parts, so they are sorted by time, and end where a part has more. */
static void
merge_keys(const struct relay *x, Drmq__Proto__MirrorReadResponse *merged, struct byte_writer *w) {
        uint64_t last_ms = UINT64_MAX;
        struct mirror_key *keys;
        size_t n;

        for (const struct relay_part *p = x->parts; p < x->parts + x->n_parts; p++) {
                const Drmq__Proto__MirrorReadResponse *m = p->response;

                n = m->keys.len / sizeof(*keys);
                if (n > 0)
                        byte_writer_bytes(w, m->keys.data, n * sizeof(*keys));
                if (n > 0 && m->has_more_keys)
                        last_ms = MIN(
                                last_ms,
                                le64_get(
                                        ((const struct mirror_key *) m->keys.data)[n - 1].time_ms));
        }
        keys = (void *) w->data;
        n = w->size / sizeof(*keys);
        if (n > 0)
                qsort(keys, n, sizeof(*keys), key_compare);
        while (n > 0 && le64_get(keys[n - 1].time_ms) > last_ms)
                n--;
        merged->keys = (ProtobufCBinaryData){ .data = w->data, .len = n * sizeof(*keys) };
}

static void answer_merged(struct relay *x) {
        const ProtobufCMessageDescriptor *d = response_descriptor(x->request->type);
        _cleanup_(mem_freep) struct byte_writer *lists = new0(struct byte_writer, d->n_fields);
        _cleanup_(mem_freep) void *merged = mem_dup(x->parts->response, d->sizeof_message);
        _cleanup_(mem_freep) size_t *used = new (size_t, x->n_parts);
        _cleanup_(byte_writer_done) struct byte_writer table = {}, body = {}, keys = {};
        bool has_failed = !lists || !merged || !used;

        for (unsigned i = 0; !has_failed && i < d->n_fields; i++)
                if (d->fields[i].label == PROTOBUF_C_LABEL_REPEATED) {
                        merge_list(x, d->fields + i, used, lists + i);
                        set_elements(merged, d->fields + i, lists + i);
                        has_failed = lists[i].failed;
                } else
                        merge_scalar(x, d->fields + i, merged);
        if (!has_failed)
                merge_table(x, used, &table);
        if (!has_failed && x->request->type == FRAME_MIRROR_READ)
                merge_keys(x, merged, &keys);
        if (!has_failed &&
            x->request->type == FRAME_PRODUCE) /* they name rows of a part; only Kafka needs them */
                ((Drmq__Proto__ProduceResponse *) merged)->bad_records.len = 0;
        for (const struct relay_part *p = x->parts; p < x->parts + x->n_parts; p++)
                if (p->n_body > 0)
                        byte_writer_bytes(&body, p->body, p->n_body * sizeof(*p->body));

        if (has_failed || table.failed || body.failed || keys.failed)
                relay_fail_no_memory(x);
        else
                relay_answer(x,
                             merged,
                             (struct slice){ .data = table.data, .size = table.size },
                             (const void *) body.data,
                             body.size / sizeof(struct slice));
        for (unsigned i = 0; lists && i < d->n_fields; i++)
                byte_writer_done(lists + i);
}

void relay_merge(struct relay *x) {
        const bool has_row_errors =
                x->request->type == FRAME_PRODUCE || x->type->flags & RELAY_POLLS;

        for (struct relay_part *p = x->parts; p < x->parts + x->n_parts; p++) {
                if (p->error != DRMQ_ERROR_NONE && has_row_errors && x->n_parts > 1)
                        spread_error(p);
                if (p->error != DRMQ_ERROR_NONE) {
                        relay_fail(x, p); /* the other requests can be repeated */
                        return;
                }
        }
        if (x->n_parts == 1)
                relay_answer(
                        x, x->parts->response, x->parts->table, x->parts->body, x->parts->n_body);
        else
                answer_merged(x);
}
