/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/positions/group-progress.h"

#include "state/groups/dispatch/retry-order.h"
#include "state/groups/group-internal.h"
#include "state/groups/leases/snoozes.h"
#include "state/state.h"

#define COPIED_FLAGS                                                                               \
        ((unsigned) (GROUP_NO_BREAKER | GROUP_CONFIGURED_LEASE | GROUP_CONFIGURED_TRIES))

/* These numbers are stored. Records are sorted by kind, and then by offset. */
enum range_kind {
        RANGE_FINISHED = 0,
        RANGE_LATE = 1,
        RANGE_EARLY = 2,
        RANGE_WAITING = 3,
        RANGE_FAILURE = 4,
        RANGE_SNOOZES = 5,
};

struct range {
        uint64_t kind, first, end;
        struct waiting waiting; /* only its counts and due time */
        struct failure failure;
        uint32_t n_snoozes;
};

/* ---- Encoding ---- */

/* Writes to .writer, or else compares with .reader, which fails at the first difference. */
struct sink {
        struct byte_writer *writer;
        struct byte_reader reader;
        size_t n_bytes; /* of the reader at its start */
        struct range last;
        bool is_full;
};

static void put(struct sink *s, uint64_t value) {
        if (s->writer)
                byte_writer_uleb(s->writer, value);
        else if (byte_reader_uleb(&s->reader) != value)
                s->reader.failed = true;
}

/* Returns false if there is no use in going on. */
static bool put_range(struct sink *s, const struct range *r) {
        s->is_full = (s->writer ? s->writer->size : s->n_bytes - byte_reader_left(&s->reader)) >
                     GROUP_PROGRESS_BYTES;
        if (s->is_full || s->reader.failed)
                return false;
        put(s, r->kind);
        put(s, r->first - (r->kind == s->last.kind ? s->last.end : 0));
        put(s, r->end - r->first - 1);
        s->last = *r;
        if (r->kind == RANGE_WAITING) {
                put(s, r->waiting.n_deliveries);
                put(s, r->waiting.n_failures);
                put(s, (uint64_t) r->waiting.due_ms);
        } else if (r->kind == RANGE_SNOOZES) {
                put(s, r->n_snoozes);
                put(s, r->waiting.is_snoozed);
        } else if (r->kind == RANGE_FAILURE) {
                const uint8_t *text;

                put(s, r->failure.kind);
                put(s, r->failure.exit_status);
                put(s, r->failure.n_text);
                if (s->writer)
                        byte_writer_bytes(s->writer, r->failure.text, r->failure.n_text);
                else if (r->failure.n_text > 0 &&
                         (text = byte_reader_take(&s->reader, r->failure.n_text)))
                        s->reader.failed = memcmp(text, r->failure.text, r->failure.n_text) != 0;
        }
        return true;
}

static void put_set(struct sink *s, enum range_kind kind, struct offsets *set, uint64_t from) {
        for (struct range r = { .kind = kind, .end = from };
             set && (r.first = offsets_next(set, r.end)) != UINT64_MAX;) {
                r.end = offsets_next_gap(set, r.first);
                if (!put_range(s, &r))
                        return;
        }
}

/* Finds the next unfinished offsets from @at on that are in one lease or waiting run (I1). */
static bool next_waiting(struct group *g, uint64_t at, struct range *ret) {
        while (at < g->next_offset) {
                const uint64_t first = offsets_next_gap(&g->done, at);
                const struct map_node *lease = map_find_ge(&g->leases, &first),
                                      *waiting = map_find_ge(&g->waiting, &first);
                const struct waiting *w = group_waiting(g, first);
                const struct lease *l = group_lease(g, first);

                if (w || l) {
                        *ret = (struct range){ .kind = RANGE_WAITING, .first = first };
                        ret->waiting = w ? *w
                                         : (struct waiting){ .last = l->last,
                                                             .n_deliveries = l->delivery,
                                                             .n_failures = l->n_failures,
                                                             .due_ms = l->until_ms };
                        if (waiting_is_retry(w)) /* the copy would take it for a delayed run */
                                ret->waiting.due_ms = 0;
                        ret->waiting.n_failures -= waiting_is_snoozed(w);
                        ret->end = MIN(ret->waiting.last + 1, offsets_next(&g->done, first));
                        return true;
                }
                at = MIN(lease ? CONTAINER_OF(lease, struct lease, by_offset)->first : UINT64_MAX,
                         waiting ? CONTAINER_OF(waiting, struct waiting, by_offset)->first
                                 : UINT64_MAX);
        }
        return false;
}

