/* SPDX-License-Identifier: Apache-2.0 */
#include "batch/filter.h"

#include "base/crc32c.h"

static int
open_batch(struct batch_iterator *it, const struct batch_view *v, struct codec_context *context) {
        const int r = batch_iterator_init(it, v, context, BATCH_UNPACKED_BYTES_MAX);

        return r >= 0 || r == -ENOMEM ? r : -EBADMSG;
}

int batch_iterator_init_checked(struct batch_iterator *it,
                                const struct batch_view *v,
                                struct codec_context *context) {
        struct batch_iterator copy;
        struct record record;
        int r;

        r = open_batch(it, v, context);
        if (r < 0)
                return r;

        copy = *it;
        do
                r = batch_iterator_next(&copy, &record);
        while (r > 0);
        if (r < 0)
                batch_iterator_done(it);
        return r;
}

/* Completes the @size bytes of @plain, whose header is @h except for length, codec and checksum. */
static int seal(struct batch_header *h,
                struct buf *plain,
                size_t size,
                struct codec_context *context,
                struct slice *ret) {
        _cleanup_(buf_unrefp) struct buf *compressed = NULL;
        const uint16_t attributes = be16_get(h->attributes);
        const enum codec codec = (enum codec)(attributes & BATCH_CODEC_MASK);
        struct buf *buf = plain;
        size_t n = SIZE_MAX;

        if (codec != CODEC_NONE) {
                const int r = codec_compress(context,
                                             codec,
                                             CODEC_LEVEL_DEFAULT,
                                             plain->data + BATCH_HEADER_BYTES,
                                             size - BATCH_HEADER_BYTES,
                                             BATCH_HEADER_BYTES,
                                             &compressed,
                                             &n);

                if (r < 0)
                        return r;
        }
        if (compressed && n <= size - BATCH_HEADER_BYTES) {
                buf = compressed;
                size = BATCH_HEADER_BYTES + n;
        } else
                h->attributes = be16_of((uint16_t) (attributes - codec));

        h->length = be32_of((uint32_t) (size - BATCH_LENGTH_FROM));
        memcpy(buf->data, h, sizeof(*h));
        be32_store(buf->data + offsetof(struct batch_header, crc),
                   crc32c(0, buf->data + BATCH_CHECKED_FROM, size - BATCH_CHECKED_FROM));
        *ret = slice_of(buf, buf->data, size);
        return 1;
}

int batch_filter(const struct batch_view *v,
                 struct codec_context *context,
                 const struct batch_selector *selector,
                 struct slice *ret) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        _cleanup_(buf_unrefp) struct buf *plain = NULL;
        size_t size = BATCH_HEADER_BYTES;
        int64_t max_ms = INT64_MIN;
        struct batch_header h;
        struct record record;
        int32_t n = 0;
        int r;

        r = open_batch(&it, v, context);
        if (r < 0)
                return r;
        plain = buf_new(BATCH_HEADER_BYTES + (size_t) (it.end - it.p));
        if (!plain)
                return -ENOMEM;

        if (selector->prepare)
                selector->prepare(selector->userdata, &it);
        for (const uint8_t *p = it.p; (r = batch_iterator_next(&it, &record)) > 0; p = it.p)
                if (selector->keeps(selector->userdata, &record)) {
                        memcpy(plain->data + size, p, (size_t) (it.p - p));
                        size += (size_t) (it.p - p);
                        max_ms = MAX(max_ms, record.timestamp_ms);
                        n++;
                }
        if (r < 0 || n == v->n_records)
                return r;
        if (n == 0) {
                *ret = (struct slice){ 0 };
                return 1;
        }

        memcpy(&h, v->data, sizeof(h));
        h.n_records = be32_of((uint32_t) n);
        h.max_timestamp_ms = be64_of((uint64_t) max_ms);
        return seal(&h, plain, size, context, ret);
}

/* The iterator has checked that the varint ends. */
static const uint8_t *skip_varint(const uint8_t *p) {
        while (*p++ & 0x80)
                ;
        return p;
}

/* Copies the record from @p up to @end, with another offset delta. */
static void
write_record(struct byte_writer *w, const uint8_t *p, const uint8_t *end, uint64_t delta) {
        const uint8_t *attributes = skip_varint(p), *old_delta = skip_varint(attributes + 1);
        const uint8_t *key = skip_varint(old_delta);
        size_t length = (size_t) (old_delta - attributes) + 1 + (size_t) (end - key);

        for (uint64_t zigzag = 2 * delta; zigzag >= 0x80; zigzag >>= 7)
                length++;
        byte_writer_uleb(w, 2 * length);
        byte_writer_bytes(w, attributes, (size_t) (old_delta - attributes));
        byte_writer_uleb(w, 2 * delta);
        byte_writer_bytes(w, key, (size_t) (end - key));
}

int batch_cut_front(const struct batch_view *v, int32_t n, struct slice *ret) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        _cleanup_(buf_unrefp) struct buf *plain = NULL;
        int64_t max_ms = INT64_MIN;
        uint32_t n_records = 0;
        struct batch_header h;
        struct record record;
        int r;

        assert(n >= 0 && n <= v->last_offset_delta);

        *ret = (struct slice){ 0 };
        r = open_batch(&it, v, /* context= */ NULL);
        if (r < 0)
                return r;
        for (const uint8_t *p = it.p; (r = batch_iterator_next(&it, &record)) > 0; p = it.p)
                if (it.offset_delta >= n) {
                        write_record(&w, p, it.p, (uint64_t) (it.offset_delta - n));
                        max_ms = MAX(max_ms, record.timestamp_ms);
                        n_records++;
                }
        if (r < 0 || n_records == 0)
                return r;
        plain = w.failed ? NULL : buf_new(BATCH_HEADER_BYTES + w.size);
        if (!plain)
                return -ENOMEM;

        memcpy(plain->data + BATCH_HEADER_BYTES, w.data, w.size);
        memcpy(&h, v->data, sizeof(h));
        h.base_offset = be64_of((uint64_t) (v->base_offset + n));
        h.last_offset_delta = be32_of((uint32_t) (v->last_offset_delta - n));
        h.n_records = be32_of(n_records);
        h.max_timestamp_ms = be64_of((uint64_t) max_ms);
        r = seal(&h, plain, BATCH_HEADER_BYTES + w.size, /* context= */ NULL, ret);
        return MIN(r, 0);
}
