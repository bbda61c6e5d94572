/* SPDX-License-Identifier: Apache-2.0 */
#include "batch/excerpt.h"

#include "base/alloc.h"
#include "base/crc32c.h"

/* The average distance between marks, unless records are larger. */
#define MARK_DISTANCE_BYTES 512u

struct mark {
        uint32_t pos;
        uint32_t crc; /* of the batch up to pos */
};

struct excerpt_source {
        struct batch_view view;
        uint8_t *copy;
        size_t step; /* records between two marks */
        size_t n_marks;
        struct mark marks[] _counted_by_(n_marks); /* the last one is at the end of the batch */
};

static uint32_t header_crc(const uint8_t *batch) {
        return crc32c(0, batch + BATCH_CHECKED_FROM, BATCH_HEADER_BYTES - BATCH_CHECKED_FROM);
}

static int set_marks(struct excerpt_source *s) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        struct record record;
        int r;

        r = batch_iterator_init(&it, &s->view, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        if (r < 0)
                return r;

        s->marks[0] = (struct mark){ .pos = BATCH_HEADER_BYTES, .crc = header_crc(s->copy) };
        for (struct mark *m = s->marks + 1; m < s->marks + s->n_marks; m++) {
                for (size_t i = 0; i < s->step; i++)
                        if (batch_iterator_next(&it, &record) < 0)
                                return -EBADMSG;
                m->pos = (uint32_t) (it.p - s->copy);
                m->crc = crc32c(m[-1].crc, s->copy + m[-1].pos, m->pos - m[-1].pos);
        }
        return batch_iterator_next(&it, &record) == 0 && s->marks[s->n_marks - 1].crc == s->view.crc
                       ? 0
                       : -EBADMSG;
}

int excerpt_source_new(const struct batch_view *v, struct excerpt_source **ret) {
        _cleanup_(excerpt_source_freep) struct excerpt_source *s = NULL;
        size_t step, n_marks;
        int r;

        if (batch_codec(v) != CODEC_NONE || !batch_is_dense_from(v, (uint64_t) v->base_offset))
                return -EOPNOTSUPP;
        if ((size_t) v->n_records > v->size / RECORD_BYTES_MIN)
                return -EBADMSG;

        step = MAX(MARK_DISTANCE_BYTES / (v->size / (size_t) v->n_records), (size_t) 1);
        n_marks = ((size_t) v->n_records + step - 1) / step + 1;
        s = mem_alloc(sizeof(*s) + n_marks * sizeof(s->marks[0]));
        if (!s)
                return -ENOMEM;
        *s = (struct excerpt_source){ .view = *v, .step = step, .n_marks = n_marks };
        s->view.data = s->copy = mem_dup(v->data, v->size);
        r = s->copy ? set_marks(s) : -ENOMEM;
        if (r < 0)
                return r;

        *ret = TAKE_PTR(s);
        return 0;
}

int excerpt_source_unpack(const struct batch_view *v,
                          size_t max_bytes,
                          struct excerpt_source **ret) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        _cleanup_(mem_freep) uint8_t *plain = nullptr;
        struct batch_header *h;
        struct batch_view view;
        size_t size;
        int r;

        r = batch_verify(v);
        if (r >= 0)
                r = batch_iterator_init(&it, v, /* context= */ nullptr, max_bytes);
        if (r < 0)
                return r;
        size = BATCH_HEADER_BYTES + (size_t) (it.end - it.p);
        plain = mem_alloc(size);
        if (!plain)
                return -ENOMEM;

        h = memcpy(plain, v->data, BATCH_HEADER_BYTES);
        memcpy(plain + BATCH_HEADER_BYTES, it.p, size - BATCH_HEADER_BYTES);
        h->attributes = be16_of((uint16_t) (v->attributes & ~BATCH_CODEC_MASK));
        h->length = be32_of((uint32_t) (size - BATCH_LENGTH_FROM));
        h->crc = be32_of(crc32c(0, plain + BATCH_CHECKED_FROM, size - BATCH_CHECKED_FROM));
        r = batch_view_init(plain, size, &view);
        return r < 0 ? r : excerpt_source_new(&view, ret);
}

struct excerpt_source *excerpt_source_free(struct excerpt_source *s) {
        if (s)
                mem_free(s->copy);
        return mem_free(s);
}

const struct batch_view *excerpt_source_view(const struct excerpt_source *s) {
        return &s->view;
}

size_t excerpt_source_bytes(const struct excerpt_source *s) {
        return sizeof(*s) + s->n_marks * sizeof(s->marks[0]) + s->view.size;
}

int excerpt_cut(const struct excerpt_source *s,
                uint64_t first,
                uint64_t last,
                struct slice *ret,
                uint64_t *ret_first) {
        const uint64_t base = (uint64_t) s->view.base_offset;
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        size_t from, to, end, n_bytes, size;
        struct batch_header *h;

        assert(base <= first && first <= last && last <= (uint64_t) batch_last_offset(&s->view));

        from = (size_t) (first - base) / s->step;
        to = (size_t) (last - base) / s->step + 1;
        end = MIN(to * s->step, (size_t) s->view.n_records);
        n_bytes = s->marks[to].pos - s->marks[from].pos;
        size = BATCH_HEADER_BYTES + n_bytes;
        b = buf_new(size);
        if (!b)
                return -ENOMEM;

        memcpy(b->data, s->copy, BATCH_HEADER_BYTES);
        memcpy(b->data + BATCH_HEADER_BYTES, s->copy + s->marks[from].pos, n_bytes);
        if (header_crc(b->data) != s->marks[0].crc)
                return -EBADMSG;
        h = (struct batch_header *) b->data;
        h->length = be32_of((uint32_t) (size - BATCH_LENGTH_FROM));
        h->last_offset_delta = be32_of((uint32_t) (end - 1));
        h->n_records = be32_of((uint32_t) (end - from * s->step));
        h->crc = be32_of(crc32c(0, b->data + BATCH_CHECKED_FROM, size - BATCH_CHECKED_FROM));
        if (crc32c(s->marks[from].crc, b->data + BATCH_HEADER_BYTES, n_bytes) != s->marks[to].crc)
                return -EBADMSG; /* I1 */

        *ret = slice_of(b, b->data, size);
        *ret_first = base + from * s->step;
        return 0;
}