static void put_waiting(struct sink *s, struct group *g) {
        for (struct range r = { .end = g->first_offset }, next; next_waiting(g, r.end, &r);) {
                while (next_waiting(g, r.end, &next) && next.first == r.end &&
                       next.waiting.n_deliveries == r.waiting.n_deliveries &&
                       next.waiting.n_failures == r.waiting.n_failures &&
                       next.waiting.due_ms == r.waiting.due_ms)
                        r.end = next.end; /* I2 */
                if (!put_range(s, &r))
                        return;
        }
}

static void put_group(struct sink *s, struct group *g) {
        const uint64_t head[] = {
                g->next_offset,
                g->pause,
                g->flags & COPIED_FLAGS,
                g->settings.lease_ms,
                g->settings.tries,
                g->settings.backoff_min_ms,
                g->settings.backoff_max_ms,
                g->n_recent,
                g->n_recent_dead,
                g->n_acked,
                g->n_redelivered,
                g->n_dead,
                g->n_expired,
                g->n_lost,
        };

        for (size_t i = 0; i < ELEMENTSOF(head); i++)
                put(s, head[i]);
        /* Tokens must never repeat, so a copy may have more resets. */
        if (s->writer)
                put(s, g->n_resets);
        else if (byte_reader_uleb(&s->reader) > g->n_resets)
                s->reader.failed = true;
        put_set(s, RANGE_FINISHED, &g->done, g->first_offset);
        put_set(s, RANGE_LATE, jobs_marks(g, MARK_LATE), 0);
        put_set(s, RANGE_EARLY, jobs_marks(g, MARK_EARLY), g->first_offset);
        put_waiting(s, g);
        for (uint64_t at = 0; (at = failures_next(g, at)) != UINT64_MAX; at++)
                if (!put_range(
                            s,
                            &(struct range){
                                    RANGE_FAILURE, at, at + 1, .failure = *failures_find(g, at) }))
                        return;
        for (uint64_t at = 0; (at = snoozes_next(g, at)) != UINT64_MAX; at++) {
                struct range r = { RANGE_SNOOZES, at, at + 1, .n_snoozes = snoozes_of(g, at) };

                r.waiting.is_snoozed = waiting_is_snoozed(group_waiting(g, at));
                if (!put_range(s, &r))
                        return;
        }
}

bool group_progress_encode(struct group *g, struct byte_writer *w) {
        struct sink s = { .writer = w };

        put_group(&s, g);
        return !s.is_full;
}

bool group_progress_equals(struct group *g, const uint8_t *p, size_t n) {
        struct sink s = { .n_bytes = n };

        byte_reader_init(&s.reader, p, n);
        put_group(&s, g);
        return !s.reader.failed && byte_reader_left(&s.reader) == 0;
}

/* ---- Decoding ---- */

static uint64_t take(struct byte_reader *b, uint64_t min, uint64_t max) {
        const uint64_t value = byte_reader_uleb(b);

        b->failed |= value < min || value > max;
        return b->failed ? min : value;
}

