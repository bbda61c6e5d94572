/* SPDX-License-Identifier: Apache-2.0 */
/* The facts about a pack that only the manifest stores: struct pack_notes in log/store/pack.h. */
#include "log/store/pack.h"

/* The manifest stores has_texts as an additional span of this id. No partition has the id, so it
 * does no harm if a reader takes that span for an ordinary one. */
static constexpr uint64_t TEXTS_ID = UINT64_MAX;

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
        p->notes.has_texts = notes->has_texts;
}

void pack_notes_encode(const struct pack_notes *notes, struct byte_writer *w) {
        struct pack_notes x = *notes;

        if (x.has_texts && x.n_spans == PACK_SPANS_MAX) {
                x.n_spans--;
                x.spans[x.n_spans - 1].last = x.spans[x.n_spans].last;
        }
        if (x.has_texts && x.n_spans > 0)
                x.spans[x.n_spans++] = (struct pack_span){ TEXTS_ID, TEXTS_ID };

        byte_writer_uleb(w, (uint64_t) x.dead_ms);
        byte_writer_uleb(w, x.n_spans);
        for (unsigned i = 0; i < x.n_spans; i++) {
                byte_writer_uleb(w, x.spans[i].first);
                byte_writer_uleb(w, x.spans[i].last);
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
        ret->has_texts = n > 0 && ret->spans[n - 1].first == TEXTS_ID;
        ret->n_spans -= ret->has_texts;
        return b->failed ? -EBADMSG : 0;
}
