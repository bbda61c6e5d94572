/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/positions/backlog.h"

#include "base/alloc.h"
#include "state/operation.h"
#include "state/state.h"

static int append(struct expiring *e, struct expiring_range r) {
        if (!grow(e->ranges, e->n_allocated, e->n + 1))
                return -ENOMEM;
        e->ranges[e->n++] = r;
        return 0;
}

static void join(struct expiring_range *r, const struct expiring_range *next) {
        r->end = next->end;
        r->at_ms = MAX(r->at_ms, next->at_ms);
}

/* Frees at least a quarter of the table. It joins the adjacent ranges whose times are closest, and then, if
 * that is not enough, forgets the oldest ranges. */
static void make_room(struct expiring *e) {
        const size_t n_max = EXPIRING_RANGES_MAX / 4 * 3;

        for (uint64_t span_ms = 1024; e->n > n_max && span_ms < UINT64_C(1) << 40; span_ms *= 4) {
                size_t n = 1;

                for (size_t i = 1; i < e->n; i++) {
                        struct expiring_range *last = e->ranges + n - 1;

                        if (last->end == e->ranges[i].first &&
                            (uint64_t) last->at_ms / span_ms ==
                                    (uint64_t) e->ranges[i].at_ms / span_ms)
                                join(last, e->ranges + i);
                        else
                                e->ranges[n++] = e->ranges[i];
                }
                e->n = n;
        }
        if (e->n > n_max) {
                memmove(e->ranges, e->ranges + e->n - n_max, n_max * sizeof(*e->ranges));
                e->n = n_max;
        }
}

int expiring_add(struct expiring *e, struct expiring_range batch) {
        if (e->n > 0) {
                struct expiring_range *last = e->ranges + e->n - 1;

                if (last->end == batch.first && last->at_ms / 256 == batch.at_ms / 256) {
                        join(last, &batch);
                        return 0;
                }
        }
        if (e->n == EXPIRING_RANGES_MAX)
                make_room(e);
        return append(e, batch);
}

static void forget_ends(struct expiring *e) {
        if (e->ended)
                offsets_done(e->ended);
        mem_free(TAKE_PTR(e->ended));
}

void expiring_done(struct expiring *e) {
        forget_ends(e);
        mem_free(e->ranges);
        *e = (struct expiring){};
}

/* The replicas have restarted at different times, so their tables agree only if they all begin again. */
int policy_apply_keep_expiry(struct state *s, _unused_ struct operation *op) {
        if (!s->policies.keeps_expiry)
                MAP_FOREACH(&s->partitions, n)
                        expiring_done(&CONTAINER_OF(n, struct partition, by_id)->policy.expiring);
        s->policies.keeps_expiry = true;
        return 0;
}

bool expiring_is_used(const struct state *s) {
        return s->policies.keeps_expiry;
}

void expiring_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->partitions, n) {
                const struct expiring *e =
                        &CONTAINER_OF(n, struct partition, by_id)->policy.expiring;

                byte_writer_uleb(w, e->n);
                for (size_t i = 0; i < e->n; i++) {
                        const struct expiring_range *r = e->ranges + i;

                        byte_writer_uleb(w, r->first - (i > 0 ? r[-1].end : 0));
                        byte_writer_uleb(w, r->end - r->first);
                        byte_writer_uleb(w, (uint64_t) r->at_ms);
                }
        }
}

static int decode_ranges(struct partition *p, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);

        if (n > EXPIRING_RANGES_MAX)
                return -EBADMSG;
        p->policy.expiring.known_from = p->next_offset;
        for (uint64_t i = 0, end = 0; i < n; i++) {
                const uint64_t gap = byte_reader_uleb(b);
                const uint64_t length = byte_reader_uleb(b);
                const uint64_t at_ms = byte_reader_uleb(b);

                if (gap > p->next_offset - end || length == 0 ||
                    length > p->next_offset - end - gap || at_ms == 0 || at_ms > INT64_MAX)
                        return -EBADMSG;
                end += gap + length;
                if (append(&p->policy.expiring,
                           (struct expiring_range){ end - length, end, (int64_t) at_ms }) < 0)
                        return -ENOMEM;
        }
        return 0;
}

int expiring_decode(struct state *s, struct byte_reader *b) {
        s->policies.keeps_expiry = true;
        MAP_FOREACH(&s->partitions, n) {
                const int r = decode_ranges(CONTAINER_OF(n, struct partition, by_id), b);

                if (r < 0)
                        return r;
        }
        return 0;
}

/* Until this operation, each replica knows only the ends since its own restart. All therefore
 * discard them and begin at the next offset, so that they agree from here on. */
int policy_apply_keep_ends(struct state *s, struct operation *op) {
        if (s->policies.keeps_ends)
                return 0;
        MAP_FOREACH(&s->partitions, n) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                forget_ends(&p->policy.expiring);
                p->policy.expiring.known_from = p->next_offset;
        }
        s->policies.keeps_ends = true;
        return policy_apply_keep_expiry(s, op);
}

static int ensure_ends(struct expiring *e) {
        if (!e->ended && (e->ended = new (struct offsets, 1)))
                offsets_init(e->ended);
        return e->ended ? 0 : -ENOMEM;
}

/* Returns the lowest offset whose end can still matter. It never decreases, so a replica that still
 * remembers ends below it writes the same checkpoints as the others. The partition must have an
 * expiring range. */
static uint64_t ends_base(const struct partition *p) {
        const struct expiring *e = &p->policy.expiring;
        const uint64_t oldest = p->next_offset - MIN(p->next_offset, EXPIRING_OFFSETS_MAX);
        const uint64_t first = MAX(e->known_from, e->ranges[0].first);

        return MAX(oldest, first);
}

