/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/source-times.h"

#include "base/alloc.h"
#include "state/state.h"

int64_t source_time_of(const struct partition *p, uint64_t offset, int64_t local_ms) {
        for (size_t low = 0, high = p ? p->source_times.n : 0; low < high;) {
                const size_t middle = (low + high) / 2;

                if (p->source_times.marks[middle].end <= offset)
                        low = middle + 1;
                else {
                        local_ms = MIN(local_ms, p->source_times.marks[middle].time_ms);
                        high = middle;
                }
        }
        return local_ms;
}

uint64_t source_offset_at(const struct partition *p, int64_t time_ms) {
        for (size_t i = p ? p->source_times.n : 0; i-- > 0;)
                if (p->source_times.marks[i].time_ms < time_ms)
                        return p->source_times.marks[i].end;
        return 0;
}

/* Drops a mark of deleted messages, or else the one whose neighbors are closest in time. */
static void make_room(struct source_times *t, uint64_t first_offset) {
        const struct source_time *m = t->marks;
        size_t at = m[0].end > first_offset;

        for (size_t i = 2; at > 0 && i + 1 < t->n; i++)
                if (m[i + 1].time_ms - m[i - 1].time_ms < m[at + 1].time_ms - m[at - 1].time_ms)
                        at = i;
        t->n--;
        memmove(t->marks + at, m + at + 1, (t->n - at) * sizeof(*m));
}

int source_times_add(struct partition *p, uint64_t end, int64_t time_ms) {
        struct source_times *t = &p->source_times;

        if (end > p->next_offset || end <= (t->n > 0 ? t->marks[t->n - 1].end : 0))
                return 0;
        if (t->n > 0 && time_ms <= t->marks[t->n - 1].time_ms) {
                t->marks[t->n - 1].end = end;
                return 0;
        }
        if (t->n == SOURCE_TIMES_MAX)
                make_room(t, p->first_offset);
        if (!grow(t->marks, t->n_allocated, t->n + 1))
                return -ENOMEM;
        t->marks[t->n++] = (struct source_time){ end, time_ms };
        return 0;
}

bool source_times_are_used(const struct state *s) {
        MAP_FOREACH(&s->partitions, n)
                if (CONTAINER_OF(n, struct partition, by_id)->source_times.n > 0)
                        return true;
        return false;
}

void source_times_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->partitions, n) {
                const struct source_times *t =
                        &CONTAINER_OF(n, struct partition, by_id)->source_times;

                byte_writer_uleb(w, t->n);
                for (size_t i = 0; i < t->n; i++) {
                        byte_writer_uleb(w, t->marks[i].end);
                        byte_writer_uleb(w, (uint64_t) t->marks[i].time_ms);
                }
        }
}

int source_times_decode(struct state *s, struct byte_reader *b) {
        MAP_FOREACH(&s->partitions, node) {
                struct partition *p = CONTAINER_OF(node, struct partition, by_id);

                for (uint64_t i = 0, n = byte_reader_uleb(b); i < n; i++) {
                        const uint64_t end = byte_reader_uleb(b);
                        const int64_t time_ms = (int64_t) byte_reader_uleb(b);

                        if (time_ms > 0 && source_times_add(p, end, time_ms) < 0)
                                return -ENOMEM;
                        if (p->source_times.n != i + 1) /* I1 */
                                return -EBADMSG;
                }
        }
        return 0;
}