/* Sets the plain fields of @g, and returns the next offset. */
static uint64_t take_head(struct byte_reader *b, struct group *g) {
        const uint64_t next_offset = take(b, 0, OFFSET_MAX);
        uint32_t n_resets;

        g->pause = (enum group_pause) take(b, 0, GROUP_TRIPPED);
        g->flags = (g->flags & ~COPIED_FLAGS) | (unsigned) take(b, 0, COPIED_FLAGS);
        g->settings.lease_ms = (uint32_t) take(b, 1, (uint64_t) GROUP_LEASE_MS_MAX);
        g->settings.tries = (uint32_t) take(b, 1, UINT32_MAX);
        g->settings.backoff_min_ms = (uint32_t) take(b, 1, UINT32_MAX);
        g->settings.backoff_max_ms = (uint32_t) take(b, 1, UINT32_MAX);
        g->n_recent = (unsigned) take(b, 0, GROUP_BREAKER_MESSAGES - 1);
        g->n_recent_dead = (unsigned) take(b, 0, g->n_recent);
        g->n_acked = byte_reader_uleb(b);
        g->n_redelivered = byte_reader_uleb(b);
        g->n_dead = byte_reader_uleb(b);
        g->n_expired = byte_reader_uleb(b);
        g->n_lost = byte_reader_uleb(b);
        n_resets = (uint32_t) take(b, 0, UINT32_MAX);
        g->n_resets = MAX(g->n_resets, n_resets);
        return next_offset;
}

/* Replaces @r by the record after it. Returns false at the end, or if @b has failed. */
static bool take_range(struct byte_reader *b, struct range *r) {
        const uint64_t previous = r->kind;

        if (byte_reader_left(b) == 0)
                return false;
        r->kind = take(b, previous, RANGE_SNOOZES);
        r->first = (r->kind == previous ? r->end : 0) + take(b, 0, OFFSET_MAX);
        r->end = r->first + 1 + take(b, 0, r->kind >= RANGE_FAILURE ? 0 : OFFSET_MAX);
        b->failed |= r->end > OFFSET_MAX;
        if (r->kind == RANGE_WAITING) {
                r->waiting.n_deliveries = (uint32_t) take(b, 0, UINT32_MAX - 1);
                r->waiting.n_failures = (uint32_t) take(b, 0, UINT32_MAX - 1);
                r->waiting.due_ms = (int64_t) take(b, 0, INT64_MAX);
                r->waiting.state = r->waiting.due_ms > 0 ? WAITING_DELAYED : WAITING_READY;
        } else if (r->kind == RANGE_SNOOZES) {
                r->n_snoozes = (uint32_t) take(b, 1, UINT32_MAX);
                r->waiting.is_snoozed = take(b, 0, 1);
        } else if (r->kind == RANGE_FAILURE) {
                r->failure.kind = (enum failure_kind) take(b, 0, FAILURE_REASON);
                r->failure.exit_status = (uint32_t) take(b, 0, UINT32_MAX);
                r->failure.n_text = (size_t) take(b, 0, FAILURE_BYTES_MAX);
                r->failure.text = byte_reader_take(b, r->failure.n_text);
        }
        return !b->failed;
}

bool group_progress_is_valid(const uint8_t *p, size_t n) {
        struct byte_reader b;

        byte_reader_init(&b, p, n);
        (void) take_head(&b, &(struct group){});
        for (struct range r = {}; take_range(&b, &r);)
                ;
        return !b.failed;
}

/* ---- Applying ---- */

static struct offsets *pending_of(const struct group *g) {
        return delays_pending(&g->groups->delays, g->partition->id);
}

/* Takes offsets out of the delay index, as "jobs run" has done in the source. They become ready for @g. The other groups
 * that have moved past them wait for them on their own. */
static int release(struct group *g, uint64_t at, uint64_t end, unsigned *n_taken) {
        int r = 0;

        for (; r >= 0 && *n_taken < GROUP_PROGRESS_EARLY_MAX && pending_of(g) &&
               (at = offsets_next(pending_of(g), at)) < end;
             ++*n_taken) {
                struct waiting delayed = {
                        .state = WAITING_DELAYED, .first = at, .last = at, .n_held = 1
                };

                r = delays_take(&g->groups->delays, g->partition->id, at, &delayed.due_ms);
                for (struct group *x = groups_first_of(g->groups, g->partition); r >= 0 && x;
                     x = group_next_of(x))
                        if (at >= x->first_offset && at < x->next_offset &&
                            !offsets_has(&x->done, at))
                                r = x == g ? group_add_ready(g, at, at) : waiting_add(x, &delayed);
        }
        return r;
}

