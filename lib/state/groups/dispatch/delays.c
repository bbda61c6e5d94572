/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/dispatch/delays.h"

#include "base/alloc.h"
#include "state/groups/group-internal.h"
#include "state/state.h"

struct delayed_batch {
        int64_t due_ms;
        uint64_t first;
        uint32_t n;
};

struct delay_index {
        struct map_node by_id;
        struct partition *partition;
        struct offsets pending;
        struct delayed_batch
                *heap; /* by due time, then by offset; base/heap.h needs twice the memory */
        size_t n, n_allocated;
};

static struct delay_index *index_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct delay_index, by_id) : NULL;
}

static int index_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, index_of(n)->partition->id);
}

static void index_free(struct delays *d, struct delay_index *x) {
        for (size_t i = 0; i < x->n; i++)
                d->n_pending -= x->heap[i].n;
        map_remove(&d->indexes, &x->by_id);
        offsets_done(&x->pending);
        mem_free(x->heap);
        mem_free(x);
}

void delays_init(struct delays *d) {
        *d = (struct delays){ .due_ms = INT64_MAX };
        map_init(&d->indexes, index_compare);
}

void delays_done(struct delays *d) {
        MAP_FOREACH(&d->indexes, n)
                index_free(d, index_of(n));
}

static bool is_earlier(const struct delayed_batch *a, const struct delayed_batch *b) {
        return a->due_ms != b->due_ms ? a->due_ms < b->due_ms : a->first < b->first;
}

/* The array has room. */
static void index_push(struct delay_index *x, struct delayed_batch b) {
        size_t i = x->n++;

        for (; i > 0 && is_earlier(&b, x->heap + (i - 1) / 2); i = (i - 1) / 2)
                x->heap[i] = x->heap[(i - 1) / 2];
        x->heap[i] = b;
}

static struct delayed_batch index_pop(struct delay_index *x) {
        const struct delayed_batch top = x->heap[0], last = x->heap[--x->n];
        size_t i = 0;

        for (size_t child = 1; child < x->n; i = child, child = 2 * i + 1) {
                child += child + 1 < x->n && is_earlier(x->heap + child + 1, x->heap + child);
                if (!is_earlier(x->heap + child, &last))
                        break;
                x->heap[i] = x->heap[child];
        }
        x->heap[i] = last;
        return top;
}

struct offsets *delays_pending(const struct delays *d, uint64_t partition_id) {
        struct delay_index *x = index_of(map_find(&d->indexes, &partition_id));

        return x ? &x->pending : NULL;
}

int64_t delays_due_ms(const struct delays *d, uint64_t partition_id, uint64_t offset) {
        const struct delay_index *x = index_of(map_find(&d->indexes, &partition_id));

        for (size_t i = 0; x && i < x->n; i++)
                if (offset >= x->heap[i].first && offset - x->heap[i].first < x->heap[i].n)
                        return x->heap[i].due_ms;
        return 0;
}

uint64_t group_n_pending(struct group *g) {
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);

        if (!pending || g->first_offset == g->next_offset)
                return 0;
        return offsets_count(pending, g->first_offset, g->next_offset - 1) -
               offsets_count_common(pending, &g->done, g->first_offset, g->next_offset - 1);
}

/* A back-off does not count, nor does a snooze in an SQS queue. Either can be repeated without end,
 * and would then stop retention. */
static bool is_postponed(const struct group *g, const struct waiting *w) {
        return w->state == WAITING_DELAYED &&
               (waiting_is_snoozed(w) ? g->queue.lease_ms == 0 : w->n_deliveries == 0);
}

static void note_due(const struct groups *gs, struct partition *p, uint64_t offset) {
        p->newer_due.first = p->newer_due.time_ms > 0 ? MIN(p->newer_due.first, offset) : offset;
        p->newer_due.time_ms = gs->entry_ms;
}

void delays_on_ready(const struct group *g, const struct waiting *w) {
        if (is_postponed(g, w))
                note_due(g->groups, g->partition, w->first);
}

static uint64_t group_first_postponed(const struct group *g, uint64_t end) {
        MAP_FOREACH(&g->waiting, n) {
                const struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                if (w->first >= end || is_postponed(g, w))
                        return MIN(w->first, end);
        }
        return end;
}

