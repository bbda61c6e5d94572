/* SPDX-License-Identifier: Apache-2.0 */
#include "batch/envelope.h"

#include <string.h>

#include "base/crc32c.h"
#include "batch/builder.h"

int envelope_pack(const char *group, struct slice inner, int64_t timestamp_ms, struct slice *ret) {
        const struct record_header header = {
                .key = (const uint8_t *) "group",
                .key_size = strlen("group"),
                .value = (const uint8_t *) group,
                .value_size = strlen(group),
        };
        struct batch_header *h;
        struct builder b;
        int r;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        r = builder_append(&b,
                           ENVELOPE_KEY,
                           ENVELOPE_KEY_BYTES,
                           inner.data,
                           inner.size,
                           &header,
                           1,
                           timestamp_ms);
        if (r >= 0)
                r = builder_seal(&b, &SEAL_INIT, ret);
        builder_done(&b);
        if (r < 0)
                return r;

        h = (struct batch_header *) ret->data;
        h->attributes = be16_of(BATCH_CONTROL);
        h->crc = be32_of(crc32c(0, ret->data + BATCH_CHECKED_FROM, ret->size - BATCH_CHECKED_FROM));
        return 0;
}

static bool parse_record(const struct batch_view *v, struct envelope *ret) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        struct header_iterator headers;
        struct record_header header;
        struct record record;

        if (batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX) < 0 ||
            batch_iterator_next(&it, &record) <= 0 || record.key_size != ENVELOPE_KEY_BYTES ||
            memcmp(record.key, ENVELOPE_KEY, ENVELOPE_KEY_BYTES) != 0 || !record.value)
                return false;
        header_iterator_init(&headers, &record);
        if (!header_iterator_next(&headers, &header) || !header.value)
                return false;

        *ret = (struct envelope){
                .group = (const char *) header.value,
                .group_size = header.value_size,
        };
        if (batch_view_init(record.value, record.value_size, &ret->inner) != 0 ||
            ret->inner.last_offset_delta != 0 || batch_verify(&ret->inner) < 0)
                return false;
        ret->inner.base_offset = v->base_offset;
        ret->inner.leader_epoch = v->leader_epoch;
        return true;
}

bool envelope_parse(struct slice batch, struct envelope *ret) {
        struct batch_view v;

        return batch.size > BATCH_HEADER_BYTES &&
               (be16_get(((const struct batch_header *) batch.data)->attributes) &
                (BATCH_CONTROL | BATCH_TRANSACTIONAL | BATCH_CODEC_MASK)) == BATCH_CONTROL &&
               batch_view_init(batch.data, batch.size, &v) == 0 && v.last_offset_delta == 0 &&
               v.n_records == 1 && parse_record(&v, ret);
}

bool envelope_is_for(const struct envelope *e, const char *group) {
        return e->group_size == strlen(group) && memcmp(e->group, group, e->group_size) == 0;
}

int envelope_open(const struct envelope *e, struct slice *ret) {
        struct buf *b = buf_new(e->inner.size);

        if (!b)
                return -ENOMEM;
        memcpy(b->data, e->inner.data, e->inner.size);
        batch_assign(b->data, e->inner.base_offset, e->inner.leader_epoch);
        *ret = slice_of(b, b->data, e->inner.size);
        buf_unref(b);
        return 0;
}