static int make_waiting(struct group *g, uint64_t at, uint64_t end, struct waiting w) {
        for (; at < end && group_next_ready(g, at, &w.first, &w.last) && w.first < end;
             at = w.last + 1) {
                w.last = MIN(w.last, end - 1);
                w.n_held = w.last - w.first + 1;
                if (group_remove_ready(g, w.first, w.last) < 0 || waiting_add(g, &w) < 0)
                        return -ENOMEM;
        }
        return 0;
}

static int make_snoozed(struct group *g, uint64_t offset) {
        struct waiting *w = group_waiting(g, offset), snoozed = *w;

        snoozed.first = snoozed.last = offset;
        snoozed.n_held = 1;
        snoozed.n_failures++; /* I1 of snoozes.h */
        snoozed.is_declined = snoozed.is_snoozed = true;
        return waiting_cut(g, w, offset, offset) ?: waiting_add(g, &snoozed);
}

static int apply_range(struct group *g, const struct range *r, unsigned *n_taken) {
        const uint64_t first = MAX(r->first, g->first_offset), end = MIN(r->end, g->next_offset);
        const struct waiting *w = group_waiting(g, first);

        if (r->kind == RANGE_LATE)
                return jobs_mark(g, MARK_LATE, r->first, r->end);
        if (first >= end)
                return 0;
        switch (r->kind) {
        case RANGE_FINISHED:
                return group_finish_ready(g, first, end - 1);
        case RANGE_EARLY:
                return release(g, first, end, n_taken) ?: jobs_mark(g, MARK_EARLY, first, end);
        case RANGE_WAITING:
                return release(g, first, end, n_taken) ?: make_waiting(g, first, end, r->waiting);
        case RANGE_SNOOZES:
                if (w && r->waiting.is_snoozed && make_snoozed(g, first) < 0)
                        return -ENOMEM;
                return snoozes_add(g, first, first, r->n_snoozes);
        default:
                return w ? failures_set(g, first, w->n_deliveries, &r->failure) : 0;
        }
}

/* Moves the group up to @end and no further, unlike group_take_new(). */
static int advance(struct group *g, uint64_t end) {
        struct offsets *pending = pending_of(g);
        int r = 0;

        for (uint64_t at; r >= 0 && (at = g->next_offset) < end;) {
                const struct offset_range *dead = partition_dead_from(g->partition, at);
                const uint64_t stop = MIN(end, dead ? dead->first : end);

                if (dead && dead->first <= at) {
                        g->next_offset = MIN(end, dead->end);
                        r = group_finish(g, at, g->next_offset - 1);
                } else if (pending && offsets_has(pending, at))
                        g->next_offset = MIN(stop, offsets_next_gap(pending, at));
                else {
                        g->next_offset = MIN(stop, pending ? offsets_next(pending, at) : stop);
                        r = group_add_ready(g, at, g->next_offset - 1);
                }
        }
        return r < 0 ? r : jobs_sweep(g, g->first_offset, g->next_offset);
}

int group_progress_apply(struct group *g, const uint8_t *p, size_t n) {
        struct byte_reader b;
        unsigned n_taken = 0;
        uint64_t next_offset;
        int r;

        byte_reader_init(&b, p, n);
        next_offset = take_head(&b, g);
        group_note_pause(g);
        group_limits_impose(g);
        jobs_forget(g, MARK_LATE);
        r = advance(g, MIN(next_offset, partition_stable_offset(g->partition)));
        for (struct range range = {}; r >= 0 && take_range(&b, &range);)
                r = apply_range(g, &range, &n_taken);
        return r;
}