uint64_t delays_first_waiting(const struct groups *gs, const struct partition *p, uint64_t end) {
        struct offsets *pending = delays_pending(&gs->delays, p->id);
        struct offsets *cancelled = jobs_cancelled(&gs->jobs, p->id);
        uint64_t at = pending ? offsets_next(pending, 0) : end;

        while (at < end && cancelled && offsets_has(cancelled, at))
                at = offsets_next(pending, offsets_next_gap(cancelled, at));
        at = MIN(at, end);
        for (const struct group *g = groups_first_of(gs, p); g; g = group_next_of(g))
                at = group_first_postponed(g, at);
        return at;
}

void delays_on_retention(struct groups *gs, const struct partition *p, uint64_t offset) {
        if (!groups_first_of(gs, p) && delays_first_waiting(gs, p, offset) < offset)
                gs->delays.trimmed_id = p->id;
}

uint64_t delays_first_due_since(struct partition *p, int64_t cutoff_ms) {
        uint64_t first = UINT64_MAX;

        /* With one note, a steady flow of delayed messages would keep the first one forever. */
        if (p->older_due.time_ms < cutoff_ms) {
                p->older_due = p->newer_due;
                p->newer_due = (struct due_note){};
        }
        if (p->older_due.time_ms >= cutoff_ms)
                first = p->older_due.first;
        if (p->newer_due.time_ms >= cutoff_ms)
                first = MIN(first, p->newer_due.first);
        return first;
}

int delays_add(struct delays *d, struct partition *p, uint64_t first, uint32_t n, int64_t due_ms) {
        struct delay_index *x = index_of(map_find(&d->indexes, &p->id));

        if (!x) {
                x = new0(struct delay_index, 1);
                if (!x)
                        return -ENOMEM;
                x->partition = p;
                offsets_init(&x->pending);
                (void) map_insert(&d->indexes, &p->id, &x->by_id, NULL);
        }
        if (!grow(x->heap, x->n_allocated, x->n + 1) ||
            offsets_add(&x->pending, first, first + n - 1) < 0) {
                if (x->n == 0)
                        index_free(d, x); /* I3 */
                return -ENOMEM;
        }

        index_push(x, (struct delayed_batch){ .due_ms = due_ms, .first = first, .n = n });
        d->n_pending += n;
        d->due_ms = MIN(d->due_ms, due_ms);
        return 0;
}

int delays_copy(struct delays *d, struct partition *p, const struct delays *from) {
        const struct delay_index *x = index_of(map_find(&from->indexes, &p->id));
        int r = delays_trim(d, p->id, UINT64_MAX);

        for (size_t i = 0; r >= 0 && x && i < x->n; i++)
                r = delays_add(d, p, x->heap[i].first, x->heap[i].n, x->heap[i].due_ms);
        return r;
}

int delays_trim(struct delays *d, uint64_t partition_id, uint64_t below) {
        struct delay_index *x = index_of(map_find(&d->indexes, &partition_id));
        size_t n;

        if (!x || offsets_next(&x->pending, 0) >= below)
                return 0;

        n = x->n;
        x->n = 0;
        for (size_t i = 0; i < n; i++) {
                struct delayed_batch b = x->heap[i];
                const uint32_t n_removed =
                        (uint32_t) MIN(below - MIN(below, b.first), (uint64_t) b.n);

                d->n_pending -= n_removed;
                b.first += n_removed;
                b.n -= n_removed;
                if (b.n > 0)
                        index_push(x, b);
        }
        if (x->n > 0)
                return offsets_remove(&x->pending, 0, below - 1);
        index_free(d, x);
        return 0;
}

int delays_drop(struct delays *d, uint64_t partition_id, uint64_t first, uint64_t end) {
        struct delay_index *x = index_of(map_find(&d->indexes, &partition_id));
        size_t n;

        if (!x || offsets_next(&x->pending, first) >= end)
                return 0;

        n = x->n;
        x->n = 0;
        for (size_t i = 0; i < n; i++)
                if (x->heap[i].first >= first && x->heap[i].first < end)
                        d->n_pending -= x->heap[i].n;
                else
                        index_push(x, x->heap[i]);
        if (x->n > 0)
                return offsets_remove(&x->pending, first, end - 1);
        index_free(d, x);
        return 0;
}

static bool has_dead_pending(struct delay_index *x) {
        const struct partition_policy *pp = &x->partition->policy;
        uint64_t next = 0;

        for (size_t i = 0; i < pp->n_dead && next != UINT64_MAX; i++) {
                if (next < pp->dead[i].first)
                        next = offsets_next(&x->pending, pp->dead[i].first);
                if (next < pp->dead[i].end)
                        return true;
        }
        return false;
}

