/* SPDX-License-Identifier: Apache-2.0 */
/* The facts about a pack that only the manifest stores: struct pack_notes in log/store/pack.h. */
#include "log/store/pack.h"

static uint64_t gap_after(const struct pack_span *s) {
        return s[1].first - s->last;
}

/* If there would be too many spans, the two that are closest to each other are joined. */
void pack_find_spans(struct pack *p) {
        struct pack_span spans[PACK_SPANS_MAX + 1];
        unsigned n = 0;

        for (size_t i = 0; i < p->n_extents; i++) {
                const uint64_t id = p->extents[i].partition_id;
                unsigned closest = 0;

                if (n > 0 && id == spans[n - 1].last + 1) {
                        spans[n - 1].last = id;
                        continue;
                }
                spans[n++] = (struct pack_span){ id, id };
                if (n <= PACK_SPANS_MAX)
                        continue;

                n--;
                for (unsigned k = 1; k < n; k++)
                        if (gap_after(spans + k) <= gap_after(spans + closest))
                                closest = k;
                spans[closest + 1].first = spans[closest].first;
                memmove(spans + closest, spans + closest + 1, (n - closest) * sizeof(*spans));
        }
        p->notes.n_spans = n;
        memcpy(p->notes.spans, spans, n * sizeof(*spans));
}

bool pack_may_have(const struct pack *p, uint64_t partition_id) {
        for (unsigned i = 0; i < p->notes.n_spans; i++)
                if (partition_id >= p->notes.spans[i].first &&
                    partition_id <= p->notes.spans[i].last)
                        return true;
        return p->notes.n_spans == 0;
}

void pack_set_notes(struct pack *p, const struct pack_notes *notes) {
        if (p->health == PACK_UNREADABLE)
                p->notes = *notes;
        p->notes.dead_ms = notes->dead_ms;
}

void pack_notes_encode(const struct pack_notes *notes, struct byte_writer *w) {
        byte_writer_uleb(w, (uint64_t) notes->dead_ms);
        byte_writer_uleb(w, notes->n_spans);
        for (unsigned i = 0; i < notes->n_spans; i++) {
                byte_writer_uleb(w, notes->spans[i].first);
                byte_writer_uleb(w, notes->spans[i].last);
        }
}

int pack_notes_decode(struct byte_reader *b, struct pack_notes *ret) {
        const uint64_t dead_ms = byte_reader_uleb(b);
        const uint64_t n = byte_reader_uleb(b);

        if (dead_ms > INT64_MAX || n > PACK_SPANS_MAX)
                return -EBADMSG;

        *ret = (struct pack_notes){ .dead_ms = (int64_t) dead_ms, .n_spans = (unsigned) n };
        for (struct pack_span *s = ret->spans; s < ret->spans + n; s++) {
                s->first = byte_reader_uleb(b);
                s->last = byte_reader_uleb(b);
                if (s->first > s->last || (s > ret->spans && s->first <= s[-1].last))
                        return -EBADMSG;
        }
        return b->failed ? -EBADMSG : 0;
}
