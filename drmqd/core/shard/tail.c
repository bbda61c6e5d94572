/* SPDX-License-Identifier: Apache-2.0 */
/* The end of a log in memory, and its wire form; the invariants are those of tail.h. */
#include "drmqd/core/shard/tail.h"

#include "base/alloc.h"

#define RING_MIN 64u

void tail_init(struct tail *t) {
        assert(t);
        *t = (struct tail){ 0 };
}

void tail_done(struct tail *t) {
        assert(t);

        tail_truncate(t, 0);
        mem_free(t->ring);
        tail_init(t);
}

static struct proposal **tail_slot(const struct tail *t, size_t i) {
        return t->ring + ((t->first + i) & (t->n_allocated - 1));
}

uint64_t tail_first_index(const struct tail *t) {
        return t->n > 0 ? t->first_index : 0;
}

uint64_t tail_last_index(const struct tail *t) {
        return t->n > 0 ? t->first_index + t->n - 1 : 0;
}

struct proposal *tail_get(const struct tail *t, uint64_t index) {
        assert(t);

        if (t->n == 0 || index < t->first_index || index - t->first_index >= t->n)
                return NULL;
        return *tail_slot(t, (size_t) (index - t->first_index));
}

/* Return: 0; -ENOMEM. */
static int tail_grow(struct tail *t) {
        const size_t n = MAX(t->n_allocated * 2, (size_t) RING_MIN);
        struct proposal **ring;

        ring = new (struct proposal *, n);
        if (!ring)
                return -ENOMEM;

        for (size_t i = 0; i < t->n; i++)
                ring[i] = *tail_slot(t, i);
        mem_free(t->ring);
        t->ring = ring;
        t->n_allocated = n;
        t->first = 0;
        return 0;
}

int tail_reserve(struct tail *t) {
        assert(t);
        return t->n < t->n_allocated ? 0 : tail_grow(t);
}

void tail_push(struct tail *t, struct proposal *p) {
        const struct proposal *last;
        int r;

        assert(t);
        assert(p);
        assert(t->n < t->n_allocated);

        last = tail_get(t, tail_last_index(t));
        assert(!last || p->entry.index == last->entry.index + 1); /* I1 */
        assert(!last || p->entry.term >= last->entry.term);       /* I1 */

        r = entry_size(&p->entry, &p->n_bytes);
        assert(r >= 0); /* it is in the log, or the log has taken it */

        if (t->n == 0)
                t->first_index = p->entry.index;
        t->n++;
        *tail_slot(t, t->n - 1) = p;
        t->n_bytes += p->n_bytes;
}

void tail_drop(struct tail *t, uint64_t index) {
        assert(t);

        while (t->n > 0 && t->first_index <= index) {
                struct proposal *p = *tail_slot(t, 0);

                t->n_bytes -= p->n_bytes;
                proposal_free(p);
                t->first = (t->first + 1) & (t->n_allocated - 1);
                t->first_index++;
                t->n--;
        }
}

void tail_truncate(struct tail *t, uint64_t index) {
        assert(t);

        while (t->n > 0 && tail_last_index(t) > index) {
                struct proposal *p = *tail_slot(t, t->n - 1);

                t->n_bytes -= p->n_bytes;
                proposal_free(p);
                t->n--;
        }
}

/* ---- The wire ---- */

void wire_init(struct wire *w) {
        assert(w);
        *w = (struct wire){ 0 };
}

static void wire_cut(struct wire *w, size_t n) {
        while (w->n > n) {
                w->n_bytes -= w->slices[w->n - 1].size;
                slice_done(w->slices + --w->n);
        }
}

void wire_done(struct wire *w) {
        assert(w);

        wire_cut(w, 0);
        mem_free(w->slices);
        wire_init(w);
}

int wire_add(struct wire *w, struct slice s) {
        assert(w);
        assert(s.size > 0);

        if (!grow(w->slices, w->n_allocated, w->n + 1))
                return -ENOMEM;

        w->slices[w->n++] = s;
        w->n_bytes += s.size;
        return 0;
}

/* The front, and behind it as many zeroes as the entry is padded with. Return: 0; -ENOMEM. */
static int proposal_make_front(struct proposal *p) {
        const size_t n_front = entry_front_size(&p->entry);

        if (p->front)
                return 0;

        p->front = buf_new(ALIGN_TO(n_front, (size_t) 8) + 8);
        if (!p->front)
                return -ENOMEM;
        entry_encode_front(&p->entry, ENTRY_SALT_WIRE, p->front->data);
        memset(p->front->data + n_front, 0, p->front->capacity - n_front);
        return 0;
}

static int wire_share(struct wire *w, struct buf *b, const uint8_t *data, size_t size) {
        struct slice s = slice_of(b, data, size);
        int r;

        r = wire_add(w, s);
        if (r < 0)
                slice_done(&s);
        return r;
}

static int wire_add_proposal(struct wire *w, struct proposal *p) {
        const size_t n_front = entry_front_size(&p->entry), n_before = w->n_bytes;
        size_t n_padding;
        int r;

        r = proposal_make_front(p);
        if (r >= 0)
                r = wire_share(w, p->front, p->front->data, n_front);
        for (unsigned i = 0; r >= 0 && i < p->entry.n_slices;) {
                const uint8_t *data = p->slices[i].batch;
                size_t size = 0;

                /* Batches of one request mostly lie one behind the other. */
                do
                        size += p->slices[i++].batch_bytes;
                while (i < p->entry.n_slices && p->slices[i].batch == data + size);
                r = wire_share(w, p->hold.buf, data, size);
        }
        if (r < 0)
                return r;

        n_padding = p->n_bytes - (w->n_bytes - n_before);
        assert(n_padding < 8);
        return n_padding > 0 ? wire_share(w, p->front, p->front->data + n_front, n_padding) : 0;
}

int tail_gather(
        struct tail *t, uint64_t from_index, uint64_t to_index, size_t max_bytes, struct wire *w) {
        assert(t);
        assert(w);
        assert(w->n == 0);
        assert(tail_get(t, from_index));

        w->last_index = from_index - 1;
        for (uint64_t i = from_index; i <= to_index; i++) {
                struct proposal *p = tail_get(t, i);
                const size_t n = w->n;
                int r;

                if (!p || (n > 0 && w->n_bytes + p->n_bytes > max_bytes))
                        break;
                r = wire_add_proposal(w, p);
                if (r < 0) {
                        wire_cut(w, n);
                        return r;
                }
                w->last_index = i;
        }
        return 0;
}