int delays_drop_dead(struct delays *d, const struct partition *p) {
        struct delay_index *x = index_of(map_find(&d->indexes, &p->id));
        size_t n;

        if (!x || !has_dead_pending(x))
                return 0;

        n = x->n;
        x->n = 0;
        for (size_t i = 0; i < n; i++) {
                struct delayed_batch b = x->heap[i];
                const struct offset_range *dead = partition_dead_from(p, b.first);
                const uint64_t end = b.first + b.n;

                if (dead && dead->first < end) {
                        const uint64_t from = MAX(b.first, dead->first), to = MIN(end, dead->end);

                        if (offsets_remove(&x->pending, from, to - 1) < 0 ||
                            (to < end && !grow(x->heap, x->n_allocated, n + 1)))
                                return -ENOMEM;
                        if (to < end) /* this loop comes to the rest later */
                                x->heap[n++] = (struct delayed_batch){ b.due_ms,
                                                                       to,
                                                                       (uint32_t) (end - to) };
                        d->n_pending -= to - from;
                        b.n = (uint32_t) (from - b.first);
                }
                if (b.n > 0)
                        index_push(x, b);
        }
        if (x->n == 0)
                index_free(d, x); /* I3 */
        return 0;
}

int delays_drop_cancelled(struct delays *d, uint64_t partition_id, struct offsets *cancelled) {
        struct delay_index *x = index_of(map_find(&d->indexes, &partition_id));
        size_t n;
        int r = 0;

        if (!x || !cancelled)
                return 0;

        n = x->n;
        x->n = 0;
        for (size_t i = 0; i < n; i++) {
                const struct delayed_batch b = x->heap[i];

                if (r >= 0 && offsets_count(cancelled, b.first, b.first + b.n - 1) == b.n) {
                        d->n_pending -= b.n;
                        r = offsets_remove(&x->pending, b.first, b.first + b.n - 1);
                } else
                        index_push(x, b);
        }
        if (x->n == 0)
                index_free(d, x); /* I3 */
        return r;
}

int delays_take(struct delays *d, uint64_t partition_id, uint64_t offset, int64_t *ret_due_ms) {
        struct delay_index *x = index_of(map_find(&d->indexes, &partition_id));
        struct delayed_batch b;
        size_t i = 0;

        if (!grow(x->heap, x->n_allocated, x->n + 1))
                return -ENOMEM;
        while (offset - x->heap[i].first >= x->heap[i].n) /* I1 */
                i++;
        b = x->heap[i];
        *ret_due_ms = b.due_ms;
        note_due(CONTAINER_OF(d, struct groups, delays), x->partition, offset);

        /* Its ancestors each move down a place, which leaves the top to be dropped. */
        for (; i > 0; i = (i - 1) / 2)
                x->heap[i] = x->heap[(i - 1) / 2];
        (void) index_pop(x);
        if (offset > b.first)
                index_push(
                        x,
                        (struct delayed_batch){ b.due_ms, b.first, (uint32_t) (offset - b.first) });
        if (offset + 1 < b.first + b.n)
                index_push(x,
                           (struct delayed_batch){
                                   b.due_ms, offset + 1, (uint32_t) (b.first + b.n - offset - 1) });
        d->n_pending--;
        if (x->n > 0)
                return offsets_remove(&x->pending, offset, offset);
        index_free(d, x); /* I3 */
        return 0;
}

/* Adds the part of a batch that the group has moved past, and is not done with, to its ready sets. */
static int group_take_due(struct group *g, const struct delayed_batch *b) {
        const uint64_t end = MIN(b->first + b->n, g->next_offset);
        uint64_t at = MAX(b->first, g->first_offset);

        /* A receiver may be waiting although its group has not moved past the batch. */
        if (list_is_empty(&g->changed))
                list_append(&g->groups->changed, &g->changed);
        while (at < end && (at = offsets_next_gap(&g->done, at)) < end) {
                const uint64_t stop = at + 1 == end ? end : MIN(end, offsets_next(&g->done, at));

                if (group_add_ready(g, at, stop - 1) < 0)
                        return -ENOMEM;
                group_touch(g->groups, g);
                at = stop;
        }
        return 0;
}

static int
index_release(struct groups *gs, struct delay_index *x, int64_t time_ms, int64_t *n_left) {
        while (x->n > 0 && x->heap[0].due_ms <= time_ms && *n_left > 0) {
                const struct delayed_batch b = index_pop(x);

                gs->delays.n_pending -= b.n;
                note_due(gs, x->partition, b.first);
                if (offsets_remove(&x->pending, b.first, b.first + b.n - 1) < 0)
                        return -ENOMEM;
                --*n_left;
                for (struct group *g = groups_first_of(gs, x->partition); g; g = group_next_of(g)) {
                        if (group_take_due(g, &b) < 0)
                                return -ENOMEM;
                        --*n_left;
                }
        }
        return 0;
}