bool expiring_ends_are_used(const struct state *s) {
        return s->policies.keeps_ends;
}

void expiring_ends_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const struct expiring *e = &p->policy.expiring;

                byte_writer_uleb(w, e->known_from);
                byte_writer_u8(w, e->ended != nullptr);
                if (e->ended)
                        offsets_encode(e->ended, ends_base(p), w);
        }
}

static int decode_ends(struct partition *p, struct byte_reader *b) {
        struct expiring *e = &p->policy.expiring;
        const uint64_t known_from = byte_reader_uleb(b);
        const uint8_t has_ends = byte_reader_u8(b);

        if (known_from > p->next_offset || has_ends > (e->n > 0))
                return -EBADMSG;
        e->known_from = known_from;
        if (!has_ends)
                return 0;
        return ensure_ends(e) ?: offsets_decode(e->ended, ends_base(p), p->next_offset, b);
}

int expiring_ends_decode(struct state *s, struct byte_reader *b) {
        if (!s->policies.keeps_expiry)
                return -EBADMSG;
        s->policies.keeps_ends = true;
        MAP_FOREACH(&s->partitions, n) {
                const int r = decode_ends(CONTAINER_OF(n, struct partition, by_id), b);

                if (r < 0)
                        return r;
        }
        return 0;
}

int expiring_on_ended(struct expiring *e, uint64_t first, uint64_t last) {
        if (e->n == 0 || last < e->ranges[0].first || first >= e->ranges[e->n - 1].end)
                return 0;
        last = MIN(last, e->ranges[e->n - 1].end - 1);
        if (ensure_ends(e) < 0 || offsets_add(e->ended, first, last) < 0)
                return -ENOMEM;
        if (last > EXPIRING_OFFSETS_MAX)
                offsets_drop(e->ended, last - EXPIRING_OFFSETS_MAX);
        return 0;
}

int expiring_on_purge(struct expiring *e, uint64_t end, int64_t now_ms) {
        for (size_t i = 0; i < e->n && e->ranges[i].first < end; i++) {
                const struct expiring_range *r = e->ranges + i;

                if (r->at_ms > now_ms && expiring_on_ended(e, r->first, MIN(r->end, end) - 1) < 0)
                        return -ENOMEM;
        }
        return 0;
}

int expiring_on_mirrored(struct expiring *e, uint64_t end, struct offsets *done) {
        int r = end > 0 ? expiring_on_ended(e, 0, end - 1) : 0;

        if (!done || e->n == 0)
                return r;
        for (uint64_t first; r >= 0 && (first = offsets_next(done, end)) != UINT64_MAX;) {
                end = offsets_next_gap(done, first);
                r = expiring_on_ended(e, first, end - 1);
        }
        return r;
}

bool partition_job_has_expired(const struct partition *p, uint64_t offset, int64_t now_ms) {
        const struct expiring *e = &p->policy.expiring;

        if (offset < e->known_from)
                return false;
        if (e->ended &&
            (p->next_offset - offset > EXPIRING_OFFSETS_MAX || offsets_has(e->ended, offset)))
                return false;
        for (size_t i = 0; i < e->n; i++)
                if (offset < e->ranges[i].end)
                        return offset >= e->ranges[i].first && e->ranges[i].at_ms <= now_ms;
        return false;
}

uint64_t
partition_live_run(const struct partition *p, uint64_t offset, int64_t now_ms, uint64_t *ret_end) {
        const struct expiring *e = &p->policy.expiring;
        const struct offset_range *dead;
        uint64_t end = UINT64_MAX;

        offset = partition_next_live(p, offset);
        for (size_t i = 0; i < e->n && end == UINT64_MAX; i++) {
                const struct expiring_range *r = e->ranges + i;

                if (r->at_ms <= now_ms && r->first > offset)
                        end = r->first;
                else if (r->at_ms <= now_ms && r->end > offset)
                        offset = partition_next_live(p, r->end);
        }
        dead = partition_dead_from(p, offset);
        *ret_end = dead ? MIN(end, dead->first) : end;
        return offset;
}

static uint64_t count_open(struct offsets *done, uint64_t first, uint64_t end) {
        return first >= end ? 0 : end - first - (done ? offsets_count(done, first, end - 1) : 0);
}

static uint64_t
count_undeleted(const struct partition *p, struct offsets *done, uint64_t first, uint64_t end) {
        uint64_t n = 0;

        for (first = partition_next_live(p, first); first < end;) {
                const struct offset_range *dead = partition_dead_from(p, first);

                n += count_open(done, first, dead ? MIN(dead->first, end) : end);
                first = dead ? dead->end : end;
        }
        return n;
}

uint64_t partition_count_live(const struct partition *p,
                              struct offsets *done,
                              uint64_t first,
                              uint64_t end,
                              int64_t now_ms) {
        const struct expiring *e = &p->policy.expiring;
        uint64_t n = 0;

        first = MAX(first, p->first_offset);
        end = MIN(end, partition_data_end(p));
        for (size_t i = 0; i < e->n && first < end; i++) {
                const struct expiring_range *r = e->ranges + i;

                if (r->at_ms > now_ms || r->end <= first)
                        continue;
                n += count_undeleted(p, done, first, MIN(r->first, end));
                first = r->end;
        }
        n += count_undeleted(p, done, first, end);
        return p->transactions.is_used
                       ? MIN(n, partition_visible_share(p, partition_data_end(p) - p->first_offset))
                       : n;
}