int delays_release(struct groups *gs, int64_t time_ms, uint64_t n_max) {
        struct delays *d = &gs->delays;
        int64_t due_ms = INT64_MAX;
        int64_t n_left = (int64_t) n_max;

        if (d->due_ms > time_ms)
                return 0;

        MAP_FOREACH(&d->indexes, n) {
                struct delay_index *x = index_of(n);

                if (index_release(gs, x, time_ms, &n_left) < 0)
                        return -ENOMEM;
                if (x->n == 0)
                        index_free(d, x); /* I3 */
                else
                        due_ms = MIN(due_ms, x->heap[0].due_ms);
        }
        d->due_ms = due_ms;
        return 0;
}

/* ---- Checkpoint ---- */

bool delays_are_used(const struct state *s) {
        return s->groups.delays.is_enabled;
}

void delays_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->groups.delays.indexes.n_nodes);
        MAP_FOREACH(&s->groups.delays.indexes, n) {
                const struct delay_index *x = index_of(n);

                byte_writer_uleb(w, x->partition->id);
                byte_writer_uleb(w, x->n);
                for (size_t i = 0; i < x->n; i++) {
                        byte_writer_uleb(w, x->heap[i].first);
                        byte_writer_uleb(w, x->heap[i].n);
                        byte_writer_uleb(w, (uint64_t) x->heap[i].due_ms);
                }
        }
        MAP_FOREACH(&s->groups.by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);

                offsets_encode(&g->ready[0], g->first_offset, w);
        }
}

static int decode_index(struct state *s, struct byte_reader *b) {
        struct partition *p = state_partition(s, byte_reader_uleb(b));
        const uint64_t n_batches = byte_reader_uleb(b);
        struct delays *d = &s->groups.delays;

        if (!p || n_batches == 0 || delays_pending(d, p->id))
                return -EBADMSG;

        for (uint64_t i = 0; i < n_batches; i++) {
                const uint64_t first = byte_reader_uleb(b), n = byte_reader_uleb(b);
                const uint64_t due_ms = byte_reader_uleb(b);
                struct offsets *pending = delays_pending(d, p->id);

                if (b->failed || first < p->first_offset || first > OFFSET_MAX || n == 0 ||
                    n > UINT32_MAX || first + n > p->next_offset || due_ms == 0 ||
                    due_ms > OFFSET_MAX ||
                    (pending && offsets_count(pending, first, first + n - 1) > 0))
                        return -EBADMSG;
                if (delays_add(d, p, first, (uint32_t) n, (int64_t) due_ms) < 0)
                        return -ENOMEM;
        }
        return 0;
}

int delays_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n_indexes = byte_reader_uleb(b);
        int r = 0;

        s->groups.delays.is_enabled = true;
        for (uint64_t i = 0; r >= 0 && i < n_indexes; i++)
                r = decode_index(s, b);
        MAP_FOREACH(&s->groups.by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);

                if (r >= 0)
                        r = offsets_decode(&g->ready[0], g->first_offset, g->next_offset, b);
        }
        return r;
}

static bool is_delayed_in(struct group *g, struct offsets *pending, uint64_t first, uint64_t last) {
        return group_count_ready(g, first, last) > 0 ||
               (pending && offsets_count(pending, first, last) > 0);
}

bool group_is_complete(struct group *g) {
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);
        const uint64_t last = g->next_offset - 1;
        uint64_t n = g->n_leased + group_n_pending(g) + group_n_due(g);

        if (g->first_offset == g->next_offset)
                return true;

        MAP_FOREACH(&g->leases, k) {
                const struct lease *l = CONTAINER_OF(k, struct lease, by_offset);

                if (is_delayed_in(g, pending, l->first, l->last))
                        return false;
        }
        MAP_FOREACH(&g->waiting, k) {
                const struct waiting *w = CONTAINER_OF(k, struct waiting, by_offset);

                if (is_delayed_in(g, pending, w->first, w->last))
                        return false;
                n += w->n_held;
        }
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                if (offsets_count_common(&g->ready[level], &g->done, g->first_offset, last) > 0 ||
                    (pending &&
                     offsets_count_common(&g->ready[level], pending, g->first_offset, last) > 0) ||
                    !priorities_match(g->partition, level, &g->ready[level]))
                        return false;
        return n == group_n_held(g, g->first_offset, last);
}
